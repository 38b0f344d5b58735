package sim

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/node/cluster"
	"headroom/node/internal/protocol/heartbeat"
	"headroom/node/wire"
)

// directed lists scenarios that each test one protocol rule. The fault comes at the moment when the rule
// is needed, which random faults hit once in thousands of seeds. The seed varies everything else.
var directed = []struct {
	name string
	run  func(seed uint64) error
}{
	{"late-commit", func(seed uint64) error { return late(seed, wire.KindCommit) }},
	{"late-accept", func(seed uint64) error { return late(seed, wire.KindAccept) }},
	{"same-counter", sameCounter},
	{"overlapping-pauses", overlappingPauses},
	{"long-pause", longPause},
	{"slow-acceptance", slowAcceptance},
	{"deaf-member", deafMember},
	{"lost-commit", lostCommit},
	{"firewall", firewall},
	{"ghost-write", ghostWrite},
	{"half-write", halfWrite},
	{"torn-read", tornRead},
	{"late-replica", lateReplica},
	{"unsettled-read", unsettledRead},
	{"in-doubt-write", inDoubtWrite},
	{"read-while-merging", readWhileMerging},
	{"lost-fill", lostFill},
	{"crash-before-replica", crashBeforeReplica},
	{"crash-between-replicas", crashBetweenReplicas},
	{"crash-while-filling", crashWhileFilling},
	{"receiver-power-cut", receiverPowerCut},
	{"leaver-power-cut", leaverPowerCut},
	{"old-replica-returns", oldReplicaReturns},
	{"clock-behind", clockBehind},
	{"newest-corrupt", newestVersionsCorrupt},
	{"connections-hang", func(seed uint64) error { return hungConnections(seed, pathFault{}) }},
	{"datagrams-lost", func(seed uint64) error { return hungConnections(seed, pathFault{blocksDials: true}) }},
	{"narrow-path-failover", func(seed uint64) error { return failoverOnFaultyPaths(seed, pathFault{maxFrameBytes: 128}) }},
	{"hung-path-failover", func(seed uint64) error { return failoverOnFaultyPaths(seed, pathFault{}) }},
	{"meeting-without-a-replica", meetingWithoutAReplica},
	{"second-process", secondProcess},
	{"founded-too-soon", foundedTooSoon},
	{"former-master-lost", formerMasterLost},
	{"represented-write", representedWrite},
	{"interrupted-merge", interruptedMerge},
	{"in-flight-write-loses", func(seed uint64) error { return inFlightWriteLoses(seed, false) }},
	{"in-flight-write-loses-on-master", func(seed uint64) error { return inFlightWriteLoses(seed, true) }},
	{"acknowledged-by-master", acknowledgedByMaster},
	{"strong-directory-lost", func(seed uint64) error { return voterLosesState(seed, false) }},
	{"strong-directory-old", func(seed uint64) error { return voterLosesState(seed, true) }},
	{"strong-half-committed", func(seed uint64) error { return halfCommitted(seed, false) }},
	{"strong-half-changed", func(seed uint64) error { return halfCommitted(seed, true) }},
	{"strong-even-split", evenSplit},
	{"strong-suspended-node", readFromEachSuspendedNode},
	{"strong-partial-write", readOfPartialWrite},
	{"strong-crash-before-sync", crashBeforeSync},
}

// directedSeeds is the minimum number of seeds for each directed fault. -seeds raises it to an eighth of its value.
const directedSeeds = 3

func TestDirectedFaultsBreakNoRule(t *testing.T) {
	testmark.Slow(t)
	for _, s := range directed {
		t.Run(s.name, func(t *testing.T) {
			for seed := uint64(1); seed <= uint64(max(directedSeeds, *seedCount/8)); seed++ {
				if err := s.run(seed); err != nil {
					t.Fatalf("%s seed %d: %v", s.name, seed, err)
				}
			}
		})
	}
}

// step runs until ok returns true, or fails the run after five seconds.
func (w *World) step(what string, ok func() bool) {
	if w.Err == nil && !w.RunUntil(w.now.Add(5*time.Second), ok) {
		w.fail("timed out after 5s waiting for: %s; %s", what, w.describeNodes())
	}
}

// startAll starts nodes and waits for their View.
func (w *World) startAll(nodes ...*Node) {
	for _, n := range nodes {
		n.Start()
	}
	w.step("one view", w.AllServeOneView)
}

