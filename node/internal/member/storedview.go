package member

import (
	"headroom/node/cluster"
	"headroom/node/internal/member/progress"
	"headroom/node/internal/protocol/migrate"
	"headroom/node/internal/protocol/viewplan"
)

// A member with devices announces in its progress report which namespaces have stored the current view.
// Only then do the other members count the view as established for that member's partitions (see
// durable.go in package migrate).

// replicaStateWrites requests that the replica states of a view that was just committed are stored. It returns the write
// instead if the installation must wait for it, which is so in three cases:
//   - With commit-to-device, because a crash must not drop the writes that a new replica has acknowledged.
//   - In this process's first view with strong consistency, because statefile.Unsynced must be stored before the
//     first write.
//   - In the first view of a node without a state file, because it has no earlier view to fall back on.
func (ns *Namespace) replicaStateWrites() []func() bool {
	first := !ns.files.written.Load() || ns.conversion.hasModeChanged
	switch {
	case ns.cfg.Dir == nil:
	case ns.cfg.CommitToDevice, first && (ns.IsStrong() || !ns.files.hadStateFile):
		return []func() bool{func() bool {
			ns.n.host.StoreReplicaStatesNow(ns)
			return true
		}}
	case !ns.IsStrong():
		ns.n.host.StoreReplicaStatesSoon(ns)
	}
	return nil
}

// applyStoredViewReport notifies the migration core of the namespaces that a member has stored in the view of its report.
func (pr *progressReporter) applyStoredViewReport(from cluster.NodeID, p *progress.Report) {
	for _, ns := range pr.namespaces {
		if ns.isStoredIn(from, p) {
			ns.withMigrationCore(func(core *migrate.Core) { core.HandleViewStored(p.View, from) })
		}
	}
}

// isStoredIn reports whether a member's report says that it has stored this namespace.
func (ns *Namespace) isStoredIn(from cluster.NodeID, p *progress.Report) bool {
	id, ok := ns.idOnPeer(from)
	return ok && p.Stored>>id&1 == 1
}

// membersThatStored returns the other members that have announced that they have stored the committed view, if any.
func (ns *Namespace) membersThatStored(committed *viewplan.Namespace) map[cluster.NodeID]bool {
	if committed == nil {
		return nil
	}

	stored := map[cluster.NodeID]bool{}
	for _, m := range committed.View.Members {
		p := ns.n.Progress.ReportOf(m.Node)
		stored[m.Node] = p.View == committed.View.Key && ns.isStoredIn(m.Node, &p)
	}
	return stored
}

// applyEarlyStoredViewReports applies the progress reports that arrived before this node committed v, in which members
// announced that they have stored v.
func (pr *progressReporter) applyEarlyStoredViewReports(v *cluster.View) {
	for _, m := range v.Members {
		if p := pr.Progress.ReportOf(m.Node); p.View == v.Key {
			pr.applyStoredViewReport(m.Node, &p)
		}
	}
}
