package partition

import (
	"slices"

	"headroom/node/cluster"
	"headroom/node/hlc"
	"headroom/node/lineage"
)

// Each side of a network partition may purge its tombstones. When the sides meet, a replica of the other side is
// "outdated": it may hold deleted records, and lack others only because it has deleted them. The acting master merges it
// with the help of each side's lineage.Purge. The replica receives no writes meanwhile, so an interrupted merge can be
// repeated. It is then dropped, and the next View refills it.
//
// Only its lineage shows whether a replica has missed a purge. The View counters of different sides are unrelated, and
// what a node knows says little about each of its replicas:
//
//	View 3 {A B}: C is cut off. A learns that both have stored the View, and purges. B is cut off before it learns that.
//	View 4 {B C}: B merges C's replica with the help of its tombstones, and fills it. Neither has heard of the purge.
//	View 5 {A C}: C shares no View with A since the purge, but its replica descends from View 3. It merges as usual.

// WithPurges adds to sp the purges of tombstones in the namespace name that the members have listed. mergedUpTo is the
// result of MergedUpToView. Call it after WithAges.
func (sp *Separations) WithPurges(name string, mergedUpTo uint64) *Separations {
	if sp == nil || sp.ages == nil {
		return sp
	}

	sp.namespace = name
	sp.mergedUpTo = mergedUpTo
	for _, m := range sp.ages.members {
		for _, purge := range m.dataAge().Purges {
			listed := slices.ContainsFunc(sp.purges, func(o *lineage.Purge) bool { return o.View == purge.View })
			if !listed {
				sp.purges = append(sp.purges, &purge)
			}
		}
	}
	return sp
}

// followsSplit reports whether a purge is later than the start of a network partition whose sides are not merged yet.
func (sp *Separations) followsSplit(purge *lineage.Purge) bool {
	return purge.View.Counter > sp.mergedUpTo
}

// purgeViews returns the Views of the members' DataAge.Purges.
func (sp *Separations) purgeViews() (keys []cluster.ViewKey) {
	if sp == nil || sp.ages == nil {
		return nil
	}

	for _, m := range sp.ages.members {
		for _, purge := range m.dataAge().Purges {
			if !slices.Contains(keys, purge.View) {
				keys = append(keys, purge.View)
			}
		}
	}
	return keys
}

// areOnDifferentSides reports whether two members have been separated for too long, or come from different Views while a
// purge is unmerged.
func (sp *Separations) areOnDifferentSides(i, j uint16) bool {
	if sp.areSeparated(i, j) {
		return true
	}
	return slices.ContainsFunc(sp.purges, sp.followsSplit) &&
		sp.ages.members[i].lastCommittedView() != sp.ages.members[j].lastCommittedView()
}

// classifyByPurges classifies the replicas that differ from the master's by a purge. If the purges identify the missed
// deletes, the replica can be merged, and is added to part.Outdated. Otherwise its member is returned in tooOld.
func (pl *planner) classifyByPurges(pid int, row []uint16, part *PartitionPlan) (tooOld []uint16) {
	sp := pl.absence
	if len(sp.purges) == 0 {
		return nil
	}

	for _, m := range row {
		c := pl.replicas[m]
		tooLongApart := sp.longSeparatedPairs[int(part.Master)*sp.memberCount+int(m)] || sp.ages.rollbackCounters[m] != 0
		if c.State == lineage.None || c.Key == part.masterReplica.Key || c.IsSetAside() || tooLongApart {
			continue
		}

		switch missed, differ, ok := pl.comparePurges(pid, part, m); {
		case !ok:
			tooOld = append(tooOld, m)
		case differ || c.State == lineage.Leftover: // a Leftover has no lineage that could show a difference
			part.Outdated = append(part.Outdated, OutdatedReplica{m, missed})
		}
	}
	return tooOld
}

// comparePurges returns the purges that identify the deletes between the replicas of the master and another member.
// differ reports whether only one of the two went through some purge. ok is false if the member's replica has missed a
// purge and must not be merged.
func (pl *planner) comparePurges(pid int, part *PartitionPlan, member uint16) (missed lineage.MissedPurges, differ, ok bool) {
	sp := pl.absence
	master := part.Master

	for _, purge := range sp.purges {
		_, weTookPart := pl.reports[master].Lineages[pid].Contains(purge.View)
		weKnow := pl.isKnownInSync(pid, part, purge)
		theyKnow, theyTookPart := pl.reports[member].Lineages[pid].Contains(purge.View)

		// The master merges one replica after the other, so it knows the purges of the earlier ones by then.
		isMergedEarlier := slices.ContainsFunc(part.Outdated, func(o OutdatedReplica) bool {
			return slices.Contains(o.Purges.Theirs, purge) && pl.provesDeletes(pid, purge, o.Member, member)
		})

		switch {
		case pl.isWiped(purge, master, weKnow) || pl.isWiped(purge, member, theyKnow):
		case !theyKnow && (weKnow || isMergedEarlier):
			canMerge := pl.replicas[member].State == lineage.Leftover || isMergedEarlier || pl.provesDeletes(pid, purge, master, member)
			if !canMerge || weTookPart && pl.wasOnlyAbsent(purge, member) {
				return missed, true, false
			}
			differ = true
			missed.Ours = append(missed.Ours, purge)
		case theyKnow && !weKnow, theyTookPart && !weTookPart: // the latter repeats a merge that was interrupted
			differ = true
			if pl.replicas[member].State == lineage.Full && pl.provesDeletes(pid, purge, member, master) {
				missed.Theirs = append(missed.Theirs, purge)
			}
		}
	}

	nowSec := int64(sp.ages.members[master].dataAge().Now)
	missed.Stamp = hlc.FromMillis(nowSec * 1000)
	return missed, differ, true
}

