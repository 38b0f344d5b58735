package model

import "slices"

// MinCurveReads is the number of reads below which a HitCurve is not used. With fewer, chance
// alone moves a hit ratio by more than three percentage points.
const MinCurveReads = 1000

// HitCurve is the hit ratio of an LRU cache against its memory, computed from a trace.
type HitCurve struct {
	// Points is sorted by memory, and no ratio falls from one point to the next. Beyond the last point, the hit ratio
	// is constant.
	Points []HitPoint `json:"points"`
	// Reads counts the reads after the warm-up, which is the first half of the trace.
	Reads int64 `json:"reads"`
	// SampledShare is the share of the keys that were simulated. At 1 the curve is exact.
	SampledShare float64 `json:"sampled_share"`
}

// HitPoint is the hit ratio at one size of a cache. The first read of a key may hit because of a
// request before the trace began, so the hit ratio is only known to lie between Low and High.
type HitPoint struct {
	Bytes float64 `json:"memory_bytes"`
	Low   float64 `json:"hit_ratio"`         // after the warm-up, if all undecided reads miss
	High  float64 `json:"hit_ratio_at_most"` // after the warm-up, if all undecided reads hit
	// ColdStartRatio is the hit ratio of a replay of the whole trace against an empty cache.
	ColdStartRatio float64 `json:"hit_ratio_from_empty"`
}

// IsConclusive reports whether the trace is long enough to determine the hit ratio within two percentage points.
func (p HitPoint) IsConclusive() bool { return p.High-p.Low <= 0.02 }

// At returns the point of the curve for a cache of the given bytes, by interpolation.
func (c *HitCurve) At(bytes float64) HitPoint {
	var below, above HitPoint
	switch i := slices.IndexFunc(c.Points, func(p HitPoint) bool { return p.Bytes >= bytes }); {
	case len(c.Points) == 0, i == 0 && bytes < c.Points[0].Bytes:
		return HitPoint{Bytes: bytes}
	case i == 0:
		return c.Points[0]
	case i < 0:
		last := c.Points[len(c.Points)-1]
		last.Bytes = bytes
		return last
	default:
		below, above = c.Points[i-1], c.Points[i]
	}
	share := (bytes - below.Bytes) / (above.Bytes - below.Bytes)
	mix := func(a, b float64) float64 { return a + share*(b-a) }
	return HitPoint{bytes, mix(below.Low, above.Low), mix(below.High, above.High), mix(below.ColdStartRatio, above.ColdStartRatio)}
}

// MemoryFor returns the smallest size that may reach a hit ratio, and the smallest size that
// certainly does. Either is zero if there is no such size.
func (c *HitCurve) MemoryFor(ratio float64) (possible, certain float64) {
	if c.Reads < MinCurveReads && len(c.Points) > 0 {
		return c.Points[0].Bytes, 0
	}
	for _, p := range slices.Backward(c.Points) {
		if p.High >= ratio {
			possible = p.Bytes
		}
		if p.Low >= ratio {
			certain = p.Bytes
		}
	}
	return possible, certain
}

// TraceSummary describes the trace from which a hit ratio curve was computed.
type TraceSummary struct {
	File     string   `json:"file"`
	Requests int64    `json:"requests"`
	Keys     int64    `json:"keys"`
	Seconds  float64  `json:"duration_s"` // zero if the trace has no timestamps
	HitRatio *float64 `json:"hit_ratio"`  // of the traced system; null if the trace does not show it
	// Skipped counts the commands that the curve leaves out, such as those on sorted sets.
	Skipped int64 `json:"skipped_commands"`
	// Truncated counts the values above 8 MiB, which the curve treats as 8 MiB.
	Truncated int64 `json:"truncated_values"`
	// AssumedSizes counts the keys whose size the trace does not show.
	AssumedSizes int64 `json:"assumed_sizes"`
	Incomplete   bool  `json:"incomplete"` // the capture ended early
}
