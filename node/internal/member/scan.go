package member

import (
	"slices"
	"time"

	"headroom/node/internal/member/framing"
	"headroom/node/internal/protocol/txn"
	"headroom/node/record"
	"headroom/node/storage"
	"headroom/node/wire"
)

const (
	// scanBytes is the target size of a scan reply. The last records may exceed it, up to the frame
	// size limit.
	scanBytes = 512 << 10
	// scanSlack is the space reserved for the fields that precede the records in a reply.
	scanSlack = 256
	// scanTime limits the time spent on one page, whose records are read sequentially. Reads that
	// have started may overrun it.
	scanTime = 250 * time.Millisecond
	// scanBatch is the number of records visited per acquisition of the engine's lock.
	scanBatch = 64
	// scanFlags are the request flags that select optional fields of each record.
	scanFlags = wire.FlagStamps | wire.FlagUnreadable
)

// scanner reads one page of a partition's records. It implements Fetch for records on a device. Its
// buffers are reused for the next page.
type scanner struct {
	n        *Node
	space    *Space
	conn     framing.Conn
	id       uint64
	marks    *txn.Marks // nil unless the scan is sampled
	flags    uint8      // the request's scanFlags
	q        wire.Scan
	route    uint64
	term     uint64 // quorum.Barrier.Term before the read, in a strong namespace
	r        wire.ScanReply
	items    []wire.ScanItem
	bodies   []byte
	visited  []record.Digest // the records that the last step visited
	reserved int             // bytes reserved until the page is sent
	used     int             // upper bound of the page's size in bytes
	full     bool            // the next record does not fit on the page
	last     storage.Cursor  // records after this position are not visited
}

// receiveScan serves one page of a partition's records.
func (n *Node) receiveScan(c framing.Conn, s *Session, h wire.Header, payload []byte) {
	p := &s.scan
	if err := p.q.Parse(payload); err != nil {
		c.Close(err)
		return
	}
	p.n = n
	p.conn = c
	p.id = h.ID
	p.marks = n.requestedMarks(c, h)
	p.flags = h.Flags & scanFlags
	if int(p.q.Namespace) >= len(n.spaces) {
		p.answer(wire.ScanReply{Status: wire.StatusNamespace, Next: p.q.Cursor})
		return
	}
	p.space = n.spaces[p.q.Namespace]
	if p.space.waits {
		own := &scanner{n: n, space: p.space, conn: c, id: h.ID, marks: p.marks, flags: p.flags, q: p.q}
		own.reserve()
		if n.host.Fetch(p.space, own) {
			return
		}
		n.reserve(c, -own.reserved)
		// The device's queue is full, so this goroutine reads the page itself. It takes no further
		// frames from the connection meanwhile.
	}
	if p.space.votes != nil { // the page waits until the View is confirmed
		p = &scanner{n: n, space: p.space, conn: c, id: h.ID, marks: p.marks, flags: p.flags, q: p.q}
		p.reserve()
	}
	p.Read()
	p.Done()
}

// reserve counts the expected size of the page as in flight.
func (p *scanner) reserve() {
	st := p.space.store.Partition(int(p.q.Partition))
	p.reserved = int(min(st.Bytes, st.Bytes/max(st.Records, 1)*int64(max(p.q.Max, 1)), wire.MaxPayload))
	p.n.reserve(p.conn, p.reserved)
}

func (p *scanner) Partition() int { return int(p.q.Partition) }

func (p *scanner) Bulk() bool { return false }

// Read implements Fetch. It fills p.r, and copies the bodies because the engine's are valid only
// under its lock.
func (p *scanner) Read() (waited int) {
	began := p.n.host.Now()
	if p.marks != nil {
		p.marks.Started = began
	}
	p.r = wire.ScanReply{Next: p.q.Cursor}
	p.items, p.bodies = p.items[:0], p.bodies[:0]
	p.used = 0
	p.full = false
	p.last = noPlace
	if p.space.votes != nil {
		p.term = p.space.votes.Barrier.Term()
	}
	p.route = p.space.Routes.Route(p.Partition())
	if p.route&1 == 0 {
		p.r.Status = wire.StatusNotMaster
		return 0
	}
	limit := min(max(int(p.q.Max), 1), wire.MaxScan)
	cursor := storage.Cursor(p.q.Cursor)
	for !p.r.Done && !p.full && len(p.items) < limit && len(p.bodies) < scanBytes && p.n.host.Now().Sub(began) < scanTime {
		from, had := cursor, len(p.items)
		next, done := p.step(cursor, min(scanBatch, limit-had))
		if slices.ContainsFunc(p.visited, func(d record.Digest) bool { return !p.space.Routes.Settled(&d) }) {
			// A write to one of the records is in flight and may still fail, so the page ends
			// before this step's records.
			cursor, p.items = from, p.items[:had]
			if had == 0 {
				p.r.Status = wire.StatusBusy
			}
			break
		}
		cursor, p.r.Done = next, done
	}
	p.r.Next, p.r.Items = uint64(cursor), p.items
	return 1
}

