// Package clients tests embedded nodes with a real client library. It is apart from the tests of the Redis gateway, because
// go-redis takes almost as long to compile as the standard library, and make test should not wait for that.
package clients

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"headroom/hack/testmark"
	"headroom/node/server"
)

func TestARealClientLibraryWorksInBothModes(t *testing.T) {
	testmark.Slow(t)
	for _, clusterMode := range []bool{false, true} {
		t.Run(fmt.Sprint("cluster mode ", clusterMode), func(t *testing.T) {
			t.Parallel()
			nodes := startCluster(t, func(c *server.Config) {
				c.Namespaces = []server.NamespaceConfig{
					{Name: "default", Devices: []string{filepath.Join(c.DataDir, "device")}, DeviceSize: 256 << 20},
				}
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
func awaitSlotMap(t *testing.T, nodes []*server.Node) {
	eventually(t, "one slot map", func() bool {
		want := ask(t, nodes[0], "cluster", "slots")
		for _, n := range nodes {
			if ask(t, n, "cluster", "slots") != want || !strings.Contains(want, fmt.Sprintf("%040x", uint64(n.ID()))) {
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

	// A flush needs a view change, and is in doubt if that takes more than five seconds. Its error advises to repeat it.
	eventually(t, "the cluster confirms the flush", func() bool {
		err = c.FlushDB(ctx).Err()
		return err == nil || !strings.Contains(err.Error(), "did not confirm the truncation in time")
	})
	if err != nil {
		t.Fatal(err)
	}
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
	nodes := startCluster(t, func(c *server.Config) { c.RedisCluster = true })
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
		if got := ask(t, n, "eval", "return ARGV", 0, "x"); got != "[x]" {
			t.Errorf("a script without keys returns %s, want [x]", got)
		}
	}
}

const patience = 3 * time.Minute

// startCluster starts three nodes, and waits until their partitions have moved.
func startCluster(t *testing.T, change func(*server.Config)) (nodes []*server.Node) {
	t.Helper()
	const size = 3
	for range size {
		cfg := server.Config{
			Listen: "127.0.0.1:0", HTTP: "off", Insecure: true, DataDir: t.TempDir(), RedisProtocol: "127.0.0.1:0",
			HeartbeatInterval: 300 * time.Millisecond, // a busy machine must not cause a failover
		}
		if nodes != nil {
			cfg.Seeds = []string{nodes[0].Addr()}
		}
		change(&cfg)

		n, err := server.Start(t.Context(), cfg)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { n.Close() })
		nodes = append(nodes, n)
	}

	for _, n := range nodes {
		eventually(t, "all nodes have joined", func() bool { return len(n.Status().Members) == size })
	}
	for _, n := range nodes {
		eventually(t, "the node serves", func() bool {
			safe, _ := n.SafeToStop()
			return safe && n.Status().State == "serving" && strings.Contains(ask(t, n, "info"), "loading:0")
		})
	}
	return nodes
}

// ask sends a command to one node, and returns its reply or error as text.
func ask(t *testing.T, n *server.Node, command ...any) string {
	c := goredis.NewClient(&goredis.Options{Addr: n.RedisAddr(), ReadTimeout: patience, DialTimeout: patience})
	defer c.Close()

	reply, err := c.Do(t.Context(), command...).Result()
	if err != nil {
		return err.Error()
	}
	return fmt.Sprint(reply)
}

func eventually(t *testing.T, what string, ok func() bool) {
	t.Helper()
	for end := time.Now().Add(patience); !ok(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("gave up waiting until %s", what)
		}
	}
}
