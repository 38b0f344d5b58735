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
	"sync"

	"headroom/planner/catalog"
	"headroom/planner/explain"
	"headroom/planner/model"
	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/planner/store"
)

// MakePlan describes the best cluster for the storage and compression that the input has; ChooseDeployment chooses them. It ranks the
// fewest nodes of each machine type together with today's cluster. It may take several seconds, and stops early if ctx
// ends. If no cluster is feasible, the plan's Answer is nil; that is not an error.
func MakePlan(ctx context.Context, input plan.Input) (*planfile.Plan, error) {
	d, err := newDeployment(input, nil)
	if err != nil {
		return nil, err
	}
	return d.closestToCurrent(ctx).makePlan(ctx, func(*planfile.PlanOption) []planfile.PlanOption { return nil })
}

// makePlan implements MakePlan. The function more returns further alternatives to the recommended option.
func (d *deployment) makePlan(ctx context.Context, more func(*planfile.PlanOption) []planfile.PlanOption) (*planfile.Plan, error) {
	pl, choices, hosting, err := searchBothHostings(ctx, d.planner)
	if err != nil {
		return nil, err
	}
	running, err := d.forCurrentStore()
	if err != nil {
		return nil, err
	}
	memory := currentMemoryBudget(pl, running.input.Requirements)
	spare := currentHeadroom(pl, running.input.Requirements, memory)
	existing, today := evaluateCurrentCluster(running.planner, pl, spare)
	if len(choices) > 0 {
		if c := pl.PreferExisting(existing, &choices[0], pl.Req.Price); c != nil {
			choices = plan.PromoteChoice(c, choices)
		}
	}
	p := buildPlan(ctx, pl, choices)
	p.Memory, p.Headroom, p.HitRatio = memory, spare, describeHitRatio(d.input.Requirements)
	p.Sources, p.AssumedCurrentFlags = d.input.Requirements.Sources, running.currentClusterFlags
	if t := &running.planner.Req.CurrentCluster; t.Servers > 2 && t.Shards+t.Copies == 0 && today.Shards > 0 {
		p.AssumedCurrentFlags = append(p.AssumedCurrentFlags, "--set", fmt.Sprint("today.shards=", today.Shards))
	}
	if hosting != nil && hosting.MachineType.Managed() {
		p.ManagedOffer = hosting.Offer()
	}
	if p.RecommendedIndex != nil {
		if choices[0].MachineType.Managed() && pl.ForOtherHosting("") != nil {
			p.ManagedOffer = choices[0].Offer()
		}
		options := listOptions(pl, choices, today, hosting, choiceFlags(d.input, pl))
		options = slices.Concat(options, d.cheaperSkippedOptions, more(&options[0]))
		MarkChanges(d.input, options)
		p.Options = planfile.Shortlist(options)
		p.CurrentComparison, p.Saving = compareWithCurrent(pl, &choices[0], today), largestSaving(pl, &choices[0])
	} else if len(choices) > 0 && len(p.UnsupportedFeatures) == 0 {
		p.Remedies = findRemedies(ctx, d.input, pl)
	}
	explain.Summarize(pl, p, choices)
	return p, ctx.Err()
}

// searchBothHostings returns pl, its choices, and the best choice of pl.OtherHosting or nil. If today's managed
// service cannot meet the requirements but plain machines can, it returns the planner and the choices of the plain
// machines.
func searchBothHostings(ctx context.Context, pl *plan.Planner) (_ *plan.Planner, choices []plan.Choice, hosting *plan.Choice, err error) {
	choices, err = pl.Search(ctx)
	if err != nil || pl.ForOtherHosting("") == nil {
		return pl, choices, nil, err
	}
	other := pl.ForOtherHosting(choices[0].MachineType.Provider)
	hosting = other.Best(ctx)
	if hosting != nil && !hosting.MachineType.Managed() && !choices[0].Feasible {
		choices, err = other.Search(ctx)
		return other, choices, nil, err
	}
	return pl, choices, hosting, nil
}

// buildPlan builds a plan from the evaluated choices, which are sorted best first.
func buildPlan(ctx context.Context, pl *plan.Planner, choices []plan.Choice) *planfile.Plan {
	mo := pl.Model
	p := &planfile.Plan{
		Format:                planfile.Format,
		Requirements:          pl.Req,
		Store:                 pl.Store.ID(),
		Guarantees:            pl.Store.Guarantees(pl.Req),
		ProbabilityConditions: explain.ProbabilityConditions(pl),
		Model: planfile.ModelRef{
			Name:                   mo.Name,
			IsDefaultEstimate:      mo.IsDefaultEstimate,
			Runs:                   mo.Runs,
			UsesDefaultCPU:         mo.UsesDefaultCPU(),
			UsesDefaultRebuildRate: mo.UsesDefaultRebuildRate(),
		},
	}
	p.UnsupportedFeatures = store.UnsupportedFeatures(pl.Store, pl.Req)
	for i := range choices {
		c := pl.ToPlanCandidate(&choices[i])
		if c.Feasible {
			c.WhyNotFewer.Text = explain.WhyNotFewer(pl, &choices[i])
		} else {
			c.Reason = explain.WhyInfeasible(pl, &choices[i])
		}
		p.Candidates = append(p.Candidates, c)
	}
	var best *plan.Choice
	var priced []planfile.Assumption
	switch {
	case len(choices) == 0:
	case choices[0].Feasible:
		best, p.RecommendedIndex = &choices[0], new(0)
		p.Cheapest, p.Providers = alternativeOffers(choices)
		p.Model.MeasuredCoresIfExceeded = pl.MeasuredCoresIfExceeded(best)
		priced = analyzeRecommendation(ctx, pl, p, choices)
	default:
		priced = priceAssumptions(pl, &choices[0], nil)
	}
	p.Assumptions = explain.Assumptions(pl, choices, priced)
	p.Warnings = explain.Warnings(pl, best)
	p.UntestedNotes = explain.UntestedNotes(pl, best)
	return p
}

