package txn

import (
	"bytes"
	"slices"

	"headroom/node/cluster"
	"headroom/node/internal/planted"
	"headroom/node/internal/scratch"
	"headroom/node/record"
	"headroom/node/wire"
)

// phase is the stage that an op has reached. An op starts in phaseResolving and finishes in phaseEnded. A
// View change can take it back to phaseResolving, in which case op.applied stays set.
type phase uint8

const (
	// phaseResolving means that the op is collecting the current version of its record: from the
	// replicas that may differ, from the unmerged replicas (duplicates), and from the device.
	phaseResolving phase = iota
	// phaseReplicating means that the write is stored on this node and waits for the acknowledgements
	// of the write set.
	phaseReplicating
	// phaseHandingOver means that the write is stored on this node, which is no longer the master. The
	// op has sent the write to the new master and waits for it to be replicated there.
	phaseHandingOver
	// phaseEnded means that the op is finished. It stays in Core.opsByAge until recycleEndedOps recycles it.
	phaseEnded
)

// op is the master's state for one request in flight: a write, from its start until the last
// replica has acknowledged it, or a read that must first query other replicas or a device.
//
// Invariants:
//   - Core.ops[id] is the op, and its partition's opsInFlight counts it, until it ends.
//   - At most one write per record runs at a time, and Core.writesInFlight maps the record's digest to it.
//     Only that op has waitingReads, a queue or waitingAdoptedWrites. A read is never in Core.writesInFlight.
//   - The request gets exactly one response. Once a write is applied, the op goes on after that
//     response until the whole write set has the write, or until it is reported as a MissedWrite.
type op struct {
	// id identifies the op in messages to other nodes and in Loads. The op gets a new id whenever
	// it is run again in a new View, so that late responses to the earlier attempt are ignored.
	id uint64
	// req is the request that the op executes. Its Body is a copy in buf.
	req Request
	// buf holds req.Body and body. Later ops reuse its array.
	buf []byte
	// phase is the stage that the op has reached.
	phase phase
	// startedAt is when the op first ran. Stats.WriteTime is measured from this instant.
	startedAt cluster.Instant
	// sizeBytes is the number of bytes that the op contributes to Core.opBytes. Core.updateOpSize keeps it current.
	sizeBytes int

	// fromPreviousMaster is true if the op takes over a write that the previous master had applied but not
	// acknowledged. meta and req.Body then hold the finished record, and req.From is that master.
	fromPreviousMaster bool
	// reconciling is true if the op has no client, and makes the replicas of a record in a
	// strong-consistency namespace equal before requests may use the record. See strong.go.
	reconciling bool
	// replicasDiffer is true if a reconciling op has found that not all replicas hold the same version.
	replicasDiffer bool
	// forceRewrite is true if a reconciling op writes the record again whatever the replicas hold.
	forceRewrite bool

	// awaitedNodes lists the nodes whose response the current phase still needs. The op advances when
	// the last of them responds. In a frozen Core it advances only with the next Commit.
	awaitedNodes []cluster.NodeID
	// awaitedArray holds awaitedNodes up to replication factor 5, which saves a cache miss.
	awaitedArray [4]cluster.NodeID
	// queriedDuplicates is true once the resolving phase has no replicas of Assignment.ReplicasToCompare left
	// to query. From then on, awaitedNodes lists duplicates only.
	queriedDuplicates bool
	// duplicateVersions holds the responses of the duplicates.
	duplicateVersions []duplicateVersion
	// sentAt is when the op last sent its message to the nodes in awaitedNodes.
	sentAt cluster.Instant
	// awaitedSince is when the op began to wait for awaitedNodes.
	awaitedSince cluster.Instant
	// unansweredSince is awaitedSince, or when one of awaitedNodes last rejected the message.
	unansweredSince cluster.Instant
	// messageInTransit is true if the connections accepted the last message and no node has rejected it.
	messageInTransit bool

	// loading is true while a LoadRequest of the record is outstanding. There is at most one at a time.
	loading bool
	// loadCount is the number of Loads so far. A load is repeated if the record has changed in the
	// meantime. After maxLoadAttempts, the record counts as unreadable.
	loadCount uint8
	// loadedRecord is the result of the last LoadRequest, or nil. It is valid only while the store still holds
	// the same version.
	loadedRecord *Record

	// applied is true once this node has stored the write. From then on, the write may take effect
	// even if the op fails, so a client is never told that nothing happened unless it can safely
	// repeat the write.
	applied bool
	// meta is the metadata of the record as this node has stored it. It is valid if applied or
	// fromPreviousMaster is true.
	meta record.Meta
	// body is the record body that this node has stored with meta. It is valid once applied is true.
	body []byte
	// change is the delta from the version baseVersion to body. It is sent in place of body, unless it is nil.
	change      []byte
	baseVersion record.Version
	// isFallback is true once a replica has requested the whole, uncompressed record.
	isFallback bool
	// written covers the write, once this node has stored it.
	written Writes
	// reply is the response that the request gets when the op finishes.
	reply wire.Reply
	// shortReplyBins holds the bins of reply if they fit, as those for a Redis SET do, which saves an allocation.
	shortReplyBins [16]byte
	// replied is true once the response has been sent. The response is sent before the op ends if Config.CommitMaster
	// is set, or if the write is reported as in doubt.
	replied bool
	// blocksReads is true while the store may hold a version that the loss of this node would roll
	// back. It is set before that version is stored, so no read can return it.
	blocksReads bool

	// waitingReads are the reads of the record that arrived while blocksReads was true. They run first
	// when the op ends.
	waitingReads []*Request
	// waitingAdoptedWrites are the record's writes that the previous master has handed over, and that wait for this
	// op. They run after waitingReads and before the queue, because the previous master has already applied them.
	waitingAdoptedWrites []*op
	// queue holds the later requests for the record. It is nil if none has arrived.
	queue *recordQueue
	// group lists the later writes whose effects meta and body include. They share the op's outcome; see group.go.
	group []groupedWrite
}

