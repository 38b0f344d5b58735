package daemon

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quic-go/quic-go/testutils/simnet"

	"headroom/hack/testmark"
	"headroom/node/client"
	"headroom/node/cluster"
	"headroom/node/disk"
	"headroom/node/record"
)

var printSlowTable = flag.Bool("slow-table", false, "print the results for node/internal/protocol/liveness/doc.go")

const (
	slowClusterSize = 5
	slowKeys        = 200
	// slowGrace is the time after which no call may fail, and slowWindow is the time for which calls are then counted.
	slowGrace  = 3 * time.Second
	slowWindow = 15 * time.Second
	// maxSlowViews is the number of view changes that slowness may cause in slowWindow: a return and an exclusion.
	maxSlowViews = 2
)

// slowCase is one kind of slowness. It affects one node, or all.
type slowCase struct {
	name string // the row of the printed table
	node byte   // the slow node, or zero for all nodes

	delayOut, delayIn time.Duration
	loss              float64       // in both directions
	bytesPerSecond    float64       // inbound; the link drops the excess
	downFor, upFor    time.Duration // the network comes and goes
	syncTime          time.Duration // of the data directory
	deviceTime        time.Duration // of each request to the device

	isMemoryOnly bool
	isQuick      bool // the case runs even if exhaustive tests are skipped
}

var slowCases = []slowCase{
	{name: "one is dead", node: 2, loss: 1},
	{name: "one loses 30 % of its packets", node: 2, loss: 0.3},
	{name: "one sends its packets 450 ms late", node: 2, delayOut: 450 * time.Millisecond, isQuick: true},
	{name: "the principal receives its packets 1.2 s late", node: slowClusterSize, delayIn: 1200 * time.Millisecond},
	{name: "one receives only 4 kB each second", node: 2, bytesPerSecond: 4e3},
	{name: "one loses its network every other second", node: 2, downFor: time.Second, upFor: time.Second},
	{name: "one needs 400 ms for each fsync of its `data-dir`", node: 2, syncTime: 400 * time.Millisecond, isQuick: true},
	{name: "the principal needs 5 s for each fsync", node: slowClusterSize, syncTime: 5 * time.Second},
	{name: "one needs 1.5 s for each request to its device", node: 2, deviceTime: 1500 * time.Millisecond},
	{name: "all need 400 ms for each fsync, memory-only", syncTime: 400 * time.Millisecond, isMemoryOnly: true, isQuick: true},
	{name: "all send their packets 250 ms late", delayOut: 250 * time.Millisecond},
}

func (c *slowCase) affects(host byte) bool {
	return host == c.node || c.node == 0 && host <= slowClusterSize
}

// slowResult describes the calls and the view changes in slowWindow.
type slowResult struct {
	calls, failed, views int
	latencies            []time.Duration // in ascending order
}

// TestASlowNodeCostsNoMoreThanADeadOne runs whole nodes and the SDK in virtual time, with the default timeouts.
func TestASlowNodeCostsNoMoreThanADeadOne(t *testing.T) {
	skipSlowCluster(t)

	table := "| nodes | calls that fail, AP / strong | p99 latency, AP / strong | view changes, AP / strong |\n|---|--:|--:|--:|\n"
	for _, c := range slowCases {
		var ap, strong slowResult
		t.Run(c.name+"/AP", func(t *testing.T) {
			testmark.Exhaustive(t)
			ap = runSlowCase(t, &c, false)
		})
		t.Run(c.name+"/strong", func(t *testing.T) {
			if !c.isQuick {
				testmark.Exhaustive(t)
			}
			strong = runSlowCase(t, &c, true)
		})

		if ap.calls > 0 && strong.calls > 0 {
			table += fmt.Sprintf("| %s | %.2g %% / %.2g %% | %d ms / %d ms | %d / %d |\n", c.name, ap.failedPercent(), strong.failedPercent(),
				ap.p99().Milliseconds(), strong.p99().Milliseconds(), ap.views, strong.views)
		}
	}

	if *printSlowTable {
		fmt.Print(table)
	}
}

func (r *slowResult) failedPercent() float64 { return 100 * float64(r.failed) / float64(r.calls) }

