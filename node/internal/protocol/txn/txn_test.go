package txn

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/node/cluster"
	"headroom/node/hlc"
	"headroom/node/lineage"
	"headroom/node/record"
	"headroom/node/wire"
)

func TestWriteIsAcknowledgedOnlyWhenEveryReplicaHasIt(t *testing.T) {
	w := newWorld(t, 3)
	w.commit(1, 3, 3, 2, 1)
	id := w.request(3, wire.KindPut, 7, body(1))
	if w.status(id) != noReply {
		t.Fatalf("answered %v before any replica has it", w.status(id))
	}
	w.cut[1] = true
	w.deliver()
	if w.status(id) != noReply {
		t.Fatalf("answered %v while one replica is missing", w.status(id))
	}
	w.reconnect(1)
	w.tick(resendDelay)
	w.deliver()
	if w.status(id) != wire.StatusOK {
		t.Fatalf("status %v, want ok after the repeat", w.status(id))
	}
	for n := cluster.NodeID(1); n <= 3; n++ {
		if got := w.stored(n, 7); got != 1 {
			t.Errorf("%v holds %d, want 1", n, got)
		}
	}
}

func TestRequestsForOneRecordAreSerialisedAndBounded(t *testing.T) {
	w := newWorld(t, 2)
	w.commit(1, 2, 2, 1)
	var ids []uint64
	for i := range MaxQueuedPerRecord + 3 {
		ids = append(ids, w.request(2, wire.KindPut, 7, body(i)))
	}
	w.deliver()
	ok, busy := 0, 0
	for _, id := range ids {
		switch w.status(id) {
		case wire.StatusOK:
			ok++
		case wire.StatusBusy:
			busy++
		}
	}
	if ok != MaxQueuedPerRecord+1 || busy != 2 {
		t.Errorf("%d ok and %d busy, want %d and 2", ok, busy, MaxQueuedPerRecord+1)
	}
	if a, b := w.stored(1, 7), w.stored(2, 7); a != b || a != MaxQueuedPerRecord {
		t.Errorf("copies hold %d and %d, want the last write %d", a, b, MaxQueuedPerRecord)
	}
}

func TestFrozenNodeAcknowledgesNothing(t *testing.T) {
	w := newWorld(t, 2)
	w.commit(1, 2, 2, 1)
	id := w.request(2, wire.KindPut, 7, body(1))
	w.nodes[2].core.Freeze()
	w.deliver() // the replica's answer arrives in the frozen window
	if w.status(id) != noReply {
		t.Fatalf("answered %v while frozen", w.status(id))
	}
	read := w.request(2, wire.KindGet, 7, nil)
	if w.status(read) != noReply {
		t.Fatalf("read answered %v while frozen", w.status(read))
	}
	w.commit(2, 2, 2, 1)
	w.deliver()
	if w.status(id) != wire.StatusOK || w.status(read) != wire.StatusOK {
		t.Errorf("after the commit: write %v, read %v; want both ok", w.status(id), w.status(read))
	}
}

func TestWriteInFlightIsAdoptedByTheNewMaster(t *testing.T) {
	w := newWorld(t, 3)
	w.commit(1, 3, 3, 2, 1)
	id := w.request(3, wire.KindPut, 7, body(5))
	w.queue = nil // no replica receives the write
	w.commit(2, 2, 3, 2, 1)
	w.deliver()
	if w.status(id) != wire.StatusOK {
		t.Fatalf("status %v, want ok by adoption", w.status(id))
	}
	for n := cluster.NodeID(1); n <= 3; n++ {
		if got := w.stored(n, 7); got != 5 {
			t.Errorf("%v holds %d, want 5", n, got)
		}
	}
}

func TestSlowAdoptionDoesNotTriggerStopWrites(t *testing.T) {
	for _, status := range []wire.Status{wire.StatusTimeout, wire.StatusInDoubt} {
		w := newWorld(t, 3)
		w.commit(1, 3, 3, 2, 1)
		id := w.request(3, wire.KindPut, 7, body(5))
		w.queue = nil
		w.commit(2, 2, 3, 2, 1)

		previous := w.nodes[3].core
		previous.ReceiveReplicated(w.now, 2, previous.lastOpID, status)
		if len(previous.noSpaceUntil) > 0 {
			t.Errorf("after %v, writes to the new master are stopped", status)
		}
		w.deliver()
		if w.status(id) != wire.StatusOK {
			t.Errorf("after %v, the write ends with %v, want ok", status, w.status(id))
		}
	}
}

