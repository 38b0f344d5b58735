package program

import (
	"bufio"
	"cmp"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"headroom/hack/virtualtime"
	"headroom/loadgen/serverinfo"
	"headroom/loadgen/target/drivers"
	"headroom/planner/analysis"
	"headroom/planner/explain"
	"headroom/planner/internal/observe"
	"headroom/planner/internal/observe/source"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
)

// scenario is a real server under a load that advances in steps. The server is observed in virtual time, with one step in
// each tenth of the watch, so the readings do not depend on the machine's speed.
type scenario struct {
	name   string
	config string        // the server's arguments
	watch  time.Duration // zero means 10 s
	// start prepares the server, and returns the step of the load.
	start func(s *subject) (step func(i int))

	// These fields describe an incident.
	want   planfile.CheckName
	says   string                // a part of the evidence
	failed func(s *subject) bool // reports whether the failure has happened
}

// subject is the server of a scenario.
type subject struct {
	*server
	program string
	replica *server
}

// loop runs a Lua statement for n values of i, which differ for each step. v is a value of 1,000 bytes. Errors are ignored.
func (s *subject) loop(step, n int, statement string) {
	script := "local v, call = string.rep('x', 1000), redis.pcall for i = ARGV[1], ARGV[2] do " + statement + " end"
	if _, err := s.Do([]string{"EVAL", script, "0", fmt.Sprint(step * n), fmt.Sprint(step*n + n - 1)}); err != nil {
		s.t.Fatal(err)
	}
}

// looping returns a load that first runs a statement for the given number of steps, and then in each step.
func looping(before, n int, statement string) func(*subject) func(int) {
	return func(s *subject) func(int) {
		for i := range before {
			s.loop(i, n, statement)
		}
		return func(i int) { s.loop(before+i, n, statement) }
	}
}

// await waits in real time, also within a synctest bubble, because the server does the waiting.
func (s *subject) await(what string, ok func() bool) {
	for try := 0; !ok(); try++ {
		if try > 5000 {
			s.t.Fatal("timed out: " + what)
		}
		s.do("WAIT", 9, 10)
	}
}

// connect opens a TCP connection, sends a command and reads the first line of the response.
func (s *subject) connect(command string) net.Conn { return s.connectTo("tcp", s.Addr, command) }

func (s *subject) connectTo(network, address, command string) net.Conn {
	c, err := net.Dial(network, address)
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { c.Close() })
	io.WriteString(c, command+"\r\n")
	bufio.NewReader(c).ReadString('\n') // a rejected connection may be reset
	return c
}

// awaitBufferStatistics waits until INFO includes the buffers of the clients, which the server updates periodically.
func (s *subject) awaitBufferStatistics() {
	s.await("buffer statistics", func() bool {
		largest := 0.0
		for line := range strings.Lines(s.do("CLIENT", "LIST")) {
			largest = max(largest, serverinfo.Parse(line, " ", "=").Number("omem"))
		}
		info := s.info()
		return min(info.Number("mem_clients_normal"), info.Number("client_recent_max_output_buffer")) >= largest
	})
}

func (s *subject) addReplica(args ...string) {
	host, port, _ := net.SplitHostPort(s.Addr)
	s.do("CONFIG", "SET", "repl-diskless-sync", "no")
	s.replica = startServer(s.t, s.program, append(args, "--replicaof", host, port, "--slowlog-log-slower-than", "60000000")...)
	s.awaitReplica()
}

// awaitReplica waits until the replica has acknowledged a new write.
func (s *subject) awaitReplica() {
	s.await("the replica is in sync", func() bool { s.do("SET", "marker", 1); return s.do("WAIT", 1, 100) == "1" })
}

func (s *subject) rejectsWrites() bool { return s.info()["errorstat_OOM"] != "" }

const (
	steadyLoad = `call('set', 'user:' .. i % 1000, v) call('get', 'user:' .. i % 1000)`
	cacheLoad  = `call('set', 'view:' .. i, v, 'ex', 3600) call('get', 'view:' .. i)`
)

