package plan

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"sync"

	"headroom/planner/model"
	"headroom/planner/requirements"
)

// deviceBlock is the size of the engine's large writes and of the reads of defragmentation.
const deviceBlock = 128 << 10

// The percentiles that plans predict.
const (
	p50 = iota
	p99
	p999
	numPercentiles
)

var quantiles = [numPercentiles]float64{0.5, 0.99, 0.999}

// latencyModel holds the parts of the latency prediction that are the same for all machines and
// samples. Times are in seconds.
type latencyModel struct {
	// read and write are the percentiles on an idle node, including its device if any request of
	// that kind needs one. Each is computed on first use.
	read, write [numPercentiles]func() *model.Percentile
	variability float64 // of the CPU time of requests

	deviceRead, deviceWrite model.Residual // zero if no device is used or described
	channelsPerIOPS         float64
	awaitsReplicas          bool
}

// newLatencyModel returns nil if the model predicts no percentile.
func newLatencyModel(r *requirements.Requirements, m *model.Model) *latencyModel {
	if !m.Latency() {
		return nil
	}
	some := func(f func(n requirements.Namespace) bool) bool { return slices.ContainsFunc(r.Namespaces, f) }
	name, dev := m.PlanDevice()
	onDevice, deviceTime := name != "" && r.OnFlash(), dev.Read.Scale(1e-6)
	prepare := func(idle model.Dist, needsDevice bool) (list [numPercentiles]func() *model.Percentile) {
		times := sync.OnceValue(func() model.Dist {
			if onDevice && needsDevice {
				return idle.Scale(1e-6).Plus(deviceTime)
			}
			return idle.Scale(1e-6)
		})
		for i, q := range quantiles {
			list[i] = sync.OnceValue(func() *model.Percentile { return model.NewPercentile(times(), q) })
		}
		return list
	}
	t := &latencyModel{variability: m.Read.Variability(), awaitsReplicas: awaitsReplicas(r),
		read:  prepare(m.Read, some(func(n requirements.Namespace) bool { return n.Flash && n.Reads.P90+n.Updates.P90 > 0 })),
		write: prepare(m.Write, some(func(n requirements.Namespace) bool { return n.SyncWrite }))}
	if onDevice {
		t.deviceRead, t.deviceWrite, t.channelsPerIOPS = deviceTime.Residual(), dev.Write.Scale(1e-6).Residual(), float64(dev.Channels)/dev.ReadIOPS
	}
	return t
}

// hasStalls reports whether the device profile contains stalls.
func (t *latencyModel) hasStalls() bool {
	return t != nil && t.deviceRead.Stall+t.deviceWrite.Stall > 0
}

// latencySample is the latencyModel with one sample of its uncertain inputs.
type latencySample struct {
	*latencyModel         // nil if the model predicts no percentile
	factor        float64 // the model's error
	stalls        bool    // the device stalls as often as in its profile
}

// delays are the times that a loaded cluster adds to the latency of an idle node.
type delays struct {
	cpu, replicas model.Wait
	device        [4]model.Wait // behind reads, writes and the stalls of each
	read, write   float64       // fixed times: round trips between zones, and the rest of a pipeline
}

