package member

import (
	"slices"
	"sync/atomic"
	"time"

	"headroom/node/cluster"
	"headroom/node/hlc"
	"headroom/node/internal/planted"
	"headroom/node/internal/protocol/migrate"
	"headroom/node/internal/protocol/txn"
	"headroom/node/lineage"
	"headroom/node/partition"
	"headroom/node/record"
	"headroom/node/storage"
	"headroom/node/wire"
)

const (
	// evictTarget is the share of the threshold down to which records are evicted, so that the next
	// cutoff is not needed immediately.
	evictTarget = 0.98

	// minFillShare limits how much a node evicts at a time to make room for declined replicas.
	minFillShare = 0.5

	// Step returns one of these delays.
	evictBusy = time.Millisecond      // during a sweep; one step takes about 0.4 ms
	evictWait = 5 * time.Millisecond  // while a cutoff waits for the other members
	evictPoll = 20 * time.Millisecond // while this node or another member may need to evict
	evictRest = time.Second           // in a namespace that does not evict

	// sweepEntries is about how many index entries one Step visits.
	sweepEntries = 8192
	// replanAfter is the minimum time between two samples. replanStalled replaces it while eviction
	// is stalled.
	replanAfter   = 20 * time.Millisecond
	replanStalled = 250 * time.Millisecond
	// stallAfter is how long usage may exceed the threshold without anything being freed before
	// eviction counts as stalled. activeFor is how long it counts as active after freeing something.
	stallAfter = 5 * time.Second
	activeFor  = time.Minute

	// maxEvictDeletes bounds the deletes that wait for their replicas, and evictDeadline is the
	// deadline of each. Only a cluster with members of an older release evicts by deleting.
	maxEvictDeletes = 256
	evictDeadline   = 2 * time.Second
)

// Eviction frees space in a namespace by removing records before they expire. It never removes a
// record without a TTL.
//
// A node whose usage exceeds the threshold chooses a cutoff from a sample of its index
// (evictplan.go), and spreads it to the other members (cutoffs.go). The cutoff makes records expire
// early on all nodes, and each node then sweeps its own replicas. An evicted record
// leaves a tombstone only where an expired one would.
//
// Calls of Step must not overlap. The other methods may be called from any goroutine.
type Eviction struct {
	s        *Space
	exchange cutoffExchange

	threshold atomic.Int32  // see SetThreshold
	evicted   atomic.Uint64 // see Evicted
	// reclaimed counts the index entries that eviction has removed or reduced to a tombstone.
	reclaimed atomic.Uint64
	deletes   atomic.Int64 // deletes that wait for their reply
	active    atomic.Bool  // see Active
	stalled   atomic.Bool  // see Stalled

	// The fields below belong to the caller of Step.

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
	// progress is the value of reclaimed at progressAt, which is the last time at which that
	// value had changed or the usage was below the threshold.
	progress   uint64
	progressAt cluster.Instant
	// activeUntil is when active is cleared, unless more is evicted.
	activeUntil cluster.Instant
	// fillLimit is the share of the capacity above which this node evicts to make room for
	// replicas. It is zero, except from when the node declines a replica for lack of space until
	// all its replicas are complete.
	fillLimit float64
	// unreachable is set if, at the latest sample, no cutoff could bring the usage below the threshold.
	unreachable bool
}

// SetThreshold sets the usage above which this node evicts, in percent of the memory limit or of
// a device. With zero, the node only follows the evictions of other members.
func (e *Eviction) SetThreshold(pct int) { e.threshold.Store(int32(pct)) }

// Evicted returns the number of records that were evicted while this node was their master.
func (e *Eviction) Evicted() uint64 { return e.evicted.Load() }

// Active reports whether records were evicted within the last minute.
func (e *Eviction) Active() bool { return e.active.Load() }

// Stalled reports whether the usage exceeds the threshold and eviction cannot bring it back.
func (e *Eviction) Stalled() bool { return e.stalled.Load() }

// Floor implements txn.Evictions.
func (e *Eviction) Floor(expiry uint32) hlc.Stamp { return e.s.store.Cutoffs().Floor(expiry) }

// EvictsTombstones implements txn.Evictions. A linked cluster needs tombstones for all of
// keep-deletes, because it does not learn this cluster's cutoffs.
func (e *Eviction) EvictsTombstones() bool {
	c := e.s.Committed()
	return e.threshold.Load() > 0 && c != nil && !c.eviction.unsupported && !c.Policy.Shipped && !e.s.linked()
}

