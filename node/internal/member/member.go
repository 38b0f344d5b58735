// Package member implements a node's logic without I/O. It connects the protocol cores:
// heartbeat, liveness, membership and the clock, and for each namespace transactions, migration, eviction
// and truncation. It holds their locks, handles incoming frames and View changes, and decides when
// the node may serve.
//
// It has no goroutines, sockets, files or clocks. Package daemon supplies real ones and package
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
//	master   replyWhenDurable (replies.go)       responds to the client; with CommitToDevice, once it is durable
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
	"headroom/node/internal/protocol/heartbeat"
	"headroom/node/internal/protocol/membership"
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
	// ForwardingStripe returns the replication stripe that SendStriped selects for key.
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
	// RunSoon runs f in the background, once other work has had its turn. f does not block.
	RunSoon(f func())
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
//
// Node connects its parts, dispatches frames (frames.go) and ticks (sweep.go), and runs the control plane, which involves
// all parts. A part's struct lists the other parts that it uses, and then the state that it owns. The first three parts use no
// other, and the parts that need them embed them. A Namespace is not a part, and may use the whole Node.
//
//	env               member.go          the configuration, the Host and the log
//	viewState         viewstate.go       the committed View, and whether the node is frozen
//	namespaceTable    namespacetable.go  the namespaces, and the numbers that clients use for them
//
//	controlPlane      control.go         the heartbeat, liveness and membership cores, and the View that is being stored
//	lease             lease.go           the time until which the node may serve
//	memberRecords     records.go         the cluster's member records, and their file
//	memberRequests    memberrequests.go  the removals and additions that wait for a View
//	revisionExchange  revisions.go       the disputes about forced removals
//	serviceState      service.go         whether the node is leaving, quiesced, withdrawn or permanently stopped
//	handover          stop.go            the waits of a leaving node
//	absenceTracker    nodetime.go        the absences of nodes, and the fill delay
//	tombstonePurger   purge.go           the time of the next purge
//	progressReporter  progress.go        the members' progress reports
//	slowness          slow.go            the slow members, and the delays of their acknowledgements
//	joinHistory       readiness.go       whether this process has met other nodes
//
//	clientRegistry    clients.go         the clients' connections, and their partition map
//	accessControl     permissions.go     the count of denied requests
//	requestHandler    requests.go        the count of overdue requests
//	admission         admission.go       the queues for the other nodes, and the counts of rejections
//	forwarder         forward.go         the forwarded requests in flight
//	responder         replies.go         no state; it sends responses
//	xdrReceiver       xdrreceive.go      no state; it serves the links of other clusters
type Node struct {
	env
	viewState
	namespaceTable

	control controlPlane
	lease
	memberRecords
	memberRequests
	revisionExchange
	serviceState
	handover
	absenceTracker
	tombstonePurger
	progressReporter
	slowness
	joinHistory

	clientRegistry
	accessControl
	requestHandler
	admission
	forwarder
	responder
	xdrReceiver

	// The Host may use these components, but only their methods that are safe for concurrent use.
	Clock      *nodetime.Clock
	Identity   *identity.Tracker
	Peers      *peers.Filter
	Rejections peers.Rejections

	livePeers                 atomic.Pointer[PeerSnapshot]
	redisNamespace, redisAddr string // see AnnounceRedis
}

// env is a node's configuration and its access to the machine. It is immutable.
type env struct {
	cfg  Config
	id   cluster.NodeID
	host Host
	log  *slog.Logger
}

// New returns a Node without namespaces that is in no cluster.
func New(cfg Config) *Node {
	cfg.MaxAbsence = cmp.Or(cfg.MaxAbsence, partition.MaxAbsence)
	cfg.ClockTolerance = cmp.Or(cfg.ClockTolerance, wallclock.DefaultTolerance)
	if cfg.NewTable == nil {
		cfg.NewTable = partition.NewTable
	}
	n := &Node{env: env{cfg: cfg, id: cfg.Node, host: cfg.Host, log: cfg.Log}}
	n.Identity = identity.New(identity.Config{Node: n, ClusterKey: hashName(cfg.Cluster), Dir: cfg.Dir, Log: cfg.Log,
		CountNodes: cfg.CountNodes})
	n.control.sealer = quorum.NewSealer(n.id, n.host, n.IsFrozen)
	n.Peers = peers.NewFilter(n.host, n.log)
	n.Clock = nodetime.NewClock(n.host, n.log, cfg.ClockTolerance)

	n.connectParts()
	n.Progress = progress.New(progress.Config{Self: n.id, Sender: n.host, OnStopWrites: n.applyStopWrites})
	n.absences = nodetime.NewAbsences(n.Clock, cfg.Dir)
	return n
}

// connectParts gives each part the parts that it uses. n.Clock must be set. The cores do not exist before Join, so a part
// reaches them through the controlPlane.
func (n *Node) connectParts() {
	e, view, namespaces := &n.env, &n.viewState, &n.namespaceTable
	control, records, service, absent := &n.control, &n.memberRecords, &n.serviceState, &n.absenceTracker

	n.lease = lease{env: e, clock: n.Clock}
	n.memberRecords = memberRecords{env: e, viewState: view, namespaceTable: namespaces}
	n.memberRequests = memberRequests{env: e, viewState: view, namespaceTable: namespaces,
		control: control, records: records, service: service, absent: absent, locateCopies: n.Copies}
	n.revisionExchange = revisionExchange{env: e, viewState: view, records: records, lease: &n.lease, onChange: n.applyChangedRecords}
	n.serviceState = serviceState{env: e, viewState: view, namespaceTable: namespaces,
		control: control, records: records, lease: &n.lease}
	n.handover = handover{env: e, viewState: view, namespaceTable: namespaces,
		records: records, service: service, progress: &n.progressReporter, slowness: &n.slowness, forwarder: &n.forwarder}
	n.absenceTracker = absenceTracker{env: e, viewState: view, namespaceTable: namespaces,
		control: control, records: records, lease: &n.lease, clock: n.Clock}
	n.tombstonePurger = tombstonePurger{env: e, namespaceTable: namespaces, control: control, records: records, absent: absent}
	n.progressReporter = progressReporter{env: e, viewState: view, namespaceTable: namespaces, lease: &n.lease, absent: absent,
		takeQueueing: n.takeQueueing}
	n.slowness = slowness{env: e}

	n.clientRegistry = clientRegistry{env: e, viewState: view, namespaceTable: namespaces, records: records,
		slowness: &n.slowness}
	n.accessControl = accessControl{env: e, namespaceTable: namespaces}
	n.requestHandler = requestHandler{env: e, namespaceTable: namespaces, lease: &n.lease, service: service,
		responder: &n.responder, admission: &n.admission}
	n.forwarder = forwarder{env: e, lease: &n.lease, responder: &n.responder}
	n.responder = responder{env: e, namespaceTable: namespaces}
	n.xdrReceiver = xdrReceiver{env: e, namespaceTable: namespaces, lease: &n.lease, service: service}
}

// ID returns the node's ID.
func (e *env) ID() cluster.NodeID { return e.id }

// wakeControlPlane makes the Host call RunControlPlane. If the Host's queue is full, a call follows anyway.
func (e *env) wakeControlPlane() { e.host.Post(func(cluster.Instant) {}) }
