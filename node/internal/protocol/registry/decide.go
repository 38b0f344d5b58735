package registry

import (
	"cmp"
	"hash/fnv"
	"slices"

	"headroom/node/cluster"
	"headroom/node/internal/planted"
	"headroom/node/internal/protocol/roster"
	"headroom/node/wire"
)

// A view says which nodes are present, and the records say which should be. Any group of nodes can form a view, so a
// view alone must not change the records: each side of a network partition could remove the other, and then pass for
// the whole cluster.
//
// An operator's remove or add becomes a Request in the report of the node that took the command. Every member calls
// Decide with the same reports when it commits the view, and so gets the same records. The view needs more than half
// of the members, and more than half of those that are not draining (Votes.CanDecide).
//
// A removal takes two views, as in Raft's joint consensus. For example, node 3 is removed and later added again:
//
//	view   revision of node 3
//	  7    0, Member
//	  8    1, Draining   the node is quiesced, and hands its replicas over
//	  9    2, Removed    all members have stored revision 1, and the node has no replica or is absent
//	 10    3, Member     the highest revision wins every merge, so an old record cannot undo this
//
// Any majority of the old members after view 9 includes a node that knows of the drain, even if it has missed that
// commit. That node requires a majority of the members that stay too, so the old and the new members cannot decide
// separately.
//
// A node that joins a minority has no vote, and a new vote is joint too. Nodes 4 and 5 join 1, 2 and 3, and a network
// partition keeps the commit from 2 and 3:
//
//	side    voters that it knows   majority of the old   of the new
//	2 3     1 2 3                  yes                   -
//	1 4 5   1 2 3, and new: 4 5    no                    yes
//
// So a view needs a majority of both, until all members of a majority's view have been heard in it
// (Records.ConfirmVotes).
//
// A removed node is in no view, so heartbeats carry the revisions of both ends. Members respond to its heartbeats,
// but never admit it. Heartbeats also identify the sender's data directory, which tells a successor from the machine
// that it has replaced. A removal that was not forced changes no rule for merging replicas, because the node may be
// added again.
//
// An operator can force a minority to remove absent nodes, and may be wrong that they are dead. The decision
// therefore marks all absent members with its ID (markForced), which heartbeats carry too. A node that has been in a
// majority without the sender, and still is in one, declares that ID void. The first view of both sides undoes the
// removal (undoOverruledRemovals), and treats the minority as absent for too long. The minority sets its replicas
// aside, except where only it has the partition. Removed nodes that had stopped simply learn of their removal, and a
// single node of a former majority serves nothing until that majority is back. If both sides have forced a removal,
// the larger one prevails, or either of two equal ones. The other side's replicas are set aside when an operator adds
// its nodes.
//
// As in a roster, a vote belongs to a data directory, or else to a process. A successor has forgotten what its
// predecessor has decided, so it gets the vote only from a majority without it, or from a view of all members. Taking
// the address of an absent member gives no majority either, because that member may have moved.
//
// Release 0.10 has weaker rules for successors and addresses. A view with such a member applies those (is010).

// maxFormerDirectories limits Standing.FormerDirectories.
const maxFormerDirectories = 4

// Request asks a view to raise a node's revision.
type Request struct {
	Node cluster.NodeID
	To   Revision
	// Force removes an absent node without a majority.
	Force bool
	// ForSuccessor means that a new data directory has asked for the node's return, and not an operator. With Force, it
	// gives a node that is Replacing its vote without a majority, and To is unused.
	ForSuccessor bool
}

// IsDone reports whether the request has no effect on a node with the record r.
func (q Request) IsDone(r Record) bool {
	if q.Force && q.ForSuccessor {
		return !r.Replacing
	}
	return q.To <= r.Revision
}

// Requests is a member's input to the decisions of a view.
type Requests struct {
	List      []Request
	HasStored bool // the member's data directory has the revisions of its reported records
}

// Report is the part of a member's report that determines the records.
type Report struct {
	Release  wire.Release
	Records  Records
	Settings map[string]Settings
	Requests *Requests
}

// Votes counts the members that are in a view, and those that are not. They vote as a roster without a tie-breaker.
type Votes struct {
	roster.Tally
	Staying roster.Tally // without the draining members
}

func (r Record) isVoter() bool       { return r.IsIntended() && !r.Provisional }
func (r Record) isReplacing() bool   { return r.Replacing }
func (r Record) isUnconfirmed() bool { return r.NewVote != Confirmed }

