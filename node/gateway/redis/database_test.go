package redis_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/node/internal/daemon"
	"headroom/node/redis"
)

func TestDBSIZEAsksEachMasterOnce(t *testing.T) {
	testmark.Slow(t)
	t.Parallel()
	nodes := startCluster(t, 3, nil)
	c := dial(t, nodes[0].RedisAddr())
	for database, keys := range []int{1500, 700} {
		lines := []string{fmt.Sprintf("select %d -> +OK", database)}
		for i := range keys {
			lines = append(lines, fmt.Sprintf("set k%d v%s -> +OK", i, []string{"", " ex 9999"}[i%2]))
		}
		c.expect(append(lines, "del k0 k1 k3 -> :3")...)
	}

	// Every reply must be right, also those from before the counters can be used.
	expectCounted := func(want string) {
		t.Helper()
		eventually(t, "DBSIZE takes one query for each other node", func() bool {
			before := nodes[0].Status().Namespaces[0].Forwarded
			c.expect("dbsize -> " + want)
			return nodes[0].Status().Namespaces[0].Forwarded-before == uint64(len(nodes)-1)
		})
	}
	expectCounted(":697")

	var keys, expiring int
	for _, n := range nodes {
		var k, e int
		_, line, _ := strings.Cut(dial(t, n.RedisAddr()).do("info keyspace"), "db0:")
		if _, err := fmt.Sscanf(line, "keys=%d,expires=%d", &k, &e); err != nil {
			t.Fatal(err)
		}
		keys, expiring = keys+k, expiring+e
	}
	if keys != 1497 || expiring != 748 {
		t.Errorf("INFO counts %d keys and %d with a TTL, want 1497 and 748", keys, expiring)
	}

	flushCluster(t, func() string { return c.do("flushdb") }, "+OK")
	expectCounted(":0")
	c.expect("select 0 -> +OK")
	expectCounted(":1497")

	fourth, err := daemon.Start(t.Context(), daemon.Config{
		Listen: "127.0.0.1:0", HTTP: "off", Insecure: true, DataDir: t.TempDir(), Seeds: []string{nodes[0].Addr()},
		HeartbeatInterval: 300 * time.Millisecond, Namespaces: []daemon.NamespaceConfig{{Name: "default"}},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer fourth.Close()
	nodes = append(nodes, fourth)
	expectCounted(":1497")
}

func TestExpiredKeysDoNotCountInASmallDatabaseOrForACopy(t *testing.T) {
	testmark.Slow(t)
	t.Parallel()
	c := dial(t, startCluster(t, 1, nil)[0].RedisAddr())
	setBriefKeys := func(count int) {
		var lines []string
		for i := range count {
			lines = append(lines, fmt.Sprintf("set k%d v px 1 -> +OK", i))
		}
		c.expect(lines...)
		time.Sleep(1100 * time.Millisecond) // the index has the expiry in whole seconds
	}

	c.expect("set lasting v ex 9999 -> +OK")
	setBriefKeys(100)
	c.expect("dbsize -> :1")

	setBriefKeys(1000)
	c.expect("client setname "+redis.CopyClientName+" -> +OK", "dbsize -> :1")
}
