package plan

import (
	"cmp"
	"slices"
	"sync"

	"headroom/planner/model"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
)

// deviceBlockBytes is the default request size for converting block writes and defragmentation reads to IOPS.
const deviceBlockBytes = 128 << 10

// The percentiles that plans predict.
const (
	p50 = iota
	p99
	p999
	NumPercentiles
)

var quantiles = [NumPercentiles]float64{0.5, 0.99, 0.999}

// latencyModel holds the parts of the latency prediction that are the same for all machines and
// samples. Times are in seconds.
type latencyModel struct {
	// read and write are the latency percentiles on an idle node. They include the device's latency if any request of
	// that kind accesses a device. Each percentile is computed on first use.
	read, write [NumPercentiles]func() *model.Percentile
	variability float64 // the variability of the CPU time of requests; see model.Dist.Variability

	deviceRead, deviceWrite model.Residual // zero if no device is used or described
	channelsPerIOPS         float64
	commit                  float64 // the mean time of a write and its sync; zero if it is unknown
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
	commitTime := deviceTime // a read stands in for a commit whose cost is unknown
	if !dev.Commit.IsZero() {
		commitTime = dev.Commit.Scale(1e-6)
	}
	prepare := func(idle, deviceTime model.Dist, needsDevice bool) (list [NumPercentiles]func() *model.Percentile) {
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
		read:  prepare(m.Read, deviceTime, some(func(n requirements.Namespace) bool { return n.Flash && n.Reads.P90+n.Updates.P90 > 0 })),
		write: prepare(m.Write, commitTime, some(func(n requirements.Namespace) bool { return n.SyncWrite }))}
	if onDevice {
		t.deviceRead = deviceTime.Residual()
		t.deviceWrite = dev.Write.Scale(1e-6).Residual()
		t.channelsPerIOPS = float64(dev.Channels) / dev.ReadIOPS
	}
	if onDevice && !dev.Commit.IsZero() {
		t.commit = commitTime.Mean()
	}
	return t
}

// hasStalls reports whether the device profile contains stalls.
func (t *latencyModel) hasStalls() bool {
	return t != nil && t.deviceRead.Stall+t.deviceWrite.Stall > 0
}

// latencySample is the latencyModel with one sample of its uncertain inputs.
type latencySample struct {
	*latencyModel                // nil if the model predicts no percentile
	errorFactor          float64 // the model's error
	includesDeviceStalls bool    // the device stalls as often as in its profile
}

// delays are the times that a loaded cluster adds to the latency of an idle node.
type delays struct {
	cpu, replicas model.Wait
	device        [4]model.Wait // the waits behind reads, writes, stalled reads and stalled writes
	read, write   float64       // fixed times: round trips between zones, fsync, and the rest of a pipeline
}

// delays returns the delays at the busiest node in one state, whose utilization is in l.
func (d *Demand) delays(s *Shape, state planfile.State, k *Machine, l *Loads) delays {
	// All batches are assumed to be as long as the longest kind, so that adding cheap requests never shortens a wait.
	var read, write, batch float64
	if d.Reads > 0 {
		read = k.ReadCPU + d.largestOpBytes*k.perByteCPU + d.readCommandCores(k)/d.Reads
		batch = d.clients.Pipeline * read
	}
	if d.Writes > 0 {
		write = k.WriteCPU + d.largestOpBytes*(k.perByteCPU+k.replicaByteCPU) + d.writeCommandCores(k)/d.Writes
		batch = max(batch, d.clients.Pipeline*write)
	}
	if d.FlashReads > 0 {
		batch = max(batch, d.clients.Pipeline*(read+k.DeviceCPU))
	}
	use := l.Use[state][planfile.CPU] * d.Limits.CPU
	threads := d.server.queueThreads(k)
	replicas := float64(s.Copies - 1)
	if !d.traits.Replication.Sync || !k.latency.awaitsReplicas {
		replicas = 0
	}
	out := delays{cpu: model.NewQueue(threads, use).Behind(use, (k.Batch.Client+batch)*k.latency.variability)}
	out.replicas = model.Wait{Chance: min(replicas*out.cpu.Chance, 1), Mean: out.cpu.Mean}
	out.read, out.write = d.zoneDelays(s.Layout, state, replicas > 0)
	readSync, writeSync := d.fsyncDelays(s, k)
	out.read += readSync + (d.clients.Pipeline-1)*read
	out.write += writeSync + (d.clients.Pipeline-1)*write
	if k.latency.channelsPerIOPS > 0 && d.FlashReads+d.SyncWrites > 0 {
		out.device = d.deviceWaits(&s.States[state], state, k, l)
		out.write += d.commitWait(&s.States[state], k)
	}
	return out
}

