package transport

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/quic-go/quic-go"

	"headroom/node/contention"
	"headroom/node/wire"
)

// maxReadBuffer is the read buffer of a busy connection. The buffer doubles from smallBufferSize as long as reads fill
// it, and holds any frame that is not large. Only an event loop lets it grow further, for the input of one event.
const maxReadBuffer = wire.HeaderSize + wire.MaxPart

// readBuffer holds the bytes data[start:end] that have arrived and not been
// handled.
type readBuffer struct {
	data       []byte
	start, end int
	frameSize  int // size of the incomplete frame at start, once its header has arrived
}

func (r *readBuffer) unhandled() []byte { return r.data[r.start:r.end] }

// nextFrame returns the next complete frame, or ok false if more bytes are needed or the header begins a
// part. The payload aliases the buffer until prepareRead is called.
func (r *readBuffer) nextFrame() (h wire.Header, payload []byte, ok bool, err error) {
	have := r.data[r.start:r.end]
	r.frameSize = 0
	if len(have) < wire.HeaderSize {
		return h, nil, false, nil
	}
	h, err = wire.ParseHeader(have)
	total := wire.HeaderSize + int(h.Length)
	if err != nil || len(have) < total || beginsPart(h) {
		r.frameSize = total
		return h, nil, false, err
	}
	r.start += total
	return h, have[wire.HeaderSize:total:total], true, nil
}

// prepareRead compacts or resizes the buffer as needed, and returns its free end for the next read. The buffer doubles
// only when received bytes have filled it, so the length that a frame claims reserves no memory.
func (r *readBuffer) prepareRead() []byte {
	switch {
	case r.start == r.end:
		r.start, r.end = 0, 0
		if len(r.data) > maxReadBuffer {
			r.data = make([]byte, maxReadBuffer)
		}
	case r.start > 0 && len(r.data)-r.end < len(r.data)/2:
		r.end = copy(r.data, r.data[r.start:r.end])
		r.start = 0
	}
	if r.end == len(r.data) {
		r.grow()
	}
	return r.data[r.end:]
}

// markFilled accounts for a read of n bytes.
func (r *readBuffer) markFilled(n int) {
	r.end += n
	if r.end == len(r.data) && len(r.data) < maxReadBuffer {
		r.grow()
	}
}

// grow doubles the buffer, which is full of received bytes.
func (r *readBuffer) grow() {
	if r.data == nil {
		r.data = borrowBuffer()
		return
	}
	b := make([]byte, 2*len(r.data))
	r.end = copy(b, r.data[r.start:r.end])
	r.data, r.start = b, 0
}

// returnIfEmpty returns a small buffer to the pool, unless it holds a part of a frame.
func (r *readBuffer) returnIfEmpty() {
	if r.start == r.end {
		r.data = returnIfSmall(r.data)
		r.start, r.end = 0, 0
	}
}

// readLoop is the reader goroutine of c. It reads frames and calls the Handler until the connection ends or joins a loop.
// An idle connection that cannot join one continues on a new goroutine, because the runtime shrinks a stack only over
// several garbage collections.
func (c *Conn) readLoop() {
	contention.Label()
	buf := &c.readBuf
	err := c.Err()
	if err == nil {
		err = c.handleInput() // an event loop may have left frames in the buffer
	}

	switch {
	case err != nil:
	case c.sock != nil:
		err = c.readTCP(buf)
	default:
		err = c.readFrames(buf, false)
	}

	idle := errors.Is(err, os.ErrDeadlineExceeded) // only interruptReader sets a deadline
	if (idle || err == errChangeReader) && !c.closed.Load() {
		if idle {
			c.freeIdleMemory(buf)
		}
		if !c.joinLoop() {
			c.host.wg.Go(c.readLoop)
		}
		return
	}

	// The connection has ended.
	c.freeIncoming()
	c.fail(err)
	if c.sock != nil {
		c.sock.Close() // see descriptor.close
	}
	c.handler.Closed(c, c.Err())
	c.trackThrottled(false)
}

// readFrames reads and handles frames until a read fails. If polled is true, reads do not wait, and
// it returns errNoInput or errChangeReader when the input is drained.
func (c *Conn) readFrames(buf *readBuffer, polled bool) error {
	for {
		if !polled {
			c.handleDrained() // the read may block, so responses must not wait for it
		}
		if err := c.readOnce(buf); err != nil {
			if polled && err == errNoInput {
				c.handleDrained()
				buf.returnIfEmpty()
				if c.lightReads == lightReadsToJoin {
					return errChangeReader
				}
			}
			if polled && err == io.EOF { // the EOF may have arrived with frames, whose responses are not flushed yet
				c.handleDrained()
			}
			return err
		}

		if c.previewer != nil && c.incoming.partLeft == 0 {
			c.preview[0] = buf.unhandled()
			c.previewer.Preview(c, c.preview[:])
			c.preview[0] = nil
		}
		if err := c.handleInput(); err != nil {
			return err
		}
	}
}

