package target

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// hopsMax bounds how often one operation is redirected: a slot that is being moved costs two.
const hopsMax = 5

// redisCluster is a set of servers that own hash slots: a Redis Cluster, a primary behind
// Sentinels, or independent Redis or memcached servers. Each lane has connections to all of them.
// An operation goes to the owner of its slot, and follows redirects from there.
type redisCluster struct {
	cfg    StreamConfig
	slots  atomic.Pointer[slotMap]
	shards map[string]*Stream // independent servers by address; nil if slots can move
	// sentinels are the Sentinels that are polled, starting with the one that named the primary.
	sentinels []string
	// source is the node that sent the latest map. It is asked before the others, because a
	// node that does not respond delays a failover by a timeout. Only refresh uses it.
	source string
	life   context.Context // ends the goroutines in wg, which outlive any call
	end    context.CancelFunc

	mu      sync.Mutex // guards all below
	asking  bool       // refresh is running
	wanted  bool       // refresh was called while it was running
	stalled []string   // nodes that leave requests unanswered
	lanes   []*clusterLane
	wg      sync.WaitGroup
}

func newRedisCluster(cfg StreamConfig, m *slotMap) *redisCluster {
	c := &redisCluster{cfg: cfg}
	c.life, c.end = context.WithCancel(context.Background())
	c.slots.Store(m)
	return c
}

// Refuse implements Refuser.
func (c *redisCluster) Refuse(k Kind) error {
	for _, addr := range c.slots.Load().nodes {
		if err := c.node(addr).Refuse(k); err != nil {
			return err
		}
	}
	return nil
}

// Connections implements Connector.
func (c *redisCluster) Connections(int) int { return c.cfg.Connections * len(c.slots.Load().nodes) }

// Close implements Target.
func (c *redisCluster) Close() error {
	c.mu.Lock()
	c.end()
	c.mu.Unlock()
	c.wg.Wait()
	return nil
}

// node returns the server at addr.
func (c *redisCluster) node(addr string) *Stream {
	if s := c.shards[addr]; s != nil {
		return s
	}
	cfg := c.cfg.at(addr)
	if cfg.TLS != nil && !slices.Contains(c.cfg.Addrs, addr) {
		host, _, _ := net.SplitHostPort(addr)
		seed, _, _ := net.SplitHostPort(c.cfg.Addrs[0])
		cfg.TLS = discoveredTLS(cfg.TLS, host, c.slots.Load().hostnames[addr], seed)
	}
	return newRedisStream(cfg, true)
}

// Evicted implements Evicter: the sum of all masters.
func (c *redisCluster) Evicted(ctx context.Context) (sum int64, err error) {
	for _, addr := range c.slots.Load().nodes {
		n, err := c.node(addr).Evicted(ctx)
		if err != nil {
			return sum, err
		}
		sum += n
	}
	return sum, nil
}

// NewLane implements Target.
func (c *redisCluster) NewLane(inFlight int, complete func(*Result)) (Lane, error) {
	l := &clusterLane{c: c, complete: complete, limit: inFlight, doors: map[string]*streamLane{}}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lanes = append(c.lanes, l)
	return l, nil
}

// clusterLane sends each operation to its node. It keeps a copy of what is in
// flight, to send it on when a slot has moved.
type clusterLane struct {
	c        *redisCluster
	complete func(*Result)
	limit    int
	// recalling is held by recall, so that Close can wait for its completions.
	recalling sync.Mutex

	mu     sync.Mutex // guards all below; taken before a pipe's own lock, and not held while complete is called
	doors  map[string]*streamLane
	trips  []*trip
	free   []uint32
	held   []heldTrip
	busy   int // operations in flight, a batch is one
	closed bool
}

// trip is a request under way: an operation, a node's part of a batch, or one
// record of it that was sent on. A batch itself is a trip that goes nowhere.
type trip struct {
	op    Op     // with memory of its own; its Token says which trip this is
	token uint64 // the caller's
	until time.Time
	hops  int
	addr  string
	batch *trip // of which this is a part
	items []int // the batch's numbers of op.Keys, or of the one record
	left  int   // of a batch: parts that have not ended
	end   Result
}

// newTripLocked returns a trip with a token that no earlier one had.
func (l *clusterLane) newTripLocked() *trip {
	if n := len(l.free); n > 0 {
		t := l.trips[l.free[n-1]]
		l.free = l.free[:n-1]
		t.op.Token += 1 << 32
		return t
	}
	t := &trip{op: Op{Token: uint64(len(l.trips))}}
	l.trips = append(l.trips, t)
	return t
}

func (l *clusterLane) freeLocked(t *trip) {
	t.op.Token += 1 << 32 // a late answer finds nothing
	t.batch = nil
	l.free = append(l.free, uint32(t.op.Token))
}

