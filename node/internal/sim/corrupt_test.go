package sim

import (
	"math/rand/v2"
	"slices"
	"time"
)

// corruptNewestVersions makes n write records while all other nodes are paused, and then corrupts some
// of them on its devices. The returning nodes have older versions, which they must not serve: such a
// record is unavailable until it is written again.
func (d *DataPlane) corruptNewestVersions(n *Node, r *rand.Rand) {
	w, others := d.World, d.World.nodesExcept(n)
	w.countFault(FaultCorruptNewest)
	_ = w.Run(opTimeout) // no write in flight may complete on the other nodes alone
	for _, o := range others {
		o.Pause()
		d.forClientLinks(o, w.Net.Cut) // otherwise it may serve clients in a view of its own when it resumes
		for _, c := range d.Clients {
			if l := c.nodes[o.ID].link; l != nil {
				l.disconnect()
			}
		}
	}
	alone := func() bool { return n.Up && n.View() != nil && len(n.View().Members) == 1 && n.Serves() }
	if d.Await("the node serves alone", 20*time.Second, alone) != nil {
		return
	}
	mine := d.masteredBy(n)
	if d.runOnAllKeys(d.Clients[0], opPut, mine) != nil {
		return
	}
	d.Leave(n, time.Second)
	if d.Await("the node has stopped", 5*time.Second, func() bool { return !n.Up }) != nil {
		return
	}
	for i := range d.cfg.Namespaces {
		d.mediaOf(n.ID, i).damage(100+r.IntN(400), r)
	}
	n.Start() // a restart empties the buffers that hide the corruption
	if d.Await("the node serves alone again", 20*time.Second, alone) != nil {
		return
	}
	if r.IntN(2) == 0 {
		d.scrub(n)
	}

	// n has restarted without hearing the others, so it is on its own side of a network partition until they meet.
	// Clients reach only n, so their history must still be linearizable.
	wasAllowed := d.AllowSplitBrain
	d.AllowSplitBrain = true
	for _, o := range others {
		o.Resume()
	}
	// The merge starts again in a new view whenever it finds corrupt records.
	if d.Await("redundancy for all other records", 40*time.Second, d.repaired) != nil {
		return
	}
	d.AllowSplitBrain = wasAllowed

	for _, o := range others {
		d.forClientLinks(o, w.Net.Heal)
	}
	d.scrub(n)
	if d.Await("redundancy after all corruption is detected", 20*time.Second, d.repaired) != nil {
		return
	}
	lost := slices.DeleteFunc(slices.Clone(mine), func(k *testKey) bool { m, _ := d.masterMeta(k); return !m.Unreadable })
	w.logf("%d of %d records are corrupt on all replicas", len(lost), len(mine))
	d.readEach(mine) // an older version shows as a stale read
	d.checkScansReportCorrupt(lost)
	_ = d.runOnAllKeys(d.Clients[0], opPut, lost)
}

// checkScansReportCorrupt scans all partitions. The scans must report exactly the given keys as corrupt.
func (d *DataPlane) checkScansReportCorrupt(damaged []*testKey) {
	told, left := map[*testKey]bool{}, 0
	for nsIndex := range d.cfg.Namespaces {
		for slot := range d.usedPartitions {
			left++
			var s *partitionScan
			s = d.Clients[0].Scan(nsIndex, slot, 4, func() {
				left--
				for _, k := range s.corruptKeys {
					told[k] = true
				}
			})
		}
	}
	if d.Await("every scan ends", 2*scanTimeout, func() bool { return left == 0 }) != nil {
		return
	}
	for _, k := range damaged {
		m, _ := d.masterMeta(k) // a client may have rewritten the record, or it may have expired
		if !told[k] && m.Unreadable && m.Live(uint32(d.masterNamespace(k.namespaceIndex, k.pid()).p.core.Now().WallMS/1000)) {
			d.World.fail("no scan reported key %d as corrupt", k.index)
		}
		delete(told, k)
	}
	if len(told) > 0 {
		d.World.fail("scans reported %d readable keys as corrupt", len(told))
	}
}

// newestVersionsCorrupt runs corruptNewestVersions once on a cluster of three nodes.
func newestVersionsCorrupt(seed uint64) error {
	r := rand.New(rand.NewPCG(seed, 5))
	nsConfig := NamespaceConfig{RF: 2, Available: true,
		DeviceConfig: DeviceConfig{Devices: 1, Blocks: 32, WriteBlock: 4096, Latency: 100 * time.Microsecond}}
	d := NewDataPlane(Config{Nodes: 3, Seed: seed},
		DataConfig{Keys: 64, UsedPartitions: 8, AllowDeviceFaults: true, Namespaces: []NamespaceConfig{nsConfig}})
	defer d.Close()
	if err := d.startTwoClients(); err != nil {
		return err
	}
	if err := d.WriteAllKeysRecorded(d.Clients[0]); err != nil {
		return err
	}
	if err := d.Await("redundancy", 20*time.Second, d.IsConverged); err != nil {
		return err
	}
	d.corruptNewestVersions(d.World.Nodes[r.IntN(3)], r)
	return d.stopAndCheckOperations()
}

// readEach reads each key once. A read may fail.
func (d *DataPlane) readEach(keys []*testKey) {
	left := len(keys)
	for _, k := range keys {
		d.Clients[0].Execute(k, d.newOperation(k, opGet), func() { left-- })
	}
	_ = d.Await("every read ends", 2*opTimeout, func() bool { return left == 0 })
}
