// Package memcached describes memcached 1.6 with its default settings to the planner. Its tests
// compare the memory formulas with a real server. Its CPU costs were not measured.
//
//	item  = 59 + key + value bytes, in the smallest chunk that holds it
//	chunk = 96 bytes, growing by a factor of 1.25 and rounded up to 8, up to 512 KiB
//	index = 10.7 bytes per item
//
// Start reading at New, then memory.go.
package memcached

import (
	"cmp"
	"fmt"
	"math"

	"headroom/planner/fact"
	"headroom/planner/model"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
	"headroom/planner/store"
	"headroom/planner/topology"
	"headroom/planner/topology/hashed"
)

// Name is the name of the store.
const Name = "memcached"

const (
	defaultVersion        = "1.6"
	mib                   = 1 << 20
	maxKeyBytes           = 250
	defaultItemLimitBytes = 1 << 20 // --max-item-size
	maxItemLimitBytes     = 1 << 30
	defaultConnections    = 1024 // --conn-limit
	evictionPolicy        = "allkeys-lru"
)

// server is one version of memcached.
type server struct {
	store.BasicMeter
	id     model.StoreID
	traits store.Traits
}

// New returns a version of memcached.
func New(version string) store.Store {
	return &server{
		id: model.StoreID{Name: Name, Version: cmp.Or(version, defaultVersion)},
		traits: store.Traits{
			IgnoredKeys: []string{"set-bytes", "keep-deletes", "expiring-share"},

			Product: store.Product{DefaultVersion: defaultVersion, ConfigFile: "memcached.sh"},
			Storage: store.Storage{StoredKeys: true, Eviction: true},
			API:     store.API{Features: []requirements.Feature{requirements.Eviction, requirements.LargeValues}},
			Limits: store.Limits{
				DataLimitSetting: "memory-limit",
				ConnectionBytes:  connectionBytes,
				MeasuredCores:    16, // planner/docs/accuracy.md
				// Published SET rates stop growing at about 1.4 million per second on Graviton4.
				SerialSections: []store.SerialSection{
					{Name: "the locks of the write path", Path: store.Writes, Cost: 0.67, Instances: func(store.Node) float64 { return 1 }},
				},
			},
		},
	}
}

func (s *server) ID() model.StoreID           { return s.id }
func (s *server) Traits() *store.Traits       { return &s.traits }
func (s *server) Topology() topology.Topology { return hashed.Topology{} }

// Defaults returns estimates. The CPU costs and the bytes of a request are those of Valkey, which has
// the same kind of protocol and event loop. The upper ends of the costs per operation are doubled,
// because memcached's threads share locks. The failover time is a guess at the clients' timeouts. An
// empty server had 4.7 MB of resident memory. Each estimate lists its p10, p50 and p90, and CPU times are in
// microseconds.
func (s *server) Defaults() *model.Model {
	m, estimate := model.Priors(), model.NewEstimate
	m.Store, m.StoreVersion = Name, s.id.Version
	m.ReadCPU = estimate(0.65, 0.85, 2.4)
	m.WriteCPU = estimate(0.9, 1.15, 3.2)
	m.PerKiBCPU = estimate(0.2, 0.4, 1)
	m.BatchCPU = estimate(3.4, 4.2, 5.3)
	m.WakeCPU = estimate(5, 12, 25)
	m.IdleCPU = 3000
	m.FlashReadCPU = 0
	m.MessageOverheadBytes = estimate(70, 100, 150)
	m.Failover = estimate(1, 5, 30)
	m.BaseMemoryBytes = 5e6

	// Model.Validate requires costs for replication and rebuilds. memcached has neither, so these costs get no range.
	m.ReplicaKiBCPU = model.Estimate{}
	m.ReplicaBatchCPU = model.Estimate{}
	m.ReplicaWakeCPU = model.Estimate{}
	for _, unused := range []*model.Estimate{&m.ReplicaCPU, &m.MigrateCPU, &m.MigrateBytesPerSec, &m.MigrateRecordsPerSec} {
		*unused = model.Exact(unused.P50)
	}
	return m
}

