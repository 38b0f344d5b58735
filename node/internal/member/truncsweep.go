package member

import (
	"errors"
	"fmt"
	"io/fs"
	"sync"
	"sync/atomic"

	"headroom/node/cluster"
	"headroom/node/disk"
	"headroom/node/hlc"
	"headroom/node/internal/protocol/truncate"
	"headroom/node/record"
	"headroom/node/wire"
)

// sweepSchedule implements truncate.Schedule. Any goroutine may request a sweep.
type sweepSchedule struct {
	// requests counts the requests to sweep each partition, and completed holds that count from the
	// start of the last complete pass.
	requests, completed [cluster.Partitions]atomic.Uint32
}

func (w *sweepSchedule) Due(pid int) bool { return w.requests[pid].Load() != w.completed[pid].Load() }

func (w *sweepSchedule) Requests(pid int) uint32 { return w.requests[pid].Load() }

func (w *sweepSchedule) Complete(pid int, requests uint32) { w.completed[pid].Store(requests) }

func (w *sweepSchedule) request(pid int) { w.requests[pid].Add(1) }

func (w *sweepSchedule) requestAll() {
	for pid := range w.requests {
		w.request(pid)
	}
}

// sweptSpace implements truncate.Namespace, and Caller for its deletes.
type sweptSpace struct {
	*Space
	deletes atomic.Int64
}

func (s *sweptSpace) Now() cluster.Instant { return s.n.host.Now() }

func (s *sweptSpace) ExpirySecond() uint32 { return uint32(s.expiryTimeMS(s.n.Now().WallMS) / 1000) }

func (s *sweptSpace) Marks() *truncate.Marks { return s.truncation.marks.Load() }

func (s *sweptSpace) Serves(pid int) bool { return s.Routes.Serves(pid) }

func (s *sweptSpace) Delete(v record.DigestVersion, at hlc.Stamp, deadline cluster.Instant) {
	s.deletes.Add(1)
	s.deleteVersion(v, s.backdate(at), s, deadline)
}

func (s *sweptSpace) Deletes() int { return int(s.deletes.Load()) }

func (s *sweptSpace) Replied(uint64, *wire.Reply) { s.deletes.Add(-1) }

// Truncating reports whether this node may still store truncated records.
func (s *Space) Truncating() bool { return s.unswept(func(int) bool { return true }) > 0 }

// unswept counts the partitions that are due, among those for which counts returns true.
func (s *Space) unswept(counts func(pid int) bool) (n int) {
	if s.truncation.marks.Load() == nil {
		return 0
	}
	for pid := range cluster.Partitions {
		if s.truncation.schedule.Due(pid) && counts(pid) {
			n++
		}
	}
	return n
}

// SweepTruncated does a bounded part of the sweep, and may block on devices. It reports whether
// more work is ready; otherwise call it again in about a second. Calls must not overlap.
func (s *Space) SweepTruncated() (more bool) {
	sweep := s.truncation.sweep
	if s.truncation.marks.Load() == nil {
		sweep.Reset()
		return false
	}
	if idle := sweep.Step(); !idle {
		return true
	}
	s.storeSwept()
	return sweep.AwaitsDeletes()
}

// backdate returns the stamp for a delete that stands for an event at the given time. The stamp
// is recent enough that the tombstone is kept for at least half of keep-deletes.
func (s *Space) backdate(at hlc.Stamp) hlc.Stamp {
	return max(at, hlc.Stamp(s.n.Now().WallMS-s.deleteRetention().Milliseconds()/2)<<16)
}

// truncationFile is the state of NAME.truncations, apart from the marks.
type truncationFile struct {
	mu    sync.Mutex // guards all below and changes of the marks; held while the file is written
	swept bool       // the file says that the devices hold no truncated record
	stale bool       // the last write failed
}

func (s *Space) truncationFileName() string { return s.cfg.Name + ".truncations" }

func (s *Space) storeTruncationsLocked(swept bool) error {
	if s.cfg.Dir == nil {
		return nil
	}
	err := disk.Rewrite(s.cfg.Dir, s.truncationFileName(), truncate.EncodeFile(s.truncation.marks.Load(), swept))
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
	b, err := disk.ReadFile(s.cfg.Dir, s.truncationFileName(), truncate.MaxFileSize)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	marks, swept, ok := truncate.DecodeFile(b)
	if !ok {
		return fmt.Errorf("%s is corrupt: restore the file, or remove it while other nodes are running, which then supply its contents",
			s.truncationFileName())
	}
	s.truncation.marks.Store(marks)
	s.truncation.file.swept = swept
	if !swept {
		s.truncation.schedule.requestAll()
	}
	return nil
}
