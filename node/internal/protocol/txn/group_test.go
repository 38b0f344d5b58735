package txn

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"headroom/node/cluster"
	"headroom/node/record"
	"headroom/node/redis"
	"headroom/node/wire"
)

// queuePuts sends the puts of 0 to n-1 to one record of node 2, and returns their ids.
func (w *world) queuePuts(n int) (ids []uint64) {
	for i := range n {
		ids = append(ids, w.request(2, wire.KindPut, 7, body(i)))
	}
	return ids
}

// deliverOne runs the oldest message.
func (w *world) deliverOne() {
	m := w.queue[0]
	w.queue = w.queue[1:]
	m.run()
	w.collect(w.nodes[m.to])
}

func TestQueuedPutsShareOneReplicaWrite(t *testing.T) {
	w := newWorld(t, 2)
	w.commit(1, 2, 2, 1)
	ids := w.queuePuts(10)
	w.deliverOne()
	w.deliverOne()
	if len(w.replies) != 1 {
		t.Fatalf("%d puts are acknowledged before the replica has the last, want only the first", len(w.replies))
	}
	w.deliver()
	for i, id := range ids {
		if r := w.replies[id]; w.status(id) != wire.StatusOK || int(r.Generation) != i+1 {
			t.Errorf("put %d: %v with generation %d, want ok with %d", i, w.status(id), r.Generation, i+1)
		}
	}
	if a, b := w.stored(1, 7), w.stored(2, 7); a != 9 || b != 9 {
		t.Errorf("the replicas hold %d and %d, want 9", a, b)
	}
	if writes, replicas := w.nodes[2].core.Stats().Writes, w.nodes[1].core.Stats().ReplicaWrites; writes != 10 || replicas != 2 {
		t.Errorf("%d writes and %d replica writes, want 10 and 2", writes, replicas)
	}
}

func TestAGroupKeepsEachOutcome(t *testing.T) {
	w := newWorld(t, 2)
	w.commit(1, 2, 2, 1)
	want := map[uint64]wire.Status{}
	for _, id := range w.queuePuts(3) {
		want[id] = wire.StatusOK
	}
	want[w.request(2, wire.KindPut, 7, []byte{0xFF})] = wire.StatusBadRequest
	want[w.request(2, wire.KindDelete, 7, nil)] = wire.StatusOK
	want[w.request(2, wire.KindDelete, 7, nil)] = wire.StatusNotFound
	for _, id := range w.queuePuts(3) {
		want[id] = wire.StatusOK
	}
	w.deliver()
	for id, s := range want {
		if got := w.status(id); got != s {
			t.Errorf("request %d: %v, want %v", id, got, s)
		}
	}
	if got := w.stored(1, 7); got != 2 {
		t.Errorf("the replica holds %d, want 2", got)
	}
}

func TestGroupedPutsShareAFailure(t *testing.T) {
	f := func(want wire.Status, fail func(w *world)) {
		t.Helper()
		w := newWorld(t, 2)
		w.commit(1, 2, 2, 1)
		ids := w.queuePuts(5)
		w.deliverOne()
		fail(w)
		for _, id := range ids[1:] {
			if got := w.status(id); got != want {
				t.Errorf("put %d: %v, want %v", id, got, want)
			}
		}
	}
	f(wire.StatusInDoubt, func(w *world) {
		w.deliverOne()
		w.tick(3 * time.Second)
	})
	f(wire.StatusStopWrites, func(w *world) {
		w.nodes[2].core.SetStopWritesNodes([]cluster.NodeID{1})
		w.deliver()
	})
}

func TestGenerationsSkipZero(t *testing.T) {
	if a, b := nextGeneration(0xFFFE), nextGeneration(0xFFFF); a != 0xFFFF || b != 1 {
		t.Errorf("got %d and %d, want 65535 and 1", a, b)
	}
}

