package planfile

import (
	"slices"
	"strings"
)

// VerificationFormat is the format number of a verification card.
const VerificationFormat = "headroom-verification/1"

// Verdict is the result of a verification or of one of its checks.
type Verdict string

// The verdicts of a check.
const (
	// Confirmed means that measurements on real nodes support the plan.
	Confirmed Verdict = "confirmed"
	// Consistent means that measurements support the plan, but an emulated device, loopback, a
	// smaller cluster, another server type or another load stood in for the planned one.
	Consistent Verdict = "consistent under emulation"
	// Refuted means that a measurement contradicts the plan.
	Refuted Verdict = "refuted"
	// NotChecked means that there was no measurement, or only an inconclusive one.
	NotChecked Verdict = "not checked"
)

// Label returns the verdict as it is shown to users.
func (v Verdict) Label() string {
	switch v {
	case Confirmed:
		return "confirmed by measurement"
	case Consistent:
		return "passed, partly estimated"
	}
	return string(v)
}

// Verification is the result of comparing a plan with measurements.
type Verification struct {
	Format string `json:"format"`
	Time   string `json:"when"` // RFC 3339
	Host   string `json:"host"` // the machine that ran the tests
	// Outcome is Refuted if any check is refuted, "not checked" if any is undecided, and otherwise the verdict on the
	// bottleneck. It is "confirmed" only if UnconfirmedReasons is empty.
	Outcome Verdict `json:"outcome"`
	Text    string  `json:"text"` // the reason for the outcome
	Checks  []Check `json:"checks,omitempty"`
	// Confirmed names the measured costs and failures that agree with the plan.
	Confirmed []string `json:"confirmed,omitempty"`
	// UnconfirmedReasons lists the reasons why the tests did not show that the cluster carries its load.
	UnconfirmedReasons []string `json:"capacity_extrapolated,omitempty"`
	// ReplannedWith lists the measurements of earlier plans' verifications that this plan includes.
	ReplannedWith []CostComparison `json:"replanned_with,omitempty"`
	// SmallerClusterText says whether fewer nodes would suffice with the measured costs.
	SmallerClusterText string           `json:"fewer,omitempty"`
	Bottleneck         *Bottleneck      `json:"binding"` // the bottleneck of the plan
	TestCluster        TestCluster      `json:"miniature"`
	FailureTests       []FailureTest    `json:"trials"`
	CostComparisons    []CostComparison `json:"compared"`
}

// Headline states the result in plain words.
func (v *Verification) Headline() string {
	switch v.Outcome {
	case Confirmed:
		return "the tests confirm the plan"
	case Consistent:
		return "the tests passed, but part of the plan remains an estimate"
	case Refuted:
		return "a test refuted the plan; do not deploy it"
	}
	if names := v.UndecidedNames(); names != "" {
		return "undecided, because " + names + " missed a limit in an inconclusive test"
	}
	return "the tests neither confirm nor refute the plan"
}

// FailedFailureTest reports whether a cluster did not survive the loss of nodes, even if the test machine may be at fault. It is
// false for nil.
func (v *Verification) FailedFailureTest() bool {
	return v != nil && slices.ContainsFunc(v.Checks, func(c Check) bool {
		return c.Resource == Redundancy.Key() && (c.Verdict == Refuted || c.Undecided)
	})
}

// UndecidedNames names the resources whose checks are undecided, or is empty.
func (v *Verification) UndecidedNames() string {
	var names []string
	for _, c := range v.Checks {
		if c.Undecided {
			names = append(names, c.Name)
		}
	}
	return strings.Join(names, " and ")
}

// HigherThanPlanned returns the measurements whose cost is higher than planned.
func (v *Verification) HigherThanPlanned() []CostComparison {
	return slices.DeleteFunc(slices.Clone(v.CostComparisons), func(c CostComparison) bool { return !c.HigherThanPlanned })
}

