package program

import (
	"cmp"
	"context"
	"time"

	"github.com/spf13/pflag"

	"headroom/loadgen/experiment"
	"headroom/loadgen/result"
	"headroom/loadgen/study"
	"headroom/workloads/command"
)

func calibrateCommand(f *pflag.FlagSet) command.RunFunc {
	o, r := &options{Spec: experiment.NewSpec(nil)}, &rawFlags{flags: f}
	command.Var(f, &o.Duration, "duration", "2s", "duration of each measurement", durationParser(100*time.Millisecond))
	addLanesFlag(f, o)
	precise := f.Bool("precise", true, "also measure workers that busy-wait (see run --precise)")
	f.StringArrayVar(&r.overrides, "set", nil, "override `KEY=VALUE` of the workload; repeatable")
	f.StringVarP(&o.Dir, "out", "o", "", "`DIR` for calibrate.json (default: none is written)")
	o.folder.addFlags(f)
	f.BoolVar(&o.json, "json", false, "print calibrate.json on stdout instead of the table")

	return func(ctx context.Context, c *command.Invocation) error {
		o.Command = c.Line
		if !*precise {
			o.Precise = experiment.PreciseOff
		}
		workload := defaultWorkload
		if len(c.Args) > 0 {
			workload = c.Args[0]
		}
		if err := o.prepareCalibration(workload, r); err != nil {
			return command.Usage(err)
		}
		o.printNotes(c.Err)

		var doc *result.Calibration
		err := o.folder.write(o.Dir, c.Err, func() (err error) {
			doc, err = study.CalibrateGenerator(ctx, o.Spec, newProgressPrinter(c.Err))
			return err
		})
		if err != nil {
			return err
		}
		return cmp.Or(o.printResult(c.Out, o.Dir, doc), experiment.FailedVerdictError(doc.Verdicts))
	}
}

// prepareCalibration loads the workload, and applies --set to it.
func (o *options) prepareCalibration(workload string, r *rawFlags) error {
	if err := cmp.Or(o.checkConflicts(r), o.loadWorkload(workload, r.overrides)); err != nil {
		return err
	}
	if err := o.ApplySettings(r.overrides); err != nil {
		return err
	}
	return o.Workload.Validate()
}
