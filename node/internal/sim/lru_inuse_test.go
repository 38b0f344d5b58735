package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"headroom/node/cluster"
	"headroom/node/hlc"
	"headroom/node/internal/protocol/txn"
	"headroom/node/record"
	"headroom/node/storage"
	"headroom/node/wire"
)

var lruInUseScenario = scenario{"lru-in-use", runLRUInUse}

// runLRUInUse checks that a record in use survives any single fault. Clients read sessions through all nodes, and never
// write them, while other records turn the cache over. The next fault starts only when the cluster has converged.
func runLRUInUse(seed uint64, log func(string)) (result, error) {
	devices := DeviceConfig{Devices: 1, Blocks: 96, WriteBlock: 16 << 10, Latency: time.Millisecond, CommitToDevice: seed%3 > 0}
	ns := NamespaceConfig{RF: 2, Available: true, DeviceConfig: devices}
	if seed%3 == 0 {
		ns = NamespaceConfig{RF: 2, Available: true, MemoryLimit: 6 * cacheMemory}
	}
	c := newLRUCache(Config{Nodes: 3 + int(seed%2), Seed: seed, Hardware: RandomHardware(seed), Log: log}, ns, 1000)
	c.AllowSplitBrain = true
	c.lateReadsDisabled = true // a late read can outlast the whole cache

	next := 0
	cutOff := map[int]bool{}
	read := func() {
		c.findCutOffSessions(cutOff)
		for range 4 {
			next++
			c.get(nil, next%sessions)
		}
	}
	load := func() {
		read()
		c.insert(nil)
		c.insert(nil)
	}
	c.logIn()
	c.run(6*time.Second, load)

	faults := 0
	for ; c.World.now.Sub(0) < minRunTime && c.World.Err == nil; faults++ {
		c.faultAt = c.World.now
		fault := c.injectSingleFault(load)
		c.run(time.Second, load)
		c.awaitRedundancy(read)
		c.faultAt = cluster.Never

		for key := range sessions {
			if cutOff[key] {
				c.write(nil, wire.KindPut, key, wire.TTLNever)
				c.run(100*time.Millisecond, read)
			} else if !c.has(key) {
				c.World.fail("session %d, which is in use, is lost after %s", key, fault)
			}
		}
		clear(cutOff)
		c.isolated = nil
		c.run(time.Duration(c.rand.IntN(2000))*time.Millisecond, load)
	}
	return result{w: c.World, d: c.DataPlane, faults: faults}, c.World.Err
}

// findCutOffSessions adds the sessions that a second fault has hit: half of the nodes or more have excluded a node other than the
// isolated one, and have no replica themselves. An outdated replica of an unavailable partition cannot be renewed, so it does
// not count. Nor does that of the isolated node, whose renewals are dropped if it merges while the other replica is absent.
func (c *lruCache) findCutOffSessions(found map[int]bool) {
	holds := func(n *Node, key int) bool {
		if !n.Up || n == c.isolated {
			return false
		}
		d := c.digest(key)
		m, ok := n.proc.namespaces[0].store.Meta(&d)
		return ok && m.Live(n.proc.core.Now().UnixSeconds())
	}

	for n := range c.World.liveNodes() {
		v := n.View()
		if v == nil || 2*len(v.Members) < len(c.World.Nodes) {
			continue
		}
		for out := range c.World.liveNodes() {
			if out == c.isolated || out.View() == nil || v.Index(out.ID) >= 0 {
				continue
			}
			for key := range sessions {
				isInView := slices.ContainsFunc(v.Members, func(m cluster.Member) bool { return holds(c.World.Node(m.Node), key) })
				d := c.digest(key)
				isRenewable := isInView && n.proc.namespaces[0].partitionPlan(d.Partition()).Available
				found[key] = found[key] || (holds(out, key) && !isRenewable)
			}
		}
	}
}

