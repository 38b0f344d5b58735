package program

import (
	"encoding/json"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"

	"github.com/jedib0t/go-pretty/v6/table"

	"headroom/loadgen/experiment"
	"headroom/loadgen/result"
	"headroom/workloads/display"
	"headroom/workloads/units"
)

// runPrinter prints the result of a run as text.
type runPrinter struct {
	*experiment.Result
	stdout  io.Writer
	verbose bool
}

// outputOptions selects how the result of a run is printed.
type outputOptions struct{ json, verbose bool }

const verboseUsage = "also print all notes, all servers, service times and scheduling lag"

// printRun writes the result of a run to w: the key numbers, tables and warnings, or run.json.
func printRun(w io.Writer, r *experiment.Result, o outputOptions) error {
	if o.json {
		return printJSON(w, &r.Summary)
	}
	s := &runPrinter{Result: r, stdout: w, verbose: o.verbose}
	s.printKeyResults()
	s.printOperations()
	if r.Summary.Replay != nil {
		fmt.Fprintln(w, r.Summary.Replay)
	}
	s.printFaults()
	s.printOutages()
	s.printServers()
	s.printSites()
	s.printLinks()
	shown := r.Summary.Verdicts
	if !o.verbose {
		shown = slices.DeleteFunc(slices.Clone(shown), result.Verdict.Routine)
	}
	fmt.Fprintln(w)
	printVerdicts(w, shown)
	if hidden := len(r.Summary.Verdicts) - len(shown); hidden > 0 {
		fmt.Fprintf(w, "notes not shown: %d (see --verbose, or the report)\n", hidden)
	}
	_, err := fmt.Fprintf(w, "run folder: %s\n", r.Dir)
	return err
}

// printVerdicts prints one line for each verdict, the most severe first.
func printVerdicts(w io.Writer, list []result.Verdict) {
	for _, level := range []result.Level{result.Fail, result.Warn, result.Info} {
		for _, v := range list {
			if v.Level == level {
				fmt.Fprintf(w, "%-4s  %s: %s\n", v.Level, result.RuleName(v.Rule), v.Text)
			}
		}
	}
}

func printJSON(w io.Writer, v any) error {
	text, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return err
	}
	_, err = fmt.Fprintln(w, string(text))
	return err
}

func (s *runPrinter) printOperations() {
	m := &s.Summary
	var t display.Table
	head := table.Row{"operation", "count", "rate", "failed", "in doubt", "p50", "p90", "p99", "p99.9", "max"}
	if s.verbose {
		head = append(head, "service p99", "scheduling lag p99")
	}
	t.AppendHeader(head)
	var names []string
	for name := range m.Operations {
		names = append(names, name)
	}
	slices.Sort(names)
	marked := map[percentileMark]bool{}
	for _, name := range names {
		o := m.Operations[name]
		row := table.Row{name, o.Count, "-", o.Failed, o.InDoubt}
		if o.OpsPerSec > 0 {
			row[2] = units.Rate(math.Round(o.OpsPerSec))
		}
		add := func(p *result.Percentiles, name string, v *float64) {
			row = append(row, formatPercentileCell(p, name, v))
			marked[percentileMarkFor(p, name, v)] = true
		}
		r := &o.Response
		add(r, "p50", r.P50)
		add(r, "p90", r.P90)
		add(r, "p99", r.P99)
		add(r, "p99_9", r.P999)
		add(r, "max", r.Max)
		if s.verbose {
			add(&o.Service, "p99", o.Service.P99)
			add(&o.Lateness, "p99", o.Lateness.P99)
		}
		t.AppendRow(row)
	}
	fmt.Fprintln(s.stdout, t.Render())
	legend := []string{"response times over " + s.describePeriod()}
	for _, mark := range []percentileMark{markWideInterval, markFewSamples, markInfinite} {
		if marked[mark] {
			legend = append(legend, mark.legend)
		}
	}
	fmt.Fprintf(s.stdout, " (%s)\n", strings.Join(legend, "; "))
}

func (s *runPrinter) printFaults() {
	if len(s.Summary.Faults) == 0 {
		return
	}
	fmt.Fprintln(s.stdout)
	var t display.Table
	t.AppendHeader(table.Row{"fault", "at", "failover time", "failed", "in doubt", "view agreed after", "redundancy restored after"})
	for _, f := range s.Summary.Faults {
		t.AppendRow(table.Row{
			f.What + " " + f.Node, fmt.Sprintf("%.2f s", f.AtSec), formatOptionalTime(s.Summary.FailoverMS(&f), 1e3),
			f.Failed, f.InDoubt, formatOptionalTime(f.OneViewMS, 1e3), formatOptionalTime(f.RedundancyRestoredSec, 1e6),
		})
	}
	fmt.Fprintln(s.stdout, t.Render())
	fmt.Fprintln(s.stdout, ` (failover time: the fault's outage, or else its slowest operation; "after": since the fault)`)
	for _, f := range s.Summary.Faults {
		if by := s.Summary.RestoredBy(&f); by != nil {
			fmt.Fprintf(s.stdout, " (after %s %s, redundancy was restored only after %s %s: both times end at %.2f s)\n",
				f.What, f.Node, by.What, by.Node, f.AtSec+*f.RedundancyRestoredSec)
		}
	}
	for _, c := range s.Summary.Conflicts {
		if c.Discarded > 0 {
			fmt.Fprintf(s.stdout, "discarded after a network partition: %d acknowledged versions of namespace %s (%s)\n",
				c.Discarded, c.Namespace, c.Cause)
		}
	}
}

