package route

import (
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/protocol/overload"
)

// maxStall is how long a change of the members may slow a node down.
const maxStall = 3 * time.Second

// demand compares the calls for a node with the highest throughput that the node has had recently. While the
// members change, a backlog that grows under a load that the node has just served comes from a stall, and needs patience
// instead of refusals.
type demand struct {
	hasNewMap     bool            // a partition map has arrived since the last call
	changingUntil cluster.Instant // maxStall after the first call with the last map

	peaks    [2]float64      // the highest throughput per second in the current and the last period of maxStall
	rotateAt cluster.Instant // when the current period ends

	backlog   float64 // the calls that would wait at the peak throughput, up to maxBacklog
	updatedAt cluster.Instant

	nextTurnAt cluster.Instant // see takeTurn
}

func (d *demand) isChanging(now cluster.Instant) bool { return now < d.changingUntil }

func (d *demand) peak() float64 { return max(d.peaks[0], d.peaks[1]) }

// maxBacklog is low, so that a burst is soon forgotten.
func (d *demand) maxBacklog() float64 {
	return d.peak()*overload.Target.Seconds() + overload.MinQueueLength
}

func (d *demand) backlogAt(now cluster.Instant) float64 {
	return max(d.backlog-d.peak()*now.Sub(d.updatedAt).Seconds(), 0)
}

// add records a call. throughput is the node's current one.
func (d *demand) add(now cluster.Instant, throughput float64) {
	if d.hasNewMap {
		d.hasNewMap, d.changingUntil = false, now.Add(maxStall)
	}
	if now >= d.rotateAt {
		d.peaks, d.rotateAt = [2]float64{0, d.peaks[0]}, now.Add(maxStall)
	}
	d.peaks[0] = max(d.peaks[0], throughput)

	d.backlog, d.updatedAt = min(d.backlogAt(now)+1, d.maxBacklog()), now
}

// takeTurn reports whether one more call keeps to the peak throughput, and counts it if so.
func (d *demand) takeTurn(now cluster.Instant) bool {
	if now < d.nextTurnAt {
		return false
	}
	gap := time.Duration(float64(time.Second) / max(d.peak(), overload.MinQueueLength))
	d.nextTurnAt = max(d.nextTurnAt, now.Add(-overload.QueueingDelay)).Add(gap)
	return true
}

// isExcessive reports whether calls may arrive faster than the node can keep finishing them.
func (d *demand) isExcessive(now cluster.Instant) bool {
	return !d.isChanging(now) || d.backlogAt(now) > d.maxBacklog()/2
}
