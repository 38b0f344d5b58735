package sim

import (
	"slices"
	"time"

	"headroom/node/cluster"
	"headroom/node/disk/faulty"
	"headroom/node/wire"
)

// This file has the directed faults for strong-consistency namespaces. In each, clients run under
// continuous load, and the history of each record must be linearizable.

// strongWorld starts five nodes with a strong-consistency namespace under load.
func strongWorld(seed uint64, rf, parts int) (*DataPlane, error) {
	d := NewDataPlane(Config{Nodes: 5, Seed: seed, SkipInvariants: true},
		DataConfig{Namespaces: []NamespaceConfig{{RF: rf}}, Keys: 2 * parts, UsedPartitions: parts})
	if err := d.startTwoClients(); err != nil {
		return d, err
	}
	if err := d.WriteAllKeysRecorded(d.Clients[0]); err != nil {
		return d, err
	}
	for _, c := range d.Clients {
		c.Workload = Workload{ThinkTime: 20 * time.Millisecond, Mix: &Mix{Put: 0.3, Add: 0.1}}
	}
	return d, d.World.Err
}

// groups partitions the network into the given groups. The first client reaches only the first group,
// and the second client only the second.
func (d *DataPlane) groups(list ...[]cluster.NodeID) {
	d.World.Net.HealAll()
	for i, a := range list {
		for j, c := range d.Clients {
			for _, x := range a {
				if i != j {
					d.World.Net.Cut(c.ID, x)
					d.World.Net.Cut(x, c.ID)
				}
			}
		}
		for j, b := range list {
			for _, x := range a {
				for _, y := range b {
					if i != j {
						d.World.Net.Cut(x, y)
					}
				}
			}
		}
	}
}

// awaitGroup waits until the nodes of a group have their own view and have restored all replicas.
func (d *DataPlane) awaitGroup(group ...cluster.NodeID) error {
	return d.Await("the group has restored all replicas", 20*time.Second, func() bool {
		for _, id := range group {
			n := d.World.Node(id)
			v := n.View()
			if v == nil || len(v.Members) != len(group) || !n.Serves() || v.Key != d.World.Node(group[0]).View().Key {
				return false
			}
			if p := n.proc.core.OwnProgress(); p.View != v.Key || p.Partitions > 0 || p.Unavailable > 0 {
				return false
			}
		}
		return true
	})
}

// healAndCheck ends all faults, and runs the final checks.
func (d *DataPlane) healAndCheck() error {
	d.World.Net.Drop = nil
	d.World.EndAllFaults()
	if err := d.Await("redundancy after the fault", 40*time.Second, d.IsConverged); err != nil {
		return err
	}
	return d.stopAndCheckOperations()
}

// voterLosesState makes node 3 serve in a view with nodes 2 and 4, and then join nodes 1 and 5 with its
// data directory wiped or, if old is set, rolled back. Its vote must not count: the three would be a
// majority, and would take node 1's replicas for current.
func voterLosesState(seed uint64, old bool) error {
	d, err := strongWorld(seed, 3, 8)
	if err != nil {
		return err
	}
	votes := nodeNamespace{3, 0}
	before := d.stateDirs[votes].CloneAfterCrash(func() bool { return true })
	if !old {
		before = faulty.NewDir()
	}
	d.groups([]cluster.NodeID{1, 2, 3}, []cluster.NodeID{4, 5})
	if err := d.awaitGroup(1, 2, 3); err != nil {
		return err
	}
	_ = d.World.Run(300 * time.Millisecond) // an error is in World.Err
	d.groups([]cluster.NodeID{2, 3, 4}, []cluster.NodeID{1}, []cluster.NodeID{5})
	if err := d.awaitGroup(2, 3, 4); err != nil {
		return err
	}
	_ = d.World.Run(time.Second)
	d.World.Node(3).Crash(false)
	d.stateDirs[votes] = before
	d.groups([]cluster.NodeID{1, 3, 5}, []cluster.NodeID{2}, []cluster.NodeID{4})
	d.World.Node(3).Start()
	_ = d.World.Run(4 * time.Second)
	return d.healAndCheck()
}

// halfCommitted makes only nodes 3 and 4 commit a view without node 5, and then separates them from the
// others. Those continue with node 5, whose replicas are still current. If wish is set, nodes 4 and 5
// instead commit a view of all nodes, which makes them a majority of the next roster.
func halfCommitted(seed uint64, wish bool) error {
	d, err := strongWorld(seed, 2, 32)
	if err != nil {
		return err
	}
	w, first := d.World, cluster.NodeID(3) // the lowest node that receives the commit
	if wish {
		first = 4
	}
	w.Net.Drop = func(_, to cluster.NodeID, kind wire.Kind, _ []byte) bool {
		return to < first && (kind == wire.KindCommit || kind == wire.KindCommitPart)
	}
	if wish {
		d.setRoster(0, 3, 4, 5)
	} else {
		d.groups([]cluster.NodeID{1, 2, 3, 4}, []cluster.NodeID{5})
	}
	was := w.Node(4).View().Key
	if err := d.Await("some members commit the view", 5*time.Second,
		func() bool { return w.Node(first).View().Key != was && w.Node(first+1).View().Key != was }); err != nil {
		return err
	}
	_ = w.Run(100 * time.Millisecond)
	w.Net.Drop = nil
	if wish {
		d.groups([]cluster.NodeID{1, 2, 3}, []cluster.NodeID{4, 5})
	} else {
		d.groups([]cluster.NodeID{1, 2, 5}, []cluster.NodeID{3, 4})
	}
	_ = w.Run(4 * time.Second)
	return d.healAndCheck()
}

