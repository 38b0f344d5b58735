package redis

import (
	"math"
	"slices"
	"strings"

	"headroom/planner/internal/observe"
	"headroom/planner/model"
	"headroom/planner/store"
	"headroom/planner/store/valkey"
)

// These are the counters of ClassCost that only Redis and Valkey report.
var (
	ReadCommandMicros  = observe.CostCounter("read us") // microseconds in commands that are not writes, including scripts
	WriteCommandMicros = observe.CostCounter("write us")
	socketReads        = observe.CostCounter("reads")
	ReplicaBytes       = observe.CostCounter("replication out")
	InfoCalls          = observe.CostCounter("info calls")
	RoleChanges        = observe.CostCounter("role changes")
	keyWrites          = observe.CostCounter("key writes") // calls that write a key, except those that only set its TTL
)

// SetCosts derives the cost of each operation from the rates of all processes. infoBytes is the size of one INFO
// response. INFO is monitoring traffic, so SetCosts subtracts it from each process's rate of sent bytes.
func SetCosts(s *observe.Namespace, list []observe.Process, infoBytes float64) {
	const readRequest = 25 // bytes of a read request besides its key

	// received and sent are bytes per second. readMicros and writeMicros are microseconds in commands per second. slowdown is
	// the highest ratio of a process's time in commands to its CPU time, or zero if no ratio exceeds 1.
	var received, sent, readMicros, writeMicros, slowdown float64
	for i := range list {
		p := &list[i]
		r, w := p.Rates[ReadCommandMicros], p.Rates[WriteCommandMicros]
		if p.IsReplica {
			w = 0 // a replica repeats the writes of its primary
		} else {
			received += p.Rates[observe.BytesReceived]
		}

		// The server reports the wall-clock time of commands, and counts the commands of a script twice. If that time
		// exceeds the CPU time, it is scaled down to the CPU time.
		if cores := p.Rates[observe.CPUTime]; cores > 0 && r+w > 1e6*cores {
			slowdown = max(slowdown, (r+w)/1e6/cores)
			r, w = r*1e6*cores/(r+w), w*1e6*cores/(r+w)
		}
		readMicros += r
		writeMicros += w

		if out, ok := p.Rates[observe.BytesSent]; ok {
			p.Rates[observe.BytesSent] = max(out-p.Rates[InfoCalls]*infoBytes, 0)
		}
		sent += max(p.Rates[observe.BytesSent]-p.Rates[ReplicaBytes], 0)
	}
	if slowdown > 3 {
		s.Warn("Commands take %.0f times their CPU time, so a server waits for its processor or is throttled. Plans use the CPU time.", slowdown)
	}

	costs := &s.Costs
	reads := s.Load.Reads
	writes := s.Load.Writes + s.Load.Updates + s.Load.Deletes

	// Without the read requests, the received bytes are those of the writes.
	received = max(received-reads*(readRequest+s.KeyBytes.Value), 0)

	// With hardly any reads, most of the time and of the responses come from scripts, pops and messages. All costs
	// are then attributed to the writes.
	if reads < writes/100 {
		writeMicros += readMicros
		received = max(received, sent)
		readMicros, sent = 0, 0
	}
	if reads > 0 {
		costs.ReadCPU, costs.ReadBytes = readMicros/reads, sent/reads
	}
	if writes > 0 {
		costs.WriteCPU, costs.WriteBytes = writeMicros/writes, received/writes
	}

	// Under a light load, monitoring traffic can dominate the measured bytes, so discard them if all keys are strings.
	// A string is transferred whole, so its size already gives the bytes per operation.
	if costs.CollectionShare == 0 && reads < minSocketReadRate {
		costs.ReadBytes = 0
	}
	if costs.CollectionShare == 0 && writes < minSocketReadRate {
		costs.WriteBytes = 0
	}
	setHotShardShare(s, list)
}

