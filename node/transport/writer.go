package transport

import (
	"context"
	"fmt"
	"runtime"

	"headroom/node/contention"
	"headroom/node/internal/buffers"
	"headroom/node/wire"
)

const (
	// maxWriteChunk is the largest single write to a stream. While the write waits for the peer, the rest of the
	// batch counts as unsent.
	maxWriteChunk = 64 << 10
	// wakeAtAnyFrame is a number of pending bytes that every frame reaches.
	wakeAtAnyFrame = 1
	// eagerFlushBytes is the number of pending bytes at which even Put wakes the flusher. In measurements, replies
	// waited too long when the flusher was woken only after the input was drained.
	eagerFlushBytes = 32 << 10
	// earlyFlushBytes is the number of pending bytes at which the reader of a TCP connection flushes, although more frames
	// are waiting. The peer then does not idle until all are handled. That measured 1.1 times the throughput for
	// batch reads, and 1.3 times with 256 gets in flight.
	earlyFlushBytes = 12 << 10
	// A system call costs more than a large response, so fewer than earlyFlushFrames responses wait
	// until they amount to fullFlushBytes. That nearly fills one 64 KiB segment of TCP's offload.
	earlyFlushFrames = 8
	fullFlushBytes   = 48 << 10
	// maxIdleSendBuffer is the size of the largest send buffer that a connection keeps after maxSmallBatches small
	// batches in a row. A single one does not show that the load has fallen, because acknowledgements and writes alternate.
	maxIdleSendBuffer = 256 << 10
	maxSmallBatches   = 16
)

// Append calls add to append one frame to the send buffer, and wakes the flusher. add gets the buffer
// and returns it extended; it runs under the connection's lock, so it must only encode. Append never
// blocks on the network. It fails with ErrBackpressure, before calling add, or with the reason of the
// close.
func (c *Conn) Append(add func(b []byte) []byte) error {
	return c.appendFrame(add, wakeAtAnyFrame, c.maxPending)
}

// Acknowledge is like Append, but for a response whose loss makes the peer repeat its request. It has a higher limit
// than Append, so a full connection does not cause further requests. The limit lies between the highest
// backlogThreshold (3/2 of MaxPending) and the limit of Reply (twice MaxPending).
func (c *Conn) Acknowledge(add func(b []byte) []byte) error {
	return c.appendFrame(add, wakeAtAnyFrame, c.maxPending*7/4)
}

// Put is like Append, but wakes the flusher only if 32 KiB are pending. It is for replies from within
// Frames, which are flushed when the input is drained, and for callers that call Flush themselves.
func (c *Conn) Put(add func(b []byte) []byte) error {
	return c.appendFrame(add, eagerFlushBytes, c.maxPending)
}

// appendFrame appends a frame, unless limit bytes are already pending. It wakes the flusher once wakeAt bytes are pending.
func (c *Conn) appendFrame(add func(b []byte) []byte, wakeAt, limit int) error {
	c.mu.Lock()
	if err := c.admitSendLocked(limit); err != nil {
		c.mu.Unlock()
		return c.sendError(err)
	}
	c.addFrameLocked(add, wakeAt)
	c.mu.Unlock()
	return nil
}

// Reply is like Append, but for the response to a request that arrived on c. A client whose response is dropped waits
// until its deadline, so Reply ignores MaxPending. If replyLimitFactor times MaxPending bytes are pending, Reply closes
// c, which the peer notices at once. That is rare, because the reader stops at half of MaxPending.
func (c *Conn) Reply(add func(b []byte) []byte) { c.reply(add, wakeAtAnyFrame) }

// PutReply is like Reply, but defers the flush as Put does.
func (c *Conn) PutReply(add func(b []byte) []byte) { c.reply(add, eagerFlushBytes) }

// Replies may fill the send buffer up to replyLimitFactor times MaxPending.
const replyLimitFactor = 2

func (c *Conn) reply(add func(b []byte) []byte, wakeAt int) {
	c.mu.Lock()
	lost := c.isClosing || c.overflowed
	full := c.unsentLocked(rejectDivisor) >= replyLimitFactor*c.maxPending
	if !lost && !full {
		c.addFrameLocked(add, wakeAt)
	}
	c.overflowed = c.overflowed || full
	c.mu.Unlock()
	if full && !lost {
		c.host.spawn(func() { // Close may wait for QUIC, and callers of reply hold locks
			c.Close(fmt.Errorf("%w: it does not read its replies", ErrStalled))
		})
	}
}

