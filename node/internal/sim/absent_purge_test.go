package sim

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"headroom/node/internal/protocol/membership"
	"headroom/node/lineage"
	"headroom/node/partition"
	"headroom/node/wire"
)

// The tests in this file purge tombstones while nodes are down or cut off. The sides of a network partition change
// different records, so timeline.audit knows exactly which records must exist afterwards.

var absentPurges = scenario{"absent-purges", onData(runAbsentPurges)}

// runAbsentPurges stops or cuts off some nodes, and lets each side write, delete and purge. It then reunites the
// nodes, and may interrupt the merge. No deleted record may return, no write may be lost, and no operator may be needed.
func runAbsentPurges(seed uint64, log func(string)) (*DataPlane, int, error) {
	r := rand.New(rand.NewPCG(seed, 0x70b))
	nsConfig := NamespaceConfig{RF: 2 + r.IntN(2), Available: true}
	if r.IntN(4) > 0 {
		nsConfig.DeviceConfig = timelineDevices
	}
	t := startTimeline(Config{Nodes: 2 + r.IntN(4), Seed: seed, Log: log}, []NamespaceConfig{nsConfig})
	t.insert(durableNamespace, 20+r.IntN(100), 0)
	t.settle()
	if r.IntN(3) == 0 {
		t.setFillDelay(time.Hour)
	}

	isTooShort := func() bool { return t.World.now.Sub(0) < minRunTime || t.Stats.Acked < len(t.keys)+minOps }
	for round := 0; (round < 2 || isTooShort()) && t.World.Err == nil; round++ {
		nodes := slices.Clone(t.World.Nodes)
		r.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
		cut := 1 + r.IntN(min(nsConfig.RF, len(nodes))-1)
		away, rest := nodes[:cut], nodes[cut:]

		sides := [][]*Node{rest}
		switch fault := r.IntN(5); {
		case fault == 0 || fault == 1 && nsConfig.Devices == 0:
			t.stopAll(away, r.IntN(2) == 0)
		case fault == 1: // the nodes return, but do not find the others
			t.stopAll(away, true)
			t.cutOff(away)
			t.startApart(away)
			sides = append(sides, away)
		default:
			t.cutOff(away)
			sides = append(sides, away)
		}

		t.runSides(sides, nsConfig.Devices > 0)
		t.reunite(r.IntN(3), nsConfig.Devices > 0)
		t.settleAndAudit()
	}
	if t.World.FaultCounts[FaultAbsentPurge] == 0 {
		t.World.fail("proves nothing: no tombstones were purged")
	}
	return t.DataPlane, t.World.totalFaults(), t.World.Err
}

// runSides lets each side change its share of the records, and mostly purge the tombstones.
func (t *timeline) runSides(sides [][]*Node, mayRestart bool) {
	shares := make([][]*expected, len(sides))
	for _, x := range t.records {
		i := t.r.IntN(len(sides))
		shares[i] = append(shares[i], x)
	}

	purging := 0
	for i, side := range sides {
		purged := false
		for range 1 + t.r.IntN(2) {
			shares[i] = t.churn(side, shares[i])
			if t.r.IntN(4) > 0 || t.World.FaultCounts[FaultAbsentPurge] == 0 {
				if t.r.IntN(8) == 0 {
					t.changeViews(side[0], membership.HistoryLen)
				}
				purged = t.purgeOn(side) || purged
			}
			if mayRestart && t.r.IntN(4) == 0 {
				n := side[t.r.IntN(len(side))]
				t.stop(n, true)
				t.startApart([]*Node{n})
			}
		}
		if purged {
			purging++
		}
	}
	if purging > 1 {
		t.World.countFault(FaultBothPurge)
	}
}

// reunite starts all nodes and heals the network. It slows the merge down, reads all records during it, and interrupts it
// the given number of times.
func (t *timeline) reunite(interruptions int, mayRestart bool) {
	t.World.Net.HealAll()
	for _, n := range t.World.Nodes {
		n.Start()
	}
	if interruptions == 0 {
		return
	}

	t.setMigrationRate(5000)
	for range interruptions {
		_ = t.Await("one view", 20*time.Second, t.World.AllServeOneView)
		t.run(time.Duration(t.r.IntN(300)) * time.Millisecond)
		if t.r.IntN(2) == 0 {
			t.audit(t.records)
		}

		if n := t.World.Nodes[t.r.IntN(len(t.World.Nodes))]; mayRestart && t.r.IntN(2) == 0 {
			t.restart(0, n)
		} else {
			t.changeViews(n, 1)
		}
	}
	t.setMigrationRate(0)
}

