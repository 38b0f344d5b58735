package sim

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/member"
	"headroom/node/internal/member/framing"
	"headroom/node/internal/protocol/txn"
	"headroom/node/internal/xdrlink"
	"headroom/node/record"
	"headroom/node/wire"
)

// Clusters is a set of clusters with cross-datacenter replication. Each is a World of its own. They
// take turns to run for clusterTimeSlice, so their clocks never differ by more than that.
type Clusters struct {
	clusters []*linkedCluster
	rand     *rand.Rand
	now      cluster.Instant
	// ShipsTo reports whether the cluster with index from replicates to the cluster with index to.
	ShipsTo func(from, to int) bool
	// Delay is how long a frame takes from one cluster to another, at least clusterTimeSlice.
	Delay         time.Duration
	QueueSize     int    // a link's capacity for pending changes; zero means the default
	TTL           uint32 // the TTL of writes in seconds; zero means no expiry
	RecordsExpire bool   // records expire, so a key may be gone without a tombstone
	cutLinks      map[[2]int]bool
	keys          []record.Digest
	writeCount    uint64
	// Frames counts the frames between clusters.
	Frames map[wire.Kind]int
	Acked  int // the writes that any cluster has acknowledged
}

// clusterTimeSlice is the longest time by which one cluster's clock may lead the others.
const clusterTimeSlice = time.Millisecond

// linkedCluster is one of the clusters that XDR links connect.
type linkedCluster struct {
	*DataPlane
	group *Clusters
	index int
	// latestAcked holds the version of the latest write that this cluster acknowledged, by key.
	latestAcked   map[record.Digest]record.Version
	writeInFlight map[record.Digest]bool // the keys that a client of this cluster is writing
}

// NewClusters returns clusters that are down. cfg and dc describe each of them.
func NewClusters(n int, cfg Config, dc DataConfig) *Clusters {
	if dc.Namespaces == nil { // XDR implies AP mode
		dc.Namespaces = availableInMemory()
	}

	s := &Clusters{
		rand:     rand.New(rand.NewPCG(cfg.Seed, 0x517e)),
		Delay:    5 * time.Millisecond,
		cutLinks: map[[2]int]bool{},
		Frames:   map[wire.Kind]int{},
		ShipsTo:  func(int, int) bool { return true },
	}
	for i := range n {
		c, log := cfg, cfg.Log
		c.Seed = cfg.Seed*31 + uint64(i)
		if log != nil {
			c.Log = func(line string) { log(fmt.Sprintf("cluster%d %s", i+1, line)) }
		}
		x := &linkedCluster{
			DataPlane:     NewDataPlane(c, dc),
			group:         s,
			index:         i,
			latestAcked:   map[record.Digest]record.Version{},
			writeInFlight: map[record.Digest]bool{},
		}
		x.xdrCluster = x
		if i > 0 { // all clusters use the keys of the first cluster
			x.DataPlane.keys, x.DataPlane.usedPartitions = s.clusters[0].DataPlane.keys, s.clusters[0].DataPlane.usedPartitions
		}
		s.clusters = append(s.clusters, x)
	}
	for _, k := range s.clusters[0].DataPlane.keys {
		s.keys = append(s.keys, k.digest)
	}
	return s
}

// Start starts all clusters, and waits until they serve.
func (c *Clusters) Start() error {
	for _, x := range c.clusters {
		if err := x.DataPlane.Start(); err != nil {
			return err
		}
		c.now = max(c.now, x.World.now)
	}
	return c.Run(0)
}

// Run lets d of virtual time pass on all clusters, or stops at the first violation.
func (c *Clusters) Run(d time.Duration) error {
	for end := c.now.Add(d); ; c.now = min(c.now.Add(clusterTimeSlice), end) {
		for _, x := range c.clusters {
			if err := x.World.Run(c.now.Sub(x.World.now)); err != nil {
				return fmt.Errorf("cluster%d: %w", x.index+1, err)
			}
		}
		if c.now == end {
			return nil
		}
	}
}

// Cut blocks or unblocks all frames from one cluster to another, and their replies.
func (c *Clusters) Cut(from, to int, cut bool) { c.cutLinks[[2]int{from, to}] = cut }

