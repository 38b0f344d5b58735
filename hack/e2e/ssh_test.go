package e2e

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/loadgen/result"
	"headroom/planner/model"
	"headroom/planner/planfile"
	"headroom/planner/size"
	"headroom/workloads/expect"
)

// labDir is the agents' directory below each home directory.
const labDir = `it's a "dir" $HOME`

const labInventory = `ssh-config: ssh_config
dir: 'it''s a "dir" $HOME'
nodes:
  - {host: db1, rack: a}
  - {host: db2, rack: b}
  - {host: db3, rack: c, address: 10.77.0.3}
generators: [load1, load2]
`

func TestHostsOverSSH(t *testing.T) {
	l := newSSHLab(t)
	l.write(t, "my hosts.yaml", labInventory)
	const numBasic = 3 // the cases of the first line; the others are exhaustive
	for i, s := range []struct {
		name string
		run  func(*testing.T)
	}{
		{"preflight", l.testPreflight}, {"faults", l.testFaults}, {"manual", l.testManual},
		{"cut", l.testIsolation}, {"valkey", l.testValkey},
		{"knee", l.testKnee}, {"overload", l.testOverload}, {"matrix", l.testMatrix}, {"keep", l.testKeep}, {"interrupt", l.testInterrupt},
		{"killed controller", l.testKilledController}, {"lost generator", l.testLostGenerator}, {"lost connection", l.testLostConnection},
	} {
		if !t.Run(s.name, func(t *testing.T) {
			if i >= numBasic {
				testmark.Exhaustive(t)
			}
			s.run(t)
			l.await(t, "the clean-up", 2*time.Minute, func() bool { return len(l.leftovers()) == 0 })
		}) {
			return // the hosts may not be clean
		}
	}
}

// args returns the command line of a light load.
func (l *sshLab) args(verb, out string, more ...string) []string {
	return expect.LastFlags(append([]string{verb, "ycsb-a", "--hosts", l.path("my hosts.yaml"), "--out", l.path(out),
		"--set", "records=1000", "--deadline", "10s", "--lanes", "1"}, more...))
}

// measure runs a command that may be limited by its generators on a busy machine, but must not fail otherwise.
func (l *sshLab) measure(t *testing.T, args ...string) string {
	t.Helper()
	out, code := l.runOnController(t, "loadgen", args...)
	t.Log(out)
	dir := args[slices.Index(args, "--out")+1]
	checkExitCode(t, code, dir, generatorLimited)
	checkSchemas(t, dir)
	return out
}

func readDocument(t *testing.T, path string, v any) {
	t.Helper()
	text, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(text, v)
	}
	if err != nil {
		t.Fatal(err)
	}
}

func wantTexts(t *testing.T, out string, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if !strings.Contains(out, text) {
			t.Errorf("the output lacks %q:\n%s", text, out)
		}
	}
}

func (l *sshLab) testPreflight(t *testing.T) {
	data := l.write(t, "data", "precious")
	file := l.write(t, "bad.yaml", strings.NewReplacer("rack: a", "rack: a, port: 2222", "rack: b", "rack: b, devices: ["+data+"]", "load2", "closed").Replace(labInventory))
	if out, err := l.commandOn("db3", "nft", "add table inet lab; add chain inet lab in { type filter hook input priority 0; }; add rule inet lab in udp dport 4300 drop").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	defer l.commandOn("db3", "nft", "delete table inet lab").Run()
	l.setMTU(t, "db2", 1200)
	defer l.setMTU(t, "db2", 1500)
	out, code := l.runOnController(t, "loadgen", "hosts", "check", file)
	wantTexts(t, out, "load1: the path to 10.77.0.2:4300 drops large UDP datagrams")
	wantTexts(t, out, "closed: no login", "db1: listen tcp 10.77.0.1:2222", "db2: device "+data, "load1: cannot reach 10.77.0.3:4300 over UDP")
	if text, _ := os.ReadFile(data); string(text) != "precious" {
		dataError(t, "the file holds %q", text)
	}
	if code != 1 || strings.Contains(out, "over TCP") {
		t.Errorf("exit code %d:\n%s", code, out)
	}
}

