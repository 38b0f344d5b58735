package rounds

import (
	"slices"

	"headroom/loadgen/result"
)

// replicationDelay returns the microseconds by which replicas prolong a write, or nil if the RoleCompared series have
// their own replicas or no writes. It compares the medians at LightLoad. The tails cannot be compared, because the
// replicas share a core.
func replicationDelay(series []Series) *result.Estimate {
	i := slices.IndexFunc(series, func(c Series) bool { return c.AddsReplication })
	if i < 0 {
		return nil
	}
	medianWrite := func(c *Series) *result.Estimate { return c.summarizeLoad(c.LightLoad, nil).writes.P50 }

	alone := medianWrite(&series[0])
	if alone == nil || alone.Value == 0 {
		return nil
	}
	return mapEstimate(medianWrite(&series[i]), func(us float64) float64 { return max(us-alone.Value, 0) })
}

// withWritesDelayed returns a copy of the series in which the writes of the RoleCompared ones took us microseconds longer.
func withWritesDelayed(series []Series, us float64) []Series {
	series = slices.Clone(series)
	for i := range series {
		c := &series[i]
		if c.Role != RoleCompared {
			continue
		}

		c.Samples = slices.Clone(c.Samples)
		for n := range c.Samples {
			s := &c.Samples[n]
			s.Writes.Histogram = s.Writes.Histogram.delayed(us)
			s.All.Histogram = Pool(s.Reads.Histogram, s.Writes.Histogram)
		}
	}
	return series
}
