// Package route implements the client's routing and retry rules: which node masters a partition,
// when an operation is resent, and which result the caller gets. It has no connections,
// goroutines, locks or clocks. Package client supplies real ones and the simulator virtual ones,
// so simulated histories show what applications would see.
//
// Invariant: a write that must not be applied twice is sent only once.
//
// Start reading at Op, then MapMerger.
package route

import (
	"math/rand/v2"
	"time"

	"headroom/node/cluster"
	"headroom/node/wire"
)

const (
	// The pause between attempts doubles from BackoffMin to BackoffMax. BackoffMin is about the time that a partition
	// takes to change its master. At BackoffMax, a call that waits for a new View sends 20 requests a second.
	BackoffMin = 2 * time.Millisecond
	BackoffMax = 50 * time.Millisecond
	// overBudgetBackoffMax applies instead of BackoffMax to a call that has exceeded the retry budget.
	overBudgetBackoffMax = 400 * time.Millisecond
	// If an overloaded node has rejected such a call, its pauses begin where they are after overloadedBackoffs pauses.
	overloadedBackoffs = 6
	// RedialMin and RedialMax bound the pause between dials of a member. A restarted node is back within a second; a
	// node that stays down costs one handshake a second.
	RedialMin = 20 * time.Millisecond
	RedialMax = time.Second
	// DepartedNodeLinger is how long the connection to a node that left the View is kept. A node that is shutting down still
	// responds, and operations that must not be resent would be in doubt if the connection closed. A dead node delays
	// such operations by at most this time.
	DepartedNodeLinger = 500 * time.Millisecond
	// departedMajorityLinger applies instead if most nodes have left at once. The remaining ones may be those that are cut off,
	// and the client would stay with them unless the majority pushes the map of its own View in time. That View may have to
	// wait for two leases of a slow node, of up to ten seconds each.
	departedMajorityLinger = 30 * time.Second
	// dialFailuresToRelay is the number of consecutive failed dials after which requests for a previously connected
	// node are sent through other members.
	dialFailuresToRelay = 2
)

// Op is one operation in progress. It is in flight to one node, parked until RetryAt, or held by its owner, who is
// deciding the next step.
type Op struct {
	Deadline      cluster.Instant
	CallerRetries bool   // part of a batch or scan, which does its own retries
	Strong        bool   // the namespace is known to use strong consistency
	ReadSeq       uint64 // sequence number of a strong-consistency read, otherwise zero; see Votes.NextSeq
	readOnly      bool   // the operation changes nothing
	idempotent    bool   // the operation is a write that may be resent while it is in doubt

	Master           cluster.NodeID  // the master when the operation was last sent or parked; zero if none
	AwaitsConnection bool            // parked because there is no connection to its master
	RetryAt          cluster.Instant // when to try again, if parked
	InDoubt          bool            // an attempt may have taken effect
	SentToReplica    bool            // this attempt of a read goes to a replica; any further one goes to the master
	numBackoffs      uint8
	wasOverloaded    bool // the last attempt was rejected as overloaded
	isOverBudget     bool
}

// OpTraits holds the properties of an operation that the retry rules depend on.
type OpTraits struct {
	Kind     wire.Kind
	CheckGen bool // a write that applies to one generation of the record only
	ReadOnly bool // an operate that only reads
	Strong   bool // the namespace is known to use strong consistency, so a write that is in doubt is never resent
}

// IsReadOnly reports whether the operation changes nothing, so that it may be sent any
// number of times.
func (t OpTraits) IsReadOnly() bool {
	switch t.Kind {
	case wire.KindGet, wire.KindGetHeader, wire.KindBatchGet, wire.KindScan:
		return true
	}
	return t.ReadOnly
}

// isIdempotent reports whether a write may be resent although an earlier attempt may have been applied.
func (t OpTraits) isIdempotent() bool {
	switch t.Kind {
	case wire.KindPut, wire.KindDelete, wire.KindTouch:
		return !t.CheckGen && !t.Strong
	case wire.KindBatchPut:
		return !t.Strong
	}
	return false
}

// NewOp starts an operation with the given deadline.
func NewOp(n OpTraits, deadline cluster.Instant) Op {
	return Op{Deadline: deadline, Strong: n.Strong, readOnly: n.IsReadOnly(), idempotent: n.isIdempotent()}
}

// Flags returns the flags for the operation's frames.
func (o *Op) Flags() uint8 {
	if o.Strong && !o.readOnly {
		return wire.FlagAtMostOnce
	}
	if o.SentToReplica {
		return wire.FlagReplica
	}
	return 0
}

// IsReadOnly reports whether the operation changes nothing.
func (o *Op) IsReadOnly() bool { return o.readOnly }

// Step is the next action for an operation.
type Step uint8

// These are the values of Step.
const (
	End    Step = iota // report the result to the caller
	Resend             // send to the current master
	Park               // wait until RetryAt, or until the master changes or is connected
)

// HandleReply returns the next step after a node has responded with s. master is the current master.
func (o *Op) HandleReply(s wire.Status, master cluster.NodeID) Step {
	if s == wire.StatusStrong && !o.Strong && !o.CallerRetries {
		o.Strong, o.idempotent = true, false
		if o.InDoubt { // the namespace may have been AP during that attempt
			return End
		}
		return Resend
	}

	mayRetry := s.Retryable()
	if s == wire.StatusInDoubt && o.idempotent {
		mayRetry = true
		o.InDoubt = true // treat the write like one whose connection was lost
	}
	if !mayRetry || o.CallerRetries {
		return End
	}

	// Retry at once only if there is another node to try.
	o.AwaitsConnection = false
	if o.SentToReplica {
		o.SentToReplica = false
		return Resend
	}
	if master != 0 && master != o.Master {
		return Resend // a newer map has already arrived
	}
	return Park
}

// HandleNodeLost returns the next step for an operation whose node will never respond. A write is then in doubt.
func (o *Op) HandleNodeLost() Step {
	o.InDoubt = o.InDoubt || !o.readOnly
	o.SentToReplica = false

	safeToRepeat := o.readOnly || o.idempotent
	if o.CallerRetries || !safeToRepeat {
		return End
	}
	return Resend
}

// MarkExpired records that the deadline has passed. sent is true if the operation was in flight.
func (o *Op) MarkExpired(sent bool) { o.InDoubt = o.InDoubt || sent && !o.readOnly }

// FailureStatus returns the outcome of an operation that ended without a final response: StatusInDoubt if an attempt may have
// taken effect, and otherwise s, the reason for the failure.
func (o *Op) FailureStatus(s wire.Status) wire.Status {
	if o.InDoubt {
		return wire.StatusInDoubt
	}
	return s
}

// FinalStatus returns the status to report to the caller when a node has responded with s. inDoubt means that an earlier
// attempt may have taken effect. A rejection then does not prove that nothing was applied, and a delete that finds no
// record counts as successful.
func FinalStatus(k wire.Kind, inDoubt bool, s wire.Status) wire.Status {
	switch {
	case !inDoubt || s == wire.StatusOK:
		return s
	case s == wire.StatusNotFound && k == wire.KindDelete:
		return wire.StatusOK
	case s == wire.StatusNotFound:
		return s
	}
	return wire.StatusInDoubt
}

// ShouldReroute reports whether an operation in flight to a node should be sent elsewhere at once. left means that the
// node has left the View.
//
// Reads follow the master. A write that may be resent is redirected only when its node has left, because a member may
// still be forwarding it. The forwarded duplicate could then arrive after a newer write from the same client, and
// undo it. All other writes wait for the reply.
func (o *Op) ShouldReroute(master cluster.NodeID, left bool) bool {
	switch {
	case o.CallerRetries:
		return left
	case o.readOnly:
		return left || master != 0 && master != o.Master
	}
	return left && o.idempotent
}

// HasNewRoute reports whether a parked operation has a new route. connected means that there is a connection to the master.
func (o *Op) HasNewRoute(master cluster.NodeID, connected bool) bool {
	return master != 0 && (master != o.Master || o.AwaitsConnection && connected)
}

// ScheduleRetry sets RetryAt, with exponential backoff. Jitter keeps the operations that one failure has stopped from all
// retrying at the same moment.
func (o *Op) ScheduleRetry(now cluster.Instant, r *rand.Rand) {
	d := Backoff(o.numBackoffs)
	if o.isOverBudget {
		d = min(BackoffMin<<min(o.numBackoffs, 16), overBudgetBackoffMax)
	}
	o.numBackoffs++
	o.RetryAt = now.Add(d/2 + time.Duration(r.Int64N(int64(d/2)+1)))
}

// Backoff returns the length of the next pause, given the number of earlier pauses. The cap on the shift
// prevents an overflow.
func Backoff(pauses uint8) time.Duration { return min(BackoffMin<<min(pauses, 16), BackoffMax) }

// ShouldRelay reports whether a request for a node without a connection is sent through another member. That is the case
// if the node was never connected, or is unreachable from this client. Just after losing a connection, the client
// instead waits for a new map or connection: the node is probably dead, and other members cannot reach it either.
func ShouldRelay(wasUp bool, failedDials uint32) bool {
	return !wasUp || failedDials >= dialFailuresToRelay
}
