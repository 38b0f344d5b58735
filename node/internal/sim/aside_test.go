package sim

import (
	"slices"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/node/internal/protocol/membership"
	"headroom/node/partition"
	"headroom/node/wire"
)

// majorityLead is how long two nodes must run to have served longer than an isolated one. That node
// keeps its lease through the pauses of timeline.idle, so each of them adds to its service.
const majorityLead = 20 * time.Second

// setAsideRecords counts the records that the running nodes have set aside.
func (t *timeline) setAsideRecords() (count int64) {
	t.eachNamespace(func(s *namespace) { count += s.SetAsideRecords() })
	return count
}

func (t *timeline) expectNothingSetAside() {
	if count := t.setAsideRecords(); count > 0 {
		t.World.fail("%d records are set aside, want none", count)
	}
}

// resolve is an operator's decision on all nodes.
func (t *timeline) resolve(d partition.Disposal) {
	for n := range t.World.liveNodes() {
		if _, err := n.proc.core.ResolveSetAside(namespaceName(durableNamespace), d); err != nil {
			t.World.fail("resolve on node%d: %v", n.ID, err)
		}
		n.runControlTurn()
		n.scheduleTick()
	}
	t.run(time.Second)
}

// split divides records by whether a node holds them.
func (t *timeline) split(n *Node, records []*expected) (held, missing []*expected) {
	for _, x := range records {
		if _, ok := n.proc.namespaces[durableNamespace].store.Meta(&x.digest); ok {
			held = append(held, x)
		} else {
			missing = append(missing, x)
		}
	}
	return held, missing
}

// reviveWithout stops all nodes but the first, and makes that one serve all partitions. It returns
// the records that the first node has, and the others.
func (t *timeline) reviveWithout() (held, missing []*expected) {
	n := t.World.Nodes
	held, missing = t.split(n[0], t.records)
	for _, o := range n[1:] {
		t.stop(o, true)
	}
	t.run(2 * time.Second)
	if !t.cfg.AutoRevive {
		t.Revive(n[0])
	}
	t.settle()
	if len(held) == 0 || len(missing) == 0 {
		t.World.fail("proves nothing: node1 has %d records and lacks %d", len(held), len(missing))
	}
	return held, missing
}

func (t *timeline) startAll() {
	for _, n := range t.World.Nodes {
		n.Start()
	}
	t.settle()
	t.settle() // old replicas take a second view
}

// expectSetAside fails unless the records are on some node, but are not served.
func (t *timeline) expectSetAside(records []*expected) {
	var hidden []*expected
	for _, x := range records {
		if !slices.ContainsFunc(t.World.Nodes, func(n *Node) bool { held, _ := t.split(n, []*expected{x}); return len(held) > 0 }) {
			t.World.fail("%v was erased", x)
		}
		hidden = append(hidden, &expected{nsIndex: x.nsIndex, digest: x.digest})
	}
	t.audit(hidden)
	if t.setAsideRecords() < int64(len(records)) {
		t.World.fail("%d records are set aside, want at least %d", t.setAsideRecords(), len(records))
	}
}

func TestTheOnlyCopyIsSetAsideAfterARevive(t *testing.T) {
	testmark.Slow(t)
	for name, c := range map[string]struct {
		fresh    bool
		views    int
		decision partition.Disposal
	}{
		"and merged":                {decision: partition.Merge},
		"and dropped":               {decision: partition.Drop},
		"by missing-copies: fresh":  {fresh: true, decision: partition.Merge},
		"that no lineage remembers": {views: membership.HistoryLen, decision: partition.Merge},
	} {
		t.Run(name, func(t *testing.T) {
			onAPTimeline(t, 3, func(l *timeline, n []*Node) {
				l.cfg.AutoRevive = c.fresh
				if c.fresh {
					l.restart(0, n...)
					l.settle()
				}
				held, missing := l.reviveWithout()
				l.deleteAndWait(held, 26*time.Hour)
				l.changeViews(n[0], c.views)
				l.expectTombstonesGone()
				l.restart(0, n[0])
				l.settle()
				l.startAll()
				l.expectSetAside(missing)
				if safe, _ := n[0].proc.core.SafeToStop(); safe {
					l.World.fail("safe-to-stop allows node1 to stop, although it has the only serving replicas")
				}
				l.insert(durableNamespace, 30, 0)
				l.idle(2 * day)
				l.restart(0, n...)
				l.startAll()
				l.expectSetAside(missing)
				l.resolve(c.decision)
				for _, x := range missing {
					if c.decision == partition.Drop {
						x.value = 0
					}
				}
			})
		})
	}
}

