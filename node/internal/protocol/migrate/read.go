package migrate

import (
	"slices"

	"headroom/node/cluster"
	"headroom/node/internal/planted"
	"headroom/node/record"
	"headroom/node/wire"
)

// Read is a request to read records. If the Store may wait for a device, the caller performs it
// between Take and Loaded, and must not modify it.
type Read struct {
	ID        uint64
	Partition uint16
	Digests   []record.Digest // at most 64, tried in this order
}

// Loaded is the result of a Read.
type Loaded struct {
	Records []wire.MigrateRecord // the records that exist; an unreadable one has Meta.Unreadable set
	Tried   int                  // how many digests were tried; the rest are requested again
}

// Load reads records with get, which may wait for a device. It stops when they fill about one
// message, or when over reports that time is up. Call it outside the lock of the Core's owner.
func (r *Read) Load(get func(d *record.Digest, dst []byte) (record.Meta, []byte, bool), over func() bool) Loaded {
	b := newBatch(len(r.Digests))
	for i := range r.Digests {
		if b.bytes >= wire.MaxRecordBytes || i > 0 && over() {
			return Loaded{b.records, i}
		}
		at := len(b.bodies)
		meta, bodies, ok := get(&r.Digests[i], b.bodies)
		if !ok {
			continue
		}
		if len(b.records) > 0 && b.bytes+recordOverhead+len(bodies)-at > record.MaxSize {
			return Loaded{b.records, i} // both would not fit in one frame
		}
		b.bodies = bodies
		b.addInPlace(&r.Digests[i], &meta, at)
	}
	return Loaded{b.records, len(r.Digests)}
}

// pendingRead identifies what a Read is for: a leg, or another node's StepFetch.
type pendingRead struct {
	job     *job          // the leg's job, or nil for a fetch
	to      uint16        // the member that sent the fetch
	request *wire.Migrate // its request

	bytes int // the bytes charged to the rate limit in advance
}

// wantsRead reports whether the next step of a leg is a Read.
func (c *Core) wantsRead(j *job) bool {
	return c.store.Waits() && (len(j.leg.lifts) > 0 || j.stage == filling && len(j.leg.queue) > 0)
}

// startRead starts a Read. Records in memory are read immediately.
func (c *Core) startRead(e *pendingRead, pid uint16, digests []record.Digest) {
	c.nextRead++
	c.reads[c.nextRead] = e
	if e.job != nil {
		e.job.leg.read = c.nextRead
		c.legReads++
	}
	r := &Read{ID: c.nextRead, Partition: pid, Digests: digests}
	if c.store.Waits() {
		c.out.Reads = append(c.out.Reads, r)
	} else {
		c.Loaded(c.now, r.ID, r.Load(c.store.Get, func() bool { return false }))
	}
}

// listScan queues the next records of the whole partition.
func (c *Core) listScan(l *leg, pid int) int {
	n := len(l.queue)
	next, done := c.store.Each(pid, l.cursor, listTarget, func(d *record.Digest, _ *record.Meta) {
		l.queue = append(l.queue, *d)
	})
	l.cursor, l.scan = next, !done
	return 1 + (len(l.queue)-n)/16 // 16 entries cost what one record does
}

// readQueue starts reading the next records that the receiver lacks.
func (c *Core) readQueue(j *job) int {
	n := c.fitSlice(j, min(len(j.leg.queue), sliceRecords))
	return c.readLeg(j, j.leg.queue[:n:n])
}

// readLifts starts reading the next local records that need a higher regime.
func (c *Core) readLifts(j *job) int {
	var digests []record.Digest
	for _, l := range j.leg.lifts[:min(len(j.leg.lifts), sliceRecords)] {
		digests = append(digests, l.digest)
	}
	return c.readLeg(j, digests)
}

func (c *Core) readLeg(j *job, digests []record.Digest) int {
	e := &pendingRead{job: j}
	if j.stage == filling { // charge in advance, or all reads would start before the limit applies
		size := c.store.Partition(int(j.pid))
		e.bytes = len(digests) * (int(size.Bytes/int64(max(size.Records, 1))) + recordOverhead)
		c.limit.take(e.bytes)
	}
	c.startRead(e, j.pid, digests)
	if c.store.Waits() {
		return 1
	}
	return len(digests)
}

// cancelReads abandons all reads in flight.
func (c *Core) cancelReads() {
	for _, e := range c.reads {
		c.limit.take(-e.bytes)
	}
	c.reads, c.legReads = map[uint64]*pendingRead{}, 0
}

