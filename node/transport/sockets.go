package transport

import (
	"crypto/rand"
	"errors"
	"net"

	"github.com/quic-go/quic-go"
)

// One goroutine reads a UDP socket, which is enough for about a dozen cores. A larger machine opens several sockets on
// its one port, each with a QUIC transport of its own. All connections between two nodes have the same addresses, so
// the kernel cannot distinguish them by address. Instead, the first byte of a connection ID selects the socket, and
// each transport issues only its own IDs.
//
// A BPF program does the selection. If the kernel rejects the program, the node uses one socket. A packet on the
// wrong socket is dropped, because QUIC would answer it with a stateless reset. A second node cannot join the port,
// but Linux admits another program of the same user that sets SO_REUSEPORT.
const (
	// connIDLen is quic-go's default. A restarted node can reset old connections only if it reads
	// their IDs with the same length, whatever its release and its number of sockets.
	connIDLen = 4

	// The two top bits of a QUIC packet, and the offsets of its destination connection ID
	// (RFC 9000 §17.2 and §17.3).
	longHeaderBit, fixedBit                 = 0x80, 0x40
	longHeaderIDOffset, shortHeaderIDOffset = 6, 1
)

// udpSocket is one socket of a host, with the QUIC connections whose packets it receives.
type udpSocket struct {
	pc        net.PacketConn
	transport *quic.Transport
	pacer     receivePacer
}

// newUDPSockets wraps the sockets of one port, which are in the order in which they were bound.
func newUDPSockets(pcs []net.PacketConn) []*udpSocket {
	sockets := make([]*udpSocket, len(pcs))
	for i, pc := range pcs {
		sockets[i] = &udpSocket{pc: pc, transport: &quic.Transport{Conn: pc}}
		if len(pcs) > 1 {
			sockets[i].transport.ConnectionIDGenerator = socketSlot{i, len(pcs)}
		}
	}
	return sockets
}

// nextSocket returns the sockets in turn, to spread dialed connections over them.
func (h *host) nextSocket() *udpSocket {
	return h.sockets[h.dialCount.Add(1)%uint32(len(h.sockets))]
}

// closeSockets closes all transports before any socket, because closing a socket renumbers the others.
func (h *host) closeSockets() (err error) {
	for _, s := range h.sockets {
		err = errors.Join(err, s.transport.Close())
	}
	for _, s := range h.sockets {
		err = errors.Join(err, s.pc.Close())
	}
	return err
}

func closeAll(pcs []net.PacketConn) (err error) {
	for _, pc := range pcs {
		err = errors.Join(err, pc.Close())
	}
	return err
}

// socketSlot is the position of a socket among the sockets of its port. The zero value means that the port has a single socket.
type socketSlot struct{ index, count int }

// owns reports whether a QUIC packet belongs to this socket.
func (s socketSlot) owns(packet []byte) bool {
	if s.count <= 1 {
		return true
	}

	at := shortHeaderIDOffset
	if len(packet) > 0 && packet[0]&longHeaderBit != 0 {
		at = longHeaderIDOffset
	}
	return len(packet) > at && int(packet[at])%s.count == s.index
}

// GenerateConnectionID implements quic.ConnectionIDGenerator. It returns a random ID that selects this socket.
func (s socketSlot) GenerateConnectionID() (quic.ConnectionID, error) {
	var id [connIDLen]byte
	rand.Read(id[:]) // never fails

	// Keep the first byte as random as possible, while its remainder by count is index, which is what owns tests.
	id[0] = byte(int(id[0])%(256/s.count)*s.count + s.index)
	return quic.ConnectionIDFromBytes(id[:]), nil
}

// ConnectionIDLen implements quic.ConnectionIDGenerator.
func (socketSlot) ConnectionIDLen() int { return connIDLen }