func TestOldReplicasThatMissedNoDeleteAreMerged(t *testing.T) {
	onAPTimeline(t, 3, func(l *timeline, n []*Node) {
		l.reviveWithout()
		l.insert(durableNamespace, 30, 0)
		l.idle(26 * time.Hour)
		n[1].Start()
		l.settle()
		l.startAll()
	})
}

func TestTheWritesOfTheLosingSideAreSetAside(t *testing.T) {
	onAPTimeline(t, 3, func(l *timeline, n []*Node) {
		held, _ := l.split(n[2], l.records)
		l.isolate(n[2])
		l.run(majorityLead)
		// Only node3 accepts these writes. Its other partitions have no writes, and are refilled.
		l.through = n[2]
		pids := l.usedPartitions
		l.usedPartitions = []int{held[0].digest.Partition()}
		written := l.insert(durableNamespace, 10, 0)
		l.through, l.usedPartitions = n[0], pids
		others := slices.DeleteFunc(held, func(x *expected) bool { return x.digest.Partition() == written[0].digest.Partition() })
		l.deleteAndWait(others, 26*time.Hour)
		l.expectTombstonesGone()
		l.World.Net.HealAll()
		l.through = nil
		l.startAll()
		l.expectSetAside(written)
		got := n[0].proc.namespaces[durableNamespace].CommittedPlan().Plan.SetAside
		if slices.Max(append(got.Replicas, 0)) != 1 || got.UnderReplicated > 0 {
			l.World.fail("set aside: %+v; want one replica, for which another node stands in", got)
		}
		l.resolve(partition.Merge)
	})
}

// The node returns from a network partition, and crashes before its writes are merged. By its next
// return, the cluster's lineages have forgotten those views.
func TestAShortReturnDoesNotCountAsAMerge(t *testing.T) {
	onAPTimeline(t, 3, func(l *timeline, n []*Node) {
		held, _ := l.split(n[2], l.records)
		l.isolate(n[2])
		l.run(majorityLead)
		l.changeViews(n[0], 3) // the side with the newer view merges the other
		l.through = n[2]
		pids := l.usedPartitions
		l.usedPartitions = []int{held[0].digest.Partition()}
		written := l.insert(durableNamespace, 200, 0)
		l.through, l.usedPartitions = n[0], pids

		l.eachNamespace(func(s *namespace) { s.SetMigrationRate(1) })
		l.World.Net.HealAll()
		_ = l.Await("the node is a member", 10*time.Second, l.World.AllServeOneView)
		l.run(1500 * time.Millisecond)
		l.changeViews(n[0], 1)
		l.stop(n[2], true)
		l.eachNamespace(func(s *namespace) { s.SetMigrationRate(0) })
		l.settle()
		_, unmerged := l.split(n[0], written)
		if len(unmerged) == 0 {
			t.Fatal("proves nothing: all writes were merged")
		}

		l.deleteAndWait(l.insert(durableNamespace, 10, 0), 26*time.Hour)
		l.changeViews(n[0], membership.HistoryLen)
		l.startAll()
		l.expectSetAside(unmerged)
		l.resolve(partition.Merge)
	})
}

