package program

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"headroom/loadgen/experiment"
	"headroom/loadgen/study"
	"headroom/workloads/command"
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
		finishOptions: func(o *options) error {
			if k.MaxRate > 0 && k.StartRate > k.MaxRate {
				return fmt.Errorf("--start %v exceeds --max %v", k.StartRate, k.MaxRate)
			}
			return k.Check(o.Spec)
		},
		run: func(ctx context.Context, o *options, c *command.Invocation) error {
			doc, err := study.FindKnee(ctx, o.Spec, k, newProgressPrinter(c.Err))
			if err != nil {
				return err
			}
			return cmp.Or(o.printResult(c.Out, o.Dir, doc), experiment.FailedVerdictError(doc.Verdicts))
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
