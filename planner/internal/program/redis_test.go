package program

import (
	"compress/gzip"
	"encoding/binary"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/loadgen/serverinfo"
	"headroom/loadgen/target/drivers"
	"headroom/loadgen/target/redis"
	"headroom/loadgen/testbed"
	"headroom/planner/planfile"
	"headroom/workloads/command"
)

var (
	keyFile   = flag.String("keys", "", "replay this gzip `file` of big-endian 32-bit keys against the installed servers")
	replayFor = flag.Duration("replay", 10*time.Second, "the least duration of a replay against a real server")
)

// server is a Redis or Valkey process that a test started.
type server struct {
	*redis.Console
	t   *testing.T
	url string
	pid int
}

func startServer(t *testing.T, program string, args ...string) *server {
	t.Helper()
	testmark.Slow(t)
	path, err := exec.LookPath(program)
	if err != nil {
		t.Skip(program + " is not installed")
	}
	addrs, free, err := testbed.FreeAddrs(1)
	if err != nil {
		t.Fatal(err)
	}
	_, port, _ := net.SplitHostPort(addrs[0])
	cmd := exec.Command(path, append([]string{"--bind", "127.0.0.1", "--port", port, "--save", ""}, args...)...)
	cmd.Dir, cmd.SysProcAttr = t.TempDir(), &syscall.SysProcAttr{Setpgid: true}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL); cmd.Wait(); free() }) // with a forked child
	s := &server{t: t, url: "redis://" + addrs[0], pid: cmd.Process.Pid}
	spec, err := drivers.Parse(s.url)
	if err != nil {
		t.Fatal(err)
	}
	for end := time.Now().Add(time.Minute); s.Console == nil; time.Sleep(20 * time.Millisecond) {
		if list, err := redis.OpenConsoles(t.Context(), &spec); err == nil {
			s.Console = list[0]
		} else if time.Now().After(end) {
			t.Fatal(err)
		}
	}
	t.Cleanup(func() { s.Close() })
	if allocator := s.info()["mem_allocator"]; !strings.HasPrefix(allocator, "jemalloc") {
		t.Skipf("the formulas do not describe the allocator %s", allocator)
	}
	return s
}

func (s *server) do(args ...any) string {
	s.t.Helper()
	var words []string
	for _, arg := range args {
		words = append(words, fmt.Sprint(arg))
	}
	replies, err := s.Do(words)
	if err != nil || replies[0].Err != nil {
		s.t.Fatalf("%s: %v %v", words[0], err, replies)
	}
	return replies[0].Text
}

func (s *server) info() serverinfo.Table { return serverinfo.ParseRedis(s.do("INFO", "all")) }

// store returns the value of today.store. Valkey may be installed as redis-server.
func (s *server) store() string {
	if info := s.info(); info["valkey_version"] == "" {
		return "redis@" + info["redis_version"]
	}
	return "valkey@" + s.info()["valkey_version"]
}

// fill writes n keys with values of 1,000 bytes: those with the numbers first, first+step and so
// on, modulo keys. Short scripts keep the server responsive.
func (s *server) fill(n, first, step, keys int) {
	const script = `local v = string.rep('x', 1000)
		for i = ARGV[1], ARGV[2] - 1 do redis.call('set', string.format('key:%08d', (ARGV[3] + i * ARGV[4]) % ARGV[5]), v) end`
	for i := 0; i < n; i += 200 {
		s.do("EVAL", script, 0, i, min(i+200, n), first, step, keys)
	}
}

// observe returns the path of the server's requirements.
func (s *server) observe() string {
	path := filepath.Join(s.t.TempDir(), "needs.yaml")
	exits(s.t)(command.ExitOK, "", "observe", s.url, "--watch", "1s", "-o", path)
	return path
}

// planned runs plan with settings and a small catalog, and returns the plan and its file.
func planned(t *testing.T, needs, store string, settings ...string) (*planfile.Plan, string) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "plan.json")
	args := []string{"plan", needs, "--store", store, "-o", path, "--set", "catalog.types=r6g.xlarge", "--set", "draws=100"}
	for _, setting := range settings {
		args = append(args, "--set", setting)
	}
	if code, out, errOut := run(t, args...); code != command.ExitOK {
		t.Fatalf("exit code %d:\n%s%s", code, out, errOut)
	}
	p, err := planfile.Read(path)
	if err != nil {
		t.Fatal(err)
	}
	return p, path
}

// skewedKeys returns requests with a Zipf distribution.
func skewedKeys(keys, requests int) (list []uint32) {
	z := rand.NewZipf(rand.New(rand.NewPCG(1, 2)), 1.01, 20, uint64(keys-1))
	for range requests {
		list = append(list, uint32(z.Uint64()))
	}
	return list
}

