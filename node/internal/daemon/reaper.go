package daemon

import (
	"context"
	"fmt"
	"slices"
	"time"

	"headroom/node/cluster"
	"headroom/node/disk"
	"headroom/node/hlc"
	"headroom/node/internal/member/nodetime"
	"headroom/node/retention"
	"headroom/node/storage"
)

// reapInterval is the pause between two steps of the reaper.
const reapInterval = time.Second

// reaper removes dead records. Its loop also runs the checks of joinWarnings.
type reaper struct {
	*environment
	warnings joinWarnings
}

// run removes expired records and old tombstones, a few partitions at a time,
// until ctx ends. It requests a purge of the tombstones when they take too much space, and then visits all partitions.
// It also visits them all if expired records fill a namespace.
func (r *reaper) run(ctx context.Context) {
	nextPartition := 0
	finishedPurge := uint64(1) // the view counter of the last purge that has had its full pass; 1 stands for no purge
	runEvery(ctx, reapInterval, func() {
		r.warnings.warnIfNoPeers()
		r.warnings.warnAwaitedMembers()
		r.warnings.warnIfAwaitingCluster()

		// A normal step visits enough partitions to cover all of them in about ReapPassDuration.
		count := int(cluster.Partitions * reapInterval / retention.ReapPassDuration)
		if latestPurge := r.core.TombstonePurgeView(); latestPurge > finishedPurge && r.core.WhyTombstonesStay() == "" {
			count, finishedPurge = cluster.Partitions, latestPurge
		} else {
			r.core.PurgeTombstones(r.namespaces.tombstonePressure())
		}

		// The reaper goes by the safe time, which has certainly passed. While that lags behind the clock, a full pass may be
		// unable to remove the expired records.
		if r.core.Clock.State().LeadOverSafeTime <= 0 && slices.ContainsFunc(r.namespaces, (*namespace).isFilledByDeadRecords) {
			count = cluster.Partitions
		}

		for range count {
			for _, ns := range r.namespaces {
				if ns.Reaper.HasTTLsOrTombstones() && ctx.Err() == nil {
					ns.Reaper.Reap(nextPartition, r.core.Clock.SafeMS(), ns.TombstoneRetention())
				}
			}
			nextPartition = (nextPartition + 1) % cluster.Partitions
		}
	})
}

// isFilledByDeadRecords reports whether the namespace is at least nearly full, and more than 1/32 of its records
// are expired or evicted and could be removed by the reaper.
func (ns *namespace) isFilledByDeadRecords() bool {
	const minDeadDivisor = 32
	if ns.fullness() == hasFreeSpace {
		return false
	}
	st := ns.store.Stats()
	_, dead := ns.Reaper.CountRecords()
	return dead-st.Obsolete > st.Records/minDeadDivisor
}

// tombstonePressure returns the highest storage.Engine.TombstonePressure of the tombstones that a purge would free.
func (l namespaceList) tombstonePressure() (highest float64) {
	for _, ns := range l {
		if st := ns.store.Stats(); !ns.IsStrong() {
			highest = max(highest, ns.store.TombstonePressure(st.Tombstones-st.Obsolete))
		}
	}
	return highest
}

// tombstoneSpaceMessage returns a message that says when the space of tombstones will be freed. It returns "" unless the
// namespace is at least nearly full, and its tombstones take more space than is free.
func (ns *namespace) tombstoneSpaceMessage(level fullness) string {
	st := ns.store.Stats()
	count := max(st.Tombstones, st.Obsolete)
	if level == hasFreeSpace || ns.store.TombstonePressure(count) <= 1 {
		return ""
	}
	why := ns.core.WhyTombstonesStay()
	switch {
	case 2*st.Obsolete > count:
		why = "they are freed by a pass over the devices"
	case ns.IsStrong() || why == "":
		why = "they are purged within a few minutes"
	}
	return fmt.Sprintf("%d tombstones of deleted or expired records take the space; %s", count, why)
}

// reapableWatermark returns the times up to which a device scan may omit expired records and tombstones. It uses the
// earliest of three times: the newest write, the machine's clock and the last stored time that had certainly passed.
// The scan can therefore omit a live record only if all three are wrong.
func (c *Config) reapableWatermark(ns *NamespaceConfig, dir *disk.DirGuard, newest hlc.Stamp) storage.ReapWatermark {
	at := time.UnixMilli(min(newest.Millis(), time.Now().UnixMilli()))
	if safeMS := nodetime.StoredSafeMS(dir); safeMS != 0 && safeMS < at.UnixMilli() {
		at = time.UnixMilli(safeMS)
	}

	stampAt := func(t time.Time) hlc.Stamp { return hlc.FromMillis(max(t.UnixMilli(), 0)) }
	if c.hasVotes(ns.Name) { // with strong consistency, an expired record stays until its master deletes it
		return storage.ReapWatermark{Tombstones: stampAt(at.Add(-retention.MinStrongTombstoneAge))}
	}

	horizon := at.Add(-max(ns.KeepDeletes, retention.DefaultKeepDeletes) - retention.ClockMargin)
	if len(c.Links)+len(c.Accepts) > 0 { // an expired record may have to leave a tombstone
		at = horizon
	}
	return storage.ReapWatermark{Expiry: uint32(max(at.Unix(), 0)), Tombstones: stampAt(horizon)}
}
