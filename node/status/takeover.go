package status

import (
	"cmp"
	"maps"
	"math"
	"slices"

	"headroom/node/cluster"
	"headroom/node/sizing"
)

// StandInPct is the highest Namespace.FilledPct at which a node accepts replicas in place of an absent node.
const StandInPct = 100 * sizing.StandInUsageLimit

// PlannedFailures are the failures that a cluster was sized for: that many servers at once, or that many zones. They
// do not affect the placement of replicas.
type PlannedFailures struct {
	Servers int `json:"servers"`
	Zones   int `json:"zones"` // a zone is a rack
}

// Takeover estimates how full a node would be once it has re-replicated its share of some lost nodes' replicas.
type Takeover struct {
	Failure string   // "server" or "zone"
	Lost    []string // the IDs of the lost nodes
	// FilledPct is the resulting Namespace.FilledPct. It is zero if the node takes over nothing, or evicts records to
	// make space. It is infinite if the failure would leave no node at all.
	FilledPct float64
	// Quiesced lists the quiesced members if too few others would remain for all replicas.
	Quiesced []string

	maxFilledPct float64 // the upper limit of FilledPct, which differs while the node has incomplete replicas
}

// Fits reports whether the replicas could be restored, as far as the node can tell.
func (t *Takeover) Fits() bool { return t.FilledPct <= StandInPct && len(t.Quiesced) == 0 }

// PlannedTakeovers returns one Takeover for each kind of planned failure: the worst case for the reporting node. ns
// is one of s.Namespaces. During migrations it returns nothing, because the usage would give a wrong estimate.
func (s *Status) PlannedTakeovers(ns *Namespace) (list []Takeover) {
	if s.PartsLeft > 0 || ns.Copies[s.Node] == 0 {
		return nil
	}

	plan, _ := PlanOf(s, ns)
	list = plan.takeovers(s.Node, ns, s.replicaNodes(ns))
	for i, t := range list {
		if s.PlannedFailures != nil {
			list[i].Quiesced = s.neededQuiesced(ns, t.Lost)
		}
	}
	return list
}

// takeovers returns the effect of each planned failure on the member self, whose report is ns. Without planned failures,
// it assumes that of one server, and reports no lack of nodes.
func (p Plan) takeovers(self string, ns *Namespace, members []Member) []Takeover {
	list := worstFailures(self, members, *cmp.Or(p.Failures, &PlannedFailures{Servers: 1}))
	for i, t := range list {
		if p.Failures == nil || t.FilledPct == 0 {
			list[i].FilledPct, list[i].maxFilledPct = filledAfter(self, ns, without(members, t.Lost), p.RF)
		}
	}
	return list
}

// worstFailures returns, for each kind of planned failure, the loss that gives the member self the most replicas.
// FilledPct is set only if the failure would leave no node.
func worstFailures(self string, members []Member, planned PlannedFailures) (list []Takeover) {
	// Order the servers and the zones so that the worst loss comes first. The servers of this node's zone lead,
	// because their replicas tend to stay in the zone. The servers of the smallest zones follow, because those zones
	// vanish first. Among whole zones, the largest lead, because they hold the most replicas.
	own, others := groupPeers(self, members, zoneOf)
	servers := slices.Concat(append([][]string{own}, others...)...)
	slices.Reverse(others)

	add := func(failure string, lost []string, leavesNone bool) {
		t := Takeover{Failure: failure, Lost: lost}
		if leavesNone {
			t.FilledPct = math.Inf(1)
		}
		list = append(list, t)
	}
	if k := planned.Servers; k > 0 {
		add("server", servers[:min(k, len(servers))], k > len(servers))
	}
	if k := planned.Zones; k > 0 {
		add("zone", slices.Concat(others[:min(k, len(others))]...), k > len(others))
	}
	return list
}

// replicaNodes returns the members to which replicas of ns are assigned.
func (s *Status) replicaNodes(ns *Namespace) []Member {
	return slices.DeleteFunc(slices.Clone(s.Members), func(m Member) bool { return ns.Copies[m.Node] == 0 })
}

// neededQuiesced returns the quiesced members if, without them and the lost nodes, too few nodes remain for all
// replicas of ns. A quiesced node is about to stop, so it does not count as a spare.
func (s *Status) neededQuiesced(ns *Namespace, lost []string) (quiesced []string) {
	remaining := 0
	for _, m := range s.Members {
		if m.Quiesced {
			quiesced = append(quiesced, m.Node)
		} else if ns.Copies[m.Node] > 0 && !slices.Contains(lost, m.Node) {
			remaining++
		}
	}
	if remaining >= ns.RF {
		return nil
	}
	return quiesced
}

