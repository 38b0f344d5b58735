package analysis

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"headroom/planner/catalog"
	"headroom/planner/explain"
	"headroom/planner/fact"
	"headroom/planner/model"
	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
	"headroom/planner/store"
)

// MakePlan describes the best cluster for the input's storage and compression, which ChooseStorage can choose. It
// ranks the smallest feasible cluster of each machine type together with today's cluster. It may take several
// seconds, and stops early if ctx ends. If no cluster is feasible, the plan's RecommendedIndex is nil; that is not an
// error.
func MakePlan(ctx context.Context, input plan.Input) (*planfile.Plan, error) {
	su, err := newSetup(input)
	if err != nil {
		return nil, err
	}

	// The input fixes the servers of a new cluster, but a running one may need any action.
	rank := &ranking{listsAlternatives: true, onlyClusters: su.planner.CurrentStore == nil}
	rank.fill(ctx, []*setup{su})
	return rank.makePlan(ctx, nil)
}

// makePlan describes the first option of the ranking. more holds further alternatives to it.
func (rank *ranking) makePlan(ctx context.Context, more []planfile.PlanOption) (*planfile.Plan, error) {
	running, err := rank.current.forCurrentStore()
	if err := cmp.Or(err, ctx.Err()); err != nil {
		return nil, err
	}

	best := rank.best()
	input := cmp.Or(best.setup.base, best.setup).input
	space := rank.listedSpace()
	pl := space.planner

	// The candidates are sorted by cost, but the steps below expect the recommended cluster first.
	candidates := space.listCandidates(ctx)
	if !best.RuledOut {
		candidates = plan.PromoteCandidate(&best.candidate, candidates)
	}

	// An action is described with its steps. The other candidates have none.
	describer, described := pl, candidates
	if best.setup != space.setup {
		describer, described = best.planner, candidates[:1]
	}
	p := buildPlan(ctx, describer, described)
	p.Candidates = append(p.Candidates, describeCandidates(pl, candidates[len(described):])...)
	p.Requirements = best.setup.planRequirements(p.Requirements)
	p.Sources = input.Requirements.Sources
	p.Understood = explain.Understood(input.Requirements, rank.current.planner)
	p.HitRatio = describeHitRatio(input.Requirements)
	today := rank.describeToday(p, running)

	if !best.RuledOut {
		p.PlannedLoad = best.planner.PlannedLoad(&best.candidate)
		searched, spare := listOptions(pl, candidates, bestOtherHosting(ctx, pl, candidates), choiceFlags(input, pl))
		addSteps(searched, space.setup)
		addSteps(spare, space.setup)
		p.Options = rank.optionTable(today, slices.Concat(searched, more), spare)
		if row := p.Option(planfile.OptionCurrent); row != nil {
			row.ShareOfListPrice = shareOfListPrice(cmp.Or(space.setup.base, space.setup).planner)
		}
		p.CheckSuperlatives()
	} else if len(candidates) > 0 && len(p.UnsupportedFeatures) == 0 {
		p.Remedies = findRemedies(ctx, input, pl)
		p.OtherStore = findOtherStore(ctx, input, pl)
	}

	return p, ctx.Err()
}

// addSteps gives the clusters that were found in su the action on which they depend.
func addSteps(options []planfile.PlanOption, su *setup) {
	for i := range options {
		options[i].Action = su.action
		options[i].Flags = slices.Concat(su.flags, options[i].Flags)
	}
}

// withoutReplacedSettings keeps only the last --set of each key, because a command line may not repeat one.
func withoutReplacedSettings(flags []string) (kept []string) {
	for i := 0; i < len(flags); i++ {
		if flags[i] == "--set" {
			key, _, _ := strings.Cut(flags[i+1], "=")
			if slices.ContainsFunc(flags[i+2:], func(later string) bool { return strings.HasPrefix(later, key+"=") }) {
				i++
				continue
			}
		}
		kept = append(kept, flags[i])
	}
	return kept
}

