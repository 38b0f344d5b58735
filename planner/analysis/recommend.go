package analysis

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
	"headroom/planner/store"
)

// Recommend returns the result of the plan command. It decides, describes the result as MakePlan does, and adds the
// recommendations for nearby inputs: other storage, compression, stores and horizons, and other assumed values.
func Recommend(ctx context.Context, input plan.Input) (*planfile.Plan, error) {
	input.ShareShapes()
	list, err := listSetups(input)
	if err != nil {
		return nil, err
	}
	rank := &ranking{listsAlternatives: true}
	rank.fill(ctx, list)

	su, best := rank.best().setup, &rank.best().PlanOption
	if best.RuledOut && input.Requirements.Budget.P50 > 0 && len(list) > 1 {
		// Explain the setup that needs the lowest budget.
		unlimited, err := ChooseStorage(ctx, variant{Input: input}.withSetting(keyBudget+"=0").Input)
		if err != nil {
			return nil, err
		}
		input.CloneRequirements().PlannerChoices = unlimited.Requirements.PlannerChoices
		return MakePlan(ctx, input)
	}
	if best.RuledOut {
		return rank.makePlan(ctx, nil)
	}

	p, err := rank.makePlan(ctx, slices.Concat(rank.otherStorageOption(ctx, input), RelatedOptions(ctx, input, best),
		rank.likeForLikeOption(ctx, input), witnessOption(ctx, input, best), rank.weakerModeOptions(ctx, input),
		su.otherStoreOptions(ctx, input, best), su.otherServiceOptions(ctx, input, best)))
	if err == nil && p.Best() != nil {
		AddDecisiveInputs(ctx, input, p)
	}
	return p, cmp.Or(err, ctx.Err())
}

// likeForLikeOption returns the best cluster without replicas, as a list of at most one option. It applies only if
// today's cluster has no replicas and the user stated no failures to survive. The option must also be cheaper than
// the recommendation.
func (rank *ranking) likeForLikeOption(ctx context.Context, input plan.Input) []planfile.PlanOption {
	lacksFailover := rank.today != nil && rank.today.Copies == 1 && (rank.today.Nodes == 1 || store.Replicates(rank.current.planner.Store))
	if !lacksFailover || !input.Requirements.IsAssumed(nil, requirements.KeyFailNodes) {
		return nil
	}

	list := variant{Input: input}.withSetting("redundancy.fail-servers=0").options(ctx, planfile.OptionLikeForLike)
	if len(list) == 0 {
		return nil
	}
	o := &list[0]
	isToday := o.Type == rank.today.Type && o.Servers == rank.today.Servers
	if isToday || o.Copies > 1 || !isCheaper(o, &rank.best().PlanOption) {
		return nil
	}
	o.SetOutcome(planfile.BelowMargin, "it does not survive the loss of a server")
	o.LacksReplica = true
	return list
}

// witnessOption returns the cluster in which a witness replaces the spare server of best, as a list of at most one option.
// It must be cheaper than best, and is only an alternative because it cannot restore lost replicas.
func witnessOption(ctx context.Context, input plan.Input, best *planfile.PlanOption) []planfile.PlanOption {
	required := &input.Requirements.Redundancy
	isOpen := best.Guarantee == planfile.StronglyConsistent && required.Witness == "" && best.Witnesses == 0
	if !isOpen || best.Nodes != 2*required.FailNodes+1 {
		return nil
	}
	v := onSameCloud(input, best).withSetting(requirements.KeyWitness + "=" + requirements.AlwaysWitness)
	return v.cheaperOptions(ctx, planfile.OptionWitness, best, planfile.NoSpareServer)
}

// weakerModeOptions returns the best cluster for each safeguard of the recommendation whose omission lowers the bill.
func (rank *ranking) weakerModeOptions(ctx context.Context, input plan.Input) (list []planfile.PlanOption) {
	best, planned := &rank.best().PlanOption, rank.best().planner.Req
	base := onSameCloud(input, best)
	add := func(v variant, kind planfile.OptionKind) {
		list = append(list, v.cheaperOptions(ctx, kind, best, planfile.WeakerGuarantee)...)
	}

	if best.Guarantee == planfile.StronglyConsistent {
		add(base.withSetting("redundancy.mode=ap"), planfile.OptionWeakerMode)
	}

	all := func(*requirements.Namespace) bool { return true }
	switch {
	case planned.HasLog():
		add(base.withEach("memory-only=true", all), planfile.OptionMemoryOnly)
	case planned.CommitsToDevice():
		add(base.withEach("commit-to-device=false", all), planfile.OptionBuffered)
	}
	return list
}

