package client

import (
	"context"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"headroom/node/client/route"
	"headroom/node/cluster"
	"headroom/node/wire"
)

// dialTimeout limits one dial together with the request for a map. The two take four round trips, and the
// transport allows 3 s for each round trip of a dial, which gives the upper bound of 12 s. A client with a
// long Timeout may be on a link that needs all that time.
func (c *Client) dialTimeout() time.Duration {
	return min(max(c.cfg.Timeout, 5*time.Second), 12*time.Second)
}

// node is one member as this client sees it.
type node struct {
	id    cluster.NodeID
	addr  string
	stats *nodeCounters
	stop  context.CancelFunc

	conn         atomic.Pointer[conn] // nil while not connected
	wasConnected atomic.Bool          // the node has been connected at some time
	dialFailures atomic.Uint32        // dials that failed in a row
	leftAt       atomic.Int64         // cluster.Instant when it left the map; zero while it is a member
	linger       atomic.Int64         // the time.Duration for which its connection is kept after leftAt
	avoidUntil   atomic.Int64         // the cluster.Instant until which no read uses its replicas
}

// nodeCounters holds the statistics for one node ID, over all its connections.
type nodeCounters struct {
	sent, responses, retries, failovers, connects atomic.Uint64
}

// addMemberLocked starts to connect to a new member.
func (c *Client) addMemberLocked(x wire.MapMember) *node {
	st := c.countersByNode[x.Node]
	if st == nil {
		st = new(nodeCounters)
		c.countersByNode[x.Node] = st
	}
	ctx, stop := context.WithCancel(c.ctx)
	n := &node{id: x.Node, addr: x.Addr, stats: st, stop: stop}
	c.nodes[x.Node] = n
	c.allNodes = append(c.allNodes, n)
	c.wg.Go(func() { c.maintainConn(ctx, n) })
	return n
}

// removeMemberLocked marks a node as no longer a member. runTimer closes its connection later.
func (c *Client) removeMemberLocked(n *node) {
	if n.leftAt.Load() == 0 {
		n.linger.Store(int64(c.mapMerger.Linger()))
		n.leftAt.Store(int64(max(1, c.Now()))) // zero would mean that it is a member
	}
	if c.nodes[n.id] == n {
		delete(c.nodes, n.id)
	}
}

// maintainConn keeps a connection to n open until ctx ends.
func (c *Client) maintainConn(ctx context.Context, n *node) {
	pause := route.RedialMin
	for ctx.Err() == nil {
		cn, err := c.connect(ctx, n.addr, n)
		if err != nil {
			n.dialFailures.Add(1)
			if c.connectedMembers.Load() == 0 {
				c.recordSeedError(err) // Dial reports this error if it times out
			}
			sleep(ctx, pause/2+rand.N(pause/2)) // jitter keeps clients from redialing together
			pause = min(2*pause, route.RedialMax)
			continue
		}
		pause = route.RedialMin
		n.dialFailures.Store(0)
		n.stats.connects.Add(1)
		n.conn.Store(cn)
		n.wasConnected.Store(true)
		c.addConnected(+1)
		c.routesChanged.Store(true)
		c.wakeTimer()
		cn = c.serveConn(ctx, cn)
		n.conn.Store(nil)
		c.addConnected(-1)
		c.handleDisconnect(cn)
	}
}

// serveConn waits until a member's connection or ctx ends, and returns the closed connection. That differs from cn if cn had
// fallen back to QUIC, and TCP has worked since.
func (c *Client) serveConn(ctx context.Context, cn *conn) *conn {
	for {
		next := newConn(c, cn.node)
		l := c.dialer.awaitReplacement(ctx, cn.link, next)
		if l == nil {
			cn.link.Close(ErrClosed)
			return cn
		}

		_ = next.attach(l, cn.peer) // it fails only if l has closed, which the next pass notices
		c.retireConn(ctx, cn)
		cn.node.conn.Store(next)
		c.requestTimerTicks() // the timer flushes the calls that are still queued on the old connection
		cn = next
	}
}

// retireCheckInterval is how often a replaced connection is checked for calls in flight.
const retireCheckInterval = time.Second

