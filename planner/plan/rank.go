package plan

import (
	"cmp"
	"context"
	"math"
	"slices"
	"strings"

	"headroom/planner/planfile"
)

const (
	// runnerUpMargin is how much more than the cheapest feasible cluster so far a runner-up may cost and still be
	// evaluated. It is a share of the price of that cluster's machines and disks.
	runnerUpMargin = 0.5
	// With at most maxExhaustiveCombinations combinations, every cluster of at most ExactUpTo nodes is evaluated. With
	// more combinations, only the clusters within runnerUpMargin are evaluated, until maxRunnersUp of them are
	// feasible. A candidate that may be the cheapest is always evaluated.
	maxExhaustiveCombinations = 200
	maxRunnersUp              = 16
	// maxNotableEvaluations bounds the candidates that are evaluated for each notable option.
	maxNotableEvaluations = 12
)

// The price lists by which clusters are compared: the requested one, and on-demand prices for the types that the
// requested list lacks.
const (
	RequestedPrices = iota
	onDemand
	priceLists
)

// LeastCost is a lower bound of the candidate's bill in dollars per hour, and the price list
// that it uses. It is zero if the price is unknown, so that the candidate is evaluated.
func (c *Candidate) LeastCost() (usd float64, list int) { return c.costWith(c.Least, c.minDiskPrice) }

// costWith is LeastCost for a number of nodes and the dollars per hour of each node's disk.
func (c *Candidate) costWith(nodes int, disk float64) (usd float64, list int) {
	price, list := c.Kind.USDPerHour, RequestedPrices
	if math.IsNaN(price) {
		price, list = c.onDemandUSDPerHour, onDemand
	}
	return ZeroNaN(float64(nodes)*(price+disk+c.licenseUSDPerHour)*c.Sites + c.Traffic), list
}

func compareCostBounds(a, b *Candidate) int {
	x, listX := a.LeastCost()
	y, listY := b.LeastCost()
	return cmp.Or(cmp.Compare(listX, listY), cmp.Compare(x, y))
}

// TotalOnDemand is Total with the machines at their on-demand price.
func (c *Choice) TotalOnDemand() float64 {
	return float64(c.Layout.Nodes)*(c.onDemandUSDPerHour+DiskPrice(c.Kind)+c.licenseUSDPerHour)*c.Sites + c.Traffic
}

// costLimits select the candidates that are evaluated with real partition tables. The amounts
// are dollars per hour, for each price list.
type costLimits struct {
	lowestCost, costWithMargin [priceLists]float64 // the lowest bill so far, and that bill with the margin
	numFeasible                int                 // the number of feasible candidates so far
	isExhaustive               bool                // there are at most maxExhaustiveCombinations combinations
}

// NoLimits returns the limits at the start of a search among the given number of combinations.
func NoLimits(combinations int) costLimits {
	none := [priceLists]float64{math.Inf(1), math.Inf(1)}
	return costLimits{lowestCost: none, costWithMargin: none, isExhaustive: combinations <= maxExhaustiveCombinations}
}

// tighten lowers the limits by an evaluated candidate. Free machines set no limit.
func (l *costLimits) tighten(c *Candidate) {
	if !c.Feasible {
		return
	}
	l.numFeasible++
	for list, usd := range [priceLists]float64{c.Total(), c.TotalOnDemand()} {
		if usd > c.Traffic && usd < l.lowestCost[list] {
			l.lowestCost[list], l.costWithMargin[list] = usd, usd+runnerUpMargin*(usd-c.Traffic)
		}
	}
}

// isTooExpensive reports whether the candidate's estimated cost exceeds the limits, and records that as the candidate's
// result. A candidate without a price is never too expensive.
func (pl *Planner) isTooExpensive(c *Candidate, limits costLimits) bool {
	minCost, list := c.LeastCost()
	limit := limits.costWithMargin[list]
	switch small := c.Least <= ExactUpTo; {
	case limits.isExhaustive && small:
		limit = math.Inf(1)
	case !limits.isExhaustive && (!small || limits.numFeasible >= maxRunnersUp):
		limit = limits.lowestCost[list]
	}
	c.TooExpensive = minCost > limit
	if c.TooExpensive {
		c.Layout.Nodes = c.Least
		c.Reason = Reason{Rule: planfile.RuleTooExpensive, Nodes: c.Least, Value: minCost, OnDemand: list == onDemand}
	}
	return c.TooExpensive
}

