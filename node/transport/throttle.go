package transport

import (
	"context"

	"github.com/quic-go/quic-go"

	"headroom/node/contention"
	"headroom/node/internal/inflight"
	"headroom/node/wire"
)

// An accepted client connection is throttled: its reader waits while the node's in-flight
// budget is exhausted, or while the connection's own responses pile up. Connections between
// nodes never wait for the budget, because they carry the acknowledgements that free it.

// Reserve announces that responses of the given total size will follow. A negative size frees a reservation.
// Reserved bytes count toward the connection's backlog, and toward the budget.
func (c *Conn) Reserve(bytes int) {
	c.mu.Lock()
	c.reservedBytes += bytes
	if max(bytes, -bytes) > wire.MaxPart {
		c.reservedLargeBytes += bytes
	}
	c.publishBacklogLocked()
	var spaceFreed chan struct{}
	if bytes < 0 {
		spaceFreed, c.spaceFreed = c.spaceFreed, nil
	}
	c.mu.Unlock()
	if spaceFreed != nil {
		close(spaceFreed)
	}
}

// Backlogged reports whether unsent and reserved bytes leave no space for further small or large responses. The second
// happens first.
func (c *Conn) Backlogged() (forSmall, forLarge bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.owedLocked(rejectDivisor) >= c.maxPending, c.owedLocked(throttleDivisor) >= c.maxPending
}

// owedLocked returns the unsent and reserved bytes, with those of large frames divided by divisor.
func (c *Conn) owedLocked(divisor int) int {
	return c.unsentLocked(divisor) + c.reservedBytes - c.reservedLargeBytes + c.reservedLargeBytes/divisor
}

// backlogLocked returns the backlog, in bytes, that may make the reader wait. On a connection between nodes it excludes
// reserved bytes, because their responses may depend on frames that have not been read yet.
func (c *Conn) backlogLocked() int {
	if c.throttled {
		return c.owedLocked(throttleDivisor)
	}
	return c.unsentLocked(rejectDivisor)
}

// backlogThreshold returns the backlog beyond which the reader of an accepted connection waits. Both nodes send
// requests on a replication connection. Its threshold is above Append's limit. Otherwise this node's own requests could
// keep the node from reading their acknowledgements.
func (c *Conn) backlogThreshold() int {
	if c.peer.Class == ClassReplication {
		return c.maxPending * 3 / 2
	}
	return c.maxPending / 2
}

// publishBacklogLocked updates the reader's backlog flags and the bytes charged to the in-flight budget.
func (c *Conn) publishBacklogLocked() {
	held := c.owedLocked(1)
	if crowded := c.backlogLocked() > c.backlogThreshold(); crowded != c.backlogOverThreshold.Load() {
		c.backlogOverThreshold.Store(crowded)
	}
	if heavy := held >= inflight.LargeRequestBytes; heavy != c.hasLargeBacklog.Load() {
		c.hasLargeBacklog.Store(heavy)
	}
	if c.isClosing {
		c.budgetShare.Set(c.host.budget, 0)
	} else if c.peer.Class != ClassBulk { // migration has its own window
		c.budgetShare.Set(c.host.budget, held)
	}
}

// pauseReader flushes the responses so far, and then calls wait with the reader marked as paused.
func (c *Conn) pauseReader(wait func() error) error {
	c.progress.paused.Store(true)
	defer c.progress.paused.Store(false)
	c.handleDrained()
	defer c.handlingFrames.Store(true)
	return wait()
}

// awaitPeerReads waits until the peer has read enough responses.
func (c *Conn) awaitPeerReads() error {
	return c.pauseReader(func() error { return c.waitBacklogBelow(context.Background(), c.backlogThreshold()+1) })
}

// admitFrame waits until a small frame may be handled. Operators' commands never wait.
func (c *Conn) admitFrame(k wire.Kind) error {
	// While many responses are unsent, even a small request waits for the budget like a large one.
	size := 0
	if c.hasLargeBacklog.Load() {
		size = inflight.LargeRequestBytes
	}
	if !c.host.budget.WouldBlock(size) || k == wire.KindAdmin || k == wire.KindHello {
		return nil
	}

	// Only further reading frees the memory of an incomplete frame, so the reader waits for nothing but its own client.
	if c.incoming.payload != nil {
		return c.pauseReader(func() error {
			return c.waitBacklogBelow(context.Background(), inflight.LargeRequestBytes/throttleDivisor)
		})
	}
	return c.awaitBudget(size, 0)
}

func (c *Conn) awaitBudget(size, charge int) error {
	return c.pauseReader(func() error {
		if !c.host.budget.Wait(size, charge, c.done) {
			return c.err
		}
		return nil
	})
}

// idleBufferBytes is the memory that all client connections together may keep between requests, for each kind of
// buffer.
const idleBufferBytes = 32 << 20

// BufferShare is the size of the largest buffer that should be kept for reuse with c. It is zero while a
// client is idle. Handler.Drained is also called when the client becomes idle.
func (c *Conn) BufferShare() int {
	if c.idle.isIdle.Load() {
		return 0
	}
	if !c.throttled {
		return idleBufferBytes
	}
	return max(idleBufferBytes/max(int(c.host.throttledConns.Load()), 1), maxReadBuffer)
}

const (
	// QUIC buffers a whole flow-control window for a throttled client, outside the budget. So the
	// window of a new connection shrinks with the number of connections, down to minReceiveWindow.
	minReceiveWindow = 64 << 10
	// maxClientsForWindowGrowth is the maximum number of clients at which flow-control windows may still grow.
	maxClientsForWindowGrowth = 8
)

// acceptConfig is the QUIC configuration of the listener.
func (e *Endpoint) acceptConfig() *quic.Config {
	base := quicConfig(ClassClient, false)
	if e.budget == nil {
		return base
	}
	base.AllowConnectionWindowIncrease = func(qc *quic.Conn, _ uint64) bool {
		_, isClient := e.quicClients.Load(qc)
		return !isClient || e.throttledConns.Load() <= maxClientsForWindowGrowth
	}
	listener := base.Clone()
	listener.GetConfigForClient = func(*quic.ClientInfo) (*quic.Config, error) {
		contention.Label() // the caller goes on to start the goroutines of the connection
		c := base.Clone()

		// The usual window is 1 MiB. With more clients than idleBufferBytes has MiB, each gets an equal share
		// instead.
		if clients := e.clientConns.Load(); clients > idleBufferBytes>>20 {
			c.InitialConnectionReceiveWindow = uint64(max(idleBufferBytes/clients, minReceiveWindow))
			c.InitialStreamReceiveWindow = c.InitialConnectionReceiveWindow * 2 / 3 // growth starts with the stream's window
		}
		return c, nil
	}
	return listener
}

// trackThrottled counts a throttled connection when it opens, and stops counting it when it has ended.
func (c *Conn) trackThrottled(open bool) {
	s, overQUIC := c.carrier.(quicCarrier)
	switch {
	case !c.throttled:
	case open:
		c.host.throttledConns.Add(1)
		if overQUIC {
			c.host.quicClients.Store(s.conn, nil)
		}
	default:
		c.host.throttledConns.Add(-1)
		if overQUIC {
			c.host.quicClients.Delete(s.conn)
		}
	}
}
