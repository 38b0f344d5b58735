package viewplan

import (
	"slices"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/protocol/evict"
	"headroom/node/internal/protocol/origin"
	"headroom/node/internal/protocol/registry"
	"headroom/node/internal/protocol/roster"
	"headroom/node/internal/protocol/truncate"
	"headroom/node/lineage"
	"headroom/node/partition"
	"headroom/node/storage"
	"headroom/node/wire"
)

// Namespace is the immutable state that a View determines for one namespace.
type Namespace struct {
	// View lists the members that have the namespace. Member indexes in the other
	// fields refer to it.
	View   *cluster.View
	Policy partition.Policy
	Table  *partition.Table
	Plan   *partition.Plan
	// Agreed limits the settings that destroy records.
	Agreed registry.Settings
	// RestartWait is how much longer a cache waits for absent nodes before a View may restart its unavailable partitions.
	RestartWait time.Duration
	// HasFills means that some partition of Plan has ReplicasToFill.
	HasFills bool
	// AllCommitToDevice means that all members except witnesses acknowledge only durable writes.
	AllCommitToDevice bool
	// AwaitsCluster means that all partitions are unavailable, because only nodes outside the View can know whether they
	// have records; see Cluster.Searching.
	AwaitsCluster bool
	// MembersWithoutNamespace lists the cluster members that do not have the namespace. BeingRemoved is set if the
	// namespace was removed from the configuration of one of them.
	MembersWithoutNamespace []cluster.NodeID
	BeingRemoved            bool
	// MembersWithoutDevice lists the members whose devices for the namespace have all failed; see placementView.
	MembersWithoutDevice []cluster.NodeID
	// Overruled lists the members that return in this View from a minority whose forced removal is void.
	Overruled []cluster.NodeID
	// RosterDecision and VoterReports are set only for a strong-consistency namespace. VoterReports holds the members'
	// reports, and RosterDecision says whether the View may serve, and with which roster.
	RosterDecision *roster.Decision
	VoterReports   []roster.Member
	// WhyNotStrong says what an AP namespace waits for if a member wants strong consistency. Otherwise it is empty.
	WhyNotStrong string
	// ConversionWait is how much longer the conversion waits for a node that has no member record, or zero.
	ConversionWait time.Duration
	// LacksVoterStates means that a strong member of release 0.10 takes a partition.Candidate for an AP node. The View must
	// not be installed, and all members must report a VoterState for the next one.
	LacksVoterStates bool

	Truncation truncate.Outcome
	Eviction   evict.ReportedCutoffs
	Provenance *partition.Provenance // set for an AP namespace
	// RollbackViewByNode has, for each member whose files were rolled back, the counter of the newest view in which that happened.
	RollbackViewByNode map[cluster.NodeID]uint64

	Settings        []*partition.Settings // for each member of View
	ClusterIndex    []uint16              // for each member of View, its index in the cluster's View
	IDs             []uint8               // for each member of View, the namespace's ID on that member
	Releases        []wire.Release        // for each member of View, its release
	AnnouncesStored []bool                // for each member of View, whether it announces that it has stored a view

	rolledBackNodes []cluster.NodeID // the members whose files of unavailable partitions were rolled back
	restartsLost    bool             // see Cluster.decideRestart
	stances         []stance         // for each member of View
	converts        bool             // the namespace was AP until this View
}

// RolledBackNodes lists the members whose replicas of unavailable partitions cannot serve because their files were rolled
// back, for example to a snapshot.
func (ns *Namespace) RolledBackNodes() []cluster.NodeID { return ns.rolledBackNodes }

