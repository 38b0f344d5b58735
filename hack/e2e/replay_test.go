package e2e

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"maps"
	"math"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"headroom/loadgen/result"
	"headroom/loadgen/target"
	"headroom/loadgen/target/redis"
)

// redisConsole is a connection to one Redis server that fails the test on errors.
type redisConsole struct {
	t *testing.T
	*redis.Console
}

func startRedisConsole(t *testing.T) redisConsole {
	addr := startOwnServer(t, "redis-server", "--bind", "127.0.0.1", "--save", "", "--maxmemory", "64mb", "--port")
	consoles, err := redis.OpenConsoles(t.Context(), &target.Spec{Scheme: "redis", Addrs: []string{addr}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { consoles[0].Close() })
	return redisConsole{t, consoles[0]}
}

func (c redisConsole) do(words ...string) *redis.Reply {
	c.t.Helper()
	replies, err := c.Do(words)
	if err != nil || replies[0].Err != nil {
		c.t.Fatal(words[0], err, replies)
	}
	return &replies[0]
}

// captureDuring runs load and one final get while a capture records the server. The key of that get is in a
// separate database. Once the capture looks up that key's size, it has processed all earlier commands.
func captureDuring(t *testing.T, c redisConsole, file string, load func()) {
	capture := exec.CommandContext(t.Context(), program("loadgen"), "capture", "redis://"+c.Addr, "--duration", "5m", "-o", file)
	stderr, err := capture.StderrPipe()
	if err != nil || capture.Start() != nil {
		t.Fatal("start the capture: ", err)
	}
	messages := bufio.NewReader(stderr)
	warning, _ := messages.ReadString('\n')
	if started, _ := messages.ReadString('\n'); !strings.Contains(warning, "halve the throughput") || !strings.HasPrefix(started, "recording") {
		t.Fatal(warning, started)
	}
	load()
	c.do("SELECT", "5")
	c.do("GET", "private:last")
	c.do("SELECT", "0")
	for deadline := time.Now().Add(time.Minute); !strings.Contains(c.do("CLIENT", "LIST").Text, " db=5 ") && time.Now().Before(deadline); {
		wait(t, 50*time.Millisecond)
	}
	wait(t, 200*time.Millisecond) // for the last lookups to show in MONITOR
	_ = capture.Process.Signal(os.Interrupt)
	if rest, _ := io.ReadAll(messages); capture.Wait() != nil {
		t.Fatalf("capture: %s", rest)
	}
}

// monitorRedis returns the gets, sets and deletes that the server executes during load.
func monitorRedis(t *testing.T, c redisConsole, load func()) (lines [][]string) {
	conn, err := net.Dial("tcp", c.Addr)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	fmt.Fprint(conn, "MONITOR\r\n")
	in := bufio.NewReader(conn)
	_, _ = in.ReadString('\n')
	load()
	c.do("ECHO", "end of the load")
	for {
		line, err := in.ReadString('\n')
		if err != nil {
			t.Fatal(err)
		}
		var args []string
		for rest := line[strings.Index(line, "] ")+1:]; rest[0] == ' '; {
			quoted, _ := strconv.QuotedPrefix(rest[1:])
			arg, _ := strconv.Unquote(quoted)
			args, rest = append(args, arg), rest[1+len(quoted):]
		}
		if args[0] == "ECHO" {
			return lines
		}
		if slices.Contains([]string{"GET", "SET", "DEL"}, args[0]) && args[1] != "headroom:manifest" {
			lines = append(lines, args)
		}
	}
}

// trafficMeasures returns the mix, the mean size written and the shares of the ten hottest keys.
func trafficMeasures(lines [][]string) map[string]float64 {
	m, keys := map[string]float64{}, map[string]float64{}
	for _, args := range lines {
		m[args[0]]++
		keys[args[1]]++
		if args[0] == "SET" {
			m["bytes written"] += float64(len(args[2]))
		}
		if len(args) == 5 {
			m["writes with a TTL"]++
		}
	}
	for rank, n := range slices.Sorted(maps.Values(keys))[len(keys)-10:] {
		m[fmt.Sprint("requests for the key of rank ", 10-rank)] = n
	}
	m["keys"] = float64(len(keys))
	return m
}

// storedBytes returns the total size of the values whose keys match a pattern.
func (c redisConsole) storedBytes(pattern string) (sum float64) {
	for _, key := range c.do("KEYS", pattern).Words() {
		n, _ := strconv.Atoi(c.do("STRLEN", key).Text)
		sum += float64(n)
	}
	return sum
}

// knownLoad sends skewed traffic for 500 keys, of which the first 400 exist. It returns the
// share of the gets that found a value.
func knownLoad(c redisConsole, requests int) (hitRatio float64) {
	random := rand.New(rand.NewPCG(1, 2))
	zipf := rand.NewZipf(random, 1.1, 1, 499)
	var gets, hits float64
	for i := range requests {
		key := fmt.Sprint("private:", zipf.Uint64())
		switch u := random.IntN(100); {
		case u < 75:
			gets++
			if c.do("GET", key).Text != "" {
				hits++
			}
		case u < 95:
			c.do("SET", key, strings.Repeat("private", 3+random.IntN(100)), "EX", "3600")
		default:
			c.do("DEL", key)
		}
		if i%10 == 0 {
			time.Sleep(2 * time.Millisecond)
		}
	}
	c.do("PFADD", "private:visitors", "private")
	return hits / gets
}

func TestACaptureReplaysTheOriginalLoad(t *testing.T) {
	const requests = 6000
	source, dest, dir := startRedisConsole(t), startRedisConsole(t), scratchDir(t)
	for i := range 400 {
		source.do("SET", fmt.Sprint("private:", i), strings.Repeat("x", 50+i))
	}
	file, hitRatio := filepath.Join(dir, "capture.csv"), 0.0
	original := monitorRedis(t, source, func() {
		captureDuring(t, source, file, func() { hitRatio = knownLoad(source, requests-1) })
	})
	if content, err := os.ReadFile(file); err != nil || bytes.Contains(content, []byte("private")) {
		t.Fatalf("the capture holds a key or value: %v", err)
	}
	dest.do("SET", "user:1", "theirs")
	run := filepath.Join(dir, "run")
	replay := func() (string, int) {
		return runCommand(t, 2*time.Minute, program("loadgen"), "run", "--replay", file, "--target", "redis://"+dest.Addr, "--rate", "3k/s", "--deadline", "30s", "--out", run)
	}
	for range 2 { // the records of the first replay must not change the second
		var out string
		replayed := monitorRedis(t, dest, func() { out, _ = replay() })
		r, err := result.Open(run)
		if err != nil || len(replayed) < requests || r.Summary.All.OK != requests || !strings.Contains(out, "PFADD 1") {
			t.Fatalf("%d requests at the server: %v\n%s", len(replayed), err, out)
		}
		want, got := trafficMeasures(original), trafficMeasures(replayed[len(replayed)-requests:]) // without the checks and the preload
		want["hit ratio"], got["hit ratio"] = hitRatio, *r.Summary.Replay.HitRatio
		for name, v := range want {
			if math.Abs(got[name]/v-1) > 0.02 {
				t.Errorf("%s: the original has %v, the replay %v", name, v, got[name])
			}
		}
		t.Logf("original %v\nreplay %v", want, got)
	}
	checkRecomputable(t, run)

	source.do("DEL", "private:list")
	touched := map[string]bool{}
	for _, args := range original {
		touched[args[1]] = true
	}
	for _, key := range source.do("KEYS", "*").Words() {
		if !touched[key] {
			source.do("DEL", key)
		}
	}
	if want, got := source.storedBytes("*"), dest.storedBytes("headroom:[0-9]*"); math.Abs(got/want-1) > 0.02 {
		t.Errorf("the keys of the load hold %v bytes at the source and %v after the replay", want, got)
	}

	dest.do("SET", "headroom:3", "theirs")
	if out, code := replay(); code != 1 || !strings.Contains(out, "refusing to write") {
		dataError(t, "a replay over other data: exit code %d\n%s", code, out)
	}
	runCommand(t, time.Minute, program("loadgen"), "clean", "--target", "redis://"+dest.Addr)
	if keys := dest.do("KEYS", "*").Words(); len(keys) != 2 || dest.do("GET", "headroom:3").Text != "theirs" {
		dataError(t, "after clean, the server holds %q", keys)
	}

	dest.do("DEL", "headroom:3")
	workload := filepath.Join(dir, "workload.yaml")
	if out, code := runCommand(t, time.Minute, program("loadgen"), "convert", file, "-o", workload); code != 0 || !strings.Contains(out, "6000 requests") {
		t.Errorf("convert: exit code %d\n%s", code, out)
	}
	out, _ := runCommand(t, 2*time.Minute, program("loadgen"), "knee", "--replay", file, "--target", "redis://"+dest.Addr, "--slo", "p50=20s", "--deadline", "30s",
		"--start", "500/s", "--max", "500/s", "--probe", "5s", "--confirm", "0s", "--hysteresis=false", "--out", filepath.Join(dir, "knee"))
	if !strings.Contains(out, "at speed") || !strings.Contains(out, "hit ratio") {
		t.Errorf("knee:\n%s", out)
	}
}
