// Package store defines what the planner needs to know about a database. Each database implements Store in a package of
// its own, and package registry lists them. The code that plans never branches on the name of a store: it calls a
// method or reads the Traits.
//
// Each store's package documents its memory formulas. Tests derive their expected values from those formulas, and
// compare them with real or recorded servers.
//
// Start reading at Store, then traits.go.
package store

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"headroom/planner/fact"
	"headroom/planner/model"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
	"headroom/planner/topology"
)

// Store is one version of a database. Its methods may be called from any goroutine.
type Store interface {
	Meter

	// ID returns the name and the version.
	ID() model.StoreID
	// Topology returns the rules by which the store distributes its data.
	Topology() topology.Topology
	// Traits returns the features and limits. The caller must not change them.
	Traits() *Traits
	// Defaults returns a new model with the costs for plans without measurements.
	Defaults() *model.Model
	// Check returns an error if a record or name of a namespace exceeds a limit of the store.
	Check(*requirements.Namespace) error

	// RecordSize returns the mean size of a record. expiring is the share of records with a TTL.
	RecordSize(r model.RecordShape, expiring float64) RecordSize
	// IndexBytes returns the memory of the index for one replica of the given number of records.
	IndexBytes(records float64) float64
	// DeadRecords counts the deleted and expired records that a namespace holds in the steady state.
	DeadRecords(*requirements.Requirements, *requirements.Namespace, RecordChurn) DeadRecords

	// Guarantees describes replication, failover and durability with the planned configuration.
	Guarantees(*requirements.Requirements) fact.List
	// Caveats returns the limitations of the store's formulas, for the reader of a plan.
	Caveats(*requirements.Requirements) Caveats
	// Deploy returns the configuration with which a cluster behaves as planned.
	Deploy(*Cluster) Deployment
}

// Sharder is a Store that runs one single-threaded process for each replica of a shard. All other
// stores run one multi-threaded process on each node.
type Sharder interface {
	Store
	// Slots returns the number of hash slots of a cluster.
	Slots() int
	// TableBytes returns the size of one hash table of a process with the given number of keys. slots is the number of
	// hash slots that the process owns, or 0 if it is the only primary. Keys with a TTL are also in a second table.
	TableBytes(keys float64, slots int) float64
	// TablePerSlot reports whether the tables of a cluster are divided by hash slot, so that their
	// total size does not depend on the number of shards.
	TablePerSlot() bool
	// ClusterKeyBytes returns the additional bytes that each key takes if there are several shards.
	ClusterKeyBytes() float64
	// Process returns the threading and the extra CPU costs of a process with the given settings.
	Process(*requirements.Store) ProcessCPUModel
	// MinBacklog returns the smallest size of the replication backlog in bytes.
	MinBacklog() float64
	// LoadsSnapshotsOf reports whether the server can load the snapshots of another server of its family, and replicate
	// from it.
	LoadsSnapshotsOf(model.StoreID) bool
}

// Licensor is a Store that has a free and a paid edition.
type Licensor interface {
	// NeedsLicense reports whether a cluster exceeds the free edition. It reads only the cluster's sizes and requirements.
	NeedsLicense(*Cluster) bool
	// FreeNodes returns the most nodes that the free edition allows.
	FreeNodes() int
}

// RecordSize is the size of a record in bytes.
type RecordSize struct {
	Body          int     // the encoded size on the network
	Memory, Flash float64 // the stored size in memory and on a device, without the index
	Pages         float64 // the mean number of pages that a read from a device touches
}

// RecordChurn holds the live records of a namespace, their TTL in seconds, and the average writes
// and deletes per second.
type RecordChurn struct{ Records, TTL, Puts, Deletes float64 }

// DeadRecords counts the records of one replica that are stored but not live.
type DeadRecords struct {
	Tombstones, Expired float64
	// ExpiryDeletes is the rate at which the store removes expired records with replicated deletes.
	ExpiryDeletes float64
	// TombstoneBytes is the size of a tombstone on a device.
	TombstoneBytes float64
	// DelayedRemovals lists the dead records that stay on flash for longer, until a scan of the device frees them. Scan is
	// the speed of that scan.
	DelayedRemovals []DelayedRemoval
	Scan            DeviceScan
}

// DeviceScan is the pace at which a store scans a device for dead records.
type DeviceScan struct {
	BlockBytes   float64 // the bytes that are read in one step
	StepSeconds  float64 // the seconds for each step
	PauseSeconds float64 // the seconds between two scans
}

