package roster

import (
	"fmt"
	"slices"
	"strings"

	"headroom/node/cluster"
	"headroom/node/internal/planted"
)

// Member is a member of a proposed View, with its report.
type Member struct {
	Node       cluster.NodeID
	Witness    bool
	VoterState *VoterState    // nil if the member does not support strong consistency for the namespace
	Request    *ChangeRequest // the operator's pending request on this member, or nil
}

// ChangeRequest is an operator's request to make Nodes the voters.
type ChangeRequest struct {
	ID         uint64 // random and non-zero; it becomes the epoch of a first or forced roster
	Nodes      []cluster.NodeID
	TieBreaker cluster.NodeID // the tie-breaker; zero selects a witness, or else the lowest ID
	MasterSite cluster.SiteID
	Force      bool // start a new epoch if the current roster has no majority; see forceRoster
}

// Decision states whether a View may serve a strong-consistency namespace, and with which
// roster. Every member computes the same Decision from the same reports.
type Decision struct {
	MayServe     bool   // the View has a majority, and may serve once it is sealed
	ClosedReason string // the reason if MayServe is false
	Roster       Roster // the roster in force when the View begins
	NextRoster   Roster // the roster in force once the View is sealed; zero if Roster stays

	// OutdatedMembers lists the members whose data directory is an outdated copy, or belongs to an epoch that a forced roster
	// has abandoned. They have no vote, and must generate a new VoterState.DataDirID.
	OutdatedMembers []cluster.NodeID
	// ForeignMembers lists the members that have served independently under another epoch, and so cannot be merged. They must
	// leave the cluster. Conflict describes the two groups of nodes.
	ForeignMembers []cluster.NodeID
	Conflict       string

	DecidedRequestID uint64 // the ID of the ChangeRequest that this View has evaluated, or zero
	RejectionReason  string // the reason if that ChangeRequest was rejected
}

// EffectiveRoster returns the roster that applies once the View is sealed.
func (r *Decision) EffectiveRoster() *Roster {
	if r.NextRoster.Exists() {
		return &r.NextRoster
	}
	return &r.Roster
}

// IsOutdated reports whether n is listed in OutdatedMembers.
func (r *Decision) IsOutdated(n cluster.NodeID) bool { return slices.Contains(r.OutdatedMembers, n) }

// Voters returns the members that have a vote once the View is sealed.
func (r *Decision) Voters(members []Member) (list []cluster.NodeID) {
	for _, v := range r.EffectiveRoster().Voters {
		if r.canVote(members, v) {
			list = append(list, v.Node)
		}
	}
	return list
}

// Decide returns the Decision for a View with the given members.
//
// Roster changes use a joint quorum. The View that agrees on the next roster has a majority of both
// the old and the new roster, and all its members persist the new roster before any of them seals
// the View. Every later majority of the old roster therefore learns of the new one. Views need both
// majorities until the new roster is known to be in force.
func Decide(members []Member) *Decision {
	r := &Decision{}
	w := firstRequest(members)
	if i := slices.IndexFunc(members, func(m Member) bool { return m.VoterState == nil }); i >= 0 {
		r.ClosedReason = fmt.Sprintf("%v does not support strong consistency for this namespace", members[i].Node)
		if w != nil {
			r.DecidedRequestID, r.RejectionReason = w.ID, r.ClosedReason
		}
		return r
	}
	r.ClosedReason = r.chooseHistory(members)
	if r.ClosedReason == "" {
		r.evaluateQuorum(members)
	}
	switch {
	case w == nil:
	case r.NextRoster.RequestID == w.ID:
		r.DecidedRequestID = w.ID
	case !r.MayServe && w.Force && r.Conflict == "":
		r.forceRoster(members, w)
	case !r.MayServe:
		r.DecidedRequestID, r.RejectionReason = w.ID, r.ClosedReason
	}
	return r
}

