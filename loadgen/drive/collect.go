package drive

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"headroom/loadgen/health"
	"headroom/loadgen/pace"
	"headroom/loadgen/result"
	"headroom/loadgen/runstats"
	"headroom/loadgen/summary"
	"headroom/node/timer"
	"headroom/workloads"
)

// collector merges the lanes' statistics once a second, and builds the Report from them. It may share a core with the
// lanes, so it works in steps of some microseconds, and calls timer.Yield between them.
type collector struct {
	driver        *Driver
	report        *Report
	window        runWindow
	monitor       *health.Monitor
	sink          Sink
	onProgress    func(Progress)
	secondByOp    *intervalStats // the current second, by operation
	sloCounts     []SLOCount
	cpuAtStart    time.Duration
	spinAtStart   time.Duration
	hasCPUAtStart bool
	lastSampleAt  time.Duration      // the time of the last in-flight sample; owned by the sampling goroutine
	timeline      result.TimelineRow // the row of the current second
	pausesFrom    time.Duration      // the pauses that began earlier have been recorded
	laneTotals    LaneCounters       // the lanes' counters over the measured phase so far
}

func newCollector(d *Driver, r *Report, w runWindow, m *health.Monitor) *collector {
	var ops []string
	for op := range workloads.NumOps {
		if d.cfg.Workload.IssuesOp(op) {
			ops = append(ops, d.cfg.Workload.OpName(op))
		}
	}
	r.totals = runstats.NewTotals(ops...)
	return &collector{driver: d, report: r, window: w, monitor: m,
		secondByOp: newIntervalStats(d.cfg.Workload), sloCounts: make([]SLOCount, len(d.cfg.SLO))}
}

// collect calls closeSecond at the end of each second of the run, until done is closed.
func (c *collector) collect(done <-chan struct{}) {
	stopSampling := c.startSampling()

	// k is the next second to close. The seconds of the warm-up are negative.
	k := -int(c.window.measureFrom-c.window.start) / int(time.Second)
	for {
		now := c.driver.clock.Now()
		if now >= c.window.measureFrom && !c.hasCPUAtStart {
			c.cpuAtStart = pace.WorkTime()
			c.spinAtStart = pace.SpinTime()
			c.hasCPUAtStart = true
		}

		next := c.window.startOf(k + 1)
		if now >= next {
			c.closeSecond(k)
			k++
			continue
		}
		if !c.hasCPUAtStart { // the CPU time must be read when the warm-up ends
			next = min(next, c.window.measureFrom)
		}

		select {
		case <-time.After(next - now):
		case <-done:
			stopSampling() // later samples would belong to no second
			for last := c.window.secondAt(c.driver.clock.Now()); k <= last; k++ {
				c.closeSecond(k)
			}
			return
		}
	}
}

// startSampling samples the number of operations in flight at random times, until stop is called.
// It uses its own timer, because the runtime's timers fire together with a lane's, and would then
// always see the operations that the lane has just sent.
func (c *collector) startSampling() (stop func()) {
	alarm, err := c.driver.newTimer()
	if err != nil {
		return func() {} // the run has no in-flight samples
	}
	r := rand.New(rand.NewPCG(c.driver.streamSeed, 0x1177))
	var ended atomic.Bool
	var wg sync.WaitGroup
	wg.Go(func() {
		for !ended.Load() {
			pause := time.Duration((0.5 + r.Float64()) * float64(summary.InFlightSampleInterval))
			if alarm.Arm(pause) != nil || alarm.Wait() != nil {
				return
			}
			c.sampleInFlight(c.driver.clock.Now())
		}
	})
	return func() {
		ended.Store(true)
		wg.Wait() // waits for at most 1.5 times summary.InFlightSampleInterval
		alarm.Close()
	}
}

// sampleInFlight takes one sample of the number of operations in flight. The sample is weighted by
// the time since the previous one, because samples are sparser while the process is starved of CPU.
func (c *collector) sampleInFlight(now time.Duration) {
	since := c.lastSampleAt
	c.lastSampleAt = now
	if since < c.window.measureFrom || now >= c.window.end {
		return
	}

	dt := (now - since).Seconds()
	for i, l := range c.report.lanes {
		l.mu.Lock()
		l.advanceLocked(now)
		l.second.counters.InFlightSec += float64(l.countInFlightLocked()) * dt
		if i == 0 { // the lanes' counters are added, and the sample must count once
			l.second.counters.LookedSec += dt
			l.second.counters.Looks++
		}
		l.mu.Unlock()
	}
}

func (c *collector) countInFlight() int {
	n := 0
	for _, l := range c.report.lanes {
		l.mu.Lock()
		n += l.countInFlightLocked()
		l.mu.Unlock()
	}
	return n
}

// closeSecond collects the lanes' statistics for second k of the measured phase. k is negative during
// the warm-up.
func (c *collector) closeSecond(k int) {
	counters := c.mergeLanes(k)
	c.saveTimeline(k)

	firstRow := len(c.report.Series)
	for op, stats := range c.secondByOp {
		if stats != nil {
			c.saveSecond(k, c.driver.cfg.Workload.OpName(workloads.Op(op)), stats)
			counters.Target += stats.busyTime
			stats.reset()
		}
	}
	c.countOffered(c.report.Series[firstRow:])
	all, p50US, p99US := c.report.totals.EndSecond(k)

	for i, limit := range c.driver.cfg.SLO {
		timer.Yield()
		c.sloCounts[i].Samples, c.sloCounts[i].Beyond = c.report.totals.CountOverLimit(limit)
	}
	if k >= 0 {
		c.laneTotals.add(counters)
		c.report.InFlightPeak = max(c.report.InFlightPeak, counters.InFlightPeak)
	}

	if c.onProgress == nil {
		return
	}
	at := c.driver.clock.Now()
	c.onProgress(Progress{
		Second:   k,
		Elapsed:  at - c.window.measureFrom,
		Left:     c.driver.timeLeft(at - c.window.measureFrom),
		OK:       all.OK,
		Failed:   all.Failed,
		InDoubt:  all.InDoubt,
		P50US:    p50US,
		P99US:    p99US,
		InFlight: c.countInFlight(),
		Audit:    c.driver.audit.summary(false),
		Findings: c.driver.audit.takeFindings(),
		Errors:   c.driver.ErrorCounts(),
		SLO:      c.sloCounts,
		Lanes:    counters,
		Series:   c.report.Series[firstRow:],
	})
}

