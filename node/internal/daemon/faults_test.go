package daemon

import (
	"fmt"
	"headroom/node/status"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/quic-go/quic-go/testutils/simnet"

	"headroom/node/disk"
	"headroom/node/transport"
)

// This file injects faults into clusters. diagnose_test.go checks their diagnoses; it is in another
// package because package health imports this one.

// An Observer diagnoses the cluster of the node at addr, and closes the dialer.
type Observer func(d *transport.Dialer, addr string)

// Faults maps the name of a fault to a function that injects it and calls an Observer.
var Faults = map[string]func(t *testing.T, observe Observer){
	"none":                      inCluster(3, nil, func(*bubble) {}),
	"wrong clock":               wrongClock(3, nil),
	"wrong clock of two":        wrongClock(2, nil),
	"wrong clock, one replica":  wrongClock(3, oneReplica),
	"wrong clock of a voter":    wrongClock(3, strongly),
	"hung data-dir":             hungDataDir(true),
	"hung data-dir, not needed": hungDataDir(false),
	"full data-dir":             fullDataDir,
	"failed device":             brokenDevice(2, false),
	"failed device, no replica": brokenDevice(1, false),
	"hung device":               brokenDevice(2, true),
	"full namespace":            inCluster(2, limitedMemory(0), (*bubble).fillUp),
	"stalled eviction":          inCluster(2, limitedMemory(50), (*bubble).fillUp),
	"dead node":                 inCluster(3, nil, func(b *bubble) { b.crash(3) }),
	"two dead nodes":            inCluster(3, nil, func(b *bubble) { b.crash(2, 3) }),
	"no quorum":                 inCluster(3, strongly, func(b *bubble) { b.crash(2, 3) }),
	"stopped node":              inCluster(3, strongly, func(b *bubble) { b.leave(3) }),
	"paused node":               inCluster(3, oneReplica, func(b *bubble) { b.cutOff(func(a, z byte) bool { return a == 3 }) }),
	"firewall before a node":    inCluster(3, nil, func(b *bubble) { b.cutOff(func(a, z byte) bool { return a == 3 && z > 10 }) }),
	"broken link":               inCluster(3, oneReplica, func(b *bubble) { b.cutOff(func(a, z byte) bool { return a == 2 && z == 3 }) }),
	"network partition":         inCluster(3, nil, (*bubble).isolateNode3),
	"partition of voters":       inCluster(3, strongly, (*bubble).isolateNode3),
	"blocked link":              inCluster(3, nil, (*bubble).dropLargePackets),
	"node of another cluster":   foreignNode,
	"unreachable seeds":         inCluster(3, nil, (*bubble).replaceNode1Apart),
	"lossy link":                inCluster(2, nil, (*bubble).losePackets),
	"lost replicas":             inCluster(3, nil, (*bubble).restartTwoEmpty),
	"rejected node":             inCluster(3, strongly, (*bubble).misconfigureNode3),
	"duplicate ID":              inCluster(3, nil, (*bubble).duplicateNode3),
	"revoked node":              revokedNode,
	"XDR link down":             xdrLinkDown,
}

// setup returns the function that configures each node of a test.
type setup func(t *testing.T) func(byte, *Config)

// inCluster injects a fault into a cluster in virtual time, and observes it through node 1.
func inCluster(size int, s setup, inject func(b *bubble)) func(*testing.T, Observer) {
	return func(t *testing.T, observe Observer) {
		var with func(byte, *Config)
		if s != nil {
			with = s(t)
		}
		inBubbleWith(t, size, with, func(b *bubble) {
			if b.nodes[1].namespaces[0].cfg.Strong {
				b.await("a quorum", func() bool { return b.open("default") })
			}
			b.fill(50)
			inject(b)
			b.observe(observe)
		})
	}
}

func (b *bubble) observe(observe Observer) {
	time.Sleep(3 * time.Second)
	d, err := transport.NewDialer(transport.DialerConfig{Insecure: true, PacketConn: b.conns[11]})
	if err != nil {
		b.t.Fatal(err)
	}
	observe(d, b.nodes[1].Addr())
}

func oneReplica(*testing.T) func(byte, *Config) {
	return func(_ byte, c *Config) { c.Namespaces = []NamespaceConfig{{Name: "default", ReplicationFactor: 1}} }
}

