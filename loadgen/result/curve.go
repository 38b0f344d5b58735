package result

import (
	"cmp"
	"slices"
	"strings"
)

// Curve is latency against throughput for one configuration, by ascending throughput.
type Curve struct {
	Name   string       `json:"name"`   // the device type, as given to --device
	Device *Device      `json:"device"` // nil for a remote target
	Nodes  int          `json:"nodes"`
	Points []CurvePoint `json:"points"`
	// Cores and Summary are set if the curve was measured in repeated rounds. Cores is the total over all nodes.
	Cores   int           `json:"node_cores,omitempty"`
	Summary *CurveSummary `json:"summary,omitempty"`
}

// CurveSummary holds the main results of a Curve. A nil latency is infinite, and a nil CPU time
// was not measured. CPU times are those of all replicas together, for one client operation. Rates and CPU times
// are those at the machine's typical speed.
type CurveSummary struct {
	OpsPerSecPerCore Estimate  `json:"max_ops_per_s_per_core"` // the maximum throughput per node core
	CPUUS            *Estimate `json:"cpu_us_per_op"`          // the CPU time per operation at the maximum throughput
	// LoadPerCore is the load at which P50US, P99US and LoadCPUUS were measured, in operations per second per node
	// core. It stands for the planned load, or is a light one if there was no plan.
	LoadPerCore float64   `json:"load_ops_per_s_per_core"`
	P50US       *Estimate `json:"p50_us"`
	P99US       *Estimate `json:"p99_us"`
	LoadCPUUS   *Estimate `json:"cpu_us_per_op_at_load"`
	// EchoServerP99US is the p99 of a server that does nothing, measured in the same rounds. It is nil if it was not measured.
	EchoServerP99US *Estimate `json:"machine_p99_us,omitempty"`
	// ReplicationUS is set if one node without replicas was measured in place of a cluster. It is the time that replicas
	// added to the median write at a light load. All latencies include it, but rates and CPU times are those of one node.
	ReplicationUS *Estimate `json:"replication_delay_us,omitempty"`
	// InFlight is the number of requests in flight at the maximum throughput.
	InFlight int `json:"in_flight,omitempty"`
	// Relative compares the maximum throughput with that of the first configuration, if both were measured.
	Relative *RelativeThroughput `json:"relative_throughput,omitempty"`
	// MachineSpeed is the drift of the machine, which all curves of a job share. It is nil if it was not measured.
	MachineSpeed *SpeedRange `json:"machine_speed,omitempty"`
}

// RelativeThroughput compares the maximum throughputs of two configurations that were measured in the same rounds.
type RelativeThroughput struct {
	To    string   `json:"to"`    // the name of the other configuration
	Ratio Estimate `json:"ratio"` // this configuration's throughput divided by the other's
}

// SpeedRange is the range of a machine's speed over the rounds, where 1 is its typical speed.
type SpeedRange struct {
	P10 float64 `json:"p10"` // a tenth of the rounds were slower
	P90 float64 `json:"p90"` // a tenth of the rounds were faster
}

// ReferenceTime is the CPU time of the two parts of a fixed load, in microseconds; see testbed.TimeReferenceLoad.
type ReferenceTime struct {
	ComputeUS float64 `json:"compute_us"`
	KernelUS  float64 `json:"kernel_us"`
}

// Latency holds the response times of one kind of operation. A nil percentile is infinite, and a value of zero means
// that the workload has no such operations.
type Latency struct {
	P50        *Estimate `json:"p50_us"`
	P99        *Estimate `json:"p99_us"`
	Operations int64     `json:"operations,omitempty"` // the number of operations behind the percentiles
}

