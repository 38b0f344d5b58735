package sim

import (
	"errors"
	"strings"
	"testing"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/protocol/evict"
	"headroom/node/internal/protocol/truncate"
	"headroom/node/partition"
	"headroom/node/wire"
)

// sessions is the number of keys that logIn writes.
const sessions = 40

func (c *lruCache) logIn() {
	for key := range sessions {
		c.write(c.World.Node(1), wire.KindPut, key, wire.TTLNever)
		c.run(10*time.Millisecond, nil)
	}
}

func (c *lruCache) readSessions() {
	for key := range sessions {
		c.get(c.World.Node(1), key)
		c.idle(250 * time.Microsecond) // a device rejects a burst of reads
	}
}

func (c *lruCache) wantSessions(t *testing.T, want int) {
	t.Helper()
	got := 0
	for key := range sessions {
		if c.has(key) {
			got++
		}
	}
	if got != want {
		t.Errorf("%d sessions exist, want %d", got, want)
	}
}

// idle lets time pass without steps of eviction.
func (c *lruCache) idle(d time.Duration) { _ = c.World.Run(d) } // an error is in World.Err

// giveUp removes a node that is down, so that the others restore its replicas without waiting for it. It may still return.
func (c *lruCache) giveUp(n *Node) {
	via := c.World.nodesExcept(n)[0]
	c.idle(2 * time.Second)
	c.remove(via, n)
	c.settle()
	c.add(via, n)
	c.idle(time.Second)
}

func (c *lruCache) unavailableOn(id cluster.NodeID) int {
	return c.World.Node(id).proc.namespaces[0].CommittedPlan().Plan.CountUnavailable()
}

func TestOneReadAtAnyAgeGivesARecordOneMoreTurn(t *testing.T) {
	c := startLRU(t, false)
	c.logIn()
	c.readSessions()
	const unread = sessions
	c.write(nil, wire.KindPut, unread, wire.TTLNever)
	c.settle()

	for c.has(unread) && c.World.Err == nil {
		c.run(10*time.Millisecond, func() { c.insert(nil) })
	}
	c.wantSessions(t, sessions)

	c.turnOver(func() {})
	c.wantSessions(t, 0)
	if got := c.renewals(); got != sessions {
		t.Errorf("%d renewals, want one for each session", got)
	}
}

func TestARenewedRecordGetsOneMoreTurnAfterItsMarkIsLost(t *testing.T) {
	c := startLRU(t, false)
	c.logIn()
	c.turnOver(c.readSessions)
	c.World.Node(3).Crash(true)
	c.run(3*time.Second, nil)

	for newest := c.fresh; c.has(newest) && c.World.Err == nil; {
		c.run(10*time.Millisecond, func() { c.insert(c.World.Node(1)) })
	}
	c.wantSessions(t, sessions)

	c.turnOver(func() {})
	c.wantSessions(t, 0)
}

func TestSessionsStayWhileANodeIsAbsentAndWhenItReturns(t *testing.T) {
	f := func(name string, onDevices bool, fault, end func(n *Node)) {
		t.Run(name, func(t *testing.T) {
			c := startLRU(t, false)
			if onDevices { // the simulator defragments only when it flushes, so other devices reject writes for seconds
				c = startDurableLRU(t, 2)
			}
			c.logIn()
			c.turnOver(c.readSessions)

			fault(c.World.Node(3))
			c.run(3*time.Second, nil)
			c.turnOver(c.readSessions)
			c.wantSessions(t, sessions)

			end(c.World.Node(3))
			c.turnOver(c.readSessions)
			c.settle()
			c.wantSessions(t, sessions)
		})
	}
	crash := func(n *Node) { n.Crash(true) }
	shutDown := func(n *Node) { n.Leave(time.Second) }

	f("crash", false, crash, (*Node).Start)
	f("crash with devices", true, crash, (*Node).Start)
	f("shutdown", false, shutDown, (*Node).Start)
	f("shutdown with devices", true, shutDown, (*Node).Start)
	f("pause", false, (*Node).Pause, (*Node).Resume)
}

func TestAFullCacheWaitsBeforeItEvictsUnusedRecordsForReplicas(t *testing.T) {
	for _, onDevices := range []bool{false, true} {
		c := startLRU(t, onDevices)
		c.logIn()
		c.turnOver(c.readSessions)
		c.settle()
		evicted := c.World.Node(1).proc.namespaces[0].Eviction.EvictedRecords
		before := evicted()

		c.World.Node(3).Crash(true)
		c.run(5*time.Second, nil)
		c.idle(evict.AbsenceWait - 10*time.Second)
		c.readSessions()
		c.run(time.Second, nil)
		if got := evicted() - before; got != 0 {
			t.Errorf("on devices: %v: %d records were evicted during the wait", onDevices, got)
		}

		c.settle()
		c.run(time.Second, nil)
		if evicted() == before {
			t.Errorf("on devices: %v: the replicas fitted without eviction", onDevices)
		}
		c.wantSessions(t, sessions)
	}
}

