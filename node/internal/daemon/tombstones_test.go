package daemon

import (
	"errors"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/node/client"
	"headroom/node/hlc"
	"headroom/node/record"
	"headroom/node/retention"
)

// smallIndex configures a namespace whose memory-limit is reached first.
func smallIndex(t *testing.T, flash bool) func(byte, *Config) {
	onDevices := onMemoryDevices(t, 8*mib)
	return func(id byte, c *Config) {
		c.Namespaces = []NamespaceConfig{{Name: "default"}}
		if flash {
			onDevices(id, c)
		}
		c.Namespaces[0].MemoryLimit = minMemoryLimit
	}
}

// storeBallast fills all nodes up to a share of their capacity. It bypasses the network, which keeps the tests cheap.
func (b *bubble) storeBallast(share float64) {
	body, _ := record.AppendBody(nil, "ballast", record.Value{}, nil)
	meta := record.Meta{Version: record.Version{Regime: 1, Stamp: 1 << 16, Node: 1}, Generation: 1}
	for _, n := range b.nodes {
		store := n.namespaces[0].store
		for i := 0; store.Fullness(0, 0) < share; i++ {
			d, _ := counterKey("ballast", i).Digest()
			if err := store.Put(&d, meta, body); err != nil {
				b.t.Fatal(err)
			}
		}
	}
}

// fillSet stores ballast, fills the rest of the namespace with records of the set, and returns their number.
func (b *bubble) fillSet(set string) (count int) {
	b.storeBallast(0.95)
	for b.putCounter(set, count) == nil {
		count++
	}
	if err := b.putCounter(set, count); !errors.Is(err, client.ErrStopWrites) || count < 100 {
		b.t.Fatalf("after %d records: %v, want the namespace full", count, err)
	}
	return count
}

func (b *bubble) putCounter(set string, i int) error {
	return b.c.Put(b.t.Context(), counterKey(set, i), []record.Bin{{Name: "v", Value: record.Int(1)}})
}

func (b *bubble) deleteSet(set string, count int) {
	for i := range count {
		if err := b.c.Delete(b.t.Context(), counterKey(set, i)); err != nil {
			b.t.Fatal(err)
		}
	}
}

// awaitSpaceFor waits until nine tenths of count new records have been accepted.
func (b *bubble) awaitSpaceFor(count int) {
	b.t.Helper()
	written := 0
	b.await("space for new records", func() bool {
		for written < count*9/10 && b.putCounter("new", written) == nil {
			written++
		}
		time.Sleep(20 * time.Millisecond) // of the bubble
		return written == count*9/10
	})
}

func TestRemovedRecordsFreeAFullNamespace(t *testing.T) {
	testmark.Slow(t)
	deleteAll := func(b *bubble, count int) { b.deleteSet("s", count) }
	for _, c := range []struct {
		name   string
		nodes  int
		flash  bool
		remove func(b *bubble, count int)
	}{
		{"delete in memory", 2, false, deleteAll},
		{"delete on flash", 2, true, deleteAll},
		{"delete and restart one node", 2, true, func(b *bubble, count int) {
			b.deleteSet("s", count)
			b.crash(1)
			b.start(1, 11, 2)
		}},
		{"delete, lose a node, and get it back", 2, true, func(b *bubble, count int) {
			b.crash(2)
			b.await("a view of one", func() bool { return b.agreed(1) })
			b.deleteSet("s", count)
			// A pass over the devices frees only the entries that the reaper had purged when it began. The others
			// wait until their space is needed.
			store := b.nodes[1].namespaces[0].store
			b.await("a purge", func() bool {
				st := store.Stats()
				return st.Tombstones == st.Obsolete && !store.NeedsCleanup()
			})
			b.start(2, 12, 2)
			b.await("two complete replicas", func() bool { return b.agreed(2) && b.redundant() })
		}},
		{"shorten the TTL", 1, true, func(b *bubble, count int) {
			b.nodes[1].namespaces[0].store.SetMemoryLimit(0)
			for i := range count {
				bins := []record.Bin{{Name: "v", Value: record.Int(2)}}
				if err := b.c.Put(b.t.Context(), counterKey("s", i), bins, client.WithTTL(time.Second)); err != nil {
					b.t.Fatal(err)
				}
			}
			b.nodes[1].namespaces[0].store.SetMemoryLimit(minMemoryLimit)
			time.Sleep(retention.ReapPassDuration) // of the bubble
		}},
		{"truncate the namespace", 1, true, func(b *bubble, _ int) { truncateSet(b.t, b.nodes[1], "", 0) }},
		{"truncate a set while a node is absent", 2, true, func(b *bubble, _ int) {
			b.crash(2)
			b.await("a view of one", func() bool { return b.agreed(1) })
			truncateSet(b.t, b.nodes[1], "s", 0)
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			inBubbleWith(t, c.nodes, asAP(smallIndex(t, c.flash)), func(b *bubble) {
				count := b.fillSet("s")
				c.remove(b, count)
				b.awaitSpaceFor(count)
				wantRecords(b.t, b.c, "s", 0)
			})
		})
	}
}

// Locks are created and deleted. The counters of rate limiters get their TTL in a second write. Both leave tombstones.
func TestDeletesFreeAFullStrongNamespaceWithinThreeMinutes(t *testing.T) {
	testmark.Slow(t)
	inBubbleWith(t, 1, smallIndex(t, true), func(b *bubble) {
		count := b.fillSet("s")
		b.deleteSet("s", count)
		time.Sleep(3 * time.Minute) // of the bubble
		b.awaitSpaceFor(count)
	})
}

