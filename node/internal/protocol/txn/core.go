package txn

import (
	"errors"
	"slices"
	"time"

	"headroom/node/cluster"
	"headroom/node/hlc"
	"headroom/node/internal/planted"
	"headroom/node/internal/scratch"
	"headroom/node/record"
	"headroom/node/redis"
	"headroom/node/wire"
)

// Core executes the requests of one shard of a namespace's partitions. See the package comment.
type Core struct {
	cfg   Config
	clock hlc.Clock
	// maxStamp is the greatest stamp of any write that this Core has stored.
	maxStamp hlc.Stamp

	// view is the committed View, or nil before the first Commit. viewTag is the Tag of its key.
	view    *cluster.View
	viewTag uint64
	// frozen is true from Freeze until the next Commit, and before the first. A frozen Core
	// acknowledges no write and serves no read.
	frozen bool
	// partitions holds this node's role in each partition of the shard. Use the method stateOfPartition to index it.
	partitions []partitionState

	// ops holds the ops that have not ended, by ID. lastOpID is the last ID that was assigned.
	ops      map[uint64]*op
	lastOpID uint64
	// opsByAge holds all elements of ops, oldest first, so that they are visited deterministically. It
	// also holds ended ops until recycleEndedOps moves them to freeOps.
	opsByAge []*op
	freeOps  []*op
	// writesInFlight maps a record's digest to the op that is writing the record.
	writesInFlight map[record.Digest]*op
	// waitingReadCount is the total length of op.waitingReads over all ops. It is at most MaxWaitingReads.
	waitingReadCount int
	// runningQueue is the queue from which runQueue has taken the request being executed, and otherwise nil. No request
	// for another record runs meanwhile.
	runningQueue *recordQueue
	// maxGroupWrites limits the writes that share one op, including its own.
	maxGroupWrites int

	// stopWritesNodes lists the members that have announced stop-writes. See SetStopWritesNodes.
	stopWritesNodes []cluster.NodeID
	// noSpaceUntil maps a replica that has rejected a write for lack of space to the time until
	// which it counts as accepting no writes.
	noSpaceUntil map[cluster.NodeID]cluster.Instant
	// buffersFullAt is when the store last rejected a write because its device was behind.
	buffersFullAt cluster.Instant

	// parkedRequests holds the requests that wait for a View, a lease or a handover. heldMessages holds
	// the messages that wait for a View. parkedBytes and heldBytes are the sizes of their bodies.
	parkedRequests         []*Request
	heldMessages           []heldMessage
	parkedBytes, heldBytes int
	// opBytes is the sum of the ops' sizes, and queuedBytes is the size of their queues. See MemoryBytes.
	opBytes, queuedBytes int

	// peerQueries holds the queries and changes of other nodes that wait for a device, by the id of their LoadRequest. peerQueryOrigins
	// is the set of their senders and request IDs, so that a repeated query starts no second LoadRequest.
	peerQueries      map[uint64]peerQuery
	peerQueryOrigins map[RequestSource]bool
	// loadingChangeBytes is the size of the changes in peerQueries. It is at most MaxWaitingBytes.
	loadingChangeBytes int

	// effects collects the effects until Reset. replyBins holds the bins of the replies in effects, and
	// replyBytes is their size.
	effects    Effects
	replyBins  []byte
	replyBytes int
	// scratchBody is a scratch buffer for a record that is read from the store.
	scratchBody []byte
	// lastReadBytes is the size of the last record that was read, and the best guess at that of the next.
	lastReadBytes int
	// resultBody is a scratch buffer for the result of a change or a group, and leaderBody for that of a group's first write.
	resultBody, leaderBody []byte
	hasEndedLargeOp        bool // an op with a buffer for Config.Buffers has ended since the last Reset
	hasRunRedis            bool // redis has run since the last Reset
	redis                  redis.Executor
	stats                  Stats
}

// heldMessage is a message of a View that this node has not committed yet.
type heldMessage struct {
	from      RequestSource
	kind      wire.Kind
	replicate wire.Replicate
	resolve   wire.ResolveRequest
}

