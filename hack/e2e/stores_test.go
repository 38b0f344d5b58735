package e2e

import (
	"bufio"
	"net"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/loadgen/result"
	"headroom/loadgen/testbed"
	"headroom/planner/planfile"
)

// installedStores returns those of valkey and redis whose server is on PATH. It skips the test if
// neither is.
func installedStores(t *testing.T) (list []string) {
	t.Helper()
	for _, name := range []string{"valkey", "redis"} {
		if _, err := exec.LookPath(name + "-server"); err == nil {
			list = append(list, name)
		}
	}
	if len(list) == 0 {
		t.Skip("neither Valkey nor Redis is installed")
	}
	return list
}

// checkFailover checks a run whose first fault takes a primary away, and whose second brings it back.
func checkFailover(t *testing.T, dir, product string, nodes int) {
	t.Helper()
	r, err := result.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	s := &r.Summary
	if len(s.Faults) != 2 || len(s.Servers) != nodes || s.Servers[0].Product != product || s.Audit.ReadBack == 0 {
		t.Fatalf("faults %+v, servers %+v, audit %+v", s.Faults, s.Servers, s.Audit)
	}
	if s.Audit.Corrupt+s.Audit.ReadBackFailed > 0 {
		dataError(t, "audit: %+v", s.Audit)
	}
	if got := s.Servers[0].Settings["maxmemory"]; got != "104857600" {
		t.Errorf("maxmemory is %s, want the 100mb of --set", got)
	}
	if s.Faults[0].ViewAgreedMS == nil || s.Faults[1].RedundancyRestoredSec == nil || len(s.Outages.List) == 0 {
		t.Errorf("want a failover, an outage and restored redundancy: %+v, %+v", s.Faults, s.Outages)
	}
	promoted := false
	for name, samples := range r.Nodes {
		first := samples[slices.IndexFunc(samples, func(n result.NodeSample) bool { return n.Up })]
		promoted = promoted ||
			name != "node1" && slices.ContainsFunc(samples, func(n result.NodeSample) bool { return n.Masters > first.Masters })
	}
	if !promoted {
		t.Error("no node took over slots")
	}
	checkRecomputable(t, dir)
}

// quickFailover are the settings of a test that waits for a failover.
var quickFailover = []string{"--set", "cluster-node-timeout=2000", "--set", "down-after-milliseconds=2000", "--set", "repl-diskless-sync-delay=0",
	"--set", "maxmemory=100mb", "--rate", "300/s", "--warmup", "1s"}

func TestStoresFailOver(t *testing.T) {
	testmark.Exhaustive(t)
	stores := installedStores(t)
	for name, c := range map[string]struct {
		store string
		nodes int
	}{"cluster": {stores[0], 3}, "sentinel": {stores[len(stores)-1], 2}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := filepath.Join(scratchDir(t), "run")
			out, code := runCommand(t, 5*time.Minute, program("loadgen"), append([]string{"run", "ycsb-a", "--store", c.store, "--local-nodes", strconv.Itoa(c.nodes),
				"--set", "records=2000", "--duration", "14s", "--fault", "kill node1 @1s", "--fault", "start node1 @13s", "--out", dir}, quickFailover...)...)
			t.Log(out)
			checkExitCode(t, code, dir, auditFailed) // a failover with asynchronous replication may lose writes
			checkFailover(t, dir, c.store, c.nodes)
		})
	}
}

