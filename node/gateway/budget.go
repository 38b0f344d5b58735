package gateway

import (
	"cmp"
	"context"
	"slices"
)

// The node's in-flight budget counts all memory of a connection: incomplete requests, input that was read ahead, open
// transactions and unsent responses. New requests wait while the budget is short. Waiting cannot free the memory that
// depends on a client, so the Listener then closes the connections that hold the most. Otherwise a client may be as
// slow as it likes.

// backlogBytes is the amount of input above which a connection has a backlog. A connection holds less than this
// before its request is admitted.
const backlogBytes = 2 * largeReadSize

// progressBytes is the part of a large request or response whose transfer counts as progress of the client. A few bytes do not.
const progressBytes = 2 * FlushThreshold

// Hold charges the memory of the connection's input to the budget. Negative bytes free memory. Closing the
// connection frees all that it still holds.
func (c *Conn) Hold(bytes int) {
	if bytes == 0 {
		return
	}

	ls := c.listener
	held := int(c.inputBytes.Add(int64(bytes)))
	c.share.Set(ls.cfg.Budget, held)

	// A backlog, such as a huge request or transaction, grows without admission, and too fast to wait for the next tick.
	// It is checked at each further multiple of backlogBytes. That spares a transaction with one large, admitted command.
	before, after := (held-bytes)/backlogBytes, held/backlogBytes
	if before > 0 && after > before && ls.cfg.Budget.Exceeded(0) {
		ls.closeLargest(ls.tickTime())
	}
}

// MustWait reports whether a request of that size has to wait for the budget. A connection with a backlog never waits,
// because only its own progress frees that memory.
func (w *Worker) MustWait(size int) bool {
	return w.listener.cfg.Budget.WouldBlock(size) && w.ChargedBytes == 0 && w.Conn.inputBytes.Load() <= backlogBytes
}

// Admit waits until the budget admits a request, and then charges it. It fails after Protocol.MaxRequestAge.
// size decides whether the request waits as a small or a large one, and charge is the number of bytes to charge.
func (w *Worker) Admit(size, charge int) bool {
	if !w.MustWait(size) {
		w.Charge(charge)
		return true
	}
	if w.Conn.awaitedSince.Swap(0) != 0 { // this wait is not the client's fault
		defer func() { w.Conn.awaitedSince.Store(w.listener.tickTime()) }()
	}

	budget := w.listener.cfg.Budget
	ctx, cancel := context.WithTimeout(context.Background(), w.listener.protocol.MaxRequestAge)
	defer cancel()
	if !budget.Wait(size, charge, ctx.Done()) {
		budget.CountRejection()
		return false
	}
	w.ChargedBytes += charge
	return true
}

// Charge adds bytes to the budget until FreeBudget.
func (w *Worker) Charge(bytes int) {
	w.listener.cfg.Budget.Add(bytes)
	w.ChargedBytes += bytes
}

// FreeBudget frees the budget of the request that has ended.
func (w *Worker) FreeBudget() {
	w.listener.cfg.Budget.Add(-w.ChargedBytes)
	w.ChargedBytes = 0
	if w.Inbox.ChargedBytes() > 0 {
		w.Inbox.BeginRound(0)
	}
}

// heldBytes returns the Worker's part of the budget.
func (w *Worker) heldBytes() int {
	return w.ChargedBytes + w.Inbox.ChargedBytes() + w.PendingReplies.Bytes()
}

// tickTime returns the time of the last tick, in nanoseconds since the start. It adds one, because zero in
// Conn.awaitedSince means that the node is not waiting.
func (ls *Listener) tickTime() int64 { return ls.lastTick.Load() + 1 }

// recordProgress records that the node waits for more input. since is the previous value of awaitedSince, and rest
// is the unhandled part of in. Only a complete request or progressBytes restart the wait.
func (c *Conn) recordProgress(since int64, in, rest []byte) {
	if since == 0 || len(rest) < len(in) || len(rest) >= c.inputAtProgress+progressBytes {
		since, c.inputAtProgress = c.listener.tickTime(), len(rest)
	}
	c.awaitedSince.Store(since)
}

// closeLargest closes the connections that hold the most memory, until half of the budget is free. A connection is a
// candidate only if the node began to wait for its client at or before since, which is a tickTime.
//
// The candidates may keep a quarter of the budget together. If they hold less, the shortage has another cause.
func (ls *Listener) closeLargest(since int64) {
	type holder struct {
		conn  *Conn
		bytes int64
	}
	var holders []holder
	var total, closingBytes int64

	ls.mu.Lock()
	for c := range ls.conns {
		bytes, awaited := c.inputBytes.Load()+c.workerBytes.Load(), c.awaitedSince.Load()
		if c.isEvicted {
			closingBytes += bytes
		} else if bytes > 0 && awaited != 0 && awaited <= since {
			holders = append(holders, holder{c, bytes})
			total += bytes
		}
	}
	slices.SortFunc(holders, func(a, b holder) int { return cmp.Compare(b.bytes, a.bytes) })

	budget := ls.cfg.Budget.Stats()
	closed := 0
	for excess := min(budget.Used-closingBytes-budget.Limit/2, total-budget.Limit/4); excess > 0; closed++ {
		h := holders[closed]
		h.conn.isEvicted = true
		_ = h.conn.sock.SetLinger(0) // without a reset, a client that is blocked in a write would notice only after a minute
		h.conn.sock.abort()
		excess -= h.bytes
	}
	ls.mu.Unlock()

	if closed > 0 { // the clients get no error, so the log names the limit
		ls.stats.TimedOut.Add(uint64(closed))
		ls.log.Warn("inflight-limit reached: disconnected the clients with the most unread responses or unfinished requests",
			"clients", closed, "largest_bytes", holders[0].bytes, "inflight_limit", budget.Limit)
	}
}
