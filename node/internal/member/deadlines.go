package member

import (
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/protocol/overload"
	"headroom/node/wire"
)

// queueDelayEstimator estimates how long a request was queued before it reached this node. It needs no
// synchronized clocks: the shortest transit time seen on the connection counts as no queueing.
//
// This queue is in the buffers of the connection, where the node cannot limit its length. It therefore rejects the late
// requests as they leave the queue, which is quick. A queueDelayEstimator is not safe for concurrent use.
type queueDelayEstimator struct {
	minTransitMS int32 // minimum of receivedMS - sentMS; valid if hasSample is set
	hasSample    bool
	updatedAtMS  int64 // when minTransitMS was last updated, in milliseconds

	framesInRead int   // the frames since the input was last drained
	emptyAtMS    int64 // when a request last arrived alone, so that nothing was waiting in this node
	lastAtMS     int64 // when the last request arrived

	// All requests since the one that was sent at onsetSentMS have been late. That one had queued for onsetDelayMS, which is
	// zero if the last request was in time.
	onsetSentMS, onsetDelayMS uint32
	rejectsUntilMS            int64

	// All requests since overdueSinceMS have been overdue, and have queued for about overdueDelayMS.
	// overdueDelayMS is zero if the last request was not overdue.
	overdueSinceMS int64
	overdueDelayMS uint32
}

// endRead records that all frames that have arrived are handled.
func (e *queueDelayEstimator) endRead() {
	if e.framesInRead == 1 {
		e.emptyAtMS = e.lastAtMS
	}
	e.framesInRead = 0
}

// driftAdjustIntervalMS is the interval in milliseconds at which the minimum transit time is adjusted. Two clocks
// that drift by 100 ppm diverge by 6 ms in that time.
const driftAdjustIntervalMS = 60_000

// isNewMinimum compares by subtraction, because the times may wrap around.
func (e *queueDelayEstimator) isNewMinimum(sentMS uint32, nowMS int64) bool {
	return !e.hasSample || int32(uint32(nowMS)-sentMS)-e.minTransitMS < 0
}

// queuedMS returns the milliseconds that a request sent at sentMS has queued;
// nowMS is this node's clock.
func (e *queueDelayEstimator) queuedMS(sentMS uint32, nowMS int64) uint32 {
	e.lastAtMS = nowMS
	transitMS := int32(uint32(nowMS) - sentMS)
	if e.isNewMinimum(sentMS, nowMS) {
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

const (
	targetMS = uint32(overload.Target / time.Millisecond)
	// A queue counts as growing only if its requests were sent over at least minSendingMS, and not in one burst.
	minSendingMS = 20
)

// isOverloaded applies the rule of package overload to a request that has queued for queuedMS. A longer path through the
// network looks like a queue too, but its requests do not wait for each other.
func (e *queueDelayEstimator) isOverloaded(sentMS, queuedMS uint32, nowMS int64) bool {
	if queuedMS <= targetMS || nowMS-e.emptyAtMS <= int64(targetMS) {
		e.onsetDelayMS = 0
		return false
	}
	if e.onsetDelayMS == 0 {
		e.onsetSentMS, e.onsetDelayMS = sentMS, queuedMS
	}

	keepsGrowing := queuedMS > e.onsetDelayMS+targetMS && sentMS-e.onsetSentMS >= minSendingMS
	if keepsGrowing || nowMS < e.rejectsUntilMS {
		e.rejectsUntilMS = nowMS + overload.Memory.Milliseconds()
	}
	return nowMS < e.rejectsUntilMS
}

// A delay that stays within steadyDelayJitterMS for steadyDelayMS, while requests arrive one by one, is not a queue. The
// sender's clock has stood still, as in a suspended virtual machine.
const (
	steadyDelayMS       = 250
	steadyDelayJitterMS = 50
	busySteadyDelayMS   = 4000 // applies instead if requests arrive together, as they do from a queue
)

// remainingTime returns the part of its timeout that a request has left. It is not positive for an overdue request.
func (e *queueDelayEstimator) remainingTime(queuedMS uint32, nowMS int64, timeout time.Duration) time.Duration {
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
	steadyMS := nowMS - e.overdueSinceMS
	if steadyMS < steadyDelayMS || e.emptyAtMS < e.overdueSinceMS && steadyMS < busySteadyDelayMS {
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

// admitInput returns the deadline of a request on this node's clock, or the reply if the request has been queued for too long.
// timeoutMS is the timeout that remained at sentMS; zero means Config.DefaultTimeout.
func (rh *requestHandler) admitInput(s *Session, sentMS, timeoutMS uint32) (deadline cluster.Instant, rejection *wire.Reply) {
	timeout := min(time.Duration(timeoutMS)*time.Millisecond, maxTimeout)
	if timeoutMS == 0 {
		timeout = rh.cfg.DefaultTimeout
	}

	// A shared reading may be older than the request, so it must not become the shortest transit time.
	now := s.sharedClock(rh.lease).Mono
	if s.queueDelay.isNewMinimum(sentMS, time.Duration(now).Milliseconds()) {
		s.clockUsesLeft = 0
		now = s.sharedClock(rh.lease).Mono
	}

	nowMS := time.Duration(now).Milliseconds()
	queuedMS := s.queueDelay.queuedMS(sentMS, nowMS)
	isOverloaded := s.queueDelay.isOverloaded(sentMS, queuedMS, nowMS)
	remaining := s.queueDelay.remainingTime(queuedMS, nowMS, timeout)

	switch {
	case remaining <= 0:
		rh.overdueRequests.Add(1)
		return 0, &wire.Reply{Status: wire.StatusTimeout}
	case isOverloaded && !s.isInsisting:
		return 0, rh.admission.overloaded(wire.QueueInput)
	}
	return now.Add(remaining), nil
}
