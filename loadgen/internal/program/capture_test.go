package program

import (
	"context"
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/loadgen/result"
	"headroom/loadgen/target"
	"headroom/loadgen/target/redis"
)

// dataServer is a connection to a Redis or Valkey server that the test has started.
type dataServer struct {
	t *testing.T
	*redis.Console
}

// onEachServer runs a test with Redis and with Valkey, as far as they are installed.
func onEachServer(t *testing.T, test func(t *testing.T, start func() dataServer)) {
	testmark.Slow(t)
	for _, name := range []string{"redis-server", "valkey-server"} {
		t.Run(name, func(t *testing.T) {
			if _, err := exec.LookPath(name); err != nil {
				t.Skipf("%s is not installed", name)
			}
			test(t, func() dataServer { return startDataServer(t, name) })
		})
	}
}

func startDataServer(t *testing.T, name string) dataServer {
	port := freePort(t)
	spec := &target.Spec{Scheme: "redis", Addrs: []string{localhost + ":" + port}}
	cmd := exec.Command(name, "--bind", "127.0.0.1", "--port", port, "--save", "", "--dir", t.TempDir())
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cmd.Process.Kill(); cmd.Wait() })
	for deadline := time.Now().Add(time.Minute); ; <-time.After(20 * time.Millisecond) {
		consoles, err := redis.OpenConsoles(t.Context(), spec)
		if err == nil {
			t.Cleanup(func() { consoles[0].Close() })
			return dataServer{t, consoles[0]}
		} else if time.Now().After(deadline) {
			t.Fatal(err)
		}
	}
}

func (s dataServer) url() string { return "redis://" + s.Addr }

// do sends commands that are separated by semicolons in one write, and returns the last reply.
func (s dataServer) do(format string, args ...any) *redis.Reply {
	s.t.Helper()
	var commands [][]string
	for command := range strings.SplitSeq(fmt.Sprintf(format, args...), ";") {
		commands = append(commands, strings.Fields(command))
	}
	replies, err := s.Do(commands...)
	if err != nil || slices.ContainsFunc(replies, func(r redis.Reply) bool { return r.Err != nil }) {
		s.t.Fatal(commands, replies, err)
	}
	return &replies[len(replies)-1]
}

// contents counts the keys by their type, number of fields and TTL in hours.
func (s dataServer) contents() string {
	counts := map[string]int{}
	for _, key := range s.do("KEYS *").Words() {
		if key == "headroom:manifest" {
			continue
		}
		kind := s.do("TYPE %s", key).Text
		if kind == "hash" {
			kind += s.do("HLEN %s", key).Text
		}
		if seconds, _ := strconv.Atoi(s.do("TTL %s", key).Text); seconds >= 0 {
			kind += fmt.Sprintf("/%dh", (seconds+1800)/3600)
		}
		counts[kind]++
	}
	return fmt.Sprint(counts)
}

// capture records the commands that load sends. It stops the capture as soon as load returns.
func (s dataServer) capture(load func(), flags ...string) (file string) {
	file = filepath.Join(s.t.TempDir(), "capture.csv")
	ctx, stop := context.WithCancel(s.t.Context())
	defer stop()
	started, done := make(chan struct{}), make(chan int)
	stderr := &watched{text: "recording", stop: sync.OnceFunc(func() { close(started) })}
	go func() {
		done <- newProgram().Main(ctx, append([]string{"headroom-loadgen", "capture", s.url(), "--duration", "1h", "-o", file}, flags...), io.Discard, stderr)
	}()
	select {
	case <-started:
	case <-done:
		s.t.Fatal(stderr.String())
	}
	load()
	stop()
	if <-done != 0 {
		s.t.Fatal(stderr.String())
	}
	return file
}

// run runs the generator against the server, and returns the result if no operation failed.
func (s dataServer) run(args ...string) (*result.Summary, string) {
	s.t.Helper()
	dir := filepath.Join(s.t.TempDir(), "run")
	_, stdout, stderr := runProgram(s.t.Context(), append([]string{"run", "--target", s.url(), "--deadline", "1m", "--out", dir}, args...)...)
	run, err := result.Open(dir)
	if err != nil || run.Summary.All.OK == 0 || run.Summary.All.OK != run.Summary.All.Count {
		s.t.Fatalf("%v\n%s%s", err, stdout, stderr)
	}
	return &run.Summary, stdout
}

func (s dataServer) clean() {
	s.t.Helper()
	if code, stdout, stderr := runProgram(s.t.Context(), "clean", "--target", s.url()); code != 0 {
		s.t.Fatal(stdout, stderr)
	}
}

