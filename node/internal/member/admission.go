package member

import (
	"cmp"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/protocol/overload"
	"headroom/node/internal/protocol/txn"
	"headroom/node/wire"
)

// This file applies package overload to the queues that many goroutines share. The queue of a connection's input is in
// deadlines.go, and that of a record in package txn.

// gate is an overload.Limit that is safe for concurrent use. Requests only count, and SweepRequests adjusts the limit.
type gate struct {
	isLimited atomic.Bool
	space     atomic.Int64 // how many more requests the limit admits
	wasFull   atomic.Bool  // a request has been kept out since the last update

	waiting                atomic.Int64
	done, rejected         atomic.Int64 // these and the latencies are the next overload.Sample
	minLatency, sumLatency atomic.Int64

	limit overload.Limit // only update uses it
	delay atomic.Int64   // the last overload.Limit.Delay, or zero if the queue is idle

	avoidUntil atomic.Int64 // a cluster.Instant; see allowsDetour
}

// admit reports whether a request may join the queue.
func (g *gate) admit() bool {
	if !g.isLimited.Load() {
		return true
	}
	if g.space.Load() <= 0 {
		g.wasFull.Store(true)
		return false
	}
	g.space.Add(-1)
	return true
}

// record records that a request has left the queue.
func (g *gate) record(latency time.Duration) {
	if g.done.Add(1) == 1 || int64(latency) < g.minLatency.Load() {
		g.minLatency.Store(int64(latency))
	}
	g.sumLatency.Add(int64(latency))
	if g.isLimited.Load() {
		g.space.Add(1)
	}
}

// leave is record for a request that was counted in g.waiting.
func (g *gate) leave(latency time.Duration) {
	g.waiting.Add(-1)
	g.record(latency)
}

// update adjusts the limit, and reports whether the queue is in use. Calls must not overlap.
func (g *gate) update(now cluster.Instant) (busy bool) {
	s := overload.Sample{
		MinLatency: time.Duration(g.minLatency.Load()),
		Done:       int(g.done.Swap(0)),
		Rejected:   int(g.rejected.Swap(0)),
		SumLatency: time.Duration(g.sumLatency.Swap(0)),
		Waiting:    int(g.waiting.Load()),
	}
	if g.wasFull.Swap(false) {
		g.limit.Admits(now, math.MaxInt) // keeps the limit in force
	}
	g.limit.Update(now, s)

	limit := g.limit.Max()
	g.space.Store(int64(limit - s.Waiting))
	g.isLimited.Store(limit > 0)

	busy = limit > 0 || s.Waiting > 0
	g.delay.Store(0)
	if busy {
		g.delay.Store(int64(g.limit.Delay()))
	}
	return busy
}

// peerGates are the queues of the requests that wait for another node.
type peerGates struct {
	node            cluster.NodeID
	replica, master gate

	// Only SweepRequests uses these.
	awaitedAcks int
	longestWait time.Duration
	ackRate     float64         // the acknowledgements per second in about the last overload.RateWindow
	isInTime    bool            // the replica has neither a long delay nor a limit
	normalRate  float64         // ackRate when the replica was last in time
	keptUpAt    cluster.Instant // when the replica was last in time, or not far slower than expected
}

const (
	// A replica is slow if its throughput is below the expected one by slowReplicaFactor. A surge of load can have that effect
	// for surgeTime, until the limits apply.
	slowReplicaFactor = 4
	surgeTime         = 1500 * time.Millisecond
	// With large records, as few as minFlowingQueue writes are a long queue.
	minFlowingQueue = 3
)

func (g *peerGates) hasLongQueue() bool {
	isFlowing := g.awaitedAcks >= minFlowingQueue && g.ackRate > 1
	return g.replica.isLimited.Load() || g.awaitedAcks >= overload.MinQueueLength || isFlowing
}

// admission holds the gates for the other nodes, and counts the rejections of all queues.
type admission struct {
	gatesByPeer sync.Map        // a *peerGates for each cluster.NodeID
	peers       []*peerGates    // those of the members; only SweepRequests uses it
	updatedAt   cluster.Instant // when updatePeerGates last ran
	loadedUntil cluster.Instant // surgeTime after a replica last had a long queue

	rejections      [wire.NumQueues]atomic.Uint64
	refusingClients atomic.Uint64 // the requests with wire.FlagsRefusing
	wasQueueing     atomic.Bool   // requests have been delayed or rejected since the last progress report
}

