package drive

import (
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"headroom/loadgen/result"
	"headroom/loadgen/runstats"
	"headroom/node/timer"
	"headroom/workloads"
)

const (
	// inFlightEvery is how often the operations in flight are counted, for Little's
	// law: 6000 times in 30 s, at the price of one uncontended lock per lane.
	inFlightEvery = 5 * time.Millisecond
	// secondEvery is how often the collector checks whether a second has ended.
	secondEvery = 5 * time.Millisecond
)

// collector merges the lanes' statistics once a second, and builds the Report from them.
type collector struct {
	d            *Driver
	r            *Report
	w            window
	sink         Sink
	progress     func(Progress)
	sum          *interval // the measured phase so far, by operation
	second       *interval // the current second, by operation
	all          cell      // the current second, over all operations
	total        cell      // the measured phase so far, over all operations
	slo          []SLOCount
	cpuFrom      time.Duration
	cpuSet       bool
	lastSampleAt time.Duration      // the time of the last in-flight sample; owned by the sampling goroutine
	timeline     result.TimelineRow // the row of the current second
	sums         LanesSecond        // the lanes' counters over the measured phase so far

	mu       sync.Mutex  // guards inFlight
	inFlight LanesSecond // the in-flight samples since the last tick
}

func newCollector(d *Driver, r *Report, w window) *collector {
	c := &collector{d: d, r: r, w: w, sum: newInterval(d.cfg.Workload), second: newInterval(d.cfg.Workload),
		slo: make([]SLOCount, len(d.cfg.SLO))}
	for i := range c.all.hist {
		c.all.hist[i], c.total.hist[i] = result.NewHistogram(), result.NewHistogram()
	}
	return c
}

// collect calls tick at the end of each second of the run, until done is closed.
func (c *collector) collect(done <-chan struct{}) {
	stopSampling := c.startSampling()
	soon := time.NewTicker(secondEvery)
	defer soon.Stop()
	k := -int(c.w.measured-c.w.start) / int(time.Second)
	for {
		now := c.d.clock.Now()
		if now >= c.w.measured && !c.cpuSet {
			c.cpuFrom, c.cpuSet = cpuTime(), true
		}
		if now >= c.w.measured+time.Duration(k+1)*time.Second {
			c.tick(k)
			k++
			continue
		}
		select {
		case <-soon.C:
			c.notePause(now, c.d.clock.Now())
		case <-done:
			stopSampling() // later samples would belong to no second
			c.closeSeconds(k, now)
			return
		}
	}
}

// closeSeconds ends the run in second k. If the collector has not run since the instant slept, it
// also closes the later seconds of the measured phase that have begun.
func (c *collector) closeSeconds(k int, slept time.Duration) {
	now := c.d.clock.Now()
	c.notePause(slept, now)
	for ; c.w.measured+time.Duration(k+1)*time.Second < min(now, c.w.end); k++ {
		c.tick(k)
	}
	if now >= c.w.measured {
		k = max(k, 0)
	}
	c.tick(k)
}

// startSampling samples the number of operations in flight at random times, until stop is called.
// It uses its own timer, because the runtime's timers fire together with a lane's, and would then
// always see the operations that the lane has just sent.
func (c *collector) startSampling() (stop func()) {
	alarm, err := timer.New()
	if err != nil {
		return func() {} // the run has no in-flight samples
	}
	r := rand.New(rand.NewPCG(c.d.stream, 0x1177))
	var ended atomic.Bool
	var wg sync.WaitGroup
	wg.Go(func() {
		for !ended.Load() {
			if alarm.Arm(time.Duration((0.5+r.Float64())*float64(inFlightEvery))) != nil || alarm.Wait() != nil {
				return
			}
			c.sampleInFlight(c.d.clock.Now())
		}
	})
	return func() {
		ended.Store(true)
		wg.Wait() // at most 1.5 inFlightEvery
		alarm.Close()
	}
}

