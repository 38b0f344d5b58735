package sim

import (
	"time"

	"headroom/node/cluster"
	"headroom/node/record"
)

// splits cuts links and pauses nodes at random, and then ends the faults. No read may wrongly return not
// found. At the end, all replicas must be identical, and every acknowledged write must survive, unless
// it lost a conflict with another side of a network partition and was counted.
func splits(seed uint64, log func(string)) (*DataPlane, int, error) {
	d, r := dataWorld(seed, log)
	d.ledger = newConflictLedger(d)
	if err := beginLoad(d, r); err != nil {
		return d, 0, err
	}
	d.AllowSplitBrain = true
	plan := FaultPlan{Pause: 2, OneWay: 2, Isolate: 2, Flap: 1, NetworkPartition: 2, Bridge: 1, Ring: 1, Clog: 2, Slow: 1, ClockJump: 1,
		MeanInterval: time.Duration(800+r.IntN(4000)) * time.Millisecond}
	d.World.ScheduleFaults(plan, minRunTime)
	faults := 0
	for end := d.World.now.Add(minRunTime); d.World.now < end; faults++ {
		a, b := d.World.randomSplit()
		last := time.Duration(float64(20*time.Millisecond) * approxPow10(r.Float64()*2.5))
		d.World.countSplit(a, b)
		d.split(a, b, last)
		if err := d.World.Run(last + time.Duration(r.Int64N(int64(2*time.Second)))); err != nil {
			return d, faults, err
		}
	}
	d.World.EndAllFaults()
	if err := d.Await("redundancy after the faults", 20*time.Second, d.IsConverged); err != nil {
		return d, faults, err
	}
	if err := d.stopAndCheck(); err != nil {
		return d, faults, err
	}
	d.ledger.check()
	return d, faults, d.World.Err
}

// split cuts all links between a and b for the given time, and cuts each client off from one side.
func (d *DataPlane) split(a, b []*Node, last time.Duration) {
	d.World.cutLinksFor(last, a, b, true)
	for i, c := range d.Clients {
		other := a
		if (i+len(a))%2 == 0 {
			other = b
		}
		for _, n := range other {
			d.World.cutDirection(c.ID, n.ID, last)
			d.World.cutDirection(n.ID, c.ID, last)
		}
	}
}

// oneSplit partitions the network once, writes on both sides, and heals it. The right version of each
// record must survive, and every discarded version must be counted.
func oneSplit(seed uint64, log func(string)) (*DataPlane, int, error) {
	d, r := dataWorld(seed, log)
	d.ledger = newConflictLedger(d)
	if err := beginLoad(d, r); err != nil {
		return d, 0, err
	}
	_ = d.World.Run(time.Duration(r.Int64N(int64(15 * time.Second)))) // a later call returns any error
	if err := d.Await("redundancy before the split", 10*time.Second, d.IsConverged); err != nil {
		return d, 0, err
	}
	d.AllowSplitBrain = true
	d.World.countFault(FaultNetworkPartition)
	parted := d.World.Nodes[0].View().Key.Counter
	cut := 1 + r.IntN(len(d.World.Nodes)-1)
	d.split(d.World.Nodes[:cut], d.World.Nodes[cut:], time.Hour)
	_ = d.World.Run(time.Second + time.Duration(r.Int64N(int64(4*time.Second))))
	load := d.Clients[0].Workload
	if err := d.StopLoad(); err != nil {
		return d, 1, err
	}
	want := d.countConflicts(parted)
	d.World.Net.HealAll()
	if err := d.Await("one view after the split", 5*time.Second, d.World.AllServeOneView); err != nil {
		return d, 1, err
	}
	d.expectMergeWinners(parted)
	for _, c := range d.Clients {
		c.Workload = load
	}
	if err := d.Await("redundancy after the split", 20*time.Second, d.IsConverged); err != nil {
		return d, 1, err
	}
	// Migrations and requests may find the same conflict, which counts once; see lineage.DiscardCounter.
	got := d.Conflicts()
	if got != want {
		d.World.fail("%d conflicts were counted, want %d", got, want)
	}
	_ = d.World.Run(max(0, minRunTime-d.World.now.Sub(0))) // a later call returns any error
	if err := d.stopAndCheck(); err != nil {
		return d, int(1 + want), err
	}
	d.ledger.check()
	return d, int(1 + want), d.World.Err
}

// expectMergeWinners records the version of each key that must survive a merge as its last acknowledged
// write. Among versions written after the view with the counter parted, the latest stamp wins. Otherwise
// the newest version does. Every later read must return the winner or a later write.
func (d *DataPlane) expectMergeWinners(parted uint64) {
	d.AllowSplitBrain = false
	for _, k := range d.keys {
		var best record.Meta
		var winner *write
		for _, n := range d.World.Nodes {
			m, b, ok := n.proc.namespaces[k.namespaceIndex].store.Get(&k.digest, nil)
			if !ok || !wins(m.Version, best.Version, parted) {
				continue
			}
			best, winner = m, nil
			if !m.Tombstone {
				winner = k.findPut(writeID(b))
			}
		}
		if winner == nil { // a delete has won; it does not matter which one
			winner = &write{removesRecord: true, id: 1 << 60}
			k.writes = append(k.writes, winner)
		}
		original := *winner
		winner.beforeMerge = &original
		winner.start, winner.end, winner.acked, winner.notApplied = d.World.now, d.World.now, true, false
	}
	_ = d.World.Run(time.Microsecond) // later reads start strictly after the winners
}

func wins(a, b record.Version, parted uint64) bool {
	if uint64(min(a.Regime, b.Regime)) > parted && a.Stamp != b.Stamp {
		return a.Stamp > b.Stamp
	}
	return a.Newer(b)
}

// countConflicts returns the number of versions that a merge must discard. For each key, those are all
// but one of the distinct versions that the masters of different views wrote after the view with the
// counter parted.
func (d *DataPlane) countConflicts(parted uint64) (sum uint64) {
	for _, k := range d.keys {
		versions := map[record.Version]bool{}
		seen := map[cluster.ViewKey]bool{}
		for _, n := range d.World.Nodes {
			s := n.proc.namespaces[k.namespaceIndex]
			if !s.Routes.Serves(k.pid()) || seen[s.p.view().Key] {
				continue
			}
			seen[s.p.view().Key] = true
			if m, ok := s.store.Meta(&k.digest); ok && uint64(m.Version.Regime) > parted {
				versions[m.Version] = true
			}
		}
		if len(versions) > 1 {
			sum += uint64(len(versions) - 1)
		}
	}
	return sum
}
