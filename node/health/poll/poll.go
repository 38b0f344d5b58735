// Package poll collects the status of all nodes of a cluster, for package health to diagnose. It is the one reader
// behind the node's diagnose and console, and the planner's observe and drift, and the load generator.
//
// A node that does not respond stays in the round, so that a dead node is never mistaken for a smaller cluster.
//
// Start reading at Poller.PollAll.
package poll

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"headroom/node/adminconn"
	"headroom/node/health"
	"headroom/node/status"
	"headroom/node/timer"
	"headroom/node/transport"
	"headroom/node/wire"
)

const (
	// pollTimeout is the default limit on each request. It is also the silence after which nodes declare a peer dead.
	pollTimeout = 600 * time.Millisecond
	// silentNodeRetention is how long a silent node is still polled after the last view that included it.
	silentNodeRetention = time.Hour
)

// Poller collects the status of all nodes of a cluster in rounds, over persistent connections.
// Rounds must not overlap.
type Poller struct {
	dialer      *transport.Dialer
	seeds       []string // the addresses of the nodes to start from, in the order of preference
	skipsVitals bool
	timeout     time.Duration // limit on each request; a slower node counts as not responding
	nodes       map[string]*polledNode
	seedErr     error // why the last of the seeds did not respond
}

// polledNode is the state of one node. During a round, only that node's goroutine uses it.
type polledNode struct {
	health.Response
	conn             *adminconn.Conn
	lastSeenAsMember time.Time // when any node last reported it as a member
	isSeed           bool      // it is the node to start from
}

// New returns a Poller that starts with the node at addr, and waits up to timeout for each response. Zero means
// the nodes' own failure timeout. The Poller takes ownership of d.
func New(d *transport.Dialer, addr string, timeout time.Duration) *Poller {
	return &Poller{dialer: d, seeds: []string{addr}, timeout: cmp.Or(timeout, pollTimeout), nodes: map[string]*polledNode{}}
}

// NewForStatus is like New, but starts with the first seed that responds, and leaves the vitals of the nodes empty.
// There must be at least one seed.
func NewForStatus(d *transport.Dialer, seeds []string, timeout time.Duration) *Poller {
	p := New(d, "", timeout)
	p.seeds, p.skipsVitals = seeds, true
	return p
}

// Close ends the connections.
func (p *Poller) Close() error { return p.dialer.Close() }

// PollAll polls all nodes once.
func (p *Poller) PollAll(ctx context.Context) health.PollRound {
	polled := map[string]bool{}
	if len(p.nodes) == 0 {
		var first *polledNode
		for _, addr := range p.seeds {
			first = &polledNode{Response: health.Response{Addr: addr}, isSeed: true}
			if p.seedErr = p.pollNode(ctx, first, p.timeout); p.seedErr == nil || first.TooOld != nil {
				break
			}
		}
		if p.seedErr != nil {
			return health.PollRound{At: time.Now()}
		}
		first.Node, first.lastSeenAsMember = first.Status.Node, time.Now()
		p.nodes[first.Node] = first
		polled[first.Node] = true
	}
	for { // repeat until the responses name no further members
		var due []*polledNode
		for name, n := range p.nodes {
			if !polled[name] {
				polled[name] = true
				due = append(due, n)
			}
		}

		p.pollNodes(ctx, due)
		p.discoverMembers()
		if len(p.nodes) == len(polled) {
			break
		}
		p.awaitSilence(ctx, polled)
	}

	r := health.PollRound{At: time.Now()}
	maps.DeleteFunc(p.nodes, func(_ string, n *polledNode) bool {
		isForgotten := n.Status == nil && r.At.Sub(n.lastSeenAsMember) > silentNodeRetention
		return isForgotten || p.isRemoved(n)
	})
	for _, name := range slices.Sorted(maps.Keys(p.nodes)) {
		resp := p.nodes[name].Response
		resp.AnnouncedShutdown = resp.AnnouncedShutdown || (resp.Status == nil && p.isReportedStopped(name))
		r.Responses = append(r.Responses, resp)
	}
	return r
}

