package plan

import (
	"fmt"
	"math"

	"headroom/node/cluster"
)

const (
	// exactUpTo is how many nodes are tried one by one. Feasibility comes and goes
	// with the skew of each table: among 200 nodes one number may do that is a tenth
	// below the next. Beyond, where a table takes tens of milliseconds, see each.
	exactUpTo = 64
	strides   = 32 // the first stride is this part of the nodes
)

// eachUpTo returns the node count up to which smallest tries every number. If an even placement is
// feasible from first on, a real one usually needs less than a quarter more nodes. Clusters beyond
// MaxMembers cannot run, so their size need not be exact.
func eachUpTo(first int) int { return max(exactUpTo, min(first+first/4, cluster.MaxMembers)) }

// smallest returns the smallest number of nodes that is ok: first, and so on by
// step. Up to eachUpTo it is the smallest; beyond, ok fails a step below it.
func smallest(first, last, step int, ok func(n int) bool) (n int, found bool) {
	if last < first {
		return 0, false
	}
	last = first + (last-first)/step*step
	failed, gap := first-step, step
	for n = first; !ok(n); n = min(n+gap, last) {
		if n == last {
			return 0, false
		}
		if failed = n; n >= eachUpTo(first) {
			gap = max(2*gap, stride(n, step))
		}
	}
	for n-failed > step {
		if mid := failed + (n-failed)/step/2*step; ok(mid) {
			n = mid
		} else {
			failed = mid
		}
	}
	return n, true
}

// stride is how far to go from n, a multiple of step.
func stride(n, step int) int { return max(n/strides/step, 1) * step }

// bound finds the least nodes that c may need: those of its fluid shape, which
// no real one betters, with every input at its median.
func (m *maker) bound(c *candidate) {
	if err := m.unfit(c.kind, c.layout); err != nil {
		c.reason = err.Error()
		return
	}
	first, rule := m.least(c.layout)
	if first > m.in.req.MaxNodes {
		c.reason = fmt.Sprintf("at least %d nodes are needed (%s), but max-nodes is %d", first, rule, m.in.req.MaxNodes)
		return
	}
	k := m.in.machine(c.kind, m.in.median())
	m.leastWith(c, first, func() attempt { return m.inFluid(&c.choice, &k, firstMiss) })
	c.leastDisk = m.leastDiskPrice(c, &k)
}

// boundDrawn goes on from there with the draws.
func (m *maker) boundDrawn(c *candidate) {
	if c.drawn {
		return
	}
	c.drawn = true
	k := m.in.machine(c.kind, m.in.median())
	judged := func() attempt { return m.inFluidDraws(&c.choice, &k, c.kinds, firstMiss) }
	if t := &m.in.req.Targets; m.in.latency != nil && t.Percentiles() && m.base.budget+t.Durability+t.Unavailable == 0 {
		// No target favors fewer nodes, so if the largest cluster is too slow, all are.
		step := max(c.layout.Racks, 1)
		c.layout.Nodes = c.least + (m.most(&c.choice, c.least)-c.least)/step*step
		if a := judged(); a.improbable && isLatency(a.resource) {
			c.least = 0
			m.give(&c.choice, &a)
			return
		}
	}
	m.leastWith(c, c.least, judged)
	c.leastDisk = m.leastDiskPrice(c, &k)
}

// leastWith finds the fewest nodes from first on that pass a check that is a lower bound for every
// real placement. If none pass, c is infeasible.
func (m *maker) leastWith(c *candidate, first int, judged func() attempt) {
	best := attempt{short: math.Inf(1)}
	c.least, _ = smallest(first, m.most(&c.choice, first), max(c.layout.Racks, 1), func(n int) bool {
		c.layout.Nodes = n
		return m.better(&best, judged())
	})
	if c.least == 0 {
		m.give(&c.choice, &best)
	}
}

// better keeps the attempt that is less short, and reports whether a is
// feasible.
func (m *maker) better(best *attempt, a attempt) bool {
	if a.short < best.short {
		*best = a
	}
	return a.short <= 0
}

// give makes an attempt that failed the choice's.
func (m *maker) give(c *choice, best *attempt) {
	c.layout.Nodes, c.p, c.reason, c.loads = best.nodes, best.p, m.why(c, best), best.loads
}

// most is the greatest number of nodes to try from first on: no more than the budget
// pays for, as a stride would pass by the few that it does.
func (m *maker) most(c *choice, first int) int {
	n := m.in.req.MaxNodes
	if paid := max(m.base.budget*(1+tolerance)-c.traffic, 0) / c.nodePrice(); m.base.budget > 0 && paid < float64(n) {
		n = int(paid)
	}
	return max(n, first)
}

