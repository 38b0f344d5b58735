package liveness

import (
	"time"

	"headroom/node/cluster"
	"headroom/node/wire"
)

// reliefIntervals is the time in which the queue of a saturated link drains after its node's exclusion.
const reliefIntervals = 20

// watchOverload sets overloadedUntil if more links have recently been saturated than could be excluded. Equal links do not saturate
// together, so the busiest looks like a narrow one until its exclusion moves the load to the next.
func (c *Core) watchOverload(now cluster.Instant) {
	// This node's own link counts too, or the nodes that were excluded first would be the last to notice.
	self, _ := c.describeSelf()
	c.ownLink.update(now, c.intervals(reliefIntervals), c.IsExcluded(), self.Cause == Network && c.slowLinksAt != now)
	saturated := 0
	if c.ownLink.isRecent(now) {
		saturated++
	}

	for _, p := range c.peers {
		// A link's own traffic was the cause if its heartbeats were in time, or if the exclusion has ended the delay.
		isInTime := p.Works && p.linkDelay <= c.Limit()
		p.saturation.update(now, c.intervals(reliefIntervals), p.excluded, p.hasLateNetwork() && isInTime)
		if p.onProbation && p.isLateOnlyUnderLoad {
			p.saturation.seenAt = now
		}
		if p.saturation.isRecent(now) {
			saturated++
		}
	}

	if saturated > min(len(c.peers)/2, wire.MaxSlowVotes) && now >= c.overloadedUntil {
		c.overloadedUntil = now.Add(relapseMemory)
	}
}

// saturation records whether a link has been late because of its own load.
type saturation struct {
	reliefDeadline cluster.Instant // until then, a link that is in time shows that the exclusion has relieved it
	seenAt         cluster.Instant // when the link last seemed saturated, or zero
}

// update records a saturation if the link has recovered within relief after its node's exclusion.
func (s *saturation) update(now cluster.Instant, relief time.Duration, isExcluded, hasRecovered bool) {
	switch {
	case !isExcluded:
		s.reliefDeadline = now.Add(relief)
	case hasRecovered && now < s.reliefDeadline:
		s.seenAt = now
	}
}

func (s *saturation) isRecent(now cluster.Instant) bool {
	return s.seenAt != 0 && now.Sub(s.seenAt) < reprieve
}
