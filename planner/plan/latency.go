package plan

import (
	"cmp"
	"math"
	"slices"

	"headroom/planner/catalog"
	"headroom/planner/model"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
)

// LatencySource names the evidence for the latency of reads or of writes.
type LatencySource int

// The sources, from the weakest to the strongest.
const (
	DefaultLatency LatencySource = iota // model.DefaultCurve; no target is evaluated with it
	IdleLatency                         // measured at one load, with the default growth
	MemoryCurve                         // measured at several loads with records in memory
	DeviceCurve                         // measured at several loads on the planned device type
)

// opLatency is the latency of reads or of writes.
type opLatency struct {
	*model.ResponseTimeCurve
	source       LatencySource
	pipeline     float64    // the pipeline depth of the measured clients; zero means one
	committed    bool       // the measured writes waited for a sync
	unreplicated bool       // the measured operations had no replica to wait for
	deviceTime   model.Dist // the device latency, in microseconds, that the measured latency omits
	// errorExponent reduces the sampled latency error for this operation. Reads and writes share one sampled error,
	// which has the range of the less precisely measured operation. Raising that error factor to the power of
	// 1-errorExponent narrows it to this operation's own range.
	errorExponent float64
}

// latencyModel holds the parts of the latency prediction that are the same for all machines and samples.
type latencyModel struct {
	read, write    opLatency
	hop            opLatency // a round trip to another node, which takes as long as a read from memory
	profileSync    float64   // the mean seconds of a write and its sync in the device profile; zero if unknown
	commit         float64   // profileSync, if write.deviceTime includes a sync
	valueBytes     float64   // the largest value in the model's runs
	p99Error       float64   // the larger relative error of the measured p99 of reads and of writes
	awaitsReplicas bool
	// withoutDrive is the model for the server types that lack the measured drive. It is nil if none was measured.
	withoutDrive *latencyModel
	omitsDrive   bool // this is the withoutDrive of another model
}

func newLatencyModel(r *requirements.Requirements, m *model.Model) *latencyModel {
	name, dev := m.PlanDevice()
	latency := latencyOnDevice(r, m, dev, m.Curves[name])
	all := []*latencyModel{latency}
	if dev.Origin == model.Measured && r.OnFlash() {
		latency.withoutDrive = latencyOnDevice(r, m, model.Device{}, model.LatencyCurve{})
		latency.withoutDrive.omitsDrive = true
		all = append(all, latency.withoutDrive)
	}

	// All operations share one sampled error; see opLatency.errorExponent.
	latency.p99Error = m.Errors.P99
	for _, l := range all {
		read, write := l.withoutDefaults(l.read.Error(), l.write.Error())
		latency.p99Error = max(latency.p99Error, read, write)
	}
	for _, l := range all {
		for _, op := range []*opLatency{&l.read, &l.write, &l.hop} {
			if op.source > IdleLatency && latency.p99Error > 0 {
				op.errorExponent = 1 - math.Log1p(max(m.Errors.P99, op.Error()))/math.Log1p(latency.p99Error)
			}
		}
	}
	return latency
}

// latencyOn returns the latency model for a server type. Types without the measured drive take only the node's own latency
// from the measurements.
func (in *Inputs) latencyOn(t *catalog.MachineType) *latencyModel {
	if in.latency.withoutDrive != nil && !profileDescribes(in.Model, t) {
		return in.latency.withoutDrive
	}
	return in.latency
}