// CountVotes counts the votes of v with and without the new ones, and returns the worst result.
func (rs Records) CountVotes(v *cluster.View) Votes {
	// Other nodes may have confirmed the votes of some views only. At worst, those are the views whose new voters give v no lead.
	hasLead := map[uint64]bool{} // by Standing.AddedIn
	for _, r := range rs {
		if _, isCounted := hasLead[r.AddedIn]; r.NewVote == Added && !isCounted {
			isOfSameView := func(o Record) bool { return o.isVoter() && o.NewVote == Added && o.AddedIn == r.AddedIn }
			hasLead[r.AddedIn] = rs.tally(v, isOfSameView, Record.isReplacing).IsMajority()
		}
	}

	isOldVoter := func(r Record) bool { return r.isVoter() && r.NewVote != Added }
	isAdverseVoter := func(r Record) bool { return r.isVoter() && (r.NewVote != Added || !hasLead[r.AddedIn]) }
	isSuccessor := func(r Record) bool { return r.Replacing || r.NewVote == Inherited }

	worst := rs.countVotes(v, Record.isVoter, Record.isReplacing)
	for _, votes := range []Votes{rs.countVotes(v, isOldVoter, isSuccessor), rs.countVotes(v, isAdverseVoter, isSuccessor)} {
		if worst.IsMajority() && !votes.IsMajority() || worst.CanDecide() && !votes.CanDecide() {
			worst = votes
		}
	}
	return worst
}

// countVotes counts a successor as absent. The exception is a view of all members whose predecessors
// are no majority. Without it, one of two servers could never be replaced.
func (rs Records) countVotes(v *cluster.View, isVoter, isSuccessor func(Record) bool) Votes {
	if t := rs.tally(v, isVoter, isSuccessor); t.Absent <= t.Present && rs.tally(v, isVoter, nil).Absent == 0 {
		isSuccessor = nil
	}
	stays := func(r Record) bool { return isVoter(r) && !r.IsDraining() }
	return Votes{rs.tally(v, isVoter, isSuccessor), rs.tally(v, stays, isSuccessor)}
}

// tally counts the voters in v. Those that match countsAsAbsent, which may be nil, count as absent.
func (rs Records) tally(v *cluster.View, isVoter, countsAsAbsent func(Record) bool) roster.Tally {
	var voters roster.Roster
	for _, m := range rs.Select(isVoter) {
		voters.Voters = append(voters.Voters, roster.Voter{Node: m.Node})
	}
	return voters.Count(func(x roster.Voter) bool {
		return v.Index(x.Node) >= 0 && (countsAsAbsent == nil || !countsAsAbsent(rs[x.Node]))
	})
}

// ConfirmVotes returns the records once all members of v are known to have committed it, or nil if that changes nothing.
func (rs Records) ConfirmVotes(v *cluster.View) Records {
	hasAllVoters := func() bool { return rs.tally(v, Record.isVoter, Record.isReplacing).Absent == 0 }
	if !rs.Any(Record.isUnconfirmed) || !(hasAllVoters() || rs.CountVotes(v).IsMajority()) {
		return nil
	}

	next := Records{}
	for id, r := range rs {
		r.NewVote = Confirmed
		next[id] = r
	}
	return next
}

// shareConfirmations confirms all votes that a view has added if one of them is confirmed. Each member reports only its own
// record, and may not have heard all others yet. A mixture would count voters that no node has ever counted together.
func (rs Records) shareConfirmations(is010 bool) {
	isConfirmed := func(r Record) bool {
		return !r.Provisional && (r.NewVote == Confirmed || is010 && r.NewVote == Inherited)
	}
	for id, r := range rs {
		if r.NewVote == Added && rs.Any(func(o Record) bool { return o.AddedIn == r.AddedIn && isConfirmed(o) }) {
			r.NewVote = Confirmed
			rs[id] = r
		}
	}
}

// IsMajority reports whether the view has more than half of the members. A new cluster has none yet.
func (v Votes) IsMajority() bool {
	return v.Absent == 0 || v.Tally.IsMajority() || planted.Is(planted.MinorityRemovesMembers)
}

// CanDecide reports whether the view may change the members.
func (v Votes) CanDecide() bool {
	return v.IsMajority() && (v.Absent == 0 || v.Staying.IsMajority()) || planted.Is(planted.MinorityRemovesMembers)
}