var incidents = []scenario{
	{name: "keys without a TTL", config: "--maxmemory 8mb", start: looping(1, 100, `call('set', 'result:' .. i, v)`),
		want: planfile.CheckMemory, says: "without a TTL grows", failed: (*subject).rejectsWrites},
	{name: "a queue under volatile-lru", config: "--maxmemory 8mb --maxmemory-policy volatile-lru",
		start: looping(1, 100, `call('lpush', 'jobs', v)`),
		want:  planfile.CheckMemory, says: "without a TTL grows", failed: (*subject).rejectsWrites},
	{name: "a queue that fills a half-full server in minutes", config: "--maxmemory 100mb",
		start: func(s *subject) func(int) {
			s.loop(0, 45_000, `call('lpush', 'jobs', v)`)
			return looping(1, 100, `call('lpush', 'jobs', v)`)(s)
		},
		want: planfile.CheckMemory, says: "reaches maxmemory in", failed: func(s *subject) bool {
			s.loop(0, 100*60, `call('lpush', 'jobs', v)`) // a minute
			return s.rejectsWrites()
		}},
	{name: "an index beside expiring keys", config: "--maxmemory 8mb",
		start: looping(1, 100, `call('set', 'job:' .. i, 1, 'ex', 30) call('zadd', 'index', i, i .. v)`),
		want:  planfile.CheckMemory, says: "without a TTL grows", failed: (*subject).rejectsWrites},
	{name: "a leak within a full cache", config: "--maxmemory 8mb --maxmemory-policy volatile-lru",
		start: func(s *subject) func(int) {
			s.loop(0, 8000, cacheLoad)
			return func(i int) { s.loop(80+i, 100, cacheLoad+` call('set', 'audit:' .. i, v)`) }
		},
		want: planfile.CheckMemory, says: "without a TTL grows", failed: (*subject).rejectsWrites},
	{name: "generated scripts in a cache", config: "--maxmemory 8mb --maxmemory-policy allkeys-lru",
		start: func(s *subject) func(int) {
			s.loop(0, 1000, cacheLoad)
			return func(i int) {
				s.Do([]string{"SCRIPT", "LOAD", fmt.Sprint("return ", i, " --", strings.Repeat("x", 100_000))})
			}
		},
		want: planfile.CheckMemory, says: "Lua scripts grows", failed: func(s *subject) bool { return s.do("DBSIZE") == "0" }},
	{name: "jobs in a cache", config: "--maxmemory 4mb --maxmemory-policy allkeys-lru",
		start: func(s *subject) func(int) {
			s.loop(0, 100, `call('hset', 'job:' .. i, 'to', i)`)
			return looping(15, 100, cacheLoad+` call('lpush', 'urgent', i) call('rpop', 'urgent')`)(s)
		},
		want: planfile.CheckEvictions, says: "queue", failed: func(s *subject) bool {
			return s.do("EVAL", "for i = 0, 99 do if redis.call('type', 'job:' .. i).ok == 'none' then return 1 end end return 0", 0) == "1"
		}},
	{name: "a nightly import", config: "--maxmemory 4mb", start: nightlyImport,
		want: planfile.CheckRejectedWrites, says: "it rejected", failed: func(s *subject) bool { return s.do("EXISTS", "import") == "1" }},
	{name: "a slow command that is called ever more often", watch: 400 * time.Millisecond, start: slowCommand,
		want: planfile.CheckCPU, says: "KEYS takes", failed: func(s *subject) bool { return s.do("GET", "late") == "1" }},
	{name: "a connection leak", config: "--maxclients 100", start: connectionLeak,
		want: planfile.CheckConnections, says: "of 100 connections", failed: func(s *subject) bool { return s.info().Number("rejected_connections") > 0 }},
	{name: "a stalled subscriber", config: "--hz 100 --unixsocket socket", start: stalledSubscriber,
		want: planfile.CheckClientBuffers, says: "of 24 MiB", failed: func(s *subject) bool { return s.info().Number("pubsub_channels") == 0 }},
	{name: "a stalled replica", start: stalledReplica, want: planfile.CheckReplicaLag, says: "lags by",
		failed: func(s *subject) bool {
			s.replica.do("REPLICAOF", "NO", "ONE")
			return s.replica.do("GET", "last") != s.do("GET", "last")
		}},
	{name: "bursts above the buffer of a replica", config: "--repl-backlog-size 16kb", start: replicaOverflows,
		want: planfile.CheckFullSyncs, says: "repeated full syncs", failed: func(s *subject) bool { return s.info().Number("sync_full") > 3 }},
	{name: "a small replica", config: "--maxmemory 100mb",
		start: func(s *subject) func(int) { s.addReplica("--maxmemory", "2mb"); return replicated(s, 3000) },
		want:  planfile.CheckReplicaLimits, says: "maxmemory (2 MiB)", failed: func(s *subject) bool {
			s.replica.do("REPLICAOF", "NO", "ONE")
			s.replica.Do([]string{"SET", "after", "failover"})
			return s.replica.info()["errorstat_OOM"] != ""
		}},
}

