// Package evict frees space in a namespace by removing records before they expire. It never removes
// a record without a TTL.
//
// A node whose usage exceeds the threshold chooses a cutoff from a sample of its index (plan.go),
// and spreads it to the other members (exchange.go). The cutoff makes records expire early on all
// nodes, and each node then sweeps its own replicas. An evicted record leaves a tombstone only
// where an expired one would. Package member supplies the store and the network.
//
// Invariant: a node puts a cutoff in force only when every member of its View knows it, or will
// learn it by committing the View. The loss of that node therefore cannot undo an eviction.
//
// No type is safe for concurrent use. Start reading at Core.
package evict

import (
	"slices"
	"time"

	"headroom/node/cluster"
	"headroom/node/hlc"
	"headroom/node/internal/planted"
	"headroom/node/internal/protocol/migrate"
	"headroom/node/storage"
)

const (
	// targetShare is the share of the threshold down to which records are evicted, so that the next
	// cutoff is not needed immediately.
	targetShare = 0.98

	// minFillShare limits how much a node evicts at a time to make room for declined replicas.
	minFillShare = 0.5

	// sweepEntries is about how many index entries one call of Sweep visits.
	sweepEntries = 8192
	// replanAfter is the minimum time between two samples. replanStalled replaces it while eviction
	// is stalled.
	replanAfter   = 20 * time.Millisecond
	replanStalled = 250 * time.Millisecond
	// stallAfter is how long usage may exceed the threshold without anything being freed before
	// eviction counts as stalled. activeFor is how long it counts as active after freeing something.
	stallAfter = 5 * time.Second
	activeFor  = time.Minute

	// maxDeletes bounds the deletes that wait for their replicas. Only a cluster with members of an
	// older release evicts by deleting.
	maxDeletes = 256
)

// The delays between two steps.
const (
	sweepDelay    = time.Millisecond      // during a sweep; one step takes about 0.4 ms
	exchangeDelay = 5 * time.Millisecond  // while a cutoff waits for the other members
	PollDelay     = 20 * time.Millisecond // while this node or another member may need to evict
	IdleDelay     = time.Second           // in a namespace that does not evict
)

// Core decides when and how much one node evicts from one namespace. The zero value is ready to use.
//
// The caller runs it in steps. A step calls Watch or Disable, then Enforce with the cutoffs that the
// Exchange has put in force, then Sweep, and finally waits for Delay.
type Core struct {
	// threshold is Load.Threshold of the current step, or zero after Disable.
	threshold int
	// urgent is set if writes were about to stop in the current step.
	urgent bool

	// swept is the cutoffs that were in force when the latest sweep began. The sweep visits the
	// partitions in a cycle: next is the next one, and left counts those still to visit.
	swept      storage.Cutoffs
	next, left int
	// deleting holds the cutoffs whose records the sweep deletes one at a time, because a member
	// does not support cutoffs. It is nil otherwise.
	deleting storage.Cutoffs
	// planAt is the earliest time for the next sample.
	planAt cluster.Instant
	// refusals is storage.Usage.Refusals at the latest sample.
	refusals uint64
	// progress is the value of Load.Reclaimed at progressAt, which is the last time at which that
	// value had changed or the usage was below the threshold.
	progress   uint64
	progressAt cluster.Instant
	// activeUntil is when eviction stops counting as active, unless more is evicted.
	activeUntil cluster.Instant
	// fillLimit is the share of the capacity above which this node evicts to make room for
	// replicas. It is zero, except from when the node declines a replica for lack of space until
	// all its replicas are complete.
	fillLimit float64
	// unreachable is set if, at the latest sample, no cutoff could bring the usage below the threshold.
	unreachable bool
	stalled     bool // see Stalled
}

// Active reports whether records were evicted within the last minute.
func (c *Core) Active(now cluster.Instant) bool { return now < c.activeUntil }

// Stalled reports whether the usage exceeds the threshold and eviction cannot bring it back.
func (c *Core) Stalled() bool { return c.stalled }

// Pause replaces a whole step while the node has no View. That time does not count towards a stall.
func (c *Core) Pause(now cluster.Instant) { c.progressAt = now }

// Disable replaces Watch on a node that only follows the evictions of other members.
func (c *Core) Disable(now cluster.Instant) {
	c.progressAt = now
	c.threshold = 0
	c.urgent = false
	c.stalled = false
}

// Fills describes a node's replicas, for SetFills.
type Fills struct {
	Held     int  // replicas with records
	Missing  int  // replicas that are assigned to the node and absent
	Declined bool // the node has declined a replica for lack of space
	Filling  bool // a replica is incomplete
}

// IsFreeingSpace reports whether the threshold is lowered to make room for replicas.
func (c *Core) IsFreeingSpace() bool { return c.fillLimit != 0 }

// SetFills lowers the threshold so that the replicas that this node has declined would fit too. Call
// it before Watch if the node has declined a replica, or if IsFreeingSpace is true.
func (c *Core) SetFills(f Fills) {
	c.fillLimit = 0
	if f.Declined || f.Filling {
		c.fillLimit = migrate.RefillBelow * max(float64(f.Held)/float64(max(f.Held+f.Missing, 1)), minFillShare)
	}
}

// Load is the input of Watch.
type Load struct {
	// Threshold is the usage above which the node evicts, in percent of each resource. It is positive.
	Threshold int
	// Usages describes the memory and each device. Watch modifies the slice.
	Usages []storage.Usage
	// Reclaimed counts the index entries that eviction has removed or reduced to a tombstone.
	Reclaimed uint64
	// Deletes is the number of deletes that Replicas.Free has started and that wait for their reply.
	Deletes int
}

