package runs

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"headroom/loadgen/result"
	"headroom/reports/internal/stats"
	"headroom/reports/page"
	"headroom/workloads/display"
)

// SummaryLines summarizes a run in five lines: throughput and p99, failover time, lost
// acknowledged writes, time to full redundancy, and the path of the report, if there is one.
func SummaryLines(f *stats.RunStats, report string) (lines []string) {
	for _, v := range keyNumbers(f, report) {
		lines = append(lines, v.Line())
	}
	return lines
}

func keyNumbers(f *stats.RunStats, report string) page.KeyNumbers {
	h := headlineValues(f)
	rate := page.KeyNumber{Label: "Steady rate and p99", Text: h[0].Text + ", p99 " + h[1].Text, Note: h[0].Note}
	switch {
	case !f.Steady.Reached || discardReason(f) != "":
		rate.Text = h[0].Text
	case isSteadyStateUnconfirmed(f):
		rate.Label = "Rate and p99, not steady"
	}
	if whole := overallP99Text(f); whole != "" && discardReason(f) == "" {
		rate.Note += "; p99 " + whole
	}
	if f.Run.Summary.Incomplete {
		rate.Note = "incomplete run; " + rate.Note
	}
	if report == "" {
		report = "none written; headroom-reports html " + f.Run.Dir + " creates one"
	}
	return page.KeyNumbers{rate, h[2], h[3], h[4], {Label: "Report", Text: report}}
}

// WriteTerminal writes the result of a run as text: the summary, the key numbers, the operations and
// faults, and the warnings. With verbose it adds the outages, the nodes and the routine notes.
func WriteTerminal(w io.Writer, f *stats.RunStats, report string, verbose bool) error {
	var b strings.Builder
	if s := statusLabel(f); s != "" {
		fmt.Fprintf(&b, "*** %s ***\n", strings.ToUpper(s))
	}
	fmt.Fprintf(&b, "%s\n\n", display.Wrap(display.Printable(Title(f))+".", display.TerminalWidth))
	for _, v := range keyNumbers(f, report) {
		fmt.Fprintln(&b, v.WrappedLine())
	}
	tables := []*page.Table{operationTable(f), faultTable(f)}
	verdicts := Verdicts(f)
	if verbose {
		tables = append(tables, outageTable(f), nodeTable(f), hostTable(f))
	} else {
		verdicts = slices.DeleteFunc(verdicts, result.Verdict.IsRoutine)
	}
	for _, t := range tables {
		if t != nil {
			b.WriteString("\n" + t.Label + "\n" + t.String() + "\n")
		}
	}
	b.WriteString("\n")
	for _, v := range Checks(verdicts) {
		fmt.Fprintf(&b, "%-8s %s: %s\n", page.LevelName(v.Level), display.Printable(v.Rule), display.Printable(v.Text))
	}
	if !verbose {
		b.WriteString(page.VerboseHint + "\n")
	}
	_, err := io.WriteString(w, b.String())
	return err
}
