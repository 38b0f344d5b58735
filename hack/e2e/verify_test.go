package e2e

import (
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/loadgen/result"
	"headroom/planner/analysis"
	"headroom/planner/catalog"
	"headroom/planner/fit"
	"headroom/planner/model"
	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
)

// verifyRig plans for one small machine type and verifies the plans with the real command.
type verifyRig struct {
	*testing.T
	dir         string
	planner     string // the program, which starts the node that lies beside it
	model       *model.Model
	machineType catalog.MachineType
	runs        int
}

// newVerifyRig returns a rig whose model has exact costs. They are so low that only an input which a
// test sets can limit a plan.
func newVerifyRig(t *testing.T) *verifyRig {
	m := model.Priors()
	for _, n := range m.UncertainInputs() {
		*n.Value = model.Exact(n.Value.P50)
	}
	tiny := model.Exact(1e-4)
	m.IsDefaultEstimate, m.Name, m.Host.Type = false, "test", "small"
	for _, cost := range append(m.CPUCosts(), &m.MigrateCPU) {
		*cost = tiny
	}
	types, err := catalog.Load([]string{"aws"})
	if err != nil {
		t.Fatal(err)
	}
	kind := types[slices.IndexFunc(types, func(t catalog.MachineType) bool { return t.Name == "i4i.xlarge" })]
	kind.Name, kind.VCPU, kind.RAMBytes, kind.BaselineBandwidth = "small", 1, 64<<30, 1e11
	return &verifyRig{T: t, dir: scratchDir(t), planner: program("planner"), model: m, machineType: kind}
}

// plan plans a million records of 100 bytes in memory, with changes as --set takes them.
func (r *verifyRig) plan(sets ...string) *planfile.Plan {
	r.Helper()
	file := filepath.Join(r.dir, "needs.yaml")
	if err := os.WriteFile(file, []byte("version: 1\nnamespaces:\n  - {name: a, records: 1M, value-size: 100B, reads: 100/s}\n"), 0o644); err != nil {
		r.Fatal(err)
	}
	needs, err := requirements.Load(file)
	if err == nil {
		err = needs.Set(sets...)
	}
	if err != nil {
		r.Fatal(err)
	}
	p, err := analysis.MakePlan(r.Context(), plan.Input{Requirements: needs, Model: r.model, Types: []catalog.MachineType{r.machineType}})
	if err != nil || p.Best() == nil {
		r.Fatalf("%v: no plan: %v %+v", sets, err, p)
	}
	return p
}

// verify returns the result for one resource, and checks that the exit code agrees with it.
func (r *verifyRig) verify(p *planfile.Plan, resource string, flags ...string) (*planfile.Verification, planfile.Check) {
	r.Helper()
	r.runs++
	name := filepath.Join(r.dir, fmt.Sprint("plan", r.runs))
	if err := p.Write(name + ".json"); err != nil {
		r.Fatal(err)
	}
	out, code := runCommand(r.T, 5*time.Minute, r.planner, append([]string{"verify", name + ".json", "--quick", "--only", resource, "--out", name}, flags...)...)
	p, err := planfile.Read(name + ".json")
	if err != nil || p.Verification == nil {
		r.Fatalf("exit code %d, %v:\n%s", code, err, out)
	}
	checkSchemas(r.T, name)
	card := p.Verification
	check := card.Checks[slices.IndexFunc(card.Checks, func(c planfile.Check) bool { return c.Resource == resource })]
	r.Logf("%d nodes, exit code %d, %s: %s", p.Best().Nodes, code, check.Verdict, check.Text)
	if want := map[bool]int{true: 3}[check.Verdict == planfile.Refuted]; code != want {
		r.Fatalf("exit code %d, want %d:\n%s", code, want, out)
	}
	return card, check
}

