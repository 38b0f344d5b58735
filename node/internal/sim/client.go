package sim

import (
	"cmp"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"headroom/node/client/route"
	"headroom/node/cluster"
	"headroom/node/record"
	"headroom/node/wire"
)

// Client is one process of an application. As in package client, package route chooses the
// partition map, the destination of each request, the calls in flight, and the time of each retry. Each
// worker runs one operation at a time.
type Client struct {
	d    *DataPlane
	ID   cluster.NodeID // identifies the client in Network.Cut; higher than all node IDs
	rand *rand.Rand
	// Workload describes the operations of the client's workers. The workers are idle while Workload is zero.
	Workload Workload

	runWorkerFunc   func() // the method value c.runWorker, allocated once
	partitionMaps   route.MapMerger
	votes           route.Votes[*unconfirmedReply]
	lastVoteNumber  uint64          // the last sequence number given to a strong-consistency read or a vote request
	voteTimeoutAt   cluster.Instant // when the event of scheduleVoteTimeout runs, or zero if none is scheduled
	nodes           map[cluster.NodeID]*remoteNode
	awaitingRetry   []*call
	unfinishedOps   int // operations, batches and scans that have started but not ended
	deadlines       []callDeadline
	expiryScheduled bool // expireOverdueCalls is scheduled
	sweepScheduled  bool // a call of sweepWindows is pending
	hasNoWindow     bool // the client has neither a window nor a retry budget, like the SDK of release 0.10
	// Failed counts operations that ended neither OK nor not found.
	Failed int
	// ReadZone is the zone whose replicas the client prefers for reads, as in client.Config.
	ReadZone       route.Zone
	nearbyReplicas route.ZoneReplicas
}

// Workload describes the operations of each worker of a client.
type Workload struct {
	Writes, Deletes  float64       // fractions of all operations; the rest are gets
	ThinkTime        time.Duration // the mean time between two operations
	FirstKey, EndKey int           // the range of keys, excluding EndKey; zero means all
	PaddingBytes     int           // the approximate padding of a put in bytes; zero means at most 64
	Mix              *Mix          // if set, replaces Writes and Deletes with operations of all kinds
}

// remoteNode is a node as the client sees it.
type remoteNode struct {
	node          *Node
	link          *clientLink // nil while not connected
	everConnected bool
	dialFailures  uint32          // the failed connection attempts since the last success
	leftMapAt     cluster.Instant // when the node disappeared from the partition map, or zero
	dropped       bool            // the client has stopped connecting to the node
}

// call is a request in flight.
type call struct {
	route.Op
	kind      wire.Kind
	key       *testKey
	write     *write        // set for a put or delete of Client.Do
	operation *operation    // set for an operation of Client.Execute
	chunk     *requestChunk // set for a part of a batch or scan, which is sent once
	body      []byte        // the record or the operations; for a chunk, the whole payload
	start     cluster.Instant
	done      func()

	link           *clientLink // nil while the call is held or awaits a retry
	sentAt         cluster.Instant
	id             uint64 // the request ID on link
	clientConfirms bool   // the client, instead of the master, collects the quorum that confirms a read
	ended          bool
}

// opTimeout is the time after which a client abandons an operation.
const opTimeout = 2 * time.Second

// NewClient adds a client with some workers, which begin when Workload is set.
func (d *DataPlane) NewClient(workers int) *Client {
	c := &Client{
		d:     d,
		ID:    cluster.NodeID(1000 + len(d.Clients)),
		rand:  rand.New(rand.NewPCG(d.rand.Uint64(), d.rand.Uint64())),
		nodes: map[cluster.NodeID]*remoteNode{},
	}
	c.runWorkerFunc = c.runWorker
	if racks := d.cfg.ReadRacks; len(racks) > 0 {
		c.ReadZone.Rack = racks[len(d.Clients)%len(racks)]
	}
	c.votes.NextSeq, c.votes.NewestReadSeq = c.nextVoteNumber, c.newestUnconfirmedRead
	d.Clients = append(d.Clients, c)
	for _, n := range d.World.Nodes {
		c.addNode(n.ID)
	}
	for range workers {
		d.World.After(time.Duration(c.rand.Int64N(int64(10*time.Millisecond))), c.runWorkerFunc)
	}
	return c
}