// optionTable returns the table of options. today is the row of today's cluster, or nil. others and spare are not from the
// ranking, and the spare options are listed only while the table has room.
func (rank *ranking) optionTable(today *planfile.PlanOption, others, spare []planfile.PlanOption) []planfile.PlanOption {
	best := rank.best()
	ranked := append([]planfile.PlanOption{best.PlanOption}, rank.runnersUp()...)
	ranked[0].Flags = nil // the recommendation needs no further flags
	if today != nil && !best.candidate.IsCurrentCluster {
		ranked = append(ranked, *today)
	}

	all := slices.Concat(ranked, others, spare)
	for i := range all {
		all[i].Flags = withoutReplacedSettings(all[i].Flags)
	}
	MarkChanges(best.setup.input, all)

	// A row must not look like a saving if it rests on an unknown input, and the recommendation does not.
	if pl := rank.current.planner; keepsUnknownCapacity(pl, &all[0]) {
		for i := range all {
			if o := &all[i]; o.Obstacle.Outcome == "" && !keepsUnknownCapacity(pl, o) {
				o.Obstacle.Change = planfile.LessCapacity
				o.HalvesBill = false
			}
		}
	}

	// The searches that found the other options may have had other properties to keep.
	for i := len(ranked); i < len(all); i++ {
		all[i].Disruption = max(all[i].Disruption, rank.propertyFactor(&all[i]))
	}

	// A move that affects the clients of a running cluster is worth a row only if it is clearly cheaper than all other rows.
	rows, spare := all[:len(all)-len(spare)], all[len(all)-len(spare):]
	rows = slices.DeleteFunc(slices.Clone(rows), func(o planfile.PlanOption) bool {
		isUndercut := slices.ContainsFunc(rows, func(other planfile.PlanOption) bool {
			return other.Comparable() && !other.Obstacle.Change.AffectsClients() && !other.IsUndercutBy(&o)
		})
		return today != nil && o.Obstacle.Change.AffectsClients() && !o.HalvesBill && o.USDPerMonth != nil && isUndercut
	})
	return planfile.Shortlist(rows, spare)
}

// listedSpace returns the search space whose clusters a plan lists as its candidates. That is the space of the first
// option. An option that consists of today's servers has no space, so the most similar new cluster supplies it.
func (rank *ranking) listedSpace() *searchSpace {
	best := rank.best()
	if best.space != nil {
		return best.space
	}
	for _, su := range []*setup{best.setup, best.setup.base, rank.current} {
		o := rank.first(func(o *rankedOption) bool { return o.space != nil && o.setup == su && !o.space.isOtherHosting })
		if o != nil {
			return o.space
		}
	}
	return &searchSpace{setup: rank.current, planner: rank.current.planner}
}

// describeToday adds the spare capacity of today's cluster to p, and returns the cluster as a row, or nil. running is
// the setup of that cluster's own store.
func (rank *ranking) describeToday(p *planfile.Plan, running *setup) *planfile.PlanOption {
	pl, r := rank.current.planner, running.input.Requirements
	p.Memory = currentMemoryBudget(pl, r)
	p.Headroom = currentHeadroom(pl, r, p.Memory)
	today := rank.today
	if today == nil || running != rank.current {
		today = running.evaluateToday(pl, p.Headroom)
	}
	if today == nil {
		return nil
	}

	// With more than two servers, the number of shards is a guess unless the user stated the layout.
	p.AssumedCurrentFlags = running.currentClusterFlags
	stated := &running.planner.Req.CurrentCluster
	if stated.Servers > 2 && stated.Shards+stated.Copies == 0 && today.Shards > 0 {
		p.AssumedCurrentFlags = append(p.AssumedCurrentFlags, "--set", fmt.Sprint("today.shards=", today.Shards))
	}

	// The spare capacity can seem to contradict the row, so notes explain the difference.
	row := today.PlanOption
	if h := p.Headroom; h != nil {
		if row.Obstacle.Outcome.FallsShort() && planfile.OrInf(h.Spare) > 0 && h.Survives {
			h.Notes.Add("requirements:despite_spare", row.Reason)
		}
	}
	return &row
}

// bestOtherHosting returns the cheapest cluster of pl.ForOtherHosting, or nil.
func bestOtherHosting(ctx context.Context, pl *plan.Planner, candidates []plan.Candidate) *plan.Candidate {
	if len(candidates) == 0 || pl.ForOtherHosting("") == nil {
		return nil
	}
	return pl.ForOtherHosting(candidates[0].MachineType.Provider).Best(ctx)
}

