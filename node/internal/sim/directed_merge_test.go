package sim

import (
	"slices"
	"testing"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/protocol/heartbeat"
	"headroom/node/lineage"
	"headroom/node/partition"
	"headroom/node/wire"
)

// halfWritten lets the master m of k apply a write that reaches all replicas but
// one, and nobody sends it again.
func (d *Data) halfWritten(m *Node, writer *Client, k *key, without cluster.NodeID) {
	d.W.Net.Drop = func(from, to cluster.NodeID, kind wire.Kind, _ []byte) bool {
		return from == m.ID && (kind == wire.KindReplicate && to == without || kind == wire.KindAdopt)
	}
	writer.Do(wire.KindPut, k, nil)
	_ = d.W.Run(5 * time.Millisecond) // errors show in W.Err
	for _, n := range d.W.Nodes {
		d.W.Net.Cut(writer.ID, n.ID)
	}
}

// healClients ends all cuts when no client sends again what it began before.
func (d *Data) healClients() {
	_ = d.W.Run(opTimeout) // an error shows in W.Err
	d.W.Net.HealAll()
}

// replicasOf are the members beside m that have a copy of k's partition, which m
// masters, in the order in which they would serve.
func (d *Data) replicasOf(m *Node, k *key) (ids []cluster.NodeID) {
	c := m.proc.spaces[k.space].Committed()
	for _, i := range c.Plan.Parts[k.pid()].WriteSet {
		if n := c.View.Members[i].Node; n != m.ID {
			ids = append(ids, n)
		}
	}
	return ids
}

// masters reports whether n is the working master of k's partition, which it may
// serve only after it has asked others.
func (d *Data) masters(n *Node, k *key) bool {
	i, ok := n.proc.spaces[k.space].Routes.Master(k.pid())
	return ok && n.View().Members[i].Node == n.ID
}

// formerMasterLost takes a partition from a master that has a write in flight,
// which one of its replicas has and the other has not, and then the master from
// the cluster, before it has handed the write to the next one.
func formerMasterLost(seed uint64) error {
	d := directedData(Config{Nodes: 5, Seed: seed}, DataConfig{Spaces: []SpaceConfig{{RF: 3}}})
	defer d.Close()
	k := d.keys[0]
	m := d.master(k)
	d.halfWritten(m, d.Clients[0], k, d.replicasOf(m, k)[seed%2])
	m.Quiesce()
	d.W.step("another node serves the partition", func() bool {
		return slices.ContainsFunc(d.W.allBut(m), func(n *Node) bool { return n.Serves() && d.masters(n, k) })
	})
	m.Crash(true)
	_ = d.Await("redundancy after the crash", 20*time.Second, d.Settled)
	d.healClients()
	return d.judged()
}

// lostWhileComparing does the same without a handover, and then takes the next
// master, too, after it has told a reader of the write and before it has compared
// its copy with the other. That is a second crash without redundancy: what the
// reader was told is taken back, as it was never acknowledged, but the copies that
// are left must be equal.
func lostWhileComparing(seed uint64) (takenBack bool, err error) {
	d := directedData(Config{Nodes: 5, Seed: seed}, DataConfig{Spaces: []SpaceConfig{{RF: 3}}})
	defer d.Close()
	k := d.keys[0]
	m, writer, reader := d.master(k), d.Clients[0], d.NewClient(0)
	_ = d.W.Run(200 * time.Millisecond) // errors show in W.Err
	d.halfWritten(m, writer, k, d.replicasOf(m, k)[seed%2])
	m.Crash(true)
	d.W.Net.Drop = func(_, _ cluster.NodeID, kind wire.Kind, _ []byte) bool { return kind == wire.KindMigrate }
	var next *Node
	d.W.step("the next master serves", func() bool {
		i := slices.IndexFunc(d.W.Nodes, func(n *Node) bool { return n.Up && n.View().Index(m.ID) < 0 && n.Serves() && d.masters(n, k) })
		if i >= 0 {
			next = d.W.Nodes[i]
		}
		return i >= 0
	})
	if next == nil {
		return false, d.W.Err
	}
	told := false
	reader.Do(wire.KindGet, k, func() { told = true })
	d.W.step("the reader is told", func() bool { return told })
	shown := d.holds(next, k) == k.writes[len(k.writes)-1] // reads wait for none that it knows to be in flight
	next.Crash(true)
	d.W.Net.Drop = nil
	d.OneSided = true // what was read may be taken back
	_ = d.Await("redundancy after both crashes", 20*time.Second, d.Settled)
	d.healClients()
	err = d.judged()
	return shown && d.finalWrite(k) != k.writes[len(k.writes)-1], err
}

