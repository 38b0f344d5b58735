package txn

import (
	"testing"
	"time"

	"headroom/node/cluster"
	"headroom/node/hlc"
	"headroom/node/record"
	"headroom/node/wire"
)

// startLoad reads the record for the oldest LoadRequest of a node, and returns the result.
func (w *world) startLoad(n cluster.NodeID) (id uint64, r Record) {
	w.t.Helper()
	node := w.nodes[n]
	if len(node.loads) == 0 {
		w.t.Fatalf("node %d has asked for no load", n)
	}
	l := node.loads[0]
	node.loads = node.loads[1:]
	r.Meta, r.Body, r.Found = node.store.Get(&l.Digest, nil)
	return l.ID, r
}

// finishLoad passes the result of a LoadRequest to the node's Core.
func (w *world) finishLoad(n cluster.NodeID, id uint64, r Record) {
	w.nodes[n].core.HandleLoadResult(w.now, id, &r)
	w.collect(w.nodes[n])
}

// newDeviceWorld returns a world with one View, in which key 7 is on the device of node 3, the master.
func newDeviceWorld(t *testing.T) *world {
	w := newWorld(t, 3)
	w.commit(1, 3, 3, 2, 1)
	w.request(3, wire.KindPut, 7, body(1))
	w.deliver()
	for _, n := range w.nodes {
		n.store.slow = true
	}
	return w
}

func TestDeviceReadDoesNotBlockOtherRequests(t *testing.T) {
	w := newDeviceWorld(t)
	get := w.request(3, wire.KindGet, 7, nil)
	other := w.request(3, wire.KindPut, 8, body(1))
	w.deliver()
	if w.status(get) != noReply || w.status(other) != wire.StatusOK {
		t.Fatalf("the read is answered %v, the other write %v; want no answer yet, and ok", w.status(get), w.status(other))
	}
	id, r := w.startLoad(3)
	w.finishLoad(3, id, r)
	if got := w.replies[get]; got.Status != wire.StatusOK || intOf(got.Bins) != 1 {
		t.Errorf("the read is answered %v, %d", got.Status, intOf(got.Bins))
	}
}

func intOf(bins []byte) int64 {
	v, _ := record.Bins(bins).Get("a")
	i, _ := v.Int()
	return i
}

func add(n int64) []byte {
	b, err := wire.AppendOps(nil, "", record.Value{}, []record.Op{{Kind: record.OpAdd, Bin: "a", Value: record.Int(n)}})
	if err != nil {
		panic(err)
	}
	return b
}

// While a record is read from its device a merge may bring a newer one.
func TestWriteReloadsARecordThatChangedDuringTheLoad(t *testing.T) {
	w := newDeviceWorld(t)
	op := w.request(3, wire.KindOperate, 7, add(10))
	id, old := w.startLoad(3)
	d := digest(7)
	newer := old.Meta
	newer.Version.Stamp++
	if err := w.nodes[3].store.Put(&d, newer, body(5)); err != nil {
		t.Fatal(err)
	}
	w.finishLoad(3, id, old)
	if w.status(op) != noReply {
		t.Fatalf("answered %v by a record that is not there any more", w.status(op))
	}
	id, now := w.startLoad(3)
	w.finishLoad(3, id, now)
	w.deliver()
	if w.status(op) != wire.StatusOK || w.stored(3, 7) != 15 || w.stored(1, 7) != 15 {
		t.Errorf("answered %v, stored %d and %d, want 15", w.status(op), w.stored(3, 7), w.stored(1, 7))
	}
}

func TestWritesWaitingForADeviceReadKeepTheirOrder(t *testing.T) {
	w := newDeviceWorld(t)
	first := w.request(3, wire.KindOperate, 7, add(10))
	second := w.request(3, wire.KindPut, 7, body(3))
	w.deliver()
	if w.status(second) != noReply {
		t.Fatalf("the second write is answered %v before the first", w.status(second))
	}
	id, r := w.startLoad(3)
	w.finishLoad(3, id, r)
	w.deliver()
	if w.status(first) != wire.StatusOK || w.status(second) != wire.StatusOK || w.stored(2, 7) != 3 {
		t.Errorf("answered %v and %v, stored %d, want 3", w.status(first), w.status(second), w.stored(2, 7))
	}
}

func TestRequestTimesOutIfItsLoadNeverCompletes(t *testing.T) {
	w := newDeviceWorld(t)
	get, op := w.request(3, wire.KindGet, 7, nil), w.request(3, wire.KindOperate, 7, add(1))
	id, r := w.startLoad(3)
	w.tick(3 * time.Second)
	if w.status(get) != wire.StatusTimeout || w.status(op) != wire.StatusTimeout {
		t.Errorf("answered %v and %v, want timeouts: nothing was applied", w.status(get), w.status(op))
	}
	w.finishLoad(3, id, r) // too late: the op has ended
	w.nodes[3].store.slow = false
	if again := w.request(3, wire.KindGet, 7, nil); w.status(again) != wire.StatusOK || w.stored(3, 7) != 1 {
		t.Errorf("afterwards the record is read with %v as %d", w.status(again), w.stored(3, 7))
	}
}