func (l *sshLab) testFaults(t *testing.T) {
	dir := l.path(`run's "out"`)
	out := l.measure(t, l.args("run", `run's "out"`, "--rate", "300/s", "--warmup", "1s", "--duration", "16s", "--device", "file", "--set", "device-size=128MiB",
		"--fault", "kill zone3 @2s", "--fault", "start node3 @6s", "--fault", "cut node1 @11s", "--fault", "heal node1 @15s", "--verbose")...)
	wantTexts(t, out, "CPU per host: db1 (node1)", "timestamped on the host", "the partition dropped")
	r, err := result.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	s := &r.Summary
	checkAuditClean(t, s.Audit)
	if len(s.MergedShards) != 2 || s.OfferedOpsPerSec < 250 || s.OfferedOpsPerSec > 350 || len(s.Faults) != 4 { // offered, not achieved
		t.Fatalf("%d shards offered %.0f/s with %d faults, want 2, about 300 and 4", len(s.MergedShards), s.OfferedOpsPerSec, len(s.Faults))
	}
	if f := s.Faults[0]; f.Node != "node3" || f.MaxResponseMS == nil || f.RedundancyRestoredSec == nil || strings.Contains(out, "dropped 0 packets") {
		t.Errorf("kill: %+v, want node3, a failover time and restored redundancy, and a partition that dropped packets", f)
	}
	var hosts result.Hosts
	readDocument(t, filepath.Join(dir, result.HostsFile), &hosts)
	if len(hosts.Hosts) != 5 ||
		slices.ContainsFunc(hosts.Hosts, func(h result.Host) bool { return h.CPUPct == nil || h.Hardware.Cores == 0 }) {
		t.Errorf("hosts.json: %+v, want the CPU and the hardware of 5 hosts", hosts)
	}
	if log, err := os.ReadFile(filepath.Join(dir, "nodes", "node3.log")); len(log) == 0 {
		t.Errorf("no log of node3: %v", err)
	}
	for _, args := range [][]string{{"verify", dir}, {"show", dir, "--out", l.path("report.html")}} {
		if out, code := runCommand(t, time.Minute, program("reports"), args...); code != 0 {
			t.Errorf("headroom-reports %s: exit code %d:\n%s", args[0], code, out)
		}
	}
}

// testManual runs the first commands of the manual.
func (l *sshLab) testManual(t *testing.T) {
	hosts := quote(l.path("my hosts.yaml"))
	if out, code := l.runOnController(t, "loadgen", argsOf(pageCommands(t, "loadgen/docs/hosts.md", "hosts check", "hosts.yaml", hosts))...); code != 0 {
		t.Fatalf("exit code %d:\n%s", code, out)
	}
	run := pageCommands(t, "loadgen/docs/hosts.md", "run ycsb-a", "hosts.yaml", hosts, "20k/s", "200/s", "@10s", "@1s")
	wantTexts(t, l.measure(t, append(argsOf(run), "--warmup", "0s", "--duration", "3s", "--set", "records=500", "--deadline", "10s", "--lanes", "1",
		"--out", l.path("manual"))...), "kill node3")
}

// testIsolation checks from another host that no packet of an isolated node arrives, even if a generator shares the
// node's host.
func (l *sshLab) testIsolation(t *testing.T) {
	nft := func(script string) string {
		out, err := l.commandOn("db2", "nft", script).CombinedOutput()
		if err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		return string(out)
	}
	defer l.write(t, "my hosts.yaml", labInventory)
	for generator, packets := range map[string]string{"load1": "th dport 4300", "db1": "udp dport 4300 @th,64,8 1"} { // all, or only heartbeats
		l.write(t, "my hosts.yaml", strings.Replace(labInventory, "load1, load2", generator, 1))
		l.disturb(t, "cut-"+generator, func(controller *os.Process) {
			wait(t, time.Second) // for packets in flight
			nft("add table inet lab; add chain inet lab in { type filter hook input priority 0; }; add rule inet lab in ip saddr 10.77.0.1 " + packets + " counter")
			wait(t, 2*time.Second)
			wantTexts(t, nft("list table inet lab"), "packets 0 ")
			nft("delete table inet lab")
			controller.Kill()
		})
	}
}

func (l *sshLab) testKnee(t *testing.T) {
	l.measure(t, l.args("knee", "knee", "--slo", "p50=5s", "--start", "200/s", "--max", "400/s", "--probe", "5s", "--confirm", "0s", "--hysteresis=false")...)
	var k result.Knee
	readDocument(t, l.path("knee/knee.json"), &k)
	if len(k.Probes) < 2 || k.KneeOpsPerSec == nil || *k.KneeOpsPerSec != 400 {
		t.Fatalf("knee: %+v, want several probes and the answer 400/s", k)
	}
	for _, p := range k.Probes {
		r, err := result.Open(l.path("knee/" + p.Dir))
		if err != nil || len(r.Summary.MergedShards) != 2 || p.Tests[0].Samples != r.Summary.All.Count {
			t.Errorf("probe %d does not count the operations of both generators (%v): %+v", p.N, err, p)
		}
	}
	checkAuditClean(t, k.Audit)
}

