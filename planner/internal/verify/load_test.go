package verify

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"headroom/loadgen/result"
	"headroom/planner/internal/rig"
	"headroom/planner/model"
	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/planner/topology"
	"headroom/workloads/expect"
)

// plannedUS is the CPU time of roundVerifier's mean operation. Three quarters are reads of 10 us and 1 us for their confirmation,
// and a quarter are writes of 20 us with a replica write of 30 us. Each moves 1,006 bytes at 1 ns.
const plannedUS = 0.75*(10+1+1.006) + 0.25*(20+30+2*1.006)

// loadRun returns a run of two nodes with the planned mix and a multiple of the planned CPU time.
func loadRun(opsPerSec int64, cpuRatio float64) *rig.Run {
	cores := float64(opsPerSec) * plannedUS * cpuRatio / 1e6
	return steadyRun(opsPerSec*3/4, opsPerSec/4, nodeUse{cores: 0.6 * cores}, nodeUse{cores: 0.4 * cores})
}

// roundRuns returns the runs of roundVerifier's load test. Each of the two test nodes gets the load
// of a core of the busiest node: 120,000/s * 0.2 / 4 = 6,000/s.
func roundRuns(saturated, offered *rig.Run) *loadRuns {
	return &loadRuns{
		testSetup:    testSetup{TestCluster: topology.TestCluster{Nodes: 2, Copies: 2}, data: dataset{bodyBytes: 1006}},
		servingCores: 2, ratePerCore: 6000, closedLoop: saturated, openLoop: offered,
	}
}

func TestLoadTestOffersThePlannedLoadPerCore(t *testing.T) {
	f := func(v *verifier, highest int64, wantRate float64) request {
		t.Helper()
		requests := supplyRuns(t, v, map[string]*rig.Run{"load-saturated": loadRun(highest, 1), "load-planned": loadRun(12000, 1.1)})
		runFindings(t, v.loadTest())
		wantNear(t, fmt.Sprint("offered rate below a maximum of ", highest), requests["load-planned"].rate, wantRate)
		return requests["load-saturated"]
	}
	v := roundVerifier(t)
	// 21 clients with pipelines of 3 keep about 32 requests in flight for each node.
	// 64 MiB hold 62,601 records of 1,072 bytes.
	wantText(t, f(v, 40000, 12000).setup, "2 map[commit-to-device:true consistency:strong replication-factor:2]", " 21 63 3 62601 ", "[75 25 ")
	f(v, 12000, 0.9*12000)
	f(v, 11996, 0) // the planned load is out of reach, so no open loop runs
	v.pinnedCores, v.evaluator.Demand.Clients = 1, model.Clients{Connections: 1000, PipelineDepth: 100}
	wantText(t, f(v, 40000, 6000).setup, " 64 4096 64 ")
	v.evaluator.Demand.Reads, v.evaluator.Demand.Writes, v.evaluator.Demand.Clients = 30, 10, model.Clients{}
	wantText(t, f(v, 40000, 200).setup, " 32 32 1 ")
	wantText(t, f(valkeyVerifier(t, 8), 40000, 120e3/8).setup, "cluster-node-timeout:2000", "shards:1", " 40 120 3 ")
}

func TestCPUTimePerOperationIsComparedWithThePlan(t *testing.T) {
	v := roundVerifier(t)
	f := v.cpuFinding(roundRuns(loadRun(40000, 0.5), loadRun(12000, 1.1)))
	wantRow(t, f, "us", plannedUS, 1.1*plannedUS)
	wantCorrection(t, plan.Correction{CPU: 1.1}, f)
	expect.Equal(t, "verdict", f.verdict, planfile.Confirmed)
	expect.Equal(t, "load", f.comparedRows[0].OpsPerSec, 12000)
	wantText(t, f.text, " us at 6000 operations/s per core, for the planned 6000")
	wantTolerance(t, 1.4, func(ratio float64) finding { return v.cpuFinding(roundRuns(loadRun(40000, 1), loadRun(12000, ratio))) })

	onDevice := roundRuns(loadRun(8000, 1), nil)
	onDevice.onDevice = true
	wantNear(t, "planned time on a device", v.cpuCost(onDevice, onDevice.closedLoop).planned, plannedUS+0.75*model.Priors().FlashReadCPU)

	// Half of the reads and a quarter of the writes move one of four fields.
	runs := roundRuns(loadRun(8000, 1), nil)
	runs.data = dataset{bodyBytes: 1000, hashShape: hashShape{4, 0.5, 0.25}}
	wantNear(t, "planned time with fields", v.cpuCost(runs, runs.closedLoop).planned, 0.75*11+0.25*50+1.25*(0.75*0.625+0.25*0.8125))
}

