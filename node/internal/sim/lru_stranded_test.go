package sim

import (
	"fmt"
	"testing"
	"time"

	"headroom/node/cluster"
	"headroom/node/storage"
	"headroom/node/wire"
)

// strandedKey is the key whose renewal reaches only some of its replicas.
const strandedKey = 1

func startDurableLRU(t *testing.T, replicas int) *lruCache {
	devices := DeviceConfig{Devices: 1, Blocks: 48, WriteBlock: 16 << 10, Latency: time.Millisecond, CommitToDevice: true}
	c := startLRUWith(t, NamespaceConfig{RF: replicas, Available: true, DeviceConfig: devices})
	c.AllowSplitBrain = true
	return c
}

// evictStranded inserts records through n until its side has evicted strandedKey, and reads the key there.
func (c *lruCache) evictStranded(n *Node) {
	d, missed := c.digest(strandedKey), false
	for deadline := c.World.now.Add(time.Minute); !missed && c.World.now < deadline && c.World.Err == nil; {
		c.run(10*time.Millisecond, func() {
			c.insert(n)
			c.call(n, wire.Header{Kind: wire.KindGetHeader}, &wire.Request{Digest: d}, func(r *wire.Reply) {
				missed = r.Status == wire.StatusNotFound
			})
		})
	}
	if !missed {
		c.World.fail("the key is not evicted")
	}
}

// evictAllButTheRenewal crashes the master during a renewal, and returns it. The others restore the redundancy, and then
// evict all earlier versions, without a sweep.
func (c *lruCache) evictAllButTheRenewal() *Node {
	master := c.strandRenewal(strandedKey)
	_, renewed := c.stored(strandedKey)
	master.Crash(true)
	c.giveUp(master)

	c.eachNamespace(func(s *namespace) {
		s.store.Evict(storage.Cutoffs{{Expiry: storage.AllRecords, Before: renewed.Version.Stamp}})
	})
	return master
}

// outrank restarts the isolated node n until it has the newest View, so that it will be the master of a merge.
func (c *lruCache) outrank(n, other *Node) {
	for c.World.Err == nil && (n.View() == nil || n.View().Key.Counter <= other.View().Key.Counter) {
		n.Crash(false)
		n.Start()
		_ = c.Await("a view of its own", time.Minute, n.Serves) // an error is in World.Err
		_ = c.World.Run(time.Second)
	}
}

// dropAll drops the messages of a kind until Net.Drop is reset.
func (c *lruCache) dropAll(kind wire.Kind) {
	c.World.Net.Drop = func(_, _ cluster.NodeID, k wire.Kind, _ []byte) bool { return k == kind }
}

// rejoin starts the holder of the renewal, and lets it join without merging. With outranks, its replica is the base of the merge.
func (c *lruCache) rejoin(holder, other *Node, outranks bool) {
	holder.Start()
	if outranks {
		c.outrank(holder, other)
	}
	c.dropAll(wire.KindMigrate)
	c.World.Net.HealAll()
	_ = c.Await("one view", time.Minute, func() bool { // an error is in World.Err
		return holder.Serves() && other.Serves() && holder.View().Key == other.View().Key
	})
}

// wantStrandedGone lets the nodes converge, and checks that no replica has the key.
func (c *lruCache) wantStrandedGone(t *testing.T) {
	c.World.Net.Drop = nil
	_ = c.Await("the merge", time.Minute, c.IsConverged) // an error is in World.Err

	d := c.digest(strandedKey)
	c.eachNamespace(func(s *namespace) {
		if m, ok := s.store.Meta(&d); ok && m.Live(uint32(s.p.core.Now().WallMS/1000)) {
			t.Errorf("the key has returned on node %d", s.p.n.ID)
		}
	})
}

