package study

import (
	"fmt"
	"math"
	"testing"
	"time"

	"headroom/loadgen/experiment"
	"headroom/loadgen/result"
	"headroom/loadgen/rounds"
	"headroom/workloads"
	"headroom/workloads/expect"
)

const ms = time.Millisecond

func TestASampleHasThePercentilesOfReadsAndOfWrites(t *testing.T) {
	dir := t.TempDir()
	w, err := result.Create(dir)
	must(t, err)
	s := &result.Summary{Format: result.Format, AchievedOpsPerSec: 1000,
		Operations: map[string]result.Operation{"get": {Count: 200}, "put": {Count: 200}, "update": {Count: 210}}} // ten updates failed
	for op := range s.Operations {
		h := result.NewHistogram()
		for ms := range int64(200) {
			must(t, h.RecordValue((ms+1)*1e6))
		}
		w.WriteInterval(op, result.Response, h, time.Unix(1, 0), time.Unix(2, 0))
	}
	w.WriteNodeSample("node1", result.NodeSample{Up: true, CPUSec: 5})
	w.WriteNodeSample("node1", result.NodeSample{Up: true, TSec: 0.5, CPUSec: 5.25})
	w.WriteSummary(s)
	must(t, w.Close())
	got, err := sampleOf(dir)
	must(t, err)
	ms := func(us *float64) float64 { return math.Round(*us / 1e3) }
	expect.DeepEqual(t, "reads, writes, all and CPU time",
		[]any{ms(got.Reads.P50US), ms(got.Reads.P99US), ms(got.Writes.P50US), got.Writes.P99US == nil, ms(got.All.P50US), got.CPUUS},
		[]any{100.0, 198.0, 103.0, true, 102.0, 500.0})
	expect.DeepEqual(t, "no operations", new(responseTimes).percentiles(), rounds.ZeroPercentiles())
}

func TestTheCPUUseOfASliceNeedsBothSamplesOfEveryNode(t *testing.T) {
	f := func(want float64, second ...result.NodeSample) {
		t.Helper()
		first := result.NodeSample{TSec: -0.1, CPUSec: 0.5}
		r := &result.Run{Nodes: map[string][]result.NodeSample{"a": {first, {TSec: 0.4, CPUSec: 0.75}},
			"b": append([]result.NodeSample{first}, second...)}}
		r.Summary = result.Summary{IsSlice: true, DurationSec: 0.9}
		total, busiest := busyNodeCores(r)
		expect.DeepEqual(t, "cores", []float64{total, busiest}, []float64{want, min(want, 0.5)})
	}
	f(0.75, result.NodeSample{TSec: 0.9, CPUSec: 0.75})
	f(0.75, result.NodeSample{TSec: 10, CPUSec: 0.75}) // the generator was suspended
	f(0)
	f(0, result.NodeSample{TSec: 0.9}) // the node was down
}

func TestASliceAtALowRateIsLonger(t *testing.T) {
	for rate, want := range map[float64]time.Duration{5000: time.Second, 800: 1500 * ms, 100: 2 * time.Second, 10: 10 * time.Second} {
		expect.DeepEqual(t, fmt.Sprint("at ", rate), openLoopLength(time.Second, rate), want)
	}
}

func TestOnlyAFastLocalMaximumHasShortSlices(t *testing.T) {
	f := func(hosts *experiment.Hosts, lastMaximum, load float64, want ...time.Duration) {
		t.Helper()
		spec := &experiment.Spec{Hosts: hosts}
		spec.Warmup, spec.Duration = 100*ms, time.Second
		c := &curveStudy{closedRates: map[int]float64{0: lastMaximum}, contenders: []Contender{{Spec: spec}}}
		warmup, length := c.phases(0, rounds.Step{Load: load}, load)
		expect.DeepEqual(t, fmt.Sprint("phases at ", load, " of ", lastMaximum), []time.Duration{warmup, length}, want)
	}
	f(nil, 2400, 0, 50*ms, 500*ms)
	f(nil, 2399, 0, 100*ms, time.Second)
	f(nil, 2400, 2000, 100*ms, time.Second)
	f(&experiment.Hosts{}, 2400, 0, 100*ms, time.Second)
}

func TestALittleStealTimeSpoilsALatency(t *testing.T) {
	f := func(by result.Interference, nodes, generator float64, want result.Interference) {
		t.Helper()
		expect.DeepEqual(t, "cause", latencyInterference(by, result.CPUShares{Steal: nodes}, result.CPUShares{Steal: generator}), want)
	}
	f("", 0.009, 0.009, "")
	f("", 0.01, 0, result.BySteal)
	f("", 0, 0.01, result.BySteal)
	f(result.ByOtherProcess, 0.05, 0, result.ByOtherProcess)
}

