package verify

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"headroom/planner/model"
	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/workloads/display"
	"headroom/workloads/numeric"
)

// The resources that get a verdict, as Check.Resource and Config.OnlyResources name them.
const (
	resourceCPU         = "cpu"
	resourceMemory      = "memory"
	resourceNetwork     = "network"
	resourceTraffic     = "traffic"
	resourceDeviceSpace = "device_bytes"
	resourceDeviceIO    = "device_io"
	resourceEndurance   = "endurance"
	resourceLatency     = "latency"
	resourceRebuild     = "rebuild"
	resourceFailover    = "failover"
	resourceRedundancy  = "redundancy"
)

// resource describes one row of the verification's result, which gets one verdict.
type resource struct {
	key, name     string
	planResources []planfile.Resource // the resources of the plan that the row's verdict covers
}

var resources = []resource{
	resourceRow(resourceCPU, planfile.CPU),
	{resourceMemory, planfile.Memory.Name(),
		[]planfile.Resource{planfile.IndexMemory, planfile.Memory, planfile.ShardSize, planfile.NamespaceSize}},
	resourceRow(resourceNetwork, planfile.Network),
	{resourceTraffic, "traffic", nil},
	resourceRow(resourceDeviceSpace, planfile.DeviceBytes),
	{resourceDeviceIO, "device I/O", []planfile.Resource{planfile.DeviceIOPS, planfile.DeviceBandwidth}},
	resourceRow(resourceEndurance, planfile.Endurance),
	{resourceLatency, "latency", []planfile.Resource{planfile.ReadLatency, planfile.WriteLatency}},
	{resourceRebuild, "rebuild", []planfile.Resource{planfile.Migration, planfile.Durability}},
	{resourceFailover, "failover", []planfile.Resource{planfile.Availability}},
	resourceRow(resourceRedundancy, planfile.Redundancy),
}

// resourceRow returns a row that covers one resource of the plan, under that resource's name.
func resourceRow(key string, r planfile.Resource) resource {
	return resource{key, r.Name(), []planfile.Resource{r}}
}

// covers reports whether the row covers the resource that a plan file calls name.
func (r resource) covers(name string) bool {
	return slices.Contains(r.planResources, planfile.ParseResource(name))
}

// Resources lists the names that Config.OnlyResources accepts.
func Resources() []string {
	var list []string
	for _, r := range resources {
		list = append(list, r.key)
	}
	return list
}

func planResourcesOf(key string) []planfile.Resource {
	return resources[slices.IndexFunc(resources, func(r resource) bool { return r.key == key })].planResources
}

// finding is the verdict on one measurement.
type finding struct {
	resource      string
	name          string // unique within a test
	verdict       planfile.Verdict
	text          string
	reason        string // the part of text that explains NotChecked; empty if the whole text does
	deterministic bool   // the result does not depend on timing
	runDir        string
	comparedRows  []planfile.CostComparison
	// isUndecided reports a result that misses a limit, but does not refute the plan. Its verdict is NotChecked.
	isUndecided bool
	// isVoid reports a test that did not start from a healthy cluster, or that ended too early. A second run takes its place.
	isVoid bool
	// wasRefutedOnce reports that exactly one of several runs refuted the plan.
	wasRefutedOnce bool
	// isDiscarded reports a cost that is higher than planned, but that did not repeat or may be the test machine's
	// fault. Such a cost is only an upper bound. It can pass a test, but no utilization or prediction error is
	// derived from it.
	isDiscarded bool
	// isNegligible reports that the cost hardly changes the utilization, so that planning again would change nothing.
	isNegligible bool
	// applyCorrection applies the measured cost to the plan's calculation. It is nil if the finding is not a cost.
	applyCorrection func(*plan.Correction)
	// raiseModelCost applies the measured cost to a model. It is nil unless the cost is higher than planned, by more than the
	// measurement error and any disturbance explain.
	raiseModelCost func(*model.Model)
	// confirmedMeasurement names the measurement that agrees with the plan. whyUnconfirmed says why the measurement does
	// not show the planned capacity. Either may be empty.
	confirmedMeasurement, whyUnconfirmed string
}

// markNotChecked sets the verdict to NotChecked, and appends the reason to the text.
func (f *finding) markNotChecked(reason string) {
	f.verdict = planfile.NotChecked
	f.reason = reason
	f.text += "; " + reason
}

