package txn

import (
	"errors"
	"maps"
	"testing"
	"time"

	"headroom/node/cluster"
	"headroom/node/record"
	"headroom/node/wire"
)

// mergeRejectingStore fails to store the versions of other replicas, as an overloaded device does for a moment.
type mergeRejectingStore struct{ Store }

func (mergeRejectingStore) PutNewer(*record.Digest, record.Meta, []byte) (bool, record.Meta, bool, error) {
	return false, record.Meta{}, false, errors.New("device overloaded")
}

func TestRequestWaitsUntilTheNewerVersionOfADuplicateIsStored(t *testing.T) {
	for name, localRegime := range map[string]uint32{"the master is outdated": 3, "the master loses a conflict": 7} {
		w := newWorld(t, 2)
		d := digest(1)
		older := record.Meta{Generation: 1, Version: record.Version{Regime: localRegime, Stamp: 1, Node: 2}}
		newer := record.Meta{Generation: 2, Version: record.Version{Regime: 6, Stamp: 2, Node: 1}}
		if err := errors.Join(w.nodes[2].store.Put(&d, older, body(10)), w.nodes[1].store.Put(&d, newer, body(20))); err != nil {
			t.Fatal(err)
		}
		v := newView(8, 2, 1)
		w.commitOn(v, 1, 2, nil)
		w.commitOn(v, 2, 2, []Duplicate{{Node: 1, Lineages: splitLineages(8)}})

		cfg := &w.nodes[2].core.cfg
		healthy := cfg.Store
		cfg.Store = mergeRejectingStore{healthy}
		get := w.request(2, wire.KindGet, 1, nil)
		increment := w.request(2, wire.KindOperate, 1, add(1))
		w.deliver()
		if got := w.status(get); got != noReply {
			t.Errorf("%s: the read returned %v from the outdated version", name, got)
		}

		cfg.Store = healthy
		w.tick(resendDelay)
		w.deliver()
		if w.status(get) != wire.StatusOK || w.status(increment) != wire.StatusOK || w.stored(2, 1) != 21 {
			t.Errorf("%s: read %v, increment %v, value %d; want ok, ok and 21", name, w.status(get), w.status(increment), w.stored(2, 1))
		}
	}
}

// A request that waits for another replica's version is as late as one that waits for its acknowledgement.
func TestAWaitForADuplicateIsReportedWithItsLength(t *testing.T) {
	w := newWorld(t, 2)
	v := newView(8, 2, 1)
	w.commitOn(v, 1, 2, nil)
	w.commitOn(v, 2, 2, []Duplicate{{Node: 1, Lineages: splitLineages(8)}})

	w.tick(time.Minute)
	w.request(2, wire.KindGet, 1, nil)
	w.tick(time.Millisecond) // the query is not delivered

	waits := map[cluster.NodeID]time.Duration{}
	w.nodes[2].core.EachAwaitedAck(w.now.Mono, func(n cluster.NodeID, waited time.Duration) { waits[n] = waited })
	if want := map[cluster.NodeID]time.Duration{1: time.Millisecond}; !maps.Equal(waits, want) {
		t.Errorf("the waits are %v, want %v", waits, want)
	}
}

func TestTheTransferOfALargeWriteIsNotReportedAsAWait(t *testing.T) {
	f := func(valueBytes int, want time.Duration) {
		t.Helper()
		w := newWorld(t, 2)
		w.commit(8, 2, 2, 1)
		b, _ := record.AppendBody(nil, "", record.Value{}, []record.Bin{{Name: "a", Value: record.Bytes(make([]byte, valueBytes))}})
		w.request(2, wire.KindPut, 1, b)

		var waits []time.Duration
		w.nodes[2].core.EachAwaitedAck(w.now.Mono.Add(3*time.Second), func(_ cluster.NodeID, d time.Duration) { waits = append(waits, d) })
		if len(waits) != 1 || waits[0] != want {
			t.Errorf("a write of %d bytes has the waits %v after 3 s, want %v", valueBytes, waits, want)
		}
	}
	f(100, 3*time.Second)
	f(100<<10, time.Second)
}
