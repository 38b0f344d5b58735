package member

import (
	"errors"
	"slices"

	"headroom/node/cluster"
	"headroom/node/hlc"
	"headroom/node/internal/member/framing"
	"headroom/node/internal/member/reclaim"
	"headroom/node/internal/planted"
	"headroom/node/internal/protocol/txn"
	"headroom/node/internal/protocol/xdr"
	"headroom/node/partition"
	"headroom/node/record"
	"headroom/node/retention"
	"headroom/node/storage"
	"headroom/node/wire"
)

// TombstoneHorizon is how long a tombstone is kept. It exceeds the longest absence after
// which replicas are still merged, by a margin for clock skew.
const TombstoneHorizon = partition.MaxAbsence + retention.ClockMargin

// initReclaimers creates the namespace's Reaper and Evictor.
func (s *Namespace) initReclaimers() {
	s.Reaper = reclaim.NewReaper(reclaim.Config{
		Self:       s.n.id,
		Name:       s.cfg.Name,
		Strong:     s.cfg.VotesDir != nil,
		Store:      s.store,
		Routes:     &s.Routes,
		Provenance: &s.provenance,
		Clock:      s.n.Clock,
		Host:       s.n.host,
		Node:       s.n,
		Namespace:  reclaimAdapter{s},
	})
	s.Eviction = reclaim.NewEvictor(s.Reaper, reclaimAdapter{s})
	s.Eviction.SetThreshold(s.cfg.EvictUsedPct)
}

// reclaimAdapter adapts a Namespace to reclaim.Namespace and reclaim.Replicas.
type reclaimAdapter struct{ *Namespace }

func (s reclaimAdapter) HasDeclinedReplicas() bool { return s.repairs.hasDeclinedReplicas.Load() }

func (s reclaimAdapter) IsXDRLinked() bool { return s.hasXDRLinks() }

func (s reclaimAdapter) Backdate(at hlc.Stamp) hlc.Stamp { return s.backdatedStamp(at) }

func (s reclaimAdapter) ExpiryTimeMS(wallMS int64) int64 { return s.expiryTimeMS(wallMS) }

func (s reclaimAdapter) Delete(v record.DigestVersion, backdate hlc.Stamp, caller framing.LocalCaller, deadline cluster.Instant) {
	s.deleteVersion(v, backdate, caller, deadline)
}

func (s reclaimAdapter) Renew(d record.Digest, caller framing.LocalCaller, deadline cluster.Instant) {
	q := txn.Request{Kind: wire.KindTouch, From: txn.RequestSource{Conn: caller}, Deadline: deadline}
	q.Namespace, q.Digest = s.id, d
	q.SetRenewal()
	s.runRequest(&q)
}

// KeepsTombstones reports whether a partition must keep its tombstones whatever their age. It must while a replica
// that may have missed the deletes is being merged, or would be merged if its node returned. A replica that is set
// aside also keeps its tombstones, for a later merge.
func (s reclaimAdapter) KeepsTombstones(pid int) bool {
	a, c := s.n.absences, s.CommittedPlan()
	if c == nil || a.InGracePeriod() {
		return true
	}
	part := &c.Plan.Partitions[pid]
	setAside := len(part.SetAside) > 0 && slices.Contains(part.SetAside, uint16(c.View.Index(s.n.id)))
	return setAside || a.Merging() && len(part.Duplicates) > 0
}

// Deliveries returns the delivery progress of the namespace's XDR links, or nil if it has no links.
func (s reclaimAdapter) Deliveries() *xdr.Deliveries {
	if !s.hasXDRLinks() || planted.Is(planted.LinkExpiryForgotten) {
		return nil
	}
	d := &xdr.Deliveries{DeliveredUntilMS: s.n.Progress.XDRDeliveredUntilMS()}
	if len(s.shippers) == 0 {
		d.DeliveredUntilMS = s.n.Now().WallMS
	}
	var targets []uint8
	for _, x := range s.shippers {
		if to := x.Destination(); to.Accepts {
			targets = append(targets, to.ClusterNumber)
		} else if to.HasNamespace { // the destination cluster may accept the namespace later
			d.DeliveredUntilMS = 0
		}
	}
	for _, a := range s.n.cfg.XDRAcceptRules {
		if a.includesNamespace(s.cfg.Name) && !slices.Contains(targets, a.Cluster) {
			d.OneWaySources = append(d.OneWaySources, a.Cluster)
		}
	}
	return d
}

// receiveCutoffs handles a member's KindCutoffs message.
func (n *Node) receiveCutoffs(c framing.Conn, from cluster.NodeID, h wire.Header, payload []byte) {
	m := wire.Cutoffs{Capacity: h.ID}
	err := m.Parse(payload)
	theirs, bad := storage.ParseCutoffs(m.Cutoffs)
	if err = errors.Join(err, bad); err != nil {
		c.Close(err)
		return
	}
	at := slices.IndexFunc(n.namespaces, func(s *Namespace) bool { return s.cfg.Name == m.Namespace })
	if at < 0 {
		return
	}
	n.namespaces[at].Eviction.Receive(from, theirs, &m)
}
