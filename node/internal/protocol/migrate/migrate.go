// Package migrate rebalances partitions after a View change. One Core per namespace owns the states of this node's
// replicas. It reports them in a partition.Report at a freeze, and updates them from a partition.Plan at a commit.
// Package partition decides the placement. Replicas are Full, Subset or Leftover; see [lineage.State].
//
// A partition's acting master drives its migration. It merges the records of diverged replicas (duplicates), fills the
// assigned replicas by copying records to them, and hands the partition to the final master. The final master notifies
// all members, and then tells unassigned nodes to drop their replicas. Requests are idempotent, and are resent until
// they get a response. A View change cancels all migrations. The next Plan starts from the replica states, and bucket
// hashes identify the data that still has to move.
//
// # Example
//
// A partition has its replicas on A and B. Node C joins, and the new placement is C as the master, and A:
//
//	stage          master  A     B     C
//	commit         A       Full  Full  Subset  all three receive new writes
//	merging        A       Full  Full  Subset  skipped, because no replica has diverged
//	filling        A       Full  Full  Full    A has sent the records that C lacked
//	draining       A       Full  Full  Full    A finishes the writes in flight, and queues new ones
//	handing over   C       Full  Full  Full
//	announcing     C       Full  Full  Full    C notifies all members
//	persisting     C       Full  Full  Full    A and C store that they are Full
//	dropping       C       Full  -     Full
//
// B stays in the write set because it makes up the replication factor: if A fails during the fill, B serves, and
// sends C only the records that are still missing. An unassigned replica that is not needed for that becomes a
// Leftover, which receives no writes and only shortens a later fill.
//
// If B had served on the other side of a network partition, its replica would be a duplicate. Until the merge had
// finished, A would query B for each record that a client reads or writes.
//
// # Why no record is lost
//
//  1. The acting master starts with a Full replica, and merges all duplicates before it fills any replica. Of two
//     conflicting versions, only the later one is kept (Config.OnDiscard).
//  2. A replica that is being filled is in the write set from the commit on. New writes reach it by replication, so
//     the fill needs to cover only the older records. The two may overlap, because the newer version is kept.
//  3. A replica becomes Full only when all messages of its fill have been applied in order.
//  4. The acting master drains its writes before the handoff, so the two masters never write at the same time.
//  5. An unassigned replica is dropped only when all assigned replicas have persisted that they are Full.
//  6. A frozen Core ignores all messages, and any Core ignores those of other Views. A late message therefore cannot
//     invalidate the report from which the next Plan is computed.
//
// Five kinds of replica are dropped without rule 5: one of a partition without records (partition.Plan.MayDropReplica),
// an incomplete one for which the node has no space (space.go), a superseded one on a failed device (offline.go),
// one that is too old to merge (aside.go and commitReplica), and an outdated one that has been merged (handleMerged).
//
// # Reading order
//
// Start at Core.Commit, then read job.go (the stages of a migration), transfer.go (the exchange with one member) and
// receiver.go (the other side). The remaining files can be read as needed:
//
//   - compare.go, merge.go, fill.go and read.go find the differing records and move them.
//   - differ.go tracks replicas that may differ although their states are equal.
//   - persist.go and durable.go order the changes so that they survive crashes.
//   - order.go, wait.go and space.go schedule, delay and decline fills.
//   - strong.go has the differences for strong consistency.
package migrate

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/planted"
	"headroom/node/lineage"
	"headroom/node/partition"
	"headroom/node/record"
	"headroom/node/wire"
)

// These constants limit the work and the memory of a Core. maxRecordsPerCall bounds the work of one method call.
// Config.WindowBytes, Config.MaxConcurrentReads and maxPendingFetches bound the memory.
const (
	maxRecordsPerCall      = 64                     // the records that one call reads, sends or applies, in less than 1 ms
	recordsPerMessage      = maxRecordsPerCall      // the records in one StepRecords, which keeps the receiver's call short too
	entriesPerScan         = 1024                   // the index entries that one step of a fill scans
	jobStartCost           = 8                      // the cost of starting a job, in records
	maxRetriesPerCall      = 64                     // requests resent by one call
	defaultMaxActiveJobs   = 32                     // default of Config.MaxActiveJobs
	maxJobsPerPeer         = 8                      // the jobs that may exchange data with one peer at once
	defaultWindowBytes     = 1 << 20                // default of Config.WindowBytes
	minRetryInterval       = 200 * time.Millisecond // the first retry interval, well above a round trip under load
	maxRetryInterval       = 2 * time.Second        // the retry interval doubles up to this
	defaultConcurrentReads = 4                      // default of Config.MaxConcurrentReads
	maxPendingFetches      = 64                     // fetches that may wait for a device; further ones are ignored and resent
)

