package planfile

import (
	"cmp"
	"testing"

	"headroom/loadgen/result"
	"headroom/planner/fact"
	"headroom/planner/requirements"
	"headroom/workloads/expect"
)

// tailAt is the range of the read p99 at a rate, in milliseconds. A high end of zero means that operations failed.
type tailAt struct {
	rate, low, high float64
	limitedBy       result.Interference
	slices          int
	operations      int64
}

// curveWith returns a curve of one core, whose maximum is 10,000 operations/s.
func curveWith(tails ...tailAt) *result.Curve {
	c := &result.Curve{Cores: 1, Summary: &result.CurveSummary{OpsPerSecPerCore: result.Estimate{Value: 10_000}}}
	for _, t := range tails {
		p := result.CurvePoint{OpsPerSec: t.rate, LimitedBy: t.limitedBy, Slices: t.slices,
			Reads: &result.Latency{Operations: cmp.Or(t.operations, minDecidingOps)}, Writes: &result.Latency{Operations: minDecidingOps, P99: &result.Estimate{Low: 30e3, High: 40e3}}}
		if t.high > 0 {
			p.Reads.P99 = &result.Estimate{Low: 1e3 * t.low, High: 1e3 * t.high}
		}
		c.Points = append(c.Points, p)
	}
	c.Points = append(c.Points, result.CurvePoint{ClosedLoop: true, OpsPerSec: 10_000, Reads: &result.Latency{P99: &result.Estimate{}}})
	return c
}

func TestTheLoadsOfTheTestNodes(t *testing.T) {
	c := curveWith()
	f := func(l PlannedLoad, wantQuoted, wantHealthy, wantWorst float64) {
		t.Helper()
		healthy, worst := l.On(c)
		expect.DeepEqual(t, "loads", []float64{l.QuotedOn(c), healthy, worst}, []float64{wantQuoted, wantHealthy, wantWorst})
	}
	f(PlannedLoad{PerCore: 1000, Share: 0.25, WorstShare: 0.5}, 1000, 2500, 5000)
	f(PlannedLoad{PerCore: 5000, Share: 0.25, WorstShare: 0.5}, 5000, 2500, 5000)
	f(PlannedLoad{PerCore: 5001, Share: 0.25, WorstShare: 0.5}, 2500, 2500, 5000)
	f(PlannedLoad{PerCore: 7000, Share: 0.75, WorstShare: 0.75}, 7000, 7500, 7500)
	f(PlannedLoad{PerCore: 20_000, Share: 1, WorstShare: 1}, 10_000, 10_000, 10_000)
	c.Summary.OpsPerSecPerCore.LimitedBy = result.ByGenerator
	f(PlannedLoad{PerCore: 4000, Share: 0.25, WorstShare: 0.5}, 4000, 4000, 8000)
	c.Device = &result.Device{Profile: "nvme"}
	f(PlannedLoad{PerCore: 1000, Share: 0.25, WorstShare: 0.5}, 2500, 2500, 5000)
}

func TestALatencyTargetIsConfirmedOnlyByAMeasurementAtOrAboveItsLoad(t *testing.T) {
	load, targets := PlannedLoad{PerCore: 2000, Share: 0.2, WorstShare: 0.5}, requirements.Targets{ReadP99: 0.010}
	var reason fact.Fact
	f := func(name string, want Verdict, tails ...tailAt) {
		t.Helper()
		var got Verdict
		got, reason = load.LatencyVerdict(curveWith(tails...), &targets)
		expect.Equal(t, name, got, want)
	}
	fast := tailAt{rate: 2000, low: 1, high: 2}
	f("both loads", Confirmed, fast, tailAt{rate: 4600, low: 2, high: 10})
	f("only a higher load", Confirmed, tailAt{rate: 7000, low: 2, high: 9})
	f("only a lower load", NotChecked, fast)
	expect.Equal(t, "reason without a measurement", reason.String(), "")
	f("a target within the range", NotChecked, fast, tailAt{rate: 5000, low: 9, high: 11})
	expect.Equal(t, "reason", reason.String(), "too close to the target, with a read p99 of 9 ms to 11 ms")
	f("slow after a failure", Refuted, fast, tailAt{rate: 5500, low: 11, high: 12})
	expect.Equal(t, "reason", reason.String(), "a read p99 of 11 ms to 12 ms")
	f("slow while healthy", Refuted, tailAt{rate: 1000, low: 11, high: 12}, tailAt{rate: 5000, low: 9, high: 11})
	f("slow only at a higher load", NotChecked, fast, tailAt{rate: 7000, low: 11, high: 12})
	f("failed operations", Refuted, fast, tailAt{rate: 5000})
	f("a slow test machine", NotChecked, fast, tailAt{rate: 5000, low: 11, high: 12, limitedBy: result.BySteal})
	f("fast despite the machine", Confirmed, fast, tailAt{rate: 5000, low: 3, high: 4, limitedBy: result.BySteal})
	f("too few operations", NotChecked, fast, tailAt{rate: 5000, low: 3, high: 4, operations: minDecidingOps - 1})
	f("too few slow ones", NotChecked, fast, tailAt{rate: 5000, low: 30, high: 40, operations: 1})
	f("the higher of two loads decides", Refuted, fast, tailAt{rate: 4400, low: 1, high: 2}, tailAt{rate: 5100, low: 11, high: 12})
	f("more slices decide", Refuted, fast, tailAt{rate: 4800, low: 11, high: 12, slices: 7}, tailAt{rate: 5000, low: 1, high: 2, slices: 3})

	load.AddedReadSec = 0.007
	f("a round trip that the test lacks", NotChecked, fast, tailAt{rate: 5000, low: 3, high: 4})
	load.AddedReadSec = 0

	targets.DegradedReadP99 = 0.020
	f("a target for failures", Confirmed, fast, tailAt{rate: 5000, low: 11, high: 12})
	targets.WriteP99 = 0.020
	f("no writes", Confirmed, fast, tailAt{rate: 5000, low: 11, high: 12})
	load.WriteShare = 0.1
	f("slow writes", Refuted, fast, tailAt{rate: 5000, low: 11, high: 12})
	load.PerCore = 0
	f("no load", "", fast)
	load.PerCore, targets = 2000, requirements.Targets{}
	f("no target", "", fast)
}