// Send is like Append, but copies a frame that is already encoded.
func (c *Conn) Send(frame []byte) error {
	return c.appendFrame(func(b []byte) []byte { return buffers.Append(b, frame) }, wakeAtAnyFrame, c.maxPending)
}

// Flush sends the pending frames. Over TCP, the calling goroutine writes as much as the kernel accepts
// without blocking, and wakes the flusher for the rest. Over QUIC, Flush only wakes the flusher.
func (c *Conn) Flush() {
	if c.sock != nil {
		for more := true; more; {
			var err error
			if _, more, err = c.sendPending(false); err != nil {
				// The reader closes c after the remaining input. It may be waiting, because a reset that came together
				// with input causes no further event.
				c.interruptReader()
			}
		}
		return
	}
	c.mu.Lock()
	if len(c.pendingBuf) > 0 {
		c.wakeFlusherLocked()
	}
	c.mu.Unlock()
}

// maxOnSentCallbacks limits the pending OnSent callbacks of one connection.
const maxOnSentCallbacks = 64

// OnSent calls f once the system has accepted everything appended so far. It is intended for sampling the send latency.
// f runs on the goroutine that sends the data, or at once, and must not block. f is not called if the connection ends
// first, or if maxOnSentCallbacks functions are already waiting.
func (c *Conn) OnSent(f func()) {
	isAllSent := false
	c.mu.Lock()
	switch {
	case len(c.onSent)+len(c.onWritten) >= maxOnSentCallbacks || c.isClosing: // f is dropped
	case c.hasPendingLocked():
		c.onSent = append(c.onSent, f)
	case c.unsentBytes > 0:
		c.onWritten = append(c.onWritten, f)
	default:
		isAllSent = true
	}
	c.mu.Unlock()
	if isAllSent {
		f()
	}
}

// waitBacklogBelow waits until the backlog is below n bytes; see backlogLocked.
func (c *Conn) waitBacklogBelow(ctx context.Context, n int) error {
	for {
		c.mu.Lock()
		if c.isClosing {
			c.mu.Unlock()
			return c.sendError(ErrClosed)
		}
		if c.backlogLocked() < n {
			c.mu.Unlock()
			return nil
		}
		c.wakeFlusherLocked()
		spaceFreed := c.spaceFreedLocked()
		c.mu.Unlock()
		if err := c.awaitSpace(ctx, spaceFreed); err != nil {
			return err
		}
	}
}

