package drive

import (
	"cmp"
	"math"
	"slices"
	"time"

	"headroom/loadgen/result"
)

// faultWindowSlack extends the window of a fault, in which response times are recorded, in both directions. A fault may
// be injected earlier or later than planned.
const faultWindowSlack = 2 * time.Second

// impactBucket summarizes the operations whose intended start lies in one millisecond.
type impactBucket struct {
	worstUS         uint32 // the longest response time; a failure counts as at least its deadline
	failed, inDoubt uint16
	hasOps          bool
}

// impactRecorder records response times per millisecond of intended start, but only for the seconds around
// planned faults. Each lane has one, guarded by lane.mu.
type impactRecorder struct {
	seconds [][]impactBucket // nil for seconds that are not near a planned fault

	doubtFrom, doubtUntil time.Duration // the last period in which operations ended in doubt; zero if there was none
}

// extendDoubt records an operation that has ended in doubt, and returns how long it counts as waiting. A crash leaves
// the writes in flight in doubt however quick the failover is, so they count for as long as that goes on, up to the deadline.
func (r *impactRecorder) extendDoubt(intended, now, deadline time.Duration) time.Duration {
	if r.doubtUntil == 0 || intended > r.doubtUntil+deadline {
		r.doubtFrom = intended
	}
	r.doubtFrom, r.doubtUntil = min(r.doubtFrom, intended), now
	return min(now-r.doubtFrom, deadline)
}

// newImpactRecorder returns a recorder for faults at the planned times in a run of length end.
func newImpactRecorder(planned []time.Duration, end time.Duration) impactRecorder {
	g := impactRecorder{seconds: make([][]impactBucket, int(end/time.Second)+2)}
	for _, at := range planned {
		from := max(0, at-result.FaultWindowBefore-faultWindowSlack)
		to := min(end, at+result.FaultWindowAfter+faultWindowSlack)
		for s := from / time.Second; s <= to/time.Second; s++ {
			if g.seconds[s] == nil {
				g.seconds[s] = make([]impactBucket, 1000)
			}
		}
	}
	return g
}

func (r *impactRecorder) bucketAt(intended time.Duration) *impactBucket {
	ms := intended.Milliseconds()
	if s := ms / 1000; ms >= 0 && s < int64(len(r.seconds)) && r.seconds[s] != nil {
		return &r.seconds[s][ms%1000]
	}
	return nil
}

// record adds one operation. For a failed operation, response is at least its deadline.
func (r *impactRecorder) record(intended, response time.Duration, failed, inDoubt bool) {
	bucket := r.bucketAt(intended)
	if bucket == nil {
		return
	}

	// The values stop at the maximum of their types instead of wrapping around.
	bucket.hasOps = true
	bucket.worstUS = max(bucket.worstUS, uint32(min(response.Microseconds(), math.MaxUint32)))
	if failed && bucket.failed < math.MaxUint16 {
		bucket.failed++
	}
	if inDoubt && bucket.inDoubt < math.MaxUint16 {
		bucket.inDoubt++
	}
}

// WaitsAround returns the per-millisecond data from which the impact of a fault is computed, for faults at the
// given times of the measured phase. The list is in order of time, and omits milliseconds in which
// no operation was intended.
func (r *Report) WaitsAround(faults []time.Duration) (list []result.WaitSample) {
	if len(r.lanes) == 0 {
		return nil
	}

	w := &r.lanes[0].window
	warmup := w.measureFrom - w.start
	seen := map[time.Duration]bool{} // the windows of two faults may overlap
	for _, at := range faults {
		at = (at + warmup).Truncate(time.Millisecond)
		for t := at - result.FaultWindowBefore; t < at+result.FaultWindowAfter; t += time.Millisecond {
			if seen[t] {
				continue
			}
			seen[t] = true

			sample := result.WaitSample{TSec: (t - warmup).Seconds()}
			hasOps := false
			for _, l := range r.lanes {
				if bucket := l.faultImpacts.bucketAt(t); bucket != nil && bucket.hasOps {
					hasOps = true
					sample.WorstUS = max(sample.WorstUS, int64(bucket.worstUS))
					sample.Failed += int64(bucket.failed)
					sample.InDoubt += int64(bucket.inDoubt)
				}
			}
			if hasOps {
				list = append(list, sample)
			}
		}
	}

	slices.SortFunc(list, func(a, b result.WaitSample) int { return cmp.Compare(a.TSec, b.TSec) })
	return list
}

// FaultImpact summarizes the operations that were due to start from 1 s before a fault to 5 s after it.
type FaultImpact struct {
	// MaxResponseTime is the longest time from intended start to completion. Known is false if no operation
	// was intended in the window, or if the window was not recorded.
	MaxResponseTime time.Duration
	Known           bool
	Failed, InDoubt int64
}
