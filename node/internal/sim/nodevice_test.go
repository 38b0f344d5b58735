package sim

import (
	"math/rand/v2"
	"slices"
	"syscall"
	"time"

	"headroom/node/cluster"
	"headroom/node/disk/faulty"
)

// smallSeed marks the seeds whose cluster has two to four nodes, and thus often as many nodes as replicas.
const smallSeed = 1 << 52

var noDeviceScenario = scenario{"no-device", onData(noDevice)}

// noDevice fails all devices of a namespace on one node after another, while one node with a working device remains.
// Then it replaces the devices. All keys must be writable throughout, and no write may be lost.
func noDevice(seed uint64, log func(string)) (*DataPlane, int, error) {
	strong := seed%3 == 0
	d, r := dataWorldOn(seed|smallSeed, log, func(r *rand.Rand, s *NamespaceConfig) {
		s.Available = !strong
		s.DeviceConfig = DeviceConfig{Devices: 1 + r.IntN(2), Blocks: 64 + r.IntN(32), WriteBlock: 4096 << r.IntN(2),
			CommitToDevice: r.IntN(2) == 0, InMemory: r.IntN(3) == 0, Latency: 200 * time.Microsecond}
	})
	d.cfg.AllowDeviceFaults, d.cfg.MaxClockSkew = true, max(d.cfg.MaxClockSkew, 2*time.Second) // without records that expire
	x := &deviceFailures{DataPlane: d, r: r}
	if err := d.startTwoClients(); err != nil {
		return d, 0, err
	}
	if r.IntN(3) == 0 { // all partitions are empty, so no migration reveals the failure to their masters
		x.failOneNode()
	}
	if err := d.WriteAllKeysRecorded(d.Clients[0]); err != nil {
		return d, 0, err
	}
	for _, c := range d.Clients {
		c.Workload = Workload{ThinkTime: time.Duration(60+r.IntN(200)) * time.Millisecond, Mix: randomMix(r, d)}
	}
	for end := d.World.now.Add(minRunTime); d.World.now < end && d.World.Err == nil; {
		for range 1 + r.IntN(3) {
			x.failOneNode()
			x.interruptOneNode()
		}
		x.replaceDevices()
	}
	if d.World.Err != nil {
		return d, 0, d.World.Err
	}
	return d, d.World.FaultCounts[FaultDevice], d.stopAndCheckOperations()
}

// deviceFailures is the state of the scenario no-device. Its methods leave their errors in World.Err.
type deviceFailures struct {
	*DataPlane
	r      *rand.Rand
	failed []nodeNamespace // the namespaces without a working device
}

func (d *deviceFailures) hasFailed(node cluster.NodeID, nsIndex int) bool {
	return slices.Contains(d.failed, nodeNamespace{node, nsIndex})
}

// workingNodes counts the nodes that have a working device for a namespace.
func (d *deviceFailures) workingNodes(nsIndex int) (count int) {
	for _, n := range d.World.Nodes {
		if !d.hasFailed(n.ID, nsIndex) {
			count++
		}
	}
	return count
}

// failOneNode fails all devices of one or all namespaces on a random node, except where it has the last working ones.
func (d *deviceFailures) failOneNode() {
	n := d.World.Nodes[d.r.IntN(len(d.World.Nodes))]
	only := d.r.IntN(len(d.cfg.Namespaces) + 1)
	for _, s := range n.proc.namespaces {
		if (only == s.id || only == len(d.cfg.Namespaces)) && !d.hasFailed(n.ID, s.id) && d.workingNodes(s.id) > 1 {
			d.failDevices(s)
		}
	}
	_ = d.World.Run(3 * time.Second) // puts that meet the failure are in doubt, which slows the linearizability check
	if d.Stats.Acked > 0 {
		_ = d.WriteAllKeysRecorded(d.Clients[0])
	}
	d.awaitPlacement()
}

// failDevices fails the devices of s one at a time. Each returns errors or disappears.
func (d *deviceFailures) failDevices(s *namespace) {
	d.World.countFault(FaultDevice)
	d.failed = append(d.failed, nodeNamespace{s.p.n.ID, s.id})
	s.volume.failedOps++
	for slot, device := range s.volume.devices {
		kind := []faulty.OpKind{faulty.OpRead, faulty.OpWrite, faulty.OpSync}[d.r.IntN(3)]
		s.volume.failingOps = map[string]faulty.OpKind{device.Info().Path: kind}
		if d.r.IntN(2) == 0 {
			_ = d.World.Run(time.Duration(d.r.Int64N(int64(1500 * time.Millisecond))))
		}
		s.store.MarkDeviceFailed(slot, syscall.ENOENT)
	}
}

