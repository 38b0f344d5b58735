package plan

import (
	"context"
	"math"
	"slices"

	"headroom/planner/catalog"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
)

// hasPrice reports whether the choice is feasible and its cost is known.
func (c *Choice) hasPrice() bool { return c.Feasible && !math.IsNaN(c.TotalUSDPerHour()) }

// closeCostLimit returns the highest bill, in dollars per hour, that counts as a tie with the cheapest choice. A
// discount must never raise the bill, so the limit is at most the bill of the recommendation at on-demand prices.
func (pl *Planner) closeCostLimit(cheapest *Choice) float64 {
	limit := planfile.CostTieLimit(cheapest.TotalUSDPerHour(), cheapest.FixedUSDPerHour)
	if c := pl.onDemandChoice; c != nil && c.TotalUSDPerHour() >= cheapest.TotalUSDPerHour() {
		return min(limit, c.TotalUSDPerHour())
	}
	return limit
}

// switchesProvider reports whether c has a different provider than the recommendation at on-demand prices. The
// catalogs lack the discounts of some providers, so a discount alone must not change the provider. The result is
// always false if the requirements ask for all providers.
func (pl *Planner) switchesProvider(c *Choice) bool {
	if pl.onDemandChoice == nil || pl.Req.Provider == requirements.AllProviders {
		return false
	}
	from, to := pl.onDemandChoice.MachineType.Provider, c.MachineType.Provider
	return from != to && from != "" && to != ""
}

// preferenceRank ranks a cluster that costs usd against the cheapest one. Within closeCostLimit, the fewest
// nodes win, then the measured type, and then the newest processor. Only the first and the last element of the rank
// depend on measured costs, so repeated measurements tend to give the same type.
func (pl *Planner) preferenceRank(c, cheapest *Choice, usd float64) rank {
	unchecked := c.MachineType.Confidence == catalog.Uncertain && cheapest.MachineType.Confidence != catalog.Uncertain
	if !(usd <= pl.closeCostLimit(cheapest)) || unchecked {
		return rank{1, usd}
	}
	unmeasured, newer := 1.0, 0
	if c.MachineType.MachineName() == pl.Model.Host.Type {
		unmeasured = 0
	}
	if a, b := c.MachineType.ProcessorYear(), cheapest.MachineType.ProcessorYear(); a > 0 && b > 0 {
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
	pl.evaluateUntilBest(ctx, list, func(c *Candidate) rank { return pl.preferenceRank(&c.Choice, &all[0], c.RankedCost()) })
}

// preferredIndex returns the index of the best of the given choices.
func (pl *Planner) preferredIndex(list []Choice, among []int, cheapest *Choice) int {
	rankOf := func(i int) rank { return pl.preferenceRank(&list[i], cheapest, list[i].TotalUSDPerHour()) }
	return slices.MinFunc(among, func(a, b int) int { return rankOf(a).compare(rankOf(b)) })
}

// markPreferred marks the best choice of each provider in a list that is sorted by cost, and moves the best of those to
// the front. The first choice is therefore also the one that a search of its provider alone would recommend.
func (pl *Planner) markPreferred(list []Choice) {
	var providers []string
	groups := map[string][]int{}
	for i := range list {
		if c := &list[i]; c.hasPrice() {
			if groups[c.MachineType.Provider] == nil {
				providers = append(providers, c.MachineType.Provider)
			}
			groups[c.MachineType.Provider] = append(groups[c.MachineType.Provider], i)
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
	if same := slices.DeleteFunc(slices.Clone(best), func(i int) bool { return pl.switchesProvider(&list[i]) }); len(same) > 0 {
		best = same
	}
	cheapest := groups[list[best[0]].MachineType.Provider][0]
	i := pl.preferredIndex(list, best, &list[cheapest])
	first := list[i]
	copy(list[1:i+1], list[:i])
	list[0] = first
}

// ForOtherHosting returns a planner for the other kind of hosting: managed services if pl.Types are self-managed machines,
// and the reverse. It prefers the types of the given provider. It returns nil if there are no such types.
func (pl *Planner) ForOtherHosting(provider string) *Planner {
	if len(pl.otherHostingTypes) == 0 {
		return nil
	}
	w := *pl
	w.otherHostingTypes = pl.Types
	w.Types = matchingOrAll(pl.otherHostingTypes, func(t catalog.MachineType) bool { return t.Provider == provider || t.Provider == "" })
	return &w
}