func (r *slowResult) p99() time.Duration { return r.latencies[len(r.latencies)*99/100] }

// slowCluster is a cluster under a slowCase.
type slowCluster struct {
	*bubble
	*slowCase
	isSlow atomic.Bool
	acked  [slowKeys]atomic.Int64 // the newest acknowledged value of each key

	mu       sync.Mutex // guards all below
	rand     *rand.Rand
	began    time.Time
	tokens   float64 // the bytes that the link may pass
	filledAt time.Time
	result   slowResult
}

func runSlowCase(t *testing.T, c *slowCase, strong bool) slowResult {
	s := &slowCluster{slowCase: c, rand: rand.New(rand.NewPCG(1, 2))}
	dir := t.TempDir()
	configure := func(id byte, cfg *Config) {
		cfg.DataDir = filepath.Join(dir, cfg.Node.String())
		cfg.wrapDir = func(d disk.Dir) disk.Dir { return slowDir{d, s.sleeper(id, c.syncTime)} }
		ns := NamespaceConfig{Name: "default", MemoryLimit: 64 << 20, Strong: strong, Available: !strong, MemoryOnly: c.isMemoryOnly}
		if c.deviceTime > 0 {
			device := slowDevice{disk.NewMemory("device", 8<<20, 4096), s.sleeper(id, c.deviceTime)}
			ns.Devices, ns.WriteBlock, ns.CommitToDevice = []string{"device"}, 128<<10, true
			ns.OpenDevice = func(string, int64) (disk.Device, error) { return device, nil }
		}
		cfg.Namespaces = []NamespaceConfig{ns}
	}

	inBubbleWith(t, slowClusterSize, configure, func(b *bubble) {
		s.bubble = b
		defer s.isSlow.Store(false)
		if strong {
			b.await("a roster", func() bool { return b.nodes[slowClusterSize].SetRoster(RosterChange{Namespace: "default"}).Error == "" })
		}
		b.await("ready nodes", b.allReady(""))
		time.Sleep(time.Second)
		b.fill(slowKeys)

		s.run()
		s.healAndCheck()
	})
	return s.result
}

// run starts the slowness, and makes 50 calls a second until the end of slowWindow.
func (s *slowCluster) run() {
	s.began, s.filledAt = time.Now(), time.Now()
	s.isSlow.Store(true)
	s.net.lose.Store(new(s.losePacket))

	// A slow data directory may have no effect until the next view change.
	observer := s.nodes[1]
	if s.syncTime > 0 {
		if _, err := s.nodes[3].Quiesce(true); err != nil {
			s.t.Fatal(err)
		}
	}

	var calls sync.WaitGroup
	var last cluster.ViewKey
	for i := 0; time.Since(s.began) < slowGrace+slowWindow; i++ {
		isCounted := time.Since(s.began) >= slowGrace
		v := observer.View()
		if isCounted && v.Key != last {
			s.result.views++
		}
		if v.Key != last {
			s.checkMembers(v)
		}
		last = v.Key

		calls.Go(func() { s.call(i, isCounted) })
		time.Sleep(20 * time.Millisecond)
	}
	calls.Wait()

	r := &s.result
	slices.Sort(r.latencies)
	if r.failed > 0 {
		s.t.Errorf("%d of %d calls failed, want none", r.failed, r.calls)
	}
	if r.views > maxSlowViews {
		s.t.Errorf("%d view changes in %v, want at most %d", r.views, slowWindow, maxSlowViews)
	}
}

// checkMembers asserts that a view excludes no node, except a single slow one.
func (s *slowCluster) checkMembers(v *cluster.View) {
	for id := range s.nodes {
		if id != s.node && v.Index(cluster.NodeID(id)) < 0 {
			s.t.Errorf("view %v excludes node%d", v, id)
		}
	}
}

