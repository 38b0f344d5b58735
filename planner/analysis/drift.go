package analysis

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"

	"headroom/planner/explain"
	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
	"headroom/planner/store/registry"
	"headroom/workloads/display"
	"headroom/workloads/numeric"
)

// ObservedCluster holds the measured data and load of a running cluster.
type ObservedCluster struct {
	Nodes       int     // the nodes that responded
	Members     int     // the members of the smallest view that a node reports
	Quiesced    int     // the responding nodes that are quiesced, and so take no partitions
	Witnesses   int     // the responding nodes that are witnesses; unknown if StatusError is set
	DeviceBytes float64 // the bytes of records on the devices of the fullest node
	Namespaces  map[string]ObservedNamespace
	Findings    []requirements.Finding // the problems that the nodes report
	// MinDeviceSize is the smallest total size of one node's devices in bytes, or zero without devices.
	MinDeviceSize float64
	// StatusError is set if only metrics could be read. The findings are then unknown, and Records counts each replica.
	StatusError error
}

// workingNodes returns the number of members that take partitions.
func (o *ObservedCluster) workingNodes() int { return o.Members - o.Quiesced - o.Witnesses }

// ObservedNamespace holds the measurements of one namespace of a running cluster.
type ObservedNamespace struct {
	Records               float64 // the records and tombstones, each counted once
	ReadsPerSec           float64
	WritesPerSec          float64 // the writes per second, counted at their masters
	MaxNodeBytes          float64 // the bytes of index and data on the fullest node
	MinMemoryLimit        float64 // the lowest memory-limit of a node, or zero
	UnavailablePartitions float64 // the number of unavailable partitions
	MigratingPartitions   float64 // the number of partitions that remain to be migrated
	RejectingNodes        int     // the nodes that reject its writes
	// IsAP, IsBuffered and IsMemoryOnly report that a node runs the namespace in that mode. Metrics do not show them.
	IsAP, IsBuffered, IsMemoryOnly bool
}

// driftTolerance is the share by which a measurement may exceed the plan. The nodes of a small
// cluster differ by that much.
const driftTolerance = 0.05

// Drift compares a running cluster with the plan's recommendation, at the planning horizon and
// the peak rate.
func Drift(p *planfile.Plan, o ObservedCluster) ([]planfile.DriftLine, error) {
	best := p.Best()
	if best == nil {
		return nil, fmt.Errorf("the plan has no recommendation to compare the cluster with")
	}
	s, err := registry.Open(p.Store)
	if err != nil {
		return nil, err
	}

	var list driftLines
	if o.StatusError != nil { // metrics do not identify a witness
		o.Witnesses = best.Witnesses
	}
	working := o.workingNodes()
	lacksNodes := working < best.Nodes || o.Members < o.Nodes
	list.addLine("nodes", float64(best.Nodes), float64(working), lacksNodes, "%s", formatNodes(best, &o))
	if o.Witnesses < best.Witnesses {
		list.addLine("witnesses", float64(best.Witnesses), float64(o.Witnesses), asDrift, "the plan's quorum needs a witness, but none runs")
	}

	var nodeBytes, plannedRecords, records float64
	for i := range p.Requirements.Namespaces {
		n := &p.Requirements.Namespaces[i]
		seen, ok := o.Namespaces[n.Name]
		if !ok {
			list.addFinding(n.Name, asDrift, "the cluster has no namespace %q", n.Name)
			continue
		}
		if o.StatusError != nil { // without the status, the count includes the replicas
			seen.Records /= float64(best.Copies)
		}

		d := plan.NamespaceDemand(p.Requirements, s, n)
		list.addComparison(n.Name+" records", d.Records, seen.Records, "records")
		list.addComparison(n.Name+" reads", d.Reads, seen.ReadsPerSec, "reads a second at the peak")
		list.addComparison(n.Name+" writes", d.Writes, seen.WritesPerSec, "writes a second at the peak")
		list.addNamespaceFaults(n.Name, &seen)
		list.addWeakerModes(p.Requirements, n, &seen)

		nodeBytes += seen.MaxNodeBytes
		plannedRecords += d.Records
		records += seen.Records
	}

	for _, name := range slices.Sorted(maps.Keys(o.Namespaces)) {
		inPlan := slices.ContainsFunc(p.Requirements.Namespaces, func(n requirements.Namespace) bool { return n.Name == name })
		if !inPlan && o.Namespaces[name].Records > 0 {
			list.addLine(name, math.NaN(), o.Namespaces[name].Records, asDrift, "namespace %q is not in the plan and holds records", name)
		}
	}

	// Records that are larger than planned show long before the nodes are full.
	nodeBytes += o.DeviceBytes
	text := describeBytes(best, nodeBytes)
	recordSizeRatio := nodeBytes / records * plannedRecords / best.BytesPerNode
	if records > 0 && math.Abs(recordSizeRatio-1) > driftTolerance {
		text += fmt.Sprintf("; a record takes %.2g times the planned bytes", recordSizeRatio)
	}
	list.addLine("bytes per node", best.BytesPerNode, nodeBytes, exceedsPlan(nodeBytes, best.BytesPerNode), "%s", text)
	list.addLowLimits(p, &o)

	// A plan promises a working cluster, so a problem counts even while the data and the load are within the plan.
	for _, f := range o.Findings {
		list.addFinding(f.Cause, asDrift, "%s; next: %s", f.Text, f.Remedy)
	}
	if o.StatusError != nil {
		list.addFinding("findings", asInfo, "not checked, so a weaker mode, a failed device or a nearly full node may be missed: %v", o.StatusError)
	}
	return list.lines, nil
}

