package sim

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/node/cluster"
	"headroom/node/disk/faulty"
	"headroom/node/internal/protocol/membership"
	"headroom/node/record"
	"headroom/node/wire"
)

// brokenDisks fails devices, corrupts records and wipes data directories on one node at a time, between
// crashes and pauses. The other nodes still have all data, so no write may be lost and no read may be
// stale or wrong. A node with one working device must keep serving.
func brokenDisks(seed uint64, log func(string)) (*DataPlane, int, error) {
	d, r := dataWorldOn(seed, log, func(r *rand.Rand, s *NamespaceConfig) {
		s.DeviceConfig = DeviceConfig{Devices: 2, Blocks: 32 + r.IntN(32), WriteBlock: 4096 << r.IntN(2), CommitToDevice: r.IntN(2) == 0,
			InMemory: r.IntN(3) == 0, Latency: time.Duration(float64(20*time.Microsecond) * approxPow10(r.Float64()*3))}
	})
	d.cfg.AllowDeviceFaults, d.cfg.MaxClockSkew = true, max(d.cfg.MaxClockSkew, 2*time.Second) // without records that expire
	if err := beginMixedLoad(d, r); err != nil {
		return d, 0, err
	}
	faults := 0
	// A device fault may go unnoticed, so continue until a fault has been counted.
	for end := d.World.now.Add(minRunTime); d.World.now < end || d.World.totalFaults() == 0 && faults < 100; faults++ {
		_ = d.World.Run(time.Duration(r.Int64N(int64(3 * time.Second))))
		if err := d.Await("redundancy after the fault", 20*time.Second, d.IsConverged); err != nil {
			return d, faults, err
		}
		n := d.World.Nodes[r.IntN(len(d.World.Nodes))]
		switch x := r.IntN(8); {
		case x < 3:
			d.failDevice(n, r)
		case x < 4 && !slices.ContainsFunc(d.cfg.Namespaces, func(s NamespaceConfig) bool { return s.InMemory }):
			d.corruptNewestVersions(n, r)
		case x < 5:
			d.damage(n, r)
		case x < 6:
			d.loseDataDir(n, r)
		default:
			d.singleFault(r)
		}
	}
	return d, faults, d.stopAndCheckOperations()
}

// failDevice makes a device fail until its node marks it failed. After re-replication, it replaces the
// device with an empty one.
func (d *DataPlane) failDevice(n *Node, r *rand.Rand) {
	w, slot := d.World, r.IntN(2)
	n.BreakDevice(slot, []faulty.OpKind{faulty.OpRead, faulty.OpWrite, faulty.OpSync}[r.IntN(3)])
	gone := func() (namespaces int) {
		for _, s := range n.proc.namespaces {
			if s.store.Devices()[slot].Err != nil {
				namespaces++
			}
		}
		return namespaces
	}
	noticed := w.RunUntil(w.now.Add(5*time.Second), func() bool { return gone() == len(d.cfg.Namespaces) })
	if noticed {
		w.countFault(FaultDevice)
	}
	before := n.View().Key
	_ = w.Run(time.Millisecond) // the engine notifies the node
	told := func() bool { return !noticed || n.View().Key != before }
	if d.Await("redundancy after a device failed", 20*time.Second, func() bool { return told() && d.repaired() }) != nil {
		return
	}
	if noticed && r.IntN(2) == 0 { // redundancy is restored, so another node may crash
		o := w.randomOtherNode(n)
		w.countFault(FaultCrash)
		o.Crash(r.IntN(2) == 0)
		_ = w.Run(time.Duration(r.Int64N(int64(time.Second))))
		o.Start()
		if d.Await("redundancy after a crash beside a failed device", 20*time.Second, d.IsConverged) != nil {
			return
		}
	}
	_ = w.Run(time.Duration(r.Int64N(int64(2 * time.Second))))
	if !noticed && gone() > 0 { // noticed late, by a namespace that rarely uses the device
		w.countFault(FaultDevice)
	}
	n.Crash(false)
	_ = w.Run(time.Duration(r.Int64N(int64(2 * time.Second))))
	d.unplug(n)
	for i := range d.cfg.Namespaces {
		d.mediaOf(n.ID, i).devices[slot] = newDevice(&d.cfg.Namespaces[i].DeviceConfig, slot)
	}
	n.Start()
}