// printLinks prints the replication lag between two clusters, in each direction.
func (s *runPrinter) printLinks() {
	if s.Links == nil {
		return
	}
	var t display.Table
	t.AppendHeader(table.Row{"link", "lag p50", "p99", "max", "markers", "delayed by a cut"})
	for _, l := range s.Links.Lag {
		row := table.Row{l.Link}
		for _, v := range []*float64{l.P50MS, l.P99MS, l.MaxMS} {
			if v == nil {
				row = append(row, "few")
			} else {
				row = append(row, units.Micros(*v*1e3))
			}
		}
		t.AppendRow(append(row, l.Markers, l.Cut))
	}
	fmt.Fprintln(s.stdout, t.Render())
	fmt.Fprintln(s.stdout, " (lag from the start of the measured phase, without the markers that a cut delayed)")
	for _, f := range s.Links.Faults {
		if f.CaughtUpSec != nil {
			fmt.Fprintf(s.stdout, "link healed at %.2f s, caught up %s later\n", f.AtSec, units.Micros(*f.CaughtUpSec*1e6))
		}
	}
}

// percentileMark flags a percentile that is imprecise or has no value. The zero value is no mark.
type percentileMark struct{ symbol, legend string }

var (
	markWideInterval = percentileMark{"~", "~ wide confidence interval"}
	markFewSamples   = percentileMark{"few", "few: too few samples"}
	markInfinite     = percentileMark{"inf", "inf: includes failed operations"}
)

// percentileMarkFor returns the mark for the named percentile of p, whose value is v.
func percentileMarkFor(p *result.Percentiles, name string, v *float64) percentileMark {
	switch {
	case slices.Contains(p.Unsupported, name):
		return markFewSamples
	case v == nil:
		return markInfinite
	case slices.Contains(p.Wide, name):
		return markWideInterval
	}
	return percentileMark{}
}

// formatPercentileCell formats the named percentile of p, whose value is v, for a table.
func formatPercentileCell(p *result.Percentiles, name string, v *float64) string {
	mark := percentileMarkFor(p, name, v)
	if mark == markFewSamples || mark == markInfinite {
		return mark.symbol
	}
	return mark.symbol + units.Micros(*v)
}

// formatOptionalTime formats a duration of *v times unitUS microseconds. It returns "not seen" if v is nil.
func formatOptionalTime(v *float64, unitUS float64) string {
	if v == nil {
		return "not seen"
	}
	return units.Micros(*v * unitUS)
}

// printSites prints the latency between each pair of sites, and the effect of each cut on the clients.
func (s *runPrinter) printSites() {
	if s.Sites == nil {
		return
	}
	ops := []string{}
	for _, x := range s.Sites.Latency {
		if !slices.Contains(ops, x.Op) {
			ops = append(ops, x.Op)
		}
	}
	var t display.Table
	head := table.Row{"client at", "master at", "latency each way", "relay adds p50", "p99"}
	for _, op := range ops {
		head = append(head, op+" p50", "p90")
	}
	t.AppendHeader(head)
	for client := 1; client <= len(s.Sites.Sites); client++ {
		for node := 1; node <= len(s.Sites.Sites); node++ {
			t.AppendRow(s.siteRow(client, node, ops))
		}
	}
	fmt.Fprintln(s.stdout, t.Render())
	fmt.Fprintf(s.stdout, " (response times of the first %.1f s, before any fault)\n", s.Sites.UntilSec)
	if len(s.Sites.Cuts) == 0 {
		return
	}
	t = display.Table{}
	t.AppendHeader(table.Row{"cut", "from", "to", "client at", "succeeded", "failed", "in doubt", "slowest response", "including failures"})
	for _, c := range s.Sites.Cuts {
		for _, x := range c.Cost {
			t.AppendRow(table.Row{
				fmt.Sprint("site", c.Site), fmt.Sprintf("%.2f s", c.AtSec), fmt.Sprintf("%.2f s", c.HealedSec),
				fmt.Sprint("site", x.Client), x.OK, x.Failed, x.InDoubt,
				units.Micros(x.SlowestMS * 1e3), units.Micros(x.WorstMS * 1e3),
			})
		}
	}
	fmt.Fprintln(s.stdout, t.Render())
}

// siteRow returns the table row for the clients at one site and the masters at another.
func (s *runPrinter) siteRow(client, node int, ops []string) table.Row {
	row := table.Row{fmt.Sprint("site", client), fmt.Sprint("site", node)}
	for _, p := range s.Sites.Pairs {
		if p.A == min(client, node) && p.B == max(client, node) {
			row = append(row, units.Micros(p.LatencyMS*1e3), formatMicrosOrFew(p.AddedP50US), formatMicrosOrFew(p.AddedP99US))
		}
	}
	for _, op := range ops {
		r := result.Percentiles{}
		for _, x := range s.Sites.Latency {
			if x.Client == client && x.Node == node && x.Op == op {
				r = x.Response
			}
		}
		row = append(row, formatMicrosOrFew(r.P50), formatMicrosOrFew(r.P90))
	}
	return row
}

// formatMicrosOrFew formats microseconds, or "few" for nil, which means too few samples.
func formatMicrosOrFew(us *float64) string {
	if us == nil {
		return "few"
	}
	return units.Micros(*us)
}

func formatMicrosOrDash(v *float64) string {
	if v == nil {
		return "-"
	}
	return units.Micros(*v)
}