// addComparison adds a line that compares a measurement with the planned value.
func (d *driftLines) addComparison(name string, planned, found float64, unit string) {
	d.addLine(name, planned, found, exceedsPlan(found, planned), "%s", describeShare(found, planned, unit))
}

// addWeakerModes adds a line for each mode in which a namespace can lose writes that the plan keeps.
func (d *driftLines) addWeakerModes(r *requirements.Requirements, n *requirements.Namespace, seen *ObservedNamespace) {
	add := func(isWeaker bool, key, value string) {
		if isWeaker {
			d.addFinding(n.Name+" "+key, asDrift, "the cluster runs with %s: %s, which can lose writes that the plan keeps", key, value)
		}
	}
	add(seen.IsAP && r.Redundancy.StrongConsistency, "consistency", "available")
	add(seen.IsBuffered && n.SyncWrite, requirements.KeyCommitToDevice, "false")
	add(seen.IsMemoryOnly && n.IsPersistent(), requirements.KeyMemoryOnly, "true")
}

// addNamespaceFaults adds lines for unavailable partitions, rejected writes and migrations, if the namespace has any.
func (d *driftLines) addNamespaceFaults(name string, seen *ObservedNamespace) {
	if n := seen.UnavailablePartitions; n > 0 {
		d.addLine(name+" unavailable", 0, n, asDrift, "%.0f partitions have no complete replica", n)
	}
	if n := seen.RejectingNodes; n > 0 {
		d.addLine(name+" rejected writes", 0, float64(n), asDrift, "on %s; headroom-node status has the cause", display.Plural(n, "node"))
	}
	if n := seen.MigratingPartitions; n > 0 {
		d.addLine(name+" migrating", 0, n, asInfo, "%.0f partitions are being migrated, so the results per server are temporary", n)
	}
}

