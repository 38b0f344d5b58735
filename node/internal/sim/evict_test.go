package sim

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/node/cluster"
	"headroom/node/internal/member"
	"headroom/node/internal/member/framing"
	"headroom/node/internal/protocol/evict"
	"headroom/node/record"
	"headroom/node/wire"
)

// discardConn is a client connection that discards all replies.
type discardConn struct{}

func (discardConn) ReplyBuffered(wire.Header, framing.Message)             {}
func (discardConn) Reply(wire.Header, framing.Message)                     {}
func (discardConn) ReplyOrDrop(wire.Header, framing.Message)               {}
func (discardConn) ReplyAll(int, func(int) (wire.Header, framing.Message)) {}
func (discardConn) Close(error)                                            {}
func (discardConn) FrameAge() time.Duration                                { return 0 }

// masterOf returns the namespace in which a partition is served.
func masterOf(d *DataPlane, pid int) *namespace {
	for _, n := range d.World.Nodes {
		if n.Up && n.proc.namespaces[0].Routes.Serves(pid) {
			return n.proc.namespaces[0]
		}
	}
	return nil
}

const (
	cacheMemory = 256 << 10
	cacheDay    = 86400
)

// cacheRun drives a namespace with eviction, and remembers the last write of each key.
type cacheRun struct {
	discardConn
	t           *testing.T
	d           *DataPlane
	threshold   int
	pad         int
	thresholdOf map[cluster.NodeID]int // overrides threshold for individual nodes
	last        map[int]uint64         // the number of the last write; zero after a delete
	writes      uint64
	failed      map[wire.Status]int
	sent        []func() // sends each write
	busy        []uint64 // the writes to repeat, as a client would
	unanswered  int      // the writes without a reply, which may be parked until a device has space
}

func newCacheRun(t *testing.T, nodes int, c NamespaceConfig, threshold, pad int) *cacheRun {
	t.Helper()
	d := NewDataPlane(Config{Nodes: nodes, Seed: 1}, DataConfig{Namespaces: []NamespaceConfig{c}, UsedPartitions: 32})
	t.Cleanup(d.Close)
	d.editNamespace = func(_ *Node, c *member.NamespaceConfig) { c.EvictUsedPct = threshold }
	if err := d.Start(); err != nil {
		t.Fatal(err)
	}
	return &cacheRun{t: t, d: d, threshold: threshold, pad: pad, last: map[int]uint64{}, failed: map[wire.Status]int{}}
}

func (r *cacheRun) digest(key int) (k record.Digest) {
	binary.LittleEndian.PutUint16(k[:], uint16(r.d.usedPartitions[key%len(r.d.usedPartitions)]))
	binary.BigEndian.PutUint64(k[4:], uint64(key)*0x9e3779b97f4a7c15)
	return k
}

// Reply counts the writes that failed. A delete of an evicted record is not a failure. The frame
// ID is the position of the write in sent.
func (r *cacheRun) Reply(h wire.Header, m framing.Message) {
	r.unanswered--
	switch s := m.(*wire.Reply).Status; s {
	case wire.StatusOK, wire.StatusNotFound:
	case wire.StatusBusy:
		r.busy = append(r.busy, h.ID)
	default:
		r.failed[s]++
	}
}

func (r *cacheRun) send(kind wire.Kind, q wire.Request) {
	h := wire.Header{Kind: kind, ID: uint64(len(r.sent))}
	r.sent = append(r.sent, func() {
		p := masterOf(r.d, q.Digest.Partition()).p
		r.unanswered++
		p.core.Receive(r, &member.Session{}, h, q.Append(nil))
		p.scheduleSweep(true)
	})
	r.sent[h.ID]()
}

func (r *cacheRun) put(key int, ttl uint32) {
	r.writes++
	r.last[key] = r.writes
	r.send(wire.KindPut, wire.Request{Digest: r.digest(key), TTL: ttl, Body: encodeBody(r.writes, r.pad)})
}

