//go:build !linux

package stream

import "golang.org/x/sys/unix"

func rawRead(fd uintptr, b []byte) (int, error)  { return unix.Read(int(fd), b) }
func rawWrite(fd uintptr, b []byte) (int, error) { return unix.Write(int(fd), b) }
