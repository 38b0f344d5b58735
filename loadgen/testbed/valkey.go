package testbed

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"

	"headroom/loadgen/host"
	"headroom/loadgen/serverinfo"
	"headroom/loadgen/serverstats"
)

// numHashSlots is the number of hash slots of a cluster.
const numHashSlots = 16384

// valkey is the storeCluster of valkey-server and redis-server. See Layout.
type valkey struct {
	Layout
	flags         map[string]string
	password      string
	limits        serverstats.Limits
	shards        [][]*server // the first server of each starts as the primary
	sentinel      *server     // nil unless Layout.HasSentinel
	serversByNode map[*node][]*server
	settings      serverinfo.Table // the settings, as a server reports them

	mu    sync.Mutex // guards views
	views map[*node]timedView
}

// server is one Valkey, Redis or Sentinel process.
type server struct {
	name    string // for example node1-2
	node    *node
	shard   int
	addr    string
	busPort int
	dir     string // its working directory, which has configFile
}

const configFile = "server.conf"

func (v *valkey) servers() []*server { return slices.Concat(v.shards...) }

// slotRange returns the first and the last slot of a shard.
func (v *valkey) slotRange(shard int) (first, last int) {
	return shard * numHashSlots / v.Shards, (shard+1)*numHashSlots/v.Shards - 1
}

func (v *valkey) createNodes(ctx context.Context, c *Cluster) (err error) {
	if v.Layout, err = ParseLayout(c.cfg.Nodes, c.cfg.Flags); err != nil {
		return err
	}
	if err := valkeyServer(c.cfg.Store).CheckSettings("", c.cfg.Flags); err != nil {
		return err
	}

	v.flags = c.cfg.Flags
	v.password = rand.Text()
	v.limits.LinkBitsPerSec = c.cfg.LinkSpeed
	v.serversByNode = map[*node][]*server{}
	v.views = map[*node]timedView{}
	placement := v.placeShards(v.addNodes(c))
	if c.cfg.Placement != nil {
		placement = c.cfg.Placement
	}

	var free []string // loopback addresses
	if c.cfg.Fleet == nil {
		// Each server takes a client port and a bus port. One more pair is for a Sentinel.
		if free, c.freePorts, err = FreeAddrs(2 * (v.Shards*v.ReplicationFactor + 1)); err != nil {
			return err
		}
	}
	for shard, members := range placement {
		v.shards = append(v.shards, nil)
		for _, i := range members {
			s := v.addServer(c, c.nodes[i], &free)
			s.shard = shard
			v.shards[shard] = append(v.shards[shard], s)
		}
	}

	if v.HasSentinel() {
		c.sentinel = &node{name: "sentinel", logPath: filepath.Join(c.cfg.Dir, "sentinel.log")}
		last := c.nodes[v.Nodes-1]
		if last.host != nil {
			c.sentinel.host = &hostedNode{Agent: last.host.Agent}
		}
		v.sentinel = v.addServer(c, c.sentinel, &free)
		if last.host != nil {
			// The cluster bus would use this port, but servers with a Sentinel have no cluster bus.
			v.sentinel.addr = net.JoinHostPort(last.host.Address, strconv.Itoa(last.host.Port+1))
		}
	}

	if err := v.checkBusIsPrivate(); err != nil {
		return err
	}
	return v.writeConfigs(ctx)
}

// addNodes creates the nodes and returns the rack of each.
func (v *valkey) addNodes(c *Cluster) (racks []int) {
	for i := range v.Nodes {
		n := &node{name: "node" + strconv.Itoa(i+1), rack: c.rackOfNode(i)}
		n.logPath = filepath.Join(c.cfg.Dir, n.name+".log")
		if fleet := c.cfg.Fleet; fleet != nil {
			n.host = &hostedNode{Agent: fleet.Nodes[i]}
		}
		c.nodes = append(c.nodes, n)
		racks = append(racks, n.rack)
	}
	return racks
}

// addServer adds a server to n. A local server takes two of the free addresses.
func (v *valkey) addServer(c *Cluster, n *node, free *[]string) *server {
	i := len(v.serversByNode[n])
	s := &server{name: fmt.Sprintf("%s-%d", n.name, i+1), node: n}
	if n.host != nil {
		port := n.host.Port + 2*i
		s.addr = net.JoinHostPort(n.host.Address, strconv.Itoa(port))
		s.busPort = port + 1
		s.dir = filepath.Join(n.host.Info.Dir, s.name)
	} else {
		s.addr = (*free)[0]
		s.busPort = int(netip.MustParseAddrPort((*free)[1]).Port())
		s.dir = filepath.Join(c.cfg.Dir, s.name)
		*free = (*free)[2:]
	}
	n.addr = cmp.Or(n.addr, s.addr)
	v.serversByNode[n] = append(v.serversByNode[n], s)
	return s
}

