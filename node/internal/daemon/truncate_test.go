package daemon

import (
	"errors"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/node/client"
	"headroom/node/hlc"
	"headroom/node/record"
	"headroom/node/wire"
)

func truncateSet(t *testing.T, n *Node, set string, beforeMS int64) {
	t.Helper()
	if err := (*gatewayNode)(&n.environment).Truncate(0, set, beforeMS); err != nil {
		t.Fatal(err)
	}
}

func counterKey(set string, i int) client.Key {
	return client.Key{Set: set, Value: record.Int(int64(i))}
}

// fillCounters sets n counters of a set to 100.
func fillCounters(t *testing.T, c *client.Client, set string, n int) {
	t.Helper()
	for i := range n {
		if err := c.Put(t.Context(), counterKey(set, i), []record.Bin{{Name: "v", Value: record.Int(100)}}); err != nil {
			t.Fatal(err)
		}
	}
}

func wantRecords(t *testing.T, c *client.Client, set string, want int) {
	t.Helper()
	got := 0
	if err := c.Scan(t.Context(), set, func(client.Record) error { got++; return nil }); err != nil || got != want {
		t.Errorf("a scan of set %q finds %d records (%v), want %d", set, got, err, want)
	}
}

// wantFreshCounters increments counters at once. Each must start from zero.
func wantFreshCounters(t *testing.T, c *client.Client, set string, n int) {
	t.Helper()
	var wg sync.WaitGroup
	for i := range n {
		wg.Go(func() {
			_, err := c.Operate(t.Context(), counterKey(set, i), []record.Op{{Kind: record.OpAdd, Bin: "v", Value: record.Int(1)}})
			r, readErr := c.Get(t.Context(), counterKey(set, i))
			if v, _ := r.Get("v"); err != nil || readErr != nil || v != record.Int(1) || r.Generation != 1 {
				t.Errorf("counter %d is %v with generation %d (%v, %v), want 1 and 1", i, v, r.Generation, err, readErr)
			}
		})
	}
	wg.Wait()
}

func TestTruncateIsAPointInTime(t *testing.T) {
	testmark.Slow(t)
	inBubble(t, 3, func(b *bubble) {
		t := b.t
		fillCounters(t, b.c, "s", 600)
		fillCounters(t, b.c, "other", 50)
		truncateSet(t, b.nodes[1], "s", 0)
		wantFreshCounters(t, b.c, "s", 200)
		wantRecords(t, b.c, "s", 200)
		wantRecords(t, b.c, "other", 50)
		b.await("the truncated records are deleted from all replicas", func() bool {
			var stored int64
			for _, n := range b.nodes {
				stored += n.namespaces[0].store.Stats().Records
			}
			return stored == 2*(200+50)
		})
		truncateSet(t, b.nodes[2], "", 0)
		wantRecords(t, b.c, "", 0)
	})
}

func TestATruncateSurvivesTheLossOfTheNodeThatTookIt(t *testing.T) {
	testmark.Slow(t)
	inBubble(t, 3, func(b *bubble) {
		t := b.t
		fillCounters(t, b.c, "s", 300)
		b.await("full redundancy", b.settled)
		truncateSet(t, b.nodes[3], "s", 0)
		isolated := func(x, y byte) bool { return x == 3 || y == 3 }
		b.net.cut.Store(&isolated)
		b.nodes[3].Close()
		delete(b.nodes, 3)
		b.await("a View of two", func() bool { return b.agreed(2) })
		wantRecords(t, b.c, "s", 0)
		wantFreshCounters(t, b.c, "s", 50)
	})
}

func TestATruncateReachesANodeThatWasAway(t *testing.T) {
	testmark.Slow(t)
	inBubble(t, 3, func(b *bubble) {
		t := b.t
		fillCounters(t, b.c, "s", 300)
		isolated := func(x, y byte) bool { return x == 3 || y == 3 }
		b.net.cut.Store(&isolated)
		b.await("a View of two", func() bool { return len(b.nodes[1].View().Members) == 2 })
		truncateSet(t, b.nodes[1], "s", 0)
		b.net.cut.Store(nil)
		b.await("one View of all", func() bool { return b.agreed(3) && b.settled() })
		wantRecords(t, b.c, "s", 0)
	})
}