// measure returns the named value as measured by a verification. Tests use it instead of fitting a model.
func (r *verifyRig) measure(p *planfile.Plan, resource, name string) float64 {
	r.Helper()
	card, check := r.verify(p, resource)
	if resource == "rebuild" || resource == "failover" {
		r.skipIfBusy(check.Runs[0])
	}
	i := slices.IndexFunc(card.CostComparisons, func(c planfile.CostComparison) bool { return c.Name == name && c.Measured != nil })
	if i < 0 {
		r.Fatalf("%s was not measured: %+v", name, card.CostComparisons)
	}
	return *card.CostComparisons[i].Measured
}

// bestSecond returns the lowest p99 of an operation in any second of the latency test, in us.
func (r *verifyRig) bestSecond(p *planfile.Plan, op string) float64 {
	r.Helper()
	_, check := r.verify(p, "latency")
	r.skipIfBusy(check.Runs[0])
	run, err := result.Open(check.Runs[0])
	if err != nil {
		r.Fatal(err)
	}
	best := math.Inf(1)
	for _, row := range run.Series {
		if row.Op == op && row.TSec >= 0 && float64(row.TSec+1) <= run.Summary.DurationSec && row.ServiceP99US < best {
			best = row.ServiceP99US
		}
	}
	return best
}

// skipIfBusy skips the test if the run in dir overloaded the machine, so that its timings cannot serve as
// ground truth.
func (r *verifyRig) skipIfBusy(dir string) {
	r.Helper()
	run, err := result.Open(dir)
	if err != nil {
		r.Fatal(err)
	}
	if !slices.ContainsFunc(run.Generator, func(g result.GeneratorSample) bool { return g.HostCPUPct < 60 }) {
		r.Skip("the machine is too busy to measure a timing")
	}
}

// checkPasses checks that verification does not refute a plan made from an accurate model.
func (r *verifyRig) checkPasses(p *planfile.Plan, resource string, flags ...string) {
	r.Helper()
	switch _, c := r.verify(p, resource, flags...); c.Verdict {
	case planfile.Refuted:
		r.Errorf("the true model was refuted: %s", c.Text)
	case planfile.NotChecked:
		undecided(r.T, "the true model passes", "%s", c.Text)
	}
}

var busyMachine = regexp.MustCompile("other programs used|disturbed the run|shared a machine|shared a core|failed before the fault|ended before the rebuild")

// checkRefutes checks that verification refutes a plan made from a wrong model. It skips the test if a busy
// machine makes a timing inconclusive.
func (r *verifyRig) checkRefutes(p *planfile.Plan, resource string, flags ...string) {
	r.Helper()
	switch _, c := r.verify(p, resource, flags...); {
	case c.Verdict == planfile.NotChecked && busyMachine.MatchString(c.Text):
		r.Skip("the machine is too busy to refute a timing")
	case c.Verdict != planfile.Refuted:
		r.Errorf("a model that is three times too favourable is %s: %s", c.Verdict, c.Text)
	}
}

// withInputDividedByThree divides a model input by three while f runs, which makes the model too optimistic.
func withInputDividedByThree(input *model.Estimate, f func()) {
	was := *input
	*input = was.Times(1.0 / 3)
	defer func() { *input = was }()
	f()
}

const cpuPerOperation = "CPU time per operation"

// cpuLoad returns a rate that keeps about twelve cores at their limit, given the CPU time in us.
func cpuLoad(key string, us float64) string { return fmt.Sprintf("a.%s=%.0f/s", key, 12*0.6/us*1e6) }

var singleReplica = []string{"redundancy.replication-factor=1", "redundancy.fail-nodes=0"}

func TestAccuracyVerifyRefutesAFalseReadCost(t *testing.T) {
	testmark.Exhaustive(t)
	r := newVerifyRig(t)
	us := r.measure(r.plan(append(singleReplica, "a.reads=50M/s")...), "cpu", cpuPerOperation)
	r.model.ReadCPU = model.Exact(us)
	needs := append(singleReplica, cpuLoad("reads", us))
	r.checkPasses(r.plan(needs...), "cpu")
	withInputDividedByThree(&r.model.ReadCPU, func() { r.checkRefutes(r.plan(needs...), "cpu") })
	r.model.Host.Type = "another"
	withInputDividedByThree(&r.model.CPUScalingError, func() { r.checkRefutes(r.plan(needs...), "cpu") })
}

