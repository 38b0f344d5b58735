package sim

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/member"
	"headroom/node/internal/member/quorum"
	"headroom/node/internal/protocol/roster"
	"headroom/node/wire"
)

var conversionScenarios = []scenario{
	{"conversion-faults", onData(withRedis(convertsWithFault, checkRedisLinearizable))},
	{"conversion-calm", onData(withRedis(convertsWithoutFault, checkRedisLinearizable))},
}

// converter is an operator who sets consistency: strong on AP namespaces. Its methods leave their errors in World.Err.
type converter struct {
	votersOperator
	wantsStrong map[cluster.NodeID]bool // takes effect at the node's next start
}

func newConverter(d *DataPlane, r *rand.Rand) converter {
	c := converter{votersOperator{d, r}, map[cluster.NodeID]bool{}}
	d.converts, d.lateReadsDisabled = true, true
	d.editNamespace = func(n *Node, cfg *member.NamespaceConfig) {
		switch index := int(cfg.Name[len(cfg.Name)-1] - '0'); {
		case !c.wantsStrong[n.ID] || cfg.VotesDir != nil:
		case cfg.Dir != nil:
			cfg.VotesDir = cfg.Dir
		default:
			cfg.VotesDir = d.reopenStateDir(n, index)
		}
	}
	return c
}

// convertsWithoutFault converts namespaces under load with a rolling restart. No call may fail, and every history
// must be linearizable, also across the conversion.
func convertsWithoutFault(seed uint64, log func(string)) (*DataPlane, int, error) {
	c := beginConversion(seed, log)
	if c.awaitStrong() == nil && c.World.Run(opTimeout) == nil && c.failed()+c.Stats.InDoubt > 0 {
		c.World.fail("%d calls have failed and %d are in doubt, want none", c.failed(), c.Stats.InDoubt)
	}
	return c.DataPlane, len(c.World.Nodes), c.endConversion()
}

// convertsWithFault is like convertsWithoutFault, but a fault follows the first node's commit of the conversion within
// milliseconds. Calls may then fail.
func convertsWithFault(seed uint64, log func(string)) (*DataPlane, int, error) {
	c := beginConversion(seed, log)
	w := c.World
	for range 1 + c.r.IntN(3) {
		if w.Err != nil || c.countStrong() > 0 { // the last attempt has succeeded
			break
		}
		if !w.RunUntil(w.now.Add(time.Minute), func() bool { return c.countStrong() > 0 }) {
			w.fail("no node converts: %s", w.describeNodes())
		}
		if c.r.IntN(4) > 0 {
			_ = w.Run(time.Duration(float64(50*time.Microsecond) * approxPow10(3*c.r.Float64())))
		}
		c.interrupt()
		c.sendKeepalives()
		_ = c.Await("redundancy after the fault", 40*time.Second, c.IsConverged)
	}
	_ = c.awaitStrong()
	return c.DataPlane, len(w.Nodes), c.endConversion()
}