// decide finds the fewest nodes of c with real placements. It skips a candidate whose lower bound
// already exceeds the cost limits.
func (m *maker) decide(c *candidate, limits costLimits) {
	if c.done || c.least == 0 || m.tooDear(c, limits) {
		return
	}
	if m.boundDrawn(c); c.least == 0 || m.tooDear(c, limits) {
		return
	}
	if m.findFewest(c, max(c.layout.Racks, 1)); c.feasible {
		first, rule := m.least(c.layout)
		m.explainFewer(&c.choice, c.kinds(), c.layout.Nodes-max(c.layout.Racks, 1), first, rule)
		m.provision(c)
		m.reduceShards(c)
	}
}

// findFewest finds the fewest nodes of a bounded candidate by real partition tables. It
// tries numbers that are a step apart.
func (m *maker) findFewest(c *candidate, step int) {
	if c.least == 0 {
		return
	}
	c.done, c.reason = true, ""
	k := m.in.machine(c.kind, m.in.median())
	missed := firstMiss
	best := attempt{short: math.Inf(1)}
	try := func(n int) bool {
		c.layout.Nodes = n
		return m.better(&best, m.attempt(&c.choice, &k, c.kinds, &missed))
	}
	n, found := smallest(c.least, m.most(&c.choice, c.least), step, try)
	if !found {
		m.give(&c.choice, &best)
		return
	}
	c.feasible = c.layout.Nodes == n || try(n) // the last one tried may be another
}

// attempt is the evaluation of one node count. short is its distance from feasibility: the highest
// utilization if that exceeds 1, and otherwise the share of samples that fail. It is 0 or less if
// the attempt is feasible.
type attempt struct {
	nodes    int
	short, p float64
	loads    loads
	// These are set if too many samples fail, and name the most common cause.
	improbable      bool
	state, resource int
}

// inFluid evaluates c's layout with a perfectly even placement and every input at its median.
// losses multiplies the probability of data loss. The results are stored in c.
func (m *maker) inFluid(c *choice, k *machine, losses float64) attempt {
	if judge(m.shapes.fluid(c.layout), losses, &m.base, k, &c.loads); !c.loads.feasible() {
		return m.overLimit(c)
	}
	return attempt{nodes: c.layout.Nodes}
}

// inFluidDraws does the same, and then for the draws.
func (m *maker) inFluidDraws(c *choice, k *machine, kinds func() []machine, losses float64) attempt {
	if a := m.inFluid(c, k, losses); a.short > 0 {
		return a
	}
	p, over := probability(m.shapes.fluid(c.layout), losses, m.draws, kinds(), m.in.req.Probability)
	if c.p = p; p < m.in.req.Probability {
		return m.improbable(c, &over)
	}
	return attempt{nodes: c.layout.Nodes}
}

// attempt evaluates c's layout, first with an even placement and then with the real one, and stores
// the results in c. missed carries over from one node count to the next; see missFactor.
func (m *maker) attempt(c *choice, k *machine, kinds func() []machine, missed *float64) attempt {
	if a := m.inFluid(c, k, *missed); a.short > 0 { // the draws are held against the real tables
		return a
	}
	s := m.shapes.Of(c.layout)
	judge(s, 1, &m.base, k, &c.loads)
	*missed = missFactor(m.shapes.fluid(c.layout), &m.base, k, &c.loads)
	if !c.loads.feasible() {
		return m.overLimit(c)
	}
	var over [numStates][numResources]int
	if c.p, over = probability(s, 1, m.draws, kinds(), m.in.req.Probability); c.p < m.in.req.Probability {
		return m.improbable(c, &over)
	}
	return attempt{nodes: c.layout.Nodes}
}

// overLimit is an attempt that fails at the median of every input.
func (m *maker) overLimit(c *choice) attempt {
	_, _, use := c.loads.worst()
	return attempt{nodes: c.layout.Nodes, short: use, loads: c.loads}
}

// improbable is an attempt that fails in too many draws.
func (m *maker) improbable(c *choice, over *[numStates][numResources]int) attempt {
	a := attempt{nodes: c.layout.Nodes, short: 1 - c.p, p: c.p, loads: c.loads, improbable: true}
	a.state, a.resource = mostOver(over)
	return a
}

// why explains why the closest attempt is not feasible.
func (m *maker) why(c *choice, a *attempt) string {
	none := fmt.Sprintf("no cluster of up to %d nodes is enough", m.in.req.MaxNodes)
	if paid := m.most(c, 0); paid < m.in.req.MaxNodes && paid >= a.nodes {
		none = fmt.Sprintf("the budget pays for %d nodes, which are not enough", paid)
	}
	if a.improbable {
		return fmt.Sprintf("%s; with %s, %s, mostly because of %s%s",
			none, counted(a.nodes), onlyIn(a.p, m.in.req.Probability), resourceWords(a.resource), m.in.when(a.state, a.resource))
	}
	return fmt.Sprintf("%s; with %s, %s", none, counted(a.nodes), m.in.overWords(&a.loads))
}

func mostOver(over *[numStates][numResources]int) (state, resource int) {
	most := -1
	for s := range over {
		for r, n := range over[s] {
			if n > most {
				state, resource, most = s, r, n
			}
		}
	}
	return state, resource
}
