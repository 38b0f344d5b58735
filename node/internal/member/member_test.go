package member

import (
	"log/slog"
	"math/rand/v2"
	"testing"
	"time"

	"headroom/node/cluster"
	"headroom/node/disk/faulty"
	"headroom/node/internal/member/framing"
	"headroom/node/internal/protocol/heartbeat"
	"headroom/node/internal/protocol/membership"
	"headroom/node/record"
	"headroom/node/storage"
	"headroom/node/wire"
)

// isolatedHost is a Host without a network, whose clock the test advances.
type isolatedHost struct {
	now        cluster.Instant
	node       *Node
	heartbeats []*wire.Heartbeat
	posted     []func(cluster.Instant)
	slow       bool     // the disk hangs
	hanging    []func() // the writes that wait for the disk

	persistTime time.Duration // how long each call of Persist takes
}

func (h *isolatedHost) Now() cluster.Instant             { return h.now }
func (h *isolatedHost) Clocks() (cluster.Instant, int64) { return h.now, int64(h.now) + 1e18 }
func (h *isolatedHost) SendHeartbeat(o *heartbeat.Outgoing) {
	h.heartbeats = append(h.heartbeats, o.Heartbeat)
}
func (h *isolatedHost) Post(f func(cluster.Instant)) bool {
	h.posted = append(h.posted, f)
	return true
}
func (h *isolatedHost) MulticastHeartbeat(*wire.Heartbeat) {}
func (h *isolatedHost) Connect(map[cluster.NodeID]string)  {}
func (isolatedHost) CanReach(cluster.NodeID) bool          { return true }
func (isolatedHost) Reconnect(cluster.NodeID)              {}
func (h *isolatedHost) Send(cluster.NodeID, framing.TrafficClass, wire.Header, framing.Message) bool {
	return false
}
func (h *isolatedHost) Persist(*membership.State) bool {
	h.now = h.now.Add(h.persistTime)
	return true
}
func (h *isolatedHost) StoreReplicaStatesNow(*Namespace)  {}
func (h *isolatedHost) Fetch(*Namespace, Fetch) bool      { return false }
func (h *isolatedHost) WakeMigration(*Namespace)          {}
func (h *isolatedHost) PushMap(bool)                      {}
func (h *isolatedHost) StoreReplicaStatesSoon(*Namespace) {}
func (h *isolatedHost) OnHeartbeatEvent(*heartbeat.Event) {}
func (h *isolatedHost) OnFreeze(cluster.ViewKey)          {}
func (h *isolatedHost) OnCommit(*wire.Commit)             {}
func (h *isolatedHost) Stop(string)                       {}
func (h *isolatedHost) Leave(string)                      {}

func (*isolatedHost) ForwardingStripe(cluster.NodeID, int) int { return 0 }

func (*isolatedHost) SendStriped(cluster.NodeID, framing.TrafficClass, int, wire.Header, framing.Message) bool {
	return false
}

func (h *isolatedHost) RunInBackground(write func()) {
	if h.slow {
		h.hanging = append(h.hanging, write)
		return
	}
	write()
}

func (h *isolatedHost) RunSoon(f func()) { h.Post(func(cluster.Instant) { f() }) }

func (h *isolatedHost) StoreInBackground(write func()) { h.RunInBackground(write) }

// finishWrites ends the hang of the disk.
func (h *isolatedHost) finishWrites() {
	h.slow = false
	for _, write := range h.hanging {
		write()
	}
	h.hanging = nil
}

// run lets time pass in steps of a millisecond.
func (h *isolatedHost) run(d time.Duration) {
	for end := h.now.Add(d); h.now < end; h.now = h.now.Add(time.Millisecond) {
		h.node.ResetSleepBaseline(h.Clocks())
		for _, f := range h.posted {
			f(h.now)
		}
		h.posted = nil
		h.node.RunControlPlane(h.now)
	}
}

