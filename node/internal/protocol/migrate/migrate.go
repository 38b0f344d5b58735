// Package migrate rebalances partitions after a View change. One Core per namespace owns the
// states of this node's replicas. It reports them in a partition.Report at a freeze, and updates
// them from a partition.Plan at a commit. Package partition decides the placement.
//
// A partition's acting (working) master drives its migration. It merges the records of diverged
// replicas, fills the assigned replicas, and hands the partition to the final master. The final
// master notifies all members, and then tells unassigned nodes to drop their replicas. Requests
// are idempotent, and are resent until they are answered. A View change cancels all migrations.
// The next Plan starts from the replica states, and bucket hashes identify the data that still
// has to move.
//
// Invariant: a replica becomes Full only when all messages of its fill have been applied in
// order. It is dropped only when the final master of the current View knows that all assigned
// replicas are Full. There are two exceptions. An empty replica is dropped when a new partition
// is mastered elsewhere (partition.Plan.Left). An incomplete one is dropped when its node has no
// space and the acting master has all its records.
//
// Start reading at Core, then job.go (the stages of a migration), holder.go (the receiving
// side), fill.go and absorb.go (filling and merging), read.go (records on devices), room.go and
// wait.go (declined and delayed fills), and durable.go (the order of stores that survives crashes).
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

// Limits. Work per call is bounded by sliceRecords; memory by Config.Window
// per peer and the two held limits.
const (
	sliceRecords  = 64                     // records read, sent or applied by one call: below 1 ms
	batchRecords  = sliceRecords           // records of one StepRecords, so that the receiver's call is short too
	listTarget    = 1024                   // versions of one StepList beyond which no further bucket is added
	jobCost       = 8                      // records that starting a partition counts as
	repeatsPerRun = 64                     // questions repeated by one call
	maxActive     = 32                     // default of Config.MaxActive
	activePerPeer = 8                      // partitions that talk to one peer at once
	defaultWindow = 1 << 20                // default of Config.Window
	repeatFirst   = 200 * time.Millisecond // first repeat of a question: well above a loaded round trip
	repeatMost    = 2 * time.Second        // repeats double up to this
	defaultReads  = 4                      // default of Config.Reads
	maxAnswers    = 64                     // fetches of duplicates that wait for a device; beyond, they are asked again
)

// recordOverhead is what one record takes in a StepRecords besides its body:
// digest 20, meta 27, length 4.
const recordOverhead = 51

// Config of a Core. Store, Self and Rand are needed.
type Config struct {
	Self      cluster.NodeID
	Namespace uint8
	Rate      float64    // bytes a second of records moved as working master, each with 51 for digest and metadata; zero: unlimited
	MaxActive int        // partitions migrated at once; zero means 32 (at most 8 per peer start)
	Window    int        // bytes of records sent to one peer and not acknowledged; zero means 1 MiB
	Reads     int        // Reads of devices under way at once for what this node sends; zero means 4
	Store     Store      // called from the Core's owner only; may be shared with other users
	Rand      *rand.Rand // spreads repeats
	// Keeps says that copy states outlive the process: the caller stores them and
	// calls Kept. If not, they are kept as well as they can be at once.
	Keeps bool
	// Strong says that the namespace is one: see strong.go.
	Strong bool
	// Fullness is the usage of a partition's storage after extra more bytes, as a fraction
	// of the usage at which writes stop. Nil means that space is unlimited.
	Fullness func(pid, extra int) float64
	// Discarded is told of each version that lost a conflict, perhaps again; nil:
	// nobody is.
	Discarded func(d record.Digest, v record.Version)
}

func (c Config) withDefaults() Config {
	c.MaxActive = cmp.Or(c.MaxActive, maxActive)
	c.Reads = cmp.Or(c.Reads, defaultReads)
	c.Window = cmp.Or(c.Window, defaultWindow)
	return c
}

// Effects is what the caller must do, in this order: apply Resolved, Master, Dropped and
// Rewrite, then send Sends and start Drain. The stored states of the copies may lag
// behind, but soon after Keep they must not. Messages are read-only, and their memory
// stays with the Core until the View changes: encode them, don't keep them.
type Effects struct {
	Keep     bool     // somebody waits until the copy states are kept: see Kept
	WantView bool     // this node has drained a partition that only a new View can move
	Resolved []uint16 // partitions whose duplicates are absorbed: txn stops asking them
	Master   []Mastership
	Complete []uint16 // partitions whose copy was filled: see Core.Complete
	Dropped  []uint16 // partitions whose copy was removed from the Store
	// Rewrite are records that txn writes again as they are, or their deletion, with a
	// version of this View: see strong.go.
	Rewrite []record.Digest
	Drain   []uint16 // txn parks new requests of these and calls Drained when no write is in flight
	Sends   []Send   // in order per receiver; each may be lost
	Reads   []*Read  // of devices: Read.Load outside the owner's lock, then Core.Loaded, in any order
}