// carrierGradeNATRange is the range of RFC 6598, which VPNs and some clouds use as a private network.
var carrierGradeNATRange = netip.MustParsePrefix("100.64.0.0/10")

// checkBusIsPrivate keeps the cluster bus, which has no authentication, off public addresses.
func (v *valkey) checkBusIsPrivate() error {
	for _, s := range v.servers() {
		at, _ := netip.ParseAddrPort(s.addr) // the preflight check resolved it
		ip := at.Addr()
		isPublic := ip.IsGlobalUnicast() && !ip.IsPrivate() && !carrierGradeNATRange.Contains(ip)
		if v.Shards > 1 && isPublic {
			return fmt.Errorf("%s has the public address %v, and the cluster bus has no authentication: set the node's address to one in a private network",
				s.node.name, ip)
		}
	}
	return nil
}

// writeConfigs writes the configuration files. The servers of a machine share half of its memory.
func (v *valkey) writeConfigs(ctx context.Context) (err error) {
	memoryPerLocalServer := DescribeMachine().MemBytes / uint64(v.Shards*v.ReplicationFactor)
	for n, servers := range v.serversByNode {
		files := map[string][]byte{}
		memory := memoryPerLocalServer
		if n.host != nil {
			memory = n.host.Info.Hardware.MemBytes / uint64(len(servers))
		}
		for _, s := range servers {
			text := v.serverConfig(s, memory/2)
			if s == v.sentinel {
				text = v.sentinelConfig()
			}
			files[filepath.Join(s.name, configFile)] = []byte(text)
		}

		if n.host != nil {
			err = errors.Join(err, n.host.Call(ctx, "Agent.Put", files, nil))
		} else {
			err = errors.Join(err, host.WriteFiles(filepath.Dir(servers[0].dir), files))
		}
	}
	return err
}

func (v *valkey) commands(c *Cluster, n *node) (list []host.Command) {
	for _, s := range v.serversByNode[n] {
		cmd := host.Command{Name: s.name, Path: c.cfg.Binary, Args: []string{filepath.Join(s.dir, configFile)}}
		if n.host != nil {
			cmd.Path = n.host.CheckResult.ServerPath
		}
		if s == v.sentinel {
			cmd.Args = append(cmd.Args, "--sentinel")
		}
		list = append(list, cmd)
	}
	return list
}

func (v *valkey) target(*Cluster) (url, password string) {
	if v.sentinel != nil {
		return "redis://" + v.sentinel.addr + "?sentinel=" + sentinelName, v.password
	}
	var seeds []string
	for _, shard := range v.shards {
		seeds = append(seeds, shard[0].addr)
	}
	return "redis://" + strings.Join(seeds, ","), v.password
}

func (v *valkey) ports() (list []int) {
	for _, s := range v.servers() {
		// On a host, the client port precedes the bus port; see addServer.
		list = append(list, s.busPort-1, s.busPort)
	}
	return list
}

// syncDelaySetting names the setting that controls how long a primary waits for further replicas before a full
// synchronization. The delay is set to zero while the cluster forms.
const syncDelaySetting = "repl-diskless-sync-delay"

func (v *valkey) formCluster(ctx context.Context, c *Cluster) error {
	// runOnAll runs commands on every server in turn, and retries on a server until they succeed.
	runOnAll := func(commands func(*server) [][]string) error {
		left := v.servers()
		return c.pollUntilReady(ctx, func(ctx context.Context) error {
			for ; len(left) > 0; left = left[1:] {
				if err := v.runCommands(ctx, left[0], commands(left[0])...); err != nil {
					return err
				}
			}
			return nil
		})
	}

	if err := runOnAll(v.epochCommands); err != nil {
		return err
	}
	ids := map[*server]string{}
	if err := c.pollUntilReady(ctx, func(ctx context.Context) error { return v.readIdentities(ctx, ids) }); err != nil {
		return err
	}
	if err := runOnAll(v.joinCommands); err != nil {
		return err
	}
	if err := runOnAll(func(s *server) [][]string { return v.replicateCommands(s, ids) }); err != nil {
		return err
	}

	if c.sentinel != nil {
		if err := c.launch(c.sentinel); err != nil {
			return err
		}
	}
	if err := c.pollUntilReady(ctx, func(ctx context.Context) error { return v.checkReady(ctx, c) }); err != nil {
		return err
	}

	// Restore the delay that joinCommands set to zero.
	return runOnAll(func(*server) [][]string {
		return [][]string{{"CONFIG", "SET", syncDelaySetting, v.settings[syncDelaySetting]}, {"CONFIG", "REWRITE"}} // persists the role
	})
}