// Release 0.4 stores no provenance.
func TestAReviveBeforeTheUpgradeErasesNothing(t *testing.T) {
	onAPTimeline(t, 3, func(l *timeline, n []*Node) {
		held, missing := l.reviveWithout()
		l.deleteAndWait(held, 26*time.Hour)
		l.stop(n[0], true)
		for _, x := range n {
			l.unplug(x)
			if err := l.mediaOf(x.ID, durableNamespace).dir.Remove(namespaceName(durableNamespace) + ".provenance"); err != nil {
				t.Fatal(err)
			}
		}
		n[0].Start()
		l.settle()
		l.startAll()
		l.expectSetAside(missing)
		l.resolve(partition.Merge)
	})
}

// eraseTombstones overwrites the blocks with removed tombstones, which a restart would find again.
func (t *timeline) eraseTombstones() {
	var rewrites []request
	for _, x := range t.records {
		if x.value != 0 {
			rewrites = append(rewrites, t.change(x, wire.KindPut, 0))
		}
	}
	t.send(rewrites)
	for range 2 {
		t.raid()
		t.idle(0)
	}
	t.raid()
}

func TestACrashAtTheEndOfALongPartitionRestoresNoDeletedRecord(t *testing.T) {
	// healAndCrash crashes nodes that have committed the common view, but have not stored their replica states.
	healAndCrash := func(l *timeline, nodes ...*Node) {
		l.run(12 * time.Second) // all files are up to date
		for _, n := range nodes {
			n.DelaySyncs(time.Hour)
		}
		l.World.Net.HealAll()
		_ = l.Await("one view", 10*time.Second, l.World.AllServeOneView)
		l.run(300 * time.Millisecond)
		for _, n := range nodes {
			n.Crash(false)
			l.setMedia(n.ID, durableNamespace, l.mediaOf(n.ID, durableNamespace).afterCrash(nil))
			n.proc.namespaces[durableNamespace].volume.closed = true
			n.DelaySyncs(0)
		}
	}
	for name, crash := range map[string]func(l *timeline, n []*Node){
		"of the isolated node": func(l *timeline, n []*Node) { healAndCrash(l, n[0]) },
		"of all nodes": func(l *timeline, n []*Node) {
			l.changeViews(n[0], 3) // the isolated node gets the newer view
			l.eraseTombstones()
			healAndCrash(l, n...)
		},
		"before the commit arrives": func(l *timeline, n []*Node) {
			l.changeViews(n[1], membership.HistoryLen)
			l.World.onCrashPoint = func(x *Node, _ bool) {
				if len(x.Disk.View.Members) == len(n) {
					n[0].Crash(false)
				}
			}
			l.World.Net.HealAll()
			_ = l.Await("the principal commits", 10*time.Second, func() bool { return !n[0].Up })
			l.World.onCrashPoint = nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			onAPTimeline(t, 3, func(l *timeline, n []*Node) {
				l.cfg.Namespaces[durableNamespace].CommitToDevice = false // a commit does not wait for the replica states
				l.restart(0, n...)
				l.settle()
				l.isolate(n[0])
				l.through = n[1]
				l.run(majorityLead)
				l.deleteAndWait(l.records, 26*time.Hour)
				l.expectTombstonesGone()
				crash(l, n)
				l.run(time.Second)
				l.startAll()
			})
		})
	}
}

func TestReplicasThatTheClusterContainsAreRefilledWithoutAnOperator(t *testing.T) {
	testmark.Slow(t)
	for name, leave := range map[string]func(l *timeline, n *Node){
		"after a crash":         func(l *timeline, n *Node) { l.stop(n, true) },
		"after a graceful stop": func(l *timeline, n *Node) { l.stop(n, false) },
		"after an isolation":    func(l *timeline, n *Node) { l.isolate(n) },
	} {
		t.Run(name, func(t *testing.T) {
			onAPTimeline(t, 3, func(l *timeline, n []*Node) {
				leave(l, n[2])
				l.through = n[0]
				l.run(majorityLead)
				l.deleteAndWait(l.records, 26*time.Hour)
				l.changeViews(n[0], membership.HistoryLen)
				l.expectTombstonesGone()
				l.World.Net.HealAll()
				l.startAll()
				if l.dropped() == 0 {
					l.World.fail("proves nothing: no replica was dropped")
				}
			})
		})
	}
}
