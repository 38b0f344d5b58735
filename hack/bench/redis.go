package main

import (
	"cmp"
	"fmt"
	"maps"
	"net"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"time"

	"headroom/hack/rig"
	"headroom/loadgen/drive"
	"headroom/loadgen/serverinfo"
	"headroom/loadgen/target"
	"headroom/loadgen/target/redis"
	"headroom/loadgen/testbed"
	"headroom/node/linux"
)

const (
	valkeyServer = "valkey-server"

	// A server has finished its background work when it uses less than maxIdleCPU within idleWindow.
	idleWindow = 200 * time.Millisecond
	maxIdleCPU = idleWindow / 25
)

// A redisDataSet is the content of both servers in a comparison, and its placement.
type redisDataSet struct {
	records    int
	valueBytes int
	onFile     bool
	inHash     bool              // the records are the fields of one hash
	nodes      int               // with two or more, each record has two replicas, and Valkey has a primary and a replica
	cpus       []int             // the CPUs that all servers share; empty means all
	flags      map[string]string // replaces the default flags of Headroom's nodes

	useTLS         bool // for the clients, and for Valkey's replication
	isDurable      bool // Headroom has its default settings, and Valkey syncs its append-only file before it replies
	clusterClients bool // Headroom's clients send each key to its master, instead of all keys to the first node
	usesGenerator  bool // the client is the load generator instead of valkey-benchmark
}

// A redisServer is a process that serves a data set over the Redis protocol, alone or with others.
type redisServer struct {
	*bench
	name, addr  string
	ca          string // the file with the certificate that TLS clients trust
	pid         int
	cpuTime     func() time.Duration // the total of all processes
	rig         *rig.Rig             // nil for another product
	replica     *redisServer         // the replica of a Valkey primary, or nil
	data        redisDataSet
	consoles    []*redis.Console // one for each node that clients use
	generator   *drive.Driver    // nil unless data.usesGenerator is set
	infoCPU     time.Duration    // the CPU time of all INFO commands, which usage subtracts
	zipfianRuns uint64           // gives each run its own sequence of keys
}

// pinClient keeps this process and its children off one core until the current scope ends, and returns that core.
func (b *bench) pinClient() (serverCPUs []int) {
	split := testbed.SplitCPUs()
	if !split.Disjoint() {
		failf("the servers and the client need a core each")
	}
	b.cleanup(must(testbed.PinProcess(split.Generator)))
	return split.Nodes[:1]
}

// startRedisNode starts and fills a cluster.
func (b *bench) startRedisNode(data redisDataSet, name string, v version) *redisServer {
	cfg := rig.Config{Binary: v.nodeBinary, Nodes: data.nodes, CPUs: data.cpus, Flags: data.nodeFlags(), NodesOnly: true}
	cfg.Schedulers = cmp.Or(len(data.cpus), runtime.NumCPU())
	for range data.nodes {
		cfg.RedisAddrs = append(cfg.RedisAddrs, b.freeAddr())
	}
	r := b.startCluster(cfg)

	s := &redisServer{bench: b, name: name, addr: cfg.RedisAddrs[0], pid: must(r.PID("node1")), cpuTime: r.Cluster.CPUTime, data: data}
	s.rig = r
	s.ca = filepath.Join(r.Cluster.CredentialsDir(), "ca", "ca.crt")
	if data.clusterClients {
		s.connect(cfg.RedisAddrs...)
	} else {
		s.connect(s.addr)
	}
	s.fill()
	return s
}

func (d *redisDataSet) nodeFlags() map[string]string {
	flags := map[string]string{}
	if d.onFile {
		// The records fill about 40 % of the file, apart from the blocks that a node reserves.
		flags["device-size"] = fmt.Sprintf("%dMiB", 256+(d.records*d.valueBytes*5/2)>>20)
	}
	if d.isDurable {
		maps.Copy(flags, defaultModes)
	}
	if d.useTLS {
		flags["client-protocol-tls"] = "true"
	}
	if d.clusterClients {
		flags["redis-cluster"] = "true"
	}
	maps.Copy(flags, d.flags)
	return flags
}