func TestMessageFromAnOlderViewIsRejected(t *testing.T) {
	w := newWorld(t, 2)
	w.commit(5, 2, 2, 1)
	m := wire.Replicate{View: cluster.ViewKey{Counter: 4, Proposer: 2, Inc: 1}, Digest: digest(7),
		Meta: record.Meta{Generation: 1, Version: record.Version{Regime: 4, Stamp: 1, Node: 2}}, Body: body(1)}
	w.nodes[1].core.Receive(w.now, RequestSource{Conn: cluster.NodeID(2), ID: 9}, wire.KindReplicate, &m, &wire.ResolveRequest{})
	a := w.nodes[1].core.PendingEffects().PeerResponses
	if len(a) != 1 || a[0].Status != wire.StatusStaleView || w.stored(1, 7) != -1 {
		t.Errorf("answers %+v, stored %d; want a refusal and nothing stored", a, w.stored(1, 7))
	}
}

func TestMessageOfTheNextViewIsHeldUntilItsCommit(t *testing.T) {
	w := newWorld(t, 2)
	w.commit(1, 2, 2, 1)
	v := newView(2, 2, 1)
	w.nodes[1].core.Freeze()
	w.nodes[2].core.Freeze()
	w.commitOn(v, 2, 2, nil)
	id := w.request(2, wire.KindPut, 7, body(1))
	w.deliver()
	if w.status(id) != noReply || w.stored(1, 7) != -1 {
		t.Fatalf("status %v, replica %d: the replica has not committed yet", w.status(id), w.stored(1, 7))
	}
	w.commitOn(v, 1, 2, nil)
	w.deliver()
	if w.status(id) != wire.StatusOK || w.stored(1, 7) != 1 {
		t.Errorf("status %v, replica %d; want ok and 1", w.status(id), w.stored(1, 7))
	}
}

// splitLineages returns the lineages of the replicas on nodes 2 and 1, which were separated after
// View 5 and merge in the View with the counter merge.
func splitLineages(merge uint64) *lineage.ConflictDetector { return splitLineagesAfter(5, merge, 2) }

// splitLineagesAfter is like splitLineages, for any master and any last common View.
func splitLineagesAfter(parted, merge uint64, master cluster.NodeID) *lineage.ConflictDetector {
	lines := [2]lineage.Views{}
	for i, n := range []cluster.NodeID{master, 1} {
		lines[i] = lines[i].WithView(cluster.ViewKey{Counter: parted, Proposer: 2, Inc: 1}, []cluster.Member{{Node: master}, {Node: 1}})
		for c := parted + 1; c < merge; c++ {
			lines[i] = lines[i].WithView(cluster.ViewKey{Counter: c, Proposer: n, Inc: 1}, []cluster.Member{{Node: n}})
		}
	}
	return lineage.NewConflictDetector(lines[0], lines[1], cluster.ViewKey{}, nil)
}

func TestDuplicatesAreResolvedOnHitAndOnMiss(t *testing.T) {
	w := newWorld(t, 2)
	put := func(n cluster.NodeID, key, val int, regime uint32, stamp hlc.Stamp) {
		d := digest(key)
		m := record.Meta{Generation: 1, Version: record.Version{Regime: regime, Stamp: stamp, Node: n}}
		if err := w.nodes[n].store.Put(&d, m, body(val)); err != nil {
			t.Fatal(err)
		}
	}
	put(2, 1, 10, 6, 1) // conflict, the duplicate's is newer
	put(1, 1, 11, 7, 2)
	put(1, 2, 20, 3, 1) // only the duplicate has it
	put(2, 3, 30, 7, 2) // the master's is newer
	put(1, 3, 31, 3, 1)
	put(2, 4, 40, 7, 1) // conflict: the duplicate's stamp is later, although its regime is lower
	put(1, 4, 41, 6, 2)
	put(2, 5, 50, 6, 2) // conflict: the master's stamp is later, although its regime is lower
	put(1, 5, 51, 7, 1)
	v := newView(8, 2, 1)
	w.commitOn(v, 1, 2, nil)
	w.commitOn(v, 2, 2, []Duplicate{{Node: 1, Lineages: splitLineages(8)}})
	for key, want := range map[int]int{1: 11, 2: 20, 3: 30, 4: 41, 5: 50} {
		id := w.request(2, wire.KindGet, key, nil)
		if w.status(id) != noReply {
			t.Fatalf("key %d answered %v before the duplicate was asked", key, w.status(id))
		}
		w.deliver()
		if w.status(id) != wire.StatusOK || w.stored(2, key) != want {
			t.Errorf("key %d: %v, master holds %d; want ok, %d", key, w.status(id), w.stored(2, key), want)
		}
	}
	if got := w.nodes[2].discarded; len(got) != 3 {
		t.Errorf("stamps %v are discarded, want three: this node's versions of 1 and 4 lost, and the duplicate's of 5", got)
	}
}