// late pauses the principal just after it has sent a message of the given kind. The message reaches node
// 1 only after node 1 has accepted the ballot of another proposer.
func late(seed uint64, kind wire.Kind) error {
	w := NewWorld(Config{Nodes: 5, Seed: seed})
	w.startAll(w.Nodes...)
	sent, hold := false, true
	w.Net.Hold = func(from, to cluster.NodeID, k wire.Kind) bool {
		late := from == 5 && to == 1 && k == kind
		sent = sent || late
		return late && hold
	}
	w.Node(2).Crash(true)
	w.step("the message is in flight", func() bool { return sent })
	w.Node(5).Pause()
	w.step("node 1 accepts another ballot", func() bool { return w.Node(1).Membership.Frozen() && w.Node(1).acceptedBallot.Proposer == 4 })
	hold = false
	_ = w.Run(50 * time.Millisecond) // errors are in w.Err
	w.Node(5).Resume()
	w.step("one view after the pause", w.AllServeOneView)
	return w.Err
}

// sameCounter makes two principals that cannot reach each other use the same counter for their next
// views. Both propose to node 1, which commits the view of the lower principal before the proposal of
// the higher one arrives.
func sameCounter(seed uint64) error {
	w := NewWorld(Config{Nodes: 5, Seed: seed, Interval: 20 * time.Millisecond})
	low, high := []*Node{w.Node(1), w.Node(2), w.Node(4)}, []*Node{w.Node(3), w.Node(5)}
	w.cutLinksFor(time.Hour, low, high, true)
	for _, n := range w.Nodes {
		if n.ID != 2 {
			n.Start()
		}
	}
	holds := func(n cluster.NodeID, members int) bool {
		v := w.Node(n).View()
		return v != nil && len(v.Members) == members
	}
	w.step("two views", func() bool { return holds(1, 2) && holds(3, 2) && holds(4, 2) && holds(5, 2) })
	asked, late, first := false, false, cluster.ViewKey{}
	w.Net.Drop = func(from, to cluster.NodeID, k wire.Kind, payload []byte) bool {
		if from == 5 && to == 1 && k == wire.KindPrepare && !late {
			late = true
			m, _ := wire.ParseViewMessage(k, payload) // a simulated node encoded it, so it is valid
			if got := m.(*wire.Prepare).Ballot.Counter; got != w.Node(4).View().Key.Counter+1 {
				w.fail("proves nothing: node5 proposes counter %d, which differs from node4's", got)
			}
		}
		return false
	}
	w.Net.Hold = func(from, to cluster.NodeID, k wire.Kind) bool {
		asked = asked || from == 1 && to == 4 && k == wire.KindPromise
		if v := w.Node(1).View(); v != nil && v.Index(2) >= 0 && first.IsZero() {
			first = v.Key
		}
		return from == 5 && to == 1 && first.IsZero() || from == 2 && to == 4 && k == wire.KindPromise && !late
	}
	w.Node(2).Start()
	w.step("node 1 sends a promise to node 4", func() bool { return asked })
	for _, n := range high {
		w.Net.Heal(n.ID, 1)
		w.Net.Heal(1, n.ID)
	}
	w.step("node 5 has proposed to node 1, which has committed node 4's view", func() bool { return late && !first.IsZero() })
	_ = w.Run(time.Second) // errors are in w.Err
	w.Net.HealAll()
	w.step("one view in the end", w.AllServeOneView)
	return w.Err
}

// overlappingPauses pauses all nodes but one, so that this one continues alone. When the others resume,
// they must not commit a view without it.
func overlappingPauses(seed uint64) error {
	r := rand.New(rand.NewPCG(961+seed, 77)) // 962 is one of the few seeds that expose the bug
	w := NewWorld(Config{Nodes: 3 + r.IntN(4), Seed: 961 + seed})
	w.startAll(w.Nodes...)
	live := w.Nodes[r.IntN(len(w.Nodes))]
	last := w.now
	for _, n := range w.nodesExcept(live) {
		from := time.Duration(r.Int64N(int64(800 * time.Millisecond)))
		d := 700*time.Millisecond + time.Duration(r.Int64N(int64(2500*time.Millisecond)))
		w.After(from, n.Pause)
		w.After(from+d, n.Resume)
		last = max(last, w.now.Add(from+d))
	}
	_ = w.Run(last.Sub(w.now)) // errors are in w.Err
	w.step("one view after the pauses", w.AllServeOneView)
	for _, n := range w.Nodes {
		for _, c := range n.Commits {
			if c.View.Index(live.ID) < 0 {
				w.fail("node%d committed view %v without node%d, which never failed", n.ID, c.View, live.ID)
			}
		}
	}
	return w.Err
}

