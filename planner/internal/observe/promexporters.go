package observe

// exporter has the queries for one kind of system. See promClient.expandQuery for $sel and $step.
type exporter struct {
	system string
	// These have a series for each primary, or for each of its databases. expiring is optional.
	records, expiring, bytes, connections string
	server                                string  // a series for each server
	down                                  string  // a series for each server that the exporter cannot reach
	overhead                              float64 // the bytes per record that the query bytes counts in addition to the value
	reads                                 string  // the rate of reads as a single series; optional
	calls, commandLabel                   string  // the rates of commands, with %s for an extra matcher, and the label that names them
	classify                              func(command string) commandClass

	// These have a series for each server, and are optional.
	used, limit, resident, buffers, forkCopied string
	rates                                      map[counter]string
}

// mastersOnly drops Redis replicas, whose keys and writes repeat those of their masters.
const mastersOnly = ` unless on (job, instance) redis_master_link_up`

// promRate returns the rate of a metric, with further matchers that end in a comma.
func promRate(metric, matchers string) string {
	return "rate(" + metric + "{" + matchers + "$sel}[$step])"
}

// redisExporter describes oliver006/redis_exporter.
var redisExporter = exporter{system: "redis",
	records: `redis_db_keys{$sel}` + mastersOnly, expiring: `redis_db_keys_expiring{$sel}` + mastersOnly,
	bytes: `redis_memory_used_bytes{$sel}` + mastersOnly, connections: `redis_connected_clients{$sel}` + mastersOnly,
	server: `redis_memory_used_bytes{$sel}`, down: `redis_up{$sel} == 0`,
	reads: `sum(rate(redis_keyspace_hits_total{$sel}[$step])) + sum(rate(redis_keyspace_misses_total{$sel}[$step]))`,
	calls: `rate(redis_commands_total{%s$sel}[$step])` + mastersOnly, commandLabel: "cmd",
	classify: func(name string) commandClass { c, _ := classifyRedis(name); return c },

	used: `redis_memory_used_bytes{$sel}`, limit: `redis_memory_max_bytes{$sel}`, resident: `redis_memory_used_rss_bytes{$sel}`,
	buffers:    `{__name__=~"redis_mem_(clients_normal|clients_slaves|aof_buffer_bytes|replication_backlog_bytes)",$sel}`,
	forkCopied: `redis_rdb_last_cow_size_bytes{$sel} > redis_aof_last_cow_size_bytes{$sel} or redis_aof_last_cow_size_bytes{$sel} or redis_rdb_last_cow_size_bytes{$sel}`,
	rates: map[counter]string{
		cpuTime: promRate("redis_cpu_sys_main_thread_seconds_total", "") + " + " +
			promRate("redis_cpu_user_main_thread_seconds_total", "") +
			" or " + promRate("redis_cpu_sys_seconds_total", "") + " + " + promRate("redis_cpu_user_seconds_total", ""),
		bytesReceived: promRate("redis_net_input_bytes_total", ""), bytesSent: promRate("redis_net_output_bytes_total", ""),
		replicaBytes: promRate("redis_net_repl_output_bytes_total", ""), infoCalls: promRate("redis_commands_total", `cmd="info",`),
		hits: promRate("redis_keyspace_hits_total", ""), misses: promRate("redis_keyspace_misses_total", ""),
		evictions: promRate("redis_evicted_keys_total", ""), expirations: promRate("redis_expired_keys_total", ""),
		// An error has a series only once it has occurred.
		rejections:   promRate("redis_errors_total", `err=~"OOM|MISCONF|NOREPLICAS",`) + " or 0 * redis_total_error_replies{$sel}",
		refusedConns: promRate("redis_rejected_connections_total", ""),
	}}

// memcachedExporter describes prometheus/memcached_exporter.
var memcachedExporter = exporter{system: "memcached",
	records: `memcached_current_items{$sel}`, bytes: `memcached_current_bytes{$sel}`, connections: `memcached_current_connections{$sel}`,
	server: `memcached_current_items{$sel}`, down: `memcached_up{$sel} == 0`,
	overhead: itemHeader, calls: `rate(memcached_commands_total{%s$sel}[$step])`, commandLabel: "command",
	classify: func(name string) commandClass {
		c, ok := map[string]opClass{
			"get":    read,
			"set":    write,
			"cas":    write,
			"incr":   update,
			"decr":   update,
			"touch":  update,
			"delete": remove,
		}[name]
		if !ok {
			c = unmodelled
		}
		return commandClass{class: c}
	},

	used: `memcached_current_bytes{$sel}`, limit: `memcached_limit_bytes{$sel}`, resident: `memcached_process_resident_memory_bytes{$sel}`,
	rates: map[counter]string{
		cpuTime: promRate("memcached_process_user_cpu_seconds_total", "") + " + " +
			promRate("memcached_process_system_cpu_seconds_total", ""),
		bytesReceived: promRate("memcached_read_bytes_total", ""), bytesSent: promRate("memcached_written_bytes_total", ""),
		hits:      promRate("memcached_commands_total", `command="get",status="hit",`),
		misses:    promRate("memcached_commands_total", `command="get",status="miss",`),
		evictions: promRate("memcached_items_evicted_total", ""), rejections: promRate("memcached_slab_items_outofmemory_total", ""),
		refusedConns: promRate("memcached_connections_rejected_total", ""),
	}}