// markUndecided records why a result that misses a limit does not refute the plan.
func (f *finding) markUndecided(why string) {
	f.markNotChecked("inconclusive, because " + why)
	f.reason = f.text // the reader needs the result that missed the limit
	f.isUndecided = true
}

// measuredCost is a measured unit cost that replaces the planned one.
type measuredCost struct {
	resource, name, unit string
	planned, measured    float64
	higherIsBetter       bool   // the values are rates, so the cost is their reciprocal
	conditions           string // a phrase that follows the measured value, such as " at 2000 operations/s"
	// tolerance is the ratio of measured to planned cost that measurement error can explain.
	tolerance float64
	// setCorrection stores the ratio of measured to planned cost in the field of c that belongs to this cost.
	setCorrection func(c *plan.Correction, ratio float64)
	// raiseModelCost applies the cost to a model. The default applies the correction of setCorrection.
	raiseModelCost func(*model.Model)
	// whyUnconfirmed, if not empty, says why the measurement cannot confirm the plan, such as an emulated device.
	whyUnconfirmed string
	// dependsOnProcessor marks a cost that depends on the processor. Like a measured rate, such a cost
	// confirms a plan only on the planned machine type.
	dependsOnProcessor bool
	hasCollections     bool    // the test used typical collections in place of the application's
	opsPerSec          float64 // operations per second of the test, if the cost depends on them
	// plannedError is the relative error of the cost that the plan already allows for.
	plannedError float64
	// whyUnreliable, if not empty, is why a bad result may be the test machine's fault.
	whyUnreliable string
	// disturbance, if not empty, names outside interference, even if that cannot explain the result.
	disturbance string
	// whyCannotRefute, if not empty, is why this cost cannot refute the plan even if it was measured
	// correctly and exceeds the tolerance. The finding is then reported as inconclusive.
	whyCannotRefute string
	deterministic   bool
	runDir          string
}

// ratio returns the measured cost divided by the planned cost. A result above 1 is worse than planned.
func (c *measuredCost) ratio() float64 {
	if c.higherIsBetter {
		return c.planned / c.measured
	}
	return c.measured / c.planned
}

// agreementRatio returns the ratio up to which the cost agrees with the plan: halfway from 1 to the tolerance, on a
// logarithmic scale.
func (c *measuredCost) agreementRatio() float64 { return math.Sqrt(c.tolerance) }

// describe states the measured and the planned value.
func (c *measuredCost) describe() string {
	measured, planned := display.Quantity(c.measured, c.unit), display.Quantity(c.planned, c.unit)
	return fmt.Sprintf("%s is %s%s (planned: %s)", c.name, measured, c.conditions, planned)
}

// minEffectFactor is the factor by which a cost must raise a utilization to matter. A minor cost must
// not refute a plan that is just below a limit.
const minEffectFactor = 1.02

// negligibleUtilization is a share of a limit that is far below the precision of a plan.
const negligibleUtilization = 0.002

