package sim

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"headroom/node/cluster"
)

// crowdedScenarios are the scenarios in which the other nodes have no space for all replicas of an
// absent node, usually with a fill delay. Records keep their size, so no write may be rejected for lack
// of space.
var crowdedScenarios = []scenario{
	{"crowded-absences", onData(crowdedAbsences)},
	{"crowded-splits", onData(crowdedSplits)},
	{"crowded-strong", onData(crowdedStrong)},
}

// The crowded scenarios have many small records rather than few large ones. An incomplete replica
// receives writes until it can be declined, and those should fit between migrate.StandInUsageLimit and the
// stop-writes limit, as they do on a real node.
const (
	crowdedKeys = 512
	crowdedPad  = 5 << 10
)

// crowdedWorld starts a cluster under load whose nodes are at 65 to 85 % of their
// stop-writes limit.
func crowdedWorld(seed uint64, log func(string), strong, ledger bool) (*DataPlane, *rand.Rand, error) {
	r := rand.New(rand.NewPCG(seed, 0xf111))
	s := NamespaceConfig{RF: 2 + r.IntN(2), Available: !strong}
	if r.IntN(3) == 0 {
		s.DeviceConfig = DeviceConfig{Devices: 1, Blocks: 128, WriteBlock: 64 << 10, InMemory: true,
			CommitToDevice: r.IntN(2) == 0, Latency: 200 * time.Microsecond}
	}
	dc := DataConfig{Namespaces: []NamespaceConfig{s}, Keys: crowdedKeys, UsedPartitions: 64, DeletableKeys: 4, PaddingBytes: crowdedPad,
		Shards: 1 + r.IntN(4), InterruptedReads: 0.05, MaxActiveMigrations: r.IntN(5),
		FillDelay:    []time.Duration{0, 300 * time.Millisecond, 2 * time.Second, time.Hour}[r.IntN(4)],
		MemoryLimits: map[cluster.NodeID]int64{}}
	d := NewDataPlane(Config{Nodes: s.RF + 1 + r.IntN(2), Seed: seed, Log: log,
		Net: NetConfig{EventBatching: 0.5 * float64(r.IntN(2)), SendFailure: 0.03 * float64(r.IntN(2))}}, dc)
	d.checkWritesSucceed()
	if ledger {
		d.ledger = newConflictLedger(d)
	}
	if err := beginLoad(d, r); err != nil {
		return d, r, err
	}
	for _, n := range d.World.Nodes {
		store := n.proc.namespaces[0].store
		st := store.Stats()
		d.cfg.MemoryLimits[n.ID] = int64(float64(st.IndexBytes+st.DataBytes) / 0.9 / (0.65 + 0.2*r.Float64()))
		store.SetMemoryLimit(d.cfg.MemoryLimits[n.ID])
	}
	d.watchSpace(&spaceWatch{views: map[cluster.NodeID]cluster.ViewKey{}})
	return d, r, nil
}

// declineWindow is how long after a view change writes may stop: an incomplete replica grows until the
// replica states are stored and it can be declined. On nodes this small, the backlog after a pause can
// fill the remaining space in that time.
const declineWindow = 2 * minStateStoreGap

// spaceWatch is the state of watchSpace.
type spaceWatch struct {
	views    map[cluster.NodeID]cluster.ViewKey
	changed  cluster.Instant // when a node was last seen in a new View
	rejected int             // Stats.StopWritesRejections at the last check
}

// watchSpace fails the run if a node stops writes outside declineWindow, and counts the fills that wait.
func (d *DataPlane) watchSpace(w *spaceWatch) {
	d.eachNamespace(func(s *namespace) {
		if c := s.CommittedPlan(); c != nil && c.View.Key != w.views[s.p.n.ID] {
			w.views[s.p.n.ID], w.changed = c.View.Key, d.World.now
		}
	})
	rejected := d.Stats.StopWritesRejections > w.rejected
	w.rejected = d.Stats.StopWritesRejections
	d.eachNamespace(func(s *namespace) {
		if (s.store.Stats().StopWrites || rejected) && d.World.now.Sub(w.changed) > declineWindow {
			d.World.fail("writes stopped although no record grew: node%d is at %.2f of its limit", s.p.n.ID, s.store.Fullness(0, 0))
		}
		p := s.MigrationProgress()
		if p.NoSpace > 0 && d.World.FaultCounts[FaultNoSpace] == 0 {
			d.World.countFault(FaultNoSpace)
		}
		if p.Delayed > 0 && d.World.FaultCounts[FaultFillDelay] == 0 {
			d.World.countFault(FaultFillDelay)
		}
	})
	d.World.After(50*time.Millisecond, func() { d.watchSpace(w) })
}

// crowdedRecovery allows for the pause between two attempts to fill declined replicas.
const crowdedRecovery = 80 * time.Second

