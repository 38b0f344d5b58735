package roster

import (
	"cmp"
	"slices"

	"headroom/node/cluster"
)

// The voters follow the members, unless an operator has fixed them. A View that has a majority computes the roster
// that suits its members, and adopts it like any other change, with a joint quorum. The rules in this file thus
// affect only the availability.
//
//	View           voters  tie-breaker
//	{A}            A       A            A has found no other node, and serves alone.
//	{A B}          A B     A
//	{A B C}        A B C   A
//	{B C}          A B C   A            A is away, and keeps its vote until another member takes it or A is removed.
//	{B C}, B stops C       C            The others would be no majority, so B first hands the quorum over.
//	{A C}          A C     C

// Membership holds what a View knows about the nodes of the cluster.
type Membership struct {
	// IsFollowed means that all members apply the rules of this file. Those of release 0.10 do not.
	IsFollowed bool
	// Retired lists the nodes that are draining, removed or replaced.
	Retired []cluster.NodeID
	// LacksReplicas means that a partition has no complete replica. Only an operator then changes the voters,
	// because that can destroy the evidence that an absent replica is complete; see partition.Plan.StrongStateAfterCommit.
	LacksReplicas bool
	// WhyIncomplete is the reason why other nodes may have or create a roster, or is empty.
	WhyIncomplete string
	// NewEpoch is the epoch of a first roster that the View creates. It must be unique.
	NewEpoch uint64
	// Converts means that the namespace was AP until this View.
	Converts bool
}

// IsFixed reports whether an operator has chosen the voters.
func (r *Roster) IsFixed() bool { return isFixedID(r.RequestID) }

// isFixedID reports whether a ChangeRequest fixes the voters. The lowest bit of its ID says so, because a new field
// would make reports unreadable for release 0.10, whose IDs are odd.
func isFixedID(id uint64) bool { return id != 0 && id%2 == 0 }

// NewRequestID derives ChangeRequest.ID from a random number.
func NewRequestID(random uint64, fixesVoters bool) uint64 {
	if fixesVoters {
		return random&^1 | 2
	}
	return random | 1
}

// FollowsMembers reports whether the cluster maintains the voters of EffectiveRoster.
func (d *Decision) FollowsMembers() bool {
	return d.Membership.IsFollowed && !d.EffectiveRoster().IsFixed()
}

// followMembers returns the successor of d.Roster that suits the members. It returns false if no member with replicas
// stays, as when all nodes stop.
func (d *Decision) followMembers(members []Member) (Roster, bool) {
	isRetired := func(n cluster.NodeID) bool { return slices.Contains(d.Membership.Retired, n) }
	staying := slices.DeleteFunc(slices.Clone(members), func(m Member) bool {
		return m.MayLeave || isRetired(m.Node) || d.IsOutdated(m.Node)
	})
	if !slices.ContainsFunc(staying, func(m Member) bool { return !m.Rack.Witness() }) {
		return Roster{}, false
	}

	// An absence alone does not shrink the roster, so that any majority of the nodes can continue.
	kept := slices.DeleteFunc(slices.Clone(d.Roster.Voters), func(v Voter) bool { return isRetired(v.Node) })
	if vacancies := len(kept) - len(staying); vacancies > 0 {
		away := slices.DeleteFunc(kept, func(v Voter) bool { return findMember(staying, v.Node) != nil })
		next := d.Roster.successorFor(staying, away[:vacancies])
		if next.HasMajority(func(v Voter) bool { return findMember(staying, v.Node) != nil }) {
			return next, true
		}
	}
	return d.Roster.BestFor(staying), true
}

// BestFor returns the successor of r whose voters are the largest selection of the members that survives the loss of any one
// site or rack. If there is no such selection, all members vote, up to MaxVoters.
func (r *Roster) BestFor(members []Member) Roster {
	order := spread(members)
	for count := len(order); count > 0; count-- {
		if next := r.successorFor(order[:count], nil); next.CriticalVoters(members) == nil {
			return next
		}
	}
	return r.successorFor(order, nil)
}

// successorFor returns the successor of r in which the members and the voters that are away have a vote.
func (r *Roster) successorFor(members []Member, away []Voter) Roster {
	voters := slices.Clone(away)
	for _, m := range members {
		voters = append(voters, Voter{m.Node, m.VoterState.DataDirID})
	}
	next := r.successor(voters)

	// A witness breaks ties between other nodes. Otherwise the role moves only if it matters, and its node cannot serve.
	witness := slices.IndexFunc(members, func(m Member) bool { return m.Rack.Witness() })
	servers := slices.DeleteFunc(slices.Clone(members), func(m Member) bool { return m.Rack.Witness() })
	switch {
	case witness >= 0 && len(voters) > 2:
		next.TieBreaker = members[witness].Node
	case len(voters)%2 == 0 && len(servers) > 0 && findMember(servers, next.TieBreaker) == nil:
		next.TieBreaker = servers[0].Node
	}
	return next
}

// spread returns up to MaxVoters of the members. Each comes from the site, and then the rack, with the fewest so far.
func spread(members []Member) (chosen []Member) {
	inSite := map[cluster.SiteID]int{}
	inRack := map[cluster.RackID]int{}
	left := slices.Clone(members)
	for len(left) > 0 && len(chosen) < MaxVoters {
		m := slices.MinFunc(left, func(a, b Member) int {
			return cmp.Or(cmp.Compare(inSite[a.Rack.Site()], inSite[b.Rack.Site()]),
				cmp.Compare(inRack[a.Rack], inRack[b.Rack]), cmp.Compare(a.Node, b.Node))
		})
		chosen = append(chosen, m)
		left = slices.DeleteFunc(left, func(o Member) bool { return o.Node == m.Node })

		inSite[m.Rack.Site()]++
		if m.Rack.Number() != 0 {
			inRack[m.Rack]++
		}
	}
	return chosen
}

// CriticalVoters returns the voters of a site, rack or node without which the other voters are no majority, or nil. Sites
// count if the members are at several. Absent voters count as failing on their own.
func (r *Roster) CriticalVoters(members []Member) []cluster.NodeID {
	hasSites := slices.ContainsFunc(members, func(m Member) bool { return m.Rack.Site() != members[0].Rack.Site() })
	failTogether := func(a, b *Member) bool {
		if hasSites {
			return a.Rack.Site() == b.Rack.Site()
		}
		return a.Node == b.Node || a.Rack.Number() != 0 && a.Rack.Number() == b.Rack.Number()
	}

	for i := range members {
		var lost []cluster.NodeID
		for _, v := range r.Voters {
			if m := findMember(members, v.Node); m != nil && failTogether(&members[i], m) {
				lost = append(lost, v.Node)
			}
		}
		if !r.HasMajority(func(v Voter) bool { return !slices.Contains(lost, v.Node) }) {
			return lost
		}
	}
	return nil
}
