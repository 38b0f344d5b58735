package capacity

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"headroom/loadgen/result"
	"headroom/planner/explain"
	"headroom/planner/planfile"
	"headroom/reports/internal/chart"
	"headroom/reports/internal/curves"
	"headroom/reports/page"
	"headroom/workloads/display"
	"headroom/workloads/units"
)

// measuredTable returns the table of what `headroom-planner size` measured on each device type, with
// the intervals as the notes of its cells. It returns nil if the sizing has no intervals.
func measuredTable(s *planfile.Sizing) *page.Table {
	t := &page.Table{Name: "measured", Label: "What was measured", Notes: page.NotesBelow,
		TextColumns: map[int]bool{7: true}, Units: map[int]string{2: "us", 4: "us", 5: "us", 6: "us"},
		Head: []string{"Device type", "Max ops/s per core", "CPU per op", "At ops/s per core", "p50", "p99", "Machine's p99", "Origin"}}
	for _, c := range s.Curves {
		m := c.Summary
		if m == nil {
			return nil
		}

		cpu, machine := notMeasured, notMeasured
		if m.CPUUS != nil {
			cpu = estimateCell(m.CPUUS, about, units.FormatMicros)
		}
		if m.EchoServerP99US != nil {
			machine = estimateCell(m.EchoServerP99US, atMost, units.FormatMicros)
		}
		t.AddRow(deviceCell(s, c.Name), estimateCell(&m.OpsPerSecPerCore, atLeast, formatRate), cpu,
			page.Cell{Text: formatRate(m.LoadPerCore), Raw: formatCSVNumber(&m.LoadPerCore)},
			estimateCell(m.P50US, atMost, units.FormatMicros), estimateCell(m.P99US, atMost, units.FormatMicros),
			machine, originCell(&c))
	}
	return t.OrNil()
}

// narrowMeasuredTable is like measuredTable, but has each origin below its device type, to leave room for the intervals.
func narrowMeasuredTable(s *planfile.Sizing) *page.Table {
	t := measuredTable(s)
	for _, row := range t.Rows {
		row[0].Note = row[len(row)-1].Text
	}
	return t.WithoutColumns("Origin")
}

// These signs precede a result that the test machines limited.
const atLeast, atMost, about = "≥ ", "≤ ", "≈ "

// estimateCell shows an estimate, with its interval as the note. If the test machines limited the measurement, the
// nodes may do better than its interval, so the cell has only the end that sign selects.
func estimateCell(e *result.Estimate, sign string, format func(float64) string) page.Cell {
	if e == nil {
		return page.Cell{Text: "infinite", Bad: true}
	}

	c := page.Cell{Text: format(e.Value), Raw: formatCSVNumber(&e.Value)}
	switch {
	case e.FromMemory:
		return notMeasured
	case e.LimitedBy != "":
		c.Text = sign + format(boundOf(e, sign))
	case e.Rounds == 1:
		c.Note = "one sample"
	default:
		c.Note = formatInterval(format(e.Low), format(e.High))
	}
	return c
}

// boundOf returns the number that may follow sign. The value itself is no bound, because the next run may do worse.
func boundOf(e *result.Estimate, sign string) float64 {
	switch sign {
	case atLeast:
		return e.Low
	case atMost:
		return e.High
	}
	return e.Value
}

// withBoundMark prefixes the result of a single run with sign, if the test machines limited that run.
func withBoundMark(c page.Cell, sign string, isBound bool) page.Cell {
	if isBound && !c.Faint {
		c.Raw = cmp.Or(c.Raw, c.Text)
		c.Text = sign + c.Text
	}
	return c
}

// formatInterval joins two formatted values, and gives a common unit only once.
func formatInterval(low, high string) string {
	if number, unit, ok := strings.Cut(low, " "); ok && strings.HasSuffix(high, " "+unit) {
		low = number
	}
	return low + "–" + high
}

// originCell names the device on which a curve was measured. CSV says only whether it was measured or emulated.
func originCell(c *result.Curve) page.Cell {
	cell := page.Cell{Text: "measured", Note: display.Plural(c.Summary.OpsPerSecPerCore.Rounds, "round")}
	switch d := cmp.Or(c.Device, &result.Device{}); {
	case d.Profile != "":
		cell.Text = "emulated"
	case d.Drive != "":
		cell.Text, cell.Raw = driveName(d), cell.Text
	}
	if c.Summary.OpsPerSecPerCore.LimitedBy != "" {
		cell.Note = "lower bound"
	}
	return cell
}

func driveName(d *result.Device) string {
	if d.IsVirtual {
		return "virtual disk " + d.Drive
	}
	return d.Drive
}

// minNANDReadUS is the shortest time in which a drive reads 4 KiB from NAND flash. A faster read came from a cache.
const minNANDReadUS = 40