// call makes call number i, which is a put or a get with a timeout of a second. If all nodes are late, the timeout is longer by
// one round trip, because a strong read that waits for a write takes two of them and the delay of its response.
func (s *slowCluster) call(i int, isCounted bool) {
	timeout := time.Second
	if s.node == 0 {
		timeout += 2 * s.delayOut
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()

	began := time.Now()
	var err error
	if i%2 == 0 {
		k, value := i/2%slowKeys, int64(slowKeys+i)
		err = s.c.Put(ctx, client.Key{Value: record.Int(int64(k))}, []record.Bin{{Name: "v", Value: record.Int(value)}})
		if err == nil {
			s.acked[k].Store(value)
		}
	} else {
		err = s.checkRead(ctx, i*7/2%slowKeys)
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if isCounted {
		s.result.calls++
		s.result.latencies = append(s.result.latencies, time.Since(began))
	}
	if isCounted && err != nil {
		s.result.failed++
	}
}

// checkRead reads a key, and asserts that the result is not older than its last acknowledged write.
func (s *slowCluster) checkRead(ctx context.Context, k int) error {
	acked := s.acked[k].Load()
	r, err := s.c.Get(ctx, client.Key{Value: record.Int(int64(k))})
	if err != nil {
		return err
	}

	v, _ := r.Bins.Get("v")
	if got, _ := v.Int(); got < acked {
		s.t.Errorf("key %d has the value %d, but %d was acknowledged", k, got, acked)
	}
	return nil
}

// healAndCheck ends the slowness, and asserts that all nodes return with all acknowledged writes.
func (s *slowCluster) healAndCheck() {
	s.isSlow.Store(false)
	s.net.lose.Store(nil)
	s.await("view of all nodes", func() bool {
		time.Sleep(100 * time.Millisecond) // a node that has relapsed may wait for minutes
		return s.agreed(slowClusterSize) && s.nodes[1].Status().Redundant
	})

	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	for k := range slowKeys {
		if err := s.checkRead(ctx, k); err != nil {
			s.t.Errorf("get %d after the slowness: %v", k, err)
		}
	}
}

// losePacket reports whether the network drops a packet. It drops a late packet too, and sends a copy later.
func (s *slowCluster) losePacket(p *simnet.Packet) bool {
	isOut, isIn := s.affects(lastByte(p.From)), s.affects(lastByte(p.To))
	if !isOut && !isIn {
		return false
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	isDown := s.downFor > 0 && time.Since(s.began)%(s.downFor+s.upFor) < s.downFor
	if isDown || s.rand.Float64() < s.loss || isIn && !s.takeTokens(len(p.Data)) {
		return true
	}

	var delay time.Duration
	if isOut {
		delay += s.delayOut
	}
	if isIn {
		delay += s.delayIn
	}
	if delay > 0 {
		late := *p
		late.Data = slices.Clone(p.Data)
		time.AfterFunc(delay, func() { s.net.PerfectRouter.SendPacket(late) })
	}
	return delay > 0
}

// takeTokens reports whether the link has the bandwidth for a packet.
func (s *slowCluster) takeTokens(bytes int) bool {
	const burstBytes = 5000
	if s.bytesPerSecond == 0 {
		return true
	}

	s.tokens = min(s.tokens+time.Since(s.filledAt).Seconds()*s.bytesPerSecond, burstBytes)
	s.filledAt = time.Now()
	if s.tokens < float64(bytes) {
		return false
	}
	s.tokens -= float64(bytes)
	return true
}

// sleeper returns a function that sleeps for d while the node is slow.
func (s *slowCluster) sleeper(id byte, d time.Duration) func() {
	return func() {
		if s.isSlow.Load() && s.affects(id) {
			time.Sleep(d)
		}
	}
}

// slowDir replaces each sync of a directory and of its files with a call of sleep.
type slowDir struct {
	disk.Dir
	sleep func()
}

func (d slowDir) Create(name string) (disk.File, error) {
	f, err := d.Dir.Create(name)
	return slowFile{f, d.sleep}, err
}

func (d slowDir) Sync() error {
	d.sleep()
	return nil
}

type slowFile struct {
	disk.File
	sleep func()
}

func (f slowFile) Sync() error {
	f.sleep()
	return nil
}

// slowDevice calls sleep before each read and each write.
type slowDevice struct {
	disk.Device
	sleep func()
}

func (d slowDevice) ReadAt(p []byte, off int64) error {
	d.sleep()
	return d.Device.ReadAt(p, off)
}

func (d slowDevice) WriteAt(p []byte, off int64) error {
	d.sleep()
	return d.Device.WriteAt(p, off)
}
