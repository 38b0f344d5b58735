package drive

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"headroom/loadgen/target"
)

const (
	// bulkOpsInFlight is the greatest pipeline depth of the bulk phases, Load and ReadBack, over all lanes. It covers a
	// few round trips to every node. A slow target gets fewer requests; see adjustWindow.
	bulkOpsInFlight = 256
	// initialPacedOps is the pipeline depth with which a pacedJob begins.
	initialPacedOps = 8
	// Load writes in batches if that is faster for the target. A batch has at most loadBatchBytes, and at
	// most batchesInFlight are in flight over all lanes. Batches grow as long as they complete in a
	// small part of their deadline; see adjustBatchSize.
	loadBatchBytes  = 256 << 10
	batchesInFlight = 16
	// bulkTimeout ends a bulk phase in which nothing has succeeded for this long. A cluster of four nodes forms again
	// after a failure in a tenth of this time.
	bulkTimeout = 30 * time.Second
	// permanentErrorTimeout replaces bulkTimeout after an error that a retry cannot fix. If nothing has
	// succeeded yet, the phase ends at once. One second covers the failover from a master to a replica.
	permanentErrorTimeout = time.Second
	// retryDelay is the delay between attempts on one key.
	retryDelay = 20 * time.Millisecond
)

var errNoAnswer = errors.New("no answer")

// BulkProgress is the progress of Load or ReadBack.
type BulkProgress struct {
	Done, Total int64
	Left        time.Duration // estimated from the rate so far
}

// bulkJob supplies the keys and requests of a bulk phase, and handles the responses. A bulk phase, such as Load or
// ReadBack, visits many keys as fast as possible and is not measured.
type bulkJob interface {
	// next returns the next key of a lane, false when there is none.
	next(lane int) (key uint64, ok bool)
	// prepare fills in op, whose Token and Timeout are already set. Any earlier attempt on the key has ended.
	prepare(op *target.Op, it *bulkItem, buf []byte)
	// handleResult handles the result of an attempt. It returns false if the key must be retried.
	handleResult(it *bulkItem, r *target.Result) bool
}

// pacedJob is a bulkJob that limits its own speed.
type pacedJob interface {
	// mustWait reports whether it is too early for the next key.
	mustWait(now time.Duration) bool
}

// bulkItem is the state of one key whose request is in flight during a bulk phase.
type bulkItem struct {
	key uint64
	pendingWrite
	entryBefore   auditEntry    // the key's audit entry when the read was submitted
	ackedMS       uint32        // when the key's last write was acknowledged
	startedAt     time.Duration // set only by the read-back
	fields        []batchItem   // the fields of a hash that is written
	reservedBytes int64         // the bytes of memory growth reserved from Driver.quota
	ended         bool          // endAttempt has handled the result
}

// bulkSlot holds the keys of one operation in flight: a single key, or all keys of a batch.
type bulkSlot []bulkItem

// bulkPhase runs a job with a full pipeline and retries.
type bulkPhase struct {
	driver          *Driver
	job             bulkJob
	maxBatchKeys    int // the maximum number of keys in one operation
	lanes, inFlight int // inFlight is the pipeline depth over all lanes

	mu          sync.Mutex // guards all below
	keysDone    int64
	lastSuccess time.Duration
	lastErr     error
}

type bulkLane struct {
	phase      *bulkPhase
	index      int
	targetLane target.Lane
	op         target.Op // reused, so that a load allocates nothing per record
	buf        []byte    // holds the values of one operation
	keys       []uint64  // reused for the keys of each batch
	values     [][]byte
	wake       chan struct{}
	maxBatches int        // the maximum number of batches in flight
	mu         sync.Mutex // guards all below
	slots      []bulkSlot
	sentAt     []time.Duration // when the operation in each slot was submitted
	batchSize  int             // the number of keys in the next operation
	window     int             // the number of slots that may be busy
	slowedAt   time.Duration   // when the window last shrank
	exhausted  bool            // the job has no new key for this lane
	freeSlots  []uint32
	retries    []pendingRetry // ordered by time, because every retry has the same delay
}

type pendingRetry struct {
	key     uint64
	retryAt time.Duration
}

