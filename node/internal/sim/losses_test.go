package sim

import (
	"time"

	"headroom/node/cluster"
	"headroom/node/wire"
)

// setRate limits all migrations to so many records a second; zero: no limit.
func (d *Data) setRate(records float64) {
	for _, n := range d.W.Nodes {
		for _, s := range n.proc.spaces {
			s.SetRate(records * typicalRecordBytes)
		}
	}
}

// discardWorld is a split World with a client for each side, where nothing is
// copied that nobody asks for. The key is mastered by the first node.
func discardWorld(seed uint64, commitMaster bool) (*Data, *key) {
	d := NewData(Config{Nodes: 4, Seed: seed}, DataConfig{Spaces: []SpaceConfig{{RF: 4, CommitMaster: commitMaster}}, Rate: 1})
	d.ledger = newLedger(d)
	d.twoSided()
	d.together(d.W.Nodes[:2], d.W.Nodes[2:])
	return d, d.masteredBy(d.W.Nodes[0])[0]
}

// standsIn lets one side acknowledge a write, and have another upon it in flight
// when it meets the other side, which has acknowledged one that is later than
// both. The one in flight counts for what it was written upon. If half, only the
// master has the one in flight.
func standsIn(seed uint64, half bool) error {
	d, k := discardWorld(seed, false)
	defer d.Close()
	n, c := d.W.Nodes, d.Clients[0]
	d.putBy(c, k)
	_ = d.W.Run(10 * time.Millisecond) // errors show in W.Err
	d.W.Net.Drop = func(from, to cluster.NodeID, kind wire.Kind, _ []byte) bool {
		if half {
			return from == n[0].ID && (kind == wire.KindReplicate || kind == wire.KindAdopt)
		}
		return from == n[1].ID && kind == wire.KindReplicated
	}
	c.Do(wire.KindPut, k, nil)
	_ = d.W.Run(10 * time.Millisecond)
	for _, x := range n { // it is not sent again
		d.W.Net.Cut(c.ID, x.ID)
		d.W.Net.Cut(x.ID, c.ID)
	}
	return d.laterElsewhere(k)
}

// acknowledgedByMaster lets one side acknowledge a write that its replica does not
// have yet when it meets the other side, which has acknowledged a later one:
// though the first goes on after that, it is lost.
func acknowledgedByMaster(seed uint64) error {
	d, k := discardWorld(seed, true)
	defer d.Close()
	master := d.W.Nodes[0].ID
	d.W.Net.Drop = func(from, to cluster.NodeID, kind wire.Kind, _ []byte) bool {
		return from == master && kind == wire.KindReplicate
	}
	d.putBy(d.Clients[0], k)
	_ = d.W.Run(10 * time.Millisecond) // errors show in W.Err
	return d.laterElsewhere(k)
}

// laterElsewhere lets the other side of a split write k, and both merge: one
// version is discarded.
func (d *Data) laterElsewhere(k *key) error {
	n := d.W.Nodes
	d.putBy(d.Clients[1], k)
	_ = d.W.Run(10 * time.Millisecond) // errors show in W.Err
	for _, a := range n[:2] {
		for _, b := range n[2:] {
			d.W.Net.Heal(a.ID, b.ID)
			d.W.Net.Heal(b.ID, a.ID)
		}
	}
	d.W.step("one View after the split", d.W.OneView)
	d.W.Net.Drop = nil
	_ = d.W.Run(3 * time.Second)
	d.setRate(0)
	d.W.Net.HealAll()
	_ = d.judged()
	if got := d.Conflicts(); d.W.Err == nil && got != 1 {
		d.W.fail("%d versions counted as discarded, want one", got)
	}
	d.ledger.check()
	return d.W.Err
}