// Check is the verdict on one resource.
type Check struct {
	// Resource is cpu, memory, network, traffic, device_bytes, device_io, endurance, latency, rebuild, failover or redundancy.
	Resource   string  `json:"resource"`
	Name       string  `json:"name"` // the resource in words
	Verdict    Verdict `json:"verdict"`
	Bottleneck bool    `json:"bottleneck"` // the resource is the plan's bottleneck
	Text       string  `json:"text"`
	// BottleneckByUtilization reports that Bottleneck is set because of the resource's utilization, while another
	// resource sets the number of nodes.
	BottleneckByUtilization bool `json:"busiest,omitempty"`
	// Reason says briefly why the verdict is NotChecked.
	Reason string `json:"reason,omitempty"`
	// Undecided reports that a test missed a limit without refuting the plan. The plan's probability does not cover that.
	Undecided bool `json:"undecided,omitempty"`
	// WorseThanPlanned reports that Measured is clearly above Planned.
	WorseThanPlanned bool `json:"worse_than_planned,omitempty"`
	// Planned is the resource's highest utilization in the plan, where 1 is the limit. Measured is that utilization
	// recomputed with the measured costs. They are null where no utilization applies, and the latter also if a
	// measurement was discarded.
	Planned  *float64 `json:"planned_utilisation"`
	Measured *float64 `json:"measured_utilisation"`
	Runs     []string `json:"runs,omitempty"` // the run folders with the evidence
}

// WhyDecisive returns why the check decides the outcome, or "" if it does not.
func (c *Check) WhyDecisive() string {
	switch {
	case c.BottleneckByUtilization:
		return "busiest resource"
	case c.Bottleneck:
		return "bottleneck"
	}
	return ""
}

// TestCluster describes the scaled-down cluster of the failure test.
type TestCluster struct {
	Nodes     int     `json:"nodes"`
	OpsPerSec float64 `json:"ops_per_s"`
	Records   int64   `json:"records"`
	ValueSize string  `json:"value_size"` // the distribution of value sizes, as in a workload file
	// RateScale and DataScale are the planned amounts divided by the amounts in the test.
	RateScale float64 `json:"rates_divided_by"`
	DataScale float64 `json:"bytes_divided_by"`
	// TimeDilation is how many times slower than real time emulated devices ran, or 0 without any.
	TimeDilation float64 `json:"dilation,omitempty"`
	// EmulatedDevice names the emulated device, or is "nothing".
	EmulatedDevice string `json:"emulates"`
}

// FailureTest is one failure test: a cluster that was started and then lost nodes.
type FailureTest struct {
	Nodes  int    `json:"nodes"`
	Killed int    `json:"killed"`                 // the number of nodes that were taken down
	Racks  int    `json:"racks_killed,omitempty"` // the lost nodes were this many whole zones
	Passed bool   `json:"holds"`                  // the cluster met the requirements during the failure
	Reason string `json:"why"`
	Run    string `json:"run"` // the trial's run folder
	// OpsPerSec is the load during the failure, and Utilization is its share of the throughput that the survivors can
	// serve, if that was measured. LoadShare is the utilization, or else the load per core, divided by the planned one. It
	// is null if the plan has no load.
	OpsPerSec   float64  `json:"ops_per_s,omitempty"`
	Utilization *float64 `json:"utilization,omitempty"`
	LoadShare   *float64 `json:"share_of_planned_load,omitempty"`
}

// CostComparison is a cost with its predicted and its measured value.
type CostComparison struct {
	Name      string   `json:"name"`
	Unit      string   `json:"unit"` // the unit of Predicted and Measured
	Predicted *float64 `json:"predicted"`
	Measured  *float64 `json:"measured"`
	Error     *float64 `json:"error"` // Predicted divided by Measured, minus one; null for a discarded measurement
	// OpsPerSec is the load of the test cluster, or zero if the value does not depend on it.
	OpsPerSec float64 `json:"ops_per_s,omitempty"`
	// HigherThanPlanned reports a cost that exceeds the planned one by more than the measurement error and any disturbance
	// explain. For a rate, a higher cost means a lower value.
	HigherThanPlanned bool `json:"higher_cost,omitempty"`
	// Disturbed reports that Measured is only a bound: a lower one if HigherIsBetter, and otherwise an upper one.
	Disturbed      bool `json:"disturbed,omitempty"`
	HigherIsBetter bool `json:"higher_is_better,omitempty"`
}
