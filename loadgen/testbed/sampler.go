package testbed

import (
	"math"
	"runtime/metrics"
	"strconv"
	"time"

	"headroom/loadgen/pace"
	"headroom/loadgen/result"
	"headroom/node/timer"
)

// cpuTick is the unit of the times in /proc/stat.
const cpuTick = 10 * time.Millisecond

// The indexes of runtimeMetrics.
const (
	gcCPUMetric = iota
	gcPausesMetric
	schedDelaysMetric
	heapMetric
)

// runtimeMetrics are the metrics that a Sampler reads from the runtime.
var runtimeMetrics = []string{
	gcCPUMetric:       "/cpu/classes/gc/total:cpu-seconds",
	gcPausesMetric:    "/sched/pauses/total/gc:seconds",
	schedDelaysMetric: "/sched/latencies:seconds",
	heapMetric:        "/memory/classes/heap/objects:bytes",
}

// Sampler samples this process and its host, to measure the load generator's own resource use and
// any interference with it. It is not safe for concurrent use.
type Sampler struct {
	samples          []metrics.Sample
	gcCPU            float64
	gcPauseCounts    []uint64  // the bucket counts of GC pauses at the last sample
	schedDelayCounts []uint64  // the bucket counts of scheduling delays at the last sample
	sampledAt        time.Time // the time of the last sample, with its monotonic reading
	cpu              time.Duration
	cpuTicks         CPUTicks
	net              networkCounters
	linkSpeed        int64    // overrides the speed of the host's interfaces, unless it is zero
	startSchedDelays []uint64 // counts of scheduling delays at the start
	startGCCPU       float64  // CPU seconds of the collector at the start
}

// NewSampler takes a baseline reading. Each Sample covers the time since the previous reading.
// linkSpeed, unless it is zero, overrides the speed of the host's interfaces, in bits per second.
func NewSampler(linkSpeed int64) *Sampler {
	s := &Sampler{linkSpeed: linkSpeed}
	for _, name := range runtimeMetrics {
		s.samples = append(s.samples, metrics.Sample{Name: name})
	}
	s.Sample()
	s.startSchedDelays = s.schedDelayCounts
	s.startGCCPU = s.gcCPU
	return s
}

// Meters returns the raw counters since NewSampler: the garbage collector's CPU time, and one meter
// for each bucket of scheduling delays that has grown.
func (s *Sampler) Meters() []result.Meter {
	list := []result.Meter{{Name: result.MeterGCCPU, From: int64(s.startGCCPU * 1e9), To: int64(s.gcCPU * 1e9)}}
	if s.samples[schedDelaysMetric].Value.Kind() != metrics.KindFloat64Histogram {
		return list
	}
	h := s.samples[schedDelaysMetric].Value.Float64Histogram()
	for b, n := range s.schedDelayCounts {
		before := uint64(0)
		if b < len(s.startSchedDelays) {
			before = s.startSchedDelays[b]
		}
		if n > before {
			name := result.MeterSchedDelayPrefix + strconv.FormatFloat(bucketEdgeUS(h.Buckets, b), 'f', -1, 64)
			list = append(list, result.Meter{Name: name, From: int64(before), To: int64(n)})
		}
	}
	return list
}

// bucketEdgeUS returns the upper edge of bucket b of a runtime histogram in microseconds, or its lower
// edge if the bucket is unbounded.
func bucketEdgeUS(edges []float64, b int) float64 {
	if edge := edges[b+1]; !math.IsInf(edge, 1) {
		return edge * 1e6
	}
	return edges[b] * 1e6
}

// Sample returns the measurements since the last call. The caller sets TSec and InFlight.
func (s *Sampler) Sample() result.GeneratorSample {
	timer.Yield()
	metrics.Read(s.samples)
	net := readNetwork(s.linkSpeed)

	// Busy-waiting counts as idle time, because it gives way to any work.
	timer.Yield()
	now := time.Now()
	cpu := pace.WorkTime()
	ticks := ReadCPUTicks()
	ticks.Idle += uint64(pace.SpinTime() / cpuTick)

	timer.Yield()
	out := result.GeneratorSample{
		HostCPUPct: -1,
		StealPct:   ticks.StealPct(s.cpuTicks),
		WallStepMS: s.clockStep(now),
		NetBusyPct: net.busyPct(&s.net),
		NetDropped: int64(net.droppedDatagrams - s.net.droppedDatagrams),
	}
	if d := now.Sub(s.sampledAt).Seconds(); d > 0 && !s.sampledAt.IsZero() {
		out.CPUPct = 100 * (cpu - s.cpu).Seconds() / d
		out.GCCPUPct = 100 * (s.floatMetric(gcCPUMetric) - s.gcCPU) / d
	}
	if ticks.Total > s.cpuTicks.Total {
		out.HostCPUPct = 100 * max(0, 1-float64(ticks.Idle-s.cpuTicks.Idle)/float64(ticks.Total-s.cpuTicks.Total))
	}

	out.GCPauseMaxUS, s.gcPauseCounts = s.quantile(gcPausesMetric, s.gcPauseCounts, 1)
	out.SchedP99US, s.schedDelayCounts = s.quantile(schedDelaysMetric, s.schedDelayCounts, 0.99)
	out.HeapBytes = int64(s.uintMetric(heapMetric))

	// This reading is the baseline of the next sample.
	s.gcCPU = s.floatMetric(gcCPUMetric)
	s.sampledAt = now
	s.cpu = cpu
	s.cpuTicks = ticks
	s.net = net
	return out
}

// clockStep returns how far the wall clock has jumped since the last sample, in milliseconds.
func (s *Sampler) clockStep(now time.Time) float64 {
	if s.sampledAt.IsZero() {
		return 0
	}
	return clockStepOf(now.Round(0).Sub(s.sampledAt.Round(0)), now.Sub(s.sampledAt))
}

// clockStepOf returns the absolute difference between the elapsed wall time and monotonic time, in
// milliseconds. A difference below 0.1 % or 1 ms is slewing, and counts as zero.
func clockStepOf(wall, mono time.Duration) float64 {
	d := (wall - mono).Abs()
	if d < max(time.Millisecond, mono/1000) {
		return 0
	}
	return float64(d.Microseconds()) / 1000
}

func (s *Sampler) floatMetric(i int) float64 {
	if s.samples[i].Value.Kind() != metrics.KindFloat64 {
		return 0
	}
	return s.samples[i].Value.Float64()
}

func (s *Sampler) uintMetric(i int) uint64 {
	if s.samples[i].Value.Kind() != metrics.KindUint64 {
		return 0
	}
	return s.samples[i].Value.Uint64()
}

// quantile returns quantile q of the new samples in runtime histogram i, as the upper edge of its bucket in
// microseconds. before holds the bucket counts of an earlier reading, and now holds the current counts.
func (s *Sampler) quantile(i int, before []uint64, q float64) (us float64, now []uint64) {
	if s.samples[i].Value.Kind() != metrics.KindFloat64Histogram {
		return -1, nil
	}
	h := s.samples[i].Value.Float64Histogram()
	now = append(now, h.Counts...)
	grown := make([]uint64, len(now))
	total := uint64(0)
	for b, n := range now {
		grown[b] = n
		if b < len(before) {
			grown[b] -= before[b]
		}
		total += grown[b]
	}

	rank := uint64(math.Ceil(q * float64(total)))
	seen := uint64(0)
	for b, n := range grown {
		seen += n
		if n > 0 && seen >= rank {
			return bucketEdgeUS(h.Buckets, b), now
		}
	}
	return 0, now
}
