package migrate

import (
	"time"

	"headroom/node/cluster"
)

// maxBurstTime is the time for which an idle limiter accumulates tokens. It is short, so that client
// requests never wait behind a longer burst of migration traffic.
const maxBurstTime = 5 * time.Millisecond

// rateLimiter is a token bucket that may go into debt. A whole batch may be sent whenever there is no
// debt, so a record larger than the burst still passes.
type rateLimiter struct {
	rate, tokens     float64 // in bytes per second and in bytes; a zero rate means no limit
	refilledAt       cluster.Instant
	includesOverhead bool // see Core.SetYielding
}

func (l *rateLimiter) setRate(rate float64) {
	l.rate = max(rate, 0)
	l.tokens = min(l.tokens, l.capacity())
	if l.rate > 0 {
		l.tokens = max(l.tokens, -l.rate) // repay a debt from a higher rate within one second
	}
}

func (l *rateLimiter) capacity() float64 { return l.rate * maxBurstTime.Seconds() }

func (l *rateLimiter) allows(now cluster.Instant) bool {
	if now > l.refilledAt {
		l.tokens = min(l.tokens+l.rate*now.Sub(l.refilledAt).Seconds(), l.capacity())
		l.refilledAt = now
	}
	return l.rate == 0 || l.tokens >= 0
}

// take charges bytes to the limiter. A negative value refunds an earlier charge.
func (l *rateLimiter) take(bytes int) {
	if l.rate > 0 {
		l.tokens -= float64(bytes)
	}
}

// allowedAt returns when the debt will be repaid.
func (l *rateLimiter) allowedAt(now cluster.Instant) cluster.Instant {
	if l.allows(now) {
		return now
	}
	// Add a nanosecond, so that rounding never leaves a debt.
	return now.Add(time.Duration(-l.tokens/l.rate*1e9) + 1)
}

// jobOverheadBytes is about the size of the messages of one partition's migration, without its records.
const jobOverheadBytes = 1500

// SetYielding sets whether the rate protects clients. It then limits the overhead of migrations too.
func (c *Core) SetYielding(isYielding bool) { c.rateLimiter.includesOverhead = isYielding }
