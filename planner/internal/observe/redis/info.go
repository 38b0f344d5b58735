package redis

import (
	"cmp"
	"context"

	"headroom/loadgen/probe"
	"headroom/loadgen/serverinfo"
	"headroom/planner/internal/observe"
	"headroom/planner/requirements"
)

// SocketCallSeconds is the assumed CPU time in seconds of a read from a socket or a write to it.
const SocketCallSeconds = 5e-6

// snapshot reads the server's counters and gauges. Reads are counted by key, so an MGET of ten
// keys is ten reads. known caches the classification of commands.
func (s *redisServer) snapshot(ctx context.Context, known map[string]CommandClass) (observe.Snapshot, error) {
	now := s.readCounters(ctx)
	err := cmp.Or(now.Err, now.InfoErr)
	if err != nil {
		return observe.Snapshot{}, err
	}
	info := now.Info
	gauges := redisGauges(info)
	gauges.Host = s.Host
	if err := s.readSaturation(now, &gauges); err != nil {
		return observe.Snapshot{}, err
	}
	if s.lacksReplicas(info) {
		gauges.Faults = append(gauges.Faults, requirements.TooFewReplicas)
	}

	isReplica := s.Role == probe.RoleReplica // the first role applies, or the counters would jump after a failover
	counts := redisCostCounts(info)
	counts[observe.ClassRead.Counter("redis")] = counts[observe.Hits] + counts[observe.Misses]
	for name, stats := range info.CommandStats() {
		if _, ok := known[name]; !ok {
			if known[name], err = s.classify(name); err != nil {
				return observe.Snapshot{}, err
			}
		}
		class := known[name]
		class.CountUse(counts, name, class.callsInStats(stats))
		class.CountTime(counts, name, stats.Sum("usec"))
		if !isReplica || !class.isReplicated() { // a replica repeats the writes of its primary
			class.CountCalls(counts, "redis", name, class.callsInStats(stats))
		}
	}

	// The active time is estimated from the commands and the socket calls, unless the server reports it.
	socketCalls := info.Sum("total_reads_processed", "total_writes_processed")
	counts[observe.ActiveCPUTime] = (counts[ReadCommandMicros]+counts[WriteCommandMicros])/1e6 + SocketCallSeconds*socketCalls
	counts.Set(observe.ActiveCPUTime, info, "used_active_time_main_thread") // wall-clock time, reported since Valkey 9.1
	if !isReplica {
		s.multiKey.addExtraKeys(counts, info)
		counts[observe.ClassWrite.Counter("redis")] += counts[observe.Rejections] // rejected writes count as load
	}
	return observe.Snapshot{Counts: counts, Gauges: gauges}, nil
}

// redisCostCounts returns the counters in INFO that do not depend on the kind of command.
func redisCostCounts(info serverinfo.Table) observe.Counts {
	c := observe.Counts{
		socketReads:  info.Sum("total_reads_processed"),
		InfoCalls:    totalCalls(info, "info"),
		RoleChanges:  totalCalls(info, "slaveof", "replicaof"),
		ReplicaBytes: info.Sum("total_net_repl_output_bytes"),
	}
	for k, key := range map[observe.Counter]string{
		observe.Hits:          "keyspace_hits",
		observe.Misses:        "keyspace_misses",
		observe.Evictions:     "evicted_keys",
		observe.Expirations:   "expired_keys",
		observe.BytesReceived: "total_net_input_bytes",
		observe.BytesSent:     "total_net_output_bytes",
		observe.RefusedConns:  "rejected_connections",
		observe.FullSyncs:     "sync_full",
	} {
		c.Set(k, info, key)
	}

	// The time of the main thread replaces that of the whole process, if the server reports it.
	c.Set(observe.CPUTime, info, "used_cpu_sys", "used_cpu_user") // the only counters before version 6.2
	c.Set(observe.CPUTime, info, "used_cpu_sys_main_thread", "used_cpu_user_main_thread")
	// Errors are counted since version 6.2. Redis stops counting them when scripts have returned too many kinds.
	if info["total_error_replies"] != "" && info["errorstat_ERRORSTATS_DISABLED"] == "" {
		c[observe.Rejections] = rejectedWrites(info)
		c[observe.InvalidWrites] = errorCount(info, "READONLY")
		for _, class := range RequestErrors {
			c[observe.CostCounter(class)] = errorCount(info, class)
		}
	}
	return c
}

