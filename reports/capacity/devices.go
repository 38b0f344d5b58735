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
	"headroom/workloads/units"
)

const (
	throughputHeader = "Max ops/s/core"
	p99Header        = "Read p99"
)

// deviceTable returns the servers and the bill for each device type and level of redundancy. p must have device rows.
func deviceTable(p *planfile.Plan) *page.Table {
	t := layOutDevices(p, func(c *planfile.PricedCluster) string {
		machine, _, _ := strings.Cut(c.Type, "+") // the row names the kind of disk
		return fmt.Sprintf("%d x %s", c.Servers, machine)
	})

	// A script gets one line for each cell.
	t.CSVTable = &page.Table{Head: []string{"Device type", "Max ops/s per core", "Read p99 [ms]", "Survives", "Servers",
		"Server type", "RF", "Per month [USD]", "Fewest servers", "Their type", "Their bill [USD]"}}
	for _, row := range p.DeviceRows {
		performance := performanceCells(p, &row)
		for _, c := range row.Clusters {
			cells := append(slices.Clone(performance), textCell(explain.FormatTolerance(c.FailureTolerance)), countCell(c.Servers),
				textCell(c.Type), countCell(c.Copies), priceCell(c.USDPerMonth, c.DerivedPrice))
			if f := c.Fewest; f != nil {
				cells = append(cells, countCell(f.Servers), textCell(f.Type), priceCell(f.USDPerMonth, f.DerivedPrice))
			}
			t.CSVTable.AddRow(cells...)
		}
	}
	return t
}

// narrowDeviceTable is deviceTable for a terminal. It omits the server types.
func narrowDeviceTable(p *planfile.Plan) *page.Table {
	t := layOutDevices(p, func(c *planfile.PricedCluster) string { return explain.FormatServers(c.Servers) })

	// Without wrapping, each row takes two lines: one for its texts and one for its notes.
	body := *t
	body.Footnote = ""
	if strings.Count(body.Render(t.Notes), "\n") <= 2*len(t.Rows) {
		return t
	}
	return layOutDevices(p, func(c *planfile.PricedCluster) string { return fmt.Sprint(c.Servers) })
}

// layOutDevices returns the table of device types. Each cell has the cheapest cluster, and the one with the fewest
// servers as its note. servers names the servers of a cluster.
func layOutDevices(p *planfile.Plan, servers func(*planfile.PricedCluster) string) *page.Table {
	t := &page.Table{Name: "servers", Label: "Servers and monthly bill by device type and tolerated failure",
		Head: []string{"Device type", throughputHeader, p99Header}, MarkFirst: true, Notes: page.NotesBelow}
	for _, c := range p.DeviceRows[0].Clusters {
		header := "No failure"
		if c.FailureTolerance != (planfile.FailureTolerance{}) {
			header = explain.FormatTolerance(c.FailureTolerance) + " may fail"
		}
		t.Head = append(t.Head, header)
	}

	var trafficShares []float64
	describe := func(c *planfile.PricedCluster) string {
		if c.TrafficShare > 0 {
			trafficShares = append(trafficShares, c.TrafficShare)
		}
		return servers(c) + ", " + billText(c, p.Best().Provider)
	}

	hasFewer, hasLatency, hasThroughput := false, false, false
	for i, row := range p.DeviceRows {
		cells := performanceCells(p, &row)
		hasThroughput = hasThroughput || !cells[1].Faint // an unknown throughput is faint
		hasLatency = hasLatency || isLatencyMeasured(p, &row) || row.Obstacle.Outcome == planfile.Insufficient

		for _, c := range row.Clusters {
			cell := noClusterCell(p, &row)
			if c.Nodes > 0 {
				cell = page.Cell{Text: describe(&c.PricedCluster), Marked: i == 0 && c.IsRequiredLevel}
			}
			if c.Fewest != nil && c.Fewest.Servers < c.Servers {
				cell.Note = "or " + describe(c.Fewest)
				hasFewer = true
			}
			cells = append(cells, cell)
		}
		t.AddRow(cells...)
	}

	if hasFewer {
		t.Footnote = "Each cell has the cheapest cluster, and below it the fewest servers."
	}
	t.Footnote = joinNonEmpty(" ", t.Footnote, trafficFootnote(trafficShares))
	if t.Footnote != "" && p.Best().Cost != nil { // Do says so too, so this is not worth a line of its own
		t.Footnote = "Bills are monthly. " + t.Footnote
	}

	if !hasThroughput {
		t = t.WithoutColumns(throughputHeader)
	}
	if !hasLatency {
		return t.WithoutColumns(p99Header)
	}
	return t
}

// trafficMark follows a bill that is mostly traffic.
const trafficMark = "†"

// trafficFootnote explains trafficMark, for bills with the given shares of traffic. It is empty without any.
func trafficFootnote(shares []float64) string {
	if len(shares) == 0 {
		return ""
	}

	share := display.Percent(slices.Max(shares))
	if lowest := display.Percent(slices.Min(shares)); lowest != share {
		share = lowest + " to " + share
	}
	return trafficMark + " Traffic between zones is " + share + " of this bill."
}