// recordOverheadBytes is the maximum size of a record in a StepRecords without its body: 20 bytes of
// digest, 28 of metadata and up to 3 of length.
const recordOverheadBytes = 51

// Config configures a Core. Store, Self and Rand are required.
type Config struct {
	Self      cluster.NodeID
	Namespace uint8
	// BytesPerSec limits the bytes per second that this node transfers as acting master. Each record
	// counts 51 extra bytes for its digest and metadata. Zero means no limit.
	BytesPerSec        float64
	MaxActiveJobs      int        // partitions migrated at once, of which at most 8 start per peer; zero means 32
	WindowBytes        int        // unacknowledged bytes per peer; zero means 1 MiB
	MaxConcurrentReads int        // concurrent device reads for this node's own jobs; zero means 4
	Store              Store      // called from the Core's owner only; may be shared with other users
	Rand               *rand.Rand // adds jitter to retries
	// EntriesPerComparison bounds the index entries that the master hashes for one message. Zero means 4096, which is
	// also the maximum.
	EntriesPerComparison int
	// Persistent means that the replica states outlive the process: the caller persists them and calls
	// MarkPersisted. Otherwise every change counts as persisted immediately.
	Persistent bool
	// Strong means that the namespace has strong consistency; see strong.go.
	Strong bool
	// Fullness is the usage of a partition's storage after extra more bytes, as a fraction
	// of the usage at which writes stop. Nil means that space is unlimited.
	Fullness func(pid, extra int) float64
	// StandInLimit, if not nil, returns a limit that replaces StandInUsageLimit.
	StandInLimit func() float64
	// OnDiscard, if not nil, is called for each version that loses a conflict, possibly more than
	// once.
	OnDiscard func(d record.Digest, v record.Version)
}

func (c Config) withDefaults() Config {
	c.MaxActiveJobs = cmp.Or(c.MaxActiveJobs, defaultMaxActiveJobs)
	c.MaxConcurrentReads = cmp.Or(c.MaxConcurrentReads, defaultConcurrentReads)
	c.EntriesPerComparison = cmp.Or(c.EntriesPerComparison, defaultEntriesPerComparison)
	c.WindowBytes = cmp.Or(c.WindowBytes, defaultWindowBytes)
	return c
}

// Effects is the work that the caller must do, in this order: apply MergedPartitions, MasterChanges, DroppedPartitions and
// Rewrite, then send Sends and start Drain. The persisted replica states may lag behind, but must
// catch up soon after Persist is set. Messages are read-only and belong to the Core until the View
// changes, so encode them and do not retain them.
type Effects struct {
	Persist           bool     // the Core is waiting for the replica states to be persisted; see MarkPersisted
	WantView          bool     // this node has drained a partition that only a new View can move
	MergedPartitions  []uint16 // partitions whose diverged replicas are merged, so that txn can stop querying those
	MasterChanges     []MasterChange
	FilledPartitions  []uint16 // partitions whose replica was filled; see Core.HasCompleteReplica
	DroppedPartitions []uint16 // partitions whose replica was removed from the Store
	// Rewrite lists records that txn must write again unchanged, or delete again, with a version of
	// this View; see strong.go.
	Rewrite []record.Digest
	Drain   []uint16 // txn queues new requests for these, and calls HandleDrained when no write is in flight
	Sends   []Send   // in order per receiver; each may be lost
	Reads   []*Read  // device reads, in any order: call Read.Load outside the owner's lock, then Core.HandleReadResult
}

// MasterChange says that Node is the acting master of Partition from now on. After a Drain, it may
// name this node again. The assigned replicas are then all Full, and the other members leave the
// write set as they drop their replicas.
type MasterChange struct {
	Partition uint16
	Node      cluster.NodeID
}

// Send is one message to one node.
type Send struct {
	To  cluster.NodeID
	Msg *wire.Migrate
}