// eachMerge runs a test for both bases of a merge, and for each event that may precede the merge. evict returns a node that has
// crashed with the renewal, and a running node whose side has evicted the key.
func eachMerge(t *testing.T, evict func(t *testing.T) (c *lruCache, holder, other *Node)) {
	for _, outranks := range []bool{false, true} {
		for _, event := range []string{"nothing", "read", "view change"} {
			t.Run(fmt.Sprintf("outranks=%v/%s", outranks, event), func(t *testing.T) {
				c, holder, other := evict(t)
				c.rejoin(holder, other, outranks)

				switch event {
				case "read":
					var status wire.Status
					c.call(other, wire.Header{Kind: wire.KindGet}, &wire.Request{Digest: c.digest(strandedKey)}, func(r *wire.Reply) {
						status = r.Status
					})
					_ = c.World.Run(time.Second) // an error is in World.Err
					if status != wire.StatusNotFound {
						t.Errorf("a read returns %v after a miss", status)
					}
				case "view change":
					other.Crash(false)
					c.rejoin(other, holder, false)
				}
				c.wantStrandedGone(t)
			})
		}
	}
}

func TestARenewalOnOnlyTheMasterDoesNotUndoAnEviction(t *testing.T) {
	eachMerge(t, func(t *testing.T) (*lruCache, *Node, *Node) {
		c := startDurableLRU(t, 2)
		master := c.strandRenewal(strandedKey)
		master.Crash(true)

		other := c.World.nodesExcept(master)[0]
		c.evictStranded(other)
		return c, master, other
	})
}

func TestARenewalOnOnlyAReplicaDoesNotUndoAnEviction(t *testing.T) {
	eachMerge(t, func(t *testing.T) (*lruCache, *Node, *Node) {
		c := startDurableLRU(t, 3)
		c.write(nil, wire.KindPut, strandedKey, wire.TTLNever)
		c.ageUntilDue(strandedKey)
		master := c.masterOf(strandedKey)
		holder, other := c.World.nodesExcept(master)[0], c.World.nodesExcept(master)[1]

		c.World.cutLinksFor(time.Hour, []*Node{other}, []*Node{master, holder}, true)
		c.renew(master, strandedKey)
		c.run(50*time.Millisecond, nil)
		master.Crash(true)
		holder.Crash(true)
		c.evictStranded(other)
		return c, holder, other
	})
}

func TestARenewalDoesNotUndoAnEvictionOnALaterReplica(t *testing.T) {
	eachMerge(t, func(t *testing.T) (*lruCache, *Node, *Node) {
		c := startDurableLRU(t, 2)
		replica := c.replicaOf(strandedKey)
		master := c.evictAllButTheRenewal()

		replica.Crash(true)
		for _, n := range c.World.nodesExcept(master) {
			if n != replica {
				return c, master, n
			}
		}
		panic("no third node")
	})
}

// Eviction hides a version at once, and a sweep removes it later. Here the sweep leaves the replicas empty.
func TestAnEvictionCountsInAMergeBeforeAndAfterItsSweep(t *testing.T) {
	for _, sweeps := range []bool{false, true} {
		t.Run(fmt.Sprint("sweeps=", sweeps), func(t *testing.T) {
			eachMerge(t, func(t *testing.T) (*lruCache, *Node, *Node) {
				c := startDurableLRU(t, 2)
				master := c.evictAllButTheRenewal()
				if sweeps {
					c.settle()
				}

				// The renewal would rightly stay if no client had seen the eviction.
				other, status := c.masterOf(strandedKey), wire.StatusTimeout
				c.call(other, wire.Header{Kind: wire.KindGet}, &wire.Request{Digest: c.digest(strandedKey)}, func(r *wire.Reply) {
					status = r.Status
				})
				c.idle(100 * time.Millisecond)
				if status != wire.StatusNotFound {
					t.Fatalf("a read of the evicted key returns %v", status)
				}
				return c, master, c.World.nodesExcept(master)[0]
			})
		})
	}
}

func TestAMergeDropsADoubtfulRenewalAndKeepsANewRecord(t *testing.T) {
	for _, outranks := range []bool{false, true} {
		c := startDurableLRU(t, 2)
		c.turnOver(func() {})
		holder := c.strandRenewal(strandedKey)
		holder.Crash(true)
		holder.Start()
		_ = c.Await("a view of its own", time.Minute, holder.Serves) // an error is in World.Err

		// Only the holder's side gets a new key of the same partition.
		newKey, want := 2, c.digest(strandedKey)
		for d := c.digest(newKey); d.Partition() != want.Partition(); d = c.digest(newKey) {
			newKey++
		}
		c.write(holder, wire.KindPut, newKey, wire.TTLNever)
		_ = c.World.Run(time.Second) // an error is in World.Err

		holder.Crash(false)
		c.rejoin(holder, c.World.nodesExcept(holder)[0], outranks)
		c.World.Net.Drop = nil
		_ = c.Await("the merge", time.Minute, c.IsConverged) // an error is in World.Err
		if c.has(strandedKey) || !c.has(newKey) {
			t.Errorf("outranks=%v: the renewed key exists: %v, the new one: %v", outranks, c.has(strandedKey), c.has(newKey))
		}
	}
}

