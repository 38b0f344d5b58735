package member

import (
	"encoding/binary"
	"math/bits"
	"slices"
	"time"

	"headroom/node/internal/member/framing"
	"headroom/node/internal/protocol/txn"
	"headroom/node/record"
	"headroom/node/storage"
	"headroom/node/timer"
	"headroom/node/wire"
)

const (
	// targetScanPageBytes is the target size of a scan reply. The last records may exceed it, up to the frame
	// size limit.
	targetScanPageBytes = 512 << 10
	// scanHeaderReserve is the space reserved for the fields that precede the records in a reply.
	scanHeaderReserve = 256
	// maxScanPageTime limits the time spent on one page. Reads that have started may overrun it.
	maxScanPageTime = 250 * time.Millisecond
	// scanRecordsPerLock is the number of records visited per acquisition of the engine's lock.
	scanRecordsPerLock = 64
	// scanFlags are the request flags that select optional fields of each record.
	scanFlags = wire.FlagStamps | wire.FlagUnreadable
)

// scanner reads one page of a partition's records. It implements Fetch for records on a device. Its
// buffers are reused for the next page.
type scanner struct {
	n             *Node
	namespace     *Namespace
	conn          framing.Conn
	requestID     uint64
	stageTimes    *txn.StageTimes // nil unless the scan is sampled
	flags         uint8           // the request's scanFlags
	request       wire.Scan
	routeVersion  uint64
	barrierTerm   uint64 // quorum.Barrier.Term before the read, in a strong-consistency namespace
	reply         wire.ScanReply
	items         []wire.ScanItem
	bodies        []byte
	unsettled     []record.Digest // the visited records that may have a write in flight
	reservedBytes int             // bytes reserved until the page is sent
	pageBytes     int             // upper bound of the page's size in bytes
	pageFull      bool            // the next record does not fit on the page
	lastCursor    scanCursor      // records after this position are not visited
}

// receiveScan serves one page of a partition's records.
func (n *Node) receiveScan(c framing.Conn, s *Session, h wire.Header, payload []byte) {
	p := &s.scan
	if err := p.request.Parse(payload); err != nil {
		c.Close(err)
		return
	}
	p.n = n
	p.conn = c
	p.requestID = h.ID
	p.stageTimes = n.stageTimesIfRequested(c, h)
	p.flags = h.Flags & scanFlags
	if int(p.request.Namespace) >= len(n.namespaces) {
		p.sendPage(wire.ScanReply{Status: wire.StatusNamespace, Next: p.request.Cursor})
		return
	}
	p.namespace = n.namespaces[p.request.Namespace]
	if p.namespace.readsFromDevice {
		own := &scanner{n: n, namespace: p.namespace, conn: c, requestID: h.ID, stageTimes: p.stageTimes,
			flags: p.flags, request: p.request}
		own.reservePageBytes()
		if n.host.Fetch(p.namespace, own) {
			return
		}
		n.reserveResponseBytes(c, -own.reservedBytes)
		// The device's queue is full, so this goroutine reads the page itself. It takes no further
		// frames from the connection meanwhile.
	}
	p.Read()
	p.Done()
}

// reservePageBytes counts the expected size of the page as in flight.
func (p *scanner) reservePageBytes() {
	st := p.namespace.store.Partition(int(p.request.Partition))
	p.reservedBytes = int(min(st.Bytes, st.Bytes/max(st.Records, 1)*int64(max(p.request.Max, 1)), wire.MaxPayload))
	p.n.reserveResponseBytes(p.conn, p.reservedBytes)
}

func (p *scanner) Partition() int { return int(p.request.Partition) }

func (p *scanner) IsBulk() bool { return false }

// Read implements Fetch. It fills p.reply, and copies the bodies because the engine's buffers are valid only under the
// engine's lock.
func (p *scanner) Read() {
	began := p.n.host.Now()
	if p.stageTimes != nil {
		p.stageTimes.Started = began
	}
	p.reply = wire.ScanReply{Next: p.request.Cursor}
	p.items, p.bodies = p.items[:0], p.bodies[:0]
	p.unsettled = p.unsettled[:0]
	p.pageBytes = 0
	p.pageFull = false
	p.lastCursor = endCursor
	if p.namespace.votes != nil {
		p.barrierTerm = p.namespace.votes.Barrier.Term()
	}
	p.routeVersion = p.namespace.Routes.RouteVersion(p.Partition())
	if p.routeVersion&1 == 0 {
		p.reply.Status = wire.StatusNotMaster
		return
	}
	limit := min(max(int(p.request.Max), 1), wire.MaxScan)
	cursor := decodeScanCursor(p.request.Cursor)
	for !p.reply.Done && !p.pageFull && len(p.items) < limit &&
		len(p.bodies) < targetScanPageBytes && p.n.host.Now().Sub(began) < maxScanPageTime {
		timer.Yield()
		cursor, p.reply.Done = p.scanNextBatch(cursor, min(scanRecordsPerLock, limit-len(p.items)))
	}
	p.reply.Next, p.reply.Items = cursor.encode(), p.items
}