func TestAReplayLeavesTheKeysAndTTLsOfItsSource(t *testing.T) {
	onEachServer(t, func(t *testing.T, start func() dataServer) {
		source, dest := start(), start()
		for i := range 10 {
			source.do("SET old%d x EX 18000; SET kept%[1]d x EX 21600; SET count%[1]d 5 EX 25200; HSET user%[1]d a 1 b 22 c 333; EXPIRE user%[1]d 28800", i)
		}
		file := source.capture(func() {
			for i := range 10 {
				source.do("GET old%d; SET kept%[1]d y KEEPTTL; INCR count%[1]d; HGET user%[1]d a; HSET user%[1]d b x d y; HINCRBY user%[1]d e 1; HDEL user%[1]d c", i)
				source.do("INCR rate%d; EXPIRE rate%[1]d 3600 NX; INCR rate%[1]d; EXPIRE rate%[1]d 36000 NX; GET rate%[1]d", i)
				source.do("SET s%d old EX 7200; SET s%[1]d new KEEPTTL; SET lock%[1]d a NX EX 10800; SET lock%[1]d b NX EX 36000", i)
				source.do("SETEX p%d 3600 x; PERSIST p%[1]d; INCR gone%[1]d; DEL gone%[1]d; SET gone%[1]d 1 XX", i)
				source.do("HSET cart%d a 1 b 2; EXPIRE cart%[1]d 14400; HGETALL cart%[1]d; HMGET cart%[1]d a z", i)
			}
		})
		for range 2 { // the keys of the first replay must not change the second
			s, out := dest.run("--replay", file)
			if s.Replay.HitRatio == nil || *s.Replay.HitRatio != 1 || s.Replay.Trace.Deviations.FailedConditions != 30 {
				t.Errorf("%+v\n%s", s.Replay, out)
			}
			if want, got := source.contents(), dest.contents(); got != want {
				t.Errorf("the source has %s, and the replay leaves %s", want, got)
			}
		}
		dest.clean()
		if dest.contents() != "map[]" {
			t.Errorf("clean leaves %s", dest.contents())
		}
	})
}

// Each write is sent together with the read before it, so every lookup comes too late.
func TestACaptureThatLagsKeepsTheHitRatio(t *testing.T) {
	onEachServer(t, func(t *testing.T, start func() dataServer) {
		source, dest := start(), start()
		for _, flags := range [][]string{nil, {"--look-up-sizes=false"}} {
			source.do("FLUSHALL")
			for i := range 100 {
				source.do("SET page%d x", 3*i)
			}
			file := source.capture(func() {
				for i := range 300 {
					source.do("GET page%d; SETEX page%[1]d 3600 value", i)
				}
			}, flags...)
			s, out := dest.run("--replay", file)
			if get := s.Operations["get"]; get.OK != 300 || get.NotFound != 200 || s.Replay.Trace.HitRatio == nil ||
				*s.Replay.Trace.HitRatio != 1.0/3 {
				t.Errorf("%v: %d of %d gets miss, want 200 of 300\n%s", flags, get.NotFound, get.OK, out)
			}
		}

		// Without the server's count, the run says that it guesses.
		source.do("FLUSHALL; ACL SETUSER limited on >secret ~* +@all -info")
		file := source.capture(func() { source.do("GET page; SET page value") }, "--target-user", "limited", "--target-password-file", writeTemp(t, "password", "secret"))
		s, out := dest.run("--replay", file)
		warns := func(v result.Verdict) bool {
			return v.Level == result.Warn && strings.Contains(v.Text, "hit ratio is uncertain")
		}
		if s.Operations["get"].NotFound != 1 || !slices.ContainsFunc(s.Verdicts, warns) {
			t.Errorf("no miss or no warning:\n%s", out)
		}
	})
}

func TestAWorkloadWithFieldsUsesHashes(t *testing.T) {
	onEachServer(t, func(t *testing.T, start func() dataServer) {
		server := start()
		run := func(want string, args ...string) {
			t.Helper()
			s, out := server.run(append([]string{"ycsb-a", "--rate", "300/s", "--duration", "1s", "--warmup", "0s", "--set", "records=50"}, args...)...)
			if a := s.Audit; !a.Enabled || a.ReadBack == 0 || a.Lost+a.StaleReads+a.Corrupt+a.FalseNotFound > 0 ||
				server.contents() != want {
				t.Errorf("%v: the server has %s, want %s\n%s", args, server.contents(), want, out)
			}
		}
		// Each load replaces the records of the one before it.
		run("map[string:50]")
		run("map[hash10/1h:50]", "--set", "fields=10", "--set", "ttl=1h", "--set", "mix=get:20,get-field:20,update:20,put:20,read-modify-write:20")
		run("map[hash4:50]", "--set", "fields=4")
		run("map[hash4:50]", "--set", "fields=4", "--no-load")

		server.do("HSET headroom:7 owner theirs")
		code, _, stderr := runProgram(t.Context(), "load", "ycsb-a", "--target", server.url(), "--set", "records=50", "--set", "fields=5")
		server.clean()
		if code != 1 || !strings.Contains(stderr, "refusing to write") || server.contents() != "map[hash5:1]" {
			t.Errorf("exit code %d, and clean leaves %s\n%s", code, server.contents(), stderr)
		}
	})
}

func TestARepeatedTraceMayChangeTheTypeOfAKey(t *testing.T) {
	onEachServer(t, func(t *testing.T, start func() dataServer) {
		var rows strings.Builder
		for i, command := range []string{"HSET a f v", "HGET a f", "SET a v", "GET a", "GET b", "DEL b", "HSET b f v", "HGET c f", "SET c v"} {
			fmt.Fprintf(&rows, "1.0%d [0 c] \"%s\"\n", i, strings.ReplaceAll(command, " ", `" "`))
		}
		s, out := start().run("--replay", tempFile(t, rows.String()), "--duration", "1s")
		if s.Replay.Trace.Deviations.RetypedKeys != 3 || *s.Replay.HitRatio != 1 {
			t.Errorf("%+v\n%s", s.Replay, out)
		}
	})
}
