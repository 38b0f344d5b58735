package drive

import (
	"slices"
	"time"

	"headroom/loadgen/result"
	"headroom/workloads"
)

// takeRequestLocked counts an operation with the given intended start against Config.MaxRequests. If none is left, it ends
// the lane's window and returns false.
func (l *lane) takeRequestLocked(intended time.Duration) bool {
	cfg := &l.driver.cfg
	l.workloadTime = intended - l.window.measureFrom
	isWarmup := l.workloadTime < 0
	if cfg.MaxRequests == 0 || isWarmup {
		return true
	}

	n := l.driver.requestsTaken.Add(1)
	if n > cfg.MaxRequests {
		// The end is exclusive, and earlier operations with the same intended start must still be measured.
		l.window.end = intended + 1
		l.nextArrival = l.window.end
		l.sentAllRequests = true
		return false
	}

	// With a fixed number of requests, each advances the workload by an equal share of the duration. Take the middle of
	// that share, so that rounding cannot move the request across a stage boundary.
	l.workloadTime = time.Duration((float64(n) - 0.5) / float64(cfg.MaxRequests) * float64(cfg.Duration))
	return true
}

// timeLeft returns the remaining time of a measured phase that began elapsed ago. With Config.MaxRequests it is an estimate.
func (d *Driver) timeLeft(elapsed time.Duration) time.Duration {
	if n := d.requestsTaken.Load(); n > 0 {
		return max(0, time.Duration(float64(elapsed)*float64(d.cfg.MaxRequests-n)/float64(n)))
	}
	return max(0, d.cfg.Duration-elapsed)
}

// meterActiveTime adds the total length of the workload's stages that issue an operation to r.Meters.
func (r *Report) meterActiveTime(op workloads.Op, name string) {
	var active time.Duration
	for i, m := range r.lanes[0].stageMixes {
		if slices.Contains(m.ops, op) {
			active += r.stageStart(i+1) - r.stageStart(i)
		}
	}
	if active > 0 {
		r.Meters = append(r.Meters, result.Meter{Name: result.MeterActiveNSPrefix + name, To: int64(active)})
	}
}