// nightlyImport fills the memory once in 30 steps. The list remains only if the import fails after the observation.
func nightlyImport(s *subject) func(int) {
	fails := func() bool {
		before := s.info()["errorstat_OOM"]
		for i := range 50 {
			s.loop(i, 100, `call('rpush', 'import', v)`)
		}
		return s.info()["errorstat_OOM"] != before
	}
	step := looping(5, 100, `call('set', 'user:' .. i % 500, v)`)(s)
	fails()
	s.do("DEL", "import")
	return func(i int) {
		step(i)
		if i == 30 && !fails() {
			s.do("DEL", "import")
		}
	}
}

// slowCommand keeps the server in KEYS for 70 % of each step of 40 ms at first, and for 1 % more in each step. It sets the
// key "late" when the calls take longer than the step, so that the server falls behind.
func slowCommand(s *subject) func(int) {
	const stepMicros = 40_000
	s.loop(0, 20_000, `call('set', 'user:' .. i, 1)`)
	micros := func() float64 {
		return max(serverinfo.Parse(s.info()["cmdstat_keys"], ",", "=").Number("usec"), 0)
	}
	return func(i int) {
		start := micros()
		for micros()-start < float64(stepMicros*(70+i)/100) {
			s.do("KEYS", "*:cart")
		}
		if micros()-start > stepMicros {
			s.do("SET", "late", 1)
		}
	}
}

func connectionLeak(s *subject) func(int) {
	step := looping(10, 100, steadyLoad)(s)
	return func(i int) {
		step(i)
		s.connect("PING")
		s.connect("PING")
	}
}

// stalledSubscriber subscribes over a Unix socket, whose buffer has a fixed size. The kernel enlarges the buffers of a TCP
// socket after they first fill, so they would take the messages of an unpredictable number of steps.
func stalledSubscriber(s *subject) func(int) {
	s.do("CONFIG", "SET", "client-output-buffer-limit", "pubsub 24mb 0 0")
	s.loop(0, 100, steadyLoad)
	s.connectTo("unix", fmt.Sprintf("/proc/%d/cwd/socket", s.pid), "SUBSCRIBE events")
	publish := func() { s.loop(0, 500, `call('publish', 'events', v)`) }
	s.await("the socket is full", func() bool { publish(); return !strings.Contains(s.do("CLIENT", "LIST", "TYPE", "pubsub"), " omem=0 ") })
	return func(int) {
		publish()
		s.awaitBufferStatistics()
	}
}

// replicated returns a steady load on the given number of keys, with which the replica keeps up.
func replicated(s *subject, keys int) func(int) {
	step := looping(keys/100, 100, fmt.Sprintf(`call('set', 'user:' .. i %% %d, v)`, keys))(s)
	s.awaitReplica()
	return func(i int) {
		step(i)
		s.awaitReplica()
	}
}

func stalledReplica(s *subject) func(int) {
	s.addReplica()
	s.do("SET", "last", "replicated")
	replicated(s, 1000)
	s.replica.do("CLIENT", "PAUSE", 600_000, "WRITE")
	return looping(0, 100, steadyLoad+` call('set', 'last', i)`)(s)
}

// replicaOverflows writes bursts that exceed the output buffer of the replica: two before the observation, and one after it.
func replicaOverflows(s *subject) func(int) {
	s.do("CONFIG", "SET", "client-output-buffer-limit", "replica 256kb 0 0")
	s.addReplica()
	burst := func() {
		before := s.info().Number("sync_full")
		s.loop(0, 1000, steadyLoad)
		s.await("a full sync", func() bool { return s.info().Number("sync_full") > before })
		s.awaitReplica()
	}
	burst()
	burst()
	step := replicated(s, 100)
	return func(i int) {
		step(i)
		if i == 30 {
			burst()
		}
	}
}

