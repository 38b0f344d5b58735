package member

import (
	"slices"

	"headroom/node/internal/member/progress"
	"headroom/node/internal/planted"
	"headroom/node/internal/xdrlink"
	"headroom/node/record"
)

// An expired record leaves a tombstone unless the XDR clusters have received it: see
// xdr.Deliveries. Replicas need to know that as well as masters, so each member reports to the others
// whether its links are caught up.

// hasXDRLinks reports whether the namespace ships to another cluster or accepts records from one.
func (ns *Namespace) hasXDRLinks() bool {
	accepts := func(rule XDRAcceptRule) bool { return rule.includesNamespace(ns.cfg.Name) }
	return len(ns.shippers) > 0 || (!ns.wantsStrong() && slices.ContainsFunc(ns.n.cfg.XDRAcceptRules, accepts))
}

// linksCaughtUp reports whether this node has links, and they have delivered all but the latest
// changes of the partitions that it masters.
func (pr *progressReporter) linksCaughtUp() bool {
	if !slices.ContainsFunc(pr.namespaces, func(ns *Namespace) bool { return len(ns.shippers) > 0 }) || pr.frozen.Load() {
		return false
	}
	for _, ns := range pr.namespaces {
		if len(ns.shippers) > 0 && ns.Reaper.HasTTLsOrTombstones() &&
			(ns.countUnmergedPartitions() > 0 || slices.ContainsFunc(ns.shippers, isLinkLagging)) {
			return false
		}
	}
	return true
}

// isLinkLagging reports whether a link is behind, or has not yet learned which partitions this node currently
// serves.
func isLinkLagging(x *xdrlink.Shipper) bool {
	st, current := x.Progress()
	lags := st.Lag > progress.CaughtUpLag && !planted.Is(planted.LinkLagIgnored)
	return !current || st.PartitionsBehind > 0 || lags
}

// markIfExpiredOnArrival sets m.Shortens if the version has already expired when it is stored in a namespace
// with XDR links. The version then leaves a tombstone, because the links' delivery time does not prove that
// it was shipped.
func (ns *Namespace) markIfExpiredOnArrival(m *record.Meta) {
	if m.Expiry != 0 && len(ns.shippers) > 0 && m.Expired(ns.n.Now().UnixSeconds()) {
		m.Shortens = true
	}
}
