package gateway

import (
	"time"

	"headroom/node/cluster"
	"headroom/node/wire"
)

// overBudgetSlowdown is the factor by which the pauses between retries grow while the retry budget is spent.
const overBudgetSlowdown = 4

// MayRetry reports whether a request may be repeated that has failed temporarily with r. All connections of a Listener share
// one retry budget. Beyond it, an overload fails the request. Other failures wait for a View or a master, so they go on.
func (w *Worker) MayRetry(r *wire.Reply) bool {
	if w.Conn.HasHungUp() {
		return false
	}

	ls := w.listener
	ls.retryMu.Lock()
	defer ls.retryMu.Unlock()
	w.isOverBudget = !ls.retries.Spend(cluster.Instant(ls.Uptime()), ls.stats.Requests.Load())
	return !w.isOverBudget || r.Queue() == wire.QueueNone
}

// RetryPause returns the pause before the retry that MayRetry has allowed. It is usual within the retry budget.
func (w *Worker) RetryPause(usual time.Duration) time.Duration {
	if w.isOverBudget {
		return overBudgetSlowdown * usual
	}
	return usual
}
