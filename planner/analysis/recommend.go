package analysis

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"headroom/planner/catalog"
	"headroom/planner/model"
	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
	"headroom/planner/store"
)

// Recommend is like Make, but adds the options that need separate searches: the other kind of storage, compression,
// other stores, and a year of growth. If the requirements leave the storage or compression open, Recommend makes the
// cheaper choice. It also returns the input for which Make gives that recommendation.
func Recommend(ctx context.Context, input plan.Input) (*planfile.Plan, plan.Input, error) {
	input.Shapes = cmp.Or(input.Shapes, plan.NewShapes())
	pl, err := plan.New(input)
	if err != nil {
		return nil, input, err
	}
	open, planned := mayChooseStorage(input, pl), input
	if PrefersFlash(ctx, input) {
		planned = variant{Input: input}.withStorage(true).Input
	}
	if !open {
		input = planned // the alternatives use the same storage as the recommendation
	}
	chosen := ChooseCompression(ctx, planned)
	p, err := makeWithOptions(ctx, chosen, func(best *planfile.PlanOption) (list []planfile.PlanOption) {
		if pl.Store.Traits().Storage.Flash {
			list = otherStorageOption(ctx, planned, best, open)
		}
		list = append(list, CompressionOption(ctx, chosen, best)...)
		return slices.Concat(list, otherStoreOptions(ctx, input, pl, best), GrowthOption(ctx, input, best))
	})
	return p, chosen, err
}

// PrefersFlash reports whether the planner may choose the storage and flash is clearly cheaper than memory. It
// compares on-demand prices, because a discount could otherwise change the storage and, as a result, the cloud. It
// also reports true if today's cluster must be on flash.
func PrefersFlash(ctx context.Context, input plan.Input) bool {
	if pl, err := plan.New(input); err != nil || !mayChooseStorage(input, pl) {
		return err == nil && runsOnFlash(input.Requirements, pl)
	}
	v := variant{Input: input}
	if input.Requirements.Budget.P50 == 0 { // a budget applies to the discounted prices
		v = v.withSetting(planfile.KeyPrice + "=" + string(catalog.OnDemand))
	}
	inMemory, onFlash := v.search(ctx, planfile.OptionPlanned, ""), v.withStorage(true).search(ctx, planfile.OptionPlanned, "")
	if len(inMemory)+len(onFlash) == 0 && input.Requirements.Budget.P50 > 0 { // pick the storage that needs the lowest budget
		return PrefersFlash(ctx, v.withSetting("budget-usd-per-hour=0").Input)
	}
	return planfile.Choose(slices.Concat(inMemory, onFlash)) == len(inMemory)
}

func isStorageStated(r *requirements.Requirements) bool {
	return slices.ContainsFunc(r.Namespaces, func(n requirements.Namespace) bool { return n.StorageStated || n.Flash })
}

// runsOnFlash reports whether today's cluster must be on flash although the requirements do not say so: its servers have
// devices, and less memory than data.
func runsOnFlash(r *requirements.Requirements, pl *plan.Planner) bool {
	if isStorageStated(r) || pl.TodayStore == nil || !pl.TodayStore.Traits().Storage.Flash || pl.TodayType == nil {
		return false
	}
	data, _ := r.Volume()
	copies := cmp.Or(r.Today.Copies, r.Redundancy.Copies[0])
	return pl.TodayType.Devices > 0 && r.Today.Servers > 0 && data*float64(copies) > pl.TodayType.RAMBytes*float64(r.Today.Servers)
}

// minFlashP99 is the lowest latency target, in seconds, for which flash is recommended without a measurement.
const minFlashP99 = 5e-3

// mayChooseStorage reports whether the planner may move the records to flash. It may not if the input has a storage
// setting, a running cluster, a list of machine types, a measured model, or a tight latency target.
func mayChooseStorage(input plan.Input, pl *plan.Planner) bool {
	r, t := input.Requirements, &input.Requirements.Targets
	tight := slices.ContainsFunc([]float64{t.ReadP99, t.WriteP99, t.DegradedReadP99, t.DegradedWriteP99},
		func(target float64) bool { return target > 0 && target < minFlashP99 })
	return pl.Store.Traits().Storage.Flash && !isStorageStated(r) && !tight &&
		r.Today.Servers == 0 && len(r.Types) == 0 && input.Model == nil
}

// otherStorageOption returns the option that keeps all records on flash or, if they are there already, in memory.
// open is the result of mayChooseStorage.
func otherStorageOption(ctx context.Context, input plan.Input, best *planfile.PlanOption, open bool) []planfile.PlanOption {
	toFlash := slices.ContainsFunc(input.Requirements.Namespaces, func(n requirements.Namespace) bool { return !n.Flash })
	list := variantOnSameCloud(input, best).withStorage(toFlash).search(ctx, planfile.OptionPlanned, planfile.OtherStorage)
	if len(list) > 0 && open && best.CloseTo(&list[0]) {
		list[0].Obstacle = ""
	}
	return list
}