// DelayedRemoval describes a class of dead records whose removal is delayed. Such a record stays until a scan of the device
// finds that the record's older version has been overwritten.
type DelayedRemoval struct {
	Rate float64 // records per second
	// OlderVersionAge is the age of the older version, in seconds, when the dead record would normally be removed. The device
	// has had that long to overwrite the older version, which shortens the wait.
	OlderVersionAge float64
	// Tombstone is true if the records are tombstones, and false if they are expired records. An expired record still
	// takes the space of its body.
	Tombstone bool
	// OnlyIfDefragmented reports that only the records which defragmentation has moved must wait, because the others have no second
	// copy on the device.
	OnlyIfDefragmented bool
}

// Caveats holds the limitations that a plan states for a store.
type Caveats struct {
	Unverified  fact.List // the parts of a plan that verify cannot check
	Assumptions []planfile.Assumption
}

// Registry lists the constructors of stores. An empty version selects the default version.
type Registry []func(version string) Store

// Names returns the names of the stores.
func (r Registry) Names() []string {
	var names []string
	for _, open := range r {
		names = append(names, open("").ID().Name)
	}
	return names
}

// Open returns the store with the given name and version.
func (r Registry) Open(id model.StoreID) (Store, error) {
	id, err := model.ParseStoreID(id.String())
	if err != nil {
		return nil, err
	}
	i := slices.Index(r.Names(), id.Name)
	if i < 0 {
		return nil, fmt.Errorf("unknown store %q: want one of %s", id.Name, strings.Join(r.Names(), ", "))
	}
	return r[i](id.Version), nil
}

// ReleaseNumber returns a store's version as 100 times the major number plus the minor number, such as 702 for "7.2". It
// uses defaultVersion if version is empty or is a prefix of defaultVersion, as "8" is of "8.1".
func ReleaseNumber(version, defaultVersion string) int {
	if strings.HasPrefix(defaultVersion, version+".") {
		version = defaultVersion
	}
	major, rest, _ := strings.Cut(cmp.Or(version, defaultVersion), ".")
	minor, _, _ := strings.Cut(rest, ".")
	majorNumber, _ := strconv.Atoi(major)
	minorNumber, _ := strconv.Atoi(minor)
	return 100*majorNumber + minorNumber
}

// IsMemoryFormulaChecked reports whether the memory formula of the store's version was compared with a real server.
func IsMemoryFormulaChecked(s Store) bool {
	version := s.Traits().DefaultVersion
	return ReleaseNumber(s.ID().Version, version) == ReleaseNumber("", version)
}

// Replicates reports whether a store can copy data, so that it has replicas and rebuilds.
func Replicates(s Store) bool { return s.Topology().MaxCopies() > 1 }

// CheckNamespaces returns the first error of s.Check for the namespaces of r.
func CheckNamespaces(s Store, r *requirements.Requirements) error {
	for i := range r.Namespaces {
		if err := s.Check(&r.Namespaces[i]); err != nil {
			return fmt.Errorf("namespace %q exceeds a limit of %s: %w", r.Namespaces[i].Name, s.ID().Title(), err)
		}
	}
	return nil
}

// AdaptRequirements returns the complete requirements for a store: a copy with the planner's choices and the store's defaults, and
// without the settings that the store lacks. The copy's Warnings describe the ignored settings.
func AdaptRequirements(s Store, r *requirements.Requirements) *requirements.Requirements {
	r = r.Clone()
	supports, title := s.Traits().Storage, s.ID().Title()
	r.SpreadAssumedSizes()
	r.ApplyDefaultModes(s.Traits().SafeByDefault)
	if r.IsAssumed(nil, requirements.KeyCopies) && !Replicates(s) {
		r.Redundancy.Copies = []int{1}
	}
	if r.Cache.Full && ForbidsEviction(s, r) {
		r.Cache.Full = false
		r.Warnings = append(r.Warnings, "cache.full has no effect, because store.maxmemory-policy is noeviction")
	}

	for i := range r.Namespaces {
		n := &r.Namespaces[i]
		n.Flash = n.Flash || r.PlannerChoices.Flash && supports.Flash
		r.Warnings = append(r.Warnings, adaptStorageOptions(s, n)...)
		if r.PlannerChoices.DictionaryCompression && n.MayChooseDictionary() { // the ratio was cleared above if the store has no dictionary
			n.Compression = requirements.DictionaryCompression
		}
		n.MemoryOnly = n.MemoryOnly || !supports.Log
		if n.SyncWrite && !n.IsPersistent() {
			r.Warnings = append(r.Warnings, fmt.Sprintf("%s: commit-to-device has no effect on %s without storage: flash", n.Name, title))
			n.SyncWrite = false
		}
		if !n.Flash || supports.Flash || !supports.Snapshots {
			continue
		}

		// The records stay in memory but must survive a restart, so files take the place of flash.
		if r.Store.AOF == "" {
			text := fmt.Sprintf("%s: %s keeps all data in memory, so storage: flash is planned as snapshots", n.Name, title)
			if n.SyncWrite {
				text += "; commit-to-device needs store.aof=always"
			}
			r.Warnings = append(r.Warnings, text)
			r.Store.Snapshots = true
		} else if n.SyncWrite {
			r.Store.AOF = "always"
		}
		n.Flash, n.SyncWrite = false, false
	}
	return r
}

