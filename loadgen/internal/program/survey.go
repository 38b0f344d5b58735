package program

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/jedib0t/go-pretty/v6/table"

	"headroom/loadgen/experiment"
	"headroom/loadgen/result"
	"headroom/loadgen/study"
	"headroom/workloads/command"
	"headroom/workloads/display"
	"headroom/workloads/units"
)

// loadFlags are the flags of the run command that specify a single load. If one is given, run measures that load
// instead of running a survey (see study.RunSurvey).
var loadFlags = []string{"rate", "closed", "think", "trace", "duration", "warmup", "fault", "slo", "shard", "sites", "clusters"}

// surveyConnections returns the default number of connections to a target. memtier_benchmark's default of 200 is enough
// to hide a round trip of a millisecond. A Headroom target gets fewer, because each connection to it is a whole client.
func surveyConnections(target string) int {
	if strings.HasPrefix(target, "quic") {
		return experiment.DefaultConnections
	}
	return 200
}

// briefProgress shows only the current step.
type briefProgress struct {
	experiment.Quiet
	out *progressPrinter
}

func (p briefProgress) Statusf(format string, args ...any) { p.out.Statusf(format, args...) }

// runSurvey executes the run command without a workload.
func runSurvey(ctx context.Context, o *options, c *command.Invocation) error {
	out := newProgressPrinter(c.Err)
	doc, err := study.RunSurvey(ctx, o.Spec, briefProgress{out: out})
	out.erase()
	switch {
	case len(doc.Rows) == 0:
		printVerdicts(c.Err, doc.Verdicts)
	case o.json:
		err = cmp.Or(err, command.PrintJSON(c.Out, doc))
	default:
		printSurvey(c.Out, o, doc)
	}
	return cmp.Or(err, experiment.FailedVerdictError(doc.Verdicts))
}

func printSurvey(w io.Writer, o *options, doc *result.Survey) {
	limit := map[string]string{"generator-cpu": "the load generator, so the server may be faster", "unknown": "not identified",
		"host-cpu": "this machine, so the server may be faster", "clients": "the round trips; try more --connections"}[doc.Bottleneck.Resource]
	if doc.Bottleneck.Utilisation != nil {
		limit = cmp.Or(limit, "the server") + ": " + doc.Bottleneck.Text
	}
	fmt.Fprintf(w, "Maximum   %v with %v\nLimit     %s\nWorkload  %s, %d records of %v\n", units.RoundDownRate(doc.Rows[0].OpsPerSec),
		doc.Clients.DescribeSettings(), limit, o.Workload.MixText(), o.Workload.Records, o.Workload.ValueSize)
	var t display.Table
	t.AppendHeader(table.Row{"load", "rate", "p50", "p99", "p99.9", "generator's lag p99", "errors"})
	for _, row := range doc.Rows[1:] {
		r, lag := &row.All.Response, &row.All.SchedulingLag
		t.AppendRow(table.Row{fmt.Sprintf("%s, %.0f %%", row.Dir, 100*row.Share), units.RoundDownRate(row.OpsPerSec),
			formatPercentileCell(r, "p50"), formatPercentileCell(r, "p99"), formatPercentileCell(r, "p99_9"),
			formatPercentileCell(lag, "p99"), row.All.Count - row.All.OK})
	}
	fmt.Fprintln(w, t.Render())
	printVerdicts(w, doc.Verdicts)
	fmt.Fprintf(w, "run folders: %s\n", o.Dir)
}
