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

// minTimeoutMS is the shortest wait after which the end of a client's output counts as a timeout.
const minTimeoutMS = 100

// isClosedAfterWaiting implements HasHungUp. A close and a half-close both send a FIN, so only its time tells them apart. That is
// the time of the last ACK, unless the client may have acknowledged responses since. A closed socket resets the connection then.
func (c *Conn) isClosedAfterWaiting() bool {
	info := c.sock.tcpInfo()
	if info.State != unix.BPF_TCP_CLOSE_WAIT {
		return info.State == unix.BPF_TCP_CLOSE
	}
	lastAckIsFIN := !c.isStreaming && info.Last_data_sent >= info.Last_data_recv // these fields are ages
	return lastAckIsFIN && info.Last_data_recv >= info.Last_ack_recv+minTimeoutMS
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
