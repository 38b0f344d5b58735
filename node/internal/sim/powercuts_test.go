package sim

import (
	"math/rand/v2"
	"time"

	"headroom/node/cluster"
)

var powerCuts = scenario{"power-cuts", onData(runPowerCuts)}

// runPowerCuts starts view changes, and crashes several nodes during them or during the migrations
// that follow. Syncs may be slow or hang. The disks stay intact, so checkRecovered must pass.
func runPowerCuts(seed uint64, log func(string)) (*DataPlane, int, error) {
	drawn, r := dataWorld(seed, log)
	cfg, dc := drawn.World.cfg, drawn.cfg
	cfg.Nodes, dc.MaxClockSkew, dc.MigrationRate, dc.DeletableKeys = 2+r.IntN(4), 0, 8*dc.MigrationRate, 0
	dc.Namespaces = dc.Namespaces[:0]
	for range 1 + r.IntN(4)/3 {
		s := NamespaceConfig{RF: []int{1, 2, 2, 2, 3}[r.IntN(5)], Available: true, DeviceConfig: someDevices(r)}
		s.Available = !s.CommitToDevice || r.IntN(3) != 0
		dc.Namespaces = append(dc.Namespaces, s)
	}
	if r.IntN(8) == 0 { // a crash tears most records of this size
		dc.Namespaces, dc.Keys, dc.PaddingBytes = dc.Namespaces[:1], 32, largeRecordBytes+4<<10
		dc.Namespaces[0].WriteBlock, dc.MigrationRate = 32<<10, 100*dc.MigrationRate
	}
	d := NewDataPlane(cfg, dc)
	if err := beginLoad(d, r); err != nil {
		return d, 0, err
	}
	faults := 0
	for end := d.World.now.Add(minRunTime); d.World.now < end && d.World.Err == nil; faults++ {
		o := d.beginOutage()
		o.delaySyncs(r)
		for range 1 + r.IntN(3) {
			o.changeView(r)
			o.crashSome(r)
		}
		o.restartAll(r)
		o.checkRecovered()
	}
	return d, faults, d.World.Err
}

// outage is a series of crashes under a load of writes.
type outage struct {
	*DataPlane
	began cluster.Instant
}

// beginOutage waits until all earlier writes are on the devices, and starts the load.
func (d *DataPlane) beginOutage() *outage {
	o := &outage{DataPlane: d, began: d.World.now}
	d.AllowSplitBrain = true // a node that starts alone serves like one side of a network partition
	for _, c := range d.Clients {
		c.Workload = Workload{Writes: 1, ThinkTime: 150 * time.Millisecond}
	}
	_ = d.World.Run(2 * maxFlushDelay) // errors are in World.Err, here and below
	return o
}

func (o *outage) delaySyncs(r *rand.Rand) {
	for _, n := range o.World.Nodes {
		if x := r.IntN(6); x < 3 {
			n.DelaySyncs([]time.Duration{50 * time.Millisecond, time.Second, 4 * hungSyncThreshold}[x])
		}
	}
}

// changeView starts a view change: a node starts, crashes, leaves or ends a network partition.
func (o *outage) changeView(r *rand.Rand) {
	w := o.World
	n := w.Nodes[r.IntN(len(w.Nodes))]
	switch x := r.IntN(8); {
	case !n.Up:
		for _, n := range w.Nodes {
			w.After(somePause(r)/4, n.Start)
		}
	case x < 3:
		n.Crash(r.IntN(2) == 0)
	case x < 5:
		n.Crash(false)
		_ = w.Run(somePause(r))
		n.Start()
	case x < 6:
		o.Leave(n, somePause(r))
	default:
		o.split([]*Node{n}, w.nodesExcept(n), time.Hour)
		_ = w.Run(3 * time.Second)
		if x == 7 {
			n.Quiesce() // so its replicas are merged and dropped
		}
		w.Net.HealAll()
	}
}

// crashSome crashes one node at a random step, and others up to 200 ms later.
func (o *outage) crashSome(r *rand.Rand) {
	w, migration := o.World, r.IntN(2) == 0
	steps := 1 + r.IntN(10*len(w.Nodes))
	if migration {
		steps = int(approxPow10(r.Float64() * 2.5))
	}
	if !o.runToStep(steps, migration, func(n *Node) { n.Crash(r.IntN(2) == 0) }) {
		return
	}
	w.countFault(FaultCascade)
	share := []float64{0.3, 0.7, 1}[r.IntN(3)]
	for _, i := range r.Perm(len(w.Nodes)) {
		if r.Float64() < share {
			_ = w.Run(time.Duration(r.IntN(2)*r.IntN(200)) * time.Millisecond)
			w.Nodes[i].Crash(r.IntN(2) == 0)
		}
	}
	_ = w.Run(somePause(r) / 3)
}

// runToStep runs until the given number of steps of view changes or of migrations have been taken.
// It calls at with the node that takes the last one. It reports whether that happened within 2 s.
func (o *outage) runToStep(steps int, migration bool, at func(n *Node)) bool {
	w := o.World
	w.onCrashPoint = func(n *Node, m bool) {
		if m != migration {
			return
		}
		if steps--; steps == 0 {
			at(n)
		}
	}
	defer func() { w.onCrashPoint = nil }()
	return w.RunUntil(w.now.Add(2*time.Second), func() bool { return steps <= 0 })
}

// restartAll starts the nodes that are down in a random order, and ends all other faults.
func (o *outage) restartAll(r *rand.Rand) {
	w := o.World
	for _, i := range r.Perm(len(w.Nodes)) {
		n := w.Nodes[i]
		_ = o.Await("the node has left", 10*time.Second, func() bool { return !n.Up || !n.leaving })
		n.DelaySyncs(0)
		n.Start()
		n.Unquiesce()
		_ = w.Run(somePause(r) / 3)
	}
}

// checkRecovered asserts the invariant of recovery: when all nodes are back with intact disks,
// every partition is served without an operator. It also asserts that no write is lost, except
// those that a namespace without commit-to-device acknowledged during the outage.
func (o *outage) checkRecovered() {
	if o.Await("every partition is served with all nodes back", 30*time.Second, o.IsConverged) != nil {
		return
	}
	o.dropDeadLinks()
	if o.World.Run(opTimeout) != nil || o.StopLoad() != nil {
		return
	}
	for _, k := range o.keys {
		for _, w := range k.writes {
			if !o.cfg.Namespaces[k.namespaceIndex].CommitToDevice && w.acked && w.end > o.began.Add(maxFlushDelay/2) {
				w.acked, w.end = false, cluster.Never
			}
		}
	}
	o.AllowSplitBrain = false
	_ = o.stopAndCheck()
}

// dropDeadLinks ends the clients' idle connections to processes that have ended, as their
// keep-alives would.
func (d *DataPlane) dropDeadLinks() {
	for _, c := range d.Clients {
		for _, id := range c.sortedNodeIDs() {
			if l := c.nodes[id].link; l != nil && !l.alive() {
				l.disconnect()
			}
		}
	}
}
