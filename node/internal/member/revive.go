package member

import (
	"errors"
	"fmt"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/member/quorum"
	"headroom/node/internal/protocol/viewplan"
	"headroom/node/partition"
)

// reviveCommandTTL is how long an operator's revive command stays valid. The View that it requests follows
// within a second. A much later View, formed for another reason, must not execute the command.
const reviveCommandTTL = 10 * time.Second

// NotPrincipalError is the error for a command that only the principal can execute.
type NotPrincipalError struct {
	Principal cluster.NodeID
	Addr      string // the principal's address
}

// Error implements error.
func (e *NotPrincipalError) Error() string {
	return "only the principal can do this, " + e.Principal.String() + " at " + e.Addr
}

// revive implements Node.Revive.
func (ns *Namespace) revive() (string, error) {
	n, name, v := ns.n, ns.cfg.Name, ns.view()
	switch {
	case v == nil:
		return "", errors.New("this node has not joined a cluster yet")
	case v.Principal() != n.id:
		return "", &NotPrincipalError{v.Principal(), v.Members[0].Addr}
	case ns.CommittedPlan().Table.RF() == 0:
		return "", errors.New("no member can store replicas of " + name + ": repair or replace the failed devices or start the other nodes first")
	}
	if err := ns.checkRevivable(); err != nil {
		return "", err
	}

	lost := ns.MigrationProgress().Unavailable
	if lost == 0 && !n.tombstonesAwaitAbsentNodes() {
		return "has nothing to revive: every partition of " + name + " is served", nil
	}

	posted := n.host.Post(func(now cluster.Instant) {
		ns.commands.reviveExpiry.Store(int64(now.Add(reviveCommandTTL)))
		n.control.membership.WantView(now)
	})
	if !posted {
		return "", errors.New("this node is overloaded; try again")
	}

	n.log.Warn("revive requested: accepting the loss of missing data", "namespace", name, "partitions", lost)
	if lost == 0 {
		return "no longer keeps tombstones for the absent nodes", nil
	}
	return fmt.Sprintf("is reviving %d partitions of %s from their remaining data", lost, name), nil
}

// checkRevivable returns the reason why a strong-consistency namespace cannot be revived now, or nil.
func (ns *Namespace) checkRevivable() error {
	if !ns.IsStrong() {
		return nil
	}
	switch t := ns.QuorumStatus(); {
	case t.Open:
		return nil
	case t.IsChanging():
		return quorum.ErrViewChanging
	default:
		return errors.New(ns.cfg.Name + " is unavailable: " + t.Reason +
			"; its partitions can be revived once it has a quorum, or after roster set --force")
	}
}

// dataLossIfRevived implements Node.DataLossIfRevived.
func (ns *Namespace) dataLossIfRevived() (partition.Loss, error) {
	plan, err := ns.strongPlanOnPrincipal()
	if err != nil {
		return partition.Loss{}, err
	}
	if err := ns.checkRevivable(); err != nil {
		return partition.Loss{}, err
	}
	l := plan.Plan.Loss
	if l.Revived {
		l = partition.Loss{}
	}
	return l, nil
}

// view returns the View of the members that have the namespace. Its principal executes the commands
// for the namespace. The result is nil before the first View.
func (ns *Namespace) view() *cluster.View {
	if ns.CommittedPlan() == nil {
		return nil
	}
	return ns.CommittedPlan().View
}

// isRevivePending reports whether an operator's revive command is pending.
func (ns *Namespace) isRevivePending() bool {
	return cluster.Instant(ns.commands.reviveExpiry.Load()) > ns.n.host.Now()
}

// continueReviveAfterCommit advances an operator's revive command after a commit. If the View accepted the
// loss of some partitions' data, the principal requests another View, in which those partitions are served.
func (ns *Namespace) continueReviveAfterCommit(committed *viewplan.Namespace) {
	plan := committed.Plan
	if ns.commands.reviveReported {
		ns.commands.reviveExpiry.Store(0)
	} else if ns.isRevivePending() { // the command arrived after this node had sent its report, so it needs another View
		ns.n.control.membership.WantView(ns.n.host.Now())
	}

	count := plan.CountUnavailable()
	ns.repairs.restartAt = 0
	if count > 0 && committed.RestartWait > 0 {
		ns.repairs.restartAt = ns.n.host.Now().Add(committed.RestartWait + minRepairInterval)
	}

	if count > 0 && plan.Revive {
		ns.n.log.Warn("partitions revived with data loss", "namespace", ns.cfg.Name, "partitions", count)
		if committed.View.Principal() == ns.n.id {
			ns.n.control.membership.WantView(ns.n.host.Now())
		}
	}
}
