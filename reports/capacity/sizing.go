package capacity

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"headroom/loadgen/result"
	"headroom/planner/explain"
	"headroom/planner/fact"
	"headroom/planner/planfile"
	"headroom/reports/page"
	"headroom/workloads/display"
)

// clusterBlocks lists the distinct clusters that `headroom-planner size` found, the cheapest first.
func clusterBlocks(v *view) []page.Block {
	s := v.Sizing
	v.doc.Exports = append(v.doc.Exports, sizingOptionTable(v.Plan))

	t := &page.Table{Name: "clusters", Label: "What to buy", Notes: page.NotesBelow,
		Head:        []string{"Servers", "Records on", "RF", "Per month", "Ops/s after a failure", "Load", "Bottleneck", "Origin"},
		TextColumns: map[int]bool{1: true, 6: true, 7: true}, Units: map[int]string{3: "USD"}, Optional: []string{"Load", "Origin"}}
	for _, i := range slices.SortedStableFunc(slices.Values(s.DistinctClusters()), func(a, b int) int { return byBill(s.Options[a], s.Options[b]) }) {
		o := &s.Options[i]
		name, origin := textCell(explain.ServersName(o.Nodes, o.Type)), textCell(string(o.Origin))
		if o == s.Best() {
			name.Note = "recommended"
		}
		if o.Extrapolated {
			origin.Note = "extrapolated"
		}

		capacity, load := numberCell(nil, nil), numberCell(nil, nil)
		if c := o.CapacityAfterFailure; c != nil {
			capacity = numberCell(new(float64(c.Servers)*c.OpsPerSecPerServer), display.Thousands)
			capacity.Note = fmt.Sprintf("%d × %s", c.Servers, display.Thousands(c.OpsPerSecPerServer))
			load = numberCell(&c.LoadOpsPerSec, display.Thousands)
		}
		t.AddRow(name, storageCell(s, o), countCell(o.Copies), priceCell(o.USDPerMonth, o.DerivedPrice), capacity, load,
			textCell(planfile.BottleneckLabel(planfile.ResourceName(o.Bottleneck))), origin)
	}

	var remarks []string
	for _, o := range s.Options {
		if o.Nodes == 0 {
			remarks = append(remarks, fmt.Sprintf("%s on %s with replication factor %d is not feasible: %s.",
				o.Type, s.DeviceName(o.Device), o.Copies, o.Reason))
		}
	}
	return slices.Concat(withNotes(t, "Ops/s after a failure is the servers that remain, times the predicted load that each can serve "+
		"within the limits and targets."),
		notes(remarks...), notes(fact.Texts(s.Notes)...))
}

// byBill is the order in which tables list the options of a sizing. It puts the infeasible ones last.
func byBill(a, b planfile.SizingOption) int {
	return cmp.Or(cmp.Compare(planfile.OrInf(a.USDPerMonth), planfile.OrInf(b.USDPerMonth)),
		cmp.Compare(cmp.Or(a.Nodes, math.MaxInt), cmp.Or(b.Nodes, math.MaxInt)))
}

// deviceCell names the device type with the given label. CSV has the label.
func deviceCell(s *planfile.Sizing, label string) page.Cell {
	return page.Cell{Text: s.DeviceName(label), Raw: label}
}

// storageCell says where an option keeps its records. The cell's note gives any caveat about the device's rates.
func storageCell(s *planfile.Sizing, o *planfile.SizingOption) page.Cell {
	c := textCell("memory")
	switch {
	case s.Rig == nil || o.UsesDevices() && o.Type == planfile.MeasuredType:
		c.Text = s.DeviceName(o.Device)
	case o.UsesDevices() && o.Cost != nil && o.Cost.Disks > 0:
		c.Text = "network disk"
	case o.UsesDevices():
		c.Text = "local flash"
	}

	switch {
	case o.TooSlow():
		c.Note, c.Bad = "too slow", true
	case o.LowerBound:
		c.Note = "lower bound"
	case o.CatalogLimits:
		c.Note = "catalog limits"
	}
	return c
}

// sizingOptionTable lists all clusters that `headroom-planner size` considered, for scripts. They are in the order of
// their bills, and the infeasible ones come last.
func sizingOptionTable(p *planfile.Plan) *page.Table {
	t := &page.Table{Name: "devices", Label: "Every combination of device type, server type and replication factor",
		TextColumns: map[int]bool{4: true, 5: true, 9: true},
		Head: []string{"Device type", "Throughput per node (ops/s)", "Latency p50", "Latency p99", "Machine", "Bottleneck",
			"RF", "Servers", "Cost per month", "Origin"}}
	for _, o := range slices.SortedStableFunc(slices.Values(p.Sizing.Options), byBill) {
		rate, p50, p99 := textCell("target missed"), page.Cell{}, page.Cell{}
		if at := o.Measured; at != nil {
			rate, p50, p99 = pointCells(cmp.Or(p.Sizing.Curve(o.Device), &result.Curve{}), at)
			if !rate.Faint {
				rate = withBoundMark(numberCell(&at.OpsPerSec, display.Thousands), about, at.LimitedBy != "")
			}
		} else if o.Inconclusive {
			rate.Text = "inconclusive"
		}

		servers, cost, origin := "none", "", string(o.Origin)
		if o.Nodes > 0 {
			servers, cost = strconv.Itoa(o.Nodes), priceCell(o.USDPerMonth, o.DerivedPrice).Text
		}
		if o.Extrapolated {
			origin += ", extrapolated"
		}
		t.AddRow(append([]page.Cell{deviceCell(p.Sizing, o.Device), rate, p50, p99},
			page.TextCells(o.Type, planfile.ResourceName(o.Bottleneck), strconv.Itoa(o.Copies), servers, cost, origin)...)...)
	}
	return t
}

// sizingCaveats lists the limits of the measurements that could change the decision. s may be nil.
func sizingCaveats(s *planfile.Sizing) []string {
	if s == nil {
		return nil
	}

	list := []string{infeasibleDevicesText(s)}
	for _, note := range s.Notes {
		if note.Topic() == fact.StringsOnly {
			list = append(list, note.String())
		}
	}
	return list
}

// infeasibleDevicesText names the device types on which no cluster is feasible, with the reason for the first.
func infeasibleDevicesText(s *planfile.Sizing) string {
	var names []string
	reason, isUndecided := "", false
	for _, o := range s.Options {
		if slices.ContainsFunc(s.Options, func(other planfile.SizingOption) bool { return other.Device == o.Device && other.Nodes > 0 }) {
			continue
		}
		if len(names) == 0 {
			reason = joinNonEmpty(": ", o.Type, o.Reason.String())
			isUndecided = o.Inconclusive
		}
		names = slices.Compact(append(names, s.DeviceName(o.Device)))
	}
	if len(names) == 0 {
		return ""
	}
	if isUndecided {
		return "No cluster was found with " + strings.Join(names, ", ") + ", but the measured latency is only an upper bound."
	}
	return "No cluster is feasible with " + strings.Join(names, ", ") + " (" + reason + ")."
}