func (c *Conn) awaitSpace(ctx context.Context, spaceFreed <-chan struct{}) error {
	select {
	case <-spaceFreed:
		return nil
	case <-c.done:
		return c.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (c *Conn) hasPendingLocked() bool { return len(c.pendingBuf) > 0 || len(c.queue.frames) > 0 }

// unsentLocked returns the bytes that wait to be sent, with those of the queue divided by divisor.
func (c *Conn) unsentLocked(divisor int) int {
	return len(c.pendingBuf) + c.unsentBytes + c.queue.bytes/divisor
}

func (c *Conn) admitSendLocked(limit int) error {
	if c.isClosing {
		return ErrClosed
	}
	if c.unsentLocked(rejectDivisor) >= limit {
		return ErrBackpressure
	}
	return nil
}

// sendError counts a rejected send and returns its error. For a closed connection, that is the reason for the close.
func (c *Conn) sendError(err error) error {
	if err == ErrBackpressure {
		c.host.stats.Backpressure.Add(1)
		return err
	}
	<-c.done // Close sets isClosing first, and closes done soon after
	return c.err
}

// addFrameLocked appends a frame, and decides which goroutine sends it. A reader that is handling frames
// flushes afterwards anyway, so the flusher is then woken only for a large batch.
func (c *Conn) addFrameLocked(add func(b []byte) []byte, wakeAt int) {
	before := borrowIfNil(c.pendingBuf)
	c.pendingBuf = add(before)
	if len(c.pendingBuf)-len(before) > wire.HeaderSize+wire.MaxPart || len(c.queue.frames) > 0 {
		c.queueIfNeededLocked(before)
	}

	c.pendingFrames++
	n := len(c.pendingBuf)
	readerFlushesSoon := c.handlingFrames.Load()

	switch {
	case readerFlushesSoon && c.sock != nil && n <= maxWriteChunk:
		hasManyFrames := n >= earlyFlushBytes && c.pendingFrames >= earlyFlushFrames
		if n >= fullFlushBytes || hasManyFrames {
			c.earlyFlushPending.Store(int32(n))
		}
	case n >= eagerFlushBytes, !readerFlushesSoon && n >= wakeAt:
		c.wakeFlusherLocked()
	}
	c.publishBacklogLocked()
}

// wakeFlusherLocked wakes the flusher, and starts it if necessary.
func (c *Conn) wakeFlusherLocked() {
	// Until c closes, its reader counts in host.wg, so adding the flusher cannot race with the end of wg.Wait.
	if !c.flusherRunning && !c.isClosing {
		c.flusherRunning = true
		c.host.wg.Go(c.flushLoop)
	}
	if !c.flusherWoken {
		c.flusherWoken = true
		c.wake <- struct{}{} // does not block: the capacity is 1, and flusherWoken was false
	}
}

func (c *Conn) spaceFreedLocked() <-chan struct{} {
	if c.spaceFreed == nil {
		c.spaceFreed = make(chan struct{})
	}
	return c.spaceFreed
}

// flushLoop is the flusher goroutine. It sends the pending frames whenever it is woken, and is the only
// writer that may block on the peer. It exits when the connection is closed or idle.
//
// QUIC's cost is per packet, so neither bypassing the flusher nor longer batches save a measurable share of it.
func (c *Conn) flushLoop() {
	contention.Label()
	batching := false // the last batch had several frames, so the next one probably will too
	for {
		select {
		case <-c.wake:
		case <-c.done:
			return
		}

		if batching || c.accepted || c.peer.Class == ClassReplication || c.hasSeveralFrames() {
			// Yield to goroutines that may be about to append. That measured 2.0 times the throughput with 64
			// requests in flight. It slows a client's lone request by 10%, so a client yields only when it has
			// several; a node always has other requests. Waiting longer does not pay: with one request in flight per
			// node, 20% fewer datagrams gave no more puts.
			runtime.Gosched()
		}

		c.mu.Lock()
		c.flusherWoken = false // the signal was taken
		c.mu.Unlock()
		for more := true; more; {
			var n int
			var err error
			if n, more, err = c.sendPending(true); err != nil {
				c.fail(err)
				return
			}
			batching = n > 1
		}

		if c.idle.isIdle.Load() && c.tryStopFlusher() {
			return
		}
	}
}

// tryStopFlusher marks the flusher as stopped, unless it has been woken again.
func (c *Conn) tryStopFlusher() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.flusherRunning = c.flusherWoken
	return !c.flusherRunning
}

// hasSeveralFrames reports whether more than one frame is pending.
func (c *Conn) hasSeveralFrames() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.pendingFrames > 1
}

