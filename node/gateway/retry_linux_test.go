package gateway

import (
	"errors"
	"io"
	"net"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"headroom/hack/testmark"
	"headroom/node/wire"
)

// retrier tries each request until it may not, or until stop is closed. It reports which of the two has happened.
type retrier struct {
	echo
	began   chan<- struct{}
	stop    <-chan struct{}
	stopped chan<- bool
}

func (r retrier) HandleInput([]byte) ([]byte, error) {
	r.began <- struct{}{}
	for r.MayRetry(&wire.Reply{Status: wire.StatusUnavailable}) {
		select {
		case <-r.stop:
			r.Out = append(r.Out, "done"...)
			r.stopped <- true
			return nil, nil
		case <-time.After(time.Millisecond):
		}
	}
	r.stopped <- false
	return nil, nil
}

func TestRetriesEndWhenTheClientHangsUp(t *testing.T) {
	f := func(name string, encrypted bool, hangUp func(clientConn)) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			began, stopped := make(chan struct{}, 1), make(chan bool, 1)
			ls := startListener(t, encrypted, func(w *Worker) Handler { return retrier{echo{w}, began, t.Context().Done(), stopped} })
			c := dial(t, ls)
			c.Write([]byte("request"))
			<-began
			hangUp(c)

			select {
			case <-stopped:
			case <-time.After(10 * time.Second): // less than the time until a keepalive
				t.Error("the retries go on")
			}
		})
	}
	timeOut := func(c clientConn) {
		time.Sleep(2 * minTimeoutMS * time.Millisecond)
		c.Close()
	}
	f("timeout", false, timeOut)
	f("timeout with TLS", true, timeOut)
	f("reset", false, func(c clientConn) {
		c.(*net.TCPConn).SetLinger(0)
		c.Close()
	})
}

func TestRetriesGoOnForAClientThatHasOnlyEndedItsOutput(t *testing.T) {
	testmark.Slow(t)
	began, stop, stopped := make(chan struct{}, 1), make(chan struct{}), make(chan bool, 1)
	ls := startListener(t, false, func(w *Worker) Handler { return retrier{echo{w}, began, stop, stopped} })
	c := dial(t, ls).(*net.TCPConn)
	sendWithFIN(t, c, "request")
	<-began

	// The client's kernel acknowledges the keepalives, which must not look like a late close.
	const keepAlive = 2 * time.Second
	ls.mu.Lock()
	for server := range ls.conns {
		server.sock.SetKeepAlivePeriod(keepAlive)
	}
	ls.mu.Unlock()

	time.AfterFunc(keepAlive+3*tickInterval, func() { close(stop) })
	if got, _ := io.ReadAll(c); string(got) != "done" {
		t.Errorf("got %q, want the response", got)
	}
}

// sendWithFIN sends text and the end of the output in one segment, however slow the machine is.
func sendWithFIN(t *testing.T, c *net.TCPConn, text string) {
	t.Helper()
	raw, err := c.SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	raw.Control(func(fd uintptr) { err = unix.Sendto(int(fd), []byte(text), unix.MSG_MORE, nil) })
	if err = errors.Join(err, c.CloseWrite()); err != nil {
		t.Fatal(err)
	}
}
