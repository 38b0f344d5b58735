package analysis

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"

	"headroom/planner/catalog"
	"headroom/planner/explain"
	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
	"headroom/planner/store"
	"headroom/workloads/numeric"
)

// maxReplacementSteps is the largest number of steps that are evaluated for adding machines, and again for
// removing them.
const maxReplacementSteps = 12

// PlanReplacement computes a cluster's capacity at each step of replacing its machines. All new machines are added before the
// old ones are removed. If to is zero, it is the recommendation, and the result is nil if there is none. The shards of a
// store.Sharder are moved explicitly, so only its old and its new cluster are evaluated.
func PlanReplacement(ctx context.Context, input plan.Input, from, to planfile.Machines) (*planfile.Replacement, error) {
	input.ShareShapes()
	today := &input.CloneRequirements().CurrentCluster
	today.Type = cmp.Or(today.Type, from.Type) // the new machines must be on the cloud of the old ones
	rank := (&ranking{onlyClusters: true}).of(ctx, input)
	err := rank.err
	if err != nil {
		return nil, err
	}

	best := rank.best()
	pl, red := best.planner, best.planner.Req.Redundancy
	if to.Nodes > 0 {
		pl, err = plannerForType(ctx, input, to.Type)
	} else if !best.RuledOut {
		to = planfile.Machines{Nodes: best.Nodes, Type: best.Type}
		red.Copies = []int{best.Copies}
		red.Racks = []int{best.Racks}
	} else {
		return nil, ctx.Err()
	}

	// The old servers become today's cluster, whose price and measurements apply only to its own type.
	if today.Type != from.Type {
		*today = requirements.CurrentCluster{Type: from.Type}
	}
	today.USDPerHour *= float64(from.Nodes) / float64(cmp.Or(today.Servers, from.Nodes))
	today.Servers, today.Store = from.Nodes, best.planner.Store.ID()
	old, oldErr := plannerForType(ctx, input, from.Type)
	if err := cmp.Or(err, oldErr); err != nil {
		return nil, err
	}
	if pl == best.planner && best.LacksMargin { // the cluster is kept without some margins
		old = pl
	}

	layout, sides, err := chooseReplacementLayout([2]*plan.Planner{old, pl}, &red, from, to)
	if err != nil {
		return nil, err
	}
	r := &planfile.Replacement{From: from, To: to, Store: pl.Store.ID(), RecordStorage: recordStorage(pl, sides[1].machineType)}
	for _, n := range nodeCountSteps(to.Nodes, layout.Racks) {
		r.Steps = append(r.Steps, &planfile.MixedCluster{Old: from.Nodes, New: n})
	}
	for _, n := range slices.Backward(nodeCountSteps(from.Nodes, layout.Racks)) {
		if n < from.Nodes {
			r.Steps = append(r.Steps, &planfile.MixedCluster{Old: n, New: to.Nodes})
		}
	}
	if _, ok := pl.Store.(store.Sharder); ok {
		r.Steps = []*planfile.MixedCluster{r.Steps[0], r.Steps[len(r.Steps)-1]}
	}

	plan.ForEachParallel(ctx, r.Steps, func(x *planfile.MixedCluster) { evaluateMixedCluster(x, layout, sides) })
	r.Text = explain.ReplacementSteps(r)
	return r, ctx.Err()
}

// chooseReplacementLayout returns both machine types, and the layout whose replication factor gives the new machines
// the highest capacity. In planners and sides, element 0 is for the old machines and element 1 for the new ones.
func chooseReplacementLayout(
	planners [2]*plan.Planner, red *requirements.Redundancy, from, to planfile.Machines,
) (best plan.Layout, sides *[2]sampledType, err error) {
	if from.Nodes+to.Nodes > plan.MaxNodes {
		return best, nil, fmt.Errorf("%d old and %d new servers exceed the limit of %d", from.Nodes, to.Nodes, plan.MaxNodes)
	}

	bestCapacity := math.Inf(-1)
	for _, copies := range red.Copies {
		l := plan.Layout{Copies: copies, Racks: red.Racks[0], FailNodes: red.FailNodes, FailRacks: red.FailRacks}
		both, why := oldAndNewMachines(planners, from, to, l)
		if why != nil {
			err = cmp.Or(err, why)
			continue
		}
		allNew := planfile.MixedCluster{New: to.Nodes}
		evaluateMixedCluster(&allNew, l, both)
		if planfile.OrInf(allNew.CapacityFactor) > bestCapacity {
			best, sides, bestCapacity = l, both, planfile.OrInf(allNew.CapacityFactor)
		}
	}

	if sides != nil {
		err = nil
	}
	return best, sides, err
}

func oldAndNewMachines(planners [2]*plan.Planner, from, to planfile.Machines, l plan.Layout) (*[2]sampledType, error) {
	var both [2]sampledType
	for i, x := range []planfile.Machines{from, to} {
		pl := planners[i]
		t, err := pl.FindType(x.Type)
		if err != nil {
			return nil, err
		}
		if err := checkCluster(pl, t, pl.LayoutOn(t, l).WithNodes(x.Nodes), x.Nodes); err != nil {
			return nil, err
		}
		both[i] = sampledType{pl, t, pl.Machines(t)}
	}
	return &both, nil
}

// sampledType is the old or the new machine type, with its planner and its machine in every sample.
type sampledType struct {
	planner         *plan.Planner
	machineType     *catalog.MachineType
	sampledMachines plan.Machines
}

// nodeCountSteps returns node counts from 0 to n in at most maxReplacementSteps steps. The step size is a multiple of racks.
func nodeCountSteps(n, racks int) (counts []int) {
	stridePerRack := (n + racks*maxReplacementSteps - 1) / (racks * maxReplacementSteps) // rounded up
	stride := max(stridePerRack, 1) * racks
	for i := 0; i < n; i += stride {
		counts = append(counts, i)
	}
	return append(counts, n)
}

// evaluateMixedCluster sets the capacity and the price of a mixture of old and new machines.
func evaluateMixedCluster(mix *planfile.MixedCluster, l plan.Layout, sides *[2]sampledType) {
	l.Nodes = mix.Old + mix.New
	lowest, usd := math.Inf(1), 0.0
	for i, n := range [2]int{mix.Old, mix.New} {
		if n == 0 {
			continue
		}
		pl, t := sides[i].planner, sides[i].machineType
		s, k := pl.Shapes.Of(pl.LayoutOn(t, l)), pl.MedianMachine(t)
		usd += float64(n) * t.USDPerHour
		if capacity := pl.MaxFeasibleFactor(s, &k, sides[i].sampledMachines, 1, 1); capacity < lowest || mix.BottleneckType == "" {
			lowest, mix.BottleneckType = capacity, t.Name
		}
	}
	mix.CapacityFactor, mix.USDPerHour = numeric.FiniteOrNil(lowest), numeric.FiniteOrNil(usd)
}
