package member

import (
	"slices"
	"sync/atomic"

	"headroom/node/cluster"
	"headroom/node/internal/protocol/heartbeat"
	"headroom/node/internal/protocol/truncate"
	"headroom/node/internal/protocol/txn"
	"headroom/node/record"
)

// truncation connects package truncate with a namespace.
type truncation struct {
	marks    atomic.Pointer[truncate.Marks]
	requests truncate.Requests // belongs to the control plane
	sweep    *truncate.Sweep   // belongs to the caller of SweepTruncated
	schedule sweepSchedule
	file     truncationFile
}

// Truncate deletes, at one point in time and on all members, the records of a set (empty: of
// the namespace) that were written before beforeMS (zero: until now).
//
// Truncate calls done exactly once, possibly from the control plane, so done must not block.
// A nil error means that every member has stored the truncation.
func (s *Space) Truncate(set string, beforeMS int64, done func(error)) {
	if len(set) > record.MaxSet {
		done(record.ErrSet)
		return
	}
	posted := s.n.host.Post(func(now cluster.Instant) {
		requests := &s.truncation.requests
		if requests.Full() {
			done(truncate.ErrBusy)
			return
		}
		if err := requests.CheckSpace(set, s.neededMarks(), s.markRetention()); err != nil {
			done(err)
			return
		}
		requests.Add(now, set, beforeMS, done)
		s.n.ctl.ms.Want(now)
	})
	if !posted {
		done(truncate.ErrBusy)
	}
}

func (s *Space) markRetention() truncate.Retention {
	return truncate.Retention{Horizon: s.Horizon(), Namespaces: len(s.n.spaces)}
}

// neededMarks returns the marks that the cluster must still remember. A mark is kept as long
// as a tombstone, and beyond that while this node holds or misses records that it may cover.
func (s *Space) neededMarks() []truncate.Mark {
	list := s.truncation.marks.Load().List()
	if len(list) == 0 || s.Truncating() || s.Progress().Unavailable > 0 || s.n.absences.AwaitsMerges() {
		return list
	}
	return s.markRetention().Unexpired(list, s.n.Now().WallMS, s.n.Clock.SafeMS())
}

// reportTruncation returns partition.NamespaceReport.Truncation. The shards are frozen.
func (s *Space) reportTruncation() []byte {
	r := s.truncation.requests.Report(s.neededMarks(), s.markRetention())
	now := s.n.Now()
	r.Clock = s.store.NextStamp() // the shards have not seen the stamps of earlier processes and of migrations
	s.eachShard(func(core *txn.Core) { r.Clock = max(r.Clock, core.NextStamp(now)) })
	return r.Append(nil)
}

// commitTruncation installs and stores the marks of a View. Call it before the shards install the
// View, and before a heartbeat shows the other members that this node has committed it.
func (s *Space) commitTruncation(o *truncate.Outcome) {
	t := &s.truncation
	var storeErr error
	if old := t.marks.Load().List(); !slices.Equal(old, o.Marks.List()) {
		t.file.mu.Lock()
		t.marks.Store(o.Marks)
		if slices.ContainsFunc(o.Marks.List(), func(m truncate.Mark) bool { return !slices.Contains(old, m) }) {
			t.schedule.requestAll()
		}
		storeErr = s.storeTruncationsLocked(!s.Truncating() && t.file.swept)
		t.file.mu.Unlock()
	}
	if storeErr != nil {
		s.n.log.Error("cannot store the truncations", "namespace", s.cfg.Name, "err", storeErr)
	}
	for _, set := range t.requests.Commit(o, s.n.id, storeErr) {
		s.n.log.Info("truncated", "namespace", s.cfg.Name, "set", set)
	}
	if t.requests.WantsView() {
		s.n.ctl.ms.Want(s.n.host.Now())
	}
}

// answerTruncations acknowledges the truncations that all members have stored, and fails those
// that are overdue.
func (n *Node) answerTruncations(now cluster.Instant) {
	for _, s := range n.spaces {
		if requests := &s.truncation.requests; requests.Len() > 0 {
			requests.Tick(now, n.allCommitted())
		}
	}
}

// allCommitted reports whether the heartbeats of all other members show this node's View.
func (n *Node) allCommitted() bool {
	v, peers := n.view.Load(), n.ctl.hb.Peers()
	return v != nil && !slices.ContainsFunc(v.Members, func(m cluster.Member) bool {
		committed := func(p heartbeat.Peer) bool { return p.Member.Node == m.Node && p.View == v.Key }
		return m.Node != n.id && !slices.ContainsFunc(peers, committed)
	})
}

// Truncated implements txn.Truncations.
func (r records) Truncated(v record.Version, body []byte) bool { return r.space.truncated(v, body) }

// NeedsBody implements txn.Truncations.
func (r records) NeedsBody(d *record.Digest) bool {
	t := &r.space.truncation
	marks := t.marks.Load()
	if marks == nil || !t.schedule.Due(d.Partition()) {
		return false
	}
	m, ok := r.Meta(d)
	return ok && !m.Tombstone && marks.MayCover(m.Version) && marks.Covering(m.Version, nil) == nil
}

// truncated reports whether a stored record counts as deleted by a truncation.
func (s *Space) truncated(v record.Version, body []byte) bool {
	return s.truncation.marks.Load().Covering(v, body) != nil
}
