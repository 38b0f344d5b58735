package model

import (
	"fmt"
	"math"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"headroom/workloads/expect"
)

// measuredModel returns a valid model whose device has two channels and reads in 100 us.
func measuredModel(t *testing.T) *Model {
	m, times := Priors(), newDist(t, []float64{0, 1}, []float64{100, 100})
	m.IsDefaultEstimate, m.IdleReadLatency, m.IdleWriteLatency = false, times, times.Scale(2)
	m.Devices = map[string]Device{"d": {Channels: 2, ReadLatency: times, WriteLatency: times, ReadIOPS: 1, WriteIOPS: 2, ReadBytesPerSec: 3,
		WriteBytesPerSec: 4,
		ReadCPU:          5, WriteCPU: 6, WakeCPU: 7}}
	return m
}

func TestModelIsValidUpToEachLimit(t *testing.T) {
	device := func(change func(*Device, float64)) func(*Model, float64) {
		return func(m *Model, v float64) {
			d := m.Devices["d"]
			change(&d, v)
			m.Devices["d"] = d
		}
	}
	for _, c := range []struct {
		says           string
		valid, invalid float64
		set            func(*Model, float64)
	}{
		{"write_cpu_us", 1e-9, 0, func(m *Model, v float64) { m.WriteCPU.P10 = v }},
		{"failover_s", 0, -1, func(m *Model, v float64) { m.Failover.P10 = v }},
		{"memory_factor", 0, -0.1, func(m *Model, v float64) { m.MemoryFactor = v }},
		{"device_factor", 0, -0.1, func(m *Model, v float64) { m.DeviceFactor = v }},
		{"idle_cpu_us", 0, -0.1, func(m *Model, v float64) { m.IdleCPU = v }},
		{"idle_cpu_us", 0, math.Inf(1), func(m *Model, v float64) { m.IdleCPU = v }},
		{"scale", 0, -0.1, func(m *Model, v float64) { m.Scalability.Alpha = v }},
		{"scale", 0, -0.1, func(m *Model, v float64) { m.Scalability.Beta = v }},
		{"scale", 0, math.Inf(1), func(m *Model, v float64) { m.Scalability.Beta = v }},
		{"errors.throughput", 0, -0.1, func(m *Model, v float64) { m.Errors.Throughput = v }},
		{"errors.p99: the model is contradicted by its own runs, with an error of 101%", 1, 1.01,
			func(m *Model, v float64) { m.Errors.P99 = v }},
		{"the mean read takes 100 us", 200, 201, func(m *Model, v float64) { m.ReadCPU = Exact(v) }},
		{"channels", 1, 0, device(func(d *Device, v float64) { d.Channels = int(v) })},
		{"channels", 65536, 65537, device(func(d *Device, v float64) { d.Channels = int(v) })},
		{"read_cpu_us", 0, -0.1, device(func(d *Device, v float64) { d.WakeCPU = v })},
		{"read_cpu_us", 0, math.Inf(1), device(func(d *Device, v float64) { d.WriteCPU = v })},
		{"migrate_records_per_s", 0, -0.1, device(func(d *Device, v float64) { d.MigrateRecordsPerSec = v })},
		{"rates", 0.1, 0, device(func(d *Device, v float64) { d.WriteBytesPerSec = v })},
		{"read_iops", 40000, 40001, device(func(d *Device, v float64) { d.ReadIOPS = v })}, // twice what the channels serve
	} {
		m := measuredModel(t)
		c.set(m, c.valid)
		if m.Validate() != nil {
			t.Errorf("%s at %g: %v", c.says, c.valid, m.Validate())
		}
		c.set(m, c.invalid)
		if !strings.Contains(fmt.Sprint(m.Validate()), c.says) {
			t.Errorf("%s at %g: %v", c.says, c.invalid, m.Validate())
		}
	}
	m := measuredModel(t)
	m.IdleWriteLatency = Dist{}
	expect.Equal(t, "valid and predicts latency with reads only", [2]bool{m.Validate() == nil, m.HasLatency()}, [2]bool{})
}

