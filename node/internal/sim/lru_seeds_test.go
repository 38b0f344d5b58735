package sim

import (
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/member"
	"headroom/node/internal/member/framing"
	"headroom/node/record"
	"headroom/node/wire"
)

var lruScenario = scenario{"lru", runLRU}

// lruCache drives a namespace with the LRU policy, and remembers the history of each key.
type lruCache struct {
	*DataPlane
	rand    *rand.Rand
	pad     int
	history map[int][]*lruWrite // by key, in the order of their start
	writes  []*lruWrite         // by ID, which starts at 1
	fresh   int                 // the last key that insert has used
	failed  map[wire.Status]int // the rejected writes
	// faultAt is when the current fault began. Every side of a network partition has had the writes before it.
	faultAt  cluster.Instant
	isolated *Node                                  // the node that a single fault has paused or cut off, or nil
	onRead   func(n *Node, key int, st wire.Status) // called with each reply of get; may be nil
}

// lruWrite is a put or a delete.
type lruWrite struct {
	id           uint64
	deletes      bool
	start, acked cluster.Instant // acked is zero unless the write has succeeded
	reply        wire.Reply
	gone         bool // a read or an audit has found that the write was evicted or replaced
}

// lruThreshold is the usage in percent above which an lruCache evicts.
const lruThreshold = 50

func newLRUCache(cfg Config, c NamespaceConfig, pad int) *lruCache {
	c.EvictLRU = true
	d := NewDataPlane(cfg, DataConfig{Namespaces: []NamespaceConfig{c}, UsedPartitions: 32})
	d.editNamespace = func(_ *Node, c *member.NamespaceConfig) { c.EvictUsedPct = lruThreshold }
	_ = d.Start() // an error is in d.World.Err
	return &lruCache{DataPlane: d, rand: rand.New(rand.NewPCG(cfg.Seed, 0x14c)), pad: pad, history: map[int][]*lruWrite{},
		writes: []*lruWrite{nil}, fresh: 1 << 20, failed: map[wire.Status]int{}, faultAt: cluster.Never}
}

func (c *lruCache) digest(key int) record.Digest { return (&cacheRun{d: c.DataPlane}).digest(key) }

// replyConn is a client connection that passes the reply to a single request to a function.
type replyConn struct {
	discardConn
	onReply func(r *wire.Reply)
}

func (c *replyConn) Reply(_ wire.Header, m framing.Message) {
	if r, ok := m.(*wire.Reply); ok {
		c.onReply(r)
	}
}

func (c *replyConn) ReplyBuffered(h wire.Header, m framing.Message) { c.Reply(h, m) }

// call sends a request to node n, or to a random node if n is nil. A node that does not run ignores it.
func (c *lruCache) call(n *Node, h wire.Header, m framing.Message, onReply func(r *wire.Reply)) {
	n = c.orAnyNode(n)
	if n.Up && !n.Paused {
		n.proc.core.Receive(&replyConn{onReply: onReply}, &member.Session{}, h, m.Append(nil))
		n.scheduleTick()
	}
}

func (c *lruCache) orAnyNode(n *Node) *Node {
	if n == nil {
		return c.World.Nodes[c.rand.IntN(len(c.World.Nodes))]
	}
	return n
}

func (c *lruCache) write(n *Node, kind wire.Kind, key int, ttl uint32) *lruWrite {
	w := &lruWrite{id: uint64(len(c.writes)), deletes: kind == wire.KindDelete, start: c.World.now}
	c.writes = append(c.writes, w)
	c.history[key] = append(c.history[key], w)

	q := &wire.Request{Digest: c.digest(key), TTL: ttl}
	if !w.deletes {
		q.Body = encodeBody(w.id, c.pad)
	}
	c.call(n, wire.Header{Kind: kind}, q, func(r *wire.Reply) {
		if r.Status == wire.StatusOK {
			w.acked, w.reply = c.World.now, *r
			c.Stats.Acked++
		} else if r.Status != wire.StatusNotFound {
			c.failed[r.Status]++
		}
	})
	return w
}

