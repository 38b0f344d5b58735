package plan

import (
	"fmt"
	"slices"

	"headroom/planner/model"
	"headroom/planner/requirements"
)

// usualRoundTrip applies between zones if the requirements state no round trip.
var usualRoundTrip = model.Point(1e-3)

const assumedRoundTrip = "an assumed round trip of 1 ms; set redundancy.zone-round-trip"

func zoneRoundTrip(r *requirements.Requirements) *model.Triple {
	if r.Redundancy.ZoneRoundTrip.P90 > 0 {
		return &r.Redundancy.ZoneRoundTrip
	}
	return &usualRoundTrip
}

// assumesRoundTrip reports whether a p99 target of a cluster in several zones is evaluated with
// usualRoundTrip.
func (m *maker) assumesRoundTrip() bool {
	r := m.in.req
	return m.in.latency != nil && r.Targets.Percentiles() && r.Redundancy.ZoneRoundTrip.P90 == 0 && slices.Max(r.Redundancy.Racks) > 1
}

// awaitsReplicas reports whether a write of some namespace waits for its replicas.
func awaitsReplicas(r *requirements.Requirements) bool {
	return slices.ContainsFunc(r.Namespaces, func(n requirements.Namespace) bool { return n.CommitAll })
}

// writesAwaitReplicas reports whether some writes wait for a replica in the layout.
func (m *maker) writesAwaitReplicas(l Layout) bool {
	return awaitsReplicas(m.in.req) && l.Copies > 1 && !m.in.store.Sharded()
}

// zoneDelays returns the round trips between zones of a read and a write. The client is taken to
// be in another zone than the master, as most clients are.
func (d *demand) zoneDelays(l Layout, state int, awaitsReplicas bool) (read, write float64) {
	if l.Racks < 2 {
		return 0, 0
	}
	read, write = d.zoneRoundTrip, d.zoneRoundTrip
	if awaitsReplicas {
		write += d.zoneRoundTrip
	}
	switch {
	case d.zoneReads && l.Copies >= l.Racks && state == Healthy: // every zone has a replica
		read = 0
	case d.targets.Redundancy.Strong && !l.sharded(): // the master confirms its view with a quorum
		read += d.zoneRoundTrip
	}
	return read, write
}

// roundTripsTooLong returns an error if the stated round trips between zones alone use up a p99
// target, at the median or at the required probability. It needs no latency measurements.
func (m *maker) roundTripsTooLong(l Layout) error {
	r, d := m.in.req, m.base
	d.zoneRoundTrip = r.Redundancy.ZoneRoundTrip.At(max(deviate(r.Probability), 0))
	states := []int{Healthy}
	if l.FailNodes+l.FailRacks > 0 {
		states = append(states, NodesLost)
	}
	const text = "the round trips between zones take %s for each %s%s, and its p99 target is %s, so more nodes do not help"
	for _, state := range states {
		when := ""
		if state != Healthy {
			when = " after a failure"
		}
		read, write := d.zoneDelays(l, state, m.writesAwaitReplicas(l))
		switch readTarget, writeTarget := d.p99Targets(state); {
		case against(read, readTarget) > 1-tolerance:
			return fmt.Errorf(text, Millis(read*1e3), "read", when, Millis(readTarget*1e3))
		case against(write, writeTarget) > 1-tolerance:
			return fmt.Errorf(text, Millis(write*1e3), "write", when, Millis(writeTarget*1e3))
		}
	}
	return nil
}
