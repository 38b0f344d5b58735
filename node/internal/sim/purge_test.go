package sim

import (
	"strings"
	"testing"
	"time"

	"headroom/node/internal/protocol/membership"
	"headroom/node/retention"
)

// purgingScenarios run faults while the nodes keep purging their tombstones.
var purgingScenarios = []scenario{
	{"purging-disks", onData(withPurges(disks))},
	{"purging-splits", onData(withPurges(splits))},
	{"purging-single", onData(withPurges(singleFaults))},
	{"purging-broken-disks", onData(withPurges(brokenDisks))},
	{"purging-pauses", onData(withPurges(pauses))},
	{"purging-sides", onData(runShiftingSides)},
}

// purgingSeed marks a seed for which dataWorldOn configures purges.
const purgingSeed = 1 << 51

func withPurges(run dataScenario) dataScenario {
	return func(seed uint64, log func(string)) (*DataPlane, int, error) { return run(seed|purgingSeed, log) }
}

// purge requests a purge through n, lets the reapers run, and returns the number of tombstones that are left.
func (t *timeline) purge(n *Node) (left int64) {
	n.proc.core.PurgeTombstones(0.1) // not urgent
	t.run(3 * time.Second)
	t.skip(retention.ReapPassDuration)
	t.raid()
	_, left = t.entries(durableNamespace)
	return left
}

// deleteAndPurge deletes all records, and fails unless a purge removes their tombstones.
func (t *timeline) deleteAndPurge() {
	t.delete(t.records)
	if left := t.purge(t.World.Nodes[0]); left > 0 {
		t.World.fail("%d tombstones are left after a purge", left)
	}
	t.insert(durableNamespace, 30, 0)
}

func TestPurgedRecordsDoNotReturnFromASnapshot(t *testing.T) {
	for name, start := range map[string]func(l *timeline, n []*Node){
		"at once": func(_ *timeline, n []*Node) { n[2].Start() },
		"after the history is lost": func(l *timeline, n []*Node) {
			l.changeViews(n[0], membership.HistoryLen)
			n[2].Start()
		},
		"after a restart of all nodes": func(l *timeline, n []*Node) {
			l.restart(0, n[:2]...)
			n[2].Start()
		},
		"after views of its own": func(l *timeline, n []*Node) {
			l.isolate(n[2])
			n[2].Start()
			l.run(15 * time.Second)
			l.changeViews(n[2], 5)
			l.World.Net.HealAll()
		},
	} {
		t.Run(name, func(t *testing.T) {
			onAPTimeline(t, 3, func(l *timeline, n []*Node) {
				s := l.snapshot(n[2])
				l.deleteAndPurge()
				l.rollBack(s)
				start(l, n)
			})
		})
	}
}

func TestADeviceFromBeforeATombstonePurgeIsRejected(t *testing.T) {
	l := newAPTimeline(2, 1, nil)
	defer l.Close()
	n := l.World.Nodes[1]
	l.insert(durableNamespace, 100, 0)
	l.settle()
	s := l.snapshot(n)
	l.deleteAndPurge()
	l.stop(n, true)
	l.unplug(n)
	l.mediaOf(n.ID, durableNamespace).devices = s.media[durableNamespace].devices
	n.Start()
	if err := l.World.Err; err == nil || !strings.Contains(err.Error(), "is an older copy") {
		t.Errorf("the start with an old device: %v; want it rejected", err)
	}
}

func TestTombstonesStayForAnAbsentNodeWhileThereIsSpace(t *testing.T) {
	onAPTimeline(t, 3, func(l *timeline, n []*Node) {
		l.stop(n[2], true)
		l.settle()
		l.delete(l.records)
		if left := l.purge(n[0]); left != 200 {
			l.World.fail("%d tombstones are left while node3 is absent, want 200", left)
		}
		n[2].Start()
		l.settle()
		if left := l.purge(n[1]); left > 0 || l.dropped() > 0 {
			l.World.fail("after node3 is back, %d tombstones are left and %d replicas were dropped, want none", left, l.dropped())
		}
	})
}

func TestAViewThatLosesANodePurgesNoTombstones(t *testing.T) {
	onAPTimeline(t, 3, func(l *timeline, n []*Node) {
		l.delete(l.records[:50])
		l.stop(n[2], true)
		l.purge(n[0]) // the request comes before the failure is detected
		if got := n[0].proc.core.TombstonePurgeView(); got > 1 {
			l.World.fail("view %d has purged tombstones without node3", got)
		}
		n[2].Start()
	})
}

func TestAViewWithAnUnmergedReplicaPurgesNoTombstones(t *testing.T) {
	onAPTimeline(t, 3, func(l *timeline, n []*Node) {
		l.delete(l.records[:50])
		l.run(2 * time.Second)
		l.stop(n[0], true)
		n[0].Start()
		l.purge(n[2]) // the view that it requests is the first with the new process
		if got := n[2].proc.core.TombstonePurgeView(); got > 1 {
			l.World.fail("view %d has purged tombstones before node1 was merged", got)
		}
	})
}

func TestTombstonesStayUntilAllMembersHaveStoredTheDeletes(t *testing.T) {
	devices := timelineDevices
	devices.CommitToDevice = false
	l := startTimeline(Config{Nodes: 2, Seed: 1}, []NamespaceConfig{{RF: 2, Available: true, DeviceConfig: devices}})
	defer l.Close()
	n := l.World.Nodes
	l.insert(durableNamespace, 100, 0)
	l.settle()
	l.run(2 * time.Second)
	n[1].DelaySyncs(day)
	l.run(2 * time.Second)
	l.delete(l.records)
	if left := l.purge(n[0]); left != 200 {
		l.World.fail("%d tombstones are left while node2 has not stored them, want 200", left)
	}
	l.stop(n[1], true)
	n[1].DelaySyncs(0)
	n[1].Start()
	l.settleAndAudit()
	if l.World.Err != nil {
		t.Fatal(l.World.Err)
	}
}

func TestTruncatedRecordsLeaveNoTombstonesAndDoNotReturn(t *testing.T) {
	onAPTimeline(t, 3, func(l *timeline, n []*Node) {
		l.delete(l.records[:10])
		l.stop(n[2], true)
		l.settle()
		n[0].proc.namespaces[durableNamespace].Truncate("", 0, func(err error) {
			if err != nil {
				l.World.fail("truncate: %v", err)
			}
		})
		for _, x := range l.records {
			x.value = 0
		}
		l.run(time.Second)
		for range 20 { // each pass of the reaper runs a part of the sweep
			l.skip(retention.ReapPassDuration)
		}
		if records, tombstones := l.entries(durableNamespace); records+tombstones > 0 {
			l.World.fail("%d records and %d tombstones are left while node3 is absent", records, tombstones)
		}
		l.idle(20 * time.Hour)
		n[2].Start()
		l.settleAndAudit()
		l.idle(2 * day) // the mark expires
		l.restart(0, n...)
	})
}

func TestTheWritesOfAWipedNodeAreMerged(t *testing.T) {
	for _, down := range []time.Duration{time.Second, 2 * day} {
		onAPTimeline(t, 2, func(l *timeline, n []*Node) {
			l.cfg.SkipSearch = true
			l.changeViews(n[0], 3)
			l.deleteAndPurge()
			l.stop(n[1], true)
			l.settle()
			l.idle(down)

			l.wipeNode(n[1])
			l.isolate(n[1])
			n[1].Start()
			l.run(15 * time.Second)
			l.through = n[1]
			l.insert(durableNamespace, 30, 0)
			l.through = nil
			l.World.Net.HealAll()
		})
	}
}