// get reads a key. After a miss, no write that the serving node has had may return.
func (c *lruCache) get(n *Node, key int) {
	n = c.orAnyNode(n)
	knownBefore := min(c.World.now, c.faultAt)
	c.call(n, wire.Header{Kind: wire.KindGet}, &wire.Request{Digest: c.digest(key)}, func(r *wire.Reply) {
		if c.onRead != nil {
			c.onRead(n, key, r.Status)
		}
		for _, w := range c.history[key] {
			if r.Status == wire.StatusNotFound && w.acked != 0 && w.acked < knownBefore {
				w.gone = true
			}
		}
	})
}

// insert writes a key without a TTL that is never used again.
func (c *lruCache) insert(n *Node) {
	c.fresh++
	c.write(n, wire.KindPut, c.fresh, wire.TTLNever)
}

// step runs one step of eviction on each node.
func (c *lruCache) step() {
	for n := range c.World.liveNodes() {
		if e := n.proc.namespaces[0].Eviction; !n.Paused {
			e.Step()
			n.scheduleTick()
		}
	}
}

// run lets time pass. Every 10 ms, it calls load, which may be nil, and then step.
func (c *lruCache) run(d time.Duration, load func()) {
	for end := c.World.now.Add(d); c.World.now < end && c.World.Err == nil; {
		if load != nil {
			load()
		}
		c.step()
		_ = c.World.Run(10 * time.Millisecond) // an error is in World.Err
	}
}

// settle waits until no request is in flight, and the nodes have converged.
func (c *lruCache) settle() {
	c.run(3*time.Second, nil)
	_ = c.Await("redundancy", time.Minute, func() bool { c.step(); return c.IsConverged() }) // an error is in World.Err
	c.run(100*time.Millisecond, nil)
}

// stored returns the write that the master of a key serves, or nil.
func (c *lruCache) stored(key int) (*lruWrite, record.Meta) {
	d := c.digest(key)
	for n := range c.World.liveNodes() {
		s := n.proc.namespaces[0]
		if n.Paused || !s.Routes.Serves(d.Partition()) {
			continue
		}
		if m, b, ok := s.store.Get(&d, nil); ok && m.Live(uint32(s.p.core.Now().WallMS/1000)) {
			return c.writes[writeID(b)], m
		}
	}
	return nil, record.Meta{}
}

// audit checks a key in a converged cluster. Its record is either absent, or exactly as its latest write left it.
func (c *lruCache) audit(key int) {
	w, m := c.stored(key)
	for _, other := range c.history[key] {
		if other != w {
			other.gone = true
		}

		// Stamps have a resolution of one millisecond, and the clocks drift.
		const slack = 50 * time.Millisecond
		if w != nil && w.acked != 0 && other.acked != 0 && other.start > w.acked.Add(slack) {
			c.World.fail("key %d has write %d, which overrides the later write %d (a delete: %v)", key, w.id, other.id, other.deletes)
		}
	}

	switch {
	case w == nil:
	case w.gone:
		c.World.fail("write %d of key %d has returned", w.id, key)
	case w.acked != 0 && (m.Expiry != w.reply.Expiry || m.Generation != w.reply.Generation):
		c.World.fail("write %d of key %d has the expiry %d and the generation %d, but was acknowledged with %d and %d",
			w.id, key, m.Expiry, m.Generation, w.reply.Expiry, w.reply.Generation)
	}
}

func (c *lruCache) renewals() (sum uint64) {
	c.eachNamespace(func(s *namespace) { sum += s.Eviction.Renewals() })
	return sum
}

// lruKeys is the number of keys that runLRU reads, overwrites and deletes.
const lruKeys = 200