// writeTrace writes a Meta trace that reads the keys. Their values have 200 to 1,799 bytes.
func writeTrace(t *testing.T, keys []uint32) (path string) {
	text := []byte("key,op,size,key_size\n")
	for _, key := range keys {
		text = fmt.Appendf(text, "%d,GET,%d,14\n", key, 200+uint64(key)%1600*7919%1600)
	}
	return writeFile(t, string(text))
}

func writeFile(t *testing.T, text string) (path string) {
	path = filepath.Join(t.TempDir(), "trace.csv")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// replay reads the keys, stores each one that is missing, and returns the server's own hit ratios:
// of all reads, and of their second half. The server's LRU clock counts whole seconds, so the replay
// is slowed down; a slower machine only improves the server's choice of keys to evict.
func (s *server) replay(keys []uint32) (whole, warm float64) {
	const batch, script = 25, `for _, n in ipairs(ARGV) do local key = string.format('key:%010d', n)
		if not redis.call('get', key) then redis.call('set', key, string.rep('x', 200 + n % 1600 * 7919 % 1600)) end end`
	sha := s.do("SCRIPT", "LOAD", script)
	send := func(keys []uint32) (hits float64) {
		for i := 0; i < len(keys); i += batch {
			args := []any{"EVALSHA", sha, 0}
			for _, key := range keys[i:min(i+batch, len(keys))] {
				args = append(args, key)
			}
			s.do(args...)
			time.Sleep(*replayFor / 2 * batch / time.Duration(len(keys)))
		}
		return s.info().Number("keyspace_hits")
	}
	half := len(keys) / 2
	early, all := send(keys[:half]), send(keys[half:])
	return all / float64(len(keys)), (all - early) / float64(len(keys)-half)
}

// checkHitRatios compares the curve of a trace with a real server at each size in MiB.
func checkHitRatios(t *testing.T, program string, keys []uint32, sizes ...int) {
	p, _ := planned(t, "carts", startServer(t, program).store(), "cache.trace="+writeTrace(t, keys))
	done := make(chan bool)
	for _, size := range sizes {
		go func() { // unlike t.Parallel, this does not wait for a free core
			done <- t.Run(fmt.Sprint(size, "MiB"), func(t *testing.T) {
				whole, warm := startServer(t, program, "--maxmemory", fmt.Sprint(size<<20), "--maxmemory-policy",
					"allkeys-lru").replay(keys)
				want := p.HitRatio.At(float64(size << 20))
				t.Logf("from empty: predicted %.3f, real %.3f; after the warm-up: predicted %.3f, real %.3f",
					want.ColdStartRatio, whole, want.Low, warm)
				if max(math.Abs(whole-want.ColdStartRatio), math.Abs(warm-want.Low)) > 0.03 {
					t.Error("the prediction is off by more than 3 points")
				}
			})
		}()
	}
	for range sizes {
		<-done
	}
}

func TestHitRatioOfARealServer(t *testing.T) {
	testmark.Slow(t)
	t.Parallel()
	checkHitRatios(t, "redis-server", skewedKeys(100_000, 50_000), 6, 10, 16)
}

// TestAccuracyOfHitRatios prints the errors that planner/docs/accuracy.md publishes.
func TestAccuracyOfHitRatios(t *testing.T) {
	if *keyFile == "" {
		t.Skip("does not apply: needs -keys")
	}
	f, err := os.Open(*keyFile)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	z, err := gzip.NewReader(f)
	if err != nil {
		t.Fatal(err)
	}
	b, err := io.ReadAll(z)
	if err != nil {
		t.Fatal(err)
	}
	keys := make([]uint32, len(b)/4)
	for i := range keys {
		keys[i] = binary.BigEndian.Uint32(b[4*i:])
	}
	for _, program := range []string{"redis-server", "valkey-server"} {
		t.Run(program+"/file", func(t *testing.T) { checkHitRatios(t, program, keys, 2, 4, 8) })
		t.Run(program+"/skewed", func(t *testing.T) { checkHitRatios(t, program, skewedKeys(100_000, 200_000), 6, 16, 40) })
	}
}

// memory returns the resident memory of the server and its forked child, counting shared pages once.
func (s *server) memory() (bytes float64) {
	children, err := os.ReadFile(fmt.Sprintf("/proc/%d/task/%[1]d/children", s.pid))
	if err != nil {
		s.t.Skip(err)
	}
	for _, pid := range append(strings.Fields(string(children)), strconv.Itoa(s.pid)) {
		text, err := os.ReadFile("/proc/" + pid + "/smaps_rollup")
		if err != nil {
			s.t.Skip(err)
		}
		var kib float64
		_, rest, _ := strings.Cut(string(text), "\nPss:")
		if _, err := fmt.Sscan(rest, &kib); err != nil {
			s.t.Fatal(err)
		}
		bytes += kib * 1024
	}
	return bytes
}

// The server is filled to the recommended maxmemory. Its forked child is then held until the server
// has taken the writes that the budget assumes, so the result does not depend on speed.
func TestContainerLimitHoldsARealServerDuringASnapshot(t *testing.T) {
	t.Parallel()
	for _, rate := range []string{"2k/s", "40k/s"} {
		s := startServer(t, "redis-server", "--save", "86400 1", "--rdb-key-save-delay", "1000000")
		keys := 60_000
		s.fill(keys, 0, 1, keys)
		p, _ := planned(t, s.observe(), s.store(), "writes="+rate)
		b := p.Memory
		for ; s.info().Number("used_memory") < b.DataLimit-1<<20; keys += 500 {
			s.fill(500, keys, 1, math.MaxInt32)
		}
		before := s.memory()
		s.do("BGSAVE")
		s.fill(int(b.WritesPerSec*b.ForkSec), 0, 104_729, keys)
		during := s.memory()
		t.Logf("%s: maxmemory %.0f MiB, container %.0f MiB; resident %.0f MiB, and %.0f MiB during the snapshot",
			rate, b.DataLimit/(1<<20), b.ContainerLimit/(1<<20), before/(1<<20), during/(1<<20))
		if s.info()["rdb_bgsave_in_progress"] != "1" || during < 1.1*before {
			t.Fatal("the snapshot copied no pages")
		}
		if during > b.ContainerLimit || during < 0.6*b.ContainerLimit {
			t.Errorf("want 60%% to 100%% of the container limit; the items are %+v", b.Items)
		}
	}
}

func TestAPlanNamesTheScriptOfANightlyJob(t *testing.T) {
	t.Parallel()
	s := startServer(t, "redis-server")
	for i := range 20 {
		s.do("SETEX", fmt.Sprint("page:", i), 86400, "text")
	}
	for range 3 {
		s.do("SET", "lock", "me", "NX", "PX", 60000)
		s.do("EVAL", `if redis.call("get", KEYS[1]) == ARGV[1] then return redis.call("del", KEYS[1]) end`, 1, "lock", "me")
	}

	code, out, errOut := run(t, "plan", s.observe(), "--store", "headroom", "--set", "catalog.types=r6g.xlarge", "--set", "draws=100")
	text := strings.Join(strings.Fields(out), " ")
	if code != command.ExitOK || !strings.Contains(text, "only one key") {
		t.Errorf("exit code %d, want a plan that names the scripts as unchecked:\n%s%s", code, out, errOut)
	}
}

func TestDriftOfARealServer(t *testing.T) {
	t.Parallel()
	s := startServer(t, "redis-server", "--maxmemory", "30mb")
	s.fill(5000, 0, 1, 5000)
	_, path := planned(t, s.observe(), s.store(), "records=10k", "reads=1k/s", "writes=1k/s", "limits.cpu=100%",
		"redundancy.replication-factor=1", "redundancy.fail-nodes=0")
	f := func(wantCode int, wantOver string) {
		t.Helper()
		scans := s.info()["cmdstat_scan"]
		code, out, errOut := run(t, "drift", path, s.url, "--interval", "1s", "--within", "1s", "--json")
		var result struct{ Lines []planfile.DriftLine }
		if err := json.Unmarshal([]byte(out), &result); err != nil {
			t.Fatalf("%v:\n%s%s", err, out, errOut)
		}
		var over []string
		for _, l := range result.Lines {
			if l.ExceedsPlan {
				over = append(over, l.Subject)
			}
		}
		if code != wantCode || strings.Join(over, ", ") != wantOver || s.info()["cmdstat_scan"] != scans {
			t.Errorf("exit code %d, want %d with %q and no scan:\n%s", code, wantCode, wantOver, out)
		}
	}
	f(command.ExitOK, "")
	s.do("CONFIG", "SET", "slowlog-max-len", 0)
	f(command.ExitOK, "")
	s.fill(20_000, 0, 1, 20_000)
	s.do("CONFIG", "SET", "maxmemory", int(1.05*s.info().Number("used_memory")))
	f(command.ExitTargetMissed, "keys, bytes per shard, maxmemory")
	exits(t)(command.ExitUsage, "give a TARGET", "drift", path, "--metrics", "http://127.0.0.1:1/metrics")
}

func TestDriftFailsWithoutTheEvidenceThatItNeeds(t *testing.T) {
	f := func(inconclusive planfile.CheckName, needsForecast, wantError bool) {
		t.Helper()
		health := &planfile.Health{Checks: []planfile.HealthCheck{{Name: inconclusive, Inconclusive: true}}}
		if err := driftError(&planfile.Drift{Health: health}, needsForecast); (err != nil) != wantError {
			t.Errorf("%s, forecast %v: %v", inconclusive, needsForecast, err)
		}
	}
	f(planfile.CheckAvailability, false, true)
	f(planfile.CheckMemory, true, true)
	f(planfile.CheckMemory, false, false)
	f(planfile.CheckResident, true, false)
}
