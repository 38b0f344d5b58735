package program

import (
	"cmp"
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quic-go/quic-go/testutils/simnet"

	"headroom/hack/testmark"
	"headroom/hack/virtualtime"
	"headroom/node/client"
	"headroom/node/compression"
	"headroom/node/disk"
	"headroom/node/internal/daemon"
	"headroom/node/record"
	"headroom/planner/analysis"
	"headroom/planner/catalog"
	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
)

// This is the differential test of the planner's byte model. It draws requirements, starts a real
// node from the configuration that the plan emits, and applies the load in virtual time until the
// stored bytes are steady. It lives here because it reads the configuration as the node does.

var plannedSeeds = flag.Int("planned-seeds", 0, "seeds for each scenario of TestANodeStoresWhatItsPlanSays, including those that take a minute or more")

const (
	minute = 60.0
	hour   = 60 * minute
	day    = 24 * hour
)

// scenario is a kind of load. The sizes, bins, keys and rates are drawn for each seed.
type scenario struct {
	name               string
	flash, xdr, strong bool
	compressed         bool       // values are text, and the plan gets the ratio of a sample
	ttl                [2]float64 // range in seconds; zero: no TTL
	updates            bool       // records with a TTL are rewritten during their life
	deletes            float64    // seconds in which the deletes equal the records; zero: none
	settle, watch      float64    // seconds before and during the measurement, in addition to the TTL
	long               bool       // runs only with -planned-seeds
}

var scenarios = []scenario{
	{name: "memory", watch: minute},
	{name: "flash", flash: true, watch: minute},
	{name: "memory-compressed", compressed: true, settle: minute, watch: minute},
	{name: "flash-compressed", flash: true, compressed: true, settle: minute, watch: minute},
	{name: "memory-short-ttl", ttl: [2]float64{5, 60}, updates: true, settle: minute, watch: minute},
	{name: "flash-short-ttl", flash: true, ttl: [2]float64{20, 60}, settle: hour, watch: 2 * hour, long: true},
	{name: "flash-ttl", flash: true, ttl: [2]float64{10 * minute, 20 * minute}, settle: hour, watch: hour},
	{name: "memory-long-ttl-xdr", xdr: true, ttl: [2]float64{hour, 2 * hour}, updates: true, settle: minute, watch: 10 * minute},
	{name: "strong-deletes", strong: true, deletes: minute, settle: 3 * minute, watch: minute},
	{name: "strong-short-ttl", strong: true, ttl: [2]float64{20, 60}, settle: 4 * minute, watch: minute},
	{name: "flash-ttl-updates", flash: true, ttl: [2]float64{hour / 2, hour}, updates: true, settle: 5 * hour, watch: 2 * hour, long: true},
	{name: "memory-deletes", deletes: 6 * hour, settle: day + 2*hour, watch: hour},
	{name: "flash-deletes", flash: true, deletes: 6 * hour, settle: 2 * day, watch: 2 * hour, long: true},
	{name: "memory-deletes-xdr", xdr: true, deletes: 2 * day, settle: 7*day + 2*hour, watch: hour, long: true},
}

// plannedLoad is one draw of a scenario. Rates are per second.
type plannedLoad struct {
	scenario
	rng                       *rand.Rand
	records                   int
	sizes                     [2]int // of values; a quarter of the records has the second
	bins, binName, set, key   int
	ttl                       float64
	inserts, updates, deletes float64
	device                    int64
}

func drawLoad(s scenario, seed uint64) *plannedLoad {
	rng := rand.New(rand.NewPCG(seed, uint64(len(s.name))))
	between := func(low, high float64) float64 { return low * math.Pow(high/low, rng.Float64()) }
	l := &plannedLoad{scenario: s, rng: rng, records: 2500 + rng.IntN(1500), bins: 1 + rng.IntN(12),
		binName: 2 + rng.IntN(13), set: rng.IntN(30), key: rng.IntN(2) * (12 + rng.IntN(60))}
	size := between(30, 3000)
	switch {
	case s.compressed:
		size = between(300, 1000) // so that the memory of the dictionary hardly counts
	case s.flash && (s.updates || s.deletes > 0):
		size = between(3000, 5000) // so that the load overwrites the whole device in time
	case s.flash && s.ttl[0] > 0:
		size = between(250, 750) // below a few kB/s, flush padding leaves every block sparse
		l.records *= 4           // a partition without live records frees its dead ones at once, which no real namespace benefits from
	}
	l.sizes = [2]int{int(size), int(size * between(1, 3))}
	if !s.flash {
		// From 6 MiB on, the engine prepares pages through io_uring, and a goroutine that waits
		// for real I/O stops virtual time.
		const maxData = 3 << 20
		l.records = min(l.records, maxData/((3*l.sizes[0]+l.sizes[1])/4+l.bins*(l.binName+3)+l.set+l.key))
	}
	l.device = int64(between(96, 128)) << 20
	switch {
	case s.ttl[0] > 0:
		l.ttl = math.Round(between(s.ttl[0], s.ttl[1]))
		l.inserts = float64(l.records) / (l.ttl + minute)
		if s.updates {
			l.updates = l.inserts * between(0.5, 2)
		}
	case s.deletes > 0:
		l.deletes = float64(l.records) / s.deletes
		l.inserts = l.deletes
	default:
		l.updates = 20
	}
	return l
}