// handleInput handles the complete frames in the read buffer, and counts the read if it was light.
func (c *Conn) handleInput() error {
	buf := &c.readBuf
	size, began := len(buf.unhandled()), c.lastReadAt
	if size == 0 {
		return nil
	}
	if c.inLoop() {
		began = c.host.now()
	}

	c.handlingFrames.Store(true)
	if c.incoming.payload != nil {
		c.receivingSince.Store(0)
	}
	frames, err := c.handleFrames(buf)
	c.progress.recordHandled(c.isMidFrame())
	c.host.wakeWatcher()
	c.host.countIfEnabled(&c.host.stats.FramesIn, frames)

	// handleFrames sets lightReads to -1 if the frames were too many or might block, so the increment restarts it at
	// zero.
	c.lightReads = min(c.lightReads+1, lightReadsToJoin)
	mayBeLight := c.lightReads > 0 && c.clientHandler != nil && max(size, buf.frameSize) < smallBufferSize
	if !mayBeLight || c.host.now()-began > maxLightTime {
		c.lightReads = 0
	}

	if c.throttled && c.incoming.payload != nil {
		c.receivingSince.Store(int64(c.host.now()))
	}
	return err
}

// isMidFrame reports whether the reader holds input that it has not handled.
func (c *Conn) isMidFrame() bool { return c.readBuf.end > c.readBuf.start || c.incoming.payload != nil }

// handleDrained runs when all frames received so far have been handled.
func (c *Conn) handleDrained() {
	c.handler.Drained(c)
	c.earlyFlushPending.Store(0)
	c.handlingFrames.Store(false) // before Flush, so that a later append wakes the flusher
	c.Flush()
}

// readOnce reads from the carrier into the buffer, with a single call.
func (c *Conn) readOnce(buf *readBuffer) (err error) {
	var n int
	if c.sock != nil {
		n, err = c.sock.readDecrypted(buf.prepareRead())
	} else {
		n, err = c.carrier.Read(buf.prepareRead())
	}
	switch {
	case n > 0:
		c.lastReadAt = c.host.now()
		if c.idle.isIdle.Load() {
			c.idle.isIdle.Store(false)
		}
		buf.markFilled(n)
		c.progress.recordRead(buf.data[buf.start:buf.end], n)
		c.host.countIfEnabled(&c.host.stats.BytesIn, n)
		return nil // the next read returns the error again
	case c.isMidFrame() && (errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)):
		return fmt.Errorf("%w: stream ended within a frame", wire.ErrFrame)
	}
	return err
}

// SinceRead returns the time since the current frame was read, which the frame has spent waiting for earlier frames.
// Call it from within Handler.Frames.
func (c *Conn) SinceRead() time.Duration { return c.host.now() - c.lastReadAt }

// handleFrames gives every complete frame to the Handler. In a loop it never waits: it leaves a frame that might block
// in the buffer, and returns errChangeReader.
func (c *Conn) handleFrames(buf *readBuffer) (frames int, err error) {
	for {
		h, payload, ok, err := c.nextFrame(buf)
		if err != nil || !ok {
			return frames, err
		}
		if h.Kind == wire.KindKeepalive && len(payload) == 0 {
			continue
		}

		if frames >= maxLightFrames || !c.isNonblocking(h) {
			c.lightReads = -1 // handleInput raises it to zero
			if c.inLoop() {
				buf.start -= wire.HeaderSize + len(payload) // leave the frame for the next reader
				return frames, errChangeReader
			}
		}

		isLarge := len(payload) > wire.MaxPart // beginPart has admitted it
		if c.throttled && !c.inLoop() && !isLarge {
			if err := c.admitFrame(h.Kind); err != nil {
				return frames, err
			}
		}
		c.handler.Frames(c, h, payload)
		frames++
		if isLarge {
			c.freeIncoming()
		}

		// An early flush costs a system call. Unless the buffer is full, that does not pay if most input has been handled.
		pending := c.earlyFlushPending.Load()
		flushPays := pending > 0 && 2*(buf.end-buf.start) >= buf.start
		if pending >= fullFlushBytes || flushPays {
			c.earlyFlushPending.Store(0)
			c.Flush()
		}
		if c.closed.Load() {
			return frames, c.err
		}

		if c.accepted && c.backlogOverThreshold.Load() && !c.inLoop() {
			// The peer sends requests but does not read the replies, so this side stops reading until it does. Only the
			// accepting side stops reading. If both sides did, each could wait for the other forever.
			if err := c.awaitPeerReads(); err != nil {
				return frames, err
			}
		}
	}
}

// fail closes c after a stream error, unless c is already closed.
func (c *Conn) fail(err error) {
	var app *quic.ApplicationError
	switch {
	// TCP has no closing message, so these errors mean that the peer has closed the connection.
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF), errors.Is(err, errConnReset):
		err = fmt.Errorf("%w by the peer", ErrClosed)
	case errors.As(err, &app) && app.Remote && app.ErrorCode == codeHung:
		err = fmt.Errorf("%w: the peer reports %q", ErrHung, strings.TrimPrefix(app.ErrorMessage, ErrHung.Error()+": "))
	case errors.As(err, &app) && app.Remote:
		err = fmt.Errorf("%w by the peer: %q", ErrClosed, app.ErrorMessage)
	}
	c.Close(err)
	<-c.done
}
