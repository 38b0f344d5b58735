package sim

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/protocol/txn"
	"headroom/node/record"
	"headroom/node/wire"
)

// Operator actions of the scenarios in this file, as counted in World.FaultCounts.
const (
	actionTruncate = "truncate"
	actionExpiry   = "expiry during a cut link"
)

var truncation = scenario{"truncation", onClusters(runTruncation)}

// replyFunc is a framing.LocalCaller.
type replyFunc func(r *wire.Reply)

func (f replyFunc) Replied(_ uint64, r *wire.Reply) { f(r) }

// anyNode returns a random node if it is running, else nil.
func (c *linkedCluster) anyNode() *Node {
	if n := c.World.Nodes[c.group.rand.IntN(len(c.World.Nodes))]; n.Up && !n.Paused {
		return n
	}
	return nil
}

// ask sends a request to a random node, and reports whether that node is running.
func (c *linkedCluster) ask(kind wire.Kind, q wire.Request, reply replyFunc) bool {
	n := c.anyNode()
	if n == nil {
		return false
	}
	n.proc.core.Submit(&txn.Request{Kind: kind, Request: q, From: txn.RequestSource{Conn: reply}})
	n.proc.scheduleSweep(true)
	n.scheduleTick()
	return true
}

// truncate runs the operator's truncate command on a node.
func (c *linkedCluster) truncate(n *Node, set string, done func(error)) {
	c.World.countFault(actionTruncate)
	n.proc.namespaces[0].Truncate(set, 0, done)
	n.runControlTurn()
	n.scheduleTick()
}

// interval is when an operation ran. end is cluster.Never until it has been acknowledged.
type interval struct{ begin, end cluster.Instant }

// counterLoad increments and reads counters, and truncates their sets.
type counterLoad struct {
	x           *linkedCluster
	increments  [][]*interval // by key
	truncations map[string][]*truncationRun
	waitUntil   []cluster.Instant // by key: its last request may be in flight until then
}

func newCounterLoad(x *linkedCluster) *counterLoad {
	keys := len(x.group.keys)
	return &counterLoad{x, make([][]*interval, keys), map[string][]*truncationRun{}, make([]cluster.Instant, keys)}
}

// truncationRun is one command. If it is not acknowledged, it takes effect before latest or never.
type truncationRun struct {
	interval
	latest cluster.Instant
}

func setOf(key int) string { return []string{"a", "b", ""}[key%3] }

// bounds returns the values that a counter may show to a request that ran during at. An
// increment is gone if it ended before an acknowledged truncation began. It must be counted if
// it began after every truncation that may have taken effect.
func (c *counterLoad) bounds(key int, at interval) (least, most int64) {
	var cleared, safe cluster.Instant
	for _, t := range slices.Concat(c.truncations[setOf(key)], c.truncations[""]) {
		if t.end < at.begin {
			cleared = max(cleared, t.begin)
		}
		safe = max(safe, min(t.end, t.latest))
	}
	for _, inc := range c.increments[key] {
		if inc.end >= cleared {
			most++
		}
		if inc.begin > safe && inc.end < at.begin {
			least++
		}
	}
	return least, most
}

// access increments or reads a counter, and checks the value in the reply.
func (c *counterLoad) access(key int, increment bool) {
	w := c.x.World
	if w.now < c.waitUntil[key] {
		return
	}
	at := &interval{w.now, cluster.Never}
	kind, q := wire.KindGet, wire.Request{Digest: c.x.group.keys[key], TTL: wire.TTLNever}
	if increment {
		kind, c.increments[key] = wire.KindOperate, append(c.increments[key], at)
		q.Body, _ = wire.AppendOps(nil, setOf(key), record.Value{},
			[]record.Op{{Kind: record.OpAdd, Bin: "v", Value: record.Int(1)}, {Kind: record.OpRead, Bin: "v"}})
	}
	c.waitUntil[key] = w.now.Add(opTimeout + time.Second)
	sent := c.x.ask(kind, q, func(r *wire.Reply) {
		c.waitUntil[key] = 0
		if r.Status == wire.StatusInDoubt {
			return
		}
		at.end = w.now
		if r.Status != wire.StatusOK && r.Status != wire.StatusNotFound {
			c.forget(key, at)
			return
		}
		c.x.group.Acked++
		got := counterIn(kind, r)
		if least, most := c.bounds(key, *at); got < least || got > most {
			w.fail("counter %d of set %q is %d, want %d to %d", key, setOf(key), got, least, most)
		}
	})
	if !sent {
		c.waitUntil[key] = 0
		c.forget(key, at)
	}
}

// counterIn returns the value in the reply to a get or operate, zero if there is no record.
func counterIn(kind wire.Kind, r *wire.Reply) (value int64) {
	bins, _ := wire.ParseResults(r.Bins)
	if kind == wire.KindGet {
		bins = slices.Collect(record.Bins(r.Bins).All())
	}
	for _, b := range bins {
		value, _ = b.Value.Int()
	}
	return value
}