// New returns a Core that queues all requests and messages until the first Commit.
func New(cfg Config) *Core {
	if cfg.DefaultTimeout == 0 {
		cfg.DefaultTimeout = 2 * time.Second
	}
	cfg.Shards = max(cfg.Shards, 1)
	return &Core{
		cfg:              cfg,
		frozen:           true,
		maxGroupWrites:   defaultMaxGroupWrites,
		redis:            redis.Executor{Buffers: cfg.Buffers},
		partitions:       make([]partitionState, 1+cluster.Partitions/cfg.Shards),
		writesInFlight:   map[record.Digest]*op{},
		ops:              map[uint64]*op{},
		peerQueries:      map[uint64]peerQuery{},
		peerQueryOrigins: map[RequestSource]bool{},
		noSpaceUntil:     map[cluster.NodeID]cluster.Instant{},
	}
}

// stateOfPartition returns the state of a partition of the shard. It returns nil if the partition has no
// Assignment, for example before the first Commit.
func (c *Core) stateOfPartition(pid int) *partitionState {
	if p := &c.partitions[pid/c.cfg.Shards]; p.assigned {
		return p
	}
	return nil
}

// PrefetchAddress returns the address that the Core reads first for a request of the partition. It is meant for
// storage.Prefetch, which needs no lock. The caller must not dereference it.
func (c *Core) PrefetchAddress(pid int) *bool { return &c.partitions[pid/c.cfg.Shards].assigned }

// PendingEffects returns the effects accumulated since the last Reset. They, and the memory that they alias,
// are valid until the next call of any other method.
func (c *Core) PendingEffects() *Effects { return &c.effects }

// Reset clears the effects that PendingEffects has returned, and keeps their memory for reuse.
func (c *Core) Reset() {
	effects := &c.effects
	clear(effects.Replies)
	clear(effects.Sends)
	clear(effects.PeerResponses)
	clear(effects.Forwards)
	clear(effects.ExecutedSamples)
	effects.Replies = effects.Replies[:0]
	effects.Sends = effects.Sends[:0]
	effects.PeerResponses = effects.PeerResponses[:0]
	effects.Forwards = effects.Forwards[:0]
	effects.DrainedPartitions = effects.DrainedPartitions[:0]
	effects.ExecutedSamples = effects.ExecutedSamples[:0]
	effects.Loads = effects.Loads[:0]
	effects.MissedWrites = effects.MissedWrites[:0]
	effects.HasParkedToRun = false

	c.replyBins, c.replyBytes = c.replyBins[:0], 0
	if cap(c.replyBins) > maxScratchBytes {
		c.replyBins = nil
	}
	c.scratchBody = scratch.Free(c.cfg.Buffers, c.scratchBody)
	c.resultBody = scratch.Free(c.cfg.Buffers, c.resultBody)
	c.leaderBody = scratch.Free(c.cfg.Buffers, c.leaderBody)
	if c.hasRunRedis {
		c.hasRunRedis = false
		c.redis.Trim()
	}

	if c.hasEndedLargeOp || len(c.opsByAge) > 2*len(c.ops)+maxEndedOps {
		c.hasEndedLargeOp = false
		c.recycleEndedOps()
	}
}

// maxEndedOps controls recycling: Reset recycles the ended ops once they outnumber the running ops by more than
// maxEndedOps. The value is small, so that a reused op is still in the CPU's cache.
const maxEndedOps = 4

// maxFreeOps limits the ended ops that are kept for reuse.
const maxFreeOps = 64

// SetStopWritesNodes sets the nodes that currently accept no writes except deletes. A write that such a node
// would have to replicate is rejected before it is stored anywhere. The node's remaining space is
// reserved for the writes in flight. The Core takes ownership of the slice.
func (c *Core) SetStopWritesNodes(nodes []cluster.NodeID) { c.stopWritesNodes = nodes }

// writeSetHasStopWrites reports whether a member of the partition's write set accepts no writes. The member
// has either announced that, or has recently rejected a write (see noSpaceBackoff).
func (c *Core) writeSetHasStopWrites(now ClockReading, p *partitionState) bool {
	allHaveSpace := len(c.stopWritesNodes) == 0 && len(c.noSpaceUntil) == 0
	if allHaveSpace || planted.Is(planted.ReplicaStopWritesIgnored) {
		return false
	}
	return slices.ContainsFunc(p.WriteSet, func(n cluster.NodeID) bool {
		return slices.Contains(c.stopWritesNodes, n) || now.Mono < c.noSpaceUntil[n]
	})
}

