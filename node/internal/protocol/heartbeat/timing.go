package heartbeat

import "time"

// timing learns the rhythm of one peer's pulses: how far their gaps stray
// from the interval, and how many get lost.
type timing struct {
	dev  float64 // smoothed lateness in ns (gap − interval, not below 0), of gaps without loss
	loss float64 // smoothed share of lost pulses
	run  float64 // at that loss, so many pulses in a row get lost once in a million times
}

// Smoothing weights: jitter over about 16 pulses, loss over about 50, so that
// one lost pulse (2 %) does not yet move the timeout.
const (
	devWeight  = 1.0 / 16
	lossWeight = 1.0 / 50
	// falseVerdicts is the accepted probability that lost packets alone make a
	// timeout. With ten pulses a second that is one timeout in 28 h per peer, and a
	// verdict needs a second member to agree.
	falseVerdicts = 1e-6
	// pauseAllowed is how many intervals a peer may stand still.
	pauseAllowed = 3
)

// observe learns from a pulse. It came gap after the one before; lost is how many
// sequence numbers are missing between the two.
func (t *timing) observe(gap, interval time.Duration, lost int) {
	for range min(lost, 8) { // a long outage is not loss; 8 bounds what it teaches
		t.loss += (1 - t.loss) * lossWeight
	}
	t.loss -= t.loss * lossWeight
	t.run = 0
	if t.loss > 1e-3 {
		for p := 1.0; p > falseVerdicts; p *= min(t.loss, 0.5) {
			t.run++
		}
	}
	if lost == 0 && gap < 3*interval {
		t.dev += (max(0, float64(gap-interval)) - t.dev) * devWeight // early pulses tell of changes, not of jitter
	}
}

// timeout is the silence after which the peer is doubted. It is longer than base
// when loss and jitter often keep a healthy peer silent for as long as base.
//
//	clamp(interval·(1 + n) + pause + 4·dev, base, 3·base), n: lossⁿ ≤ 1e-6
//
// with n at least 2, so that a lossless peer gets the base of six intervals.
func (t *timing) timeout(interval, base time.Duration) time.Duration {
	n := max(2, t.run)
	dev := min(t.dev, float64(interval))
	want := time.Duration(float64(interval)*(1+n+pauseAllowed) + 4*dev)
	return min(max(want, base), maxStretch*base)
}
