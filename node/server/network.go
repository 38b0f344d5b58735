package server

import "headroom/node/transport"

// StatusNetwork describes the node's socket and network interface. The counters are cumulative.
// Unknown values are zero.
type StatusNetwork struct {
	Interface     string `json:"interface"`      // such as "lo" or "eth0"; empty if unknown
	BitsPerS      int64  `json:"bits_per_s"`     // link speed; 0 for loopback, for virtual links, or if unknown
	SentBytes     uint64 `json:"sent_bytes"`     // sent by the whole interface
	ReceivedBytes uint64 `json:"received_bytes"` // received by the whole interface
	Dropped       uint64 `json:"dropped"`        // datagrams dropped because the receive buffer was full
	ReceiveUsed   int64  `json:"receive_used"`   // bytes currently in the receive buffer
	ReceiveBuffer int64  `json:"receive_buffer"` // size of the receive buffer in bytes
	SendUsed      int64  `json:"send_used"`      // bytes currently in the send buffer
	SendBuffer    int64  `json:"send_buffer"`    // size of the send buffer in bytes
	Refused       uint64 `json:"sends_refused"`  // sends rejected because a peer's queue was full
	// OwnSentBytes and OwnReceivedBytes are the traffic of this node's own connections to clients and peers, with
	// packet headers.
	OwnSentBytes     uint64 `json:"own_sent_bytes"`
	OwnReceivedBytes uint64 `json:"own_received_bytes"`
	// RejectedConns counts the connections rejected because the limit on clients or on open files was reached.
	RejectedConns uint64 `json:"connections_rejected"`
	// ExhaustedFileLimit is the limit on open files if it has caused a rejection in the last minute.
	ExhaustedFileLimit uint64 `json:"exhausted_file_limit,omitempty"`
}

// StatusHang summarizes the hung connections of one class with one peer.
type StatusHang struct {
	Peer  string  `json:"peer"`  // a node, "clients", or "link NAME" for an XDR link
	Addr  string  `json:"addr"`  // remote address of the last hung connection
	Class string  `json:"class"` // control, replication, bulk or client
	Count int     `json:"count"` // connections closed in the last five minutes
	AgoS  float64 `json:"ago_s"` // seconds since the last connection was closed
}

func (n *Node) statusNetwork() StatusNetwork {
	s := StatusNetwork{Interface: n.nic.Name, BitsPerS: n.nic.BitsPerS, Refused: n.endpoint.Stats().Backpressure.Load()}
	s.SentBytes, s.ReceivedBytes = n.nic.Traffic()
	s.RejectedConns = n.fileShortage.rejected.Load() + n.endpoint.Stats().OverLimit.Load()
	if n.fileShortage.isRecent() {
		s.ExhaustedFileLimit = fileLimit()
	}
	own := n.endpoint.Traffic()
	s.OwnSentBytes, s.OwnReceivedBytes = own.Sent, own.Received
	if k, ok := n.endpoint.Socket(); ok {
		s.Dropped = k.Drops
		s.ReceiveUsed, s.ReceiveBuffer = k.ReceiveUsed, k.ReceiveBuffer
		s.SendUsed, s.SendBuffer = k.SendUsed, k.SendBuffer
	}
	return s
}

func (n *Node) statusHangs() (list []StatusHang) {
	add := func(peer string, h transport.Hang) {
		list = append(list, StatusHang{Peer: peer, Addr: h.Addr, Class: h.Class.String(), Count: h.Count, AgoS: h.Ago.Seconds()})
	}
	for _, h := range n.endpoint.Hangs() {
		if h.Node == 0 {
			add("clients", h)
		} else {
			add(h.Node.String(), h)
		}
	}
	for _, l := range n.links {
		for _, h := range l.dialer.Hangs() {
			add("link "+l.cfg.Name, h)
		}
	}
	return list
}
