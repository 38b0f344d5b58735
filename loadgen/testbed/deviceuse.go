package testbed

import (
	"maps"
	"math"
	"slices"
	"time"

	"headroom/loadgen/result"
	"headroom/node/status"
)

// minUseInterval is the shortest interval over which periodic polls compute device and CPU use. A time series of counts
// over a tenth of a second is too noisy.
const minUseInterval = 250 * time.Millisecond

// deviceUse holds the status that is the baseline for a node's next device samples.
type deviceUse struct {
	baseline *Status
	at       time.Time
	busyPct  float64 // the latest utilization of the busiest device; negative if unknown
}

// fillSample adds the use of the node's devices since the baseline to out, if the baseline is from the
// same process and at least minInterval old.
func (u *deviceUse) fillSample(s *Status, at time.Time, minInterval time.Duration, out *Sample) {
	before := u.baseline
	since := at.Sub(u.at)
	sameProcess := before != nil && before.Process.PID == s.Process.PID && s.Process.UptimeS >= before.Process.UptimeS
	if sameProcess && since < minInterval {
		out.DevicePct = u.busyPct
		return
	}

	// A restart resets the counters, so the first status of a process is only a baseline.
	*u = deviceUse{baseline: s, at: at, busyPct: -1}
	if !sameProcess {
		return
	}

	earlier, loads := deviceLoads(before), deviceLoads(s)
	for _, name := range slices.Sorted(maps.Keys(loads)) {
		if earlier[name] != nil {
			use := deviceUsage(earlier[name], loads[name], name, since)
			out.Devices = append(out.Devices, use)
			u.busyPct = max(u.busyPct, use.BusyPct)
		}
	}
	out.DevicePct = u.busyPct
}

// deviceLoads returns the I/O counters of a node's devices and logs, by their result.DeviceSample.Device.
func deviceLoads(s *Status) map[string]*status.DeviceLoad {
	loads := map[string]*status.DeviceLoad{}
	for _, d := range s.Devices {
		if d.Load != nil {
			loads[d.Path] = d.Load
		}
	}
	for _, ns := range s.Namespaces {
		if ns.Log != nil && ns.Log.Load != nil {
			loads[result.LogDevicePrefix+ns.Name] = ns.Log.Load
		}
	}
	return loads
}

// deviceUsage returns a device's use between two readings. The mean queue depth is the total
// request time divided by the elapsed time. The utilization is that of the busiest resource.
func deviceUsage(before, now *status.DeviceLoad, path string, length time.Duration) result.DeviceSample {
	sec := length.Seconds()
	growth := func(from, to uint64) float64 { return float64(to) - float64(from) }
	mean := func(took, n float64) float64 {
		if n <= 0 {
			return math.NaN()
		}
		return max(0, took) / n
	}

	busy := 0.0
	for resource, us := range now.BusyUS {
		busy = max(busy, growth(before.BusyUS[resource], us))
	}
	took := growth(before.ReadUS, now.ReadUS) + growth(before.WriteUS, now.WriteUS) + growth(before.SyncUS, now.SyncUS)

	return result.DeviceSample{
		Device:     path,
		OverSec:    sec,
		ReadsPerS:  growth(before.Reads, now.Reads) / sec,
		WritesPerS: growth(before.Writes, now.Writes) / sec,
		SyncsPerS:  growth(before.Syncs, now.Syncs) / sec,
		ReadBPerS:  growth(before.ReadBytes, now.ReadBytes) / sec,
		WriteBPerS: growth(before.WriteBytes, now.WriteBytes) / sec,
		ReadUS:     mean(growth(before.ReadUS, now.ReadUS), growth(before.Reads, now.Reads)),
		WriteUS:    mean(growth(before.WriteUS, now.WriteUS), growth(before.Writes, now.Writes)),
		SyncUS:     mean(growth(before.SyncUS, now.SyncUS), growth(before.Syncs, now.Syncs)),
		Queue:      max(0, took) / 1e6 / sec,
		BusyPct:    min(100, 100*busy/1e6/sec),
	}
}