// evaluateQuorum decides whether the View may serve. If the View has a quorum and no roster change is pending,
// evaluateQuorum may also start a roster change.
func (r *Decision) evaluateQuorum(members []Member) {
	r.findPendingRoster(members)
	if !r.Roster.Exists() && !r.NextRoster.Exists() {
		r.createFirstRoster(members)
		return
	}
	r.findOutdatedMembers(members)
	r.MayServe = r.hasMajority(members, &r.NextRoster) &&
		(r.hasMajority(members, &r.Roster) || r.NextRoster.Exists() && planted.Is(planted.NewMajorityAlone))
	if !r.MayServe {
		r.ClosedReason = r.describeMissingVotes(members)
	} else if !r.NextRoster.Exists() {
		r.planRosterChange(members)
	}
}

// findPendingRoster sets r.NextRoster if an earlier View has agreed on a successor of the roster in force.
// If several Views have, the newest View wins.
func (r *Decision) findPendingRoster(members []Member) {
	var by cluster.ViewKey
	for i := range members {
		s := members[i].VoterState
		if s.NextRoster.Number > r.Roster.Number && (!r.Roster.Exists() || s.NextRoster.Epoch == r.Roster.Epoch) &&
			by.Less(s.NextAgreedIn) {
			r.NextRoster, by = s.NextRoster, s.NextAgreedIn
		}
	}
}

// createFirstRoster creates the namespace's first roster, if an operator has requested it and all its
// voters are present.
func (r *Decision) createFirstRoster(members []Member) {
	r.ClosedReason = "no roster"
	w := firstRequest(members)
	if w == nil {
		return
	}
	next, missing := r.buildRoster(members, w)
	if missing != 0 {
		r.ClosedReason = fmt.Sprintf("no roster: %v is absent", missing)
		return
	}
	next.Epoch = w.ID
	r.MayServe, r.ClosedReason, r.NextRoster = true, "", next
}

// planRosterChange sets r.NextRoster to the roster that an operator has requested. Without a request, it
// readmits the voters that have returned with a new data directory.
func (r *Decision) planRosterChange(members []Member) {
	if w := firstRequest(members); w != nil {
		r.DecidedRequestID = w.ID
		next, missing := r.buildRoster(members, w)
		switch {
		case missing != 0:
			r.RejectionReason = fmt.Sprintf("%v is absent", missing)
		case slices.Equal(next.Voters, r.Roster.Voters) && next.TieBreaker == r.Roster.TieBreaker && next.MasterSite == r.Roster.MasterSite:
			// The requested roster is already in force.
		case !r.hasMajority(members, &next):
			r.RejectionReason = "a majority of the new roster is not present"
		default:
			r.NextRoster = next
		}
		return
	}
	voters := slices.Clone(r.Roster.Voters)
	for i := range voters {
		if m := findMember(members, voters[i].Node); m != nil && !r.IsOutdated(m.Node) {
			voters[i].DataDirID = m.VoterState.DataDirID
		}
	}
	next := r.Roster.successor(voters)
	if !slices.Equal(next.Voters, r.Roster.Voters) && r.hasMajority(members, &next) {
		r.NextRoster = next
	}
}

// firstRequest returns the first valid ChangeRequest among the members' reports. Any others wait for a later View.
func firstRequest(members []Member) *ChangeRequest {
	for i := range members {
		if w := members[i].Request; w != nil && len(w.Nodes) > 0 && len(w.Nodes) <= MaxVoters {
			return w
		}
	}
	return nil
}

// buildRoster returns the roster that w requests. An absent voter keeps its DataDirID from the current
// roster. If a node of w is absent and not in the current roster either, it is returned as missing.
func (r *Decision) buildRoster(members []Member, w *ChangeRequest) (next Roster, missing cluster.NodeID) {
	var voters []Voter
	tieBreaker := w.TieBreaker
	for _, n := range w.Nodes {
		v := Voter{Node: n}
		if m := findMember(members, n); m != nil {
			v.DataDirID = m.VoterState.DataDirID
			if tieBreaker == 0 && m.Witness {
				tieBreaker = n
			}
		} else if i := slices.IndexFunc(r.Roster.Voters, func(v Voter) bool { return v.Node == n }); i >= 0 {
			v = r.Roster.Voters[i]
		} else {
			missing = n
		}
		voters = append(voters, v)
	}
	from := r.Roster
	from.TieBreaker, from.MasterSite = tieBreaker, w.MasterSite
	next = from.successor(voters)
	next.RequestID = w.ID
	return next, missing
}

