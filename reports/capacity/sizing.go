package capacity

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"

	"headroom/loadgen/result"
	"headroom/planner/planfile"
	"headroom/reports/page"
	"headroom/workloads/display"
)

// addClusterOptions adds the clusters that `headroom-planner size` found. t is the result of clusterTable or
// narrowClusterTable.
func addClusterOptions(d *page.Document, s *planfile.Sizing, t *page.Table) {
	title := "What to buy"
	if i := slices.IndexFunc(s.Options, func(o planfile.SizingOption) bool { return o.CapacityAfterFailure != nil }); i >= 0 {
		title += " for " + display.Thousands(s.Options[i].CapacityAfterFailure.LoadOpsPerSec) + " operations/s" // the same in all options
	}
	d.Add("devices", title, append([]page.Block{t}, noteBlocks(clusterTableNotes(s)...)...)...)
}

// The columns of clusterTable that narrowClusterTable changes.
const serversColumn, capacityColumn = 0, 4

// clusterTable lists the distinct clusters of a plan's sizing, the cheapest first. It returns nil
// if none is feasible.
func clusterTable(p *planfile.Plan) *page.Table {
	s := p.Sizing
	t := &page.Table{Name: "clusters", Label: "What to buy", Notes: page.NotesBelow,
		Head:        []string{"Servers", "Records on", "RF", "Per month", "Ops/s after a failure", "Load", "Bottleneck", "Origin"},
		TextColumns: map[int]bool{1: true, 6: true, 7: true}, Units: map[int]string{3: "USD"}}
	for _, i := range s.DistinctClusters() {
		o := &s.Options[i]
		name := page.Cell{Text: formatCluster(o.Nodes, o.Type), Note: joinNonEmpty(", ", providerOf(p, o.Type), recommendedMark(s, i))}
		price := textCell("no price")
		if o.USDPerMonth != nil {
			price = priceCell(o.USDPerMonth, o.Cost != nil && o.Cost.DerivedPrice)
		}

		capacity := page.Cell{Text: page.Missing, Faint: true}
		load := capacity
		if c := o.CapacityAfterFailure; c != nil {
			factors, product := capacityAfterFailure(c)
			capacity = page.Cell{Text: factors + " = " + display.Thousands(product), Raw: formatCSVNumber(&product)}
			if c.VCPU > 0 {
				capacity.Note = formatRate(c.OpsPerSecPerServer/c.VCPU) + " per vCPU"
			}
			load = page.Cell{Text: display.Thousands(c.LoadOpsPerSec), Raw: formatCSVNumber(&c.LoadOpsPerSec)}
		}

		origin := textCell(string(o.Origin))
		if o.Extrapolated {
			origin.Note = "extrapolated"
		}
		t.AddRow(name, storageCell(s, o), countCell(o.Copies), price, capacity, load,
			textCell(planfile.BottleneckLabel(o.Bottleneck)), origin)
	}
	return t.OrNil()
}

// narrowClusterTable shortens clusterTable to the width of a terminal.
func narrowClusterTable(p *planfile.Plan) *page.Table {
	t := clusterTable(p)
	s := p.Sizing
	for row, i := range s.DistinctClusters() {
		t.Rows[row][serversColumn].Note = recommendedMark(s, i)
		if c := s.Options[i].CapacityAfterFailure; c != nil {
			factors, product := capacityAfterFailure(c)
			t.Rows[row][capacityColumn] = page.Cell{Text: factors, Note: "= " + display.Thousands(product)}
		}
	}
	return t.WithoutColumns("Load")
}

func recommendedMark(s *planfile.Sizing, option int) string {
	if s.Recommended != nil && *s.Recommended == option {
		return "recommended"
	}
	return ""
}

// capacityAfterFailure multiplies the number of servers that survive a failure by the operations per second of
// each. It returns the two factors as text, and their product.
func capacityAfterFailure(c *planfile.CapacityAfterFailure) (factors string, product float64) {
	return fmt.Sprintf("%d × %s", c.Servers, display.Thousands(c.OpsPerSecPerServer)), float64(c.Servers) * c.OpsPerSecPerServer
}

// deviceCell names the device type with the given label. CSV has the label.
func deviceCell(s *planfile.Sizing, label string) page.Cell {
	return page.Cell{Text: s.DeviceName(label), Raw: label}
}

// storageCell says where an option keeps its records. The cell's note gives any caveat about the device's rates.
func storageCell(s *planfile.Sizing, o *planfile.SizingOption) page.Cell {
	c := textCell(storageOf(s, o))
	switch {
	case o.TooSlow():
		c.Note = "too slow"
		c.Bad = true
	case o.LowerBound:
		c.Note = "lower bound"
	case o.CatalogLimits:
		c.Note = "catalog limits"
	case usesCatalogDevices(s, o):
		c.Note = "≤ measured"
	}
	return c
}

