// Package overload has the one rule by which nodes and clients admit work, and the budget within which they repeat it.
// It has no clocks or locks.
//
// Each queue for which a request can wait has a Limit: a client's connection, a replica, the master of a forwarded
// request, a device, and a record. A Limit admits everything until the queue's delay has kept growing. It then admits
// as much as the queue can finish in its normal latency plus a target delay, by Little's law. The excess is rejected
// before it has any effect.
//
// For example, a replica acknowledges 1,000 writes a second, normally within 2 ms, and 2,000 a second arrive:
//
//	0.2 s  200 writes wait, and each takes 100 ms more than normal. The Limit notes both figures.
//	0.4 s  Both have grown by more than half. The limit becomes 1,000/s × 102 ms, and further writes are rejected.
//	0.7 s  The queue is down to the limit. Every second write is admitted, and takes about 100 ms.
//	  9 s  The load falls, the queue empties, and the limit doubles in each interval. After a second it is lifted.
//
// These conditions are not overload, because the delay or the queue does not keep growing:
//
//   - A distant site or a network disk has a long latency, but a steady one.
//   - During a failover or a pause, nothing finishes. The backlog shrinks afterwards.
//   - A bulk load with a fixed number of calls in flight waits for each reply, so it slows down by itself.
//
// Start reading at Limit.Update.
package overload

import (
	"cmp"
	"time"

	"headroom/node/cluster"
)

const (
	// Target is the queue delay that a node allows during an overload. A client's Limit aims at half of it, so that
	// the client refuses the excess before a node has to spend anything on it.
	Target = 100 * time.Millisecond
	// QueueingDelay is the queue delay from which background work yields.
	QueueingDelay = Target / 4
	// MinQueueLength is the length below which chance decides whether a queue grows.
	MinQueueLength = 16
	// RateWindow is the time over which the throughput is averaged.
	RateWindow = 250 * time.Millisecond
	// Memory is how long a limit stays after it was last reached.
	Memory = time.Second
)

const (
	// A limit is adjusted at most once per adjustInterval, which is the usual period of a CPU quota. Without a limit, the
	// queue is checked every checkInterval.
	adjustInterval = 100 * time.Millisecond
	checkInterval  = 25 * time.Millisecond
	// normalPeriod is how long the lowest latency is remembered. Only time without a limit counts.
	normalPeriod = 30 * time.Second
	// toleranceIntervals is the length of the moving average Limit.tolerance.
	toleranceIntervals = 16
	// A growing queue gets a limit at once if a new request would wait for surgeDelay.
	surgeDelay = 3 * Target
	// A long queue that is late by hopelessDelay gets a limit without growing, because its requests begin to time out.
	hopelessDelay = time.Second
	// A delay that a limit has not ended within maxFutileIntervals counts as normal.
	maxFutileIntervals = 4
)

// Sample describes work that has left a queue.
type Sample struct {
	Done       int           // the number of finished requests
	Expired    int           // the number of those that have timed out
	Rejected   int           // the number of requests that a later queue has rejected
	MinLatency time.Duration // the lowest latency among Done
	SumLatency time.Duration // the total latency of Done
	Waiting    int           // the number of requests that are still in the queue
}

// One returns the Sample of one finished request.
func One(latency time.Duration, waiting int) Sample {
	return Sample{Done: 1, MinLatency: latency, SumLatency: latency, Waiting: waiting}
}

func (s *Sample) add(more Sample) {
	if more.Done > 0 && (s.Done == 0 || more.MinLatency < s.MinLatency) {
		s.MinLatency = more.MinLatency
	}
	s.Done += more.Done
	s.Expired += more.Expired
	s.Rejected += more.Rejected
	s.SumLatency += more.SumLatency
	s.Waiting = max(s.Waiting, more.Waiting)
}

func (s *Sample) meanLatency() time.Duration { return s.SumLatency / time.Duration(s.Done) }

// MovingRate returns the average of a rate per second over about the last window, after count events in the time elapsed.
func MovingRate(rate float64, count int, elapsed, window time.Duration) float64 {
	return (rate*window.Seconds() + float64(count)) / (window + elapsed).Seconds()
}