// otherStorageOption returns the option that keeps all records on flash or, if some are there already, in memory.
func (rank *ranking) otherStorageOption(ctx context.Context, input plan.Input) []planfile.PlanOption {
	best := rank.best()
	if best.IsTiered() && rank.today != nil && !rank.today.IsTiered() {
		return variant{Input: input}.withStorage(false).options(ctx, planfile.OptionPlanned)
	}
	if !best.planner.Store.Traits().Storage.Flash {
		return nil
	}
	toFlash := slices.ContainsFunc(best.planner.Req.Namespaces, func(n requirements.Namespace) bool { return !n.Flash })
	v := onSameCloud(input, &best.PlanOption).withStorage(toFlash)

	// The ranking often has that option already, which saves a search.
	i := slices.IndexFunc(rank.options[0], func(o *rankedOption) bool { return o.planner.Req.OnFlash() != best.planner.Req.OnFlash() })
	if i < 0 || rank.today != nil || rank.options[0][i].RuledOut || rank.options[0][i].Provider != best.Provider {
		return v.options(ctx, planfile.OptionPlanned)
	}
	row := rank.options[0][i].PlanOption
	row.Flags = v.flags
	return []planfile.PlanOption{row}
}

// otherServiceOptions returns a managed option on the cloud of best that the main search leaves out. If no managed
// service runs the planned store, the option runs another store of the same family. If best is managed, the option has
// nodes with data tiering, and is returned only if it is clearly cheaper.
func (su *setup) otherServiceOptions(ctx context.Context, input plan.Input, best *planfile.PlanOption) []planfile.PlanOption {
	if len(input.Requirements.Types) > 0 {
		return nil // the user has chosen the types
	}

	isManaged := best.Service != ""
	typesFor := func(s store.Store) (names []string) {
		for _, t := range su.planner.CatalogTypes {
			_, runsStore := t.EnginePriceFactor(s.ID().Name)
			isOffered := t.Managed() && t.Provider == best.Provider && !t.OtherRegion && !t.SearchedOnlyOnRequest()
			keepsService := !isManaged || t.Service == best.Service
			if runsStore && isOffered && keepsService && t.HasDataTiering() == isManaged {
				names = append(names, t.Name)
			}
		}
		return names
	}

	// The planned store comes first, so that another one is tried only if no service runs it.
	for _, s := range append([]store.Store{su.planner.Store}, input.AllStores()...) {
		names := typesFor(s)
		if len(names) == 0 || !store.SameFamily(s, su.planner.Store) {
			continue
		}

		v := variant{Input: input}
		isPlannedStore := s.ID().Name == su.planner.Store.ID().Name
		switch {
		case isPlannedStore && !isManaged:
			return nil // the search has this option
		case !isPlannedStore && isManaged:
			continue
		case !isPlannedStore:
			v = v.withStore(s.ID().Name)
		}

		list := v.withSetting("catalog.types="+strings.Join(names, ",")).options(ctx, planfile.OptionHosting)
		if len(list) == 0 || (isPlannedStore && best.IsCloseInCost(&list[0])) {
			return nil
		}
		list[0].Flags = append(v.flags, "--set", "catalog.types="+list[0].Type)
		return list
	}
	return nil
}

// minFlashBytes is the data from which SSDs usually cost less than the memory that they spare.
const minFlashBytes = 100e9

// otherStoreOptions returns the options of other stores that are clearly cheaper than best. It tries the stores with
// the same protocol as today's store, and the stores that can keep the records on flash. It skips stores that may need
// a paid license or lack the replicas of best. If the user chose no store, it returns rivalOptions instead.
func (su *setup) otherStoreOptions(ctx context.Context, input plan.Input, best *planfile.PlanOption) (list []planfile.PlanOption) {
	pl := su.planner
	others := slices.DeleteFunc(input.AllStores(), func(s store.Store) bool {
		return s.ID().Name == pl.Store.ID().Name || best.Copies > s.Topology().MaxCopies()
	})
	if input.Store.Name == "" && input.Model == nil && pl.CurrentStore == nil {
		return su.rivalOptions(ctx, onSameCloud(input, best), others, best)
	}

	for _, s := range others {
		v, traits := onSameCloud(input, best).withStore(s.ID().Name), s.Traits()
		if same := store.WithSameDeviceFill(v.Requirements, pl.Store, s); same != v.Requirements && same.OnFlash() {
			v = v.withSetting(fmt.Sprintf("limits.device=%g%%", 100*same.Limits.Device.P50))
		}
		if protocol := store.GatewayProtocol(v.Requirements, pl.Store, s, best.Shards > 1); pl.CurrentStore == nil &&
			protocol != v.Requirements.Application.Protocol {
			v = v.withSetting(requirements.KeyProtocol + "=" + protocol)
		}
		isTodaysStore := s.ID().Name == pl.CurrentCluster.Store.Name
		switch {
		case traits.HasPaidEdition:
			continue
		case store.SameFamily(s, pl.Store) && pl.CurrentStore != nil:
		case isTodaysStore && input.Requirements.OnFlash(): // see ChooseStore
		case traits.Storage.Flash && !pl.Store.Traits().Storage.Flash:
			v = v.withStorage(true)
		case !traits.Storage.Flash || pl.CurrentStore == nil:
			continue
		}
		for _, o := range v.options(ctx, planfile.OptionPlanned) {
			// Without a price, SSDs in the user's own servers may still be the cheaper way to hold much data.
			data, _ := input.Requirements.DataSizeAndRate()
			needsMemory := best.Action.Parts.RAMBytes > 0 || best.Bottleneck == planfile.Memory.Key()
			mayBeCheaper := o.USDPerMonth == nil && o.Storage != best.Storage && best.Kind != planfile.OptionCurrent &&
				(needsMemory && data >= minFlashBytes || isTodaysStore)
			if mayBeCheaper || !best.IsCloseInCost(&o) {
				list = append(list, o)
			}
		}
	}
	return list
}

