package drive

import (
	"sync"
	"sync/atomic"

	"headroom/loadgen/target"
)

// auditEntry is the audit state of one key, in one word:
//
//	 0-27  oldest sequence that a read may return (ackedSeq); without concurrent
//	       writes, that of the last acknowledged write or delete
//	28-55  sequence of the last submitted write or delete (submittedSeq)
//	   56  busy: at least one is in flight
//	   57  a delete may be in flight
//	   58  an acknowledged delete may be the latest change
//	   59  a delete in doubt may be the latest change
//	   60  a write or delete in doubt may be the latest change
//	   61  a write or delete has ended in doubt, and may still take effect at any time
type auditEntry uint64

const (
	seqBits = 28
	// maxSeq is the highest sequence number of a key. Later writes all carry it, so the audit cannot
	// tell them apart.
	maxSeq = 1<<seqBits - 1

	writeInFlightBit  auditEntry = 1 << 56
	deleteInFlightBit auditEntry = 1 << 57
	deletedBit        auditEntry = 1 << 58
	deleteInDoubtBit  auditEntry = 1 << 59
	inDoubtBit        auditEntry = 1 << 60
	lateWriteBit      auditEntry = 1 << 61
	maybeDeletedBits             = deletedBit | deleteInFlightBit | deleteInDoubtBit
)

func (e auditEntry) ackedSeq() uint32      { return uint32(e & maxSeq) }
func (e auditEntry) submittedSeq() uint32  { return uint32(e >> seqBits & maxSeq) }
func (e auditEntry) has(b auditEntry) bool { return e&b != 0 }

const (
	// MaxAuditedRecords is the number of records up to which every key is audited. In a larger data set only every n-th
	// key is audited, with n chosen to stay within this limit.
	MaxAuditedRecords = 10_000_000
	// maxAuditedKeys bounds the audited keys including inserted ones: 205 MiB, and another
	// 256 MiB if all of them have counters.
	maxAuditedKeys   = 1 << 24
	keysPerChunk     = 1 << 16
	keysPerCacheLine = 5 // keys in a cache line of 64 bytes
	// numStripes is the number of lock stripes. It is large enough that lanes rarely wait for each
	// other unless they write the same key.
	numStripes = 256
	// maxInDoubtWrites limits the in-doubt writes that one lock stripe remembers. All stripes hold a million, in 40 MiB.
	maxInDoubtWrites = 1 << 20 / numStripes
)

// auditChunk holds the entries of keysPerChunk audited keys and the time of each key's last
// acknowledgement, in milliseconds on the driver's clock. A key has both in one cache line.
type auditChunk [keysPerChunk/keysPerCacheLine + 1]struct {
	entries [keysPerCacheLine]atomic.Uint64
	ackedMS [keysPerCacheLine]atomic.Uint32
}

// entryAt returns the entry and the acknowledgement time at position i of the table.
func (c *auditChunk) entryAt(i uint64) (*atomic.Uint64, *atomic.Uint32) {
	line, j := &c[i%keysPerChunk/keysPerCacheLine], i%keysPerChunk%keysPerCacheLine
	return &line.entries[j], &line.ackedMS[j]
}

// isWrite reports whether w is a write or delete. The zero value stands for any other operation.
func (w pendingWrite) isWrite() bool { return w.seq > 0 }

// auditTable holds the audit state of the audited keys. It is safe for concurrent use. Writes to
// one key may overlap; either of two overlapping writes may then be the one that remains.
type auditTable struct {
	stride          uint64 // every stride-th key is audited; zero audits no key
	fieldsPerRecord uint64 // each field is audited like a key; 1 for plain values
	chunks          [maxAuditedKeys / keysPerChunk]atomic.Pointer[auditChunk]
	counters        [maxAuditedKeys / keysPerChunk]atomic.Pointer[[keysPerChunk]counterState]
	stripes         [numStripes]lockStripe
}

