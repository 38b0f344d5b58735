package trace

import (
	"cmp"
	"time"

	"headroom/workloads"
)

// presence is whether a key existed when the trace began.
type presence uint8

const (
	unknown presence = iota
	absent
	present
)

// keyType is the type of a record. Redis rejects a command for one type on a key of the other.
type keyType uint8

const (
	noType keyType = iota
	plainType
	hashType
)

// keyType returns the type that an event reads or writes, or noType if it applies to any key.
func (op eventKind) keyType() keyType {
	switch {
	case op.onHash():
		return hashType
	case op == opGet || op == opPut || op == opOperate:
		return plainType
	}
	return noType
}

// keyState is the inferred state of one key. learn fills it in from all accesses to the key; a simulator then
// updates it while going through the same accesses again.
type keyState struct {
	requests   int64
	earlyReads int64         // reads before the first change
	expiry     time.Duration // since the start of the trace; zero means none
	hash       *hashState    // nil unless an access treats the key as a hash
	number     uint32
	initial    int32 // size of the value at the start of the trace; zero if unknown
	written    int32 // size of the first value written
	largest    int32
	start      presence

	needed      bool    // an access before the first change depends on whether the key exists
	changed     bool    // the key was written, incremented or deleted
	replaced    bool    // the key was written or deleted as a whole
	retimed     bool    // the key's TTL may have been changed
	expiryKnown bool    // a lookup found the key's initial TTL
	refilled    bool    // the first change was a write, as after a miss in a cache
	late        bool    // the key's lookup came after a change
	counter     bool    // the trace increments the key
	startsHash  bool    // the key is used as a hash before it is replaced
	plain       bool    // the key is used as a plain value or a counter
	live        bool    // the key exists at the current simulated time
	reset       bool    // the key's type changes during the trace, and its first request is still to come
	stored      keyType // type of the record that the target may hold at the current simulated time
}

// hashState holds the fields of a key.
type hashState struct {
	numbers  map[uint32]uint16 // maps a field's ID to its index in fields
	fields   []fieldState
	readAll  bool  // all fields were read before the first change
	complete bool  // a lookup listed all fields
	limit    int32 // maximum size of a field, so that the hash fits into a record
	live     int   // number of fields that exist at the current simulated time
}

// fieldState is the equivalent of keyState for one field of a hash.
type fieldState struct {
	request                   int64 // serial number of the last request that listed the field
	initial, written, largest int32
	start                     presence
	needed, changed, counter  bool
	live                      bool
}

// find returns the number of a field, adding the field if it is new. If the hash already has
// workloads.MaxFields fields, a new field shares the number of another, and own is false.
func (h *hashState) find(id uint32) (number uint16, own bool) {
	if n, ok := h.numbers[id]; ok {
		return n, true
	}
	if len(h.fields) == workloads.MaxFields {
		return uint16(id % workloads.MaxFields), false
	}
	var f fieldState
	if h.complete {
		f.start = absent
	}
	h.numbers[id], h.fields = uint16(len(h.fields)), append(h.fields, f)
	return uint16(len(h.fields) - 1), true
}

func (h *hashState) field(id uint32) *fieldState {
	n, _ := h.find(id)
	return &h.fields[n]
}

// learn updates k with the next access to the key.
func (k *keyState) learn(a *access) {
	if a.op.onHash() {
		if k.hash == nil {
			k.hash = &hashState{numbers: map[uint32]uint16{}}
		}
		k.startsHash = k.startsHash || !k.replaced && k.initial == 0
	} else {
		k.largest = max(k.largest, int32(a.size))
	}
	if a.op.isLookup() {
		k.learnLookup(a)
		return
	}
	k.requests, k.plain = k.requests+1, k.plain || a.op.keyType() == plainType
	k.learnFields(a)
	switch {
	case a.op.reads() && !k.changed:
		k.needed, k.earlyReads = true, k.earlyReads+1
		k.learnSize(a)
	case a.op.reads():
	case a.op == opTouch:
		k.needed, k.retimed = k.needed || !k.changed, true
	default:
		if !k.changed {
			k.needed = k.needed || a.options.has(ifPresent)
			k.changed, k.refilled = true, a.op != opDelete && a.op != opDeleteFields
		}
		k.counter = k.counter || a.op == opOperate
		if a.op == opPut || a.op == opDelete {
			k.replaced, k.retimed, k.written = true, k.retimed || !a.options.has(keepTTL), cmp.Or(k.written, int32(a.size))
		}
	}
}

// learnSize infers the key's initial presence and size from a read or lookup that precedes any change.
func (k *keyState) learnSize(a *access) {
	switch {
	case k.start == present && k.initial > 0:
	case a.size == 0 && k.start == unknown:
		k.start = absent
	case a.size > 0 && a.op.onHash(), a.size == unknownSize && a.op.isLookup(): // a lookup without a size found another type
		k.start = present
	case a.size > 0:
		k.start, k.initial = present, int32(a.size)
	}
}

