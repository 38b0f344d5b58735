package partition

import (
	"cmp"

	"headroom/node/cluster"
	"headroom/node/internal/planted"
	"headroom/node/lineage"
)

// A strong-consistency namespace never serves on two sides of a network partition. A partition is
// served only in a View that has a quorum (package roster), from a "complete" replica: one that has
// every acknowledged write. All other replicas count as Spares. They are overwritten, and only
// reduce the data that a fill must send.
//
// A View is sealed once all its members have committed it, and serves only after that. Report.EstablishedViews is the
// newest View known to be sealed in which the partition was served. A replica's Key is the newest committed View in
// which it was complete. That View need not have been sealed. If it was not, it served no request, and the replica is
// as good as before.

// StrongPlanInput holds the inputs that NewStrongPlan needs in addition to the reports.
type StrongPlanInput struct {
	// MayServe means that the View may serve. Otherwise every partition is unavailable, and no replica
	// changes.
	MayServe bool
	// ChangesMajorities means that the View puts a roster with other voters or another tie-breaker in force.
	ChangesMajorities bool
	// Revive restarts the partitions without a complete replica from their newest replicas, or as empty partitions if
	// no replica has records. The newest version of each record on those replicas wins.
	Revive bool
	// ServedUntilMS is, by member index, the Unix time in milliseconds until which the member's replicas
	// received every write.
	ServedUntilMS []int64
	// IsMajority reports whether the selected members are a majority of the voters.
	IsMajority func(isSelected func(member int) bool) bool
}

// DemoteAllToSpares turns all replicas of the report into Spares, so that none can serve, and clears EstablishedViews and Lineages.
func (r *Report) DemoteAllToSpares() {
	for pid := range r.Replicas {
		if k := &r.Replicas[pid]; k.State != lineage.None {
			k.State = lineage.Leftover
		}
		r.EstablishedViews[pid], r.Lineages[pid] = cluster.ViewKey{}, ""
	}
}

// Loss describes the partitions that have no complete replica, or had none when they were revived.
type Loss struct {
	Partitions int
	Empty      int   // the number of those partitions that have no record on any member
	SinceMS    int64 // the Unix time in milliseconds from which writes may be missing; zero if unknown
	Revived    bool  // the View has revived them
}

// NewStrongPlan is NewPlan for a strong-consistency namespace. It modifies the reports.
func NewStrongPlan(v *cluster.View, t *Table, reports []*Report, in StrongPlanInput) *Plan {
	p := &Plan{Key: v.Key, members: v.Members, changesMajorities: in.ChangesMajorities}
	if !in.MayServe {
		for pid := range p.Partitions {
			p.Partitions[pid].Master = NoMember
			p.Partitions[pid].Replicas = t.Replicas(pid)
		}
		return p
	}

	pl := planner{key: v.Key, table: t, reports: reports, strong: true, replicas: make([]lineage.Replica, len(v.Members))}
	for pid := range p.Partitions {
		summary := summarizeStrong(reports, pid, in)
		if summary.mayHaveLostWrites() {
			p.Loss.add(in.ServedUntilMS, reports, pid, summary.bestReplica)
			summary.revived = in.Revive
			p.Loss.Revived = in.Revive
		}

		summary.normalizeReports(reports, pid)
		pl.planPartition(pid, &p.Partitions[pid])
		p.Partitions[pid].HasSuspectReplica = hasSuspectReplica(reports, pid, p.Partitions[pid].Master)
		if summary.revived {
			p.Partitions[pid].revivedReplica = summary.bestReplica
		}
		if summary.revived || !p.Partitions[pid].Available {
			p.Partitions[pid].ReportedEstablishedView = summary.newestServedView
		}
	}
	return p
}

// hasSuspectReplica returns PartitionPlan.HasSuspectReplica.
func hasSuspectReplica(reports []*Report, pid int, master uint16) bool {
	for m, r := range reports {
		if r == nil {
			continue
		}
		isRepeated := m == int(master) && r.MayDiffer[pid] == lineage.WritesInFlight
		if r.MayDiffer[pid] != 0 && !isRepeated {
			return true
		}
	}
	return false
}

// LacksCompleteReplica reports whether the View serves, but leaves a partition unavailable.
func (in StrongPlanInput) LacksCompleteReplica(reports []*Report) bool {
	if !in.MayServe || in.Revive {
		return false
	}
	for pid := range cluster.Partitions {
		if s := summarizeStrong(reports, pid, in); s.mayHaveLostWrites() {
			return true
		}
	}
	return false
}

