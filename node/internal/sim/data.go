package sim

import (
	"cmp"
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"time"

	"headroom/node/cluster"
	"headroom/node/disk/faulty"
	"headroom/node/internal/member"
	"headroom/node/internal/protocol/viewplan"
	"headroom/node/internal/protocol/wallclock"
	"headroom/node/partition"
	"headroom/node/record"
	"headroom/node/wire"
)

// NamespaceConfig describes a namespace.
type NamespaceConfig struct {
	RF           int
	CommitMaster bool
	MemoryLimit  int64 // bytes; zero means none
	Available    bool  // consistency: available; otherwise the namespace is strong
	EvictLRU     bool
	DeviceConfig
}

// durableStrong has the product's defaults: strong consistency, two replicas and commit-to-device.
var durableStrong = NamespaceConfig{RF: 2,
	DeviceConfig: DeviceConfig{Devices: 1, Blocks: 96, WriteBlock: 8 << 10, CommitToDevice: true, Latency: 100 * time.Microsecond}}

// availableInMemory returns one AP namespace without devices.
func availableInMemory() []NamespaceConfig { return []NamespaceConfig{{RF: 2, Available: true}} }

// DataConfig describes the data plane of a World: the namespaces of every node, and their keys. Zero fields
// mean the default in brackets.
type DataConfig struct {
	Namespaces           []NamespaceConfig // the namespaces [durableStrong]
	Shards               int               // the number of transaction cores per node and namespace [4]
	UsedPartitions       int               // the number of partitions that have keys; the others stay empty [16]
	Keys                 int               // the number of keys, spread evenly over UsedPartitions [160]
	DeletableKeys        int               // how many of the keys the load may also delete [0]
	MigrationRate        float64           // the approximate migration rate in records per second [no limit]
	MaxActiveMigrations  int               // the partitions that a node migrates at once
	MigrationWindowBytes int               // the unacknowledged migration bytes per peer
	MaxClockSkew         time.Duration     // each node's wall clock is ahead or behind by up to this [0]
	EntriesPerComparison int               // the index entries that one request of a migration or an XDR link compares
	OneBucket            bool              // all keys of a partition share a bucket hash
	// ParallelMigration makes migrations copy records outside their lock; see member.NamespaceConfig.
	ParallelMigration bool
	// IgnoreClockSkew lets nodes serve however far their clocks are apart.
	IgnoreClockSkew bool
	// InterruptedReads is the probability that a read is interrupted between fetching the record and checking
	// the lease and the mastership; see coroutines.go.
	InterruptedReads float64
	AutoRevive       bool // revive partitions without a Full replica automatically
	// SpareNodes is the number of nodes, with the highest IDs, that Start leaves down.
	SpareNodes int
	// SkipSearch lets new nodes serve before they have found their cluster.
	SkipSearch bool
	// AllowDeviceFaults allows failed devices and corrupt records.
	AllowDeviceFaults bool
	// Compression makes nodes compress records, replace their dictionaries often, and switch the setting at random.
	Compression bool
	// ReapEvery is the interval at which a node removes expired records [never].
	ReapEvery time.Duration
	// PurgeTombstones makes a node request, in some passes of its reaper, that tombstones are removed before their
	// retention ends; see member.Node.PurgeTombstones.
	PurgeTombstones bool
	// PaddingBytes is the number of padding bytes in a value [random, below 64].
	PaddingBytes int
	// MinPaddingBytes is added to the random padding of the puts of a Mix.
	MinPaddingBytes int
	// MemoryLimits overrides NamespaceConfig.MemoryLimit for individual nodes.
	MemoryLimits map[cluster.NodeID]int64
	// ReadRacks are assigned round-robin to the Client.ReadZone of the clients.
	ReadRacks []cluster.RackID
	// FillDelay is the setting migrate-fill-delay.
	FillDelay time.Duration
	// MaxAbsence is how long nodes may be separated and still merge their data [partition.MaxAbsence].
	MaxAbsence time.Duration
	// TombstoneRetention is how long tombstones are kept [member.TombstoneHorizon].
	TombstoneRetention time.Duration
}

func (c DataConfig) withDefaults() DataConfig {
	c.TombstoneRetention = cmp.Or(c.TombstoneRetention, member.TombstoneHorizon)
	c.MaxAbsence = cmp.Or(c.MaxAbsence, partition.MaxAbsence)
	c.Shards = cmp.Or(c.Shards, 4)
	c.UsedPartitions = cmp.Or(c.UsedPartitions, 16)
	c.Keys = cmp.Or(c.Keys, 160)
	if len(c.Namespaces) == 0 {
		c.Namespaces = []NamespaceConfig{durableStrong}
	}
	return c
}

