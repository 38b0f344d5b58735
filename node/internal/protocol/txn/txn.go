// Package txn executes record requests on a node. It handles reads and writes at the acting master,
// replication to the write set, conflict resolution on access, and requests in flight during a View or
// mastership change. It has no sockets or clocks, and accesses records through Store. The caller reports
// mastership changes with Commit, Drain, BecomeMaster and SetMaster.
//
// The write set of a partition is the set of members that receive its writes. Duplicates are diverged replicas that
// have not been merged yet, and to resolve a record is to query them for it. A request is parked while it waits for a
// View, a lease, a handover or a flush. A new master adopts the unacknowledged writes of the previous master.
//
// Invariant: a write succeeds only when every member of the write set of one View has applied it, or has a newer
// version. A request that cannot be decided yet is queued.
//
// A Core serves one shard of a namespace's partitions. It is not safe for concurrent use; the
// caller holds a lock per Core.
//
// # The path of a write
//
//	client                      master                                other replicas
//	  | put, view tag, deadline    |                                       |
//	  |--------------------------->| check mastership and lease            |
//	  |                            | wait for earlier writes to the record |
//	  |                            | assign a version, store the record    |
//	  |                            |----- record or change, view key ----->| same View? store it if newer
//	  |                            |<-------- stored ----------------------|
//	  |<------- ok ----------------| when all have replied in one View     |
//
// A version consists of the regime (the View's counter), a hybrid logical clock stamp and the master's ID, so
// versions are totally ordered. A write is stamped after the version that it replaces, the versions that its
// partition has removed, and all eviction cutoffs. A stamp from a clock that was ahead therefore blocks no later
// write.
//
// A replica rejects a write of an older View, and holds one of a newer View until it has committed that View. If the
// deadline passes after the master has stored the record, the write is in doubt. In an AP namespace, the master keeps
// replicating it for a minute, and then marks the partition for a comparison of its replicas.
//
// # Changes
//
// A write that has read a large record and altered little of it travels as a change: the version that it replaces (the base),
// and a delta from the base's body to the new one. The delta is computed on bytes, so every kind of request gets one, as does
// a group of writes. An EXPIRE on a record of 100 KiB runs like this:
//
//	master: has version 8, stores 9         replica A: has 8         replica B: has 5, and is being filled
//	  |-- 9 = 8, all bytes copied ------------>| reads 8, stores 9     |
//	  |-- 9 = 8, all bytes copied ------------------------------------>|
//	  |<-------------------------- stored -----|                       |
//	  |<-------------------------------------------- StatusNoBase -----|
//	  |-- 9, the whole record ---------------------------------------->| stores 9
//
// A replica on devices loads the base outside the Core's lock. It requests the whole record instead if its device is
// overloaded or the base is unreadable. The delta has a checksum of the result, so a replica stores the master's bytes or
// nothing, even if its base has the right version and other contents. The master keeps the whole record until the write ends.
// It sends that to a node of release 0.10, and after a View change, which gives the write a new version.
//
// # Why an acknowledged write survives
//
//  1. A partition has one acting master in a View, and that master runs one write per record at a time. Each
//     write gets a newer version than the one that it replaces.
//  2. A replica stores only whole records, and keeps the newest version. A change yields the same record as the
//     whole one, or has no effect. Messages may therefore be repeated or reordered, and the master resends one
//     that was rejected or lost with its connection.
//  3. A replica stores a write only in the View in which it was sent, and only until it freezes. A node freezes
//     before it reports its replicas for the next View. So no write of the old View changes a replica after its
//     report, and a master that was left out gets no further acknowledgement from the members of the next View.
//  4. Acknowledgements of different Views are never combined. After a View change, a write in flight gets a
//     version of the new View, and needs the whole new write set.
//  5. A master whose replica may be outdated queries the other replicas before it uses a record.
//  6. A read waits for its record's write in flight, which the loss of the master could still roll back.
//
// There are two exceptions. With Config.CommitMaster, the client gets its response before the replicas have the
// write. In an AP namespace, each side of a network partition has its own View and master, and the earlier of two
// conflicting writes is discarded (mergeVersion). strong.go describes strong-consistency namespaces.
//
// An AP namespace also relaxes rule 6 once it abandons a write (expireOp). Applied does not mean synced: see
// flush.go, and CommitToDevice in package member.
//
// # Reading order
//
//	HandleRequest      core.go     decides whether this node may execute the request now
//	runOp              op.go       queries the replicas that may have a newer version
//	execute            execute.go  computes the new record, and stores it on the master
//	storeGroup         group.go    includes the writes that wait for the same record
//	replicate          op.go       sends the record to the write set
//	Receive            receive.go  stores the record on a replica
//	handleChange       change.go   rebuilds the record first, if the message is a change
//	ReceiveReplicated  receive.go  collects the acknowledgements, and responds to the client
//	tickOp, rerunOp    view.go     handle lost messages, deadlines and View changes
package txn

