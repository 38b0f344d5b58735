package daemon

import (
	"fmt"
	"net"
	"slices"
	"strconv"
	"time"

	"headroom/node/gateway/redis"
	"headroom/node/internal/member"
	"headroom/node/internal/protocol/txn"
	"headroom/node/record"
	"headroom/node/storage"
	"headroom/node/wire"
	"headroom/workloads/version"
)

// redisDrainTimeout is how long a leaving node waits for the Redis commands in flight.
const redisDrainTimeout = 2 * time.Second

// startRedis starts the listener for Redis clients, if one is configured.
func (gs *gatewaySet) startRedis() error {
	if gs.cfg.RedisProtocol == "" {
		return nil
	}

	nsIndex := gs.cfg.redisNamespaceIndex()
	var err error
	gs.redis, err = redis.Start(redis.Config{
		Config:      gs.sharedConfig(gs.cfg.RedisProtocol),
		Node:        &redisNode{node: gs.environment, nsIndex: nsIndex, namespace: gs.namespaces[nsIndex]},
		Requests:    gs.namespaces[nsIndex].Stats,
		Version:     version.String(),
		ClusterMode: gs.cfg.RedisCluster,
		MultiPerKey: gs.cfg.RedisMultiPerKey,
	})
	if err != nil {
		return fmt.Errorf("redis-protocol: %w", err)
	}
	gs.listeners = append(gs.listeners, gs.redis.Listener)

	// Clients reach a gateway that listens on all interfaces at the node's advertised host.
	host, _, _ := net.SplitHostPort(gs.cfg.RedisProtocol)
	if gs.redis.Addr().IP.IsUnspecified() {
		host, _, _ = net.SplitHostPort(gs.addr)
	}

	clusterAddr := "" // outside cluster mode, SCAN covers all nodes, so cluster clients must not be sent here
	if gs.cfg.RedisCluster {
		clusterAddr = net.JoinHostPort(host, strconv.Itoa(gs.redis.Addr().Port))
	}
	gs.core.AnnounceRedis(gs.namespaces[nsIndex].cfg.Name, clusterAddr)
	return nil
}

// redisNamespaceIndex returns the index of the namespace that Redis clients use, or -1. There is a default only for a
// single namespace, so that adding another never moves the clients.
func (c *Config) redisNamespaceIndex() int {
	if c.RedisNamespace == "" && len(c.Namespaces) <= 1 {
		return 0
	}
	return slices.IndexFunc(c.Namespaces, func(ns NamespaceConfig) bool { return ns.Name == c.RedisNamespace })
}

// redisNode implements redis.Node.
type redisNode struct {
	node      *environment
	nsIndex   int
	namespace *namespace
}

func (r *redisNode) QueueLookup(l *member.Lookups, d *record.Digest, isUse bool) {
	r.namespace.QueueLookup(l, d, isUse)
}

func (r *redisNode) NextLookup(l *member.Lookups) (wire.Reply, bool) {
	return r.namespace.NextLookup(l)
}

func (r *redisNode) Submit(q *txn.Request) {
	q.Namespace = uint8(r.nsIndex)
	r.node.core.Submit(q)
}

func (r *redisNode) Prefetch(kind wire.Kind, digests []record.Digest) {
	r.namespace.Prefetch(kind, digests)
}

func (r *redisNode) Truncate(set string) error {
	return (*gatewayNode)(r.node).Truncate(r.nsIndex, set, 0)
}

func (r *redisNode) LastTruncation(set string) uint32 {
	return r.namespace.Truncation.Marks().LastRegime(set)
}

func (r *redisNode) CountWrite(database uint8) { r.namespace.RedisWrites[database].Mark() }

func (r *redisNode) NowMS() int64 { return r.node.core.Now().WallMS }

func (r *redisNode) IsStrong() bool { return r.namespace.IsStrong() }

func (r *redisNode) Cluster() *redis.Cluster {
	c := &redis.Cluster{Self: r.node.id}
	plan := r.namespace.CommittedPlan()
	if plan == nil {
		return c
	}

	c.Epoch = plan.View.Key.Counter
	c.View = *plan.View
	c.IsSettled = !plan.Plan.Revive && !plan.Plan.Diverged && !plan.HasFills && plan.Plan.CountUnavailable() == 0
	c.MaxRecordBytes = r.namespace.store.MaxBody()
	c.ReadsDevices = r.namespace.store.GetMayBlock()
	c.EvictsLRU = plan.Eviction.LRU
	c.IsEmpty = r.namespace.store.Stats().Records == 0
	for i, m := range plan.View.Members {
		if host, port, err := net.SplitHostPort(plan.Settings[i].RedisAddr); err == nil {
			number, _ := strconv.Atoi(port) // startRedis has formatted it
			c.Members = append(c.Members, redis.Member{ID: m.Node, Host: host, Port: number})
		}
	}

	for p := range c.Masters {
		c.Masters[p] = r.namespace.MasterOf(p)
	}
	return c
}

func (r *redisNode) Stats() redis.Stats {
	store := r.namespace.store.Stats()
	fullest := fullestResource(store, r.namespace.store.Usages())
	if store.StopWrites { // a device can run out of blocks early, and its file system out of space
		fullest.Capacity = min(fullest.Capacity, fullest.Used)
	}

	cfg := r.namespace.currentConfig()
	return redis.Stats{
		OnDevices:        len(r.namespace.cfg.Devices) > 0,
		Evicted:          r.namespace.Eviction.EvictedRecords(),
		Fullest:          redis.Resource{Name: resourceName(fullest), UsedBytes: fullest.Used, LimitBytes: fullest.Capacity},
		Evicts:           cfg.EvictUsed != 0,
		EvictMemoryBytes: int64(cfg.MemoryLimit) * int64(cfg.EvictUsed) / 100,
		NodeAddr:         r.node.addr,
	}
}

func (r *redisNode) ResidentBytes() int64 { return residentBytes() }

func (r *redisNode) Keyspace() [record.RedisDatabases]storage.KeyCount {
	return r.namespace.RedisKeyspace()
}
