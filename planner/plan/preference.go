package plan

import (
	"context"
	"math"
	"slices"

	"headroom/planner/catalog"
)

// CloseCost is the share by which a cluster may cost more than the cheapest one and still be
// recommended. A difference of this size is within the error of the inputs.
const CloseCost = 0.05

// RankedCost returns the bill in dollars per hour and its price list: the requested one if that has
// the type, and otherwise the on-demand prices.
func (c *Choice) RankedCost() (usd float64, list int) {
	if usd := c.Total(); !math.IsNaN(usd) {
		return usd, RequestedPrices
	}
	return c.TotalOnDemand(), onDemand
}

// hasPrice reports whether the choice is feasible and has a cost in some price list.
func (c *Choice) hasPrice() bool {
	usd, _ := c.RankedCost()
	return c.Feasible && !math.IsNaN(usd)
}

// preferenceRank ranks a cluster that costs usd against the cheapest one. Among those within CloseCost, the fewest
// nodes win, then the measured type, and then the newest processor. Only the first and the last element of the rank
// depend on measured costs, so repeated measurements tend to give the same type.
func (pl *Planner) preferenceRank(c, cheapest *Choice, usd float64) rank {
	unchecked := c.Kind.Confidence == catalog.Uncertain && cheapest.Kind.Confidence != catalog.Uncertain
	minCost, prices := cheapest.RankedCost()
	if _, own := c.RankedCost(); own != prices || !(usd <= minCost*(1+CloseCost)) || unchecked {
		return rank{1}
	}
	unmeasured, newer := 1.0, 0
	if c.Kind.Machine() == pl.Model.Host.Type {
		unmeasured = 0
	}
	if a, b := c.Kind.Generation(), cheapest.Kind.Generation(); a > 0 && b > 0 {
		newer = a - b
	}
	return rank{0, float64(c.Layout.Nodes), unmeasured, float64(-newer), usd}
}

// evaluatePreferred evaluates those skipped candidates of one provider that could be preferred to the provider's
// cheapest cluster.
func (pl *Planner) evaluatePreferred(ctx context.Context, list []*Candidate) {
	all := sortedChoices(list)
	if len(all) == 0 || !all[0].hasPrice() {
		return
	}
	pl.evaluateUntilBest(ctx, list, func(c *Candidate) rank {
		usd, _ := c.RankedCost()
		if !c.Feasible && !math.IsNaN(usd) {
			usd, _ = c.LeastCost()
		}
		return pl.preferenceRank(&c.Choice, &all[0], usd)
	})
}

// preferredIndex returns the index of the best of the given choices.
func (pl *Planner) preferredIndex(list []Choice, among []int, cheapest *Choice) int {
	rankOf := func(i int) rank {
		usd, _ := list[i].RankedCost()
		return pl.preferenceRank(&list[i], cheapest, usd)
	}
	return slices.MinFunc(among, func(a, b int) int { return rankOf(a).compare(rankOf(b)) })
}

// markPreferred marks the best choice of each provider in a list that is sorted by cost, and moves the best of those to
// the front. The first choice is therefore also the one that a search of its provider alone would recommend.
func (pl *Planner) markPreferred(list []Choice) {
	var providers []string
	groups := map[string][]int{}
	for i := range list {
		if c := &list[i]; c.hasPrice() {
			if groups[c.Kind.Provider] == nil {
				providers = append(providers, c.Kind.Provider)
			}
			groups[c.Kind.Provider] = append(groups[c.Kind.Provider], i)
		}
	}
	if len(providers) == 0 {
		return
	}
	var best []int
	for _, name := range providers {
		i := pl.preferredIndex(list, groups[name], &list[groups[name][0]])
		list[i].Preferred = true
		best = append(best, i)
	}
	i := pl.preferredIndex(list, best, &list[0])
	first := list[i]
	copy(list[1:i+1], list[:i])
	list[0] = first
}

// SearchManaged returns the best cluster of a managed service that runs the store, for comparison
// with the recommendation. It returns nil if there is none.
func (pl *Planner) SearchManaged(ctx context.Context) *Choice {
	w := *pl
	w.Types = pl.managedTypes
	list := w.Candidates()
	Each(ctx, list, w.Bound)
	for _, c := range list {
		c.TooExpensive = c.Least > 0 && w.isTooExpensive(c, costLimits{})
	}
	w.evaluateProvider(ctx, list)
	if all := w.rankedChoices(list); len(all) > 0 && all[0].Preferred {
		return &all[0]
	}
	return nil
}
