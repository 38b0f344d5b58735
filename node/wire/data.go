package wire

import (
	"headroom/node/cluster"
	"headroom/node/hlc"
	"headroom/node/record"
)

// AppendMeta appends a record's metadata: regime u32, stamp u64, node u64,
// an unused u8, generation u16, expiry u32, flags u8: 28 bytes. The first 21 are the version.
func AppendMeta(b []byte, m *record.Meta) []byte {
	b = appendVersion(b, m.Version)
	if m.AlwaysHadTTL {
		b[len(b)-1] = metaAlwaysHadTTL
	}
	b = AppendU16(b, m.Generation)
	b = AppendU32(b, m.Expiry)
	return append(b, metaFlags(m))
}

// Flags of a record's metadata. At most one is set.
const (
	metaTombstone   = 1
	metaShortensTTL = 2
)

// metaAlwaysHadTTL, in the last byte of the version, stands for record.Meta.AlwaysHadTTL.
const metaAlwaysHadTTL = 255

func metaFlags(m *record.Meta) uint8 {
	switch {
	case m.Tombstone:
		return metaTombstone
	case m.Shortens:
		return metaShortensTTL
	}
	return 0
}

// readMetaFlags decodes into m the byte that metaFlags returns.
func (r *Reader) readMetaFlags(m *record.Meta) {
	f := r.U8()
	if f > metaShortensTTL {
		r.fail("unknown flag of a record")
	}
	m.Tombstone, m.Shortens = f == metaTombstone, f == metaShortensTTL
}

// Meta decodes the output of AppendMeta.
func (r *Reader) Meta() record.Meta {
	v, extra := r.readVersionAndExtra()
	m := record.Meta{Version: v, Generation: r.U16(), Expiry: r.U32()}
	r.readMetaFlags(&m)
	m.AlwaysHadTTL = extra == metaAlwaysHadTTL && (m.Tombstone || m.Shortens)
	m.Unreadable = m.Version.IsDamaged() && !m.Tombstone
	return m
}

func appendVersion(b []byte, v record.Version) []byte {
	b = AppendU32(b, v.Regime)
	b = AppendU64(b, uint64(v.Stamp))
	b = AppendU64(b, uint64(v.Node))
	return append(b, 0)
}

func (r *Reader) readVersion() record.Version {
	v, _ := r.readVersionAndExtra()
	return v
}

// readVersionAndExtra reads a version and the extra byte that follows it. See metaAlwaysHadTTL.
func (r *Reader) readVersionAndExtra() (record.Version, uint8) {
	return record.Version{Regime: r.U32(), Stamp: hlc.Stamp(r.U64()), Node: cluster.NodeID(r.U64())}, r.U8()
}

// Replicate carries one record from a master to a member of the write set. The member applies the record if it is newer
// than the member's own and both nodes have the same View. With KindAdopt, a partition's old master passes an in-flight
// write to the new master. Layout: view key (24 bytes), namespace u8, digest, meta, body.
type Replicate struct {
	View      cluster.ViewKey
	Namespace uint8
	Digest    record.Digest
	Meta      record.Meta
	Body      []byte         // aliases the frame when parsed
	Base      record.Version // set only in a Change
}

// Append appends the payload to b.
func (rp *Replicate) Append(b []byte) []byte { return append(rp.appendHead(b), rp.Body...) }

func (rp *Replicate) appendHead(b []byte) []byte {
	b = AppendViewKey(b, rp.View)
	b = append(b, rp.Namespace)
	b = append(b, rp.Digest[:]...)
	return AppendMeta(b, &rp.Meta)
}

// Parse reads the payload; Body aliases it.
func (rp *Replicate) Parse(p []byte) error {
	r := NewReader(p)
	rp.View = r.ViewKey()
	rp.Namespace = r.U8()
	r.Fixed(rp.Digest[:])
	rp.Meta = r.Meta()
	rp.Body = r.Rest()
	return r.Done()
}

// Change is a Replicate whose Body is a delta (see package delta) against the record's version Base. Layout: that of
// Replicate, with the base's version (21 bytes) before the body.
type Change Replicate

// Append appends the payload to b.
func (ch *Change) Append(b []byte) []byte {
	b = appendVersion((*Replicate)(ch).appendHead(b), ch.Base)
	return append(b, ch.Body...)
}

