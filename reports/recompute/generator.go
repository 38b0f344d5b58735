package recompute

import (
	"errors"
	"io"
	"maps"
	"math"
	"slices"
	"sort"
	"strconv"
	"strings"

	"headroom/loadgen/hlog"
	"headroom/loadgen/result"
)

// checkGenerator recomputes the generator's statistics about itself.
func (c *checker) checkGenerator() {
	if c.isMerged() {
		return // checkShards checks the generator statistics of a merged run
	}
	c.checkMeters()
	c.checkWorkers()

	g := c.run.Summary.Generator
	list := c.run.Generator
	if len(list) == 0 {
		c.checkUnsampledGenerator()
		return
	}

	const from = "generator.csv"
	var sum result.GeneratorSample
	for _, x := range list {
		sum.InFlightPeak = max(sum.InFlightPeak, x.InFlightPeak)
		sum.Queued += x.Queued
		sum.Shed += x.Shed
		sum.InFlightSec += x.InFlightSec
		sum.LookedSec += x.LookedSec
		sum.Looks += x.Looks
		sum.TargetSec += x.TargetSec
		sum.GCPauseMaxUS = max(sum.GCPauseMaxUS, x.GCPauseMaxUS)
		sum.WallStepMS = max(sum.WallStepMS, x.WallStepMS)
	}

	c.compareInt("generator.in_flight_peak", int64(g.InFlightPeak), int64(sum.InFlightPeak), from)
	c.compareInt("generator.queued", g.TimesHeldBack, sum.Queued, from)
	c.compareInt("generator.shed", g.Shed, sum.Shed, from)
	c.compareInt("generator.in_flight_samples", g.InFlightSamples, sum.Looks, from)

	// The tolerance allows for rounding to three decimals.
	c.compareWithin("generator.gc_pause_max_us", g.GCPauseMaxUS, sum.GCPauseMaxUS, 0.00051, from)
	c.compareWithin("generator.wall_step_ms", g.WallClockJumpMS, sum.WallStepMS, 0.00051, from)

	mean := 0.0
	if sum.LookedSec > 0 {
		mean = sum.InFlightSec / sum.LookedSec
	}
	c.compareWithin("generator.in_flight_mean", g.InFlightMean, mean, 1e-6*max(mean, 1), from)
	if g.LittlesLawResidual != nil && c.run.Summary.DurationSec > 0 {
		// By Little's law, the mean number in flight is the total time of all operations, divided by the duration.
		expectedInFlight := sum.TargetSec / c.run.Summary.DurationSec
		c.compareWithin("generator.little_residual", *g.LittlesLawResidual, (mean-expectedInFlight)/max(mean, expectedInFlight), 1e-6, from)
	}
}

// checkUnsampledGenerator expects zeros from a run without generator.csv: a device test, or a run
// that measured nothing.
func (c *checker) checkUnsampledGenerator() {
	c.compareFields("generator.", c.run.Summary.Generator, result.Generator{}, "no generator.csv",
		"in_flight_peak", "queued", "shed", "in_flight_samples", "gc_pause_max_us", "wall_step_ms", "in_flight_mean")
}

