package analysis

import (
	"context"
	"slices"

	"headroom/planner/explain"
	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
	"headroom/planner/topology"
	"headroom/workloads/numeric"
)

// defaultZones is the number of zones of a cluster that must tolerate a zone failure, unless the recommendation has
// more zones.
const defaultZones = 3

// computeTradeOffs sizes the recommended machine type for each common level of redundancy. The sizing ignores the
// budget and the targets for durability and availability, so that the table shows the risk of every level.
// RedundancyTradeOff.MissedRequirements lists the requirements that a level fails.
func computeTradeOffs(ctx context.Context, pl *plan.Planner, best *plan.Candidate) []planfile.RedundancyTradeOff {
	zones := max(best.Layout.Racks, defaultZones)
	chosen := best.Layout.WithNodes(0)
	chosen.Shards = topology.ShardRule{}
	chosen.Witnesses = 0
	levels := []plan.Layout{
		{Copies: 2, Racks: 1, FailNodes: 1}, {Copies: 3, Racks: 1, FailNodes: 1}, {Copies: 3, Racks: 1, FailNodes: 2},
		{Copies: 2, Racks: zones, FailNodes: 1, FailRacks: 1}, {Copies: 3, Racks: zones, FailNodes: 1, FailRacks: 1},
	}
	for i := range levels {
		levels[i].Copies = min(levels[i].Copies, pl.Store.Topology().MaxCopies())
	}
	levels = slices.Compact(levels)

	relaxed := pl.Variant(func(r *requirements.Requirements) {
		r.Targets.Durability = 0
		r.Targets.DowntimePerYear = 0
		r.Budget = requirements.Defaults().Budget
	})
	t := *best.MachineType
	if t.Volume != nil {
		t = t.WithDisk(t.Volume.Disk)
	}

	var others []*plan.Candidate
	for _, l := range levels {
		if l != chosen {
			others = append(others, relaxed.NewCandidate(&t, l))
		}
	}
	plan.ForEachParallel(ctx, others, func(c *plan.Candidate) {
		relaxed.SetLowerBound(c)
		step := c.Layout.NodeIncrement()
		if c.NodesLowerBound > plan.MaxExactSearchNodes { // large partition tables are slow to compute
			relaxed.SetSampledLowerBound(c)
			step = plan.SearchStride(c.NodesLowerBound, step)
		}
		relaxed.FindFewestNodes(c, step)
		relaxed.ProvisionVolume(c)
	})

	// The recommendation keeps its own size, because its search included the targets.
	var rows []planfile.RedundancyTradeOff
	for _, c := range others {
		rows = append(rows, computeTradeOff(pl, c))
	}
	own := computeTradeOff(pl, best)
	own.Chosen = true
	at := slices.Index(levels, chosen)
	if at < 0 {
		at = len(rows)
	}
	return slices.Insert(rows, at, own)
}

func computeTradeOff(pl *plan.Planner, c *plan.Candidate) planfile.RedundancyTradeOff {
	l := c.Layout
	tolerance := explain.FormatTolerance(planfile.FailureTolerance{FailNodes: l.FailNodes, FailRacks: l.FailRacks})
	row := planfile.RedundancyTradeOff{
		ToleranceText: tolerance,
		FailNodes:     l.FailNodes,
		FailRacks:     l.FailRacks,
		Copies:        l.Copies,
		Racks:         l.Racks,
	}
	if !c.Feasible {
		row.Reason = explain.WhyInfeasible(pl, c)
		return row
	}
	row.Nodes, row.Cost = l.Nodes, pl.Bill(c)
	row.MTTDLYears = numeric.FiniteOrNil(c.Loads.MTTDL / plan.SecondsPerYear)
	row.DowntimeSecPerYear = numeric.FiniteOrNil(c.Loads.DowntimeSecPerYear)
	r, zonesKey := pl.Req, "fail-zones"
	if c.MachineType.TrafficPrices() == nil { // outside a cloud, the plan file says racks instead of zones
		zonesKey = "fail-racks"
	}
	add := func(key string, isMissed bool) {
		if isMissed {
			row.MissedRequirements = append(row.MissedRequirements, key)
		}
	}
	add("fail-nodes", l.FailNodes < r.Redundancy.FailNodes)
	add(zonesKey, l.FailRacks < r.Redundancy.FailRacks)
	add("durability-nines", plan.Exceeds(plan.DurabilityUtilization(c.Loads.MTTDL, r.Targets.Durability)))
	add("unavailable-per-year", r.Targets.DowntimePerYear > 0 && plan.Exceeds(c.Loads.DowntimeSecPerYear/r.Targets.DowntimePerYear))
	add(keyBudget, exceedsBudget(r, c.Cluster().USDPerMonth))
	return row
}
