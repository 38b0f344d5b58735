package partition

import (
	"slices"

	"headroom/node/cluster"
	"headroom/node/internal/planted"
	"headroom/node/lineage"
)

// Plan says, for one namespace and one View, which member serves each partition and which replicas
// must move. It is immutable and may be shared.
type Plan struct {
	Key        cluster.ViewKey // the key of the View
	Partitions [cluster.Partitions]PartitionPlan
	// Revive means that the best replica of each unavailable partition (PartitionPlan.BestReplica) is declared
	// Full, because an operator or the configuration accepts the data loss. The partitions are served
	// from the next View on, which finds those replicas.
	Revive bool
	// RestartsEmpty means that Revive first drops all replicas of those partitions, because a cache must serve no old value.
	RestartsEmpty bool
	// Loss describes the partitions of a strong-consistency namespace that have no complete
	// replica.
	Loss Loss
	// SetAside counts the replicas that wait for an operator's decision.
	SetAside SetAsideCounts
	// Diverged means that some replica with records may differ from its acting master's. It does not consider
	// unavailable partitions and PartitionPlan.SetAside; see MergesAll.
	Diverged bool
	// HasOutdated means that some PartitionPlan.Outdated is set, so that another View must follow the migrations.
	HasOutdated bool

	ages      *Ages            // the ages of the members' data; nil unless some PartitionPlan.SetAside is set
	members   []cluster.Member // the members of the View
	evictions Evictions

	changesMajorities bool // see StrongPlanInput
	// purgeViews are the Views of the members' purges of tombstones, which a lineage must not forget.
	purgeViews []cluster.ViewKey
	// lineageCache caches the results of LineageAfterCommit. Thousands of replicas share a few lineages, and
	// computing each separately takes 15 ms per commit.
	lineageCache map[lineage.Views]lineage.Views
}