// alternativeOffers returns the cheapest cluster if it is not the recommended one, and the best cluster of each
// provider if there are several.
func alternativeOffers(choices []plan.Choice) (cheapest *planfile.Offer, providers []planfile.Offer) {
	if len(choices) > 1 && choices[1].Feasible && choices[1].TotalUSDPerHour() < choices[0].TotalUSDPerHour()*(1-plan.UtilizationEpsilon) {
		cheapest = choices[1].Offer()
	}
	for i := range choices {
		if choices[i].Preferred {
			providers = append(providers, *choices[i].Offer())
		}
	}
	if len(providers) < 2 {
		return cheapest, nil
	}
	return cheapest, providers
}

// analyzeRecommendation adds the results that are computed only for the recommended choice. It returns the
// cost of each assumption.
func analyzeRecommendation(ctx context.Context, pl *plan.Planner, p *planfile.Plan, choices []plan.Choice) []planfile.Assumption {
	c, best := &choices[0], p.Best()
	machines := pl.Machines(c.MachineType, pl.Samples)
	c.Probability = pl.Probability(c.Layout, machines) // recomputed, because the search stops sampling early
	best.PFeasible = c.Probability
	setSeparatingQuantile(pl, best.WhyNotFewer, c, machines)
	var slow sync.WaitGroup // all analyses only read the choices
	defer slow.Wait()
	slow.Go(func() { p.Growth = planGrowth(ctx, pl, choices) })
	slow.Go(func() { p.TradeOffs = computeTradeOffs(ctx, pl, c) })
	p.CostItems = explain.BillItems(pl, c)
	p.CostExcluded = explain.ExcludedCosts(pl, c)
	p.ShadowPrices = shadowPrices(pl, c, machines)
	p.Sensitivities = tornadoAnalysis(pl, c)
	p.MonthsUntilFull = timeToFull(pl, c, machines)
	p.ProbabilityCurve, p.LeastRegretNodes = probabilityCurve(pl, c, machines)
	p.Origins = explain.InputOrigins(pl, c)
	p.UnevaluatedTargets = explain.UnevaluatedTargets(pl)
	p.VerificationBasis = pl.VerificationBasis(c.MachineType)
	p.Calculation = explain.BottleneckCalculation(pl, c)
	deployment, cluster := explain.BuildDeployment(pl, c)
	p.NodeConfig = deployment.Config
	if !c.IsCurrentCluster && !c.MachineType.Managed() {
		p.Pod = pl.Pod(c)
	}
	if cluster.Sharding != nil {
		best.Sharding.Placement, best.Sharding.Settings = cluster.Sharding.Placement, deployment.Settings
	}
	return priceAssumptions(pl, c, machines)
}

// WhyInfeasible returns why no cluster meets the requirements, or "" if one does. It is faster than
// MakePlan, because it does not describe the result.
func WhyInfeasible(ctx context.Context, input plan.Input) (string, error) {
	d, err := newDeployment(input, nil)
	if err != nil || len(d.search(ctx)) == 0 || d.winners[0].Feasible {
		return "", cmp.Or(err, ctx.Err())
	}
	return d.winners[0].MachineType.Name + ": " + explain.WhyInfeasible(d.planner, &d.winners[0]), ctx.Err()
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
			l := plan.Layout{Copies: copies, Racks: racks, FailNodes: red.FailNodes, FailRacks: red.FailRacks}
			why = explain.RejectionText(pl, nil, l, pl.RoundTripsTooLong(l))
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
	in = plan.Input{Requirements: p.Requirements.Clone(), Store: p.Store.OrDefault()}
	in.Requirements.PrepareForReplanning(maps.Clone(p.Sources))
	for i, file := range in.Requirements.Catalogs { // the folder may have moved with its catalogs
		for _, moved := range []string{filepath.Join(filepath.Base(filepath.Dir(file)), filepath.Base(file)), filepath.Base(file)} {
			if !slices.Contains(catalog.EmbeddedNames(), file) && !fileExists(file) && fileExists(filepath.Join(dir, moved)) {
				in.Requirements.Catalogs[i] = filepath.Join(dir, moved)
			}
		}
	}
	switch {
	case p.VerificationBasis != nil && p.VerificationBasis.Model != nil:
		in.Model, in.ModelFromPlan = p.VerificationBasis.Model, true
	case !p.Model.IsDefaultEstimate:
		if in.Model, err = model.Load(filepath.Join(dir, planfile.ModelFile)); err != nil || in.Model.Name != p.Model.Name {
			in.Model = nil
			err = fmt.Errorf("the plan does not include its model %q: give it with --model", p.Model.Name)
		}
	}
	return in, err
}

func fileExists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}