// repaired reports whether all losses have been reported in a view, and redundancy is complete.
func (d *DataPlane) repaired() bool {
	for _, n := range d.World.Nodes {
		if a := n.proc; a != nil && n.Up {
			for _, s := range a.namespaces {
				if s.WantsRepair() || s.WantsComparison() {
					return false
				}
			}
		}
	}
	return d.IsConverged()
}

// damage flips bits on a node's devices, and reads every record.
func (d *DataPlane) damage(n *Node, r *rand.Rand) {
	hit := 0
	for _, s := range n.proc.namespaces {
		hit += s.volume.damage(4+r.IntN(60), r)
	}
	if hit == 0 {
		return
	}
	d.World.countFault(FaultCorruptRecords)
	d.World.logf("node%d: %d bits of its devices are flipped", n.ID, hit)
	if r.IntN(2) == 0 { // the running node detects the corruption
		d.scrubAndRepair(n)
	}
	n.Crash(r.IntN(2) == 0)
	_ = d.World.Run(time.Duration(r.Int64N(int64(time.Second))))
	n.Start() // a restart empties the buffers that hide the corruption
	d.scrubAndRepair(n)
}

// damage flips random bits after the superblocks, and returns how many were in use.
func (m *storageMedia) damage(bits int, r *rand.Rand) (hit int) {
	const supers = 128 << 10
	for range bits {
		if x := m.devices[r.IntN(len(m.devices))]; x.FlipBit(supers + r.Int64N(x.Size()-supers)) {
			hit++
		}
	}
	return hit
}

// scrubAndRepair reads every record of a node, and waits until the corrupt ones are repaired.
func (d *DataPlane) scrubAndRepair(n *Node) {
	d.scrub(n)
	_ = d.World.Run(10 * time.Millisecond)
	_ = d.Await("every corrupt record is repaired", 20*time.Second, func() bool { return d.repaired() && d.scrub(n) == 0 }) // an error is in World.Err
}

// scrub reads all records of a node and returns how many cannot be read.
func (d *DataPlane) scrub(n *Node) (bad int) {
	a := n.proc
	if a == nil || !n.Up {
		return 0
	}
	for _, k := range d.keys {
		if m, _, ok := a.namespaces[k.namespaceIndex].store.Get(&k.digest, nil); ok && m.Unreadable {
			bad++
		}
	}
	return bad
}

// loseDataDir restarts a node without its devices and its node file. Its incarnation is then derived
// from the clock.
func (d *DataPlane) loseDataDir(n *Node, r *rand.Rand) {
	w := d.World
	w.countFault(FaultWipedDir)
	n.Crash(r.IntN(2) == 0)
	_ = w.Run(time.Duration(r.Int64N(int64(3 * time.Second))))
	d.unplug(n)
	for i := range d.cfg.Namespaces {
		d.setMedia(n.ID, i, newMedia(&d.cfg.Namespaces[i].DeviceConfig))
	}
	n.Disk = membership.State{}
	n.Inc += 1 << 10
	n.Start()
}

// fullNodes grows the records until nodes run out of space, and shrinks them again. Once, the nodes stay
// full for longer than a master retries an in-doubt write. A write must be either rejected without
// effect or in doubt. Reads and deletes must continue. Afterwards writes must resume, and the replicas
// must be identical.
func fullNodes(seed uint64, log func(string)) (*DataPlane, int, error) {
	d, r, pad := fullWorld(seed, log)
	if err := beginMixedLoad(d, r); err != nil {
		return d, 0, err
	}
	w, faults := d.World, 0
	d.staysFull(r, pad, 62*time.Second)
	for ; faults < 2 || w.now < cluster.Instant(minRunTime); faults++ {
		for _, c := range d.Clients {
			c.Workload.PaddingBytes, c.Workload.Mix.Put, c.Workload.Mix.Delete = pad, 0.6, 0.02
		}
		before := d.Stats.StopWritesRejections
		if w.RunUntil(w.now.Add(30*time.Second), func() bool { return d.Stats.StopWritesRejections > before+5 }) {
			w.countFault(FaultStopWrites)
		}
		_ = w.Run(time.Duration(r.Int64N(int64(3 * time.Second))))
		for _, c := range d.Clients {
			c.Workload.PaddingBytes, c.Workload.Mix.Put, c.Workload.Mix.Delete = maxRandomPadding, 0.3, 0.3
		}
		if err := d.WriteAllKeysRecorded(d.Clients[0]); err != nil { // all keys fit again
			return d, faults, err
		}
	}
	if w.FaultCounts[FaultStopWrites] == 0 {
		w.fail("proves nothing: no node was ever full; %+v", d.Stats)
	}
	return d, faults, d.stopAndCheckOperations()
}

