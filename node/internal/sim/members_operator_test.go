package sim

import (
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/member"
	"headroom/node/internal/protocol/registry"
	"headroom/node/partition"
	"headroom/node/wire"
)

// memberOperator sends remove and add without looking at the cluster first. Its methods leave their errors in World.Err.
type memberOperator struct {
	*sharedFaults
	// givenUp has the nodes that were absent when the cluster removed them, and whose replicas therefore count as lost.
	givenUp map[*Node]bool
	// removals has the last revision with which each node was seen to be removed.
	removals map[*Node]registry.Revision
}

func newMemberOperator(cfg Config, rf int) *memberOperator {
	x := newSharedFaults(cfg, NamespaceConfig{RF: rf, Available: true, DeviceConfig: timelineDevices})
	return &memberOperator{sharedFaults: x, givenUp: map[*Node]bool{}, removals: map[*Node]registry.Revision{}}
}

// runRandomOperator sends remove and add to random nodes at random times, during network partitions, crashes and drains. No
// acknowledged write may become unreadable unless all its replicas were lost, and all nodes must end with the same members.
func runRandomOperator(seed uint64, log func(string)) (*DataPlane, int, error) {
	r := rand.New(rand.NewPCG(seed, 0x09e7))
	x := newMemberOperator(Config{Nodes: 3 + r.IntN(4), Seed: seed, Log: log}, []int{1, 2, 2, 2, 3}[r.IntN(5)])

	faults := 0
	for x.World.now.Sub(0) < minRunTime && x.World.Err == nil {
		x.step = x.recordRemovals
		x.split(x.shuffled(x.World.Nodes)[:1])
		for range 6 + r.IntN(10) {
			x.injectFault()
			x.act()
			faults++
		}

		// A drain may have to finish without its node, so the faults last for a while.
		if r.IntN(2) == 0 {
			x.run(drainTakeover)
			x.checkNoDrainAwaitsAnAbsentNode()
		}
		x.World.Net.HealAll()
		for _, n := range x.World.Nodes {
			n.Start()
		}

		members := x.awaitSameMembers()
		x.checkReadable()
		x.step = nil
		x.addAll(members)
	}
	return x.DataPlane, faults, x.World.Err
}

// drainTakeover is enough time for the members to remove a draining node that has just become absent.
const drainTakeover = 16 * time.Second

func (o *memberOperator) injectFault() {
	nodes := o.shuffled(o.World.Nodes)
	switch o.r.IntN(6) {
	case 0:
		o.World.Net.HealAll()
		o.split(nodes[:1+o.r.IntN(len(nodes)/2)])
	case 1:
		o.World.Net.HealAll()
	case 2:
		if len(slices.Collect(o.World.liveNodes())) > 1 {
			o.stop(nodes[0], true)
		}
	case 3:
		for _, n := range nodes[:1+o.r.IntN(len(nodes))] {
			if o.r.IntN(2) == 0 {
				o.stop(n, true)
			}
			n.Start()
		}
	}
}

// split cuts side off from the other nodes.
func (o *memberOperator) split(side []*Node) {
	o.World.countFault(FaultNetworkPartition)
	o.World.logf("%v are cut off", idsOfNodes(side))
	for _, a := range side {
		for _, b := range o.World.Nodes {
			if !slices.Contains(side, b) {
				o.World.Net.Cut(a.ID, b.ID)
				o.World.Net.Cut(b.ID, a.ID)
			}
		}
	}
}

// act writes records and sends commands. It often returns in the middle of the view change that decides them.
func (o *memberOperator) act() {
	o.run(o.upTo(2 * time.Second))
	if slices.ContainsFunc(o.World.Nodes, (*Node).Serves) {
		o.insert(0, 6, 0)
	}

	for _, via := range o.shuffled(slices.Collect(o.World.liveNodes())) {
		if o.r.IntN(2) == 0 {
			continue
		}
		ids := idsOfNodes(o.shuffled(o.World.Nodes)[:1+o.r.IntN(2)])
		if o.r.IntN(3) == 0 { // remove the nodes that status lists as absent
			v := via.View()
			ids = slices.DeleteFunc(idsOfNodes(o.World.Nodes), func(id cluster.NodeID) bool { return v == nil || v.Index(id) >= 0 })
		}

		if core := via.proc.core; o.r.IntN(4) == 0 {
			o.World.logf("node%d adds %v: %v", via.ID, ids, core.Add(via.Now(), ids))
		} else {
			o.World.logf("node%d removes %v: %v", via.ID, ids, core.Remove(via.Now(), ids, false))
		}
		via.runControlTurn()
		via.scheduleTick()
	}

	pause := somePause(o.r)
	o.run(pause.Truncate(10 * time.Millisecond))
	_ = o.World.Run(pause % (10 * time.Millisecond))
	o.recordRemovals()
}

