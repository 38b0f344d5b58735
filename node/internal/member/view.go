package member

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/protocol/migrate"
	"headroom/node/internal/protocol/viewplan"
	"headroom/node/partition"
	"headroom/node/wire"
)

// reportedNoExpiry is the DefaultTTL that a report gives for records that never expire. Zero there means unknown.
const reportedNoExpiry = math.MaxUint32

// freezeAndReport freezes the namespaces and returns this node's encoded report for a proposed View of
// members.
func (n *Node) freezeAndReport(members []cluster.Member) []byte {
	report := partition.MemberReport{History: n.control.membership.History(), Settings: n.settingsForReport()}
	for _, ns := range n.namespaces {
		report.Namespaces = append(report.Namespaces, ns.freezeAndReport(members))
		if ns.devices.reportedWithout {
			report.Settings.WithoutDevice = append(report.Settings.WithoutDevice, ns.cfg.Name)
		}
	}

	n.reportRecords(report.Settings, members, n.memberRequests.due)
	n.reportAbsences(&report, members)
	n.Identity.AddToReport(&report, members)
	return report.Append(nil)
}

// freezeAndReport freezes the namespace and returns its part of the node's report.
func (ns *Namespace) freezeAndReport(members []cluster.Member) partition.NamespaceReport {
	ns.applyOperatorDecision()

	// Remember what the report says. If either value changes afterwards, another View is needed.
	ns.commands.reviveReported = ns.isRevivePending()
	ns.reportedThreshold = ns.Eviction.HasThreshold()

	replicas := ns.freeze(members)

	report := partition.NamespaceReport{
		Name:            ns.cfg.Name,
		Report:          replicas,
		RF:              ns.cfg.RF,
		AutoRevive:      ns.cfg.AutoRevive,
		Revive:          ns.commands.reviveReported,
		DefaultTTL:      cmp.Or(ns.cfg.DefaultTTL, reportedNoExpiry),
		ShippedByXDR:    len(ns.shippers) > 0,
		EvictsLRU:       ns.cfg.EvictLRU,
		NeverEvicts:     !ns.reportedThreshold,
		AnnouncesStored: ns.cfg.Dir != nil,
		CommitsToDevice: ns.cfg.CommitToDevice,
		Stalled:         ns.stalledReplicas(),
		Provenance:      ns.provenance.Current(),
	}
	if ns.cfg.EvictLRU {
		report.Accesses = ns.Eviction.Accesses.Report()
	}
	if ns.wantsStrong() {
		ns.conversion.isPossible.Store(!ns.IsStrong())
		ns.votes.AddToReport(&report, ns.n.Clock.SafeMS())
	}
	report.Truncation = ns.reportTruncation()
	report.Cutoffs = ns.Eviction.Report()
	return report
}

// commitView puts a stored View into effect; see applyStoredView. Every member computes the same plan from the same reports.
func (n *Node) commitView(c *wire.Commit, truncationErrs []error) {
	v := c.View
	began := n.host.Now()
	n.host.OnCommit(c)
	n.viewCommittedAtMS.Store(0) // until the new View is in effect

	// This step needs the previous View.
	stopped := n.stoppedMembers()
	maps.DeleteFunc(n.control.goodbyes, func(_ cluster.NodeID, k cluster.ViewKey) bool { return k.Less(v.Key) })

	n.view.Store(&v)
	n.absentees.Commit(began, &v)

	if len(n.namespaces) > 0 {
		plans := n.planForCommit(c)
		if plans.AbandonsHistory(plans.View.Index(n.id)) {
			n.abandonHistory()
		}
		n.absences.Commit(plans, n.control.membership.History(), n.id, n.namespaceNames())
		n.forgetCheckedRequests()
		n.commitRecords(plans, stopped, &n.absenceTracker)

		// A purge of tombstones and a removal both need complete replicas, so the fills must not wait for absent nodes.
		if n.absences.TombstonePurges().Urgent || n.absentees.Any(n.isBeingRemoved) {
			n.absentees.EndDelay()
		}
		n.tickAbsences(n.host.Now())
		n.commitNamespaces(plans, truncationErrs)
	}

	// An excluded node keeps its connections, but cannot serve the requests that have reached it.
	n.failForwards(func(r *forwardedRequest) bool { return v.Index(r.node) < 0 && n.control.liveness.Excludes(r.node) })

	n.storeTimesFileSoon(began)
	now, wall := n.host.Clocks()
	n.viewCommittedAtMS.Store(wall / 1e6)
	n.publishLivePeers()
	n.host.PushMap(true)
	n.log.Info("view committed", "view", v.String(), "took", now.Sub(began).Round(10*time.Microsecond))
}

// stoppedMembers returns the members of the current View that have handed their partitions over and exited.
func (n *Node) stoppedMembers() (stopped []cluster.NodeID) {
	v := n.view.Load()
	for id, k := range n.control.goodbyes {
		if v != nil && k == v.Key && v.Index(id) >= 0 && v.Members[v.Index(id)].Quiesced {
			stopped = append(stopped, id)
		}
	}
	return stopped
}

