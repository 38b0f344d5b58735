package route

import (
	"slices"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/protocol/overload"
	"headroom/node/wire"
)

// maxOrderlyWait is how long a call is held if the client's backlog does not grow. Such a client slows down by itself, so a
// longer wait would only give its share of the node to other clients.
const maxOrderlyWait = 4 * overload.Target

// Window limits the calls in flight on one connection while their latency shows a queue, and holds the other calls.
// The zero Window has no limit. T is the caller's type of a call.
//
// Held calls are sent in order as long as the client's backlog does not grow, as in a bulk load or after a pause. If it grows,
// the newest go first, so that the calls that succeed are still in time. The others wait, because the overload may be a
// hiccup. If it lasts for a second, or for most of a call's timeout, they fail. The Window then refuses the excess at once,
// until that has not been necessary for a second.
type Window[T any] struct {
	limit   overload.Limit
	retries overload.Budget
	sent    uint64 // the number of admitted calls

	held          []heldCall[T]   // oldest first
	refusingUntil cluster.Instant // zero if the Window has never refused a call

	rejectedAt   cluster.Instant // when the node last rejected a call as overloaded, or zero
	holding      streak          // of the sweeps that found calls held or rejected
	growth       streak          // of the new values of peakBacklog
	firstBacklog int             // the client's unfinished calls when holding began
	peakBacklog  int             // the most since then
}

// streak is a series of events without a gap of more than overload.Memory.
type streak struct{ first, last cluster.Instant }

func (s *streak) isCurrent(now cluster.Instant) bool {
	return s.last != 0 && now.Sub(s.last) <= overload.Memory
}

// add records an event, and returns the length of the streak.
func (s *streak) add(now cluster.Instant) time.Duration {
	if !s.isCurrent(now) {
		s.first = now
	}
	s.last = now
	return now.Sub(s.first)
}

type heldCall[T any] struct {
	call            T
	since, deadline cluster.Instant
}

// Admit returns Resend if a call may be sent, Park if the caller must pass it to Hold, and End if it must fail as overloaded.
func (w *Window[T]) Admit(now cluster.Instant, inFlight int) Step {
	switch {
	case w.limit.Admits(now, inFlight+len(w.held)) && len(w.held) == 0:
		w.sent++
		return Resend
	case w.IsRefusing(now):
		w.refusingUntil = now.Add(overload.Memory)
		return End
	}
	return Park
}

// SetMapFlags passes on the flags of the node's last partition map.
func (w *Window[T]) SetMapFlags(flags uint8) { w.limit.HasCPUQuota = flags&wire.FlagCPUQuota != 0 }

// IsRefusing reports whether the overload is a lasting one.
func (w *Window[T]) IsRefusing(now cluster.Instant) bool { return now < w.refusingUntil }

// Flags returns the flags with which a read or write reports the Window's state to the node.
func (w *Window[T]) Flags(now cluster.Instant) uint8 {
	switch {
	case w.IsRefusing(now):
		return wire.FlagQueueing | wire.FlagRefusing
	case len(w.held) > 0 || w.limit.Delay() > overload.QueueingDelay:
		return wire.FlagQueueing
	}
	return 0
}

// Hold keeps a call until Next, Sweep or TakeIf returns it.
func (w *Window[T]) Hold(now cluster.Instant, call T, deadline cluster.Instant) {
	w.held = append(w.held, heldCall[T]{call, now, deadline})
}

// Held returns the number of held calls.
func (w *Window[T]) Held() int { return len(w.held) }

// Next returns a held call if one may be sent. Call it whenever a call has left the connection, and after Sweep.
func (w *Window[T]) Next(now cluster.Instant, inFlight int) (call T, ok bool) {
	if len(w.held) == 0 {
		return call, false
	}

	next, rest := &w.held[0], w.held[1:]
	maySend := w.limit.Admits(now, inFlight)
	if last := len(w.held) - 1; w.growth.isCurrent(now) {
		next, rest = &w.held[last], w.held[:last]

		// A new call will soon take the place of an old one, unless the node has time to spare.
		isOld := now.Sub(next.since) > overload.QueueingDelay
		maySend = maySend && !(isOld && w.limit.Delay() > overload.QueueingDelay)
	} else if now.Sub(next.since) > maxOrderlyWait {
		maySend = true
	}
	if !maySend {
		return call, false
	}

	w.sent++
	call, *next, w.held = next.call, heldCall[T]{}, rest
	return call, true
}

