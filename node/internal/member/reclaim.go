package member

import (
	"slices"

	"headroom/node/cluster"
	"headroom/node/internal/member/framing"
	"headroom/node/internal/member/reclaim"
	"headroom/node/internal/planted"
	"headroom/node/internal/protocol/txn"
	"headroom/node/internal/protocol/xdr"
	"headroom/node/partition"
	"headroom/node/record"
	"headroom/node/retention"
	"headroom/node/wire"
)

// TombstoneHorizon is how long a tombstone is kept. It exceeds the longest absence after
// which replicas are still merged, by a margin for clock skew.
const TombstoneHorizon = partition.MaxAbsence + retention.ClockMargin

// initReclaimers creates the namespace's Reaper and Evictor.
func (ns *Namespace) initReclaimers() {
	ns.Reaper = reclaim.NewReaper(reclaim.Config{
		Self:       ns.n.id,
		Name:       ns.cfg.Name,
		Store:      ns.store,
		Routes:     &ns.Routes,
		Provenance: &ns.provenance,
		Clock:      ns.n.Clock,
		Host:       ns.n.host,
		Node:       ns.n,
		Namespace:  reclaimAdapter{ns},
	})
	ns.Eviction = reclaim.NewEvictor(ns.Reaper, reclaimAdapter{ns})
	ns.Eviction.SetThreshold(ns.cfg.EvictUsedPct)
}

// reclaimAdapter adapts a Namespace to reclaim.Namespace and reclaim.Replicas.
type reclaimAdapter struct{ *Namespace }

func (r reclaimAdapter) HasDeclinedReplicas() bool { return r.repairs.hasDeclinedReplicas.Load() }

func (r reclaimAdapter) IsXDRLinked() bool { return r.hasXDRLinks() }

func (r reclaimAdapter) ExpiryTimeMS(wallMS int64) int64 { return r.expiryTimeMS(wallMS) }

func (r reclaimAdapter) Delete(v record.DigestVersion, deadline cluster.Instant) {
	r.deleteVersion(v, 0, nil, deadline)
}

func (r reclaimAdapter) Renew(d record.Digest, caller framing.LocalCaller, deadline cluster.Instant) {
	q := txn.Request{Kind: wire.KindTouch, From: txn.RequestSource{Conn: caller}, Deadline: deadline}
	q.Namespace, q.Digest = r.id, d
	q.SetRenewal()
	r.runRequest(&q)
}

func (r reclaimAdapter) MayBeConverting() bool { return r.conversion.isPossible.Load() }

// KeepsTombstones reports whether a partition must keep its tombstones whatever their age. It must while a replica
// that may have missed the deletes is being merged, or would be merged if its node returned. A replica that is set
// aside also keeps its tombstones, for a later merge.
func (r reclaimAdapter) KeepsTombstones(pid int) bool {
	a, c := r.n.absences, r.CommittedPlan()
	if c != nil && c.Policy.Strong { // an interrupted conversion may end with a merge
		return !c.RosterDecision.MayServe
	}
	if c == nil || a.InGracePeriod() {
		return true
	}
	part := &c.Plan.Partitions[pid]
	setAside := len(part.SetAside) > 0 && slices.Contains(part.SetAside, uint16(c.View.Index(r.n.id)))
	mergesDuplicates := a.Merging() && len(part.Duplicates) > 0
	return setAside || mergesDuplicates
}

// Deliveries returns the delivery progress of the namespace's XDR links, or nil if it has no links.
func (r reclaimAdapter) Deliveries() *xdr.Deliveries {
	if !r.hasXDRLinks() || planted.Is(planted.LinkExpiryForgotten) {
		return nil
	}

	d := &xdr.Deliveries{DeliveredUntilMS: r.n.Progress.XDRDeliveredUntilMS()}
	if len(r.shippers) == 0 {
		d.DeliveredUntilMS = r.n.Now().WallMS
	}

	var targets []uint8
	for _, x := range r.shippers {
		if to := x.Destination(); to.Accepts {
			targets = append(targets, to.ClusterNumber)
		} else if to.HasNamespace { // the destination cluster may accept the namespace later
			d.DeliveredUntilMS = 0
		}
	}

	for _, a := range r.n.cfg.XDRAcceptRules {
		if a.includesNamespace(r.cfg.Name) && !slices.Contains(targets, a.Cluster) {
			d.OneWaySources = append(d.OneWaySources, a.Cluster)
		}
	}
	return d
}
