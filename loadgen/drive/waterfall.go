package drive

import (
	"slices"
	"sync"
	"time"

	"headroom/loadgen/result"
	"headroom/loadgen/target"
	"headroom/workloads"
)

const (
	// NoWaterfall as Config.Waterfall samples nothing.
	NoWaterfall = -1
	// waterfallRate is how many operations of each kind are sampled per second if Config.Waterfall
	// is zero. That gives 500 samples in five seconds, enough for the breakdown of p99.
	waterfallRate = 100
	// minWaterfallEvery and maxWaterfallEvery bound the resulting sampling interval: between one in 10 and one
	// in 1000 operations. A sample costs the generator and the node about a microsecond each.
	minWaterfallEvery, maxWaterfallEvery = 10, 1000
	// maxWaterfallSamples bounds the samples kept for one kind of operation, to about a megabyte of
	// stages.csv. When it is reached, every other sample is dropped.
	maxWaterfallSamples = 8192
)

// sample collects the latency breakdown of one sampled operation.
type sample struct {
	stages   target.Stages // the sum over the operation's requests
	asked    int           // the number of requests
	answered int           // the number of requests whose stages the target reported
}

// waterfall gathers the sampled operations of one Run.
type waterfall struct {
	every  [workloads.Ops]int // the sampling interval of each kind, in operations; zero samples none
	opened time.Duration      // start of the measured phase

	mu    sync.Mutex // guards all below; taken after lane.mu
	kinds [workloads.Ops]sampleSet
}

// sampleSet holds the samples of one kind of operation.
type sampleSet struct {
	asked, answered int64
	stride          int64 // one in this many complete samples is kept
	list            []result.StageSample
}

// newWaterfall decides how often each kind is sampled in a run whose measured
// phase begins at opened.
func (d *Driver) newWaterfall(opened, length time.Duration) *waterfall {
	w := &waterfall{opened: opened}
	stager, ok := d.cfg.Target.(target.Stager)
	if !ok || d.cfg.Waterfall == NoWaterfall {
		return w
	}
	mix := d.mixes(length)[0]
	for op := range workloads.Ops {
		if !d.cfg.Workload.Issues(op) || !slices.ContainsFunc(kindsOf[op], stager.Sampled) {
			continue
		}
		w.every[op] = d.cfg.Waterfall
		if w.every[op] == 0 {
			w.every[op] = waterfallEvery(d.cfg.peakRate() * mix.share(op) / 100)
		}
	}
	return w
}

// waterfallEvery returns the sampling interval, in operations, for a rate. A rate of zero is unknown.
func waterfallEvery(rate float64) int {
	if rate <= 0 {
		return maxWaterfallEvery
	}
	return min(max(int(rate/waterfallRate), minWaterfallEvery), maxWaterfallEvery)
}

// peakRate is the highest rate of an open loop, zero for a closed one.
func (c *Config) peakRate() float64 {
	if !c.open() {
		return 0
	}
	return c.peak()
}

// share returns an operation's share of the mix in percent.
func (m *stageMix) share(op workloads.Op) float64 {
	if op == 0 {
		return m.cumul[0]
	}
	return m.cumul[op] - m.cumul[op-1]
}

// maybeSample returns a new sample if the lane's next operation of this kind is sampled, or nil.
func (l *lane) maybeSample(kind workloads.Op) *sample {
	every := l.d.waterfall.every[kind]
	if every == 0 {
		return nil
	}
	l.sinceSample[kind]++
	if l.sinceSample[kind] < every {
		return nil
	}
	l.sinceSample[kind] = 0
	return &sample{}
}

// add adds the stages of one request. t is nil if the target did not report them.
func (s *sample) add(t *target.Stages) {
	s.asked++
	if t == nil {
		return
	}
	s.answered++
	s.stages.Node = t.Node
	for i, d := range t.D {
		s.stages.D[i] += d
	}
}

// record adds a sampled operation that has ended. answered says whether the target responded. record
// reports whether the stages of all the operation's requests are known.
func (w *waterfall) record(s *slot, answered bool, now time.Duration) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	k := &w.kinds[s.kind]
	k.asked++
	if !answered || s.sample.answered < s.sample.asked || s.sent < 0 {
		return false
	}
	k.answered++
	k.stride = max(k.stride, 1)
	if k.answered%k.stride != 0 {
		return true
	}
	x := result.StageSample{TSec: (s.intended - w.opened).Seconds(), Op: s.kind.String(), Node: s.sample.stages.Node,
		ResponseUS: micros(now - s.intended)}
	x.StagesUS[0] = micros(s.sent - s.intended)
	for i, d := range s.sample.stages.D {
		x.StagesUS[1+i] = micros(d)
	}
	k.list = append(k.list, x)
	if len(k.list) >= maxWaterfallSamples {
		k.thin()
	}
	return true
}

// thin drops every other sample, and halves the share of later samples that are kept.
func (k *sampleSet) thin() {
	for i := range len(k.list) / 2 {
		k.list[i] = k.list[2*i+1]
	}
	k.list = k.list[:len(k.list)/2]
	k.stride *= 2
}

func micros(d time.Duration) float64 { return float64(d) / 1000 }

// report returns the samples and their summary for each kind. Both are nil if nothing was sampled.
func (w *waterfall) report() ([]result.StageSample, *result.Stages) {
	w.mu.Lock()
	defer w.mu.Unlock()
	var list []result.StageSample
	out := &result.Stages{Operations: map[string]result.StageSummary{}}
	for op := range w.kinds {
		k := &w.kinds[op]
		if k.asked == 0 {
			continue
		}
		sum := result.SummarizeStages(k.list)
		sum.Every, sum.Asked, sum.Answered = w.every[op], k.asked, k.answered
		out.Operations[workloads.Op(op).String()] = sum
		list = append(list, k.list...)
	}
	if len(out.Operations) == 0 {
		return nil, nil
	}
	return list, out
}
