package sim

import (
	"math/rand/v2"
	"slices"
	"time"

	"headroom/node/cluster"
	"headroom/node/disk/faulty"
)

// strongFaults injects all faults that lose no data into a strong-consistency namespace: pauses, link
// failures, network partitions and clock jumps. At full redundancy, it also crashes one node, wipes or
// rolls back its disk, or changes the roster. With commit-to-device, all nodes also lose power. The
// history of each record must be linearizable.
func strongFaults(seed uint64, log func(string)) (*DataPlane, int, error) {
	d, r := dataWorldOn(seed, log, func(r *rand.Rand, s *NamespaceConfig) {
		s.Available = false
		if r.IntN(2) == 0 {
			s.DeviceConfig = DeviceConfig{Devices: 1 + r.IntN(2), Blocks: 48 + r.IntN(64), WriteBlock: 4096 << r.IntN(2),
				CommitToDevice: r.IntN(3) > 0,
				InMemory:       r.IntN(3) == 0, Latency: time.Duration(float64(20*time.Microsecond) * approxPow10(r.Float64()*2))}
		}
	})
	d.World.cfg.PausesStopClocks, d.World.cfg.SkipInvariants = true, true     // no clock is trusted
	d.cfg.MaxClockSkew, d.cfg.TombstoneRetention = time.Second, 3*time.Second // so that records expire, and tombstones go
	d.cfg.AllowDeviceFaults = d.durable()
	if err := beginMixedLoad(d, r); err != nil {
		return d, 0, err
	}
	d.cfg.ReapEvery = min(d.cfg.ReapEvery, 2*time.Second)
	plan := DefaultFaultPlan
	plan.Crash, plan.Restart, plan.RestartStorm, plan.Leave = 0, 0, 0, 0
	plan.ClockJump, plan.Pause, plan.MeanInterval = 2, 8, time.Duration(300+r.IntN(1500))*time.Millisecond
	faults := 0
	var old diskImage
	for end := d.World.now.Add(minRunTime); d.World.now < end; faults++ {
		d.World.faultsEnded = false
		last := time.Duration(2+r.IntN(8)) * time.Second
		d.World.ScheduleFaults(plan, last)
		_ = d.World.Run(last + time.Duration(r.Int64N(int64(time.Second))))
		d.World.EndAllFaults()
		if err := d.Await("redundancy after faults", 40*time.Second, d.settledWithAllVotes); err != nil {
			return d, faults, err
		}
		d.World.faultsEnded = false
		d.strongFault(r, &old)
		if err := d.Await("redundancy after one fault", 40*time.Second, d.settledWithAllVotes); err != nil {
			return d, faults, err
		}
	}
	return d, faults, d.stopAndCheckOperations()
}

// settledWithAllVotes reports whether the cluster has settled, and every voter's vote counts.
func (d *DataPlane) settledWithAllVotes() bool {
	if !d.IsConverged() {
		return false
	}
	for _, n := range d.World.Nodes {
		for _, s := range n.proc.namespaces {
			if t := s.QuorumStatus(); !t.Open || len(t.InvalidVoters) > 0 {
				return false
			}
		}
	}
	return true
}

// strongFault injects one fault that requires all other nodes to be healthy.
func (d *DataPlane) strongFault(r *rand.Rand, old *diskImage) {
	w := d.World
	n := w.Nodes[r.IntN(len(w.Nodes))]
	if r.IntN(3) == 0 {
		*old = d.save(n)
	}
	switch x := r.IntN(12); {
	case x < 4:
		d.singleFault(r)
	case x < 5 && d.cfg.AllowDeviceFaults:
		d.damage(n, r)
	case x < 7 && d.durable() && w.FaultCounts[FaultCorruptRecords] == 0: // otherwise two replicas may be corrupt at once
		d.powerCut(r)
	case x < 9:
		w.countFault(FaultWipedDisk)
		n.Crash(r.IntN(2) == 0)
		_ = w.Run(time.Duration(r.Int64N(int64(2 * time.Second)))) // an error is in w.Err
		d.unplug(n)
		d.putDisk(n, nil)
		n.Start()
	case x < 10 && old.node != 0:
		w.countFault(FaultStaleDisk)
		n = w.Node(old.node)
		n.Crash(r.IntN(2) == 0)
		_ = w.Run(time.Second + time.Duration(r.Int64N(int64(2*time.Second)))) // the others detect the crash before the rollback
		d.unplug(n)
		d.putDisk(n, old)
		n.Start()
	default:
		d.changeRoster(r)
	}
}

// putDisk gives a node that is down another disk: a new one, or an old copy of its own.
func (d *DataPlane) putDisk(n *Node, old *diskImage) {
	for i := range d.cfg.Namespaces {
		switch {
		case d.cfg.Namespaces[i].Devices > 0 && old != nil:
			d.setMedia(n.ID, i, old.media[i].afterCrash(nil))
		case d.cfg.Namespaces[i].Devices > 0:
			d.setMedia(n.ID, i, newMedia(&d.cfg.Namespaces[i].DeviceConfig))
		case old != nil:
			d.stateDirs[nodeNamespace{n.ID, i}] = old.votes[i].CloneAfterCrash(nil)
		default:
			d.stateDirs[nodeNamespace{n.ID, i}] = faulty.NewDir()
		}
	}
}

// changeRoster sets the roster to random nodes, or to all.
func (d *DataPlane) changeRoster(r *rand.Rand) {
	d.World.countFault(FaultRoster)
	var list []cluster.NodeID
	for _, n := range d.World.Nodes {
		if r.IntN(3) > 0 {
			list = append(list, n.ID)
		}
	}
	if len(list) < 3 || r.IntN(3) == 0 { // a smaller roster would not survive the loss of a disk
		list = nil
	}
	for i := range d.cfg.Namespaces {
		d.setRoster(i, list...)
	}
	if list != nil {
		inForce := func() bool { return d.settledWithAllVotes() && slices.Equal(d.voters(0), list) }
		_ = d.Await("the roster is in force", 10*time.Second, inForce) // an error is in World.Err
	}
}

// voters returns the voters according to the first node.
func (d *DataPlane) voters(nsIndex int) []cluster.NodeID {
	return voterIDs(d.World.Nodes[0].proc.namespaces[nsIndex].QuorumStatus().Roster.Voters)
}
