// Package headroom describes Headroom's own node to the planner. Its tests compare the byte formulas
// with the storage engine.
//
// Start reading at New, then bytes.go, retention.go and config.go.
package headroom

import (
	"fmt"
	"math"

	"headroom/node/cluster"
	"headroom/node/compression"
	"headroom/node/record"
	"headroom/node/sizing"
	"headroom/node/wire"
	"headroom/planner/fact"
	"headroom/planner/model"
	"headroom/planner/requirements"
	"headroom/planner/store"
	"headroom/planner/topology"
	"headroom/planner/topology/partitioned"
)

// Name is the name of the store.
const Name = model.DefaultStore

type headroomStore struct {
	store.BasicMeter
	traits store.Traits
}

// silentFailureDelay is the extra failover time, in seconds, for a lost machine compared with a killed process. The
// nodes agree on a view after 620 ms and 90 ms respectively; see the fault table in node/internal/sim/README.md.
const silentFailureDelay = 0.62 - 0.09

// New returns the store. All its versions have the same formulas.
func New(string) store.Store {
	return &headroomStore{traits: store.Traits{
		IgnoredKeys:   []string{"application.largest-key", "today.max-item-size"},
		SafeByDefault: true,

		Product: store.Product{
			Description: "this toolkit's own key-value store",
			ConfigFile:  "node.yaml",
			Monitoring:  store.MetricsEndpoints,

			DeployCommand: "headroom-node init %s --hosts hosts.yaml -o DIR",
		},
		Storage: store.Storage{
			Flash:           true,
			Log:             true,
			GroupCommit:     true,
			Compression:     []string{requirements.DictionaryCompression},
			RenewalsPerRead: renewalsPerRead,
			ReadCacheBytes:  sizing.ReadCacheBytes,
		},
		Replication: store.Replication{Sync: true, Strong: true, Witness: true, QuorumReads: true, FillDelay: true,
			VersionCheckBytes: wire.ZoneReadCheckBytes, MinCheckedReadBytes: wire.MinZoneReadBytes,
			ChangeBytes: changeBytes, SendsCompressed: true,
			SilentFailureDelay: silentFailureDelay, MinMigrateRate: sizing.MinMigrationRate},
		API: store.API{
			RedisGateway:           true,
			LRUEviction:            true,
			Features:               []requirements.Feature{requirements.Hashes},
			FeaturesIfCurrentStore: []requirements.Feature{requirements.LargeValues},
		},
		Limits: store.Limits{
			Nodes:           cluster.MaxMembers,
			DefragsOnDemand: true,
			SerialSections:  serialSections(),
			MeasuredCores:   2, // hack/docs/benchmarks.md

			TestedRecords:        100e6, // see hack/docs/benchmarks.md
			NamespaceRecords:     sizing.MaxRecords,
			NamespaceMemoryBytes: sizing.MaxValueBytes,
		},
		Restart: restartCosts(),
	}}
}

// restartCosts returns the costs of a restart. The CPU times are those that `make bench-scale` measured
// with 100 million records on a 2 GHz Xeon. A smaller run understates the scan, probably because more of its index
// fits the processor's cache.
func restartCosts() *store.RestartCosts {
	return &store.RestartCosts{
		FixedSec:        2,  // an allowance for the second that a node waits before it exits, and for the view changes
		MaxHandoverSec:  25, // the default drain-timeout
		SavedIndexBytes: sizing.SavedIndexBytesPerRecord,
		CleanCPU:        120e-9,
		ScanCPU:         1.7e-6,
	}
}

func (*headroomStore) ID() model.StoreID           { return model.StoreID{Name: Name} }
func (s *headroomStore) Traits() *store.Traits     { return &s.traits }
func (*headroomStore) Topology() topology.Topology { return partitioned.Topology{} }

// Defaults returns CPU costs in the ratio to Valkey's that was measured side by side
// (see package model). A get takes 1.1 times the CPU time of Valkey's, a put 1.3 times, a put with two replicas
// twice as much, and a KiB 2.3 times. Each estimate lists its p10, p50 and p90, in microseconds.
func (*headroomStore) Defaults() *model.Model {
	m, estimate := model.Priors(), model.NewEstimate
	m.ReadCPU = estimate(0.8, 1, 1.4)
	m.BatchCPU = estimate(3.7, 4.6, 5.8)
	m.WriteCPU = estimate(1.5, 2.4, 4)
	m.ReplicaCPU = estimate(3.2, 5.5, 10)
	m.ReplicaBatchCPU = estimate(6, 13, 24)
	m.WakeCPU = estimate(5, 12, 25)
	m.ReplicaWakeCPU = estimate(10, 24, 50)

	// A KiB costs 2.3 times as much as Valkey's with values of 16 KiB. A device read adds a little more than an unpipelined get.
	m.PerKiBCPU = estimate(0.45, 0.9, 2.3)
	m.FlashReadCPU = 6.5
	return m
}

func (*headroomStore) Check(n *requirements.Namespace) error {
	if len(n.Name) > record.MaxNamespace {
		return record.ErrNamespace
	}
	r := n.LargestRecord()
	if _, err := r.BodyBytes(); err != nil {
		return fmt.Errorf("a record with a value of %d bytes: %w", r.ValueBytes, err)
	}
	return nil
}

func (*headroomStore) RecordSize(r model.RecordShape, _ float64) store.RecordSize {
	b, err := r.BodyBytes()
	if err != nil {
		b = r.ValueBytes // a rare sample may exceed the size limits, because Check tests only the p90
	}
	return storedSize(b, b)
}

// storedSize returns the size of a record. body is the length of its body on the network, and stored is the length
// after any compression.
func storedSize(body, stored int) store.RecordSize {
	return store.RecordSize{
		Body:   body,
		Memory: float64(sizing.SlotBytes(stored)),
		Flash:  float64(sizing.DeviceBytes(stored)) * blockOverheadFactor(stored),
		Pages:  pagesPerRead(stored),
	}
}

// Compress shrinks only the stored body. The record's header, its index entry and the clients' traffic stay the same.
func (*headroomStore) Compress(s store.RecordSize, share float64) store.RecordSize {
	if s.Body < compression.MinSize {
		return s
	}
	return storedSize(s.Body, int(math.Ceil(float64(s.Body)*share)))
}

// compressTime and decompressTime are the CPU seconds for each byte of a body. BenchmarkRecords of package
// node/compression gives 20 and 3.4 ns. Those times are roughly halved here, because a get on the benchmark's machine
// takes twice as long as on the machine of the other default costs.
const compressTime, decompressTime = 10e-9, 2e-9

// CompressionCPU counts both directions for migration, because each node has its own dictionary.
func (*headroomStore) CompressionCPU(string) store.CompressionCPU {
	return store.CompressionCPU{Write: compressTime, Read: decompressTime, Migrate: compressTime + decompressTime}
}

func (*headroomStore) IndexBytes(records float64) float64 {
	return sizing.IndexBytes(records, cluster.Partitions)
}

func (*headroomStore) Guarantees(r *requirements.Requirements) fact.List {
	return store.PartitionedGuarantees(r)
}