func limitedMemory(evictUsed int) setup {
	return func(*testing.T) func(byte, *Config) {
		return func(_ byte, c *Config) {
			c.Namespaces = []NamespaceConfig{{Name: "default", MemoryLimit: 2 << 20, EvictUsed: evictUsed}}
		}
	}
}

func (b *bubble) crash(ids ...byte) {
	for _, id := range ids {
		b.nodes[id].Close()
		delete(b.nodes, id)
	}
}

// cutOff drops the packets in both directions between the hosts for which cut is true.
func (b *bubble) cutOff(cut func(a, z byte) bool) {
	b.net.cut.Store(new(func(a, z byte) bool { return cut(a, z) || cut(z, a) }))
}

func (b *bubble) isolateNode3() { b.cutOff(func(a, z byte) bool { return a == 3 && z < 3 }) }

func (b *bubble) losePackets() {
	var count atomic.Int64
	b.net.lose.Store(new(func(p *simnet.Packet) bool {
		return lastByte(p.From) == 2 && lastByte(p.To) == 1 && count.Add(1)%5 == 0
	}))
}

// dropLargePackets lets only heartbeats pass between nodes 2 and 3.
func (b *bubble) dropLargePackets() {
	b.net.lose.Store(new(func(p *simnet.Packet) bool {
		return lastByte(p.From)+lastByte(p.To) == 5 && len(p.Data) > 600
	}))
	for k := range 10 {
		_ = b.putSized(k, 2000) // fails until the nodes have noticed
	}
	b.await("a View of two", func() bool { return len(b.nodes[1].View().Members) == 2 })
}

// foreignNode starts node 3 with the data of another cluster of the same name.
func foreignNode(t *testing.T, observe Observer) {
	other := onMemoryDevices(t, 4<<20)
	inBubbleWith(t, 3, other, func(b *bubble) {
		b.fill(50)
		time.Sleep(2 * stateStoreInterval)
	})
	inCluster(3, func(t *testing.T) func(byte, *Config) { return onMemoryDevices(t, 4<<20) }, func(b *bubble) {
		b.leave(3)
		b.with = other
		b.start(3, 13, 3)
	})(t, observe)
}

// replaceNode1Apart replaces node 1 by a new node that reaches none of its seeds.
func (b *bubble) replaceNode1Apart() {
	b.leave(1)
	b.cutOff(func(a, z byte) bool { return a == 12 && z <= 3 })
	b.with = withSeeds(b.t, nil, 2, 3)
	b.start(1, 12, 0)
}

// fillUp writes records without a TTL until a write is rejected.
func (b *bubble) fillUp() {
	for k := 0; b.putSized(k, 20_000) == nil; k++ {
	}
	time.Sleep(10 * time.Second)
}

func (b *bubble) restartTwoEmpty() {
	b.crash(2, 3)
	b.start(2, 12, 3)
	b.start(3, 13, 3)
}

// misconfigureNode3 restarts node 3 of a strong cluster as an AP node. It exits as the program would.
func (b *bubble) misconfigureNode3() {
	b.crash(3)
	b.with = nil
	b.start(3, 13, 3)
	<-b.nodes[3].Failed()
	b.crash(3)
}

// duplicateNode3 starts a second node 3, which exits as the program would.
func (b *bubble) duplicateNode3() {
	first := b.nodes[3]
	b.start(3, 13, 3)
	<-b.nodes[3].Failed()
	b.crash(3)
	b.nodes[3] = first
}

// wrongClock restarts the last node with a clock that is two days ahead.
func wrongClock(size byte, s setup) func(*testing.T, Observer) {
	return inCluster(int(size), s, func(b *bubble) {
		var ahead atomic.Int64
		ahead.Store(int64(48 * time.Hour))
		with := b.with
		b.with = func(id byte, c *Config) {
			if with != nil {
				with(id, c)
			}
			c.injectedClockSkew = &ahead
		}
		b.crash(size)
		b.start(size, 10+size, int(size))
	})
}

// changeView causes a view change, which every member stores in its data directory.
func (b *bubble) changeView() {
	p := b.principal()
	p.control.post(p.core.Membership().WantView)
}

func hungDataDir(needed bool) func(*testing.T, Observer) {
	return func(t *testing.T, observe Observer) {
		var f freezer
		with := withDataDirs(t)
		if !needed {
			with = asAP(memoryOnly(with))
		}
		inBubbleWith(t, 3, f.on(3, with), func(b *bubble) {
			b.fill(50)
			f.freeze()
			defer f.thaw()
			if needed {
				b.changeView()
			}
			b.await("the report of the hang", func() bool { return b.nodes[3].Status().DataDirError != "" })
			b.observe(observe)
		})
	}
}

