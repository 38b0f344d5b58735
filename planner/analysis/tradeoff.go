package analysis

import (
	"context"
	"slices"
	"strings"

	"headroom/planner/explain"
	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
)

// defaultZones is the number of zones of a cluster that must tolerate a zone failure, unless the recommendation has
// more zones.
const defaultZones = 3

// computeTradeOffs sizes the recommended machine type for each common level of redundancy. The sizing ignores the
// budget and the targets for durability and availability, so that the table shows the risk of every level.
// TradeOff.Misses lists the requirements that a level fails.
func computeTradeOffs(ctx context.Context, pl *plan.Planner, best *plan.Choice) []planfile.TradeOff {
	zones := max(best.Layout.Racks, defaultZones)
	chosen := plan.Layout{
		Copies:    best.Layout.Copies,
		Racks:     best.Layout.Racks,
		FailNodes: best.Layout.FailNodes,
		FailRacks: best.Layout.FailRacks,
	}
	levels := []plan.Layout{
		{Copies: 2, Racks: 1, FailNodes: 1}, {Copies: 3, Racks: 1, FailNodes: 1}, {Copies: 3, Racks: 1, FailNodes: 2},
		{Copies: 2, Racks: zones, FailNodes: 1, FailRacks: 1}, {Copies: 3, Racks: zones, FailNodes: 1, FailRacks: 1},
	}
	for i := range levels {
		levels[i].Copies = min(levels[i].Copies, pl.Store.Topology().MaxCopies())
	}
	levels = slices.Compact(levels)
	w := pl.Variant(func(r *requirements.Requirements) {
		r.Targets.Durability, r.Targets.Unavailable, r.Budget = 0, 0, requirements.Defaults().Budget
	})
	t := *best.Kind
	if t.Volume != nil {
		t = t.WithDisk(t.Volume.Disk)
	}
	var others []*plan.Candidate
	for _, l := range levels {
		if l != chosen {
			others = append(others, w.NewCandidate(&t, l))
		}
	}
	plan.Each(ctx, others, func(c *plan.Candidate) {
		w.Bound(c)
		step := c.Layout.Step()
		if c.Least > plan.ExactUpTo { // large partition tables are slow to compute
			w.BoundSampled(c)
			step = plan.Stride(c.Least, step)
		}
		w.FindFewest(c, step)
		w.Provision(c)
	})
	var rows []planfile.TradeOff
	for _, c := range others {
		rows = append(rows, computeTradeOff(pl, &c.Choice))
	}
	own := computeTradeOff(pl, best)
	own.Chosen = true
	at := slices.Index(levels, chosen)
	if at < 0 {
		at = len(rows)
	}
	return slices.Insert(rows, at, own)
}

func computeTradeOff(pl *plan.Planner, c *plan.Choice) planfile.TradeOff {
	l := c.Layout
	row := planfile.TradeOff{
		// The file keeps the released spelling of the label. See explain.Reword.
		Tolerates: strings.Replace(explain.Survives(planfile.Tolerance{FailNodes: l.FailNodes, FailRacks: l.FailRacks}), "server", "node", 1),
		FailNodes: l.FailNodes,
		FailRacks: l.FailRacks,
		Copies:    l.Copies,
		Racks:     l.Racks,
	}
	if !c.Feasible {
		row.Reason = explain.Reason(pl, c)
		return row
	}
	row.Nodes, row.Cost = l.Nodes, pl.Bill(c)
	row.MTTDLYears = planfile.Finite(c.Loads.MTTDL / plan.SecondsPerYear)
	row.Unavailable = planfile.Finite(c.Loads.Down)
	r, zonesKey := pl.Req, "fail-zones"
	if c.Kind.Traffic() == nil { // outside a cloud, the plan file says racks instead of zones
		zonesKey = "fail-racks"
	}
	for _, check := range []struct {
		key    string
		missed bool
	}{
		{"fail-nodes", l.FailNodes < r.Redundancy.FailNodes},
		{zonesKey, l.FailRacks < r.Redundancy.FailRacks},
		{"durability-nines", plan.DurabilityUse(c.Loads.MTTDL, r.Targets.Durability) > 1+plan.Tolerance},
		{"unavailable-per-year", r.Targets.Unavailable > 0 && c.Loads.Down > r.Targets.Unavailable*(1+plan.Tolerance)},
		{"budget-usd-per-hour", pl.Base.Budget > 0 && c.Total() > pl.Base.Budget*(1+plan.Tolerance)},
	} {
		if check.missed {
			row.Misses = append(row.Misses, check.key)
		}
	}
	return row
}