// longPause pauses a node until the others have committed a view without it. Their queued heartbeats say
// that they do not hear it, and newer ones take a round trip. The resumed node must not form a view of
// its own in that time.
func longPause(seed uint64) error {
	fast := Hardware{EventTime: time.Nanosecond} // the node reads all queued heartbeats before it sends one
	w := NewWorld(Config{Nodes: 4, Seed: seed, Net: NetConfig{Latency: 30 * time.Millisecond}, Hardware: fast})
	w.startAll(w.Nodes...)
	n := w.Nodes[seed%4]
	n.Pause()
	w.step("a view without the paused node", func() bool { return w.nodesExcept(n)[0].View().Index(n.ID) < 0 })
	_ = w.Run(time.Second) // errors are in w.Err
	had := len(n.Commits)
	n.Resume()
	w.step("one view after the pause", w.AllServeOneView)
	for _, c := range n.Commits[had:] {
		if len(c.View.Members) < 4 {
			w.fail("node%d committed the partial view %v after its pause, although all other nodes are up", n.ID, c.View)
		}
	}
	return w.Err
}

// slowAcceptance delays the Accept message to one member that holds a lease in the previous view.
func slowAcceptance(seed uint64) error {
	w := NewWorld(Config{Nodes: 6, Seed: seed})
	w.startAll(w.Nodes[1:]...)
	hold := true
	w.Net.Hold = func(from, to cluster.NodeID, k wire.Kind) bool { return hold && to == 2 && k == wire.KindAccept }
	w.Node(1).Start()
	_ = w.Run(time.Second) // errors are in w.Err
	hold = false
	w.step("one view after the delay", w.AllServeOneView)
	return w.Err
}

// deafMember withholds all Prepare messages from a member whose heartbeats pass in both directions. The
// others must continue without it.
func deafMember(seed uint64) error {
	w := NewWorld(Config{Nodes: 6, Seed: seed})
	w.startAll(w.Nodes[1:]...)
	deaf := true
	w.Net.Hold = func(from, to cluster.NodeID, k wire.Kind) bool { return deaf && to == 2 && k == wire.KindPrepare }
	w.Node(1).Start()
	w.step("a view without the deaf node", func() bool { v := w.Node(6).View(); return v.Index(1) >= 0 && v.Index(2) < 0 })
	_ = w.Run(time.Second) // errors are in w.Err
	deaf = false
	w.step("one view after that", w.AllServeOneView)
	return w.Err
}

// lostCommit drops the Commit message to one member. The commit must be sent again, without another view
// change.
func lostCommit(seed uint64) error {
	w := NewWorld(Config{Nodes: 4, Seed: seed})
	w.startAll(w.Nodes[:3]...)
	lost := false
	w.Net.Drop = func(_, to cluster.NodeID, k wire.Kind, _ []byte) bool {
		drop := !lost && to == 1 && (k == wire.KindCommit || k == wire.KindCommitPart)
		lost = lost || drop
		return drop
	}
	w.Node(4).Start()
	w.step("a commit is lost", func() bool { return lost })
	w.step("the principal has committed", func() bool { v := w.Node(4).View(); return v != nil && len(v.Members) == 4 })
	want := w.Node(4).View().Key
	w.step("one view after the loss", w.AllServeOneView)
	if got := w.Node(1).View(); w.Err == nil && got.Key != want {
		w.fail("the lost commit of %v was not sent again: node1 has view %v", want, got)
	}
	return w.Err
}

// firewall makes a firewall report the port of a live node as closed. No node may be declared dead.
func firewall(seed uint64) error {
	w := NewWorld(Config{Nodes: 4, Seed: seed, Net: NetConfig{ReportClosedPorts: true}})
	w.startAll(w.Nodes...)
	w.OnEvent = func(n *Node, e heartbeat.Event) {
		if e.Kind == heartbeat.PeerPortClosed && w.Node(e.Node).Up {
			w.fail("node%d declared node%d dead because a firewall reported its port as closed", n.ID, e.Node)
		}
	}
	w.Net.Reject(1, 3)
	w.Net.Reject(3, 1)
	_ = w.Run(2 * time.Second) // errors are in w.Err
	w.Net.HealAll()
	w.step("one view without the firewall", w.AllServeOneView)
	return w.Err
}