func (r *cacheRun) delete(key int) {
	r.last[key] = 0
	r.send(wire.KindDelete, wire.Request{Digest: r.digest(key)})
}

// run lets time pass, with a step of eviction on every node each 10 ms. It waits for all writes, because a later
// write may overtake one that is parked or repeated.
func (r *cacheRun) run(d time.Duration) {
	r.t.Helper()
	for end := r.d.World.Now().Add(d); r.d.World.Now() < end || len(r.busy)+r.unanswered > 0; {
		if r.d.World.Now() > end.Add(2*time.Second) {
			r.t.Fatalf("after 2 s, %d writes are still rejected as busy, and %d have no reply", len(r.busy), r.unanswered)
		}
		again := r.busy
		r.busy = nil
		for _, id := range again {
			r.sent[id]()
		}
		r.d.eachNamespace(func(s *namespace) {
			s.Eviction.SetThreshold(cmp.Or(r.thresholdOf[s.p.n.ID], r.threshold))
			s.Eviction.Step()
		})
		if err := r.d.World.Run(10 * time.Millisecond); err != nil {
			r.t.Fatal(err)
		}
	}
}

// insert calls write for the keys from first up to end, at 1,000 keys a second.
func (r *cacheRun) insert(first, end int, write func(key int)) {
	r.t.Helper()
	for key := first; key < end; key++ {
		write(key)
		if key%10 == 9 {
			r.run(10 * time.Millisecond)
		}
	}
}

func (r *cacheRun) settle() {
	r.t.Helper()
	r.run(2 * time.Second)
	if err := r.d.Await("redundancy", time.Minute, r.d.IsConverged); err != nil {
		r.t.Fatal(err)
	}
}

// live returns the keys for which any node holds a live record. It fails if such a record is not the
// key's last write.
func (r *cacheRun) live() map[int]bool {
	r.t.Helper()
	keys := map[int]bool{}
	r.d.eachNamespace(func(s *namespace) {
		sec := uint32(s.p.core.Now().WallMS / 1000)
		for key, last := range r.last {
			k := r.digest(key)
			if m, b, ok := s.store.Get(&k, nil); ok && m.Live(sec) {
				keys[key] = true
				if writeID(b) != last {
					r.t.Fatalf("node%d has write %d of key %d, want %d (0: deleted)", s.p.n.ID, writeID(b), key, last)
				}
			}
		}
	})
	return keys
}

// cacheMedia are namespaces in which about 2,000 records per node reach a threshold of 50 %.
var cacheMedia = []struct {
	name string
	pad  int
	NamespaceConfig
}{
	{"memory", 8, NamespaceConfig{RF: 2, Available: true, MemoryLimit: cacheMemory}},
	{"index", 8, NamespaceConfig{RF: 2, Available: true, MemoryLimit: cacheMemory * 9 / 16,
		DeviceConfig: DeviceConfig{Devices: 1, Blocks: 256, WriteBlock: 16 << 10, Latency: time.Millisecond}}},
	{"device", 160, NamespaceConfig{RF: 2, Available: true,
		DeviceConfig: DeviceConfig{Devices: 1, Blocks: 48, WriteBlock: 16 << 10, Latency: time.Millisecond}}},
}

