package sim

import (
	"slices"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/node/cluster"
	"headroom/node/internal/protocol/heartbeat"
	"headroom/node/lineage"
	"headroom/node/partition"
	"headroom/node/wire"
)

// halfWritten makes the master m of k apply a write that reaches all replicas except without. The client
// is cut off, so it cannot retry.
func (d *DataPlane) halfWritten(m *Node, writer *Client, k *testKey, without cluster.NodeID) {
	d.World.Net.Drop = func(from, to cluster.NodeID, kind wire.Kind, _ []byte) bool {
		return from == m.ID && (kind == wire.KindReplicate && to == without || kind == wire.KindAdopt)
	}
	writer.Do(wire.KindPut, k, nil)
	_ = d.World.Run(5 * time.Millisecond) // errors are in World.Err
	for _, n := range d.World.Nodes {
		d.World.Net.Cut(writer.ID, n.ID)
	}
}

// healClients waits until the clients' operations have timed out, and then heals all links.
func (d *DataPlane) healClients() {
	_ = d.World.Run(opTimeout) // errors are in World.Err
	d.World.Net.HealAll()
}

// replicasOf returns the nodes other than the master m that have a replica of k's partition, in the
// order in which they would become master.
func (d *DataPlane) replicasOf(m *Node, k *testKey) (ids []cluster.NodeID) {
	c := m.proc.namespaces[k.namespaceIndex].CommittedPlan()
	for _, i := range c.Plan.Partitions[k.pid()].WriteSet {
		if n := c.View.Members[i].Node; n != m.ID {
			ids = append(ids, n)
		}
	}
	return ids
}

// masters reports whether n is the acting master of k's partition. It may still have to query other
// replicas before it responds.
func (d *DataPlane) masters(n *Node, k *testKey) bool {
	i, ok := n.proc.namespaces[k.namespaceIndex].Routes.Master(k.pid())
	return ok && n.View().Members[i].Node == n.ID
}

// formerMasterLost moves a partition away from a master whose write in flight has reached only one of
// two replicas. That node then crashes before it has passed the write to the new master.
func formerMasterLost(seed uint64) error {
	d := directedData(Config{Nodes: 5, Seed: seed}, DataConfig{Namespaces: []NamespaceConfig{{RF: 3, Available: true}}})
	defer d.Close()
	k := d.keys[0]
	m := d.master(k)
	d.halfWritten(m, d.Clients[0], k, d.replicasOf(m, k)[seed%2])
	m.Quiesce()
	d.World.step("another node serves the partition", func() bool {
		return slices.ContainsFunc(d.World.nodesExcept(m), func(n *Node) bool { return n.Serves() && d.masters(n, k) })
	})
	m.Crash(true)
	_ = d.Await("redundancy after the crash", 20*time.Second, d.IsConverged)
	d.healClients()
	return d.settleAndCheck()
}

// lostWhileComparing crashes a master whose write in flight has reached only one of two replicas. The
// next master returns that write to a reader, and crashes before it has compared its replica with the
// other. This second crash exceeds the redundancy, so the unacknowledged write may be rolled back, which
// takenBack reports. The remaining replicas must still be identical.
func lostWhileComparing(seed uint64) (takenBack bool, err error) {
	d := directedData(Config{Nodes: 5, Seed: seed}, DataConfig{Namespaces: []NamespaceConfig{{RF: 3, Available: true}}})
	defer d.Close()
	k := d.keys[0]
	m, writer, reader := d.master(k), d.Clients[0], d.NewClient(0)
	_ = d.World.Run(200 * time.Millisecond) // errors are in World.Err
	d.halfWritten(m, writer, k, d.replicasOf(m, k)[seed%2])
	m.Crash(true)
	d.World.Net.Drop = func(_, _ cluster.NodeID, kind wire.Kind, _ []byte) bool { return kind == wire.KindMigrate }
	var next *Node
	d.World.step("the next master serves", func() bool {
		i := slices.IndexFunc(d.World.Nodes,
			func(n *Node) bool { return n.Up && n.View().Index(m.ID) < 0 && n.Serves() && d.masters(n, k) })
		if i >= 0 {
			next = d.World.Nodes[i]
		}
		return i >= 0
	})
	if next == nil {
		return false, d.World.Err
	}
	told := false
	reader.Do(wire.KindGet, k, func() { told = true })
	d.World.step("the read returns", func() bool { return told })
	shown := d.holds(next, k) == k.writes[len(k.writes)-1] // the new master does not know that the write is incomplete
	next.Crash(true)
	d.World.Net.Drop = nil
	d.AllowSplitBrain = true // the value that was read may be rolled back
	_ = d.Await("redundancy after both crashes", 20*time.Second, d.IsConverged)
	d.healClients()
	err = d.settleAndCheck()
	return shown && d.finalWrite(k) != k.writes[len(k.writes)-1], err
}