// readIdentities reads the settings, and the id of each server of a cluster.
func (v *valkey) readIdentities(ctx context.Context, ids map[*server]string) error {
	first, err := v.readServer(ctx, v.shards[0][0], slices.Concat([]string{syncDelaySetting}, serverstats.RedisConfigKeys, sortedKeys(v.flags))...)
	if err != nil {
		return err
	}

	v.settings = serverinfo.Table{"shards": strconv.Itoa(v.Shards), "replication-factor": strconv.Itoa(v.ReplicationFactor)}
	maps.Copy(v.settings, first.Config)
	if v.Shards == 1 {
		delete(v.settings, "cluster-node-timeout")
		delete(v.settings, "cluster-require-full-coverage")
		if v.sentinel != nil {
			v.settings["down-after-milliseconds"] = cmp.Or(v.flags["down-after-milliseconds"], "30000") // Sentinel's default
		}
		return nil
	}

	for _, s := range v.servers() {
		snapshot, err := v.readServer(ctx, s)
		if err != nil {
			return err
		}
		if snapshot.Cluster == nil || len(snapshot.Cluster.Nodes) == 0 {
			return fmt.Errorf("%s does not list the nodes of its cluster", s.name)
		}
		ids[s] = snapshot.Cluster.Nodes[0].ID // it has not met another server yet
	}
	return nil
}

// epochCommands returns the commands that give s an epoch of its own, which is higher for a primary than for any replica.
// Every server starts as a primary, and those with equal epochs raise them when they meet. A later replica could then
// announce its primary's lower epoch, and its peers would ignore it as stale for good. The reset lets the commands be repeated.
func (v *valkey) epochCommands(s *server) [][]string {
	if v.Shards == 1 {
		return [][]string{{"PING"}}
	}
	all := v.servers()
	epoch := 1 + slices.Index(all, s)
	if s == v.shards[s.shard][0] {
		epoch += len(all)
	}
	return [][]string{{"CLUSTER", "RESET", "HARD"}, {"CLUSTER", "SET-CONFIG-EPOCH", strconv.Itoa(epoch)}}
}

// joinCommands returns the commands with which s joins the cluster. They assign its slots if it is a primary, and
// introduce it to the servers that precede it in v.servers().
func (v *valkey) joinCommands(s *server) [][]string {
	list := [][]string{{"CONFIG", "SET", syncDelaySetting, "0"}}
	if v.Shards == 1 {
		return list
	}
	if s == v.shards[s.shard][0] {
		first, last := v.slotRange(s.shard)
		list = append(list,
			[]string{"CLUSTER", "FLUSHSLOTS"},
			[]string{"CLUSTER", "ADDSLOTSRANGE", strconv.Itoa(first), strconv.Itoa(last)})
	}

	for _, peer := range v.servers() {
		if peer == s {
			break
		}
		ip, port, _ := net.SplitHostPort(peer.addr)
		list = append(list, []string{"CLUSTER", "MEET", ip, port, strconv.Itoa(peer.busPort)})
	}
	return list
}

func (v *valkey) replicateCommands(s *server, ids map[*server]string) [][]string {
	primary := v.shards[s.shard][0]
	ip, port, _ := net.SplitHostPort(primary.addr)
	switch {
	case s == primary:
		return nil
	case v.Shards == 1:
		return [][]string{{"REPLICAOF", ip, port}}
	}
	return [][]string{{"CLUSTER", "REPLICATE", ids[primary]}}
}

// checkReady returns nil when every replica is in sync and all servers agree on the roles.
func (v *valkey) checkReady(ctx context.Context, c *Cluster) error {
	key := ""
	for _, n := range c.nodes {
		s, err := v.status(ctx, n)
		if err != nil {
			return err
		}
		if s.State != stateServing {
			return fmt.Errorf("%s is %s", n.name, s.State)
		}

		hasFullView := s.CommittedMS != 0 && !s.shards.degraded && s.shards.settled
		disagrees := key != "" && s.ViewKey != key
		if !hasFullView || disagrees {
			return fmt.Errorf("%s does not know the role of every server yet", n.name)
		}
		key = s.ViewKey
	}

	// A replica cannot be promoted before it has received a write or a ping from its primary. FLUSHALL is
	// such a write, and leaves no data behind.
	for _, shard := range v.shards {
		if len(shard) == 1 {
			break
		}
		if err := v.runCommands(ctx, shard[0], []string{"FLUSHALL"}); err != nil {
			return err
		}
	}
	return nil
}
