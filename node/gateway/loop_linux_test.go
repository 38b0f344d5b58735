package gateway

import (
	"bytes"
	"errors"
	"io"
	"log/slog"
	"net"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"headroom/node/wire"
)

// relay sends each byte to a node that returns it from another goroutine. The node never replies to '?'.
type relay struct {
	echo
	submitted bool
}

func (r *relay) HandleInput(in []byte) ([]byte, error) {
	for ; len(in) > 0; in = in[1:] {
		if !r.submitted {
			r.submitted = true
			if id := r.Inbox.BeginRound(1); in[0] != '?' {
				go r.Inbox.Replied(id, &wire.Reply{Bins: []byte{in[0]}})
			}
		}

		switch {
		case r.MayBlock && in[0] == '?':
			r.Out = append(r.Out, '!')
		case r.Inbox.Wait(0, nil), r.MayBlock && r.Inbox.Wait(time.Minute, nil):
			r.Out = append(r.Out, r.Inbox.Reply(0).Bins...)
		default:
			return in, ErrWouldBlock
		}
		r.submitted = false
	}
	return nil, nil
}

func newRelay(w *Worker) Handler { return &relay{echo: echo{w}} }

// lineEcho returns each complete line without leaving the event loop. For the line "big", it returns bigResponseSize bytes.
type lineEcho struct{ echo }

const bigResponseSize = 16 << 20 // more than a socket takes in one write

func newLineEcho(w *Worker) Handler { return lineEcho{echo{w}} }

func (e lineEcho) HandleInput(in []byte) ([]byte, error) {
	end := bytes.LastIndexByte(in, '\n') + 1
	for line := range bytes.Lines(in[:end]) {
		if string(line) == "big\n" {
			line = make([]byte, bigResponseSize)
		}
		e.Out = append(e.Out, line...)
	}
	return in[end:], nil
}

func startListener(t *testing.T, newHandler func(*Worker) Handler) *Listener {
	t.Helper()
	ls, err := Listen(Config{Listen: "127.0.0.1:0", Log: slog.New(slog.DiscardHandler)})
	if err == nil {
		err = ls.Serve(Protocol{NewHandler: newHandler, OnTick: func() {}})
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(ls.Close)
	return ls
}

// exchange sends the request one byte at a time, half-closes the connection, and checks all responses.
func exchange(t *testing.T, ls *Listener, request, want string) {
	c, err := net.DialTCP("tcp", nil, ls.Addr())
	if err != nil {
		t.Error(err)
		return
	}
	defer c.Close()

	c.SetDeadline(time.Now().Add(time.Minute))
	for i := range request {
		c.Write([]byte{request[i]})
	}
	c.CloseWrite()
	if got, err := io.ReadAll(c); string(got) != want || err != nil {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
}

func TestInputThatArrivesWhileAConnectionIsParkedIsServedInOrder(t *testing.T) {
	const letters = "abcdefghijklmnopqrstuvwxyz"
	ls := startListener(t, newRelay)
	var wg sync.WaitGroup
	for i := range 300 { // more than one round takes
		wg.Go(func() { exchange(t, ls, letters[i%20:], letters[i%20:]) })
	}
	wg.Wait()
}

func TestAParkedRequestCanTimeOut(t *testing.T) {
	exchange(t, startListener(t, newRelay), "a?b", "a!b")
}

func TestCloseEndsParkedConnections(t *testing.T) {
	ls := startListener(t, newRelay)
	c, err := net.DialTCP("tcp", nil, ls.Addr())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()

	first := ls.poller.loops[1%len(ls.poller.loops)]
	for deadline := time.Now().Add(time.Minute); first.numParked.Load() == 0; time.Sleep(time.Millisecond) {
		c.Write([]byte("?"))
		if time.Now().After(deadline) {
			t.Fatal("the connection was not parked")
		}
	}
	ls.Close()
	if ls.Conns() > 0 {
		t.Error("the connection is still open")
	}
}

func dial(t *testing.T, ls *Listener) *net.TCPConn {
	t.Helper()
	c, err := net.DialTCP("tcp", nil, ls.Addr())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	c.SetDeadline(time.Now().Add(time.Minute))
	return c
}

// Events are edge-triggered, so an EOF that arrives with a request causes no event of its own.
func TestAClientThatHalfClosesWithItsLastRequestGetsTheResponse(t *testing.T) {
	for name, newHandler := range map[string]func(*Worker) Handler{
		"event loop": newLineEcho,
		"parked":     newRelay,
		"goroutine":  func(w *Worker) Handler { return echo{w} },
	} {
		t.Run(name, func(t *testing.T) {
			c := dial(t, startListener(t, newHandler))

			// MSG_MORE holds the request back, so that it shares a segment with the FIN.
			raw, err := c.SyscallConn()
			if err == nil {
				raw.Control(func(fd uintptr) { err = unix.Send(int(fd), []byte("last\n"), unix.MSG_MORE) })
			}
			if err = errors.Join(err, c.CloseWrite()); err != nil {
				t.Fatal(err)
			}

			if got, err := io.ReadAll(c); string(got) != "last\n" || err != nil {
				t.Errorf("got %q, %v; want the response and the end of the connection", got, err)
			}
		})
	}
}

// A short write passes the connection to a goroutine. If the loop kept the partial request too, it would prepend that
// part to a later request.
func TestAPartialRequestIsHandledOnceAfterAShortWrite(t *testing.T) {
	ls := startListener(t, newLineEcho)
	c := dial(t, ls)
	f := func(request, want string) {
		t.Helper()
		c.Write([]byte(request))
		got := make([]byte, len(want))
		if _, err := io.ReadFull(c, got); err != nil || string(got) != want {
			t.Fatalf("after %q: got %.20q, %v; want %.20q", request, got, err, want)
		}
	}
	f("big\npar", string(make([]byte, bigResponseSize)))
	f("tial\n", "partial\n")

	eventually(t, "the idle connection holds nothing", func() bool {
		ls.mu.Lock()
		defer ls.mu.Unlock()
		for c := range ls.conns {
			return c.inputBytes.Load() == 0
		}
		return false
	})
	f("next\n", "next\n")
}

// rejecter takes all input for malformed.
type rejecter struct{ echo }

func (r rejecter) HandleInput([]byte) ([]byte, error) {
	r.Out = append(r.Out, "no"...)
	return nil, ErrMalformed
}

func TestAMalformedRequestClosesItsConnectionAfterTheLinger(t *testing.T) {
	const linger = 100 * time.Millisecond
	ls, err := Listen(Config{Listen: "127.0.0.1:0", Log: slog.New(slog.DiscardHandler)})
	if err == nil {
		err = ls.Serve(Protocol{NewHandler: func(w *Worker) Handler { return rejecter{echo{w}} }, OnTick: func() {}, Linger: linger})
	}
	if err != nil {
		t.Fatal(err)
	}
	defer ls.Close()

	c := dial(t, ls)
	start := time.Now()
	c.Write([]byte("?"))
	if got, err := io.ReadAll(c); string(got) != "no" || time.Since(start) < linger {
		t.Errorf("got %q, %v after %v", got, err, time.Since(start))
	}
}