// holds returns the write of k that a node has stored.
func (d *DataPlane) holds(n *Node, k *testKey) *write {
	_, b, _ := n.proc.namespaces[k.namespaceIndex].store.Get(&k.digest, nil)
	return k.findPut(writeID(b))
}

// twoSided starts the cluster with one client for each side of a network partition, and writes all keys.
func (d *DataPlane) twoSided() {
	_ = d.Start() // errors are in World.Err
	d.NewClient(0)
	d.NewClient(0)
	_ = d.World.Run(200 * time.Millisecond)
	_ = d.WriteAllKeys(d.Clients[0])
	d.AllowSplitBrain = true
}

// representedWrite leaves the write of a crashed master on one of two replicas on the side of a network
// partition that has the older view. In the merge with the other side, the replica without the write
// represents both, and the node with the write is assigned a replica.
func representedWrite(seed uint64) error {
	d := NewDataPlane(Config{Nodes: 6, Seed: seed}, DataConfig{Namespaces: []NamespaceConfig{{RF: 3, Available: true}}})
	defer d.Close()
	d.twoSided()
	d.splitInto(d.World.Nodes[:3], d.World.Nodes[3:])
	_ = d.Await("full replicas on both sides", 20*time.Second, func() bool { return d.isMigrated(d.World.Nodes[:3]) && d.isMigrated(d.World.Nodes[3:]) })
	older, writer := d.World.Nodes[:3], d.Clients[0]
	if d.World.Nodes[3].View().Key.Less(older[0].View().Key) {
		older, writer = d.World.Nodes[3:], d.Clients[1]
	}
	k, m, without := d.representable(older)
	if k == nil {
		d.World.fail("proves nothing: no key has the required placement")
		return d.World.Err
	}
	d.halfWritten(m, writer, k, without)
	m.Crash(true)
	d.World.Net.Drop = func(_, _ cluster.NodeID, kind wire.Kind, _ []byte) bool { return kind == wire.KindPrepare }
	for _, x := range d.World.Nodes {
		for _, y := range d.World.Nodes {
			d.World.Net.Heal(x.ID, y.ID)
		}
	}
	d.World.step("the surviving nodes hear exactly each other", func() bool {
		return !slices.ContainsFunc(d.World.nodesExcept(m), func(n *Node) bool {
			ps := n.Heartbeat.Peers()
			return len(ps) != len(d.World.Nodes)-2 || slices.ContainsFunc(ps, func(p heartbeat.Peer) bool { return p.Member.Node == m.ID })
		})
	})
	d.World.Net.Drop = nil
	d.World.step("one view of the surviving nodes", d.World.AllServeOneView)
	_ = d.Await("redundancy after the merge", 20*time.Second, d.IsConverged)
	d.healClients()
	return d.settleAndCheck()
}

// isMigrated reports whether the nodes of a side serve and have finished their migrations.
func (d *DataPlane) isMigrated(side []*Node) bool {
	return !slices.ContainsFunc(side, func(n *Node) bool { return !n.Serves() || n.proc.core.OwnProgress().Partitions > 0 })
}

// representable finds a key for representedWrite. Both sides serve it, and m is its master on side. In a
// view of all nodes but m, the replica on standsFor represents the side's other replica, whose node is
// assigned the partition.
func (d *DataPlane) representable(side []*Node) (k *testKey, m *Node, standsFor cluster.NodeID) {
	for _, k := range d.keys {
		i := slices.IndexFunc(side, func(n *Node) bool { return n.Serves() && d.serves(n, k) })
		serve := 0
		for _, n := range d.World.Nodes {
			if n.Serves() && d.serves(n, k) {
				serve++
			}
		}
		if i < 0 || serve < 2 {
			continue
		}
		v := &cluster.View{}
		for _, n := range d.World.nodesExcept(side[i]) {
			v.Members = append(v.Members, cluster.Member{Node: n.ID, Inc: n.Inc, Addr: n.addr()})
		}
		cluster.SortMembers(v.Members)
		var row []cluster.NodeID // the nodes of this side, in the order of the table
		table := partition.NewTable(v, d.cfg.Namespaces[0].RF)
		for _, x := range table.RankedMembers(k.pid()) {
			if n := v.Members[x].Node; slices.Contains(side, d.World.Node(n)) {
				row = append(row, n)
			}
		}
		if x := v.Index(row[1]); slices.Contains(table.Replicas(k.pid()), uint16(x)) {
			return k, side[i], row[0]
		}
	}
	return nil, nil, 0
}

