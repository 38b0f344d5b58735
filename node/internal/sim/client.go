package sim

import (
	"cmp"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"headroom/node/client/route"
	"headroom/node/cluster"
	"headroom/node/record"
	"headroom/node/wire"
)

// Client is one process of an application. As in package client, package route decides which map it
// uses, where it sends a request, and when it retries. Each of its workers runs one operation at a
// time.
type Client struct {
	d    *Data
	ID   cluster.NodeID // identifies it in Network.Cut; higher than all node IDs
	rand *rand.Rand
	// Load describes the operations of its workers. They are idle while it is zero.
	Load Load

	next            func() // the method value c.work, allocated once
	atlas           route.Atlas
	votes           route.Votes[*unconfirmedReply]
	lastNumber      uint64          // the last number given to a strong read or a request for votes
	votesCheckAt    cluster.Instant // when tendVotes is scheduled to run, or zero
	nodes           map[cluster.NodeID]*remote
	parked          []*call
	running         int // the number of unfinished operations
	overdue         []timeout
	expiryScheduled bool // expireAll is scheduled
	// Failed counts operations that ended neither OK nor not found.
	Failed int
	// ReadZone is client.Config.ReadZone.
	ReadZone route.Zone
	nearby   route.Nearby
}

// Load describes the operations of each worker of a client.
type Load struct {
	Writes, Deletes float64       // fractions of all operations; the rest are gets
	Pause           time.Duration // the mean time between two operations
	From, To        int           // the range of keys, excluding To; zero means all
	Pad             int           // the approximate padding of a put in bytes; zero means at most 64
	Mix             *Mix          // if set, replaces Writes and Deletes with operations of all kinds
}

// remote is a node as the client sees it.
type remote struct {
	node     *Node
	link     *link // nil while not connected
	wasUp    bool
	failures uint32
	left     cluster.Instant // when it disappeared from the map, or zero
	gone     bool            // the client has stopped connecting to it
}

// call is a request in flight.
type call struct {
	route.Op
	kind      wire.Kind
	key       *key
	write     *write     // set for a put or delete of Client.Do
	operation *operation // set for an operation of Client.Execute
	chunk     *chunk     // set for a part of a batch or scan, which is sent once
	body      []byte
	start     cluster.Instant
	done      func()

	link           *link
	id             uint64
	clientConfirms bool // the client, not the master, has the voters confirm the reply
	ended          bool
}

// opTimeout is how long a caller waits.
const opTimeout = 2 * time.Second

// NewClient adds a client with some workers, which begin when Load is set.
func (d *Data) NewClient(workers int) *Client {
	c := &Client{
		d:     d,
		ID:    cluster.NodeID(1000 + len(d.Clients)),
		rand:  rand.New(rand.NewPCG(d.rand.Uint64(), d.rand.Uint64())),
		nodes: map[cluster.NodeID]*remote{},
	}
	c.next = c.work
	if racks := d.cfg.ReadRacks; len(racks) > 0 {
		c.ReadZone.Rack = racks[len(d.Clients)%len(racks)]
	}
	c.votes.Next, c.votes.Newest = c.nextNumber, c.newest
	d.Clients = append(d.Clients, c)
	for _, n := range d.W.Nodes {
		c.join(n.ID)
	}
	for range workers {
		d.W.After(time.Duration(c.rand.Int64N(int64(10*time.Millisecond))), c.next)
	}
	return c
}

// work is one worker's next step.
func (c *Client) work() {
	if c.Load.Pause == 0 || c.atlas.Map() == nil {
		c.d.W.After(10*time.Millisecond, c.next)
		return
	}
	rest := c.Load.Pause
	pause := func() { c.d.W.After(time.Duration(c.rand.Int64N(int64(2*rest))), c.next) }
	to := c.Load.To
	if to == 0 {
		to = len(c.d.keys)
	}
	k := c.d.keys[c.Load.From+c.rand.IntN(to-c.Load.From)]
	if c.Load.Mix != nil {
		c.runMixed(k, pause)
		return
	}
	switch x := c.rand.Float64(); {
	case x < c.Load.Deletes && k.mortal:
		c.Do(wire.KindDelete, k, pause)
	case x < c.Load.Deletes+c.Load.Writes:
		c.Do(wire.KindPut, k, pause)
	default:
		c.Do(wire.KindGet, k, pause)
	}
}

