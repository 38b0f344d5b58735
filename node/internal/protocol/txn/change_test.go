package txn

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"

	"headroom/node/cluster"
	"headroom/node/hlc"
	"headroom/node/internal/buffers"
	"headroom/node/record"
	"headroom/node/wire"
)

// largeText has 100 kB and no repetitions.
var largeText = func() string {
	var b strings.Builder
	for i := range 10_000 {
		fmt.Fprintf(&b, "%010d", i*i)
	}
	return b.String()
}()

func largeBody(text string) []byte {
	b, err := record.AppendBody(nil, "", record.Value{}, []record.Bin{
		{Name: "a", Value: record.Int(1)}, {Name: "text", Value: record.String(text)}})
	if err != nil {
		panic(err)
	}
	return b
}

// newChangeWorld returns a world in which node 2 is the master, and has replicated a write of key 7 to nodes 1 and 3.
func newChangeWorld(t *testing.T, first Request) *world {
	w := newWorld(t, 3)
	for _, n := range w.nodes {
		n.core.cfg.Buffers = buffers.Shared{}
	}
	w.commit(1, 2, 2, 1, 3)
	id := w.send(first)
	w.deliver()
	w.wantStatuses([]uint64{id}, wire.StatusOK)
	w.sent = nil
	return w
}

func largePut() Request {
	return Request{Kind: wire.KindPut, Request: wire.Request{Body: largeBody(largeText)}}
}

func increment() Request { return Request{Kind: wire.KindOperate, Request: wire.Request{Body: add(1)}} }

// wantKinds checks the kinds of the messages that a node has been sent.
func (w *world) wantKinds(to cluster.NodeID, want ...wire.Kind) {
	w.t.Helper()
	var got []wire.Kind
	for _, s := range w.sent {
		if s.To == to {
			got = append(got, s.Kind)
		}
	}
	if !slices.Equal(got, want) {
		w.t.Errorf("node %d was sent the kinds %v, want %v", to, got, want)
	}
}

// wantEqualReplicas checks that all nodes have the master's metadata and bytes for key 7.
func (w *world) wantEqualReplicas() {
	w.t.Helper()
	d := digest(7)
	wantMeta, wantBody, _ := w.nodes[2].store.Get(&d, nil)
	for id, n := range w.nodes {
		if m, b, _ := n.store.Get(&d, nil); m != wantMeta || !bytes.Equal(b, wantBody) {
			w.t.Errorf("node %d has %+v, the master %+v; equal bodies: %v", id, m, wantMeta, bytes.Equal(b, wantBody))
		}
	}
}

func TestSmallWritesOfALargeRecordSendFewBytes(t *testing.T) {
	hash := "hset"
	for i := range 1000 {
		hash += fmt.Sprintf(" f%d %s", i, largeText[100*i:][:100])
	}

	f := func(name string, first Request, wantMessages int, writes ...Request) {
		t.Run(name, func(t *testing.T) {
			w := newChangeWorld(t, first)
			var ids []uint64
			for _, q := range writes {
				ids = append(ids, w.send(q))
			}
			w.deliver()

			w.wantStatuses(ids, slices.Repeat([]wire.Status{wire.StatusOK}, len(ids))...)
			w.wantKinds(1, slices.Repeat([]wire.Kind{wire.KindChange}, wantMessages)...)
			w.wantEqualReplicas()
			for _, s := range w.sent {
				if len(s.Replicate.Body) > 100 {
					t.Errorf("a change has %d bytes, want at most 100", len(s.Replicate.Body))
				}
			}
		})
	}
	f("add", largePut(), 1, increment())
	f("touch", largePut(), 1, Request{Kind: wire.KindTouch, Request: wire.Request{TTL: 100}})
	f("expire", redisWrite("set "+largeText), 1, redisWrite("expire 100"))
	f("append", redisWrite("set "+largeText), 1, redisWrite("append more"))
	f("shorter field", redisWrite(hash), 1, redisWrite("hset f7 short"))
	f("removed fields", redisWrite(hash), 1, redisWrite("hdel f100 f900"))
	f("group", redisWrite(hash), 2, redisWrite("expire 100"), redisWrite("hset f7 a"), redisWrite("hset f500 b"), redisWrite("hset new c"))
}

func TestOtherWritesSendTheWholeRecord(t *testing.T) {
	f := func(name string, first, second Request) {
		t.Run(name, func(t *testing.T) {
			w := newChangeWorld(t, first)
			w.send(second)
			w.wantKinds(1, wire.KindReplicate)
		})
	}
	f("put", largePut(), largePut())
	f("small record", Request{Kind: wire.KindPut, Request: wire.Request{Body: largeBody(largeText[:900])}}, increment())
	f("mostly new", redisWrite("set "+largeText[:2000]), redisWrite("append "+largeText[2000:]))
}

func TestAnOlderReleaseGetsTheWholeRecord(t *testing.T) {
	w := newChangeWorld(t, largePut())
	w.nodes[2].core.cfg.ReadsChanges = func(n cluster.NodeID) bool { return n != 1 }
	w.send(increment())
	w.deliver()
	w.wantKinds(1, wire.KindReplicate)
	w.wantKinds(3, wire.KindChange)
	w.wantEqualReplicas()
}

