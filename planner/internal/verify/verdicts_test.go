package verify

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"

	"headroom/hack/testmark"
	"headroom/loadgen/result"
	"headroom/planner/explain"
	"headroom/planner/fit"
	"headroom/planner/internal/rig"
	"headroom/planner/model"
	"headroom/planner/planfile"
	"headroom/workloads"
)

// singleReplicaSettings returns the settings of a cluster without replicas, and more.
func singleReplicaSettings(more ...string) []string {
	return append([]string{"redundancy.replication-factor=1", "redundancy.fail-nodes=0"}, more...)
}

// cpuLoad returns a rate that keeps about 24 cores at their limit, given the CPU time in us.
func cpuLoad(key string, us float64) string { return fmt.Sprintf("a.%s=%.0f/s", key, 24*0.6/us*1e6) }

func wantText(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("%q is missing from: %s", part, text)
		}
	}
}

// sameCostAtAnyLoad makes the run at the planned load as cheap as the one at saturation, like the
// replay's model.
func sameCostAtAnyLoad(us float64) func(string, *rig.Run) {
	return func(name string, m *rig.Run) {
		by := us / 1e6 / m.CounterPerOp(func(s *result.NodeSample) float64 { return s.CPUSec })
		for _, samples := range m.Nodes {
			for i := range samples {
				samples[i].CPUSec *= by
			}
		}
	}
}

func TestAFalseReadCostIsRefuted(t *testing.T) {
	r := newReplay(t, "reads")
	us := r.measure(r.plan(singleReplicaSettings("a.reads=50M/s")...), resourceCPU, cpuFindingName)
	r.model.ReadCPU, r.change = model.Exact(us), sameCostAtAnyLoad(us)
	needs := singleReplicaSettings(cpuLoad("reads", us))
	if _, c := r.verify(r.plan(needs...), resourceCPU); c.Verdict == planfile.Refuted ||
		c.Verdict == planfile.NotChecked || r.raised != nil {
		t.Errorf("the true model is %s: %s", c.Verdict, c.Text)
	}
	withInputDividedByThree(&r.model.ReadCPU, func() { r.checkRefutes(resourceCPU, needs...) })
	r.model.Host.Type = "another"
	r.machineType.StatedVCPUSpeed = 3 // the tests run on the measured machine, so a faster planned type is no error
	if _, c := r.verify(r.plan(needs...), resourceCPU); c.Verdict == planfile.Refuted || r.raised != nil {
		t.Errorf("a faster planned type raised the cost or is %s: %s", c.Verdict, c.Text)
	}
	r.model.Host.CPU, r.machineType.StatedVCPUSpeed = "another processor", 0
	withInputDividedByThree(&r.model.CPUScalingError, func() { r.checkRefutes(resourceCPU, needs...) })

	r.model.ReadCPU, r.others = model.Exact(us/1.8), 0.5
	r.wantVerdict(planfile.NotChecked, r.plan(needs...), resourceCPU)
	if r.raised != nil {
		t.Error("a disturbed run raised a cost")
	}
}

func TestFalseWriteAndReplicaCostsAreRefuted(t *testing.T) {
	testmark.Slow(t)
	r := newReplay(t, "writes")
	r.modes = []string{"redundancy.mode=ap", "a.memory-only=true"} // as in the recorded runs
	const flood, threeCopies, noReads = "a.writes=50M/s", "redundancy.replication-factor=3", "a.reads=0/s"
	alone := r.measure(r.plan(singleReplicaSettings(flood, noReads)...), resourceCPU, cpuFindingName)
	r.model.WriteCPU, r.change = model.Exact(alone), sameCostAtAnyLoad(alone)
	withInputDividedByThree(&r.model.WriteCPU, func() {
		r.checkRefutes(resourceCPU, singleReplicaSettings(cpuLoad("writes", alone), noReads)...)
	})

	r.scenario, r.change, r.model.WriteCPU = "replicas", nil, model.Exact(1e-4)
	replicated := r.measure(r.plan(threeCopies, flood, noReads), resourceCPU, cpuFindingName)
	r.model.ReplicaCPU, r.change = model.Exact(replicated/2), sameCostAtAnyLoad(replicated)
	withInputDividedByThree(&r.model.ReplicaCPU, func() { r.checkRefutes(resourceCPU, threeCopies, cpuLoad("writes", replicated), noReads) })
}