// planNamespace computes the table and the plan of a namespace. Members that do not have the namespace
// count as absent.
func (cl *Cluster) planNamespace(cfg Config, all []*partition.MemberReport, name string) *Namespace {
	c := cl.selectMembers(name)
	members := make([]*partition.MemberReport, len(c.ClusterIndex))
	reports := make([]*partition.Report, len(c.ClusterIndex))
	c.AnnouncesStored = make([]bool, len(c.ClusterIndex))
	c.AllCommitToDevice = true
	for i, at := range c.ClusterIndex {
		c.Settings = append(c.Settings, &cl.Members[at].Settings)
		members[i] = all[at]
		r := all[at].Namespace(name)
		reports[i] = r.Report
		c.AnnouncesStored[i] = r.AnnouncesStored
		c.AllCommitToDevice = c.AllCommitToDevice && (r.CommitsToDevice || c.View.Members[i].Rack.Witness())
	}
	c.Policy = partition.PolicyOf(members, name)
	c.Eviction = evict.MergeReports(members, name)
	cl.limitToAgreedSettings(c, name, cfg.MaxAbsence)
	c.Table = cfg.NewTable(placementView(c), c.Policy.RF)
	c.Policy.Revive = c.Policy.Revive && c.Table.RF() > 0 // otherwise no member could hold a revived replica
	cl.decideRestart(c, members, name)

	cl.decideConsistency(c, members, name)
	if !c.Policy.Strong {
		c.planAP(cfg, members, reports, name)
		cl.convert(c, members, name, cfg.MaxAbsence)
	}
	if c.Policy.Strong {
		c.planStrong(cl, cfg, members, reports, name)
	}

	// Members that still search for their cluster must not start the namespace empty; see AwaitsCluster. A
	// strong-consistency namespace does not depend on this rule, because it serves only with a quorum.
	lacksQuorum := c.RosterDecision != nil && !c.RosterDecision.MayServe
	restartsFresh := c.Agreed.AutoRevives && cl.hasRestartedMember()
	if cl.Searching && (lacksQuorum || !c.Policy.Strong) && !restartsFresh {
		c.AwaitsCluster = c.Plan.WithholdIfNeverServed()
	}
	if c.AwaitsCluster && c.restartsLost && cl.hasRestartedMember() {
		c.Plan.RestartWithheld()
	}

	c.HasFills = slices.ContainsFunc(c.Plan.Partitions[:], func(p partition.PartitionPlan) bool { return len(p.ReplicasToFill) > 0 })

	// A cache with unavailable partitions cannot be truncated. The other side of a network partition may renew the
	// records of those partitions, and no merge would drop the renewed records.
	mayMissRenewals := c.IsCache() && !c.Plan.Revive && c.Plan.CountUnavailable() > 0
	c.Truncation = truncate.Decide(c.View, members, name, lacksQuorum || mayMissRenewals)
	return c
}

// hasRestartedMember reports whether a member was in a cluster before its restart. A namespace that accepts data loss may then
// start empty while others wait. Wiped nodes must still wait, or they would found a second cluster.
func (cl *Cluster) hasRestartedMember() bool {
	const beforeRestart = 1 // the origin file stores every time as 1
	wasInCluster := func(m origin.Member) bool { return m.MultiNodeSinceMS == beforeRestart }
	return slices.ContainsFunc(cl.origins.node.members, wasInCluster)
}

// placementView returns the View from which the table of a namespace is computed. In it, the members without a
// working device are witnesses: they vote and forward requests, but hold no replicas.
func placementView(c *Namespace) *cluster.View {
	v := &cluster.View{Key: c.View.Key, Members: slices.Clone(c.View.Members)}
	for _, id := range c.MembersWithoutDevice {
		x := &v.Members[v.Index(id)]
		x.Quiesced, x.Rack = true, x.Rack.OfWitness()
	}
	return v
}

// selectMembers returns a Namespace, still without a plan, whose View lists the members that have the
// namespace.
func (cl *Cluster) selectMembers(name string) *Namespace {
	c := &Namespace{View: cl.View, Overruled: cl.overruled, RollbackViewByNode: map[cluster.NodeID]uint64{}}

	var members []cluster.Member
	for i := range cl.Members {
		x := &cl.Members[i]
		id := slices.Index(x.NamespaceNames, name)
		if id < 0 {
			c.MembersWithoutNamespace = append(c.MembersWithoutNamespace, cl.View.Members[i].Node)
			c.BeingRemoved = c.BeingRemoved || slices.Contains(x.RemovedNamespaces, name)
			continue
		}

		if slices.Contains(x.WithoutDevice, name) {
			c.MembersWithoutDevice = append(c.MembersWithoutDevice, cl.View.Members[i].Node)
		}
		members = append(members, cl.View.Members[i])
		c.ClusterIndex = append(c.ClusterIndex, uint16(i))
		c.IDs = append(c.IDs, uint8(id))
		c.Releases = append(c.Releases, x.Release)
	}

	if len(members) < len(cl.View.Members) {
		c.View = &cluster.View{Key: cl.View.Key, Members: members}
	}
	return c
}

func (cfg Config) agesOf(v *cluster.View, members []*partition.MemberReport) *partition.Ages {
	margin := partition.RollbackMargin + 2*cfg.ClockTolerance
	return partition.AgesOf(v, members, partition.AgeLimits{MaxAbsence: cfg.MaxAbsence, RollbackMargin: margin})
}

