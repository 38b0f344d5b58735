package rounds

import (
	"math"
	"slices"

	"headroom/loadgen/result"
	"headroom/workloads/numeric"
)

const (
	// MinBoundUtilization is the utilization from which the nodes' CPUs count as the bottleneck.
	MinBoundUtilization = 0.8
	// polishSweeps is the number of iterations in estimateDrift, which converges within a few.
	polishSweeps = 4
	// fastRoundShare is the share of the rounds that TypicalReference uses.
	fastRoundShare = 0.25
)

// drift describes the machine's speed. The CPU time per operation of a slice is modeled as the cost of its load times the
// slowdown of its round. The map holds the residuals of the CPU-bound slices, by round.
type drift map[int][]residual

// residual is the factor by which a slice took more CPU time than is typical of its series.
type residual struct {
	series *Series
	value  float64
}

// estimateDrift separates the cost of each load from the slowdown of each round. As in Tukey's median
// polish, it alternately estimates one factor with the other held fixed. It uses winsorized means, because
// a median jumps when a machine has two speeds. A plain mean of each series would overstate the cost of a
// probe that ran only in slow rounds.
func estimateDrift(series []Series) drift {
	samples := make([][]Sample, len(series))
	for i := range series {
		if c := &series[i]; c.isCPUBound() {
			samples[i] = slices.DeleteFunc(c.samplesAt(closedLoop), func(s Sample) bool { return s.CPUUS <= 0 })
		}
	}

	var d drift // it starts empty, which gives every round a slowdown of 1
	for sweep := range polishSweeps {
		typicalSlowdown := robustMean(d.slowdowns())
		next := drift{}
		for i := range series {
			c := &series[i]
			if sweep == 0 && c.Role != RoleCompared { // start with the loads that ran in every round
				continue
			}
			cpuAtTypicalSpeed := func(s *Sample) float64 { return s.CPUUS * typicalSlowdown / d.slowdown(s.Round, nil) }
			cost := robustMean(valuesOf(samples[i], cpuAtTypicalSpeed))
			for _, s := range samples[i] {
				next[s.Round] = append(next[s.Round], residual{c, s.CPUUS / cost})
			}
		}
		d = next
	}
	return d
}

// slowdown returns the factor by which a round was slower than the typical one, or 1 if that is unknown. It ignores the
// series except, which may be nil: a series that corrected itself would pass off its own noise as drift.
func (d drift) slowdown(round int, except *Series) float64 {
	var factors []float64
	for _, r := range d[round] {
		if r.series != except {
			factors = append(factors, r.value)
		}
	}
	return robustMean(factors)
}

// slowdowns returns the slowdowns of all rounds in ascending order.
func (d drift) slowdowns() (list []float64) {
	for round := range d {
		list = append(list, d.slowdown(round, nil))
	}
	slices.Sort(list)
	return list
}

// speedRange returns the range of the machine's speed, or nil if no load was CPU-bound.
func (d drift) speedRange() *result.SpeedRange {
	list := d.slowdowns()
	if len(list) == 0 {
		return nil
	}

	// Speed is the inverse of slowdown, so the percentiles change places.
	return &result.SpeedRange{P10: 1 / numeric.Quantile(list, 0.9), P90: 1 / numeric.Quantile(list, 0.1)}
}

// isCPUBound reports whether the maximum throughput of a series follows the machine's speed. One that a device limits
// does not. An emulator uses CPU time itself, so busy nodes say nothing about an emulated device.
func (sr *Series) isCPUBound() bool {
	if sr.isEmulated() {
		return false
	}
	limitedByGenerator := sr.InFlight > 0 && sr.LimitedBy(closedLoop) == result.ByGenerator
	return sr.peakUtilization() >= MinBoundUtilization || limitedByGenerator
}

// peakUtilization returns the median utilization of the nodes' CPUs at the maximum throughput, or 0 if it is unknown.
func (sr *Series) peakUtilization() float64 {
	list := valuesOf(sr.samplesAt(closedLoop), func(s *Sample) float64 { return s.NodeUtilization })
	if len(list) == 0 {
		return 0
	}
	return numeric.Median(list)
}

func (sr *Series) isEmulated() bool {
	return sr.Device != nil && (sr.Device.Profile != "" || sr.Device.Dilation > 1)
}

