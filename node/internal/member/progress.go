package member

import (
	"sync"
	"sync/atomic"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/member/framing"
	"headroom/node/wire"
)

// Every member reports to the others how much it still has to migrate, which namespaces reject
// writes, and which have stored the View. It reports immediately when one of these conditions
// begins or ends, and otherwise every progressEvery. It keeps reporting with backoff while nothing
// changes, because a message can be lost with its connection.
//
// Every node thus knows whether all partitions are fully replicated, and whether it is safe to
// stop. A master knows which replica nodes are out of space, and rejects the writes that need them.
const (
	// TellEvery is the interval at which TellOthers must be called. An idle node may call it less
	// often.
	TellEvery           = 100 * time.Millisecond
	progressEvery       = time.Second
	maxProgressInterval = 8 * time.Second
)

// Progress is the state of migration on one member, or on all. Partitions includes waiting
// partitions only if they are under-replicated.
type Progress struct {
	wire.Progress
	Moving   bool // some partitions are migrating or queued
	Delayed  bool // some fills wait for the fill delay
	Declined bool // some nodes have no space for their replicas
	CaughtUp bool // no migration runs, and the XDR links are caught up: see expiry.go

	heardAt cluster.Instant // when it arrived from another member
}

// Done reports whether no migration runs or waits.
func (p *Progress) Done() bool { return p.Partitions == 0 && !p.Delayed && !p.Declined }

func (p *Progress) flags() (f uint8) {
	if p.Delayed {
		f |= wire.FlagFillsDelayed
	}
	if p.Declined {
		f |= wire.FlagFillsDeclined
	}
	if p.Partitions > 0 && !p.Moving {
		f |= wire.FlagOnlyWaiting
	}
	if p.CaughtUp {
		f |= wire.FlagCaughtUp
	}
	return f
}

func (p *Progress) setFlags(f uint8) {
	p.Delayed = f&wire.FlagFillsDelayed != 0
	p.Declined = f&wire.FlagFillsDeclined != 0
	p.CaughtUp = f&wire.FlagCaughtUp != 0
	p.Moving = p.Partitions > 0 && f&wire.FlagOnlyWaiting == 0
}

// progress holds the latest progress report of each member.
type progress struct {
	// tellMu serializes TellOthers and guards the next three fields. It is taken before the locks
	// of the cores.
	tellMu sync.Mutex
	told   Progress        // this node's last report
	toldAt cluster.Instant // when told was sent; zero if never
	pause  time.Duration   // delay until an unchanged report is repeated
	// gateway is sent as the report's frame ID, which nodes without gateways ignore.
	gateway atomic.Uint64
	// deliveredMS is the wall time before which all members have delivered their changes to linked clusters.
	deliveredMS atomic.Int64
	mu          sync.Mutex // guards all below
	of          map[cluster.NodeID]Progress
	gateways    map[cluster.NodeID]uint64 // only for members that have a gateway
}

// SetGateway sets the gateway address that this node reports to the other members, in an encoding
// of the Host's choice. Zero means no gateway.
func (n *Node) SetGateway(at uint64) { n.progress.gateway.Store(at) }

// GatewayOf returns the value that another member passed to SetGateway, or zero.
func (n *Node) GatewayOf(id cluster.NodeID) uint64 {
	n.progress.mu.Lock()
	defer n.progress.mu.Unlock()
	return n.progress.gateways[id]
}

// OwnProgress sums up this node's namespaces. Its View is zero while the namespaces
// have not all committed the same View.
func (n *Node) OwnProgress() Progress {
	var p Progress
	for i, s := range n.spaces {
		// The View is read first, so that an older View's progress is never reported under it.
		com := s.Committed()
		m := s.Progress()
		if com == nil || i > 0 && com.View.Key != p.View {
			return Progress{}
		}
		p.View = com.View.Key
		if com.Removing { // its missing replicas must not block the rolling restart
			m.UnderReplicated, m.Delayed, m.NoSpace = 0, 0, 0
		}
		p.Partitions += uint32(m.Partitions + m.UnderReplicated)
		p.Moving = p.Moving || m.Partitions > 0
		p.Delayed = p.Delayed || m.Delayed > 0
		p.Declined = p.Declined || m.NoSpace > 0
		if !s.hasNoRoster() && len(com.Lacking) == 0 { // members without the namespace may have the missing replicas
			p.Unavailable += uint32(m.Unavailable)
		}
		p.Bytes += uint64(m.BytesLeft)
		if s.refusesWrites() {
			p.Stopped |= 1 << i
		}
		if m.Stored {
			p.Stored |= 1 << i
		}
	}
	return p
}