// startSampling takes one sample of the number of operations in flight. The sample is weighted by
// the time since the previous one, because samples are sparser while the process is starved of CPU.
func (c *collector) sampleInFlight(now time.Duration) {
	if now >= c.w.measured && now < c.w.end && c.lastSampleAt >= c.w.measured {
		dt, n := (now - c.lastSampleAt).Seconds(), c.busy()
		c.mu.Lock()
		c.inFlight.InFlightSec += float64(n) * dt
		c.inFlight.LookedSec += dt
		c.inFlight.Looks++
		c.mu.Unlock()
	}
	c.lastSampleAt = now
}

// addInFlightSamples returns the counters s of second k with the in-flight samples added. It also
// adds the result to the sums of the measured phase.
func (c *collector) addInFlightSamples(k int, s LanesSecond) LanesSecond {
	c.mu.Lock()
	s.InFlightSec, s.LookedSec, s.Looks = c.inFlight.InFlightSec, c.inFlight.LookedSec, c.inFlight.Looks
	c.inFlight = LanesSecond{}
	c.mu.Unlock()
	if k < 0 {
		return s
	}
	c.sums.InFlightPeak = max(c.sums.InFlightPeak, s.InFlightPeak)
	c.sums.Queued += s.Queued
	c.sums.Shed += s.Shed
	c.sums.InFlightSec += s.InFlightSec
	c.sums.LookedSec += s.LookedSec
	c.sums.Looks += s.Looks
	c.sums.Target += s.Target
	return s
}

// busy counts the operations in flight.
func (c *collector) busy() int {
	n := 0
	for _, l := range c.r.lanes {
		l.mu.Lock()
		n += l.busyLocked()
		l.mu.Unlock()
	}
	return n
}

// tick closes second k of the measured phase, negative in the warm-up.
func (c *collector) tick(k int) {
	var second LanesSecond
	for _, l := range c.r.lanes {
		v, n := l.swap()
		second.InFlightPeak += n.peak
		second.Queued += n.queued
		second.Shed += n.shed
		c.timeline.Add(&n.timeline)
		for op, cell := range c.second {
			if cell != nil {
				v[op].times[lateness].addTo(l.lag)
				v[op].addTo(cell)
			}
		}
		l.returnInterval(v)
	}
	c.saveTimeline(k)
	c.all.reset()
	firstRow := len(c.r.Series)
	for op, cell := range c.second {
		if cell == nil || k < 0 {
			continue // a late tick of the warm-up may find operations of second 0, which are kept for it
		}
		c.saveSecond(k, workloads.Op(op).String(), cell)
		c.all.add(cell)
		c.sum[op].add(cell)
		cell.reset()
	}
	c.saveSecondTotal(k)
	second.Target = c.all.busy
	second = c.addInFlightSamples(k, second)
	c.total.add(&c.all)
	if c.progress == nil {
		return
	}
	at, all := c.d.clock.Now(), &c.all
	c.progress(Progress{
		Second:   k,
		Elapsed:  at - c.w.measured,
		Left:     max(0, c.w.end-at),
		OK:       all.ok,
		Failed:   all.failed,
		InDoubt:  all.inDoubt,
		P50US:    all.micros(response, .5),
		P99US:    all.micros(response, .99),
		InFlight: c.busy(),
		Audit:    c.d.audit.summary(),
		Findings: c.d.audit.takeFindings(),
		Errors:   c.d.Errors(),
		SLO:      c.slo,
		Lanes:    second,
		Series:   c.r.Series[firstRow:],
	})
}

// saveSecond writes second k of one operation to the sink, the series and the blocks.
func (c *collector) saveSecond(k int, op string, cell *cell) {
	empty := cell.ok+cell.infinite() == 0
	if k < 0 || empty && c.w.measured+time.Duration(k)*time.Second >= c.w.end {
		return
	}
	c.r.Series = append(c.r.Series, cell.row(k, op))
	c.block(op).Add(k, cell.hist[response], cell.infinite())
	c.countSLO(op, cell)
	if c.sink == nil {
		return
	}
	from := c.d.clock.Wall(c.w.measured + time.Duration(k)*time.Second)
	for i, kind := range result.Kinds {
		// Compressing a histogram takes about a millisecond. On a single core, the lanes need a turn
		// in between; runtime.Gosched would not poll the network for them.
		time.Sleep(50 * time.Microsecond)
		c.sink.Interval(op, kind, cell.hist[i], from, from.Add(time.Second))
	}
}

