package sim

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"headroom/node/internal/protocol/wallclock"
	"headroom/node/lineage"
	"headroom/node/record"
	"headroom/node/wire"
)

// The tests in this file regroup the sides of a network partition around purges of tombstones. A member purges when it
// knows that all members have stored the view, so a partition at that moment leaves the others unaware of the purge.

// newBufferedTimeline starts a cluster whose nodes store their views in the background.
func newBufferedTimeline(cfg Config, rf int) *timeline {
	devices := timelineDevices
	devices.CommitToDevice = false
	return startTimeline(cfg, []NamespaceConfig{{RF: rf, Available: true, DeviceConfig: devices}})
}

// purgeUnnoticed lets only the node n of a side finish a purge, and cuts n off. It reports whether that has happened.
func (t *timeline) purgeUnnoticed(n *Node) bool {
	before := n.proc.core.TombstonePurgeView()
	t.run(time.Second) // all writes are flushed
	n.DelaySyncs(4 * time.Second)
	n.proc.core.PurgeTombstones(1)
	t.run(400 * time.Millisecond)

	t.isolate(n)
	n.DelaySyncs(0)
	t.run(20 * time.Millisecond)

	// After a pause, the node checks for a finished purge before it misses the others.
	n.Pause()
	t.run(wallclock.CheckEvery)
	n.Resume()
	t.run(200 * time.Millisecond)
	n.proc.reap()
	t.raid()

	purged := n.proc.core.TombstonePurgeView()
	return purged > before && !slices.ContainsFunc(t.World.Nodes, func(o *Node) bool {
		return o != n && o.proc.core.TombstonePurgeView() == purged
	})
}

// regroup cuts the links between the sides, and heals all others.
func (t *timeline) regroup(sides ...[]*Node) {
	t.World.Net.HealAll()
	for i, side := range sides {
		for _, n := range side {
			for _, o := range slices.Concat(sides[:i]...) {
				t.World.Net.Cut(n.ID, o.ID)
				t.World.Net.Cut(o.ID, n.ID)
			}
		}
	}
	t.run(3 * time.Second)
}

// currentOn returns those of the records whose last write a side knows. A change through that side causes no conflict.
func (t *timeline) currentOn(side []*Node, records []*expected) (current []*expected) {
	var list []request
	for _, x := range records {
		if _, served := side[0].proc.namespaces[durableNamespace].Routes.Master(x.digest.Partition()); !served || x.unknown {
			continue
		}
		list = append(list, request{expected: x, kind: wire.KindGet, done: func(r *wire.Reply) {
			var got observation
			got.addBins(record.Bins(r.Bins))
			if r.Status == wire.StatusOK && got.putID == x.value {
				current = append(current, x)
			}
		}})
	}

	t.side = side
	t.send(list)
	t.side = nil
	return current
}

// splitAroundPurge starts three nodes, of which only node 1 finishes a purge, while node 3 is cut off.
func splitAroundPurge(t *testing.T, rf int) (*timeline, []*Node) {
	l := newBufferedTimeline(Config{Nodes: 3, Seed: 1}, rf)
	t.Cleanup(l.Close)
	n := l.World.Nodes
	old := l.insert(durableNamespace, 100, 0)
	l.settle()

	l.regroup(n[:2], n[2:])
	l.churn(n[:2], old[:30])
	l.churn(n[2:], old[30:60])
	if !l.purgeUnnoticed(n[0]) {
		t.Fatalf("proves nothing: node1 has not purged alone; error: %v", l.World.Err)
	}
	return l, n
}

// mergeUnaware lets node 2, which is unaware of the purge, merge with node 3. Both sides write and delete.
func mergeUnaware(l *timeline, n []*Node) {
	l.regroup(n[:1], n[1:2], n[2:])
	l.churn(n[:1], l.currentOn(n[:1], l.records[60:100]))
	l.regroup(n[:1], n[1:])
	l.changeViews(n[1], 3) // the replicas of these two are the newest, and serve after the merge
	l.churn(n[1:], nil)
}

func TestAPurgeThatOnlyOneMemberFinishesSetsNothingAside(t *testing.T) {
	for name, meanwhile := range map[string]func(l *timeline, n []*Node){
		"the purger serves alone": mergeUnaware,
		"the purger is paused": func(l *timeline, n []*Node) {
			n[0].Pause()
			l.regroup(n[:1], n[1:2], n[2:])
			l.changeViews(n[2], 5) // the replicas of node 3 are the newest, and merge those of node 2
			l.regroup(n[:1], n[1:])
			l.World.Net.HealAll()
			n[0].Resume()
		},
		"it meets a node that was not in the view": func(l *timeline, n []*Node) {
			mergeUnaware(l, n)
			l.regroup(n[1:2], []*Node{n[0], n[2]})
		},
		"the others forget the view": func(l *timeline, n []*Node) {
			mergeUnaware(l, n)
			l.changeViews(n[1], lineage.MaxViews+5)
		},
	} {
		t.Run(name, func(t *testing.T) {
			l, n := splitAroundPurge(t, 3)
			meanwhile(l, n)
			l.reunite(0, false)
			l.settleAndAudit()
			if l.World.Err != nil {
				t.Error(l.World.Err)
			}
		})
	}
}

