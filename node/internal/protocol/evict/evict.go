// Package evict frees space in a namespace by removing records before they expire. By default it removes the records
// closest to expiry, and never one without a TTL. The LRU policy removes the records that were written first, with or without
// a TTL, after package reclaim has renewed those that clients have read (horizon.go).
//
// # Cutoffs
//
// A node cannot simply remove records, because another replica or a scan of its device would bring them back, perhaps
// in an older version. A tombstone for each record would keep its index entry. The members therefore agree on a
// cutoff ([storage.Cutoff]), a pair of an expiry and a write time. Every version that it covers counts as expired,
// wherever it turns up. For example, with the cutoff (expiry 12:00, written before 10:00):
//
//	written  expires
//	09:00    11:00    evicted
//	09:00    13:00    kept: it expires later
//	09:00    never    kept
//	10:05    11:00    kept: the cutoff does not apply to later writes
//
// A cutoff goes through these steps, for which package member supplies the store and the network:
//
//  1. A node whose usage exceeds the threshold samples 8,192 entries of its index. It chooses the smallest cutoff
//     that brings the usage to 98 % of the threshold (plan.go).
//  2. It spreads the cutoff to the other members, and puts it in force when all know it (exchange.go).
//  3. Each node sweeps its own replicas, and stores the cutoff before it reuses a device block. An evicted record
//     leaves a tombstone only where an expired one would.
//
// New writes get timestamps above all cutoffs, so an earlier cutoff never evicts a restored record or a write on a
// node with a slow clock.
//
// Invariant: a node puts a cutoff in force only when every member of its View knows it, or will learn it by
// committing the View. The loss of that node therefore cannot undo an eviction.
//
// # LRU
//
// Under the LRU policy, a cutoff covers every version that was written before it, including tombstones. A second
// cutoff, the horizon, evicts nothing and covers the oldest 10 % of the remaining bytes. A read marks the record's
// index entry. Before a member acknowledges a cutoff, its marked records before the horizon are renewed: their master
// stores and replicates them under a new version. This is the CLOCK algorithm:
//
//	               cutoff      horizon                 now
//	before   a  b*   |   c*  d    |   e  f*             |          * marked
//	after            |       d    |   e  f*             |  b  c
//
// A member stops waiting for its renewals when writes have lacked space for half a second. Marks are neither stored
// nor replicated. For 30 minutes after a view change, the records that earlier views have renewed count as marked. A
// renewal must not win against a write that its master has not seen; txn/renew.go and lineage/renewal.go ensure that.
//
// No type is safe for concurrent use. Start reading at Core.
package evict

import (
	"cmp"
	"slices"
	"time"

	"headroom/node/cluster"
	"headroom/node/hlc"
	"headroom/node/internal/protocol/migrate"
	"headroom/node/storage"
)

const (
	// targetShareOfThreshold is the usage that eviction aims for, as a share of the threshold. It is below 1,
	// so that the next cutoff is not needed immediately.
	targetShareOfThreshold = 0.98

	// minRefillLimitShare limits eviction that frees space for replicas that the node has declined for lack of space.
	// The node lowers its usage limit to no less than this share of migrate.RefillUsageLimit.
	minRefillLimitShare = 0.5

	// maxShrinkFactor is the factor by which a node may shrink the namespace if another member could hold that many
	// times more records. A node that would have to evict more probably has a mistyped setting, and suspends eviction;
	// see Core.IsSuspended.
	maxShrinkFactor = 2
	// suspendedLimitShare is the share of the capacity above which a node that has suspended eviction (Core.IsSuspended)
	// still evicts, so that writes continue.
	suspendedLimitShare = 0.95

	// entriesPerSweep is about how many index entries one call of Sweep visits.
	entriesPerSweep = 8192
	// replanInterval is the minimum time between two samples of the index. While eviction is stalled,
	// stalledReplanInterval applies instead.
	replanInterval        = 20 * time.Millisecond
	stalledReplanInterval = 250 * time.Millisecond
	// stallTimeout is how long usage may exceed the threshold without anything being freed before eviction
	// counts as stalled. activePeriod is how long eviction counts as active after it has freed a record.
	stallTimeout = 5 * time.Second
	activePeriod = time.Minute
)

// AbsenceWait is how long a cache waits for an absent node before it discards records because of that absence. It covers a
// reboot.
const AbsenceWait = 5 * time.Minute

// The delays between two steps of a Core. NextStepDelay chooses one of them.
const (
	sweepDelay    = time.Millisecond      // used during a sweep; one step takes about 0.4 ms
	exchangeDelay = 5 * time.Millisecond  // used while some member has not acknowledged a proposed cutoff
	PollDelay     = 20 * time.Millisecond // used while this node or another member may need to evict
	IdleDelay     = time.Second           // used in a namespace that does not evict
)

