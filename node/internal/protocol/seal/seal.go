// Package seal opens a View for strong namespaces, in two stages. In the first, every member persists
// that it has committed the View. In the second, every member persists that all have. Package member
// writes the votes files and sends the messages.
//
// Invariant: a View opens only when all members have completed both stages. Every later View thus
// learns of each View that may have served requests, and of no other.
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

// pollInterval is the interval at which members that are behind are asked for their stage.
const pollInterval = 50 * time.Millisecond

// Core is one node's progress in opening its View. The zero value has nothing to open.
//
// The caller calls Begin and stores the first stage. It reports the end of each write with Stored, and
// calls Next after Stored and Receive, unless a write is in flight or the node is frozen.
type Core struct {
	view   cluster.ViewKey
	stage  wire.SealStage   // the last stage that this node has stored, or zero
	active bool             // a stage is stored, and the View is not open yet but may still open
	others []cluster.NodeID // the other members that have one of the namespaces to be opened
	// heard holds the latest message of each node. It may be about a View that is not committed here yet.
	heard  map[cluster.NodeID]wire.Seal
	pollAt cluster.Instant // when to ask the other members again
}

// Send is a message to another member. A lost one is repeated.
type Send struct {
	To  cluster.NodeID
	Msg wire.Seal
}

// Begin starts to open a View that was just committed, together with the other members.
func (c *Core) Begin(view cluster.ViewKey, others []cluster.NodeID) {
	c.view = view
	c.stage = 0
	c.active = false
	c.others = others
}

// View returns the argument of Begin.
func (c *Core) View() cluster.ViewKey { return c.view }

// Abort leaves the View closed, because a write has failed or the node is accepting a ballot.
func (c *Core) Abort() { c.active = false }

// Stored records that this node has persisted a stage, and returns the messages that announce it.
func (c *Core) Stored(now cluster.Instant, stage wire.SealStage) (sends []Send) {
	c.active = true
	c.stage = stage
	c.pollAt = now.Add(pollInterval)
	for _, id := range c.others {
		sends = append(sends, Send{id, wire.Seal{View: c.view, Stage: c.stage}})
	}
	return sends
}

// Receive handles another member's stage, and returns the reply if the member wants one.
func (c *Core) Receive(from cluster.NodeID, m wire.Seal) []Send {
	if c.heard == nil || len(c.heard) > 2*cluster.MaxMembers {
		c.heard = map[cluster.NodeID]wire.Seal{}
	}
	if old := c.heard[from]; old.View != m.View || old.Stage < m.Stage {
		c.heard[from] = m
	}
	if m.Ask && m.View == c.view && c.stage != 0 {
		return []Send{{from, wire.Seal{View: c.view, Stage: c.stage}}}
	}
	return nil
}

// Action is the result of Next.
type Action uint8

// The actions.
const (
	Wait        Action = iota
	StoreSealed        // all members have committed the View: store wire.SealSealed
	Open               // all members have stored both stages: serve the View
)

// Next returns what the caller must do now.
func (c *Core) Next() Action {
	if !c.active || slices.ContainsFunc(c.others, c.isBehind) && !planted.Is(planted.OpenBeforeSealed) {
		return Wait
	}
	if c.stage != wire.SealSealed {
		return StoreSealed
	}
	c.active = false
	return Open
}

// Deadline returns when Poll is due.
func (c *Core) Deadline() cluster.Instant {
	if !c.active {
		return cluster.Never
	}
	return c.pollAt
}

// Poll returns the messages that ask the members that are behind for their stage.
func (c *Core) Poll(now cluster.Instant) (sends []Send) {
	c.pollAt = now.Add(pollInterval)
	for _, id := range c.others {
		if c.isBehind(id) {
			sends = append(sends, Send{id, wire.Seal{View: c.view, Stage: c.stage, Ask: true}})
		}
	}
	return sends
}

// isBehind reports whether a member is not known to have reached this node's stage.
func (c *Core) isBehind(id cluster.NodeID) bool {
	h := c.heard[id]
	return h.View != c.view || h.Stage < c.stage
}
