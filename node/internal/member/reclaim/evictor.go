package reclaim

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"headroom/node/cluster"
	"headroom/node/hlc"
	"headroom/node/internal/member/framing"
	"headroom/node/internal/planted"
	"headroom/node/internal/protocol/evict"
	"headroom/node/internal/protocol/migrate"
	"headroom/node/internal/protocol/txn"
	"headroom/node/internal/protocol/viewplan"
	"headroom/node/internal/protocol/xdr"
	"headroom/node/lineage"
	"headroom/node/partition"
	"headroom/node/record"
	"headroom/node/storage"
	"headroom/node/timer"
	"headroom/node/wire"
)

const (
	// requestTimeout is the deadline of a renewal.
	requestTimeout = 2 * time.Second
	// maxSpaceWait is below the default deadline, so that a client learns of a full namespace instead of timing out.
	maxSpaceWait = time.Second
	// expiredPerStep is about how many expired records a step removes. Finding one may take a whole index page, and renewals
	// advance only between the steps.
	expiredPerStep = 512
)

// Replicas is the state of a namespace's replicas that an Evictor depends on.
type Replicas interface {
	// CommittedPlan returns the namespace's state in the current View, or nil before the first.
	CommittedPlan() *viewplan.Namespace
	// WithReplicaStates calls f with the states of this node's replicas.
	WithReplicaStates(f func(r *partition.Report))
	// HasDeclinedReplicas reports whether this node has declined replicas in the current View.
	HasDeclinedReplicas() bool
	// IsXDRLinked reports whether the namespace ships to another cluster or accepts records from one.
	IsXDRLinked() bool
}

// Evictor evicts the records of a namespace that is too full. It runs package evict on the namespace's store, and
// agrees with the other members on the cutoffs, which define the evicted records (see storage.Cutoff).
//
// Calls of Step must not overlap. The other methods may be called from any goroutine.
type Evictor struct {
	Accesses AccessLog // the requests that this node has served

	cfg      *Config
	reaper   *Reaper
	replicas Replicas
	core     evict.Core // belongs to the caller of Step
	renewer  renewer
	// nextToReap is where freeExpired continues its cycle. It has reaped the reapedCount partitions before that one since
	// the Unix second cycleSecond.
	nextToReap, reapedCount int
	cycleSecond             uint32
	hasExpired              bool // the last Step has left the cycle unfinished

	mu       sync.Mutex // guards the three fields below; a leaf lock
	exchange evict.Exchange
	// spaceWaitEnd is when writes stop waiting for space, or zero before the first wait. reclaimedBeforeWait is the
	// value of Reaper.reclaimedEntries at the start of the wait. A new wait starts when that counter has grown.
	spaceWaitEnd        cluster.Instant
	reclaimedBeforeWait uint64

	thresholdPercent  atomic.Int32 // the usage above which this node evicts; see SetThreshold
	awaitsAbsentUntil atomic.Int64 // the cluster.Instant at which awaitsAbsentNode ends
	active            atomic.Bool  // records were evicted within the minute before the last Step
	stalled           atomic.Bool  // at the last Step, eviction could not bring the usage below the threshold
	suspended         atomic.Bool  // the result of evict.Core.IsSuspended at the last Step
}

// NewEvictor returns an Evictor without a threshold, which frees space through r.
func NewEvictor(r *Reaper, replicas Replicas) *Evictor {
	return &Evictor{cfg: &r.cfg, reaper: r, replicas: replicas, renewer: renewer{cfg: &r.cfg}}
}

// SetThreshold sets the usage above which this node evicts, in percent of the memory limit or of
// a device. With zero, the node only follows the evictions of other members.
func (e *Evictor) SetThreshold(pct int) { e.thresholdPercent.Store(int32(pct)) }

// HasThreshold reports whether this node is configured to evict.
func (e *Evictor) HasThreshold() bool { return e.thresholdPercent.Load() > 0 }

// EvictedRecords returns the number of records that were evicted while this node was their master.
func (e *Evictor) EvictedRecords() uint64 { return e.reaper.evictedRecords.Load() }

// Active reports whether records were evicted within the last minute.
func (e *Evictor) Active() bool { return e.active.Load() }

// Stalled reports whether the usage exceeds the threshold and eviction cannot bring it back.
func (e *Evictor) Stalled() bool { return e.stalled.Load() }

