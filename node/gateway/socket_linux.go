package gateway

import (
	"time"

	"golang.org/x/sys/unix"
)

// isInputAbandoned reports whether the client has stopped waiting for the responses to the socket's latest input.
func (c *Conn) isInputAbandoned() bool {
	info := c.sock.tcpInfo()
	age := time.Duration(info.Last_data_recv) * time.Millisecond
	hungUp := info.State != unix.BPF_TCP_ESTABLISHED
	return age >= c.listener.protocol.MaxRequestAge || (hungUp && age >= pauseThreshold)
}

const (
	// minTimeoutMS is the shortest wait after which the end of a client's output counts as a timeout.
	minTimeoutMS = 100
	// maxAlertBytes is the size of the alert that ends TLS 1.2 with AES-GCM. That of TLS 1.3 is shorter.
	maxAlertBytes = 31
)

// isClosedAfterWaiting implements HasHungUp. A close and a half-close both send a FIN, so only its time tells them apart. That is
// the time of the last ACK, unless the client may have acknowledged responses since. A closed socket resets the connection then.
func (c *Conn) isClosedAfterWaiting() bool {
	info := c.sock.tcpInfo()
	if info.State != unix.BPF_TCP_CLOSE_WAIT {
		return info.State == unix.BPF_TCP_CLOSE
	}

	// The fields of info are ages in milliseconds. Only the first result counts, because keepalives are acknowledged too.
	requestAge := info.Last_data_recv
	if unread := c.sock.queuedBytes(unix.SIOCINQ); c.records != nil && unread <= maxAlertBytes {
		requestAge = uint32((c.listener.Uptime() - c.readAt).Milliseconds())
	}
	lastAckIsFIN := !c.isStreaming && info.Last_data_sent >= info.Last_data_recv
	c.isHalfClosed = c.isHalfClosed || !lastAckIsFIN || requestAge < info.Last_ack_recv+minTimeoutMS
	return !c.isHalfClosed
}

func (s *socket) tcpInfo() *unix.TCPInfo {
	info := new(unix.TCPInfo)
	s.withFD(func(fd int) { info, _ = unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO) }) // zeros after an error
	return info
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
