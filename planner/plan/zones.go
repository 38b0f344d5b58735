package plan

import (
	"slices"

	"headroom/planner/model"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
	"headroom/planner/store"
)

// defaultZoneRoundTrip applies between zones if the requirements state no round trip.
var defaultZoneRoundTrip = model.Exact(1e-3)

// ZoneRoundTrip returns the stated round trip between zones in seconds, or the default.
func ZoneRoundTrip(r *requirements.Requirements) *model.Estimate {
	if r.Redundancy.ZoneRoundTrip.P90 > 0 {
		return &r.Redundancy.ZoneRoundTrip
	}
	return &defaultZoneRoundTrip
}

// AssumesRoundTrip reports whether a p99 target of a cluster in several zones is evaluated with
// defaultZoneRoundTrip.
func (pl *Planner) AssumesRoundTrip() bool {
	r := pl.Req
	return pl.latency.isMeasured() && r.Targets.HasLatencyTarget() &&
		r.Redundancy.ZoneRoundTrip.P90 == 0 && slices.Max(r.Redundancy.Racks) > 1
}

// allowReplicaInEachZone adds a replication factor to the default, if one more replica keeps all reads in their zones. A running
// cluster keeps its replicas, and its plan lists the alternative.
func (pl *Planner) allowReplicaInEachZone() {
	r, zones := pl.Req, slices.Max(pl.Req.Redundancy.Racks)
	isOpen := r.IsAssumed(nil, requirements.KeyCopies) && pl.CurrentCluster.Servers == 0
	if isOpen && store.ReadsInZone(pl.Store, r) && zones == slices.Max(r.Redundancy.Copies)+1 {
		r.Redundancy.Copies = append(r.Redundancy.Copies, zones)
	}
}

// writesAwaitReplicas reports whether some writes wait for a replica in the layout.
func (pl *Planner) writesAwaitReplicas(l Layout) bool {
	return pl.Req.WaitsForAllReplicas() && l.Copies > 1 && pl.Store.Traits().Replication.Sync
}

// zoneDelays returns the round trips between zones of a read and a write. The client is taken to
// be in another zone than the master, as most clients are.
func (d *Demand) zoneDelays(l Layout, state planfile.State, awaitsReplicas bool) (read, write float64) {
	if l.Racks < 2 {
		return 0, 0
	}
	read, write = d.zoneRoundTrip, d.zoneRoundTrip
	if awaitsReplicas {
		write += d.zoneRoundTrip
	}
	switch {
	case d.ZoneReads && !d.checksVersions && l.Copies >= l.Racks && state == planfile.Healthy: // every zone has a replica
		read = 0
	case d.Req.Redundancy.StrongConsistency && d.traits.Replication.Strong: // the master confirms its view with a quorum
		read += d.zoneRoundTrip
	}
	return read, write
}
