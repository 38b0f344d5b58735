package txn

import (
	"slices"
	"testing"
	"time"

	"headroom/node/cluster"
	"headroom/node/hlc"
	"headroom/node/record"
	"headroom/node/storage"
	"headroom/node/wire"
)

// world runs a few Cores over real engines and delivers their messages by
// hand, so that a test can hold, drop or reorder them.
type world struct {
	t       *testing.T
	now     ClockReading
	nodes   map[cluster.NodeID]*testNode
	queue   []message
	sent    []Send // all messages that the cores have sent
	replies map[uint64]wire.Reply
	nextID  uint64
	cut     map[cluster.NodeID]bool // neither sends nor receives
}

type testNode struct {
	id    cluster.NodeID
	core  *Core
	store *slowStore
	loads []LoadRequest // requested and not yet started

	discarded []hlc.Stamp // the stamps of the versions that lost a conflict
}

// slowStore wraps an engine. If slow is set, record bodies must be loaded, as from a device.
type slowStore struct {
	*storage.Engine
	slow bool
}

func (s *slowStore) GetNonblocking(d *record.Digest, dst []byte) (m record.Meta, body []byte, ok, ready bool) {
	m, body, ok, ready = s.Engine.GetNonblocking(d, dst)
	if s.slow && ok && !m.Tombstone {
		return m, dst, true, false
	}
	return m, body, ok, ready
}

type message struct {
	from, to cluster.NodeID
	run      func()
}

func newWorld(t *testing.T, n int) *world {
	w := &world{t: t, nodes: map[cluster.NodeID]*testNode{}, replies: map[uint64]wire.Reply{}, cut: map[cluster.NodeID]bool{}}
	w.now = ClockReading{Mono: 1, WallMS: 1_700_000_000_000, LeaseExpiry: cluster.Never}
	for i := range n {
		id := cluster.NodeID(i + 1)
		engine, err := storage.Open(storage.Config{})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { engine.Close() })
		store := &slowStore{Engine: engine}
		n := &testNode{id: id, store: store}
		n.core = New(Config{Self: id, Store: store, OnDiscard: func(_ record.Digest, v record.Version) {
			n.discarded = append(n.discarded, v.Stamp)
		}})
		w.nodes[id] = n
	}
	return w
}

// newView returns a View that the first of members has proposed.
func newView(counter uint64, members ...cluster.NodeID) *cluster.View {
	v := &cluster.View{Key: cluster.ViewKey{Counter: counter, Proposer: members[0], Inc: 1}}
	for _, m := range members {
		v.Members = append(v.Members, cluster.Member{Node: m, Inc: 1})
	}
	return v
}

// commit installs a View of members on each of them. master serves every partition, and the other
// members are its write set.
func (w *world) commit(counter uint64, master cluster.NodeID, members ...cluster.NodeID) {
	v := newView(counter, members...)
	for _, m := range members {
		w.commitOn(v, m, master, nil)
	}
}

func (w *world) commitOn(v *cluster.View, n, master cluster.NodeID, dups []Duplicate) {
	var list []Assignment
	for pid := range cluster.Partitions {
		a := Assignment{Partition: pid, Master: master, InWriteSet: true}
		if n == master {
			a.Duplicates = dups
			for i := range v.Members {
				if v.Members[i].Node != master {
					a.WriteSet = append(a.WriteSet, v.Members[i].Node)
				}
			}
		}
		list = append(list, a)
	}
	w.nodes[n].core.Commit(w.now, v, list)
	w.collect(w.nodes[n])
}