// latencyOnDevice returns a latency model without errors. deviceCurve was measured on dev, and both may be zero.
func latencyOnDevice(r *requirements.Requirements, m *model.Model, dev model.Device, deviceCurve model.LatencyCurve) *latencyModel {
	anyNamespace := func(f func(n requirements.Namespace) bool) bool { return slices.ContainsFunc(r.Namespaces, f) }
	deviceReads := anyNamespace(func(n requirements.Namespace) bool { return n.Flash && n.Reads.P90+n.Updates.P90 > 0 })
	commits := anyNamespace(func(n requirements.Namespace) bool { return n.Flash && n.SyncWrite })

	curves := [DeviceCurve + 1]model.LatencyCurve{DefaultLatency: model.DefaultCurve()}
	if m.HasLatency() {
		curves[MemoryCurve] = m.Curves[model.InMemoryCurveKey]
		curves[DeviceCurve] = deviceCurve
	}
	if m.HasLatency() && !m.IdleReadLatency.IsZero() {
		curves[IdleLatency] = model.LatencyCurve{Reads: []model.LatencyPoint{m.IdleReadLatency.Point(0)},
			Writes: []model.LatencyPoint{m.IdleWriteLatency.Point(0)}, CommitToDevice: m.IdleCommitToDevice}
	}

	// The device curve applies only to operations that use the device as the measured ones did.
	if !deviceReads {
		curves[DeviceCurve].Reads = nil
	}
	if !r.OnFlash() || curves[DeviceCurve].CommitToDevice != commits {
		curves[DeviceCurve].Writes = nil
	}

	// The curves are ordered from the weakest source to the strongest, so the last one with points wins.
	latency := &latencyModel{valueBytes: m.MeasuredRange.MaxValueBytes, awaitsReplicas: r.WaitsForAllReplicas()}
	for source, c := range curves {
		if len(c.Reads) > 0 {
			latency.read = opLatency{ResponseTimeCurve: model.NewResponseTimeCurve(c.Reads), source: LatencySource(source),
				pipeline: c.PipelineDepth}
		}
		if latency.read.source != DeviceCurve {
			latency.hop = latency.read
		}
		if len(c.Writes) > 0 {
			latency.write = opLatency{ResponseTimeCurve: model.NewResponseTimeCurve(c.Writes),
				source: LatencySource(source), unreplicated: c.Copies == 1, committed: c.CommitToDevice, pipeline: c.PipelineDepth}
		}
	}

	// Only the device curve includes the device's latency.
	if deviceReads && latency.read.source != DeviceCurve {
		latency.read.deviceTime = dev.ReadLatency
	}
	if !dev.CommitLatency.IsZero() {
		latency.profileSync = dev.CommitLatency.Mean() * 1e-6
	}
	if commits && latency.write.source != DeviceCurve {
		latency.write.deviceTime = dev.CommitLatency
		latency.commit = latency.profileSync
		if dev.CommitLatency.IsZero() {
			latency.write.deviceTime = dev.ReadLatency // a read stands in for a commit whose cost is unknown
		}
	}
	return latency
}

// isMeasured reports whether the latency of reads or of writes was measured.
func (m *latencyModel) isMeasured() bool { return max(m.read.source, m.write.source) > DefaultLatency }

// LatencySources returns the strongest evidence for the latency of reads and of writes.
func (in *Inputs) LatencySources() (read, write LatencySource) {
	return in.latency.read.source, in.latency.write.source
}

// latencySample is the latencyModel with one sample of its error.
type latencySample struct {
	*latencyModel
	errorFactor float64
	end         rangeEnd
}

// rangeEnd selects the value that latencySample.seconds returns.
type rangeEnd int

const (
	pointEstimate rangeEnd = iota
	lowEnd                 // the low end of the p99's range, which errorFactor widens
	highEnd                // the high end of that range
	lowestTarget           // the time that is compared with a target; see model.ResponseTimeCurve.LowestP99Target
)

// nodeLoad is the load of the busiest node, as a share of the maximum throughput that each resource allows.
type nodeLoad struct{ cpu, device float64 }

// seconds returns a percentile of the measured part of an operation's latency.
func (s *latencySample) seconds(op *opLatency, percentile int, load nodeLoad) float64 {
	// share is the load at which the curve is read. device is the microseconds of device time that the curve omits.
	share, device := load.cpu, 0.0
	if op.source == DeviceCurve {
		share = max(load.cpu, load.device)
	} else if !op.deviceTime.IsZero() {
		device = op.deviceTime.Quantile(model.Quantiles[percentile]) * model.Slowdown(load.device)
	}

	factor := math.Pow(s.errorFactor, 1-op.errorExponent)
	if s.end == lowestTarget && op.source > IdleLatency {
		return 1e-6 * (op.LowestP99Target(share, factor) + factor*device)
	}
	if s.end == pointEstimate || s.end == lowestTarget {
		return 1e-6 * factor * (op.At(percentile, share) + device)
	}

	low, high := op.P99Range(share, factor)
	if s.end == lowEnd {
		return 1e-6 * (low + device/factor)
	}
	return 1e-6 * (high + device*factor)
}

// beyondCurve returns the part of a predicted p99, in seconds, that the operation's curve does not explain. It is zero if that is
// unknown, because the load saturates a resource.
func (s *latencySample) beyondCurve(op *opLatency, p99 float64, load nodeLoad) float64 {
	if rest := p99 - s.seconds(op, model.P99, load); !math.IsInf(rest, 0) {
		return ZeroIfNaN(rest)
	}
	return 0
}

