package migrate

import (
	"slices"

	"headroom/node/cluster"
	"headroom/node/internal/planted"
	"headroom/node/record"
	"headroom/node/wire"
)

// Read is a request to read records. If the Store may wait for a device, the caller performs it
// between TakeEffects and HandleReadResult, and must not modify it.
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

// Load reads records with get, which may wait for a device. It stops when they fill about one message, or when
// timeIsUp returns true. Call it outside the lock of the Core's owner.
func (r *Read) Load(get func(d *record.Digest, dst []byte) (record.Meta, []byte, bool), timeIsUp func() bool) ReadResult {
	b := newRecordBatch(len(r.Digests))
	for i := range r.Digests {
		// The first digest is always tried, so that even a slow device makes progress.
		isFull := b.bytes >= wire.MaxRecordBytes
		if isFull || (i > 0 && timeIsUp()) {
			return ReadResult{b.records, i}
		}

		at := len(b.bodies)
		meta, bodies, ok := get(&r.Digests[i], b.bodies)
		if !ok {
			continue
		}
		recordBytes := recordOverheadBytes + len(bodies) - at
		if len(b.records) > 0 && b.bytes+recordBytes > record.MaxSizeOfRelease10 {
			return ReadResult{b.records, i} // the record would not fit in wire.MaxSharedPayload with the earlier ones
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

func (r *pendingRead) isFetch() bool { return r.job == nil }

// needsDeviceRead reports whether the next step of a transfer is a Read.
func (c *Core) needsDeviceRead(j *job) bool {
	sendsRecords := j.stage == stageFilling && len(j.transfer.pendingDigests) > 0
	return c.store.GetMayBlock() && (sendsRecords || len(j.transfer.regimeRaises) > 0)
}

// startRead starts a Read. Records in memory are read immediately.
func (c *Core) startRead(read *pendingRead, pid uint16, digests []record.Digest) {
	c.lastReadID++
	c.reads[c.lastReadID] = read
	if !read.isFetch() {
		read.job.transfer.readID = c.lastReadID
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
func (c *Core) queueScannedDigests(tr *transfer, pid int) int {
	n := len(tr.pendingDigests)
	next, done := c.store.ScanMeta(pid, tr.scanCursor, entriesPerScan, func(d *record.Digest, _ *record.Meta) {
		tr.pendingDigests = append(tr.pendingDigests, *d)
	})
	tr.scanCursor = next
	tr.fullScan = !done
	return 1 + (len(tr.pendingDigests)-n)/16 // listing 16 index entries costs as much as sending one record
}

// readQueuedRecords starts reading the next records that the receiver lacks.
func (c *Core) readQueuedRecords(j *job) int {
	n := c.capRecordsPerStep(j, min(len(j.transfer.pendingDigests), maxRecordsPerCall))
	return c.startTransferRead(j, j.transfer.pendingDigests[:n:n])
}

// readForRegimeRaise starts reading the next local records that need a higher regime.
func (c *Core) readForRegimeRaise(j *job) int {
	var digests []record.Digest
	for _, raise := range j.transfer.regimeRaises[:min(len(j.transfer.regimeRaises), maxRecordsPerCall)] {
		digests = append(digests, raise.digest)
	}
	return c.startTransferRead(j, digests)
}

// startTransferRead starts a Read for the transfer of j, and returns its cost in records. A read from a device costs
// only 1, because it runs outside the call.
func (c *Core) startTransferRead(j *job, digests []record.Digest) int {
	read := &pendingRead{job: j}
	if j.stage == stageFilling { // charge in advance, or all reads would start before the limit applies
		read.chargedBytes = len(digests) * int(c.store.Partition(int(j.pid)).meanTransferBytes())
		c.rateLimiter.take(read.chargedBytes)
	}

	c.startRead(read, j.pid, digests)
	if c.store.GetMayBlock() {
		return 1
	}
	return len(digests)
}

// cancelReads abandons all reads in flight.
func (c *Core) cancelReads() {
	for _, read := range c.reads {
		c.rateLimiter.take(-read.chargedBytes)
	}
	c.reads = map[uint64]*pendingRead{}
	c.transferReadCount = 0
}

// handleFetch starts reading the records of a StepFetch. It ignores a fetch that is already being
// read or exceeds maxPendingFetches; the requester resends it.
func (c *Core) handleFetch(to uint16, m *wire.Migrate) {
	pendingFetches := 0
	for _, read := range c.reads {
		if read.isFetch() {
			pendingFetches++
			if read.requester == to && read.request.Partition == m.Partition && read.request.Seq == m.Seq {
				return
			}
		}
	}
	if pendingFetches >= maxPendingFetches || len(m.Digests) == 0 {
		return
	}

	// The read may outlive this call, and Receive must not retain m.
	request := *m
	request.Digests = slices.Clone(m.Digests[:min(len(m.Digests), maxRecordsPerCall)])
	request.More = len(request.Digests) < len(m.Digests)
	c.startRead(&pendingRead{requester: to, request: &request}, m.Partition, request.Digests)
}

// HandleReadResult handles the result of a Read. If no digest was tried, the records are read later. A record
// that has changed since the read is skipped, because its writer has sent it to the whole write
// set. Reads of an earlier View are ignored.
func (c *Core) HandleReadResult(now cluster.Instant, id uint64, got ReadResult) {
	read := c.reads[id]
	if read == nil || c.frozen {
		return
	}

	c.now = max(c.now, now)
	c.hasReadyWork = true
	delete(c.reads, id)
	if read.isFetch() {
		c.respondToFetch(read, got)
		return
	}

	// The estimate is refunded, because sendBatch charges the actual size.
	j := read.job
	c.transferReadCount--
	c.rateLimiter.take(-read.chargedBytes)
	j.transfer.readID = 0

	var progressed bool
	if j.stage == stageFilling {
		progressed = c.sendLoadedRecords(j, got)
	} else {
		progressed = c.raiseLoadedRegimes(j, got)
	}

	// An immediate retry would spin on a device that is busy or failing.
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
	changed := !ok || m.Version != r.Meta.Version
	switch {
	case changed, m.Unreadable && planted.Is(planted.CorruptVersionSkipped):
		return readOutdated
	case r.Meta.Failed():
		return readFailed
	}
	return readUsable
}

// sendLoadedRecords sends the records that were read for a fill, and queues again those that could not be read.
// It returns false if it made no progress.
func (c *Core) sendLoadedRecords(j *job, got ReadResult) (progressed bool) {
	tr := &j.transfer
	c.rewriteRemovedRecords(j, tr.pendingDigests[:got.DigestsTried])
	tr.pendingDigests = tr.pendingDigests[got.DigestsTried:]

	// A failed read must not be skipped, or the replica would become Full without that record.
	send := got.Records[:0]
	failed := 0
	for i := range got.Records {
		r := &got.Records[i]
		switch c.classifyRead(r) {
		case readUsable:
			send = append(send, *r)
		case readFailed:
			failed++
			tr.pendingDigests = append(tr.pendingDigests, r.Digest)
		}
	}

	c.sendRecords(j, send)
	return got.DigestsTried > 0 && (failed == 0 || len(send) > 0)
}

// raiseLoadedRegimes applies each regimeRaise whose record has been read. It returns false if it made no progress.
func (c *Core) raiseLoadedRegimes(j *job, got ReadResult) (progressed bool) {
	tr := &j.transfer
	tried := tr.regimeRaises[:got.DigestsTried]
	tr.regimeRaises = tr.regimeRaises[got.DigestsTried:]

	failed := 0
	list := got.Records
	for _, raise := range tried {
		var r wire.MigrateRecord
		outcome := readOutdated
		if len(list) > 0 && list[0].Digest == raise.digest { // both lists are in the order of the request
			r = list[0]
			outcome = c.classifyRead(&list[0])
			list = list[1:]
		}
		if outcome == readFailed {
			failed++
			tr.regimeRaises = append(tr.regimeRaises, raise)
			continue
		}
		c.applyRegimeRaise(raise, r, outcome == readUsable)
	}

	allFailed := failed > 0 && failed == len(got.Records)
	return got.DigestsTried > 0 && !allFailed
}

// respondToFetch sends the records that were read for a StepFetch. It omits records that have
// changed since, because the change came from the requester, the acting master. The response ends
// before a record that could not be read.
func (c *Core) respondToFetch(read *pendingRead, got ReadResult) {
	more := read.request.More || got.DigestsTried < len(read.request.Digests)
	send := got.Records[:0]
	for i := range got.Records {
		r := &got.Records[i]
		outcome := c.classifyRead(r)
		if outcome == readFailed {
			more = true
			break
		}
		if outcome == readUsable {
			send = append(send, *r)
		}
	}

	// A partial response covers the digests up to its last record; see storeFetchedRecords.
	coversNothing := more && len(send) == 0
	if got.DigestsTried == 0 || coversNothing {
		return // the requester will resend the fetch
	}
	c.send(read.requester, read.request.Partition, &wire.Migrate{Step: wire.StepRecords, Seq: read.request.Seq, Records: send, More: more})
}
