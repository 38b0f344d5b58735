package prometheus

import (
	"fmt"
	"strings"

	"headroom/planner/internal/observe"
	"headroom/planner/internal/observe/memcached"
	"headroom/planner/internal/observe/redis"
	"headroom/planner/internal/promql"
)

// exporter has the queries for one kind of system. See promClient.expandQuery for $sel, $period and $step.
type exporter struct {
	systemName string
	// These queries return a series for each primary, or for each of its databases. expiringQuery is optional.
	recordsQuery, expiringQuery, bytesQuery, connectionsQuery string

	serverQuery              string  // a series for each server
	downQuery                string  // a series for each server that the exporter cannot reach
	overheadBytes            float64 // the bytes per record that bytesQuery counts in addition to the value
	readsQuery               string  // the rate of reads as a single series; optional
	callsQuery, commandLabel string  // the rates of commands, with %s for an extra matcher, and the label that names them
	classify                 func(command string) redis.CommandClass

	// These queries return a series for each server.
	usedQuery, limitQuery, residentQuery, clientsQuery, maxClientsQuery string
	// These queries return series for each server, and are optional. emptyQuery is the memory of a server without keys.
	buffersQuery, clientBytesQuery, emptyQuery, forkCopiedQuery string
	// rateQueries return rates that are averaged over the history. failureQueries return rates of failures, for which
	// the present rate and the total count are recorded.
	rateQueries, failureQueries map[observe.Counter]string
}

var exporters = []*exporter{&redisExporter, &memcachedExporter}

// mastersOnlyFilter drops Redis replicas, whose keys and writes repeat those of their masters.
const mastersOnlyFilter = ` unless on (job, instance) redis_master_link_up`

// promRate returns a PromQL query for the rate of a metric. matchers holds extra label matchers, each followed by a comma.
func promRate(metric, matchers string) string {
	return "rate(" + metric + "{" + matchers + "$sel}[$step])"
}

// anyOf returns a query with the series of all the given ones. It replaces a regular expression on the metric's name, which
// some services reject. Each query gets its own "part" label, because "or" drops series whose labels are already in
// the result.
func anyOf(queries ...string) string {
	var parts []string
	for i, query := range queries {
		parts = append(parts, fmt.Sprintf(`label_replace(%s, "part", "%d", "", "")`, query, i))
	}
	return strings.Join(parts, " or ")
}

// redisRejectionsQuery returns the rate of the given errors. An error has a series only once it has occurred, so its first
// value is an increase too. The last term yields zero for a server that counts errors but has had none of these.
func redisRejectionsQuery(classes ...string) string {
	const by = "sum by (" + targetLabels + ", err) "
	errors := `redis_errors_total{err=~"` + strings.Join(classes, "|") + `",$sel}`
	first := fmt.Sprintf("(%s(%s) unless %[1]s(%[2]s offset $step)) and on (%s) (redis_memory_used_bytes{$sel} offset $step)",
		by, errors, targetLabels)
	return fmt.Sprintf("(%s) / %.0f or %s(rate(%s[$step])) or 0 * redis_total_error_replies{$sel}", first, promql.Step.Seconds(), by, errors)
}

