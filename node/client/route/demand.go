package route

import (
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/protocol/overload"
)

// peakPeriod is how long a throughput is remembered, at least. It is longer than a change of the members slows a node down.
const peakPeriod = 3 * time.Second

// demand compares the calls for a node with the highest throughput that the node has had recently. A backlog that grows
// under a load that the node has just served comes from a stall, and needs patience instead of refusals.
type demand struct {
	peaks    [2]float64      // the highest throughput per second in the current and the last peakPeriod
	rotateAt cluster.Instant // when the current peakPeriod ends

	backlog   float64 // the calls that would wait at the peak throughput, up to maxBacklog
	updatedAt cluster.Instant
}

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
	if now >= d.rotateAt {
		d.peaks, d.rotateAt = [2]float64{0, d.peaks[0]}, now.Add(peakPeriod)
	}
	d.peaks[0] = max(d.peaks[0], throughput)

	d.backlog, d.updatedAt = min(d.backlogAt(now)+1, d.maxBacklog()), now
}

// isExcessive reports whether calls arrive faster than the peak throughput.
func (d *demand) isExcessive(now cluster.Instant) bool { return d.backlogAt(now) > d.maxBacklog()/2 }
