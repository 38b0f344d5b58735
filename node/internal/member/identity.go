package member

import (
	"headroom/node/internal/protocol/migrate"
	"headroom/node/internal/protocol/origin"
	"headroom/node/internal/protocol/viewplan"
)

// originSource implements identity.Source. It supplies a namespace's evictions, truncations and roster.
type originSource struct{ s *Namespace }

func (x originSource) IncludeMarks(o *origin.Origin) {
	s := x.s
	viewplan.IncludeMarks(o, s.Eviction.KnownCutoffs(), s.Truncation.Marks().List())
	if s.commands.truncations.Len() > 0 {
		o.TruncatedUpToMS = max(o.TruncatedUpToMS, s.n.Now().WallMS)
	}
}

func (x originSource) HasRoster() bool { return x.s.votes != nil && x.s.votes.HasRoster() }

// NoteRevocation records that an operator has changed the revocation list. It may be called from any
// goroutine, and does not block.
func (n *Node) NoteRevocation() { n.host.Post(n.Identity.NoteRevocation) }

// RejectionReason explains why a foreign cluster keeps this node out of service, or is empty. It may be
// called from any goroutine.
func (n *Node) RejectionReason() string {
	if why := n.Identity.RejectionReason(); why != "" {
		return CannotJoinPrefix + why
	}
	return ""
}

// abandonHistory gives this node the state of a new node: it forgets absences, removed namespaces and successors, and
// stops trusting its replicas. Call it when the plan for a View treats the node as new.
func (n *Node) abandonHistory() {
	n.absences.Core.AbandonCluster()
	n.control.knownNamespaces.ForgetRemoved()
	for _, s := range n.namespaces {
		s.withMigrationCore(func(core *migrate.Core) {
			core.DistrustReplicas()
			s.migration.successors, s.migration.reportedAsSubset = nil, nil
		})
	}
}