// saveSecondTotal is saveSecond for all operations together, which have no histogram log.
func (c *collector) saveSecondTotal(k int) {
	if k < 0 || c.all.ok+c.all.infinite() == 0 && c.w.measured+time.Duration(k)*time.Second >= c.w.end {
		return
	}
	c.block(AllOps).Add(k, c.all.hist[response], c.all.infinite())
	c.countSLO(AllOps, &c.all)
	if c.w.measured+time.Duration(k+1)*time.Second <= c.w.end { // a full second
		c.r.Seconds = append(c.r.Seconds, runstats.Second{Rate: float64(c.all.ok),
			P99US: c.all.micros(response, .99)})
	}
}

func (c *collector) block(op string) *runstats.Blocks {
	if c.r.Blocks[op] == nil {
		c.r.Blocks[op] = &runstats.Blocks{}
	}
	return c.r.Blocks[op]
}

// countSLO counts the operations in cell that exceed each latency limit of op.
func (c *collector) countSLO(op string, cell *cell) {
	for i, limit := range c.d.cfg.SLO {
		if limit.Op == op {
			c.slo[i].Samples += cell.hist[response].TotalCount() + cell.infinite()
			c.slo[i].Beyond += runstats.Above(cell.hist[response], 1000*limit.LatencyUS) + cell.infinite()
			c.slo[i].ByService += runstats.Above(cell.hist[service], 1000*limit.LatencyUS) + cell.failed + cell.inDoubt
		}
	}
}

// finish fills the report from the sums and the finished lanes.
func (c *collector) finish() {
	r := c.r
	cpu := cpuTime()
	r.CPU = cpu - c.cpuFrom
	r.Duration, r.SLO = c.w.end-c.w.measured, c.slo
	r.StageSamples, r.Stages = c.d.waterfall.report()
	r.Operations = map[string]result.Operation{}
	for _, l := range r.lanes {
		if l.window.end < c.w.end {
			r.Interrupted = true
			r.Duration = min(r.Duration, max(0, l.window.end-c.w.measured))
		}
		r.LateResults += l.lateResults
		r.LaneLateness = append(r.LaneLateness, result.Summarize(l.lag, 0))
	}
	r.Queued, r.Shed = c.sums.Queued, c.sums.Shed
	r.InFlightPeak, r.InFlightSamples = c.sums.InFlightPeak, c.sums.Looks
	r.Busy = c.sums.Target
	r.Seconds = r.Seconds[:min(len(r.Seconds), int(r.Duration/time.Second))] // drop the seconds after a stop
	r.Meters = []result.Meter{
		{Name: result.MeterMeasured, To: int64(r.Duration)},
		{Name: result.MeterCPU, From: int64(c.cpuFrom), To: int64(cpu)},
	}
	seconds := int((r.Duration + time.Second - 1) / time.Second)
	for op, cell := range c.sum {
		if cell == nil {
			continue
		}
		name := workloads.Op(op).String()
		sum := cell.operation()
		sum.Response.Boot95 = c.block(name).Percentiles(0, seconds+1).Boot95
		r.Operations[name] = sum
		r.Achieved += cell.ok
		c.addOffered(op, name)
	}
	r.All = c.total.operation()
	r.All.Response.Boot95 = c.block(AllOps).Percentiles(0, seconds+1).Boot95
	if c.sums.LookedSec > 0 {
		r.InFlightMean = c.sums.InFlightSec / c.sums.LookedSec
	}
}

// addOffered adds the lanes' counts of arrivals to the series.
func (c *collector) addOffered(op int, name string) {
	for i := range c.r.Series {
		s := &c.r.Series[i]
		if s.Op != name {
			continue
		}
		for _, l := range c.r.lanes {
			if s.TSec < len(l.offered[op]) {
				s.Offered += int64(l.offered[op][s.TSec])
			}
		}
		c.r.Offered += s.Offered
	}
}

// cpuTime is the CPU time of this process so far, user and system.
func cpuTime() time.Duration {
	var u unix.Rusage
	if unix.Getrusage(unix.RUSAGE_SELF, &u) != nil {
		return 0
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
