package explain

import (
	"fmt"
	"slices"

	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/workloads/display"
)

// ReplacementSteps lists the steps of the replacement in order.
func ReplacementSteps(r *planfile.Replacement) []string {
	last := r.Steps[len(r.Steps)-1]
	if !last.CarriesLoad() {
		return []string{fmt.Sprintf("%d x %s are too few: they can carry %s of the load. headroom-planner plan computes the required number.",
			r.To.Nodes, r.To.Type, display.Percent(*last.CapacityFactor))}
	}
	var list []string
	if !r.Steps[0].CarriesLoad() {
		list = append(list, fmt.Sprintf("%d x %s are already too few: they can carry %s of the load.",
			r.From.Nodes, r.From.Type, display.Percent(*r.Steps[0].CapacityFactor)))
	}
	if len(r.Steps) == 2 {
		return append(list, fmt.Sprintf("Add the %d x %s, move the shards and their replicas to them, then remove the %d x %s. "+
			"The states in between are not checked.", r.To.Nodes, r.To.Type, r.From.Nodes, r.From.Type))
	}
	list = append(list, adviceToAddMachines(r))
	left := r.From.Nodes // the fewest old machines that can remain
	for _, x := range r.Steps {
		if x.New == r.To.Nodes && x.Old > 0 && x.CarriesLoad() {
			left = min(left, x.Old)
		} else if x.New == r.To.Nodes && x.Old > 0 {
			break
		}
	}
	together := slices.ContainsFunc(r.Steps,
		func(x *planfile.MixedCluster) bool { return x.New == r.To.Nodes && x.Old > 0 && !x.CarriesLoad() })
	switch {
	case !together:
		list = append(list, fmt.Sprintf("Quiesce and stop the %d x %s one at a time. The remaining servers carry the load at every step.",
			r.From.Nodes, r.From.Type))
	case left == r.From.Nodes:
		list = append(list, fmt.Sprintf("Quiesce all %d x %s together, then stop them. In a smaller cluster they would be overloaded.",
			r.From.Nodes, r.From.Type))
	default:
		list = append(list, fmt.Sprintf("Quiesce and stop the %s one at a time until %d are left.", r.From.Type, left),
			fmt.Sprintf("Quiesce these %d together, then stop them. In a smaller cluster they would be overloaded.", left))
	}
	return list
}

// adviceToAddMachines describes how to add the new machines. If adding only a few would overload them, enough of
// them must start together.
func adviceToAddMachines(r *planfile.Replacement) string {
	minCapacity := min(1-plan.UtilizationEpsilon, planfile.OrInf(r.Steps[0].CapacityFactor))
	together := 0 // the new machines that must start at once
	for i, x := range r.Steps[1:] {
		if x.New < r.To.Nodes && x.Old == r.From.Nodes && planfile.OrInf(x.CapacityFactor) < minCapacity {
			together = r.Steps[i+2].New
		}
	}
	switch together {
	case 0:
		return fmt.Sprintf("Add the %d x %s one at a time.", r.To.Nodes, r.To.Type)
	case r.To.Nodes:
		return fmt.Sprintf("Start all %d x %s together, because fewer of them would be overloaded.", together, r.To.Type)
	}
	return fmt.Sprintf("Start %d x %s together, because fewer of them would be overloaded. Add the other %d one at a time.",
		together, r.To.Type, r.To.Nodes-together)
}
