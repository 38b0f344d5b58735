package sim

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"headroom/node/cluster"
	"headroom/node/hlc"
	"headroom/node/internal/member"
	"headroom/node/internal/member/nodetime"
	"headroom/node/internal/protocol/txn"
	"headroom/node/internal/protocol/wallclock"
	"headroom/node/record"
	"headroom/node/retention"
	"headroom/node/storage"
	"headroom/node/wire"
)

const (
	day = 24 * time.Hour
	// A device has timelineBlocks write blocks of timelineBlock bytes.
	timelineBlocks, timelineBlock = 64, 16 << 10
)

// The namespaces of a timeline.
const (
	durableNamespace = iota // an AP namespace without eviction
	strongNamespace
	cacheNamespace // an AP namespace in which every record has a TTL and may be evicted
)

// timelinePads are the sizes of the values, by namespace.
var timelinePads = [...]int{durableNamespace: 300, strongNamespace: 300, cacheNamespace: 8}

// timeline runs a cluster for days or weeks with the production values of all periods. It keeps
// the expected state of every record by the true time, which no node knows.
type timeline struct {
	*DataPlane
	r       *rand.Rand
	records []*expected
	step    func() // called for every 10 ms in which the nodes run; may be nil
	through *Node  // the node that receives all requests; nil: any node that serves
	checked int    // reads that have confirmed an expectation
	// bootedAt is when the cluster last started after a downtime of all nodes.
	bootedAt cluster.Instant
	// side limits the nodes that receive requests; nil: no limit.
	side []*Node
	// usesDefaultTTL makes writes without a TTL leave it to the default-ttl.
	usesDefaultTTL bool
}

// expected is the last acknowledged state of a record.
type expected struct {
	nsIndex   int
	digest    record.Digest
	value     uint64          // zero if the record is deleted
	writtenAt cluster.Instant // of the last write or delete
	expiresAt cluster.Instant // cluster.Never without a TTL
	unknown   bool            // the last write may or may not have been applied
}

// expirySlack covers the rounding of expiries to seconds, and the time that a request takes.
const expirySlack = 5 * time.Second

func (e *expected) live(now cluster.Instant) bool {
	return !e.unknown && e.value != 0 && now.Add(expirySlack) < e.expiresAt
}

func (e *expected) String() string {
	return fmt.Sprintf("record %x of namespace %d, last written at %v", e.digest[:12], e.nsIndex, e.writtenAt)
}

var timelineDevices = DeviceConfig{Devices: 1, Blocks: timelineBlocks, WriteBlock: timelineBlock,
	CommitToDevice: true, Latency: 200 * time.Microsecond, EagerDefrag: true} // raid overwrites only free blocks

// newTimeline starts a cluster whose namespaces are on devices and lose nothing in a crash.
func newTimeline(nodes int, seed uint64, log func(string), cacheLimit int64) *timeline {
	devices := timelineDevices
	namespaces := []NamespaceConfig{{RF: 2, Available: true, DeviceConfig: devices}, {RF: 2, DeviceConfig: devices}}
	if cacheLimit > 0 {
		namespaces = append(namespaces, NamespaceConfig{RF: 2, Available: true, MemoryLimit: cacheLimit, DeviceConfig: devices})
	}
	return startTimeline(Config{Nodes: nodes, Seed: seed, Log: log}, namespaces)
}

func startTimeline(cfg Config, namespaces []NamespaceConfig) *timeline {
	cfg.Net.ReportClosedPorts = true
	d := NewDataPlane(cfg, DataConfig{Namespaces: namespaces, Shards: 1, ReapEvery: retention.ReapPassDuration})
	d.lateReadsDisabled = true
	// Partition 0 is reserved for raid.
	d.usedPartitions = slices.DeleteFunc(d.usedPartitions, func(pid int) bool { return pid == 0 })
	_ = d.Start() // errors of the timeline's methods are in World.Err
	return &timeline{DataPlane: d, r: rand.New(rand.NewPCG(cfg.Seed, 0xc10c))}
}