// evaluateCost repeats the plan's arithmetic with a measured cost. If the resource then exceeds its limit, the ratio of
// measured to planned cost decides the verdict. The plan holds if the ratio is at most c.agreementRatio,
// and is refuted if the ratio exceeds c.tolerance. A ratio in between is inconclusive.
func (v *verifier) evaluateCost(c measuredCost) finding {
	f := finding{resource: c.resource, name: c.name, deterministic: c.deterministic, runDir: c.runDir}
	f.comparedRows = []planfile.CostComparison{newComparedRow(c.name, c.unit, c.planned, c.measured)}
	if !(c.measured > 0) || math.IsInf(c.measured, 0) {
		f.verdict, f.text = planfile.NotChecked, c.name+" could not be measured"
		return f
	}
	f.comparedRows[0].OpsPerSec = c.opsPerSec
	f.comparedRows[0].Disturbed = cmp.Or(c.disturbance, c.whyUnreliable) != ""
	f.comparedRows[0].HigherIsBetter = c.higherIsBetter

	c.planned = max(c.planned, math.SmallestNonzeroFloat32) // avoids a division by zero
	ratio := c.ratio()
	f.applyCorrection = func(into *plan.Correction) { c.setCorrection(into, ratio) }
	var correction plan.Correction
	f.applyCorrection(&correction)

	// use is the utilization with the measured cost, as a share of the limit.
	use := v.evaluator.Utilization(correction, planResourcesOf(c.resource)...)
	affectsNoTarget := use == 0

	f.text = c.describe()
	cause := cmp.Or(c.disturbance, c.whyUnreliable)
	if cause != "" && ratio > c.agreementRatio() && (use <= 1 || c.whyUnreliable == "") {
		f.text += " while " + cause
	}
	overloadText := fmt.Sprintf(", which needs %s of the limit", display.Percent(use))

	// An edited plan can exceed the limit even with its planned costs. Measurement error cannot explain that
	// overload, so the ratio is multiplied by the overload before it is compared with the tolerance. If the overload
	// is too large even for a disturbed machine, the doubts about the measurement are dropped.
	plannedUse := v.evaluator.Utilization(plan.Correction{}, planResourcesOf(c.resource)...)
	f.isNegligible = plannedUse > 0 && use <= min(plannedUse+negligibleUtilization, 1)
	excess := ratio * max(plannedUse, 1)
	if plannedUse > c.tolerance && use > disturbedTolerance {
		c.whyUnreliable, c.whyCannotRefute = "", ""
	}

	switch {
	case affectsNoTarget && ratio > c.tolerance && cause != "":
		f.markNotChecked("the result is unreliable, but no target depends on it")
	case affectsNoTarget && ratio > c.tolerance:
		f.markNotChecked("this is worse than planned, but no target depends on it")
	case use <= 1 || excess <= c.agreementRatio() || use <= minEffectFactor*min(plannedUse, 1):
		f.verdict = planfile.Confirmed
		if use > 1 {
			f.text += overloadText + ", within the measurement error"
		} else if ratio > c.tolerance && cause == "" {
			f.text += fmt.Sprintf(", which is worse than planned but needs only %s of the limit", display.Percent(use))
		}
	case excess <= c.tolerance:
		f.text += overloadText
		f.markUndecided("measurement error could explain the difference")
	case c.whyUnreliable != "" || c.whyCannotRefute != "":
		f.text += overloadText
		f.markUndecided(cmp.Or(c.whyUnreliable, c.whyCannotRefute))
	default:
		f.verdict = planfile.Refuted
		f.text += overloadText
	}

	v.recordScope(&f, &c, correction)
	return f
}

// setVerdicts fills in the verdict on each resource and the outcome.
func (v *verifier) setVerdicts(findings []finding) {
	result := v.result

	// The measured costs correct the plan together. A discarded cost is only an upper bound, so no figure follows from it.
	var correction plan.Correction
	for _, f := range findings {
		for _, row := range f.comparedRows {
			row.HigherThanPlanned = f.raiseModelCost != nil
			if f.isDiscarded {
				row.Error = nil
			}
			result.CostComparisons = append(result.CostComparisons, row)
		}
		if f.applyCorrection != nil && !f.isDiscarded {
			f.applyCorrection(&correction)
		}
	}

	for _, r := range resources {
		own := slices.DeleteFunc(slices.Clone(findings), func(f finding) bool { return f.resource != r.key })
		if v.planCovers(r) {
			result.Checks = append(result.Checks, v.checkResource(r, own, correction))
		}
	}
	result.Outcome, result.Text = overallVerdict(result.Checks)
	v.recordOverallScope(findings)

	if result.Outcome != planfile.Refuted {
		result.SmallerClusterText = v.smallerClusterText(correction)
	}
}

// planCovers reports whether the plan makes a claim about the resource.
func (v *verifier) planCovers(r resource) bool {
	switch red := &v.Plan.Requirements.Redundancy; r.key {
	case resourceDeviceSpace, resourceDeviceIO:
		return v.onFlash()
	case resourceTraffic:
		return v.plansTraffic()
	case resourceEndurance:
		return v.plannedUtilization(r) > 0
	case resourceLatency:
		return v.Plan.Requirements.Targets.HasLatencyTarget()
	case resourceRebuild, resourceFailover:
		return v.recommended.Copies > 1 || v.plannedUtilization(r) > 0
	case resourceRedundancy:
		return red.FailNodes+red.FailRacks > 0
	}
	return true
}

