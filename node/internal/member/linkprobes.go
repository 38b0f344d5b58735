package member

import (
	"sync"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/member/framing"
	"headroom/node/wire"
)

const (
	// maxLinkProbeBytes limits the size of a probe, in each direction. It fits QUIC's initial congestion window, so a probe of
	// a distant node takes one round trip.
	maxLinkProbeBytes = 16 << 10
	// All peers probe a node at the same time. They share linkProbeBudget, so that a larger cluster needs no wider link.
	linkProbeBudget = 64 << 10
	// maxLinkProbeAge is the time after which an unanswered probe is forgotten.
	maxLinkProbeAge = 10 * time.Second
)

// linkProbes times the probes that liveness.Core.LinksToProbe asks for. It is safe for concurrent use.
type linkProbes struct {
	mu     sync.Mutex
	sentAt map[cluster.NodeID]cluster.Instant // the unanswered probe of each peer
}

// linkProbeBytes returns the size of a probe from a node that hears the given number of peers.
func linkProbeBytes(peers int) int { return min(linkProbeBudget/max(peers, 1), maxLinkProbeBytes) }

// send starts a probe of peer. It waits behind the replica writes, like one of them.
func (l *linkProbes) send(sender framing.Sender, now cluster.Instant, peer cluster.NodeID, bytes int) {
	l.mu.Lock()
	if l.sentAt == nil {
		l.sentAt = map[cluster.NodeID]cluster.Instant{}
	}
	l.sentAt[peer] = now
	l.mu.Unlock()

	padding := make(framing.Encoded, bytes)
	if !sender.Send(peer, framing.Replication, wire.Header{Kind: wire.KindLinkProbe, ID: uint64(now)}, &padding) {
		l.end(peer, now)
	}
}

// end forgets the probe of peer, unless it was sent after the given time.
func (l *linkProbes) end(peer cluster.NodeID, sentBy cluster.Instant) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.sentAt[peer] <= sentBy {
		delete(l.sentAt, peer)
	}
}

// delays returns the age of each unanswered probe.
func (l *linkProbes) delays(now cluster.Instant) (ages map[cluster.NodeID]time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for peer, at := range l.sentAt {
		if now.Sub(at) > maxLinkProbeAge {
			delete(l.sentAt, peer)
			continue
		}

		if ages == nil {
			ages = map[cluster.NodeID]time.Duration{}
		}
		ages[peer] = now.Sub(at)
	}
	return ages
}
