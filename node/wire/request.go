package wire

import (
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"headroom/node/cluster"
	"headroom/node/record"
)

// Limits of the client protocol.
const (
	MaxBatch      = 4096   // the maximum number of records in a batch; bounds the work of one frame
	MaxScan       = 4096   // the maximum number of records in a scan reply
	MaxNamespaces = 32     // the maximum number of namespaces; a namespace's index is encoded in one byte
	MaxName       = 255    // the maximum length of cluster and client names, in bytes
	NoMaster      = 0xFFFF // the MapNamespace.Masters entry of a partition that no node serves
	ProtocolV1    = uint16(1)
)

// Special TTL values of a request. All other values are seconds.
const (
	TTLDefault uint32 = 0          // the namespace's default
	TTLNever   uint32 = 0xFFFFFFFF // never expires
	TTLKeep    uint32 = 0xFFFFFFFE // keep the record's expiry
)

// Request is a single-record request. Body is the flat record of a put, the result of AppendOps for
// an operate, the percentage of a read-touch, or otherwise empty.
//
//	namespace u8 | digest 20 | view tag u64 | sent u32 | deadline u32 | ttl u32 | check gen u8 |
//	generation u16 | body, to the end
//
// A write that would expire after Unix second 0xFFFFFFFF is a bad request.
type Request struct {
	Namespace uint8
	Digest    record.Digest
	// View is the Tag of the View whose map the client used, or zero to disable fencing. A master
	// in a later View rejects the write, because the client may have resent it elsewhere and moved
	// on while the request was in flight or in the buffers of a paused node.
	View uint64
	// SentMS is the send time on the sender's clock, in milliseconds, and wraps around. It shows
	// the receiver how long the request was queued.
	SentMS     uint32
	DeadlineMS uint32 // how long the caller waits after SentMS; zero means the node's default
	TTL        uint32 // seconds, or TTLDefault, TTLNever, TTLKeep
	CheckGen   bool   // apply only if the record's generation is Generation; Generation 0 requires that no record exists
	Generation uint16
	Body       []byte // aliases the frame when parsed

	// These fields apply to a get. Only a Read encodes them.
	HeldVersion uint64 // if not zero, the HashVersion of a version for which the reply is StatusUnchanged
	Selection   Selection
	ToReplica   bool // the receiver is a replica in the reader's zone, and passes the get on to the master
}

// SetReadTouch turns the KindTouch request r into a read-touch: the master renews the record's TTL if at most the given
// percentage of the TTL is left, and keeps the generation. The generation check that SetReadTouch adds can never
// pass, so the request changes nothing as a plain touch.
func (r *Request) SetReadTouch(percent uint8) {
	r.CheckGen = true
	r.Generation = 0
	r.TTL = TTLKeep
	r.Body = []byte{percent}
}

// ReadTouch returns the percentage that SetReadTouch put into a request of the given kind.
func (r *Request) ReadTouch(kind Kind) (percent uint8, ok bool) {
	if kind != KindTouch || len(r.Body) != 1 {
		return 0, false
	}
	return r.Body[0], true
}

// SetRenewal turns the KindTouch request r into a renewal: the master stores the record again, unchanged, if it is close to
// eviction. A renewal is a read-touch of zero percent.
func (r *Request) SetRenewal() { r.SetReadTouch(0) }

// IsRenewal reports whether SetRenewal has made the request, which is of the given kind.
func (r *Request) IsRenewal(kind Kind) bool {
	percent, ok := r.ReadTouch(kind)
	return ok && percent == 0
}

// IsUse reports whether the request, which is of the given kind, counts as a use of its record for eviction. A check for
// existence does not, and neither does a KindGet whose TTL is TTLKeep.
func (r *Request) IsUse(kind Kind) bool {
	return kind == KindOperate || kind == KindRedis || (kind == KindGet && r.TTL != TTLKeep)
}

// TimeoutMS converts left, the caller's remaining time, to a DeadlineMS. The result is at least 1, because zero means
// the node's default. It reserves up to 50 ms for the reply, so that the caller learns of a timeout on the node before
// its own deadline passes, and knows that nothing was applied.
func TimeoutMS(left time.Duration) uint32 {
	left -= min(left/16, 50*time.Millisecond)
	return uint32(max(1, min(left.Milliseconds(), 1<<31)))
}