// latencyAt returns a percentile of reads and of writes in seconds, with the round trips between zones and to the master.
func (d *Demand) latencyAt(
	l Layout, state planfile.State, liveNodes, percentile int, t *latencySample, load nodeLoad,
) (read, write float64) {
	replicated := l.Copies > 1 && d.traits.Replication.Sync && t.awaitsReplicas
	read, write = d.zoneDelays(l, state, replicated)
	if replicated && t.write.unreplicated { // the replica takes as long as the master, and both commit at the same time
		replica := t.write
		replica.deviceTime = model.Dist{}
		write += t.seconds(&replica, percentile, load)
	}

	// If any requests are forwarded, at least half are. They therefore decide every percentile.
	if d.ForwardedShare(liveNodes) > 0 {
		hop := t.seconds(&t.hop, percentile, load)
		read += hop
		write += hop
	} else if d.checksVersions && d.peakTraffic.zoneReads*replicaZoneShare(&l) > 0 {
		read += t.seconds(&t.hop, percentile, load)
	}
	return read + t.seconds(&t.read, percentile, load), write + t.seconds(&t.write, percentile, load)
}

// Latency returns a percentile of reads and of writes in seconds, at the busiest node of a state whose utilization is
// in l. It is the only evaluation of latency: the search, the Monte Carlo samples and the tables all use it.
func (d *Demand) Latency(s *Shape, state planfile.State, percentile int, k *Machine, l *Loads) (read, write float64) {
	return d.sampledLatency(s, state, percentile, k, &k.latency, l)
}

// sampledLatency is Latency with t in place of the machine's sample.
func (d *Demand) sampledLatency(
	s *Shape, state planfile.State, percentile int, k *Machine, t *latencySample, l *Loads,
) (read, write float64) {
	load := d.busiestNodeLoad(s, state, k, l)
	read, write = d.latencyAt(s.Layout, state, s.States[state].LiveNodes, percentile, t, load)
	if d.FlashReads > 0 && t.read.source != DeviceCurve && t.read.deviceTime.IsZero() { // the model has no device
		read += k.readSeconds[percentile] * model.Slowdown(load.device)
	}
	if d.SyncWrites > 0 && t.omitsDrive {
		write += max(k.syncSeconds, k.readSeconds[percentile]) * model.Slowdown(load.device)
	}

	readCPU, writeCPU := d.unmeasuredCPU(k)
	queued := 0.0
	if longest := max(readCPU, writeCPU); longest > 0 { // any request may wait behind the longest
		queued = longest * (model.Slowdown(load.cpu) - 1)
	}
	readSync, writeSync := d.fsyncDelays(s, k)
	write += writeCPU + queued + writeSync + d.commitWait(&s.States[state], k)

	// A measured sync must not count twice, but the planned disk may be slower than that of the test.
	if wait := d.logWait(&s.States[state], k); t.write.committed {
		write = max(write, wait)
	} else {
		write += wait
	}
	return read + readCPU + queued + readSync, write
}

// busiestNodeLoad returns the load of the busiest node in a state whose utilization is in l.
func (d *Demand) busiestNodeLoad(s *Shape, state planfile.State, k *Machine, l *Loads) nodeLoad {
	use := &l.Utilization[state]
	return nodeLoad{cpu: d.server.cpuLoad(s, state, d, k, l),
		device: max(use[planfile.DeviceIOPS]*d.Limits.IOPS, use[planfile.DeviceBandwidth]*d.Limits.Bandwidth)}
}

// PlannedLoad returns the load at which a test must measure the latency of a candidate.
func (pl *Planner) PlannedLoad(c *Candidate) (out planfile.PlannedLoad) {
	d, s, k := &pl.MedianDemand, pl.Shapes.Of(c.Layout), pl.MedianMachine(c.MachineType)
	out.PerCore = shareOfTarget(d.Reads+d.Writes, float64(c.Layout.Nodes)*c.MachineType.VCPU)
	out.WriteShare = shareOfTarget(d.Writes, d.Reads+d.Writes)
	for state := range planfile.NumStates {
		if !s.States[state].IsRequiredState {
			continue
		}
		load := d.busiestNodeLoad(s, state, &k, &c.Loads)
		read, write := d.Latency(s, state, model.P99, &k, &c.Loads)
		out.AddedReadSec = max(out.AddedReadSec, k.latency.beyondCurve(&k.latency.read, read, load))
		out.AddedWriteSec = max(out.AddedWriteSec, k.latency.beyondCurve(&k.latency.write, write, load))
		if k.latency.omitsDrive { // the load of other drives says nothing about the tested one
			load.device = 0
		}

		out.WorstShare = max(out.WorstShare, ZeroIfNaN(min(max(load.cpu, load.device), 1)))
		if state == planfile.Healthy { // the first state
			out.Share = out.WorstShare
		}
	}
	return out
}