// Whether puts are grouped or not, a put of the gateway keeps the key of its predecessor, and one of the SDK drops it.
func TestQueuedGatewayPutsKeepTheStoredKey(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 2))
	w := newWorld(t, 2)
	w.commit(1, 2, 2, 1)
	for round := range 200 {
		master, d := w.nodes[2], digest(round)
		storedKey := func() record.Value {
			_, b, _ := master.store.Get(&d, nil)
			return record.Body(b).Key()
		}
		master.core.cfg.MayDropSetOrKey = func(_ *record.Digest, b record.Body) bool { return !b.HasKey() && !storedKey().IsNil() }
		var want record.Value
		for range 5 {
			key, gateway := [...]record.Value{{}, {}, record.Int(7)}[rnd.IntN(3)], rnd.IntN(4) > 0
			if !gateway || !key.IsNil() {
				want = key
			}
			b, _ := record.AppendBody(nil, "", key, nil)
			w.nextID++
			q := Request{Kind: wire.KindPut, FromGateway: gateway, From: RequestSource{ID: w.nextID},
				Request: wire.Request{Digest: d, Body: b}}
			master.core.HandleRequest(w.now, &q)
			w.collect(master)
		}
		w.deliver()
		if got := storedKey(); got != want {
			t.Fatalf("round %d: the stored key is %v, want %v", round, got, want)
		}
	}
}

// send passes a request for the record 7 to node 2.
func (w *world) send(q Request) uint64 {
	w.nextID++
	q.From.ID, q.Digest = w.nextID, digest(7)
	w.nodes[2].core.HandleRequest(w.now, &q)
	w.collect(w.nodes[2])
	return w.nextID
}

// limitedStore accepts only small records. If isUnderstated is set, MaxBody does not reveal that.
type limitedStore struct {
	Store
	isUnderstated bool
}

const limitedStoreBytes = 120

func (s limitedStore) MaxBody() int {
	if s.isUnderstated {
		return s.Store.MaxBody()
	}
	return limitedStoreBytes
}

func (s limitedStore) Put(d *record.Digest, m record.Meta, body []byte) error {
	if len(body) > limitedStoreBytes {
		return record.ErrTooBig
	}
	return s.Store.Put(d, m, body)
}

func redisWrite(line string) Request {
	var args [][]byte
	for word := range strings.FieldsSeq(line) {
		args = append(args, []byte(word))
	}
	command := redis.Named(args[0])
	head := redis.Request{Dependency: command.DependencyOf(args[1:]), Key: []byte("k")}
	encoded := command.AppendCall(head.AppendHead(nil), args[1:])
	return Request{Kind: wire.KindRedis, FromGateway: true, Request: wire.Request{TTL: wire.TTLNever, Body: encoded}}
}

func randomRedisWrite(rnd *rand.Rand) Request {
	lines := []string{
		"incr", "incr", "set 5", "set 6 nx", "set 7 xx get", "set 8 ex 100", "set 9 keepttl", "del", "getdel", "persist", "expire 50",
		"pexpireat 1", "append 0", "setrange 1 3", "hset f 1", "hincrby f 2", "hdel f", "get", "append " + strings.Repeat("x", 60),
	}
	return redisWrite(lines[rnd.IntN(len(lines))])
}

func randomRecordWrite(rnd *rand.Rand) (q Request) {
	q.FromGateway = rnd.IntN(2) == 0
	q.TTL = []uint32{wire.TTLDefault, wire.TTLNever, wire.TTLKeep, 10, 1000}[rnd.IntN(5)]
	if rnd.IntN(3) == 0 {
		q.CheckGen, q.Generation = true, uint16(rnd.IntN(4))
	}

	switch rnd.IntN(8) {
	case 0, 1:
		q.Kind = wire.KindPut
		key := [...]record.Value{{}, record.Int(7)}[rnd.IntN(2)]
		q.Body, _ = record.AppendBody(nil, "", key, []record.Bin{{Name: "a", Value: record.String(strings.Repeat("x", rnd.IntN(150)))}})
	case 2:
		q.Kind, q.Body = wire.KindPut, body(rnd.IntN(100))
	case 3:
		q.Kind = wire.KindDelete
	case 4:
		q.Kind = wire.KindTouch
	case 5:
		q.Kind, q.Body = wire.KindPut, []byte{0xFF}
	default:
		q.Kind, q.Body = wire.KindOperate, add(1)
	}
	return q
}

// history is the outcome of some writes of one record.
type history struct {
	Replies map[uint64]wire.Reply
	Meta    record.Meta // on the replica, without the version
	Body    []byte
}