// IsSuspended reports whether the node does not evict, because its threshold is far below its usage and below another
// member's threshold.
func (e *Evictor) IsSuspended() bool { return e.suspended.Load() }

// MinUnevictedStamp implements txn.Evictions. It returns the lowest stamp that is not evicted at the given expiry.
func (e *Evictor) MinUnevictedStamp(expiry uint32) hlc.Stamp {
	return e.cfg.Store.Cutoffs().MinUnevictedStamp(expiry)
}

// EvictsTombstones implements txn.Evictions. It is false in a namespace with XDR links: an XDR cluster does not learn
// this cluster's cutoffs, so it needs the tombstones for the whole keep-deletes period.
func (e *Evictor) EvictsTombstones() bool {
	c := e.replicas.CommittedPlan()
	return e.thresholdPercent.Load() > 0 && c != nil && !c.Policy.ShippedByXDR && !e.replicas.IsXDRLinked()
}

// ExpectsSpace implements txn.Evictions. Writes wait for eviction until it has freed nothing for maxSpaceWait.
func (e *Evictor) ExpectsSpace(now cluster.Instant) bool {
	if !e.reaper.isLRU.Load() {
		return false
	}

	e.mu.Lock()
	defer e.mu.Unlock()
	if reclaimed := e.reaper.reclaimedEntries.Load(); e.spaceWaitEnd == 0 || reclaimed != e.reclaimedBeforeWait {
		e.reclaimedBeforeWait = reclaimed
		e.spaceWaitEnd = now.Add(maxSpaceWait)
	}
	return now < e.spaceWaitEnd
}

// Step does a bounded amount of work, and returns the delay until the next call. It must be called
// on every member, even on one without a threshold, because a cutoff needs all members' replies.
func (e *Evictor) Step() time.Duration {
	now := e.cfg.Node.Now()
	committed := e.replicas.CommittedPlan()
	if e.cfg.Namespace.IsStrong() {
		return evict.IdleDelay
	}
	if committed == nil || e.cfg.Node.IsFrozen() {
		e.core.SkipStep(now.Mono)
		return evict.PollDelay
	}

	threshold := int(e.thresholdPercent.Load())
	// A node evicts nothing if any member ships the namespace over XDR, because that member would ship the
	// evictions as deletes.
	if threshold > 0 && !committed.Policy.ShippedByXDR {
		if e.awaitsAbsentNode() {
			e.core.SetReplicaCounts(evict.ReplicaCounts{})
		} else if e.replicas.HasDeclinedReplicas() || e.core.IsFreeingSpace() {
			e.core.SetReplicaCounts(e.countReplicas(committed))
		}

		// Expired records go first, so that they never take the space of live ones.
		load := e.measureLoad(threshold)
		if e.core.ExceedsThreshold(load) {
			hasMore := e.freeExpired(now.UnixSeconds())
			load = e.measureLoad(threshold)
			load.HasExpired = hasMore
		}
		e.hasExpired = load.HasExpired
		sample := func() evict.Sample { return e.sampleIndex(now, committed) }
		e.proposeCutoffs(e.core.CheckUsage(now.Mono, load, sample))
	} else {
		e.hasExpired = false
		e.core.Disable(now.Mono)
	}

	// Close to stop-writes, eviction must not yield the CPU to the requests that fill the store.
	if threshold > 0 && e.core.IsNearStopWrites() && !e.core.Stalled() {
		timer.SuspendYield()
	}
	e.stalled.Store(e.core.Stalled())
	e.suspended.Store(e.core.IsSuspended())

	e.renewBeforeEviction(now.Mono)
	waiting := e.exchangeCutoffs(now.Mono)
	if e.core.EnforceCutoffs(e.cfg.Store.Cutoffs()) {
		e.core.Sweep(now.Mono, &evictionSweep{e, now, e.cfg.Namespace.Deliveries()})
	}
	e.active.Store(e.core.Active(now.Mono))

	delay := e.core.NextStepDelay(waiting, threshold > 0)
	if e.renewer.pass != nil || e.hasExpired {
		return min(delay, renewalDelay)
	}
	return delay
}