func TestAFalseCostPerKiBIsRefuted(t *testing.T) {
	r := newReplay(t, "large")
	const size, records = "a.value-size=64KiB", "a.records=100k"
	us := r.measure(r.plan(singleReplicaSettings(size, records, "a.reads=500k/s")...), resourceCPU, cpuFindingName)
	r.model.PerKiBCPU, r.change = model.Exact(us/64), sameCostAtAnyLoad(us)
	withInputDividedByThree(&r.model.PerKiBCPU, func() {
		r.checkRefutes(resourceCPU, singleReplicaSettings(size, records, cpuLoad("reads", us))...)
	})
}

func TestARateIsConfirmedOnlyOnThePlannedMachineAtThePlannedLoad(t *testing.T) {
	r := newReplay(t, "light")
	light := singleReplicaSettings("a.reads=2k/s")
	r.model.ReadCPU = model.Exact(r.measure(r.plan(light...), resourceCPU, cpuFindingName))
	f := func(p *planfile.Plan, outcome planfile.Verdict, says ...string) {
		t.Helper()
		p.Best().WhyNotFewer.State, p.Best().WhyNotFewer.Resource = "healthy", "cpu"
		result, c := r.verify(p, resourceCPU)
		if result.Outcome != outcome || c.Verdict != outcome || (len(result.UnconfirmedReasons) == 0) != (outcome == planfile.Confirmed) {
			t.Errorf("CPU is %s and the plan is %s, want %s: %s", c.Verdict, result.Outcome, outcome, result.Text)
		}
		wantText(t, result.Text+c.Text, says...)
	}
	f(r.plan(light...), planfile.Confirmed, "Confirmed: CPU time per operation", "for the planned 1000")
	f(r.plan(singleReplicaSettings("a.reads=3k/s")...), planfile.Consistent, "extrapolated: the CPU test reached 6", "% of the planned load per core")
	r.model.Host.CPU = "another processor"
	f(r.plan(light...), planfile.Consistent, "extrapolated: the tests ran on 2 cores of test processor", "Confirmed: CPU time per operation under")
	r.model.Host.CPU, r.machineType.VCPU, r.machineType.Cores = recordedCPU, 4, 4
	f(r.plan(singleReplicaSettings("a.reads=4k/s")...), planfile.Consistent, "not on the planned small with 4 cores")
	r.model.Host.Type, r.machineType.VCPU, r.machineType.Cores = "another", 2, 2
	p := r.plan(light...)
	f(p, planfile.Consistent, "not on small")

	v := newTestVerifier(t, Config{Plan: p})
	if got := v.machineDifference(rig.Machine{Type: "small", Cores: 2}); got != "" {
		t.Errorf("hosts of the planned type differ from it: %s", got)
	}
}

func TestAHigherCostWithinTheLimitIsReportedAndRaised(t *testing.T) {
	r := newReplay(t, "light")
	us := r.measure(r.plan(singleReplicaSettings("a.reads=2k/s")...), resourceCPU, cpuFindingName)
	r.model.ReadCPU = model.Exact(us / 7)
	result, _ := r.verify(r.plan(singleReplicaSettings("a.reads=2k/s")...), resourceCPU)
	wantText(t, result.Text, "Worse than planned: CPU time per operation of", "operations/s (planned:")
	if len(result.Confirmed) > 0 {
		t.Errorf("confirmed: %v", result.Confirmed)
	}
	if r.raised == nil || math.Abs(r.raised.ReadCPU.P50/us-1) > 0.01 {
		t.Errorf("the raised model does not have the measured %.3g us: %+v", us, r.raised)
	}
	r.others = 0.5
	if _, c := r.verify(r.plan(singleReplicaSettings("a.reads=2k/s")...), resourceCPU); r.raised != nil || !strings.Contains(c.Text, "while other programs used") {
		t.Errorf("a disturbed run raised the cost, or does not say that it was disturbed: %s", c.Text)
	}
}

