package serverstats

import (
	"cmp"
	"fmt"
	"hash/fnv"
	"maps"
	"net"
	"slices"
	"strings"

	"headroom/loadgen/redisinfo"
	"headroom/loadgen/result"
	"headroom/loadgen/target/redis"
)

// RedisConfigKeys are the settings that INFO does not report.
var RedisConfigKeys = []string{
	"save", "appendonly", "appendfsync", "min-replicas-to-write", "io-threads",
	"cluster-node-timeout", "cluster-require-full-coverage",
}

// ParseRedisInfo reads the response to INFO.
func ParseRedisInfo(text string) Table { return Table(redisinfo.Parse(text)) }

// RedisReading interprets the responses of a Redis, Valkey or Headroom server to INFO, CONFIG GET and
// CLUSTER NODES. The last two may be empty.
func RedisReading(info, config Table, clusterNodes string, limits Limits) *Reading {
	r := newReading(result.ProductRedis, info)
	r.Server.Version = cmp.Or(info["valkey_version"], info["redis_version"])
	if info["valkey_version"] != "" {
		r.Server.Product = result.ProductValkey
	}
	r.Server.Cores = 1 // commands run on the main thread
	if limits.Cores > 0 {
		r.Server.Cores = min(1, limits.Cores)
	}
	r.Server.Settings = info.selectKeys("role", "connected_slaves", "cluster_enabled", "aof_enabled", "maxmemory", "maxmemory_policy")
	maps.Copy(r.Server.Settings, config)

	// A Headroom node states a Redis version only for its clients, and serves requests on all its cores.
	if version := info["headroom_version"]; version != "" {
		r.Server.Product, r.Server.Version, r.Server.Cores = result.ProductHeadroom, version, limits.Cores
		r.Server.Settings[result.GatewaySetting] = result.ProductRedis
		r.markNotMeasured(limits.Cores == 0, "CPU utilization: INFO does not report the node's number of cores (give --target-cores)")
	}

	r.Instance = info["run_id"]
	r.CPUSec = info.Number("used_cpu_sys", "used_cpu_user")
	r.BusySec = info.Number("used_cpu_sys_main_thread", "used_cpu_user_main_thread")
	if r.BusySec < 0 { // servers before 6.2 do not report the main thread's time
		r.BusySec = r.CPUSec
	}
	r.NetInBytes, r.NetOutBytes = info.Number("total_net_input_bytes"), info.Number("total_net_output_bytes")

	g := &r.Gauges
	g.RSSBytes = int64(info.Number("used_memory_rss"))
	g.UsedBytes = int64(info.Number("used_memory"))
	g.Evicted = int64(info.Number("evicted_keys"))
	limit := info.Number("maxmemory")
	g.StopWrites = limit > 0 && info["maxmemory_policy"] == "noeviction" && float64(g.UsedBytes) >= limit
	g.Members = 1
	g.ViewKey = shortHash(r.Instance, info["role"])
	if clusterNodes != "" {
		r.readClusterNodes(clusterNodes)
	}

	r.markNotMeasured(len(config) == 0, "persistence settings: the server rejects CONFIG GET")
	return r.markMissingStats(limits)
}

// ClusterNode is a line of the response to CLUSTER NODES.
type ClusterNode struct {
	ID          string
	Addr        string // host:port; empty if the host is unknown
	PrimaryID   string // "-" unless the node is a replica
	HasSlots    bool
	HasOpenSlot bool // a slot is being migrated or imported
	flags       []string
}

// HasFlag reports whether the node has any of the given flags.
func (n ClusterNode) HasFlag(flags ...string) bool {
	return slices.ContainsFunc(flags, func(f string) bool { return slices.Contains(n.flags, f) })
}

// ParseClusterNodes reads the response to CLUSTER NODES. Each line starts with "ID HOST:PORT@BUSPORT FLAGS".
func ParseClusterNodes(text string) (nodes []ClusterNode) {
	for line := range strings.Lines(text) {
		fields := strings.Fields(line)
		if len(fields) < 3 {
			continue
		}

		node := ClusterNode{ID: fields[0], flags: strings.Split(fields[2], ",")}
		addr, _, _ := strings.Cut(fields[1], "@")
		if at := strings.LastIndexByte(addr, ':'); at > 0 {
			node.Addr = net.JoinHostPort(addr[:at], addr[at+1:]) // Redis prints IPv6 without brackets
		}

		const firstSlotField = 8
		if len(fields) >= firstSlotField {
			node.PrimaryID = fields[3]
			for _, slots := range fields[firstSlotField:] {
				isOpen := strings.HasPrefix(slots, "[")
				node.HasOpenSlot = node.HasOpenSlot || isOpen
				node.HasSlots = node.HasSlots || !isOpen
			}
		}
		nodes = append(nodes, node)
	}
	return nodes
}

// readClusterNodes sets the members, the view key and the peers.
func (r *Reading) readClusterNodes(text string) {
	var members []string
	for _, node := range ParseClusterNodes(text) {
		if node.HasFlag("fail", "handshake", "noaddr") {
			continue
		}
		members = append(members, fmt.Sprint(node.ID, node.HasFlag("master")))
		if node.Addr != "" && !node.HasFlag("myself") {
			r.Peers = append(r.Peers, node.Addr)
		}
	}
	slices.Sort(members)
	r.Gauges.Members = len(members)
	r.Gauges.ViewKey = shortHash(append(members, r.Instance)...)
}

// shortHash returns a view key that changes whenever one of the parts does.
func shortHash(parts ...string) string {
	h := fnv.New32a()
	h.Write([]byte(strings.Join(parts, "\n")))
	return fmt.Sprintf("%08x", h.Sum32())
}

// ReadRedisConfig returns those of the given settings that a server reveals; managed services reject CONFIG. It sends
// one command per key through do, which servers before 7.0 require.
func ReadRedisConfig(do func(...[]string) ([]redis.Reply, error), keys []string) (Table, error) {
	var commands [][]string
	for _, key := range keys {
		commands = append(commands, []string{"CONFIG", "GET", key})
	}
	replies, err := do(commands...)
	config := Table{}
	for _, r := range replies {
		if pair := r.Words(); len(pair) == 2 {
			config[pair[0]] = pair[1]
		}
	}
	return config, err
}
