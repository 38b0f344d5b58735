package transport

import (
	"time"

	"golang.org/x/sys/unix"

	"headroom/node/rawtcp"
)

// trySendLocked sends as much of the buffered data as the kernel accepts at once.
func (s *socket) trySendLocked() error {
	return s.desc.control(func(fd uintptr) error {
		n, err := rawtcp.TryWrite(fd, s.out[s.sentBytes:])
		s.sentBytes += n
		return err
	})
}

// setUserTimeout sets TCP_USER_TIMEOUT (tcp(7)).
func setUserTimeout(fd uintptr, d time.Duration) {
	_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(d.Milliseconds())) // on failure, the default applies
}
