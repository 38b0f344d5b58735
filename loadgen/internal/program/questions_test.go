package program

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"headroom/hack/testmark"
	"headroom/loadgen/result"
	"headroom/workloads/command"
	"headroom/workloads/expect"
)

// runLine runs the generator with flags and a command line of another tool, and requires the exit code.
func runLine(t *testing.T, wantCode int, flags, line string) (summary *result.Summary, output string) {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "run")
	code, stdout, stderr := runProgram(t.Context(), strings.Fields("run --deadline 1m --out "+dir+" "+flags+" "+line)...)
	if code != wantCode && !(wantCode == command.ExitOK && completed(code, dir)) {
		t.Fatalf("%s %s: exit %d, want %d\n%s%s", flags, line, code, wantCode, stdout, stderr)
	}
	r, err := result.Open(dir)
	if err != nil || r.Summary.All.Count == 0 {
		return nil, stderr
	}
	recomputed(t, dir)
	return &r.Summary, stdout + stderr
}

func startCluster(t *testing.T, product string) (nodes []*server) {
	for range 3 {
		nodes = append(nodes, clusterNode(t, product, localhost))
	}
	joinCluster(t, nodes...)
	return nodes
}

// commandCounts returns the calls of each command on all servers, and resets them. A call that failed counts separately.
// The entry "connections" counts the accepted connections.
func commandCounts(servers []*server) map[string]int {
	counts := map[string]int{}
	for _, s := range servers {
		for _, m := range regexp.MustCompile(`cmdstat_(\w+):calls=(\d+).*failed_calls=(\d+)`).FindAllStringSubmatch(s.cli("info", "commandstats"), -1) {
			calls, _ := strconv.Atoi(m[2])
			failed, _ := strconv.Atoi(m[3])
			counts[m[1]], counts["failed "+m[1]] = counts[m[1]]+calls, counts["failed "+m[1]]+failed
		}
		if m := regexp.MustCompile(`total_connections_received:(\d+)`).FindStringSubmatch(s.cli("info", "stats")); m != nil {
			connections, _ := strconv.Atoi(m[1])
			counts["connections"] += connections
		}
		s.cli("flushall")
		s.cli("config", "resetstat")
	}
	return counts
}

func TestTheServersCountTheSameCommandsAsUnderValkeyBenchmark(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("valkey-benchmark"); err != nil {
		t.Skip("valkey-benchmark is not installed")
	}
	const requests, clients = 600, 6
	for option, servers := range map[string][]*server{"": {startRedis(t, "valkey", localhost)}, "--cluster": startCluster(t, "valkey")} {
		line := fmt.Sprintf("valkey-benchmark -p %s -q -n %d -c %d %s", servers[0].port, requests, clients, option)
		commandCounts(servers)
		out, _ := exec.CommandContext(t.Context(), "valkey-benchmark", strings.Fields(line)[1:]...).CombinedOutput()
		if !strings.Contains(string(out), "XADD") { // its last test, FCALL, fails on a cluster
			t.Fatalf("%s:\n%s", line, out)
		}
		theirs := commandCounts(servers)
		s, stdout := runLine(t, command.ExitOK, "--", line)
		ours := commandCounts(servers)
		for name := range strings.FieldsSeq("ping set get incr lpush rpush lpop rpop sadd hset spop zadd zpopmin lrange mset mget xadd") {
			// The generator also keeps a manifest, and each of its connections begins with PING.
			allowed := map[string]int{"set": 5, "get": 5, "ping": ours["connections"]}[name]
			if diff := ours[name] - theirs[name]; theirs[name] < requests || diff < -clients || diff > allowed || ours["failed "+name] > 0 {
				t.Errorf("%s: %s was called %d times and failed %d times, want %d calls", line, name, ours[name], ours["failed "+name], theirs[name])
			}
		}
		expect.Equal(t, "connections to all servers", s.Clients.Connections*s.Clients.Servers, clients)
		if !regexp.MustCompile(`(?m)^ *LRANGE_100 +600 .* [0-9.]+[kM]?$`).MatchString(stdout) {
			t.Errorf("no rate for a test:\n%s", stdout)
		}
	}
}

