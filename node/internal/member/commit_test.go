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

// table is a machine on which a test commits Views by hand. The messages of
// migrations, and reads of devices, lie in a queue that it shares with others.
type table struct {
	alone
	space *Namespace
	all   *[]*table
	queue *[]func()
}

func (h *table) later(f func()) { *h.queue = append(*h.queue, f) }
func (h *table) Fetch(_ *Namespace, f Fetch) bool {
	h.later(func() { f.Read(); f.Done() })
	return true
}

func (h *table) Send(to cluster.NodeID, _ framing.TrafficClass, head wire.Header, msg framing.Message) bool {
	b := msg.Append(nil)
	h.later(func() {
		var m wire.Migrate
		if err := m.Parse(b); head.Kind == wire.KindMigrate && err == nil {
			(*h.all)[to-1].space.receiveMigrate(h.node.ID(), &m)
		}
	})
	return true
}

func (h *table) SendStriped(to cluster.NodeID, c framing.TrafficClass, _ int, head wire.Header, msg framing.Message) bool {
	return h.Send(to, c, head, msg)
}

// sit returns n machines; wrap, if not nil, is put around each engine.
func sit(t *testing.T, n int, wrap func(*storage.Engine, int) Store) []*table {
	t.Helper()
	all, queue := new([]*table), new([]func())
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
		h := &table{alone: alone{now: 1}, all: all, queue: queue}
		h.node = New(Config{Node: cluster.NodeID(i + 1), Inc: 1, Host: h, Log: slog.New(slog.DiscardHandler),
			Rand: func() *rand.Rand { return rand.New(rand.NewPCG(1, uint64(i))) }})
		h.node.leaseExpiry.Store(int64(cluster.Never))
		h.node.ResetSleepBaseline(h.Clocks())
		if h.space, err = h.node.OpenNamespace(NamespaceConfig{Name: "default", RF: 2, Store: store, Shards: 2}); err != nil {
			t.Fatal(err)
		}
		*all = append(*all, h)
	}
	return *all
}

func commitAll(all []*table, counter uint64, members ...cluster.NodeID) {
	v := &cluster.View{Key: cluster.ViewKey{Counter: counter, Proposer: members[0], Inc: 1}}
	var reports []*partition.Report
	for _, id := range members {
		v.Members = append(v.Members, cluster.Member{Node: id, Inc: 1})
	}
	for _, id := range members {
		reports = append(reports, all[id-1].space.freeze(v.Members))
	}
	place := partition.NewTable(v, 2)
	c := &viewplan.Namespace{View: v, Table: place, Plan: partition.NewPlan(nil, v, place, reports), IDs: make([]uint8, len(members))}
	for _, id := range members {
		all[id-1].space.commitView(1, c)
	}
}

// A copy that went in one View is no reason to refuse the writes of the next one,
// in which this node is a replica again: its master would go on without it.
func TestACopyThatWentDoesNotRefuseTheWritesOfTheNextView(t *testing.T) {
	all := sit(t, 3, nil)
	commitAll(all, 1, 2, 1)
	commitAll(all, 2, 3, 2, 1)
	s := all[0].space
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

// replica is a connection from another node that keeps the status it is sent.
type replica struct {
	caller
	got []byte
}

func (c *replica) ReplyOrDrop(_ wire.Header, m framing.Message) { c.got = m.Append(c.got) }

// The former master, and members in sync outside the replica set, hold Full
// copies until they drop them; a View change before that counts them as equal
// to the new master's.
func TestNewMasterWritesToAllThatStillHoldFullCopies(t *testing.T) {
	committed := &viewplan.Namespace{View: &cluster.View{Members: []cluster.Member{{Node: 4}, {Node: 3}, {Node: 2}, {Node: 1}}},
		Plan: new(partition.Plan)}
	committed.Plan.Partitions[5] = partition.PartitionPlan{Available: true, Master: 3, FinalMaster: 0,
		Replicas: []uint16{0, 1}, WriteSet: []uint16{3, 0, 1}}
	if got := writeSetWithout(committed, 5, 4); !slices.Equal(got, []cluster.NodeID{1, 3}) {
		t.Errorf("write set of the new master: %v, want the former one and the other replica", got)
	}
}

// blinking is a machine whose lease ends at the given look at the clocks.
type blinking struct {
	table
	looks, last int // the lease holds at look last, and not after
}

func (h *blinking) Clocks() (cluster.Instant, int64) {
	h.looks++
	if h.looks > h.last {
		return 3, 3
	}
	return 1, 1
}

// A process that is paused between the look at its lease and the look at the
// record, or after it, may have been left out meanwhile.
func TestAReadIsAnsweredOnlyIfTheLeaseHoldsAfterIt(t *testing.T) {
	f := func(looks int, want wire.Status) {
		t.Helper()
		all := sit(t, 1, nil)
		commitAll(all, 1, 1)
		n, h := all[0].node, &blinking{last: looks}
		n.host = h
		n.leaseExpiry.Store(2)
		n.wallClockOffset.Store(0)
		c := &caller{t: t}
		all[0].space.runRequest(&txn.Request{Kind: wire.KindGet, From: txn.RequestSource{Conn: c}, Deadline: 100})
		if c.answers != 1 || c.reply.Status != want {
			t.Errorf("lease until look %d: %d replies, %v, want %v", looks, c.answers, c.reply.Status, want)
		}
	}
	f(2, wire.StatusNotFound)
	f(1, wire.StatusUnavailable)
}

// A drain that ended in one View says nothing about the writes in flight in
// the next.
func TestADrainOfTheViewBeforeIsForgotten(t *testing.T) {
	all := sit(t, 1, nil)
	m := &all[0].space.migration
	m.drainedPartitions = []int{5}
	commitAll(all, 1, 1)
	if got := m.takeDrained(); len(got) != 0 {
		t.Errorf("partitions %v count as drained in the new View", got)
	}
}

// Who has dropped its copy in one View may have to get every write in the next.
func TestNoViewComesBetweenAMessageAndTheWriteSet(t *testing.T) {
	s := sit(t, 1, nil)[0].space
	commitAll(*s.n.host.(*table).all, 1, 1)
	sh := &s.shards[0]
	sh.mu.Lock() // so that the message gets no further than to the write set
	done := make(chan struct{})
	go func() {
		s.receiveMigrate(1, &wire.Migrate{View: s.CommittedPlan().View.Key, Step: wire.StepAck, AckedStep: wire.StepDropReplica})
		close(done)
	}()
	held := 0 // looks in a row at which no View could be committed
	for range 10_000 {
		if time.Sleep(time.Millisecond); s.migration.mu.TryLock() {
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

// deaf is a connection that takes no answers.
type deaf struct{ sink }

func (*deaf) Reply(wire.Header, framing.Message) {}

func TestRepliesOfABatchTakeNoMoreThanTheirSize(t *testing.T) {
	n := sit(t, 1, nil)[0].node
	const items, size = 64, 16 << 10
	r := &wire.Reply{Bins: make([]byte, size)}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	j := newBatchReply(n, &deaf{}, 1, items)
	for i := range items {
		j.setItemReply(i, r, nil)
	}
	runtime.ReadMemStats(&after)
	if got := after.TotalAlloc - before.TotalAlloc; got > 2*items*size {
		t.Errorf("%d replies of %d bytes allocate %d", items, size, got)
	}
}
