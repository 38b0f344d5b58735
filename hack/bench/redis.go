package main

import (
	"cmp"
	"fmt"
	"maps"
	"net"
	"runtime"
	"strconv"
	"strings"
	"time"

	"headroom/hack/rig"
	"headroom/loadgen/drive"
	"headroom/loadgen/serverinfo"
	"headroom/loadgen/target/redis"
	"headroom/loadgen/testbed"
	"headroom/node/linux"
)

const (
	valkeyServer = "valkey-server"
	redisClient  = "valkey-benchmark"

	// A server has finished its background work when it uses less than maxIdleCPU within idleWindow.
	idleWindow = 200 * time.Millisecond
	maxIdleCPU = idleWindow / 25
)

// A redisDataSet is the content of both servers in a comparison, and its placement.
type redisDataSet struct {
	records    int
	valueBytes int
	onFile     bool
	nodes      int               // with two or more, each record has two replicas, and Valkey has a primary and a replica
	cpus       []int             // the CPUs that all servers share; empty means all
	flags      map[string]string // replaces the default flags of Headroom's nodes

	isDurable     bool // Headroom has its default settings, and Valkey syncs its append-only file before it replies
	usesGenerator bool // the load generator writes the records, and stays connected
}

// A redisServer is a process that serves a data set over the Redis protocol, alone or with others.
type redisServer struct {
	*bench
	name, addr string
	pid        int
	cpuTime    func() time.Duration // the total of all processes
	rig        *rig.Rig             // nil for another product
	replica    *redisServer         // the replica of a Valkey primary, or nil
	data       redisDataSet
	console    *redis.Console // connected to addr
	generator  *drive.Driver  // nil unless data.usesGenerator is set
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
	s.console = s.connect()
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
	maps.Copy(flags, d.flags)
	return flags
}

// startValkey starts and fills Valkey, with a replica if the data set has several nodes.
func (b *bench) startValkey(data redisDataSet) *redisServer {
	args := []string{"--save", "", "--appendonly", "no", "--repl-diskless-sync-delay", "0"}
	if data.isDurable {
		args = append(args, "--appendonly", "yes", "--appendfsync", "always")
		args = append(args, "--auto-aof-rewrite-percentage", "0") // cpuTime would miss the child process of a rewrite
	}
	if len(data.cpus) > 0 {
		args = append(args, "--server-cpulist", strconv.Itoa(data.cpus[0]))
	}
	s := b.startRedisPeer(data, valkeyServer, args...)

	if data.nodes > 1 {
		host, port, _ := net.SplitHostPort(s.addr)
		s.replica = b.startRedisPeer(data, valkeyServer, append(args, "--replicaof", host, port)...)
		s.cpuTime = func() time.Duration { return linux.ProcessCPU(s.pid) + s.replica.cpuTime() }
		b.await("Valkey's replica to connect", func() bool { return s.replica.info()["master_link_status"] == "up" })
	}
	s.fill()
	return s
}

// startKvrocks starts and fills Kvrocks, with a worker for each of its cores.
func (b *bench) startKvrocks(data redisDataSet) *redisServer {
	s := b.startRedisPeer(data, kvrocksName, "--rocksdb.compression", "no", "--rocksdb.block_cache_size", "64",
		"--workers", strconv.Itoa(cmp.Or(len(data.cpus), runtime.NumCPU())))
	if len(data.cpus) > 0 {
		must(commandOutput(b.ctx, "taskset", "--all-tasks", "--pid", "--cpu-list", strconv.Itoa(data.cpus[0]), strconv.Itoa(s.pid)))
	}
	s.fill()
	return s
}

// startRedisPeer starts an empty server of another product.
func (b *bench) startRedisPeer(data redisDataSet, program string, args ...string) *redisServer {
	addr := b.freeAddr()
	pid := b.startServer(addr, program, append(args, b.redisServerArgs(addr, "")...)...)

	s := &redisServer{bench: b, name: strings.TrimSuffix(program, "-server"), addr: addr, pid: pid, cpuTime: processCPU(pid), data: data}
	s.console = s.connect()
	return s
}

// connect opens a connection for the current scope.
func (s *redisServer) connect() *redis.Console {
	console := must(redis.Connect(s.ctx, parseURL("redis://"+s.addr, ""), s.addr))
	s.cleanup(func() { console.Close() })
	return console
}

// fill writes the server's data set. Without the generator, it writes the keys that valkey-benchmark reads.
func (s *redisServer) fill() {
	if s.data.usesGenerator {
		s.fillWithGenerator()
		return
	}

	const batchSize = 1000
	value := strings.Repeat("x", s.data.valueBytes)
	for first := 0; first < s.data.records; first += batchSize {
		var commands [][]string
		for i := first; i < min(first+batchSize, s.data.records); i++ {
			commands = append(commands, []string{"SET", dataKey(i), value})
		}
		must(s.console.DoAll(commands...))
	}
}

func (s *redisServer) awaitIdle() {
	s.await(s.name+" to finish its background work", func() bool {
		start := s.cpuTime()
		s.sleep(idleWindow)
		return s.cpuTime()-start < maxIdleCPU
	})
}

func (s *redisServer) info() serverinfo.Table {
	return serverinfo.ParseRedis(must(s.console.DoAll([]string{"INFO"}))[0].Text)
}
