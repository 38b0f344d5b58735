package program

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/jedib0t/go-pretty/v6/table"

	"headroom/planner/analysis"
	"headroom/planner/explain"
	"headroom/planner/planfile"
	"headroom/workloads/command"
	"headroom/workloads/display"
	"headroom/workloads/units"
)

// fleetSizes are the numbers of servers that fleet evaluates without --servers.
var fleetSizes = []int{3, 5, 10, 20, 50, 100, 200, 500, 1000}

func runReverse(ctx context.Context, o *options, out io.Writer) error {
	if len(o.nodeCounts) != 1 {
		return command.Usagef("reverse needs --servers with a single number of servers")
	}
	return o.runCapacities(ctx, out, o.nodeCounts)
}

func runFleet(ctx context.Context, o *options, out io.Writer) error {
	if len(o.nodeCounts) > 0 {
		return o.runCapacities(ctx, out, o.nodeCounts)
	}
	r, err := o.loadRequirements(ctx, withOverrides)
	if err != nil {
		return err
	}

	racks := r.Redundancy.Racks[0]
	d := &r.Redundancy
	minNodes := max(slices.Min(d.Copies), d.FailNodes+1, o.copies, racks) + d.FailNodes
	var sizes []int
	for _, n := range fleetSizes {
		n -= n % racks // every rack has the same number of nodes
		if n >= minNodes && !slices.Contains(sizes, n) {
			sizes = append(sizes, n)
		}
	}
	return o.runCapacities(ctx, out, sizes)
}

// runCapacities prints the capacity of clusters of the given sizes.
func (o *options) runCapacities(ctx context.Context, out io.Writer, sizes []int) error {
	if o.machineType == "" {
		return command.Usagef("give a machine --type; headroom-planner catalog lists them")
	}
	in, err := o.loadInput(ctx)
	if err != nil {
		return err
	}
	name, err := o.nameServer(in.Requirements, "type", o.machineType)
	if err != nil {
		return err
	}
	o.printUnderstood(in.Requirements)

	list, err := analysis.MaxCapacities(ctx, in, name, o.copies, sizes)
	if err != nil {
		return inputError(ctx, err)
	}
	o.warnOfInexactTypes(in.Requirements, list[0].Copies, list[0].Storage, list[0].Type)
	if o.json {
		return command.PrintJSON(out, struct {
			Format     string              `json:"format"`
			Capacities []planfile.Capacity `json:"capacities"`
		}{"headroom-capacity/1", list})
	}
	printCapacities(out, list, in.Model == nil)
	return nil
}

// printCapacities prints a row for each cluster.
func printCapacities(out io.Writer, list []planfile.Capacity, isDefaultEstimate bool) {
	var t display.Table
	t.AppendHeader(table.Row{"servers", "rf", "$/h", "load only", "data only", "both", "bottleneck", "records", "reads",
		"writes", "rebuild", "data loss", "fullest/mean", "lost if RF servers fail", ""})
	for i := range list {
		c := &list[i]
		t.AppendRow(table.Row{c.Nodes, c.Copies, display.Optionalf(c.USDPerHour, "%.2f", "?"), formatMultiple(c.MaxRateFactor),
			formatMultiple(c.MaxDataFactor), formatMultiple(c.MaxCombinedFactor),
			planfile.ResourceName(c.Bottleneck.Resource) + ", " + planfile.StateName(c.Bottleneck.State),
			fmt.Sprintf("%.3g", c.Records), units.Rate(c.ReadsPerSec), units.Rate(c.WritesPerSec),
			display.Optional(c.RebuildSec, display.Seconds, "?"), display.Optional(c.MTTDLYears, explain.FormatFrequency, "?"),
			fmt.Sprintf("%.3f", c.PartitionImbalance), c.UnavailableAtRFFailures, c.Note})
	}

	racks := ""
	if n := list[0].Racks; n > 1 {
		racks = fmt.Sprintf(" in %d zones", n)
	}
	const scope = "The columns after \"both\" are at that load.\n" +
		"The rebuild time is that of unthrottled copying. Data loss covers independent failures only.\n"
	fmt.Fprintf(out, "Capacity of %s%s (records %s) as a multiple of the requirements, in every failure state.\n%s\n%s",
		list[0].Type, racks, explain.RecordStorage(list[0].RecordStorage), t.Render(), scope+defaultEstimatesNote(isDefaultEstimate))
}

// defaultEstimatesNote returns a line saying that the results use default estimates, or "" if isDefaultEstimate is false.
func defaultEstimatesNote(isDefaultEstimate bool) string {
	if isDefaultEstimate {
		return "These results use default performance estimates; --model gives measured ones.\n"
	}
	return ""
}

func formatMultiple(v *float64) string { return display.Optionalf(v, "%.3gx", "no limit") }
