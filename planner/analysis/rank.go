package analysis

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"headroom/planner/catalog"
	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/planner/store"
)

// A rankedOption is one way to run the workload, with the evaluation behind it.
type rankedOption struct {
	planfile.PlanOption
	candidate plan.Candidate
	planner   *plan.Planner // the planner that evaluated candidate
	setup     *setup
	// space is the part of the catalogs in which the option is the cheapest. It is nil if the option consists of
	// today's servers.
	space *searchSpace
	// keepsServers reports that the action alone makes today's cluster sufficient, in its present layout.
	keepsServers  bool
	marginSetting string // as in verdict.Verdict
}

// A searchSpace is the set of clusters that one search covers.
type searchSpace struct {
	setup          *setup
	planner        *plan.Planner
	isOtherHosting bool             // planner is from plan.Planner.ForOtherHosting
	cloud          *string          // if set, the only provider besides the user's own machines
	leastEffort    int              // a lower bound of the effort of its clusters, besides that of the store
	kept           uint             // bit i is set if all clusters of the space keep ranking.properties[i]
	candidates     []plan.Candidate // the cached result of planner.Search
}

// A ranking is the list of options for one input. Every command is a view of it.
type ranking struct {
	prices []catalog.PriceType
	// listsAlternatives reports that the caller needs the runners-up. Otherwise the search ends when the first option is known.
	listsAlternatives bool
	// onlyClusters leaves out the actions that change the input: settings, parts, cluster clients and a relieved hot key.
	onlyClusters bool
	// onlyModestUpgrades leaves out the upgrades that amount to new servers, which only the recommendation is worth.
	onlyModestUpgrades bool
	// searchesOnce reports that there is one space, so that a single search yields the winner and the runners-up.
	searchesOnce bool

	cloud      *string           // see onDemandCloud
	current    *setup            // the setup in which today's cluster is evaluated
	today      *todayOption      // nil unless a store of the planned family runs
	working    []*rankedOption   // today's cluster at each of prices; nil if it is ruled out
	properties []property        // the properties of today's cluster that an option should keep
	err        error             // why the input is invalid, or why the search ended early
	options    [][]*rankedOption // a list for each of prices, sorted by planfile.CompareOptions
}

// best returns the first option for the first price type. It is ruled out only if all options are.
func (rank *ranking) best() *rankedOption { return rank.options[0][0] }

// first returns the best option so far that matches, for the first price type, or nil.
func (rank *ranking) first(matches func(*rankedOption) bool) (best *rankedOption) {
	for _, o := range rank.options[0] {
		if matches(o) && (best == nil || compareOptions(o, best) < 0) {
			best = o
		}
	}
	return best
}

// bestWithMargins is like best, but skips today's cluster if that lacks a margin. It returns nil if nothing else is feasible.
func (rank *ranking) bestWithMargins() *rankedOption {
	return rank.first(func(o *rankedOption) bool { return !o.RuledOut && !o.LacksMargin })
}

// rankOptions returns the ranking of all options that the input allows, for the stated price type.
func rankOptions(ctx context.Context, input plan.Input) *ranking { return new(ranking).of(ctx, input) }

// of fills the ranking with the options of the input, and returns it. An invalid input has one option, which is ruled out.
func (rank *ranking) of(ctx context.Context, input plan.Input) *ranking {
	list, err := listSetups(input)
	if err == nil {
		rank.fill(ctx, list)
	} else {
		invalid := &rankedOption{}
		invalid.RuledOut, invalid.Reason = true, err.Error()
		rank.options = slices.Repeat([][]*rankedOption{{invalid}}, max(len(rank.prices), 1))
	}
	rank.err = cmp.Or(err, ctx.Err())
	return rank
}

// ChooseStorage returns the input with the storage and compression of the recommended cluster. Pass the result to [MakePlan] to
// describe that cluster.
func ChooseStorage(ctx context.Context, input plan.Input) (plan.Input, error) {
	list, err := listSetups(input)
	if err != nil {
		return input, err
	}
	if len(list) == 1 {
		return cmp.Or(currentSetup(list), list[0]).input, nil
	}
	rank := &ranking{onlyClusters: true}
	rank.fill(ctx, list)
	return rank.best().setup.input, ctx.Err()
}

// BestOption returns the recommendation alone. It returns nil if there is none or the input is invalid.
func BestOption(ctx context.Context, input plan.Input) *planfile.PlanOption {
	if rank := rankOptions(ctx, input); rank.err == nil && !rank.best().RuledOut {
		return &rank.best().PlanOption
	}
	return nil
}

// BestOptionWithMargins is like BestOption, but skips today's cluster if that lacks a margin.
func BestOptionWithMargins(ctx context.Context, input plan.Input) *planfile.PlanOption {
	if rank := rankOptions(ctx, input); rank.err == nil && rank.bestWithMargins() != nil {
		return &rank.bestWithMargins().PlanOption
	}
	return nil
}

