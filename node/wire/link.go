package wire

import (
	"headroom/node/cluster"
	"headroom/node/hlc"
	"headroom/node/record"
)

// These are the frame kinds of cross-datacenter replication (XDR), in which a link ships one cluster's changes to
// another. The shipping node is a client of the other cluster, and gets its Map like any client.
const (
	KindLinkHello   Kind = 81 // LinkHello -> KindLinkWelcome, once a second
	KindLinkWelcome Kind = 82 // LinkWelcome
	KindShip        Kind = 83 // ShipRequest -> KindShipped
	KindShipped     Kind = 84 // a Status for each record, in order
	KindSums        Kind = 85 // BucketHashes -> KindDiffer
	KindDiffer      Kind = 86 // u64: a bit for each bucket that differs
	KindOffer       Kind = 87 // VersionOffer -> KindWanted
	KindWanted      Kind = 88 // a Status for each version, in order: StatusOK if it is wanted
)

const (
	// MaxShipRecords bounds the records of one ShipRequest, and so the writes that one frame starts.
	MaxShipRecords = 256
	// MaxOfferVersions bounds the versions of one VersionOffer.
	MaxOfferVersions = 2048
	// LinkBuckets is the number of bucket hashes per partition.
	LinkBuckets = 64
)

// LinkHello identifies the shipping cluster. Layout: protocol u16, cluster number u8, wall clock
// u64 (milliseconds since the epoch), cluster name string.
type LinkHello struct {
	Protocol      uint16
	ClusterNumber uint8
	WallMS        int64
	Cluster       string
}

// Append appends the payload to b.
func (h *LinkHello) Append(b []byte) []byte {
	b = AppendU16(b, h.Protocol)
	b = append(b, h.ClusterNumber)
	b = AppendU64(b, uint64(h.WallMS))
	return AppendString(b, h.Cluster)
}

// Parse reads the payload.
func (h *LinkHello) Parse(p []byte) error {
	r := NewReader(p)
	h.Protocol = r.U16()
	h.ClusterNumber = r.U8()
	h.WallMS = int64(r.U64())
	h.Cluster = r.String(MaxName)
	return r.Done()
}

// LinkWelcome is the response to a LinkHello. Layout: status u8 (StatusOK or StatusNotAllowed),
// cluster number u8, wall clock u64, count uvarint, and the name string of each namespace that
// accepts shipments.
type LinkWelcome struct {
	Status        Status
	ClusterNumber uint8
	WallMS        int64
	Namespaces    []string
}

// flagComparesRanges is set on every KindLinkWelcome frame. Without it, a link of 0.10 compares whole partitions.
const flagComparesRanges uint8 = 1

// flagLargeRecords is set on the KindLinkWelcome frames of LargeRecordsRelease and later.
const flagLargeRecords uint8 = 2

// LinkWelcomeHeader returns the header of the response to the LinkHello with the given frame ID.
func LinkWelcomeHeader(id uint64) Header {
	return Header{Kind: KindLinkWelcome, Flags: flagComparesRanges | flagLargeRecords, ID: id}
}

// LinkWelcomeRelease returns the release of the node that has sent a LinkWelcome with the header h.
func LinkWelcomeRelease(h Header) Release {
	if h.Flags&flagComparesRanges == 0 {
		return UnsupportedRelease
	}
	if h.Flags&flagLargeRecords != 0 {
		return LargeRecordsRelease
	}
	return OldestRelease
}

// Append appends the payload to b.
func (w *LinkWelcome) Append(b []byte) []byte {
	b = append(b, byte(w.Status), w.ClusterNumber)
	b = AppendU64(b, uint64(w.WallMS))
	b = AppendUvarint(b, uint64(len(w.Namespaces)))
	for _, n := range w.Namespaces {
		b = AppendString(b, n)
	}
	return b
}

// Parse reads the payload.
func (w *LinkWelcome) Parse(p []byte) error {
	r := NewReader(p)
	w.Status = Status(r.U8())
	w.ClusterNumber = r.U8()
	w.WallMS = int64(r.U64())
	w.Namespaces = nil
	for range r.Count(MaxNamespaces, 1) {
		w.Namespaces = append(w.Namespaces, r.String(record.MaxNamespace))
	}
	return r.Done()
}

// ShipRequest carries records to the master of their partitions in the other cluster: namespace
// u8, then for each record digest, global version (stamp u64, writer u64), generation u16,
// expiry u32, flags u8 and body bytes, until the payload ends.
type ShipRequest struct {
	Namespace uint8
	Records   []Shipment
}

