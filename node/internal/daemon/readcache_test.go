package daemon

import (
	"strings"
	"testing"

	"headroom/node/cgroup"
	"headroom/node/record"
	"headroom/node/sizing"
)

func TestAHotKeyStaysOffTheDeviceUnlessTheCacheIsOff(t *testing.T) {
	const gets = 20
	f := func(size *int64, wantDeviceReads uint64) {
		onDevices := onMemoryDevices(t, 8<<20)
		configure := func(id byte, c *Config) {
			onDevices(id, c)
			c.Namespaces[0].ReadCacheSize = size
		}
		inBubbleWith(t, 1, configure, func(b *bubble) {
			// The later records push the first out of the write buffers.
			bins := []record.Bin{{Name: "v", Value: record.String(strings.Repeat("x", 60_000))}}
			for i := range 10 {
				if err := b.c.Put(b.t.Context(), counterKey("hot", i), bins); err != nil {
					b.t.Fatal(err)
				}
			}
			store := b.nodes[1].namespaces[0].store
			if err := store.Flush(); err != nil {
				b.t.Fatal(err)
			}

			for range gets {
				r, err := b.c.Get(b.t.Context(), counterKey("hot", 0))
				if v, _ := r.Get("v"); err != nil || v != bins[0].Value {
					b.t.Fatalf("the get has a wrong value, or the error %v", err)
				}
			}
			if got := store.Devices()[0].DeviceReads; got != wantDeviceReads {
				b.t.Errorf("%d device reads, want %d", got, wantDeviceReads)
			}

			switch cache := b.namespaceOf(1).ReadCache; {
			case (cache == nil) != (size != nil):
				b.t.Errorf("the status has the read cache %+v", cache)
			case cache != nil && (cache.Hits != gets-wantDeviceReads || cache.Misses != wantDeviceReads):
				b.t.Errorf("%d hits and %d misses, want %d and %d", cache.Hits, cache.Misses, gets-wantDeviceReads, wantDeviceReads)
			}
		})
	}

	f(nil, 2)
	f(new(int64), gets)
}

func TestOnlyALargeReadCacheLowersTheDerivedMemoryLimit(t *testing.T) {
	usable := cgroup.Usable().Memory
	f := func(size *int64, want int64) {
		onDevices := onMemoryDevices(t, 8<<20)
		configure := func(id byte, c *Config) {
			onDevices(id, c)
			c.Namespaces[0].ReadCacheSize = size
		}
		inBubbleWith(t, 1, configure, func(b *bubble) {
			if got := b.namespaceOf(1).Limits.MemoryLimitBytes; got != want {
				b.t.Errorf("memory limit %d, want %d", got, want)
			}
		})
	}

	f(nil, memoryForRecords(usable))
	f(new(sizing.ReadCacheBytes(usable)+10<<20), memoryForRecords(usable)-10<<20)
}

func TestInvalidReadCacheSizesAreRejected(t *testing.T) {
	f := func(c NamespaceConfig, size int64, want string) {
		t.Helper()
		c.Name, c.ReplicationFactor, c.ReadCacheSize = "n", 1, &size
		if err := c.validate(); (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("size %d: error %v, want %q", size, err, want)
		}
	}
	devices := []string{"d"}
	f(NamespaceConfig{Devices: devices}, 1<<20, "")
	f(NamespaceConfig{Devices: devices}, 64, "must be 0, or 1MiB to 512GiB")
	f(NamespaceConfig{Devices: devices, InMemory: true}, 0, "")
	f(NamespaceConfig{Devices: devices, InMemory: true}, 1<<20, "no effect")
	f(NamespaceConfig{}, 1<<20, "no effect")
}
