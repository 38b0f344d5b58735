package roster

import (
	"fmt"
	"slices"

	"headroom/node/cluster"
)

// An epochHistory is the sequence of Views that have served under one epoch. It ends when an operator
// forces a new roster because a majority of the voters is permanently lost. That starts a new
// epoch and abandons the old one. Nodes that later return from the old epoch have no vote, and
// their replicas are overwritten with those of the new epoch.
//
// If the returning nodes have served in the meantime, two histories have acknowledged writes, and
// they cannot be merged. The nodes of the history with fewer votes must then leave.
type epochHistory struct {
	Roster                            // the newest roster of the epoch
	newestSealedView cluster.ViewKey  // VoterState.SealedView of the member that reported the newest roster
	presentVoters    int              // the number of that roster's voters that are present and can vote
	newestServedView cluster.ViewKey  // the newest View that the current process of any member has opened
	nodes            []cluster.NodeID // the members that belong to this history
}

// chooseHistory selects the epoch that the View continues, and sets r.Roster to its roster. If the members belong to
// epochs that cannot be merged, it returns the reason.
func (r *Decision) chooseHistory(members []Member) (why string) {
	var list []*epochHistory
	for i := range members {
		if members[i].VoterState.Roster.Exists() {
			list = addToHistory(list, &members[i])
		}
	}
	all := slices.Clone(list)
	list = slices.DeleteFunc(list, func(h *epochHistory) bool { return slices.ContainsFunc(all, h.abandonedBy) })
	if len(list) == 0 {
		return ""
	}
	best := list[0]
	for _, h := range list {
		h.presentVoters = r.CountVotes(members, &h.Roster)
		if h.presentVoters > best.presentVoters || h.presentVoters == best.presentVoters && h.Epoch > best.Epoch {
			best = h
		}
	}
	r.Roster = best.Roster
	for i := range members {
		s := members[i].VoterState
		if s.Roster.Exists() && s.Roster.Epoch != best.Epoch && !(s.NextRoster.Exists() && s.NextRoster.Epoch == best.Epoch) {
			r.OutdatedMembers = append(r.OutdatedMembers, members[i].Node)
		}
	}
	if len(list) == 1 {
		return ""
	}
	r.ForeignMembers, r.OutdatedMembers = r.OutdatedMembers, nil
	r.Conflict = fmt.Sprintf("%v and %v have served independently after a forced roster change, and cannot be merged",
		best.nodes, r.ForeignMembers)
	return r.Conflict
}

// abandonedBy reports whether a forced roster of o has abandoned h, and h has not served since.
func (h *epochHistory) abandonedBy(o *epochHistory) bool {
	return slices.ContainsFunc(o.AbandonedEpochs, func(p AbandonedEpoch) bool {
		return p.Epoch == h.Epoch && !p.SealedView.Less(h.newestServedView)
	})
}

// addToHistory adds m to the history of its epoch, which it appends to list if it is new.
func addToHistory(list []*epochHistory, m *Member) []*epochHistory {
	s := m.VoterState
	i := slices.IndexFunc(list, func(h *epochHistory) bool { return h.Epoch == s.Roster.Epoch })
	if i < 0 {
		i = len(list)
		list = append(list, &epochHistory{})
	}
	h := list[i]
	if s.Roster.Number > h.Number || s.Roster.Number == h.Number && h.newestSealedView.Less(s.SealedView) {
		h.Roster, h.newestSealedView = s.Roster, s.SealedView
	}
	if h.newestServedView.Less(s.ServedView) {
		h.newestServedView = s.ServedView
	}
	h.nodes = append(h.nodes, m.Node)
	return list
}

// forceRoster starts a new epoch, without a majority of the old roster. The voters are the nodes of w. All of them
// must be present, with their replicas.
func (r *Decision) forceRoster(members []Member, w *ChangeRequest) {
	r.DecidedRequestID = w.ID
	for _, n := range w.Nodes {
		if findMember(members, n) == nil || r.IsOutdated(n) {
			r.RejectionReason = fmt.Sprintf("%v is absent or has no data directory: every node of a forced roster must be present with one", n)
			return
		}
	}
	next, _ := r.buildRoster(members, w)
	next.Epoch = w.ID
	past := AbandonedEpoch{Epoch: r.Roster.Epoch}
	for i := range members {
		if s := members[i].VoterState.SealedView; past.SealedView.Less(s) {
			past.SealedView = s
		}
	}
	next.AbandonedEpochs = slices.Insert(slices.Clone(r.Roster.AbandonedEpochs), 0, past)
	next.AbandonedEpochs = next.AbandonedEpochs[:min(len(next.AbandonedEpochs), maxFormerEpochs)]
	r.MayServe, r.ClosedReason, r.NextRoster = true, "", next
}
