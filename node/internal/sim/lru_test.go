package sim

import (
	"compress/gzip"
	"container/list"
	"encoding/binary"
	"flag"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"os"
	"sort"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/node/cluster"
	"headroom/node/internal/member/framing"
	"headroom/node/partition"
	"headroom/node/record"
	"headroom/node/storage"
	"headroom/node/wire"
)

var lruTraceFlag = flag.String("lru-trace", "", "a trace for BenchmarkLRU, such as cache2k's web12: gzipped big-endian uint32 keys")

// startLRU returns a cache of three nodes that holds about 400 records, in memory or on devices.
func startLRU(t testing.TB, onDevices bool) *lruCache {
	t.Helper()
	ns := NamespaceConfig{RF: 2, Available: true, MemoryLimit: 3 * cacheMemory}
	if onDevices {
		ns = NamespaceConfig{RF: 2, Available: true,
			DeviceConfig: DeviceConfig{Devices: 1, Blocks: 48, WriteBlock: 16 << 10, Latency: time.Millisecond}}
	}
	return startLRUWith(t, ns)
}

func startLRUWith(t testing.TB, ns NamespaceConfig) *lruCache {
	c := newLRUCache(Config{Nodes: 3, Seed: 1}, ns, 1000)
	c.lateReadsDisabled = true // a late read can outlast the whole cache
	t.Cleanup(func() {
		if c.World.Err != nil {
			t.Error(c.World.Err)
		}
		c.Close()
	})
	return c
}

// turnOver inserts enough records through node 1 to replace the cache's contents twice, and keeps calling use meanwhile.
func (c *lruCache) turnOver(use func()) {
	for range 50 {
		use()
		c.run(100*time.Millisecond, func() {
			c.insert(c.World.Node(1))
			c.insert(c.World.Node(1))
		})
	}
}

// has reports whether the key exists, and audits it.
func (c *lruCache) has(key int) bool {
	c.audit(key)
	w, _ := c.stored(key)
	return w != nil
}

// replicaOf returns a node that holds a replica of the key, and is not its master.
func (c *lruCache) replicaOf(key int) (n *Node) {
	d := c.digest(key)
	c.eachNamespace(func(s *namespace) {
		if !s.Routes.Serves(d.Partition()) && s.Routes.ServesReplica(d.Partition(), s.p.n.View().Key.Tag()) {
			n = s.p.n
		}
	})
	return n
}

func (c *lruCache) masterOf(key int) *Node {
	d := c.digest(key)
	return masterOf(c.DataPlane, d.Partition()).p.n
}

