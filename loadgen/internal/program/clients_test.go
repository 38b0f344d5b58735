package program

import (
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"

	"headroom/loadgen/result"
	"headroom/loadgen/target"
	"headroom/loadgen/target/redis"
	"headroom/workloads/command"
)

// counter returns a number from INFO, such as "total_connections_received:" or "cmdstat_get:calls=".
func (s *server) counter(prefix string) int64 {
	m := regexp.MustCompile(`(?m)^` + prefix + `(\d+)`).FindStringSubmatch(s.cli("info", "all"))
	if m == nil {
		return 0
	}
	n, _ := strconv.ParseInt(m[1], 10, 64)
	return n
}

// runClients does a short run whose load the flags define, and returns its summary and output.
func runClients(t *testing.T, to, flags string, more ...string) (*result.Summary, string) {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "run")
	args := strings.Fields("run ycsb-a --lanes 2 --duration 1s --warmup 0s --deadline 30s --set records=100 --set value-size=50B " + flags)
	code, stdout, stderr := runProgram(t.Context(), append(append(args, "--target", to, "--out", dir), more...)...)
	r, err := result.Open(dir)
	if err != nil || !completed(code, dir) || r.Summary.All.OK == 0 || r.Summary.All.OK != r.Summary.All.Count {
		t.Fatalf("run %s: exit %d, %v\n%s%s", flags, code, err, stdout, stderr)
	}
	recomputed(t, dir)
	return &r.Summary, stdout
}

func TestClientFlagsCompleteEachOther(t *testing.T) {
	f := func(flags string, closed int, want target.Pool) {
		t.Helper()
		o, err := parseRun(strings.Fields("loadgen run ycsb-a --target redis://127.0.0.1:1 " + flags))
		if err != nil {
			t.Fatalf("%s: %v", flags, err)
		}
		if o.Closed != closed || o.Pool != want {
			t.Errorf("%s: %d in flight on %+v, want %d on %+v", flags, o.Closed, o.Pool, closed, want)
		}
	}
	f("--closed 650", 650, target.Pool{})
	f("--connections 650 --think 1s", 650, target.Pool{Connections: 650, Pipeline: 1})
	f("--connections 10 --pipeline 16", 160, target.Pool{Connections: 10, Pipeline: 16})
	f("--pipeline 4", 200, target.Pool{Connections: 50, Pipeline: 4})
	f("--closed 650 --pipeline 1", 650, target.Pool{Connections: 650, Pipeline: 1})
	f("--closed 100 --connections 30", 100, target.Pool{Connections: 30, Pipeline: 4})
	f("--closed 8 --reconnect-interval 5", 8, target.Pool{Connections: 8, Pipeline: 1, ReconnectInterval: 5})
	f("--rate 1k/s --connections 7", 0, target.Pool{Connections: 7, Pipeline: 1})
	f("--rate auto --connections 7", 0, target.Pool{Connections: 7, Pipeline: 1})
	f("--read-from replica", 0, target.Pool{ReadReplicas: true})
}

func TestClientFlagsThatCannotBeHonouredAreUsageErrors(t *testing.T) {
	f := func(to, flags, want string) {
		t.Helper()
		code, _, stderr := runProgram(t.Context(), strings.Fields("run ycsb-a --target "+to+" "+flags)...)
		if code != command.ExitUsage || !strings.Contains(stderr, want) {
			t.Errorf("%s %s: exit %d, want 2 and %q:\n%s", to, flags, code, want, stderr)
		}
	}
	const addr = "127.0.0.1:1"
	f("null", "--reconnect-interval 2", "needs Redis")
	f("aerospike://"+addr+"/test", "--pipeline 2", "needs Redis")
	f("memcached://"+addr, "--read-from replica", "needs Redis")
	f("redis://"+addr, "--read-from rack1", "needs a Headroom target")
	f("redis://"+addr, "--connections 0", "want 1 to")
	f("redis://"+addr, "--connections 1000 --pipeline 1000", "at most 65536")
	f("redis://"+addr, "--connections 2 --pipeline 2 --closed 5", "only 4 requests")
	f("redis://"+addr+"?connections=2", "--connections 2", "cannot be combined")
	f("redis+unix://relative.sock", "", "absolute path")
	f(addr, "--reconnect-interval 2", "keeps its connections")
	f(addr, "--connections 300", "at most 256")
	f(addr, "--connections 3 --lanes 2", "exclude --lanes")
}