// Mastership says that Node is the working master of Partition from now on. It
// may name this node again, after a Drain: then the Replicas are all Full, and
// holders outside them leave the write set as they drop their copies.
type Mastership struct {
	Partition uint16
	Node      cluster.NodeID
}

// Send is one message to one node.
type Send struct {
	To  cluster.NodeID
	Msg *wire.Migrate
}

// Core is the migration of one namespace on one node. It has one owner; no
// method blocks, and each does a bounded amount of work: while Busy, the owner
// calls Tick again after other work.
type Core struct {
	cfg    Config
	store  Store
	now    cluster.Instant
	out    Effects
	frozen bool

	wasFilled [cluster.Partitions]bool // the master has completed a fill of the copy in this View

	report  partition.Report // the copy states; Empty flags as of the last freeze or commit
	changes uint64           // of report
	kept    uint64           // of those, how many are certainly on the devices
	keeps   []keep           // who waits for that
	view    *cluster.View
	plan    *partition.Plan
	self    uint16 // index in view.Members; partition.Nobody before the first commit

	mayDiffer [cluster.Partitions]bool   // our copy is Full, and those that count as equal may differ from it
	master    [cluster.Partitions]uint16 // working master as this node knows it
	got       [cluster.Partitions]uint32 // Records applied of the fill we receive
	jobs      [cluster.Partitions]*job   // what this node drives
	peers     []peer                     // by member index
	confirmed []bool                     // by member index: has committed this View
	ranks     int                        // how many jobs there were at the commit
	active    []*job                     // admitted jobs, by order
	ending    []*job                     // only Mastered or AllDone is left
	wake      cluster.Instant            // no job's timer is earlier
	busy      bool                       // there may be work that no timer announces

	standIn    StandIn
	delayUntil cluster.Instant            // when stand-in copies may be filled
	intake     [cluster.Partitions]intake // of this node's incomplete copies
	committed  uint64                     // changes, as of the commit

	// The fields below implement the rules of durable.go.
	storing     []bool                      // by member index: announces that it has stored the view
	established []bool                      // by member index: the view counts for the partitions of that master
	demoted     [cluster.Partitions]demoted // replicas that are still stored as Full
	released    uint64                      // changes, as of the last removal from demoted by establish
	syncing     []*job                      // jobs that wait until their merged records are stored, oldest first

	limit limiter
	meter meter
	left  int64
	// sliceBytes is the limit of SetSliceBytes.
	sliceBytes int64
	progress   Progress
	mine       []wire.DigestVersion // reused by comparisons

	reads    map[uint64]*errand // under way, by id
	nextRead uint64
	legReads int // of reads, those of legs
}

// peer is what we have under way with one member.
type peer struct {
	active  int    // jobs whose current stage talks to it
	unacked int    // bytes
	waiting []*job // jobs that will start with it, by order
}

// New returns a Core without copies: a node that has never held data.
func New(cfg Config) *Core {
	c := &Core{cfg: cfg.withDefaults(), store: cfg.Store, self: partition.Nobody, wake: cluster.Never, reads: map[uint64]*errand{}}
	c.limit.set(cfg.Rate)
	return c
}

// Load takes over copy states that an earlier process of this node persisted
// and whose records are in the Store. Call it before the first Freeze.
func (c *Core) Load(r *partition.Report) { c.report = *r }

// Lose records that this node's copies of partitions are gone. The next Freeze reports
// it: call it just before, and want a new View.
func (c *Core) Lose(pids []int) {
	for _, pid := range pids {
		c.setCopy(pid, lineage.Copy{})
	}
}

// Demote turns a Full copy into a Subset. Call it just before Commit, for a copy that was
// reported as one.
func (c *Core) Demote(pid int) {
	if k := c.report.Copies[pid]; k.State == lineage.Full {
		k.State = lineage.Subset
		c.setCopy(pid, k)
	}
}

