package transport

import (
	"fmt"
	"time"

	"headroom/node/internal/buffers"
	"headroom/node/internal/inflight"
	"headroom/node/wire"
)

// A frame of 8 MiB occupies a link of 1 Gbit/s for 67 ms. On client and replication connections, large frames therefore
// wait in a queue of their own, and travel in parts of 64 KiB. The flusher alternates between the small frames and the
// first frame of that queue, and the reader joins the parts:
//
//	appended  A (150 KiB), b, C (100 KiB), and later d
//	sent      b | A's header, 64 KiB | d | part, 64 KiB | part, 22 KiB | C's header, 64 KiB | part, 36 KiB
//	handled   b, d, A, C
//
// Small frames thus overtake large ones, and nothing else changes its order. stripes.go explains why replication
// allows that, and a client's requests in flight are concurrent anyway. Other frames of a client connection depend on
// order: Voters, for example, applies to the replies that follow it. Such a frame joins the queue unless that is empty,
// and so do all later frames until it has been sent.
//
// Both ends must have agreed on partsOption. Otherwise a large frame is one part, which small frames pass only while it waits.
//
// Each large frame has a pooled buffer on either side, so no connection keeps one between frames.

// The limits of a connection count only a fraction of its large frames. A few of the largest would otherwise reach
// them, and stop the small frames too. The in-flight budget counts all bytes.
const (
	rejectDivisor   = 8 // for the limits at which frames are rejected
	throttleDivisor = 4 // for the limits at which a client or a forwarding node has to slow down
)

// sendQueue holds the frames that wait outside the send buffer.
type sendQueue struct {
	frames  []queuedFrame
	bytes   int // the total length of their buffers
	ordered int // the number of frames with isOrdered
}

type queuedFrame struct {
	buf       []byte
	next      int  // buf[next:] is unsent
	hasBegun  bool // the first part has been taken
	isOrdered bool // no frame may overtake this one
	queuedAt  time.Duration
}

// queueIfNeededLocked moves the frame that follows before in pendingBuf to the queue, if it must not be sent at once.
func (c *Conn) queueIfNeededLocked(before []byte) {
	frame := c.pendingBuf[len(before):]
	if !c.peer.Class.reorders() || len(frame) < wire.HeaderSize {
		return
	}
	h, _ := wire.ParseHeader(frame) // the peer rejects a malformed frame
	isOrdered := c.peer.Class == ClassClient && !h.Kind.IsConcurrent()
	if len(frame) <= wire.HeaderSize+wire.MaxPart && !isOrdered && c.queue.ordered == 0 {
		return
	}

	// Usually the frame has outgrown the send buffer, and can keep the new one.
	f := queuedFrame{buf: c.pendingBuf, next: len(before), isOrdered: isOrdered, queuedAt: c.host.now()}
	if cap(c.pendingBuf) == cap(before) {
		f.buf, f.next = buffers.Append(nil, frame), 0
	}
	c.pendingBuf = before

	c.queue.frames = append(c.queue.frames, f)
	c.queue.bytes += len(f.buf)
	if isOrdered {
		c.queue.ordered++
	}
	c.wakeFlusherLocked()
}

// takePart returns the next bytes to send, with at most limit bytes of payload. If they end their frame, it also returns
// the frame's buffer.
func (q *sendQueue) takePart(limit int) (part, finished []byte) {
	f := &q.frames[0]
	start := f.next
	if f.hasBegun { // the part's header replaces bytes that have been sent
		start -= wire.HeaderSize
		wire.AppendHeader(f.buf[:start], wire.Header{Kind: wire.KindPart, Length: uint32(min(limit, len(f.buf)-f.next))})
	}
	f.hasBegun = true
	f.next = min(start+wire.HeaderSize+limit, len(f.buf))
	part = f.buf[start:f.next]
	if f.next < len(f.buf) {
		return part, nil
	}

	finished = f.buf
	q.bytes -= len(f.buf)
	if f.isOrdered {
		q.ordered--
	}
	*f = queuedFrame{}
	q.frames = q.frames[1:]
	return part, finished
}

// writeQueued sends parts of the first frames of the queue, until they exceed batchBytes. Small and large frames thus
// share a busy connection equally. A later frame of the queue could overtake the pending ones.
func (c *Conn) writeQueued(frames, batchBytes int) error {
	for sent := 0; frames > 0 && sent <= batchBytes; {
		c.mu.Lock()
		if c.isClosing {
			c.mu.Unlock()
			return nil
		}
		part, finished := c.queue.takePart(c.maxPart)
		c.unsentBytes = len(part)
		c.progress.recordBatchLocked(len(part))
		if len(c.queue.frames) == 0 && len(c.pendingBuf) == 0 {
			c.onWritten, c.onSent = append(c.onWritten, c.onSent...), nil
		}
		c.mu.Unlock()

		if _, err := c.write(part, true); err != nil {
			return err
		}
		sent += len(part)
		if finished != nil {
			buffers.Release(finished)
			frames--
		}
	}
	return nil
}

// queuedFor returns how long the first frame of the queue has waited.
func (c *Conn) queuedFor(now time.Duration) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.queue.frames) == 0 {
		return 0
	}
	return now - c.queue.frames[0].queuedAt
}

// incomingFrame is the large frame that a connection is receiving.
type incomingFrame struct {
	header   wire.Header
	payload  []byte // the bytes so far; nil between large frames
	partLeft int    // the bytes of the current part that have yet to arrive
}

func beginsPart(h wire.Header) bool { return h.Length > wire.MaxPart || h.Kind == wire.KindPart }

// nextFrame returns the next complete frame, or ok false if more input is needed. It moves parts to c.incoming.
func (c *Conn) nextFrame(buf *readBuffer) (h wire.Header, payload []byte, ok bool, err error) {
	for in := &c.incoming; ; {
		if in.partLeft > 0 {
			n := min(in.partLeft, buf.end-buf.start)
			in.payload = append(in.payload, buf.unhandled()[:n]...)
			in.partLeft -= n
			buf.start += n
			if in.partLeft > 0 || len(in.payload) == int(in.header.Length) {
				return in.header, in.payload[:len(in.payload):len(in.payload)], in.partLeft == 0, nil
			}
		}

		if h, payload, ok, err = buf.nextFrame(); err != nil || !beginsPart(h) {
			return h, payload, ok, err
		}
		if c.inLoop() {
			return h, nil, false, errChangeReader
		}
		buf.start += wire.HeaderSize
		if err := c.beginPart(h); err != nil {
			return h, nil, false, err
		}
	}
}

// beginPart handles the header of a part. For a client's first part, it waits until the budget admits the whole frame.
func (c *Conn) beginPart(h wire.Header) error {
	in, size := &c.incoming, int(h.Length)
	switch {
	case h.Kind == wire.KindPart && size > 0 && size <= int(in.header.Length)-len(in.payload):
		in.partLeft = size
		return nil
	case h.Kind == wire.KindPart || in.payload != nil:
		return fmt.Errorf("%w: a part does not continue its frame", wire.ErrFrame)
	}

	if c.throttled {
		if err := c.awaitBudget(max(size, inflight.LargeRequestBytes), size); err != nil {
			return err
		}
	}
	*in = incomingFrame{header: h, payload: buffers.Grow(nil, size), partLeft: min(size, c.maxPart)}
	return nil
}

// freeIncoming frees the large frame, if there is one.
func (c *Conn) freeIncoming() {
	if c.throttled {
		c.host.budget.Add(-int(c.incoming.header.Length))
	}
	buffers.Release(c.incoming.payload)
	c.incoming = incomingFrame{}
}