// Core runs the migrations of one namespace on one node. It is not safe for concurrent use. No method blocks,
// and each does a bounded amount of work. While Busy returns true, the owner calls Tick again after other
// work.
type Core struct {
	cfg        Config
	store      Store
	now        cluster.Instant
	effects    Effects
	openedView cluster.ViewKey // the View of the last call of Open
	frozen     bool            // migration is stopped: from Freeze until Commit or, with strong consistency, until Open

	wasFilled [cluster.Partitions]bool // the master has finished filling the local replica in this View

	replicaStates    partition.Report // the state of this node's replicas; only Freeze and Commit update Replica.Empty
	changeCount      uint64           // the number of changes that have been made to the replica states
	persistedChanges uint64           // the value of changeCount up to which the replica states are persisted
	persistWaiters   []persistWaiter  // the requests that wait for further changes to be persisted
	view             *cluster.View
	plan             *partition.Plan
	selfIndex        uint16 // index in view.Members; partition.NoMember before the first commit

	replicaMayDiffer [cluster.Partitions]bool   // the local replica is Full, but may differ from others with the same state
	knownIdentical   [cluster.Partitions]bool   // the result of staysIdentical for the current View
	actingMasters    [cluster.Partitions]uint16 // the acting master, as far as this node knows
	appliedSeq       [cluster.Partitions]uint32 // the number of StepRecords messages applied in the incoming fill
	jobs             [cluster.Partitions]*job   // the jobs that this node drives
	peers            []peer                     // by member index
	memberCommitted  []bool                     // by member index: the member has committed this View
	jobCountAtCommit int                        // the number of jobs at the commit; priorities below this value belong to comparisons
	activeJobs       []*job                     // the jobs that occupy a migration slot, sorted by priority
	endingJobs       []*job                     // the jobs in the announcing, persisting or dropping stage
	nextTimerAt      cluster.Instant            // no job needs a retry before this time
	hasReadyWork     bool                       // Tick may have work to do regardless of timers

	standIn           StandInFunc
	fillsDelayedUntil cluster.Instant               // when the replicas that replace those of an absent node may be filled
	fillStates        [cluster.Partitions]fillState // the state of each incomplete local replica
	withoutDevice     bool                          // all devices have failed
	offline           map[int]*OfflineReplica       // by partition; see offline.go
	changesAtCommit   uint64                        // changeCount at the commit; the maximum value after TakeOffline

	// The fields below implement the rules of durable.go.
	memberAnnouncesStored  []bool                             // by member index: the member announces when it has stored the view
	establishedByMaster    []bool                             // by member index: the view is established for the partitions of that master
	demotedReplicas        [cluster.Partitions]demotedReplica // replicas that are still stored as Full
	wasFullUntilCommit     [cluster.Partitions]bool           // set by DemoteOutdated, for the next Commit
	changesAtLastEstablish uint64                             // changeCount when establishView last released a demoted replica
	jobsAwaitingSync       []*job                             // jobs that wait until their merged records are stored, oldest first

	rateLimiter rateLimiter
	rateMeter   rateMeter
	bytesLeft   int64 // the sum of job.bytesLeft
	// maxBytesPerStep limits the bytes that one step of a fill sends; see SetMaxStepBytes.
	maxBytesPerStep int64
	progress        Progress
	localVersions   []wire.DigestVersion // scratch space for this node's versions in a comparison

	reads             map[uint64]*pendingRead // the reads in flight, by ID
	lastReadID        uint64
	transferReadCount int // the number of reads in flight for this node's own transfers, as opposed to fetches
}

// peer is the state of the migrations with one member.
type peer struct {
	activeJobCount int    // the number of jobs that are transferring records to or from the member
	unackedBytes   int    // the bytes sent to the member and not yet acknowledged
	queuedJobs     []*job // the queued jobs that have the member as their first target, sorted by priority
}

// New returns a Core without replicas, as for a node that has never held data.
func New(cfg Config) *Core {
	c := &Core{
		cfg:         cfg.withDefaults(),
		store:       cfg.Store,
		selfIndex:   partition.NoMember,
		nextTimerAt: cluster.Never,
		offline:     map[int]*OfflineReplica{},
		reads:       map[uint64]*pendingRead{},
	}
	c.rateLimiter.setRate(cfg.BytesPerSec)
	return c
}

