package member

import (
	"maps"
	"slices"
	"time"

	"headroom/node/cluster"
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

// memberRequests holds the changes of the members that this node wants a view to decide. Only the control plane uses it.
type memberRequests struct {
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
func (n *Node) submit(now cluster.Instant, q registry.Request) {
	r := &n.records.requests
	if r.commands == nil {
		r.commands = map[cluster.NodeID]memberCommand{}
	}
	r.commands[q.Node] = memberCommand{q, now.Add(MemberCommandTTL)}
	r.nextViewAt, r.backoff = 0, 0
	n.control.nextClockCheck = now
}

// admitSuccessor requests the return of a removed ID, under which a node with a new data directory has appeared.
func (n *Node) admitSuccessor(now cluster.Instant, id cluster.NodeID) {
	if _, isPending := n.records.requests.commands[id]; !isPending {
		n.submit(now, registry.Request{Node: id, To: n.Records()[id].Revision.Advance(registry.Member), ForSuccessor: true})
	}
}

// updateRequests checks which requests are due, and asks for the view that decides them.
func (n *Node) updateRequests(now cluster.Instant) {
	r, records := &n.records.requests, n.Records()
	maps.DeleteFunc(r.commands, func(id cluster.NodeID, c memberCommand) bool {
		return now >= c.expiresAt || c.IsDone(records[id])
	})
	if n.frozen.Load() || n.numbering.Load() == nil || n.numbering.Load().CannotChangeMembers() || n.IsRemoved() {
		return
	}

	r.due = n.dueRequests(now)
	switch {
	case len(r.due) == 0 && len(r.commands) == 0:
		r.backoff = 0
	case len(r.due) > 0 && now >= r.nextViewAt:
		r.nextViewAt = now.Add(r.backoff)
		r.backoff = min(max(2*r.backoff, time.Second/4), maxRequestBackoff)
		n.control.membership.WantView(now)
	}
}

// dueRequests returns the requests that the current members can decide.
func (n *Node) dueRequests(now cluster.Instant) (due []registry.Request) {
	r, records := &n.records.requests, n.Records()

	// Another member may have started a removal since the command was checked.
	unforced := n.unforcedRemovals()
	mayStart := len(unforced) == 0 || n.checkRemoval(unforced, false) == nil

	isDrained := n.hasBeenDrained(now)
	for _, id := range records.IDs() {
		c, hasCommand := r.commands[id]
		absence, isAbsenceKnown := time.Duration(0), false
		if records[id].IsDraining() {
			absence, isAbsenceKnown = n.Departures()[id]
		}
		isGone := n.View().Index(id) < 0 && (hasCommand || !isAbsenceKnown || absence >= drainRestartPeriod)
		isGone = isGone && (hasCommand || !planted.Is(planted.AbsentDrainNeverEnds))

		mayForce := c.Force && (c.ForSuccessor || id != n.id || !records[id].IsDraining() || n.mayEndDrain(id))
		switch {
		case mayForce, hasCommand && c.To.Intent() == registry.Member && n.WhyNoMajority() == "":
			due = append(due, c.Request)
		case slices.Contains(unforced, id) && mayStart:
			due = append(due, c.Request)
		case records[id].IsDraining() && (isGone || id == n.id && isDrained) && n.checkFinish(id) == nil:
			due = append(due, registry.Request{Node: id, To: records[id].Revision.Advance(registry.Removed)})
		}
	}
	return due
}

// unforcedRemovals lists the nodes whose removal this node has accepted, but no view has started.
func (n *Node) unforcedRemovals() (ids []cluster.NodeID) {
	for id, c := range n.records.requests.commands {
		if !c.Force && c.To.Intent() != registry.Member && !n.isBeingRemoved(id) {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}

// hasBeenDrained reports whether this draining node has held no replica for drainedGracePeriod. It counts on no other node, so
// any number of nodes may drain at once.
func (n *Node) hasBeenDrained(now cluster.Instant) bool {
	r := &n.records.requests
	isDrained := n.intent() == registry.Draining && (n.Copies().Drained || planted.Is(planted.RemovedBeforeDrained))
	if !isDrained {
		r.drainedSince = 0
	} else if r.drainedSince == 0 {
		r.drainedSince = now
	}
	return isDrained && now.Sub(r.drainedSince) >= drainedGracePeriod
}
