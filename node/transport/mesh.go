package transport

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"headroom/node/cluster"
)

const (
	// A failed dial is retried after a random 50% to 100% of the delay, which doubles from minRedialDelay to
	// maxRedialDelay. A returning node is thus reached soon, and an absent one costs two packets a second.
	minRedialDelay = 10 * time.Millisecond
	maxRedialDelay = 500 * time.Millisecond
	// dialTimeout bounds one attempt. It leaves time for the handshake of two overloaded nodes. An
	// attempt without any response ends after handshakeIdleTimeout.
	dialTimeout = 2 * handshakeIdleTimeout
	// minStableConnAge is how long a connection must have lasted for the redial delay to restart at minRedialDelay.
	minStableConnAge = time.Second
)

// dialEagerly marks the classes that are connected before their first use, so that neither the first message about a
// view nor the first write waits for a handshake. Bulk connections are dialed on first use.
var dialEagerly = [numClasses]bool{ClassControl: true, ClassReplication: true}

// Mesh keeps one connection per (node, class) that this side dialed. Each
// side sends its requests on the connections it dialed and gets the replies
// back on them; a pair of nodes therefore has two connections per class.
// On a large machine it also dials further stripes (stripes.go). Mesh lives as long as its Endpoint.
type Mesh struct {
	endpoint *Endpoint
	mu       sync.Mutex // guards changes of peers
	peers    atomic.Pointer[map[cluster.NodeID]*meshPeer]
}

type meshPeer struct {
	addr   string
	cancel context.CancelFunc
	links  [numClasses]*link // by Class; nil for ClassClient
}

// link is the connection of one class to one node. Its run method redials when the connection ends.
type link struct {
	endpoint *Endpoint
	node     cluster.NodeID
	addr     string
	connPurpose
	conn       atomic.Pointer[Conn] // nil while not connected
	sendWanted chan struct{}        // capacity 1: a caller wants to send
	dialNow    chan struct{}        // capacity 1: ends the delay before the next dial

	numStripes     atomic.Int32  // number of connections of the class that this side dials; set on stripe 0 only
	stripesChanged chan struct{} // capacity 1: numStripes has changed

	lastDialFailed atomic.Bool // the last dial has failed

	warnedWrongPeer bool // a dial that failed with ErrPeerRejected has been logged; only run uses it

	mu            sync.Mutex         // guards all below
	dropped       bool               // Mesh.DropConns ended the last connection
	cancelDial    context.CancelFunc // cancels the dial in progress; nil if there is none
	dialStartedAt time.Time          // when the dial in progress started
}

// NewMesh returns a mesh without peers on e.
func NewMesh(e *Endpoint) *Mesh {
	m := &Mesh{endpoint: e}
	m.peers.Store(&map[cluster.NodeID]*meshPeer{})
	return m
}

// SetPeers sets the nodes to connect to. peers maps each node to its "host:port", and this node's own
// entry is ignored. Connections to nodes that left or whose address changed are closed.
func (m *Mesh) SetPeers(peers map[cluster.NodeID]string) {
	m.mu.Lock()
	next := map[cluster.NodeID]*meshPeer{}
	old := maps.Clone(*m.peers.Load())
	for node, addr := range peers {
		if node == m.endpoint.cfg.Node {
			continue
		}
		if p := old[node]; p != nil && p.addr == addr {
			next[node] = p
			delete(old, node)
			continue
		}
		next[node] = m.newPeer(node, addr)
	}

	// The number of stripes depends on the number of peers, so it also changes for those that stay.
	m.endpoint.numPeers.Store(int32(len(next)))
	for _, p := range next {
		for _, l := range p.links[ClassControl:] {
			l.setStripes(len(next))
		}
	}
	m.peers.Store(&next)
	m.mu.Unlock()

	for _, p := range old {
		p.cancel()
	}
}

func (m *Mesh) newPeer(node cluster.NodeID, addr string) *meshPeer {
	ctx, cancel := context.WithCancel(m.endpoint.ctx)
	p := &meshPeer{addr: addr, cancel: cancel}
	for class := ClassControl; class < numClasses; class++ {
		l := &link{
			endpoint:       m.endpoint,
			node:           node,
			addr:           addr,
			connPurpose:    connPurpose{class: class},
			sendWanted:     make(chan struct{}, 1),
			dialNow:        make(chan struct{}, 1),
			stripesChanged: make(chan struct{}, 1),
		}
		p.links[class] = l
		m.endpoint.spawn(func() { l.run(ctx) })
	}
	return p
}

func (m *Mesh) link(node cluster.NodeID, class Class) *link {
	if p := (*m.peers.Load())[node]; p != nil && class < numClasses {
		return p.links[class]
	}
	return nil
}

