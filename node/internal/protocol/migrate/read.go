package migrate

import (
	"slices"

	"headroom/node/cluster"
	"headroom/node/internal/planted"
	"headroom/node/record"
	"headroom/node/wire"
)

// Read is a request to read records. If the Store may wait for a device, the caller performs it
// between TakeEffects and HandleLoadResult, and must not modify it.
type Read struct {
	ID        uint64
	Partition uint16
	Digests   []record.Digest // at most 64, tried in this order
}

// ReadResult is the result of a Read.
type ReadResult struct {
	Records      []wire.MigrateRecord // the records that exist; an unreadable one has Meta.Unreadable set
	DigestsTried int                  // how many digests were tried; the rest are requested again
}

// Load reads records with get, which may wait for a device. It stops when they fill about one message, or when the
// callback "over" reports that time is up. Call it outside the lock of the Core's owner.
func (r *Read) Load(get func(d *record.Digest, dst []byte) (record.Meta, []byte, bool), over func() bool) ReadResult {
	b := newRecordBatch(len(r.Digests))
	for i := range r.Digests {
		if b.bytes >= wire.MaxRecordBytes || i > 0 && over() {
			return ReadResult{b.records, i}
		}
		at := len(b.bodies)
		meta, bodies, ok := get(&r.Digests[i], b.bodies)
		if !ok {
			continue
		}
		if len(b.records) > 0 && b.bytes+recordOverheadBytes+len(bodies)-at > record.MaxSize {
			return ReadResult{b.records, i} // the record would not fit in one frame with the earlier ones
		}
		b.bodies = bodies
		b.addInPlace(&r.Digests[i], &meta, at)
	}
	return ReadResult{b.records, len(r.Digests)}
}

// pendingRead identifies the purpose of a Read: one of this node's transfers, or another node's
// StepFetch.
type pendingRead struct {
	job       *job          // the transfer's job, or nil for a fetch
	requester uint16        // the member that sent the fetch
	request   *wire.Migrate // the StepFetch request

	chargedBytes int // the bytes charged to the rate limit in advance
}

// needsDeviceRead reports whether the next step of a transfer is a Read.
func (c *Core) needsDeviceRead(j *job) bool {
	return c.store.GetMayBlock() && (len(j.transfer.regimeRaises) > 0 || j.stage == stageFilling && len(j.transfer.pendingDigests) > 0)
}

// startRead starts a Read. Records in memory are read immediately.
func (c *Core) startRead(e *pendingRead, pid uint16, digests []record.Digest) {
	c.lastReadID++
	c.reads[c.lastReadID] = e
	if e.job != nil {
		e.job.transfer.readID = c.lastReadID
		c.transferReadCount++
	}
	r := &Read{ID: c.lastReadID, Partition: pid, Digests: digests}
	if c.store.GetMayBlock() {
		c.effects.Reads = append(c.effects.Reads, r)
	} else {
		c.HandleReadResult(c.now, r.ID, r.Load(c.store.Get, func() bool { return false }))
	}
}

// queueScannedDigests queues the next digests of a full scan, and returns the cost in records.
func (c *Core) queueScannedDigests(l *transfer, pid int) int {
	n := len(l.pendingDigests)
	next, done := c.store.ScanMeta(pid, l.scanCursor, versionsPerList, func(d *record.Digest, _ *record.Meta) {
		l.pendingDigests = append(l.pendingDigests, *d)
	})
	l.scanCursor, l.fullScan = next, !done
	return 1 + (len(l.pendingDigests)-n)/16 // listing 16 index entries costs as much as sending one record
}

// readQueuedRecords starts reading the next records that the receiver lacks.
func (c *Core) readQueuedRecords(j *job) int {
	n := c.capRecordsPerStep(j, min(len(j.transfer.pendingDigests), maxRecordsPerCall))
	return c.startTransferRead(j, j.transfer.pendingDigests[:n:n])
}

// readForRegimeRaise starts reading the next local records that need a higher regime.
func (c *Core) readForRegimeRaise(j *job) int {
	var digests []record.Digest
	for _, l := range j.transfer.regimeRaises[:min(len(j.transfer.regimeRaises), maxRecordsPerCall)] {
		digests = append(digests, l.digest)
	}
	return c.startTransferRead(j, digests)
}

func (c *Core) startTransferRead(j *job, digests []record.Digest) int {
	e := &pendingRead{job: j}
	if j.stage == stageFilling { // charge in advance, or all reads would start before the limit applies
		size := c.store.Partition(int(j.pid))
		e.chargedBytes = len(digests) * (int(size.Bytes/int64(max(size.Records, 1))) + recordOverheadBytes)
		c.rateLimiter.take(e.chargedBytes)
	}
	c.startRead(e, j.pid, digests)
	if c.store.GetMayBlock() {
		return 1
	}
	return len(digests)
}

// cancelReads abandons all reads in flight.
func (c *Core) cancelReads() {
	for _, e := range c.reads {
		c.rateLimiter.take(-e.chargedBytes)
	}
	c.reads, c.transferReadCount = map[uint64]*pendingRead{}, 0
}