// retireConn closes a replaced connection once its calls have ended. Until then, a copy of its node lets runTimer find them.
func (c *Client) retireConn(ctx context.Context, cn *conn) {
	ctx, stop := context.WithCancel(ctx)
	retired := &node{id: cn.node.id, addr: cn.node.addr, stats: cn.node.stats, stop: stop}
	retired.conn.Store(cn)
	c.mu.Lock()
	c.allNodes = append(c.allNodes, retired)
	c.mu.Unlock()

	c.wg.Go(func() {
		for isOpen := true; isOpen; {
			select {
			case <-time.After(retireCheckInterval):
				isOpen = !cn.rejectCallsIfIdle()
			case <-cn.link.Done():
				isOpen = false
			case <-ctx.Done():
				isOpen = false
			}
		}
		cn.link.Close(ErrClosed)
		c.handleDisconnect(cn)
		c.dropNode(retired)
	})
}

// connect dials addr and sends the Hello frame. n is the member at that address, or nil for a seed.
func (c *Client) connect(ctx context.Context, addr string, n *node) (*conn, error) {
	ctx, cancel := context.WithTimeout(ctx, c.dialTimeout())
	defer cancel()
	cn := newConn(c, n)
	var want cluster.NodeID
	if n != nil {
		want = n.id
	}
	l, peer, err := c.dialer.dial(ctx, addr, want, cn)
	if err != nil {
		return nil, err
	}
	if err := cn.attach(l, peer); err != nil {
		l.Close(err)
		return nil, err
	}
	return cn, nil
}

// handleDisconnect cleans up after a connection to a member has ended.
func (c *Client) handleDisconnect(cn *conn) {
	c.mu.Lock()
	c.forgetMapsLocked(cn.peer)
	c.mu.Unlock()
	cn.node.stats.add(cn)
	cn.handleClosed(c.Now())
}

// add accumulates the counters of a closed connection.
func (c *nodeCounters) add(cn *conn) {
	cn.mu.Lock()
	defer cn.mu.Unlock()
	c.sent.Add(cn.requestsSent)
	c.responses.Add(cn.repliesReceived)
	cn.requestsSent, cn.repliesReceived = 0, 0
}

// addConnected adds d to the number of connected members. It wakes discoverMembers when that number reaches or leaves
// zero.
func (c *Client) addConnected(d int32) {
	if up := c.connectedMembers.Add(d); up == 0 || up == d {
		signal(c.connectedChanged)
	}
}

// discoverMembers requests a map from the seeds whenever no member is connected.
func (c *Client) discoverMembers() {
	for c.ctx.Err() == nil {
		if c.connectedMembers.Load() > 0 {
			select {
			case <-c.connectedChanged:
			case <-c.ctx.Done():
			}
			continue
		}
		c.querySeeds()
		sleep(c.ctx, route.RedialMin+rand.N(route.RedialMin))
	}
}

// querySeeds requests the partition map from all seeds concurrently. It returns when a member is connected, all queries
// have ended, or dialTimeout has passed.
func (c *Client) querySeeds() {
	ctx, cancel := context.WithTimeout(c.ctx, c.dialTimeout())
	defer cancel()
	results := make(chan error, len(c.cfg.Seeds))
	for _, addr := range c.cfg.Seeds {
		c.wg.Go(func() { results <- c.querySeed(ctx, addr) })
	}
	for left := len(c.cfg.Seeds); left > 0; {
		select {
		case err := <-results:
			left--
			if err != nil {
				c.recordSeedError(err)
			}
		case <-c.connectedChanged:
			if c.connectedMembers.Load() > 0 {
				return
			}
		case <-ctx.Done():
			return
		}
	}
}

// querySeed keeps a connection to one seed until ctx ends or the connection is lost. The maps that the seed pushes are
// treated like those of any member.
func (c *Client) querySeed(ctx context.Context, addr string) error {
	cn, err := c.connect(ctx, addr, nil)
	if err != nil {
		return err
	}
	select {
	case <-cn.link.Done():
	case <-ctx.Done():
	}
	cn.link.Close(ErrClosed)
	c.mu.Lock()
	c.forgetMapsLocked(cn.peer)
	c.mu.Unlock()
	return nil
}

// forgetMapsLocked forgets the maps of a node whose connection ended, unless the node is a
// member with another connection.
func (c *Client) forgetMapsLocked(peer cluster.NodeID) {
	if n := c.nodes[peer]; n == nil || n.conn.Load() == nil {
		c.mapMerger.Forget(peer)
	}
}

// signal wakes the receiver of a channel with capacity 1. It never blocks.
func signal(ch chan struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}

// sleep waits for the duration d, or until ctx ends.
func sleep(ctx context.Context, d time.Duration) {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-ctx.Done():
	}
}
