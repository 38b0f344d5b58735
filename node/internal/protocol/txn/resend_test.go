package txn

import (
	"testing"
	"time"

	"headroom/node/cluster"
	"headroom/node/wire"
)

// forEachMessageKind calls f when node 2 has sent one message to node 1 for a request without a near deadline. reject delivers
// a rejection of that message.
func forEachMessageKind(t *testing.T, f func(t *testing.T, w *world, reject func())) {
	start := func(w *world, kind wire.Kind, b []byte) {
		w.nodes[2].core.HandleRequest(w.now, &Request{Kind: kind, From: RequestSource{ID: 1}, Deadline: w.now.Mono.Add(time.Minute),
			Request: wire.Request{Digest: digest(7), Body: b}})
		w.collect(w.nodes[2])
	}
	rejectWrite := func(w *world, s wire.Status) func() {
		return func() { w.nodes[2].core.ReceiveReplicated(w.now, 1, w.nodes[2].core.lastOpID, s) }
	}

	t.Run("write", func(t *testing.T) {
		w := newWorld(t, 2)
		w.commit(1, 2, 2, 1)
		start(w, wire.KindPut, body(1))
		f(t, w, rejectWrite(w, wire.StatusBusy))
	})
	t.Run("adoption", func(t *testing.T) {
		w := newWorld(t, 2)
		w.commit(1, 2, 2, 1)
		start(w, wire.KindPut, body(1))
		w.queue = nil
		w.commit(2, 1, 2, 1)
		f(t, w, rejectWrite(w, wire.StatusStaleView))
	})
	t.Run("query", func(t *testing.T) {
		w := newWorld(t, 2)
		v := newView(8, 2, 1)
		w.commitOn(v, 1, 2, nil)
		w.commitOn(v, 2, 2, []Duplicate{{Node: 1, Lineages: splitLineages(8)}})
		start(w, wire.KindGet, nil)
		f(t, w, func() {
			w.nodes[2].core.ReceiveResolved(w.now, 1, w.nodes[2].core.lastOpID, &wire.ResolveReply{Status: wire.StatusStaleView})
		})
	})
}

// wantSentAfter lets d pass without delivering anything, and checks the number of messages sent so far.
func (w *world) wantSentAfter(d time.Duration, want int) {
	w.t.Helper()
	const step = 10 * time.Millisecond
	for range d / step {
		w.tick(step)
	}
	if got := len(w.queue); got != want {
		w.t.Errorf("%d messages after another %v, want %d", got, d, want)
	}
}

func TestAMessageInTransitIsResentOnlyWhenItsResponseMustBeLost(t *testing.T) {
	forEachMessageKind(t, func(_ *testing.T, w *world, _ func()) {
		w.wantSentAfter(lostResponseDelay-resendDelay, 1)
		w.wantSentAfter(resendDelay, 2)
		w.wantSentAfter(lostResponseDelay-resendDelay, 2)
	})
}

func TestAMessageThatIsKnownToHaveFailedIsResentOnce(t *testing.T) {
	f := func(name string, fail func(w *world, reject func())) {
		t.Run(name, func(t *testing.T) {
			forEachMessageKind(t, func(t *testing.T, w *world, reject func()) {
				fail(w, reject)
				w.wantSentAfter(resendDelay, 2)
				w.wantSentAfter(time.Second, 2)

				w.queue = w.queue[1:]
				w.deliver()
				if got := w.status(1); got != wire.StatusOK && got != wire.StatusNotFound {
					t.Errorf("the request ends with %v, want its result", got)
				}
			})
		})
	}
	f("rejected", func(_ *world, reject func()) { reject() })
	f("not sent", func(w *world, _ func()) { w.nodes[2].core.SendFailed(w.nodes[2].core.lastOpID) })
	f("connection lost", func(w *world, _ func()) { w.nodes[2].core.ConnectionLost(w.now.Mono, 1) })
}

