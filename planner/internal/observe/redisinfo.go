package observe

import (
	"cmp"
	"strings"

	"headroom/loadgen/serverstats"
	"headroom/planner/requirements"
)

// socketCallSeconds is the assumed CPU time in seconds of a read from a socket or a write to it.
const socketCallSeconds = 5e-6

// snapshot reads the server's counters and gauges. Reads are counted by key, so an MGET of ten
// keys is ten reads. known caches the classification of commands.
func (s *redisServer) snapshot(known map[string]commandClass) (snapshot, error) {
	info, rejection, err := s.readInfo()
	if err = cmp.Or(err, rejection); err != nil {
		return snapshot{}, err
	}
	g := redisGauges(info)
	g.host = s.host
	if err := s.readSaturation(info, &g); err != nil {
		return snapshot{}, err
	}
	c := redisCostCounts(info)
	c[counter{"redis", classRead, ""}] = c[hits] + c[misses]
	for key, value := range info { // cmdstat_set:calls=5,usec=…
		name, ok := strings.CutPrefix(key, "cmdstat_")
		if !ok {
			continue
		}
		if _, ok := known[name]; !ok {
			if known[name], err = s.classify(name); err != nil {
				return snapshot{}, err
			}
		}
		u, stats := known[name], serverstats.ParseTable(value, ",", "=")
		u.countTime(c, name, sumStatistics(stats, "usec"))
		if !g.isReplica || !u.class.isPlanned() { // a replica repeats the writes of its primary
			u.countCalls(c, "redis", name, u.callsInStats(stats))
		}
	}
	c[activeCPUTime] = (c[readCommandMicros]+c[writeCommandMicros])/1e6 + socketCallSeconds*sumStatistics(info, "total_reads_processed", "total_writes_processed")
	c.set(activeCPUTime, info, "used_active_time_main_thread") // wall-clock time, reported since Valkey 9.1
	if !g.isReplica {
		s.multiKey.addExtraKeys(c, info)
		c[counter{"redis", classWrite, ""}] += c[rejections]
	}
	return snapshot{c, g}, nil
}

// redisCostCounts returns the counters in INFO that do not depend on the kind of command.
func redisCostCounts(info serverstats.Table) counts {
	c := counts{
		socketReads:  sumStatistics(info, "total_reads_processed"),
		infoCalls:    totalCalls(info, "info"),
		roleChanges:  totalCalls(info, "slaveof", "replicaof"),
		replicaBytes: sumStatistics(info, "total_net_repl_output_bytes"),
	}
	for k, key := range map[counter]string{
		hits:          "keyspace_hits",
		misses:        "keyspace_misses",
		evictions:     "evicted_keys",
		expirations:   "expired_keys",
		bytesReceived: "total_net_input_bytes",
		bytesSent:     "total_net_output_bytes",
		refusedConns:  "rejected_connections",
		fullSyncs:     "sync_full",
	} {
		c.set(k, info, key)
	}
	c.set(cpuTime, info, "used_cpu_sys", "used_cpu_user") // the only counters before version 6.2
	c.set(cpuTime, info, "used_cpu_sys_main_thread", "used_cpu_user_main_thread")
	if _, ok := info["total_error_replies"]; ok { // since version 6.2
		c[rejections] = 0
		for _, class := range writeErrors {
			c[rejections] += sumStatistics(serverstats.ParseTable(info["errorstat_"+class], ",", "="), "count")
		}
	}
	return c
}

// writeErrors are the errors with which a server rejects every write: it is out of memory, cannot
// write to its disk, or has too few replicas.
var writeErrors = []string{"OOM", "MISCONF", "NOREPLICAS"}

func hasIOThreads(info serverstats.Table) bool {
	return sumStatistics(info, "io_threads_active", "io_threaded_reads_processed", "io_threaded_writes_processed") > 0
}

func redisGauges(info serverstats.Table) gauges {
	allocated, uncounted := sumStatistics(info, "used_memory"), sumStatistics(info, "mem_not_counted_for_evict")
	g := gauges{instanceID: info["run_id"], isReplica: info["role"] == "slave", isLoading: sumStatistics(info, "loading") > 0,
		usedBytes: max(allocated-uncounted, 0), limitBytes: sumStatistics(info, "maxmemory"), peakBytes: sumStatistics(info, "used_memory_peak"),
		residentBytes: sumStatistics(info, "used_memory_rss"), bufferBytes: redisBufferBytes(info),
		forkCopiedBytes: max(sumStatistics(info, "rdb_last_cow_size"), sumStatistics(info, "aof_last_cow_size")),
		forkSeconds:     max(sumStatistics(info, "rdb_last_bgsave_time_sec"), sumStatistics(info, "aof_last_rewrite_time_sec")),
		hasEvicted:      sumStatistics(info, "evicted_keys") > 0, busyWaits: hasIOThreads(info)}
	g.fragmentationBytes, g.dataBytes = max(g.residentBytes-allocated, 0), max(allocated-g.bufferBytes, 0)
	g.scriptBytes = min(cmp.Or(sumStatistics(info, "used_memory_vm_total"), sumStatistics(info, "used_memory_lua")), g.fragmentationBytes)
	g.emptyBytes, g.clientBytes = sumStatistics(info, "used_memory_startup", "used_memory_scripts"), sumStatistics(info, "mem_clients_normal")
	g.countsExpiring = true
	for _, db := range redisDatabases(info) {
		g.keys += sumStatistics(db, "keys")
		g.expiringKeys += sumStatistics(db, "expires")
	}
	failed := func(key string) bool { return info[key] == "err" }
	if failed("rdb_last_bgsave_status") || failed("aof_last_write_status") || failed("aof_last_bgrewrite_status") {
		g.faults = append(g.faults, requirements.PersistenceFailing)
	}
	if info["master_link_status"] == "down" {
		g.faults = append(g.faults, requirements.ReplicaDown)
	}
	if g.limitBytes > 0 && g.usedBytes > g.limitBytes && info["maxmemory_policy"] == "noeviction" && !g.isReplica {
		g.faults = append(g.faults, requirements.WritesStopped)
	}
	return g
}

// redisBufferBytes returns the memory of the buffers for clients, replication and the AOF.
func redisBufferBytes(info serverstats.Table) float64 {
	return sumStatistics(info, "mem_clients_normal", "mem_aof_buffer", "mem_cluster_links") +
		cmp.Or(sumStatistics(info, "mem_total_replication_buffers"), sumStatistics(info, "mem_replication_backlog", "mem_clients_slaves"))
}

func totalCalls(info serverstats.Table, commands ...string) (total float64) {
	for _, name := range commands {
		total += sumStatistics(serverstats.ParseTable(info["cmdstat_"+name], ",", "="), "calls")
	}
	return total
}