func TestInSyncReplicasAreQueriedBeforeDuplicates(t *testing.T) {
	w := newWorld(t, 3)
	put := func(n cluster.NodeID, val int, v record.Version) {
		d := digest(1)
		if err := w.nodes[n].store.Put(&d, record.Meta{Generation: 1, Version: v}, body(val)); err != nil {
			t.Fatal(err)
		}
	}
	put(3, 10, record.Version{Regime: 7, Stamp: 1, Node: 2})
	put(2, 11, record.Version{Regime: 7, Stamp: 2, Node: 2}) // in flight when its master was lost
	put(1, 12, record.Version{Regime: 6, Stamp: 3, Node: 1}) // written on the other side of the network partition
	v := newView(8, 3, 2, 1)
	c := w.nodes[3].core
	w.commitOn(v, 1, 3, nil)
	w.commitOn(v, 2, 3, nil)
	w.commitOn(v, 3, 3, []Duplicate{{Node: 1, Lineages: splitLineages(8)}})
	d := digest(1)
	c.stateOfPartition(d.Partition()).ReplicasToCompare = []cluster.NodeID{2}
	if c.Serves(d.Partition()) {
		t.Error("serves without asking who may differ")
	}
	id := w.request(3, wire.KindGet, 1, nil)
	if len(w.queue) != 1 || w.queue[0].to != 2 {
		t.Fatalf("%d nodes are asked at first, want the one that may differ alone", len(w.queue))
	}
	w.deliver()
	if lost := w.nodes[3].discarded; w.status(id) != wire.StatusOK || w.stored(3, 1) != 12 || !slices.Equal(lost, []hlc.Stamp{2}) {
		t.Errorf("%v, master holds %d, versions %v are counted as discarded; want ok, 12, that of stamp 2",
			w.status(id), w.stored(3, 1), lost)
	}
}

// A paused master resumes with buffered writes that their clients have already retried elsewhere,
// and with one write that it has applied but never replicated.
func TestStaleWritesOfAPausedMasterAreNotApplied(t *testing.T) {
	w := newWorld(t, 3)
	w.commit(1, 3, 3, 2, 1)
	old := w.nodes[3].core.view.Key.Tag()
	w.cut[3] = true // paused: nothing leaves it
	applied := w.request(3, wire.KindPut, 7, body(1))
	w.queue = nil
	w.commit(2, 2, 2, 1)
	for v := 1; v <= 2; v++ { // the client's retry, then a newer write
		id := w.request(2, wire.KindPut, 7, body(v))
		w.deliver()
		if w.status(id) != wire.StatusOK {
			t.Fatalf("write %d: %v", v, w.status(id))
		}
	}
	w.cut[3] = false
	w.now.LeaseExpiry = 0
	w.nextID++
	ghost := w.nextID
	w.nodes[3].core.HandleRequest(w.now, &Request{Kind: wire.KindPut, From: RequestSource{ID: ghost},
		Request: wire.Request{Digest: digest(7), View: old, Body: body(1)}})
	w.collect(w.nodes[3])
	w.now.LeaseExpiry = cluster.Never
	for n := cluster.NodeID(1); n <= 3; n++ {
		w.nodes[n].core.Freeze()
	}
	w.commit(3, 2, 3, 2, 1)
	w.deliver()
	w.tick(resendDelay)
	w.deliver()
	for n := cluster.NodeID(1); n <= 3; n++ {
		if got := w.stored(n, 7); got != 2 {
			t.Errorf("%v holds %d, want 2: an acknowledged write was undone", n, got)
		}
	}
	for what, id := range map[string]uint64{"queued": ghost, "applied": applied} {
		if w.status(id) == wire.StatusOK {
			t.Errorf("the %s ghost was acknowledged", what)
		}
	}
}

