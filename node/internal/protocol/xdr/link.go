// Package xdr schedules cross-datacenter replication (XDR). A link is the replication from this cluster to one remote
// cluster, and to ship a record is to send it over a link. A Core handles one link and one namespace on one node. It
// tracks the changed records, their destination nodes, the unacknowledged shipments, and the partitions that need a
// comparison with the remote cluster (anti-entropy) because their changes are unknown. Package xdrlink calls NextBatch, and
// does the reading and sending.
//
// # The path of a change
//
// When all replicas have a write, its master queues the record's digest (HandleWrite). It later reads the record and
// ships it to the master in the remote cluster, so several writes of one record may need only one shipment. The
// remote master acknowledges when all its replicas have the version.
//
// A shipped version keeps its timestamp and writer (txn/ship.go). All clusters order versions by timestamp, then
// cluster number, then writing node. A cluster stores and forwards a version only if it is later than the local one,
// so duplicates are harmless and no write circulates in a ring. For example:
//
//	cluster 1                            cluster 2
//	writes x = a at 10:00:05             writes x = b at 10:00:07
//	ships a ---------------------------> keeps b, and responds StatusExists
//	stores b, and responds StatusOK <--- ships b
//	does not ship b back
//
// # Lost changes
//
// The queue is in the master's memory, and has a limit. If the master of x in cluster 2 had crashed before shipping
// b, no queue would have that change. The two masters therefore also compare a partition's bucket hashes, and then
// the versions in the buckets that differ. They do so when the partition gets a new master, when the destination's
// view changes, when the queue overflows, and every hour. In the example, the new master finds that cluster 1 has an
// earlier version of x, and ships b.
//
// Invariant: a change stays queued until the remote cluster acknowledges it, or until its partition is scheduled for
// a comparison. A lost shipment is therefore always found again.
//
// A Core is not safe for concurrent use. Start reading at Core, then NextBatch (next.go) and
// compare.go.
package xdr

import (
	"cmp"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/planted"
	"headroom/node/record"
	"headroom/node/wire"
)

const (
	// DefaultMaxChanges is the default limit for queued changes, which then take 38 MB. If a change does not
	// fit, its partition is compared instead. At 5,000 writes per second, the limit covers an outage
	// of 50 s.
	DefaultMaxChanges = 1 << 18
	// maxFramesInFlight limits the unacknowledged frames of records per remote node. With a round
	// trip of 50 ms, 8 frames of 256 records allow 40,000 records per second.
	maxFramesInFlight = 8
	// maxComparisons limits the partitions that are compared concurrently. With a round trip of
	// 50 ms, comparing 4096 small partitions takes 7 s, and large ones at most 2.6 million records per second.
	maxComparisons = 32
	// After a rejection, a partition is retried with exponential backoff from minRetryDelay to maxRetryDelay.
	minRetryDelay = 10 * time.Millisecond
	maxRetryDelay = time.Second
	// writeInFlightDelay is how long a partition waits after one of its records was read during a write. It is
	// about the duration of a write.
	writeInFlightDelay = time.Millisecond
	// responseTimeout is how long a request may go without a response before it counts as lost. The
	// remote node responds to a write within 2 s.
	responseTimeout = 15 * time.Second
	// ComparisonPeriod is the period in which the routine background comparison covers all partitions.
	ComparisonPeriod          = time.Hour
	routineComparisonInterval = ComparisonPeriod / cluster.Partitions
)

// partitionState is the replication state of one partition.
type partitionState struct {
	routeVersion         uint64          // changes whenever this node starts or stops serving the partition; see UpdateRoutes
	isMaster             bool            // this node is the partition's master
	stoppedServingAt     cluster.Instant // when UpdateRoutes last found that this node had stopped serving it
	remoteMaster         cluster.NodeID  // the master in the remote cluster; zero if unknown
	queueHead, queueTail *pendingChange  // the queue of changes, oldest first; nil if it is empty
	// oldestMissingChangeAt is the time of the oldest change that a pending comparison may find. It is zero
	// if no change is suspected to be missing.
	oldestMissingChangeAt cluster.Instant
	comparing             bool // a comparison is in progress
	backingOff            bool // nothing may be sent before retryAt
	retryAt               cluster.Instant
	backoffCount          uint8 // consecutive backoffs; each doubles the delay
}