// Append appends the payload to b.
func (r *Request) Append(b []byte) []byte {
	b = append(b, r.Namespace)
	b = append(b, r.Digest[:]...)
	b = AppendU64(b, r.View)
	b = AppendU32(b, r.SentMS)
	b = AppendU32(b, r.DeadlineMS)
	b = AppendU32(b, r.TTL)
	b = AppendBool(b, r.CheckGen)
	b = AppendU16(b, r.Generation)
	return append(b, r.Body...)
}

// Parse reads the payload; Body aliases it.
func (r *Request) Parse(p []byte) error {
	const head = 44 // the fields before the body, read at fixed offsets because every request has them
	if len(p) < head {
		return fmt.Errorf("%w: truncated", ErrFrame)
	}
	if p[41] > 1 { // the byte of CheckGen
		return fmt.Errorf("%w: boolean is neither 0 nor 1", ErrFrame)
	}

	le := binary.LittleEndian
	r.Namespace = p[0]
	r.Digest = record.Digest(p[1:21])
	r.View = le.Uint64(p[21:])
	r.SentMS = le.Uint32(p[29:])
	r.DeadlineMS = le.Uint32(p[33:])
	r.TTL = le.Uint32(p[37:])
	r.CheckGen = p[41] == 1
	r.Generation = le.Uint16(p[42:])
	r.Body = p[head:len(p):len(p)]
	return nil
}

// PeekRecord returns the namespace number and the digest from the payload of a Request, Read or Replicate, without
// parsing the rest. The digest aliases p. It is nil for other kinds of frame, and for a truncated payload.
func PeekRecord(k Kind, p []byte) (namespace uint8, d *record.Digest) {
	const viewKeySize = 24

	switch {
	case k == KindReplicate, k == KindChange, k == KindCompressed:
		p = p[min(viewKeySize, len(p)):]
	case (k < KindGet || k > KindOperate) && k != KindRedis && k != KindRead:
		return 0, nil
	}
	if len(p) < 1+len(record.Digest{}) {
		return 0, nil
	}
	return p[0], (*record.Digest)(p[1:])
}

// Reply is the response to a Request. Bins are record.Body.RawBins of a get, or the results of an
// operate. Layout: status u8, generation u16, expiry u32, and the bins to the end.
type Reply struct {
	Status     Status
	Generation uint16
	Expiry     uint32
	Bins       []byte // aliases the frame when parsed
}

// ReplyHeaderSize is the encoded size of a Reply without its bins.
const ReplyHeaderSize = 7

// Append appends the payload to b.
func (r *Reply) Append(b []byte) []byte {
	b = append(b, byte(r.Status))
	b = AppendU16(b, r.Generation)
	b = AppendU32(b, r.Expiry)
	return append(b, r.Bins...)
}

// Parse reads the payload; Bins aliases it.
func (r *Reply) Parse(b []byte) error {
	if len(b) < ReplyHeaderSize {
		return fmt.Errorf("%w: truncated reply", ErrFrame)
	}
	r.Status = Status(b[0])
	r.Generation = binary.LittleEndian.Uint16(b[1:])
	r.Expiry = binary.LittleEndian.Uint32(b[3:])
	r.Bins = b[ReplyHeaderSize:len(b):len(b)]
	return nil
}

// Batch is a batch request. Its first fields are those of a Request. The responses to the items are in the same order.
//
//	namespace u8 | view tag u64 | sent u32 | deadline u32 | ttl u32 | count uvarint |
//	per item: digest 20, and in a batch of puts, body bytes
type Batch struct {
	Namespace  uint8
	View       uint64
	SentMS     uint32
	DeadlineMS uint32
	TTL        uint32
	Items      []BatchItem
}

// BatchItem is one record of a Batch; Body is nil in a get.
type BatchItem struct {
	Digest record.Digest
	Body   []byte
}

// Append appends the payload to b. The bodies of the items are included only if puts is true.
func (bt *Batch) Append(b []byte, puts bool) []byte {
	b = bt.AppendHead(b, len(bt.Items))
	for i := range bt.Items {
		b = append(b, bt.Items[i].Digest[:]...)
		if puts {
			b = AppendBytes(b, bt.Items[i].Body)
		}
	}
	return b
}

// AppendHead appends the part of the payload that precedes the n items. The caller appends each item as a
// digest, followed in a batch of puts by a byte string with the body.
func (bt *Batch) AppendHead(b []byte, n int) []byte {
	b = append(b, bt.Namespace)
	b = AppendU64(b, bt.View)
	b = AppendU32(b, bt.SentMS)
	b = AppendU32(b, bt.DeadlineMS)
	b = AppendU32(b, bt.TTL)
	return AppendUvarint(b, uint64(n))
}

