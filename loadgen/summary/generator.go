package summary

import (
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"headroom/loadgen/result"
)

const (
	// InFlightSampleInterval is the mean time between two counts of the operations in flight.
	InFlightSampleInterval = 5 * time.Millisecond

	// Little's law is checked only with minInFlightSamples samples, and with minSampleShare of the planned ones. Fewer
	// mean that CPU starvation kept the samples from being taken at random times.
	minInFlightSamples = 1000
	minSampleShare     = 0.9

	// MinReportedSilence is the shortest period without a success that is reported, whether the target or the
	// generator caused it. A shorter one may be a failover.
	MinReportedSilence = 3 * time.Second
)

// meters holds the lines of meters.csv by name.
type meters map[string]result.Meter

// count returns the increase of a meter, which is zero if the run did not read it.
func (m meters) count(name string) int64 { return m[name].To - m[name].From }

// ratio returns the ratio of two meters, or zero if the second did not increase.
func (m meters) ratio(numerator, denominator string) float64 {
	if m.count(denominator) <= 0 {
		return 0
	}
	return m[numerator].Diff() / m[denominator].Diff()
}

// summarizeGenerator sets the generator's measurements of itself.
func (r *Raw) summarizeGenerator() {
	g := &r.Run.Summary.Generator
	if r.Run.Generator != nil {
		r.sumGeneratorSamples()
	}
	if r.meters != nil && r.shards == nil {
		r.readMeters()
	}
	if r.LaneLags == nil {
		return
	}

	g.Lanes, g.WorstLaneLagP99US = len(r.LaneLags), nil
	for _, lag := range r.LaneLags {
		if p99 := result.PercentilesOf(lag).P99; p99 != nil && (g.WorstLaneLagP99US == nil || *p99 > *g.WorstLaneLagP99US) {
			g.WorstLaneLagP99US = p99
		}
	}
}

func (r *Raw) sumGeneratorSamples() {
	var sum result.GeneratorSample
	for _, x := range r.Run.Generator {
		sum.InFlightPeak = max(sum.InFlightPeak, x.InFlightPeak)
		sum.GCPauseMaxUS = max(sum.GCPauseMaxUS, x.GCPauseMaxUS)
		sum.WallStepMS = max(sum.WallStepMS, x.WallStepMS)
		sum.Queued += x.Queued
		sum.Shed += x.Shed
		sum.InFlightSec += x.InFlightSec
		sum.LookedSec += x.LookedSec
		sum.Looks += x.Looks
		sum.TargetSec += x.TargetSec
	}

	g, durationSec := &r.Run.Summary.Generator, r.Run.Summary.DurationSec
	g.InFlightPeak, g.InFlightSamples = sum.InFlightPeak, sum.Looks
	g.TimesHeldBack, g.Shed = sum.Queued, sum.Shed
	g.GCPauseMaxUS, g.WallClockJumpMS = sum.GCPauseMaxUS, sum.WallStepMS
	g.InFlightMean, g.LittlesLawResidual = 0, nil
	if sum.LookedSec > 0 {
		g.InFlightMean = sum.InFlightSec / sum.LookedSec
	}

	// By Little's law, the mean number in flight is the total time of all operations, divided by the duration.
	minSamples := max(minInFlightSamples, minSampleShare*durationSec/InFlightSampleInterval.Seconds())
	if g.InFlightMean >= 1 && float64(sum.Looks) >= minSamples && durationSec > 0 {
		predicted := sum.TargetSec / durationSec
		g.LittlesLawResidual = new((g.InFlightMean - predicted) / max(g.InFlightMean, predicted))
	}
}

