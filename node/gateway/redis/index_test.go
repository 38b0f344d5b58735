package redis_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/node/internal/daemon"
)

// The client's node masters about a third of the keys, and forwards the commands for the others.
func TestTheIndexAnswersWhatItKnowsExactly(t *testing.T) {
	testmark.Slow(t)
	for _, strong := range []bool{false, true} {
		t.Run(fmt.Sprint("strong=", strong), func(t *testing.T) {
			t.Parallel()
			nodes := startCluster(t, 3, func(c *daemon.Config) {
				onDevice(c)
				c.Namespaces[0].DeviceSize, c.Namespaces[0].WriteBlock = 64<<20, 128<<10
				c.Namespaces[0].ReadCacheSize = new(int64)
				c.Namespaces[0].Strong = strong
			})
			c := dial(t, nodes[0].RedisAddr())
			deviceReads := func() (sum uint64) {
				for _, n := range nodes {
					sum += n.Status().Devices[0].Load.Reads
				}
				return sum
			}

			// forKeys runs a command for 20 keys, and returns the number of device reads.
			forKeys := func(line string) uint64 {
				t.Helper()
				var lines []string
				for i := range 20 {
					lines = append(lines, strings.ReplaceAll(line, "#", fmt.Sprint(i)))
				}
				before := deviceReads()
				c.expect(lines...)
				return deviceReads() - before
			}

			forKeys("set plain# v -> +OK")
			forKeys("set expiring# v pxat 4000000000123 -> +OK")
			eventually(t, "the keys have left the write buffers", func() bool {
				forKeys("set filler# " + strings.Repeat("x", 100_000) + " -> +OK")
				return forKeys("get plain# -> $1 v") >= 20 && forKeys("get expiring# -> $1 v") >= 20
			})

			for _, line := range []string{"exists plain# expiring# none# -> :2", "ttl plain# -> :-1", "pexpiretime none# -> :-2"} {
				if n := forKeys(line); n > 0 {
					t.Errorf("%s: %d device reads", line, n)
				}
			}
			forKeys("pexpiretime expiring# -> :4000000000123")

			forKeys("set brief# v px 1 -> +OK")
			time.Sleep(5 * time.Millisecond)
			forKeys("exists brief# -> :0")

			flushCluster(t, func() string { return c.do("flushdb") }, "+OK")
			forKeys("exists plain# -> :0")
		})
	}
}
