package testbed

import (
	"math"
	"testing"
	"time"

	"headroom/loadgen/result"
	"headroom/node/status"
	"headroom/workloads/expect"
)

func TestTheUseOfADeviceIsThatBetweenTwoLooks(t *testing.T) {
	at := time.Unix(1000, 0)
	statusOf := func(pid int, u status.DeviceLoad) *Status {
		s := &Status{Status: status.Status{Devices: []status.Device{{Path: "/d", Load: &u}, {Path: "memory:x"}}}}
		s.Process.PID = pid
		return s
	}
	var l deviceUse
	see := func(after time.Duration, s *Status) (out Sample) {
		l.fillSample(s, at.Add(after), minUseInterval, &out)
		return out
	}
	if out := see(0, statusOf(7, status.DeviceLoad{Reads: 5, ReadUS: 1e6})); len(out.Devices) != 0 {
		t.Errorf("a first look tells %+v", out.Devices)
	}
	if out := see(100*time.Millisecond, statusOf(7, status.DeviceLoad{Reads: 900})); len(out.Devices) != 0 {
		t.Errorf("a tenth of a second tells %+v", out.Devices)
	}
	out := see(2*time.Second, statusOf(7, status.DeviceLoad{Reads: 205, ReadUS: 1.5e6, ReadBytes: 4096, Writes: 10, WriteUS: 1e5,
		BusyUS: map[string]uint64{"readers": 4e5, "writer": 5e5}}))
	if len(out.Devices) != 1 {
		t.Fatalf("%d devices, want the one that is no memory", len(out.Devices))
	}
	d := out.Devices[0]
	if d.ReadsPerS != 100 || d.ReadBPerS != 2048 || math.Abs(d.ReadUS-2500) > 1e-6 ||
		math.Abs(d.WriteUS-10000) > 1e-6 || !math.IsNaN(d.SyncUS) ||
		math.Abs(d.Queue-0.3) > 1e-9 || d.BusyPct != 25 || d.OverSec != 2 {
		t.Errorf("%+v", d)
	}
	if out := see(4*time.Second, statusOf(8, status.DeviceLoad{Reads: 1})); len(out.Devices) != 0 {
		t.Errorf("a new process tells %+v", out.Devices)
	}
}

// A node counts a request's time when it ends, so a poll right after another can see more busy time than has passed.
func TestADeviceIsNeverMoreThanFullyUtilized(t *testing.T) {
	var use deviceUse
	var out Sample
	for poll := range uint64(2) {
		load := &status.DeviceLoad{BusyUS: map[string]uint64{"writer": 20_000 * poll}}
		s := &Status{Status: status.Status{Devices: []status.Device{{Path: "a", Load: load}}}}
		use.fillSample(s, time.UnixMilli(int64(1000+poll)), 0, &out)
	}
	expect.Equal(t, "utilization", out.DevicePct, 100)
}

func TestALogIsSampledLikeADevice(t *testing.T) {
	var use deviceUse
	var out Sample
	for second := range uint64(2) {
		load := &status.DeviceLoad{Reads: 10 * second, Syncs: 500 * second, BusyUS: map[string]uint64{"writer": 9e5 * second}}
		s := &Status{Status: status.Status{Namespaces: []status.Namespace{{Name: "a", Log: &status.Device{Load: load}}}}}
		at := time.Unix(int64(1000+second), 0)
		use.fillSample(s, at, minUseInterval, &out)
	}
	if len(out.Devices) != 1 {
		t.Fatalf("%d devices, want the log", len(out.Devices))
	}
	expect.Equal(t, "syncs per second", out.Devices[0].SyncsPerS, 500)
	expect.Equal(t, "utilization", out.DevicePct, 90)

	// The reads of its compaction must not make the run a test of device reads.
	out.Devices[0].TSec = 1
	gets := &result.Summary{DurationSec: 1, Operations: map[string]result.Operation{"get": {OK: 100}}}
	expect.Equal(t, "device reads per get", result.DeviceReadsPerGet(map[string][]result.DeviceSample{"node1": out.Devices}, gets), nil)
}