// Step does a bounded amount of work, and returns the delay until the next call. It must be called
// on every member, even on one without a threshold, because a cutoff needs all members' replies.
func (e *Eviction) Step() time.Duration {
	s := e.s
	now := s.n.Now()
	c := s.Committed()
	if s.votes != nil {
		return evictRest
	}
	if c == nil || s.n.frozen.Load() {
		e.progressAt = now.Mono
		return evictPoll
	}
	// If a member ships the namespace, it would ship evictions as deletes.
	urgent := false
	if e.threshold.Load() > 0 && !c.Policy.Shipped {
		urgent = e.watchUsage(now, c)
	} else {
		e.progressAt = now.Mono
		e.stalled.Store(false)
	}
	waiting := e.spread(now.Mono)
	if inForce := s.store.Cutoffs(); !slices.Equal(inForce, e.swept) {
		e.swept = inForce
		e.left = cluster.Partitions
	}
	e.sweep(now)
	e.active.Store(now.Mono < e.activeUntil)
	switch {
	case e.left > 0 && urgent && e.deleting == nil:
		return evictBusy / 10
	case e.left > 0:
		return evictBusy
	case waiting:
		return evictWait
	case e.threshold.Load() > 0 || len(e.swept) > 0:
		return evictPoll
	}
	return evictRest
}

// limits returns the bytes in use at which eviction starts, and the point halfway from there to
// stop-writes.
func (e *Eviction) limits(u *storage.Usage) (threshold, halfway float64) {
	threshold = float64(u.Capacity) * float64(e.threshold.Load()) / float64(u.StopPct)
	halfway = (threshold + float64(u.Capacity)) / 2
	if e.fillLimit > 0 {
		threshold = min(threshold, float64(u.Capacity)*e.fillLimit)
	}
	if u.Refusals > e.refusals { // memory is fragmented, so writes fail at the present usage
		below := float64(u.Used) * (1 + evictTarget) / 2
		return min(threshold, below), min(halfway, below)
	}
	return threshold, halfway
}

// watchUsage evicts if a resource is above the threshold, and updates stalled. It reports whether
// writes are about to stop.
func (e *Eviction) watchUsage(now txn.Now, c *Committed) (urgent bool) {
	e.updateFillLimit(c)
	short := slices.DeleteFunc(e.s.store.Usages(), func(u storage.Usage) bool {
		threshold, halfway := e.limits(&u)
		urgent = urgent || float64(u.Used) > halfway
		return float64(u.Used) <= threshold
	})
	if n := e.reclaimed.Load(); len(short) == 0 || n != e.progress {
		e.progress, e.progressAt = n, now.Mono
	}
	if len(short) > 0 && now.Mono >= e.planAt && e.deleting == nil && e.deletes.Load() == 0 {
		e.evict(now, c, short)
	}
	e.unreachable = e.unreachable && len(short) > 0
	e.stalled.Store(e.unreachable || now.Mono.Sub(e.progressAt) > stallAfter)
	return urgent
}

// updateFillLimit sets fillLimit so that the replicas that this node has declined would fit too.
func (e *Eviction) updateFillLimit(c *Committed) {
	declined := e.s.declined.Load()
	if !declined && e.fillLimit == 0 {
		return
	}
	self := uint16(c.View.Index(e.s.n.id))
	var held, missing float64 // replicas with records, and replicas that are assigned here and absent
	filling := false
	e.s.Copies(func(r *partition.Report) {
		for pid, k := range &r.Copies {
			filling = filling || k.State == lineage.Subset
			if k.State == lineage.None && slices.Contains(c.Plan.Parts[pid].Replicas, self) {
				missing++
			} else if !e.s.store.Partition(pid).Empty() {
				held++
			}
		}
	})
	e.fillLimit = 0
	if declined || filling {
		e.fillLimit = migrate.RefillBelow * max(held/max(held+missing, 1), minFillShare)
	}
}

