package aerospike

import (
	"slices"
	"time"

	"headroom/node/gateway"
	"headroom/node/gateway/aerospike/message"
	"headroom/node/wire"
)

// batchItem is a batch entry that must be submitted to the node.
type batchItem struct {
	request message.Request
	nodeRequest
	wasApplied bool // see finalReply
}

// handleBatch handles a batch. It serves reads from local memory as it parses them, and then submits the
// other items to the node together.
func (w *worker) handleBatch(q *message.Request) error {
	if q.Batch == nil || q.Obsolete || q.Filter != nil {
		w.appendEmptyStream(message.Unsupported)
		return nil
	}
	batch, err := message.ParseBatch(q)
	if err != nil {
		return err
	}
	if batch.Count > message.MaxBatch {
		w.appendEmptyStream(message.BatchTooLarge)
		return nil
	}
	stream := responseStream{worker: w}
	stream.begin()
	w.items, w.body = w.items[:0], w.body[:0]
	var item message.Request
	hasPendingWrite := false // a later read may have to see that write
	for range batch.Count {
		if err := batch.Next(&item); err != nil {
			return err
		}
		w.sample(&item) // a batch is not timed

		if !hasPendingWrite && w.serveItemFromMemory(&item) {
			if err := stream.sendIfFull(); err != nil {
				return err
			}
			continue
		}
		req, res := w.translate(&item)
		if res != message.OK {
			w.appendHead(message.Head{Result: res, Timeout: item.Timeout})
			continue
		}
		w.items = append(w.items, batchItem{request: item, nodeRequest: req})
		hasPendingWrite = hasPendingWrite || req.isWrite()
	}
	if err = batch.CheckEnd(); err == nil {
		err = w.submitItems(&stream, q.Timeout)
	}
	if err == nil {
		stream.finish(message.OK)
	}
	return err
}

// serveItemFromMemory is like serveFromMemory, but for an item of a batch.
func (w *worker) serveItemFromMemory(q *message.Request) bool {
	r, ok := w.lookup(q)
	if ok {
		w.appendReply(q, &r)
	}
	return ok
}

// maxConcurrentItems limits the replies to a batch that are in memory at once. The in-flight budget limits their bytes.
const maxConcurrentItems = 128

// submitItems executes w.items. It retries those that are temporarily unavailable, until timeoutMS
// have passed.
func (w *worker) submitItems(s *responseStream, timeoutMS uint32) error {
	end := time.Now().Add(effectiveTimeout(timeoutMS))
	for todo := w.items; len(todo) > 0; {
		if w.Conn.HasHungUp() {
			return gateway.ErrStale
		}
		round := independentPrefix(todo[:min(len(todo), maxConcurrentItems)])
		numRetries, err := w.submitRound(s, round, end)
		if err != nil {
			return err
		}

		// Pause only if the round has finished no item at all.
		if numRetries == len(round) {
			time.Sleep(w.RetryPause(retryInterval))
		}
		todo = todo[len(round)-numRetries:] // submitRound has moved the items to retry to the end of the round
	}
	return nil
}

// independentPrefix returns the longest prefix of items that can run concurrently. A record that is written occurs only
// once in the prefix, so that the items for one record take effect in order.
func independentPrefix(items []batchItem) []batchItem {
	if !slices.ContainsFunc(items, func(it batchItem) bool { return it.isWrite() }) {
		return items
	}
	for i := range items {
		for j := range i {
			a, b := &items[i], &items[j]
			isSameRecord := a.Digest[0] == b.Digest[0] && a.Digest == b.Digest // the first byte rules out most pairs cheaply
			if isSameRecord && (a.isWrite() || b.isWrite()) {
				return items[:i]
			}
		}
	}
	return items
}

// isWrite reports whether the request can change its record.
func (r *nodeRequest) isWrite() bool { return r.kind != wire.KindGet && r.kind != wire.KindGetHeader }

// submitRound executes the items concurrently and appends their responses. It moves the items that
// must be retried to the end, and returns their number.
func (w *worker) submitRound(s *responseStream, items []batchItem, end time.Time) (numRetries int, err error) {
	left := time.Until(end)
	firstID := w.Inbox.BeginRound(len(items))
	for i := range items {
		if i > 0 && w.gateway.cfg.Budget.Exceeded(w.Inbox.ChargedBytes()) { // defer the item to a later round
			w.Inbox.Replied(firstID+uint64(i), &wire.Reply{Status: wire.StatusBusy})
			continue
		}
		req := &items[i].nodeRequest
		req.DeadlineMS = uint32(max(1, left.Milliseconds()))
		w.gateway.node.Submit(req.kind, &req.Request, &w.Inbox, firstID+uint64(i))
	}

	// Going backwards, an item to retry changes places only with one that is already handled.
	inTime := w.Inbox.Wait(left+timeoutGrace, w.gateway.Done())
	for i := len(items) - 1; i >= 0; i-- {
		r := wire.Reply{Status: wire.StatusInDoubt}
		if inTime {
			r = *w.Inbox.Reply(i)
		}
		items[i].wasApplied = items[i].wasApplied || r.IsSuperseded()
		if w.mayRetry(&r, end) {
			numRetries++
			at := len(items) - numRetries
			items[i], items[at] = items[at], items[i]
			continue
		}

		w.appendReply(&items[i].request, finalReply(&r, items[i].wasApplied))
		if err := s.sendIfFull(); err != nil {
			return 0, err
		}
	}
	return numRetries, nil
}

// responseStream is a response with many records, in one or more frames.
type responseStream struct {
	worker      *worker
	frameOffset int // the offset of the current frame in worker.Out
}

func (s *responseStream) begin() {
	s.frameOffset = len(s.worker.Out)
	s.worker.Out = message.BeginFrame(s.worker.Out)
}

// sendIfFull sends the current frame if it has reached gateway.FlushThreshold.
func (s *responseStream) sendIfFull() error {
	w := s.worker
	if len(w.Out)-s.frameOffset < gateway.FlushThreshold {
		return nil
	}
	return s.send()
}

// send sends the current frame, unless it is empty, and begins the next.
func (s *responseStream) send() error {
	w := s.worker
	if len(w.Out)-s.frameOffset == message.FrameHeaderSize {
		return nil
	}
	message.EndFrame(w.Out, s.frameOffset, message.TypeRecord)
	if err := w.Flush(); err != nil {
		return err
	}
	s.begin()
	return nil
}

// finish ends the stream with its result.
func (s *responseStream) finish(res message.Result) {
	s.worker.appendHead(message.Head{Info3: message.LastMessage, Result: res})
	message.EndFrame(s.worker.Out, s.frameOffset, message.TypeRecord)
}

// appendEmptyStream appends a stream that has a result and no records.
func (w *worker) appendEmptyStream(res message.Result) {
	s := responseStream{worker: w}
	s.begin()
	s.finish(res)
}