// DataPlane holds the namespaces of a World, its clients, and the history of their operations. It
// observes all nodes at once, which no real node can, so protocol code must not depend on it.
type DataPlane struct {
	World          *World
	cfg            DataConfig
	rand           *rand.Rand
	keys           []*testKey
	redisKeys      []*redisKey // empty except in the scenarios with Redis clients
	usedPartitions []int       // the partitions that have keys
	viewPlans      map[cluster.ViewKey]*viewplan.Cluster
	configChanges  // how an operator has changed the configuration of nodes
	tables         []cachedTable
	Clients        []*Client
	lastOpID       uint64
	// AllowSplitBrain is set if both sides of a network partition may acknowledge writes, so that reads
	// may be stale.
	AllowSplitBrain            bool
	lateReadsDisabled          bool // set during the final reads, which a late or rejected device read could fail
	knownWrites                *knownWrites
	media                      []*storageMedia // the storage of each node and namespace; see mediaOf
	stateDirs                  map[nodeNamespace]*faulty.Dir
	conflictsOfExitedProcesses uint64          // the conflicts counted by processes that have exited
	ledger                     *conflictLedger // nil unless the run has network partitions
	xdrCluster                 *linkedCluster  // nil unless the cluster is linked with another
	Stats                      DataStats

	// onPut, if not nil, is called with the outcome of each put outside a batch.
	onPut func(k *testKey, st wire.Status)
	// onCall, if not nil, is called with the outcome of each call of Client.Do.
	onCall func(x *call, st wire.Status)
	// queueRead, if not nil, returns how long a read waits for its device.
	queueRead func(n *Node) time.Duration
	// inDoubtAfterStripeLoss counts the failed operations that are in doubt, and during which a stripe was lost.
	inDoubtAfterStripeLoss int
	// editReports, if not nil, may replace the reports of a commit while its plans are computed.
	editReports func(c *wire.Commit) (undo func())
}

// DataStats counts the outcomes that clients have observed.
type DataStats struct {
	Acked, Reads, NotFound, InDoubt, Rejected int
	CompressedRounds                          int                // rounds of background work after which a node held compressed records
	Reaped                                    int                // records removed completely
	Tombstoned                                int                // expired records that left a tombstone
	MaxLatency                                time.Duration      // the longest latency of an operation
	Discarded, CountedConflicts               uint64             // puts that merges discarded; puts counted as conflicts
	StopWritesRejections                      int                // writes rejected for lack of space
	ByKind                                    [opMasterCrash]int // finished operations by opKind; all requests precede opMasterCrash
	GroupedWrites                             uint64             // writes that shared a round trip; counted only with hot keys
	AppliedChanges, RejectedChanges           uint64             // see txn.Stats; counted only with hot keys
	ReplicaReads                              int                // reads that a replica served
	ZoneReads                                 int                // reads whose version a master confirmed to a replica
	Detours                                   int                // reads that a node sent to a replica in its zone
	PartialReads                              int                // forwarded Redis reads that a master ran
	Batches, Scans                            int                // batches and scans with a result for every record
}

// cachedTable is the partition table for a list of members.
type cachedTable struct {
	rf      int
	members []cluster.Member
	table   *partition.Table
}

// NewDataPlane returns a World whose nodes run the data plane.
func NewDataPlane(cfg Config, dc DataConfig) *DataPlane {
	d := &DataPlane{
		cfg:         dc.withDefaults(),
		rand:        rand.New(rand.NewPCG(cfg.Seed, 0xda7a)),
		viewPlans:   map[cluster.ViewKey]*viewplan.Cluster{},
		stateDirs:   map[nodeNamespace]*faulty.Dir{},
		knownWrites: newKnownWrites(),
	}
	d.World = NewWorld(cfg)
	d.World.data = d
	for _, n := range d.World.Nodes {
		if s := d.cfg.MaxClockSkew.Milliseconds(); s > 0 {
			n.WallOffset = time.Duration(d.rand.Int64N(2*s+1)-s) * time.Millisecond
		}
	}

	used := map[int]bool{}
	for len(d.usedPartitions) < d.cfg.UsedPartitions {
		if p := d.rand.IntN(cluster.Partitions); !used[p] {
			used[p] = true
			d.usedPartitions = append(d.usedPartitions, p)
		}
	}

	for i := range d.cfg.Keys {
		k := &testKey{index: i, deletable: i < d.cfg.DeletableKeys}
		for j := 0; j < len(k.digest); j += 4 {
			binary.LittleEndian.PutUint32(k.digest[j:], d.rand.Uint32())
		}

		// The keys are dealt to the used partitions in turn. The first 12 bits of a digest select its partition.
		k.partitionSlot = i % len(d.usedPartitions)
		k.namespaceIndex = i / len(d.usedPartitions) % len(d.cfg.Namespaces)
		pid := d.usedPartitions[k.partitionSlot]
		k.digest[0] = byte(pid)
		k.digest[1] = k.digest[1]&0xf0 | byte(pid>>8)
		if d.cfg.OneBucket {
			k.digest[4] |= 0xfc // these six bits select the bucket
		}

		// A key's history begins as if it had been deleted.
		k.writes = []*write{{removesRecord: true}}
		d.keys = append(d.keys, k)
	}
	return d
}

