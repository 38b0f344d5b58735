package plan

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"sync"

	"headroom/planner/requirements"
)

// Quarter describes the cluster after another quarter of growth, with the cheapest step if it is
// too small. The next quarter starts from the cluster after that step.
type Quarter struct {
	Months  float64 `json:"months"`         // from now
	Records float64 `json:"records_times"`  // as many as now, at the median
	PBefore float64 `json:"p_feasible"`     // that no step is needed
	Step    string  `json:"step,omitempty"` // in words; empty: none is needed
	Cluster         // after the step; without nodes nothing does, and no quarter follows
}

// Change is the step in words, "none" if none is needed.
func (q *Quarter) Change() string { return cmp.Or(q.Step, "none") }

// Then describes the cluster after the step, or returns "none" if no cluster is enough.
func (q *Quarter) Then() string {
	if q.Nodes == 0 {
		return "none"
	}
	return fmt.Sprintf("%d x %s", q.Nodes, q.Type)
}

const (
	quarters      = 8
	quarterMonths = 3
	// rivals is the number of machine types that may replace the recommended one. They are the
	// cheapest for the current load, because growth raises all costs alike.
	rivals = 12
	// worthMoving is the highest cost of a replacement, relative to adding machines of the same
	// type. A smaller saving is not worth the risk of replacing a cluster.
	worthMoving = 0.9
)

// growth follows the recommended cluster for some quarters beyond the planning horizon. It returns
// nil without growth.
func (m *maker) growth(ctx context.Context, choices []choice) []Quarter {
	if !m.in.req.Grows() {
		return nil
	}
	list := m.rivals(choices)
	at, today := list[0], m.in.resolve(m.in.pick(m.in.median()), 0)
	var all []Quarter
	for i := 1; i <= quarters && ctx.Err() == nil; i++ {
		months := m.in.req.Horizon + float64(i*quarterMonths)
		w := m.without(&lever{require: func(r *requirements.Requirements) { r.Horizon = months }})
		q := Quarter{Months: months, Records: w.base.records / today.records}
		for _, c := range list {
			w.priceTraffic(&c.choice, &w.base.grown)
		}
		q.PBefore, _ = probability(m.shapes.Of(at.layout), 1, w.draws, at.kinds(), 0)
		if !w.enough(at, at.layout.Nodes) {
			at, q.Step = w.step(ctx, at, list)
		}
		if at == nil {
			return append(all, q)
		}
		q.Cluster = at.cluster()
		all = append(all, q)
	}
	return all
}

// rivals returns the recommendation and the cheapest layout of each other type of its provider.
func (m *maker) rivals(choices []choice) []*candidate {
	var list []*candidate
	for i := range choices {
		c := &candidate{choice: choices[i]}
		c.layout = c.layout.resharded()
		known := slices.ContainsFunc(list, func(o *candidate) bool { return o.kind.Name == c.kind.Name })
		if !c.feasible || known || c.kind.Provider != choices[0].kind.Provider {
			continue
		}
		c.kinds = sync.OnceValue(func() []machine { return m.in.machines(c.kind, m.draws) })
		if list = append(list, c); len(list) == rivals {
			break
		}
	}
	return list
}

// enough reports whether c is feasible with the given node count, which it stores in c.
func (m *maker) enough(c *candidate, nodes int) bool {
	c.layout.Nodes = nodes
	k, missed := m.in.machine(c.kind, m.in.median()), firstMiss
	return m.attempt(&c.choice, &k, c.kinds, &missed).short <= 0
}

// step finds the cheapest feasible cluster when at has become too small, and describes the change.
// It returns nil if there is none.
func (m *maker) step(ctx context.Context, at *candidate, list []*candidate) (next *candidate, text string) {
	had, most := at.layout.Nodes, math.Inf(1)
	if m.extend(at, most); at.feasible {
		most = worthMoving*dear(finite(at.total()-at.traffic)) + at.traffic
	}
	others := slices.DeleteFunc(slices.Clone(list), func(c *candidate) bool { return c == at })
	each(ctx, others, func(c *candidate) { m.extend(c, most) })
	for _, c := range others {
		if c.feasible && c.total() < most {
			next, most = c, c.total()
		}
	}
	more := "add " + counted(at.layout.Nodes-had)
	switch {
	case next == nil && at.feasible:
		return at, more
	case next == nil:
		return nil, fmt.Sprintf("no cluster is enough; plan with horizon-months=%.0f lists the changes that would help", m.in.req.Horizon)
	}
	text = fmt.Sprintf("replace the cluster with %d x %s", next.layout.Nodes, next.kind.Name)
	if at.feasible {
		text += fmt.Sprintf(" (the alternative, %s, costs %s)", more, monthly(at.total()))
	}
	return next, text
}

// extend finds the fewest nodes with which c is feasible within the given dollars per hour. It
// starts from the previous node count, because growth never needs fewer, and keeps that count if it
// finds none.
func (m *maker) extend(c *candidate, dollars float64) {
	before := c.layout.Nodes
	last := m.most(&c.choice, before)
	if most := max(dollars-c.traffic, 0) / c.nodePrice(); most < float64(last) {
		last = int(most)
	}
	k, step := m.in.machine(c.kind, m.in.median()), max(c.layout.Racks, 1)
	n, found := smallest(before, last, step, func(n int) bool {
		c.layout.Nodes = n
		return m.inFluidDraws(&c.choice, &k, c.kinds, firstMiss).short <= 0
	})
	if found {
		n, found = smallest(n, last, step, func(n int) bool { return m.enough(c, n) })
	}
	if c.feasible = found; !found {
		n = before
	}
	c.layout.Nodes = n
}

// GrowthText states when the cluster becomes too small, and the next step. It is empty without
// growth.
func (p *Plan) GrowthText() string {
	if len(p.Growth) == 0 {
		return ""
	}
	for i := range p.Growth {
		q := &p.Growth[i]
		if q.Step == "" {
			continue
		}
		text := fmt.Sprintf("At the stated growth, the cluster must be extended within %.0f months. The cheapest step: %s", q.Months, q.Step)
		if q.USDPerMonth != nil {
			text += fmt.Sprintf(", $%s a month in total", thousands(*q.USDPerMonth))
		}
		return text
	}
	return fmt.Sprintf("At the stated growth, the cluster is large enough for at least %.0f months", p.Growth[len(p.Growth)-1].Months)
}