func TestEveryKindOfReadKeepsARecordInAnLRUCache(t *testing.T) {
	for _, onDevices := range []bool{false, true} {
		t.Run(fmt.Sprint("devices=", onDevices), func(t *testing.T) {
			c := startLRU(t, onDevices)
			ignore := func(*wire.Reply) {}
			send := func(n *Node, h wire.Header, key int, q wire.Request) {
				q.Digest = c.digest(key)
				c.call(n, h, &q, ignore)
			}
			batch := func(n *Node, key int) {
				q := &wire.Batch{Items: []wire.BatchItem{{Digest: c.digest(key)}}}
				payload := framing.Encoded(q.Append(nil, false))
				c.call(n, wire.Header{Kind: wire.KindBatchGet}, &payload, ignore)
			}
			get := wire.Header{Kind: wire.KindGet}
			reads := []struct {
				name  string
				keeps bool
				read  func(key int)
			}{
				{"get", true, func(key int) { c.get(c.masterOf(key), key) }},
				{"forwarded get", true, func(key int) { c.get(c.replicaOf(key), key) }},
				{"get from a replica", true, func(key int) {
					n := c.replicaOf(key)
					send(n, wire.Header{Kind: wire.KindGet, Flags: wire.FlagReplica}, key, wire.Request{View: n.View().Key.Tag()})
				}},
				{"batch", true, func(key int) { batch(c.masterOf(key), key) }},
				{"forwarded batch", true, func(key int) { batch(c.replicaOf(key), key) }},
				{"operate", true, func(key int) {
					ops, _ := wire.AppendOps(nil, "", record.Value{}, []record.Op{{Kind: record.OpRead, Bin: "v"}})
					send(nil, wire.Header{Kind: wire.KindOperate}, key, wire.Request{Body: ops})
				}},
				{"exists", false, func(key int) { send(nil, wire.Header{Kind: wire.KindGetHeader}, key, wire.Request{}) }},
				{"peek", false, func(key int) { send(nil, get, key, wire.Request{TTL: wire.TTLKeep}) }},
				{"no read", false, func(int) {}},
			}

			// Each kind of read has two keys, of which the odd one has a TTL.
			for key := range 2 * len(reads) {
				c.write(nil, wire.KindPut, key, []uint32{wire.TTLNever, 60}[key%2])
			}
			c.turnOver(func() {
				for key := range 2 * len(reads) {
					reads[key/2].read(key)
				}
			})

			for key := range 2 * len(reads) {
				if r := reads[key/2]; c.has(key) != r.keeps {
					t.Errorf("%s: key %d exists: %v, want %v", r.name, key, !r.keeps, r.keeps)
				}
			}
			if len(c.failed) > 0 {
				t.Errorf("writes failed with %v", c.failed)
			}
		})
	}
}

// ageUntilDue fills half of the cache, and moves the horizon past the key.
func (c *lruCache) ageUntilDue(key int) {
	c.run(2*time.Second, func() { c.insert(nil) })
	_, m := c.stored(key)
	c.eachNamespace(func(s *namespace) { s.store.Evict(storage.Cutoffs{{Expiry: 1, Before: m.Version.Stamp.Next()}}) })
}

// renew asks node n for the renewal of a key, as its next eviction would after a read.
func (c *lruCache) renew(n *Node, key int) {
	q := &wire.Request{Digest: c.digest(key)}
	q.SetRenewal()
	c.call(n, wire.Header{Kind: wire.KindTouch}, q, func(*wire.Reply) {})
}

// strandRenewal isolates the master of a key while its renewal is in flight, and returns that node.
func (c *lruCache) strandRenewal(key int) *Node {
	c.write(nil, wire.KindPut, key, wire.TTLNever)
	c.ageUntilDue(key)

	n := c.masterOf(key)
	_, before := c.stored(key)
	c.World.cutLinksFor(time.Hour, []*Node{n}, c.World.nodesExcept(n), true)
	c.renew(n, key)
	c.run(50*time.Millisecond, nil)
	if _, m := c.stored(key); m.Version == before.Version {
		c.World.fail("the renewal has not started")
	}
	return n
}

func TestAReadDoesNotWaitForARenewal(t *testing.T) {
	c := startLRU(t, false)
	n := c.strandRenewal(1)

	served := false
	c.call(n, wire.Header{Kind: wire.KindGet}, &wire.Request{Digest: c.digest(1)}, func(r *wire.Reply) {
		served = r.Status == wire.StatusOK
	})
	if !served {
		t.Error("a read waits for the renewal in flight")
	}
}

func TestARenewalInFlightLosesAgainstTheOtherSide(t *testing.T) {
	for name, change := range map[string]func(c *lruCache, other *Node){
		"put":    func(c *lruCache, other *Node) { c.write(other, wire.KindPut, 1, wire.TTLNever) },
		"delete": func(c *lruCache, other *Node) { c.write(other, wire.KindDelete, 1, 0) },
		"delete after eviction": func(c *lruCache, other *Node) {
			for w, _ := c.stored(1); w != nil && c.World.Err == nil; w, _ = c.stored(1) {
				c.run(10*time.Millisecond, func() { c.insert(other) })
			}
			c.write(other, wire.KindDelete, 1, 0).acked = c.World.now // it finds no record
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := startLRU(t, true)
			n := c.strandRenewal(1)
			n.Pause()
			c.run(2*time.Second, nil)
			change(c, c.World.nodesExcept(n)[0])
			c.run(time.Second, nil)

			n.Resume()
			c.run(2*time.Second, nil)
			c.World.Net.HealAll()
			c.settle()
			if exists := c.has(1); exists != (name == "put") {
				t.Errorf("the key exists: %v", exists)
			}
		})
	}
}