// Stats returns the counters so far.
func (c *Core) Stats() Stats { return c.stats }

// Serves reports whether reads of the partition may be served directly from the store while the node holds a lease.
// That requires that this node is the acting master, is not frozen, is not handing the partition over, and has no
// diverged replicas left to query. The result changes only in Freeze, Commit, Drain, BecomeMaster, SetMaster and
// MarkDuplicatesMerged.
func (c *Core) Serves(pid int) bool {
	p := c.stateOfPartition(pid)
	return !c.frozen && p != nil && p.Master == c.cfg.Self && !p.draining && !p.needsResolving()
}

// ForwardsTo returns the node to which HandleRequest forwards the requests of the partition, or zero. The result changes
// only when that of Serves may.
func (c *Core) ForwardsTo(pid int) cluster.NodeID {
	p := c.stateOfPartition(pid)
	if c.frozen || p == nil || p.draining || p.Master == c.cfg.Self {
		return 0
	}
	return p.Master
}

// maxTimeoutFactor limits a request's own timeout, as a multiple of Config.DefaultTimeout.
const maxTimeoutFactor = 30

// HandleRequest executes one client request, or parks, queues or forwards it. A request that was parked or queued
// comes through HandleRequest again, because the View, the master or the lease may have changed meanwhile.
func (c *Core) HandleRequest(now ClockReading, q *Request) {
	if q.Deadline == 0 {
		timeout := c.cfg.DefaultTimeout
		if q.DeadlineMS > 0 {
			timeout = min(timeout*maxTimeoutFactor, time.Duration(q.DeadlineMS)*time.Millisecond)
		}
		q.Deadline = now.Mono.Add(timeout)
	}

	p := c.stateOfPartition(q.Digest.Partition())
	switch {
	case !c.ttlFits(now, q):
		c.reply(q.From, wire.StatusBadRequest)

	case c.frozen || p == nil || p.draining:
		// The master may be about to change, so the request waits for the commit or the handover.
		c.parkRequest(q)

	case p.Master == 0:
		c.reply(q.From, wire.StatusUnavailable)

	case !q.isRead() && c.isRoutedByOtherView(q) && !planted.Is(planted.OldMapNotFenced):
		// The master would fence the write too, so forwarding it would only load the link.
		c.fenceWrite(now, q)

	case p.Master != c.cfg.Self && q.Forwarded:
		// The two nodes disagree about the master. Forwarding again could send the request in a circle.
		c.reply(q.From, wire.StatusNotMaster)

	case p.Master != c.cfg.Self:
		c.effects.Forwards = append(c.effects.Forwards, Forward{To: p.Master, Req: q})

	case !now.HasLease():
		// Without a lease, the other members may already have committed a View with another master.
		c.parkRequest(q)

	case q.awaitsStorage && (c.noReplicaFlushes(now, p) || c.buffersFullAt == now.Mono):
		// This saves computing the write again on every Tick.
		c.parkForStorage(now, q)

	case c.cfg.Strong && p.needsResolving() && !p.reconciled[q.Digest]:
		c.queueUntilReconciled(now, p, q)

	case q.isRead() && (c.cfg.Strong || !p.needsResolving() || planted.Is(planted.DuplicatesNotResolved)):
		// No other replica has to be queried: either none can be newer, or the record has been reconciled.
		if !c.deferRead(q) {
			c.serveRead(now, p, q)
		}

	default:
		c.startRequest(now, p, q)
	}
}

// isRoutedByOtherView reports whether the client chose this node with the partition map of another View.
func (c *Core) isRoutedByOtherView(q *Request) bool { return q.View != 0 && q.View != c.viewTag }

// fenceWrite handles a write that was routed with the partition map of another View. If that View is
// newer, the write is parked until this node commits it. If it is older, the write is rejected: it may
// have waited in the buffers of a paused node, while its client retried elsewhere and moved on.
func (c *Core) fenceWrite(now ClockReading, q *Request) {
	clientIsAhead := q.View>>32 > c.viewTag>>32 // the upper half of a tag is the View's counter
	if clientIsAhead {
		c.parkRequest(q)
		return
	}
	c.reply(q.From, wire.StatusNotMaster)
}

