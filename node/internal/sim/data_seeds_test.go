package sim

import (
	"math/rand/v2"
	"time"
)

// dataWorld returns a random cluster of three to nine nodes.
func dataWorld(seed uint64, log func(string)) (*DataPlane, *rand.Rand) {
	return dataWorldOn(seed, log, func(*rand.Rand, *NamespaceConfig) {})
}

// dataWorldOn is like dataWorld, but calls more to randomize each namespace further.
func dataWorldOn(seed uint64, log func(string), more func(r *rand.Rand, s *NamespaceConfig)) (*DataPlane, *rand.Rand) {
	r := rand.New(rand.NewPCG(seed, 3))
	net := drawNetwork(r)
	dc := DataConfig{
		Namespaces: []NamespaceConfig{{RF: 2 + r.IntN(2), Available: true}}, InterruptedReads: 0.05,
		Keys: 64, UsedPartitions: 8, DeletableKeys: 20, Shards: 1 + r.IntN(4),
	}
	if r.IntN(4) == 0 {
		dc.Namespaces = append(dc.Namespaces, NamespaceConfig{RF: 2, Available: true})
	}
	if r.IntN(4) == 0 {
		dc.MigrationWindowBytes = 1 << (8 + r.IntN(10))
	}
	dc.MaxClockSkew = []time.Duration{0, 200 * time.Millisecond, 3 * time.Second, 20 * time.Second}[r.IntN(4)]
	if r.IntN(4) == 0 { // a partition needs more than one migration batch
		dc.UsedPartitions, dc.Keys = 2, 300
	}
	if r.IntN(2) == 0 {
		dc.MigrationRate = 50 + 400*r.Float64()
		dc.MaxActiveMigrations = 1 + r.IntN(4)
	}
	for i := range dc.Namespaces {
		more(r, &dc.Namespaces[i])
	}
	cfg := Config{Nodes: 3 + r.IntN(r.IntN(7)+1), Seed: seed, Net: net, Hardware: RandomHardware(seed), Log: log}
	if seed&smallSeed != 0 {
		cfg.Nodes = 2 + r.IntN(3)
	}
	dc.Compression = seed&compressedSeed != 0
	if seed&purgingSeed != 0 {
		dc.PurgeTombstones, dc.ReapEvery = true, 300*time.Millisecond
	}
	if seed&rackedSeed != 0 {
		drawRacks(r, &cfg, &dc)
	}
	if seed&stripedSeed != 0 {
		drawStripes(r, &cfg, &dc)
	}
	if seed&denseSeed != 0 {
		drawDenseBuckets(r, &dc)
	}
	if seed&changeSeed != 0 {
		enlargeRecords(&dc)
	}
	d := NewDataPlane(cfg, dc)
	d.startSeedVariants(seed)
	d.checkWritesSucceed()
	for _, n := range d.World.Nodes {
		n.ClockDriftPPM = r.Int64N(2*maxDriftPPM+1) - maxDriftPPM
	}
	return d, r
}

// startSeedVariants adds the faults and the load that the seed's high bits select. Each has a generator of its own.
func (d *DataPlane) startSeedVariants(seed uint64) {
	if seed&stripedSeed != 0 {
		d.World.loseStripes(rand.New(rand.NewPCG(seed, 4)))
	}
	if seed&narrowSeed != 0 {
		d.narrowPaths(rand.New(rand.NewPCG(seed, 56)), seed&blockedSeed != 0)
	}
	if seed&redisSeed != 0 {
		d.startRedisLoad(rand.New(rand.NewPCG(seed, 44)))
	}
	if seed&changeSeed != 0 {
		d.disturbChanges(rand.New(rand.NewPCG(seed, 41)))
	}
	if seed&hotSeed != 0 {
		d.startBursts(rand.New(rand.NewPCG(seed, 45)))
	}
}

