package redis_test

import (
	"fmt"
	"strings"
	"testing"

	"headroom/hack/testmark"
	"headroom/node/internal/daemon"
)

func TestAFullLRUCacheKeepsTheKeysInUseAndTakesEveryWrite(t *testing.T) {
	testmark.Slow(t)
	page := strings.Repeat("x", 8000)
	for name, limit := range map[string]func(*daemon.Config){
		"memory": func(c *daemon.Config) { c.Namespaces[0].MemoryLimit, c.Namespaces[0].EvictUsed = 8<<20, 85 },
		"device": func(c *daemon.Config) {
			onDevice(c)
			c.Namespaces[0].DeviceSize, c.Namespaces[0].WriteBlock = 16<<20, 128<<10
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := startCluster(t, 1, func(c *daemon.Config) {
				limit(c)
				c.Namespaces[0].EvictLRU = true
			})[0]
			c := dial(t, n.RedisAddr())
			c.expect("config get maxmemory-policy -> *2 $16 maxmemory-policy $11 allkeys-lru",
				"set read 1 pxat 4000000000123 -> +OK", "hset hash f 1 -> :1", "set session 1 ex 1800 -> +OK", "set inspected 1 -> +OK")

			// The pages have no TTL, or a longer one than the session.
			for round := range 80 {
				var writes []string
				for i := range 30 {
					writes = append(writes, fmt.Sprintf("set page:%d:%d %s%s -> +OK", round, i, page, []string{"", " ex 86400"}[i%2]))
				}
				c.expect(writes...)
				eventually(t, "eviction has caught up", func() bool {
					s := n.Status().Namespaces[0]
					return s.UsedPct <= float64(s.Limits.EvictUsedPct)
				})

				c.expect("get read -> $1 1", "hget hash f -> $1 1", "get session -> $1 1", "set session 1 ex 1800 -> +OK")
				c.pipeline("exists inspected", "ttl inspected", "type inspected")
				if round%4 == 0 {
					c.do("keys inspected")
				}
			}

			c.expect("exists inspected page:0:0 page:0:1 -> :0", "pexpiretime read -> :4000000000123", "ttl hash -> :-1")
			if s := n.Status().Namespaces[0]; s.Renewals == 0 || s.Capacity != "roomy" {
				t.Errorf("%d renewals, and the capacity is %q; want some, and no warning", s.Renewals, s.Capacity)
			}
		})
	}
}
