package verify

import (
	"fmt"
	"math"
	"testing"
	"time"

	"headroom/loadgen/result"
	"headroom/planner/explain"
	"headroom/planner/internal/rig"
	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/workloads"
	"headroom/workloads/expect"
)

func TestLayoutOfTheFailureTest(t *testing.T) {
	for _, c := range []struct {
		nodes, racks, copies, failNodes, failRacks int
		cores                                      int
		want                                       string
	}{
		{16, 3, 2, 1, 0, 4, "16 3 [[16]]"},
		{17, 1, 3, 2, 0, 4, "16 1 [[16 15]]"},
		{17, 3, 2, 1, 1, 4, "15 3 [[3 6 9 12 15]]"},
		{30, 1, 2, 1, 0, 32, "16 1 [[16]]"},
		{9, 1, 2, 1, 0, 1, "4 1 [[4]]"},
		{9, 3, 2, 1, 1, 1, "6 3 [[3 6]]"},
		{30, 20, 2, 0, 0, 2, "8 8 []"},
		{30, 4, 3, 3, 2, 2, "8 4 [[3 4 7 8] [8 7 6]]"},
		{30, 5, 2, 2, 0, 2, "5 5 [[5 4]]"},          // just a majority after two failures
		{30, 5, 4, 2, 0, 2, "10 5 [[10 9]]"},        // four replicas must remain
		{30, 5, 2, 3, 0, 2, "10 5 [[10 9 8]]"},      // a majority must remain
		{30, 1, 2, 5, 0, 2, "11 1 [[11 10 9 8 7]]"}, // which takes more than eight nodes
		{30, 1, 9, 1, 0, 2, "10 1 [[10]]"},
		{30, 15, 6, 0, 5, 2, "15 15 [[11 12 13 14 15]]"},
	} {
		v := roundVerifier(t)
		v.recommended.Nodes, v.recommended.Racks, v.recommended.Copies, v.pinnedCores = c.nodes, c.racks, c.copies, c.cores
		v.Plan.Requirements.Redundancy.FailNodes, v.Plan.Requirements.Redundancy.FailRacks = c.failNodes, c.failRacks
		victims := [][]int{}
		for _, f := range v.plannedFailures() {
			victims = append(victims, f.nodes)
		}
		cluster := v.failureCluster()
		expect.Equal(t, fmt.Sprintf("%+v", c), fmt.Sprint(cluster.Nodes, cluster.Racks, victims), c.want)
	}
}

func TestLayoutOfAShardedFailureTest(t *testing.T) {
	f := func(planned, shards int, want string) {
		t.Helper()
		v := valkeyVerifier(t, shards)
		v.recommended.Nodes, v.recommended.Racks, v.Plan.Requirements.Redundancy.FailNodes = planned, 3, 2
		cluster := v.failureCluster()
		expect.Equal(t, "nodes, racks, shards, victims and cores",
			fmt.Sprint(cluster.Nodes, cluster.Racks, cluster.Shards, v.plannedFailures()[0].nodes, v.failureTestCores(64)), want)
	}
	f(6, 1, "2 2 1 [1 2] 1")
	f(6, 16, "6 3 16 [1 2] 16") // 32 processes
	f(6, 17, "6 3 6 [1 2] 6")
	f(20, 16, "15 3 15 [1 2] 15")
	wantNear(t, "planned load of a shard", valkeyVerifier(t, 8).plannedRatePerCore(), 120e3/8)

	v := valkeyVerifier(t, 3)
	v.recommended.Racks = 3
	for _, c := range []struct {
		lost    failure
		refuted int
	}{{failure{nodes: []int{1}}, 0}, {failure{nodes: []int{1, 2}}, 1}, {failure{nodes: []int{1, 4}, racks: 1}, 0},
		{failure{racks: 2}, 1}} {
		expect.Equal(t, fmt.Sprintf("refutations of two replicas by %+v", c.lost), len(v.placementFindings(c.lost)), c.refuted)
	}
}

