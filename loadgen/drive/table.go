package drive

import (
	"sync"
	"sync/atomic"

	"headroom/loadgen/target"
)

// entry is the audit state of one key, in one word:
//
//	 0-27  oldest sequence that a read may return (acked); without concurrent
//	       writes, that of the last acknowledged write or delete
//	28-55  sequence of the last submitted write or delete (submitted)
//	   56  busy: at least one is in flight
//	   57  a delete may be in flight
//	   58  an acknowledged delete may be the latest change
//	   59  a delete in doubt may be the latest change
//	   60  a write or delete in doubt may be the latest change
//	   61  a write or delete has ended in doubt, and may still take effect at any time
type entry uint64

const (
	seqBits = 28
	// maxSeq is the last sequence of a key. Later writes all carry it, so the audit cannot
	// tell them apart.
	maxSeq = 1<<seqBits - 1

	busyBit        entry = 1 << 56
	busyDeleteBit  entry = 1 << 57
	deletedBit     entry = 1 << 58
	doubtDeleteBit entry = 1 << 59
	doubtBit       entry = 1 << 60
	lateBit        entry = 1 << 61
	goneBits             = deletedBit | busyDeleteBit | doubtDeleteBit
)

func (e entry) acked() uint32     { return uint32(e & maxSeq) }
func (e entry) submitted() uint32 { return uint32(e >> seqBits & maxSeq) }
func (e entry) is(b entry) bool   { return e&b != 0 }

const (
	// MaxAuditedRecords is the largest data set that is audited in full. Of a larger one,
	// every n-th key is audited, at most this many.
	MaxAuditedRecords = 10_000_000
	// maxTracked bounds the audited keys including inserted ones: 205 MiB, and another
	// 256 MiB if all of them have counters.
	maxTracked = 1 << 24
	chunkLen   = 1 << 16
	lineLen    = 5 // keys in a cache line of 64 bytes
	// numStripes keeps lanes from waiting for each other unless they write the same key.
	numStripes = 256
	// maxDoubts bounds the writes in doubt that a stripe remembers: a million in all, 40 MiB.
	maxDoubts = 1 << 20 / numStripes
)

// chunk holds the entries of chunkLen audited keys and the time of each key's last
// acknowledgement, in milliseconds on the driver's clock. A key has both in one cache line.
type chunk [chunkLen/lineLen + 1]struct {
	entries [lineLen]atomic.Uint64
	ackedMS [lineLen]atomic.Uint32
}

// at returns the entry and the acknowledgement time at position i of the table.
func (c *chunk) at(i uint64) (*atomic.Uint64, *atomic.Uint32) {
	line, j := &c[i%chunkLen/lineLen], i%chunkLen%lineLen
	return &line.entries[j], &line.ackedMS[j]
}

// table holds the audit state of the audited keys. It is safe for concurrent use. Writes to
// one key may overlap; either of two overlapping writes may then be the one that remains.
type table struct {
	stride   uint64 // every stride-th key is audited; zero: none
	fields   uint64 // of a record, each of which counts as a key; 1 for plain values
	chunks   [maxTracked / chunkLen]atomic.Pointer[chunk]
	counters [maxTracked / chunkLen]atomic.Pointer[[chunkLen]counter]
	stripes  [numStripes]stripe
}

// stripe serialises changes to the entries and counters of some keys. Reading an entry needs
// no lock.
type stripe struct {
	mu       sync.Mutex
	overlaps map[uint64]overlap // keys that have had several writes in flight since they were last idle
	doubts   map[doubt]struct{}
	_        [40]byte // a cache line of its own
}

// doubt is a write that ended in doubt. The sequence of a delete is zero.
type doubt struct {
	key uint64
	seq uint32
}

// overlap bounds the oldest write in flight to a key in constant space. Writes join the
// current one of two groups, and the other group becomes current once it is empty.
type overlap struct {
	first, inFlight       [2]uint32 // of each group: lowest sequence, and writes that have not ended
	current               uint8
	lastDelete, lastDoubt uint32 // sequences; zero: none
}

// write is one write or delete in flight. The zero value is none.
type write struct {
	seq      uint32
	floor    uint32 // all writes below this sequence had ended when this one began
	group    uint8
	del      bool
	audited  bool
	overlaps bool // another write to the key was in flight when this one began
}

