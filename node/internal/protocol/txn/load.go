package txn

import (
	"cmp"

	"headroom/node/internal/planted"
	"headroom/node/internal/scratch"
	"headroom/node/record"
	"headroom/node/wire"
)

// LoadRequest requests a record from a device. The caller reads the record outside the Core's lock and passes
// it to HandleLoadResult, or calls LoadRejected instead. If it does neither, the op ends at its deadline.
type LoadRequest struct {
	ID     uint64
	Digest record.Digest
	// IsNewWork means that rejecting the load is cheap: its op has had no effect and needs no other node, or it is for a change.
	IsNewWork bool
}

// Record is the result of reading a record.
type Record struct {
	Meta  record.Meta
	Body  []byte
	Found bool
}

// peerQuery is another node's KindResolve or KindChange message, which waits for a record to be loaded.
type peerQuery struct {
	from   RequestSource
	digest record.Digest
	change *wire.Replicate // nil for a KindResolve
}

// readStore calls Store.GetNonblocking. The body is valid until the next call, or until Reset. expectedBytes
// is only a hint at its size, or zero.
func (c *Core) readStore(d *record.Digest, expectedBytes int) (m record.Meta, body []byte, ok, ready bool) {
	buf := scratch.Take(c.cfg.Buffers, c.scratchBody, cmp.Or(expectedBytes, c.lastReadBytes))
	m, body, ok, ready = c.cfg.Store.GetNonblocking(d, buf)
	c.scratchBody = body
	c.lastReadBytes = cmp.Or(len(body), c.lastReadBytes)
	return m, body, ok, ready
}

// getOrLoad returns the op's record if it is in memory, or if it has been loaded and its version is
// still current. Otherwise it requests a LoadRequest and returns false; HandleLoadResult then continues the op.
func (c *Core) getOrLoad(now ClockReading, o *op) (r Record, ready bool) {
	m, body, ok, ready := c.readStore(&o.req.Digest, o.req.From.ReservedBytes)
	switch {
	case ready:
		return Record{m, body, ok}, true
	case o.loadedRecord != nil && (o.loadedRecord.Meta.Version == m.Version || planted.Is(planted.LoadedRecordNotRechecked)):
		m.Unreadable = o.loadedRecord.Meta.Unreadable
		return Record{m, o.loadedRecord.Body, true}, true
	case o.loadCount == maxLoadAttempts:
		m.Unreadable = true
		return Record{m, nil, true}, true
	}
	c.markExecuted(now, &o.req)
	c.requestLoad(o)
	return Record{}, false
}

func (c *Core) requestLoad(o *op) {
	if o.loading {
		return
	}
	o.loading = true
	o.loadCount++
	isNewWork := !o.req.IsAdmitted && len(o.awaitedNodes) == 0 && !o.applied && !o.reconciling && !o.fromPreviousMaster
	c.effects.Loads = append(c.effects.Loads, LoadRequest{ID: o.id, Digest: o.req.Digest, IsNewWork: isNewWork})
}

// loadForPeer requests a LoadRequest for another node's query, unless the same query already has one.
func (c *Core) loadForPeer(from RequestSource, m *wire.ResolveRequest) {
	if c.peerQueryOrigins[from] {
		return
	}
	if len(c.peerQueries) >= MaxPeerQueries {
		c.rejectStaleMessage(from, wire.KindResolve)
		return
	}
	c.addPeerQuery(peerQuery{from: from, digest: m.Digest})
}

// addPeerQuery keeps q, and requests a LoadRequest for its record.
func (c *Core) addPeerQuery(q peerQuery) {
	c.lastOpID++
	c.peerQueries[c.lastOpID] = q
	c.peerQueryOrigins[q.from] = true
	c.effects.Loads = append(c.effects.Loads, LoadRequest{ID: c.lastOpID, Digest: q.digest, IsNewWork: q.change != nil})
}

// takePeerQuery removes and returns the query that waits for the LoadRequest with the given id, if any.
func (c *Core) takePeerQuery(id uint64) (q peerQuery, ok bool) {
	if q, ok = c.peerQueries[id]; !ok {
		return q, false
	}
	delete(c.peerQueries, id)
	delete(c.peerQueryOrigins, q.from)
	if q.change != nil {
		c.loadingChangeBytes -= len(q.change.Body)
	}
	return q, true
}

// HandleLoadResult supplies the record that a LoadRequest has requested. The Core checks that its version is still
// current, and takes ownership of r.Body. A result from before a freeze is ignored, because Commit
// restarts its op.
func (c *Core) HandleLoadResult(now ClockReading, id uint64, r *Record) {
	if q, ok := c.takePeerQuery(id); ok {
		if q.change != nil {
			c.resumeChange(now, q, r)
		} else {
			c.replyToPeerQuery(q, r)
		}
		return
	}

	o := c.loadingOp(id)
	if o == nil {
		return
	}
	o.loading = false
	o.loadedRecord = new(*r)
	c.updateOpSize(o)
	if len(o.awaitedNodes) > 0 {
		// The op is still querying diverged replicas. mergeVersion needed the local record to merge a response, so it
		// started this LoadRequest and discarded the response. Repeat the query to get that response again.
		o.sentAt = now.Mono
		c.sendToAwaitedNodes(o)
		return
	}
	c.execute(now, c.stateOfPartition(o.req.Digest.Partition()), o)
}

// loadingOp returns the op that waits for the LoadRequest with the given id, or nil if no op waits for it.
func (c *Core) loadingOp(id uint64) *op {
	o := c.ops[id]
	if o == nil || c.frozen || !o.loading || o.phase != phaseResolving || c.stateOfPartition(o.req.Digest.Partition()) == nil {
		return nil
	}
	return o
}

// replyToPeerQuery responds to a query for which the record r has been loaded. It rejects the query if the Core is
// frozen, or if r is outdated and the current version needs another load.
func (c *Core) replyToPeerQuery(q peerQuery, r *Record) {
	m, body, ok, ready := c.readStore(&q.digest, 0)
	switch {
	case c.frozen, !ready && !(r.Found && r.Meta.Version == m.Version):
		c.rejectStaleMessage(q.from, wire.KindResolve)
	case ready:
		c.replyResolved(q.from, Record{m, body, ok})
	default:
		c.replyResolved(q.from, *r)
	}
}

// LoadRejected reports that a LoadRequest was not executed, because too many reads wait for its device.
func (c *Core) LoadRejected(now ClockReading, id uint64) {
	if q, ok := c.takePeerQuery(id); ok {
		if q.change != nil {
			c.requestWholeRecord(q.from)
		} else {
			c.rejectStaleMessage(q.from, wire.KindResolve)
		}
		return
	}

	o := c.loadingOp(id)
	if o == nil {
		return
	}
	o.loading = false
	o.loadCount--

	switch {
	case len(o.awaitedNodes) > 0 || o.applied: // Tick retries
	case o.reconciling:
		c.retryRewrite(now, c.stateOfPartition(o.req.Digest.Partition()), o)
	case o.req.isRead():
		c.rejectAsOverloaded(&o.req, wire.QueueDeviceReads)
		c.endOp(now, o)
	default:
		o.reply = wire.Overloaded(wire.QueueDeviceReads)
		c.finishOp(now, o)
	}
}
