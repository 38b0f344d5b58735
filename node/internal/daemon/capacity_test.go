package daemon

import (
	"fmt"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"headroom/hack/testmark"
	"headroom/node/storage"
)

func TestCapacityIsAnnouncedBeforeWritesStop(t *testing.T) {
	f := func(name string, st storage.Stats, memory, device int64, want fullness) {
		t.Helper()
		usages := []storage.Usage{{Used: memory, Capacity: 900}, {Used: device, Capacity: 500}}
		if got := fullnessOf(st, fullestResource(st, usages)); got != want {
			t.Errorf("%s: %v, want %v", name, got, want)
		}
	}
	f("empty", storage.Stats{}, 0, 0, hasFreeSpace)
	f("memory at 80 % of its limit", storage.Stats{}, 800, 0, hasFreeSpace)
	f("memory at 82 %", storage.Stats{}, 820, 440, nearlyFull)
	f("a device at 44 % of 50 %", storage.Stats{}, 0, 440, hasFreeSpace)
	f("a device at 46 %", storage.Stats{}, 800, 460, nearlyFull)
	f("writes are refused", storage.Stats{StopWrites: true}, 0, 0, writesStopped)
}

func TestINFOAndMetricsShowTheResourceThatStopsWrites(t *testing.T) {
	testmark.Slow(t)
	f := func(name string, ns NamespaceConfig, valueBytes int, wantResource string) {
		t.Run(name, func(t *testing.T) {
			ns.Name = "default"
			if ns.DeviceSize > 0 {
				ns.Devices = []string{filepath.Join(t.TempDir(), "device")}
			}
			n, _, _ := twoDoors(t, func(c *Config) {
				withRedisAndHTTP(c)
				c.DataDir = t.TempDir()
				c.Namespaces = []NamespaceConfig{ns}
			})
			number := func(text, prefix string) float64 {
				v, _ := strconv.ParseFloat(regexp.MustCompile(`\n` + regexp.QuoteMeta(prefix) + `(\S+)`).FindStringSubmatch(text)[1], 64)
				return v
			}
			if info := sendRedis(t, n, "info"); number(info, "used_memory:") > number(info, "maxmemory:")/4 {
				t.Errorf("an empty node reports %s", info)
			}

			for round, replies := 0, ""; !strings.Contains(replies, "-OOM"); round++ {
				var commands strings.Builder
				for i := range min(1000, 2<<20/valueBytes) {
					fmt.Fprintf(&commands, "setrange %d-%d %d x\n", round, i, valueBytes)
				}
				replies = sendRedis(t, n, commands.String())
			}

			eventually(t, "INFO shows a full "+wantResource, func() bool { // it is cached for a second
				info := sendRedis(t, n, "info")
				ratio := number(info, "used_memory:") / number(info, "maxmemory:")
				return ratio > 0.95 && ratio < 1.1 && strings.Contains(info, "headroom_fullest_resource:"+wantResource)
			})
			metrics := scrapeMetrics(t, n)
			if got := number(metrics, `headroom_usage_ratio{namespace="default",resource="`+wantResource+`"} `); got < 0.95 || got > 1.1 {
				t.Errorf("headroom_usage_ratio is %v, want about 1", got)
			}
			if got := number(metrics, `headroom_memory_limit_bytes{namespace="default"} `); got != float64(ns.MemoryLimit) {
				t.Errorf("headroom_memory_limit_bytes is %v, want %v", got, ns.MemoryLimit)
			}
		})
	}
	f("memory", NamespaceConfig{MemoryLimit: 16 << 20}, 10_000, "memory")
	f("device", NamespaceConfig{MemoryLimit: 64 << 20, DeviceSize: 64 << 20, StopWritesUsed: 40}, 50_000, "device")
	f("index", NamespaceConfig{MemoryLimit: minMemoryLimit, DeviceSize: 256 << 20}, 1, "memory")
}
