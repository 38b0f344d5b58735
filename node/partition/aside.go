package partition

import (
	"slices"

	"headroom/node/internal/planted"
	"headroom/node/lineage"
)

// A replica that is too old to merge may hold records whose tombstones are gone, but it may also hold
// the only version of other records. The plan therefore places the partition as if the replica's node
// were absent. That node then calls Plan.DecideDisposal, which needs to know the replica's records.
//
// The node takes the first of these actions that applies:
//
//  1. It drops the replica if the serving replica descends from it: the old replica has no write from a view that the
//     serving side missed, and the partition has not been revived or started empty since they parted.
//  2. It merges the replica if it has missed no delete.
//  3. It sets the replica aside until an operator decides.
//
// Invariant: a replica with records is dropped without an operator only if the serving replica
// descends from it.

// setOldReplicasAside lists in part.SetAside the members whose replicas are too old to merge, and in part.Outdated
// those that need a special merge. It assigns the partition to other members, and returns those in the order of row.
func (pl *planner) setOldReplicasAside(pid int, row []uint16, part *PartitionPlan, s *replicaSummary) []uint16 {
	if pl.absence.ages == nil {
		return row
	}

	tooOld := pl.classifyByPurges(pid, row, part)
	part.SetAside = pl.selectMembers(row, func(m uint16, c lineage.Replica) bool {
		differs := c.HoldsRecords() && !part.InSync(c) && !part.IsOutdated(m)
		return differs && (c.IsSetAside() || slices.Contains(tooOld, m) || pl.absence.isTooOldToMerge(part, m, c))
	})
	if len(part.SetAside)+len(part.Outdated) == 0 {
		return row
	}

	pl.anyReplicaSetAside = pl.anyReplicaSetAside || len(part.SetAside) > 0
	excluded := pl.selectMembers(row, func(m uint16, _ lineage.Replica) bool {
		return slices.Contains(part.SetAside, m) || part.IsOutdated(m)
	})
	for _, m := range excluded {
		if pl.replicas[m].State != lineage.Leftover {
			s.replicaCount--
		}
		pl.replicas[m] = lineage.Replica{}
	}

	// The next members of the succession list take the places of the excluded ones, unless they are quiesced.
	var replicas, rest []uint16
	for i, m := range row {
		canSubstitute := len(replicas) < pl.table.rf && !pl.table.members[m].Quiesced
		switch {
		case slices.Contains(excluded, m):
		case i < pl.table.rf || canSubstitute:
			replicas = append(replicas, m)
		default:
			rest = append(rest, m)
		}
	}
	if len(replicas) == 0 {
		replicas = []uint16{part.Master}
		rest = slices.DeleteFunc(rest, func(m uint16) bool { return m == part.Master })
	}

	part.FinalMaster = replicas[0]
	part.Replicas = replicas
	return slices.Concat(replicas, rest)
}

// Disposal says what to do with a replica that is too old to merge.
type Disposal uint8

const (
	// Keep sets the replica aside until an operator decides.
	Keep Disposal = iota
	// Drop removes the replica, because the serving replica descends from it.
	Drop
	// Merge merges the replica despite its age, because it has missed no delete.
	Merge
)

// OldReplica describes the replica of a member in PartitionPlan.SetAside.
type OldReplica struct {
	Partition int
	Member    uint16
	Copy      lineage.Replica // the replica's state on the member, which may be better than the reported state
	Regimes   []uint32        // the regimes of its records
	// CommitsOnMaster means that the member acknowledges a write before the other replicas have it.
	CommitsOnMaster bool
}

// DecideDisposal decides what happens to a replica of the namespace name that is too old to merge.
func (p *Plan) DecideDisposal(name string, r *OldReplica) Disposal {
	master := p.Partitions[r.Partition].Master
	serving := p.ages.members[master].Namespace(name)
	own := p.ages.members[r.Member].Namespace(name)
	if r.Copy.IsSetAside() {
		return Keep
	}

	lastShared := p.ages.members[master].lastSharedCounter(p.members[r.Member].Node, p.ages.members[r.Member])
	fork := lineage.NewFork(own.Report.Lineages[r.Partition], serving.Report.Lineages[r.Partition], lastShared)
	if r.Copy.State == lineage.Leftover { // a Leftover records no lineage, so use the view of its state
		shared := min(r.Copy.Key.Counter, lastShared)
		fork = lineage.Fork{FirstShared: shared, LastShared: shared}
	}

	// The replica was in sync with the serving side in the view with the counter base.
	complete := r.Copy.State == lineage.Full
	base := fork.FirstShared
	if complete {
		base = fork.LastShared
	}

	// If the serving replica descends from the old one, it has had all of its writes, so a drop loses nothing.
	descends := base != 0 && serving.Provenance.StartedInView(r.Partition) <= base && !fork.Diverged(r.Regimes, complete)
	if r.CommitsOnMaster && own.Report.MayDiffer[r.Partition]&lineage.Uncompared != 0 {
		descends = false // the member may have given up replicating an acknowledged write of the shared view
	}

	switch deleted := serving.Provenance.LastDeleteView; {
	case descends || planted.Is(planted.OnlyCopyDropped):
		return Drop
	case deleted == 0 || deleted < base: // the replica has missed no delete that a merge could undo
		return Merge
	}
	return Keep
}

// SetAsideCounts counts the replicas that wait for an operator's decision.
type SetAsideCounts struct {
	Replicas        []int // by member index; nil if there are none
	UnderReplicated int   // the number of partitions that have fewer replicas because replicas are set aside
}

// countSetAside counts the replicas that their members have reported as set aside.
func (pl *planner) countSetAside(p *Plan) (count SetAsideCounts) {
	for pid := range p.Partitions {
		part, found := &p.Partitions[pid], false
		for _, m := range part.SetAside {
			if !pl.reports[m].Replicas[pid].IsSetAside() {
				continue
			}
			if count.Replicas == nil {
				count.Replicas = make([]int, len(p.members))
			}
			count.Replicas[m]++
			found = true
		}
		if found && len(part.Replicas) < pl.table.rf {
			count.UnderReplicated++
		}
	}
	return count
}