func TestASlowMomentCountsOnlyForAPlanOfTheTestMachine(t *testing.T) {
	f := func(measuredOn string, during result.ReferenceTime, wantFactor float64) {
		t.Helper()
		v := roundVerifier(t)
		v.evaluator.Model.Host = model.Host{Type: measuredOn, CPU: recordedCPU, Cores: 4, ReferenceComputeUS: 4, ReferenceKernelUS: 6}
		runs := roundRuns(loadRun(40000, 1), loadRun(12000, 1))
		v.setTestMachine(runs.closedLoop.Machine())

		usual := v.cpuCost(runs, runs.openLoop).planned
		runs.closedLoop.Reference = during
		wantNear(t, "planned time on "+measuredOn, v.cpuCost(runs, runs.openLoop).planned, wantFactor*usual)
	}
	f("another", result.ReferenceTime{ComputeUS: 5, KernelUS: 7.5}, 1.25)
	f("another", result.ReferenceTime{ComputeUS: 16, KernelUS: 6}, 1.5)
	f("another", result.ReferenceTime{ComputeUS: 1, KernelUS: 6}, 1)
	f("another", result.ReferenceTime{}, 1)
	f("small", result.ReferenceTime{ComputeUS: 6, KernelUS: 9}, 1)
}

func TestCPUTestSaysWhyItDidNotShowThePlannedLoad(t *testing.T) {
	v := roundVerifier(t)
	f := func(saturated, offered *rig.Run, load float64, gap string) {
		t.Helper()
		got := v.cpuFinding(roundRuns(saturated, offered))
		expect.Equal(t, "quoted load", got.comparedRows[0].OpsPerSec, load)
		expect.Equal(t, "gap", got.whyUnconfirmed, gap)
	}
	offering := func(offered float64, served int64) *rig.Run {
		m := loadRun(served, 1)
		m.Summary.OfferedOpsPerSec = offered
		return m
	}
	const atSaturation = "the CPU test reached the planned load per core only at saturation"
	f(loadRun(12000, 1), loadRun(10800, 1), 10800, "") // 90% of the planned load
	f(loadRun(12000, 1), loadRun(10796, 1), 12000, atSaturation)
	f(loadRun(12000, 1), offering(12000, 11644), 11644, "") // over 97% of the offered load
	f(loadRun(12000, 1), offering(12000, 11636), 12000, atSaturation)
	f(loadRun(10800, 1), nil, 10800, atSaturation)
	f(loadRun(10680, 1), nil, 10680, "the CPU test reached 89% of the planned load per core")
	f(loadRun(24400, 1), loadRun(6000, 1), 6000, "the CPU test reached 50% of the planned load per core") // nearer by ratio
	f(loadRun(23600, 1), loadRun(6000, 1), 23600, atSaturation)
	v.evaluator.Demand.FlashRecordBytes = 1072
	f(loadRun(40000, 1), loadRun(12000, 1), 12000, withoutDevicesText)
}