// pendingChange is a record whose current version the remote cluster may lack.
type pendingChange struct {
	digest            record.Digest
	inFlight          bool            // NextBatch has returned the change; otherwise it is in its partition's queue
	requestedByRemote bool            // a comparison found the record missing, so it is shipped even if it came from there
	needsSnapshot     bool            // a write was in flight when the record was read; see HandleWrite
	oldestWriteAt     cluster.Instant // the time of the oldest unacknowledged write
	changedAgainAt    cluster.Instant // the time of the first write while inFlight; zero if there was none
	next              *pendingChange  // the next change in the queue
	snapshot          *snapshot       // a copy of the record from between two writes, or nil
}

// request is a message to the remote cluster that awaits its response. It is either a shipment of
// records or one step of a comparison.
type request struct {
	to             cluster.NodeID
	node           *remoteNode // the node whose framesInFlight counts this request, or nil
	sentAt         cluster.Instant
	shippedItems   []Item
	oldestChangeAt cluster.Instant // the time of the oldest change in shippedItems
	offeredDigests []record.Digest // the records whose versions a comparison has offered
	comparison     *Comparison     // nil for a shipment
}

// Core schedules the replication of one namespace over one link. See the package comment.
type Core struct {
	maxChanges     int  // the maximum size of the changes map
	remoteDeclines bool // the remote cluster declines the namespace; see SetDeclined
	partitions     [cluster.Partitions]partitionState

	changes          map[record.Digest]*pendingChange // all changes, queued or in flight
	queuedSet        QueuedSet
	snapshotCount    int          // the number of changes that have a snapshot
	snapshotBytes    int          // the total size of their bodies
	queuedChanges    int          // the number of queued changes
	queuedPartitions partitionSet // the partitions whose queue may be non-empty
	lastPartition    int          // the partition that NextBatch last took changes from
	meanRecordBytes  int          // the moving average of the shipped bytes per record
	pacer            pacer
	windowFull       bool // the last NextBatch hit the limit of frames in flight; see IsWindowFull

	remoteView    cluster.ViewKey
	nodes         map[cluster.NodeID]*remoteNode
	requests      map[uint64]*request // the requests that await a response, by ID
	lastRequestID uint64              // the last request ID that was assigned

	comparisonsDue       partitionSet    // the partitions scheduled for a comparison; this node serves all of them
	comparisonsDueCount  int             // the size of comparisonsDue
	activeComparisons    int             // the number of comparisons in progress
	readyComparisons     []*Comparison   // the comparisons that are ready to send their next request
	nextRoutineCompareAt cluster.Instant // when the next routine comparison is due
	nextRoutinePartition int             // the partition of the next routine comparison

	counts Counts
}

// remoteNode is a connected node of the remote cluster.
type remoteNode struct {
	framesInFlight int             // unacknowledged frames of records
	retryAt        cluster.Instant // nothing is sent before this time; see SendFailed
}

// Counts holds the cumulative counters of a Core.
type Counts struct {
	Shipped, Acknowledged                   uint64 // records sent, and records that the remote cluster has acknowledged
	Bytes                                   uint64 // bytes sent
	AlreadyPresent                          uint64 // confirmed records of which the remote cluster had the same or a later version
	Rejected                                uint64 // records that the remote cluster rejected, and that are sent again
	RejectedClockAhead                      uint64 // the Rejected records that were rejected because this cluster's clock is ahead
	RejectedNoSpace                         uint64 // the Rejected records that were rejected for lack of space
	RejectedPermanently                     uint64 // records rejected permanently
	PartitionsCompared, PartitionsDiffering uint64 // partitions compared, and those in which the remote cluster lacked records
	Overflowed                              uint64 // changes that did not fit into the queue
}

// New returns a Core that queues up to capacity changes; zero means DefaultMaxChanges. The Core ships nothing
// until this node serves partitions (UpdateRoutes) and the remote masters are known (SetRemoteMasters).
func New(capacity int, m QueuedSet) *Core {
	return &Core{
		maxChanges: cmp.Or(capacity, DefaultMaxChanges),
		queuedSet:  m,
		changes:    map[record.Digest]*pendingChange{},
		nodes:      map[cluster.NodeID]*remoteNode{},
		requests:   map[uint64]*request{},
	}
}

// QueuedSet is a set of records for which the caller may skip HandleWrite. A record is in the set while its change is
// queued and has not been read for shipping, so the shipment will include any further write. An implementation may
// forget records.
type QueuedSet interface {
	Set(d *record.Digest)
	Clear(d *record.Digest)
}

