package rig

import (
	"sync"

	"headroom/loadgen/experiment"
	"headroom/loadgen/testbed"
)

// LatestSamples keeps the watcher's latest sample of each node. It is an experiment.Observer.
type LatestSamples struct {
	experiment.Quiet
	mu    sync.Mutex // guards nodes
	nodes map[string]testbed.Sample
}

func newLatestSamples() *LatestSamples { return &LatestSamples{nodes: map[string]testbed.Sample{}} }

// OnSample implements testbed.Observer.
func (l *LatestSamples) OnSample(s testbed.Sample) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.nodes[s.Node] = s
}

// Node returns the latest sample of the named node, and whether there is one.
func (l *LatestSamples) Node(name string) (testbed.Sample, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	s, ok := l.nodes[name]
	return s, ok
}
