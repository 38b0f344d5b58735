package overload

import (
	"testing"
	"time"

	"headroom/node/cluster"
)

func TestALastingOverloadAddsATenthInRetries(t *testing.T) {
	for _, perSecond := range []int{100, 1000, 20_000} {
		var b Budget
		requests, retries := 60*perSecond, 0
		for i := range requests {
			if b.Spend(cluster.Instant(i*int(time.Second)/perSecond), uint64(i)) {
				retries++
			}
		}
		if share := float64(retries) / float64(requests); share < 0.08 || share > 0.15 {
			t.Errorf("%d requests a second: %.3f retries for each, want about 0.1", perSecond, share)
		}
	}
}

// spendAll returns the number of retries that b allows at one instant.
func spendAll(b *Budget, at time.Duration, requests uint64) (retries int) {
	for retries < 1e6 && b.Spend(cluster.Instant(at), requests) {
		retries++
	}
	return retries
}

func TestAHiccupMayRepeatAboutASecondOfRequests(t *testing.T) {
	const perSecond = 1000
	for _, uptime := range []time.Duration{time.Minute, 24 * time.Hour} {
		got := spendAll(new(Budget), uptime, uint64(uptime.Seconds()*perSecond))
		if got < perSecond/2 || got > 2*perSecond {
			t.Errorf("after %v: %d retries, want about %d", uptime, got, perSecond)
		}
	}
}

func TestACallerWithFewRequestsMayRetry(t *testing.T) {
	var b Budget
	for _, at := range []time.Duration{0, time.Minute} {
		if got := spendAll(&b, at, 1); got < 10 || got > 100 {
			t.Errorf("at %v: %d retries, want some tens", at, got)
		}
	}
}
