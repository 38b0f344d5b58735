package program

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"

	"headroom/planner/analysis"
	"headroom/planner/explain"
	"headroom/planner/fact"
	"headroom/planner/internal/observe/prometheus"
	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
	"headroom/reports/capacity"
)

// runPlan computes the plan for one store, or compares the plans of several stores, or plans several systems.
func runPlan(ctx context.Context, o *options, out io.Writer) error {
	printWarnings := o.holdWarnings()
	defer printWarnings()
	if err := o.checkOutput(o.namesSeveralSystems() || slices.ContainsFunc(o.args, isPrometheusAddress)); err != nil {
		return err
	}
	if o.namesSeveralSystems() {
		o.warnUnusedTargetFlags()
		inputs, err := o.readSystems()
		if err != nil {
			return err
		}
		return o.planSystems(ctx, inputs, out)
	}

	r, err := o.planRequirements(ctx)
	if several, ok := errors.AsType[*prometheus.SeveralSystemsError](err); ok {
		return o.planSystems(ctx, o.observedSystems(ctx, several), out)
	}
	if err := cmp.Or(err, o.checkOutput(false)); err != nil {
		return err
	}
	if o.json {
		o.warnUnusedFlags("--json prints the whole plan", "verbose", "explain")
	}
	if len(o.stores) > 1 {
		return o.compareStores(ctx, r, out)
	}

	p, err := o.planOneStore(ctx, r)
	if err != nil {
		return err
	}
	if err := o.writeOutput(p.Write); err != nil {
		return err
	}
	err = o.print(out, capacity.PlanOutput(p, o.detailSections()), p, o.outputLines("plan file: "+o.output, deployLine(p, o.output))...)
	return cmp.Or(err, errorIf(p.Best() == nil, errInfeasible))
}

// planOneStore returns the plan for the only store, with everything that the output shows.
func (o *options) planOneStore(ctx context.Context, r *requirements.Requirements) (*planfile.Plan, error) {
	in, err := o.singleStoreInput(r)
	if err != nil {
		return nil, err
	}
	in.IsBrief = !o.json && o.output == "" && o.detailSections() == capacity.OptionalSections{}
	p, err := o.makePlan(ctx, in)
	if err != nil {
		return nil, err
	}

	// The short answer for a running cluster shows no other level of redundancy, so it need not wait for them.
	devices := analysis.CatalogDevices(in, p)
	if !in.IsBrief || analysis.ShowsDevices(p, devices) {
		if err := analysis.AddDeviceRows(ctx, p, devices); err != nil {
			return nil, inputError(ctx, err)
		}
	}
	return p, nil
}

// planReport returns the plan for one store, or the comparison of several, as the input of a report.
func (o *options) planReport(ctx context.Context, r *requirements.Requirements) (*capacity.ReportInput, error) {
	if len(o.stores) <= 1 {
		p, err := o.planOneStore(ctx, r)
		return capacity.NewReportInput(p), err
	}
	c, _, plans, err := o.planEachStore(ctx, r)
	if err != nil {
		return nil, err
	}
	return capacity.NewComparisonInput(c, plans), nil
}

// makePlan makes a plan and prints its warnings, except those that the text of its answer lists as risks. It
// computes the what-if scenarios only if --out is set, because only the capacity report shows them.
func (o *options) makePlan(ctx context.Context, in plan.Input) (*planfile.Plan, error) {
	in = analysis.ChooseStore(ctx, in)
	p, err := analysis.Recommend(ctx, in)
	if err == nil && o.output != "" {
		err = analysis.AddScenarios(ctx, p, in)
	}
	if err != nil {
		return nil, inputError(ctx, err)
	}

	if !o.allCandidates {
		p.TrimCandidates()
	}

	o.warn(explain.InputWarnings(p)...)
	if o.json {
		o.warn(fact.Texts(p.Warnings)...)
	}
	return p, nil
}