// PartitionPlan is the plan of one partition. The slices are read-only and hold member
// indexes. Migration is done when Duplicates, ReplicasToFill and Spares are empty and
// Master is FinalMaster.
type PartitionPlan struct {
	// Available is false if the partition had data in some View, but no member of this View has a
	// complete replica. No member then serves it, and the replicas keep their states. Only FinalMaster,
	// Replicas, EstablishedView, ReportedEstablishedView and BestReplica are set, and Master is NoMember.
	Available bool
	// BestReplica is the member with the most complete replica of an unavailable partition, or FinalMaster if no
	// member has a record. If the partition is revived, it starts from that replica.
	BestReplica uint16
	// StartsEmpty means that no member has a record of the partition. The replicas start Full and empty,
	// and nothing migrates.
	StartsEmpty bool
	Master      uint16 // the acting master, which serves from the commit until it hands over to FinalMaster
	FinalMaster uint16 // the final master, Replicas[0]
	// Replicas are the members to which the partition is assigned, final master first. The slice
	// aliases the Table.
	Replicas []uint16
	// WriteSet lists the members that receive every write until migration is done: Master, then the
	// other Replicas in order. If fewer than RF of these are in sync, in-sync members outside
	// Replicas follow to make up the number. Those are also in Spares.
	WriteSet []uint16
	// Duplicates are the members whose replicas have diverged and may hold records that the acting master lacks,
	// best-ranked first. The master merges them one at a time, and until then queries them for each record that it
	// accesses. It then sends the merged records to every Full member of the write set, because the next View regards
	// all of those as equally complete.
	Duplicates []uint16
	// EqualToDuplicates are the members whose replicas equal that of one of the Duplicates, and so need
	// not be merged or queried. Replicas that may differ are all in Duplicates.
	EqualToDuplicates []uint16
	// SetAside lists the members whose replicas have records, but are too old to merge or already wait for an operator's
	// decision. They appear in no other list, so Replicas may differ from the Table. See Plan.DecideDisposal.
	SetAside []uint16
	// Outdated lists the replicas that are dropped once they are merged; see purges.go. Their members appear only in
	// Duplicates or EqualToDuplicates, so Replicas may differ from the Table.
	Outdated []OutdatedReplica
	// DropAsTooOld lists the members that drop their replicas at once, because these are too old to merge. Such a replica is
	// empty.
	DropAsTooOld []uint16
	// ReplicasToFill lists the Replicas that are not Full yet, to which the acting master must copy records.
	ReplicasToFill []uint16
	// Spares are the members outside Replicas, other than Master, that have a replica. They drop it
	// when all Replicas are Full. A Master outside Replicas does so after its handover. A fresh
	// partition has no Spares; see Plan.MayDropReplica.
	Spares []uint16
	// EstablishedView is the value for Report.EstablishedViews: the Plan's key or, for an unavailable partition, the newest
	// established View that any member reported. A member adopts it once it knows that the acting master has committed
	// the View and, if the master has devices, stored the View.
	EstablishedView cluster.ViewKey
	// ReportedEstablishedView is the newest Report.EstablishedViews among the members' reports. A member uses
	// ReportedEstablishedView until it may adopt EstablishedView. If it adopted the Plan's key immediately, a View that only some
	// members learned of could require replicas that no node has.
	ReportedEstablishedView cluster.ViewKey

	// Lineages are the reported lineages of the acting master's replica and then of the Duplicates.
	// It is nil if there is nothing to merge or fill. With StartsEmpty, it is that of the best empty replica, if any.
	Lineages []lineage.Views

	// MayDiffer means that replicas in sync with the acting master may still hold different
	// records. The master compares them first.
	MayDiffer bool
	// Uncompared means that MayDiffer has a cause other than writes in flight, which their sender completes itself.
	Uncompared bool
	// HasSuspectReplica takes the place of MayDiffer with strong consistency: a member has reported a corrupt record, or a
	// write that the acting master does not repeat.
	HasSuspectReplica bool

	// revivedReplica is the best replica of a revived strong-consistency partition. Replicas with the same state and
	// View counter count as complete, because the loss of the missing writes is accepted.
	revivedReplica lineage.Replica

	// masterReplica is the replica that the acting master reported. Equal replicas are in sync with it.
	masterReplica lineage.Replica
}

// InSync reports whether a member that reported c is in sync with the acting master at the commit.
func (p *PartitionPlan) InSync(c lineage.Replica) bool {
	return p.Available && c.State == lineage.Full && c == p.masterReplica
}

// NewPlan computes the plan of View v from the reports, which are by member index. The table t must
// be for the same View. A missing or nil report means that the member has no replicas and no
// history. absence may be nil if no members have been separated for too long.
func NewPlan(absence *Separations, v *cluster.View, t *Table, reports []*Report) *Plan {
	pl := planner{key: v.Key, table: t, reports: reports, absence: absence, replicas: make([]lineage.Replica, len(v.Members))}
	for m, r := range reports[:min(len(reports), len(pl.replicas))] {
		if r != nil && r.mayDiffer() {
			pl.mayDifferMembers = append(pl.mayDifferMembers, uint16(m))
		}
	}

	p := &Plan{Key: v.Key, members: v.Members, purgeViews: absence.purgeViews()}
	if absence != nil {
		p.evictions = absence.evictions
	}
	for pid := range p.Partitions {
		part := &p.Partitions[pid]
		pl.planPartition(pid, part)
		p.HasOutdated = p.HasOutdated || len(part.Outdated) > 0
		p.Diverged = p.Diverged || p.HasOutdated || pl.hasDiverged(part)
	}

	if pl.anyReplicaSetAside {
		p.ages = absence.ages
		p.SetAside = pl.countSetAside(p)
	}
	return p
}

// CountUnavailable returns the number of partitions that no member serves.
func (p *Plan) CountUnavailable() (count int) {
	for pid := range p.Partitions {
		if !p.Partitions[pid].Available {
			count++
		}
	}
	return count
}