// strongSummary summarizes the replicas of a strong-consistency partition.
type strongSummary struct {
	newestServedView   cluster.ViewKey // the newest View known to be sealed in which the partition was served
	hasCompleteReplica bool            // some member has a complete replica
	bestReplica        lineage.Replica // the most complete replica with records; its State is None if there is none
	revived            bool            // the replicas with the state and View counter of bestReplica count as complete
}

// isEquallyComplete reports whether c is as complete as best, according to their states and Views.
func isEquallyComplete(c, best lineage.Replica) bool {
	return c.HoldsRecords() && c.State == best.State && c.Key.Counter == best.Key.Counter
}

// mayHaveLostWrites reports whether the partition has served, but has no complete replica.
func (s *strongSummary) mayHaveLostWrites() bool {
	return !s.newestServedView.IsZero() && !s.hasCompleteReplica
}

func summarizeStrong(reports []*Report, pid int, in StrongPlanInput) (summary strongSummary) {
	for _, r := range reports {
		if r != nil && summary.newestServedView.Less(r.EstablishedViews[pid]) {
			summary.newestServedView = r.EstablishedViews[pid]
		}
	}
	for _, r := range reports {
		if r == nil {
			continue
		}
		c := r.Replicas[pid]
		summary.hasCompleteReplica = summary.hasCompleteReplica || isComplete(c, r.EstablishedViews[pid], summary.newestServedView)
		if c.IsMoreComplete(summary.bestReplica) {
			summary.bestReplica = c
		}
	}
	if !summary.hasCompleteReplica {
		summary.skipUnopenedViews(reports, pid, in)
	}
	return summary
}

// skipUnopenedViews finds a complete replica behind a View that a crash left sealed on only a minority. The majority
// may have committed a later View without learning of that seal, so that no replica has the sealed View's key.
//
// A View serves only after a majority has sealed it. If a majority knows of no View after the one on which such a
// replica builds, then none has served, and the replica has every acknowledged write.
func (s *strongSummary) skipUnopenedViews(reports []*Report, pid int, in StrongPlanInput) {
	for _, r := range reports {
		if r == nil || !s.newestServedView.Less(r.Replicas[pid].Key) {
			continue
		}

		base := r.EstablishedViews[pid]
		knowsNoLaterView := func(m int) bool {
			// A voter that knows of no View at all may have been admitted since, and proves nothing.
			return reports[m] != nil && !reports[m].EstablishedViews[pid].IsZero() && !base.Less(reports[m].EstablishedViews[pid])
		}
		if isComplete(r.Replicas[pid], base, base) && in.IsMajority(knowsNoLaterView) {
			s.newestServedView = base
			s.hasCompleteReplica = true
			return
		}
	}
}

// normalizeReports rewrites the reports so that all complete replicas of the partition are equal, and all
// others are Spares. Complete replicas differ at most by unacknowledged writes.
func (s *strongSummary) normalizeReports(reports []*Report, pid int) {
	best := lineage.Replica{State: lineage.Full, Empty: true, Key: s.newestServedView}
	if s.newestServedView.IsZero() {
		best.Key = cluster.ViewKey{Counter: 1} // every replica needs a nonzero key
	}

	countsAsComplete := func(r *Report) bool {
		if s.revived {
			return isEquallyComplete(r.Replicas[pid], s.bestReplica)
		}
		return isComplete(r.Replicas[pid], r.EstablishedViews[pid], s.newestServedView)
	}
	full := make([]bool, len(reports))
	for i, r := range reports {
		full[i] = r != nil && countsAsComplete(r)
		if full[i] {
			best.Empty = best.Empty && r.Replicas[pid].Empty
		}
	}
	for i, r := range reports {
		switch {
		case r == nil:
			continue
		case full[i]:
			r.Replicas[pid] = best
		case r.Replicas[pid].State != lineage.None:
			r.Replicas[pid].State = lineage.Leftover
		}

		switch {
		case s.revived && s.bestReplica.State == lineage.None:
			r.EstablishedViews[pid] = cluster.ViewKey{} // the partition starts as if it never had records
		case s.newestServedView.Less(r.EstablishedViews[pid]):
			r.EstablishedViews[pid] = s.newestServedView // see skipUnopenedViews
		}
	}
}

