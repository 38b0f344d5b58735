package device

import (
	"errors"
	"fmt"
	"slices"
	"syscall"
	"time"

	"headroom/loadgen/devicefile"
	"headroom/loadgen/pace"
	"headroom/loadgen/result"
)

// Failure describes why a run did not pass.
type Failure struct {
	Cause  devicefile.Cause
	Stream StreamKind // not set for Interrupted and Cached

	Err            error         // the error of a request that failed, or the evidence of a cache
	BehindSchedule time.Duration // how far a stream fell behind
	SyncShare      float64       // the share of that stream's service time that its syncs took, if they are separate requests
	Limit          Limit         // the limit that a slice missed
	OverLimitShare float64       // the share of the slice's requests that exceeded Limit
	FromSec        int           // the start of that slice, or the second in which a stream fell too far behind
}

func newRequestFailure(k StreamKind, err error) *Failure {
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.ENOMEM) {
		return &Failure{Cause: devicefile.TestMachineFault, Stream: k, Err: err}
	}
	return &Failure{Cause: devicefile.RequestFailed, Stream: k, Err: err}
}

// BlamesDevice reports whether the failure is the device's.
func (f *Failure) BlamesDevice() bool {
	return f.Cause != devicefile.TestMachineFault && f.Cause != devicefile.Interrupted && f.Cause != devicefile.Cached
}

// String explains the failure.
func (f *Failure) String() string {
	var text string
	switch {
	case f.Cause == devicefile.Interrupted:
		return "the test was interrupted before the end of its duration"
	case f.Cause == devicefile.Cached:
		return f.Err.Error()
	case f.Err != nil:
		text = fmt.Sprintf("a %v failed: %v", f.Stream, f.Err)
	case f.BehindSchedule > 0:
		text = fmt.Sprintf("%vs fell %.1f s behind the load", f.Stream, f.BehindSchedule.Seconds())
		if f.FromSec > 0 {
			text += fmt.Sprintf(" by second %d", f.FromSec)
		}
		if f.SyncShare > 0.5 {
			text += fmt.Sprintf(", and spent %.0f %% of their time in flushes", 100*f.SyncShare)
		}
	default:
		text = fmt.Sprintf("%.3g %% of the %vs took longer than %v in the slice from second %d",
			100*f.OverLimitShare, f.Stream, f.Limit.Threshold, f.FromSec)
	}
	if f.Cause == devicefile.TestMachineFault {
		text += ", but the test machine may have caused that"
	}
	return text
}

// Report holds the results of a run.
type Report struct {
	Clock        pace.Clock
	MeasuredFrom time.Duration // start of the measured phase
	Seconds      int
	Operations   map[string]result.Operation
	All          result.Operation      // all streams combined
	Unfinished   [NumStreamKinds]int64 // the requests that were due, but not issued or not completed; they count as failed
	Slices       []devicefile.Slice
	WorstSlice   int      // index into Slices; -1 if there are none
	Failure      *Failure // nil if the run passed
	EndedEarly   bool     // the run ended early
	Hung         bool     // requests were still in flight long after the end
}

// closeSlice ends the current slice, unless it is empty, and checks it against the limits.
func (r *recorder) closeSlice() {
	s := devicefile.Slice{Passed: true, OverLimitShares: make([]float64, len(r.cfg.Limits))}
	if n := len(r.slices); n > 0 {
		s.TSec = r.slices[n-1].TSec + r.slices[n-1].Seconds
	}
	s.Seconds = r.seconds - s.TSec
	if s.Seconds == 0 {
		return
	}

	for k := range NumStreamKinds {
		c := &r.slice[k]
		if r.streams[k] == nil {
			// Every slice lists the first three streams, so that they can be indexed by their kind.
			if k <= BlockReads {
				s.Streams = append(s.Streams, devicefile.StreamSlice{
					Kind: k.String(), Response: result.Summarize(result.NewHistogram(), 0), MaxRequestAgeUS: new(0.0),
				})
			}
			continue
		}

		s.Streams = append(s.Streams, devicefile.StreamSlice{
			Kind: k.String(), Count: c.count(), Failed: c.failed,
			Response: result.Summarize(c.response, c.failed), MaxRequestAgeUS: new(float64(c.maxRequestAge) / 1e3),
		})
		if k.hasLimits() {
			r.checkLimits(&s, k)
		}
		r.total[k].add(c)
		c.reset()
	}
	r.slices = append(r.slices, s)
}

