package xdrlink

import (
	"testing"
	"time"

	"headroom/node/cluster"
	"headroom/node/hlc"
	"headroom/node/internal/protocol/txn"
	"headroom/node/record"
	"headroom/node/storage"
	"headroom/node/wire"
)

// quick is another cluster of one node, which responds before the next frame is sent. Each frame
// takes a millisecond. It also stands for the local node, which serves all partitions.
type quick struct {
	now   cluster.Instant
	store *storage.Engine
	x     *Shipper
}

func (q *quick) RouteVersion(int) uint64                 { return 1 }
func (q *quick) RouteChanges() uint64                    { return 1 }
func (q *quick) BeginRead(*record.Digest) (uint64, bool) { return 1, true }
func (q *quick) IsReplicated(*record.Digest) bool        { return true }
func (q *quick) UnsyncedPartitions() int                 { return 0 }

func (q *quick) Connect(map[cluster.NodeID]string) {}
func (q *quick) Wake()                             {}
func (q *quick) CPUWaitTime() time.Duration        { return 0 }

func (q *quick) Send(_ cluster.NodeID, h wire.Header, m Message) bool {
	x, ok := m.(renumberedMessage)
	if !ok {
		return true // a greeting
	}
	q.now = q.now.Add(time.Millisecond)
	switch m := x.m.(type) {
	case *wire.ShipRequest:
		q.x.receiveResponse(wire.Header{Kind: wire.KindShipped, ID: h.ID}, make([]byte, len(m.Records)))
	case *wire.BucketHashes:
		q.x.receiveResponse(wire.Header{Kind: wire.KindDiffer, ID: h.ID}, make([]byte, 8))
	}
	return true
}

// linked returns a link to a quick cluster.
func linked(t *testing.T) (*quick, *Link) {
	store, err := storage.Open(storage.Config{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { store.Close() })
	q := &quick{now: 1, store: store}
	l := New(Config{Name: "other", Host: q}, Node{
		Mono: func() cluster.Instant { return q.now },
		Now: func() txn.ClockReading {
			return txn.ClockReading{Mono: q.now, WallMS: 1e12, LeaseExpiry: cluster.Never}
		},
	})
	q.x = l.AddNamespace(Namespace{Name: "default", Store: store, Routes: q, KeepDeletes: 24 * time.Hour})
	q.x.destination.ClusterNumber = 2
	q.x.core.UpdateRoutes(q.now, q.RouteVersion)
	q.x.core.SetRemoteMasters(q.now, cluster.ViewKey{Counter: 1}, func(int) cluster.NodeID { return 9 })
	l.remote.ConnOpened(9)
	l.remote.ReceiveMap(9, &wire.Map{Namespaces: []wire.MapNamespace{{Name: "default"}}})
	q.x.core.NodeConnected(9)
	return q, l
}

// A damaged record cannot go, and must not hold up those behind it.
func TestALinkPassesDamagedRecords(t *testing.T) {
	q, l := linked(t)
	for i := range 2 {
		d, v := record.Digest{3: byte(i)}, record.Version{Stamp: hlc.Stamp(i + 5), Node: 1}
		if i == 0 {
			v = v.Damaged()
		}
		if err := q.store.Put(&d, record.Meta{Generation: 1, Version: v}, nil); err != nil {
			t.Fatal(err)
		}
		q.x.core.NoteWrite(q.now, &d, false)
	}
	for range 50 {
		l.Tick(q.now)
		q.now = q.now.Add(retryInterval)
	}
	if s := q.x.core.State(q.now); s.Queued+s.InFlight+s.PartitionsBehind > 0 || s.Acknowledged != 1 {
		t.Errorf("%+v, want one record confirmed and nothing left", s)
	}
}

// A link that has much to ship must look at the time now and then: it greets the other
// cluster, and gives way to requests.
func TestATurnOfALinkEnds(t *testing.T) {
	q, l := linked(t)
	const frames = 200
	for i := range frames * wire.MaxShipRecords {
		d := record.Digest{byte(i), byte(i >> 8), byte(i >> 16)}
		m := record.Meta{Generation: 1, Version: record.Version{Stamp: hlc.Stamp(i + 1), Node: 1}}
		if err := q.store.Put(&d, m, nil); err != nil {
			t.Fatal(err)
		}
		q.x.core.NoteWrite(q.now, &d, false)
	}
	for range frames {
		began := q.now
		if l.Tick(began); q.now.Sub(began) > 2*pollInterval {
			t.Fatalf("a turn took %v, want at most %v", q.now.Sub(began), 2*pollInterval)
		}
	}
	if s := q.x.core.State(q.now); s.Queued > 0 || s.PartitionsBehind > 0 || s.Acknowledged != frames*wire.MaxShipRecords {
		t.Errorf("%d records and %d partitions wait and %d records were confirmed, want none and all %d",
			s.Queued, s.PartitionsBehind, s.Acknowledged, frames*wire.MaxShipRecords)
	}
}
