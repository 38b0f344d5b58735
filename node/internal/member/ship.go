package member

import (
	"sync"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/planted"
	"headroom/node/internal/protocol/xdr"
	"headroom/node/partition"
	"headroom/node/record"
	"headroom/node/retention"
	"headroom/node/storage"
	"headroom/node/wire"
)

// pumped is the result of pump.
type pumped struct {
	sent   bool          // something was sent, and the window has space for more
	more   bool          // more is waiting to be sent
	gather time.Duration // how long to let changes accumulate before the next call
}

// pump sends the core's pending changes and then its comparisons, each for at most lookEvery.
// Without that limit it would never return while responses arrive as fast as frames are sent. short
// means that the node is short of CPU time.
func (x *shipping) pump(now cluster.Instant, short bool) (p pumped) {
	clock := x.l.n.host.Now
	x.mu.Lock()
	p.gather = x.core.Pace(now, short)
	x.mu.Unlock()
	full := false
	for end := clock().Add(lookEvery); clock() < end && x.l.budget.allows(now, x.l.cfg.Rate); {
		x.mu.Lock()
		b, ok := x.core.Next(now)
		full = x.core.Full()
		x.mu.Unlock()
		if !ok {
			break
		}
		x.ship(now, &b)
		p.sent = true
	}
	for end := clock().Add(lookEvery); clock() < end; {
		x.mu.Lock()
		c := x.core.NextComparison(now)
		x.mu.Unlock()
		if c == nil {
			break
		}
		x.compare(now, c)
		p.sent = true
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	p.more = x.core.Busy()
	if full {
		p.sent, p.gather = false, 0 // the window is full, so continue at the next response
	}
	return p
}

// target returns the remote cluster's number.
func (x *shipping) target() uint8 {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.number
}

// ship reads the records of a batch and sends as many as fit in a frame.
func (x *shipping) ship(now cluster.Instant, b *xdr.Batch) {
	number := x.target()
	m := wire.Ship{Records: x.records[:0]}
	sent, size := b.Items[:0], 0
	x.bodies = x.bodies[:0]
	var ahead []shipment
	for i := range b.Items {
		if len(ahead) == 0 {
			ahead = x.readAhead(b.Items[i:], number, size/max(len(sent), 1), xdr.FrameBytes-size)
		}
		s := ahead[0]
		ahead = ahead[1:]
		if s.outcome != readable {
			x.settle(now, b.Items[i:i+1], s.outcome)
			continue
		}
		if size > 0 && size+len(s.Body)+wire.ShipmentSize > xdr.FrameBytes { // the record starts the next frame
			x.mu.Lock()
			x.core.Back(b.Items[i:])
			x.mu.Unlock()
			break
		}
		size += len(s.Body) + wire.ShipmentSize
		m.Records = append(m.Records, s.Shipment)
		sent = append(sent, b.Items[i])
	}
	if t := x.space.n.Now(); t.Mono >= t.Lease { // another node may have taken over before they were read
		x.settle(now, sent, xdr.Blocked)
		return
	}
	if len(sent) == 0 {
		return
	}
	x.l.budget.left -= float64(size)
	x.mu.Lock()
	id := x.core.Sent(now, b.To, sent, size)
	x.mu.Unlock()
	x.ask(now, b.To, wire.KindShip, id, &m)
	clear(m.Records) // release the bodies that were read from devices
	clear(x.ahead)
	x.records = m.Records
}

// settle reports to the core the outcome for records that are not sent.
func (x *shipping) settle(now cluster.Instant, items []xdr.Item, o xdr.Outcome) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for i := range items {
		x.core.Settle(now, &items[i], o)
	}
}

// shipment is the result of reading a record for shipping.
type shipment struct {
	wire.Shipment
	outcome xdr.Outcome
}

// shipReads is the number of records that a link reads from devices concurrently. At 0.1 ms per
// read, sequential reads would limit it to 10,000 records a second.
const shipReads = 8

// readAhead reads the first of items, or the first several if they may be on a device. usual is the
// average size of the frame's records so far, and room is the space left in the frame.
func (x *shipping) readAhead(items []xdr.Item, number uint8, usual, room int) []shipment {
	list := x.ahead[:1]
	if x.space.waits && usual > 0 {
		list = x.ahead[:min(max(room/usual, 1), shipReads, len(items))]
	}
	var wg sync.WaitGroup
	for j := range list[1:] {
		wg.Go(func() { list[j+1] = x.read(&items[j+1], number, nil) })
	}
	list[0] = x.read(&items[0], number, x.bodies[len(x.bodies):])
	x.bodies = x.bodies[:min(len(x.bodies)+len(list[0].Body), cap(x.bodies))] // a larger body has its own array
	wg.Wait()
	return list
}

// numbered is a message whose first byte, the namespace, is replaced.
type numbered struct {
	m      Message
	number uint8
}

// Append implements Message.
func (x numbered) Append(b []byte) []byte {
	at := len(b)
	b = x.m.Append(b)
	b[at] = x.number
	return b
}