// freeExpired removes expired records, and reports whether some may be left. Records expire at whole seconds, so it
// visits a partition once a second at most. Reap skips the index pages in which nothing has expired.
func (e *Evictor) freeExpired(nowSec uint32) (hasMore bool) {
	// A cycle may take longer than a second. It must end even so, because no cutoff is chosen meanwhile.
	if nowSec != e.cycleSecond && !e.hasExpired {
		e.cycleSecond = nowSec
		e.reapedCount = 0
	}

	// The safe time lags after a restart of the whole cluster. The LRU policy may evict any record, and so need not wait.
	var evictsExpiredAt uint32
	if e.reaper.isLRU.Load() {
		evictsExpiredAt = nowSec
	}

	safeMS := e.cfg.Clock.SafeMS()
	freed := 0
	for ; e.reapedCount < cluster.Partitions && freed < expiredPerStep; e.reapedCount++ {
		pid := e.nextToReap
		e.nextToReap = (pid + 1) % cluster.Partitions
		if !e.cfg.Store.Partition(pid).Empty() {
			removed, tombstoned := e.reaper.reap(pid, safeMS, e.cfg.Namespace.TombstoneRetention(), evictsExpiredAt)
			freed += removed + tombstoned
		}
	}
	e.reaper.reclaimedEntries.Add(uint64(freed))
	return e.reapedCount < cluster.Partitions
}

// awaitsAbsentNode reports whether this node still waits for an absent node, which may return soon. Meanwhile it
// must not evict records to make space for that node's replicas. A node that has suspended eviction does not wait,
// so that a mistyped threshold does not keep it from taking replicas.
func (e *Evictor) awaitsAbsentNode() bool {
	return e.HasThreshold() && !e.IsSuspended() && int64(e.cfg.Host.Now()) < e.awaitsAbsentUntil.Load()
}

// commitAbsenceWait sets the end of awaitsAbsentNode. There is no wait if a node that shuts down has the last replica of a partition.
func (e *Evictor) commitAbsenceWait(committed *viewplan.Namespace) {
	var until cluster.Instant
	evicts := !committed.Agreed.NeverEvicts && !committed.Policy.ShippedByXDR
	if since, mayReturn := e.cfg.Node.AbsentSince(); evicts && mayReturn && !committed.Plan.DependsOnQuiesced() {
		until = since.Add(evict.AbsenceWait)
	}
	e.awaitsAbsentUntil.Store(int64(until))
}

// StandInLimit implements migrate.Config.StandInLimit.
func (e *Evictor) StandInLimit() float64 {
	if !e.awaitsAbsentNode() {
		return migrate.StandInUsageLimit
	}
	return evict.Load{ThresholdPct: int(e.thresholdPercent.Load()), Usages: e.cfg.Store.Usages()}.SpareLimit()
}

func (e *Evictor) measureLoad(threshold int) evict.Load {
	return evict.Load{
		ThresholdPct:     threshold,
		Usages:           e.cfg.Store.Usages(),
		ReclaimedEntries: e.reaper.reclaimedEntries.Load(),
		Records:          e.cfg.Store.Stats().Records,
		OthersCapacity:   e.othersCapacity,
	}
}

func (e *Evictor) othersCapacity() uint64 {
	now := e.cfg.Host.Now()
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.exchange.LargestCapacity(now)
}

// countReplicas counts the replicas that this node has, and those that it still lacks.
func (e *Evictor) countReplicas(committed *viewplan.Namespace) evict.ReplicaCounts {
	counts := evict.ReplicaCounts{Declined: e.replicas.HasDeclinedReplicas()}
	self := uint16(committed.View.Index(e.cfg.Self))
	e.replicas.WithReplicaStates(func(r *partition.Report) {
		for pid, replica := range &r.Replicas {
			counts.Filling = counts.Filling || replica.State == lineage.Subset
			incomplete := replica.State != lineage.Full && slices.Contains(committed.Plan.Partitions[pid].Replicas, self)
			if incomplete {
				counts.Incomplete++
			}
			if incomplete && replica.State == lineage.None {
				counts.Missing++
			} else if !e.cfg.Store.Partition(pid).Empty() {
				counts.NonEmpty++
				if !incomplete {
					counts.Complete++
				}
			}
		}
	})
	return counts
}