// plannedUtilization returns the highest utilization that the plan file records for the resource.
func (v *verifier) plannedUtilization(r resource) (use float64) {
	for _, s := range v.recommended.States {
		for name := range s.Resources {
			if u := s.RequiredUtilization(name); u != nil && r.covers(name) {
				use = max(use, *u)
			}
		}
	}
	return use
}

// determinesNodeCount reports whether the resource rules out fewer nodes. The budget is not a resource
// that can be measured.
func (v *verifier) determinesNodeCount(r resource) bool {
	fewer := v.recommended.WhyNotFewer
	return r.covers(fewer.Resource) || (r.key == resourceRedundancy && fewer.LacksRedundancy())
}

// minUtilizationGap is the share of its limit by which a utilization must exceed the planned one to count as worse.
const minUtilizationGap = 0.15

// checkResource returns the verdict on a resource, with its planned and measured utilization. Summaries print these
// results without evaluating them again.
func (v *verifier) checkResource(r resource, findings []finding, correction plan.Correction) planfile.Check {
	check := planfile.Check{Resource: r.key, Name: r.name, Verdict: planfile.Confirmed, Bottleneck: v.determinesNodeCount(r)}
	if !check.Bottleneck && r.covers(v.recommended.BusiestResource.Resource) {
		check.Bottleneck = true
		check.BottleneckByUtilization = slices.ContainsFunc(resources, v.determinesNodeCount)
	}
	if use := v.plannedUtilization(r); use > 0 {
		check.Planned = numeric.FiniteOrNil(use)
	}
	if len(findings) == 0 {
		check.Verdict = planfile.NotChecked
		check.Text = v.whyNotChecked(r.key)
		check.Reason = check.Text
		return check
	}

	// A test that left out a part of the workload can refute the plan, but cannot confirm it.
	untested := v.untestedPart(r.key)
	if untested != "" {
		check.Verdict = planfile.NotChecked
	}
	for _, f := range findings {
		check.Verdict = planfile.Weakest(check.Verdict, f.verdict)
		addOnce(&check.Runs, f.runDir)
	}
	check.Undecided = check.Verdict != planfile.Refuted && slices.ContainsFunc(findings, func(f finding) bool { return f.isUndecided })

	hasCosts := slices.ContainsFunc(findings, func(f finding) bool { return f.applyCorrection != nil })
	lacksCost := check.Verdict != planfile.Refuted && slices.ContainsFunc(findings, func(f finding) bool { return f.isDiscarded })
	if check.Planned != nil && hasCosts && !lacksCost {
		check.Measured = numeric.FiniteOrNil(v.evaluator.Utilization(correction, r.planResources...))
		check.WorseThanPlanned = check.Measured != nil && *check.Measured > *check.Planned+minUtilizationGap
	}

	var texts []string
	for _, f := range findings {
		if check.Verdict != planfile.Refuted || f.verdict == planfile.Refuted {
			texts = append(texts, f.text)
		}
	}
	if check.Verdict == planfile.NotChecked {
		check.Reason = reasonNotChecked(findings, untested)
	}

	// One short run cannot settle a target that the longer measurements behind the plan left open.
	isOpen := slices.ContainsFunc(v.Plan.UnevaluatedTargets, func(u planfile.UnevaluatedTarget) bool { return u.Undecided }) ||
		v.sizedLatency() == planfile.NotChecked || v.sizedLatency() == planfile.Refuted
	if r.key == resourceLatency && isOpen && check.Verdict == planfile.Consistent {
		check.Verdict, check.Reason = planfile.NotChecked, "one run met the target, but earlier measurements reach beyond it"
		texts = append(texts, check.Reason)
	}
	if note := v.coverageCaveat(r.key); note != "" {
		texts = append(texts, note)
	}
	check.Text = strings.Join(texts, "; ")
	return check
}

// reasonNotChecked explains why a resource that was measured is not checked. If no finding is inconclusive, the cause
// must be the untested part of the workload.
func reasonNotChecked(findings []finding, untested string) string {
	for _, f := range findings {
		if f.isUndecided {
			return cmp.Or(f.reason, f.text)
		}
	}
	for _, f := range findings {
		if f.verdict == planfile.NotChecked {
			return cmp.Or(f.reason, f.text)
		}
	}
	return "the test passed, but left out " + untested
}