// clockTolerance returns the clock offset beyond which a node stops serving. It exceeds the offsets
// caused by MaxClockSkew and Config.PausesStopClocks, so that the data plane has to cope with those offsets.
func (d *DataPlane) clockTolerance() time.Duration {
	if d.cfg.IgnoreClockSkew || d.World.cfg.PausesStopClocks {
		return 365 * 24 * time.Hour
	}

	// Each clock is up to MaxClockSkew ahead or behind, so two clocks differ by up to twice as much.
	return wallclock.DefaultTolerance + 2*d.cfg.MaxClockSkew
}

// Start starts all nodes but the spare ones, and waits until they serve.
func (d *DataPlane) Start() error {
	for _, n := range d.World.Nodes[:len(d.World.Nodes)-d.cfg.SpareNodes] {
		n.Start()
	}
	return d.Await("all nodes serve", 10*time.Second, d.IsConverged)
}

// Await runs the simulation until ok returns true, and fails the run if that takes longer than limit.
func (d *DataPlane) Await(what string, limit time.Duration, ok func() bool) error {
	w := d.World
	end := w.now.Add(limit)
	for w.Err == nil && !ok() {
		if w.now >= end {
			w.fail("timed out after %v waiting for: %s; %s", limit, what, d.World.describeNodes())
			break
		}
		_ = w.Run(10 * time.Millisecond) // an error is in w.Err
	}
	return w.Err
}

// IsConverged reports whether all nodes that are up share a View in which every
// partition is served and nothing is left to migrate.
func (d *DataPlane) IsConverged() bool {
	if !d.World.AllServeOneView() {
		return false
	}
	for n := range d.World.liveNodes() {
		if p := n.proc.core.OwnProgress(); p.View != n.View().Key || !p.Done() || p.Unavailable > 0 {
			return false
		}
	}
	return true
}

// sharedViewPlan returns the tables and plans of a View. They are computed once for all nodes.
func (d *DataPlane) sharedViewPlan(c *wire.Commit, compute func() *viewplan.Cluster) *viewplan.Cluster {
	if m := d.viewPlans[c.View.Key]; m != nil {
		return m
	}
	if d.editReports != nil {
		defer d.editReports(c)()
	}
	m := compute()
	d.viewPlans[c.View.Key] = m
	d.knownWrites.pendingCommits = append(d.knownWrites.pendingCommits, c)
	return m
}

// sharedTable returns the partition table of a View. It reuses the table of an earlier View with
// the same nodes, because placement does not depend on incarnations.
func (d *DataPlane) sharedTable(v *cluster.View, rf int) *partition.Table {
	for _, t := range d.tables {
		if t.rf == rf && slices.EqualFunc(t.members, v.Members, func(a, b cluster.Member) bool {
			return a.Node == b.Node && a.Rack == b.Rack && a.Quiesced == b.Quiesced
		}) {
			return t.table
		}
	}
	t := partition.NewTable(v, rf)
	d.tables = append(d.tables, cachedTable{rf, v.Members, t})
	return t
}

// Conflicts returns the total number of discarded versions that the nodes have counted.
func (d *DataPlane) Conflicts() uint64 {
	sum := d.conflictsOfExitedProcesses
	for n := range d.World.liveNodes() {
		for _, s := range n.proc.namespaces {
			sum += s.conflictCount()
		}
	}
	return sum
}

// typicalRecordBytes is the approximate number of bytes that migrating one test record transfers.
const typicalRecordBytes = 128

// bodyOverhead bounds the size of a body without its padding.
const bodyOverhead = 32

// zeroPadding is the source of padding.
var zeroPadding [1 << 20]byte

func encodeBody(id uint64, pad int) []byte {
	b, err := record.AppendBody(make([]byte, 0, pad+bodyOverhead), "", record.Value{}, []record.Bin{
		{Name: "v", Value: record.Int(int64(id))}, {Name: "pad", Value: record.Bytes(zeroPadding[:pad])}})
	if err != nil {
		panic("sim: invariant: a body of two bins is valid: " + err.Error())
	}
	return b
}

// writeID returns the write ID that encodeBody stored in a record.
func writeID(b []byte) uint64 {
	v, _ := record.Body(b).RawBins().Get("v")
	id, _ := v.Int()
	return uint64(id)
}

// cleanUpProcess collects the counters of a process that has ended, and frees its resources.
func (d *DataPlane) cleanUpProcess(p *process) {
	for _, s := range p.namespaces {
		d.conflictsOfExitedProcesses += s.conflictCount()
		s.crashStore()
	}
	p.close()
}

// Close frees the memory of all nodes.
func (d *DataPlane) Close() {
	for _, n := range d.World.Nodes {
		if n.proc != nil {
			n.proc.close()
		}
	}
}
