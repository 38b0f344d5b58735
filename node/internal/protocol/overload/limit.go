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
	"time"

	"headroom/node/cluster"
)

const (
	// Target is the queue delay that a node allows during an overload. A client's Limit aims at half of it, so that
	// the client refuses the excess before a node has to spend anything on it.
	Target = 100 * time.Millisecond
	// QueueingDelay is the queue delay from which background work yields.
	QueueingDelay = Target / 4
	// Memory is how long a limit stays after it was last reached.
	Memory = time.Second

	// minInterval is the shortest time over which finished work is counted. It is a whole period of a CPU quota, and a
	// quarter of that while there is no limit.
	minInterval = 100 * time.Millisecond
	// normalPeriod is how long the lowest latency is remembered. Only time without a limit counts.
	normalPeriod = 30 * time.Second
	// A node with a CPU quota works in bursts, so requests wait although the queue empties in each period. The mean delay may
	// therefore exceed the target by maxBurstiness.
	maxBurstiness = 50 * time.Millisecond
	// spreadIntervals is the length of the moving average Limit.spread.
	spreadIntervals = 16
	// A queue that is shorter than MinQueueLength never gets a limit, because chance decides whether it grows.
	MinQueueLength = 16
	// A growing queue gets a limit at once if a new request would wait for surgeDelay.
	surgeDelay = 4 * Target
	// A long queue that is late by hopelessDelay gets a limit without growing, because its requests begin to time out.
	hopelessDelay = time.Second
	// A limit that has not ended the delay within maxFutileIntervals is lifted.
	maxFutileIntervals = 8
)

// Sample describes work that has left a queue.
type Sample struct {
	Done       int           // the number of finished requests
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
	s.Rejected += more.Rejected
	s.SumLatency += more.SumLatency
	s.Waiting = max(s.Waiting, more.Waiting)
}

func (s *Sample) meanLatency() time.Duration { return s.SumLatency / time.Duration(s.Done) }

