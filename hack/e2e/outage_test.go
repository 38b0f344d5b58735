package e2e

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/procfs"

	"headroom/hack/testmark"
	"headroom/loadgen/outage"
	"headroom/loadgen/result"
	"headroom/loadgen/testbed"
	"headroom/workloads/expect"
)

// startStore starts Redis or memcached at addr and returns its process ID.
func startStore(t *testing.T, scheme, addr string, more ...string) int {
	t.Helper()
	_, port, _ := net.SplitHostPort(addr)
	args := []string{"redis-server", "--bind", "127.0.0.1", "--port", port, "--save", ""}
	if scheme == "memcached" {
		args = []string{"memcached", "-u", "nobody", "-l", "127.0.0.1", "-p", port, "-U", "0"}
	}
	if _, err := exec.LookPath(args[0]); err != nil {
		t.Skip(args[0] + " is not installed")
	}
	server := exec.Command(args[0], append(args[1:], more...)...)
	server.Dir = scratchDir(t)
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = server.Process.Kill(); _ = server.Wait() })
	poll(t, "the server listens", func() error {
		c, err := net.Dial("tcp", addr)
		if err == nil {
			c.Close()
		}
		return err
	})
	return server.Process.Pid
}

var outageLasted = regexp.MustCompile(`outages?\slasted`)

// loadWithFault runs for 10 s, with a shell command at 3 s, and verifies the run folder.
func loadWithFault(t *testing.T, target, fault string, more ...string) *result.Run {
	t.Helper()
	dir := filepath.Join(scratchDir(t), "run")
	out, code := runCommand(t, 3*time.Minute, program("loadgen"), expect.LastFlags(append([]string{"run", "ycsb-a", "--target", target, "--set", "records=500", "--rate", "300/s",
		"--warmup", "1s", "--duration", "10s", "--read-back", "0s", "--fault", "exec " + fault + " @3s", "--out", dir}, more...))...)
	t.Log(out)
	checkExitCode(t, code, dir, generatorLimited, result.RuleSLO) // some faults are permanent
	run, err := result.Open(dir)
	if err != nil || run.Summary.Outages == nil || len(run.Summary.Outages.List) == 0 || !outageLasted.MatchString(out) {
		t.Fatalf("no outage was detected: %v", err)
	}
	checkRecomputable(t, dir)
	summary, _ := runCommand(t, time.Minute, program("reports"), "show", dir, "--verbose")
	t.Log(summary)
	if !strings.Contains(summary, "outage from") {
		t.Error("the summary names no outage")
	}
	return run
}

// cpuCheck compares a server's own count of CPU time with the kernel's.
type cpuCheck struct {
	pid int
	dir string // receives a copy of the process's entry in /proc
}

// save returns a shell command that saves the kernel's count. It must run before the server's last sample.
func (c cpuCheck) save() string {
	return fmt.Sprintf("mkdir %[1]s/%[2]d; cat /proc/%[2]d/stat >%[1]s/%[2]d/stat", c.dir, c.pid)
}

// kernelCount returns the CPU time in seconds from /proc or from its copy.
func (c cpuCheck) kernelCount(t *testing.T, root string) float64 {
	t.Helper()
	fs, err := procfs.NewFS(root)
	if err != nil {
		t.Fatal(err)
	}
	p, err := fs.Proc(c.pid)
	if err != nil {
		t.Fatal(err)
	}
	stat, err := p.Stat()
	if err != nil {
		t.Fatal(err)
	}
	return stat.CPUTime()
}

// check checks that the last sample lies between the saved count and the current one.
func (c cpuCheck) check(t *testing.T, samples []result.NodeSample) {
	t.Helper()
	reported := 0.0
	for _, s := range samples {
		reported = max(reported, s.CPUSec)
	}
	// The kernel rounds user and system time down to ticks of 10 ms.
	before, after := c.kernelCount(t, c.dir), c.kernelCount(t, procfs.DefaultMountPoint)
	if reported == 0 || reported < before-0.01 || reported > after+0.05 {
		t.Errorf("the samples end at %.3f s of CPU time, want between the kernel's %.3f s at the fault and %.3f s now", reported, before, after)
	}
	if reported < 0.7*after-0.05 { // the last sample is at most a second older than the end of the load
		missedTarget(t, "the samples end at %.3f s of CPU time, the kernel counts %.3f s", reported, after)
	}
}

