package daemon

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/node/client"
	"headroom/node/disk"
	"headroom/node/internal/member"
	"headroom/node/record"
	"headroom/node/storage"
)

// stallingDevice is a device whose writes can be frozen, and whose syncs can be slow.
type stallingDevice struct {
	disk.Device
	freezer
	syncTime atomic.Int64
}

func (d *stallingDevice) WriteAt(p []byte, off int64) error {
	if c := d.thawed.Load(); c != nil {
		<-*c
	}
	return d.Device.WriteAt(p, off)
}

func (d *stallingDevice) Sync() error {
	time.Sleep(time.Duration(d.syncTime.Load()))
	return d.Device.Sync()
}

// stallingCluster gives each node a namespace on stallingDevices.
type stallingCluster struct {
	interval  time.Duration // between heartbeats; zero means the default
	dir       string
	namespace NamespaceConfig
	devices   map[byte][]*stallingDevice
	dataDirs  freezer
}

// onStallingDevices runs f on a cluster whose nodes have the given number of devices each.
func onStallingDevices(t *testing.T, nodes, devices int, c NamespaceConfig, f func(b *bubble, s *stallingCluster)) {
	(&stallingCluster{namespace: c}).run(t, nodes, devices, f)
}

// run starts the nodes, each with the given number of devices, and calls f.
func (s *stallingCluster) run(t *testing.T, nodes, devices int, f func(b *bubble, s *stallingCluster)) {
	s.dir = t.TempDir()
	s.devices = map[byte][]*stallingDevice{}
	s.namespace.Name, s.namespace.WriteBlock = "default", 128<<10
	for slot := range devices {
		s.namespace.Devices = append(s.namespace.Devices, fmt.Sprint(slot))
		for id := byte(1); int(id) <= nodes; id++ {
			d := &stallingDevice{Device: reusable{disk.NewMemory(fmt.Sprint(slot), 4<<20, 4096)}}
			s.devices[id] = append(s.devices[id], d)
		}
	}
	inBubbleWith(t, nodes, s.configure, func(b *bubble) {
		defer s.thaw()
		b.await("redundancy", b.allReady(""))
		f(b, s)
	})
}

func (s *stallingCluster) configure(id byte, c *Config) {
	c.HeartbeatInterval = s.interval
	c.DataDir, c.wrapDir = filepath.Join(s.dir, c.Node.String()), s.dataDirs.wrap
	c.Namespaces = []NamespaceConfig{s.namespace}
	c.Namespaces[0].OpenDevice = func(path string, _ int64) (disk.Device, error) { return s.devices[id][path[0]-'0'], nil }
}

func (s *stallingCluster) eachDevice(f func(d *stallingDevice)) {
	for _, list := range s.devices {
		for _, d := range list {
			f(d)
		}
	}
}

func (s *stallingCluster) freeze() { s.eachDevice((*stallingDevice).freeze) }

func (s *stallingCluster) thaw() {
	s.eachDevice((*stallingDevice).thaw)
	s.dataDirs.thaw()
}

// fillFor overwrites the first keys for about d.
func (b *bubble) fillFor(d time.Duration, keys int) {
	b.t.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(200 * time.Millisecond) {
		b.fill(keys)
	}
}

func TestWritesAreDeclinedWhileNoReplicaFlushes(t *testing.T) {
	testmark.Slow(t)
	for name, c := range map[string]NamespaceConfig{
		"two replicas":  {},
		"one replica":   {ReplicationFactor: 1},
		"commit master": {CommitMaster: true},
	} {
		t.Run(name, func(t *testing.T) {
			c.DeviceTimeout, c.Buffered = time.Minute, true
			onStallingDevices(t, 2, 1, c, func(b *bubble, s *stallingCluster) {
				b.fillFor(2*time.Second, 10)
				s.freeze()
				b.fill(10)
				time.Sleep(member.MaxUnflushedAge + time.Millisecond)

				ctx, key := context.Background(), client.Key{Value: record.Int(1)}
				errs := []error{b.put(2, -1), b.put(3, -1), b.put(4, -1), b.c.Delete(ctx, key), b.c.Touch(ctx, key, time.Hour)}
				for i, err := range errs {
					if err == nil {
						t.Errorf("write %d was acknowledged", i)
					}
				}
				b.check(10, same) // reads continue, and the declined writes have no effect

				time.AfterFunc(time.Second, s.thaw)
				if err := b.put(10, 10); err != nil {
					t.Errorf("a write whose deadline is after the end of the stall: %v", err)
				}
				b.check(11, same)
			})
		})
	}
}

