// Package registry keeps one record for each node that belongs to the cluster or was removed from it. Every node stores
// the records, and the members of a view merge theirs.
//
// A record has two parts, which merge separately. The operator's intent is ordered by its Revision. The cluster's last
// observation of the node is ordered by the view in which the node was last a member. Package absence measures how long
// ago that was.
//
// Invariant: only an operator's command starts a removal, however long a node is absent. Only a committed view raises a
// Revision, and only with more than half of the members, unless the operator forces it.
//
// Start reading at Record, then decide.go and settings.go.
package registry

import (
	"cmp"
	"maps"
	"slices"

	"headroom/node/cluster"
)

// Intent says whether the operator wants a node in the cluster.
type Intent uint8

// A node's intent goes through these values in a cycle, and may skip any.
const (
	Member   Intent = iota // the intent of every new node
	Draining               // the node hands its replicas over, and then becomes Removed
	Removed                // the node serves nothing and joins no view
	intentCount
)

// Revision counts a node's steps through the cycle of intents. One number thus gives both the intent and its order.
type Revision uint64

// Intent returns the intent at this revision.
func (r Revision) Intent() Intent { return Intent(r % Revision(intentCount)) }

// Advance returns the first revision from r on that has the given intent.
func (r Revision) Advance(to Intent) Revision {
	for r.Intent() != to {
		r++
	}
	return r
}

// Presence is the cluster's knowledge of where a node is. It only increases until the node is in a view again.
type Presence uint8

// The values of Presence.
const (
	Present Presence = iota
	Absent           // the node may be serving on the other side of a network partition
	Stopped          // the node has handed its partitions over and exited
	Lost             // an operator has run revive in the node's absence
)

// Record describes one node.
type Record struct {
	Revision Revision

	LastView uint64 // the counter of the node's last known view
	Presence Presence
	Addr     string              // empty if it is unknown, or another node has taken the address over
	Settings map[string]Settings // by namespace, as of LastView; empty if they are unknown
	Standing
}

// Standing is the part of an observation that determines a node's vote.
type Standing struct {
	// Directory identifies the node's data directory by the incarnation that first used it. It is zero if the node has no
	// data directory, or if it is unknown. FormerDirectories are those that it has replaced. They include Directory
	// itself between the admission of a successor and its first view.
	Directory         uint64
	FormerDirectories []uint64
	// Replacing means that Directory has not been in a view of a majority. The vote then still belongs to its predecessor,
	// which may be serving at another address, on the other side of a network partition.
	Replacing bool

	// Provisional means that the node has no vote, because it has not been in a view of a majority since it joined or was
	// removed. Otherwise new nodes could turn a minority into a majority.
	Provisional bool
	// NewVote is set from the view that gives the node its vote until all members of a majority's view have committed that view.
	NewVote NewVote
	// AddedIn is the counter of the view that has last added the vote.
	AddedIn uint64
	// Outvoted means that a majority has formed a view without the node since LastView.
	Outvoted bool

	// Forced identifies a decision that a minority has forced in the node's absence, or is zero. The node may then dispute
	// its Revision, because it may belong to a majority.
	Forced uint64
	// Overruled identifies the last forced decision that the node knows to be void, or is zero.
	Overruled uint64
}

// NewVote says where a vote has come from while some members may not know of it.
type NewVote uint8

// The values of NewVote.
const (
	Confirmed NewVote = iota
	Added             // the node was Provisional
	Inherited         // the node was Replacing, or has its predecessor's address
)

// IsDraining reports whether the node's removal has begun, and is not complete.
func (r Record) IsDraining() bool { return r.Revision.Intent() == Draining }

// IsReplaced reports whether a process with this data directory and address is a predecessor of the node. At the node's own
// address, a former directory is more likely a volume that was not mounted for a while.
func (r Record) IsReplaced(directory uint64, addr string) bool {
	awaitsSuccessor := slices.Contains(r.FormerDirectories, r.Directory)
	isDecided := !r.Replacing || r.IsRemoved()
	return slices.Contains(r.FormerDirectories, directory) && (awaitsSuccessor || isDecided && addr != r.Addr)
}