// fillableDir is a directory whose file system can become full.
type fillableDir struct {
	disk.Dir
	full *atomic.Bool
}

func (d fillableDir) Create(name string) (disk.File, error) {
	if d.full.Load() {
		return nil, syscall.ENOSPC
	}
	return d.Dir.Create(name)
}

func fullDataDir(t *testing.T, observe Observer) {
	var full atomic.Bool
	dirs := withDataDirs(t)
	with := func(id byte, c *Config) {
		dirs(id, c)
		if id == 3 {
			c.wrapDir = func(d disk.Dir) disk.Dir { return fillableDir{d, &full} }
		}
	}
	inBubbleWith(t, 3, with, func(b *bubble) {
		b.fill(50)
		full.Store(true)
		b.changeView()
		b.observe(observe)
	})
}

// breakableDevice is a device whose writes fail, or hang, while its freezer is frozen.
type breakableDevice struct {
	disk.Device
	broken *freezer
	hangs  bool
}

func (d breakableDevice) WriteAt(p []byte, off int64) error {
	c := d.broken.thawed.Load()
	if c == nil {
		return d.Device.WriteAt(p, off)
	}
	if d.hangs {
		<-*c
	}
	return fmt.Errorf("write: %w", syscall.EIO)
}

// breakable gives each node a device. f controls that of node 2.
func breakable(t *testing.T, f *freezer, replicas int, hangs bool) func(byte, *Config) {
	devices := onMemoryDevices(t, 4<<20)
	return func(id byte, c *Config) {
		devices(id, c)
		ns := &c.Namespaces[0]
		ns.ReplicationFactor, ns.DeviceTimeout = replicas, testDeviceTimeout
		if open := ns.OpenDevice; id == 2 {
			ns.OpenDevice = func(path string, size int64) (disk.Device, error) {
				d, err := open(path, size)
				return breakableDevice{d, f, hangs}, err
			}
		}
	}
}

// awaitDeviceFailure writes records until the device of node 2 has failed.
func (b *bubble) awaitDeviceFailure() {
	key := 1000
	b.await("the failure of the device", func() bool {
		key++
		_ = b.put(key, 0) // may fail with the device
		return b.nodes[2].Status().Devices[0].Error != ""
	})
}

func brokenDevice(replicas int, hangs bool) func(*testing.T, Observer) {
	return func(t *testing.T, observe Observer) {
		var f freezer
		inBubbleWith(t, 2, breakable(t, &f, replicas, hangs), func(b *bubble) {
			b.fill(50)
			f.freeze()
			defer f.thaw()
			b.awaitDeviceFailure()
			b.observe(observe)
		})
	}
}

// revokedNode and xdrLinkDown run in real time, because certificates and XDR need real sockets.
func revokedNode(t *testing.T, observe Observer) {
	dir := t.TempDir()
	n1 := securedNode(t, dir, 1)
	n2 := securedNode(t, dir, 2, n1.Addr())
	waitUntil(t, "one cluster", func() bool { return n1.Status().Redundant && len(n1.View().Members) == 2 })
	if o := n1.revocations.changeRevocation(AdminRevoke, "serial "+n2.certs.creds.Present().Leaf.SerialNumber.Text(16)); o.Error != "" {
		t.Fatal(o.Error)
	}
	waitUntil(t, "node2 is out of service", func() bool {
		return n2.ready.state() == "revoked" && slices.ContainsFunc(n1.vitals().Links, func(l status.VitalsLink) bool { return l.Withdrawn })
	})
	d, err := transport.NewDialer(transport.DialerConfig{Credentials: limited(t, dir, "ada", false)})
	if err != nil {
		t.Fatal(err)
	}
	observe(d, n1.Addr())
}

func xdrLinkDown(t *testing.T, observe Observer) {
	from, to, _ := linkedPair(t, AcceptConfig{Cluster: 1})
	waitUntil(t, "the link is up", func() bool { return from.Status().Links[0].State == linkUpToDate })
	to.Close()
	waitUntil(t, "the link is down", func() bool { return from.Status().Links[0].Connected == 0 })
	d, err := from.Dialer()
	if err != nil {
		t.Fatal(err)
	}
	observe(d, from.Addr())
}