// awaitRedundancy runs the load until the nodes have converged.
func (c *lruCache) awaitRedundancy(load func()) {
	for deadline := c.World.now.Add(time.Minute); !c.IsConverged() && c.World.Err == nil; {
		if c.World.now > deadline {
			c.World.fail("the nodes do not converge: %s", c.World.describeNodes())
		}
		c.run(100*time.Millisecond, load)
	}
}

// injectSingleFault runs the load through one random fault, ends the fault, and returns its description.
func (c *lruCache) injectSingleFault(load func()) string {
	n := c.World.Nodes[c.rand.IntN(len(c.World.Nodes))]
	lasts := drawBetween(c.rand, 100*time.Millisecond, 6*time.Second)

	// Faults are most harmful while renewals are in flight.
	before := n.proc.namespaces[0].Eviction.Renewals()
	for i := c.rand.IntN(2) * 300; i > 0 && n.proc.namespaces[0].Eviction.Renewals() == before; i-- {
		c.run(10*time.Millisecond, load)
	}

	switch c.rand.IntN(6) {
	case 0:
		n.Crash(c.rand.IntN(2) == 0)
		c.run(lasts, load)
		n.Start()
		return fmt.Sprintf("a crash of node%d", n.ID)
	case 1:
		c.isolated = n
		n.Pause()
		c.run(lasts, load)
		n.Resume()
		return fmt.Sprintf("a pause of node%d", n.ID)
	case 2:
		c.isolateFor(lasts, n, load)
		return fmt.Sprintf("the isolation of node%d", n.ID)
	case 3:
		c.restartInTurn(load)
		return "a rolling restart"
	}
	c.restartInTurn(c.starve(load))
	for _, n := range c.World.Nodes {
		n.SetSlowness(Slowness{})
	}
	c.run(time.Second, load)
	return "a rolling restart on a starved machine"
}

// isolateFor cuts a node off for a while. The clients then log in again to the sessions that the merge may drop.
func (c *lruCache) isolateFor(d time.Duration, n *Node, load func()) {
	renewals := n.proc.namespaces[0].Eviction.Renewals
	before := renewals()
	c.isolated = n

	// The node may evict a session that only the other side has read so far. The merge must respect a later miss.
	firstRead := map[int]wire.Status{}
	c.onRead = func(through *Node, key int, st wire.Status) {
		_, wasRead := firstRead[key]
		isServed := st == wire.StatusOK || st == wire.StatusNotFound
		if through == n && len(n.View().Members) == 1 && isServed && !wasRead {
			firstRead[key] = st
		}
	}

	c.World.cutLinksFor(d, []*Node{n}, c.World.nodesExcept(n), true)
	c.run(d, load)

	// The node stays apart until the views have merged.
	var unproven []int
	deadline := c.World.now.Add(time.Minute)
	for len(n.View().Members) < len(c.World.Nodes) && c.World.now < deadline && c.World.Err == nil {
		unproven = c.sessionsWithoutRenewal(n)
		c.run(10*time.Millisecond, load)
	}
	c.onRead = nil

	for key := range sessions {
		if firstRead[key] == wire.StatusNotFound && !slices.Contains(unproven, key) {
			unproven = append(unproven, key)
		}
	}
	if renewals() > before {
		c.settle()
		for _, key := range unproven {
			c.write(nil, wire.KindPut, key, wire.TTLNever)
			c.run(10*time.Millisecond, nil)
		}
	}
}

// sessionsWithoutRenewal returns the sessions of which the majority has no renewal that outlasts the isolated node's evictions.
// Only a list of keys could show that the majority has left them alone, and a busy majority has none.
func (c *lruCache) sessionsWithoutRenewal(isolated *Node) (keys []int) {
	cutoffs := isolated.proc.namespaces[0].Eviction.KnownCutoffs()
	for key := range sessions {
		d := c.digest(key)
		hasRenewal := func(n *Node) bool {
			m, ok := n.proc.namespaces[0].store.Meta(&d)
			return ok && m.Version.Stamp.IsRenewal() && !cutoffs.Evicts(&m)
		}
		if !slices.ContainsFunc(c.World.nodesExcept(isolated), hasRenewal) {
			keys = append(keys, key)
		}
	}
	return keys
}

