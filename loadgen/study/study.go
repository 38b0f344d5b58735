// Package study runs sequences of experiments: the search for the knee (the highest rate that meets the latency limits,
// found with short runs called probes), the overload test, the matrix and the generator's self-calibration. It does not
// parse flags or print.
//
// A study keeps its document in its folder up to date, so an interrupted study leaves a
// readable result, which never passes.
//
// A study has no rule of its own for passing. It declares where failure is expected, names the trials that confirm its
// result, and takes its verdicts from experiment.Session.Verdicts. It can add findings, but cannot remove a failure.
//
// # Verdicts
//
// A study passes only if its runs would pass as single runs. Errors and latency are excused above the knee, in a
// repeated probe, and from an overload until the p99 has recovered for three seconds. A later relapse fails the study.
// Without an SLO, an overload test derives a threshold from the p99 before the overload, which 95 % of the later
// operations must meet.
//
// A failed probe is repeated if the budget allows, and only the repetition counts. It is repeated further if pauses of
// the generator or steal time can explain the failure.
//
// # Comparing two live targets
//
//   - Unless the user states --connections, the concurrency doubles until the throughput stops rising. If neither
//     target comes near its limit, the throughput is undecided.
//   - Percentiles above the p50 pool all slices, and are corrected for coordinated omission.
//   - After one stall of the candidate, the comparison uses its whole budget to see whether the stall recurs.
//   - If a target slows down in its final continuous run, that run is at least doubled. The gate then also evaluates
//     the throughput of these runs, or at a fixed rate their p50.
//
// Start reading at FindKnee.
package study

import (
	"context"
	"slices"
	"time"

	"headroom/loadgen/address"
	"headroom/loadgen/experiment"
	"headroom/loadgen/result"
	"headroom/loadgen/testbed"
)

// leaveCoresToTarget limits the generator to half of the cores until restore is called, if a target runs on this machine.
// On two cores, that raises the throughput of Valkey and halves the variation of its latency.
func leaveCoresToTarget(specs ...*experiment.Spec) (restore func()) {
	if slices.ContainsFunc(specs, (*experiment.Spec).SharesHost) {
		return testbed.UseHalfOfCores()
	}
	return func() {}
}

// newStudy returns the fields that all study documents share.
func newStudy(o *experiment.Spec, format, name string) result.Study {
	now := time.Now()
	env := testbed.DescribeMachine()
	env.Flags = o.NodeFlags
	s := result.Study{
		Format:     format,
		ID:         result.NewID(name, now),
		Command:    o.Command,
		Started:    now,
		Target:     address.MaskedAddress(o.Address.String()),
		Machine:    env,
		Verdicts:   []result.Verdict{},
		Incomplete: true,
	}
	if o.Workload != nil {
		s.Workload = result.Workload{Name: o.Workload.Name, SHA256: o.Workload.SHA256()}
	}
	return s
}

// finishStudy records how a study has ended. A study that was interrupted, or that ended with err, does not pass.
func finishStudy(ctx context.Context, doc *result.Study, err error) {
	doc.SpentSec = time.Since(doc.Started).Seconds()
	doc.Interrupted = ctx.Err() != nil
	doc.Incomplete = false
	if err != nil && !doc.Interrupted {
		doc.Verdicts = append(doc.Verdicts, result.RuleIncomplete.Undecidedf("an error ended the study after %.0f s", doc.SpentSec))
	}
	doc.Verdicts = doc.Checks() // a script reads only the verdicts
}