// startRequest creates an op for a write, or for a read that must query diverged replicas, and runs it. A write is
// queued instead if another write of the record is in flight.
func (c *Core) startRequest(now ClockReading, p *partitionState, q *Request) {
	if !c.admit(p, q) {
		return
	}
	if q.isRead() {
		c.runOp(now, p, c.newOp(q))
		return
	}

	// Writes of one record run one at a time, so that none builds on a version that is still being replicated.
	if inFlight := c.writesInFlight[q.Digest]; inFlight != nil {
		c.queueBehindWrite(now, inFlight, q)
		return
	}

	// A write that waits for neither a peer nor a device finishes within this call, so it needs no op.
	unreplicated := len(p.WriteSet) == 0 && !p.needsResolving()
	if unreplicated && c.isBlindWrite(now, q) && !c.isFlushOverdue(now, p) {
		if q.IsShipped() {
			c.executeShippedUnreplicated(now, p, q)
		} else {
			c.executeUnreplicated(now, q)
		}
		return
	}

	o := c.newOp(q)
	c.writesInFlight[q.Digest] = o
	c.runOp(now, p, o)
}

// admit reports whether the devices and the replicas can take the writes and queries of q soon, and rejects q otherwise.
func (c *Core) admit(p *partitionState, q *Request) bool {
	// A request that has waited for its record or a device has been admitted before.
	if c.cfg.Admission == nil || q.IsAdmitted || q.queuedAt != 0 || q.awaitsStorage {
		return true
	}

	isFull := func(replica cluster.NodeID) bool { return !c.cfg.Admission.AdmitToReplica(replica) }
	isDuplicateFull := func(d Duplicate) bool { return isFull(d.Node) }
	mustQuery := p.needsResolving() && !p.reconciled[q.Digest]
	switch {
	case !q.isRead() && !c.cfg.Admission.AdmitToDevices():
		c.rejectAsOverloaded(q, wire.QueueDeviceWrites)
	case !q.isRead() && slices.ContainsFunc(p.WriteSet, isFull),
		mustQuery && slices.ContainsFunc(p.ReplicasToCompare, isFull),
		mustQuery && slices.ContainsFunc(p.Duplicates, isDuplicateFull):
		c.rejectAsOverloaded(q, wire.QueueReplica)
	default:
		return true
	}
	return false
}

// deferRead makes a read wait for its record's write in flight, or rejects it if too many reads are
// waiting. It returns false if the read can proceed. The stored version is not on all replicas yet, so
// the loss of this node could roll it back after the read had returned it.
func (c *Core) deferRead(q *Request) bool {
	inFlight := c.writesInFlight[q.Digest]
	if inFlight == nil || !inFlight.blocksReads {
		return false
	}
	if c.waitingReadCount >= MaxWaitingReads {
		c.reply(q.From, wire.StatusBusy)
		return true
	}

	if !q.ownedByCore {
		q = q.clone()
	}
	inFlight.waitingReads = append(inFlight.waitingReads, q)
	c.waitingReadCount++
	return true
}

// parkRequest keeps a request until the next Commit, change of master or Tick. It rejects the request if too
// many are parked.
func (c *Core) parkRequest(q *Request) {
	if len(c.parkedRequests) >= MaxParkedRequests || c.parkedBytes+len(q.Body) > MaxWaitingBytes {
		c.reply(q.From, wire.StatusUnavailable)
		return
	}
	if !q.ownedByCore { // a request that is parked again, as on each Tick, is not copied again
		c.stats.Parked++
		q = q.clone()
	}
	c.parkedBytes += len(q.Body)
	c.parkedRequests = append(c.parkedRequests, q)
}

// RunParkedRequests runs the oldest parked requests, and parks those again that still cannot run. It stops after
// maxUnparkedPerCall, because its caller may be the control plane, which must go on sending heartbeats.
func (c *Core) RunParkedRequests(now ClockReading) {
	todo := c.parkedRequests
	c.parkedRequests = nil

	tried := 0
	for ; tried < len(todo) && tried-len(c.parkedRequests) < maxUnparkedPerCall; tried++ {
		c.parkedBytes -= len(todo[tried].Body)
		c.runWaitingRequests(now, todo[tried:tried+1])
	}

	c.parkedRequests = append(c.parkedRequests, todo[tried:]...)
	c.effects.HasParkedToRun = tried < len(todo)
}

