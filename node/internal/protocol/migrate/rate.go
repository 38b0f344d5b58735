package migrate

import (
	"time"

	"headroom/node/cluster"
)

// burst is how much of a rate may be saved up while nothing moves: short, so
// that the foreground never meets a train longer than this.
const burst = 5 * time.Millisecond

// limiter is a token bucket that may go into debt: a batch is sent whole when there is
// no debt. So a record larger than the burst still passes.
type limiter struct {
	rate, tokens float64 // bytes a second, and bytes; rate 0: no limit
	at           cluster.Instant
}

func (l *limiter) set(rate float64) {
	l.rate = max(rate, 0)
	l.tokens = min(l.tokens, l.most())
	if l.rate > 0 {
		l.tokens = max(l.tokens, -l.rate) // a debt made at a higher rate: at most one second of this one
	}
}

func (l *limiter) most() float64 { return l.rate * burst.Seconds() }

func (l *limiter) open(now cluster.Instant) bool {
	if now > l.at {
		l.tokens = min(l.tokens+l.rate*now.Sub(l.at).Seconds(), l.most())
		l.at = now
	}
	return l.rate == 0 || l.tokens >= 0
}

func (l *limiter) take(bytes int) {
	if l.rate > 0 {
		l.tokens -= float64(bytes)
	}
}

// opens is when the debt will be over.
func (l *limiter) opens(now cluster.Instant) cluster.Instant {
	if l.open(now) {
		return now
	}
	// One nanosecond more than computed, so that rounding never leaves it shut.
	return now.Add(time.Duration(-l.tokens/l.rate*1e9) + 1)
}
