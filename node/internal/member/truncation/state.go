// Package truncation keeps the truncations that are in force for a namespace on one node. It hides the
// records that they cover, runs the sweep that frees their space, and stores both across restarts.
// Package truncate decides what a mark covers, and package member passes an operator's request to the
// cluster.
//
// Invariant: the file says that the devices hold no truncated record only after they were flushed, and
// the compression dictionaries were retired.
//
// A mark describes one truncation: a set or the whole namespace, and the point in time before which its
// records count as deleted.
//
// Start reading at State.
package truncation

import (
	"slices"
	"sync/atomic"

	"headroom/node/cluster"
	"headroom/node/disk"
	"headroom/node/internal/protocol/truncate"
	"headroom/node/record"
)

// Store is the part of *storage.Engine that truncation uses.
type Store interface {
	truncate.Store
	Flush() error
	RetireDictionaries() error
}

// Config configures a State. Only Dir is optional.
type Config struct {
	Name      string   // the namespace's name
	Dir       disk.Dir // holds the file; nil if the records are only in memory
	Store     Store
	Namespace truncate.Namespace // deletes the records that the sweep finds
}

// State holds the truncations of a namespace that are in force on this node. Its methods may be called
// from any goroutine unless documented otherwise.
type State struct {
	cfg      Config
	marks    atomic.Pointer[truncate.Marks]
	sweep    *truncate.Sweep // belongs to the caller of Sweep
	schedule sweepSchedule
	file     fileState
}

// New returns a State without marks. Call Load before the node joins.
func New(cfg Config) *State {
	t := &State{cfg: cfg}
	t.sweep = truncate.NewSweep(cfg.Namespace, cfg.Store, &t.schedule)
	return t
}

// Marks returns the marks in force, or nil.
func (s *State) Marks() *truncate.Marks { return s.marks.Load() }

// Truncated reports whether a stored record counts as deleted by a truncation. It implements
// txn.Truncations.
func (s *State) Truncated(v record.Version, body []byte) bool {
	return s.marks.Load().CoveringMark(v, body) != nil
}

// NeedsBody implements txn.Truncations.
// The body is needed if only the mark of a set may cover the record, because the index does not have a record's set.
func (s *State) NeedsBody(d *record.Digest) bool {
	marks := s.marks.Load()
	if marks == nil || !s.schedule.Due(d.Partition()) {
		return false
	}
	m, ok := s.cfg.Store.Meta(d)
	return ok && !m.Tombstone && marks.MayCover(m.Version) && marks.CoveringMark(m.Version, nil) == nil
}

// Install puts the marks of a View in force, and stores them. They are in force even if that fails.
// Only the control plane may call it.
func (s *State) Install(marks *truncate.Marks) error {
	old := s.marks.Load().List()
	if slices.Equal(old, marks.List()) {
		return nil
	}
	s.file.mu.Lock()
	defer s.file.mu.Unlock()
	s.marks.Store(marks)
	if slices.ContainsFunc(marks.List(), func(m truncate.Mark) bool { return !slices.Contains(old, m) }) {
		s.schedule.requestAll()
	}
	return s.storeLocked(!s.IsSweepPending() && s.file.sweepComplete)
}

// RequestSweep makes the sweep visit a partition, because a truncated record was stored in it.
func (s *State) RequestSweep(pid int) { s.schedule.request(pid) }

// MayStoreTruncated reports whether a partition may still have truncated records.
func (s *State) MayStoreTruncated(pid int) bool { return s.marks.Load() != nil && s.schedule.Due(pid) }

// IsSweepPending reports whether this node may still store truncated records.
func (s *State) IsSweepPending() bool { return s.CountUnswept(func(int) bool { return true }) > 0 }

// CountUnswept returns the number of partitions that still need a sweep. It considers only the partitions for which
// counts returns true.
func (s *State) CountUnswept(counts func(pid int) bool) (n int) {
	if s.marks.Load() == nil {
		return 0
	}
	for pid := range cluster.Partitions {
		if s.schedule.Due(pid) && counts(pid) {
			n++
		}
	}
	return n
}

// Sweep does a bounded part of the sweep, and may block on devices. It reports whether
// more work is ready; otherwise call it again in about a second. Calls must not overlap.
func (s *State) Sweep() (more bool) {
	sweep := s.sweep
	if s.marks.Load() == nil {
		sweep.Reset()
		s.retireDictionaries()
		return false
	}
	if idle := sweep.Step(); !idle {
		return true
	}
	s.retireDictionaries()
	s.storeSweepStatus()
	return sweep.AwaitsDeletes()
}

// retireDictionaries makes the store replace its compression dictionaries after a sweep, because they may hold pieces
// of truncated records. After an error the next call tries again.
func (s *State) retireDictionaries() {
	due := &s.schedule.retirementDue
	if due.Swap(false) && (s.IsSweepPending() || s.cfg.Store.RetireDictionaries() != nil) {
		due.Store(true)
	}
}
