package storage

import (
	"slices"

	"headroom/node/disk"
	"headroom/node/record"
)

// As long as a device completes reads within 2 ms, the server serves its gets with one to eight Readers. Each is a
// goroutine with an io_uring of its own and up to 128 reads in flight. It waits in Go's poller, like the connections,
// so one thread can serve both. A slower device, or one without io_uring, is read by 32 goroutines, each one record
// at a time.

// Reader reads records from one device on behalf of one goroutine. It keeps many reads in flight without a goroutine
// for each. Only the owning goroutine may call its methods, except for the wake-up method Wake.
type Reader struct {
	engine        *Engine
	volume        *volume
	stream        *disk.Stream
	mode          readMode
	pending       [disk.StreamDepth][]pendingRead // for each read of the stream, the gets that wait for it
	locs          [disk.StreamDepth]uint64        // the location of each read that further gets may join, or zero
	body          []byte                          // reused buffer for a body that is copied from memory or expanded
	bytesInFlight int                             // total size of the records that gets wait for
	result        GetResult                       // the argument of done, kept here to save an allocation
}

// maxReadBytes is the number of bytes in flight at which a Reader starts no further read.
const maxReadBytes = 16 << 20

// maxMergedGets limits the gets that share one read, and thus the gets that a hung device can accumulate.
const maxMergedGets = 32

// pendingRead is a get that waits for its device.
type pendingRead struct {
	tag    any
	digest record.Digest
	record locatedRecord
}

// GetResult is the result of a get; see Engine.GetCached. It is valid only during the callback that receives it.
type GetResult struct {
	Tag   any // as given to Get
	Meta  record.Meta
	Body  []byte
	Found bool
}

// Reader returns a reader for the device in slot. It returns nil if the device does not support streams; the caller
// then uses GetCached from several goroutines.
func (e *Engine) Reader(slot int) *Reader { return e.newReader(slot, readDevice|readCached) }

func (e *Engine) newReader(slot int, mode readMode) *Reader {
	if !e.GetMayBlock() || e.log.volumes[slot] == nil {
		return nil
	}
	v := e.log.volumes[slot]
	d, ok := v.dev.(disk.Streamer)
	if !ok {
		return nil
	}
	s := d.Stream()
	if s == nil {
		return nil
	}
	return &Reader{engine: e, volume: v, stream: s, mode: mode}
}

// IsDeviceFast reports whether the device is fast enough for a stream; see disk.Stream.
func (r *Reader) IsDeviceFast() bool { return r.stream.IsDeviceFast() }

// FreeSlots returns the number of further gets that may be started.
func (r *Reader) FreeSlots() int {
	if r.bytesInFlight >= maxReadBytes {
		return 0
	}
	return r.stream.FreeSlots()
}

// Busy reports whether a get is in flight.
func (r *Reader) Busy() bool { return r.stream.Busy() }

// HasCompletion reports whether the next Wait has a completion to handle without waiting.
func (r *Reader) HasCompletion() bool { return r.stream.HasCompletion() }

// Get starts a get. The result is passed to done, either at once or by Wait. The caller passes the same function to
// Wait.
func (r *Reader) Get(d *record.Digest, tag any, done func(a *GetResult)) {
	located, found := r.engine.locate(d, r.body[:0], r.mode)
	switch {
	case !found || located.bodyReady:
		r.body = located.body[:0]
		r.result = GetResult{Tag: tag, Meta: located.meta, Body: located.body, Found: found}
		done(&r.result)
	case located.slot() != int(r.volume.slot) || !r.startRead(d, &located, tag):
		r.getBlocking(d, tag, done)
	}
}

// startRead starts the device read for a record, or joins one that is in flight. It reports whether it could.
func (r *Reader) startRead(d *record.Digest, located *locatedRecord, tag any) bool {
	v := r.volume
	if v.isInPieces(located.size) {
		return false
	}

	i := slices.Index(r.locs[:], located.loc)
	if i < 0 || r.pending[i][0].record.seq != located.seq {
		_, block, off := splitLoc(located.loc)
		from, to := v.alignedRange(off, located.size)
		var ok bool
		if i, ok = r.stream.StartRead(to-from, v.blockOffset(block)+int64(from)); !ok {
			return false
		}
		v.reads.Add(1)
	}

	r.pending[i] = append(r.pending[i], pendingRead{tag: tag, digest: *d, record: *located})
	r.bytesInFlight += int(located.size)
	r.locs[i] = 0
	if len(r.pending[i]) < maxMergedGets && r.engine.usesCache(v, r.mode) {
		r.locs[i] = located.loc
	}
	return true
}

// getBlocking serves a get with a blocking read, for the rare cases that startRead does not handle.
func (r *Reader) getBlocking(d *record.Digest, tag any, done func(a *GetResult)) {
	a := GetResult{Tag: tag}
	a.Meta, a.Body, a.Found, _ = r.engine.getFromLog(d, r.body[:0], r.mode)
	r.body = a.Body[:0]
	done(&a)
}

// Wait submits the started gets to the device, and waits until a get completes or Wake is called.
// It does not wait if stay returns false. A call of Wake is not missed if it comes during or after the call of stay.
// Wait calls done for the gets of at most two completed reads; the next Wait reports further ones at once.
func (r *Reader) Wait(stay func() bool, done func(a *GetResult)) {
	r.stream.Wait(stay, func(i int, part []byte, err error) { r.finishRead(i, part, err, done) })
}

// finishRead ends the gets that wait for a read. If the device did not return the expected record, it has failed, or the
// record has moved or is corrupt. A blocking read then finds out which.
func (r *Reader) finishRead(i int, part []byte, err error, done func(a *GetResult)) {
	gets := r.pending[i]
	r.pending[i] = gets[:0]
	r.locs[i] = 0
	r.bytesInFlight -= len(gets) * int(gets[0].record.size)

	var body []byte
	if err != nil {
		err = r.volume.readFailed(err)
	} else {
		r.volume.readSucceeded()
		body, err = r.verify(&gets[0], part)
	}
	if err == nil && r.engine.usesCache(r.volume, r.mode) {
		r.engine.readCache.offer(&gets[0].digest, gets[0].record.logPlace, body)
	}

	for k := range gets {
		get := &gets[k]
		if err != nil {
			r.getBlocking(&get.digest, get.tag, done)
			continue
		}
		r.result = GetResult{Tag: get.tag, Meta: get.record.meta, Body: body, Found: true}
		done(&r.result)
	}
}

// verify returns the original body of a get's record, given the part of its block that was read.
func (r *Reader) verify(get *pendingRead, part []byte) (body []byte, err error) {
	v := r.volume
	_, n, off := splitLoc(get.record.loc)
	seed := v.checksumSeed(n, get.record.seq)
	var s storedRecord
	if !s.parse(part, v.alignDown(off), off, seed) || s.digest != get.digest || s.meta.Version != get.record.meta.Version {
		return nil, errCorrupt
	}

	if dict := get.record.dictionary; dict != nil {
		r.body, err = dict.Decompress(r.body[:0], s.body)
		return r.body, err
	}
	return s.body, nil
}

// Wake wakes the owner if it is in Wait, and otherwise does nothing. Any goroutine may call it.
func (r *Reader) Wake() { r.stream.Wake() }

// Close frees the reader. No get may be in flight, unless the device has been marked failed.
func (r *Reader) Close() error { return r.stream.Close() }
