package fit

import (
	"cmp"
	"math"
	"slices"

	"headroom/planner/model"
	"headroom/workloads/numeric"
)

const (
	// maxOtherProcessShare is the highest share of a machine that other programs may use in a run whose latency is fitted.
	maxOtherProcessShare = 0.25
	// sameLoadRatio is the ratio up to which the loads of runs count as repetitions of one load.
	sameLoadRatio = 1.1
	// sameMixDelta is the difference in the share of reads up to which two runs count as having the same mix.
	sameMixDelta = 0.03
)

// differsOnlyInLoad reports whether two runs had the same cluster, device, clients and workload.
func (o *observation) differsOnlyInLoad(b *observation) bool {
	readShare := func(o *observation) float64 { return o.readRate / (o.readRate + o.writeRate) }
	sameCluster := o.nodes == b.nodes && o.copies == b.copies && o.nodeCores == b.nodeCores && o.isStrong == b.isStrong
	sameDevice := o.deviceName() == b.deviceName() && o.commitsToDevice == b.commitsToDevice && o.isTimeDilated() == b.isTimeDilated()
	sameWorkload := o.valueBytes == b.valueBytes && math.Abs(readShare(o)-readShare(b)) <= sameMixDelta
	return sameCluster && sameDevice && sameWorkload && o.clients.Connections == b.clients.Connections
}

func (o *observation) deviceName() string {
	if o.device == nil {
		return ""
	}
	return DeviceName(o.device)
}

// isTimeDilated reports whether the run used an emulated device that was slowed down on purpose.
func (o *observation) isTimeDilated() bool { return o.device != nil && o.device.Dilation > 1 }

// otherProcessShare returns the share of a shared host that neither the nodes nor the generator used.
func (o *observation) otherProcessShare() float64 {
	return max(o.hostUtilization-(o.usedCores+o.generatorCores)/float64(o.env.Cores), 0)
}

// hasUsableLatency reports whether the run's latency belongs on a curve. That needs an undisturbed open loop at a known
// load below the maximum.
func (o *observation) hasUsableLatency() bool {
	isDisturbed := o.sharedHost && o.otherProcessShare() > maxOtherProcessShare
	return !o.isSaturated && !o.isTimeDilated() && !isDisturbed && 0 < o.load && o.load < 1
}

// loadOf returns the rate of a run as a share of the maximum throughput, or NaN if that maximum is unknown. The maximum
// is the median of comparable closed-loop runs, or else the throughput that the CPU costs predict.
func (f *fitter) loadOf(o *observation) float64 {
	var maxima []float64
	for _, closed := range f.observations {
		if closed.isSaturated && closed.differsOnlyInLoad(o) {
			maxima = append(maxima, closed.clientRate)
		}
	}
	if len(maxima) > 0 {
		return o.clientRate / numeric.Median(maxima)
	}

	// The CPU costs say nothing about the limit of a device.
	if o.device != nil || f.cpuFit == nil {
		return math.NaN()
	}
	return model.ShareOfMaxThroughput(func(multiple float64) float64 { return f.utilizationAt(o, multiple) })
}

// utilizationAt predicts the CPU utilization of a run's busiest node at a multiple of the run's rate.
func (f *fitter) utilizationAt(o *observation, multiple float64) float64 {
	scaled := *o
	scaled.readRate *= multiple
	scaled.writeRate *= multiple
	scaled.compressionCores *= multiple
	scaled.syncRate *= min(multiple, 1)    // a higher rate makes larger groups
	scaled.clients.KeepsThreadsBusy = true // near the maximum, no thread sleeps

	cpuGrowth := f.cpuFit.predict(&scaled) / f.cpuFit.predict(o)
	return cpuGrowth * o.busiestNodeCores / max(o.nodeCores, 1)
}

// fitCurves sets a curve of latency against load for memory and for each device. Each comes from the largest set of runs
// that differ only in their load, if that set has at least two loads.
func (f *fitter) fitCurves() {
	var runs []*observation
	for _, o := range f.observations {
		o.load = f.loadOf(o)
		if o.hasUsableLatency() {
			runs = append(runs, o)
		}
	}
	slices.SortStableFunc(runs, func(a, b *observation) int { return cmp.Compare(a.load, b.load) })

	for _, group := range groupRuns(runs, (*observation).differsOnlyInLoad) {
		first := group[0]
		curve := model.LatencyCurve{
			Reads:          curvePoints(group, readKind),
			Writes:         curvePoints(group, writeKind),
			Copies:         first.copies,
			CommitToDevice: first.commitsToDevice,
			PipelineDepth:  first.clients.PipelineDepth,
		}
		best := f.model.Curves[cmp.Or(first.deviceName(), model.InMemoryCurveKey)]
		if len(curve.Reads)+len(curve.Writes) > len(best.Reads)+len(best.Writes) {
			f.model.SetCurve(first.deviceName(), curve)
		}
	}

	if len(f.model.Curves) == 0 && len(f.observations) > 0 {
		f.markUnmeasured("the growth of latency with the load is the default: " +
			"measuring it needs the same run at two or more rates, on an otherwise idle machine")
	}
}

// groupRuns adds each run, in order, to the earliest group whose first run it matches, or else starts a new group with it.
func groupRuns(runs []*observation, matches func(first, o *observation) bool) (groups [][]*observation) {
	for _, o := range runs {
		if i := slices.IndexFunc(groups, func(group []*observation) bool { return matches(group[0], o) }); i >= 0 {
			groups[i] = append(groups[i], o)
		} else {
			groups = append(groups, []*observation{o})
		}
	}
	return groups
}

// curvePoints returns a point for each load of the runs, which are in order of load, or nil for fewer than two loads.
func curvePoints(runs []*observation, kind opKind) (points []model.LatencyPoint) {
	runs = slices.DeleteFunc(slices.Clone(runs), func(o *observation) bool { return o.numResponses(kind) < minDistSamples })

	hasSameLoad := func(lightest, o *observation) bool { return o.load <= sameLoadRatio*lightest.load }
	for _, repetitions := range groupRuns(runs, hasSameLoad) {
		median := repetitions[len(repetitions)/2]
		points = append(points, model.LatencyPoint{
			Load: median.load,
			P50:  percentileInterval(repetitions, kind, 50),
			P99:  percentileInterval(repetitions, kind, 99),
			P999: percentileInterval(repetitions, kind, 99.9),
		})
	}
	if len(points) < 2 {
		return nil
	}
	return points
}

// percentileInterval returns the median and the widened range of a latency percentile over the repetitions of a run.
// The interval is empty if a repetition has too few responses for that percentile.
func percentileInterval(repetitions []*observation, kind opKind, percent float64) model.Interval {
	const minSlowerResponses = 9.99 // ten, with a tolerance for rounding

	var micros []float64
	for _, o := range repetitions {
		slowerResponses := float64(o.numResponses(kind)) * (100 - percent) / 100
		if slowerResponses < minSlowerResponses {
			return model.Interval{}
		}
		micros = append(micros, percentileMicros(o.responseHistograms[kind], percent))
	}
	return model.Interval{
		Value: numeric.Median(micros),
		Low:   slices.Min(micros) / (1 + smallSampleMargin),
		High:  slices.Max(micros) * (1 + smallSampleMargin),
	}
}

func (o *observation) numResponses(kind opKind) int64 {
	if h := o.responseHistograms[kind]; h != nil {
		return h.TotalCount()
	}
	return 0
}