// commitWait returns the seconds for which a write with commit-to-device waits for the commit in progress. Waiting
// writes share the next commit, so the wait never exceeds one commit, however high the rate is.
func (d *Demand) commitWait(sp *Spread, k *Machine) float64 {
	_, take := d.Work(sp)
	busy := take * d.SyncWrites / max(k.numDevices, 1) * k.latency.commit
	return min(busy, 1) * k.latency.commit
}

// deviceWaits treats the devices of a node as one queue, which serves small reads and large blocks.
func (d *Demand) deviceWaits(sp *Spread, state planfile.State, k *Machine, l *Loads) (waits [4]model.Wait) {
	busy := func(iops, bandwidth float64) float64 { return max(iops*d.Limits.IOPS, bandwidth*d.Limits.Bandwidth) }
	serve, _ := d.Work(sp)
	use, t := &l.Use[state], k.latency
	reads, _ := DeviceUse(serve, 0, d, k, l.Mark)
	readUse := busy(reads[0], reads[1])
	otherUse := busy(use[planfile.DeviceIOPS]-reads[0], use[planfile.DeviceBandwidth]-reads[1])
	q := model.NewQueue(t.channelsPerIOPS*k.ReadIOPS, busy(use[planfile.DeviceIOPS], use[planfile.DeviceBandwidth]))
	waits[0], waits[1] = q.Behind(readUse, t.deviceRead.Regular), q.Behind(otherUse, t.deviceWrite.Regular)
	if t.includesDeviceStalls {
		waits[2] = q.Behind(readUse*t.deviceRead.StallUse, t.deviceRead.Stall)
		waits[3] = q.Behind(otherUse*t.deviceWrite.StallUse, t.deviceWrite.Stall)
	}
	return waits
}

// Latency returns a percentile of reads and of writes in seconds. It is the only evaluation of
// latency: the search, the Monte Carlo samples and the tables all use it.
func (d *Demand) Latency(s *Shape, state planfile.State, percentile int, k *Machine, l *Loads) (read, write float64) {
	w := d.delays(s, state, k, l)
	reads, writes := [5]model.Wait{w.cpu}, [6]model.Wait{w.cpu, w.replicas}
	if d.FlashReads > 0 {
		copy(reads[1:], w.device[:])
	}
	if d.SyncWrites > 0 {
		copy(writes[2:], w.device[:])
	}
	t := &k.latency
	return t.errorFactor*t.read[percentile]().With(reads[:]...) + w.read, t.errorFactor*t.write[percentile]().With(writes[:]...) + w.write
}

// p99Targets returns the targets of a state; zero means none.
func (d *Demand) p99Targets(state planfile.State) (read, write float64) {
	t := &d.Req.Targets
	read, write = t.ReadP99, t.WriteP99
	if state != planfile.Healthy {
		read, write = cmp.Or(t.DegradedReadP99, read), cmp.Or(t.DegradedWriteP99, write)
	}
	if d.Reads == 0 {
		read = 0
	}
	if d.Writes == 0 {
		write = 0
	}
	return read, write
}

// EvaluateLatency adds the p99 of every state, as a share of its target, to the utilization in l.
func EvaluateLatency(s *Shape, d *Demand, k *Machine, l *Loads) {
	if k.latency.latencyModel == nil {
		return
	}
	for i := range planfile.NumStates {
		if readTarget, writeTarget := d.p99Targets(i); s.States[i].Used && readTarget+writeTarget > 0 {
			read, write := d.Latency(s, i, p99, k, l)
			l.Use[i][planfile.ReadLatency] = shareOfTarget(read, readTarget)
			l.Use[i][planfile.WriteLatency] = shareOfTarget(write, writeTarget)
		}
	}
}

// shareOfTarget returns v as a share of target, or 0 if there is no target.
func shareOfTarget(v, target float64) float64 {
	if target <= 0 {
		return 0
	}
	return v / target
}

// UseWithStalls returns the highest p99 of a choice as a share of its target, if the device stalls
// as often as in its profile. It returns 0 if the profile has no stalls.
func (pl *Planner) UseWithStalls(c *Choice) float64 {
	if !pl.latency.hasStalls() {
		return 0
	}
	k, l := pl.MedianMachine(c.Kind), c.Loads
	k.latency.includesDeviceStalls = true
	EvaluateLatency(pl.Shapes.Of(c.Layout), &pl.Base, &k, &l)
	return max(l.Highest(planfile.ReadLatency), l.Highest(planfile.WriteLatency))
}
