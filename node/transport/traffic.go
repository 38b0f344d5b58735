package transport

// Traffic is the number of bytes that a host has put on the network and taken from it. It
// includes encryption and the headers of QUIC, UDP, TCP and IPv4, but not heartbeats.
type Traffic struct {
	Sent, Received uint64
	WithPeers      uint64 // the part of both directions that was exchanged with other nodes
}

// Header sizes of one packet: IPv4 with UDP, and IPv4 with TCP and its timestamp option.
const (
	udpHeaderBytes = 20 + 8
	tcpHeaderBytes = 20 + 32
)

func (t *Traffic) add(o Traffic) {
	t.Sent += o.Sent
	t.Received += o.Received
	t.WithPeers += o.WithPeers
}

// Traffic returns the totals since the host started. It makes one system call for each TCP
// connection. The traffic of TCP connections is included only on Linux.
func (h *host) Traffic() Traffic {
	h.mu.Lock()
	sum := h.closedTraffic
	conns := make([]*Conn, 0, len(h.conns))
	for c := range h.conns {
		conns = append(conns, c)
	}
	h.mu.Unlock()
	for _, c := range conns {
		sum.add(c.traffic())
	}
	return sum
}

// traffic returns the totals of c. After its socket is closed, it returns the last known ones.
func (c *Conn) traffic() Traffic {
	var t Traffic
	switch by := c.carrier.(type) {
	case quicCarrier:
		t = by.traffic()
	case tlsCarrier:
		t = by.sock.traffic()
	}
	if c.peer.Class != ClassClient {
		t.WithPeers = t.Sent + t.Received
	}
	if t != (Traffic{}) {
		c.lastTraffic.Store(&t)
	} else if last := c.lastTraffic.Load(); last != nil {
		t = *last
	}
	return t
}

func (c quicCarrier) traffic() Traffic {
	st := c.conn.ConnectionStats()
	return Traffic{Sent: st.BytesSent + udpHeaderBytes*st.PacketsSent, Received: st.BytesReceived + udpHeaderBytes*st.PacketsReceived}
}