// fill is the one search. It tries the actions on the setups, the least disruptive first, adds today's cluster, and
// sorts the options.
func (rank *ranking) fill(ctx context.Context, list []*setup) {
	if len(rank.prices) == 0 {
		rank.prices = []catalog.PriceType{list[0].planner.Req.Price}
	}
	rank.options = make([][]*rankedOption, len(rank.prices))

	running := currentSetup(list)
	rank.current = cmp.Or(running, list[0])
	if pl := rank.current.planner; pl.CurrentStore != nil && store.SameFamily(pl.CurrentStore, pl.Store) {
		rank.today = rank.current.verdictOnToday()
	}
	rank.properties = propertiesToKeep(rank.current.planner, rank.today, running != nil)
	if rank.today != nil && !rank.today.RuledOut {
		for _, price := range rank.prices {
			rank.working = append(rank.working, rank.withEffort(keptOption(rank.current, rank.today.verdict, price)))
		}
	}

	// Only the space of the winner needs its runners-up. With several spaces, that space is not known yet.
	rank.searchesOnce = rank.listsAlternatives && len(list) == 1 && len(rank.properties) == 0
	rank.searchActions(ctx, list)

	// Today's cluster goes first, so that the stable sort lets it win a tie.
	for i := range rank.prices {
		if rank.working != nil {
			rank.options[i] = slices.Insert(rank.options[i], 0, rank.working[i])
		}
		slices.SortStableFunc(rank.options[i], compareOptions)

		// Neither the overhead of servers nor the risk of a move is a reason to pay more for less safety.
		if today := rank.options[i][0]; today.Kind == planfile.OptionCurrent {
			for _, o := range rank.options[i][1:] {
				o.IsSaferForFree = rank.endsRisk(o, today) && !costsMore(o, today)
			}
			slices.SortStableFunc(rank.options[i], compareOptions)
		}
	}
}

// endsRisk reports whether o has a margin that today's cluster lacks, and the margin justifies the change to o.
// Missing redundancy justifies any change within the same service. Any other missing margin justifies only a change
// of servers.
func (rank *ranking) endsRisk(o, today *rankedOption) bool {
	addsLicense := o.NeedsLicense && !today.NeedsLicense // its fee may be missing from the bill
	switch {
	case o.RuledOut || addsLicense || today.USDPerMonth == nil:
		return false
	case rank.today.verdict.LacksRedundancy():
		return o.Service == today.Service && o.Effort < today.Effort+effortService
	}

	// If only a measurement shows the risk, the model cannot tell whether o ends it.
	return today.LacksMargin && rank.today.verdict.IsModeled && o.Effort == today.Effort
}

// costsMore compares two bills in whole cents.
func costsMore(a, b *rankedOption) bool {
	return planfile.Cents(planfile.OrInf(a.USDPerMonth)) > planfile.Cents(planfile.OrInf(b.USDPerMonth))
}

func compareOptions(a, b *rankedOption) int {
	return planfile.CompareOptions(a.PlanOption, b.PlanOption)
}

// searchActions adds the options of the setups, and of the actions on them.
func (rank *ranking) searchActions(ctx context.Context, list []*setup) {
	rank.cloud = onDemandCloud(ctx, list)
	list = slices.DeleteFunc(slices.Clone(list), rank.current.hasChoicesOf)
	list = slices.Insert(list, 0, rank.current)

	var relieved *setup
	needsSteps := !rank.onlyClusters && rank.needsAction()
	if needsSteps {
		for _, su := range list {
			if indexed := su.withFlashIndex(); indexed != nil {
				list = append(list, indexed)
			}
		}
		relieved = rank.searchInPlace(list[1:])
	}

	// The user's own servers come first, because an option on them makes the search of the clouds unnecessary.
	pl := rank.current.planner
	staysOnOwnServers := pl.CurrentCluster.Servers > 0 && pl.StaysOnOwnServers()
	cloud := rank.cloud
	if staysOnOwnServers {
		cloud = new("")
	}
	rank.searchSetups(ctx, list, cloud, 0)
	if relieved != nil {
		rank.searchSetups(ctx, []*setup{relieved}, rank.cloud, 0)
	}
	if needsSteps {
		rank.searchUpgrades(ctx, list)
	}

	if staysOnOwnServers && rank.listsAlternatives {
		rank.searchSetups(ctx, list, rank.cloud, 0)
	} else if staysOnOwnServers {
		rank.searchSetups(ctx, list, rank.cloud, effortOperator)
	}
	rank.searchServices(ctx)
	if !rank.onlyClusters {
		rank.searchClusterClients(ctx, list, cloud)
	}
}