// LoadReplicaStates restores the replica states that an earlier process persisted. Their records must be in the
// Store. Call it before the first Freeze.
func (c *Core) LoadReplicaStates(r *partition.Report) { c.replicaStates = *r }

// Demote turns a Full replica into a Subset. Call it just before Commit, for a replica that the plan treats as a Subset.
// The next store of the states records that at once; compare DemoteOutdated.
func (c *Core) Demote(pid int) {
	if replica := c.replicaStates.Replicas[pid]; replica.State == lineage.Full {
		replica.State = lineage.Subset
		c.setReplicaState(pid, replica)
	}
}

// ReplicaStates returns the current replica states, for persisting and for status. The result is read-only
// and valid until the next call. Its Empty flags may be out of date.
func (c *Core) ReplicaStates() *partition.Report { return &c.replicaStates }

// Freeze stops all migration until Commit, and returns this node's report for a View with the given
// members. The replica states do not change until Commit, so another call with the same members
// returns the same report.
func (c *Core) Freeze(members []cluster.Member) *partition.Report {
	if !c.frozen {
		c.frozen = true
		c.updateEmptyFlags()
	}

	// The View that demoted these replicas is not known to be established, so they may be the last complete ones.
	c.restoreDemotedReplicas(&c.replicaStates)
	clear(c.demotedReplicas[:])

	r := c.replicaStates
	c.reportMayDiffer(&r, members)
	return &r
}

// updateEmptyFlags brings the Empty flags and Progress.HeldBytes up to date.
func (c *Core) updateEmptyFlags() {
	c.progress.HeldBytes = 0
	for pid := range c.replicaStates.Replicas {
		if replica := &c.replicaStates.Replicas[pid]; replica.State != lineage.None {
			size := c.store.Partition(pid)
			replica.Empty = size.Records == 0
			c.progress.HeldBytes += size.transferBytes()
		}
	}
}

// Commit installs a View and its Plan. It cancels all migrations in flight, updates the replica
// states, and starts the migrations that this node drives.
func (c *Core) Commit(now cluster.Instant, v *cluster.View, plan *partition.Plan) {
	if !c.frozen {
		c.updateEmptyFlags()
	}
	c.now = max(c.now, now)

	// Only the previous View and Plan show which masters were lost, so this comes before they are replaced.
	c.markMayDiffer(v, plan)

	c.frozen = false
	c.view = v
	c.plan = plan
	c.cancelAll()

	self := v.Index(c.cfg.Self)
	if self < 0 {
		c.selfIndex = partition.NoMember
		return
	}
	c.selfIndex = uint16(self)

	var jobs []*job
	for pid := range plan.Partitions {
		c.commitReplica(pid)
		c.commitOffline(pid)
		c.resetFillState(pid)
		if j := c.newJob(pid); j != nil {
			jobs = append(jobs, j)
		}

		// This mark is for the next View. If newJob saw it, the job would compare replicas that are still identical.
		c.markMayDifferIfMerging(pid)
	}
	c.queueInitialJobs(jobs)
	clear(c.wasFullUntilCommit[:])

	// A node with devices establishes the View later, in MarkPersisted; see durable.go.
	if !c.announcesStored(c.selfIndex) {
		c.establishView(c.selfIndex)
	}
	c.changesAtCommit = c.changeCount

	c.hasReadyWork = true
	c.frozen = c.cfg.Strong // until Open
}

// cancelAll discards the migration state of the previous View.
func (c *Core) cancelAll() {
	// The drops have already happened, so the caller must still learn of them.
	c.effects = Effects{DroppedPartitions: c.effects.DroppedPartitions}
	c.changeCount++ // covers the states that Commit assigns without setReplicaState

	c.persistWaiters = nil
	c.appliedSeq = [cluster.Partitions]uint32{}
	c.wasFilled = [cluster.Partitions]bool{}
	c.jobs = [cluster.Partitions]*job{}
	c.peers = make([]peer, len(c.view.Members))
	c.memberCommitted = make([]bool, len(c.view.Members))
	c.establishedByMaster = make([]bool, len(c.view.Members))
	c.activeJobs = nil
	c.endingJobs = nil
	c.jobsAwaitingSync = nil
	c.nextTimerAt = cluster.Never
	c.bytesLeft = 0
	c.cancelReads()

	c.progress.PartitionsLeft = 0
	c.progress.Unavailable = 0
	c.progress.Waiting = Waiting{}
}

