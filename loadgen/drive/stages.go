package drive

import (
	"cmp"
	"fmt"
	"slices"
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

// Stage is a part of the measured phase that has its own results.
type Stage struct {
	Name  string
	Start time.Duration
	// IsMinor marks a pause or a part of a ramp, which may have too few operations for a test of their own.
	IsMinor bool
	ops     []string // the operations of the stage's mix
}

// Issues reports whether the stage's mix has the named operation, which may be AllOps.
func (s Stage) Issues(op string) bool {
	return op == AllOps || s.ops == nil || slices.Contains(s.ops, op)
}

// Stages returns the stages of w in a measured phase of the given length, or else the steps of rate, which may be nil.
func Stages(w *workloads.Workload, rate *pace.Profile, length time.Duration) (list []Stage) {
	if len(w.Stages) > 0 {
		for i, s := range w.Segments(1, length) { // any rate shows the pauses
			stage := Stage{Name: cmp.Or(s.Name, fmt.Sprint("stage ", i+1)), Start: s.StartOffset, IsMinor: s.Rate+s.RateEnd == 0}
			for op, share := range s.Mix {
				if share > 0 {
					stage.ops = append(stage.ops, w.OpName(workloads.Op(op)))
				}
			}
			list = append(list, stage)
		}
	} else if rate != nil {
		for i, s := range rate.Steps() {
			if s.Start < length {
				list = append(list, Stage{Name: fmt.Sprint("step ", i+1), Start: s.Start, IsMinor: !s.IsPlateau})
			}
		}
	}
	return list
}

// Periods returns the names and the seconds of the Stages that the run r has reached. A second in which one stage ends
// and the next begins belongs to neither.
func (d *Driver) Periods(r *Report) (list []result.PeriodResult) {
	stages := Stages(d.cfg.Workload, d.cfg.Profile, d.cfg.Duration)
	if d.cfg.MaxRequests > 0 {
		for i := range stages {
			stages[i].Start = r.stageStart(i)
		}
	}

	roundUp := func(t time.Duration) int { return int((t + time.Second - 1) / time.Second) }
	for i, s := range stages {
		if s.Start >= r.Duration { // the run ended earlier
			break
		}
		p := result.PeriodResult{Name: s.Name, FromSec: roundUp(s.Start), ToSec: roundUp(r.Duration)}
		if i+1 < len(stages) && stages[i+1].Start < r.Duration {
			p.ToSec = max(p.FromSec, int(stages[i+1].Start/time.Second))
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
	text := fmt.Sprintf("%d stages of %s", len(w.Stages), w.Name)
	if w.FollowsRunRate() {
		text += fmt.Sprint(" at ", rate)
	}
	return pace.PiecewiseProfile(text, pieces)
}