func TestAPausedServerIsAnOutage(t *testing.T) {
	testmark.Exhaustive(t)
	for _, scheme := range []string{"redis", "memcached"} {
		t.Run(scheme, func(t *testing.T) {
			addr, metrics, scraped := freeAddr(t), freeAddr(t), make(chan string, 1)
			pid := startStore(t, scheme, addr)
			go func() {
				scraped <- scrapeUntil(t, metrics, `headroom_loadgen_operations_total{op="update",outcome="ok"}`)
			}()
			cpu := cpuCheck{pid, t.TempDir()}
			pause := fmt.Sprintf("%s; kill -STOP %d; sleep 5; kill -CONT %d", cpu.save(), pid, pid)
			run := loadWithFault(t, scheme+"://"+addr, pause, "--metrics", metrics, "--duration", "15s")
			// The operations of the first 3 s of the pause exceed their deadline of 2 s. A slow machine can
			// delay and prolong the pause, but cannot shorten it.
			if !slices.ContainsFunc(run.Summary.Outages.List, func(o result.Outage) bool {
				return o.Failed > 0 && o.DurationSec >= 2.5 && o.EndSec() >= 3+2.5
			}) {
				t.Errorf("outages %+v, want one with failed operations during the pause", run.Summary.Outages.List)
			}
			if o := outage.Longest(run.Summary.Outages.List); o.StartSec > 5 || o.DurationSec < 4.5 {
				missedTarget(t, "outage %+v, want 5 s from 3 s on", o)
			}
			s := run.Summary.Servers
			if len(s) != 1 || s[0].Product != scheme || s[0].Version == "" || run.Summary.DriverSettings["put"] == "" {
				t.Fatalf("servers %+v, driver %v", s, run.Summary.DriverSettings)
			}
			cpu.check(t, run.Nodes[s[0].Name])
			if text := <-scraped; !strings.Contains(text, `response_seconds_bucket{op="get"`) {
				t.Errorf("--metrics served:\n%s", text)
			}
		})
	}
}

// scrapeUntil returns the first metrics that contain want, or the last ones after a minute.
func scrapeUntil(t *testing.T, addr, want string) (text string) {
	for end := time.Now().Add(time.Minute); time.Now().Before(end) && !strings.Contains(text, want) &&
		sleep(t.Context(), 200*time.Millisecond) == nil; {
		if r, err := http.Get("http://" + addr + "/metrics"); err == nil {
			body, _ := io.ReadAll(r.Body)
			r.Body.Close()
			text = string(body)
		}
	}
	return text
}

func TestAKilledRedisClusterMasterIsAnOutage(t *testing.T) {
	testmark.Exhaustive(t)
	var addrs []string
	pid := 0
	for range 3 {
		addr := freeAddr(t)
		_, bus, _ := net.SplitHostPort(freeAddr(t))
		addrs, pid = append(addrs, addr), startStore(t, "redis", addr, "--cluster-enabled", "yes", "--cluster-port", bus, "--cluster-node-timeout", "2000",
			"--cluster-require-full-coverage", "no")
	}
	if out, code := runCommand(t, time.Minute, "redis-cli", append([]string{"--cluster-yes", "--cluster", "create"}, addrs...)...); code != 0 {
		t.Fatal(out)
	}
	for _, addr := range addrs {
		poll(t, "the cluster is up", func() error {
			if out, _ := runCommand(t, time.Minute, "redis-cli", "-u", "redis://"+addr, "cluster", "info"); !strings.Contains(out, "cluster_state:ok") {
				return fmt.Errorf("%s", out)
			}
			return nil
		})
	}
	run := loadWithFault(t, "redis://"+addrs[0], fmt.Sprint("kill -9 ", pid))
	if o := outage.Longest(run.Summary.Outages.List); !o.Ongoing || !strings.Contains(outage.DescribeCause(o), "stopped responding") ||
		len(run.Summary.Servers) != 3 {
		t.Errorf("outage %+v, servers %+v", o, run.Summary.Servers)
	}
	wantTexts(t, fmt.Sprint(run.Summary.Verdicts), "did not recover")
}

func TestAKilledNodeOfARemoteClusterIsAnOutage(t *testing.T) {
	testmark.Exhaustive(t)
	c, err := testbed.Start(t.Context(), testbed.Config{Nodes: 3, Binary: program("node"), Dir: scratchDir(t)})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	var pids []int
	for _, name := range c.Names() {
		s, err := testbed.FetchStatus(t.Context(), c.HTTPAddr(name))
		if err != nil {
			t.Fatal(err)
		}
		pids = append(pids, s.Process.PID)
	}
	cpu := cpuCheck{pids[0], t.TempDir()}
	run := loadWithFault(t, "quic://"+c.Addrs()[0], fmt.Sprint(cpu.save(), "; kill -9 ", pids[2]), "--credentials", c.CredentialsDir())
	if causes := fmt.Sprint(run.Summary.Outages.List); !strings.Contains(causes, "node3 stopped responding") || run.NodeSetting("replication-factor") != "2" {
		t.Errorf("outages %s, servers %+v", causes, run.Summary.Servers)
	}
	cpu.check(t, run.Nodes["node1"])
	if text := scrapeUntil(t, c.HTTPAddr("node1"), "headroom_operation_duration_seconds_count"); !strings.Contains(text, `le="0.001"`) ||
		strings.Contains(text, `headroom_operation_duration_seconds_count{kind="read",namespace="default"} 0`) {
		t.Errorf("the node has no read latencies:\n%s", text)
	}
}