// unmeasuredCPU returns the CPU time that a planned read and write need beyond the requests whose latency was measured.
// It covers larger values, commands on collections, and the other requests of a pipeline.
func (d *Demand) unmeasuredCPU(k *Machine) (read, write float64) {
	extra := func(measured *opLatency, op, perByte, commands float64) float64 {
		// Each request of the measured pipeline takes longer, and a deeper one adds whole requests.
		depth := min(max(measured.pipeline, 1), d.clients.PipelineDepth)
		extraPerRequest := commands + max(d.largestOpBytes-k.latency.valueBytes, 0)*perByte
		wholeRequest := op + d.largestOpBytes*perByte + commands
		return depth*extraPerRequest + (d.clients.PipelineDepth-depth)*wholeRequest
	}
	if d.Reads > 0 {
		read = extra(&k.latency.read, k.ReadCPU, k.perByteCPU, d.readCommandCores(k)/d.Reads)
	}
	if d.Writes > 0 {
		write = extra(&k.latency.write, k.WriteCPU, k.perByteCPU+k.replicaByteCPU, d.writeCommandCores(k)/d.Writes)
	}
	return read, write
}

// commitWait returns the seconds for which a write with commit-to-device waits for the commit in progress. Waiting
// writes share the next commit, so the wait never exceeds one commit, however high the rate is.
func (d *Demand) commitWait(sp *Spread, k *Machine) float64 {
	_, writeShare := d.BusiestNodeShares(sp)
	busy := writeShare * d.SyncWrites / max(k.numDevices, 1) * k.latency.commit
	return min(busy, 1) * k.latency.commit
}

// p99Targets returns the targets of a state; zero means none.
func (d *Demand) p99Targets(state planfile.State) (read, write float64) {
	t := &d.Req.Targets
	read, write = t.ReadP99, t.WriteP99
	if state != planfile.Healthy {
		read, write = cmp.Or(t.DegradedReadP99, read), cmp.Or(t.DegradedWriteP99, write)
	}

	// A target does not apply to a rate that is known to be zero.
	if read > 0 && d.Reads == 0 && !d.Req.IsUnknown("reads") {
		read = 0
	}
	if write > 0 && d.Writes == 0 && !d.Req.IsUnknown("writes") {
		write = 0
	}
	return read, write
}

// withoutDefaults returns the times of a read and a write, with zero in place of a default estimate.
func (m *latencyModel) withoutDefaults(read, write float64) (float64, float64) {
	if m.read.source == DefaultLatency {
		read = 0
	}
	if m.write.source == DefaultLatency {
		write = 0
	}
	return read, write
}

// EvaluateLatency adds the p99 of every state, as a share of its target, to the utilization in l. A default estimate
// is not compared with a target, and a target within the interval of a measured curve counts as met.
func EvaluateLatency(s *Shape, d *Demand, k *Machine, l *Loads) {
	sample := k.latency
	sample.end = lowestTarget
	for state := range planfile.NumStates {
		readTarget, writeTarget := k.latency.withoutDefaults(d.p99Targets(state))
		if s.States[state].IsRequiredState && readTarget+writeTarget > 0 {
			read, write := d.sampledLatency(s, state, model.P99, k, &sample, l)
			l.Utilization[state][planfile.ReadLatency] = shareOfTarget(read, readTarget)
			l.Utilization[state][planfile.WriteLatency] = shareOfTarget(write, writeTarget)
		}
	}
}

// P99Ranges returns the low and the high end of the p99 of a candidate in a state, in seconds.
func (pl *Planner) P99Ranges(c *Candidate, state planfile.State) (read, write [2]float64) {
	s, k := pl.Shapes.Of(c.Layout), pl.MedianMachine(c.MachineType)
	k.latency.errorFactor = max(pl.Errors.Latency.P90, 1+k.latency.read.Error())
	for i, end := range []rangeEnd{lowEnd, highEnd} {
		k.latency.end = end
		read[i], write[i] = pl.MedianDemand.Latency(s, state, model.P99, &k, &c.Loads)
	}
	return read, write
}

// shareOfTarget returns v as a share of target, or 0 if there is no target.
func shareOfTarget(v, target float64) float64 {
	if target <= 0 {
		return 0
	}
	return v / target
}
