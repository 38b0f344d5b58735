package member

import (
	"slices"
	"time"

	"headroom/node/internal/member/progress"
	"headroom/node/internal/planted"
	"headroom/node/internal/protocol/xdr"
	"headroom/node/internal/xdrlink"
	"headroom/node/record"
)

// An expired record leaves a tombstone unless the linked clusters have received it: see
// xdr.Deliveries. Replicas need to know that as well as masters, so each member reports to the others
// whether its links are caught up.

const (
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
		if len(s.ships) > 0 && s.Mortal() && (s.merging() > 0 || slices.ContainsFunc(s.ships, lags)) {
			return false
		}
	}
	return true
}

// lags reports whether a link is behind, or has not seen the node's current partitions yet.
func lags(x *xdrlink.Shipper) bool {
	st, current := x.Progress()
	return !current || st.Behind > 0 || st.Lag > progress.CaughtUpLag && !planted.Is(planted.LinkLagIgnored)
}

// expiryLinks returns what the namespace's links have delivered, or nil if it has no links.
func (s *Space) expiryLinks() *xdr.Deliveries {
	if !s.linked() || planted.Is(planted.LinkExpiryForgotten) {
		return nil
	}
	d := &xdr.Deliveries{UntilMS: s.n.Progress.DeliveredMS()}
	if len(s.ships) == 0 {
		d.UntilMS = s.n.Now().WallMS
	}
	var targets []uint8
	for _, x := range s.ships {
		if to := x.Destination(); to.Accepts {
			targets = append(targets, to.Number)
		} else if to.HasNamespace { // it may accept the namespace later
			d.UntilMS = 0
		}
	}
	for _, a := range s.n.cfg.Accepts {
		if a.covers(s.cfg.Name) && !slices.Contains(targets, a.Cluster) {
			d.Sources = append(d.Sources, a.Cluster)
		}
	}
	return d
}

// markLate makes a version leave a tombstone if it has already expired when it arrives in a
// namespace with links. The links' delivery time does not cover such a version.
func (s *Space) markLate(m *record.Meta) {
	if m.Expiry != 0 && len(s.ships) > 0 && m.Expired(uint32(s.n.Now().WallMS/1000)) {
		m.Shortens = true
	}
}
