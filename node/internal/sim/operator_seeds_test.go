package sim

import (
	"math/rand/v2"
	"slices"
	"time"
)

// operatorScenarios run in addition to the regular scenario, for some of the seeds.
var operatorScenarios = []scenario{
	{"rolling-changes", onData(rollingChanges)},
	{"restart-order", onData(restartOrder)},
}

// keptNamespace is the namespace of rollingChanges that all nodes always have. The names of the two
// that come and go sort before and after it.
const keptNamespace = 1

func someDevices(r *rand.Rand) DeviceConfig {
	return DeviceConfig{Devices: 1 + r.IntN(2), Blocks: 64 + r.IntN(32), WriteBlock: 4096 << r.IntN(2), CommitToDevice: r.IntN(2) == 0,
		InMemory: r.IntN(3) == 0, Latency: time.Duration(float64(20*time.Microsecond) * approxPow10(r.Float64()*2))}
}

// operatorWorld returns a random cluster of at most five nodes with the given namespaces.
func operatorWorld(seed uint64, log func(string), minNodes int, namespaces func(r *rand.Rand) []NamespaceConfig) (*DataPlane, *rand.Rand) {
	drawn, r := dataWorld(seed, log)
	cfg, dc := drawn.World.cfg, drawn.cfg
	cfg.Nodes, dc.Namespaces, dc.MigrationRate = minNodes+r.IntN(6-minNodes), namespaces(r), 4*dc.MigrationRate
	d := NewDataPlane(cfg, dc)
	return d, r
}

// roller adds and removes namespaces by rolling restart.
type roller struct {
	*DataPlane
	r      *rand.Rand
	faults int
}

// rollingChanges adds and removes namespaces, and changes the replication factor and the heartbeat
// interval, by restarting one node at a time when safe-to-stop allows it. Single faults occur between
// the restarts. No restart may fail an operation in the namespace that stays, and no namespace may lose
// or gain a record. A removed namespace on devices must be complete when it is added again.
func rollingChanges(seed uint64, log func(string)) (*DataPlane, int, error) {
	d, r := operatorWorld(seed, log, 3, func(r *rand.Rand) []NamespaceConfig {
		list := make([]NamespaceConfig, 3)
		for i := range list {
			list[i] = NamespaceConfig{RF: 2 + r.IntN(2), Available: r.IntN(4) != 0}
			if r.IntN(2) == 0 || !list[i].Available && i != keptNamespace {
				list[i].DeviceConfig = someDevices(r)
			}
		}
		return list
	})
	x := &roller{DataPlane: d, r: r}
	d.lateReadsDisabled = true // a late read of a device would count as a failure of the restart
	if err := x.begin(); err != nil {
		return d, 0, err
	}
	for end := d.World.now.Add(minRunTime / 2); d.World.now < end && d.World.Err == nil; {
		x.roll(2 * r.IntN(2))
	}
	for _, nsIndex := range []int{0, 2} {
		if x.holders(nsIndex) == 0 {
			x.roll(nsIndex)
		}
	}
	_ = d.World.Run(max(time.Second, minRunTime-d.World.now.Sub(0))) // an error is in World.Err
	if err := d.stopAndCheck(); err != nil {
		return d, x.faults, err
	}
	return d, x.faults, d.checkLinear()
}

// begin starts the cluster and a client for each namespace.
func (rl *roller) begin() error {
	for i, k := range rl.keys {
		k.namespaceIndex = i * len(rl.cfg.Namespaces) / len(rl.keys)
	}
	for _, nsIndex := range []int{0, 2} {
		absent := rl.cfg.Namespaces[nsIndex].Available && rl.r.IntN(2) == 0
		for _, n := range rl.World.Nodes {
			rl.SetHasNamespace(n, nsIndex, !absent)
		}
	}
	if err := rl.Start(); err != nil {
		return err
	}
	for nsIndex := range rl.cfg.Namespaces {
		rl.NewClient(6).Workload = rl.load(nsIndex)
	}
	return rl.World.Run(3 * time.Second)
}

// load returns the load of a namespace's client.
func (rl *roller) load(nsIndex int) Workload {
	from := slices.IndexFunc(rl.keys, func(k *testKey) bool { return k.namespaceIndex == nsIndex })
	return Workload{Writes: 0.5, Deletes: 0.05, ThinkTime: 100 * time.Millisecond, FirstKey: from,
		EndKey: from + len(rl.keys)/len(rl.cfg.Namespaces)}
}

// holders counts the nodes that are configured with a namespace.
func (rl *roller) holders(nsIndex int) (count int) {
	for _, n := range rl.World.Nodes {
		if !rl.removedNamespaces[nodeNamespace{n.ID, nsIndex}] {
			count++
		}
	}
	return count
}

// roll adds a namespace to all nodes, or removes it from all, in a random order.
func (rl *roller) roll(nsIndex int) {
	add, rf := rl.holders(nsIndex) == 0, 2+rl.r.IntN(2)
	interval := []time.Duration{0, 0, 50 * time.Millisecond, 150 * time.Millisecond}[rl.r.IntN(4)]
	for _, i := range rl.r.Perm(len(rl.World.Nodes)) {
		if !add && rl.holders(nsIndex) == 1 && rl.cfg.Namespaces[nsIndex].Devices == 0 {
			rl.forget(nsIndex)
		}
		n := rl.World.Nodes[i]
		rl.SetHasNamespace(n, nsIndex, add)
		rl.SetRF(n, keptNamespace, rf)
		n.Interval = interval
		rl.restart(n)
		if rl.r.IntN(3) == 0 && rl.holders(nsIndex) != 1 && rl.cfg.Namespaces[nsIndex].Available && rl.World.Err == nil {
			rl.fault()
		}
	}
	rl.Clients[nsIndex].Workload = rl.load(nsIndex)
	rl.faults++
}