// StampBatch sets the fields of an encoded Batch that depend on when it is sent.
func StampBatch(payload []byte, view uint64, sentMS, deadlineMS uint32) {
	AppendU32(AppendU32(AppendU64(payload[:1], view), sentMS), deadlineMS)
}

// Parse reads the payload into bt, reusing bt.Items; bodies alias it.
func (bt *Batch) Parse(p []byte, puts bool) error {
	r := NewReader(p)
	bt.Namespace = r.U8()
	bt.View = r.U64()
	bt.SentMS = r.U32()
	bt.DeadlineMS = r.U32()
	bt.TTL = r.U32()
	n := r.Count(MaxBatch, 20) // an item has at least a digest
	bt.Items = bt.Items[:0]
	for range n {
		var it BatchItem
		r.Fixed(it.Digest[:])
		if puts {
			it.Body = r.Bytes(record.MaxSize)
		}
		bt.Items = append(bt.Items, it)
	}
	return r.Done()
}

// The payload of a batch reply has one byte string per item, in order, which holds the payload of a
// Reply. AppendBytes writes such a string, and Reader.Bytes reads it.

// Scan requests records of one partition. Layout: namespace u8, partition u16, cursor u64, max u16,
// set string.
type Scan struct {
	Namespace uint8
	Partition uint16
	Cursor    uint64 // the position at which the scan continues; zero for the beginning
	Max       uint16
	Set       string // the set to scan; empty for all sets
}

// Append appends the payload to b.
func (s *Scan) Append(b []byte) []byte {
	b = append(b, s.Namespace)
	b = AppendU16(b, s.Partition)
	b = AppendU64(b, s.Cursor)
	b = AppendU16(b, s.Max)
	return AppendString(b, s.Set)
}

// Parse reads the payload.
func (s *Scan) Parse(p []byte) error {
	r := NewReader(p)
	s.Namespace = r.U8()
	s.Partition = r.U16()
	s.Cursor = r.U64()
	s.Max = r.U16()
	s.Set = r.String(record.MaxSet)
	if s.Partition >= cluster.Partitions {
		r.Fail("partition beyond 4095")
	}
	return r.Done()
}

// ScanReply carries records of a Scan.
//
//	status u8 | next u64 | done u8 | items, to the end
//	item: digest 20 | generation u16 | expiry u32 | with FlagStamps: stamp u64 |
//	      with FlagUnreadable: unreadable u8 | body bytes
type ScanReply struct {
	Status             Status
	Next               uint64
	Done               bool
	Stamped            bool // the header's FlagStamps; set it before Parse
	HasUnreadableFlags bool // the header's FlagUnreadable; set it before Parse
	Items              []ScanItem
}

// ScanItemSize is the maximum encoded size of a ScanItem without its body. The terms are the digest, the generation,
// the expiry, the stamp, the unreadable flag and the body's length.
const ScanItemSize = 20 + 2 + 4 + 8 + 1 + 5

// ScanItem is one scanned record.
type ScanItem struct {
	Digest     record.Digest
	Generation uint16
	Expiry     uint32
	Stamp      uint64 // the time of the write, as an hlc.Stamp
	Unreadable bool   // the record exists, but Body is missing
	Body       []byte
}

// Append appends the payload to b.
func (s *ScanReply) Append(b []byte) []byte {
	b = append(b, byte(s.Status))
	b = AppendU64(b, s.Next)
	b = AppendBool(b, s.Done)
	for i := range s.Items {
		it := &s.Items[i]
		b = append(b, it.Digest[:]...)
		b = AppendU16(b, it.Generation)
		b = AppendU32(b, it.Expiry)
		if s.Stamped {
			b = AppendU64(b, it.Stamp)
		}
		if s.HasUnreadableFlags {
			b = AppendBool(b, it.Unreadable)
		}
		b = AppendBytes(b, it.Body)
	}
	return b
}

// Parse reads the payload; bodies alias it.
func (s *ScanReply) Parse(b []byte) error {
	r := NewReader(b)
	s.Status = Status(r.U8())
	s.Next = r.U64()
	s.Done = r.Bool()
	s.Items = s.Items[:0]
	for r.Len() > 0 && len(s.Items) < MaxScan {
		var it ScanItem
		r.Fixed(it.Digest[:])
		it.Generation = r.U16()
		it.Expiry = r.U32()
		if s.Stamped {
			it.Stamp = r.U64()
		}
		if s.HasUnreadableFlags {
			it.Unreadable = r.Bool()
		}
		it.Body = r.Bytes(record.MaxSize)
		s.Items = append(s.Items, it)
	}
	return r.Done()
}

