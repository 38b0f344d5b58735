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

// maxKernelUnsentBytes limits the unsent data in the kernel, which a small frame cannot overtake. The default is megabytes.
const maxKernelUnsentBytes = 2 * maxWriteChunk

// setSocketOptions sets TCP_USER_TIMEOUT and TCP_NOTSENT_LOWAT (tcp(7)). On failure, the defaults apply.
func setSocketOptions(fd uintptr, d time.Duration) {
	_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(d.Milliseconds()))
	_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, maxKernelUnsentBytes)
}