func TestAHighCPUTimeRefutesOnlyIfNothingExplainsIt(t *testing.T) {
	v := roundVerifier(t)
	f := func(r *loadRuns, want planfile.Verdict, says string) {
		t.Helper()
		got := v.cpuFinding(r)
		expect.Equal(t, got.text, got.verdict, want)
		wantText(t, got.text, says)
	}
	f(roundRuns(loadRun(40000, 50), loadRun(12000, 60)), planfile.Refuted, "")
	f(roundRuns(loadRun(40000, 1), loadRun(12000, 60)), planfile.NotChecked, "the cost at saturation, 22 us, does not refute")
	for busyPct, want := range map[float64]planfile.Verdict{75: planfile.Refuted, 76: planfile.NotChecked} {
		r := roundRuns(loadRun(4000, 90), nil) // reads from a device raise the planned cost by half
		r.onDevice, r.closedLoop.Devices = true, map[string][]result.DeviceSample{"node1": {{TSec: 4, OverSec: 2, BusyPct: busyPct}}}
		f(r, want, "")
	}
	for ratio, doubted := range map[float64]bool{2.49: true, 2.51: false} {
		r := roundRuns(withHostCPU(loadRun(12000, ratio), 80), nil)
		c := v.cpuCost(r, r.closedLoop)
		expect.Equal(t, fmt.Sprint("disturbed and doubted at ", ratio), [2]bool{c.disturbance != "", c.whyUnreliable != ""},
			[2]bool{true, doubted})
	}
}

func TestNetworkBytesOfTheBusierDirection(t *testing.T) {
	v, set := roundVerifier(t), testSetup{TestCluster: topology.TestCluster{Copies: 3}, data: dataset{bodyBytes: 1006}}
	// A message with a record has 1,100 bytes, and one without has 94.
	f := func(gets, puts int64, sent, received, planned, measured, messages float64) {
		t.Helper()
		half := nodeUse{sent: 500 * sent, received: 500 * received}
		got := v.networkFinding(steadyRun(gets, puts, half, half), set)
		wantRow(t, got, "B", planned, measured)
		wantCorrection(t, plan.Correction{Network: measured / planned}, got)
		m := &model.Model{MessageOverheadBytes: model.Exact(94)}
		got.raiseModelCost(m)
		wantNear(t, "raised bytes per message", m.MessageOverheadBytes.P50, 94+(measured-planned)/messages)
	}
	f(750, 250, 2000, 900, 0.75*1100+0.25*(94+2*1100), 2000, 1+0.25*2)
	f(250, 750, 900, 4000, 94+0.75*3*1100, 4000, 1+0.75*3)
	wantTolerance(t, 1.25, func(ratio float64) finding {
		return v.networkFinding(steadyRun(1000, 0, nodeUse{sent: 1100e3 * ratio}), set)
	})

	v, set.data = valkeyVerifier(t, 3), dataset{bodyBytes: 1000, hashShape: hashShape{4, 0.5, 1}}
	f(750, 250, 2000, 900, 0.75*(625+94)+0.25*(94+2*(250+94)), 2000+66, 1+0.25*2)
}

// timedGets returns a run at 1,000 operations/s. All its gets have one response time and one service
// time, and its best second has the given p99.
func timedGets(t *testing.T, response, service, bestSecond time.Duration) *rig.Run {
	m := withFiles(t, steadyRun(1000, 0), nil, samples{"get", result.Response, 0, 1000, response},
		samples{"get", result.Service, 0, 1000, service})
	for i := range m.Series {
		m.Series[i].ServiceP99US = 1e6
	}
	m.Series[4].ServiceP99US = float64(bestSecond.Microseconds())
	return m
}

