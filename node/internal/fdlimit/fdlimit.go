// Package fdlimit keeps accepted connections from using up a node's file descriptors. Without a free
// descriptor, the node cannot store a new view, open a device or connect to a peer.
//
// The system gives each new file the lowest free descriptor. A listener that closes every connection
// above a ceiling therefore leaves the descriptors above that ceiling free, however many other
// listeners and files the process has.
//
// Start reading at Guard.
package fdlimit

import "net"

// maxReservedFDs caps the descriptors that are kept free. A node with 256 peers opens fewer than this after
// it has started.
const maxReservedFDs = 512

// ReservedFDs returns the number of descriptors that clients must leave free, given the process's limit on open files.
func ReservedFDs(limit uint64) uint64 { return min(limit/4, maxReservedFDs) }

// A Guard decides whether an accepted connection may stay open. A nil Guard admits all connections.
type Guard struct {
	// Ceiling returns the first reserved descriptor. A connection is admitted only if its descriptor is lower.
	Ceiling func() uint64
	// OnReject is called for each connection that is not admitted. It must not block.
	OnReject func()
}

// IsBelowCeiling reports whether fd is not a reserved descriptor.
func (g *Guard) IsBelowCeiling(fd uintptr) bool { return g == nil || uint64(fd) < g.Ceiling() }

// admitsFD reports whether a connection may keep the descriptor fd.
func (g *Guard) admitsFD(fd uintptr) bool {
	if g.IsBelowCeiling(fd) {
		return true
	}
	g.OnReject()
	return false
}

// Admits reports whether c may stay open. The caller closes c if it may not.
func (g *Guard) Admits(c *net.TCPConn) (ok bool) {
	raw, err := c.SyscallConn()
	return err == nil && raw.Control(func(fd uintptr) { ok = g.admitsFD(fd) }) == nil && ok
}

// Listener is a TCP listener that closes the connections that its Guard does not admit.
type Listener struct {
	*net.TCPListener
	Guard  *Guard
	Notice string // sent before such a connection is closed
}

// Accept implements net.Listener.
func (l Listener) Accept() (net.Conn, error) {
	for {
		c, err := l.AcceptTCP()
		if err != nil {
			return nil, err
		}
		if l.Guard.Admits(c) {
			return c, nil
		}
		_, _ = c.Write([]byte(l.Notice)) // the send buffer is empty, so this does not block
		c.Close()
	}
}
