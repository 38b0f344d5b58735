package daemon

import (
	"bytes"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quic-go/quic-go/testutils/simnet"

	"headroom/node/client"
	"headroom/node/cluster"
	"headroom/node/disk"
	"headroom/node/internal/protocol/txn"
	"headroom/node/record"
	"headroom/node/wire"
)

const (
	zoneKeys       = 48
	zoneValueBytes = 20 << 10
	zoneClientHost = 14 // the host of zones.c, which no node uses
)

// zones is a cluster with the odd nodes in zone 1, the even ones in zone 2, and a client in zone 1.
type zones struct {
	*bubble
	values       [zoneKeys][]byte
	crossedBytes atomic.Int64 // in packets between the zones
	cutFrom3     atomic.Int32 // the host that gets no packets from node 3
}

func inTwoZones(t *testing.T, mode string, with func(id byte, c *Config), f func(z *zones)) {
	inBubbleWith(t, 4, func(id byte, c *Config) {
		c.Rack = cluster.RackID(2 - id%2)
		c.DataDir = t.TempDir()
		c.HeartbeatInterval = time.Second // a node that is silent for a moment stays a member
		with(id, c)
	}, func(b *bubble) {
		b.await("full redundancy", func() bool { return b.settled() && b.nodes[1].Status().Namespaces[0].Mode == mode })
		b.c.Close()
		var err error
		b.c, err = client.Dial(b.t.Context(), client.Config{Seeds: []string{b.net.addr(1).String()}, Insecure: true,
			PacketConn: b.conns[zoneClientHost], ReadZone: client.Zone{Rack: 1}})
		if err != nil {
			b.t.Fatal(err)
		}

		z := &zones{bubble: b}
		inZone1 := func(host byte) bool { return host%2 == 1 || host == zoneClientHost }
		b.net.lose.Store(new(func(p *simnet.Packet) bool {
			from, to := lastByte(p.From), lastByte(p.To)
			if inZone1(from) != inZone1(to) {
				z.crossedBytes.Add(int64(len(p.Data)))
			}
			return from == 3 && int32(to) == z.cutFrom3.Load()
		}))
		z.writeAll(zoneValueBytes)
		time.Sleep(2 * time.Second) // the write buffers reach the devices
		f(z)
	})
}

func withDefaults(byte, *Config) {}

func zoneKey(k int) client.Key { return client.Key{Value: record.Int(int64(k))} }

func zoneDigest(k int) record.Digest {
	d, _ := zoneKey(k).Digest() // an integer is a valid key
	return d
}

func (z *zones) writeAll(size int) {
	random := rand.NewChaCha8([32]byte{byte(size)})
	for k := range z.values {
		z.values[k] = make([]byte, size)
		random.Read(z.values[k])
		bins := []record.Bin{{Name: "k", Value: record.Int(int64(k))}, {Name: "v", Value: record.Bytes(z.values[k])}}
		if err := z.c.Put(z.t.Context(), zoneKey(k), bins); err != nil {
			z.t.Fatal(err)
		}
	}
}

func (z *zones) checkValue(k int, bins record.Bins, err error) {
	z.t.Helper()
	v, _ := bins.Get("v")
	if got, _ := v.Bytes(); err != nil || !bytes.Equal(got, z.values[k]) {
		z.t.Fatalf("key %d: got %d other bytes, %v", k, len(got), err)
	}
}

func (z *zones) getAll() {
	for k := range zoneKeys {
		r, err := z.c.Get(z.t.Context(), zoneKey(k))
		z.checkValue(k, r.Bins, err)
	}
}

func (z *zones) batchGetAll() {
	var keys []client.Key
	for k := range zoneKeys {
		keys = append(keys, zoneKey(k))
	}
	results, err := z.c.BatchGet(z.t.Context(), keys)
	if err != nil {
		z.t.Fatal(err)
	}
	for k, r := range results {
		z.checkValue(k, r.Record.Bins, r.Err)
	}
}

// replyChannel is a gateway.Caller.
type replyChannel chan wire.Reply

func (c replyChannel) Replied(_ uint64, r *wire.Reply) {
	kept := *r
	kept.Bins = bytes.Clone(r.Bins)
	c <- kept
}

// submit sends a get for key k through node 1, as its gateways do.
func (z *zones) submit(k int, q wire.Request) wire.Reply {
	n, reply := z.nodes[1], make(replyChannel, 1)
	q.Digest, q.DeadlineMS = zoneDigest(k), 2000
	n.core.Submit(&txn.Request{Request: q, Kind: wire.KindGet, From: txn.RequestSource{Conn: reply},
		Deadline: n.core.Now().Mono.Add(2 * time.Second)})
	return <-reply
}

func (z *zones) submitWithRetry(k int) (record.Bins, error) {
	r := z.submit(k, wire.Request{})
	if r.Status.Retryable() {
		r = z.submit(k, wire.Request{})
	}
	return r.Bins, nil
}

func (z *zones) submitAll() {
	for k := range zoneKeys {
		z.checkValue(k, z.submit(k, wire.Request{}).Bins, nil)
	}
}

// counts returns the sums of some counters over all nodes.
func (z *zones) counts() (c struct{ zoneReads, forwarded, writes uint64 }) {
	for _, n := range z.nodes {
		s := n.Status().Namespaces[0]
		c.zoneReads += s.ZoneReads
		c.forwarded += s.Forwarded
		c.writes += s.Writes
	}
	return c
}