// ratePerCore estimates the throughput of the samples of one load. The value is that at the machine's typical speed, but
// the interval includes the drift, which a second run meets too.
func (d drift) ratePerCore(c *Series, samples []Sample) result.Estimate {
	rate := func(s *Sample) float64 { return s.OpsPerSec / float64(c.Cores) }
	rates := valuesOf(samples, rate)
	if len(samples) == 0 || samples[0].Load > 0 || !c.isCPUBound() { // the rate does not depend on the machine's speed
		return c.predict(robustMean(rates), rates)
	}
	atTypicalSpeed := valuesOf(samples, func(s *Sample) float64 { return rate(s) * d.slowdown(s.Round, c) })
	return c.predict(robustMean(atTypicalSpeed), rates)
}

// cpuPerOp is like ratePerCore, but estimates the CPU time per operation.
func (d drift) cpuPerOp(c *Series, samples []Sample) result.Estimate {
	atTypicalSpeed := valuesOf(samples, func(s *Sample) float64 { return s.CPUUS / d.slowdown(s.Round, c) })
	return c.predict(robustMean(atTypicalSpeed), valuesOf(samples, func(s *Sample) float64 { return s.CPUUS }))
}

// pairedRatios returns the ratio of two maximum throughputs in each round that has usable slices of both. The machine's
// speed cancels in them as far as both rates follow it, which they may do without saturating a CPU. It returns nil if
// either device is emulated: its rate is steady, and is measured in few rounds.
func pairedRatios(a, b *Series) []float64 {
	if a.isEmulated() || b.isEmulated() {
		return nil
	}
	rates := map[int]float64{}
	for _, s := range b.usableSamples(closedLoop) {
		rates[s.Round] = s.OpsPerSec
	}
	return valuesOf(a.usableSamples(closedLoop), func(s *Sample) float64 { return s.OpsPerSec / rates[s.Round] })
}

// valuesOf returns a value of each sample. It omits unknown values, which are those that are not positive and finite.
func valuesOf(samples []Sample, value func(*Sample) float64) (list []float64) {
	for i := range samples {
		if v := value(&samples[i]); v > 0 && !math.IsInf(v, 1) {
			list = append(list, v)
		}
	}
	return list
}

// TypicalSample is a Sample with the cores of its Series.
type TypicalSample struct {
	Sample
	Cores int
}

// TypicalSamples returns the typical sample of each load that has run folders, with the throughput and the CPU time of all
// slices of its load at the machine's typical speed.
func TypicalSamples(series []Series) (list []TypicalSample) {
	d := estimateDrift(series)
	for i := range series {
		c := &series[i]
		for _, s := range c.Samples {
			if s.Dir != "" && s.Step == c.typicalSample(s.Load).Step {
				s.OpsPerSec = d.ratePerCore(c, c.samplesAt(s.Load)).Value * float64(c.Cores)
				s.CPUUS = d.cpuPerOp(c, c.samplesAt(s.Load)).Value
				list = append(list, TypicalSample{s, c.Cores})
			}
		}
	}
	return list
}

// TypicalReference returns the CPU time of the reference load at the machine's typical speed, which is the speed of all
// CPU costs. It is zero if no slice ran that load.
//
// Other guests of the host slow the nodes more than the small reference load, and no other server type inherits that. The
// two are therefore compared in the fastest rounds. In six runs, that cut the spread of their ratio from 30% to about 12%.
// The result is therefore somewhat higher than the reference load's own typical time.
func TypicalReference(series []Series) result.ReferenceTime {
	d := estimateDrift(series)
	var samples []Sample
	for _, c := range series {
		if !c.isEmulated() { // its nodes mostly sleep, and a core that has just woken up is slower
			samples = append(samples, c.Samples...)
		}
	}
	if slowdowns := d.slowdowns(); len(slowdowns) > 0 {
		limit := numeric.Quantile(slowdowns, fastRoundShare)
		samples = slices.DeleteFunc(samples, func(s Sample) bool { return d.slowdown(s.Round, nil) > limit })
	}

	compute := valuesOf(samples, func(s *Sample) float64 { return s.Reference.ComputeUS / d.slowdown(s.Round, nil) })
	kernel := valuesOf(samples, func(s *Sample) float64 { return s.Reference.KernelUS / d.slowdown(s.Round, nil) })
	if len(compute) == 0 {
		return result.ReferenceTime{}
	}
	return result.ReferenceTime{ComputeUS: robustMean(compute), KernelUS: robustMean(kernel)}
}
