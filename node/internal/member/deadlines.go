package member

import (
	"time"

	"headroom/node/cluster"
)

// queueDelayEstimator estimates how long a request was queued before it reached this node. It needs no
// synchronized clocks: the shortest transit time seen on the connection counts as no queueing.
//
// Requests that outlived their deadline in the buffers of an overloaded or paused node are rejected
// without being executed. Their clients have stopped waiting, and serving them would delay all
// other requests. A queueDelayEstimator is not safe for concurrent use.
type queueDelayEstimator struct {
	minTransitMS int32 // minimum of receivedMS - sentMS; valid if hasSample is set
	hasSample    bool
	updatedAtMS  int64 // when minTransitMS was last updated, in milliseconds

	// All requests since overdueSinceMS have been overdue, and have queued for about overdueDelayMS.
	// overdueDelayMS is zero if the last request was not overdue.
	overdueSinceMS int64
	overdueDelayMS uint32
}

// driftAdjustIntervalMS is the interval in milliseconds at which the minimum transit time is adjusted. Two clocks
// that drift by 100 ppm diverge by 6 ms in that time.
const driftAdjustIntervalMS = 60_000

// queuedMS returns the milliseconds that a request sent at sentMS has queued;
// nowMS is this node's clock.
func (e *queueDelayEstimator) queuedMS(sentMS uint32, nowMS int64) uint32 {
	transitMS := int32(uint32(nowMS) - sentMS)
	if !e.hasSample || transitMS-e.minTransitMS < 0 { // compare by subtraction, because both values may wrap around
		e.minTransitMS = transitMS
		e.hasSample = true
		e.updatedAtMS = nowMS
	}
	queued := uint32(transitMS - e.minTransitMS)

	if nowMS-e.updatedAtMS > driftAdjustIntervalMS {
		// A step of at most 10 ms follows clock drift, but does not hide a growing queue.
		e.minTransitMS += min(transitMS-e.minTransitMS, 10)
		e.updatedAtMS = nowMS
	}
	return queued
}

// A queue of overdue requests shrinks, because rejecting is quick. A delay that stays within steadyDelayJitterMS for
// steadyDelayMS is not a queue: the sender's clock has stood still, as in a suspended virtual machine.
const (
	steadyDelayMS       = 250
	steadyDelayJitterMS = 50
)

// remainingTime returns the part of its timeout that a request has left. It is not positive for an overdue request.
func (e *queueDelayEstimator) remainingTime(sentMS uint32, nowMS int64, timeout time.Duration) time.Duration {
	queuedMS := e.queuedMS(sentMS, nowMS)
	remaining := timeout - time.Duration(queuedMS)*time.Millisecond
	if remaining > 0 {
		e.overdueDelayMS = 0
		return remaining
	}

	changeMS := max(queuedMS, e.overdueDelayMS) - min(queuedMS, e.overdueDelayMS)
	if e.overdueDelayMS == 0 || changeMS > steadyDelayJitterMS {
		e.overdueSinceMS = nowMS
		e.overdueDelayMS = queuedMS
	}
	if nowMS-e.overdueSinceMS < steadyDelayMS {
		return remaining
	}

	// If there was a queue after all, the first shorter transit corrects the minimum.
	e.minTransitMS += int32(queuedMS)
	e.overdueDelayMS = 0
	return timeout
}

// maxTimeout limits the timeout that a client may request, and thus how long a request can be
// parked.
const maxTimeout = time.Minute

// requestDeadline returns the deadline of a request on this node's clock, and false if it has passed.
// timeoutMS is the timeout that remained at sentMS; zero means Config.DefaultTimeout.
func (rh *requestHandler) requestDeadline(s *Session, now cluster.Instant, sentMS, timeoutMS uint32) (cluster.Instant, bool) {
	timeout := min(time.Duration(timeoutMS)*time.Millisecond, maxTimeout)
	if timeoutMS == 0 {
		timeout = rh.cfg.DefaultTimeout
	}
	remaining := s.queueDelay.remainingTime(sentMS, time.Duration(now).Milliseconds(), timeout)
	if remaining <= 0 {
		rh.overdueRequests.Add(1)
	}
	return now.Add(remaining), remaining > 0
}
