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
	// bulkInFlight is the pipeline depth of Load and ReadBack over all lanes. It covers a few round
	// trips to every node, and is far below the queue length at which requests would time out.
	bulkInFlight = 256
	// Load writes in batches if that is faster for the target. A batch has at most loadBytes, and at
	// most batchesInFlight are in flight over all lanes. Batches grow as long as they complete in a
	// small part of their deadline; see adjustBatchSize.
	loadBytes       = 256 << 10
	batchesInFlight = 16
	// bulkTimeout ends a bulk phase in which nothing has succeeded for this long. Four nodes re-form
	// their cluster in a tenth of that time.
	bulkTimeout = 30 * time.Second
	// rejectedTimeout replaces bulkTimeout after an error that a retry cannot fix. If nothing has
	// succeeded yet, the phase ends at once. One second covers the failover from a master to a replica.
	rejectedTimeout = time.Second
	// retryAfter is the delay between attempts on one key.
	retryAfter = 20 * time.Millisecond
)

// BulkProgress is the progress of Load or ReadBack.
type BulkProgress struct {
	Done, Total int64
	Left        time.Duration // estimated from the rate so far
}

// job supplies the keys and requests of a bulk phase, and handles the responses.
type job interface {
	// next returns the next key of a lane, false when there is none.
	next(lane int) (key uint64, ok bool)
	// prepare fills op (Token and Budget are set). Any earlier attempt has ended.
	prepare(op *target.Op, it *bulkItem, buf []byte)
	// done handles the result of an attempt. It returns false if the key must be retried.
	done(it *bulkItem, r *target.Result) bool
}

// bulkItem is one key in flight.
type bulkItem struct {
	key uint64
	write
	before  entry
	ackedMS uint32
	fields  []item // the fields of a hash that is written
	ended   bool
}

// bulkSlot holds the keys of one operation: one, or those of a batch.
type bulkSlot []bulkItem

// bulk runs a job with a full pipeline and retries.
type bulk struct {
	d               *Driver
	job             job
	batch           int // the maximum number of keys in one operation
	lanes, inFlight int

	mu       sync.Mutex // guards all below
	done     int64
	lastGood time.Duration
	lastErr  error
}

type bulkLane struct {
	b          *bulk
	i          int
	targetLane target.Lane
	op         target.Op // reused, so that a load allocates nothing per record
	buf        []byte    // for the values of one operation
	keys       []uint64  // reused for the keys of each batch
	values     [][]byte
	wake       chan struct{}
	batches    int        // the maximum number of batches in flight
	mu         sync.Mutex // guards all below
	slots      []bulkSlot
	sent       []time.Duration // when the operation in each slot was submitted
	size       int             // the number of keys in the next operation
	free       []uint32
	retry      []retry // ascending by at: every retry waits equally long
}

type retry struct {
	key uint64
	at  time.Duration
}

// bulk runs j on all lanes, with up to batch keys per operation. It returns when all keys are done,
// ctx ends, or nothing has succeeded for bulkTimeout.
func (d *Driver) bulk(ctx context.Context, j job, batch int, total int64, progress func(BulkProgress)) error {
	b := &bulk{d: d, job: j, batch: batch, lanes: d.cfg.Lanes, inFlight: bulkInFlight, lastGood: d.clock.Now()}
	_, loading := j.(*loadJob)
	if _, preloading := j.(*preloadJob); preloading {
		loading = true
	}
	if t, ok := d.cfg.Target.(target.ReplyBuffer); ok && !loading {
		b.inFlight = max(1, min(bulkInFlight, t.MaxReplyBytes()/int(d.size.mean)))
		b.lanes = min(b.lanes, b.inFlight)
	}
	if pass, ok := j.(*passJob); ok && pass.Depth > 0 {
		b.lanes, b.inFlight = 1, min(b.inFlight, pass.Depth)
	}
	began := b.lastGood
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
				d.loadSize.Store(int64(l.size))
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
			b.report(began, total, progress)
			return context.Cause(ctx)
		case <-tick.C:
			b.report(began, total, progress)
			if err := b.checkStalled(); err != nil {
				cancel(err)
			}
		}
	}
}

func (b *bulk) report(began time.Duration, total int64, progress func(BulkProgress)) {
	if progress == nil {
		return
	}
	b.mu.Lock()
	p := BulkProgress{Done: b.done, Total: total}
	b.mu.Unlock()
	if p.Done > 0 {
		p.Left = time.Duration(float64(b.d.clock.Now()-began) / float64(p.Done) * float64(total-p.Done))
	}
	progress(p)
}

// checkStalled returns an error if the phase has made no progress for too long.
func (b *bulk) checkStalled() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	idle := b.d.clock.Now() - b.lastGood
	if target.IsRefusal(b.lastErr) && (b.done == 0 || idle > rejectedTimeout) {
		return b.lastErr
	}
	if idle < bulkTimeout {
		return nil
	}
	if b.lastErr == nil {
		b.lastErr = errors.New("no answer")
	}
	return fmt.Errorf("the target completed nothing for %v: %w", bulkTimeout, b.lastErr)
}

