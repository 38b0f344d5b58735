package rounds

import (
	"cmp"
	"slices"

	"headroom/loadgen/result"
)

const (
	// surveyShare is the share of the budget for the rounds from which the first plan is made.
	surveyShare = 0.7
	// maxPlans bounds the plans whose loads are measured. Two clusters in a near tie could otherwise take turns forever.
	maxPlans = 3
)

// runPlannedLoads spends the rest of the budget at the planned loads. It measures again while the plan moves to others.
func (s *roundScheduler) runPlannedLoads() error {
	defer s.convertShares() // the further maxima move the typical one
	for range maxPlans {
		loads, err := s.PlannedLoads(s.series)
		if err != nil || !s.schedulePlannedLoads(loads) {
			return err
		}
		if err := s.runRounds(numPeriods, s.Budget); err != nil {
			return err
		}
	}
	return nil
}

// schedulePlannedLoads replaces the schedule with those of the loads that lack slices, and reports whether there are any.
// The maxima continue, because they show the machine's speed in each round.
func (s *roundScheduler) schedulePlannedLoads(loads [][]float64) (isNeeded bool) {
	clear(s.scheduledLoads)
	for i, planned := range loads {
		c := &s.series[i]
		if !c.isEmulated() && !s.GroupRounds {
			s.scheduledLoads[i] = s.maximumTurns(c)
		}

		// The higher of two similar loads stands for both. A load below the light load would have too few operations.
		measured := append(c.plannedLoads(), c.LightLoad)
		known := slices.DeleteFunc(slices.Clone(measured), c.lacksSlices)
		c.PlannedLoad = 0
		for _, wanted := range slices.SortedFunc(slices.Values(planned), func(a, b float64) int { return cmp.Compare(b, a) }) {
			load := max(wanted, c.LightLoad)
			similar := slices.Concat(known, measured)
			if at := slices.IndexFunc(similar, func(other float64) bool { return result.IsSameLoad(load, other) }); at >= 0 {
				load = similar[at]
			}
			if !slices.Contains(known, load) {
				known = append(known, load)
				s.scheduledLoads[i] = append(s.scheduledLoads[i], scheduledLoad{Step{Load: load, IsPlanned: true}, everyRound})
				isNeeded = true
			}
			if wanted == planned[0] {
				c.PlannedLoad = load
			}
		}
	}
	return isNeeded
}

// lacksSlices reports whether a load has too few slices to decide a latency target. If the test rig limited most of them, but
// not all, the interference may pass, so the load gets one more turn.
func (sr *Series) lacksSlices(load float64) bool {
	samples := sr.samplesAt(load)
	mayPass := sr.LimitedBy(load) != "" && slices.ContainsFunc(samples, func(s Sample) bool { return s.LimitedBy == "" })
	return len(samples) < numPeriods || mayPass && len(samples) < 2*numPeriods
}

// plannedLoads returns the loads that were measured for a plan.
func (sr *Series) plannedLoads() (list []float64) {
	for _, s := range sr.Samples {
		if s.IsPlanned {
			list = append(list, s.Load)
		}
	}
	return list
}