// run lets the nodes run for d.
func (t *timeline) run(d time.Duration) {
	for ; d > 0 && t.World.Err == nil; d -= 10 * time.Millisecond {
		if t.step != nil {
			t.step()
		}
		_ = t.World.Run(10 * time.Millisecond)
	}
}

// skip lets d pass without the cost of its heartbeats: all nodes are paused meanwhile, and their
// clocks run. Afterwards they run until their timers have fired.
func (t *timeline) skip(d time.Duration) {
	nodes := slices.DeleteFunc(slices.Collect(t.World.liveNodes()), func(n *Node) bool { return n.Paused })
	for _, n := range nodes {
		n.Pause()
	}
	_ = t.World.Run(d)
	for _, n := range nodes {
		n.Resume()
	}
	t.run(300 * time.Millisecond)
}

// idle lets d pass, with the nodes running briefly at least every six hours and at the end.
func (t *timeline) idle(d time.Duration) {
	for ; d > 0; d -= 6 * time.Hour {
		t.skip(min(d, 6*time.Hour))
	}
	t.skip(retention.ReapPassDuration)
}

// raid frees the index entries that the reaper had to keep because an older version of the record
// was on a device. First it overwrites the devices' free blocks, as a busy node would.
func (t *timeline) raid() {
	filler, data := record.Digest{19: 1}, encodeBody(0, timelineBlock/2)
	t.eachNamespace(func(s *namespace) {
		for range 2 * timelineBlocks {
			t.lastOpID++
			m := record.Meta{Version: record.Version{Stamp: hlc.Stamp(t.lastOpID)}, Expiry: 1}
			_ = s.store.Put(&filler, m, data) // a full node overwrites less
			_ = s.store.Flush()
			s.store.Defragment()
			s.store.WriteFullBuffers()
		}
		s.store.DropPartition(filler.Partition())
		s.store.CleanIndex(func() bool { return true })
	})
}

// settle waits until all running nodes share a view and have finished their migrations.
func (t *timeline) settle() {
	_ = t.Await("one view without migrations", time.Minute, func() bool {
		t.run(10 * time.Millisecond)
		for n := range t.World.liveNodes() {
			p := n.proc.core.OwnProgress()
			if p.FillsDeclined && t.World.FaultCounts[FaultNoSpace] == 0 {
				t.World.countFault(FaultNoSpace)
			}
			if p.Migrating || p.Unavailable > 0 || n.View() == nil || p.View != n.View().Key {
				return false
			}
		}
		return t.World.AllServeOneView()
	})
	t.run(1200 * time.Millisecond) // the nodes exchange their progress and store their state
}

// stop ends a node by a crash or gracefully.
func (t *timeline) stop(n *Node, crash bool) {
	if crash {
		t.World.countFault(FaultCrash)
		n.Crash(false)
		return
	}
	t.World.countFault(FaultLeave)
	t.Leave(n, 2*time.Second)
	_ = t.Await("the node leaves", 10*time.Second, func() bool { return !n.Up })
}

// restart stops nodes together, and starts them again after some downtime.
func (t *timeline) restart(down time.Duration, nodes ...*Node) {
	for _, n := range nodes {
		t.stop(n, true)
	}
	t.skip(down)
	for _, n := range nodes {
		n.Start()
	}
}

// isolate cuts all links of a node.
func (t *timeline) isolate(n *Node) {
	for _, o := range t.World.Nodes {
		t.World.Net.Cut(n.ID, o.ID)
		t.World.Net.Cut(o.ID, n.ID)
	}
}

// request is an operation on a record. done gets the reply.
type request struct {
	*expected
	kind wire.Kind
	ttl  time.Duration // zero: the record never expires
	done func(r *wire.Reply)
}