// searchSetups searches each setup in which an option may rank first. cloud is as in searchSpace, and leaving for it
// takes the given effort.
func (rank *ranking) searchSetups(ctx context.Context, list []*setup, cloud *string, effort int) {
	for _, su := range list {
		rank.trySpace(ctx, &searchSpace{setup: su, planner: su.planner, cloud: cloud, leastEffort: effort + rank.leastEffort(su)})
	}
}

// searchServices searches the other kind of hosting, and the nodes with data tiering.
func (rank *ranking) searchServices(ctx context.Context) {
	pl := rank.current.planner

	// Without a running cluster, the plan is for plain servers unless catalog.types selects a service.
	hasHosting := pl.CurrentCluster.Servers > 0 || pl.CurrentService != ""
	if other := pl.ForOtherHosting(pl.Provider); other != nil && hasHosting && len(pl.Req.Types) == 0 {
		s := &searchSpace{setup: rank.current, planner: other, cloud: rank.cloud, isOtherHosting: true}
		if pl.CurrentService == "" {
			s.leastEffort = effortService
		} else if !other.Types[0].Managed() { // otherwise the space may contain today's service
			s.leastEffort = effortOperator
		}
		rank.trySpace(ctx, s)
	}
	if tiered := pl.ForDataTiering(); tiered != nil && rank.today != nil && allowsDataTiering(pl) {
		rank.trySpace(ctx, &searchSpace{setup: rank.current, planner: tiered, cloud: rank.cloud, leastEffort: effortLayout})
	}
}

// leastEffort returns a lower bound of the effort of the new clusters in su, besides that of the store.
func (rank *ranking) leastEffort(su *setup) (effort int) {
	switch {
	case su.hasLargeUpgrade:
		effort = effortLargeUpgrade
	case su.action.HasParts():
		effort = effortUpgradeOnly
	case su.action.HotKey != nil:
		effort = effortSparingStep
	case len(su.action.Settings) > 0 && !slices.ContainsFunc(su.planner.Types, isOwnType):
		effort = effortSetting
	}

	runsSameStore := rank.today != nil && rank.today.Store.Name == su.planner.Store.ID().Name
	switch {
	case !runsSameStore || su.hasChoicesOf(rank.current):
		return effort
	case su.action.Parts.NewDriveBytes > 0:
		return effort
	case su.action.HasParts() && su.planner.Req.OnFlash() != rank.current.planner.Req.OnFlash():
		return effort + effortStorage
	}
	return effort + effortSetting
}

func isOwnType(t catalog.MachineType) bool { return t.Provider == "" }

// trySpace searches s, unless none of its clusters can rank first.
func (rank *ranking) trySpace(ctx context.Context, s *searchSpace) {
	if rank.mayRankFirst(s) {
		rank.search(ctx, s, map[uint]bool{})
	}
}

// onDemandCloud returns the cloud to which a search at discounted prices is restricted, or nil. The catalogs lack the
// discounts of some providers, so the clouds are compared at on-demand prices unless the user asks for all providers.
func onDemandCloud(ctx context.Context, list []*setup) *string {
	pl := list[0].planner
	hasSeveralClouds := slices.ContainsFunc(pl.Types, func(t catalog.MachineType) bool { return t.Provider != pl.Types[0].Provider })
	if pl.Req.Price == catalog.OnDemand || pl.Req.Provider != "" || !hasSeveralClouds {
		return nil
	}
	onDemand := variant{Input: list[0].input}.withSetting(planfile.KeyPrice + "=" + string(catalog.OnDemand))
	if o := BestOption(ctx, onDemand.Input); o != nil && o.Provider != "" {
		return &o.Provider
	}
	return nil
}

// mayRankFirst reports false if every cluster of s changes more than an option that has been found.
func (rank *ranking) mayRankFirst(s *searchSpace) bool {
	isPlain := !s.setup.action.HasSteps()
	if rank.working != nil && rank.today.verdict.LacksRedundancy() && !s.isOtherHosting && isPlain {
		return true // see endsRisk
	}

	// Effort ranks before cost, so no saving makes up for a larger change. A table also shows the best plain clusters.
	leastEffort := storeEffort(rank.current.planner) + s.leastEffort
	return !slices.ContainsFunc(rank.options[0], func(o *rankedOption) bool {
		isIgnored := rank.listsAlternatives && isPlain && o.Action.HasSteps()
		return !o.RuledOut && !isIgnored && o.Effort < leastEffort
	})
}

