package analysis

import (
	"cmp"
	"context"
	"math"
	"slices"

	"headroom/planner/catalog"
	"headroom/planner/explain"
	"headroom/planner/model"
	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
)

// The loads and tolerances of the scenarios. The plan's own tolerance is added if it is another.
var (
	scenarioLoads      = []float64{1, 1.5, 2, 3}
	scenarioTolerances = []planfile.Tolerance{{FailNodes: 1}, {FailNodes: 2}, {FailNodes: 1, FailRacks: 1}}
)

// scenarioSearch is the search for one load and tolerance, which answers several price types.
type scenarioSearch struct {
	planfile.Scenario
	req     *requirements.Requirements
	prices  []catalog.Price
	answers []planfile.Answer // in the order of prices
}

// AddScenarios sets the Scenarios of p, which Make returned for input. Each is the answer that Make
// gives for the changed requirements, with the provider that pricesByProvider selects and without a
// budget. A price type is omitted if no scenario has such a price. A plan without an answer gets
// no scenarios.
func AddScenarios(ctx context.Context, input plan.Input, p *planfile.Plan) error {
	if p.Answer == nil {
		return nil
	}
	pl, err := plan.New(input)
	if err != nil {
		return err
	}
	pl.ShareMachines()
	own := planfile.Tolerance{FailNodes: pl.Req.Redundancy.FailNodes, FailRacks: pl.Req.Redundancy.FailRacks}
	searches := scenarioSearches(pl, own, pricesByProvider(pl, p))
	plan.Each(ctx, searches, func(s *scenarioSearch) { s.answers = answersByPrice(ctx, pl, s) })
	var list []planfile.Scenario
	budget := pl.Req.Budget.P50 * planfile.HoursPerMonth
	for _, search := range searches {
		for i, a := range search.answers {
			s := search.Scenario
			s.Price, s.Answer = search.prices[i], a
			if s.Planned = s.Load == 1 && s.Tolerance == own && s.Price == pl.Req.Price; s.Planned {
				s.Answer = p.Summarize()
			}
			s.OverBudget = budget > 0 && s.USDPerMonth != nil && *s.USDPerMonth > budget*(1+plan.Tolerance)
			list = append(list, s)
		}
	}
	priced := map[catalog.Price]bool{pl.Req.Price: true}
	for _, s := range list {
		priced[s.Price] = priced[s.Price] || s.USDPerMonth != nil
	}
	p.Scenarios = slices.DeleteFunc(list, func(s planfile.Scenario) bool { return !priced[s.Price] })
	return ctx.Err()
}

// providerPrices lists the price types that the scenarios take from one provider.
type providerPrices struct {
	provider string
	prices   []catalog.Price
}

// pricesByProvider assigns each price type to the recommended provider if that has such prices, and
// otherwise to the cheapest other provider of the plan that has them.
func pricesByProvider(pl *plan.Planner, p *planfile.Plan) []providerPrices {
	offers := slices.Clone(p.Providers)
	slices.SortStableFunc(offers, func(a, b planfile.Offer) int {
		return cmp.Compare(planfile.OrInf(a.USDPerMonth), planfile.OrInf(b.USDPerMonth))
	})
	list := []providerPrices{{provider: cmp.Or(p.Best().Provider, pl.Req.Provider)}}
	for _, o := range offers {
		if list[0].provider != "" && o.Provider != "" {
			list = append(list, providerPrices{provider: o.Provider})
		}
	}
	for _, price := range catalog.Prices {
		i := slices.IndexFunc(list, func(x providerPrices) bool {
			return price == pl.Req.Price || slices.ContainsFunc(pl.Offered, func(t catalog.Type) bool {
				return t.Provider == x.provider && t.Service == "" && !math.IsNaN(t.Price(price))
			})
		})
		list[max(i, 0)].prices = append(list[max(i, 0)].prices, price)
	}
	return slices.DeleteFunc(list, func(x providerPrices) bool { return len(x.prices) == 0 })
}

// scenarioSearches returns a search for each tolerance, load and provider.
func scenarioSearches(pl *plan.Planner, own planfile.Tolerance, providers []providerPrices) (list []*scenarioSearch) {
	tolerances := scenarioTolerances
	if !slices.Contains(tolerances, own) {
		tolerances = append([]planfile.Tolerance{own}, tolerances...)
	}
	for _, tolerance := range tolerances {
		for _, load := range scenarioLoads {
			for _, x := range providers {
				r := pl.Req.Clone()
				r.Budget, r.Provider = model.Point(0), x.provider
				if scaleRates(r, load); tolerance != own {
					tolerate(&r.Redundancy, tolerance)
				}
				list = append(list, &scenarioSearch{Scenario: planfile.Scenario{Load: load, Tolerance: tolerance}, req: r, prices: x.prices})
			}
		}
	}
	return list
}

// answersByPrice returns the answer to the requirements of s for each of its price types.
func answersByPrice(ctx context.Context, pl *plan.Planner, s *scenarioSearch) []planfile.Answer {
	list := make([]planfile.Answer, len(s.prices))
	err := s.req.Validate()
	if err == nil {
		pl, err = pl.With(s.req)
	}
	if err != nil {
		return slices.Repeat([]planfile.Answer{{Reason: err.Error()}}, len(list))
	}
	for i, c := range pl.BestByPrice(ctx, s.prices) {
		result := pl.Result(&c)
		result.Reason = c.Kind.Name + ": " + explain.Reason(pl, &c)
		list[i] = planfile.NewAnswer(&result, s.req.Redundancy.Sites)
	}
	return list
}

// scaleRates multiplies all request rates. The number of records stays the same, unless it
// follows from insert-rate and ttl.
func scaleRates(r *requirements.Requirements, factor float64) {
	for i := range r.Namespaces {
		n := &r.Namespaces[i]
		for _, rate := range []*model.Triple{&n.Reads, &n.Writes, &n.Updates, &n.Deletes, &n.InsertRate} {
			*rate = rate.Times(factor)
		}
	}
}

// tolerate changes the tolerated failures. It raises the replication factor and the number of
// zones as far as they require. A cluster that spans zones only to survive the loss of one moves
// into a single zone if it no longer has to.
func tolerate(red *requirements.Redundancy, t planfile.Tolerance) {
	atLeast := func(list []int, n int) []int {
		if list = slices.DeleteFunc(slices.Clone(list), func(v int) bool { return v < n }); len(list) == 0 {
			return []int{n}
		}
		return list
	}
	switch {
	case t.FailRacks > 0 && red.FailRacks == 0:
		red.Racks = atLeast(red.Racks, usualZones)
	case t.FailRacks == 0 && red.FailRacks > 0:
		red.Racks = []int{1}
	}
	red.Copies = atLeast(red.Copies, max(t.FailNodes, t.FailRacks)+1)
	red.FailNodes, red.FailRacks = t.FailNodes, t.FailRacks
}