// ForbidsEviction reports whether the user stated noeviction for a store that has this policy.
func ForbidsEviction(s Store, r *requirements.Requirements) bool {
	const key = requirements.KeyEvictionPolicy
	return r.Store.EvictionPolicy == "" && !r.IsAssumed(nil, key) && UsesKey(s, key)
}

// CheckSuitability returns the reason why the store cannot meet the requirements at any cluster size, or nil.
func CheckSuitability(s Store, r *requirements.Requirements) error {
	t, title := s.Traits(), s.ID().Title()
	memoryOnly := !t.Storage.Flash && !t.Storage.Snapshots
	switch {
	case memoryOnly && r.OnFlash():
		return fmt.Errorf("%s keeps all data in memory and cannot use devices: set storage=dram", title)
	case memoryOnly && r.Store.Forks():
		return fmt.Errorf("%s cannot write its data to a disk: remove store.snapshots and store.aof", title)
	case r.Redundancy.StrongConsistency && !t.Replication.Strong:
		return fmt.Errorf("%s %s and cannot provide redundancy.mode=sc", title, s.Topology().Phrases().Replication)
	case r.Redundancy.StrongConsistency && r.UsesXDR() && !t.Replication.StrongXDR:
		return errors.New("XDR cannot ship a strong-consistency namespace: " +
			"set redundancy.mode=ap, or remove xdr.targets and redundancy.sites")
	}
	return cmp.Or(checkApplicationFeatures(s, r), s.Topology().Check(r), checkHitRatio(s, r), CheckNamespaces(s, r))
}

// UsesKey reports whether the plans of a store depend on a key of the requirements. The keys of the store section
// apply only to a Sharder, and most observations apply only to a store with API.Collections. Any other key applies
// unless IgnoresKey reports true.
func UsesKey(s Store, key string) bool {
	last := key[strings.LastIndex(key, ".")+1:]
	switch {
	case requirements.IsStoreKey(key):
		_, configurable := s.(Sharder) // the store section describes the processes of shards
		return configurable
	case last == "observed-hot-share", last == "observed-read-size", last == "observed-write-size":
		return true
	case last == "default-ttl", last == "observed-size-factor", last == "observed-index-size":
		return s.Traits().Storage.Flash
	case strings.HasPrefix(last, "observed-"), last == "collection-share", last == "hash-share":
		return s.Traits().API.Collections
	}
	return !IgnoresKey(s, key)
}

// SameFamily reports whether two stores are versions or forks of one server.
func SameFamily(a, b Store) bool {
	return cmp.Or(a.Traits().Family, a.ID().Name) == cmp.Or(b.Traits().Family, b.ID().Name)
}

// ExpiryIndexer is a Store whose index is larger in a namespace with TTLs.
type ExpiryIndexer interface {
	// ExpiryIndexBytes returns the additional bytes for each record of such a namespace, whether it has a TTL or not.
	ExpiryIndexBytes() float64
}

// WritesWait reports whether s acknowledges the writes of any namespace only after all replicas have them.
func WritesWait(s Store, r *requirements.Requirements) bool {
	return s.Traits().Replication.Sync && (r.Redundancy.StrongConsistency || r.WaitsForAllReplicas())
}

// ChecksVersions reports whether a replica in the client's zone supplies values, while the master confirms their versions. A gateway
// always does that, but cluster clients connect to the masters themselves.
func ChecksVersions(s Store, r *requirements.Requirements) bool {
	if UsesRedisGateway(s, r) {
		return r.Application.Protocol == requirements.RedisProtocol
	}
	return r.Traffic.ZoneLocalReads && r.Redundancy.StrongConsistency && s.Traits().Replication.VersionCheckBytes > 0
}

// ReadsInZone reports whether the clients of s get their values from a replica in their own zone.
func ReadsInZone(s Store, r *requirements.Requirements) bool {
	return ChecksVersions(s, r) || r.Traffic.ZoneLocalReads && !r.Redundancy.StrongConsistency && !UsesRedisGateway(s, r)
}
