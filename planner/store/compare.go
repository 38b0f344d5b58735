package store

import (
	"cmp"
	"slices"

	"headroom/planner/catalog"
	"headroom/planner/model"
	"headroom/planner/requirements"
	"headroom/planner/topology"
)

// WithSameDeviceFill returns requirements under which all stores fill their devices to the same limit. A store's default
// fill is an operating margin, which must not decide a comparison. If the defaults differ and r has no
// limits.device, WithSameDeviceFill returns a copy of r with the lowest default. Otherwise it returns r. It considers only
// the stores that can serve the application from devices.
func WithSameDeviceFill(r *requirements.Requirements, stores ...Store) *requirements.Requirements {
	var fills []float64
	for _, s := range stores {
		if t := s.Traits(); t.Storage.Flash && len(UnsupportedFeatures(s, r)) == 0 {
			fills = append(fills, cmp.Or(t.Limits.DeviceFill, model.MaxPlannedFill()))
		}
	}
	if r.Limits.Device.P90 > 0 || len(fills) == 0 || slices.Min(fills) == slices.Max(fills) {
		return r
	}
	r = r.Clone()
	r.Limits.Device = model.Exact(slices.Min(fills))
	return r
}

// MachineFailoverTime returns the failover time after the loss of a machine. afterCrash is the failover time after a
// process crash, which is the value that models hold and tests measure. Both times are in seconds.
func MachineFailoverTime(s Store, afterCrash float64) float64 {
	return afterCrash + s.Traits().Replication.SilentFailureDelay
}

// SurvivesZoneFailures reports whether any of the replication factors and zone counts of r lets the
// store tolerate the zone failures of r on a machine type.
func SurvivesZoneFailures(s Store, r *requirements.Requirements, machine *catalog.MachineType) bool {
	required, rules := &r.Redundancy, s.Topology()
	zones := slices.Max(required.Racks)
	layout := topology.Layout{Copies: min(slices.Max(required.Copies), rules.MaxCopies()), Racks: zones, FailRacks: required.FailRacks}
	layout.Witnesses = Witnesses(s, r, layout)
	if required.StrongConsistency && !KeepsZoneQuorum(s, layout) {
		return false
	}
	return rules.RejectingRule(rules.CompleteLayout(layout, r, topology.Machine{Managed: machine.Managed()})) == ""
}
