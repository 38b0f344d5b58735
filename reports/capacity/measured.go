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
		Head:     []string{"Device type", "Max ops/s per core", "CPU per op", "At ops/s per core", "p50", "p99", "Machine's p99", "Origin"},
		Optional: []string{"CPU per op", "p50"}}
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

// formatRate formats a rate with three significant digits.
func formatRate(v float64) string {
	unit := math.Pow(10, max(math.Floor(math.Log10(max(v, 1)))-2, 0))
	return display.Thousands(math.Round(v/unit) * unit)
}

// intervalText states the meaning of the intervals. A run cannot tell how fast the machine will be in an hour.
const intervalText = "The range of a rate covers an immediate rerun 19 times in 20, " +
	"and that of a latency spans the periods of the run."

// measuredNotes explains measuredTable: the test conditions, the intervals and the bounds.
func measuredNotes(s *planfile.Sizing) []string {
	r := s.Rig
	if r == nil {
		return []string{"The test nodes ran on " + s.Host + ". Each point is a single run without an interval."}
	}

	where := "shared one core with the load generator, on a machine with " + s.Host
	if s.OverSSH {
		where = fmt.Sprintf("used %s of hosts with %s, which are assumed to have been idle", display.Plural(r.NodeCores, "core"), s.Host)
	} else if len(r.GeneratorCPUs) > 0 {
		where = fmt.Sprintf("had %s and the load generator %d more, on a machine with %s",
			display.Plural(r.NodeCores, "core"), len(r.GeneratorCPUs), s.Host)
	}
	replicas := " and include the work of all replicas"
	if r.Nodes == 1 {
		replicas = ", and plans add the work of any replicas"
	}

	lines := []string{fmt.Sprintf("%s %s. Results are per node core%s. %s", display.Plural(r.Nodes, "test node"), where, replicas, intervalText)}
	for _, c := range s.Curves {
		for _, text := range curveNotes(s, &c) {
			if !slices.Contains(lines, text) { // most apply to all curves
				lines = append(lines, text)
			}
		}
	}
	if s.Disturbed && !s.DisturbanceMatters() {
		lines = append(lines, display.Capitalize(explain.DisturbanceText(s, explain.Report)))
	}
	return lines
}

// minNANDReadUS is the shortest time in which a drive reads 4 KiB from NAND flash.
const minNANDReadUS = 40

// curveNotes lists what a reader must know to compare the results of c with other measurements.
func curveNotes(s *planfile.Sizing, c *result.Curve) (lines []string) {
	m, name := cmp.Or(c.Summary, &result.CurveSummary{}), s.DeviceName(c.Name)
	if m.EchoServerP99US != nil {
		lines = append(lines, "The machine's p99 is that of a server that does nothing. It is part of every p99, and no store can lower it.")
	}
	if m.ReplicationUS != nil {
		lines = append(lines, "Latencies include "+units.FormatMicros(m.ReplicationUS.Value)+" for replicating a write.")
	}
	if speed := m.MachineSpeed; speed != nil {
		lines = append(lines, fmt.Sprintf("The machine ran at %.0f–%.0f%% of the typical speed shown here. Plans allow for that.", 100*speed.P10, 100*speed.P90))
	}
	if d := c.Device; d != nil && d.ReadP50US > 0 && d.ReadP50US < minNANDReadUS {
		lines = append(lines, fmt.Sprintf("%s reads in %s, faster than NAND flash, so its reads came from a cache.",
			d.Drive, units.FormatMicros(d.ReadP50US)))
	}
	if c.Device != nil && c.Device.Dilation > 1 {
		lines = append(lines, fmt.Sprintf("%s was emulated %g times slower than real time. Its results combine the device's part, converted back, "+
			"with the node's part from the runs in memory.", display.Capitalize(name), c.Device.Dilation))
	}
	for _, e := range []*result.Estimate{&m.OpsPerSecPerCore, m.P50US, m.P99US} {
		if e != nil && e.LimitedBy != "" {
			lines = append(lines, fmt.Sprintf("Runs on %s were limited by %s, so the nodes may do better than ≥ or ≤ says.", name, e.LimitedBy.Cause()))
		}
	}
	return lines
}