// TellOthers sends this node's progress to the other members if that is due.
func (n *Node) TellOthers() {
	n.progress.tellMu.Lock()
	defer n.progress.tellMu.Unlock()
	p, v, now := n.OwnProgress(), n.view.Load(), n.host.Now()
	if v == nil {
		return
	}
	if p.Done() && n.absent.delayedUntil() != 0 {
		if sum, silent := n.ClusterProgress(v); silent == 0 && sum.Done() && sum.Unavailable == 0 {
			n.absent.forget(v.Key)
		}
	}
	p.CaughtUp = !p.Moving && p.Unavailable == 0 && n.linksCaughtUp()
	n.noteDelivered(v, &p)
	told := &n.progress.told
	news := p.View != told.View || (p.Partitions == 0) != (told.Partitions == 0) ||
		p.Stopped != told.Stopped || p.Stored != told.Stored || p.flags() != told.flags()
	if p != *told {
		n.progress.pause = progressEvery
	}
	if !news && n.progress.toldAt != 0 && now.Sub(n.progress.toldAt) < n.progress.pause {
		return
	}
	n.progress.pause = min(2*n.progress.pause, maxProgressInterval)
	*told = p
	n.progress.toldAt = now
	for i := range v.Members {
		to := v.Members[i].Node
		h := wire.Header{Kind: wire.KindProgress, Flags: p.flags(), ID: n.progress.gateway.Load()}
		if to != n.id && !n.host.Send(to, framing.Control, h, &p.Progress) {
			n.progress.pause = progressEvery
		}
	}
}

// receiveProgress handles another member's progress report.
func (n *Node) receiveProgress(c framing.Conn, from cluster.NodeID, h wire.Header, payload []byte) {
	var p Progress
	if err := p.Parse(payload); err != nil {
		c.Close(err)
		return
	}
	p.setFlags(h.Flags)
	p.heardAt = n.host.Now()
	n.noteProgress(from, &p, h.ID)
	n.applyStoredBy(from, &p)
}

// noteProgress records the progress and the gateway of another member.
func (n *Node) noteProgress(from cluster.NodeID, p *Progress, gateway uint64) {
	n.progress.mu.Lock()
	defer n.progress.mu.Unlock()
	news := n.progress.of[from].Stopped != p.Stopped
	if n.progress.of == nil || len(n.progress.of) > 2*cluster.MaxMembers {
		n.progress.of = map[cluster.NodeID]Progress{}
		n.progress.gateways = map[cluster.NodeID]uint64{}
	}
	n.progress.of[from] = *p
	n.progress.gateways[from] = gateway
	if news {
		n.noteStoppedLocked()
	}
}

// noteStopped calls noteStoppedLocked after a View change, which may renumber the bits.
func (n *Node) noteStopped() {
	n.progress.mu.Lock()
	defer n.progress.mu.Unlock()
	for _, p := range n.progress.of {
		if p.Stopped != 0 {
			n.noteStoppedLocked()
			return
		}
	}
}

// noteStoppedLocked passes to each namespace the members that reject its writes.
func (n *Node) noteStoppedLocked() {
	for _, s := range n.spaces {
		var list []cluster.NodeID
		for m, p := range n.progress.of {
			if id, ok := s.idAt(m); ok && p.Stopped>>id&1 == 1 {
				list = append(list, m)
			}
		}
		s.setStopped(list)
	}
}

// ClusterProgress sums the progress of all members of v. who is a member that has not reported
// under that View yet, or zero.
func (n *Node) ClusterProgress(v *cluster.View) (sum Progress, who cluster.NodeID) {
	sum = n.OwnProgress()
	if sum.View != v.Key {
		return sum, n.id
	}
	n.progress.mu.Lock()
	defer n.progress.mu.Unlock()
	for i := range v.Members {
		m := v.Members[i].Node
		if m == n.id {
			continue
		}
		p := n.progress.of[m]
		if p.View != v.Key {
			who = m
			continue
		}
		sum.Partitions += p.Partitions
		sum.Bytes += p.Bytes
		sum.Moving = sum.Moving || p.Moving
		sum.Delayed = sum.Delayed || p.Delayed
		sum.Declined = sum.Declined || p.Declined
		sum.Unavailable = max(sum.Unavailable, p.Unavailable)
	}
	return sum, who
}

// SafeToStop reports whether this node may be stopped, and why. It may if every partition has a
// complete replica elsewhere. The partitions are then under-replicated only until the node returns
// or other nodes have rebuilt the replicas.
func (n *Node) SafeToStop() (bool, string) {
	v := n.view.Load()
	if v == nil {
		return true, "this node is not a member of a cluster"
	}
	if why := n.whyDegraded(v); why != "" {
		return false, why
	}
	if why := n.whySetAside(); why != "" {
		return false, why
	}
	if why := n.quiescing(v); why != "" {
		return false, why
	}
	yes := "every partition has a complete replica on another node"
	for _, s := range n.spaces {
		why := ""
		if s.votes != nil {
			why = s.votes.NeedsVote()
		}
		c := s.Committed()
		if why == "" && c.Table.RF() < 2 && s.holdsAny() {
			why = "namespace " + s.cfg.Name + ": this node holds the only replica of its partitions"
			if len(c.View.Members) > 1 && !n.quiesced.Load() {
				why += "; run `headroom-node quiesce --wait 5m` to move them to other nodes first"
			}
		}
		switch {
		case why == "":
		case c.Removing:
			yes += "; except in namespace " + s.cfg.Name + ", which is being removed and becomes unavailable"
		default:
			return false, why
		}
	}
	return true, yes
}
