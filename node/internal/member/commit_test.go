package member

import (
	"log/slog"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/member/framing"
	"headroom/node/internal/protocol/txn"
	"headroom/node/internal/protocol/viewplan"
	"headroom/node/lineage"
	"headroom/node/partition"
	"headroom/node/record"
	"headroom/node/storage"
	"headroom/node/wire"
)

// manualHost is a Host on which a test commits Views itself. Migration messages and device reads wait in a queue
// that all hosts share.
type manualHost struct {
	isolatedHost
	ns    *Namespace
	all   *[]*manualHost
	queue *[]func()
}

func (h *manualHost) later(f func()) { *h.queue = append(*h.queue, f) }
func (h *manualHost) Fetch(_ *Namespace, f Fetch) bool {
	h.later(func() { f.Read(); f.Done() })
	return true
}

func (h *manualHost) Send(to cluster.NodeID, _ framing.TrafficClass, head wire.Header, msg framing.Message) bool {
	b := msg.Append(nil)
	h.later(func() {
		var m wire.Migrate
		if err := m.Parse(b); head.Kind == wire.KindMigrate && err == nil {
			(*h.all)[to-1].ns.receiveMigrate(h.node.ID(), &m)
		}
	})
	return true
}

func (h *manualHost) SendStriped(to cluster.NodeID, c framing.TrafficClass, _ int, head wire.Header, msg framing.Message) bool {
	return h.Send(to, c, head, msg)
}

// newManualHosts returns n hosts. wrap, if not nil, wraps each engine.
func newManualHosts(t *testing.T, n int, wrap func(*storage.Engine, int) Store) []*manualHost {
	t.Helper()
	all, queue := new([]*manualHost), new([]func())
	for i := range n {
		e, err := storage.Open(storage.Config{})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { e.Close() })
		store := Store(e)
		if wrap != nil {
			store = wrap(e, i)
		}
		h := &manualHost{isolatedHost: isolatedHost{now: 1}, all: all, queue: queue}
		h.node = New(Config{Node: cluster.NodeID(i + 1), Inc: 1, Host: h, Log: slog.New(slog.DiscardHandler),
			Rand: func() *rand.Rand { return rand.New(rand.NewPCG(1, uint64(i))) }})
		h.node.leaseExpiry.Store(int64(cluster.Never))
		h.node.ResetSleepBaseline(h.Clocks())
		if h.ns, err = h.node.OpenNamespace(NamespaceConfig{Name: "default", RF: 2, Store: store, Shards: 2}); err != nil {
			t.Fatal(err)
		}
		*all = append(*all, h)
	}
	return *all
}

func commitAll(all []*manualHost, counter uint64, members ...cluster.NodeID) {
	v := &cluster.View{Key: cluster.ViewKey{Counter: counter, Proposer: members[0], Inc: 1}}
	var reports []*partition.Report
	for _, id := range members {
		v.Members = append(v.Members, cluster.Member{Node: id, Inc: 1})
	}
	for _, id := range members {
		reports = append(reports, all[id-1].ns.freeze(v.Members))
	}
	place := partition.NewTable(v, 2)
	c := &viewplan.Namespace{View: v, Table: place, Plan: partition.NewPlan(nil, v, place, reports), IDs: make([]uint8, len(members))}
	for _, id := range members {
		all[id-1].ns.commitView(1, c)
	}
}

// A node that dropped a replica in one View may be assigned it again in the next. If it still rejected the writes,
// the master would remove it from the write set.
func TestDroppedReplicaAcceptsWritesWhenTheNextViewReassignsIt(t *testing.T) {
	all := newManualHosts(t, 3, nil)
	commitAll(all, 1, 2, 1)
	commitAll(all, 2, 3, 2, 1)
	s := all[0].ns
	for id := cluster.NodeID(1); id <= 3; id++ { // by their pulses
		s.confirmMemberCommitted(id)
	}
	gone := 0
	s.WithReplicaStates(func(r *partition.Report) {
		for _, c := range r.Replicas {
			if c.State == lineage.None {
				gone++
			}
		}
	})
	if gone < cluster.Partitions/4 {
		t.Fatalf("%d copies went from node 1, want about a third of %d: nothing is proven", gone, cluster.Partitions)
	}
	commitAll(all, 3, 2, 1)

	c, refused := s.CommittedPlan(), 0
	self := uint16(c.View.Index(1))
	for i := range 1 << 12 {
		d := record.Digest{byte(i), byte(i >> 8)}
		part := &c.Plan.Partitions[d.Partition()]
		if part.Master == self || !slices.Contains(part.WriteSet, self) {
			continue
		}
		rep := &wire.Replicate{View: c.View.Key, Digest: d,
			Meta: record.Meta{Generation: 1, Version: record.Version{Regime: 3, Stamp: 1, Node: 2}}}
		from := &replica{}
		s.withPartitionCore(d.Partition(), func(core *txn.Core) {
			core.Receive(all[0].node.Now(), txn.RequestSource{Conn: from}, wire.KindReplicate, rep, &wire.ResolveRequest{})
		})
		if !slices.Equal(from.got, []byte{byte(wire.StatusOK)}) {
			refused++
		}
	}
	if refused > 0 {
		t.Errorf("node 1 refuses writes of %d partitions of which it is a replica", refused)
	}
}

