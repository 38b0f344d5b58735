package member

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"headroom/node/cluster"
	"headroom/node/disk"
	"headroom/node/hlc"
	"headroom/node/internal/protocol/txn"
	"headroom/node/record"
	"headroom/node/storage"
	"headroom/node/wire"
)

// The sweep frees the space of truncated records. Every node searches all its replicas for them.
// The master removes each with an ordinary delete, which reaches the replicas and linked clusters.
// A replica node waits until the records that it found are gone, so that it can continue the sweep
// if it becomes master.

const (
	sweepBatch    = 64  // records of one partition that are searched at a time
	sweepStep     = 256 // records that one call of SweepTruncated examines, roughly
	sweepInFlight = 256 // deletes that wait for their replicas
	sweepDeadline = 2 * time.Second
)

// truncSweep is the progress of the sweep.
type truncSweep struct {
	// restarts counts the requests to sweep each partition, and completed holds that count from the
	// start of the last complete pass. A partition is due while they differ.
	restarts, completed [cluster.Partitions]atomic.Uint32
	inFlight            atomic.Int64

	// These belong to the caller of SweepTruncated.
	passes  map[int]*sweepPass
	next    int             // the next partition to visit
	stalled int             // partitions in a row without progress
	sentAt  cluster.Instant // when the last delete was sent
}

// sweepPass is one search through a partition.
type sweepPass struct {
	restarts uint32
	cursor   storage.Cursor
	searched bool // the cursor is at the end
	found    []truncatedRecord
	retryAt  cluster.Instant // when found may be deleted again
}

// truncatedRecord is a truncated record that is still stored.
type truncatedRecord struct {
	record.DigestVersion
	before hlc.Stamp // truncMark.before of the covering mark
}

func (w *truncSweep) due(pid int) bool { return w.restarts[pid].Load() != w.completed[pid].Load() }

func (w *truncSweep) restartAll() {
	for pid := range w.restarts {
		w.restarts[pid].Add(1)
	}
}

// Replied implements Caller. A delete that failed is repeated, because its record is still there.
func (w *truncSweep) Replied(uint64, *wire.Reply) { w.inFlight.Add(-1) }

// Truncating reports whether this node may still store truncated records.
func (s *Space) Truncating() bool { return s.unswept(func(int) bool { return true }) > 0 }

// unswept counts the partitions that are due, among those for which counts returns true.
func (s *Space) unswept(counts func(pid int) bool) (n int) {
	if s.truncation.marks.Load() == nil {
		return 0
	}
	for pid := range cluster.Partitions {
		if s.truncation.sweep.due(pid) && counts(pid) {
			n++
		}
	}
	return n
}

// SweepTruncated does a bounded part of the sweep, and may block on devices. It reports whether
// more work is ready; otherwise call it again in about a second. Calls must not overlap.
func (s *Space) SweepTruncated() (more bool) {
	w := &s.truncation.sweep
	if s.truncation.marks.Load() == nil {
		w.passes = nil
		return false
	}
	if now := s.n.host.Now(); w.inFlight.Load() >= sweepInFlight && now.Sub(w.sentAt) < sweepDeadline {
		return true
	}
	for work := 0; work < sweepStep; w.next = (w.next + 1) % cluster.Partitions {
		w.stalled++
		if w.stalled > cluster.Partitions {
			w.stalled = 0
			s.storeSwept()
			return w.inFlight.Load() > 0 && s.n.host.Now().Sub(w.sentAt) < sweepDeadline
		}
		if !w.due(w.next) {
			continue
		}
		examined, progress := s.sweepPartition(w.next)
		work += 1 + examined
		if progress {
			w.stalled = 0
		}
	}
	return true
}

// sweepPartition takes the pass through a partition one step further.
func (s *Space) sweepPartition(pid int) (examined int, progress bool) {
	w := &s.truncation.sweep
	p, restarts := w.passes[pid], w.restarts[pid].Load()
	if p == nil {
		if w.passes == nil {
			w.passes = map[int]*sweepPass{}
		}
		p = &sweepPass{restarts: restarts}
		w.passes[pid] = p
	}
	examined = len(p.found)
	sec := uint32(s.judgedAt(s.n.Now().WallMS) / 1000)
	p.found = slices.DeleteFunc(p.found, func(r truncatedRecord) bool {
		m, ok := s.store.Meta(&r.Digest)
		return !ok || !m.Live(sec) || m.Version != r.Version // the reaper removes expired records
	})
	if len(p.found) == 0 && !p.searched {
		n, ok := s.searchTruncated(pid, p)
		examined += n
		progress = ok
		p.retryAt = 0
	}
	if len(p.found) == 0 && p.searched { // if the partition was restarted meanwhile, another pass follows
		w.completed[pid].Store(p.restarts)
		delete(w.passes, pid)
		return examined, true
	}
	if now := s.n.host.Now(); len(p.found) > 0 && now >= p.retryAt && s.Serves(pid) {
		p.retryAt = now.Add(sweepDeadline)
		w.sentAt = now
		for _, r := range p.found {
			w.inFlight.Add(1)
			s.request(&txn.Request{
				Request:   wire.Request{Namespace: s.id, Digest: r.Digest},
				Only:      r.Version,
				Backdate:  s.backdate(r.before - 1),
				Kind:      wire.KindDelete,
				From:      txn.Origin{Conn: w},
				Forwarded: true,
				Deadline:  p.retryAt,
			})
		}
		progress = true
	}
	return examined, progress
}