// Core decides when and how much one node evicts from one namespace. The zero value is ready to use.
//
// The caller runs it in steps. A step calls CheckUsage or Disable, then EnforceCutoffs with the cutoffs that the
// Exchange has put in force, then Sweep, and finally waits for NextStepDelay.
type Core struct {
	// thresholdPct is the usage in percent above which the current step evicts, or zero after Disable.
	thresholdPct int
	// nearStopWrites is set if writes were about to stop in the current step.
	nearStopWrites bool

	// sweepCutoffs holds the cutoffs that were in force when the latest sweep began. The sweep visits the
	// partitions in a cycle: it continues at nextPartition, and has partitionsLeft still to visit.
	sweepCutoffs                  storage.Cutoffs
	nextPartition, partitionsLeft int
	// nextSampleAt is the earliest time at which the index is sampled again.
	nextSampleAt cluster.Instant
	// lastReclaimed is the value of Load.ReclaimedEntries at lastProgressAt. lastProgressAt is the last time at which
	// that value changed or the usage was below the threshold.
	lastReclaimed  uint64
	lastProgressAt cluster.Instant
	// activeUntil is when eviction stops counting as active, unless more is evicted.
	activeUntil cluster.Instant
	// usageLimitForFills is the share of the capacity above which this node evicts to free space for
	// replicas. It is set when the node declines a replica for lack of space, and stays set until all its
	// replicas are complete.
	// Otherwise it is zero.
	usageLimitForFills float64
	// targetUnreachable is set if, at the latest sample, no cutoff could bring the usage below the threshold.
	targetUnreachable bool
	stalled           bool // the usage exceeds the threshold, and eviction cannot lower it enough
	suspended         bool // see IsSuspended
}

// Active reports whether records were evicted within the last minute.
func (c *Core) Active(now cluster.Instant) bool { return now < c.activeUntil }

// Stalled reports whether the usage exceeds the threshold and eviction cannot bring it back.
func (c *Core) Stalled() bool { return c.stalled }

// IsSuspended reports whether the node has suspended eviction, because its threshold is probably misconfigured. That is
// the case if the threshold is far below the usage, and another member has far more capacity or is absent. The node
// may still evict just enough to keep accepting writes. It is also the case with Sample.IsOverruled.
func (c *Core) IsSuspended() bool { return c.suspended }

// SkipStep is called instead of a whole step while the node has no View. Time without a View does not count
// towards a stall.
func (c *Core) SkipStep(now cluster.Instant) { c.lastProgressAt = now }

// Disable is called instead of CheckUsage on a node that only follows the evictions of other members.
func (c *Core) Disable(now cluster.Instant) {
	c.lastProgressAt = now
	c.thresholdPct = 0
	c.nearStopWrites = false
	c.stalled, c.suspended = false, false
}

// ReplicaCounts describes how many of its assigned replicas a node has and lacks, for SetReplicaCounts.
type ReplicaCounts struct {
	NonEmpty int  // replicas with records
	Missing  int  // replicas that are assigned to the node and absent
	Declined bool // the node has declined a replica for lack of space
	Filling  bool // a replica is incomplete
	// Complete counts the complete replicas with records, and Incomplete the assigned replicas that are not complete.
	Complete, Incomplete int
}

// IsFreeingSpace reports whether the threshold is lowered to free space for replicas.
func (c *Core) IsFreeingSpace() bool { return c.usageLimitForFills != 0 }

// SetReplicaCounts lowers the threshold so that the replicas that this node has declined would fit too. Call
// it before CheckUsage if the node has declined a replica, or if IsFreeingSpace is true.
func (c *Core) SetReplicaCounts(counts ReplicaCounts) {
	c.usageLimitForFills = 0
	if counts.Declined || counts.Filling {
		// The present replicas may use only their proportional part of the limit, which leaves the rest for the
		// missing ones.
		presentShare := float64(counts.NonEmpty) / float64(max(counts.NonEmpty+counts.Missing, 1))
		c.usageLimitForFills = migrate.RefillUsageLimit * max(presentShare, minRefillLimitShare)
	}
}

// Load describes a namespace's storage usage and the progress of eviction, for CheckUsage.
type Load struct {
	// ThresholdPct is the usage above which the node evicts, in percent of each resource. It is positive.
	ThresholdPct int
	// Usages describes the memory and each device. CheckUsage modifies the slice.
	Usages []storage.Usage
	// ReclaimedEntries counts the index entries that eviction has removed or reduced to a tombstone.
	ReclaimedEntries uint64
	// Records is the number of records on this node.
	Records int64
	// HasExpired is set while expired records are being removed. No cutoff is chosen until they are gone.
	HasExpired bool
	// OthersCapacity is Exchange.LargestCapacity. It may be nil if there is no other member.
	OthersCapacity func() uint64
}

