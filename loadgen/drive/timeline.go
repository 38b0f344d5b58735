package drive

import (
	"time"

	"headroom/loadgen/pace"
	"headroom/loadgen/result"
	"headroom/loadgen/target"
)

// recordTimelineLocked adds an operation of the measured phase to the lane's current second.
func (l *lane) recordTimelineLocked(s *slot, out target.Outcome, now time.Duration) {
	succeeded := out == target.OK || out == target.NotFound
	start := s.sentAt
	if start < 0 { // the operation was never sent
		start = s.intendedStart
	}
	if c := l.driver.cfg.Workload.Command(s.kind); c != nil && succeeded {
		start = min(start+c.Wait, now) // the timeout of a blocking command does not count as a stall
	}
	op := result.Span{At: start - l.window.measureFrom, Length: now - start}

	row := &l.second.timeline
	row.Operations++
	if op.Length > row.Slowest.Length {
		row.Slowest = op
	}
	if succeeded && op.Length < result.StallThreshold {
		return
	}

	// The operation stalled or failed. In a closed loop, a failure blocks its client until the operation ends.
	failedAt := op.At
	if l.schedule == nil {
		failedAt = op.End()
	}
	affected := result.TimelineRow{First: op.At, Ended: op.End()}
	switch {
	case succeeded:
		affected.Stalled, affected.LastStalled = 1, op.End()
	case out == target.InDoubt:
		affected.InDoubt, affected.LastFailed = 1, failedAt
	default:
		affected.Failed, affected.LastFailed = 1, failedAt
	}
	row.Add(&affected)
}

// recordHealth adds the generator's pauses that began in a second to the report and to the timeline row. The seconds of
// the warm-up are negative.
func (c *collector) recordHealth(second int) {
	measured := result.Span{At: c.window.measureFrom, Length: c.measuredEnd() - c.window.measureFrom}
	end := c.window.startOf(second + 1)
	for _, pause := range c.monitor.PausesBetween(c.pausesFrom, end) {
		part := pause.Overlap(measured)
		if part > 0 {
			c.report.Health.Add(result.Health{Pauses: 1, Paused: part, LongestPause: part})
		}

		// A pause after the measured phase can still explain a slow response.
		mayDelayOperations := second >= 0 || part > 0
		if mayDelayOperations && pause.Length > c.timeline.Pause.Length {
			c.timeline.Pause = result.Span{At: pause.At - measured.At, Length: pause.Length}
		}
	}
	c.pausesFrom = end

	// The causes of pauses have no time of their own. The signal that resumed a stopped process may even
	// appear in a later reading than the pause.
	causes := c.monitor.TakeReading()
	if second >= 0 || c.timeline.Pause.Length > 0 {
		c.report.Health.Stopped = c.report.Health.Stopped || causes.Stopped
	}
	isMeasured := second >= 0 && c.window.startOf(second) < measured.End()
	if isMeasured && !c.driver.cfg.isSimulated() { // throttling takes no virtual time
		c.report.Health.Throttled += causes.Throttled
	}
}

// measuredEnd returns the end of the measured phase, which is earlier than planned once all lanes have stopped.
func (c *collector) measuredEnd() time.Duration {
	if len(c.report.lanes) == 0 {
		return c.window.end
	}

	var end time.Duration
	for _, l := range c.report.lanes {
		l.mu.Lock()
		end = max(end, l.window.end)
		l.mu.Unlock()
	}
	return end
}

// saveTimeline stores the timeline row of second k. A pause that reaches from the warm-up into the measured phase is
// kept for second 0.
func (c *collector) saveTimeline(k int) {
	c.recordHealth(k)
	if k < 0 {
		return
	}
	slowest := c.timeline.Slowest
	c.timeline.SlowestPaused = c.monitor.PausedDuring(result.Span{At: c.window.measureFrom + slowest.At, Length: slowest.Length})
	c.timeline.TSec = k
	for _, d := range c.timeline.Durations() {
		*d = d.Truncate(time.Microsecond) // the resolution of the run folder
	}
	c.report.Timeline = pace.Append(c.report.Timeline, c.timeline)
	c.timeline = result.TimelineRow{}
}