// startValkey starts and fills Valkey, with a replica if the data set has several nodes.
func (b *bench) startValkey(data redisDataSet) *redisServer {
	data.clusterClients = false // the primary has all keys
	args := []string{"--save", "", "--appendonly", "no", "--repl-diskless-sync-delay", "0"}
	if data.isDurable {
		args = append(args, "--appendonly", "yes", "--appendfsync", "always")
	}
	if len(data.cpus) > 0 {
		args = append(args, "--server-cpulist", strconv.Itoa(data.cpus[0]))
	}
	var ca string
	if data.useTLS {
		ca = b.createCertificate()
	}
	s := b.startRedisPeer(data, ca, valkeyServer, args...)

	if data.nodes > 1 {
		host, port, _ := net.SplitHostPort(s.addr)
		s.replica = b.startRedisPeer(data, ca, valkeyServer, append(args, "--replicaof", host, port)...)
		s.cpuTime = func() time.Duration { return linux.ProcessCPU(s.pid) + s.replica.cpuTime() }
		b.await("Valkey's replica to connect", func() bool { return s.replica.info(s.replica.consoles[0])["master_link_status"] == "up" })
	}
	s.fill()
	return s
}

// startKvrocks starts and fills Kvrocks, with a worker for each of its cores.
func (b *bench) startKvrocks(data redisDataSet) *redisServer {
	// valkey-benchmark writes the same value to every key, which would compress to almost nothing.
	s := b.startRedisPeer(data, "", kvrocksName, "--rocksdb.compression", "no", "--rocksdb.block_cache_size", "64",
		"--workers", strconv.Itoa(cmp.Or(len(data.cpus), runtime.NumCPU())))
	if len(data.cpus) > 0 {
		must(commandOutput(b.ctx, "taskset", "--all-tasks", "--pid", "--cpu-list", strconv.Itoa(data.cpus[0]), strconv.Itoa(s.pid)))
	}
	s.fill()
	return s
}

// startRedisPeer starts an empty server of another product. With a certificate, it serves only TLS.
func (b *bench) startRedisPeer(data redisDataSet, certificate, program string, args ...string) *redisServer {
	addr := b.freeAddr()
	pid := b.startServer(addr, program, append(args, b.redisServerArgs(addr, certificate)...)...)

	s := &redisServer{bench: b, name: strings.TrimSuffix(program, "-server"), addr: addr, pid: pid, cpuTime: processCPU(pid), data: data}
	s.ca = certificate
	s.connect(addr)
	return s
}

func (s *redisServer) spec(addr string) *target.Spec {
	if s.data.useTLS {
		return parseURL("rediss://"+addr, s.ca)
	}
	return parseURL("redis://"+addr, "")
}

func (s *redisServer) connect(addrs ...string) {
	for _, addr := range addrs {
		console := must(redis.Connect(s.ctx, s.spec(addr), addr))
		s.cleanup(func() { console.Close() })
		s.consoles = append(s.consoles, console)
	}
}

func (s *redisServer) awaitIdle() {
	s.await(s.name+" to finish its background work", func() bool {
		start := s.cpuTime()
		s.sleep(idleWindow)
		return s.cpuTime()-start < maxIdleCPU
	})
}

func (s *redisServer) info(console *redis.Console) serverinfo.Table {
	start := s.cpuTime()
	replies := must(console.DoAll([]string{"INFO", "stats"}, []string{"INFO", "commandstats"}, []string{"INFO", "replication"}))
	s.infoCPU += s.cpuTime() - start
	return serverinfo.ParseRedis(replies[0].Text + "\n" + replies[1].Text + "\n" + replies[2].Text)
}
