package gateway

import (
	"bytes"
	"crypto/tls"
	"io"
	"math/rand/v2"
	"net"
	"testing"
	"time"
)

// staller echoes complete lines. After it has sent the line "stall", it waits for resume.
type staller struct {
	echo
	resume <-chan struct{}
}

func (s staller) HandleInput(in []byte) ([]byte, error) {
	end := bytes.LastIndexByte(in, '\n') + 1
	s.Out = append(s.Out, in[:end]...)
	if string(in) == "stall\n" {
		_ = s.Flush() // the client checks the response
		<-s.resume
	}
	return in[end:], nil
}

// The poller reports one event for all that arrives while the handler is busy.
func TestAnEndThatArrivesWithInputIsNoticed(t *testing.T) {
	f := func(input, want string, end func(*net.TCPConn)) {
		t.Helper()
		for _, encrypted := range []bool{false, true} {
			resume := make(chan struct{})
			ls := startListener(t, encrypted, func(w *Worker) Handler { return staller{echo{w}, resume} })
			var c net.Conn = dial(t, ls)
			tcp := c
			if encrypted {
				tcp = c.(*tls.Conn).NetConn()
			}

			io.WriteString(c, "stall\n")
			if _, err := io.ReadFull(c, make([]byte, len("stall\n"))); err != nil {
				t.Fatal(err)
			}
			io.WriteString(c, input)
			end(tcp.(*net.TCPConn))
			time.Sleep(10 * time.Millisecond) // lets the poller collect the event; a correct result does not depend on it
			close(resume)

			eventually(t, "the connection is closed", func() bool { return ls.Conns() == 0 })
			if got, _ := io.ReadAll(c); string(got) != want {
				t.Errorf("with TLS %v: got %q, want %q", encrypted, got, want)
			}
		}
	}
	halfClose := func(c *net.TCPConn) { c.CloseWrite() }
	reset := func(c *net.TCPConn) {
		c.SetLinger(0)
		c.Close()
	}

	f("last\n", "last\n", halfClose)
	f("last\nincomplete", "last\n", halfClose)
	f("last\n", "", reset)
	f("incomplete", "", reset)
}

// A round's writes race with the node's reads, responses and blocked writes. The client then sends nothing until it has all
// responses, so a lost event hangs the round.
func TestNoInputIsMissed(t *testing.T) {
	for seed := range uint64(8) {
		r := rand.New(rand.NewPCG(seed, 0))
		_, c := connect(t, seed%2 == 1)
		for round := range 200 {
			maxBits := 14
			if round%50 == 0 {
				maxBits = 24 // more than the socket buffers hold
			}

			var sent int64
			for range 1 + r.IntN(8) {
				n, _ := c.Write(make([]byte, 1+r.IntN(1<<r.IntN(maxBits)))) // the read below fails too
				sent += int64(n)
			}
			if got, err := io.CopyN(io.Discard, c, sent); err != nil || sent == 0 {
				t.Fatalf("seed %d, round %d: got %d of %d bytes, and %v", seed, round, got, sent, err)
			}
		}
	}
}
