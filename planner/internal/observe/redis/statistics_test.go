package redis

import (
	"fmt"
	"slices"
	"testing"

	"headroom/loadgen/probe"
	"headroom/loadgen/serverinfo"
	"headroom/planner/internal/observe"
	"headroom/planner/internal/observe/observetest"
	"headroom/planner/requirements"
	"headroom/workloads/expect"
)

func TestGaugesAndCountersOfRedis(t *testing.T) {
	info := observetest.ParseTable(`used_memory:10000 mem_not_counted_for_evict:300 maxmemory:9700 used_memory_peak:12000 used_memory_rss:15000
		mem_clients_normal:1 mem_aof_buffer:2 mem_cluster_links:4 mem_replication_backlog:8 mem_clients_slaves:16 used_memory_lua:70
		rdb_last_cow_size:50 aof_last_cow_size:60 rdb_last_bgsave_time_sec:7 aof_last_rewrite_time_sec:-1 maxmemory_policy:noeviction
		db0:keys=30,expires=5 db3:keys=12,expires=4 keyspace_hits:21 keyspace_misses:22 evicted_keys:23 expired_keys:24
		total_net_input_bytes:25 total_net_output_bytes:26 rejected_connections:27 total_net_repl_output_bytes:28 total_reads_processed:29
		used_cpu_sys:1.5 used_cpu_user:2 total_error_replies:999 errorstat_OOM:count=100 errorstat_MISCONF:count=20
		errorstat_NOREPLICAS:count=3
		errorstat_ERR:count=876
		cmdstat_info:calls=31 cmdstat_slaveof:calls=1 cmdstat_replicaof:calls=2`)
	g := redisGauges(info)
	expect.EqualSixDigits(t, "gauges", []float64{g.UsedBytes, g.LimitBytes, g.PeakBytes, g.ResidentBytes,
		g.BufferBytes, g.DataBytes, g.FragmentationBytes, g.ScriptBytes,
		g.ForkCopiedBytes, g.ForkSeconds,
		g.Keys, g.ExpiringKeys}, []float64{9700, 9700, 12000, 15000, 31, 9969, 5000, 70, 60, 7, 42, 9})
	expect.Equal(t, "evicted, spins and faults", fmt.Sprint(g.HasEvicted, g.BusyWaits, g.Faults), "true false []")
	observetest.WantCounts(t, redisCostCounts(info),
		observe.Counts{observe.Hits: 21, observe.Misses: 22, observe.Evictions: 23, observe.Expirations: 24, observe.BytesReceived: 25,
			observe.BytesSent: 26, observe.RefusedConns: 27,
			ReplicaBytes: 28, socketReads: 29, observe.CPUTime: 3.5, observe.Rejections: 123, InfoCalls: 31, RoleChanges: 3})

	info["used_cpu_sys_main_thread"], info["used_cpu_user_main_thread"], info["mem_total_replication_buffers"] = "1", "0.25", "100"
	info["maxmemory"], info["used_memory_vm_total"] = "9699", "6000"
	g = redisGauges(info)
	expect.EqualSixDigits(t, "newer statistics", []float64{redisCostCounts(info)[observe.CPUTime], g.BufferBytes, g.ScriptBytes},
		[]float64{1.25, 107, 5000})
	expect.Equal(t, "faults above the limit", slices.Equal(g.Faults, []requirements.Fault{requirements.WritesStopped}), true)
}