// doorLocked returns the connections to a node.
func (l *clusterLane) doorLocked(addr string) *streamLane {
	d := l.doors[addr]
	if d == nil {
		// Redirected records of batches are requests of their own.
		d = l.c.node(addr).newLane(2*l.limit+64, l.ended)
		l.doors[addr] = d
	}
	return d
}

var errNoNode = errors.New("redis: no node of the cluster has the slot")

// sendLocked sends a trip to a node.
func (l *clusterLane) sendLocked(t *trip, addr string, ask bool) error {
	if t.addr = addr; addr == "" {
		return errNoNode
	}
	if t.op.Budget = time.Until(t.until); t.op.Budget <= 0 {
		return errOverdue
	}
	var first *Op
	if ask {
		first = &Op{Kind: asking, Token: ^uint64(0), Budget: t.op.Budget}
	}
	d := l.doorLocked(addr)
	if !d.pipes[0].connected() {
		l.c.refresh("") // another node may have taken over
	}
	return d.submitAfter(first, &t.op)
}

// errRecalled ends requests that waited for a node that is no master any more.
var errRecalled = errors.New("redis: the slot's node is gone")

// recall sends on what waits for nodes that are not in the map, and reports
// whether anything waits for a connection to one that is.
func (l *clusterLane) recall(m *slotMap) (waiting bool) {
	l.recalling.Lock()
	defer l.recalling.Unlock()
	waiting = l.releaseHeld()
	l.mu.Lock()
	var gone []*pipe
	for addr, d := range l.doors {
		for _, p := range d.pipes {
			if !slices.Contains(m.nodes, addr) {
				gone = append(gone, p)
			} else if p.waiting() {
				waiting = true
			}
		}
	}
	l.mu.Unlock()
	for _, p := range gone {
		p.recall(errRecalled)
	}
	return waiting
}

// againLocked sends a recalled request to who has its slot by now. Those records
// of a batch that are elsewhere are sent on from there.
func (l *clusterLane) againLocked(t *trip) (*streamLane, bool) {
	key := t.op.Key
	if len(t.op.Keys) > 0 {
		key = t.op.Keys[0]
	}
	addr := l.c.slots.Load().node(l.c.cfg.KeySpace.slotOf(t.op.Kind, key))
	if t.hops++; t.hops > hopsMax || l.closed || l.sendLocked(t, addr, false) != nil {
		return nil, false
	}
	return l.doors[addr], true
}

// Submit implements Lane.
func (l *clusterLane) Submit(op *Op) error {
	l.mu.Lock()
	if l.closed || l.busy >= l.limit {
		defer l.mu.Unlock()
		if l.closed {
			return errPipeClosed
		}
		return ErrFull
	}
	var unsent error
	if op.Kind == BatchRead || op.Kind == BatchWrite {
		unsent = l.sendBatchLocked(op)
	} else {
		t := l.newTripLocked()
		l.setLocked(t, op)
		if unsent = l.sendLocked(t, l.c.slots.Load().node(l.c.cfg.KeySpace.slotOf(op.Kind, op.Key)), false); unsent != nil {
			l.freeLocked(t)
		} else {
			l.busy++
		}
	}
	l.mu.Unlock()
	if unsent == nil || unsent == ErrFull {
		return unsent
	}
	l.c.refresh("")
	l.complete(&Result{Token: op.Token, Outcome: Failed, Err: unsent})
	return nil
}

// setLocked makes t the trip of op.
func (l *clusterLane) setLocked(t *trip, op *Op) {
	token := t.op.Token
	t.op.set(op)
	t.op.Token, t.token, t.hops, t.items = token, op.Token, 0, t.items[:0]
	t.until = time.Now().Add(op.Budget)
}

// sendBatchLocked sends each node its part of a batch. The error says that
// there was none to send to.
func (l *clusterLane) sendBatchLocked(op *Op) error {
	b := l.newTripLocked()
	b.token, b.left, b.end = op.Token, 0, Result{Token: op.Token, Outcome: OK}
	m := l.c.slots.Load()
	parts := map[string]*trip{}
	for i, key := range op.Keys {
		addr := m.node(l.c.cfg.KeySpace.slotOf(op.Kind, key))
		t := parts[addr]
		if t == nil {
			t = l.newTripLocked()
			l.setLocked(t, &Op{Kind: op.Kind, TTL: op.TTL, Budget: op.Budget})
			t.batch, parts[addr] = b, t
			b.left++
		}
		t.items, t.op.Keys = append(t.items, i), append(t.op.Keys, key)
		if op.Kind == BatchWrite {
			t.op.addValue(op.Values[i])
		}
	}
	for addr, t := range parts {
		if err := l.sendLocked(t, addr, false); err != nil {
			b.note(&Result{Outcome: Failed, Err: err})
			l.freeLocked(t)
			b.left--
		}
	}
	if b.left == 0 {
		l.freeLocked(b)
		return b.end.Err
	}
	l.busy++
	return nil
}