// editReportsOfNode3 restarts node 3, and edits its reports from then on.
func (c *lruCache) editReportsOfNode3(edit func(r *partition.MemberReport)) {
	c.editReport(3, edit)
	c.World.Node(3).Crash(false)
	c.World.Node(3).Start()
}

// editReport makes all nodes see an edited report of one node in each later view.
func (d *DataPlane) editReport(id cluster.NodeID, edit func(r *partition.MemberReport)) {
	d.editReports = func(commit *wire.Commit) (undo func()) {
		i := commit.View.Index(id)
		if i < 0 {
			return func() {}
		}
		sent := commit.Payloads[i]
		r, _ := partition.ParseMemberReport(sent)
		edit(r)
		commit.Payloads[i] = r.Append(nil)
		return func() { commit.Payloads[i] = sent }
	}
}

func TestLRUWaitsForAllMembers(t *testing.T) {
	c := startLRU(t, false)
	c.editReportsOfNode3(func(r *partition.MemberReport) { r.Namespaces[0].EvictsLRU = false })
	c.settle()

	c.write(nil, wire.KindPut, 1, wire.TTLNever)
	c.write(nil, wire.KindPut, 2, cacheDay)
	key := 2
	c.run(10*time.Second, func() {
		key++
		c.write(nil, wire.KindPut, key, cacheDay)
		c.get(nil, 2)
	})
	if !c.has(1) || c.has(2) || c.renewals() > 0 {
		t.Errorf("the key without a TTL exists: %v, the one with a TTL: %v; %d renewals; want eviction by expiry",
			c.has(1), c.has(2), c.renewals())
	}
}

func TestRecordsWithoutATTLStayEvictedAfterACrashOfAllNodes(t *testing.T) {
	c := startLRU(t, true)
	for key := range 40 {
		c.write(nil, wire.KindPut, key, wire.TTLNever)
	}
	c.settle()
	c.World.Node(3).Crash(false)
	c.settle()

	// Only eviction hides node 3's versions, because it has removed their successors and the tombstones too.
	for key := range 40 {
		c.write(c.World.Node(1), []wire.Kind{wire.KindPut, wire.KindDelete}[key%2], key, 60)
	}
	c.turnOver(func() {})
	c.settle()
	if n := c.World.Node(1).proc.namespaces[0].store.Stats().Tombstones; n > 0 {
		t.Errorf("%d tombstones are left", n)
	}

	c.World.Node(1).Crash(false)
	c.World.Node(2).Crash(false)
	for _, n := range c.World.Nodes {
		n.Start()
	}
	c.settle()
	for key := range 40 {
		if c.has(key) {
			t.Errorf("key %d has returned", key)
		}
	}
	if !c.has(c.fresh) {
		t.Error("the newest key is gone")
	}
}

func TestARecordStaysRecentlyUsedAfterARestartOrFailover(t *testing.T) {
	for name, fault := range map[string]func(c *lruCache){
		"failover": func(c *lruCache) { c.masterOf(1).Crash(true) },
		"restart": func(c *lruCache) {
			for _, n := range c.World.Nodes {
				n.Crash(false)
				n.Start()
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := startLRU(t, true)
			c.write(nil, wire.KindPut, 1, wire.TTLNever)
			c.run(10*time.Millisecond, nil)
			c.write(nil, wire.KindPut, 2, wire.TTLNever)
			c.ageUntilDue(1)
			c.renew(nil, 1)
			c.settle()

			fault(c)
			c.run(3*time.Second, nil)
			for c.has(2) && c.World.Err == nil {
				c.run(10*time.Millisecond, func() { c.insert(nil) })
			}
			if !c.has(1) {
				t.Error("the key that was read is evicted no later than the one that was not")
			}
		})
	}
}

