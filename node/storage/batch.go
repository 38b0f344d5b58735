package storage

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"headroom/node/record"
)

// A Scan of a device ends early at this size of the bodies, or after this time, which is well below a client's timeout.
const (
	maxScanBytes = 512 << 10
	maxScanTime  = 250 * time.Millisecond
)

// Batch is a request for GetBatch.
type Batch struct {
	// Digests are the records to read, all of one partition.
	Digests []record.Digest
	// MaxBytes ends the batch after the record with which the bodies reach about this size.
	MaxBytes int
	// Background makes the batch wait for other background batches while the device is at its limit. Any other batch
	// starts at once, if necessary with fewer reads in flight.
	Background bool
	// ShouldStop, if not nil, ends the batch early by returning true. Its calls are not concurrent.
	ShouldStop func() bool
}

// GetBatch reads records concurrently, with as many reads in flight as their device serves without congestion. It
// returns the results for a prefix of b.Digests, at least one if there is a digest. The caller owns the bodies.
// Like Get, it bypasses the read cache.
func (e *Engine) GetBatch(b Batch) []GetResult {
	r := batchRead{Batch: b, engine: e}
	r.copyBuffered()
	if len(r.onDevice) == 0 {
		return r.results
	}

	slot := e.DeviceSlotOf(b.Digests[0].Partition())
	if v := e.log.volumes[slot]; v != nil && !e.log.cfg.SerialIO {
		r.readConcurrently(v)
	} else {
		r.depth = 1
		r.readSerially()
	}

	if r.numStarted < len(r.onDevice) {
		return r.results[:r.onDevice[r.numStarted].index]
	}
	return r.results
}

// batchRead is the state of one call of GetBatch.
type batchRead struct {
	Batch
	engine      *Engine
	results     []GetResult
	onDevice    []deviceRead // the records that are not in memory, in the order of Digests
	deviceBytes int          // the expected size of their bodies
	depth       int          // the number of reads that may be in flight

	mu         sync.Mutex // guards numStarted and the calls of ShouldStop
	numStarted int        // the reads in onDevice[:numStarted] have started
}

// deviceRead is the read of one record of a batch.
type deviceRead struct {
	index     int // the position in Batch.Digests
	startedAt time.Time
	took      time.Duration
}

// copyBuffered selects the records that fit in MaxBytes. It copies those in memory, and lists the others in onDevice.
func (r *batchRead) copyBuffered() {
	r.results = make([]GetResult, 0, len(r.Digests))
	r.onDevice = make([]deviceRead, 0, len(r.Digests))
	copiedBytes := 0
	for i := range r.Digests {
		meta, body, found, ready := r.engine.getBuffered(&r.Digests[i])
		r.results = append(r.results, GetResult{Meta: meta, Body: body, Found: found})
		copiedBytes += len(body)

		if !ready {
			r.onDevice = append(r.onDevice, deviceRead{index: i})
			r.deviceBytes += r.engine.BodySize(&r.Digests[i])
		}
		if copiedBytes+r.deviceBytes >= r.MaxBytes {
			return
		}
	}
}

// getBuffered is like GetNonblocking, but bypasses the read cache.
func (e *Engine) getBuffered(d *record.Digest) (m record.Meta, body []byte, ok, ready bool) {
	if !e.GetMayBlock() {
		return e.GetNonblocking(d, nil)
	}
	return e.getFromLog(d, nil, readBuffered)
}

// readConcurrently reads the records within the device's budget.
func (r *batchRead) readConcurrently(v *volume) {
	r.depth = v.batchBudget.acquire(len(r.onDevice), r.Background)

	if r.depth == 1 {
		r.readSerially()
	} else if reader := v.batchReaders.take(r.engine, int(v.slot)); reader != nil {
		r.readThrough(reader)
		v.batchReaders.put(reader)
	} else {
		var wg sync.WaitGroup
		for range r.depth {
			wg.Go(r.readSerially)
		}
		wg.Wait()
	}

	var total time.Duration
	for _, read := range r.onDevice {
		total += read.took
	}
	v.batchBudget.free(r.depth, r.Background, total/time.Duration(r.numStarted))
}

// startNext returns the next read to perform, or nil at the end of the batch.
func (r *batchRead) startNext() *deviceRead {
	r.mu.Lock()
	defer r.mu.Unlock()

	// The first reads always start, because together they take no longer than one.
	stopped := r.numStarted >= r.depth && r.ShouldStop != nil && r.ShouldStop()
	if stopped || r.numStarted == len(r.onDevice) {
		return nil
	}

	read := &r.onDevice[r.numStarted]
	read.startedAt = time.Now()
	r.numStarted++
	return read
}

// readSerially performs one read at a time until the batch ends. Several goroutines may run it.
func (r *batchRead) readSerially() {
	for read := r.startNext(); read != nil; read = r.startNext() {
		result := &r.results[read.index]
		result.Meta, result.Body, result.Found = r.engine.Get(&r.Digests[read.index], nil)
		read.took = time.Since(read.startedAt)
	}
}

// readThrough performs all reads in the calling goroutine, with many in each system call.
func (r *batchRead) readThrough(reader *Reader) {
	bodies := make([]byte, 0, r.deviceBytes)
	inFlight := 0
	finish := func(got *GetResult) {
		read := got.Tag.(*deviceRead)
		read.took = time.Since(read.startedAt)
		inFlight--

		start := len(bodies)
		bodies = append(bodies, got.Body...)
		r.results[read.index] = GetResult{Meta: got.Meta, Body: slices.Clip(bodies[start:]), Found: got.Found}
	}

	for {
		for inFlight < r.depth {
			read := r.startNext()
			if read == nil {
				break
			}
			inFlight++
			reader.Get(&r.Digests[read.index], read, finish)
		}
		if inFlight == 0 {
			return
		}

		// Collect further completions first, so that the next system call submits more reads.
		reader.Wait(nil, finish)
		for inFlight > r.depth/2 && reader.HasCompletion() {
			reader.Wait(nil, finish)
		}
	}
}

// scanFromLog implements Scan for bodies on devices. It lists the records under the partition's lock, and then reads
// their bodies. For a record that cannot be read, fn gets Meta.Unreadable and no body.
func (e *Engine) scanFromLog(p int, c Cursor, max int, fn func(d *record.Digest, m *record.Meta, body []byte)) (Cursor, bool) {
	// The extra capacity is there because ScanMeta may visit a few more than max records.
	digests := make([]record.Digest, 0, max+max/4)
	next, done := e.ScanMeta(p, c, max, func(d *record.Digest, _ *record.Meta) { digests = append(digests, *d) })
	slices.SortFunc(digests, func(a, b record.Digest) int { return cmp.Compare(a.Place(), b.Place()) })

	// A simulation must not depend on real time.
	began := time.Now()
	isLate := func() bool { return !e.log.cfg.SerialIO && time.Since(began) >= maxScanTime }

	for len(digests) > 0 {
		results := e.GetBatch(Batch{Digests: digests, MaxBytes: maxScanBytes, ShouldStop: isLate})
		for i := range results {
			if r := &results[i]; r.Found {
				fn(&digests[i], &r.Meta, r.Body)
			}
		}

		// Large records or a slow device end the call early, but only after all records with the same position.
		last := ScanPosition(&digests[len(results)-1])
		digests = digests[len(results):]
		if later := slices.IndexFunc(digests, func(d record.Digest) bool { return ScanPosition(&d) > last }); later >= 0 {
			digests = digests[:later]
			next, done = last+1, false
		}
	}
	return next, done
}
