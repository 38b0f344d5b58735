package redis

import (
	"bytes"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"

	"headroom/node/record"
	"headroom/node/redis"
	"headroom/node/redis/resp"
)

const (
	serverName = "headroom"
	// redisVersion tells clients which commands and options to use. Valkey reports the same.
	redisVersion = "7.2.4"
)

func (g *Gateway) mode() string {
	if g.cfg.ClusterMode {
		return "cluster"
	}
	return "standalone"
}

// evictionPolicy returns the nearest policy of Redis.
func (g *Gateway) evictionPolicy(s *Stats) string {
	if g.topology.Load().EvictsLRU {
		return "allkeys-lru"
	}
	if s.Evicts {
		return "volatile-ttl"
	}
	return "noeviction"
}

// formatFields returns a line of INFO for each name and value.
func formatFields(namesAndValues ...any) string {
	var b strings.Builder
	for field := range slices.Chunk(namesAndValues, 2) {
		value := field[1]
		switch value {
		case true:
			value = 1
		case false:
			value = 0
		}
		fmt.Fprintf(&b, "%s:%v\r\n", field[0], value)
	}
	return b.String()
}

func (w *worker) info(out *resp.Writer, args [][]byte) resp.Error {
	asked := func(name string) bool {
		return slices.ContainsFunc(args, func(a []byte) bool { return isWord(a, name) })
	}
	all := asked("all") || asked("everything")
	defaults := len(args) == 0 || asked("default")

	var texts []string
	for _, s := range w.gateway.infoSections() {
		if all || asked(s.title) || (defaults && s.title != "Commandstats") {
			texts = append(texts, "# "+s.title+"\r\n"+s.fields)
		}
	}
	if all || defaults || asked("keyspace") { // the only section that reads each partition's counters
		texts = append(texts, "# Keyspace\r\n"+w.gateway.keyspaceFields())
	}

	// This section waits for the other members, so a monitor's INFO ALL must not include it, and neither may a transaction.
	if asked("generation") && w.transactionID == 0 {
		texts = append(texts, "# Generation\r\n"+w.gateway.generationFields()+w.changeFields())
	}
	out.Text(strings.Join(texts, "\r\n"))
	return ""
}

type infoSection struct{ title, fields string }

// infoSections describes this node. It leaves out the fields that the node does not measure.
func (g *Gateway) infoSections() []infoSection {
	s := g.node.Stats()
	t := g.topology.Load()

	var usage syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage) // fails only for invalid arguments
	seconds := func(v syscall.Timeval) string { return fmt.Sprintf("%d.%06d", v.Sec, v.Usec) }

	var commands strings.Builder
	for i, c := range redis.Commands {
		if n := g.calls[i].Load(); n > 0 { // parsers need the times, which are not measured
			fmt.Fprintf(&commands, "cmdstat_%s:calls=%d,usec=0,usec_per_call=0.00\r\n", c.Name, n)
		}
	}

	errorFields, errorReplies := g.errorStats()

	return []infoSection{
		{"Server", formatFields(
			"redis_version", redisVersion,
			"server_name", serverName,
			"headroom_version", g.cfg.Version,
			"headroom_addr", s.NodeAddr,
			"headroom_view", t.intactSince.Counter, // a flush leaves it unchanged
			"headroom_strong_consistency", g.node.IsStrong(),
			"redis_mode", g.mode(),
			"process_id", os.Getpid(),
			"tcp_port", g.Addr().Port,
			"uptime_in_seconds", int(g.Uptime().Seconds()),
		)},
		{"Clients", formatFields("connected_clients", g.Conns(), "maxclients", g.MaxConns(), "blocked_clients", 0)},
		{"Memory", formatFields(
			"used_memory", s.Fullest.UsedBytes,
			"used_memory_rss", g.node.ResidentBytes(),
			"maxmemory", s.Fullest.LimitBytes,
			"maxmemory_policy", g.evictionPolicy(&s),
			"headroom_evict_memory", s.EvictMemoryBytes,
			"headroom_fullest_resource", s.Fullest.Name,
			"headroom_data_on_devices", s.OnDevices,
		)},
		{"Persistence", formatFields("loading", t.Epoch == 0)},
		{"Stats", formatFields(
			"total_connections_received", g.Stats().Accepted.Load(),
			"total_commands_processed", g.Stats().Requests.Load(),
			"rejected_connections", g.Stats().Rejected.Load(),
			"evicted_keys", s.Evicted,
			"keyspace_hits", g.hits.Load(),
			"keyspace_misses", g.misses.Load(),
			"total_error_replies", errorReplies,
		)},
		{"Replication", formatFields("role", "master", "connected_slaves", 0)},
		{"CPU", formatFields("used_cpu_sys", seconds(usage.Stime), "used_cpu_user", seconds(usage.Utime))},
		{"Commandstats", commands.String()},
		{"Errorstats", errorFields},
		{"Cluster", formatFields("cluster_enabled", g.cfg.ClusterMode)},
	}
}

