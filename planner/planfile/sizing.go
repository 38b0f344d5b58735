package planfile

import (
	"math"
	"slices"

	"headroom/loadgen/result"
	"headroom/planner/fact"
	"headroom/planner/model"
)

// Sizing compares the device types and machines that `headroom-planner size` considered.
type Sizing struct {
	Host  string `json:"host"`  // the measured machine
	Quick bool   `json:"quick"` // the job ran with --quick, so its intervals are wider
	// OverSSH is set if each test node had a machine like Host to itself.
	OverSSH bool `json:"over_ssh,omitempty"`
	// ReadP99US and WriteP99US are the latency targets of the requirements; zero means none.
	ReadP99US  float64 `json:"read_p99_us"`
	WriteP99US float64 `json:"write_p99_us"`

	// Options are in the order of the ranking, with the recommended one first and the infeasible ones last.
	Options []SizingOption `json:"options"`

	// Disturbed reports that some measurements were still disturbed when they were repeated.
	Disturbed    bool          `json:"disturbed"`
	Disturbances []Disturbance `json:"disturbances,omitempty"`
	// HoldsDespiteDisturbances reports that an undisturbed machine would not have given a clearly better recommendation.
	HoldsDespiteDisturbances bool `json:"holds_despite_disturbances,omitempty"`
	// LowCPUCase is the recommendation with the measured CPU times at the low end of their range. It is nil unless it is clearly
	// cheaper.
	LowCPUCase *PlanOption `json:"low_cpu_case,omitempty"`
	// Effect says how the recommendation differs from the one without measurements, and why.
	Effect fact.Fact `json:"effect,omitzero"`

	Rig    *Rig           `json:"rig,omitempty"`
	Curves []result.Curve `json:"curves"` // one for each device type
	Notes  fact.List      `json:"notes_coded,omitempty"`
}

// Rig describes the test cluster on which the curves were measured.
type Rig struct {
	Nodes     int `json:"nodes"`      // each node holds one replica of every record
	NodeCores int `json:"node_cores"` // the cores of all nodes together
	// NodeCPUs and GeneratorCPUs are the CPUs assigned to the nodes and to the load generator. Both are empty if the
	// nodes ran on remote hosts, or shared one core with the generator.
	NodeCPUs      []int `json:"node_cpus,omitempty"`
	GeneratorCPUs []int `json:"generator_cpus,omitempty"`
	Clients       int   `json:"clients"`
	InFlight      int   `json:"in_flight"` // the requests in flight of all clients, at the maximum throughput
}

// Disturbance names a measurement that was disturbed, and the cause.
type Disturbance struct {
	Step  string              `json:"step"` // the measurement, in words
	Cause result.Interference `json:"cause"`
}

// CauseText names the cause, such as "other processes".
func (d Disturbance) CauseText() string {
	if d.Cause == InconsistentRuns {
		return "a change in the machine's speed"
	}
	return d.Cause.Cause()
}

// IsClearlyCheaperThan reports whether o saves enough to change the buying decision. Without a price, one server is enough.
func (o *PlanOption) IsClearlyCheaperThan(other *PlanOption) bool {
	return !other.IsCloseInCost(o) || other.USDPerMonth == nil && o.Servers < other.Servers
}

// SameMachines reports whether two options use the same machines in the same way, whatever their number. A catalog
// machine comes with its own devices, so the measured device type distinguishes only machines of MeasuredType.
func (o *PlanOption) SameMachines(other *PlanOption) bool {
	return o.Type == other.Type && o.Storage == other.Storage && o.Copies == other.Copies &&
		(o.Type != MeasuredType || o.Device == other.Device)
}

// DisturbanceMatters reports that disturbed measurements may have changed the recommendation. It is false for nil.
func (s *Sizing) DisturbanceMatters() bool {
	return s != nil && s.Disturbed && !s.HoldsDespiteDisturbances
}

// InconsistentRuns is the cause given for a Disturbance whose only evidence is that runs contradict each other.
const InconsistentRuns result.Interference = "inconsistent-runs"