func TestAFullCacheKeepsItsSize(t *testing.T) {
	testmark.Slow(t)
	loads := map[string]func(r *cacheRun, rnd *rand.Rand, key int){
		"inserts": func(r *cacheRun, _ *rand.Rand, key int) { r.put(key, cacheDay) },
		// Half of the overwrites shorten the TTL, so they leave tombstones, as the deletes do.
		"churn": func(r *cacheRun, rnd *rand.Rand, key int) {
			r.put(key, cacheDay+rnd.Uint32N(3600))
			if key >= 50 && key%4 == 0 {
				r.delete(key - 50)
			} else if key >= 50 {
				r.put(key-50, cacheDay+rnd.Uint32N(3600))
			}
		},
	}
	for _, m := range cacheMedia {
		for name, load := range loads {
			t.Run(m.name+"/"+name, func(t *testing.T) {
				r, rnd := newCacheRun(t, 3, m.NamespaceConfig, 50, m.pad), rand.New(rand.NewPCG(1, 2))
				var sizes []int
				for round := range 4 {
					r.insert(round*3000, (round+1)*3000, func(key int) { load(r, rnd, key) })
					r.run(2 * time.Second)
					sizes = append(sizes, len(r.live()))
					if round == 2 && m.Devices > 0 {
						for _, n := range r.d.World.Nodes {
							n.Crash(false)
						}
						for _, n := range r.d.World.Nodes {
							n.Start()
						}
						r.settle()
						if n := len(r.live()); n != sizes[round] {
							t.Errorf("%d records after a crash of all nodes, want %d", n, sizes[round])
						}
					}
				}
				t.Log(sizes)
				if sizes[0] < 1200 || sizes[3] > 3000 || sizes[3] < sizes[1]*9/10 || sizes[3] < sizes[0]*8/10 || len(r.failed) > 0 {
					t.Errorf("the cache held %v records, and writes failed with %v; want a steady number and no failures", sizes, r.failed)
				}
			})
		}
	}
}

func TestEvictionRemovesTheRecordsClosestToExpiry(t *testing.T) {
	r := newCacheRun(t, 3, cacheMedia[0].NamespaceConfig, 0, 8)
	const records = 2400
	ttl := func(key int) uint32 { return uint32(60 * (1 + key*7%records)) }
	r.insert(0, records, func(key int) {
		if key%3 == 0 {
			r.put(key, wire.TTLNever)
		} else {
			r.put(key, ttl(key))
		}
	})
	r.threshold = 35
	r.settle()
	live, longestGone, shortestKept, counted := r.live(), uint32(0), ^uint32(0), 0
	for key := range records {
		switch {
		case key%3 == 0 && !live[key]:
			t.Fatalf("key %d has no TTL and was evicted", key)
		case key%3 == 0:
		case live[key]:
			shortestKept = min(shortestKept, ttl(key))
		default:
			longestGone = max(longestGone, ttl(key))
		}
	}
	fullest := 0.0
	r.d.eachNamespace(func(s *namespace) {
		st := s.store.Stats()
		counted, fullest = counted+int(s.Eviction.EvictedRecords()), max(fullest, 100*float64(st.IndexBytes+st.DataBytes)/cacheMemory)
	})
	if gone := records - len(live); gone == 0 || gone != counted || longestGone > shortestKept || fullest > 35 || fullest < 33 {
		t.Errorf("%d records are gone and %d counted; TTLs up to %d s are gone and from %d s kept; usage is %.1f %%, want just below 35",
			gone, counted, longestGone, shortestKept, fullest)
	}
}

// The absent node holds older versions, with and without a TTL, and records that are then deleted.
func TestEvictedRecordsDoNotReturnWithAnAbsentNode(t *testing.T) {
	testmark.Slow(t)
	for _, restartAll := range []bool{false, true} {
		t.Run(fmt.Sprint("restart-all=", restartAll), func(t *testing.T) {
			r := newCacheRun(t, 3, cacheMedia[1].NamespaceConfig, 50, 8)
			r.insert(0, 600, func(key int) { r.put(key, []uint32{cacheDay, 30 * cacheDay, wire.TTLNever}[key%3]) })
			r.settle()
			r.d.World.Node(3).Crash(false)
			r.settle()
			r.insert(0, 600, func(key int) {
				if key%2 == 0 {
					r.put(key, cacheDay)
				} else {
					r.delete(key)
				}
			})
			r.insert(600, 5000, func(key int) { r.put(key, cacheDay) })
			r.settle()
			if restartAll {
				r.d.World.Node(1).Crash(false)
				r.d.World.Node(2).Crash(false)
				r.d.World.Node(1).Start()
				r.d.World.Node(2).Start()
			}
			r.d.World.Node(3).Start()
			if err := r.d.World.Run(10 * time.Second); err != nil { // without a step of eviction
				t.Fatal(err)
			}
			if live := r.live(); live[0] || !live[4999] {
				t.Errorf("the oldest record is alive: %v, the newest: %v", live[0], live[4999])
			}
			r.settle()
			r.live()
		})
	}
}