func TestAccuracyVerifyRefutesFalseWriteAndReplicaCosts(t *testing.T) {
	testmark.Exhaustive(t)
	r := newVerifyRig(t)
	const flood, threeCopies = "a.writes=50M/s", "redundancy.replication-factor=3"
	alone := r.measure(r.plan(append(singleReplica, flood)...), "cpu", cpuPerOperation)
	replicated := r.measure(r.plan(threeCopies, flood), "cpu", cpuPerOperation)
	tiny := r.model.WriteCPU
	r.model.WriteCPU = model.Exact(alone)
	withInputDividedByThree(&r.model.WriteCPU, func() { r.checkRefutes(r.plan(append(singleReplica, cpuLoad("writes", alone))...), "cpu") })
	// The replicas get the whole cost, so that the false model is three times too favourable in total.
	r.model.WriteCPU, r.model.ReplicaCPU = tiny, model.Exact(replicated/2)
	withInputDividedByThree(&r.model.ReplicaCPU, func() { r.checkRefutes(r.plan(threeCopies, cpuLoad("writes", replicated/3)), "cpu") })
}

func TestAccuracyVerifyRefutesAFalseCostPerKiB(t *testing.T) {
	testmark.Exhaustive(t)
	r := newVerifyRig(t)
	large := append(singleReplica, "a.value-size=64KiB", "a.records=100k")
	us := r.measure(r.plan(append(large, "a.reads=500k/s")...), "cpu", cpuPerOperation)
	r.model.PerKiBCPU = model.Exact(us / 64)
	withInputDividedByThree(&r.model.PerKiBCPU, func() { r.checkRefutes(r.plan(append(large, cpuLoad("reads", us))...), "cpu") })
}

// The counts of bytes do not depend on the machine's speed.
func TestVerifyChecksTheBytesBetweenZones(t *testing.T) {
	r := newVerifyRig(t)
	zones := []string{"redundancy.zones=3", "redundancy.replication-factor=2", "a.records=10k", "a.reads=900/s"}
	r.checkPasses(r.plan(append(zones, "a.value-size=16KiB", "a.bins=16", "a.writes=20/s", "a.updates=200/s")...), "traffic")

	r.model.MessageOverheadBytes = model.Exact(1)
	r.checkRefutes(r.plan(append(zones, "a.value-size=40B")...), "traffic")
}

func TestAccuracyVerifyRefutesFalseRequestBytes(t *testing.T) {
	testmark.Exhaustive(t)
	r := newVerifyRig(t)
	needs := append(singleReplica, "a.value-size=40B", "a.reads=20k/s")
	r.machineType.BaselineBandwidth = 300e3
	r.model.MessageOverheadBytes = model.Exact(r.measure(r.plan(needs...), "network", "network traffic per operation") - 45)
	r.checkPasses(r.plan(needs...), "network")
	withInputDividedByThree(&r.model.MessageOverheadBytes, func() { r.checkRefutes(r.plan(needs...), "network") })
}

func TestAccuracyVerifyRefutesAFalseEmptyNodeSize(t *testing.T) {
	testmark.Exhaustive(t)
	r := newVerifyRig(t)
	needs := []string{"limits.memory-reserve=0"}
	r.model.BaseMemoryBytes = 1e6 * r.measure(r.plan(), "memory", "the resident size of an empty node")
	r.machineType.RAMBytes = 70e6
	r.checkPasses(r.plan(needs...), "memory")
	r.model.BaseMemoryBytes /= 3
	r.checkRefutes(r.plan(needs...), "memory")
}