func TestNodesAreKilledAtThePlannedUtilization(t *testing.T) {
	f := func(planned float64, pinnedCores int, capacity *rig.Run, wantRate float64, want planfile.Verdict, says string) {
		t.Helper()
		v := roundVerifier(t) // six nodes, or four on one core, of which one is killed
		v.plannedUse, v.pinnedCores = planned, pinnedCores
		v.recommended.Nodes = min(v.recommended.Nodes, maxNodesPerCore*pinnedCores)
		requests := supplyRuns(t, v, map[string]*rig.Run{"node-failure-capacity": capacity, "node-failure": survivedRun()})
		got := runFindings(t, v.failureTests()[0])[0]

		wantNear(t, "rate of the closed loop", requests["node-failure-capacity"].rate, 0)
		wantText(t, requests["node-failure-capacity"].setup, fmt.Sprintf(" %d ", 256*pinnedCores))
		wantNear(t, "rate", requests["node-failure"].rate, wantRate)
		isPinned := v.result.FailureTests[0].Utilization != nil
		wantText(t, requests["node-failure"].setup, fmt.Sprintf(" %.0f %v", 3*max(wantRate, 1000), isPinned)) // in flight for 3 s
		expect.Equal(t, got.text, got.verdict, want)
		wantText(t, explain.VerifiedText(&planfile.Plan{Verification: v.result}), "Servers were taken down at "+says)
	}
	serving := func(opsPerSec int64) *rig.Run { return steadyRun(opsPerSec, 0) }
	f(0.6, 1, serving(30_000), 18_000, planfile.Confirmed, "the planned utilization of 60%")
	f(0.6, 6, serving(30_000), 15_000, planfile.Confirmed, "the planned utilization of 60%") // a core goes with the node
	f(0.01, 1, serving(20_000), 1000, planfile.Confirmed, "a utilization of 5%, for the planned 1%")
	f(0.01, 1, serving(1000), 500, planfile.Confirmed, "a utilization of 50%")
	f(1.2, 1, serving(10_000), 9000, planfile.Consistent, "a utilization of 90%, for the planned 120%")

	// Unless they used their cores, the nodes could serve more than a disturbed run shows, and their utilization is unknown.
	f(0.6, 1, withHostCPU(steadyRun(10_000, 0, nodeUse{cores: 0.95}), 75), 6000, planfile.Confirmed, "the planned utilization of 60%")
	f(0.6, 1, withHostCPU(serving(10_000), 50), 6000, planfile.Consistent, "20% of the planned load per core")
}

func TestBusyNodesAreNoExcuseAtThePlannedUtilization(t *testing.T) {
	f := func(load failureLoad, failedBefore int64, want planfile.Verdict) finding {
		t.Helper()
		v, m := roundVerifier(t), withHostCPU(steadyRun(0, 0, nodeUse{cores: 3.8}), 95)
		m.Summary = survivedRun().Summary
		m.Series = []result.SeriesRow{{TSec: 1, OK: 1000, Failed: failedBefore}, {TSec: 9, OK: 500, Failed: 500}}
		got := v.survivalFinding(m, failure{nodes: []int{6}}, v.failureCluster(), load)
		expect.Equal(t, got.text, got.verdict, want)
		return got
	}
	measured := failureLoad{opsPerSec: 1000, capacity: 2000}
	refuted := f(measured, 1, planfile.Refuted)
	f(failureLoad{opsPerSec: 1000}, 0, planfile.NotChecked)

	// A test that starts from an unhealthy cluster is repeated, and only a second run that passes settles it.
	void := f(measured, 2, planfile.NotChecked)
	expect.Equal(t, "repeated", needsRepeat(void), true)
	expect.Equal(t, "then passed", combineRuns(void, finding{verdict: planfile.Confirmed}).verdict, planfile.Confirmed)
	expect.Equal(t, "then refuted once", combineRuns(void, refuted).isUndecided, true)
	expect.Equal(t, "void again", combineRuns(void, void).isUndecided, true)
}

func TestOnlyALastingFailureRefutesNodesThatShareACore(t *testing.T) {
	f := func(pinnedCores, failsUntilSec int, secondLength string, want planfile.Verdict) {
		t.Helper()
		v := roundVerifier(t) // six nodes, which may fail until second 5, or 11 if four of them share one core
		v.plannedUse, v.pinnedCores = 0.5, pinnedCores
		first, second := survivedRun(), survivedRun()
		first.Series[2].Failed = 100
		second.Series = []result.SeriesRow{{TSec: failsUntilSec - 1, OK: 900, Failed: 100}, {TSec: 20, OK: 1000}}
		requests := supplyRuns(t, v, map[string]*rig.Run{"node-failure": first, "node-failure-repeat": second,
			"node-failure-capacity": steadyRun(10_000, 0), "node-failure-capacity-repeat": steadyRun(10_000, 0),
			"node-failure-repeat2": second, "node-failure-capacity-repeat2": steadyRun(10_000, 0)})

		got, err := v.runTest(t.Context(), v.failureTests()[0], Progress{})
		if err != nil {
			t.Fatal(err)
		}
		expect.Equal(t, got[0].text, got[0].verdict, want)
		wantText(t, requests["node-failure"].setup, " [stop node")
		wantText(t, requests["node-failure"].setup, " 15s ")
		wantText(t, requests["node-failure-repeat"].setup, " "+secondLength+" ")
	}
	f(1, 11, "21s", planfile.NotChecked)
	f(1, 12, "21s", planfile.Refuted)
	f(2, 14, "19s", planfile.Refuted)
	f(6, 14, "15s", planfile.Refuted)
}

