package sim

import (
	"slices"
	"testing"
	"time"

	"headroom/node/cluster"
	"headroom/node/wire"
)

// operatorRun is a filled cluster on which a test acts step by step.
type operatorRun struct {
	*DataPlane
	t *testing.T
}

func startOperatorRun(t *testing.T, nodes int, namespaces ...NamespaceConfig) operatorRun {
	t.Helper()
	x := operatorRun{NewDataPlane(Config{Nodes: nodes, Seed: 1, Net: NetConfig{ReportClosedPorts: true}},
		DataConfig{Namespaces: namespaces, Keys: 48, UsedPartitions: 8}), t}
	t.Cleanup(x.Close)
	x.lateReadsDisabled = true
	x.must(x.startTwoClients())
	x.must(x.WriteAllKeys(x.Clients[0]))
	return x
}

func (r operatorRun) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

// stop sends SIGTERM to nodes at the same time, and waits until they have ended.
func (r operatorRun) stop(drain time.Duration, ids ...cluster.NodeID) {
	r.t.Helper()
	for _, id := range ids {
		r.Leave(r.World.Node(id), drain)
	}
	r.must(r.Await("the nodes have ended", drain+time.Second, func() bool {
		return !slices.ContainsFunc(ids, func(id cluster.NodeID) bool { return r.World.Node(id).Up })
	}))
	r.must(r.World.Run(time.Second))
}

func (r operatorRun) start(ids ...cluster.NodeID) {
	r.t.Helper()
	for _, id := range ids {
		r.World.Node(id).Start()
	}
	r.must(r.Await("one view", 15*time.Second, r.World.AllServeOneView))
	r.must(r.World.Run(2 * time.Second))
}

// countServed reads every key and returns how many reads succeeded. A stale read fails the run.
func (r operatorRun) countServed() int {
	r.t.Helper()
	before := r.Stats.Reads
	for _, k := range r.keys {
		r.Clients[0].Do(wire.KindGet, k, nil)
	}
	r.must(r.World.Run(opTimeout + 100*time.Millisecond))
	return r.Stats.Reads - before
}

var onOneDevice = DeviceConfig{Devices: 1, Blocks: 64, WriteBlock: 4096, Latency: time.Millisecond}

func TestARestartedNodeWaitsForNodesThatStoppedAfterIt(t *testing.T) {
	for name, leave := range map[string]func(x operatorRun){
		"stopped":                      func(x operatorRun) { x.stop(10*time.Second, 2) },
		"stopped without handing over": func(x operatorRun) { x.stop(0, 2) },
		"quiesced and killed": func(x operatorRun) {
			x.World.Node(2).Quiesce()
			x.must(x.World.Run(3 * time.Second))
			x.World.Node(2).Crash(false)
		},
		"stopped while the other was quiesced": func(x operatorRun) {
			x.World.Node(3).Quiesce()
			x.stop(time.Second, 2)
		},
	} {
		t.Run(name, func(t *testing.T) {
			x := startOperatorRun(t, 3, NamespaceConfig{RF: 2, Available: true, DeviceConfig: onOneDevice})
			x.stop(10*time.Second, 1)
			leave(x)
			x.must(x.WriteAllKeys(x.Clients[0]))
			x.stop(10*time.Second, 3)
			for range 2 { // a restart of its own changes nothing
				x.start(2)
				n := x.countServed()
				awaited := x.World.Node(2).proc.namespaces[0].AwaitedNodes()
				if n > 0 || !slices.Equal(awaited, []cluster.NodeID{3}) {
					t.Errorf("node2 alone served %d reads and waits for %v, want none and node3", n, awaited)
				}
				x.stop(time.Second, 2)
			}
			x.start(1, 2)
			if n := x.countServed(); n > 0 {
				t.Errorf("nodes 1 and 2 served %d reads without node3, want none", n)
			}
			x.start(3)
			x.must(x.stopAndCheck())
		})
	}
}