func (req *Request) clone() *Request {
	r := *req
	r.Body = slices.Clone(req.Body)
	r.ownedByCore = true
	return &r
}

func (c *Core) reply(to RequestSource, s wire.Status) {
	c.effects.Replies = append(c.effects.Replies, Reply{To: to, Reply: wire.Reply{Status: s}})
}

func (c *Core) rejectAsOverloaded(q *Request, full wire.Queue) {
	c.effects.Replies = append(c.effects.Replies, Reply{To: q.From, Reply: wire.Overloaded(full)})
}

// serveRead serves a read from the store. It replies at once if the record is in memory.
func (c *Core) serveRead(now ClockReading, p *partitionState, q *Request) {
	if c.replyBytes > maxReplyBytes {
		c.reply(q.From, wire.StatusBusy)
		return
	}
	if r, ok := q.ReadIndex(c.cfg.Truncations, c.cfg.Store); ok {
		c.replyToRead(now, q, r)
		return
	}

	m, body, ok, ready := c.readStore(&q.Digest, q.From.ReservedBytes)
	if !ready {
		c.execute(now, p, c.newOp(q))
		return
	}
	c.replyToRead(now, q, Record{m, body, ok})
}

// replyToRead replies to the read q with the record r.
func (c *Core) replyToRead(now ClockReading, q *Request, r Record) {
	c.stats.Reads++
	c.markExecuted(now, q)
	m := &r.Meta
	c.hideTruncated(m, r.Body)
	c.recordRead(now, q, &r)
	if r.Found && m.Unreadable {
		c.reply(q.From, wire.StatusUnavailable)
		return
	}

	reply := wire.Reply{Status: wire.StatusNotFound}
	if r.Found && c.isLive(now, m) {
		c.markUsed(q, &r)
		c.hasRunRedis = c.hasRunRedis || q.Selection == wire.SelectRedis
		reply = Reader{Redis: &c.redis, NowMS: now.WallMS, Strong: c.cfg.Strong}.Reply(q, m, r.Body)
		reply.Bins = c.retainUntilReset(reply.Bins)
	}
	c.effects.Replies = append(c.effects.Replies, Reply{To: q.From, Reply: reply, RevealsState: true, Awaits: c.writesCovering(&q.Digest)})
}

// retainUntilReset returns a copy of b that stays valid until Reset.
func (c *Core) retainUntilReset(b []byte) []byte {
	if len(c.replyBins)+len(b) > cap(c.replyBins) {
		c.replyBins = make([]byte, 0, max(2*cap(c.replyBins), len(b), 4096)) // earlier replies keep the old array
	}
	at := len(c.replyBins)
	c.replyBytes += len(b)
	c.replyBins = append(c.replyBins, b...)
	return c.replyBins[at:len(c.replyBins):len(c.replyBins)]
}

// currentRecord returns the record that the op's write replaces. It includes the body only if the write
// builds on it, or if the record may be truncated. If ready is false, the record is being loaded.
func (c *Core) currentRecord(now ClockReading, o *op) (r Record, ready bool) {
	if c.isBlindWrite(now, &o.req) {
		r.Meta, r.Found = c.cfg.Store.Meta(&o.req.Digest)
		return r, true
	}
	return c.getOrLoad(now, o)
}

// isBlindWrite reports whether q can be executed without the body of the stored record.
func (c *Core) isBlindWrite(now ClockReading, q *Request) bool {
	switch q.Kind {
	case wire.KindRedis:
		return c.isBlindRedisWrite(now, q) && !c.needsBody(&q.Digest)
	case wire.KindPut:
		inheritsSetOrKey := q.FromGateway && c.cfg.MayDropSetOrKey(&q.Digest, q.Body)
		return !inheritsSetOrKey && !c.needsBody(&q.Digest)
	case wire.KindDelete:
		return !c.needsBody(&q.Digest)
	}
	return false
}

