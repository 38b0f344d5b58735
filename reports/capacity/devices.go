package capacity

import (
	"fmt"
	"slices"
	"strings"

	"headroom/loadgen/result"
	"headroom/planner/catalog"
	"headroom/planner/explain"
	"headroom/planner/model"
	"headroom/planner/planfile"
	"headroom/reports/page"
	"headroom/workloads/display"
)

// deviceTable returns the servers and the bill for each device type and level of redundancy. p must have device rows.
func deviceTable(p *planfile.Plan) *page.Table {
	t := &page.Table{Name: "servers", Label: "Servers and monthly bill by device type and tolerated failure",
		Head: []string{"Device type", "Max ops/s/core", "Read p99"}, MarkFirst: true, Notes: page.NotesBelow}
	for _, c := range p.DeviceRows[0].Clusters {
		header := "No failure"
		if c.FailureTolerance != (planfile.FailureTolerance{}) {
			header = explain.FormatTolerance(c.FailureTolerance) + " may fail"
		}
		t.Head = append(t.Head, header)
	}

	// A script gets one line for each cell.
	csv := &page.Table{Head: []string{"Device type", "Max ops/s per core", "Read p99 [ms]", "Survives", "Servers",
		"Server type", "RF", "Per month [USD]", "Fewest servers", "Their type", "Their bill [USD]"}}
	for i, row := range p.DeviceRows {
		performance := performanceCells(p, &row)
		cells := slices.Clone(performance)
		for _, c := range row.Clusters {
			cell := clusterCell(p, &row, &c)
			cell.Marked = i == 0 && c.IsRequiredLevel
			cells = append(cells, cell)

			line := append(slices.Clone(performance), textCell(explain.FormatTolerance(c.FailureTolerance)), countCell(c.Servers),
				textCell(c.Type), countCell(c.Copies), priceCell(c.USDPerMonth, c.DerivedPrice))
			if f := c.Fewest; f != nil {
				line = append(line, countCell(f.Servers), textCell(f.Type), priceCell(f.USDPerMonth, f.DerivedPrice))
			}
			csv.AddRow(line...)
		}
		t.AddRow(cells...)
	}

	t = t.WithoutEmptyColumns()
	t.CSVTable, t.Footnote = csv, deviceFootnote(p.DeviceRows)
	return t
}

// clusterCell shows the best cluster of a cell, and the one with the fewest servers as its note.
func clusterCell(p *planfile.Plan, row *planfile.DeviceRow, c *planfile.DeviceCluster) page.Cell {
	if curve := p.Sizing.Curve(row.Device); c.Nodes == 0 && curve != nil && curve.Best() == nil && curve.Inconclusive() {
		return page.Cell{Text: "undecided", Faint: true} // a latency that is only an upper bound rules out no cluster
	} else if c.Nodes == 0 {
		return page.Cell{Text: "not feasible", Faint: true}
	}

	form := func(servers func(*planfile.PlanOption) string, brief *page.Cell) *page.Cell {
		cell := &page.Cell{Text: servers(&c.PlanOption) + ", " + billText(p, &c.PlanOption), Brief: brief}
		if c.Fewest != nil && c.Fewest.Servers < c.Servers {
			cell.Note = "or " + servers(c.Fewest) + ", " + billText(p, c.Fewest)
		}
		cell.Text, cell.Note = abbreviations.Replace(cell.Text), abbreviations.Replace(cell.Note)
		return cell
	}
	count := form(func(c *planfile.PlanOption) string { return fmt.Sprint(c.Servers) }, nil)
	withoutType := form(func(c *planfile.PlanOption) string { return explain.FormatServers(c.Servers) }, count)
	return *form(func(c *planfile.PlanOption) string {
		machine, _, _ := strings.Cut(c.Type, "+") // the row names the kind of disk
		return explain.ServersName(c.Servers, machine)
	}, withoutType)
}

// trafficMark follows a bill that is mostly traffic, and licenseMark one that lacks the price of a license.
const trafficMark, licenseMark = "†", "‡"

// billText returns the monthly bill of a cluster with its caveats. It names a provider other than the recommended one.
func billText(p *planfile.Plan, c *planfile.PlanOption) string {
	text := priceCell(c.USDPerMonth, c.DerivedPrice).Text
	if c.IsMostlyTraffic() {
		text += trafficMark
	}
	if c.LacksLicense() {
		text += licenseMark
	}
	if c.OverBudget {
		text += " > budget"
	}
	return joinNonEmpty(" ", text, otherProviderTitle(p, c.Provider))
}