// otherStoreOptions returns the options of other stores that are clearly cheaper than best. It tries the stores with
// the same protocol as today's store, and the stores that can keep the records on flash. If the user chose no store,
// it tries one store of each family. It skips stores that may need a paid license.
func otherStoreOptions(ctx context.Context, input plan.Input, pl *plan.Planner, best *planfile.PlanOption) (list []planfile.PlanOption) {
	all := input.AllStores()
	for i, s := range all {
		name, traits := s.ID().Name, s.Traits()
		if name == pl.Store.ID().Name || traits.Licensed {
			continue
		}
		v := variantOnSameCloud(input, best)
		v.Store, v.Model, v.FromBasis = model.StoreID{Name: name}, nil, false
		v.flags = append([]string{"--store", name}, v.flags...)
		if same := store.AtSameFill(v.Requirements, pl.Store, s); same != v.Requirements && same.OnFlash() {
			v = v.withSetting(fmt.Sprintf("limits.device=%g%%", 100*same.Limits.Device.P50))
		}
		isFirstOfFamily := slices.IndexFunc(all, func(other store.Store) bool { return store.SameFamily(s, other) }) == i
		switch {
		case input.Store.Name == "" && input.Model == nil && pl.TodayStore == nil && isFirstOfFamily:
			list = append(list, v.search(ctx, planfile.OptionPlanned, planfile.OtherStore)...)
		case store.SameFamily(s, pl.Store) && pl.TodayStore != nil:
			list = append(list, v.search(ctx, planfile.OptionPlanned, planfile.OtherServer)...)
		case traits.Storage.Flash && !pl.Store.Traits().Storage.Flash:
			list = append(list, v.withStorage(true).search(ctx, planfile.OptionPlanned, planfile.OtherClients)...)
		case traits.Storage.Flash && pl.TodayStore != nil:
			list = append(list, v.search(ctx, planfile.OptionPlanned, planfile.OtherClients)...)
		}
	}
	return slices.DeleteFunc(list, func(o planfile.PlanOption) bool { return best.CloseTo(&o) })
}

// GrowthOption returns a cluster on the same cloud as best that is sized for planfile.GrowthMonths of growth. It
// returns nil unless the requirements state growth but no horizon.
func GrowthOption(ctx context.Context, input plan.Input, best *planfile.PlanOption) []planfile.PlanOption {
	if r := input.Requirements; !r.Grows() || r.Horizon > 0 {
		return nil
	}
	v := variantOnSameCloud(input, best).withSetting(fmt.Sprint("horizon-months=", planfile.GrowthMonths))
	if PrefersFlash(ctx, v.Input) {
		v.Input = v.withStorage(true).Input // the plan command chooses flash by itself, so no flag is added
	}
	return v.search(ctx, planfile.OptionGrowth, "")
}

// variant is a changed input, with the command-line flags that make the same change.
type variant struct {
	plan.Input
	flags   []string
	invalid bool // the change contradicts other requirements
}

// variantOnSameCloud restricts an input to the cloud of o, so that an alternative differs from o in one respect only.
func variantOnSameCloud(input plan.Input, o *planfile.PlanOption) variant {
	v := variant{Input: input}
	if pl, err := plan.New(input); err == nil && pl.Provider == "" && o.Provider != "" {
		v.Requirements = input.Requirements.Clone()
		v.Requirements.Provider, v.flags = o.Provider, []string{"--provider", o.Provider}
	}
	return v
}

// withSetting returns a copy of v with a setting applied, as --set does.
func (v variant) withSetting(setting string) variant {
	v.Requirements = v.Requirements.Clone()
	v.invalid = v.Requirements.Set(setting) != nil || v.invalid
	v.flags = slices.Concat(v.flags, []string{"--set", setting})
	return v
}

// withStorage puts all namespaces on flash or in memory.
func (v variant) withStorage(flash bool) variant {
	setting := "storage=dram"
	if flash {
		setting = "storage=flash"
	}
	for _, n := range v.Requirements.Namespaces {
		v = v.withNamespaceSetting(n.Name, setting)
	}
	return v
}

// withNamespaceSetting applies a setting to the namespace with the given name.
func (v variant) withNamespaceSetting(name, setting string) variant {
	if len(v.Requirements.Namespaces) == 1 {
		return v.withSetting(setting)
	}
	return v.withSetting(name + "." + setting)
}

// search returns the best cluster of the variant as an option, or nothing if there is none.
func (v variant) search(ctx context.Context, kind planfile.OptionKind, obstacle planfile.Obstacle) []planfile.PlanOption {
	if v.invalid {
		return nil
	}
	o := BestOption(ctx, ChooseCompression(ctx, v.Input))
	if o == nil {
		return nil
	}
	o.Kind, o.Obstacle, o.Flags = kind, obstacle, v.flags
	return []planfile.PlanOption{*o}
}

// BestOption returns the option that Make would recommend, without the runners-up and the analyses. It returns nil if
// no cluster is feasible or the input is invalid.
func BestOption(ctx context.Context, in plan.Input) *planfile.PlanOption {
	pl, err := plan.New(in)
	if err != nil {
		return nil
	}
	best := pl.Best(ctx)
	if other := pl.OtherHosting(); best == nil && other != nil && !other.Types[0].Managed() {
		best = other.Best(ctx)
	}
	best = cmp.Or(pl.PreferExisting(evaluateExistingCluster(pl), cmp.Or(best, &plan.Choice{}), pl.Req.Price), best)
	switch {
	case best == nil:
		return nil
	case best.Kept:
		return new(newOption(pl, planfile.OptionToday, best))
	}
	return new(newOption(pl, planfile.OptionPlanned, best))
}