// beginConversion starts a random AP cluster under load, and restarts its nodes with consistency: strong. It returns
// as soon as the last node has started.
func beginConversion(seed uint64, log func(string)) converter {
	r := rand.New(rand.NewPCG(seed, 0xc0de))
	dc := DataConfig{Keys: 48, UsedPartitions: 8, Shards: 1 + r.IntN(4), InterruptedReads: 0.05, TombstoneRetention: 20 * time.Second}
	for range 1 + r.IntN(2) {
		ns := NamespaceConfig{RF: 2 + r.IntN(2), Available: true}
		if r.IntN(3) > 0 {
			ns.DeviceConfig = DeviceConfig{Devices: 1, Blocks: 96, WriteBlock: 8 << 10, CommitToDevice: r.IntN(3) > 0, InMemory: r.IntN(3) == 0,
				Latency: time.Duration(float64(20*time.Microsecond) * approxPow10(r.Float64()*2))}
		}
		dc.Namespaces = append(dc.Namespaces, ns)
	}
	nodes := []int{2, 3, 3, 3, 4, 4, 5, 6, roster.MaxVoters + 1}[r.IntN(9)]
	d := NewDataPlane(Config{Nodes: nodes, Seed: seed, Net: drawNetwork(r), Hardware: RandomHardware(seed), Log: log}, dc)
	d.startSeedVariants(seed)
	c := newConverter(d, r)
	if beginMixedLoad(d, r) != nil || d.World.Run(6*time.Second) != nil { // some records expire meanwhile
		return c
	}

	for _, i := range r.Perm(nodes) {
		n := d.World.Nodes[i]
		if d.Await("redundancy before a restart", 20*time.Second, d.IsConverged) != nil {
			break
		}
		c.pause()
		if c.countStrong() > 0 {
			d.World.fail("a namespace is strong before node%d wants that", n.ID)
		}

		d.World.countFault(FaultLeave)
		d.Leave(n, 10*time.Second)
		_ = d.Await("the node has left", 11*time.Second, func() bool { return !n.Up })
		c.wantsStrong[n.ID] = true
		if dc.Namespaces[0].Devices == 0 && len(dc.Namespaces) == 1 && r.IntN(2) == 0 {
			c.wipe(n) // as in a container without a volume
		}
		n.Start()
	}
	return c
}

// countStrong counts the namespaces of running nodes that are strong in a View with other nodes.
func (c converter) countStrong() (count int) {
	for n := range c.World.liveNodes() {
		for _, s := range n.proc.namespaces {
			if plan := s.CommittedPlan(); plan != nil && s.IsStrong() && !plan.AwaitsCluster {
				count++
			}
		}
	}
	return count
}

// awaitStrong waits until all nodes serve all namespaces with strong consistency.
func (c converter) awaitStrong() error {
	return c.Await("the namespaces are strong", time.Minute, func() bool {
		return c.countStrong() == len(c.World.Nodes)*len(c.cfg.Namespaces) && c.settledWithAllVotes()
	})
}

// interrupt injects one fault, and ends it.
func (c converter) interrupt() {
	w, n := c.World, c.anyNode()
	last := time.Duration(float64(20*time.Millisecond) * approxPow10(2.5*c.r.Float64()))
	switch x := c.r.IntN(8); {
	case x < 1 && c.durable():
		c.powerCut(c.r)
	case x < 4:
		w.countFault(FaultCrash)
		n.Crash(c.r.IntN(2) == 0)
		_ = w.Run(last)
		n.Start()
	case x < 5:
		w.countFault(FaultPause)
		n.Pause()
		_ = w.Run(last)
		n.Resume()
	default:
		c.split()
		_ = w.Run(last)
		w.Net.HealAll()
	}
}

// endConversion checks that the converted namespaces survive faults as strong ones, and that the histories are linearizable.
func (c converter) endConversion() error {
	for i := range c.cfg.Namespaces {
		c.cfg.Namespaces[i].Available = false
	}
	for end := max(c.World.now.Add(5*time.Second), cluster.Instant(minRunTime)); c.World.now < end && c.World.Err == nil; {
		c.interrupt()
		c.sendKeepalives()
		_ = c.World.Run(opTimeout)
		_ = c.awaitStrong()
	}
	if c.World.Err != nil {
		return c.World.Err
	}
	return c.stopAndCheckOperations()
}

// conversionRun is a filled AP cluster that a test converts step by step.
type conversionRun struct {
	operatorRun
	op converter
}

func startConversionRun(t *testing.T, nodes int, ns NamespaceConfig) conversionRun {
	x := startOperatorRun(t, nodes, ns)
	return conversionRun{x, newConverter(x.DataPlane, rand.New(rand.NewPCG(1, 1)))}
}

// restartAsStrong restarts nodes one at a time, with consistency: strong.
func (x conversionRun) restartAsStrong(ids ...cluster.NodeID) {
	x.t.Helper()
	for _, id := range ids {
		x.must(x.Await("redundancy", 20*time.Second, x.IsConverged))
		x.stop(10*time.Second, id)
		x.op.wantsStrong[id] = true
		x.World.Node(id).Start()
	}
}

