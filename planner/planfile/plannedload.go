package planfile

import (
	"cmp"
	"slices"

	"headroom/loadgen/result"
	"headroom/planner/fact"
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
	// AddedReadSec and AddedWriteSec are the most that the plan adds to the p99 of a test, for example for round trips between
	// zones, or for drives that the test lacked.
	AddedReadSec  float64 `json:"added_read_s,omitempty"`
	AddedWriteSec float64 `json:"added_write_s,omitempty"`
}

const (
	// maxQuotedShare is the highest share at which a slower test node still shows the latency of a faster planned one.
	maxQuotedShare = 0.5
	// minDecidingOps is the fewest operations that can decide a p99 target. If twice as many were slow as the target allows, these
	// would include one 19 times in 20.
	minDecidingOps = 150
)

// On returns the operations per second and core that make the nodes of a curve as busy as the planned ones. If their maximum is
// only a lower bound, a share of it may be too light a load, so they get at least the planned rate per core.
func (l PlannedLoad) On(c *result.Curve) (healthy, worst float64) {
	top := &c.Summary.OpsPerSecPerCore
	healthy, worst = l.Share*top.Value, l.WorstShare*top.Value
	if top.LimitedBy != "" && !isEmulated(c) && 0 < healthy && healthy < l.PerCore {
		return l.PerCore, worst * l.PerCore / healthy
	}
	return healthy, worst
}

// QuotedOn returns the load at which the latency of a curve is shown: the planned rate per core. If the test nodes are too slow
// for that rate, or have one emulated device whatever their cores, it is the rate that makes them as busy as the healthy cluster.
func (l PlannedLoad) QuotedOn(c *result.Curve) float64 {
	healthy, _ := l.On(c)
	if isEmulated(c) || l.PerCore > max(healthy, maxQuotedShare*c.Summary.OpsPerSecPerCore.Value) {
		return healthy
	}
	return l.PerCore
}

func isEmulated(c *result.Curve) bool { return c.Device != nil && c.Device.Profile != "" }

// LatencyVerdict evaluates latency targets with the measurements at this load. It returns "" if there is no target or no load.
// The reason gives the p99 that did not confirm its target, if the test rig did not limit it.
func (l PlannedLoad) LatencyVerdict(c *result.Curve, t *requirements.Targets) (verdict Verdict, reason fact.Fact) {
	if !t.HasLatencyTarget() || l.PerCore == 0 {
		return "", reason
	}
	if c.Summary == nil {
		return NotChecked, reason
	}

	healthy, worst := l.On(c)
	var targets []p99Target
	add := func(kind string, target, degraded, added float64, of func(*result.CurvePoint) *result.Latency) {
		targets = append(targets, p99Target{kind, healthy, target, added, of}, p99Target{kind, worst, cmp.Or(degraded, target), added, of})
	}
	if l.WriteShare < 1 {
		add("read", t.ReadP99, t.DegradedReadP99, l.AddedReadSec, func(p *result.CurvePoint) *result.Latency { return p.Reads })
	}
	if l.WriteShare > 0 {
		add("write", t.WriteP99, t.DegradedWriteP99, l.AddedWriteSec, func(p *result.CurvePoint) *result.Latency { return p.Writes })
	}

	verdict = Confirmed
	for _, target := range targets {
		if v, why := target.verdictOn(c); Weakest(verdict, v) != verdict {
			verdict, reason = v, why
		}
	}
	return verdict, reason
}

// A p99Target is the target for one kind of operation at one load.
type p99Target struct {
	kind                  string // "read" or "write"
	loadPerCore           float64
	seconds, addedSeconds float64 // the target, or zero for none, and the time that the test lacks
	of                    func(*result.CurvePoint) *result.Latency
}

// verdictOn lets the point at about the target's load decide. Without one, the next higher load can confirm the target, and the
// next lower one can refute it. A test machine only adds latency, so a point that it limited refutes nothing.
func (t p99Target) verdictOn(c *result.Curve) (_ Verdict, reason fact.Fact) {
	if t.seconds == 0 {
		return Confirmed, reason
	}

	var below, above *result.CurvePoint
	for i := range c.Points {
		switch p := &c.Points[i]; {
		case p.ClosedLoop:
		case c.RatePerCoreOrNode(p.OpsPerSec) <= t.loadPerCore:
			below = p
		case above == nil:
			above = p
		}
	}
	if at := c.PointAt(t.loadPerCore); at != nil {
		below, above = at, at
	}

	canDecide := func(p *result.CurvePoint) bool { return p != nil && t.of(p).Operations >= minDecidingOps }
	switch {
	case canDecide(above) && t.of(above).P99 != nil && t.of(above).P99.High <= 1e6*(t.seconds-t.addedSeconds):
		return Confirmed, reason
	case !canDecide(below) || below.LimitedBy != "":
		return NotChecked, reason
	case t.of(below).P99 == nil: // too many operations failed
		return Refuted, reason
	}

	p99 := t.of(below).P99
	reason = fact.New("sizing:p99_range", t.kind, fact.Millis.Of(p99.Low/1e3), fact.Millis.Of(p99.High/1e3+1e3*t.addedSeconds))
	if p99.Low > 1e6*t.seconds {
		return Refuted, reason
	}
	return NotChecked, fact.If(below == above && p99.High < result.InfiniteUS, "sizing:too_close", reason)
}

// Weakest returns the verdict that gives a plan the least support.
func Weakest(verdicts ...Verdict) Verdict {
	order := []Verdict{Refuted, NotChecked, Consistent, Confirmed}
	return slices.MinFunc(verdicts, func(a, b Verdict) int { return slices.Index(order, a) - slices.Index(order, b) })
}