// findOtherStore returns the best cluster of a free store that has replicas and meets the requirements, or nil.
func findOtherStore(ctx context.Context, input plan.Input, pl *plan.Planner) *planfile.PlanOption {
	var list []planfile.PlanOption
	for _, s := range input.AllStores() {
		// With a model, the default estimates of another store could meet a target that the measurements miss.
		if input.Model == nil && s.ID().Name != pl.Store.ID().Name && store.Replicates(s) && !s.Traits().HasPaidEdition {
			list = append(list, variant{Input: input}.withStore(s.ID().Name).options(ctx, planfile.OptionPlanned)...)
		}
	}
	if len(list) == 0 {
		return nil
	}
	o := slices.MinFunc(list, planfile.CompareOptions)
	o.Action.Kind = planfile.ActionMove
	return &o
}

// rivalOptions compares the default store with one other store of each family. It returns the cheapest one on the
// storage of best, the store that is the usual choice, and any that is clearly cheaper than best.
func (su *setup) rivalOptions(
	ctx context.Context, base variant, others []store.Store, best *planfile.PlanOption,
) (list []planfile.PlanOption) {
	var onSameStorage []planfile.PlanOption
	for i, s := range others {
		if slices.ContainsFunc(others[:i], func(earlier store.Store) bool { return store.SameFamily(s, earlier) }) {
			continue
		}
		for _, o := range su.optionOnSameStorage(ctx, base, s, best) {
			if o.Storage == best.Storage {
				onSameStorage = append(onSameStorage, o)
			}
			if s.Traits().ShownByDefault || !best.IsCloseInCost(&o) {
				list = append(list, o)
			}
		}
	}

	slices.SortStableFunc(onSameStorage, planfile.CompareOptions)
	return append(list, onSameStorage[:min(len(onSameStorage), 1)]...)
}

// optionOnSameStorage returns the best cluster of s as a list of at most one option. If s can keep records on devices,
// the cluster has the kind of storage that best has.
func (su *setup) optionOnSameStorage(
	ctx context.Context, base variant, s store.Store, best *planfile.PlanOption,
) []planfile.PlanOption {
	pl, hasFlash := su.planner, s.Traits().Storage.Flash
	if isOpen, _ := unstatedChoices(base.Requirements, s); isOpen {
		base = base.withStorage(pl.Req.OnFlash())
	}
	if !hasFlash || !pl.Req.OnFlash() {
		return base.withStore(s.ID().Name).options(ctx, planfile.OptionPlanned)
	}

	if t, err := pl.FindType(best.Type); err == nil {
		base.OnlyDevice = t.DeviceClass()
	}
	v := base.withStore(s.ID().Name)
	list := v.options(ctx, planfile.OptionPlanned)
	if len(list) == 0 {
		return nil
	}
	o := &list[0]
	if !o.Action.HasParts() {
		o.Flags = v.withSetting(selectType(o)).flags
	}

	// A store's default device fill is an operating margin, which must not pass for a difference between the stores.
	if same := store.WithSameDeviceFill(base.Requirements, pl.Store, s); same != base.Requirements {
		base.Requirements = same
		if own := BestOption(ctx, base.Input); own != nil && own.USDPerMonth != nil && isCheaper(best, own) {
			o.SameFillUSDPerMonth, o.DeviceFill = *own.USDPerMonth, same.Limits.Device.P50
		}
	}
	return list
}

// RelatedOptions returns up to two alternatives to best, the recommendation for input. The first is sized for
// planfile.GrowthMonths of growth, if the requirements state growth but no horizon. The second turns compression off if
// best uses it, or turns it on if that saves money.
func RelatedOptions(ctx context.Context, input plan.Input, best *planfile.PlanOption) (list []planfile.PlanOption) {
	if r := input.Requirements; r.Grows() && r.HorizonMonths == 0 {
		list = onSameCloud(input, best).withSetting(fmt.Sprint("horizon-months=", planfile.GrowthMonths)).options(ctx, planfile.OptionGrowth)
	}
	v := variant{Input: input}.withCompression(!best.Compressed, func(n *requirements.Namespace) bool {
		return n.Compressible() || n.Compression == requirements.DictionaryCompression
	})
	if s, err := input.Open(best.Store); err != nil || !store.HasDictionary(s) || len(v.flags) == 0 {
		return list
	}
	for _, o := range v.options(ctx, planfile.OptionPlanned) {
		if best.Compressed || isCheaper(&o, best) {
			list = append(list, o)
		}
	}
	return list
}
