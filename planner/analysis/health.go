package analysis

import (
	"slices"

	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
)

// health returns the observed state of the cluster, without its sentences. It returns nil if the
// cluster was not observed. t holds the measurements before they were scaled.
func (c *currentCluster) health(h *planfile.Headroom, t requirements.Today) *planfile.Health {
	if t.Watched == 0 && len(t.Unknown)+len(t.Faults) == 0 && t.RejectedWrites == 0 {
		return nil
	}
	x := &planfile.Health{
		Status:          planfile.Sound,
		Faults:          t.Faults,
		RejectedPerSec:  t.RejectedWrites,
		Cache:           c.isCache(),
		EvictionsPerSec: t.Evictions,
		Fills:           c.forecastFull(t),
	}
	if ratio, ok := t.HitRatio(); ok {
		x.HitRatio = &ratio
	}
	exceeded := slices.ContainsFunc(h.Resources, func(r planfile.ResourceHeadroom) bool {
		return planfile.OrInf(r.Healthy) > 1+plan.Tolerance && !(x.Cache && r.Resource == planfile.DataLimit)
	})
	switch {
	case len(t.Faults) > 0 || t.RejectedWrites > 0:
		x.Status = planfile.Failing
	case exceeded || !x.Cache && (fillsSoon(x.Fills) || t.DataLimit > 0 && c.peakDataBytes() > planfile.NearlyFull*t.DataLimit):
		x.Status = planfile.AtRisk
	case t.IsUnknown(requirements.UnknownTopology) || t.IsUnknown(requirements.UnknownRates):
		x.Status = planfile.Incomplete
	}
	return x
}