// runHistory sends the random writes of a seed. If isConcurrent is false, each waits for the reply to the one before.
func runHistory(t *testing.T, seed uint64, isConcurrent bool) (h history, groupedWrites uint64) {
	rnd, timing := rand.New(rand.NewPCG(seed, 1)), rand.New(rand.NewPCG(seed, 2))
	w := newWorld(t, 2)
	master, d := w.nodes[2], digest(7)
	master.store.slow = seed%3 == 0
	master.core.cfg.Store = limitedStore{Store: master.store}
	master.core.cfg.Strong = seed%2 == 0
	master.core.cfg.MayDropSetOrKey = func(*record.Digest, record.Body) bool { return true }
	w.commit(1, 2, 2, 1)

	step := func() bool {
		switch {
		case len(w.queue) > 0:
			w.deliverOne()
		case len(master.loads) > 0:
			var r Record
			r.Meta, r.Body, r.Found = master.store.Get(&d, nil)
			id := master.loads[0].ID
			master.loads = master.loads[1:]
			master.core.HandleLoadResult(w.now, id, &r)
			w.collect(master)
		default:
			return false
		}
		return true
	}

	randomWrite := [...]func(*rand.Rand) Request{randomRecordWrite, randomRedisWrite}[rnd.IntN(2)]
	for range 100 {
		w.send(randomWrite(rnd))
		for (!isConcurrent || timing.IntN(4) == 0) && step() {
		}
	}
	for step() {
	}

	if bytes := master.core.MemoryBytes(); bytes != 0 {
		t.Errorf("seed %d: the idle core counts %d bytes", seed, bytes)
	}
	h.Replies = w.replies
	h.Meta, h.Body, _ = w.nodes[1].store.Get(&d, nil)
	h.Meta.Version = record.Version{}
	return h, master.core.Stats().GroupedWrites
}

func TestAGroupedHistoryEqualsTheSequentialOne(t *testing.T) {
	const seeds = 120
	var total uint64
	for seed := range uint64(seeds) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			want, _ := runHistory(t, seed, false)
			got, groupedWrites := runHistory(t, seed, true)
			total += groupedWrites
			if diff := cmp.Diff(want, got); diff != "" {
				t.Errorf("-sequential +grouped:\n%s", diff)
			}
		})
	}
	if total < 30*seeds {
		t.Errorf("%d of %d writes were grouped, want at least 30%%", total, 100*seeds)
	}
}

// startGroup returns a world in which master 2 has stored a group, but replica 1 has not. The group consists of two puts, an
// increment, and a put whose condition fails.
func startGroup(t *testing.T, strong bool) (w *world, ids []uint64) {
	w = newWorld(t, 3)
	for _, n := range w.nodes {
		n.core.cfg.Strong = strong
	}
	w.commit(1, 2, 2, 1)
	ids = append(w.queuePuts(3)[1:], w.request(2, wire.KindOperate, 7, add(10)),
		w.send(Request{Kind: wire.KindPut, Request: wire.Request{CheckGen: true, Generation: 1, Body: body(99)}}))
	w.deliverOne()
	w.deliverOne()
	return w, ids
}

func (w *world) wantStatuses(ids []uint64, want ...wire.Status) {
	w.t.Helper()
	var got []wire.Status
	for _, id := range ids {
		got = append(got, w.status(id))
	}
	if !slices.Equal(got, want) {
		w.t.Errorf("the statuses are %v, want %v", got, want)
	}
}

func TestAGroupRevealsNothingBeforeItIsReplicated(t *testing.T) {
	w, ids := startGroup(t, true)
	ids = append(ids, w.request(2, wire.KindGet, 7, nil))
	w.wantStatuses(ids, noReply, noReply, noReply, noReply, noReply)

	w.deliverOne()
	w.queue[0].run() // the acknowledgement
	var needsConfirmation []uint64
	for _, r := range w.nodes[2].core.PendingEffects().Replies {
		if r.RevealsState {
			needsConfirmation = append(needsConfirmation, r.To.ID)
		}
	}
	if !slices.Equal(needsConfirmation, ids[3:]) {
		t.Errorf("the replies %v need a confirmation, want %v", needsConfirmation, ids[3:])
	}

	w.collect(w.nodes[2])
	w.wantStatuses(ids, wire.StatusOK, wire.StatusOK, wire.StatusOK, wire.StatusGeneration, wire.StatusOK)
}