func TestFalseRequestBytesAreRefutedAndLoopbackConfirmsNoLink(t *testing.T) {
	testmark.Slow(t)
	r := newReplay(t, "small")
	needs := singleReplicaSettings("a.value-size=40B", "a.reads=20k/s")
	r.machineType.BaselineBandwidth = 300e3
	r.model.MessageOverheadBytes = model.Exact(r.measure(r.plan(needs...), resourceNetwork, "network traffic per operation") - 45)
	result := r.wantVerdict(planfile.Consistent, r.plan(needs...), resourceNetwork)
	wantText(t, result.Text, "loopback, which confirms no link", "Confirmed: network traffic per operation")
	if result.Outcome != planfile.Consistent {
		t.Errorf("the plan is %s", result.Outcome)
	}
	withInputDividedByThree(&r.model.MessageOverheadBytes, func() { r.checkRefutes(resourceNetwork, needs...) })
}

func TestFalseMemorySizesAreRefuted(t *testing.T) {
	testmark.Slow(t)
	r := newReplay(t, "memory")
	const noReserve = "limits.memory-reserve=0"
	empty := 1e6 * r.measure(r.plan(), resourceMemory, "the resident size of an empty node")
	r.model.BaseMemoryBytes, r.machineType.RAMBytes = empty, 3*empty
	result := r.wantVerdict(planfile.Confirmed, r.plan(noReserve), resourceMemory)
	wantText(t, result.Text, "Confirmed: memory per record", "extrapolated: the CPU was not checked")
	if result.Outcome != planfile.Consistent {
		t.Errorf("without a CPU test the plan is %s", result.Outcome)
	}
	r.model.BaseMemoryBytes = empty / 3
	r.checkRefutes(resourceMemory, noReserve)

	r.model.BaseMemoryBytes, r.machineType.RAMBytes, r.change = empty, 8<<30, usedBytesTimes(1.5)
	r.checkRefutes(resourceMemory, "a.records=100M")
}

func usedBytesTimes(factor float64) func(string, *rig.Run) {
	return func(_ string, m *rig.Run) {
		for _, samples := range m.Nodes {
			for i := range samples {
				samples[i].UsedBytes = int64(factor * float64(samples[i].UsedBytes))
			}
		}
	}
}

func TestAFalseRebuildRateIsRefuted(t *testing.T) {
	r := newReplay(t, "rebuild")
	records := r.measure(r.plan(), resourceRebuild, rebuildFindingName)
	needs := []string{fmt.Sprintf("a.records=%.0f", 150*records), "targets.rebuild=30s"}
	fast, bytes := model.Exact(1e12), 105*records
	r.model.MigrateRecordsPerSec, r.model.MigrateBytesPerSec = model.Exact(records), fast
	r.wantVerdict(planfile.Confirmed, r.plan(needs...), resourceRebuild)
	r.model.MigrateRecordsPerSec = model.Exact(3 * records)
	r.checkRefutes(resourceRebuild, needs...)
	r.model.MigrateRecordsPerSec, r.model.MigrateBytesPerSec = fast, model.Exact(3*bytes)
	r.checkRefutes(resourceRebuild, needs...)
	r.model.MigrateBytesPerSec, r.model.Host.Type = model.Exact(bytes), "another"
	r.wantVerdict(planfile.Consistent, r.plan(needs...), resourceRebuild)
}

func TestAFalseMigrationCostIsRefuted(t *testing.T) {
	r := newReplay(t, "rebuild")
	r.model.MigrateRecordsPerSec, r.model.MigrateBytesPerSec = model.Exact(1e7), model.Exact(1e12)
	const name = "CPU time per migrated record"
	us := r.measure(r.plan("targets.rebuild=1h"), resourceCPU, name)
	r.model.MigrateCPU = model.Exact(us / 3)
	result := r.wantVerdict(planfile.Refuted, r.plan(fmt.Sprintf("a.records=%.0f", 600e6/us), "targets.rebuild=30s"), resourceCPU)
	wantText(t, result.Text, name)
	if math.Abs(r.raised.MigrateCPU.P50/us-1) > 0.01 {
		t.Errorf("the raised cost is %v, want %.3g us", r.raised.MigrateCPU, us)
	}
}

