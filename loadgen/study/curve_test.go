package study

import (
	"fmt"
	"testing"
	"time"

	"headroom/loadgen/experiment"
	"headroom/loadgen/result"
	"headroom/workloads"
	"headroom/workloads/expect"
)

func TestASampleHasTheWorstLatencyOfReadsAndOfWrites(t *testing.T) {
	op := func(p99 *float64) result.Operation {
		return result.Operation{Count: 1, Response: result.Percentiles{P99: p99}}
	}
	s := &experiment.Trial{Dir: t.TempDir()}
	s.Summary.Operations = map[string]result.Operation{"get": op(new(900.0)), "put": op(new(4000.0)), "update": op(new(5000.0)), "insert": {}}
	if got := sampleOf(s); *got.Reads.P99US != 900 || *got.Writes.P99US != 5000 {
		t.Errorf("p99 of reads %v and of writes %v, want 900 and 5000", *got.Reads.P99US, *got.Writes.P99US)
	}
	s.Summary.Operations["put"] = op(nil) // operations failed
	if got := sampleOf(s); got.Writes.P99US != nil {
		t.Errorf("p99 of writes %v, want infinite", *got.Writes.P99US)
	}
}

func TestTheCPUUseOfASliceNeedsBothSamplesOfEveryNode(t *testing.T) {
	f := func(want float64, second ...result.NodeSample) {
		t.Helper()
		dir := t.TempDir()
		w, err := result.Create(dir)
		must(t, err)
		w.Workload([]byte("version: 1"))
		w.Environment(&result.Environment{})
		for _, node := range []string{"node1", "node2"} {
			w.Node(node, result.NodeSample{Up: true, TSec: -0.1, CPUSec: 5})
		}
		for i, s := range second {
			w.Node(fmt.Sprint("node", i+1), s)
		}
		w.Summary(&result.Summary{Format: result.Format})
		must(t, w.Close())
		expect.Deep(t, "cores", busyNodeCores(dir), want)
	}
	f(0.75, result.NodeSample{Up: true, TSec: 0.4, CPUSec: 5.25}, result.NodeSample{Up: true, TSec: 0.9, CPUSec: 5.25})
	f(0, result.NodeSample{Up: true, TSec: 0.4, CPUSec: 5.25})
	f(0, result.NodeSample{Up: true, TSec: 0.4, CPUSec: 5.25}, result.NodeSample{TSec: 0.9}) // the node was down
}

func TestAServerThatDoesNothingAnswersEveryOperation(t *testing.T) {
	all, err := measureEcho(t.Context(), nullSpec(t).Workload, 5000, 0, 50*time.Millisecond)
	if err != nil || all.OK < 100 || all.OK != all.Count || !(*all.Service.P50 > 1) {
		t.Errorf("%+v, %v; want about 250 round trips", all, err)
	}
}

func TestOnlyProbesWithEqualNodesShareThem(t *testing.T) {
	probe := func(change func(*Contender)) Contender {
		k := Contender{Spec: &experiment.Spec{Nodes: 4, NodeFlags: map[string]string{"replication-factor": "2"}}, Shareable: true}
		change(&k)
		return k
	}
	a := probe(func(*Contender) {})
	expect.Deep(t, "other clients", a.sharesNodesWith(probe(func(k *Contender) { k.Spec.Clients = 2 })), true)
	for _, change := range []func(*Contender){func(k *Contender) { k.Shareable = false }, func(k *Contender) { k.Spec.Nodes = 1 },
		func(k *Contender) { k.Spec.Storage.Spec = "file" }, func(k *Contender) { k.Spec.NodeFlags["compression"] = "true" }} {
		b := probe(change)
		expect.Deep(t, fmt.Sprintf("%+v", b.Spec), a.sharesNodesWith(b) || b.sharesNodesWith(a), false)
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
