package transport

import "syscall"

// errConnReset is the error of a TCP connection that the peer has reset. Windows never returns syscall.ECONNRESET.
const errConnReset = syscall.WSAECONNRESET

// shutDownSocket ends both directions of a TCP connection.
func shutDownSocket(fd uintptr) error { return syscall.Shutdown(syscall.Handle(fd), syscall.SHUT_RDWR) }