// describeCandidates returns the candidates in the form of a plan file.
func describeCandidates(pl *plan.Planner, candidates []plan.Candidate) (list []planfile.Candidate) {
	for i := range candidates {
		candidate := &candidates[i]
		c := pl.ToPlanCandidate(candidate)
		if c.Feasible {
			c.WhyNotFewer.Reason = explain.WhyNotFewer(pl, candidate)
		} else {
			c.Reason = explain.WhyInfeasible(pl, candidate)
		}
		list = append(list, c)
	}
	return list
}

// buildPlan builds a plan from the evaluated candidates, which are sorted best first.
func buildPlan(ctx context.Context, pl *plan.Planner, candidates []plan.Candidate) *planfile.Plan {
	mo := pl.Model
	p := &planfile.Plan{
		Format:       planfile.Format,
		Requirements: pl.Req,
		Store:        pl.Store.ID(),
		Guarantees:   pl.Store.Guarantees(pl.Req),
		Model: planfile.ModelRef{
			Name:                   mo.Name,
			IsDefaultEstimate:      mo.IsDefaultEstimate,
			Runs:                   mo.Runs,
			UsesDefaultCPU:         mo.UsesDefaultCPU(),
			UsesDefaultRebuildRate: mo.UsesDefaultRebuildRate(),
			DisturbedBy:            mo.Host.DisturbedBy,
		},
	}
	p.UnsupportedFeatures = store.UnsupportedFeatures(pl.Store, pl.Req)
	p.UnsupportedCommands = store.UnsupportedCommands(pl.Store, pl.Req)
	p.Candidates = describeCandidates(pl, candidates)
	if !pl.Now.IsZero() {
		p.Date = pl.Now.Format(time.DateOnly)
	}
	if len(candidates) > 0 {
		t := candidates[0].MachineType
		p.PricesDate = t.PriceDate(t.BilledPriceType(pl.Req.Price))
	}

	var best *plan.Candidate
	var priced []planfile.Assumption
	switch {
	case len(candidates) == 0:
	case candidates[0].Feasible:
		best = &candidates[0]
		p.RecommendedIndex = new(0)
		priced = analyzeRecommendation(ctx, pl, p, candidates)
	default:
		priced = priceAssumptions(pl, &candidates[0])
		if i := plan.NearestMiss(candidates); i >= 0 {
			p.NearestMiss = &i
		}
	}

	p.Assumptions = explain.Assumptions(pl, candidates, priced)
	p.Warnings = explain.Warnings(pl, best)
	p.UntestedNotes = explain.UntestedNotes(pl, best)
	return p
}

// analyzeRecommendation adds the results that are computed only for the recommended candidate. It returns the
// cost of each assumption.
func analyzeRecommendation(ctx context.Context, pl *plan.Planner, p *planfile.Plan, candidates []plan.Candidate) []planfile.Assumption {
	c := &candidates[0]
	best := p.Best()
	c.Probability = pl.Probability(c.Layout, c.MachineType) // recomputed, because the search stops sampling early
	best.PFeasible = c.Probability

	p.Unknowns = pl.Unknowns(c)
	p.CostItems = explain.BillItems(pl, c)
	p.CostExcluded = explain.ExcludedCosts(pl, c)
	p.MonthsUntilFull = timeToFull(pl, c)
	p.Origins = explain.InputOrigins(pl, c)
	p.UnevaluatedTargets = explain.UnevaluatedTargets(pl, c)
	p.VerificationBasis = pl.VerificationBasis(c.MachineType)
	p.FailoverSec = new(store.MachineFailoverTime(pl.Store, pl.Model.Failover.P50))
	p.Calculation = explain.BottleneckCalculation(pl, c)

	deployment, cluster := explain.BuildDeployment(pl, c)
	p.NodeConfig = deployment.Config
	p.MigrateRate = deployment.MigrateRate
	p.MemoryLimits = deployment.MemoryLimits
	p.Guarantees = slices.Concat(p.Guarantees, deployment.FailoverNotes)
	p.Devices = cluster.Devices(p.VerificationBasis.DeviceBytes)
	if !c.IsCurrentCluster && !c.MachineType.Managed() {
		p.Pod = pl.Pod(c)
	}
	if cluster.Sharding != nil {
		best.Sharding.Placement, best.Sharding.Settings = cluster.Sharding.Placement, deployment.Settings
	}
	if pl.IsBrief {
		return nil
	}

	var slow sync.WaitGroup // all analyses only read the candidates
	defer slow.Wait()
	slow.Go(func() { p.Growth = planGrowth(ctx, pl, c) })
	p.ProbabilityCurve = probabilityCurve(pl, c)
	return priceAssumptions(pl, c)
}

