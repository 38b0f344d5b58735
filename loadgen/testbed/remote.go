package testbed

import (
	"context"
	"maps"
	"slices"
	"time"

	"headroom/node/health"
	"headroom/node/timer"
)

// RoundPoller polls all nodes of a Headroom cluster, as a *poll.Poller does.
type RoundPoller interface {
	PollAll(context.Context) health.PollRound
}

// WatchRemote polls the nodes of an external cluster once a second. CPU and memory use come from the nodes' status.
// If linkSpeed is not zero, it overrides the speed that the nodes report for their interfaces, in bits per second.
// The caller must Close the watcher, and may use the poller only after that.
func WatchRemote(poller RoundPoller, linkSpeed int64, o Observer) *Watcher {
	ctx, cancel := context.WithCancel(context.Background())
	w := &Watcher{cluster: &Cluster{}, linkSpeed: linkSpeed, observer: o, cancel: cancel, nodeStates: map[string]*nodeState{}}
	w.wg.Go(func() {
		for began := time.Now(); ctx.Err() == nil; began = time.Now() {
			if round := poller.PollAll(ctx); ctx.Err() == nil {
				w.recordRound(began, round)
			}
			timer.Sleep(ctx, slowPollInterval-time.Since(began))
		}
	})
	return w
}

// recordRound records a round that began at the given time. A node has no samples before its first response.
func (w *Watcher) recordRound(began time.Time, round health.PollRound) {
	for _, r := range round.Responses {
		w.mu.Lock()
		if r.Status != nil && w.nodeStates[r.Node] == nil {
			w.nodeStates[r.Node] = &nodeState{}
		}
		hasResponded := w.nodeStates[r.Node] != nil
		w.mu.Unlock()

		if r.Status != nil {
			w.recordPoll(&node{name: r.Node}, r.At, &Status{Status: *r.Status, JSON: r.StatusJSON}, minUseInterval)
		} else if hasResponded {
			w.recordPoll(&node{name: r.Node}, began, nil, minUseInterval)
		}
	}
}

// Statuses returns the last status of each node that has responded, in the order of their names.
func (w *Watcher) Statuses() (list []*Status) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(w.nodeStates)) {
		if s := w.nodeStates[name].lastStatus; s != nil {
			list = append(list, s)
		}
	}
	return list
}

// setReportedUse fills in the CPU and memory of a remote node from its status. The node's
// own uptime is the clock, so the delay of a response does not distort the rate.
func (s *Sample) setReportedUse(before, now *Status) {
	p := &now.Process
	s.CPUSec = p.CPUS
	if p.RSSBytes > 0 {
		s.RSSBytes = p.RSSBytes
	}
	if before == nil || p.CPUS == 0 || before.Process.PID != p.PID || p.UptimeS <= before.Process.UptimeS || p.CPUS < before.Process.CPUS {
		return
	}
	s.CPUPct = 100 * (p.CPUS - before.Process.CPUS) / (p.UptimeS - before.Process.UptimeS)
	if cores := min(p.Cores, float64(p.GOMAXPROCS)); cores > 0 {
		s.CPUBusyPct = new(s.CPUPct / cores)
	}
}