// restartInTurn shuts each node down and starts it again, and waits for redundancy in between.
func (c *lruCache) restartInTurn(load func()) {
	for _, n := range c.World.Nodes {
		n.Resume()
		c.Leave(n, 15*time.Second)
		for n.Up && c.World.Err == nil {
			c.run(10*time.Millisecond, load)
		}
		c.run(time.Duration(c.rand.IntN(1000))*time.Millisecond, load)
		n.Start()
		c.run(100*time.Millisecond, load)
		c.awaitRedundancy(load)
	}
}

// starve slows all nodes down, and returns a load that also takes the CPU from random nodes for a while.
func (c *lruCache) starve(load func()) func() {
	for _, n := range c.World.Nodes {
		n.SetSlowness(Slowness{
			CPUFactor:     drawBetween(c.rand, 2.0, 20.0),
			SyncTime:      drawBetween(c.rand, time.Millisecond, 200*time.Millisecond),
			DeviceLatency: drawBetween(c.rand, time.Millisecond, 20*time.Millisecond),
		})
	}
	return func() {
		load()

		n := c.World.Nodes[c.rand.IntN(len(c.World.Nodes))]
		if n.Up && !n.Paused && c.rand.IntN(40) == 0 && !(n.leaving && n.proc.core.MayStop()) {
			n.Pause()
			c.World.After(drawBetween(c.rand, 10*time.Millisecond, 900*time.Millisecond), n.Resume)
		}
	}
}

// restartAllAfter crashes all nodes, which hold some records, and starts them after a pause.
func (c *lruCache) restartAllAfter(d time.Duration) {
	c.logIn()
	c.idle(time.Minute)
	for _, n := range c.World.Nodes {
		n.Crash(false)
	}
	c.idle(d)
	for _, n := range c.World.Nodes {
		n.Start()
	}
	c.settle()
}

// Idle sessions are the oldest records, and so the first to be evicted.
func TestExpiredRecordsNeverPushLiveOnesOut(t *testing.T) {
	for seed := range uint64(12) {
		r := rand.New(rand.NewPCG(seed, 0xe8))
		c := startLRU(t, false)
		if seed%2 == 1 {
			c = startDurableLRU(t, 2)
		}
		if seed%3 == 0 && seed%2 == 1 { // the safe time then lags for ten minutes
			c.restartAllAfter(time.Minute)
		}
		c.logIn()

		// About 200 KB are live at any time, which is half of what fits.
		const liveBytes = 200_000
		maxTTL, maxPad, reusesKeys := 1+r.IntN(4), int(drawBetween(r, int64(300), 8000)), seed%4 >= 2
		perSecond := (liveBytes - sessions*c.pad) / (maxPad + 100) / (maxTTL + 1)
		written, began := 0, c.World.now
		c.run(time.Duration(8*(maxTTL+1))*time.Second, func() {
			for ; float64(written) < c.World.now.Sub(began).Seconds()*float64(perSecond); written++ {
				c.pad = maxPad - r.IntN(maxPad/2)
				key, ttl := sessions+written, uint32(maxTTL-r.IntN(maxTTL+1)/2)
				if reusesKeys { // a device then has an older version, which the expired one hides
					key = sessions + written/2
					ttl = uint32(maxTTL)
				}
				c.write(c.World.Node(1), wire.KindPut, key, ttl)
			}
		})

		c.wantSessions(t, sessions)
		if t.Failed() || c.Stats.Acked < written {
			t.Fatalf("seed %d: of %d writes, these failed: %v", seed, written, c.failed)
		}
	}
}

// evictOn turns the cache over on one side, and reads the sessions there, except for one.
func evictOn(c *lruCache, n *Node, unread int) {
	c.pad = 3000 // a build with 128 partitions lists only some hundred keys
	for range 300 {
		c.insert(n)
		for range 4 {
			if key := c.rand.IntN(sessions); key != unread {
				c.get(n, key)
			}
		}
		c.run(20*time.Millisecond, nil)
	}
	c.pad = 1000
}

