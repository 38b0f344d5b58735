package gateway

import (
	"bytes"
	"crypto/tls"
	"io"
	"log/slog"
	"net"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/node/internal/inflight"
)

// echo returns its input.
type echo struct{ *Worker }

func (e echo) HandleInput(in []byte) ([]byte, error) {
	e.Out = append(e.Out, in...)
	if string(e.Out) == "slow" { // it is sent at once, and followed by more
		_ = e.Flush()
		time.Sleep(50 * time.Millisecond)
		e.Out = append(e.Out, "done"...)
	}
	return nil, nil
}

func (echo) AdmitPartial(in []byte) ([]byte, error) { return in, nil }
func (echo) Reset()                                 {}

const (
	testRequestAge = 100 * time.Millisecond
	testBudget     = 64 << 20
)

// connect starts an echo server, and returns a connection to it.
func connect(t *testing.T, encrypted bool) (*Listener, net.Conn) {
	t.Helper()
	ls := startListener(t, encrypted, func(w *Worker) Handler { return echo{w} })
	return ls, dial(t, ls)
}

func startListener(t *testing.T, encrypted bool, newHandler func(*Worker) Handler) *Listener {
	t.Helper()
	cfg := Config{Listen: "127.0.0.1:0", Log: slog.New(slog.DiscardHandler), Budget: inflight.New(testBudget)}
	if encrypted {
		s := httptest.NewTLSServer(nil) // only for its certificate
		cfg.TLS = s.TLS
		s.Close()
	}

	ls, err := Listen(cfg)
	if err != nil {
		t.Fatal(err)
	}
	ls.Serve(Protocol{NewHandler: newHandler, OnTick: func() {}, MaxRequestAge: testRequestAge})
	t.Cleanup(ls.Close)
	return ls
}

// clientConn is a connection with or without TLS.
type clientConn interface {
	net.Conn
	CloseWrite() error
}

func dial(t *testing.T, ls *Listener) clientConn {
	t.Helper()
	c, err := net.DialTCP("tcp", nil, ls.Addr())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	c.SetDeadline(time.Now().Add(time.Minute))
	if ls.TLS() {
		return tls.Client(c, &tls.Config{InsecureSkipVerify: true})
	}
	return c
}

// roundTrip sends all of its bytes before it reads them back.
func roundTrip(t *testing.T, c net.Conn, size int) {
	t.Helper()
	want := bytes.Repeat([]byte("0123456"), size/7+1)[:size]
	if _, err := c.Write(want); err != nil {
		t.Fatal(err)
	}

	got := make([]byte, size)
	if _, err := io.ReadFull(c, got); err != nil || !bytes.Equal(got, want) {
		t.Fatalf("%d bytes did not come back: %v", size, err)
	}
}

func TestAClientMaySendEverythingBeforeItReads(t *testing.T) {
	testmark.Slow(t)
	for _, encrypted := range []bool{false, true} {
		ls, c := connect(t, encrypted)
		for _, size := range []int{1, largeReadSize, largeReadSize + SmallReadSize + 1, 32 << 20, 1} {
			roundTrip(t, c, size)
		}

		ls.Close()
		if n := ls.cfg.Budget.Stats().Used; n != 0 {
			t.Errorf("%d bytes are still counted", n)
		}
	}
}

func TestAnExcludedNodeLooksDeadToItsClients(t *testing.T) {
	var isExcluded atomic.Bool
	ls, err := Listen(Config{Listen: "127.0.0.1:0", Log: slog.New(slog.DiscardHandler), IsExcluded: isExcluded.Load})
	if err != nil {
		t.Fatal(err)
	}
	ls.Serve(Protocol{NewHandler: func(w *Worker) Handler { return echo{w} }, OnTick: func() {}, MaxRequestAge: time.Minute})
	defer ls.Close()
	open := dial(t, ls)
	roundTrip(t, open, 1)

	isExcluded.Store(true)
	for name, c := range map[string]net.Conn{"an open": open, "a new": dial(t, ls)} {
		if _, err := c.Read(make([]byte, 1)); err != io.EOF {
			t.Errorf("a read from %s connection returns %v, want its end", name, err)
		}
	}

	isExcluded.Store(false)
	roundTrip(t, dial(t, ls), 1)
}

func TestACloseThatArrivesWithARequestIsNoticed(t *testing.T) {
	for range 50 {
		ls, c := connect(t, false)
		c.Write([]byte("last"))
		c.(*net.TCPConn).CloseWrite()
		if got, err := io.ReadAll(c); err != nil || string(got) != "last" {
			t.Fatalf("got %q, %v; want the response and the end of the connection", got, err)
		}
		ls.Close()
	}
}

func TestIdleConnectionsAreFound(t *testing.T) {
	f := func(idleTimeout time.Duration, now int64, want bool) {
		t.Helper()
		c := &Conn{listener: &Listener{protocol: Protocol{IdleTimeout: idleTimeout}}}
		c.lastActive.Store(100)
		if got := c.isIdle(now); got != want {
			t.Errorf("at %d s: %v, want %v", now, got, want)
		}
	}
	f(5*time.Minute, 160, false)
	f(5*time.Minute, 401, true)
	f(0, 1e6, false)
}

func TestAStreamOfRequestsIsNotASlowRequest(t *testing.T) {
	c := &Conn{listener: &Listener{}}
	c.listener.lastTick.Store(3600)
	c.recordProgress(5, []byte("ab"), []byte("ab"))
	if c.awaitedSince.Load() != 5 {
		t.Error("the wait restarted although no request was complete")
	}
	c.recordProgress(5, []byte("ab"), []byte("b"))
	if c.awaitedSince.Load() < 3600 {
		t.Error("the wait did not restart with the next request")
	}
}

func TestDrainLetsARequestFinish(t *testing.T) {
	for _, encrypted := range []bool{false, true} {
		ls, c := connect(t, encrypted)
		c.Write([]byte("slow"))
		io.ReadFull(c, make([]byte, len("slow")))

		ls.Drain(time.Minute)
		left := ls.Conns()
		ls.Close()
		if got, err := io.ReadAll(c); string(got) != "done" || err != nil || left > 0 {
			t.Errorf("got %q and %v, with %d connections left", got, err, left)
		}
	}
}

func TestAPooledWorkerKeepsOnlySmallBuffers(t *testing.T) {
	f := func(bytesPerBuffer int, want bool) {
		t.Helper()
		w := newWorker(&Listener{protocol: Protocol{NewHandler: func(w *Worker) Handler { return echo{w} }}})
		handlerBuf := make([]byte, bytesPerBuffer)
		w.AddBuffers(&handlerBuf)
		w.Out = make([]byte, bytesPerBuffer)
		w.free()
		if kept := cap(w.Out)+cap(handlerBuf) > 0; kept != want {
			t.Errorf("two buffers of %d bytes: kept = %v, want %v", bytesPerBuffer, kept, want)
		}
	}
	f(maxPooledBytes/2, true)
	f(maxPooledBytes/2+1, false)
}
