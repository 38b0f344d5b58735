package program

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"headroom/loadgen/result"
	"headroom/workloads/expect"
)

// runCommands runs a workload briefly against addr. It returns the run, which is nil if none was measured, and the output.
func runCommands(t *testing.T, addr, workload string, flags ...string) (*result.Run, string) {
	t.Helper()
	if strings.Contains(workload, "\n") {
		workload = tempFile(t, "version: 1\nname: w\n"+workload)
	}
	dir := filepath.Join(t.TempDir(), "run")
	args := []string{"run", workload, "--target", "redis://" + addr, "--out", dir, "--verbose"}
	args = append(args, strings.Fields("--rate 300/s --warmup 0s --duration 1s --deadline 60s")...)
	_, stdout, stderr := runProgram(t.Context(), expect.LastFlags(append(args, flags...))...)
	if run, err := result.Open(dir); err == nil && run.Summary.All.Count > 0 {
		return run, stdout + stderr
	}
	return nil, stdout + stderr
}

// checkCalls checks that no operation failed, and that the servers executed each command as often as the run reports.
func checkCalls(t *testing.T, run *result.Run, output string, commandOf map[string]string, servers ...*server) {
	t.Helper()
	if run == nil || run.Summary.All.OK != run.Summary.All.Count {
		t.Fatalf("the run has failures:\n%s", output)
	}
	for op, command := range commandOf {
		total := countCalls(command, servers...)
		if n := run.Summary.Operations[op].Count; n == 0 || n != total {
			t.Errorf("the run reports %d times %s, and the servers %d times %s", n, op, total, command)
		}
	}
}

// countCalls returns how often the servers have executed a command.
func countCalls(command string, servers ...*server) (total int64) {
	for _, s := range servers {
		var calls int64
		_, rest, _ := strings.Cut(s.cli("info", "commandstats"), "cmdstat_"+command+":calls=")
		_, _ = fmt.Sscanf(rest, "%d", &calls)
		total += calls
	}
	return total
}

func checkRefused(t *testing.T, want, addr, workload string, flags ...string) {
	t.Helper()
	if run, output := runCommands(t, addr, workload, flags...); run != nil || !strings.Contains(output, want) {
		t.Errorf("want a refusal with %q, got:\n%s", want, output)
	}
}

func checkCleanLeaves(t *testing.T, want int, addr string, servers ...*server) {
	t.Helper()
	code, _, stderr := runProgram(t.Context(), "clean", "--target", "redis://"+addr)
	left := 0
	for _, s := range servers {
		left += s.keys()
	}
	if code != 0 || left != want {
		t.Errorf("clean ended with code %d and left %d keys, want %d: %s", code, left, want, stderr)
	}
}

const cartWorkload = `records: 50
commands:
  add: [MULTI, "SADD cart:{{key}} {member}", "INCR total:{{key}}", EXEC]
mix: {add: 50, get: 25, put: 25}
`

func TestCommandsAreLoadedCountedAndRemoved(t *testing.T) {
	t.Parallel()
	s := startRedis(t, "valkey", localhost)
	s.cli("set", "board:1", "other data")
	small := []string{"--set", "records=5", "--set", "key-spaces.player.count=20", "--slo", "top-ten.p50=60s"}
	checkRefused(t, "holds no data", s.addr(), "leaderboard", append(small, "--no-load")...)
	run, output := runCommands(t, s.addr(), "leaderboard", small...)
	checkCalls(t, run, output, map[string]string{"add-score": "zincrby", "top-ten": "zrevrange", "rank": "zrevrank"}, s)
	if s.cli("zcard", "headroom:board:4") != "20" || run.Summary.All.NotFound > 0 || run.Summary.Audit.Enabled {
		t.Errorf("the boards are incomplete, or the audit claims to cover them:\n%s", output)
	}
	run, output = runCommands(t, s.addr(), "leaderboard", append(small, "--no-load")...)
	if run == nil || !strings.Contains(s.cli("info", "commandstats"), "zadd:calls=100,") {
		t.Errorf("the data was not reused:\n%s", output)
	}
	run, output = runCommands(t, s.addr(), cartWorkload)
	checkCalls(t, run, output, map[string]string{"add": "exec"}, s)
	if a := run.Summary.Audit; !a.Enabled || !strings.Contains(a.NotChecked, "command templates (add)") {
		t.Errorf("audit: %+v", a)
	}
	checkCleanLeaves(t, 1, s.addr(), s)
}