var healthyServers = []scenario{
	{name: "a steady load", config: "--maxmemory 100mb", start: looping(10, 100, steadyLoad)},
	{name: "no maxmemory", start: looping(10, 100, steadyLoad)},
	{name: "a full cache", config: "--maxmemory 4mb --maxmemory-policy allkeys-lru",
		start: looping(50, 100, `call('set', 'view:' .. i, v) call('get', 'view:' .. i)`)},
	{name: "a full cache of expiring keys", config: "--maxmemory 4mb --maxmemory-policy volatile-lru", start: looping(50, 100, cacheLoad)},
	{name: "a cache that warms up", config: "--maxmemory 8mb --maxmemory-policy allkeys-lfu", start: looping(1, 100, cacheLoad)},
	{name: "a young data set", config: "--maxmemory 100mb", start: looping(1, 100, `call('set', 'session:' .. i, v, 'ex', 300)`)},
	{name: "a queue whose workers keep up", config: "--maxmemory 20mb --maxmemory-policy volatile-lru",
		start: looping(10, 100, steadyLoad+` call('lpush', 'jobs', v) call('rpop', 'jobs')`)},
	// With maxmemory-clients, INFO includes the buffers of new connections at once.
	{name: "a connection pool", config: "--maxclients 100 --maxmemory-clients 1gb", start: func(s *subject) func(int) {
		var pool []net.Conn
		for range 50 {
			pool = append(pool, s.connect("PING"))
		}
		s.loop(0, 1000, steadyLoad)
		return func(i int) {
			pool[i].Close()
			pool[i] = s.connect("PING")
		}
	}},
	{name: "a large response in the past", config: "--maxmemory 20mb --hz 100", start: func(s *subject) func(int) {
		step := looping(10, 100, steadyLoad)(s)
		s.do("SET", "large", strings.Repeat("x", 500_000))
		if _, err := s.DoSizes(append([]string{"MGET"}, strings.Fields(strings.Repeat("large ", 24))...)); err != nil {
			s.t.Fatal(err)
		}
		s.await("the buffer is released", func() bool { return s.info().Number("mem_clients_normal") < 1<<20 })
		return step
	}},
	{name: "a subscriber that keeps up", start: func(s *subject) func(int) {
		s.loop(0, 1000, steadyLoad)
		c := s.connect("SUBSCRIBE events")
		return func(int) {
			s.do("PUBLISH", "events", strings.Repeat("x", 100_000))
			io.CopyN(io.Discard, c, 100_000)
		}
	}},
	{name: "a replica that keeps up", config: "--maxmemory 100mb",
		start: func(s *subject) func(int) { s.addReplica("--maxmemory", "100mb"); return replicated(s, 1000) }},
	{name: "a replica that was replaced", start: func(s *subject) func(int) {
		s.addReplica()
		s.replica.do("REPLICAOF", "NO", "ONE")
		s.await("the replica has left", func() bool { return s.info().Number("connected_slaves") == 0 })
		s.addReplica()
		return replicated(s, 1000)
	}},
}

// undecidedServers have a trend that may or may not end in a failure.
var undecidedServers = []scenario{
	{name: "a pool that warms up", config: "--maxclients 1000", want: planfile.CheckConnections, says: "warm-up",
		start: func(s *subject) func(int) {
			s.loop(0, 100, steadyLoad)
			return func(int) { s.connect("PING") }
		}},
	{name: "a batch of jobs", config: "--maxmemory 1gb", start: looping(1, 80, `call('rpush', 'jobs', v)`),
		want: planfile.CheckMemory, says: "warm-up"},
	{name: "a queue that fills the server in hours", config: "--maxmemory 50mb", start: looping(10, 4, `call('lpush', 'jobs', v)`),
		want: planfile.CheckMemory, says: "would fill the memory in"},
	{name: "a batch of jobs in an empty cache", config: "--maxmemory 1gb --maxmemory-policy allkeys-lru",
		start: looping(10, 80, `call('rpush', 'jobs', v, v) call('lpop', 'jobs')`), want: planfile.CheckEvictions, says: "warm-up"},
	{name: "a leak beside a large deletion", config: "--maxmemory 40mb", want: planfile.CheckMemory, says: "would fill the memory in",
		start: func(s *subject) func(int) {
			s.loop(0, 5000, `call('rpush', 'old', v)`)
			return func(i int) {
				s.loop(i, 30, `call('set', 'leak:' .. i, v)`)
				if i == 5 {
					s.do("DEL", "old")
				}
			}
		}},
	{name: "tags that outlive their entries", config: "--maxmemory 50mb --maxmemory-policy volatile-lru", start: leakingTags,
		want: planfile.CheckMemory, says: "without a TTL grows"},
}

// leakingTags adds 2 KB to a list in each step, while an entry with a TTL makes the total memory vary by 50 times as much.
func leakingTags(s *subject) func(int) {
	s.loop(0, 100, `call('rpush', 'tags', v)`)
	step := func(i int) {
		s.loop(i, 2, `call('rpush', 'tags', v)`)
		s.do("SET", "entry", strings.Repeat("x", 1000+i%2*100_000), "EX", 3600)
	}
	step(0)
	return step
}