// runLRU runs a full LRU cache on devices through network partitions, pauses, crashes and shutdowns, with reads, writes and
// deletes on all sides. After each fault, no renewal has changed a record or overridden a later write, and no version has
// returned after a miss. In the end, records must still be renewed.
func runLRU(seed uint64, log func(string)) (result, error) {
	nodes := 3 + int(seed%2)
	devices := DeviceConfig{Devices: 1, Blocks: 48, WriteBlock: 16 << 10, Latency: time.Millisecond, CommitToDevice: true}
	devices.InMemory = seed%3 == 0
	c := newLRUCache(Config{Nodes: nodes, Seed: seed, Log: log}, NamespaceConfig{RF: 2, Available: true, DeviceConfig: devices}, 1000)
	c.AllowSplitBrain = true

	load := func() {
		c.insert(nil)
		for range 3 {
			c.get(nil, c.rand.IntN(lruKeys))
		}
		switch key := c.rand.IntN(lruKeys); c.rand.IntN(12) {
		case 0:
			c.write(nil, wire.KindDelete, key, 0)
		case 1, 2, 3, 4:
			c.write(nil, wire.KindPut, key, []uint32{wire.TTLNever, cacheDay, 2 * cacheDay}[c.rand.IntN(3)])
		}
	}

	faults := 0
	c.run(5*time.Second, load)
	for ; c.World.now.Sub(0) < minRunTime && c.World.Err == nil; faults++ {
		c.faultAt = c.World.now
		c.injectFault(load)
		c.settle()
		c.faultAt = cluster.Never
		for key := range lruKeys {
			c.audit(key)
		}
		c.run(time.Second, load)
	}

	before := c.renewals()
	c.run(4*time.Second, load)
	if c.World.Err == nil && c.renewals() == before {
		return result{w: c.World, d: c.DataPlane}, errors.New("no record is renewed after the faults have ended")
	}
	return result{w: c.World, d: c.DataPlane, faults: faults}, c.World.Err
}

// injectFault runs the load through one random fault, and ends the fault.
func (c *lruCache) injectFault(load func()) {
	w := c.World
	n := w.Nodes[c.rand.IntN(len(w.Nodes))]
	lasts := time.Duration(1000+c.rand.IntN(3000)) * time.Millisecond
	isolate := func(side ...*Node) {
		others := slices.DeleteFunc(slices.Clone(w.Nodes), func(x *Node) bool { return slices.Contains(side, x) })
		w.countSplit(side, others)
		for _, a := range side {
			for _, b := range others {
				w.Net.Cut(a.ID, b.ID)
				w.Net.Cut(b.ID, a.ID)
			}
		}
	}

	switch c.rand.IntN(8) {
	case 0:
		isolate(n)
	case 1:
		isolate(w.Nodes[:2]...)
	case 2: // the node's renewals stay in flight while the others move on
		isolate(n)
		c.run(200*time.Millisecond, load)
		n.Pause()
		c.run(lasts, load)
		n.Resume()
	case 3: // the node returns on a side of its own
		n.Crash(c.rand.IntN(2) == 0)
		c.run(time.Second, load)
		isolate(n)
		n.Start()
	case 4:
		n.Leave(time.Second)
		c.run(2*time.Second, load)
		isolate(n)
		n.Start()
	case 5: // the node crashes with renewals in flight, and returns to the others
		isolate(n)
		c.run(200*time.Millisecond, load)
		n.Crash(true)
	case 6: // a second partition interrupts the merge
		isolate(n)
		c.run(lasts, load)
		w.Net.HealAll()
		c.dropAll(wire.KindMigrate)
		c.run(1500*time.Millisecond, load)
		w.Net.Drop = nil
		c.run(time.Duration(c.rand.IntN(300))*time.Millisecond, load)
		isolate(w.Nodes[c.rand.IntN(len(w.Nodes))])
	case 7: // of three sides, two merge first
		isolate(w.Nodes[0])
		isolate(w.Nodes[1])
		c.run(lasts, load)
		w.Net.HealAll()
		isolate(n)
	}
	c.run(lasts, load)
	w.Net.HealAll()
	if !n.Up {
		n.Start()
	}
	c.run(time.Second, load)
}