func TestAReplicaWithoutTheBaseGetsTheWholeRecordAtOnce(t *testing.T) {
	d := digest(7)
	f := func(name string, alter func(s *slowStore, m record.Meta) error) {
		t.Run(name, func(t *testing.T) {
			w := newChangeWorld(t, largePut())
			m, _ := w.nodes[1].store.Meta(&d)
			if err := alter(w.nodes[1].store, m); err != nil {
				t.Fatal(err)
			}

			id := w.send(increment())
			w.deliver() // no time passes
			w.wantStatuses([]uint64{id}, wire.StatusOK)
			w.wantKinds(1, wire.KindChange, wire.KindReplicate)
			w.wantKinds(3, wire.KindChange)
			w.wantEqualReplicas()
		})
	}
	f("no record", func(s *slowStore, m record.Meta) error {
		s.Remove(&d, m.Version)
		return nil
	})
	f("older version", func(s *slowStore, m record.Meta) error {
		m.Version.Stamp--
		return s.Put(&d, m, largeBody(largeText))
	})
	f("corrupt record", func(s *slowStore, m record.Meta) error {
		m.Version = m.Version.Damaged()
		return s.Put(&d, m, nil)
	})
	f("same version with other bytes", func(s *slowStore, m record.Meta) error {
		return s.Put(&d, m, largeBody(largeText[:50_000]+"x"+largeText[50_001:]))
	})
}

func TestALateChangeHasNoEffect(t *testing.T) {
	w := newChangeWorld(t, largePut())
	w.send(increment())
	late := slices.Clone(w.queue)
	for range 2 {
		w.queue = append(w.queue, late...)
		w.deliver()
		w.wantEqualReplicas()
		w.send(increment())
	}
	w.deliver()

	w.wantKinds(1, wire.KindChange, wire.KindChange, wire.KindChange)
	if got := w.stored(1, 7); got != 4 {
		t.Errorf("the replica has %d after three increments of 1, want 4", got)
	}
}

func TestAViewChangeSendsTheWholeRecord(t *testing.T) {
	w := newChangeWorld(t, largePut())
	id := w.send(increment())
	w.deliverOne() // only node 1 applies the change
	w.dropMessages()
	w.commit(2, 2, 2, 1, 3)
	w.deliver()

	w.wantStatuses([]uint64{id}, wire.StatusOK)
	w.wantKinds(1, wire.KindChange, wire.KindReplicate)
	w.wantEqualReplicas()
}

func TestAReplicaLoadsTheBaseFromItsDevice(t *testing.T) {
	f := func(name string, finish func(w *world, id uint64, r Record), wantStatus wire.Status, wantKinds ...wire.Kind) {
		t.Run(name, func(t *testing.T) {
			w := newChangeWorld(t, largePut())
			w.nodes[1].store.slow = true
			write := w.send(increment())
			w.deliver()
			w.wantStatuses([]uint64{write}, noReply)

			id, r := w.startLoad(1)
			finish(w, id, r)
			w.collect(w.nodes[1])
			w.deliver()
			w.wantStatuses([]uint64{write}, wantStatus)
			w.wantKinds(1, wantKinds...)

			wantValue := 2
			if wantStatus == noReply {
				wantValue = 1
			}
			if got := w.stored(1, 7); got != wantValue {
				t.Errorf("the replica has %d, want %d", got, wantValue)
			}
			if held := w.nodes[1].core.MemoryBytes(); held != 0 {
				t.Errorf("the replica still holds %d bytes", held)
			}
		})
	}
	f("loaded", func(w *world, id uint64, r Record) { w.finishLoad(1, id, r) }, wire.StatusOK, wire.KindChange)
	f("unreadable", func(w *world, id uint64, r Record) {
		r.Meta.Unreadable, r.Body = true, nil
		w.finishLoad(1, id, r)
	}, wire.StatusOK, wire.KindChange, wire.KindReplicate)
	f("overloaded", func(w *world, id uint64, _ Record) {
		w.nodes[1].core.LoadRejected(w.now, id)
	}, wire.StatusOK, wire.KindChange, wire.KindReplicate)
	f("hanging", func(w *world, id uint64, r Record) {
		w.tick(lostResponseDelay)
		w.deliver()
		w.finishLoad(1, id, r)
	}, wire.StatusInDoubt, wire.KindChange, wire.KindChange, wire.KindReplicate)
	f("frozen meanwhile", func(w *world, id uint64, r Record) {
		w.nodes[1].core.Freeze()
		w.finishLoad(1, id, r)
	}, noReply, wire.KindChange)
	f("next view meanwhile", func(w *world, id uint64, r Record) {
		w.commitOn(newView(2, 1, 3), 1, 3, nil)
		w.finishLoad(1, id, r)
	}, noReply, wire.KindChange)
}

// renewalsDue makes every record due for a renewal.
type renewalsDue struct{ Evictions }

func (renewalsDue) IsRenewalDue(ClockReading, *record.Meta) bool { return true }
func (renewalsDue) MinUnevictedStamp(uint32) hlc.Stamp           { return 0 }

func TestARenewalIsSentAsAChange(t *testing.T) {
	w := newChangeWorld(t, largePut())
	w.nodes[2].core.cfg.Evictions = renewalsDue{}
	q := Request{Kind: wire.KindTouch}
	q.SetRenewal()
	id := w.send(q)
	w.deliver()

	w.wantStatuses([]uint64{id}, wire.StatusOK)
	w.wantKinds(1, wire.KindChange)
	w.wantEqualReplicas()
}