// searchTruncated examines the next records of a pass. If a device fails to read one, it
// returns false and leaves the cursor where it was.
func (s *Space) searchTruncated(pid int, p *sweepPass) (examined int, ok bool) {
	marks := s.truncation.marks.Load()
	var candidates []record.DigestVersion
	next, done := s.store.Each(pid, p.cursor, sweepBatch, func(d *record.Digest, m *record.Meta) {
		examined++
		if !m.Tombstone && marks.mayCover(m.Version) {
			candidates = append(candidates, record.DigestVersion{Digest: *d, Version: m.Version})
		}
	})
	var body []byte
	for _, c := range candidates {
		mark := marks.covering(c.Version, nil)
		if mark == nil {
			var m record.Meta
			m, body, _ = s.store.Get(&c.Digest, body[:0])
			if m.Failed() {
				return examined, false
			}
			mark = marks.covering(c.Version, body)
		}
		if mark != nil {
			p.found = append(p.found, truncatedRecord{c, mark.before})
		}
	}
	p.cursor, p.searched = next, done
	return examined, true
}

// backdate returns the stamp for a delete that stands for an event at the given time. The stamp
// is recent enough that the tombstone is kept for at least half of keep-deletes.
func (s *Space) backdate(at hlc.Stamp) hlc.Stamp {
	return max(at, hlc.Stamp(s.n.Now().WallMS-s.keepsDeletes().Milliseconds()/2)<<16)
}

// The file NAME.truncations keeps the marks of a namespace on devices:
//
//	0          8        12      13
//	| HDRMTRC1 | crc32c | swept | marks (appendTruncMarks)
//
// Swept is 1 if the devices hold no truncated record, so that a restart need not read them all.
const (
	truncMagic   = "HDRMTRC1"
	maxTruncFile = 16 << 20
)

// truncFile is the state of NAME.truncations, apart from the marks.
type truncFile struct {
	mu    sync.Mutex // guards all below and changes of the marks; held while the file is written
	swept bool
	stale bool // the last write failed
}

func (s *Space) truncFileName() string { return s.cfg.Name + ".truncations" }

func (s *Space) storeTruncationsLocked(swept bool) error {
	if s.cfg.Dir == nil {
		return nil
	}
	b := wire.AppendBool(append([]byte(truncMagic), 0, 0, 0, 0), swept)
	b = appendTruncMarks(b, s.truncation.marks.Load().marks())
	binary.LittleEndian.PutUint32(b[8:], crc32.Checksum(b[12:], castagnoli))
	err := disk.Rewrite(s.cfg.Dir, s.truncFileName(), b)
	s.truncation.file.swept = swept
	s.truncation.file.stale = err != nil
	return err
}

// storeSwept brings the file up to date with the sweep. After an error the next call tries again.
func (s *Space) storeSwept() {
	t := &s.truncation
	t.file.mu.Lock()
	marks, swept := t.marks.Load(), !s.Truncating()
	current := swept == t.file.swept && !t.file.stale
	t.file.mu.Unlock()
	if s.cfg.Dir == nil || current || swept && s.store.Flush() != nil {
		return
	}
	t.file.mu.Lock()
	defer t.file.mu.Unlock()
	if marks == t.marks.Load() {
		_ = s.storeTruncationsLocked(swept) // sets stale
	}
}

// loadTruncations restores the marks that the previous process stored.
func (s *Space) loadTruncations() error {
	if s.cfg.Dir == nil {
		return nil
	}
	b, err := disk.ReadFile(s.cfg.Dir, s.truncFileName(), maxTruncFile)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	r := wire.NewReader(b)
	var magic [len(truncMagic)]byte
	r.Fixed(magic[:])
	sum, swept, marks := r.U32(), r.Bool(), readTruncMarks(&r)
	if r.Done() != nil || string(magic[:]) != truncMagic || sum != crc32.Checksum(b[12:], castagnoli) {
		return fmt.Errorf("%s is corrupt: restore the file, or remove it while other nodes are running, which then supply its contents",
			s.truncFileName())
	}
	s.truncation.marks.Store(newTruncMarks(marks))
	s.truncation.file.swept = swept
	if !swept {
		s.truncation.sweep.restartAll()
	}
	return nil
}