// pollNodes polls the nodes concurrently.
func (p *Poller) pollNodes(ctx context.Context, nodes []*polledNode) {
	// A timeout depends on the responses of other nodes, so all are chosen before any response changes.
	timeouts := map[*polledNode]time.Duration{}
	for _, n := range nodes {
		timeouts[n] = p.timeoutFor(n)
	}

	var wg sync.WaitGroup
	for n, timeout := range timeouts {
		wg.Go(func() { _ = p.pollNode(ctx, n, timeout) }) // the round shows the node as silent
	}
	wg.Wait()
}

// awaitSilence shortens the wait for a node that has not been polled yet and may have just died. A closed port takes
// a node out of the view before its heartbeats are overdue, so timeoutFor would grant it the whole timeout.
// awaitSilence therefore sleeps until the heartbeats are overdue, and polls the responding nodes again.
func (p *Poller) awaitSilence(ctx context.Context, polled map[string]bool) {
	if p.timeout <= 2*pollTimeout {
		return // the pause would save no time
	}

	responding := slices.DeleteFunc(slices.Collect(maps.Values(p.nodes)), func(n *polledNode) bool { return n.Status == nil })
	for name, n := range p.nodes {
		reportsAbsence := func(other *polledNode) bool { return other.Status.MemberState(name) == status.MemberAbsent }
		mayHaveDied := !polled[name] && slices.ContainsFunc(responding, reportsAbsence) && p.timeoutFor(n) == p.timeout
		if mayHaveDied && timer.Sleep(ctx, pollTimeout) {
			p.pollNodes(ctx, responding)
			return
		}
	}
}

// SeedError returns the reason why a round is empty: the node to start from has never responded.
func (p *Poller) SeedError() error { return p.seedErr }

// PollOne returns the current status of one node of the last round.
func (p *Poller) PollOne(ctx context.Context, node string) (*status.Status, error) {
	n := p.nodes[node]
	err := p.pollNode(ctx, n, p.timeout)
	return n.Status, err
}

// timeoutFor returns the limit on a request to n. A dead node must not delay every round by the whole timeout. If
// the other nodes get no heartbeats from n, the limit is therefore derived from the round-trip time to those nodes.
func (p *Poller) timeoutFor(n *polledNode) time.Duration {
	const roundTrips = 8 // twice as many as a connection and a request take
	isSilent := func(l status.VitalsLink) bool {
		return l.From == n.Node && (l.Left || l.SilentS > pollTimeout.Seconds())
	}

	var limit time.Duration // stays zero unless another node confirms that n is gone
	for _, other := range p.nodes {
		if other.Vitals == nil {
			continue
		}

		hasHeard := other == n || slices.ContainsFunc(other.Vitals.Links, func(l status.VitalsLink) bool { return l.From == n.Node })
		switch state := other.Status.MemberState(n.Node); {
		case state == status.MemberRemoved, !hasHeard && state == status.MemberAbsent: // the other node confirms that n is gone
		case !hasHeard:
			continue // the other node started after n fell silent, so it knows nothing about n
		case !slices.ContainsFunc(NonMembers(other.Status, other.Vitals), isSilent):
			return p.timeout // to the other node, n is a member or still sends heartbeats
		}
		limit = max(limit, pollTimeout+roundTrips*other.RoundTrip)
	}
	return min(cmp.Or(limit, p.timeout), p.timeout)
}

// NonMembers returns the nodes outside a node's view whose heartbeats it has received within silentNodeRetention. It omits
// removed nodes.
func NonMembers(s *status.Status, v *status.Vitals) []status.VitalsLink {
	return slices.DeleteFunc(slices.Clone(v.Links), func(l status.VitalsLink) bool {
		isMember := slices.ContainsFunc(s.Members, func(m status.Member) bool { return m.Node == l.From })
		return isMember || s.MemberState(l.From) == status.MemberRemoved || l.SilentS >= silentNodeRetention.Seconds()
	})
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
			x.Addr, x.Rack = m.Addr, m.Rack
			x.lastSeenAsMember = now
		}
	}
	p.discoverNonMembers(now)
	p.discoverAbsentMembers(now)
}