func TestAccuracyVerifyRefutesAFalseRebuildRate(t *testing.T) {
	testmark.Exhaustive(t)
	r := newVerifyRig(t)
	// With these costs the plan's migrate-rate is out of reach, so the test measures the capacity.
	r.model.MigrateRecordsPerSec, r.model.MigrateBytesPerSec, r.model.MigrateCPU = model.Exact(1e12), model.Exact(1e12), model.Exact(0.01)
	records := r.measure(r.plan(), "rebuild", "rebuild rate per node")
	needs := []string{fmt.Sprintf("a.records=%.0f", 1000*records), "targets.rebuild=30s"}
	fast, bytes := model.Exact(1e12), 105*records
	r.model.MigrateRecordsPerSec, r.model.MigrateBytesPerSec = model.Exact(records), fast
	r.checkPasses(r.plan(needs...), "rebuild")
	r.model.MigrateRecordsPerSec = model.Exact(3 * records)
	r.checkRefutes(r.plan(needs...), "rebuild")
	r.model.MigrateRecordsPerSec, r.model.MigrateBytesPerSec = fast, model.Exact(3*bytes)
	r.checkRefutes(r.plan(needs...), "rebuild")
}

func TestAccuracyVerifyRefutesAFalseMigrationCost(t *testing.T) {
	testmark.Exhaustive(t)
	r := newVerifyRig(t)
	r.model.MigrateRecordsPerSec = model.Exact(1e7)
	needs := []string{"a.records=1G", "targets.rebuild=30s"}
	r.model.MigrateBytesPerSec = model.Exact(1e12)
	measure := func() float64 { return r.measure(r.plan(needs...), "cpu", "CPU time per migrated record") }
	us := min(measure(), measure())

	// Single migrations differ by a factor of two. A third of the samples may therefore lie within the error of a later
	// one, which leaves the plan undecided. It must not pass.
	r.model.MigrateCPU = model.Exact(us / 3)
	if _, c := r.verify(r.plan(needs...), "cpu"); c.Verdict != planfile.Refuted && c.Verdict != planfile.NotChecked {
		r.Errorf("a model that is three times too favourable is %s: %s", c.Verdict, c.Text)
	}

	// This cost is three times too low even for the fastest migration.
	r.model.MigrateCPU = model.Exact(us / 2)
	withInputDividedByThree(&r.model.MigrateCPU, func() { r.checkRefutes(r.plan(needs...), "cpu") })
}

func TestAccuracyVerifyRefutesAFalseFailoverTime(t *testing.T) {
	testmark.Exhaustive(t)
	r := newVerifyRig(t)
	// Failovers take 100 to 200 ms. A third of a slow one could be within the tolerance of a fast one.
	r.model.Failover = model.Exact(min(r.measure(r.plan(), "failover", "failover time"), 100) / 1e3)
	withInputDividedByThree(&r.model.Failover, func() {
		const down = "redundancy.node-downtime=1s"
		allowed := 1.05 * *r.plan(down).Best().DowntimeSecPerYear
		r.checkRefutes(r.plan(down, fmt.Sprintf("targets.unavailable-per-year=%.0fus", allowed*1e6)), "failover")
	})
}

func TestAccuracyVerifyRefutesAFalseLatency(t *testing.T) {
	testmark.Exhaustive(t)
	r := newVerifyRig(t)
	for op, load := range map[string]string{"read": "a.reads=3k/s", "write": "a.writes=3k/s"} {
		r.model.IdleReadLatency, r.model.IdleWriteLatency = model.Dist{}, model.Dist{}
		us := math.Inf(1)
		for range 2 { // one run on a slow machine would make the false model a nearly true one
			us = min(us, r.bestSecond(r.plan(load, "targets."+op+"-p99=1us"), map[string]string{"read": "get", "write": "put"}[op]))
		}
		r.model.IdleReadLatency = model.Lognormal(us/3/model.Lognormal(1, 0.3).Quantile(0.99), 0.3)
		r.model.IdleWriteLatency = r.model.IdleReadLatency
		r.checkRefutes(r.plan(load, fmt.Sprintf("targets.%s-p99=%.0fus", op, 1.1*us/3)), "latency")
	}
}

