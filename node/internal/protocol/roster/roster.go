// Package roster implements the quorum of a strong-consistency namespace. Such a namespace serves only in a View that
// has a majority of its voters, which are listed in its roster. Any two majorities share a voter, which tells the
// newer View about the older one.
//
// A vote belongs to a data directory, not to a node ID. A node that has lost its directory has
// forgotten its earlier votes, so it cannot vote until a majority of the others readmits it.
//
// The package has no I/O and no clock. It evaluates a View from its members' reports (Decide),
// and updates and encodes each voter's state (VoterState).
//
// # From a majority to linearizability
//
// A strong-consistency namespace has the same Views, placement, migration and write path as an AP namespace, with
// four more rules:
//
//  1. A View serves only after two rounds of disk writes (package seal). Each member persists that it has committed
//     the View. It then seals the View: it persists that all members have committed it. When all have sealed the
//     View, it is opened.
//  2. A partition is served only from a complete replica, which has every acknowledged write (partition/strong.go).
//     Other replicas are overwritten instead of merged (migrate/strong.go).
//  3. Versions are ordered first by their regime, the counter of their View, so no clock decides between two masters.
//     If the in-sync replicas of a record differ after a View change, the first request rewrites it on all of them
//     (txn/strong.go). A master with writes in flight remains master until they finish.
//  4. A read waits until a majority has confirmed the View (package barrier). A client with many reads in flight
//     confirms the View itself, from the voters' responses to its later reads.
//
// Invariant: if two Views were opened in sequence, the later one has a member that has persisted the earlier one.
//
// For example, the voters are A, B and C, and a partition has its replicas on A and B:
//
//	View 5 {A B C}  A is the master, and writes x = 1 in regime 5.
//	View 6 {B C}    A is cut off. B writes x = 2 in regime 6, and begins to fill C.
//	                A cannot return x = 1, because no other voter confirms View 5.
//	View 7 {A C}    B fails before C is filled, and A returns. The View has a majority, but C reports
//	                that View 6 was sealed. A's replica is of View 5, so the partition is unavailable.
//	View 8 {A B C}  B returns with its complete replica, and serves x = 2.
//
// If C had lost its data directory before View 7, neither member would know of View 6. That is why C would have no
// vote.
//
// # Recovery
//
// Without commit-to-device, a crash leaves a replica torn: it may lack acknowledged writes, and only reduces the data
// that a fill must send. If only torn replicas remain, an operator's revive takes the newest version of each record.
//
// A history is the sequence of rosters and Views since the first roster, or since an operator last forced a roster
// without a majority. Each history has a random ID, its epoch. Nodes that return from an abandoned history have no
// vote, and their replicas count as torn. If both histories have served, the nodes of the one with fewer votes hand
// over their AP data and exit. Nodes that start together may each create a first roster before they meet. A history
// that has had no write then yields to the other.
//
// Start reading at Roster, then VoterState, then Decide, follow.go and history.go.
package roster

import (
	"cmp"
	"slices"

	"headroom/node/cluster"
	"headroom/node/internal/planted"
)

// MaxVoters is the maximum size of a roster. A read confirmation thus queries at most 8 other nodes.
const MaxVoters = 9

// maxAbandonedEpochs is how many abandoned epochs a Roster remembers. Only a disaster recovery abandons an
// epoch, so a few are enough.
const maxAbandonedEpochs = 8

// Roster is a list of voters. The zero value means that there is no roster.
type Roster struct {
	Epoch           uint64           // a random ID, chosen for the first roster and for each forced one, and kept by their successors
	AbandonedEpochs []AbandonedEpoch // the epochs that forced rosters have abandoned, newest first, at most maxAbandonedEpochs
	Number          uint64           // incremented with each change; zero if there is no roster
	RequestID       uint64           // the ID of the ChangeRequest that chose the voters, or zero; see IsFixed
	Voters          []Voter          // ascending by Node, at most MaxVoters
	TieBreaker      cluster.NodeID   // the tie-breaker, which decides if exactly half of the voters are present
	MasterSite      cluster.SiteID   // the preferred site for masters; zero for no preference
}

// AbandonedEpoch is an epoch that a forced roster has abandoned. SealedView is the newest sealed View known to the
// members at that time. A node of that epoch that has opened a later View has served independently.
type AbandonedEpoch struct {
	Epoch      uint64
	SealedView cluster.ViewKey
}

// Voter identifies a node and its data directory (see VoterState.DataDirID).
type Voter struct {
	Node      cluster.NodeID
	DataDirID uint64
}

// successor returns the roster that follows r in the same epoch, with the given voters. If the tie-breaker is not
// among them, the voter with the lowest ID takes that role.
func (r *Roster) successor(voters []Voter) Roster {
	n := *r
	n.Number++
	n.RequestID = 0
	n.Voters = slices.Clone(voters)
	slices.SortFunc(n.Voters, func(a, b Voter) int { return cmp.Compare(a.Node, b.Node) })
	n.Voters = slices.CompactFunc(n.Voters, func(a, b Voter) bool { return a.Node == b.Node })
	if !n.hasVoter(n.TieBreaker) && len(n.Voters) > 0 {
		n.TieBreaker = n.Voters[0].Node
	}
	return n
}

// Exists reports whether r is a roster, as opposed to the zero value.
func (r *Roster) Exists() bool { return r.Number > 0 }

func (r *Roster) hasVoter(n cluster.NodeID) bool {
	return slices.ContainsFunc(r.Voters, func(v Voter) bool { return v.Node == n })
}

func (r *Roster) hasSameVotes(o *Roster) bool {
	return slices.Equal(r.Voters, o.Voters) && r.TieBreaker == o.TieBreaker
}

// Tally is a count of votes.
type Tally struct {
	Present, Absent int
	hasTieBreaker   bool
}

// Count counts the voters for which isPresent returns true, and the others. Package registry counts with it too.
func (r *Roster) Count(isPresent func(Voter) bool) (t Tally) {
	for _, v := range r.Voters {
		if isPresent(v) {
			t.Present++
			t.hasTieBreaker = t.hasTieBreaker || v.Node == r.TieBreaker
		}
	}
	t.Absent = len(r.Voters) - t.Present
	return t
}

// IsMajority reports whether more than half of the voters are present, or exactly half including the tie-breaker. Only one
// of two disjoint halves has the tie-breaker, so any two majorities share a voter.
func (t Tally) IsMajority() bool {
	return t.Present > t.Absent || t.Present == t.Absent && (t.hasTieBreaker || planted.Is(planted.HalfIsMajority))
}

// HasMajority reports whether the voters for which isPresent returns true are a majority.
func (r *Roster) HasMajority(isPresent func(Voter) bool) bool { return r.Count(isPresent).IsMajority() }

// VotesNeeded returns the number of votes that is a majority even without the tie-breaker.
func (r *Roster) VotesNeeded() int { return len(r.Voters)/2 + 1 }
