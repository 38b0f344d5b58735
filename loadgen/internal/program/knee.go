package program

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"math"
	"strings"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/spf13/pflag"

	"headroom/loadgen/experiment"
	"headroom/loadgen/result"
	"headroom/loadgen/study"
	"headroom/workloads/command"
	"headroom/workloads/display"
	"headroom/workloads/units"
)

func kneeCommand(f *pflag.FlagSet) command.RunFunc {
	return kneeLoadCommand(&study.KneeSpec{}).register(f)
}

// kneeLoadCommand returns the knee command, which stores the values of its flags in k.
func kneeLoadCommand(k *study.KneeSpec) loadCommand {
	return loadCommand{
		addFlags: func(f *pflag.FlagSet, _ *options, r *rawFlags) {
			f.StringArrayVar(&r.slo, "slo", nil, "`p99=2ms` or get.p99_9=10ms: the latency limit to meet; also errors=0.1% and throughput=50k/s; repeatable")
			addKneeFlags(f, k)
			addReplayFlags(f, r, "start the search at `N` times the speed of the trace")
		},
		finishOptions: func(o *options) error { return k.Check(o.Spec) },
		run: func(ctx context.Context, o *options, c *command.Invocation) error {
			doc, err := study.FindKnee(ctx, o.Spec, k, newProgressPrinter(c.Err))
			switch {
			case err != nil:
			case o.json:
				err = command.PrintJSON(c.Out, doc)
			default:
				err = printKnee(c.Out, o.Dir, doc)
			}
			return cmp.Or(err, experiment.FailedVerdictError(doc.Verdicts))
		}}
}

func addKneeFlags(f *pflag.FlagSet, k *study.KneeSpec) {
	f.StringVar(&k.DuringFault, "during", "",
		"`FAULT` to inject in every probe: "+strings.Join(study.DrillFaults, ", ")+"; needs nodes that the generator starts")
	command.Var(f, &k.Budget, "budget", "8m", "time limit for the whole search", durationParser(time.Second))
	command.Var(f, &k.ConfirmDuration, "confirm", "60s", "duration of the confirmation run at the resulting rate; 0s skips it", durationParser(0))
	command.Var(f, &k.MaxProbeDuration, "probe", "12s",
		"maximum duration of a probe; a sequential test ends most probes earlier", durationParser(5*time.Second))
	command.Var(f, &k.StartRate, "start", "", "first rate to try (default a tenth of the throughput of a 3 s closed loop)", units.ParseRate)
	command.Var(f, &k.MaxRate, "max", "", "highest rate to try", units.ParseRate)
	command.Var(f, &k.Resolution, "resolution", "5%", "stop when the passing and the failing rate are this close", command.PercentParser(1, 100))
	f.BoolVar(&k.Hysteresis, "hysteresis", true, "overload the target at the end and check that it recovers")
	command.Var(f, &k.Downtime, "down", "5s", "how long a node stays down with --during", durationParser(0))
}

// printKnee prints the result of the search, then its probes.
func printKnee(w io.Writer, dir string, d *result.Knee) error {
	var t display.Table
	t.AppendHeader(table.Row{"probe", "rate", "achieved", "seconds", "p50", "p99", "slower", "allowed", "outcome"})
	for _, p := range d.Probes {
		var slower, allowed []string
		for _, x := range p.Tests {
			slower = append(slower, fmt.Sprintf("%.3g %%", 100*float64(x.OverLimit)/math.Max(1, float64(x.Samples))))
			allowed = append(allowed, fmt.Sprintf("%.3g %%", 100*(1-x.Limit.P)))
		}
		r := &p.Response
		if p.MigrationResponse != nil {
			r = p.MigrationResponse
		}
		t.AppendRow(table.Row{
			p.Phase, units.Rate(p.RateOpsPerSec), units.Rate(math.Round(p.AchievedOpsPerSec)), fmt.Sprintf("%.0f", p.DurationSec),
			formatPercentileCell(r, "p50"), formatPercentileCell(r, "p99"),
			strings.Join(slower, ", "), strings.Join(allowed, ", "), p.Outcome,
		})
	}
	fmt.Fprintf(w, "\n%s\n", describeKnee(d))
	printClients(w, d.Clients)
	if d.Replay != nil {
		fmt.Fprintln(w, d.Replay)
	}
	fmt.Fprintf(w, "\n%s\n\n", t.Render())
	printVerdicts(w, d.Verdicts)
	_, err := fmt.Fprintf(w, "study folder: %s (%.0f of %.0f s)\n", dir, d.SpentSec, d.BudgetSec)
	return err
}

// noResultText returns the start of the sentence that describes a search without a result.
func noResultText(d *result.Knee) string {
	if len(d.Probes) == 0 {
		return "No rate was tried that could hold "
	}
	if d.AnyProbePassed() {
		return "No rate was confirmed to hold "
	}
	if d.HighestUndecidedProbe() != nil || d.Inconclusive() {
		return "No rate was shown to hold "
	}
	low, high := math.Inf(1), 0.0
	for _, p := range d.Probes {
		low, high = min(low, p.RateOpsPerSec), max(high, p.RateOpsPerSec)
	}
	return fmt.Sprintf("None of the rates tried, %v to %v, held ", units.Rate(math.Round(low)), units.Rate(math.Round(high)))
}

// describeKnee describes the result of the search in sentences.
func describeKnee(d *result.Knee) string {
	var slo []string
	for _, l := range d.SLO {
		slo = append(slo, fmt.Sprintf("%s of %s <= %s", strings.ReplaceAll(l.Percentile, "_", "."), l.OpName(), units.FormatMicros(l.LatencyUS)))
	}
	what := strings.Join(slo, " and ")
	if d.DuringFault != "" {
		what += " while nodes go through " + d.DuringFault
	}
	if d.KneeOpsPerSec == nil && d.AnyProbePassed() {
		return noResultText(d) + what + ".\nIt held in short probes at " + study.DescribePassedRates(d) + "."
	}
	if d.KneeOpsPerSec == nil {
		return noResultText(d) + what + "."
	}
	high := "no rate failed"
	if d.HighOpsPerSec != nil {
		high = fmt.Sprintf("%v failed", units.Rate(math.Round(*d.HighOpsPerSec)))
	}
	low := "nothing was decided below it"
	if d.LowOpsPerSec != nil {
		low = fmt.Sprintf("%v held", units.Rate(math.Round(*d.LowOpsPerSec)))
	}
	confirmed := "not confirmed"
	if d.Confirmed && d.ConfirmSec > 0 {
		confirmed = fmt.Sprintf("confirmed over %.0f s", d.ConfirmSec)
	}
	if d.DuringFault != "" {
		confirmed += ", each probe with a fault of its own"
	}
	text := fmt.Sprintf("%v hold %s (%s; %s, %s).\nLimit: %s: %s.", units.Rate(math.Round(*d.KneeOpsPerSec)), what, confirmed, low, high,
		d.Bottleneck.Resource, d.Bottleneck.Text)
	if passed, failed := d.Contradiction(); passed != nil {
		text += fmt.Sprintf("\nThe probes contradict each other: %v passed, but %v failed.",
			units.Rate(passed.RateOpsPerSec), units.Rate(failed.RateOpsPerSec))
	}
	if d.AchievedOverOffered != nil && d.MaxSendRateRatio != nil {
		text += fmt.Sprintf("\nAchieved %.2f %% of what was offered; this generator could have sent %.1f times as much.",
			100**d.AchievedOverOffered, *d.MaxSendRateRatio)
	}
	return text
}