func (t *timeline) setMigrationRate(bytesPerSec float64) {
	t.eachNamespace(func(s *namespace) {
		s.SetMigrationRate(bytesPerSec)
		s.p.WakeMigration(s.Namespace)
		s.p.n.scheduleTick()
	})
}

func (t *timeline) setFillDelay(d time.Duration) {
	t.cfg.FillDelay = d
	for n := range t.World.liveNodes() {
		n.proc.core.SetFillDelay(d)
	}
}

func (t *timeline) stopAll(nodes []*Node, crash bool) {
	for _, n := range nodes {
		t.stop(n, crash)
	}
	t.run(2 * time.Second)
}

// startApart starts nodes, and waits until they have given up on the nodes that they cannot reach.
func (t *timeline) startApart(nodes []*Node) {
	for _, n := range nodes {
		n.Start()
	}
	t.run(13 * time.Second)
}

// cutOff cuts all links between the nodes and the others.
func (t *timeline) cutOff(nodes []*Node) {
	t.World.countFault(FaultNetworkPartition)
	for _, n := range nodes {
		for _, o := range t.World.Nodes {
			if !slices.Contains(nodes, o) {
				t.World.Net.Cut(n.ID, o.ID)
				t.World.Net.Cut(o.ID, n.ID)
			}
		}
	}
	t.run(3 * time.Second)
}

// churn adds records through one side, and deletes or overwrites most of the given ones. It skips the partitions that the
// side does not serve, and returns the given and the new records.
func (t *timeline) churn(side []*Node, records []*expected) []*expected {
	all := t.usedPartitions
	defer func() { t.usedPartitions, t.side = all, nil }()
	t.side = side
	t.usedPartitions = slices.DeleteFunc(slices.Clone(all), func(pid int) bool {
		_, served := side[0].proc.namespaces[durableNamespace].Routes.Master(pid)
		return !served
	})
	if len(t.usedPartitions) == 0 {
		return records
	}

	records = slices.Concat(records, t.insert(durableNamespace, 15, 0))
	var list []request
	for _, x := range records {
		kind := []wire.Kind{wire.KindDelete, wire.KindDelete, wire.KindPut, 0}[t.r.IntN(4)]
		if kind != 0 && slices.Contains(t.usedPartitions, x.digest.Partition()) {
			list = append(list, t.change(x, kind, 0))
		}
	}
	t.send(list)
	return records
}

// purgeOn requests an urgent purge on one side, and reports whether it took place.
// The first view may only end the fill delay.
func (t *timeline) purgeOn(side []*Node) bool {
	core := side[0].proc.core
	before := core.TombstonePurgeView()
	for try := 0; try < 3 && core.TombstonePurgeView() <= before; try++ {
		t.run(time.Second)
		if core.WhyTombstonesStay() != "" {
			continue
		}
		core.PurgeTombstones(1)
		t.run(2 * time.Second)
		if core.TombstonePurgeView() <= before {
			t.run(8 * time.Second) // the interval between two requests
		}
	}
	if core.TombstonePurgeView() <= before {
		return false
	}

	t.World.countFault(FaultAbsentPurge)
	t.run(time.Second)
	for _, n := range side {
		n.proc.reap()
	}
	if t.cfg.Namespaces[durableNamespace].Devices > 0 {
		t.raid()
	}
	for _, n := range side {
		// An obsolete entry only hides an older version on the device.
		if st := n.proc.namespaces[durableNamespace].store.Stats(); st.Tombstones > st.Obsolete {
			t.World.fail("node%d has %d tombstones after a purge", n.ID, st.Tombstones-st.Obsolete)
		}
	}
	return true
}

// churnAndPurge is churn followed by a purge that must succeed.
func (t *timeline) churnAndPurge(side []*Node, records []*expected) {
	t.churn(side, records)
	if !t.purgeOn(side) {
		t.World.fail("node%d keeps its tombstones: %s", side[0].ID, side[0].proc.core.WhyTombstonesStay())
	}
}

