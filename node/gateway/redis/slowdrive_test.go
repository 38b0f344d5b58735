package redis_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/node/internal/daemon"
)

const slowDrive = `version: 1
name: slow
channels: 16
service:
  - {op: read, size: 4KiB, p0: 1ms, p100: 2ms}
  - {op: write, size: 1MiB, p0: 1ms, p100: 2ms}
  - {op: sync, p0: 1ms, p100: 2ms}
iops: {read: 100/s}
`

// The drive is so slow that any machine overloads it.
func TestASlowDriveRejectsTheExcessButNoBulkLoad(t *testing.T) {
	testmark.Slow(t)
	n := startCluster(t, 1, func(c *daemon.Config) {
		profile := filepath.Join(t.TempDir(), "drive.yaml")
		if err := os.WriteFile(profile, []byte(slowDrive), 0o600); err != nil {
			t.Fatal(err)
		}
		c.Namespaces[0].Devices = []string{"emulated:" + profile + "@1:" + filepath.Join(c.DataDir, "device")}
		c.Namespaces[0].DeviceSize = 128 << 20
		c.Namespaces[0].ReadCacheSize = new(int64)
	})[0]

	// The large values push the small ones out of the blocks that the node keeps in memory.
	const keys = 5000
	var sets, gets []string
	for i := range keys {
		sets, gets = append(sets, fmt.Sprintf("set k%d v", i)), append(gets, fmt.Sprint("get k", i))
	}
	for i := range 400 {
		sets = append(sets, fmt.Sprintf("set large%d %s", i, strings.Repeat("x", 100_000)))
	}
	bulk := dial(t, n.RedisAddr())
	expectAll := func(commands []string, want string) {
		t.Helper()
		for i, got := range bulk.pipeline(commands...) {
			if got != want {
				t.Fatalf("%.20s in a bulk load = %s, want %s", commands[i], got, want)
			}
		}
	}
	expectAll(sets, "+OK")

	// Each client reads until the node has rejected some client.
	var nextKey, rejections atomic.Int64
	var clients sync.WaitGroup
	end := time.Now().Add(time.Minute)
	for range 300 {
		c := dial(t, n.RedisAddr())
		clients.Go(func() {
			for rejections.Load() == 0 && time.Now().Before(end) {
				switch got := c.do(gets[nextKey.Add(1)%keys]); {
				case strings.HasPrefix(got, "-UNAVAILABLE the cluster is overloaded"):
					rejections.Add(1)
				case got != "$1 v":
					t.Errorf("get = %s, want the value or an overload", got)
				}
			}
		})
	}
	for rejections.Load() == 0 && time.Now().Before(end) {
		time.Sleep(10 * time.Millisecond)
	}

	expectAll(gets[keys-200:], "$1 v")
	clients.Wait()
	if rejections.Load() == 0 {
		t.Error("no read was rejected")
	}
	bulk.expect("strlen k0 -> :1")
}
