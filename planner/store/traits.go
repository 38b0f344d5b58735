package store

import "headroom/planner/requirements"

// Traits are the facts about a store that do not depend on the requirements. A zero field means
// that the store lacks the feature or the limit.
type Traits struct {
	Product
	Storage     Storage
	Replication Replication
	API         API
	Limits      Limits
	Restart     *RestartCosts // nil if restarts are not modeled
	// SafeByDefault reports that the store has strong consistency and durable writes, unless the requirements say otherwise.
	SafeByDefault bool
	// IgnoredKeys lists keys of the requirements that have no effect on the store. It omits the keys that IgnoresKey
	// derives from the other traits.
	IgnoredKeys []string
}

// Product holds the names and the terms under which a store is distributed.
type Product struct {
	// Description is a phrase that introduces a store which readers may not know.
	Description string
	// Family names the original server of which the store is a fork or a version. Empty means the store's own name.
	// Stores of one family have the same protocol, statistics and CPU costs.
	Family string
	// DefaultVersion is the version against which the formulas were checked.
	DefaultVersion string
	// ConfigFile is the name under which the configuration of a node is saved.
	ConfigFile string
	// DeployCommand is the command that turns a plan file into a deployment, with %s for the file. It may be empty.
	DeployCommand string
	// HasPaidEdition reports that the store has an edition with a paid license.
	HasPaidEdition bool
	// ShownByDefault marks the store that plans show for comparison if the user has chosen none, because it is the usual choice.
	ShownByDefault bool
	// Monitoring selects how the drift command queries a running cluster.
	Monitoring Monitoring
}

// Monitoring is a protocol by which servers report their data size and load.
type Monitoring int

const (
	// MetricsEndpoints are Prometheus endpoints, one on each node.
	MetricsEndpoints Monitoring = iota + 1
	// InfoCommand is the command INFO of the Redis protocol.
	InfoCommand
)

// Storage lists the ways in which a store can keep its records.
type Storage struct {
	Flash      bool // records can be kept on devices
	Snapshots  bool // a forked process writes the records in memory to a disk
	Eviction   bool // a full process can evict the least recently used keys
	StoredKeys bool // every record contains its key
	// Log reports that records in memory can also be written to a log, and GroupCommit that waiting writes share a sync.
	Log, GroupCommit bool
	// RenewalsPerRead is the number of records that a cache rewrites for each read, to evict the least recently used keys.
	RenewalsPerRead float64
	// ReadCacheBytes returns the size of the cache that keeps the hottest records of a namespace off its devices, on a
	// server with the given memory. It is nil if plans count on no such cache.
	ReadCacheBytes func(memory int64) int64
	// Compression lists the values of the key compression that the store supports, if it is a Compressor.
	Compression []string
}

// Replication lists the modes of replication that a store supports.
type Replication struct {
	Sync      bool // a write can wait for its replicas
	Strong    bool // a namespace can be strongly consistent
	StrongXDR bool // a strong-consistency namespace can be shipped to other clusters
	Witness   bool // a node can vote without storing records, and at most model.MaxVoters nodes vote
	FillDelay bool // re-replication can be postponed
	// VersionCheckBytes is the size of the messages with which a master confirms a replica's version, so that the replica can serve
	// a strongly consistent read of at least MinCheckedReadBytes. It is zero if only masters serve such reads.
	VersionCheckBytes, MinCheckedReadBytes float64
	// ChangeBytes returns the data that a replica receives for an update of a record, and false if it receives the whole record.
	// It is nil if the store has no such changes.
	ChangeBytes     func(recordBytes, writtenBytes float64) (float64, bool)
	SendsCompressed bool // a replica receives a record as the master stores it
	// QuorumReads reports that a strongly consistent read waits for a quorum, as the sites command assumes.
	QuorumReads bool
	// SilentFailureDelay is the extra time, in seconds, to detect a lost machine compared with a crashed process,
	// whose closed port reveals the crash. It is zero if the same timeout detects both failures.
	SilentFailureDelay float64

	// MinMigrateRate returns the lowest rate, in bytes per second, to which a node slows a rebuild to protect its clients.
	// It is nil if the store has no adaptive throttle.
	MinMigrateRate func(heldBytes float64) float64
}

// RestartCosts holds the costs of restarting a node. CPU times are seconds for each index entry of a namespace on
// devices, on the machine of the default costs.
type RestartCosts struct {
	FixedSec       float64 // the time to stop, start and rejoin without data
	MaxHandoverSec float64 // the longest time for which a stopping node copies data to other nodes

	SavedIndexBytes float64 // the size of an entry in the index that a clean stop saves
	CleanCPU        float64 // saving and loading the index, on all cores
	ScanCPU         float64 // rebuilding the index from the devices after a crash, on all cores
}

// API describes the interface that a store offers to applications.
type API struct {
	// ExclusiveConnections reports that a connection carries one request at a time, so that requests
	// share a batch only if the client sends them as one.
	ExclusiveConnections bool
	// Collections reports that commands read and change parts of a value in place. An update is
	// then a single write, and the costs in requirements.ObservedCosts apply.
	Collections bool
	// RedisClients reports that the store's own clients are those of Redis.
	RedisClients bool
	// RedisGateway reports that the store serves Redis clients besides its own, as package node/redis defines.
	RedisGateway bool
	// LRUEviction reports that the store has requirements.Eviction only where Requirements.AllowsLRUEviction says so.
	LRUEviction bool
	// Commands holds the default costs of commands, which apply if the requirements have no observed costs.
	Commands []CommandCost
	// Features lists the features that the store provides to any application. FeaturesIfCurrentStore lists the features that count
	// as provided only if the application already runs on this store.
	Features, FeaturesIfCurrentStore []requirements.Feature
}

// Limits bound the clusters of a store.
type Limits struct {
	// Nodes is the size of the largest cluster that can run.
	Nodes int
	// ProductionVCPU is the fewest vCPUs of a server that the vendor supports in production.
	ProductionVCPU float64
	// NamespaceRecords and NamespaceMemoryBytes are the most index entries, and the most bytes of bodies in memory,
	// that one namespace can have on one node.
	NamespaceRecords, NamespaceMemoryBytes float64
	// TestedRecords is the most records that a test of this project has put on a node. It is zero for another vendor's store.
	TestedRecords float64
	// MemoryFill caps limits.memory if records are in memory.
	MemoryFill float64
	// DeviceFill is the default of limits.device. If it is zero, only defragmentation limits the fill of a device.
	DeviceFill float64
	// MinLowWaterMark is the lowest low-water mark of defragmentation that a plan configures.
	MinLowWaterMark float64
	// DefragsOnDemand reports that the store has no setting for the mark, which follows from the fill of a device.
	DefragsOnDemand bool
	// MeasuredCores is the most cores that a node had in the benchmarks behind the default costs.
	MeasuredCores float64
	// SerialSections are the serial sections of a multi-threaded process.
	SerialSections []SerialSection
	// DataLimitSetting names the setting that limits the data of a process.
	DataLimitSetting string
	// BaseDataBytes is the number of bytes that a process without keys counts against the DataLimitSetting setting.
	BaseDataBytes float64
	// ConnectionBytes is the memory that each client connection takes in one process,
	// including the kernel's. If it is zero, limits.memory-reserve must cover the connections.
	ConnectionBytes float64
}
