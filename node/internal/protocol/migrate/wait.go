package migrate

import (
	"cmp"
	"slices"

	"headroom/node/cluster"
	"headroom/node/partition"
)

// A job waits after its other fills if a replica cannot be filled, because the fill is delayed or
// the receiver has declined it (space.go). The acting master keeps serving, and no member drops its
// replica. A delayed fill resumes in the same View, a declined one in the next.

// StandIn reports whether a member is a replica of a partition only because other nodes
// are absent.
type StandIn func(pid int, member uint16) bool

// SetStandIn sets the stand-in replicas of the next View; nil means none. Call it just
// before Commit.
func (c *Core) SetStandIn(f StandIn) { c.standIn = f }

func (c *Core) isStandIn(pid int, member uint16) bool {
	return c.standIn != nil && c.standIn(pid, member)
}

// DelayFills postpones the fills of stand-in replicas until the given time. Commit selects
// the delayed fills, so a later call only moves their start.
func (c *Core) DelayFills(until cluster.Instant) {
	c.delayUntil = until
	c.busy = true
}

// delayedFills lists the replicas whose fill is postponed. None is if only quiesced members,
// which are about to stop, have a complete replica.
func (c *Core) delayedFills(pid int) (list []uint16) {
	part := &c.plan.Parts[pid]
	if c.now >= c.delayUntil || !c.hasActiveReplica(part, part.Fill) {
		return nil
	}
	for _, m := range part.Fill {
		if c.isStandIn(pid, m) {
			list = append(list, m)
		}
	}
	return list
}

// hasActiveReplica reports whether a member that is not quiesced has a complete replica.
func (c *Core) hasActiveReplica(part *partition.Part, incomplete []uint16) bool {
	return slices.ContainsFunc(part.WriteSet, func(m uint16) bool {
		return !c.view.Members[m].Quiesced && !slices.Contains(incomplete, m)
	})
}

// suspend makes j wait. A waiting job never reaches the handoff, so a quiesced master yields
// instead: it drains the partition and requests a View, which selects another master.
func (c *Core) suspend(j *job) {
	if c.view.Members[c.self].Quiesced && c.hasActiveReplica(j.part, j.targets) {
		j.yields = true
		c.out.Drain = append(c.out.Drain, j.pid)
	}
	c.deactivate(j)
	c.setBytesLeft(j, 0)
	c.countWaiting(j, 1)
}

// countWaiting moves j from the running jobs to the waiting ones (+1), or back (-1).
func (c *Core) countWaiting(j *job, by int) {
	p := &c.progress
	p.Partitions -= by
	if len(j.delayed) > 0 {
		p.Delayed += by
	}
	if len(j.declined) > 0 {
		p.NoSpace += by
	}
	if len(j.part.WriteSet)-len(j.delayed)-len(j.declined) < len(j.part.Replicas) {
		p.UnderReplicated += by
	}
}

// resumeAt is when delayed fills are due.
func (c *Core) resumeAt() cluster.Instant {
	if c.progress.Delayed == 0 {
		return cluster.Never
	}
	return c.delayUntil
}

// resumeDelayed queues the delayed fills behind all other jobs, the partitions with the
// fewest complete replicas first.
func (c *Core) resumeDelayed() {
	var due []*job
	for _, j := range &c.jobs {
		if j != nil && j.stage == waiting && len(j.delayed) > 0 {
			due = append(due, j)
		}
	}
	slices.SortStableFunc(due, func(a, b *job) int { return cmp.Compare(fullReplicas(a.part), fullReplicas(b.part)) })
	for i, j := range due {
		c.countWaiting(j, -1)
		j.stage = filling
		j.targets, j.targetIndex = j.delayed, 0
		j.delayed = nil
		j.order = 2*c.initialJobs + i
		c.setBytesLeft(j, j.size*int64(len(j.targets)))
		p := &c.peers[j.targets[0]]
		p.waiting = append(p.waiting, j)
	}
}

// fillDeclined handles a member's notice that it has dropped its incomplete replica. A
// member whose fill has not begun repeats the notice when it does.
func (c *Core) fillDeclined(j *job, from uint16) {
	switch i := slices.Index(j.delayed, from); {
	case j.stage == waiting && i >= 0:
		c.countWaiting(j, -1)
		j.delayed = slices.Delete(j.delayed, i, i+1)
		j.declined = append(j.declined, from)
		c.countWaiting(j, 1)
	case j.stage == filling && j.leg.to == from && slices.Contains(c.active, j):
		j.declined = append(j.declined, from)
		if e := c.reads[j.leg.read]; e != nil {
			delete(c.reads, j.leg.read)
			c.legReads--
			c.limit.take(-e.bytes)
		}
		j.request, j.timer = nil, cluster.Never
		c.busy = true
		c.endLeg(j)
	}
}