// WithholdIfNeverServed makes all partitions unavailable if no member knows a View in which one was served, and reports
// whether it did. No View becomes established, so a later plan can still start them empty. Call it before the Plan is shared.
func (p *Plan) WithholdIfNeverServed() bool {
	for pid := range p.Partitions {
		part := &p.Partitions[pid]
		servesRecords := part.Available && !part.StartsEmpty
		if servesRecords || !part.ReportedEstablishedView.IsZero() {
			return false
		}
	}

	for pid := range p.Partitions {
		part := &p.Partitions[pid]
		*part = PartitionPlan{Master: NoMember, BestReplica: NoMember, FinalMaster: part.FinalMaster, Replicas: part.Replicas}
	}
	p.Revive = false
	p.RestartsEmpty = false
	return true
}

// RestartWithheld restarts the partitions that WithholdIfNeverServed has made unavailable; see Plan.RestartsEmpty.
func (p *Plan) RestartWithheld() {
	for pid := range p.Partitions {
		p.Partitions[pid].BestReplica = p.Partitions[pid].FinalMaster
	}
	p.Revive = true
	p.RestartsEmpty = true
}

// DependsOnQuiesced reports whether only quiesced members have a complete replica of some partition that is being filled.
func (p *Plan) DependsOnQuiesced() bool {
	for pid := range p.Partitions {
		part := &p.Partitions[pid]
		staysComplete := func(m uint16) bool { return !p.members[m].Quiesced && !slices.Contains(part.ReplicasToFill, m) }
		if len(part.ReplicasToFill) > 0 && !slices.ContainsFunc(part.WriteSet, staysComplete) {
			return true
		}
	}
	return false
}

// hasDiverged reports whether a replica of the partition being planned may differ from the acting master's.
func (pl *planner) hasDiverged(part *PartitionPlan) bool {
	for m, c := range pl.replicas {
		uncompared := part.InSync(c) && part.MayDiffer && uint16(m) != part.Master
		outOfSync := c.HoldsRecords() && !part.InSync(c)
		if uncompared || outOfSync {
			return true
		}
	}
	return false
}

// planner holds the state that is shared while planning all partitions. It slices the short member
// lists from one growing arena instead of allocating each.
type planner struct {
	key                cluster.ViewKey
	table              *Table
	reports            []*Report
	absence            *Separations
	anyReplicaSetAside bool              // some PartitionPlan.SetAside is set
	strong             bool              // the namespace has strong consistency; see NewStrongPlan
	mayDifferMembers   []uint16          // the members that report MayDiffer for any partition
	replicas           []lineage.Replica // by member: its replica of the partition being planned
	arena              []uint16
}

// arenaSliceSince returns the elements of the arena from index mark on, or nil if there are none.
func (pl *planner) arenaSliceSince(mark int) []uint16 {
	if mark == len(pl.arena) {
		return nil
	}
	return pl.arena[mark:len(pl.arena):len(pl.arena)]
}

// selectMembers returns the members of row for which wanted returns true.
func (pl *planner) selectMembers(row []uint16, wanted func(m uint16, c lineage.Replica) bool) []uint16 {
	mark := len(pl.arena)
	for _, m := range row {
		if wanted(m, pl.replicas[m]) {
			pl.arena = append(pl.arena, m)
		}
	}
	return pl.arenaSliceSince(mark)
}

// loadReplicas fills pl.replicas with the reported replicas of partition pid. It returns the newest View in
// which the partition was established, according to the members that are not ignored.
func (pl *planner) loadReplicas(pid int, ignored func(m uint16) bool) cluster.ViewKey {
	var newest cluster.ViewKey
	for m, r := range pl.reports[:min(len(pl.reports), len(pl.replicas))] {
		if r == nil {
			continue
		}
		pl.replicas[m] = r.Replicas[pid]
		if e := r.EstablishedViews[pid]; e != newest && newest.Less(e) && (ignored == nil || !ignored(uint16(m))) {
			newest = e
		}
	}
	return newest
}