// evenSplit puts two of four voters on each side of a network partition.
func evenSplit(seed uint64) error {
	d, err := strongWorld(seed, 3, 8)
	if err != nil {
		return err
	}
	d.setRoster(0, 1, 2, 3, 4)
	_ = d.World.Run(time.Second)
	d.groups([]cluster.NodeID{1, 2, 5}, []cluster.NodeID{3, 4})
	_ = d.World.Run(3 * time.Second)
	return d.healAndCheck()
}

// readFromEachSuspendedNode runs readFromSuspendedNode for each node, because less than half of the runs would show a stale read.
func readFromEachSuspendedNode(seed uint64) error {
	for i := range uint64(5) {
		if err := readFromSuspendedNode(5*(seed-1) + i + 1); err != nil {
			return err
		}
	}
	return nil
}

// readFromSuspendedNode suspends a node, including its clocks, while the others continue without it.
// When it resumes, a client that reaches no other node reads from it.
func readFromSuspendedNode(seed uint64) error {
	d, err := strongWorld(seed, 2, 8)
	if err != nil {
		return err
	}
	n, c := d.World.Node(1+cluster.NodeID(seed%5)), d.Clients[1]
	c.Workload.Mix = &Mix{}
	c.Workload.ThinkTime = time.Millisecond
	_ = d.World.Run(100 * time.Millisecond) // the client receives votes from all nodes
	for _, o := range d.World.nodesExcept(n) {
		d.World.Net.Cut(c.ID, o.ID)
		d.World.Net.Cut(o.ID, c.ID)
	}
	_ = d.World.Run(100 * time.Millisecond)
	n.Pause()
	n.clocksSuspended = true
	_ = d.World.Run(3 * time.Second)
	n.Resume()
	_ = d.World.Run(500 * time.Millisecond)
	return d.healAndCheck()
}

// readOfPartialWrite crashes a master after a write has reached only one of its two replicas. Once a
// client has read the write from that replica, it must survive the replica's crash.
func readOfPartialWrite(seed uint64) error {
	d, err := strongWorld(seed, 3, 128)
	if err != nil {
		return err
	}
	w := d.World
	c := d.Clients[0]
	if err := d.StopLoad(); err != nil {
		return err
	}
	w.Net.Drop = func(_, to cluster.NodeID, kind wire.Kind, _ []byte) bool {
		return to == 1 && kind == wire.KindReplicate
	}
	keys := slices.Clone(d.keys)
	for _, k := range keys {
		c.Execute(k, d.newOperation(k, opPut), func() {})
	}
	_ = w.Run(20 * time.Millisecond)
	w.Node(3).Crash(false)
	w.Net.Drop = func(_, _ cluster.NodeID, kind wire.Kind, _ []byte) bool { return kind == wire.KindMigrate }
	_ = w.Run(time.Second)
	for _, k := range keys {
		c.Execute(k, d.newOperation(k, opGet), func() {})
	}
	_ = w.Run(time.Second)
	w.Node(2).Crash(false)
	_ = w.Run(time.Second)
	w.Net.Drop = nil
	return d.healAndCheck()
}

// crashBeforeSync crashes all nodes with acknowledged writes that are not synced. The incomplete
// replicas must not serve.
func crashBeforeSync(seed uint64) error {
	d := NewDataPlane(Config{Nodes: 3, Seed: seed, SkipInvariants: true}, DataConfig{Namespaces: []NamespaceConfig{{RF: 2,
		DeviceConfig: DeviceConfig{Devices: 1, Blocks: 64, WriteBlock: 16 << 10, Latency: time.Millisecond}}}})
	defer d.Close()
	if err := d.startTwoClients(); err != nil {
		return err
	}
	if err := d.WriteAllKeysRecorded(d.Clients[0]); err != nil {
		return err
	}
	_ = d.World.Run(3 * time.Second) // all records are synced; errors are in World.Err
	for _, c := range d.Clients {
		c.Workload = Workload{ThinkTime: 5 * time.Millisecond, Mix: &Mix{Put: 0.5}}
	}
	_ = d.World.Run(500 * time.Millisecond)
	for _, n := range d.World.Nodes {
		n.crashAndLoseUnsynced()
	}
	d.World.startAll(d.World.Nodes...)
	_ = d.World.Run(3 * time.Second)
	_ = d.StopLoad()
	return d.checkOperations()
}
