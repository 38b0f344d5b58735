package explain

import (
	"fmt"
	"slices"
	"strings"

	"headroom/planner/fact"
	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
	"headroom/planner/store"
	"headroom/planner/store/registry"
)

// ruledOutStoreText names the features that the application needs and the planned store lacks, and a store that has them.
func ruledOutStoreText(p *planfile.Plan) string {
	text, r := MissingFeaturesText(p)+".", p.Requirements
	if r == nil {
		return text
	}

	stores := new(plan.Input).AllStores()
	if today, err := registry.Open(registry.CurrentStoreID(&r.CurrentCluster)); err == nil && r.CurrentCluster.Store.Name != "" {
		stores = slices.Insert(stores, 0, today)
	}
	for _, s := range stores {
		if len(store.UnsupportedFeatures(s, r)) == 0 {
			return text + fmt.Sprintf(" --store %s can.", s.ID().Name)
		}
	}
	return text
}

// leaveBehindClause says how to plan without the oversized keys, if nothing else rules out the store's gateway.
func leaveBehindClause(s store.Store, r *requirements.Requirements) string {
	lacksOnlyLargeValues := slices.Equal(store.UnsupportedFeatures(s, r), []requirements.Feature{requirements.LargeValues})
	if !store.UsesRedisGateway(s, r) || !lacksOnlyLargeValues || len(store.UnsupportedCommands(s, r)) > 0 {
		return ""
	}
	others := strings.ReplaceAll(requirements.JoinList(r.Application.FeaturesExcept(requirements.LargeValues)), " ", "")
	return ", unless you leave the keys above 8 MiB behind (--set application.features=" + others + ")"
}

// observationWarnings warns of measurements of today's cluster that are incomplete, or that disagree with the plan's
// growth rate or CPU model.
func observationWarnings(pl *plan.Planner) (list fact.List) {
	today := &pl.CurrentCluster
	if slices.Contains(today.Faults, requirements.WritesStopped) || today.RejectedWrites > 0 {
		list.Add("incomplete:rejected_writes")
	}

	if pl.StatedDataFactor > 0 {
		list.Add("incomplete:data_peak", pl.StatedDataFactor)
	}

	gaps := slices.DeleteFunc(slices.Clone(today.UnknownAspects), func(u requirements.UnknownAspect) bool {
		return u != requirements.UnknownTopology && u != requirements.UnknownReplicas && u != requirements.UnknownRates &&
			u != requirements.UnknownQueries
	})
	if len(gaps) > 0 {
		list.Add("incomplete:observation", gaps)
	}
	if today.IsUnknown(requirements.UnknownPersistence) {
		list.Add("incomplete:persistence")
	}

	if g := pl.Req.UnevictableGrowth(); g.P10*planfile.HoursPerMonth > today.DataUsed && today.DataUsed > 0 {
		list.Add("growing:doubles", fact.Bytes.Of(g.P50))
	}

	if pl.MeasuredCPUFactor > 0 {
		effect := fact.New("unexplained:model_kept")
		if pl.Model.UsesDefaultCPU() {
			effect = fact.New("unexplained:costs_raised")
		}
		list.Add("unexplained:cpu", pl.MeasuredCPUFactor, effect)
	}
	return list
}

// migrationWarnings names the guarantees of today's cluster that the recommended one changes.
func migrationWarnings(pl *plan.Planner, best *plan.Candidate) fact.List {
	today, title := &pl.CurrentCluster, pl.Store.ID().Title()
	changes := deploymentOf(pl, best).LostGuarantees
	if s := pl.CurrentStore; s != nil && today.Copies > 1 && s.Traits().Replication.Sync && !pl.Store.Traits().Replication.Sync {
		changes = append(changes, fact.New("guarantee:asynchronous"))
	}

	var list fact.List
	for _, change := range changes {
		list.Add("guarantee:of_store", title, change)
	}
	for _, c := range store.GatewayCaveats(pl.Store, pl.Req) {
		list.Add("application:of_store", title, c)
	}
	if history := today.Saturation.HistorySeconds; history > 0 && len(pl.Req.Application.Commands) > 0 && store.UsesRedisGateway(pl.Store, pl.Req) {
		list.Add("application:history", fact.Seconds.Of(history))
	}
	if s := pl.Sharding(best); s != nil && s.Shards > 1 && today.Shards == 1 && today.IsUnknown(requirements.UnknownKeySlots) {
		list.Add("application:hash_slots", title)
	}
	return list
}

// MissingFeaturesText returns a clause that names the features that the application needs and the plan's store lacks.
func MissingFeaturesText(p *planfile.Plan) string {
	text := p.Store.Title() + " cannot serve this application, which depends on " +
		store.DescribeFeatures(p.UnsupportedFeatures, p.UnsupportedCommands)
	if s, err := new(plan.Input).Open(p.Store); err == nil && p.Requirements != nil {
		text += leaveBehindClause(s, p.Requirements)
	}
	return text
}