func TestTheServerSeesTheConnectionsAndThePipeline(t *testing.T) {
	t.Parallel()
	// Loading, statistics, the read-back and the test's own queries use a few more connections, some of them for each core.
	others := int64(22 + 4*runtime.GOMAXPROCS(0))
	f := func(flags, printed string, check func(c *result.Clients, opened, commands, reads int64) bool) {
		t.Helper()
		s := startRedis(t, "valkey", localhost)
		summary, stdout := runClients(t, "redis://"+s.addr(), flags)
		c, opened := summary.Clients, s.counter("total_connections_received:")
		commands, reads := s.counter("total_commands_processed:"), s.counter("total_reads_processed:")
		if opened < c.ConnectionsOpened || opened > c.ConnectionsOpened+others ||
			!check(c, opened, commands, reads) || !strings.Contains(stdout, printed) {
			t.Errorf("%s: %+v; the server saw %d connections, %d commands and %d reads\n%s", flags, *c, opened, commands, reads, stdout)
		}
	}
	f("--connections 101 --think 20ms", "101 connections, pipeline 1\n", func(c *result.Clients, _, _, reads int64) bool {
		return c.ConnectionsOpened == 101 && reads >= c.Requests
	})
	f("--connections 3 --pipeline 16", "3 connections, pipeline 16 (", func(c *result.Clients, _, commands, reads int64) bool {
		return c.ConnectionsOpened == 3 && reads >= c.Requests/16 && commands > 2*reads
	})
	f("--connections 4 --reconnect-interval 3 --think 10ms", "reconnect interval 3", func(c *result.Clients, _, _, _ int64) bool {
		return c.ConnectionsOpened >= c.Requests/3 && c.ConnectionsOpened <= c.Requests/3+4
	})
	f("--closed 10 --think 5ms", "2 connections, pipeline 5 (", func(c *result.Clients, _, _, _ int64) bool { return c.ConnectionsOpened == 2 })
}

func TestTooManyConnectionsAreAnError(t *testing.T) {
	t.Parallel()
	s := startRedis(t, "redis", localhost, "maxclients 20")
	rejectedRun(t, []string{"open 40 connections", "accepts no further connection"}, "redis://"+s.addr(), "--connections", "40")
}

func TestEveryOperationWorksWithAPoolOnAClusterWithReplicas(t *testing.T) {
	t.Parallel()
	a, b := clusterNode(t, "redis", localhost), clusterNode(t, "redis", localhost)
	joinCluster(t, a, b)
	rejectedRun(t, []string{"no replica of"}, "redis://"+a.addr(), "--read-from", "replica")
	var replicas []*server
	for _, primary := range []*server{a, b} {
		r := clusterNode(t, "redis", localhost)
		r.meet(a)
		r.meet(b)
		await(t, "the replica", func() bool { return r.cli("cluster", "replicate", primary.cli("cluster", "myid")) == "OK" })
		await(t, "replication", func() bool {
			return strings.Contains(primary.cli("info", "replication"), "state=online") && strings.Contains(r.cli("cluster", "info"), "state:ok")
		})
		replicas = append(replicas, r)
	}
	s, stdout := runClients(t, "redis://"+a.addr(), "--connections 4 --pipeline 2 --reconnect-interval 7 --think 5ms --read-from replica", everyOperation...)
	if c := s.Clients; c.Servers != 4 || c.Connections != 4 || c.PrimaryReads > 0 || s.Audit.Anomalies() > 0 {
		t.Errorf("%+v\n%s", *c, stdout)
	}
	for _, r := range replicas {
		if gets, moved := r.counter("cmdstat_get:calls="), r.counter("errorstat_MOVED:count="); gets == 0 || moved > 0 {
			t.Errorf("a replica served %d reads and redirected %d", gets, moved)
		}
	}
}

// relay forwards TCP connections to a server, and returns its own address. Each chunk of the server's
// output passes through forward.
func relay(t *testing.T, to string, forward func(dst io.Writer, chunk []byte)) string {
	l, err := net.Listen("tcp", localhost+":0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	serve := func(c net.Conn) {
		defer c.Close()
		up, err := net.Dial("tcp", to)
		if err != nil {
			return
		}
		go func() {
			defer up.Close()
			_, _ = io.Copy(up, c)
		}()
		buf := make([]byte, 64<<10)
		for n, err := up.Read(buf); err == nil; n, err = up.Read(buf) {
			forward(c, buf[:n])
		}
	}
	go func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			go serve(c)
		}
	}()
	return l.Addr().String()
}