func TestCommandsAddToTheirCounters(t *testing.T) {
	c := observe.Counts{}
	for name, n := range map[string]int{"set": 1, "mset": 2, "expire": 4, "hset": 8, "hget": 16, "del": 32, "scan": 64,
		"eval": 128, "exec": 256, "ping": 512} {
		u, _ := Classify(name)
		u.CountCalls(c, "a", name, u.callsInStats(observetest.ParseTable(fmt.Sprintf("calls:%d failed_calls:1", n))))
		u.CountTime(c, name, float64(10*n))
	}
	observetest.WantCounts(t, c, observe.Counts{observe.ClassWrite.Counter("a"): 3, observe.ClassUpdate.Counter("a"): 12,
		observe.ClassRemove.Counter("a"):                  32,
		observe.ClassUnmodelled.NamedCounter("a", "SCAN"): 64, keyWrites: 43,
		observe.ClassCrossSlot.NamedCounter("a", "MSET"): 2, observe.ClassFeature.NamedCounter("a", string(requirements.Hashes)): 8 + 15,
		observe.ClassFeature.NamedCounter("a", string(requirements.Scripts)): 128,
		WriteCommandMicros: 470, ReadCommandMicros: 10 * (16 + 64 + 128)})
}

func TestKeysOfMSETAndDELAreCountedFromTheChanges(t *testing.T) {
	var b multiKeyEstimator
	writes, deletes := observe.ClassWrite.Counter("redis"), observe.ClassRemove.Counter("redis")
	f := func(saved, changes, msets, dels, updates int, wantWrites, wantDeletes, uncounted float64) {
		t.Helper()
		c := observe.Counts{writes: float64(msets), deletes: float64(dels), observe.ClassUpdate.Counter("redis"): float64(updates)}
		b.addExtraKeys(c, observetest.ParseTable(fmt.Sprintf(
			"rdb_last_save_time:%d rdb_changes_since_last_save:%d cmdstat_mset:calls=%d cmdstat_unlink:calls=%d",
			saved, changes, msets, dels)))
		expect.EqualSixDigits(t, "writes, deletes and uncounted calls", []float64{c[writes], c[deletes], b.uncountedMSETs},
			[]float64{wantWrites, wantDeletes, uncounted})
	}
	f(1, 500, 10, 3, 0, 10, 3, 0)
	f(1, 520, 12, 3, 0, 30, 3, 0)  // two calls wrote 20 keys
	f(1, 527, 12, 4, 0, 30, 10, 0) // one call deleted 7
	f(1, 532, 13, 4, 0, 35, 10, 0)
	f(1, 600, 15, 4, 1, 37, 10, 2) // an update hides the keys
	f(2, 900, 18, 4, 1, 40, 10, 5) // and so does a save
	f(2, 904, 18, 6, 1, 40, 14, 5)
}

func TestCostsPerOperationOfRedis(t *testing.T) {
	f := func(load observe.Load, collections, cores float64, want ...float64) {
		t.Helper()
		s := &observe.Namespace{Load: load, KeyBytes: observe.SourcedValue{Value: 15}, Costs: observe.Costs{CollectionShare: collections}}
		SetCosts(s, []observe.Process{
			{Rates: observe.Counts{ReadCommandMicros: 3000, WriteCommandMicros: 1000, observe.CPUTime: cores,
				observe.BytesReceived: 100e3, observe.BytesSent: 500e3,
				InfoCalls: 2, ReplicaBytes: 90e3}},
			{Gauges: observe.Gauges{IsReplica: true}, Rates: observe.Counts{ReadCommandMicros: 500, WriteCommandMicros: 900,
				observe.BytesReceived: 90e3,
				observe.BytesSent:     50e3}}}, 5000)
		c := s.Costs
		expect.EqualSixDigits(t, fmt.Sprintf("costs of %+v", load),
			[]float64{c.ReadCPU, c.WriteCPU, c.ReadBytes, c.WriteBytes, float64(len(s.Warnings))}, want)
	}
	// Clients get 450,000 bytes/s. A read request takes 25 + 15 of the 100,000 that they send.
	mixed := observe.Load{Reads: 1000, Writes: 100, Updates: 60, Deletes: 40}
	f(mixed, 0, 1, 3.5, 5, 450, 300, 0)
	f(mixed, 0, 0.002, 2, 2.5, 450, 300, 0) // the primary's commands seem to take twice its CPU time
	f(mixed, 0, 0.001, 1.25, 1.25, 450, 300, 1)
	f(observe.Load{Reads: 20, Writes: 2000}, 0, 1, 175, 0.5, 22500, 49.6, 0)
	f(observe.Load{Reads: 19, Writes: 2000}, 0, 1, 0, 2.25, 0, 225, 0) // the writes get all costs
	f(observe.Load{Reads: 10, Writes: 20}, 0, 1, 350, 50, 0, 4980, 0)
	f(observe.Load{Reads: 10, Writes: 10}, 0, 1, 350, 100, 0, 0, 0)
	f(observe.Load{Reads: 10, Writes: 10}, 0.1, 1, 350, 100, 45000, 9960, 0)
}

