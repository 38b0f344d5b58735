package analysis

import (
	"context"
	"slices"

	"headroom/planner/catalog"
	"headroom/planner/model"
	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
)

// These are the loads, amounts of data and failure tolerances of the scenarios. The plan's own tolerance is added if
// it is not listed.
var (
	scenarioLoads      = []float64{1, 1.5, 2, 3}
	scenarioData       = []float64{0, 0.5, 2} // zero stands for the stated amount
	scenarioTolerances = []planfile.FailureTolerance{{FailNodes: 1}, {FailNodes: 2}, {FailNodes: 1, FailRacks: 1}}
)

// scenarioSearch is the search for one load and tolerance. It yields a result for every price type.
type scenarioSearch struct {
	planfile.Scenario
	input   plan.Input
	results []planfile.Scenario // one for each price type
}

// AddScenarios sets the Scenarios and DataScenarios of p, the plan for input. Each is the recommendation for the changed
// requirements on the cloud of p, without a budget. A price type is omitted if no scenario has such a price. A plan
// without a recommendation gets no scenarios.
func AddScenarios(ctx context.Context, input plan.Input, p *planfile.Plan) error {
	if p.Best() == nil {
		return nil
	}
	s, err := input.Open(p.Store)
	if err != nil {
		return err
	}
	input.ShareShapes()
	r := input.Requirements
	own := requiredTolerance(input, p)
	searches := scenarioSearches(onSameCloud(input, &p.Options[0]).Input, own, s.Topology().MaxCopies())
	plan.ForEachParallel(ctx, searches, func(s *scenarioSearch) { s.run(ctx) })

	var list []planfile.Scenario
	for _, search := range searches {
		for _, s := range search.results {
			s.IsBaseline = s.DataFactor == 0 && s.LoadFactor == 1 && s.FailureTolerance == own && s.Price == r.Price
			if s.IsBaseline {
				s.Recommendation = p.Summarize()
			}
			s.OverBudget = exceedsBudget(r, s.USDPerMonth)
			list = append(list, s)
		}
	}

	// Keep the stated price type, and every other one at which some scenario is really billed.
	priced := map[catalog.PriceType]bool{r.Price: true}
	for _, s := range list {
		priced[s.Price] = priced[s.Price] || s.USDPerMonth != nil && s.BilledPrice == s.Price
	}

	p.Scenarios, p.DataScenarios = nil, nil
	for _, s := range list {
		switch {
		case !priced[s.Price]:
		case s.DataFactor > 0:
			p.DataScenarios = append(p.DataScenarios, s)
		default:
			p.Scenarios = append(p.Scenarios, s)
		}
	}
	return ctx.Err()
}

// scenarioSearches returns a search for each amount of data, tolerance and load.
func scenarioSearches(input plan.Input, own planfile.FailureTolerance, maxCopies int) (list []*scenarioSearch) {
	for _, data := range scenarioData {
		for _, tolerance := range toleranceLevels(own) {
			for _, load := range scenarioLoads {
				s := &scenarioSearch{Scenario: planfile.Scenario{LoadFactor: load, DataFactor: data, FailureTolerance: tolerance}}
				s.input = withTolerance(input, own, tolerance, maxCopies)
				s.input.Requirements.ScaleRates(load)
				if data > 0 {
					s.input.Requirements.ScaleData(data)
				}
				list = append(list, s)
			}
		}
	}
	return list
}

// requiredTolerance returns the failures that p, the plan for input, must survive.
func requiredTolerance(input plan.Input, p *planfile.Plan) planfile.FailureTolerance {
	return planfile.FailureTolerance{FailNodes: p.Requirements.Redundancy.FailNodes, FailRacks: input.Requirements.Redundancy.FailRacks}
}

// toleranceLevels returns the common levels of redundancy, preceded by own if it is not one of them.
func toleranceLevels(own planfile.FailureTolerance) []planfile.FailureTolerance {
	if slices.Contains(scenarioTolerances, own) {
		return scenarioTolerances
	}
	return append([]planfile.FailureTolerance{own}, scenarioTolerances...)
}

// withTolerance returns a copy of input that has no budget, and must survive the failures of level instead of own.
func withTolerance(input plan.Input, own, level planfile.FailureTolerance, maxCopies int) plan.Input {
	r := input.CloneRequirements()
	r.Budget = model.Exact(0)
	if level != own {
		setTolerance(&r.Redundancy, level, maxCopies)
	}
	if level.FailNodes > 0 { // the result promises it, so today's cluster is no option without it
		r.MarkStated(requirements.KeyFailNodes)
	}
	return input
}

// exceedsBudget reports whether a bill is known and above the budget of r, if r has one.
func exceedsBudget(r *requirements.Requirements, usdPerMonth *float64) bool {
	budget := r.Budget.P50 * planfile.HoursPerMonth
	return budget > 0 && usdPerMonth != nil && *usdPerMonth > budget*(1+plan.UtilizationEpsilon)
}

// run sets the results of s.
func (s *scenarioSearch) run(ctx context.Context) {
	for i, options := range (&ranking{prices: catalog.PriceTypes}).of(ctx, s.input).options {
		r, best := s.Scenario, options[0]
		r.Price, r.Recommendation = catalog.PriceTypes[i], best.Recommendation
		r.Reason = best.whyRuledOut()
		if t := best.candidate.MachineType; r.USDPerMonth != nil && t.StalePrice(r.BilledPrice, best.planner.Now) {
			r.StalePriceDate = t.PriceDate(r.BilledPrice)
		}
		s.results = append(s.results, r)
	}
}

// setTolerance changes the tolerated failures. It raises the replication factor, up to maxCopies, and the number of zones
// as far as those failures require. A cluster that spanned zones in order to survive a zone failure moves into a single
// zone if t includes no zone failure.
func setTolerance(red *requirements.Redundancy, t planfile.FailureTolerance, maxCopies int) {
	atLeast := func(list []int, n int) []int {
		list = slices.DeleteFunc(slices.Clone(list), func(v int) bool { return v < n })
		if len(list) == 0 {
			return []int{n}
		}
		return list
	}
	switch {
	case t.FailRacks > 0 && red.FailRacks == 0:
		red.Racks = atLeast(red.Racks, defaultZones)
	case t.FailRacks == 0 && red.FailRacks > 0:
		red.Racks = []int{1}
	}
	red.Copies = atLeast(red.Copies, min(max(t.FailNodes, t.FailRacks)+1, maxCopies))
	red.FailNodes, red.FailRacks = t.FailNodes, t.FailRacks
}
