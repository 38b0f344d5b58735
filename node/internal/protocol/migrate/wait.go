package migrate

import (
	"cmp"
	"slices"

	"headroom/node/cluster"
	"headroom/node/partition"
)

// If a fill is delayed, or its receiver has declined it (space.go), the job finishes its other fills and then waits.
// The acting master keeps serving, and no member drops its replica. A delayed fill resumes in the same View, a declined
// one in the next. A partition is copied without delay if its only complete replica is on a node that is being stopped or
// quiesced.

// StandInFunc reports whether a member is a replica of a partition only because other nodes
// are absent.
type StandInFunc func(pid int, member uint16) bool

// SetStandIn sets the function that identifies, in the next View, the replicas that replace those of absent nodes. Nil
// means that there are none. Call it just before Commit.
func (c *Core) SetStandIn(f StandInFunc) { c.standIn = f }

func (c *Core) isStandIn(pid int, member uint16) bool {
	return c.standIn != nil && c.standIn(pid, member)
}

// DelayFills postpones the creation of replicas that replace those of an absent node until the given time. Commit
// selects the delayed fills, so a call after Commit changes only when they start.
func (c *Core) DelayFills(until cluster.Instant) {
	c.fillsDelayedUntil = until
	c.hasReadyWork = true
}

// delayedFills lists the replicas whose fill is postponed. No fill is postponed if only quiesced members,
// which are about to stop, have a complete replica.
func (c *Core) delayedFills(pid int) (list []uint16) {
	part := &c.plan.Partitions[pid]
	if c.now >= c.fillsDelayedUntil || !c.hasActiveReplica(part, part.ReplicasToFill) {
		return nil
	}
	for _, m := range part.ReplicasToFill {
		if c.isStandIn(pid, m) {
			list = append(list, m)
		}
	}
	return list
}

// hasActiveReplica reports whether a member that is not quiesced has a complete replica.
func (c *Core) hasActiveReplica(part *partition.PartitionPlan, incomplete []uint16) bool {
	return slices.ContainsFunc(part.WriteSet, func(m uint16) bool {
		return !c.view.Members[m].Quiesced && !slices.Contains(incomplete, m)
	})
}

// suspendJob makes j wait. A waiting job never reaches the handoff, so a quiesced master releases the partition in
// another way: it drains the partition and requests a new View, which selects another master.
func (c *Core) suspendJob(j *job) {
	if c.view.Members[c.selfIndex].Quiesced && c.hasActiveReplica(j.plan, j.targetMembers) {
		j.yieldsMastership = true
		if !c.cfg.Strong || c.openedView == c.view.Key { // otherwise Open drains the partition
			c.effects.Drain = append(c.effects.Drain, j.pid)
		}
	}
	c.freeSlot(j)
	c.setBytesLeft(j, 0)
	c.updateWaitingCounts(j, startsWaiting)
}

// These are the changes in the number of waiting jobs.
const (
	startsWaiting = 1
	stopsWaiting  = -1
)

// updateWaitingCounts updates the Progress counters when j starts or stops waiting.
func (c *Core) updateWaitingCounts(j *job, by int) {
	p := &c.progress
	p.PartitionsLeft -= by
	if len(j.delayedMembers) > 0 {
		p.Delayed += by
	}
	if len(j.declinedMembers) > 0 {
		p.NoSpace += by
	}
	completeReplicas := len(j.plan.WriteSet) - len(j.delayedMembers) - len(j.declinedMembers)
	if completeReplicas < len(j.plan.Replicas) {
		p.UnderReplicated += by
	}
}

// delayedFillsDueAt returns when the fill delay ends, or Never if no fill waits for it.
func (c *Core) delayedFillsDueAt() cluster.Instant {
	if c.progress.Delayed == 0 {
		return cluster.Never
	}
	return c.fillsDelayedUntil
}

// resumeDelayedFills queues the delayed fills behind all other jobs, the partitions with the
// fewest complete replicas first.
func (c *Core) resumeDelayedFills() {
	var due []*job
	for _, j := range &c.jobs {
		if j != nil && j.stage == stageWaiting && len(j.delayedMembers) > 0 {
			due = append(due, j)
		}
	}
	slices.SortStableFunc(due, func(a, b *job) int { return cmp.Compare(countFullReplicas(a.plan), countFullReplicas(b.plan)) })

	// Each job goes back to its filling stage. Its priority value exceeds all others, so appending keeps the queue sorted.
	for i, j := range due {
		c.updateWaitingCounts(j, stopsWaiting)
		j.stage = stageFilling
		j.targetMembers = j.delayedMembers
		j.targetIndex = 0
		j.delayedMembers = nil
		j.priority = 2*c.jobCountAtCommit + i
		c.setBytesLeft(j, j.replicaBytes*int64(len(j.targetMembers)))
		p := &c.peers[j.targetMembers[0]]
		p.queuedJobs = append(p.queuedJobs, j)
	}
}

// handleDeclinedFill handles a member's notice that it has dropped its incomplete replica. It ignores the
// notice unless the job is filling that member or waiting for its fill delay; the member sends the notice
// again when its fill begins.
func (c *Core) handleDeclinedFill(j *job, from uint16) {
	switch i := slices.Index(j.delayedMembers, from); {
	case j.stage == stageWaiting && i >= 0:
		c.updateWaitingCounts(j, stopsWaiting)
		j.delayedMembers = slices.Delete(j.delayedMembers, i, i+1)
		j.declinedMembers = append(j.declinedMembers, from)
		c.updateWaitingCounts(j, startsWaiting)
	case j.stage == stageFilling && j.transfer.targetMember == from && slices.Contains(c.activeJobs, j):
		j.declinedMembers = append(j.declinedMembers, from)

		// Cancel the read in flight, or its result would be applied to the job's next transfer.
		if read := c.reads[j.transfer.readID]; read != nil {
			delete(c.reads, j.transfer.readID)
			c.transferReadCount--
			c.rateLimiter.take(-read.chargedBytes)
		}

		j.request = nil
		j.retryAt = cluster.Never
		c.hasReadyWork = true
		c.endTransfer(j)
	}
}