import (
	"time"

	"headroom/node/cluster"
	"headroom/node/hlc"
	"headroom/node/internal/scratch"
	"headroom/node/lineage"
	"headroom/node/record"
	"headroom/node/wire"
)

// Limits of one Core. Work beyond a limit is rejected with a retryable status or postponed, so
// that nothing grows without bound.
const (
	// MaxQueuedPerRecord limits the requests that wait for one record while its replica does not respond. Otherwise
	// their delay limits them; see queueBehindWrite.
	MaxQueuedPerRecord = 4096
	// MaxParkedRequests limits the requests that wait for a View or a lease.
	MaxParkedRequests = 8192
	// maxUnparkedPerCall limits the parked requests that run in one call; see RunParkedRequests.
	maxUnparkedPerCall = 16
	// MaxWaitingBytes limits the bytes of the parked requests and, separately, of the held messages.
	// The largest record leaves 4 MiB for others. With 32 shards, that is under 800 MiB in total.
	MaxWaitingBytes = record.MaxSize + 4<<20
	// MaxHeldMessages limits the messages from a View that this node has not committed yet.
	MaxHeldMessages = 8192
	// MaxWaitingReads limits the reads that wait for writes in flight.
	MaxWaitingReads = 8192
	// MaxPeerQueries limits the queries and changes from other nodes that wait for a device. Further ones are
	// rejected. Their senders repeat a query, and replace a change by the whole record.
	MaxPeerQueries = 1024
	// maxOps is the number of operations in flight (see op) above which a Core sheds work: it abandons overdue writes
	// without waiting for inDoubtRetryPeriod, and does not start to reconcile further records.
	maxOps = 8192
	// maxLoadAttempts limits how often an op loads a record that changes during each load. The record is
	// then reported as unavailable.
	maxLoadAttempts = 8
)

// Retransmission of messages to other nodes.
const (
	// resendDelay is the delay before a message that was rejected or could not be sent is sent again.
	resendDelay = 50 * time.Millisecond
	// A message that a connection has accepted gets a response unless that connection ends, so a repeat would only lengthen
	// the queue in which it waits. A node of release 0.10 drops a response if its buffers are full, which is assumed
	// after lostResponseDelay.
	lostResponseDelay = 5 * time.Second
	// noSpaceBackoff is how long a replica counts as accepting no writes after it has rejected one. The write
	// is resent every resendDelay, and each rejection restarts this period.
	noSpaceBackoff = 4 * resendDelay
	// inDoubtRetryPeriod is how long after its deadline an AP namespace still resends an in-doubt write.
	// The write is then reported as a MissedWrite.
	inDoubtRetryPeriod = time.Minute
)