// add counts a partition without a complete replica. best is its most complete replica, and served is
// StrongPlanInput.ServedUntilMS.
func (l *Loss) add(served []int64, reports []*Report, pid int, best lineage.Replica) {
	l.Partitions++
	if best.State == lineage.None {
		l.Empty++
		return
	}

	// The partition has the writes up to the latest time at which one of its best replicas served. SinceMS is the
	// earliest such time of all partitions, so it is zero if any of them is unknown.
	last := int64(0)
	for m, r := range reports {
		if r != nil && m < len(served) && isEquallyComplete(r.Replicas[pid], best) {
			last = max(last, served[m])
		}
	}
	isFirstWithRecords := l.Partitions-l.Empty == 1
	if isFirstWithRecords || last < l.SinceMS {
		l.SinceMS = last
	}
}

// isComplete reports whether the replica c has every acknowledged write. own is the newest sealed
// View that its member knows of, and newest is the newest that any member knows of.
func isComplete(c lineage.Replica, own, newest cluster.ViewKey) bool {
	if c.MayHaveLostWrites() && !planted.Is(planted.TornCopyServes) {
		return false
	}

	// The replica is current if it was complete in the newest sealed View. It is also current if its member knew of
	// that View, and then committed a later View that is not known to be sealed.
	current := c.Key == newest || (own == newest && newest.Less(c.Key))
	return c.State == lineage.Full && (current || planted.Is(planted.OlderCopyServes))
}

// countsAsComplete reports whether a member's replica is complete or was revived by this plan.
func (part *PartitionPlan) countsAsComplete(c lineage.Replica, established cluster.ViewKey) bool {
	if part.revivedReplica.State != lineage.None {
		return isEquallyComplete(c, part.revivedReplica)
	}
	return isComplete(c, established, part.ReportedEstablishedView)
}

// assumedStrongState returns the state that the plan assumed for a member's replica c. established is the
// View that the member reported.
func (p *Plan) assumedStrongState(pid int, c lineage.Replica, established cluster.ViewKey) lineage.Replica {
	part := &p.Partitions[pid]
	switch {
	case part.countsAsComplete(c, established):
		return part.masterReplica
	case c.State != lineage.None:
		c.State = lineage.Leftover
	}
	return c
}

// StrongStateAfterCommit returns the state of the member's replica once the View is committed, and its entry in
// Report.EstablishedViews. The View may not be sealed yet, so a complete replica stays complete even if the View does not need it.
//
// An unavailable partition normally stays as it is, because skipUnopenedViews needs to see who has sealed which View. But
// a majority of a new roster may lack all nodes that know where the partition was last served, and would then serve an old
// replica, or none. So a View that changes the voters tells all its members, and every View tells those that know nothing.
func (p *Plan) StrongStateAfterCommit(pid int, member uint16, c lineage.Replica, established cluster.ViewKey) (lineage.Replica, cluster.ViewKey) {
	part := &p.Partitions[pid]
	newest := part.ReportedEstablishedView
	if !part.Available {
		mustLearn := established.Less(newest) && (p.changesMajorities || established.IsZero())
		if !mustLearn {
			return c, established
		}

		// A replica of a later View that was not sealed would otherwise seem to build on newest.
		if c.State == lineage.Full && newest.Less(c.Key) {
			c.Key = cmp.Or(established, cluster.ViewKey{Counter: 1})
		}
		return c, newest
	}

	after := p.ReplicaAfterCommit(pid, member, p.assumedStrongState(pid, c, established))
	if after.State != lineage.Full && part.countsAsComplete(c, established) {
		return c, newest
	}
	return after, newest
}

// StrongStateAfterSeal returns the state of the member's replica c once the View is sealed.
func (p *Plan) StrongStateAfterSeal(pid int, c lineage.Replica) lineage.Replica {
	part := &p.Partitions[pid]
	if !part.Available || c.State != lineage.Full || c.Key == p.Key {
		return c
	}
	if part.StartsEmpty {
		return lineage.Replica{}
	}
	return lineage.Replica{State: lineage.Leftover, Empty: c.Empty, Key: p.Key}
}

// strongMaster returns the acting master of a strong-consistency partition. It prefers a member
// with a complete replica and writes in flight, so that this member can finish them.
func (pl *planner) strongMaster(pid int, row []uint16, s *replicaSummary) uint16 {
	for _, m := range row {
		if pl.replicas[m] == s.bestReplica && pl.reports[m].MayDiffer[pid]&lineage.WritesInFlight != 0 {
			return m
		}
	}
	return s.master
}
