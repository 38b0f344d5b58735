package emulate

import (
	"fmt"
	"math"
	"strings"
	"time"

	hdr "github.com/HdrHistogram/hdrhistogram-go"

	"headroom/node/disk/profile"
	"headroom/workloads/units"
)

const (
	// P99Tolerance is the relative difference between the measured and the scheduled p99 up to which an emulation is
	// faithful.
	P99Tolerance = 0.10
	// minSamples is the number of requests needed to evaluate a p99: 657 give an upper bound with 99% confidence (n
	// >= 6.635 p/(1-p)).
	minSamples = 657
	// maxLatencyUS is the latency, in microseconds, at which recorded values are clamped.
	maxLatencyUS = int64(10 * time.Minute / time.Microsecond)
)

// opStats holds the scheduled and the measured latencies, in microseconds.
type opStats struct{ scheduled, measured *hdr.Histogram }

func newOpStats() opStats {
	return opStats{hdr.New(1, maxLatencyUS, 3), hdr.New(1, maxLatencyUS, 3)}
}

func (s *opStats) record(virtual, measured time.Duration) {
	// Values are clamped, so RecordValue cannot fail.
	_ = s.scheduled.RecordValue(min(virtual.Microseconds(), maxLatencyUS))
	_ = s.measured.RecordValue(min(measured.Microseconds(), maxLatencyUS))
}

// Report describes the accuracy of an emulation. Its times are wall-clock times; dividing them by Dilation gives
// those of the emulated device.
type Report struct {
	Profile  string     `json:"profile"`    // the name of the device profile
	Class    string     `json:"class"`      // the class of the emulated device, such as nvme
	Dilation float64    `json:"dilation"`   // how many times slower than real time the device runs
	Ops      []OpReport `json:"operations"` // only the kinds of request that occurred
}

// OpReport holds the latencies of one kind of request.
type OpReport struct {
	Op          string  `json:"op"` // read, write or sync
	Count       int64   `json:"count"`
	VirtualP50  float64 `json:"virtual_p50_us"`  // the median service time that the emulator scheduled
	VirtualP99  float64 `json:"virtual_p99_us"`  // the p99 service time that the emulator scheduled
	MeasuredP50 float64 `json:"measured_p50_us"` // the median service time that the callers observed
	MeasuredP99 float64 `json:"measured_p99_us"` // the p99 service time that the callers observed
	RealP99     float64 `json:"real_p99_us"`     // the scheduled p99 divided by the dilation
	// Error is the ratio of the measured to the virtual p99, minus one.
	Error float64 `json:"p99_error"`
	// Judged is false when there were too few requests to bound a p99.
	Judged bool `json:"judged"`
}

// Report returns the measurements since the device was opened.
func (d *Device) Report() Report {
	r := Report{Profile: d.undilated.Name, Class: d.undilated.Class, Dilation: d.dilated.Dilation, Ops: []OpReport{}}
	d.mu.Lock()
	defer d.mu.Unlock()
	for op := range profile.NumOps {
		s := &d.stats[op]
		n := s.measured.TotalCount()
		if n == 0 {
			continue
		}
		at := func(h *hdr.Histogram, p float64) float64 { return float64(h.ValueAtPercentile(p)) }
		o := OpReport{
			Op:          op.String(),
			Count:       n,
			VirtualP50:  at(s.scheduled, 50),
			VirtualP99:  at(s.scheduled, 99),
			MeasuredP50: at(s.measured, 50),
			MeasuredP99: at(s.measured, 99),
			Judged:      n >= minSamples,
		}
		o.RealP99 = o.VirtualP99 / r.Dilation
		// The divisor is at least 1, because a scheduled time may be below a microsecond.
		o.Error = o.MeasuredP99/max(o.VirtualP99, 1) - 1
		r.Ops = append(r.Ops, o)
	}
	return r
}

// Faithful reports whether this machine kept to the schedule: every p99 with enough samples is within P99Tolerance.
func (r *Report) Faithful() bool {
	for _, o := range r.Ops {
		if o.Judged && math.Abs(o.Error) > P99Tolerance {
			return false
		}
	}
	return true
}

// String returns a one-line summary, with dilated and real latencies side by side.
func (r *Report) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "emulated %s", r.Profile)
	if r.Dilation > 1 {
		fmt.Fprintf(&b, ", time-dilated %g times", r.Dilation)
	}
	for _, o := range r.Ops {
		fmt.Fprintf(&b, "; %s p99 %s", o.Op, units.FormatMicros(o.MeasuredP99))
		if r.Dilation > 1 {
			fmt.Fprintf(&b, " here, %s on the device", units.FormatMicros(o.RealP99))
		}
		if o.Judged {
			fmt.Fprintf(&b, " (%+.0f %% of its schedule)", 100*o.Error)
		}
	}
	if !r.Faithful() {
		fmt.Fprintf(&b, "; INACCURATE EMULATION: request times deviated from the profile by more than %g %%", 100*P99Tolerance)
	}
	return b.String()
}
