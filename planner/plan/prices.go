package plan

import (
	"cmp"
	"context"
	"math"
	"slices"

	"headroom/planner/catalog"
	"headroom/planner/planfile"
)

// BestByPrice returns, for each price type, the candidate with the lowest RankedCost, or else the one that is closest to
// feasible. It is much faster than one Search for each, because it skips the runners-up and the price types share their
// evaluations. With several price types, the requirements must have no budget, because a budget makes node counts depend
// on the price.
func (pl *Planner) BestByPrice(ctx context.Context, prices []catalog.PriceType) []Candidate {
	listed := map[string]*catalog.MachineType{}
	for i := range pl.CatalogTypes {
		listed[pl.CatalogTypes[i].Name] = &pl.CatalogTypes[i]
	}
	return pl.bestOf(ctx, pl.Candidates(), prices, func(t *catalog.MachineType, price catalog.PriceType) float64 {
		return new(pl.withStorePrices(*listed[t.MachineName()])).BilledUSDPerHour(price)
	})
}

// WithBillLimits returns a planner whose BestByPrice prefers any bill within the dollars per hour of its price type.
func (pl *Planner) WithBillLimits(limits map[catalog.PriceType]float64) *Planner {
	w := *pl
	w.billLimits = limits
	return &w
}

// BestOfCurrentType is BestByPrice for today's servers, with their price and their measured speed. It returns nil if
// the requirements rule them out, or if too little is known about them.
func (pl *Planner) BestOfCurrentType(ctx context.Context, prices []catalog.PriceType) []Candidate {
	t := pl.existingType()
	if !pl.AllowsCurrentType() || !pl.canEvaluate(t) {
		return nil
	}
	if math.IsNaN(t.USDPerHour) && !pl.StaysOnOwnServers() {
		return nil
	}

	own := *pl
	own.Types = []catalog.MachineType{*t}
	return pl.bestOf(ctx, own.Candidates(), prices, func(_ *catalog.MachineType, price catalog.PriceType) float64 {
		return pl.CurrentServerPrice(price)
	})
}

// priceList returns the dollars per hour of one machine.
type priceList func(*catalog.MachineType, catalog.PriceType) float64

// bestOf implements BestByPrice for the given candidates.
func (pl *Planner) bestOf(ctx context.Context, list []*Candidate, prices []catalog.PriceType, priceOf priceList) (best []Candidate) {
	if len(list) == 0 {
		return nil
	}

	ForEachParallel(ctx, list, pl.SetLowerBound)

	// Node counts do not depend on prices, so each price type reuses the evaluations of the previous ones.
	for _, price := range prices {
		// The types are copied, because the catalog and the earlier winners must keep their prices.
		for _, c := range list {
			c.MachineType = new(*c.MachineType)
			c.MachineType.USDPerHour = priceOf(c.MachineType, price)
			c.billLimit = pl.billLimits[price]
		}
		pl.evaluateUntilWinner(ctx, list)
		best = append(best, pl.selectWinner(list))
	}
	return best
}

// Best returns the cheapest candidate, or nil if none is feasible. It skips the runners-up.
func (pl *Planner) Best(ctx context.Context) *Candidate {
	best := pl.BestByPrice(ctx, []catalog.PriceType{pl.Req.Price})
	if len(best) == 0 || !best[0].Feasible {
		return nil
	}
	return &best[0]
}

// selectWinner returns the cheapest candidate, or else the nearest miss.
func (pl *Planner) selectWinner(list []*Candidate) Candidate {
	c := slices.MinFunc(list, compareCandidates)
	if !c.Feasible {
		all := sortedCandidates(list)
		return all[max(NearestMiss(all), 0)]
	}

	// The search stops sampling early. A candidate that has won for another price type is already complete.
	if c.computeSmallerCluster != nil && !pl.omitsEvidence {
		c.setSmallerCluster()
		c.Probability = pl.Probability(c.Layout, c.SampledMachines())
	}
	c.billLimit = 0
	return c.result()
}

// typicalCostOverBound estimates the ratio of a cluster's cost to its sampled lower bound. It only orders the search.
const typicalCostOverBound = 1.1

// likelyCost estimates the cost of a candidate from its lower bound. It only orders the search, which is fastest if it
// finds the winner first. The bound is loosest for large clusters, whose placement is more skewed, for network disks, and
// for a CPU near its limit, because CPU costs are the most uncertain inputs.
func (c *Candidate) likelyCost() float64 {
	cost := c.CostLowerBound() * (1 + float64(c.NodesLowerBound)/100)
	if c.MachineType.Volume != nil {
		cost *= 1.3
	}
	if !c.boundIsSampled {
		cost *= max(1.5*c.Loads.Highest(planfile.CPU), 1)
	}
	return cost
}

func compareLikelyCosts(a, b *Candidate) int { return cmp.Compare(a.likelyCost(), b.likelyCost()) }

// evaluateUntilWinner evaluates candidates in the order of their likely costs, until none of the remaining
// candidates can be recommended. It abandons a candidate as soon as the candidate needs too many nodes to win.
func (pl *Planner) evaluateUntilWinner(ctx context.Context, list []*Candidate) {
	// Other goroutines may use the planner, so only a private copy may have neverFailedSamples.
	pl = new(*pl)
	pl.neverFailedSamples = slices.Repeat([]bool{true}, pl.Samples.Demands.Len())

	// The rivals are the feasible clusters so far, including those that were found for other price types.
	var open, rivals []*Candidate
	for _, c := range list {
		if c.hasPrice() {
			rivals = append(rivals, c)
		} else if c.isOpen() {
			open = append(open, c)
		}
	}

	for len(open) > 0 && ctx.Err() == nil {
		i := slices.Index(open, slices.MinFunc(open, compareLikelyCosts))
		c := open[i]
		open = slices.Delete(open, i, i+1)

		// The candidate cannot win if all counts that are cheap enough are below its bound, or have already failed.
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
			// The bound is sampled only once, so no candidate is postponed twice.
			if isUndercut(c.CostLowerBound()*typicalCostOverBound, rivals) {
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

// maxUsefulNodes returns the most nodes with which a candidate may still be as cheap as the rivals, or
// 0 if it cannot be.
func (pl *Planner) maxUsefulNodes(c *Candidate, rivals []*Candidate) int {
	minCost := c.CostLowerBound()
	switch {
	case len(rivals) > 0 && math.IsNaN(c.MachineType.USDPerHour):
		return 0
	case minCost == 0 || len(rivals) == 0: // a candidate without a price has no bound
		return math.MaxInt
	case isUndercut(minCost, rivals):
		return 0
	}

	// More nodes can cost less, because they need less spare space on their disks. So the loop ends only when the
	// bill is too high even without those disks.
	k := pl.MedianMachine(c.MachineType)
	step := c.Layout.NodeIncrement()
	maxNodes := c.NodesLowerBound
	for n := c.NodesLowerBound + step; n <= pl.Req.MaxNodes; n += step {
		if isUndercut(c.costWithNodes(n, 0), rivals) {
			break
		}
		if !isUndercut(c.costWithNodes(n, pl.minDiskPrice(c, n, &k)), rivals) {
			maxNodes = n
		}
	}
	return maxNodes
}

// isUndercut reports whether a feasible one of the rivals costs less than the given dollars per hour.
func isUndercut(usd float64, rivals []*Candidate) bool {
	return slices.ContainsFunc(rivals, func(r *Candidate) bool { return r.Feasible && monthlyCents(r.RankedCost()) < monthlyCents(usd) })
}