// handleFetch starts reading the records of a StepFetch. It ignores a fetch that is already being
// read or exceeds maxPendingFetches; the requester resends it.
func (c *Core) handleFetch(to uint16, m *wire.Migrate) {
	n := 0
	for _, e := range c.reads {
		if e.job == nil {
			n++
			if e.to == to && e.request.Partition == m.Partition && e.request.Seq == m.Seq {
				return
			}
		}
	}
	if n >= maxPendingFetches || len(m.Digests) == 0 {
		return
	}
	ask := *m
	ask.Digests = slices.Clone(m.Digests[:min(len(m.Digests), sliceRecords)])
	ask.More = len(ask.Digests) < len(m.Digests)
	c.startRead(&pendingRead{to: to, request: &ask}, m.Partition, ask.Digests)
}

// Loaded handles the result of a Read. If no digest was tried, the records are read later. A record
// that has changed since the read is skipped, because its writer has sent it to the whole write
// set. Reads of an earlier View are ignored.
func (c *Core) Loaded(now cluster.Instant, id uint64, got Loaded) {
	e := c.reads[id]
	if e == nil || c.frozen {
		return
	}
	c.now = max(c.now, now)
	c.busy = true
	delete(c.reads, id)
	if e.job == nil {
		c.respondToFetch(e, got)
		return
	}
	j := e.job
	c.legReads--
	c.limit.take(-e.bytes)
	j.leg.read = 0
	var progressed bool
	if j.stage == filling {
		progressed = c.sendLoaded(j, got)
	} else {
		progressed = c.liftLoaded(j, got)
	}
	if !progressed {
		j.leg.blocked = true
		c.resetTimer(j)
	}
}

// readOutcome classifies a record that was read.
type readOutcome uint8

const (
	usable readOutcome = iota
	gone               // removed or replaced
	failed             // the device returned an error
)

func (c *Core) classifyRead(r *wire.MigrateRecord) readOutcome {
	m, ok := c.store.Meta(&r.Digest)
	switch {
	case !ok || m.Version != r.Meta.Version || m.Unreadable && planted.Is(planted.DamagedLeftOut):
		return gone
	case r.Meta.Failed():
		return failed
	}
	return usable
}

// sendLoaded sends the records that were read for a fill, and queues those that failed again. It
// returns false if it made no progress.
func (c *Core) sendLoaded(j *job, got Loaded) (progressed bool) {
	l := &j.leg
	c.rewriteGone(j, l.queue[:got.Tried])
	l.queue = l.queue[got.Tried:]
	send := got.Records[:0]
	bad := 0
	for i := range got.Records {
		r := &got.Records[i]
		switch c.classifyRead(r) {
		case usable:
			send = append(send, *r)
		case failed:
			bad++
			l.queue = append(l.queue, r.Digest)
		}
	}
	c.sendRecords(j, send)
	return got.Tried > 0 && (bad == 0 || len(send) > 0)
}

// liftLoaded applies the lifts whose records were read. It returns false if it made no progress.
func (c *Core) liftLoaded(j *job, got Loaded) (progressed bool) {
	l := &j.leg
	tried := l.lifts[:got.Tried]
	l.lifts = l.lifts[got.Tried:]
	bad := 0
	list := got.Records
	for _, t := range tried {
		r, f := wire.MigrateRecord{}, gone
		if len(list) > 0 && list[0].Digest == t.digest { // both lists are in the order of the request
			r, f = list[0], c.classifyRead(&list[0])
			list = list[1:]
		}
		if f == failed {
			bad++
			l.lifts = append(l.lifts, t)
			continue
		}
		c.applyLift(t, r, f == usable)
	}
	return got.Tried > 0 && bad < max(len(got.Records), 1)
}

// respondToFetch sends the records that were read for a StepFetch. It omits records that have
// changed since, because the change came from the requester, the acting master. The response ends
// before a record that could not be read.
func (c *Core) respondToFetch(e *pendingRead, got Loaded) {
	more := e.request.More || got.Tried < len(e.request.Digests)
	send := got.Records[:0]
	for i := range got.Records {
		r := &got.Records[i]
		f := c.classifyRead(r)
		if f == failed {
			more = true
			break
		}
		if f == usable {
			send = append(send, *r)
		}
	}
	if got.Tried == 0 || more && len(send) == 0 {
		return // the requester will resend the fetch
	}
	c.send(e.to, e.request.Partition, &wire.Migrate{Step: wire.StepRecords, Seq: e.request.Seq, Records: send, More: more})
}
