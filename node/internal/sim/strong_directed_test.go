package sim

import (
	"slices"
	"time"

	"headroom/node/cluster"
	"headroom/node/disk/faulty"
	"headroom/node/wire"
)

// Directed faults of strong namespaces. In each, clients do all they can all the time,
// and what they are told of each record must fit one order.

// strongWorld is five nodes with a strong namespace under load.
func strongWorld(seed uint64, rf, parts int) (*Data, error) {
	d := NewData(Config{Nodes: 5, Seed: seed, Unchecked: true},
		DataConfig{Spaces: []SpaceConfig{{RF: rf, Strong: true}}, Keys: 2 * parts, Parts: parts})
	if err := d.startTwoClients(); err != nil {
		return d, err
	}
	if err := d.FillRecorded(d.Clients[0]); err != nil {
		return d, err
	}
	for _, c := range d.Clients {
		c.Load = Load{Pause: 20 * time.Millisecond, Mix: &Mix{Put: 0.3, Add: 0.1}}
	}
	return d, d.W.Err
}

// groups lets each node hear those of its own group only. The first client reaches the
// first group, and the second the second.
func (d *Data) groups(list ...[]cluster.NodeID) {
	d.W.Net.HealAll()
	for i, a := range list {
		for j, c := range d.Clients {
			for _, x := range a {
				if i != j {
					d.W.Net.Cut(c.ID, x)
					d.W.Net.Cut(x, c.ID)
				}
			}
		}
		for j, b := range list {
			for _, x := range a {
				for _, y := range b {
					if i != j {
						d.W.Net.Cut(x, y)
					}
				}
			}
		}
	}
}

// alike waits until the nodes of a group have a View of their own with all copies.
func (d *Data) alike(group ...cluster.NodeID) error {
	return d.Await("a group has all copies", 20*time.Second, func() bool {
		for _, id := range group {
			n := d.W.Node(id)
			v := n.View()
			if v == nil || len(v.Members) != len(group) || !n.Serves() || v.Key != d.W.Node(group[0]).View().Key {
				return false
			}
			if p := n.proc.core.OwnProgress(); p.View != v.Key || p.Partitions > 0 || p.Unavailable > 0 {
				return false
			}
		}
		return true
	})
}

// reunite ends all faults, and judges what clients were told.
func (d *Data) reunite() error {
	d.W.Net.Drop = nil
	d.W.Recover()
	if err := d.Await("redundancy after the fault", 40*time.Second, d.Settled); err != nil {
		return err
	}
	return d.judgeActs()
}

// forgetful: node 3 takes part in a View with 2 and 4, and comes back to 1 and 5 with
// its data directory lost, or as it was before. With its vote they would be a majority,
// and 1 has complete copies as far as the three know.
func forgetful(seed uint64, old bool) error {
	d, err := strongWorld(seed, 3, 8)
	if err != nil {
		return err
	}
	votes := nodeSpace{3, 0}
	before := d.votes[votes].Crashed(func() bool { return true })
	if !old {
		before = faulty.NewDir()
	}
	d.groups([]cluster.NodeID{1, 2, 3}, []cluster.NodeID{4, 5})
	if err := d.alike(1, 2, 3); err != nil {
		return err
	}
	_ = d.W.Run(300 * time.Millisecond) // an error is in W.Err
	d.groups([]cluster.NodeID{2, 3, 4}, []cluster.NodeID{1}, []cluster.NodeID{5})
	if err := d.alike(2, 3, 4); err != nil {
		return err
	}
	_ = d.W.Run(time.Second)
	d.W.Node(3).Crash(false)
	d.votes[votes] = before
	d.groups([]cluster.NodeID{1, 3, 5}, []cluster.NodeID{2}, []cluster.NodeID{4})
	d.W.Node(3).Start()
	_ = d.W.Run(4 * time.Second)
	return d.reunite()
}

// halfCommitted: a View without node 5 is committed by 3 and 4 only, which then part
// from the others. These go on with 5, whose copies nobody has outdated. With wish, it
// is a View of all that 4 and 5 commit, and makes them a majority of the next roster.
func halfCommitted(seed uint64, wish bool) error {
	d, err := strongWorld(seed, 2, 32)
	if err != nil {
		return err
	}
	w, first := d.W, cluster.NodeID(3) // who commits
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
	if err := d.Await("a View comes to some of its members", 5*time.Second,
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
	return d.reunite()
}

// halves: of four voters, two are on each side of a split.
func halves(seed uint64) error {
	d, err := strongWorld(seed, 3, 8)
	if err != nil {
		return err
	}
	d.setRoster(0, 1, 2, 3, 4)
	_ = d.W.Run(time.Second)
	d.groups([]cluster.NodeID{1, 2, 5}, []cluster.NodeID{3, 4})
	_ = d.W.Run(3 * time.Second)
	return d.reunite()
}

// behind: a node stands still with all its clocks while the others go on without it. A
// client that hears nobody else reads from it when it is back.
func behind(seed uint64) error {
	d, err := strongWorld(seed, 2, 8)
	if err != nil {
		return err
	}
	n, c := d.W.Node(1+cluster.NodeID(seed%5)), d.Clients[1]
	c.Load.Mix = &Mix{}
	c.Load.Pause = time.Millisecond
	_ = d.W.Run(100 * time.Millisecond) // it hears the votes of all
	for _, o := range d.W.allBut(n) {
		d.W.Net.Cut(c.ID, o.ID)
		d.W.Net.Cut(o.ID, c.ID)
	}
	_ = d.W.Run(100 * time.Millisecond)
	n.Pause()
	n.suspended = true
	_ = d.W.Run(3 * time.Second)
	n.Resume()
	_ = d.W.Run(500 * time.Millisecond)
	return d.reunite()
}

// toldTooSoon: a write comes to one of two replicas before its master is lost. Who
// reads it from there must not lose it with that replica.
func toldTooSoon(seed uint64) error {
	d, err := strongWorld(seed, 3, 128)
	if err != nil {
		return err
	}
	w := d.W
	c := d.Clients[0]
	if err := d.Stop(); err != nil {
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
	return d.reunite()
}

// torn: all nodes crash with writes that they have acknowledged and not synced. What is
// left of them must not answer.
func torn(seed uint64) error {
	d := NewData(Config{Nodes: 3, Seed: seed, Unchecked: true}, DataConfig{Spaces: []SpaceConfig{{RF: 2, Strong: true,
		DeviceConfig: DeviceConfig{Devices: 1, Blocks: 64, WriteBlock: 16 << 10, Latency: time.Millisecond}}}})
	defer d.Close()
	if err := d.startTwoClients(); err != nil {
		return err
	}
	if err := d.FillRecorded(d.Clients[0]); err != nil {
		return err
	}
	_ = d.W.Run(3 * time.Second) // all of that is synced; errors are in W.Err
	for _, c := range d.Clients {
		c.Load = Load{Pause: 5 * time.Millisecond, Mix: &Mix{Put: 0.5}}
	}
	_ = d.W.Run(500 * time.Millisecond)
	for _, n := range d.W.Nodes {
		n.Crash(true)
		for _, s := range n.proc.spaces {
			s.vol.shut = true
			s.reopen(nil) // nothing is there but what was synced
		}
	}
	d.W.startAll(d.W.Nodes...)
	_ = d.W.Run(3 * time.Second)
	_ = d.Stop()
	return d.checkActs()
}