// Record records that a call has left the connection after latency. r is its reply, which has StatusTimeout if there was none.
func (w *Window[T]) Record(now cluster.Instant, latency time.Duration, r *wire.Reply, inFlight int) {
	w.limit.IsClient = true
	switch q := r.Queue(); {
	case !r.Status.Retryable():
		w.limit.Update(now, overload.One(latency, inFlight))
	case q != wire.QueueNone && q != wire.QueueRecord: // a hot key says nothing about the node's other records
		w.limit.Update(now, overload.Sample{Rejected: 1, Waiting: inFlight})
		w.rejectedAt = now
		if w.IsRefusing(now) {
			w.refusingUntil = now.Add(overload.Memory)
		}
	}
}

// Retry returns the step that replaces Park for a call that got the reply r. Beyond the retry budget, the call waits longer, so
// that it adds little load. A call that was rejected as overloaded fails instead if the backlog grows.
func (w *Window[T]) Retry(now cluster.Instant, o *Op, r *wire.Reply) Step {
	q := r.Queue()
	switch {
	case q != wire.QueueNone && w.IsRefusing(now):
		return End
	case w.retries.Spend(now, w.sent):
	case q == wire.QueueRecord:
		return End
	case q == wire.QueueNone:
		o.isOverBudget = true
	case w.growth.isCurrent(now) && w.peakBacklog > w.firstBacklog*3/2:
		return End
	default:
		o.isOverBudget, o.numBackoffs = true, max(o.numBackoffs, overloadedBackoffs)
	}
	return Park
}

// Backlog describes all connections of a client.
type Backlog struct {
	Calls      int  // the calls that are in flight, held or parked
	IsRefusing bool // some Window refuses calls
}

// AddTo adds the Window's connection to b.
func (w *Window[T]) AddTo(b *Backlog, now cluster.Instant, inFlight int) {
	b.Calls += inFlight + len(w.held)
	b.IsRefusing = b.IsRefusing || w.IsRefusing(now)
}

// NeedsSweep reports whether calls are held, or have just been rejected.
func (w *Window[T]) NeedsSweep(now cluster.Instant) bool {
	return len(w.held) > 0 || w.rejectedAt != 0 && now.Sub(w.rejectedAt) < overBudgetBackoffMax
}

// Sweep appends the held calls that must fail as overloaded to out. Call it every few milliseconds while NeedsSweep.
func (w *Window[T]) Sweep(now cluster.Instant, b Backlog, out []T) []T {
	if w.holding.add(now) == 0 {
		w.firstBacklog, w.peakBacklog = b.Calls, b.Calls
	}

	// A backlog whose calls expire would grow otherwise.
	isExpiring := func(h *heldCall[T]) bool { return now.Sub(h.since) >= 3*h.deadline.Sub(now) }
	hasGrown := b.Calls > w.peakBacklog+w.peakBacklog/32 && b.Calls >= overload.MinQueueLength
	if hasGrown {
		w.peakBacklog = b.Calls
	}
	for len(w.held) > 0 && isExpiring(&w.held[0]) {
		out = append(out, w.held[0].call)
		w.held[0], w.held = heldCall[T]{}, w.held[1:]
		hasGrown = b.Calls > w.peakBacklog*3/4
	}

	isLasting := hasGrown && w.growth.add(now) > overload.Memory
	if isLasting || b.IsRefusing && len(w.held) > 0 {
		w.refusingUntil = now.Add(overload.Memory)
		out = w.TakeIf(func(T) bool { return true }, out)
	}
	return out
}

// TakeIf moves the held calls that match to out.
func (w *Window[T]) TakeIf(match func(T) bool, out []T) []T {
	w.held = slices.DeleteFunc(w.held, func(h heldCall[T]) bool {
		matches := match(h.call)
		if matches {
			out = append(out, h.call)
		}
		return matches
	})
	return out
}
