package daemon

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/node/client"
	"headroom/node/record"
)

func intKey(k int) client.Key { return client.Key{Value: record.Int(int64(k))} }

// countUp increments a record and rewrites two others until stop is set. Every call must succeed, and apply once.
func (b *bubble) countUp(key int, stop *atomic.Bool) {
	add := []record.Op{{Kind: record.OpAdd, Bin: "v", Value: record.Int(1)}}
	for count := 1; !stop.Load(); count++ {
		bins := []record.Bin{{Name: "v", Value: record.Int(int64(count))}}
		_, addErr := b.c.Operate(b.t.Context(), intKey(key), add)
		_, batchErr := b.c.BatchPut(b.t.Context(), []client.KeyBins{{Key: intKey(key + 1), Bins: bins}, {Key: intKey(key + 2), Bins: bins}})
		if err := errors.Join(addErr, batchErr); err != nil {
			b.t.Errorf("write %d of key %d: %v", count, key, err)
			return
		}

		for k := key; k <= key+2; k++ {
			if got, err := b.get(k); got != count || err != nil {
				b.t.Errorf("get %d = %d, %v; want %d", k, got, err, count)
				return
			}
		}
		time.Sleep(10 * time.Millisecond) // of the bubble
	}
}

// isStrong reports whether all nodes serve their namespace with strong consistency.
func (b *bubble) isStrong() bool {
	for _, n := range b.nodes {
		if ns := n.Status().Namespaces[0]; ns.Mode != "strong" || !ns.Strong.Open || ns.AwaitsStrong != "" {
			return false
		}
	}
	return true
}

func TestARollingRestartMakesANamespaceStrong(t *testing.T) {
	testmark.Slow(t)
	dir := t.TempDir()
	inMemory := func(id byte, c *Config) {
		c.DataDir, c.Namespaces = filepath.Join(dir, fmt.Sprint(id)), []NamespaceConfig{{Name: "default"}}
	}

	for name, with := range map[string]func(byte, *Config){"memory": inMemory, "devices": onMemoryDevices(t, 8<<20)} {
		t.Run(name, func(t *testing.T) {
			var strong []byte
			inBubbleWith(t, 3, func(id byte, c *Config) {
				with(id, c)
				c.Namespaces[0].Available = !slices.Contains(strong, id)
			}, func(b *bubble) {
				const kept, deleted, expired = 100, 100, 101 // keys below kept stay
				b.fill(kept + 1)
				bins := []record.Bin{{Name: "v", Value: record.Int(1)}}
				putErr := b.c.Put(b.t.Context(), intKey(expired), bins, client.WithTTL(time.Second))
				if err := errors.Join(putErr, b.c.Delete(b.t.Context(), intKey(deleted))); err != nil {
					b.t.Fatal(err)
				}
				time.Sleep(2 * time.Second) // of the bubble

				var stop atomic.Bool
				var wg sync.WaitGroup
				defer wg.Wait()
				defer stop.Store(true)
				for worker := range 4 {
					wg.Go(func() { b.countUp(1000+10*worker, &stop) })
				}

				for id := byte(1); id <= 3; id++ {
					if why := b.nodes[id].Status().Namespaces[0].AwaitsStrong; strings.Contains(why, "consistency: available") != (id > 1) {
						b.t.Errorf("before the restart of node %d, the namespace waits for %q", id, why)
					}
					b.leave(id)
					strong = append(strong, id)
					b.start(id, 10+id, 3)
					b.await("full redundancy", func() bool { return b.agreed(3) && b.settled() })
				}
				b.await("strong consistency", b.isStrong)

				b.check(kept, same)
				for _, k := range []int{deleted, expired} {
					if _, err := b.get(k); !errors.Is(err, client.ErrNotFound) {
						b.t.Errorf("get %d: %v, want not found", k, err)
					}
				}
			})
		})
	}
}

func TestASingleNodeBecomesStrongForGood(t *testing.T) {
	testmark.Slow(t)
	dir := t.TempDir()
	available := on(dir, 32*mib, filepath.Join(dir, "a.dev"))
	strong := on(dir, 32*mib, filepath.Join(dir, "a.dev"))
	available.Namespaces[0].Available = true

	n := startWith(t, available)
	if err := dialInsecure(t, n).Put(t.Context(), intKey(1), []record.Bin{{Name: "v", Value: record.Int(1)}}); err != nil {
		t.Fatal(err)
	}
	n.Leave(t.Context())
	n.Close()

	for range 2 {
		n = startWith(t, strong)
		eventually(t, "strong consistency", func() bool { return n.Status().Namespaces[0].Mode == "strong" })
		if _, err := dialInsecure(t, n).Get(t.Context(), intKey(1)); err != nil {
			t.Errorf("get: %v", err)
		}
		n.Leave(t.Context())
		n.Close()
	}
	says(t, "available again", available, "cannot go back")
}
