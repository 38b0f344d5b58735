package analysis

import (
	"cmp"

	"headroom/planner/model"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
)

// withMeasurements returns the requirements with the measurements t, and with the memory of today's machine type.
func (c *currentCluster) withMeasurements(t requirements.CurrentCluster) *requirements.Requirements {
	r := *c.Req
	r.CurrentCluster = t
	if c.MachineType.RAMBytes > 0 {
		r.CurrentCluster.Memory = c.MachineType.RAMBytes
	}
	return &r
}

// isCache reports whether today's cluster can keep evicting keys at its data limit.
func (c *currentCluster) isCache() bool { return c.withMeasurements(c.measured).CanKeepEvicting() }

// forecastFull returns when the memory that cannot be evicted reaches the data limit or fills the server. For a cache,
// it returns when eviction starts. It returns nil if the capacity or the growth is unknown.
func (c *currentCluster) forecastFull(t requirements.CurrentCluster) *planfile.Forecast {
	r, name := c.withMeasurements(t), cmp.Or(c.dataLimitName(), "its limit")
	f, ok := r.TimeUntilExhausted()
	if r.UnevictableMemory().Limit == 0 {
		name = "the server's memory"
	} else if r.CanKeepEvicting() {
		f, ok = t.TimeUntilFull()
	}
	if !ok {
		return nil
	}
	return &planfile.Forecast{
		Name:                name,
		EarliestSec:         planfile.FiniteOrNil(f.Earliest),
		LatestSec:           planfile.FiniteOrNil(f.Latest),
		WatchedSec:          t.WatchedSeconds,
		ObservationTooShort: f.ObservationTooShort,
	}
}

// applyForecast shortens the months until the data runs out of space, if the data was seen to grow faster than the
// requirements state. It reports whether the shortened time makes space the first resource to run out.
func applyForecast(h *planfile.Headroom) bool {
	const secondsPerMonth = model.HoursPerYear * 3600 / 12
	if h.Health == nil || h.Health.FullForecast == nil || h.Health.FullForecast.LatestSec == nil ||
		h.Health.FullForecast.ObservationTooShort {
		return false
	}
	// The first resource is the data limit if there is one, and otherwise the memory.
	r, months := &h.Resources[0], *h.Health.FullForecast.EarliestSec/secondsPerMonth
	if months >= min(maxGrowthMonths, planfile.OrInf(r.MonthsUntilLimit)) {
		return false
	}
	r.MonthsUntilLimit, h.MonthsUntilLimit = &months, new(min(planfile.OrInf(h.MonthsUntilLimit), months))
	return *h.MonthsUntilLimit == months
}
