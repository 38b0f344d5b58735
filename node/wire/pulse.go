package wire

import (
	"headroom/node/cluster"
)

// Limits of a heartbeat. It must fit in a datagram that no path fragments (1280 bytes is the
// smallest IPv6 MTU), including the transport's signature.
const (
	MaxHeartbeatBytes = 1200
	MinHeartbeatBytes = 32  // some QUIC stacks do not respond to shorter datagrams
	MaxAddr           = 120 // the maximum length of host:port; the certificates that Headroom issues allow no longer names
	MaxHeardNodes     = 64  // the maximum number of node IDs in Heartbeat.HeardNodes, which take 512 bytes
	MaxSuspects       = 16  // limits Heartbeat.Suspects; more suspects mean a network partition, which timeouts detect anyway
	MaxEndpoints      = 8   // the maximum number of endpoints in one heartbeat; the next heartbeat carries the rest
	maxBitmapBytes    = cluster.MaxMembers / 8
)

const (
	heartbeatQuiesced = 1 << iota
	heartbeatLeaving
	heartbeatGoodbye
	heartbeatFrozen
	heartbeatWantsReply
	heartbeatPartial
	heartbeatSameView
	heartbeatFlagsEnd // all flag bits that a receiver understands are below this one
)

// Heartbeat is a heartbeat from one node to another. It is unicast, because it echoes the last
// heartbeat received from the destination. An announcement (see IsAnnouncement) echoes nothing, and
// may be multicast.
type Heartbeat struct {
	ClusterHash uint64         // the hash of the cluster's name; heartbeats of other clusters are dropped
	To          cluster.NodeID // zero when the destination is a seed whose node is unknown
	Node        cluster.NodeID
	Inc         cluster.Incarnation
	Rack        cluster.RackID

	Quiesced         bool // the sender avoids being a master
	Leaving          bool // the sender is shutting down, and counts as quiesced
	Goodbye          bool // this is a final heartbeat; the sender has stopped serving
	Frozen           bool // the sender has accepted a ballot above View, and grants no lease until its commit
	WantReply        bool // the sender requests an immediate response
	HeardListPartial bool // HeardNodes was truncated, so the sender may hear more nodes

	Addr     string // the address that the sender advertises
	SeedAddr string // the seed address to which the heartbeat was sent; the response repeats it
	Seq      uint64 // increases by one with each heartbeat to this destination
	SentAt   cluster.Instant

	// EchoInc and EchoSentAt are the Inc and SentAt of the newest heartbeat from the destination.
	EchoInc    cluster.Incarnation
	EchoSentAt cluster.Instant

	View cluster.ViewKey // the View the sender has committed

	// SameView means that the destination has the same View. HeardBits and SuspectBits then describe
	// its members (bit i%8 of byte i/8 for member i), and HeardNodes and Suspects list only other nodes.
	// Empty bitmaps mean that all other members are heard and none is suspected.
	SameView    bool
	HeardBits   []byte
	SuspectBits []byte
	HeardNodes  []cluster.NodeID // the nodes whose heartbeats the sender receives
	Suspects    []cluster.NodeID // the nodes that the sender suspects, because they are silent or their port is closed
	Endpoints   []Endpoint       // the addresses of nodes that the destination does not hear

	// Origin identifies the sender's cluster. It is an encoded origin.Origin of at most MaxOriginBytes bytes, and is empty
	// if SameView is set. Like Clock, it is sent disguised as an Endpoint. That
	// Endpoint comes first, and takes the place of one element of Endpoints.
	Origin string

	// Revision and ToRevision are the sender's registry.Revision of itself and of the destination. Unless both are zero, they
	// take the place of one element of Endpoints, after Origin.
	Revision, ToRevision uint64

	// Liveness takes the place of one element of Endpoints, after the revisions, if it is present.
	Liveness Liveness

	// Standing takes the place of one element of Endpoints, after the Liveness, if it is present.
	Standing Standing

	// Clock is the sender's time. If it is set, it takes the place of one element of Endpoints, or of two if it has SafeTimeLagMS
	// or SinceEmptyStartMS.
	Clock Clock
}

// originTag precedes Heartbeat.Origin in the address of its Endpoint. No address or Clock begins with it.
const originTag = "\xff"

// revisionsTag precedes Heartbeat.Revision u64 and ToRevision u64 in the address of their Endpoint. That address is
// RevisionsBytes long.
const revisionsTag = "\xfd"

// RevisionsBytes is the encoded size of a heartbeat's revisions.
const RevisionsBytes = len(revisionsTag) + 16

func (h *Heartbeat) hasRevisions() bool { return h.Revision != 0 || h.ToRevision != 0 }

// LimitEndpoints drops the Endpoints that may not fit beside the fields that take their place.
func (h *Heartbeat) LimitEndpoints() {
	free := MaxEndpoints - 2 // the Clock may take two
	for _, isSet := range [...]bool{h.Origin != "", h.hasRevisions(), h.Liveness.Present, h.Standing.Present} {
		if isSet {
			free--
		}
	}
	h.Endpoints = h.Endpoints[:min(len(h.Endpoints), free)]
}