// isSafeToRetry reports whether a client may send the write again without knowing whether it took effect.
func (req *Request) isSafeToRetry() bool {
	return !req.CheckGen && req.Kind != wire.KindOperate && req.Kind != wire.KindRedis
}

// isSupersededBy reports whether stored comes from a newer write than the op's. A newer version alone does not
// show that, because a merge may have raised the regime of the op's own write.
func (o *op) isSupersededBy(stored *record.Meta) bool {
	return stored.Version.Newer(o.meta.Version) && !stored.Version.SameWrite(o.meta.Version)
}

// keepRecord sets the record that the op replicates. body may be a scratch buffer, and the op resends the record in
// later calls, so keepRecord copies body. No copy is needed if the request ends with the same bytes, as a put does.
func (c *Core) keepRecord(o *op, m record.Meta, body []byte) {
	o.meta = m
	if o.req.Kind == wire.KindRedis {
		o.req.Body = o.buf[:0] // the commands never run again, so the record takes their place
	}

	// buf begins with the request's body and ends with the record's. The two may overlap.
	o.buf = o.req.Body
	if !bytes.HasSuffix(o.buf, body) {
		o.buf = append(c.copyToBuffer(o.buf, o.req.Body, len(body)), body...)
	}
	o.req.Body = o.buf[:len(o.req.Body)]
	o.body = o.buf[len(o.buf)-len(body):]
}

// copyToBuffer copies b to the start of the scratch buffer buf, and returns that. If b and extraBytes more need a large
// buffer, it uses one of Config.Buffers instead. b may be a part of buf.
func (c *Core) copyToBuffer(buf, b []byte, extraBytes int) []byte {
	return append(scratch.Take(c.cfg.Buffers, buf, len(b)+extraBytes), b...)
}

// await makes the op wait for a response from each of the nodes, and starts its resend timer.
func (o *op) await(now ClockReading, nodes ...cluster.NodeID) {
	o.awaitedNodes = append(o.awaitedNodes[:0], nodes...)
	o.sentAt, o.awaitedSince, o.unansweredSince = now.Mono, now.Mono, now.Mono
	o.messageInTransit = false
}

// hasStarted reports whether an op that has not ended is running. It is false only for an adopted write that
// waits behind another write of its record.
func (c *Core) hasStarted(o *op) bool { return c.writesInFlight[o.req.Digest] == o || o.req.isRead() }

// newOp creates an op for q, with its own copy of the body, and counts it as in flight. It does
// not enter the op in Core.writesInFlight.
func (c *Core) newOp(q *Request) *op {
	var o *op
	if n := len(c.freeOps); n > 0 {
		o, c.freeOps = c.freeOps[n-1], c.freeOps[:n-1]
	} else {
		o = &op{}
	}

	// A recycled op keeps its buffer, so that a write usually allocates nothing here.
	c.lastOpID++
	buf := c.copyToBuffer(o.buf, q.Body, 0)
	*o = op{}
	o.id, o.req = c.lastOpID, *q
	o.buf, o.req.Body = buf, buf
	o.awaitedNodes = o.awaitedArray[:0]

	c.updateOpSize(o)
	c.ops[o.id] = o
	c.opsByAge = append(c.opsByAge, o)
	if p := c.stateOfPartition(q.Digest.Partition()); p != nil {
		p.opsInFlight++
	}
	return o
}

