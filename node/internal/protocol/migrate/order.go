package migrate

import (
	"cmp"
	"slices"

	"headroom/node/partition"
)

// enqueue orders the jobs. Partitions with the fewest Full replicas come first, because another
// crash would lose them. Among those, jobs that end in a handoff come first. Jobs that only compare
// replicas precede all others; see requeue.
func (c *Core) enqueue(jobs []*job) {
	slices.SortFunc(jobs, func(a, b *job) int {
		return cmp.Or(
			cmp.Compare(fullReplicas(a.part), fullReplicas(b.part)),
			cmp.Compare(b2i(a.part.Final == c.self), b2i(b.part.Final == c.self)),
			cmp.Compare(a.pid, b.pid),
		)
	})
	c.initialJobs = len(jobs)
	for _, first := range []bool{true, false} {
		for i, j := range jobs {
			if j.comparesOnly() != first {
				continue
			}
			j.order = i
			if !first {
				j.order += c.initialJobs
			}
			p := &c.peers[j.targets[0]]
			p.waiting = append(p.waiting, j)
		}
	}
}

// requeue gives j its normal priority once its comparison is done. Comparisons run before all
// fills, which may take hours, because every client request must query the other replicas until
// then.
func (c *Core) requeue(j *job) {
	c.deactivate(j)
	j.order += c.initialJobs
	c.queue(j)
}

// queue queues j until admit begins its stage.
func (c *Core) queue(j *job) {
	p := &c.peers[j.targets[0]]
	at, _ := slices.BinarySearchFunc(p.waiting, j.order, compareOrder)
	p.waiting = slices.Insert(p.waiting, at, j)
	c.busy = true
}

func compareOrder(j *job, order int) int { return cmp.Compare(j.order, order) }

func fullReplicas(p *partition.Part) int { return len(p.WriteSet) - len(p.Fill) }

func b2i(b bool) int {
	if b {
		return 1
	}
	return 0
}

// admit starts the most urgent queued job whose peer has a free slot. It returns the cost of that,
// or zero if there is no such job. It skips peers that have not committed the View yet, because
// they would not respond.
func (c *Core) admit() int {
	if len(c.active) >= c.cfg.MaxActive {
		return 0
	}
	var best *peer
	for i := range c.peers {
		p := &c.peers[i]
		ready := c.confirmed[i] || uint16(i) == c.self || c.cfg.Strong
		if !ready || len(p.waiting) == 0 || p.active >= activePerPeer {
			continue
		}
		if best == nil || p.waiting[0].order < best.waiting[0].order {
			best = p
		}
	}
	if best == nil {
		return 0
	}
	j := best.waiting[0]
	best.waiting = best.waiting[1:]
	at, _ := slices.BinarySearchFunc(c.active, j.order, compareOrder)
	c.active = slices.Insert(c.active, at, j)
	c.beginStage(j)
	return jobCost
}

// retire frees the migration slot of j, which has only StepKeep and StepAllDone left to send.
func (c *Core) retire(j *job) {
	c.deactivate(j)
	if !slices.Contains(c.ending, j) {
		c.ending = append(c.ending, j)
	}
}

func (c *Core) deactivate(j *job) {
	if i := slices.Index(c.active, j); i >= 0 {
		c.active = slices.Delete(c.active, i, i+1)
	}
}