// driveCaveats names each measured drive whose latency cannot stand for that of a planned one. It names none if the
// recommendation is for the measured machine.
func driveCaveats(s *planfile.Sizing) (lines []string) {
	if s.Recommended != nil && !s.Options[*s.Recommended].Extrapolated {
		return nil
	}
	for _, c := range s.Curves {
		switch d := c.Device; {
		case d == nil || d.Drive == "":
		case d.ReadP50US > 0 && d.ReadP50US < minNANDReadUS:
			lines = append(lines, fmt.Sprintf("%s reads in %s, faster than NAND flash, so its latency cannot stand for the planned drive's.",
				d.Drive, units.FormatMicros(d.ReadP50US)))
		case d.IsVirtual:
			lines = append(lines, d.Drive+" is a virtual disk, so its latency cannot stand for the planned drive's.")
		}
	}
	return lines
}

// formatRate formats a rate with three significant digits.
func formatRate(v float64) string {
	unit := math.Pow(10, max(math.Floor(math.Log10(max(v, 1)))-2, 0))
	return display.Thousands(math.Round(v/unit) * unit)
}

// comparisonLines returns the ratios between the device types, the delay of replication and the machine's drift, as far as
// they were measured.
func comparisonLines(s *planfile.Sizing) (lines []string) {
	var speed *result.SpeedRange
	var replication *result.Estimate
	for _, c := range s.Curves {
		m := cmp.Or(c.Summary, &result.CurveSummary{})
		speed = cmp.Or(speed, m.MachineSpeed)
		replication = cmp.Or(replication, m.ReplicationUS)
	}

	if text := ratiosText(s); text != "" {
		lines = append(lines, text)
	}
	if replication != nil {
		lines = append(lines, fmt.Sprintf("Rates are those of one node without replicas. Latencies include %s for replicating a write.",
			units.FormatMicros(replication.Value)))
	}
	if speed != nil {
		lines = append(lines, fmt.Sprintf("Drift: the machine ran at %.0f–%.0f%% of the typical speed shown here. Plans allow for that.",
			100*speed.P10, 100*speed.P90))
	}
	return lines
}

// ratiosText compares the maximum throughput of each device type with a base, which is memory or else the first device
// type. If one of the two rates is only a lower bound, the ratio is only a bound too. If both are, the ratio is
// unknown.
func ratiosText(s *planfile.Sizing) string {
	if measuredTable(s) == nil {
		return ""
	}
	base := s.Curves[0]
	if i := slices.IndexFunc(s.Curves, func(c result.Curve) bool { return c.Name == "dram" }); i >= 0 {
		base = s.Curves[i]
	}
	isBound := func(c result.Curve) bool { return c.Summary.OpsPerSecPerCore.LimitedBy != "" }

	var ratios []string
	for _, c := range s.Curves {
		switch name, r := s.DeviceName(c.Name), c.Summary.Relative; {
		case c.Name == base.Name:
		case isBound(c) && isBound(base):
			ratios = append(ratios, name+" unknown (both are bounds)")
		case r == nil || r.To != base.Name: // memory is also measured for an emulated device, but is then not in the table
		case isBound(c):
			ratios = append(ratios, name+" at least "+formatRatio(r.Ratio.Low))
		case isBound(base):
			ratios = append(ratios, name+" at most "+formatRatio(r.Ratio.High))
		default:
			cell := estimateCell(&r.Ratio, "", formatRatio)
			ratios = append(ratios, fmt.Sprintf("%s %s (%s)", name, cell.Text, cell.Note))
		}
	}
	if ratios == nil {
		return ""
	}
	return fmt.Sprintf("Throughput relative to %s: %s.", s.DeviceName(base.Name), strings.Join(ratios, ", "))
}

// formatRatio formats a ratio with two decimals, or with two significant digits if it is small.
func formatRatio(v float64) string {
	if v < 0.1 {
		return fmt.Sprintf("%.2g", v)
	}
	return fmt.Sprintf("%.2f", v)
}

// intervalText states the coverage of the intervals. A run cannot tell how long a stall would last if it met none, nor
// how fast the machine will be in an hour.
const intervalText = "A range covers an immediate rerun 19 times in 20, unless that meets a longer stall."