// delays returns the delays at the busiest node in one state, whose utilization is in l.
func (d *demand) delays(s *Shape, state int, k *machine, l *loads) delays {
	// The longest kind of batch stands for all, so that adding cheap requests never shortens a wait.
	var read, write, batch float64
	if d.reads > 0 {
		read = k.readCPU + d.largestOp*k.perByteCPU + d.commandReads/d.reads
		batch = d.clients.Pipeline * read
	}
	if d.writes > 0 {
		write = k.writeCPU + d.largestOp*(k.perByteCPU+k.replicaByteCPU) + d.commandWrites/d.writes
		batch = max(batch, d.clients.Pipeline*write)
	}
	if d.flashReads > 0 {
		batch = max(batch, d.clients.Pipeline*(read+k.deviceCPU))
	}
	use, threads, replicas := l.use[state][CPU]*d.limits.cpu, k.vcpu, float64(s.Copies-1)
	if s.sharded() {
		threads = 1
	}
	if s.sharded() || !k.latency.awaitsReplicas {
		replicas = 0
	}
	out := delays{cpu: model.NewQueue(threads, use).Behind(use, (k.batch.client+batch)*k.latency.variability)}
	out.replicas = model.Wait{Chance: min(replicas*out.cpu.Chance, 1), Mean: out.cpu.Mean}
	out.read, out.write = d.zoneDelays(s.Layout, state, replicas > 0)
	out.read, out.write = out.read+(d.clients.Pipeline-1)*read, out.write+(d.clients.Pipeline-1)*write
	if k.latency.channelsPerIOPS > 0 && d.flashReads+d.syncWrites > 0 {
		out.device = d.deviceWaits(&s.States[state], state, k, l)
	}
	return out
}

// deviceWaits treats the devices of a node as one queue, which serves small reads and large blocks.
func (d *demand) deviceWaits(sp *Spread, state int, k *machine, l *loads) (waits [4]model.Wait) {
	busy := func(iops, bandwidth float64) float64 { return max(iops*d.limits.iops, bandwidth*d.limits.bandwidth) }
	serve, _ := sp.work(d)
	use, t := &l.use[state], k.latency
	reads, _ := deviceUse(serve, 0, d, k, l.mark)
	readUse, otherUse := busy(reads[0], reads[1]), busy(use[DeviceIOPS]-reads[0], use[DeviceBandwidth]-reads[1])
	q := model.NewQueue(t.channelsPerIOPS*k.rIOPS, busy(use[DeviceIOPS], use[DeviceBandwidth]))
	waits[0], waits[1] = q.Behind(readUse, t.deviceRead.Regular), q.Behind(otherUse, t.deviceWrite.Regular)
	if t.stalls {
		waits[2], waits[3] = q.Behind(readUse*t.deviceRead.StallUse, t.deviceRead.Stall), q.Behind(otherUse*t.deviceWrite.StallUse, t.deviceWrite.Stall)
	}
	return waits
}

// latency returns a percentile of reads and of writes in seconds. It is the only evaluation of
// latency: the search, the Monte Carlo samples and the tables all use it.
func (d *demand) latency(s *Shape, state, percentile int, k *machine, l *loads) (read, write float64) {
	w := d.delays(s, state, k, l)
	reads, writes := [5]model.Wait{w.cpu}, [6]model.Wait{w.cpu, w.replicas}
	if d.flashReads > 0 {
		copy(reads[1:], w.device[:])
	}
	if d.syncWrites > 0 {
		copy(writes[2:], w.device[:])
	}
	t := &k.latency
	return t.factor*t.read[percentile]().With(reads[:]...) + w.read, t.factor*t.write[percentile]().With(writes[:]...) + w.write
}

// p99Targets returns the targets of a state; zero means none.
func (d *demand) p99Targets(state int) (read, write float64) {
	t := &d.targets.Targets
	if read, write = t.ReadP99, t.WriteP99; state != Healthy {
		read, write = cmp.Or(t.DegradedReadP99, read), cmp.Or(t.DegradedWriteP99, write)
	}
	if d.reads == 0 {
		read = 0
	}
	if d.writes == 0 {
		write = 0
	}
	return read, write
}

// judgeLatency adds the p99 of every state, as a share of its target, to the utilization in l.
func judgeLatency(s *Shape, d *demand, k *machine, l *loads) {
	if k.latency.latencyModel == nil {
		return
	}
	for i := range s.States {
		if readTarget, writeTarget := d.p99Targets(i); s.States[i].Used && readTarget+writeTarget > 0 {
			read, write := d.latency(s, i, p99, k, l)
			l.use[i][ReadLatency], l.use[i][WriteLatency] = against(read, readTarget), against(write, writeTarget)
		}
	}
}