// directedData starts a cluster whose keys are all written. Unless dc has namespaces, it is AP.
func directedData(cfg Config, dc DataConfig) *DataPlane {
	if dc.Namespaces == nil {
		dc.Namespaces = availableInMemory()
	}
	d := NewDataPlane(cfg, dc)
	_ = d.Start() // errors are in World.Err
	d.NewClient(0)
	_ = d.World.Run(200 * time.Millisecond)
	_ = d.WriteAllKeys(d.Clients[0])
	return d
}

// master returns the node that serves k.
func (d *DataPlane) master(k *testKey) *Node {
	for _, n := range d.World.Nodes {
		if n.Up && n.proc.namespaces[k.namespaceIndex].Routes.Serves(k.pid()) {
			return n
		}
	}
	d.World.fail("no node serves key %d; %s", k.index, d.World.describeNodes())
	return d.World.Nodes[0]
}

// put writes k and waits until the write is acknowledged.
func (d *DataPlane) put(k *testKey) { d.putBy(d.Clients[0], k) }

func (d *DataPlane) putBy(c *Client, k *testKey) {
	done := false
	c.Do(wire.KindPut, k, func() { done = true })
	d.World.step("the write ends", func() bool { return done })
	if w := k.writes[len(k.writes)-1]; d.World.Err == nil && !w.acked {
		d.World.fail("%v of key %d failed", w, k.index)
	}
}

// settleAndCheck waits for full redundancy and runs the final checks.
func (d *DataPlane) settleAndCheck() error {
	_ = d.Await("redundancy at the end", 20*time.Second, d.IsConverged) // errors are in World.Err
	if d.World.Err == nil && d.CheckReplicas() == nil && d.CheckLineage() == nil {
		return d.ReadAll(d.Clients[0])
	}
	return d.World.Err
}

// ghostWrite leaves a write in the socket buffer of a paused master. Its client retries on the new
// master, and then writes the record again.
func ghostWrite(seed uint64) error {
	d := directedData(Config{Nodes: 4, Seed: seed}, DataConfig{})
	defer d.Close()
	k := d.keys[0]
	m := d.master(k)
	m.Pause()
	d.put(k)
	_ = d.World.Run(time.Millisecond) // the first write ends before the second begins; errors are in World.Err
	d.put(k)
	m.Resume()
	_ = d.World.Run(time.Second)
	return d.settleAndCheck()
}

// tornRead pauses a master between fetching a record and checking its lease, until the other nodes have
// changed the view and overwritten the record.
func tornRead(seed uint64) error {
	d := directedData(Config{Nodes: 4, Seed: seed}, DataConfig{InterruptedReads: 1})
	defer d.Close()
	k := d.keys[0]
	m, reader := d.master(k), d.NewClient(0)
	_ = d.World.Run(200 * time.Millisecond)    // errors are in World.Err
	for _, n := range d.World.nodesExcept(m) { // the reader gets no new map, so it waits for the old master
		d.World.Net.Cut(n.ID, reader.ID)
	}
	for range 20 { // the pause interrupts some of these between the fetch and the reply
		reader.Do(wire.KindGet, k, nil)
	}
	_ = d.World.Run(1200 * time.Microsecond)
	m.Pause()
	d.put(k)
	m.Resume()
	_ = d.World.Run(time.Second)
	d.World.Net.HealAll()
	return d.settleAndCheck()
}

// lateReplica delays a replicated write until its master has crashed and the other nodes have committed
// a new view.
func lateReplica(seed uint64) error {
	d := directedData(Config{Nodes: 4, Seed: seed}, DataConfig{})
	defer d.Close()
	k := d.keys[0]
	m, hold := d.master(k), true
	d.World.Net.Hold = func(from, _ cluster.NodeID, k wire.Kind) bool { return hold && from == m.ID && k == wire.KindReplicate }
	a := d.newOperation(k, opAdd)
	d.Clients[0].Execute(k, a, func() {})
	_ = d.World.Run(20 * time.Millisecond) // errors are in World.Err
	m.Crash(true)
	d.World.step("a view without the master", d.World.AllServeOneView)
	_ = d.Await("redundancy after the crash", 20*time.Second, d.IsConverged)
	hold = false
	_ = d.World.Run(time.Second)
	return d.settleAndCheck()
}