// redisExporter describes oliver006/redis_exporter.
var redisExporter = exporter{systemName: "redis",
	recordsQuery: `redis_db_keys{$sel}` + mastersOnlyFilter, expiringQuery: `redis_db_keys_expiring{$sel}` + mastersOnlyFilter,
	bytesQuery: `redis_memory_used_bytes{$sel}` + mastersOnlyFilter, connectionsQuery: `redis_connected_clients{$sel}` + mastersOnlyFilter,
	serverQuery: `redis_memory_used_bytes{$sel}`, downQuery: `redis_up{$sel} == 0`,
	readsQuery: `sum(rate(redis_keyspace_hits_total{$sel}[$step])) + sum(rate(redis_keyspace_misses_total{$sel}[$step]))`,
	callsQuery: `rate(redis_commands_total{%s$sel}[$step])` + mastersOnlyFilter, commandLabel: "cmd",
	classify: func(name string) redis.CommandClass { c, _ := redis.Classify(name); return c },

	usedQuery: `redis_memory_used_bytes{$sel}`, limitQuery: `redis_memory_max_bytes{$sel}`, residentQuery: `redis_memory_used_rss_bytes{$sel}`,
	buffersQuery: anyOf("redis_mem_clients_normal{$sel}", "redis_mem_clients_slaves{$sel}", "redis_mem_aof_buffer_bytes{$sel}",
		"redis_mem_replication_backlog_bytes{$sel}"),
	clientBytesQuery: `redis_mem_clients_normal{$sel}`, emptyQuery: `redis_memory_used_startup_bytes{$sel}`,
	clientsQuery: `redis_connected_clients{$sel}`, maxClientsQuery: `redis_max_clients{$sel} or redis_config_maxclients{$sel}`,
	forkCopiedQuery: `redis_rdb_last_cow_size_bytes{$sel} > redis_aof_last_cow_size_bytes{$sel} or redis_aof_last_cow_size_bytes{$sel} or redis_rdb_last_cow_size_bytes{$sel}`,
	rateQueries: map[observe.Counter]string{
		observe.CPUTime: promRate("redis_cpu_sys_main_thread_seconds_total", "") + " + " +
			promRate("redis_cpu_user_main_thread_seconds_total", "") +
			" or " + promRate("redis_cpu_sys_seconds_total", "") + " + " + promRate("redis_cpu_user_seconds_total", ""),
		observe.BytesReceived: promRate("redis_net_input_bytes_total", ""), observe.BytesSent: promRate("redis_net_output_bytes_total", ""),
		redis.ReplicaBytes: promRate("redis_net_repl_output_bytes_total", ""), redis.InfoCalls: promRate("redis_commands_total", `cmd="info",`),
		observe.Hits: promRate("redis_keyspace_hits_total", ""), observe.Misses: promRate("redis_keyspace_misses_total", ""),
		observe.Evictions: promRate("redis_evicted_keys_total", ""), observe.Expirations: promRate("redis_expired_keys_total", ""),
	},
	failureQueries: map[observe.Counter]string{
		observe.Rejections:    redisRejectionsQuery(redis.WriteErrors...),
		observe.InvalidWrites: redisRejectionsQuery("READONLY"),
		observe.RefusedConns:  promRate("redis_rejected_connections_total", ""),
	}}

// memcachedExporter describes prometheus/memcached_exporter.
var memcachedExporter = exporter{systemName: "memcached",
	recordsQuery: `memcached_current_items{$sel}`, bytesQuery: `memcached_current_bytes{$sel}`, connectionsQuery: `memcached_current_connections{$sel}`,
	serverQuery: `memcached_current_items{$sel}`, downQuery: `memcached_up{$sel} == 0`,
	overheadBytes: memcached.ItemHeaderBytes, callsQuery: `rate(memcached_commands_total{%s$sel}[$step])`, commandLabel: "command",
	classify: func(name string) redis.CommandClass {
		c, ok := map[string]observe.OpClass{
			"get":    observe.ClassRead,
			"set":    observe.ClassWrite,
			"cas":    observe.ClassWrite,
			"incr":   observe.ClassUpdate,
			"decr":   observe.ClassUpdate,
			"touch":  observe.ClassUpdate,
			"delete": observe.ClassRemove,
		}[name]
		if !ok {
			c = observe.ClassUnmodelled
		}
		return redis.CommandClass{Class: c}
	},

	usedQuery: `memcached_current_bytes{$sel}`, limitQuery: `memcached_limit_bytes{$sel}`, residentQuery: `memcached_process_resident_memory_bytes{$sel}`,
	rateQueries: map[observe.Counter]string{
		observe.CPUTime: promRate("memcached_process_user_cpu_seconds_total", "") + " + " +
			promRate("memcached_process_system_cpu_seconds_total", ""),
		observe.BytesReceived: promRate("memcached_read_bytes_total", ""), observe.BytesSent: promRate("memcached_written_bytes_total", ""),
		observe.Hits:      promRate("memcached_commands_total", `command="get",status="hit",`),
		observe.Misses:    promRate("memcached_commands_total", `command="get",status="miss",`),
		observe.Evictions: promRate("memcached_items_evicted_total", ""),
	},
	clientsQuery: `memcached_current_connections{$sel}`, maxClientsQuery: `memcached_max_connections{$sel}`,
	failureQueries: map[observe.Counter]string{
		observe.Rejections:    promRate("memcached_slab_items_outofmemory_total", ""),
		observe.InvalidWrites: promRate("memcached_item_too_large_total", ""),
		observe.RefusedConns:  promRate("memcached_connections_rejected_total", ""),
	}}