// parseRevisions sets the revisions, and reports whether addr holds any.
func (h *Heartbeat) parseRevisions(addr []byte) bool {
	if len(addr) != RevisionsBytes || addr[0] != revisionsTag[0] || h.hasRevisions() {
		return false
	}
	r := NewReader(addr[1:])
	h.Revision, h.ToRevision = r.U64(), r.U64()
	return h.hasRevisions()
}

// MaxOriginBytes is the longest Heartbeat.Origin.
const MaxOriginBytes = MaxAddr - len(originTag)

// Endpoint is the address of a node.
type Endpoint struct {
	Node cluster.NodeID
	Addr string
}

// IsAnnouncement reports whether the heartbeat is for all nodes, rather than for one node or a
// seed.
func (h *Heartbeat) IsAnnouncement() bool { return h.To == 0 && h.SeedAddr == "" }

func (h *Heartbeat) encodeFlags() (f uint8) {
	for i, on := range []bool{h.Quiesced, h.Leaving, h.Goodbye, h.Frozen, h.WantReply, h.HeardListPartial, h.SameView} {
		if on {
			f |= 1 << i
		}
	}
	return f
}

// Append appends the encoded heartbeat to b. The caller must keep within the limits above, because
// ParseHeartbeat rejects a heartbeat that exceeds them.
//
//	cluster u64 | to u64 | node u64 | inc u64 | rack u32 | flags u8 | seq u64 | sent u64 |
//	echo inc u64 | echo sent u64 | view key | addr string | seed addr string |
//	if same view: heard bits bytes, suspect bits bytes | heard ids | suspect ids | endpoints
//
//	flags:     1 quiesced, 2 leaving, 4 goodbye, 8 frozen, 16 want reply, 32 partial, 64 same view
//	ids:       count uvarint | node u64...
//	endpoints: count uvarint | (node u64, addr string)...
//
// ClusterHash is the 64-bit FNV-1a hash of the cluster's name. Endpoints with the sender's own ID carry
// the Origin, the revisions, the Liveness, the Standing and the Clock. New fields go after the endpoints; see protocol.go.
func (h *Heartbeat) Append(b []byte) []byte {
	b = AppendU64(b, h.ClusterHash)
	b = AppendU64(b, uint64(h.To))
	b = AppendU64(b, uint64(h.Node))
	b = AppendU64(b, uint64(h.Inc))
	b = AppendU32(b, uint32(h.Rack))
	b = append(b, h.encodeFlags())
	b = AppendU64(b, h.Seq)
	b = AppendU64(b, uint64(h.SentAt))
	b = AppendU64(b, uint64(h.EchoInc))
	b = AppendU64(b, uint64(h.EchoSentAt))
	b = AppendViewKey(b, h.View)
	b = AppendString(b, h.Addr)
	b = AppendString(b, h.SeedAddr)

	if h.SameView {
		b = AppendBytes(b, h.HeardBits)
		b = AppendBytes(b, h.SuspectBits)
	}
	b = appendNodes(b, h.HeardNodes)
	b = appendNodes(b, h.Suspects)
	return h.appendEndpoints(b)
}

// appendEndpoints appends the endpoints, and the fields that travel as endpoints; see parseEndpoints.
func (h *Heartbeat) appendEndpoints(b []byte) []byte {
	endpoints := len(h.Endpoints)
	if h.Clock.hasProof() {
		endpoints++
	}
	if h.Clock.Status != ClockUnknown {
		endpoints++
	}
	if h.hasRevisions() {
		endpoints++
	}
	if h.Origin != "" {
		endpoints++
	}
	if h.Liveness.Present {
		endpoints++
	}
	if h.Standing.Present {
		endpoints++
	}
	b = AppendUvarint(b, uint64(endpoints))

	if h.Origin != "" {
		b = AppendU64(b, uint64(h.Node))
		b = AppendString(b, originTag+h.Origin)
	}
	if h.hasRevisions() {
		b = AppendU64(b, uint64(h.Node))
		b = AppendBytes(b, AppendU64(AppendU64([]byte(revisionsTag), h.Revision), h.ToRevision))
	}
	if h.Liveness.Present {
		b = AppendU64(b, uint64(h.Node))
		b = h.Liveness.append(AppendUvarint(b, uint64(h.Liveness.Size())))
	}
	if h.Standing.Present {
		b = AppendU64(b, uint64(h.Node))
		b = h.Standing.append(AppendUvarint(b, StandingBytes))
	}

	for _, e := range h.Endpoints {
		b = AppendU64(b, uint64(e.Node))
		b = AppendString(b, e.Addr)
	}

	var buf [MaxClockBytes]byte
	if h.Clock.hasProof() {
		b = AppendU64(b, uint64(h.Node))
		b = AppendBytes(b, h.Clock.appendProof(buf[:0]))
	}
	if h.Clock.Status != ClockUnknown {
		b = AppendU64(b, uint64(h.Node))
		b = AppendBytes(b, h.Clock.append(buf[:0]))
	}
	return b
}