// step visits up to most records, and ends the page at the first record that does not fit.
func (p *scanner) step(from storage.Cursor, most int) (next storage.Cursor, done bool) {
	p.visited = p.visited[:0]
	had := len(p.items)
	next, done, full := p.visit(from, most)
	if full == noPlace {
		return next, done
	}
	p.full = true
	fitting := slices.DeleteFunc(p.items[had:], func(it wire.ScanItem) bool { return storage.Place(&it.Digest) >= full })
	p.items = append(p.items[:had], fitting...)
	if len(p.items) > 0 {
		return full, false
	}
	p.used, p.last = 0, full // the record that did not fit gets a page of its own
	p.visit(full, 1)
	return full + 1, false
}

// noPlace is a cursor after all records.
const noPlace = ^storage.Cursor(0)

// visit adds the records up to p.last that fit on the page. full is the position of the first
// record that does not fit, or noPlace.
func (p *scanner) visit(from storage.Cursor, most int) (next storage.Cursor, done bool, full storage.Cursor) {
	sec := uint32(p.space.expiryTimeMS(p.n.Now().WallMS) / 1000)
	full = noPlace
	next, done = p.space.store.Scan(int(p.q.Partition), from, most, func(d *record.Digest, m *record.Meta, body []byte) {
		if storage.Place(d) > p.last {
			return
		}
		p.visited = append(p.visited, *d)
		if !m.Live(sec) || p.space.Truncation.Truncated(m.Version, body) {
			return
		}
		if !m.Unreadable && p.q.Set != "" && record.Body(body).Set() != p.q.Set {
			return
		}
		if m.Unreadable && p.flags&wire.FlagUnreadable == 0 {
			p.r.Status = wire.StatusUnavailable // a scan must not leave the record out; another node may send it
			return
		}
		p.used += len(body) + wire.ScanItemSize
		if p.used > wire.MaxPayload-scanSlack {
			full = min(full, storage.Place(d))
			return
		}
		at := len(p.bodies)
		p.bodies = append(p.bodies, body...) // if this reallocates, earlier items keep the old array
		p.items = append(p.items, wire.ScanItem{Digest: *d, Generation: m.Generation, Expiry: m.Expiry, Stamp: uint64(m.Version.Written()),
			Unreadable: m.Unreadable, Body: p.bodies[at:len(p.bodies):len(p.bodies)]})
	})
	return next, done, full
}

// Done implements Fetch: it sends the page, or StatusNotMaster if this node
// did not serve the partition during the whole read.
func (p *scanner) Done() {
	r := p.r
	if r.Status != wire.StatusOK {
		r = wire.ScanReply{Status: r.Status, Next: p.q.Cursor}
	}
	if now := p.n.Now(); now.Mono >= now.Lease || p.space.Routes.Route(p.Partition()) != p.route {
		r = wire.ScanReply{Status: wire.StatusNotMaster, Next: p.q.Cursor}
	}
	if p.space.votes != nil && r.Status == wire.StatusOK {
		p.answerConfirmed(r)
		return
	}
	p.answer(r)
}

func (p *scanner) answer(r wire.ScanReply) {
	if p.marks != nil {
		p.marks.Executed, p.marks.Stored = p.marks.Started, p.n.host.Now()
	}
	p.r = r
	p.r.Stamped = p.flags&wire.FlagStamps != 0
	p.r.Judged = p.flags&wire.FlagUnreadable != 0
	answer := wire.Header{Kind: wire.KindScanReply, ID: p.id, Flags: p.flags}
	p.conn.Reply(p.n.stage(answer, p.marks, &p.r))
	p.n.reserve(p.conn, -p.reserved)
}
