package sim

import (
	"math/rand/v2"
	"time"

	"headroom/node/cluster"
)

// Slowness describes a node that is slower than its Hardware and its network. The zero value is a healthy node.
type Slowness struct {
	In, Out       SlowLink      // the node's traffic with all other nodes and with the clients
	SyncTime      time.Duration // the longest extra time of an fsync in the data directory
	DeviceLatency time.Duration // the longest extra time of a read or a flush of a device
	CPUFactor     float64       // how many times longer computation takes
	// EndsAt, if set, is when the caller will end the slowness. The links then deliver their backlog.
	EndsAt cluster.Instant
}

// SlowLink describes one direction of a node's network link.
type SlowLink struct {
	Delay, Jitter  time.Duration // each packet is late by Delay, and by up to Jitter more
	Loss           float64       // the fraction of packets that are lost
	BytesPerSecond float64       // the bandwidth, or zero for no limit
	// Buffer is the longest time for which a datagram waits for bandwidth. Congestion control keeps the other frames at
	// their sender. With a small buffer or fair queueing, heartbeats therefore overtake them.
	Buffer time.Duration
}

const (
	// maxLinkBacklog bounds the time for which a frame waits for bandwidth or for its retransmissions, so that a
	// link recovers soon after the slowness ends. It exceeds the deadline of every request.
	maxLinkBacklog = 5 * time.Second
	// packetOverhead is the size of the IP, UDP and QUIC headers.
	packetOverhead = 60
)

// SetSlowness replaces the node's slowness, which persists across restarts. Work in flight keeps its duration.
func (n *Node) SetSlowness(s Slowness) {
	if s != (Slowness{}) {
		n.w.countFault(FaultSlowMember)
	}
	n.w.logf("node%d has the slowness %+v", n.ID, s)
	n.slowness, n.slownessBeganAt = s, n.w.now
	n.uplinkFreeAt, n.downlinkFreeAt = 0, 0
	n.hasSlowLink = s.In != SlowLink{} || s.Out != SlowLink{}
}

// packet is a datagram or a frame that crosses a SlowLink.
type packet struct {
	bytes   int
	isFrame bool // a lost frame is retransmitted
}

// crossSlowLinks returns the delay that the links of two nodes add to a packet, and whether they lose it. A nil node
// stands for a client.
func (n *Network) crossSlowLinks(from, to *Node, p packet) (delay time.Duration, lost bool) {
	if from != nil && from.hasSlowLink {
		delay, lost = n.crossLink(&from.slowness.Out, &from.uplinkFreeAt, p)
		delay = from.limitToSlowness(delay, &from.slowness.Out, p)
	}
	if to != nil && to.hasSlowLink && !lost {
		d, lost := n.crossLink(&to.slowness.In, &to.downlinkFreeAt, p)
		return delay + to.limitToSlowness(d, &to.slowness.In, p), lost
	}
	return delay, lost
}

// limitToSlowness shortens the delay of a packet that would wait for bandwidth or a retransmission beyond Slowness.EndsAt.
func (n *Node) limitToSlowness(delay time.Duration, l *SlowLink, p packet) time.Duration {
	if n.slowness.EndsAt == 0 {
		return delay
	}

	// QUIC's timeout doubles from the round trip before the slowness (RFC 9002 §6.2). After a short slowness, the
	// retransmission of a frame therefore overtakes the original.
	afterEnd := l.Delay + l.Jitter
	if p.isFrame {
		afterEnd = min(afterEnd, n.slowness.EndsAt.Sub(n.slownessBeganAt))
	}
	return min(delay, n.slowness.EndsAt.Sub(n.w.now)+afterEnd+retransmitDelay)
}

// crossLink is like crossSlowLinks for one link. It advances freeAt, the time at which the link has sent all packets.
func (n *Network) crossLink(l *SlowLink, freeAt *cluster.Instant, p packet) (delay time.Duration, lost bool) {
	now := n.w.now
	if l.BytesPerSecond > 0 {
		sendTime := time.Duration(float64(p.bytes+packetOverhead) / l.BytesPerSecond * float64(time.Second))
		*freeAt = min(max(*freeAt, now).Add(sendTime), now.Add(maxLinkBacklog))
		delay = freeAt.Sub(now)
		if !p.isFrame {
			delay = min(delay, l.Buffer+sendTime)
		}
	}
	delay += l.Delay + n.w.randomUpTo(l.Jitter)

	if !n.chance(l.Loss) {
		return delay, false
	}
	if !p.isFrame {
		return delay, true
	}

	// After each timeout, QUIC sends two probes and doubles the timeout (RFC 9002 §6.2).
	timeout := retransmitDelay
	for timeout < maxLinkBacklog/2 && n.chance(l.Loss*l.Loss) {
		delay += timeout
		timeout *= 2
	}
	return delay + timeout, false
}

// randomUpTo returns a duration between zero and d.
func (w *World) randomUpTo(d time.Duration) time.Duration {
	if d == 0 {
		return 0
	}
	return time.Duration(w.rand.Int64N(int64(d) + 1))
}

// randomNear returns a duration between d/2 and d.
func (w *World) randomNear(d time.Duration) time.Duration { return d - w.randomUpTo(d/2) }

// drawBetween returns a value between low and high. Each doubling of the range is about equally likely. It avoids
// math.Pow, whose result differs between machines.
func drawBetween[T ~int64 | ~float64](r *rand.Rand, low, high T) T {
	doublings := 0
	for x := low; x < high; x *= 2 {
		doublings++
	}

	for {
		x := T(float64(low) * float64(int64(1)<<r.IntN(doublings)) * (1 + r.Float64()))
		if x <= high {
			return x
		}
	}
}
