package size

import (
	"cmp"
	"context"
	"slices"

	"headroom/planner/analysis"
	"headroom/planner/explain"
	"headroom/planner/fact"
	"headroom/planner/plan"
	"headroom/planner/planfile"
)

// compareWithEstimate records how the recommendation differs from the one that plan gives without measurements, and why.
func (j *job) compareWithEstimate(ctx context.Context) {
	p, defaults := j.recommended.plan, plan.Input{Requirements: j.Requirements, Store: j.store.ID(), Shapes: j.shapes, Now: j.Now}
	estimate := analysis.BestOption(ctx, defaults)
	if estimate == nil || p.Best() == nil {
		return
	}

	measured := &p.Options[0]
	if measured.Type == estimate.Type && measured.Servers == estimate.Servers && measured.Storage == estimate.Storage {
		bottleneck := planfile.BottleneckLabel(planfile.ResourceName(measured.Bottleneck))
		p.Sizing.Effect = fact.New("sizing:same_as_estimate", fact.If(measured.Bottleneck != "", "sizing:decided_by", bottleneck))
		return
	}

	// Only the options of the estimate's kind of storage have costs for its cluster.
	i := slices.IndexFunc(j.options, func(o *devicePlan) bool { return o.row.Storage == estimate.Storage && o.row.Extrapolated })
	var why fact.Fact
	switch {
	case measured.Type == planfile.MeasuredType:
		why = fact.New("sizing:machine_is_option")
	case i < 0 && measured.Storage != estimate.Storage:
		why = fact.New("sizing:storage_not_measured")
	default:
		exceeded, err := overloadedResource(ctx, j.options[max(i, 0)].input, estimate)
		spared, otherErr := overloadedResource(ctx, defaults, measured)
		why = cmp.Or(fact.If(exceeded != "", "sizing:estimate_too_low", exceeded), fact.If(spared != "", "sizing:estimate_too_high", spared),
			fact.If(err == nil && otherErr == nil, "sizing:near_tie"))
	}
	p.Sizing.Effect = fact.New("sizing:other_than_estimate",
		explain.ServersName(estimate.Servers, estimate.Type), explain.ServersName(measured.Servers, measured.Type), why)
}

// overloadedResource names the resource for which the cluster of o is not enough with the costs of an input, or returns "".
func overloadedResource(ctx context.Context, in plan.Input, o *planfile.PlanOption) (string, error) {
	list, err := analysis.MaxCapacities(ctx, in, o.Type, o.Copies, []int{o.Nodes})
	if err != nil || planfile.OrInf(list[0].MaxCombinedFactor) >= 1 {
		return "", err
	}
	return planfile.ResourceName(list[0].Bottleneck.Resource), nil
}