// dropReplication drops all writes that the master m sends to its replicas.
func (d *DataPlane) dropReplication(m *Node) {
	d.World.Net.Drop = func(from, _ cluster.NodeID, k wire.Kind, _ []byte) bool {
		return from == m.ID && k == wire.KindReplicate
	}
}

// halfWrite pauses a master that has applied a write but not replicated it. Its client retries on the
// new master, and then writes the record again.
func halfWrite(seed uint64) error {
	d := directedData(Config{Nodes: 4, Seed: seed}, DataConfig{})
	defer d.Close()
	k := d.keys[0]
	m := d.master(k)
	d.dropReplication(m)
	done := false
	d.Clients[0].Do(wire.KindPut, k, func() { done = true })
	_ = d.World.Run(20 * time.Millisecond) // errors are in World.Err
	m.Pause()
	d.World.step("the write ends elsewhere", func() bool { return done })
	d.World.Net.Drop = nil
	_ = d.World.Run(time.Millisecond)
	d.put(k)
	m.Resume()
	_ = d.World.Run(time.Second)
	return d.settleAndCheck()
}

// unsettledRead reads a record while only its master has the latest write, and again after a failover
// from that master.
func unsettledRead(seed uint64) error {
	d := directedData(Config{Nodes: 4, Seed: seed}, DataConfig{})
	defer d.Close()
	writer, reader := d.Clients[0], d.NewClient(0)
	_ = d.World.Run(200 * time.Millisecond) // errors are in World.Err
	k := d.keys[0]
	m := d.master(k)
	d.dropReplication(m)
	writer.Do(wire.KindPut, k, nil)
	_ = d.World.Run(20 * time.Millisecond)
	for _, n := range d.World.Nodes { // the writer cannot retry
		d.World.Net.Cut(writer.ID, n.ID)
	}
	left := 2
	reader.Do(wire.KindGet, k, func() { left-- })
	_ = d.World.Run(20 * time.Millisecond)
	m.Pause()
	d.World.step("a view without the master", func() bool { return d.World.nodesExcept(m)[0].View().Index(m.ID) < 0 })
	d.World.Net.Drop = nil
	reader.Do(wire.KindGet, k, func() { left-- })
	d.World.step("both reads end", func() bool { return left == 0 })
	_ = d.World.Run(opTimeout)
	d.World.Net.HealAll()
	m.Resume()
	_ = d.World.Run(time.Second)
	_ = d.settleAndCheck()
	return d.checkLinear()
}

// inDoubtWrite withholds a write from its replica until the write has ended in doubt. The replicas must
// converge without a view change or another write of the record.
func inDoubtWrite(seed uint64) error {
	d := directedData(Config{Nodes: 3, Seed: seed}, DataConfig{})
	defer d.Close()
	k := d.keys[0]
	m := d.master(k)
	d.dropReplication(m)
	done := false
	d.Clients[0].Do(wire.KindPut, k, func() { done = true })
	d.World.step("the write ends", func() bool { return done })
	if w := k.writes[len(k.writes)-1]; w.acked {
		d.World.fail("%v was acknowledged before its replica had it", w)
	}
	d.World.Net.Drop = nil
	_ = d.World.Run(time.Second) // errors are in World.Err
	return d.settleAndCheck()
}

// readWhileMerging reads every key repeatedly during the slow merge after a network partition.
func readWhileMerging(seed uint64) error {
	d := directedData(Config{Nodes: 4, Seed: seed}, DataConfig{Keys: 64, UsedPartitions: 8, MigrationRate: 20})
	defer d.Close()
	d.NewClient(0)
	_ = d.World.Run(200 * time.Millisecond) // errors are in World.Err
	d.AllowSplitBrain = true
	parted := d.World.Nodes[0].View().Key.Counter
	d.split(d.World.Nodes[:2], d.World.Nodes[2:], time.Hour)
	_ = d.World.Run(2 * time.Second)
	for i, k := range d.keys {
		d.Clients[i/2%2].Do(wire.KindPut, k, nil)
	}
	_ = d.StopLoad()
	d.World.Net.HealAll()
	_ = d.Await("one view after the split", 5*time.Second, d.World.AllServeOneView)
	if d.World.Err != nil {
		return d.World.Err
	}
	d.expectMergeWinners(parted)
	for range 10 {
		if err := d.ReadAll(d.Clients[0]); err != nil {
			return err
		}
	}
	return d.settleAndCheck()
}