func TestCommandsProtectOtherData(t *testing.T) {
	t.Parallel()
	s := startRedis(t, "redis", localhost, "maxmemory 16mb", "maxmemory-policy allkeys-lru")
	s.cli("set", "headroom:jobs:7", "other data")
	only := func(command string) string { return "records: 9\nmix: {a: 100}\ncommands:\n  a: " + command + "\n" }
	checkRefused(t, `such as "headroom:jobs:7"`, s.addr(), only("DEL jobs:{key}"))
	checkRefused(t, "FLUSHALL affects the whole server", s.addr(), only("FLUSHALL"))
	checkRefused(t, "the script does more", s.addr(), only("PING")+`load: ["EVAL 'redis.call(\"FLUSHDB\")' 0"]`)
	checkRefused(t, "load step 1 (ZADD z x y): redis: ERR", s.addr(), only("PING")+"load: [ZADD z x y]")
	for _, workload := range []string{ // each has more in flight than the server can hold, or than fits at all
		only("LPUSH big:{key} {filler:256KiB}"),
		only("PING") + `load: [{command: "LPUSH big:{key} {filler:256KiB}", times: 1000}]`,
		only("LPUSH big:{key}" + strings.Repeat(" {filler:1000KiB}", 16)),
	} {
		_, output := runCommands(t, s.addr(), workload, "--duration", "80s", "--rate", "", "--closed", "256")
		if !strings.Contains(output, "stopped to protect 1 other records") || !strings.Contains(s.cli("info", "stats"), "evicted_keys:0") {
			t.Fatalf("the other data was not protected from %s:\n%s", workload, output)
		}
		checkCleanLeaves(t, 1, s.addr(), s)
	}
	run, output := runCommands(t, s.addr(), only("LPOP empty:{key}"))
	checkCalls(t, run, output, map[string]string{"a": "lpop"}, s)
	if want := fmt.Sprintf("Not found: %d operations", countCalls("lpop", s)); !strings.Contains(output, want) ||
		strings.Contains(output, "writes waited") {
		t.Errorf("want %q, and no writes that waited:\n%s", want, output)
	}
	run, output = runCommands(t, s.addr(), only("LPUSH jobs:{key} a"), "--overwrite")
	checkCalls(t, run, output, nil)
	if strings.Contains(output, "Not found") {
		t.Errorf("LPUSH has no empty reply:\n%s", output)
	}
}

func TestCommandKeysAreScannedWhereThatIsCheaper(t *testing.T) {
	t.Parallel()
	a, b := clusterNode(t, "valkey", localhost), clusterNode(t, "valkey", localhost)
	joinCluster(t, a, b)
	others := strings.Fields("a*[1]:007 a*[1]:2000 a*[1]:7x a*1:7 ab1:7 a*[1]:")
	for _, key := range others {
		a.cli("-c", "set", "headroom:"+key, "other data")
	}
	const workload = "records: 2000\nmix: {a: 100}\nload: ['INCR a*[1]:{key}']\ncommands:\n  a: GET a*[1]:{key}\n"
	check := func(wantExists int64, workload string) {
		t.Helper()
		a.cli("config", "resetstat")
		b.cli("config", "resetstat")
		run, output := runCommands(t, a.addr(), workload)
		checkCalls(t, run, output, nil)
		checkCleanLeaves(t, len(others), a.addr(), a, b)
		if n := countCalls("exists", a, b); n != wantExists {
			t.Errorf("%d times EXISTS, want %d", n, wantExists)
		}
	}
	check(0, workload)
	check(3, strings.Replace(workload, "2000", "3", 1))
	a.cli("-c", "set", "headroom:a*[1]:1999", "other data")
	checkRefused(t, `such as "headroom:a*[1]:1999"`, a.addr(), workload)
	a.cli("-c", "del", "headroom:a*[1]:1999")
	b.cli("acl", "setuser", "default", "-scan")
	check(2000, workload)
}

