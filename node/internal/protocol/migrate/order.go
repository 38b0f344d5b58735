package migrate

import (
	"cmp"
	"slices"

	"headroom/node/partition"
)

// queueInitialJobs orders the jobs. Partitions with the fewest Full replicas come first, because another
// crash would lose them. Among those, jobs that end in a handoff come first. Jobs that only compare
// replicas precede all others; see requeueAfterComparison.
func (c *Core) queueInitialJobs(jobs []*job) {
	slices.SortFunc(jobs, func(a, b *job) int {
		return cmp.Or(
			cmp.Compare(countFullReplicas(a.plan), countFullReplicas(b.plan)),
			cmp.Compare(boolToInt(a.plan.FinalMaster == c.selfIndex), boolToInt(b.plan.FinalMaster == c.selfIndex)),
			cmp.Compare(a.pid, b.pid),
		)
	})

	// With n jobs, comparisons get priorities below n, other jobs below 2n, and resumeDelayedFills uses the rest.
	// Appending the comparisons first keeps each queue sorted.
	c.jobCountAtCommit = len(jobs)
	for _, comparisons := range []bool{true, false} {
		for i, j := range jobs {
			if j.comparesOnly() != comparisons {
				continue
			}
			j.priority = i
			if !comparisons {
				j.priority += c.jobCountAtCommit
			}
			p := &c.peers[j.targetMembers[0]]
			p.queuedJobs = append(p.queuedJobs, j)
		}
	}
}

// hasComparisonPriority reports whether j still has the high priority that queueInitialJobs gives to comparisons.
func (c *Core) hasComparisonPriority(j *job) bool { return j.priority < c.jobCountAtCommit }

// requeueAfterComparison gives j its normal priority once its comparison is done. Comparisons run before
// all fills, which may take hours, because every client request must query the other replicas until the
// comparison is done.
func (c *Core) requeueAfterComparison(j *job) {
	c.freeSlot(j)
	j.priority += c.jobCountAtCommit
	c.queueJob(j)
}

// queueJob queues j until startNextJob begins its stage.
func (c *Core) queueJob(j *job) {
	p := &c.peers[j.targetMembers[0]]
	at, _ := slices.BinarySearchFunc(p.queuedJobs, j.priority, comparePriority)
	p.queuedJobs = slices.Insert(p.queuedJobs, at, j)
	c.hasReadyWork = true
}

func comparePriority(j *job, order int) int { return cmp.Compare(j.priority, order) }

// countFullReplicas counts the members of the write set that need no fill.
func countFullReplicas(p *partition.PartitionPlan) int {
	return len(p.WriteSet) - len(p.ReplicasToFill)
}

func boolToInt(b bool) int {
	if b {
		return 1
	}
	return 0
}

// startNextJob starts the most urgent queued job whose peer has a free slot. It returns jobStartCost,
// or zero if there is no such job. It skips peers that have not committed the View yet, because
// they would not respond.
func (c *Core) startNextJob() int {
	if len(c.activeJobs) >= c.cfg.MaxActiveJobs || c.rateLimiter.includesOverhead && !c.rateLimiter.allows(c.now) {
		return 0
	}

	var best *peer
	for i := range c.peers {
		p := &c.peers[i]

		// With strong consistency, Open is called only after all members have committed.
		ready := c.memberCommitted[i] || uint16(i) == c.selfIndex || c.cfg.Strong
		if !ready || len(p.queuedJobs) == 0 || p.activeJobCount >= maxJobsPerPeer {
			continue
		}
		if best == nil || p.queuedJobs[0].priority < best.queuedJobs[0].priority {
			best = p
		}
	}
	if best == nil {
		return 0
	}

	if c.rateLimiter.includesOverhead {
		c.rateLimiter.take(jobOverheadBytes)
	}
	j := best.queuedJobs[0]
	best.queuedJobs = best.queuedJobs[1:]
	at, _ := slices.BinarySearchFunc(c.activeJobs, j.priority, comparePriority)
	c.activeJobs = slices.Insert(c.activeJobs, at, j)
	c.beginStage(j)
	return jobStartCost
}

// moveToEndingJobs frees the migration slot of j, which has only StepPersist and StepDropReplica left to send.
func (c *Core) moveToEndingJobs(j *job) {
	c.freeSlot(j)
	if !slices.Contains(c.endingJobs, j) {
		c.endingJobs = append(c.endingJobs, j)
	}
}

func (c *Core) freeSlot(j *job) {
	if i := slices.Index(c.activeJobs, j); i >= 0 {
		c.activeJobs = slices.Delete(c.activeJobs, i, i+1)
	}
}
