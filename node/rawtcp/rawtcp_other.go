//go:build unix && !linux

package rawtcp

import "syscall"

// TryWrite writes as much as the kernel accepts at once.
func TryWrite(fd uintptr, b []byte) (int, error) {
	n, err := syscall.Write(int(fd), b)
	if err == syscall.EAGAIN || err == syscall.EINTR {
		return 0, nil
	}
	return max(n, 0), err
}

// Receiver reads one socket.
type Receiver struct{}

// Init does nothing on this system.
func (*Receiver) Init(uintptr) {}

// Receive reads without blocking. On this system, only ErrNoInput shows that the socket is empty.
func (*Receiver) Receive(fd uintptr, b []byte) (n int, empty bool, err error) {
	n, err = syscall.Read(int(fd), b)
	if err == syscall.EAGAIN {
		return 0, true, ErrNoInput
	}
	return max(n, 0), false, err
}
