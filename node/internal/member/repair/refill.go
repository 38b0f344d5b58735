package repair

import (
	"time"

	"headroom/node/cluster"
)

const (
	// refillEvery is the interval between attempts to get declined replicas, unless usage has
	// fallen by refillGain since the last attempt. An attempt costs a View change, and fails if a
	// single partition is larger than the free space.
	refillEvery = time.Minute
	refillGain  = 0.02
)

// Refill limits the attempts to get declined replicas. It is not safe for concurrent use.
type Refill struct {
	next     cluster.Instant // when the next attempt is due
	fullness float64         // the usage at the last attempt
}

// Try reports whether an attempt is due at the given usage, and records it if so.
func (r *Refill) Try(now cluster.Instant, fullness float64) bool {
	if now < r.next && fullness > r.fullness-refillGain {
		return false
	}
	*r = Refill{now.Add(refillEvery), fullness}
	return true
}
