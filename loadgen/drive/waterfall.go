package drive

import (
	"slices"
	"sync"
	"time"

	"headroom/loadgen/result"
	"headroom/loadgen/target"
	"headroom/workloads"
)

// By default, between 1 in 10 and 1 in 1,000 operations are sampled for a latency breakdown. A Headroom node
// timestamps the request when it is read, started, executed, stored, replicated and durable, and returns the
// intervals. The client adds its own time before sending and after receiving. The rest is attributed to the network,
// so the clocks of different machines are never compared. run.json has the mean of each stage for the samples near
// the median, and for those near p99.

const (
	// NoWaterfall is the value of Config.WaterfallInterval that disables latency breakdowns.
	NoWaterfall = -1
	// waterfallSamplesPerSec is how many operations of each kind are sampled per second if Config.WaterfallInterval
	// is zero. That gives 500 samples in five seconds, enough for the breakdown of p99.
	waterfallSamplesPerSec = 100
	// minWaterfallInterval and maxWaterfallInterval bound the resulting sampling interval: between one in 10 and one
	// in 1000 operations. A sample costs the generator and the node about a microsecond each.
	minWaterfallInterval, maxWaterfallInterval = 10, 1000
	// maxWaterfallSamples bounds the samples kept for one kind of operation, to about a megabyte of
	// stages.csv. When it is reached, every other sample is dropped.
	maxWaterfallSamples = 8192
)

// breakdown collects the latency breakdown of one sampled operation.
type breakdown struct {
	stages        target.Stages // the sum over the operation's requests
	numRequests   int           // the number of requests
	numWithStages int           // the number of requests whose stages the target reported
}

// breakdownSampler collects the latency breakdowns of the sampled operations of one Run.
type breakdownSampler struct {
	intervals [workloads.NumOps]int // the sampling interval of each kind, in operations; zero samples none
	start     time.Duration         // start of the measured phase

	mu            sync.Mutex // guards all below; taken after lane.mu
	samplesByKind [workloads.NumOps]sampleSet
}

// sampleSet holds the samples of one kind of operation.
type sampleSet struct {
	sampled, numWithStages int64
	stride                 int64 // one in this many complete samples is kept
	samples                []result.StageSample
}

// newBreakdownSampler returns a sampler with a sampling interval for each kind of operation. start and length are those
// of the run's measured phase.
func (d *Driver) newBreakdownSampler(start, length time.Duration) *breakdownSampler {
	sampler := &breakdownSampler{start: start}
	stager, ok := d.cfg.Target.(target.StageReporter)
	if !ok || d.cfg.WaterfallInterval == NoWaterfall {
		return sampler
	}
	mix := d.stageMixes(length)[0]
	capacity := min(int(2*waterfallSamplesPerSec*length.Seconds()), maxWaterfallSamples)
	for op := range workloads.NumOps {
		if !d.cfg.Workload.IssuesOp(op) || !slices.ContainsFunc(requestKindsByOp[op], stager.ReportsStages) {
			continue
		}
		sampler.intervals[op] = d.cfg.WaterfallInterval
		if sampler.intervals[op] == 0 {
			sampler.intervals[op] = waterfallInterval(d.cfg.openLoopRate() * mix.sharePct(op) / 100)
		}
		sampler.samplesByKind[op].samples = make([]result.StageSample, 0, capacity) // growing it would stall a reader
	}
	return sampler
}

// waterfallInterval returns the sampling interval, in operations, for a rate. A rate of zero is unknown.
func waterfallInterval(rate float64) int {
	if rate <= 0 {
		return maxWaterfallInterval
	}
	return min(max(int(rate/waterfallSamplesPerSec), minWaterfallInterval), maxWaterfallInterval)
}

// openLoopRate returns the peak rate of a profile, the mean rate of a trace or replay, or zero for a closed loop.
func (c *Config) openLoopRate() float64 {
	if !c.isOpenLoop() {
		return 0
	}
	return c.peakOrMeanRate()
}

// sharePct returns an operation's share of the mix in percent.
func (m *stageMix) sharePct(op workloads.Op) float64 {
	if op == 0 {
		return m.cumulativePct[0]
	}
	return m.cumulativePct[op] - m.cumulativePct[op-1]
}

// maybeNewBreakdown returns an empty latency breakdown if the lane's next operation of this kind is sampled, or nil.
func (l *lane) maybeNewBreakdown(kind workloads.Op) *breakdown {
	every := l.driver.breakdownSampler.intervals[kind]
	if every == 0 {
		return nil
	}
	l.opsSinceSample[kind]++
	if l.opsSinceSample[kind] < every {
		return nil
	}
	l.opsSinceSample[kind] = 0
	return &breakdown{}
}

// add adds the stages of one request. t is nil if the target did not report them.
func (b *breakdown) add(t *target.Stages) {
	b.numRequests++
	if t == nil {
		return
	}
	b.numWithStages++
	b.stages.Node = t.Node
	for i, d := range t.Durations {
		b.stages.Durations[i] += d
	}
}

// record adds a sampled operation that has ended. answered says whether the target responded. record
// reports whether the stages of all the operation's requests are known.
func (b *breakdownSampler) record(s *slot, answered bool, now time.Duration) bool {
	b.mu.Lock()
	defer b.mu.Unlock()

	set := &b.samplesByKind[s.kind]
	set.sampled++
	if !answered || s.breakdown.numWithStages < s.breakdown.numRequests || s.sentAt < 0 {
		return false
	}
	set.numWithStages++

	// Only one operation in stride is kept, so that the samples stay bounded and evenly spaced.
	set.stride = max(set.stride, 1)
	if set.numWithStages%set.stride != 0 {
		return true
	}

	sample := result.StageSample{TSec: (s.intendedStart - b.start).Seconds(), Op: s.kind.String(), Node: s.breakdown.stages.Node,
		ResponseUS: toMicros(now - s.intendedStart)}
	sample.StagesUS[0] = toMicros(s.sentAt - s.intendedStart) // the first stage is the wait in the generator
	for i, d := range s.breakdown.stages.Durations {
		sample.StagesUS[1+i] = toMicros(d)
	}
	set.samples = append(set.samples, sample)
	if len(set.samples) >= maxWaterfallSamples {
		set.halveSamples()
	}
	return true
}

// halveSamples drops every other sample, and halves the share of later samples that are kept.
func (s *sampleSet) halveSamples() {
	for i := range len(s.samples) / 2 {
		s.samples[i] = s.samples[2*i+1]
	}
	s.samples = s.samples[:len(s.samples)/2]
	s.stride *= 2
}

func toMicros(d time.Duration) float64 { return float64(d) / 1000 }

// report returns the samples and their summary for each kind. Both are nil if nothing was sampled.
func (b *breakdownSampler) report() ([]result.StageSample, *result.Stages) {
	b.mu.Lock()
	defer b.mu.Unlock()

	var list []result.StageSample
	out := &result.Stages{Operations: map[string]result.StageSummary{}}
	for op := range b.samplesByKind {
		set := &b.samplesByKind[op]
		if set.sampled == 0 {
			continue
		}
		sum := result.SummarizeStages(set.samples)
		sum.SamplingInterval = b.intervals[op]
		sum.SampledOps = set.sampled
		sum.OpsWithStages = set.numWithStages
		out.Operations[workloads.Op(op).String()] = sum
		list = append(list, set.samples...)
	}

	if len(out.Operations) == 0 {
		return nil, nil
	}
	return list, out
}