// requirements describes the load to the planner, for a single node.
func (l *plannedLoad) requirements() string {
	population := fmt.Sprintf("records: %d, writes: %.6f/s, deletes: %.6f/s", l.records, l.inserts+l.updates, l.deletes)
	if l.ttl > 0 {
		population = fmt.Sprintf("insert-rate: %.6f/s, ttl: %.0fs, writes: %.6f/s", l.inserts, l.ttl, l.updates)
	}
	if l.compressed {
		population += fmt.Sprintf(", compression: dictionary, dictionary-ratio: %.2f", l.sampledRatio())
	}
	either := map[bool]int{true: 1}
	return fmt.Sprintf(`version: 1
namespaces:
  - {name: default, storage: %s, %s, value-sizes: {%dB: 3, %dB: 1}, bins: %d, bin-name-bytes: %d, set-bytes: %d, key-bytes: %d}
redundancy: {replication-factor: 1, fail-nodes: 0, mode: %s}
xdr: {targets: %d}
draws: 100
`, []string{"dram", "flash"}[either[l.flash]], population, l.sizes[0], l.sizes[1]+1,
		l.bins, l.binName, l.set, l.key, []string{"ap", "sc"}[either[l.strong]], either[l.xdr])
}

func (l *plannedLoad) plan(t *testing.T) *planfile.Plan {
	r, err := requirements.Parse("drawn.yaml", []byte(l.requirements()))
	if err != nil {
		t.Fatal(err)
	}
	machine := catalog.MachineType{Name: "test", VCPU: 8, RAMBytes: 8 << 30, Devices: 1,
		DeviceBytes: float64(l.device), ReadIOPS: 1e5, WriteIOPS: 1e5,
		ReadBytesPerSec: 1e9, WriteBytesPerSec: 1e9, BaselineBandwidth: 1e9, Confidence: catalog.Measured}
	p, err := analysis.MakePlan(t.Context(), plan.Input{Requirements: r, Types: []catalog.MachineType{machine}})
	if err != nil {
		t.Fatal(err)
	}
	if p.Best() == nil || p.Best().Nodes != 1 {
		t.Fatalf("want a plan of one node: %s", p.Summary())
	}
	return p
}

// start runs a node with the plan's configuration on a simulated network and device.
func (l *plannedLoad) start(t *testing.T, config string) (*daemon.Node, *client.Client) {
	dir := t.TempDir()
	file := filepath.Join(dir, "node.yaml")
	config = strings.ReplaceAll(config, "device: DEVICE", "device: "+filepath.Join(dir, "device"))
	if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	network := &simnet.Simnet{Router: &simnet.PerfectRouter{}}
	endpoint := func(host byte) net.PacketConn {
		return network.NewEndpoint(&net.UDPAddr{IP: net.IPv4(10, 0, 0, host), Port: 4300},
			simnet.NodeBiDiLinkSettings{Latency: 50 * time.Microsecond})
	}
	cfg := daemon.Config{Node: 1, Listen: "10.0.0.1:4300",
		HTTP: "off", Insecure: true, DataDir: dir, PacketConn: endpoint(1), HeartbeatInterval: time.Second}
	clientConn := endpoint(2)
	if err := readConfigFile(file, &cfg); err != nil {
		t.Fatalf("%v\n%s", err, config)
	}
	if l.flash {
		cfg.Namespaces[0].OpenDevice = func(path string, _ int64) (disk.Device, error) { return disk.NewMemory(path, l.device, 4096), nil }
	}
	t.Cleanup(func() { network.Close() })
	node, err := daemon.Start(t.Context(), cfg)
	if err != nil {
		t.Fatalf("%v\n%s", err, config)
	}
	t.Cleanup(func() { node.Close() })
	time.Sleep(30 * time.Second) // for the first view
	c, err := client.Dial(t.Context(), client.Config{Seeds: []string{cfg.Listen}, Insecure: true, PacketConn: clientConn})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return node, c
}