// commitReplica moves one replica to its state in the new View.
func (c *Core) commitReplica(pid int) {
	part := &c.plan.Partitions[pid]
	c.actingMasters[pid] = part.Master
	if !part.Available {
		c.progress.Unavailable++
	}
	if c.cfg.Strong {
		c.commitStrong(pid)
		return
	}

	before := c.replicaStates.Replicas[pid]

	// Merging such a replica could restore deleted records whose tombstones are gone.
	if slices.Contains(part.DropAsTooOld, c.selfIndex) {
		c.store.DropPartition(pid)
		before = lineage.Replica{}
		c.progress.DroppedAsTooOld++
	}

	// An incomplete or older replica may hold values that the lost replicas had replaced.
	if !part.Available && c.plan.RestartsEmpty && before.State != lineage.None {
		c.dropReplica(pid)
		before = lineage.Replica{}
	}

	lineageBefore := c.replicaStates.Lineages[pid]
	after := c.plan.ReplicaAfterCommit(pid, c.selfIndex, before)
	c.replicaStates.Replicas[pid] = after
	c.replicaStates.Lineages[pid] = c.plan.LineageAfterCommit(pid, lineageBefore, before, after)
	c.rememberDemotedReplica(pid, before, lineageBefore)

	if !part.Available && c.plan.Revive && part.BestReplica == c.selfIndex {
		c.reviveReplica(pid, before)
		return
	}

	// Adopt the newest established view that the members reported; establishView adopts the current one. The value
	// may go back if replicas are set aside, because a view in which only those took part does not count.
	if c.replicaStates.EstablishedViews[pid].Less(part.ReportedEstablishedView) || len(part.SetAside) > 0 {
		c.replicaStates.EstablishedViews[pid] = part.ReportedEstablishedView
	}

	removed := after.State == lineage.None && before.State != lineage.None
	early := planted.Is(planted.DroppedBeforeAllDone) &&
		part.Available && part.Master != c.selfIndex && !slices.Contains(part.Replicas, c.selfIndex)
	if removed || early {
		c.dropReplica(pid)
	}
}

// reviveReplica declares the local replica Full, because the loss of the data that it lacks has been
// accepted. The next View serves from this replica, and merges the other replicas into it.
func (c *Core) reviveReplica(pid int, before lineage.Replica) {
	empty := before.Empty || before.State == lineage.None
	c.replicaStates.Replicas[pid] = lineage.Replica{State: lineage.Full, Empty: empty, Key: c.plan.Key}
	if c.plan.RestartsEmpty {
		c.replicaStates.Lineages[pid] = lineage.Restarted(c.plan.Key)
	}
	if !c.announcesStored(c.selfIndex) { // otherwise the next view establishes itself once it is stored
		c.replicaStates.EstablishedViews[pid] = c.plan.Key
	}
}

// HandleViewCommitted records that a member has committed the current View, as its heartbeats or messages show.
// It reports whether that was not known before.
func (c *Core) HandleViewCommitted(node cluster.NodeID) bool {
	if c.view == nil || c.frozen {
		return false
	}
	i := c.view.Index(node)
	if i < 0 || c.memberCommitted[i] {
		return false
	}

	c.memberCommitted[i] = true
	c.hasReadyWork = true // startNextJob has skipped this member so far
	if !c.announcesStored(uint16(i)) {
		c.establishView(uint16(i))
	}
	return true
}

// dropReplica removes the local replica.
func (c *Core) dropReplica(pid int) {
	c.setReplicaState(pid, lineage.Replica{})
	c.store.DropPartition(pid)
	c.effects.DroppedPartitions = append(c.effects.DroppedPartitions, uint16(pid))
}

// setReplicaState changes the state of the local replica, and clears the data that does not apply to the new state.
func (c *Core) setReplicaState(pid int, replica lineage.Replica) {
	if c.replicaStates.Replicas[pid] != replica {
		c.replicaStates.Replicas[pid] = replica
		c.changeCount++
	}
	if replica.State == lineage.None || replica.State == lineage.Leftover {
		c.replicaStates.Lineages[pid] = ""
	}
	if replica.State == lineage.None || replica.State == lineage.Full {
		c.demotedReplicas[pid] = demotedReplica{}
	}
}