func TestStoreServersNeedAPasswordAndEndWithTheTestbed(t *testing.T) {
	c, err := testbed.Start(t.Context(), testbed.Config{Store: installedStores(t)[0], Nodes: 2})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	url, _ := c.Target()
	sentinel, _, _ := strings.Cut(strings.TrimPrefix(url, "redis://"), "?")
	addrs := append(c.Addrs(), sentinel)
	for _, addr := range addrs {
		conn, err := net.Dial("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		_, _ = conn.Write([]byte("INFO\r\n")) // the read reports a failure
		if line, err := bufio.NewReader(conn).ReadString('\n'); !strings.HasPrefix(line, "-NOAUTH") || !strings.HasPrefix(addr, "127.0.0.1:") {
			t.Errorf("%s responds with %q, %v", addr, line, err)
		}
		conn.Close()
	}
	if err := c.Close(); err != nil {
		t.Fatal(err)
	}
	for _, addr := range addrs {
		if conn, err := net.Dial("tcp", addr); err == nil {
			conn.Close()
			t.Errorf("%s still accepts connections", addr)
		}
	}
}

func TestStoreErrorsSayWhatToDo(t *testing.T) {
	name := installedStores(t)[0]
	fails := func(want string, args ...string) {
		t.Helper()
		out, code := runCommand(t, time.Minute, program(args[0]), append(args[1:], "--out", filepath.Join(t.TempDir(), "out"))...)
		if code == 0 || !strings.Contains(out, want) {
			t.Errorf("%v: exit code %d, want an error with %q:\n%s", args, code, want, out)
		}
	}
	run := []string{"loadgen", "run", "ycsb-a", "--store", name, "--local-nodes", "3"}
	fails("rejects 'maxmemory-policy sometimes'", append(run, "--set", "maxmemory-policy=sometimes")...)
	fails(`did you mean "records"`, append(run, "--set", "recods=5")...)
	fails("the testbed manages the setting bind", append(run, "--set", "bind=127.0.0.2")...)
	fails("needs --store headroom", append(run, "--fault", "fill node1 @1s")...)
	t.Setenv("PATH", t.TempDir())
	fails("apt install "+name+"-server", run...)
	fails("apt install "+name+"-server", "planner", "size", "local", "--store", "headroom,"+name)
}

// testValkey partitions a cluster on the hosts. The controller cannot reach the servers itself.
func (l *sshLab) testValkey(t *testing.T) {
	name := l.installedStore(t)
	args := l.args("run", "valkey", "--store", name, "--duration", "14s", "--fault", "cut node1 @1s", "--fault", "heal node1 @13s", "--verbose")
	out, code := l.runOnController(t, "loadgen", append(args, quickFailover...)...)
	t.Log(out)
	checkExitCode(t, code, l.path("valkey"), auditFailed, generatorLimited) // the isolated primary loses its writes
	wantTexts(t, out, "a cluster of 3 shards", "the partition dropped")
	checkFailover(t, l.path("valkey"), name, 3)
}

// installedStore returns a store whose server is on the PATH of a login to the hosts, which is
// not the PATH of the test.
func (l *sshLab) installedStore(t *testing.T) string {
	for _, name := range installedStores(t) {
		path, err := l.commandOn("controller", "ssh", "-F", l.path("ssh_config"), "db1", "command -v "+name+"-server || true").Output()
		if err != nil {
			t.Fatalf("ssh db1: %v", err)
		}
		if len(path) > 0 {
			return name
		}
	}
	t.Skip("neither Valkey nor Redis is installed for all users")
	return ""
}

// newShardRig returns a rig for the installed store, with machines of 4 vCPUs and 16 GiB.
func newShardRig(t *testing.T) *verifyRig {
	name := installedStores(t)[0]
	version, _ := runCommand(t, time.Minute, name+"-server", "--version")
	_, version, _ = strings.Cut(version, " v=")
	r := newVerifyRig(t)
	r.model.Store, r.model.StoreVersion, r.model.UnmeasuredFields = name, strings.Fields(version)[0], []string{"failover_s"}
	r.model.BaseMemoryBytes, r.machineType.VCPU, r.machineType.RAMBytes = 12e6, 4, 16<<30
	return r
}

func TestVerifyConfirmsTheMemoryOfAValkeyPlan(t *testing.T) {
	testmark.Exhaustive(t)
	r := newShardRig(t)
	p := r.plan("a.records=40M", "a.key-bytes=24", "a.value-size=300B", "a.ttl=1d", "store.node-timeout=2s")
	if best := p.Best(); best.WhyNotFewer.Resource != "memory" || best.Sharding.Shards < 3 {
		t.Fatalf("the plan is not a memory-bound cluster: %+v, %+v", best.WhyNotFewer, best.Sharding)
	}
	card, check := r.verify(p, "memory", "--only", "redundancy")
	if check.Verdict != planfile.Confirmed || card.Outcome == planfile.Confirmed || len(card.UnconfirmedReasons) == 0 ||
		len(card.FailureTests) != 1 || card.FailureTests[0].Killed != 1 {
		t.Errorf("memory is %s and the plan is %s, want confirmed memory, a kill and an extrapolated capacity: %+v", check.Verdict, card.Outcome, card)
	}
	if e := card.CostComparisons[0].Error; e == nil || *e < -0.05 || *e > 0.05 {
		t.Errorf("the predicted memory per key is off by %s, want at most 5 %%", formatOptional(e))
	}

	// One shard does not fit on one of these machines.
	p.Best().Sharding.Shards = 1
	if _, check := r.verify(p, "memory"); check.Verdict != planfile.Refuted {
		t.Errorf("the same plan with one shard is %s: %s", check.Verdict, check.Text)
	}
}

func TestAccuracyVerifyRefutesAValkeyPlanWithTooFewShards(t *testing.T) {
	testmark.Exhaustive(t)
	r := newShardRig(t)
	r.machineType.BaselineBandwidth, r.machineType.PacketsPerSec = 1e12, 1e12
	r.model.ReadCPU = r.model.ReadCPU.Times(100) // 10 ns, so that one shard seems to suffice
	p := r.plan("a.reads=30M/s")
	if shards := p.Best().Sharding.Shards; shards != 1 {
		t.Fatalf("the plan has %d shards, want 1:\n%s", shards, p.Summary())
	}
	if _, check := r.verify(p, "cpu"); check.Verdict != planfile.Refuted {
		t.Errorf("one shard for 30 million reads per second is %s: %s", check.Verdict, check.Text)
	}
}
