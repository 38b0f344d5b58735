package sim

import (
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/member"
	"headroom/node/internal/member/quorum"
	"headroom/node/internal/protocol/heartbeat"
	"headroom/node/internal/protocol/registry"
	"headroom/node/wire"
)

var memberScenarios = []scenario{
	{"members-removals", onData(runRemovals)},
	{"members-minority", onData(runMinoritySetting)},
	{"members-forced", onData(runForcedRemoval)},
}

var randomOperatorScenario = scenario{"members-operator", onData(runRandomOperator)}

// memberCommand is member.Node.Remove or Add.
type memberCommand func(*member.Node, cluster.Instant, []cluster.NodeID) error

func removeUnforced(n *member.Node, now cluster.Instant, ids []cluster.NodeID) error {
	return n.Remove(now, ids, false)
}

func addMembers(n *member.Node, now cluster.Instant, ids []cluster.NodeID) error {
	return n.Add(now, ids)
}

func removeForced(n *member.Node, now cluster.Instant, ids []cluster.NodeID) error {
	return n.Remove(now, ids, true)
}

// changeMembers runs a command on the node via. Like the command, it retries during a view change.
func (d *DataPlane) changeMembers(via *Node, change memberCommand, nodes ...*Node) (err error) {
	ids := idsOfNodes(nodes)
	for range 100 {
		err = change(via.proc.core, via.Now(), ids)
		via.runControlTurn()
		via.scheduleTick()
		if !errors.Is(err, quorum.ErrViewChanging) {
			break
		}
		_ = d.World.Run(100 * time.Millisecond) // an error is in World.Err
	}
	d.World.logf("node%d changes the members %v: %v", via.ID, ids, err)

	// The command waits for a view to decide it.
	if v := via.View(); err == nil {
		d.World.RunUntil(d.World.now.Add(time.Second), func() bool { return via.View() != v && via.Serves() })
	}
	return err
}

func (d *DataPlane) remove(via *Node, nodes ...*Node) {
	if err := d.changeMembers(via, removeUnforced, nodes...); err != nil {
		d.World.fail("remove: %v", err)
	}
}

func (d *DataPlane) add(via *Node, nodes ...*Node) {
	if err := d.changeMembers(via, (*member.Node).Add, nodes...); err != nil {
		d.World.fail("add: %v", err)
	}
}

// awaitRemoval waits until the nodes that stay have stored the removal of the others, and are redundant without them.
func (d *DataPlane) awaitRemoval(staying, leaving []*Node) {
	_ = d.Await("the removal", time.Minute, func() bool { // an error is in World.Err
		return !slices.ContainsFunc(staying, func(n *Node) bool {
			core := n.proc.core
			isKept := func(o *Node) bool { return !core.Records()[o.ID].IsRemoved() }
			return slices.ContainsFunc(leaving, isKept) || !core.HasStoredRecords() || !n.Serves() ||
				len(n.View().Members) != len(staying) || core.WhyNotRedundant() != ""
		})
	})
}

// runRemovals removes several nodes at once under load, through different members, while nodes are dead or restart. The removed
// nodes then restart, and must serve nothing until they are added again or wiped. No record may be lost, and
// no deleted record may return.
func runRemovals(seed uint64, log func(string)) (*DataPlane, int, error) {
	r := rand.New(rand.NewPCG(seed, 0x7e30))
	nsConfig := NamespaceConfig{RF: 2, Available: true, DeviceConfig: timelineDevices}
	x := newSharedFaults(Config{Nodes: 3 + r.IntN(3), Seed: seed, Log: log}, nsConfig)

	rounds := 0
	for ; x.World.now.Sub(0) < minRunTime && x.World.Err == nil; rounds++ {
		nodes := x.shuffled(x.World.Nodes)
		count := 1 + r.IntN(len(nodes)-nsConfig.RF)
		leaving, staying := nodes[:count], nodes[count:]

		if r.IntN(2) == 0 {
			x.stop(leaving[0], r.IntN(2) == 0)
			x.load(2 * time.Second)
		}
		for _, n := range leaving {
			x.remove(staying[r.IntN(len(staying))], n)
		}
		x.load(100*time.Millisecond + x.upTo(3*time.Second))
		if n := nodes[r.IntN(len(nodes))]; n.Up {
			x.stop(n, true)
			n.Start()
		}
		x.awaitRemoval(staying, leaving)
		x.checkRemovedStayOut(staying, leaving)

		for _, n := range leaving {
			if r.IntN(2) == 0 {
				x.add(staying[0], n)
			} else { // a successor needs no add
				x.stop(n, true)
				x.wipeNode(n)
				n.Start()
			}
		}
		x.checkRecovered()
	}
	return x.DataPlane, rounds, x.World.Err
}