// Receive handles one message. It does not retain m.
func (c *Core) Receive(now cluster.Instant, from cluster.NodeID, m *wire.Migrate) {
	c.now = max(c.now, now)
	if !c.isCurrent(m) {
		return // a message of a newer View will be resent
	}
	i := c.view.Index(from)
	if i < 0 || int(m.Partition) >= cluster.Partitions {
		c.progress.RejectedMessages++
		return
	}
	c.HandleViewCommitted(from)
	if !c.dispatchMessage(uint16(i), m) {
		c.progress.RejectedMessages++
	}
}

// isCurrent reports whether m belongs to the View in which this Core works.
func (c *Core) isCurrent(m *wire.Migrate) bool {
	return c.isRunning() && m.View == c.view.Key && m.Namespace == c.cfg.Namespace
}

// isRunning reports whether this node is a member of a committed View, and is not frozen.
func (c *Core) isRunning() bool {
	return c.view != nil && c.selfIndex != partition.NoMember && !c.frozen
}

// isFullInView reports whether the local replica is Full as of the current View. A Full replica of an earlier View
// is outside the write set, and may have missed writes.
func (c *Core) isFullInView(pid int) bool {
	replica := c.replicaStates.Replicas[pid]
	return replica.State == lineage.Full && replica.Key == c.view.Key
}

// dispatchMessage passes a message to its handler. It returns false, and changes nothing, if the roles of
// sender and receiver or the state of the exchange do not allow the message.
func (c *Core) dispatchMessage(from uint16, m *wire.Migrate) bool {
	switch m.Step {
	case wire.StepHashes, wire.StepCompared, wire.StepRecordsAck, wire.StepAck:
		c.handleResponse(from, m)
		return true
	case wire.StepRecords:
		// The acting master receives records in response to a fetch. Other members receive them as a fill.
		if c.plan.Partitions[m.Partition].Master == c.selfIndex {
			c.handleResponse(from, m)
			return true
		}
	}
	return c.handleRequest(from, m)
}

// Tick resends overdue requests and does one bounded slice of work.
func (c *Core) Tick(now cluster.Instant) {
	c.now = max(c.now, now)
	c.hasReadyWork = false
	if !c.isRunning() {
		return
	}

	if c.now >= c.nextTimerAt {
		c.retryOverdue()
	}
	if c.now >= c.delayedFillsDueAt() {
		c.resumeDelayedFills()
	}

	// The budget bounds how long other work waits for this call. If it runs out, Busy requests another Tick.
	for budget := maxRecordsPerCall; budget > 0; {
		cost := c.startNextJob() + c.advanceMostUrgentJob()
		if cost == 0 {
			return
		}
		budget -= cost
	}
	c.hasReadyWork = true
}

// Busy reports whether Tick has work to do at once.
func (c *Core) Busy() bool {
	return c.hasReadyWork && c.isRunning()
}

// Deadline returns when Tick must be called next. While Busy returns true, the deadline has already been reached.
func (c *Core) Deadline() cluster.Instant {
	if !c.isRunning() {
		return cluster.Never
	}
	if c.hasReadyWork {
		return c.now
	}
	if c.rateLimiter.allows(c.now) {
		return min(c.nextTimerAt, c.delayedFillsDueAt())
	}
	return min(c.nextTimerAt, c.delayedFillsDueAt(), c.rateLimiter.allowedAt(c.now))
}

// SetRate sets the limit of migrated bytes per second. Zero means no limit.
func (c *Core) SetRate(rate float64) {
	c.rateLimiter.setRate(rate)
	c.hasReadyWork = true
}

// TakeEffects returns the effects since the last TakeEffects.
func (c *Core) TakeEffects() Effects {
	e := c.effects
	c.effects = Effects{}
	return e
}

// send queues a message to a member, about a partition, in the current View.
func (c *Core) send(to uint16, pid uint16, m *wire.Migrate) {
	m.View = c.view.Key
	m.Namespace = c.cfg.Namespace
	m.Partition = pid
	c.effects.Sends = append(c.effects.Sends, Send{To: c.view.Members[to].Node, Msg: m})
}