// Store is the part of the storage engine that a Core uses. See storage.Engine for the contracts.
type Store interface {
	// GetNonblocking never blocks. If the record must be read from a device, ready is false and only m and ok
	// are set; see Core.HandleLoadResult.
	GetNonblocking(d *record.Digest, dst []byte) (m record.Meta, body []byte, ok, ready bool)
	Meta(d *record.Digest) (record.Meta, bool)
	Put(d *record.Digest, m record.Meta, body []byte) error
	PutNewer(d *record.Digest, m record.Meta, body []byte) (applied bool, old record.Meta, existed bool, err error)
	// MaxBody returns the size of the largest body that Put accepts.
	MaxBody() int
}

// Config holds the parameters of New. Self, Namespace and Store are required.
type Config struct {
	Self           cluster.NodeID
	Namespace      uint8
	Shards         int // the number of Cores that share the partitions, round-robin; zero means 1
	Store          Store
	CommitMaster   bool          // acknowledge a write as soon as the master has stored it
	DefaultTTL     uint32        // in seconds, for requests without a TTL; zero means no expiry
	DefaultTimeout time.Duration // the timeout for requests without one; zero means 2 s
	Buffers        scratch.Pool  // lends the buffers for large records; may be nil
	Strong         bool          // the namespace has strong consistency; see strong.go
	ClusterNumber  uint8         // this cluster's number for XDR; zero if it has no links
	// OnDiscard, if not nil, is called for each version that has lost a conflict, possibly more than once.
	OnDiscard func(d record.Digest, v record.Version)
	// OnWriteInFlight, if not nil, reports the writes that are stored here but not yet replicated. It is called with +1
	// before a write of the record is stored, and with −1 when the loss of this node can no longer roll that write
	// back. In between, the Core delays reads of the record, and code that reads the store directly must do the same.
	// It is called with 0 after a write of a record that has no other replica. origin is the number of the cluster
	// that shipped the version, or zero for a local write.
	OnWriteInFlight func(d *record.Digest, by int32, origin uint8)
	// Truncations hides truncated records. If it is nil, no record is truncated.
	Truncations Truncations
	// Evictions describes the namespace's eviction. If it is nil, no record is evicted.
	Evictions Evictions
	// Flushes limits the age of unflushed writes. If it is nil, there is no limit.
	Flushes Flushes
	// MayDropSetOrKey reports whether the stored record may have a set name or a stored key that body lacks, so that a put
	// of body would lose it. It is required only for requests with FromGateway set.
	MayDropSetOrKey func(d *record.Digest, body record.Body) bool
	// MaxReapedStamp returns the greatest stamp of the versions that this node has removed from a partition
	// and that a replica may still hold. If it is nil, no version is ever removed.
	MaxReapedStamp func(pid int) hlc.Stamp
	// SafeMS returns a Unix time in milliseconds that has certainly passed, even if the node's clock is ahead. If
	// SafeMS is nil, ClockReading.WallMS is trusted instead.
	SafeMS func() int64
	// LogPosition, if not nil, returns a position in the store's log that covers all stored records of a partition. See Writes.
	LogPosition func(pid int) uint64
	// ReadsChanges reports whether a member's release knows wire.KindChange. If it is nil, all do.
	ReadsChanges func(member cluster.NodeID) bool
	// Admission protects the replicas and the devices from overload. If it is nil, they admit every write.
	Admission Admission
}

// Admission applies package overload to the queues that the Cores of a node share.
type Admission interface {
	// AdmitToDevices reports whether the devices can take another write soon.
	AdmitToDevices() bool
	// AdmitToReplica reports whether a replica can take another write or query soon.
	AdmitToReplica(replica cluster.NodeID) bool
	// RecordAck records a replica's response to a write or query, and the time since that was first sent.
	RecordAck(replica cluster.NodeID, s wire.Status, latency time.Duration)
	// MayAwaitStorage reports whether a write that the devices cannot take now may wait for them.
	MayAwaitStorage() bool
}

