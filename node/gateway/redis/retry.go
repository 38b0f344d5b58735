package redis

import (
	"time"

	"headroom/node/wire"
)

const (
	// retryTimeout is how long requests that were certainly not applied are repeated. It exceeds a failover. A command
	// also waits that long for the in-flight budget, and for the end of a pause of this node.
	retryTimeout  = 5 * time.Second
	minRetryPause = time.Millisecond
	maxRetryPause = 20 * time.Millisecond
)

// retryTimer limits and paces the attempts since the last success.
type retryTimer struct{ failingSince time.Time }

// allows reports whether a request that has failed may be repeated.
func (t *retryTimer) allows() bool {
	if t.failingSince.IsZero() {
		t.failingSince = time.Now()
	}
	return time.Since(t.failingSince) < retryTimeout
}

// pause returns a quarter of the time since the first failure, within the limits, so the pauses grow exponentially.
func (t *retryTimer) pause() time.Duration {
	return min(max(time.Since(t.failingSince)/4, minRetryPause), maxRetryPause)
}

// mayRetry reports whether a request that has failed with r may be repeated. A pipeline waits only once: if a command has used
// up retryTimeout, the commands behind it have waited just as long. They therefore get a single attempt.
//
// A bulk load needs no retry budget. Its client slows down while it waits, and session.waveSize limits its requests.
func (w *worker) mayRetry(t *retryTimer, r *wire.Reply) bool {
	if w.session.hasGivenUp() || !t.allows() {
		w.session.gaveUpAt = time.Now()
		return false
	}
	return w.MayRetry(r) || (w.session.isBulkLoad && !w.Conn.HasHungUp())
}

// admit is like gateway.Worker.Admit, but a pipeline waits only once.
func (w *worker) admit(size, charge int) bool {
	if (w.session.hasGivenUp() && w.MustWait(size)) || !w.Admit(size, charge) {
		w.session.gaveUpAt = time.Now()
		return false
	}
	return true
}

// hasGivenUp reports whether a command of the current pipeline has waited without success. That state ends after
// retryTimeout, so that a pipeline that never ends can wait again at a later failure.
func (s *session) hasGivenUp() bool {
	return !s.gaveUpAt.IsZero() && time.Since(s.gaveUpAt) < retryTimeout
}

// endInput runs the remaining commands. If the client has sent no others, its next command begins a new pipeline.
func (w *worker) endInput(rest []byte) error {
	s := w.session
	if len(w.steps) > 0 && len(rest) > 0 {
		s.isBulkLoad = true
	}

	err := w.drain()
	mustReset := s.isBulkLoad || !s.gaveUpAt.IsZero()
	if mustReset && len(rest) == 0 && !w.Conn.HasInput() {
		s.gaveUpAt, s.isBulkLoad = time.Time{}, false
	}
	return err
}