// A write is in flight when a network partition heals. If the other side has a later, acknowledged
// write, the write in flight must not get a version that overrides it.
func TestWriteInFlightYieldsToALaterWriteAfterASplitBrain(t *testing.T) {
	w := newWorld(t, 2)
	w.commit(5, 2, 2)
	w.cut[1] = true
	v := newView(6, 2, 1)
	w.commitOn(v, 2, 2, nil) // node 1 is in the write set and does not answer
	id := w.request(2, wire.KindPut, 7, body(1))
	w.deliver()
	d := digest(7)
	late := record.Meta{Generation: 2, Version: record.Version{Regime: 6, Stamp: hlc.Stamp(w.now.WallMS+5000) << 16, Node: 1}}
	if err := w.nodes[1].store.Put(&d, late, body(2)); err != nil {
		t.Fatal(err)
	}
	w.cut[1] = false
	merged := &cluster.View{Key: cluster.ViewKey{Counter: 7, Proposer: 2, Inc: 1}, Members: v.Members}
	w.commitOn(merged, 1, 2, nil)
	w.commitOn(merged, 2, 2, []Duplicate{{Node: 1, Lineages: splitLineages(7)}})
	w.deliver()
	if w.status(id) != wire.StatusNotMaster || w.stored(2, 7) != 2 {
		t.Errorf("write %v, master holds %d; want it to be repeated by its client, and the later 2 kept", w.status(id), w.stored(2, 7))
	}
	if got := w.nodes[2].discarded; len(got) != 1 {
		t.Errorf("stamps %v are discarded, want one", got)
	}
}

func TestRequestWaitsUntilAnExpiredLeaseIsRenewed(t *testing.T) {
	w := newWorld(t, 1)
	w.commit(1, 1, 1)
	w.now.LeaseExpiry = w.now.Mono
	id := w.request(1, wire.KindGet, 7, nil)
	if w.status(id) != noReply {
		t.Fatalf("answered %v without a lease", w.status(id))
	}
	w.now.LeaseExpiry = cluster.Never
	w.tick(time.Millisecond)
	if w.status(id) != wire.StatusNotFound {
		t.Errorf("status %v, want not found", w.status(id))
	}
}

func TestDrainedPartitionHandsItsRequestsOver(t *testing.T) {
	w := newWorld(t, 2)
	w.commit(1, 2, 2, 1)
	key := digest(7)
	pid := key.Partition()
	first := w.request(2, wire.KindPut, 7, body(1))
	w.nodes[2].core.Drain(pid)
	second := w.request(2, wire.KindPut, 7, body(2))
	if d := w.nodes[2].core.PendingEffects().DrainedPartitions; len(d) != 0 {
		t.Fatalf("drained %v while a write is in flight", d)
	}
	for len(w.queue) > 0 && w.status(first) == noReply {
		m := w.queue[0]
		w.queue = w.queue[1:]
		m.run()
		if m.to == 2 {
			if d := w.nodes[2].core.PendingEffects().DrainedPartitions; !slices.Equal(d, []int{pid}) {
				t.Fatalf("drained %v, want [%d]", d, pid)
			}
		}
		w.collect(w.nodes[m.to])
	}
	w.nodes[1].core.BecomeMaster(w.now, pid, []cluster.NodeID{2})
	w.nodes[2].core.SetMaster(w.now, pid, 1)
	w.collect(w.nodes[2])
	w.deliver()
	if w.status(second) != wire.StatusOK || w.stored(1, 7) != 2 || w.stored(2, 7) != 2 {
		t.Errorf("second write %v, copies %d and %d; want ok and 2 on both", w.status(second), w.stored(1, 7), w.stored(2, 7))
	}
}

