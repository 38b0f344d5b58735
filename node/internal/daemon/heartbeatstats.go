package daemon

import (
	"cmp"
	"headroom/node/status"
	"maps"
	"slices"
	"sync"
	"time"

	"headroom/node/cluster"
	"headroom/node/wire"
)

// heartbeatStats counts the sent and received heartbeats of each node, using their sequence numbers.
type heartbeatStats struct {
	mu       sync.Mutex // guards bySender
	bySender map[cluster.NodeID]*peerStats
}

// peerStats describes the heartbeats of one node. See VitalsLink.
type peerStats struct {
	incarnation    cluster.Incarnation // the process whose heartbeats are being counted
	lastSeq        uint64              // its highest sequence number so far
	sent, received uint64
	addr           string
	rack           cluster.RackID
	lastHeardAt    time.Time // when the last heartbeat arrived
	hasLeft        bool
	withdrawn      bool
	clockOffset    int64 // the peer's machine clock minus this machine's, in seconds

	senders     [2]heartbeatSender // the last two processes that sent heartbeats, the latest first
	duplicateAt time.Time          // when the senders' heartbeats last alternated, which shows a duplicate ID
}

// heartbeatSender is a process that sends heartbeats.
type heartbeatSender struct {
	incarnation cluster.Incarnation
	addr        string
}

// duplicateIDRetention is how long a duplicate node ID is reported. The second process with the ID exits at once, so a
// shorter time would hide a duplicate that a service manager keeps restarting.
const duplicateIDRetention = time.Minute

// recordSender records a heartbeat's sender. Two senders that alternate are using the same node ID.
func (p *peerStats) recordSender(s heartbeatSender) {
	if s == p.senders[0] {
		return
	}
	if s == p.senders[1] && s.addr != p.senders[0].addr {
		p.duplicateAt = time.Now()
	}
	p.senders = [2]heartbeatSender{s, p.senders[0]}
}

// silentPeerRetention is how long a silent node stays in the list. It matches package heartbeat.
const silentPeerRetention = time.Hour

func (s *heartbeatStats) forgetSilentLocked() {
	maps.DeleteFunc(s.bySender, func(_ cluster.NodeID, f *peerStats) bool { return time.Since(f.lastHeardAt) > silentPeerRetention })
}

// recordHeartbeat counts a heartbeat whose signature has been verified.
func (s *heartbeatStats) recordHeartbeat(beat *wire.Heartbeat) {
	s.mu.Lock()
	defer s.mu.Unlock()

	peer := s.bySender[beat.Node]
	if peer != nil {
		peer.recordSender(heartbeatSender{beat.Inc, beat.Addr})
	}
	if beat.Seq == 0 {
		return // a heartbeat sent to a seed address has no sequence number
	}

	if peer == nil {
		s.forgetSilentLocked()
		if len(s.bySender) >= cluster.MaxMembers {
			return
		}
		if s.bySender == nil {
			s.bySender = map[cluster.NodeID]*peerStats{}
		}
		peer = &peerStats{}
		s.bySender[beat.Node] = peer
	}

	// A gap in the sequence counts as heartbeats that were sent and lost.
	if peer.incarnation != beat.Inc {
		peer.incarnation = beat.Inc
		peer.lastSeq = beat.Seq - 1 // a new process restarts its sequence
	}
	if beat.Seq > peer.lastSeq {
		peer.sent += beat.Seq - peer.lastSeq
		peer.lastSeq = beat.Seq
	}
	peer.received++

	peer.addr = beat.Addr
	peer.rack = beat.Rack
	peer.lastHeardAt = time.Now()
	peer.hasLeft = beat.Goodbye || beat.Leaving
	peer.withdrawn = beat.Clock.Withdrawn()
	if beat.Clock.Status != wire.ClockUnknown {
		peer.clockOffset = (beat.Clock.MachineMS - peer.lastHeardAt.UnixMilli()) / 1000
	}
}

func (s *heartbeatStats) list() []status.VitalsLink {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.forgetSilentLocked()
	list := []status.VitalsLink{}
	for id, peer := range s.bySender {
		l := status.VitalsLink{
			From:         id.String(),
			Addr:         peer.addr,
			Rack:         peer.rack.Number(),
			Sent:         peer.sent,
			Heard:        peer.received,
			SilentS:      time.Since(peer.lastHeardAt).Seconds(),
			Left:         peer.hasLeft,
			Withdrawn:    peer.withdrawn,
			ClockOffsetS: float64(peer.clockOffset),
		}
		if time.Since(peer.duplicateAt) < duplicateIDRetention {
			l.Duplicates = [2]string{peer.senders[0].addr, peer.senders[1].addr}
		}
		list = append(list, l)
	}
	slices.SortFunc(list, func(a, b status.VitalsLink) int { return cmp.Compare(a.From, b.From) })
	return list
}