// These are the changes that Config.OnWriteInFlight reports in the number of a record's writes in flight.
const (
	WriteBegan           = 1
	WriteEnded           = -1
	WriteWithoutReplicas = 0 // the write began and ended at once
)

// localOrigin is the origin of a version that no other cluster has shipped.
const localOrigin = 0

// ClockReading is one reading of the caller's clocks.
type ClockReading struct {
	Mono        cluster.Instant // the monotonic time, for timers
	WallMS      int64           // Unix milliseconds, for record stamps and expiry
	LeaseExpiry cluster.Instant // the time until which this node may serve in its View
}

// HasLease reports whether the node held a lease at the time of the reading.
func (r ClockReading) HasLease() bool { return r.Mono < r.LeaseExpiry }

// UnixSeconds returns the wall-clock time in the unit of record.Meta.Expiry.
func (r ClockReading) UnixSeconds() uint32 { return uint32(r.WallMS / 1000) }

// RequestSource identifies the sender of a request, to which the reply goes. The Core passes it through.
type RequestSource struct {
	Conn       any
	ID         uint64
	StageTimes *StageTimes // nil unless the request is sampled
	// ReservedBytes is how many bytes the caller has set aside for the reply.
	ReservedBytes int
}

// Request is a request for a single record. Body may alias the caller's buffer, because the Core
// copies the bytes that it retains.
type Request struct {
	wire.Request
	Kind            wire.Kind
	From            RequestSource
	AnyReplica      bool            // a get that any complete replica may serve; package member implements that
	Forwarded       bool            // already forwarded once by another node
	IsAdmitted      bool            // no replica or device rejects the request for its delay; see wire.FlagsInsisting
	FromGateway     bool            // the rules for Aerospike clients apply; see gateway.go
	Deadline        cluster.Instant // if zero, the Core derives it from DeadlineMS or Config.DefaultTimeout
	ExpectedVersion record.Version  // if not zero, the write applies only to this version
	BackdatedStamp  hlc.Stamp       // if not zero, the write gets this stamp, unless the replaced version is later
	ShippedMeta     *record.Meta    // if not nil, the metadata of Body as another cluster shipped it; see ship.go

	queuedAt      cluster.Instant // when the request was queued for its record, or zero
	stalledAt     cluster.Instant // when the request was first parked for a device, or zero
	ownedByCore   bool            // this is the Core's own copy, including Body
	awaitsStorage bool            // the request is a write that was parked until a device catches up, or until eviction frees space
}

func (req *Request) isRead() bool { return req.Kind == wire.KindGet || req.Kind == wire.KindGetHeader }

// Reply is the response to a client's request.
type Reply struct {
	To    RequestSource
	Reply wire.Reply // Bins is valid until the next call of the Core
	// RevealsState means that the reply reveals the state of the store. The caller must check the lease again
	// before sending it. In a strong-consistency namespace, it must first confirm the View.
	RevealsState bool
	// Awaits covers the version that the reply depends on.
	Awaits Writes
}

// Writes are the writes of a partition up to a position in the store's log. A response that awaits them need not wait for
// the sync of later writes, or for other devices. The zero value stands for all writes so far.
type Writes struct {
	Partition   int
	LogPosition uint64
}

// Send is a message to another node. Kind determines which of the message fields is set. Its byte
// slices are valid until the next call of the Core.
type Send struct {
	To        cluster.NodeID
	Kind      wire.Kind
	ID        uint64
	Replicate wire.Replicate      // set for KindReplicate, KindChange and KindAdopt
	Resolve   wire.ResolveRequest // set for KindResolve
	// IsFallback means that a replica could not use a shorter form of the record, so the caller must not compress it.
	IsFallback bool
}

// PeerResponse is the response to another node's message. It is sent on the same stream.
type PeerResponse struct {
	To       RequestSource
	Kind     wire.Kind
	Status   wire.Status       // set for KindReplicated
	Resolved wire.ResolveReply // set for KindResolved
	Awaits   Writes            // the writes that must be durable before a write is acknowledged
}

