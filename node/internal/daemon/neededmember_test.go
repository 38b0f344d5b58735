package daemon

import (
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quic-go/quic-go/testutils/simnet"

	"headroom/hack/testmark"
	"headroom/node/client"
	"headroom/node/disk"
)

func skipSlowCluster(t *testing.T) {
	t.Helper()
	testmark.Slow(t)
}

// sleepWhile returns a function that sleeps for d if isSlow is set.
func sleepWhile(isSlow *atomic.Bool, d time.Duration) func() {
	return func() {
		if isSlow.Load() {
			time.Sleep(d)
		}
	}
}

// committingTo returns a namespace that commits its writes to the device.
func committingTo(device disk.Device) NamespaceConfig {
	return NamespaceConfig{
		Name: "default", MemoryLimit: 64 << 20, Devices: []string{"device"}, WriteBlock: 128 << 10, CommitToDevice: true,
		OpenDevice: func(string, int64) (disk.Device, error) { return device, nil },
	}
}

func TestANeededNodeWhoseNetworkComesAndGoesStaysAMember(t *testing.T) {
	skipSlowCluster(t)
	const nodes, keys = 4, 100
	const downFor, period = 800 * time.Millisecond, 1800 * time.Millisecond
	configure := func(_ byte, cfg *Config) {
		cfg.Namespaces = []NamespaceConfig{{Name: "default", MemoryLimit: 64 << 20, ReplicationFactor: 1}}
	}

	inBubbleWith(t, nodes, configure, func(b *bubble) {
		b.fill(keys)
		began := time.Now()
		b.net.lose.Store(new(func(p *simnet.Packet) bool {
			return (lastByte(p.From) == 2 || lastByte(p.To) == 2) && time.Since(began)%period < downFor
		}))
		defer b.net.lose.Store(nil)

		// The first two outages show that the node is unsteady.
		time.Sleep(5 * period)
		before := b.nodes[1].View()
		var puts sync.WaitGroup
		for i := range 3 * keys {
			puts.Go(func() {
				if err := b.put(i%keys, i); err != nil {
					t.Errorf("put %d: %v", i, err)
				}
			})
			time.Sleep(50 * time.Millisecond)
		}
		puts.Wait()

		if after := b.nodes[1].View(); after.Key != before.Key || len(after.Members) != nodes {
			t.Errorf("the view has changed from %v to %v, want one view of all nodes", before, after)
		}
	})
}

// A restart forgets the long lease that a needed node has granted, while its holder still has it.
func TestLeasedReadsAreNotStaleAfterTheRestartOfANeededNode(t *testing.T) {
	skipSlowCluster(t)
	const keys, clientHost = 20, 100
	dir := t.TempDir()
	var isSlow atomic.Bool
	devices := map[byte]disk.Device{}
	configure := func(id byte, cfg *Config) {
		cfg.DataDir = filepath.Join(dir, cfg.Node.String())
		if id == 1 {
			cfg.wrapDir = func(d disk.Dir) disk.Dir { return slowDir{d, sleepWhile(&isSlow, 600*time.Millisecond)} }
		}
		if devices[id] == nil {
			devices[id] = reusable{disk.NewMemory("device", 8<<20, 4096)}
		}
		ns := committingTo(devices[id])
		ns.Strong, ns.Leased = true, true
		cfg.Namespaces = []NamespaceConfig{ns}
	}

	inBubbleWith(t, 3, configure, func(b *bubble) {
		separate := func(isApart func(host byte) bool) {
			b.net.lose.Store(new(func(p *simnet.Packet) bool { return isApart(lastByte(p.From)) != isApart(lastByte(p.To)) }))
		}
		b.await("a roster", func() bool { return b.nodes[3].SetRoster(RosterChange{Namespace: "default"}).Error == "" })
		b.await("ready nodes", b.allReady(""))
		b.fill(keys)

		// Without node 3, the quorum needs the slow node 1.
		isSlow.Store(true)
		separate(func(host byte) bool { return host == 3 })
		time.Sleep(30 * time.Second)
		b.check(keys, same)

		// Node 1 restarts, and forms a majority with node 3. The first client stays with node 2.
		separate(func(host byte) bool { return host == 2 || host == clientHost })
		isSlow.Store(false)
		b.nodes[1].Close()
		b.start(1, 11, 3)
		time.Sleep(2 * time.Second)
		if !b.nodes[2].core.Now().HasLease() {
			t.Fatal("proves nothing: node2 has no lease")
		}

		seeds := []string{b.net.addr(3).String()}
		c, err := client.Dial(b.t.Context(), client.Config{Seeds: seeds, Insecure: true, PacketConn: b.conns[23]})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()

		majority := &bubble{t: t, c: c}
		var calls sync.WaitGroup
		for k := range keys {
			calls.Go(func() {
				if err := majority.put(k, keys+k); err != nil {
					t.Errorf("put %d: %v", k, err)
				} else if got, err := b.get(k); err == nil && got != keys+k {
					t.Errorf("key %d has the stale value %d", k, got)
				}
			})
		}
		calls.Wait()
	})
}

// Under a light load, only the replicas that have a write in flight seem late.
func TestNoNodeIsExcludedIfAllDevicesAreEquallySlow(t *testing.T) {
	skipSlowCluster(t)
	const nodes, keys = 5, 100
	dir := t.TempDir()
	var isSlow atomic.Bool
	configure := func(_ byte, cfg *Config) {
		cfg.DataDir = filepath.Join(dir, cfg.Node.String())
		cfg.wrapDir = func(d disk.Dir) disk.Dir { return slowDir{d, func() {}} }
		device := slowWriter{disk.NewMemory("device", 8<<20, 4096), sleepWhile(&isSlow, 900*time.Millisecond)}
		cfg.Namespaces = []NamespaceConfig{committingTo(device)}
	}

	inBubbleWith(t, nodes, configure, func(b *bubble) {
		time.Sleep(time.Second)
		b.fill(keys)
		before := b.nodes[1].View()
		isSlow.Store(true)
		defer isSlow.Store(false)

		var puts sync.WaitGroup
		for k := range 40 {
			puts.Go(func() { _ = b.put(k, k) }) // a put takes almost as long as its timeout
			time.Sleep(time.Second)
		}
		puts.Wait()

		if after := b.nodes[1].View(); after.Key != before.Key {
			t.Errorf("the view has changed from %v to %v", before, after)
		}
	})
}

// slowWriter calls sleep before each write.
type slowWriter struct {
	disk.Device
	sleep func()
}

func (d slowWriter) WriteAt(p []byte, off int64) error {
	d.sleep()
	return d.Device.WriteAt(p, off)
}