func TestOverdueWriteIsInDoubtOnlyIfItWasApplied(t *testing.T) {
	w := newWorld(t, 2)
	w.commit(1, 2, 2, 1)
	w.cut[1] = true
	applied := w.request(2, wire.KindPut, 7, body(1))
	queued := w.request(2, wire.KindPut, 7, body(2))
	w.now.LeaseExpiry = 0
	parked := w.request(2, wire.KindPut, 8, body(3))
	w.tick(2 * time.Second)
	w.deliver()
	if w.status(applied) != wire.StatusInDoubt {
		t.Errorf("applied here, unanswered by the replica: %v, want in doubt", w.status(applied))
	}
	if w.status(queued) != wire.StatusTimeout || w.status(parked) != wire.StatusTimeout {
		t.Errorf("queued %v, parked %v; want timeout for both", w.status(queued), w.status(parked))
	}
}

func TestWritesFollowGenerationAndTTLRules(t *testing.T) {
	w := newWorld(t, 1)
	w.commit(1, 1, 1)
	do := func(q Request, want wire.Status) wire.Reply {
		t.Helper()
		w.nextID++
		q.From.ID, q.Digest = w.nextID, digest(7)
		w.nodes[1].core.HandleRequest(w.now, &q)
		w.collect(w.nodes[1])
		if got := w.status(w.nextID); got != want {
			t.Fatalf("kind %d: %v, want %v", q.Kind, got, want)
		}
		return w.replies[w.nextID]
	}
	do(Request{Kind: wire.KindDelete}, wire.StatusNotFound)
	do(Request{Kind: wire.KindPut, Request: wire.Request{Body: body(1), CheckGen: true, Generation: 1}}, wire.StatusGeneration)
	do(Request{Kind: wire.KindPut, Request: wire.Request{Body: body(1), CheckGen: true}}, wire.StatusOK)
	do(Request{Kind: wire.KindPut, Request: wire.Request{Body: body(1), CheckGen: true}}, wire.StatusGeneration)
	do(Request{Kind: wire.KindPut, Request: wire.Request{Body: []byte{0xff, 0xff}}}, wire.StatusBadRequest)
	ops, err := wire.AppendOps(nil, "", record.Value{},
		[]record.Op{{Kind: record.OpAdd, Bin: "a", Value: record.Int(4)}, {Kind: record.OpRead, Bin: "a"}})
	if err != nil {
		t.Fatal(err)
	}
	r := do(Request{Kind: wire.KindOperate, Request: wire.Request{Body: ops}}, wire.StatusOK)
	bins, err := wire.ParseResults(r.Bins)
	if err != nil || len(bins) != 1 || r.Generation != 2 {
		t.Fatalf("results %v (%v), generation %d", bins, err, r.Generation)
	}
	if v, _ := bins[0].Value.Int(); v != 5 {
		t.Errorf("1 + 4 = %d", v)
	}
	do(Request{Kind: wire.KindTouch, Request: wire.Request{TTL: 10}}, wire.StatusOK)
	w.now.WallMS += 11_000
	do(Request{Kind: wire.KindGet}, wire.StatusNotFound)
	do(Request{Kind: wire.KindPut, Request: wire.Request{Body: body(2)}}, wire.StatusOK)
	do(Request{Kind: wire.KindDelete}, wire.StatusOK)
	do(Request{Kind: wire.KindGet}, wire.StatusNotFound)
}

// The test drops, duplicates and reorders messages, and changes Views at random. At the end, every
// acknowledged write must be on every member, unless a later write has replaced it.
func TestRandomHistoriesKeepAcknowledgedWrites(t *testing.T) {
	testmark.Slow(t)
	for seed := range uint64(60) {
		t.Run(fmt.Sprint("seed", seed), func(t *testing.T) { randomHistory(t, seed) })
	}
}

