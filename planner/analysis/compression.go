package analysis

import (
	"context"
	"slices"

	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
	"headroom/planner/store"
)

// ChooseCompression returns the input with compression if the planner may choose it and it is clearly cheaper.
// Otherwise it returns the input unchanged. The planner does not choose compression if today's cluster may run the
// planned store, because it would then evaluate that cluster with a setting that the cluster does not have.
func ChooseCompression(ctx context.Context, input plan.Input) plan.Input {
	r := input.Requirements
	if r.ChoseDictionary || !slices.ContainsFunc(r.Namespaces, func(n requirements.Namespace) bool { return n.MayChooseDictionary() }) {
		return input
	}
	pl, err := plan.New(input)
	if err != nil || !store.HasDictionary(pl.Store) {
		return input
	}
	if r.Today.Servers > 0 && (pl.TodayStore == nil || store.HasDictionary(pl.TodayStore)) {
		return input
	}
	compressed := input
	compressed.Requirements = r.Clone()
	compressed.Requirements.ChoseDictionary = true
	with, without := BestOption(ctx, compressed), BestOption(ctx, input)
	if with != nil && (without == nil || !without.CloseTo(with)) {
		return compressed
	}
	return input
}

// CompressionOption returns the best cluster without compression if best has it, so that the table shows the saving.
// Otherwise it returns the best cluster with compression, if that costs less. best is the recommendation for input.
func CompressionOption(ctx context.Context, input plan.Input, best *planfile.PlanOption) []planfile.PlanOption {
	r := input.Requirements
	if s, err := input.Open(best.Store); err != nil || !store.HasDictionary(s) {
		return nil
	}
	setting := "compression=" + requirements.Dictionary
	if best.Compressed {
		setting = "compression=none"
	}
	v, changed := variant{Input: input}, false
	for _, n := range r.Namespaces {
		if n.Compressible() || n.Compression == requirements.Dictionary {
			v, changed = v.withNamespaceSetting(n.Name, setting), true
		}
	}
	if !changed {
		return nil
	}
	list := v.search(ctx, planfile.OptionPlanned, planfile.OtherCompression)
	if len(list) == 0 || !best.Compressed && !isCheaper(&list[0], best) {
		return nil
	}
	if best.CloseTo(&list[0]) {
		list[0].Obstacle = ""
	}
	return list
}