// lockStripe serialises changes to the entries and counters of some keys. Reading an entry needs
// no lock.
type lockStripe struct {
	mu       sync.Mutex
	overlaps map[uint64]overlappingWrites // keys that have had several writes in flight since they were last idle
	inDoubt  map[inDoubtWrite]struct{}
	_        [40]byte // pads the stripe to a cache line
}

// inDoubtWrite is a write that ended in doubt. The sequence of a delete is zero.
type inDoubtWrite struct {
	key uint64
	seq uint32
}

// overlappingWrites tracks, in constant memory, a lower bound on the sequence number of a key's oldest write in flight.
// The writes are counted in two groups. New writes join the current group, and the other group becomes current once all
// its writes have ended.
type overlappingWrites struct {
	firstSeq, inFlight      [2]uint32 // for each group: the lowest sequence number, and the writes in flight
	currentGroup            uint8
	lastDelete, lastInDoubt uint32 // sequence numbers of the last delete and in-doubt write; zero for none
}

// pendingWrite is one write or delete in flight. Sequence numbers begin at 1.
type pendingWrite struct {
	seq           uint32
	minPendingSeq uint32 // all writes below this sequence had ended when this one began
	group         uint8  // the write's group in overlappingWrites
	isDelete      bool
	audited       bool // the key has an entry in the table
	overlaps      bool // another write to the key was in flight when this one began
}

// newAuditTable returns the table for a data set of the given size.
func newAuditTable(records int64) *auditTable { return newHashAuditTable(records, 1) }

// newHashAuditTable is like newAuditTable, but for records with the given number of fields.
func newHashAuditTable(records int64, fields int) *auditTable {
	t := &auditTable{fieldsPerRecord: uint64(fields), stride: uint64((records*int64(fields) + MaxAuditedRecords - 1) / MaxAuditedRecords)}
	for divisor := uint64(2); divisor <= t.fieldsPerRecord; divisor++ {
		if t.stride%divisor == 0 && t.fieldsPerRecord%divisor == 0 { // a common factor would leave some fields unaudited
			t.stride++
			divisor = 1 // check the new stride from the start
		}
	}
	return t
}

// idAt returns the key or field at a position of the table.
func (t *auditTable) idAt(position uint64) uint64 {
	i := position * t.stride
	return fieldID(i/t.fieldsPerRecord, int(i%t.fieldsPerRecord))
}

// positionOf returns the position of key in the table, or false if the key is not audited.
func (t *auditTable) positionOf(key uint64) (uint64, bool) {
	// Number the fields of all records consecutively. The key of a plain value stays the same.
	key = key&keyMask*t.fieldsPerRecord + key>>fieldShift
	switch t.stride {
	case 0:
		return 0, false
	case 1:
		return key, key < maxAuditedKeys
	}
	return key / t.stride, key%t.stride == 0 && key/t.stride < maxAuditedKeys
}

func (t *auditTable) isAudited(key uint64) bool {
	_, ok := t.positionOf(key)
	return ok
}