// runWorker runs a worker's next operation, and schedules the following one after a random pause.
func (c *Client) runWorker() {
	if c.Workload.ThinkTime == 0 || c.partitionMaps.Map() == nil {
		c.d.World.After(10*time.Millisecond, c.runWorkerFunc)
		return
	}

	rest := c.Workload.ThinkTime
	pause := func() { c.d.World.After(time.Duration(c.rand.Int64N(int64(2*rest))), c.runWorkerFunc) }

	to := c.Workload.EndKey
	if to == 0 {
		to = len(c.d.keys)
	}
	c.runOnKey(c.d.keys[c.Workload.FirstKey+c.rand.IntN(to-c.Workload.FirstKey)], pause)
}

// runOnKey runs one operation of the client's workload, and calls done when it has ended.
func (c *Client) runOnKey(k *testKey, done func()) {
	if c.Workload.Mix != nil {
		c.runMixed(k, done)
		return
	}

	// With PurgeTombstones, deletable keys get more deletes and fewer puts, so that tombstones last until a purge.
	deletes := c.Workload.Deletes
	if c.d.cfg.PurgeTombstones {
		deletes = max(deletes, c.Workload.Writes)
	}

	switch x := c.rand.Float64(); {
	case k.deletable && x < deletes:
		c.Do(wire.KindDelete, k, done)
	case x < c.Workload.Deletes+c.Workload.Writes:
		c.Do(wire.KindPut, k, done)
	default:
		c.Do(wire.KindGet, k, done)
	}
}

// Do submits one operation; done is called after its outcome is recorded in the key's history.
func (c *Client) Do(kind wire.Kind, k *testKey, done func()) {
	now := c.d.World.now
	x := &call{
		Op:    route.NewOp(route.OpTraits{Kind: kind, Strong: c.d.isStrong(k)}, now.Add(opTimeout)),
		kind:  kind,
		key:   k,
		start: now,
		done:  done,
	}
	if kind != wire.KindGet {
		x.write = c.d.beginWrite(k, kind == wire.KindDelete)
		x.body = nil
		if kind == wire.KindPut {
			x.body = encodeBody(x.write.id, cmp.Or(c.d.cfg.PaddingBytes, c.rand.IntN(64)))
		}
	}
	c.submit(x)
}

// submit starts a call. A strong-consistency read gets a sequence number for route.Votes.
func (c *Client) submit(x *call) {
	if x.Strong && x.IsReadOnly() {
		x.ReadSeq = c.votes.NextSeq()
	}
	c.unfinishedOps++
	c.scheduleTimeout(x.Deadline, x)
	c.sendFirstAttempt(x)
}

// sendFirstAttempt sends a get to a connected replica in ReadZone, if one exists. It sends all other calls to
// the master.
func (c *Client) sendFirstAttempt(x *call) {
	if c.nearbyReplicas != nil && x.kind == wire.KindGet && c.namespaceIndex(x.key.namespaceIndex) >= 0 {
		if i, ok := c.nearbyReplicas.Replica(c.namespaceIndex(x.key.namespaceIndex), x.key.pid()); ok {
			if l := c.nodes[c.partitionMaps.Map().Members[i].Node].link; l.servesNamespace(x.key.namespaceIndex) {
				x.Master, x.SentToReplica = c.masterOfKey(x.key), true
				l.admit(x)
				return
			}
		}
	}
	c.sendToMaster(x)
}

// handleReplicaList handles the list of complete replicas that a node pushed.
func (c *Client) handleReplicaList(from cluster.NodeID, h wire.Header, payload []byte) {
	r := new(wire.Replicas)
	if err := r.Parse(h, payload); err != nil {
		c.d.World.fail("node%d sent an invalid replica list: %v", from, err)
	}
	c.partitionMaps.MergeReplicas(from, r)
	c.nearbyReplicas = c.partitionMaps.ReplicasInZone(c.ReadZone)
}

// markInDoubt records that an attempt of the call may have taken effect.
func (c *call) markInDoubt() {
	if c.operation != nil {
		c.operation.inDoubtAttempts++
	}
}

// masterOfKey returns the master of a key's partition according to the client's map, or zero.
func (c *Client) masterOfKey(k *testKey) cluster.NodeID {
	return c.masterOfPartition(k.namespaceIndex, k.pid())
}

