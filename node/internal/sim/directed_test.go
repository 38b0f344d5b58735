package sim

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/protocol/heartbeat"
	"headroom/node/wire"
)

// directed are scenarios that break one rule each if it can be broken at all:
// the fault comes at the moment at which the rule is needed, which random
// faults hit once in thousands of seeds. Seeds vary the rest.
var directed = []struct {
	name string
	run  func(seed uint64) error
}{
	{"late-commit", func(seed uint64) error { return late(seed, wire.KindCommit) }},
	{"late-accept", func(seed uint64) error { return late(seed, wire.KindAccept) }},
	{"same-counter", sameCounter},
	{"overlapping-pauses", overlappingPauses},
	{"stood-still", stoodStill},
	{"slow-acceptance", slowAcceptance},
	{"deaf-member", deafMember},
	{"lost-commit", lostCommit},
	{"firewall", firewall},
	{"ghost-write", ghostWrite},
	{"half-write", halfWrite},
	{"torn-read", tornRead},
	{"late-replica", lateReplica},
	{"unsettled-read", unsettledRead},
	{"doubtful-write", doubtfulWrite},
	{"read-while-merging", readWhileMerging},
	{"lost-fill", lostFill},
	{"crash-before-replica", crashBeforeReplica},
	{"crash-between-replicas", crashBetweenReplicas},
	{"crash-while-filling", crashWhileFilling},
	{"receiver-power-cut", receiverPowerCut},
	{"leaver-power-cut", leaverPowerCut},
	{"old-copy-returns", oldCopyReturns},
	{"clock-behind", clockBehind},
	{"newest-damaged", onlyNewestDamaged},
	{"connections-hang", func(seed uint64) error { return hungConnections(seed, pathFault{}) }},
	{"datagrams-lost", func(seed uint64) error { return hungConnections(seed, pathFault{blocksDials: true}) }},
	{"narrow-path-failover", func(seed uint64) error { return failoverOnFaultyPaths(seed, pathFault{maxFrame: 128}) }},
	{"hung-path-failover", func(seed uint64) error { return failoverOnFaultyPaths(seed, pathFault{}) }},
	{"meeting-without-a-copy", meetingWithoutACopy},
	{"second-process", secondProcess},
	{"founded-too-soon", foundedTooSoon},
	{"former-master-lost", formerMasterLost},
	{"represented-write", representedWrite},
	{"merge-that-did-not-end", mergeThatDidNotEnd},
	{"stands-in", func(seed uint64) error { return standsIn(seed, false) }},
	{"stands-in-alone", func(seed uint64) error { return standsIn(seed, true) }},
	{"acknowledged-by-master", acknowledgedByMaster},
	{"strong-directory-lost", func(seed uint64) error { return forgetful(seed, false) }},
	{"strong-directory-old", func(seed uint64) error { return forgetful(seed, true) }},
	{"strong-half-committed", func(seed uint64) error { return halfCommitted(seed, false) }},
	{"strong-half-changed", func(seed uint64) error { return halfCommitted(seed, true) }},
	{"strong-halves", halves},
	{"strong-behind", behind},
	{"strong-told-too-soon", toldTooSoon},
	{"strong-torn", torn},
}

const directedSeeds = 3

func TestDirectedFaultsBreakNoRule(t *testing.T) {
	if testing.Short() {
		t.Skip("slow: run make test FULL=1")
	}
	for _, s := range directed {
		t.Run(s.name, func(t *testing.T) {
			for seed := uint64(1); seed <= directedSeeds; seed++ {
				if err := s.run(seed); err != nil {
					t.Fatalf("%s seed %d: %v", s.name, seed, err)
				}
			}
		})
	}
}

// step runs until ok says so, or fails the world after five seconds.
func (w *World) step(what string, ok func() bool) {
	if w.Err == nil && !w.RunUntil(w.now.Add(5*time.Second), ok) {
		w.fail("not within 5 s: %s; %s", what, w.describe())
	}
}

// startAll starts nodes and waits for their View.
func (w *World) startAll(nodes ...*Node) {
	for _, n := range nodes {
		n.Start()
	}
	w.step("one View", w.OneView)
}