// handleFetch starts reading the records of a StepFetch. It ignores a fetch that is already being
// read or exceeds maxPendingFetches; the requester resends it.
func (c *Core) handleFetch(to uint16, m *wire.Migrate) {
	n := 0
	for _, e := range c.reads {
		if e.job == nil {
			n++
			if e.requester == to && e.request.Partition == m.Partition && e.request.Seq == m.Seq {
				return
			}
		}
	}
	if n >= maxPendingFetches || len(m.Digests) == 0 {
		return
	}
	ask := *m
	ask.Digests = slices.Clone(m.Digests[:min(len(m.Digests), maxRecordsPerCall)])
	ask.More = len(ask.Digests) < len(m.Digests)
	c.startRead(&pendingRead{requester: to, request: &ask}, m.Partition, ask.Digests)
}

// HandleReadResult handles the result of a Read. If no digest was tried, the records are read later. A record
// that has changed since the read is skipped, because its writer has sent it to the whole write
// set. Reads of an earlier View are ignored.
func (c *Core) HandleReadResult(now cluster.Instant, id uint64, got ReadResult) {
	e := c.reads[id]
	if e == nil || c.frozen {
		return
	}
	c.now = max(c.now, now)
	c.hasReadyWork = true
	delete(c.reads, id)
	if e.job == nil {
		c.respondToFetch(e, got)
		return
	}
	j := e.job
	c.transferReadCount--
	c.rateLimiter.take(-e.chargedBytes)
	j.transfer.readID = 0
	var progressed bool
	if j.stage == stageFilling {
		progressed = c.sendLoadedRecords(j, got)
	} else {
		progressed = c.raiseLoadedRegimes(j, got)
	}
	if !progressed {
		j.transfer.blocked = true
		c.resetTimer(j)
	}
}

// readOutcome classifies a record that was read.
type readOutcome uint8

const (
	readUsable   readOutcome = iota
	readOutdated             // the record has been removed or replaced since the read
	readFailed               // the device returned an error
)

func (c *Core) classifyRead(r *wire.MigrateRecord) readOutcome {
	m, ok := c.store.Meta(&r.Digest)
	switch {
	case !ok || m.Version != r.Meta.Version || m.Unreadable && planted.Is(planted.CorruptVersionSkipped):
		return readOutdated
	case r.Meta.Failed():
		return readFailed
	}
	return readUsable
}

// sendLoadedRecords sends the records that were read for a fill, and queues again those that could not be read.
// It returns false if it made no progress.
func (c *Core) sendLoadedRecords(j *job, got ReadResult) (progressed bool) {
	l := &j.transfer
	c.rewriteRemovedRecords(j, l.pendingDigests[:got.DigestsTried])
	l.pendingDigests = l.pendingDigests[got.DigestsTried:]
	send := got.Records[:0]
	bad := 0
	for i := range got.Records {
		r := &got.Records[i]
		switch c.classifyRead(r) {
		case readUsable:
			send = append(send, *r)
		case readFailed:
			bad++
			l.pendingDigests = append(l.pendingDigests, r.Digest)
		}
	}
	c.sendRecords(j, send)
	return got.DigestsTried > 0 && (bad == 0 || len(send) > 0)
}

// raiseLoadedRegimes applies each regimeRaise whose record has been read. It returns false if it made no progress.
func (c *Core) raiseLoadedRegimes(j *job, got ReadResult) (progressed bool) {
	l := &j.transfer
	tried := l.regimeRaises[:got.DigestsTried]
	l.regimeRaises = l.regimeRaises[got.DigestsTried:]
	bad := 0
	list := got.Records
	for _, t := range tried {
		r, f := wire.MigrateRecord{}, readOutdated
		if len(list) > 0 && list[0].Digest == t.digest { // both lists are in the order of the request
			r, f = list[0], c.classifyRead(&list[0])
			list = list[1:]
		}
		if f == readFailed {
			bad++
			l.regimeRaises = append(l.regimeRaises, t)
			continue
		}
		c.applyRegimeRaise(t, r, f == readUsable)
	}
	return got.DigestsTried > 0 && bad < max(len(got.Records), 1)
}

// respondToFetch sends the records that were read for a StepFetch. It omits records that have
// changed since, because the change came from the requester, the acting master. The response ends
// before a record that could not be read.
func (c *Core) respondToFetch(e *pendingRead, got ReadResult) {
	more := e.request.More || got.DigestsTried < len(e.request.Digests)
	send := got.Records[:0]
	for i := range got.Records {
		r := &got.Records[i]
		f := c.classifyRead(r)
		if f == readFailed {
			more = true
			break
		}
		if f == readUsable {
			send = append(send, *r)
		}
	}
	if got.DigestsTried == 0 || more && len(send) == 0 {
		return // the requester will resend the fetch
	}
	c.send(e.requester, e.request.Partition, &wire.Migrate{Step: wire.StepRecords, Seq: e.request.Seq, Records: send, More: more})
}