// search adds the cheapest cluster of s, and the cheapest one of today's type. For each property that such a cluster
// gives up, it then searches the part of s that keeps the property. This finds the cheapest cluster for every set of
// changes, without trying every set. visited holds the parts that were searched.
func (rank *ranking) search(ctx context.Context, s *searchSpace, visited map[uint]bool) {
	visited[s.kept] = true

	var found []*rankedOption
	billLimits := map[catalog.PriceType]float64{}
	add := func(candidates []plan.Candidate, space *searchSpace) {
		for i, c := range candidates {
			// An infeasible candidate is listed too. If nothing is feasible, the plan explains it.
			o := &rankedOption{candidate: c, planner: s.planner, setup: s.setup, space: space}
			o.RuledOut = true
			o.Action = s.setup.action
			if c.Feasible {
				o.PlanOption = pricedOption(s.planner, &c, rank.prices[i])
				baseType := cmp.Or(s.setup.action.BaseType, o.Type)
				o.KeepsType = rank.today != nil && rank.today.Type == baseType && s.planner.AllowsCurrentType()
				found = append(found, rank.withEffort(o))
			}
			if c.Feasible && rank.working != nil {
				rank.compareWithKept(o, i, billLimits)
			}
			rank.options[i] = append(rank.options[i], o)
		}
	}
	add(rank.cheapestIn(ctx, s), s)

	// A cluster that ranks first by having fewer servers may hide one that saves enough to replace today's.
	if len(billLimits) > 0 {
		saving := *s
		saving.planner = s.planner.WithBillLimits(maps.Clone(billLimits))
		add(rank.cheapestIn(ctx, &saving), s)
	}

	// Today's type can rank first without being the cheapest; see planfile.ReplacementCostLimit.
	if rank.today != nil && rank.today.verdict.IsModeled && !s.isOtherHosting {
		add(s.planner.BestOfCurrentType(ctx, rank.prices), nil)
	}

	// Each level of the recursion keeps one more property, so it ends.
	for i, p := range rank.properties {
		part := *s
		part.kept |= 1 << i
		isLost := slices.ContainsFunc(found, func(o *rankedOption) bool { return !p.isKeptBy(&o.PlanOption) })
		if isLost && p.restrict != nil && !visited[part.kept] {
			p.restrict(&part)
			rank.search(ctx, &part, visited)
		}
	}
}

// compareWithKept sets o.SavesTooLittle against today's cluster at the i-th price type. If o would rank first with a lower
// bill, it records that bill in billLimits, in dollars per hour.
func (rank *ranking) compareWithKept(o *rankedOption, i int, billLimits map[catalog.PriceType]float64) {
	today, price := rank.working[i], rank.prices[i]
	o.SavesTooLittle = o.Effort == today.Effort && planfile.Cents(o.RankedBill()) > planfile.Cents(today.RankedBill())

	switch {
	case rank.endsRisk(o, today) && costsMore(o, today):
		billLimits[price] = *today.USDPerMonth / planfile.HoursPerMonth * (1 + plan.UtilizationEpsilon)
	case o.SavesTooLittle && o.RankedCost() < today.RankedCost():
		billLimits[price] = today.RankedBill() / planfile.HoursPerMonth
	}
}

// cheapestIn returns, for each price type, the cheapest cluster of s or else one that is not feasible.
func (rank *ranking) cheapestIn(ctx context.Context, s *searchSpace) []plan.Candidate {
	pl := s.planner
	if s.cloud != nil {
		pl = pl.WithTypes(func(t *catalog.MachineType) bool { return t.Provider == "" || t.Provider == *s.cloud })
	}
	switch {
	case len(pl.Types) == 0:
		return make([]plan.Candidate, len(rank.prices))
	case rank.searchesOnce && s.cloud == nil:
		return s.listCandidates(ctx)[:1]
	}
	return pl.BestByPrice(ctx, rank.prices)
}

// listCandidates returns the smallest cluster of each type and layout of s, on any cloud, the cheapest first.
func (s *searchSpace) listCandidates(ctx context.Context) []plan.Candidate {
	if s.candidates == nil {
		s.candidates, _ = s.planner.Search(ctx) // the only error is that of ctx, which callers check
	}
	return s.candidates
}

// withEffort sets the Action and the Effort of o, and the Flags that allow its changes. It returns o.
func (rank *ranking) withEffort(o *rankedOption) *rankedOption {
	o.Action, o.Flags = o.setup.action, slices.Clip(o.setup.flags)
	o.Effort = storeEffort(o.planner) + rank.effortOf(&o.PlanOption) + rank.effortOfAction(o)
	for _, p := range rank.properties {
		setting := p.waiver(&o.PlanOption)
		isStated := slices.Contains(o.Flags, setting) || o.Action.HasParts() && setting == selectType(&o.PlanOption)
		if !p.isKeptBy(&o.PlanOption) && !isStated {
			o.Flags = append(o.Flags, "--set", setting)
		}
	}
	return o
}

// effortOf returns the effort of the properties that o gives up.
func (rank *ranking) effortOf(o *planfile.PlanOption) (effort int) {
	for _, p := range rank.properties {
		if !p.isKeptBy(o) {
			effort += p.effort
		}
	}
	return effort
}
