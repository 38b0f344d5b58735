package txn

import (
	"slices"

	"headroom/node/cluster"
	"headroom/node/internal/delta"
	"headroom/node/internal/planted"
	"headroom/node/internal/scratch"
	"headroom/node/record"
	"headroom/node/sizing"
	"headroom/node/wire"
)

// This file sends a write as a change against the version that it replaces. See "Changes" in the package comment.

// computeChange sets the change from base to the op's record, if that is worth sending. A blind write has not read the body
// of its base, and so gets no change.
func (o *op) computeChange(base *Record) {
	if min(len(base.Body), len(o.body)) >= sizing.MinChangedRecordBytes {
		o.change, _ = delta.Append(nil, base.Body, o.body, len(o.body)/sizing.MaxChangeDivisor)
		o.baseVersion = base.Meta.Version
	}
}

// sendWholeRecord sends the op's record at once to a replica that could not use a shorter form of it. Later messages of the op
// have the whole record too, so that the exchange cannot repeat.
func (c *Core) sendWholeRecord(o *op, to cluster.NodeID) {
	o.change = nil
	o.isFallback = true
	if o.phase == phaseReplicating && slices.Contains(o.awaitedNodes, to) {
		c.sendToNode(o, to)
	}
}

// handleChange applies a master's change to this replica's record. loaded is the result of the load that an earlier call has
// requested for m, or nil.
func (c *Core) handleChange(now ClockReading, from RequestSource, m *wire.Replicate, loaded *Record) {
	if !c.admitReplicaWrite(from, m) {
		return
	}

	// The index is enough to recognize a repeated or late message, and a missing base.
	stored, found := c.cfg.Store.Meta(&m.Digest)
	if found && !m.Meta.Version.Newer(stored.Version) {
		c.acknowledgeWrite(now, from, m)
		return
	}
	acceptsAnyBase := planted.Is(planted.ChangeAppliedToOtherBase)
	if !found || stored.Version != m.Base && !acceptsAnyBase {
		c.requestWholeRecord(from)
		return
	}

	// A migration may replace the base meanwhile, or it may be unreadable. The delta's checksum reveals both.
	var base []byte
	if loaded != nil {
		base = loaded.Body
	} else if _, body, _, ready := c.readStore(&m.Digest, 0); ready {
		base = body
	} else {
		c.loadBase(from, m)
		return
	}

	body, err := delta.Apply(scratch.Take(c.cfg.Buffers, c.resultBody, len(base)), base, m.Body, record.MaxSize)
	c.resultBody = body
	if err != nil && acceptsAnyBase {
		body, err = base, nil
	}
	if err != nil {
		c.requestWholeRecord(from)
		return
	}
	c.stats.AppliedChanges++
	c.storeReplicaWrite(now, from, m, body)
}

// loadBase requests a LoadRequest for the base of a change. The whole record needs no read, so the replica requests that
// instead if too many changes are waiting, or if the master has already had to repeat this one.
func (c *Core) loadBase(from RequestSource, m *wire.Replicate) {
	isFull := len(c.peerQueries) >= MaxPeerQueries || c.loadingChangeBytes+len(m.Body) > MaxWaitingBytes
	if isFull || c.peerQueryOrigins[from] {
		c.requestWholeRecord(from)
		return
	}

	change := *m
	change.Body = slices.Clone(m.Body)
	c.loadingChangeBytes += len(change.Body)
	c.addPeerQuery(peerQuery{from: from, digest: m.Digest, change: &change})
}

// resumeChange continues a change whose base has been loaded. Commit discards the waiting changes, so the View is still that
// of the change.
func (c *Core) resumeChange(now ClockReading, q peerQuery, loaded *Record) {
	if c.frozen { // this node has reported its replicas for the next View, so they must not change
		c.rejectStaleMessage(q.from, wire.KindChange)
		return
	}
	c.handleChange(now, q.from, q.change, loaded)
}

func (c *Core) requestWholeRecord(to RequestSource) {
	c.stats.RejectedChanges++
	c.respondToWrite(to, wire.StatusNoBase)
}
