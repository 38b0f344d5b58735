// Command benchplanner measures how well the model of `headroom-planner size` predicts
// configurations that it was not fitted to: other mixes, value sizes, node counts and clients. It
// compares the maximum throughput in memory, on a real file and on emulated devices, and the CPU
// use at light load.
//
// The nodes are pinned to some of the cores and the load generator to the others, so that
// the CPU available to the nodes is known before a run. The prediction is the planner's own
// arithmetic and uses nothing from the run that it predicts.
//
// Start reading at run.
package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"headroom/loadgen/testbed"
	"headroom/planner/fit"
	"headroom/planner/model"
	"headroom/planner/requirements"
	"headroom/planner/size"
	"headroom/workloads/command"
	"headroom/workloads/exit"
	"headroom/workloads/units"
)

// target is the relative error that a prediction should not exceed.
const target = 0.15

// configuration is a workload and a cluster with two replicas. The model is fitted to the
// example carts, 90 % reads of 1 KiB, and to the probes of package fit.
type configuration struct {
	device                     string
	readPct, valueBytes, nodes int
	// clients and rate are for each core of the nodes. Without a rate the loop is closed, and
	// only fit.ClientsPerCore clients pipeline.
	clients, rate int
}

func (c configuration) data() units.Bytes {
	if c.device == "dram" {
		return memoryData
	}
	return deviceData
}

func (c configuration) load() string {
	switch {
	case c.rate > 0:
		return fmt.Sprintf("%d clients, %v", c.clients, units.Rate(c.rate))
	case c.clients == fit.ClientsPerCore:
		return fmt.Sprintf("%d clients, pipelined", c.clients)
	}
	return fmt.Sprintf("%d clients, unpipelined", c.clients)
}

func configurations(devices []string) (list []configuration) {
	if slices.Contains(devices, "dram") {
		list = []configuration{
			{"dram", 50, 300, 3, 40, 0}, {"dram", 80, 2048, 5, 24, 0},
			{"dram", 95, 300, 3, 40, 1000}, {"dram", 50, 2048, 2, 32, 2500}, {"dram", 80, 100, 3, 48, 5000},
		}
	}
	for _, d := range devices {
		list = append(list, configuration{d, 50, 300, 3, fit.ClientsPerCore, 0}, configuration{d, 70, 2048, 5, fit.ClientsPerCore, 0},
			configuration{d, 98, 8192, 3, fit.ClientsPerCore, 0})
	}
	return list
}

func main() {
	dir := pflag.String("out", "out/bench-planner", "`DIR` for the run folders; the model's measurements in it are reused")
	devices := pflag.StringSlice("device", []string{"dram", "file", "emulated:sata-ssd", "emulated:cloud-network"}, "device types")
	quick := pflag.Bool("quick", true, "fit the model of size --quick")
	node := pflag.String("node", "bin/headroom-node", "`PATH` of the node")
	pflag.Parse()
	cfg := size.Config{Dir: *dir, Devices: *devices, Quick: *quick, NodeBinary: *node, Command: os.Args,
		Progress: func(p size.Progress) { fmt.Fprintf(os.Stderr, "[%d/%d] %s\n", p.Step, p.Steps, p.Text) }}
	if err := run(command.Interrupted(), cfg); err != nil {
		fmt.Fprintln(os.Stderr, "benchplanner:", err)
		os.Exit(exit.Code(err))
	}
}

func run(ctx context.Context, cfg size.Config) error {
	cpus := testbed.SplitCPUs()
	if !cpus.Disjoint() {
		return errors.New("the benchmark needs two cores and Linux")
	}
	m, err := measureModel(ctx, cfg)
	if err != nil {
		return err
	}
	b := &bench{dir: cfg.Dir, model: m, binary: cfg.NodeBinary, cores: len(cpus.Nodes)}
	if err := os.RemoveAll(filepath.Join(cfg.Dir, "predicted")); err != nil {
		return err
	}
	var errs []float64
	fmt.Println("| device | reads | value | nodes | load per core | quantity | predicted | measured | error | limited by |\n|---|--:|--:|--:|---|---|--:|--:|--:|---|")
	for i, c := range configurations(cfg.Devices) {
		r, err := b.compare(ctx, c, fmt.Sprint(i+1))
		if ctx.Err() != nil {
			return ctx.Err()
		} else if err != nil { // counts as a miss
			fmt.Fprintf(os.Stderr, "not measured: %+v: %v\n", c, err)
			errs = append(errs, math.Inf(1))
			continue
		}
		e, rig := r.predicted/r.measured-1, ""
		if r.disturbed != "" {
			rig = r.disturbed.Cause()
		}
		errs = append(errs, math.Abs(e))
		fmt.Printf("| %s | %d %% | %v | %d | %s | %s | %.1f | %.1f | %+.0f %% | %s |\n",
			c.device, c.readPct, units.Bytes(c.valueBytes), c.nodes, c.load(), r.quantity, r.predicted, r.measured, 100*e, rig)
	}
	slices.Sort(errs)
	within, _ := slices.BinarySearch(errs, target)
	fmt.Printf("\n%d of %d within %.0f %%; median error %.0f %%, worst %.0f %%\n", within, len(errs), 100*target, 100*errs[len(errs)/2], 100*slices.Max(errs))
	if within < len(errs) {
		return exit.Missedf("some predictions miss the target")
	}
	return nil
}

// measureModel fits the model as size does. Emulated devices are not measured, because the model
// takes their limits from their profiles.
func measureModel(ctx context.Context, cfg size.Config) (m *model.Model, err error) {
	if cfg.Requirements, err = requirements.Load("carts"); err != nil {
		return nil, err
	}
	var profiles, real []string
	for _, d := range cfg.Devices {
		if profile, ok := strings.CutPrefix(d, "emulated:"); ok {
			profile, _, _ = strings.Cut(profile, "@")
			profiles = append(profiles, profile)
		} else if d != "dram" {
			real = append(real, d)
		}
	}
	if cfg.Devices = real; len(real) == 0 {
		cfg.Devices = []string{"dram"}
	}
	if m, err = size.Measure(ctx, cfg); err != nil {
		return nil, err
	}
	if len(profiles) > 0 {
		emulated, _, err := fit.Make(fit.Config{Devices: profiles})
		if err != nil {
			return nil, err
		}
		maps.Copy(emulated.Devices, m.Devices)
		m.Devices = emulated.Devices
	}
	return m, m.Save(filepath.Join(cfg.Dir, size.ModelFile))
}