func (l *sshLab) testOverload(t *testing.T) {
	out, code := l.runOnController(t, "loadgen", l.args("overload", "overload", "--rate", "200/s", "--over", "200%", "--before", "5s", "--over-for", "5s", "--after", "5s", "--slo", "p99=10s")...)
	t.Log(out)
	checkExitCode(t, code, l.path("overload"), generatorLimited, result.RuleNoOverload) // the rate is far below the capacity
	checkSchemas(t, l.path("overload"))
	var doc result.Overload
	readDocument(t, l.path("overload/overload.json"), &doc)
	if doc.BaselineP99US == nil || doc.OverloadP99US == nil || doc.RecoverSec == nil {
		t.Errorf("overload: %+v, want the p99 before and during the overload, and a recovery", doc)
	}
}

func (l *sshLab) testMatrix(t *testing.T) {
	l.measure(t, "matrix", "--hosts", l.path("my hosts.yaml"), "--out", l.path("matrix"), "--workload", "ycsb-a", "--nodes", "2", "--replication-factor", "2",
		"--value-size", "100B", "--", "--rate", "200/s", "--warmup", "0s", "--duration", "2s", "--set", "records=500", "--set", "consistency=strong")
	var m result.Matrix
	readDocument(t, l.path("matrix/matrix.json"), &m)
	if len(m.Cells) != 1 || m.Cells[0].State != result.CellDone {
		t.Errorf("cells: %+v, want one that is done", m.Cells)
	}
}

// testKeep tests --keep: it checks each host's private key, and uses the kept cluster as a --target.
func (l *sshLab) testKeep(t *testing.T) {
	short := []string{"--rate", "200/s", "--warmup", "0s", "--duration", "2s"}
	wantTexts(t, l.measure(t, l.args("run", "kept", append(short, "--keep")...)...), "headroom-loadgen hosts clean '")
	var keys []string
	for name, want := range map[string]string{"db1": "node.key", "db3": "node.key", "load1": "client.key"} {
		found, _ := filepath.Glob(filepath.Join(l.path(name), labDir, "headroom-run-*", "*", "*.key"))
		if len(found) != 1 || filepath.Base(found[0]) != want {
			t.Fatalf("%s has the keys %q, want only %s", name, found, want)
		}
		key, _ := os.ReadFile(found[0])
		if slices.Contains(keys, string(key)) {
			t.Errorf("%s has the key of another host", name)
		}
		keys = append(keys, string(key))
		if name == "load1" {
			short = append(short, "--credentials", filepath.Dir(found[0]))
		}
	}
	l.measure(t, l.args("run", "target", append(short, "--target", "quic://10.77.0.1:4300")...)...)
	r, err := result.Open(l.path("target"))
	if err != nil || len(r.Summary.MergedShards) != 2 || len(r.Nodes) != 3 {
		t.Fatalf("the run on the kept cluster (%v) lacks 2 shards or 3 nodes", err)
	}
	checkAuditClean(t, r.Summary.Audit)
	if out, code := l.runOnController(t, "loadgen", "hosts", "clean", l.path("my hosts.yaml")); code != 0 || !strings.Contains(out, "removed: 5") {
		t.Errorf("hosts clean: exit code %d:\n%s", code, out)
	}
}

// disturb starts a long run, calls do while a node is paused and another is cut off, and
// returns the controller's output and exit code.
func (l *sshLab) disturb(t *testing.T, name string, do func(controller *os.Process)) (string, int) {
	args := l.args("run", name, "--rate", "50/s", "--warmup", "0s", "--duration", "10m", "--deadline", "1s", "--fault", "stop node2 @1s", "--fault", "cut node1 @1s")
	cmd := l.commandOn("controller", append([]string{program("loadgen")}, args...)...)
	output := l.start(t, cmd, name+".log")
	l.await(t, "the partition", 3*time.Minute, func() bool { return strings.Contains(output(), "cut node1") })
	if left := strings.Join(l.leftovers(), "\n"); !strings.Contains(left, "table inet headroom_run") || !strings.Contains(left, "--node-id 2") {
		t.Fatalf("the test does not see the firewall table or the nodes:\n%s", left)
	}
	do(cmd.Process)
	l.await(t, "the clean-up", 2*time.Minute, func() bool { return len(l.leftovers()) == 0 })
	l.await(t, "the end of the controller and its ssh clients", 2*time.Minute, func() bool { return len(l.processes("controller")) == 0 })
	cmd.Wait()
	return output(), cmd.ProcessState.ExitCode()
}

