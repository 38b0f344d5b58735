package txn

import (
	"slices"
	"testing"
	"time"

	"headroom/node/cluster"
	"headroom/node/record"
	"headroom/node/wire"
)

// fakeAdmission gives the responses that a test has set.
type fakeAdmission struct {
	full                wire.Queue
	isStorageOverloaded bool
	ackLatencies        []time.Duration
}

func (a *fakeAdmission) AdmitToDevices() bool               { return a.full != wire.QueueDeviceWrites }
func (a *fakeAdmission) AdmitToReplica(cluster.NodeID) bool { return a.full != wire.QueueReplica }
func (a *fakeAdmission) MayAwaitStorage() bool              { return !a.isStorageOverloaded }
func (a *fakeAdmission) RecordAck(_ cluster.NodeID, _ wire.Status, latency time.Duration) {
	a.ackLatencies = append(a.ackLatencies, latency)
}

// newAdmissionWorld returns a world whose master is node 1.
func newAdmissionWorld(t *testing.T, nodes int) (*world, *fakeAdmission) {
	w, a := newWorld(t, nodes), &fakeAdmission{}
	w.nodes[1].core.cfg.Admission = a
	w.commit(1, 1, []cluster.NodeID{2, 1}[2-nodes:]...)
	return w, a
}

func (w *world) wantOverloaded(id uint64, want wire.Queue) {
	w.t.Helper()
	if r := w.replies[id]; r.Queue() != want {
		w.t.Errorf("request %d: %v by the queue %v, want a rejection by %v", id, w.status(id), r.Queue(), want)
	}
}

func TestAWriteThatIsNotAdmittedHasNoEffect(t *testing.T) {
	w, admission := newAdmissionWorld(t, 2)
	w.request(1, wire.KindPut, 7, body(1))
	w.deliver()

	admission.full = wire.QueueReplica
	for kind, b := range map[wire.Kind][]byte{wire.KindPut: body(2), wire.KindOperate: add(1), wire.KindDelete: nil, wire.KindTouch: nil} {
		w.wantOverloaded(w.request(1, kind, 7, b), wire.QueueReplica)
	}
	w.wantSentAfter(time.Second, 0)

	get := w.request(1, wire.KindGet, 7, nil)
	if r := w.replies[get]; w.status(get) != wire.StatusOK || r.Generation != 1 || intOf(r.Bins) != 1 {
		t.Errorf("a read returns %v with generation %d and value %d, want ok, 1 and 1", w.status(get), r.Generation, intOf(r.Bins))
	}
}

func TestParkedRequestsRunInOrderAndAFewAtATime(t *testing.T) {
	const parked = 100
	w, _ := newAdmissionWorld(t, 2)
	core := w.nodes[1].core
	w.now.LeaseExpiry = 0
	var want []uint64
	for key := range parked {
		want = append(want, w.request(1, wire.KindGet, key, nil))
	}

	var got []uint64
	w.now.LeaseExpiry = cluster.Never
	core.Tick(w.now)
	for calls := 1; ; calls++ {
		effects := core.PendingEffects()
		if len(effects.Replies) > maxUnparkedPerCall {
			t.Errorf("call %d has run %d requests, want at most %d", calls, len(effects.Replies), maxUnparkedPerCall)
		}
		for _, r := range effects.Replies {
			got = append(got, r.To.ID)
		}
		if !effects.HasParkedToRun {
			break
		}
		core.Reset()
		core.RunParkedRequests(w.now)
	}
	if !slices.Equal(got, want) {
		t.Errorf("the requests have run in the order %v, want %v", got, want)
	}
}

func TestAWriteOfAnOlderViewIsNotForwarded(t *testing.T) {
	w := newWorld(t, 2)
	w.commit(4, 2, 2, 1)
	core := w.nodes[1].core
	olderTag := core.viewTag
	w.commit(5, 2, 2, 1)

	f := func(kind wire.Kind, tag uint64, wantForwards int) {
		t.Helper()
		core.HandleRequest(w.now, &Request{Kind: kind, Digest: digest(7), View: tag, Body: body(1)})
		if got := len(core.PendingEffects().Forwards); got != wantForwards {
			t.Errorf("%v with the tag %#x: %d forwards, want %d", kind, tag, got, wantForwards)
		}
		w.collect(w.nodes[1])
	}
	f(wire.KindPut, olderTag, 0)
	f(wire.KindPut, core.viewTag, 1)
	f(wire.KindGet, olderTag, 1)
}