func TestACommandLineKeepsItsPasswordAndReadsExistingKeys(t *testing.T) {
	t.Parallel()
	s := startRedis(t, "redis", localhost, "requirepass hunter2")
	s.cliFlags = []string{"-a", "hunter2"}
	s.cli("mset", "user:0", "a", "user:1", "b")
	line := "-- $ memtier_benchmark -s " + localhost + " -p " + s.port + " -a hunter2 -t 1 -c 2 -n 100 --key-maximum 1 --key-prefix "
	f := func(flags, rest string, wantMisses int64) {
		t.Helper()
		m, out := runLine(t, command.ExitOK, flags, line+rest)
		leaks := strings.Contains(fmt.Sprint(m.Command, out), "hunter")
		expect.DeepEqual(t, flags+rest, []any{m.All.Count, m.All.NotFound, strings.Contains(out, "reads missed"), leaks},
			[]any{int64(200), wantMisses, wantMisses > 0, false})
	}
	f("", "user: --ratio 0:1", 0)
	expect.Equal(t, "keys after reads", s.keys(), 2)
	f("--key-space other", "user: --ratio 0:1", 200)
	f("", "own: --ratio 0:1", 200)
	f("", "own: --ratio 1:0", 0)
	f("", "own: --ratio 0:1", 0)
	f("--slo get.p50=1m", "user: --ratio 0:1 --auth=hunter2", 0)
	if _, out := runLine(t, command.ExitUsage, "", line+"user: --password=hunter3"); strings.Contains(out, "hunter") {
		t.Error(out)
	}
	if _, out := runLine(t, command.ExitUsage, "--", "<prompt> memtier-benchmark -a hunter2"); strings.Contains(out, "hunter") {
		t.Error(out)
	}
}

func TestLimitsOnErrorsAndThroughputAreEnforced(t *testing.T) {
	t.Parallel()
	s := startRedis(t, "redis", localhost)
	// One of the ten counters cannot be incremented.
	w := tempFile(t, "version: 1\nname: w\nrecords: 10\nconnections: 2\nrequests: 1000\nload: ['SET k:3 x']\n"+
		"commands: {add: 'INCR k:{key}'}\nmix: {add: 100}\n")
	f := func(flags string, code int, want string) {
		t.Helper()
		if _, out := runLine(t, code, flags, w+" redis://"+s.addr()); !strings.Contains(out, want) {
			t.Errorf("%s: want %q:\n%s", flags, want, out)
		}
	}
	f("", command.ExitTargetMissed, "errors <= 1 % missed")
	f("--slo errors=4%", command.ExitTargetMissed, "errors <= 4 % missed")
	f("--slo errors=20% --slo throughput=1/s", command.ExitOK, "throughput >= 1/s held")
	f("--slo errors=20% --slo throughput=100M/s", command.ExitTargetMissed, "throughput >= 100M/s")
	f("--slo errors=120%", command.ExitUsage, "want a share")
	f("--fault=exec --shard 0/2", command.ExitUsage, "need a --duration")
}

func TestGuardsCountConnectionsAndAreSilentOtherwise(t *testing.T) {
	t.Parallel()
	s := startRedis(t, "redis", localhost, "maxmemory-policy allkeys-lru")
	s.cli("set", "app", "x")
	s.cli("config", "set", "maxmemory", fmt.Sprint(s.counter("used_memory:")+4<<20))
	line := "-- redis-benchmark -h " + localhost + " -p " + s.port + " -t set -n 100 -c "
	runLine(t, command.ExitOK, "", line+"20")
	if _, out := runLine(t, command.ExitFailed, "", line+"200"); !strings.Contains(out, "200 connections need") {
		t.Error(out)
	}
	expect.Equal(t, "the other key", s.cli("get", "app"), "x")
}

func TestEachServerOfAClusterHasItsOwnConnectionsAndQueue(t *testing.T) {
	t.Parallel()
	nodes := startCluster(t, "redis")
	line := "-- memtier_benchmark --cluster-mode -s " + localhost + " -p " + nodes[0].port + " -t 1 -c 4 -n 750 --ratio 1:0 --key-maximum 999"
	// One server holds all writes until another has served far more than its connections can carry at once. Neither has the manifest.
	for _, flags := range []string{"", "--rate 2k/s"} {
		commandCounts(nodes)
		others := slices.DeleteFunc(slices.Clone(nodes), func(s *server) bool { return !strings.Contains(s.cli("get", "b:manifest"), "MOVED") })
		others[0].cli("client", "pause", "60000", "write")
		done := make(chan *result.Summary, 1)
		go func() {
			defer close(done)
			m, _ := runLine(t, command.ExitOK, flags+" --key-space b", line)
			done <- m
		}()
		await(t, "writes to the other servers", func() bool { return others[1].counter("cmdstat_set:calls=") > 300 })
		await(t, "full pipelines", func() bool { return others[0].counter("blocked_clients:") == 4 })
		others[0].cli("client", "unpause")
		if m := <-done; m == nil || m.All.OK != 3000 {
			t.Errorf("%s: %+v", flags, m)
		}
	}
}

