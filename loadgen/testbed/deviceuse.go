package testbed

import (
	"math"
	"time"

	"headroom/loadgen/result"
)

// minUseInterval is the shortest interval over which periodic polls compute device and CPU use. A time series of counts
// over a tenth of a second is too noisy.
const minUseInterval = 250 * time.Millisecond

// DeviceStatus is the status that a node reports for one of its devices.
type DeviceStatus struct {
	Class     string      `json:"class"`
	Path      string      `json:"path"`
	State     string      `json:"state"`
	UsedBytes int64       `json:"used_bytes"`
	Queued    int64       `json:"queued_blocks"`
	Load      *DeviceLoad `json:"load"` // nil for memory, and for nodes of older releases
}

// DeviceLoad counts the requests to a device since its node opened it. Times are sums over all requests.
type DeviceLoad struct {
	Reads      float64            `json:"reads"`
	Writes     float64            `json:"writes"`
	Syncs      float64            `json:"syncs"`
	ReadBytes  float64            `json:"read_bytes"`
	WriteBytes float64            `json:"write_bytes"`
	ReadUS     float64            `json:"read_us"`
	WriteUS    float64            `json:"write_us"`
	SyncUS     float64            `json:"sync_us"`
	BusyUS     map[string]float64 `json:"busy_us"` // the busy time of each resource, scaled to its full capacity
}

// deviceUse holds the status that is the baseline for a node's next device samples.
type deviceUse struct {
	baseline *Status
	at       time.Time
}

// fillSample adds the use of the node's devices since the baseline to out, if the baseline is from the
// same process and at least minInterval old.
func (u *deviceUse) fillSample(s *Status, at time.Time, minInterval time.Duration, out *Sample) {
	before, since := u.baseline, at.Sub(u.at)
	same := before != nil && before.Process.PID == s.Process.PID && s.Process.UptimeS >= before.Process.UptimeS
	if same && since < minInterval {
		return
	}
	u.baseline, u.at = s, at
	if !same {
		return
	}
	for i, d := range s.Devices {
		if i < len(before.Devices) && before.Devices[i].Path == d.Path && d.Load != nil && before.Devices[i].Load != nil {
			out.Devices = append(out.Devices, d.Load.usageSince(before.Devices[i].Load, d.Path, since))
		}
	}
}

// usageSince returns the device's use since the earlier counters b. The mean queue depth is the total
// request time divided by the elapsed time. The utilization is that of the busiest resource.
func (l *DeviceLoad) usageSince(b *DeviceLoad, path string, length time.Duration) result.DeviceSample {
	sec := length.Seconds()
	mean := func(took, n float64) float64 {
		if n <= 0 {
			return math.NaN()
		}
		return max(0, took) / n
	}
	busy := 0.0
	for resource, us := range l.BusyUS {
		busy = max(busy, us-b.BusyUS[resource])
	}
	took := l.ReadUS - b.ReadUS + l.WriteUS - b.WriteUS + l.SyncUS - b.SyncUS
	return result.DeviceSample{
		Device:     path,
		OverSec:    sec,
		ReadsPerS:  (l.Reads - b.Reads) / sec,
		WritesPerS: (l.Writes - b.Writes) / sec,
		SyncsPerS:  (l.Syncs - b.Syncs) / sec,
		ReadBPerS:  (l.ReadBytes - b.ReadBytes) / sec,
		WriteBPerS: (l.WriteBytes - b.WriteBytes) / sec,
		ReadUS:     mean(l.ReadUS-b.ReadUS, l.Reads-b.Reads),
		WriteUS:    mean(l.WriteUS-b.WriteUS, l.Writes-b.Writes),
		SyncUS:     mean(l.SyncUS-b.SyncUS, l.Syncs-b.Syncs),
		Queue:      max(0, took) / 1e6 / sec,
		BusyPct:    min(100, 100*busy/1e6/sec),
	}
}
