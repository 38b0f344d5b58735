package gateway

import (
	"slices"
	"time"

	"headroom/node/gateway/message"
	"headroom/node/wire"
)

// item is a batch entry that must be submitted to the node.
type item struct {
	q message.Request
	nodeRequest
}

// batch handles a batch. It serves reads from local memory as it parses them, and then submits the
// other items to the node together.
func (w *worker) batch(q *message.Request) error {
	if q.Batch == nil || q.Old || q.Filter != nil {
		w.emptyStream(message.Unsupported)
		return nil
	}
	b, err := message.ParseBatch(q)
	if err != nil {
		return err
	}
	if b.Count > message.MaxBatch {
		w.emptyStream(message.BatchTooLarge)
		return nil
	}
	start := len(w.out)
	s := stream{w: w}
	s.begin()
	w.items, w.body = w.items[:0], w.body[:0]
	var it message.Request
	writes := false // an earlier item is a pending write, which a later read may have to see
	for range b.Count {
		if err := b.Next(&it); err != nil {
			return err
		}
		if !writes && w.serveItemFromMemory(&it) {
			if err := s.sendIfFull(); err != nil {
				w.out = w.out[:start]
				return err
			}
			continue
		}
		if !w.mayBlock {
			w.out = w.out[:start]
			return errWait
		}
		a, res := w.translate(&it)
		if res != message.OK {
			h := message.Head{Result: res, Timeout: it.Timeout}
			w.out = h.Append(w.out)
			continue
		}
		w.items = append(w.items, item{it, a})
		writes = writes || a.writes()
	}
	if err = b.Done(); err == nil {
		err = w.submitItems(&s, q.Timeout)
	}
	if err == nil {
		s.finish(message.OK)
	}
	return err
}

// serveItemFromMemory is serveFromMemory for an item of a batch.
func (w *worker) serveItemFromMemory(q *message.Request) bool {
	r, ok := w.lookup(q)
	if ok {
		w.appendReply(q, &r)
	}
	return ok
}

// maxConcurrentItems limits the replies to a batch that are in memory at once. Each may take 1 MiB.
const maxConcurrentItems = 128

// submitItems executes w.items. It retries those that are temporarily unavailable, until timeoutMS
// have passed.
func (w *worker) submitItems(s *stream, timeoutMS uint32) error {
	end := time.Now().Add(effectiveTimeout(timeoutMS))
	for todo := w.items; len(todo) > 0; {
		round := independent(todo[:min(len(todo), maxConcurrentItems)])
		again, err := w.submitRound(s, round, end)
		if err != nil {
			return err
		}
		if again == len(round) {
			time.Sleep(retryEvery)
		}
		todo = todo[len(round)-again:] // submitRound has moved the items to retry to the end of the round
	}
	return nil
}

// independent returns the first items that can run at the same time. A record that is written
// occurs only once among them, so that the items for one record take effect in their order.
func independent(items []item) []item {
	if !slices.ContainsFunc(items, func(it item) bool { return it.writes() }) {
		return items
	}
	for i := range items {
		for j := range i {
			if a, b := &items[i].nodeRequest, &items[j].nodeRequest; a.Digest[0] == b.Digest[0] &&
				a.Digest == b.Digest && (a.writes() || b.writes()) {
				return items[:i]
			}
		}
	}
	return items
}

// writes reports whether the request can change its record.
func (a *nodeRequest) writes() bool { return a.kind != wire.KindGet && a.kind != wire.KindGetHeader }

// submitRound executes the items concurrently and appends their responses. It moves the items that
// must be retried to the end, and returns their number.
func (w *worker) submitRound(s *stream, items []item, end time.Time) (again int, err error) {
	left := time.Until(end)
	id := w.inbox.expect(len(items))
	for i := range items {
		if i > 0 && w.g.cfg.Budget.Exceeded(int(w.inbox.charged.Load())) { // defer the item to a later round
			w.inbox.Replied(id+uint64(i), &wire.Reply{Status: wire.StatusBusy})
			continue
		}
		a := &items[i].nodeRequest
		a.DeadlineMS = uint32(max(1, left.Milliseconds()))
		w.g.node.Ask(a.kind, &a.Request, &w.inbox, id+uint64(i))
	}
	inTime := w.inbox.wait(left+grace, w.g.done)
	for i := len(items) - 1; i >= 0; i-- {
		r := wire.Reply{Status: wire.StatusInDoubt}
		if inTime {
			r = w.inbox.replies[i].Reply
		}
		if r.Status.Retryable() && time.Until(end) > retryEvery {
			again++
			at := len(items) - again
			items[i], items[at] = items[at], items[i]
			continue
		}
		w.appendReply(&items[i].q, &r)
		if err := s.sendIfFull(); err != nil {
			return 0, err
		}
	}
	return again, nil
}

// stream is a response with many records, in one or more frames.
type stream struct {
	w  *worker
	at int // the offset of the current frame in w.out
}

func (s *stream) begin() {
	s.at = len(s.w.out)
	s.w.out = message.Begin(s.w.out)
}

// sendIfFull sends the current frame if it has reached flushAt.
func (s *stream) sendIfFull() error {
	w := s.w
	if len(w.out)-s.at < flushAt {
		return nil
	}
	if !w.mayBlock {
		return errWait
	}
	return s.send()
}

// send sends the current frame, unless it is empty, and begins the next.
func (s *stream) send() error {
	w := s.w
	if len(w.out)-s.at == message.FrameSize {
		return nil
	}
	message.End(w.out, s.at, message.TypeRecord)
	if err := w.flush(); err != nil {
		return err
	}
	s.begin()
	return nil
}

// finish ends the stream with its result.
func (s *stream) finish(res message.Result) {
	h := message.Head{Info3: message.Last, Result: res}
	s.w.out = h.Append(s.w.out)
	message.End(s.w.out, s.at, message.TypeRecord)
}

// emptyStream appends a stream that has a result and no records.
func (w *worker) emptyStream(res message.Result) {
	s := stream{w: w}
	s.begin()
	s.finish(res)
}