// holds is the write of k that a node has.
func (d *Data) holds(n *Node, k *key) *write {
	_, b, _ := n.proc.spaces[k.space].store.Get(&k.digest, nil)
	return k.find(writeID(b))
}

// twoSided starts a World with a client for each of two sides, and fills it.
func (d *Data) twoSided() {
	_ = d.Start() // errors show in W.Err
	d.NewClient(0)
	d.NewClient(0)
	_ = d.W.Run(200 * time.Millisecond)
	_ = d.Fill(d.Clients[0])
	d.OneSided = true
}

// representedWrite leaves the write of a lost master on one of two copies of the
// older side of a split, which then meet the newer side: the other copy stands
// for both, and the one that has the write is among the replicas.
func representedWrite(seed uint64) error {
	d := NewData(Config{Nodes: 6, Seed: seed}, DataConfig{Spaces: []SpaceConfig{{RF: 3}}})
	defer d.Close()
	d.twoSided()
	d.together(d.W.Nodes[:3], d.W.Nodes[3:])
	_ = d.Await("copies on either side", 20*time.Second, func() bool { return d.whole(d.W.Nodes[:3]) && d.whole(d.W.Nodes[3:]) })
	older, writer := d.W.Nodes[:3], d.Clients[0]
	if d.W.Nodes[3].View().Key.Less(older[0].View().Key) {
		older, writer = d.W.Nodes[3:], d.Clients[1]
	}
	k, m, without := d.representable(older)
	if k == nil {
		d.W.fail("no key fits: nothing is proven")
		return d.W.Err
	}
	d.halfWritten(m, writer, k, without)
	m.Crash(true)
	d.W.Net.Drop = func(_, _ cluster.NodeID, kind wire.Kind, _ []byte) bool { return kind == wire.KindPrepare }
	for _, x := range d.W.Nodes {
		for _, y := range d.W.Nodes {
			d.W.Net.Heal(x.ID, y.ID)
		}
	}
	d.W.step("all that are left hear each other, and nobody else", func() bool {
		return !slices.ContainsFunc(d.W.allBut(m), func(n *Node) bool {
			ps := n.Heartbeat.Peers()
			return len(ps) != len(d.W.Nodes)-2 || slices.ContainsFunc(ps, func(p heartbeat.Peer) bool { return p.Member.Node == m.ID })
		})
	})
	d.W.Net.Drop = nil
	d.W.step("one View of them", d.W.OneView)
	_ = d.Await("redundancy after the merge", 20*time.Second, d.Settled)
	d.healClients()
	return d.judged()
}

// whole reports whether a side has nothing left to migrate of what it has.
func (d *Data) whole(side []*Node) bool {
	return !slices.ContainsFunc(side, func(n *Node) bool { return !n.Serves() || n.proc.core.OwnProgress().Partitions > 0 })
}

// representable finds a key that both sides serve and of which, when its master m
// on this side is lost and all others are together, one copy of the side stands
// for the other, which is a replica.
func (d *Data) representable(side []*Node) (k *key, m *Node, standsFor cluster.NodeID) {
	for _, k := range d.keys {
		i := slices.IndexFunc(side, func(n *Node) bool { return n.Serves() && d.serves(n, k) })
		serve := 0
		for _, n := range d.W.Nodes {
			if n.Serves() && d.serves(n, k) {
				serve++
			}
		}
		if i < 0 || serve < 2 {
			continue
		}
		v := &cluster.View{}
		for _, n := range d.W.allBut(side[i]) {
			v.Members = append(v.Members, cluster.Member{Node: n.ID, Inc: n.Inc, Addr: n.addr()})
		}
		cluster.SortMembers(v.Members)
		var row []cluster.NodeID // of this side, in the order of the table
		table := partition.NewTable(v, d.cfg.Spaces[0].RF)
		for _, x := range table.Row(k.pid()) {
			if n := v.Members[x].Node; slices.Contains(side, d.W.Node(n)) {
				row = append(row, n)
			}
		}
		if x := v.Index(row[1]); slices.Contains(table.Replicas(k.pid()), uint16(x)) {
			return k, side[i], row[0]
		}
	}
	return nil, nil, 0
}

