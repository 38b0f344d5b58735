package e2e

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"headroom/hack/rig"
	"headroom/hack/testmark"
	"headroom/node/client"
	"headroom/node/record"
)

// cacheUser streams pages through a cache, and meanwhile reads, overwrites and deletes sessions. It sends one request at a time,
// so it knows the only value that a session may have.
type cacheUser struct {
	*client.Client
	rand     *rand.Rand
	sessions [30]int64 // the value of each session; zero if it is deleted or a read has missed it
	pages    int64
	misses   int
}

// pagesPerTurnover is more than the cache holds.
const pagesPerTurnover = 1200

func cacheKey(n int64) client.Key { return client.Key{Value: record.Int(n)} }

// step writes a page, and uses the next session.
func (u *cacheUser) step(ctx context.Context) error {
	u.pages++
	if err := u.Put(ctx, cacheKey(-u.pages), []record.Bin{{Name: "v", Value: record.String(strings.Repeat("x", 8000))}}); err != nil {
		return err
	}

	id := u.pages % int64(len(u.sessions))
	r, err := u.Get(ctx, cacheKey(id))
	switch v, _ := r.Get("v"); {
	case errors.Is(err, client.ErrNotFound):
		if u.sessions[id] != 0 {
			u.misses++
		}
		u.sessions[id] = 0
	case err != nil:
		return err
	case !v.Equal(record.Int(u.sessions[id])):
		return fmt.Errorf("session %d has the old value %v, want %d", id, v, u.sessions[id])
	}

	// Most sessions are only read for longer than a turnover.
	logsIn := u.sessions[id] == 0 && u.rand.IntN(4) == 0
	switch change := u.rand.IntN(200); {
	case logsIn || change == 0:
		u.sessions[id] = u.pages
		err = u.Put(ctx, cacheKey(id), []record.Bin{{Name: "v", Value: record.Int(u.pages)}})
	case change == 1:
		u.sessions[id] = 0
		err = u.Delete(ctx, cacheKey(id))
	}
	if errors.Is(err, client.ErrNotFound) {
		return nil
	}
	return err
}

// runUntil takes steps until done returns true or a step fails.
func (u *cacheUser) runUntil(t *testing.T, done func() bool) {
	for !done() {
		if err := u.step(t.Context()); err != nil {
			t.Error(err)
			return
		}
		time.Sleep(2 * time.Millisecond)
	}
}

// turnOver replaces all pages of the cache.
func (u *cacheUser) turnOver(t *testing.T) {
	first := u.pages + 1
	u.runUntil(t, func() bool { return u.pages > first+pagesPerTurnover })
	if _, err := u.Get(t.Context(), cacheKey(-first)); !errors.Is(err, client.ErrNotFound) {
		t.Fatalf("the cache is not full: a read of an old page returns %v", err)
	}
}

func TestARollingUpgradeAndRollbackOfAFullLRUCacheReturnNoOldValue(t *testing.T) {
	t.Run("devices", func(t *testing.T) { upgradeLRUCache(t, new(string)) })
	t.Run("memory", func(t *testing.T) {
		testmark.Exhaustive(t)
		upgradeLRUCache(t, nil)
	})
}

func upgradeLRUCache(t *testing.T, device *string) {
	u := &upgradeTest{link: filepath.Join(scratchDir(t), "headroom-node"), old: previousProgram(t, "node"), new: program("node")}
	u.install(t, u.old)

	// Each node evicts above about 5 MiB, far below the usage at which writes stop.
	flags := map[string]string{"heartbeat-interval": slowHeartbeats, "evict-policy": "lru", "evict-used": "15", "memory-limit": "32MiB"}
	if device != nil {
		flags["device-size"] = "32MiB"
	}
	var err error
	if u.Rig, err = rig.Start(t.Context(), rig.Config{Binary: u.link, Nodes: 3, Device: device, Flags: flags, Rate: 1}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(u.Close)

	user := &cacheUser{Client: dial(t.Context(), t, u.Cluster), rand: rand.New(rand.NewPCG(1, 1))}
	user.turnOver(t)

	for _, path := range []string{u.new, u.old} {
		replacing, stop := context.WithCancel(t.Context())
		var load sync.WaitGroup
		t.Cleanup(load.Wait)
		load.Go(func() { user.runUntil(t, func() bool { return replacing.Err() != nil }) })
		for _, node := range u.Cluster.Names() {
			u.replace(t, node, path)
		}
		stop()
		load.Wait()

		// A cache may miss while its nodes restart. Afterwards, it must keep all sessions that are in use.
		end := user.pages + int64(len(user.sessions))
		user.runUntil(t, func() bool { return user.pages == end })
		t.Logf("%d reads missed during the change to %s", user.misses, path)
		user.misses = 0
		user.turnOver(t)
		if user.misses > 0 {
			t.Fatalf("after the change to %s, the cache has evicted %d sessions in use", path, user.misses)
		}
	}
}