func (c *Client) masterOfPartition(nsIndex, pid int) cluster.NodeID {
	m := c.partitionMaps.Map()
	if m == nil {
		return 0
	}
	index := c.namespaceIndex(nsIndex)
	if index < 0 {
		return 0
	}
	if i := m.Namespaces[index].Masters[pid]; i != wire.NoMaster {
		return m.Members[i].Node
	}
	return 0
}

// sendToMaster sends a call to the master of its key, or schedules a retry if the master is unreachable.
func (c *Client) sendToMaster(x *call) {
	m := c.masterOfKey(x.key)
	if m == 0 {
		x.Master, x.AwaitsConnection = 0, false
		c.scheduleRetry(x)
		return
	}
	x.Master = m
	l := c.directOrRelayLink(c.nodes[m])
	if !l.servesNamespace(x.key.namespaceIndex) {
		x.AwaitsConnection = true
		c.scheduleRetry(x)
		return
	}
	l.admit(x)
}

// encode returns the payload of a call that is sent now.
func (c *Client) encode(x *call) []byte {
	now := c.d.World.now
	q := &wire.Request{
		TTL:        wire.TTLNever,
		View:       c.partitionMaps.Map().View.Tag(),
		SentMS:     uint32(time.Duration(now).Milliseconds()),
		DeadlineMS: wire.TimeoutMS(x.Deadline.Sub(now)),
		Body:       x.body,
	}
	if x.chunk != nil {
		if x.kind != wire.KindScan {
			wire.StampBatch(x.body, q.View, q.SentMS, q.DeadlineMS)
		}
		return x.body
	}

	q.Namespace, q.Digest = uint8(x.key.namespaceIndex), x.key.digest
	if a := x.operation; a != nil {
		q.TTL = a.ttl
		q.CheckGen = a.checkGen
		q.Generation = a.expectedGen
	}
	return c.d.World.encode(nil, q)
}

// directOrRelayLink returns the link to r, or a link to another node that can relay requests to r, or nil.
func (c *Client) directOrRelayLink(r *remoteNode) *clientLink {
	if r.link != nil {
		return r.link
	}
	if !route.ShouldRelay(r.everConnected, r.dialFailures) {
		return nil
	}
	for _, m := range c.partitionMaps.Map().Members {
		if o := c.nodes[m.Node]; o.link != nil {
			return o.link
		}
	}
	return nil
}

func (c *Client) scheduleRetry(x *call) {
	x.link = nil
	x.ScheduleRetry(c.d.World.now, c.rand)
	c.awaitingRetry = append(c.awaitingRetry, x)
	at := x.RetryAt
	c.d.World.scheduleAt(at, func() {
		if !x.ended && x.RetryAt == at && c.cancelRetry(x) {
			c.resend(x)
		}
	})
}

func (c *Client) cancelRetry(x *call) bool {
	i := slices.Index(c.awaitingRetry, x)
	if i >= 0 {
		c.awaitingRetry = slices.Delete(c.awaitingRetry, i, i+1)
	}
	return i >= 0
}

func (c *Client) resend(x *call) {
	if x.chunk != nil {
		c.failUnsent(x, wire.StatusUnavailable)
	} else if !x.ended {
		c.sendToMaster(x)
	}
}

// failUnsent ends a call whose current attempt was never sent, so that only earlier attempts can be in doubt.
func (c *Client) failUnsent(x *call, st wire.Status) {
	switch {
	case x.ended:
	case x.chunk != nil:
		x.ended = true
		x.chunk.onReply(&wire.Reply{Status: st})
	default:
		c.finish(x, x.FailureStatus(st), &wire.Reply{}, cluster.ViewKey{})
	}
}

// handleReply finishes or retries the call that a reply belongs to. It ignores replies to calls that have ended.
func (c *Client) handleReply(l *clientLink, id uint64, r *wire.Reply, view cluster.ViewKey) {
	x := l.removeCall(id, r)
	if x == nil || x.ended {
		return
	}
	if x.chunk != nil {
		x.ended = true
		x.chunk.onReply(r)
		return
	}

	x.InDoubt = x.InDoubt || r.IsSuperseded()

	// StatusNotMaster is also the reply to a write that was applied and then superseded.
	mayBeSuperseded := r.Status == wire.StatusNotMaster && !c.d.isStrong(x.key)
	if r.Status == wire.StatusInDoubt || mayBeSuperseded {
		x.markInDoubt()
	}

	if x.write != nil && r.Queue() != wire.QueueNone {
		x.write.sendCount--
	}

	step := x.HandleReply(r.Status, c.masterOfKey(x.key))
	if step == route.Park && !c.hasNoWindow {
		step = l.window.Retry(c.d.World.now, &x.Op, r)
		l.scheduleSweep()
	}
	switch step {
	case route.Resend:
		c.resend(x)
	case route.Park:
		c.scheduleRetry(x)
	default:
		c.finish(x, route.FinalStatus(x.kind, x.InDoubt, r.Status), r, view)
	}
}