// IsRemoved reports whether the node's removal is complete.
func (r Record) IsRemoved() bool { return r.Revision.Intent() == Removed }

// IsIntended reports whether the node should be a member. A node without a data directory may get a new ID at every
// start, so a node whose address has been taken over counts as replaced.
func (r Record) IsIntended() bool { return !r.IsRemoved() && r.Addr != "" }

// IsPresent reports whether the node was a member when this node last saw its cluster, and has not been removed since.
func (r Record) IsPresent() bool { return r.Presence == Present && r.IsIntended() }

// Records holds the record of each known node.
type Records map[cluster.NodeID]Record

// IDs returns the known nodes in ascending order.
func (rs Records) IDs() []cluster.NodeID { return slices.Sorted(maps.Keys(rs)) }

// Merge returns the newest intent and the newest observation of each node.
func Merge(all ...Records) Records {
	merged := Records{}
	for _, rs := range all {
		for id, r := range rs {
			known, isKnown := merged[id]
			revision := max(known.Revision, r.Revision)

			// The observation from the later view wins. For the same view, the higher Presence is the later one. If
			// that is equal too, the record that knows more settings wins, and then the one with the later decision.
			order := cmp.Or(cmp.Compare(r.LastView, known.LastView), cmp.Compare(r.Presence, known.Presence),
				cmp.Compare(len(r.Settings), len(known.Settings)), cmp.Compare(r.Revision, known.Revision))
			if !isKnown || order > 0 {
				known, r = r, known
			}

			// The marks of an absence may have been added at any time during it.
			if isKnown && r.LastView == known.LastView {
				known.NewVote = min(known.NewVote, r.NewVote)
				known.Outvoted = known.Outvoted || r.Outvoted
				known.Forced = max(known.Forced, r.Forced)
			}

			// A node that is removed while it is cut off forms later views, in which it still seems to have its vote.
			// Only a vote that was added after the loss counts.
			if r.Provisional && known.AddedIn <= r.LastView {
				known.Provisional = true
			}

			known.Revision, known.Overruled = revision, cmp.Or(known.Overruled, r.Overruled)
			merged[id] = known
		}
	}
	return merged
}

// WithRevision returns a copy of the records in which a node has the given revision. addr is used only if no view has had the node.
func (rs Records) WithRevision(id cluster.NodeID, addr string, to Revision) Records {
	r := rs[id]
	if r.LastView == 0 {
		r.Addr, r.Presence = addr, Absent
	}
	r.Revision = to

	next := maps.Clone(rs)
	next[id] = r
	return next
}

// OfView returns the records of the members of v, without their intents and settings.
func OfView(v *cluster.View) Records {
	rs := Records{}
	for _, m := range v.Members {
		rs[m.Node] = Record{LastView: v.Key.Counter, Addr: m.Addr}
	}
	return rs
}

// Select returns the IDs and addresses of the nodes whose records match, in the order of a view's members.
func (rs Records) Select(matches func(Record) bool) (list []cluster.Member) {
	for id, r := range rs {
		if matches(r) {
			list = append(list, cluster.Member{Node: id, Addr: r.Addr})
		}
	}
	cluster.SortMembers(list)
	return list
}

// Any reports whether any record matches.
func (rs Records) Any(matches func(Record) bool) bool {
	for _, r := range rs {
		if matches(r) {
			return true
		}
	}
	return false
}

// Report encodes the records of the node self for a proposed view of members. current is its view, or nil. Report leaves out
// the records that the other members report themselves, so that the size of a commit does not grow with the square of the members.
func (rs Records) Report(self cluster.NodeID, current *cluster.View, members []cluster.Member) []byte {
	needed := maps.Clone(rs)
	for _, m := range members {
		r := rs[m.Node]
		mayBeWiped := r.Presence != Present || (current != nil && !current.Has(m.Node, m.Inc))
		if m.Node != self && r.Revision == 0 && r.Forced == 0 && !mayBeWiped {
			delete(needed, m.Node)
		}
	}
	return needed.Encode()
}
