package rig

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"headroom/loadgen/experiment"
	"headroom/loadgen/result"
	"headroom/loadgen/testbed"
	"headroom/node/timer"
	"headroom/workloads/units"
)

// flushTimeout bounds the wait for the loaded records to reach a slow device.
const flushTimeout = 2 * time.Minute

// Session is a cluster that is measured several times on the same records. It starts with the first
// measurement, and the caller must close it.
type Session struct {
	spec           *experiment.Spec
	runningSession *experiment.Session // nil until the first measurement
	queues         *queueWatcher
}

// NewSession returns a session of an experiment with a closed loop. It starts nothing.
func NewSession(spec *experiment.Spec) *Session {
	return &Session{spec: spec, queues: &queueWatcher{lastEmpty: map[string]time.Time{}}}
}

// Measure measures an open loop at a rate, and opens its run folder dir. A rate of zero measures the
// closed loop, which is possible only before the first open loop.
func (s *Session) Measure(ctx context.Context, dir string, rate float64, length time.Duration) (*Run, error) {
	if err := s.start(ctx); err != nil {
		return nil, err
	}
	s.runningSession.Driver.SetPhases(s.spec.Warmup, length, nil)
	if rate > 0 {
		s.runningSession.Driver.SetRate(units.Rate(rate))
	}
	t, err := s.runningSession.NewTrial(dir)
	if err != nil {
		return nil, err
	}

	stopReference := func() result.ReferenceTime { return result.ReferenceTime{} }
	if rate == 0 && s.spec.Hosts == nil { // it would delay an open loop
		stopReference = testbed.TimeReferenceLoad()
	}
	report, err := t.Measure(ctx, nil, nil)
	reference := stopReference()
	if err := errors.Join(err, t.Finish(report), ctx.Err()); err != nil {
		return nil, err
	}

	r, err := openRun(t.Dir, t.Interference())
	if err == nil {
		r.Reference = reference
	}
	return r, err
}

// Close stops the nodes, if they were started.
func (s *Session) Close() {
	if s.runningSession != nil {
		s.runningSession.Close()
	}
}

// start starts the nodes and loads the records, unless the session has done so.
func (s *Session) start(ctx context.Context) error {
	if s.runningSession != nil {
		return nil
	}
	s.runningSession = experiment.NewSession(s.spec, s.queues)
	if err := s.runningSession.Open(ctx); err != nil || s.spec.Storage.Prefix == nil {
		return err
	}
	return s.awaitFlush(ctx)
}

// awaitFlush waits until the records are on the devices. Until then they are read from memory.
func (s *Session) awaitFlush(ctx context.Context) error {
	for loaded := time.Now(); s.queues.countEmptySince(loaded) < s.spec.Nodes; {
		if time.Since(loaded) > flushTimeout {
			return fmt.Errorf("the device did not write the test records within %v", flushTimeout)
		}
		if !timer.Sleep(ctx, 100*time.Millisecond) {
			return ctx.Err()
		}
	}
	return nil
}

// queueWatcher tracks which nodes have no blocks waiting for their devices.
type queueWatcher struct {
	experiment.Quiet
	mu        sync.Mutex
	lastEmpty map[string]time.Time // the time of each node's latest sample, if its queue was empty
}

// OnSample implements experiment.Observer.
func (w *queueWatcher) OnSample(s testbed.Sample) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.lastEmpty, s.Node)
	if s.Up && s.DeviceQueued == 0 {
		w.lastEmpty[s.Node] = s.At
	}
}

func (w *queueWatcher) countEmptySince(t time.Time) (nodes int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, at := range w.lastEmpty {
		if at.After(t) {
			nodes++
		}
	}
	return nodes
}
