// Package member implements a node's logic without I/O. It connects the protocol cores:
// heartbeat, liveness, membership and the clock, and for each namespace transactions, migration, eviction
// and truncation. It holds their locks, handles incoming frames and View changes, and decides when
// the node may serve.
//
// It has no goroutines, sockets, files or clocks. Package server supplies real ones and package
// sim virtual ones, so the simulator tests the production code.
//
// Invariant: between Freeze and the next commit, the node completes no write and serves no
// read. Freeze clears the lease and the routes (the partitions that this node serves) before the
// membership core sends its acceptance. An earlier response that waits for the device may still be sent.
//
// Only one goroutine at a time may call the control plane's methods (control.go). All other
// methods, such as Receive, are safe for concurrent use.
//
// Lock order: a namespace's migration core, then one of its shards, then the leaf locks, then
// those of the engine and of the Host. Records on a device are read outside these locks, by a Fetch (fetch.go).
// A freeze, commit or drop waits under the migration lock for the records that are being stored (parallel.go).
//
// # Terms
//
// A core is a protocol state machine without I/O. The control plane is the code that runs heartbeats
// and membership; each call of RunControlPlane is one iteration. A View is a membership on which the nodes have
// agreed, and its principal is its first member. A ballot identifies a proposed View. A node that
// accepts a ballot freezes, and sends a report of its replicas. When the View is committed, every
// member computes the same plan from the reports: which node serves each partition, and which replicas
// must move. A node may serve only while it holds a lease, which heartbeats renew.
//
// The acting master of a partition is the node that serves it now; after a migration, that may be
// another node. The write set lists the nodes that receive the partition's writes. A fill is a
// migration that copies a replica to a node. A Full replica has all records, whereas a Subset may lack
// older ones (see package lineage). A stamp is the hybrid logical clock time of a write, and a regime
// is the counter of the View in which a record was written.
//
// # The path of a write
//
// Package txn decides each step, and explains why an acknowledged write survives. A namespace has one txn.Core
// per shard. Each step locks the shard, calls its core, and applies the core's effects before it unlocks, so a
// freeze comes either before or after a whole step. No goroutine waits for a replica.
//
//	master   receiveRequest (requests.go)        passes the write to the core, which stores it
//	master   sendTxnMessage (effects.go)         sends the record to the write set
//	replica  receiveReplicaRequest (frames.go)   passes the record to the core, which stores it
//	replica  respondToPeer (replies.go)          acknowledges it; with CommitToDevice, once it is durable
//	master   receiveReplicaResponse (frames.go)  passes each acknowledgement to the core
//	master   Namespace.reply (replies.go)        responds to the client; with CommitToDevice, once it is durable
//
// # Layout
//
// The packages below this one each do one job, and do not know Node or Namespace:
//
//	framing     the connections and messages that the Host supplies
//	routing     which partitions this node serves, for reads without a lock
//	durable     responses that wait until a write is on the device
//	quorum      the votes, sealing and read barrier of strong-consistency namespaces
//	reclaim     expiry, eviction and old tombstones
//	truncation  the truncations in force, and their sweep
//	repair      absent nodes, and diverged or declined replicas
//	copies      where the copies of the records are, and whether this node is safe to stop
//	progress    the members' reports on their migrations
//	peers       nodes that are unreachable or configured differently
//	identity    the cluster's origin, and nodes of other clusters
//	nodetime    the node's time, and the absences measured in it
//	statefile   the state files for the next process
//	stats       request counters and latencies
//
// Start reading at Node, then RunControlPlane (control.go), install.go, commitView (view.go), Receive (frames.go),
// receiveRequest (requests.go), and Namespace with its effects (effects.go).
package member

import (
	"cmp"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"headroom/node/cluster"
	"headroom/node/disk"
	"headroom/node/internal/inflight"
	"headroom/node/internal/member/framing"
	"headroom/node/internal/member/identity"
	"headroom/node/internal/member/nodetime"
	"headroom/node/internal/member/peers"
	"headroom/node/internal/member/progress"
	"headroom/node/internal/member/quorum"
	"headroom/node/internal/member/repair"
	"headroom/node/internal/protocol/heartbeat"
	"headroom/node/internal/protocol/membership"
	"headroom/node/internal/protocol/txn"
	"headroom/node/internal/protocol/viewplan"
	"headroom/node/internal/protocol/wallclock"
	"headroom/node/partition"
	"headroom/node/status"
	"headroom/node/wire"
)