// replica is a connection from another node that records the status of the response.
type replica struct {
	caller
	got []byte
}

func (r *replica) Reply(_ wire.Header, m framing.Message) { r.got = m.Append(r.got) }

// The former master, and members in sync outside the replica set, hold Full
// copies until they drop them; a View change before that counts them as equal
// to the new master's.
func TestNewMasterWritesToEveryRemainingFullReplica(t *testing.T) {
	committed := &viewplan.Namespace{View: &cluster.View{Members: []cluster.Member{{Node: 4}, {Node: 3}, {Node: 2}, {Node: 1}}},
		Plan: new(partition.Plan)}
	committed.Plan.Partitions[5] = partition.PartitionPlan{Available: true, Master: 3, FinalMaster: 0,
		Replicas: []uint16{0, 1}, WriteSet: []uint16{3, 0, 1}}
	if got := writeSetWithout(committed, 5, 4); !slices.Equal(got, []cluster.NodeID{1, 3}) {
		t.Errorf("write set of the new master: %v, want the former one and the other replica", got)
	}
}

// expiringLeaseHost is a Host whose lease expires after a given number of clock readings.
type expiringLeaseHost struct {
	manualHost
	looks, last int // the lease holds at look last, and not after
}

func (h *expiringLeaseHost) Clocks() (cluster.Instant, int64) {
	h.looks++
	if h.looks > h.last {
		return 3, 3
	}
	return 1, 1
}

// A process may be paused after it has checked its lease, and be excluded from the View before it responds.
func TestReadFailsIfTheLeaseExpiresDuringIt(t *testing.T) {
	f := func(looks int, want wire.Status) {
		t.Helper()
		all := newManualHosts(t, 1, nil)
		commitAll(all, 1, 1)
		n, h := all[0].node, &expiringLeaseHost{last: looks}
		n.host = h
		n.leaseExpiry.Store(2)
		n.wallClockOffset.Store(0)
		c := &caller{t: t}
		all[0].ns.runRequest(&txn.Request{Kind: wire.KindGet, From: txn.RequestSource{Conn: c}, Deadline: 100})
		if c.answers != 1 || c.reply.Status != want {
			t.Errorf("lease until look %d: %d replies, %v, want %v", looks, c.answers, c.reply.Status, want)
		}
	}
	f(2, wire.StatusNotFound)
	f(1, wire.StatusUnavailable)
}

// A drain that ended in one View says nothing about the writes in flight in
// the next.
func TestCommitDiscardsDrainsOfThePreviousView(t *testing.T) {
	all := newManualHosts(t, 1, nil)
	m := &all[0].ns.migration
	m.drainedPartitions = []int{5}
	commitAll(all, 1, 1)
	if got := m.takeDrained(); len(got) != 0 {
		t.Errorf("partitions %v count as drained in the new View", got)
	}
}

// A member that has dropped its replica in one View may be in the write set of the next.
func TestWriteSetRemovalCannotRaceWithACommit(t *testing.T) {
	s := newManualHosts(t, 1, nil)[0].ns
	commitAll(*s.n.host.(*manualHost).all, 1, 1)
	sh := &s.shards[0]
	sh.mu.Lock() // so that the message gets no further than to the write set
	done := make(chan struct{})
	go func() {
		s.receiveMigrate(1, &wire.Migrate{View: s.CommittedPlan().View.Key, Step: wire.StepAck, AckedStep: wire.StepDropReplica})
		close(done)
	}()
	held := 0 // looks in a row at which no View could be committed
	for range 10_000 {
		time.Sleep(time.Millisecond)
		if s.migration.mu.TryLock() {
			s.migration.mu.Unlock()
			held = 0
		} else if held++; held == 20 {
			break
		}
	}
	sh.mu.Unlock()
	<-done
	if held < 20 {
		t.Error("a View can be committed before the member leaves the write set")
	}
}

// discardingConn is a connection that discards replies without encoding them.
type discardingConn struct{ sink }

func (*discardingConn) Reply(wire.Header, framing.Message) {}

func TestBatchReplyAllocationIsBoundedByItsSize(t *testing.T) {
	n := newManualHosts(t, 1, nil)[0].node
	const items, size = 64, 16 << 10
	r := &wire.Reply{Bins: make([]byte, size)}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	j := n.newBatchReply(&discardingConn{}, 1, items)
	for i := range items {
		j.setItemReply(i, r, nil)
	}
	runtime.ReadMemStats(&after)
	if got := after.TotalAlloc - before.TotalAlloc; got > 2*items*size {
		t.Errorf("%d replies of %d bytes allocate %d", items, size, got)
	}
}