// drawNetwork returns random network conditions.
func drawNetwork(r *rand.Rand) NetConfig {
	net := NetConfig{ReportClosedPorts: r.IntN(2) == 0}
	if r.IntN(2) == 0 {
		net.Loss, net.Duplicate = r.Float64()*0.03, r.Float64()*0.1
		net.Spike, net.SpikeMax = r.Float64()*0.05, time.Duration(1+r.IntN(20))*time.Millisecond
		net.Jitter = time.Duration(100+r.IntN(1000)) * time.Microsecond
	}
	if r.IntN(2) == 0 {
		net.EventBatching = 0.5
	}
	if r.IntN(2) == 0 {
		net.SendFailure = r.Float64() * 0.05
	}
	if r.IntN(3) == 0 {
		net.SlowFrame = r.Float64() * 0.05
	}
	return net
}

// startTwoClients starts the cluster and two clients, which get the map.
func (d *DataPlane) startTwoClients() error {
	if err := d.Start(); err != nil {
		return err
	}
	for range 2 {
		d.NewClient(8)
	}
	return d.Await("clients have a map", 3*time.Second, func() bool {
		return d.Clients[0].partitionMaps.Map() != nil && d.Clients[1].partitionMaps.Map() != nil
	})
}

// beginLoad starts the cluster, writes all keys, and starts the load.
func beginLoad(d *DataPlane, r *rand.Rand) error {
	if err := d.startTwoClients(); err != nil {
		return err
	}
	if err := d.WriteAllKeys(d.Clients[0]); err != nil {
		return err
	}
	for _, c := range d.Clients {
		pause := time.Duration(60+r.IntN(200)) * time.Millisecond
		if r.IntN(8) == 0 {
			pause /= 20 // a busy client, so that queues and batches fill
		}
		c.Workload = Workload{Writes: 0.2 + 0.5*r.Float64(), Deletes: 0.05, ThinkTime: pause}
	}
	return nil
}

// singleFaults crashes, pauses or stops one node at a time, and waits for full redundancy before each
// fault. No acknowledged write may be lost, and no read may be stale.
func singleFaults(seed uint64, log func(string)) (*DataPlane, int, error) {
	d, r := dataWorld(seed, log)
	if err := beginLoad(d, r); err != nil {
		return d, 0, err
	}
	faults := 0
	for end := d.World.now.Add(minRunTime); d.World.now < end; {
		_ = d.World.Run(time.Duration(r.Int64N(int64(2 * time.Second))))
		if err := d.Await("redundancy after the fault", 20*time.Second, d.IsConverged); err != nil {
			return d, faults, err
		}
		d.singleFault(r)
		faults++
	}
	if err := d.Await("redundancy at the end", 20*time.Second, d.IsConverged); err != nil {
		return d, faults, err
	}
	if err := d.stopAndCheck(); err != nil {
		return d, faults, err
	}
	return d, faults, d.checkLinear()
}

// singleFault injects one fault into one node, and ends it.
func (d *DataPlane) singleFault(r *rand.Rand) {
	w := d.World
	n := w.Nodes[r.IntN(len(w.Nodes))]
	last := time.Duration(float64(5*time.Millisecond) * approxPow10(r.Float64()*3))
	x := r.IntN(16)
	if d.cfg.ReapEvery > 0 && x/2 == 6 {
		x = 0 // no clock jump, because the guarantees for expiring records assume correct clocks
	}
	switch {
	case x < 4:
		w.countFault(FaultCrash)
		n.Crash(r.IntN(3) == 0)
		_ = w.Run(last)
		n.Start()
	case x < 6:
		w.countFault(FaultRestart)
		n.Crash(false)
		_ = w.Run(last / 50)
		n.Start()
	case x < 10:
		w.countFault(FaultPause)
		n.Pause()
		pause := min(100*time.Millisecond+2*last, 8*time.Second)
		if r.IntN(30) == 0 {
			pause = time.Duration(10+r.IntN(110)) * time.Second
		}
		_ = w.Run(pause)
		n.Resume()
	case x < 12:
		w.slowDownNode(n, time.Duration(1+r.IntN(30))*time.Millisecond, last)
		_ = w.Run(last)
	case x < 14:
		w.jumpClock(n, r.IntN(2) == 0)
		d.correctClocksLike(n)
		_ = w.Run(last)
	default:
		d.leaveAndReturn(n, last)
	}
}