// note keeps the worst end of a batch's parts.
func (t *trip) note(r *Result) {
	if r.Outcome > NotFound && r.Outcome > t.end.Outcome {
		t.end.Outcome, t.end.Err = r.Outcome, r.Err
	}
}

// ended takes every result of every connection.
func (l *clusterLane) ended(r *Result) {
	l.mu.Lock()
	at := uint32(r.Token)
	if int(at) >= len(l.trips) || l.trips[at].op.Token != r.Token {
		l.mu.Unlock() // ASKING, or an operation that was given up
		return
	}
	t := l.trips[at]
	if r.Err == errRecalled {
		if door, ok := l.againLocked(t); ok {
			l.mu.Unlock()
			door.Flush()
			return
		}
	}
	var to *redirect // errors.As would cost an allocation per operation
	if r.Err != nil {
		errors.As(r.Err, &to)
	}
	switch {
	case to != nil && l.followLocked(t, r, to):
		l.mu.Unlock()
		l.Flush()
		return
	case l.c.holds(r.Err) && l.holdLocked(t, r):
		l.mu.Unlock()
		return
	case to == nil && r.Outcome > NotFound && !r.More:
		l.c.refresh("") // perhaps a replica has taken over
	}
	out := *r
	out.Token, out.Stages = t.token, nil
	if t.batch == nil {
		l.freeLocked(t)
		l.busy--
		l.mu.Unlock()
		l.complete(&out)
		return
	}
	l.partLocked(t, &out)
}

// partLocked takes the result of a part of a batch, or of one record of it, and
// unlocks.
func (l *clusterLane) partLocked(t *trip, out *Result) {
	b, whole := t.batch, !out.More
	out.Token = b.token
	single := t.op.Kind == Read || t.op.Kind == Write // a record that was sent on
	if _, sentOn := out.Err.(*redirect); (sentOn || l.c.holds(out.Err)) && whole && !single {
		out.Outcome, out.Err = OK, nil // each of its records has ended, or will, by itself
	}
	if out.More || single {
		out.Item, out.More = t.items[out.Item], true
	}
	b.note(out)
	report, last := out.More, false
	if whole {
		l.freeLocked(t)
		b.left--
		last = b.left == 0
	}
	end := b.end
	if last {
		l.freeLocked(b)
		l.busy--
	}
	l.mu.Unlock()
	if report {
		l.complete(out)
	}
	if last {
		l.complete(&end)
	}
}

// followLocked sends a request to the node that a redirect names. It reports false if the
// request ends here.
func (l *clusterLane) followLocked(t *trip, r *Result, to *redirect) bool {
	addr := besides(to.addr, t.addr)
	if !to.ask {
		l.c.refresh(addr)
	}
	return l.retryLocked(t, r, func(t *trip) error { return l.sendLocked(t, addr, to.ask) })
}

// holdLocked keeps a request for releaseHeld. It reports false if the request ends here.
func (l *clusterLane) holdLocked(t *trip, r *Result) bool {
	l.c.refresh("")
	return l.retryLocked(t, r, func(one *trip) error {
		one.addr, l.held = t.addr, append(l.held, heldTrip{one, r.Err})
		return nil
	})
}

// retryLocked passes a request that was not executed to send, and reports whether that succeeded.
// A record of a batch becomes a request of its own.
func (l *clusterLane) retryLocked(t *trip, r *Result, send func(*trip) error) bool {
	if t.hops >= hopsMax || l.closed {
		return false
	}
	if !r.More {
		if t.op.Kind == BatchRead || t.op.Kind == BatchWrite {
			return false // its records were sent on one by one
		}
		t.hops++
		return send(t) == nil
	}
	one := l.newTripLocked()
	op := Op{Kind: Read, Key: t.op.Keys[r.Item], TTL: t.op.TTL, Budget: time.Until(t.until)}
	if t.op.Kind == BatchWrite {
		op.Kind, op.Value = Write, t.op.Values[r.Item]
	}
	l.setLocked(one, &op)
	one.hops, one.batch, one.items = t.hops+1, t.batch, append(one.items, t.items[r.Item])
	if send(one) != nil {
		l.freeLocked(one)
		return false
	}
	t.batch.left++
	return true
}

// Flush implements Lane.
func (l *clusterLane) Flush() {
	var room [16]*streamLane
	l.mu.Lock()
	doors := room[:0]
	for _, d := range l.doors {
		doors = append(doors, d)
	}
	l.mu.Unlock()
	for _, d := range doors {
		d.Flush()
	}
}

// Close implements Lane.
func (l *clusterLane) Close() error {
	l.c.mu.Lock()
	l.c.lanes = slices.DeleteFunc(l.c.lanes, func(x *clusterLane) bool { return x == l })
	l.c.mu.Unlock()
	l.mu.Lock()
	l.closed = true
	doors := l.doors
	l.mu.Unlock()
	for _, d := range doors {
		_ = d.Close()
	}
	l.recall(l.c.slots.Load()) // fails the held requests
	return nil
}