// xdrIdentity returns the cluster's number, and the clusters from which it accepts changes.
func (c *linkedCluster) xdrIdentity() (number uint8, accepts []member.XDRAcceptRule) {
	if c == nil || len(c.group.clusters) == 1 {
		return 0, nil
	}
	for i := range c.group.clusters {
		if i != c.index && c.group.ShipsTo(i, c.index) {
			accepts = append(accepts, member.XDRAcceptRule{Cluster: uint8(i + 1)})
		}
	}
	return uint8(c.index + 1), accepts
}

// openLinks opens an XDR link from a process to each cluster that c replicates to. c may be nil.
func (c *linkedCluster) openLinks(p *process) {
	if c == nil {
		return
	}
	for _, to := range c.group.clusters {
		if to != c && c.group.ShipsTo(c.index, to.index) {
			l := &linkHost{p: p, from: c, to: to, conns: map[cluster.NodeID]*xdrConn{}}
			l.core = p.core.OpenLink(xdrlink.Config{
				Name:            fmt.Sprintf("cluster%d", to.index+1),
				Host:            l,
				QueueSize:       c.group.QueueSize,
				RecordsPerRange: c.cfg.EntriesPerComparison,
			})
			p.links = append(p.links, l)
		}
	}
}

// linkHost runs one xdrlink.Link of a process, and implements xdrlink.Host for that link.
type linkHost struct {
	p              *process
	from, to       *linkedCluster
	core           *xdrlink.Link
	earliestTurnAt cluster.Instant // the earliest time of the next Tick
	turnAt         cluster.Instant // when the next Tick is due
	dialAt         cluster.Instant // when the unconnected nodes are next dialed
	conns          map[cluster.NodeID]*xdrConn
}

// Connect implements xdrlink.Host. It does nothing, because tick dials all remote nodes.
func (l *linkHost) Connect(map[cluster.NodeID]string) {}

// CPUWaitTime implements xdrlink.Host. It simulates a CPU shortage in every other second.
func (l *linkHost) CPUWaitTime() time.Duration {
	now := time.Duration(l.p.n.Now())
	return now/(2*time.Second)*time.Second + min(now%(2*time.Second), time.Second)
}

// Wake implements xdrlink.Host.
func (l *linkHost) Wake() { l.turnAt = min(l.turnAt, max(l.earliestTurnAt, l.p.n.Now())) }

// Send implements xdrlink.Host.
func (l *linkHost) Send(to cluster.NodeID, h wire.Header, m framing.Message) bool {
	c := l.conns[to]
	if c == nil || !l.p.alive() || l.p.n.w.Net.chance(l.p.n.w.Net.cfg.SendFailure) {
		return false
	}
	c.send(&c.requests, l.to, h, l.from.World.encode(nil, m))
	return true
}

// dialInterval is how often a linkHost tries to reach the nodes that it has no connection to.
const dialInterval = 200 * time.Millisecond

// tick dials the unconnected nodes of the remote cluster, and runs the link's turn, if these are due.
func (l *linkHost) tick(now cluster.Instant) {
	if now >= l.dialAt {
		l.dialAt = now.Add(dialInterval)
		for _, n := range l.to.World.Nodes {
			if l.conns[n.ID] == nil && n.Up && !l.from.group.cutLinks[[2]int{l.from.index, l.to.index}] {
				c := &xdrConn{l: l, to: n, inc: n.Inc, session: member.Session{Class: framing.Client}}
				c.replyAdapter = c.reply
				l.conns[n.ID] = c
				l.core.ConnOpened(n.ID)
			}
		}
	}
	if now >= l.turnAt {
		l.turnAt = cluster.Never
		rest, next := l.core.Tick(now)
		l.earliestTurnAt, l.turnAt = rest, min(l.turnAt, next, l.dialAt)
	}
}

// xdrConn is a connection from a process of one cluster to a process of another.
type xdrConn struct {
	replyAdapter
	l        *linkHost
	to       *Node
	inc      cluster.Incarnation
	session  member.Session
	requests xdrPipe
	replies  xdrPipe
	dead     bool
}

// xdrPipe holds the frames in flight in one direction, in order.
type xdrPipe struct {
	queue         []xdrFrame
	lastArrivalAt cluster.Instant
	blockedSince  cluster.Instant // when a cut began to block the first frame, or zero
}