func findMember(members []Member, n cluster.NodeID) *Member {
	if i := slices.IndexFunc(members, func(m Member) bool { return m.Node == n }); i >= 0 {
		return &members[i]
	}
	return nil
}

// findOutdatedMembers adds to r.OutdatedMembers the members that report an older sealed View than another member has
// seen them seal. Their data directories are outdated copies.
func (r *Decision) findOutdatedMembers(members []Member) {
	for _, m := range members {
		voter := Voter{m.Node, m.VoterState.DataDirID}
		isLater := func(x SealedByVoter) bool { return x.Voter == voter && m.VoterState.SealedView.Less(x.SealedView) }
		outdated := slices.ContainsFunc(members, func(o Member) bool { return slices.ContainsFunc(o.VoterState.SealedByVoters, isLater) })
		if outdated && !planted.Is(planted.OldDirectoryVotes) && !r.IsOutdated(m.Node) {
			r.OutdatedMembers = append(r.OutdatedMembers, m.Node)
		}
	}
}

// hasMajority reports whether the members include a majority of the voters of roster x. It returns true if x is the
// zero Roster.
func (r *Decision) hasMajority(members []Member, x *Roster) bool {
	return !x.Exists() || x.HasMajority(func(v Voter) bool { return r.canVote(members, v) })
}

// canVote reports whether v is present with the data directory that was admitted, and is not in OutdatedMembers.
func (r *Decision) canVote(members []Member, v Voter) bool {
	m := findMember(members, v.Node)
	return m != nil && (m.VoterState.DataDirID == v.DataDirID || planted.Is(planted.VotesByID)) && !r.IsOutdated(v.Node)
}

// CountVotes returns the number of voters of x that are present and can vote.
func (r *Decision) CountVotes(members []Member, x *Roster) (have int) {
	for _, v := range x.Voters {
		if r.canVote(members, v) {
			have++
		}
	}
	return have
}

// MembersAfterSeal returns a copy of members, with the VoterStates that they will have once View k is sealed.
func (r *Decision) MembersAfterSeal(k cluster.ViewKey, members []Member) []Member {
	out := slices.Clone(members)
	for i := range out {
		s := *out[i].VoterState
		s.Roster = *r.EffectiveRoster()
		s.NextRoster, s.NextAgreedIn = Roster{}, cluster.ViewKey{}
		s.SealedView = k
		s.SealedByVoters = nil
		if r.IsOutdated(out[i].Node) {
			s.DataDirID = 0
		}
		out[i].VoterState = &s
	}
	return out
}

// InvalidVoter is a member that is in the roster, but whose vote does not count.
type InvalidVoter struct {
	Node cluster.NodeID
	Why  string
}

// InvalidVoters lists the members of the roster in force that are present but cannot vote.
func (r *Decision) InvalidVoters(members []Member) (list []InvalidVoter) {
	for _, v := range r.EffectiveRoster().Voters {
		m := findMember(members, v.Node)
		switch {
		case m == nil || r.canVote(members, v):
		case r.IsOutdated(v.Node):
			list = append(list, InvalidVoter{v.Node, "its data directory is an outdated copy, or predates a forced roster"})
		default:
			list = append(list, InvalidVoter{v.Node, "its data directory is not the one that was admitted to the roster"})
		}
	}
	return list
}

// describeMissingVotes gives the vote count of each roster that lacks a majority.
func (r *Decision) describeMissingVotes(members []Member) string {
	var list []string
	for _, x := range []*Roster{&r.Roster, &r.NextRoster} {
		if !r.hasMajority(members, x) {
			list = append(list, fmt.Sprintf("no majority: %d of %d", r.CountVotes(members, x), len(x.Voters)))
		}
	}
	return strings.Join(list, "; ")
}
