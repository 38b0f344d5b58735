package redis_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/daemon"
	"headroom/node/record"
)

// Each node is the key's master, its replica or neither, and the master is in another zone for two of them.
func TestEveryNodeServesPartialReads(t *testing.T) {
	t.Parallel()
	var rack cluster.RackID
	nodes := startCluster(t, 3, func(c *daemon.Config) {
		rack++
		c.Rack = rack
	})
	counts := func() (writes, zoneReads uint64) {
		for _, n := range nodes {
			s := n.Status().Namespaces[0]
			writes += s.Writes
			zoneReads += s.ZoneReads
		}
		return writes, zoneReads
	}

	large := strings.Repeat("x", 100<<10)
	repeats := record.MaxSize/len(large) + 2 // their replies do not fit into a frame
	dial(t, nodes[0].RedisAddr()).expect("hset h small 1 large "+large+" -> :2", "pexpireat h 4000000000123 -> :1")
	writesBefore, _ := counts()
	for _, n := range nodes {
		c := dial(t, n.RedisAddr())
		c.expect("hget h small -> $1 1", "hlen h -> :2", "pexpiretime h -> :4000000000123", "strlen h -> -WRONGTYPE…", "hlen none -> :0")
		c.expect(fmt.Sprintf("hmget h%s -> *%d%s", strings.Repeat(" large", repeats), repeats, strings.Repeat(" $102400 "+large, repeats)))
	}
	writes, zoneReads := counts()
	if writes != writesBefore {
		t.Errorf("%d reads counted as writes", writes-writesBefore)
	}
	if zoneReads == 0 {
		t.Error("the replica supplied no value")
	}

	for _, n := range nodes {
		c := dial(t, n.RedisAddr())
		c.expect("set s " + large + " px 1 -> +OK")
		time.Sleep(3 * time.Millisecond)
		c.expect("strlen s -> :0", "pttl s -> :-2")
	}
}
