package analysis

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"sync"

	"headroom/planner/catalog"
	"headroom/planner/explain"
	"headroom/planner/plan"
	"headroom/planner/planfile"
)

// maxMixtureSteps is the largest number of steps that are evaluated for adding machines, and again for
// removing them.
const maxMixtureSteps = 12

// Replace computes a cluster's capacity at each step of replacing its machines. All new machines
// are added before the old ones are removed.
func Replace(ctx context.Context, input plan.Input, from, to planfile.Machines) (*planfile.Replacement, error) {
	pl, err := plan.New(input)
	if err != nil {
		return nil, err
	}
	r := &planfile.Replacement{From: from, To: to}
	layout, sides, err := chooseReplacementLayout(pl, from, to)
	if err != nil {
		return nil, err
	}
	r.RecordStorage = recordStorage(pl, sides[1].machineType)
	for n := range nodeCountSteps(to.Nodes, layout.Racks) {
		r.Steps = append(r.Steps, &planfile.Mixture{Old: from.Nodes, New: n})
	}
	var leaving []*planfile.Mixture
	for n := range nodeCountSteps(from.Nodes, layout.Racks) {
		leaving = append(leaving, &planfile.Mixture{Old: n, New: to.Nodes})
	}
	slices.Reverse(leaving)
	r.Steps = append(r.Steps, leaving[1:]...)
	plan.Each(ctx, r.Steps, func(x *planfile.Mixture) { evaluateMixture(pl, x, layout, sides) })
	r.Text = explain.ReplacementSteps(r)
	return r, ctx.Err()
}

// chooseReplacementLayout returns both machine types, and the layout whose replication factor gives the new
// machines the highest capacity.
func chooseReplacementLayout(pl *plan.Planner, from, to planfile.Machines) (best plan.Layout, sides *[2]sampledType, err error) {
	red := &pl.Req.Redundancy
	if from.Nodes+to.Nodes > plan.MaxNodes {
		return best, nil, fmt.Errorf("%d old and %d new nodes exceed the limit of %d", from.Nodes, to.Nodes, plan.MaxNodes)
	}
	takes := -1.0
	for _, copies := range red.Copies {
		l := plan.Layout{Copies: copies, Racks: red.Racks[0], FailNodes: red.FailNodes, FailRacks: red.FailRacks}
		both, why := oldAndNewMachines(pl, from, to, l)
		if why != nil {
			err = cmp.Or(err, why)
			continue
		}
		x := planfile.Mixture{New: to.Nodes}
		evaluateMixture(pl, &x, l, both)
		if planfile.OrInf(x.Times) > takes {
			best, sides, takes = l, both, planfile.OrInf(x.Times)
		}
	}
	if sides != nil {
		err = nil
	}
	return best, sides, err
}

func oldAndNewMachines(pl *plan.Planner, from, to planfile.Machines, l plan.Layout) (*[2]sampledType, error) {
	var both [2]sampledType
	for i, x := range []planfile.Machines{from, to} {
		if first, rule := pl.MinNodes(l); x.Nodes < first || x.Nodes%l.Racks != 0 {
			return nil, fmt.Errorf("%d x %s: at least %d nodes are needed (%s)", x.Nodes, x.Type, first, explain.Minimum(rule, l))
		}
		var err error
		if both[i], err = newSampledType(pl, x.Type, l); err != nil {
			return nil, err
		}
	}
	return &both, nil
}

// sampledType is the old or the new machine type, with its machine in every sample.
type sampledType struct {
	machineType     *catalog.Type
	sampledMachines func() []plan.Machine
}

func newSampledType(pl *plan.Planner, name string, l plan.Layout) (sampledType, error) {
	t, err := pl.FindType(name)
	if err != nil {
		return sampledType{}, err
	}
	if r := pl.Reject(t, l); r.Rule != "" {
		return sampledType{}, fmt.Errorf("%s: %s", t.Name, explain.Rejection(pl, t, l, r))
	}
	return sampledType{t, sync.OnceValue(func() []plan.Machine { return pl.Machines(t, pl.Samples) })}, nil
}

// nodeCountSteps yields node counts from 0 to n in at most maxMixtureSteps steps. The step size is a multiple of racks.
func nodeCountSteps(n, racks int) func(yield func(int) bool) {
	stride := max((n+racks*maxMixtureSteps-1)/(racks*maxMixtureSteps), 1) * racks
	return func(yield func(int) bool) {
		for i := 0; i < n; i += stride {
			if !yield(i) {
				return
			}
		}
		yield(n)
	}
}

// evaluateMixture sets the capacity and the price of a mixture of old and new machines.
func evaluateMixture(pl *plan.Planner, x *planfile.Mixture, l plan.Layout, sides *[2]sampledType) {
	l.Nodes = x.Old + x.New
	s, lowest, usd := pl.Shapes.Of(l), math.Inf(1), 0.0
	for i, n := range [2]int{x.Old, x.New} {
		if n == 0 {
			continue
		}
		t := sides[i].machineType
		k := pl.MedianMachine(t)
		usd += float64(n) * t.USDPerHour
		if v := pl.LargestFactor(s, &k, sides[i].sampledMachines(), 1, 1); v < lowest || x.Binds == "" {
			lowest, x.Binds = v, t.Name
		}
	}
	x.Times, x.USDPerHour = planfile.Finite(lowest), planfile.Finite(usd)
}