// TakeoverOf estimates the effect on the reporting node if other nodes are lost. ns is one of s.Namespaces.
func (s *Status) TakeoverOf(ns *Namespace, lost []string) Takeover {
	t := Takeover{Failure: "server", Lost: lost}
	if ns.Copies[s.Node] > 0 && len(lost) > 0 && !slices.Contains(lost, s.Node) {
		t.FilledPct, _ = filledAfter(s.Node, ns, without(s.replicaNodes(ns), lost), ns.RF)
	}
	return t
}

// filledAfter returns the range of the FilledPct of the member self once members hold all replicas. ns is that member's
// report. Both limits are zero if it takes over nothing, or evicts records to make space. They differ while it has
// incomplete replicas, which may be empty or nearly complete.
func filledAfter(self string, ns *Namespace, members []Member, rf int) (low, high float64) {
	// Replicas are spread over sites if all members have one, and otherwise over zones.
	domainOf := zoneOf
	if !slices.ContainsFunc(members, func(m Member) bool { return m.Site == 0 }) {
		domainOf = func(m *Member) failureDomain { return failureDomain{site: m.Site} }
	}

	// Count the nodes of each domain. This node's domain comes first, and the 1 is this node itself.
	own, others := groupPeers(self, members, domainOf)
	sizes := []int{1 + len(own)}
	for _, nodes := range others {
		sizes = append(sizes, len(nodes))
	}
	after := math.Floor(partitionShare(sizes, rf) * cluster.Partitions)

	held := float64(ns.Copies[self] + ns.SurplusReplicas)
	complete := held - float64(ns.IncompleteReplicas)
	switch {
	case after <= complete || ns.evictsForSpace():
		return 0, 0
	case complete <= 0:
		return 0, math.Inf(1)
	case after <= held:
		return 0, ns.FilledPct * after / complete
	}
	return ns.FilledPct * after / held, ns.FilledPct * after / complete
}

// evictsForSpace reports whether the namespace is a cache, which evicts records to make space for more replicas.
func (ns *Namespace) evictsForSpace() bool {
	allAreEvictable := ns.Limits.EvictPolicy == "lru" || ns.Limits.DefaultTTLS > 0
	wouldEvict := (ns.Eviction == "idle" || ns.Eviction == "soon") && allAreEvictable && len(ns.Overruled) == 0
	return ns.Eviction == Evicting || wouldEvict
}

// failureDomain identifies a site, a rack, or a node without a rack.
type failureDomain struct {
	site uint8
	rack uint32
	node string
}

func zoneOf(m *Member) failureDomain {
	if m.Rack == 0 {
		return failureDomain{node: m.Node}
	}
	return failureDomain{site: m.Site, rack: m.Rack}
}

// groupPeers returns the members other than self: those in its domain, and those of each other domain, smallest first.
func groupPeers(self string, members []Member, domainOf func(*Member) failureDomain) (own []string, others [][]string) {
	var ownDomain failureDomain
	byDomain := map[failureDomain][]string{}
	for i := range members {
		m := &members[i]
		if m.Node == self {
			ownDomain = domainOf(m)
		} else {
			byDomain[domainOf(m)] = append(byDomain[domainOf(m)], m.Node)
		}
	}

	own = byDomain[ownDomain]
	delete(byDomain, ownDomain)
	return own, slices.SortedFunc(maps.Values(byDomain), func(a, b []string) int {
		return cmp.Or(cmp.Compare(len(a), len(b)), cmp.Compare(a[0], b[0]))
	})
}

// partitionShare returns the share of all partitions that a node of the first domain holds. sizes has the number of
// nodes in each domain. The function follows the quotas of package partition, whose tables take too long to build at
// every poll. Nodes get equal shares, except where that would spread a partition's replicas over fewer domains.
func partitionShare(sizes []int, rf int) float64 {
	// replicasOf returns the mean number of a partition's replicas in a domain of size nodes. Each node aims for
	// evenShare of the partitions. But the domain holds between level-1 and level replicas, and at most one per node.
	replicasOf := func(size, level int, evenShare float64) float64 {
		return min(max(float64(size)*evenShare, float64(min(size, level-1))), float64(min(size, level)))
	}
	total := func(level int, evenShare float64) (sum float64) {
		for _, size := range sizes {
			sum += replicasOf(size, level, evenShare)
		}
		return sum
	}

	// level is the highest number of a partition's replicas in one domain.
	level := 1
	for level < rf && total(level, 1) < float64(rf) {
		level++
	}

	// Bisect for the evenShare at which the domains hold rf replicas together. After 20 steps, the error is far below
	// one partition.
	low, high := 0.0, 1.0
	for range 20 {
		if middle := (low + high) / 2; total(level, middle) < float64(rf) {
			low = middle
		} else {
			high = middle
		}
	}
	return replicasOf(sizes[0], level, high) / float64(sizes[0])
}