// recordRemovals notes whether a node was absent when its removal first appeared.
func (o *memberOperator) recordRemovals() {
	for via := range o.World.liveNodes() {
		for _, n := range o.World.Nodes {
			if r := via.proc.core.Records()[n.ID]; r.IsRemoved() && r.Revision > o.removals[n] {
				o.removals[n] = r.Revision
				o.givenUp[n] = o.givenUp[n] || r.Presence != registry.Present
			}
		}
	}
}

func (o *memberOperator) checkNoDrainAwaitsAnAbsentNode() {
	_ = o.Await("the drains of absent nodes end", drainTakeover, func() bool {
		o.recordRemovals()
		for via := range o.World.liveNodes() {
			for id, r := range via.proc.core.Records() {
				if r.IsDraining() && via.Serves() && via.View().Index(id) < 0 && via.proc.core.WhyDrainCannotFinish(id) == "" {
					return false
				}
			}
		}
		return true
	})
}

// awaitSameMembers waits until no node can drain, the members serve one view and agree on all revisions, and the other nodes know
// that they are removed. It returns the members.
func (o *memberOperator) awaitSameMembers() (members []*Node) {
	agree := func() bool {
		o.recordRemovals()
		members = slices.DeleteFunc(slices.Clone(o.World.Nodes), func(n *Node) bool { return n.proc.core.IsRemoved() })
		staying := slices.DeleteFunc(slices.Clone(members), func(n *Node) bool { return n.proc.core.IsQuiesced() })
		canDrain := len(staying) >= o.nsConfig.RF // a dead node can be removed even if too few stay
		for _, m := range members {
			if !m.Serves() || len(m.View().Members) != len(members) || m.proc.core.Copies().WhyMigrating != "" {
				return false
			}
			for _, n := range o.World.Nodes {
				r := m.proc.core.Records()[n.ID]
				differs := r.IsRemoved() == slices.Contains(members, n) || r.Revision != members[0].proc.core.Records()[n.ID].Revision
				if differs || r.IsDraining() && canDrain {
					return false
				}
			}
		}
		return len(members) > 0
	}

	// The commands of the last seconds may still be decided.
	for stable := 0; stable < 5 && o.World.Err == nil; stable++ {
		if !agree() {
			stable = 0
		}
		if o.Await("all nodes have the same members", time.Minute, agree) != nil {
			o.World.Err = fmt.Errorf("%w\n%s", o.World.Err, o.describeRecords())
		}
		o.run(time.Second)
	}
	return members
}

func (o *memberOperator) describeRecords() (text string) {
	for n := range o.World.liveNodes() {
		text += fmt.Sprintf("node%d: %s %s;", n.ID, n.proc.core.WhyNoMajority(), n.proc.core.WhyNotRedundant())
		for _, id := range n.proc.core.Records().IDs() {
			r := n.proc.core.Records()[id]
			text += fmt.Sprintf(" %v: %d %v", id, r.Revision, r.Standing)
		}
		text += "\n"
	}
	return text
}

// checkReadable reads all records, except those that only the nodes in givenUp store.
func (o *memberOperator) checkReadable() {
	o.audit(slices.DeleteFunc(slices.Clone(o.records), func(e *expected) bool {
		holders := slices.DeleteFunc(slices.Clone(o.World.Nodes), func(n *Node) bool {
			_, ok := n.proc.namespaces[0].store.Meta(&e.digest)
			return !ok
		})
		return len(holders) > 0 && !slices.ContainsFunc(holders, func(n *Node) bool { return !o.givenUp[n] || !n.proc.core.IsRemoved() })
	}))
}

// addAll adds the removed nodes again, after which every record must be readable.
func (o *memberOperator) addAll(members []*Node) {
	if o.World.Err != nil {
		return
	}
	o.add(members[0], o.World.Nodes...)
	o.checkRecovered()
	clear(o.givenUp)
}

// runForcedRemoval lets a minority or a half remove nodes of the other side by force, while that side goes on. When they meet, one
// side must keep serving, and the writes of the other must be set aside.
func runForcedRemoval(seed uint64, log func(string)) (*DataPlane, int, error) {
	r := rand.New(rand.NewPCG(seed, 0xf03c))
	x := newMemberOperator(Config{Nodes: 2 + r.IntN(4), Seed: seed, Log: log}, 2+r.IntN(2))

	rounds := 0
	for ; x.World.now.Sub(0) < minRunTime && x.World.Err == nil; rounds++ {
		nodes := x.shuffled(x.World.Nodes)
		size := 1 + r.IntN(len(nodes)/2)
		x.forceAndMeet(nodes[:size], nodes[size:])
	}
	return x.DataPlane, rounds, x.World.Err
}

