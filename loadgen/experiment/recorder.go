package experiment

import (
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"headroom/loadgen/hlog"
	"headroom/loadgen/internal/metrics"
	"headroom/loadgen/pace"
	"headroom/loadgen/result"
	"headroom/loadgen/testbed"
)

// These limits bound the memory of a run. Events and samples stay in memory until the trial ends,
// because their times are relative to the start of the measured phase.
const (
	maxEvents  = 200_000
	maxSamples = 2_000_000
)

// recorder collects the measurements of several goroutines and passes them to the run folder's
// writer, with the events in order of time. It is the drive.Sink and the testbed.Observer of a run.
type recorder struct {
	mu      sync.Mutex // guards all below and calls of writer
	writer  *result.Writer
	metrics *metrics.Server // may be nil
	events  []testbed.Event
	samples []testbed.Sample
	// savedEvents and savedSamples count the events and samples that have been written.
	savedEvents, savedSamples int
}

// WriteInterval implements drive.Sink.
func (r *recorder) WriteInterval(op string, kind result.Kind, h *hlog.Counts, from, to time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.writer.WriteCounts(op, kind, h, from, to)
	if r.metrics != nil {
		r.metrics.AddLatencies(op, kind, h)
	}
}

// Generator records a sample of the generator's own resource use.
func (r *recorder) Generator(g result.GeneratorSample) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.writer.WriteGeneratorSample(g)
}

// recordAudit records a row of audit counts.
func (r *recorder) recordAudit(s result.AuditSample) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.writer.WriteAuditSample(s)
}

// OnSample implements testbed.Observer.
func (r *recorder) OnSample(s testbed.Sample) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.samples) < maxSamples {
		r.samples = pace.Append(r.samples, s)
	}
}

// OnEvent implements testbed.Observer.
func (r *recorder) OnEvent(e testbed.Event) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.events) < maxEvents {
		r.events = append(r.events, e)
	}
}

func (r *recorder) recordEvent(at time.Time, kind result.EventKind, node, what string) {
	r.OnEvent(testbed.Event{At: at, Kind: kind, Node: node, Text: what})
}

// recordMarker records an event that programs find by its code, which is also its text.
func (r *recorder) recordMarker(at time.Time, kind result.EventKind, node string, code result.EventCode) {
	r.OnEvent(testbed.Event{At: at, Kind: kind, Node: node, Text: string(code), Code: code})
}

// countEvictions returns the number of records that the servers evicted between their first and last samples. If
// sinceStart is set, it also counts the evictions before each server's first sample.
func (r *recorder) countEvictions(sinceStart bool) (sum int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	last := map[string]int64{}
	for i := range r.samples {
		s := &r.samples[i]
		if !s.Up || s.Evicted < 0 { // a negative count is unknown
			continue
		}
		if before, sampled := last[s.Node]; s.Evicted < before { // the server has restarted
			sum += s.Evicted
		} else if sampled || sinceStart {
			sum += s.Evicted - before
		}
		last[s.Node] = s.Evicted
	}
	return sum
}

// isMigrating reports whether the latest sample of a server has partitions to migrate.
func (r *recorder) isMigrating() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	left := map[string]bool{}
	for i := range r.samples {
		left[r.samples[i].Node] = r.samples[i].PartitionsLeft > 0
	}
	return slices.Contains(slices.Collect(maps.Values(left)), true)
}

// checkpoint writes the provisional summary of a run in progress.
func (r *recorder) checkpoint(s result.Summary) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.writer.Checkpoint(s)
}

// saveSecond writes one second's rows and the new events and samples, so that the run can be reported if it never
// finishes. All of them are provisional: Trial.Finish replaces them.
func (r *recorder) saveSecond(zero time.Time, rows []result.SeriesRow) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, row := range rows {
		r.writer.WriteSeriesRow(row)
	}
	r.writeLocked(zero, math.MaxInt64)
}

// dropOutOfPhaseCPU marks a sample's CPU usage as unknown if the server may have averaged it over time outside the
// measured phase. That phase starts at the time zero and lasts for d.
func dropOutOfPhaseCPU(samples []testbed.Sample, zero time.Time, d time.Duration) {
	for i := range samples {
		if s := &samples[i]; !s.CPUSince.IsZero() && (s.CPUSince.Before(zero) || s.At.Sub(zero) > d) {
			s.CPUPct, s.CPUBusyPct = -1, nil
		}
	}
}

// discardProvisional discards the rows of saveSecond, so that the next flush writes all events and samples again.
func (r *recorder) discardProvisional() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.writer.DiscardProvisionalRows()
	r.savedEvents, r.savedSamples = 0, 0
}

// flush writes the new events and samples. The measured phase starts at the time zero and lasts for d.
func (r *recorder) flush(zero time.Time, d time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.writeLocked(zero, d)
}

func (r *recorder) writeLocked(zero time.Time, d time.Duration) {
	events, samples := r.events[r.savedEvents:], r.samples[r.savedSamples:]
	r.savedEvents, r.savedSamples = len(r.events), len(r.samples)
	slices.SortStableFunc(events, func(a, b testbed.Event) int { return a.At.Compare(b.At) })
	dropOutOfPhaseCPU(samples, zero, d)

	for _, e := range events {
		r.writer.WriteEvent(result.Event{TSec: e.At.Sub(zero).Seconds(), Kind: e.Kind, Node: e.Node, What: e.Text, EventData: e.EventData})
	}
	for _, s := range samples {
		s.TSec = s.At.Sub(zero).Seconds()
		r.writer.WriteNodeSample(s.Node, s.NodeSample)
		for _, d := range s.Devices {
			d.TSec = s.TSec
			r.writer.WriteDeviceSample(s.Node, d)
		}
	}
	r.writer.Flush()
}

// observerTee passes the watcher's samples and events to the observer, and to the recorder of the current
// trial, if there is one.
type observerTee struct {
	observer Observer
	mu       sync.Mutex // guards recorder, and is held during its calls, so that none follows the end of a trial
	recorder *recorder
}

// OnSample implements testbed.Observer.
func (t *observerTee) OnSample(s testbed.Sample) {
	t.observer.OnSample(s)
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.recorder != nil {
		t.recorder.OnSample(s)
	}
}

// OnEvent implements testbed.Observer.
func (t *observerTee) OnEvent(e testbed.Event) {
	t.observer.OnEvent(e)
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.recorder != nil {
		t.recorder.OnEvent(e)
	}
}

// recordTo selects the recorder. A nil recorder records nothing.
func (t *observerTee) recordTo(r *recorder) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.recorder = r
}