// addLowLimits adds a line for each memory-limit or device size that is too low for the planned data. A limit below
// the planned one may still suffice, because the plan sets its limit to fill the whole server.
func (d *driftLines) addLowLimits(p *planfile.Plan, o *ObservedCluster) {
	best := p.Best()
	check := func(what string, planned, found float64, resources ...planfile.Resource) {
		use := 0.0
		for _, s := range best.States {
			for _, r := range resources {
				use = max(use, *cmp.Or(s.Resources[r.Key()], new(0.0)))
			}
		}

		// The planned data takes the share use of the planned limit. If the cluster has more servers than planned,
		// each needs proportionally less.
		needed := planned * min(use, 1) * float64(best.Nodes) / float64(max(o.workingNodes(), best.Nodes))
		if found > 0 && exceedsPlan(needed, found) {
			d.addLine(what, planned, found, asDrift, "%s on the smallest server; the planned data needs %s, and the plan has %s",
				display.Bytes(found), display.Bytes(needed), display.Bytes(planned))
		}
	}

	if limits := p.MemoryLimits; len(limits) == len(p.Requirements.Namespaces) {
		for i, n := range p.Requirements.Namespaces {
			check(n.Name+" memory-limit", limits[i], o.Namespaces[n.Name].MinMemoryLimit, planfile.Memory, planfile.IndexMemory)
		}
	}
	if basis := p.VerificationBasis; basis != nil {
		check("device size", basis.DeviceBytes, o.MinDeviceSize, planfile.DeviceBytes)
	}
}

func exceedsPlan(found, planned float64) bool { return found > planned*(1+driftTolerance) }

func formatNodes(planned *planfile.Candidate, o *ObservedCluster) string {
	text := fmt.Sprintf("%d planned, %d in the cluster", planned.Nodes+planned.Witnesses, o.Members)
	if o.Witnesses > 0 {
		text += fmt.Sprintf(", %d of them for a witness", o.Witnesses)
	}
	if o.Quiesced > 0 {
		text += fmt.Sprintf(", %d of them quiesced", o.Quiesced)
	}
	if o.Nodes != o.Members {
		text += fmt.Sprintf(", but %d nodes run: some have not joined, or the network is partitioned", o.Nodes)
	}
	return text
}

// describeShare describes a measured value and its share of the planned one.
func describeShare(found, planned float64, what string) string {
	if planned <= 0 {
		return fmt.Sprintf("%s, none planned", explain.CountWithNoun(display.Number(found), what))
	}
	return fmt.Sprintf("%s, %s of the %s planned", explain.CountWithNoun(display.Number(found), what),
		display.Percent(found/planned), display.Number(planned))
}

// describeBytes compares the bytes of the fullest node with the plan and with the limit.
func describeBytes(best *planfile.Candidate, found float64) string {
	text := describeShare(found, best.BytesPerNode, "bytes at the fullest server")
	for _, s := range best.States {
		if s.State != planfile.Healthy.Key() || best.BytesPerNode <= 0 {
			continue
		}
		for _, r := range []planfile.Resource{planfile.DeviceBytes, planfile.Memory, planfile.IndexMemory} {
			if use := s.Resources[r.Key()]; use != nil {
				text += fmt.Sprintf("; the plan has %s at %s of its limit, this is %s", r.Name(), display.Percent(*use),
					display.Percent(*use*found/best.BytesPerNode))
				break
			}
		}
	}
	return text
}

// These name the argument of addLine and addFinding that says whether a line counts as exceeding the plan.
const (
	asDrift = true
	asInfo  = false
)

// driftLines collects the lines of a comparison between a running cluster and its plan.
type driftLines struct{ lines []planfile.DriftLine }

// addFinding adds a line without numbers.
func (d *driftLines) addFinding(what string, over bool, format string, args ...any) {
	d.addLine(what, math.NaN(), math.NaN(), over, format, args...)
}

// addLine adds a line. A value is NaN if it does not apply or was not measured. over marks the line as exceeding the
// plan.
func (d *driftLines) addLine(what string, planned, found float64, over bool, format string, args ...any) {
	d.lines = append(d.lines, planfile.DriftLine{
		Subject:     what,
		Planned:     numeric.FiniteOrNil(planned),
		Measured:    numeric.FiniteOrNil(found),
		ExceedsPlan: over,
		Text:        fmt.Sprintf(format, args...),
	})
}
