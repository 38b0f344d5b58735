package verify

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"headroom/planner/catalog"
	"headroom/planner/explain"
	"headroom/planner/internal/rig"
	"headroom/planner/model"
	"headroom/planner/plan"
	"headroom/planner/planfile"
)

// isPlannedType reports whether name is a spelling of the planned machine type.
func (v *verifier) isPlannedType(name string) bool { return catalog.SameName(name, v.plannedType()) }

// plannedType returns the planned machine type without its network disk.
func (v *verifier) plannedType() string {
	return (&catalog.MachineType{Name: v.recommended.Type, Volume: v.recommended.Volume}).MachineName()
}

// setTestMachine records the machine on which the tests run.
func (v *verifier) setTestMachine(m rig.Machine) {
	v.machineMismatch = v.machineDifference(m)
	host := v.evaluator.Model.Host
	if v.machineMismatch != "" && host.Type != v.plannedType() && host.CPU != "" && host.CPU == m.CPU && host.Cores == m.Cores {
		v.evaluator.UseMeasuredMachine()
		v.isScaledFromHere = true
	}
}

// maxSlowdown bounds the CPU time that a slow machine can excuse, because the reference load runs only in the closed loop.
const maxSlowdown = 1.5

// slowdownIn returns the factor by which the reference load shows the machine to be slower than the model assumes, from 1 to
// maxSlowdown. A slow moment says nothing about another server type, but a plan for this one must hold in it. On a device, the
// core may mostly sleep, which slows the reference load by itself.
func (v *verifier) slowdownIn(r *loadRuns) float64 {
	host, m := &v.evaluator.Model.Host, r.closedLoop
	now, then := m.Reference.ComputeUS*m.Reference.KernelUS, host.ReferenceComputeUS*host.ReferenceKernelUS
	if !v.isScaledFromHere || then == 0 || r.onDevice {
		return 1
	}
	return min(max(math.Sqrt(now/then), 1), maxSlowdown)
}

// machineDifference says how the test machine differs from the planned type. It returns "" if the machine counts as
// that type. For that, the machine must have as many cores, and must either be declared as that type or be the machine
// that the model was measured on.
func (v *verifier) machineDifference(m rig.Machine) string {
	host := v.evaluator.Model.Host
	planned := v.plannedType()
	stated := cmp.Or(v.Type, m.Type)

	isPlannedCPUKnown := host.Type == planned && host.CPU != ""
	isMeasuredMachine := stated == "" && isPlannedCPUKnown && host.CPU == m.CPU
	isSameType := v.isPlannedType(stated) || isMeasuredMachine
	if isSameType && !m.Heterogeneous && float64(m.Cores) == v.evaluator.Demand.VCPU {
		return ""
	}

	text := fmt.Sprintf("the tests ran on %d cores of %s, not on ", m.Cores, cmp.Or(m.CPU, "an unknown processor"))
	if m.Heterogeneous {
		text = "the tests ran on hosts of several kinds, not on "
	}
	if isPlannedCPUKnown {
		return text + fmt.Sprintf("the planned %s with %g cores of %s", planned, v.evaluator.Demand.VCPU, host.CPU)
	}
	return text + planned
}

// recordScope records in f which parts of the plan a measured cost confirms, and whether later plans must use the cost.
func (v *verifier) recordScope(f *finding, c *measuredCost, correction plan.Correction) {
	// A rate, or a cost that depends on the processor, confirms the plan only on the planned machine type.
	f.whyUnconfirmed = c.whyUnconfirmed
	if c.higherIsBetter || c.dependsOnProcessor {
		f.whyUnconfirmed = cmp.Or(c.whyUnconfirmed, v.machineMismatch)
	}
	if f.verdict == planfile.Confirmed && f.whyUnconfirmed != "" {
		f.verdict = planfile.Consistent
	}

	if c.ratio() <= c.agreementRatio() {
		switch {
		case c.hasCollections:
			f.confirmedMeasurement = c.name + " with typical collections"
		case c.dependsOnProcessor && f.whyUnconfirmed != "":
			f.confirmedMeasurement = c.name + " under the test's conditions"
		case f.whyUnconfirmed == "" || !c.higherIsBetter:
			f.confirmedMeasurement = c.name
		}
		return
	}

	// The cost is higher than planned. Later plans use it, unless the test machine may have caused it.
	isDoubtful := c.whyUnreliable != "" || c.disturbance != ""
	if isDoubtful && f.verdict != planfile.Refuted {
		f.isDiscarded = true
		return
	}

	// The plan's error includes the drift of the machine. Adding a slow moment to the cost would count that twice.
	isAllowedFor := c.ratio() <= 1+c.plannedError && v.evaluator.Utilization(correction, planResourcesOf(c.resource)...) <= 1
	if isAllowedFor {
		return
	}

	f.raiseModelCost = c.raiseModelCost
	if f.raiseModelCost == nil {
		f.raiseModelCost = func(m *model.Model) { raiseCosts(m, correction) }
	}
}

// recordOverallScope records in v.result the measurements that were confirmed and the reasons why the capacity was
// not. Any such reason lowers a Confirmed outcome to Consistent.
func (v *verifier) recordOverallScope(findings []finding) {
	result := v.result
	addOnce(&result.UnconfirmedReasons, v.machineMismatch)
	for _, check := range result.Checks {
		limitsCapacity := check.Bottleneck && check.Resource != resourceRedundancy
		for _, f := range findings {
			if f.resource != check.Resource || check.Verdict == planfile.Refuted {
				continue
			}
			addOnce(&result.Confirmed, f.confirmedMeasurement)
			if limitsCapacity || check.Resource == resourceCPU {
				addOnce(&result.UnconfirmedReasons, f.whyUnconfirmed)
			}
		}
		if check.Resource == resourceCPU && check.Verdict == planfile.NotChecked {
			addOnce(&result.UnconfirmedReasons, "the CPU was not checked")
		}
	}

	// The text of a refuted plan names only the checks that refute it.
	if result.Outcome == planfile.Refuted {
		return
	}
	if len(result.UnconfirmedReasons) > 0 {
		result.Outcome = planfile.Weakest(result.Outcome, planfile.Consistent)
		result.Text += ". The capacity is extrapolated: " + strings.Join(result.UnconfirmedReasons, "; ")
	}
	if len(result.Confirmed) > 0 {
		result.Text += ". Confirmed: " + strings.Join(result.Confirmed, ", ")
	}
	if text := explain.CostsText(result.HigherThanPlanned()); text != "" {
		result.Text += ". Worse than planned: " + text
	}
}

// addOnce appends text to a list, unless it is empty or listed already.
func addOnce(list *[]string, text string) {
	if text != "" && !slices.Contains(*list, text) {
		*list = append(*list, text)
	}
}