func TestTheLossOfAnotherNodesConnectionResendsNothing(t *testing.T) {
	forEachMessageKind(t, func(_ *testing.T, w *world, _ func()) {
		w.nodes[2].core.ConnectionLost(w.now.Mono, 3)
		w.wantSentAfter(time.Second, 1)
	})
}

// The sender does not repeat a message in transit, so silence would stall it for lostResponseDelay.
func TestAQueryThatCannotBeServedIsRejected(t *testing.T) {
	f := func(name string, disturb func(w *world, query func(id uint64))) {
		t.Helper()
		w := newDeviceWorld(t)
		core := w.nodes[1].core
		query := func(id uint64) {
			core.Receive(w.now, RequestSource{Conn: cluster.NodeID(3), ID: id}, wire.KindResolve, &wire.Replicate{},
				&wire.ResolveRequest{View: core.view.Key, Digest: digest(7)})
		}
		query(1)
		w.collect(w.nodes[1])

		disturb(w, query)
		responses := core.PendingEffects().PeerResponses
		if len(responses) != 1 || responses[0].Kind != wire.KindResolved || responses[0].Resolved.Status != wire.StatusStaleView {
			t.Errorf("%s: the responses are %+v, want one rejection", name, responses)
		}
	}

	f("too many queries", func(_ *world, query func(uint64)) {
		for id := range uint64(MaxPeerQueries) {
			query(2 + id)
		}
	})
	f("overloaded device", func(w *world, _ func(uint64)) {
		id, _ := w.startLoad(1)
		w.nodes[1].core.LoadRejected(w.now, id)
	})
	f("frozen during the load", func(w *world, _ func(uint64)) {
		id, r := w.startLoad(1)
		w.nodes[1].core.Freeze()
		w.nodes[1].core.HandleLoadResult(w.now, id, &r)
	})
	f("changed during the load", func(w *world, _ func(uint64)) {
		id, r := w.startLoad(1)
		r.Meta.Version.Stamp--
		w.nodes[1].core.HandleLoadResult(w.now, id, &r)
	})
}

func TestARepeatedAdoptionIsAcknowledgedOnItsOwnConnection(t *testing.T) {
	w := newWorld(t, 2)
	w.commit(1, 2, 2, 1)
	core, d := w.nodes[2].core, digest(7)
	m := wire.Replicate{View: core.view.Key, Digest: d, Body: body(1)}
	m.Meta.Generation, m.Meta.Version = 1, core.nextVersion(w.now, m.Meta.Version)
	for _, conn := range []string{"lost", "new"} {
		core.Receive(w.now, RequestSource{Conn: conn, ID: 9}, wire.KindAdopt, &m, &wire.ResolveRequest{})
	}

	core.ReceiveReplicated(w.now, 1, core.lastOpID, wire.StatusOK)
	if got := core.PendingEffects().PeerResponses; len(got) != 1 || got[0].To.Conn != "new" {
		t.Errorf("the responses are %+v, want one on the new connection", got)
	}
}

// Reads return the write from the master, so the loss of the master must not undo it.
func TestAnInterruptedWriteReachesTheReplicaAlthoughTheMasterCannotStoreItAgain(t *testing.T) {
	w := newWorld(t, 2)
	w.commit(1, 1, 2, 1)
	put := w.request(1, wire.KindPut, 7, body(1))
	w.dropMessages()

	core := w.nodes[1].core
	core.cfg.Store = fullBufferStore{core.cfg.Store}
	w.commit(2, 1, 2, 1)
	get := w.request(1, wire.KindGet, 7, nil)
	if got := w.status(get); got != noReply {
		t.Errorf("a read ends with %v before the replica has the write", got)
	}

	w.deliver()
	if got := w.status(put); got != wire.StatusInDoubt {
		t.Errorf("the put ends with %v, want in doubt", got)
	}
	if got := w.stored(2, 7); got != 1 {
		t.Errorf("the replica has the value %d, want 1", got)
	}
	if got := w.status(get); got != wire.StatusOK {
		t.Errorf("the read ends with %v, want ok", got)
	}
}
