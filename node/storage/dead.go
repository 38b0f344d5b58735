package storage

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"sync/atomic"
	"syscall"

	"headroom/node/cluster"
	"headroom/node/disk"
	"headroom/node/hlc"
	"headroom/node/record"
)

// A record stays on its device after it has left the index, until its block is reused. The file
// NAME.dead says which records those are, so that the scan after a crash needs no more memory than
// the index had. The scan does not consult the clock, which may be wrong when the machine boots.

// A Watermark says how far the caller has removed the dead records of a partition.
type Watermark struct {
	// Expiry is the latest expiry of the records that were removed without a tombstone.
	Expiry uint32
	// Tombstones is the stamp before which tombstones are no longer needed.
	Tombstones hlc.Stamp
}

// deadRecords is the contents of NAME.dead, except for the cutoffs.
type deadRecords struct {
	// marks holds each partition's Watermark. An element changes under its shard's lock.
	marks [cluster.Partitions]struct {
		expiry     atomic.Uint32
		tombstones atomic.Uint64
	}
	cutoffs func() Cutoffs
	found   bool // the file existed when the engine was opened
	// unsaved is the memory, in bytes, that was freed since the file was last due.
	unsaved atomic.Int64
	// The file must be written before the next block while changed differs from saved.
	changed, saved atomic.Uint64
}

const (
	deadMagic = "HDRMDED1"
	deadHead  = len(deadMagic) + 4 + 8
	deadMarks = cluster.Partitions * (4 + 8)
	deadSize  = deadHead + deadMarks + 1 + maxCutoffs*cutoffSize

	// The file is written whenever 1/unsavedShare of the memory limit, or maxUnsaved bytes, have
	// been freed. That is the most memory that a scan spends on records that had been removed.
	unsavedShare = 64
	maxUnsaved   = 16 << 20
)

// MarkReaped records that the caller has removed or buried all records of partition p that are
// within w. After a crash, the scan leaves those records out of the index.
func (e *Engine) MarkReaped(p int, w Watermark) {
	if e.log == nil {
		return
	}
	sh := &e.shards[p]
	mark := &e.log.dead.marks[p]
	sh.mu.Lock()
	defer sh.mu.Unlock()
	mark.expiry.Store(max(mark.expiry.Load(), w.Expiry))
	mark.tombstones.Store(max(mark.tombstones.Load(), uint64(w.Tombstones)))
	threshold := int64(maxUnsaved)
	if limit := e.limit.Load(); limit > 0 {
		threshold = min(threshold, limit/unsavedShare)
	}
	if d := &e.log.dead; d.unsaved.Load() > threshold {
		d.unsaved.Store(0)
		d.changed.Add(1)
	}
}

// admitLocked lowers the watermark of partition p below a version that is about to be written.
// Otherwise a watermark from a clock that was ahead would hide the version from the scan.
func (d *deadRecords) admitLocked(p int, m *record.Meta) {
	mark := &d.marks[p]
	switch written := uint64(m.Version.Written()); {
	case (m.Tombstone || m.Shortens) && written < mark.tombstones.Load():
		mark.tombstones.Store(written)
	case !m.Tombstone && !m.Shortens && m.Expiry > evictedExpiry && m.Expiry <= mark.expiry.Load():
		mark.expiry.Store(m.Expiry - 1)
	default:
		return
	}
	d.changed.Add(1)
}

// removed reports whether a version in partition p is dead and is not needed as a tombstone.
func (d *deadRecords) removed(p int, m *record.Meta) bool {
	if m.Expiry == 0 && !m.Tombstone {
		return false
	}
	mark, cutoffs := &d.marks[p], d.cutoffs()
	dead := m.Tombstone || m.Expired(mark.expiry.Load()) || cutoffs.Evicts(m)
	if m.Tombstone || m.Shortens {
		dead = dead && uint64(m.Version.Written()) < mark.tombstones.Load()
	}
	return dead || cutoffs.Erases(m)
}

func (l *log) deadName() string { return l.cfg.Name + ".dead" }

// saveDead writes NAME.dead if it is due.
func (l *log) saveDead() error {
	d := &l.dead
	if d.changed.Load() == d.saved.Load() {
		return nil
	}
	l.saveMu.Lock()
	defer l.saveMu.Unlock()
	changed := d.changed.Load()
	le := binary.LittleEndian
	b := append(make([]byte, 0, deadSize), deadMagic...)
	b = le.AppendUint64(le.AppendUint32(b, 0), l.set)
	for p := range d.marks {
		b = le.AppendUint64(le.AppendUint32(b, d.marks[p].expiry.Load()), d.marks[p].tombstones.Load())
	}
	b = d.cutoffs().Append(b)
	le.PutUint32(b[8:], crc32.Checksum(b[12:], castagnoli))
	if err := disk.Rewrite(l.cfg.Dir, l.deadName(), b); err != nil {
		return fmt.Errorf("store %s: %w", l.deadName(), err)
	}
	d.saved.Store(changed)
	return nil
}

// reserveDead creates NAME.dead and its spare file, so that they can be written later even if the
// file system is full by then. If it is full already, the file is created when it is first due.
func (l *log) reserveDead() error {
	d := &l.dead
	if !disk.HasSpares(l.cfg.Dir) || d.found || d.changed.Load() != d.saved.Load() {
		return nil
	}
	d.changed.Add(1)
	err := l.saveDead()
	if errors.Is(err, syscall.ENOSPC) {
		d.saved.Store(d.changed.Load())
		return nil
	}
	return err
}

// loadDead reads NAME.dead. It ignores a file that belongs to an earlier set of devices.
func (e *Engine) loadDead() error {
	l := e.log
	le := binary.LittleEndian
	b, err := disk.ReadFile(l.cfg.Dir, l.deadName(), int64(deadSize))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	cutoffs, err := ParseCutoffs(b[min(deadHead+deadMarks, len(b)):])
	if err != nil || string(b[:8]) != deadMagic || le.Uint32(b[8:]) != crc32.Checksum(b[12:], castagnoli) {
		return fmt.Errorf("%s is corrupt: restore the file, or remove it while other nodes are running, which then report what was evicted", l.deadName())
	}
	if le.Uint64(b[12:]) != l.set {
		return nil
	}
	for p := range l.dead.marks {
		x := b[deadHead+p*(4+8):]
		l.dead.marks[p].expiry.Store(le.Uint32(x))
		l.dead.marks[p].tombstones.Store(le.Uint64(x[4:]))
	}
	e.cutoffs.Store(&cutoffs)
	l.dead.found = true
	return nil
}
