package testbed

import (
	"context"
	"maps"
	"slices"
	"time"

	"headroom/node/status"
	"headroom/node/timer"
)

// maxRemoteNodes limits the number of nodes that are polled in a remote cluster.
const maxRemoteNodes = 256

// StatusFetcher requests the status of the node at an address, and its JSON document.
type StatusFetcher interface {
	FetchStatus(ctx context.Context, addr string) (*status.Status, []byte, error)
}

// WatchRemote polls each node of an external cluster once a second: the seeds, and the members
// that they report. CPU and memory use come from the nodes' status. If linkSpeed is not zero, it
// overrides the speed that the nodes report for their interfaces, in bits per second. The caller
// must Close the watcher.
func WatchRemote(client StatusFetcher, seeds []string, linkSpeed int64, o Observer) *Watcher {
	ctx, cancel := context.WithCancel(context.Background())
	w := &Watcher{cluster: &Cluster{}, linkSpeed: linkSpeed, observer: o, cancel: cancel, nodeStates: map[string]*nodeState{}}
	r := &remoteWatch{Watcher: w, client: client, polledAddrs: map[string]bool{}}
	for _, addr := range seeds {
		r.startPolling(ctx, addr)
	}
	return w
}

// remoteWatch discovers and polls the nodes of an external cluster.
type remoteWatch struct {
	*Watcher
	client      StatusFetcher
	polledAddrs map[string]bool // guarded by Watcher.mu
}

func (r *remoteWatch) startPolling(ctx context.Context, addr string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.polledAddrs[addr] && len(r.polledAddrs) < maxRemoteNodes {
		r.polledAddrs[addr] = true
		r.wg.Go(func() { r.pollAddr(ctx, addr) })
	}
}

// pollAddr requests one node's status once a second. It reports no samples before the first response,
// which has the node's name. It returns if that node is already polled at another address, which
// happens when a seed is an alias.
func (r *remoteWatch) pollAddr(ctx context.Context, addr string) {
	var n *node
	for polledAt := time.Now(); ctx.Err() == nil; polledAt = time.Now() {
		s := r.fetchStatus(ctx, addr)
		if s != nil && n == nil {
			if n = r.claimName(s.Node); n == nil {
				return
			}
		}
		if n != nil && ctx.Err() == nil {
			r.recordPoll(n, polledAt, s, minUseInterval)
		}
		timer.Sleep(ctx, slowPollInterval-time.Since(polledAt))
	}
}

// fetchStatus returns nil if the node does not respond. It starts polling the members that are new.
func (r *remoteWatch) fetchStatus(ctx context.Context, addr string) *Status {
	request, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	s, text, err := r.client.FetchStatus(request, addr)
	if err != nil {
		return nil
	}
	for _, m := range s.Members {
		r.startPolling(ctx, m.Addr)
	}
	return &Status{Status: *s, JSON: text}
}

// claimName reserves a node's name for one poller. It returns nil if another poller has the name.
func (w *Watcher) claimName(name string) *node {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.nodeStates[name] != nil {
		return nil
	}
	w.nodeStates[name] = &nodeState{}
	return &node{name: name}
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