func isLatency(resource int) bool { return resource == ReadLatency || resource == WriteLatency }

func against(v, target float64) float64 {
	if target <= 0 {
		return 0
	}
	return v / target
}

// tooSlow returns an error if even an idle cluster misses a latency target, at the median or at
// the required probability of the model's error.
func (m *maker) tooSlow(l Layout) error {
	t, d := m.in.latency, &m.base
	if err := m.roundTripsTooLong(l); err != nil || t == nil {
		return err
	}
	factor, margin := m.in.errors.latency.At(max(deviate(m.in.req.Probability), 0)), ""
	if factor > 1 {
		margin = " with the model's error"
	}
	read, write := d.zoneDelays(l, Healthy, m.writesAwaitReplicas(l))
	if write > 0 {
		margin += " across zones"
		if m.assumesRoundTrip() {
			margin += " (evaluated with " + assumedRoundTrip + ")"
		}
	}
	read, write = read+factor*t.read[p99]().With(), write+factor*t.write[p99]().With()
	readTarget, writeTarget := d.p99Targets(Healthy)
	const text = "the %s p99 of an idle node is %s%s, above the target of %s, so more nodes do not help"
	switch {
	case against(read, readTarget) > 1+tolerance:
		return fmt.Errorf(text, "read", Millis(read*1e3), margin, Millis(readTarget*1e3))
	case against(write, writeTarget) > 1+tolerance:
		return fmt.Errorf(text, "write", Millis(write*1e3), margin, Millis(writeTarget*1e3))
	}
	return nil
}

// setLatency fills in the percentiles of a state, with every input at its median.
func (m *maker) setLatency(out *State, s *Shape, state int, k machine, l *loads) {
	fields := []string{"p50_ms", "p99_ms", "p99_9_ms", "write_p50_ms", "write_p99_ms", "write_p99_9_ms"}
	if m.in.latency == nil {
		out.Unsupported = fields
		return
	}
	ms := func(percentile int) (read, write *float64) {
		r, w := m.base.latency(s, state, percentile, &k, l)
		return finite(r * 1e3), finite(w * 1e3)
	}
	out.P50, out.WriteP50 = ms(p50)
	out.P99, out.WriteP99 = ms(p99)
	out.P999, out.WriteP999 = ms(p999)
	for i, v := range []*float64{out.P50, out.P99, out.P999, out.WriteP50, out.WriteP99, out.WriteP999} {
		if v == nil {
			out.Infinite = append(out.Infinite, fields[i])
		}
	}
	k.latency.factor = m.in.errors.latency.P10
	low, _ := ms(p99)
	k.latency.factor, k.latency.stalls = m.in.errors.latency.P90, true
	if high, _ := ms(p99); low != nil && high != nil {
		out.P99Range = &[2]float64{*low, *high}
	}
}

// stallWarning returns a warning if the stalls of the device profile would break a p99 target.
func (m *maker) stallWarning(c *choice) []string {
	if !m.in.latency.hasStalls() {
		return nil
	}
	k, l := m.in.machine(c.kind, m.in.median()), c.loads
	k.latency.stalls = true
	judgeLatency(m.shapes.Of(c.layout), &m.base, &k, &l)
	use := max(l.highest(ReadLatency), l.highest(WriteLatency))
	if use <= 1+tolerance || math.IsInf(use, 0) {
		return nil
	}
	return []string{fmt.Sprintf("the device profile contains rare stalls; if they recur at that rate, a p99 reaches %s of its target; measure the device for longer", percent(use))}
}

// Millis formats a latency in milliseconds with three digits.
func Millis(ms float64) string {
	switch {
	case ms < 0.9995:
		return fmt.Sprintf("%.0f µs", ms*1000)
	case ms < 999.5:
		return fmt.Sprintf("%.3g ms", ms)
	}
	return Duration(ms / 1000)
}
