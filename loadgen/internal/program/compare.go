package program

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/spf13/pflag"

	"headroom/loadgen/address"
	"headroom/loadgen/experiment"
	"headroom/loadgen/result"
	"headroom/loadgen/rounds"
	"headroom/loadgen/study"
	"headroom/reports/loadtest"
	"headroom/workloads/command"
	"headroom/workloads/units"
)

const compareHelp = "The first TARGET is the baseline, and the second the candidate. They take turns in short slices, " +
	"so that changes in the machine's speed affect both alike. A continuous run of each confirms the result.\nThe exit code is 3 unless the candidate is shown to be within the threshold."

func compareCommand(f *pflag.FlagSet) command.RunFunc {
	o, r := &options{Spec: experiment.NewSpec(nil)}, &rawFlags{flags: f, offersSingleLoad: true}
	var cfg rounds.PairConfig
	var rate units.Rate
	var undecided result.Decision
	command.Var(f, &rate, "rate", "", "compare the latencies at this rate, instead of the maximum throughput", units.ParseRate)
	command.Var(f, &cfg.Budget, "budget", "100s", "time limit; the comparison ends earlier once it is decided", durationParser(time.Second))
	command.Var(f, &cfg.Gate.Threshold, "threshold", "5%", "largest regression that passes", command.RangeParser(units.ParseShare, 0, 10))
	command.ChoicesVar(f, &cfg.Gate.Metrics, "gate-on", "the metrics that decide", result.GateMetrics...)
	command.ChoiceVar(f, &undecided, "undecided", result.GateFail, "result of an undecided comparison", result.GateFail, result.GatePass)
	f.StringArrayVar(&r.overrides, "set", nil, "override `KEY=VALUE` of the workload (records, value-size, …); repeatable")
	r.addValuesFlag(f)
	f.BoolVar(&o.NoLoad, "no-load", false, "reuse the data sets of an earlier load")
	f.StringVarP(&o.Dir, "out", "o", "", "`DIR` to create for the results (default runs/compare-WORKLOAD-TIME)")
	f.BoolVar(&o.json, "json", false, "print comparison.json on stdout instead of the table")
	command.Var(f, &o.Deadline, "deadline", "2s", "timeout of each operation", durationParser(time.Millisecond))
	o.folder.addFlags(f)
	addOverrideFlags(f, o)
	addConnectionFlags(f, o, r)
	addClientFlags(f, o)
	return func(ctx context.Context, c *command.Invocation) error {
		o.Command = address.MaskArgs(c.Line)
		specs, err := o.comparedSpecs(c, r, &rate)
		if err != nil {
			return command.Usage(err)
		}
		dir := cmp.Or(o.Dir, defaultDir("compare", specs[0].Workload.Name))
		cfg.Load = float64(rate)
		return o.folder.write(dir, c.Err, func() error {
			out := newProgressPrinter(c.Err)
			doc, err := study.Compare(ctx, specs, dir, cfg, briefProgress{out: out})
			out.erase()
			if err != nil {
				loadtest.PrintChecks(c.Err, doc.Verdicts)
				return err
			}

			err = o.printResult(c.Out, dir, doc)
			if doc.Gate == result.GateUndecided && undecided == result.GatePass && !doc.Interrupted {
				return err
			}
			return cmp.Or(experiment.FailedVerdictError(doc.Verdicts), err)
		})
	}
}

// comparedSpecs returns the experiments of the baseline and the candidate. It sets a zero rate to that of the workload.
func (o *options) comparedSpecs(c *command.Invocation, r *rawFlags, rate *units.Rate) (specs [2]*experiment.Spec, _ error) {
	workload, targets, err := o.parseArguments(c.Args, r)
	if err != nil || len(targets) != len(specs) {
		return specs, cmp.Or(err, errors.New("give two targets, such as redis://OLD:6379 redis://NEW:6379"))
	}
	if workload == "" {
		workload = r.useDefaultWorkload(experiment.DefaultConnections)
	}

	if err := o.checkConflicts(r); err != nil {
		return specs, err
	}

	var rules [len(specs)][]command.FlagRule
	for i := range specs {
		one := *o
		one.Spec = new(*o.Spec)
		r.target = targets[i]
		if err := (loadCommand{}).completeOptions(&one, r, workload); err != nil {
			return specs, err
		}

		*rate = cmp.Or(*rate, one.defaultRate)
		if one.Closed == 0 && *rate == 0 {
			one.Closed = experiment.CalibrationClients
		}
		specs[i] = one.Spec
		rules[i] = one.flagRules()
		if i == 0 {
			one.printNotes(c.Err)
		}
	}

	// A flag may apply to only one of the targets.
	for i := range rules[0] {
		rules[0][i].HasEffect = rules[0][i].HasEffect || rules[1][i].HasEffect
	}
	return specs, command.CheckFlags(r.flags, rules[0]...)
}