// Do submits one operation; done is called when its outcome is in the history.
func (c *Client) Do(kind wire.Kind, k *key, done func()) {
	now := c.d.W.now
	x := &call{
		Op:    route.NewOp(route.Nature{Kind: kind, Strong: c.d.strong(k)}, now.Add(opTimeout)),
		kind:  kind,
		key:   k,
		start: now,
		done:  done,
	}
	if kind != wire.KindGet {
		x.write = c.d.begin(k, kind == wire.KindDelete)
		x.body = nil
		if kind == wire.KindPut {
			x.body = body(x.write.id, cmp.Or(c.d.cfg.Pad, c.rand.IntN(64)))
		}
	}
	c.submit(x)
}

// submit starts a call. A strong-consistency read gets a number for route.Votes.
func (c *Client) submit(x *call) {
	if x.Strong && x.Reads() {
		x.Number = c.votes.Next()
	}
	c.running++
	c.expireAt(x.Deadline, x)
	c.routeFirst(x)
}

// routeFirst sends the first attempt of a get to a replica in ReadZone, if there is one.
func (c *Client) routeFirst(x *call) {
	if c.nearby != nil && x.kind == wire.KindGet && c.indexOf(x.key.space) >= 0 {
		if i, ok := c.nearby.Replica(c.indexOf(x.key.space), x.key.pid()); ok {
			if l := c.nodes[c.atlas.Map().Members[i].Node].link; l.carries(x.key.space) {
				x.Master, x.AtReplica = c.master(x.key), true
				c.send(l, x)
				return
			}
		}
	}
	c.route(x)
}

// offerReplicas takes the list of complete replicas that a node pushed.
func (c *Client) offerReplicas(from cluster.NodeID, payload []byte) {
	r := new(wire.Replicas)
	if err := r.Parse(payload); err != nil {
		c.d.W.fail("node%d sent an invalid replica list: %v", from, err)
	}
	c.atlas.OfferReplicas(from, r)
	c.nearby = c.atlas.Nearby(c.ReadZone)
}

// markInDoubt records that an attempt of the call may have taken effect.
func (x *call) markInDoubt() {
	if x.operation != nil {
		x.operation.inDoubtAttempts++
	}
}

// master returns the master of a key's partition according to the client's map, or zero.
func (c *Client) master(k *key) cluster.NodeID { return c.masterOf(k.space, k.pid()) }

func (c *Client) masterOf(space, pid int) cluster.NodeID {
	m := c.atlas.Map()
	if m == nil {
		return 0
	}
	index := c.indexOf(space)
	if index < 0 {
		return 0
	}
	if i := m.Namespaces[index].Masters[pid]; i != wire.NoMaster {
		return m.Members[i].Node
	}
	return 0
}

func (c *Client) route(x *call) {
	m := c.master(x.key)
	if m == 0 {
		x.Master, x.Waiting = 0, false
		c.park(x)
		return
	}
	x.Master = m
	l := c.reach(c.nodes[m])
	if !l.carries(x.key.space) {
		x.Waiting = true
		c.park(x)
		return
	}
	c.send(l, x)
}

func (c *Client) send(l *link, x *call) {
	now := c.d.W.now
	q := &wire.Request{
		Namespace:  uint8(x.key.space),
		Digest:     x.key.digest,
		TTL:        wire.TTLNever,
		View:       c.atlas.Map().View.Tag(),
		SentMS:     uint32(time.Duration(now).Milliseconds()),
		DeadlineMS: wire.Patience(x.Deadline.Sub(now)),
		Body:       x.body,
	}
	if a := x.operation; a != nil {
		q.TTL, q.CheckGen, q.Generation = a.ttl, a.check, a.gen
	}
	l.request(x, q)
}

