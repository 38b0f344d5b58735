package sim

import (
	"errors"
	"maps"
	"math"
	"slices"
	"time"

	"headroom/node/client/route"
	"headroom/node/cluster"
	"headroom/node/internal/member"
	"headroom/node/internal/member/framing"
	"headroom/node/wire"
)

// clientLink is a client's connection to one process. It also implements the framing.Conn on which the process
// replies. Frames arrive in order in each direction, and are delayed while the network is cut. Once the link is
// dead, no frame reaches the client, but frames in flight still reach the node.
type clientLink struct {
	replyAdapter
	c    *Client
	to   *Node
	inc  cluster.Incarnation
	dead bool // the client has closed the link, or has noticed that it is broken
	// closedByNode means that the node reads no more frames. The client learns that later, and may still send some.
	closedByNode bool

	dialedAt cluster.Instant
	onLost   func() // called within maxLinkLossDetectionDelay after the link dies
	toNode   pipe
	toClient pipe

	namespaceNumbers []uint8                // the node's number for each namespace of the client's map
	voters           map[uint8]*wire.Voters // the voters of each namespace, keyed by the node's namespace number
	session          member.Session         // the node's state of the connection
	readInterrupted  bool                   // a read is interrupted, and later frames wait; see coroutines.go
	blockedFrames    []func()
	unreadFrames     int      // the frames that have arrived at the node, and wait for its CPU
	key              *testKey // the key of the single-record request that the node is handling

	nextID    uint64
	calls     map[uint64]*call
	callOrder []uint64 // the IDs of calls, ascending; removeCallsIf removes those that have finished
	window    route.Window[*call]
}

// sweepInterval is the interval at which a client sweeps its held calls, as in package client.
const sweepInterval = 5 * time.Millisecond

// maxLinkLossDetectionDelay is the longest time that a client takes to react to the loss of a link.
const maxLinkLossDetectionDelay = 5 * time.Millisecond

// pipe is one direction of a link.
type pipe struct {
	deliverFunc   func() // calls deliverDue for this pipe; allocated once
	queue         []delivery
	lastArrivalAt cluster.Instant
}

// delivery is a frame in flight: its arrival time and the function that handles it.
type delivery struct {
	at cluster.Instant
	fn func()
}

// dial starts a link to the process that runs on node n now.
func dial(c *Client, n *Node) *clientLink {
	l := &clientLink{
		c:        c,
		to:       n,
		inc:      n.Inc,
		dialedAt: c.d.World.now,
		calls:    map[uint64]*call{},
		voters:   map[uint8]*wire.Voters{},
		session:  member.Session{Class: framing.Client},
	}
	l.replyAdapter = l.reply
	l.toNode.deliverFunc, l.toClient.deliverFunc = func() { l.deliverDue(&l.toNode) }, func() { l.deliverDue(&l.toClient) }
	hello := wire.Hello{Protocol: wire.ProtocolV1}
	h := wire.HelloHeader()
	if !c.ReadZone.IsZero() {
		h.Flags = wire.FlagReplica
	}
	l.send(&l.toNode, func() { l.receive(nil, h, hello.Append(nil)) })
	return l
}

// alive reports whether the process at the other end runs.
func (l *clientLink) alive() bool { return l.to.Up && l.to.Inc == l.inc }

// endpoints returns the sender and the receiver of a pipe.
func (l *clientLink) endpoints(p *pipe) (from, to cluster.NodeID) {
	if p == &l.toNode {
		return l.c.ID, l.to.ID
	}
	return l.to.ID, l.c.ID
}

// send queues fn to run at the receiving end of the pipe after a random network delay.
func (l *clientLink) send(p *pipe, fn func()) {
	w := l.c.d.World
	cfg := &w.Net.cfg

	// The jitter is exponentially distributed, with the mean cfg.Jitter.
	d := cfg.Latency + time.Duration(-math.Log(1-l.c.rand.Float64())*float64(cfg.Jitter))
	if cfg.Spike > 0 && l.c.rand.Float64() < cfg.Spike {
		d += time.Duration(l.c.rand.Int64N(int64(cfg.SpikeMax)))
	}
	d += l.slowLinkDelay(p)
	p.lastArrivalAt = max(p.lastArrivalAt, w.now.Add(d))
	p.queue = append(p.queue, delivery{p.lastArrivalAt, fn})
	w.scheduleAt(p.lastArrivalAt, p.deliverFunc)
}

// slowLinkDelay returns the delay that the node's SlowLink adds to a frame of the pipe. All frames count as one record.
func (l *clientLink) slowLinkDelay(p *pipe) time.Duration {
	var from, to *Node
	if p == &l.toNode {
		to = l.to
	} else {
		from = l.to
	}
	delay, _ := l.c.d.World.Net.crossSlowLinks(from, to, packet{bytes: typicalRecordBytes, isFrame: true})
	return delay
}

