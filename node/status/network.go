package status

// Network describes the node's socket and network interface. The counters are cumulative.
// Unknown values are zero.
type Network struct {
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
	PeerBytes        uint64 `json:"peer_bytes"` // the part of both that was exchanged with other nodes
	// RejectedConns counts the connections rejected because the limit on clients or on open files was reached.
	RejectedConns uint64 `json:"connections_rejected"`
	// ExhaustedFileLimit is the limit on open files if it has caused a rejection in the last minute.
	ExhaustedFileLimit uint64 `json:"exhausted_file_limit,omitempty"`
}

// LinkFault is a one-way connectivity failure between two live nodes. Both nodes report it, and
// so does every node that learns of it from them.
type LinkFault struct {
	From string `json:"from"` // the node that receives no heartbeats from To
	To   string `json:"to"`
}

// Hang summarizes the hung connections of one class with one peer.
type Hang struct {
	Peer  string  `json:"peer"`  // a node, "clients", or "link NAME" for an XDR link
	Addr  string  `json:"addr"`  // remote address of the last hung connection
	Class string  `json:"class"` // control, replication, bulk or client
	Count int     `json:"count"` // connections closed in the last five minutes
	AgoS  float64 `json:"ago_s"` // seconds since the last connection was closed
}

// Gateway describes the listener for Aerospike or Redis clients. The counters are cumulative.
type Gateway struct {
	Addr        string `json:"addr"`
	TLS         bool   `json:"tls"`
	Connections int    `json:"connections"` // open connections
	Accepted    uint64 `json:"accepted"`    // connections accepted
	Requests    uint64 `json:"requests"`
	Malformed   uint64 `json:"malformed"`    // connections closed because of a malformed message
	Refused     uint64 `json:"refused"`      // connections or requests rejected because of the connection or memory limit
	Slow        uint64 `json:"slow"`         // connections closed because they were idle or slow
	BadLogins   uint64 `json:"wrong_logins"` // rejected logins
}

// XDRLink describes an XDR link from this node to a remote cluster.
type XDRLink struct {
	Name      string `json:"name"`
	Number    uint8  `json:"cluster_number"` // number of the remote cluster; 0 if not yet known
	State     string `json:"state"`          // current, behind, cut, refused
	Why       string `json:"why,omitempty"`  // explains a cut, refused or lagging link, or a clock difference
	Connected int    `json:"connected"`      // number of connected remote nodes
	ClockMS   int64  `json:"clock_ms"`       // largest offset of a remote node's wall clock from this node's
	LagMS     int64  `json:"lag_ms"`         // highest lag of any namespace

	Namespaces []XDRNamespace `json:"namespaces"`
}

// XDRNamespace describes one namespace of an XDR link. The counters are for this node, since
// its start.
type XDRNamespace struct {
	Name         string `json:"name"`
	Accepted     bool   `json:"accepted"`          // the remote cluster accepts this namespace
	LagMS        int64  `json:"lag_ms"`            // age of the oldest change that the remote cluster may not have
	Waiting      int    `json:"waiting"`           // records queued or in flight
	Behind       int    `json:"partitions_behind"` // partitions that must be compared to find missing changes
	Shipped      uint64 `json:"shipped"`           // records sent
	ShippedBytes uint64 `json:"shipped_bytes"`
	Confirmed    uint64 `json:"confirmed"` // records that the remote cluster has acknowledged
	// OlderThere counts the shipped records for which the remote cluster had the same or a later version.
	OlderThere   uint64 `json:"already_there"`
	Refused      uint64 `json:"refused"`             // records that the remote cluster rejected; they are shipped again
	RefusedFull  uint64 `json:"refused_full"`        // the subset of Refused rejected for lack of space
	RefusedAhead uint64 `json:"refused_ahead"`       // the subset of Refused rejected because this cluster's clock is ahead
	Bad          uint64 `json:"refused_for_good"`    // records that the remote cluster rejected permanently
	Compared     uint64 `json:"partitions_compared"` // partitions compared with the remote cluster
	Differed     uint64 `json:"partitions_differed"` // compared partitions in which the remote cluster lacked records
}