func TestARenewalDoesNotUndoATruncation(t *testing.T) {
	c := startLRU(t, false)
	c.write(nil, wire.KindPut, 1, wire.TTLNever)
	c.ageUntilDue(1)

	// The record is read before the truncation, and its renewal starts after it.
	n := c.masterOf(1)
	c.get(n, 1)
	done, principal := false, c.World.Node(3)
	principal.proc.namespaces[0].Truncate("", 0, func(err error) { done = err == nil })
	principal.runControlTurn()
	principal.scheduleTick()
	_ = c.Await("the truncation", time.Minute, func() bool { return done }) // an error is in World.Err
	c.renew(n, 1)
	c.run(100*time.Millisecond, nil)

	status := wire.StatusOK
	c.call(n, wire.Header{Kind: wire.KindGet}, &wire.Request{Digest: c.digest(1)}, func(r *wire.Reply) { status = r.Status })
	if status != wire.StatusNotFound || c.renewals() > 0 {
		t.Errorf("a get returns %v after %d renewals, want not found", status, c.renewals())
	}
}

func TestABurstIntoAFullLRUCacheWaitsForEviction(t *testing.T) {
	for _, onDevices := range []bool{false, true} {
		c := startLRU(t, onDevices)
		c.turnOver(func() {})

		// No step of eviction runs meanwhile, and the burst exceeds the space below the stop-writes threshold.
		for range 500 {
			c.insert(nil)
			_ = c.World.Run(time.Millisecond) // an error is in World.Err
		}
		c.settle()
		busy := c.failed[wire.StatusBusy] // the device's buffers were full, and a client would retry
		if c.Stats.Acked+busy != len(c.writes)-1 {
			t.Errorf("on devices: %v: %d of %d writes succeeded, and others failed with %v",
				onDevices, c.Stats.Acked, len(c.writes)-1, c.failed)
		}
	}
}

func TestAMistypedLimitDoesNotEmptyAnLRUCache(t *testing.T) {
	c := startLRU(t, false)
	c.turnOver(func() {})
	c.settle()
	records := func() int64 { return c.World.Node(1).proc.namespaces[0].store.Stats().Records }
	before := records()

	c.World.Node(2).proc.namespaces[0].store.SetMemoryLimit(cacheMemory / 4)
	c.run(3*time.Second, nil)
	for range 50 {
		c.insert(nil)
	}
	c.run(3*time.Second, nil)
	if records() < before*9/10 || c.failed[wire.StatusStopWrites] == 0 || len(c.failed) > 1 {
		t.Errorf("%d of %d records are left, and writes failed with %v; want most records, and only stop-writes",
			records(), before, c.failed)
	}
}

// lruReplay is the result of replaying a trace as a cache-aside client does: a miss is followed by a put.
type lruReplay struct {
	keys                int     // the mean number of keys in the full cache
	hitPct, exactHitPct float64 // exactHitPct is that of an exact LRU with as many keys
	renewalsPerRead     float64
}