// discoverAbsentMembers adds the nodes that belong to the cluster, however long they have been absent.
func (p *Poller) discoverAbsentMembers(now time.Time) {
	for _, n := range slices.Collect(maps.Values(p.nodes)) {
		if n.Status == nil {
			continue
		}
		for _, r := range n.Status.MemberRecords {
			if r.State != status.MemberAbsent {
				continue
			}
			if p.nodes[r.Node] == nil {
				left := now.Add(-time.Duration(r.AbsentS * float64(time.Second)))
				p.nodes[r.Node] = &polledNode{Response: health.Response{Node: r.Node, Addr: r.Addr, At: left, AnnouncedShutdown: r.Stopped}}
			}
			p.nodes[r.Node].lastSeenAsMember = now
		}
	}
}

// isRemoved reports whether n has been removed from the cluster. The node to start from stays in the round while it responds.
func (p *Poller) isRemoved(n *polledNode) bool {
	if n.Status != nil {
		return n.Status.State == status.MemberRemoved && !n.isSeed
	}
	for _, other := range p.nodes {
		if other.Status != nil && other.Status.MemberState(n.Node) == status.MemberRemoved {
			return true
		}
	}
	return false
}

// isReportedStopped reports whether a responding node knows that the named one has shut down cleanly. A shutdown
// often takes less than the time between two rounds, so the Poller itself may not have seen it.
func (p *Poller) isReportedStopped(name string) bool {
	isStopped := func(r status.MemberRecord) bool { return r.Node == name && r.Stopped }
	hasLeft := func(l status.VitalsLink) bool { return l.From == name && l.Left } // before the view has changed
	for _, n := range p.nodes {
		if n.Status != nil && (slices.ContainsFunc(n.Status.MemberRecords, isStopped) || slices.ContainsFunc(n.Vitals.Links, hasLeft)) {
			return true
		}
	}
	return false
}

// discoverNonMembers adds the nodes whose heartbeats members have received, but that are not in the
// view. Such nodes fell silent before the first round, have taken themselves out of service, or are behind a
// broken link.
func (p *Poller) discoverNonMembers(now time.Time) {
	for _, n := range slices.Collect(maps.Values(p.nodes)) {
		if n.Vitals == nil {
			continue
		}
		for _, l := range NonMembers(n.Status, n.Vitals) {
			silent := time.Duration(l.SilentS * float64(time.Second))
			cutOff := slices.ContainsFunc(n.Status.LinkFaults, func(f status.LinkFault) bool { return f.From == l.From || f.To == l.From })
			if p.nodes[l.From] == nil && (silent > pollTimeout || l.Withdrawn || cutOff) {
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
func (p *Poller) pollNode(ctx context.Context, n *polledNode, timeout time.Duration) error {
	call := func(request string, response any) (err error) {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		if n.conn == nil {
			if n.conn, err = adminconn.DialUntilDone(ctx, p.dialer, n.Addr); err != nil {
				return err
			}
		}
		return n.conn.Call(ctx, request, response)
	}

	var text json.RawMessage
	var s *status.Status
	var v status.Vitals
	err := call(status.Command, &text)
	if err == nil {
		s, err = status.Parse(text)
	}
	n.TooOld = nil
	if errors.Is(err, wire.ErrTooOld) {
		n.TooOld = err
	}

	vitalsSentAt := time.Now()
	if err == nil && !p.skipsVitals {
		err = call(status.VitalsCommand, &v)
	}

	wasLeaving := n.Status != nil && n.Status.State == "leaving"
	if err == nil && n.Node != "" && s.Node != n.Node {
		err = fmt.Errorf("%s responds at the address of %s", s.Node, n.Node)
	}
	n.Status, n.Vitals = nil, nil
	if err != nil {
		if n.conn != nil {
			n.conn.Close(err)
			n.conn = nil
		}
		n.AnnouncedShutdown = n.AnnouncedShutdown || wasLeaving
		return err
	}

	n.Status, n.StatusJSON, n.At = s, text, vitalsSentAt
	n.AnnouncedShutdown = false
	n.Vitals, n.RoundTrip = &v, time.Since(vitalsSentAt)

	// The node is assumed to have read its clock halfway through the round trip.
	n.ClockOffset = time.Unix(0, v.UnixNS).Sub(vitalsSentAt.Add(n.RoundTrip / 2))
	return nil
}
