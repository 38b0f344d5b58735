package transport

import (
	"encoding/binary"
	"net"
	"os"
	"sync"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// datagram holds the arguments of one sendmsg(2) call. The call never blocks, so it bypasses Go's scheduler; see
// package rawtcp.
type datagram struct {
	msghdr      unix.Msghdr
	iov         unix.Iovec
	to          unix.RawSockaddrInet6 // large enough for an IPv4 address too
	errno       syscall.Errno
	attemptFunc func(fd uintptr) bool // the attemptSend method, bound once to avoid allocations
	controlFunc func(fd uintptr)      // calls attemptSend and discards its result
}

var datagramPool = sync.Pool{New: func() any {
	d := new(datagram)
	d.attemptFunc = d.attemptSend
	d.controlFunc = func(fd uintptr) { d.attemptSend(fd) }
	return d
}}

// attemptSend sends once, and reports false if the socket's buffer is full.
func (d *datagram) attemptSend(fd uintptr) bool {
	for {
		_, _, d.errno = unix.RawSyscall(unix.SYS_SENDMSG, fd, uintptr(unsafe.Pointer(&d.msghdr)), unix.MSG_DONTWAIT)
		if d.errno != unix.EINTR {
			return d.errno != unix.EAGAIN
		}
	}
}

// WriteMsgUDP sends a QUIC datagram, or several with UDP_SEGMENT. It blocks while the socket's buffer is full.
func (g *groConn) WriteMsgUDP(b, oob []byte, to *net.UDPAddr) (n, oobn int, err error) {
	d := datagramPool.Get().(*datagram)
	defer datagramPool.Put(d)
	size := d.setAddress(to, g.isIPv6)
	if size == 0 || len(b) == 0 {
		return g.UDPConn.WriteMsgUDP(b, oob, to)
	}

	d.iov.Base = unsafe.SliceData(b)
	d.iov.SetLen(len(b))
	d.msghdr = unix.Msghdr{Name: (*byte)(unsafe.Pointer(&d.to)), Namelen: size, Iov: &d.iov, Control: unsafe.SliceData(oob)}
	d.msghdr.SetIovlen(1)
	d.msghdr.SetControllen(len(oob))

	// Control takes no lock, so connections send in parallel. Write takes one, and waits for buffer space.
	if err = g.raw.Control(d.controlFunc); err == nil && d.errno == unix.EAGAIN {
		err = g.raw.Write(d.attemptFunc)
	}
	d.iov, d.msghdr = unix.Iovec{}, unix.Msghdr{} // drop the references to the caller's memory
	if err == nil && d.errno != 0 {
		err = os.NewSyscallError("sendmsg", d.errno)
	}
	if err != nil {
		return 0, 0, err
	}
	return len(b), len(oob), nil
}

// setAddress sets the destination, for an IPv6 socket if v6 is true. It returns the size of the address, or 0 if
// package net must send the datagram.
func (d *datagram) setAddress(to *net.UDPAddr, v6 bool) uint32 {
	port := (*[2]byte)(unsafe.Pointer(&d.to.Port)) // the port has the same offset in IPv4 and IPv6
	if v6 {
		ip := to.IP.To16()
		if ip == nil || to.Zone != "" {
			return 0
		}
		d.to = unix.RawSockaddrInet6{Family: unix.AF_INET6, Addr: [16]byte(ip)}
		binary.BigEndian.PutUint16(port[:], uint16(to.Port))
		return unix.SizeofSockaddrInet6
	}
	ip := to.IP.To4()
	if ip == nil {
		return 0
	}
	*(*unix.RawSockaddrInet4)(unsafe.Pointer(&d.to)) = unix.RawSockaddrInet4{Family: unix.AF_INET, Addr: [4]byte(ip)}
	binary.BigEndian.PutUint16(port[:], uint16(to.Port))
	return unix.SizeofSockaddrInet4
}
