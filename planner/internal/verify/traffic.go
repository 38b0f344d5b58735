package verify

import (
	"cmp"
	"context"
	"fmt"
	"math"

	"headroom/loadgen/result"
	"headroom/planner/internal/rig"
	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/planner/store"
	"headroom/planner/topology"
)

// plansTraffic reports whether the plan has traffic between zones, or traffic between nodes that the nodes count.
func (v *verifier) plansTraffic() bool {
	return v.recommended.Racks > 1 || v.recommended.Copies > 1 && v.store.ProvidesMeasurement(store.NodeTraffic)
}

// zoneTests measure the traffic of a plan with several zones. Without zones, the load test does that.
func (v *verifier) zoneTests() []test {
	if v.recommended.Racks < 2 || !v.store.ProvidesMeasurement(store.NodeTraffic) {
		return nil
	}
	return []test{{"measuring the bytes between nodes and zones", []string{resourceTraffic}, startupTime + v.closedLoopDuration(), v.runZoneTest}}
}

// runZoneTest starts one node in each zone, so that all bytes between nodes cross zones. The clients are in zone 1. Masters are
// spread evenly, so clients in any other zone would cause the same traffic.
func (v *verifier) runZoneTest(ctx context.Context) ([]finding, error) {
	// With fewer than a thousand records, their placement would distort the shares of the zones.
	const maxRecords, maxRecordBytes, maxBytes = 10_000, 32 << 10, 32 << 20
	data := newDataset(min(v.evaluator.Demand.OpBytes, maxRecordBytes), maxRecords, maxBytes)

	zones := min(v.recommended.Racks, maxTestNodes)
	cluster := topology.TestCluster{Nodes: zones, Copies: min(v.recommended.Copies, zones), Racks: zones}
	set := testSetup{TestCluster: cluster, readShare: v.readShare(), data: v.splitIntoFields(data, v.busiestRecordShape(), 1)}
	spec, err := v.newSpec(set)
	if err != nil {
		return nil, err
	}
	spec.Closed = minInFlight * zones
	if store.ReadsInZone(v.store, v.Plan.Requirements) {
		spec.ReadFrom.Zone.Rack = 1
	}

	s := v.newSession(spec)
	defer s.Close()
	m, err := s.measureClosedLoop(ctx, "zones")
	if err != nil {
		return nil, err
	}
	return v.trafficFindings(m, set), nil
}

// plannedTraffic returns the planned bytes per operation of a run.
func (v *verifier) plannedTraffic(m *rig.Run, set testSetup) plan.TestTraffic {
	d, writes := &set.data, 1-m.ReadShare()
	o := plan.Operations{Reads: m.ReadShare(), Puts: writes, StoredShare: 1 / v.testCompressionRatio(*d)}
	o.ReadBytes, o.PutBytes = d.operationBytes()
	if !v.hasCollections() {
		o.Puts, o.PutBytes = writes*(1-d.fieldWriteShare), float64(d.bodyBytes)
		o.Updates, o.UpdateBytes = writes*d.fieldWriteShare, d.bytesPerOp(1)
	}
	return v.evaluator.PredictedTraffic(plan.Layout{Nodes: set.Nodes, Copies: set.Copies, Racks: set.Racks}, o)
}

// trafficFindings compares the planned and the measured bytes between nodes and, if the test has zones, between zones.
func (v *verifier) trafficFindings(m *rig.Run, set testSetup) []finding {
	planned := v.plannedTraffic(m, set)
	betweenNodes := m.CounterPerOp(rig.PeerBytes) / 2 // both nodes count each byte
	list := []finding{v.trafficFinding(m, "traffic between nodes", planned.BetweenNodes, betweenNodes)}
	if set.Racks > 1 {
		withClients := func(s *result.NodeSample) float64 { return rig.SentBytes(s) + rig.ReceivedBytes(s) - rig.PeerBytes(s) }
		inZone := m.NodeCounterPerOp(fmt.Sprint("node", set.Nodes), withClients) // see testbed.RackOf
		list = append(list, v.trafficFinding(m, "traffic between zones", planned.BetweenZones, betweenNodes+m.CounterPerOp(withClients)-inZone))
	}
	return list
}

// trafficFinding refutes a plan whose bill lacks some of the measured traffic. Packet headers, acknowledgments and the rounds of
// a quorum depend on the size of the batches, which no test reproduces. The overhead of one message allows for them.
func (v *verifier) trafficFinding(m *rig.Run, name string, planned, measured float64) finding {
	c := measuredCost{name: name, unit: "B", conditions: " per operation", planned: planned, measured: measured}
	f := finding{resource: resourceTraffic, name: name, runDir: m.Dir, verdict: planfile.Consistent, text: c.describe(),
		comparedRows: []planfile.CostComparison{newComparedRow(name, c.unit, planned, measured)}}
	switch bill := cmp.Or(v.recommended.Cost, &planfile.Bill{}); {
	case !(m.CounterPerOp(rig.PeerBytes) > 0) || math.IsNaN(measured):
		return finding{resource: resourceTraffic, name: name, verdict: planfile.NotChecked, text: name + " could not be measured"}
	case measured <= countTolerance*planned+v.evaluator.Costs.MessageOverheadBytes:
		f.confirmedMeasurement = name
	case bill.Replication+bill.Clients == 0:
		f.markNotChecked("this is worse than planned, but the bill does not depend on it")
	default:
		f.verdict = planfile.Refuted
		f.text += ", so the bill is too low"
	}
	return f
}