func TestARenewalAfterACrashDoesNotOverrideTheWriteThatTheCrashLost(t *testing.T) {
	for name, kind := range map[string]wire.Kind{"put": wire.KindPut, "delete": wire.KindDelete} {
		t.Run(name, func(t *testing.T) {
			eachMerge(t, func(t *testing.T) (*lruCache, *Node, *Node) {
				c := startLRU(t, true)
				c.AllowSplitBrain = true
				old := c.write(nil, wire.KindPut, strandedKey, wire.TTLNever)
				c.ageUntilDue(strandedKey)
				c.settle()
				first, second := c.masterOf(strandedKey), c.replicaOf(strandedKey)

				// Both replicas crash, and only the second has the next write on its device.
				c.write(first, kind, strandedKey, wire.TTLNever)
				c.idle(5 * time.Millisecond)
				if err := second.proc.namespaces[0].store.Flush(); err != nil {
					t.Fatal(err)
				}
				first.crashAndLoseUnsynced()
				second.Crash(true)

				first.Start()
				c.idle(10 * time.Second)
				c.renew(first, strandedKey)
				c.idle(3 * time.Second)
				if w, m := c.stored(strandedKey); w != old || !m.Version.Stamp.IsRenewal() {
					t.Fatalf("got write %+v with %+v, want a renewal of the old value", w, m)
				}

				c.World.cutLinksFor(time.Hour, []*Node{second}, c.World.nodesExcept(second), true)
				return c, second, first
			})
		})
	}
}

// Otherwise one replica would evict the record long before the other, and either could be the next master.
func TestReplicasAreEqualAfterAViewChangeEndsARenewal(t *testing.T) {
	c := startDurableLRU(t, 2)
	c.write(nil, wire.KindPut, strandedKey, wire.TTLNever)
	c.ageUntilDue(strandedKey)
	c.settle()
	master, replica := c.masterOf(strandedKey), c.replicaOf(strandedKey)
	_, before := c.stored(strandedKey)

	c.dropAll(wire.KindReplicate)
	c.renew(master, strandedKey)
	c.run(50*time.Millisecond, nil)
	for _, n := range c.World.nodesExcept(master) {
		if n != replica {
			n.Crash(false)
		}
	}
	_ = c.World.Run(time.Second) // an error is in World.Err
	c.World.Net.Drop = nil
	c.idle(5 * time.Second)

	d := c.digest(strandedKey)
	want, _ := master.proc.namespaces[0].store.Meta(&d)
	if got, _ := replica.proc.namespaces[0].store.Meta(&d); got != want || got == before {
		t.Errorf("the replica has %+v, and the master %+v; want both to have the renewal", got, want)
	}
}

// A cutoff can take effect between a renewal's read and its write.
func TestTheStoreRejectsTheRenewalOfAnEvictedRecord(t *testing.T) {
	c := startLRU(t, false)
	c.write(nil, wire.KindPut, strandedKey, wire.TTLNever)
	c.settle()
	store, d := c.masterOf(strandedKey).proc.namespaces[0].store, c.digest(strandedKey)
	m, body, _ := store.Get(&d, nil)

	store.Evict(storage.Cutoffs{{Expiry: storage.AllRecords, Before: m.Version.Stamp.Next()}})
	m.Version.Stamp = m.Version.Stamp.AsRenewal()
	for _, when := range []string{"before", "after"} {
		if err := store.Put(&d, m, body); err == nil {
			t.Errorf("the renewal succeeds %s the sweep", when)
		}
		c.settle()
	}
}