// measuredNotes explains measuredTable: the test conditions, the intervals and the bounds.
func measuredNotes(s *planfile.Sizing) []string {
	r := s.Rig
	if r == nil {
		return []string{"The test nodes ran on " + s.Host + ". Each point is a single run without an interval."}
	}

	where := fmt.Sprintf("shared one core with the load generator, on a machine with %s", s.Host)
	if s.OverSSH {
		where = fmt.Sprintf("used %s of hosts with %s", display.Plural(r.NodeCores, "core"), s.Host)
	} else if len(r.GeneratorCPUs) > 0 {
		where = fmt.Sprintf("had %s and the load generator %d more, on a machine with %s",
			display.Plural(r.NodeCores, "core"), len(r.GeneratorCPUs), s.Host)
	}
	replicas := " and include the work of all replicas"
	if r.Nodes == 1 {
		replicas = ", and plans add the work of any replicas"
	}
	lines := []string{fmt.Sprintf("%s %s. %s kept up to %d requests in flight. Results are per node core%s. "+
		"CPU per op is measured at the maximum throughput. %s",
		display.Plural(r.Nodes, "test node"), where, display.Plural(r.Clients, "client"), r.InFlight, replicas, intervalText)}

	if slices.ContainsFunc(s.Curves, func(c result.Curve) bool { return c.Summary != nil && c.Summary.EchoServerP99US != nil }) {
		lines = append(lines, "The machine's p99 is that of a server that does nothing. It is part of every p99, and no store can lower it.")
	}
	if s.OverSSH {
		lines = append(lines, "Other processes on the hosts were not measured, so the results assume that the hosts were idle.")
	}

	for _, c := range s.Curves {
		if c.Summary != nil && c.Summary.InFlight > r.InFlight {
			lines = append(lines, fmt.Sprintf("The maximum throughput on %s needed %d requests in flight.", s.DeviceName(c.Name), c.Summary.InFlight))
		}
		if c.Device != nil && c.Device.Dilation > 1 {
			lines = append(lines, fmt.Sprintf("%s was emulated %g times slower than real time. Its results combine the device's part, converted back, "+
				"with the node's part from the runs in memory.", display.Capitalize(s.DeviceName(c.Name)), c.Device.Dilation))
		}
	}

	if s.Disturbed && !s.DisturbanceMatters() {
		lines = append(lines, display.Capitalize(explain.DisturbanceText(s, explain.Report)))
	}
	return append(lines, rigLimitNotes(namedCurves(s))...)
}

// rigLimitNotes returns a note for each bottleneck of the test machines. The note names the device types whose runs
// were limited.
func rigLimitNotes(list []result.Curve) (lines []string) {
	var causes []string
	devices := map[string][]string{}
	for _, c := range list {
		m := cmp.Or(c.Summary, &result.CurveSummary{})
		for _, e := range []*result.Estimate{&m.OpsPerSecPerCore, m.P50US, m.P99US} {
			if e == nil || e.LimitedBy == "" {
				continue
			}
			cause := e.LimitedBy.Cause()
			if devices[cause] == nil {
				causes = append(causes, cause)
			}
			devices[cause] = slices.Compact(append(devices[cause], c.Name))
		}
	}

	for _, cause := range causes {
		lines = append(lines, fmt.Sprintf("Runs on %s were limited by %s. Values marked ≥ or ≤ are bounds: the nodes may do better.",
			strings.Join(devices[cause], ", "), cause))
	}
	return lines
}

// addMeasurements adds the section with the measured results of each device type. The parameter further holds blocks to
// append to the section.
func addMeasurements(d *page.Document, s *planfile.Sizing, further ...page.Block) {
	if len(s.Curves) > 0 {
		notes := slices.Concat(comparisonLines(s), driveCaveats(s), measuredNotes(s))
		d.Add("measured", "What was measured", slices.Concat([]page.Block{measuredTable(s)}, noteBlocks(notes...), further)...)
	}
}

// latencyCurves draws the latency of each device type against its throughput, and marks the load on the recommended
// cluster. It returns nil without measurements.
func latencyCurves(p *ReportInput, width float64) *page.Figure {
	s := p.Sizing
	if s == nil {
		return nil
	}

	o := curves.Options{XUnit: "operations per second per node", TargetUS: cmp.Or(s.ReadP99US, s.WriteP99US), Width: width}
	if measuredTable(s) != nil {
		o.XUnit += " core"
		o.PlannedLoad = s.PlannedLoadPerCore()
	}
	return curves.LatencyThroughputChart(namedCurves(s), o)
}

// namedCurves returns copies of the curves with the names of their device types in place of the labels.
func namedCurves(s *planfile.Sizing) []result.Curve {
	list := slices.Clone(s.Curves)
	for i := range list {
		list[i].Name = s.DeviceName(list[i].Name)
	}
	return list
}