// At this threshold, a node is too full to accept the replicas of another.
func TestAFullCacheFreesSpaceForReReplication(t *testing.T) {
	r := newCacheRun(t, 3, NamespaceConfig{RF: 2, Available: true, MemoryLimit: 8 * cacheMemory}, 85, 400)
	r.insert(0, 7000, func(key int) { r.put(key, cacheDay) })
	r.d.World.Node(3).Crash(false)
	if err := r.d.World.Run(evict.AbsenceWait); err != nil {
		t.Fatal(err)
	}
	complete := func() bool {
		p, silent := r.d.World.Node(1).proc.core.ClusterProgress(r.d.World.Node(1).View())
		return silent == 0 && p.Done() && len(r.d.World.Node(1).View().Members) == 2
	}
	for i := 0; !complete(); i++ {
		if i == 60 {
			t.Fatal("the partitions of the lost node are not replicated again within a minute")
		}
		r.run(time.Second)
	}
	if n := len(r.live()); n < 2500 {
		t.Errorf("%d records are left, of about 3,500 that fit on two nodes", n)
	}
}

func TestEvictionThatCannotHelpStops(t *testing.T) {
	testmark.Slow(t)
	for name, fill := range map[string]func(r *cacheRun, key int){
		"no-ttl": func(r *cacheRun, key int) { r.put(key, wire.TTLNever) },
		// The TTL replaces a version without one, so evicting leaves a tombstone in the index.
		"tombstones": func(r *cacheRun, key int) { r.put(key, wire.TTLNever); r.put(key, cacheDay) },
	} {
		t.Run(name, func(t *testing.T) {
			c := cacheMedia[1].NamespaceConfig
			c.RF, c.MemoryLimit = 1, cacheMemory*3/4
			r := newCacheRun(t, 1, c, 50, 8)
			r.insert(0, 3100, func(key int) { fill(r, key) })
			r.insert(3100, 3120, func(key int) { r.put(key, cacheDay) })
			r.run(10 * time.Second)
			s := r.d.World.Node(1).proc.namespaces[0]
			if n := len(r.live()); !s.Eviction.Stalled() || n != 3120 {
				t.Errorf("stalled: %v, with %d records; want true, with all 3120", s.Eviction.Stalled(), n)
			}
			r.insert(3120, 8000, func(key int) { r.put(key, cacheDay) })
			if len(r.failed) > 0 {
				t.Errorf("writes failed with %v, although eviction could keep them going", r.failed)
			}
			s.store.SetMemoryLimit(4 * cacheMemory)
			r.run(time.Second)
			if s.Eviction.Stalled() {
				t.Error("eviction is still stalled after the limit was raised")
			}
		})
	}
}

// Evicting small records frees slots that large ones can use only after compaction.
func TestEvictionFreesSpaceForRecordsOfAnotherSize(t *testing.T) {
	r, rnd := newCacheRun(t, 1, NamespaceConfig{RF: 1, Available: true, MemoryLimit: 8 * cacheMemory}, 80, 200), rand.New(rand.NewPCG(1, 2))
	r.insert(0, 8000, func(key int) { r.put(key, cacheDay+rnd.Uint32N(cacheDay)) })
	r.pad = 900
	r.insert(8000, 15000, func(key int) { r.put(key, 3*cacheDay) })
	if len(r.failed) > 0 {
		t.Errorf("writes fail with %v", r.failed)
	}
}
