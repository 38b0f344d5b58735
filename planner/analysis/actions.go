package analysis

import (
	"cmp"
	"context"
	"slices"

	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
	"headroom/planner/store"
)

const keyIOThreads = "store.io-threads"

// ioThreadCounts are the I/O threads to try in a process that has none. More threads contend for the main one.
var ioThreadCounts = []string{"4", "8"}

// with returns su after the changes of v, whose input must derive from that of su. The caller adds the changes to the
// result's action. The result is nil if the changes contradict the requirements.
func (su *setup) with(v variant) *setup {
	next, err := newSetup(v.Input)
	if err != nil || v.invalid {
		return nil
	}
	next.base = cmp.Or(su.base, su)
	next.action = su.action
	next.flags = slices.Concat(su.flags, v.flags)
	return next
}

// withSetting returns su with a setting for all its namespaces, or nil.
func (su *setup) withSetting(setting string) *setup {
	v := variant{Input: su.input}
	if su.input.Requirements.PlannerChoices.Flash { // a setting may be valid only for records on flash
		v = v.withStorage(true)
	}

	next := su.with(v.withEach(setting, func(n *requirements.Namespace) bool { return n.Flash }))
	if next != nil {
		next.action.Settings = append(slices.Clip(su.action.Settings), setting)
	}
	return next
}

// withFlashIndex returns su with the index on flash. It returns nil unless the planner may choose that. Every lookup then
// reads a device, which no default estimate could check against a latency target.
func (su *setup) withFlashIndex() *setup {
	r := su.planner.Req
	_, hasFlashIndex := su.planner.Store.(store.FlashIndexer)
	isStated := slices.ContainsFunc(r.Namespaces, func(n requirements.Namespace) bool { return !r.IsAssumed(&n, "index") })
	if !hasFlashIndex || !r.OnFlash() || isStated || r.Targets.HasLatencyTarget() {
		return nil
	}
	return su.withSetting("index=flash")
}

// withIOThreads returns su with each number of I/O threads that the planner may choose.
func (su *setup) withIOThreads() (list []*setup) {
	pl := su.planner
	isOpen := pl.Req.Store.IOThreads <= 1 && pl.Req.Source(keyIOThreads) != requirements.SourceStated
	if !isOpen || !store.UsesKey(pl.Store, keyIOThreads) || pl.CurrentService != "" {
		return nil
	}
	for _, n := range ioThreadCounts {
		list = append(list, su.withSetting(keyIOThreads+"="+n))
	}
	return list
}

// withoutHotKey returns su with the load of its hot key spread over today's cluster, or nil if it has no such key. The
// most popular key of a Zipf distribution does not count, because the next ones are almost as popular.
func (su *setup) withoutHotKey(today *todayOption) *setup {
	pl, v := su.planner, variant{Input: su.input}
	r, statedShare := v.CloneRequirements(), 0.0
	for i := range r.Namespaces {
		n := &r.Namespaces[i]
		statedShare = max(statedShare, n.HotKeyShare, n.Observed.HotShardShare)
		n.HotKeyShare, n.Observed.HotShardShare = 0, 0
	}
	if statedShare == 0 {
		return nil
	}

	rate, resource, _ := pl.HottestKeyLoad(today.verdict.Cluster.MachineType)
	share := rate / (pl.MedianDemand.Reads + pl.MedianDemand.Writes)
	if !(share <= statedShare+plan.UtilizationEpsilon) {
		return nil
	}

	// The measurements are those of the busiest process, which is left with an even share of the load.
	even := 1 / float64(cmp.Or(today.Shards, today.Nodes))
	left := even / (even*(1-share) + share)
	v.Relieve(plan.Relief{CPU: left, Network: left})

	if !r.KnowsRates() {
		rate = 0
	}

	next := su.with(v)
	if next != nil {
		next.action.HotKey = &planfile.HotKey{Share: share, OpsPerSec: rate, Resource: resource.Key()}
		next.flags = []string{"--set", "hot-key-share=0"}
	}
	return next
}

// searchInPlace adds the first action that makes today's servers sufficient as they are: relieving a hot key, adding I/O
// threads, or one of the other setups. If there is a hot key, and no action is enough, it returns the setup without that key.
func (rank *ranking) searchInPlace(others []*setup) (relieved *setup) {
	if rank.today == nil {
		return nil
	}

	relieved = rank.current.withoutHotKey(rank.today)
	list := []*setup{relieved}
	if rank.today.lacks(planfile.CPU) {
		list = append(list, rank.current.withIOThreads()...)
	}
	for _, su := range append(list, others...) {
		if su != nil && rank.keepServers(su, su.verdictOnToday()) {
			return nil
		}
	}
	return relieved
}

// needsAction reports whether today's cluster is not known to meet the requirements with all margins.
func (rank *ranking) needsAction() bool {
	return rank.today == nil || rank.today.Obstacle.Outcome.FallsShort() || rank.today.Obstacle.Outcome == planfile.Unchecked
}

