package member

import (
	"encoding/binary"
	"math/bits"
	"slices"
	"time"

	"headroom/node/internal/member/framing"
	"headroom/node/internal/member/routing"
	"headroom/node/internal/protocol/txn"
	"headroom/node/record"
	"headroom/node/storage"
	"headroom/node/timer"
	"headroom/node/wire"
)

const (
	// targetScanPageBytes is the target size of a scan reply. The last records may exceed it, up to
	// wire.MaxSharedPayload. A larger record has a page of its own.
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
	handler       *requestHandler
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
func (rh *requestHandler) receiveScan(c framing.Conn, s *Session, h wire.Header, payload []byte) {
	page := &s.scan
	if err := page.request.Parse(payload); err != nil {
		c.Close(err)
		return
	}

	page.handler = rh
	page.conn = c
	page.requestID = h.ID
	page.stageTimes = rh.responder.stageTimesIfRequested(c, h)
	page.flags = h.Flags & scanFlags
	if int(page.request.Namespace) >= len(rh.namespaces) {
		page.sendPage(wire.ScanReply{Status: wire.StatusNamespace, Next: page.request.Cursor})
		return
	}
	page.namespace = rh.namespaces[page.request.Namespace]

	// A device read runs on another goroutine, so it cannot use the session's scanner.
	if page.namespace.readsFromDevice {
		own := &scanner{handler: rh, namespace: page.namespace, conn: c, requestID: h.ID, stageTimes: page.stageTimes,
			flags: page.flags, request: page.request}
		own.reservePageBytes()
		if rh.host.Fetch(page.namespace, own) {
			return
		}
		rh.responder.reserveResponseBytes(c, -own.reservedBytes)
		// The device's queue is full, so this goroutine reads the page itself. It takes no further
		// frames from the connection meanwhile.
	}

	page.Read()
	page.Done()
}

// reservePageBytes counts the expected size of the page as in flight.
func (s *scanner) reservePageBytes() {
	st := s.namespace.store.Partition(int(s.request.Partition))
	meanRecordBytes := st.Bytes / max(st.Records, 1)
	requestedBytes := meanRecordBytes * int64(max(s.request.Max, 1))
	s.reservedBytes = int(min(st.Bytes, requestedBytes, max(wire.MaxSharedPayload, meanRecordBytes)))
	s.handler.responder.reserveResponseBytes(s.conn, s.reservedBytes)
}

func (s *scanner) Partition() int { return int(s.request.Partition) }

func (s *scanner) IsBulk() bool { return false }

// Read implements Fetch. It fills s.reply, and copies the bodies because the engine's buffers are valid only under the
// engine's lock.
func (s *scanner) Read() {
	began := s.handler.host.Now()
	if s.stageTimes != nil {
		s.stageTimes.Started = began
	}

	s.reply = wire.ScanReply{Next: s.request.Cursor}
	s.items = s.items[:0]
	s.bodies = s.bodies[:0]
	s.unsettled = s.unsettled[:0]
	s.pageBytes = 0
	s.pageFull = false
	s.lastCursor = endCursor

	if s.namespace.IsStrong() {
		s.barrierTerm = s.namespace.votes.Barrier.Term()
	}
	s.routeVersion = s.namespace.Routes.RouteVersion(s.Partition())
	if !routing.IsServing(s.routeVersion) {
		s.reply.Status = wire.StatusNotMaster
		return
	}

	s.namespace.Eviction.Accesses.RecordScan()

	limit := min(max(int(s.request.Max), 1), wire.MaxScan)
	cursor := decodeScanCursor(s.request.Cursor)
	for !s.reply.Done && !s.pageFull && len(s.items) < limit &&
		len(s.bodies) < targetScanPageBytes && s.handler.host.Now().Sub(began) < maxScanPageTime {
		timer.Yield()
		cursor, s.reply.Done = s.scanNextBatch(cursor, min(scanRecordsPerLock, limit-len(s.items)))
	}
	s.reply.Next = cursor.encode()
	s.reply.Items = s.items
}

// scanNextBatch visits up to limit records, and ends the page at the first record that does not fit.
func (s *scanner) scanNextBatch(from scanCursor, limit int) (next scanCursor, done bool) {
	batchStart := len(s.items)
	next, done, overflowAt := s.appendRecords(from, limit)
	if overflowAt == endCursor {
		return next, done
	}

	// The next page starts at overflowAt, so this page must not have any record from that position on.
	s.pageFull = true
	fitting := slices.DeleteFunc(s.items[batchStart:], func(it wire.ScanItem) bool { return scanCursorOf(&it.Digest) >= overflowAt })
	s.items = append(s.items[:batchStart], fitting...)
	if len(s.items) > 0 {
		return overflowAt, false
	}

	// No record precedes the one that did not fit, so that one gets the page to itself.
	s.pageBytes = 0
	s.lastCursor = overflowAt
	if _, _, omitted := s.appendRecords(overflowAt, 1); omitted != endCursor {
		s.reply.Status = wire.StatusTooBig // no cursor separates these records, and a scan must not leave one out
	}
	return overflowAt + 1, false
}

// scanCursor is a position in the scan of a partition: a storage.Cursor, followed by the first tieBits bits of the
// digest. Records can have the same storage.Cursor, and two large ones do not fit on one page.
type scanCursor uint64

// tieBits is the number of digest bits that order the records with the same storage.Cursor.
const tieBits = 31

func scanCursorOf(d *record.Digest) scanCursor {
	return scanCursor(storage.ScanPosition(d))<<tieBits | scanCursor(binary.BigEndian.Uint32(d[:])>>(32-tieBits))
}

// encode returns the cursor for the wire. Its low bits are the storage.Cursor, so a client can start at a Digest.Place.
func (c scanCursor) encode() uint64 { return bits.RotateLeft64(uint64(c), -tieBits) }

func decodeScanCursor(c uint64) scanCursor { return scanCursor(bits.RotateLeft64(c, tieBits)) }

// endCursor is a cursor after all records.
const endCursor = ^scanCursor(0)

// appendRecords appends to the page the records up to s.lastCursor that fit. overflowAt is the position of the
// first record that does not fit, or endCursor if all fit.
func (s *scanner) appendRecords(from scanCursor, limit int) (next scanCursor, done bool, overflowAt scanCursor) {
	sec := uint32(s.namespace.expiryTimeMS(s.handler.lease.Now().WallMS) / 1000)
	overflowAt = endCursor
	start := storage.Cursor(from >> tieBits)

	end, done := s.namespace.store.Scan(s.Partition(), start, limit, func(d *record.Digest, m *record.Meta, body []byte) {
		if at := scanCursorOf(d); at < from || at > s.lastCursor {
			return
		}

		// This comes before the filters, because a write in flight may be the reason why a record is left out.
		if !s.namespace.Routes.IsReplicated(d) {
			s.unsettled = append(s.unsettled, *d)
		}

		if !m.Live(sec) || s.namespace.Truncation.Truncated(m.Version, body) {
			return
		}
		if !m.Unreadable && s.request.Set != "" && record.Body(body).Set() != s.request.Set {
			return
		}
		if m.Unreadable && s.flags&wire.FlagUnreadable == 0 {
			s.reply.Status = wire.StatusUnavailable // a scan must not leave the record out; another node may send it
			return
		}

		if len(body) > record.MaxSizeOfRelease10 && wire.IsOfRelease10(s.conn) {
			s.reply.Status = wire.StatusTooBig
			return
		}

		isFirst := s.pageBytes == 0
		s.pageBytes += len(body) + wire.ScanItemSize
		if !isFirst && s.pageBytes > wire.MaxSharedPayload-scanHeaderReserve {
			overflowAt = min(overflowAt, scanCursorOf(d))
			return
		}

		at := len(s.bodies)
		s.bodies = append(s.bodies, body...) // if this reallocates, earlier items keep the old array
		s.items = append(s.items, wire.ScanItem{Digest: *d, Generation: m.Generation, Expiry: m.Expiry, Stamp: uint64(m.Version.Written()),
			Unreadable: m.Unreadable, Body: s.bodies[at:len(s.bodies):len(s.bodies)]})
	})
	return scanCursor(end) << tieBits, done, overflowAt
}

// Done implements Fetch: it sends the page, at once if none of its records can be rolled back.
func (s *scanner) Done() {
	// Many records share a counter of the routing table, so only the core knows which have a write in flight.
	if len(s.unsettled) > 0 {
		s.namespace.withPartitionCore(s.Partition(), func(core *txn.Core) {
			s.unsettled = slices.DeleteFunc(s.unsettled, core.IsSettled)
		})
	}

	r := s.validReply()
	mustWait := len(s.unsettled) > 0 || s.namespace.IsStrong()
	if r.Status == wire.StatusOK && mustWait {
		s.holdPage()
		return
	}
	s.sendPage(r)
}

// validReply returns the page, or StatusNotMaster unless this node has served the partition since the read began.
func (s *scanner) validReply() wire.ScanReply {
	if now := s.handler.lease.Now(); !now.HasLease() || s.namespace.Routes.RouteVersion(s.Partition()) != s.routeVersion {
		return wire.ScanReply{Status: wire.StatusNotMaster, Next: s.request.Cursor}
	}
	if s.reply.Status != wire.StatusOK {
		return wire.ScanReply{Status: s.reply.Status, Next: s.request.Cursor}
	}
	return s.reply
}

// sendPage sends the scan reply and frees its reservation.
func (s *scanner) sendPage(r wire.ScanReply) {
	if s.stageTimes != nil {
		s.stageTimes.ExecutionStarted, s.stageTimes.StorageDone = s.stageTimes.Started, s.handler.host.Now()
	}
	s.reply = r
	s.reply.Stamped = s.flags&wire.FlagStamps != 0
	s.reply.HasUnreadableFlags = s.flags&wire.FlagUnreadable != 0
	answer := wire.Header{Kind: wire.KindScanReply, ID: s.requestID, Flags: s.flags}
	s.conn.Reply(s.handler.responder.prependStages(answer, s.stageTimes, &s.reply))
	s.handler.responder.reserveResponseBytes(s.conn, -s.reservedBytes)
}
