package plan

import (
	"cmp"
	"context"
	"math"
	"slices"

	"headroom/planner/catalog"
	"headroom/planner/model"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
)

// BestByPrice returns, for each price type, the choice that Search would recommend, or else the one that is closest to
// feasible. It is much faster than one Search for each, because it skips the runners-up and the price types share their
// evaluations. With several price types, the first must be OnDemand and the requirements must have no budget, because a
// budget makes node counts depend on the price.
func (pl *Planner) BestByPrice(ctx context.Context, prices []catalog.PriceType) []Choice {
	if prices[0] != catalog.OnDemand {
		pl = pl.withOnDemandChoice(ctx)
	}
	pl = new(*pl)
	pl.neverFailedSamples = slices.Repeat([]bool{true}, len(pl.Samples.Demands))
	list := pl.Candidates()
	if len(list) == 0 {
		return nil
	}
	ForEachParallel(ctx, list, pl.SetLowerBound)
	var best []Choice
	probabilities := map[*Candidate]float64{}
	for _, price := range prices {
		pl.reprice(list, price)
		sameCloud := slices.DeleteFunc(slices.Clone(list), func(c *Candidate) bool { return pl.switchesProvider(&c.Choice) })
		if !pl.evaluateContenders(ctx, sameCloud) {
			pl.evaluateContenders(ctx, list)
		}
		best = append(best, pl.selectWinner(list, probabilities))
		if c := best[len(best)-1]; price == catalog.OnDemand && c.hasPrice() {
			pl.onDemandChoice = &c
		}
	}
	return best
}

// Best returns the choice that Search would recommend, or nil if none is feasible. It skips the runners-up.
func (pl *Planner) Best(ctx context.Context) *Choice {
	best := pl.BestByPrice(ctx, []catalog.PriceType{pl.Req.Price})
	if len(best) == 0 || !best[0].Feasible {
		return nil
	}
	return &best[0]
}

// withOnDemandChoice returns a planner that knows the recommendation at on-demand prices, if the requirements ask for
// other prices.
func (pl *Planner) withOnDemandChoice(ctx context.Context) *Planner {
	if pl.Req.Price == catalog.OnDemand {
		return pl
	}
	c := pl.Variant(func(r *requirements.Requirements) { r.Price, r.Budget = catalog.OnDemand, model.Exact(0) }).Best(ctx)
	if c == nil || !c.hasPrice() {
		return pl
	}
	w := *pl
	w.onDemandChoice = c
	return &w
}

// selectWinner returns the recommended choice, or else the nearest miss. probabilities caches the probability with
// which each earlier winner meets the requirements.
func (pl *Planner) selectWinner(list []*Candidate, probabilities map[*Candidate]float64) Choice {
	feasible := slices.DeleteFunc(slices.Clone(list), func(c *Candidate) bool { return !c.Feasible })
	if len(feasible) == 0 {
		all := pl.rankedChoices(list)
		return all[max(NearestMiss(all), 0)]
	}
	best := pl.rankedChoices(feasible)[0]
	// Kind identifies the candidate, because reprice gave each candidate its own copy of the type.
	c := feasible[slices.IndexFunc(feasible, func(c *Candidate) bool { return c.MachineType == best.MachineType })]
	if _, known := probabilities[c]; !known {
		c.setSmallerCluster()
		probabilities[c] = pl.Probability(c.Layout, c.SampledMachines()) // the search stops sampling early
	}
	best.NextSmaller, best.Probability = c.NextSmaller, probabilities[c]
	return best
}

// reprice gives the candidates the machine prices of a price type.
func (pl *Planner) reprice(list []*Candidate, price catalog.PriceType) {
	prices := map[string]float64{}
	for i := range pl.CatalogTypes {
		t := pl.withStorePrices(pl.CatalogTypes[i])
		prices[t.Name] = t.BilledUSDPerHour(price)
	}
	for _, c := range list {
		c.MachineType = new(*c.MachineType)
		c.MachineType.USDPerHour = prices[c.MachineType.MachineName()]
	}
}

// evaluateContenders evaluates the candidates on which the recommendation depends, and reports whether one of them is
// feasible and has a price. It finds a provider's preferred cluster only if one of the provider's clusters costs
// nearly as little as the cheapest of all.
func (pl *Planner) evaluateContenders(ctx context.Context, list []*Candidate) bool {
	pl.evaluateUntilWinner(ctx, list)
	lowest := math.Inf(1)
	providers := map[string][]*Candidate{}
	for _, c := range list {
		providers[c.MachineType.Provider] = append(providers[c.MachineType.Provider], c)
		if c.hasPrice() {
			lowest = min(lowest, c.TotalUSDPerHour())
		}
	}
	isClose := func(c *Candidate) bool {
		return c.hasPrice() && c.TotalUSDPerHour() <= lowest*(1+planfile.CostTieTolerance)
	}
	for _, group := range providers {
		if len(providers) > 1 && slices.ContainsFunc(group, isClose) {
			pl.evaluateUntilWinner(ctx, group)
		}
	}
	return !math.IsInf(lowest, 1)
}

