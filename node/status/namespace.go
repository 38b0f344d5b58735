package status

import "fmt"

// Evicting is the Namespace.Eviction of a node that evicts records.
const Evicting = "evicting"

// Namespace is one namespace.
type Namespace struct {
	Name   string  `json:"name"`
	RF     int     `json:"rf"`   // the replication factor
	Mode   string  `json:"mode"` // "ap" or "strong"
	Strong *Strong `json:"strong,omitempty"`
	// AwaitsStrong says why the namespace is still AP, although a member is configured for strong consistency.
	AwaitsStrong string `json:"awaits_strong,omitempty"`
	// Commit says which replicas have a write before it is acknowledged: "all" or "master".
	Commit      string         `json:"commit"`
	Masters     map[string]int `json:"masters"` // the number of partitions that each member masters, by node ID
	Copies      map[string]int `json:"copies"`  // the number of replicas that each member is assigned, by node ID
	Balance     Balance        `json:"balance"`
	Migrations  Migrations     `json:"migrations"`
	Unavailable int            `json:"unavailable_partitions"`
	// Awaited lists the absent nodes that may have newer records of unavailable partitions.
	Awaited []string `json:"awaited_nodes,omitempty"`
	// Lacking lists the members that do not have the namespace.
	Lacking []string `json:"missing_on,omitempty"`
	// WithoutDevice lists the members that hold no replicas of the namespace, because all its devices have failed on them.
	WithoutDevice []string `json:"without_device,omitempty"`
	// OfflineReplicas counts the replicas that this node keeps on devices that are stalled, have failed or are missing.
	OfflineReplicas int `json:"offline_replicas,omitempty"`
	// IncompleteReplicas counts the replicas that are assigned to this node, and that it has yet to receive in full.
	IncompleteReplicas int `json:"incomplete_replicas,omitempty"`
	// SurplusReplicas counts the complete replicas that this node keeps until the nodes to which they are assigned have them.
	SurplusReplicas int `json:"surplus_replicas,omitempty"`
	// EffectiveRF is the replication factor in force, if the settings of the other members override RF.
	EffectiveRF int `json:"effective_rf,omitempty"`
	// SetAside lists the members whose replicas are set aside until an operator runs `resolve`.
	SetAside []SetAside `json:"set_aside,omitempty"`
	// RolledBack lists the members whose replicas of unavailable partitions come from snapshots.
	RolledBack []string `json:"rolled_back,omitempty"`

	ConflictsDiscarded uint64    `json:"conflicts_discarded"` // the sum of the counts in Conflicts
	Conflicts          Conflicts `json:"conflicts"`           // the discarded writes by cause
	// RestartLoses says what a restart of all nodes would lose, if they have this node's settings: LosesNothing,
	// LosesLastWrites or LosesAllRecords. Witnesses and releases up to 0.10 leave it empty.
	RestartLoses string `json:"restart_loses,omitempty"`
	// OnTmpfs reports that a device or the log is a file in memory, so a reboot loses it whatever RestartLoses says.
	OnTmpfs bool `json:"on_tmpfs,omitempty"`
	// Log describes the log in the data-dir, if the namespace has one. Its size grows with the records.
	Log *Device `json:"log,omitempty"`
	// StopWrites reports that the namespace is too full on this node to accept writes.
	StopWrites bool `json:"stop_writes"`

	// TombstoneCause is set if tombstones make the namespace full or nearly full, and says when they are freed.
	TombstoneCause string `json:"tombstone_cause,omitempty"`

	// Compression reports that compression is configured. CompressionRatio is the original size of this node's record
	// bodies divided by their stored size; it is 1 if none is compressed. The sizes elsewhere in the status are stored
	// sizes.
	Compression      bool    `json:"compression"`
	CompressionRatio float64 `json:"compression_ratio"`
	// Compressing reports that the node is training a dictionary, or compressing stored records with it.
	Compressing bool `json:"compressing"`
	// Dictionaries counts the compression dictionaries. RetiringDictionaries counts those that are being replaced.
	Dictionaries         int `json:"dictionaries"`
	RetiringDictionaries int `json:"retiring_dictionaries"`

	// EvictionHeldBack reports that the node does not evict, because its limit is far below its usage and the other nodes' limits.
	EvictionHeldBack bool `json:"eviction_held_back,omitempty"`
	// Renewals counts the records that reads on this node have saved from eviction since the process started.
	Renewals uint64 `json:"renewals,omitempty"`
	// Overruled lists this node's settings that do not apply, because too few members have them.
	Overruled []string `json:"overruled_settings,omitempty"`

	Capacity      string  `json:"capacity"`   // roomy, nearly full (writes will stop soon), stopped
	UsedPct       float64 `json:"used_pct"`   // usage in percent of the fullest device or of the memory limit
	FilledPct     float64 `json:"filled_pct"` // usage in percent of the stop-writes threshold
	Eviction      string  `json:"eviction"`   // off, idle, soon, evicting, stalled
	Evicted       uint64  `json:"evicted"`    // records evicted since the process started
	Limits        Limits  `json:"limits"`
	Records       uint64  `json:"records"`           // LiveRecords plus DeadRecords on this node
	LiveRecords   uint64  `json:"live_records"`      // records that clients can read
	DeadRecords   uint64  `json:"dead_records"`      // expired or evicted records that still take space
	Tombstones    uint64  `json:"tombstones"`        // markers of deleted records on this node
	MemoryBytes   int64   `json:"memory_used_bytes"` // memory used by the index and by in-memory records
	Damaged       uint64  `json:"damaged_records"`   // corrupt records that have not yet been repaired or overwritten
	Reads         uint64  `json:"reads"`             // reads that this node has served since it started
	Writes        uint64  `json:"writes"`            // writes that this node has executed as master since it started
	Updates       uint64  `json:"updates"`           // the subset of Writes that change part of a record or its TTL
	Deletes       uint64  `json:"deletes"`           // the subset of Writes that delete a record
	RecordBytes   int64   `json:"record_bytes"`      // size in memory or on devices, without index and tombstones
	ReplicaWrites uint64  `json:"replica_writes"`    // writes that this node has applied as a replica
	// InDoubt counts the writes that may or may not have taken effect.
	InDoubt      uint64  `json:"in_doubt"`
	Parked       uint64  `json:"parked"`        // requests that had to wait until their partition could serve them
	Forwarded    uint64  `json:"forwarded"`     // requests that this node forwarded to the partition's master
	ZoneReads    uint64  `json:"zone_reads"`    // the forwarded reads whose value this node supplied, so that it stayed in the zone
	ReadLatency  Latency `json:"read_latency"`  // latency of the gets that clients sent to this node
	WriteLatency Latency `json:"write_latency"` // latency of all other requests that clients sent to this node
	// ReadHistogram and WriteHistogram hold all read and write latencies sampled since the process started.
	ReadHistogram  Histogram `json:"read_histogram"`
	WriteHistogram Histogram `json:"write_histogram"`

	ReadCache *ReadCache `json:"read_cache,omitempty"` // nil if the namespace has no read cache
}

