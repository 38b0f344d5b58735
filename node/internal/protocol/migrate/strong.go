package migrate

import (
	"slices"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/planted"
	"headroom/node/lineage"
	"headroom/node/partition"
	"headroom/node/record"
	"headroom/node/wire"
)

// A strong namespace differs in three ways.
//
// A View is committed first and opened later (Seal, Open). In between nothing moves.
//
// Copies in sync are compared in each View, before anybody is told what one of them
// holds: a master that was lost may have left a write on some of them.
//
// A copy that is not complete is made equal to the master's, never merged. What it has
// newer, or alone, came to no other complete copy. An engine does not go back to an
// older version: a device could find the newer one again after a crash. So the master
// writes its own state of such a record anew, with a version of this View, to all.

// LoadEstablished takes over, before the first Freeze, what an earlier process knew of
// the Views in which partitions were served. What Load brought may be newer: a crash can
// come between two files.
func (c *Core) LoadEstablished(r *partition.Report) {
	for pid, k := range r.Established {
		if c.report.Established[pid].Less(k) {
			c.report.Established[pid] = k
		}
	}
}

// Distrust takes all copies for bases of a difference, and forgets in which Views
// partitions were served: the data directory is an old one, or of another history. Call
// it before Commit.
func (c *Core) Distrust() {
	c.report.Distrust()
	c.changes++
}

// commitStrong moves one copy to its state in a View that is not sealed yet.
func (c *Core) commitStrong(pid int) {
	part := &c.plan.Parts[pid]
	before, known := c.report.Copies[pid], c.report.Established[pid]
	c.report.Copies[pid] = c.plan.StrongCommitted(pid, c.self, before, known)
	if part.Available {
		c.report.Established[pid] = part.Proven
	}
}

// Seal tells that all members have committed the View. From here on this node takes
// copies of earlier Views for incomplete. Keep what Copies says before others hear
// of it, and then call Open when they have done so, too.
func (c *Core) Seal() {
	for pid := range c.plan.Parts {
		part := &c.plan.Parts[pid]
		if !part.Available {
			continue
		}
		c.report.Established[pid] = c.plan.Key
		after := c.plan.StrongSealed(pid, c.report.Copies[pid])
		c.setCopy(pid, after)
	}
	c.changes++
}

// Open begins the migrations of the View.
func (c *Core) Open(now cluster.Instant) {
	c.now = max(c.now, now)
	c.frozen, c.busy = false, true
	for pid := range c.plan.Parts {
		if c.plan.Parts[pid].Fresh && c.report.Copies[pid].State == lineage.None {
			c.store.Drop(pid)
		}
	}
}

// resolvedAfter is the stage after which the master alone can answer. In a strong
// namespace that is when the copies in sync are equal: see settled.
func (c *Core) resolvedAfter() stage {
	if c.cfg.Strong {
		return filling
	}
	return absorbing
}

// settled looks whether the copies in sync with the working master are equal, before the
// first that is not complete is filled. Then the others are compared first, and j
// waits for its turn to go on.
func (c *Core) settled(j *job) bool {
	if j.stage != filling || j.order >= c.ranks || fillRank(j.part, j.targets[j.at]) == 0 {
		return false
	}
	c.out.Resolved = append(c.out.Resolved, j.pid)
	c.requeue(j)
	return true
}

// queueOther queues the records that the receiver lacks or has in an older version. Those
// that it has newer, or alone, are rewritten first. Versions of this View came by
// replication.
func (c *Core) queueOther(j *job, mine, theirs []wire.DigestVersion) {
	ours := versions(mine)
	for i := range theirs {
		t := &theirs[i]
		v, ok := ours[t.Digest]
		if (!ok || t.Version.Newer(v)) && c.earlier(t.Version) && !planted.Is(planted.MergedNotMadeEqual) {
			j.leg.rewrite = append(j.leg.rewrite, t.Digest)
		}
	}
	j.leg.queue = appendNewer(j.leg.queue, mine, theirs)
}

// rewriteGone has those of the queued records written anew that this node has no more: the
// tombstone was due meanwhile. The receiver may have the record from before the delete.
func (c *Core) rewriteGone(j *job, queued []record.Digest) {
	if !c.cfg.Strong {
		return
	}
	for i := range queued {
		if _, ok := c.store.Meta(&queued[i]); !ok {
			j.leg.rewrite = append(j.leg.rewrite, queued[i])
		}
	}
}

// earlier reports whether a version is of an earlier View than the present one.
func (c *Core) earlier(v record.Version) bool { return uint64(v.Regime) < c.view.Key.Counter }

const (
	rewriteMost = 16                    // records rewritten at once: each is a write of this node
	rewriteWait = 10 * time.Millisecond // until the next look whether they are
)

// sendRewritten queues the records that have been rewritten, and asks for the others.
func (c *Core) sendRewritten(j *job) {
	l := &j.leg
	l.rewrite = slices.DeleteFunc(l.rewrite, func(d record.Digest) bool {
		m, ok := c.store.Meta(&d)
		done := ok && !c.earlier(m.Version)
		if done {
			l.queue = append(l.queue, d)
		}
		return done
	})
	if len(l.rewrite) == 0 {
		return
	}
	c.out.Rewrite = append(c.out.Rewrite, l.rewrite[:min(len(l.rewrite), rewriteMost)]...)
	l.blocked = true
	c.arm(j)
}