func TestHotShareIsTheExcessOverAnEvenShare(t *testing.T) {
	f := func(want float64, rates ...float64) {
		t.Helper()
		s, list := &observe.Namespace{}, []observe.Process{{Gauges: observe.Gauges{IsReplica: true},
			Rates: observe.Counts{{Class: observe.ClassRead}: 9e9}}}
		for _, r := range rates {
			list = append(list, observe.Process{Rates: observe.Counts{{Class: observe.ClassRead}: r}})
		}
		setHotShardShare(s, list)
		expect.EqualSixDigits(t, fmt.Sprint("hot share of ", rates), s.Costs.HotShardShare, want)
	}
	f(0.6, 10, 70, 10, 10)
	f(0, 65, 35)
	f(0.32, 66, 34)
	f(1, 50, 0)
	f(0, 49, 0)
	f(0, 500)
	s := &observe.Namespace{} // the first shard has four fifths of the slots
	setHotShardShare(s, []observe.Process{{Gauges: observe.Gauges{Keys: 800}, Rates: observe.Counts{{Class: observe.ClassRead}: 800}},
		{Gauges: observe.Gauges{Keys: 200}, Rates: observe.Counts{{Class: observe.ClassRead}: 200}}})
	expect.EqualSixDigits(t, "hot share of uneven slots", s.Costs.HotShardShare, 0.0)
}

func TestConnectionsAndPipelineOfRedis(t *testing.T) {
	primaries := []*redisServer{{RedisServer: &probe.RedisServer{Info: observetest.ParseTable("connected_clients:11")}}, {RedisServer: &probe.RedisServer{Info: observetest.ParseTable("connected_clients:31")}}}
	for _, c := range [][4]float64{{200, 43, 20, 5}, {200, 42, 20, 0}, {10, 43, 20, 1}, {0, 43, 0, 0}} {
		s := &observe.Observation{Namespaces: []observe.Namespace{{}}}
		setRedisClients(s, primaries, observe.Counts{{Class: observe.ClassRead}: c[0], socketReads: c[1], InfoCalls: 3})
		expect.EqualSixDigits(t, "connections and pipeline", []float64{s.Clients.Connections.Value, s.Clients.Pipeline.Value}, c[2:])
	}
}

func TestSizeOfARedisValueFromItsElements(t *testing.T) {
	f := func(kind string, length, memory float64, elements []int, want ...float64) {
		t.Helper()
		it := (&redisValue{name: "four", kind: kind, length: length, memoryBytes: memory, elementSizes: elements}).toItem()
		expect.EqualSixDigits(t, kind+": bins, names, value and stored", []float64{it.NumBins, it.BinNameBytes, it.ValueBytes, it.StoredBytes}, want)
	}
	some := []int{15, 100, 5, 200}
	f("string", 300, 400, nil, 1, 0, 300, 400)
	f("string", 300, -1, nil, 1, 0, 300, 56+4+300)
	f("hash", 1024, 9, some, 1024, 1024*10, 1024*150, 9)
	f("hash", 10, -1, some, 10, 100, 1500, 56+4+1600+80)
	f("hash", 1025, 9, some, 1, 0, 1025*160, 9) // too many fields for bins
	f("hash", 10, 9, []int{16, 4}, 1, 0, 200, 9)
	f("zset", 10, 9, some, 1, 0, 10*(80+8), 9)
	f("list", 10, 9, some, 1, 0, 800, 9)
	f("stream", -1, 1000, nil, 1, 0, 1000-4-56, 1000)
	for _, c := range [][3]float64{{5, 500, 5}, {1000, 10e3, 42}, {1e6, 1e7, 2000}, {64, 64 << 12, 8}, {2, 1<<17 + 2, 0},
		{5000, -1, 21}, {1e6, -1, 256}} {
		expect.Equal(t, fmt.Sprint("elements to fetch of ", c), (&redisValue{length: c[0], memoryBytes: c[1]}).elementsToFetch(), int(c[2]))
	}
}