// staysFull keeps the cluster full for at least the given time, while one node's reports of that are
// dropped. When space is free again, the replicas must converge without the records being rewritten.
func (d *DataPlane) staysFull(r *rand.Rand, pad int, least time.Duration) {
	w, mute := d.World, d.World.Nodes[r.IntN(len(d.World.Nodes))].ID
	w.Net.Drop = func(from, _ cluster.NodeID, k wire.Kind, _ []byte) bool {
		return from == mute && k == wire.KindProgress
	}
	loads := []Workload{}
	for _, c := range d.Clients {
		loads = append(loads, c.Workload)
		mix := *c.Workload.Mix
		mix.Put, mix.Delete = 0.6, 0.02
		c.Workload.ThinkTime, c.Workload.PaddingBytes, c.Workload.Mix = 4*c.Workload.ThinkTime, pad, &mix
	}
	_ = w.Run(least + time.Duration(r.Int64N(int64(10*time.Second)))) // an error is in World.Err
	w.Net.Drop = nil
	for _, c := range d.Clients {
		c.Workload = Workload{}
	}
	_ = w.Run(2 * opTimeout)
	equal := slices.DeleteFunc(slices.Clone(d.keys), d.differs)
	if len(equal) < len(d.keys) {
		w.countFault(FaultAbandonedWrite)
	}
	_ = d.runOnAllKeys(d.Clients[0], opDelete, equal)
	_ = w.Run(time.Second)
	_ = d.Await("the replicas are compared once space is free", 20*time.Second, func() bool { return d.IsConverged() && !d.wantsComparison() })
	if d.StopLoad() == nil {
		_ = d.CheckReplicas()
	}
	for i, c := range d.Clients {
		c.Workload = loads[i]
	}
}

// The scenario full rarely keeps a node full for long enough that a master abandons a write.
func TestAWriteThatAReplicaHadNoSpaceForIsComparedLater(t *testing.T) {
	testmark.Slow(t)
	for _, seed := range []uint64{1, 2, 3, 7, 25} { // the last two expose planted.RefusedWriteForgotten
		d, r, pad := fullWorld(seed, nil)
		if beginMixedLoad(d, r) == nil {
			d.staysFull(r, pad, 2*time.Minute)
		}
		d.Close()
		if d.World.Err != nil {
			t.Fatal(d.World.Err)
		}
	}
}

// differs reports whether two replicas hold k in different versions.
func (d *DataPlane) differs(k *testKey) (yes bool) {
	var first *record.Version
	d.eachNamespace(func(s *namespace) {
		if s.id == k.namespaceIndex && containsMember(s.partitionPlan(k.pid()).Replicas, s.memberIndex()) {
			m, _ := s.store.Meta(&k.digest)
			yes = yes || first != nil && *first != m.Version
			first = &m.Version
		}
	})
	return yes
}

// wantsComparison reports whether a node knows of replicas that may differ.
func (d *DataPlane) wantsComparison() (wants bool) {
	d.eachNamespace(func(s *namespace) { wants = wants || s.WantsComparison() })
	return wants
}

func (d *DataPlane) eachNamespace(f func(s *namespace)) {
	for _, n := range d.World.Nodes {
		if n.Up {
			for _, s := range n.proc.namespaces {
				f(s)
			}
		}
	}
}

// fullWorld returns a cluster that has space for two thirds of its records if they are padded to pad
// bytes.
func fullWorld(seed uint64, log func(string)) (d *DataPlane, r *rand.Rand, pad int) {
	r = rand.New(rand.NewPCG(seed, 4))
	nodes := 3 + r.IntN(4)
	s := NamespaceConfig{RF: 2, Available: true}
	dc := DataConfig{Keys: 300, UsedPartitions: 32, Shards: 1 + r.IntN(4), InterruptedReads: 0.05, MaxClockSkew: 2 * time.Second}
	pad = 8 << 10
	s.MemoryLimit = int64(dc.Keys * pad * s.RF / nodes * 2 / 3)
	dc.Namespaces = []NamespaceConfig{s}
	d = NewDataPlane(Config{Nodes: nodes, Seed: seed, Log: log}, dc)
	d.checkWritesSucceed()
	return d, r, pad
}