// throughputChart draws the maximum throughput of each device type, or returns nil if there is
// nothing to compare.
func throughputChart(list []result.Curve) *page.Figure {
	r := chart.RowChart{Unit: "maximum operations per second per node core",
		Alt: "Maximum throughput of each device type, with its 95 % interval."}
	exact := chart.Swatch{Name: "throughput", Color: chart.HeatMapColors[2]}
	bound := chart.Swatch{Name: "lower bound", Color: chart.Gold}

	for _, c := range list {
		if c.Summary == nil {
			return nil
		}
		e := &c.Summary.OpsPerSecPerCore
		kind := exact
		if e.FromMemory {
			continue
		}
		if e.LimitedBy != "" {
			kind = bound
		}

		if !slices.Contains(r.Legend, kind) {
			r.Legend = append(r.Legend, kind)
		}
		row := chart.Row{Label: c.Name, Text: estimateCell(e, atLeast, formatRate).Text}
		row.Bars = []chart.Bar{{To: e.Value, Color: kind.Color}}
		if kind == exact {
			row.Spans = []chart.Span{{From: e.Low, To: e.High, Color: chart.Slate}}
		} else {
			row.Bars[0].To = boundOf(e, atLeast)
		}
		r.Rows = append(r.Rows, row)
	}
	if len(r.Rows) < 2 {
		return nil
	}
	return page.Draw("throughput", r.Alt, r, chart.WideWidth)
}

func pointTable(s *planfile.Sizing) *page.Table {
	t := &page.Table{Name: "points", Label: "Measured points", TextColumns: map[int]bool{1: true, 6: true, 7: true},
		Head: []string{"Device type", "Loop", "Throughput per node (ops/s)", "Latency p50", "Latency p99",
			"Device reads per get", "Run folder", "Limited by"}, ScreenOnly: map[int]bool{6: true},
		CSVHead: releasedNames} // CSV gives the throughput per node, even if the page shows it per core
	for _, c := range s.Curves {
		if c.Cores > 0 {
			t.Head[2] = "Throughput per core (ops/s)"
		}
		for _, p := range c.Points {
			loop := "open"
			if p.ClosedLoop {
				loop = "closed"
			}

			ops := formatRate(shownRate(&c, &p, c.RatePerCoreOrNode(p.OpsPerSec)))
			if p.ClosedLoop && p.LimitedBy != "" {
				ops = atLeast + ops
			}
			reads := ""
			if p.DeviceReadsPerGet != nil {
				reads = fmt.Sprintf("%.2f", *p.DeviceReadsPerGet)
			}

			row := page.TextCells(c.Name, loop, ops, "", "", reads, p.Dir, p.LimitedBy.Cause())
			row[0] = deviceCell(s, c.Name)
			row[2].Raw = fmt.Sprintf("%.0f", p.OpsPerSec/float64(max(c.Nodes, 1)))
			row[3] = pointLatencyCell(&p, p.P50, p.P50US)
			row[4] = pointLatencyCell(&p, p.P99, p.P99US)
			hideMemoryResults(&c, &p, row[2:5])
			t.Rows = append(t.Rows, row)
		}
	}
	return t
}

// shownRate returns the number to print for rate, which is the throughput of p in any unit. If p is a maximum throughput
// that is only a bound, that is the low end of its interval.
func shownRate(c *result.Curve, p *result.CurvePoint, rate float64) float64 {
	if !p.ClosedLoop || p.LimitedBy == "" || c.Summary == nil || rate == 0 {
		return rate
	}
	maximum := &c.Summary.OpsPerSecPerCore
	return rate * boundOf(maximum, atLeast) / maximum.Value
}

// pointLatencyCell shows a percentile of p, whose estimate is e. A point that was not measured in rounds has only us.
func pointLatencyCell(p *result.CurvePoint, e *result.Estimate, us *float64) page.Cell {
	if e == nil {
		return withBoundMark(textCell(formatLatency(us)), latencySign(p), p.LimitedBy != "" && us != nil)
	}
	c := estimateCell(e, latencySign(p), units.FormatMicros)
	c.Raw = formatLatency(us)
	return c
}

// latencySign returns the mark for a latency of p that the test rig limited. That of a closed loop depends on the number of
// clients, so it is not a bound.
func latencySign(p *result.CurvePoint) string {
	if p.ClosedLoop {
		return about
	}
	return atMost
}

// hideMemoryResults marks a cell as not measured if its value comes from the in-memory runs instead of the curve's
// device type. cells holds the throughput, the p50 and the p99 of the point p.
func hideMemoryResults(c *result.Curve, p *result.CurvePoint, cells []page.Cell) {
	var throughput *result.Estimate
	if p.ClosedLoop && c.Summary != nil {
		throughput = &c.Summary.OpsPerSecPerCore
	}
	for i, e := range []*result.Estimate{throughput, p.P50, p.P99} {
		if e != nil && e.FromMemory {
			cells[i] = notMeasured
		}
	}
}

func formatLatency(us *float64) string { return display.Optional(us, units.FormatMicros, "infinite") }
