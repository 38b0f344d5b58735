package fit

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"headroom/loadgen/result"
	"headroom/planner/internal/rig"
	"headroom/planner/model"
	"headroom/workloads/expect"
)

func TestDeviceUseOfARun(t *testing.T) {
	r := &result.Run{Devices: map[string][]result.DeviceSample{
		"a": {{TSec: 2, OverSec: 2, ReadsPerS: 9e9, WritesPerS: 10, WriteBPerS: 5e6, WriteUS: 2000}, // loading counts only for writes
			{TSec: 3, OverSec: 2, ReadsPerS: 100, ReadBPerS: 4e5, ReadUS: 300},
			{TSec: 9, OverSec: 6, ReadsPerS: 500, ReadBPerS: 8e5, ReadUS: 100}},
		"b": {{TSec: 5, OverSec: 4, ReadsPerS: 200, ReadBPerS: 1e5, ReadUS: 50, WritesPerS: 5, WriteBPerS: 2e6, WriteUS: 1000},
			{TSec: 6, OverSec: 1}, {TSec: 10, OverSec: 1, ReadsPerS: 9e9}}}}
	want := rig.DeviceIO{Reads: (400 + 200) / 2, ReadBytes: (7e5 + 1e5) / 2, ReadUS: (200*300 + 3000*100 + 800*50) / 4000.0,
		WriteBytesPerBusySec: 18e6 / 0.06}
	expect.EqualSixDigits(t, "a device for each node", (&rig.Run{Run: r}).DeviceIO(1, 9), want)
	want.Reads, want.ReadBytes = 600, 8e5
	for _, r.Summary.Generator = range []result.Generator{{LocalNodes: 2}, {SharedHost: true}} {
		expect.EqualSixDigits(t, "one shared device", (&rig.Run{Run: r}).DeviceIO(1, 9), want)
	}
}

// deviceRun returns a run with values of 100 bytes on a real device that writes 200 blocks of 128 KiB a second.
func deviceRun(readsPerSec, readUS float64) *observation {
	o := &observation{valueBytes: 100, readsPerGet: 0.5, utilization: 0.7, device: &result.Device{Spec: "file"},
		deviceIO: rig.DeviceIO{Reads: readsPerSec, ReadUS: readUS, WriteBytesPerBusySec: 200 * 128 << 10}}
	o.serviceHistograms[readKind] = constantTimes(10, 999)
	return o
}

func TestTheCostOfACommitComesFromTheProfile(t *testing.T) {
	f := func(syncRow string) model.Dist {
		file := filepath.Join(t.TempDir(), "p.yaml")
		text := "version: 1\nname: p\nchannels: 4\nservice:\n- {op: read, size: 4KiB, p50: 90us}\n- {op: write, size: 4KiB, p50: 30us}\n"
		if err := os.WriteFile(file, []byte(text+syncRow), 0o600); err != nil {
			t.Fatal(err)
		}
		_, d, err := deviceFromProfile(file)
		if err != nil {
			t.Fatal(err)
		}
		return d.CommitLatency
	}
	if unknown, us := f(""), f("- {op: sync, p50: 2ms}").Mean(); !unknown.IsZero() || us < 2020 || us > 2040 {
		t.Errorf("a commit takes %g us, want 2030; without a sync, %v", us, unknown)
	}
}

func TestLimitsOfARealDeviceFromItsRuns(t *testing.T) {
	describe := func(d model.Device) []float64 {
		return []float64{float64(d.Channels), d.ReadIOPS, d.ReadBytesPerSec, d.WriteIOPS, d.WriteBytesPerSec,
			d.ReadLatency.Mean(), d.WriteLatency.Mean()}
	}
	cached := deviceRun(9e9, 1)
	cached.readsPerGet = 0.49
	runs := []*observation{deviceRun(5000, 400), deviceRun(30e3, 900), deviceRun(1000, 250), deviceRun(9000, 500),
		deviceRun(0, 1), cached}
	for i, rate := range []float64{70, 10, 20} {
		runs[i].deviceRebuildRates = []float64{rate}
	}
	f := newFitter(t, runs...)
	f.deviceReadCPU, f.deviceWriteCPU, f.deviceWakeCPU = 11, 12, 13
	if err := f.fitDevices(nil); err != nil {
		t.Fatal(err)
	}
	// 30,000 reads/s of 250 us need 7.5 channels. A read of 176 bytes at a multiple of 16 moves 4,096 + 160.
	d := f.model.Devices["file"]
	expect.EqualSixDigits(t, "device", describe(d), []float64{8, 30e3, 30e3 * 4256, 200, 200 * 128 << 10, 250, 5000})
	expect.EqualSixDigits(t, "costs", []float64{d.ReadCPU, d.WriteCPU, d.WakeCPU, d.MigrateRecordsPerSec}, []float64{11, 12, 13, 20})
	expect.Equal(t, "notes", len(f.report.Notes), 0)

	given := model.Device{Channels: 50, ReadIOPS: 40e3, ReadBytesPerSec: 1e6, WriteIOPS: 3,
		WriteBytesPerSec: 4, ReadLatency: constantDist(t, 100)}
	runs[1].deviceIO.ReadBytes, runs[1].utilization = 5e8, 0
	for n, readBytes := range map[int]float64{0: 5e8, 4: 1e6} { // runs from the fifth on did not read the device
		d, err := deviceFromRuns(runs[n:], given)
		expect.EqualSixDigits(t, fmt.Sprint("profile raised by runs, ", err), describe(d), []float64{50, 40e3, readBytes, 3, 4, 100, 0})
	}
	for says, change := range map[string]func(*observation){"no run saturated it": func(o *observation) { o.utilization = 0.69 },
		"the test rig limited": func(o *observation) { o.isLowerBound = true },
		"did not write":        func(o *observation) { o.deviceIO.WriteBytesPerBusySec = 0 }} {
		o := deviceRun(1000, 100)
		change(o)
		if _, err := deviceFromRuns([]*observation{o}, model.Device{}); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("error %v, want %q", err, says)
		}
	}
}

func TestAProfileGivesItsLimitsAndServiceTimes(t *testing.T) {
	f := newFitter(t, &observation{device: &result.Device{Spec: "emulated:hdd@20", Profile: "hdd", Dilation: 20}})
	if err := f.fitDevices([]string{"nvme"}); err != nil {
		t.Fatal(err)
	}
	d, emulated := f.model.Devices["nvme"], f.model.Devices["hdd"] // the values are those of the shipped file
	expect.EqualSixDigits(t, "rates and times", []float64{d.ReadIOPS, d.WriteIOPS, d.ReadBytesPerSec, d.WriteBytesPerSec, d.ReadLatency.Quantile(0.5),
		d.WriteLatency.Quantile(0.95)},
		[]float64{200e3, 110e3, 1400e6, 820e6, 125, 250})
	expect.Equal(t, "choice and origins", fmt.Sprintln(f.model.Device, d.Origin, emulated.Origin, emulated.TimeDilation, emulated.Channels > 0),
		"nvme default emulated 20 true\n")
}