// typicalCostOverBound estimates the ratio of a cluster's cost to its sampled lower bound. It only orders the search.
const typicalCostOverBound = 1.1

// likelyCost estimates the cost of a candidate from its lower bound. It only orders the search, which is fastest if it
// finds the winner first. The bound is loosest for large clusters, whose placement is more skewed, for network disks, and
// for a CPU near its limit, because CPU costs are the most uncertain inputs.
func (c *Candidate) likelyCost() float64 {
	cost := c.RankedCost() * (1 + float64(c.NodesLowerBound)/100)
	if c.MachineType.Volume != nil {
		cost *= 1.3
	}
	if !c.boundIsSampled {
		cost *= max(1.5*c.Loads.Highest(planfile.CPU), 1)
	}
	return cost
}

// evaluateUntilWinner evaluates candidates in the order of their likely costs, until none of the remaining
// candidates can be recommended. It abandons a candidate as soon as the candidate needs too many nodes to win.
func (pl *Planner) evaluateUntilWinner(ctx context.Context, list []*Candidate) {
	var open, rivals []*Candidate
	for _, c := range list {
		if c.hasPrice() {
			rivals = append(rivals, c)
		} else if !c.evaluated && c.NodesLowerBound > 0 {
			open = append(open, c)
		}
	}
	for len(open) > 0 && ctx.Err() == nil {
		i := slices.Index(open, slices.MinFunc(open, func(a, b *Candidate) int { return cmp.Compare(a.likelyCost(), b.likelyCost()) }))
		c := open[i]
		open = slices.Delete(open, i, i+1)
		c.abandonAtNodes = pl.maxUsefulNodes(c, rivals)
		if c.abandonAtNodes < c.NodesLowerBound || c.abandonAtNodes <= c.failedAtNodes {
			continue
		}
		// Sampling raises the lower bound, so that fewer partition tables are computed. That pays off only for large clusters.
		if !c.boundIsSampled && c.abandonAtNodes > MaxExactSearchNodes {
			pl.SetSampledLowerBound(c)
			if !c.boundIsSampled || c.NodesLowerBound == 0 {
				continue
			}
			// Postpone the candidate unless it is likely to beat all rivals. A likely winner is evaluated at once,
			// because its cost lets the other searches stop early.
			if slices.ContainsFunc(rivals,
				func(r *Candidate) bool { return r.TotalUSDPerHour() <= c.CostLowerBound()*typicalCostOverBound }) {
				open = append(open, c)
				continue
			}
		}
		pl.findCluster(c)
		if c.hasPrice() {
			rivals = append(rivals, c)
		}
	}
}

// maxUsefulNodes returns the most nodes with which a candidate may still be preferred to the rivals, or
// 0 if it cannot be.
func (pl *Planner) maxUsefulNodes(c *Candidate, rivals []*Candidate) int {
	minCost := c.CostLowerBound()
	switch {
	case len(rivals) > 0 && math.IsNaN(c.MachineType.USDPerHour):
		return 0
	case minCost == 0 || len(rivals) == 0: // a candidate without a price has no bound
		return math.MaxInt
	case c.isOutranked(c.NodesLowerBound, minCost, rivals):
		return 0
	}
	k := pl.MedianMachine(c.MachineType)
	step := c.Layout.NodeIncrement()
	maxNodes := c.NodesLowerBound
	for n := c.NodesLowerBound + step; n <= pl.Req.MaxNodes; n += step {
		if c.isOutranked(n, c.costWithNodes(n, 0), rivals) {
			break
		}
		if !c.isOutranked(n, c.costWithNodes(n, pl.minDiskPrice(c, n, &k)), rivals) {
			maxNodes = n // more nodes can cost less, because they need less spare space on their disks
		}
	}
	return maxNodes
}

// isOutranked reports whether one of the rivals is preferred to a cluster of c with the given nodes that costs usd,
// regardless of which other clusters are found.
func (c *Candidate) isOutranked(nodes int, usd float64, rivals []*Candidate) bool {
	return slices.ContainsFunc(rivals, func(r *Candidate) bool {
		cost := r.TotalUSDPerHour()
		smaller := r.Layout.Nodes < nodes && r.MachineType.Provider == c.MachineType.Provider &&
			r.MachineType.Confidence != catalog.Uncertain
		return usd > cost*(1+planfile.CostTieTolerance) || usd > cost && smaller
	})
}
