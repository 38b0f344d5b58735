package program

import (
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/jedib0t/go-pretty/v6/table"

	"headroom/loadgen/experiment"
	"headroom/loadgen/result"
	"headroom/reports/runtables"
	"headroom/reports/tabular"
	"headroom/workloads/command"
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
		return command.PrintJSON(w, &r.Summary)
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
		shown = slices.DeleteFunc(slices.Clone(shown), result.Verdict.IsRoutine)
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
	for _, v := range result.SortedBySeverity(list) {
		fmt.Fprintf(w, "%-4s  %s: %s\n", v.Level, result.RuleName(v.Rule), v.Text)
	}
}

func (s *runPrinter) printOperations() {
	m := &s.Summary
	var t display.Table
	head := table.Row{"operation", "count", "rate", "failed", "in doubt", "p50", "p90", "p99", "p99.9", "max"}
	if s.verbose {
		head = append(head, "service p99", "scheduling lag p99")
	}
	t.AppendHeader(head)
	marked := map[percentileMark]bool{}
	for _, name := range slices.Sorted(maps.Keys(m.Operations)) {
		o := m.Operations[name]
		row := table.Row{name, o.Count, "-", o.Failed, o.InDoubt}
		if o.OpsPerSec > 0 {
			row[2] = units.Rate(math.Round(o.OpsPerSec))
		}
		add := func(p *result.Percentiles, name string) {
			row = append(row, formatPercentileCell(p, name))
			marked[percentileMarkFor(p, name)] = true
		}
		for _, name := range result.PercentileNames {
			add(&o.Response, name)
		}
		if s.verbose {
			add(&o.Service, "p99")
			add(&o.SchedulingLag, "p99")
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
	fmt.Fprintln(s.stdout, runtables.Faults(&s.Summary))
	fmt.Fprintln(s.stdout, ` (failover time: the fault's outage, or else its slowest operation; "after": since the fault)`)
	for _, f := range s.Summary.Faults {
		if by := s.Summary.RestoringFault(&f); by != nil {
			fmt.Fprintf(s.stdout, " (after %s %s, redundancy was restored only after %s %s: both times end at %.2f s)\n",
				f.Action, f.Node, by.Action, by.Node, f.AtSec+*f.RedundancyRestoredSec)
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
	s.printPercentiles(runtables.ReplicationLag(s.Links))
	fmt.Fprintln(s.stdout, " (lag from the start of the measured phase, without the markers that a cut delayed)")
	if t := runtables.LinkFaults(s.Links); t != nil {
		fmt.Fprintln(s.stdout, t)
	}
}

// percentileMark flags a percentile that is imprecise or has no value. The zero value is no mark.
type percentileMark struct{ symbol, legend string }

var (
	markWideInterval = percentileMark{"~", "~ wide confidence interval"}
	markFewSamples   = percentileMark{"few", "few: too few samples"}
	markInfinite     = percentileMark{"inf", "inf: includes failed operations"}
)

// percentileMarkFor returns the mark for the named percentile of p.
func percentileMarkFor(p *result.Percentiles, name string) percentileMark {
	switch {
	case slices.Contains(p.TooFewSamples, name):
		return markFewSamples
	case p.At(name) == nil:
		return markInfinite
	case slices.Contains(p.Wide, name):
		return markWideInterval
	}
	return percentileMark{}
}

// formatPercentileCell formats the named percentile of p for a table.
func formatPercentileCell(p *result.Percentiles, name string) string {
	mark := percentileMarkFor(p, name)
	if mark == markFewSamples || mark == markInfinite {
		return mark.symbol
	}
	return mark.symbol + units.FormatMicros(*p.At(name))
}

// printSites prints the latency between each pair of sites, and the effect of each cut on the clients.
func (s *runPrinter) printSites() {
	if s.Sites == nil {
		return
	}
	latency := runtables.SiteLatency(s.Sites)
	for op := range s.Summary.Operations {
		latency = latency.WithoutColumns(op + " p99") // the table would be too wide
	}
	s.printPercentiles(latency)
	fmt.Fprintf(s.stdout, " (response times of the first %.1f s, before any fault)\n", s.Sites.UntilSec)
	if t := runtables.SiteIsolation(s.Sites); t != nil {
		fmt.Fprintln(s.stdout, t)
	}
}

// printPercentiles prints a table in which a missing value means too few samples.
func (s *runPrinter) printPercentiles(t *tabular.Table) {
	for _, row := range t.Rows {
		for i := range row {
			if row[i].Text == display.NotRecorded {
				row[i].Text = markFewSamples.symbol
			}
		}
	}
	fmt.Fprintln(s.stdout, t)
}