// Limit decides how many requests may be in one queue. The zero Limit is that of a node, and admits everything.
type Limit struct {
	// IsClient means that the queue holds only one client's share of the requests, and that the excess can wait in that client.
	IsClient bool
	// Timeout is the usual timeout of the requests, or zero if that is unknown. A short one needs a shorter queue.
	Timeout time.Duration

	limit     int             // zero means none
	reachedAt cluster.Instant // when the limit was set, or last kept a request out

	current, previous Sample          // the sums of the current interval and of the last one
	beganAt           cluster.Instant // when the current interval began
	recentRate        float64         // the throughput per second

	// These describe the latency of an empty queue.
	lowest    [2]time.Duration // the lowest latency of the current and the last normalPeriod; zero if unknown
	rotateAt  cluster.Instant  // when the current normalPeriod ends
	tolerance time.Duration    // how far the mean may be above the lowest latency, as for a mix of near and distant replicas

	onset            Sample // the first of the consecutive late intervals; zero if the last was in time
	risingIntervals  int    // the consecutive intervals in which the queue has grown
	futileIntervals  int    // the consecutive intervals in which the queue was late despite the limit
	excessRejections int    // by how many the recent rejections outnumber the finished requests
}

// Max returns the number of requests that may be in the queue, or zero if there is no limit.
func (l *Limit) Max() int { return l.limit }

// Admits reports whether a request may join the waiting ones.
func (l *Limit) Admits(now cluster.Instant, waiting int) bool {
	if l.limit == 0 || waiting < l.limit || now.Sub(l.reachedAt) > Memory+l.Normal() {
		return true
	}
	l.reachedAt = now
	return false
}

// Rate returns the recent throughput per second.
func (l *Limit) Rate() float64 { return l.recentRate }

// Normal returns the latency of the empty queue.
func (l *Limit) Normal() time.Duration {
	if l.lowest[1] == 0 {
		return l.lowest[0]
	}
	return min(l.lowest[0], l.lowest[1])
}

// Delay returns the queue delay in the last interval.
func (l *Limit) Delay() time.Duration { return max(l.previous.MinLatency-l.Normal(), 0) }

// Update records a sample, and sets or adjusts the limit at the end of an interval.
func (l *Limit) Update(now cluster.Instant, s Sample) {
	l.current.add(s)
	if s.Done > 0 && (l.lowest[0] == 0 || s.MinLatency < l.lowest[0]) {
		l.lowest[0] = max(s.MinLatency, 1)
	}
	if l.limit > 0 && now.Sub(l.reachedAt) > Memory+l.Normal() {
		l.limit, l.onset, l.risingIntervals = 0, Sample{}, 0
	}

	interval := checkInterval
	if l.limit > 0 {
		interval = max(adjustInterval, l.Normal())
	}
	elapsed := now.Sub(l.beganAt)
	if elapsed < interval || l.current.Done+l.current.Rejected == 0 {
		return
	}

	// An interval that includes a pause understates the throughput, and the average understates it after a rise.
	l.recentRate = MovingRate(l.recentRate, l.current.Done, elapsed, RateWindow)
	rate := max(l.recentRate, float64(l.current.Done)/elapsed.Seconds())
	l.excessRejections = max(l.excessRejections+l.current.Rejected-l.current.Done, 0)

	switch {
	case l.excessRejections > MinQueueLength: // rejections begin to cost the node more than they save
		l.limit = max(cmp.Or(l.limit, l.current.Waiting)/2, 1)
		l.reachedAt, l.excessRejections = now, 0
	case l.current.Done == 0:
	case l.limit > 0:
		l.rotateAt = l.rotateAt.Add(elapsed)
		l.adjust(rate)
	case l.keepsGrowing(rate):
		l.limit, l.reachedAt = l.targetLength(rate), now
	default:
		l.learnNormalLatency(now)
	}

	l.previous, l.current, l.beganAt = l.current, Sample{}, now
}