// setHotShardShare records the load that the busiest shard has beyond its share of the keys. A single hot key may cause that
// load, so more shards would not spread it.
func setHotShardShare(s *observe.Namespace, list []observe.Process) {
	// A shard is hot if it serves more than uneven times its expected share, and all shards together serve at least
	// minRate operations per second.
	const minRate, uneven = 50, 1.3
	var shards, total, keys, busiest, busiestKeys float64
	for i := range list {
		if p := &list[i]; !p.IsReplica {
			ops := p.Rates.PlannedOps(s.Name)
			shards++
			total += ops
			keys += p.Keys
			if ops > busiest {
				busiest, busiestKeys = ops, p.Keys
			}
		}
	}

	// The busiest shard serves the hot share h, plus its expected share of the rest: busiest/total = h +
	// (1-h)*expected.
	if expected := max(busiestKeys/max(keys, 1), 1/shards); total >= minRate && busiest > uneven*expected*total {
		s.Costs.HotShardShare = min((busiest/total-expected)/(1-expected), 1)
		s.Warn("The busiest of %.0f shards serves %.0f %% of the operations. Plans assume that more shards do not spread the excess.",
			shards, 100*busiest/total)
	}
}

// AddUnsampledCollections records the collections that commands access but the sample missed.
func AddUnsampledCollections(s *observe.Namespace, rates observe.Counts) {
	for k, v := range rates {
		if c := &s.Costs; v > 0 && k.Class == observe.ClassFeature && slices.Contains([]string{"sorted-sets", "lists", "sets", "streams"}, k.Name) {
			c.CollectionShare = max(c.CollectionShare, 1/s.Records.Value) // at least one key
			c.HashShare = min(c.HashShare, 0.99*c.CollectionShare)        // hashes are not the only collections
		}
	}
}

// setMemoryPerKey records the measured memory per key if the store's memory formula does not cover the data types or
// misses the measurement.
func (k *keyspace) setMemoryPerKey(all observe.Sample, ns *observe.Namespace, seen *observe.Observation) {
	const maxError, smallDataSet = 0.03, 16 << 20 // a share of the measured memory, and bytes
	c, t := &ns.Costs, &seen.CurrentCluster
	collections := all.Filter(func(it *observe.SampledRecord) bool {
		return it.Kind != "" && it.Kind != "unknown" && !strings.HasPrefix(it.Kind, "string")
	})
	c.CollectionShare = min(collections.Records()/all.Records(), 1)
	hashes := collections.Filter(func(it *observe.SampledRecord) bool { return it.Kind == "hash" && it.BinNameBytes > 0 })
	c.HashShare = min(hashes.Records()/all.Records(), 1)

	total := observe.SourcedValue{Value: k.memory.Bytes / ns.Records.Value, Source: k.memory.Name + ", per key; remove it if you change the sizes"}
	ns.MemoryBytes = k.memory.Bytes
	if k.memory.Bytes < smallDataSet { // the server's own overhead would distort the total
		ns.MemoryBytes = all.StoredBytes()
		if c.CollectionShare > 0 {
			c.MemoryPerKey = observe.SourcedValue{Value: all.StoredBytes() / ns.Records.Value, Source: "MEMORY USAGE of the sample; remove it if you change the sizes"}
		}
		return
	}

	s := valkey.Open(t.Store)
	keys, predicted := ns.Records.Value/float64(t.Shards), 0.0
	for _, size := range ns.Sizes {
		r := model.RecordShape{KeyBytes: int(ns.KeyBytes.Value), ValueBytes: int(size.Bytes)}
		predicted += size.Share * store.ProcessMemory(s, r, ns.ExpiringShare, keys, t.Shards) / keys
	}
	if c.CollectionShare > 0 || math.Abs(predicted/total.Value-1) > maxError {
		c.MemoryPerKey = total
	}
}

// minSocketReadRate is the rate of socket reads below which the operations per read are not meaningful,
// because monitoring and replica acknowledgements make a few of their own.
const minSocketReadRate = 20

// setRedisClients derives the clients from the primaries' INFO and the measured rates.
func setRedisClients(s *observe.Observation, primaries []*redisServer, rates observe.Counts) {
	servers, connections := float64(len(primaries)), 0.0
	for _, p := range primaries {
		connections += max(p.Info.Sum("connected_clients")-1, 0) // without this program's own connection
	}
	reads, ops := rates[socketReads]-rates[InfoCalls], rates.PlannedOps(s.Namespaces[0].Name)
	if ops == 0 {
		return // the connections of an idle server say nothing about its load
	}
	s.Clients.Connections = observe.SourcedValue{Value: connections / servers, Source: "connected_clients of one primary"}
	if reads >= minSocketReadRate*servers {
		s.Clients.Pipeline = observe.SourcedValue{Value: min(max(ops/reads, 1), maxPipelineDepth), Source: "operations per read from a socket (total_reads_processed)"}
	}
}

// maxPipelineDepth is the largest value that requirements accept.
const maxPipelineDepth = 1e5
