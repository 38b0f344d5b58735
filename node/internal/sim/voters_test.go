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
	"headroom/node/internal/protocol/membership"
	"headroom/node/internal/protocol/roster"
	"headroom/node/wire"
)

// votersScenario has the defaults of the product, and is what a seed runs unless -scenario is given.
var votersScenario = scenario{"voters-operator", onData(runVotersOperator)}

// runVotersOperator founds a cluster during network partitions, and then starts, stops, kills, wipes, removes and adds old and new
// nodes during further ones. It never sets a roster, forces or revives. Every history must be linearizable, each side must serve
// the partitions for which it has a majority and a replica, and all members must vote afterwards.
func runVotersOperator(seed uint64, log func(string)) (*DataPlane, int, error) {
	const seeds = 2
	r := rand.New(rand.NewPCG(seed, 0x707e))
	nodes := []int{2, 3, 3, 4, 5, 6, roster.MaxVoters + 2}[r.IntN(7)]
	spares := r.IntN(2) * r.IntN(nodes-seeds+1)
	d := NewDataPlane(Config{Nodes: nodes, Seeds: seeds, Seed: seed, SkipInvariants: true, Log: log, Net: NetConfig{ReportClosedPorts: true}},
		DataConfig{Keys: 32, UsedPartitions: 8, SpareNodes: spares})
	d.lateReadsDisabled = true
	o := votersOperator{d, r}

	for range 3 {
		o.split()
		d.World.Nodes[r.IntN(nodes-spares)].Start()
		o.pause()
	}
	d.World.Net.HealAll()
	if err := beginMixedLoad(d, r); err != nil {
		return d, 0, err
	}

	service, faults := newServiceOracle(d), 0
	for end := d.World.now.Add(minRunTime); d.World.now < end && d.World.Err == nil; {
		hasWipedSeed := false // without both seeds, wiped nodes could not tell that they are no new cluster
		if r.IntN(2) == 0 {
			o.split()
		}
		for range 4 + r.IntN(8) {
			n := o.anyNode()
			if isSeed := n.ID <= seeds; r.IntN(4) == 0 && !(isSeed && hasWipedSeed) && service.canLose(n) {
				hasWipedSeed = hasWipedSeed || isSeed
				service.recordWipe(n)
				o.wipe(n)
			} else {
				o.act()
			}
			o.pause()
			if r.IntN(3) == 0 {
				service.check()
			}
			faults++
		}
		o.recover()
		service.recordRedundancy()
	}
	return d, faults, d.stopAndCheckOperations()
}

// votersOperator acts without looking at the cluster first. Its methods leave their errors in World.Err.
type votersOperator struct {
	*DataPlane
	r *rand.Rand
}

func (o votersOperator) anyNode() *Node { return o.World.Nodes[o.r.IntN(len(o.World.Nodes))] }

// pause often ends in the middle of a view change.
func (o votersOperator) pause() {
	_ = o.World.Run(time.Duration(float64(time.Millisecond) * approxPow10(3.4*o.r.Float64())))
}

func (o votersOperator) split() {
	var sides [2][]cluster.NodeID
	for _, n := range o.World.Nodes {
		side := o.r.IntN(2)
		sides[side] = append(sides[side], n.ID)
	}
	o.World.countFault(FaultNetworkPartition)
	o.World.logf("the sides are %v", sides)
	o.groups(sides[:]...)
}

func (o votersOperator) wipe(n *Node) {
	o.World.countFault(FaultWipedDisk)
	n.Crash(false)
	o.unplug(n)
	o.putDisk(n, nil)
	delete(o.stateDirs, nodeNamespace{n.ID, nodeFilesNamespaceIndex})
	n.Disk, n.newestCommitted = membership.State{}, cluster.ViewKey{}
	n.Start()
}

func (o votersOperator) act() {
	switch n := o.anyNode(); o.r.IntN(9) {
	case 0:
		o.split()
	case 1:
		o.World.Net.HealAll()
	case 2:
		n.Crash(o.r.IntN(2) == 0)
	case 3, 4:
		if !n.leaving {
			o.Leave(n, 5*time.Second)
		}
	case 5, 6:
		n.Start()
	case 7:
		o.command(n, "removes", removeUnforced, o.anyNode())
	default:
		o.command(n, "adds", addMembers, o.anyNode())
	}
}

func (o votersOperator) command(via *Node, verb string, change memberCommand, n *Node) {
	if via.Up {
		o.World.logf("node%d %s node%d: %v", via.ID, verb, n.ID, change(via.proc.core, via.Now(), []cluster.NodeID{n.ID}))
		via.runControlTurn()
		via.scheduleTick()
	}
}

