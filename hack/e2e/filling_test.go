package e2e

import (
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/loadgen/target"
	"headroom/loadgen/target/redis"
	"headroom/planner/planfile"
)

// TestAccuracyOfTheTimeUntilFull observes a Redis that gains 500 keys of 2 kB a second, and waits
// until it rejects a write.
func TestAccuracyOfTheTimeUntilFull(t *testing.T) {
	testmark.Exhaustive(t)
	if _, err := exec.LookPath("redis-server"); err != nil {
		t.Skip("Redis is not installed")
	}
	dir, addr := scratchDir(t), freeAddr(t)
	server := exec.Command("redis-server", "--bind", "127.0.0.1", "--port", addr[strings.LastIndexByte(addr, ':')+1:], "--save", "", "--maxmemory", "50mb")
	server.Dir = dir
	if server.Start() != nil {
		t.Fatal("cannot start redis-server")
	}
	defer func() { _ = server.Process.Kill(); _ = server.Wait() }()
	var c *redis.Console
	poll(t, "Redis responds", func() (err error) {
		c, err = redis.Connect(t.Context(), &target.Spec{Addrs: []string{addr}}, addr)
		return err
	})
	defer c.Close()
	started, full := make(chan struct{}), make(chan time.Time, 1)
	go func() { full <- fillSteadily(c, started) }()
	<-started

	needs, file := filepath.Join(dir, "needs.yaml"), filepath.Join(dir, "plan.json")
	if out, code := runCommand(t, time.Minute, program("planner"), "observe", "redis://"+addr, "--watch", "10s", "-o", needs); code != 0 {
		t.Fatalf("observe: exit code %d\n%s", code, out)
	}
	observed := time.Now()
	out, _ := runCommand(t, time.Minute, program("planner"), "plan", needs, "--store", "redis", "--set", "catalog.types=r6g.large", "-o", file)
	p, err := planfile.Read(file)
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	f, took := p.Headroom.Health.FullForecast, (<-full).Sub(observed).Seconds()
	if f == nil || f.LatestSec == nil || took < *f.EarliestSec || took > *f.LatestSec {
		t.Fatalf("the server was full after %.1f s:\n%s", took, out)
	}
	t.Logf("full after %.1f s; the forecast was %.1f to %.1f s", took, *f.EarliestSec, *f.LatestSec)
}

// fillSteadily writes new keys until the server rejects one, and returns that time. It closes
// started after the first attempt.
func fillSteadily(c *redis.Console, started chan<- struct{}) time.Time {
	const batch, every = 10, 20 * time.Millisecond
	value, began := strings.Repeat("x", 2000), time.Now()
	for i := 0; ; i++ {
		time.Sleep(time.Until(began.Add(time.Duration(i) * every)))
		var commands [][]string
		for k := range batch {
			commands = append(commands, []string{"SET", "job:" + strconv.Itoa(i*batch+k), value})
		}
		replies, err := c.Do(commands...)
		if i == 0 {
			close(started)
		}
		if err != nil || replies[batch-1].Err != nil {
			return time.Now()
		}
	}
}
