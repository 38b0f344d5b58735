package lineage

import (
	"slices"

	"headroom/node/cluster"
	"headroom/node/internal/planted"
	"headroom/node/record"
)

// Sides are the lineages of the working master's copy and of one that it takes in.
type Sides struct {
	ours, theirs []pass
	now          pass // the View in which they meet
	met          bool // both went through an earlier one
}

// NewSides returns the Sides of two copies in View k, whose master has ours and asks
// the other copy about each record before it writes.
func NewSides(ours, theirs Views, k cluster.ViewKey, members []cluster.Member) *Sides {
	s := &Sides{ours: ours.passes(), theirs: theirs.passes(), now: passIn(k, members)}
	s.met = slices.ContainsFunc(s.ours, func(p pass) bool {
		return slices.ContainsFunc(s.theirs, func(o pass) bool { return o.key == p.key })
	})
	return s
}

// Conflict reports whether two versions of one record were written on two sides
// of a split, neither in the knowledge of the other: then the later one stays and
// the other is discarded. If not, the newer one has replaced the other. When that is
// not known, they conflict: what was written upon another version is later, and wins all
// the same. Nil Sides are of copies that were never apart.
func (s *Sides) Conflict(ours, theirs record.Version) bool {
	switch {
	case s == nil || ours.SameWrite(theirs) || planted.Is(planted.LineageIgnored) || s.now.wrote(ours):
		return false
	case ours.Newer(theirs):
		return !s.knows(s.ours, theirs) && !(wasIn(s.theirs, ours) && wasIn(s.theirs, theirs))
	}
	return !s.knows(s.theirs, ours) && !(wasIn(s.ours, theirs) && wasIn(s.ours, ours))
}

// knows reports whether a copy had, or has taken in, all that was acknowledged in the
// View in which v was written.
func (s *Sides) knows(copy []pass, v record.Version) bool {
	if s.met && uint64(v.Regime) < copy[0].key.Counter {
		return true // from before all that lineages remember
	}
	return slices.ContainsFunc(copy, func(p pass) bool { return p.wrote(v) })
}

// wasIn reports whether a copy was there when v was written. If it was there for two
// versions, whoever wrote the newer one knew the other. What it has taken in may have
// come later.
func wasIn(copy []pass, v record.Version) bool {
	return slices.ContainsFunc(copy, func(p pass) bool { return p.wrote(v) && !p.taken })
}

// wrote reports whether v was written in the pass's View.
func (p pass) wrote(v record.Version) bool {
	return p.key.Counter == uint64(v.Regime) && p.members&memberBit(v.Node) != 0
}
