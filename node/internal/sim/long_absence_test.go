package sim

import (
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/node/internal/member/nodetime"
	"headroom/node/internal/member/statefile"
	"headroom/node/internal/protocol/membership"
	"headroom/node/internal/protocol/wallclock"
)

// deleteWhileAway stops nodes, and deletes most of 200 records without a TTL in their absence.
func (t *timeline) deleteWhileAway(away ...*Node) {
	records := t.insert(durableNamespace, 200, 0)
	t.settle()
	for _, n := range away {
		t.stop(n, true)
		t.settle()
	}
	t.delete(records[:160])
	t.insert(durableNamespace, 50, 0)
	t.run(12 * time.Second)
}

// expectTombstonesGone fails unless most tombstones are removed, so that records could come back.
func (t *timeline) expectTombstonesGone() {
	t.raid()
	for n := range t.World.liveNodes() {
		if left := n.proc.namespaces[durableNamespace].store.Stats().Tombstones; left > 40 {
			t.World.fail("proves nothing: node%d has %d tombstones", n.ID, left)
		}
	}
}

func TestDeletedRecordsStayDeletedAfterALongAbsence(t *testing.T) {
	testmark.Slow(t)
	for name, meanwhile := range map[string]func(l *timeline, others []*Node){
		"the others restart together": func(l *timeline, others []*Node) {
			l.idle(13 * time.Hour)
			l.restart(0, others...)
			l.settle()
			l.idle(13 * time.Hour)
		},
		"the others are down": func(l *timeline, others []*Node) {
			l.restart(26*time.Hour, others...)
			l.settle()
			l.idle(wallclock.ProbationPeriod)
		},
		"the history of views overflows": func(l *timeline, others []*Node) {
			l.idle(26 * time.Hour)
			for range membership.HistoryLen + 1 {
				others[0].Membership.WantView(others[0].Now())
				l.run(300 * time.Millisecond)
			}
			l.restart(0, others...)
			l.settle()
			l.idle(time.Minute)
		},
	} {
		t.Run(name, func(t *testing.T) {
			onTimeline(t, 3, func(l *timeline, n []*Node) {
				l.deleteWhileAway(n[2])
				meanwhile(l, n[:2])
				l.expectTombstonesGone()
				n[2].Start()
			})
		})
	}
}

func TestNodesThatRestartWithoutRecordsRememberThatTheyRemovedTombstones(t *testing.T) {
	onTimeline(t, 3, func(l *timeline, n []*Node) {
		records := l.insert(durableNamespace, 200, 0)
		l.settle()
		l.stop(n[2], true)
		l.settle()
		l.delete(records)
		l.idle(3 * day)
		l.raid()
		l.restart(0, n[:2]...)
		l.settle()
		if !n[0].proc.core.IsEmpty() || !n[1].proc.core.IsEmpty() {
			l.World.fail("proves nothing: the nodes have records")
		}
		n[2].Start()
	})
}

func TestNodesThatLeftTogetherCanReturnSeparately(t *testing.T) {
	onTimeline(t, 5, func(l *timeline, n []*Node) {
		records := l.insert(durableNamespace, 200, 0)
		l.settle()
		l.stop(n[3], true)
		l.stop(n[4], true)
		l.run(2 * time.Second)
		var list []*expected
		for _, x := range records {
			if _, served := n[0].proc.namespaces[durableNamespace].Routes.Master(x.digest.Partition()); served {
				list = append(list, x)
			}
		}
		l.delete(list)
		l.idle(20 * time.Hour)
		n[3].Start()
		l.settle()
		l.idle(6 * time.Hour)
		l.expectTombstonesGone()
		n[4].Start()
	})
}

func TestAShortReturnDoesNotEndAnAbsence(t *testing.T) {
	onTimeline(t, 3, func(l *timeline, n []*Node) {
		l.deleteWhileAway(n[2])
		l.idle(20 * time.Hour)
		l.cfg.MigrationRate = 1 // too slow for the merge to finish
		l.eachNamespace(func(s *namespace) { s.SetMigrationRate(1) })
		n[2].Start()
		_ = l.Await("the node is a member", 10*time.Second, l.World.AllServeOneView)
		l.run(1500 * time.Millisecond)
		l.stop(n[2], true)
		l.cfg.MigrationRate = 0
		l.eachNamespace(func(s *namespace) { s.SetMigrationRate(0) })
		l.settle()
		l.idle(6 * time.Hour)
		l.expectTombstonesGone()
		n[2].Start()
	})
}

func TestANodeServesNothingIfItStartsFirstAfterALongAbsence(t *testing.T) {
	onTimeline(t, 3, func(l *timeline, n []*Node) {
		l.deleteWhileAway(n[2])
		l.expectWaitAfterLongAbsence(func() {
			for range 3 { // each start makes a newer view
				l.restart(0, n[2])
				l.expectNode3Waits()
			}
		})
	})
}

func TestANodeWaitsAfterALongAbsenceThatItCannotMeasureAtItsStart(t *testing.T) {
	t.Run("clock behind", func(t *testing.T) {
		onTimeline(t, 3, func(l *timeline, n []*Node) {
			l.deleteWhileAway(n[2])
			l.expectWaitAfterLongAbsence(func() {
				n[2].WallOffset = -365 * day
				n[2].Start()
				l.run(3 * time.Second)
				n[2].WallOffset = 0
			})
		})
	})
	t.Run("corrupt times", func(t *testing.T) {
		onTimeline(t, 3, func(l *timeline, n []*Node) {
			l.deleteWhileAway(n[2])
			l.expectWaitAfterLongAbsence(func() {
				if err := statefile.Write(l.reopenStateDir(n[2], nodeFilesNamespaceIndex), nodetime.TimesFile, "NOTMAGIC", nil); err != nil {
					t.Fatal(err)
				}
				n[2].Start()
			})
		})
	})
}

