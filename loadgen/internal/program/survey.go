package program

import (
	"cmp"
	"context"

	"headroom/loadgen/experiment"
	"headroom/loadgen/study"
	"headroom/loadgen/target/drivers"
	"headroom/reports/loadtest"
	"headroom/workloads/command"
)

// loadFlags are the flags of the run command that specify a single load. If one is given, run measures that load
// instead of running a survey (see study.RunSurvey).
var loadFlags = []string{"rate", "closed", "think", "trace", "duration", "warmup", "fault", "slo", "shard", "sites", "clusters"}

// surveyConnections returns the default number of connections to a target. memtier_benchmark's default of 200 is enough
// to hide a round trip of a millisecond. A Headroom target gets fewer, because each connection to it is a whole client.
func surveyConnections(target string) int {
	if drivers.Scheme(target) == "quic" {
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
	if len(doc.Rows) == 0 {
		loadtest.PrintChecks(c.Err, doc.Verdicts)
	} else {
		err = cmp.Or(err, o.printResult(c.Out, o.Dir, doc))
	}
	return cmp.Or(err, experiment.FailedVerdictError(doc.Verdicts))
}