// HandleWrite records that a write of the record has just completed on all replicas. fromRemote means that
// the version came from the remote cluster, which therefore has it.
//
// If take is true, the caller must pass the record to StoreSnapshot before its next write begins. That
// happens if the record is hot, which means that a write was in flight when it was read for shipping.
// wake is true if the queues were empty.
func (c *Core) HandleWrite(now cluster.Instant, d *record.Digest, fromRemote bool) (take, wake bool) {
	k := c.changes[*d]
	switch {
	case c.remoteDeclines, k == nil && fromRemote:
		return false, false
	case k == nil:
		return false, c.addChange(&pendingChange{digest: *d, oldestWriteAt: now})
	case k.inFlight && k.changedAgainAt == 0: // the shipment may lack this write, so RecordOutcome queues the record again
		k.changedAgainAt = now
	}

	hadSnapshot := c.dropSnapshot(k) // this write has made the snapshot stale
	take = k.needsSnapshot || hadSnapshot
	if !k.inFlight && !take {
		c.queuedSet.Set(&k.digest) // QueuedSet may have forgotten the record
	}
	return take, false
}

// StoreSnapshot keeps at most maxSnapshots records in memory, and adds none once their bodies have maxSnapshotBytes.
const (
	maxSnapshots     = 64
	maxSnapshotBytes = 64 << 20
)

// snapshot is a copy of a hot record, read between two of its writes.
type snapshot struct {
	wire.Shipment
	routeVersion uint64 // the routeVersion of the record's partition when the record was read
}

// StoreSnapshot keeps a snapshot of a hot record until it is sent. route is its partition's current route version; see
// UpdateRoutes.
func (c *Core) StoreSnapshot(s wire.Shipment, route uint64) {
	if k := c.changes[s.Digest]; k != nil && c.snapshotCount < maxSnapshots && c.snapshotBytes < maxSnapshotBytes {
		c.dropSnapshot(k)
		k.needsSnapshot = false
		k.snapshot = &snapshot{s, route}
		c.snapshotCount++
		c.snapshotBytes += len(s.Body)
		c.queuedSet.Clear(&k.digest) // the next write must reach HandleWrite, to invalidate the snapshot
	}
}

// Snapshot returns the snapshot of a record, if there is one and its partition's route version (see UpdateRoutes) is
// unchanged. The snapshot is kept until RecordSent, because it may not fit into the current frame.
func (c *Core) Snapshot(d *record.Digest, route uint64) (s wire.Shipment, ok bool) {
	k := c.changes[*d]
	if k == nil || k.snapshot == nil || k.snapshot.routeVersion != route {
		return s, false
	}
	return k.snapshot.Shipment, true
}

// dropSnapshot discards the snapshot of k, and reports whether there was one.
func (c *Core) dropSnapshot(k *pendingChange) (had bool) {
	if k.snapshot == nil {
		return false
	}
	c.snapshotBytes -= len(k.snapshot.Body)
	k.snapshot = nil
	c.snapshotCount--
	return true
}

// addChange adds k to c.changes and to its partition's queue. The record must not be in c.changes yet. addChange reports
// whether k is the only queued change. If c.changes is full, it schedules a comparison of the partition instead.
func (c *Core) addChange(k *pendingChange) (first bool) {
	if c.remoteDeclines {
		return false
	}
	if len(c.changes) >= c.maxChanges {
		c.counts.Overflowed++
		if !planted.Is(planted.LinkOverflowForgotten) {
			c.scheduleComparison(k.digest.Partition(), k.oldestWriteAt)
		}
		return false
	}
	c.changes[k.digest] = k
	c.enqueue(k, k.requestedByRemote)
	return c.queuedChanges == 1
}

// enqueue appends a change to its partition's queue. If mayBeOld is true, it inserts the change
// before newer ones instead, so that the oldest change stays at the head.
func (c *Core) enqueue(k *pendingChange, mayBeOld bool) {
	pid := k.digest.Partition()
	p := &c.partitions[pid]
	k.inFlight = false
	k.changedAgainAt = 0
	k.next = nil

	switch {
	case p.queueHead == nil:
		p.queueHead, p.queueTail = k, k
		c.queuedPartitions.add(pid)
	case mayBeOld && k.oldestWriteAt < p.queueTail.oldestWriteAt:
		at := &p.queueHead
		// Bound the search; at most one frame of changes is requeued at once.
		for i := 0; (*at).oldestWriteAt < k.oldestWriteAt && i < wire.MaxShipRecords; i++ {
			at = &(*at).next
		}
		k.next, *at = *at, k
	default:
		p.queueTail.next = k
		p.queueTail = k
	}

	c.queuedChanges++
	if !k.needsSnapshot && k.snapshot == nil {
		c.queuedSet.Set(&k.digest)
	}
}

