package reclaim

import (
	"math"

	"headroom/node/cluster"
	"headroom/node/internal/protocol/evict"
	"headroom/node/internal/protocol/txn"
	"headroom/node/internal/protocol/viewplan"
	"headroom/node/record"
	"headroom/node/storage"
)

// MarkUsed implements txn.Evictions. The caller must hold no lock of the store.
func (e *Evictor) MarkUsed(d *record.Digest) {
	if e.reaper.isLRU.Load() {
		e.cfg.Store.MarkUsed(d)
	}
}

// RecordRead implements txn.Evictions.
func (e *Evictor) RecordRead(d *record.Digest, isHit bool) { e.Accesses.RecordRead(d, isHit) }

// beginAccesses starts the Access of a View.
func (e *Evictor) beginAccesses(committed *viewplan.Namespace) {
	v := committed.View
	truncates := committed.Truncation.Marks.MayCover(record.Version{Regime: uint32(v.Key.Counter) - 1})

	maxWrites := math.MaxInt
	switch {
	case !committed.IsCache() || truncates: // a truncation changes records that no list could name
		maxWrites = 0
	case len(e.cfg.Node.AbsentNodes()) == 0: // the View matters only if some members never commit it, and then it is short
		maxWrites = 256
	}
	e.Accesses.withLock(func() { e.Accesses.log.Begin(e.cfg.Self, v, maxWrites) })
}

// IsRenewalDue implements txn.Evictions.
func (e *Evictor) IsRenewalDue(now txn.ClockReading, m *record.Meta) bool {
	isCloseToEviction := e.reaper.isLRU.Load() && m.Version.Stamp < evict.HorizonOf(e.KnownCutoffs())
	return isCloseToEviction && m.Live(now.UnixSeconds())
}

// Renewals returns the number of records that were renewed because a client used them on this node.
func (e *Evictor) Renewals() uint64 { return e.renewer.renewed.Load() }

// renewBeforeEviction renews the records in use that a proposed cutoff would evict, and then accepts the cutoff.
func (e *Evictor) renewBeforeEviction(now cluster.Instant) {
	e.mu.Lock()
	renewed := e.exchange.RenewedBefore()

	// During markWait, only a member that is running out of space announces its renewals.
	needsSpace := e.core.IsNearStopWrites() || e.exchange.IsAwaited()

	// Writes starve once they have spent half of maxSpaceWait waiting, and eviction has freed nothing.
	writesStarve := e.spaceWaitEnd != 0 && e.reclaimedBeforeWait == e.reaper.reclaimedEntries.Load() &&
		now > e.spaceWaitEnd.Add(-maxSpaceWait/2)
	e.mu.Unlock()

	// The horizon must be in force, so that every master regards the renewals as due and stamps them after it.
	proposed, horizon := e.KnownCutoffs().MinUnevictedStamp(storage.AllRecords), evict.HorizonOf(e.cfg.Store.Cutoffs())
	if min(proposed, horizon) > renewed {
		e.renewer.startPass(now, horizon)
	}

	evictableBefore := e.renewer.step(now)
	awaitsMarks := now.Sub(cluster.Instant(e.renewer.viewChangedAt.Load())) < markWait
	switch {
	case writesStarve && e.renewer.isPassLong(): // a cache miss is better than a rejected write
		evictableBefore = proposed
	case awaitsMarks && !needsSpace:
		evictableBefore = 0
	}

	e.mu.Lock()
	defer e.mu.Unlock()
	e.exchange.Accept(evictableBefore)
}