// handleLostCall handles a call whose reply will never arrive.
func (c *Client) handleLostCall(x *call) {
	x.markInDoubt()
	step := x.HandleNodeLost()
	switch {
	case x.chunk != nil:
		x.ended = true
		x.chunk.onReply(nil)
	case step == route.Resend:
		c.resend(x)
	default:
		c.finish(x, wire.StatusInDoubt, &wire.Reply{}, cluster.ViewKey{})
	}
}

// callDeadline is an entry of Client.deadlines, the queue of calls that may time out.
type callDeadline struct {
	at   cluster.Instant
	call *call
}

// scheduleTimeout makes x time out at the given time. Nearly all calls finish earlier, so an event for each
// call would be wasteful. Instead, calls with ascending deadlines wait in a queue that needs only one scheduled
// event.
func (c *Client) scheduleTimeout(at cluster.Instant, x *call) {
	if n := len(c.deadlines); n > 0 && at < c.deadlines[n-1].at {
		c.d.World.scheduleAt(at, func() { c.expire(x) })
		return
	}
	c.deadlines = append(c.deadlines, callDeadline{at, x})
	if !c.expiryScheduled {
		c.expiryScheduled = true
		c.d.World.scheduleAt(at, c.expireOverdueCalls)
	}
}

// expireOverdueCalls ends the calls whose deadline has passed.
func (c *Client) expireOverdueCalls() {
	for len(c.deadlines) > 0 && (c.deadlines[0].call.ended || c.deadlines[0].at <= c.d.World.now) {
		x := c.deadlines[0].call
		c.deadlines[0].call = nil
		c.deadlines = c.deadlines[1:]
		c.expire(x)
	}
	c.expiryScheduled = len(c.deadlines) > 0
	if c.expiryScheduled {
		c.d.World.scheduleAt(c.deadlines[0].at, c.expireOverdueCalls)
	}
}

// expire ends a call with a timeout, unless the call has already ended.
func (c *Client) expire(x *call) {
	if x.ended {
		return
	}
	if c.cancelRetry(x) || x.link == nil {
		c.failUnsent(x, wire.StatusTimeout)
		return
	}

	x.link.removeCall(x.id, &wire.Reply{Status: wire.StatusTimeout})
	if x.chunk != nil {
		x.ended = true
		x.chunk.onReply(nil)
		return
	}
	x.markInDoubt()
	x.MarkExpired(true)
	c.finish(x, x.FailureStatus(wire.StatusTimeout), &wire.Reply{}, cluster.ViewKey{})
}

// finish ends a call, and records its outcome in the history.
func (c *Client) finish(x *call, st wire.Status, r *wire.Reply, view cluster.ViewKey) {
	x.ended = true
	c.unfinishedOps--
	if x.kind == wire.KindPut && c.d.onPut != nil {
		c.d.onPut(x.key, st)
	}
	if x.operation != nil {
		if c.d.recordOutcome(x.operation, st, r) {
			c.countFailure(x.operation.start, st)
		}
		x.done()
		return
	}
	if st != wire.StatusOK && st != wire.StatusNotFound {
		c.countFailure(x.start, st)
	}
	if c.d.onCall != nil {
		c.d.onCall(x, st)
	}
	c.d.finishCall(c, x, st, record.Bins(r.Bins), view)
	if x.done != nil {
		x.done()
	}
}

// countFailure counts an operation that began at start, and has failed with the status st.
func (c *Client) countFailure(start cluster.Instant, st wire.Status) {
	c.Failed++
	if st == wire.StatusInDoubt && start < c.d.World.Net.stripeLostAt {
		c.d.inDoubtAfterStripeLoss++
	}
}