// checkLittleCrosses fails if readAll sends more than a twentieth of the values between the zones. Masters would send half.
func (z *zones) checkLittleCrosses(name string, readAll func()) {
	z.t.Helper()
	before := z.crossedBytes.Load()
	readAll()
	perRead := (z.crossedBytes.Load() - before) / zoneKeys
	z.t.Logf("%s: %d bytes crossed the zones for each read", name, perRead)
	if perRead > zoneValueBytes/20 {
		z.t.Errorf("%s: want at most %d", name, zoneValueBytes/20)
	}
}

func TestValuesStayInTheReadersZone(t *testing.T) {
	f := func(name, mode string, with func(byte, *Config)) {
		t.Run(name, func(t *testing.T) {
			inTwoZones(t, mode, with, func(z *zones) {
				z.getAll() // the readers learn the size of the values
				z.submitAll()

				before := z.counts()
				z.checkLittleCrosses("get", z.getAll)
				z.checkLittleCrosses("batch", z.batchGetAll)
				z.checkLittleCrosses("gateway", z.submitAll)
				if z.counts().zoneReads == before.zoneReads {
					z.t.Error("no node counted a read in the zone")
				}
			})
		})
	}
	f("memory", "strong", withDefaults)
	f("devices", "strong", onMemoryDevices(t, 16<<20))
	f("AP", "ap", asAP(withDefaults))
}

func TestAPartialReadSendsOnlyItsResultAndIsNoWrite(t *testing.T) {
	oneReplica := withEachNamespace(withDefaults, func(ns *NamespaceConfig) { ns.ReplicationFactor = 1 })
	inTwoZones(t, "strong", oneReplica, func(z *zones) {
		before := z.counts()
		z.checkLittleCrosses("selected bins", func() {
			for k := range zoneKeys {
				r := z.submit(k, wire.Request{Selection: wire.SelectBins, Body: wire.AppendString(wire.AppendString(nil, "none"), "k")})
				if v, _ := record.Bins(r.Bins).Get("k"); v != record.Int(int64(k)) {
					z.t.Errorf("bin k of key %d = %v, %v", k, v, r.Status)
				}
			}
		})
		z.checkLittleCrosses("operate", func() {
			for k := range zoneKeys {
				r, err := z.c.Operate(z.t.Context(), zoneKey(k), []record.Op{{Kind: record.OpRead, Bin: "k"}})
				if err != nil || len(r.Results) != 1 || r.Results[0].Value != record.Int(int64(k)) {
					z.t.Errorf("operate on key %d = %v, %v", k, r.Results, err)
				}
			}
		})
		if n := z.counts().writes - before.writes; n != 0 {
			z.t.Errorf("%d reads counted as writes", n)
		}
	})
}

func TestSmallValuesAreReadFromTheMaster(t *testing.T) {
	inTwoZones(t, "strong", withDefaults, func(z *zones) {
		z.writeAll(100)
		before := z.counts()
		z.getAll()
		if n := z.counts().forwarded - before.forwarded; n != 0 {
			z.t.Errorf("%d gets took a further hop", n)
		}
	})
}

// checkWaitsOnce reads the keys whose master is in zone 2, and expects exactly one of the reads to wait for a replica.
func (z *zones) checkWaitsOnce(read func(z *zones, k int) (record.Bins, error)) {
	began, m := time.Now(), z.c.Map()
	for k := range zoneKeys {
		if d := zoneDigest(k); m.Members[m.Namespaces[0].Masters[d.Partition()]].Rack == 2 {
			bins, err := read(z, k)
			z.checkValue(k, bins, err)
		}
	}
	if took := time.Since(began); took < 500*time.Millisecond || took > 900*time.Millisecond {
		z.t.Errorf("the gets took %v, want one wait of 500 ms", took)
	}
}

// Node 3 stays a member, so the reader itself must notice that the node does not respond.
func TestAReaderLeavesASilentReplica(t *testing.T) {
	f := func(name string, host int32, read func(z *zones, k int) (record.Bins, error)) {
		t.Run(name, func(t *testing.T) {
			inTwoZones(t, "strong", withDefaults, func(z *zones) {
				z.getAll()
				z.submitAll()
				z.cutFrom3.Store(host)
				z.checkWaitsOnce(read)
			})
		})
	}
	f("client", zoneClientHost, func(z *zones, k int) (record.Bins, error) {
		r, err := z.c.Get(z.t.Context(), zoneKey(k))
		return r.Bins, err
	})
	f("gateway", 1, (*zones).submitWithRetry)
}

// slowReadDevice delays its reads.
type slowReadDevice struct {
	disk.Device
	delay *atomic.Int64
}

func (d slowReadDevice) ReadAt(p []byte, off int64) error {
	time.Sleep(time.Duration(d.delay.Load()))
	return d.Device.ReadAt(p, off)
}

func TestANodeLeavesItsSlowDevice(t *testing.T) {
	var delay atomic.Int64
	onDevices := onMemoryDevices(t, 16<<20)
	inTwoZones(t, "strong", func(id byte, c *Config) {
		onDevices(id, c)
		if open := c.Namespaces[0].OpenDevice; id == 1 {
			c.Namespaces[0].OpenDevice = func(path string, size int64) (disk.Device, error) {
				d, err := open(path, size)
				return slowReadDevice{d, &delay}, err
			}
		}
	}, func(z *zones) {
		delay.Store(int64(time.Second))
		z.checkWaitsOnce((*zones).submitWithRetry)
		delay.Store(0)
	})
}
