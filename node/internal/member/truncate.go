package member

import (
	"sync/atomic"

	"headroom/node/cluster"
	"headroom/node/hlc"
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
func (ns *Namespace) Truncate(set string, beforeMS int64, done func(error)) {
	if len(set) > record.MaxSet {
		done(record.ErrSet)
		return
	}
	posted := ns.n.host.Post(func(now cluster.Instant) {
		// Even a pending truncation enters the node's origin, and the real cluster would then reject the node.
		if ns.CommittedPlan() == nil || ns.AwaitsCluster() || ns.n.IsRemoved() {
			done(truncate.ErrClosed)
			return
		}

		requests := &ns.commands.truncations
		if requests.Full() {
			done(truncate.ErrBusy)
			return
		}
		if err := requests.CheckSpace(set, ns.neededTruncationMarks(), ns.truncationRetention()); err != nil {
			done(err)
			return
		}
		requests.Add(now, set, beforeMS, done)
		ns.n.control.membership.WantView(now)
	})
	if !posted {
		done(truncate.ErrBusy)
	}
}

func (ns *Namespace) truncationRetention() truncate.Retention {
	return truncate.Retention{Horizon: ns.TombstoneRetention(), Namespaces: len(ns.n.namespaces)}
}

// neededTruncationMarks returns the truncation marks that the cluster must still remember. A mark is kept as long as
// a tombstone. All marks are kept while a sweep is pending, a partition is unavailable or a merge may follow,
// because truncated records may still exist then.
func (ns *Namespace) neededTruncationMarks() []truncate.Mark {
	list := ns.Truncation.Marks().List()
	if len(list) == 0 || ns.Truncation.IsSweepPending() || ns.MigrationProgress().Unavailable > 0 || ns.n.absences.AwaitsMerges() {
		return list
	}
	return ns.truncationRetention().Unexpired(list, ns.n.Now().WallMS, ns.n.Clock.SafeMS())
}

// reportTruncation encodes the truncation marks and pending commands for this node's report. The shards must
// be frozen.
func (ns *Namespace) reportTruncation() []byte {
	r := ns.commands.truncations.Report(ns.neededTruncationMarks(), ns.truncationRetention())
	now := ns.n.Now()
	r.Clock = ns.store.NextStamp() // covers records from earlier processes and migrations, whose stamps the shards have not seen
	ns.eachShard(func(core *txn.Core) { r.Clock = max(r.Clock, core.NextStamp(now)) })
	// Also cover the writes that a failed peer did not replicate, because it may return with them.
	r.Clock = max(r.Clock, hlc.FromMillis(ns.n.Clock.LatestMS(ns.n.host.Now())))
	return r.Append(nil)
}

// commitTruncation decides the pending commands of a View whose marks are installed. storeErr is the result of storing them.
func (ns *Namespace) commitTruncation(o *truncate.Outcome, storeErr error) {
	if storeErr != nil {
		ns.n.log.Error("cannot store the truncations", "namespace", ns.cfg.Name, "err", storeErr)
	}
	for _, set := range ns.commands.truncations.Commit(o, ns.n.id, storeErr) {
		ns.n.log.Info("truncated", "namespace", ns.cfg.Name, "set", set)
	}
	if ns.commands.truncations.WantsView() {
		ns.n.control.membership.WantView(ns.n.host.Now())
	}
}

// truncationAdapter adapts a Namespace to truncate.Namespace, and receives the replies to the sweep's deletes.
type truncationAdapter struct {
	*Namespace
	pendingDeletes atomic.Int64
}

func (a *truncationAdapter) Now() cluster.Instant { return a.n.host.Now() }

func (a *truncationAdapter) ExpirySecond() uint32 {
	return uint32(a.expiryTimeMS(a.n.Now().WallMS) / 1000)
}

func (a *truncationAdapter) Marks() *truncate.Marks { return a.Truncation.Marks() }

func (a *truncationAdapter) Serves(pid int) bool { return a.Routes.Serves(pid) }

func (a *truncationAdapter) Erase(v record.DigestVersion) bool {
	// Do not erase a corrupt record: its tombstone would be older than the intact version on the device, and lose
	// against it.
	return a.marksReplaceTombstones() && !v.Version.IsDamaged() && a.store.RemoveDurably(&v.Digest, v.Version)
}

func (a *truncationAdapter) Delete(v record.DigestVersion, at hlc.Stamp, deadline cluster.Instant) {
	a.pendingDeletes.Add(1)
	a.deleteVersion(v, a.backdatedStamp(at), a, deadline)
}

func (a *truncationAdapter) PendingDeletes() int { return int(a.pendingDeletes.Load()) }

func (a *truncationAdapter) Replied(uint64, *wire.Reply) { a.pendingDeletes.Add(-1) }

// backdatedStamp returns the stamp for a delete that logically happened at the given time. It moves the stamp
// forward if necessary, so that the tombstone is kept for at least half of keep-deletes.
func (ns *Namespace) backdatedStamp(at hlc.Stamp) hlc.Stamp {
	earliestMS := ns.n.Now().WallMS - ns.deleteRetention().Milliseconds()/2
	return max(at, hlc.FromMillis(earliestMS))
}
