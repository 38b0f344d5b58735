package member

import (
	"time"

	"headroom/node/cluster"
)

// queueClock tells how long a request has queued on its way here, without the sender's
// clock being right: the shortest passage seen on the connection stands for none.
// Requests that lay in the buffers of an overloaded or paused node beyond their deadline
// are refused unexecuted. Their clients have given up, and working for them would keep
// everybody else waiting. One goroutine owns it.
type queueClock struct {
	base  int32 // of receivedMS - sentMS; valid once known
	known bool
	since int64 // when base was last made anew
}

// rebase is how often the shortest passage is measured anew, in milliseconds:
// two clocks that drift 100 ppm apart move 6 ms meanwhile.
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
		c.base, c.since = c.base+min(passage-c.base, 10), nowMS // follow drift, never a queue
	}
	return d
}

// maxPatience bounds the deadline a client may ask for, and so how long a
// request can be parked.
const maxPatience = time.Minute

// due returns the deadline of a request on this node's clock: its caller had patienceMS
// left at sentMS, or, if that is zero, the configured time. It reports false if none is
// left now.
func (n *Node) due(s *Session, now cluster.Instant, sentMS, patienceMS uint32) (cluster.Instant, bool) {
	patience := min(time.Duration(patienceMS)*time.Millisecond, maxPatience)
	if patienceMS == 0 {
		patience = n.cfg.Deadline
	}
	queued := time.Duration(s.pace.queued(sentMS, time.Duration(now).Milliseconds())) * time.Millisecond
	if queued >= patience {
		n.overdue.Add(1)
	}
	return now.Add(patience - queued), queued < patience
}
