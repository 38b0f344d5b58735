package transport

import (
	"net"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Indexes of SO_MEMINFO (sock_diag(7)).
const (
	memReceiveUsed   = 0
	memReceiveBuffer = 1
	memSendUsed      = 2
	memSendBuffer    = 3
	memDrops         = 8
	memFields        = 9
)

// Socket returns the state of the endpoint's UDP socket, or false if the system does not report it. With several
// sockets, it returns the fullest buffers and the sum of the drops.
func (h *host) Socket() (sum Socket, ok bool) {
	for _, u := range h.sockets {
		s, ok := u.state()
		if !ok {
			return Socket{}, false
		}
		sum = Socket{
			ReceiveUsed:   max(sum.ReceiveUsed, s.ReceiveUsed),
			ReceiveBuffer: s.ReceiveBuffer,
			SendUsed:      max(sum.SendUsed, s.SendUsed),
			SendBuffer:    s.SendBuffer,
			Drops:         sum.Drops + s.Drops,
		}
	}
	return sum, true
}

func (u *udpSocket) state() (s Socket, ok bool) {
	c, is := u.pc.(syscall.Conn)
	if !is {
		return s, false
	}
	raw, err := c.SyscallConn()
	if err != nil {
		return s, false
	}
	var mem [memFields]uint32
	size := uint32(unsafe.Sizeof(mem))
	err = raw.Control(func(fd uintptr) {
		_, _, errno := unix.Syscall6(unix.SYS_GETSOCKOPT, fd, unix.SOL_SOCKET, unix.SO_MEMINFO,
			uintptr(unsafe.Pointer(&mem[0])), uintptr(unsafe.Pointer(&size)), 0)
		ok = errno == 0 && size == uint32(unsafe.Sizeof(mem))
	})
	return Socket{
		ReceiveUsed:   int64(mem[memReceiveUsed]),
		ReceiveBuffer: int64(mem[memReceiveBuffer]),
		SendUsed:      int64(mem[memSendUsed]),
		SendBuffer:    int64(mem[memSendBuffer]),
		Drops:         uint64(mem[memDrops]),
	}, ok && err == nil
}

// writeNonblocking sends a datagram on a connected socket, and fails instead of blocking if the buffer is
// full. It bypasses Go's scheduler, which would wake its monitor thread for each heartbeat of an idle node.
func writeNonblocking(c *net.UDPConn, datagram []byte) error {
	raw, err := c.SyscallConn()
	if err != nil {
		return err
	}
	var errno syscall.Errno
	err = raw.Write(func(fd uintptr) bool {
		_, _, errno = unix.RawSyscall6(unix.SYS_SENDTO, fd,
			uintptr(unsafe.Pointer(unsafe.SliceData(datagram))), uintptr(len(datagram)), unix.MSG_DONTWAIT, 0, 0)
		return true
	})
	if err == nil && errno != 0 {
		err = errno
	}
	return err
}

// traffic returns the kernel's counts for the connection, or zero once it is closed.
func (s *socket) traffic() (t Traffic) {
	_ = s.desc.control(func(fd uintptr) error { // it fails only for a closed socket
		i, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
		if err == nil {
			t = Traffic{Sent: i.Bytes_sent + tcpHeaderBytes*uint64(i.Segs_out), Received: i.Bytes_received + tcpHeaderBytes*uint64(i.Segs_in)}
		}
		return err
	})
	return t
}