func (o *memberOperator) forceAndMeet(minority, others []*Node) {
	o.split(minority)
	o.run(3 * time.Second)
	if o.changeMembers(minority[0], removeUnforced, others...) == nil {
		o.World.fail("%v removes the other side without force", idsOfNodes(minority))
	}

	isEven := len(minority) == len(others)
	o.forceRemoval(minority[0], others[:1+o.r.IntN(len(others))]...)
	if isEven || o.r.IntN(3) == 0 {
		o.forceRemoval(others[0], minority...)
	}

	o.run(3 * time.Second)
	o.side = minority
	ofMinority := o.insert(0, 20, 0)
	o.side = others
	ofOthers := o.insert(0, 20, 0)
	o.side = nil
	if o.r.IntN(2) == 0 {
		o.restart(0, o.shuffled(o.World.Nodes)[:1+o.r.IntN(len(o.World.Nodes))]...)
	}

	// The links return one at a time.
	o.run(o.upTo(3 * time.Second))
	for _, a := range o.shuffled(minority) {
		for _, b := range o.shuffled(others) {
			o.World.Net.Heal(a.ID, b.ID)
			o.World.Net.Heal(b.ID, a.ID)
			o.run(o.upTo(time.Second))
		}
	}
	members := o.awaitSameMembers()
	if !isEven && slices.ContainsFunc(others, func(n *Node) bool { return n.proc.core.IsRemoved() }) {
		o.World.fail("a minority has removed a node of the majority: %s", o.describeRecords())
	}
	if o.World.Err != nil {
		return
	}

	o.add(members[0], o.World.Nodes...)
	o.settle()
	if !isEven {
		o.audit(ofOthers)
		o.checkSetAside(minority, others, ofMinority)
	}
	for _, n := range o.World.Nodes {
		if _, err := n.proc.core.ResolveSetAside(namespaceName(0), partition.Merge); err != nil {
			o.World.fail("node%d cannot merge: %v", n.ID, err)
		}
	}
	o.run(time.Second)
	o.checkRecovered()
}

// checkSetAside asserts that the majority has set nothing aside, and that the minority has, unless its records are served.
func (o *memberOperator) checkSetAside(minority, majority []*Node, records []*expected) {
	hasSetAside := func(n *Node) bool { return n.proc.namespaces[0].SetAsideRecords() > 0 }
	if slices.ContainsFunc(majority, hasSetAside) && o.nsConfig.RF > len(minority) {
		o.World.fail("the majority has set replicas aside")
	}

	for _, e := range records {
		o.send([]request{{expected: e, kind: wire.KindGet, done: func(r *wire.Reply) {
			if r.Status == wire.StatusOK && o.nsConfig.RF > len(minority) && !e.unknown {
				o.World.fail("the minority's %v was merged without an operator", e)
			}
		}}})
	}
}

func (d *DataPlane) forceRemoval(via *Node, nodes ...*Node) {
	if err := d.changeMembers(via, removeForced, nodes...); err != nil {
		d.World.fail("remove --force: %v", err)
	}
}

func idsOfNodes(nodes []*Node) (ids []cluster.NodeID) {
	for _, n := range nodes {
		ids = append(ids, n.ID)
	}
	return ids
}

func TestAMajorityOverrulesAForcedRemoval(t *testing.T) {
	x := newMemberOperator(Config{Nodes: 3, Seed: 1}, 3)
	defer x.Close()
	x.forceAndMeet(x.World.Nodes[2:], x.World.Nodes[:2])
	if x.World.Err != nil {
		t.Fatal(x.World.Err)
	}
}

func TestAForcedRemovalOfNodesThatAreGoneStands(t *testing.T) {
	onSharedFaults(t, 2, func(x *sharedFaults, n []*Node) {
		x.stop(n[1], true)
		x.run(2 * time.Second)
		x.forceRemoval(n[0], n[1])
		x.awaitRemoval(n[:1], n[1:])
		x.checkRemovedStayOut(n[:1], n[1:])
		x.add(n[0], n[1])
	})
}