// numPositions returns how many of the keys below n, or of their fields, are audited.
func (t *auditTable) numPositions(n uint64) uint64 {
	if t.stride == 0 {
		return 0
	}
	return min(maxAuditedKeys, (n*t.fieldsPerRecord+t.stride-1)/t.stride)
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
func (t *auditTable) load(key uint64) (e auditEntry, ackedMS uint32) {
	i, ok := t.positionOf(key)
	if !ok {
		return 0, 0
	}
	c := t.chunks[i/keysPerChunk].Load()
	if c == nil {
		return 0, 0
	}
	state, acked := c.entryAt(i)
	return auditEntry(state.Load()), acked.Load()
}

// prefetch loads the entries of keys into the processor's cache. The loads have a loop of their
// own, so that all their cache misses overlap.
func (t *auditTable) prefetch(keys *[keyLookahead]uint64) {
	var entries [keyLookahead]*atomic.Uint64
	for n, key := range keys {
		if i, ok := t.positionOf(key); ok {
			if c := t.chunks[i/keysPerChunk].Load(); c != nil {
				entries[n], _ = c.entryAt(i)
			}
		}
	}
	for _, e := range &entries {
		if e != nil {
			e.Load()
		}
	}
}

// beginWrite registers a write or delete of key. It never waits for other writes.
func (t *auditTable) beginWrite(key uint64, del bool) pendingWrite {
	i, ok := t.positionOf(key)
	if !ok {
		return pendingWrite{seq: 1, isDelete: del}
	}
	state, _ := loadOrAlloc(&t.chunks[i/keysPerChunk]).entryAt(i)
	stripe := &t.stripes[i%numStripes]
	stripe.mu.Lock()
	defer stripe.mu.Unlock()

	old := auditEntry(state.Load())
	seq := min(old.submittedSeq()+1, maxSeq)
	w := pendingWrite{seq: seq, minPendingSeq: seq, isDelete: del, audited: true, overlaps: old.has(writeInFlightBit)}
	if w.overlaps {
		stripe.addOverlappingWriteLocked(key, old, &w)
	}

	updated := old&^(maxSeq<<seqBits) | auditEntry(seq)<<seqBits | writeInFlightBit
	if del {
		updated |= deleteInFlightBit
	}
	state.Store(uint64(updated))
	return w
}

// addOverlappingWriteLocked adds w to the writes in flight to a busy key.
func (s *lockStripe) addOverlappingWriteLocked(key uint64, old auditEntry, w *pendingWrite) {
	o, ok := s.overlaps[key]
	if !ok {
		// A lone write has no map entry, which keeps the usual case cheap. It is the last one submitted, and in group 0.
		o.firstSeq[0] = old.submittedSeq()
		o.inFlight[0] = 1
		if old.has(deleteInFlightBit) {
			o.lastDelete = old.submittedSeq()
		}
		if s.overlaps == nil {
			s.overlaps = map[uint64]overlappingWrites{}
		}
	}

	// Start a new group once the older one has drained. With a single group, the bound would never rise on a hot key
	// that always has a write in flight.
	if o.inFlight[o.currentGroup^1] == 0 {
		o.currentGroup ^= 1
		o.firstSeq[o.currentGroup] = w.seq
	}

	// Every write in flight is in one of the groups, so none precedes the first of the older group.
	o.inFlight[o.currentGroup]++
	w.group = o.currentGroup
	w.minPendingSeq = o.firstSeq[o.currentGroup^1]
	if w.isDelete {
		o.lastDelete = w.seq
	}
	s.overlaps[key] = o
}

// endWrite records the outcome of a write that beginWrite returned.
func (t *auditTable) endWrite(key uint64, w pendingWrite, out target.Outcome, nowMS uint32) {
	i, ok := t.positionOf(key)
	if !ok {
		return
	}
	state, acked := loadOrAlloc(&t.chunks[i/keysPerChunk]).entryAt(i)
	stripe := &t.stripes[i%numStripes]
	stripe.mu.Lock()
	defer stripe.mu.Unlock()

	// A failed write was not applied, so it has no case here. Without overlapping writes, overlap is zero.
	entry := auditEntry(state.Load())
	overlap, overlapped := stripe.overlaps[key]
	switch out {
	case target.OK, target.NotFound:
		// The write supersedes only those that had ended when it began, because the target may apply overlapping writes
		// in any order. So the bound rises to minPendingSeq, not to seq. The same rule supersedes deletes and in-doubt
		// writes.
		entry = entry&^maxSeq | auditEntry(max(entry.ackedSeq(), w.minPendingSeq))
		if w.minPendingSeq > overlap.lastDelete {
			entry &^= maybeDeletedBits
		}
		if w.minPendingSeq > overlap.lastInDoubt {
			entry &^= inDoubtBit
		}
		if w.isDelete {
			entry |= deletedBit
		}
		acked.Store(nowMS)
	case target.InDoubt:
		// Both the old and the new value are valid, so the bound stays. The write is kept for explainedByLateWrite.
		entry |= inDoubtBit | lateWriteBit
		overlap.lastInDoubt = max(overlap.lastInDoubt, w.seq)
		write := inDoubtWrite{key, w.seq}
		if w.isDelete {
			entry |= deleteInDoubtBit
			write.seq = 0
		}
		if stripe.inDoubt == nil {
			stripe.inDoubt = map[inDoubtWrite]struct{}{}
		}
		if len(stripe.inDoubt) < maxInDoubtWrites {
			stripe.inDoubt[write] = struct{}{}
		}
	}

	if overlapped {
		overlap.inFlight[w.group]--
		stripe.overlaps[key] = overlap
	}
	if overlap.inFlight == [2]uint32{} {
		delete(stripe.overlaps, key)
		entry &^= writeInFlightBit | deleteInFlightBit
	}

	// Readers take no lock, so one store publishes all changes to the entry.
	state.Store(uint64(entry))
}

// explainedByLateWrite reports whether a seemingly stale read of key can be explained by an in-doubt write that took
// effect after later writes were acknowledged. That is possible because a request that timed out may still be in a
// socket buffer or queue. seq is the sequence number that the read found, or zero for no record. e is the key's entry.
func (t *auditTable) explainedByLateWrite(key uint64, e auditEntry, seq uint32) bool {
	if !e.has(lateWriteBit) || seq >= e.ackedSeq() {
		return false
	}

	i, _ := t.positionOf(key)
	s := &t.stripes[i%numStripes]
	s.mu.Lock()
	defer s.mu.Unlock()

	// A full stripe may have dropped the write, so it cannot prove a violation.
	_, ok := s.inDoubt[inDoubtWrite{key, seq}]
	return ok || len(s.inDoubt) == maxInDoubtWrites
}

// keyPopulation counts the records that operations may choose from. It is safe for concurrent use.
type keyPopulation struct {
	nextInsertKey atomic.Uint64 // key of the next insert
	size          atomic.Uint64 // the number of selectable keys; the first write of each has ended

	mu         sync.Mutex          // guards endedEarly and changes of size
	endedEarly map[uint64]struct{} // inserts that ended before an earlier one
}

// reset sets the population to the first n keys.
func (p *keyPopulation) reset(n uint64) {
	p.nextInsertKey.Store(n)
	p.size.Store(n)
	p.endedEarly = map[uint64]struct{}{}
}

// endInsert records that the insert of key has ended, whatever its outcome.
func (p *keyPopulation) endInsert(key uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	n := p.size.Load()
	if key != n {
		p.endedEarly[key] = struct{}{}
		return
	}

	// The population also grows past the directly following keys whose inserts have already ended.
	for n++; len(p.endedEarly) > 0; n++ {
		if _, ok := p.endedEarly[n]; !ok {
			break
		}
		delete(p.endedEarly, n)
	}
	p.size.Store(n)
}

// violation is the kind of consistency violation that a read reveals, if any.
type violation uint8

const (
	noViolation violation = iota
	staleRead
	corruptValue
	falseNotFound
)

// classifyRead returns the violation that a read's result reveals, if any. before is the key's entry when the read was
// submitted, and now is the entry when the read ended. deletes says whether the workload issues deletes.
func classifyRead(before, now auditEntry, found bool, seq uint32, deletes bool) violation {
	if found {
		switch {
		case seq > now.submittedSeq():
			return corruptValue // no such write was sent
		case seq < before.ackedSeq():
			return staleRead
		}
		return noViolation
	}

	// A record must exist only after an acknowledged write.
	if before.ackedSeq() == 0 || mayBeDeleted(before, now, deletes) {
		return noViolation
	}
	return falseNotFound
}

// mayBeDeleted reports whether a delete can explain why a read found no record.
func mayBeDeleted(before, now auditEntry, deletes bool) bool {
	// If a delete and a later write both ended during the read, neither entry shows the delete.
	mayHideDelete := deletes && now.ackedSeq() != before.ackedSeq()
	return before.has(maybeDeletedBits) || now.has(maybeDeletedBits) || mayHideDelete
}
