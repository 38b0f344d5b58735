package sim

import (
	"math/rand/v2"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/node/cluster"
	"headroom/node/disk"
	"headroom/node/disk/faulty"
	"headroom/node/storage"
)

// disks crashes one node with devices at a time, and waits for full redundancy before each fault. The
// node may restart with a wiped disk or an old image of its disk. No acknowledged write may be lost, and
// no read may be stale. With commit-to-device, all nodes also lose power at once.
func disks(seed uint64, log func(string)) (*DataPlane, int, error) {
	d, r := diskWorld(seed, log)
	if err := beginLoad(d, r); err != nil {
		return d, 0, err
	}
	faults, cuts := 0, 0
	var backup diskImage
	for end := d.World.now.Add(minRunTime); d.World.now < end; faults++ {
		_ = d.World.Run(time.Duration(r.Int64N(int64(4 * time.Second))))
		if err := d.Await("redundancy after the fault", 20*time.Second, d.IsConverged); err != nil {
			return d, faults, err
		}
		if d.durable() && r.IntN(4) == 0 {
			cuts++
			d.powerCut(r)
			continue
		}
		d.diskFault(r, &backup)
	}
	if err := d.Await("redundancy at the end", 20*time.Second, d.IsConverged); err != nil {
		return d, faults, err
	}
	if err := d.stopAndCheck(); err != nil {
		return d, faults, err
	}
	if d.durable() { // the final state must be on the devices
		d.powerCut(r)
		if err := d.stopAndCheck(); err != nil {
			return d, faults, err
		}
	}
	if cuts > 0 { // a read may have returned an unacknowledged write that the power cut lost
		return d, faults, d.World.Err
	}
	return d, faults, d.checkLinear()
}

func diskWorld(seed uint64, log func(string)) (*DataPlane, *rand.Rand) {
	return dataWorldOn(seed, log, func(r *rand.Rand, s *NamespaceConfig) {
		s.DeviceConfig = DeviceConfig{Devices: 1 + r.IntN(2), Blocks: 32 + r.IntN(64), WriteBlock: 4096 << r.IntN(3),
			CommitToDevice: r.IntN(3) > 0,
			InMemory:       r.IntN(3) == 0, Latency: time.Duration(float64(20*time.Microsecond) * approxPow10(r.Float64()*3))}
	})
}

// durable reports whether all namespaces use commit-to-device.
func (d *DataPlane) durable() bool {
	for i := range d.cfg.Namespaces {
		if !d.cfg.Namespaces[i].CommitToDevice {
			return false
		}
	}
	return true
}

// diskImage is a copy of a node's disk.
type diskImage struct {
	node  cluster.NodeID
	inc   cluster.Incarnation // the incarnation that was writing to the disk
	media []*storageMedia
	votes []*faulty.Dir // the roster state of in-memory strong-consistency namespaces
}

// save copies a node's disk as it is at this moment.
func (d *DataPlane) save(n *Node) diskImage {
	s := diskImage{node: n.ID, inc: n.Inc}
	for i := range d.cfg.Namespaces {
		var m *storageMedia
		if now := d.mediaOf(n.ID, i); now != nil {
			m = now.afterCrash(func() bool { return true })
		}
		s.media = append(s.media, m)
		var votes *faulty.Dir
		if now := d.stateDirs[nodeNamespace{n.ID, i}]; now != nil {
			votes = now.CloneAfterCrash(func() bool { return true })
		}
		s.votes = append(s.votes, votes)
	}
	return s
}

// unplug applies the effects of a crash to the disk of a node that is down, so that the caller can
// change the disk.
func (d *DataPlane) unplug(n *Node) {
	for _, s := range n.proc.namespaces {
		s.crashStore()
	}
}

// diskFault injects one fault into one node, and ends it.
func (d *DataPlane) diskFault(r *rand.Rand, backup *diskImage) {
	w := d.World
	n := w.Nodes[r.IntN(len(w.Nodes))]
	last := time.Duration(float64(5*time.Millisecond) * approxPow10(r.Float64()*3))
	if r.IntN(3) == 0 {
		*backup = d.save(n)
	}
	switch x := r.IntN(16); {
	case x < 3:
		w.countFault(FaultWipedDisk)
		n.Crash(r.IntN(2) == 0)
		_ = w.Run(last)
		d.unplug(n)
		for i := range d.cfg.Namespaces {
			d.setMedia(n.ID, i, newMedia(&d.cfg.Namespaces[i].DeviceConfig))
		}
		n.Start()
	case x < 7 && backup.node != 0:
		w.countFault(FaultStaleDisk)
		n = w.Node(backup.node)
		n.Crash(r.IntN(2) == 0)
		_ = w.Run(last)
		d.unplug(n)
		d.putBack(n, backup, r.IntN(3) == 0)
		n.Start()
	case x < 9:
		d.singleFault(r)
	case x < 10 && d.cfg.Compression:
		d.loseDictionaries(n, r)
	default:
		w.countFault(FaultCrash)
		n.Crash(r.IntN(3) == 0)
		_ = w.Run(last / time.Duration(1+r.IntN(50)))
		n.Start()
	}
}

// putBack restores an old image of a node's disk. If only is set, it restores the devices but not the
// metadata directory. The engine would reject devices from an earlier epoch, so putBack wipes those, as
// the engine's error tells an operator to do.
func (d *DataPlane) putBack(n *Node, old *diskImage, only bool) {
	for i, m := range old.media {
		c := m.afterCrash(nil)
		if only {
			now := d.mediaOf(n.ID, i)
			d.World.logf("node%d gets old devices, and keeps its directory", n.ID)
			if d.cfg.Compression { // the directory may lack the dictionaries of the old devices
				d.cfg.AllowDeviceFaults = true
			}
			c.dir = now.dir
			if old.inc != n.Inc || uptimeFile(m, i) != uptimeFile(now, i) {
				c.devices = newMedia(&d.cfg.Namespaces[i].DeviceConfig).devices
			}
		}
		d.setMedia(n.ID, i, c)
	}
}

// uptimeFile returns the contents of the file by which an engine detects old devices of the same opening.
func uptimeFile(m *storageMedia, nsIndex int) string {
	b, _ := disk.ReadFile(m.dir, storage.UptimeFileName(namespaceName(nsIndex)), 1<<20) // it is missing at first
	return string(b)
}

// powerCut ends all processes at once, and starts them again.
func (d *DataPlane) powerCut(r *rand.Rand) {
	w := d.World
	w.countFault(FaultPowerCut)
	for _, n := range w.Nodes {
		n.Crash(true)
	}
	_ = w.Run(time.Duration(r.Int64N(int64(3 * time.Second))))
	for _, n := range w.Nodes {
		w.After(time.Duration(r.Int64N(int64(400*time.Millisecond))), n.Start)
	}
	_ = w.Run(500 * time.Millisecond)
	_ = d.Await("redundancy after the power cut", 20*time.Second, d.IsConverged) // an error is in w.Err
}

func TestDiskSeedsThatFoundBugsStillPass(t *testing.T) {
	testmark.Slow(t)
	for seed, bug := range map[uint64]string{
		5: "a replica recovered from a crash was preferred to an intact one of the same view",
		1: "no node served after all had crashed, because a node without a replica knew of an established view",
	} {
		r, err := onData(disks)(seed, nil)
		if err != nil {
			t.Errorf("seed %d: regression of the bug in which %s: %v", seed, bug, err)
		}
		r.d.Close()
	}
}