func startAlone(t testing.TB) *isolatedHost {
	t.Helper()
	store, err := storage.Open(storage.Config{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { store.Close() })
	h := &isolatedHost{now: 1}
	h.node = New(Config{Node: 2, Inc: 1, Cluster: "test", DefaultTimeout: time.Second, Host: h, Log: slog.New(slog.DiscardHandler),
		Rand: func() *rand.Rand { return rand.New(rand.NewPCG(1, 1)) }})
	if _, err := h.node.OpenNamespace(NamespaceConfig{Name: "default", RF: 2, Store: store}); err != nil {
		t.Fatal(err)
	}
	h.node.Join(JoinConfig{Addr: "10.0.0.2:1"})
	h.run(2 * time.Second)
	if v := h.node.View(); v == nil || len(v.Members) != 1 {
		t.Fatalf("after two seconds alone it holds %v, want a View of itself", v)
	}
	return h
}

// caller is a client connection that records the last response.
type caller struct {
	t       *testing.T
	session Session
	reply   wire.Reply
	answers int
}

func (c *caller) ReplyBuffered(_ wire.Header, m framing.Message) {
	c.answers++
	if err := c.reply.Parse(m.Append(nil)); err != nil {
		c.t.Error(err)
	}
}
func (c *caller) Reply(h wire.Header, m framing.Message)       { c.ReplyBuffered(h, m) }
func (c *caller) ReplyOrDrop(h wire.Header, m framing.Message) { c.ReplyBuffered(h, m) }
func (c *caller) ReplyAll(n int, answer func(i int) (wire.Header, framing.Message)) {
	for i := range n {
		c.ReplyBuffered(answer(i))
	}
}
func (c *caller) Close(reason error)      { c.t.Errorf("closed: %v", reason) }
func (c *caller) FrameAge() time.Duration { return 0 }

func (c *caller) ask(n *Node, k wire.Kind, q wire.Request) wire.Status {
	c.t.Helper()
	was := c.answers
	n.Receive(c, &c.session, wire.Header{Kind: k, ID: 1}, q.Append(nil))
	if c.answers != was+1 {
		c.t.Fatalf("%d answers to one request", c.answers-was)
	}
	return c.reply.Status
}

func TestSingleNodeServesPutAndGet(t *testing.T) {
	h := startAlone(t)
	c := &caller{t: t}
	body, err := record.AppendBody(nil, "", record.Value{}, []record.Bin{{Name: "v", Value: record.Int(7)}})
	if err != nil {
		t.Fatal(err)
	}
	q := wire.Request{Digest: record.Digest{1, 2, 3}, TTL: wire.TTLNever, Body: body}
	if s := c.ask(h.node, wire.KindGet, wire.Request{Digest: q.Digest}); s != wire.StatusNotFound {
		t.Errorf("a get before the put: %v, want not found", s)
	}
	if s := c.ask(h.node, wire.KindPut, q); s != wire.StatusOK {
		t.Fatalf("put: %v", s)
	}
	if s := c.ask(h.node, wire.KindGet, wire.Request{Digest: q.Digest}); s != wire.StatusOK {
		t.Fatalf("get: %v", s)
	}
	v, _ := record.Bins(c.reply.Bins).Get("v")
	if got, _ := v.Int(); got != 7 {
		t.Errorf("get gives %v, want 7", got)
	}
}

func TestRequestQueuedPastItsDeadlineTimesOut(t *testing.T) {
	h := startAlone(t)
	c := &caller{t: t}
	q := wire.Request{Digest: record.Digest{1}, SentMS: uint32(time.Duration(h.now).Milliseconds()), DeadlineMS: 50}
	if s := c.ask(h.node, wire.KindGet, q); s != wire.StatusNotFound {
		t.Fatalf("a prompt get: %v, want not found", s)
	}
	h.node.HandleInputDrained(&c.session)
	h.run(100 * time.Millisecond) // the next one, sent as early, has queued since
	if s := c.ask(h.node, wire.KindGet, q); s != wire.StatusTimeout || h.node.OverdueRequests() != 1 {
		t.Errorf("a get that queued for 100 ms of its 50: %v, %d overdue; want a timeout, counted", s, h.node.OverdueRequests())
	}
}

// The acceptance reports until when this node has granted leases. Several events are handled before the effects
// are applied, and a heartbeat among them must not extend a lease.
func TestNoHeartbeatGrantsALeaseAfterFreeze(t *testing.T) {
	h := startAlone(t)
	hear := func(seq uint64, ask bool) {
		h.node.ReceiveHeartbeat(h.now, &wire.Heartbeat{
			ClusterHash: hashName("test"), To: 2, Node: 1, Inc: 1, Seq: seq, SentAt: h.now, WantReply: ask, Addr: "10.0.0.1:1",
		}, "10.0.0.1:1")
	}
	hear(1, false)
	h.node.RunControlPlane(h.now)
	h.heartbeats = nil
	h.node.Freeze(cluster.ViewKey{Counter: 99, Proposer: 2, Inc: 1}, nil)
	h.now = h.now.Add(10 * time.Millisecond)
	hear(2, true)
	h.node.applyControlEffects(h.now)
	if len(h.heartbeats) == 0 {
		t.Fatal("a heartbeat with WantReply got no reply")
	}
	for _, p := range h.heartbeats {
		if !p.Frozen {
			t.Error("a heartbeat after the freeze grants a lease")
		}
	}
}

// startStoringVotes returns a node with the strong namespace bank, whose first roster waits for a
// write of the votes that hangs.
func startStoringVotes(t *testing.T) (h *isolatedHost, bank *Namespace) {
	t.Helper()
	h = startAlone(t)
	n := h.node
	store, err := storage.Open(storage.Config{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { store.Close() })
	bank, err = n.OpenNamespace(NamespaceConfig{Name: "bank", RF: 2, Store: store, VotesDir: faulty.NewDir()})
	if err != nil {
		t.Fatal(err)
	}
	n.control.membership.WantView(h.now)

	// The writes of the View itself succeed.
	h.slow = true
	for !n.control.sealer.IsStoring() {
		h.finishWrites()
		h.slow = true
		h.run(time.Millisecond)
	}
	h.run(time.Second)
	return h, bank
}

// Storing the votes can be slow, and AP namespaces must not wait for it.
func TestAPNamespacesServeWhileVotesArePersisted(t *testing.T) {
	h, bank := startStoringVotes(t)
	n := h.node
	c := &caller{t: t}
	if s := c.ask(n, wire.KindGet, wire.Request{Digest: record.Digest{1}}); s != wire.StatusNotFound {
		t.Errorf("while votes are stored, an AP namespace responds %v, want not found", s)
	}
	if bank.QuorumStatus().Open {
		t.Error("the strong-consistency namespace is open before its votes are stored")
	}

	h.finishWrites()
	h.run(10 * time.Millisecond)
	if s := bank.QuorumStatus(); !s.Open {
		t.Errorf("the namespace is closed after its votes are stored: %s", s.Reason)
	}
}

// A report must survive a crash, so the node accepts no ballot while its votes are being stored.
func TestAViewChangeWaitsUntilVotesArePersisted(t *testing.T) {
	h, _ := startStoringVotes(t)
	before := h.node.View().Key
	h.node.control.membership.WantView(h.now)
	h.run(time.Second)
	if h.node.IsFrozen() {
		t.Fatal("the report was made while votes were being stored")
	}

	h.finishWrites()
	h.run(time.Second)
	if h.node.View().Key == before {
		t.Error("no View followed once the votes were stored")
	}
}

func TestHeartbeatsContinueWhileAViewIsStoredButDoNotShowIt(t *testing.T) {
	h := startAlone(t)
	h.node.ReceiveHeartbeat(h.now, &wire.Heartbeat{ClusterHash: hashName("test"), To: 2, Node: 1, Inc: 1, Seq: 1, SentAt: h.now}, "10.0.0.1:1")
	before := h.node.View().Key
	h.slow = true
	h.node.control.membership.WantView(h.now)
	h.run(100 * time.Millisecond)

	h.heartbeats = nil
	h.run(time.Second)
	if len(h.heartbeats) < 9 {
		t.Fatalf("%d heartbeats in a second of waiting for the disk, want at least 9", len(h.heartbeats))
	}
	last := h.heartbeats[len(h.heartbeats)-1]
	if last.View != before || !last.Frozen {
		t.Errorf("a heartbeat shows view %v, frozen %v; want the previous View %v, frozen", last.View, last.Frozen, before)
	}
	if last.Liveness.DiskDelay < 800*time.Millisecond {
		t.Errorf("a heartbeat reports a disk delay of %v after a second", last.Liveness.DiskDelay)
	}
	if h.node.View().Key != before || h.node.Now().HasLease() {
		t.Error("the node serves in a View that it has not stored")
	}

	h.finishWrites()
	h.run(10 * time.Millisecond)
	if h.node.View().Key == before || !h.node.Now().HasLease() {
		t.Error("the node does not serve in the View that it has stored")
	}
}
