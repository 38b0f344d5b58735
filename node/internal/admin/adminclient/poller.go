package adminclient

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"headroom/node/internal/admin/health"
	"headroom/node/server"
	"headroom/node/transport"
)

const (
	// pollTimeout bounds a round: a node that takes longer does not answer.
	pollTimeout = 600 * time.Millisecond
	// remembered is how long a node is asked that nobody counts as a member.
	remembered = time.Hour
)

// Poller asks all nodes of a cluster how they are, round after round, over
// connections that it keeps. Rounds must not overlap.
type Poller struct {
	dialer *transport.Dialer
	first  string // address of the node to start from
	nodes  map[string]*polled
}

// polled is one node. Its own goroutine of a round uses it.
type polled struct {
	health.Look
	line   *line
	member time.Time // when somebody last counted it as a member
}

// NewPoller makes a Poller that begins with the node at addr. It closes the dialer.
func NewPoller(d *transport.Dialer, addr string) *Poller {
	return &Poller{dialer: d, first: addr, nodes: map[string]*polled{}}
}

// Poller makes a Poller of the node's cluster.
func (a *Flags) Poller() (*Poller, error) {
	var clock server.Clock
	if err := a.Ask(server.AdminClock, &clock); err != nil {
		return nil, err
	}
	creds, err := a.load()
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

// Round asks all nodes once.
func (p *Poller) Round(ctx context.Context) health.Round {
	asked := map[string]bool{}
	if len(p.nodes) == 0 {
		first := &polled{Look: health.Look{Addr: p.first}}
		p.ask(ctx, first)
		if first.Status == nil {
			return health.Round{At: time.Now()}
		}
		first.Node, first.member = first.Status.Node, time.Now()
		p.nodes[first.Node], asked[first.Node] = first, true
	}
	for { // until no answer names another member
		var wg sync.WaitGroup
		for name, n := range p.nodes {
			if !asked[name] {
				asked[name] = true
				wg.Go(func() { p.ask(ctx, n) })
			}
		}
		wg.Wait()
		if p.learn(); len(p.nodes) == len(asked) {
			break
		}
	}
	r := health.Round{At: time.Now()}
	maps.DeleteFunc(p.nodes, func(_ string, n *polled) bool { return n.Status == nil && r.At.Sub(n.member) > remembered })
	for _, name := range slices.Sorted(maps.Keys(p.nodes)) {
		r.Looks = append(r.Looks, p.nodes[name].Look)
	}
	return r
}

// learn takes in the members that the answers name.
func (p *Poller) learn() {
	now := time.Now()
	for _, n := range slices.Collect(maps.Values(p.nodes)) {
		if n.Status == nil {
			continue
		}
		for _, m := range n.Status.Members {
			x := p.nodes[m.Node]
			if x == nil {
				x = &polled{Look: health.Look{Node: m.Node, At: now}}
				p.nodes[m.Node] = x
			}
			x.Addr, x.Rack, x.member = m.Addr, m.Rack, now
		}
	}
	p.learnGone(now)
}

// learnGone adds nodes that are no members, but that members have heard: those that fell silent
// before the first round, those that keep out of service, and those behind a broken link.
func (p *Poller) learnGone(now time.Time) {
	for _, n := range slices.Collect(maps.Values(p.nodes)) {
		if n.Vitals == nil {
			continue
		}
		for _, l := range n.Vitals.Links {
			silent := time.Duration(l.SilentS * float64(time.Second))
			cutOff := slices.ContainsFunc(n.Status.LinkFaults, func(f server.StatusLink) bool { return f.From == l.From || f.To == l.From })
			if p.nodes[l.From] == nil && (silent > pollTimeout || l.Withdrawn || cutOff) && silent < remembered {
				p.nodes[l.From] = &polled{Look: health.Look{Node: l.From, Addr: l.Addr, Rack: l.Rack, At: now.Add(-silent), Left: l.Left}, member: now.Add(-silent)}
			}
		}
	}
}

// ask asks one node for its status and vitals.
func (p *Poller) ask(ctx context.Context, n *polled) {
	ctx, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	was := n.Status
	n.Status, n.Vitals = nil, nil
	if n.line == nil {
		l, err := dial(ctx, p.dialer, n.Addr)
		if err != nil {
			return
		}
		n.line = l
	}
	var s server.Status
	if err := n.line.ask(ctx, server.AdminStatus, &s); err != nil || n.Node != "" && s.Node != n.Node {
		n.line.conn.Close(err)
		n.line = nil
		n.Left = n.Left || was != nil && was.State == "leaving"
		return
	}
	n.Status, n.At, n.Left = &s, time.Now(), false
	var v server.Vitals
	asked := time.Now()
	if err := n.line.ask(ctx, server.AdminVitals, &v); err != nil || v.UnixNS == 0 {
		return // an older release
	}
	n.Vitals, n.Trip = &v, time.Since(asked)
	n.Ahead = time.Unix(0, v.UnixNS).Sub(asked.Add(n.Trip / 2))
	n.Vitals.Version = strings.TrimSpace(v.Version)
}
