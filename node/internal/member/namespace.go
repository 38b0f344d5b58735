package member

import (
	"cmp"
	"sync"
	"sync/atomic"
	"time"

	"headroom/node/cluster"
	"headroom/node/contention"
	"headroom/node/disk"
	"headroom/node/internal/buffers"
	"headroom/node/internal/inflight"
	"headroom/node/internal/member/durable"
	"headroom/node/internal/member/identity"
	"headroom/node/internal/member/quorum"
	"headroom/node/internal/member/reclaim"
	"headroom/node/internal/member/routing"
	"headroom/node/internal/member/statefile"
	"headroom/node/internal/member/stats"
	"headroom/node/internal/member/truncation"
	"headroom/node/internal/protocol/absence"
	"headroom/node/internal/protocol/migrate"
	"headroom/node/internal/protocol/truncate"
	"headroom/node/internal/protocol/txn"
	"headroom/node/internal/protocol/viewplan"
	"headroom/node/internal/xdrlink"
	"headroom/node/lineage"
	"headroom/node/partition"
	"headroom/node/record"
	"headroom/node/wire"
)

// NamespaceConfig configures a namespace. Name, RF and Store are required.
type NamespaceConfig struct {
	Name         string
	RF           int // the replication factor
	CommitMaster bool
	KeepDeletes  time.Duration // how long deletes are remembered; zero means partition.MaxAbsence
	DefaultTTL   uint32        // seconds; zero means records never expire
	EvictUsedPct int           // the initial usage, in percent, above which the node evicts; zero means never
	EvictLRU     bool          // evict the least recently used records, provided that all members do
	// AutoRevive starts a partition from the most complete remaining replica when no member has a
	// complete one.
	AutoRevive bool
	Store      Store
	// Dir holds the replica state file. It is nil if the records are only in memory.
	Dir            disk.Dir
	CommitToDevice bool // acknowledge when the write survives a crash
	// VotesDir holds the votes file if the node wants strong consistency, and is nil otherwise. The namespace may still
	// be AP; see Namespace.IsStrong.
	VotesDir disk.Dir
	// LeaseReads lets a strong-consistency namespace serve reads without confirmation by a majority. They may be
	// stale if clocks run at different rates.
	LeaseReads bool
	// MinZoneReadBytes is the size of the smallest record that is read in the zone; zero means wire.MinZoneReadBytes.
	MinZoneReadBytes int

	Shards int // transaction cores, at most 256; zero means 32
	// ParallelMigration lets several goroutines copy the records of migrations; see parallel.go. Host.Fetch
	// then also gets the migration reads of a namespace in memory.
	ParallelMigration bool
	// These are passed to migrate.Config.
	MigrationRate        float64
	MaxActiveMigrations  int
	MigrationWindowBytes int
	MaxMigrationReads    int
	EntriesPerComparison int
	// OnDiscard, if not nil, is called for each version that this node counts as discarded by a
	// merge. It is called under locks, like Host's methods.
	OnDiscard func(d record.Digest, v record.Version, cause lineage.DiscardCause)
}

// defaultShards is the default number of transaction cores in a namespace. With 2 to 16 CPUs, two
// requests rarely contend for one of 32 locks. A View change visits each core once.
const defaultShards = 32

// ShardsFor returns NamespaceConfig.Shards for a node with the given number of processors: two shards per processor,
// between defaultShards and 256, so that lock contention does not grow on large machines.
func ShardsFor(processors int) int { return min(max(defaultShards, 2*processors), 256) }

// shard is one transaction core and its lock.
type shard struct {
	mu          contention.Mutex
	core        *txn.Core
	budgetShare inflight.Share // the core's share of the in-flight budget
	_           [40]byte       // padding against false sharing between shards
}

// migrator holds the migration core and the migration lock, mu, which guards it.
type migrator struct {
	mu                contention.Mutex
	core              *migrate.Core
	outbox            outbox
	writesOutsideLock sync.WaitGroup // counts the running calls of storeRecordsOutsideLock; Add and Wait need mu

	// These are guarded by mu; see successors.go.
	successors       map[int]absence.Successors // by partition; loaded at startup, kept until forgetSuccessorsLocked
	reportedAsSubset []int                      // partitions whose Full replica the last report listed as a Subset
	// withoutNamespace lists the processes that lacked the namespace in the last commit. reportIsInvalid means that the
	// last report relied on one of them; see checkSuccessorsHaveNamespace.
	withoutNamespace []cluster.Member
	reportIsInvalid  bool

	drainMu           sync.Mutex // guards drainedPartitions
	drainedPartitions []int      // partitions that the shards have finished draining
}

