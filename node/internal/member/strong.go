package member

import (
	"fmt"
	"slices"

	"headroom/node/cluster"
	"headroom/node/internal/protocol/barrier"
	"headroom/node/internal/protocol/roster"
	"headroom/node/partition"
)

// Strong is the status of a strong namespace.
type Strong struct {
	Open          bool
	Why           string // why it is not open or, if it is, why the last roster change was rejected
	ChangedMS     int64  // when Open last changed, in Unix milliseconds
	Roster        roster.Roster
	Votes         int // the roster's votes that are present in this View
	Needed        int
	InvalidVoters []roster.InvalidVoter // members in the roster whose vote does not count

	Served, NoCopy int   // numbers of partitions
	LossMS         int64 // when data loss was last accepted, in Unix milliseconds; zero if never
	Confirm        ConfirmStats
}

// Reasons why a strong namespace is briefly closed.
const (
	whyChanging = "a view change is in progress"
	whySealing  = "sealing"
)

// shown is an immutable snapshot of a strong namespace's state, which the control plane publishes
// for other goroutines.
type shown struct {
	open      bool
	why       string
	changedMS int64
	view      cluster.ViewKey
	ruling    *roster.Decision
	members   []roster.Member
	standing  roster.Standing
}

// show publishes the current state.
func (s *Space) show(open bool, why string) {
	v := s.votes
	_, wall := s.n.host.Clocks()
	x := &shown{open: open, why: why, changedMS: wall / 1e6, standing: v.standing}
	if old := v.shown.Load(); old != nil && old.open == open {
		x.changedMS = old.changedMS
	}
	if c := v.current; c != nil {
		x.view = c.View.Key
		x.ruling = c.Decision
		x.members = c.Voting
	}
	v.shown.Store(x)
}

// expecting predicts the members' reports in the next View, if self requests the roster change w.
func (x *shown) expecting(self cluster.NodeID, w *roster.ChangeRequest) []roster.Member {
	list := x.members
	if x.ruling.Open {
		list = x.ruling.After(x.view, x.members)
	}
	out := make([]roster.Member, len(list))
	for i, m := range list {
		m.Request = nil
		if m.Node == self {
			m.Request = w
		}
		out[i] = m
	}
	return out
}

// Strong returns the status of a strong namespace, or nil for an available one. It may be called
// from any goroutine.
func (s *Space) Strong() *Strong {
	if s.votes == nil {
		return nil
	}
	x := s.votes.shown.Load()
	if x == nil {
		return &Strong{Why: "this node has not joined a cluster yet", NoCopy: cluster.Partitions}
	}
	r := x.ruling.InForce()
	t := &Strong{Open: x.open, Why: x.why, ChangedMS: x.changedMS, Roster: *r, Votes: x.ruling.Votes(x.members, r), Needed: r.Needed(),
		InvalidVoters: x.ruling.InvalidVoters(x.members), LossMS: x.standing.LossMS, Confirm: s.votes.barrier.stats()}
	if c := s.Committed(); c != nil {
		for pid := range c.Plan.Parts {
			if c.Plan.Parts[pid].Master == partition.NoMember {
				t.NoCopy++
			}
		}
	}
	if x.open {
		t.Served = cluster.Partitions - t.NoCopy
	}
	return t
}

// ConfirmStats counts the confirmation rounds that responses waited for.
type ConfirmStats struct {
	barrier.Stats
	Refused uint64 // responses that were rejected because the View had ended
}

// hasNoRoster reports whether a strong namespace has no roster yet. It cannot have accepted writes, so
// it never makes a node unsafe to stop, even during the rolling restart that adds it.
func (s *Space) hasNoRoster() bool {
	if s.votes == nil {
		return false
	}
	x := s.votes.shown.Load()
	return x != nil && !x.ruling.InForce().Exists()
}

// needsVote returns a reason if an open strong namespace would lose its quorum without this node,
// and "" otherwise.
func (s *Space) needsVote() string {
	if s.votes == nil {
		return ""
	}
	x := s.votes.shown.Load()
	if x == nil || !x.open {
		return ""
	}
	voters := x.ruling.Voters(x.members)
	if x.ruling.InForce().Majority(func(v roster.Voter) bool { return v.Node != s.n.id && slices.Contains(voters, v.Node) }) {
		return ""
	}
	return fmt.Sprintf("namespace %s would lose its quorum without this node", s.cfg.Name)
}