// mergeThatDidNotEnd lets node 3 begin to merge with node 2, whose write it so
// gets, and then meet node 4 instead, which wrote the record alone meanwhile: the
// one that is discarded must be counted.
func mergeThatDidNotEnd(seed uint64) error {
	d := NewData(Config{Nodes: 3, Seed: seed}, DataConfig{Spaces: []SpaceConfig{{RF: 3}}})
	defer d.Close()
	_ = d.Start() // errors show in W.Err
	two, three, four := d.W.Node(1), d.W.Node(2), d.W.Node(3)
	of4, of2 := d.NewClient(0), d.NewClient(0)
	_ = d.W.Run(200 * time.Millisecond)
	_ = d.Fill(of4)
	k := d.keys[0]
	d.OneSided = true
	d.together([]*Node{three, four}, []*Node{two})
	_ = d.Await("copies on either side", 20*time.Second, func() bool { return d.whole([]*Node{three, four}) && d.whole([]*Node{two}) })
	d.putBy(of2, k)
	d.W.Net.Drop = func(_, _ cluster.NodeID, kind wire.Kind, _ []byte) bool { return kind == wire.KindMigrate }
	d.together([]*Node{four}, []*Node{three, two})
	if !d.masters(three, k) {
		d.W.fail("node%d does not serve what it is to take in: nothing is proven", three.ID)
	}
	done := false
	of2.Do(wire.KindGet, k, func() { done = true })
	d.W.step("node 3 has asked node 2", func() bool { return done })
	d.putBy(of4, k)
	last := k.writes[len(k.writes)-1]
	d.W.Net.Drop = nil
	d.together([]*Node{three, four}, []*Node{two})
	_ = d.Await("the merge of 3 and 4", 20*time.Second, func() bool { return d.whole([]*Node{three, four}) })
	if lost := d.Conflicts(); d.W.Err == nil && lost != 1 {
		d.W.fail("%d versions counted as discarded, want one", lost)
	}
	d.W.Net.HealAll()
	if d.judged() == nil && d.finalWrite(k) != last {
		d.W.fail("key %d ends as %v, want %v", k.index, d.finalWrite(k), last)
	}
	return d.W.Err
}

// awayForManyViews lets a node stand still, or serve alone, for more Views than
// any history or line remembers, while the others put and delete what it has.
func awayForManyViews(seed uint64) error {
	d := directedData(Config{Nodes: 4, Seed: seed}, DataConfig{Spaces: []SpaceConfig{{RF: 3}}, Mortal: 160})
	defer d.Close()
	outer := d.NewClient(0)
	_ = d.W.Run(200 * time.Millisecond) // errors show in W.Err
	away, alone := d.W.Nodes[seed%4], seed%3 == 0
	others := d.W.allBut(away)
	if d.OneSided = alone; alone {
		d.together(others, []*Node{away})
	} else {
		away.Pause()
		d.W.step("a View without the paused node", func() bool { return len(others[0].View().Members) == len(others) })
	}
	began := others[0].View().Key.Counter
	for i, k := range d.keys {
		switch {
		case i%4 == 0:
			d.put(k)
		case i%4 == 1:
			d.Clients[0].Do(wire.KindDelete, k, nil)
		case i%4 == 2 && alone && d.serves(away, k):
			d.putBy(outer, k)
		}
	}
	for d.W.Err == nil && others[0].View().Key.Counter <= began+lineage.MaxViews+2 {
		next := others[0].View().Key.Counter + 1
		for _, n := range others {
			n.Membership.Recluster(n.Now())
			n.turn()
		}
		d.W.step("another View", func() bool { return others[0].View().Key.Counter >= next })
		_ = d.W.Run(50 * time.Millisecond)
	}
	newest := others[0].Membership.History()
	if known := partition.CommonAncestor(newest, away.Membership.History()); d.W.Err == nil && !known.IsZero() {
		d.W.fail("node%d and the others remember %v: nothing is proven", away.ID, known)
	}
	away.Resume()
	d.W.Net.HealAll()
	return d.judged()
}

func TestANodeThatMissedMoreViewsThanAreRememberedIsComparedWhole(t *testing.T) {
	if testing.Short() {
		t.Skip("slow: run make test FULL=1")
	}
	for seed := range uint64(3) { // the first of them alone, the others paused
		if err := awayForManyViews(seed); err != nil {
			t.Errorf("seed %d: %v", seed, err)
		}
	}
}

func TestTwoCrashesWithinAComparisonLeaveEqualCopies(t *testing.T) {
	if testing.Short() {
		t.Skip("slow: run make test FULL=1")
	}
	taken := 0
	for seed := range uint64(8) {
		back, err := lostWhileComparing(seed)
		if err != nil {
			t.Errorf("seed %d: %v", seed, err)
		}
		if back {
			taken++
		}
	}
	if t.Logf("of 8 writes that a reader was told of, %d were taken back", taken); taken == 0 {
		t.Error("nothing was taken back: this proves nothing")
	}
}