// New nodes are a majority of all that they know, until they have met the cluster.
func TestSuccessorsDoNotOverruleAForcedRemoval(t *testing.T) {
	x := newMemberOperator(Config{Nodes: 3, Seed: 1}, 3)
	defer x.Close()
	n := x.World.Nodes
	x.stopAll(n[1:], true)
	x.run(2 * time.Second)
	x.forceRemoval(n[0], n[1:]...)
	x.awaitRemoval(n[:1], n[1:])

	x.split(n[:1])
	for _, successor := range n[1:] {
		x.wipeNode(successor)
		successor.Start()
	}
	x.run(3 * time.Second)
	x.World.Net.HealAll()
	x.checkRecovered()

	if r := n[0].proc.core.Records()[n[0].ID]; x.World.Err != nil || r.Overruled != 0 {
		t.Errorf("the survivor has the record %+v, want it not overruled; error: %v", r, x.World.Err)
	}
}

func TestNewNodesGiveAMinorityNoMajority(t *testing.T) {
	x := newMemberOperator(Config{Nodes: 5, Seed: 1}, 3)
	defer x.Close()
	n := x.World.Nodes
	x.remove(n[0], n[3:]...)
	x.awaitRemoval(n[:3], n[3:])
	for _, added := range n[3:] {
		x.stop(added, true)
	}
	x.add(n[0], n[3:]...)
	x.run(2 * time.Second)

	x.split(n[1:3])
	x.run(2 * time.Second)
	for _, added := range n[3:] {
		x.wipeNode(added)
		added.Start()
	}
	x.run(5 * time.Second)
	if err := x.changeMembers(n[0], removeUnforced, n[1:3]...); x.World.Err != nil || len(n[0].View().Members) != 3 || err == nil {
		t.Errorf("the view %v removes the other side: %v, %v", n[0].View(), err, x.World.Err)
	}
}

// The two nodes have been in views of their own, which are later than the last that the cluster knows for them.
func TestNodesThatWereRemovedWhileCutOffGiveAMinorityNoMajority(t *testing.T) {
	x := newMemberOperator(Config{Nodes: 5, Seed: 1}, 3)
	defer x.Close()
	n := x.World.Nodes
	x.run(2 * time.Second)
	x.split(n[3:])
	x.run(3 * time.Second)
	x.remove(n[0], n[3:]...)
	x.run(3 * time.Second)
	x.add(n[0], n[3:]...)
	x.run(2 * time.Second)

	x.World.Net.HealAll()
	x.split(n[1:3])
	x.run(5 * time.Second)
	if x.World.Err != nil || len(n[0].View().Members) != 3 {
		t.Fatalf("the view is %v, want three members; error: %v", n[0].View(), x.World.Err)
	}
	if why := n[1].proc.core.WhyNoMajority(); why != "" {
		t.Errorf("two of the three voters have no majority: %s", why)
	}
	if n[0].proc.core.WhyNoMajority() == "" {
		t.Errorf("one of the three voters has a majority:\n%s", x.describeRecords())
	}
}

func TestAMinorityDoesNotConfirmItsOutdatedRecords(t *testing.T) {
	x := newMemberOperator(Config{Nodes: 4, Seed: 1}, 2)
	defer x.Close()
	n := x.World.Nodes
	x.remove(n[0], n[3])
	x.awaitRemoval(n[:3], n[3:])

	x.split(n[:1])
	x.run(3 * time.Second)
	x.remove(n[1], n[0])
	x.awaitRemoval(n[1:3], n[:1])
	x.add(n[1], n[3])
	if x.World.Err != nil {
		t.Fatal(x.World.Err)
	}

	if x.changeMembers(n[0], (*member.Node).Add, n[0]) == nil {
		t.Error("add succeeds in a minority, although the majority has removed the node")
	}
	if x.changeMembers(n[0], removeUnforced, n[3]) == nil {
		t.Error("remove succeeds in a minority, although the majority has added the node")
	}
}

func TestOnlyANodeWithoutAMajorityYieldsToItsSuccessor(t *testing.T) {
	x := newMemberOperator(Config{Nodes: 3, Seed: 1}, 3)
	defer x.Close()
	x.run(2 * time.Second)
	x.split(x.World.Nodes[:1])
	x.run(3 * time.Second)

	name := fnv.New64a()
	name.Write([]byte("sim"))
	for i, n := range x.World.Nodes[:2] {
		core, sender := n.proc.core, x.World.Nodes[1-i].ID
		rejection := wire.Heartbeat{ClusterHash: name.Sum64(), Node: sender, To: n.ID}
		rejection.Standing = wire.Standing{Present: true, ToReplaced: true}
		core.ReceiveHeartbeat(n.Now(), &rejection, "")
		if yields := core.FatalProblem() != ""; yields != (i == 0) {
			t.Errorf("node%d with the view %v yields: %v", n.ID, core.View(), yields)
		}
	}
}