// Forward passes a client's request to the master of its partition.
type Forward struct {
	To  cluster.NodeID
	Req *Request // valid until the next call of the Core
}

// Effects lists the work that the caller must do before its next call, in any order. The slices are reused.
type Effects struct {
	Replies           []Reply
	Sends             []Send
	PeerResponses     []PeerResponse
	Forwards          []Forward
	DrainedPartitions []int         // partitions whose last write in flight has ended after Drain
	ExecutedSamples   []*StageTimes // the sampled requests whose record was read or written during the call
	Loads             []LoadRequest // records to read from a device outside the Core's lock; see HandleLoadResult
	MissedWrites      []MissedWrite
	HasParkedToRun    bool // call RunParkedRequests, after other work has had its turn
}

// MissedWrite reports that the Core has stopped replicating a write of a partition. Node's replica counts
// as in sync, but may lack that write. If the affected replica is unknown, Node is this node.
type MissedWrite struct {
	Partition int
	Node      cluster.NodeID
}

// Stats holds the cumulative counters of a Core.
type Stats struct {
	FinishedWrites               uint64        // completed writes, excluding background work
	WriteTime                    time.Duration // the total time of the FinishedWrites, from the first step to the last acknowledgement
	Reads, Writes, ReplicaWrites uint64
	BackgroundWrites             uint64 // the Writes made by restores and by the node's own cleanup
	Updates, Deletes             uint64 // the Writes that are partial updates, and those that are deletes
	GroupedWrites                uint64 // the Writes that shared the op of an earlier write; see group.go
	AppliedChanges               uint64 // the changes from which this replica has rebuilt a record
	RejectedChanges              uint64 // the changes for which this replica has requested the whole record
	Parked                       uint64
	InDoubt                      uint64
	StopWritesRejections         uint64 // writes rejected because a replica has stopped writes
	AbandonedWrites              uint64 // in-doubt writes abandoned before all replicas had them; see MissedWrite
}

// Duplicate is an unmerged replica: it may hold records that the acting master lacks.
type Duplicate struct {
	Node     cluster.NodeID
	Lineages *lineage.ConflictDetector // determines which of its versions conflict with the master's; nil if none can
}

// Assignment is this node's role in one partition, in the View that is being committed.
type Assignment struct {
	Partition      int
	Master         cluster.NodeID   // the acting master; zero if the partition is unavailable
	WriteSet       []cluster.NodeID // the members other than the master that get every write; used by the master
	InWriteSet     bool             // this node is in the write set
	ReplicaDropped bool             // this node has dropped or declined its replica, so masters remove it from the write set
	// ReplicasToCompare lists the members of WriteSet that may hold a newer version than the master, written by
	// an earlier master. They are queried before the Duplicates.
	ReplicasToCompare []cluster.NodeID
	Duplicates        []Duplicate // the master queries these before it serves a record
}

// needsResolving reports whether the master must query other replicas before it uses a record.
func (a *Assignment) needsResolving() bool { return len(a.ReplicasToCompare)+len(a.Duplicates) > 0 }

// lineagesOf returns the Duplicate.Lineages of a node, or nil if it holds no duplicate.
func (a *Assignment) lineagesOf(n cluster.NodeID) *lineage.ConflictDetector {
	for _, d := range a.Duplicates {
		if d.Node == n {
			return d.Lineages
		}
	}
	return nil
}

// partitionState is the Core's state for one partition.
type partitionState struct {
	assigned bool // Assignment is valid
	draining bool // the partition is being handed over; see Drain
	Assignment
	opsInFlight int // the partition's operations that have not ended
	// reconciled holds records that are known to be equal on all in-sync replicas, while other
	// records may still differ. Only strong-consistency namespaces use it.
	reconciled map[record.Digest]bool
}
