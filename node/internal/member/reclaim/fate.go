package reclaim

import (
	"time"

	"headroom/node/hlc"
	"headroom/node/internal/planted"
	"headroom/node/internal/protocol/xdr"
	"headroom/node/record"
	"headroom/node/storage"
)

// maxXDRDeliveryWaitSec is how long an expired record waits for the report that the XDR clusters have
// received it, before it becomes a tombstone.
const maxXDRDeliveryWaitSec = 60

// fate is the action that Reap takes on an entry of an AP namespace.
type fate uint8

const (
	fateKeep    fate = iota
	fateReplace      // replace the entry with a tombstone
	fateRemove       // remove the entry
	fatePurge        // remove the entry, although the retention of its tombstone has not ended
)

// reapRules decides the fate of a partition's entries during one call of Reap.
type reapRules struct {
	namespace       Namespace
	links           *xdr.Deliveries // nil without XDR
	nowSec          uint32          // the Unix time at which records are checked for expiry
	retainFromMS    int64           // versions written before this Unix time need no tombstone
	keepsTombstones bool            // see Namespace.KeepsTombstones
	// evictsExpiredAt is a Unix time that may be ahead of the true one, or zero. The records that have expired by then are evicted.
	evictsExpiredAt uint32
}

// rulesFor returns the rules for a partition whose tombstones are retained for horizon.
func (r *Reaper) rulesFor(pid int, wallMS int64, horizon time.Duration) reapRules {
	ns := r.cfg.Namespace
	rules := reapRules{namespace: ns, keepsTombstones: ns.KeepsTombstones(pid), links: ns.Deliveries(), nowSec: uint32(wallMS / 1000)}
	if !rules.keepsTombstones {
		rules.retainFromMS = wallMS - horizon.Milliseconds()
	}
	return rules
}

// fateOf returns the fate of an entry.
func (r *reapRules) fateOf(m *record.Meta) fate {
	switch {
	case m.Live(r.nowSec) && !m.Live(r.evictsExpiredAt): // if the clock is ahead, an older version may not have expired
		return fateReplace
	case m.Live(r.nowSec):
		return fateKeep
	case r.isPastRetention(m.Version):
		return fateRemove
	case (m.Tombstone || m.Shortens) && r.isPurged(m.Version):
		return fatePurge
	case m.Tombstone:
		return fateKeep
	}

	// The entry is an expired record. It must leave a tombstone if an older version could otherwise return.
	undelivered := r.links != nil && !r.links.IsDelivered(m)
	switch {
	case !m.Shortens && undelivered && r.nowSec-m.Expiry < maxXDRDeliveryWaitSec:
		// A report of its delivery may still arrive, and save the tombstone.
		return fateKeep
	case planted.Is(planted.ExpiredForgotten):
		return fateRemove
	case m.Shortens:
		// A replica that missed this version may hold an older one that expires later.
		return fateReplace
	case undelivered:
		// An XDR cluster may hold an older version: see xdr.Deliveries.
		return fateReplace
	}
	return fateRemove
}

func (r *reapRules) isPastRetention(v record.Version) bool { return v.Stamp.Millis() < r.retainFromMS }

func (r *reapRules) isPurged(v record.Version) bool {
	return !r.keepsTombstones && r.namespace.IsTombstonePurged(v)
}

func (r *reapRules) needsNoTombstone(v record.Version) bool {
	return r.isPastRetention(v) || r.isPurged(v)
}

// watermark returns the times up to which the rules keep no expired record and no tombstone.
func (r *reapRules) watermark() storage.ReapWatermark {
	w := storage.ReapWatermark{Expiry: r.nowSec, Tombstones: hlc.FromMillis(max(r.retainFromMS, 0))}

	// With XDR, fateOf may keep an expired record for up to maxXDRDeliveryWaitSec.
	if r.links != nil {
		w.Expiry -= min(r.nowSec, maxXDRDeliveryWaitSec)
	}
	return w
}