// deviceFootnote explains the notes and the marks in the cells of deviceTable, if there are any.
func deviceFootnote(rows []planfile.DeviceRow) string {
	var fewest, traffic, license, derived string
	var shares []float64
	for _, row := range rows {
		for _, c := range row.Clusters {
			shares = append(shares, c.TrafficShare())
			if c.DerivedPrice || c.Fewest != nil && c.Fewest.DerivedPrice {
				derived = explain.DerivedPriceNote
			}
			if c.LacksLicense() || c.Fewest != nil && c.Fewest.LacksLicense() {
				license = licenseMark + " Plus a license."
			}
			if c.Fewest != nil && c.Fewest.Servers < c.Servers {
				fewest = "Each cell has the best cluster with its monthly bill, and below it the fewest servers."
				shares = append(shares, c.Fewest.TrafficShare())
			}
		}
	}

	shares = slices.DeleteFunc(shares, func(share float64) bool { return share <= 0.5 })
	if len(shares) > 0 {
		ends := slices.Compact([]string{display.Percent(slices.Min(shares)), display.Percent(slices.Max(shares))})
		traffic = trafficMark + " Traffic between zones is " + strings.Join(ends, " to ") + " of this bill."
	}
	return joinNonEmpty(" ", fewest, traffic, license, derived)
}

// performanceCells returns the name of a device type with the origin of its results, its throughput and its p99. A
// default latency is the same for every cluster, so it is left out.
func performanceCells(p *planfile.Plan, row *planfile.DeviceRow) []page.Cell {
	name := textCell(row.Name)
	if p.Sizing != nil { // otherwise the answer says it of all rows
		name.Note = "estimated"
	}
	var throughput, latency page.Cell
	if row.MaxOpsPerSecPerCore > 0 {
		throughput = numberCell(&row.MaxOpsPerSecPerCore, formatRate)
	}
	if row.ReadP99MS != nil && (row.Device != "" || !p.HasDefaultLatency()) {
		latency = predictedP99Cell(p, row)
	}

	switch drives := row.Limits; {
	case drives == nil:
	case len(drives.LowerBounds)+len(drives.UpperBounds) > 0:
		name.Note = "limits assumed"
	case slices.Contains(drives.Assumed, catalog.FactDriveReads):
		name.Note = "rates assumed"
	case len(drives.Assumed) > 0:
		name.Note = "writes assumed"
	case drives.Origin == model.Measured:
		name.Note = "drive measured"
	}
	if c := p.Sizing.Curve(row.Device); c != nil {
		name.Note = originCell(c).Text
		if c.Device != nil && c.Device.IsVirtual {
			name.Note = "virtual disk"
		}
		throughput = estimateCell(&c.Summary.OpsPerSecPerCore, atLeast, formatRate)
	}

	switch {
	case row.Obstacle.Outcome == planfile.Insufficient:
		latency = page.Cell{Text: "too slow", Bad: true}
	case row.Obstacle.Change == planfile.OtherStorage:
		name.Note = "not requested"
	}
	return []page.Cell{name, throughput, latency}
}

// readP99Cell shows the read p99 of the recommended cluster in a state that has one. That of the healthy cluster is the
// one in the table of device types.
func readP99Cell(p *planfile.Plan, s *planfile.StateLoad) page.Cell {
	var row planfile.DeviceRow
	if len(p.DeviceRows) > 0 {
		row = p.DeviceRows[0]
	} else if len(p.Options) > 0 {
		row.Device = p.Options[0].Device
	}
	if row.ReadP99MS == nil || s.State != planfile.Healthy.Key() {
		row.ReadP99MS, row.ReadP99RangeMS = s.P99, s.P99Range
	}
	return predictedP99Cell(p, &row)
}

// predictedP99Cell shows the read p99 of row, with the range by which the plan evaluates its target.
func predictedP99Cell(p *planfile.Plan, row *planfile.DeviceRow) page.Cell {
	ends, curve := row.ReadP99RangeMS, p.Sizing.Curve(row.Device)
	if ends == nil {
		return withBoundMark(numberCell(row.ReadP99MS, display.Millis), about, curve != nil)
	}

	p99 := &result.Estimate{Value: *row.ReadP99MS, Low: ends[0], High: ends[1]}
	if curve != nil && curve.Summary.P99US != nil {
		p99.LimitedBy = curve.Summary.P99US.LimitedBy
	}
	return estimateCell(p99, atMost, display.Millis)
}

// deviceTableNote explains the throughput and the latency of deviceTable, if they were measured.
func deviceTableNote(v *view) string {
	if !isMeasured(v) {
		return ""
	}

	return "Throughput is that of the test nodes, and the p99 is for the planned load; ≥ and ≤ mark bounds."
}