func queryKeys(c *lruCache, n *Node, key int, digests uint16) {
	status := wire.StatusTimeout
	n.proc.core.Submit(&txn.Request{
		Request: wire.Request{Digest: c.digest(key), Body: (&wire.KeyQuery{Digests: digests}).Append(nil)},
		Kind:    wire.KindRedisKeys,
		From:    txn.RequestSource{Conn: &replyConn{onReply: func(r *wire.Reply) { status = r.Status }}},
	})
	if status != wire.StatusOK {
		c.World.fail("the key query ends with %v", status)
	}
}

// The larger side turns the cache over, and renews the sessions. Node 3 is cut off, and serves one kind of request.
func TestAMergeDropsOnlyTheRecordsThatTheOtherSideMayHaveChanged(t *testing.T) {
	f := func(name string, changesKey bool, request func(c *lruCache, n *Node, key int)) {
		for _, outranks := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s/outranks=%v", name, outranks), func(t *testing.T) {
				c := startDurableLRU(t, 3)
				c.logIn()
				c.turnOver(c.readSessions)

				// Further Views on one side make its replicas the base of the merge.
				n := c.World.Node(3)
				c.faultAt = c.World.now
				c.World.cutLinksFor(time.Hour, []*Node{n}, c.World.nodesExcept(n), true)
				c.run(3*time.Second, nil)
				leader := c.World.Node(1)
				if outranks {
					leader = n
				}
				for _, change := range []func(){leader.Quiesce, leader.Unquiesce} {
					change()
					c.run(time.Second, nil)
				}

				const key = 7
				request(c, n, key)
				c.turnOver(c.readSessions)
				c.World.Net.HealAll()
				c.settle()

				if !changesKey {
					c.wantSessions(t, sessions)
					return
				}
				if !strings.Contains(strings.ToLower(name), "scan") { // a scan may have missed any record
					c.wantSessions(t, sessions-1)
				}
				if c.has(key) {
					t.Error("the changed record has survived")
				}
			})
		}
	}

	f("none", false, func(*lruCache, *Node, int) {})
	f("read", false, func(c *lruCache, n *Node, key int) { c.get(n, key) })
	f("other keys and renewals", false, func(c *lruCache, n *Node, key int) { evictOn(c, n, key) })
	f("put", true, func(c *lruCache, n *Node, key int) { c.write(n, wire.KindPut, key, wire.TTLNever) })
	f("delete", true, func(c *lruCache, n *Node, key int) { c.write(n, wire.KindDelete, key, 0) })
	f("miss after eviction", true, func(c *lruCache, n *Node, key int) {
		evictOn(c, n, key)
		c.get(n, key)
	})
	f("scan after eviction", true, func(c *lruCache, n *Node, key int) {
		evictOn(c, n, key)
		d := c.digest(key)
		c.call(n, wire.Header{Kind: wire.KindScan}, &wire.Scan{Partition: uint16(d.Partition()), Max: 1}, func(*wire.Reply) {})
		c.idle(100 * time.Millisecond)
	})
	f("Redis SCAN after eviction", true, func(c *lruCache, n *Node, key int) {
		evictOn(c, n, key)
		queryKeys(c, n, key, 1)
	})
	f("Redis DBSIZE", false, func(c *lruCache, n *Node, key int) { queryKeys(c, n, key, 0) })
	f("delete after eviction", true, func(c *lruCache, n *Node, key int) {
		evictOn(c, n, key)
		c.write(n, wire.KindDelete, key, 0)
	})
}