// wantWaiting checks that a node's namespace stays AP, for the given reason.
func (x conversionRun) wantWaiting(id cluster.NodeID, why string) {
	x.t.Helper()
	x.must(x.World.Run(10 * time.Second))
	s := x.World.Node(id).proc.namespaces[0]
	if got := s.CommittedPlan().WhyNotStrong; s.IsStrong() || !strings.Contains(got, why) {
		x.t.Fatalf("node%d is strong: %v, and waits for %q; want AP and %q", id, s.IsStrong(), got, why)
	}
}

// finish waits for the conversion, and checks all records.
func (x conversionRun) finish() {
	x.t.Helper()
	x.must(x.op.awaitStrong())
	x.cfg.Namespaces[0].Available = false
	x.sendKeepalives()
	x.must(x.World.Run(3 * time.Second))
	x.must(x.stopAndCheck())
}

var apOnADevice = NamespaceConfig{RF: 2, Available: true, DeviceConfig: onOneDevice}

func TestAConversionWaitsForEveryNode(t *testing.T) {
	x := startConversionRun(t, 4, apOnADevice)
	n := x.World.Nodes
	x.restartAsStrong(1, 2)
	x.wantWaiting(1, "has consistency: available")

	x.stop(10*time.Second, 4)
	x.restartAsStrong(3)
	x.wantWaiting(1, n[3].ID.String()+" is absent")

	n[0].Quiesce()
	x.op.wantsStrong[4] = true
	x.start(4)
	x.wantWaiting(2, n[0].ID.String()+" is quiesced")

	n[0].Unquiesce()
	x.finish()
}

func TestAStoppedClusterStartsAndConverts(t *testing.T) {
	for name, end := range map[string]func(x conversionRun, n *Node){
		"stopped": func(x conversionRun, n *Node) { x.Leave(n, time.Second) },
		"crashed": func(_ conversionRun, n *Node) { n.Crash(true) },
	} {
		for _, nodes := range []int{1, 3} {
			t.Run(name, func(t *testing.T) {
				x := startConversionRun(t, nodes, apOnADevice)
				x.must(x.World.Run(5 * time.Second)) // the records reach the devices
				for _, n := range x.World.Nodes {
					end(x, n)
					x.op.wantsStrong[n.ID] = true
				}
				x.must(x.World.Run(3 * time.Second))
				x.start(idsOfNodes(x.World.Nodes)...)
				x.finish()
			})
		}
	}
}

func TestExpiredRecordsStayGoneAfterAConversion(t *testing.T) {
	x := startConversionRun(t, 3, apOnADevice)
	for _, k := range x.keys {
		put := x.newOperation(k, opPut)
		put.ttl = 1
		x.Clients[0].Execute(k, put, func() {})
	}
	x.restartAsStrong(1, 2, 3)
	x.must(x.op.awaitStrong())
	x.cfg.Namespaces[0].Available = false

	x.must(x.ReadAllRecorded(x.Clients[0]))
	if x.Stats.NotFound != len(x.keys) {
		t.Errorf("%d of %d expired records are gone", x.Stats.NotFound, len(x.keys))
	}
	x.eachNamespace(func(s *namespace) {
		for _, pid := range x.usedPartitions {
			s.Reaper.Reap(pid, s.p.core.Clock.SafeMS(), time.Hour)
		}
		if records := s.store.Stats().Records; records > 0 {
			t.Errorf("node%d keeps %d expired records", s.p.n.ID, records)
		}
	})
}

