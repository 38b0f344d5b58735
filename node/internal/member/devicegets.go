package member

import (
	"slices"
	"sync"

	"headroom/node/cluster"
	"headroom/node/internal/member/framing"
	"headroom/node/internal/protocol/txn"
	"headroom/node/record"
	"headroom/node/wire"
)

// DeviceGet implements Fetch for a get request whose record is on a device. A Host that reads the record from the
// device itself calls Begin, SetRecord and Done instead of Read and Done.
type DeviceGet struct {
	namespace   *Namespace
	request     txn.Request
	read        optimisticRead
	reply       wire.Reply // kept in the struct to save an allocation
	readStarted bool
	isTimed     bool // deviceState.readTimer times this read
	gate        *gate
	queuedAt    cluster.Instant

	// If master is not zero, the get reads this node's replica, and waits in the forwardTable; see tryOwnDevice.
	master    cluster.NodeID
	forwardID uint32
}

// deviceGetPool is the pool to which DoneBuffered returns DeviceGets.
var deviceGetPool = sync.Pool{New: func() any { return new(DeviceGet) }}

// needsDeviceGet reports whether the get q must go to submitDeviceGet.
func (ns *Namespace) needsDeviceGet(q *txn.Request) bool {
	if !ns.readsFromDevice {
		return false
	}
	_, isIndexRead := q.ReadIndex(ns.Truncation, ns.store)
	return !isIndexRead && ns.store.NeedsDeviceRead(&q.Digest)
}

// submitDeviceGet submits a get to the device's readers, so that the connection's other requests do not
// wait for the device. q.Deadline must be set. Writes that need the record fetch it themselves.
func (ns *Namespace) submitDeviceGet(q *txn.Request) {
	if !ns.newDeviceGet(q).submit() {
		ns.n.reply(q.From, ns.n.overloaded(wire.QueueDeviceReads))
	}
}

func (ns *Namespace) newDeviceGet(q *txn.Request) *DeviceGet {
	g := deviceGetPool.Get().(*DeviceGet)
	g.namespace = ns
	g.request = *q
	g.request.Body = slices.Clone(q.Body)
	g.gate, g.queuedAt = ns.gates.readsOf(g.Partition()), ns.n.host.Now()
	return g
}

// submit reports whether the device has accepted the get. The caller must not use g afterwards.
func (g *DeviceGet) submit() bool {
	ns, reads := g.namespace, g.gate
	ok := (g.request.IsAdmitted || reads.admit()) && ns.n.host.Fetch(ns, g)
	if ok {
		reads.waiting.Add(1)
	}
	return ok
}

// Partition implements Fetch.
func (g *DeviceGet) Partition() int { return g.request.Digest.Partition() }

// IsBulk implements Fetch.
func (g *DeviceGet) IsBulk() bool { return false }

// Digest returns the digest of the record.
func (g *DeviceGet) Digest() *record.Digest { return &g.request.Digest }

// Conn returns the connection that the get came on, or nil if it is part of a batch or local.
func (g *DeviceGet) Conn() framing.Conn {
	c, _ := g.request.From.Conn.(framing.Conn)
	return c
}

// Begin reports whether the caller should read the record. If not, the get has been served or
// passed to the transaction core.
func (g *DeviceGet) Begin() bool {
	n := g.namespace.n
	now := n.host.Now()
	if stages := g.request.From.StageTimes; stages != nil {
		stages.Started = now
	}

	if g.master != 0 {
		g.read.namespace, g.readStarted = g.namespace, true
		return true
	}
	if now >= g.request.Deadline {
		g.gate.leave(now.Sub(g.queuedAt))
		n.overdueRequests.Add(1)
		n.reply(g.request.From, &wire.Reply{Status: wire.StatusTimeout})
		return false
	}

	g.read, g.readStarted = g.namespace.beginGet(&g.request)
	g.read.recordBarrierTerm()
	if !g.readStarted {
		g.gate.waiting.Add(-1)
		g.namespace.runRequest(&g.request)
	}
	g.isTimed = g.readStarted && g.namespace.devices.readTimer.begin(now)
	return g.readStarted
}

// SetRecord supplies the record that was read. body must stay valid until Done returns.
func (g *DeviceGet) SetRecord(m record.Meta, body []byte, ok bool) {
	g.read.meta = m
	g.read.body = body
	g.read.found = ok
}

// Read implements Fetch.
func (g *DeviceGet) Read() {
	if g.Begin() {
		g.SetRecord(g.namespace.store.GetCached(&g.request.Digest, nil))
	}
}

// Done implements Fetch. It sends the response.
func (g *DeviceGet) Done() {
	if r, ok := g.result(); ok {
		g.namespace.n.reply(g.request.From, &r)
	}
}

// DoneBuffered is like Done, but may leave the response in the send buffer of a connection, so that many
// responses share one write. It returns that connection, which the caller must flush, or nil. The caller must
// not use g afterwards.
func (g *DeviceGet) DoneBuffered() (c framing.Conn) {
	n, to := g.namespace.n, &g.request.From
	var ok bool
	if g.reply, ok = g.result(); ok {
		c = g.Conn()
		if c == nil {
			n.reply(*to, &g.reply)
		} else {
			c.ReplyBuffered(n.replyFrame(to.ID, to.StageTimes, g.reply.Status, &g.reply))
			n.reserveResponseBytes(c, -to.ReservedBytes)
		}
	}
	*g = DeviceGet{}
	deviceGetPool.Put(g)
	return c
}

// result returns the response to the get, unless the get was served already, has to start over, or waits for the read barrier.
func (g *DeviceGet) result() (r wire.Reply, ok bool) {
	if !g.readStarted {
		return r, false
	}
	ns, now := g.namespace, g.namespace.n.Now()
	g.gate.leave(now.Mono.Sub(g.queuedAt))
	if g.isTimed {
		ns.devices.readTimer.end(now.Mono)
	}
	if g.master != 0 {
		if _, isWaiting := ns.n.forwards.take(g.forwardID); isWaiting {
			g.read.body = slices.Clone(g.read.body)
			ns.confirmWithMaster(now.Mono, g.master, &g.request, &g.read, g.read.replyTo(&g.request, now))
		}
		return r, false
	}
	if !ns.isReadValid(&g.read, &g.request.Digest, now) {
		ns.runRequest(&g.request)
		return r, false
	}
	if stages := g.request.From.StageTimes; stages != nil {
		stages.ExecutionStarted, stages.StorageDone = stages.Started, now.Mono
	}
	ns.Stats.FastReads.Add(uint32(g.Partition()), 1)
	if g.request.IsUse(g.request.Kind) {
		g.read.markUsed(&g.request.Digest)
	}

	r = g.read.replyTo(&g.request, now)
	if g.read.mustWait(&g.request.Digest) {
		written := txn.Writes{Partition: g.Partition(), LogPosition: ns.logPositionOf(g.Partition())}
		ns.replyWhenViewConfirmed(g.read.barrierTerm, &txn.Reply{To: g.request.From, Reply: r, Awaits: written})
		return r, false
	}
	return r, true
}