// computeWrite computes the record with which the write q replaces r. If changed is true, the caller
// must store m and body before it responds with s. Otherwise s is the final status of the request.
func (c *Core) computeWrite(now ClockReading, q *Request, r Record) (m record.Meta, body []byte, bins []byte, changed bool, s wire.Status) {
	old, oldBody := r.Meta, r.Body
	if q.ExpectedVersion == (record.Version{}) { // a delete with ExpectedVersion set must see the truncated version that it removes
		c.hideTruncated(&old, oldBody)
	}
	if r.Found && old.Unreadable && !q.ReplacesRecord() {
		return old, nil, nil, false, wire.StatusUnavailable
	}

	live := r.Found && c.isLive(now, &old)
	if percent, ok := q.ReadTouch(q.Kind); ok && live {
		return c.computeReadTouch(now, r, percent)
	}

	// A record that is not live passes on neither its generation nor its bins.
	if live {
		m = record.Meta{Generation: nextGeneration(old.Generation), Expiry: c.computeExpiry(now, q, old.Expiry)}
	} else {
		m = record.Meta{Generation: 1, Expiry: c.computeExpiry(now, q, noExpiry)}
		oldBody = nil
	}

	if !q.matchesVersion(&old, live) {
		return old, nil, nil, false, wire.StatusGeneration
	}

	switch q.Kind {
	case wire.KindPut:
		var err error
		if body, err = q.putBody(oldBody); err != nil {
			return m, nil, nil, false, recordErrorStatus(err)
		}

	case wire.KindDelete:
		// A delete stores a tombstone. Without one, a replica that missed the delete would restore the record.
		m.Tombstone, m.Expiry = true, noExpiry
		if !live {
			s = wire.StatusNotFound
			if !r.Found || !c.mayReappear(&old) {
				return m, nil, nil, false, s
			}
		}

	case wire.KindTouch:
		if !live {
			return m, nil, nil, false, wire.StatusNotFound
		}
		body = oldBody

	case wire.KindOperate:
		var before *record.Meta
		if live {
			before = &old
		}
		body, bins, changed, s = applyOperations(before, oldBody, q.Body)
		if !changed || s != wire.StatusOK {
			return old, nil, bins, false, s
		}
		if body == nil {
			m.Tombstone, m.Expiry = true, noExpiry
		}

	case wire.KindRedis:
		result, status := c.applyRedis(now, q, &Record{old, oldBody, r.Found})
		if !result.Changed {
			return old, nil, result.Response, false, status
		}
		body, bins = result.Body, result.Response
		m.Tombstone, m.Expiry = body == nil, result.Expiry

	default:
		return m, nil, nil, false, wire.StatusBadRequest
	}

	// A write must not take effect if its client would get an error in place of the results.
	if len(bins) > wire.MaxBodyOfRelease10 && wire.IsOfRelease10(q.From.Conn) {
		return old, nil, nil, false, wire.StatusTooBig
	}

	m.Expiry = q.limitRedisExpiry(now, m.Expiry, body)

	// The version must exceed the old one even if the record was not live, or the replicas would ignore the write.
	m.Version = c.versionForWrite(now, q, old.Version, m.Expiry)
	if r.Found {
		m.AlwaysHadTTL = c.evictsTombstones()
		inheritMeta(&m, old)
	}
	return m, body, bins, true, s
}

// nextGeneration returns the generation that follows g. Generations skip zero when they wrap around.
func nextGeneration(g uint16) uint16 { return max(g+1, 1) }

// matchesVersion reports whether the stored record has the version and the generation that req requires, if any.
func (req *Request) matchesVersion(old *record.Meta, live bool) bool {
	switch {
	case req.ExpectedVersion != (record.Version{}) && req.ExpectedVersion != old.Version:
		return false
	case !req.CheckGen:
		return true
	case live:
		return old.Generation == req.Generation
	}

	// There is no live record, which is what generation zero expects. A request that needs the record passes too, so
	// that it fails as not found instead.
	return req.Generation == 0 || req.needsRecord()
}