func (k *keyState) learnFields(a *access) {
	if a.op == opGetAll && !k.changed {
		k.hash.readAll = true
	}
	for _, e := range a.fields {
		f := k.hash.field(e.id)
		if a.op == opGetFields {
			f.needed = f.needed || !f.changed && !k.replaced
			continue
		}
		f.changed, f.counter = true, f.counter || a.op == opOperateField
		f.written, f.largest = cmp.Or(f.written, e.size), max(f.largest, e.size)
	}
}

// learnLookup infers the key's initial state from a lookup, ignoring anything that earlier requests may have
// changed.
func (k *keyState) learnLookup(a *access) {
	if k.late = k.late || k.changed; !k.changed {
		k.learnSize(a)
	}
	if !k.retimed && a.size != 0 && !k.expiryKnown && (a.ttl > 0 || a.options.has(noTTL)) {
		if k.expiryKnown = true; a.ttl > 0 { // no request of the trace has set this TTL
			k.start, k.expiry = present, a.at+a.ttl
		}
	}
	if a.op != opFields || k.replaced {
		return
	}
	k.hash.complete = k.hash.complete || !a.options.has(partial)
	for _, e := range a.fields {
		if f := k.hash.field(e.id); !f.changed {
			k.start, f.start, f.initial = present, present, e.size
		}
	}
	for i := range k.hash.fields {
		if f := &k.hash.fields[i]; f.start == unknown && !f.changed && k.hash.complete {
			f.start = absent
		}
	}
}

// guessed reports whether the key's initial presence must be guessed: the trace reads the key but does not
// show whether it existed.
func (k *keyState) guessed() bool { return k.start == unknown && k.earlyReads > 0 }

// settle finalizes the key's initial state, given whether the key exists at the start of the trace. It
// reports whether it had to assume a size.
func (k *keyState) settle(exists bool, sizes sizeRules) (assumed bool) {
	k.live, k.counter, k.changed = exists, k.counter && k.hash == nil, false
	if !exists {
		k.initial, k.expiry = 0, 0
	} else if !k.startsHash && k.initial == 0 {
		k.initial, assumed = cmp.Or(k.written, sizes.value), !k.counter
	}
	k.initial, k.written = min(k.initial, sizes.limit), min(k.written, sizes.limit)
	if k.largest = min(max(k.largest, k.initial), sizes.limit); k.hash == nil {
		return assumed
	}
	if exists && k.startsHash {
		k.stored = hashType
	} else if exists {
		k.stored = plainType
	}
	k.reset = k.plain || k.stored == plainType
	assumed = k.hash.settle(exists && k.startsHash, sizes) || assumed
	var first, largest int32
	for _, f := range k.hash.fields {
		first, largest = first+min(cmp.Or(f.initial, f.written), k.hash.limit), largest+min(max(f.largest, 1), k.hash.limit)
	}
	k.written, k.largest = max(k.written, first), max(k.largest, largest)
	return assumed
}

// sizeRules holds the sizes to assume for a value and a field of unknown size, and the maximum record size.
type sizeRules struct{ value, field, limit int32 }

// settle finalizes the initial state of the fields, as keyState.settle does for the key.
func (h *hashState) settle(exists bool, sizes sizeRules) (assumed bool) {
	assume := func(f *fieldState) {
		f.start, f.initial, assumed = present, cmp.Or(f.written, sizes.field), assumed || !f.counter
		f.live, h.live = true, h.live+1
	}
	for i := range h.fields {
		switch f := &h.fields[i]; {
		case !exists:
			f.initial = 0
		case f.start == present:
			f.live, h.live = true, h.live+1
		case f.start == unknown && (f.needed || h.readAll && f.changed):
			assume(f)
		}
	}
	if exists && h.live == 0 { // a hash has at least one field
		assume(h.field(0))
	}
	total := int64(0)
	for i := range h.fields {
		f := &h.fields[i]
		f.largest = max(f.largest, f.initial)
		total += int64(max(f.largest, 1))
	}
	if h.limit = sizes.limit; total > int64(sizes.limit) {
		h.limit /= int32(len(h.fields))
	}
	return assumed
}

// preload returns the write that gives the key its initial state. The write's TTL is the key's expiry time,
// measured from the start of the trace.
func (k *keyState) preload() Request {
	r := Request{Op: workloads.Put, Shape: k.shape(k.startsHash), TTL: k.expiry, Size: uint32(k.initial)}
	for i := 0; k.startsHash && i < len(k.hash.fields); i++ {
		if f := &k.hash.fields[i]; f.live {
			r.Fields = append(r.Fields, Field{Number: uint16(i), Counter: f.counter, Size: uint32(min(f.initial, k.hash.limit))})
		}
	}
	return r
}

func (k *keyState) shape(hash bool) Shape {
	switch {
	case hash:
		return Hash
	case k.counter:
		return Counter
	}
	return Value
}
