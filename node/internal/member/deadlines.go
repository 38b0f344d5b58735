package member

import (
	"time"

	"headroom/node/cluster"
)

// queueClock estimates how long a request was queued before it reached this node. It needs no
// synchronized clocks: the shortest transit time seen on the connection counts as no queueing.
//
// Requests that outlived their deadline in the buffers of an overloaded or paused node are rejected
// without being executed. Their clients have stopped waiting, and serving them would delay all
// other requests. A queueClock is not safe for concurrent use.
type queueClock struct {
	base  int32 // minimum of receivedMS - sentMS; valid if known is set
	known bool
	since int64 // when base was last updated, in milliseconds
}

// rebase is the interval in milliseconds at which the minimum transit time is adjusted. Two clocks
// that drift by 100 ppm diverge by 6 ms in that time.
const rebase = 60_000

// queued returns the milliseconds that a request sent at sentMS has queued;
// nowMS is this node's clock.
func (c *queueClock) queued(sentMS uint32, nowMS int64) uint32 {
	passage := int32(uint32(nowMS) - sentMS)
	if !c.known || passage-c.base < 0 { // a difference, because both may wrap around
		c.base, c.known, c.since = passage, true, nowMS
	}
	d := uint32(passage - c.base)
	if nowMS-c.since > rebase {
		c.base, c.since = c.base+min(passage-c.base, 10), nowMS // follow clock drift, but not a growing queue
	}
	return d
}

// maxTimeout limits the timeout that a client may request, and thus how long a request can be
// parked.
const maxTimeout = time.Minute

// due returns the deadline of a request on this node's clock, and false if it has passed.
// patienceMS is the timeout that remained at sentMS; zero means Config.Deadline.
func (n *Node) due(s *Session, now cluster.Instant, sentMS, patienceMS uint32) (cluster.Instant, bool) {
	patience := min(time.Duration(patienceMS)*time.Millisecond, maxTimeout)
	if patienceMS == 0 {
		patience = n.cfg.Deadline
	}
	queued := time.Duration(s.pace.queued(sentMS, time.Duration(now).Milliseconds())) * time.Millisecond
	if queued >= patience {
		n.overdue.Add(1)
	}
	return now.Add(patience - queued), queued < patience
}
