package drive

import (
	"context"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"headroom/loadgen/health"
	"headroom/loadgen/hlog"
	"headroom/loadgen/pace"
	"headroom/loadgen/result"
	"headroom/loadgen/runstats"
)

// Sink receives the histograms of a Run as they are produced. Only one goroutine calls its methods.
type Sink interface {
	// WriteInterval is called once per second, operation and kind of the measured phase.
	WriteInterval(op string, kind result.Kind, h *hlog.Counts, from, to time.Time)
}

// Progress describes the state of a Run. It is reported once a second.
type Progress struct {
	// Second is the second of the measured phase that has just ended. It is negative during the
	// warm-up. Seconds after the end of the phase contain only stragglers.
	Second  int
	Elapsed time.Duration // since the start of the measured phase, negative before
	Left    time.Duration
	// The counts and percentiles cover all operations of the last second. P99US is NaN if there were
	// none, and +Inf if the percentile falls on a failed one. Warm-up operations are not included.
	OK, Failed, InDoubt int64
	P50US, P99US        float64
	InFlight            int
	Audit               result.Audit
	Findings            []Finding        // the violations found since the last report
	Errors              map[string]int64 // how often each error has occurred so far
	// SLO has an element for each limit in Config.SLO, with the counts of the measured phase so far.
	SLO []SLOCount
	// Lanes holds the lanes' counters for the last second.
	Lanes LaneCounters
	// Series has the second's row of each operation. Offered may still grow. It is valid during the call.
	Series []result.SeriesRow
}

// LaneCounters holds the counters of all lanes for one second.
type LaneCounters struct {
	InFlightPeak int           // the sum of each lane's peak number of operations in flight
	Queued       int64         // the number of times that arrivals were held back
	Shed         int64         // the number of arrivals that never started
	InFlightSec  float64       // the sampled number of operations in flight, integrated over time
	LookedSec    float64       // the seconds that the samples of InFlightSec cover
	Looks        int64         // the number of those samples
	Target       time.Duration // the total service time of the operations that ended
}

func (c *LaneCounters) add(o LaneCounters) {
	c.InFlightPeak += o.InFlightPeak
	c.Queued += o.Queued
	c.Shed += o.Shed
	c.InFlightSec += o.InFlightSec
	c.LookedSec += o.LookedSec
	c.Looks += o.Looks
	c.Target += o.Target
}

// SLOCount counts the operations to which a latency limit applies (Samples), those whose response
// time exceeded it (Beyond), and those that exceeded it even without the generator's own delay (ByService).
// ByService and StalledShare are set only in a Report.
type SLOCount struct {
	Samples, Beyond, ByService int64
	StalledShare               float64 // see result.LimitTest
}

// Report holds the measurements of a Run.
type Report struct {
	// MeasuredFrom is the start of the measured phase on the driver's clock, and MeasuredFromWall on the wall clock.
	MeasuredFrom     time.Duration
	MeasuredFromWall time.Time
	Duration         time.Duration // the length of the measured phase; shorter than planned if Interrupted
	Interrupted      bool
	Operations       map[string]result.Operation
	Series           []result.SeriesRow
	Timeline         []result.TimelineRow
	// Offered counts the arrivals intended in the measured phase (in a closed
	// loop, the submissions), Achieved those of them that ended OK.
	Offered, Achieved int64
	Shed              int64 // offered operations that never started
	TimesHeldBack     int64
	InFlightPeak      int
	LateResults       int64         // responses to operations that had already been abandoned
	CPU, SpinCPU      time.Duration // the parts of the CPU time; see pace.WorkTime and pace.SpinTime
	Health            result.Health
	SLO               []SLOCount       // one element for each limit in Config.SLO
	All               result.Operation // all operations together
	CoresAwake        bool             // Config.KeepCoresAwake was set and took effect

	// Blocks holds the per-second statistics of the measured phase by operation, and under AllOps
	// for all operations together. Seconds holds the total rate and p99 of each full second.
	Blocks  map[string]*runstats.Blocks
	Seconds []runstats.SecondStats
	// Stages summarizes the latency breakdowns in StageSamples. It is nil if no operation was sampled.
	Stages       *result.Stages
	StageSamples []result.StageSample
	// Meters and Histories are for the run folder; Summarize completes them.
	Meters      []result.Meter
	Histories   []result.HistoryWindow
	totals      *runstats.Totals
	lanes       []*lane
	usedSpinner bool
}