func (pl *planner) planPartition(pid int, part *PartitionPlan) {
	row := pl.table.RankedMembers(pid)
	part.Master = NoMember
	part.Replicas = pl.table.Replicas(pid)
	if len(part.Replicas) == 0 { // the View has only witnesses, which hold no replicas
		part.BestReplica = NoMember
		return
	}

	part.FinalMaster = row[0]
	s := pl.findBestReplica(pid, row, nil)
	if pl.absence != nil {
		s = pl.preferLongerServingSide(pid, row, s)
	}
	part.ReportedEstablishedView = s.establishedView

	// A partition that may have had data is unavailable without a complete replica. Starting empty would hide the loss.
	lostEstablished := s.master == NoMember && !s.establishedView.IsZero() && !planted.Is(planted.LostPartitionStartsEmpty)
	onlyIncomplete := s.master == NoMember && s.hasRecords
	if lostEstablished || onlyIncomplete {
		part.EstablishedView = s.establishedView
		part.BestReplica = pl.mostCompleteMember(row)
		return
	}

	part.Available = true
	part.EstablishedView = pl.key
	if !s.hasRecords {
		part.StartsEmpty = true
		part.Master = part.FinalMaster
		part.WriteSet = part.Replicas
		if s.master != NoMember {
			part.Lineages = []lineage.Views{pl.reports[s.master].Lineages[pid]}
		}
		return
	}

	part.Master, part.masterReplica = s.master, s.bestReplica
	if pl.strong {
		part.Master = pl.strongMaster(pid, row, &s)
	}
	if pl.absence != nil && !planted.Is(planted.AbsenceForgotten) {
		row = pl.setOldReplicasAside(pid, row, part, &s)
		pl.forgetOldReplicas(pid, row, part, &s)
	}

	part.MayDiffer = pl.reportedMayDiffer(pid, part, part.masterReplica)
	part.Uncompared = part.MayDiffer && slices.ContainsFunc(pl.mayDifferMembers, func(m uint16) bool {
		return pl.reports[m].MayDiffer[pid]&lineage.Uncompared != 0
	})

	part.ReplicasToFill = pl.selectMembers(part.Replicas, func(_ uint16, c lineage.Replica) bool { return !part.InSync(c) })
	part.WriteSet = pl.buildWriteSet(row, part)
	if s.inSyncCount != s.replicaCount { // in this rare case, some replicas are not in sync
		pl.selectDuplicates(pid, row, part)
		part.EqualToDuplicates = pl.selectMembers(row, func(m uint16, c lineage.Replica) bool {
			return c.State == lineage.Full && pl.needsMerge(part, c) && !slices.Contains(part.Duplicates, m)
		})
	}
	pl.mergeOutdatedReplicas(pid, part)
	part.MayDiffer = part.MayDiffer || pl.mayDifferInTombstones(part, &s)

	part.Spares = pl.selectMembers(row[len(part.Replicas):], func(m uint16, c lineage.Replica) bool {
		return m != part.Master && c.State != lineage.None
	})
	if s.inSyncCount != s.replicaCount || len(part.ReplicasToFill)+len(part.Outdated) > 0 {
		part.Lineages = pl.collectLineages(pid, part)
	}
}

// collectLineages returns the reported lineages of the acting master and then of the duplicates.
func (pl *planner) collectLineages(pid int, part *PartitionPlan) []lineage.Views {
	list := make([]lineage.Views, 0, 1+len(part.Duplicates))
	for _, m := range append([]uint16{part.Master}, part.Duplicates...) {
		list = append(list, pl.reports[m].Lineages[pid])
	}
	return list
}