// survivedRun returns a run in which a node was lost at 2 s, and nothing went wrong.
func survivedRun() *rig.Run {
	m := steadyRun(0, 0, nodeUse{})
	m.Series = []result.SeriesRow{{TSec: 4, Failed: 900}, {TSec: 5, OK: 3000}, {TSec: 9, OK: 996}}
	m.Summary.Faults = []result.Fault{{AtSec: 2, MaxResponseMS: new(150.0), RedundancyRestoredSec: new(1.0)}}
	m.Summary.Audit = result.Audit{Enabled: true, AcknowledgedWrites: 90, ReadBack: 70}
	return m
}

func TestSurvivalVerdictAtEachThreshold(t *testing.T) {
	f := func(want planfile.Verdict, says string, change func(*verifier, *rig.Run)) finding {
		t.Helper()
		v, m := roundVerifier(t), survivedRun()
		v.failureTestRate = 4 * 5000 // the planned load of the run's cores
		change(v, m)
		cluster := v.failureCluster()
		cluster.Nodes = 6
		got := v.survivalFinding(m, failure{nodes: []int{6}}, cluster, failureLoad{opsPerSec: v.failureTestRate})
		expect.Equal(t, got.text, got.verdict, want)
		expect.Equal(t, "holds", v.result.FailureTests[0].Passed, want == planfile.Confirmed || want == planfile.Consistent)
		wantText(t, got.text, says)
		return got
	}
	commitMaster := func(v *verifier) { setNamespaces(t, v, "records: 8M, commit: master") }
	f(planfile.Confirmed, "0 of 70 checked", func(_ *verifier, m *rig.Run) {
		m.Series[1].Failed,
			m.Series[2].InDoubt = 3, 1
	})
	f(planfile.Refuted, "only 99.9%", func(_ *verifier, m *rig.Run) { m.Series[1].Failed, m.Series[2].InDoubt = 3, 2 })
	f(planfile.Refuted, "only 0.0%", func(_ *verifier, m *rig.Run) { m.Series = m.Series[:1] })
	f(planfile.NotChecked, "other programs", func(_ *verifier, m *rig.Run) { withHostCPU(m, 50).Series = nil })
	f(planfile.Refuted, "0 acknowledged writes were lost, 3 reads",
		func(_ *verifier, m *rig.Run) { m.Summary.Audit.FalseNotFound = 3 })
	f(planfile.NotChecked, "lost writes could not be checked", func(_ *verifier, m *rig.Run) { m.Summary.Audit.ReadBack = 0 })
	f(planfile.Confirmed, "5 of 70 checked writes were lost", func(v *verifier, m *rig.Run) {
		commitMaster(v)
		m.Summary.Audit.Lost = 5
	})
	corrupt := f(planfile.Refuted, "1 values were corrupt", func(v *verifier, m *rig.Run) {
		commitMaster(v)
		m.Summary.Audit.Corrupt = 1
	})
	expect.Equal(t, "corruption needs no second run", corrupt.deterministic, true)
	f(planfile.Refuted, ", 1 partitions stayed", func(_ *verifier, m *rig.Run) {
		m.Nodes["a"] = []result.NodeSample{{Up: true, Unavailable: 9}, {Up: true, Unavailable: 1}}
		m.Nodes["b"], m.Nodes["dead"], m.Nodes["silent"] = m.Nodes["a"][1:], []result.NodeSample{{Unavailable: 7}}, nil
	})
	f(planfile.Refuted, "not restored", func(v *verifier, m *rig.Run) {
		v.recommended.Copies,
			m.Summary.Faults[0].RedundancyRestoredSec = 5, nil
	})
	restoredAt := func(secondsBeforeTheEnd float64) func(*verifier, *rig.Run) {
		return func(_ *verifier, m *rig.Run) {
			m.Summary.Faults[0].RedundancyRestoredSec = new(m.Summary.DurationSec - secondsBeforeTheEnd - 2)
		}
	}
	expect.Equal(t, "a second run", f(planfile.Confirmed, "restored redundancy", restoredAt(1)).isVoid, false)
	expect.Equal(t, "a second run", f(planfile.Consistent, "ended before the rebuild", restoredAt(0.9)).isVoid, true)
	f(planfile.Confirmed, "fewer replicas", func(v *verifier, m *rig.Run) {
		v.recommended.Copies,
			m.Summary.Faults[0].RedundancyRestoredSec = 6, nil
	})
	f(planfile.Confirmed, "90% of the planned load", func(v *verifier, _ *rig.Run) { v.failureTestRate *= 0.9 })
	f(planfile.Consistent, "89% of the planned load", func(v *verifier, _ *rig.Run) { v.failureTestRate *= 0.89 })
	f(planfile.Consistent, "(the plan has 7 servers)", func(v *verifier, _ *rig.Run) { v.recommended.Nodes = 7 })
	for shards, want := range map[int]planfile.Verdict{16: planfile.Confirmed, 17: planfile.Consistent} {
		f(want, "replicas were promoted", func(v *verifier, m *rig.Run) {
			*v = *valkeyVerifier(t, shards)
			v.failureTestRate = 4 * 120e3 / float64(shards)
			m.Summary.Audit.Lost, m.Summary.Faults[0].RedundancyRestoredSec = 5, nil // replication is asynchronous
		})
	}
}