// Decide returns the records after a commit of v, and the members whose side of a network partition a majority has
// overruled. It may modify the reports, which are by member index.
func Decide(v *cluster.View, reports []Report) (next Records, overruled []cluster.NodeID) {
	overruled = undoOverruledRemovals(v, reports)

	var all []Records
	for _, r := range reports {
		all = append(all, r.Records)
	}
	next = Merge(all...)
	is010 := slices.ContainsFunc(reports, func(r Report) bool { return r.Release < wire.FollowingRelease })
	next.shareConfirmations(is010)

	for id, r := range next {
		r.Presence = max(r.Presence, Absent)
		next[id] = r
	}
	for i, m := range v.Members {
		r, own := next[m.Node], reports[i].Records[m.Node]
		r.Provisional = r.Provisional || r.LastView == 0
		r.LastView, r.Presence, r.Addr, r.Settings = v.Key.Counter, Present, m.Addr, reports[i].Settings
		r.Outvoted, r.Forced, r.Overruled = false, 0, cmp.Or(own.Overruled, r.Overruled)
		r.Directory, r.FormerDirectories = own.Directory, otherDirectories(m.Node, own.Directory, reports)

		// An unconfirmed vote may be confirmed on the side of the predecessor, so it must count as that node's.
		isElsewhere, wasHere := findPredecessor(m, own, reports, is010)
		r.Replacing = isElsewhere && !r.Provisional
		if !is010 && !r.Provisional && (wasHere || isElsewhere && r.NewVote == Added) {
			r.NewVote = Inherited
		}
		next[m.Node] = r
	}

	next.releaseAddresses(v, is010)
	next.recordMajority(v)
	next.applyRequests(v, reports)
	next.recordMajority(v) // a forced removal may have made v a majority
	return next, overruled
}

// findPredecessor reports whether the vote of m may belong to another data directory or process. That may be running
// elsewhere, or has had m's address, and so has ended. own is the record in m's own report.
func findPredecessor(m cluster.Member, own Record, reports []Report, is010 bool) (isElsewhere, wasHere bool) {
	isElsewhere = own.Replacing
	isNewProcess := own.Directory == 0 && own.LastView == 0 && !is010
	for _, report := range reports {
		switch known := report.Records[m.Node]; {
		case known.LastView == 0:
		case known.Directory == own.Directory && !isNewProcess: // m may have missed a commit
			isElsewhere = isElsewhere || known.Replacing && known.LastView > own.LastView
		case slices.Contains(own.FormerDirectories, known.Directory): // an earlier view has decided that
		case known.Replacing: // a predecessor that returns still has its vote
			isElsewhere = isElsewhere || isNewProcess || !slices.Contains(known.FormerDirectories, own.Directory)
		case known.Addr != m.Addr:
			isElsewhere = true
		default:
			wasHere = true
		}
	}
	return isElsewhere, wasHere
}

// releaseAddresses lets the new members of v replace the absent nodes whose addresses they have. A node with a data directory
// may have moved. It loses its vote only if no other is in doubt, because majorities still overlap after one such change.
func (rs Records) releaseAddresses(v *cluster.View, is010 bool) {
	isInDoubt := func(r Record) bool { return r.Replacing || r.isUnconfirmed() }
	missesOneVote := rs.tally(v, Record.isVoter, isInDoubt).Absent == 1
	for id, r := range rs {
		i := slices.IndexFunc(v.Members, func(m cluster.Member) bool { return m.Addr == r.Addr })
		switch {
		case i < 0 || v.Index(id) >= 0:
		case is010 || !r.isVoter():
			r.Addr = ""
		case rs[v.Members[i].Node].Provisional && (r.Directory == 0 || missesOneVote):
			r.Addr, r.Provisional = "", true
		}
		rs[id] = r
	}
}

// otherDirectories returns the newest data directories that the members know for a node, other than current.
func otherDirectories(id cluster.NodeID, current uint64, reports []Report) (list []uint64) {
	for _, report := range reports {
		if r := report.Records[id]; r.LastView != 0 {
			list = append(append(list, r.Directory), r.FormerDirectories...)
		}
	}
	slices.Sort(list)
	list = slices.DeleteFunc(slices.Compact(list), func(dir uint64) bool { return dir == current })
	return append([]uint64(nil), list[max(len(list)-maxFormerDirectories, 0):]...)
}

// recordMajority gives the new members of v their votes, and marks the absent nodes as outvoted, if v is a majority.
func (rs Records) recordMajority(v *cluster.View) {
	if !rs.CountVotes(v).IsMajority() {
		return
	}
	for id, r := range rs {
		switch {
		case v.Index(id) < 0:
			r.Outvoted = true
		case r.Provisional && !r.IsRemoved():
			r.Provisional, r.NewVote, r.AddedIn = false, Added, v.Key.Counter
		case r.Replacing:
			r.Replacing, r.NewVote = false, cmp.Or(r.NewVote, Inherited)
		}
		rs[id] = r
	}
}

