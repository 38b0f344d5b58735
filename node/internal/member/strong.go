package member

import (
	"fmt"

	"headroom/node/cluster"
	"headroom/node/internal/member/quorum"
	"headroom/node/internal/protocol/migrate"
	"headroom/node/internal/protocol/txn"
	"headroom/node/internal/protocol/viewplan"
	"headroom/node/partition"
)

// IsStrong reports whether the namespace has strong consistency in the current View. Package viewplan decides that.
func (ns *Namespace) IsStrong() bool { return ns.strong.Load() }

// wantsStrong reports whether this node is configured for strong consistency. Only then is ns.votes set.
func (ns *Namespace) wantsStrong() bool { return ns.votes != nil }

// setStrong changes the mode of the cores, which must not be serving.
func (ns *Namespace) setStrong(strong bool) {
	ns.migration.mu.Lock()
	defer ns.migration.mu.Unlock()
	ns.migration.core.SetStrong(strong)
	ns.eachShard(func(core *txn.Core) { core.SetStrong(strong) })
	ns.strong.Store(strong)
}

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

// loadVotes reads the votes file, if the node wants strong consistency. It returns the result of quorum.Votes.Load.
func (ns *Namespace) loadVotes() (established *partition.Report, err error) {
	if ns.cfg.VotesDir == nil {
		return nil, nil
	}
	ns.votes = ns.newVotes()
	established, err = ns.votes.Load()
	ns.setStrong(established != nil)
	return established, err
}

// startVoting continues after loadVotes, once the replica states and the origin are loaded. Without a votes file, the
// namespace has either served as AP, or has no replicas that can be trusted.
func (ns *Namespace) startVoting(established *partition.Report) error {
	if !ns.wantsStrong() {
		return nil
	}
	ns.n.control.sealer.Add(ns.votes)

	hasServed := ns.files.hadStateFile || !ns.origin.IsNew()
	switch {
	case established != nil:
		ns.migration.core.LoadEstablished(established)
		if ns.files.previousProcessCrashed {
			ns.votes.RecordServedUntil(ns.store.NextStamp().Millis() - 1) // the write time of the newest record
		}
	case hasServed && !ns.origin.WasStrong():
		ns.votes.CommitAP()
	default:
		ns.setStrong(true)
		ns.migration.core.DistrustReplicas()
		return ns.votes.Create()
	}
	return nil
}

// QuorumStatus returns the status of a strong-consistency namespace, or nil for an AP namespace.
func (ns *Namespace) QuorumStatus() *quorum.Status {
	if !ns.IsStrong() {
		return nil
	}
	return ns.votes.Status(ns.CommittedPlan)
}

// hasNoRoster reports whether the namespace is strong and waits for its first roster.
func (ns *Namespace) hasNoRoster() bool { return ns.IsStrong() && ns.votes.AwaitsFirstRoster() }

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
	case !ns.IsStrong():
		return nil, fmt.Errorf("namespace %s has no roster, because it does not use strong consistency", ns.cfg.Name)
	case plan == nil:
		return nil, fmt.Errorf("this node has not joined a cluster yet: %w", quorum.ErrViewChanging)
	case plan.View.Principal() != ns.n.id:
		return nil, &NotPrincipalError{plan.View.Principal(), plan.View.Members[0].Addr}
	}
	return plan, nil
}
