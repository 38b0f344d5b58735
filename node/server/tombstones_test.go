package server

import (
	"errors"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/node/client"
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

// fillSet stores ballast on all nodes, fills the rest of the namespace with records of the set, and returns their
// number. The ballast bypasses the network, which keeps the tests cheap.
func (b *bubble) fillSet(set string) (count int) {
	body, _ := record.AppendBody(nil, "ballast", record.Value{}, nil)
	meta := record.Meta{Version: record.Version{Regime: 1, Stamp: 1 << 16, Node: 1}, Generation: 1}
	for _, n := range b.nodes {
		store := n.namespaces[0].store
		for i := 0; store.Fullness(0, 0) < 0.95; i++ {
			d, _ := counterKey("ballast", i).Digest()
			if err := store.Put(&d, meta, body); err != nil {
				b.t.Fatal(err)
			}
		}
	}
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
	if testing.Short() {
		t.Skip("slow: run make test FULL=1")
	}
	testmark.SkipUnderRace(t)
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
			inBubbleWith(t, c.nodes, smallIndex(t, c.flash), func(b *bubble) {
				count := b.fillSet("s")
				c.remove(b, count)
				b.awaitSpaceFor(count)
				wantRecords(b.t, b.c, "s", 0)
			})
		})
	}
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
	for reason, number := range map[string]uint8{"absent nodes [node2]": 0, "linked clusters": 1} {
		t.Run(reason, func(t *testing.T) {
			var log lastMessage
			small := smallIndex(t, true)
			with := func(id byte, c *Config) {
				small(id, c)
				c.Number, c.Log = number, slog.New(slog.NewTextHandler(&log, nil))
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
		})
	}
}