// removeChange stops tracking a change. It does not unlink the change from its queue.
func (c *Core) removeChange(k *pendingChange) {
	c.dropSnapshot(k)
	c.queuedSet.Clear(&k.digest)
	delete(c.changes, k.digest)
	if len(c.changes) == 0 && c.counts.Overflowed > 0 { // replace the map to free its memory, because Go maps never shrink
		c.changes = map[record.Digest]*pendingChange{}
	}
}

// Outcome is the result of trying to ship a record that NextBatch has returned.
type Outcome uint8

// These are the values of Outcome.
const (
	Done          Outcome = iota // the remote cluster has the record, or does not need it
	Resend                       // the record must be sent again
	WriteInFlight                // a write of the record was in flight when it was read
	Blocked                      // the record's partition cannot be shipped at the moment
	TooLarge                     // the remote cluster cannot store the record until it is upgraded
)

// RecordOutcome records the outcome for an item of a Batch. It must be called at most once per item.
func (c *Core) RecordOutcome(now cluster.Instant, it *Item, o Outcome) {
	k := it.change
	changed := k.changedAgainAt
	if planted.Is(planted.LinkChangeForgotten) {
		changed = 0
	}

	isUpToDate := o == Done && changed == 0
	if c.remoteDeclines || isUpToDate {
		c.removeChange(k)
		return
	}

	p := &c.partitions[k.digest.Partition()]
	switch {
	case o == Done: // only the writes since the shipment are still pending
		k.oldestWriteAt = changed
		k.requestedByRemote = false
	case o == TooLarge: // the same counts as when an upgraded node rejects the record for its cluster
		c.countResponse(wire.StatusStopWrites)
		c.backOff(now, p)
	case o == Blocked:
		c.backOff(now, p)
	case o == WriteInFlight && !p.backingOff:
		p.backingOff = true
		p.retryAt = now.Add(writeInFlightDelay)
	}

	k.needsSnapshot = k.needsSnapshot || o == WriteInFlight
	c.enqueue(k, o != Done)
}

// backOff pauses the shipping of a partition for an exponentially growing delay. It does nothing while an earlier
// delay is still running.
func (c *Core) backOff(now cluster.Instant, p *partitionState) {
	if !p.backingOff || now >= p.retryAt {
		// Ten doublings already exceed maxRetryDelay. Limiting them keeps the shift from overflowing.
		p.backingOff, p.retryAt = true, now.Add(min(minRetryDelay<<min(p.backoffCount, 10), maxRetryDelay))
		p.backoffCount++
	}
}

// UpdateRoutes updates which partitions this node serves. For each partition, route returns the route version: a
// number that changes whenever the node starts or stops serving it, and that is odd while the node serves it. Call
// UpdateRoutes after each change, and once per second.
//
// A partition is compared whenever this node starts to serve it. The node cannot know which changes
// the previous master had not shipped, or which records a merge has added.
func (c *Core) UpdateRoutes(now cluster.Instant, route func(pid int) uint64) {
	for pid := range c.partitions {
		p := &c.partitions[pid]
		r := route(pid)
		if r == p.routeVersion {
			if !p.isMaster && p.queueHead != nil && now.Sub(p.stoppedServingAt) > unservedQueueRetention {
				c.dropQueue(pid)
			}
			continue
		}

		p.routeVersion = r
		p.isMaster = r&1 == 1
		if !p.isMaster {
			p.stoppedServingAt = now
			p.oldestMissingChangeAt = 0
			c.unscheduleComparison(pid)
		} else if !planted.Is(planted.LinkMasterNotCompared) {
			c.scheduleComparison(pid, now)
		}
	}
}