// Host provides a Node's clocks and I/O. Its methods must not block or call the Node, except
// Persist and StoreReplicaStatesNow, which may do both, and are called only through StoreInBackground.
// Messages are valid only during the call.
type Host interface {
	// Now returns the monotonic time since the process started.
	Now() cluster.Instant
	// Clocks reads Now's clock and the machine's wall clock at the same moment. The
	// wall clock is in nanoseconds since the Unix epoch.
	Clocks() (now cluster.Instant, wall int64)

	// SendHeartbeat sends a heartbeat datagram to a peer, and MulticastHeartbeat sends one to the multicast
	// group.
	SendHeartbeat(o *heartbeat.Outgoing)
	MulticastHeartbeat(p *wire.Heartbeat)
	// Connect sets the nodes to keep connections with, and their addresses.
	Connect(peers map[cluster.NodeID]string)
	framing.Sender
	// SendStriped is like Send, for a class that may have several connections with a node, called stripes.
	// key selects the stripe, and Send uses stripe 0. Frames with the same key arrive in order unless a
	// stripe opens, closes or is full.
	SendStriped(to cluster.NodeID, c framing.TrafficClass, key int, h wire.Header, m framing.Message) bool
	// ForwardingStripe returns the replication stripe that SendStriped selects for key, or 0 if that stripe may be closed
	// while a request waits for its response.
	ForwardingStripe(to cluster.NodeID, key int) int
	// CanReach reports whether the connections with a node are open and make progress. The Host
	// replaces a single connection that hangs. Reconnect closes all of them, and opens new ones.
	CanReach(peer cluster.NodeID) bool
	Reconnect(peer cluster.NodeID)

	// Persist stores the membership state for the next start of this node, and returns when it is on the device. It
	// returns false if that is impossible; then the node does nothing that relies on the state. Calls do not overlap.
	Persist(st *membership.State) bool
	// StoreReplicaStatesNow calls Namespace.StoreReplicaStates for a View that was just committed. It returns when the
	// replica states are stored, or storing them has failed.
	StoreReplicaStatesNow(s *Namespace)
	// RunInBackground runs f in the background, so f may block on a device.
	RunInBackground(f func())
	// StoreInBackground is like RunInBackground, for the writes without which the node cannot install a View.
	StoreInBackground(f func())
	// Fetch schedules f.Read, which blocks on the device of f's partition, and then f.Done. Both
	// run without a lock. It returns false if the device's queue is full.
	Fetch(s *Namespace, f Fetch) bool

	// Post schedules f to run in the control plane, followed by a call of Node.RunControlPlane. It returns false if the queue
	// is full.
	Post(f func(now cluster.Instant)) bool
	// WakeMigration requests a call of Namespace.TickMigration.
	WakeMigration(s *Namespace)
	// PushMap requests a call of Node.PushMap, without delay if urgent.
	PushMap(urgent bool)
	// StoreReplicaStatesSoon requests a call of Namespace.StoreReplicaStates.
	StoreReplicaStatesSoon(s *Namespace)

	// OnHeartbeatEvent reports an event from the heartbeat core.
	OnHeartbeatEvent(e *heartbeat.Event)
	// OnFreeze reports that the node has accepted a ballot, and has stopped serving until the next View is committed.
	OnFreeze(ballot cluster.ViewKey)
	// OnCommit reports that a View is about to be installed.
	OnCommit(c *wire.Commit)
	// Stop ends the process, which cannot continue for the given reason.
	Stop(reason string)
	// Leave ends the process after a leaving node has handed everything over.
	Leave(reason string)
}

// Config configures a Node. Node, Inc, Host, Rand and Log are required.
type Config struct {
	Node           cluster.NodeID
	Inc            cluster.Incarnation
	Rack           cluster.RackID
	Witness        bool             // the node votes for strong-consistency namespaces, but holds no replicas
	Cluster        string           // the cluster's name, as reported to clients
	DefaultTimeout time.Duration    // timeout of requests that specify none
	ClusterNumber  uint8            // the cluster's number among XDR clusters; zero if it has none
	XDRAcceptRules []XDRAcceptRule  // the clusters and namespaces from which shipped records are accepted
	Dir            disk.Dir         // stores the namespace numbers; may be nil
	InFlightBudget *inflight.Budget // accounts for the memory of requests; may be nil
	Host           Host
	Rand           func() *rand.Rand // returns a new source at each call
	Log            *slog.Logger
	// RoundTrip returns the network round-trip time to a peer, without blocking. If RoundTrip is nil, round-trip times
	// count as negligible.
	RoundTrip func(peer cluster.NodeID) time.Duration
	// CountNodes is identity.Config.CountNodes.
	CountNodes func(seed string) int
	// Failures are the planned failures, which the members that stay after a removal must survive. It may be nil.
	Failures *status.PlannedFailures
	// MaxAbsence is how long nodes may be separated and still merge their data. Zero means
	// partition.MaxAbsence.
	MaxAbsence time.Duration
	// ClockTolerance is the largest offset at which two clocks count as agreeing; zero means
	// wallclock.DefaultTolerance.
	ClockTolerance time.Duration
	// SharePlan, if not nil, lets several nodes in one process share the plan for a View. It returns the result of
	// compute, which it may reuse from an earlier call for the same commit.
	SharePlan func(c *wire.Commit, compute func() *viewplan.Cluster) *viewplan.Cluster
	// NewTable places partitions on nodes. If it is nil, partition.NewTable is used. It may return the same
	// table for the same members.
	NewTable func(v *cluster.View, rf int) *partition.Table
}