// Both sides renew the sessions, node 3 last. The larger side writes more keys than it can list, and serves one kind of request.
func TestAMergeKeepsTheRecordsThatABusySideHasOnlyRenewed(t *testing.T) {
	const key = 7
	f := func(name string, request func(c *lruCache, n *Node), check func(t *testing.T, c *lruCache)) {
		for _, outranks := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s/outranks=%v", name, outranks), func(t *testing.T) {
				c := startDurableLRU(t, 3)
				c.logIn()
				isolated, busy := c.World.Node(3), c.World.Node(1)
				c.faultAt = c.World.now
				c.World.cutLinksFor(time.Hour, []*Node{isolated}, c.World.nodesExcept(isolated), true)
				c.run(3*time.Second, nil)

				// Further Views on one side make its replicas the base of the merge.
				leader := busy
				if outranks {
					leader = isolated
				}
				for _, change := range []func(){leader.Quiesce, leader.Unquiesce} {
					change()
					c.run(time.Second, nil)
				}

				request(c, busy)
				c.turnOver(c.readSessions)
				for isListComplete(busy) && c.World.Err == nil {
					c.turnOver(c.readSessions)
				}

				// A horizon makes the renewals due, and evicts nothing.
				horizon := storage.Cutoffs{{Expiry: 1, Before: hlc.FromMillis(isolated.proc.core.Now().WallMS)}}
				isolated.proc.namespaces[0].store.Evict(horizon)
				c.run(time.Second, nil)
				for session := range sessions {
					c.renew(isolated, session)
					c.run(10*time.Millisecond, nil)
				}

				c.World.Net.HealAll()
				c.settle()
				check(t, c)
			})
		}
	}

	// Counting the sessions also audits them, which fails if an old value has returned.
	f("none", func(*lruCache, *Node) {},
		func(t *testing.T, c *lruCache) { c.wantSessions(t, sessions) })
	f("delete", func(c *lruCache, n *Node) { c.write(n, wire.KindDelete, key, 0) },
		func(t *testing.T, c *lruCache) { c.wantSessions(t, sessions-1) })

	// Once a side has renewed one of its own writes, any record may be dropped.
	f("put", func(c *lruCache, n *Node) { c.write(n, wire.KindPut, key, wire.TTLNever) },
		func(_ *testing.T, c *lruCache) { c.audit(key) })
}

// isListComplete reports whether n lists all keys that clients have written in its View.
func isListComplete(n *Node) bool {
	list := n.proc.namespaces[0].Eviction.Accesses.Report()
	return list[len(list)-1].IsComplete
}

// Node 3 has no replicas, and so cannot tell from its own usage that the others are running out of space.
func TestWritesDoNotFailWhileEvictionWaitsForMarks(t *testing.T) {
	c := startLRU(t, false)
	principal := c.World.Node(3)
	principal.Quiesce()
	c.settle()
	c.turnOver(func() {})

	for range 4 {
		principal.proc.namespaces[0].Truncate("other", 0, func(error) {}) // causes a View change
		principal.runControlTurn()
		c.run(600*time.Millisecond, func() {
			for range 8 {
				c.insert(nil)
			}
		})
	}
	c.settle()
	if len(c.failed) > 0 {
		t.Errorf("writes failed with %v", c.failed)
	}
}

// The steps are a second apart, and each finds more expired records than it can remove.
func TestRecordsThatKeepExpiringDoNotStopEviction(t *testing.T) {
	c := startLRUWith(t, NamespaceConfig{RF: 3, Available: true, MemoryLimit: 32 * cacheMemory})
	ns := c.World.Node(1).proc.namespaces[0]
	c.pad = 8000
	for range 600 { // just above the threshold
		c.insert(nil)
		c.idle(time.Millisecond)
	}

	for range 40 {
		now := ns.p.core.Now()
		expired := record.Meta{Expiry: now.UnixSeconds() - 1, Version: record.Version{Regime: 1, Stamp: hlc.FromMillis(now.WallMS)}}
		for range 1000 {
			c.fresh++
			d := c.digest(c.fresh)
			if _, _, _, err := ns.store.PutNewer(&d, expired, nil); err != nil {
				t.Fatal(err)
			}
		}
		ns.Eviction.Step()
		_ = c.World.Run(time.Second) // an error is in World.Err
	}
	if len(ns.Eviction.KnownCutoffs()) == 0 {
		t.Error("the full node has proposed no cutoff")
	}
}