func TestOneStalledReplicaDoesNotStopWrites(t *testing.T) {
	testmark.Slow(t)
	onStallingDevices(t, 2, 2, NamespaceConfig{DeviceTimeout: time.Minute, Buffered: true}, func(b *bubble, s *stallingCluster) {
		b.fillFor(2*time.Second, 20)

		// Both nodes have a stalled device, but each partition has a replica on one that works.
		s.devices[1][0].freeze()
		s.devices[2][1].freeze()
		b.fillFor(3*member.MaxUnflushedAge, 20)
	})
}

func TestSlowDevicesCauseNoErrors(t *testing.T) {
	testmark.Slow(t)
	onStallingDevices(t, 2, 1, NamespaceConfig{}, func(b *bubble, s *stallingCluster) {
		s.eachDevice(func(d *stallingDevice) { d.syncTime.Store(int64(1800 * time.Millisecond)) })
		b.fillFor(15*time.Second, 5)
		s.eachDevice(func(d *stallingDevice) { d.syncTime.Store(0) })
	})
}

// stopAll stops all nodes at once, as SIGTERM does, and returns their errors.
func (b *bubble) stopAll() (errs []error) {
	var wg sync.WaitGroup
	errs = make([]error, len(b.nodes))
	for id, n := range b.nodes {
		wg.Go(func() {
			n.Leave(context.Background())
			errs[id-1] = n.Close()
		})
	}
	wg.Wait()
	return errs
}

func TestAStopDuringAStallSavesAcknowledgedWrites(t *testing.T) {
	testmark.Slow(t)
	for name, c := range map[string]struct {
		stopAfter time.Duration
		dataDir   bool
	}{
		"before the timeout": {},
		"after the timeout":  {stopAfter: 3 * testDeviceTimeout},
		"with the data-dir":  {stopAfter: 3 * testDeviceTimeout, dataDir: true},
	} {
		t.Run(name, func(t *testing.T) {
			onStallingDevices(t, 2, 1, NamespaceConfig{DeviceTimeout: testDeviceTimeout, Buffered: true}, func(b *bubble, s *stallingCluster) {
				b.fillFor(2*time.Second, 5)
				s.freeze()
				if c.dataDir {
					s.dataDirs.freeze()
				}
				b.fill(30)

				time.Sleep(c.stopAfter)
				time.AfterFunc(40*time.Second, s.thaw)
				if err := errors.Join(b.stopAll()...); err != nil {
					t.Error(err)
				}
				s.thaw()
				b.restartAndFind(30)
			})
		})
	}
}

func TestAStopThatGivesUpSaysWhatWasNotSaved(t *testing.T) {
	onStallingDevices(t, 1, 1, NamespaceConfig{Buffered: true}, func(b *bubble, s *stallingCluster) {
		b.fillFor(2*time.Second, 5)
		time.Sleep(member.MaxUnflushedAge)
		s.freeze()
		b.fill(7)

		began := time.Now()
		err := b.stopAll()[0]
		if !errors.Is(err, storage.ErrUnsaved) || !strings.Contains(err.Error(), "device 0 of namespace default lacks up to 7 writes") {
			t.Errorf("Close: %v", err)
		}
		if took := time.Since(began); took < maxStopWait || took > 2*maxStopWait {
			t.Errorf("the stop took %v", took)
		}
	})
}

// hangRepeatedly makes devices hang for just under testDeviceTimeout, again and again, while a client writes. It returns
// the number of times that a device of node 1 was marked failed, and whether it is failed at the end.
func (b *bubble) hangRepeatedly(hangs int, devices ...*stallingDevice) (failovers int, failed bool) {
	for range hangs {
		for _, d := range devices {
			d.freeze()
			time.AfterFunc(testDeviceTimeout*19/20, d.thaw)
		}
		go b.put(0, 0) // may be in doubt
		for range 20 {
			time.Sleep(testDeviceTimeout / 20)
			was := failed
			failed = b.nodes[1].Status().Devices[0].State == "failed"
			if failed && !was {
				failovers++
			}
		}
	}
	return failovers, failed
}

