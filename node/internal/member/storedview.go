package member

import (
	"headroom/node/cluster"
	"headroom/node/internal/member/progress"
	"headroom/node/internal/protocol/migrate"
)

// A member with devices announces in its progress report which namespaces have stored the current view.
// Only then do the other members count the view as established for that member's partitions (see
// durable.go in package migrate).

// keepView starts to store the replica states of a view that was just committed. It waits for
// them in three cases. With commit-to-device, a crash must not drop the writes that a new replica
// has acknowledged. In the first view of a process, a strong namespace must store statefile.Unsynced
// before it takes a write, and a node without a file has no earlier view to fall back on.
func (s *Space) keepView(first bool) {
	switch {
	case s.cfg.Dir == nil:
	case s.cfg.CommitToDevice, first && (s.votes != nil || !s.files.loaded):
		s.n.host.KeepNow(s)
	case s.votes == nil:
		s.n.host.Keep(s)
	}
}

// applyStoredBy applies a member's announcement to the namespaces that are in the same view.
func (n *Node) applyStoredBy(from cluster.NodeID, p *progress.Report) {
	for _, s := range n.spaces {
		if id, ok := s.idAt(from); ok && p.Stored>>id&1 == 1 {
			s.migrate(func(core *migrate.Core) { core.Stored(p.View, from) })
		}
	}
}

// applyStored applies the announcements that arrived before this node committed v.
func (n *Node) applyStored(v *cluster.View) {
	for _, m := range v.Members {
		if p := n.Progress.Of(m.Node); p.View == v.Key {
			n.applyStoredBy(m.Node, &p)
		}
	}
}