// forget drops an increment that was certainly not applied.
func (c *counterLoad) forget(key int, inc *interval) {
	c.increments[key] = slices.DeleteFunc(c.increments[key], func(i *interval) bool { return i == inc })
}

// load runs random requests for d.
func (c *counterLoad) load(d time.Duration) error {
	s := c.x.group
	for end := s.now.Add(d); s.now < end; {
		c.access(s.rand.IntN(len(s.keys)), s.rand.IntN(3) > 0)
		if err := s.Run(time.Duration(1+s.rand.IntN(4)) * time.Millisecond); err != nil {
			return err
		}
	}
	return nil
}

// truncate truncates a set. acked is called soon after the acknowledgement, with the node that gave it.
func (c *counterLoad) truncate(set string, acked func(n *Node)) {
	w, n := c.x.World, c.x.anyNode()
	if n == nil {
		return
	}
	t := &truncationRun{interval{w.now, cluster.Never}, w.now.Add(10 * time.Second)}
	c.truncations[set] = append(c.truncations[set], t)
	for key := range c.increments { // so that the truncation overtakes writes in flight
		w.After(time.Duration(c.x.group.rand.IntN(8000))*time.Microsecond, func() { c.access(key, true) })
	}
	c.x.truncate(n, set, func(err error) {
		if err == nil {
			t.end = w.now
			w.After(0, func() { acked(n) })
		}
	})
}

// runTruncation truncates sets of counters under load, in an AP or strong-consistency namespace, in
// memory or on devices. Nodes crash or pause before, during and after a truncation. The node that
// acknowledged it may crash immediately, and with commit-to-device all nodes may.
func runTruncation(seed uint64, log func(string)) (*Clusters, error) {
	r := rand.New(rand.NewPCG(seed, 80))
	nsConfig := NamespaceConfig{RF: 2, Available: r.IntN(3) != 0}
	if r.IntN(2) == 0 {
		nsConfig.DeviceConfig = DeviceConfig{Devices: 1, Blocks: 96, WriteBlock: 4096, CommitToDevice: r.IntN(3) > 0,
			Latency: 200 * time.Microsecond}
	}
	s := NewClusters(1, Config{Nodes: 3 + r.IntN(2), Seed: seed, Log: log, Net: NetConfig{ReportClosedPorts: true, SlowFrame: 0.1}},
		DataConfig{Namespaces: []NamespaceConfig{nsConfig}, UsedPartitions: 6, Keys: 24, MaxClockSkew: time.Second,
			ReapEvery: time.Duration(100+r.IntN(3000)) * time.Millisecond})
	if err := s.Start(); err != nil {
		return s, err
	}
	x := s.clusters[0]
	c := newCounterLoad(x)
	healthy := func() bool { return x.isHealthy() && (nsConfig.Available || x.settledWithAllVotes()) }
	if err := s.Run(time.Second); err != nil { // a strong namespace gets its roster
		return s, err
	}
	// If a View change meets the first write of a partition, its replica has to be filled, and a crash
	// at that moment leaves the partition unavailable. So all partitions get records first.
	for key := range s.keys {
		c.access(key, true)
	}
	if err := s.Run(time.Second); err != nil {
		return s, err
	}
	for range 5 {
		acked := func(*Node) {}
		switch r.IntN(4) {
		case 0:
			x.oneFault(r)
		case 1:
			x.World.After(time.Duration(r.IntN(20))*time.Millisecond, func() { x.oneFault(r) })
		case 2:
			acked = func(n *Node) { x.crashFor(n, 500*time.Millisecond) }
		case 3:
			acked = func(*Node) { x.powerCut(nsConfig.CommitToDevice) }
		}
		if err := c.load(time.Duration(r.IntN(200)) * time.Millisecond); err != nil {
			return s, err
		}
		c.truncate(setOf(r.IntN(3)), acked)
		for end := s.now.Add(40 * time.Second); ; {
			if err := c.load(2 * time.Second); err != nil {
				return s, err
			}
			if healthy() {
				break
			}
			if s.now > end {
				return s, fmt.Errorf("no full redundancy 40 s after a truncation: %s", x.World.describeNodes())
			}
		}
	}
	if err := s.settle(); err != nil { // which waits for the sweep
		return s, err
	}
	return s, x.CheckStores()
}