// LimitIfLate sets a limit if the queue is late, even if it does not grow. Call it while a queue with the same bottleneck has a
// limit. That queue would otherwise give its share to this one, whose delay would stay long but steady.
func (l *Limit) LimitIfLate(now cluster.Instant) {
	s := &l.previous
	isCurrent := s.Done > 0 && now.Sub(l.beganAt) < adjustInterval
	if l.limit == 0 && isCurrent && s.Waiting >= MinQueueLength && l.meanDelay(s) > l.target() {
		l.limit, l.reachedAt = l.targetLength(l.recentRate), now
	}
}

func (l *Limit) meanDelay(s *Sample) time.Duration { return s.meanLatency() - l.Normal() - l.tolerance }

func (l *Limit) target() time.Duration {
	target := Target
	if l.IsClient {
		target /= 2
	}
	if l.Timeout > 0 {
		fatalDelay := max(l.Timeout-l.Normal(), checkInterval)
		target = min(target, fatalDelay/3)
	}
	return target
}

// keepsGrowing reports whether the queue is late, and has grown for several intervals. rate is the current throughput. The
// delay is that of the fastest request, so that a few slow ones do not count as a queue.
func (l *Limit) keepsGrowing(rate float64) bool {
	s, delay := &l.current, l.current.MinLatency-l.Normal()
	isLong := s.Waiting >= MinQueueLength

	l.risingIntervals++
	if delay < QueueingDelay/2 || s.MinLatency <= l.previous.MinLatency || !l.IsClient && s.Waiting <= l.previous.Waiting {
		l.risingIntervals = 0
	}
	isRising := l.risingIntervals >= 2
	isSteep := s.MinLatency > l.previous.MinLatency+checkInterval/4

	switch {
	case isRising && isSteep && isLong && float64(s.Waiting) > rate*(l.Normal()+surgeDelay).Seconds():
		return true // the latency lags far behind a queue that grows this fast
	case delay > hopelessDelay && s.Waiting > 4*MinQueueLength:
		return true
	case 2*s.Expired > s.Done && s.Waiting >= MinQueueLength/4:
		return true // timeouts end the growth
	case delay <= l.target() || !isLong && !l.IsClient || s.Waiting < MinQueueLength/4:
		l.onset = Sample{}
		return false
	case l.onset.Done == 0:
		l.onset = *s
		return false
	}

	isSlower := s.MinLatency > l.onset.MinLatency+Target/2
	isLonger := 2*s.Waiting > 3*l.onset.Waiting
	return isRising && isSlower && isLonger
}

// targetLength returns the length of a queue with that throughput and the target delay, by Little's law. One more request
// makes the clients of a node converge to equal shares.
func (l *Limit) targetLength(rate float64) int {
	return int(rate*(l.Normal()+l.tolerance+l.target()).Seconds()) + 1
}

// adjust sets the limit for the next interval.
func (l *Limit) adjust(rate float64) {
	s := &l.current
	delay := l.meanDelay(s)
	if delay < l.target() {
		spare := 1 - float64(max(delay, 0))/float64(l.target())
		needed := 2*s.Waiting + MinQueueLength
		l.limit = min(l.limit+int(spare*float64(l.limit)/2)+1, max(l.limit, needed))
		l.tolerance = max(l.tolerance+min(delay, 0)/toleranceIntervals, 0)
		l.futileIntervals = 0
		return
	}

	// A shorter queue does not help against a delay that has another cause.
	obeysLimit := s.Waiting <= l.limit+l.limit/2
	l.futileIntervals++
	if !obeysLimit || s.Expired > 0 || delay < l.target()*3/2 {
		l.futileIntervals = 0
	}
	if l.futileIntervals == maxFutileIntervals {
		l.tolerance += min(delay-l.target(), Target)
		l.futileIntervals = 0
	}
	l.limit = min(l.limit, l.targetLength(rate))
}

func (l *Limit) learnNormalLatency(now cluster.Instant) {
	s := &l.current
	if s.MinLatency-l.Normal() < QueueingDelay/2 {
		l.tolerance += (s.meanLatency() - s.MinLatency - l.tolerance) / toleranceIntervals
	}
	if now >= l.rotateAt {
		l.lowest = [2]time.Duration{max(s.MinLatency, 1), l.lowest[0]}
		l.rotateAt = now.Add(normalPeriod)
	}
}