func (b *bulk) newLane(i int) (*bulkLane, error) {
	n := share(b.inFlight, i, b.lanes)
	l := &bulkLane{
		b:       b,
		i:       i,
		slots:   make([]bulkSlot, n),
		sent:    make([]time.Duration, n),
		size:    max(1, min(b.batch, int(b.d.loadSize.Load()))),
		batches: share(batchesInFlight, i, b.lanes),
		buf:     make([]byte, b.batch*int(b.d.cfg.Workload.ValueSize.Max)),
		wake:    make(chan struct{}, 1),
	}
	for s := range l.slots {
		l.free = append(l.free, uint32(s))
	}
	var err error
	l.targetLane, err = b.d.cfg.Target.NewLane(n, l.complete)
	return l, err
}

// run submits keys until all are done and nothing is in flight. When ctx ends it stops submitting;
// closing the target's lane then completes the operations in flight.
func (l *bulkLane) run(ctx context.Context) {
	exhausted := false
	idle := time.NewTicker(retryAfter)
	defer idle.Stop()
	for ctx.Err() == nil {
		slot, state := l.take(&exhausted)
		switch state {
		case takeDone:
			return
		case takeWait:
			l.targetLane.Flush()
			select {
			case <-l.wake:
			case <-idle.C:
			}
			continue
		}
		if err := l.targetLane.Submit(l.prepare(slot)); err != nil {
			if errors.Is(err, target.ErrFull) {
				err = nil // back pressure is not an error, and the keys are retried
			}
			l.complete(&target.Result{Token: uint64(slot), Outcome: target.Failed, Err: err})
		}
	}
	l.targetLane.Flush()
}

// prepare builds the request for the keys in a slot.
func (l *bulkLane) prepare(slot uint32) *target.Op {
	s, size := l.slots[slot], int(l.b.d.cfg.Workload.ValueSize.Max)
	op := &l.op
	*op = target.Op{Token: uint64(slot), Key: s[0].key, Budget: l.b.d.cfg.Deadline, Fields: op.Fields[:0]}
	if len(s) == 1 {
		l.b.job.prepare(op, &s[0], l.buf)
		return op
	}
	l.keys, l.values = l.keys[:0], l.values[:0]
	for i := range s {
		l.b.job.prepare(op, &s[i], l.buf[i*size:])
		l.keys, l.values = append(l.keys, s[i].key), append(l.values, op.Value)
	}
	op.Kind, op.Value = target.BatchWrite, nil
	op.Keys, op.Values = l.keys, l.values
	return op
}

const (
	takeKeys = iota
	takeWait
	takeDone
)

// take fills a slot with the next keys to submit, or reports that the caller must wait or is done.
func (l *bulkLane) take(exhausted *bool) (slot uint32, state int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if busy := len(l.slots) - len(l.free); busy == len(l.slots) || l.size > 1 && busy >= l.batches {
		return 0, takeWait
	}
	slot = l.free[len(l.free)-1]
	s := l.slots[slot][:0]
	for len(s) < l.size {
		key, ok := l.nextLocked(exhausted)
		if !ok {
			break
		}
		s = append(s, bulkItem{key: key})
	}
	l.slots[slot] = s
	l.sent[slot] = l.b.d.clock.Now()
	switch {
	case len(s) > 0:
		l.free = l.free[:len(l.free)-1]
		return slot, takeKeys
	case len(l.retry) == 0 && len(l.free) == len(l.slots):
		return 0, takeDone
	}
	return 0, takeWait
}

// nextLocked returns a key that is due to be tried again, or else a new one.
func (l *bulkLane) nextLocked(exhausted *bool) (key uint64, ok bool) {
	if len(l.retry) > 0 && l.retry[0].at <= l.b.d.clock.Now() {
		key = l.retry[0].key
		l.retry = l.retry[1:]
		return key, true
	}
	if !*exhausted {
		key, ok = l.b.job.next(l.i)
		*exhausted = !ok
	}
	return key, ok
}

// complete is the target's callback.
func (l *bulkLane) complete(r *target.Result) {
	s := l.slots[r.Token]
	if r.More {
		l.end(&s[r.Item], r)
		return
	}
	for i := range s {
		l.end(&s[i], r)
	}
	l.mu.Lock()
	l.adjustBatchSize(len(s), l.b.d.clock.Now()-l.sent[r.Token], r.Outcome)
	l.free = append(l.free, uint32(r.Token))
	l.mu.Unlock()
	select {
	case l.wake <- struct{}{}:
	default:
	}
}

// adjustBatchSize sets the size of the next batch from the outcome of one with this many keys. It
// doubles the size while batches stay far from the deadline, and halves it if one comes close or
// fails. A slow device would complete no large batch in time.
func (l *bulkLane) adjustBatchSize(keys int, took time.Duration, out target.Outcome) {
	switch limit := l.b.d.cfg.Deadline / 4; {
	case took > limit || out > target.NotFound:
		l.size = min(l.size, max(1, keys/2))
	case took < limit/2:
		l.size = max(l.size, min(l.b.batch, 2*keys))
	}
}

// end ends the attempt on one key, unless it has ended.
func (l *bulkLane) end(it *bulkItem, r *target.Result) {
	if it.ended {
		return
	}
	it.ended = true
	now := l.b.d.clock.Now()
	good := l.b.job.done(it, r)
	l.b.mu.Lock()
	if good {
		l.b.done++
		l.b.lastGood = now
	} else {
		l.b.lastErr = r.Err
	}
	l.b.mu.Unlock()
	if !good {
		l.mu.Lock()
		l.retry = append(l.retry, retry{key: it.key, at: now + retryAfter})
		l.mu.Unlock()
	}
}