// TestATruncateCoversTheLastWritesOfAFailedNode crashes the node with the fastest clock while it stores increments, and
// truncates before the other clocks have reached their stamps.
func TestATruncateCoversTheLastWritesOfAFailedNode(t *testing.T) {
	nsConfig := NamespaceConfig{RF: 2, Available: true,
		DeviceConfig: DeviceConfig{Devices: 1, Blocks: 96, WriteBlock: 4096, CommitToDevice: true,
			Latency: 200 * time.Microsecond}}
	for seed := range uint64(8) {
		s := NewClusters(1, Config{Nodes: 3, Seed: seed, Net: NetConfig{ReportClosedPorts: true}},
			DataConfig{Namespaces: []NamespaceConfig{nsConfig}, UsedPartitions: 6, Keys: 24})
		x := s.clusters[0]
		fast := x.World.Nodes[seed%3]
		fast.WallOffset = 5 * time.Second
		err := s.Start()
		c := newCounterLoad(x)
		if err := errors.Join(err, c.load(time.Second), s.Run(time.Second)); err != nil {
			t.Fatal(err)
		}
		for _, other := range x.World.Nodes {
			x.World.Net.Cut(fast.ID, other.ID)
		}
		for key := range s.keys {
			c.access(key, true)
		}
		x.World.After(10*time.Millisecond, func() { x.crashFor(fast, 3*time.Second) })
		x.World.After(2*time.Second, x.World.Net.HealAll)
		x.World.After(time.Second, func() {
			for len(c.truncations) == 0 {
				c.truncate("", func(*Node) {})
			}
		})
		if err := errors.Join(s.Run(6*time.Second), c.load(time.Second)); err != nil || c.truncations[""][0].end == cluster.Never {
			t.Errorf("seed %d: %v; the truncate ran during %v", seed, err, c.truncations[""][0].interval)
		}
		s.Close()
	}
}

func (c *linkedCluster) crashFor(n *Node, d time.Duration) {
	n.Crash(false)
	c.World.After(d, n.Start)
}

// powerCut crashes all nodes at once, if that loses no acknowledged write.
func (c *linkedCluster) powerCut(durable bool) {
	if !durable {
		return
	}
	for _, n := range c.World.Nodes {
		c.crashFor(n, 100*time.Millisecond)
	}
}

// runExpiryDuringCut cuts the links between clusters while their clients write with and without
// a TTL and touch records, an operator truncates, and nodes fail. The cut outlasts the TTLs.
// Afterwards the clusters must be equal, and no truncated write may be back.
func runExpiryDuringCut(seed uint64, log func(string)) (*Clusters, error) {
	r := rand.New(rand.NewPCG(seed, 81))
	n := 2 + r.IntN(2)
	s := NewClusters(n, Config{Nodes: 2 + r.IntN(2), Seed: seed, Log: log, Net: NetConfig{ReportClosedPorts: true}},
		DataConfig{UsedPartitions: 6, Keys: 90, MaxClockSkew: 200 * time.Millisecond,
			ReapEvery: time.Duration(300+r.IntN(4000)) * time.Millisecond})
	if r.IntN(2) == 0 {
		s.ShipsTo = func(from, to int) bool { return (from+1)%n == to }
	}
	if err := s.Start(); err != nil {
		return s, err
	}
	s.RecordsExpire = true
	var truncated []map[record.Digest]record.Version
	if err := s.Run(2 * time.Second); err != nil { // the links catch up
		return s, err
	}
	for range 2 {
		for i := range n * n {
			s.Cut(i/n, i%n, true)
		}
		s.clusters[0].World.countFault(actionExpiry)
		for range 4 {
			if err := s.actDuringCut(r, s.clusters[r.IntN(n)], &truncated); err != nil {
				return s, err
			}
		}
		rest := time.Duration(3000+r.IntN(2000)) * time.Millisecond
		if r.IntN(8) == 0 { // long enough for the reaper to decide about the expired records
			rest += time.Duration(30+r.IntN(45)) * time.Second
		}
		if err := s.Run(rest); err != nil {
			return s, err
		}
		if err := s.settle(); err != nil {
			return s, err
		}
	}
	for _, versions := range truncated {
		for i, d := range s.keys {
			if h := s.clusters[0].stateOfKey(&d); h.id != 0 && !h.version.Later(versions[d]) {
				return s, fmt.Errorf("key %d has write %d, which was truncated", i, h.id)
			}
		}
	}
	return s, nil
}

// actDuringCut lets the clients and the operator of one cluster act. For each acknowledged
// truncation it adds the versions that were acknowledged before to truncated.
func (c *Clusters) actDuringCut(r *rand.Rand, x *linkedCluster, truncated *[]map[record.Digest]record.Version) error {
	if x.isHealthy() && r.IntN(2) == 0 {
		x.oneFault(r)
	}
	c.TTL = uint32(r.IntN(3)) // zero: never expires
	if err := c.load(time.Duration(100+r.IntN(400))*time.Millisecond, 8*time.Millisecond, x.index); err != nil {
		return err
	}
	for range r.IntN(10) {
		x.ask(wire.KindTouch, wire.Request{Digest: c.keys[r.IntN(len(c.keys))],
			TTL: []uint32{1, 2, wire.TTLNever}[r.IntN(3)]}, func(*wire.Reply) {})
	}
	if n := x.anyNode(); n != nil && r.IntN(4) == 0 {
		before := maps.Clone(x.latestAcked)
		x.truncate(n, "", func(err error) {
			if err == nil {
				*truncated = append(*truncated, before)
			}
		})
	}
	return c.Run(200 * time.Millisecond)
}
