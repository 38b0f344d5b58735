package planfile

import (
	"cmp"
	"slices"
)

// CardFormat is the format number of a verification card.
const CardFormat = "headroom-verification/1"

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

// NotDistinguishable is the Verification.Verdict of a plan that was neither confirmed nor refuted.
const NotDistinguishable Verdict = "not distinguishable"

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
	When   string `json:"when"` // RFC 3339
	Host   string `json:"host"` // the machine that ran the tests
	// Outcome is Refuted if any check is refuted, and otherwise the verdict on the bottleneck. It is "confirmed" only if
	// Extrapolated is empty. It is empty in files that have no Checks.
	Outcome Verdict `json:"outcome,omitempty"`
	// Verdict is Outcome, with NotDistinguishable in place of Consistent and NotChecked.
	Verdict Verdict `json:"verdict"`
	Text    string  `json:"text"` // the reason for the outcome
	Checks  []Check `json:"checks,omitempty"`
	// Confirmed names the measured costs and failures that agree with the plan.
	Confirmed []string `json:"confirmed,omitempty"`
	// Extrapolated lists the reasons why the tests did not show that the cluster carries its load.
	Extrapolated []string `json:"capacity_extrapolated,omitempty"`
	// ReplannedWith lists the measurements of earlier plans' verifications that this plan includes.
	ReplannedWith []Compared `json:"replanned_with,omitempty"`
	// Fewer says whether fewer nodes would suffice with the measured costs.
	Fewer string `json:"fewer,omitempty"`
	// ByArithmetic reports that the claim about fewer nodes was calculated, not run.
	ByArithmetic bool       `json:"by_arithmetic"`
	Binding      *Binding   `json:"binding"` // the bottleneck of the plan
	Miniature    Miniature  `json:"miniature"`
	Trials       []Trial    `json:"trials"`
	Compared     []Compared `json:"compared"`
}

// Result returns Outcome. A verification without one throttled the nodes to the plan's own assumptions, so it can
// refute a plan but not confirm it.
func (v *Verification) Result() Verdict {
	if v.Outcome == "" && v.Verdict != Refuted {
		return NotChecked
	}
	return cmp.Or(v.Outcome, v.Verdict)
}

// Headline states the result in plain words.
func (v *Verification) Headline() string {
	switch v.Result() {
	case Confirmed:
		return "the tests confirm the plan"
	case Consistent:
		return "the tests passed, but part of the plan remains an estimate"
	case Refuted:
		return "a test refuted the plan; do not deploy it"
	}
	return "the tests neither confirm nor refute the plan"
}

// Higher returns the measurements whose cost is higher than planned.
func (v *Verification) Higher() []Compared {
	return slices.DeleteFunc(slices.Clone(v.Compared), func(c Compared) bool { return !c.Higher })
}

// Check is the verdict on one resource.
type Check struct {
	// Resource is cpu, memory, network, device_bytes, device_io, endurance, latency, rebuild, failover or redundancy.
	Resource   string  `json:"resource"`
	Name       string  `json:"name"` // the resource in words
	Verdict    Verdict `json:"verdict"`
	Bottleneck bool    `json:"bottleneck"` // the resource is the plan's bottleneck
	Text       string  `json:"text"`
	// Busiest reports that Bottleneck is set because of the resource's utilization, while another
	// resource sets the number of nodes.
	Busiest bool `json:"busiest,omitempty"`
	// Reason says briefly why the verdict is NotChecked.
	Reason string `json:"reason,omitempty"`
	// Planned is the resource's highest utilization in the plan, where 1 is the limit. Measured is that utilization
	// recomputed with the measured costs. They are null where no utilization applies.
	Planned  *float64 `json:"planned_utilisation"`
	Measured *float64 `json:"measured_utilisation"`
	Runs     []string `json:"runs,omitempty"` // the run folders with the evidence
}

// Role returns why the check decides the outcome, or "" if it does not.
func (c *Check) Role() string {
	switch {
	case c.Busiest:
		return "busiest resource"
	case c.Bottleneck:
		return "bottleneck"
	}
	return ""
}

// Miniature describes the scaled-down cluster of the failure test.
type Miniature struct {
	Nodes     int     `json:"nodes"`
	OpsPerSec float64 `json:"ops_per_s"`
	Records   int64   `json:"records"`
	ValueSize string  `json:"value_size"` // the distribution of value sizes, as in a workload file
	// Rates and Bytes are the planned amounts divided by the amounts in the test.
	Rates float64 `json:"rates_divided_by"`
	Bytes float64 `json:"bytes_divided_by"`
	// Dilation is how many times slower than real time emulated devices ran, or 0 without any.
	Dilation float64 `json:"dilation,omitempty"`
	// Emulates names the emulated device, or is "nothing".
	Emulates string `json:"emulates"`
}

// Trial is one failure test: a cluster that was started and then lost nodes.
type Trial struct {
	Nodes  int    `json:"nodes"`
	Killed int    `json:"killed"`                 // the number of nodes that were killed
	Racks  int    `json:"racks_killed,omitempty"` // the killed nodes were this many whole zones
	Holds  bool   `json:"holds"`                  // the cluster met the requirements during the failure
	Why    string `json:"why"`
	Run    string `json:"run"` // the trial's run folder
	// OpsPerSec is the load during the failure. LoadShare is its load per core divided by the
	// planned one; it is null if the plan has no load.
	OpsPerSec float64  `json:"ops_per_s,omitempty"`
	LoadShare *float64 `json:"share_of_planned_load,omitempty"`
}

// Compared is a cost with its predicted and its measured value.
type Compared struct {
	Name      string   `json:"name"`
	Unit      string   `json:"unit"` // the unit of Predicted and Measured
	Predicted *float64 `json:"predicted"`
	Measured  *float64 `json:"measured"`
	Error     *float64 `json:"error"` // Predicted divided by Measured, minus one
	// OpsPerSec is the load of the test cluster, or zero if the value does not depend on it.
	OpsPerSec float64 `json:"ops_per_s,omitempty"`
	// Higher reports a cost that exceeds the planned one by more than the measurement error and any disturbance
	// explain. For a rate, a higher cost means a lower value.
	Higher bool `json:"higher_cost,omitempty"`
}