// send runs requests on different records through random nodes that serve, and waits for all replies.
func (t *timeline) send(list []request) {
	const maxReadRetries = 32 // a client repeats a read that has missed the master
	retries := 0
	for len(list) > 0 && t.World.Err == nil {
		batch := list[:min(len(list), 32)]
		list = slices.Clip(list[len(batch):])
		var serving []*Node
		if t.Await("a node serves", 10*time.Second, func() bool {
			serving = slices.DeleteFunc(slices.Collect(t.World.liveNodes()), func(n *Node) bool {
				return n.Paused || !n.Serves() || t.side != nil && !slices.Contains(t.side, n)
			})
			return len(serving) > 0
		}) != nil {
			return
		}
		waiting := len(batch)
		for _, q := range batch {
			attempt := q
			attempt.done = func(r *wire.Reply) {
				waiting--
				readDuringHandover := q.kind == wire.KindGet && r.Status == wire.StatusNotMaster && retries < maxReadRetries
				if readDuringHandover {
					retries++
				}
				if r.Status == wire.StatusBusy || readDuringHandover {
					list = append(list, q)
				} else {
					q.done(r)
				}
			}
			t.submit(cmp.Or(t.through, serving[t.r.IntN(len(serving))]), attempt)
		}
		_ = t.Await("replies", 10*time.Second, func() bool { t.run(10 * time.Millisecond); return waiting == 0 })
	}
}

// submit starts a request on a node.
func (t *timeline) submit(n *Node, q request) {
	r := wire.Request{Namespace: uint8(q.nsIndex), Digest: q.digest, TTL: wire.TTLNever}
	if t.usesDefaultTTL {
		r.TTL = wire.TTLDefault
	}
	if q.ttl != 0 {
		r.TTL = uint32(q.ttl / time.Second)
	}
	if q.kind == wire.KindPut {
		r.Body = encodeBody(q.value, timelinePads[q.nsIndex])
	}
	n.proc.core.Submit(&txn.Request{Kind: q.kind, Request: r, Deadline: n.Now().Add(opTimeout),
		From: txn.RequestSource{Conn: replyFunc(q.done)}})
	n.proc.scheduleSweep(true)
	n.scheduleTick()
}

// change returns a put or delete that updates the expectation.
func (t *timeline) change(x *expected, kind wire.Kind, ttl time.Duration) request {
	before := *x
	t.lastOpID++
	x.value, x.writtenAt, x.expiresAt, x.unknown = t.lastOpID, t.World.now, cluster.Never, false
	if kind == wire.KindDelete {
		x.value = 0
	} else if ttl != 0 {
		x.expiresAt = t.World.now.Add(ttl)
	}
	return request{x, kind, ttl, func(r *wire.Reply) {
		switch r.Status {
		case wire.StatusOK:
			t.Stats.Acked++
		case wire.StatusNotFound:
			if before.live(t.World.now) && x.nsIndex != cacheNamespace {
				t.World.fail("%v is lost", &before)
			}
		case wire.StatusStopWrites:
			t.Stats.StopWritesRejections++
			*x = before
		default:
			t.Stats.InDoubt++
			x.unknown = true
		}
	}}
}

// newRecord returns a record with a random digest.
func (t *timeline) newRecord(nsIndex int) *expected {
	x := &expected{nsIndex: nsIndex}
	binary.LittleEndian.PutUint16(x.digest[:], uint16(t.usedPartitions[t.r.IntN(len(t.usedPartitions))]))
	binary.LittleEndian.PutUint64(x.digest[4:], t.r.Uint64())
	return x
}

// insert writes count new records.
func (t *timeline) insert(nsIndex, count int, ttl time.Duration) (added []*expected) {
	var list []request
	for range count {
		x := t.newRecord(nsIndex)
		added, list = append(added, x), append(list, t.change(x, wire.KindPut, ttl))
	}
	t.records = append(t.records, added...)
	t.send(list)
	return added
}

// delete deletes records.
func (t *timeline) delete(records []*expected) {
	var list []request
	for _, x := range records {
		list = append(list, t.change(x, wire.KindDelete, 0))
	}
	t.send(list)
}