// replayLRU replays a trace on three nodes with two replicas and the given memory limit, at 2,000 reads a second.
func replayLRU(t testing.TB, trace []uint32, memoryLimit int64) (r lruReplay) {
	c := newLRUCache(Config{Nodes: 3, Seed: 1}, NamespaceConfig{RF: 2, Available: true, MemoryLimit: memoryLimit}, 400)
	defer c.Close()

	var hits int
	var records, samples int64
	for i, key := range trace {
		n := c.masterOf(int(key))
		c.call(n, wire.Header{Kind: wire.KindGet}, &wire.Request{Digest: c.digest(int(key))}, func(reply *wire.Reply) {
			if reply.Status == wire.StatusOK {
				hits++
			} else {
				c.World.After(0, func() { c.write(n, wire.KindPut, int(key), wire.TTLNever) })
			}
		})
		_ = c.World.Run(500 * time.Microsecond) // an error is in World.Err
		if i%20 < 19 {
			continue
		}

		c.step()
		if n.proc.namespaces[0].store.Cutoffs().CoverAllRecords() {
			c.eachNamespace(func(s *namespace) { records += s.store.Stats().Records })
			samples++
		}
	}
	if c.World.Err != nil || len(c.failed) > 0 || samples == 0 {
		t.Fatalf("error %v, failed writes %v, and %d samples of the full cache", c.World.Err, c.failed, samples)
	}

	reads := float64(len(trace))
	r.keys = int(records / samples / 2)
	r.hitPct = 100 * float64(hits) / reads
	r.exactHitPct = 100 * float64(exactLRUHits(trace, r.keys)) / reads
	r.renewalsPerRead = float64(c.renewals()) / reads
	return r
}

func exactLRUHits(trace []uint32, size int) (hits int) {
	order, elements := list.New(), map[uint32]*list.Element{}
	for _, key := range trace {
		if e := elements[key]; e != nil {
			hits++
			order.MoveToFront(e)
			continue
		}
		elements[key] = order.PushFront(key)
		if order.Len() > size {
			delete(elements, order.Remove(order.Back()).(uint32))
		}
	}
	return hits
}

func zipfTrace(exponent float64, keys, reads int) []uint32 {
	sums, sum := make([]float64, keys), 0.0
	for i := range sums {
		sum += math.Pow(float64(i+1), -exponent)
		sums[i] = sum
	}
	r, trace := rand.New(rand.NewPCG(1, 2)), make([]uint32, reads)
	for i := range trace {
		trace[i] = uint32(sort.SearchFloat64s(sums, r.Float64()*sum))
	}
	return trace
}

func TestLRUIsCloseToExactOnAZipfLoad(t *testing.T) {
	testmark.Slow(t)
	r := replayLRU(t, zipfTrace(0.9, 10_000, 20_000), 3*cacheMemory)
	if r.hitPct < r.exactHitPct || r.renewalsPerRead > 0.2 {
		t.Errorf("%+v, want at least the hit ratio of an exact LRU, and at most 0.2 renewals per read", r)
	}
}

// BenchmarkLRU counts hits and renewals in virtual time, so its results do not depend on the machine.
func BenchmarkLRU(b *testing.B) {
	f := func(name string, trace []uint32, limits ...int64) {
		for _, limit := range limits {
			b.Run(fmt.Sprintf("%s/%dKiB", name, limit>>10), func(b *testing.B) {
				var r lruReplay
				for b.Loop() {
					r = replayLRU(b, trace, limit)
				}
				b.ReportMetric(float64(r.keys), "keys")
				b.ReportMetric(r.hitPct, "hit-%")
				b.ReportMetric(r.exactHitPct, "exact-hit-%")
				b.ReportMetric(r.renewalsPerRead, "renewals/read")
			})
		}
	}

	f("zipf-0.9", zipfTrace(0.9, 50_000, 300_000), 1<<20, 4<<20, 12<<20)
	f("uniform", zipfTrace(0, 8_000, 100_000), 4<<20)
	if *lruTraceFlag != "" {
		f("trace", readKeyTrace(b, *lruTraceFlag), 512<<10, 1<<20, 2<<20, 4<<20)
	}
}

func readKeyTrace(t testing.TB, path string) (trace []uint32) {
	file, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	in, err := gzip.NewReader(file)
	if err != nil {
		t.Fatal(err)
	}
	b, err := io.ReadAll(in)
	if err != nil {
		t.Fatal(err)
	}

	for ; len(b) >= 4; b = b[4:] {
		trace = append(trace, binary.BigEndian.Uint32(b))
	}
	return trace
}