func TestAFalseFailoverTimeIsRefuted(t *testing.T) {
	r := newReplay(t, "rebuild")
	seconds := r.measure(r.plan(), resourceFailover, "failover time") / 1e3
	r.model.Failover = model.Exact(seconds / 3)
	const down = "redundancy.node-downtime=1s"
	allowed := 1.05 * *r.plan(down).Best().DowntimeSecPerYear
	p := r.plan(down, fmt.Sprintf("targets.unavailable-per-year=%.0fus", allowed*1e6))
	r.wantVerdict(planfile.Refuted, p, resourceFailover)
	if math.Abs(r.raised.Failover.P50/seconds-1) > 0.01 {
		t.Errorf("the raised failover time is %v, want %.3g s", r.raised.Failover, seconds)
	}
	r.others = 0.5
	r.wantVerdict(planfile.NotChecked, p, resourceFailover)
}

func TestAFalseLatencyIsRefutedAndTheWholeRunIsQuoted(t *testing.T) {
	r := newReplay(t, "latency")
	for name, op := range map[string]workloads.Op{"read": workloads.Get, "write": workloads.Put} {
		f := func(verdict planfile.Verdict, targetUS float64) *planfile.Verification {
			t.Helper()
			return r.wantVerdict(verdict, r.plan(singleReplicaSettings("a.reads=1k/s", "a.writes=1k/s", fmt.Sprintf("targets.%s-p99=%.0fus", name, targetUS))...), resourceLatency)
		}
		f(planfile.Consistent, 10e6)
		m, err := r.open(runKey{name: "load-planned"}, nil)
		if err != nil {
			t.Fatal(err)
		}
		whole, best := m.Quantile(op.String(), result.Response, 99), m.BestSecondP99(op.String())
		f(planfile.Refuted, best/3)
		if row := f(planfile.NotChecked, (best+whole)/2).CostComparisons[0]; *row.Measured != whole/1e3 || row.OpsPerSec != m.OpsPerSec() {
			t.Errorf("%s: quoted %.3g ms at %.0f/s, want %.3g ms at %.0f/s", name, *row.Measured, row.OpsPerSec, whole/1e3, m.OpsPerSec())
		}
	}
}

// withDevice gives the model a shipped device profile, as fit --device does, after a change.
func (r *replay) withDevice(change func(*model.Device)) {
	// Only the profile limits the device.
	r.machineType.ReadIOPS, r.machineType.WriteIOPS = 1e9, 1e9
	r.machineType.ReadBytesPerSec, r.machineType.WriteBytesPerSec = 1e12, 1e12
	r.Helper()
	const name = "sata-ssd"
	m, _, err := fit.FitModel(fit.Config{Devices: []string{name}})
	if err != nil {
		r.Fatal(err)
	}
	d := m.Devices[name]
	change(&d)
	d.Channels *= 3 // a model must not contradict itself
	r.model.Devices = map[string]model.Device{name: d}
}

func TestFalseDeviceReadLimitsAreRefuted(t *testing.T) {
	testmark.Slow(t)
	r := newReplay(t, "device")
	r.machineType.VCPU, r.machineType.Cores = 16, 16 // with fewer, the single reader of a device is the bottleneck
	small := []string{"a.storage=flash", "a.reads=500k/s"}
	r.withDevice(func(*model.Device) {})
	wantText(t, r.wantVerdict(planfile.Consistent, r.plan(small...), resourceDeviceIO).Text, "the device was emulated")
	r.wantVerdict(planfile.Confirmed, r.plan(small...), resourceDeviceSpace)
	r.withDevice(func(d *model.Device) { d.ReadIOPS, d.ReadBytesPerSec = 3*d.ReadIOPS, 3*d.ReadBytesPerSec })
	r.checkRefutes(resourceDeviceIO, small...)
	r.change, r.machineType.DeviceBytes = usedBytesTimes(1.5), 10e9
	r.checkRefutes(resourceDeviceSpace, "a.storage=flash", "a.records=200M")

	r.scenario, r.change, r.machineType.DeviceBytes = "device-large", nil, 1e12
	r.withDevice(func(d *model.Device) { d.ReadBytesPerSec *= 3 })
	r.checkRefutes(resourceDeviceIO, "a.storage=flash", "a.value-size=64KiB", "a.reads=30k/s")
}

