package trace

import (
	"time"

	"headroom/loadgen/result"
	"headroom/workloads"
)

// simulator tracks the existence and expiry of keys through a trace, reproducing the source server's state.
// It turns each access into a request that has the same effect on any target.
type simulator struct {
	limit         int32 // maximum size of a value
	unconditional bool  // the target does not support touch, so writes are replayed even if their condition fails

	serial      int64 // sequence number of the current request
	misses      int64 // reads of a key that does not exist
	fieldMisses int64 // reads of a hash that has none of the requested fields
	truncated   int64
	deviations  result.Deviations
}

// replayedAs maps the kinds of events to the operations that a run reports.
var replayedAs = [...]workloads.Op{opGet: workloads.Get, opPut: workloads.Put, opDelete: workloads.Delete, opOperate: workloads.Operate,
	opTouch: workloads.Touch, opGetAll: workloads.Get, opGetFields: workloads.GetField, opPutFields: workloads.Update,
	opDeleteFields: workloads.Update, opOperateField: workloads.Operate}

// apply applies an access to its key and sets r to the request that replays it.
func (s *simulator) apply(k *keyState, a *access, r *Request) {
	if s.serial++; k.live && k.expiry > 0 && a.at >= k.expiry {
		k.remove()
	}
	*r = Request{Key: k.number, Op: replayedAs[a.op], Shape: k.shape(a.op.onHash()), TTL: a.ttl, Fields: r.Fields[:0]}
	r.reset, k.reset = k.reset, false
	// The key's type changed, so the source must have expired or evicted the old record. The target may still
	// have it.
	if t := a.op.keyType(); t != noType && k.stored != noType && t != k.stored && a.op != opPut {
		k.remove()
		r.clear, k.stored = true, noType
	}
	if a.options.has(conditions) && !s.takesEffect(k, a) {
		r.Op, r.Shape, r.KeepTTL, r.TTL = workloads.Touch, k.shape(false), true, k.remaining(a.at)
		return
	}
	found := s.applyFields(k, a, r)
	switch a.op {
	case opGet, opGetAll, opGetFields:
		if r.TTL = 0; !k.live {
			s.misses++
		} else if a.op == opGetFields && !found {
			s.fieldMisses++
		}
		return
	case opPut:
		if r.Size = uint32(min(int32(a.size), s.limit)); a.size > int64(s.limit) {
			s.truncated++
		}
		if r.KeepTTL = a.options.has(keepTTL); r.KeepTTL {
			r.TTL = k.remaining(a.at)
		}
		k.remove()
		k.live = true
		k.expireAfter(a.at, r.TTL)
	case opTouch:
		if k.live {
			k.expireAfter(a.at, a.ttl)
		}
	case opDelete:
		k.remove()
	case opDeleteFields:
		if r.Remove = true; k.hash.live == 0 {
			k.remove()
		}
	default:
		k.live, r.KeepTTL, r.TTL = true, true, 0
	}
	k.changed = k.changed || a.op != opTouch
	if a.op == opDelete {
		k.stored = noType
	} else if k.live && a.op != opTouch {
		k.stored = a.op.keyType()
	}
}

// takesEffect reports whether the conditions of an access, such as NX or XX, are met.
func (s *simulator) takesEffect(k *keyState, a *access) bool {
	if s.unconditional {
		s.deviations.Similar++
		return true
	}
	if !k.changed && (k.start == unknown || k.live && !k.expiryKnown && a.options.has(conditions&^(ifAbsent|ifPresent))) {
		s.deviations.GuessedConditions++
	}
	exists, o, at := k.live, a.options, a.at+a.ttl
	if a.op == opPutFields {
		exists = k.hash.field(a.fields[0].id).live
	}
	fails := o.has(ifAbsent) && exists || o.has(ifPresent) && !exists || o.has(ifNoTTL) && k.expiry > 0 || o.has(ifTTL) && k.expiry == 0 ||
		o.has(ifLonger) && (k.expiry == 0 || at <= k.expiry) || o.has(ifShorter) && k.expiry > 0 && at >= k.expiry
	if fails {
		s.deviations.FailedConditions++
	}
	return !fails
}

// applyFields applies an access to its hash fields and adds them to r.Fields, without duplicates. It reports
// whether any of them existed.
func (s *simulator) applyFields(k *keyState, a *access, r *Request) (found bool) {
	h, merged, truncated := k.hash, a.options.has(partial), false
	for _, e := range a.fields {
		n, own := h.find(e.id)
		f := &h.fields[n]
		if merged = merged || !own; f.request == s.serial {
			continue
		}
		f.request, found, truncated = s.serial, found || f.live, truncated || e.size > h.limit
		r.Fields = append(r.Fields, Field{Number: n, Counter: f.counter, Size: uint32(min(e.size, h.limit))})
		if a.op == opDeleteFields && f.live {
			f.live, h.live = false, h.live-1
		} else if (a.op == opPutFields || a.op == opOperateField) && !f.live {
			f.live, h.live = true, h.live+1
		}
	}
	if a.op == opPutFields && len(r.Fields) > 1 && len(r.Fields) == len(h.fields) {
		r.Op = workloads.Put
	}
	if merged {
		s.deviations.MergedFields++
	}
	if truncated {
		s.truncated++
	}
	return found
}

func (k *keyState) remove() {
	k.live, k.expiry = false, 0
	for i := 0; k.hash != nil && k.hash.live > 0; i++ {
		if f := &k.hash.fields[i]; f.live {
			f.live, k.hash.live = false, k.hash.live-1
		}
	}
}

// expireAfter sets the key's TTL, or removes it if ttl is zero.
func (k *keyState) expireAfter(now, ttl time.Duration) {
	if k.expiry = 0; ttl > 0 {
		k.expiry = now + ttl
	}
}

// remaining returns the key's TTL, or zero if it has none.
func (k *keyState) remaining(now time.Duration) time.Duration { return max(0, k.expiry-now) }

// guesser decides whether a key existed at the start, for keys that the trace reads without recording the
// response. Class 0 holds the keys whose first change was a write, which suggests a cache miss followed by a
// refill. Class 1 holds the others.
type guesser struct {
	reads   [2]int64   // reads of the guessed keys, per class
	missing [2]float64 // fraction of those reads that should miss
	owed    [2]float64 // misses that have accrued but are not yet assigned to a key
	// counted is set if the server counted its misses. Otherwise a refilled key is in class 0 only if its
	// lookup came after the write.
	counted bool
}

func (g *guesser) class(k *keyState) int {
	if k.refilled && (k.late || g.counted) {
		return 0
	}
	return 1
}

// exists reports whether k existed at the start of the trace, guessing if the trace does not show it.
func (g *guesser) exists(k *keyState) bool {
	if !k.guessed() {
		return k.start == present || k.start == unknown && k.needed
	}
	c, reads := g.class(k), float64(k.earlyReads)
	g.reads[c] += k.earlyReads
	if g.owed[c] += g.missing[c] * reads; g.owed[c] > reads/2 {
		g.owed[c] -= reads
		return false
	}
	return true
}

// calibrated returns a guesser that turns between least and most of the reads that g has seen into misses.
// Within those bounds, it makes exactly the reads of class 0 miss.
func (g *guesser) calibrated(least, most int64) guesser {
	want := float64(max(0, min(max(g.reads[0], least), most)))
	first := min(want, float64(g.reads[0]))
	return guesser{
		counted: true,
		missing: [2]float64{first / float64(max(g.reads[0], 1)), min(1, (want-first)/float64(max(g.reads[1], 1)))},
	}
}