// Shipment is one record of a ShipRequest. Its version is global: see record.Version.Global.
type Shipment struct {
	Digest record.Digest
	Meta   record.Meta
	Body   []byte // aliases the frame when parsed
}

// MaxShipmentOverhead is the maximum encoded size of a Shipment without its body. The terms are the digest, the
// version, the generation, the expiry, the flags and the body's length.
const MaxShipmentOverhead = 20 + 16 + 2 + 4 + 1 + 5

// Append appends the payload to b.
func (s *ShipRequest) Append(b []byte) []byte {
	b = append(b, s.Namespace)
	for i := range s.Records {
		x := &s.Records[i]
		b = append(b, x.Digest[:]...)
		b = appendGlobalVersion(b, x.Meta.Version)
		b = AppendU16(b, x.Meta.Generation)
		b = AppendU32(b, x.Meta.Expiry)
		b = append(b, metaFlags(&x.Meta))
		b = AppendBytes(b, x.Body)
	}
	return b
}

// Parse reads the payload into s, reusing s.Records; bodies alias it.
func (s *ShipRequest) Parse(p []byte) error {
	r := NewReader(p)
	s.Namespace, s.Records = r.U8(), s.Records[:0]
	for r.Len() > 0 && len(s.Records) < MaxShipRecords {
		var x Shipment
		r.Fixed(x.Digest[:])
		x.Meta.Version = r.readGlobalVersion()
		x.Meta.Generation, x.Meta.Expiry = r.U16(), r.U32()
		r.readMetaFlags(&x.Meta)
		x.Body = r.Bytes(record.MaxSize)
		s.Records = append(s.Records, x)
	}
	return r.Done()
}

func appendGlobalVersion(b []byte, v record.Version) []byte {
	b = AppendU64(b, uint64(v.Stamp))
	return AppendU64(b, uint64(v.Node))
}

func (r *Reader) readGlobalVersion() record.Version {
	v := record.Version{Stamp: hlc.Stamp(r.U64()), Node: cluster.NodeID(r.U64())}
	if !v.IsGlobal() {
		r.fail("version has no cluster number")
	}
	return v
}

// BucketHashes holds the bucket hashes of a partition in the shipping cluster, which the receiver compares with its own
// (anti-entropy). Layout: namespace u8, partition u16, the Unix second u32 at which expiry is evaluated, the Unix
// milliseconds u64 before which tombstones are omitted, 64 hashes u64, and the Range. A link of 0.10 may
// omit the Range of a whole partition.
type BucketHashes struct {
	Namespace uint8
	Partition uint16
	Second    uint32
	OldestMS  int64
	Sums      [LinkBuckets]uint64
	Range     Range // the part of the partition that the buckets divide evenly
}

// Append appends the payload to b.
func (h *BucketHashes) Append(b []byte) []byte {
	b = append(b, h.Namespace)
	b = AppendU16(b, h.Partition)
	b = AppendU32(b, h.Second)
	b = AppendU64(b, uint64(h.OldestMS))
	b = appendStruct(b, h.Sums[:])
	return appendRange(b, h.Range, 0)
}

// Parse reads the payload.
func (h *BucketHashes) Parse(p []byte) error {
	r := NewReader(p)
	*h = BucketHashes{Namespace: r.U8(), Partition: r.U16(), Second: r.U32(), OldestMS: int64(r.U64())}
	r.readStruct(h.Sums[:])
	h.Range = Range{End: PositionEnd}
	if r.Len() > 0 {
		h.Range = r.readRange(0)
	}
	if h.Partition >= cluster.Partitions {
		r.Fail("partition beyond 4095")
	}
	return r.Done()
}

// VersionOffer lists record versions that the shipping cluster has, so that the receiver can request those that it lacks.
// Layout: namespace u8, then pairs of digest and global version, until the payload ends.
type VersionOffer struct {
	Namespace uint8
	Versions  []record.DigestVersion
}

// Append appends the payload to b.
func (o *VersionOffer) Append(b []byte) []byte {
	b = append(b, o.Namespace)
	for i := range o.Versions {
		b = append(b, o.Versions[i].Digest[:]...)
		b = appendGlobalVersion(b, o.Versions[i].Version)
	}
	return b
}

// Parse reads the payload into o, reusing o.Versions.
func (o *VersionOffer) Parse(p []byte) error {
	r := NewReader(p)
	o.Namespace, o.Versions = r.U8(), o.Versions[:0]
	for r.Len() > 0 && len(o.Versions) < MaxOfferVersions {
		var x record.DigestVersion
		r.Fixed(x.Digest[:])
		x.Version = r.readGlobalVersion()
		o.Versions = append(o.Versions, x)
	}
	return r.Done()
}