// ask sends a request of the core, with the receiver's number for the namespace.
func (x *shipping) ask(now cluster.Instant, to cluster.NodeID, k wire.Kind, id uint64, m Message) {
	number, ok := x.l.numberAt(to, x.space.cfg.Name)
	if !ok || !x.l.cfg.Host.Send(to, wire.Header{Kind: k, ID: id<<8 | uint64(x.index)}, numbered{m, number}) {
		x.mu.Lock()
		x.core.Unsent(now, id)
		x.mu.Unlock()
	}
}

// readable is the outcome of read for a record that can be sent.
const readable = xdr.Outcome(255)

// read reads a record for the remote cluster, and appends its body to dst. It does so only while
// this node is the record's master and no write of it is in flight, because that write could still
// be lost. The caller checks the lease afterwards.
func (x *shipping) read(it *xdr.Item, number uint8, dst []byte) (s shipment) {
	d := &it.Digest
	r, serves := x.space.begin(d)
	if !serves {
		s.outcome = xdr.Blocked
		return s
	}
	r.meta, r.body, r.found = x.space.store.Get(d, dst)
	switch {
	case !x.space.settled(d) && !planted.Is(planted.LinkShipsUnsettled):
		x.mu.Lock()
		t, ok := x.core.Taken(d, r.route)
		x.mu.Unlock()
		s.outcome = xdr.Moving
		if ok {
			s.Shipment, s.outcome = t, readable
		}
	case x.space.routes[d.Partition()].Load() != r.route || r.meta.Failed():
		s.outcome = xdr.Blocked
	case !r.found || r.meta.Unreadable || !it.Asked && r.meta.Version.Origin() == number:
		s.outcome = xdr.Done
	default:
		s.Shipment, s.outcome = x.shipment(d, r.meta, r.body), readable
	}
	return s
}

// compare sends the next request of a comparison.
func (x *shipping) compare(now cluster.Instant, c *xdr.Comparison) {
	wallMS := x.space.n.Now().WallMS
	if c.Buckets == 0 {
		q := wire.Sums{
			Partition: uint16(c.Partition),
			Second:    uint32(wallMS / 1000),
			OldestMS:  wallMS - x.space.keepsDeletes().Milliseconds(),
		}
		q.Sums = x.space.sums(&q)
		x.mu.Lock()
		id := x.core.Asked(now, c, nil)
		if x.space.store.Partition(c.Partition).Empty() { // there is nothing to ship
			x.core.Differ(id, 0)
			x.mu.Unlock()
			return
		}
		x.mu.Unlock()
		x.ask(now, c.To, wire.KindSums, id, &q)
		return
	}
	o := wire.Offer{}
	digests := x.page(c, &o)
	x.mu.Lock()
	id := x.core.Asked(now, c, digests)
	x.mu.Unlock()
	x.ask(now, c.To, wire.KindOffer, id, &o)
}

// page fills an offer with the next versions of a comparison. It also offers tombstones that are
// too old to count in the bucket hashes, because they still block older versions from the remote
// cluster.
func (x *shipping) page(c *xdr.Comparison, o *wire.Offer) (digests []record.Digest) {
	const room = wire.MaxOffer / 2 // Each may visit more entries than requested
	number := x.l.n.cfg.Number
	for !c.Last && len(digests) < room {
		c.From, c.Last = x.space.store.Each(c.Partition, c.From, reapVisit, func(d *record.Digest, m *record.Meta) {
			if c.Buckets>>bucketOf(d)&1 == 1 && shippable(m) && len(digests) < wire.MaxOffer {
				digests = append(digests, *d)
				o.Versions = append(o.Versions, record.DigestVersion{Digest: *d, Version: m.Version.Global(number)})
			}
		})
	}
	return digests
}

// bucketOf returns a record's hash bucket. The records of a bucket are adjacent in the index.
func bucketOf(d *record.Digest) int { return int(d[4] >> 2) }

// shippable reports whether a version can be sent to another cluster.
func shippable(m *record.Meta) bool {
	return !m.Unreadable && !(m.Tombstone && planted.Is(planted.LinkDeletesNotCompared))
}

// compared reports whether two equal clusters must both have the version. An expired record
// counts as a tombstone: it is compared until one of the clusters may have dropped it.
func compared(m *record.Meta, sec uint32, oldestMS int64) bool {
	return shippable(m) && (m.Live(sec) || m.Version.Stamp.Millis() >= oldestMS)
}

// sums returns the bucket hashes of a partition's records. They do not depend on the Views in which
// the records were written.
func (s *Space) sums(q *wire.Sums) (sums [wire.LinkBuckets]uint64) {
	var from storage.Cursor
	for done := false; !done; {
		from, done = s.store.Each(int(q.Partition), from, reapVisit, func(d *record.Digest, m *record.Meta) {
			if compared(m, q.Second, q.OldestMS) {
				sums[bucketOf(d)] ^= storage.Fingerprint(d, m.Version.Global(s.n.cfg.Number))
			}
		})
	}
	return sums
}

// keepsDeletes returns the maximum age of the deletes that are compared.
func (s *Space) keepsDeletes() time.Duration { return max(s.cfg.KeepDeletes, partition.MaxAbsence) }

// Horizon returns how long tombstones are kept. That is an hour longer than deletes are compared,
// to allow for clock skew.
func (s *Space) Horizon() time.Duration { return s.keepsDeletes() + retention.ClockMargin }
