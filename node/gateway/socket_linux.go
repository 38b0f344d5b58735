package gateway

import (
	"time"

	"golang.org/x/sys/unix"
)

// isInputAbandoned reports whether the client has stopped waiting for the responses to the socket's latest input.
func (c *Conn) isInputAbandoned() (abandoned bool) {
	c.sock.withFD(func(fd int) {
		if info, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
			age := time.Duration(info.Last_data_recv) * time.Millisecond
			hungUp := info.State != unix.BPF_TCP_ESTABLISHED
			abandoned = age >= c.listener.protocol.MaxRequestAge || (hungUp && age >= pauseThreshold)
		}
	})
	return abandoned
}

func (s *socket) hasUnreadInput() bool   { return s.queuedBytes(unix.SIOCINQ) > 0 }
func (s *socket) hasUnackedOutput() bool { return s.queuedBytes(unix.SIOCOUTQ) > 0 }

func (s *socket) queuedBytes(queue uint) (n int) {
	s.withFD(func(fd int) { n, _ = unix.IoctlGetInt(fd, queue) }) // zero after an error
	return n
}

// withFD calls f with the socket's descriptor, if it has one.
func (s *socket) withFD(f func(fd int)) {
	if s.raw != nil {
		_ = s.raw.Control(func(fd uintptr) { f(int(fd)) })
	}
}