// Parse reads the payload; Body aliases it.
func (ch *Change) Parse(p []byte) error {
	if err := (*Replicate)(ch).Parse(p); err != nil {
		return err
	}
	r := NewReader(ch.Body)
	ch.Base = r.readVersion()
	ch.Body = r.Rest()
	return r.Done()
}

// ResolveRequest requests one record from a replica that has not been merged yet. Layout: view key,
// namespace u8, digest.
type ResolveRequest struct {
	View      cluster.ViewKey
	Namespace uint8
	Digest    record.Digest
}

// Append appends the payload to b.
func (rr *ResolveRequest) Append(b []byte) []byte {
	b = AppendViewKey(b, rr.View)
	b = append(b, rr.Namespace)
	return append(b, rr.Digest[:]...)
}

// Parse reads the payload.
func (rr *ResolveRequest) Parse(p []byte) error {
	r := NewReader(p)
	rr.View = r.ViewKey()
	rr.Namespace = r.U8()
	r.Fixed(rr.Digest[:])
	return r.Done()
}

// ResolveReply is the response to ResolveRequest: status u8 (OK with a record, StatusNotFound, StatusStaleView),
// meta, body.
type ResolveReply struct {
	Status Status
	Meta   record.Meta
	Body   []byte
}

// Append appends the payload to b.
func (rr *ResolveReply) Append(b []byte) []byte {
	b = append(b, byte(rr.Status))
	b = AppendMeta(b, &rr.Meta)
	return append(b, rr.Body...)
}

// Parse reads the payload; Body aliases it.
func (rr *ResolveReply) Parse(p []byte) error {
	r := NewReader(p)
	rr.Status = Status(r.U8())
	rr.Meta = r.Meta()
	rr.Body = r.Rest()
	return r.Done()
}

// MigrateStep identifies the type of a message of a partition's migration. Package migrate describes the protocol.
type MigrateStep uint8

// These are the values of MigrateStep. Each is a request or a response, and "master" is the acting master.
const (
	StepHashesRequest MigrateStep = iota + 1 // master -> member: request the bucket hashes
	StepHashes                               // member -> master: BucketHashes
	_                                        // 3 and 4 are reserved
	_
	StepFetch       // master -> member: request the records in Digests
	StepRecords     // either direction: Records of a fill or a fetch
	StepRecordsAck  // response to the StepRecords of a fill: Seq
	StepFilled      // master -> replica: the fill is complete, so the replica is Full
	StepMerged      // master -> member: its replica has been merged
	StepHandoff     // master -> final master: take over the partition
	StepNewMaster   // new master -> all members: it has taken over
	StepDropReplica // final master -> unassigned members: drop the replica
	StepAck         // response to AckedStep: Filled, Merged, Handoff, NewMaster, DropReplica or Persist
	StepPersist     // final master -> replicas: respond when the Full state is persisted
	StepCompare     // master -> member: compare the hashes of Ranges
	StepCompared    // member -> master: the Ranges before ComparedTo that differ, and Versions
	stepEnd
)

// Limits of migration messages.
const (
	SubBuckets         = 64        // the bucket hashes per partition
	MaxVersionsPerList = 16 << 10  // (digest, version) pairs of one StepCompared: 656 KiB
	MaxRecords         = 4096      // records of one StepRecords
	MaxRecordBytes     = 256 << 10 // target size of one StepRecords; one record may exceed it
)

// Migrate is one message about one partition in one View. Only the fields of its Step are encoded.
//
//	view key | namespace u8 | step u8 | partition u16 | seq u32 | by step:
//	StepHashes  64 bucket hashes u64
//	StepCompare  ranges (see appendRanges)
//	StepCompared compared-to uvarint | ranges | (digest 20, version 21)...
//	StepFetch    digest 20...
//	StepRecords  more u8 | (digest 20, meta 28, body bytes)...
//	StepFilled   lineage, to the end
//	StepAck     acked step u8
//
// Package storage defines the buckets and their hashes; see its Engine.BucketHashes.
type Migrate struct {
	View         cluster.ViewKey
	Namespace    uint8
	Partition    uint16
	Step         MigrateStep
	Seq          uint32             // pairs a request with its response
	AckedStep    MigrateStep        // StepAck: the step that it responds to
	BucketHashes [SubBuckets]uint64 // set for StepHashes
	Versions     []DigestVersion    // set for StepCompared
	More         bool               // StepRecords of a fetch: the response is incomplete
	Digests      []record.Digest    // set for StepFetch
	Records      []MigrateRecord    // set for StepRecords
	Lineage      string             // StepFilled: the replica's lineage.Views
	Ranges       []HashedRange      // set for StepCompare and StepCompared
	ComparedTo   uint64             // StepCompared: the position at which the member stopped comparing
}