// lostFill loses one message of a fill that needs several.
func lostFill(seed uint64) error {
	d := directedData(Config{Nodes: 3, Seed: seed}, DataConfig{Keys: 1200, UsedPartitions: 2})
	defer d.Close()
	lost := false
	n := d.master(d.keys[0])
	d.World.Net.Drop = func(_, to cluster.NodeID, k wire.Kind, payload []byte) bool {
		var m wire.Migrate
		if lost || to != n.ID || k != wire.KindMigrate || m.Parse(payload[headerBytes:]) != nil ||
			m.Step != wire.StepRecords || m.Seq != 1 {
			return false
		}
		lost = true
		return true
	}
	n.Crash(false)
	_ = d.World.Run(100 * time.Millisecond) // errors are in World.Err
	n.Start()
	d.World.step("a message of a fill is lost", func() bool { return lost })
	return d.settleAndCheck()
}

// crashBeforeReplica crashes a master that has applied a write, before its
// replica has it.
func crashBeforeReplica(seed uint64) error {
	d := directedData(Config{Nodes: 3, Seed: seed}, DataConfig{})
	defer d.Close()
	k := d.keys[0]
	m := d.master(k)
	d.dropReplication(m)
	d.Clients[0].Do(wire.KindPut, k, nil)
	_ = d.World.Run(20 * time.Millisecond) // errors are in World.Err
	m.Crash(true)
	_ = d.Await("redundancy after the crash", 20*time.Second, d.IsConverged)
	return d.settleAndCheck()
}

// crashBetweenReplicas crashes a master when only one of its two replicas has a write. The client does
// not retry.
func crashBetweenReplicas(seed uint64) error {
	d := directedData(Config{Nodes: 5, Seed: seed}, DataConfig{Namespaces: []NamespaceConfig{{RF: 3, Available: true}}})
	defer d.Close()
	k := d.keys[0]
	m := d.master(k)
	c := m.proc.namespaces[0].CommittedPlan()
	set := c.Plan.Partitions[k.pid()].WriteSet
	without := c.View.Members[set[1+seed%2]].Node // the next master, or the other replica
	d.World.Net.Drop = func(from, to cluster.NodeID, kind wire.Kind, _ []byte) bool {
		return from == m.ID && kind == wire.KindReplicate && to == without
	}
	writer := d.Clients[0]
	writer.Do(wire.KindPut, k, nil)
	_ = d.World.Run(5 * time.Millisecond) // errors are in World.Err
	for _, n := range d.World.Nodes {
		d.World.Net.Cut(writer.ID, n.ID)
	}
	m.Crash(true)
	_ = d.Await("redundancy after the crash", 20*time.Second, d.IsConverged)
	d.World.Net.HealAll()
	return d.settleAndCheck()
}

// crashWhileFilling crashes a node while a new node is being filled. One of the two original replicas of
// each partition survives.
func crashWhileFilling(seed uint64) error {
	d := NewDataPlane(Config{Nodes: 4, Seed: seed, Seeds: 3},
		DataConfig{Namespaces: availableInMemory(), MigrationRate: 10})
	defer d.Close()
	d.World.startAll(d.World.Nodes[:3]...)
	d.NewClient(0)
	_ = d.Await("all nodes serve", 10*time.Second, d.IsConverged) // errors are in World.Err
	_ = d.WriteAllKeys(d.Clients[0])
	d.World.startAll(d.World.Node(4))
	_ = d.World.Run(50 * time.Millisecond)
	d.World.Node(1 + cluster.NodeID(seed%3)).Crash(true)
	_ = d.Await("redundancy after the crash", 60*time.Second, d.IsConverged)
	return d.settleAndCheck()
}

// receiverPowerCut cuts the power of a node as soon as the sender of a migration to it has dropped the
// only other replica.
func receiverPowerCut(seed uint64) error {
	d := NewDataPlane(Config{Nodes: 3, Seed: seed, Seeds: 2}, DataConfig{Namespaces: []NamespaceConfig{{RF: 1, Available: true,
		DeviceConfig: DeviceConfig{Devices: 1, Blocks: 64, WriteBlock: 16 << 10, Latency: time.Millisecond}}}})
	defer d.Close()
	d.World.startAll(d.World.Nodes[:2]...)
	d.NewClient(0)
	_ = d.Await("all nodes serve", 10*time.Second, d.IsConverged) // errors are in World.Err
	_ = d.WriteAllKeys(d.Clients[0])
	_ = d.World.Run(3 * time.Second) // all records reach the devices
	to := d.World.Node(3)
	to.Start()
	d.World.step("a replica that migrated to node 3 is dropped by its sender", func() bool {
		return slices.ContainsFunc(d.usedPartitions, func(pid int) bool {
			return to.View() != nil && to.proc.namespaces[0].Routes.Serves(pid) &&
				!slices.ContainsFunc(d.World.Nodes[:2], func(n *Node) bool {
					return !n.proc.namespaces[0].store.Partition(pid).Empty()
				})
		})
	})
	to.crashAndLoseUnsynced()
	_ = d.World.Run(time.Second)
	to.Start()
	return d.settleAndCheck()
}