func TestFailureTestRecordsItsScale(t *testing.T) {
	v := roundVerifier(t)
	v.failureTestRate, v.evaluator.Demand.Reads, v.evaluator.Demand.Writes = 4000, 114e3, 6e3
	requests := supplyRuns(t, v, map[string]*rig.Run{"node-failure": survivedRun()})
	runFindings(t, v.failureTests()[0])
	// 64 MiB hold 62,601 records. A tenth of the operations are writes, although the plan has fewer.
	wantText(t, requests["node-failure"].setup, "node6", " 62601 ", "[90 10 ")
	wantNear(t, "rate", requests["node-failure"].rate, 4000)
	mini, trial := v.result.TestCluster, v.result.FailureTests[0]
	expect.Equal(t, "miniature", fmt.Sprint(mini.Nodes, mini.OpsPerSec, mini.Records, " ", mini.ValueSize, " ", mini.RateScale),
		"6 4000 62601 1000B 30")
	wantNear(t, "scale of the data", mini.DataScale, 8e6/62601)
	expect.Equal(t, "trial", fmt.Sprint(trial.Nodes, trial.Killed, trial.OpsPerSec), "6 1 4000")
	wantNear(t, "share of the planned load", *trial.LoadShare, 4000.0/4/5000)
}

// rebuildRun returns a run in which a node sends records from second 3 to second 5, on the given cores.
// A migrated record has 1,006 + 51 bytes.
func rebuildRun(recordsPerSec, cores float64) *rig.Run {
	m := steadyRun(700, 300, nodeUse{cores: cores})
	m.Nodes["node1"][2].BytesLeft, m.Nodes["node1"][3].BytesLeft = int64(math.Round(2*1057*recordsPerSec)), 1
	return m
}

func TestRebuildRateAndCPUTimePerMigratedRecord(t *testing.T) {
	v := roundVerifier(t)
	v.Plan.Requirements.Targets.Rebuild = 60
	find := func(m *rig.Run) []finding { return v.rebuildFindings(m, testSetup{data: dataset{bodyBytes: 1006}}) }
	limit := func(recordsPerSec float64) { // the setting is a tenth above the planned rate
		v.Plan.MigrateRate = 1.1 * 1057 * recordsPerSec
	}
	list := find(rebuildRun(20e3, 0.3))
	wantRow(t, list[0], "records/s", 40e3, 20e3)
	wantRow(t, list[1], "us", 8+1006*0.002, 15)
	wantCorrection(t, plan.Correction{Rebuild: 2, MigrateCPU: 15 / 10.012}, list...)
	wantText(t, list[0].text, "with the adaptive throttle is 20000 records/s under 1000 operations/s")
	expect.Equal(t, "raised with the adaptive throttle", list[0].raiseModelCost != nil, false)
	wantTolerance(t, 2, func(ratio float64) finding { return find(rebuildRun(20e3, ratio*20e3*10.012e-6))[1] })

	limit(10e3)
	wantRow(t, find(rebuildRun(12.5e3, 0.3))[0], "records/s", 10e3, 12.5e3)
	wantCorrection(t, plan.Correction{Rebuild: 0.8}, find(rebuildRun(12.5e3, 0.3))[0])
	wantCorrection(t, plan.Correction{Rebuild: 40.0 / 8}, find(rebuildRun(8e3, 0.3))[0]) // below the limit, the rate is the capacity
	wantTolerance(t, 1.5, func(ratio float64) finding { return find(rebuildRun(10e3/ratio, 0.3))[0] })
	expect.Equal(t, "raised on a busy machine", find(withHostCPU(rebuildRun(1e3, 0.3), 60))[0].raiseModelCost != nil, false)

	limit(90e3)
	v.evaluator.Costs.MigrateRecordsPerSec, v.evaluator.Demand.FlashRecordBytes = 70e3, 1072
	list = find(rebuildRun(20e3, 0.3))
	wantRow(t, list[0], "records/s", 50.3e6/1006, 20e3)
	expect.Equal(t, "gaps", [2]string{list[0].whyUnconfirmed, list[1].whyUnconfirmed}, [2]string{withoutDevicesText, withoutDevicesText})

	for quick, records := range map[bool]string{false: " 375609 ", true: " 250406 "} { // 384 and 256 MiB
		v.Quick = quick
		requests := supplyRuns(t, v, map[string]*rig.Run{"rebuild": rebuildRun(20e3, 0.3)})
		runFindings(t, v.rebuildTests()[0])
		wantText(t, requests["rebuild"].setup, "3 map[", records)
		wantNear(t, "load", requests["rebuild"].rate, 1000)
	}
}