// newTable returns the table for a data set of the given size.
func newTable(records int64) *table { return newHashTable(records, 1) }

// newHashTable is newTable for records with the given number of fields.
func newHashTable(records int64, fields int) *table {
	t := &table{fields: uint64(fields), stride: uint64((records*int64(fields) + MaxAuditedRecords - 1) / MaxAuditedRecords)}
	for divisor := uint64(2); divisor <= t.fields; divisor++ {
		if t.stride%divisor == 0 && t.fields%divisor == 0 { // the sample would miss some fields of every record
			t.stride++
			divisor = 1 // check the new stride from the start
		}
	}
	return t
}

// id returns the key or field at a position of the table.
func (t *table) id(position uint64) uint64 {
	i := position * t.stride
	return fieldID(i/t.fields, int(i%t.fields))
}

// index returns the position of key in the table, or false if the key is not audited.
func (t *table) index(key uint64) (uint64, bool) {
	key = key&keyMask*t.fields + key>>fieldShift
	switch t.stride {
	case 0:
		return 0, false
	case 1:
		return key, key < maxTracked
	}
	return key / t.stride, key%t.stride == 0 && key/t.stride < maxTracked
}

// audits reports whether key is audited.
func (t *table) audits(key uint64) bool {
	_, ok := t.index(key)
	return ok
}

// positions returns how many of the keys below n, or of their fields, are audited.
func (t *table) positions(n uint64) uint64 {
	if t.stride == 0 {
		return 0
	}
	return min(maxTracked, (n*t.fields+t.stride-1)/t.stride)
}

// loadOrAlloc returns the value at p, allocating it on first use.
func loadOrAlloc[T any](p *atomic.Pointer[T]) *T {
	if c := p.Load(); c != nil {
		return c
	}
	p.CompareAndSwap(nil, new(T))
	return p.Load()
}

// load returns the entry of key and the time of its last acknowledgement. Both are zero for a
// key that is not audited.
func (t *table) load(key uint64) (e entry, ackedMS uint32) {
	i, ok := t.index(key)
	if !ok {
		return 0, 0
	}
	c := t.chunks[i/chunkLen].Load()
	if c == nil {
		return 0, 0
	}
	state, acked := c.at(i)
	return entry(state.Load()), acked.Load()
}

// prefetch loads the entries of keys into the processor's cache. The loads have a loop of their
// own, so that all their cache misses overlap.
func (t *table) prefetch(keys *[lookahead]uint64) {
	var entries [lookahead]*atomic.Uint64
	for n, key := range keys {
		if i, ok := t.index(key); ok {
			if c := t.chunks[i/chunkLen].Load(); c != nil {
				entries[n], _ = c.at(i)
			}
		}
	}
	for _, e := range &entries {
		if e != nil {
			e.Load()
		}
	}
}

// begin registers a write or delete of key. It never waits for other writes.
func (t *table) begin(key uint64, del bool) write {
	i, ok := t.index(key)
	if !ok {
		return write{seq: 1, del: del}
	}
	e, _ := loadOrAlloc(&t.chunks[i/chunkLen]).at(i)
	s := &t.stripes[i%numStripes]
	s.mu.Lock()
	defer s.mu.Unlock()
	old := entry(e.Load())
	seq := min(old.submitted()+1, maxSeq)
	w := write{seq: seq, floor: seq, del: del, audited: true, overlaps: old.is(busyBit)}
	if w.overlaps {
		s.joinLocked(key, old, &w)
	}
	now := old&^(maxSeq<<seqBits) | entry(seq)<<seqBits | busyBit
	if del {
		now |= busyDeleteBit
	}
	e.Store(uint64(now))
	return w
}

// joinLocked adds w to the writes in flight to a busy key.
func (s *stripe) joinLocked(key uint64, old entry, w *write) {
	o, ok := s.overlaps[key]
	if !ok { // the only write in flight is in group 0
		o.first[0], o.inFlight[0] = old.submitted(), 1
		if old.is(busyDeleteBit) {
			o.lastDelete = old.submitted()
		}
		if s.overlaps == nil {
			s.overlaps = map[uint64]overlap{}
		}
	}
	if o.inFlight[o.current^1] == 0 {
		o.current ^= 1
		o.first[o.current] = w.seq
	}
	o.inFlight[o.current]++
	w.group, w.floor = o.current, o.first[o.current^1]
	if w.del {
		o.lastDelete = w.seq
	}
	s.overlaps[key] = o
}