// awaitPlacement waits until the migrations have ended. Then it asserts that the nodes without a device hold no
// replicas. The other nodes must hold as many replicas as they can.
func (d *deviceFailures) awaitPlacement() {
	if d.Await("the migrations end", 40*time.Second, d.migrationsEnded) != nil {
		return
	}
	d.eachNamespace(func(s *namespace) {
		id, c, failed := s.p.n.ID, s.CommittedPlan(), d.hasFailed(s.p.n.ID, s.id)
		if failed != slices.Contains(c.MembersWithoutDevice, id) || failed && s.store.Stats().Records > 0 {
			d.World.fail("node%d has %d records of %s, and the view lists %v as without a device, but %v have failed",
				id, s.store.Stats().Records, namespaceName(s.id), c.MembersWithoutDevice, d.failed)
		}
		want := min(d.cfg.Namespaces[s.id].RF, d.workingNodes(s.id))
		if c.Table.RF() != want || failed != (c.Table.Balance().Replicas[s.memberIndex()] == 0) {
			d.World.fail("%s has %d replicas of each partition, and %v for each member; want %d, on all nodes but %v",
				namespaceName(s.id), c.Table.RF(), c.Table.Balance().Replicas, want, d.failed)
		}
		if want < min(d.cfg.Namespaces[s.id].RF, len(d.World.Nodes)) && s.p.core.WhyNotRedundant() == "" {
			d.World.fail("node%d reports full redundancy, but %s has only %d replicas", id, namespaceName(s.id), want)
		}
		if safe, why := s.p.core.SafeToStop(); safe && want == 1 && !failed {
			d.World.fail("node%d has the only replica of %s, but is safe to stop: %s", id, namespaceName(s.id), why)
		}
	})
}

// migrationsEnded is like IsConverged, but accepts partitions whose replicas a node has declined.
func (d *deviceFailures) migrationsEnded() bool {
	if !d.World.AllServeOneView() {
		return false
	}
	for n := range d.World.liveNodes() {
		sum, silent := n.proc.core.ClusterProgress(n.View())
		if p := n.proc.core.OwnProgress(); p.Migrating || p.Unavailable > 0 || silent != 0 || sum.Migrating {
			return false
		}
		if n.View().Members[n.View().Index(n.ID)].Quiesced != n.proc.core.IsQuiesced() {
			return false
		}
		for _, s := range n.proc.namespaces {
			if t := s.QuorumStatus(); s.WantsRepair() || t != nil && !t.Open {
				return false
			}
		}
	}
	return true
}

// interruptOneNode sometimes pauses a node, or restarts one whose devices all work.
func (d *deviceFailures) interruptOneNode() {
	n := d.World.Nodes[d.r.IntN(len(d.World.Nodes))]
	switch d.r.IntN(4) {
	case 0:
		d.World.countFault(FaultPause)
		n.Pause()
		_ = d.World.Run(time.Duration(d.r.Int64N(int64(3 * time.Second))))
		n.Resume()
		_ = d.World.Run(time.Second)
		d.awaitPlacement()
	case 1:
		if !slices.ContainsFunc(d.failed, func(f nodeNamespace) bool { return f.node == n.ID }) {
			d.restart(n)
		}
	}
}

// replaceDevices restarts the nodes with failed devices one at a time, and waits for full redundancy.
func (d *deviceFailures) replaceDevices() {
	for len(d.failed) > 0 && d.World.Err == nil {
		d.restart(d.World.Node(d.failed[d.r.IntN(len(d.failed))].node))
	}
	_ = d.Await("redundancy after the devices were replaced", 20*time.Second, d.IsConverged)
}

// restart stops a node, replaces its failed devices and starts it again. The node crashes only if it stores nothing,
// because it may have the only replica of its other namespaces.
func (d *deviceFailures) restart(n *Node) {
	if n.proc.core.AllDevicesFailed() && d.r.IntN(2) == 0 {
		d.World.countFault(FaultCrash)
		n.Crash(d.r.IntN(2) == 0)
	} else {
		d.World.countFault(FaultLeave)
		d.Leave(n, 10*time.Second)
	}
	if d.Await("the node has stopped", 11*time.Second, func() bool { return !n.Up }) != nil {
		return
	}
	_ = d.World.Run(time.Duration(d.r.Int64N(int64(2 * time.Second))))
	d.unplug(n)
	for i := range d.cfg.Namespaces {
		if d.hasFailed(n.ID, i) {
			d.mediaOf(n.ID, i).devices = newMedia(&d.cfg.Namespaces[i].DeviceConfig).devices
		}
	}
	d.failed = slices.DeleteFunc(d.failed, func(f nodeNamespace) bool { return f.node == n.ID })
	n.Start()
	d.awaitPlacement()
}