// Copies returns the current copy states, for persisting and for status; it
// is valid until the next call and read-only. Empty flags may be out of date.
func (c *Core) Copies() *partition.Report { return &c.report }

// Freeze stops all migration until Commit and returns a copy of the states as
// they will stay until then, for a View of members. Calling it again for the same
// members gives the same answer.
func (c *Core) Freeze(members []cluster.Member) *partition.Report {
	if !c.frozen {
		c.frozen = true
		c.readEmpty()
	}
	c.restoreDemoted(&c.report)
	clear(c.demoted[:])
	r := c.report
	c.tellMayDiffer(&r, members)
	return &r
}

// readEmpty brings the Empty flags up to date.
func (c *Core) readEmpty() {
	for pid := range c.report.Copies {
		if k := &c.report.Copies[pid]; k.State != lineage.None {
			k.Empty = c.store.Partition(pid).Records == 0
		}
	}
}

// Commit takes on a View and its Plan. It abandons all that was under way, changes the
// states of the copies, and starts the migrations that this node drives.
func (c *Core) Commit(now cluster.Instant, v *cluster.View, plan *partition.Plan) {
	if !c.frozen {
		c.readEmpty()
	}
	c.now = max(c.now, now)
	c.noteMayDiffer(v, plan)
	c.frozen, c.view, c.plan = false, v, plan
	c.abandon()
	if i := v.Index(c.cfg.Self); i >= 0 {
		c.self = uint16(i)
	} else {
		c.self = partition.Nobody
		return
	}
	var jobs []*job
	for pid := range plan.Parts {
		c.commitCopy(pid)
		c.resetIntake(pid)
		if j := c.newJob(pid); j != nil {
			jobs = append(jobs, j)
		}
		c.noteMerge(pid)
	}
	c.enqueue(jobs)
	if !c.announces(c.self) {
		c.establish(c.self)
	}
	c.committed = c.changes
	c.busy = true
	c.frozen = c.cfg.Strong
}

// abandon forgets everything of the previous View.
func (c *Core) abandon() {
	c.out = Effects{Dropped: c.out.Dropped}
	c.changes++
	c.keeps = nil
	c.got, c.wasFilled = [cluster.Partitions]uint32{}, [cluster.Partitions]bool{}
	c.jobs = [cluster.Partitions]*job{}
	c.peers = make([]peer, len(c.view.Members))
	c.confirmed = make([]bool, len(c.view.Members))
	c.established, c.syncing = make([]bool, len(c.view.Members)), nil
	c.active, c.ending, c.wake, c.left = nil, nil, cluster.Never, 0
	c.forgetReads()
	c.progress.Partitions, c.progress.Unavailable, c.progress.Waiting = 0, 0, Waiting{}
}

// commitCopy moves one copy to its state in the new View.
func (c *Core) commitCopy(pid int) {
	part := &c.plan.Parts[pid]
	c.master[pid] = part.Master
	if !part.Available {
		c.progress.Unavailable++
	}
	if c.cfg.Strong {
		c.commitStrong(pid)
		return
	}
	before := c.report.Copies[pid]
	if slices.Contains(part.Forget, c.self) {
		c.store.Drop(pid)
		before = lineage.Copy{}
		c.progress.Forgotten++
	}
	after, of := c.plan.CopyAfter(pid, c.self, before), c.report.Lineages[pid]
	c.report.Copies[pid] = after
	c.report.Lineages[pid] = c.plan.LineageAfter(pid, of, before, after)
	c.noteDemoted(pid, before, of)
	if !part.Available && c.plan.Revive && part.Heir == c.self {
		c.inherit(pid, before)
		return
	}
	if c.report.Established[pid].Less(part.Proven) || len(part.Aside) > 0 { // a side that is set aside takes its views with it
		c.report.Established[pid] = part.Proven
	}
	early := planted.Is(planted.DroppedBeforeAllDone) && part.Available && part.Master != c.self && !slices.Contains(part.Replicas, c.self)
	if c.report.Copies[pid].State == lineage.None && before.State != lineage.None || early {
		c.drop(pid)
	}
}

// inherit declares this node's copy complete, as the data that it lacks has been given
// up. The next View serves from it, and merges other copies into it.
func (c *Core) inherit(pid int, before lineage.Copy) {
	empty := before.Empty || before.State == lineage.None
	c.report.Copies[pid] = lineage.Copy{State: lineage.Full, Empty: empty, Key: c.plan.Key}
	if !c.announces(c.self) { // otherwise the next view establishes itself once it is stored
		c.report.Established[pid] = c.plan.Key
	}
}

