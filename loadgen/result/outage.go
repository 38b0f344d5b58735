package result

import (
	"math"
	"path/filepath"
	"strconv"
	"time"
)

const timelineFile = "timeline.csv"

var timelineHeader = []string{
	"t_s", "operations", "failed", "in_doubt", "stalled", "first_us", "last_failed_us", "last_stalled_us", "ended_us",
	"slowest_at_us", "slowest_us", "pause_at_us", "pause_us", "slowest_paused_us",
}

// StallThreshold is the service time from which a successful operation counts as stalled. It is
// above TCP's minimum retransmission timeout of 200 ms, so one lost packet is not a stall.
const StallThreshold = 250 * time.Millisecond

// TimelineRow is a line of timeline.csv: the operations that ended in one second. An
// operation is affected if it failed, is in doubt or stalled. Instants are relative to the
// start of the measured phase, and are 0 if no such operation ended.
type TimelineRow struct {
	TSec                     int
	Operations               int64
	Failed, InDoubt, Stalled int64
	First                    time.Duration // earliest send time of an affected operation
	// LastFailed is the latest send time of an operation that failed or is in doubt. In a
	// closed loop it is the latest completion, because the client was blocked until then.
	LastFailed  time.Duration
	LastStalled time.Duration // latest completion of a stalled operation
	Ended       time.Duration // latest completion of an affected operation
	Slowest     Span          // the longest service time, of any operation
	Pause       Span          // the longest time for which the generator itself did not run
	// SlowestPaused is the part of Slowest in which the generator did not run, over all its pauses. It is 0 in old folders.
	SlowestPaused time.Duration
}

// Span is an interval of the measured phase.
type Span struct{ At, Length time.Duration }

// End returns the end of the interval.
func (s Span) End() time.Duration { return s.At + s.Length }

// Affected counts the operations that failed, are in doubt or stalled.
func (r *TimelineRow) Affected() int64 { return r.Failed + r.InDoubt + r.Stalled }

// Add adds the operations of o to r.
func (r *TimelineRow) Add(o *TimelineRow) {
	if o.Affected() > 0 && (r.Affected() == 0 || o.First < r.First) {
		r.First = o.First
	}
	r.Operations += o.Operations
	r.Failed += o.Failed
	r.InDoubt += o.InDoubt
	r.Stalled += o.Stalled
	r.LastFailed = max(r.LastFailed, o.LastFailed)
	r.LastStalled = max(r.LastStalled, o.LastStalled)
	r.Ended = max(r.Ended, o.Ended)
	if o.Slowest.Length > r.Slowest.Length {
		r.Slowest, r.SlowestPaused = o.Slowest, o.SlowestPaused
	}
	if o.Pause.Length > r.Pause.Length {
		r.Pause = o.Pause
	}
}

// Outages is the result of outage detection.
type Outages struct {
	// StallThresholdMS is the service time from which successful operations count towards an outage.
	StallThresholdMS float64  `json:"stall_ms"`
	List             []Outage `json:"list"` // in order of start
	// FailedOutsideOutages counts the operations that failed or are in doubt outside all outages.
	FailedOutsideOutages int64 `json:"failed_outside"`
}

// Outage is a period in which the target failed or stalled operations, or lost a server.
type Outage struct {
	StartSec    float64 `json:"start_s"` // seconds since the start of the measured phase
	DurationSec float64 `json:"duration_s"`
	// Ongoing is true if the outage lasted until the end of the run.
	Ongoing       bool    `json:"ongoing"`
	Failed        int64   `json:"failed"`          // operations that failed
	InDoubt       int64   `json:"in_doubt"`        // operations that may or may not have taken effect
	Stalled       int64   `json:"stalled"`         // operations that succeeded, but reached the stall threshold
	LongestWaitMS float64 `json:"longest_wait_ms"` // the longest service time
	// GeneratorPauseMS is how long the generator itself was paused during the outage. The
	// target may not be the cause of that part.
	GeneratorPauseMS float64 `json:"generator_pause_ms,omitempty"`
	// TopologyChanges lists what the servers reported at the time, such as "node3 stopped responding".
	TopologyChanges []string `json:"topology,omitempty"`
}

// EndSec returns the end of the outage.
func (o *Outage) EndSec() float64 { return o.StartSec + o.DurationSec }

// Affected counts the operations that failed, are in doubt or stalled.
func (o *Outage) Affected() int64 { return o.Failed + o.InDoubt + o.Stalled }

// IsGeneratorPause reports whether the generator was paused for nearly all of the outage, and no server changed. Such
// an outage says nothing about the target.
func (o Outage) IsGeneratorPause() bool {
	const minShare = 0.8
	return len(o.TopologyChanges) == 0 && o.GeneratorPauseMS > minShare*1000*o.DurationSec
}

// WriteTimelineRow appends a line to timeline.csv. Instants are truncated to microseconds.
func (w *Writer) WriteTimelineRow(r TimelineRow) {
	cells := []string{strconv.Itoa(r.TSec), formatIntCell(r.Operations),
		formatIntCell(r.Failed), formatIntCell(r.InDoubt), formatIntCell(r.Stalled)}
	for _, d := range r.Durations() {
		cells = append(cells, formatIntCell(d.Microseconds()))
	}
	w.appendRow(timelineFile, timelineHeader, cells...)
}

// Durations returns the instants and lengths of r, in the order of their columns.
func (r *TimelineRow) Durations() []*time.Duration {
	return []*time.Duration{
		&r.First, &r.LastFailed, &r.LastStalled, &r.Ended,
		&r.Slowest.At, &r.Slowest.Length, &r.Pause.At, &r.Pause.Length, &r.SlowestPaused,
	}
}

// Timeline reads timeline.csv. It returns os.ErrNotExist when the run has none.
func (r *Run) Timeline() (list []TimelineRow, err error) {
	// Old folders lack the last column.
	err = readCSV(filepath.Join(r.Dir, timelineFile), timelineHeader[:len(timelineHeader)-1], func(c *cellReader) {
		row := TimelineRow{
			TSec:       int(c.readInt(0)),
			Operations: c.readInt(0),
			Failed:     c.readInt(0),
			InDoubt:    c.readInt(0),
			Stalled:    c.readInt(0),
		}
		for _, d := range row.Durations() {
			*d = time.Duration(c.readInt(0)) * time.Microsecond
		}
		list = append(list, row)
	})
	return list, err
}

// OutsideFailover follows the text of a limit that does not cover the failover.
const OutsideFailover = " (outside the failover)"

// LimitScope returns OutsideFailover if that applies to the run's latency limits, and otherwise "".
func (s *Summary) LimitScope() string {
	if s.LimitsExcludeFailover {
		return OutsideFailover
	}
	return ""
}

// RestoringFault returns the later fault, such as a restart, that the recovery from f waited for. Both
// recoveries then end at the same time. It returns nil if the cluster recovered from f by itself.
func (s *Summary) RestoringFault(f *Fault) (last *Fault) {
	const sameTime = 0.002 // seconds; the times of run.json are rounded
	for i := range s.Faults {
		g := &s.Faults[i]
		if f.RedundancyRestoredSec != nil && g.RedundancyRestoredSec != nil && g.AtSec > f.AtSec &&
			math.Abs(g.AtSec+*g.RedundancyRestoredSec-f.AtSec-*f.RedundancyRestoredSec) < sameTime {
			last = g
		}
	}
	return last
}