// Capacity estimates how many records the node holds when it starts to evict. It is zero if the node has no records.
func (l Load) Capacity() uint64 {
	// growth is the factor by which the usage can grow until the first resource reaches its threshold. The initial
	// value applies if there is no limit.
	growth := float64(1 << 20)
	for _, u := range l.Usages {
		threshold := thresholdBytes(&u, cmp.Or(l.ThresholdPct, u.StopPct))
		growth = min(growth, threshold/float64(max(u.Used, 1)))
	}
	return uint64(growth * float64(max(l.Records, 0)))
}

// SpareLimit returns the usage, as a share of the capacity, up to which the node can take additional replicas without
// evicting. It is below the usage that an eviction leaves, so a full cache takes none.
func (l Load) SpareLimit() float64 {
	const shareOfThreshold = 0.95
	limit := migrate.StandInUsageLimit
	for _, u := range l.Usages {
		limit = min(limit, shareOfThreshold*float64(l.ThresholdPct)/float64(u.StopPct))
	}
	return limit
}

// thresholdBytes converts a percentage of a resource to bytes. u.Capacity corresponds to u.StopPct percent, not to
// 100.
func thresholdBytes(u *storage.Usage, pct int) float64 {
	return float64(u.Capacity) * float64(pct) / float64(u.StopPct)
}

// Sample holds the inputs for choosing a cutoff.
type Sample struct {
	KnownCutoffs  storage.Cutoffs // the cutoffs that are in force or proposed
	Entries       []Entry         // a uniform sample of up to SampleSize index entries
	NowMS         int64           // the node time
	SafeMS        int64           // the safe time: a time that has passed even if the clock is ahead
	LRU           bool            // see ReportedCutoffs.LRU
	ReplicaCounts ReplicaCounts
	// HasAbsentMembers is set while a former member may return. Its capacity is unknown, and may be far larger.
	HasAbsentMembers bool
	// IsOverruled is set if most members have no threshold, so that this node must not evict.
	IsOverruled bool
	// Yield, if not nil, is called between the steps of choosing a cutoff, which takes milliseconds in all.
	Yield func()
}

// CheckUsage compares the usage with the threshold. If a resource is above it and a new cutoff is due, it
// calls sample. It returns the cutoffs to pass to Exchange.Propose, which are usually none.
func (c *Core) CheckUsage(now cluster.Instant, l Load, sample func() Sample) (proposal storage.Cutoffs) {
	c.thresholdPct = l.ThresholdPct
	c.nearStopWrites = false
	capacity := l.Capacity() // before DeleteFunc changes l.Usages
	isSmall := func() bool { return l.OthersCapacity != nil && l.OthersCapacity() > maxShrinkFactor*capacity }

	// short lists the resources that are above the threshold.
	short := slices.DeleteFunc(l.Usages, func(u storage.Usage) bool {
		threshold, halfway := c.byteLimits(&u)
		c.nearStopWrites = c.nearStopWrites || float64(u.Used) > halfway
		return float64(u.Used) <= threshold
	})
	if len(short) == 0 || l.ReclaimedEntries != c.lastReclaimed {
		c.lastReclaimed = l.ReclaimedEntries
		c.lastProgressAt = now
	}

	switch {
	case len(short) == 0:
		c.targetUnreachable = false
		c.suspended = false
	case now >= c.nextSampleAt && !l.HasExpired:
		proposal = c.chooseCutoffs(now, sample(), short, isSmall)
	}

	c.stalled = c.targetUnreachable || now.Sub(c.lastProgressAt) > stallTimeout
	return proposal
}

// ExceedsThreshold reports whether a resource is above the threshold.
func (c *Core) ExceedsThreshold(l Load) bool {
	c.thresholdPct = l.ThresholdPct
	return slices.ContainsFunc(l.Usages, func(u storage.Usage) bool {
		threshold, _ := c.byteLimits(&u)
		return float64(u.Used) > threshold
	})
}

// byteLimits returns two levels of usage in bytes: the threshold at which eviction starts, and the level halfway
// between the threshold and stop-writes.
func (c *Core) byteLimits(u *storage.Usage) (threshold, halfway float64) {
	threshold = thresholdBytes(u, c.thresholdPct)
	halfway = (threshold + float64(u.Capacity)) / 2
	if c.usageLimitForFills > 0 {
		threshold = min(threshold, float64(u.Capacity)*c.usageLimitForFills)
	}
	return threshold, halfway
}

