package drive

import (
	"cmp"
	"fmt"
	"time"

	"headroom/loadgen/pace"
	"headroom/loadgen/result"
	"headroom/workloads"
	"headroom/workloads/units"
)

// stageMix is the operation mix that applies from a given time of the measured phase.
type stageMix struct {
	plannedStart  time.Duration
	actualStart   time.Duration             // differs from plannedStart only with Config.MaxRequests
	ops           []workloads.Op            // the operations that have a share
	cumulativePct [workloads.NumOps]float64 // the cumulative share in percent, up to and including each operation
	// delivered counts the measured operations that succeeded; guarded by the lane's mutex.
	delivered [workloads.NumOps]int64
}

// stageMixes lists the mixes of a measured phase in order. The first one also applies to the warm-up.
func (d *Driver) stageMixes(length time.Duration) []stageMix {
	var list []stageMix

	// Only the times and the mixes of the segments are used, so any rate will do.
	for _, s := range d.cfg.Workload.Segments(1, length) {
		m, sum := stageMix{plannedStart: s.StartOffset, actualStart: s.StartOffset}, 0.0
		for op, part := range s.Mix {
			sum += part
			m.cumulativePct[op] = sum
			if part > 0 {
				m.ops = append(m.ops, workloads.Op(op))
			}
		}
		list = append(list, m)
	}
	return list
}

// stageStart returns the time at which the first lane entered a stage. The stage after the last one starts at the end
// of the run.
func (r *Report) stageStart(stage int) time.Duration {
	at := r.Duration
	for _, l := range r.lanes {
		if stage < len(l.stageMixes) {
			at = min(at, l.stageMixes[stage].actualStart)
		}
	}
	return at
}

// Periods returns the names and the seconds of the workload's stages in the run r, or else those of the steps of a
// changing rate. A second in which one period ends and the next begins belongs to neither.
func (d *Driver) Periods(r *Report) (list []result.PeriodResult) {
	var starts []time.Duration
	var names []string
	if w := d.cfg.Workload; len(w.Stages) > 0 {
		for i, s := range w.Segments(0, d.cfg.Duration) {
			if d.cfg.MaxRequests > 0 {
				s.StartOffset = r.stageStart(i)
			}
			starts = append(starts, s.StartOffset)
			names = append(names, cmp.Or(s.Name, fmt.Sprint("stage ", i+1)))
		}
	} else if d.cfg.Profile != nil {
		starts = d.cfg.Profile.StepStarts()
		for i := range starts {
			names = append(names, fmt.Sprint("step ", i+1))
		}
	}

	roundUp := func(t time.Duration) int { return int((t + time.Second - 1) / time.Second) }
	for i, start := range starts {
		if start >= r.Duration { // the run ended earlier
			break
		}
		p := result.PeriodResult{Name: names[i], FromSec: roundUp(start), ToSec: roundUp(r.Duration)}
		if i+1 < len(starts) && starts[i+1] < r.Duration {
			p.ToSec = max(p.FromSec, int(starts[i+1]/time.Second))
		}
		list = append(list, p)
	}
	return list
}

// StagesProfile returns the offered rate over time for the stages of w, given the run's rate and
// the length of its measured phase. Without stages, the rate is constant.
func StagesProfile(w *workloads.Workload, rate units.Rate, length time.Duration) *pace.Profile {
	if len(w.Stages) == 0 {
		return pace.ConstantProfile(rate)
	}
	var pieces []pace.Piece
	for _, s := range w.Segments(rate, length) {
		if s.Length > 0 {
			pieces = append(pieces, pace.Piece{Length: s.Length, From: float64(s.Rate), To: float64(s.RateEnd)})
		}
	}
	return pace.PiecewiseProfile(fmt.Sprintf("%d stages of %s at %v", len(w.Stages), w.Name, rate), pieces)
}