// recover heals the network, and starts and adds all nodes, until all have their votes and replicas.
func (o votersOperator) recover() {
	w := o.World
	w.Net.HealAll()
	isRecovered := func() bool {
		isOut := func(n *Node) bool { return !n.Up || n.leaving || !n.Serves() || n.proc.core.IsQuiesced() }
		return !slices.ContainsFunc(w.Nodes, isOut) && o.settledWithAllVotes() && len(o.voters(0)) == min(len(w.Nodes), roster.MaxVoters)
	}

	// A removal that was accepted may begin after the others have been undone.
	for attempt, calm := 0, 0; calm < 3 && w.Err == nil; attempt++ {
		if attempt == 30 {
			w.fail("the cluster does not recover: %s", w.describeNodes())
		}
		for _, n := range w.Nodes {
			n.Start()
		}
		for _, via := range w.Nodes {
			for id, record := range via.proc.core.Records() {
				if record.IsRemoved() || record.IsDraining() {
					o.command(via, "adds", addMembers, w.Node(id))
				}
			}
		}

		o.sendKeepalives()
		_ = w.Run(time.Second)
		calm++
		if !isRecovered() {
			calm = 0
		}
	}
}

// sendKeepalives lets the clients notice restarted nodes to which they send no requests, as the SDK does.
func (d *DataPlane) sendKeepalives() {
	for _, c := range d.Clients {
		for _, id := range c.sortedNodeIDs() {
			if l := c.nodes[id].link; l != nil {
				l.send(&l.toNode, func() {})
			}
		}
	}
}

// startLoadedStrongRun starts a cluster with durableStrong under load.
func startLoadedStrongRun(t *testing.T, nodes int) operatorRun {
	x := startOperatorRun(t, nodes, durableStrong)
	for _, c := range x.Clients {
		c.Workload = Workload{ThinkTime: 10 * time.Millisecond, Writes: 0.5}
	}
	return x
}

func TestPlannedStopsDownToOneNodeFailNoOperation(t *testing.T) {
	for _, order := range [][]cluster.NodeID{{1, 2}, {2, 1}, {1, 2, 3}, {3, 1, 2}, {1, 2, 3, 4}} {
		x := startLoadedStrongRun(t, len(order))
		stopped := order[:len(order)-1]
		for _, id := range stopped {
			x.must(x.Await("redundancy", 20*time.Second, x.IsConverged))
			x.stop(10*time.Second, id)
		}
		x.start(stopped...)

		if got := x.voters(0); len(got) != len(order) {
			t.Errorf("order %v: the voters are %v after all nodes have returned", order, got)
		}
		if failed := x.failed(); failed > 0 {
			t.Errorf("order %v: %d operations failed", order, failed)
		}
		x.must(x.stopAndCheck())
	}
}

func TestAStopWaitsForCopiesOnlyIfACrashCouldTearTheOtherReplica(t *testing.T) {
	for _, isDurable := range []bool{true, false} {
		nsConfig := durableStrong
		nsConfig.CommitToDevice = isDurable
		x := startOperatorRun(t, 3, nsConfig)
		x.must(x.World.Run(time.Second))

		x.World.Net.Drop = func(_, _ cluster.NodeID, kind wire.Kind, b []byte) bool {
			var m wire.Migrate
			return kind == wire.KindMigrate && m.Parse(b[headerBytes:]) == nil && len(m.Records) > 0
		}
		x.Leave(x.World.Node(1), time.Minute)
		x.must(x.World.Run(5 * time.Second))
		if hasStopped := !x.World.Node(1).Up; hasStopped != isDurable {
			t.Errorf("commit-to-device is %v, and the node has stopped: %v", isDurable, hasStopped)
		}
	}
}

func TestAVoterIsRemovedUnlessTheVotersAreFixed(t *testing.T) {
	x := startLoadedStrongRun(t, 5)
	n := x.World.Nodes
	x.remove(n[1], n[0])
	x.awaitRemoval(n[1:], n[:1])
	if got := voterIDs(n[1].proc.namespaces[0].QuorumStatus().Roster.Voters); !slices.Equal(got, idsOfNodes(n[1:])) {
		t.Errorf("the voters are %v after the removal of node1", got)
	}
	if failed := x.failed(); failed > 0 {
		t.Errorf("%d operations failed", failed)
	}

	x.stop(time.Second, 1)
	_, err := n[4].proc.core.SetRoster(namespaceName(0), quorum.RosterChange{Nodes: idsOfNodes(n[1:])})
	x.must(err)
	x.must(x.World.Run(time.Second))
	if err := x.changeMembers(n[2], removeUnforced, n[1]); err == nil || !strings.Contains(err.Error(), "roster set") {
		t.Errorf("the removal of a fixed voter: %v, want the advice to run roster set", err)
	}
}

