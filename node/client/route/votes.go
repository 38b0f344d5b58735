package route

import (
	"slices"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/planted"
	"headroom/node/wire"
)

// A read of a strong namespace counts when a majority has said, asked after the read began,
// that it is still in the View in which the master answered. A client with many reads under
// way sees to that itself: see wire.FlagUnconfirmed. Its other reads are the questions. A
// voter that answers a read which began later was in that View later, too. Only without such
// a read the client asks the voter. Clients with few reads leave it to the master, which asks
// for all of them together.

const (
	// AskFrom is how many requests must be in flight to a node before a client sees to it
	// itself that the node's answers count.
	AskFrom = 8
	// askPatience is how long an answer waits for the voters. Then the read is sent again, and
	// its master asks them.
	askPatience = 20 * time.Millisecond
	// After such a failure the client leaves the asking to the masters for a while, each time
	// twice as long, until aloneMax has gone by without one.
	aloneMin = 100 * time.Millisecond
	aloneMax = time.Minute
)

// Question asks a node whether it is still in a View: wire.KindConfirm with Number as id.
type Question struct {
	To     cluster.NodeID
	Number uint64
	View   cluster.ViewKey
}

// Answer is one that does not count yet. What is the caller's.
type Answer[T any] struct {
	What   T
	Number uint64       // Op.Number of its read
	Voters *wire.Voters // as its master told before
	at     cluster.Instant
}

// Votes decides when answers count.
type Votes[T any] struct {
	// Next numbers reads and questions in the order in which they begin. Each read takes its
	// number before it is sent.
	Next func() uint64
	// Newest is the greatest number of a read that is under way to a node, or zero.
	Newest func(to cluster.NodeID) uint64
	// Resume is until when the client leaves the asking to the masters: see Asks.
	Resume cluster.Instant

	pause   time.Duration // the next one
	voters  map[cluster.NodeID]*voter
	waiting []Answer[T] // oldest first
}

type voter struct {
	view  cluster.ViewKey // in which the voter was
	yes   uint64          // when it had got this read or question, the greatest
	asked Question        // under way; zero: none
}

// Asks reports whether a client sees to the votes for a read itself, if so many requests are in
// flight to the master. resume is Votes.Resume.
func Asks(now, resume cluster.Instant, inFlight int) bool {
	return inFlight >= AskFrom && now >= resume
}

// Came takes answers of one node. It returns those that count, also earlier ones, in list's
// memory, and what to ask.
func (v *Votes[T]) Came(now cluster.Instant, from cluster.NodeID, list []Answer[T]) (count []Answer[T], ask []Question) {
	x := v.voter(from)
	for i := range list {
		a := &list[i]
		a.at = now
		x.in(a.Voters.View, a.Number)
	}
	v.waiting = append(v.waiting, list...)
	return v.settle(list[:0])
}

// Heard takes the answer to a question. It returns the answers that count by it, those whose
// reads have to be sent again, and what to ask next.
func (v *Votes[T]) Heard(now cluster.Instant, from cluster.NodeID, number uint64, yes bool) (count, again []Answer[T], ask []Question) {
	x := v.voter(from)
	q := x.asked
	if q.Number != number {
		return nil, nil, nil
	}
	if x.asked = (Question{}); yes {
		x.in(q.View, number)
	} else {
		v.leave(now)
		kept := v.waiting[:0]
		for _, a := range v.waiting {
			if a.Voters.View == q.View && slices.Contains(a.Voters.Ask, from) {
				again = append(again, a)
			} else {
				kept = append(kept, a)
			}
		}
		v.keep(kept)
	}
	count, ask = v.settle(nil)
	return count, again, ask
}

// Deadline is when Overdue may have something to do.
func (v *Votes[T]) Deadline() cluster.Instant {
	if len(v.waiting) == 0 {
		return cluster.Never
	}
	return v.waiting[0].at.Add(askPatience)
}

// Overdue returns the answers that wait if one has waited for too long. Their reads have to
// be sent again. Before that it returns what to ask: a read that was to bring a voter's word
// may have ended without, as when the voter had its own answer confirmed.
func (v *Votes[T]) Overdue(now cluster.Instant) (again []Answer[T], ask []Question) {
	if now < v.Deadline() {
		for i := range v.waiting {
			_, ask = v.lacks(&v.waiting[i], ask)
		}
		return nil, ask
	}
	for _, x := range v.voters {
		x.asked = Question{} // it may be lost
	}
	v.leave(now)
	again, v.waiting = v.waiting, nil
	return again, nil
}

func (v *Votes[T]) voter(n cluster.NodeID) *voter {
	x := v.voters[n]
	if x == nil {
		if v.voters == nil {
			v.voters = map[cluster.NodeID]*voter{}
		}
		x = new(voter)
		v.voters[n] = x
	}
	return x
}

// in notes that the voter was in a View when it had got a read or question.
func (x *voter) in(view cluster.ViewKey, number uint64) {
	if view != x.view {
		x.view, x.yes = view, 0
	}
	x.yes = max(x.yes, number)
}

// settle moves the answers that count to dst, and asks for the others.
func (v *Votes[T]) settle(dst []Answer[T]) (count []Answer[T], ask []Question) {
	kept := v.waiting[:0]
	for _, a := range v.waiting {
		var lacks bool
		if lacks, ask = v.lacks(&a, ask); lacks {
			kept = append(kept, a)
		} else {
			dst = append(dst, a)
		}
	}
	v.keep(kept)
	return dst, ask
}

// lacks reports whether votes for an answer are missing. It adds to ask the voters from whom
// no read is under way that will bring them.
func (v *Votes[T]) lacks(a *Answer[T], ask []Question) (bool, []Question) {
	missing := false
	for _, n := range a.Voters.Ask {
		x := v.voter(n)
		if x.view == a.Voters.View && (x.yes > a.Number || planted.Is(planted.OldVotesCount)) {
			continue
		}
		if missing = true; x.asked.Number == 0 && v.Newest(n) <= a.Number {
			x.asked = Question{n, v.Next(), a.Voters.View}
			ask = append(ask, x.asked)
		}
	}
	return missing, ask
}

// keep leaves the answers that wait, which are some of those that did, in their place.
func (v *Votes[T]) keep(some []Answer[T]) {
	clear(v.waiting[len(some):])
	v.waiting = some
}

// leave leaves the asking to the masters for a while.
func (v *Votes[T]) leave(now cluster.Instant) {
	if now.Sub(v.Resume) > aloneMax {
		v.pause = 0
	}
	v.pause = min(max(2*v.pause, aloneMin), aloneMax)
	v.Resume = now.Add(v.pause)
}
