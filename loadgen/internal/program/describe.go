package program

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"

	"github.com/spf13/pflag"

	"headroom/loadgen/experiment"
	"headroom/workloads"
	"headroom/workloads/command"
	"headroom/workloads/keys"
)

// maxSkewRecords limits the number of records that are sampled to measure a workload's skew.
const maxSkewRecords = 100_000

func workloadsCommand(*pflag.FlagSet) command.RunFunc {
	return func(_ context.Context, c *command.Invocation) error {
		if len(c.Args) == 0 {
			return listWorkloads(c.Out)
		}
		return describeWorkload(c.Args[0], c.Out)
	}
}

func listWorkloads(stdout io.Writer) error {
	for _, name := range workloads.ShippedNames() {
		w, err := workloads.Load(name)
		if err != nil {
			return err
		}
		data := fmt.Sprintf("%s of %v", w.Keys.Distribution, w.ValueSize)
		if !w.UsesRecords() {
			data = "commands for Redis and Valkey"
		}
		fmt.Fprintf(stdout, "%-13s %s: %s\n", name, data, w.MixText())
	}
	_, err := fmt.Fprintln(stdout, "'headroom-loadgen workloads NAME' prints one; save it to make your own")
	return err
}

// describeWorkload prints a workload in full, with the measured skew of its keys.
func describeWorkload(name string, stdout io.Writer) error {
	o := &options{Spec: experiment.NewSpec(nil)}
	if err := o.loadWorkload(name, nil); err != nil {
		return command.Usage(err)
	}
	w := o.Workload
	if err := w.Validate(); err != nil {
		return command.Usagef("workload %s: %w", name, err)
	}
	if _, err := stdout.Write(w.YAML()); err != nil || w.Keys.DependsOnPlacement() || !w.UsesRecords() {
		return err
	}
	n := min(w.Records, maxSkewRecords)
	w.Records = n
	c, err := w.Chooser(workloads.ChooserContext{})
	if err != nil {
		return err
	}
	hottest, hundredth, fifth := keys.MeasureSkew(c, uint64(n), rand.New(rand.NewPCG(1, 2)))
	_, err = fmt.Fprintf(stdout, "# of %d records the hottest gets %.2g %% of the requests, the hottest 1 %% get %.3g %%, the hottest 20 %% get %.3g %%\n", n,
		100*hottest, 100*hundredth, 100*fifth)
	return err
}