func TestFailoverTime(t *testing.T) {
	v := roundVerifier(t)
	find := func(gapMS float64, busySecond int) finding {
		m := survivedRun()
		m.Summary.Faults[0].AtSec, m.Summary.Faults[0].MaxResponseMS, m.Generator[busySecond].HostCPUPct = 5, &gapMS, 60
		m.Summary.Outages = &result.Outages{List: []result.Outage{{StartSec: 5, DurationSec: 3, Failed: 1}}}
		return v.failoverFinding(m, "a kill")
	}
	wantRow(t, find(450, 0), "ms", 150, 450)
	wantCorrection(t, plan.Correction{Failover: 3}, find(450, 0))
	wantTolerance(t, 2, func(ratio float64) finding { return find(150*ratio, 0) })
	for second, raised := range map[int]bool{3: true, 4: false, 5: false, 6: true} {
		expect.Equal(t, fmt.Sprint("raised with other programs in second ", second), find(450, second).raiseModelCost != nil, raised)
	}
	for rate, want := range map[float64]planfile.Verdict{4 * 5000: planfile.Confirmed, 4 * 1000: planfile.Consistent} {
		m := survivedRun()
		m.Summary.OfferedOpsPerSec = rate
		expect.Equal(t, fmt.Sprint("verdict under a load of ", rate), v.failoverFinding(m, "a kill").verdict, want)
	}
	expect.Equal(t, "verdict without a kill", v.failoverFinding(steadyRun(1, 1), "a kill").verdict, planfile.NotChecked)
	v = valkeyVerifier(t, 3)
	wantRow(t, find(450, 0), "ms", 150, 3000)
}

func TestP99BeforeTheKill(t *testing.T) {
	const ms = time.Millisecond
	m := withFiles(t, steadyRun(1, 1), nil, samples{"get", result.Response, -1, 500, 90 * ms},
		samples{"get", result.Response, 0, 985, ms},
		samples{"get", result.Response, 1, 10, 3 * ms}, samples{"get", result.Response, 2, 5, 9 * ms},
		samples{"get", result.Response, 3, 500, 90 * ms},
		samples{"put", result.Response, 0, 999, ms})
	if got := p99MicrosBefore(m, workloads.Get, 3*time.Second); got == nil || math.Abs(*got-3000) > 5 {
		t.Errorf("p99 of the gets = %v, want 3000 us", got)
	}
	if got := p99MicrosBefore(m, workloads.Put, 3*time.Second); got != nil {
		t.Errorf("999 puts have a p99 of %v", *got)
	}
}

func TestAFailureOfAClusterWithAWitnessIsNotChecked(t *testing.T) {
	v := roundVerifier(t)
	v.recommended.Nodes, v.recommended.Racks, v.recommended.Witnesses = 2, 2, 1
	v.Plan.Requirements.Redundancy.FailRacks = 1

	findings, err := v.failureTests()[0].run(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	expect.Equal(t, "verdict", findings[0].verdict, planfile.NotChecked)
	expect.Equal(t, "nodes of the kill test", v.rig.FailoverCluster(v.recommended).Nodes, 3)
}
