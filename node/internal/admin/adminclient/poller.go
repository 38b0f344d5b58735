package adminclient

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"headroom/node/adminconn"
	"headroom/node/internal/admin/health"
	"headroom/node/server"
	"headroom/node/transport"
)

const (
	// pollTimeout limits the poll of one node. A slower node counts as not responding.
	pollTimeout = 600 * time.Millisecond
	// silentNodeRetention is how long a silent node is still polled after the last view that included it.
	silentNodeRetention = time.Hour
)

// Poller collects the status of all nodes of a cluster in rounds, over persistent connections.
// Rounds must not overlap.
type Poller struct {
	dialer   *transport.Dialer
	seedAddr string // address of the node to start from
	nodes    map[string]*polledNode
}

// polledNode is the state of one node. During a round, only that node's goroutine uses it.
type polledNode struct {
	health.Response
	conn             *adminconn.Conn
	lastSeenAsMember time.Time // when any node last reported it as a member
}

// NewPoller returns a Poller that starts with the node at addr. The Poller takes ownership of d.
func NewPoller(d *transport.Dialer, addr string) *Poller {
	return &Poller{dialer: d, seedAddr: addr, nodes: map[string]*polledNode{}}
}

// Poller returns a Poller for the node's cluster.
func (a *Flags) Poller() (*Poller, error) {
	var clock server.Clock
	if err := a.SendCommand(server.AdminClock, &clock); err != nil {
		return nil, err
	}
	creds, err := a.loadCredentials()
	if err != nil {
		return nil, err
	}
	d, err := transport.NewDialer(transport.DialerConfig{Credentials: creds, Insecure: a.Insecure})
	if err != nil {
		return nil, err
	}
	return NewPoller(d, a.Addr), nil
}

// Close ends the connections.
func (p *Poller) Close() error { return p.dialer.Close() }

// PollAll polls all nodes once.
func (p *Poller) PollAll(ctx context.Context) health.PollRound {
	asked := map[string]bool{}
	if len(p.nodes) == 0 {
		first := &polledNode{Response: health.Response{Addr: p.seedAddr}}
		p.pollNode(ctx, first)
		if first.Status == nil {
			return health.PollRound{At: time.Now()}
		}
		first.Node, first.lastSeenAsMember = first.Status.Node, time.Now()
		p.nodes[first.Node] = first
		asked[first.Node] = true
	}
	for { // repeat until the responses name no further members
		var wg sync.WaitGroup
		for name, n := range p.nodes {
			if !asked[name] {
				asked[name] = true
				wg.Go(func() { p.pollNode(ctx, n) })
			}
		}
		wg.Wait()
		p.discoverMembers()
		if len(p.nodes) == len(asked) {
			break
		}
	}
	r := health.PollRound{At: time.Now()}
	maps.DeleteFunc(p.nodes, func(_ string, n *polledNode) bool {
		return n.Status == nil && r.At.Sub(n.lastSeenAsMember) > silentNodeRetention
	})
	for _, name := range slices.Sorted(maps.Keys(p.nodes)) {
		r.Responses = append(r.Responses, p.nodes[name].Response)
	}
	return r
}

// discoverMembers adds the members that the responses name.
func (p *Poller) discoverMembers() {
	now := time.Now()
	for _, n := range slices.Collect(maps.Values(p.nodes)) {
		if n.Status == nil {
			continue
		}
		for _, m := range n.Status.Members {
			x := p.nodes[m.Node]
			if x == nil {
				x = &polledNode{Response: health.Response{Node: m.Node, At: now}}
				p.nodes[m.Node] = x
			}
			x.Addr, x.Rack, x.lastSeenAsMember = m.Addr, m.Rack, now
		}
	}
	p.discoverNonMembers(now)
}

// discoverNonMembers adds the nodes whose heartbeats members have received, but that are not in the
// view. Such nodes fell silent before the first round, have taken themselves out of service, or are behind a
// broken link.
func (p *Poller) discoverNonMembers(now time.Time) {
	for _, n := range slices.Collect(maps.Values(p.nodes)) {
		if n.Vitals == nil {
			continue
		}
		for _, l := range n.Vitals.Links {
			silent := time.Duration(l.SilentS * float64(time.Second))
			cutOff := slices.ContainsFunc(n.Status.LinkFaults, func(f server.StatusLink) bool { return f.From == l.From || f.To == l.From })
			if p.nodes[l.From] == nil && (silent > pollTimeout || l.Withdrawn || cutOff) && silent < silentNodeRetention {
				p.nodes[l.From] = &polledNode{
					Response: health.Response{
						Node: l.From, Addr: l.Addr, Rack: l.Rack, At: now.Add(-silent), AnnouncedShutdown: l.Left,
					},
					lastSeenAsMember: now.Add(-silent),
				}
			}
		}
	}
}

// pollNode fetches the status and the vitals of one node.
func (p *Poller) pollNode(ctx context.Context, n *polledNode) {
	ctx, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	was := n.Status
	n.Status, n.Vitals = nil, nil
	if n.conn == nil {
		l, err := adminconn.Dial(ctx, p.dialer, n.Addr)
		if err != nil {
			return
		}
		n.conn = l
	}
	var s server.Status
	if err := n.conn.Call(ctx, server.AdminStatus, &s); err != nil || n.Node != "" && s.Node != n.Node {
		n.conn.Close(err)
		n.conn = nil
		n.AnnouncedShutdown = n.AnnouncedShutdown || was != nil && was.State == "leaving"
		return
	}
	n.Status, n.At, n.AnnouncedShutdown = &s, time.Now(), false
	var v server.Vitals
	asked := time.Now()
	if err := n.conn.Call(ctx, server.AdminVitals, &v); err != nil || v.UnixNS == 0 {
		return // an older release does not report vitals
	}
	n.Vitals, n.RoundTrip = &v, time.Since(asked)
	n.ClockOffset = time.Unix(0, v.UnixNS).Sub(asked.Add(n.RoundTrip / 2))
	n.Vitals.Version = strings.TrimSpace(v.Version)
}