func TestTheLatencyOfAnAcknowledgementIncludesItsRepeats(t *testing.T) {
	w, admission := newAdmissionWorld(t, 2)
	w.tick(time.Minute)
	w.request(1, wire.KindPut, 7, body(1))
	w.dropMessages()
	w.tick(70 * time.Millisecond)
	w.tick(10 * time.Millisecond)
	w.deliver()
	if want := []time.Duration{80 * time.Millisecond}; !slices.Equal(admission.ackLatencies, want) {
		t.Errorf("the latencies are %v, want %v", admission.ackLatencies, want)
	}
}

// fullBufferStore rejects writes, as an engine does whose write buffers wait for the device.
type fullBufferStore struct{ Store }

type fullBufferError struct{ error }

func (fullBufferError) IsOverload() bool { return true }

func (fullBufferStore) Put(*record.Digest, record.Meta, []byte) error { return fullBufferError{} }

func TestWritesWaitForAFullWriteBufferUntilItIsOverloaded(t *testing.T) {
	for _, nodes := range []int{1, 2} {
		w, admission := newAdmissionWorld(t, nodes)
		core := w.nodes[1].core
		healthy := core.cfg.Store
		core.cfg.Store = fullBufferStore{healthy}
		first, second := w.request(1, wire.KindPut, 7, body(1)), w.request(1, wire.KindOperate, 7, add(10))
		w.wantSentAfter(100*time.Millisecond, 0)
		if writes, longest := core.StorageQueue(w.now.Mono); writes != 2 || longest != 100*time.Millisecond {
			t.Errorf("%d nodes: %d writes have waited for %v, want 2 for 100 ms", nodes, writes, longest)
		}

		core.cfg.Store = healthy
		w.tick(time.Millisecond)
		w.deliver()
		if w.status(first) != wire.StatusOK || w.status(second) != wire.StatusOK || w.stored(1, 7) != 11 {
			t.Errorf("%d nodes: %v, %v and the value %d, want ok, ok and 11", nodes, w.status(first), w.status(second), w.stored(1, 7))
		}

		core.cfg.Store, admission.isStorageOverloaded = fullBufferStore{healthy}, true
		w.wantOverloaded(w.request(1, wire.KindPut, 7, body(2)), wire.QueueDeviceWrites)
		core.cfg.Store = healthy
		w.wantSentAfter(time.Second, 0)
		if got := w.stored(1, 7); got != 11 {
			t.Errorf("%d nodes: the value is %d after a rejected put, want 11", nodes, got)
		}
	}
}

// completeRoundTrip lets d pass, and delivers one write and its acknowledgement.
func (w *world) completeRoundTrip(d time.Duration) {
	w.tick(d)
	for i := 0; i < 2 && len(w.queue) > 0; i++ {
		w.deliverOne()
	}
}

func (w *world) wantNoQueuedBytes() {
	w.t.Helper()
	if got := w.nodes[1].core.queuedBytes; got != 0 {
		w.t.Errorf("%d bytes count as queued in an idle core", got)
	}
}

func TestTheQueueOfARecordKeepsItsOrderAndCountsItsBytes(t *testing.T) {
	w, _ := newAdmissionWorld(t, 2)
	core, d := w.nodes[1].core, digest(7)
	core.maxGroupWrites = 2 // so that the queue grows
	var ids []uint64
	for i := range 200 {
		if i%7 < 3 {
			ids = append(ids, w.request(1, wire.KindPut, 7, body(i)))
		} else {
			ids = append(ids, w.request(1, wire.KindOperate, 7, add(1)))
		}
		if i%3 == 2 {
			w.completeRoundTrip(0)
		}
		if o := core.writesInFlight[d]; o != nil && o.queue != nil && core.queuedBytes != requestBytes(o.queue.requests) {
			t.Fatalf("after %d writes, %d bytes count as queued, want %d", i+1, core.queuedBytes, requestBytes(o.queue.requests))
		}
	}
	w.deliver()

	for i, id := range ids {
		if r := w.replies[id]; w.status(id) != wire.StatusOK || int(r.Generation) != i+1 {
			t.Fatalf("write %d: %v with generation %d, want ok with %d", i, w.status(id), r.Generation, i+1)
		}
	}
	w.wantNoQueuedBytes()
}