// leaverPowerCut cuts the power of all nodes soon after one has dropped a full replica. If recovery
// finds that replica again, it lacks the later writes, and the node must not serve it alone.
func leaverPowerCut(seed uint64) error {
	d := directedData(Config{Nodes: 3, Seed: seed}, DataConfig{Namespaces: []NamespaceConfig{{RF: 2, Available: true,
		DeviceConfig: DeviceConfig{Devices: 1, Blocks: 64, WriteBlock: 16 << 10, Latency: time.Millisecond, CommitToDevice: true}}}})
	defer d.Close()
	d.World.Node(1).Crash(true)
	_ = d.Await("re-replication without node 1", 10*time.Second, func() bool { return d.World.Node(2).View().Index(1) < 0 && d.IsConverged() })
	d.World.Node(1).Start()
	_ = d.Await("node 1 has its replicas again", 10*time.Second, d.IsConverged)
	for _, k := range d.keys[:len(d.usedPartitions)] {
		d.put(k)
	}
	for _, n := range d.World.Nodes {
		d.crashWithoutUnsyncedData(n)
	}
	alone := d.World.Node(1 + cluster.NodeID(seed%3))
	alone.Start()
	_ = d.World.Run(12 * time.Second) // longer than a restarted node waits for its former members
	for _, k := range d.keys {
		d.Clients[0].Do(wire.KindGet, k, nil) // the result is checked if the read succeeds
	}
	_ = d.World.Run(opTimeout)
	d.World.startAll(d.World.Nodes...)
	return d.settleAndCheck()
}

// oldReplicaReturns resumes a node with an outdated replica after all nodes with the current one have
// crashed.
func oldReplicaReturns(seed uint64) error {
	d := directedData(Config{Nodes: 5, Seed: seed}, DataConfig{})
	defer d.Close()
	k := d.keys[0]
	old := d.master(k)
	old.Pause()
	others := d.World.nodesExcept(old)
	d.World.step("a view without the paused node", func() bool {
		return !slices.ContainsFunc(others, func(n *Node) bool { return n.View() == nil || n.View().Index(old.ID) >= 0 })
	})
	d.put(k)
	for _, n := range others { // all that hold the new version, at once
		if _, ok := n.proc.namespaces[k.namespaceIndex].store.Meta(&k.digest); ok {
			n.Crash(true)
		}
	}
	old.Resume()
	d.World.step("one view with the outdated replica", d.World.AllServeOneView)
	left := 5
	for range left { // a read may fail, but must not return the old version
		d.Clients[0].Do(wire.KindGet, k, func() { left-- })
	}
	d.World.step("the reads end", func() bool { return left == 0 })
	return d.World.Err
}

// clockBehind writes a record on a node whose clock is far ahead, and then on one whose clock is
// correct. The second write must get the later stamp.
func clockBehind(seed uint64) error {
	d := NewDataPlane(Config{Nodes: 3, Seed: seed},
		DataConfig{Namespaces: availableInMemory(), IgnoreClockSkew: true})
	defer d.Close()
	m := d.World.Node(1)
	m.WallOffset = 24 * time.Hour
	_ = d.Start() // errors are in World.Err
	d.NewClient(0)
	_ = d.World.Run(200 * time.Millisecond)
	_ = d.WriteAllKeys(d.Clients[0])
	k := d.keys[slices.IndexFunc(d.keys, func(k *testKey) bool { return d.master(k) == m })]
	m.Crash(true)
	_ = d.Await("redundancy after the crash", 20*time.Second, d.IsConverged)
	before, _ := d.master(k).proc.namespaces[k.namespaceIndex].store.Meta(&k.digest)
	d.put(k)
	after, _ := d.master(k).proc.namespaces[k.namespaceIndex].store.Meta(&k.digest)
	if d.World.Err == nil && after.Version.Stamp <= before.Version.Stamp {
		d.World.fail("key %d: the stamp did not increase from version %+v to %+v", k.index, before.Version, after.Version)
	}
	return d.settleAndCheck()
}