// The values of Namespace.RestartLoses.
const (
	LosesNothing    = "nothing"
	LosesLastWrites = "last-writes" // those of the last two seconds, and only after a crash
	LosesAllRecords = "all-records"
)

// ReadCache describes the cache of frequently read records of a namespace on devices.
type ReadCache struct {
	SizeBytes int64  `json:"size_bytes"` // memory that the cache may take, in addition to memory-limit
	UsedBytes int64  `json:"used_bytes"` // bytes of the cached records
	Hits      uint64 `json:"hits"`       // client reads that the cache has served
	Misses    uint64 `json:"misses"`     // client reads that a device has served; merged reads count once
}

// Limits holds the settings at which a namespace expires or evicts records, or stops writes.
type Limits struct {
	MemoryUsedBytes   int64  `json:"memory_used_bytes"`
	MemoryLimitBytes  int64  `json:"memory_limit_bytes"`     // 0: none
	DataInMemory      bool   `json:"data_in_memory"`         // false: only the index is in memory
	StopWritesUsedPct int    `json:"stop_writes_used_pct"`   // writes stop at this usage, in percent
	EvictPolicy       string `json:"evict_policy,omitempty"` // the policy in force: expiry, or lru if all members have it
	EvictUsedPct      int    `json:"evict_used_pct"`         // eviction starts at this usage, in percent; 0: eviction is off
	DefaultTTLS       int64  `json:"default_ttl_s"`          // 0: records without a TTL never expire
}

// Histogram is a latency histogram of sampled requests.
type Histogram struct {
	// Counts has an element for each of Status.LatencyBoundsUS, and a last one for slower
	// requests. The elements are not cumulative.
	Counts []uint64 `json:"counts"`
	SumS   float64  `json:"sum_s"` // the sum of the sampled latencies
}

// Latency summarizes a sample of the reads or writes that clients sent to this node in the
// last WindowS seconds. A percentile is nil if there are too few samples.
type Latency struct {
	Samples uint64   `json:"samples"`
	WindowS float64  `json:"window_s"`
	P50US   *float64 `json:"p50_us"`
	P99US   *float64 `json:"p99_us"`
}