// Tick does the periodic work: it schedules the routine comparisons, one partition at a time, and
// expires the requests that have no response. Call it at least every routineComparisonInterval.
func (c *Core) Tick(now cluster.Instant) {
	if !c.remoteView.IsZero() && now >= c.nextRoutineCompareAt {
		c.nextRoutineCompareAt = max(c.nextRoutineCompareAt.Add(routineComparisonInterval), now)
		c.scheduleComparison(c.nextRoutinePartition, 0)
		c.nextRoutinePartition = (c.nextRoutinePartition + 1) % cluster.Partitions
	}
	c.expireRequests(now)
}

// unservedQueueRetention is how long the queue of a partition is kept after this node stops serving it. The
// delay preserves the queues across a View change, during which the node serves no partition.
const unservedQueueRetention = 3 * time.Second

// dropQueue discards the queued changes of a partition. A later comparison finds them again.
func (c *Core) dropQueue(pid int) {
	p := &c.partitions[pid]
	for k := p.queueHead; k != nil; k = k.next {
		c.removeChange(k)
		c.queuedChanges--
	}
	p.queueHead, p.queueTail = nil, nil
}

// SetDeclined sets whether the remote cluster declines the namespace. While it does, no changes are
// tracked. When it accepts the namespace again, all partitions are compared.
func (c *Core) SetDeclined(now cluster.Instant, declined bool) {
	if c.remoteDeclines == declined {
		return
	}
	c.remoteDeclines = declined
	for pid := range c.partitions {
		if declined {
			c.dropQueue(pid)
			c.partitions[pid].oldestMissingChangeAt = 0
			c.unscheduleComparison(pid)
		} else {
			c.scheduleComparison(pid, now)
		}
	}
}

// SetRemoteMasters sets the remote cluster's View and the master of each partition there; zero means none. A
// new View schedules a comparison of all partitions, because the View change may have lost writes.
func (c *Core) SetRemoteMasters(now cluster.Instant, view cluster.ViewKey, master func(pid int) cluster.NodeID) {
	viewChanged := view != c.remoteView && (c.remoteView.IsZero() || !planted.Is(planted.LinkRemoteViewIgnored))
	if c.remoteView.IsZero() {
		c.nextRoutineCompareAt = now.Add(routineComparisonInterval)
	}
	c.remoteView = view

	for pid := range c.partitions {
		p := &c.partitions[pid]
		m := master(pid)
		if m != p.remoteMaster { // the backoff applied to the previous master
			p.remoteMaster = m
			p.backingOff = false
			p.backoffCount = 0
		}
		if viewChanged {
			c.scheduleComparison(pid, now)
		}
	}
}

// NodeConnected records that a node of the remote cluster is connected.
func (c *Core) NodeConnected(n cluster.NodeID) {
	if c.nodes[n] == nil {
		c.nodes[n] = &remoteNode{}
	}
}

// NodeDisconnected records that the connection to a node is lost. The requests in flight to it count as lost.
func (c *Core) NodeDisconnected(now cluster.Instant, n cluster.NodeID) {
	delete(c.nodes, n)
	for _, id := range c.requestIDs() {
		if c.requests[id].to == n {
			c.RequestLost(now, id)
		}
	}
}

// Busy reports whether a change or a comparison is waiting, and at least one remote node is connected.
func (c *Core) Busy() bool {
	return len(c.nodes) > 0 && (c.queuedChanges > 0 || c.comparisonsDueCount > 0 || len(c.readyComparisons) > 0)
}

// State describes the progress of a Core.
type State struct {
	Counts
	Queued, InFlight int           // records that are queued, and records in flight
	PartitionsBehind int           // partitions that need a comparison because changes may be missing
	Lag              time.Duration // the age of the oldest change that the remote cluster may lack, or zero
}

// State returns the Core's current progress.
func (c *Core) State(now cluster.Instant) State {
	s := State{Counts: c.counts, Queued: c.queuedChanges, InFlight: len(c.changes) - c.queuedChanges}

	// The lag is the age of the oldest change that awaits a comparison, is queued, or is in flight.
	oldest := now
	for pid := range c.partitions {
		p := &c.partitions[pid]
		if !p.isMaster {
			continue
		}
		if p.oldestMissingChangeAt != 0 {
			s.PartitionsBehind++
			oldest = min(oldest, p.oldestMissingChangeAt)
		}
		if p.queueHead != nil {
			oldest = min(oldest, p.queueHead.oldestWriteAt)
		}
	}
	for _, r := range c.requests {
		if len(r.shippedItems) > 0 {
			oldest = min(oldest, r.oldestChangeAt)
		}
	}

	s.Lag = now.Sub(oldest)
	return s
}
