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
	// bulkInFlight is the pipeline depth of Load and ReadBack over all lanes:
	// a few round trips of every node, far below a queue that would time out.
	bulkInFlight = 256
	// Load writes in batches where the target is faster so: of loadBytes at most, and
	// batchesInFlight over all lanes. They grow while the target ends them in a small part
	// of their deadline, see sized.
	loadBytes       = 256 << 10
	batchesInFlight = 16
	// bulkGiveUp ends a bulk phase in which nothing succeeded for so long: four
	// nodes re-form their cluster in a tenth of it.
	bulkGiveUp = 30 * time.Second
	// refusedGiveUp ends it when the target says something that no further try
	// mends; at once if nothing had succeeded before. A second covers the moment
	// in which a replica takes over from its master.
	refusedGiveUp = time.Second
	// retryAfter spaces the attempts on one key.
	retryAfter = 20 * time.Millisecond
)

// BulkProgress is how far Load or ReadBack is.
type BulkProgress struct {
	Done, Total int64
	Left        time.Duration // estimated from the rate so far
}

// job is what a bulk phase does with each of its keys.
type job interface {
	// next returns the next key of a lane, false when there is none.
	next(lane int) (key uint64, ok bool)
	// prepare fills op (Token and Budget are set). Any earlier attempt has ended.
	prepare(op *target.Op, it *bulkItem, buf []byte)
	// done ends an attempt; false means the key is to be tried again.
	done(it *bulkItem, r *target.Result) bool
}

// bulkItem is one key in flight.
type bulkItem struct {
	key uint64
	write
	before  entry
	ackedMS uint32
	fields  []item // of a hash that is written
	ended   bool
}

// bulkSlot holds the keys of one operation: one, or those of a batch.
type bulkSlot []bulkItem

// bulk runs a job with a full pipeline and retries.
type bulk struct {
	d               *Driver
	job             job
	batch           int // keys of one operation at most
	lanes, inFlight int

	mu       sync.Mutex // guards all below
	done     int64
	lastGood time.Duration
	lastErr  error
}

type bulkLane struct {
	b       *bulk
	i       int
	door    target.Lane
	op      target.Op // reused, so that a load allocates nothing per record
	buf     []byte    // for the values of one operation
	keys    []uint64  // of a batch
	values  [][]byte
	wake    chan struct{}
	batches int        // in flight at most
	mu      sync.Mutex // guards all below
	slots   []bulkSlot
	sent    []time.Duration // when the slots' operations were
	size    int             // keys of the next operation
	free    []uint32
	retry   []retry // ascending by at: every retry waits equally long
}

type retry struct {
	key uint64
	at  time.Duration
}

// bulk runs j over all lanes, with so many keys in an operation, until its keys are
// done, ctx ends or nothing succeeds for bulkGiveUp.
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
			l.door.Close()
			l.mu.Lock()
			defer l.mu.Unlock()
			if loading {
				d.loadSize.Store(int64(l.size))
			}
		})
	}
	done := make(chan struct{})
	go func() { wg.Wait(); close(done) }()
	tick := time.NewTicker(200 * time.Millisecond)
	defer tick.Stop()
	for {
		select {
		case <-done:
			b.report(began, total, progress)
			return context.Cause(ctx)
		case <-tick.C:
			b.report(began, total, progress)
			if err := b.stuck(); err != nil {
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

func (b *bulk) stuck() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	idle := b.d.clock.Now() - b.lastGood
	if no := (*target.Refusal)(nil); errors.As(b.lastErr, &no) && (b.done == 0 || idle > refusedGiveUp) {
		return b.lastErr
	}
	if idle < bulkGiveUp {
		return nil
	}
	if b.lastErr == nil {
		b.lastErr = errors.New("no answer")
	}
	return fmt.Errorf("the target completed nothing for %v: %w", bulkGiveUp, b.lastErr)
}

func (b *bulk) newLane(i int) (*bulkLane, error) {
	n := share(b.inFlight, i, b.lanes)
	l := &bulkLane{b: b, i: i, slots: make([]bulkSlot, n), sent: make([]time.Duration, n), size: max(1, min(b.batch, int(b.d.loadSize.Load()))),
		batches: share(batchesInFlight, i, b.lanes), buf: make([]byte, b.batch*int(b.d.cfg.Workload.ValueSize.Max)), wake: make(chan struct{}, 1)}
	for s := range l.slots {
		l.free = append(l.free, uint32(s))
	}
	var err error
	l.door, err = b.d.cfg.Target.NewLane(n, l.complete)
	return l, err
}

// run submits keys until all are done and nothing is in flight. When ctx ends
// it stops submitting and leaves the rest to the door's Close.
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
			l.door.Flush()
			select {
			case <-l.wake:
			case <-idle.C:
			}
			continue
		}
		if err := l.door.Submit(l.prepare(slot)); err != nil {
			if errors.Is(err, target.ErrFull) {
				err = nil // no fault of anybody's: it is tried again
			}
			l.complete(&target.Result{Token: uint64(slot), Outcome: target.Failed, Err: err})
		}
	}
	l.door.Flush()
}

// prepare makes the operation of a slot.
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
	op.Kind, op.Value, op.Keys, op.Values = target.BatchWrite, nil, l.keys, l.values
	return op
}

const (
	takeKeys = iota
	takeWait
	takeDone
)

// take fills a slot with the next keys to submit, or tells what else to do.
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
	l.slots[slot], l.sent[slot] = s, l.b.d.clock.Now()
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
	l.sized(len(s), l.b.d.clock.Now()-l.sent[r.Token], r.Outcome)
	l.free = append(l.free, uint32(r.Token))
	l.mu.Unlock()
	select {
	case l.wake <- struct{}{}:
	default:
	}
}

// sized learns from an operation how many keys the next may have: twice as many while
// that stays far from the deadline, half as many if it comes near. A slow device would
// end no large batch in time.
func (l *bulkLane) sized(keys int, took time.Duration, out target.Outcome) {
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