func (n *Node) commitNamespaces(plans *viewplan.Cluster, truncationErrs []error) {
	for i, ns := range n.namespaces {
		committed := plans.Namespaces[ns.cfg.Name]
		ns.commitTruncation(&committed.Truncation, truncationErrs[i])
		ns.applyPlan(committed)
	}

	n.applyEarlyStoredViewReports(plans.View)
	n.installNamespaceNumbers(plans)

	n.Rejections.Forget(plans.View)
	n.joinHistory.recordView(plans, plans.View.Index(n.id))
	n.control.knownNamespaces.Commit(plans, n.namespaceNames())
	n.Progress.ViewChanged()
}

// beginSealing starts to open the strong-consistency namespaces in v.
func (n *Node) beginSealing(v *cluster.View) {
	// A sealed view outdates the stored replicas of earlier views, so a node must seal only a view that it has stored.
	// It may have failed to if its devices have just changed. That change causes another view.
	strongDevicesChanged := slices.ContainsFunc(n.namespaces, func(ns *Namespace) bool { return ns.IsStrong() && ns.WantsRepair() })
	if !strongDevicesChanged {
		n.control.sealer.Begin(v.Key)
	}
}

// applyPlan puts the namespace's part of a committed View into effect.
func (ns *Namespace) applyPlan(committed *viewplan.Namespace) {
	n := ns.n
	ns.commitConsistency(committed)
	droppedBefore := ns.MigrationProgress().DroppedAsTooOld
	if r := committed.RosterDecision; r != nil && r.StartsAnew(n.id) {
		ns.withMigrationCore((*migrate.Core).DistrustReplicas)
	}

	// Evicted records must be gone before the namespace serves.
	ns.Eviction.Commit(committed)

	// Old replicas are examined before commitView changes their states.
	whyTooOld := ns.whyReplicasAreTooOld(committed)
	old := ns.planOldReplicaDisposal(committed)
	ns.commitView(n.host.Now(), committed)
	ns.finishOldReplicas(committed, old, whyTooOld)
	if ns.IsStrong() {
		ns.votes.Commit(committed)
	}

	if dropped := ns.MigrationProgress().DroppedAsTooOld - droppedBefore; dropped > 0 {
		n.log.Warn("replicas dropped: they are too old to merge, and are refilled from other nodes",
			"namespace", ns.cfg.Name, "partitions", dropped, "cause", whyTooOld)
	}
	ns.continueReviveAfterCommit(committed)
	ns.logConfigDifferences(committed)
	if list := ns.AwaitedNodes(); len(list) > 0 {
		n.log.Warn("partitions are unavailable because other nodes may have newer records; "+
			"start those nodes, or run `headroom-node revive` if they are permanently lost",
			"namespace", ns.cfg.Name, "nodes", fmt.Sprint(list))
	}
}

// logConfigDifferences reports where the other members are configured differently, as they are
// during a rolling restart.
func (ns *Namespace) logConfigDifferences(committed *viewplan.Namespace) {
	if len(committed.MembersWithoutNamespace) > 0 {
		ns.n.log.Warn("some members do not have this namespace and hold no replicas of it",
			"namespace", ns.cfg.Name, "members", fmt.Sprint(committed.MembersWithoutNamespace))
	}
	if keys := ns.OverruledSettings(); len(keys) > 0 {
		ns.n.log.Warn("ignoring settings that too few members have", "namespace", ns.cfg.Name, "settings", fmt.Sprint(keys))
	}
	if committed.Policy.RF != ns.cfg.RF {
		ns.n.log.Warn("using another member's replication-factor instead of the configured one",
			"namespace", ns.cfg.Name, "replication_factor", committed.Policy.RF, "configured", ns.cfg.RF)
	}
}

// OverruledSettings returns the keys of this node's settings that do not apply; see registry.Records.Agreed.
func (ns *Namespace) OverruledSettings() (keys []string) {
	committed := ns.CommittedPlan()
	if committed == nil {
		return nil
	}

	for key, isOverruled := range map[string]bool{
		"evict-policy":   ns.cfg.EvictLRU && !committed.Eviction.LRU,
		"evict-used":     ns.Eviction.HasThreshold() && committed.Agreed.NeverEvicts,
		"missing-copies": ns.cfg.AutoRevive && !committed.Policy.Revive && committed.Table.RF() > 0,
		"default-ttl":    ns.defaultTTL() != ns.cfg.DefaultTTL,
	} {
		if isOverruled {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return keys
}

// defaultTTL returns the default-ttl that applies: this node's, unless most members keep records for longer.
func (ns *Namespace) defaultTTL() uint32 {
	committed := ns.CommittedPlan()
	switch {
	case committed == nil || ns.cfg.DefaultTTL == 0:
		return ns.cfg.DefaultTTL
	case committed.Agreed.DefaultTTL == reportedNoExpiry:
		return 0
	}
	return max(ns.cfg.DefaultTTL, committed.Agreed.DefaultTTL)
}

// planForCommit returns the plan for a commit. It is computed once, although both admitView and commitView need it.
func (n *Node) planForCommit(c *wire.Commit) *viewplan.Cluster {
	if m := n.control.plan; m != nil && m.View.Key == c.View.Key {
		return m
	}

	cfg := viewplan.Config{MaxAbsence: n.cfg.MaxAbsence, ClockTolerance: n.cfg.ClockTolerance, NewTable: n.cfg.NewTable}
	compute := func() *viewplan.Cluster { return viewplan.Compute(c, cfg) }
	if n.cfg.SharePlan != nil {
		n.control.plan = n.cfg.SharePlan(c, compute)
	} else {
		n.control.plan = compute()
	}
	return n.control.plan
}