// evict proposes a cutoff that brings each of the resources below its threshold.
//
// If too little is evictable for that, evicting would only empty the cache. It then evicts just
// enough to keep writes from stopping, or nothing if even that is impossible.
func (e *Eviction) evict(now txn.Now, c *Committed, short []storage.Usage) {
	byDeleting := c.eviction.unsupported || planted.Is(planted.EvictionLeavesTombstones)
	known := e.knownCutoffs()
	p := evictionPlanner{sample: e.sample(c.eviction.unsupported), present: hlc.Stamp(now.WallMS) << 16}
	for _, p.before = range p.bounds(hlc.Stamp(e.s.n.SafeWallMS()) << 16) {
		p.known = known
		e.unreachable = false
		for i := range short {
			u := &short[i]
			threshold, halfway := e.limits(u)
			p.cost = u.Cost
			if !p.reach(u.Used, threshold) {
				e.unreachable = true
				p.reach(u.Used, halfway)
			}
		}
		if !e.unreachable {
			break
		}
	}
	for i := range short {
		e.refusals = max(e.refusals, short[i].Refusals)
	}
	e.planAt = now.Mono.Add(replanAfter)
	if e.unreachable || e.stalled.Load() {
		e.planAt = now.Mono.Add(replanStalled)
	}
	freed, _ := p.effect(p.known)
	switch {
	case byDeleting && !known.Includes(p.known):
		e.deleting = p.known
		e.left = cluster.Partitions
	case freed > 0 && e.left == 0: // evicted records may also have arrived after the last sweep
		e.left = cluster.Partitions
	}
	if !byDeleting {
		e.propose(p.known)
	}
}

// reach extends p.known so that a resource with used bytes in use falls to limit or a little
// below, and reports whether that is possible.
func (p *evictionPlanner) reach(used int64, limit float64) bool {
	if freed, _ := p.effect(p.known); float64(used)*(1-freed) <= limit {
		return true
	}
	for _, target := range [...]float64{evictTarget * limit, limit} {
		if c, ok := p.plan(1 - target/float64(used)); ok {
			p.known = c
			return true
		}
	}
	return false
}

// sample returns a uniform sample of the index. With byDeleting, every record leaves a tombstone.
func (e *Eviction) sample(byDeleting bool) []sampledRecord {
	links := e.s.expiryLinks()
	list := make([]sampledRecord, 0, evictSample)
	e.s.store.Sample(evictSample, func(m *record.Meta, size int) {
		list = append(list, sampledRecord{meta: *m, size: size, keepsEntry: byDeleting || links.needsTombstone(m)})
	})
	return list
}

// sweep frees the evicted records of the next partitions.
func (e *Eviction) sweep(now txn.Now) {
	if e.left == 0 {
		return
	}
	s, links := e.s, e.s.expiryLinks()
	for work := int64(0); e.left > 0 && work < sweepEntries && e.deletes.Load() < maxEvictDeletes; e.left-- {
		pid := e.next
		e.next = (pid + 1) % cluster.Partitions
		st := s.store.Partition(pid)
		work += 1 + st.Records + st.Tombstones
		if st.Empty() {
			continue
		}
		removed, buried := s.reapEvicted(pid, uint32(now.WallMS/1000), links)
		if removed+buried+e.deleteEvicted(now, pid) > 0 {
			e.activeUntil = now.Mono.Add(activeFor)
		}
	}
	if e.left == 0 {
		e.deleting = nil
	}
}

// deleteEvicted deletes the records of a partition that e.deleting evicts, if this node is their
// master. It returns the number of deletes that it has started.
func (e *Eviction) deleteEvicted(now txn.Now, pid int) int {
	s := e.s
	if e.deleting == nil || !s.Serves(pid) {
		return 0
	}
	var victims []record.DigestVersion
	var cursor storage.Cursor
	for done := false; !done; {
		cursor, done = s.store.Each(pid, cursor, reapVisit, func(d *record.Digest, m *record.Meta) {
			if e.deleting.Evicts(m) && m.Live(uint32(now.WallMS/1000)) {
				victims = append(victims, record.DigestVersion{Digest: *d, Version: m.Version})
			}
		})
	}
	var backdate hlc.Stamp
	if s.linked() { // the tombstone must not win against a later version that is still to be shipped here
		backdate = s.backdate(0)
	}
	for _, v := range victims {
		e.deletes.Add(1)
		// With Forwarded, a node that has stopped being the master does not pass the delete on.
		s.request(&txn.Request{Request: wire.Request{Namespace: s.id, Digest: v.Digest}, Only: v.Version, Backdate: backdate,
			Kind: wire.KindDelete, From: txn.Origin{Conn: e}, Forwarded: true, Deadline: now.Mono.Add(evictDeadline)})
	}
	return len(victims)
}

// Replied implements Caller for the deletes of deleteEvicted.
func (e *Eviction) Replied(_ uint64, r *wire.Reply) {
	e.deletes.Add(-1)
	if r.Status == wire.StatusOK {
		e.evicted.Add(1)
		e.reclaimed.Add(1)
	}
}