// Estimate is a result of several rounds. For a rate or a CPU time, the result of a second run is expected to fall between
// Low and High 19 times in 20, unless either is only a bound. For a latency, they are its extremes in up to five periods of the run.
type Estimate struct {
	Value  float64 `json:"value"`
	Low    float64 `json:"low"`
	High   float64 `json:"high"`
	Rounds int     `json:"rounds"`
	// LimitedBy is set if the test rig limited the rounds. A rate is then a lower bound, and a
	// latency an upper bound.
	LimitedBy Interference `json:"limited_by,omitempty"`
	// Excess is the part of a latency's Value that its median period lacks.
	Excess float64 `json:"-"`
	// FromMemory reports that the estimate is that of the in-memory configuration, because the device's own is unknown.
	FromMemory bool `json:"from_memory,omitempty"`
}

// Spread returns the ratio of High to Value. It is 1 for nil and for a value of zero.
func (e *Estimate) Spread() float64 {
	if e == nil || e.Value <= 0 {
		return 1
	}
	return e.High / e.Value
}

// CurvePoint is one load of a Curve. Rates and times are in real time, also if the run's
// device was time-dilated. A nil percentile is infinite, because operations failed.
type CurvePoint struct {
	Dir string `json:"dir,omitempty"` // the run folder (of the typical round, if several), relative to the study
	// ClosedLoop marks a closed loop. Its rate is the maximum throughput, but its latency omits
	// the time that independent clients would have queued.
	ClosedLoop bool     `json:"closed"`
	OpsPerSec  float64  `json:"ops_per_s"` // achieved by all nodes together
	P50US      *float64 `json:"p50_us"`
	P99US      *float64 `json:"p99_us"` // the maximum, if there are too few samples for a p99
	// MeetsLimits reports that the run met the latency limits of the study.
	MeetsLimits       bool     `json:"holds"`
	DeviceReadsPerGet *float64 `json:"device_reads_per_get,omitempty"`

	P50       *Estimate    `json:"p50_estimate_us,omitempty"` // the p50 of several rounds, with its interval
	P99       *Estimate    `json:"p99_estimate_us,omitempty"` // the p99 of several rounds, with its interval
	Reads     *Latency     `json:"reads,omitempty"`           // set if the point was measured in rounds
	Writes    *Latency     `json:"writes,omitempty"`          // set if the point was measured in rounds
	LimitedBy Interference `json:"limited_by,omitempty"`
	Slices    int          `json:"slices,omitempty"` // the number of slices, if the point was measured in rounds
}

// Best returns the point with the highest throughput that met the limits, or nil.
func (c *Curve) Best() *CurvePoint {
	var best *CurvePoint
	for i := range c.Points {
		if p := &c.Points[i]; p.MeetsLimits && (best == nil || p.OpsPerSec > best.OpsPerSec) {
			best = p
		}
	}
	return best
}

// RatePerCoreOrNode converts the cluster's rate to a rate per core, or to a rate per node if the number of cores is unknown.
func (c *Curve) RatePerCoreOrNode(opsPerSec float64) float64 {
	return opsPerSec / float64(max(cmp.Or(c.Cores, c.Nodes), 1))
}

// IsSameLoad reports whether two rates are too close for a test to tell their latencies apart.
func IsSameLoad(a, b float64) bool {
	const tolerance = 1.15 // the error of a predicted maximum throughput
	return max(a, b) <= tolerance*min(a, b)
}

// PointAt returns the open loop with the most slices among those at about the given rate per core, or nil. The
// higher load wins a tie.
func (c *Curve) PointAt(perCore float64) (best *CurvePoint) {
	for i := range c.Points {
		p := &c.Points[i]
		isNear := !p.ClosedLoop && IsSameLoad(perCore, c.RatePerCoreOrNode(p.OpsPerSec))
		if isNear && (best == nil || p.Slices >= best.Slices) {
			best = p
		}
	}
	return best
}

// Inconclusive reports whether Interference limited the lightest open-loop load. If so, the nodes may be able
// to meet the latency limits even if that load missed them.
func (c *Curve) Inconclusive() bool {
	i := slices.IndexFunc(c.Points, func(p CurvePoint) bool { return !p.ClosedLoop })
	return i >= 0 && c.Points[i].LimitedBy != ""
}

// Timescale converts the results of a run on a time-dilated device to real time.
type Timescale struct {
	Dilation float64 // 0 and 1 mean real time
	// FloorUS is the part of each latency that is CPU and network time, which is not dilated.
	FloorUS float64
}