// chooseCutoffs returns cutoffs that bring each of the resources below its threshold.
//
// If too little is evictable, evicting would only empty the cache. The node then evicts just enough to keep writes from
// stopping, or nothing if even that is impossible. isSmall reports whether another member has far more capacity.
func (c *Core) chooseCutoffs(now cluster.Instant, s Sample, short []storage.Usage, isSmall func() bool) storage.Cutoffs {
	wasSuspended := c.suspended
	c.suspended = false

	p := cutoffPlanner{sample: s.Entries, lru: s.LRU, nowStamp: hlc.FromMillis(s.NowMS), yield: s.Yield}

	// Use the lowest bound with which eviction can free enough.
	for _, bound := range p.writeTimeBounds(hlc.FromMillis(s.SafeMS)) {
		p.writeTimeBound = bound
		p.knownCutoffs = s.KnownCutoffs
		c.targetUnreachable = false
		for i := range short {
			c.extendForResource(&p, &s, &short[i], isSmall)
		}
		if !c.targetUnreachable {
			break
		}
	}

	// On its first suspension, the node may only be waiting for the other members' capacities.
	staysSuspended := wasSuspended && c.suspended
	c.nextSampleAt = now.Add(replanInterval)
	if c.targetUnreachable || c.stalled || staysSuspended {
		c.nextSampleAt = now.Add(stalledReplanInterval)
	}

	// Evicted records may also have arrived after the last sweep.
	if freed, _ := p.estimateFreedShare(p.knownCutoffs); freed > 0 && c.partitionsLeft == 0 {
		c.partitionsLeft = cluster.Partitions
	}

	if s.LRU && !s.KnownCutoffs.Includes(p.knownCutoffs) {
		return p.withHorizon()
	}
	return p.knownCutoffs
}

// extendForResource extends p's cutoffs for one resource. It sets c.suspended and c.targetUnreachable if they apply.
func (c *Core) extendForResource(p *cutoffPlanner, s *Sample, u *storage.Usage, isSmall func() bool) {
	threshold, halfway := c.byteLimits(u)
	p.recordCost = u.Cost
	if s.IsOverruled {
		c.suspended = true
		return
	}

	// need estimates the usage once all assigned replicas are complete.
	growth := float64(s.ReplicaCounts.Incomplete) / float64(max(s.ReplicaCounts.Complete, 1))
	need := float64(u.Used) * (1 + growth)
	tooMuch := maxShrinkFactor * thresholdBytes(u, c.thresholdPct)
	undersized := need > tooMuch && isSmall()
	mayBeUndersized := float64(u.Used) > tooMuch && s.HasAbsentMembers
	if undersized || mayBeUndersized {
		c.suspended = true
		if need > thresholdBytes(u, 100) { // writes cannot have caused this usage
			return
		}
		threshold = suspendedLimitShare * float64(u.Capacity)
		halfway = threshold
	}

	if !p.extendToLimit(u.Used, threshold) {
		c.targetUnreachable = true
		p.extendToLimit(u.Used, halfway)
	}
}

// EnforceCutoffs starts a new sweep if the cutoffs in force have changed. It reports whether a sweep is in
// progress.
func (c *Core) EnforceCutoffs(inForce storage.Cutoffs) (sweeping bool) {
	if !slices.Equal(inForce, c.sweepCutoffs) {
		c.sweepCutoffs = inForce
		c.partitionsLeft = cluster.Partitions
	}
	return c.partitionsLeft > 0
}

// Replicas gives Sweep access to a node's partitions.
type Replicas interface {
	// EntryCount returns the number of records and tombstones in a partition.
	EntryCount(pid int) int64
	// FreeEvicted removes the evicted records of a partition, and returns their number.
	FreeEvicted(pid int) int
}

// Sweep frees the evicted records of the next partitions. Call it if EnforceCutoffs has returned true.
func (c *Core) Sweep(now cluster.Instant, r Replicas) {
	var work int64
	for c.partitionsLeft > 0 && work < entriesPerSweep {
		pid := c.nextPartition
		c.nextPartition = (pid + 1) % cluster.Partitions
		entries := r.EntryCount(pid)
		work += 1 + entries // an empty partition counts as one entry
		if entries > 0 && r.FreeEvicted(pid) > 0 {
			c.activeUntil = now.Add(activePeriod)
		}
		c.partitionsLeft--
	}
}

// IsNearStopWrites reports whether the usage was past halfway from the threshold to stop-writes at the last CheckUsage.
func (c *Core) IsNearStopWrites() bool { return c.nearStopWrites }

// NextStepDelay returns the time until the next step. waiting is set if a member has yet to acknowledge a cutoff, and
// hasThreshold is set if the node is configured to evict.
func (c *Core) NextStepDelay(waiting, hasThreshold bool) time.Duration {
	switch {
	case c.partitionsLeft > 0 && c.nearStopWrites:
		return sweepDelay / 10
	case c.partitionsLeft > 0:
		return sweepDelay
	case waiting:
		return exchangeDelay
	case hasThreshold || len(c.sweepCutoffs) > 0:
		return PollDelay
	}
	return IdleDelay
}