// forgetOldReplicas fills part.DropAsTooOld with the members whose replicas are too old to merge, and removes those
// replicas from the summary s.
func (pl *planner) forgetOldReplicas(pid int, row []uint16, part *PartitionPlan, s *replicaSummary) {
	part.DropAsTooOld = pl.selectMembers(row, func(m uint16, c lineage.Replica) bool {
		// A Leftover is filled without a merge, so it would keep the records that a restart of the partition has discarded.
		isCachedLeftover := c.State == lineage.Leftover && pl.absence.evictions.IsCache
		if isCachedLeftover && pl.reports[part.Master].Lineages[pid].MayHaveRestartedSince(c.Key.Counter) {
			return true
		}
		return c.State != lineage.None && !part.InSync(c) && pl.absence.isTooOldToMerge(part, m, c)
	})
	for _, m := range part.DropAsTooOld {
		if k := pl.replicas[m].State; k == lineage.Full || k == lineage.Subset {
			s.replicaCount--
		}
		pl.replicas[m] = lineage.Replica{}
	}
}

// replicaSummary summarizes the reports about one partition.
type replicaSummary struct {
	establishedView cluster.ViewKey
	master          uint16 // the best-ranked member with the best replica, or NoMember
	bestReplica     lineage.Replica
	hasRecords      bool // some member holds records, even if only in a Leftover
	replicaCount    int  // the number of Full and Subset replicas
	inSyncCount     int  // the number of replicas equal to bestReplica
}

// findBestReplica finds the best replica of a partition, and summarizes the others. If ignored is not nil, the
// members for which it returns true cannot be chosen, and the established views that they report are disregarded.
func (pl *planner) findBestReplica(pid int, row []uint16, ignored func(m uint16) bool) replicaSummary {
	s := replicaSummary{master: NoMember, establishedView: pl.loadReplicas(pid, ignored)}
	for _, m := range row {
		c := pl.replicas[m]
		s.hasRecords = s.hasRecords || c.HoldsRecords()
		if c.State == lineage.Full || c.State == lineage.Subset {
			s.replicaCount++
		}

		isCandidate := c.State == lineage.Full && (ignored == nil || !ignored(m))
		if !isCandidate {
			continue
		}

		// A replica from before an established view may lack writes that were acknowledged in that view.
		if c.Key.Less(s.establishedView) && !planted.Is(planted.OlderCopyServes) {
			continue
		}

		// Of equal replicas, the first in the succession list becomes the master.
		switch {
		case s.master == NoMember || c.IsBetterMaster(s.bestReplica):
			s.master = m
			s.bestReplica = c
			s.inSyncCount = 1
		case c == s.bestReplica:
			s.inSyncCount++
		}
	}
	return s
}

// mostCompleteMember returns the first member of the row that has the most complete replica.
func (pl *planner) mostCompleteMember(row []uint16) uint16 {
	best := row[0]
	for _, m := range row {
		if pl.replicas[m].IsMoreComplete(pl.replicas[best]) {
			best = m
		}
	}
	return best
}

// buildWriteSet returns the members that receive every write. In-sync members outside the replica set stay in the
// write set until the fills are done, but only as many as are needed to keep RF Full replicas. The acting master's
// replica is therefore not the only complete one if a second failure occurs.
func (pl *planner) buildWriteSet(row []uint16, part *PartitionPlan) []uint16 {
	lacking := len(part.ReplicasToFill)
	if lacking == 0 {
		return part.Replicas
	}
	mark := len(pl.arena)
	pl.arena = append(pl.arena, part.Master)
	for i, m := range row {
		if i >= len(part.Replicas) {
			if lacking == 0 || !part.InSync(pl.replicas[m]) {
				continue
			}
			lacking--
		}
		if m != part.Master {
			pl.arena = append(pl.arena, m)
		}
	}
	return pl.arenaSliceSince(mark)
}