// ParseHeartbeat decodes a heartbeat, and ignores fields that a later release added. The result does not alias b.
func ParseHeartbeat(b []byte) (*Heartbeat, error) {
	r := NewReader(b)
	if len(b) > MaxHeartbeatBytes {
		r.Fail("heartbeat longer than a datagram")
	}
	p := &Heartbeat{
		ClusterHash: r.U64(),
		To:          cluster.NodeID(r.U64()),
		Node:        cluster.NodeID(r.U64()),
		Inc:         cluster.Incarnation(r.U64()),
		Rack:        cluster.RackID(r.U32()),
	}

	f := r.U8()
	if f >= heartbeatFlagsEnd {
		r.Fail("unknown heartbeat flag")
	}
	p.Quiesced = f&heartbeatQuiesced != 0
	p.Leaving = f&heartbeatLeaving != 0
	p.Goodbye = f&heartbeatGoodbye != 0
	p.Frozen = f&heartbeatFrozen != 0
	p.WantReply = f&heartbeatWantsReply != 0
	p.HeardListPartial = f&heartbeatPartial != 0
	p.SameView = f&heartbeatSameView != 0

	p.Seq = r.U64()
	p.SentAt = readInstant(&r)
	p.EchoInc = cluster.Incarnation(r.U64())
	p.EchoSentAt = readInstant(&r)
	p.View = r.ViewKey()
	p.Addr = r.String(MaxAddr)
	p.SeedAddr = r.String(MaxAddr)

	if p.SameView {
		p.HeardBits = append([]byte(nil), r.Bytes(maxBitmapBytes)...)
		p.SuspectBits = append([]byte(nil), r.Bytes(maxBitmapBytes)...)
	}
	p.HeardNodes = readNodes(&r, MaxHeardNodes)
	p.Suspects = readNodes(&r, MaxSuspects)
	p.parseEndpoints(&r)

	if p.Node == 0 || p.Inc == 0 {
		r.Fail("heartbeat without a sender")
	}
	return p, r.Err()
}

// parseEndpoints reads the endpoints. Those with the sender's own ID carry other fields of the heartbeat.
// Such a field is recognized only in the position at which Append writes it.
func (h *Heartbeat) parseEndpoints(r *Reader) {
	for left := r.Count(MaxEndpoints, 9); left > 0; left-- { // an endpoint has at least a node ID and a length byte
		node := cluster.NodeID(r.U64())
		addr := r.Bytes(MaxAddr)

		// The origin comes first, then the revisions, the liveness and the standing.
		isLeading := node == h.Node && len(h.Endpoints) == 0
		if isLeading && h.Standing.parse(addr) {
			continue
		}
		if isLeading && !h.Liveness.Present && !h.Standing.Present {
			isFirst := h.Origin == "" && !h.hasRevisions()
			if isFirst && len(addr) > 1 && addr[0] == originTag[0] {
				h.Origin = string(addr[1:])
				continue
			}
			if h.parseRevisions(addr) {
				continue
			}
			if l, ok := parseLiveness(addr); ok {
				h.Liveness = l
				continue
			}
		}

		// The clock comes last.
		if node == h.Node && left == 1 {
			if clock, ok := parseClock(addr); ok {
				h.Clock = clock
				h.extractClockProof()
				return
			}
		}

		h.Endpoints = append(h.Endpoints, Endpoint{Node: node, Addr: string(addr)})
	}
}

// extractClockProof moves the last known endpoint into the Clock, if it carries SafeTimeLagMS or SinceEmptyStartMS.
func (h *Heartbeat) extractClockProof() {
	last := len(h.Endpoints) - 1
	if last < 0 || h.Endpoints[last].Node != h.Node {
		return
	}
	clock, ok := h.Clock.withProof(h.Endpoints[last].Addr)
	if !ok {
		return
	}
	h.Clock, h.Endpoints = clock, h.Endpoints[:last]
	if last == 0 {
		h.Endpoints = nil
	}
}

// readInstant reads a time, and rejects one that could overflow when a duration is added.
func readInstant(r *Reader) cluster.Instant {
	t := r.U64()
	if t > 1<<62 {
		r.Fail("instant out of range")
		return 0
	}
	return cluster.Instant(t)
}

func appendNodes(b []byte, ids []cluster.NodeID) []byte {
	b = AppendUvarint(b, uint64(len(ids)))
	return appendStruct(b, ids)
}

func readNodes(r *Reader, limit int) []cluster.NodeID {
	n := r.Count(limit, 8)
	if n == 0 {
		return nil
	}
	ids := make([]cluster.NodeID, n)
	r.readStruct(ids)
	return ids
}