func TestANoOpServerRespondsToEveryOperation(t *testing.T) {
	all, err := measureEcho(t.Context(), nullSpec(t), 5000, 0, 50*time.Millisecond)
	if err != nil || all.Operations < 100 || all.Failures > 0 || all.All.P99US == nil || !(all.All.Histogram.Quantile(0.5) > 1) {
		t.Errorf("%+v, %v; want about 250 round trips", all, err)
	}
}

func TestOnlyProbesWithEqualNodesShareThem(t *testing.T) {
	probe := func(change func(*Contender)) Contender {
		k := Contender{Spec: &experiment.Spec{Nodes: 4, NodeFlags: map[string]string{"replication-factor": "2"}}, CanShareNodes: true}
		change(&k)
		return k
	}
	a := probe(func(*Contender) {})
	expect.DeepEqual(t, "other clients", a.sharesNodesWith(probe(func(k *Contender) { k.Spec.Clients = 2 })), true)
	for _, change := range []func(*Contender){func(k *Contender) { k.CanShareNodes = false }, func(k *Contender) { k.Spec.Nodes = 1 },
		func(k *Contender) { k.Spec.Storage.Spec = "file" }, func(k *Contender) { k.Spec.NodeFlags["compression"] = "true" }} {
		b := probe(change)
		expect.DeepEqual(t, fmt.Sprintf("%+v", b.Spec), a.sharesNodesWith(b) || b.sharesNodesWith(a), false)
	}
}

func TestOnlyStarvedNodesMayServeStaleReads(t *testing.T) {
	f := func(a result.Audit, starved, wantError bool) {
		t.Helper()
		if err := checkSlice(&result.Summary{Audit: a}, starved); (err != nil) != wantError {
			t.Errorf("%+v, starved %v: error %v", a, starved, err)
		}
	}
	f(result.Audit{}, false, false)
	f(result.Audit{StaleReads: 1}, false, true)
	f(result.Audit{StaleReads: 1}, true, false)
	f(result.Audit{Corrupt: 1}, true, true)
}

func TestADeviceRunHoldsMoreDataThanTheNodeCaches(t *testing.T) {
	o := experiment.NewSpec(&workloads.Workload{Records: 10_000, ValueSize: workloads.FixedSize(976)})
	o.Nodes, o.Storage.Prefix = 4, new("")
	SizeForDevice(o, 128<<20)
	if o.Workload.Records != 256<<10 || o.NodeFlags["device-size"] != "512MiB" {
		t.Errorf("%d records on devices of %s, want 262144 on 512MiB", o.Workload.Records, o.NodeFlags["device-size"])
	}
}

func TestNodesAreAsBusyAsTheirScarcestCPU(t *testing.T) {
	f := func(name string, cores int, use *result.CPUUse, want float64) {
		t.Helper()
		k := Contender{Spec: &experiment.Spec{Nodes: 2}, Cores: cores}
		expect.DeepEqual(t, name, k.nodeUtilization(&rounds.Sample{OpsPerSec: 10e3, CPUUS: 70, BusiestNodeCores: 0.6, CPUUse: use}), want)
	}
	f("a shared core", 1, nil, 0.7)
	f("a busy primary", 2, nil, 0.6)
	f("four cores each", 8, nil, 0.15)
	f("other processes", 1, &result.CPUUse{Nodes: result.CPUShares{Own: 0.7, Others: 0.2, Steal: 0.05}}, 0.95)
}

func TestASliceAtAPlannedLoadHasEnoughReadsAndWrites(t *testing.T) {
	f := func(readShare, rate float64, want time.Duration) {
		t.Helper()
		spec := &experiment.Spec{Workload: &workloads.Workload{}}
		spec.Duration = 300 * time.Millisecond
		spec.Workload.SetReadShare(readShare)
		c := curveStudy{contenders: []Contender{{Spec: spec}}}
		_, length := c.phases(0, rounds.Step{Load: rate, IsPlanned: true}, rate)
		expect.Equal(t, "length", length.Round(time.Millisecond), want)
	}
	f(0.5, 10_000, 300*time.Millisecond)
	f(0.99, 10_000, 660*time.Millisecond)
	f(0.01, 10_000, 660*time.Millisecond)
	f(0.999, 10_000, 1200*time.Millisecond)
	f(1, 10_000, 300*time.Millisecond)
}