// selectDuplicates lists in part.Duplicates the replicas that the master must merge. It takes every Subset
// with records, because two Subsets of one View can lack different records. Of several equal Full replicas
// with records it takes the first, unless they may differ: a failed master may have left a write on only one
// of them.
func (pl *planner) selectDuplicates(pid int, row []uint16, part *PartitionPlan) {
	mark := len(pl.arena)
	for _, m := range row {
		c := pl.replicas[m]
		represented := c.State == lineage.Full && pl.anyMemberHolds(pl.arena[mark:], c) &&
			(!pl.reportedMayDiffer(pid, part, c) || planted.Is(planted.EqualReplicasNotMerged))
		if pl.needsMerge(part, c) && !represented {
			pl.arena = append(pl.arena, m)
		}
	}
	part.Duplicates = pl.arenaSliceSince(mark)
}

// needsMerge reports whether the replica c may hold records that the acting master lacks. Under the LRU policy, even
// an empty replica needs a merge, because its side may have evicted records that the master has.
func (pl *planner) needsMerge(part *PartitionPlan, c lineage.Replica) bool {
	matters := !c.Empty || (pl.absence != nil && !pl.absence.evictions.isZero())
	return (c.State == lineage.Full || c.State == lineage.Subset) && matters && !part.InSync(c)
}

// reportedMayDiffer reports whether any member whose replica equals c has reported MayDiffer. The acting
// master's own writes in flight do not count, because it replicates them again.
func (pl *planner) reportedMayDiffer(pid int, part *PartitionPlan, c lineage.Replica) bool {
	for _, m := range pl.mayDifferMembers {
		reasons := pl.reports[m].MayDiffer[pid]
		if m == part.Master {
			reasons &^= lineage.WritesInFlight
		}
		if reasons != 0 && pl.replicas[m] == c {
			return true
		}
	}
	return false
}

// anyMemberHolds reports whether the replica of one of the members equals c.
func (pl *planner) anyMemberHolds(members []uint16, c lineage.Replica) bool {
	return slices.ContainsFunc(members, func(m uint16) bool { return pl.replicas[m] == c })
}

// ReplicaAfterCommit returns the state of the member's replica once the View is committed. before must be
// the state that the member reported. A Full replica outside the Replicas of a fresh partition is
// kept until the acting master has also committed the View (see MayDropReplica). If another View comes first,
// it may be the last complete replica.
func (p *Plan) ReplicaAfterCommit(pid int, member uint16, before lineage.Replica) lineage.Replica {
	part := &p.Partitions[pid]
	isAssigned := slices.Contains(part.Replicas, member)
	if slices.Contains(part.DropAsTooOld, member) {
		before = lineage.Replica{}
	}

	switch {
	case !part.Available || part.IsOutdated(member):
		return before

	// A partition that starts empty needs no fill.
	case part.StartsEmpty && isAssigned:
		return lineage.Replica{State: lineage.Full, Empty: true, Key: p.Key}
	case part.StartsEmpty && before.State == lineage.Full:
		return before
	case part.StartsEmpty:
		return lineage.Replica{}

		// A replica that receives this View's writes is Full only if it has all earlier ones too.
	case part.InSync(before) && slices.Contains(part.WriteSet, member):
		return lineage.Replica{State: lineage.Full, Empty: before.Empty, Key: p.Key}
	case isAssigned && planted.Is(planted.IncompleteReplicaIsFull):
		return lineage.Replica{State: lineage.Full, Key: p.Key}
	case isAssigned:
		return lineage.Replica{State: lineage.Subset, Empty: before.Empty || before.State == lineage.None, Key: p.Key}

		// Any other replica is a Leftover, unless it may have records that the acting master lacks.
	case before.State == lineage.None || before.State == lineage.Leftover:
		return before
	case part.InSync(before) || before.Empty:
		return lineage.Replica{State: lineage.Leftover, Empty: before.Empty, Key: p.Key}
	}
	return before // one of Duplicates or EqualToDuplicates, which is kept until it is merged
}

