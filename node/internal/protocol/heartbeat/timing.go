package heartbeat

import "time"

// arrivalStats estimates the jitter and the loss rate of one peer's heartbeats.
type arrivalStats struct {
	jitter          float64 // the smoothed delay of heartbeats in nanoseconds, measured when none was lost
	lossRate        float64 // the smoothed fraction of heartbeats that are lost
	recentLossRate  float64 // like lossRate, but quick enough for package liveness to act within a failover
	toleratedLosses float64 // the number of consecutive losses whose probability is below falsePositiveRate
}

// The weights smooth jitter over about 16 heartbeats and loss over about 50, so that a single lost
// heartbeat (2 %) does not change the timeout.
const (
	jitterWeight = 1.0 / 16
	lossWeight   = 1.0 / 50
	// recentLossRate follows about 16 heartbeats. A gap counts as at most maxRecentLosses, so that one short outage stays well
	// below the rate at which a node is excluded.
	recentLossWeight = 1.0 / 16
	maxRecentLosses  = 4
	// falsePositiveRate is the accepted probability that packet loss alone causes a timeout. At ten
	// heartbeats per second, that is one timeout per peer in 28 h, and a second member must still
	// agree.
	falsePositiveRate = 1e-6
	// allowedPauseIntervals is the number of intervals for which a peer may be paused.
	allowedPauseIntervals = 3
)

// observe updates the estimates for a heartbeat that arrived gap after the previous one. lost is
// the number of sequence numbers missing between the two.
func (s *arrivalStats) observe(gap, interval time.Duration, lost int) {
	for range min(lost, 8) { // limit the effect of a long outage, which is not packet loss
		s.lossRate += (1 - s.lossRate) * lossWeight
	}
	s.lossRate -= s.lossRate * lossWeight

	for range min(lost, maxRecentLosses) {
		s.recentLossRate += (1 - s.recentLossRate) * recentLossWeight
	}
	s.recentLossRate -= s.recentLossRate * recentLossWeight

	// Find the smallest n with lossRateⁿ ≤ falsePositiveRate. Up to a rate of 1e-3, n is at most 2, which timeout
	// allows anyway. Capping the rate at 0.5 limits n to 20.
	s.toleratedLosses = 0
	if s.lossRate > 1e-3 {
		for p := 1.0; p > falsePositiveRate; p *= min(s.lossRate, 0.5) {
			s.toleratedLosses++
		}
	}

	if lost == 0 && gap < 3*interval {
		// An early heartbeat reports a change, so it does not count as jitter.
		s.jitter += (max(0, float64(gap-interval)) - s.jitter) * jitterWeight
	}
}

// timeout returns the silence after which the peer is suspected. It exceeds base if loss and jitter
// often keep a healthy peer silent for that long.
//
// The silence may cover the regular interval, the lost heartbeats, a pause, and four times the jitter. At least two
// losses are tolerated, so that a lossless peer gets the base of six intervals.
func (s *arrivalStats) timeout(interval, base time.Duration) time.Duration {
	losses := max(2, s.toleratedLosses)
	jitter := min(s.jitter, float64(interval))
	want := time.Duration(float64(interval)*(1+losses+allowedPauseIntervals) + 4*jitter)
	return min(max(want, base), maxTimeoutFactor*base)
}