// runOp starts an op, or starts it again, in the current View. If other replicas may hold a newer
// version, it queries them first. A strong-consistency namespace has done so in queueUntilReconciled.
func (c *Core) runOp(now ClockReading, p *partitionState, o *op) {
	if o.startedAt == 0 {
		o.startedAt = now.Mono
	}
	o.phase = phaseResolving
	o.queriedDuplicates = len(p.ReplicasToCompare) == 0
	o.duplicateVersions = nil

	switch {
	case !p.needsResolving() || c.cfg.Strong:
		c.execute(now, p, o)
	case o.queriedDuplicates:
		c.queryDuplicates(now, p, o)
	default:
		o.await(now, p.ReplicasToCompare...)
		c.sendToAwaitedNodes(o)
	}
}

// queryDuplicates queries the unmerged replicas for the record. It must follow the comparison with the
// in-sync replicas, because a conflict is decided against the newest version among those replicas.
func (c *Core) queryDuplicates(now ClockReading, p *partitionState, o *op) {
	o.queriedDuplicates = true
	o.await(now)
	for _, d := range p.Duplicates {
		o.awaitedNodes = append(o.awaitedNodes, d.Node)
	}
	c.sendToAwaitedNodes(o)
}

// sendToAwaitedNodes sends the message of the op's phase to all nodes in awaitedNodes. Repeating it is harmless.
func (c *Core) sendToAwaitedNodes(o *op) {
	o.messageInTransit = true
	for _, n := range o.awaitedNodes {
		c.sendToNode(o, n)
	}
}

func (c *Core) sendToNode(o *op, n cluster.NodeID) {
	s := Send{To: n, ID: o.id, IsFallback: o.isFallback}
	if o.phase == phaseResolving {
		s.Resolve = wire.ResolveRequest{View: c.view.Key, Namespace: c.cfg.Namespace, Digest: o.req.Digest}
	} else {
		s.Replicate = wire.Replicate{View: c.view.Key, Namespace: c.cfg.Namespace, Digest: o.req.Digest, Meta: o.meta, Body: o.body}
	}

	switch {
	case o.phase == phaseResolving:
		s.Kind = wire.KindResolve
	case o.phase == phaseHandingOver:
		s.Kind = wire.KindAdopt
	case o.change != nil && (c.cfg.ReadsChanges == nil || c.cfg.ReadsChanges(n)):
		s.Kind = wire.KindChange
		s.Replicate.Base, s.Replicate.Body = o.baseVersion, o.change
	default:
		s.Kind = wire.KindReplicate
	}
	c.effects.Sends = append(c.effects.Sends, s)
}

// blockReads makes reads of the record wait for the op. It must be called before the op stores a
// version that is not on every replica yet.
func (c *Core) blockReads(o *op) {
	if !o.blocksReads && !planted.Is(planted.ReadsUnreplicatedWrite) {
		o.blocksReads = true
		c.notifyWriteInFlight(&o.req.Digest, WriteBegan, localOrigin)
	}
}

// IsSettled reports whether the record has no write in flight for which a read would wait.
func (c *Core) IsSettled(d record.Digest) bool {
	inFlight := c.writesInFlight[d]
	return inFlight == nil || !inFlight.blocksReads
}

// unblockReads lets new reads of the record proceed, because the write has been acknowledged or
// the op has ended.
func (c *Core) unblockReads(o *op) {
	if o.blocksReads {
		o.blocksReads = false
		c.notifyWriteInFlight(&o.req.Digest, WriteEnded, o.meta.Version.Origin())
	}
}

// notifyWriteInFlight reports a change in the number of a record's writes that could still be rolled back; see
// Config.OnWriteInFlight.
func (c *Core) notifyWriteInFlight(d *record.Digest, by int32, origin uint8) {
	if c.cfg.OnWriteInFlight != nil {
		c.cfg.OnWriteInFlight(d, by, origin)
	}
}

// supersededReply returns the response to an applied write that a newer version of the record has since replaced.
// The client is told to retry if that is safe. Otherwise the write is in doubt.
func (o *op) supersededReply() wire.Reply {
	if o.req.isSafeToRetry() {
		return wire.Superseded()
	}
	return wire.Reply{Status: wire.StatusInDoubt}
}