// DeclinesReplica reports whether m is a member's notice that it has dropped its incomplete replica
// for lack of space: a StepAck that answers StepRecords.
func (m *Migrate) DeclinesReplica() bool { return m.Step == StepAck && m.AckedStep == StepRecords }

// DigestVersion is one entry of a list of the versions in a replica.
type DigestVersion = record.DigestVersion

// MigrateRecord is one record in transit.
type MigrateRecord struct {
	Digest record.Digest
	Meta   record.Meta
	Body   []byte
}

// Append appends the payload to b.
func (m *Migrate) Append(b []byte) []byte {
	b = AppendViewKey(b, m.View)
	b = append(b, m.Namespace, byte(m.Step))
	b = AppendU16(b, m.Partition)
	b = AppendU32(b, m.Seq)

	switch m.Step {
	case StepHashes:
		for _, s := range m.BucketHashes {
			b = AppendU64(b, s)
		}
	case StepCompare:
		b = m.appendRanges(b)
	case StepCompared:
		b = AppendUvarint(b, m.ComparedTo)
		b = m.appendRanges(b)
		b = m.appendVersions(b)
	case StepFetch:
		for i := range m.Digests {
			b = append(b, m.Digests[i][:]...)
		}
	case StepRecords:
		b = AppendBool(b, m.More)
		for i := range m.Records {
			x := &m.Records[i]
			b = append(b, x.Digest[:]...)
			b = AppendMeta(b, &x.Meta)
			b = AppendBytes(b, x.Body)
		}
	case StepFilled:
		b = append(b, m.Lineage...)
	case StepAck:
		b = append(b, byte(m.AckedStep))
	}
	return b
}

// Parse reads the payload; record bodies alias it.
func (m *Migrate) Parse(p []byte) error {
	*m = Migrate{Versions: m.Versions[:0], Digests: m.Digests[:0], Records: m.Records[:0], Ranges: m.Ranges[:0]}
	r := NewReader(p)
	m.View = r.ViewKey()
	m.Namespace = r.U8()
	m.Step = MigrateStep(r.U8())
	m.Partition = r.U16()
	m.Seq = r.U32()
	if m.Step == 0 || m.Step >= stepEnd || m.Partition >= cluster.Partitions {
		r.Fail("unknown migration step or partition")
	}

	switch m.Step {
	case StepHashes:
		for i := range m.BucketHashes {
			m.BucketHashes[i] = r.U64()
		}
	case StepCompare:
		m.parseRanges(&r)
	case StepCompared:
		m.ComparedTo = r.Uvarint()
		m.parseRanges(&r)
		m.parseVersions(&r)
	case StepFetch:
		for r.Len() > 0 && len(m.Digests) < MaxVersionsPerList {
			var d record.Digest
			r.Fixed(d[:])
			m.Digests = append(m.Digests, d)
		}
	case StepRecords:
		m.More = r.Bool()
		m.parseRecords(&r)
	case StepFilled:
		m.Lineage = string(r.Rest())
	case StepAck:
		m.AckedStep = MigrateStep(r.U8())
	}
	return r.Done()
}

func (m *Migrate) appendVersions(b []byte) []byte {
	for i := range m.Versions {
		v := &m.Versions[i]
		b = append(b, v.Digest[:]...)
		b = appendVersion(b, v.Version)
	}
	return b
}

func (m *Migrate) parseVersions(r *Reader) {
	for r.Len() > 0 && len(m.Versions) < MaxVersionsPerList {
		var v DigestVersion
		r.Fixed(v.Digest[:])
		v.Version = r.readVersion()
		m.Versions = append(m.Versions, v)
	}
}

func (m *Migrate) parseRecords(r *Reader) {
	for r.Len() > 0 && len(m.Records) < MaxRecords {
		var x MigrateRecord
		r.Fixed(x.Digest[:])
		x.Meta = r.Meta()
		x.Body = r.Bytes(record.MaxSize)
		m.Records = append(m.Records, x)
	}
}
