package analysis

import (
	"context"
	"errors"
	"fmt"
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

// Make finds the fewest nodes of each machine type that meet the requirements in every state, and
// sorts the results by cost. It may take several seconds, and stops early if ctx ends. If no
// cluster is feasible, the plan's Answer is nil; that is not an error.
func Make(ctx context.Context, input plan.Input) (*planfile.Plan, error) {
	pl, err := plan.New(input)
	if err != nil {
		return nil, err
	}
	choices, err := pl.Search(ctx)
	if err != nil {
		return nil, err
	}
	p := buildPlan(ctx, pl, choices)
	if c := pl.SearchManaged(ctx); c != nil {
		p.Managed = c.Offer()
	}
	if t := pl.TodayType; t == nil || !t.Managed() { // a service sets both limits itself
		p.Memory = MemoryBudget(pl.TodayStore, input.Requirements)
	}
	p.HitRatio = describeHitRatio(input.Requirements)
	p.Headroom = todayHeadroom(pl, input.Requirements, p.Memory)
	if p.Answer == nil && len(choices) > 0 && len(p.Unserved) == 0 {
		p.Remedies = findRemedies(ctx, pl)
	}
	explain.Summarize(pl, p, choices)
	return p, ctx.Err()
}

// buildPlan builds a plan from the evaluated choices, which are sorted best first.
func buildPlan(ctx context.Context, pl *plan.Planner, choices []plan.Choice) *planfile.Plan {
	mo := pl.Model
	p := &planfile.Plan{
		Format:       planfile.Format,
		Requirements: pl.Req,
		Store:        pl.Store.ID(),
		Guarantees:   pl.Store.Guarantees(pl.Req),
		Conditions:   explain.Conditions(pl),
		Model: planfile.ModelRef{
			Name:      mo.Name,
			Prior:     mo.Prior,
			Runs:      mo.Runs,
			PriorCPU:  mo.UsesDefaultCPU(),
			PriorPace: mo.UsesDefaultRebuildRate(),
		},
	}
	p.Unserved = store.Unserved(pl.Store, pl.Req)
	for i := range choices {
		c := pl.Result(&choices[i])
		if c.Feasible {
			c.WhyNotFewer.Text = explain.WhyNotFewer(pl, &choices[i])
		} else {
			c.Reason = explain.Reason(pl, &choices[i])
		}
		p.Candidates = append(p.Candidates, c)
	}
	var best *plan.Choice
	var priced []planfile.Assumption
	switch {
	case len(choices) == 0:
	case choices[0].Feasible:
		best, p.Answer = &choices[0], new(0)
		p.Cheapest, p.Providers = alternativeOffers(choices)
		priced = analyzeRecommendation(ctx, pl, p, choices)
	default:
		priced = priceAssumptions(pl, &choices[0], nil)
	}
	p.Assumptions = explain.Assumptions(pl, choices, priced)
	p.Warnings = explain.Warnings(pl, best)
	p.OnPaper = explain.Untested(pl, best)
	return p
}

// alternativeOffers returns the cheapest cluster if it is not the recommended one, and the best cluster of each
// provider if there are several.
func alternativeOffers(choices []plan.Choice) (cheapest *planfile.Offer, providers []planfile.Offer) {
	if len(choices) > 1 && choices[1].Feasible {
		usd, prices := choices[0].RankedCost()
		if other, list := choices[1].RankedCost(); list == prices && other < usd*(1-plan.Tolerance) {
			cheapest = choices[1].Offer()
		}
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
	machines := pl.Machines(c.Kind, pl.Samples)
	c.Probability = pl.Probability(c.Layout, machines) // the search stops sampling early
	best.PFeasible = c.Probability
	setSeparatingQuantile(pl, best.WhyNotFewer, c, machines)
	var slow sync.WaitGroup // all analyses only read the choices
	defer slow.Wait()
	slow.Go(func() { p.Growth = planGrowth(ctx, pl, choices) })
	slow.Go(func() { p.TradeOffs = computeTradeOffs(ctx, pl, c) })
	p.CostItems = explain.BillItems(pl, c)
	p.CostExcluded = explain.Exclusions(pl, c)
	p.Instead = compareWithToday(pl, best, c.Offer())
	p.Shadow = shadowPrices(pl, c, machines)
	p.Tornado = tornadoAnalysis(pl, c)
	p.Full = timeToFull(pl, c, machines)
	p.Curve, p.LeastRegret = probabilityCurve(pl, c, machines)
	p.Origins = explain.Origins(pl, c)
	p.Unevaluated = explain.UnevaluatedTargets(pl)
	p.Basis = pl.Basis(c.Kind)
	p.Working = explain.Arithmetic(pl, c)
	deployment, cluster := explain.Deploy(pl, c)
	p.NodeConfig = deployment.Config
	if cluster.Sharding != nil {
		best.Sharding.Placement, best.Sharding.Settings = cluster.Sharding.Placement, deployment.Settings
	}
	return priceAssumptions(pl, c, machines)
}

// compareWithToday compares the recommendation with today's servers. It returns nil if they are unknown.
func compareWithToday(pl *plan.Planner, best *planfile.Candidate, offer *planfile.Offer) *planfile.Instead {
	t, sites := &pl.Today, pl.Req.Redundancy.Sites
	if t.Servers == 0 {
		return nil
	}
	out := &planfile.Instead{Servers: t.Servers, Type: t.Type, SavesNodes: t.Servers - best.Nodes*sites}
	today, regions := &planfile.Offer{}, ""
	if k := pl.TodayType; k != nil && pl.Req.Today.USD == 0 { // the price is from a catalog
		today = &planfile.Offer{Provider: k.Provider, Region: k.Region, Service: k.Service, Cluster: planfile.Cluster{Type: k.Name}}
	}
	if t.USD > 0 {
		out.USDPerHour = new(t.USD)
		if best.USDPerHour != nil {
			regions = explain.Regions(offer, today)
			if !today.InOtherRegion(offer) {
				out.SavesUSD = new(t.USD - *best.USDPerHour*float64(sites))
			}
		}
	}
	out.Text = explain.Instead(out) + regions
	return out
}

// WhyInfeasible returns why no cluster meets the requirements, or "" if one does. It is faster than
// Make, because it does not describe the result.
func WhyInfeasible(ctx context.Context, input plan.Input) (string, error) {
	pl, err := plan.New(input)
	if err != nil {
		return "", err
	}
	choices, err := pl.Search(ctx)
	if err != nil || len(choices) == 0 {
		return "", err
	}
	if choices[0].Feasible {
		return "", nil
	}
	return choices[0].Kind.Name + ": " + explain.Reason(pl, &choices[0]), nil
}

// WhyTooDistant returns why the stated round trips between zones rule out every cluster, whatever
// its model, or "" if they do not.
func WhyTooDistant(input plan.Input) (string, error) {
	pl, err := plan.New(input)
	if err != nil {
		return "", err
	}
	red, why := &pl.Req.Redundancy, ""
	for _, copies := range red.Copies {
		for _, racks := range red.Racks {
			l := plan.Layout{Copies: copies, Racks: racks, FailNodes: red.FailNodes, FailRacks: red.FailRacks}
			why = explain.Rejection(pl, nil, l, pl.RoundTripsTooLong(l))
			if why == "" {
				return "", nil
			}
		}
	}
	return why, nil
}

// InputOf returns the input that reproduces a stored plan, with its store, model and device. dir is
// the folder of the plan file. If only the model is missing, InputOf returns the rest with the error.
func InputOf(p *planfile.Plan, dir string) (in plan.Input, err error) {
	if p.Requirements == nil {
		return in, errors.New("the plan has no requirements: run plan again")
	}
	in = plan.Input{Requirements: p.Requirements.Clone(), Store: p.Store}
	for i, file := range in.Requirements.Catalogs { // the folder may have moved with its catalogs
		for _, moved := range []string{filepath.Join(filepath.Base(filepath.Dir(file)), filepath.Base(file)), filepath.Base(file)} {
			if !slices.Contains(catalog.Shipped(), file) && !fileExists(file) && fileExists(filepath.Join(dir, moved)) {
				in.Requirements.Catalogs[i] = filepath.Join(dir, moved)
			}
		}
	}
	switch {
	case p.Basis != nil && p.Basis.Model != nil:
		in.Model, in.FromBasis = p.Basis.Model, true
	case !p.Model.Prior:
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