// computeReadTouch computes the write that renews the TTL of a live record after a read. It keeps the generation, so
// that a client that has read the record can still pass the generation check of a conditional write.
func (c *Core) computeReadTouch(now ClockReading, r Record, percent uint8) (m record.Meta, body, bins []byte, changed bool, s wire.Status) {
	expiry, due := r.Meta.Renewed(now.UnixSeconds(), percent)
	if !due {
		return r.Meta, nil, nil, false, wire.StatusOK
	}
	m = record.Meta{
		Version:      c.nextVersion(now, r.Meta.Version),
		Generation:   r.Meta.Generation,
		Expiry:       expiry,
		AlwaysHadTTL: r.Meta.AlwaysHadTTL,
	}
	inheritMeta(&m, r.Meta)
	return m, r.Body, nil, true, wire.StatusOK
}

// inheritMeta updates m with the flags that depend on the version old, which m replaces. It wraps m.Follow,
// so that the simulator can inject a bug.
func inheritMeta(m *record.Meta, old record.Meta) {
	if planted.Is(planted.TTLShorteningNotInherited) {
		old.Shortens = false
	}
	m.Follow(&old)
}

// nextVersion returns a version that is newer than old and than all versions that this Core has seen.
// Its Stamp is also later than old's, regardless of the clocks, because merges use stamps to order
// the writes of different Views.
func (c *Core) nextVersion(now ClockReading, old record.Version) record.Version {
	v := record.Version{Regime: uint32(c.view.Key.Counter), Node: c.cfg.Self}
	if c.cfg.Strong {
		v.Stamp = c.nextStamp(now, old)
		return v
	}

	if old.Regime > v.Regime {
		v.Regime = old.Regime // should not happen: a View's counter exceeds all counters that its members have seen
	}

	_ = c.clock.Receive(old.Stamp, now.WallMS) // fails, and leaves the clock unchanged, if the stamp is too far ahead
	v.Stamp = c.clock.Now(now.WallMS)
	if !planted.Is(planted.StampNotLater) {
		v.Stamp = max(v.Stamp, old.Stamp.Next()) // needed if the clock has rejected old.Stamp
	}
	if planted.Is(planted.EqualVersionsOnBothSides) {
		v = record.Version{Regime: old.Regime, Stamp: old.Stamp + 1}
	}

	c.maxStamp = max(c.maxStamp, v.Stamp)
	return v
}

// applyOperations applies the encoded operations of an operate request to the stored body old. m is nil if
// there is no record. If changed is true and body is nil, the record is deleted.
func applyOperations(m *record.Meta, old, ops []byte) (body, bins []byte, changed bool, s wire.Status) {
	list, set, key, err := wire.ParseOps(ops)
	if err != nil {
		return nil, nil, false, wire.StatusBadRequest
	}
	if err = record.Check(m, list); err != nil {
		return nil, nil, false, recordErrorStatus(err)
	}

	// A missing record starts as one without bins. It is created only if the operations change it.
	if m == nil {
		if old, err = record.AppendBody(nil, set, key, nil); err != nil {
			return nil, nil, false, wire.StatusBadRequest
		}
	}

	body, results, changed, err := record.Apply(record.Body(old), list, nil)
	switch {
	case err != nil:
		return nil, nil, false, recordErrorStatus(err)
	case !changed && m == nil:
		return nil, nil, false, wire.StatusNotFound
	case changed && record.Prunes(list) && record.Body(body).Count() == 0:
		if m == nil {
			return nil, nil, false, wire.StatusNotFound
		}
		body = nil
	}

	if bins, err = wire.AppendResults(nil, results); err != nil {
		return nil, nil, false, wire.StatusBadRequest
	}
	return body, bins, changed, wire.StatusOK
}

// recordErrorStatus returns the status for an error of package record.
func recordErrorStatus(err error) wire.Status {
	switch {
	case errors.Is(err, record.ErrBinType):
		return wire.StatusBinType
	case errors.Is(err, record.ErrTooBig):
		return wire.StatusTooBig
	case errors.Is(err, record.ErrExists):
		return wire.StatusExists
	case errors.Is(err, record.ErrAbsent):
		return wire.StatusNotFound
	case errors.Is(err, record.ErrGeneration):
		return wire.StatusGeneration
	case errors.Is(err, record.ErrOtherKey):
		return wire.StatusOtherKey
	}
	return wire.StatusBadRequest
}
