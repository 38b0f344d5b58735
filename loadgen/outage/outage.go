// Package outage detects the outages of a run from the client's timeline and from the
// servers' samples. It needs no knowledge of injected faults, so it works on every target.
//
// Detect is a pure function of the files in a run folder: the generator, merge and
// headroom-reports verify all get the same result.
//
// An outage starts when its first affected operation was sent. It ends when the last stalled operation completed or the
// last failed one was sent. These times are only as precise as the interval between operations. A report's key numbers
// show the longest failover time or unexplained outage.
//
// Start reading at Detect.
package outage

import (
	"cmp"
	"math"
	"slices"
	"time"

	"headroom/loadgen/result"
	"headroom/workloads/numeric"
)

const (
	// minAffectedShare is the fraction of a second's operations that must be affected for an outage. Fewer count as
	// isolated errors.
	minAffectedShare = 0.01
	// A wait counts as a stall if it reaches both stallFactor times the target's usual latency and result.StallThreshold. A
	// target that is always slow therefore has no outage.
	stallFactor = 10
	// Affected operations belong to the same outage unless the gap between them exceeds both minOutageGap and the
	// time in which opsPerOutageGap operations are due.
	minOutageGap    = time.Second
	opsPerOutageGap = 20
	// maxOutages bounds the list; the last entry covers all later outages.
	maxOutages = 1000
)

// Input is the part of a run folder that Detect reads.
type Input struct {
	Summary  *result.Summary // only the loop type, the duration, the offered rate and the servers are used
	Timeline []result.TimelineRow
	Series   []result.SeriesRow
	Nodes    map[string][]result.NodeSample
}

// pendingOutage accumulates the seconds of an outage while Detect runs.
type pendingOutage struct {
	result.TimelineRow // the sum of the outage's timeline rows
	topologyChanges    []string
}

// span returns the start and duration of the outage. The outage ends when the last stalled
// operation completed or the last failed one was sent, and is never shorter than the
// longest wait in it.
func (o *pendingOutage) span() result.Span {
	if o.Affected() == 0 {
		return o.Slowest
	}
	end := max(o.LastFailed, o.LastStalled)
	return result.Span{At: o.First, Length: max(end-o.First, o.Slowest.Length)}
}

type detector struct {
	Input
	stallThreshold time.Duration
	outageGap      time.Duration // time in which opsPerOutageGap operations are due
	duration       time.Duration
}

// Detect returns the outages of a run, or nil if no operation was measured.
func Detect(in Input) *result.Outages {
	if !slices.ContainsFunc(in.Timeline, func(r result.TimelineRow) bool { return r.Operations > 0 }) {
		return nil
	}
	d := detector{Input: in, stallThreshold: stallThreshold(in.Series), duration: fromSeconds(in.Summary.DurationSec)}
	if rate := in.Summary.OfferedOpsPerSec; rate > 0 {
		d.outageGap = fromSeconds(opsPerOutageGap / rate)
	}
	out := &result.Outages{StallThresholdMS: toMillis(d.stallThreshold), List: []result.Outage{}}
	for _, r := range in.Timeline {
		out.FailedOutsideOutages += r.Failed + r.InDoubt
	}
	for _, e := range d.findOutages() {
		out.List = append(out.List, d.describe(e))
		out.FailedOutsideOutages -= e.Failed + e.InDoubt
	}
	return out
}

// stallThreshold returns the shortest wait that counts as a stall. It scales with the usual latency of the slowest kind
// of operation. A kind's usual latency is the lowest of its per-second medians.
func stallThreshold(series []result.SeriesRow) time.Duration {
	usualUS := map[string]float64{}
	for _, r := range series {
		// The median is rounded as in series.csv. Operations sent during an outage say nothing about the usual latency,
		// so seconds with failures are left out.
		us := math.Round(r.ResponseP50US*10) / 10
		isHealthy := r.OK > 0 && r.Failed+r.InDoubt == 0 && numeric.IsFinite(us)
		if lowest, ok := usualUS[r.Op]; isHealthy && (!ok || us < lowest) {
			usualUS[r.Op] = us
		}
	}
	stall := result.StallThreshold
	for _, us := range usualUS {
		stall = max(stall, (stallFactor * fromSeconds(us/1e6)).Round(10*time.Millisecond))
	}
	return stall
}

