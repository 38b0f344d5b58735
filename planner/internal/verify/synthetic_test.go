package verify

import (
	"fmt"
	"math"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"headroom/loadgen/result"
	"headroom/planner/internal/rig"
	"headroom/planner/model"
	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
	"headroom/planner/store/registry"
	"headroom/workloads/expect"
)

// roundOriginal is the verifier that every roundVerifier copies, because a new one takes 10 ms.
var roundOriginal *verifier

// roundVerifier returns a verifier of six nodes with four cores and two replicas, whose load and
// costs are round numbers. A value of 1,000 bytes is encoded in 1,006 and takes 1,072 on a device.
// The caller may change the candidate, the requirements, the load and the costs.
func roundVerifier(t *testing.T) *verifier {
	t.Helper()
	if roundOriginal == nil {
		r := newReplay(t, "")
		for _, cost := range r.model.CPUCosts() {
			*cost = model.Exact(0)
		}
		r.model.ReadCPU, r.model.WriteCPU, r.model.ReplicaCPU = model.Exact(10), model.Exact(20), model.Exact(30)
		r.model.PerKiBCPU = model.Exact(1.024) // 1 us for 1,000 bytes
		r.model.StrongReadCPU = 1
		r.machineType.VCPU, r.machineType.Cores, r.model.Host.Cores = 4, 4, 4
		roundOriginal = newTestVerifier(t, Config{Plan: r.plan("a.reads=10k/s"), NodeBinary: fakeNode})
	}
	v := new(*roundOriginal)
	v.Plan, v.evaluator, v.result = new(*v.Plan), new(*v.evaluator), &planfile.Verification{}
	v.evaluator.Model, v.Plan.MigrateRate, v.pinnedCores = new(*v.evaluator.Model), 0, 0
	v.recommended = &planfile.Candidate{Type: "small", Nodes: 6, Copies: 2, Racks: 1, BusiestResource: &planfile.Bottleneck{},
		WhyNotFewer: &planfile.SmallerCluster{}}
	v.evaluator.Demand = plan.PeakLoad{Records: 8e6, RecordBytes: 1006, OpBytes: 1006, Reads: 90e3,
		Writes: 30e3, BusiestNodeShare: 0.2, VCPU: 4,
		Devices: 2, Clients: model.Clients{Connections: 40, PipelineDepth: 3}}
	v.evaluator.Costs = plan.Costs{PerByteCPU: 2e-9, MigrateCPU: 8e-6, MessageOverheadBytes: 94,
		MigrateBytesPerSec: 50.3e6, MigrateRecordsPerSec: 40e3,
		Failover: 0.15, BaseMemoryBytes: 20e6, ReadIOPS: 50e3, WriteIOPS: 10e3, ReadBytesPerSec: 500e6,
		WriteBytesPerSec: 200e6, BlockBytes: 100e3}
	setNamespaces(t, v, "records: 8M, value-size: 1000B, reads: 90k/s, writes: 30k/s")
	return v
}

// setNamespaces replaces the requirements by ones with these namespaces, named n0, n1 and so on.
func setNamespaces(t *testing.T, v *verifier, namespaces ...string) {
	t.Helper()
	text := "version: 1\nnamespaces:\n"
	for i, n := range namespaces {
		text += fmt.Sprintf("  - {name: n%d, %s}\n", i, n)
	}
	r, err := requirements.Parse("needs.yaml", []byte(text))
	if err != nil {
		t.Fatal(err)
	}
	v.Plan.Requirements = r
}

// valkeyVerifier is roundVerifier for Valkey with the given number of shards.
func valkeyVerifier(t *testing.T, shards int) *verifier {
	t.Helper()
	v := roundVerifier(t)
	s, err := registry.Open(model.StoreID{Name: "valkey"})
	if err != nil {
		t.Fatal(err)
	}
	v.store, v.Plan.Store, v.recommended.Sharding = s, s.ID(), &planfile.Sharding{Shards: shards}
	v.Plan.Requirements.Store.NodeTimeout = 2
	if err := v.openRig(); err != nil {
		t.Fatal(err)
	}
	return v
}

// nodeUse is the steady use of one node. The rates are per second.
type nodeUse struct {
	cores, sent, received float64
	withPeers             float64 // the part of sent and received that is exchanged with other nodes
	usedBytes             int64
}

// steadyRun returns an open loop of ten seconds on an otherwise idle machine of the planned type.
// The counters of the nodes do not begin at zero.
func steadyRun(gets, puts int64, nodes ...nodeUse) *rig.Run {
	r := &result.Run{Dir: "run", Nodes: map[string][]result.NodeSample{},
		Environment: result.Environment{CPUModel: recordedCPU, Cores: 4}}
	r.Summary.DurationSec, r.Summary.OfferedOpsPerSec = 10, float64(gets+puts)
	r.Summary.All = result.Operation{Count: 10 * (gets + puts), OK: 10 * (gets + puts)}
	for sec := range 10 {
		r.Series = append(r.Series, result.SeriesRow{TSec: sec, Op: "get", OK: gets},
			result.SeriesRow{TSec: sec, Op: "put", OK: puts})
		r.Generator = append(r.Generator, result.GeneratorSample{TSec: float64(sec + 1)})
	}
	for i, n := range nodes {
		name := fmt.Sprint("node", i+1)
		for at := 1.0; at <= 9; at++ {
			r.Nodes[name] = append(r.Nodes[name], result.NodeSample{Up: true, TSec: at, CPUSec: 7 + n.cores*at,
				UsedBytes:    n.usedBytes,
				NetSentBytes: int64(5e6 + n.sent*at), NetReceivedBytes: int64(3e6 + n.received*at), NetPeerBytes: int64(n.withPeers * at)})
		}
	}
	return &rig.Run{Run: r}
}