func TestEstimateOfAKeyspace(t *testing.T) {
	k := &keyspace{}
	k.addDatabase(nil, 0, 1000, 250)
	k.addDatabase(nil, 1, 0, 0)
	k.addDatabase(nil, 17, 200, 0)
	a, b := k.databases[0], k.databases[1]
	expect.EqualSixDigits(t, "keys, slack and overheads", []float64{k.numKeys, k.memory.SlackBytes, a.overheadBytes, b.overheadBytes},
		[]float64{1200, 16 * 1450, 12 + 9, 12})
	a.measuredKeys, a.totalStoredBytes = make([]measuredKey, 100), 900e3
	b.measuredKeys, b.totalStoredBytes, b.largestKeyBytes, b.scanEnded = make([]measuredKey, 200), 1e6, 5e5, true
	expect.EqualSixDigits(t, "estimate", k.estimateMemory(), 10e6)
	// A measured key of the first database stands for ten, and may make up 2 % of the estimate.
	for c, want := range map[[2]float64]bool{{20e3, 0}: true, {20001, 0}: false, {1, 10.2e6}: true, {1, 10.21e6}: false,
		{1, 9.8e6}: false} {
		a.largestKeyBytes, k.memory.Bytes = c[0], c[1]
		expect.Equal(t, fmt.Sprint("settled with the largest key and total ", c), k.hasConverged(), want)
	}
	a.measuredKeys[0], a.measuredKeys[1] = measuredKey{"{tag}1", 70e3}, measuredKey{"x{tag}2", 50e3}
	for total, largest := range map[float64]float64{10e6: 1.2e6, 14e6: 4e6, 1.1e6: 1.1e6 + 16*1450, 1e6: 0} {
		s := &observe.Observation{}
		k.memory.Bytes = total
		k.recordSlotUsage(s)
		expect.EqualSixDigits(t, "largest key and databases", []float64{s.Application.LargestKey, float64(s.Settings.Databases)},
			[]float64{largest, 18})
	}
}

// The I/O threads of a server become active during the watch.
func TestIOThreadsDoNotChangeTheCounterOfCPUTime(t *testing.T) {
	info := serverinfo.ParseRedis("used_cpu_sys_main_thread:1\nused_cpu_user_main_thread:2\nused_active_time_main_thread:9")
	before := redisCostCounts(info)[observe.CPUTime]
	info["io_threaded_reads_processed"] = "1"
	if after := redisCostCounts(info)[observe.CPUTime]; before != 3 || after != 3 || !redisGauges(info).BusyWaits {
		t.Errorf("CPU time %v, then %v; spins: %v", before, after, redisGauges(info).BusyWaits)
	}
}

func TestTheTimeOfATransactionCountsOnlyInItsCommands(t *testing.T) {
	c := observe.Counts{}
	CommandClass{}.CountTime(c, "exec", 400)
	CommandClass{}.CountTime(c, "get", 300)
	expect.Equal(t, "times", fmt.Sprint(c), fmt.Sprint(observe.Counts{{Class: observe.ClassTime, Name: "get"}: 300, ReadCommandMicros: 300}))
}