// mergeLanes moves the lanes' statistics up to second k into the collector's, and returns the sum of their counters.
func (c *collector) mergeLanes(k int) (sum LaneCounters) {
	for _, l := range c.report.lanes {
		for second, ok := l.takeSecond(k); ok; second, ok = l.takeSecond(k) {
			// A warm-up of less than a second is taken together with second 0, and must not count in it.
			isWarmup := second.start < c.window.measureFrom
			if k < 0 || !isWarmup {
				sum.add(second.counters)
			}
			c.timeline.Add(&second.timeline)
			for op, stats := range second.byOp {
				if stats != nil {
					stats.latencies[lagHist].addTo(l.schedulingLag)
					stats.addTo(c.secondByOp[op])
					stats.reset()
				}
			}
			l.recycle(second.byOp)
		}
	}
	return sum
}

// isReported reports whether second k, which has the statistics s, belongs in the results. An empty second of the
// measured phase does, because it may be a stall. A later second does only if stragglers ended in it.
func (c *collector) isReported(k int, s *opStats) bool {
	if k < 0 {
		return false
	}
	beginsInWindow := c.window.startOf(k) < c.window.end
	return beginsInWindow || s.ok+s.failed+s.inDoubt > 0
}

// saveSecond writes second k of one operation to the sink, the series and the totals.
func (c *collector) saveSecond(k int, op string, stats *opStats) {
	if !c.isReported(k, stats) {
		return
	}

	row := stats.seriesRow(k, op)
	c.report.Series = pace.Append(c.report.Series, row)
	c.report.totals.Add(&row, stats.hist)
	if c.sink == nil {
		return
	}
	from := c.driver.clock.ToWall(c.window.startOf(k))
	for i, kind := range result.Kinds {
		c.sink.WriteInterval(op, kind, stats.hist[i], from, from.Add(time.Second))
	}
}

// finish completes the report from the collector's totals and from the lanes, which must have finished.
func (c *collector) finish() {
	r := c.report
	cpu := pace.WorkTime()
	r.CPU = cpu - c.cpuAtStart
	r.SLO = c.sloCounts
	r.StageSamples, r.Stages = c.driver.breakdownSampler.report()

	// Rates are divided by the duration, so it must be the actual one. A run with a request count lasts until its
	// last response, and an interrupted run until the first lane stopped.
	r.Duration = c.window.end - c.window.measureFrom
	if slices.ContainsFunc(r.lanes, func(l *lane) bool { return l.sentAllRequests }) {
		last := slices.MaxFunc(r.lanes, func(a, b *lane) int { return cmp.Compare(a.drainedAt, b.drainedAt) })
		r.Duration = last.drainedAt - c.window.measureFrom
	}
	for _, l := range r.lanes {
		if l.window.end < c.window.end && !l.sentAllRequests {
			r.Interrupted = true
			r.Duration = min(r.Duration, max(0, l.window.end-c.window.measureFrom))
		}
		r.LateResults += l.lateResults
		for i, n := range l.overLimitByTarget {
			r.SLO[i].ByService += n
		}
	}

	r.TimesHeldBack = c.laneTotals.Queued
	r.Shed = c.laneTotals.Shed
	r.Meters = []result.Meter{
		{Name: result.MeterMeasuredNS, To: int64(r.Duration)},
		{Name: result.MeterCPU, From: int64(c.cpuAtStart), To: int64(cpu)},
	}
	if r.usedSpinner && c.hasCPUAtStart {
		r.SpinCPU = pace.SpinTime() - c.spinAtStart
		r.Meters = append(r.Meters, result.Meter{Name: result.MeterSpinCPU, To: int64(r.SpinCPU)})
	}
	r.addStalls()

	for op, stats := range c.secondByOp {
		if stats != nil {
			r.meterActiveTime(workloads.Op(op), c.driver.cfg.Workload.OpName(workloads.Op(op)))
		}
	}

	c.countOffered(r.Series) // again, because a lane that had fallen behind counted some arrivals late
	for i := range r.Series {
		r.Offered += r.Series[i].Offered
	}
	r.Operations, r.All = r.totals.Operations(r.Duration.Seconds())
	r.Achieved = r.All.OK
	r.Blocks, r.Seconds = r.totals.Blocks, r.totals.WholeSeconds(r.Duration.Seconds())
}

// countOffered sets Offered in each row to the number of arrivals that the lanes have counted for its second so far.
func (c *collector) countOffered(rows []result.SeriesRow) {
	for op, stats := range c.secondByOp {
		if stats == nil {
			continue
		}
		name := c.driver.cfg.Workload.OpName(workloads.Op(op))
		for i := range rows {
			if rows[i].Op == name {
				rows[i].Offered = c.offeredInSecond(op, rows[i].TSec)
			}
		}
	}
}

func (c *collector) offeredInSecond(op, second int) (sum int64) {
	for _, l := range c.report.lanes {
		l.mu.Lock()
		if second < len(l.offeredBySecond[op]) {
			sum += int64(l.offeredBySecond[op][second])
		}
		l.mu.Unlock()
	}
	return sum
}
