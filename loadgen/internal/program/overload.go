package program

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/pflag"

	"headroom/loadgen/experiment"
	"headroom/loadgen/result"
	"headroom/loadgen/study"
	"headroom/workloads/command"
	"headroom/workloads/display"
	"headroom/workloads/units"
)

func overloadCommand(f *pflag.FlagSet) command.RunFunc {
	v := &study.OverloadSpec{}
	return loadCommand{
		addFlags: func(f *pflag.FlagSet, o *options, r *rawFlags) {
			o.Warmup = 3 * time.Second
			addOverloadFlags(f, v, r)
		},
		finishOptions: func(o *options) error { return v.Check(o.Spec) },
		run: func(ctx context.Context, o *options, c *command.Invocation) error {
			doc, err := study.RunOverloadTest(ctx, o.Spec, v, newProgressPrinter(c.Err))
			switch {
			case err != nil:
				return err
			case o.json:
				err = command.PrintJSON(c.Out, doc)
			default:
				err = printOverload(c.Out, o.Dir, doc)
			}
			return cmp.Or(err, experiment.FailedVerdictError(doc.Verdicts))
		}}.register(f)
}

func addOverloadFlags(f *pflag.FlagSet, v *study.OverloadSpec, r *rawFlags) {
	command.Var(f, &v.Rate, "rate", "",
		"reference rate, such as the result of knee (default the throughput of a 3 s closed loop)", units.ParseRate)
	command.Var(f, &v.OverloadShare, "over", "120%", "load during the overload, as a share of --rate", command.PercentParser(100, 1000))
	command.Var(f, &v.NormalShare, "under", "80%", "load before and after the overload, as a share of --rate", command.PercentParser(1, 100))
	for _, d := range []struct {
		to                     *time.Duration
		name, byDefault, usage string
	}{
		{&v.BeforeDuration, "before", "15s", "length of the baseline"},
		{&v.OverloadDuration, "over-for", "30s", "length of the overload"},
		{&v.AfterDuration, "after", "60s", "how long to wait for recovery"},
	} {
		command.Var(f, d.to, d.name, d.byDefault, d.usage, func(s string) (time.Duration, error) {
			t, err := durationParser(5 * time.Second)(s)
			return t.Truncate(time.Second), err
		})
	}
	f.StringArrayVar(&r.slo, "slo", nil, "`p99=2ms`: the per-second p99 at which the target counts as recovered (default twice the baseline's)")
}

func printOverload(w io.Writer, dir string, doc *result.Overload) error {
	fmt.Fprintf(w, "\nbefore    %9v  p99 %s\noverload  %9v  p99 %s, at most %d in flight\n", units.Rate(doc.NormalShare*doc.RateOpsPerSec),
		display.Optional(doc.BaselineP99US, units.FormatMicros, "inf"), units.Rate(doc.OverloadShare*doc.RateOpsPerSec),
		display.Optional(doc.OverloadP99US, units.FormatMicros, "inf"), doc.InFlightPeak)
	after := "not recovered"
	if doc.RecoverSec != nil {
		after = fmt.Sprintf("recovered after %.0f s", *doc.RecoverSec)
	}
	fmt.Fprintf(w, "after     %9v  %s\n", units.Rate(doc.NormalShare*doc.RateOpsPerSec), after)
	printClients(w, doc.Clients)
	printVerdicts(w, doc.Verdicts)
	_, err := fmt.Fprintf(w, "study folder: %s\n", dir)
	return err
}