// expectNoPurge fails unless the side keeps its tombstones for the given reason.
func (t *timeline) expectNoPurge(side []*Node, reason string) {
	if purged, why := t.purgeOn(side), side[0].proc.core.WhyTombstonesStay(); purged || !strings.Contains(why, reason) {
		t.World.fail("purged: %v, with the reason %q; want no purge because of %q", purged, why, reason)
	}
}

// nodeLosses lists ways in which a cluster loses nodes, and then purges its tombstones.
var nodeLosses = map[string]struct {
	nodes int
	run   func(l *timeline, n []*Node)
}{
	"one of two crashes": {2, func(l *timeline, n []*Node) {
		l.stopAll(n[1:], true)
		l.churnAndPurge(n[:1], l.records)
	}},
	"the other of two stops": {2, func(l *timeline, n []*Node) {
		l.stopAll(n[:1], false)
		l.churnAndPurge(n[1:], l.records)
	}},
	"a quiesced node stops": {3, func(l *timeline, n []*Node) {
		n[2].Quiesce()
		l.run(time.Second)
		l.settle()
		l.stopAll(n[2:], false)
		l.churnAndPurge(n[:2], l.records)
	}},
	"two die in turn": {3, func(l *timeline, n []*Node) {
		l.stopAll(n[2:], true)
		l.churnAndPurge(n[:2], l.records[:50])
		l.stopAll(n[1:2], true)
		l.churnAndPurge(n[:1], l.records[50:])
	}},
	"two die in turn, and find each other first": {3, func(l *timeline, n []*Node) {
		l.stopAll(n[2:], true)
		l.churnAndPurge(n[:2], l.records[:30])
		l.stopAll(n[1:2], true)
		l.churnAndPurge(n[:1], l.records[30:60])
		l.cutOff(n[1:])
		l.startApart(n[1:])
		l.churn(n[1:], l.records[60:100])
	}},
	"during the fill delay": {3, func(l *timeline, n []*Node) {
		l.setFillDelay(time.Hour)
		l.stopAll(n[2:], true)
		l.churnAndPurge(n[:2], l.records)
	}},
	"the survivors restart": {3, func(l *timeline, n []*Node) {
		l.stopAll(n[2:], true)
		l.churnAndPurge(n[:2], l.records[:50])
		l.stopAll(n[:2], true)
		l.startApart(n[:2])
		l.churnAndPurge(n[:2], l.records[50:])
	}},
	"it returns alone first": {3, func(l *timeline, n []*Node) {
		l.stopAll(n[2:], true)
		l.churnAndPurge(n[:2], l.records[:50])
		l.cutOff(n[2:])
		l.startApart(n[2:])
		l.changeViews(n[2], 5) // its views are the newest
		l.churn(n[2:], l.records[50:100])
	}},
	"it returns wiped, and is revived alone": {2, func(l *timeline, n []*Node) {
		l.changeViews(n[0], 5)
		l.stopAll(n[1:], true)
		l.churnAndPurge(n[:1], l.records)
		l.wipeNode(n[1])
		l.cutOff(n[1:])
		l.startApart(n[1:])
		l.Revive(n[1])
		l.run(2 * time.Second)
		l.churn(n[1:], nil)
		l.reunite(2, false)
	}},
}

func TestTombstonesArePurgedWithoutALostNode(t *testing.T) {
	for name, c := range nodeLosses {
		t.Run(name, func(t *testing.T) {
			onAPTimeline(t, c.nodes, func(l *timeline, n []*Node) {
				c.run(l, n)
				l.reunite(0, false)
			})
		})
	}
}

