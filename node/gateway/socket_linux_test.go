package gateway

import (
	"io"
	"net"
	"runtime"
	"sync/atomic"
	"testing"
	"time"
)

// A client that got no response for so long has gone on. Its requests must not be applied, be it on a connection that
// was served before or on a new one.
func TestInputFromBeforeAPauseIsStale(t *testing.T) {
	for _, encrypted := range []bool{false, true} {
		ls, client := connect(t, encrypted)
		roundTrip(t, client, 1)
		time.Sleep(2 * testRequestAge)

		// c shares the socket, but has a Listener whose pauses the test controls.
		c := &Conn{listener: &Listener{startedAt: time.Now()}}
		ls.mu.Lock()
		for served := range ls.conns {
			c.sock.raw = served.sock.raw
		}
		ls.mu.Unlock()
		c.listener.lastTick.Store(int64(time.Hour))

		f := func(what string, pauses int32, maxAge time.Duration, want bool) {
			t.Helper()
			c.listener.pauseCount.Store(pauses)
			c.listener.protocol.MaxRequestAge = maxAge
			c.recordInput()
			if c.Stale != want {
				t.Errorf("%s, with TLS %v: Stale = %v", what, encrypted, c.Stale)
			}
		}
		f("old bytes on a new connection", 1, testRequestAge, true)
		f("recent bytes on a new connection", 1, time.Hour, false)
		f("old bytes without a pause", 1, testRequestAge, false)
		f("old bytes after a pause", 2, testRequestAge, true)
		f("more old bytes", 2, testRequestAge, true)
		f("recent bytes after a pause", 2, time.Hour, false)
	}
}

// A client that hangs up during a pause repeats its request elsewhere, however short its timeout is.
func TestInputOfAClientThatHungUpDuringAPauseIsStale(t *testing.T) {
	t.Parallel()
	paused, err := Listen(Config{Listen: "127.0.0.1:0"})
	if err != nil {
		t.Fatal(err)
	}
	defer paused.Close()
	paused.protocol.MaxRequestAge = time.Hour

	client := dial(t, paused)
	client.Write([]byte("request"))
	time.Sleep(pauseThreshold + 100*time.Millisecond)
	accepted, err := paused.tcp.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer accepted.Close()

	c := &Conn{listener: paused}
	c.sock.init(c, accepted.(*net.TCPConn))
	c.recordInput()
	if c.Stale || !c.HasInput() {
		t.Errorf("while the client waits: Stale = %v, HasInput = %v", c.Stale, c.HasInput())
	}
	client.Close()
	io.ReadAll(accepted)
	c.recordInput()
	if !c.Stale || c.HasInput() {
		t.Errorf("after the client has hung up: Stale = %v, HasInput = %v", c.Stale, c.HasInput())
	}
}

// interrupter records its input, which is never a complete request. It calls interrupt after the first part.
type interrupter struct {
	echo
	seen      *string
	interrupt func(*Conn)
}

func (h interrupter) HandleInput(in []byte) ([]byte, error) {
	if *h.seen == "" {
		h.interrupt(h.Conn)
	}
	*h.seen = string(in)
	return in, nil
}

func TestBufferedInputIsHandledInADrainButNotAfterAnAbort(t *testing.T) {
	f := func(end func(*socket), want string) {
		t.Helper()
		for _, encrypted := range []bool{false, true} {
			var seen string
			var began atomic.Bool
			interrupt := func(c *Conn) {
				began.Store(true)
				for !c.HasInput() {
					runtime.Gosched()
				}
				c.sock.readAheadWith(c.sock.receiveOnce)
				end(&c.sock)
			}
			ls := startListener(t, encrypted, func(w *Worker) Handler { return interrupter{echo{w}, &seen, interrupt} })

			client := dial(t, ls)
			client.Write([]byte("early"))
			eventually(t, "the first part is read", began.Load)
			client.Write([]byte(" late"))
			eventually(t, "the connection is closed", func() bool { return ls.Conns() == 0 })
			if seen != want {
				t.Errorf("with TLS %v: handled %q, want %q", encrypted, seen, want)
			}
		}
	}
	f((*socket).drain, "early late")
	f((*socket).abort, "early")
}