func TestARestartedNodeWaitsForASuccessorThatLacksTheNamespace(t *testing.T) {
	for _, ids := range [][2]cluster.NodeID{{1, 2}, {2, 1}} { // either may be the principal
		first, last := ids[0], ids[1]
		onDevice := NamespaceConfig{RF: 2, Available: true, DeviceConfig: onOneDevice}
		x := startOperatorRun(t, 2, onDevice, onDevice)
		x.stop(0, first)
		x.must(x.WriteAllKeys(x.Clients[0]))
		x.stop(time.Second, last)

		x.SetHasNamespace(x.World.Node(last), 1, false)
		x.start(first, last)
		x.countServed()
		if awaited := x.World.Node(first).proc.namespaces[1].AwaitedNodes(); !slices.Equal(awaited, []cluster.NodeID{last}) {
			t.Errorf("node%d waits for %v, want node%d", first, awaited, last)
		}

		x.stop(time.Second, last)
		x.SetHasNamespace(x.World.Node(last), 1, true)
		x.start(last)
		x.must(x.stopAndCheck())
	}
}

func TestTheNodeThatLeftLastServesAlone(t *testing.T) {
	x := startOperatorRun(t, 3, NamespaceConfig{RF: 2, Available: true, DeviceConfig: onOneDevice})
	for id := range cluster.NodeID(3) {
		x.stop(10*time.Second, id+1)
	}
	x.start(3)
	x.must(x.stopAndCheck())
}

// Nodes that hear each other's goodbyes know that none has newer records.
func TestNodesThatStoppedTogetherServeAlthoughOneStaysDown(t *testing.T) {
	x := startOperatorRun(t, 3, NamespaceConfig{RF: 2, Available: true, DeviceConfig: onOneDevice})
	x.stop(time.Second, 1, 2, 3)
	x.start(1, 2)
	x.must(x.stopAndCheck())
}

func TestReviveEndsTheWaitForANodeThatIsGone(t *testing.T) {
	x := startOperatorRun(t, 3, NamespaceConfig{RF: 2, Available: true, DeviceConfig: onOneDevice})
	x.stop(10*time.Second, 1)
	x.must(x.WriteAllKeys(x.Clients[0])) // node 2 has these writes, and node 1 does not
	x.stop(10*time.Second, 2)
	x.stop(10*time.Second, 3)
	x.start(1, 2)
	x.Revive(x.World.Node(2))
	x.must(x.Await("all partitions are served", 10*time.Second, x.IsConverged))
	if awaited := x.World.Node(2).proc.namespaces[0].AwaitedNodes(); len(awaited) > 0 {
		t.Errorf("node2 still waits for %v", awaited)
	}
	x.must(x.stopAndCheck())
}

// The run fails if a node holds a lease while another has committed a later view.
func TestAViewChangeWaitsForTheLeaseOfANodeWithSlowerHeartbeats(t *testing.T) {
	x := startOperatorRun(t, 3, NamespaceConfig{RF: 2, Available: true})
	slow := x.World.Node(1)
	x.stop(10*time.Second, 1)
	slow.Interval = time.Second
	x.start(1)
	x.must(x.Await("redundancy", 10*time.Second, x.IsConverged))
	views := len(slow.Commits)
	x.must(x.World.Run(10 * time.Second))
	if len(slow.Commits) != views || x.countServed() != len(x.keys) {
		t.Errorf("different heartbeat intervals caused %d view changes or failed reads, want neither", len(slow.Commits)-views)
	}
	x.World.cutLinksFor(time.Minute, []*Node{slow}, x.World.nodesExcept(slow), true)
	x.must(x.Await("a view without the slow node", 10*time.Second, func() bool { return len(x.World.Node(3).View().Members) == 2 }))
}

// A replica that may have lost writes in a crash does not become complete because the next process uses
// commit-to-device.
func TestCommitToDeviceDoesNotApplyToThePreviousProcess(t *testing.T) {
	x := startOperatorRun(t, 3, NamespaceConfig{RF: 2, DeviceConfig: onOneDevice})
	x.must(x.World.Run(3 * time.Second))
	x.must(x.WriteAllKeys(x.Clients[0]))
	for _, n := range x.World.Nodes {
		n.Crash(true)
	}
	x.cfg.Namespaces[0].CommitToDevice = true
	x.start(1, 2, 3)
	if n := x.countServed(); n > 0 {
		t.Errorf("%d reads were served from replicas that may lack acknowledged writes", n)
	}
}
