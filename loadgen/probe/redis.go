package probe

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"headroom/loadgen/target"
	"headroom/loadgen/target/redis"
)

const (
	defaultTimeout = 3 * time.Second
	// maxServers bounds the servers of a snapshot. A Redis Cluster has at most 1,000 nodes.
	maxServers = 1024
	// maxSentinels bounds the Sentinels of a snapshot. Three or five are usual.
	maxSentinels = 32
)

// Topology is the way in which servers form a deployment.
type Topology string

// The topologies.
const (
	// TopologyHidden means that a proxy or Headroom's gateway hides the primaries and replicas, or that the servers
	// reveal no roles. A proxy that only forwards TCP shows the server behind it.
	TopologyHidden     Topology = ""
	TopologyStandalone Topology = "standalone" // one or several independent primaries, with any replicas
	TopologyCluster    Topology = "cluster"
	TopologySentinel   Topology = "sentinel"
)

// Redis is a snapshot of a deployment that speaks the Redis protocol.
type Redis struct {
	At       time.Time // when the reading began
	Topology Topology
	// Servers has each server once, in the order of discovery. Only servers that the address lists can be duplicates.
	Servers   []*RedisServer
	Sentinels []Sentinel
}

// Server returns the server at an address, or nil.
func (r *Redis) Server(addr string) *RedisServer {
	if i := slices.IndexFunc(r.Servers, func(s *RedisServer) bool { return s.Addr == addr }); i >= 0 {
		return r.Servers[i]
	}
	return nil
}

// Serving returns the servers to which clients send their requests. See RedisServer.IsServing.
func (r *Redis) Serving() []*RedisServer {
	return slices.DeleteFunc(slices.Clone(r.Servers), func(s *RedisServer) bool { return !s.IsServing })
}

// ReplicasOf returns the responding servers that replicate from primary, or try to.
func (r *Redis) ReplicasOf(primary *RedisServer) []*RedisServer {
	return slices.DeleteFunc(slices.Clone(r.Servers), func(s *RedisServer) bool { return s.Primary != primary.Addr })
}

// RedisOptions selects the parts of a snapshot that cost the servers more than a plain INFO.
type RedisOptions struct {
	CommandStats bool     // read all sections of INFO, which makes the reply about twice as large
	SkipCluster  bool     // leave out the view of the cluster, which grows with its nodes; not for OpenRedis
	Config       []string // the names or patterns of the settings to read
	// Timeout limits the reading of each server, including a login. Zero means three seconds.
	Timeout time.Duration

	isCluster bool // read the view of the cluster even if the server rejects INFO
}

// RedisProbe reads a deployment that speaks the Redis protocol, over one persistent connection to each server. It is not
// safe for concurrent use.
type RedisProbe struct {
	opts       RedisOptions
	deployment *redis.Deployment

	addrs, sentinelAddrs []string // all that have been seen, in the order of discovery
	conns                map[string]*RedisConn
	addrByNodeID         map[string]string // a cluster may announce a node under several addresses
}

// OpenRedis finds the servers behind an address. It fails if a client could not find them either, for example because
// no server responds or the login is rejected. The context applies only to this call. The caller must close the probe.
func OpenRedis(ctx context.Context, spec *target.Spec, opts RedisOptions) (*RedisProbe, error) {
	d, err := redis.Discover(ctx, spec)
	if err != nil {
		return nil, err
	}

	opts.Timeout = cmp.Or(opts.Timeout, defaultTimeout)
	opts.isCluster = d.IsCluster()
	p := &RedisProbe{opts: opts, deployment: d, conns: map[string]*RedisConn{}, addrByNodeID: map[string]string{}}
	p.addServers(d.Primaries...)
	for i, id := range d.NodeIDs {
		p.addrByNodeID[id] = d.Primaries[i]
	}
	if spec.Sentinel != "" {
		p.addSentinels(spec.Addrs...)
	}
	return p, nil
}

// Conn returns the connection to a server or a Sentinel of a snapshot, for further requests between two calls of Read.
func (p *RedisProbe) Conn(addr string) *RedisConn { return p.conns[addr] }

// Close closes all connections.
func (p *RedisProbe) Close() {
	for _, c := range p.conns {
		c.Close()
	}
}

func (p *RedisProbe) addServers(addrs ...string) {
	p.addrs = p.addConns(p.addrs, addrs, maxServers, p.deployment.Connect)
}

func (p *RedisProbe) addSentinels(addrs ...string) {
	p.sentinelAddrs = p.addConns(p.sentinelAddrs, addrs, maxSentinels, p.deployment.ConnectSentinel)
}

// addConns prepares a connection to each new address, and appends the address to known, up to a limit.
func (p *RedisProbe) addConns(known, addrs []string, limit int, connect func(context.Context, string) (*redis.Console, error)) []string {
	for _, addr := range addrs {
		if addr != "" && p.conns[addr] == nil && len(known) < limit {
			known = append(known, addr)
			p.conns[addr] = NewRedisConn(addr, connect)
		}
	}
	return known
}