func (c *Client) reach(r *remote) *link {
	if r.link != nil {
		return r.link
	}
	if !route.Relayed(r.wasUp, r.failures) {
		return nil
	}
	for _, m := range c.atlas.Map().Members {
		if o := c.nodes[m.Node]; o.link != nil {
			return o.link
		}
	}
	return nil
}

func (c *Client) park(x *call) {
	x.link = nil
	x.Pause(c.d.W.now, c.rand)
	c.parked = append(c.parked, x)
	at := x.RetryAt
	c.d.W.at(at, func() {
		if !x.ended && x.RetryAt == at && c.unpark(x) {
			c.resend(x)
		}
	})
}

func (c *Client) unpark(x *call) bool {
	i := slices.Index(c.parked, x)
	if i >= 0 {
		c.parked = slices.Delete(c.parked, i, i+1)
	}
	return i >= 0
}

func (c *Client) resend(x *call) {
	if !x.ended {
		c.route(x)
	}
}

// handleReply handles a node's reply.
func (c *Client) handleReply(l *link, id uint64, r *wire.Reply, view cluster.ViewKey) {
	x := l.take(id)
	if x == nil || x.ended {
		return
	}
	if x.chunk != nil {
		x.ended = true
		x.chunk.done(r)
		return
	}
	// StatusNotMaster is also the reply to a write that was applied and then superseded.
	if r.Status == wire.StatusInDoubt || r.Status == wire.StatusNotMaster && !c.d.strong(x.key) {
		x.markInDoubt()
	}
	switch x.Replied(r.Status, c.master(x.key)) {
	case route.Resend:
		c.resend(x)
	case route.Park:
		c.park(x)
	default:
		c.finish(x, route.Outcome(x.kind, x.InDoubt, r.Status), r, view)
	}
}

// handleLost handles a call whose reply will never arrive.
func (c *Client) handleLost(x *call) {
	x.markInDoubt()
	step := x.Lost()
	switch {
	case x.chunk != nil:
		x.ended = true
		x.chunk.done(nil)
	case step == route.Resend:
		c.resend(x)
	default:
		c.finish(x, wire.StatusInDoubt, &wire.Reply{}, cluster.ViewKey{})
	}
}

// timeout is the deadline of a call.
type timeout struct {
	at cluster.Instant
	x  *call
}

// expireAt ends x at the given time. Nearly all calls finish earlier, so calls with ascending
// deadlines share one scheduled event.
func (c *Client) expireAt(at cluster.Instant, x *call) {
	if n := len(c.overdue); n > 0 && at < c.overdue[n-1].at {
		c.d.W.at(at, func() { c.expire(x) })
		return
	}
	c.overdue = append(c.overdue, timeout{at, x})
	if !c.expiryScheduled {
		c.expiryScheduled = true
		c.d.W.at(at, c.expireAll)
	}
}

// expireAll ends the calls whose deadline has passed.
func (c *Client) expireAll() {
	for len(c.overdue) > 0 && (c.overdue[0].x.ended || c.overdue[0].at <= c.d.W.now) {
		x := c.overdue[0].x
		c.overdue[0].x = nil
		c.overdue = c.overdue[1:]
		c.expire(x)
	}
	c.expiryScheduled = len(c.overdue) > 0
	if c.expiryScheduled {
		c.d.W.at(c.overdue[0].at, c.expireAll)
	}
}

func (c *Client) expire(x *call) {
	if x.ended {
		return
	}
	if x.chunk != nil {
		x.link.take(x.id)
		x.ended = true
		x.chunk.done(nil)
		return
	}
	sent := !c.unpark(x) && x.link != nil
	if sent {
		x.link.take(x.id)
		x.markInDoubt()
	}
	x.Expired(sent)
	c.finish(x, x.Failed(wire.StatusTimeout), &wire.Reply{}, cluster.ViewKey{})
}