// observe starts the scenario, and returns the verdict and a function that runs the next step.
func (sc *scenario) observe(t *testing.T, program string) (s *subject, x *planfile.Health, next func()) {
	// The slow log measures wall-clock time, so a busy machine would fill it.
	s = &subject{server: startServer(t, program, append(strings.Fields(sc.config), "--slowlog-log-slower-than", "60000000")...), program: program}
	step, steps := sc.start(s), 0
	next = func() {
		step(steps)
		steps++
	}
	spec, err := drivers.Parse(s.url)
	if err != nil {
		t.Fatal(err)
	}
	var seen *observe.Observation
	virtualtime.Test(t, func(t *testing.T) {
		watch, done := cmp.Or(sc.watch, 10*time.Second), make(chan error)
		go func() {
			var err error
			seen, err = source.Run(t.Context(), &observe.Config{Target: spec, WatchDuration: watch})
			done <- err
		}()
		for wait := watch / 20; ; wait = watch / 10 {
			select {
			case err = <-done:
				return
			case <-time.After(wait):
				next()
			}
		}
	})
	if err != nil {
		t.Fatal(err)
	}
	// The slow log is off, which leaves the health unknown. The scenarios are about the other checks.
	unknown := &seen.CurrentCluster.UnknownAspects
	at := slices.Index(*unknown, requirements.UnknownSlowLog)
	if at < 0 {
		t.Fatalf("only %v is unknown, want the slow log too", *unknown)
	}
	*unknown = slices.Delete(*unknown, at, at+1)

	observed, err := newObservation(seen)
	if err != nil {
		t.Fatal(err)
	}
	h, err := analysis.CheckCurrentCluster(seen.Readings())
	if err != nil {
		t.Fatal(err)
	}
	if saved, err := analysis.CheckCurrentCluster(observed.requirements); err != nil || saved.Health.Status != h.Health.Status {
		t.Errorf("the readings have the status %s, but their file has another: %v", h.Health.Status, err)
	}
	t.Log(strings.Join(explain.CheckSummary(h.Health), "\n"))
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("%s", observed.file)
		}
	})
	return s, h.Health, next
}

// runScenarios runs each scenario against Redis and Valkey, in parallel.
func runScenarios(t *testing.T, list []scenario, test func(t *testing.T, c *scenario, program string)) {
	t.Parallel()
	for _, program := range []string{"redis-server", "valkey-server"} {
		for i := range list {
			t.Run(program+"/"+list[i].name, func(t *testing.T) {
				t.Parallel()
				test(t, &list[i], program)
			})
		}
	}
}

func TestTheVerdictNamesTheCauseOfALaterIncident(t *testing.T) {
	const maxSteps = 200
	runScenarios(t, incidents, func(t *testing.T, c *scenario, program string) {
		s, x, next := c.observe(t, program)
		risks := x.WithOutcome(planfile.CheckAtRisk)
		if x.Status != planfile.StatusAtRisk || risks[0].Name != c.want || !strings.Contains(risks[0].Evidence.String(), c.says) ||
			risks[0].Remedy.String() == "" {
			t.Errorf("the status is %s, want %s at risk first, with %q and a remedy", x.Status, c.want, c.says)
		}
		for steps := 0; !c.failed(s); steps++ {
			if steps == maxSteps {
				t.Fatalf("no failure within %d steps", maxSteps)
			}
			next()
		}
	})
}

func TestHealthyServersRaiseNoAlarm(t *testing.T) {
	runScenarios(t, healthyServers, func(t *testing.T, c *scenario, program string) {
		s, x, _ := c.observe(t, program)
		want := []planfile.CheckName{planfile.CheckSlowCommands, planfile.CheckNetwork} // the slow log's threshold is too high
		if s.info()["client_output_buffer_limit_disconnections"] == "" {
			want = append(want, planfile.CheckClientBuffers)
		}
		var skipped []planfile.CheckName
		for _, check := range x.WithOutcome(planfile.CheckNotRun) {
			skipped = append(skipped, check.Name)
		}
		if x.Status != planfile.StatusHealthy || !slices.Equal(skipped, want) {
			t.Errorf("the status is %s without the checks %v, want healthy without %v", x.Status, skipped, want)
		}
	})
}

func TestAnUndecidedTrendIsNeitherARiskNorHealthy(t *testing.T) {
	runScenarios(t, undecidedServers, func(t *testing.T, c *scenario, program string) {
		_, x, _ := c.observe(t, program)
		got := x.Check(c.want)
		hasTimes := got.SecondsLeft != nil && got.SecondsToWatch > 0
		if x.Status != planfile.StatusIncomplete || !strings.Contains(got.Evidence.String(), c.says) || !hasTimes {
			t.Errorf("the status is %s, want incomplete with %q, a time to the limit and a time to watch: %+v", x.Status, c.says, got)
		}
	})
}