// recordClientState records the wire.FlagsOfClientState of a request, which are not zero.
func (a *admission) recordClientState(flags uint8) {
	a.wasQueueing.Store(true)
	if flags == wire.FlagsRefusing {
		a.refusingClients.Add(1)
	}
}

func (a *admission) gatesOf(peer cluster.NodeID) *peerGates {
	g, ok := a.gatesByPeer.Load(peer)
	if !ok {
		g, _ = a.gatesByPeer.LoadOrStore(peer, &peerGates{node: peer})
	}
	return g.(*peerGates)
}

// overloaded counts a rejection, and returns its reply.
func (a *admission) overloaded(q wire.Queue) *wire.Reply {
	a.rejections[q].Add(1)
	if q != wire.QueueRecord {
		a.wasQueueing.Store(true)
	}
	return new(wire.Overloaded(q))
}

// countAwaitedAck counts a write that waits for a replica, for the next call of updatePeerGates.
func (a *admission) countAwaitedAck(replica cluster.NodeID, waited time.Duration) {
	g := a.gatesOf(replica)
	g.awaitedAcks++
	g.longestWait = max(g.longestWait, waited)
}

// updatePeerGates adjusts the limits for the members of v, and returns the result of ackDelays.
func (a *admission) updatePeerGates(now cluster.Instant, v *cluster.View) map[cluster.NodeID]time.Duration {
	elapsed := now.Sub(a.updatedAt)
	a.updatedAt = now

	a.peers = a.peers[:0]
	for peer, value := range a.gatesByPeer.Range {
		g := value.(*peerGates)
		if v.Index(g.node) < 0 {
			a.gatesByPeer.Delete(peer)
			continue
		}
		a.peers = append(a.peers, g)

		g.ackRate = overload.MovingRate(g.ackRate, int(g.replica.done.Load()), elapsed, overload.RateWindow)
		g.replica.waiting.Store(int64(g.awaitedAcks))
		g.replica.update(now)
		g.master.update(now)
		g.isInTime = g.longestWait < overload.Target && !g.replica.isLimited.Load()
		if g.isInTime {
			g.normalRate = g.ackRate
		}
	}

	delays := a.ackDelays(now)
	for _, g := range a.peers {
		g.awaitedAcks, g.longestWait = 0, 0
	}
	return delays
}

// ackDelays returns the value for liveness.Measurements.AckDelays.
//
// Long queues are no evidence of a slow replica, because the load may have risen, and an exclusion would make that worse. The
// delay is then the time for which the replica has been far slower than expected, beyond surgeTime.
func (a *admission) ackDelays(now cluster.Instant) (delays map[cluster.NodeID]time.Duration) {
	if slices.ContainsFunc(a.peers, (*peerGates).hasLongQueue) {
		a.loadedUntil = now.Add(surgeTime)
	}

	for _, g := range a.peers {
		isFaster := func(other *peerGates) bool {
			return other.isInTime && max(other.ackRate, g.normalRate) > slowReplicaFactor*g.ackRate
		}
		if g.isInTime || !slices.ContainsFunc(a.peers, isFaster) || g.keptUpAt == 0 {
			g.keptUpAt = now
		}

		delay := g.longestWait
		if now < a.loadedUntil {
			delay = now.Sub(g.keptUpAt) - surgeTime
		}
		if delay >= minReportedAckDelay {
			if delays == nil {
				delays = map[cluster.NodeID]time.Duration{}
			}
			delays[g.node] = delay
		}
	}
	return delays
}

// deviceGates are the queues of a namespace's devices. They implement txn.Admission together with the gates of the peers.
type deviceGates struct {
	ns      *Namespace
	reads   []gate // by device
	syncs   gate   // the responses that wait for DurabilityGate
	buffers gate   // the writes that are parked until the write buffers have space

	zoneReads gate // the gets that wait for this node's replica; only its avoidUntil is used

	busyReadRate atomic.Int64 // the reads per second of the slowest device with a long queue, or zero

	// Only SweepRequests uses these.
	parkedWrites int
	longestWait  time.Duration
}

func (d *deviceGates) readsOf(pid int) *gate { return &d.reads[d.ns.store.DeviceSlotOf(pid)] }