// sendPending writes the pending frames and a part of the queue, unless another goroutine is writing. Only the flusher sets
// wait, which allows blocking on the peer. more reports that the caller must call again, for the rest of the queue or
// for frames that were appended to a TCP connection meanwhile.
func (c *Conn) sendPending(wait bool) (frames int, more bool, err error) {
	c.mu.Lock()
	hasOutput := c.hasPendingLocked() || c.writeBlocked
	if c.sending || c.isClosing || !hasOutput {
		c.mu.Unlock()
		return 0, false, nil
	}

	queued := len(c.queue.frames)
	mayBlock := c.writeBlocked || len(c.pendingBuf) > maxWriteChunk || queued > 0
	if !wait && mayBlock {
		c.wakeFlusherLocked()
		c.mu.Unlock()
		return 0, false, nil
	}
	batch, frames := c.takePendingLocked()
	c.mu.Unlock()

	// The lock is not held during the write, so that others can append frames.
	stuck, err := c.write(batch, wait)
	if err == nil && queued > 0 {
		err = c.writeQueued(queued, len(batch))
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	if err == nil { // after an error, QUIC may still refer to the batch
		c.spareBuf = c.shrinkBufferLocked(batch)
	}
	c.sending = false
	c.writeBlocked = stuck
	if stuck {
		c.wakeFlusherLocked()
	}
	more = (c.sock != nil || queued > 0) && c.hasPendingLocked() && !stuck
	return frames, more, err
}

// takePendingLocked swaps the pending buffer for an empty one and returns it with the number
// of its frames.
func (c *Conn) takePendingLocked() ([]byte, int) {
	batch, n := c.pendingBuf, c.pendingFrames
	c.pendingBuf = c.spareBuf[:0]
	c.pendingFrames = 0
	c.sending = true
	c.spareBuf = nil
	c.unsentBytes += len(batch)
	c.progress.recordBatchLocked(len(batch))
	c.host.wakeWatcher()
	if len(c.onSent) > 0 && len(batch) > 0 {
		c.onWritten, c.onSent = append(c.onWritten, c.onSent...), nil
	}
	c.host.countIfEnabled(&c.host.stats.FramesOut, n)
	return batch, n
}

func (c *Conn) write(batch []byte, wait bool) (stuck bool, err error) {
	if c.sock == nil {
		return false, c.writeQUIC(batch)
	}
	return c.writeTCP(batch, wait)
}

// writeQUIC hands batch to the QUIC stream, at most maxWriteChunk bytes at a time. It blocks while
// the peer's window is closed.
func (c *Conn) writeQUIC(batch []byte) error {
	for len(batch) > 0 {
		part := batch[:min(len(batch), maxWriteChunk)]
		batch = batch[len(part):]
		c.writeWaitSince.Store(int64(c.host.now()))
		_, err := c.carrier.Write(part)
		c.writeWaitSince.Store(0)
		if err != nil {
			return err
		}
		c.countWrite(len(part))
		c.markSent(len(batch))
	}
	return nil
}

// writeTCP encrypts batch and sends it, at most maxWriteChunk bytes at a time. stuck reports that the kernel accepted
// only a part of the data, which can happen only if wait is false.
func (c *Conn) writeTCP(batch []byte, wait bool) (stuck bool, err error) {
	for {
		part := batch[:min(len(batch), maxWriteChunk)]
		batch = batch[len(part):]
		if len(part) > 0 {
			if _, err := c.sock.tls.Write(part); err != nil {
				return false, err
			}
			c.countWrite(len(part))
		}

		if wait {
			c.writeWaitSince.Store(int64(c.host.now()))
		}
		done, err := c.sock.sendBuffered(wait)
		c.writeWaitSince.Store(0)
		if err != nil || !done {
			return err == nil, err
		}

		c.markSent(len(batch))
		if len(batch) == 0 {
			return false, nil
		}
	}
}

// countWrite counts a write of n bytes.
func (c *Conn) countWrite(n int) {
	c.host.countIfEnabled(&c.host.stats.Writes, 1)
	c.host.countIfEnabled(&c.host.stats.BytesOut, n)
}

// markSent records the progress of a write and wakes the waiters. left is the number of the batch's bytes that are
// still unsent.
func (c *Conn) markSent(left int) {
	c.mu.Lock()
	c.unsentBytes = left
	c.publishBacklogLocked()
	spaceFreed := c.spaceFreed
	c.spaceFreed = nil
	var written []func()
	if c.unsentBytes == 0 && len(c.onWritten) > 0 {
		written, c.onWritten = c.onWritten, nil
	}
	c.mu.Unlock()
	if spaceFreed != nil {
		close(spaceFreed)
	}
	for _, f := range written {
		f()
	}
}

// shrinkBufferLocked returns the sent batch b as an empty buffer for reuse, or nil to free it. It frees a large buffer that
// the last batches filled to less than a quarter. It also frees a buffer larger than BufferShare, which shrinks as clients
// are added.
func (c *Conn) shrinkBufferLocked(b []byte) []byte {
	if cap(b) > maxIdleSendBuffer {
		c.smallBatches++
		if len(b) >= cap(b)/4 {
			c.smallBatches = 0
		}
	}

	isUnderused := cap(b) > maxIdleSendBuffer && c.smallBatches >= maxSmallBatches
	exceedsShare := cap(b) > maxReadBuffer && cap(b) > c.BufferShare()
	if isUnderused || exceedsShare {
		return buffers.Release(b)
	}
	return returnIfSmall(b[:0])
}
