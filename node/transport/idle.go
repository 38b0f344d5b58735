package transport

import (
	"sync"
	"sync/atomic"
	"time"
)

// A node may have thousands of clients, most of which send little or nothing. A connection therefore borrows small
// buffers only while it handles a request. It keeps the buffers that large values or pipelines have grown, and its
// flusher, until it is idle.

// smallBufferSize is the initial size of every buffer.
const smallBufferSize = 4 << 10

// smallBuffers is shared by all connections, so that its buffers stay in the CPU caches.
var smallBuffers = sync.Pool{New: func() any { return new([smallBufferSize]byte) }}

// borrowBuffer returns a buffer of length smallBufferSize, with undefined content.
func borrowBuffer() []byte { return smallBuffers.Get().(*[smallBufferSize]byte)[:] }

// borrowIfNil returns b, or an empty borrowed buffer if b is nil.
func borrowIfNil(b []byte) []byte {
	if b == nil {
		return borrowBuffer()[:0]
	}
	return b
}

// returnIfSmall puts a small buffer into the pool and returns nil. It returns any other buffer unchanged.
func returnIfSmall(b []byte) []byte {
	if cap(b) != smallBufferSize {
		return b
	}
	smallBuffers.Put((*[smallBufferSize]byte)(b[:smallBufferSize]))
	return nil
}

// idleState tracks whether an accepted client connection is idle.
type idleState struct {
	isIdle           atomic.Bool // set by checkIdle, and cleared by the next read
	readsAtLastCheck atomic.Uint64
}

// checkIdle interrupts the reader of a client that has sent nothing since the last check. The reader then calls
// freeIdleMemory.
func (c *Conn) checkIdle() {
	if !c.accepted || c.peer.Class != ClassClient {
		return
	}
	reads := c.progress.reads()
	if c.idle.readsAtLastCheck.Swap(reads) == reads && !c.idle.isIdle.Swap(true) {
		c.interruptReader()
	}
}

// interruptReader makes the reader start over with a read. The interruption is a read deadline in the past.
func (c *Conn) interruptReader() {
	_ = c.carrier.SetReadDeadline(time.Unix(1, 0)) // fails only if c is closed
}

// freeIdleMemory frees the empty buffers of c, and lets the flusher exit. Only the reader calls it.
func (c *Conn) freeIdleMemory(buf *readBuffer) {
	_ = c.carrier.SetReadDeadline(time.Time{}) // fails only if c is closed
	if buf.start == buf.end {
		*buf = readBuffer{}
	}
	if c.sock != nil {
		c.sock.freeBuffers()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.spareBuf = nil
	if len(c.pendingBuf) == 0 {
		c.pendingBuf = nil
	}
	if c.flusherRunning {
		c.wakeFlusherLocked()
	}
}

// freeBuffers frees the empty buffers of s.
func (s *socket) freeBuffers() {
	if in := &s.in; in.start == in.end {
		in.reset(nil)
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.out) == 0 {
		s.out = nil
	}
}