// LaneLagHistograms returns each lane's histogram of scheduling lag in the measured phase. The Report still
// owns the histograms.
func (r *Report) LaneLagHistograms() (list []*hlog.Counts) {
	for _, l := range r.lanes {
		list = append(list, l.schedulingLag)
	}
	return list
}

// AllOps is the key of all operations together in Report.Blocks.
const AllOps = ""

// FaultImpactAt returns the effect of a fault on the operations around it. at is relative to the start
// of the measured phase, and must be within 2 s of a time in Config.FaultTimes.
func (r *Report) FaultImpactAt(at time.Duration) FaultImpact {
	if len(r.lanes) == 0 {
		return FaultImpact{}
	}
	f, w := result.Fault{AtSec: at.Seconds()}, &r.lanes[0].window
	if f.SetImpact(r.WaitsAround([]time.Duration{at}), w.measureFrom-w.start); f.MaxResponseMS == nil {
		return FaultImpact{}
	}
	longest := time.Duration(math.Round(*f.MaxResponseMS*1e3)) * time.Microsecond
	return FaultImpact{Known: true, MaxResponseTime: longest, Failed: f.Failed, InDoubt: f.InDoubt}
}

// Run drives the warm-up and the measured phase. If ctx ends early, Run reports the measurements so
// far with Interrupted set, and no error. sink and progress may be nil; progress must be quick.
func (d *Driver) Run(ctx context.Context, sink Sink, progress func(Progress)) (*Report, error) {
	// Connect before the window starts, so that the first arrivals do not wait for handshakes.
	if err := d.Connect(ctx); err != nil {
		return nil, err
	}
	defer d.Disconnect()

	d.audit.evictions.recordInitialCount()
	d.requestsTaken.Store(0)
	start := d.clock.Now()
	w := runWindow{start: start, measureFrom: start + d.cfg.Warmup, end: start + d.cfg.Warmup + d.cfg.Duration}
	if err := CheckAuditedLength(w.end); err != nil && d.audit.enabled {
		return nil, err
	}

	r := &Report{MeasuredFrom: w.measureFrom, MeasuredFromWall: d.clock.ToWall(w.measureFrom)}
	defer r.closeLanes()
	d.breakdownSampler = d.newBreakdownSampler(w.measureFrom, d.cfg.Duration)
	if d.cfg.KeepCoresAwake {
		if awake, err := pace.KeepAwake(); err == nil { // optional: the scheduling lag is measured either way
			defer awake.Close()
			r.CoresAwake = true
		}
	}

	for i := range d.cfg.Lanes {
		l, err := d.newLane(i, d.cfg.Lanes, w)
		if err != nil {
			return nil, fmt.Errorf("open lane %d of %d: %w", i+1, d.cfg.Lanes, err)
		}
		r.lanes = append(r.lanes, l)
	}
	var err error
	if d.audit.histories, err = d.newHistorySampler(); err != nil {
		return nil, err
	}

	// The monitor records the pauses of this process, which would otherwise look like stalls of the target.
	monitor := health.Start(d.clock.Now)
	defer monitor.Close()

	defer d.witnesses.start(w)()
	defer d.resampleBeforeExpiry(ctx)()

	spinner := d.startSpinner(r.lanes)
	r.usedSpinner = spinner != nil

	// Cancellation only ends the arrivals. The lanes still wait for their operations in flight, so that the report
	// and the audit have every outcome.
	var stop atomic.Bool
	defer context.AfterFunc(ctx, func() { stop.Store(true) })()
	var wg sync.WaitGroup
	for _, l := range r.lanes {
		l.monitor = monitor
		wg.Go(func() { l.run(&stop) })
	}
	done := make(chan struct{})
	go func() {
		wg.Wait()
		spinner.Close()
		close(done)
	}()

	c := newCollector(d, r, w, monitor)
	c.sink = sink
	c.onProgress = progress
	c.collect(done)
	c.finish()

	for _, l := range r.lanes {
		if l.replay != nil && l.replay.cursor.Err() != nil {
			return r, fmt.Errorf("read the trace: %w", l.replay.cursor.Err())
		}
	}
	return r, nil
}

func (r *Report) closeLanes() {
	for _, l := range r.lanes {
		l.targetLane.Close() // its error concerns operations that were completed or counted already
		l.timer.Close()
		l.tick.Stop()
	}
}