// scanNextBatch visits up to limit records, and ends the page at the first record that does not fit.
func (p *scanner) scanNextBatch(from scanCursor, limit int) (next scanCursor, done bool) {
	had := len(p.items)
	next, done, full := p.appendRecords(from, limit)
	if full == endCursor {
		return next, done
	}
	p.pageFull = true
	fitting := slices.DeleteFunc(p.items[had:], func(it wire.ScanItem) bool { return scanCursorOf(&it.Digest) >= full })
	p.items = append(p.items[:had], fitting...)
	if len(p.items) > 0 {
		return full, false
	}
	p.pageBytes, p.lastCursor = 0, full // the record that did not fit gets a page of its own
	if _, _, omitted := p.appendRecords(full, 1); omitted != endCursor {
		p.reply.Status = wire.StatusTooBig // no cursor separates these records, and a scan must not leave one out
	}
	return full + 1, false
}

// scanCursor is a position in the scan of a partition: a storage.Cursor, followed by the first tieBits bits of the
// digest. Records can have the same storage.Cursor, and two large ones do not fit on one page.
type scanCursor uint64

const tieBits = 31

func scanCursorOf(d *record.Digest) scanCursor {
	return scanCursor(storage.ScanPosition(d))<<tieBits | scanCursor(binary.BigEndian.Uint32(d[:])>>(32-tieBits))
}

// encode returns the cursor for the wire. Its low bits are the storage.Cursor, so a client can start at a Digest.Place.
func (c scanCursor) encode() uint64 { return bits.RotateLeft64(uint64(c), -tieBits) }

func decodeScanCursor(c uint64) scanCursor { return scanCursor(bits.RotateLeft64(c, tieBits)) }

// endCursor is a cursor after all records.
const endCursor = ^scanCursor(0)

// appendRecords appends to the page the records up to p.lastCursor that fit. full is the position of the
// first record that does not fit, or endCursor if all fit.
func (p *scanner) appendRecords(from scanCursor, limit int) (next scanCursor, done bool, full scanCursor) {
	sec := uint32(p.namespace.expiryTimeMS(p.n.Now().WallMS) / 1000)
	full = endCursor
	start := storage.Cursor(from >> tieBits)
	end, done := p.namespace.store.Scan(p.Partition(), start, limit, func(d *record.Digest, m *record.Meta, body []byte) {
		if at := scanCursorOf(d); at < from || at > p.lastCursor {
			return
		}
		if !p.namespace.Routes.IsReplicated(d) {
			p.unsettled = append(p.unsettled, *d)
		}
		if !m.Live(sec) || p.namespace.Truncation.Truncated(m.Version, body) {
			return
		}
		if !m.Unreadable && p.request.Set != "" && record.Body(body).Set() != p.request.Set {
			return
		}
		if m.Unreadable && p.flags&wire.FlagUnreadable == 0 {
			p.reply.Status = wire.StatusUnavailable // a scan must not leave the record out; another node may send it
			return
		}
		p.pageBytes += len(body) + wire.ScanItemSize
		if p.pageBytes > wire.MaxPayload-scanHeaderReserve {
			full = min(full, scanCursorOf(d))
			return
		}
		at := len(p.bodies)
		p.bodies = append(p.bodies, body...) // if this reallocates, earlier items keep the old array
		p.items = append(p.items, wire.ScanItem{Digest: *d, Generation: m.Generation, Expiry: m.Expiry, Stamp: uint64(m.Version.Written()),
			Unreadable: m.Unreadable, Body: p.bodies[at:len(p.bodies):len(p.bodies)]})
	})
	return scanCursor(end) << tieBits, done, full
}

// Done implements Fetch: it sends the page, at once if none of its records can be rolled back.
func (p *scanner) Done() {
	// Many records share a counter of the routing table, so only the core knows which have a write in flight.
	if len(p.unsettled) > 0 {
		p.namespace.withPartitionCore(p.Partition(), func(core *txn.Core) {
			p.unsettled = slices.DeleteFunc(p.unsettled, core.IsSettled)
		})
	}

	r := p.validReply()
	mustWait := len(p.unsettled) > 0 || p.namespace.votes != nil
	if r.Status == wire.StatusOK && mustWait {
		p.holdPage()
		return
	}
	p.sendPage(r)
}

// validReply returns the page, or StatusNotMaster unless this node has served the partition since the read began.
func (p *scanner) validReply() wire.ScanReply {
	if now := p.n.Now(); now.Mono >= now.LeaseExpiry || p.namespace.Routes.RouteVersion(p.Partition()) != p.routeVersion {
		return wire.ScanReply{Status: wire.StatusNotMaster, Next: p.request.Cursor}
	}
	if p.reply.Status != wire.StatusOK {
		return wire.ScanReply{Status: p.reply.Status, Next: p.request.Cursor}
	}
	return p.reply
}

// sendPage sends the scan reply and releases its reservation.
func (p *scanner) sendPage(r wire.ScanReply) {
	if p.stageTimes != nil {
		p.stageTimes.ExecutionStarted, p.stageTimes.StorageDone = p.stageTimes.Started, p.n.host.Now()
	}
	p.reply = r
	p.reply.Stamped = p.flags&wire.FlagStamps != 0
	p.reply.HasUnreadableFlags = p.flags&wire.FlagUnreadable != 0
	answer := wire.Header{Kind: wire.KindScanReply, ID: p.requestID, Flags: p.flags}
	p.conn.Reply(p.n.prependStages(answer, p.stageTimes, &p.reply))
	p.n.reserveResponseBytes(p.conn, -p.reservedBytes)
}
