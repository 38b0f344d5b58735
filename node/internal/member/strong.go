package member

import (
	"fmt"

	"headroom/node/cluster"
	"headroom/node/internal/member/quorum"
	"headroom/node/internal/protocol/migrate"
	"headroom/node/internal/protocol/viewplan"
)

// isStrong reports whether the namespace has strong consistency. Only then is ns.votes set.
func (ns *Namespace) isStrong() bool { return ns.votes != nil }

// strongNamespace implements quorum.Namespace.
type strongNamespace struct{ *Namespace }

func (s strongNamespace) Seal() { s.withMigrationCore((*migrate.Core).Seal) }

func (s strongNamespace) Open() {
	committed := s.CommittedPlan()
	s.migration.mu.Lock()
	s.migration.core.Open(s.n.host.Now())
	s.installViewLocked(committed, uint16(committed.View.Index(s.n.id)))
	s.unlockMigration()
	s.n.host.WakeMigration(s.Namespace)
}

func (s strongNamespace) WantView(now cluster.Instant) { s.n.control.membership.WantView(now) }

func (s strongNamespace) Leave(why string) {
	if s.n.leaving.Load() {
		return
	}
	s.n.log.Error("this node is handing its partitions over and stopping", "why", why)
	s.n.BeginLeaving()
	s.n.host.Leave(why)
}

// newVotes creates this node's voting state for a strong-consistency namespace.
func (ns *Namespace) newVotes() *quorum.Votes {
	c := quorum.Config{
		Self:      ns.n.id,
		Name:      ns.cfg.Name,
		ID:        ns.id,
		RF:        ns.cfg.RF,
		Dir:       ns.cfg.VotesDir,
		Namespace: strongNamespace{ns},
		Host:      ns.n.host,
		Rand:      ns.n.cfg.Rand,
		Log:       ns.n.log,
	}
	if ns.cfg.LeaseReads {
		c.HasLease = ns.n.hasOrdinaryLease
	}
	if ns.cfg.CommitToDevice {
		c.Gate = ns.DurabilityGate
	}
	return quorum.New(c)
}

// loadVotes reads the votes file of a strong-consistency namespace. Without the file, the replicas are not trusted.
func (ns *Namespace) loadVotes() error {
	if !ns.isStrong() {
		return nil
	}
	established, err := ns.votes.Load()
	if err != nil {
		return err
	}
	if established == nil {
		ns.migration.core.DistrustReplicas()
		return ns.votes.Create()
	}
	ns.migration.core.LoadEstablished(established)
	if ns.files.previousProcessCrashed {
		ns.votes.RecordServedUntil(ns.store.NextStamp().Millis() - 1) // the write time of the newest record
	}
	return nil
}

// QuorumStatus returns the status of a strong-consistency namespace, or nil for an AP namespace.
func (ns *Namespace) QuorumStatus() *quorum.Status {
	if !ns.isStrong() {
		return nil
	}
	return ns.votes.Status(ns.CommittedPlan)
}

// hasNoRoster reports whether the namespace is strong and waits for its first roster.
func (ns *Namespace) hasNoRoster() bool { return ns.isStrong() && ns.votes.AwaitsFirstRoster() }

// setRoster implements Node.SetRoster.
func (ns *Namespace) setRoster(c quorum.RosterChange) (string, error) {
	plan, err := ns.strongPlanOnPrincipal()
	if err != nil {
		return "", err
	}
	return ns.votes.SetRoster(plan, c, ns.n.isBeingRemoved)
}

// strongPlanOnPrincipal returns the state of a strong-consistency namespace, for a command that only the principal can execute.
// It returns an error unless this node is the principal of that state's View.
func (ns *Namespace) strongPlanOnPrincipal() (*viewplan.Namespace, error) {
	plan := ns.CommittedPlan()
	switch {
	case !ns.isStrong():
		return nil, fmt.Errorf("namespace %s has no roster, because it does not use strong consistency", ns.cfg.Name)
	case plan == nil:
		return nil, fmt.Errorf("this node has not joined a cluster yet: %w", quorum.ErrViewChanging)
	case plan.View.Principal() != ns.n.id:
		return nil, &NotPrincipalError{plan.View.Principal(), plan.View.Members[0].Addr}
	}
	return plan, nil
}
