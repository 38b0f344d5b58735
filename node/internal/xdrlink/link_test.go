package xdrlink

import (
	"errors"
	"math/rand/v2"
	"testing"
	"time"

	"headroom/node/cluster"
	"headroom/node/hlc"
	"headroom/node/internal/protocol/txn"
	"headroom/node/internal/protocol/xdr"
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
		q.x.core.HandleWrite(q.now, &d, false)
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
		q.x.core.HandleWrite(q.now, &d, false)
	}
	for range frames {
		began := q.now
		l.Tick(began)
		if q.now.Sub(began) > 2*pollInterval {
			t.Fatalf("a turn took %v, want at most %v", q.now.Sub(began), 2*pollInterval)
		}
	}
	if s := q.x.core.State(q.now); s.Queued > 0 || s.PartitionsBehind > 0 || s.Acknowledged != frames*wire.MaxShipRecords {
		t.Errorf("%d records and %d partitions wait and %d records were confirmed, want none and all %d",
			s.Queued, s.PartitionsBehind, s.Acknowledged, frames*wire.MaxShipRecords)
	}
}

// countingStore counts the index entries that scans visit.
type countingStore struct {
	*storage.Engine
	entries *int
}

func (s countingStore) ScanMeta(p int, from uint64, max int, fn func(*record.Digest, *record.Meta)) (uint64, bool) {
	return s.Engine.ScanMeta(p, from, max, func(d *record.Digest, m *record.Meta) {
		*s.entries++
		fn(d, m)
	})
}

// comparing is a quick cluster that compares its own records with the link's.
type comparing struct {
	*quick
	remote                        *storage.Engine
	entries, maxEntriesPerRequest int // the index entries that both sides read
	offered                       int
}

func (c *comparing) Send(to cluster.NodeID, h wire.Header, m Message) bool {
	switch h.Kind {
	case wire.KindSums:
		var q wire.BucketHashes
		if q.Parse(m.Append(nil)) != nil {
			return false
		}
		buckets := xdr.DifferingBuckets(countingStore{c.remote, &c.entries}, 0, &q)
		c.x.receiveResponse(wire.Header{Kind: wire.KindDiffer, ID: h.ID}, wire.AppendU64(nil, buckets))
	case wire.KindOffer:
		var statuses []byte
		for _, v := range m.(renumberedMessage).m.(*wire.VersionOffer).Versions {
			status := wire.StatusOK
			if _, ok := c.remote.Meta(&v.Digest); ok {
				status = wire.StatusExists
			}
			statuses = append(statuses, byte(status))
		}
		c.offered += len(statuses)
		c.x.receiveResponse(wire.Header{Kind: wire.KindWanted, ID: h.ID}, statuses)
	default:
		return c.quick.Send(to, h, m)
	}
	c.maxEntriesPerRequest = max(c.maxEntriesPerRequest, c.entries)
	c.entries = 0
	c.now = c.now.Add(100 * time.Microsecond)
	return true
}

// compareOnePartition runs a link until it has shipped the local records that the remote cluster lacks.
func compareOnePartition(t *testing.T, shared, onlyLocal, onlyRemote int) *comparing {
	t.Helper()
	q, l := linked(t)
	other, _ := linked(t)
	c := &comparing{quick: q, remote: other.store}
	l.cfg.Host = c
	q.x.ns.Store = countingStore{q.store, &c.entries}
	welcome := wire.LinkWelcome{ClusterNumber: 2, Namespaces: []string{"default"}}
	if err := l.Receive(9, wire.LinkWelcomeHeader(0), welcome.Append(nil)); err != nil {
		t.Fatal(err)
	}

	random := rand.NewChaCha8([32]byte{})
	put := func(count int, stores ...*storage.Engine) {
		for range count {
			d := record.Digest{255} // the routine comparison does not reach this partition during the test
			random.Read(d[2:])
			for _, s := range stores {
				if err := s.Put(&d, record.Meta{Generation: 1, Version: record.Version{Stamp: 5, Node: 1}}, nil); err != nil {
					t.Fatal(err)
				}
			}
		}
	}
	put(shared, q.store, c.remote)
	put(onlyLocal, q.store)
	put(onlyRemote, c.remote)

	for i := 0; i < 1000 && q.x.core.Busy(); i++ {
		l.Tick(q.now)
		q.now = q.now.Add(retryInterval)
	}
	if s := q.x.core.State(q.now); s.PartitionsBehind > 0 || s.Overflowed > 0 || s.Acknowledged != uint64(onlyLocal) {
		t.Errorf("%+v, want %d records shipped without an overflow", s, onlyLocal)
	}
	return c
}

func TestALargePartitionIsComparedInBoundedSteps(t *testing.T) {
	records := 500_000
	if testing.Short() {
		records = 40_000
	}
	f := func(shared, onlyLocal, onlyRemote, maxOffered int) {
		t.Helper()
		c := compareOnePartition(t, shared, onlyLocal, onlyRemote)
		if c.maxEntriesPerRequest > 6*xdr.DefaultRecordsPerRange || c.offered > maxOffered {
			t.Errorf("%d entries read for one request; %d versions offered, want at most %d", c.maxEntriesPerRequest, c.offered, maxOffered)
		}
	}
	f(records, records/1000, 0, records/10)
	f(0, records, 0, records)
	f(10, 10, records, 20)
}

func TestALinkRejectsAClusterThatIsTooOld(t *testing.T) {
	_, l := linked(t)
	welcome := wire.LinkWelcome{ClusterNumber: 2, Namespaces: []string{"default"}}
	if err := l.Receive(9, wire.Header{Kind: wire.KindLinkWelcome}, welcome.Append(nil)); !errors.Is(err, wire.ErrTooOld) {
		t.Errorf("a welcome without flags gives %v, want %v", err, wire.ErrTooOld)
	}
}