func TestAFullCacheTakesTheLastReplicasOfNodesThatShutDown(t *testing.T) {
	c := startLRU(t, false)
	c.turnOver(func() {})
	c.World.Node(2).Leave(15 * time.Second)
	c.World.Node(3).Leave(15 * time.Second)
	c.run(20*time.Second, nil)
	if c.World.Node(2).Up || c.World.Node(3).Up || c.unavailableOn(1) > 0 {
		t.Errorf("the handover is incomplete: %s", c.World.describeNodes())
	}
}

func TestANodeOfAnUnsupportedReleaseIsExcluded(t *testing.T) {
	c := startLRU(t, true)
	c.write(nil, wire.KindPut, 1, wire.TTLNever)
	c.editReportsOfNode3(func(r *partition.MemberReport) { r.Settings = nil })
	c.idle(10 * time.Second)

	for _, n := range c.World.Nodes[:2] {
		if n.View().Index(3) >= 0 || !n.Serves() {
			t.Errorf("node%d has the view %v, and serves: %v; want it to serve without node3", n.ID, n.View(), n.Serves())
		}
		if why := n.proc.core.Peers.Conflicts(); len(why) != 1 || !strings.Contains(why[0], wire.ErrTooOld.Error()) {
			t.Errorf("node%d gives the reasons %q, want one that names both ways to upgrade", n.ID, why)
		}
	}
}

func TestACacheRestartsLostPartitionsWithoutRevive(t *testing.T) {
	f := func(name string, recoverNodes func(c *lruCache, n []*Node)) {
		t.Run(name, func(t *testing.T) {
			c := startLRU(t, false)
			c.logIn()
			n := c.World.Nodes
			n[1].Crash(false)
			n[2].Crash(false)

			recoverNodes(c, n)
			c.settle()
			c.logIn()
			c.wantSessions(t, sessions)
		})
	}
	wantWait := func(c *lruCache, waits, rest time.Duration) {
		c.idle(waits)
		if c.unavailableOn(1) == 0 {
			c.World.fail("the partitions have restarted within %v", waits)
		}
		c.idle(rest)
	}

	f("both return", func(_ *lruCache, n []*Node) {
		n[1].Start()
		n[2].Start()
	})
	f("one returns", func(c *lruCache, n []*Node) {
		n[1].Start()
		wantWait(c, 9*time.Minute, time.Minute)
	})
	f("all crash and two return", func(c *lruCache, n []*Node) {
		n[0].Crash(false)
		n[0].Start()
		n[1].Start()
		wantWait(c, 9*time.Minute, time.Minute)
	})
	f("a minority waits for their removal", func(c *lruCache, n []*Node) {
		wantWait(c, 12*time.Minute, 0)
		c.forceRemoval(n[0], n[1], n[2])
	})
}

// The stale node misses the deletes of its sessions, and the others then lose some of the tombstones.
func TestNoOldValueReturnsToARestartedPartition(t *testing.T) {
	for _, returnsFirst := range []bool{false, true} {
		c := newLRUCache(Config{Nodes: 4, Seed: 1}, NamespaceConfig{RF: 2, Available: true, MemoryLimit: 3 * cacheMemory}, 1000)
		defer c.Close()
		c.logIn()
		stale := c.World.Node(4)
		stale.Pause()
		c.idle(2 * time.Second)
		for key := range sessions {
			c.write(c.World.Node(1), wire.KindDelete, key, 0)
		}
		c.idle(time.Second)

		for _, n := range c.World.Nodes[1:3] {
			n.Crash(false)
			n.Start()
		}
		if !returnsFirst {
			c.idle(11 * time.Minute)
		}
		stale.Resume()
		c.settle()
		c.wantSessions(t, 0)
		if c.World.Err != nil {
			t.Error(c.World.Err)
		}
	}
}

func TestACacheWithUnavailablePartitionsRejectsATruncation(t *testing.T) {
	c := startLRU(t, false)
	c.logIn()
	n := c.World.Node(3)
	c.AllowSplitBrain = true
	c.World.cutLinksFor(time.Hour, []*Node{n}, c.World.nodesExcept(n), true)
	c.idle(3 * time.Second)

	var got error
	n.proc.namespaces[0].Truncate("", 0, func(err error) { got = err })
	n.runControlTurn()
	n.scheduleTick()
	c.idle(3 * time.Second)
	if !errors.Is(got, truncate.ErrClosed) {
		t.Errorf("the truncation ends with %v, want %v", got, truncate.ErrClosed)
	}
}