var committing = NamespaceConfig{DeviceTimeout: testDeviceTimeout, CommitToDevice: true}

func TestADeviceThatHangsRepeatedlyFailsOverOnce(t *testing.T) {
	testmark.Slow(t)
	// Each hang lasts less than three heartbeats. A longer one excludes the node as slow before its device fails.
	slowBeat := &stallingCluster{namespace: committing, interval: time.Second}
	slowBeat.run(t, 2, 1, func(b *bubble, s *stallingCluster) {
		b.fillFor(2*time.Second, 10)
		if failovers, failed := b.hangRepeatedly(20, s.devices[1][0]); failovers != 1 || !failed {
			t.Errorf("%d failovers, failed at the end: %v; want 1, true", failovers, failed)
		}
		b.fill(20)

		b.await("the device's return", b.allReady("?check=redundant"))
		b.check(20, same)
	})
}

// With the default heartbeat, each hang is long enough to exclude the node, which then waits ever longer before it returns.
func TestANodeWhoseDeviceHangsRepeatedlyIsExcludedAndReturns(t *testing.T) {
	testmark.Slow(t)
	onStallingDevices(t, 3, 1, committing, func(b *bubble, s *stallingCluster) {
		b.fillFor(2*time.Second, 10)
		device := s.devices[1][0]
		device.freeze()
		time.AfterFunc(testDeviceTimeout*19/20, device.thaw)
		for k := range 10 {
			go b.put(k, k) // may be in doubt
		}
		b.await("the exclusion", func() bool { return b.nodes[2].View().Index(1) < 0 })

		time.Sleep(testDeviceTimeout)
		b.hangRepeatedly(5, device)
		b.fill(20)
		b.await("the node's return", func() bool {
			time.Sleep(100 * time.Millisecond) // it may wait for minutes
			return b.agreed(3) && b.redundant()
		})
		b.check(20, same)
	})
}

func TestADeviceThatHangsRepeatedlyStaysInUseIfItIsNeeded(t *testing.T) {
	testmark.Slow(t)
	t.Run("alone", func(t *testing.T) {
		onStallingDevices(t, 1, 1, committing, func(b *bubble, s *stallingCluster) {
			failovers, _ := b.hangRepeatedly(6, s.devices[1][0])
			if d := b.nodes[1].Status().Devices[0]; failovers > 0 || d.RecentHangs != 3 || d.Hangs < 5 {
				t.Errorf("%d failovers, %d hangs, %d recent; want 0, at least 5, 3", failovers, d.Hangs, d.RecentHangs)
			}
		})
	})
	t.Run("shared storage", func(t *testing.T) {
		onStallingDevices(t, 2, 1, committing, func(b *bubble, s *stallingCluster) {
			b.fillFor(2*time.Second, 10)
			if failovers, _ := b.hangRepeatedly(15, s.devices[1][0], s.devices[2][0]); failovers > 1 {
				t.Errorf("%d failovers", failovers)
			}
			b.check(10, same)
		})
	})
}

func TestAResumedDeviceTakesItsShareBack(t *testing.T) {
	testmark.Slow(t)
	onStallingDevices(t, 2, 2, NamespaceConfig{DeviceTimeout: testDeviceTimeout, Buffered: true}, func(b *bubble, s *stallingCluster) {
		const keys = 100
		used := func(slot int) int64 { return b.nodes[1].Status().Devices[slot].UsedBytes }
		b.fillFor(time.Second, keys)
		before := used(1)

		s.devices[1][1].freeze()
		b.fill(keys)
		b.await("the refill on the other device", func() bool { return used(1) == 0 && b.redundant() })

		s.thaw()
		b.await("the earlier distribution", func() bool { return used(1) == before })
		b.check(keys, same)
		b.restartAndFind(keys)
	})
}