func TestAHotKeyAdmitsAClosedLoop(t *testing.T) {
	const writers, rounds = 500, 5000
	w, _ := newAdmissionWorld(t, 2)
	w.nodes[1].core.maxGroupWrites = 2 // so that most writers wait for many round trips
	for range rounds {
		for range writers - (int(w.nextID) - len(w.replies)) {
			w.request(1, wire.KindOperate, 7, add(1))
		}
		w.completeRoundTrip(time.Millisecond)
	}
	w.deliver()

	if got := w.stored(2, 7); got != int(w.nextID) {
		t.Errorf("%d of %d increments are applied, want all", got, w.nextID)
	}
	w.wantNoQueuedBytes()
}

func TestAHotKeyRejectsTheExcessOfAnOpenLoop(t *testing.T) {
	const roundTrip, rounds, groupSize = 2 * time.Millisecond, 4000, 3
	for _, load := range []int{2, 10} {
		w, _ := newAdmissionWorld(t, 2)
		w.nodes[1].core.maxGroupWrites = groupSize
		for range rounds {
			for range load * groupSize {
				w.request(1, wire.KindOperate, 7, add(1))
			}
			w.completeRoundTrip(roundTrip)
		}
		if wait := time.Duration(int(w.nextID)-len(w.replies)) * roundTrip / groupSize; wait >= 250*time.Millisecond {
			t.Errorf("load %d: the last increment waits for %v, want less than 250 ms", load, wait)
		}
		other := w.request(1, wire.KindPut, 8, body(1))
		w.deliver()
		if got := w.status(other); got != wire.StatusOK {
			t.Errorf("load %d: a put of another record ends with %v", load, got)
		}

		applied, failed := 0, map[wire.Status]int{}
		for id := uint64(1); id < other; id++ {
			if r := w.replies[id]; w.status(id) == wire.StatusOK {
				applied++
			} else if r.Queue() != wire.QueueRecord {
				failed[w.status(id)]++
			}
		}
		if len(failed) > 0 {
			t.Errorf("load %d: increments fail with %v, want only rejections by the record's queue", load, failed)
		}
		if applied < groupSize*rounds*9/10 {
			t.Errorf("load %d: %d increments succeed in %d round trips", load, applied, rounds)
		}
		if got := w.stored(2, 7); got != applied {
			t.Errorf("load %d: the counter is %d after %d acknowledged increments", load, got, applied)
		}
		w.wantNoQueuedBytes()
	}
}

func TestEveryRequestThatWaitsForAReplicaMustBeAdmitted(t *testing.T) {
	for _, strong := range []bool{false, true} {
		w, admission := newAdmissionWorld(t, 2)
		c := w.nodes[1].core
		c.cfg.Strong = strong
		w.request(1, wire.KindPut, 7, body(1)) // stays in flight
		unreconciled := digest(8)
		c.stateOfPartition(unreconciled.Partition()).ReplicasToCompare = []cluster.NodeID{2}

		admission.full = wire.QueueReplica
		w.wantOverloaded(w.request(1, wire.KindPut, 7, body(2)), wire.QueueReplica)
		w.wantOverloaded(w.request(1, wire.KindGet, 8, nil), wire.QueueReplica)

		admission.full = wire.QueueNone
		get := w.request(1, wire.KindGet, 8, nil)
		w.deliver()
		if got := w.status(get); got != wire.StatusNotFound {
			t.Errorf("strong %v: the admitted read ends with %v, want not found", strong, got)
		}
		if got := len(admission.ackLatencies); got != 2 {
			t.Errorf("strong %v: %d responses are recorded, want those to the write and the query", strong, got)
		}
	}
}