func TestLatencyVerdictAtEachThreshold(t *testing.T) {
	const us = time.Microsecond
	target := latencyTarget{name: "read p99", op: "get", seconds: 0.002, plannedMS: 1.5}
	for _, c := range []struct {
		p99, fastest, best time.Duration
		hostPct            float64
		atPlanned          bool
		want               planfile.Verdict
		says               string
	}{
		{1990 * us, us, us, 0, true, planfile.Consistent, "is 1.99 ms at 1000 operations/s (target: 2 ms), at the planned load"},
		{1990 * us, us, us, 0, false, planfile.NotChecked, "cannot generate the planned load"},
		{2010 * us, us, 2000 * us, 0, true, planfile.NotChecked, "single seconds met the target"},
		{9000 * us, us, 2001 * us, 0, true, planfile.NotChecked, "measurement error"},
		{9000 * us, us, 3500 * us, 0, true, planfile.NotChecked, "measurement error"},
		{9000 * us, us, 3501 * us, 0, false, planfile.Refuted, "even the best second at 1000 operations/s has 3.5 ms"},
		{9000 * us, 1990 * us, 5000 * us, 60, true, planfile.NotChecked, "other programs used 60%"},
		{9000 * us, 2010 * us, 5000 * us, 60, true, planfile.Refuted, "has 5 ms"}, // even the fastest get is too slow
		{9000 * us, 2010 * us, 5000 * us, 84, true, planfile.Refuted, "has 5 ms"},
		{9000 * us, 2010 * us, 5000 * us, 86, true, planfile.NotChecked, "other programs used 86%"}, // starved
	} {
		m := withHostCPU(timedGets(t, c.p99, c.fastest, c.best), c.hostPct)
		f := latencyFinding(target, latencyRuns{m, m, c.atPlanned, 1})
		expect.Equal(t, f.text, f.verdict, c.want)
		wantText(t, f.text, c.says)
	}
	slow, light := timedGets(t, 90*time.Millisecond, us, us), timedGets(t, us, us, 40*time.Millisecond)
	f := latencyFinding(target, latencyRuns{slow, light, true, 10})
	wantText(t, f.text, " ms at 10000 operations/s (target: 2 ms), and even the best second at 10000 operations/s has 4 ms")
	if row := f.comparedRows[0]; f.runDir != light.Dir || *row.Predicted != 1.5 ||
		math.Abs(*row.Measured-9) > 0.01 || row.OpsPerSec != 10000 {
		t.Errorf("slowed tenfold: %v ms at %v/s, from %s", *row.Measured, row.OpsPerSec, f.runDir)
	}
}

func TestPercentilesCountFailuresAndWholeSeconds(t *testing.T) {
	m := withFiles(t, steadyRun(1, 1), nil, samples{"get", result.Response, 0, 985, time.Millisecond},
		samples{"get", result.Response, 1, 10, 3 * time.Millisecond}, samples{"get", result.Response, 2, 5, 9 * time.Millisecond})
	runs, gets := latencyRuns{nearestRun: m, lightRun: m, timeDilation: 1}, latencyTarget{op: "get"}
	for ok, want := range map[int64]float64{990: 3, 989: math.Inf(1)} {
		m.Summary.Operations["get"] = result.Operation{Count: 1000, OK: ok}
		expect.Equal(t, fmt.Sprint("p99 in ms with successes: ", ok), math.Round(100*runs.p99Millis(gets))/100, want)
	}
	m.Series, m.Summary.Operations["get"] = nil, result.Operation{Count: 1000, OK: 989}
	f := latencyFinding(gets, runs)
	expect.Equal(t, "verdict without a result", f.verdict, planfile.NotChecked)
	wantText(t, f.text, "too few operations succeeded")
	for sec, want := range map[int]float64{-1: 50, 0: 7, 9: 7, 10: 50} {
		m.Series = []result.SeriesRow{{TSec: sec, Op: "get", ServiceP99US: 7}, {TSec: 3, Op: "get", ServiceP99US: 50},
			{TSec: 3, Op: "put"}}
		expect.Equal(t, fmt.Sprint("best second with a fast second ", sec), m.BestSecondP99("get"), want)
	}
}

