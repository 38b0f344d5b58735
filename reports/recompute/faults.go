package recompute

import (
	"fmt"
	"math"
	"strings"

	"headroom/loadgen/hlog"
	"headroom/loadgen/result"
	"headroom/reports/internal/stats"
	"headroom/workloads/display"
)

// The window of a fault extends this many seconds before and after it. The results of a fault cover
// the operations whose intended start lies in its window.
const (
	windowBeforeSec = 1.0
	windowAfterSec  = 5.0
)

// eventToleranceSec is the tolerance for the difference between two times in events.csv. It allows for rounding both to
// six decimals.
const eventToleranceSec = 2.1e-6

// checkFaults checks each fault against waits.csv and the events that mark recovery.
func (c *checker) checkFaults() {
	waits, err := c.run.Waits()
	if c.isMerged() && err != nil { // a merged run has its own waits.csv only if it ran on remote hosts
		return
	}
	c.reportReadError(err)

	for i, fault := range c.run.Summary.Faults {
		name := fmt.Sprintf("faults[%d].", i)
		c.checkFaultTime(name, fault)
		c.compareFloat(name+"duration_s", fault.DurationSec, c.meters[result.FaultMeter(i)].Diff()/1e6, "meters.csv")
		c.checkFaultLatencies(name, fault, waits)
		c.checkRecoveryEvents(name, i, fault)
		c.reportViolatedBounds(name, fault)
	}
}

// checkFaultLatencies recomputes the failures and the longest response time in the window of a fault.
func (c *checker) checkFaultLatencies(name string, fault result.Fault, waits []result.WaitSample) {
	const from = "waits.csv"
	warmupNS := int64(math.Round(c.run.Summary.Generator.WarmupSec * 1e9))
	faultMS := (int64(math.Round(fault.AtSec*1e9)) + warmupNS) / 1e6 // ms since the warm-up began

	var failed, inDoubt int64
	worst := -1.0 // in milliseconds; stays negative if the window has no sample
	for _, w := range waits {
		ms := int64(math.Round(w.TSec*1e3 + float64(warmupNS)/1e6))
		if ms >= faultMS-windowBeforeSec*1e3 && ms < faultMS+windowAfterSec*1e3 {
			worst = max(worst, float64(w.WorstUS)/1000)
			failed += w.Failed
			inDoubt += w.InDoubt
		}
	}

	c.compareInt(name+"failed", fault.Failed, failed, from)
	c.compareInt(name+"in_doubt", fault.InDoubt, inDoubt, from)
	var gap *float64
	if worst >= 0 {
		gap = &worst
	}
	c.compareNullable(name+"gap_ms", fault.MaxResponseMS, gap, from)
}

// checkRecoveryEvents compares the recovery times of the i-th fault with the events that mark its recovery.
func (c *checker) checkRecoveryEvents(name string, i int, fault result.Fault) {
	find := func(state result.SettledState) *float64 {
		for _, e := range c.run.Events {
			if e.MarksSettled(state, i) {
				v := e.TSec - fault.AtSec
				return &v
			}
		}
		return nil
	}

	for _, y := range []struct {
		field    string
		recorded *float64
		unit     float64 // seconds
		seen     *float64
	}{
		{"one_view_ms", fault.ViewAgreedMS, 1e-3, find(result.ViewAgreed)},
		{"redundancy_restored_s", fault.RedundancyRestoredSec, 1, find(result.FullRedundancy)},
	} {
		switch {
		case y.recorded == nil && y.seen == nil:
		case y.recorded == nil || y.seen == nil:
			c.addFinding(name+y.field, display.Optional(y.recorded, formatNumber, "null"),
				display.Optional(y.seen, formatNumber, "null"), "events.csv", StateDiffers)
		default:
			c.compareWithin(name+y.field, *y.recorded, *y.seen/y.unit, eventToleranceSec/y.unit, "events.csv")
		}
	}
}

// reportViolatedBounds is like checkFaultBounds, but records only violations, so that a number that was recomputed
// exactly is not downgraded to StateWithinBounds.
func (c *checker) reportViolatedBounds(name string, fault result.Fault) {
	scratch := *c
	scratch.report = &Report{}
	scratch.findingIndex = map[string]int{}
	scratch.checkFaultBounds(name, fault)

	for _, f := range scratch.report.Findings {
		if f.State == StateDiffers {
			c.addFinding(f.Field, f.Recorded, f.Recomputed, f.From, StateDiffers)
		}
	}
}