// applyRequests carries out the requests that v may decide. Their senders repeat the others.
func (rs Records) applyRequests(v *cluster.View, reports []Report) {
	canDecide := rs.CountVotes(v).CanDecide()
	var drainer cluster.NodeID // the member whose requests have started drains
	for i, report := range reports {
		sender := v.Members[i].Node
		for _, q := range report.Requests.List {
			r, isKnown := rs[q.Node]
			isAbsent := v.Index(q.Node) < 0
			isStoredByAll := !slices.ContainsFunc(reports, func(o Report) bool {
				return !o.Requests.HasStored || o.Records[q.Node].Revision != r.Revision
			})

			switch {
			case !isKnown || q.IsDone(r):
				continue
			case q.Force && q.ForSuccessor:
				r.Replacing = false
			case !canDecide && q.Force && isAbsent && q.To.Intent() == Removed:
				rs.markForced(v)
				r = rs[q.Node]
				r.Revision = q.To
			case !canDecide:
				continue
			case q.ForSuccessor: // the removed directory may be running, and must not join in its successor's place
				kept := r.FormerDirectories[max(len(r.FormerDirectories)+1-maxFormerDirectories, 0):]
				r.Revision, r.FormerDirectories = q.To, append(slices.Clone(kept), r.Directory)
			case q.To.Intent() == Member:
				r.Revision, r.FormerDirectories = q.To, nil
			case !r.IsDraining() && (drainer == 0 || drainer == sender): // another sender must first repeat its checks
				r.Revision, drainer = r.Revision.Advance(Draining), sender
			case r.IsDraining() && isStoredByAll && (isAbsent || sender == q.Node):
				r.Revision = q.To
			}

			wasRemoved := rs[q.Node].IsRemoved() // a removal from a heartbeat or a file may have left the node its vote
			r.Provisional = r.Provisional || r.IsRemoved() || wasRemoved
			rs[q.Node] = r
		}
	}
}

// markForced sets Standing.Forced for the members that are absent from v.
func (rs Records) markForced(v *cluster.View) {
	// The size of the view comes first, so that the larger side wins if both sides force a removal.
	h := fnv.New64a()
	h.Write(wire.AppendViewKey(nil, v.Key))
	decision := uint64(len(v.Members))<<56 | h.Sum64()>>8

	for id, r := range rs {
		if v.Index(id) < 0 && r.IsIntended() {
			r.Forced = cmp.Or(r.Forced, decision)
		}
		if r.NewVote == Inherited { // without the absent members, no view might ever confirm the vote
			r.NewVote = Confirmed
		}
		rs[id] = r
	}
}

// IsOverruled reports whether a forced decision is void.
func (rs Records) IsOverruled(decision uint64) bool {
	return decision != 0 && rs.Any(func(r Record) bool { return r.Overruled == decision })
}

// Undo undoes a forced decision, and reports whether the records had it. The marks remain until a view has set the
// replicas of that side aside. The other side has the true revisions, which any merge restores.
func (rs Records) Undo(decision uint64) (found bool) {
	for id, r := range rs {
		if r.Forced == decision && decision != 0 && !planted.Is(planted.ForcedRemovalStands) {
			r.Revision, r.Provisional, r.Outvoted = 0, false, false
			rs[id], found = r, true
		}
	}
	return found
}

// undoOverruledRemovals undoes in all reports the forced decisions that any member knows to be void. It returns the members
// that had followed one, provided that v has a member of the other side.
func undoOverruledRemovals(v *cluster.View, reports []Report) (followers []cluster.NodeID) {
	void := map[uint64]bool{}
	for _, report := range reports {
		for _, r := range report.Records {
			if r.Overruled != 0 {
				void[r.Overruled] = true
			}
		}
	}

	for decision := range void {
		for i, report := range reports {
			if report.Records.Undo(decision) {
				followers = append(followers, v.Members[i].Node)
			}
		}
	}

	isOfOtherSide := func(m cluster.Member) bool {
		return !slices.Contains(followers, m.Node) &&
			slices.ContainsFunc(reports, func(o Report) bool { return void[o.Records[m.Node].Forced] })
	}
	if len(followers) == 0 || !slices.ContainsFunc(v.Members, isOfOtherSide) {
		return nil
	}

	for _, report := range reports {
		for id, r := range report.Records {
			if void[r.Forced] {
				r.Forced = 0
				report.Records[id] = r
			}
		}
	}
	slices.Sort(followers)
	return slices.Compact(followers)
}
