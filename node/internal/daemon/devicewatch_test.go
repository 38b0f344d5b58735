package daemon

import (
	"maps"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/node/disk"
)

// sharedStorage is a storage system that holds the devices of all nodes.
type sharedStorage struct {
	*failableDevices
	freezer
	broken atomic.Bool
}

func newSharedStorage(t *testing.T, commit bool) *sharedStorage {
	c := NamespaceConfig{Name: "default", DeviceTimeout: testDeviceTimeout, CommitToDevice: commit}
	return &sharedStorage{failableDevices: newFailableDevices(t, c)}
}

func (s *sharedStorage) configure(id byte, c *Config) {
	s.failableDevices.configure(id, c)
	d := sharedDevice{s.devices[id]["default"], s}
	c.Namespaces[0].OpenDevice = func(string, int64) (disk.Device, error) { return d, nil }
}

type sharedDevice struct {
	disk.Device
	storage *sharedStorage
}

func (d sharedDevice) WriteAt(p []byte, off int64) error {
	if c := d.storage.thawed.Load(); c != nil {
		<-*c
	}
	if d.storage.broken.Load() {
		return syscall.EIO
	}
	return d.Device.WriteAt(p, off)
}

// awaitAllOffline waits until both nodes keep their replicas offline.
func (b *bubble) awaitAllOffline() {
	b.t.Helper()
	b.await("offline replicas on both nodes", func() bool {
		return b.namespaceOf(1).OfflineReplicas > 0 && b.namespaceOf(2).OfflineReplicas > 0
	})
}

// restartAndFind restarts both nodes, and checks that each has a complete replica with the given number of records.
func (b *bubble) restartAndFind(records uint64) {
	b.t.Helper()
	b.nodes[1].Close()
	b.nodes[2].Close()
	clear(b.nodes)
	b.with = withSeed(b.with, b.net.addr(21).String())
	b.start(1, 21, 0)
	b.start(2, 22, 0)

	b.await("full redundancy", func() bool { return b.agreed(2) && b.allReady("?check=redundant")() })
	for id := range b.nodes {
		if s := b.namespaceOf(id); s.Records != records || s.Unavailable > 0 {
			b.t.Errorf("node %d has %d records and %d unavailable partitions, want %d and 0", id, s.Records, s.Unavailable, records)
		}
	}
}

func TestServiceResumesAfterAStallOfAllDevices(t *testing.T) {
	testmark.Slow(t)
	s := newSharedStorage(t, false)
	inBubbleWith(t, 2, buffered(s.configure), func(b *bubble) {
		defer s.thaw()
		for _, keys := range []int{10, 20} {
			s.freeze()
			b.fill(keys) // acknowledged from the write buffers
			b.awaitAllOffline()

			s.thaw()
			b.await("full redundancy", b.allReady("?check=redundant"))
			b.check(keys, same)
		}
	})
}

func TestARestartRecoversFromErrorsOfAllDevices(t *testing.T) {
	testmark.Slow(t)
	s := newSharedStorage(t, true)
	inBubbleWith(t, 2, s.configure, func(b *bubble) {
		b.fill(10)
		s.broken.Store(true)
		_ = b.put(10, 10) // in doubt
		b.awaitAllOffline()
		time.Sleep(2 * stateStoreInterval)

		s.broken.Store(false)
		b.restartAndFind(10)
	})
}

func TestAStartWithoutTheVolumeLosesNothing(t *testing.T) {
	testmark.Slow(t)
	s := newSharedStorage(t, false)
	inBubbleWith(t, 2, s.configure, func(b *bubble) {
		b.fill(10)
		mounted := maps.Clone(s.devices)
		clear(s.devices)
		b.restartAll(1, 2)
		b.awaitAllOffline()

		s.devices = mounted
		b.restartAndFind(10)
	})
}