// A new voter must learn where the unavailable partitions were last served. Otherwise it would serve its old replicas, or none.
func TestNewVotersDoNotServeAPartitionWhoseReplicasAreAway(t *testing.T) {
	for _, isWiped := range []bool{false, true} {
		d, err := strongWorld(1, 2, 32)
		x := operatorRun{d, t}
		t.Cleanup(x.Close)
		x.must(err)

		x.groups([]cluster.NodeID{2, 3, 4, 5}, []cluster.NodeID{1})
		x.must(x.awaitGroup(2, 3, 4, 5))
		x.must(x.World.Run(time.Second))
		if isWiped {
			votersOperator{DataPlane: d}.wipe(x.World.Node(1))
		}

		x.groups([]cluster.NodeID{1, 2, 3, 4}, []cluster.NodeID{5})
		x.World.Node(4).Crash(false)
		x.World.Node(4).Start() // it keeps its vote, but loses its records
		x.must(x.World.Run(3 * time.Second))
		if x.state().MasterlessPartitions == 0 {
			t.Fatal("proves nothing: all partitions are available")
		}

		x.command(t, func(n *member.Node) (string, error) {
			return n.SetRoster(namespaceName(0), quorum.RosterChange{Nodes: []cluster.NodeID{1}})
		})
		x.must(x.World.Run(time.Second))
		x.groups([]cluster.NodeID{1}, []cluster.NodeID{2, 3, 4, 5})
		x.must(x.World.Run(3 * time.Second))
		if !x.state().Open {
			t.Fatalf("the only voter does not serve: %s", x.state().Reason)
		}
		_ = x.StopLoad() // the next call returns any error
		x.must(x.checkOperations())
	}
}

// One view is sealed only on node 1, and the next leaves a roster change pending. Completing that change without node 3 would
// destroy the evidence that the first view never served.
func TestAPendingRosterWaitsWhilePartitionsAreUnavailable(t *testing.T) {
	x := startOperatorRun(t, 3, durableStrong)
	run := func() { x.must(x.World.Run(3 * time.Second)) }
	run()
	x.World.Net.Drop = func(_, to cluster.NodeID, kind wire.Kind, _ []byte) bool { return kind == wire.KindSeal && to != 1 }
	x.World.Node(3).quiesce(true)
	run()
	x.groups([]cluster.NodeID{1}, []cluster.NodeID{2, 3})
	run()
	x.groups([]cluster.NodeID{1, 2}, []cluster.NodeID{3})
	run()
	if x.state().MasterlessPartitions == 0 {
		t.Fatal("proves nothing: all partitions are available")
	}

	x.World.Net.Drop = nil
	x.World.Net.HealAll()
	x.World.Node(3).quiesce(false)
	x.must(x.Await("all partitions and votes", 20*time.Second, func() bool { return x.settledWithAllVotes() && len(x.voters(0)) == 3 }))
	x.must(x.stopAndCheck())
}

// A wiped node that is its own only seed starts a history. Without a write, it must yield even to a minority of its cluster.
func TestAWipedSeedYieldsToItsCluster(t *testing.T) {
	for seed := range uint64(6) {
		d := NewDataPlane(Config{Nodes: 3, Seeds: 1, Seed: seed, SkipInvariants: true},
			DataConfig{Keys: 16, UsedPartitions: 8})
		x, n := operatorRun{d, t}, d.World.Nodes
		t.Cleanup(x.Close)
		x.lateReadsDisabled = true
		x.must(x.startTwoClients())
		x.must(x.WriteAllKeys(x.Clients[0]))

		n[1].Crash(false)
		n[2].Crash(false)
		votersOperator{DataPlane: d}.wipe(n[0])
		x.must(x.Await("the seed has a roster", 20*time.Second, func() bool { return n[0].proc.namespaces[0].QuorumStatus().Open }))

		x.start(2)
		n[0].quiesce(true) // for another view
		x.must(x.World.Run(time.Second))
		n[0].quiesce(false)
		n[1].Crash(false)
		x.must(x.World.Run(2 * time.Second))
		if n[0].proc.namespaces[0].QuorumStatus().Open {
			t.Errorf("seed %d: the seed serves its own history after it has met its cluster", seed)
		}

		x.start(2, 3)
		x.must(x.Await("all votes", 20*time.Second, x.settledWithAllVotes))
		x.sendKeepalives()
		x.must(x.World.Run(3 * time.Second))
		x.must(x.stopAndCheck())
	}
}