func TestAWorkerThatWaitsForAJobIsNoOutage(t *testing.T) {
	t.Parallel()
	s := startRedis(t, "redis", localhost)
	w := tempFile(t, "version: 1\nname: w\nconnections: 2\nrequests: 2\ncommands: {pop: 'BRPOP q 2.5'}\nmix: {pop: 100}\n")
	dir := filepath.Join(t.TempDir(), "run")
	code, _, stderr := runProgram(t.Context(), "run", w, "redis://"+s.addr(), "--out", dir)
	r, err := result.Open(dir)
	if err != nil || !completed(code, dir) || r.Summary.Generator.DeadlineMS != 4500 {
		t.Fatalf("exit %d, %v\n%s", code, err, stderr)
	}
	recomputed(t, dir)
	if list := r.Summary.Outages.List; slices.ContainsFunc(list, func(o result.Outage) bool { return o.DurationSec > 2 }) {
		t.Errorf("outages %+v", list)
	}
}

func TestCompareFailsACandidateWithErrors(t *testing.T) {
	a, b := startRedis(t, "redis", localhost), startRedis(t, "redis", localhost)
	for _, s := range []*server{a, b} {
		s.cli("set", "k:1", "x")
	}
	b.cli("lpush", "k:0", "x")
	f := func(candidate *server, flags string, wantCode int, want result.Decision) {
		t.Helper()
		dir := filepath.Join(t.TempDir(), "compare")
		args := strings.Fields(fmt.Sprintf("compare redis://%s redis://%s --budget 1s --deadline 1m --json --out %s %s "+
			"-- memtier_benchmark -t 1 -c 2 --ratio 0:1 --key-prefix k: --key-maximum 9", a.addr(), candidate.addr(), dir, flags))
		code, stdout, stderr := runProgram(t.Context(), args...)
		var doc result.Comparison
		if err := json.Unmarshal([]byte(stdout), &doc); err != nil || code != wantCode || doc.Gate != want || doc.Pairs < 5 {
			t.Errorf("%s: exit %d, %v\n%s%s", flags, code, err, stdout, stderr)
		}
	}
	f(a, "--gate-on errors", command.ExitOK, result.GatePass)
	f(b, "--gate-on errors", command.ExitTargetMissed, result.GateFail)
	f(b, "--gate-on errors --rate 5k/s", command.ExitTargetMissed, result.GateFail)
	code, _, stderr := runProgram(t.Context(), "compare", "redis://"+b.addr(), "redis://"+b.addr(), "--budget", "1s", "--out",
		filepath.Join(t.TempDir(), "compare"), "--", "redis-benchmark", "-c", "2", "get", "k:0")
	if code != command.ExitFailed || !strings.Contains(stderr, "no operation of the baseline succeeded") {
		t.Errorf("only errors: exit %d\n%s", code, stderr)
	}
	if code, _, stderr := runProgram(t.Context(), "compare", "redis://"+a.addr(), "ycsb-a"); code != command.ExitUsage {
		t.Errorf("one target: exit %d\n%s", code, stderr)
	}
}

func TestATargetAloneGivesTheMaximumAndTwoLoads(t *testing.T) {
	testmark.Slow(t)
	s, dir := startRedis(t, "redis", localhost), filepath.Join(t.TempDir(), "survey")
	code, stdout, stderr := runProgram(t.Context(), "run", "redis://"+s.addr(), "--deadline", "1m", "--out", dir)
	var doc result.Survey
	text, _ := os.ReadFile(filepath.Join(dir, result.SurveyFile))
	if err := json.Unmarshal(text, &doc); err != nil || len(doc.Rows) != 3 || code != command.ExitOK && code != command.ExitTargetMissed {
		t.Fatalf("exit %d, %v\n%s%s", code, err, stdout, stderr)
	}
	total := int64(0)
	for _, row := range doc.Rows {
		recomputed(t, filepath.Join(dir, row.Dir))
		total += row.All.OK
	}
	if served := s.counter("total_commands_processed:"); total > served || !strings.Contains(stdout, " serves ") {
		t.Errorf("%d operations, of which the server saw %d:\n%s%s", total, served, stdout, stderr)
	}
}