// interruptedMerge makes one node begin a merge with a second, whose write it receives. It then merges
// with a third node instead, which has written the same record in isolation. The discarded write must be
// counted.
func interruptedMerge(seed uint64) error {
	d := NewDataPlane(Config{Nodes: 3, Seed: seed}, DataConfig{Namespaces: []NamespaceConfig{{RF: 3, Available: true}}})
	defer d.Close()
	_ = d.Start() // errors are in World.Err
	two, three, four := d.World.Node(1), d.World.Node(2), d.World.Node(3)
	of4, of2 := d.NewClient(0), d.NewClient(0)
	_ = d.World.Run(200 * time.Millisecond)
	_ = d.WriteAllKeys(of4)
	k := d.keys[0]
	d.AllowSplitBrain = true
	d.splitInto([]*Node{three, four}, []*Node{two})
	_ = d.Await("full replicas on both sides", 20*time.Second, func() bool { return d.isMigrated([]*Node{three, four}) && d.isMigrated([]*Node{two}) })
	d.putBy(of2, k)
	d.World.Net.Drop = func(_, _ cluster.NodeID, kind wire.Kind, _ []byte) bool { return kind == wire.KindMigrate }
	d.splitInto([]*Node{four}, []*Node{three, two})
	if !d.masters(three, k) {
		d.World.fail("proves nothing: node%d is not the master of the merge", three.ID)
	}
	done := false
	of2.Do(wire.KindGet, k, func() { done = true })
	d.World.step("the master has queried the unmerged replica", func() bool { return done })
	d.putBy(of4, k)
	last := k.writes[len(k.writes)-1]
	d.World.Net.Drop = nil
	d.splitInto([]*Node{three, four}, []*Node{two})
	_ = d.Await("the second merge", 20*time.Second, func() bool { return d.isMigrated([]*Node{three, four}) })
	if lost := d.Conflicts(); d.World.Err == nil && lost != 1 {
		d.World.fail("%d conflicts were counted, want 1", lost)
	}
	d.World.Net.HealAll()
	if d.settleAndCheck() == nil && d.finalWrite(k) != last {
		d.World.fail("key %d has the final value of %v, want %v", k.index, d.finalWrite(k), last)
	}
	return d.World.Err
}

// awayForManyViews pauses or isolates a node for more views than any history or lineage remembers, while
// the others overwrite and delete its records.
func awayForManyViews(seed uint64) error {
	d := directedData(Config{Nodes: 4, Seed: seed}, DataConfig{Namespaces: []NamespaceConfig{{RF: 3, Available: true}}, DeletableKeys: 160})
	defer d.Close()
	outer := d.NewClient(0)
	_ = d.World.Run(200 * time.Millisecond) // errors are in World.Err
	away, alone := d.World.Nodes[seed%4], seed%3 == 0
	others := d.World.nodesExcept(away)
	d.AllowSplitBrain = alone
	if alone {
		d.splitInto(others, []*Node{away})
	} else {
		away.Pause()
		d.World.step("a view without the paused node", func() bool { return len(others[0].View().Members) == len(others) })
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
	for d.World.Err == nil && others[0].View().Key.Counter <= began+lineage.MaxViews+2 {
		next := others[0].View().Key.Counter + 1
		for _, n := range others {
			n.Membership.Recluster(n.Now())
			n.runControlTurn()
		}
		d.World.step("another view", func() bool { return others[0].View().Key.Counter >= next })
		_ = d.World.Run(50 * time.Millisecond)
	}
	newest := others[0].Membership.History()
	if known := partition.CommonAncestor(newest, away.Membership.History()); d.World.Err == nil && !known.IsZero() {
		d.World.fail("proves nothing: node%d and the others still have the common view %v in their histories", away.ID, known)
	}
	away.Resume()
	d.World.Net.HealAll()
	return d.settleAndCheck()
}

func TestANodeThatMissedMoreViewsThanAreRememberedIsFullyCompared(t *testing.T) {
	testmark.Slow(t)
	for seed := range uint64(3) { // the node is isolated with seed 0, and paused with the others
		if err := awayForManyViews(seed); err != nil {
			t.Errorf("seed %d: %v", seed, err)
		}
	}
}

func TestTwoCrashesDuringAComparisonLeaveIdenticalReplicas(t *testing.T) {
	testmark.Slow(t)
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
	t.Logf("%d of 8 unacknowledged writes were rolled back after a read returned them", taken)
	if taken == 0 {
		t.Error("proves nothing: no write was rolled back")
	}
}
