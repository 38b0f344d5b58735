package planfile

import (
	"cmp"
	"slices"

	"headroom/loadgen/result"
	"headroom/planner/requirements"
)

// PlannedLoad is the load of a cluster's busiest node, in terms that a test on another machine can reproduce.
type PlannedLoad struct {
	PerCore    float64 `json:"ops_per_s_per_core"` // the operations per second for each vCPU of the healthy cluster
	WriteShare float64 `json:"write_share"`        // the share of the operations that are writes
	// Share and WorstShare are the load as a share of the maximum throughput, in the healthy cluster and in the worst state
	// that it must survive.
	Share      float64 `json:"share"`
	WorstShare float64 `json:"worst_share"`
}

const (
	// maxTestShare is the highest share of its maximum throughput that an open loop can put on a test node without a growing queue.
	maxTestShare = 0.9
	// maxQuotedShare is the highest share at which a slower test node still shows the latency of a faster planned one.
	maxQuotedShare = 0.5
	// minConfirmingOps is the fewest operations that can confirm a p99. If twice as many were slow as the target allows, these
	// would include one 19 times in 20.
	minConfirmingOps = 150
)

// On returns the operations per second and core that make the nodes of a curve as busy as the planned ones.
func (l PlannedLoad) On(c *result.Curve) (healthy, worst float64) {
	top := c.Summary.OpsPerSecPerCore.Value
	return min(l.Share, maxTestShare) * top, min(l.WorstShare, maxTestShare) * top
}

// QuotedOn returns the load at which the latency of a curve is shown: the planned rate per core. If the test nodes are too slow
// for that rate, or have one emulated device whatever their cores, it is the rate that makes them as busy as the healthy cluster.
func (l PlannedLoad) QuotedOn(c *result.Curve) float64 {
	healthy, _ := l.On(c)
	isEmulated := c.Device != nil && c.Device.Profile != ""
	if isEmulated || l.PerCore > max(healthy, maxQuotedShare*c.Summary.OpsPerSecPerCore.Value) {
		return healthy
	}
	return l.PerCore
}

// LatencyVerdict evaluates latency targets with the measurements at this load. It returns "" if there are no targets.
func (l PlannedLoad) LatencyVerdict(c *result.Curve, t *requirements.Targets) Verdict {
	if !t.HasLatencyTarget() {
		return ""
	}
	if c.Summary == nil {
		return NotChecked
	}

	healthy, worst := l.On(c)
	verdict := Confirmed
	check := func(target, degradedTarget float64, of func(*result.CurvePoint) *result.Latency) {
		verdict = Weakest(verdict, verdictAt(c, healthy, target, of), verdictAt(c, worst, cmp.Or(degradedTarget, target), of))
	}
	if l.WriteShare < 1 {
		check(t.ReadP99, t.DegradedReadP99, func(p *result.CurvePoint) *result.Latency { return p.Reads })
	}
	if l.WriteShare > 0 {
		check(t.WriteP99, t.DegradedWriteP99, func(p *result.CurvePoint) *result.Latency { return p.Writes })
	}
	return verdict
}

// verdictAt evaluates one target, in seconds, at a load per core. Of the points at about that load, the one with the most
// slices decides. Without such a point, the next higher load can confirm the target, and the next lower one can refute it.
// A test machine only adds latency, so a point that it limited refutes nothing.
func verdictAt(c *result.Curve, load, target float64, of func(*result.CurvePoint) *result.Latency) Verdict {
	if target == 0 {
		return Confirmed
	}

	var below, above *result.CurvePoint
	for i := range c.Points {
		p := &c.Points[i]
		if rate := c.RatePerCoreOrNode(p.OpsPerSec); !p.ClosedLoop && rate <= load {
			below = p
		} else if !p.ClosedLoop && above == nil {
			above = p
		}
	}
	if at := c.PointAt(load); at != nil {
		below, above = at, at
	}

	switch targetUS := 1e6 * target; {
	case above != nil && of(above).Operations >= minConfirmingOps && of(above).P99 != nil && of(above).P99.High <= targetUS:
		return Confirmed
	case below != nil && below.LimitedBy == "" && (of(below).P99 == nil || of(below).P99.Low > targetUS):
		return Refuted
	}
	return NotChecked
}

// Weakest returns the verdict that gives a plan the least support.
func Weakest(verdicts ...Verdict) Verdict {
	order := []Verdict{Refuted, NotChecked, Consistent, Confirmed}
	return slices.MinFunc(verdicts, func(a, b Verdict) int { return slices.Index(order, a) - slices.Index(order, b) })
}