// Hello opens a client connection: protocol u16, client name string. New fields go at the end; see protocol.go.
type Hello struct {
	Protocol uint16
	Name     string
}

// HelloHeader returns the header of a Hello. Its ID states the sender's release; see StatedRelease.
func HelloHeader() Header { return Header{Kind: KindHello, ID: uint64(CurrentRelease)} }

// Append appends the payload to b.
func (h *Hello) Append(b []byte) []byte {
	b = AppendU16(b, h.Protocol)
	return AppendString(b, h.Name)
}

// Parse reads the payload, and ignores fields that a later release added.
func (h *Hello) Parse(p []byte) error {
	r := NewReader(p)
	h.Protocol = r.U16()
	h.Name = r.String(MaxName)
	return r.Err()
}

// Map is the partition map that a node pushes to its clients: after Hello, for every View, and
// whenever an acting master changes.
//
//	view key | generation u64 | cluster string |
//	count uvarint | (node u64, rack u32, addr string)... |
//	count uvarint | (name string, rf u8, 4096 masters u16)...
type Map struct {
	View       cluster.ViewKey
	Generation uint64 // increases with each map that the node pushes
	Cluster    string
	Members    []MapMember
	Namespaces []MapNamespace // the index is Request.Namespace; an entry without a name is unused
}

// MapMember describes a member to clients, with the address at which they reach it.
type MapMember struct {
	Node cluster.NodeID
	Rack cluster.RackID
	Addr string
}

// MapNamespace holds the master of each partition of one namespace.
type MapNamespace struct {
	Name    string
	RF      uint8
	Masters [cluster.Partitions]uint16 // indexes in Map.Members, or NoMaster
}

// AppendViewKey appends the 24 bytes of a view key.
func AppendViewKey(b []byte, k cluster.ViewKey) []byte {
	b = AppendU64(b, k.Counter)
	b = AppendU64(b, uint64(k.Proposer))
	return AppendU64(b, uint64(k.Inc))
}

// ViewKey decodes the output of AppendViewKey.
func (r *Reader) ViewKey() cluster.ViewKey {
	return cluster.ViewKey{Counter: r.U64(), Proposer: cluster.NodeID(r.U64()), Inc: cluster.Incarnation(r.U64())}
}

// Append appends the payload to b.
func (m *Map) Append(b []byte) []byte {
	b = AppendViewKey(b, m.View)
	b = AppendU64(b, m.Generation)
	b = AppendString(b, m.Cluster)
	b = AppendUvarint(b, uint64(len(m.Members)))
	for _, x := range m.Members {
		b = AppendU64(b, uint64(x.Node))
		b = AppendU32(b, uint32(x.Rack))
		b = AppendString(b, x.Addr)
	}
	b = AppendUvarint(b, uint64(len(m.Namespaces)))
	for i := range m.Namespaces {
		n := &m.Namespaces[i]
		b = AppendString(b, n.Name)
		b = append(b, n.RF)
		b = appendStruct(b, n.Masters[:])
	}
	return b
}

// Parse reads the payload. It rejects master indexes beyond Members.
func (m *Map) Parse(p []byte) error {
	r := NewReader(p)
	m.View = r.ViewKey()
	m.Generation = r.U64()
	m.Cluster = r.String(MaxName)

	// A member takes at least 13 bytes: its ID, its rack and the length of its address.
	m.Members = make([]MapMember, r.Count(cluster.MaxMembers, 13))
	for i := range m.Members {
		m.Members[i] = MapMember{Node: cluster.NodeID(r.U64()), Rack: cluster.RackID(r.U32()), Addr: r.String(MaxAddr)}
	}

	// A namespace takes at least a byte for its name's length, a byte for RF, and two bytes for each master.
	m.Namespaces = make([]MapNamespace, r.Count(MaxNamespaces, 2+2*cluster.Partitions))
	for i := range m.Namespaces {
		x := &m.Namespaces[i]
		x.Name = r.String(record.MaxNamespace)
		x.RF = r.U8()
		r.readStruct(x.Masters[:])
		if slices.ContainsFunc(x.Masters[:], func(i uint16) bool { return i != NoMaster && int(i) >= len(m.Members) }) {
			r.Fail("map refers to an unlisted member")
		}
	}
	return r.Done()
}