func (f *sharedFaults) checkRemovedStayOut(staying, leaving []*Node) {
	f.step = func() {
		if slices.ContainsFunc(leaving, (*Node).Serves) {
			f.World.fail("a removed node serves: %s", f.World.describeNodes())
		}
	}
	defer func() { f.step = nil }()

	for _, n := range leaving {
		if f.r.IntN(3) > 0 {
			f.stop(n, true)
		}
	}
	if f.r.IntN(2) == 0 {
		f.restart(0, staying...)
		f.awaitRemoval(staying, leaving)
	}
	for _, n := range leaving {
		n.Start()
	}

	f.load(2 * time.Second)
	staying[0].proc.core.PurgeTombstones(f.r.Float64())
	f.load(2 * time.Second)
	f.audit(f.records)
	for _, n := range leaving {
		f.submit(n, request{expected: f.records[0], kind: wire.KindGet, done: func(r *wire.Reply) {
			if r.Status != wire.StatusShuttingDown {
				f.World.fail("the removed node%d responds to a read with %v", n.ID, r.Status)
			}
		}})
	}
}

// runMinoritySetting asserts that nothing irreversible follows from a short absence or a minority's setting. A minority has
// a setting that destroys records, and is repeatedly cut off, restarted or left alone.
func runMinoritySetting(seed uint64, log func(string)) (*DataPlane, int, error) {
	r := rand.New(rand.NewPCG(seed, 0x3140))
	x := newSharedFaults(Config{Nodes: 3 + r.IntN(3), Seed: seed, Log: log},
		NamespaceConfig{RF: 2, Available: true, DeviceConfig: timelineDevices})
	nodes := x.shuffled(x.World.Nodes)
	minority, majority := nodes[:(len(nodes)-1)/2], nodes[(len(nodes)-1)/2:]

	setting := []string{"evict-policy", "evict-used", "missing-copies", "replication-factor", "default-ttl"}[seed%5]
	x.World.logf("the minority has its own %s", setting)

	// The threshold is only a little below the usage, or the guard against mistyped limits would prevent eviction.
	if setting == "evict-used" {
		x.insert(0, 400, day)
	} else {
		x.insert(0, 400, 0)
	}
	device := minority[0].proc.namespaces[0].store.Devices()[0]
	evictUsed := int(80 * device.UsedBytes / device.SizeBytes)

	x.editNamespace = func(n *Node, c *member.NamespaceConfig) {
		differs := func(key string) bool { return setting == key && slices.Contains(minority, n) }
		c.EvictLRU = differs("evict-policy")
		c.AutoRevive = differs("missing-copies")
		if differs("evict-used") || setting == "evict-policy" {
			c.EvictUsedPct = evictUsed
		}
		if differs("replication-factor") {
			c.RF = 1
		}
		if differs("default-ttl") {
			c.DefaultTTL = 1
		}
	}
	x.usesDefaultTTL = true
	x.restart(0, nodes...)
	x.step = x.checkNothingIsGivenUp
	x.checkRecovered()

	rounds := 0
	for ; x.World.now.Sub(0) < minRunTime && x.World.Err == nil; rounds++ {
		const apart = 3 * time.Second
		if r.IntN(2) == 0 {
			x.World.cutLinksFor(apart, minority, majority, true)
		} else {
			for _, n := range majority {
				x.stop(n, true)
			}
			x.restart(0, minority...)
		}

		x.run(apart / 2)
		x.insert(0, 5, 0)
		x.run(apart / 2)
		x.startTogether(nodes)
		x.checkRecovered()
	}
	return x.DataPlane, rounds, x.World.Err
}

// checkNothingIsGivenUp lets the nodes evict, and asserts that none gives up a record, a partition or a replica.
func (f *sharedFaults) checkNothingIsGivenUp() {
	f.eachNamespace(func(s *namespace) {
		if s.p.n.Paused {
			return
		}
		s.Eviction.Step()
		s.p.n.scheduleTick()

		switch c := s.CommittedPlan(); {
		case c == nil:
		case s.Eviction.EvictedRecords() > 0:
			f.World.fail("node%d has evicted records", s.p.n.ID)
		case c.Plan.Revive:
			f.World.fail("node%d revives partitions without an operator", s.p.n.ID)
		case c.Policy.RF < f.nsConfig.RF:
			f.World.fail("node%d keeps %d replicas", s.p.n.ID, c.Policy.RF)
		}
	})
}

