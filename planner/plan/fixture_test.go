package plan

import (
	"math"
	"testing"

	"headroom/planner/catalog"
	"headroom/planner/model"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
	"headroom/planner/topology/partitioned"
)

// A fixture is the input of a plan in which every number is round and certain, so that a test can
// work out its expected values from the documented formulas.
type fixture struct {
	Input
	t *testing.T
}

// testCache is shared by all fixtures, because a partition table takes milliseconds.
var testCache = NewShapes()

// testShapes holds the shapes of the default store.
var testShapes = testCache.forTopology(partitioned.Topology{})

// newFixture returns 160,000 reads and 40,000 writes a second for the named store, on roundType.
// A node may use 96 GB of memory, 4 cores, 400 MB/s and 400,000 packets a second.
func newFixture(t *testing.T, store string, sets ...string) *fixture {
	t.Helper()
	f := &fixture{t: t, Input: Input{Requirements: smallRequirements(t), Types: []catalog.MachineType{roundType("box")}, Shapes: testCache}}
	f.Requirements.ApplyDefaultModes(false) // all stores have these modes; commit_test.go has the costs of the others
	f.Requirements.Sources = nil            // no value is a guess
	f.Model = &model.Model{
		Format: model.Format, Store: store, CPUScalingError: model.Exact(1),
		ReadCPU: model.Exact(2), WriteCPU: model.Exact(3), ReplicaCPU: model.Exact(5), MigrateCPU: model.Exact(7),
		PerKiBCPU: model.Exact(1.024), ReplicaKiBCPU: model.Exact(2.048), // 1 and 2 ns per byte
		MessageOverheadBytes: model.Exact(60), MigrateBytesPerSec: model.Exact(50e6), MigrateRecordsPerSec: model.Exact(100e3),
		Failover: model.Exact(4), BaseMemoryBytes: 30e6,
	}
	f.set("reads=160k/s", "writes=40k/s", "draws=100", "limits.memory=0.8", "limits.memory-reserve=8GB", "limits.cpu=0.5",
		"limits.network=0.4", "limits.device-iops=0.6", "limits.device-bandwidth=0.7")
	return f.set(sets...)
}

// valkeyFixture has 80 million keys of 1,000 bytes that take 1,250 bytes of memory each: 80 GB to
// send and 100 GB to store.
func valkeyFixture(t *testing.T, sets ...string) *fixture {
	t.Helper()
	return newFixture(t, "valkey", "records=80M", "key-bytes=20", "value-size=980", "today.store=valkey",
		"observed-memory-per-key=1250").set(sets...)
}

// aerospikeFixture has 50 million records of 48 + 1,952 bytes: 100 GB of data and 3.2 GB of index.
func aerospikeFixture(t *testing.T, sets ...string) *fixture {
	t.Helper()
	return newFixture(t, "aerospike", "records=50M", "value-size=1952").set(sets...)
}

// flashFixture is aerospikeFixture with the records on two devices of 200 GB.
func flashFixture(t *testing.T, sets ...string) *fixture {
	t.Helper()
	f := aerospikeFixture(t, "storage=flash").set(sets...)
	k := f.machineType()
	k.Devices, k.DeviceBytes, k.ReadIOPS, k.WriteIOPS, k.ReadBytesPerSec, k.WriteBytesPerSec = 2, 200e9, 400e3, 200e3, 2e9, 1e9
	return f
}

func roundType(name string) catalog.MachineType {
	return catalog.MachineType{Name: name, VCPU: 8, StatedVCPUSpeed: 1, RAMBytes: 128e9,
		BaselineBandwidth: 1e9, PacketsPerSec: 1e6, DWPD: math.NaN(),
		USDPerHour: 0.5, Confidence: catalog.Published}
}

func (f *fixture) set(sets ...string) *fixture {
	f.t.Helper()
	if err := f.Requirements.Set(sets...); err != nil {
		f.t.Fatal(err)
	}
	return f
}

// machineType returns the first machine type, which the caller may change.
func (f *fixture) machineType() *catalog.MachineType { return &f.Types[0] }

func (f *fixture) namespace() *requirements.Namespace { return &f.Requirements.Namespaces[0] }

func (f *fixture) planner() *Planner {
	f.t.Helper()
	pl, err := New(f.Input)
	if err != nil {
		f.t.Fatal(err)
	}
	return pl
}

// medians returns the demand and the first machine type with every input at its median.
func (f *fixture) medians() (*Demand, *Machine) {
	f.t.Helper()
	pl := f.planner()
	return &pl.MedianDemand, new(pl.MedianMachine(&pl.Types[0]))
}

// loads evaluates the states of a shape.
func (f *fixture) loads(s *Shape) *Loads {
	f.t.Helper()
	d, k := f.medians()
	var l Loads
	EvaluateStates(s, d, k, &l)
	return &l
}

// candidate evaluates so many nodes with the redundancy of the requirements. The candidate is marked as
// feasible whatever its loads are.
func (f *fixture) candidate(nodes int) (*Planner, *Candidate) {
	f.t.Helper()
	pl := f.planner()
	c := pl.Candidates()[0]
	c.Layout.Nodes, c.Feasible = nodes, true
	Evaluate(pl.Shapes.Of(c.Layout), 1, &pl.MedianDemand, new(pl.MedianMachine(c.MachineType)), &c.Loads)
	return pl, c
}

// use returns the utilization of a resource in one state of so many nodes.
func (f *fixture) use(nodes int, state planfile.State, r planfile.Resource) float64 {
	f.t.Helper()
	_, c := f.candidate(nodes)
	return c.Loads.Utilization[state][r]
}

func (f *fixture) search() (*Planner, []Candidate) {
	f.t.Helper()
	pl := f.planner()
	candidates, err := pl.Search(f.t.Context())
	if err != nil {
		f.t.Fatal(err)
	}
	return pl, candidates
}

// equal checks a value up to rounding errors.
func equal(t *testing.T, what string, got, want float64) {
	t.Helper()
	within(t, what, got, want, 1e-9)
}

// within checks a value up to a relative error.
func within(t *testing.T, what string, got, want, tolerance float64) {
	t.Helper()
	if got != want && (math.IsInf(want, 0) || !(math.Abs(got-want) <= tolerance*math.Abs(want))) {
		t.Errorf("%s = %.10g, want %.10g", what, got, want)
	}
}

// utilizations holds the utilization of each resource in one state.
type utilizations = [planfile.NumResources]float64

func wantUtilizations(t *testing.T, l *Loads, state planfile.State, want utilizations) {
	t.Helper()
	for r := range planfile.NumResources {
		equal(t, state.Key()+" "+r.Key(), l.Utilization[state][r], want[r])
	}
}

// allValues returns the values of all samples.
func allValues[T any](s Sampled[T]) (list []T) {
	for i := range s.Len() {
		list = append(list, *s.At(i))
	}
	return list
}