// readMeters sets the figures that follow from counters which were read at both ends of a phase.
func (r *Raw) readMeters() {
	s, m := &r.Run.Summary, r.meters
	g := &s.Generator
	g.CPUPct = 100 * m.ratio(result.MeterCPU, result.MeterMeasuredNS)
	g.SpinCPUPct = 100 * m.ratio(result.MeterSpinCPU, result.MeterMeasuredNS)
	g.GCCPUPct = 100 * m.ratio(result.MeterGCCPU, result.MeterMeasuredNS)
	g.StealPct = 100 * m.ratio(result.MeterSteal, result.MeterTicks)
	g.LoadSec = m[result.MeterLoadNS].Diff() / 1e9
	g.LoadedRecs = m.count(result.MeterLoadedRecords)
	g.CalibratedOpsPerSec = 1e9 * m.ratio(result.MeterCalibrationOps, result.MeterCalibrationNS)
	g.MaxSendOpsPerSec = 1e9 * m.ratio(result.MeterSendTestOps, result.MeterSendTestNS)
	g.GoSchedDelayP99US = m.schedulerDelayP99()

	a := &s.Audit
	a.CostReadNS = m.ratio(result.MeterAuditReadNS, result.MeterAuditSampleReads)
	a.CostWriteNS = m.ratio(result.MeterAuditWriteNS, result.MeterAuditSampleWrites)
	a.CostCPUPct = 100 * (a.CostReadNS*m.ratio(result.MeterAuditedReads, result.MeterMeasuredNS) +
		a.CostWriteNS*m.ratio(result.MeterAuditedWrites, result.MeterMeasuredNS))

	for i := range s.SLO {
		s.SLO[i].StalledShare = min(m.ratio(result.MeterStalledNSPrefix+strconv.Itoa(i), result.MeterMeasuredNS), 1)
	}
	for i := range s.Delivered {
		s.Delivered[i].SetFromMeters(i, m)
	}
	if g.Health != nil {
		g.Health.SetFromMeters(m)
	}
	if s.Clients != nil {
		s.Clients.SetFromMeters(m)
	}
	if h := s.Shard; h != nil && h.ClockOffsetMS != nil {
		h.ClockOffsetMS, h.ClockErrorMS = new(m[result.MeterClockOffset].Diff()/1e6), new(m[result.MeterClockError].Diff()/1e6)
	}
}

// schedulerDelayP99 returns the upper edge of the bucket that holds the p99 of the Go scheduler's delays.
func (m meters) schedulerDelayP99() float64 {
	countByEdgeUS, total := map[float64]float64{}, 0.0
	for name, meter := range m {
		edge, isBucket := strings.CutPrefix(name, result.MeterSchedDelayPrefix)
		if us, err := strconv.ParseFloat(edge, 64); isBucket && err == nil {
			countByEdgeUS[us] = meter.Diff()
			total += meter.Diff()
		}
	}

	rank := math.Ceil(0.99 * total)
	for _, us := range slices.Sorted(maps.Keys(countByEdgeUS)) {
		if rank -= countByEdgeUS[us]; rank <= 0 {
			return us
		}
	}
	return 0
}

// silenceStart returns the second from which no operation succeeded until the end of the run, or nil if there is no
// such period. The period is attributed to the target only if the generator was running for at least MinReportedSilence
// of it, and an operation that the generator sent has failed.
func (r *Raw) silenceStart() *float64 {
	s, firstSilent := &r.Run.Summary, 0
	for _, row := range r.Run.Series {
		if row.OK > 0 {
			firstSilent = row.TSec + 1
		}
	}
	_, silent := result.CountOperations(r.Run.Series, func(second int) bool { return second >= firstSilent })

	// Shed operations were never sent, but count as failed. The target did not cause them if it never blocked an arrival.
	failed := silent.Count
	if s.Generator.TimesHeldBack == 0 {
		failed -= s.Generator.Shed
	}

	from := time.Duration(firstSilent) * time.Second
	silence := result.Span{At: from, Length: time.Duration(s.DurationSec*float64(time.Second)) - from}
	if failed <= 0 || silence.Length-result.PausedDuring(r.Timeline, silence, result.StallThreshold) < MinReportedSilence {
		return nil
	}
	return new(float64(firstSilent))
}