// cutOffAtConversion separates node 1 from the principal's side before it learns of the conversion. The first client stays with it.
func (x conversionRun) cutOffAtConversion() {
	x.t.Helper()
	x.restartAsStrong(1, 2, 3)
	x.World.RunUntil(x.World.now.Add(time.Minute), func() bool { return x.op.countStrong() > 0 })
	x.World.Net.Drop = func(_, to cluster.NodeID, kind wire.Kind, _ []byte) bool { return to == 1 && kind == wire.KindCommit }
	x.AllowSplitBrain = true
	x.groups([]cluster.NodeID{1}, []cluster.NodeID{2, 3})
	x.must(x.World.Run(5 * time.Second))
	if x.World.Node(1).proc.namespaces[0].IsStrong() {
		x.t.Fatal("proves nothing: node1 has committed the conversion")
	}
}

func TestAnInterruptedConversionKeepsTheWritesOfANodeThatMissedIt(t *testing.T) {
	x := startConversionRun(t, 3, NamespaceConfig{RF: 3, Available: true, DeviceConfig: onOneDevice})
	x.cutOffAtConversion()
	x.must(x.WriteAllKeys(x.Clients[0]))

	// The majority must not serve, even after a restart.
	x.stop(0, 2, 3)
	x.World.Node(2).Start()
	x.World.Node(3).Start()
	x.must(x.World.Run(5 * time.Second))
	if s := x.World.Node(3).proc.namespaces[0].QuorumStatus(); s.Open || !strings.Contains(s.Reason, "interrupted") {
		t.Errorf("the majority is open: %v, and says %q", s.Open, s.Reason)
	}

	x.World.Net.Drop = nil
	x.World.Net.HealAll()
	x.must(x.op.awaitStrong())
	x.AllowSplitBrain = false
	x.finish()
}

func TestAnAbortedConversionComparesTheReplicas(t *testing.T) {
	ns := durableStrong
	ns.Available = true
	x := startConversionRun(t, 3, ns)
	x.restartAsStrong(1, 2, 3)
	x.must(x.Await("redundancy", 20*time.Second, x.IsConverged))

	// Only the masters store these writes, and no node seals the conversion.
	var writesBeganAt cluster.Instant
	x.World.Net.Drop = func(_, _ cluster.NodeID, kind wire.Kind, _ []byte) bool {
		if kind == wire.KindPrepare && writesBeganAt == 0 {
			writesBeganAt = x.World.now
		}
		isEarlyBallot := kind == wire.KindPrepare && x.World.now.Sub(writesBeganAt) < 20*time.Millisecond
		return isEarlyBallot || kind == wire.KindReplicate || kind == wire.KindSeal
	}
	x.World.RunUntil(x.World.now.Add(time.Minute), func() bool { return writesBeganAt != 0 })
	for _, k := range x.keys {
		x.Clients[0].Do(wire.KindPut, k, nil)
	}
	x.must(x.World.Run(time.Second))
	if x.op.countStrong() != 3 {
		t.Fatal("proves nothing: the conversion has not begun")
	}
	x.Clients[1].Batch(wire.KindBatchPut, x.keys[1:2], func() {})
	x.must(x.World.Run(opTimeout))
	if !x.cfg.Namespaces[0].Available {
		t.Error("a client was told that the namespace is strong")
	}

	x.World.Net.Drop = nil
	x.powerCut(x.op.r)
	if x.op.countStrong() != 0 {
		t.Fatal("proves nothing: the conversion was not aborted")
	}
	x.must(x.CheckReplicas())
	x.finish()
}

func TestAForcedRosterEndsAnInterruptedConversion(t *testing.T) {
	x := startConversionRun(t, 3, apOnADevice)
	x.cutOffAtConversion()
	x.World.Node(1).Crash(true)
	x.World.Net.Drop = nil
	x.World.Net.HealAll()

	_, err := x.World.Node(3).proc.core.SetRoster(namespaceName(0), quorum.RosterChange{Nodes: []cluster.NodeID{2, 3}, Force: true})
	x.must(err)
	x.must(x.World.Run(3 * time.Second))
	if served := x.countServed(); served != len(x.keys) {
		t.Errorf("%d of %d records are served", served, len(x.keys))
	}
	x.start(1)
	x.finish()
}