// Sample is what a cutoff is chosen from.
type Sample struct {
	Known   storage.Cutoffs // the cutoffs that are in force or proposed
	Entries []Entry         // a uniform sample of up to SampleSize index entries
	NowMS   int64           // the node time
	SafeMS  int64           // a time that has certainly passed
	// ByDeleting is set if a member does not support cutoffs, so that records must be deleted.
	ByDeleting bool
}

// Watch compares the usage with the threshold. If a resource is above it and a new cutoff is due, it
// calls sample. It returns the cutoffs to pass to Exchange.Propose, which are usually none.
func (c *Core) Watch(now cluster.Instant, l Load, sample func() Sample) (proposal storage.Cutoffs) {
	c.threshold = l.Threshold
	c.urgent = false
	short := slices.DeleteFunc(l.Usages, func(u storage.Usage) bool {
		threshold, halfway := c.limits(&u)
		c.urgent = c.urgent || float64(u.Used) > halfway
		return float64(u.Used) <= threshold
	})
	if len(short) == 0 || l.Reclaimed != c.progress {
		c.progress, c.progressAt = l.Reclaimed, now
	}
	if len(short) > 0 && now >= c.planAt && c.deleting == nil && l.Deletes == 0 {
		proposal = c.chooseCutoffs(now, sample(), short)
	}
	c.unreachable = c.unreachable && len(short) > 0
	c.stalled = c.unreachable || now.Sub(c.progressAt) > stallAfter
	return proposal
}

// limits returns the bytes in use at which eviction starts, and the point halfway from there to
// stop-writes.
func (c *Core) limits(u *storage.Usage) (threshold, halfway float64) {
	threshold = float64(u.Capacity) * float64(c.threshold) / float64(u.StopPct)
	halfway = (threshold + float64(u.Capacity)) / 2
	if c.fillLimit > 0 {
		threshold = min(threshold, float64(u.Capacity)*c.fillLimit)
	}
	if u.Refusals > c.refusals { // memory is fragmented, so writes fail at the present usage
		below := float64(u.Used) * (1 + targetShare) / 2
		return min(threshold, below), min(halfway, below)
	}
	return threshold, halfway
}

// chooseCutoffs returns cutoffs that bring each of the resources below its threshold. If the records
// must be deleted instead, it starts a sweep that does so, and returns nil.
//
// If too little is evictable, evicting would only empty the cache. It then evicts just enough to
// keep writes from stopping, or nothing if even that is impossible.
func (c *Core) chooseCutoffs(now cluster.Instant, s Sample, short []storage.Usage) storage.Cutoffs {
	p := planner{sample: s.Entries, present: hlc.Stamp(s.NowMS) << 16}
	for _, p.before = range p.bounds(hlc.Stamp(s.SafeMS) << 16) {
		p.known = s.Known
		c.unreachable = false
		for i := range short {
			u := &short[i]
			threshold, halfway := c.limits(u)
			p.cost = u.Cost
			if !p.reach(u.Used, threshold) {
				c.unreachable = true
				p.reach(u.Used, halfway)
			}
		}
		if !c.unreachable {
			break
		}
	}
	for i := range short {
		c.refusals = max(c.refusals, short[i].Refusals)
	}
	c.planAt = now.Add(replanAfter)
	if c.unreachable || c.stalled {
		c.planAt = now.Add(replanStalled)
	}
	byDeleting := s.ByDeleting || planted.Is(planted.EvictionLeavesTombstones)
	freed, _ := p.effect(p.known)
	switch {
	case byDeleting && !s.Known.Includes(p.known):
		c.deleting = p.known
		c.left = cluster.Partitions
	case freed > 0 && c.left == 0: // evicted records may also have arrived after the last sweep
		c.left = cluster.Partitions
	}
	if byDeleting {
		return nil
	}
	return p.known
}

// Enforce starts a new sweep if the cutoffs in force have changed. It reports whether a sweep is in
// progress.
func (c *Core) Enforce(inForce storage.Cutoffs) (sweeping bool) {
	if !slices.Equal(inForce, c.swept) {
		c.swept = inForce
		c.left = cluster.Partitions
	}
	return c.left > 0
}

// Replicas gives Sweep access to a node's partitions.
type Replicas interface {
	// Entries returns the number of records and tombstones in a partition.
	Entries(pid int) int64
	// Free removes the evicted records of a partition. If this node is the master, it also starts to
	// delete the records that deleting evicts. It returns the number of records in both groups.
	Free(pid int, deleting storage.Cutoffs) int
	// Deletes returns the number of deletes that wait for their reply.
	Deletes() int
}

// Sweep frees the evicted records of the next partitions. Call it if Enforce has returned true.
func (c *Core) Sweep(now cluster.Instant, r Replicas) {
	for work := int64(0); c.left > 0 && work < sweepEntries && r.Deletes() < maxDeletes; c.left-- {
		pid := c.next
		c.next = (pid + 1) % cluster.Partitions
		entries := r.Entries(pid)
		work += 1 + entries
		if entries > 0 && r.Free(pid, c.deleting) > 0 {
			c.activeUntil = now.Add(activeFor)
		}
	}
	if c.left == 0 {
		c.deleting = nil
	}
}

// Delay returns the time until the next step. waiting is Round.Waiting of this step, and
// hasThreshold is set if the node is configured to evict.
func (c *Core) Delay(waiting, hasThreshold bool) time.Duration {
	switch {
	case c.left > 0 && c.urgent && c.deleting == nil:
		return sweepDelay / 10
	case c.left > 0:
		return sweepDelay
	case waiting:
		return exchangeDelay
	case hasThreshold || len(c.swept) > 0:
		return PollDelay
	}
	return IdleDelay
}