// Confirm records that a member has committed the current View, as its heartbeats or messages
// show. It reports whether that was news.
func (c *Core) Confirm(node cluster.NodeID) bool {
	if c.view == nil || c.frozen {
		return false
	}
	i := c.view.Index(node)
	if i < 0 || c.confirmed[i] {
		return false
	}
	c.confirmed[i], c.busy = true, true
	if !c.announces(uint16(i)) {
		c.establish(uint16(i))
	}
	return true
}

// drop removes this node's copy.
func (c *Core) drop(pid int) {
	c.setCopy(pid, lineage.Copy{})
	c.store.Drop(pid)
	c.out.Dropped = append(c.out.Dropped, uint16(pid))
}

func (c *Core) setCopy(pid int, k lineage.Copy) {
	if c.report.Copies[pid] != k {
		c.report.Copies[pid] = k
		c.changes++
	}
	if k.State == lineage.None || k.State == lineage.Spare {
		c.report.Lineages[pid] = ""
	}
	if k.State == lineage.None || k.State == lineage.Full {
		c.demoted[pid] = demoted{}
	}
}

// Receive takes in one message. m is not kept: its memory may be reused.
func (c *Core) Receive(now cluster.Instant, from cluster.NodeID, m *wire.Migrate) {
	c.now = max(c.now, now)
	if !c.isCurrent(m) {
		return // if it is of a newer View, it comes again
	}
	i := c.view.Index(from)
	if i < 0 || int(m.Partition) >= cluster.Partitions {
		c.progress.Refused++
		return
	}
	c.Confirm(from)
	if !c.receive(uint16(i), m) {
		c.progress.Refused++
	}
}

// isCurrent reports whether m belongs to the View in which this Core works.
func (c *Core) isCurrent(m *wire.Migrate) bool {
	return c.view != nil && m.View == c.view.Key && !c.frozen && c.self != partition.Nobody && m.Namespace == c.cfg.Namespace
}

// receive returns false for a message that the roles of sender and receiver,
// or the state of the conversation, do not allow: it changes nothing.
func (c *Core) receive(from uint16, m *wire.Migrate) bool {
	switch m.Step {
	case wire.StepSummary, wire.StepList, wire.StepApplied, wire.StepDone:
		c.answered(from, m)
		return true
	case wire.StepRecords:
		if c.plan.Parts[m.Partition].Master == c.self {
			c.answered(from, m)
			return true
		}
	}
	return c.question(from, m)
}

// Tick does what is due: one bounded slice of work, and repeats.
func (c *Core) Tick(now cluster.Instant) {
	c.now = max(c.now, now)
	c.busy = false
	if c.frozen || c.view == nil || c.self == partition.Nobody {
		return
	}
	if c.now >= c.wake {
		c.repeats()
	}
	if c.now >= c.resumeAt() {
		c.resumeDelayed()
	}
	for budget := sliceRecords; budget > 0; {
		cost := c.admit() + c.workOne()
		if cost == 0 {
			return
		}
		budget -= cost
	}
	c.busy = true
}

// Busy reports whether Tick has work to do at once.
func (c *Core) Busy() bool { return c.busy && !c.frozen && c.view != nil && c.self != partition.Nobody }

// Deadline is when Tick must be called next, in the past while Busy.
func (c *Core) Deadline() cluster.Instant {
	if c.frozen || c.view == nil || c.self == partition.Nobody {
		return cluster.Never
	}
	if c.busy {
		return c.now
	}
	if c.limit.open(c.now) {
		return min(c.wake, c.resumeAt())
	}
	return min(c.wake, c.resumeAt(), c.limit.opens(c.now))
}

// SetRate changes Config.Rate.
func (c *Core) SetRate(rate float64) {
	c.limit.set(rate)
	c.busy = true
}

// Take returns the effects since the last Take.
func (c *Core) Take() Effects {
	e := c.out
	c.out = Effects{}
	return e
}

// send queues a message to a member, about a partition, in the current View.
func (c *Core) send(to uint16, pid uint16, m *wire.Migrate) {
	m.View, m.Namespace, m.Partition = c.view.Key, c.cfg.Namespace, pid
	c.out.Sends = append(c.out.Sends, Send{To: c.view.Members[to].Node, Msg: m})
}