func TestNothingIrreversibleFollowsFromAMinoritysSetting(t *testing.T) {
	for seed := range uint64(5) {
		d, _, err := runMinoritySetting(seed, nil)
		d.Close()
		if err != nil {
			t.Errorf("seed %d: %v", seed, err)
		}
	}
}

func TestDrainingNodesStayUntilTheirReplicasAreCopied(t *testing.T) {
	x := startOperatorRun(t, 5, NamespaceConfig{RF: 2, Available: true})
	n := x.World.Nodes
	for _, node := range n {
		node.proc.core.SetFillDelay(time.Hour)
	}

	x.World.Net.Drop = func(_, _ cluster.NodeID, kind wire.Kind, _ []byte) bool { return kind == wire.KindMigrate }
	x.remove(n[0], n[2:]...)
	x.must(x.World.Run(10 * time.Second))
	if members := len(n[0].View().Members); members != 5 {
		t.Fatalf("%d members are left before anything was copied", members)
	}

	x.World.Net.Drop = nil
	x.awaitRemoval(n[:2], n[2:])
	x.stop(time.Second, 3, 4, 5)
	x.must(x.stopAndCheck())
}

func TestRemovalsThatCouldLoseRecordsAreRejected(t *testing.T) {
	f := func(nsConfig NamespaceConfig, crashes int, want string) {
		t.Helper()
		x := startOperatorRun(t, 3, nsConfig)
		n := x.World.Nodes
		for _, node := range n[1 : 1+crashes] {
			node.Crash(false)
		}
		x.must(x.World.Run(2 * time.Second))

		if err := x.changeMembers(n[0], removeUnforced, n[1:]...); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
		x.must(x.World.Run(2 * time.Second))
		if r := n[0].proc.core.Records()[2]; r.Revision != 0 {
			t.Errorf("the rejected command has changed a record to %+v", r)
		}
	}
	f(NamespaceConfig{RF: 2, Available: true}, 0, "only 1 would stay")
	f(NamespaceConfig{RF: 1, Available: true}, 1, "may hold their only replica")
	f(NamespaceConfig{RF: 3, Available: true}, 2, "only 1 of the 3 voting members")
}

func TestARestartedClusterInMemoryDoesNotWaitForARemovedSeed(t *testing.T) {
	x := startOperatorRun(t, 3, NamespaceConfig{RF: 2, Available: true})
	n := x.World.Nodes
	x.stop(time.Second, 3)
	x.remove(n[0], n[2])
	x.awaitRemoval(n[:2], n[2:])

	x.stop(time.Second, 1, 2)
	x.start(1, 2)
	if !x.IsConverged() {
		t.Errorf("the cluster does not serve: %s", n[0].proc.core.WhyAwaitingCluster())
	}
}

func TestAMemberThatMissedAnAdditionAcceptsTheNode(t *testing.T) {
	x := startOperatorRun(t, 4, NamespaceConfig{RF: 2, Available: true, DeviceConfig: onOneDevice})
	n := x.World.Nodes
	x.remove(n[0], n[3])
	x.awaitRemoval(n[:3], n[3:])

	x.stop(10*time.Second, 2)
	x.add(n[0], n[3])
	x.start()
	x.start(2)
	x.must(x.stopAndCheck())
}

func TestNoNodeCountsOnAQuiescedOne(t *testing.T) {
	x := startOperatorRun(t, 2, NamespaceConfig{RF: 2, Available: true})
	x.World.Node(2).Quiesce()
	x.must(x.World.Run(3 * time.Second))

	for id, want := range map[cluster.NodeID]bool{1: false, 2: true} {
		if safe, why := x.World.Node(id).proc.core.SafeToStop(); safe != want {
			t.Errorf("%v is safe to stop: %v, because %s", id, safe, why)
		}
	}
}

