package overload

import (
	"math"
	"time"

	"headroom/node/cluster"
)

const (
	// A Budget allows one retry for every requestsPerRetry requests of about the last budgetPeriod, and spareRetries more.
	// A hiccup may thus repeat a second's worth of requests, but a lasting overload adds only a tenth to the load.
	requestsPerRetry = 10
	budgetPeriod     = 10 * time.Second
	spareRetries     = 30
)

// Budget limits a caller's retries. The zero Budget is ready to use.
type Budget struct {
	balance   float64 // the retries earned minus those spent; it decays to zero
	requests  uint64
	updatedAt cluster.Instant
}

// Spend reports whether a retry is within the budget, and counts it if so. requests is the caller's number of requests so
// far, which saves a call for each of them.
func (b *Budget) Spend(now cluster.Instant, requests uint64) bool {
	periods := float64(now.Sub(b.updatedAt)) / float64(budgetPeriod)
	earned := float64(requests-b.requests) / requestsPerRetry / max(periods, 1)
	b.balance = b.balance*math.Exp(-periods) + earned
	b.requests, b.updatedAt = requests, now

	if b.balance < 1-spareRetries {
		return false
	}
	b.balance--
	return true
}