// WhyInfeasible returns why no cluster meets the requirements, or "" if one does. It is faster than
// MakePlan, because it does not describe the result.
func WhyInfeasible(ctx context.Context, input plan.Input) (string, error) {
	su, err := newSetup(input)
	if err != nil {
		return "", err
	}
	rank := &ranking{onlyClusters: true}
	rank.fill(ctx, []*setup{su})
	return rank.best().whyRuledOut().String(), ctx.Err()
}

// whyRuledOut returns why the option is not feasible, or nothing if it is feasible or the catalogs are empty.
func (o *rankedOption) whyRuledOut() fact.Fact {
	switch {
	case !o.RuledOut:
		return fact.Fact{}
	case o.candidate.MachineType == nil:
		return o.Reason // that of an invalid input
	}
	return fact.New("rejected:type", o.candidate.MachineType.Name, explain.WhyInfeasible(o.planner, &o.candidate))
}

// WhyZonesTooDistant returns why the stated round trips between zones rule out every cluster, whatever
// its model, or "" if they do not.
func WhyZonesTooDistant(input plan.Input) (string, error) {
	pl, err := plan.New(input)
	if err != nil {
		return "", err
	}
	red, why := &pl.Req.Redundancy, ""
	for _, copies := range red.Copies {
		for _, racks := range red.Racks {
			l := pl.NewLayout(copies, racks)
			why = explain.RejectionText(pl, nil, l, pl.RoundTripsTooLong(l)).String()
			if why == "" {
				return "", nil
			}
		}
	}
	return why, nil
}

// InputFromPlan returns the input that reproduces a stored plan, with its store, model and device. dir is the folder of the
// plan file. If the model cannot be loaded, InputFromPlan returns both an error and the input without a model.
func InputFromPlan(p *planfile.Plan, dir string) (in plan.Input, err error) {
	if p.Requirements == nil {
		return in, errors.New("the plan has no requirements: run plan again")
	}

	in = plan.Input{Requirements: p.Requirements.Clone(), Store: p.Store}
	s, err := in.Open(p.Store)
	if err != nil {
		return plan.Input{}, err
	}
	in.Requirements.PrepareForReplanning(maps.Clone(p.Sources), s.Traits().SafeByDefault)
	if len(p.Options) > 0 && p.Options[0].Action.NeedsClusterClients() { // the plan has the clients after its action
		in.Requirements.Application.Protocol = requirements.RedisProtocol
	}
	for i, file := range in.Requirements.Catalogs {
		in.Requirements.Catalogs[i] = locateCatalog(file, dir)
	}

	switch {
	case p.VerificationBasis != nil && p.VerificationBasis.Model != nil:
		in.Model, in.ModelFromPlan = p.VerificationBasis.Model, true
	case !p.Model.IsDefaultEstimate:
		m, err := model.Load(filepath.Join(dir, planfile.ModelFile))
		if err != nil || m.Name != p.Model.Name {
			return in, fmt.Errorf("the plan does not include its model %q: give it with --model", p.Model.Name)
		}
		in.Model = m
	}
	return in, nil
}

// locateCatalog returns the present path of a catalog. The plan's folder, dir, may have moved with its catalogs.
func locateCatalog(file, dir string) string {
	if slices.Contains(catalog.EmbeddedNames(), file) || fileExists(file) {
		return file
	}

	name, parent := filepath.Base(file), filepath.Base(filepath.Dir(file))
	for _, moved := range []string{filepath.Join(dir, name), filepath.Join(dir, parent, name)} {
		if fileExists(moved) {
			return moved
		}
	}
	return file
}

func fileExists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}
