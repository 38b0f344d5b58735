//go:build unix

package transport

import "syscall"

// errConnReset is the error of a TCP connection that the peer has reset.
const errConnReset = syscall.ECONNRESET

// shutDownSocket ends both directions of a TCP connection.
func shutDownSocket(fd uintptr) error { return syscall.Shutdown(int(fd), syscall.SHUT_RDWR) }