// late lets the principal stop just after it sent a message, which reaches
// node 1 when that has accepted the ballot of another.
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
	w.step("the message is on its way", func() bool { return sent })
	w.Node(5).Pause()
	w.step("node 1 accepts another ballot", func() bool { return w.Node(1).Membership.Frozen() && w.Node(1).frozen.Proposer == 4 })
	hold = false
	_ = w.Run(50 * time.Millisecond) // an error shows in w.Err
	w.Node(5).Resume()
	w.step("one View after the pause", w.OneView)
	return w.Err
}

// sameCounter lets two principals that know nothing of each other use the same
// counter for their next View, and ask a node that both can have: first the
// lower one, whose View it adopts, and then, late, the higher one.
func sameCounter(seed uint64) error {
	w := NewWorld(Config{Nodes: 5, Seed: seed, Interval: 20 * time.Millisecond})
	low, high := []*Node{w.Node(1), w.Node(2), w.Node(4)}, []*Node{w.Node(3), w.Node(5)}
	w.cutFor(time.Hour, low, high, true)
	for _, n := range w.Nodes {
		if n.ID != 2 {
			n.Start()
		}
	}
	holds := func(n cluster.NodeID, members int) bool {
		v := w.Node(n).View()
		return v != nil && len(v.Members) == members
	}
	w.step("two Views", func() bool { return holds(1, 2) && holds(3, 2) && holds(4, 2) && holds(5, 2) })
	asked, late, first := false, false, cluster.ViewKey{}
	w.Net.Drop = func(from, to cluster.NodeID, k wire.Kind, payload []byte) bool {
		if from == 5 && to == 1 && k == wire.KindPrepare && !late {
			late = true
			m, _ := wire.ParseViewMessage(k, payload) // of our own
			if got := m.(*wire.Prepare).Ballot.Counter; got != w.Node(4).View().Key.Counter+1 {
				w.fail("node5 asks with counter %d, not that of node4: nothing is proven", got)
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
	w.step("node 4 asks node 1", func() bool { return asked })
	for _, n := range high {
		w.Net.Heal(n.ID, 1)
		w.Net.Heal(1, n.ID)
	}
	w.step("node 5 has asked node 1, which went with node 4", func() bool { return late && !first.IsZero() })
	_ = w.Run(time.Second) // an error shows in w.Err
	w.Net.HealAll()
	w.step("one View in the end", w.OneView)
	return w.Err
}

// overlappingPauses lets all nodes but one stand still for a while, so that the
// one goes on alone. Those that go on again must not leave it out.
func overlappingPauses(seed uint64) error {
	r := rand.New(rand.NewPCG(206+seed, 77)) // of 400 seeds one, 209, broke the rule
	w := NewWorld(Config{Nodes: 3 + r.IntN(4), Seed: 206 + seed})
	w.startAll(w.Nodes...)
	live := w.Nodes[r.IntN(len(w.Nodes))]
	last := w.now
	for _, n := range w.allBut(live) {
		from := time.Duration(r.Int64N(int64(800 * time.Millisecond)))
		d := 700*time.Millisecond + time.Duration(r.Int64N(int64(2500*time.Millisecond)))
		w.After(from, n.Pause)
		w.After(from+d, n.Resume)
		last = max(last, w.now.Add(from+d))
	}
	_ = w.Run(last.Sub(w.now)) // errors show in w.Err
	w.step("one View after the pauses", w.OneView)
	for _, n := range w.Nodes {
		for _, c := range n.Commits {
			if c.View.Index(live.ID) < 0 {
				w.fail("node%d commits %v without node%d, which lived all the time", n.ID, c.View, live.ID)
			}
		}
	}
	return w.Err
}

// stoodStill lets one node stand still until the others have gone on without it. What they
// sent meanwhile says that they do not hear it, and their answers take a moment. It must not
// go on alone.
func stoodStill(seed uint64) error {
	w := NewWorld(Config{Nodes: 4, Seed: seed, Net: NetConfig{Latency: 30 * time.Millisecond}})
	w.startAll(w.Nodes...)
	n := w.Nodes[seed%4]
	n.Pause()
	w.step("a View without the node that stands still", func() bool { return w.allBut(n)[0].View().Index(n.ID) < 0 })
	_ = w.Run(time.Second) // errors show in w.Err
	had := len(n.Commits)
	n.Resume()
	w.step("one View after the pause", w.OneView)
	for _, c := range n.Commits[had:] {
		if len(c.View.Members) < 4 {
			w.fail("node%d stood still, and then commits %v: the others live", n.ID, c.View)
		}
	}
	return w.Err
}

// slowAcceptance keeps the question whether it accepts from one member while
// it holds a lease of the View that is left.
func slowAcceptance(seed uint64) error {
	w := NewWorld(Config{Nodes: 6, Seed: seed})
	w.startAll(w.Nodes[1:]...)
	hold := true
	w.Net.Hold = func(from, to cluster.NodeID, k wire.Kind) bool { return hold && to == 2 && k == wire.KindAccept }
	w.Node(1).Start()
	_ = w.Run(time.Second) // an error shows in w.Err
	hold = false
	w.step("one View after the delay", w.OneView)
	return w.Err
}

// deafMember keeps all questions of a View change from one member, whose pulses
// go both ways: the others go on without it.
func deafMember(seed uint64) error {
	w := NewWorld(Config{Nodes: 6, Seed: seed})
	w.startAll(w.Nodes[1:]...)
	deaf := true
	w.Net.Hold = func(from, to cluster.NodeID, k wire.Kind) bool { return deaf && to == 2 && k == wire.KindPrepare }
	w.Node(1).Start()
	w.step("a View without the deaf node", func() bool { v := w.Node(6).View(); return v.Index(1) >= 0 && v.Index(2) < 0 })
	_ = w.Run(time.Second) // an error shows in w.Err
	deaf = false
	w.step("one View after that", w.OneView)
	return w.Err
}

// lostCommit loses one commit on its way to one member: the View is healed,
// not replaced.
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
	w.step("one View after the loss", w.OneView)
	if got := w.Node(1).View(); w.Err == nil && got.Key != want {
		w.fail("node1 lost the commit of %v and holds %v: it was not sent again", want, got)
	}
	return w.Err
}

// firewall answers for a port that is open: nobody may be taken for dead.
func firewall(seed uint64) error {
	w := NewWorld(Config{Nodes: 4, Seed: seed, Net: NetConfig{Refuse: true}})
	w.startAll(w.Nodes...)
	w.OnEvent = func(n *Node, e heartbeat.Event) {
		if e.Kind == heartbeat.Refused && w.Node(e.Node).Up {
			w.fail("node%d takes node%d for dead, which only a firewall says", n.ID, e.Node)
		}
	}
	w.Net.Reject(1, 3)
	w.Net.Reject(3, 1)
	_ = w.Run(2 * time.Second) // an error shows in w.Err
	w.Net.HealAll()
	w.step("one View without the firewall", w.OneView)
	return w.Err
}

// directedData starts a cluster whose keys are all written.
func directedData(cfg Config, dc DataConfig) *Data {
	d := NewData(cfg, dc)
	_ = d.Start() // errors show in W.Err
	d.NewClient(0)
	_ = d.W.Run(200 * time.Millisecond)
	_ = d.Fill(d.Clients[0])
	return d
}

// master returns the node that serves k.
func (d *Data) master(k *key) *Node {
	for _, n := range d.W.Nodes {
		if n.Up && n.proc.spaces[k.space].Routes.Serves(k.pid()) {
			return n
		}
	}
	d.W.fail("nobody serves key %d; %s", k.index, d.W.describe())
	return d.W.Nodes[0]
}

// put writes k and waits until the write is acknowledged.
func (d *Data) put(k *key) { d.putBy(d.Clients[0], k) }

func (d *Data) putBy(c *Client, k *key) {
	done := false
	c.Do(wire.KindPut, k, func() { done = true })
	d.W.step("the write ends", func() bool { return done })
	if w := k.writes[len(k.writes)-1]; d.W.Err == nil && !w.acked {
		d.W.fail("%v of key %d failed", w, k.index)
	}
}

// judged settles the cluster and looks at everything that must hold then.
func (d *Data) judged() error {
	_ = d.Await("redundancy in the end", 20*time.Second, d.Settled) // errors show in W.Err
	if d.W.Err == nil && d.CheckCopies() == nil && d.CheckLineage() == nil {
		return d.ReadAll(d.Clients[0])
	}
	return d.W.Err
}

// ghostWrite leaves a write in the buffers of a paused master, while its client
// sends it again elsewhere and goes on.
func ghostWrite(seed uint64) error {
	d := directedData(Config{Nodes: 4, Seed: seed}, DataConfig{})
	defer d.Close()
	k := d.keys[0]
	m := d.master(k)
	m.Pause()
	d.put(k)
	_ = d.W.Run(time.Millisecond) // the one is over when the other begins; errors show in W.Err
	d.put(k)
	m.Resume()
	_ = d.W.Run(time.Second)
	return d.judged()
}

// tornRead pauses a master between the reading of a record and the look at its
// lease, until the others have gone on.
func tornRead(seed uint64) error {
	d := directedData(Config{Nodes: 4, Seed: seed}, DataConfig{Torn: 1})
	defer d.Close()
	k := d.keys[0]
	m, reader := d.master(k), d.NewClient(0)
	_ = d.W.Run(200 * time.Millisecond) // errors show in W.Err
	for _, n := range d.W.allBut(m) {   // of whom the reader hears nothing: it waits for the answer
		d.W.Net.Cut(n.ID, reader.ID)
	}
	for range 20 { // of which some are read and not yet answered at that moment
		reader.Do(wire.KindGet, k, nil)
	}
	_ = d.W.Run(1200 * time.Microsecond)
	m.Pause()
	d.put(k)
	m.Resume()
	_ = d.W.Run(time.Second)
	d.W.Net.HealAll()
	return d.judged()
}

// lateReplica lets a write of a master reach its replica when the master has
// crashed and the others have gone on in another View.
func lateReplica(seed uint64) error {
	d := directedData(Config{Nodes: 4, Seed: seed}, DataConfig{})
	defer d.Close()
	k := d.keys[0]
	m, hold := d.master(k), true
	d.W.Net.Hold = func(from, _ cluster.NodeID, k wire.Kind) bool { return hold && from == m.ID && k == wire.KindReplicate }
	a := d.newOperation(k, opAdd)
	d.Clients[0].Execute(k, a, func() {})
	_ = d.W.Run(20 * time.Millisecond) // errors show in W.Err
	m.Crash(true)
	d.W.step("a View without the master", d.W.OneView)
	_ = d.Await("redundancy after the crash", 20*time.Second, d.Settled)
	hold = false
	_ = d.W.Run(time.Second)
	return d.judged()
}

// dropReplication lets nothing of what a master sends to replicas arrive.
func (d *Data) dropReplication(m *Node) {
	d.W.Net.Drop = func(from, _ cluster.NodeID, k wire.Kind, _ []byte) bool {
		return from == m.ID && k == wire.KindReplicate
	}
}

// halfWrite pauses a master that has applied a write, before its replica has
// it, while its client sends it again elsewhere and goes on.
func halfWrite(seed uint64) error {
	d := directedData(Config{Nodes: 4, Seed: seed}, DataConfig{})
	defer d.Close()
	k := d.keys[0]
	m := d.master(k)
	d.dropReplication(m)
	done := false
	d.Clients[0].Do(wire.KindPut, k, func() { done = true })
	_ = d.W.Run(20 * time.Millisecond) // errors show in W.Err
	m.Pause()
	d.W.step("the write ends elsewhere", func() bool { return done })
	d.W.Net.Drop = nil
	_ = d.W.Run(time.Millisecond)
	d.put(k)
	m.Resume()
	_ = d.W.Run(time.Second)
	return d.judged()
}

// unsettledRead reads a record while a write of it is on the master alone, and
// again when the master stands still and the others go on without it.
func unsettledRead(seed uint64) error {
	d := directedData(Config{Nodes: 4, Seed: seed}, DataConfig{})
	defer d.Close()
	writer, reader := d.Clients[0], d.NewClient(0)
	_ = d.W.Run(200 * time.Millisecond) // errors show in W.Err
	k := d.keys[0]
	m := d.master(k)
	d.dropReplication(m)
	writer.Do(wire.KindPut, k, nil)
	_ = d.W.Run(20 * time.Millisecond)
	for _, n := range d.W.Nodes { // it does not send it again
		d.W.Net.Cut(writer.ID, n.ID)
	}
	left := 2
	reader.Do(wire.KindGet, k, func() { left-- })
	_ = d.W.Run(20 * time.Millisecond)
	m.Pause()
	d.W.step("a View without the master", func() bool { return d.W.allBut(m)[0].View().Index(m.ID) < 0 })
	d.W.Net.Drop = nil
	reader.Do(wire.KindGet, k, func() { left-- })
	d.W.step("both reads end", func() bool { return left == 0 })
	_ = d.W.Run(opTimeout)
	d.W.Net.HealAll()
	m.Resume()
	_ = d.W.Run(time.Second)
	_ = d.judged()
	return d.checkLinear()
}

// doubtfulWrite keeps a write from its replica until it has ended in doubt, in
// one View, and nobody writes the record again.
func doubtfulWrite(seed uint64) error {
	d := directedData(Config{Nodes: 3, Seed: seed}, DataConfig{})
	defer d.Close()
	k := d.keys[0]
	m := d.master(k)
	d.dropReplication(m)
	done := false
	d.Clients[0].Do(wire.KindPut, k, func() { done = true })
	d.W.step("the write ends", func() bool { return done })
	if w := k.writes[len(k.writes)-1]; w.acked {
		d.W.fail("%v was acknowledged without its replica", w)
	}
	d.W.Net.Drop = nil
	_ = d.W.Run(time.Second) // errors show in W.Err
	return d.judged()
}

// readWhileMerging reads every key again and again while the sides of a split
// are merged slowly.
func readWhileMerging(seed uint64) error {
	d := directedData(Config{Nodes: 4, Seed: seed}, DataConfig{Keys: 64, Parts: 8, Rate: 20})
	defer d.Close()
	d.NewClient(0)
	_ = d.W.Run(200 * time.Millisecond) // an error shows in W.Err
	d.OneSided = true
	parted := d.W.Nodes[0].View().Key.Counter
	d.split(d.W.Nodes[:2], d.W.Nodes[2:], time.Hour)
	_ = d.W.Run(2 * time.Second)
	for i, k := range d.keys {
		d.Clients[i/2%2].Do(wire.KindPut, k, nil)
	}
	_ = d.Stop()
	d.W.Net.HealAll()
	_ = d.Await("one View after the split", 5*time.Second, d.W.OneView)
	if d.W.Err != nil {
		return d.W.Err
	}
	d.elect(parted)
	for range 10 {
		if err := d.ReadAll(d.Clients[0]); err != nil {
			return err
		}
	}
	return d.judged()
}

// lostFill loses one message of a fill that needs several.
func lostFill(seed uint64) error {
	d := directedData(Config{Nodes: 3, Seed: seed}, DataConfig{Keys: 1200, Parts: 2})
	defer d.Close()
	lost := false
	n := d.master(d.keys[0])
	d.W.Net.Drop = func(_, to cluster.NodeID, k wire.Kind, payload []byte) bool {
		var m wire.Migrate
		if lost || to != n.ID || k != wire.KindMigrate || m.Parse(payload) != nil || m.Step != wire.StepRecords || m.Seq != 1 {
			return false
		}
		lost = true
		return true
	}
	n.Crash(false)
	_ = d.W.Run(100 * time.Millisecond) // an error shows in W.Err
	n.Start()
	d.W.step("a message of a fill is lost", func() bool { return lost })
	return d.judged()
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
	_ = d.W.Run(20 * time.Millisecond) // an error shows in W.Err
	m.Crash(true)
	_ = d.Await("redundancy after the crash", 20*time.Second, d.Settled)
	return d.judged()
}

// crashBetweenReplicas crashes a master when one of its two replicas has a write
// and the other has not, and its client does not send it again.
func crashBetweenReplicas(seed uint64) error {
	d := directedData(Config{Nodes: 5, Seed: seed}, DataConfig{Spaces: []SpaceConfig{{RF: 3}}})
	defer d.Close()
	k := d.keys[0]
	m := d.master(k)
	c := m.proc.spaces[0].Committed()
	set := c.Plan.Parts[k.pid()].WriteSet
	without := c.View.Members[set[1+seed%2]].Node // it serves next, or the other
	d.W.Net.Drop = func(from, to cluster.NodeID, kind wire.Kind, _ []byte) bool {
		return from == m.ID && kind == wire.KindReplicate && to == without
	}
	writer := d.Clients[0]
	writer.Do(wire.KindPut, k, nil)
	_ = d.W.Run(5 * time.Millisecond) // errors show in W.Err
	for _, n := range d.W.Nodes {
		d.W.Net.Cut(writer.ID, n.ID)
	}
	m.Crash(true)
	_ = d.Await("redundancy after the crash", 20*time.Second, d.Settled)
	d.W.Net.HealAll()
	return d.judged()
}

// crashWhileFilling crashes a node while a new one is filled: one copy of each
// partition is left of those that there were.
func crashWhileFilling(seed uint64) error {
	d := NewData(Config{Nodes: 4, Seed: seed}, DataConfig{Rate: 10})
	defer d.Close()
	d.W.startAll(d.W.Nodes[:3]...)
	d.NewClient(0)
	_ = d.Await("all nodes serve", 10*time.Second, d.Settled) // errors show in W.Err
	_ = d.Fill(d.Clients[0])
	d.W.startAll(d.W.Node(4))
	_ = d.W.Run(50 * time.Millisecond)
	d.W.Node(1 + cluster.NodeID(seed%3)).Crash(true)
	_ = d.Await("redundancy after the crash", 60*time.Second, d.Settled)
	return d.judged()
}

// receiverPowerCut takes the power from a node as soon as another has dropped
// the only other copy of a partition that went to it.
func receiverPowerCut(seed uint64) error {
	d := NewData(Config{Nodes: 3, Seed: seed}, DataConfig{Spaces: []SpaceConfig{{RF: 1,
		DeviceConfig: DeviceConfig{Devices: 1, Blocks: 64, WriteBlock: 16 << 10, Latency: time.Millisecond}}}})
	defer d.Close()
	d.W.startAll(d.W.Nodes[:2]...)
	d.NewClient(0)
	_ = d.Await("all nodes serve", 10*time.Second, d.Settled) // errors show in W.Err
	_ = d.Fill(d.Clients[0])
	_ = d.W.Run(3 * time.Second) // all of it is on the devices
	to := d.W.Node(3)
	to.Start()
	d.W.step("a copy is dropped that went to node 3", func() bool {
		return slices.ContainsFunc(d.pids, func(pid int) bool {
			return to.View() != nil && to.proc.spaces[0].Routes.Serves(pid) && !slices.ContainsFunc(d.W.Nodes[:2], func(n *Node) bool {
				return !n.proc.spaces[0].store.Partition(pid).Empty()
			})
		})
	})
	to.Crash(true)
	for _, s := range to.proc.spaces {
		s.vol.shut = true
		s.reopen(nil) // nothing is there but what was synced
	}
	_ = d.W.Run(time.Second)
	to.Start()
	return d.judged()
}

// leaverPowerCut takes the power from all nodes soon after one has dropped a copy that
// had every write. If that node finds the copy again, it lacks what was written since,
// and must not serve it alone.
func leaverPowerCut(seed uint64) error {
	d := directedData(Config{Nodes: 3, Seed: seed}, DataConfig{Spaces: []SpaceConfig{{RF: 2,
		DeviceConfig: DeviceConfig{Devices: 1, Blocks: 64, WriteBlock: 16 << 10, Latency: time.Millisecond, CommitToDevice: true}}}})
	defer d.Close()
	d.W.Node(1).Crash(true)
	_ = d.Await("copies for those of node 1", 10*time.Second, func() bool { return d.W.Node(2).View().Index(1) < 0 && d.Settled() })
	d.W.Node(1).Start()
	_ = d.Await("node 1 has its copies again", 10*time.Second, d.Settled)
	for _, k := range d.keys[:len(d.pids)] {
		d.put(k)
	}
	for _, n := range d.W.Nodes {
		n.Crash(true)
	}
	alone := d.W.Node(1 + cluster.NodeID(seed%3))
	alone.Start()
	_ = d.W.Run(12 * time.Second) // longer than it waits for the others
	for _, k := range d.keys {
		d.Clients[0].Do(wire.KindGet, k, nil) // judged if it is answered
	}
	_ = d.W.Run(opTimeout)
	d.W.startAll(d.W.Nodes...)
	return d.judged()
}

// oldCopyReturns lets the only node that has a partition come back with what it
// had long ago, when those that know better are gone.
func oldCopyReturns(seed uint64) error {
	d := directedData(Config{Nodes: 5, Seed: seed}, DataConfig{})
	defer d.Close()
	k := d.keys[0]
	old := d.master(k)
	old.Pause()
	others := d.W.allBut(old)
	d.W.step("a View without the paused node", func() bool {
		return !slices.ContainsFunc(others, func(n *Node) bool { return n.View() == nil || n.View().Index(old.ID) >= 0 })
	})
	d.put(k)
	for _, n := range others { // all that hold the new version, at once
		if _, ok := n.proc.spaces[k.space].store.Meta(&k.digest); ok {
			n.Crash(true)
		}
	}
	old.Resume()
	d.W.step("one View with the old copy", d.W.OneView)
	left := 5
	for range left { // no answer is right, and an old one is not
		d.Clients[0].Do(wire.KindGet, k, func() { left-- })
	}
	d.W.step("the reads end", func() bool { return left == 0 })
	return d.W.Err
}

// clockBehind writes a record on a node whose clock is far ahead, and then on
// one whose clock is right.
func clockBehind(seed uint64) error {
	d := NewData(Config{Nodes: 3, Seed: seed}, DataConfig{AnyClock: true})
	defer d.Close()
	m := d.W.Node(1)
	m.Wall = 24 * time.Hour
	_ = d.Start() // errors show in W.Err
	d.NewClient(0)
	_ = d.W.Run(200 * time.Millisecond)
	_ = d.Fill(d.Clients[0])
	k := d.keys[slices.IndexFunc(d.keys, func(k *key) bool { return d.master(k) == m })]
	m.Crash(true)
	_ = d.Await("redundancy after the crash", 20*time.Second, d.Settled)
	before, _ := d.master(k).proc.spaces[k.space].store.Meta(&k.digest)
	d.put(k)
	after, _ := d.master(k).proc.spaces[k.space].store.Meta(&k.digest)
	if d.W.Err == nil && after.Version.Stamp <= before.Version.Stamp {
		d.W.fail("key %d goes from %+v to %+v: no later stamp", k.index, before.Version, after.Version)
	}
	return d.judged()
}

// meetingWithoutACopy splits a master x, whose clock is ahead, from the other
// holder y and from z, which has no copy. Both sides serve. Then x meets z,
// where neither may serve a partition that y served since; then z meets y
// again, and they go on. What x wrote before y wrote for the last time was
// still written on another side: by the clocks it is later, so it survives,
// and the loss of the other is counted.
func meetingWithoutACopy(seed uint64) error {
	slow := 1.0 // so that z gets no copy
	d := NewData(Config{Nodes: 3, Seed: seed}, DataConfig{Rate: slow, AnyClock: true})
	defer d.Close()
	x := d.W.Node(1) // the greater id makes the newer View of two with one counter
	x.Wall = time.Hour
	_ = d.Start() // errors show in W.Err
	inner, outer := d.NewClient(0), d.NewClient(0)
	_ = d.W.Run(200 * time.Millisecond)
	_ = d.Fill(inner)
	k := d.keys[slices.IndexFunc(d.keys, func(k *key) bool { return d.master(k) == x })]
	y, z := d.holders(k, x)
	d.OneSided = true
	d.together([]*Node{x}, []*Node{y, z})
	d.putBy(inner, k)
	first := k.writes[len(k.writes)-1]
	d.together([]*Node{y}, []*Node{x, z})
	if d.W.Err == nil && d.serves(x, k) {
		d.W.fail("%v serves key %d with %v, though %v served it since", x.ID, k.index, x.View(), y.ID)
	}
	d.together([]*Node{x}, []*Node{y, z})
	d.putBy(outer, k)
	for _, n := range d.W.Nodes {
		n.proc.spaces[k.space].SetRate(0)
	}
	d.W.Net.HealAll()
	if err := d.judged(); err != nil {
		return err
	}
	if got, lost := d.finalWrite(k), d.Conflicts(); got != first || lost != 1 {
		d.W.fail("key %d ends as %v with %d versions counted as discarded, want %v and 1", k.index, got, lost, first)
	}
	return d.W.Err
}

// together cuts a cluster into two sides with one client each, and waits until
// each node has a View of its side.
func (d *Data) together(a, b []*Node) {
	d.W.Net.HealAll()
	cut := func(x, y cluster.NodeID) {
		d.W.Net.Cut(x, y)
		d.W.Net.Cut(y, x)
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
	d.W.step("a View on either side", func() bool {
		for _, side := range [2][]*Node{a, b} {
			for _, n := range side {
				if v := n.View(); !n.Serves() || v == nil || len(v.Members) != len(side) || v.Index(side[0].ID) < 0 {
					return false
				}
			}
		}
		return true
	})
	_ = d.W.Run(300 * time.Millisecond) // the members hear of the View's master; an error shows in W.Err
}

// holders returns the other holder of a key of which x has a copy, and the
// third node, which has none.
func (d *Data) holders(k *key, x *Node) (y, z *Node) {
	for _, n := range d.W.Nodes {
		_, ok := n.proc.spaces[k.space].store.Meta(&k.digest)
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

func (d *Data) serves(n *Node, k *key) bool { return n.proc.spaces[k.space].Routes.Serves(k.pid()) }
