package rounds

import (
	"cmp"
	"slices"

	"headroom/loadgen/result"
)

// Summarize returns the curve of each RoleCompared series that Run measured, converted to real time. To make the curves
// comparable, every result includes the node's own CPU time and latency.
//
// deviceCPUUS is the CPU time that a real device adds to an operation. It is needed for
// time-dilated devices, whose runs leave the node almost idle.
func Summarize(series []Series, limits Limits, deviceCPUUS float64) []result.Curve {
	var curves []result.Curve
	var memory loadPoints
	delay := replicationDelay(series)
	if delay != nil {
		series = withWritesDelayed(series, delay.Value)
	}

	d := estimateDrift(series)
	disturbance := machineDisturbance(series)
	for i := range series {
		c := new(series[i])
		c.machineDisturbance = disturbance
		if c.Role == RoleProbe {
			continue
		}
		var list loadPoints
		for _, load := range c.loads() {
			list = append(list, c.summarizeLoad(load, d))
		}

		switch {
		case c.Role == RoleBaseline:
			for _, curve := range curves {
				curve.Summary.EchoServerP99US = list[0].all.P99
			}
			continue
		case i == 0 && c.InMemory:
			memory = list
		case memory != nil && c.dilation() > 1:
			list = list.toRealTime(c, memory, deviceCPUUS)
		}

		curve := c.curve(list, limits)
		curve.Summary.MachineSpeed = d.speedRange()
		curve.Summary.ReplicationUS = delay
		if i > 0 && !list[0].isDerived {
			curve.Summary.Relative = c.relativeThroughput(&curve, &curves[0], pairedRatios(c, &series[0]))
		}
		curves = append(curves, curve)
	}
	return curves
}

// relativeThroughput returns the maximum throughput of c, which is the curve of sr, divided by that of base. It returns nil
// if either has none, or if both are lower bounds, whose quotient says nothing.
func (sr *Series) relativeThroughput(c, base *result.Curve, paired []float64) *result.RelativeThroughput {
	a, b := &c.Summary.OpsPerSecPerCore, &base.Summary.OpsPerSecPerCore
	areBounds := a.LimitedBy != "" && b.LimitedBy != ""
	if a.Value <= 0 || b.Value <= 0 || areBounds {
		return nil
	}

	ratio := a.Value / b.Value
	spread := combineSpreads(a.Spread(), b.Spread())
	if len(paired) >= minSlices {
		// The two rates may be of different rounds, if a disturbance was noticed in the slices of only one.
		ratio = robustMean(paired) * float64(base.Cores) / float64(c.Cores)
		spread = new(sr.predict(ratio, paired)).Spread()
	}
	return &result.RelativeThroughput{To: base.Name, Ratio: result.Estimate{Value: ratio, Low: ratio / spread, High: ratio * spread,
		Rounds: min(a.Rounds, b.Rounds), LimitedBy: cmp.Or(a.LimitedBy, b.LimitedBy)}}
}

// loadPoints holds the results of one configuration. Index 0 is the closed loop. The open loops follow by
// ascending load, so index 1 is the lightest.
type loadPoints []loadPoint