func TestStaleReadsFromAReplicaAreCountedButAreNoViolation(t *testing.T) {
	t.Parallel()
	primary := startRedis(t, "valkey", localhost)
	frozen := make(chan struct{})
	link := relay(t, primary.addr(), func(dst io.Writer, chunk []byte) {
		select {
		case <-frozen: // the replica receives no further write
		default:
			_, _ = dst.Write(chunk)
		}
	})
	replica := startRedis(t, "valkey", localhost, "repl-timeout 600", "replicaof "+strings.Replace(link, ":", " ", 1))
	await(t, "replication", func() bool {
		return strings.Contains(replica.cli("info", "replication"), "link_status:up") && strings.Contains(primary.cli("info", "replication"), "online")
	})
	close(frozen)
	for _, to := range []string{primary.addr(), startSentinel(t, primary).addr() + "?sentinel=main"} {
		before := replica.counter("cmdstat_get:calls=")
		s, stdout := runClients(t, "redis://"+to, "--closed 4 --think 2ms --read-from replica")
		a, gets := s.Audit, s.Operations["get"].Count
		if served := replica.counter("cmdstat_get:calls=") - before; served != gets || s.Clients.ReplicaReads != gets {
			t.Errorf("%s: the replica served %d of %d reads, and the run says %d", to, served, gets, s.Clients.ReplicaReads)
		}
		if a.StaleReads != gets || a.StaleReplicaReads != gets || a.Anomalies() > 0 || a.ReadBack != 100 || !strings.Contains(stdout, "were stale") {
			t.Errorf("%s: %d reads of a frozen replica: %+v\n%s", to, gets, a, stdout)
		}
	}
}

func TestReadsGoToThePrimaryWhenItsReplicaIsGone(t *testing.T) {
	t.Parallel()
	primary, replica := replicated(t, "redis")
	await(t, "the replica", func() bool { return strings.Contains(primary.cli("info", "replication"), "online") })
	to, err := redis.Dial(t.Context(), &target.Spec{Addrs: []string{primary.addr()}, FindReplicas: true})
	if err != nil {
		t.Fatal(err)
	}
	defer to.Close()
	results := make(chan target.Result, 1)
	lane, err := to.(target.Pooler).NewPoolLane(target.Pool{ReadReplicas: true}, 1, func(r *target.Result) { results <- *r })
	if err != nil {
		t.Fatal(err)
	}
	defer lane.Close()
	c := &client{t: t, lane: lane}
	c.submit(target.Op{Kind: target.Read})
	if !(<-results).FromReplica {
		t.Error("the first read did not go to the replica")
	}
	if err := replica.process.Kill(); err != nil {
		t.Fatal(err)
	}
	await(t, "a read from the primary", func() bool {
		c.submit(target.Op{Kind: target.Read, Timeout: time.Second})
		r := <-results
		return r.Outcome == target.NotFound && !r.FromReplica
	})
	if u := lane.Usage(); u.PrimaryReads == 0 {
		t.Errorf("the fallback was not counted: %+v", u)
	}
}

// The login takes 1.4 s.
func TestADistantServerCanBeUsed(t *testing.T) {
	t.Parallel()
	s := startRedis(t, "redis", localhost, "requirepass secret")
	distant := relay(t, s.addr(), func(dst io.Writer, chunk []byte) {
		<-time.After(700 * time.Millisecond)
		_, _ = dst.Write(chunk)
	})
	c := newClient(t, "redis://:secret@"+distant)
	if r := c.write(1); r.Outcome != target.OK {
		t.Errorf("outcome %d, %v", r.Outcome, r.Err)
	}
}

func TestServersAreReachedThroughUnixSockets(t *testing.T) {
	t.Parallel()
	dir, err := os.MkdirTemp("", "sockets") // the name of t.TempDir may be too long for a socket
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	path := filepath.Join(dir, "redis.sock")
	s := startRedis(t, "redis", localhost, "unixsocket "+path, "requirepass secret")
	s.cliFlags = []string{"-a", "secret", "-n", "3"}
	summary, _ := runClients(t, fmt.Sprintf("redis+unix://:secret@%s?db=3", path), "--connections 2 --think 5ms")
	if s.keys() < 100 || strings.Contains(string(summary.Target), "secret") || !summary.Generator.SharedHost {
		t.Errorf("%d keys in database 3 of %s; shared host: %v", s.keys(), summary.Target, summary.Generator.SharedHost)
	}
}
