package program

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"

	"headroom/node/disk/profile"
	"headroom/planner/catalog"
	"headroom/planner/fit"
	"headroom/planner/model"
	"headroom/workloads/command"
	"headroom/workloads/display"
	"headroom/workloads/units"
)

// runFit fits a model to run folders and device profiles.
func runFit(_ context.Context, o *options, out io.Writer) error {
	cfg := fit.Config{Runs: o.args, Devices: o.devices, Type: o.machineType, Store: o.fitStore, Name: o.modelName, Now: time.Now()}
	if err := cfg.Check(); err != nil {
		return command.Usage(err)
	}
	if len(o.args) == 0 {
		o.warnUnusedFlags("it selects among run folders, and none is given", "store")
	}
	m, r, err := fit.FitModel(cfg)
	if err != nil {
		return err
	}
	if o.output == "" {
		o.output = "model.json"
	}

	// A typo in the name would make every plan treat the costs as extrapolated.
	if _, found := catalog.Find(nil, o.machineType); !found && o.machineType != "" {
		r.Notes = append(r.Notes, "no shipped catalog has the type "+o.machineType+": give it to plan with --type or --catalog, "+
			"or the costs are treated as extrapolated for every type")
	}
	if err := m.Save(o.output); err != nil {
		return err
	}
	if o.json {
		return command.PrintJSON(out, struct {
			Model  *model.Model `json:"model"`
			Report *fit.Report  `json:"fit"`
		}{m, r})
	}
	printFit(out, m, r)
	fmt.Fprintf(out, "model file: %s\n", o.output)
	return nil
}

// printFit prints each run beside its prediction, the parameters, and the runs that are missing.
func printFit(out io.Writer, m *model.Model, r *fit.Report) {
	if len(r.Runs) > 0 {
		var t display.Table
		t.AppendHeader(table.Row{"run", "nodes", "ops/s", "utilization", "CPU cores", "predicted", "error",
			"cross-validated", "read p99", "predicted"})
		for _, f := range r.Runs {
			t.AppendRow(table.Row{f.ID, f.Nodes, fmt.Sprintf("%.4g", f.OpsPerSec), display.Percent(f.Utilisation),
				display.Optionalf(f.CPU, "%.3g", ""), display.Optionalf(f.CPUPredicted, "%.3g", ""),
				display.Optional(f.CPUError, display.Percent, ""), display.Optional(f.CrossValidationError, display.Percent, ""),
				display.Optional(f.P99, units.FormatMicros, ""), display.Optional(f.P99Predicted, units.FormatMicros, "")})
		}
		fmt.Fprintf(out, "%s\n%s\n\n", t.Render(), r.Summary())
	}
	var t display.Table
	t.AppendHeader(table.Row{"parameter", "value [p10, p50, p90]", "origin"})
	for _, n := range m.UncertainInputs() {
		name := strings.TrimPrefix(n.Name, "model.")
		t.AppendRow(table.Row{name, n.Value.String(), originName(m.UsesDefault(name))})
	}
	for _, name := range slices.Sorted(maps.Keys(m.Devices)) {
		d := m.Devices[name]
		t.AppendRow(deviceRow(name, &d, profile.Read))
		t.AppendRow(deviceRow(name, &d, profile.Write))
	}
	if b := r.Record; b != nil {
		t.AppendRow(table.Row{"memory per record",
			fmt.Sprintf("%.0f B with a value of %.0f B; plans count %.0f B", b.Measured, b.ValueBytes, b.Predicted), "measured"})
	}
	for _, name := range slices.Sorted(maps.Keys(m.Curves)) {
		for _, p := range m.Curves[name].Reads {
			t.AppendRow(table.Row{fmt.Sprintf("read latency on %s at %s of the maximum", name, display.Percent(p.Load)),
				fmt.Sprintf("p50 %.4g us, p99 %.4g us", p.P50.Value, p.P99.Value), "measured"})
		}
	}
	if !m.IdleReadLatency.IsZero() {
		t.AppendRow(table.Row{"idle read latency",
			fmt.Sprintf("p50 %.4g us, p99 %.4g us", m.IdleReadLatency.Quantile(0.5), m.IdleReadLatency.Quantile(0.99)), originName(m.UsesDefault("read_us"))})
		t.AppendRow(table.Row{"idle write latency",
			fmt.Sprintf("p50 %.4g us, p99 %.4g us", m.IdleWriteLatency.Quantile(0.5), m.IdleWriteLatency.Quantile(0.99)), originName(m.UsesDefault("write_us"))})
	}
	fmt.Fprintf(out, "%s\n", t.Render())

	for _, n := range r.Notes {
		fmt.Fprintf(out, "note: %s\n", n)
	}
	for _, s := range r.SkippedRuns {
		fmt.Fprintf(out, "skipped: %s\n", s)
	}
	if len(r.SuggestedCommands) > 0 {
		fmt.Fprintf(out, "\nTo measure the remaining defaults, use headroom-planner size, or add these runs and fit again:\n  %s\n",
			strings.Join(r.SuggestedCommands, "\n  "))
	}
}

func originName(isDefaultEstimate bool) string {
	if isDefaultEstimate {
		return "default"
	}
	return "measured"
}

// deviceRow returns the row for the reads or the writes of a device.
func deviceRow(name string, d *model.Device, op profile.Op) table.Row {
	name = fmt.Sprintf("device %s %vs", name, op)
	iops, bytesPerSec, isAssumed := d.ReadIOPS, d.ReadBytesPerSec, d.AssumedReads
	if op == profile.Write {
		iops, bytesPerSec, isAssumed = d.WriteIOPS, d.WriteBytesPerSec, d.AssumedWrites
	}
	if isAssumed {
		return table.Row{name, "not measured", "assumed"}
	}

	var signs []string // those of the IOPS and of the bandwidth
	for _, rate := range profile.Rates {
		if rate.Op() == op {
			signs = append(signs, catalog.SignOf(rate, d.LowerBounds, d.UpperBounds))
		}
	}
	origin := string(d.Origin)
	if signs[0]+signs[1] != "" {
		origin = "bound"
	}
	return table.Row{name, signs[0] + display.Rate(iops) + " IOPS, " + signs[1] + display.Bytes(bytesPerSec) + "/s", origin}
}