// Rate converts a measured rate to real time.
func (t Timescale) Rate(perSec float64) float64 { return perSec * max(t.Dilation, 1) }

// Latency converts a measured latency in microseconds to real time. It returns nil if us is nil.
func (t Timescale) Latency(us *float64) *float64 {
	if us == nil {
		return nil
	}
	undilated := min(*us, t.FloorUS)
	dilated := max(*us-t.FloorUS, 0)
	return new(undilated + dilated/max(t.Dilation, 1))
}

// Point returns the CurvePoint of a run. The caller sets Dir and MeetsLimits.
func (t Timescale) Point(s *Summary) CurvePoint {
	r := &s.All.Response
	return CurvePoint{
		ClosedLoop:        s.Loop == "closed",
		OpsPerSec:         t.Rate(s.AchievedOpsPerSec),
		P50US:             t.Latency(r.P50),
		P99US:             t.Latency(r.P99OrMax()),
		DeviceReadsPerGet: s.DeviceReadsPerGet,
	}
}

// P99OrMax returns the p99, or the maximum if there are too few samples for a p99.
func (p *Percentiles) P99OrMax() *float64 {
	if slices.Contains(p.TooFewSamples, "p99") {
		return p.Max
	}
	return p.P99
}

// DeviceReadsPerGet returns the read requests to the nodes' devices in the measured phase,
// divided by the operations that read one existing record. It returns nil if there are no
// device samples or no such operations. The requests include those of defragmentation.
func DeviceReadsPerGet(devices map[string][]DeviceSample, s *Summary) *float64 {
	reads, coveredSec := 0.0, 0.0
	for _, samples := range devices {
		secondsByDevice := map[string]float64{}
		for _, d := range samples {
			if strings.HasPrefix(d.Device, LogDevicePrefix) {
				continue
			}

			// A sample covers the OverSec seconds before TSec. Only its overlap with the measured phase counts.
			from := max(d.TSec-d.OverSec, 0)
			to := min(d.TSec, s.DurationSec)
			overlap := max(to-from, 0)
			reads += max(d.ReadsPerS, 0) * overlap
			secondsByDevice[d.Device] += overlap
			coveredSec = max(coveredSec, secondsByDevice[d.Device])
		}
	}
	var gets int64
	for _, name := range []string{"get", "read-modify-write"} {
		gets += s.Operations[name].OK - s.Operations[name].NotFound
	}
	if coveredSec == 0 || gets <= 0 {
		return nil
	}

	// The samples may cover only a part of the run, so the ratio is one of rates and not of counts.
	return new(reads / coveredSec / (float64(gets) / s.DurationSec))
}

// IsMaximum reports whether the cell's rate is a measured maximum, as opposed to a rate that the test has chosen.
func (c *Cell) IsMaximum() bool {
	return c.State == CellDone && !c.IsBound && (c.KneeOpsPerSec != nil || c.Loop == "closed")
}

// RealTimePoint returns the cell's rate (the knee, if one was searched) and its latencies,
// converted to real time. Only a maximum is converted, because any other rate says nothing about the device.
func (c *Cell) RealTimePoint() CurvePoint {
	t := Timescale{Dilation: c.Dilation()}
	rate := c.AchievedOpsPerSec
	if c.KneeOpsPerSec != nil {
		rate = *c.KneeOpsPerSec
	}
	if c.IsMaximum() {
		rate = t.Rate(rate)
	}
	return CurvePoint{OpsPerSec: rate, P50US: t.Latency(c.P50US), P99US: t.Latency(c.P99US), DeviceReadsPerGet: c.DeviceReadsPerGet}
}

// ProfileRef returns the name or the file of an emulated device's profile.
func (d *Device) ProfileRef() string {
	ref := strings.TrimPrefix(d.Spec, "emulated:")
	if at := strings.LastIndexByte(ref, '@'); at >= 0 {
		return ref[:at]
	}
	return ref
}
