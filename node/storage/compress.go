package storage

import (
	"sync"

	"headroom/node/cluster"
	"headroom/node/compression"
	"headroom/node/internal/buffers"
	"headroom/node/record"
)

// A body is compressed before its partition is locked, and expanded whenever it is read. Only AppendCompressed returns the
// compressed form.

// dictionarySlot identifies a dictionary in the index, for as long as the engine is open.
type dictionarySlot uint8

const (
	noDictionary   dictionarySlot = 0                                 // the body is not compressed
	lostDictionary dictionarySlot = 2*compression.MaxDictionaries + 1 // the engine does not have the body's dictionary
)

// encoding describes how a body is stored. The zero value means uncompressed.
type encoding struct {
	// sizeFraction is the compressed size as a fraction of the original size, in units of 1/256. The index has no space
	// for the original size itself.
	sizeFraction uint8
	dictionary   dictionarySlot
}

// encodingFor returns the encoding of a compressed body, given its stored and original sizes in bytes. The fraction
// is rounded to the nearest 1/256, and capped so that it fits in a byte.
func encodingFor(slot dictionarySlot, stored, original int) encoding {
	fraction := (256*stored + original/2) / original
	return encoding{sizeFraction: uint8(min(fraction, 255)), dictionary: slot}
}

// ratio returns the original size divided by the stored size.
func (enc encoding) ratio() float64 {
	if enc.sizeFraction == 0 {
		return 1
	}
	return 256 / float64(enc.sizeFraction)
}

// originalSize returns the length of the body that a read returns; see Engine.BodySize.
func (en *entry) originalSize() int {
	if en.sizeFraction == 0 {
		return int(en.size)
	}
	return int(en.size * 256 / uint32(en.sizeFraction))
}

// storedBody is a body in the form in which it is stored.
type storedBody struct {
	data []byte
	encoding
}

// dictionary is a dictionary that the engine uses.
type dictionary struct {
	*compression.Dictionary
	slot     dictionarySlot
	retiring bool // see compression.Entry; compressor.mu guards it
}

// compress returns the form in which to store body. The result aliases body or *buf.
func (d *dictionary) compress(buf *[]byte, body []byte) storedBody {
	var ok bool
	if *buf, ok = d.Compress((*buf)[:0], body); !ok {
		return storedBody{data: body}
	}
	return storedBody{*buf, encodingFor(d.slot, len(*buf), len(body))}
}

// appendOriginal appends the original form of a stored body to dst. d is nil if the body is not compressed.
func (d *dictionary) appendOriginal(dst, stored []byte) ([]byte, error) {
	if d == nil {
		return buffers.Append(dst, stored), nil
	}
	return d.Decompress(dst, stored)
}

// appendOriginal appends the body of a record that is kept in memory to dst. If it cannot expand the body, it sets
// m.Unreadable.
func (e *Engine) appendOriginal(dst []byte, en *entry, m *record.Meta) []byte {
	if en.dictionary == lostDictionary {
		return dst
	}
	dst, err := e.compressor.dictionaryAt(en.dictionary).appendOriginal(dst, e.body(en))
	if err != nil {
		m.Unreadable = true
	}
	return dst
}

// originalBody is like appendOriginal, but copies the body only if it is compressed. The result is valid until the
// partition is unlocked or buf is used again.
func (e *Engine) originalBody(buf *expansionBuffer, en *entry, m *record.Meta) []byte {
	if en.dictionary == noDictionary {
		return e.body(en)
	}
	if buf.scratch == nil {
		buf.scratch = takeScratch()
	}
	*buf.scratch = e.appendOriginal((*buf.scratch)[:0], en, m)
	return *buf.scratch
}

// Dictionary returns the dictionary with which writes are compressed, or nil.
func (e *Engine) Dictionary() *compression.Dictionary {
	if d := e.compressor.forWrites.Load(); d != nil {
		return d.Dictionary
	}
	return nil
}

// AppendCompressed appends the stored form of a record's version v, whose body is original, to dst. It returns false unless
// that version is stored, and compressed with Dictionary. It never waits for a device, but compresses original again instead.
func (e *Engine) AppendCompressed(dst []byte, d *record.Digest, v record.Version, original []byte) (out []byte, ok bool) {
	var en entry
	var l locatedRecord
	sh, exists := e.lockAndLookup(d, &en)
	dict := e.compressor.forWrites.Load()
	isCompressed := exists && dict != nil && en.dictionary == dict.slot && en.version() == v

	out = dst
	if isCompressed && !e.GetMayBlock() {
		out, ok = append(dst, e.body(&en)...), true
	} else if isCompressed {
		device := e.describeLocked(&en, &l)
		if device != nil {
			out, ok = device.copyBufferedBody(&l, dst)
		}
	}
	sh.mu.Unlock()

	if isCompressed && !ok {
		return dict.Compress(dst, original)
	}
	return out, ok
}

// expansionBuffer is a scratch buffer that is taken when it is first needed.
type expansionBuffer struct{ scratch *[]byte }

func (b *expansionBuffer) free() {
	if b.scratch != nil {
		putScratch(b.scratch)
	}
}

var scratchBuffers = sync.Pool{New: func() any { return new([]byte) }}

func takeScratch() *[]byte { return scratchBuffers.Get().(*[]byte) }
func putScratch(b *[]byte) { scratchBuffers.Put(b) }

// CompressionStats describes the effect of compression.
type CompressionStats struct {
	Dictionaries int
	Retiring     int     // dictionaries that are deleted once their records have been compressed with a newer one
	Ratio        float64 // the original size of all bodies divided by their stored size; 1 if there are none
	Busy         bool    // a dictionary is being trained, or stored records are being compressed with it
}

// Compression returns the engine's CompressionStats. If there are dictionaries, it locks each partition briefly.
func (e *Engine) Compression() CompressionStats {
	s := *e.compressor.stats.Load()
	s.Busy = e.compressor.busy.Load()
	var stored, saved int64
	for p := 0; p < cluster.Partitions && s.Dictionaries > 0; p++ {
		sh := &e.shards[p]
		sh.mu.Lock()
		stored += sh.bytes
		saved += sh.savedBytes
		sh.mu.Unlock()
	}
	s.Ratio = 1 + float64(saved)/float64(max(stored, 1))
	return s
}