// isWiped reports whether a member's node has been wiped since it left the side of a purge, so that its replica has only
// records of its own. That ends when the replica is refilled, and knowsPurge shows it.
func (pl *planner) isWiped(purge *lineage.Purge, member uint16, knowsPurge bool) bool {
	return purge.LastSharedView(pl.table.members[member].Node) == 0 && !knowsPurge
}

// wasOnlyAbsent reports whether a member's replica has served in no View since it left the side of a purge. Such a
// replica needs no merge, and Plan.DecideDisposal usually drops it.
func (pl *planner) wasOnlyAbsent(purge *lineage.Purge, member uint16) bool {
	shared := purge.LastSharedView(pl.table.members[member].Node)
	return !pl.absence.followsSplit(purge) && pl.replicas[member].Key.Counter <= shared
}

// provesDeletes reports whether a record that the purge covers was deleted if the replica of holder, which went through
// the purge, lacks it. other is the member whose replica has missed the purge.
func (pl *planner) provesDeletes(pid int, purge *lineage.Purge, holder, other uint16) bool {
	ages := pl.absence.ages
	shared := purge.LastSharedView(pl.table.members[other].Node)

	// A member of the purge's View may since have been filled by another side. If it does not remember that View, its
	// files are older than they seem, and the purge would cover writes that are new.
	if shared >= purge.View.Counter {
		report := ages.members[other]
		withHolder := report.lastSharedCounter(pl.table.members[holder].Node, ages.members[holder])
		remembers := slices.Contains(report.History, purge.View) || withHolder >= purge.View.Counter
		if !remembers || pl.replicas[other].Key.Counter <= purge.View.Counter {
			return false
		}
		shared = purge.OldestSharedView()
	}

	// A revived partition lacks records that were never deleted.
	p := ages.members[holder].Namespace(pl.absence.namespace).Provenance
	return p != nil && p.StartedInView(pid) <= shared
}

// isKnownInSync reports whether a purge is in the lineage of the acting master's replica, or of one that is in sync
// with it. Only the master of a merge adds the purges of the other side to its lineage.
func (pl *planner) isKnownInSync(pid int, part *PartitionPlan, purge *lineage.Purge) bool {
	for m, c := range pl.replicas {
		if uint16(m) != part.Master && !part.InSync(c) {
			continue
		}
		if listed, _ := pl.reports[m].Lineages[pid].Contains(purge.View); listed {
			return true
		}
	}
	return false
}

// OutdatedReplica is a replica that is merged and then dropped, because it or the acting master's replica has missed a
// purge of tombstones.
type OutdatedReplica struct {
	Member uint16
	Purges lineage.MissedPurges
}

// IsOutdated reports whether the member is listed in Outdated.
func (p *PartitionPlan) IsOutdated(member uint16) bool { return p.findOutdated(member) != nil }

// findOutdated returns the member's element of Outdated, or nil.
func (p *PartitionPlan) findOutdated(member uint16) *OutdatedReplica {
	if i := slices.IndexFunc(p.Outdated, func(o OutdatedReplica) bool { return o.Member == member }); i >= 0 {
		return &p.Outdated[i]
	}
	return nil
}

// mergeOutdatedReplicas adds the outdated replicas to the duplicates. Even an empty one is merged, because its side may
// have deleted all records. A Leftover has no records of its own, and is only dropped.
func (pl *planner) mergeOutdatedReplicas(pid int, part *PartitionPlan) {
	for _, o := range part.Outdated {
		if pl.reports[o.Member].Replicas[pid].State == lineage.Leftover {
			part.EqualToDuplicates = append(part.EqualToDuplicates, o.Member)
		} else {
			part.Duplicates = append(part.Duplicates, o.Member)
		}
	}
}

// mayDifferInTombstones reports whether the master must compare the in-sync replicas before it merges a duplicate. Each
// removes its purged tombstones at its own pace. A replica that still has one would reject a merged write that loses
// against it, while the master would keep that write.
func (pl *planner) mayDifferInTombstones(part *PartitionPlan, s *replicaSummary) bool {
	sp := pl.absence
	hasPurged := sp != nil && len(sp.purges) > 0
	return hasPurged && len(part.Duplicates) > 0 && s.inSyncCount > 1
}
