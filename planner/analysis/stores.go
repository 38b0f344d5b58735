package analysis

import (
	"slices"

	"headroom/planner/planfile"
)

// RankStores sets the recommendation of a comparison, its table of options and its description of today's cluster.
// plans has the plan of each store. As in a single plan, today's cluster is kept unless another is clearly cheaper.
func RankStores(c *planfile.StoreComparison, plans []*planfile.Plan) {
	own := c.CurrentStorePlan(plans)
	if h := own.Headroom; h != nil {
		c.CurrentHeadroomText = append([]string{h.Text}, planfile.Texts(h.Notes)...)
	}
	c.Rank()
	if c.Recommended == nil {
		return
	}
	if i := slices.Index(plans, own); own.CurrentComparison != nil && own.CurrentComparison.KeepsCurrent && c.Stores[i].Servers > 0 &&
		planfile.ChooseOption([]planfile.PlanOption{storeOption(c, plans, i), plans[*c.Recommended].Options[0]}) == 0 {
		c.Recommended = &i
	}
	best := plans[*c.Recommended]
	rows := []planfile.PlanOption{best.Options[0]}
	for i, p := range plans {
		if p != best && len(p.Options) > 0 {
			rows = append(rows, storeOption(c, plans, i))
		}
	}
	isToday := func(o planfile.PlanOption) bool { return o.Kind == planfile.OptionCurrent }
	for _, p := range []*planfile.Plan{own, best} {
		if today := p.Option(planfile.OptionCurrent); today != nil && !slices.ContainsFunc(rows, isToday) {
			rows = append(rows, *today)
		}
	}
	more := slices.DeleteFunc(slices.Clone(best.Options[1:]), func(o planfile.PlanOption) bool {
		return isToday(o) || o.Store != rows[0].Store || o.Kind != planfile.OptionGrowth && !isCheaper(&o, &rows[0])
	})
	c.Options = planfile.FillOptionTable(rows, more)
}

func isCheaper(a, b *planfile.PlanOption) bool {
	return planfile.OrInf(a.USDPerMonth) < planfile.OrInf(b.USDPerMonth)
}

// storeOption returns the best cluster of the i-th store as an alternative to the recommended one.
func storeOption(c *planfile.StoreComparison, plans []*planfile.Plan, i int) planfile.PlanOption {
	o := plans[i].Options[0]
	o.Flags = []string{"--store", o.Store.String()}
	if c.Stores[i].Outcome == planfile.Refuted {
		o.Obstacle, o.Reason = planfile.Insufficient, "a test refuted its plan"
	} else if c.LacksReplicas(i) {
		o.Obstacle = planfile.OtherStore
	} else if o.Obstacle == "" && slices.Contains(o.Changes, planfile.OtherClients) {
		o.Obstacle = planfile.OtherClients
	}
	return o
}
