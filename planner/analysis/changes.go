package analysis

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"

	"headroom/planner/catalog"
	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
	"headroom/planner/store"
	"headroom/planner/store/registry"
)

// migrationChanges returns the differences between two options, the most costly change first. It skips the properties that
// from does not state.
func migrationChanges(input *plan.Input, from, to *planfile.PlanOption) (list []planfile.Obstacle) {
	add := func(differs bool, change planfile.Obstacle) {
		if differs {
			list = append(list, change)
		}
	}
	old, errOld := input.Open(from.Store)
	next, err := input.Open(to.Store)
	known := from.Store.Name != "" && errOld == nil && err == nil
	sameFamily, runs := known && store.SameFamily(old, next), from.Servers > 0
	sharder, isSharder := next.(store.Sharder)
	// Going down to one shard leaves cluster mode, except on a managed service, which can run one shard in that mode.
	switchesMode := from.Shards == 1 && to.Shards > 1 || from.Shards > 1 && to.Shards == 1 && to.Service == ""

	add(to.InOtherRegion(&from.Offer), planfile.OtherRegion)
	add(known && !sameFamily, planfile.OtherClients)
	add(sameFamily && isSharder && !sharder.LoadsSnapshotsOf(old.ID()), planfile.OtherSnapshots)
	add(runs && to.NeedsLicense && !from.NeedsLicense, planfile.OtherEdition)
	add(sameFamily && (switchesMode || to.Copies < from.Copies), planfile.OtherTopology)
	add(runs && to.Service != from.Service, planfile.OtherHosting)
	add(runs && known && to.Storage != from.Storage, planfile.OtherStorage)
	add(from.Servers <= maxServers(input) && to.Servers > maxServers(input), planfile.OtherSize)
	add(from.Provider != "" && to.Provider != "" && to.Provider != from.Provider, planfile.OtherCloud)
	add(sameFamily && old.ID().Name == next.ID().Name && old.ID() != next.ID(), planfile.OtherVersion)
	add(sameFamily && old.ID().Name != next.ID().Name, planfile.OtherServer)
	add(sameFamily && runs && to.Compressed != from.Compressed, planfile.OtherCompression)
	return list
}

// maxServers returns the largest server count that is not a major change from today's cluster: twice today's count, or
// enough for three shards with replicas.
func maxServers(input *plan.Input) int {
	if r := input.Requirements; r != nil && r.CurrentCluster.Servers > 0 {
		return 2 * max(r.CurrentCluster.Servers, requirements.MinClusterShards*r.Redundancy.Sites)
	}
	return math.MaxInt
}

// MarkChanges sets the Changes of the options for input, and the Obstacle of each alternative that has none. The first
// option is the recommended one.
func MarkChanges(input plan.Input, list []planfile.PlanOption) {
	r, best := input.Requirements, &list[0]
	today := *cmp.Or((&planfile.Plan{Options: list}).Option(planfile.OptionCurrent), &planfile.PlanOption{})
	today.Store = registry.CurrentStoreID(&r.CurrentCluster)
	for i := range list {
		o := &list[i]
		if o.Kind == planfile.OptionCurrent {
			continue
		}
		o.Changes = migrationChanges(&input, &today, o)
		differences := slices.DeleteFunc(migrationChanges(&input, best, o), func(c planfile.Obstacle) bool {
			return searchCoveredChange(r, c, best, o) || c == planfile.OtherSnapshots && !slices.Contains(o.Changes, c)
		})
		if len(differences) > 0 && o.Obstacle == "" { // prefer a difference that is also a change from today
			first := slices.IndexFunc(differences, func(c planfile.Obstacle) bool { return slices.Contains(o.Changes, c) })
			o.Obstacle = differences[max(first, 0)]
		}
		if o.Obstacle == planfile.OtherClients && today.Store.Name == "" && input.Store.Name == "" && input.Model == nil {
			o.Obstacle = planfile.OtherStore
		}
	}
}

// searchCoveredChange reports whether the search covered the difference c and simply ranked o below best. If so, c is not
// reported as an obstacle to o.
func searchCoveredChange(r *requirements.Requirements, c planfile.Obstacle, best, o *planfile.PlanOption) bool {
	switch {
	case slices.Contains(o.Changes, c) && !slices.Contains(best.Changes, c) || !best.IsCloseInCost(o):
		return false
	case c == planfile.OtherStorage:
		return o.Service == "" && (o.Storage == planfile.InMemory) == (best.Storage == planfile.InMemory) ||
			o.Service == "" && r.IsAssumed(&r.Namespaces[0], "storage")
	}
	return c == planfile.OtherCloud || c == planfile.OtherCompression || c == planfile.OtherTopology
}

// avoidableChanges are the changes from today's cluster that a restricted search of the same deployment can avoid.
var avoidableChanges = []planfile.Obstacle{planfile.OtherEdition, planfile.OtherTopology, planfile.OtherHosting, planfile.OtherStorage,
	planfile.OtherSize}

