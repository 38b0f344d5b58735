package transport

import (
	"sync/atomic"
	"time"

	"headroom/node/internal/protocol/watchdog"
	"headroom/node/wire"
)

// An end that has received data and has nothing to send sends a keepalive frame. Package watchdog explains why.

// streamProgress tracks a connection's reads relative to its writes, to detect a hang. It costs one atomic
// addition per read.
type streamProgress struct {
	dataReads      atomic.Uint64 // the number of reads that returned anything other than a single keepalive
	keepaliveReads atomic.Uint64
	midFrame       atomic.Bool // the reader waits for the rest of a frame
	paused         atomic.Bool // the reader waits for memory, or for the peer to read

	// Conn.mu guards the fields below.
	keepaliveQueued bool   // pendingBuf starts with a keepalive
	readsAtLastSend uint64 // the value of dataReads when the last batch was taken for sending
	awaitedRead     uint64 // reads() plus one when data was last sent; input is expected until reads() reaches it
}

func (p *streamProgress) reads() uint64 { return p.dataReads.Load() + p.keepaliveReads.Load() }

// recordRead counts a read. unhandled is the content of the read buffer, of which n bytes are new.
func (p *streamProgress) recordRead(unhandled []byte, n int) {
	if n == wire.HeaderSize && len(unhandled) == n && isKeepalive(unhandled) {
		p.keepaliveReads.Add(1)
	} else {
		p.dataReads.Add(1)
	}
}

func isKeepalive(header []byte) bool {
	h, err := wire.ParseHeader(header)
	return err == nil && h.Kind == wire.KindKeepalive
}

// recordHandled records whether a part of a frame is left in the read buffer.
func (p *streamProgress) recordHandled(midFrame bool) {
	if p.midFrame.Load() != midFrame {
		p.midFrame.Store(midFrame)
	}
}

// recordBatchLocked records that size bytes were taken from the send buffer.
func (p *streamProgress) recordBatchLocked(size int) {
	if size == 0 {
		return
	}
	p.readsAtLastSend = p.dataReads.Load()

	// A node responds to every batch, except one that holds only a keepalive. A client does not; see isMonitored.
	if size > wire.HeaderSize || !p.keepaliveQueued {
		p.awaitedRead = p.reads() + 1
	}
	p.keepaliveQueued = false
}

// isMonitored reports whether this end checks the connection for hangs. On a client connection only the client checks,
// so that it need not send a keepalive after each response.
func (c *Conn) isMonitored() bool { return c.peer.Class != ClassClient || !c.accepted }

// isBusy reports whether the reader is doing anything but waiting for input.
func (c *Conn) isBusy() bool { return c.handlingFrames.Load() || c.progress.paused.Load() }

// expectsInput reports whether this end is waiting for a response, a keepalive or the rest of a frame.
func (c *Conn) expectsInput() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.progress.reads() < c.progress.awaitedRead || c.unsentBytes > 0 || c.progress.midFrame.Load()
}

// minClientKeepaliveInterval is the minimum time between two keepalives to a client. It limits their cost while
// an overloaded node throttles thousands of clients. Clients send none, see isMonitored.
const minClientKeepaliveInterval = watchdog.ClientSilentIntervals * watchdog.TickInterval / 2

// keepAlive sends a keepalive frame if the peer may be waiting: this end has read data since its last write, or is too
// busy to read. If other frames are pending in the send buffer, it flushes them instead.
func (c *Conn) keepAlive(now time.Duration) {
	if c.peer.Class == ClassClient && (!c.accepted || now < c.watchState.nextKeepalive) {
		return
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	peerMayWait := c.progress.readsAtLastSend != c.progress.dataReads.Load() || c.isBusy()
	if c.isClosing || !peerMayWait {
		return
	}

	if !c.hasPendingLocked() {
		c.pendingBuf = wire.AppendHeader(c.pendingBuf, wire.Header{Kind: wire.KindKeepalive})
		c.progress.keepaliveQueued = true
	}
	c.wakeFlusherLocked()
	c.watchState.nextKeepalive = now + minClientKeepaliveInterval
}