// Read takes a snapshot of all servers. Those that are already known are read concurrently, so a later call takes little
// more than one timeout, or two with Sentinels.
func (p *RedisProbe) Read(ctx context.Context) *Redis {
	readServer := func(ctx context.Context, c *RedisConn) *RedisServer { return c.ReadServer(ctx, p.opts) }
	readSentinel := func(ctx context.Context, c *RedisConn) Sentinel {
		return c.ReadSentinel(ctx, p.deployment.Spec.Sentinel, p.opts)
	}

	r := &Redis{At: time.Now()}
	for len(r.Sentinels) < len(p.sentinelAddrs) {
		for _, s := range readEach(ctx, p, p.sentinelAddrs[len(r.Sentinels):], readSentinel) {
			r.Sentinels = append(r.Sentinels, s)
			p.followSentinel(s)
		}
	}
	for len(r.Servers) < len(p.addrs) {
		servers := readEach(ctx, p, p.addrs[len(r.Servers):], readServer)
		r.Servers = append(r.Servers, servers...)
		for _, s := range servers {
			p.followServer(s)
		}
	}

	p.markServing(r)
	r.removeAliases()
	r.resolvePrimaries()
	r.Topology = p.topologyOf(r)
	return r
}

// readEach calls read concurrently for all addresses.
func readEach[T any](ctx context.Context, p *RedisProbe, addrs []string, read func(context.Context, *RedisConn) T) []T {
	ctx, cancel := context.WithTimeout(ctx, p.opts.Timeout)
	defer cancel()

	results := make([]T, len(addrs))
	var wg sync.WaitGroup
	for i, addr := range addrs {
		wg.Go(func() { results[i] = read(ctx, p.conns[addr]) })
	}
	wg.Wait()
	return results
}

// followSentinel adds the servers that a Sentinel knows, and its live peers.
func (p *RedisProbe) followSentinel(s Sentinel) {
	p.addServers(s.Primary.Addr)
	for _, replica := range s.Replicas {
		p.addServers(replica.Addr)
	}
	for _, peer := range s.Peers {
		if !peer.IsDown {
			p.addSentinels(peer.Addr)
		}
	}
}

// followServer adds the servers that a server knows.
func (p *RedisProbe) followServer(s *RedisServer) {
	nodes := s.Cluster.nodes()
	for _, n := range nodes {
		if !n.IsJoining {
			p.addrByNodeID[n.ID] = cmp.Or(p.addrByNodeID[n.ID], n.Addr)
			p.addServers(p.addrByNodeID[n.ID])
		}
	}
	if nodes != nil {
		return
	}

	for _, replica := range s.Replicas {
		p.addServers(replica.Addr)
	}
	if slices.Contains(p.deployment.Primaries, s.Addr) {
		p.addServers(s.Primary)
	}
}

// markServing sets IsServing. Where Sentinels or nodes disagree, the one with the newest epoch is right.
func (p *RedisProbe) markServing(r *Redis) {
	serving := p.deployment.Primaries
	epoch := int64(-1)
	for _, s := range r.Sentinels {
		if e := s.Primary.Fields.IntOrZero("config-epoch"); s.Primary.Addr != "" && e > epoch {
			epoch = e
			serving = []string{s.Primary.Addr}
		}
	}
	for _, s := range r.Servers {
		if e := s.Cluster.newestEpoch(); p.deployment.IsCluster() && e > epoch {
			epoch = e
			serving = p.slotOwners(s.Cluster)
		}
	}

	lacksClusterView := p.deployment.IsCluster() && epoch < 0
	for _, s := range r.Servers {
		s.IsServing = slices.Contains(serving, s.Addr)
		if lacksClusterView && s.Role != RoleUnknown {
			s.IsServing = s.Role == RolePrimary
		}
	}
}

func (p *RedisProbe) slotOwners(v *ClusterView) (addrs []string) {
	for _, n := range v.Nodes {
		if n.HasSlots {
			addrs = append(addrs, p.addrByNodeID[n.ID])
		}
	}
	return addrs
}

// removeAliases removes the servers that the snapshot also has under a serving or an earlier address.
func (r *Redis) removeAliases() {
	seen := map[string]bool{}
	for _, s := range r.Serving() {
		seen[s.RunID] = true
	}
	r.Servers = slices.DeleteFunc(r.Servers, func(s *RedisServer) bool {
		isAlias := s.RunID != "" && seen[s.RunID] && !s.IsServing
		seen[s.RunID] = true
		return isAlias
	})
}

// resolvePrimaries makes each replica name its primary by that server's Addr. A replica may know its primary under
// another address, but a replica with a link shares the primary's history. Without IDs, the primary's list decides.
func (r *Redis) resolvePrimaries() {
	for _, replica := range r.Servers {
		if replica.Primary == "" || r.Server(replica.Primary) != nil {
			continue
		}
		for _, s := range r.Servers {
			isListed := slices.ContainsFunc(s.Replicas, func(l ReplicaLink) bool { return l.Addr == replica.Addr })
			sharesHistory := s.ReplicationID == replica.ReplicationID && (s.ReplicationID != "" || isListed)
			if s.Role == RolePrimary && sharesHistory {
				replica.Primary = s.Addr
			}
		}
	}
}

func (p *RedisProbe) topologyOf(r *Redis) Topology {
	isGateway := func(s *RedisServer) bool { return s.Product == ProductHeadroom }
	hidesRole := func(s *RedisServer) bool { return s.Err == nil && s.Role == RoleUnknown }
	switch {
	case p.deployment.IsProxy || slices.ContainsFunc(r.Servers, isGateway):
		return TopologyHidden
	case len(r.Sentinels) > 0:
		return TopologySentinel
	case p.deployment.IsCluster():
		return TopologyCluster
	case slices.ContainsFunc(r.Serving(), hidesRole):
		return TopologyHidden
	}
	return TopologyStandalone
}
