package model

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
)

// InMemoryCurveKey is the key in Model.Curves of the curve that was measured with records in memory.
const InMemoryCurveKey = "dram"

// LatencyCurve is the response time of a test cluster at several loads. Either list may be empty.
type LatencyCurve struct {
	Reads  []LatencyPoint `json:"reads,omitempty"`
	Writes []LatencyPoint `json:"writes,omitempty"`
	// Copies is the replication factor of the test cluster, or zero if it is unknown.
	Copies int `json:"copies,omitempty"`
	// PipelineDepth is the number of requests that the clients sent together. Zero means one.
	PipelineDepth float64 `json:"pipeline,omitempty"`
	// CommitToDevice reports that the writes waited for the device.
	CommitToDevice bool `json:"commit_to_device,omitempty"`
}

// LatencyPoint holds the percentiles of the response time at one load, in microseconds of real time.
type LatencyPoint struct {
	Load float64  `json:"load"` // the rate as a share of the cluster's maximum throughput; below 1
	P50  Interval `json:"p50_us"`
	P99  Interval `json:"p99_us"`
	P999 Interval `json:"p99_9_us,omitzero"` // zero if it was not measured
}

// Interval is a measured value with its 95 % interval.
type Interval struct {
	Value float64 `json:"value"`
	Low   float64 `json:"low"`
	High  float64 `json:"high"`
}

func (in Interval) isValid() bool {
	return 0 < in.Low && in.Low <= in.Value && in.Value <= in.High && !math.IsInf(in.High, 0)
}

func (p LatencyPoint) isValid() bool {
	return 0 <= p.Load && p.Load < 1 && p.P50.isValid() && p.P99.isValid() && (p.P999 == Interval{} || p.P999.isValid())
}

// mapIntervals returns a copy of the curve with f applied to every interval.
func (c LatencyCurve) mapIntervals(f func(Interval) Interval) LatencyCurve {
	for _, list := range []*[]LatencyPoint{&c.Reads, &c.Writes} {
		*list = slices.Clone(*list)
		for i, p := range *list {
			(*list)[i] = LatencyPoint{p.Load, f(p.P50), f(p.P99), f(p.P999)}
		}
	}
	return c
}

// SetCurve stores the curve of the named device, or of memory if the name is empty. It omits points at or above the
// maximum throughput and points without a finite p50 and p99. An unusable end of an interval becomes the value itself.
// The curve's intervals replace the model's errors of latency.
func (m *Model) SetCurve(device string, c LatencyCurve) {
	c = c.mapIntervals(func(v Interval) Interval {
		if !(Interval{v.Value, v.Low, v.Value}).isValid() {
			v.Low = v.Value
		}
		if !v.isValid() {
			v.High = v.Value
		}
		if !v.isValid() {
			return Interval{}
		}
		return v
	})
	for _, list := range []*[]LatencyPoint{&c.Reads, &c.Writes} {
		*list = slices.DeleteFunc(*list, func(p LatencyPoint) bool { return !p.isValid() })
		slices.SortStableFunc(*list, compareLoads)
	}
	if len(c.Reads)+len(c.Writes) == 0 {
		return
	}
	curves := map[string]LatencyCurve{} // copies of m may share the old map
	maps.Copy(curves, m.Curves)
	curves[cmp.Or(device, InMemoryCurveKey)] = c
	m.Curves = curves
	m.Errors.Mean = 0
	m.Errors.P99 = 0
}

func compareLoads(a, b LatencyPoint) int { return cmp.Compare(a.Load, b.Load) }

func (m *Model) validateCurves() error {
	for name, c := range m.Curves {
		for _, list := range [][]LatencyPoint{c.Reads, c.Writes} {
			if !slices.IsSortedFunc(list, compareLoads) || slices.ContainsFunc(list, func(p LatencyPoint) bool { return !p.isValid() }) {
				return fmt.Errorf("latency_curves.%s: want ascending loads from 0 to below 1, and times with 0 < low <= value <= high", name)
			}
		}
	}
	return nil
}