// checkMeters recomputes the numbers that derive from counters read at both ends of a phase.
func (c *checker) checkMeters() {
	if c.meters == nil {
		return
	}

	const from = "meters.csv"
	s := c.run.Summary
	g := s.Generator
	ratio := func(numerator, denominator string, scale float64) float64 {
		if n := c.meters[denominator].Diff(); n > 0 {
			return scale * c.meters[numerator].Diff() / n
		}
		return 0
	}

	for i, l := range s.SLO {
		stalled := ratio(result.MeterStalledNSPrefix+strconv.Itoa(i), result.MeterMeasuredNS, 1)
		c.compareFloat("slo["+strconv.Itoa(i)+"].stalled_share", l.StalledShare, min(stalled, 1), from)
	}
	c.compareFloat("generator.cpu_pct", g.CPUPct, ratio(result.MeterCPU, result.MeterMeasuredNS, 100), from)
	c.compareFloat("generator.spin_cpu_pct", g.SpinCPUPct, ratio(result.MeterSpinCPU, result.MeterMeasuredNS, 100), from)
	c.compareFloat("generator.gc_cpu_pct", g.GCCPUPct, ratio(result.MeterGCCPU, result.MeterMeasuredNS, 100), from)
	c.compareFloat("generator.steal_pct", g.StealPct, ratio(result.MeterSteal, result.MeterTicks, 100), from)

	c.compareFloat("generator.load_s", g.LoadSec, c.meters[result.MeterLoadNS].Diff()/1e9, from)
	c.compareInt("generator.loaded_records", g.LoadedRecs, int64(c.meters[result.MeterLoadedRecords].Diff()), from)
	c.compareFloat("generator.calibrated_ops_per_s",
		g.CalibratedOpsPerSec, ratio(result.MeterCalibrationOps, result.MeterCalibrationNS, 1e9), from)
	maxSendRate := ratio(result.MeterSendTestOps, result.MeterSendTestNS, 1e9)
	c.compareFloat("generator.could_ops_per_s", g.MaxSendOpsPerSec, maxSendRate, from)
	if g.MaxSendRateRatio != nil && s.OfferedOpsPerSec > 0 {
		c.compareFloat("generator.could_over_offered", *g.MaxSendRateRatio, maxSendRate/s.OfferedOpsPerSec, from)
	}

	c.compareWithin("generator.sched_p99_us", g.GoSchedDelayP99US, c.schedulerDelayP99(), 1e-6*g.GoSchedDelayP99US, from)
	if g.Health != nil {
		c.compareHealth(*g.Health, slices.Collect(maps.Values(c.meters)), from)
	}

	a := s.Audit
	read := ratio(result.MeterAuditReadNS, result.MeterAuditSampleReads, 1)
	write := ratio(result.MeterAuditWriteNS, result.MeterAuditSampleWrites, 1)
	c.compareFloat("audit.cost_read_ns", a.CostReadNS, read, from)
	c.compareFloat("audit.cost_write_ns", a.CostWriteNS, write, from)
	cost := 0.0
	if s.DurationSec > 0 {
		cost = 100 * (c.meters[result.MeterAuditedReads].Diff()*read +
			c.meters[result.MeterAuditedWrites].Diff()*write) / 1e9 / s.DurationSec
	}
	c.compareFloat("audit.cost_cpu_pct", a.CostCPUPct, cost, from)

	if h := s.Shard; h != nil && h.ClockOffsetMS != nil && h.ClockErrorMS != nil {
		c.compareFloat("shard.clock_offset_ms", *h.ClockOffsetMS, c.meters[result.MeterClockOffset].Diff()/1e6, from)
		c.compareFloat("shard.clock_error_ms", *h.ClockErrorMS, c.meters[result.MeterClockError].Diff()/1e6, from)
	}
}

// compareHealth compares the generator's recorded pause statistics, want, with the counters of the same names in
// meters.
func (c *checker) compareHealth(want result.Health, meters []result.Meter, from string) {
	got := map[string]int64{}
	for _, m := range meters {
		got[m.Name] = m.To - m.From
	}
	for _, m := range want.Meters() {
		c.compareInt("generator.health."+strings.TrimPrefix(m.Name, "generator_"), m.To, got[m.Name], from)
	}
}

// schedulerDelayP99 returns the upper edge of the bucket that holds the p99 of the Go scheduler's delays.
func (c *checker) schedulerDelayP99() float64 {
	type bucket struct{ us, n float64 }
	var list []bucket
	total := 0.0
	for name, m := range c.meters {
		edge, ok := strings.CutPrefix(name, result.MeterSchedDelayPrefix)
		us, err := strconv.ParseFloat(edge, 64)
		if !ok || err != nil {
			continue
		}
		list = append(list, bucket{us, m.Diff()})
		total += m.Diff()
	}

	sort.Slice(list, func(i, k int) bool { return list[i].us < list[k].us })
	rank := math.Ceil(0.99 * total)
	seen := 0.0
	for _, b := range list {
		seen += b.n
		if seen >= rank {
			return b.us
		}
	}
	return 0
}

// checkWorkers recomputes the number of workers and the highest p99 scheduling lag of any of them.
func (c *checker) checkWorkers() {
	log, err := hlog.Open(result.LanesLogPath(c.dir))
	if err != nil {
		c.reportReadError(err)
		return
	}
	defer log.Close()

	var n int64
	var worst *float64
	for {
		iv, err := log.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			c.report.Problems = append(c.report.Problems, "lanes.hlog: "+err.Error()+".")
			return
		}

		one := hlog.NewCounts()
		one.Add(iv.Bins)
		p99 := result.Summarize(one.Histogram(), 0).P99
		if p99 != nil && (worst == nil || *p99 > *worst) {
			worst = p99
		}
		n++
	}

	c.compareInt("generator.lanes", int64(c.run.Summary.Generator.Lanes), n, "lanes.hlog")
	c.compareNullable("generator.worst_lane_lateness_p99_us", c.run.Summary.Generator.WorstLaneLagP99US, worst, "lanes.hlog")
}