func TestTheWritesAndDeletesOfACutOffNodeSurvivePurges(t *testing.T) {
	for name, run := range map[string]func(l *timeline, a, b []*Node){
		"on the other side": func(l *timeline, a, b []*Node) {
			l.churnAndPurge(a, l.records[:50])
			l.churn(b, l.records[50:100])
		},
		"on its side": func(l *timeline, a, b []*Node) {
			l.churn(a, l.records[:50])
			l.churnAndPurge(b, l.records[50:100])
		},
		"on both sides": func(l *timeline, a, b []*Node) {
			l.churnAndPurge(a, l.records[:50])
			l.churnAndPurge(b, l.records[50:100])
		},
		"that no lineage connects": func(l *timeline, a, b []*Node) {
			l.changeViews(a[0], membership.HistoryLen)
			l.changeViews(b[0], membership.HistoryLen+5)
			l.churnAndPurge(a, l.records[:50])
			l.churnAndPurge(b, l.records[50:100])
		},
		"that many views follow": func(l *timeline, a, b []*Node) {
			l.churnAndPurge(a, l.records[:50])
			l.churnAndPurge(b, l.records[50:100])
			l.changeViews(a[0], lineage.MaxViews+5)
			l.changeViews(b[0], lineage.MaxViews)
		},
		"that leave it empty": func(l *timeline, a, b []*Node) {
			l.through = b[0]
			l.delete(l.records)
			l.through = nil
			if !l.purgeOn(b) {
				l.World.fail("proves nothing: no purge")
			}
			l.churn(a, nil)
		},
	} {
		for _, interruptions := range []int{0, 2} {
			t.Run(name, func(t *testing.T) {
				onAPTimeline(t, 2, func(l *timeline, n []*Node) {
					l.cutOff(n[:1])
					run(l, n[1:], n[:1])
					l.reunite(interruptions, true)
				})
			})
		}
	}
}

// The replicas that took part in a purge are gone when the sides meet. Their copies must stand in for them.
func TestPurgedDeletesSurviveAMigration(t *testing.T) {
	for _, views := range []int{0, lineage.MaxViews} {
		for _, loneSideServedLonger := range []bool{false, true} {
			onAPTimeline(t, 4, func(l *timeline, n []*Node) {
				for _, joinsLater := range n[2:] {
					joinsLater.Quiesce()
				}
				l.run(time.Second)
				l.settle()

				l.cutOff(n[:1])
				l.churnAndPurge(n[1:], l.records[:50])
				l.churnAndPurge(n[:1], l.records[50:100])
				l.changeViews(n[1], views)

				// All replicas of the larger side move to nodes that had none.
				for _, x := range n[1:] {
					if _, err := x.proc.core.Quiesce(x == n[1]); err != nil {
						t.Fatal(err)
					}
				}
				l.run(time.Second)
				l.settleSide(n[1:])

				if loneSideServedLonger {
					l.stopAll(n[1:], false)
					l.idle(time.Hour)
					l.startApart(n[1:])
				}
				l.reunite(0, false)
			})
		}
	}
}

// settleSide waits until the nodes of one side have no migrations left.
func (t *timeline) settleSide(side []*Node) {
	_ = t.Await("the end of the migrations", time.Minute, func() bool {
		return !slices.ContainsFunc(side, func(n *Node) bool { return n.proc.core.WhyMigrating() != "" })
	})
}

func TestPurgedDeletesSurviveThreeSides(t *testing.T) {
	// In 81 and 117, a replica that has deleted a record responds before one that has it. In 124, the only member of a
	// purge restarts during the last merge.
	for _, seed := range []uint64{0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 81, 117, 124} {
		if err := runThreeSides(seed); err != nil {
			t.Errorf("seed %d: %v", seed, err)
		}
	}
}

