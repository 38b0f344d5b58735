package member

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"headroom/node/cluster"
	"headroom/node/partition"
	"headroom/node/record"
)

// This file purges tombstones: it lets the Reapers remove them before their retention ends, once no replica needs
// them. Package absence explains why that is safe.

const (
	// minPurgeInterval limits the view changes that a node requests for purging tombstones.
	minPurgeInterval = 10 * time.Second
	// purgePressure is the storage.Engine.TombstonePressure above which tombstones justify a view change.
	purgePressure = 1.0 / 16
	// urgentPurgePressure is the pressure above which a purge proceeds even while nodes are absent, although those
	// nodes must then be refilled. At that pressure, the free space still holds twice as many tombstones as there
	// are.
	urgentPurgePressure = 1.0 / 2
)

// tombstonePurger requests and completes the purges of a node's tombstones.
type tombstonePurger struct {
	*env
	*namespaceTable
	control *controlPlane
	records *memberRecords
	absent  *absenceTracker

	nextPurge cluster.Instant // when PurgeTombstones may next request a view; only the control plane uses it
}

// PurgeTombstones requests a view that purges the tombstones of all AP namespaces, if their pressure justifies it
// (see storage.Engine.TombstonePressure). It does nothing if WhyTombstonesStay has a reason, or within minPurgeInterval
// of the last request.
func (tp *tombstonePurger) PurgeTombstones(pressure float64) {
	urgent := pressure > urgentPurgePressure
	keepsForAbsentNodes := !urgent && len(tp.absent.AbsentNodes()) > 0
	if pressure <= purgePressure || keepsForAbsentNodes {
		return
	}

	// A removed node may be added again, so the purge must treat it like an absent node. Only an urgent purge is
	// granted while a node is absent.
	for id, age := range tp.absent.Departures() {
		if age <= tp.cfg.MaxAbsence && tp.records.Records()[id].IsRemoved() {
			urgent = true
		}
	}

	tp.host.Post(func(now cluster.Instant) {
		if now >= tp.nextPurge && tp.WhyTombstonesStay() == "" {
			tp.nextPurge = now.Add(minPurgeInterval)
			tp.absent.absences.Core.RequestTombstonePurge(urgent)
			tp.control.membership.WantView(now)
		}
	})
}

// WhyTombstonesStay returns the reason why AP namespaces cannot purge their tombstones however short of space they are,
// or "".
func (tp *tombstonePurger) WhyTombstonesStay() string {
	purges := tp.absent.absences.TombstonePurges()
	absent := slices.Sorted(maps.Keys(tp.absent.AbsentNodes()))

	switch {
	case tp.cfg.ClusterNumber != 0:
		return "linked clusters may need them until keep-deletes ends"
	case !purges.MergesAll || tp.absent.absences.AwaitsMerges():
		return "replicas that are migrating, unavailable or set aside may need them"
	case tp.tombstonesAwaitAbsentNodes():
		return fmt.Sprintf("absent nodes %v may have writes that the members have missed; start them, or run "+
			"`headroom-node revive --namespace %s` if they are permanently lost", absent, tp.namespaces[0].cfg.Name)
	}
	return ""
}

// tombstonesAwaitAbsentNodes reports whether a member forbids a purge until absent nodes return or are declared lost.
func (tp *tombstonePurger) tombstonesAwaitAbsentNodes() bool {
	return tp.absent.absences.TombstonePurges().AwaitsAbsent && len(tp.absent.AbsentNodes()) > 0
}

// TombstonePurgeView returns the counter of the view before which this node may remove all tombstones, or zero.
func (tp *tombstonePurger) TombstonePurgeView() uint64 { return tp.absent.absences.RemovableBelow() }

// finishTombstonePurge purges the tombstones if the current view calls for that, and all members have stored it.
func (tp *tombstonePurger) finishTombstonePurge() {
	if tp.absent.absences.Core.IsTombstonePurgeDue() && !slices.ContainsFunc(tp.namespaces, (*Namespace).awaitsStoredView) {
		tp.absent.absences.PurgeTombstones()
		tp.log.Info("tombstones purged", "absent_nodes", len(tp.absent.AbsentNodes()))
	}
}

// awaitsStoredView reports whether an AP namespace has a member that may not have stored the current view yet, and
// so could restart in an earlier one after a crash.
func (ns *Namespace) awaitsStoredView() (awaits bool) {
	ns.WithReplicaStates(func(*partition.Report) { awaits = !ns.IsStrong() && !ns.migration.core.IsEstablished() })
	return awaits
}

// marksReplaceTombstones reports whether truncated records may be removed without tombstones, because the
// truncation marks suffice. They do not suffice with XDR, because a remote cluster learns of a truncation only
// through deletes.
func (ns *Namespace) marksReplaceTombstones() bool { return ns.n.cfg.ClusterNumber == 0 }

// IsTombstonePurged reports whether no replica needs a tombstone of the version v, because a view has purged it or a
// truncation of the namespace covers it. It implements reclaim.Namespace.
func (ns *Namespace) IsTombstonePurged(v record.Version) bool {
	if uint64(v.Regime) < ns.n.TombstonePurgeView() {
		return true
	}
	return ns.marksReplaceTombstones() && ns.Truncation.Truncated(v, nil)
}
