package truncate

import (
	"slices"
	"time"

	"headroom/node/cluster"
	"headroom/node/hlc"
	"headroom/node/record"
)

const (
	searchBatch   = 64  // records of one partition that are searched at a time
	stepRecords   = 256 // records that one call of Step examines, roughly
	maxDeletes    = 256 // deletes that wait for their replicas
	deleteTimeout = 2 * time.Second
)

// Store is the part of *storage.Engine that a Sweep reads. Get may block on a device.
type Store interface {
	Meta(d *record.Digest) (m record.Meta, ok bool)
	Get(d *record.Digest, dst []byte) (m record.Meta, body []byte, ok bool)
	Each(pid int, from uint64, max int, fn func(d *record.Digest, m *record.Meta)) (next uint64, done bool)
}

// Schedule tracks the partitions that may hold truncated records. It counts the requests to sweep
// each partition, and a partition is due until a pass that began after the last request is complete.
type Schedule interface {
	Due(pid int) bool
	// Requests returns the number of requests so far.
	Requests(pid int) uint32
	// Complete ends a pass that began at the given number of requests.
	Complete(pid int, requests uint32)
}

// Namespace is the state of the node that can change during a step, which may take long.
type Namespace interface {
	Now() cluster.Instant
	// ExpirySecond returns the Unix time against which reads check expiry.
	ExpirySecond() uint32
	// Marks returns the marks in force.
	Marks() *Marks
	// Serves reports whether this node is the partition's master.
	Serves(pid int) bool
	// Delete starts to delete a version. at is the last stamp that its truncation covers.
	Delete(v record.DigestVersion, at hlc.Stamp, deadline cluster.Instant)
	// Deletes returns the number of deletes that wait for their reply.
	Deletes() int
}

// Sweep frees the space of truncated records. Every node searches all its replicas for them. The
// master removes each with an ordinary delete, which reaches the replicas and linked clusters. A
// replica node waits until the records that it found are gone, so that it can continue the sweep if
// it becomes master. A delete that failed is repeated, because its record is still there.
type Sweep struct {
	ns       Namespace
	store    Store
	schedule Schedule

	passes  map[int]*pass   // by partition
	next    int             // the next partition to visit
	stalled int             // partitions in a row without progress
	sentAt  cluster.Instant // when the last delete was sent
}

// pass is one search through a partition.
type pass struct {
	requests uint32          // Schedule.Requests at the start of the pass
	cursor   uint64          // where Store.Each continues
	searched bool            // the cursor is at the end
	found    []victim        // the truncated records that are still stored
	retryAt  cluster.Instant // when found may be deleted again
}

// victim is a truncated record.
type victim struct {
	record.DigestVersion
	before hlc.Stamp // Mark.Before of the covering mark
}

// NewSweep returns the Sweep of a namespace.
func NewSweep(ns Namespace, store Store, schedule Schedule) *Sweep {
	return &Sweep{ns: ns, store: store, schedule: schedule, passes: map[int]*pass{}}
}

// Reset abandons the passes in progress. Call it instead of Step while there are no marks.
func (w *Sweep) Reset() { clear(w.passes) }

// Step does a bounded part of the sweep. It returns true if no partition can make progress.
func (w *Sweep) Step() (idle bool) {
	if now := w.ns.Now(); w.ns.Deletes() >= maxDeletes && now.Sub(w.sentAt) < deleteTimeout {
		return false
	}
	for work := 0; work < stepRecords; w.next = (w.next + 1) % cluster.Partitions {
		w.stalled++
		if w.stalled > cluster.Partitions {
			w.stalled = 0
			return true
		}
		if !w.schedule.Due(w.next) {
			continue
		}
		examined, progress := w.advance(w.next)
		work += 1 + examined
		if progress {
			w.stalled = 0
		}
	}
	return false
}

// AwaitsDeletes reports whether deletes are in flight that have not timed out.
func (w *Sweep) AwaitsDeletes() bool {
	return w.ns.Deletes() > 0 && w.ns.Now().Sub(w.sentAt) < deleteTimeout
}

// advance takes the pass through a partition one step further.
func (w *Sweep) advance(pid int) (examined int, progress bool) {
	p := w.passes[pid]
	if p == nil {
		p = &pass{requests: w.schedule.Requests(pid)}
		w.passes[pid] = p
	}
	examined = len(p.found)
	sec := w.ns.ExpirySecond()
	var digest record.Digest // escapes to the heap, once for all records
	p.found = slices.DeleteFunc(p.found, func(r victim) bool {
		digest = r.Digest
		m, ok := w.store.Meta(&digest)
		return !ok || !m.Live(sec) || m.Version != r.Version // the reaper removes expired records
	})
	if len(p.found) == 0 && !p.searched {
		n, ok := w.search(pid, p)
		examined += n
		progress = ok
		p.retryAt = 0
	}
	if len(p.found) == 0 && p.searched { // after another request for the partition, another pass follows
		w.schedule.Complete(pid, p.requests)
		delete(w.passes, pid)
		return examined, true
	}
	if now := w.ns.Now(); len(p.found) > 0 && now >= p.retryAt && w.ns.Serves(pid) {
		p.retryAt = now.Add(deleteTimeout)
		w.sentAt = now
		for _, r := range p.found {
			w.ns.Delete(r.DigestVersion, r.before-1, p.retryAt)
		}
		progress = true
	}
	return examined, progress
}

// search examines the next records of a pass. If a device fails to read one, it
// returns false and leaves the cursor where it was.
func (w *Sweep) search(pid int, p *pass) (examined int, ok bool) {
	marks := w.ns.Marks()
	var candidates []record.DigestVersion
	next, done := w.store.Each(pid, p.cursor, searchBatch, func(d *record.Digest, m *record.Meta) {
		examined++
		if !m.Tombstone && marks.MayCover(m.Version) {
			candidates = append(candidates, record.DigestVersion{Digest: *d, Version: m.Version})
		}
	})
	var body []byte
	for i, c := range candidates {
		mark := marks.Covering(c.Version, nil)
		if mark == nil {
			var m record.Meta
			m, body, _ = w.store.Get(&candidates[i].Digest, body[:0])
			if m.Failed() {
				return examined, false
			}
			mark = marks.Covering(c.Version, body)
		}
		if mark != nil {
			p.found = append(p.found, victim{c, mark.Before})
		}
	}
	p.cursor, p.searched = next, done
	return examined, true
}