// absence crashes, stops or quiesces a node for up to 5 s. Meanwhile the partitions are
// under-replicated, and another node may pause.
func (d *DataPlane) absence(r *rand.Rand) {
	w := d.World
	n := w.Nodes[r.IntN(len(w.Nodes))]
	switch r.IntN(3) {
	case 0:
		w.countFault(FaultCrash)
		n.Crash(r.IntN(2) == 0)
	case 1:
		w.countFault(FaultLeave)
		d.Leave(n, time.Hour)
		_ = d.Await("the node leaves without waiting for fills that cannot happen", 15*time.Second, func() bool { return !n.Up })
	default:
		n.Quiesce()
		defer n.Unquiesce()
	}
	_ = w.Run(time.Duration(r.Int64N(int64(5 * time.Second)))) // an error is in w.Err
	if o := w.randomOtherNode(n); len(w.Nodes) > 3 && r.IntN(3) == 0 {
		w.countFault(FaultPause)
		o.Pause()
		_ = w.Run(time.Duration(r.Int64N(int64(2 * time.Second))))
		o.Resume()
		_ = d.Await("one view after the pause", 10*time.Second, w.AllServeOneView)
	}
	n.Start()
	_ = w.Run(100 * time.Millisecond)
}

// crowdedRounds repeats a fault, each time after full redundancy is back, and runs the
// final checks.
func (d *DataPlane) crowdedRounds(settled func() bool, fault func()) (faults int, err error) {
	for end := d.World.now.Add(minRunTime); d.World.now < end || d.World.totalFaults() == 0; faults++ {
		fault()
		_ = d.World.Run(500 * time.Millisecond) // a later call returns any error
		if err := d.Await("redundancy after the fault", crowdedRecovery, settled); err != nil {
			return faults, err
		}
	}
	return faults, d.stopAndCheck()
}

func crowdedAbsences(seed uint64, log func(string)) (*DataPlane, int, error) {
	d, r, err := crowdedWorld(seed, log, false, false)
	if err != nil {
		return d, 0, err
	}
	faults, err := d.crowdedRounds(d.IsConverged, func() {
		if r.IntN(4) == 0 {
			d.singleFault(r)
		} else {
			d.absence(r)
		}
	})
	if err != nil {
		return d, faults, err
	}
	return d, faults, d.checkLinear()
}

func crowdedSplits(seed uint64, log func(string)) (*DataPlane, int, error) {
	d, r, err := crowdedWorld(seed, log, false, true)
	if err != nil {
		return d, 0, err
	}
	d.AllowSplitBrain = true
	faults, err := d.crowdedRounds(d.IsConverged, func() {
		for range 1 + r.IntN(3) { // the next split may interrupt the merge
			a, b := d.World.randomSplit()
			last := time.Second + time.Duration(r.Int64N(int64(3*time.Second)))
			d.World.countSplit(a, b)
			d.split(a, b, last)
			_ = d.World.Run(last + time.Duration(r.Int64N(int64(time.Second))))
		}
	})
	if err == nil {
		d.ledger.check()
	}
	return d, faults, d.World.Err
}

func crowdedStrong(seed uint64, log func(string)) (*DataPlane, int, error) {
	d, r, err := crowdedWorld(seed, log, true, false)
	if err != nil {
		return d, 0, err
	}
	plan := DefaultFaultPlan
	plan.Crash, plan.Restart, plan.RestartStorm, plan.Leave, plan.MeanInterval = 0, 0, 0, 0, time.Second
	faults, err := d.crowdedRounds(d.settledWithAllVotes, func() {
		d.World.faultsEnded = false
		if r.IntN(2) == 0 {
			d.absence(r)
			return
		}
		last := time.Duration(2+r.IntN(6)) * time.Second
		d.World.ScheduleFaults(plan, last)
		_ = d.World.Run(last + 100*time.Millisecond)
		d.World.EndAllFaults()
	})
	if err != nil {
		return d, faults, err
	}
	return d, faults, d.checkLinear()
}

// A full node returns from a network partition with writes that no other node has. It may drop its
// incomplete replicas only after the master has merged those writes. Whether a write reaches it before the merge
// depends on the seed.
func TestAFullNodeKeepsWritesThatOnlyItHas(t *testing.T) {
	for seed := uint64(1); seed <= uint64(*seedCount+7)/8 && !t.Failed(); seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) { returnFullNode(t, seed) })
	}
}

func returnFullNode(t *testing.T, seed uint64) {
	d := NewDataPlane(Config{Nodes: 3, Seed: seed},
		DataConfig{Namespaces: []NamespaceConfig{{RF: 3, Available: true}}, Keys: 256, UsedPartitions: 8,
			PaddingBytes: 15 << 10, MigrationRate: 2000, MaxActiveMigrations: 1})
	defer d.Close()
	d.ledger, d.AllowSplitBrain = newConflictLedger(d), true
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(d.startTwoClients())
	must(d.WriteAllKeys(d.Clients[0]))
	d.split(d.World.Nodes[:1], d.World.Nodes[1:], time.Hour)
	must(d.World.Run(3 * time.Second))
	for _, c := range d.Clients {
		c.Workload = Workload{Writes: 1, ThinkTime: 100 * time.Millisecond}
	}
	must(d.World.Run(3 * time.Second))
	d.eachNamespace(func(s *namespace) {
		st := s.store.Stats()
		s.store.SetMemoryLimit(int64(float64(st.IndexBytes+st.DataBytes) / 0.9 / 0.99))
	})
	d.World.Net.HealAll()
	must(d.World.Run(10 * time.Second))
	declined := 0
	d.eachNamespace(func(s *namespace) {
		declined += s.MigrationProgress().Declined
		s.store.SetMemoryLimit(0)
	})
	if declined == 0 {
		t.Error("proves nothing: no replica was declined")
	}
	must(d.stopAndCheck())
	d.ledger.check()
	must(d.World.Err)
}
