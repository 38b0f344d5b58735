package analysis

import (
	"cmp"
	"slices"

	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
)

// CheckToday evaluates the cluster that r describes under "today" as a plan does, but without a search. The result has
// the spare capacity and, if the cluster was observed, the checks and the first limit. It is nil if r describes no cluster.
func CheckToday(r *requirements.Requirements) (*planfile.Headroom, error) {
	pl, err := plan.New(plan.Input{Requirements: r, Store: r.Today.Store})
	if err != nil {
		return nil, err
	}
	return todayHeadroom(pl, r, todayMemoryBudget(pl, r)), nil
}

// todayMemoryBudget returns the memory budget of today's servers. It returns nil for a managed service, which sets the
// data limit and the container limit itself.
func todayMemoryBudget(pl *plan.Planner, r *requirements.Requirements) *planfile.MemoryBudget {
	if pl.TodayService != "" {
		return nil
	}
	return MemoryBudget(pl.TodayStore, withinMachine(r, pl.TodayType))
}

// health returns the observed state of the cluster, without its sentences. It returns nil if the
// cluster was not observed. t holds the measurements before they were scaled.
func (c *currentCluster) health(h *planfile.Headroom, t requirements.Today) *planfile.Health {
	if t.Watched == 0 && len(t.Unknown)+len(t.Faults) == 0 && t.RejectedWrites == 0 {
		return nil
	}
	return (&checker{cluster: c, today: &t, resources: h.Resources, isSoon: requirements.Forecast.Soon}).run()
}

// statusOf summarizes the checks.
func statusOf(x *planfile.Health) planfile.Status {
	switch risks := x.WithOutcome(planfile.CheckAtRisk); {
	case len(risks) > 0 && risks[0].Cause == planfile.FailsNow:
		return planfile.Failing
	case len(risks) > 0:
		return planfile.AtRisk
	case x.Check(planfile.CheckAvailability).Outcome == planfile.CheckNotRun:
		return planfile.Incomplete
	}
	return planfile.Sound
}

// firstLimit returns the check whose limit is reached first or, if no time is known, the one with the highest
// utilization. Checks that are at risk take precedence. The result is empty if no check has a limit.
func firstLimit(x *planfile.Health) planfile.CheckName {
	hasNoLimit := func(c planfile.HealthCheck) bool { return c.Utilization == nil && c.SecondsLeft == nil }
	for _, outcome := range []planfile.CheckOutcome{planfile.CheckAtRisk, planfile.CheckOK} {
		list := slices.DeleteFunc(x.WithOutcome(outcome), hasNoLimit)
		if len(list) == 0 {
			continue
		}
		return slices.MinFunc(list, func(a, b planfile.HealthCheck) int {
			return cmp.Or(cmp.Compare(planfile.OrInf(a.SecondsLeft), planfile.OrInf(b.SecondsLeft)),
				cmp.Compare(planfile.OrInf(b.Utilization), planfile.OrInf(a.Utilization)))
		}).Name
	}
	return ""
}