// collect queues a node's messages and records its replies.
func (w *world) collect(n *testNode) {
	out := n.core.PendingEffects()
	for _, r := range out.Replies {
		r.Reply.Bins = slices.Clone(r.Reply.Bins)
		if r.To.Conn != nil { // a forwarded request: back to the node that forwarded it
			w.replies[r.To.ID] = r.Reply
			continue
		}
		if old, twice := w.replies[r.To.ID]; twice {
			w.t.Errorf("request %d answered twice: %v, then %v", r.To.ID, old.Status, r.Reply.Status)
		}
		w.replies[r.To.ID] = r.Reply
	}
	for _, s := range out.Sends {
		s.Replicate.Body = slices.Clone(s.Replicate.Body)
		w.sent = append(w.sent, s)
		w.post(n.id, s.To, func() {
			w.nodes[s.To].core.Receive(w.now, RequestSource{Conn: n.id, ID: s.ID}, s.Kind, &s.Replicate, &s.Resolve)
		})
	}
	for _, a := range out.PeerResponses {
		to := a.To.Conn.(cluster.NodeID)
		a.Resolved.Body = slices.Clone(a.Resolved.Body)
		w.post(n.id, to, func() {
			if a.Kind == wire.KindResolved {
				w.nodes[to].core.ReceiveResolved(w.now, n.id, a.To.ID, &a.Resolved)
			} else {
				w.nodes[to].core.ReceiveReplicated(w.now, n.id, a.To.ID, a.Status)
			}
		})
	}
	for _, f := range out.Forwards {
		q := *f.Req.clone()
		q.Forwarded = true
		w.post(n.id, f.To, func() { w.nodes[f.To].core.HandleRequest(w.now, &q) })
	}
	if out.HasParkedToRun {
		w.post(n.id, n.id, func() { n.core.RunParkedRequests(w.now) })
	}
	n.loads = append(n.loads, out.Loads...)
	n.core.Reset()
}

func (w *world) post(from, to cluster.NodeID, run func()) {
	w.queue = append(w.queue, message{from, to, run})
}

// deliver runs all messages until none is left.
func (w *world) deliver() {
	for len(w.queue) > 0 {
		m := w.queue[0]
		w.queue = w.queue[1:]
		if w.cut[m.from] || w.cut[m.to] {
			continue
		}
		m.run()
		w.collect(w.nodes[m.to])
	}
}

// reportLoss tells both ends that the connection of a lost message has ended.
func (w *world) reportLoss(m message) {
	w.nodes[m.from].core.ConnectionLost(w.now.Mono, m.to)
	w.nodes[m.to].core.ConnectionLost(w.now.Mono, m.from)
}

// dropMessages loses the messages in transit, together with their connections.
func (w *world) dropMessages() {
	for _, m := range w.queue {
		w.reportLoss(m)
	}
	w.queue = nil
}

// reconnect ends the cut of a node, and replaces its connections.
func (w *world) reconnect(n cluster.NodeID) {
	w.cut[n] = false
	for peer := range w.nodes {
		w.reportLoss(message{from: peer, to: n})
	}
}

func (w *world) request(n cluster.NodeID, kind wire.Kind, key int, body []byte) uint64 {
	w.nextID++
	q := &Request{Kind: kind, From: RequestSource{ID: w.nextID}, Request: wire.Request{Digest: digest(key), Body: body}}
	w.nodes[n].core.HandleRequest(w.now, q)
	w.collect(w.nodes[n])
	return w.nextID
}

// noReply is the status of a request that has no reply yet.
const noReply = 255

func (w *world) status(id uint64) wire.Status {
	r, ok := w.replies[id]
	if !ok {
		return noReply
	}
	return r.Status
}

// tick moves time on and ticks every core.
func (w *world) tick(d time.Duration) {
	w.now.Mono = w.now.Mono.Add(d)
	w.now.WallMS += d.Milliseconds()
	for id := cluster.NodeID(1); int(id) <= len(w.nodes); id++ {
		w.nodes[id].core.Tick(w.now)
		w.collect(w.nodes[id])
	}
}

func digest(key int) record.Digest {
	d, err := record.NewDigest("", record.Int(int64(key)))
	if err != nil {
		panic(err)
	}
	return d
}

func body(v int) []byte {
	b, err := record.AppendBody(nil, "", record.Value{}, []record.Bin{{Name: "a", Value: record.Int(int64(v))}})
	if err != nil {
		panic(err)
	}
	return b
}

func (w *world) stored(n cluster.NodeID, key int) int {
	d := digest(key)
	_, b, ok := w.nodes[n].store.Get(&d, nil)
	if !ok {
		return -1
	}
	v, _ := record.Body(b).RawBins().Get("a")
	i, _ := v.Int()
	return int(i)
}