// maxReadTime returns the longest time that a read can take without a queue in its device. An overloaded device is not slow, so if
// all devices with a long queue finish many reads, the time is that for overload.MinQueueLength of them.
func (d *deviceGates) maxReadTime() time.Duration {
	if rate := d.busyReadRate.Load(); rate > 0 {
		return overload.MinQueueLength * time.Second / time.Duration(rate)
	}
	return math.MaxInt64
}

func (d *deviceGates) AdmitToDevices() bool { return d.syncs.admit() }

func (d *deviceGates) AdmitToReplica(replica cluster.NodeID) bool {
	return d.ns.n.gatesOf(replica).replica.admit()
}

func (d *deviceGates) RecordAck(replica cluster.NodeID, s wire.Status, latency time.Duration) {
	switch g := &d.ns.n.gatesOf(replica).replica; s {
	case wire.StatusOK:
		g.record(latency)
	case wire.StatusBusy:
		g.rejected.Add(1)
	}
}

// MayAwaitStorage lets no write wait during an overload. The write buffers keep the device busy meanwhile.
func (d *deviceGates) MayAwaitStorage() bool {
	isLimited := d.buffers.isLimited.Load()
	d.buffers.wasFull.Store(isLimited)
	return !isLimited
}

// measure counts the requests that wait in a transaction core, for the next update.
func (d *deviceGates) measure(core *txn.Core, now cluster.Instant) {
	core.EachAwaitedAck(now, d.ns.n.countAwaitedAck)
	writes, wait := core.StorageQueue(now)
	d.parkedWrites += writes
	d.longestWait = max(d.longestWait, wait)
}

// update adjusts the limits, and reports whether a queue is in use.
func (d *deviceGates) update(now cluster.Instant) (busy bool) {
	// The parked writes leave all at once, so their wait is sampled instead.
	d.buffers.waiting.Store(int64(d.parkedWrites))
	d.buffers.record(d.longestWait)
	d.parkedWrites, d.longestWait = 0, 0

	busy = d.buffers.update(now)
	busy = d.syncs.update(now) || busy

	var slowest float64
	for i := range d.reads {
		g := &d.reads[i]
		busy = g.update(now) || busy
		if g.waiting.Load() >= overload.MinQueueLength {
			slowest = min(cmp.Or(slowest, math.Inf(1)), g.limit.Rate())
		}
	}
	d.busyReadRate.Store(int64(slowest))
	return busy
}

// takeQueueing reports whether clients have been delayed by a queue since the last call.
func (n *Node) takeQueueing() bool {
	delays := n.Load().Delays
	return n.wasQueueing.Swap(false) || slices.Max(delays[:]) > overload.QueueingDelay
}

// Load describes the queues of a node.
type Load struct {
	// Rejections counts the requests that each queue has rejected since the start.
	Rejections [wire.NumQueues]uint64
	// Refusing counts the requests whose clients were refusing other calls; see wire.FlagsRefusing.
	Refusing uint64
	// Delays has the longest current delay in each kind of queue. It is not measured for the input and for records.
	Delays [wire.NumQueues]time.Duration
}

// IsDelayed reports whether requests wait noticeably in q.
func (l *Load) IsDelayed(q wire.Queue) bool { return l.Delays[q] > overload.QueueingDelay }

// Load returns the state of the node's queues. It may be called from any goroutine.
func (n *Node) Load() (l Load) {
	l.Refusing = n.refusingClients.Load()
	for q := range l.Rejections {
		l.Rejections[q] = n.rejections[q].Load()
	}

	addDelay := func(q wire.Queue, g *gate) { l.Delays[q] = max(l.Delays[q], time.Duration(g.delay.Load())) }
	n.gatesByPeer.Range(func(_, g any) bool {
		addDelay(wire.QueueReplica, &g.(*peerGates).replica)
		addDelay(wire.QueueMaster, &g.(*peerGates).master)
		return true
	})
	for _, ns := range n.namespaces {
		addDelay(wire.QueueDeviceWrites, &ns.gates.syncs)
		addDelay(wire.QueueDeviceWrites, &ns.gates.buffers)
		for i := range ns.gates.reads {
			addDelay(wire.QueueDeviceReads, &ns.gates.reads[i])
		}
	}
	return l
}