// findOutages joins the disturbed seconds and the topology changes into outages.
func (d *detector) findOutages() []*pendingOutage {
	changes := d.topologyChanges()
	rows := make([]result.TimelineRow, len(d.Timeline))
	for i := range rows {
		rows[i] = d.withoutFalseStalls(i)
	}

	var parts []*pendingOutage
	for i := range rows {
		// The first and last second of an outage may hold only a few of its operations.
		withNeighbors := rows[max(0, i-1):min(len(rows), i+2)]
		nearDisruption := slices.ContainsFunc(withNeighbors, d.isDisrupted)
		e := &pendingOutage{TimelineRow: rows[i]}
		if e.Affected() > 0 && (nearDisruption || slices.ContainsFunc(changes, e.isExplainedBy)) {
			parts = append(parts, e)
		}
	}
	list := d.joinSeconds(parts)

	// A failover that affected no operation is listed too, with the slowest operation near it as its length.
	for _, c := range changes {
		i := longestExplainedBy(list, c)
		if i < 0 && len(list) < maxOutages {
			i = len(list)
			list = append(list, &pendingOutage{TimelineRow: result.TimelineRow{Slowest: slowestOpNear(rows, c.at)}})
		}
		if i >= 0 {
			list[i].addChange(c.description)
		}
	}

	slices.SortStableFunc(list, compareByStart)
	return list
}

func compareByStart(a, b *pendingOutage) int { return cmp.Compare(a.span().At, b.span().At) }

// joinSeconds merges disrupted seconds into outages. A gap longer than both minOutageGap and d.outageGap
// starts a new outage.
func (d *detector) joinSeconds(parts []*pendingOutage) (list []*pendingOutage) {
	slices.SortStableFunc(parts, compareByStart)
	for _, e := range parts {
		n := len(list)
		continuesLast := n > 0 && e.First <= list[n-1].Ended+max(minOutageGap, d.outageGap)
		if continuesLast || n == maxOutages {
			list[n-1].Add(&e.TimelineRow)
		} else {
			list = append(list, e)
		}
	}
	return list
}

// withoutFalseStalls returns row i, without its stalled operations if the target's usual
// latency or a pause of the generator explains their wait.
func (d *detector) withoutFalseStalls(i int) result.TimelineRow {
	r := d.Timeline[i]
	if r.Stalled > 0 && r.Failed+r.InDoubt == 0 {
		paused := max(r.SlowestPaused, d.pausedTime(r.Slowest))
		if r.Slowest.Length-paused < d.stallThreshold {
			r.Stalled = 0
		}
	}
	return r
}

// isDisrupted reports whether a second is part of an outage. In a closed loop, a blocked client sends nothing
// more, so a single long wait is enough.
func (d *detector) isDisrupted(r result.TimelineRow) bool {
	blocked := d.Summary.Loop == "closed" && r.Slowest.Length >= d.stallThreshold
	return r.Affected() > 0 && (blocked || float64(r.Affected()) >= minAffectedShare*float64(r.Operations))
}

// pausedTime returns how long the generator was paused during s.
func (d *detector) pausedTime(s result.Span) (sum time.Duration) {
	from, _ := slices.BinarySearchFunc(d.Timeline, int(s.At/time.Second)-maxPauseSeconds,
		func(r result.TimelineRow, t int) int { return cmp.Compare(r.TSec, t) })
	for _, r := range d.Timeline[from:] {
		if time.Duration(r.TSec-1)*time.Second > s.End() {
			break
		}
		overlap := min(r.Pause.End(), s.End()) - max(r.Pause.At, s.At)
		sum += max(0, overlap)
	}
	return sum
}

// maxPauseSeconds is how far pausedTime searches back for a pause that extends into the interval.
const maxPauseSeconds = 600

func (d *detector) describe(e *pendingOutage) result.Outage {
	s := e.span()
	o := result.Outage{StartSec: s.At.Seconds(), DurationSec: s.Length.Seconds(), Failed: e.Failed, InDoubt: e.InDoubt, Stalled: e.Stalled,
		LongestWaitMS: toMillis(e.Slowest.Length), TopologyChanges: e.topologyChanges}
	o.Ongoing = d.isOngoing(e)

	// A pause of the generator is reported only if it explains at least a quarter of the outage, and lasts
	// at least half as long as the shortest stall.
	if paused := max(e.SlowestPaused, d.pausedTime(s)); paused >= s.Length/4 && paused >= result.StallThreshold/2 {
		o.GeneratorPauseMS = toMillis(paused)
	}
	return o
}

// isOngoing reports whether the run ended too soon after the last failure to show a recovery. If only the writes or one
// shard fail, the failures are far apart, so a recovery takes longer to show.
func (d *detector) isOngoing(e *pendingOutage) bool {
	const minQuiet, maxQuiet = 50 * time.Millisecond, 2 * time.Second

	// A recovery requires a quiet time in which this many further failures were expected. A Poisson
	// process has such a gap by chance once in e^10, or 22,000, times.
	const missingFailures = 10

	failures := e.Failed + e.InDoubt
	if failures == 0 {
		return false
	}
	interval := (e.LastFailed - e.First) / time.Duration(failures)
	quiet := max(minQuiet, d.outageGap, min(missingFailures*interval, maxQuiet))
	return e.LastFailed >= d.duration-min(quiet, d.duration/2)
}

func fromSeconds(s float64) time.Duration { return time.Duration(math.Round(s * 1e9)) }

func toMillis(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }
