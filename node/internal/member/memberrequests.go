package member

import (
	"maps"
	"slices"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/member/copies"
	"headroom/node/internal/planted"
	"headroom/node/internal/protocol/registry"
)

const (
	// MemberCommandTTL is how long a node tries to get a view's decision for remove or add. A much later view, formed for
	// another reason, must not execute the command.
	MemberCommandTTL = 10 * time.Second
	// drainedGracePeriod is how long a drained node keeps forwarding requests. Gateway clients poll the partition map every second.
	drainedGracePeriod = 2 * time.Second
	// drainRestartPeriod is how long a draining node may be absent before the others finish its removal without it.
	drainRestartPeriod = 10 * time.Second
	// maxRequestBackoff limits the pause between views for requests that stay undecided, because a member cannot store its records.
	maxRequestBackoff = 30 * time.Second
)

// memberRequests holds the changes of the members that this node wants a view to decide. Only the control plane uses its state.
// remove.go has the commands and their checks.
type memberRequests struct {
	*env
	*viewState
	*namespaceTable
	control      *controlPlane
	records      *memberRecords
	service      *serviceState
	absent       *absenceTracker
	locateCopies func() copies.Answer

	commands     map[cluster.NodeID]memberCommand
	due          []registry.Request // the requests for the next report, which were checked in the current view
	drainedSince cluster.Instant    // since when this draining node has held nothing, or zero

	nextViewAt cluster.Instant
	backoff    time.Duration
}

// memberCommand is a request that an operator or a successor has made.
type memberCommand struct {
	registry.Request
	expiresAt cluster.Instant
}

// submit adds a command, which replaces any other for its node.
func (mq *memberRequests) submit(now cluster.Instant, q registry.Request) {
	if mq.commands == nil {
		mq.commands = map[cluster.NodeID]memberCommand{}
	}
	mq.commands[q.Node] = memberCommand{q, now.Add(MemberCommandTTL)}
	mq.nextViewAt, mq.backoff = 0, 0
	mq.control.nextClockCheck = now
}

// admitSuccessor requests the return of a removed ID, under which a node with a new data directory has appeared.
func (mq *memberRequests) admitSuccessor(now cluster.Instant, id cluster.NodeID) {
	if _, isPending := mq.commands[id]; !isPending {
		mq.submit(now, registry.Request{Node: id, To: mq.records.Records()[id].Revision.Advance(registry.Member), ForSuccessor: true})
	}
}

// updateRequests checks which requests are due, and asks for the view that decides them.
func (mq *memberRequests) updateRequests(now cluster.Instant) {
	records := mq.records.Records()
	maps.DeleteFunc(mq.commands, func(id cluster.NodeID, c memberCommand) bool {
		return now >= c.expiresAt || c.IsDone(records[id])
	})
	if mq.frozen.Load() || mq.numbering.Load() == nil || mq.records.IsRemoved() {
		return
	}

	mq.due = mq.dueRequests(now)
	switch {
	case len(mq.due) == 0 && len(mq.commands) == 0:
		mq.backoff = 0
	case len(mq.due) > 0 && now >= mq.nextViewAt:
		mq.nextViewAt = now.Add(mq.backoff)
		mq.backoff = min(max(2*mq.backoff, time.Second/4), maxRequestBackoff)
		mq.control.membership.WantView(now)
	}
}

// forgetCheckedRequests discards the results of the checks, which hold only for one view.
func (mq *memberRequests) forgetCheckedRequests() { mq.due, mq.drainedSince = nil, 0 }

// dueRequests returns the requests that the current members can decide.
func (mq *memberRequests) dueRequests(now cluster.Instant) (due []registry.Request) {
	records := mq.records.Records()

	// Another member may have started a removal since the command was checked.
	unforced := mq.unforcedRemovals()
	mayStart := len(unforced) == 0 || mq.checkRemoval(unforced, false) == nil

	isDrained := mq.hasBeenDrained(now)
	for _, id := range records.IDs() {
		c, hasCommand := mq.commands[id]
		absence, isAbsenceKnown := time.Duration(0), false
		if records[id].IsDraining() {
			absence, isAbsenceKnown = mq.absent.Departures()[id]
		}
		isGone := mq.View().Index(id) < 0 && (hasCommand || !isAbsenceKnown || absence >= drainRestartPeriod)
		isGone = isGone && (hasCommand || !planted.Is(planted.AbsentDrainNeverEnds))

		mayForce := c.Force && (c.ForSuccessor || id != mq.id || !records[id].IsDraining() || mq.mayEndDrain(id))
		switch {
		case mayForce, hasCommand && c.To.Intent() == registry.Member && mq.records.WhyNoMajority() == "":
			due = append(due, c.Request)
		case slices.Contains(unforced, id) && mayStart:
			due = append(due, c.Request)
		case records[id].IsDraining() && (isGone || id == mq.id && isDrained) && mq.checkFinish(id) == nil:
			due = append(due, registry.Request{Node: id, To: records[id].Revision.Advance(registry.Removed)})
		}
	}
	return due
}

// unforcedRemovals lists the nodes whose removal this node has accepted, but no view has started.
func (mq *memberRequests) unforcedRemovals() (ids []cluster.NodeID) {
	for id, c := range mq.commands {
		if !c.Force && c.To.Intent() != registry.Member && !mq.records.isBeingRemoved(id) {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}

// hasBeenDrained reports whether this draining node has held no replica for drainedGracePeriod. It counts on no other node, so
// any number of nodes may drain at once.
func (mq *memberRequests) hasBeenDrained(now cluster.Instant) bool {
	isDrained := mq.records.intent() == registry.Draining && (mq.locateCopies().Drained || planted.Is(planted.RemovedBeforeDrained))
	if !isDrained {
		mq.drainedSince = 0
	} else if mq.drainedSince == 0 {
		mq.drainedSince = now
	}
	return isDrained && now.Sub(mq.drainedSince) >= drainedGracePeriod
}