// replicate sends a write that this node has stored to the write set. It finishes the op at once
// if the write set is empty.
func (c *Core) replicate(now ClockReading, p *partitionState, o *op) {
	o.phase = phaseReplicating
	o.applied = true
	o.written = c.writesCovering(&o.req.Digest)
	c.updateOpSize(o)

	// The write needs every member, not a majority, so that any in-sync replica can take over as master.
	o.await(now, p.WriteSet...)
	c.sendToAwaitedNodes(o)
	if len(o.awaitedNodes) == 0 {
		c.finishOp(now, o)
		return
	}

	// A master that cannot flush relies on its replicas, so it waits until they have the write.
	respondsEarly := (c.cfg.CommitMaster && !c.isFlushOverdue(now, p)) || planted.Is(planted.AckBeforeReplica)
	if respondsEarly && !o.replied {
		o.markFinished(now)
		c.respond(o)      // the op continues, because the replicas count as in sync and must get the write
		c.unblockReads(o) // an acknowledged write may be read
	}
}

// finishOp sends the response, unless it has been sent already, and ends the op.
func (c *Core) finishOp(now ClockReading, o *op) {
	if o.reconciling {
		c.endReconciling(now, o)
		return
	}
	if !o.replied {
		o.markFinished(now)
		c.respond(o)
	}
	if !o.req.isBackground() {
		c.stats.FinishedWrites++
		c.stats.WriteTime += now.Mono.Sub(o.startedAt)
	}
	c.endOp(now, o)
}

// respond sends the op's response: to the previous master if that master has handed the write over, and otherwise to
// the client and to the clients of its group. It must be called at most once.
func (c *Core) respond(o *op) {
	o.replied = true
	if o.fromPreviousMaster {
		c.respondToWrite(o.req.From, o.reply.Status)
		return
	}

	o.reply.Bins = c.retainUntilReset(o.reply.Bins)

	// A write that stored nothing, such as one that failed its generation check, has in effect read the record. No
	// replica took part, so strong consistency requires the same confirmation of the View as for a read.
	revealsState := c.cfg.Strong && !o.applied
	c.effects.Replies = append(c.effects.Replies, Reply{To: o.req.From, Reply: o.reply, RevealsState: revealsState, Awaits: o.written})
	c.respondToGroup(o)
}

// endOp removes an op from the Core without responding, and starts the requests that waited for it.
func (c *Core) endOp(now ClockReading, o *op) {
	delete(c.ops, o.id)
	c.opBytes -= o.sizeBytes
	o.phase = phaseEnded
	o.sizeBytes = 0
	o.loadedRecord = nil
	o.change = nil
	c.hasEndedLargeOp = c.hasEndedLargeOp || cap(o.buf) > scratch.MaxKeptBytes
	c.unblockReads(o)

	pid := o.req.Digest.Partition()
	if p := c.stateOfPartition(pid); p != nil {
		p.opsInFlight--
		if p.opsInFlight == 0 && p.draining {
			c.effects.DrainedPartitions = append(c.effects.DrainedPartitions, pid)
		}
	}

	// Only the record's write in flight has requests that wait for it.
	if c.writesInFlight[o.req.Digest] != o {
		return
	}
	delete(c.writesInFlight, o.req.Digest)

	readers := o.waitingReads
	queue := o.queue
	adopted := o.waitingAdoptedWrites
	o.waitingReads = nil
	o.queue = nil
	o.waitingAdoptedWrites = nil
	c.waitingReadCount -= len(readers)

	// The reads run first, because the next write would block them again, and a hot key could starve them. Adopted
	// writes precede the queue, because the previous master has already applied them.
	c.runWaitingRequests(now, readers)
	for _, a := range adopted {
		c.startAdoptedWrite(now, a)
	}
	c.runQueue(now, queue)
}

// runWaitingRequests executes requests that have waited, and rejects those whose deadline has passed.
func (c *Core) runWaitingRequests(now ClockReading, list []*Request) {
	for _, q := range list {
		if !c.rejectIfOverdue(now, q) {
			c.HandleRequest(now, q)
		}
	}
}

// rejectIfOverdue responds with a timeout if the deadline of a request that has not been executed
// has passed, and reports whether it did.
func (c *Core) rejectIfOverdue(now ClockReading, q *Request) bool {
	if now.Mono < q.Deadline {
		return false
	}
	c.reply(q.From, wire.StatusTimeout)
	return true
}

// expireWaitingRequests rejects the reads and writes that wait for o and whose deadline has passed.
func (c *Core) expireWaitingRequests(now ClockReading, o *op) {
	late := func(q *Request) bool { return c.rejectIfOverdue(now, q) }
	if o.queue != nil {
		c.queuedBytes -= requestBytes(o.queue.requests)
		o.queue.requests = slices.DeleteFunc(o.queue.requests, late)
		c.queuedBytes += requestBytes(o.queue.requests)
	}

	before := len(o.waitingReads)
	o.waitingReads = slices.DeleteFunc(o.waitingReads, late)
	c.waitingReadCount -= before - len(o.waitingReads)
}