// evaluateNotable evaluates expensive candidates that a reader still wants to see: the best
// of each provider, and the one with the fewest nodes.
func (pl *Planner) evaluateNotable(ctx context.Context, list []*Candidate) {
	groups := map[string][]*Candidate{}
	for _, c := range list {
		groups[c.Kind.Provider] = append(groups[c.Kind.Provider], c)
	}
	var providers []*[]*Candidate
	for _, g := range groups {
		providers = append(providers, &g)
	}
	Each(ctx, providers, func(g *[]*Candidate) { pl.evaluateProvider(ctx, *g) })
	pl.evaluateUntilBest(ctx, list, func(c *Candidate) rank {
		usd, prices := c.LeastCost()
		return rank{float64(c.Layout.Nodes), float64(prices), usd} // a skipped candidate has its lower bound as its node count
	})
}

// evaluateProvider evaluates the cheapest candidate of one provider, and the provider's preferred candidate.
func (pl *Planner) evaluateProvider(ctx context.Context, list []*Candidate) {
	pl.evaluateUntilBest(ctx, list, func(c *Candidate) rank {
		usd, prices := c.LeastCost()
		if c.Feasible {
			usd = cmp.Or(ZeroNaN(c.Total()), ZeroNaN(c.TotalOnDemand()))
		}
		return rank{float64(prices), usd}
	})
	pl.evaluatePreferred(ctx, list)
}

// rank orders candidates by its elements, lowest first.
type rank [5]float64

func (r rank) compare(o rank) int { return slices.Compare(r[:], o[:]) }

// evaluateUntilBest evaluates skipped candidates until the one with the lowest rank is feasible. The
// rank of a skipped candidate must be a lower bound.
func (pl *Planner) evaluateUntilBest(ctx context.Context, list []*Candidate, rankOf func(*Candidate) rank) {
	rest := slices.Clone(list)
	for looks := 0; looks < maxNotableEvaluations && ctx.Err() == nil; {
		rest = slices.DeleteFunc(rest, func(c *Candidate) bool { return !c.Feasible && !c.TooExpensive })
		if len(rest) == 0 {
			return
		}
		c := slices.MinFunc(rest, func(a, b *Candidate) int { return rankOf(a).compare(rankOf(b)) })
		if c.Feasible {
			return
		}
		if !c.boundIsSampled {
			pl.BoundSampled(c)
			c.TooExpensive = c.Least > 0 && pl.isTooExpensive(c, costLimits{})
			continue
		}
		looks++
		pl.Decide(c, NoLimits(0))
	}
}

// cost is the dollars per hour of the machines at one site, NaN if unknown.
func (c *Choice) cost() float64 { return float64(c.Layout.Nodes) * c.Kind.USDPerHour }

// sortChoices puts the feasible choices first. It orders them by total cost, then by their highest
// utilization, then by rebuild time. Choices without a price follow, by their on-demand cost.
func sortChoices(list []Choice) {
	known := func(v float64) float64 {
		if math.IsNaN(v) {
			return math.Inf(1)
		}
		return v
	}
	rank := func(c *Choice) [6]float64 {
		cost, onDemand := known(c.Total()), 0.0
		if math.IsInf(cost, 1) {
			onDemand = known(c.TotalOnDemand())
		}
		_, _, use := c.Loads.Worst()
		infeasible := 0.0
		if !c.Feasible {
			infeasible, cost, onDemand = 1, 0, 0
		}
		return [6]float64{infeasible, cost, onDemand, use, c.Loads.Rebuild[planfile.RollingRestart], float64(c.Layout.Copies)}
	}
	slices.SortFunc(list, func(a, b Choice) int {
		ra, rb := rank(&a), rank(&b)
		for i := range ra {
			if ra[i] < rb[i] {
				return -1
			}
			if ra[i] > rb[i] {
				return 1
			}
		}
		if n := strings.Compare(a.Kind.Name, b.Kind.Name); n != 0 {
			return n
		}
		return a.Layout.Racks - b.Layout.Racks
	})
}

// shortfall measures how far a choice is from being feasible: its highest utilization or, if that
// is within the limit, the share of samples that fail.
func (c *Choice) shortfall() float64 {
	if _, _, use := c.Loads.Worst(); use > 1+Tolerance {
		return use
	}
	return 1 - c.Probability
}

// NearestMiss returns the index of the infeasible choice with the lowest shortfall, or -1 if a rule
// rejected all of them before any evaluation.
func NearestMiss(choices []Choice) int {
	near := -1
	for i := range choices {
		if _, _, use := choices[i].Loads.Worst(); use > 0 && (near < 0 || choices[i].shortfall() < choices[near].shortfall()) {
			near = i
		}
	}
	return near
}