// checkLimits checks one stream of the current slice against the limits.
func (r *recorder) checkLimits(s *devicefile.Slice, k StreamKind) {
	c := &r.slice[k]
	n := float64(max(c.count(), 1))
	for i, l := range r.cfg.Limits {
		// A missed limit is the test machine's fault, unless the device misses it even without the machine's pauses.
		f := &Failure{Cause: devicefile.TestMachineFault, Stream: k, Limit: l, OverLimitShare: float64(c.overLimit[i]) / n, FromSec: s.TSec}
		if float64(c.overLimitByDevice[i])/n >= l.MaxShare {
			f.Cause = devicefile.TooSlow
		}
		if c.count() == 0 && c.maxRequestAge > l.Threshold { // every request is stalled
			f.OverLimitShare = 1
			if r.machineBacklog < c.maxRequestAge/2 {
				f.Cause = devicefile.TooSlow
			}
		}

		s.OverLimitShares[i] = max(s.OverLimitShares[i], f.OverLimitShare)
		if f.OverLimitShare >= l.MaxShare {
			s.Passed = false
			if f.outranks(r.missedLimit) {
				r.missedLimit = f
			}
		}
	}
}

// outranks reports whether the missed limit f explains a run's failure better than other, which may be nil.
func (f *Failure) outranks(other *Failure) bool {
	if other == nil {
		return true
	}
	if f.BlamesDevice() != other.BlamesDevice() {
		return f.BlamesDevice()
	}
	return f.OverLimitShare/f.Limit.MaxShare > other.OverLimitShare/other.Limit.MaxShare
}

// report summarizes the time slices of the test that have ended so far.
func (r *recorder) report() *Report {
	rep := &Report{Clock: r.clock, MeasuredFrom: r.cfg.Warmup, Seconds: r.seconds, Operations: map[string]result.Operation{},
		Slices: r.slices, WorstSlice: -1, Failure: r.missedLimit,
		EndedEarly: r.stopReason != nil && r.seconds < int(r.cfg.Duration/time.Second)}

	all := newRequestStats(len(r.cfg.Limits))
	for k := range r.activeStreams {
		if t := &r.total[k]; t.count() > 0 {
			rep.Operations[k.String()] = t.summary()
			all.add(t)
		}
	}
	rep.All = all.summary()

	for i := range r.slices {
		s := &r.slices[i]
		if rep.WorstSlice < 0 || slices.Compare(r.severity(s), r.severity(&r.slices[rep.WorstSlice])) > 0 {
			rep.WorstSlice = i
		}
	}

	// The reason for stopping replaces a missed limit, unless that would hide a failure of the device.
	deviceMissedLimit := r.missedLimit != nil && r.missedLimit.BlamesDevice()
	if f := r.stopReason; f != nil && (f.BlamesDevice() || !deviceMissedLimit) {
		rep.Failure = f
		t := &r.total[f.Stream]
		f.FromSec = r.seconds
		f.SyncShare = t.syncTime.Seconds() / max(t.serviceTime, 1).Seconds()
	}
	return rep
}

// severity returns the key by which slices are ranked: whether the slice failed, then the highest ratio of actual to
// allowed slow requests, then how far its slowest stream was behind.
func (r *recorder) severity(s *devicefile.Slice) []float64 {
	var failed, over, behind float64
	if !s.Passed {
		failed = 1
	}
	for i, l := range r.cfg.Limits {
		over = max(over, s.OverLimitShares[i]/l.MaxShare)
	}
	for _, k := range s.Streams {
		behind = max(behind, *k.MaxRequestAgeUS)
	}
	return []float64{failed, over, behind}
}
