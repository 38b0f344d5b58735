package rawtcp

import (
	"unsafe"

	"golang.org/x/sys/unix"
)

// TryWrite writes as much as the kernel accepts at once. Socket calls skip the checks of the file layer that write(2) and
// read(2) make.
func TryWrite(fd uintptr, b []byte) (int, error) {
	n, _, errno := unix.RawSyscall6(unix.SYS_SENDTO, fd,
		uintptr(unsafe.Pointer(unsafe.SliceData(b))), uintptr(len(b)), unix.MSG_NOSIGNAL, 0, 0)
	switch errno {
	case 0:
		return int(n), nil
	case unix.EAGAIN, unix.EINTR:
		return 0, nil
	}
	return 0, errno
}

// Receiver holds the arguments of recvmsg(2) for one socket. It must not be copied after Init.
type Receiver struct {
	msghdr  unix.Msghdr
	iov     unix.Iovec
	control struct { // the message of TCP_INQ
		unix.Cmsghdr
		queued int32 // the bytes that remain to be read
	}
}

// Init makes the kernel report the remaining input with each read. That needs Linux 4.18.
func (r *Receiver) Init(fd uintptr) {
	_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_INQ, 1) // without the option, Receive never reports empty
	r.msghdr.Iov = &r.iov
	r.msghdr.Control = (*byte)(unsafe.Pointer(&r.control))
	r.msghdr.SetIovlen(1)
}

// Receive reads without blocking, and returns ErrNoInput if there is no input. The result empty is true if neither data
// nor an EOF remains to be read. A short read alone would not rule out a pending EOF. A pending reset is not reported.
func (r *Receiver) Receive(fd uintptr, b []byte) (n int, empty bool, err error) {
	for {
		r.iov.Base = unsafe.SliceData(b)
		r.iov.SetLen(len(b))
		r.msghdr.SetControllen(int(unsafe.Sizeof(r.control)))
		r.control.queued = 1 // counts as not empty if the kernel sends no TCP_INQ message
		n, _, errno := unix.RawSyscall(unix.SYS_RECVMSG, fd, uintptr(unsafe.Pointer(&r.msghdr)), 0)
		r.iov.Base = nil // an idle connection must not keep a large buffer alive

		switch errno {
		case 0:
			return int(n), r.control.queued == 0 && n > 0, nil
		case unix.EAGAIN:
			return 0, true, ErrNoInput
		case unix.EINTR:
		default:
			return 0, false, errno
		}
	}
}