// Conn returns the open connection of a class to node, for callers that Put several frames and Flush once. If no
// connection is open, it requests a dial and returns nil.
func (m *Mesh) Conn(node cluster.NodeID, class Class) *Conn {
	l := m.link(node, class)
	if l == nil {
		return nil
	}
	if c := l.connIfOpen(); c != nil {
		return c
	}
	signal(l.sendWanted)
	return nil
}

// CanReach reports whether frames of every class can reach node. That is false while a connection is
// missing or cannot be opened, or is stalled and the node has not responded to a probe.
func (m *Mesh) CanReach(node cluster.NodeID) bool {
	for class := ClassControl; class < numClasses; class++ {
		l := m.link(node, class)
		isMissing := l == nil || (l.dialsEagerly() && l.connIfOpen() == nil)
		if isMissing {
			return false
		}
	}
	return !m.endpoint.isUnreachable(node)
}

// Protocol returns the protocol of the connection of a class to node, or "" if there is none.
func (m *Mesh) Protocol(node cluster.NodeID, class Class) Protocol {
	if l := m.link(node, class); l != nil {
		if c := l.connIfOpen(); c != nil {
			return c.Protocol()
		}
	}
	return ""
}

// Send appends one frame to the connection of a class to node, as Conn.Append
// does. It never blocks: without a connection the frame is dropped with
// ErrNotConnected, and counted.
func (m *Mesh) Send(node cluster.NodeID, class Class, add func(b []byte) []byte) error {
	c := m.Conn(node, class)
	if c == nil {
		m.endpoint.stats.NotConnected.Add(1)
		return ErrNotConnected
	}
	return c.Append(add)
}

// DropConns closes every connection from and to a node that the failure detector has declared dead. Requests that wait for
// the node then fail at once instead of at the idle timeout. The node stays a peer, and is redialed with the maximum
// delay until RedialNow is called.
func (m *Mesh) DropConns(node cluster.NodeID) {
	for class := ClassControl; class < numClasses; class++ {
		if l := m.link(node, class); l != nil {
			l.mu.Lock()
			l.dropped = true
			l.mu.Unlock()
		}
	}
	m.endpoint.DropPeer(node)
}

// RedialNow dials node at once for each class that is not connected. Call it when the node's heartbeats resume. An
// attempt older than maxRedialDelay is restarted, because it may be waiting for a process that has since restarted.
func (m *Mesh) RedialNow(node cluster.NodeID) {
	for class := ClassControl; class < numClasses; class++ {
		l := m.link(node, class)
		if l == nil || l.connIfOpen() != nil {
			continue
		}
		signal(l.dialNow)
		l.mu.Lock()
		if l.cancelDial != nil && time.Since(l.dialStartedAt) > maxRedialDelay {
			l.cancelDial()
		}
		l.mu.Unlock()
	}
}

// connIfOpen returns the connection unless it is closed.
func (l *link) connIfOpen() *Conn {
	if c := l.conn.Load(); c != nil && !c.closed.Load() {
		return c
	}
	return nil
}

// signal sends on c, unless a signal is already pending.
func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// run keeps the link connected until ctx ends, or until the peer declines an optional stripe.
func (l *link) run(ctx context.Context) {
	delay := time.Duration(0)
	for l.awaitDemand(ctx) {
		began := time.Now()
		c, err := l.dial(ctx)
		l.lastDialFailed.Store(err != nil)
		if err == nil {
			l.serve(ctx, c)
		}
		switch {
		case l.stripe > 0 && isDeclined(err):
			return
		case l.takeDropped():
			delay = maxRedialDelay
		case err == nil && time.Since(began) > minStableConnAge:
			delay = minRedialDelay
		default:
			delay = min(max(2*delay, minRedialDelay), maxRedialDelay)
		}
		l.logDialFailure(ctx, err)
		l.waitToRedial(ctx, delay)
	}
}

// logDialFailure logs a failed attempt. The first response from a wrong peer is logged as a warning.
func (l *link) logDialFailure(ctx context.Context, err error) {
	if err == nil || ctx.Err() != nil {
		return
	}
	level := slog.LevelDebug
	if errors.Is(err, ErrPeerRejected) && !l.warnedWrongPeer {
		l.warnedWrongPeer = true
		level = slog.LevelWarn
	}
	l.endpoint.log.Log(ctx, level, "cannot connect to peer", "node", l.node, "addr", l.addr, "class", l.class.String(), "err", err)
}

// dialsEagerly reports whether the link dials without waiting for a sender.
func (l *link) dialsEagerly() bool {
	return dialEagerly[l.class] || l.stripe > 0 || l.lastDialFailed.Load()
}