func TestLoadResultFromAnEarlierViewIsIgnored(t *testing.T) {
	w := newDeviceWorld(t)
	op := w.request(3, wire.KindOperate, 7, add(10))
	id, r := w.startLoad(3)
	w.nodes[3].core.Freeze()
	w.finishLoad(3, id, r)
	if w.status(op) != noReply || w.stored(3, 7) != 1 {
		t.Fatalf("a frozen node answers %v and stores %d", w.status(op), w.stored(3, 7))
	}
	w.commit(2, 3, 3, 2, 1)
	w.finishLoad(3, id, r)
	if w.status(op) != noReply {
		t.Fatalf("answered %v by a load of the View before", w.status(op))
	}
	id, r = w.startLoad(3)
	w.finishLoad(3, id, r)
	w.deliver()
	if w.status(op) != wire.StatusOK || w.stored(2, 7) != 11 {
		t.Errorf("answered %v, stored %d, want 11", w.status(op), w.stored(2, 7))
	}
}

// An adopted write keeps its op across a View change. If the op waited for the load of the previous View, whose
// result is ignored, it would block the record until its deadline.
func TestOpThatSurvivesAViewChangeLoadsItsRecordAgain(t *testing.T) {
	w := newDeviceWorld(t)
	superseded := w.request(3, wire.KindPut, 7, body(5))
	w.commit(2, 2, 3, 2, 1)
	w.dropMessages()

	// The new master stores a newer version before the handover arrives, so it must load that version.
	w.request(2, wire.KindPut, 7, body(6))
	w.deliver()
	w.tick(resendDelay)
	w.deliver()
	id, r := w.startLoad(2)

	w.commit(3, 2, 3, 2, 1)
	w.finishLoad(2, id, r)
	next := w.request(2, wire.KindPut, 7, body(7))
	for w.deliver(); len(w.nodes[2].loads) > 0; w.deliver() {
		id, r = w.startLoad(2)
		w.finishLoad(2, id, r)
	}

	if w.status(superseded) != wire.StatusNotMaster || w.status(next) != wire.StatusOK || w.stored(1, 7) != 7 {
		t.Errorf("superseded write %v, next write %v, replica holds %d; want not master, ok and 7",
			w.status(superseded), w.status(next), w.stored(1, 7))
	}
}

func TestAdoptedWriteDoesNotWaitForADuplicateOfThePreviousView(t *testing.T) {
	w := newDeviceWorld(t)
	superseded := w.request(3, wire.KindPut, 7, body(5))
	w.commit(2, 2, 3, 2, 1)
	w.queue = nil
	w.request(2, wire.KindPut, 7, body(6))
	w.deliver()

	// The new master adopts the write and queries node 1, which has failed.
	w.cut[1] = true
	for _, n := range []cluster.NodeID{3, 2} {
		w.commitOn(newView(3, 3, 2, 1), n, 2, []Duplicate{{Node: 1}})
	}
	w.deliver()

	w.commit(4, 2, 3, 2)
	for w.deliver(); len(w.nodes[2].loads) > 0; w.deliver() {
		id, r := w.startLoad(2)
		w.finishLoad(2, id, r)
	}

	if got := w.status(superseded); got != wire.StatusNotMaster {
		t.Errorf("superseded write %v, want not master", got)
	}
}

func TestRequestsThatNeedAnOverloadedDeviceAreRejected(t *testing.T) {
	w := newDeviceWorld(t)
	get, op := w.request(3, wire.KindGet, 7, nil), w.request(3, wire.KindOperate, 7, add(10))
	for range 2 {
		id, _ := w.startLoad(3)
		w.nodes[3].core.LoadRejected(w.now, id)
		w.collect(w.nodes[3])
	}
	if w.status(get) != wire.StatusBusy || w.status(op) != wire.StatusBusy || w.stored(3, 7) != 1 {
		t.Errorf("answered %v and %v, stored %d", w.status(get), w.status(op), w.stored(3, 7))
	}
}

// Both the duplicate's record and the master's are on devices. The master's version has the later stamp
// but the lower regime, so it must be loaded to raise its regime.
func TestDuplicatesOnDevicesAreResolved(t *testing.T) {
	w := newWorld(t, 3)
	d := digest(7)
	put := func(n cluster.NodeID, regime uint32, stamp hlc.Stamp, v int) {
		m := record.Meta{Version: record.Version{Regime: regime, Stamp: stamp, Node: n}, Generation: 1}
		if err := w.nodes[n].store.Put(&d, m, body(v)); err != nil {
			t.Fatal(err)
		}
		w.nodes[n].store.slow = true
	}
	put(3, 5, 20, 1)
	put(1, 6, 10, 2)
	v := newView(9, 3, 2, 1)
	for n := range w.nodes {
		w.commitOn(v, n, 3, []Duplicate{{Node: 1, Lineages: splitLineagesAfter(4, 9, 3)}})
	}
	get := w.request(3, wire.KindGet, 7, nil)
	w.deliver()
	w.reconnect(1)
	w.tick(resendDelay) // the query is repeated while the record is being read
	w.deliver()
	if n := len(w.nodes[1].loads); n != 1 {
		t.Fatalf("%d loads for one question, want 1", n)
	}
	id, r := w.startLoad(1)
	w.finishLoad(1, id, r)
	w.deliver()
	id, r = w.startLoad(3) // to raise its regime
	w.finishLoad(3, id, r)
	w.deliver()
	id, r = w.startLoad(1) // the repeated query
	w.finishLoad(1, id, r)
	w.deliver()
	for w.status(get) == noReply && len(w.nodes[3].loads) > 0 { // the raised regime makes it a new version
		id, r = w.startLoad(3)
		w.finishLoad(3, id, r)
		w.deliver()
	}
	got, _ := w.nodes[3].store.Meta(&d)
	if w.status(get) != wire.StatusOK || intOf(w.replies[get].Bins) != 1 || got.Version.Regime != 6 {
		t.Errorf("answered %v, %d, the record has regime %d; want ok, 1, 6", w.status(get), intOf(w.replies[get].Bins), got.Version.Regime)
	}
}