// sampleIndex takes a uniform sample of the index.
func (e *Evictor) sampleIndex(now txn.ClockReading, committed *viewplan.Namespace) evict.Sample {
	sample := evict.Sample{
		KnownCutoffs:     e.KnownCutoffs(),
		Entries:          make([]evict.Entry, 0, evict.SampleSize),
		NowMS:            now.WallMS,
		LRU:              committed.Eviction.LRU,
		IsOverruled:      committed.Agreed.NeverEvicts,
		ReplicaCounts:    e.countReplicas(committed),
		HasAbsentMembers: len(e.cfg.Node.AbsentNodes()) > 0,
		Yield:            timer.Yield,
	}
	links := e.cfg.Namespace.Deliveries()
	e.cfg.Store.Sample(evict.SampleSize, func(m *record.Meta, size int) {
		sample.Entries = append(sample.Entries, evict.Entry{Meta: *m, Size: size, KeepsTombstone: links.NeedsTombstone(m)})
	})
	sample.SafeMS = e.cfg.Clock.SafeMS()
	return sample
}

// evictionSweep implements evict.Replicas for one step.
type evictionSweep struct {
	e             *Evictor
	now           txn.ClockReading
	xdrDeliveries *xdr.Deliveries
}

func (s *evictionSweep) EntryCount(pid int) int64 {
	st := s.e.cfg.Store.Partition(pid)
	return st.Records + st.Tombstones
}

func (s *evictionSweep) FreeEvicted(pid int) int {
	removed, tombstoned := s.e.reaper.reapEvicted(pid, s.now.UnixSeconds(), s.xdrDeliveries)
	return removed + tombstoned
}

// proposeCutoffs adds c to the known cutoffs, and returns all known cutoffs.
func (e *Evictor) proposeCutoffs(c storage.Cutoffs) storage.Cutoffs {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.exchange.Propose(c)
}

// KnownCutoffs returns the cutoffs that are in force or proposed.
func (e *Evictor) KnownCutoffs() storage.Cutoffs { return e.proposeCutoffs(e.cfg.Store.Cutoffs()) }

// Report encodes the accepted eviction cutoffs for this node's report.
func (e *Evictor) Report() []byte {
	if planted.Is(planted.CutoffsNotReported) {
		return storage.Cutoffs(nil).Append(nil)
	}

	e.mu.Lock()
	defer e.mu.Unlock()
	return e.exchange.Accepted().Union(e.cfg.Store.Cutoffs()...).Append(nil)
}

// Commit puts the cutoffs of all members in force. Call it before the namespace serves in the View.
func (e *Evictor) Commit(committed *viewplan.Namespace) {
	e.renewer.viewChangedAt.Store(int64(e.cfg.Host.Now()))
	e.commitAbsenceWait(committed)
	e.beginAccesses(committed)
	e.reaper.isLRU.Store(committed.Eviction.LRU)
	if committed.Eviction.LRU || committed.Eviction.All.CoverAllRecords() { // the Reaper has work even if no record has a TTL
		e.reaper.RecordTTLOrTombstone()
	}

	e.proposeCutoffs(committed.Eviction.All)
	e.cfg.Store.Evict(committed.Eviction.All)
	e.mu.Lock()
	defer e.mu.Unlock()
	e.exchange.Commit(e.cfg.Self, committed.View, committed.Eviction)
}

// exchangeCutoffs sends the messages that are due, and puts the cutoffs that all members know in force. It
// reports whether some cutoffs still wait for a member.
func (e *Evictor) exchangeCutoffs(now cluster.Instant) (waiting bool) {
	e.mu.Lock()
	round := e.exchange.Tick(now)
	e.mu.Unlock()
	for _, x := range round.Sends {
		x.Msg.Namespace = e.cfg.Name
		capacity := e.measureLoad(int(e.thresholdPercent.Load())).Capacity()
		e.cfg.Host.Send(x.To, framing.Control, wire.Header{Kind: wire.KindCutoffs, ID: capacity}, &x.Msg)
	}
	e.cfg.Store.Evict(round.AgreedCutoffs)
	return round.AwaitsAcks
}

// Receive handles the cutoffs of another member.
func (e *Evictor) Receive(from cluster.NodeID, theirs storage.Cutoffs, m *wire.Cutoffs) {
	now := e.cfg.Host.Now()
	e.mu.Lock()
	defer e.mu.Unlock()
	e.exchange.Receive(now, from, theirs, m)
}
