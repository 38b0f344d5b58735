package target

import (
	"math/rand/v2"
	"testing"
)

// A simulated server applies the operations in flight at any time, also between a reading and its reply.
func TestQuotaKeepsAServerWithinItsLimit(t *testing.T) {
	rng := rand.New(rand.NewPCG(6, 1))
	for range 200 {
		var q Quota
		var inFlight []int64
		free := 1000 + rng.Int64N(10_000)
		work := func() {
			for range rng.IntN(50) {
				if growth := 1 + rng.Int64N(100); q.Take(growth) {
					inFlight = append(inFlight, growth)
				}
				if growth := 1 + rng.Int64N(100); q.Take(growth) {
					q.Cancel(growth)
				}
			}
			for range rng.IntN(len(inFlight) + 1) {
				free -= inFlight[0]
				q.Complete(inFlight[0])
				inFlight = inFlight[1:]
			}
		}
		for range 100 {
			work()
			q.Renew(func() (int64, bool) {
				defer work()
				return free, rng.IntN(3) > 0
			})
		}
		if free < 0 || free > 100 || q.TakeDeniedGrowth() == 0 {
			t.Fatalf("%d bytes are free, want 0 to 100 and denied operations", free)
		}
	}
}