func (l *sshLab) testInterrupt(t *testing.T) {
	out, _ := l.disturb(t, "interrupted", func(p *os.Process) { p.Signal(os.Interrupt) })
	if r, err := result.Open(l.path("interrupted")); err != nil || !r.Summary.Interrupted || len(r.Summary.MergedShards) != 2 {
		t.Errorf("want a merged run that is marked as interrupted (%v):\n%s", err, out)
	}
}

func (l *sshLab) testKilledController(t *testing.T) {
	l.disturb(t, "killed", func(p *os.Process) { p.Kill() })
}

func (l *sshLab) testLostGenerator(t *testing.T) {
	out, code := l.disturb(t, "lost-generator", func(*os.Process) {
		for pid, line := range l.processes("load2") {
			if strings.HasSuffix(line, " agent ") {
				syscall.Kill(pid, syscall.SIGTERM)
			}
		}
	})
	wantTexts(t, out, "the run is invalid: lost the connection to load2")
	if code != 1 {
		t.Errorf("exit code %d, want 1", code)
	}
}

func (l *sshLab) testLostConnection(t *testing.T) {
	defer l.ip(t, "jump", "link set wan up")
	out, code := l.disturb(t, "lost-connection", func(*os.Process) { l.ip(t, "jump", "link set wan down") })
	wantTexts(t, out, "the run is invalid: lost the connection")
	if code != 1 {
		t.Errorf("exit code %d, want 1", code)
	}
}

func TestVerifyOverSSH(t *testing.T) {
	testmark.Exhaustive(t)
	l := newSSHLab(t)
	needs := l.write(t, "needs.yaml", strings.NewReplacer("dram", "flash", "600/s", "300k/s").Replace(labRequirements))
	if out, code := runCommand(t, time.Minute, program("planner"), "plan", needs, "--set", "catalog.types=i4i.large", "--out", l.path("plan.json")); code != 0 {
		t.Fatal(out)
	}
	text, code := l.runOnController(t, "planner", "verify", l.path("plan.json"), "--quick", "--hosts", l.write(t, "hosts.yaml", labInventory), "--device", "file",
		"--only", "device_bytes,redundancy", "--rate", "300/s", "--out", l.path("verify"))
	t.Log(text)
	if code != 0 {
		t.Fatalf("exit code %d", code)
	}
	p, err := planfile.Read(l.path("plan.json"))
	if err != nil || p.Verification == nil || len(p.Verification.FailureTests) == 0 {
		t.Fatalf("the plan has no failure test: %v", err)
	}
	checkSurvival(t, p.Verification, p.Verification.FailureTests[len(p.Verification.FailureTests)-1].Run)
	wantTexts(t, strings.Join(strings.Fields(text), " "), "only 3 of the", "for lack of hosts", "device bytes per record")
}

func TestSizeOverSSH(t *testing.T) {
	testmark.Exhaustive(t)
	l := newSSHLab(t)
	needs, device := l.write(t, "needs.yaml", labRequirements), l.path("db1/my device") // all hosts share the file system
	if err := errors.Join(os.Mkdir(device, 0o700), os.Chmod(device, 0o777)); err != nil {
		t.Fatal(err)
	}
	line := pageCommands(t, "loadgen/docs/hosts.md", " size ", "needs.yaml", quote(needs), "hosts.yaml", quote(l.write(t, "hosts.yaml", labInventory)))
	text, code := l.runOnController(t, "planner", append(argsOf(line), "--quick", "--device", "dram,file:"+device, "--price", "0.1", "--out", l.path("size"))...)
	t.Log(text)
	if code != 0 {
		t.Fatalf("exit code %d", code)
	}
	p, err := planfile.Read(l.path("size/" + planfile.PlanFile))
	if err != nil {
		t.Fatal(err)
	}
	if v := p.Verification; v == nil || len(v.FailureTests) == 0 || v.FailureTests[0].Killed == 0 || !strings.Contains(v.Text, "planned servers") {
		t.Errorf("the verification has no kill, or does not state its scale: %+v", v)
	}
	m, err := model.Load(l.path("size/" + planfile.ModelFile))
	if err != nil || len(m.Devices) != 1 {
		t.Errorf("the model lacks the hosts' device: %+v, %v", m, err)
	}
	if _, err := os.Stat(l.path("size/" + size.ReportFile)); err != nil || len(l.leftovers()) > 0 {
		t.Errorf("report: %v; left on the hosts: %v", err, l.leftovers())
	}
}

const labRequirements = `version: 1
name: lab
namespaces:
  - {name: lab, storage: dram, records: 100k, value-size: 2KiB, reads: 600/s, updates: 300/s}
redundancy: {replication-factor: 2, fail-nodes: 1}
`