// deliverDue delivers the frames of p whose arrival time has passed, unless the network is cut.
func (l *clientLink) deliverDue(p *pipe) {
	w := l.c.d.World
	if len(p.queue) == 0 || p.queue[0].at > w.now {
		return
	}
	if w.Net.IsCut(l.endpoints(p)) {
		w.After(retransmitDelay, p.deliverFunc)
		return
	}

	for len(p.queue) > 0 && p.queue[0].at <= w.now {
		fn := p.queue[0].fn
		p.queue = p.queue[1:]

		switch {
		case p == &l.toClient:
			if !l.dead {
				fn()
			}
		case l.alive():
			l.unreadFrames++
			l.to.deliver(l, func() {
				l.unreadFrames--
				if l.to.Inc == l.inc { // the node may restart before a delayed delivery
					fn()
					l.reportIfDrained()
					l.to.scheduleTick()
				}
			})
		case l.to.Up && !l.dead: // the node has restarted, and its new process resets the unknown connection
			w.After(time.Millisecond, l.disconnect)
		}
	}
}

// admit sends, holds or refuses a call, as the window decides.
func (l *clientLink) admit(x *call) {
	now := l.c.d.World.now
	switch l.window.Admit(now, x.Deadline, len(l.calls)) {
	case route.Resend:
		l.sendCall(x)
	case route.Park:
		x.link = nil
		l.window.Hold(now, x, x.Deadline)
		l.scheduleSweep()
	default:
		l.c.failUnsent(x, wire.StatusBusy)
	}
}

// scheduleSweep keeps sweeping the client's windows while that of l needs it.
func (l *clientLink) scheduleSweep() {
	if c := l.c; !c.sweepScheduled && l.window.NeedsSweep(c.d.World.now) {
		c.sweepScheduled = true
		c.d.World.After(sweepInterval, c.sweepWindows)
	}
}

func (c *Client) sweepWindows() {
	now := c.d.World.now
	var links []*clientLink
	backlog := route.Backlog{Calls: len(c.awaitingRetry)}
	for _, id := range slices.Sorted(maps.Keys(c.nodes)) {
		if l := c.nodes[id].link; l != nil {
			links = append(links, l)
			l.window.AddTo(&backlog, now, len(l.calls))
		}
	}

	c.sweepScheduled = false
	for _, l := range links {
		l.sendHeldCalls()
		for _, x := range l.window.Sweep(now, backlog, nil) {
			c.failUnsent(x, wire.StatusBusy)
		}
		l.sendHeldCalls()
		l.scheduleSweep()
	}
}

func (l *clientLink) sendHeldCalls() {
	for {
		x, ok := l.window.Next(l.c.d.World.now, len(l.calls))
		if !ok {
			return
		}
		if !x.ended {
			l.sendCall(x)
		}
	}
}

func (l *clientLink) rerouteHeldCalls(match func(*call) bool) {
	for _, x := range l.window.TakeIf(match, nil) {
		l.c.resend(x)
	}
}

// sendCall registers a call on the link, sends its frame, and counts the attempt if it is a write.
func (l *clientLink) sendCall(x *call) {
	if x.write != nil {
		x.write.sendCount++
	}
	payload := l.c.encode(x)
	payload[0] = l.namespaceNumbers[l.c.namespaceIndex(int(payload[0]))] // from an index in DataConfig.Namespaces
	l.nextID++
	id := l.nextID
	l.calls[id] = x
	l.callOrder = append(l.callOrder, id)
	x.link, x.id, x.sentAt = l, id, l.c.d.World.now
	h := wire.Header{Kind: x.kind, ID: id, Flags: x.Flags()}
	if x.kind == wire.KindScan {
		h.Flags |= wire.FlagUnreadable
	} else {
		h.Flags |= l.window.Flags(x.sentAt, &x.Op)
	}
	x.clientConfirms = l.c.chooseClientConfirmation(x)
	if x.clientConfirms {
		h.Flags |= wire.FlagUnconfirmed
	}
	// A frame in flight arrives even if the client closes the link in the meantime.
	l.send(&l.toNode, func() { l.receive(x.key, h, payload) })
}

// receive passes a frame to the node. k is the key of a single-record request.
func (l *clientLink) receive(k *testKey, h wire.Header, payload []byte) {
	p := l.to.proc
	take := func() {
		l.key = k
		p.core.Receive(l, &l.session, h, payload)
	}
	isRead := h.Kind == wire.KindGet || h.Kind == wire.KindGetHeader || h.Kind == wire.KindBatchGet
	switch {
	case !l.alive() || l.closedByNode:
	case l.readInterrupted:
		l.blockedFrames = append(l.blockedFrames, func() { l.receive(k, h, payload) })
	case isRead && p.d.rand.Float64() < p.d.cfg.InterruptedReads:
		l.readInterrupted = true
		p.runInterruptible(l, take, l.resumeBlockedFrames)
	default:
		take()
	}
	p.scheduleSweep(true)
}

