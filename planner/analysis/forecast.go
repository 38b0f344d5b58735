package analysis

import (
	"cmp"
	"slices"

	"headroom/planner/model"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
)

// isCache reports whether today's cluster can evict most of its keys at its data limit.
func (c *currentCluster) isCache() bool {
	const most = 0.9
	s := &c.Req.Store
	rarelyExpires := func(n requirements.Namespace) bool { return n.ExpiringShare() < most }
	evictable := s.EvictsAnyKey() || !slices.ContainsFunc(c.Req.Namespaces, rarelyExpires)
	return c.today.Evicting || s.Policy != "" && c.today.DataLimit > 0 && c.today.RejectedWrites == 0 && (evictable || c.today.Watched == 0)
}

// fillsSoon reports whether a steady growth may reach the limit within a week, or within a day if
// the observation was short.
func fillsSoon(f *planfile.Forecast) bool {
	const day = 24 * 3600
	return f != nil && f.LatestSec != nil && (*f.EarliestSec < day || *f.EarliestSec < 7*day && !f.Short)
}

// forecastFull returns when the measured growth reaches the data limit or fills the memory, whichever
// is first. It returns nil if neither is known.
func (c *currentCluster) forecastFull(t requirements.Today) *planfile.Forecast {
	if c.Kind.RAMBytes > 0 {
		t.Memory = c.Kind.RAMBytes
	}
	name := cmp.Or(c.dataLimitName(), "its limit")
	f, ok := t.TimeUntilFull()
	if t.DataLimit == 0 || !(c.isModeled && c.Req.OnFlash()) && t.Memory > 0 && t.DataLimit*float64(max(t.Processes, 1)) > t.Memory {
		t.DataLimit, name = 0, "the server's memory"
		f, ok = t.TimeUntilFull()
	}
	if !ok {
		return nil
	}
	return &planfile.Forecast{
		Name:        name,
		EarliestSec: planfile.Finite(f.Earliest),
		LatestSec:   planfile.Finite(f.Latest),
		WatchedSec:  t.Watched,
		Short:       f.Short,
	}
}

// applyForecast shortens the months until the data runs out of space, if the data was seen to grow faster than the
// requirements state. It reports whether the shortened time makes space the first resource to run out.
func applyForecast(h *planfile.Headroom) bool {
	const secondsPerMonth = model.HoursPerYear * 3600 / 12
	if h.Health == nil || h.Health.Fills == nil || h.Health.Fills.LatestSec == nil {
		return false
	}
	// The first resource is the data limit if there is one, and otherwise the memory.
	r, months := &h.Resources[0], *h.Health.Fills.EarliestSec/secondsPerMonth
	if months >= min(maxGrowthMonths, planfile.OrInf(r.Months)) {
		return false
	}
	r.Months, h.Months = &months, new(min(planfile.OrInf(h.Months), months))
	return *h.Months == months
}
