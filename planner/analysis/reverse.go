package analysis

import (
	"cmp"
	"context"
	"fmt"
	"math"

	"headroom/planner/catalog"
	"headroom/planner/explain"
	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
	"headroom/workloads/display"
	"headroom/workloads/numeric"
)

// MaxCapacities computes the capacity of clusters of the machine type named kind, for each node count in sizes. The
// clusters store their records as the recommended cluster of that type does. If copies is 0, MaxCapacities uses
// whichever replication factor of the requirements gives the highest capacity. It uses the requirements' first number of
// racks. It stops early if ctx ends.
func MaxCapacities(ctx context.Context, input plan.Input, kind string, copies int, sizes []int) ([]planfile.Capacity, error) {
	pl, err := plannerForType(ctx, input, kind)
	if err != nil {
		return nil, err
	}
	return capacities(ctx, pl, kind, copies, pl.Req.Redundancy.Racks[0], sizes)
}

func capacities(ctx context.Context, pl *plan.Planner, kind string, copies, racks int, sizes []int) ([]planfile.Capacity, error) {
	t, err := pl.FindType(kind)
	if err != nil {
		return nil, err
	}
	red := pl.Req.Redundancy
	if copies != 0 {
		red.Copies = []int{copies}
	}

	machines := pl.Machines(t)
	var list []planfile.Capacity
	for _, n := range sizes {
		var best planfile.Capacity
		var firstErr error
		for _, copies := range red.Copies {
			l := pl.LayoutOn(t, pl.NewLayout(copies, racks))
			if err := cmp.Or(ctx.Err(), checkCluster(pl, t, l, n)); err != nil {
				firstErr = cmp.Or(firstErr, err)
				continue
			}
			c := clusterCapacity(pl, t, l.WithNodes(n), machines)
			if best.Nodes == 0 || planfile.OrInf(c.MaxCombinedFactor) > planfile.OrInf(best.MaxCombinedFactor) {
				best = c
			}
		}
		if best.Nodes == 0 {
			return nil, firstErr
		}
		list = append(list, best)
	}
	return list, ctx.Err()
}

// checkCluster returns an error if a rule rejects the layout on type t, or does not allow the number of nodes. A service's
// limit on its nodes applies only to l.Nodes, which may be zero.
func checkCluster(pl *plan.Planner, t *catalog.MachineType, l plan.Layout, nodes int) error {
	if l.Copies < 1 || l.Copies > requirements.MaxCopies || l.Racks < 1 {
		return fmt.Errorf("RF %d in %d zones: want a replication factor of 1 to %d and at least one zone",
			l.Copies, l.Racks, requirements.MaxCopies)
	}
	if r := pl.RejectionReason(t, l); r.Rule != "" {
		return fmt.Errorf("%s, RF %d: %s", t.Name, l.Copies, explain.RejectionText(pl, t, l, r))
	}

	first, rule := pl.MinNodes(l)
	if nodes >= first && nodes <= plan.MaxNodes && (nodes%l.Racks == 0 || nodes%l.NodeIncrement() == 0) {
		return nil
	}
	racks := ""
	if l.Racks > 1 {
		racks = fmt.Sprintf(", a multiple of the %d zones", l.Racks)
	}
	return fmt.Errorf("%s: %s: want %d to %d%s (%s)", t.Name, explain.FormatServers(nodes), first, plan.MaxNodes, racks,
		explain.WhyMinNodes(rule, l))
}

// limitPrecision exceeds the relative error of plan.Planner.MaxFeasibleFactor.
const limitPrecision = 1e-4

func clusterCapacity(pl *plan.Planner, t *catalog.MachineType, l plan.Layout, machines plan.Machines) planfile.Capacity {
	s := pl.Shapes.Of(l)
	k := pl.MedianMachine(t)

	// The last two arguments of MaxFeasibleFactor say whether the data and the rates grow: 1 for yes, and 0 for no.
	maxCombined := pl.MaxFeasibleFactor(s, &k, machines, 1, 1)
	out := planfile.Capacity{
		Type:               t.Name,
		Nodes:              l.Nodes,
		Copies:             l.Copies,
		Racks:              l.Racks,
		USDPerHour:         numeric.FiniteOrNil(float64(l.Nodes) * t.USDPerHour),
		MaxRateFactor:      numeric.FiniteOrNil(pl.MaxFeasibleFactor(s, &k, machines, 0, 1)),
		MaxDataFactor:      numeric.FiniteOrNil(pl.MaxFeasibleFactor(s, &k, machines, 1, 0)),
		MaxCombinedFactor:  numeric.FiniteOrNil(maxCombined),
		PartitionImbalance: s.States[planfile.Healthy].StoredShare * float64(l.Nodes) / float64(l.Copies),
	}
	out.RecordStorage = recordStorage(pl, t)
	out.UnavailableAtRFFailures = s.NumLostPartitions()
	if shards := len(s.Placement); shards > 0 {
		out.Note = display.Plural(shards, "shard")
	}

	// The other results are at the largest load or, without a positive and finite one, at the stated load.
	isLimit := !math.IsInf(maxCombined, 1) && maxCombined > 0
	factor := 1.0
	if isLimit {
		factor = maxCombined
	}
	d := pl.MedianDemand.Scaled(factor, factor)
	var loads plan.Loads
	plan.Evaluate(s, 1, &d, &k, &loads)
	state, resource, use := loads.Worst()
	if isLimit && use < 1-limitPrecision { // nothing is at its limit at the medians, so take the bottleneck from the samples
		state, resource = pl.LikeliestOverload(s, machines, maxCombined*(1+limitPrecision))
		use = loads.Utilization[state][resource]
	}

	out.Bottleneck = &planfile.Bottleneck{State: state.Key(), Resource: resource.Key(), Utilisation: numeric.FiniteOrNil(use)}
	out.Records = d.Records
	out.ReadsPerSec = d.Reads
	out.WritesPerSec = d.Writes - d.Renewals
	out.MTTDLYears = numeric.FiniteOrNil(loads.MTTDL / plan.SecondsPerYear)
	if pl.Replicates() {
		out.RebuildSec = numeric.FiniteOrNil(loads.RebuildSec[planfile.RollingRestart])
	}

	// There is one note, and the last that applies matters most.
	if t.Volume != nil {
		out.Note = "with the largest volume that the server can use, " + explain.DescribeVolume(t.Volume) + ", which is not in the price"
	}
	if limit := pl.Store.Traits().Limits.Nodes; limit > 0 && l.Nodes > limit {
		out.Note = fmt.Sprintf("theoretical: a %s cluster has at most %d servers", pl.Store.ID().Title(), limit)
	}
	if limit := pl.NodeLimit(t, l.Copies); l.Nodes > limit {
		out.Note = fmt.Sprintf("theoretical: %s allows %d servers in a cluster", t.Service, limit)
	}
	return out
}
