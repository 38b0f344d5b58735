package requirements

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"headroom/planner/model"
	"headroom/planner/store"
)

// Store holds the settings of a Valkey or Redis deployment. Other stores ignore them.
type Store struct {
	Shards       int     // zero lets the planner choose
	MaxShardSize float64 // bytes of data in one shard; zero means no limit
	NodeTimeout  float64 // cluster-node-timeout, in seconds
	Snapshots    bool    // every process forks regularly to write RDB or AOF files
	Policy       string  // maxmemory-policy; empty means noeviction
}

// evictionPolicy matches the values of maxmemory-policy that evict keys.
var evictionPolicy = regexp.MustCompile(`^(allkeys|volatile)-(lru|lfu|lrm|random)$|^volatile-ttl$`)

// IsEvictionPolicy reports whether a value of maxmemory-policy evicts keys.
func IsEvictionPolicy(policy string) bool { return evictionPolicy.MatchString(policy) }

// MaxMemoryPolicy returns the value of maxmemory-policy.
func (s *Store) MaxMemoryPolicy() string { return cmp.Or(s.Policy, "noeviction") }

// Today describes the cluster that serves the load now. A zero value is unknown.
type Today struct {
	Servers int
	Type    string  // a machine type of the catalogs
	USD     float64 // per hour, for all servers; zero means the catalog's price

	Store  store.Store
	Copies int // the replication factor
	Shards int // primaries of Valkey or Redis
	// Fragile reports that the loss of one server can cause an outage, whatever Copies says.
	Fragile bool

	VCPU, Memory float64 // of one server; Type takes precedence
	// DataLimit is the configured limit of the fullest process in bytes, such as maxmemory, and
	// DataUsed is the measured amount that counts against it.
	DataLimit, DataUsed float64
	// CPUUsed is the number of cores that the busiest process uses at the average rates.
	CPUUsed float64
	// MeasuredData and MeasuredRate are the result of Requirements.Volume when DataUsed and CPUUsed
	// were measured. If MeasuredData is zero, the measurements apply to the namespaces as they are.
	MeasuredData, MeasuredRate float64
	Evicting                   bool // the cache is full and evicts keys
}

// Volume returns the bytes of all keys and values, and the average operations per second, at the
// median of every range and without growth.
func (r *Requirements) Volume() (data, rate float64) {
	for i := range r.Namespaces {
		n := &r.Namespaces[i]
		for _, s := range n.Sizes(func(t *model.Triple) float64 { return t.P50 }) {
			data += (n.Records.P50 + n.InsertRate.P50*n.TTL.P50) * s.Share * (s.Bytes + n.Key.P50)
		}
		rate += n.Reads.P50 + n.Writes.P50 + n.Updates.P50 + n.InsertRate.P50 + n.Deletes.P50
	}
	return data, rate
}

// Observed holds measurements of a namespace on today's Valkey or Redis. Zero means not measured.
type Observed struct {
	Collections           float64 // the share of keys that are not strings
	Hashes                float64 // the share of keys that are hashes, whose fields Bins describes
	MemoryPerKey          float64 // bytes, including the hash tables
	ReadCPU, WriteCPU     float64 // mean execution time of a command in seconds, without network I/O
	ReadBytes, WriteBytes float64 // mean size of the response to a read, and of a write request
}

// ExpiringShare returns the share of the records that have a TTL.
func (n *Namespace) ExpiringShare() float64 {
	if n.Expiring == 0 && n.TTL.P90 > 0 {
		return 1
	}
	return n.Expiring
}

// KeyBytes returns the length of a Valkey or Redis key, which is always stored.
func (n *Namespace) KeyBytes(at Pick) int {
	if n.Key == (model.Triple{}) {
		return store.DefaultKeyBytes
	}
	return int(at(&n.Key) + 0.5)
}

// forgetObservedSizes removes the measured sizes if key changes the shape of the records, because
// they would hide the change. It reports whether there were any.
func (n *Namespace) forgetObservedSizes(key string) bool {
	o := &n.Observed
	if o.MemoryPerKey+o.ReadBytes+o.WriteBytes == 0 || !slices.Contains([]string{"value-size", "value-sizes", "key-bytes", "bins"}, key) {
		return false
	}
	o.MemoryPerKey, o.ReadBytes, o.WriteBytes = 0, 0, 0
	return true
}