// WriteErrors are the errors with which a server rejects every write: it is out of memory, cannot
// write to its disk, or has too few replicas.
var WriteErrors = []string{"OOM", "MISCONF", "NOREPLICAS"}

// rejectedWrites returns the number of writes that failed with one of WriteErrors.
func rejectedWrites(info serverinfo.Table) (total float64) {
	rejectedCalls := 0.0
	for name, stats := range info.CommandStats() {
		if name != "ping" {
			rejectedCalls += stats.Sum("rejected_calls")
		}
	}

	for _, class := range WriteErrors {
		count := errorCount(info, class)
		if class == "MISCONF" && info["cmdstat_ping"] != "" { // PING gets this error too, but is no write
			count = min(count, rejectedCalls)
		}
		total += count
	}
	return total
}

func errorCount(info serverinfo.Table, class string) float64 {
	return info.Subtable("errorstat_" + class).Sum("count")
}

func hasIOThreads(info serverinfo.Table) bool {
	return info.Sum("io_threads_active", "io_threaded_reads_processed", "io_threaded_writes_processed") > 0
}

func redisGauges(info serverinfo.Table) observe.Gauges {
	allocated, uncounted := info.Sum("used_memory"), info.Sum("mem_not_counted_for_evict")
	g := observe.Gauges{
		InstanceID:      info["run_id"],
		IsReplica:       info["role"] == "slave",
		IsLoading:       info.Sum("loading") > 0,
		UsedBytes:       max(allocated-uncounted, 0),
		LimitBytes:      info.Sum("maxmemory"),
		PeakBytes:       info.Sum("used_memory_peak"),
		ResidentBytes:   info.Sum("used_memory_rss"),
		BufferBytes:     redisBufferBytes(info),
		ForkCopiedBytes: max(info.Sum("rdb_last_cow_size"), info.Sum("aof_last_cow_size")),
		ForkSeconds:     max(info.Sum("rdb_last_bgsave_time_sec"), info.Sum("aof_last_rewrite_time_sec")),
		HasEvicted:      info.Sum("evicted_keys") > 0,
		BusyWaits:       hasIOThreads(info),
	}

	g.FragmentationBytes = max(g.ResidentBytes-allocated, 0)
	g.DataBytes = max(allocated-g.BufferBytes, 0)
	g.ScriptBytes = min(cmp.Or(info.Sum("used_memory_vm_total"), info.Sum("used_memory_lua")), g.FragmentationBytes)
	g.EmptyBytes = info.Sum("used_memory_startup", "used_memory_scripts")
	g.ClientBytes = info.Sum("mem_clients_normal")
	g.ExpiringKeysKnown = true
	g.CachedScriptBytes = info.Sum("used_memory_scripts")
	for _, db := range info.Databases() {
		g.Keys += db.Sum("keys")
		g.ExpiringKeys += db.Sum("expires")
	}
	g.Faults = faultsInInfo(info, &g)
	return g
}

// redisBufferBytes returns the memory of the buffers for clients, replication and the AOF.
func redisBufferBytes(info serverinfo.Table) float64 {
	return info.Sum("mem_clients_normal", "mem_aof_buffer", "mem_cluster_links") +
		cmp.Or(info.Sum("mem_total_replication_buffers"), info.Sum("mem_replication_backlog", "mem_clients_slaves"))
}

func totalCalls(info serverinfo.Table, commands ...string) (total float64) {
	for _, name := range commands {
		total += info.Subtable("cmdstat_" + name).Sum("calls")
	}
	return total
}
