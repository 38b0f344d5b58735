package gateway

import (
	"io"
	"net"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"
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
			c.tcp, c.sock.fd = served.tcp, served.sock.fd
		}
		ls.mu.Unlock()
		c.listener.lastTick.Store(int64(time.Hour))

		f := func(what string, pauses int32, maxAge time.Duration, want bool) {
			t.Helper()
			c.listener.pauseCount.Store(pauses)
			c.listener.protocol.MaxRequestAge = maxAge
			c.noteInput()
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

	c := &Conn{listener: paused, tcp: accepted.(*net.TCPConn)}
	c.noteInput()
	if c.Stale || !c.HasInput() {
		t.Errorf("while the client waits: Stale = %v, HasInput = %v", c.Stale, c.HasInput())
	}
	client.Close()
	io.ReadAll(accepted)
	c.noteInput()
	if !c.Stale || c.HasInput() {
		t.Errorf("after the client has hung up: Stale = %v, HasInput = %v", c.Stale, c.HasInput())
	}
}

// interrupter records its input, which is never a complete request. It calls interrupt after the first part.
type interrupter struct {
	echo
	inLoop    bool
	seen      *string
	interrupt func(*Conn)
}

func (h interrupter) HandleInput(in []byte) ([]byte, error) {
	if !h.inLoop && !h.MayBlock {
		return in, ErrWouldBlock
	}

	if *h.seen == "" {
		h.interrupt(h.Conn)
	}
	*h.seen = string(in)
	return in, nil
}

func TestBufferedInputIsHandledInADrainButNotAfterAShutdown(t *testing.T) {
	f := func(end func(*Conn), want string) {
		t.Helper()
		for _, inLoop := range []bool{false, true} {
			ls, err := Listen(Config{Listen: "127.0.0.1:0"})
			if err != nil {
				t.Fatal(err)
			}
			client := dial(t, ls)
			client.Write([]byte("early"))

			var seen string
			var ended atomic.Bool
			interrupt := func(c *Conn) {
				client.Write([]byte(" late"))
				for !c.HasInput() {
					runtime.Gosched()
				}
				end(c)
				ended.Store(true)
			}
			newHandler := func(w *Worker) Handler { return interrupter{echo{w}, inLoop, &seen, interrupt} }
			if err := ls.Serve(Protocol{NewHandler: newHandler, OnTick: func() {}}); err != nil {
				t.Fatal(err)
			}

			eventually(t, "the connection is closed", func() bool { return ended.Load() && ls.Conns() == 0 })
			ls.Close()
			if seen != want {
				t.Errorf("in the event loop %v: handled %q, want %q", inLoop, seen, want)
			}
		}
	}
	f((*Conn).closeRead, "early late")
	f((*Conn).shutdown, "early")
}

func TestAShutdownBetweenTwoRoundsLeavesTheInputUnread(t *testing.T) {
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(fds[1])
	if _, err := unix.Write(fds[1], []byte("request")); err != nil {
		t.Fatal(err)
	}

	l := &eventLoop{}
	c := &Conn{listener: &Listener{}, sock: socket{loop: l, fd: fds[0]}}
	l.conns = []*Conn{c}
	c.shutdown()
	l.read(c)

	if open := len(l.openConns()); len(l.inputs) != 0 || open != 0 {
		t.Errorf("the loop has %d inputs and %d connections, want none", len(l.inputs), open)
	}
}

// An owner that leaves input in the socket notifies itself. If the previous owner took that notification, nobody would
// read the input, and a client with a full send buffer would wait forever.
func TestOnlyTheOwnerOfASocketTakesItsNotifications(t *testing.T) {
	s := &socket{loop: &eventLoop{listener: &Listener{}}, ready: make(chan struct{}, 1)}

	var wg sync.WaitGroup
	for range 2 {
		wg.Go(func() {
			for range 200_000 {
				if !s.takeOwnership() {
					continue
				}

				s.notify()
				if s.release() {
					t.Error("the socket was released with unread input")
					return
				}
				for !s.release() {
				}
			}
		})
	}
	wg.Wait()
}