// keepServers adds today's cluster in su as an option, if the action of su ends its shortfall. today is the verdict in su.
// It reports whether it added the option.
func (rank *ranking) keepServers(su *setup, today *todayOption) bool {
	if rank.today == nil || today == nil || today.RuledOut {
		return false
	}

	// The cluster may then lack a default margin, like any that is kept. That is accepted if no part could supply the margin:
	// if only the wide range of the CPU costs is the cause, if the cluster could be kept without a replica before, or after
	// a hot key.
	before, after := rank.today.certainRisk(), today.certainRisk()
	keptWithoutReplica := rank.working != nil && today.verdict.LacksRedundancy()
	wasOverloaded := rank.today.RuledOut || before != ""
	mayLackMargin := after == "" && (today.lacks(planfile.CPU) || keptWithoutReplica)
	if key := su.action.HotKey; key != nil {
		wasOverloaded = rank.today.RuledOut || before == key.Resource
		mayLackMargin = after != key.Resource
	}
	if !today.Obstacle.IsZero() && !(wasOverloaded && mayLackMargin) {
		return false
	}

	for i, price := range rank.prices {
		o := keptOption(su, today.verdict, price)
		o.Kind = planfile.OptionPlanned
		o.candidate.IsCurrentCluster = false
		o.keepsServers = true
		rank.options[i] = append(rank.options[i], rank.withEffort(o))
	}
	return true
}

// effortOfAction returns the effort of the steps in the action of o. The properties weigh the resulting cluster.
func (rank *ranking) effortOfAction(o *rankedOption) int {
	a := &o.Action
	switch {
	case o.setup.hasLargeUpgrade:
		return effortLargeUpgrade
	case a.NeedsClusterClients() && o.setup.base.statesProtocol():
		return effortClients
	case o.keepsServers && a.NeedsClusterClients():
		return effortClientsOnly
	case o.keepsServers && a.HotKey != nil:
		return effortHotKeyOnly
	case o.keepsServers && !a.HasParts():
		return effortSettingOnly
	case o.keepsServers:
		return effortUpgradeOnly
	case hasExtraStep(a):
		if rank.working == nil && rank.sparesServers(o) { // resizing never precedes a cluster that can be kept
			return effortSparingStep
		}
		return effortExtraStep
	case len(a.Settings) > 0 && o.Provider != "":
		// In a cloud, another server type is as easy to get as the setting, and has none of its drawbacks.
		return effortSetting
	}
	return 0
}

// hasExtraStep reports whether an action needs work on the hardware or on the application.
func hasExtraStep(a *planfile.Action) bool {
	return a.HasParts() || a.HotKey != nil || a.NeedsClusterClients()
}

// sparesServers reports whether the extra step of o is worth its effort, although the servers change too. It is if the
// best cluster without it changes more, or has twice the servers or the bill. SSDs cost so little that one unpriced
// server less is enough. Priced servers must be cheaper to justify other clients, because they may simply be larger.
func (rank *ranking) sparesServers(o *rankedOption) bool {
	plain := rank.first(func(other *rankedOption) bool { return !other.RuledOut && !hasExtraStep(&other.Action) })
	if plain == nil || plain.Effort > storeEffort(o.planner)+rank.effortOf(&o.PlanOption)+effortSetting {
		return true
	}

	halvesBill := o.USDPerMonth != nil && 2**o.USDPerMonth <= planfile.OrInf(plain.USDPerMonth)
	if o.Action.NeedsClusterClients() && o.USDPerMonth != nil {
		return halvesBill
	}
	needsOnlySSDs := o.Action.Parts.NewDriveBytes > 0 && plain.USDPerMonth == nil
	return halvesBill || 2*o.Servers <= plain.Servers || needsOnlySSDs && o.Servers < plain.Servers
}

// planRequirements returns the requirements that a plan for su stores. They have the settings and the server of its action,
// which deploying needs, but today's cluster and the load as the user described them, which planning again needs.
func (su *setup) planRequirements(planned *requirements.Requirements) *requirements.Requirements {
	if su.base == nil {
		return planned
	}

	r, stated := planned.Clone(), su.base.planner.Req
	r.CurrentCluster, r.Types, r.Sources = stated.CurrentCluster, stated.Types, stated.Sources
	for i, n := range stated.Namespaces {
		r.Namespaces[i].HotKeyShare, r.Namespaces[i].Observed = n.HotKeyShare, n.Observed
	}
	return r
}

// ChooseStore returns the input with a store that keeps records on flash, if the requirements state that storage, and
// today's store has outgrown its memory and cannot use flash. Otherwise it returns the input as it is.
func ChooseStore(ctx context.Context, input plan.Input) plan.Input {
	if input.Model != nil || !input.Requirements.OnFlash() || input.Requirements.CurrentCluster.Store.Name != input.Store.Name {
		return input
	}
	su, err := newSetup(input)
	if err != nil || su.planner.Store.Traits().Storage.Flash {
		return input
	}
	today := su.verdictOnToday()
	if today == nil || !today.Obstacle.Outcome.FallsShort() || !today.lacks(planfile.Memory) {
		return input
	}

	for _, s := range input.AllStores() {
		moved := variant{Input: input}.withStore(s.ID().Name).Input
		if traits := s.Traits(); traits.Storage.Flash && !traits.HasPaidEdition && BestOption(ctx, moved) != nil {
			return moved
		}
	}
	return input
}