func randomHistory(t *testing.T, seed uint64) {
	rnd := rand.New(rand.NewPCG(seed, 1))
	w := newWorld(t, 3)
	counter := uint64(1)
	master := cluster.NodeID(3)
	w.commit(counter, master, 3, 2, 1)
	key := map[uint64]int{}
	value := map[uint64]int{}
	for i := range 400 {
		switch rnd.IntN(10) {
		case 0:
			w.tick(time.Duration(rnd.IntN(80)) * time.Millisecond)
		case 1:
			if rnd.IntN(8) == 0 {
				for n := range w.nodes {
					w.nodes[n].core.Freeze()
				}
				counter++
				master = cluster.NodeID(1 + rnd.IntN(3))
				w.commit(counter, master, 3, 2, 1)
			}
		case 2, 3, 4:
			k := rnd.IntN(12)
			id := w.request(cluster.NodeID(1+rnd.IntN(3)), wire.KindPut, k, body(i))
			key[id], value[id] = k, i
		default:
			if n := len(w.queue); n > 0 {
				at := rnd.IntN(n)
				m := w.queue[at]
				w.queue = slices.Delete(w.queue, at, at+1)
				if rnd.IntN(10) > 0 {
					m.run()
					w.collect(w.nodes[m.to])
				} else {
					w.reportLoss(m)
				}
			}
		}
	}
	for range 20 {
		w.deliver()
		w.tick(resendDelay)
	}
	w.deliver()
	acked := map[int]int{}
	for id, k := range key {
		if w.status(id) == wire.StatusOK {
			acked[k]++
			_ = value[id]
		}
	}
	if len(acked) < 5 {
		t.Fatalf("only %d keys were acknowledged: this history proves nothing", len(acked))
	}
	for k := range acked {
		a, b, c := w.stored(1, k), w.stored(2, k), w.stored(3, k)
		if a < 0 || a != b || b != c {
			t.Errorf("key %d: copies hold %d, %d, %d", k, a, b, c)
		}
	}
}

func TestStampsIncreaseMonotonically(t *testing.T) {
	c := New(Config{Self: 1})
	c.view = &cluster.View{Key: cluster.ViewKey{Counter: 3}}
	old := record.Version{Regime: 3, Stamp: hlc.Stamp(1<<62) << 1, Node: 9} // far ahead of any clock
	if v := c.nextVersion(ClockReading{WallMS: 1000}, old); !v.Newer(old) {
		t.Errorf("stamp %v is not newer than %v", v, old)
	}
}

func TestAReadWaitsForTheWriteInFlight(t *testing.T) {
	w := newWorld(t, 2)
	count := 0
	w.nodes[2].core.cfg.OnWriteInFlight = func(_ *record.Digest, by int32, _ uint8) { count += int(by) }
	w.commit(1, 2, 2, 1)
	w.request(2, wire.KindPut, 7, body(1))
	w.deliver()
	w.cut[1] = true
	put := w.request(2, wire.KindPut, 7, body(2))
	w.deliver()
	get, other := w.request(2, wire.KindGet, 7, nil), w.request(2, wire.KindGet, 8, nil)
	if w.status(get) != noReply || w.status(other) != wire.StatusNotFound || count != 1 {
		t.Fatalf("get of the record %v, of another %v, %d unsettled; want none, not found and 1", w.status(get), w.status(other), count)
	}
	w.reconnect(1)
	w.tick(resendDelay)
	w.deliver()
	v, _ := record.Bins(w.replies[get].Bins).Get("a")
	if got, _ := v.Int(); w.status(put) != wire.StatusOK || w.status(get) != wire.StatusOK || got != 2 || count != 0 {
		t.Errorf("put %v, get %v of %d, %d unsettled; want ok, ok of 2 and 0", w.status(put), w.status(get), got, count)
	}
}

// Code that reads the store directly, or follows its changes, relies on this notification.
func TestUnreplicatedWriteCallsOnWriteInFlight(t *testing.T) {
	w := newWorld(t, 1)
	var told []int32
	w.nodes[1].core.cfg.OnWriteInFlight = func(_ *record.Digest, by int32, _ uint8) { told = append(told, by) }
	w.commit(1, 1, 1)
	f := func(kind wire.Kind, b []byte, status wire.Status, want ...int32) {
		t.Helper()
		told = nil
		if got := w.status(w.request(1, kind, 7, b)); got != status || !slices.Equal(told, want) {
			t.Errorf("%v, told %v; want %v and %v", got, told, status, want)
		}
	}
	f(wire.KindDelete, nil, wire.StatusNotFound)
	f(wire.KindPut, body(1), wire.StatusOK, 0)
	f(wire.KindPut, []byte{1}, wire.StatusBadRequest)
	f(wire.KindDelete, nil, wire.StatusOK, 0)
}