// optionTable lists all clusters that `headroom-planner size` considered, by ascending cost, with the measured
// throughput and latency of their device types. The infeasible ones come last.
func optionTable(s *planfile.Sizing) *page.Table {
	t := &page.Table{Name: "devices", Label: "Every combination of device type, server type and replication factor",
		TextColumns: map[int]bool{4: true, 5: true, 9: true}, CSVHead: map[string]string{"Server type": "Machine"},
		Head: []string{"Device type", "Throughput per node (ops/s)", "Latency p50", "Latency p99", "Server type", "Bottleneck",
			"RF", "Servers", "Cost per month", "Origin"}}
	byCost := func(a, b planfile.SizingOption) int {
		return cmp.Or(cmp.Compare(planfile.OrInf(a.USDPerMonth), planfile.OrInf(b.USDPerMonth)),
			cmp.Compare(cmp.Or(a.Nodes, math.MaxInt), cmp.Or(b.Nodes, math.MaxInt)))
	}

	const rate, p50, p99, servers, cost, origin = 1, 2, 3, 7, 8, 9 // column indexes
	for _, o := range slices.SortedStableFunc(slices.Values(s.Options), byCost) {
		row := page.TextCells(o.Device, "target missed", "", "", o.Type, o.Bottleneck, strconv.Itoa(o.Copies), "none", "", string(o.Origin))
		row[0] = deviceCell(s, o.Device)
		if at := o.Measured; at != nil {
			curve := &result.Curve{}
			if i := slices.IndexFunc(s.Curves, func(c result.Curve) bool { return c.Name == o.Device }); i >= 0 {
				curve = &s.Curves[i]
			}
			row[rate] = page.Cell{Text: display.Thousands(shownRate(curve, at, at.OpsPerSec)), Raw: formatCSVNumber(&at.OpsPerSec)}
			row[rate] = withBoundMark(row[rate], atLeast, at.LimitedBy != "")
			row[p50] = pointLatencyCell(at, at.P50, at.P50US)
			row[p99] = pointLatencyCell(at, at.P99, at.P99US)
			row[p50].Note, row[p99].Note = "", "" // the table of measured points has the intervals
			hideMemoryResults(curve, at, row[rate:p99+1])
		} else if o.Inconclusive {
			row[rate].Text = "inconclusive"
		}

		if o.Nodes > 0 {
			row[servers].Text = strconv.Itoa(o.Nodes)
			row[cost].Text = "no price"
		}
		if o.Nodes > 0 && o.USDPerMonth != nil {
			row[cost].Text = formatPrice(o.USDPerMonth, o.Cost != nil && o.Cost.DerivedPrice)
		}
		if o.Extrapolated {
			row[origin].Text += ", extrapolated"
		}
		t.Rows = append(t.Rows, row)
	}
	return t
}

// usesCatalogDevices reports whether an option keeps its records on the devices of a catalog machine.
func usesCatalogDevices(s *planfile.Sizing, o *planfile.SizingOption) bool {
	return s.Rig != nil && o.Flash && o.Type != planfile.MeasuredType
}

// storageOf says where the servers of an option keep their records.
func storageOf(s *planfile.Sizing, o *planfile.SizingOption) string {
	usesMeasuredDevice := o.Flash && o.Type == planfile.MeasuredType
	switch {
	case s.Rig == nil || usesMeasuredDevice:
		return s.DeviceName(o.Device)
	case o.Flash && o.Cost != nil && o.Cost.Disks > 0:
		return "network disk"
	case o.Flash:
		return "local flash"
	}
	return "memory"
}

const missedTargetsText = "No device type met the latency target at any measured rate, so this cluster may miss it too."

// clusterTableNotes explains clusterTable, and why other options are not feasible.
func clusterTableNotes(s *planfile.Sizing) []string {
	var lines []string
	if s.Recommended != nil && s.Rig != nil {
		lines = append(lines, "Ops/s after a failure is the servers that remain, times the predicted load that each can serve within the utilization limits "+
			"and targets, with the required probability. It comes from the measured CPU costs and device limits, scaled to the server type.")
	}
	if slices.ContainsFunc(s.DistinctClusters(), func(i int) bool { return usesCatalogDevices(s, &s.Options[i]) }) {
		lines = append(lines, "A catalog server comes with the provider's devices, which its price includes. Those marked ≤ are planned as no faster than the measured device.")
	}

	for _, o := range s.Options {
		if o.Nodes == 0 {
			lines = append(lines, fmt.Sprintf("%s on %s with replication factor %d is not feasible: %s.",
				o.Type, s.DeviceName(o.Device), o.Copies, o.Reason))
		}
	}
	return append(lines, planfile.Texts(s.Notes)...)
}