// toRealTime converts the points of a time-dilated device to real time. A dilated run measures only the device's part
// of each result, so the node's part is taken from the in-memory points at the same CPU utilization. If the node is the
// bottleneck, the loads are lowered to the same shares of its maximum.
func (l loadPoints) toRealTime(c *Series, memory loadPoints, deviceCPUUS float64) (out loadPoints) {
	slowdown := 1.0 // the factor by which a real device raises the node's CPU time
	if cpu := memory[0].cpuPerOp; cpu != nil {
		slowdown += deviceCPUUS / cpu.Value
	}
	floor := 0.0 // the node's part of a dilated run's latency
	if idle := memory[1].all.P50; idle != nil {
		floor = idle.Value
	}

	for _, p := range l {
		node := memory[0]
		if p.load == closedLoop {
			// The maximum is the lower of the device's and the node's.
			device := mapEstimate(p.opsPerCore, func(v float64) float64 { return v * c.dilation() })
			p.opsPerCore = mapEstimate(node.opsPerCore, func(v float64) float64 { return v / slowdown })
			isDeviceBound := device.Value <= p.opsPerCore.Value
			if isDeviceBound {
				p.opsPerCore = device
			}
			p.isDerived = !isDeviceBound

			p.cpuPerOp = mapEstimate(node.cpuPerOp, func(v float64) float64 { return v * slowdown })
			p.opsPerCore.FromMemory = slowdown == 1 && p.isDerived
			if p.cpuPerOp != nil {
				p.cpuPerOp.FromMemory = slowdown == 1
			}
		} else {
			if share := p.typical.Share; share > 0 && out[0].isDerived {
				// The node limits the maximum, which is out[0], so this load becomes the same share of that.
				p.load = share * max(out[0].opsPerCore.Value, 1)
				device := l.interpolate(p.load)
				p.all = device.all
				p.reads = device.reads
				p.writes = device.writes
			}
			node = memory.interpolate(p.load * slowdown)
			p.cpuPerOp = nil
		}

		// Each latency is the device's part, in real time, plus the node's part.
		for i, latency := range p.latencies() {
			device := mapEstimate(*latency, func(v float64) float64 { return max(v-floor, 0) / c.dilation() })
			*latency = combineEstimates(device, *node.latencies()[i], func(a, b float64) float64 { return a + b })
		}
		out = append(out, p)
	}
	return out
}

// neighbors returns the nearest open-loop points below and above load. It returns the same point twice if that load was
// measured exactly, or lies outside the measured range.
func (l loadPoints) neighbors(load float64) (below, above loadPoint) {
	open := l[1:]
	i, found := slices.BinarySearchFunc(open, load, func(p loadPoint, load float64) int { return cmp.Compare(p.load, load) })
	if found || i == 0 {
		return open[i], open[i]
	}
	return open[i-1], open[min(i, len(open)-1)]
}

// interpolate estimates the latencies at load by linear interpolation between the neighboring points.
func (l loadPoints) interpolate(load float64) loadPoint {
	p, above := l.neighbors(load)
	if above.load == p.load {
		return p
	}
	share := (load - p.load) / (above.load - p.load)
	for i, latency := range p.latencies() {
		*latency = combineEstimates(*latency, *above.latencies()[i], func(a, b float64) float64 { return a + share*(b-a) })
	}
	return p
}

// curve converts the points to their stored form.
func (sr *Series) curve(list loadPoints, limits Limits) result.Curve {
	out := result.Curve{Name: sr.Name, Device: sr.Device, Nodes: sr.Nodes, Cores: sr.Cores,
		Summary: &result.CurveSummary{OpsPerSecPerCore: *list[0].opsPerCore, CPUUS: list[0].cpuPerOp,
			LoadPerCore: cmp.Or(sr.PlannedLoad, sr.LightLoad), InFlight: sr.InFlight}}
	for _, p := range list {
		point := result.CurvePoint{
			Dir:               p.typical.Dir,
			OpsPerSec:         p.load * float64(sr.Cores),
			P50US:             valueOf(p.all.P50),
			P99US:             valueOf(p.all.P99),
			P50:               p.all.P50,
			P99:               p.all.P99,
			Reads:             &p.reads,
			Writes:            &p.writes,
			MeetsLimits:       limits.metBy(valueOf(p.reads.P99), valueOf(p.writes.P99)),
			DeviceReadsPerGet: p.typical.DeviceReadsPerGet,
			LimitedBy:         p.limitedBy,
			Slices:            p.slices,
		}

		if p.load == closedLoop { // a closed loop cannot show that it met a latency limit
			point.ClosedLoop = true
			point.MeetsLimits = limits == Limits{}
			point.OpsPerSec = p.opsPerCore.Value * float64(sr.Cores)
			point.LimitedBy = p.opsPerCore.LimitedBy
		} else if point.P99 != nil {
			point.LimitedBy = point.P99.LimitedBy
		}
		if s := out.Summary; p.load == s.LoadPerCore {
			s.P50US = point.P50
			s.P99US = point.P99
			s.LoadCPUUS = p.cpuPerOp
		}
		out.Points = append(out.Points, point)
	}

	slices.SortStableFunc(out.Points, func(a, b result.CurvePoint) int { return cmp.Compare(a.OpsPerSec, b.OpsPerSec) })
	return out
}