func TestANodeFromBeforeTheConversionRestoresNoDeletedRecord(t *testing.T) {
	x := startConversionRun(t, 3, NamespaceConfig{RF: 3, Available: true, DeviceConfig: onOneDevice})
	n, nodeFiles := x.World.Node(1), nodeNamespace{1, nodeFilesNamespaceIndex}
	x.must(x.World.Run(5 * time.Second)) // the records reach the devices
	oldDisk, oldFiles, oldState := x.save(n), x.stateDirs[nodeFiles].CloneAfterCrash(nil), n.Disk

	x.restartAsStrong(1, 2, 3)
	x.finish()
	x.must(x.retryForEachKey(x.keys, 10*time.Second, func(k *testKey, ended func(ok bool)) {
		x.Clients[0].Do(wire.KindDelete, k, func() { ended(k.writes[len(k.writes)-1].acked) })
	}))
	for range 2 { // the first pass only notes the tombstones
		x.eachNamespace(func(s *namespace) {
			for _, pid := range x.usedPartitions {
				s.Reaper.Reap(pid, s.p.core.Clock.SafeMS(), time.Second)
			}
		})
		x.must(x.World.Run(2 * time.Second))
	}

	// On its own, the node serves as AP, and its Views seem to be the newest.
	n.Crash(true)
	x.unplug(n)
	x.putDisk(n, &oldDisk)
	x.stateDirs[nodeFiles], n.Disk, n.newestCommitted = oldFiles, oldState, cluster.ViewKey{}
	x.groups([]cluster.NodeID{2, 3}, nil, []cluster.NodeID{1})
	x.AllowSplitBrain = true
	n.Start()
	x.must(x.World.Run(15 * time.Second))
	for n.View().Key.Counter <= x.World.Node(2).View().Key.Counter {
		n.Membership.WantView(n.Now())
		x.must(x.World.Run(time.Second))
	}
	if !n.proc.namespaces[0].Routes.Serves(x.usedPartitions[0]) {
		t.Fatal("proves nothing: node1 does not serve its old records")
	}
	x.World.Net.HealAll()
	x.finish()
	if slices.ContainsFunc(x.World.Nodes, func(n *Node) bool { return n.proc.namespaces[0].store.Stats().Records > 0 }) {
		t.Error("deleted records have returned")
	}
}

func TestANodeWithoutItsVotesFileDoesNotServeAsAP(t *testing.T) {
	x := startConversionRun(t, 3, apOnADevice)
	x.restartAsStrong(1, 2, 3)
	x.finish()

	x.stop(10*time.Second, 1)
	dir := x.mediaOf(1, 0).dir
	x.must(dir.Remove(namespaceName(0) + ".votes"))
	x.must(dir.Sync())
	x.World.Node(1).Start()
	if !x.World.Node(1).proc.namespaces[0].IsStrong() {
		t.Error("the node starts as AP")
	}
	x.finish()
}

func TestAWipedSeedLeavesItsStrongNamespaceForItsAPCluster(t *testing.T) {
	d := NewDataPlane(Config{Nodes: 3, Seeds: 1, Seed: 1},
		DataConfig{Namespaces: availableInMemory(), Keys: 16, UsedPartitions: 8})
	x := conversionRun{operatorRun{d, t}, newConverter(d, rand.New(rand.NewPCG(1, 1)))}
	t.Cleanup(x.Close)
	x.must(x.startTwoClients())
	x.must(x.WriteAllKeys(x.Clients[0]))

	x.stop(10*time.Second, 1)
	x.groups([]cluster.NodeID{2, 3}, nil, []cluster.NodeID{1})
	x.op.wantsStrong[1] = true
	x.op.wipe(x.World.Node(1))
	x.must(x.Await("the seed has a roster", 20*time.Second, func() bool { return x.World.Node(1).proc.namespaces[0].QuorumStatus().Open }))
	x.World.Net.HealAll()
	x.wantWaiting(1, "has consistency: available")

	x.restartAsStrong(1, 2, 3)
	x.finish()
}