func TestAFalseDeviceWriteLimitIsRefuted(t *testing.T) {
	r := newReplay(t, "device-16k")
	needs := []string{"a.storage=flash", "a.value-size=16KiB", "a.reads=0/s", "a.writes=60k/s"}
	r.withDevice(func(*model.Device) {})
	r.wantVerdict(planfile.Consistent, r.plan(needs...), resourceDeviceIO)
	r.withDevice(func(d *model.Device) { d.WriteBytesPerSec *= 3 })
	r.checkRefutes(resourceDeviceIO, needs...)
}

func TestAFailureTestStatesItsShareOfThePlannedLoad(t *testing.T) {
	r := newReplay(t, "failure")
	r.cfg.OpsPerSec = 1000
	f := func(reads string, verdict planfile.Verdict, load string) {
		t.Helper()
		p := r.plan("a.reads=" + reads)
		result := r.wantVerdict(verdict, p, resourceRedundancy)
		wantText(t, result.FailureTests[0].Reason, "at 1000 operations/s ("+load+")")
		wantText(t, result.Text, "recovery from the loss of 1 of 3 nodes at 1000 operations/s ("+load+")")
		wantText(t, explain.VerifiedText(&planfile.Plan{Verification: result}), "Servers were taken down at "+load)
	}
	f("3k/s", planfile.Confirmed, "the planned load per core")
	f("30k/s", planfile.Consistent, "10% of the planned load per core")
	f("600k/s", planfile.Consistent, "less than 1% of the planned load per core")

	r.change = func(_ string, m *rig.Run) { m.Summary.Audit.Lost = 1 }
	r.wantVerdict(planfile.Refuted, r.plan(), resourceRedundancy)
}

func TestThePlannedUtilizationIsThatOfTheBusiestRate(t *testing.T) {
	r := newReplay(t, "")
	r.model.ReadCPU = model.Exact(10)
	p := r.plan("a.reads=200k/s", "limits.cpu=0.8", "redundancy.mode=ap") // strong reads cost more

	// Two servers remain, with two cores each, and the reads need two cores. The partitions are not quite even.
	if got := newTestVerifier(t, Config{Plan: p}).plannedUse; p.Best().Nodes != 3 || got < 0.5 || got > 0.55 {
		t.Errorf("%d servers are planned at a utilization of %.2f, want 3 at about 0.5", p.Best().Nodes, got)
	}
}

func TestAValkeyPlanWithTooFewShardsIsRefuted(t *testing.T) {
	r := newReplay(t, "valkey")
	r.model.Store, r.model.StoreVersion, r.model.UnmeasuredFields = "valkey", "9.1.0", []string{"failover_s"}
	r.model.BaseMemoryBytes, r.machineType.RAMBytes, r.machineType.BaselineBandwidth = 12e6, 16<<30, 1e12
	p := r.plan("a.reads=30M/s")
	if shards := p.Best().Sharding.Shards; shards != 1 {
		t.Fatalf("the plan has %d shards, want 1", shards)
	}
	r.wantVerdict(planfile.Refuted, p, resourceCPU)
}

func TestSettingsWithoutEffectAreFound(t *testing.T) {
	testmark.Slow(t)
	inMemory, onFlash := makePlan(t), makePlan(t, "a.storage=flash")
	f := func(cfg Config, want string) {
		t.Helper()
		u := FindUnused(cfg)
		got := u.OnlyResources
		for name, why := range map[string]string{"device": u.Device, "rate": u.OpsPerSec, "phase": u.PhaseDuration} {
			if why != "" {
				got = append(got, name)
			}
		}
		slices.Sort(got)
		if strings.Join(got, " ") != want {
			t.Errorf("--only %v: %v have no effect, want %q", cfg.OnlyResources, got, want)
		}
	}
	f(Config{Plan: onFlash, Device: "nvme"}, "")
	f(Config{Plan: onFlash, Device: "nvme", OnlyResources: []string{resourceCPU}}, "device rate")
	f(Config{Plan: inMemory, Device: "nvme"}, "device")
	f(Config{Plan: inMemory, OnlyResources: []string{resourceMemory, resourceLatency, resourceDeviceIO}}, "device device_io latency phase rate")
	if err := Check(Config{Plan: inMemory, Type: "r6g.large"}); err == nil {
		t.Error("a type other than the planned one was accepted")
	}
}