// checkFaultBounds checks the results of a fault against bounds derived from series.csv and the logs.
func (c *checker) checkFaultBounds(name string, fault result.Fault) {
	end := fault.AtSec + windowAfterSec + c.run.Summary.Generator.DeadlineMS/1e3 + 1
	var failed, inDoubt int64
	for _, r := range c.run.Series {
		// An operation that starts in the window may complete as late as its deadline.
		if t := float64(r.TSec); t >= math.Floor(fault.AtSec-windowBeforeSec) && t <= end {
			failed += r.Failed
			inDoubt += r.InDoubt
		}
	}
	c.checkAtMost(name+"failed", float64(fault.Failed), float64(failed), "series.csv")
	c.checkAtMost(name+"in_doubt", float64(fault.InDoubt), float64(inDoubt), "series.csv")

	var worst, lower float64
	for _, op := range stats.Operations(c.run) {
		worst = max(worst, c.maxResponseMS(op, fault.AtSec-windowBeforeSec, end))
		lower = max(lower, c.gapLowerBound(op, fault.AtSec))
	}
	switch {
	case fault.MaxResponseMS == nil:
	case worst == 0 && failed+inDoubt == 0: // no operation gives a bound
	default:
		upper := worst
		if fault.Failed+fault.InDoubt > 0 || failed+inDoubt > 0 {
			// The response time of a failed operation is its deadline, plus any delay in reporting the failure.
			upper = max(upper, c.run.Summary.Generator.DeadlineMS*1.5)
		}
		c.checkBetween(name+"gap_ms", *fault.MaxResponseMS, lower, upper, "response logs, deadline")
	}
}

// maxIntervalOverrunSec is how late a one-second interval of a log may end on a busy machine. Such an
// interval also holds operations that completed after its nominal end.
const maxIntervalOverrunSec = 2.0

// gapLowerBound returns a lower bound for gap_ms. It is the highest response time among the operations that certainly
// started in the fault's window, given that a log records only the interval in which they completed.
func (c *checker) gapLowerBound(op string, at float64) (ms float64) {
	r, err := hlog.Open(stats.LogPath(c.dir, op, result.Response))
	if err != nil {
		return 0
	}
	defer r.Close()

	startMS := float64(c.run.Summary.MeasuredFrom.UnixMilli())
	for {
		iv, err := r.Next()
		if err != nil {
			return ms
		}

		from := (float64(iv.FromMS) - startMS) / 1e3
		maxNS := (from - at + windowBeforeSec) * 1e9 // a slower operation may have started before the window

		// If the interval may end after the window, its operations may also have started after the window.
		if from+1+maxIntervalOverrunSec > at+windowAfterSec {
			continue
		}
		for _, b := range iv.Bins {
			low, high := hlog.BucketRange(b.Index)
			if float64(high) <= maxNS {
				ms = max(ms, float64(low/1000)/1e3) // run.json has whole microseconds
			}
		}
	}
}

// checkFaultTime looks for the fault in events.csv, which has one event for each affected node.
func (c *checker) checkFaultTime(name string, fault result.Fault) {
	node, _, _ := strings.Cut(fault.Node, " ")
	for _, e := range c.run.Events {
		if e.MarksFault(fault.Action) && e.Node == node && math.Abs(e.TSec-fault.AtSec) <= eventToleranceSec {
			c.addFinding(name+"at_s", formatNumber(fault.AtSec), formatNumber(e.TSec), "events.csv", StateEqual)
			return
		}
	}
	c.addFinding(name+"at_s", formatNumber(fault.AtSec), "no such event", "events.csv", StateDiffers)
}

// maxResponseMS returns the highest response time, in milliseconds, of the seconds that overlap
// [from, to]. It returns zero if the log cannot be read.
func (c *checker) maxResponseMS(op string, from, to float64) float64 {
	startMS := float64(c.run.Summary.MeasuredFrom.UnixMilli())
	sum, err := sumIntervals(stats.LogPath(c.dir, op, result.Response), int64(startMS+(from-1)*1000), int64(startMS+(to+1)*1000))
	if err != nil || sum.Total == 0 {
		return 0
	}
	return maxFiniteValue(sum) / 1e6
}

// maxFiniteValue returns the highest finite value of a histogram. It clears c.Infinite.
func maxFiniteValue(c *hlog.Counts) float64 {
	c.Infinite = 0
	return c.Quantile(1)
}