// handleMap handles a partition map that a node pushed.
func (c *Client) handleMap(from cluster.NodeID, m *wire.Map) {
	if !c.partitionMaps.MergeMap(from, m) {
		return
	}
	c.nearbyReplicas = c.partitionMaps.ReplicasInZone(c.ReadZone)
	listed := map[cluster.NodeID]bool{}
	for _, x := range c.partitionMaps.Map().Members {
		listed[x.Node] = true
		if r := c.nodes[x.Node]; r == nil || r.dropped {
			c.addNode(x.Node)
		}
	}
	for _, id := range c.sortedNodeIDs() {
		if r := c.nodes[id]; listed[id] {
			r.leftMapAt = 0
		} else if r.leftMapAt == 0 {
			r.leftMapAt = c.d.World.now
			linger := c.partitionMaps.Linger()
			c.d.World.After(linger, func() { c.dropDepartedNode(r, linger) })
		}
	}
	c.rerouteCalls()
}

func (c *Client) sortedNodeIDs() []cluster.NodeID { return slices.Sorted(maps.Keys(c.nodes)) }

// rerouteCalls resends the calls that belong on another node according to the current map.
func (c *Client) rerouteCalls() {
	for _, id := range c.sortedNodeIDs() {
		r := c.nodes[id]
		if r.link == nil {
			continue
		}

		r.link.rerouteHeldCalls(func(x *call) bool { return r.leftMapAt != 0 || x.key != nil && c.masterOfKey(x.key) != x.Master })
		misrouted := r.link.removeCallsIf(func(x *call) bool {
			m := cluster.NodeID(0)
			if x.key != nil {
				m = c.masterOfKey(x.key)
			}
			return x.ShouldReroute(m, r.leftMapAt != 0)
		})
		for _, x := range misrouted {
			c.handleLostCall(x)
		}
	}

	// A call that has a new route need not wait for its retry.
	for _, x := range slices.Clone(c.awaitingRetry) {
		m := c.masterOfKey(x.key)
		if x.HasNewRoute(m, m != 0 && c.nodes[m].link != nil) && c.cancelRetry(x) {
			c.resend(x)
		}
	}
}

func (c *Client) addNode(id cluster.NodeID) {
	r := &remoteNode{node: c.d.World.Node(id)}
	c.nodes[id] = r
	c.stayConnected(r, route.RedialMin)
}

// dropDepartedNode disconnects from a node that has been missing from the partition map for the time linger.
func (c *Client) dropDepartedNode(r *remoteNode, linger time.Duration) {
	if r.leftMapAt == 0 || c.d.World.now.Sub(r.leftMapAt) < linger || r.dropped {
		return
	}
	r.dropped = true
	if r.link != nil {
		l := r.link
		c.forgetLink(r)
		l.disconnect()
	}
	c.redialIfIsolated()
}

// redialIfIsolated dials all nodes again if none is connected, as the SDK dials its seeds.
func (c *Client) redialIfIsolated() {
	ids := c.sortedNodeIDs()
	if slices.ContainsFunc(ids, func(id cluster.NodeID) bool { return c.nodes[id].link != nil }) {
		return
	}
	for _, id := range ids {
		if c.nodes[id].dropped {
			c.addNode(id)
		}
	}
}

func (c *Client) forgetLink(r *remoteNode) {
	r.link = nil
	c.partitionMaps.Forget(r.node.ID)
}

// stayConnected dials a node with exponential backoff until it connects, and redials whenever the link is lost.
func (c *Client) stayConnected(r *remoteNode, pause time.Duration) {
	d := pause/2 + time.Duration(c.rand.Int64N(int64(pause/2)))
	c.d.World.After(d, func() {
		n := r.node
		switch {
		case r.dropped:
		case n.Up && !n.Paused && !c.d.World.Net.IsCut(c.ID, n.ID) && !c.d.World.Net.IsCut(n.ID, c.ID):
			l := dial(c, n)
			r.link = l
			r.everConnected = true
			r.dialFailures = 0
			l.onLost = func() {
				if !r.dropped && r.link == l {
					c.forgetLink(r)
					c.stayConnected(r, route.RedialMin)
					c.redialIfIsolated()
				}
			}
			c.rerouteCalls()
		default:
			r.dialFailures++
			c.stayConnected(r, min(2*pause, route.RedialMax))
		}
	})
}