// resumeBlockedFrames handles the frames that arrived during an interrupted read.
func (l *clientLink) resumeBlockedFrames() {
	l.readInterrupted = false
	for len(l.blockedFrames) > 0 && !l.readInterrupted {
		f := l.blockedFrames[0]
		l.blockedFrames = l.blockedFrames[1:]
		f()
	}
	l.reportIfDrained()
}

// reportIfDrained notifies the node if it has handled all frames that have arrived.
func (l *clientLink) reportIfDrained() {
	if l.unreadFrames == 0 && !l.readInterrupted {
		l.to.proc.core.HandleInputDrained(&l.session)
	}
}

// ReplyBuffered implements framing.Conn. The node calls it to reply from its own replica, so it asserts that the
// replica is not stale.
func (l *clientLink) ReplyBuffered(h wire.Header, m framing.Message) {
	r, isReply := m.(*wire.Reply)
	isRejection := isReply && (r.Status == wire.StatusStrong || r.Status == wire.StatusUnavailable) // no replica was read
	if l.alive() && !isRejection && h.Flags&wire.FlagUnconfirmed == 0 && h.Kind != wire.KindVoters {
		l.c.d.checkNotStale(l.to.proc.namespaces[l.key.namespaceIndex], l.key.pid())
	}
	l.reply(h, m)
}

func (l *clientLink) reply(h wire.Header, m framing.Message) {
	if l.dead || !l.alive() || h.Kind == wire.KindRemoved {
		return
	}
	if h.Kind == wire.KindMap {
		x := l.to.proc.parseMapCached(m)
		l.send(&l.toClient, func() {
			l.namespaceNumbers = l.c.partitionMaps.NamespaceNumbers(x)
			l.window.RecordMap()
			l.c.handleMap(l.to.ID, x)
		})
		return
	}

	r := &wire.Reply{}
	b := l.c.d.World.encode(nil, m)
	view := l.to.proc.replyView()
	if h.Kind == wire.KindReplicas {
		l.send(&l.toClient, func() { l.c.handleReplicaList(l.to.ID, h, b) })
		return
	}
	if h.Kind == wire.KindVoters || h.Kind == wire.KindConfirmed {
		l.send(&l.toClient, func() { l.handleVote(h, b) })
		return
	}

	if h.Kind != wire.KindReply {
		r.Bins = b // the unparsed reply to a batch or a scan
	} else if err := r.Parse(b); err != nil {
		l.c.d.World.fail("node%d sent an invalid reply: %v", l.to.ID, err)
	}
	l.send(&l.toClient, func() {
		if h.Flags&wire.FlagUnconfirmed != 0 {
			l.holdReply(&unconfirmedReply{l, h.ID, r, view})
			return
		}
		l.c.handleReply(l, h.ID, r, view)
	})
}

// Close implements framing.Conn. Clients never send invalid frames, so any reason except an
// exclusion or a renumbering of namespaces fails the run.
func (l *clientLink) Close(reason error) {
	if errors.Is(reason, member.ErrRenumbered) || errors.Is(reason, member.ErrExcluded) {
		l.closedByNode = true
		l.send(&l.toClient, l.disconnect)
		return
	}
	l.c.d.World.fail("node%d closed the connection from client%d because of a protocol error: %v", l.to.ID, l.c.ID, reason)
}

// disconnect ends the link at both sides and retries or fails its calls in flight.
func (l *clientLink) disconnect() {
	if l.dead {
		return
	}
	l.dead = true
	w := l.c.d.World

	// The client notices the loss as if it had polled the link at this interval since the dial.
	w.After(maxLinkLossDetectionDelay-w.now.Sub(l.dialedAt)%maxLinkLossDetectionDelay, l.onLost)

	if l.alive() {
		l.to.proc.core.ClientDisconnected(l)
	}
	all := func(*call) bool { return true }
	l.rerouteHeldCalls(all)
	for _, x := range l.removeCallsIf(all) {
		l.c.handleLostCall(x)
	}
}

// removeCallsIf removes and returns the matching calls in flight, in the order in which they were sent.
func (l *clientLink) removeCallsIf(match func(*call) bool) []*call {
	var out []*call
	kept := l.callOrder[:0]
	for _, id := range l.callOrder {
		switch x := l.calls[id]; {
		case x == nil:
		case match(x):
			delete(l.calls, id)
			out = append(out, x)
		default:
			kept = append(kept, id)
		}
	}
	l.callOrder = kept
	return out
}

// removeCall removes and returns the call that has got the reply r, or nil if it is not in flight.
func (l *clientLink) removeCall(id uint64, r *wire.Reply) *call {
	x := l.calls[id]
	delete(l.calls, id)
	if len(l.calls) == 0 {
		l.callOrder = l.callOrder[:0]
	}
	if now := l.c.d.World.now; x != nil && !l.c.hasNoWindow { // a window without samples admits everything
		l.window.Record(now, now.Sub(x.sentAt), r, len(l.calls))
		l.sendHeldCalls()
	}
	return x
}