// The delete finds no record, and so leaves no tombstone. Only the View in the replica's lineage shows that it may have happened.
func TestARenewalDoesNotUndoADurableDeleteOfACrashedNode(t *testing.T) {
	f := func(commitToDevice, restartsApart bool) {
		t.Run(fmt.Sprintf("commit=%v/apart=%v", commitToDevice, restartsApart), func(t *testing.T) {
			devices := DeviceConfig{Devices: 1, Blocks: 48, WriteBlock: 16 << 10, Latency: time.Millisecond, CommitToDevice: commitToDevice}
			c := newLRUCache(Config{Nodes: 2, Seed: 1}, NamespaceConfig{RF: 2, Available: true, DeviceConfig: devices}, 1000)
			defer c.Close()
			c.AllowSplitBrain = true

			master := c.strandRenewal(strandedKey)
			_, renewed := c.stored(strandedKey)
			other := c.World.nodesExcept(master)[0]
			master.Pause()
			_ = c.Await("a view of its own", time.Minute, func() bool { // an error is in World.Err
				return other.Serves() && len(other.View().Members) == 1
			})

			other.proc.namespaces[0].store.Evict(storage.Cutoffs{{Expiry: storage.AllRecords, Before: renewed.Version.Stamp}})
			c.write(other, wire.KindDelete, strandedKey, 0)
			if !commitToDevice { // a crash may lose the last second
				c.idle(time.Second)
			}
			other.Crash(true)

			master.Resume()
			c.idle(3 * time.Second)
			if restartsApart {
				other.Start()
				c.idle(10 * time.Second)
			}
			c.World.Net.HealAll()
			other.Start()
			c.idle(10 * time.Second)

			c.wantStrandedGone(t)
			if c.World.Err != nil {
				t.Error(c.World.Err)
			}
		})
	}
	f(true, false)
	f(true, true)
	f(false, false)
	f(false, true)
}

// The merge with one side raises the regime of a winner that has a TTL. The third side may have changed the record later still.
func TestTheLatestChangeOfThreeSidesWins(t *testing.T) {
	f := func(seed uint64, last wire.Kind, isInterrupted bool) {
		t.Run(fmt.Sprintf("seed=%d/delete=%v/interrupted=%v", seed, last == wire.KindDelete, isInterrupted), func(t *testing.T) {
			c := newLRUCache(Config{Nodes: 3, Seed: seed}, NamespaceConfig{RF: 3, Available: true, MemoryLimit: 3 * cacheMemory}, 10)
			defer c.Close()
			c.AllowSplitBrain = true

			c.write(nil, wire.KindPut, 0, cacheDay)
			c.write(nil, wire.KindPut, 1, cacheDay)
			c.settle()
			for _, n := range c.World.Nodes {
				c.World.cutLinksFor(time.Hour, []*Node{n}, c.World.nodesExcept(n), true)
			}
			c.run(4*time.Second, nil)
			changeViewTwice := func(n *Node) {
				for _, change := range []func(){n.Quiesce, n.Unquiesce} {
					change()
					c.run(time.Second, nil)
				}
			}

			// Further Views make node 1 the master of the merge. It writes second, and the key decides which node is last.
			master := c.World.Node(1)
			changeViewTwice(master)
			others := c.World.nodesExcept(master)
			for key := range others {
				c.write(others[key], wire.KindPut, key, cacheDay)
				c.run(100*time.Millisecond, nil)
				c.write(master, wire.KindPut, key, cacheDay)
				c.run(100*time.Millisecond, nil)
				c.write(others[1-key], last, key, cacheDay)
				c.run(100*time.Millisecond, nil)
			}

			c.dropAll(wire.KindMigrate)
			c.World.Net.HealAll()
			c.run(3*time.Second, nil)
			if isInterrupted {
				changeViewTwice(others[0])
			}
			c.World.Net.Drop = nil
			c.settle()

			for key := range others {
				if exists := c.has(key); exists != (last == wire.KindPut) { // has fails if an earlier write has won
					t.Errorf("key %d exists: %v", key, exists)
				}
			}
			if c.World.Err != nil {
				t.Error(c.World.Err)
			}
		})
	}

	// The seed decides whether all nodes meet in the same View.
	for seed := range uint64(3) {
		for _, last := range []wire.Kind{wire.KindPut, wire.KindDelete} {
			f(seed, last, false)
			f(seed, last, true)
		}
	}
}