var observedFields = []field[Namespace]{
	single("expiring-share", fraction, 1, func(n *Namespace) *float64 { return &n.Expiring }),
	single("collection-share", fraction, 1, func(n *Namespace) *float64 { return &n.Observed.Collections }),
	single("hash-share", fraction, 1, func(n *Namespace) *float64 { return &n.Observed.Hashes }),
	single("observed-memory-per-key", size, 1e12, func(n *Namespace) *float64 { return &n.Observed.MemoryPerKey }),
	single("observed-read-cpu", seconds, 3600, func(n *Namespace) *float64 { return &n.Observed.ReadCPU }),
	single("observed-write-cpu", seconds, 3600, func(n *Namespace) *float64 { return &n.Observed.WriteCPU }),
	single("observed-read-size", size, 1e12, func(n *Namespace) *float64 { return &n.Observed.ReadBytes }),
	single("observed-write-size", size, 1e12, func(n *Namespace) *float64 { return &n.Observed.WriteBytes }),
}

var storeFields = []field[Requirements]{
	bounded("store.shards", 0, store.MaxProcesses, func(r *Requirements) *int { return &r.Store.Shards }),
	single("store.max-shard-size", size, 1e15, func(r *Requirements) *float64 { return &r.Store.MaxShardSize }),
	single("store.node-timeout", seconds, 3600, func(r *Requirements) *float64 { return &r.Store.NodeTimeout }),
	boolean("store.snapshots", func(r *Requirements) *bool { return &r.Store.Snapshots }),
	{name: "store.maxmemory-policy", get: func(r *Requirements) string { return r.Store.MaxMemoryPolicy() },
		set: func(r *Requirements, s string) error {
			if s != "noeviction" && !IsEvictionPolicy(s) {
				return fmt.Errorf("%q: want noeviction or an eviction policy, such as allkeys-lru or volatile-ttl", s)
			}
			r.Store.Policy = either(s == "noeviction", "", s)
			return nil
		}},

	{name: "today.store", get: func(r *Requirements) string { return either(r.Today.Store.Name == "", "", r.Today.Store.String()) },
		set: func(r *Requirements, s string) (err error) {
			if r.Today.Store = (store.Store{}); s != "" {
				r.Today.Store, err = store.Parse(s)
			}
			return err
		}},
	bounded("today.replication-factor", 0, MaxCopies, func(r *Requirements) *int { return &r.Today.Copies }),
	bounded("today.shards", 0, store.Slots, func(r *Requirements) *int { return &r.Today.Shards }),
	boolean("today.single-point-of-failure", func(r *Requirements) *bool { return &r.Today.Fragile }),
	single("today.vcpus", plain, 1e5, func(r *Requirements) *float64 { return &r.Today.VCPU }),
	single("today.memory", size, 1e15, func(r *Requirements) *float64 { return &r.Today.Memory }),
	single("today.data-limit", size, 1e18, func(r *Requirements) *float64 { return &r.Today.DataLimit }),
	single("today.data-used", size, 1e18, func(r *Requirements) *float64 { return &r.Today.DataUsed }),
	single("today.cores-used", plain, 1e5, func(r *Requirements) *float64 { return &r.Today.CPUUsed }),
	single("today.measured-data", size, 1e30, func(r *Requirements) *float64 { return &r.Today.MeasuredData }),
	single("today.measured-rate", rate, 1e30, func(r *Requirements) *float64 { return &r.Today.MeasuredRate }),
	boolean("today.evicting", func(r *Requirements) *bool { return &r.Today.Evicting }),
}

// IsStoreKey reports whether key is in the store section, rather than in a namespace of that name.
func IsStoreKey(key string) bool {
	return strings.HasPrefix(key, "store.") && slices.ContainsFunc(storeFields, func(f field[Requirements]) bool { return f.name == key })
}

func boolean(name string, at func(*Requirements) *bool) field[Requirements] {
	return field[Requirements]{name: name, get: func(r *Requirements) string { return either(*at(r), "true", "false") },
		set: func(r *Requirements, s string) error { return choose(at(r), s, "false", "true") }}
}

func (s *Store) validate() error {
	if s.Shards > 1 && s.Shards < store.MinClusterShards {
		return fmt.Errorf("store.shards: %d, want 1 or at least %d: a cluster needs a majority of its primaries for failover", s.Shards, store.MinClusterShards)
	}
	if s.NodeTimeout < 0.001 {
		return fmt.Errorf("store.node-timeout: %gs, want at least 1ms", s.NodeTimeout)
	}
	return nil
}