func TestTheClusterFinishesTheDrainOfANodeThatDies(t *testing.T) {
	x := startOperatorRun(t, 3, NamespaceConfig{RF: 2, Available: true})
	n := x.World.Nodes
	x.World.Net.Drop = func(_, _ cluster.NodeID, kind wire.Kind, _ []byte) bool { return kind == wire.KindMigrate }
	x.remove(n[0], n[2])
	n[2].Crash(false)
	x.World.Net.Drop = nil

	x.must(x.World.Run(5 * time.Second))
	if !n[0].proc.core.Records()[3].IsDraining() {
		t.Error("the node was given no time to restart")
	}
	x.awaitRemoval(n[:2], n[2:])
	x.must(x.stopAndCheck())
}

func TestADrainingNodeDoesNotBecomeAVoter(t *testing.T) {
	x := startOperatorRun(t, 4, NamespaceConfig{RF: 2})
	n := x.World.Nodes
	setRoster := func(ids ...cluster.NodeID) (string, error) {
		defer func() { x.must(x.World.Run(time.Second)) }()
		return n[3].proc.core.SetRoster(namespaceName(0), quorum.RosterChange{Nodes: ids})
	}
	_, err := setRoster(2, 3, 4)
	x.must(err)

	x.World.Net.Drop = func(_, _ cluster.NodeID, kind wire.Kind, _ []byte) bool { return kind == wire.KindMigrate }
	x.remove(n[1], n[0])
	x.must(x.World.Run(time.Second))
	if result, err := setRoster(1, 2, 3); err == nil || !strings.Contains(err.Error(), "cannot become a voter") {
		t.Errorf("a roster with the draining node %s, %v", result, err)
	}
	if result, err := setRoster(); err != nil || strings.Contains(result, "node1") {
		t.Errorf("the roster of all members %s, %v", result, err)
	}
}

// A node whose goodbye is forgotten counts as failed, so that its return is delayed.
func TestAGoodbyeCountsIfItPrecedesItsView(t *testing.T) {
	x := startOperatorRun(t, 2, durableStrong)
	w, staying, leaving := x.World, x.World.Node(1), x.World.Node(2)
	x.must(w.Run(time.Second))

	before := staying.View()
	staying.SetSlowness(Slowness{SyncTime: 100 * time.Millisecond})
	leaving.proc.core.BeginLeaving()
	leaving.runControlTurn()
	leaving.scheduleTick()
	w.RunUntil(w.now.Add(5*time.Second), func() bool { return leaving.View() != before && leaving.View().Members[0].Quiesced })
	x.must(w.Run(20 * time.Millisecond))
	x.Leave(leaving, 0)
	w.RunUntil(w.now.Add(time.Second), func() bool { return staying.DetectorEvents[heartbeat.PeerLeft] > 0 })
	if staying.View() != before {
		t.Fatal("proves nothing: the view has preceded the goodbye")
	}

	x.must(w.Run(3 * time.Second))
	if got := staying.proc.core.Records()[leaving.ID].Presence; got != registry.Stopped {
		t.Errorf("the node has the presence %d, want that of a stopped one", got)
	}
}

func TestRemovingANodeThatIsCutOffLosesNoAcknowledgedWrite(t *testing.T) {
	x := startLoadedStrongRun(t, 3)
	n := x.World.Nodes
	x.groups([]cluster.NodeID{1, 2}, []cluster.NodeID{3})
	x.must(x.World.Run(5 * time.Second))
	x.remove(n[0], n[2])
	x.awaitRemoval(n[:2], n[2:])

	x.World.Net.HealAll()
	x.stop(time.Second, 3)
	x.sendKeepalives()
	x.must(x.World.Run(3 * time.Second))
	x.must(x.stopAndCheck())
	x.must(x.checkLinear())
}

// The other nodes are most of the members, but have handed the quorum over.
func TestTheOnlyVoterIsNotRemovedWhileItIsCutOff(t *testing.T) {
	x := startLoadedStrongRun(t, 3)
	n := x.World.Nodes
	x.stop(10*time.Second, 1)
	x.must(x.Await("redundancy", 20*time.Second, x.IsConverged))
	x.stop(10*time.Second, 2)

	x.groups([]cluster.NodeID{1, 2}, []cluster.NodeID{3})
	n[0].Start()
	n[1].Start()
	x.must(x.World.Run(15 * time.Second))
	if err := x.changeMembers(n[0], removeUnforced, n[2]); err == nil || !strings.Contains(err.Error(), "only replica") {
		t.Errorf("got %v, want a rejection because partitions are unavailable", err)
	}
}