// SizingOption is the smallest cluster of one server type, device type and replication factor.
type SizingOption struct {
	PlanOption

	// Measured is the device type's highest measured rate within the latency targets, for one
	// node. It is null if no rate met them.
	Measured *result.CurvePoint `json:"measured_per_node"`
	// Inconclusive reports that Measured is null, but that the test rig limited the runs that missed the targets, or
	// that a target lies within their interval.
	Inconclusive bool `json:"inconclusive,omitempty"`
	// LowerBound reports that the option uses the rates of a disturbed device benchmark, so fewer servers may be enough.
	// CatalogLimits reports that the option uses the catalog's rates, because its servers lack the measured drive or because
	// network disks are provisioned for the load.
	LowerBound    bool `json:"device_lower_bound,omitempty"`
	CatalogLimits bool `json:"catalog_device_limits,omitempty"`
	// Latency is the verdict on the latency targets at the option's load, healthy and after a failure. It is empty without targets.
	Latency Verdict `json:"latency_verdict,omitempty"`
	// LatencyReason gives the measured p99 that did not confirm its target, unless the test rig limited it.
	LatencyReason fact.Fact `json:"latency_reason,omitzero"`
	// CapacityAfterFailure is nil if the option is not feasible or has no load.
	CapacityAfterFailure *CapacityAfterFailure `json:"coverage,omitempty"`

	// Origin is the weakest origin among the CPU costs and the device limits. Extrapolated
	// reports that they were measured on another server type.
	Origin       model.Origin `json:"origin"`
	Extrapolated bool         `json:"extrapolated"`
	Plan         string       `json:"plan"` // the option's plan file, relative to the job's folder
}

// CapacityAfterFailure shows that a cluster carries its load after a failure: Servers times
// OpsPerSecPerServer is at least LoadOpsPerSec.
type CapacityAfterFailure struct {
	Servers int `json:"servers"` // the servers that are up in the worst failure scenario
	// OpsPerSecPerServer is the predicted load that each of these servers can serve while all limits and targets hold
	// with the required probability.
	OpsPerSecPerServer float64 `json:"ops_per_s_per_server"`
	VCPU               float64 `json:"vcpu_per_server"`
	LoadOpsPerSec      float64 `json:"load_ops_per_s"` // at the peak, at the planning horizon
}

// PlannedLoadPerCore returns the operations per second for each vCPU of the healthy recommended cluster, or 0 if unknown.
func (s *Sizing) PlannedLoadPerCore() float64 {
	if o := s.Best(); o != nil && o.CapacityAfterFailure != nil && o.CapacityAfterFailure.VCPU > 0 {
		return o.CapacityAfterFailure.LoadOpsPerSec / (o.CapacityAfterFailure.VCPU * float64(o.Nodes))
	}
	return 0
}

// TooSlow reports that the option's device type missed the latency targets at every measured rate,
// through no fault of the test rig. A real drive speaks only for the servers that have it.
func (o *SizingOption) TooSlow() bool {
	return o.Measured == nil && !o.Inconclusive && (!o.CatalogLimits || o.Origin == model.Emulated)
}

// Score is PlanOption.Score, except that an option is ruled out if it is infeasible or TooSlow.
func (o SizingOption) Score() Score {
	if o.Nodes == 0 {
		return Score{RuledOut: true, Cost: math.Inf(1), Servers: math.MaxInt}
	}
	o.RuledOut = o.TooSlow()
	return o.PlanOption.Score()
}

// Best returns the recommended option, or nil if none is feasible. It is TooSlow only if all feasible options are.
func (s *Sizing) Best() *SizingOption {
	if len(s.Options) == 0 || s.Options[0].Nodes == 0 {
		return nil
	}
	return &s.Options[0]
}

// MeasuredType is the server type of the measured machine, unless the user names one.
const MeasuredType = "this-machine"

// DistinctClusters returns the indexes of the feasible options. Options on the SameMachines are the same purchase, sized
// from different measurements, so only the first of them is listed.
func (s *Sizing) DistinctClusters() (list []int) {
	for i, o := range s.Options {
		if o.Nodes > 0 && !slices.ContainsFunc(list, func(k int) bool { return o.SameMachines(&s.Options[k].PlanOption) }) {
			list = append(list, i)
		}
	}
	return list
}

// AllOptionsFail reports whether every option is either infeasible or TooSlow for the latency targets.
func (s *Sizing) AllOptionsFail() bool {
	return s.Best() == nil || s.Best().TooSlow()
}

// Curve returns the curve of the device type with the given label, or nil if it was not measured in rounds. s may be nil.
func (s *Sizing) Curve(device string) *result.Curve {
	if s == nil {
		return nil
	}
	i := slices.IndexFunc(s.Curves, func(c result.Curve) bool { return c.Name == device && c.Summary != nil })
	if i < 0 {
		return nil
	}
	return &s.Curves[i]
}