type xdrFrame struct {
	at      cluster.Instant
	h       wire.Header
	payload []byte
}

// send queues a frame, and schedules its delivery in the receiving cluster after a random delay.
func (c *xdrConn) send(direction *xdrPipe, to *linkedCluster, h wire.Header, payload []byte) {
	s := c.l.from.group
	delay := s.Delay + time.Duration(s.rand.Int64N(int64(s.Delay)))
	direction.lastArrivalAt = max(direction.lastArrivalAt, to.World.now, s.now.Add(clusterTimeSlice+delay))
	direction.queue = append(direction.queue, xdrFrame{direction.lastArrivalAt, h, payload})
	s.Frames[h.Kind]++
	to.World.scheduleAt(direction.lastArrivalAt, func() { c.deliverDue(direction, to) })
}

// deliverDue delivers the frames whose arrival time has passed. It closes the connection instead if either
// process has ended, or if a cut has blocked the frames for longer than connTimeout.
func (c *xdrConn) deliverDue(direction *xdrPipe, to *linkedCluster) {
	if c.dead || len(direction.queue) == 0 || direction.queue[0].at > to.World.now {
		return
	}
	if !c.l.p.alive() || !c.to.Up || c.to.Inc != c.inc {
		c.disconnect()
		return
	}

	if c.l.from.group.cutLinks[[2]int{c.l.from.index, c.l.to.index}] {
		if direction.blockedSince == 0 {
			direction.blockedSince = to.World.now
		}
		if to.World.now.Sub(direction.blockedSince) > connTimeout {
			c.disconnect()
			return
		}
		to.World.After(retransmitDelay, func() { c.deliverDue(direction, to) })
		return
	}

	direction.blockedSince = 0
	for len(direction.queue) > 0 && direction.queue[0].at <= to.World.now {
		f := direction.queue[0]
		direction.queue = direction.queue[1:]
		c.deliver(direction, f)
	}
}

func (c *xdrConn) deliver(direction *xdrPipe, f xdrFrame) {
	n, take := c.to, func() { c.to.proc.core.Receive(c, &c.session, f.h, f.payload) }
	if direction == &c.replies {
		n = c.l.p.n
		take = func() {
			if err := c.l.core.Receive(c.to.ID, f.h, f.payload); err != nil {
				n.w.fail("node%d closed an outgoing XDR link because of a protocol error: %v", n.ID, err)
			}
		}
	}
	p := n.proc
	n.deliver(c, func() {
		if !c.dead && p.alive() {
			take()
			p.scheduleSweep(true)
			n.scheduleTick()
		}
	})
}

// disconnect ends the connection at both sides.
func (c *xdrConn) disconnect() {
	if c.dead {
		return
	}
	c.dead = true
	if c.to.Up && c.to.Inc == c.inc {
		c.to.proc.core.ClientDisconnected(c)
	}
	if n := c.l.p.n; c.l.p.alive() {
		n.w.After(0, func() {
			n.deliver(c, func() {
				if c.l.conns[c.to.ID] == c {
					delete(c.l.conns, c.to.ID)
					c.l.core.ConnClosed(c.to.ID)
				}
			})
		})
	}
}

func (c *xdrConn) reply(h wire.Header, m framing.Message) {
	if !c.dead && c.to.Up && c.to.Inc == c.inc {
		c.send(&c.replies, c.l.from, h, c.to.w.encode(nil, m))
	}
}

// Close implements framing.Conn. Links never send invalid frames, so any reason except the node's exclusion fails the run.
func (c *xdrConn) Close(reason error) {
	if errors.Is(reason, member.ErrExcluded) {
		c.to.w.After(0, c.disconnect)
		return
	}
	c.to.w.fail("node%d closed the XDR link from cluster%d because of a protocol error: %v", c.to.ID, c.l.from.index+1, reason)
}