func TestLocksAndRateLimitersKeepWorkingAfterANodeIsLost(t *testing.T) {
	testmark.Slow(t)
	for name, flash := range map[string]bool{"in memory": false, "on flash": true} {
		t.Run(name, func(t *testing.T) {
			inBubbleWith(t, 2, asAP(smallIndex(t, flash)), func(b *bubble) {
				b.storeBallast(0.93)
				time.Sleep(5 * time.Minute) // of the bubble; the nodes trust their clocks
				b.crash(2)
				b.await("a view of one", func() bool { return b.agreed(1) })

				ctx, bins := b.t.Context(), []record.Bin{{Name: "v", Value: record.Int(1)}}
				before := b.nodes[1].View().Key
				for i := range 2000 {
					lock, counter := counterKey("lock", i), counterKey("limit", i)
					err := errors.Join(
						b.c.Put(ctx, lock, bins, client.WithTTL(30*time.Second)), b.c.Delete(ctx, lock),
						b.c.Put(ctx, counter, bins), b.c.Put(ctx, counter, bins, client.WithTTL(time.Second)))
					if err != nil {
						b.t.Fatalf("round %d: %v; %s", i, err, b.namespaceOf(1).TombstoneCause)
					}
					time.Sleep(100 * time.Millisecond) // of the bubble
				}
				if purges := b.nodes[1].View().Key.Counter - before.Counter; purges < 3 {
					b.t.Errorf("proves nothing: %d purges were needed", purges)
				}
			})
		})
	}
}

func TestTombstonesArePurgedWhenTheyLeaveNoSpaceForARebuild(t *testing.T) {
	testmark.Slow(t)
	inBubbleWith(t, 3, smallIndex(t, false), func(b *bubble) {
		// The survivors can hold the live records twice, but not together with the tombstones.
		meta := record.Meta{Version: record.Version{Regime: 1, Stamp: hlc.Stamp(time.Now().UnixMilli()) << 16, Node: 1}, Tombstone: true}
		plan := b.nodes[1].namespaces[0].CommittedPlan()
		b.fill(200)
		b.crash(3)
		for i := 0; b.nodes[1].namespaces[0].store.Fullness(0, 0) < 0.95; i++ {
			d, _ := counterKey("deleted", i).Digest()
			for _, m := range plan.Plan.Partitions[d.Partition()].Replicas {
				if n := b.nodes[byte(plan.View.Members[m].Node)]; n != nil {
					_, _, _, _ = n.namespaces[0].store.PutNewer(&d, meta, nil) // the loop ends before a store is full
					n.namespaces[0].Reaper.RecordTTLOrTombstone()
				}
			}
		}

		b.await("declined replicas", func() bool { return b.nodes[1].core.OwnProgress().FillsDeclined })
		b.await("a purge", func() bool { return b.namespaceOf(1).Tombstones == 0 })
		b.await("two complete replicas", func() bool { return b.agreed(2) && b.redundant() })
		b.check(200, func(k int) int { return k })
	})
}

func TestExpiredRecordsFreeAFullNamespaceAtOnce(t *testing.T) {
	inBubbleWith(t, 1, smallIndex(t, false), func(b *bubble) {
		time.Sleep(5 * time.Minute) // of the bubble; the node trusts its clock
		bins, began := []record.Bin{{Name: "v", Value: record.Bytes(make([]byte, 1000))}}, time.Now()
		put := func(i int) error {
			return b.c.Put(b.t.Context(), counterKey("s", i), bins, client.WithTTL(10*time.Second))
		}
		count := 0
		for put(count) == nil {
			count++
		}
		time.Sleep(15*time.Second - time.Since(began))
		for i := range count / 2 {
			if err := put(count + i); err != nil || count < 100 {
				b.t.Fatalf("record %d after %d have expired: %v", i, count, err)
			}
		}
	})
}

// lastMessage is a log that remembers its last line about space.
type lastMessage struct {
	mu   sync.Mutex
	line string
}

func (l *lastMessage) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if strings.Contains(string(p), "out of space") {
		l.line = string(p)
	}
	return len(p), nil
}

func TestTombstonesThatMustStayAreNamedAsTheCause(t *testing.T) {
	const reason = "linked clusters"
	var log lastMessage
	small := smallIndex(t, true)
	with := func(id byte, c *Config) {
		small(id, c)
		c.Number, c.Log = 1, slog.New(slog.NewTextHandler(&log, nil))
	}
	inBubbleWith(t, 2, with, func(b *bubble) {
		count := b.fillSet("s")
		if cause := b.namespaceOf(1).TombstoneCause; cause != "" {
			b.t.Errorf("without tombstones, the cause is %q", cause)
		}
		b.crash(2)
		b.await("a view of one", func() bool { return b.agreed(1) })
		b.deleteSet("s", count)
		time.Sleep(15 * time.Second) // of the bubble
		if ns := b.namespaceOf(1); ns.Tombstones != uint64(count) || !strings.Contains(ns.TombstoneCause, reason) {
			b.t.Errorf("%d tombstones with the cause %q, want %d because of %s", ns.Tombstones, ns.TombstoneCause, count, reason)
		}
	})
	if !strings.Contains(log.line, reason) || strings.Contains(log.line, "delete records") {
		t.Errorf("the log says %q", log.line)
	}
}
