package sim

import (
	"time"

	"headroom/node/cluster"
	"headroom/node/wire"
)

// setRate limits all migrations to the given records per second. Zero means no limit.
func (d *DataPlane) setRate(records float64) {
	for _, n := range d.World.Nodes {
		for _, s := range n.proc.namespaces {
			s.SetMigrationRate(records * typicalRecordBytes)
		}
	}
}

// discardWorld returns a cluster in a network partition, with one client for each side. Migration is so
// slow that only requests copy records. The first node is the master of the returned key.
func discardWorld(seed uint64, commitMaster bool) (*DataPlane, *testKey) {
	d := NewDataPlane(Config{Nodes: 4, Seed: seed},
		DataConfig{Namespaces: []NamespaceConfig{{RF: 4, Available: true, CommitMaster: commitMaster}}, MigrationRate: 1})
	d.ledger = newConflictLedger(d)
	d.twoSided()
	d.splitInto(d.World.Nodes[:2], d.World.Nodes[2:])
	return d, d.masteredBy(d.World.Nodes[0])[0]
}

// inFlightWriteLoses makes one side acknowledge a write and start a second that replaces it. The second
// is in flight when the network heals, and both lose to a later write of the other side. The write in
// flight must be counted as the conflict in place of the acknowledged one. If half is set, only the
// master has the write in flight.
func inFlightWriteLoses(seed uint64, half bool) error {
	d, k := discardWorld(seed, false)
	defer d.Close()
	n, c := d.World.Nodes, d.Clients[0]
	d.putBy(c, k)
	_ = d.World.Run(10 * time.Millisecond) // errors are in World.Err
	d.World.Net.Drop = func(from, to cluster.NodeID, kind wire.Kind, _ []byte) bool {
		if half {
			return from == n[0].ID && (kind == wire.KindReplicate || kind == wire.KindAdopt)
		}
		return from == n[1].ID && kind == wire.KindReplicated
	}
	c.Do(wire.KindPut, k, nil)
	_ = d.World.Run(10 * time.Millisecond)
	for _, x := range n { // the client cannot retry
		d.World.Net.Cut(c.ID, x.ID)
		d.World.Net.Cut(x.ID, c.ID)
	}
	return d.laterElsewhere(k)
}

// acknowledgedByMaster makes one side acknowledge a write with commit: master. The network heals before
// the replica has it, and the other side has acknowledged a later write. The first write must lose,
// although its replication continues after the merge.
func acknowledgedByMaster(seed uint64) error {
	d, k := discardWorld(seed, true)
	defer d.Close()
	master := d.World.Nodes[0].ID
	d.World.Net.Drop = func(from, to cluster.NodeID, kind wire.Kind, _ []byte) bool {
		return from == master && kind == wire.KindReplicate
	}
	d.putBy(d.Clients[0], k)
	_ = d.World.Run(10 * time.Millisecond) // errors are in World.Err
	return d.laterElsewhere(k)
}

// laterElsewhere writes k on the other side of the network partition, and heals it. Exactly one version
// must be discarded.
func (d *DataPlane) laterElsewhere(k *testKey) error {
	n := d.World.Nodes
	d.putBy(d.Clients[1], k)
	_ = d.World.Run(10 * time.Millisecond) // errors are in World.Err
	for _, a := range n[:2] {
		for _, b := range n[2:] {
			d.World.Net.Heal(a.ID, b.ID)
			d.World.Net.Heal(b.ID, a.ID)
		}
	}
	d.World.step("one view after the split", d.World.AllServeOneView)
	d.World.Net.Drop = nil
	_ = d.World.Run(3 * time.Second)
	d.setRate(0)
	d.World.Net.HealAll()
	_ = d.settleAndCheck()
	if got := d.Conflicts(); d.World.Err == nil && got != 1 {
		d.World.fail("%d conflicts were counted, want 1", got)
	}
	d.ledger.check()
	return d.World.Err
}