// runThreeSides cuts off node 1. The other two then share records that it has never had, and part too. The three sides
// delete and purge, and meet all at once or one at a time. Each 12 consecutive seeds cover all orders.
func runThreeSides(seed uint64) error {
	l := startTimeline(Config{Nodes: 3, Seed: seed}, []NamespaceConfig{{RF: 3, Available: true, DeviceConfig: timelineDevices}})
	defer l.Close()
	n := l.World.Nodes
	old := l.insert(durableNamespace, 90, 0)
	l.settle()

	l.cutOff(n[:1])
	shared := slices.Concat(l.churn(n[1:], nil), l.churn(n[1:], nil))
	l.cutOff(n[2:])
	for i, records := range [][]*expected{old[:30], slices.Concat(old[30:60], shared[:15]), slices.Concat(old[60:], shared[15:])} {
		l.churn(n[i:i+1], records)
		if l.r.IntN(5) > 0 {
			l.purgeOn(n[i : i+1])
		}
		if l.r.IntN(6) == 0 {
			l.changeViews(n[i], lineage.MaxViews)
		}
	}

	// The replicas of the node that has served longest serve after the merge.
	longest, last := int(seed%3), int(seed/3%4)
	others := slices.Delete(slices.Clone(n), longest, longest+1)
	l.stopAll(others, false)
	l.idle(10 * time.Minute)
	l.startApart(others)

	if last < len(n) {
		l.World.Net.HealAll()
		l.cutOff(n[last : last+1])
		l.run(10 * time.Second)
	}

	// Requests merge the records that the migration has not reached, and the replicas respond in any order.
	if l.r.IntN(2) == 0 {
		l.World.Net.cfg.Jitter = 2 * time.Millisecond
		l.setMigrationRate(1)
		l.World.Net.HealAll()
		_ = l.Await("one view", 20*time.Second, l.World.AllServeOneView)
		l.audit(l.records)
		l.setMigrationRate(0)
	}
	l.reunite(l.r.IntN(3), true)
	l.settleAndAudit()
	return l.World.Err
}

// With commit: master, a node acknowledges writes in the last common view that never reach the other side. It gives them a
// new version in a view of its own. If it was paused instead, they are set aside.
func TestUnreplicatedWritesOfACutOffNodeSurviveAPurge(t *testing.T) {
	for _, paused := range []bool{false, true} {
		l := startTimeline(Config{Nodes: 2, Seed: 1}, []NamespaceConfig{{RF: 2, Available: true, CommitMaster: true}})
		defer l.Close()
		n := l.World.Nodes
		old := l.insert(durableNamespace, 50, 0)
		l.settle()

		all, view := l.usedPartitions, n[0].View()
		l.usedPartitions = slices.DeleteFunc(slices.Clone(all), func(pid int) bool { return !n[0].proc.namespaces[0].Routes.Serves(pid) })
		l.isolate(n[0])
		l.through = n[0]
		written := l.insert(durableNamespace, 10, 0)
		l.through, l.usedPartitions = nil, all
		if n[0].View() != view {
			t.Fatal("proves nothing: the writes were not acknowledged in the common view")
		}

		if paused {
			n[0].Pause()
			l.run(70 * time.Second) // the node gives up replicating the writes
		}
		l.run(3 * time.Second)
		l.churnAndPurge(n[1:], old)
		l.reunite(0, false)

		if paused {
			n[0].Resume()
			l.startAll()
			l.expectSetAside(written)
			l.audit(old)
		} else {
			l.settleAndAudit()
		}
		if l.World.Err != nil {
			t.Fatal(l.World.Err)
		}
	}
}

// The crashed node lacks records that it has never deleted.
func TestANodeThatHasLostWritesPurgesNothingAlone(t *testing.T) {
	for _, revives := range []bool{false, true} {
		devices := timelineDevices
		devices.CommitToDevice = false
		l := startTimeline(Config{Nodes: 2, Seed: 1}, []NamespaceConfig{{RF: 2, Available: true, DeviceConfig: devices}})
		defer l.Close()
		n := l.World.Nodes
		old := l.insert(durableNamespace, 50, 0)
		l.settle()
		l.run(2 * time.Second)

		flushed := l.mediaOf(n[0].ID, durableNamespace).afterCrash(nil)
		unflushed := l.insert(durableNamespace, 30, 0)
		l.stopAll(n[:1], true)
		l.unplug(n[0])
		l.setMedia(n[0].ID, durableNamespace, flushed)
		l.cutOff(n[:1])
		for range 2 { // the node remembers the crash
			n[0].Crash(false)
			l.startApart(n[:1])
		}
		if _, lost := l.split(n[0], unflushed); len(lost) == 0 {
			t.Fatal("proves nothing: no write was lost")
		}

		l.churnAndPurge(n[1:], old[25:])
		old = l.churn(n[:1], old[:25])
		l.purgeOn(n[:1])
		if revives {
			l.expectNoPurge(n[:1], "[node2]")
			l.Revive(n[0])
			l.churnAndPurge(n[:1], old)
		} else {
			l.reunite(0, false)
			l.settleAndAudit()
		}
		if l.World.Err != nil {
			t.Fatal(l.World.Err)
		}
	}
}