// Conflicts counts the acknowledged writes that this node discarded after network
// partitions, by when the conflict was resolved.
type Conflicts struct {
	Merge  uint64 `json:"merge"`  // resolved while replicas were merged
	Access uint64 `json:"access"` // resolved when a client accessed the record before the merge
}

// Migrations describes the migrations that this node drives as acting master. The
// cluster's total is the sum over all nodes.
type Migrations struct {
	PartitionsLeft int      `json:"partitions_left"`
	BytesLeft      int64    `json:"bytes_left"`
	ETAS           *float64 `json:"eta_s"`       // estimated seconds remaining; null if unknown
	BytesMoved     uint64   `json:"bytes_moved"` // bytes sent to new replicas or fetched from unmerged ones
	// Delayed counts the partitions that wait for migrate-fill-delay, which ends in DelayLeftS
	// seconds. NoRoom counts those with a replica node that has no space. UnderReplicated counts
	// the partitions of either kind that have too few complete replicas; PartitionsLeft includes
	// them.
	Delayed         int     `json:"delayed_partitions"`
	DelayLeftS      float64 `json:"delay_left_s"`
	NoRoom          int     `json:"no_room_partitions"`
	UnderReplicated int     `json:"under_replicated_partitions"`
	Declined        int     `json:"declined_copies"` // replicas that this node has no space for
	// Stalled counts the partitions whose migration has repeated one step for 15 s or more. StallCause describes the
	// oldest of them.
	Stalled    int    `json:"stalled_partitions,omitempty"`
	StallCause string `json:"stall_cause,omitempty"`
}

// Balance describes how evenly a namespace is distributed once all migrations have
// finished.
type Balance struct {
	MasterSpread int `json:"master_spread"` // largest difference in master count between nodes that are not quiesced
	CopySpread   int `json:"copy_spread"`   // largest difference in replica count between nodes that are not quiesced
	// Racks is the number of racks available for replicas. A node without a rack counts as its
	// own rack.
	Racks int `json:"racks"`
	// Note explains why the distribution is uneven or why replicas share a rack. Otherwise it is
	// empty.
	Note string `json:"note,omitempty"`
}

// SetAside describes the replicas that a member keeps out of service, because they are too old
// to merge and may hold the only copy of some records.
type SetAside struct {
	Node       string `json:"node"`
	Addr       string `json:"addr"`
	Partitions int    `json:"partitions"`
	Records    int64  `json:"records,omitempty"` // reported only by the member itself
}

// Advice tells an operator how to merge or drop the replicas.
func (a *SetAside) Advice(namespace string) string {
	return fmt.Sprintf("run `headroom-node resolve --namespace %s --addr %s` with --merge to keep their records, "+
		"which can bring deleted records back, or with --drop to erase them", namespace, a.Addr)
}

// Strong holds the additional status of a strong-consistency namespace.
type Strong struct {
	Open bool `json:"open"` // the namespace serves requests
	// Why says why the namespace is unavailable or, if Open is set, why the last roster change was rejected.
	Why       string     `json:"why,omitempty"`
	ChangedMS int64      `json:"changed_unix_ms"`         // when Open last changed
	Roster    *Roster    `json:"roster"`                  // null if no roster is set
	Votes     int        `json:"votes"`                   // roster votes present in the view
	Needed    int        `json:"votes_needed"`            // the votes that make a quorum
	Strangers []Stranger `json:"strangers"`               // roster nodes that are members but cannot vote
	Served    int        `json:"partitions_served"`       // partitions that serve requests; 0 unless Open is set
	NoCopy    int        `json:"partitions_without_copy"` // partitions that have no master
	LossMS    int64      `json:"given_up_unix_ms"`        // when data loss was last accepted; 0: never
	Confirmed uint64     `json:"confirmations"`           // rounds in which a quorum confirmed the view to this node
	ConfirmUS uint64     `json:"confirm_us"`              // total duration of those rounds
	Refused   uint64     `json:"answers_refused"`         // responses withheld because the view had ended
}

// Roster describes the voters of a strong-consistency namespace.
type Roster struct {
	Number uint64   `json:"number"` // increases with each change
	Nodes  []string `json:"nodes"`
	// Casting is the node that breaks the tie when exactly half of the votes are present.
	Casting   string `json:"casting"`
	MastersAt uint8  `json:"masters_at,omitempty"` // the preferred site for masters; 0: no preference
	// Follows is set if the voters follow the members, and not if an operator has fixed them.
	Follows bool `json:"follows_members"`
	// Critical lists the voters of a site, rack or node whose failure would end the quorum of all voters.
	Critical []string `json:"critical_nodes,omitempty"`
}

// Stranger is a roster node that cannot vote.
type Stranger struct {
	Node string `json:"node"`
	Why  string `json:"why"`
}