// withDevice adds a built-in device profile to the model, as fit --device does, after applying change to it.
func (r *verifyRig) withDevice(name string, change func(*model.Device)) {
	r.Helper()
	m, _, err := fit.FitModel(fit.Config{Devices: []string{name}})
	if err != nil {
		r.Fatal(err)
	}
	d := m.Devices[name]
	change(&d)
	d.Channels *= 3 // a model must not contradict itself
	r.model.Devices = map[string]model.Device{name: d}
	r.model.FlashReadCPU = 1e-4
	k := &r.machineType // a plan uses the lower of the catalog's limits and the profile's
	k.ReadIOPS, k.WriteIOPS, k.ReadBytesPerSec, k.WriteBytesPerSec = d.ReadIOPS, d.WriteIOPS, d.ReadBytesPerSec, d.WriteBytesPerSec
}

func TestAccuracyVerifyRefutesFalseDeviceReadLimits(t *testing.T) {
	testmark.Exhaustive(t)
	r := newVerifyRig(t)
	small, large := []string{"a.storage=flash", "a.reads=500k/s"}, []string{"a.storage=flash", "a.value-size=64KiB", "a.reads=60k/s"}
	r.withDevice("sata-ssd", func(*model.Device) {})
	r.checkPasses(r.plan(append(small, "a.writes=50k/s")...), "device_io")
	r.withDevice("sata-ssd", func(d *model.Device) { d.ReadIOPS, d.ReadBytesPerSec = 3*d.ReadIOPS, 3*d.ReadBytesPerSec })
	r.checkRefutes(r.plan(small...), "device_io")
	r.withDevice("sata-ssd", func(d *model.Device) { d.ReadBytesPerSec *= 3 })
	r.checkRefutes(r.plan(large...), "device_io")
}

func TestAccuracyVerifyRefutesFalseDeviceWriteLimits(t *testing.T) {
	testmark.Exhaustive(t)
	r := newVerifyRig(t)
	needs := []string{"a.storage=flash", "a.value-size=16KiB", "a.reads=0/s", "a.writes=60k/s"}
	r.withDevice("sata-ssd", func(d *model.Device) { d.WriteBytesPerSec *= 3 })
	r.checkRefutes(r.plan(needs...), "device_io")
}

// A node of release 0.10 repeats a replica write after 50 ms, and has no flow control. Near the default limit of utilization,
// the loss of a server makes it collapse.
func TestAccuracyVerifyRefutesNodesThatCollapse(t *testing.T) {
	testmark.Exhaustive(t)
	r := newVerifyRig(t)
	r.model.WriteCPU = model.Exact(10)
	p := r.plan("a.value-size=1KiB", "a.writes=2M/s", "a.memory-only=true", "redundancy.mode=ap")

	// That release has no other mode than memory-only, and so lacks the flag.
	faulty := newVerifyRig(t)
	faulty.planner = filepath.Join(faulty.dir, "headroom-planner")
	script := "#!/bin/bash\nfor a; do shift; [[ $a = --memory-only* ]] || set -- \"$@\" \"$a\"; done\nexec '" +
		releasedProgram(t, "bd8676bf7ff53f7a9acd0fbacec6da478d10759a", "node") + "' \"$@\"\n"
	planner, err := os.ReadFile(r.planner)
	err = errors.Join(err, os.WriteFile(faulty.planner, planner, 0o755),
		os.WriteFile(filepath.Join(faulty.dir, "headroom-node"), []byte(script), 0o755))
	if err != nil {
		t.Fatal(err)
	}

	refutations := 0
	for range 3 {
		r.checkPasses(p, "redundancy")
		if _, c := faulty.verify(p, "redundancy"); c.Verdict == planfile.Refuted {
			refutations++
		}
	}
	if refutations < 2 {
		t.Errorf("%d of 3 verifications refuted the faulty node, want at least 2", refutations)
	}
}

