package program

import (
	"slices"

	"headroom/planner/requirements"
)

// dependentSetting is a key that has an effect only if a prerequisite is met.
type dependentSetting struct {
	key          string
	isSet        bool
	prerequisite string
	isMet        bool
}

// dependentSettings lists such keys with their state in r.
func dependentSettings(r *requirements.Requirements) []dependentSetting {
	const zones, xdr = "redundancy.zones above 1", "xdr.targets, or redundancy.sites above 1"
	hasZones := slices.Max(r.Redundancy.Racks) > 1
	hasLink := r.XDR.LinkBandwidth.P90 > 0
	hasOutage := r.XDR.Outage.P90 > 0
	keepsDeletes := slices.ContainsFunc(r.Namespaces, func(n requirements.Namespace) bool { return n.TombstoneRetention.P50 > 0 })
	hasObservedStrings := slices.ContainsFunc(r.Namespaces, func(n requirements.Namespace) bool {
		return n.Observed.MemoryPerKey > 0 && n.Observed.CollectionShare == 0
	})

	return []dependentSetting{
		{"traffic.read-from", r.Traffic.ZoneLocalReads, zones, hasZones},
		{"keep-deletes", keepsDeletes, "redundancy.mode=ap", !r.Redundancy.StrongConsistency},
		{requirements.KeyWitness, r.Redundancy.Witness != "", "redundancy.mode=sc", r.Redundancy.StrongConsistency},
		{"traffic.cross-zone-usd-per-gb", r.Traffic.CrossZone != nil, zones, hasZones},
		{"redundancy.zone-round-trip", r.Redundancy.ZoneRoundTrip.P90 > 0, zones, hasZones},
		{"xdr.link", hasLink, xdr, r.UsesXDR()},
		{"xdr.outage", hasOutage, xdr, r.UsesXDR()},
		{"xdr.outage", hasOutage, "xdr.link", hasLink},
		{"traffic.xdr-usd-per-gb", r.Traffic.XDR != nil, xdr, r.UsesXDR()},
		{"store.fsync-time", r.Store.FsyncTime > 0, "store.aof=always", r.Store.AOF == "always"},
		{"observed-memory-per-key", hasObservedStrings, "today.store, the store on which it was observed", r.CurrentCluster.Store.Name != ""},
	}
}
