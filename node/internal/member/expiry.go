package member

import (
	"slices"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/planted"
	"headroom/node/record"
)

// An expired record may have replaced an older version that a linked cluster still holds. If the
// record vanished before it was shipped, the clusters would diverge, or the older version would
// return. In a linked namespace an expired record therefore leaves a tombstone, unless the other
// clusters are known to have received it. Replicas need to know that as well as masters, so each
// member reports to the others whether its links are caught up.

const (
	// caughtUpLag is the maximum lag of a link that counts as caught up.
	caughtUpLag = 10 * time.Second
	// deliveredAfter is the age that a change must have, at the time of a caught-up report, to
	// count as delivered. It is caughtUpLag plus an equal margin for delays and clock skew.
	deliveredAfter = 2 * caughtUpLag
	// deliveryWait is how long an expired record waits for that report before it becomes a tombstone.
	deliveryWait = time.Minute
)

// linked reports whether the namespace ships to another cluster or accepts records from one.
func (s *Space) linked() bool {
	return len(s.ships) > 0 || s.votes == nil && slices.ContainsFunc(s.n.cfg.Accepts, func(a Accept) bool { return a.covers(s.cfg.Name) })
}

// linksCaughtUp reports whether this node has links, and they have delivered all but the latest
// changes of the partitions that it masters.
func (n *Node) linksCaughtUp() bool {
	if !slices.ContainsFunc(n.spaces, func(s *Space) bool { return len(s.ships) > 0 }) || n.frozen.Load() {
		return false
	}
	for _, s := range n.spaces {
		if len(s.ships) > 0 && s.Mortal() && (s.merging() > 0 || slices.ContainsFunc(s.ships, (*shipping).lags)) {
			return false
		}
	}
	return true
}

// lags reports whether the link is behind, or has not seen the node's current partitions yet.
func (x *shipping) lags() bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	st := x.core.State(x.l.n.host.Now())
	return x.moved != x.space.moved.Load() || st.Behind > 0 || st.Lag > caughtUpLag && !planted.Is(planted.LinkLagIgnored)
}

// noteDelivered advances deliveredMS if all members of v are caught up. own is this node's progress.
func (n *Node) noteDelivered(v *cluster.View, own *Progress) {
	if !own.CaughtUp || own.View != v.Key {
		return
	}
	now := n.Now()
	oldest := now.Mono
	n.progress.mu.Lock()
	defer n.progress.mu.Unlock()
	for _, m := range v.Members {
		if m.Node == n.id {
			continue
		}
		p := n.progress.of[m.Node]
		if !p.CaughtUp || p.View != v.Key {
			return
		}
		oldest = min(oldest, p.heardAt)
	}
	n.progress.deliveredMS.Store(now.WallMS - (now.Mono.Sub(oldest) + deliveredAfter).Milliseconds())
}

// deliveries describes the records that a namespace's links have delivered.
type deliveries struct {
	untilMS int64   // records stored before this time have reached all destination clusters
	others  []uint8 // clusters that ship to this one but receive nothing from it
}

// expiryLinks returns what the namespace's links have delivered, or nil if it has no links.
func (s *Space) expiryLinks() *deliveries {
	if !s.linked() || planted.Is(planted.LinkExpiryForgotten) {
		return nil
	}
	d := &deliveries{untilMS: s.n.progress.deliveredMS.Load()}
	if len(s.ships) == 0 {
		d.untilMS = s.n.Now().WallMS
	}
	var targets []uint8
	for _, x := range s.ships {
		x.mu.Lock()
		if x.accepted {
			targets = append(targets, x.number)
		} else if x.exists { // the other cluster has the namespace, and may accept it later
			d.untilMS = 0
		}
		x.mu.Unlock()
	}
	for _, a := range s.n.cfg.Accepts {
		if a.covers(s.cfg.Name) && !slices.Contains(targets, a.Cluster) {
			d.others = append(d.others, a.Cluster)
		}
	}
	return d
}

// reached reports whether every directly linked cluster has received, or sent, an expired version.
func (d *deliveries) reached(m *record.Meta) bool {
	return int64(m.Expiry)*1000 <= d.untilMS && !d.needsTombstone(m)
}

// needsTombstone reports whether a cluster that ships here, and receives nothing from here, may
// hold an older version than m. It is false if d is nil.
func (d *deliveries) needsTombstone(m *record.Meta) bool {
	return d != nil && slices.ContainsFunc(d.others, func(c uint8) bool { return c != m.Version.Origin() })
}

// markLate makes a version leave a tombstone if it has already expired when it arrives in a
// namespace with links. The links' delivery time does not cover such a version.
func (s *Space) markLate(m *record.Meta) {
	if m.Expiry != 0 && len(s.ships) > 0 && m.Expired(uint32(s.n.Now().WallMS/1000)) {
		m.Shortens = true
	}
}
