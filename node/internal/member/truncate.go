package member

import (
	"slices"
	"sync/atomic"

	"headroom/node/cluster"
	"headroom/node/hlc"
	"headroom/node/internal/protocol/heartbeat"
	"headroom/node/internal/protocol/truncate"
	"headroom/node/internal/protocol/txn"
	"headroom/node/record"
	"headroom/node/wire"
)

// Truncate deletes the records of a set that were written before beforeMS, at one point in time on all
// members. An empty set means the whole namespace, and a zero beforeMS means now.
//
// Truncate calls done exactly once, possibly from the control plane, so done must not block.
// A nil error means that every member has stored the truncation.
func (s *Namespace) Truncate(set string, beforeMS int64, done func(error)) {
	if len(set) > record.MaxSet {
		done(record.ErrSet)
		return
	}
	posted := s.n.host.Post(func(now cluster.Instant) {
		// Even a pending truncation enters the node's origin, and the real cluster would then reject the node.
		if s.CommittedPlan() == nil || s.AwaitsCluster() {
			done(truncate.ErrClosed)
			return
		}

		requests := &s.commands.truncations
		if requests.Full() {
			done(truncate.ErrBusy)
			return
		}
		if err := requests.CheckSpace(set, s.neededTruncationMarks(), s.truncationRetention()); err != nil {
			done(err)
			return
		}
		requests.Add(now, set, beforeMS, done)
		s.n.control.membership.WantView(now)
	})
	if !posted {
		done(truncate.ErrBusy)
	}
}

func (s *Namespace) truncationRetention() truncate.Retention {
	return truncate.Retention{Horizon: s.TombstoneRetention(), Namespaces: len(s.n.namespaces)}
}

// neededTruncationMarks returns the truncation marks that the cluster must still remember. A mark is kept as
// long as a tombstone. It is kept longer while records that it may cover are unswept, unavailable or awaiting
// a merge.
func (s *Namespace) neededTruncationMarks() []truncate.Mark {
	list := s.Truncation.Marks().List()
	if len(list) == 0 || s.Truncation.IsSweepPending() || s.MigrationProgress().Unavailable > 0 || s.n.absences.AwaitsMerges() {
		return list
	}
	return s.truncationRetention().Unexpired(list, s.n.Now().WallMS, s.n.Clock.SafeMS())
}

// reportTruncation encodes the truncation marks and pending commands for this node's report. The shards must
// be frozen.
func (s *Namespace) reportTruncation() []byte {
	r := s.commands.truncations.Report(s.neededTruncationMarks(), s.truncationRetention())
	now := s.n.Now()
	r.Clock = s.store.NextStamp() // covers records from earlier processes and migrations, whose stamps the shards have not seen
	s.eachShard(func(core *txn.Core) { r.Clock = max(r.Clock, core.NextStamp(now)) })
	// Also cover the writes that a failed peer did not replicate, because it may return with them.
	r.Clock = max(r.Clock, hlc.Stamp(s.n.Clock.LatestMS(s.n.host.Now()))<<16)
	return r.Append(nil)
}

// commitTruncation installs and stores the marks of a View. Call it before the shards install the
// View, and before a heartbeat shows the other members that this node has committed it.
func (s *Namespace) commitTruncation(o *truncate.Outcome) {
	storeErr := s.Truncation.Install(o.Marks)
	if storeErr != nil {
		s.n.log.Error("cannot store the truncations", "namespace", s.cfg.Name, "err", storeErr)
	}
	for _, set := range s.commands.truncations.Commit(o, s.n.id, storeErr) {
		s.n.log.Info("truncated", "namespace", s.cfg.Name, "set", set)
	}
	if s.commands.truncations.WantsView() {
		s.n.control.membership.WantView(s.n.host.Now())
	}
}

// finishTruncations acknowledges the truncations that all members have stored, and fails those
// that are overdue.
func (n *Node) finishTruncations(now cluster.Instant) {
	for _, s := range n.namespaces {
		if requests := &s.commands.truncations; requests.Len() > 0 {
			requests.Tick(now, n.allMembersCommitted())
		}
	}
}

// allMembersCommitted reports whether the heartbeats of all other members show this node's View.
func (n *Node) allMembersCommitted() bool {
	v, peers := n.view.Load(), n.control.heartbeat.Peers()
	return v != nil && !slices.ContainsFunc(v.Members, func(m cluster.Member) bool {
		committed := func(p heartbeat.Peer) bool { return p.Member.Node == m.Node && p.View == v.Key }
		return m.Node != n.id && !slices.ContainsFunc(peers, committed)
	})
}

// truncationAdapter adapts a Namespace to truncate.Namespace, and receives the replies to the sweep's deletes.
type truncationAdapter struct {
	*Namespace
	pendingDeletes atomic.Int64
}

func (s *truncationAdapter) Now() cluster.Instant { return s.n.host.Now() }

func (s *truncationAdapter) ExpirySecond() uint32 {
	return uint32(s.expiryTimeMS(s.n.Now().WallMS) / 1000)
}

func (s *truncationAdapter) Marks() *truncate.Marks { return s.Truncation.Marks() }

func (s *truncationAdapter) Serves(pid int) bool { return s.Routes.Serves(pid) }

func (s *truncationAdapter) Erase(v record.DigestVersion) bool {
	// Do not erase a corrupt record: its tombstone would be older than the intact version on the device, and lose
	// against it.
	return s.marksReplaceTombstones() && !v.Version.IsDamaged() && s.store.RemoveDurably(&v.Digest, v.Version)
}

func (s *truncationAdapter) Delete(v record.DigestVersion, at hlc.Stamp, deadline cluster.Instant) {
	s.pendingDeletes.Add(1)
	s.deleteVersion(v, s.backdatedStamp(at), s, deadline)
}

func (s *truncationAdapter) PendingDeletes() int { return int(s.pendingDeletes.Load()) }

func (s *truncationAdapter) Replied(uint64, *wire.Reply) { s.pendingDeletes.Add(-1) }

// backdatedStamp returns the stamp for a delete that logically happened at the given time. It moves the stamp
// forward if necessary, so that the tombstone is kept for at least half of keep-deletes.
func (s *Namespace) backdatedStamp(at hlc.Stamp) hlc.Stamp {
	return max(at, hlc.Stamp(s.n.Now().WallMS-s.deleteRetention().Milliseconds()/2)<<16)
}