// closestToCurrent returns the variant of d whose recommendation needs the fewest avoidable changes from today's cluster,
// and the cheapest among those. A stated value is never overridden.
func (d *deployment) closestToCurrent(ctx context.Context) *deployment {
	pl := d.planner
	if pl.CurrentCluster.Servers == 0 || pl.CurrentStore == nil || !store.SameFamily(pl.CurrentStore, pl.Store) {
		return d
	}
	e, cheapest := pl.EvaluateExistingCluster(), d.option(ctx, 0)
	today := currentClusterOption(pl, e)
	needed := func(o *planfile.PlanOption) []planfile.Obstacle {
		return slices.DeleteFunc(migrationChanges(&d.input, &today, o),
			func(c planfile.Obstacle) bool { return !slices.Contains(avoidableChanges, c) })
	}
	// effort scores the changes that an option needs. Adding many servers scores least, and a change of hosting scores
	// more than all other changes together.
	effort := func(o *planfile.PlanOption) (n int) {
		for _, c := range needed(o) {
			n += cmp.Or(map[planfile.Obstacle]int{planfile.OtherSize: 1, planfile.OtherHosting: 8}[c], 2)
		}
		return n
	}
	if cheapest == nil {
		return d
	}
	closest, best := d, cheapest
	for _, allowed := range append([]planfile.Obstacle{""}, avoidableChanges...) {
		if effort(best) == 0 {
			break
		}
		other := d.withoutAvoidableChanges(e, &today, allowed)
		if o := other.option(ctx, 0); o != nil &&
			cmp.Or(effort(o)-effort(best), cmp.Compare(planfile.OrInf(o.USDPerMonth), planfile.OrInf(best.USDPerMonth))) < 0 {
			closest, best = other, o
		}
	}
	if closest != d && isCheaper(cheapest, best) {
		row := *d.option(ctx, len(d.prices)-1)
		row.Flags = slices.Concat(changeFlags(pl, &today, &row, needed(&row)), choiceFlags(d.input, pl))
		closest.cheaperSkippedOptions = []planfile.PlanOption{row}
	}
	return closest
}

// withoutAvoidableChanges returns d restricted to the clusters that make none of the avoidable changes, except the allowed one. It
// returns d if no machine type remains.
func (d *deployment) withoutAvoidableChanges(e *plan.ExistingCluster, today *planfile.PlanOption, allowed planfile.Obstacle) *deployment {
	input := d.input
	r := input.Requirements.Clone()
	input.Requirements = r
	if s, ok := d.planner.Store.(store.Licensor); ok && allowed != planfile.OtherEdition && !today.NeedsLicense && r.IsAssumed(nil, "max-nodes") {
		r.MaxNodes = s.FreeNodes()
	}
	if allowed != planfile.OtherSize && r.IsAssumed(nil, "max-nodes") {
		r.MaxNodes = min(r.MaxNodes, maxServers(&input)/r.Redundancy.Sites)
	}
	if allowed != planfile.OtherTopology && r.IsAssumed(nil, "store.shards") {
		r.Store.Shards, r.PreservedProperties.ClusterMode = map[bool]int{true: 1}[today.Shards == 1], today.Shards > 1
	}
	if r.IsAssumed(nil, requirements.KeyCopies) && today.Copies > r.Redundancy.Copies[0] {
		r.Redundancy.Copies = []int{today.Copies}
	}
	if allowed != planfile.OtherHosting {
		r.PreservedProperties.Service = today.Service
	}
	if allowed != planfile.OtherStorage && d.planner.Req.OnFlash() && e.MachineType.DeviceClass() != catalog.NoDevice {
		r.PreservedProperties.Device = e.MachineType.DeviceClass()
	}
	other, err := newDeployment(input, d.prices)
	if err != nil {
		return d
	}
	other.currentClusterFlags = d.currentClusterFlags
	return other
}

// changeFlags returns the flags with which plan recommends o, although it needs the given changes from today's cluster.
func changeFlags(pl *plan.Planner, today, o *planfile.PlanOption, needed []planfile.Obstacle) (flags []string) {
	set := func(when bool, key string, value any) {
		if when {
			flags = append(flags, "--set", fmt.Sprint(key, "=", value))
		}
	}
	set(slices.Contains(needed, planfile.OtherStorage) || slices.Contains(needed, planfile.OtherHosting), "catalog.types", o.Type)
	set(slices.Contains(needed, planfile.OtherEdition) || slices.Contains(needed, planfile.OtherSize), "max-servers", pl.Req.MaxNodes)
	set(slices.Contains(needed, planfile.OtherTopology) && (o.Shards > 1) != (today.Shards > 1), "store.shards", 0)
	set(o.Copies < today.Copies, requirements.KeyCopies, o.Copies)
	return flags
}
