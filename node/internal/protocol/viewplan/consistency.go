package viewplan

import (
	"slices"
	"time"

	"headroom/node/hlc"
	"headroom/node/internal/protocol/origin"
	"headroom/node/internal/protocol/registry"
	"headroom/node/lineage"
	"headroom/node/partition"
	"headroom/node/storage"
	"headroom/node/wire"
)

// A node's configuration says which consistency it wants, and each View decides which one the namespace has. A namespace
// that has served as AP converts in a View of all nodes, if they all want that and have nothing to merge or migrate. Its
// replicas are then complete by the rules of both modes, so no record moves.
//
// A node that misses that commit would go on serving as AP. Sealing (package roster) is therefore a two-phase commit
// of the conversion. The first roster is pending while the members store it, and in force once all have:
//
//	the members of the next View       the View is
//	one has the roster in force        strong, because every node has stored the roster and has stopped serving as AP
//	some have it pending, none absent  AP, because the conversion has not served; a later View tries again
//	some have it pending, one absent   unavailable, because the absent node may be in either mode
//
// A member that still has AP data when a roster is in force was removed or restored from a backup. Its replicas are
// overwritten, like those of any outdated data directory. The exception is a majority that was removed by force, which
// keeps its records and stays apart.

// WhyUnsettled is Namespace.WhyNotStrong if a View of the same members can convert the namespace once migration has ended.
const WhyUnsettled = "replicas are being merged or migrated"

// stance says which consistency a member can accept for a namespace.
type stance uint8

const (
	needsAP      stance = iota // the member is configured as AP
	awaitsStrong               // the member has served as AP, and wants strong consistency
	undecided                  // the member wants strong consistency, and brings no history
	converting                 // the member has the pending first roster of a conversion
	needsStrong                // the member has any other roster
)

// stanceOf returns the stance of the member of ns.View with index i, whose report is r.
func (cl *Cluster) stanceOf(ns *Namespace, i int, r *partition.NamespaceReport) stance {
	switch s := r.VoterState; {
	case s == nil && r.Candidate == nil:
		return needsAP
	case s == nil && r.Candidate.HasServedAP:
		return awaitsStrong
	case s == nil:
		return undecided
	case ns.hasOldRelease(): // that release takes any VoterState for strong consistency
		return needsStrong
	case !s.HasRoster() || cl.AbandonsHistory(int(ns.ClusterIndex[i])):
		return undecided
	case s.IsConverting():
		return converting
	}
	return needsStrong
}

// hasOldRelease reports whether a member runs release 0.10, which neither converts nor lets the voters follow the members.
func (ns *Namespace) hasOldRelease() bool { return slices.ContainsFunc(ns.Settings, isOldRelease) }

func isOldRelease(s *partition.Settings) bool { return s.Release < wire.FollowingRelease }

// decideConsistency sets ns.Policy.Strong, unless the View converts the namespace; see convert. It also records the
// mode of each member for Conflict.
func (cl *Cluster) decideConsistency(ns *Namespace, members []*partition.MemberReport, name string) {
	for i, m := range members {
		ns.stances = append(ns.stances, cl.stanceOf(ns, i, m.Namespace(name)))
	}
	has := func(s stance) bool { return slices.Contains(ns.stances, s) }

	switch {
	case has(needsStrong):
		ns.Policy.Strong = true
	case has(converting):
		ns.Policy.Strong = cl.membershipOf(ns, name).WhyIncomplete != ""
	default:
		ns.Policy.Strong = !has(needsAP) && !has(awaitsStrong)
	}
	if !ns.Policy.Strong {
		return
	}

	for i, at := range ns.ClusterIndex {
		staysAP := ns.stances[i] == needsAP || ns.stances[i] == awaitsStrong && !cl.mayJoinStrong(ns, i, name)
		cl.Members[at].isStrongNamespace[ns.IDs[i]] = !staysAP
		if !staysAP && members[i].Namespace(name).VoterState == nil {
			ns.LacksVoterStates = ns.hasOldRelease()
		}
	}
}

// mayJoinStrong reports whether the AP replicas of member i may be overwritten by those of the strong members. They must
// be empty, or stem from the same namespace, which a minority has not converted on its own.
func (cl *Cluster) mayJoinStrong(ns *Namespace, i int, name string) bool {
	origins := cl.origins.namespaces[name].members
	own := &origins[ns.ClusterIndex[i]].Origin
	for j, at := range ns.ClusterIndex {
		hasDiverged := !origin.Related(own, &origins[at].Origin) || slices.Contains(cl.overruled, ns.View.Members[j].Node)
		if ns.stances[j] == needsStrong && own.OldestWriteMS != 0 && hasDiverged {
			return false
		}
	}
	return !ns.hasOldRelease()
}

