package daemon

import (
	"headroom/node/status"
	"net"
	"sync"
	"sync/atomic"

	"headroom/node/cluster"
	"headroom/node/internal/member/framing"
	"headroom/node/transport"
	"headroom/node/wire"
)

// nodeNetwork holds a node's endpoint, which serves peers and native clients, and its connections to peers.
// Node.listen opens it.
type nodeNetwork struct {
	*environment
	files *fileShortage

	endpoint      *transport.Endpoint
	mesh          *transport.Mesh
	multicast     *transport.Multicast // nil unless configured
	nic           netInterface         // the network interface of the endpoint
	inbound       inboundConns
	heartbeats    heartbeatStats
	badHeartbeats atomic.Uint64 // the number of malformed heartbeats and datagram frames
}

// inboundConns holds the latest replication connection (stripe 0) that each peer dialed.
type inboundConns struct{ conns sync.Map } // maps cluster.NodeID to *transport.Conn

func (ic *inboundConns) add(c *transport.Conn) {
	if c.Accepted() && c.Peer().Class == transport.ClassReplication && c.Peer().Stripe == 0 {
		ic.conns.Store(c.Peer().Node, c)
	}
}

// remove removes c, and reports whether it was present.
func (ic *inboundConns) remove(c *transport.Conn) bool {
	return ic.conns.CompareAndDelete(c.Peer().Node, c)
}

// send sends a frame to a peer, and reports whether it was accepted for sending.
func (nw *nodeNetwork) send(to cluster.NodeID, c framing.TrafficClass, head wire.Header, m framing.Message) bool {
	if c == framing.Datagram && nw.sendDatagram(to, head, m) == nil {
		return true
	}
	if c == framing.Replication || c == framing.Datagram {
		return nw.sendReplication(to, head, m) == nil
	}
	return nw.mesh.Send(to, transport.Class(c), func(b []byte) []byte { return appendFrame(b, head, m) }) == nil
}

// sendReplication sends a frame to a peer. It prefers the connection dialed by whichever of the two nodes has the lower
// ID, and falls back to the connection that this node dialed. A node's writes and its acknowledgements of the peer's
// writes thus share packets, which are most of the cost of a replica write. This saved CPU time per put in 12 of 15
// pairs of runs (four nodes, 64 writers, median 30 instead of 35 us).
func (nw *nodeNetwork) sendReplication(to cluster.NodeID, h wire.Header, m framing.Message) error {
	add := func(b []byte) []byte { return appendFrame(b, h, m) }
	if c := nw.connFromLowerID(to); c != nil && c.Append(add) == nil {
		return nil
	}
	return nw.mesh.Send(to, transport.ClassReplication, add)
}

// connFromLowerID returns the replication connection that a peer dialed, if the peer's ID is lower than this node's.
func (nw *nodeNetwork) connFromLowerID(peer cluster.NodeID) *transport.Conn {
	if peer < nw.id {
		if c, ok := nw.inbound.conns.Load(peer); ok {
			return c.(*transport.Conn)
		}
	}
	return nil
}

// replicationProtocol returns the protocol of the connection that sendReplication uses, or "" if
// there is none.
func (nw *nodeNetwork) replicationProtocol(peer cluster.NodeID) transport.Protocol {
	if c := nw.connFromLowerID(peer); c != nil {
		return c.Protocol()
	}
	return nw.mesh.Protocol(peer, transport.ClassReplication)
}

// replicationTCPError returns the reason why replication to a peer has fallen back to QUIC, or "" if it has not.
func (nw *nodeNetwork) replicationTCPError(peer cluster.NodeID) string {
	err := nw.endpoint.TCPError(peer)
	isOwnConnUnused := peer < nw.id && nw.replicationProtocol(peer) == transport.TCP
	if err == nil || isOwnConnUnused {
		return ""
	}
	return err.Error()
}

// replicationConns returns the number of connections over which this node replicates to a peer.
func (nw *nodeNetwork) replicationConns(peer cluster.NodeID) int {
	if nw.replicationProtocol(peer) == "" {
		return 0
	}
	return 1 + nw.endpoint.OpenStripes(peer, transport.ClassReplication)
}

// isOwnListener reports whether an outgoing TCP connection leads to this node, under any of its names.
func (nw *nodeNetwork) isOwnListener(conn net.Conn) bool {
	own, _ := nw.endpoint.Addr().(*net.UDPAddr)
	local, _ := conn.LocalAddr().(*net.TCPAddr)
	remote, _ := conn.RemoteAddr().(*net.TCPAddr)

	onThisMachine := remote.IP.IsLoopback() || remote.IP.Equal(local.IP)
	matchesWildcard := own.IP.IsUnspecified() && onThisMachine
	return remote.Port == own.Port && (remote.IP.Equal(own.IP) || matchesWildcard)
}

func (nw *nodeNetwork) status() status.Network {
	s := status.Network{Interface: nw.nic.Name, BitsPerS: nw.nic.BitsPerS, Refused: nw.endpoint.Stats().Backpressure.Load()}
	s.SentBytes, s.ReceivedBytes = nw.nic.Traffic()
	s.RejectedConns = nw.files.rejected.Load() + nw.endpoint.Stats().OverLimit.Load()
	if nw.files.isRecent() {
		s.ExhaustedFileLimit = fileLimit()
	}
	own := nw.endpoint.Traffic()
	s.OwnSentBytes, s.OwnReceivedBytes, s.PeerBytes = own.Sent, own.Received, own.WithPeers
	if k, ok := nw.endpoint.Socket(); ok {
		s.Dropped = k.Drops
		s.ReceiveUsed, s.ReceiveBuffer = k.ReceiveUsed, k.ReceiveBuffer
		s.SendUsed, s.SendBuffer = k.SendUsed, k.SendBuffer
	}
	return s
}

func (nw *nodeNetwork) statusHangs(links []*xdrShipper) (list []status.Hang) {
	add := func(peer string, h transport.Hang) {
		list = append(list, status.Hang{Peer: peer, Addr: h.Addr, Class: h.Class.String(), Count: h.Count, AgoS: h.Ago.Seconds()})
	}
	for _, h := range nw.endpoint.Hangs() {
		if h.Node == 0 {
			add("clients", h)
		} else {
			add(h.Node.String(), h)
		}
	}
	for _, l := range links {
		for _, h := range l.dialer.Hangs() {
			add("link "+l.cfg.Name, h)
		}
	}
	return list
}