// Namespace is the part of a node that belongs to one namespace. Its partitions are spread over shards,
// each with a transaction core. One migration core moves the replicas. Its methods may be called
// from any goroutine unless documented otherwise.
type Namespace struct {
	n               *Node
	id              uint8
	nameHashTag     uint64
	cfg             NamespaceConfig
	store           Store
	readsFromDevice bool // records may have to be read from a device

	// These are the protocol cores, and the state that they publish to lock-free readers.
	shards    []shard
	migration migrator
	plan      atomic.Pointer[viewplan.Namespace]
	Routes    routing.Table
	gates     deviceGates
	transit   compressedTransit

	meanValueBytes atomic.Int64 // of the gets for which this node has no replica

	// The Host calls or reads these components.
	Stats          *stats.Requests
	DurabilityGate *durable.Gate
	logPositions   durable.PartitionPositions // maintained only with CommitToDevice
	Truncation     *truncation.State
	Reaper         *reclaim.Reaper
	Eviction       *reclaim.Evictor
	RedisWrites    [record.RedisDatabases]WriteCounter // see wire.ChangeCounts

	votes          *quorum.Votes // nil unless the node wants strong consistency
	strong         atomic.Bool   // see IsStrong
	conversion     conversionState
	shippers       []*xdrlink.Shipper // one per link; immutable after Join
	origin         *identity.Namespace
	provenance     statefile.Provenance
	files          replicaFiles
	setsAndKeys    setAndKeyTracker
	repairs        repairState
	devices        deviceState
	commands       pendingCommands
	discardCounter discardCounter

	reportedThreshold bool // evict-used was set at this node's last report; only the control plane uses it
}

// pendingCommands holds the operator's commands that wait for a View. The control plane executes them.
type pendingCommands struct {
	truncations    truncate.Requests
	setAside       setAsideState
	reviveExpiry   atomic.Int64 // the cluster.Instant at which a revive command expires
	reviveReported bool         // the last report included the revive command
}

// OpenNamespace adds a namespace, which queues all requests until the first View. Call it for all namespaces before
// Join, in order of name.
func (n *Node) OpenNamespace(c NamespaceConfig) (*Namespace, error) {
	c.Shards = cmp.Or(c.Shards, defaultShards)
	c.MinZoneReadBytes = cmp.Or(c.MinZoneReadBytes, wire.MinZoneReadBytes)
	s := &Namespace{
		n:               n,
		id:              uint8(len(n.namespaces)),
		nameHashTag:     nameHashTag(c.Name),
		cfg:             c,
		store:           c.Store,
		readsFromDevice: c.Store.GetMayBlock(),
		shards:          make([]shard, c.Shards),
		Stats:           stats.New(n.host.Now),
		DurabilityGate:  durable.NewGate(c.Store),
	}
	s.files.mu = make(diskMutex, 1)

	s.initReclaimers()
	s.Truncation = truncation.New(truncation.Config{Name: c.Name, Dir: c.Dir, Store: s.store, Namespace: &truncationAdapter{Namespace: s}})
	s.origin = identity.NewNamespace(c.Name, originSource{s})
	s.initCores()
	s.Routes.Init()

	established, err := s.loadVotes()
	if err != nil {
		return nil, err
	}
	if err := s.loadReplicaStates(); err != nil {
		return nil, err
	}
	if err := s.Truncation.Load(); err != nil {
		return nil, err
	}
	if err := n.Identity.AddNamespace(s.origin, s.store); err != nil {
		return nil, err
	}
	if err := s.startVoting(established); err != nil {
		return nil, err
	}
	n.namespaces = append(n.namespaces, s)
	return s, nil
}

