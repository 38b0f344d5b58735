package member

import (
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/xdrlink"
	"headroom/node/partition"
	"headroom/node/record"
	"headroom/node/retention"
)

// OpenLink adds a link that ships the AP namespaces to another cluster. Call it after OpenNamespace and before
// Join. xdrreceive.go receives what such a link sends.
func (n *Node) OpenLink(c xdrlink.Config) *xdrlink.Link {
	l := xdrlink.New(c, xdrlink.Node{Cluster: n.cfg.Cluster, ClusterNumber: n.cfg.ClusterNumber, Mono: n.host.Now, Now: n.Now})
	for _, ns := range n.namespaces {
		if ns.wantsStrong() {
			continue
		}
		x := l.AddNamespace(xdrlink.Namespace{
			Name:        ns.cfg.Name,
			Store:       ns.store,
			Routes:      linkRoutes{ns},
			OnDevices:   ns.readsFromDevice,
			KeepDeletes: ns.deleteRetention(),
		})
		if x != nil {
			ns.shippers = append(ns.shippers, x)
		}
	}
	return l
}

// linkRoutes implements xdrlink.Routes: it shows an XDR link which partitions this node serves.
type linkRoutes struct{ s *Namespace }

func (r linkRoutes) RouteVersion(pid int) uint64 { return r.s.Routes.RouteVersion(pid) }

func (r linkRoutes) RouteChanges() uint64 { return r.s.Routes.RouteChanges() }

func (r linkRoutes) BeginRead(d *record.Digest) (route uint64, serves bool) {
	read, serves := r.s.beginRead(d)
	return read.ticket.RouteVersion(), serves
}

func (r linkRoutes) IsReplicated(d *record.Digest) bool { return r.s.Routes.IsReplicated(d) }

func (r linkRoutes) UnsyncedPartitions() int {
	return r.s.countUnmergedPartitions() + r.s.Truncation.CountUnswept(r.s.Routes.Serves)
}

// countUnmergedPartitions counts the partitions that this node masters but must merge before it serves them. The
// link compares them only after the merge.
func (ns *Namespace) countUnmergedPartitions() (count int) {
	committed := ns.CommittedPlan()
	if committed == nil {
		return 0
	}
	self := committed.View.Index(ns.n.id)
	for pid := range cluster.Partitions {
		if m, ok := ns.Routes.Master(pid); ok && int(m) == self && !ns.Routes.Serves(pid) {
			count++
		}
	}
	return count
}

// deleteRetention returns the age up to which deletes take part in comparisons with other replicas and XDR clusters.
func (ns *Namespace) deleteRetention() time.Duration {
	return max(ns.cfg.KeepDeletes, partition.MaxAbsence)
}

// TombstoneRetention returns how long tombstones are kept: deleteRetention plus an hour for clock skew.
func (ns *Namespace) TombstoneRetention() time.Duration {
	return ns.deleteRetention() + retention.ClockMargin
}
