// Package runs builds the report of one load test from its summary and the charts' data of package stats. It
// chooses the charts, tables and sentences, but computes no statistics and produces no markup.
//
// A chart or table without data is replaced by a sentence that explains why it is missing.
package runs

import (
	"fmt"
	"strings"

	"headroom/loadgen/result"
	"headroom/reports/internal/stats"
	"headroom/reports/page"
	"headroom/workloads/display"
)

// Opening returns the start of a run's report: the verdict and the digest. It draws no charts.
func Opening(f *stats.RunStats) *page.Document {
	s := f.Run.Summary
	d := &page.Document{Kind: "Headroom run report", Meta: metaLine(f), Title: "Load test", Lead: Title(f) + "."}
	if s.Workload.Name != "" {
		d.Title += ": " + s.Workload.Name
	}
	d.Footer = "To check these results against the raw data, run headroom-reports verify on the run folder."
	if s.ID != "" {
		d.Footer = "Run " + s.ID + ". " + d.Footer
	}

	Conclude(d, StatusOf(&s), Verdicts(f))
	if f.Run.Summary.All.Count > 0 {
		fillDigest(d.Digest, f)
	}
	return d
}

// Document returns the report of a run.
func Document(f *stats.RunStats) *page.Document {
	d := Opening(f)
	checks := Checks(Verdicts(f))
	if discardReason(f) != "" {
		d.Add("verdicts", "Checks", append(page.VerdictBlocks(checks), MethodNote)...)
		addHosts(d, f)
		addCommands(d, f)
		return d
	}

	d.AddWithLayout(page.NoCard, "figures", "Key numbers", measuredValues(f))
	addTimeSeries(d, f)
	if t := periodTable(f); t != nil {
		d.Add("periods", "Stages and steps", t)
	}
	d.Add("verdicts", "Checks", append(page.VerdictBlocks(checks), MethodNote)...)
	if t := sloTable(f); t != nil {
		d.Add("slo", "Latency targets", t)
	}

	d.Add("percentiles", "Percentiles",
		page.OrPlaceholder(percentileChart(f), "Nothing to draw: the interval logs (*.hlog) are empty or not whole."), latencyKindTable(f))
	addLatencyBreakdown(d, f)

	addAvailability(d, f)
	d.Add("audit", "Audit", page.Text(auditSentence(f)), AuditTable(f.Run.Summary.Audit, f.Run.Summary.Conflicts...), conflictTable(f))
	if t := siteTables(f); t != nil {
		d.Add("sites", "Sites", t...)
	}
	if t := xdrTables(f); t != nil {
		d.Add("links", "Cross-datacenter replication (XDR)", t...)
	}
	d.Add("redundancy", "Redundancy over time", page.OrPlaceholder(redundancyChart(f), "Not measured: no server reported its migrations."))

	addNodes(d, f)
	addHosts(d, f)
	if t := serverTables(f); t != nil {
		d.Add("servers", "Servers and client", t...)
	}
	addDevices(d, f)
	addOperations(d, f)

	d.Add("environment", "Environment", page.OrPlaceholder(EnvironmentTable(f.Run.Environment), "environment.json is missing or empty."))
	workload := page.Block(page.Placeholder("workload.yaml is missing."))
	if f.Run.Workload != "" {
		workload = page.Code(f.Run.Workload)
	}
	d.Add("generator", "Generator", append(generatorCharts(f), generatorTable(f))...)
	d.Add("workload", "Workload", workload)
	addCommands(d, f)

	if f.Windows != nil {
		for _, g := range f.Windows.Groups {
			d.AddWindows(g.Name, g.Step, g.Data)
		}
	}
	return d
}

