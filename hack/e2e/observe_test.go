package e2e

import (
	"fmt"
	"math"
	"net"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"headroom/loadgen/testbed"
	"headroom/planner/requirements"
)

// TestObserveFindsWhatIsThere runs "headroom-planner observe" against a real Redis, a real memcached, and a
// Headroom node through both of its protocols. Each has known records and a known load. Servers that are not
// installed are skipped.
func TestObserveFindsWhatIsThere(t *testing.T) {
	f := func(scheme, name string, args func(port string) []string) {
		t.Run(scheme, func(t *testing.T) {
			path, err := exec.LookPath(name)
			if err != nil {
				t.Skip(name + " is not installed")
			}
			dir, addr := scratchDir(t), freeAddr(t)
			server := exec.Command(path, args(addr[strings.LastIndexByte(addr, ':')+1:])...)
			server.Dir = dir
			if err := server.Start(); err != nil {
				t.Fatal(err)
			}
			defer func() { _ = server.Process.Kill(); _ = server.Wait() }()
			for range 600 { // wait until the server listens
				if c, err := net.Dial("tcp", addr); err == nil {
					c.Close()
					break
				}
				wait(t, 100*time.Millisecond)
			}
			checkObserved(t, dir, scheme+"://"+addr)
		})
	}
	f("redis", "redis-server", func(port string) []string { return []string{"--bind", "127.0.0.1", "--port", port, "--save", ""} })
	f("memcached", "memcached", func(port string) []string {
		return []string{"-u", "nobody", "-l", "127.0.0.1", "-p", port, "-U", "0", "-m", "256"}
	})
	node := func(t *testing.T, namespace string, flags map[string]string) *testbed.Cluster {
		c, err := testbed.Start(t.Context(), testbed.Config{
			Nodes:     1,
			Binary:    program("node"),
			Dir:       scratchDir(t),
			Namespace: namespace,
			Flags:     flags,
		})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		return c
	}
	t.Run("quic", func(t *testing.T) {
		c := node(t, "", nil)
		checkObserved(t, scratchDir(t), "quic://"+c.Addrs()[0], "--credentials", filepath.Join(c.CredentialsDir(), "client"))
	})
	t.Run("aerospike", func(t *testing.T) {
		addr := freeAddr(t)
		node(t, "shop", map[string]string{"client-protocol": addr})
		checkObserved(t, scratchDir(t), "aerospike://"+addr+"/shop")
	})
}

// checkObserved loads a target with 30,000 records and 2,000 operations per second, and checks that observe
// reports this workload.
func checkObserved(t *testing.T, dir, target string, login ...string) {
	t.Helper()
	const records, bytes, rate, writes = 30_000, 500.0, 2000.0, 0.3
	metrics := freeAddr(t)
	load := exec.Command(program("loadgen"), append([]string{"run", "ycsb-a", "--target", target, "--rate", "2k/s", "--arrivals", "constant", "--duration", "10m", "--warmup", "1s", "--deadline", "30s",
		"--metrics", metrics, "--set", "records=30k",
		"--set", "value-size=log-normal(median=441B,sigma=0.5,min=20B,max=20KiB)", "--set", "ttl=1h", "--set", "mix.get=70", "--set", "mix.update=30", "--out", filepath.Join(dir, "run")}, login...)...)
	if err := load.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = load.Process.Kill(); _ = load.Wait() }()
	// The first get is sent only after all records are loaded.
	served := regexp.MustCompile(`(?m)^headroom_loadgen_operations_total\{op="get",outcome="ok"\} [1-9]`)
	poll(t, "all records are loaded and the workload has begun", func() error {
		if text := scrapeUntil(t, metrics, `op="get"`); !served.MatchString(text) {
			return fmt.Errorf("no get has succeeded:\n%s", text)
		}
		return nil
	})
	file := filepath.Join(dir, "needs.yaml")
	if out, code := runCommand(t, time.Minute, program("planner"), append([]string{"observe", target, "--watch", "8s", "-o", file}, login...)...); code != 0 {
		t.Fatalf("exit code %d:\n%s", code, out)
	}
	r, err := requirements.Load(file)
	if err != nil {
		t.Fatal(err)
	}
	n, mean := &r.Namespaces[0], 0.0
	for _, s := range n.ValueSizes {
		mean += s.Bytes * s.Share
	}
	if n.Records.P50 != records+1 { // plus the manifest record
		t.Errorf("%v records, want %d", n.Records, records+1)
	}
	// The mean of a log-normal distribution is its median times exp(sigma^2/2): 441 B * 1.133 = 500 B.
	if math.Abs(mean/bytes-1) > 0.05 {
		t.Errorf("values of %.0f bytes, want %v within 5 %%", mean, bytes)
	}
	// A slow machine changes both rates, but not the mix.
	if share := n.Writes.P50 / (n.Reads.P50 + n.Writes.P50); !(math.Abs(share-writes) < 0.05) {
		t.Errorf("%v reads and %v writes a second, want %v of them to be writes", n.Reads, n.Writes, writes)
	}
	if math.Abs(n.Reads.P50/(rate*(1-writes))-1) > 0.05 || math.Abs(n.Writes.P50/(rate*writes)-1) > 0.05 {
		missedTarget(t, "%v reads and %v writes a second, want %v and %v within 5 %%", n.Reads, n.Writes, rate*(1-writes), rate*writes)
	}
	if out, code := runCommand(t, time.Minute, program("planner"), "plan", file, "--set", "today.type=i4i.xlarge", "--set", "catalog.types=i4i.*"); code != 0 || !strings.Contains(out, "1 x i4i.xlarge") {
		t.Errorf("plan: exit code %d\n%s", code, out)
	}
}