func TestVerifyKillsAWholeRack(t *testing.T) {
	testmark.Exhaustive(t)
	r := newVerifyRig(t)
	r.model.ReadCPU = model.Exact(10)
	needs := []string{"a.reads=200k/s", "redundancy.racks=3", "redundancy.fail-racks=1"}
	for _, mode := range []string{"ap", "sc"} {
		// The long phase leaves some undisturbed seconds on a busy machine.
		card, _ := r.verify(r.plan(append(needs, "redundancy.mode="+mode)...), "redundancy", "--rate", "1k/s", "--phase", "12s")
		trial := card.FailureTests[len(card.FailureTests)-1]
		if trial.Nodes != 6 || trial.Killed != 2 || trial.Racks != 1 {
			t.Errorf("%s: %+v, want the loss of one rack with 2 of 6 nodes", mode, trial)
		}
		run := checkSurvival(t, card, trial.Run)
		// Without a failover, a third of the requests would fail at their deadline, from 2 s after the failure on.
		recovered := false
		for second := int(run.Summary.Faults[0].AtSec) + 3; second < int(run.Summary.DurationSec); second++ {
			ok, failed := countOperations(run, second, second+1)
			recovered = recovered || ok >= 100 && failed <= ok/20
		}
		if !recovered {
			t.Errorf("%s: no second after the failover had at least 95 %% successful operations: %s", mode, trial.Reason)
		}
	}
	// With one replica, the loss of a rack loses data, whatever the plan says and however busy the machine is.
	p := r.plan(needs...)
	p.Best().Copies = 1
	if _, c := r.verify(p, "redundancy", "--rate", "1k/s"); c.Verdict != planfile.Refuted {
		t.Errorf("the loss of a rack with the only replica is %s: %s", c.Verdict, c.Text)
	}
}

// checkSurvival checks the run folder of a verification's last failure test, and returns the run. The
// nodes were killed, the others served requests and restored redundancy, and every write could be read
// back. The verdict may be inconclusive only if requests failed on a busy machine.
func checkSurvival(t *testing.T, card *planfile.Verification, dir string) *result.Run {
	t.Helper()
	run, err := result.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	trial, faults := card.FailureTests[len(card.FailureTests)-1], run.Summary.Faults
	if len(faults) == 0 || len(faults) != trial.Killed {
		t.Fatalf("faults %+v, want the kills of %+v", faults, trial)
	}
	for _, f := range faults {
		if f.Action != "stop" || f.RedundancyRestoredSec == nil {
			t.Errorf("fault %+v, want a stop and restored redundancy", f)
		}
	}

	// The read-back shows that the survivors serve every key. On a starved machine, the failover may outlast the load.
	checkAuditClean(t, run.Summary.Audit)
	const failoverEndSec = 5 // verify stops the nodes at 2 s, and allows 3 s for the failover
	ok, failed := countOperations(run, failoverEndSec, math.MaxInt)
	if ok == 0 {
		missedTarget(t, "no operation succeeded after the failover, and %d failed: %s", failed, trial.Reason)
	}
	c := card.Checks[slices.IndexFunc(card.Checks, func(c planfile.Check) bool { return c.Resource == "redundancy" })]
	held := trial.Passed && (c.Verdict == planfile.Confirmed || c.Verdict == planfile.Consistent)
	excused := c.Verdict == planfile.NotChecked && busyMachine.MatchString(c.Text)
	if served := ok > 0 && 1000*failed <= ok+failed; served && !held || !served && !excused { // verify requires 99.9 %
		t.Errorf("%d operations succeeded and %d failed after the failover, but redundancy is %s: %s", ok, failed, c.Verdict, c.Text)
	} else if !served {
		undecided(t, "the survivors serve", "%s", c.Text)
	}
	return run
}

// countOperations counts the operations that ended in the seconds [from, to). An operation in doubt
// counts as failed.
func countOperations(run *result.Run, from, to int) (ok, failed int64) {
	for _, row := range run.Series {
		if from <= row.TSec && row.TSec < to {
			ok, failed = ok+row.OK, failed+row.Failed+row.InDoubt
		}
	}
	return ok, failed
}