func TestModelSurvivesItsFile(t *testing.T) {
	want, path := measuredModel(t), filepath.Join(t.TempDir(), "model.json")
	old := *want
	old.CPUScalingError = Estimate{} // which stands for the default
	if err := old.Save(path); err != nil {
		t.Fatal(err)
	}
	if got, err := Load(path); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("loaded %+v, %v; want %+v", got, err, want)
	}
	old.Format = "other"
	if err := old.Save(path); err != nil {
		t.Fatal(err)
	}
	if _, err := Load(path); err == nil {
		t.Error("another format was loaded")
	}
}

func TestScaleCPUChangesOnlyTheCostsOfRequests(t *testing.T) {
	m, was := measuredModel(t), measuredModel(t)
	want := measuredModel(t)
	for _, cost := range []*Estimate{&want.ReadCPU, &want.WriteCPU, &want.ReplicaCPU, &want.PerKiBCPU, &want.ReplicaKiBCPU,
		&want.BatchCPU,
		&want.ReplicaBatchCPU, &want.WakeCPU, &want.ReplicaWakeCPU} {
		*cost = Estimate{3 * cost.P10, 3 * cost.P50, 3 * cost.P90}
	}
	d := want.Devices["d"]
	d.ReadCPU, d.WriteCPU, d.WakeCPU = 15, 18, 21
	want.Devices["d"], want.IdleCPU = d, 3*m.IdleCPU
	want.FlashReadCPU *= 3
	strongRead, sync := m.ModeCosts()
	want.StrongReadCPU, want.SyncCPU = 3*strongRead, 3*sync
	if got := m.ScaleCPU(3); !reflect.DeepEqual(got, want) || !reflect.DeepEqual(m, was) {
		t.Errorf("scaled %+v, want %+v; the original is %+v", got, want, m)
	}
}

func TestWhichCostsAreDefaults(t *testing.T) {
	for field, want := range map[string][2]bool{"wake_cpu_us": {}, "per_kib_cpu_us": {true, false},
		"migrate_records_per_s": {false, true}} {
		m := &Model{UnmeasuredFields: []string{"scale", field}}
		expect.Equal(t, "CPU and rebuild rate without "+field, [2]bool{m.UsesDefaultCPU(), m.UsesDefaultRebuildRate()}, want)
	}
	m := measuredModel(t)
	expect.Equal(t, "latency and batching", [3]bool{m.HasLatency(), m.HasBatchCosts(), new(Model).HasBatchCosts()}, [3]bool{true, true, false})
	m.IsDefaultEstimate = true
	expect.Equal(t, "defaults and latency of a prior", [2]bool{m.UsesDefaultRebuildRate(), m.HasLatency()}, [2]bool{true, false})
	m = &Model{WriteCPU: NewEstimate(1, 2, 3), ReadCPU: Exact(4), Failover: NewEstimate(5, 6, 7)}
	expect.Equal(t, "uncertain", fmt.Sprint(m.UncertainInputs()), "[{model.failover_s [5, 6, 7]} {model.write_cpu_us [1, 2, 3]}]")
}

func TestPlansUseTheNamedDeviceOrNVMeOrTheSlowest(t *testing.T) {
	m := &Model{Devices: map[string]Device{"a": {ReadIOPS: 9}, "b": {ReadIOPS: 2}, "c": {ReadIOPS: 2}}}
	f := func(want string) {
		t.Helper()
		for range 16 { // the order of a map varies
			if name, d := m.PlanDevice(); name != want || d.ReadIOPS != m.Devices[want].ReadIOPS {
				t.Fatalf("device %q with %g IOPS, want %q", name, d.ReadIOPS, want)
			}
		}
	}
	f("b")
	m.Devices["nvme"] = Device{ReadIOPS: 7}
	f("nvme")
	m.Device = "a"
	f("a")
	if c, err := measuredModel(t).WithDevice("emulated:d"); err != nil || c.Device != "d" {
		t.Errorf("emulated:d selects %q, %v", c.Device, err)
	}
	if _, err := measuredModel(t).WithDevice("e"); err == nil {
		t.Error("an unknown device was selected")
	}
}