func (v *verifier) whyNotChecked(key string) string {
	switch {
	case !v.isSelected(key):
		return "not selected"
	case key == resourceTraffic:
		return "the servers do not count the bytes that they exchange with each other"
	case key == resourceEndurance:
		return "wear cannot be measured in a short test"
	case key == resourceRebuild && !v.rig.ExpectedRecovery().Rebuilds:
		return v.rig.ExpectedRecovery().WhyNoRebuild
	case key == resourceRebuild || key == resourceFailover:
		return "the plan has no second replica, or no spare server to rebuild on"
	}
	return "the planned load has no operation to measure"
}

// coverageCaveat names the part of a resource that the tests do not cover.
func (v *verifier) coverageCaveat(key string) string {
	switch {
	case v.untestedPart(key) != "":
		return "the test left out " + v.untestedPart(key) + ", so their figures are not verified"
	case key == resourceCPU || key == resourceDeviceIO:
		return v.machineMismatch
	case key == resourceMemory:
		return v.rig.Traits().MemoryCaveat
	case key == resourceNetwork:
		return "the bandwidth of the link is the catalog's figure, not measured"
	case key == resourceRebuild && v.Plan.MigrateRate == 0:
		return "the plan's configuration has no migrate-rate, so the rate depends on the load; set targets.rebuild to fix it"
	}
	return ""
}

// overallVerdict returns the outcome and its reason. The outcome is never stronger than the verdict on
// the bottleneck, or on an undecided resource, which may be the real bottleneck.
func overallVerdict(checks []planfile.Check) (planfile.Verdict, string) {
	var refuted, bottlenecks, unchecked []string
	var busiest string
	outcome := planfile.Confirmed
	for _, c := range checks {
		switch {
		case c.Verdict == planfile.Refuted:
			refuted = append(refuted, c.Name+": "+c.Text)
		case c.Bottleneck:
			outcome = planfile.Weakest(outcome, c.Verdict)
			text := c.Name + " (" + strings.TrimSuffix(c.Verdict.Label()+": "+c.Reason, ": ") + ")"
			if c.BottleneckByUtilization {
				busiest = ". Busiest resource: " + text
			} else {
				bottlenecks = append(bottlenecks, text)
			}
		}

		if c.Undecided {
			outcome = planfile.NotChecked
		}
		if c.Verdict == planfile.NotChecked {
			unchecked = append(unchecked, c.Name)
		}
	}
	if len(refuted) > 0 {
		return planfile.Refuted, strings.Join(refuted, ". ")
	}

	text := "no check refutes the plan"
	switch {
	case len(bottlenecks) > 0:
		text += ". Bottleneck: " + strings.Join(bottlenecks, " and ") + busiest
	case busiest != "":
		text += busiest
	default:
		outcome = planfile.NotChecked
		text += ", but verify cannot measure its bottleneck"
	}
	if len(unchecked) > 0 {
		text += ". Not checked: " + strings.Join(unchecked, ", ")
	}
	return outcome, text
}

// smallerClusterText evaluates the next smaller cluster with the measured costs.
func (v *verifier) smallerClusterText(correction plan.Correction) string {
	fewer := v.recommended.WhyNotFewer
	if fewer.LacksRedundancy() || fewer.Nodes < v.recommended.Copies || fewer.Nodes >= v.recommended.Nodes {
		return "Why not fewer: " + fewer.Reason.String() + "."
	}
	worst, use := resources[0], 0.0
	for _, r := range resources {
		if u := v.evaluator.UtilizationWithNodes(fewer.Nodes, correction, r.planResources...); u > use && r.key != resourceEndurance {
			worst, use = r, u
		}
	}
	text := fmt.Sprintf("With %d servers and the measured costs, %s would be at %s of its limit (calculated, not run).",
		fewer.Nodes, worst.name, display.Percent(use))
	if use <= 1 {
		text += " The plan rules them out because " + fewer.Reason.String() + "."
	}
	return text
}

func newComparedRow(name, unit string, predicted, measured float64) planfile.CostComparison {
	return planfile.CostComparison{
		Name: name, Unit: unit,
		Predicted: numeric.FiniteOrNil(predicted), Measured: numeric.FiniteOrNil(measured),
		Error: numeric.FiniteOrNil(predicted/measured - 1),
	}
}