// measuredBlocks gives the measured results of each device type. The short answer omits the test conditions.
func measuredBlocks(v *view) []page.Block {
	s := v.Sizing
	if len(s.Curves) == 0 || v.level == levelShort {
		return withNotes(measuredTable(s))
	}
	return append([]page.Block{measuredTable(s)}, notes(measuredNotes(s)...)...)
}

// latencyCurves draws the latency of each device type against its throughput, and marks the load on the recommended cluster.
func latencyCurves(v *view) []page.Block {
	s := v.Sizing
	o := curves.Options{XUnit: "operations per second per node", TargetUS: cmp.Or(s.ReadP99US, s.WriteP99US), Width: chart.HalfWidth}
	if measuredTable(s) != nil {
		o.XUnit += " core"
		o.PlannedLoad = s.PlannedLoadPerCore()
	}
	return []page.Block{curves.LatencyThroughputChart(namedCurves(s), o)}
}

// namedCurves returns copies of the curves with the names of their device types in place of the labels.
func namedCurves(s *planfile.Sizing) []result.Curve {
	list := slices.Clone(s.Curves)
	for i := range list {
		list[i].Name = s.DeviceName(list[i].Name)
	}
	return list
}

func pointBlocks(v *view) []page.Block {
	t := &page.Table{Name: "points", Label: "Measured points", TextColumns: map[int]bool{1: true, 6: true, 7: true},
		Head: []string{"Device type", "Loop", "Throughput per node (ops/s)", "Latency p50", "Latency p99",
			"Device reads per get", "Run folder", "Limited by"}, ScreenOnly: map[int]bool{6: true},
		CSVHead: releasedNames} // CSV gives the throughput per node, even if the page shows it per core
	for _, c := range v.Sizing.Curves {
		if c.Cores > 0 {
			t.Head[2] = "Throughput per core (ops/s)"
		}
		for _, p := range c.Points {
			loop := "open"
			if p.ClosedLoop {
				loop = "closed"
			}
			rate, p50, p99 := pointCells(&c, &p)
			if !rate.Faint {
				rate.Raw = fmt.Sprintf("%.0f", p.OpsPerSec/float64(max(c.Nodes, 1)))
			}
			t.AddRow(deviceCell(v.Sizing, c.Name), textCell(loop), rate, p50, p99,
				textCell(display.Optionalf(p.DeviceReadsPerGet, "%.2f", "")), textCell(p.Dir), textCell(p.LimitedBy.Cause()))
		}
	}
	return withNotes(t)
}

// pointCells shows the throughput and the latencies of a point of c.
func pointCells(c *result.Curve, p *result.CurvePoint) (rate, p50, p99 page.Cell) {
	rate = textCell(formatRate(c.RatePerCoreOrNode(p.OpsPerSec)))
	sign := atMost
	if p.ClosedLoop {
		sign = about // this latency depends on the number of clients, so it is no bound
	}
	if p.ClosedLoop && c.Summary != nil {
		rate = estimateCell(&c.Summary.OpsPerSecPerCore, atLeast, formatRate)
	}

	latency := func(e *result.Estimate, us *float64) page.Cell {
		plain := display.Optional(us, units.FormatMicros, "infinite")
		if e == nil { // the point was not measured in rounds
			return withBoundMark(textCell(plain), sign, p.LimitedBy != "" && us != nil)
		}
		cell := estimateCell(e, sign, units.FormatMicros)
		if !cell.Faint {
			cell.Raw = plain
		}
		return cell
	}
	return rate, latency(p.P50, p.P50US), latency(p.P99, p.P99US)
}

var notMeasured = page.Cell{Text: "not measured", Faint: true}