// Node 2 brings writes of node 3 to node 1. A purge by node 1 could not tell which writes of node 3 it has had.
func TestAPurgeWaitsForANodeWhoseWritesCameThroughAnother(t *testing.T) {
	l := newBufferedTimeline(Config{Nodes: 5, Seed: 1}, 5)
	defer l.Close()
	n := l.World.Nodes
	l.insert(durableNamespace, 30, 0)
	l.settle()

	// The side of node 1 is the larger, so the members adopt its account of node 3.
	larger := []*Node{n[0], n[3], n[4]}
	l.regroup(larger, n[1:3])
	written := slices.Concat(l.churn(n[1:3], nil), l.churn(n[1:3], nil))
	l.regroup(append(larger, n[1]), n[2:3])
	l.regroup(larger, n[1:2], n[2:3])

	l.side = larger
	l.delete(written)
	l.side = nil
	l.expectNoPurge(larger, "node3")

	l.reunite(0, false)
	l.settleAndAudit()
	if l.World.Err != nil {
		t.Fatal(l.World.Err)
	}
}

// Node 3 overwrites records, and the other side deletes them later. Only node 1 has removed the tombstones when they meet.
func TestReplicasAgreeIfOnlySomeHaveRemovedTheirTombstones(t *testing.T) {
	l := startTimeline(Config{Nodes: 3, Seed: 1}, []NamespaceConfig{{RF: 3, Available: true}})
	defer l.Close()
	n := l.World.Nodes
	records := l.insert(durableNamespace, 160, 0)[:40] // the others keep the replicas from becoming empty
	l.settle()

	l.regroup(n[:2], n[2:])
	l.changeViews(n[0], 2)
	for i, kind := range []wire.Kind{wire.KindPut, wire.KindDelete} {
		var list []request
		for _, x := range records {
			list = append(list, l.change(x, kind, 0))
		}
		l.through = n[2-2*i]
		l.send(list)
	}
	l.through = nil

	l.run(2 * time.Second) // the nodes notice that the last view has no migrations
	n[0].proc.core.PurgeTombstones(1)
	l.run(3 * time.Second)
	n[0].proc.reap()
	if _, removed := l.split(n[0], records); len(removed) == 0 {
		t.Fatal("proves nothing: node1 has removed no tombstone")
	}

	l.reunite(0, false)
	l.settleAndAudit()
	if l.World.Err != nil {
		t.Fatal(l.World.Err)
	}
}

// runShiftingSides regroups the nodes several times, and lets each side write, delete and purge. No deleted record may
// return, no write may be lost, and no operator may be needed.
func runShiftingSides(seed uint64, log func(string)) (*DataPlane, int, error) {
	r := rand.New(rand.NewPCG(seed, 0x5f7))
	t := newBufferedTimeline(Config{Nodes: 3 + r.IntN(3), Seed: seed, Log: log}, 2+r.IntN(2))
	t.insert(durableNamespace, 100, 0)
	t.settle()

	var down []*Node
	for step := 0; (step < 5 || t.World.now.Sub(0) < minRunTime) && t.World.Err == nil; step++ {
		sides := make([][]*Node, 2+r.IntN(2))
		for _, n := range t.World.Nodes {
			i := r.IntN(len(sides))
			sides[i] = append(sides[i], n)
		}
		sides = slices.DeleteFunc(sides, func(side []*Node) bool { return len(side) == 0 })
		t.World.countFault(FaultNetworkPartition)
		t.regroup(sides...)
		if len(down) > 0 {
			t.startApart(down)
			down = nil
		}

		for _, side := range sides {
			share := slices.DeleteFunc(slices.Clone(t.records), func(x *expected) bool { return x.value == 0 || r.IntN(6) > 0 })
			t.churn(side, t.currentOn(side, share))
		}
		for _, side := range sides {
			n := side[r.IntN(len(side))]
			switch r.IntN(6) {
			case 0, 1:
				t.purgeOn(side)
			case 2, 3:
				t.purgeUnnoticed(n)
			case 4: // the node misses the next purge without serving
				t.run(2 * time.Second)
				t.stopAll([]*Node{n}, true)
				down = append(down, n)
				if rest := slices.DeleteFunc(slices.Clone(side), func(o *Node) bool { return o == n }); len(rest) > 0 {
					t.purgeOn(rest)
				}
			}
		}
	}

	t.run(2 * time.Second)
	t.reunite(r.IntN(3), true)
	t.settleAndAudit()
	return t.DataPlane, t.World.totalFaults(), t.World.Err
}