// Node is a node of the cluster. Call OpenNamespace for each namespace, then Join.
type Node struct {
	cfg        Config
	id         cluster.NodeID
	host       Host
	log        *slog.Logger
	control    controlPlane
	namespaces []*Namespace

	redisNamespace, redisAddr string // see AnnounceRedis

	// The Host may use these components, but only their methods that are safe for concurrent use.
	Clock      *nodetime.Clock
	Identity   *identity.Tracker
	Progress   *progress.Exchange
	Peers      *peers.Filter
	Rejections peers.Rejections

	records     memberRecords
	absences    *nodetime.Absences
	forwards    forwardTable
	clients     clientRegistry
	absentees   repair.Absentees
	joinHistory joinHistory
	slowness    slowness
	progressMu  sync.Mutex // serializes SendProgress; taken before the locks of the cores

	view               atomic.Pointer[cluster.View]
	numbering          atomic.Pointer[namespaceNumbering] // the namespace numbers that clients use; nil before the first View
	livePeers          atomic.Pointer[PeerSnapshot]
	leaseExpiry        atomic.Int64 // the cluster.Instant until which this node may serve
	wallClockOffset    atomic.Int64 // nanoseconds by which the wall clock was ahead of the monotonic one at the last ResetSleepBaseline
	viewCommittedAtMS  atomic.Int64 // when the current View took effect, in Unix milliseconds
	frozen             atomic.Bool
	leaving            atomic.Bool
	quiesced           atomic.Bool            // set by an operator, or when all devices have failed; not persisted
	quiescedForDevices atomic.Bool            // quiesced is set only because devices have failed
	withdrawn          atomic.Bool            // the node is taken out of service; see SetWithdrawn
	fatalProblem       atomic.Pointer[string] // why this node has permanently stopped serving, or nil
	dispensableSince   atomic.Int64           // the cluster.Instant since which the others can serve without this leaving node, or zero
	forwardsWaitStart  atomic.Int64           // the cluster.Instant at which a leaving node began to wait for its forwarded requests
	overdueRequests    atomic.Uint64
	deniedRequests     denialCounter
}

// New returns a Node without namespaces that is in no cluster.
func New(cfg Config) *Node {
	cfg.MaxAbsence = cmp.Or(cfg.MaxAbsence, partition.MaxAbsence)
	cfg.ClockTolerance = cmp.Or(cfg.ClockTolerance, wallclock.DefaultTolerance)
	if cfg.NewTable == nil {
		cfg.NewTable = partition.NewTable
	}
	n := &Node{cfg: cfg, id: cfg.Node, host: cfg.Host, log: cfg.Log}
	n.Identity = identity.New(identity.Config{Node: n, ClusterKey: hashName(cfg.Cluster), Dir: cfg.Dir, Log: cfg.Log,
		CountNodes: cfg.CountNodes})
	n.control.sealer = quorum.NewSealer(n.id, n.host, n.IsFrozen)
	n.Progress = progress.New(progress.Config{Self: n.id, Sender: n.host, OnStopWrites: n.applyStopWrites})
	n.Peers = peers.NewFilter(n.host, n.log)
	n.Clock = nodetime.NewClock(n.host, n.log, cfg.ClockTolerance)
	n.absences = nodetime.NewAbsences(n.Clock, cfg.Dir)
	return n
}

// ID returns the node's ID.
func (n *Node) ID() cluster.NodeID { return n.id }

// Namespaces returns the namespaces in the order in which they were opened.
func (n *Node) Namespaces() []*Namespace { return n.namespaces }

// View returns the View that this node has committed, or nil before the first.
func (n *Node) View() *cluster.View { return n.view.Load() }

// ViewCommittedAtMS returns when the current View took effect on this node, in milliseconds since the Unix epoch. It returns
// zero if no View has taken effect yet.
func (n *Node) ViewCommittedAtMS() int64 { return n.viewCommittedAtMS.Load() }

// IsFrozen reports whether this node is frozen for a View change.
func (n *Node) IsFrozen() bool { return n.frozen.Load() }

// FatalProblem returns the reason why this node has permanently stopped serving, or "".
func (n *Node) FatalProblem() string {
	if p := n.fatalProblem.Load(); p != nil {
		return *p
	}
	return ""
}

// OverdueRequests returns the number of requests that arrived too late to be worth serving.
func (n *Node) OverdueRequests() uint64 { return n.overdueRequests.Load() }

// ForwardsInFlight returns the number of forwarded requests in flight.
func (n *Node) ForwardsInFlight() int { return n.forwards.len() }

// Now reads the node's clocks once.
func (n *Node) Now() txn.ClockReading {
	now, wall := n.host.Clocks()
	return txn.ClockReading{Mono: now, WallMS: n.Clock.NowMS(now), LeaseExpiry: n.leaseExpiryAt(now, wall)}
}

// hasLeft reports whether this node rejects requests because it has left its cluster.
func (n *Node) hasLeft() bool {
	if n.IsRemoved() {
		return true
	}
	return n.leaving.Load() && !n.isMember()
}

// isMember reports whether this node, in this incarnation, is a member of its committed View.
func (n *Node) isMember() bool {
	v := n.view.Load()
	return v != nil && v.Has(n.id, n.cfg.Inc)
}
