package heartbeat

import "time"

// timing estimates the jitter and the loss rate of one peer's heartbeats.
type timing struct {
	jitter  float64 // the smoothed delay in ns (gap − interval, at least 0) of gaps without loss
	loss    float64 // the smoothed fraction of heartbeats that are lost
	lossRun float64 // the number of consecutive losses whose probability is below falsePositiveRate
}

// The weights smooth jitter over about 16 heartbeats and loss over about 50, so that a single lost
// heartbeat (2 %) does not change the timeout.
const (
	jitterWeight = 1.0 / 16
	lossWeight   = 1.0 / 50
	// falsePositiveRate is the accepted probability that packet loss alone causes a timeout. At ten
	// heartbeats per second, that is one timeout per peer in 28 h, and a second member must still
	// agree.
	falsePositiveRate = 1e-6
	// pauseAllowed is the number of intervals for which a peer may be paused.
	pauseAllowed = 3
)

// observe updates the estimates for a heartbeat that arrived gap after the previous one. lost is
// the number of sequence numbers missing between the two.
func (t *timing) observe(gap, interval time.Duration, lost int) {
	for range min(lost, 8) { // limit the effect of a long outage, which is not packet loss
		t.loss += (1 - t.loss) * lossWeight
	}
	t.loss -= t.loss * lossWeight
	t.lossRun = 0
	if t.loss > 1e-3 {
		for p := 1.0; p > falsePositiveRate; p *= min(t.loss, 0.5) {
			t.lossRun++
		}
	}
	if lost == 0 && gap < 3*interval {
		t.jitter += (max(0, float64(gap-interval)) - t.jitter) * jitterWeight // an early heartbeat reports a change; it is not jitter
	}
}

// timeout returns the silence after which the peer is suspected. It exceeds base if loss and jitter
// often keep a healthy peer silent for that long.
//
//	clamp(interval·(1 + n) + pause + 4·dev, base, 3·base), n: lossⁿ ≤ 1e-6
//
// with n at least 2, so that a lossless peer gets the base of six intervals.
func (t *timing) timeout(interval, base time.Duration) time.Duration {
	n := max(2, t.lossRun)
	dev := min(t.jitter, float64(interval))
	want := time.Duration(float64(interval)*(1+n+pauseAllowed) + 4*dev)
	return min(max(want, base), maxStretch*base)
}