// runBulk runs j on all lanes, with up to batch keys per operation. It returns when all keys are done,
// ctx ends, or nothing has succeeded for bulkTimeout.
func (d *Driver) runBulk(ctx context.Context, j bulkJob, batch int, total int64, progress func(BulkProgress)) error {
	b := &bulkPhase{driver: d, job: j, maxBatchKeys: batch, lanes: d.cfg.Lanes, inFlight: bulkOpsInFlight, lastSuccess: d.clock.Now()}
	_, isLoad := j.(*loadJob)
	_, isPreload := j.(*preloadJob)
	loading := isLoad || isPreload

	// Pending replies count towards the memory of some targets, so a deep pipeline of reads could evict records.
	if t, ok := d.cfg.Target.(target.ReplyLimiter); ok && !loading {
		b.inFlight = max(1, min(bulkOpsInFlight, t.MaxReplyBytes()/int(d.sizeMoments.mean)))
		b.lanes = min(b.lanes, b.inFlight)
	}
	if pass, ok := j.(*passJob); ok && pass.PipelineDepth > 0 {
		b.lanes = 1
		b.inFlight = min(b.inFlight, pass.PipelineDepth)
	}

	began := b.lastSuccess
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	var wg sync.WaitGroup
	for i := range b.lanes {
		l, err := b.newLane(i)
		if err != nil {
			cancel(err)
			break
		}
		wg.Go(func() {
			l.run(ctx)
			l.targetLane.Close()

			l.mu.Lock()
			defer l.mu.Unlock()
			if loading {
				d.lastLoadBatchSize.Store(int64(l.batchSize))
			}
		})
	}

	done := make(chan struct{})
	go func() {
		wg.Wait()
		close(done)
	}()

	tick := time.NewTicker(200 * time.Millisecond)
	defer tick.Stop()
	for {
		select {
		case <-done:
			b.reportProgress(began, total, progress)
			return context.Cause(ctx)
		case <-tick.C:
			b.reportProgress(began, total, progress)
			if err := b.checkStalled(); err != nil {
				cancel(err)
			}
		}
	}
}

func (b *bulkPhase) reportProgress(began time.Duration, total int64, progress func(BulkProgress)) {
	if progress == nil {
		return
	}
	b.mu.Lock()
	p := BulkProgress{Done: b.keysDone, Total: total}
	b.mu.Unlock()
	if p.Done > 0 {
		p.Left = time.Duration(float64(b.driver.clock.Now()-began) / float64(p.Done) * float64(total-p.Done))
	}
	progress(p)
}

// checkStalled returns an error if the phase has made no progress for too long.
func (b *bulkPhase) checkStalled() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	idle := b.driver.clock.Now() - b.lastSuccess
	if target.IsPermanent(b.lastErr) && (b.keysDone == 0 || idle > permanentErrorTimeout) {
		return b.lastErr
	}
	if idle < bulkTimeout {
		return nil
	}
	if b.lastErr == nil {
		b.lastErr = errNoAnswer
	}
	return fmt.Errorf("the target completed nothing for %v: %w", bulkTimeout, b.lastErr)
}

func (b *bulkPhase) newLane(i int) (*bulkLane, error) {
	n := evenShare(b.inFlight, i, b.lanes)
	l := &bulkLane{
		phase:      b,
		index:      i,
		slots:      make([]bulkSlot, n),
		sentAt:     make([]time.Duration, n),
		batchSize:  max(1, min(b.maxBatchKeys, int(b.driver.lastLoadBatchSize.Load()))),
		maxBatches: evenShare(batchesInFlight, i, b.lanes),
		buf:        make([]byte, b.maxBatchKeys*int(b.driver.cfg.Workload.ValueSize.Max)),
		wake:       make(chan struct{}, 1),
	}
	l.window = n
	if _, isPaced := b.job.(pacedJob); isPaced {
		l.window = min(n, max(initialPacedOps/b.lanes, 1))
	}
	for s := range l.slots {
		l.freeSlots = append(l.freeSlots, uint32(s))
	}
	var err error
	l.targetLane, err = b.driver.cfg.Target.NewLane(n, l.complete)
	return l, err
}

// run submits keys until all are done and nothing is in flight. When ctx ends it stops submitting;
// closing the target's lane then completes the operations in flight.
func (l *bulkLane) run(ctx context.Context) {
	idle := time.NewTicker(retryDelay)
	defer idle.Stop()

	for ctx.Err() == nil {
		slot, state := l.fillSlot()
		switch state {
		case slotNoMoreKeys:
			return
		case slotWait:
			l.targetLane.Flush()
			select {
			case <-l.wake:
			case <-idle.C:
			}
			continue
		}

		// The quota keeps writes within the target's free memory. The operations so far are sent while this one waits.
		op := l.prepare(slot)
		for !l.phase.driver.quota.Take(op.MemoryGrowth) {
			l.targetLane.Flush()
			select {
			case <-ctx.Done():
				return
			case <-idle.C:
			}
		}
		l.slots[slot][0].reservedBytes = op.MemoryGrowth // the first key holds the whole operation's reservation

		if err := l.targetLane.Submit(op); err != nil {
			if errors.Is(err, target.ErrFull) {
				err = nil // back pressure is not an error, and the keys are retried
			} else { // the next keys would be rejected too
				l.targetLane.Flush()
				<-idle.C
			}
			l.complete(&target.Result{Token: uint64(slot), Outcome: target.Failed, Err: err})
		}
	}
	l.targetLane.Flush()
}

// prepare builds the request for the keys in a slot.
func (l *bulkLane) prepare(slot uint32) *target.Op {
	s, size := l.slots[slot], int(l.phase.driver.cfg.Workload.ValueSize.Max)
	op := &l.op
	*op = target.Op{Token: uint64(slot), Key: s[0].key, Timeout: l.phase.driver.cfg.Deadline, Fields: op.Fields[:0]}
	if len(s) == 1 {
		l.phase.job.prepare(op, &s[0], l.buf)
		return op
	}

	l.keys, l.values = l.keys[:0], l.values[:0]
	for i := range s {
		l.phase.job.prepare(op, &s[i], l.buf[i*size:])
		l.keys, l.values = append(l.keys, s[i].key), append(l.values, op.Value)
	}
	op.Kind, op.Value = target.BatchWrite, nil
	op.Keys, op.Values = l.keys, l.values
	return op
}

