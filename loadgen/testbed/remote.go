package testbed

import (
	"context"
	"encoding/json"
	"fmt"
	"time"
)

// maxRemoteNodes limits the number of nodes that are polled in a remote cluster.
const maxRemoteNodes = 256

// StatusFetcher requests the headroom-status/1 document of the node at an address.
type StatusFetcher interface {
	FetchStatus(ctx context.Context, addr string) ([]byte, error)
}

// WatchRemote polls each node of an external cluster once a second: the seeds, and the members
// that they report. CPU and memory use come from the nodes' status. If linkSpeed is not zero, it
// overrides the speed that the nodes report for their interfaces, in bits per second. The caller
// must Close the watcher.
func WatchRemote(asker StatusFetcher, seeds []string, linkSpeed int64, o Observer) *Watcher {
	ctx, cancel := context.WithCancel(context.Background())
	w := &Watcher{cluster: &Cluster{}, linkSpeed: linkSpeed, observer: o, cancel: cancel, nodeStates: map[string]*nodeState{}}
	r := &remoteWatch{watcher: w, client: asker, polledAddrs: map[string]bool{}}
	w.wg.Go(func() { r.run(ctx, seeds) })
	return w
}

// remoteWatch discovers and polls the nodes of an external cluster. Only run's goroutine uses polledAddrs.
type remoteWatch struct {
	watcher     *Watcher
	client      StatusFetcher
	polledAddrs map[string]bool // addresses that are polled
	discovered  chan string
}

// run starts a poller for each seed and for each member that the pollers discover.
func (r *remoteWatch) run(ctx context.Context, seeds []string) {
	r.discovered = make(chan string, maxRemoteNodes)
	for _, s := range seeds {
		r.startPolling(ctx, s)
	}
	for {
		select {
		case <-ctx.Done():
			return
		case addr := <-r.discovered:
			r.startPolling(ctx, addr)
		}
	}
}

func (r *remoteWatch) startPolling(ctx context.Context, addr string) {
	if !r.polledAddrs[addr] && len(r.polledAddrs) < maxRemoteNodes {
		r.polledAddrs[addr] = true
		r.watcher.wg.Go(func() { r.poll(ctx, addr) })
	}
}

// poll requests one node's status once a second. It reports no samples before the first response,
// which has the node's name. It returns if that node is already polled at another address, which
// happens when a seed is an alias.
func (r *remoteWatch) poll(ctx context.Context, addr string) {
	tick := time.NewTicker(slowPollInterval)
	defer tick.Stop()

	var n *node
	for {
		polledAt := time.Now()
		s, err := r.status(ctx, addr)
		if ctx.Err() != nil {
			return
		}

		if err == nil && n == nil {
			if n = r.watcher.claimName(s.Node); n == nil {
				return
			}
		}
		if n != nil {
			r.watcher.recordPoll(n, polledAt, s, minUseInterval)
		}
		if s != nil {
			r.reportMembers(s)
		}

		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// reportMembers sends the addresses of the members in s to run, without blocking.
func (r *remoteWatch) reportMembers(s *Status) {
	for _, m := range s.Members {
		select {
		case r.discovered <- m.Addr:
		default: // the queue is full; the next poll reports the member again
		}
	}
}

func (r *remoteWatch) status(ctx context.Context, addr string) (*Status, error) {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	text, err := r.client.FetchStatus(ctx, addr)
	if err != nil {
		return nil, err
	}
	return parseStatus(text)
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

// parseStatus parses a headroom-status/1 document.
func parseStatus(text []byte) (*Status, error) {
	var s Status
	if err := json.Unmarshal(text, &s); err != nil {
		return nil, fmt.Errorf("status: %w", err)
	}
	if s.Format != "headroom-status/1" {
		return nil, fmt.Errorf("status: format %q, this program reads headroom-status/1", s.Format)
	}
	s.raw = text
	return &s, nil
}

// RawStatuses returns the last status document of each node that has responded, by name.
func (w *Watcher) RawStatuses() map[string][]byte {
	w.mu.Lock()
	defer w.mu.Unlock()
	out := map[string][]byte{}
	for name, l := range w.nodeStates {
		if l.rawStatus != nil {
			out[name] = l.rawStatus
		}
	}
	return out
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