// isLatencyMeasured reports whether row has a p99 that rests on a measurement.
func isLatencyMeasured(p *planfile.Plan, row *planfile.DeviceRow) bool {
	return row.ReadP99MS != nil && (row.Device != "" || !p.HasDefaultLatency())
}

// performanceCells returns the name of a device type with the origin of its results, its throughput and its p99.
func performanceCells(p *planfile.Plan, row *planfile.DeviceRow) []page.Cell {
	name := page.Cell{Text: row.Name, Note: "estimated"}
	throughput := page.Cell{Text: "unknown", Faint: true}
	latency := throughput
	if row.MaxOpsPerSecPerCore > 0 {
		throughput = page.Cell{Text: formatRate(row.MaxOpsPerSecPerCore), Raw: formatCSVNumber(&row.MaxOpsPerSecPerCore)}
	}
	if ms := row.ReadP99MS; isLatencyMeasured(p, row) {
		latency = page.Cell{Text: units.FormatMicros(1000 * *ms), Note: "at " + formatRate(row.LoadPerCore), Raw: formatCSVNumber(ms)}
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
	if c := measuredCurve(p, row); c != nil {
		name.Note = originCell(c).Text
		throughput = estimateCell(&c.Summary.OpsPerSecPerCore, atLeast, formatRate)
		if row.ReadP99MS != nil {
			latency = predictedP99Cell(c, row)
		}
	}

	switch {
	case row.Obstacle.Outcome == planfile.Insufficient:
		latency = page.Cell{Text: "too slow", Bad: true}
	case row.Obstacle.Change == planfile.OtherStorage:
		name.Note = "not requested"
	}
	return []page.Cell{name, throughput, latency}
}

// noClusterCell stands for a cluster that was not found. A latency that is only an upper bound rules none out.
func noClusterCell(p *planfile.Plan, row *planfile.DeviceRow) page.Cell {
	if c := measuredCurve(p, row); c != nil && c.Best() == nil && c.Inconclusive() {
		return page.Cell{Text: "undecided", Faint: true}
	}
	return page.Cell{Text: "not feasible", Faint: true}
}

// measuredCurve returns the curve of the device type of row, or nil if it was not measured in rounds.
func measuredCurve(p *planfile.Plan, row *planfile.DeviceRow) *result.Curve {
	if p.Sizing == nil {
		return nil
	}
	i := slices.IndexFunc(p.Sizing.Curves, func(c result.Curve) bool { return c.Name == row.Device && c.Summary != nil })
	if i < 0 {
		return nil
	}
	return &p.Sizing.Curves[i]
}

// predictedP99Cell shows the read p99 of row with the range by which the plan evaluates its target.
func predictedP99Cell(c *result.Curve, row *planfile.DeviceRow) page.Cell {
	formatMS := func(ms float64) string { return units.FormatMicros(1000 * ms) }
	ends := row.ReadP99RangeMS
	if ends == nil {
		return page.Cell{Text: about + formatMS(*row.ReadP99MS), Raw: formatCSVNumber(row.ReadP99MS)}
	}

	plannedShare := row.LoadPerCore / max(row.MaxOpsPerSecPerCore, 1)
	p99 := &result.Estimate{Value: *row.ReadP99MS, Low: ends[0], High: ends[1], LimitedBy: readsLimitedBy(c, plannedShare)}
	return estimateCell(p99, atMost, formatMS)
}

// readsLimitedBy returns the interference that limited the read p99 of c at a share of its maximum throughput. That p99
// is predicted from the points up to the first one above that load, so it is a bound if any of them is.
func readsLimitedBy(c *result.Curve, share float64) result.Interference {
	for _, p := range c.Points {
		if p.ClosedLoop || p.Reads == nil || p.Reads.P99 == nil || p.Reads.P99.Value == 0 {
			continue
		}
		isLast := c.RatePerCoreOrNode(p.OpsPerSec) >= share*c.Summary.OpsPerSecPerCore.Value
		if by := p.Reads.P99.LimitedBy; by != "" || isLast {
			return by
		}
	}
	return ""
}

// billText returns the monthly bill of a cluster with its caveats. It names a provider other than the given one.
func billText(c *planfile.PricedCluster, provider string) string {
	text := "no price"
	if c.USDPerMonth != nil {
		text = formatPrice(c.USDPerMonth, c.DerivedPrice)
	}
	if c.TrafficShare > 0 {
		text += trafficMark
	}
	if c.LacksLicense {
		text += " + license"
	}
	if c.OverBudget {
		text += " > budget"
	}
	if c.Provider != provider {
		text = joinNonEmpty(" on ", text, catalog.ProviderTitle(c.Provider))
	}
	return text
}

// deviceTableNote explains the throughput and the latency of deviceTable in a report.
func deviceTableNote(p *planfile.Plan) string {
	text := "Throughput is estimated for the planned servers, and includes the work of replicas."
	if p.Sizing != nil {
		text = "Throughput is that of the test nodes."
	}
	if slices.ContainsFunc(p.DeviceRows, func(row planfile.DeviceRow) bool { return isLatencyMeasured(p, &row) }) {
		text += " The p99 is predicted for the planned servers, at the planned operations per second and core."
	}
	if p.Sizing != nil {
		text = strings.Join(append([]string{text, rangesText(p.Sizing)}, driveCaveats(p.Sizing)...), " ")
	}
	return text
}
