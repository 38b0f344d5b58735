package drive

import "time"

const (
	// initialReadWindow is the number of reads in flight with which a read-back begins.
	initialReadWindow = 8
	// A failure doubles the interval between reads within these limits, and a success shortens it by a tenth. Under a
	// quota, about one read in eight is then rejected.
	minReadInterval, maxReadInterval = time.Millisecond, 250 * time.Millisecond
)

// readPacer keeps the read-back within the target's capacity, as TCP's congestion control does. Its window protects a slow
// target from a queue, and its interval a target with a quota. It does not slow down a target that responds quickly.
type readPacer struct {
	quickResponse    time.Duration // the longest response time that lets the window grow
	window, inFlight int
	interval         time.Duration
	nextStart        time.Duration
	slowedAt         time.Duration // the time of the last slowdown
}

func (p *readPacer) mayStart(now time.Duration) bool {
	return p.inFlight < p.window && now >= p.nextStart
}

func (p *readPacer) start(now time.Duration) {
	p.inFlight++
	p.nextStart = max(p.nextStart, now-retryDelay) + p.interval // a waiting lane wakes up only once per retryDelay
}

func (p *readPacer) finish(startedAt, now time.Duration, failed bool) {
	p.inFlight--
	switch {
	case !failed:
		p.interval -= p.interval / 10
		if now-startedAt < p.quickResponse {
			p.window = min(p.window+1, bulkOpsInFlight)
		}
	case startedAt >= p.slowedAt: // the reads that were in flight together count as one failure
		p.slowedAt = now
		p.window = max(p.window/2, 1)
		p.interval = min(max(2*p.interval, minReadInterval), maxReadInterval)
	}
}