// withHostCPU sets the utilization of the whole machine in every second, in percent.
func withHostCPU(m *rig.Run, pct float64) *rig.Run {
	for i := range m.Generator {
		m.Generator[i].HostCPUPct = pct
	}
	return m
}

// samples is a number of operations that started in one second and took the same time.
type samples struct {
	op     string
	kind   result.Kind
	second int
	count  int64
	took   time.Duration
}

// withFiles gives m a run folder with the histograms and whatever else write adds. write may be nil.
func withFiles(t *testing.T, m *rig.Run, write func(*result.Writer), list ...samples) *rig.Run {
	t.Helper()
	m.Dir, m.Summary.MeasuredFrom = filepath.Join(t.TempDir(), "run"), time.Unix(1_800_000_000, 0)
	w, err := result.Create(m.Dir)
	if err != nil {
		t.Fatal(err)
	}
	m.Summary.Operations = map[string]result.Operation{}
	for _, s := range list {
		h, from := result.NewHistogram(), m.Summary.MeasuredFrom.Add(time.Duration(s.second)*time.Second)
		if err := h.RecordValues(int64(s.took), s.count); err != nil {
			t.Fatal(err)
		}
		w.WriteInterval(s.op, s.kind, h, from, from.Add(time.Second))
		m.Summary.Operations[s.op] = result.Operation{Count: 1000, OK: 1000}
	}
	if write != nil {
		write(w)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return m
}

// request is a run that a verifier requested. setup is the text of the function describeConditions.
type request struct {
	setup string
	rate  float64 // zero for a closed loop
}

// supplyRuns makes v use the runs of these names, and returns the requests that v then makes.
func supplyRuns(t *testing.T, v *verifier, runs map[string]*rig.Run) map[string]request {
	requests := map[string]request{}
	v.lookupOrRun = func(key runKey, _ func() (*rig.Run, error)) (*rig.Run, error) {
		setup, rateText, _ := strings.Cut(key.conditions, "\n")
		rate, err := strconv.ParseFloat(rateText, 64)
		if err != nil || runs[key.name] == nil {
			t.Fatalf("unexpected run %s: %s", key.name, key.conditions)
		}
		requests[key.name] = request{setup, rate}
		return runs[key.name], nil
	}
	return requests
}

func runFindings(t *testing.T, of test) []finding {
	t.Helper()
	list, err := of.run(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return list
}

func wantNear(t *testing.T, name string, got, want float64) {
	t.Helper()
	if !(math.Abs(got-want) <= 1e-6*math.Abs(want)) {
		t.Errorf("%s = %.9g, want %.9g", name, got, want)
	}
}

// wantRow checks the planned and the measured value of a finding.
func wantRow(t *testing.T, f finding, unit string, planned, measured float64) {
	t.Helper()
	if len(f.comparedRows) != 1 || f.comparedRows[0].Predicted == nil || f.comparedRows[0].Measured == nil {
		t.Fatalf("%s has no comparison: %s", f.name, f.text)
	}
	expect.Equal(t, f.name+": unit", f.comparedRows[0].Unit, unit)
	wantNear(t, f.name+": planned", *f.comparedRows[0].Predicted, planned)
	wantNear(t, f.name+": measured", *f.comparedRows[0].Measured, measured)
}

// wantCorrection checks the factors that the findings together apply to a plan.
func wantCorrection(t *testing.T, want plan.Correction, list ...finding) {
	t.Helper()
	var got plan.Correction
	for _, f := range list {
		f.applyCorrection(&got)
	}
	if fmt.Sprintf("%.5g", got) != fmt.Sprintf("%.5g", want) {
		t.Errorf("%s: correction %+v, want %+v", list[0].name, got, want)
	}
}

// wantTolerance checks that a cost agrees with the plan up to the square root of its documented
// tolerance, and is raised beyond it. find returns the finding for a ratio of measured to planned cost.
func wantTolerance(t *testing.T, tolerance float64, find func(ratio float64) finding) {
	t.Helper()
	for margin, raised := range map[float64]bool{0.998: false, 1.002: true} {
		if f := find(margin * math.Sqrt(tolerance)); (f.raiseModelCost != nil) != raised {
			t.Errorf("at %g times the root of %g, raised is %v, want %v: %s", margin, tolerance, !raised, raised, f.text)
		}
	}
}