// initCores creates the migration core and the shards' transaction cores.
func (ns *Namespace) initCores() {
	n, c := ns.n, &ns.cfg
	ns.gates.ns, ns.gates.reads = ns, make([]gate, ns.store.NumDevices())
	ns.setsAndKeys.since = ns.store.NextStamp()
	ns.migration.core = migrate.New(migrate.Config{
		Self:               n.id,
		Namespace:          ns.id,
		Store:              migrationStore{trackingStore{ns.store, ns}},
		Rand:               n.cfg.Rand(),
		BytesPerSec:        c.MigrationRate,
		MaxActiveJobs:      c.MaxActiveMigrations,
		WindowBytes:        c.MigrationWindowBytes,
		MaxConcurrentReads: c.MaxMigrationReads,
		Persistent:         c.Dir != nil,
		OnDiscard:          ns.discardCallback(lineage.CauseMerge),
		Fullness:           c.Store.Fullness,
		StandInLimit:       ns.Eviction.StandInLimit,

		EntriesPerComparison: c.EntriesPerComparison,
	})
	for i := range ns.shards {
		ns.shards[i].core = txn.New(txn.Config{
			Self:            n.id,
			Namespace:       ns.id,
			Shards:          c.Shards,
			Store:           trackingStore{ns.store, ns},
			CommitMaster:    c.CommitMaster,
			DefaultTTL:      c.DefaultTTL,
			DefaultTimeout:  n.cfg.DefaultTimeout,
			Buffers:         buffers.Shared{},
			OnDiscard:       ns.discardCallback(lineage.CauseAccess),
			ClusterNumber:   n.cfg.ClusterNumber,
			OnWriteInFlight: ns.trackWriteInFlight,
			Truncations:     ns.Truncation,
			Evictions:       ns.Eviction,
			Flushes:         ns.flushes(),
			MayDropSetOrKey: ns.mayDropSetOrKey,
			MaxReapedStamp:  ns.Reaper.MaxReapedStamp,
			SafeMS:          n.Clock.SafeMS,
			LogPosition:     ns.logPositionOf,
			ReadsChanges:    ns.readsShortForms,
			Admission:       &ns.gates,
		})
	}
}

// trackWriteInFlight counts the writes that are not on all replicas yet, and reports finished writes to the
// XDR links. See txn.Config.OnWriteInFlight.
func (ns *Namespace) trackWriteInFlight(d *record.Digest, by int32, origin uint8) {
	if by != txn.WriteWithoutReplicas {
		ns.Routes.AddWritesInFlight(d, by)
	}
	if by != txn.WriteBegan {
		for _, x := range ns.shippers {
			x.HandleWrite(d, origin)
		}
	}
}

// ID returns the namespace's position on this node. It may differ on other nodes and for clients.
func (ns *Namespace) ID() int { return int(ns.id) }

// Name returns the namespace's name.
func (ns *Namespace) Name() string { return ns.cfg.Name }

// CommittedPlan returns the namespace's state in the current View, or nil before the first.
func (ns *Namespace) CommittedPlan() *viewplan.Namespace { return ns.plan.Load() }

// MigrationProgress returns the remaining and the completed migration work.
func (ns *Namespace) MigrationProgress() migrate.Progress {
	ns.migration.mu.Lock()
	defer ns.migration.mu.Unlock()
	return ns.migration.core.Progress()
}

// WithReplicaStates calls f with the states of this node's replicas. f must not retain or modify them.
func (ns *Namespace) WithReplicaStates(f func(r *partition.Report)) {
	ns.migration.mu.Lock()
	defer ns.migration.mu.Unlock()
	f(ns.migration.core.ReplicaStates())
}

// SetMigrationRate sets the migration rate limit in bytes per second. Zero means no limit.
func (ns *Namespace) SetMigrationRate(rate float64) {
	ns.migration.mu.Lock()
	defer ns.migration.mu.Unlock()
	ns.migration.core.SetRate(rate)
}

// setStopWritesMembers sets the members that reject writes. Call it when they have changed.
func (ns *Namespace) setStopWritesMembers(nodes []cluster.NodeID) {
	ns.repairs.divergence.SetStopWritesNodes(nodes)
	ns.eachShard(func(core *txn.Core) { core.SetStopWritesNodes(nodes) })
}

// EachShardStats calls f with the counters of each shard.
func (ns *Namespace) EachShardStats(f func(s txn.Stats)) {
	ns.eachShard(func(core *txn.Core) { f(core.Stats()) })
}

// discardCounter counts the versions that this node discarded when a network partition healed.
type discardCounter struct {
	mu     sync.Mutex // a leaf lock; only NamespaceConfig.OnDiscard is called under it
	counts lineage.DiscardCounter
}

// discardCallback returns the callback through which a core reports the versions that it discards.
func (ns *Namespace) discardCallback(c lineage.DiscardCause) func(d record.Digest, v record.Version) {
	return func(d record.Digest, v record.Version) {
		ns.discardCounter.mu.Lock()
		defer ns.discardCounter.mu.Unlock()
		if ns.discardCounter.counts.Add(d, v, c) && ns.cfg.OnDiscard != nil {
			ns.cfg.OnDiscard(d, v, c)
		}
	}
}

// DiscardedVersions returns the number of versions that this node has discarded for a cause.
func (ns *Namespace) DiscardedVersions(c lineage.DiscardCause) uint64 {
	ns.discardCounter.mu.Lock()
	defer ns.discardCounter.mu.Unlock()
	return ns.discardCounter.counts.Count(c)
}