func (g *Gateway) keyspaceFields() (fields string) {
	for database, n := range g.node.Keyspace() {
		if n.Keys > 0 {
			fields += fmt.Sprintf("db%d:keys=%d,expires=%d,avg_ttl=0\r\n", database, n.Keys, n.Expiring)
		}
	}
	return fields
}

// config implements CONFIG GET, for the parameters that clients and monitoring read.
func (w *worker) config(out *resp.Writer, args [][]byte) resp.Error {
	patterns := args[1:]
	if len(patterns) == 0 {
		return redis.ArityError("config|get")
	}

	s := w.gateway.node.Stats()
	parameters := []string{
		"databases", fmt.Sprint(record.RedisDatabases),
		"maxclients", fmt.Sprint(w.gateway.MaxConns()),
		"maxmemory", fmt.Sprint(s.Fullest.LimitBytes),
		"maxmemory-policy", w.gateway.evictionPolicy(&s),
		"timeout", "0",
		"save", "",
		"appendonly", "no",
		"notify-keyspace-events", "",
	}

	var selected resp.Pairs
	for p := range slices.Chunk(parameters, 2) {
		if slices.ContainsFunc(patterns, func(pattern []byte) bool { return redis.Match(bytes.ToLower(pattern), []byte(p[0])) }) {
			selected = append(selected, p[0], p[1])
		}
	}
	out.Value(selected)
	return ""
}

func (w *worker) time(out *resp.Writer, _ [][]byte) resp.Error {
	ms := w.gateway.node.NowMS()
	out.Value(resp.List{fmt.Sprint(ms / 1000), fmt.Sprint(ms % 1000 * 1000)}) // seconds and microseconds
	return ""
}

func role(_ *worker, out *resp.Writer, _ [][]byte) resp.Error {
	out.Value(resp.List{"master", 0, resp.List{}})
	return ""
}

// describeCommands implements COMMAND, from which cluster clients learn the positions of keys.
func describeCommands(_ *worker, out *resp.Writer, args [][]byte) resp.Error {
	switch {
	case len(args) > 0 && isWord(args[0], "count"):
		out.Value(len(redis.Commands))
	case len(args) <= 1:
		out.Array(len(redis.Commands))
		for _, c := range redis.Commands {
			out.Value(describe(c))
		}
	default:
		out.Array(len(args) - 1)
		for _, name := range args[1:] {
			if i, ok := redis.Find(name); ok {
				out.Value(describe(redis.Commands[i]))
			} else {
				out.Null()
			}
		}
	}
	return ""
}

func describe(c *redis.Command) resp.List {
	var flags resp.Flags
	if c.Writes {
		flags = resp.Flags{"write"}
	} else if c.HasKeys() || c.IsScript() || c.Group == redis.Database {
		flags = resp.Flags{"readonly"}
	}

	var firstKey, lastKey, keyStep int
	if c.KeyStep != 0 {
		firstKey, lastKey = 1, -1 // up to the last argument
		keyStep = c.KeyStep
	} else if c.HasKeys() {
		firstKey, lastKey = 1, 1
		keyStep = 1
	}

	none := resp.List{} // for ACL categories, tips, key specifications and subcommands
	return resp.List{c.Name, c.Arity, flags, firstKey, lastKey, keyStep, none, none, none, none}
}