func TestAGroupSurvivesAViewChangeOnce(t *testing.T) {
	f := func(strong bool, master cluster.NodeID) {
		t.Helper()
		w, ids := startGroup(t, strong)
		w.dropMessages()
		w.commit(2, master, 2, 3)
		w.deliver()
		w.wantStatuses(ids, wire.StatusOK, wire.StatusOK, wire.StatusOK, wire.StatusGeneration)
		if got := w.stored(3, 7); got != 12 {
			t.Errorf("node 3 holds %d, want 12", got)
		}
	}
	f(true, 2)
	f(false, 2)
	f(false, 3)
}

func TestAStrongGroupIsInDoubtIfItsMasterChanges(t *testing.T) {
	w, ids := startGroup(t, true)
	w.dropMessages()
	w.commit(2, 1, 1, 2)
	w.wantStatuses(ids, wire.StatusInDoubt, wire.StatusInDoubt, wire.StatusInDoubt, wire.StatusUnavailable)
}

func TestOnlyThePutsOfASupersededGroupAreRepeated(t *testing.T) {
	w, ids := startGroup(t, false)
	w.dropMessages()
	v := newView(2, 3, 2)
	w.commitOn(v, 3, 3, nil)
	w.request(3, wire.KindPut, 7, body(50))
	w.commitOn(v, 2, 3, nil)
	w.deliver()
	w.wantStatuses(ids, wire.StatusNotMaster, wire.StatusNotMaster, wire.StatusInDoubt, wire.StatusUnavailable)
}

func TestAGroupThatTheStoreRejectsRunsOneAtATime(t *testing.T) {
	w := newWorld(t, 2)
	w.nodes[2].core.cfg.Store = limitedStore{Store: w.nodes[2].store, isUnderstated: true}
	w.commit(1, 2, 2, 1)
	var ids []uint64
	for _, line := range []string{"set 1", "incr", "incr", "append " + strings.Repeat("0", limitedStoreBytes)} {
		ids = append(ids, w.send(redisWrite(line)))
	}
	w.deliver()

	w.wantStatuses(ids, wire.StatusOK, wire.StatusOK, wire.StatusOK, wire.StatusTooBig)
	if reply, _, _ := redis.CutSized(w.replies[ids[2]].Bins); string(reply) != ":3\r\n" {
		t.Errorf("the second increment returns %q, want 3", reply)
	}
}

func TestAGroupWaitsForItsLastDeadline(t *testing.T) {
	w := newWorld(t, 2)
	w.commit(1, 2, 2, 1)
	increment := func(timeoutMS uint32) uint64 {
		return w.send(Request{Kind: wire.KindOperate, Request: wire.Request{DeadlineMS: timeoutMS, Body: add(1)}})
	}
	ids := []uint64{increment(1000), increment(20), increment(1000), increment(5)}
	w.deliverOne()
	w.now.Mono = w.now.Mono.Add(10 * time.Millisecond)
	w.deliverOne()
	w.tick(100 * time.Millisecond)
	w.deliver()

	w.wantStatuses(ids, wire.StatusOK, wire.StatusOK, wire.StatusOK, wire.StatusTimeout)
	if got := w.stored(1, 7); got != 3 {
		t.Errorf("the counter is %d, want 3", got)
	}
}

func TestAGroupIsBounded(t *testing.T) {
	f := func(writes, valueBytes int, wantGroups uint64) {
		t.Helper()
		w := newWorld(t, 2)
		w.commit(1, 2, 2, 1)
		for range 1 + writes {
			w.send(redisWrite("set " + strings.Repeat("x", valueBytes)))
		}
		w.deliver()
		if got := w.nodes[1].core.Stats().ReplicaWrites - 1; got != wantGroups {
			t.Errorf("%d queued writes of %d bytes form %d groups, want %d", writes, valueBytes, got, wantGroups)
		}
	}
	f(256, 1, 1)
	f(257, 1, 2)
	f(20, 512<<10, 3)
}
