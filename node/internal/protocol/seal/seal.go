// Package seal runs the two-stage handshake after which a View is open, which means that it may serve
// strong-consistency namespaces. In the first stage, every member persists that it has committed the View. In the
// second, every member seals the View: it persists that all members have committed it. Package member writes the votes
// files and sends the messages.
//
// Invariant: a View opens only when all members have completed both stages. Any one member can thus report to
// a later View that this one may have served, even after a crash.
//
// With a single stage, every commit that a member has stored would have to count as served, and would invalidate
// the replicas of older Views. With two, a View counts only if all its members have stored the commit.
//
// A Core is not safe for concurrent use. Start reading at Core.
package seal

import (
	"slices"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/planted"
	"headroom/node/wire"
)

// A node asks lagging members which stage they have stored. The time between two polls doubles from minPollInterval to
// maxPollInterval, because polls at a fixed rate would crowd out the replies on a congested link.
const (
	minPollInterval = 50 * time.Millisecond
	maxPollInterval = 16 * minPollInterval
)

// Core is one node's progress in opening its View. The zero value has nothing to open.
//
// The caller calls Begin and stores the first stage. It reports the end of each write with HandleStageStored, and
// calls NextAction after HandleStageStored and Receive, unless a write is in flight or the node is frozen.
type Core struct {
	view         cluster.ViewKey
	storedStage  wire.SealStage   // the last stage that this node has stored, or zero
	opening      bool             // a stage is stored, and the View is not open yet but may still open
	otherMembers []cluster.NodeID // the other members that have one of the namespaces to be opened
	// latestMessages holds the latest message from each node. A message may refer to a View that this
	// node has not committed yet.
	latestMessages map[cluster.NodeID]wire.Seal
	pollAt         cluster.Instant // when to poll the members that are behind
	pollInterval   time.Duration   // the time from the last message to pollAt
}

// Send is a message to another member. It may be lost, because Poll repeats the exchange.
type Send struct {
	To  cluster.NodeID
	Msg wire.Seal
}

// Begin starts to open a View that was just committed, together with the other members.
func (c *Core) Begin(view cluster.ViewKey, others []cluster.NodeID) {
	c.view = view
	c.storedStage = 0
	c.opening = false
	c.otherMembers = others
}

// View returns the key of the View that is being opened.
func (c *Core) View() cluster.ViewKey { return c.view }

// Abort leaves the View closed, because a write has failed or the node is accepting a ballot.
func (c *Core) Abort() { c.opening = false }

// HandleStageStored records that this node has persisted a stage, and returns the messages that announce it.
func (c *Core) HandleStageStored(now cluster.Instant, stage wire.SealStage) (sends []Send) {
	c.opening = true
	c.storedStage = stage
	c.pollInterval = minPollInterval
	c.pollAt = now.Add(c.pollInterval)
	for _, id := range c.otherMembers {
		sends = append(sends, Send{id, wire.Seal{View: c.view, Stage: c.storedStage}})
	}
	return sends
}

// Receive records the sealing stage that another member reports in m. If the member asks for this node's
// stage, Receive returns the reply.
func (c *Core) Receive(from cluster.NodeID, m wire.Seal) []Send {
	// Forgetting the messages bounds the map, and is safe: it makes members count as behind until Poll queries them.
	if c.latestMessages == nil || len(c.latestMessages) > 2*cluster.MaxMembers {
		c.latestMessages = map[cluster.NodeID]wire.Seal{}
	}

	// A reordered message must not lower a member's stage within a View.
	if old := c.latestMessages[from]; old.View != m.View || old.Stage < m.Stage {
		c.latestMessages[from] = m
	}

	if m.WantReply && m.View == c.view && c.storedStage != 0 {
		return []Send{{from, wire.Seal{View: c.view, Stage: c.storedStage}}}
	}
	return nil
}

// Action is the step that the caller must take next; see Core.NextAction.
type Action uint8

// These are the values of Action.
const (
	Wait        Action = iota
	StoreSealed        // all members have committed the View: store wire.SealSealed
	Open               // all members have stored both stages: serve the View
)

// NextAction returns the caller's next action.
func (c *Core) NextAction() Action {
	if !c.opening {
		return Wait
	}

	// Every member must have stored the stage, because a later View may share only one member with this one.
	if slices.ContainsFunc(c.otherMembers, c.isBehind) && !planted.Is(planted.OpenBeforeSealed) {
		return Wait
	}

	if c.storedStage != wire.SealSealed {
		return StoreSealed
	}
	c.opening = false
	return Open
}

// Deadline returns when Poll is due.
func (c *Core) Deadline() cluster.Instant {
	if !c.opening {
		return cluster.Never
	}
	return c.pollAt
}

// Poll returns a message for each member that is behind this node. The message requests that member's stage.
func (c *Core) Poll(now cluster.Instant) (sends []Send) {
	c.pollInterval = min(2*c.pollInterval, maxPollInterval)
	c.pollAt = now.Add(c.pollInterval)
	for _, id := range c.otherMembers {
		if c.isBehind(id) {
			sends = append(sends, Send{id, wire.Seal{View: c.view, Stage: c.storedStage, WantReply: true}})
		}
	}
	return sends
}

// isBehind reports whether a member is not known to have reached this node's stage.
func (c *Core) isBehind(id cluster.NodeID) bool {
	latest := c.latestMessages[id]
	return latest.View != c.view || latest.Stage < c.storedStage
}