// Limit decides how many requests may be in one queue. The zero Limit is that of a node, and admits everything.
type Limit struct {
	// IsClient means that the excess can wait in the caller. The limit then applies even if the queue is not getting longer.
	IsClient bool

	limit     int             // zero means none
	reachedAt cluster.Instant // when the limit was set, or last kept a request out

	current  Sample          // the sum of the current interval
	previous Sample          // that of the last interval
	beganAt  cluster.Instant // when the current interval began

	lowest     [2]time.Duration // the lowest latency of the current and the last normalPeriod; zero if unknown
	rotateAt   cluster.Instant  // when the current normalPeriod ends
	normalRate float64          // the throughput per second in about the last Memory without a limit
	spread     time.Duration    // how far the mean is normally above the lowest latency, as for a mix of near and distant replicas

	onset            Sample // the first of the consecutive late intervals; zero if the last was in time
	risingIntervals  int    // the consecutive intervals in which the queue has grown
	futileIntervals  int
	excessRejections int // by how many the recent rejections outnumber the finished requests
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

// Normal returns the latency of the empty queue.
func (l *Limit) Normal() time.Duration {
	if l.lowest[1] == 0 {
		return l.lowest[0]
	}
	return min(l.lowest[0], l.lowest[1])
}

// Delay returns the queue delay in the last interval.
func (l *Limit) Delay() time.Duration { return max(l.previous.MinLatency-l.Normal(), 0) }

// Update records a sample, and adjusts the limit at the end of an interval. The delay of an interval is that of its fastest
// request, so that a few slow requests do not count as a queue.
func (l *Limit) Update(now cluster.Instant, s Sample) {
	if l.limit > 0 && now.Sub(l.reachedAt) > Memory+l.Normal() {
		l.lift()
	}
	l.current.add(s)
	if s.Done > 0 && (l.lowest[0] == 0 || s.MinLatency < l.lowest[0]) {
		l.lowest[0] = max(s.MinLatency, 1)
	}

	interval := minInterval / 4
	if l.limit > 0 {
		interval = max(minInterval, l.Normal())
	}
	elapsed := now.Sub(l.beganAt)
	if elapsed < interval || l.current.Done+l.current.Rejected == 0 {
		return
	}

	rate := float64(l.current.Done) / elapsed.Seconds()
	l.excessRejections = max(l.excessRejections+l.current.Rejected-l.current.Done, 0)
	switch {
	case l.limit > 0:
		l.rotateAt = l.rotateAt.Add(elapsed)
		l.adjust(now, rate)
	case l.isMostlyRejected() || l.keepsGrowing(rate):
		l.reachedAt = now
		l.limit = max(l.current.Waiting, 1)
		l.adjust(now, rate)
	case l.current.Done > 0:
		l.learnNormalState(now, elapsed)
	}
	l.previous, l.current, l.beganAt = l.current, Sample{}, now
}

func (l *Limit) target() time.Duration {
	if l.IsClient {
		return Target / 2
	}
	return Target
}

// isMostlyRejected reports whether rejections begin to cost the node more than they save.
func (l *Limit) isMostlyRejected() bool { return l.excessRejections > MinQueueLength }

// keepsGrowing reports whether the queue is late, and has grown for several intervals. rate is the current throughput.
func (l *Limit) keepsGrowing(rate float64) bool {
	s, delay := &l.current, l.current.MinLatency-l.Normal()
	isLong := s.Waiting >= MinQueueLength

	l.risingIntervals++
	if delay < l.target()/4 || s.MinLatency <= l.previous.MinLatency || !l.IsClient && s.Waiting <= l.previous.Waiting {
		l.risingIntervals = 0
	}
	isRising := l.risingIntervals >= 2

	switch {
	case isRising && isLong && float64(s.Waiting) > rate*(l.Normal()+surgeDelay).Seconds():
		return true // the latency lags far behind a queue that grows this fast
	case delay > hopelessDelay && s.Waiting > 4*MinQueueLength:
		return true
	case delay <= l.target() || !isLong && !l.IsClient:
		l.onset = Sample{}
		return false
	case l.onset.Done == 0:
		l.onset = *s
		return false
	}

	isSlower := s.MinLatency > l.onset.MinLatency+l.target()/2
	isLonger := l.IsClient || 2*s.Waiting > 3*l.onset.Waiting
	return isRising && isSlower && isLonger
}

// adjust sets the limit for the next interval. rate is the throughput of the current one.
func (l *Limit) adjust(now cluster.Instant, rate float64) {
	s := &l.current
	if l.isMostlyRejected() {
		l.limit, l.reachedAt, l.excessRejections = max(l.limit/2, 1), now, 0
		return
	}
	if s.Done == 0 {
		return
	}

	isLateAtLimit := s.MinLatency > l.Normal()+l.target() && s.Waiting <= l.limit+l.limit/4 && s.Rejected == 0

	// The one additional request lets a small limit grow, so that the clients of a node converge to equal shares.
	mean := s.meanLatency()
	delay := max(s.MinLatency-l.Normal(), mean-l.Normal()-l.spread-maxBurstiness, 0)
	if spare := 1 - float64(delay)/float64(l.target()); spare > 0 {
		l.limit = min(l.limit+int(spare*float64(l.limit)/2)+1, max(l.limit, 2*s.Waiting+MinQueueLength))
	} else {
		l.limit = min(l.limit, int(rate*(mean-delay+l.target()).Seconds())+1)
	}

	l.futileIntervals++
	if !isLateAtLimit {
		l.futileIntervals = 0
	}
	if l.futileIntervals < maxFutileIntervals {
		return
	}

	// If other callers cause the delay, it will grow and set a new limit. If the limit has cost throughput, the delay is normal.
	l.lift()
	if rate < l.normalRate/2 {
		l.forgetOldLatencies(now)
	}
}

func (l *Limit) lift() { l.limit, l.onset, l.risingIntervals, l.futileIntervals = 0, Sample{}, 0, 0 }

func (l *Limit) learnNormalState(now cluster.Instant, elapsed time.Duration) {
	l.normalRate = (l.normalRate*Memory.Seconds() + float64(l.current.Done)) / (Memory + elapsed).Seconds()
	if s := &l.current; s.MinLatency-l.Normal() < l.target()/4 {
		l.spread += (s.meanLatency() - s.MinLatency - l.spread) / spreadIntervals
	}
	if now >= l.rotateAt {
		l.forgetOldLatencies(now)
	}
}

func (l *Limit) forgetOldLatencies(now cluster.Instant) {
	l.lowest = [2]time.Duration{max(l.current.MinLatency, 1), l.lowest[0]}
	l.rotateAt = now.Add(normalPeriod)
}