func TestPooledOperationsDoNotRetainLargeBuffers(t *testing.T) {
	w := newWorld(t, 2)
	w.commit(1, 2, 2, 1)
	c := w.nodes[2].core
	for key := range 2 * maxFreeOps {
		if s := w.status(w.request(2, wire.KindPut, key, make([]byte, 1<<20))); s != wire.StatusBadRequest {
			t.Fatalf("%v, want a refusal", s)
		}
		c.Reset()
	}
	kept := 0
	for _, o := range c.freeOps {
		kept += cap(o.buf)
	}
	if kept > len(c.freeOps)*128<<10 {
		t.Errorf("%d ops that have ended keep %d bytes", len(c.freeOps), kept)
	}
}

func TestXDRWriteKeepsItsTimestampAtReplicationFactorOne(t *testing.T) {
	w := newWorld(t, 1)
	w.commit(1, 1, 1)
	in := record.Meta{Version: record.Version{Stamp: hlc.Stamp(w.now.WallMS-1000) << 16, Node: 9}, Generation: 4}
	d := digest(7)
	w.nodes[1].core.HandleRequest(w.now, &Request{Kind: wire.KindPut, From: RequestSource{ID: 1}, ShippedMeta: &in,
		Request: wire.Request{Digest: d, Body: body(1)}})
	w.collect(w.nodes[1])
	if m, ok := w.nodes[1].store.Meta(&d); !ok || m.Version.Stamp != in.Version.Stamp || w.status(1) != wire.StatusOK {
		t.Errorf("%v, stored %v with stamp %v; want ok with %v", w.status(1), ok, m.Version.Stamp, in.Version.Stamp)
	}
}

func TestInDoubtWriteKeepsReplicatingAndBlocksReads(t *testing.T) {
	w := newWorld(t, 2)
	w.commit(1, 2, 2, 1)
	w.cut[1] = true
	put := w.request(2, wire.KindPut, 7, body(1))
	w.deliver()
	w.tick(2 * time.Second)
	get := w.request(2, wire.KindGet, 7, nil)
	w.tick(2 * time.Second)
	if w.status(put) != wire.StatusInDoubt || w.status(get) != wire.StatusTimeout {
		t.Errorf("put %v, get %v; want in doubt and timeout", w.status(put), w.status(get))
	}
	w.queue = nil
	w.reconnect(1)
	w.tick(resendDelay)
	w.deliver()
	if got := w.stored(1, 7); got != 1 {
		t.Errorf("the replica holds %d, want 1", got)
	}
	w.cut[1] = true
	w.request(2, wire.KindPut, 8, body(1))
	w.tick(2*time.Second + inDoubtRetryPeriod)
	if n := len(w.nodes[2].core.ops); n != 0 {
		t.Errorf("%d ops go on after %v, want none", n, inDoubtRetryPeriod)
	}
}

func TestReadsThatWaitMoveToTheNewMaster(t *testing.T) {
	w := newWorld(t, 2)
	w.commit(1, 2, 2, 1)
	w.cut[1] = true
	w.request(2, wire.KindPut, 7, body(1))
	w.request(2, wire.KindGet, 7, nil)
	w.deliver()
	w.cut[1] = false
	w.nodes[2].core.Freeze()
	w.commit(2, 1, 2, 1)
	w.deliver()
	if n := w.nodes[2].core; n.waitingReadCount != 0 || len(n.ops) != 0 || w.nodes[1].core.Stats().Reads != 1 {
		t.Errorf("%d reads wait and %d ops go on at the old master, %d reads at the new one; want 0, 0 and 1",
			n.waitingReadCount, len(n.ops), w.nodes[1].core.Stats().Reads)
	}
}

func TestARewriteThatAViewChangeEndsIsNotReportedAsRepeated(t *testing.T) {
	w := newWorld(t, 2)
	for _, n := range w.nodes {
		n.core.cfg.Strong = true
	}
	w.commit(1, 1, 1, 2)
	w.request(1, wire.KindPut, 7, body(1))
	w.deliver()
	w.commit(2, 1, 1, 2)

	d, master := digest(7), w.nodes[1]
	master.core.Rewrite(w.now, &d)
	w.collect(master)
	w.dropMessages()
	master.core.Freeze()
	var repeated []bool
	master.core.EachWriteInFlight(func(_ int, isRepeated bool) { repeated = append(repeated, isRepeated) })
	if want := []bool{false}; !slices.Equal(repeated, want) {
		t.Errorf("the writes in flight are repeated: %v, want %v", repeated, want)
	}
}