// convert makes a namespace with an AP plan strong, or says in ns.WhyNotStrong what it waits for.
func (cl *Cluster) convert(ns *Namespace, members []*partition.MemberReport, name string, maxAbsence time.Duration) {
	if !slices.ContainsFunc(ns.stances, func(s stance) bool { return s != needsAP }) {
		return
	}
	if ns.WhyNotStrong = cl.whyCannotConvert(ns, name); ns.WhyNotStrong != "" {
		return
	}

	// The data directories of releases up to 0.8 have no records of absent members, which may be serving.
	for _, d := range cl.sharedAbsences().Departed {
		wait := maxAbsence - time.Duration(d.AgeSeconds)*time.Second
		if _, hasRecord := cl.Records[d.Node]; !hasRecord && wait > 0 {
			ns.WhyNotStrong, ns.ConversionWait = d.Node.String()+" is absent, and can merge for another "+wait.String(), wait
			return
		}
	}

	var nowMS int64
	for i, m := range members {
		r := m.Namespace(name)
		if ns.stances[i] != awaitsStrong || !ns.isSettled(uint16(i), r) {
			ns.WhyNotStrong = WhyUnsettled
			return
		}
		nowMS = max(nowMS, r.Candidate.SafeMS)
	}
	ns.Policy.Strong = true
	ns.converts = true

	// A strong read ignores the clock, so it would return the expired records that no reaper has removed yet.
	expired := storage.Cutoff{Expiry: uint32(nowMS / 1000), Before: hlc.FromMillis(nowMS)}
	if earliest := cl.NamespaceOrigin(name).EarliestExpiry; earliest != 0 && earliest <= expired.Expiry {
		ns.Eviction.All = ns.Eviction.All.Union(expired)
	}
}

// whyCannotConvert returns the obstacle to a conversion that migration does not remove, or "".
func (cl *Cluster) whyCannotConvert(ns *Namespace, name string) string {
	draining := cl.Records.Select(registry.Record.IsDraining)
	for i, m := range ns.View.Members {
		switch {
		case isOldRelease(ns.Settings[i]):
			return m.Node.String() + " runs release 0.10"
		case ns.stances[i] == needsAP:
			return m.Node.String() + " has consistency: available"
		case len(draining) > 0:
			return draining[0].Node.String() + " is being removed"
		case slices.Contains(ns.MembersWithoutDevice, m.Node):
			return m.Node.String() + " has no working device"
		case m.Quiesced && !m.Rack.Witness():
			return m.Node.String() + " is quiesced or stopping"
		}
	}

	switch why := cl.membershipOf(ns, name).WhyIncomplete; {
	case why != "":
		return why
	case ns.Plan.CountUnavailable() > 0:
		return "some partitions are unavailable"
	case ns.Plan.SetAside.Replicas != nil:
		return "some replicas are set aside"
	}
	return ""
}

// isSettled reports whether a member has exactly its assigned replicas, all Full in the newest established View, and
// knows of that View. Only masters may have writes in flight, because a strong namespace cannot hand a write over.
func (ns *Namespace) isSettled(member uint16, r *partition.NamespaceReport) bool {
	for pid, replica := range &r.Report.Replicas {
		part := &ns.Plan.Partitions[pid]
		established := part.ReportedEstablishedView

		isInPlace := replica.State == lineage.None
		if slices.Contains(part.Replicas, member) {
			isInPlace = replica.State == lineage.Full && replica.Key == established
		}
		mayDiffer := r.Report.MayDiffer[pid]
		if member == part.FinalMaster {
			mayDiffer &^= lineage.WritesInFlight
		}
		if !isInPlace || mayDiffer != 0 || r.Report.EstablishedViews[pid] != established {
			return false
		}
	}
	return len(r.Stalled) == 0
}

// markAbortedConversion makes an AP plan compare the replicas of the members that return from a conversion. They have
// relied on the comparison with which every strong View begins.
func (ns *Namespace) markAbortedConversion(reports []*partition.Report) {
	for i, r := range reports {
		if ns.stances[i] != converting {
			continue
		}
		for pid, replica := range &r.Replicas {
			if replica.State == lineage.Full {
				r.MayDiffer[pid] |= lineage.Uncompared
			}
		}
	}
}
