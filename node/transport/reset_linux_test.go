package transport

import (
	"errors"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"headroom/node/wire"
)

// resetConn sends a TCP reset, as the kernel does for a killed process with unread input. The descriptor stays open.
func resetConn(c *Conn) error {
	return c.sock.desc.control(func(fd uintptr) error {
		none := unix.RawSockaddr{Family: unix.AF_UNSPEC}
		if _, _, errno := unix.Syscall(unix.SYS_CONNECT, fd, uintptr(unsafe.Pointer(&none)), unsafe.Sizeof(none)); errno != 0 {
			return errno
		}
		return nil
	})
}

// The last reply and the reset arrive while the reader is busy, so that they cause only one event.
func TestAWriteRevealsAResetThatArrivedWithInput(t *testing.T) {
	const first, last, tooLate = 1, 2, 3
	reset := make(chan error, 1)
	dir := devDir(t, 1)
	e := listen(t, nodeConfig(t, dir, 1, handler{frames: func(c *Conn, h wire.Header, payload []byte) {
		echo().Frames(c, h, payload)
		if h.ID == last {
			c.Flush()
			reset <- resetConn(c)
		}
	}}))

	send := func(c *Conn, id uint64) {
		_ = c.Put(func(b []byte) []byte { return appendFrame(b, id, 0, nil) }) // a lost request fails the test below
		c.Flush()
	}
	ended := make(chan error, 1)
	c, err := newDialer(t, dir, TCP).Dial(testContext(t), e.Addr().String(), handler{
		frames: func(c *Conn, h wire.Header, _ []byte) {
			send(c, min(h.ID+1, tooLate))
			if h.ID == first {
				if err := <-reset; err != nil {
					t.Error(err)
				}
			}
		},
		closed: func(_ *Conn, err error) { ended <- err },
	})
	if err != nil {
		t.Fatal(err)
	}

	send(c, first)
	if err := receive(t, ended, "end of the connection"); !errors.Is(err, ErrClosed) {
		t.Errorf("closed for %q, want %q", err, ErrClosed)
	}
}