// MayDropReplica reports whether the member may drop its replica c as soon as the acting master has committed
// the View. That is the case if no member has records of the partition (PartitionPlan.StartsEmpty), and it is assigned to other members.
func (p *Plan) MayDropReplica(pid int, member uint16, c lineage.Replica) bool {
	part := &p.Partitions[pid]
	return part.StartsEmpty && c.State != lineage.None && !slices.Contains(part.Replicas, member)
}

// ReplicaAfterMerge returns the state of the member's replica c once the acting master has merged it. A
// replica outside Replicas becomes a Leftover. The others become Full when they are filled.
func (p *Plan) ReplicaAfterMerge(pid int, member uint16, c lineage.Replica) lineage.Replica {
	part := &p.Partitions[pid]
	if c.State == lineage.None || member == part.Master || slices.Contains(part.Replicas, member) {
		return c
	}
	return lineage.Replica{State: lineage.Leftover, Empty: c.Empty, Key: p.Key}
}

// LineageAfterCommit returns the lineage of the member's replica once the View is committed. The parameter "views" is the
// reported lineage, "before" is the reported state, and "after" is the result of ReplicaAfterCommit. It caches results in the
// Plan, so it is not safe for concurrent use.
func (p *Plan) LineageAfterCommit(pid int, views lineage.Views, before, after lineage.Replica) lineage.Views {
	part := &p.Partitions[pid]
	switch {
	case !part.Available:
		return views
	case after.State == lineage.None || after.State == lineage.Leftover:
		return ""
	case after.Key != p.Key:
		return views // a duplicate that receives no writes
	}

	if part.StartsEmpty && len(part.Lineages) > 0 {
		views = part.Lineages[0] // the partition may be empty because of purged deletes, which the lineage must show
	}
	if after.State != lineage.Full && (before.State == lineage.None || before.State == lineage.Leftover) {
		views = ""
		if len(part.Lineages) > 0 {
			views = views.Merge(part.Lineages[0], p.purgeViews...) // all its records will come from the acting master
		}
	}
	if p.evictions.IsCache && after.State == lineage.Full && before.MayHaveLostWrites() {
		views = views.WithCrash(before.Key, p.purgeViews...)
	}

	// Most partitions have the same lineage, so they share the result.
	v, ok := p.lineageCache[views]
	if !ok {
		v = views.WithView(p.Key, p.members, p.purgeViews...)
		if p.lineageCache == nil {
			p.lineageCache = make(map[lineage.Views]lineage.Views)
		}
		p.lineageCache[views] = v
	}
	return v
}

// MergeLineages returns the lineage.ConflictDetector for merging the replica of PartitionPlan.Duplicates[duplicate]. ours
// is the current lineage of the acting master's replica.
func (p *Plan) MergeLineages(pid, duplicate int, ours lineage.Views) *lineage.ConflictDetector {
	part := &p.Partitions[pid]
	detector := lineage.NewConflictDetector(ours, part.Lineages[1+duplicate], p.Key, p.members)
	detector.EvictedBefore = p.evictions.Before
	detector.IsCache = p.evictions.IsCache
	detector.Accesses = p.evictions.Accesses
	if o := part.findOutdated(part.Duplicates[duplicate]); o != nil {
		detector.Purges = o.Purges
	}
	return detector
}

// LineageAfterMerge returns the acting master's lineage once it has merged PartitionPlan.Duplicates[duplicate]. An outdated
// replica contributes only the purges whose deletes the merge has applied.
func (p *Plan) LineageAfterMerge(pid, duplicate int, ours lineage.Views) lineage.Views {
	part := &p.Partitions[pid]
	theirs := part.Lineages[1+duplicate] // the first is the master's
	if o := part.findOutdated(part.Duplicates[duplicate]); o != nil {
		var applied []cluster.ViewKey
		for _, r := range o.Purges.Theirs {
			applied = append(applied, r.View)
		}
		theirs = theirs.Only(applied)
	}
	return ours.Merge(theirs, p.purgeViews...)
}