// The node stops before the sweep has run. After the restart only the device can tell a
// record's set, so every kind of request has to read it.
func TestATruncateSurvivesARestartOnDevices(t *testing.T) {
	testmark.Slow(t)
	dir := t.TempDir()
	cfg := on(dir, 64*mib, filepath.Join(dir, "a.dev"))
	cfg.Node, cfg.Listen, cfg.HTTP = 1, "127.0.0.1:0", "off"
	start := func() (*Node, *client.Client) {
		n, err := Start(t.Context(), cfg)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { n.Close() })
		c, err := client.Dial(t.Context(), client.Config{Seeds: []string{n.Addr()}, Insecure: true, Timeout: patience})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		return n, c
	}
	n, c := start()
	fillCounters(t, c, "s", 100)
	fillCounters(t, c, "other", 10)
	truncateSet(t, n, "s", 0)
	n.Close()

	n, c = start()
	if _, err := c.Get(t.Context(), counterKey("s", 50)); !errors.Is(err, client.ErrNotFound) {
		t.Errorf("get of a truncated record: %v", err)
	}
	if err := c.Delete(t.Context(), counterKey("s", 51)); !errors.Is(err, client.ErrNotFound) {
		t.Errorf("delete of a truncated record: %v", err)
	}
	if err := c.Put(t.Context(), counterKey("s", 52), []record.Bin{{Name: "v", Value: record.Int(1)}}, client.WithGeneration(0)); err != nil {
		t.Errorf("create-only put of a truncated record: %v", err)
	}
	wantFreshCounters(t, c, "s", 10)
	wantRecords(t, c, "s", 11)
	wantRecords(t, c, "other", 10)
	eventually(t, "the sweep ends", func() bool { return !n.namespaces[0].Truncation.IsSweepPending() })
	if got := n.namespaces[0].store.Stats().Records; got != 21 {
		t.Errorf("%d records are stored, want 21", got)
	}
}

// restoreCounter writes a counter as a restore does.
func restoreCounter(t *testing.T, c *client.Client, key client.Key, written time.Time) {
	t.Helper()
	body, err := record.AppendBody(nil, key.Set, record.Value{}, []record.Bin{{Name: "v", Value: record.Int(100)}})
	digest, keyErr := key.Digest()
	done := make(chan error, 1)
	call := &client.Call{Kind: wire.KindPut, Digest: digest,
		Body: wire.AppendRestored(nil, hlc.Stamp(written.UnixMilli())<<16, body),
		Done: func(c *client.Call) { done <- c.Err }}
	if err := errors.Join(err, keyErr, c.Submit(call)); err != nil {
		t.Fatal(err)
	}
	if err := <-done; err != nil {
		t.Fatal(err)
	}
}

func TestTruncateGoesByWriteTimeAndSparesLaterRestores(t *testing.T) {
	testmark.Slow(t)
	inBubble(t, 3, func(b *bubble) {
		t := b.t
		old := time.Now().Add(-48 * time.Hour)
		restoreCounter(t, b.c, counterKey("s", 0), old)
		restoreCounter(t, b.c, counterKey("s", 1), old.Add(time.Hour))
		truncateSet(t, b.nodes[1], "s", old.Add(time.Minute).UnixMilli())
		wantRecords(t, b.c, "s", 1)
		truncateSet(t, b.nodes[1], "s", 0)
		restoreCounter(t, b.c, counterKey("s", 1), old)
		restoreCounter(t, b.c, counterKey("s", 2), old)
		time.Sleep(5 * time.Second) // of the bubble: the sweep runs
		wantRecords(t, b.c, "s", 2)
		for _, n := range b.nodes {
			if f := n.namespaces.foregroundStats(n.id); f.Requests != 0 {
				t.Errorf("node %s counts %d foreground requests, want none for restores, scans and the sweep", f.Node, f.Requests)
			}
		}
	})
}