const (
	slotFilled     = iota // the slot has keys to submit
	slotWait              // no key can be submitted yet
	slotNoMoreKeys        // all keys of the lane are done
)

// fillSlot fills a slot with the next keys to submit, or reports that the caller must wait or is done.
func (l *bulkLane) fillSlot() (slot uint32, state int) {
	l.mu.Lock()
	defer l.mu.Unlock()

	busy := len(l.slots) - len(l.freeSlots)
	atBatchLimit := l.batchSize > 1 && busy >= l.maxBatches
	if busy >= l.window || atBatchLimit {
		return 0, slotWait
	}
	if j, ok := l.phase.job.(pacedJob); ok && !l.exhausted && j.mustWait(l.phase.driver.clock.Now()) {
		return 0, slotWait
	}

	// The slot stays on the free list until it is known to have a key.
	slot = l.freeSlots[len(l.freeSlots)-1]
	s := l.slots[slot][:0]
	for len(s) < l.batchSize {
		key, ok := l.nextKeyLocked()
		if !ok {
			break
		}
		s = append(s, bulkItem{key: key})
	}
	l.slots[slot] = s
	l.sentAt[slot] = l.phase.driver.clock.Now()

	switch {
	case len(s) > 0:
		l.freeSlots = l.freeSlots[:len(l.freeSlots)-1]
		return slot, slotFilled
	case len(l.retries) == 0 && busy == 0: // an operation in flight could still fail and need a retry
		return 0, slotNoMoreKeys
	}
	return 0, slotWait
}

// nextKeyLocked returns a key that is due to be tried again, or else a new one.
func (l *bulkLane) nextKeyLocked() (key uint64, ok bool) {
	if len(l.retries) > 0 && l.retries[0].retryAt <= l.phase.driver.clock.Now() {
		key = l.retries[0].key
		l.retries = l.retries[1:]
		return key, true
	}
	if !l.exhausted {
		key, ok = l.phase.job.next(l.index)
		l.exhausted = !ok
	}
	return key, ok
}

// complete is the target's callback.
func (l *bulkLane) complete(r *target.Result) {
	s := l.slots[r.Token]
	if r.IsBatchItem {
		l.endAttempt(&s[r.ItemIndex], r)
		return
	}
	for i := range s {
		l.endAttempt(&s[i], r)
	}
	l.mu.Lock()
	l.adjustBatchSize(len(s), l.phase.driver.clock.Now()-l.sentAt[r.Token], r.Outcome)
	l.adjustWindow(l.sentAt[r.Token], l.phase.driver.clock.Now())
	l.freeSlots = append(l.freeSlots, uint32(r.Token))
	l.mu.Unlock()
	select {
	case l.wake <- struct{}{}:
	default:
	}
}

// adjustWindow keeps the queue at a slow target short, as TCP's congestion control does. In a long queue, every request
// would time out, and its retry would make the queue longer still.
func (l *bulkLane) adjustWindow(sentAt, now time.Duration) {
	switch took, deadline := now-sentAt, l.phase.driver.cfg.Deadline; {
	case took < deadline/4:
		l.window = min(l.window+1, len(l.slots))
	case took > deadline*3/4 && sentAt >= l.slowedAt: // the operations that were in flight together count once
		l.window = max(l.window/2, 1)
		l.slowedAt = now
	}
}

// adjustBatchSize sets the size of the next batch from the key count, duration and outcome of a completed batch. It
// doubles the size if that batch took less than an eighth of the deadline, and halves the size if the batch failed or
// took more than a quarter. The size must adapt because large batches would always time out on a slow device.
func (l *bulkLane) adjustBatchSize(keys int, took time.Duration, out target.Outcome) {
	switch limit := l.phase.driver.cfg.Deadline / 4; {
	case took > limit || out == target.Failed || out == target.InDoubt:
		l.batchSize = min(l.batchSize, max(1, keys/2))
	case took < limit/2:
		l.batchSize = max(l.batchSize, min(l.phase.maxBatchKeys, 2*keys))
	}
}

// endAttempt ends the attempt on one key, unless that attempt has already ended.
func (l *bulkLane) endAttempt(it *bulkItem, r *target.Result) {
	if it.ended {
		return
	}
	it.ended = true
	l.phase.driver.quota.Complete(it.reservedBytes)
	now := l.phase.driver.clock.Now()
	isDone := l.phase.job.handleResult(it, r)

	l.phase.mu.Lock()
	if isDone {
		l.phase.keysDone++
		l.phase.lastSuccess = now
	} else {
		l.phase.lastErr = r.Err
	}
	l.phase.mu.Unlock()

	if !isDone {
		l.mu.Lock()
		l.retries = append(l.retries, pendingRetry{key: it.key, retryAt: now + retryDelay})
		l.mu.Unlock()
	}
}