func (c *Client) finish(x *call, st wire.Status, r *wire.Reply, view cluster.ViewKey) {
	x.ended = true
	c.running--
	if x.operation != nil {
		if c.d.recordOutcome(x.operation, st, r) {
			c.Failed++
		}
		x.done()
		return
	}
	if st != wire.StatusOK && st != wire.StatusNotFound {
		c.Failed++
	}
	c.d.finishCall(c, x, st, record.Bins(r.Bins), view)
	if x.done != nil {
		x.done()
	}
}

// offer takes a map that a node pushed.
func (c *Client) offer(from cluster.NodeID, m *wire.Map) {
	if !c.atlas.Offer(from, m) {
		return
	}
	c.nearby = c.atlas.Nearby(c.ReadZone)
	listed := map[cluster.NodeID]bool{}
	for _, x := range c.atlas.Map().Members {
		listed[x.Node] = true
		if r := c.nodes[x.Node]; r == nil || r.gone {
			c.join(x.Node)
		}
	}
	for _, id := range c.ids() {
		if r := c.nodes[id]; listed[id] {
			r.left = 0
		} else if r.left == 0 {
			r.left = c.d.W.now
			c.d.W.After(route.Linger, func() { c.drop(r) })
		}
	}
	c.reroute()
}

func (c *Client) ids() []cluster.NodeID { return slices.Sorted(maps.Keys(c.nodes)) }

// reroute resends the calls that belong on another node according to the current map.
func (c *Client) reroute() {
	for _, id := range c.ids() {
		r := c.nodes[id]
		if r.link == nil {
			continue
		}
		for _, x := range r.link.takeIf(func(x *call) bool {
			m := cluster.NodeID(0)
			if x.key != nil {
				m = c.master(x.key)
			}
			return x.Misplaced(m, r.left != 0)
		}) {
			c.handleLost(x)
		}
	}
	for _, x := range slices.Clone(c.parked) {
		m := c.master(x.key)
		if x.Moved(m, m != 0 && c.nodes[m].link != nil) && c.unpark(x) {
			c.resend(x)
		}
	}
}

func (c *Client) join(id cluster.NodeID) {
	r := &remote{node: c.d.W.Node(id)}
	c.nodes[id] = r
	c.stayConnected(r, route.RedialMin)
}

// drop ends the connection of a node that left the map long enough ago.
func (c *Client) drop(r *remote) {
	if r.left == 0 || c.d.W.now.Sub(r.left) < route.Linger || r.gone {
		return
	}
	r.gone = true
	if r.link != nil {
		l := r.link
		c.unlink(r)
		l.lose()
	}
	c.redialIfIsolated()
}

// redialIfIsolated dials all nodes again if none is connected, as the SDK dials its seeds.
func (c *Client) redialIfIsolated() {
	ids := c.ids()
	if slices.ContainsFunc(ids, func(id cluster.NodeID) bool { return c.nodes[id].link != nil }) {
		return
	}
	for _, id := range ids {
		if c.nodes[id].gone {
			c.join(id)
		}
	}
}

func (c *Client) unlink(r *remote) {
	r.link = nil
	c.atlas.Forget(r.node.ID)
}

// stayConnected dials a node until it succeeds, and again whenever the link is lost.
func (c *Client) stayConnected(r *remote, pause time.Duration) {
	d := pause/2 + time.Duration(c.rand.Int64N(int64(pause/2)))
	c.d.W.After(d, func() {
		n := r.node
		switch {
		case r.gone:
		case n.Up && !n.Paused && !c.d.W.Net.IsCut(c.ID, n.ID) && !c.d.W.Net.IsCut(n.ID, c.ID):
			l := dial(c, n)
			r.link, r.wasUp, r.failures = l, true, 0
			l.ended = func() {
				if !r.gone && r.link == l {
					c.unlink(r)
					c.stayConnected(r, route.RedialMin)
					c.redialIfIsolated()
				}
			}
			c.reroute()
		default:
			r.failures++
			c.stayConnected(r, min(2*pause, route.RedialMax))
		}
	})
}
