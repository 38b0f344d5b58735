package sim

import (
	"headroom/node/cluster"
	"headroom/node/disk/faulty"
	"headroom/node/record"
)

// BreakDevice makes one kind of operation of a node's device fail from now on, in all
// its namespaces.
func (n *Node) BreakDevice(slot int, kind faulty.OpKind) {
	n.w.logf("node%d: %s of device%d fails from now on", n.ID, []string{"each read", "each write", "each sync"}[kind], slot)
	for _, s := range n.proc.namespaces {
		if s.volume != nil {
			s.volume.failingOps = map[string]faulty.OpKind{s.volume.devices[slot].Info().Path: kind}
		}
	}
}

// injectFault returns an error fault if op is of a kind that fails on its device.
func (v *volume) injectFault(op faulty.Op) faulty.Fault {
	if kind, ok := v.failingOps[op.Path]; ok && kind == op.Kind {
		v.failedOps++
		return faulty.Error
	}
	if f := v.writeFaults[op.Path]; f != faulty.None && op.Kind != faulty.OpRead {
		v.failedOps++
		return f
	}
	return faulty.None
}

// deviceFailed is called when the engine marks a device as failed.
func (ns *namespace) deviceFailed(slot int, err error) {
	switch {
	case ns.volume.failFromOp != 0:
		return
	case !ns.p.d.cfg.AllowDeviceFaults:
		ns.p.d.World.fail("node%d marked a device as failed, but no device fault was injected: %v", ns.p.n.ID, err)
		return
	}
	ns.p.d.World.logf("node%d: device%d is marked failed: %v", ns.p.n.ID, slot, err)
	ns.p.Post(func(cluster.Instant) { ns.DevicesChanged() })
}

// reportCorruptRecord is called when the engine finds a corrupt record.
func (ns *namespace) reportCorruptRecord(d record.Digest) {
	pid := d.Partition()
	if !ns.p.d.cfg.AllowDeviceFaults {
		ns.p.d.World.fail("node%d: record %x is corrupt, but no corruption was injected", ns.p.n.ID, d[:])
		return
	}
	ns.p.d.World.logf("node%d: a record of partition %d is corrupt", ns.p.n.ID, pid)
	ns.p.Post(func(cluster.Instant) { ns.ReportCorruptRecord(pid) })
}