func (s *server) Check(n *requirements.Namespace) error {
	if n.StoredKeyBytes.P90 > maxKeyBytes {
		return fmt.Errorf("a key has at most %d bytes", maxKeyBytes)
	}
	if size := largestItemBytes(n); size > maxItemLimitBytes {
		return fmt.Errorf("an item of %d bytes is larger than 1 GiB", size)
	}
	return nil
}

// largestItemBytes returns the size of a namespace's largest item, assuming that the item has the longest possible key.
func largestItemBytes(n *requirements.Namespace) int {
	return itemHeaderBytes + maxKeyBytes + valueBytes(n.LargestRecord())
}

// DeadRecords returns zero. memcached has no tombstones, and a write reuses the chunk of an expired item before it
// evicts a live item.
func (s *server) DeadRecords(*requirements.Requirements, *requirements.Namespace, store.RecordChurn) store.DeadRecords {
	return store.DeadRecords{}
}

func (s *server) Guarantees(*requirements.Requirements) fact.List {
	return fact.List{
		fact.New("safety:volatile_cache"),
		fact.New("safety:slab_eviction"),
	}
}

func (s *server) Caveats(*requirements.Requirements) store.Caveats {
	return store.Caveats{
		Unverified: fact.List{
			fact.New("store:memcached_costs"),
		},
		Assumptions: []planfile.Assumption{
			{IsDefaultEstimate: true, Fact: fact.New("assumption:slab_classes")},
			{Fact: fact.New("assumption:consistent_hashing")},
			{IsDefaultEstimate: true, Fact: fact.New("assumption:misses")},
		},
	}
}

// Deploy returns the command line of a node.
func (s *server) Deploy(c *store.Cluster) store.Deployment {
	// The memory limit covers only the slabs. The hash table and the connections need the remaining memory.
	const slabShare = 0.9
	r := c.Requirements
	data := c.UsableMemory*max(slabShare, r.Limits.Memory.P50) - r.Connections.P50*connectionBytes
	slabs := data * c.Total.Memory / (c.Total.Memory + c.Total.Index)

	command := fmt.Sprintf("memcached --listen=ADDRESS --memory-limit=%.0f --threads=%.0f --conn-limit=%.0f",
		math.Floor(slabs/mib), max(c.Type.VCPU, 1), max(2*r.Connections.P90, defaultConnections))
	limit, warnings := itemLimitBytes(r, slabs)
	if limit > defaultItemLimitBytes {
		command += fmt.Sprintf(" --max-item-size=%.0fm", limit/mib)
	}

	d := store.Deployment{
		Config:   "# Replace ADDRESS with the server's address on a private network.\n" + command + "\n",
		Warnings: warnings,
	}
	if c.Type.Managed() {
		d.Config = fmt.Sprintf("# %s parameter group for %d x %s\nmax_item_size %.0f\n", c.Type.Service, c.Nodes, c.Type.Name, limit)
	}
	if p := r.Store.MaxMemoryPolicy(); p != evictionPolicy && (r.Store.EvictionPolicy != "" || r.CurrentCluster.Shards > 0) {
		d.LostGuarantees.Add("guarantee:evicts_any", p)
	}
	return d
}

// itemLimitBytes returns --max-item-size in bytes, a multiple of 1 MiB, for a node with the given memory limit. The
// record sizes of the namespaces may understate the largest item, because the observe command lists a large value
// as several records. Today's limit and application.largest-key therefore count too.
func itemLimitBytes(r *requirements.Requirements, memoryLimit float64) (limit float64, warnings fact.List) {
	limit = r.CurrentCluster.MaxItemSize
	for i := range r.Namespaces {
		limit = max(limit, float64(largestItemBytes(&r.Namespaces[i])))
	}
	limit = max(limit, itemHeaderBytes+maxKeyBytes+r.Application.LargestKey)
	if r.Application.Uses(requirements.LargeValues) && limit <= defaultItemLimitBytes && r.CurrentCluster.MaxItemSize == 0 {
		warnings.Add("store:large_values")
	}

	// memcached does not start with a higher limit.
	highest := math.Floor(min(maxItemLimitBytes, memoryLimit/2)/mib) * mib
	if limit > highest {
		return highest, append(warnings, fact.New("store:item_limit", math.Ceil(limit/mib), highest/mib))
	}
	return math.Ceil(limit/mib) * mib, warnings
}
