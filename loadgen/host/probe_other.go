//go:build !linux

package host

import "net"

// forbidFragmentation does nothing, so a probe from this system does not test the path MTU.
func forbidFragmentation(*net.UDPConn) {}