func TestLatencyTargetsFollowTheRequirementsAndTheLoad(t *testing.T) {
	v := roundVerifier(t)
	f := func(want string) {
		t.Helper()
		var got []string
		for _, t := range v.latencyTargets() {
			got = append(got, fmt.Sprint(t.op, " ", t.seconds, t.plannedMS, t.onDevice))
		}
		expect.Equal(t, "targets", strings.Join(got, ", "), want)
	}
	f("")
	targets, d := &v.Plan.Requirements.Targets, &v.evaluator.Demand
	targets.DegradedReadP99, targets.DegradedWriteP99, d.SyncWrites = 7, 9, true
	f("get 7 NaN false, put 9 NaN true")
	targets.ReadP99, targets.WriteP99, d.SyncWrites, d.FlashReads = 2, 3, false, 1
	v.recommended.States = []planfile.StateLoad{{State: planfile.Healthy.Key(), P99: new(4.0), WriteP99: new(5.0)},
		{P99: new(8.0), WriteP99: new(9.0)}, {P99: new(6.0), WriteP99: new(7.0)}}
	f("get 2 8 true, put 3 9 false")

	m := timedGets(t, time.Millisecond, time.Millisecond, time.Millisecond)
	read := func(onDevice bool) planfile.Verdict {
		return v.latencyFindings(latencyRuns{m, m, true, 1}, onDevice)[0].verdict
	}
	expect.Equal(t, "flash reads served from memory", read(false), planfile.NotChecked)
	expect.Equal(t, "flash reads served from a device", read(true), planfile.Consistent)
	v.Device = "emulated:nvme"
	expect.Equal(t, "flash reads with a device test", read(false), planfile.Consistent)
	d.Reads = 0
	f("put 3 9 false")
	d.Writes = 0
	f("")
}

func TestAMissedLatencyTargetIsRetriedAtALightLoad(t *testing.T) {
	for _, c := range []struct {
		highest       int64
		target, light float64
	}{
		{40000, 0.002, 2000}, {8000, 0.002, 800}, {40000, 0.006, 0},
		{40000, 0.004, 0}, // one second met the target, so nothing could refute it
		{2220, 0.002, 0},  // 90% of 2,220/s is a light load
	} {
		v, m := roundVerifier(t), timedGets(t, 5*time.Millisecond, time.Millisecond, 3*time.Millisecond)
		v.Plan.Requirements.Targets.ReadP99 = c.target
		requests := supplyRuns(t, v, map[string]*rig.Run{"load-saturated": loadRun(c.highest, 1), "load-planned": m, "load-light": m})
		expect.Equal(t, "findings", len(runFindings(t, v.loadTest())), 4)
		expect.Equal(t, fmt.Sprintf("light load for %+v", c), requests["load-light"].rate, c.light)
	}
}

func TestNodesThatShareACoreDoNotRepeatTheLatencyTestOfASizing(t *testing.T) {
	f := func(sized planfile.SizingOption, pinnedCores int, want planfile.Verdict, isUndecided bool, says string) {
		t.Helper()
		v, slow := roundVerifier(t), timedGets(t, 5*time.Millisecond, time.Millisecond, 3*time.Millisecond)
		sized.Nodes = 6
		v.Plan.Sizing, v.pinnedCores = &planfile.Sizing{Options: []planfile.SizingOption{sized}}, pinnedCores
		v.Plan.Requirements.Targets.ReadP99 = 0.004
		supplyRuns(t, v, map[string]*rig.Run{"load-saturated": loadRun(40000, 1), "load-planned": slow})

		got := runFindings(t, v.loadTest())[3]
		expect.Equal(t, got.text, got.verdict, want)
		expect.Equal(t, "undecided", got.isUndecided, isUndecided)
		wantText(t, got.text, says)
	}
	f(planfile.SizingOption{Latency: planfile.Confirmed}, 1, planfile.Consistent, false, "size measured")
	f(planfile.SizingOption{Latency: planfile.NotChecked}, 1, planfile.NotChecked, false, "did not confirm")
	f(planfile.SizingOption{Latency: planfile.Refuted, CatalogLimits: true}, 1, planfile.NotChecked, false, "did not confirm")
	f(planfile.SizingOption{Latency: planfile.Refuted}, 1, planfile.NotChecked, true, "missed a target")
	f(planfile.SizingOption{Latency: planfile.Confirmed}, 2, planfile.NotChecked, true, "read p99 is")
}