// forget ends the load on an in-memory namespace and clears its history, because its records are lost
// with its last node.
func (rl *roller) forget(nsIndex int) {
	rl.Clients[nsIndex].Workload = Workload{}
	_ = rl.World.Run(opTimeout + 100*time.Millisecond) // an error is in World.Err
	for _, k := range rl.keys {
		if k.namespaceIndex == nsIndex {
			k.writes, k.reads = []*write{{removesRecord: true}}, nil
		}
	}
}

// restart restarts a node as an operator does.
func (rl *roller) restart(n *Node) {
	rl.World.countFault(FaultLeave)
	if rl.Await("safe-to-stop allows the restart", 20*time.Second, func() bool { ok, _ := n.proc.core.SafeToStop(); return ok }) != nil {
		return
	}
	failed := rl.Clients[keptNamespace].Failed
	rl.Leave(n, time.Minute)
	if rl.Await("the node has handed over and left", 20*time.Second, func() bool { return !n.Up }) != nil {
		return
	}
	_ = rl.World.Run(time.Duration(rl.r.Int64N(int64(time.Second)))) // an error is in World.Err
	n.Start()
	// A write that reaches the node after its goodbye is in doubt if the network delays it or its reply.
	// Clients retry it, except in a strong-consistency namespace.
	net := &rl.World.Net.cfg
	mayDoubt := !rl.cfg.Namespaces[keptNamespace].Available && net.SlowFrame+net.Spike > 0
	if rl.Await("redundancy after the restart", 20*time.Second, rl.IsConverged) == nil && !mayDoubt && rl.Clients[keptNamespace].Failed != failed {
		rl.World.fail("%d operations failed because node%d was restarted", rl.Clients[keptNamespace].Failed-failed, n.ID)
	}
}

// fault crashes or pauses one node, and waits until its effects are over.
func (rl *roller) fault() {
	n, last := rl.World.Nodes[rl.r.IntN(len(rl.World.Nodes))], time.Duration(rl.r.Int64N(int64(2*time.Second)))
	if rl.r.IntN(2) == 0 {
		rl.World.countFault(FaultCrash)
		n.Crash(rl.r.IntN(3) == 0)
		rl.World.After(last, n.Start)
	} else {
		rl.World.countFault(FaultPause)
		n.Pause()
		rl.World.After(last, n.Resume)
	}
	_ = rl.World.Run(last + opTimeout + time.Second) // an error is in World.Err, as below
	for _, c := range rl.Clients {                   // an idle connection to the crashed process would fail a write in a later restart
		if r := c.nodes[n.ID]; r != nil && r.link != nil && r.link.inc != n.Inc {
			r.link.disconnect()
		}
	}
	_ = rl.Await("redundancy after the fault", 20*time.Second, rl.IsConverged)
	rl.dropDeadLinks()
	_ = rl.World.Run(opTimeout)
}

// restartOrder stops some or all nodes in any order, one at a time or overlapping, with or
// without time to hand over, and starts them in any other order. Clients write throughout.
// Partitions may be unavailable meanwhile, but no read may be stale, and with all nodes back
// everything must be served without `revive`.
func restartOrder(seed uint64, log func(string)) (*DataPlane, int, error) {
	d, r := operatorWorld(seed, log, 2, func(r *rand.Rand) []NamespaceConfig {
		return []NamespaceConfig{{RF: 1 + r.IntN(3), Available: r.IntN(5) != 0, DeviceConfig: someDevices(r)}}
	})
	if err := beginLoad(d, r); err != nil {
		return d, 0, err
	}
	faults := 0
	for end := d.World.now.Add(minRunTime); d.World.now < end; faults++ {
		down := d.stopInAnyOrder(r)
		r.Shuffle(len(down), func(i, j int) { down[i], down[j] = down[j], down[i] })
		for _, n := range down {
			n.Start()
			_ = d.World.Run(somePause(r)) // an error is in World.Err
		}
		if err := d.Await("redundancy with all nodes back", 30*time.Second, d.IsConverged); err != nil {
			return d, faults, err
		}
		if d.cfg.Namespaces[0].RF > 1 && r.IntN(3) == 0 {
			(&roller{DataPlane: d, r: r}).fault()
		}
		_ = d.World.Run(time.Second)
	}
	return d, faults, d.stopAndCheck()
}

// somePause returns a random duration between a millisecond and three seconds.
func somePause(r *rand.Rand) time.Duration {
	return time.Duration(float64(time.Millisecond) * approxPow10(r.Float64()*3.5))
}

// stopInAnyOrder sends SIGTERM to some nodes or to all, and returns them when they have ended.
func (d *DataPlane) stopInAnyOrder(r *rand.Rand) (down []*Node) {
	order := r.Perm(len(d.World.Nodes))
	if r.IntN(3) == 0 {
		order = order[:1+r.IntN(len(order))]
	}
	ended := func() bool { return !slices.ContainsFunc(down, func(n *Node) bool { return n.Up }) }
	for _, i := range order {
		n := d.World.Nodes[i]
		d.World.countFault(FaultLeave)
		if r.IntN(5) == 0 {
			n.Quiesce()
			_ = d.World.Run(somePause(r)) // an error is in World.Err, as below
		}
		d.Leave(n, somePause(r))
		down = append(down, n)
		if r.IntN(2) == 0 {
			_ = d.Await("the nodes have ended", 10*time.Second, ended)
		}
		_ = d.World.Run(somePause(r))
	}
	_ = d.Await("the nodes have ended", 10*time.Second, ended)
	return down
}