// Write writes or deletes a key in one cluster, unless a write to that key is in flight there.
func (c *Clusters) Write(index int, d record.Digest, remove bool) {
	x := c.clusters[index]
	n := x.World.Nodes[c.rand.IntN(len(x.World.Nodes))]
	if x.writeInFlight[d] || !n.Up || n.Paused {
		return
	}
	c.writeCount++
	w := &linkedWrite{cluster: x, digest: d, id: c.writeCount, isDelete: remove}
	q := &txn.Request{
		Kind:    wire.KindPut,
		From:    txn.RequestSource{Conn: w},
		Request: wire.Request{Digest: d, TTL: cmp.Or(c.TTL, wire.TTLNever)},
	}
	q.Body = encodeBody(w.id, c.rand.IntN(64))
	if remove {
		q.Kind, q.Body = wire.KindDelete, nil
	}
	x.writeInFlight[d] = true
	x.World.After(opTimeout+time.Second, func() { w.end() }) // ends the write if its node never replies
	n.proc.core.Submit(q)
	n.proc.scheduleSweep(true)
	n.scheduleTick()
}

// linkedWrite is a put or delete that Clusters.Write has submitted.
type linkedWrite struct {
	cluster  *linkedCluster
	digest   record.Digest
	id       uint64
	isDelete bool
	ended    bool
}

func (w *linkedWrite) end() {
	if !w.ended {
		w.ended = true
		w.cluster.writeInFlight[w.digest] = false
	}
}

// Replied implements framing.LocalCaller. It records the acknowledged version in latestAcked.
func (w *linkedWrite) Replied(_ uint64, r *wire.Reply) {
	if w.ended {
		return
	}
	w.end()
	if r.Status != wire.StatusOK {
		return
	}
	w.cluster.group.Acked++
	for n := range w.cluster.World.liveNodes() {
		m, b, ok := n.proc.namespaces[0].store.Get(&w.digest, nil)
		if ok && m.Tombstone == w.isDelete && (w.isDelete || writeID(b) == w.id) {
			if v := m.Version.Global(uint8(w.cluster.index + 1)); v.Later(w.cluster.latestAcked[w.digest]) {
				w.cluster.latestAcked[w.digest] = v
			}
		}
	}
}

// keyState is the state of a key in one cluster.
type keyState struct {
	version record.Version
	id      uint64 // the write's ID, or zero if the record is deleted, expired or missing
}

// stateOfKey returns the state of a key on its master in this cluster.
func (c *linkedCluster) stateOfKey(d *record.Digest) (h keyState) {
	s := c.masterNamespace(0, d.Partition())
	if s == nil {
		return h
	}
	if m, b, ok := s.store.Get(d, nil); ok {
		h.version = m.Version.Global(uint8(c.index + 1))
		if m.Live(uint32(s.p.core.Now().WallMS / 1000)) {
			h.id = writeID(b)
		}
	}
	return h
}

// Check asserts that all clusters have the same records, and that an acknowledged write was
// replaced only by a later write.
func (c *Clusters) Check() error {
	for i := range c.keys {
		d := &c.keys[i]
		first := c.clusters[0].stateOfKey(d)
		for _, x := range c.clusters {
			h := x.stateOfKey(d)
			if c.RecordsExpire && h.id == 0 && first.id == 0 {
				continue
			}
			if h != first {
				return fmt.Errorf("clusters diverged: key %d of partition %d: cluster1 has %+v, cluster%d has %+v",
					i, d.Partition(), first, x.index+1, h)
			}
			if x.latestAcked[*d].Later(h.version) {
				return fmt.Errorf("lost write: key %d of partition %d: %+v was acknowledged by cluster%d, but all clusters have the older %+v",
					i, d.Partition(), x.latestAcked[*d], x.index+1, h)
			}
		}
	}
	return nil
}

// IsCaughtUp reports whether all clusters have settled, with no replication lag and no pending truncation.
func (c *Clusters) IsCaughtUp() bool {
	return !slices.ContainsFunc(c.clusters, func(x *linkedCluster) bool {
		return !x.IsConverged() || slices.ContainsFunc(x.World.Nodes, func(n *Node) bool {
			lags := func(l *linkHost) bool { return l.core.Lag() > 0 }
			return n.Up && (slices.ContainsFunc(n.proc.links, lags) || n.proc.namespaces[0].Truncation.IsSweepPending())
		})
	})
}

// Close frees the memory of all clusters.
func (c *Clusters) Close() {
	for _, x := range c.clusters {
		x.DataPlane.Close()
	}
}
