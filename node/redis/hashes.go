package redis

import (
	"bytes"
	"encoding/binary"
	"slices"

	"headroom/node/redis/resp"
)

// hash is the value of a hash key. Its fields stay in the order of their creation.
//
// Most commands need one field of many. The others therefore stay in their stored form, as runs between the fields that
// find has returned. A command reads no further than it must, so a large hash shows a corrupt part only to those that reach it.
type hash struct {
	packed    []byte // the stored form; fields replaces it once isOpen is set
	isOpen    bool
	fields    []field
	length    int // the fields that are not deleted; valid once isCounted is set
	isCounted bool
	isCorrupt bool           // see Executor.call
	searches  int            // the calls of find
	index     map[string]int // positions in fields, which then has no runs; nil during the first maxLinearSearches
}

// field is one field, or a run.
type field struct {
	name, value []byte
	deleted     bool
	isRun       bool // value holds any number of fields in their stored form
}

// maxLinearSearches is about the number of searches that cost as much as building an index.
const maxLinearSearches = 24

// maxCheckedBytes is the size up to which openHash checks all of a hash.
const maxCheckedBytes = 4 << 10

func (h *hash) reset() {
	clear(h.fields)
	*h = hash{fields: h.fields[:0]}
}

// openHash prepares e.hash, and reports whether the key is a hash or missing.
func (e *Executor) openHash() bool {
	if h := &e.hash; !h.isOpen {
		h.isOpen = true
		h.fields = append(h.fields, field{value: h.packed, isRun: true})
		if len(h.packed) <= maxCheckedBytes {
			h.count()
		}
	}
	return !e.isOtherThan(hashKind)
}

// count returns the number of fields.
func (h *hash) count() int {
	if !h.isCounted {
		h.length, h.isCounted = 0, true
		for range h.all {
			h.length++
		}
	}
	return h.length
}

func (h *hash) isEmpty() bool {
	if h.isCounted {
		return h.length == 0
	}
	return !slices.ContainsFunc(h.fields, func(f field) bool { return !f.deleted && (!f.isRun || len(f.value) > 0) })
}

// locateSized is like CutSized for the string at b[at:], but returns its bounds. If it is corrupt, end exceeds len(b).
// Unlike CutSized, it can be inlined.
func locateSized(b []byte, at int) (start, end int) {
	const maxShift = 21 // a record is smaller than 1 << 28
	size := 0
	for shift := 0; at < len(b) && shift <= maxShift; shift += 7 {
		c := int(b[at])
		at++
		if c < 0x80 {
			return at, at + size + c<<shift
		}
		size += (c - 0x80) << shift
	}
	return 0, len(b) + 1
}

// packedSize returns the length of the stored form.
func (h *hash) packedSize() (size int) {
	if !h.isOpen {
		return len(h.packed)
	}

	var buf [binary.MaxVarintLen64]byte
	sized := func(b []byte) int { return binary.PutUvarint(buf[:], uint64(len(b))) + len(b) }
	for _, f := range h.fields {
		if f.isRun {
			size += len(f.value)
		} else if !f.deleted {
			size += sized(f.name) + sized(f.value)
		}
	}
	return size
}

// appendPacked appends the stored form.
func (h *hash) appendPacked(b []byte) []byte {
	if !h.isOpen {
		return append(b, h.packed...)
	}

	for _, f := range h.fields {
		if f.isRun {
			b = append(b, f.value...)
		} else if !f.deleted {
			b = appendSized(appendSized(b, f.name), f.value)
		}
	}
	return b
}

// all yields the fields that are not deleted, one by one.
func (h *hash) all(yield func(field) bool) {
	for _, f := range h.fields {
		if !f.isRun && !f.deleted && !yield(f) {
			return
		}
		for at, run := 0, f.value; f.isRun && at < len(run); {
			nameStart, nameEnd := locateSized(run, at)
			valueStart, end := locateSized(run, nameEnd)
			if end > len(run) {
				h.isCorrupt = true
				return
			}
			if !yield(field{name: run[nameStart:nameEnd], value: run[valueStart:end]}) {
				return
			}
			at = end
		}
	}
}

// buildIndex replaces the runs by their fields, and indexes all fields.
func (h *hash) buildIndex() {
	h.fields = slices.AppendSeq(make([]field, 0, h.count()), h.all)
	h.index = make(map[string]int, len(h.fields))
	for i, f := range h.fields {
		h.index[string(f.name)] = i
	}
}

// find returns the field with that name, or nil. The result is valid until the next call.
func (h *hash) find(name []byte) *field {
	h.searches++
	if h.searches == maxLinearSearches {
		h.buildIndex()
	}
	if h.index != nil {
		if i, ok := h.index[string(name)]; ok && !h.fields[i].deleted {
			return &h.fields[i]
		}
		return nil
	}

	for i := range h.fields {
		switch f := &h.fields[i]; {
		case f.isRun && h.splitRun(i, name):
			return &h.fields[i+1]
		case !f.isRun && !f.deleted && bytes.Equal(f.name, name):
			return f
		}
	}
	return nil
}