// correctClocksLike undoes earlier jumps of other clocks that agree with the wrong clock of n. Together they could
// outvote a correct clock, which is more than a single fault.
func (d *DataPlane) correctClocksLike(n *Node) {
	tolerance := d.clockTolerance()
	for _, o := range d.World.nodesExcept(n) {
		if n.clockJump.Abs() > tolerance && (o.clockJump-n.clockJump).Abs() <= tolerance {
			o.clockJump = 0
		}
	}
}

// leaveAndReturn stops a node gracefully and starts it again later. That must not fail any operation.
func (d *DataPlane) leaveAndReturn(n *Node, last time.Duration) {
	d.World.countFault(FaultLeave)
	d.lateReadsDisabled = true
	defer func() { d.lateReadsDisabled = false }()
	if d.World.cfg.Seed&narrowSeed != 0 {
		d.widenPaths()
	}
	if d.Clients[0].Workload.Mix != nil || d.cfg.Namespaces[0].Devices > 0 {
		_ = d.World.Run(opTimeout) // wait out in-doubt writes and late reads from earlier faults
	}

	// The loss of a stripe is a fault of its own, which leaves the writes in doubt that were relayed on it.
	unexplained := func() int { return d.failed() - d.inDoubtAfterStripeLoss }
	failed := unexplained()
	d.Leave(n, 10*time.Second)
	if d.Await("the node has left", 11*time.Second, func() bool { return !n.Up }) != nil {
		return
	}
	_ = d.World.Run(last / 4)
	n.Start()
	if d.Await("redundancy after a node left and came back", 20*time.Second, d.IsConverged) == nil && unexplained() > failed {
		d.World.fail("%d operations failed during the graceful restart of node%d, want none", unexplained()-failed, n.ID)
	}
}

// failed returns the number of operations whose result was neither OK nor not found.
func (d *DataPlane) failed() (sum int) {
	for _, c := range d.Clients {
		sum += c.Failed
	}
	return sum
}

// stopAndCheck ends the load, waits for full redundancy and runs the final checks.
func (d *DataPlane) stopAndCheck() error {
	if err := d.StopLoad(); err != nil {
		return err
	}
	if err := d.Await("redundancy at the end", 20*time.Second, d.IsConverged); err != nil {
		return err
	}
	if err := d.CheckReplicas(); err != nil {
		return err
	}
	if err := d.CheckLineage(); err != nil {
		return err
	}
	if err := d.CheckStores(); err != nil {
		return err
	}
	return d.ReadAll(d.Clients[0])
}

// pauses pauses a minority of the nodes at random times. The others continue in one view, so no write
// may be lost and no read may be stale, although partitions may be unavailable.
func pauses(seed uint64, log func(string)) (*DataPlane, int, error) {
	d, r := dataWorld(seed, log)
	if err := beginLoad(d, r); err != nil {
		return d, 0, err
	}
	faults := 0
	every := time.Duration(200+r.IntN(3000)) * time.Millisecond
	for end := d.World.now.Add(minRunTime); d.World.now < end; faults++ {
		n := d.World.Nodes[r.IntN(len(d.World.Nodes))]
		last := time.Duration(float64(20*time.Millisecond) * approxPow10(r.Float64()*2.5))
		if d.paused() < (len(d.World.Nodes)-1)/2 {
			d.World.countFault(FaultPause)
			n.Pause()
			d.World.After(last, n.Resume)
		}
		if err := d.World.Run(time.Duration(r.Int64N(int64(2 * every)))); err != nil {
			return d, faults, err
		}
	}
	d.World.EndAllFaults()
	if err := d.Await("redundancy after the pauses", 20*time.Second, d.IsConverged); err != nil {
		return d, faults, err
	}
	if err := d.stopAndCheck(); err != nil {
		return d, faults, err
	}
	return d, faults, d.checkLinear()
}

func (d *DataPlane) paused() (count int) {
	for _, n := range d.World.Nodes {
		if n.Paused {
			count++
		}
	}
	return count
}
