package member

import (
	"testing"
	"time"

	"headroom/node/cluster"
	"headroom/node/hlc"
	"headroom/node/record"
	"headroom/node/wire"
)

// quick is another cluster of one node, which answers before the next frame goes. Each
// takes a millisecond.
type quick struct {
	*table
	x *shipping
}

func (q *quick) Connect(map[cluster.NodeID]string) {}
func (q *quick) Wake()                             {}
func (q *quick) Waited() time.Duration             { return 0 }

func (q *quick) Send(_ cluster.NodeID, h wire.Header, m Message) bool {
	x, ok := m.(numbered)
	if !ok {
		return true // a greeting
	}
	q.now = q.now.Add(time.Millisecond)
	switch m := x.m.(type) {
	case *wire.Ship:
		q.x.answered(wire.Header{Kind: wire.KindShipped, ID: h.ID}, make([]byte, len(m.Records)))
	case *wire.Sums:
		q.x.answered(wire.Header{Kind: wire.KindDiffer, ID: h.ID}, make([]byte, 8))
	}
	return true
}

// linked is a node with a link to a quick cluster.
func linked(t *testing.T) (*quick, *Link) {
	q := &quick{table: sit(t, 1, nil)[0]}
	l := q.node.OpenLink(LinkConfig{Name: "far", Host: q})
	commitAll([]*table{q.table}, 1, 1)
	q.x = l.spaces[0]
	q.x.number = 2
	q.x.core.Routes(q.now, func(pid int) uint64 { return q.space.routes[pid].Load() })
	q.x.core.Masters(q.now, cluster.ViewKey{Counter: 1}, func(int) cluster.NodeID { return 9 })
	l.peers[9] = &linkPeer{names: []string{q.space.Name()}}
	q.x.core.Up(9)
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
		if err := q.space.store.Put(&d, record.Meta{Generation: 1, Version: v}, nil); err != nil {
			t.Fatal(err)
		}
		q.x.core.Noted(q.now, &d, false)
	}
	for range 50 {
		l.Turn(q.now)
		q.now = q.now.Add(linkBeat)
	}
	if s := q.x.core.State(q.now); s.Waiting+s.UnderWay+s.Behind > 0 || s.Confirmed != 1 {
		t.Errorf("%+v, want one record confirmed and nothing left", s)
	}
}

// A link that has much to ship must look at the time now and then: it greets the other
// cluster, and gives way to requests.
func TestATurnOfALinkEnds(t *testing.T) {
	q, l := linked(t)
	const frames = 200
	for i := range frames * wire.MaxShip {
		d := record.Digest{byte(i), byte(i >> 8), byte(i >> 16)}
		if err := q.space.store.Put(&d, record.Meta{Generation: 1, Version: record.Version{Stamp: hlc.Stamp(i + 1), Node: 1}}, nil); err != nil {
			t.Fatal(err)
		}
		q.x.core.Noted(q.now, &d, false)
	}
	for range frames {
		began := q.now
		if l.Turn(began); q.now.Sub(began) > 2*lookEvery {
			t.Fatalf("a turn took %v, want at most %v", q.now.Sub(began), 2*lookEvery)
		}
	}
	if s := q.x.core.State(q.now); s.Waiting > 0 || s.Behind > 0 || s.Confirmed != frames*wire.MaxShip {
		t.Errorf("%d records and %d partitions wait and %d records were confirmed, want none and all %d", s.Waiting, s.Behind, s.Confirmed, frames*wire.MaxShip)
	}
}

// At full load a node waits for a processor in turn with the others.
func TestALinkSeesAShortageThatComesAndGoes(t *testing.T) {
	short := func(percent ...int) (looks int) {
		var s shortage
		var waited time.Duration
		for i := range 40 {
			waited += waitLook * time.Duration(percent[i%len(percent)]) / 100
			s.look(cluster.Instant(i+1)*cluster.Instant(waitLook), func() time.Duration { return waited })
			if s.is {
				looks++
			}
		}
		return looks
	}
	if n := short(4, 37); n < 35 {
		t.Errorf("%d looks of 40 tell of a shortage that averages 20 %%, want all but the first", n)
	}
	if n := short(6, 6, 6, 15); n > 0 {
		t.Errorf("%d looks of 40 tell of a shortage that averages 8 %%, want none", n)
	}
}