func TestAClusterThatShrankJustBeforeALongShutdownServesAgain(t *testing.T) {
	f := func(nodes, remaining int, removes bool) {
		l := startTimeline(Config{Nodes: nodes, Seed: 1}, []NamespaceConfig{{RF: 2, Available: true, DeviceConfig: timelineDevices}})
		defer l.Close()
		n := l.World.Nodes
		l.insert(durableNamespace, 100, 0)
		l.settle()

		for i := nodes - 1; i > 0; i-- {
			l.stop(n[i], true)
			l.settle()
			if removes && i >= remaining {
				l.forceRemoval(n[0], n[i])
				l.settle()
			}
		}
		l.restart(26*time.Hour, n[0])
		for _, other := range n[1:remaining] {
			other.Start()
		}

		l.settleAndAudit()
		if unavailable := n[0].proc.namespaces[durableNamespace].MigrationProgress().Unavailable; unavailable > 0 || l.World.Err != nil {
			t.Errorf("%d of %d nodes: %d partitions are unavailable: %v", remaining, nodes, unavailable, l.World.Err)
		}
	}
	f(2, 1, true)
	f(2, 1, false)
	f(4, 2, true)
	f(4, 2, false)
}

// expectWaitAfterLongAbsence lets nodes 1 and 2 serve for 26 hours, and stops them. start must then start node 3, which must
// wait for them.
func (l *timeline) expectWaitAfterLongAbsence(start func()) {
	n := l.World.Nodes
	l.idle(26 * time.Hour)
	l.stop(n[0], true)
	l.stop(n[1], true)

	start()
	l.expectNode3Waits()
	n[0].Start()
	n[1].Start()
}

func (l *timeline) expectNode3Waits() {
	l.run(2 * time.Second)
	s := l.World.Nodes[2].proc.namespaces[durableNamespace]
	if s.MigrationProgress().Unavailable == 0 || len(s.AwaitedNodes()) != 2 || masterOf(l.DataPlane, l.usedPartitions[0]) != nil {
		l.World.fail("node3 serves outdated replicas, and awaits %v", s.AwaitedNodes())
	}
}

func TestTheSideThatServedLongerKeepsItsReplicas(t *testing.T) {
	onTimeline(t, 3, func(l *timeline, n []*Node) {
		records := l.insert(durableNamespace, 200, 0)
		l.settle()
		l.isolate(n[2])
		l.run(3 * time.Second)
		for range 5 { // node3 gets the newer view
			n[2].Membership.WantView(n[2].Now())
			l.run(300 * time.Millisecond)
		}
		n[2].Pause()
		l.delete(records[:100])
		l.insert(durableNamespace, 50, 0)
		l.idle(26 * time.Hour)
		n[2].Resume()
		l.World.Net.HealAll()
	})
}

func TestAClusterThatWasShutDownForAWeekDropsNoReplica(t *testing.T) {
	onTimeline(t, 3, func(l *timeline, n []*Node) {
		l.deleteWhileAway(n[2])
		l.stop(n[0], false)
		l.stop(n[1], false)
		l.skip(7 * day)
		n[0].Start()
		n[1].Start()
		l.settle()
		l.idle(3 * time.Minute)
		n[2].Start()
		l.settle()
		for _, m := range n {
			if dropped := m.proc.namespaces[durableNamespace].MigrationProgress().DroppedAsTooOld; dropped > 0 {
				l.World.fail("node%d has dropped %d replicas", m.ID, dropped)
			}
		}
		l.idle(wallclock.ProbationPeriod)
		l.checkMemory(50)
	})
}

func TestTruncatedRecordsStayDeletedAfterALongAbsence(t *testing.T) {
	for _, away := range []time.Duration{20 * time.Hour, 3 * day} {
		onTimeline(t, 3, func(l *timeline, n []*Node) {
			l.insert(durableNamespace, 200, 0)
			l.settle()
			l.stop(n[2], true)
			l.settle()
			n[0].proc.namespaces[durableNamespace].Truncate("", 0, func(err error) {
				if err != nil {
					l.World.fail("truncate: %v", err)
				}
			})
			for _, x := range l.records {
				if x.nsIndex == durableNamespace {
					x.value = 0
				}
			}
			l.run(2 * time.Second)
			l.idle(away)
			l.restart(0, n[:2]...)
			l.settle()
			n[2].Start()
		})
	}
}

func TestANodeWhosePeersAreLostAfterALongDowntimeCanBeRevived(t *testing.T) {
	l := newTimeline(2, 1, nil, 0)
	defer l.Close()
	n := l.World.Nodes
	records := l.insert(durableNamespace, 200, 0)
	l.stop(n[1], true)
	l.restart(2*day, n[0])
	l.run(2 * time.Second)
	if _, err := n[0].proc.core.Revive(namespaceName(durableNamespace)); err != nil || masterOf(l.DataPlane, l.usedPartitions[0]) != nil {
		t.Fatalf("revive: %v; want it to find unavailable partitions", err)
	}
	l.run(3 * time.Second)
	l.delete(records[:160])
	l.idle(2 * day)
	l.expectTombstonesGone()
	l.audit(records)
	if l.World.Err != nil {
		t.Fatal(l.World.Err)
	}
}
