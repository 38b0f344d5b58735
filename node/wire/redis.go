package wire

import (
	"headroom/node/cluster"
	"headroom/node/record"
)

// These kinds are requests of the Redis gateway, which a node forwards on a replication connection. The payload is a
// Request, and the response a KindReply.
const (
	KindRedis     Kind = 48 // the body is a redis.Request
	KindRedisKeys Kind = 49 // the body is a KeyQuery for the digest's partition, and the bins of the reply are a KeyPage
)

// KeyQuery asks for the keys of a Redis database in the index of one partition.
// Layout: cursor u32, digests u16, database u8, and the partitions if the database has hasPartitionsFlag.
type KeyQuery struct {
	Cursor   uint32 // the Digest.Place at which to start
	Digests  uint16 // about how many digests to return; zero means that the keys are only counted
	Database uint8  // or CountChanges
	// Partitions, if not nil, asks for the sum of the counters of these partitions instead, as a u64. The reply is
	// StatusNotMaster unless the node can count them all. Only a node of ShortFormsRelease or later knows this field.
	Partitions *PartitionSet
}

const hasPartitionsFlag = 0x40

// CountChanges, as the database of a KeyQuery, asks for the ChangeCounts of the partition's master instead of a KeyPage.
const CountChanges = 0xff

// PartitionSet has a bit for each partition.
type PartitionSet [cluster.Partitions / 8]byte

// Add adds partition p.
func (s *PartitionSet) Add(p int) { s[p/8] |= 1 << (p % 8) }

// All yields the partitions in ascending order.
func (s *PartitionSet) All(yield func(p int) bool) {
	for p := range cluster.Partitions {
		if s[p/8]&(1<<(p%8)) != 0 && !yield(p) {
			return
		}
	}
}

// ChangeCounts counts the changes of Redis keys on one node since its start. Its fields are encoded in order.
type ChangeCounts struct {
	Evictions uint64
	Writes    [record.RedisDatabases]uint64 // grows if a client other than a copy may have written since the last query
}

// Append appends the encoding to b.
func (c *ChangeCounts) Append(b []byte) []byte { return appendStruct(b, c) }

// Parse reads the encoding.
func (c *ChangeCounts) Parse(b []byte) error {
	r := NewReader(b)
	r.readStruct(c)
	return r.Done()
}

// Append appends the encoding to b.
func (q *KeyQuery) Append(b []byte) []byte {
	b = AppendU16(AppendU32(b, q.Cursor), q.Digests)
	if q.Partitions == nil {
		return append(b, q.Database)
	}
	return append(append(b, q.Database|hasPartitionsFlag), q.Partitions[:]...)
}

// Parse reads the encoding.
func (q *KeyQuery) Parse(b []byte) error {
	r := NewReader(b)
	*q = KeyQuery{Cursor: r.U32(), Digests: r.U16(), Database: r.U8()}
	if database := q.Database ^ hasPartitionsFlag; database < record.RedisDatabases {
		q.Database, q.Partitions = database, new(PartitionSet)
		r.Fixed(q.Partitions[:])
	}

	isKnown := q.Database < record.RedisDatabases || q.Database == CountChanges
	if !isKnown || q.Digests > MaxScan {
		r.Fail("key query is out of range")
	}
	return r.Done()
}

// KeyPage is the response to a KeyQuery. Layout: next u32, count u32, and the digests to the end.
type KeyPage struct {
	Next    uint32 // the cursor of the next query; zero at the end of the partition
	Count   uint32
	Digests []record.Digest
}

// Append appends the encoding to b.
func (p *KeyPage) Append(b []byte) []byte {
	b = AppendU32(b, p.Next)
	b = AppendU32(b, p.Count)
	for i := range p.Digests {
		b = append(b, p.Digests[i][:]...)
	}
	return b
}

// Parse reads the encoding.
func (p *KeyPage) Parse(b []byte) error {
	r := NewReader(b)
	p.Next, p.Count = r.U32(), r.U32()
	p.Digests = make([]record.Digest, r.Len()/len(record.Digest{}))
	for i := range p.Digests {
		r.Fixed(p.Digests[i][:])
	}
	return r.Done()
}