// splitRun reports whether the run h.fields[i] has a field with that name. If so, it moves the field to h.fields[i+1],
// and the rest of the run behind it.
func (h *hash) splitRun(i int, name []byte) bool {
	run := h.fields[i].value
	for at := 0; at < len(run); {
		at = skipOtherFields(run, at, name)
		if at == len(run) {
			break
		}

		nameStart, nameEnd := locateSized(run, at)
		valueStart, end := locateSized(run, nameEnd)
		if end > len(run) {
			h.isCorrupt = true
			break
		}
		if bytes.Equal(run[nameStart:nameEnd], name) {
			found := field{name: run[nameStart:nameEnd], value: run[valueStart:end]}
			h.fields[i].value = run[:at]
			h.fields = slices.Insert(h.fields, i+1, found, field{value: run[end:], isRun: true})
			return true
		}
		at = end
	}
	return false
}

// skipOtherFields skips the fields from run[at] on that plainly have another name, and whose lengths take one byte each.
// Most of the time of a command on a large hash is spent here.
func skipOtherFields(run []byte, at int, name []byte) int {
	var last byte // numbered names differ at their end; an empty name follows its length, which is zero
	if len(name) > 0 {
		last = name[len(name)-1]
	}

	for at < len(run) {
		nameBytes := int(run[at])
		nameEnd := at + 1 + nameBytes
		if nameEnd >= len(run) {
			break
		}

		valueBytes := int(run[nameEnd])
		end := nameEnd + 1 + valueBytes
		mayMatch := run[nameEnd-1] == last && nameBytes == len(name) && bytes.Equal(run[at+1:nameEnd], name)
		if mayMatch || nameBytes|valueBytes >= 0x80 || end > len(run) {
			break
		}
		at = end
	}
	return at
}

func (h *hash) get(name []byte) (value []byte, ok bool) {
	if f := h.find(name); f != nil {
		return f.value, true
	}
	return nil, false
}

// setField sets a field of the open hash, creating the key if necessary. It reports whether the field is new.
func (e *Executor) setField(name, value []byte) (isNew bool) {
	e.kind = hashKind
	e.changed = true

	h := &e.hash
	if f := h.find(name); f != nil {
		f.value = value
		return false
	}

	if h.index != nil {
		h.index[string(name)] = len(h.fields)
	}
	h.fields = append(h.fields, field{name: name, value: value})
	h.length++
	return true
}

// onHash returns a command that calls run if the key is a hash or missing.
func onHash(run func(*Executor, [][]byte)) func(*Executor, [][]byte) resp.Error {
	return func(e *Executor, args [][]byte) resp.Error {
		if !e.openHash() {
			return errWrongType
		}
		run(e, args)
		if len(e.out.Buf) > MaxReplyBytes && !e.command.Writes {
			return ErrLongReply
		}
		return ""
	}
}

func getFields(e *Executor, args [][]byte) {
	for i := 0; i < len(args) && len(e.out.Buf) <= MaxReplyBytes; i++ {
		e.out.BulkOrNull(e.hash.get(args[i]))
	}
}

func getFieldList(e *Executor, args [][]byte) {
	e.out.Array(len(args))
	getFields(e, args)
}

func countFields(e *Executor, _ [][]byte) { e.out.Int(int64(e.hash.count())) }

func hasField(e *Executor, args [][]byte) { e.out.Flag(e.hash.find(args[0]) != nil) }

func fieldLength(e *Executor, args [][]byte) {
	value, _ := e.hash.get(args[0])
	e.out.Int(int64(len(value)))
}

// fieldParts selects the parts of each field that a reply lists.
type fieldParts uint8

const (
	names fieldParts = 1 << iota
	values
	namesAndValues = names | values
)

// list implements HGETALL, HKEYS and HVALS.
func (p fieldParts) list(e *Executor, _ [][]byte) {
	if p == namesAndValues {
		e.out.Map(e.hash.count())
	} else {
		e.out.Array(e.hash.count())
	}
	for f := range e.hash.all {
		p.append(e, f)
	}
}

func (p fieldParts) append(e *Executor, f field) {
	e.work++
	if p&names != 0 {
		e.out.Bulk(f.name)
	}
	if p&values != 0 {
		e.out.Bulk(f.value)
	}
}

// setFields implements HSET and HMSET, which differ in their reply.
func setFields(e *Executor, args [][]byte) resp.Error {
	if len(args)%2 != 0 {
		return ArityError(e.command.Name)
	}
	if !e.openHash() {
		return errWrongType
	}

	var added int64
	for pair := range slices.Chunk(args, 2) {
		if e.setField(pair[0], pair[1]) {
			added++
		}
	}

	if e.command.Name == "hmset" {
		e.out.OK()
	} else {
		e.out.Int(added)
	}
	return ""
}

func setFieldIfAbsent(e *Executor, args [][]byte) {
	absent := e.hash.find(args[0]) == nil
	if absent {
		e.setField(args[0], args[1])
	}
	e.out.Flag(absent)
}

func deleteFields(e *Executor, args [][]byte) {
	var deleted int64
	for _, name := range args {
		if f := e.hash.find(name); f != nil {
			f.deleted = true
			e.hash.length--
			deleted++
			e.changed = true
		}
	}
	e.out.Int(deleted)

	if deleted > 0 && e.hash.isEmpty() {
		e.remove()
	}
}