// audit reads records through the cluster. It fails if one that should be there is missing or
// outdated, or if one is there that was deleted or has expired. It returns the evicted records.
func (t *timeline) audit(records []*expected) (evicted []*expected) {
	var list []request
	for _, x := range records {
		if x.unknown {
			continue
		}
		list = append(list, request{expected: x, kind: wire.KindGet, done: func(r *wire.Reply) {
			var got observation
			got.addBins(record.Bins(r.Bins))
			found, now := r.Status == wire.StatusOK, t.World.now
			t.checked++
			switch {
			case !found && r.Status != wire.StatusNotFound:
				t.World.fail("%v cannot be read: %v", x, r.Status)
			case !found && x.live(now) && x.nsIndex == cacheNamespace:
				evicted = append(evicted, x)
			case !found && x.live(now):
				t.World.fail("%v is lost", x)
			case found && x.value == 0:
				t.World.fail("%v was deleted or evicted, but a read returned it", x)
			case found && got.putID != x.value:
				t.World.fail("%v has value %d, want %d", x, got.putID, x.value)
			case found && now > t.visibleUntil(x):
				t.World.fail("a read returned %v, which expired at %v", x, x.expiresAt)
			}
		}})
	}
	t.send(list)
	t.Stats.Reads += len(list)
	return evicted
}

// visibleUntil is the latest time at which a read may return a record.
func (t *timeline) visibleUntil(x *expected) cluster.Instant {
	switch {
	case x.expiresAt == cluster.Never:
		return cluster.Never
	case x.nsIndex == strongNamespace: // until the master has proven its time and deletes the record
		return max(x.expiresAt, t.bootedAt).Add(wallclock.ProbationPeriod + 2*retention.ReapPassDuration)
	}
	return x.expiresAt.Add(expirySlack)
}

// checkMemory fails if a node stores too many expired records and old tombstones. Such an entry
// stays while a block that is mostly live holds an older version, so their number is bounded by
// the live records, plus slack. Call it when the nodes have run for longer than wallclock.ProbationPeriod.
func (t *timeline) checkMemory(slack int) {
	t.raid()
	nowMS := (wallClockStart + int64(t.World.now)) / 1e6
	t.eachNamespace(func(s *namespace) {
		live, overdue := 0, 0
		var example record.Meta
		for _, pid := range t.usedPartitions {
			var cursor storage.Cursor
			for done := false; !done; {
				cursor, done = s.store.ScanMeta(pid, cursor, 256, func(_ *record.Digest, m *record.Meta) {
					age := time.Duration(nowMS-m.Version.Stamp.Millis()) * time.Millisecond
					if m.Tombstone && age > member.TombstoneHorizon+time.Hour || m.Expired(uint32(nowMS/1000)-3600) {
						overdue, example = overdue+1, *m
					} else {
						live++
					}
				})
			}
		}
		if overdue > live/2+slack {
			t.World.fail("node%d stores %d overdue expired records or tombstones in namespace %d, and %d other entries; for example %+v", s.p.n.ID, overdue, s.id, live, example)
		}
	})
}

// verdict is the state of a node's clock.
func (n *Node) verdict() wallclock.Verdict { return n.proc.core.Clock.State().Verdict }

// expectWithdrawn fails unless a node is out of service, reports the reason, and is in no other node's
// view.
func (t *timeline) expectWithdrawn(n *Node, want wallclock.Verdict) {
	state := n.proc.core.Clock.State()
	if state.Verdict != want || n.Serves() || nodetime.DescribeClockProblem(&state) == "" {
		t.World.fail("node%d, whose clock is off by %v, has the verdict %v and serves: %v; want %v", n.ID, n.WallOffset, state.Verdict, n.Serves(), want)
	}
	for o := range t.World.liveNodes() {
		if o.Serves() && o.View().Index(n.ID) >= 0 {
			t.World.fail("node%d serves in view %v, which includes the withdrawn node%d", o.ID, o.View(), n.ID)
		}
	}
}