// meetingWithoutAReplica separates a master x, whose clock is ahead, from the replica node y and from z,
// which has no replica. Both sides serve. Then x shares a view with z, in which neither may serve the
// partition, because y has served it since. Then z rejoins y, which writes the record. That write still
// conflicts with x's earlier one. x's write has the later stamp, so it must survive, and y's must be
// counted as discarded.
func meetingWithoutAReplica(seed uint64) error {
	slow := 1.0 // so that z is not filled
	d := NewDataPlane(Config{Nodes: 3, Seed: seed},
		DataConfig{Namespaces: availableInMemory(), MigrationRate: slow, IgnoreClockSkew: true})
	defer d.Close()
	x := d.World.Node(1) // of two views with the same counter, the one with the higher proposer is newer
	x.WallOffset = time.Hour
	_ = d.Start() // errors are in World.Err
	inner, outer := d.NewClient(0), d.NewClient(0)
	_ = d.World.Run(200 * time.Millisecond)
	_ = d.WriteAllKeys(inner)
	k := d.keys[slices.IndexFunc(d.keys, func(k *testKey) bool { return d.master(k) == x })]
	y, z := d.holders(k, x)
	d.AllowSplitBrain = true
	d.splitInto([]*Node{x}, []*Node{y, z})
	d.putBy(inner, k)
	first := k.writes[len(k.writes)-1]
	d.splitInto([]*Node{y}, []*Node{x, z})
	if d.World.Err == nil && d.serves(x, k) {
		d.World.fail("%v serves key %d in view %v from an outdated replica: %v has served the partition since", x.ID, k.index, x.View(), y.ID)
	}
	d.splitInto([]*Node{x}, []*Node{y, z})
	d.putBy(outer, k)
	for _, n := range d.World.Nodes {
		n.proc.namespaces[k.namespaceIndex].SetMigrationRate(0)
	}
	d.World.Net.HealAll()
	if err := d.settleAndCheck(); err != nil {
		return err
	}
	if got, lost := d.finalWrite(k), d.Conflicts(); got != first || lost != 1 {
		d.World.fail("key %d has the final value of %v and %d conflicts were counted, want %v and 1", k.index, got, lost, first)
	}
	return d.World.Err
}

// splitInto partitions the network into two sides with one client each, and waits until each side has
// its own view.
func (d *DataPlane) splitInto(a, b []*Node) {
	d.World.Net.HealAll()
	cut := func(x, y cluster.NodeID) {
		d.World.Net.Cut(x, y)
		d.World.Net.Cut(y, x)
	}
	for _, x := range a {
		for _, y := range b {
			cut(x.ID, y.ID)
		}
		cut(d.Clients[1].ID, x.ID)
	}
	for _, y := range b {
		cut(d.Clients[0].ID, y.ID)
	}
	d.World.step("a view on each side", func() bool {
		for _, side := range [2][]*Node{a, b} {
			for _, n := range side {
				if v := n.View(); !n.Serves() || v == nil || len(v.Members) != len(side) || v.Index(side[0].ID) < 0 {
					return false
				}
			}
		}
		return true
	})
	_ = d.World.Run(300 * time.Millisecond) // the members learn the view's masters; errors are in World.Err
}

// holders returns the node other than x that has a replica of a key, and the third node, which has none.
func (d *DataPlane) holders(k *testKey, x *Node) (y, z *Node) {
	for _, n := range d.World.Nodes {
		_, ok := n.proc.namespaces[k.namespaceIndex].store.Meta(&k.digest)
		switch {
		case n == x:
		case ok:
			y = n
		default:
			z = n
		}
	}
	return y, z
}

func (d *DataPlane) serves(n *Node, k *testKey) bool {
	return n.proc.namespaces[k.namespaceIndex].Routes.Serves(k.pid())
}

// headerBytes is the size of the flags and ID before a simulated payload; see hasHeader.
const headerBytes = 9

// crashAndLoseUnsynced crashes the node's machine. After a plain Crash, a random part of the unsynced data survives.
func (n *Node) crashAndLoseUnsynced() {
	n.Crash(true)
	for _, s := range n.proc.namespaces {
		s.volume.closed = true
		s.replaceMedia(nil)
	}
}
