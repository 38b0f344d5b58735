package xdrlink

import (
	"encoding/binary"
	"sync/atomic"

	"headroom/node/record"
)

// queuedSet is a lock-free implementation of xdr.QueuedSet. A busy node mostly writes records that are already
// queued, and the set detects this case without a lock. Each slot holds a mark, which is 63 bits of a record's
// digest, so a lookup reads no memory outside this 512 KiB table. A change is missed only if two records with
// the same slot and mark change at the same time. That is very unlikely, and a later comparison of the clusters
// would find the change.
type queuedSet [1 << 16]atomic.Uint64

// slotAndMark returns a record's slot, and the nonzero value that marks the record as queued.
func (s *queuedSet) slotAndMark(d *record.Digest) (*atomic.Uint64, uint64) {
	return &s[int(binary.LittleEndian.Uint16(d[:]))%len(s)], binary.LittleEndian.Uint64(d[8:]) | 1
}

// Set implements xdr.QueuedSet.
func (s *queuedSet) Set(d *record.Digest) {
	at, mark := s.slotAndMark(d)
	at.Store(mark)
}

// Clear implements xdr.QueuedSet.
func (s *queuedSet) Clear(d *record.Digest) {
	at, mark := s.slotAndMark(d)
	at.CompareAndSwap(mark, 0)
}

// has reports whether a change of the record is queued. Call it after the write.
func (s *queuedSet) has(d *record.Digest) bool {
	at, mark := s.slotAndMark(d)
	return at.Load() == mark
}