// awaitDemand waits until the link should be connected. It returns false if the link has ended.
func (l *link) awaitDemand(ctx context.Context) bool {
	if l.dialsEagerly() {
		return ctx.Err() == nil
	}
	select {
	case <-l.sendWanted:
		return ctx.Err() == nil
	case <-ctx.Done():
		return false
	}
}

func (l *link) dial(ctx context.Context) (*Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	l.mu.Lock()
	l.cancelDial = cancel
	l.dialStartedAt = time.Now()
	l.mu.Unlock()
	defer func() {
		l.mu.Lock()
		l.cancelDial = nil
		l.mu.Unlock()
	}()
	if l.stripe > 0 {
		return l.endpoint.dial(ctx, l.addr, l.connPurpose, l.node, l.endpoint.cfg.Handler)
	}
	return l.endpoint.Dial(ctx, l.addr, l.class, l.node)
}

// serve makes c available to senders until c or the link ends. The optional stripes are dialed while c is open, and
// closed afterwards. They thus cost nothing while the peer is absent, and the stripes that a peer has declined are
// dialed again after it restarts.
func (l *link) serve(ctx context.Context, c *Conn) {
	l.warnedWrongPeer = false
	l.takeDropped() // forgets a DropConns from before this connection
	l.conn.Store(c)
	overTCP := l.endpoint.ReplaceWithTCP(c, l.endpoint.cfg.Handler)
	group := stripeGroup{l.node, l.class}
	var stopStripes []context.CancelFunc
	for c.Err() == nil {
		// Missing stripes are dialed at once. Surplus stripes may have requests in flight, so they close once they are idle.
		wanted := int(l.numStripes.Load())
		stopStripes = l.resizeStripes(ctx, stopStripes, max(wanted, 1+len(stopStripes)))
		surplusReads := l.endpoint.countStripeReads(group, wanted)
		var drained <-chan time.Time
		if len(stopStripes) >= max(wanted, 1) {
			drained = time.After(l.endpoint.stripeDrainTime)
		}

		select {
		case <-drained:
			if l.endpoint.countStripeReads(group, wanted) == surplusReads {
				stopStripes = l.resizeStripes(ctx, stopStripes, wanted)
			}
		case next := <-overTCP:
			// The requests in flight in both directions get their responses on the old connection. It stays open
			// as long as the new one, because a close would report the loss of the peer.
			defer c.Close(nil)
			c = next
			l.conn.Store(c)
		case <-l.stripesChanged:
		case <-c.Done():
		case <-ctx.Done():
			c.Close(nil)
		}
	}
	l.conn.Store(nil)
	l.resizeStripes(ctx, stopStripes, 1)
}

// setStripes sets the number of connections (stripes) to dial, given the number of peers. Both nodes send on a
// replication stripe, so only the node with the lower ID dials the additional replication stripes.
func (l *link) setStripes(peers int) {
	dialsStripes := l.class != ClassReplication || l.endpoint.cfg.Node < l.node
	wanted := int32(stripesFor(l.class, l.endpoint.cfg.Cores, peers))
	if dialsStripes && l.numStripes.Swap(wanted) != wanted {
		signal(l.stripesChanged)
	}
}

// resizeStripes starts or stops the links of optional stripes, so that there are total stripes. stopStripes
// holds the functions that stop stripes 1, 2, and so on. It returns the new list.
func (l *link) resizeStripes(ctx context.Context, stopStripes []context.CancelFunc, total int) []context.CancelFunc {
	for len(stopStripes) > max(total-1, 0) {
		stopStripes[len(stopStripes)-1]()
		stopStripes = stopStripes[:len(stopStripes)-1]
	}
	for len(stopStripes) < total-1 {
		ctx, stop := context.WithCancel(ctx)
		stopStripes = append(stopStripes, stop)
		next := &link{endpoint: l.endpoint, node: l.node, addr: l.addr, connPurpose: connPurpose{l.class, len(stopStripes)}}
		l.endpoint.spawn(func() { next.run(ctx) })
	}
	return stopStripes
}

// takeDropped reports whether Mesh.DropConns was called since the previous call, and clears that flag.
func (l *link) takeDropped() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	was := l.dropped
	l.dropped = false
	return was
}

// waitToRedial waits for a random 50% to 100% of delay, or until Mesh.RedialNow is called.
func (l *link) waitToRedial(ctx context.Context, delay time.Duration) {
	t := time.NewTimer(delay/2 + rand.N(delay/2+1))
	defer t.Stop()
	select {
	case <-t.C:
	case <-l.dialNow:
	case <-ctx.Done():
	}
}