// The others have merged some of the node's writes. They cannot tell later which of those they have deleted.
func TestAPurgeWaitsForANodeThatLeftDuringItsMerge(t *testing.T) {
	onAPTimeline(t, 3, func(l *timeline, n []*Node) {
		l.cutOff(n[2:])
		l.changeViews(n[0], 3)
		written := slices.Concat(l.churn(n[2:], nil), l.churn(n[2:], nil), l.churn(n[2:], nil))

		l.setMigrationRate(1)
		l.World.Net.HealAll()
		_ = l.Await("one view", 10*time.Second, l.World.AllServeOneView)
		l.audit(written[:15])
		l.stopAll(n[2:], true)
		l.setMigrationRate(0)
		l.settle()

		l.delete(written[:15])
		l.purgeOn(n[:2])
		l.reunite(0, false)
	})
}

// The larger side has served longest, so the members adopt its account of the absent nodes. That does not show
// whether the merged replicas have all of that side's writes.
func TestAPurgeWaitsForTheRestOfASide(t *testing.T) {
	onAPTimeline(t, 5, func(l *timeline, n []*Node) {
		l.cutOff(n[:1])
		l.churn(n[1:], nil)
		l.cutOff(n[4:])
		l.World.Net.HealAll()
		l.cutOff(n[4:])
		l.expectNoPurge(n[:4], "[node5]")
		l.reunite(0, false)
	})
}

// The revived partitions lack records that were never deleted.
func TestAPurgeAfterAReviveErasesNothing(t *testing.T) {
	onAPTimeline(t, 3, func(l *timeline, n []*Node) {
		held, missing := l.reviveWithout()
		l.churnAndPurge(n[:1], held)
		l.cutOff(n[1:])
		l.startApart(n[1:])
		l.World.Net.HealAll()
		l.startAll()
		for _, x := range missing {
			if held, _ := l.split(n[1], []*expected{x}); len(held) == 0 {
				l.World.fail("%v was erased", x)
			}
		}
		l.resolve(partition.Merge)
	})
}

// The returning node's replicas are dropped in one view, and refilled in the next.
func TestTheLastCopyIsNotSafeToStopBeforeARefill(t *testing.T) {
	for name, leave := range map[string]func(l *timeline, n []*Node){
		"after a crash":             func(l *timeline, n []*Node) { l.stopAll(n, true) },
		"after a network partition": (*timeline).cutOff,
	} {
		t.Run(name, func(t *testing.T) {
			onAPTimeline(t, 2, func(l *timeline, n []*Node) {
				leave(l, n[1:])
				l.churnAndPurge(n[:1], l.records)
				l.reunite(0, false)
				_ = l.Await("node1 is safe to stop", time.Minute, func() bool { return n[0].proc.core.Copies().SafeToStop })

				live := slices.DeleteFunc(slices.Clone(l.records), func(x *expected) bool { return x.value == 0 })
				if _, missing := l.split(n[1], live); len(missing) > 0 {
					l.World.fail("node1 is safe to stop while node2 lacks %d records", len(missing))
				}
			})
		})
	}
}

func TestTheLogNamesAPurgeAsTheCauseOfARefill(t *testing.T) {
	for cause, outlast := range map[string]func(l *timeline, n []*Node){
		"purged tombstones": func(l *timeline, n []*Node) { l.churnAndPurge(n, l.records) },
		"absent for longer": func(l *timeline, _ []*Node) { l.deleteAndWait(l.records, partition.MaxAbsence+time.Hour) },
	} {
		var drops []string
		l := newAPTimeline(2, 1, func(line string) {
			if strings.Contains(line, "replicas dropped") {
				drops = append(drops, line)
			}
		})
		defer l.Close()
		l.insert(durableNamespace, 50, 0)
		l.settle()

		l.stopAll(l.World.Nodes[1:], true)
		outlast(l, l.World.Nodes[:1])
		l.reunite(0, false)
		l.settleAndAudit()
		if l.World.Err != nil || len(drops) != 1 || !strings.Contains(drops[0], cause) {
			t.Errorf("the log has %q, want one line with %q; error: %v", drops, cause, l.World.Err)
		}
	}
}
