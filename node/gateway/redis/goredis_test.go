//go:build !nogoredis

package redis_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"headroom/hack/testmark"
	"headroom/node/internal/daemon"
)

func TestARealClientLibraryWorksInBothModes(t *testing.T) {
	testmark.Slow(t)
	for _, clusterMode := range []bool{false, true} {
		t.Run(fmt.Sprint("cluster mode ", clusterMode), func(t *testing.T) {
			t.Parallel()
			nodes := startCluster(t, 3, func(c *daemon.Config) {
				onDevice(c)
				c.RedisCluster = clusterMode
			})
			if clusterMode {
				awaitSlotMap(t, nodes)
			}
			c := goredis.NewUniversalClient(&goredis.UniversalOptions{
				Addrs: []string{nodes[0].RedisAddr()}, IsClusterMode: clusterMode, ReadTimeout: patience, DialTimeout: patience,
				PoolSize: 100, MaxRedirects: 100,
			})
			defer c.Close()

			checkKeyspace(t, c)
			checkHotCounter(t, c)
		})
	}
}

// awaitSlotMap waits until all nodes have the same slot map, with slots for each. A later move could make SCAN repeat keys.
func awaitSlotMap(t *testing.T, nodes []*daemon.Node) {
	var conns []*conn
	for _, n := range nodes {
		conns = append(conns, dial(t, n.RedisAddr()))
	}
	eventually(t, "one slot map", func() bool {
		want := conns[0].do("cluster slots")
		for i, n := range nodes {
			if conns[i].do("cluster slots") != want || !strings.Contains(want, fmt.Sprintf("%040x", uint64(n.ID()))) {
				return false
			}
		}
		return true
	})
}

// checkKeyspace writes keys, half of them to one partition, and then counts, scans and flushes them.
func checkKeyspace(t *testing.T, c goredis.UniversalClient) {
	ctx := t.Context()
	var want []string
	p := c.Pipeline()
	for i := range 600 {
		want = append(want, fmt.Sprint([]string{"k", "k{tag}"}[i%2], i))
		p.HSet(ctx, want[i], "f", i)
		p.Set(ctx, fmt.Sprint("k", -i-1), i, time.Hour)
	}
	if _, err := p.Exec(ctx); err != nil {
		t.Fatal(err)
	}
	eventually(t, "all nodes agree on the owners", func() bool { return c.DBSize(ctx).Val() == 1200 })

	var mu sync.Mutex
	var got []string
	scan := func(ctx context.Context, node *goredis.Client) error {
		mu.Lock()
		defer mu.Unlock()
		it := node.ScanType(ctx, 0, "k*", 7, "hash").Iterator()
		got = slices.AppendSeq(got, it.Vals(ctx))
		return it.Err()
	}
	var err error
	if cluster, ok := c.(*goredis.ClusterClient); ok {
		err = cluster.ForEachMaster(ctx, scan)
	} else {
		err = scan(ctx, c.(*goredis.Client))
	}
	slices.Sort(got)
	slices.Sort(want)
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("SCAN returns %d keys and %v, want each of %d once", len(got), err, len(want))
	}

	flushCluster(t, func() string { return c.FlushDB(ctx).String() }, "flushdb: OK")
	if n, err := c.DBSize(ctx).Result(); n != 0 || err != nil || c.HGet(ctx, want[0], "f").Err() != goredis.Nil {
		t.Errorf("after FLUSHDB: %d keys, %v", n, err)
	}
}

// checkHotCounter runs more transactions on one key at a time than the node queues for a record.
func checkHotCounter(t *testing.T, c goredis.UniversalClient) {
	ctx := t.Context()
	var wg sync.WaitGroup
	for range 100 {
		wg.Go(func() {
			tx := c.TxPipeline()
			first, second := tx.Incr(ctx, "n"), tx.Incr(ctx, "n")
			if _, err := tx.Exec(ctx); err != nil || second.Val() != first.Val()+1 {
				t.Errorf("a transaction got %v, %v and %v", first, second, err)
			}
		})
	}
	wg.Wait()

	if got := c.Get(ctx, "n").Val(); got != "200" {
		t.Errorf("the counter is %s, want 200", got)
	}
}

func TestScriptsAreAtomicInClusterMode(t *testing.T) {
	testmark.Slow(t)
	t.Parallel()
	nodes := startCluster(t, 3, func(c *daemon.Config) { c.RedisCluster = true })
	c := goredis.NewClusterClient(&goredis.ClusterOptions{
		Addrs: []string{nodes[0].RedisAddr()}, ReadTimeout: patience, DialTimeout: patience, MaxRedirects: 100,
	})
	defer c.Close()

	increment := goredis.NewScript("return redis.call('set', KEYS[1], (redis.call('get', KEYS[1]) or 0) + 1)")
	var wg sync.WaitGroup
	for i := range 100 {
		wg.Go(func() {
			if err := increment.Run(t.Context(), c, []string{fmt.Sprint("k", i%5)}).Err(); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()

	for i := range 5 {
		if got := c.Get(t.Context(), fmt.Sprint("k", i)).Val(); got != "20" {
			t.Errorf("counter %d is %s, want 20", i, got)
		}
	}
	for _, n := range nodes {
		dial(t, n.RedisAddr()).expect(eval("return ARGV", "0 x") + " -> *1 $1 x")
	}
}