// end records the outcome of a write that begin returned.
func (t *table) end(key uint64, w write, out target.Outcome, nowMS uint32) {
	i, ok := t.index(key)
	if !ok {
		return
	}
	state, acked := loadOrAlloc(&t.chunks[i/chunkLen]).at(i)
	s := &t.stripes[i%numStripes]
	s.mu.Lock()
	defer s.mu.Unlock()
	e := entry(state.Load())
	o, overlapped := s.overlaps[key]
	switch out {
	case target.OK, target.NotFound:
		e = e&^maxSeq | entry(max(e.acked(), w.floor))
		if w.floor > o.lastDelete {
			e &^= goneBits
		}
		if w.floor > o.lastDoubt {
			e &^= doubtBit
		}
		if w.del {
			e |= deletedBit
		}
		acked.Store(nowMS)
	case target.InDoubt:
		e |= doubtBit | lateBit
		o.lastDoubt = max(o.lastDoubt, w.seq)
		d := doubt{key, w.seq}
		if w.del {
			e |= doubtDeleteBit
			d.seq = 0
		}
		if s.doubts == nil {
			s.doubts = map[doubt]struct{}{}
		}
		if len(s.doubts) < maxDoubts {
			s.doubts[d] = struct{}{}
		}
	}
	if overlapped {
		o.inFlight[w.group]--
		s.overlaps[key] = o
	}
	if o.inFlight == [2]uint32{} {
		delete(s.overlaps, key)
		e &^= busyBit | busyDeleteBit
	}
	state.Store(uint64(e))
}

// explainedByLateWrite reports whether a write in doubt explains that a read of key found the given
// sequence (zero for no record) after later writes were acknowledged. A request that timed out may
// still be in a socket buffer or queue, and take effect later. e is the key's entry.
func (t *table) explainedByLateWrite(key uint64, e entry, seq uint32) bool {
	if !e.is(lateBit) || seq >= e.acked() {
		return false
	}
	i, _ := t.index(key)
	s := &t.stripes[i%numStripes]
	s.mu.Lock()
	defer s.mu.Unlock()
	_, ok := s.doubts[doubt{key, seq}]
	return ok || len(s.doubts) == maxDoubts
}

// population counts the records that operations may choose from. It is safe for concurrent use.
type population struct {
	next atomic.Uint64 // key of the next insert
	size atomic.Uint64 // the first write of every key below it has ended

	mu    sync.Mutex          // guards ended and changes of size
	ended map[uint64]struct{} // inserts that ended before an earlier one
}

// reset sets the population to the first n keys.
func (p *population) reset(n uint64) {
	p.next.Store(n)
	p.size.Store(n)
	p.ended = map[uint64]struct{}{}
}

// inserted records that the insert of key has ended, whatever its outcome.
func (p *population) inserted(key uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	n := p.size.Load()
	if key != n {
		p.ended[key] = struct{}{}
		return
	}
	for n++; len(p.ended) > 0; n++ {
		if _, ok := p.ended[n]; !ok {
			break
		}
		delete(p.ended, n)
	}
	p.size.Store(n)
}

// violation is the kind of consistency violation that a read reveals, if any.
type violation uint8

const (
	noViolation violation = iota
	stale
	corrupt
	falseNotFound
)

// classifyRead compares the result of a read with the key's entry when the read was submitted
// (before) and when it ended (now). deletes reports whether the workload has any.
func classifyRead(before, now entry, found bool, seq uint32, deletes bool) violation {
	if found {
		switch {
		case seq > now.submitted():
			return corrupt
		case seq < before.acked():
			return stale
		}
		return noViolation
	}
	if before.acked() == 0 || mayBeDeleted(before, now, deletes) {
		return noViolation
	}
	return falseNotFound
}

// mayBeDeleted reports whether a delete explains that a read found no record.
func mayBeDeleted(before, now entry, deletes bool) bool {
	return before.is(goneBits) || now.is(goneBits) || deletes && now.acked() != before.acked()
}