// planAP computes the plan of an AP namespace. members and reports are indexed like ns.View.Members.
func (ns *Namespace) planAP(cfg Config, members []*partition.MemberReport, reports []*partition.Report, name string) {
	ages := cfg.agesOf(ns.View, members)
	ages.DemoteRolledBack(reports)
	partition.AwaitStalled(members, name, reports)
	ns.markAbortedConversion(reports)

	apart := partition.SeparationsInView(ns.View, members, cfg.MaxAbsence).WithAges(ages)
	evictions := partition.Evictions{Before: ns.Eviction.All.MinUnevictedStamp(storage.AllRecords), IsCache: ns.IsCache()}
	for _, m := range members {
		evictions.Accesses = append(evictions.Accesses, m.Namespace(name).Accesses...)
	}
	apart = apart.WithEvictions(len(members), evictions)
	apart = apart.WithPurges(name, partition.MergedUpToView(ns.View, members))

	ns.Plan = partition.NewPlan(apart, ns.View, ns.Table, reports)
	ns.Plan.Revive = ns.Policy.Revive || ns.restartsLost
	ns.Plan.RestartsEmpty = ns.restartsLost
	ns.Provenance = partition.ProvenanceAfter(ns.Plan, members, name)

	// Every rollback is recorded, but rolledBackNodes lists only the nodes with a replica of an unavailable partition.
	for m, r := range reports {
		id := ns.View.Members[m].Node
		counter := ages.RolledBackView(m)
		if counter == 0 {
			continue
		}
		ns.RollbackViewByNode[id] = counter
		for pid, k := range &r.Replicas {
			if k.State == lineage.Subset && k.Key.Counter <= counter && !ns.Plan.Partitions[pid].Available {
				ns.rolledBackNodes = append(ns.rolledBackNodes, id)
				break
			}
		}
	}
	slices.Sort(ns.rolledBackNodes)
}

// membershipOf describes the nodes of the cluster to the roster of a namespace.
func (cl *Cluster) membershipOf(ns *Namespace, name string) roster.Membership {
	nodes := roster.Membership{NewEpoch: newOriginID(cl.View.Key, name), IsFollowed: !ns.hasOldRelease(), Converts: ns.converts}
	for _, m := range cl.Records.Select(func(r registry.Record) bool { return r.IsDraining() || !r.IsIntended() }) {
		nodes.Retired = append(nodes.Retired, m.Node)
	}

	absent := cl.Records.Select(func(r registry.Record) bool { return r.IsIntended() && r.Presence != registry.Present })
	successors := cl.Records.Select(func(r registry.Record) bool { return r.IsIntended() && r.Replacing })
	switch {
	case len(absent) > 0:
		nodes.WhyIncomplete = absent[0].Node.String() + " is absent"
	case len(successors) > 0: // their predecessors may be running
		nodes.WhyIncomplete = successors[0].Node.String() + " has replaced a server, and has no vote yet"
	case cl.Searching:
		nodes.WhyIncomplete = "the nodes have not found their cluster, or a seed does not respond"
	case len(ns.MembersWithoutNamespace) > 0:
		nodes.WhyIncomplete = ns.MembersWithoutNamespace[0].String() + " does not have the namespace"
	}
	return nodes
}

// planStrong computes the decision and the plan of a strong-consistency namespace.
func (ns *Namespace) planStrong(cl *Cluster, cfg Config, members []*partition.MemberReport, reports []*partition.Report, name string) {
	v := ns.View
	list := make([]roster.Member, len(members))
	served := make([]int64, len(members))
	ages := cfg.agesOf(v, members)
	for i, m := range members {
		if counter := ages.RolledBackView(i); counter != 0 && !ns.hasOldRelease() {
			list[i].RolledBackView, ns.RollbackViewByNode[v.Members[i].Node] = counter, counter
		}
		list[i].Node = v.Members[i].Node
		list[i].Rack = v.Members[i].Rack
		list[i].MayLeave = v.Members[i].Quiesced && !v.Members[i].Rack.Witness()
		list[i].IsUnused = cl.origins.namespaces[name].members[ns.ClusterIndex[i]].OldestWriteMS == 0
		r := m.Namespace(name)
		list[i].VoterState, list[i].Request = r.VoterState, r.RosterRequest
		if r.VoterState != nil {
			served[i] = r.VoterState.ServedUntilMS
		} else if r.Candidate != nil {
			list[i].VoterState = &roster.VoterState{DataDirID: r.Candidate.DataDirID}
			list[i].IsStillAP = r.Candidate.HasServedAP && slices.Contains(ns.stances, needsStrong)
		}
	}

	// The replicas in an outdated data directory may claim to be Full, but lack acknowledged writes.
	nodes := cl.membershipOf(ns, name)
	decision := roster.Decide(list, nodes)
	for i := range reports {
		if decision.IsOutdated(v.Members[i].Node) {
			reports[i].DemoteAllToSpares()
		}
	}

	isMajority := func(isSelected func(int) bool) bool { return decision.IsMajority(list, isSelected) }
	in := partition.StrongPlanInput{MayServe: decision.MayServe, Revive: ns.Policy.Revive, ServedUntilMS: served, IsMajority: isMajority}
	if in.LacksCompleteReplica(reports) {
		nodes.LacksReplicas = true
		decision = roster.Decide(list, nodes)
	}

	ns.Table = ns.Table.WithMastersAt(decision.EffectiveRoster().MasterSite)
	ns.RosterDecision = decision
	ns.VoterReports = list

	in.ChangesMajorities = decision.ChangesMajorities()
	ns.Plan = partition.NewStrongPlan(v, ns.Table, reports, in)
}