// TimeSeriesBlocks returns the time series charts of a run with their legend.
func TimeSeriesBlocks(f *stats.RunStats) []page.Block {
	t := drawTimeSeriesCharts(f)
	key := page.Legend{{Class: "k-line", Text: "fault"}, {Class: "k-gap", Text: "outage"}, {Class: "k-down", Text: "node down"},
		{Class: "k-move", Text: "migrating"}, {Class: "k-stop", Text: "writes stopped"}, {Class: "k-view", Text: "new view"},
		{Class: "k-fail", Text: "operations failed"}}
	blocks := []page.Block{key, page.OrPlaceholder(t.throughput, "Nothing to draw: series.csv has no second of the measured phase."),
		page.OrPlaceholder(t.latency, "Nothing to draw: no operation completed, or no latencies were recorded.")}
	if t.heat != nil {
		blocks = append(blocks, t.heat)
	}
	return blocks
}

func addTimeSeries(d *page.Document, f *stats.RunStats) {
	blocks := TimeSeriesBlocks(f)
	if f.Windows != nil {
		step := f.Windows.Groups[0].Step
		blocks = append(blocks,
			page.TimeRangePanel{Note: fmt.Sprintf("Drag across a chart to see the exact percentiles of a time range, in steps of %s. "+
				"The arrow keys move the range. This requires JavaScript, but no network.", display.Plural(step, "second"))})
	}
	d.Add("time", "Throughput and latency over time", blocks...)
}

func addAvailability(d *page.Document, f *stats.RunStats) {
	t := faultTable(f)
	if t == nil {
		d.Add("availability", "Availability", append(outageBlocks(f), page.Text("The generator injected no fault in this run."))...)
		return
	}
	d.Add("availability", "Availability",
		append(outageBlocks(f), page.Text("The failover time is the duration of the outage that a fault caused. "+
			"If it caused none, it is the highest response time of an operation from 1 s before to 5 s after the fault. The other times are counted from the fault."), t)...)
}

func addNodes(d *page.Document, f *stats.RunStats) {
	t := nodeTable(f)
	if t == nil {
		d.Add("nodes", "Nodes", page.Placeholder("No node was sampled."))
		return
	}
	blocks := []page.Block{page.Text(balanceSentence(f.NodeRows)), partitionBalanceChart(f)}
	blocks = append(blocks, nodeMetricCharts(f)...)
	d.Add("nodes", "Nodes", append(blocks, t)...)
}

func addOperations(d *page.Document, f *stats.RunStats) {
	t := operationTable(f)
	if t == nil {
		d.Add("operations", "Operations", page.Placeholder("The run has no operations."))
		return
	}
	d.Add("operations", "Operations",
		page.Text("Response times are measured from the intended start, and failed operations count as infinite. The small print is the 99% confidence interval."),
		operationChart(f), t)
}

func addCommands(d *page.Document, f *stats.RunStats) {
	command := page.Block(page.Placeholder("The command was not recorded."))
	if words := f.Run.Summary.Command; len(words) > 0 {
		command = page.Code(page.FormatCommand(words))
	}
	blocks := []page.Block{command}
	if t := eventTable(f); t != nil {
		blocks = append(blocks, page.Details{Summary: "Events", Blocks: []page.Block{t}})
	}
	d.Add("commands", "Commands", blocks...)
}

// MethodNote points to the documentation of the checks.
const MethodNote = page.Note("The methodology page of the Headroom documentation, reports/docs/methodology.md, explains each check.")

// Checks converts verdicts for a document, with the names of their rules in place of the codes.
func Checks(list []result.Verdict) (out page.Verdicts) {
	for _, v := range list {
		if v.Undecided {
			v.Level = "undecided"
		}
		out = append(out, page.Verdict{Level: string(v.Level), Rule: result.RuleName(v.Rule), Text: v.Text, Check: v.Check})
	}
	return out
}

// metaLine is the line above the title: the target, date and duration.
func metaLine(f *stats.RunStats) string {
	s := f.Run.Summary
	var parts []string
	if s.Target != "" {
		parts = append(parts, string(s.Target))
	}
	if !s.Started.IsZero() {
		parts = append(parts, s.Started.UTC().Format("2 January 2006 15:04 UTC"))
	}
	if s.DurationSec > 0 {
		parts = append(parts, display.MeasuredSeconds(s.DurationSec)+" measured")
	}
	if s.Clients != nil {
		parts = append(parts, s.Clients.DescribeSettings())
	}
	return strings.Join(parts, " · ")
}