func (l *plannedLoad) keyOf(i int) client.Key {
	return client.Key{Set: strings.Repeat("s", l.set), Value: record.String(fmt.Sprintf("%0*d", l.key, i))}
}

func (l *plannedLoad) binsOf(i int) (bins []record.Bin) {
	size := l.sizes[i%4/3]
	for b := range l.bins {
		value := make([]byte, (size+b)/l.bins)
		for rest := value; l.compressed && len(rest) > 0; {
			rest = rest[copy(rest, fmt.Sprintf(`"attribute_number_%d":"%x",`, l.rng.IntN(50), l.rng.Uint32())):]
		}
		bins = append(bins, record.Bin{Name: fmt.Sprintf("%0*d", l.binName, b), Value: record.Bytes(value)})
	}
	return bins
}

// sampledRatio returns the compression ratio of a sample of the records.
func (l *plannedLoad) sampledRatio() float64 {
	var bodies [][]byte
	for _, i := range l.rng.Perm(l.records)[:1000] {
		key := l.keyOf(i)
		if l.key == 0 {
			key.Value = record.Value{}
		}
		body, _ := record.AppendBody(nil, key.Set, key.Value, l.binsOf(i)) // put reports an invalid record
		bodies = append(bodies, body)
	}
	ratio, _ := compression.Ratio(bodies)
	return ratio
}

func (l *plannedLoad) put(t *testing.T, c *client.Client, i int, opts ...client.Option) {
	if l.key > 0 {
		opts = append(opts, client.WithStoredKey())
	}
	if err := c.Put(t.Context(), l.keyOf(i), l.binsOf(i), opts...); err != nil {
		t.Fatal(err)
	}
}

// run applies the load and returns the mean bytes in memory and on the device while it watched.
// Keys are numbered in the order of their insertion, and deletes take the oldest.
func (l *plannedLoad) run(t *testing.T, node *daemon.Node, c *client.Client) (memory, device float64) {
	next, oldest := 0, 0
	for ; l.ttl == 0 && next < l.records; next++ {
		l.put(t, c, next)
	}
	end := l.ttl + l.settle + l.watch
	step := max(math.Round(min(end/1000, cmp.Or(l.ttl, end)/20)), 1)
	sampleInterval := max(step, l.watch/60) // a status is expensive, because it samples the index

	var inserted, updated, deleted, samples float64
	for began, now := time.Now(), step; now <= end; now += step {
		time.Sleep(time.Until(began.Add(time.Duration(now) * time.Second)))
		for ; inserted < l.inserts*now; inserted, next = inserted+1, next+1 {
			l.put(t, c, next)
		}
		for ; deleted < l.deletes*now; deleted, oldest = deleted+1, oldest+1 {
			if err := c.Delete(t.Context(), l.keyOf(oldest)); err != nil {
				t.Fatal(err)
			}
		}
		if l.ttl > 0 { // updates avoid records that are about to expire
			oldest = max(next-int(l.inserts*(l.ttl-2*step)), 0)
		}
		for ; updated < l.updates*now; updated++ {
			l.put(t, c, oldest+l.rng.IntN(next-oldest), client.WithKeptTTL())
		}
		if now > end-l.watch+samples*sampleInterval {
			s := node.Status()
			memory, samples = memory+float64(s.Namespaces[0].MemoryBytes), samples+1
			if l.flash {
				device += float64(s.Devices[0].UsedBytes)
			}
		}
	}
	return memory / samples, device / samples
}

func TestANodeStoresWhatItsPlanSays(t *testing.T) {
	testmark.Slow(t)
	for _, s := range scenarios {
		if s.long && *plannedSeeds == 0 {
			continue
		}
		for seed := range uint64(max(*plannedSeeds, 1)) {
			t.Run(fmt.Sprintf("%s/seed%d", s.name, seed), func(t *testing.T) {
				if s.settle > day && *plannedSeeds == 0 {
					testmark.Exhaustive(t) // a day of a node's timers costs as much as all shorter scenarios together
				}

				l := drawLoad(s, seed)
				p := l.plan(t)
				virtualtime.Test(t, func(t *testing.T) {
					node, c := l.start(t, p.NodeConfig)
					memory, device := l.run(t, node, c)
					best := p.Best()
					wantMemory, wantDevice := best.BytesPerNode-best.DeviceBytesPerNode, best.DeviceBytesPerNode
					t.Logf("memory %.0f, planned %.0f; device %.0f, planned %.0f", memory, wantMemory, device, wantDevice)
					if math.Abs(wantMemory-memory) > 0.1*memory || math.Abs(wantDevice-device) > 0.1*device {
						t.Errorf("the plan is more than 10%% off for\n%s%s", l.requirements(), p.NodeConfig)
					}
				})
			})
		}
	}
}