func TestCommandsOnAClusterNeedNoRedirects(t *testing.T) {
	t.Parallel()
	a, b := clusterNode(t, "valkey", localhost), clusterNode(t, "valkey", localhost)
	joinCluster(t, a, b)
	checkRefused(t, "give them one hash tag", a.addr(), strings.ReplaceAll(cartWorkload, "{{key}}", "{key}"))
	run, output := runCommands(t, a.addr(), cartWorkload)
	checkCalls(t, run, output, map[string]string{"add": "exec"}, a, b)
	run, output = runCommands(t, a.addr(), "queue")
	checkCalls(t, run, output, map[string]string{"dequeue": "eval", "backlog": "llen"}, a, b)
	if errors := a.cli("info", "errorstats") + b.cli("info", "errorstats"); strings.Contains(errors, "MOVED") {
		t.Error(errors)
	}
	checkCleanLeaves(t, 0, a.addr(), a, b)
}

func TestCommandsWorkBehindAProxy(t *testing.T) {
	t.Parallel()
	a, b := startRedis(t, "redis", localhost), startRedis(t, "redis", localhost)
	proxy := startTwemproxy(t, "", a, b)
	checkRefused(t, "add has MULTI, but the target is a proxy", proxy.addr(), cartWorkload)
	run, output := runCommands(t, proxy.addr(), "leaderboard", "--set", "records=5", "--set", "key-spaces.player.count=20")
	checkCalls(t, run, output, map[string]string{"add-score": "zincrby", "profile": "hgetall"}, a, b)
	checkCleanLeaves(t, 0, proxy.addr(), a, b)
	checkRefused(t, "need Redis or Valkey", "", "queue", "--target", "memcached://"+startMemcached(t).addr())
}

func TestConvertTakesACommandLineAndHidesItsPassword(t *testing.T) {
	line := "valkey-benchmark -a hunter2 -r 10 lpush q __rand_int__"
	for _, args := range [][]string{{"convert", line}, strings.Fields("convert -- " + line)} {
		code, stdout, stderr := runProgram(t.Context(), args...)
		if code != 0 || !strings.Contains(stdout, `LPUSH: "lpush q {n1}"`) || strings.Contains(stdout+stderr, "hunter2") {
			t.Errorf("%q: code %d\n%s%s", args, code, stdout, stderr)
		}
	}
}

func TestReplayKeepsTheCommandsOnCollections(t *testing.T) {
	onEachServer(t, func(t *testing.T, start func() dataServer) {
		source, dest := start(), start()
		source.do("ZADD board 1 secret-a 2 secret-b 3 secret-c; ZADD small 1 secret; SADD seen secret; RPUSH jobs secret secret")
		file := source.capture(func() {
			for range 5 {
				source.do("ZINCRBY board 7654321 secret-a; ZSCORE small secret; ZREVRANGE board 0 9 WITHSCORES; SISMEMBER seen secret")
				source.do("LRANGE jobs 0 -1; XADD log MAXLEN ~ 100 * secret secret; ZRANGEBYSCORE board 7654321 +inf")
			}
		})
		if text, err := os.ReadFile(file); err != nil || regexp.MustCompile(`secret|\b7654321\b`).Match(text) {
			t.Errorf("the capture holds data: %v\n%s", err, text)
		}
		summary, _ := dest.run("--replay", file)
		stats := dest.do("INFO commandstats").Text
		for _, name := range strings.Fields("ZINCRBY ZSCORE ZREVRANGE SISMEMBER LRANGE") {
			op := summary.Operations[name]
			if op.OK != 5 || op.NotFound > 0 || !strings.Contains(stats, "cmdstat_"+strings.ToLower(name)+":calls=5,") {
				t.Errorf("%s: %+v\n%s", name, op, stats)
			}
		}
		got := fmt.Sprintf("%s %s %d %v", dest.do("ZCARD headroom:zset:0").Text, dest.do("LLEN headroom:list:0").Text,
			summary.Operations["XADD"].OK, summary.Replay.Trace.Skipped)
		if want := "2 2 5 ZRANGEBYSCORE 5"; got != want { // the two sorted sets share a length class
			t.Errorf("got %s, want %s", got, want)
		}
		_, workload, _ := runProgram(t.Context(), "convert", file)
		dest.run(tempFile(t, workload), "--rate", "100/s", "--warmup", "0s", "--duration", "1s")
		dest.clean()
		if dest.do("DBSIZE").Text != "0" {
			t.Error("clean left keys")
		}
	})
}
