package member

import (
	"headroom/node/internal/protocol/txn"
	"headroom/node/record"
	"headroom/node/wire"
)

// maxLookupBytes ends a group of Lookups. The in-flight budget does not count a group's records, so it has to be small.
const maxLookupBytes = 16 << 10

// Lookup serves a get immediately if this node is the record's master, has it in memory, and needs no other voter.
// Otherwise it returns false, and the caller must use Submit. It appends the record to dst, and r.Bins
// aliases that memory. For isUse, see wire.Request.IsUse.
//
// A replica does not serve the get. It lacks a write that its master has abandoned (see txn.MissedWrite) but returns to
// readers, so a client behind a load balancer could read the new value and then the old one.
func (rh *requestHandler) Lookup(nsIndex int, d *record.Digest, dst []byte, isUse bool) (r wire.Reply, body []byte, ok bool) {
	ns := rh.namespaces[nsIndex]
	read, ok := ns.beginLookup(d)
	if !ok {
		return r, dst, false
	}
	if read.meta, read.body, read.found, ok = ns.store.GetNonblocking(d, dst); !ok {
		return r, dst, false
	}
	r, ok = read.finishLookup(d, isUse, rh.lease.Now())
	return r, read.body, ok
}

func (ns *Namespace) beginLookup(d *record.Digest) (r optimisticRead, serves bool) {
	r, serves = ns.beginRead(d)
	r.recordBarrierTerm()
	return r, serves && !r.mustWait(d)
}

// finishLookup returns the response, if the read is valid. now must be later than the read.
func (r *optimisticRead) finishLookup(d *record.Digest, isUse bool, now txn.ClockReading) (wire.Reply, bool) {
	if !r.namespace.isReadValid(r, d, now) || r.mustWait(d) {
		return wire.Reply{}, false
	}
	r.namespace.Stats.FastReads.Add(uint32(d.Partition()), 1)
	if isUse {
		r.markUsed(d)
	}
	return r.replyTo(&wholeGet, now), true
}

// Lookups is a queue of gets that are served like those of Node.Lookup, but in groups. The cache misses of a group overlap,
// and one reading of the clock validates all its reads. The zero Lookups is empty.
type Lookups struct {
	gets []queuedGet
	next int // the index in gets of the next result

	// These have an element for each get that this node began to serve.
	digests []record.Digest
	reads   []optimisticRead

	loaded int              // the number of reads that have their record
	now    txn.ClockReading // taken after the last group was read
	buf    []byte           // the records of the last group

	keepFunc func(int, record.Meta, []byte, bool) bool // keep, bound once to avoid an allocation
}

type queuedGet struct {
	read  int // the index in Lookups.reads, or notServed
	isUse bool
}

const notServed = -1

// QueueLookup adds a get to l. All gets of l must be for one namespace.
func (ns *Namespace) QueueLookup(l *Lookups, d *record.Digest, isUse bool) {
	get := queuedGet{read: notServed, isUse: isUse}
	if read, ok := ns.beginLookup(d); ok {
		get.read = len(l.reads)
		l.reads = append(l.reads, read)
		l.digests = append(l.digests, *d)
	}
	l.gets = append(l.gets, get)
}

// NextLookup returns the result of the next get of l, as Node.Lookup does. r.Bins is valid until the next call.
func (ns *Namespace) NextLookup(l *Lookups) (r wire.Reply, ok bool) {
	get := l.gets[l.next]
	l.next++
	if get.read == notServed {
		return r, false
	}

	if get.read == l.loaded {
		ns.loadGroup(l)
	}
	read := &l.reads[get.read]
	if read.namespace == nil {
		return r, false
	}
	return read.finishLookup(&l.digests[get.read], get.isUse, l.now)
}

// loadGroup reads at least one more record of l. It zeroes the reads that need a device.
func (ns *Namespace) loadGroup(l *Lookups) {
	l.buf = l.buf[:0]
	digests := l.digests[l.loaded:]

	if len(digests) >= minPrefetchRequests && !ns.readsFromDevice {
		if l.keepFunc == nil {
			l.keepFunc = l.keep
		}
		for i := range digests {
			ns.Routes.Prefetch(&digests[i])
		}
		ns.store.GetMany(digests, l.keepFunc)
	} else {
		if l.loaded == 0 {
			ns.Prefetch(wire.KindGet, digests)
		}
		read := &l.reads[l.loaded]
		l.loaded++

		var ready bool
		read.meta, read.body, read.found, ready = ns.store.GetNonblocking(&digests[0], l.buf)
		l.buf = read.body
		if !ready {
			*read = optimisticRead{}
			return
		}
	}
	l.now = ns.n.Now()
}

// keep copies the record of the next read, and reports whether the group has space for more.
func (l *Lookups) keep(_ int, m record.Meta, body []byte, found bool) (more bool) {
	start := len(l.buf)
	l.buf = append(l.buf, body...)

	read := &l.reads[l.loaded]
	read.meta, read.body, read.found = m, l.buf[start:], found
	l.loaded++
	return len(l.buf) < maxLookupBytes
}

// Reset empties the queue. It takes buf as scratch space for records, and returns the previous scratch space.
func (l *Lookups) Reset(buf []byte) (previous []byte) {
	previous = l.buf[:0]
	clear(l.reads)
	*l = Lookups{gets: l.gets[:0], digests: l.digests[:0], reads: l.reads[:0], buf: buf, keepFunc: l.keepFunc}
	return previous
}
