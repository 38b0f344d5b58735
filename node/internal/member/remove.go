package member

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"headroom/node/cluster"
	"headroom/node/internal/member/copies"
	"headroom/node/internal/member/quorum"
	"headroom/node/internal/planted"
	"headroom/node/internal/protocol/registry"
	"headroom/node/internal/protocol/roster"
)

// RemovedReason explains why this node serves nothing if it is removed. It may be called from any goroutine.
func (n *Node) RemovedReason() string {
	const maxNamed = 5

	var members []string
	for _, m := range n.Records().Select(func(r registry.Record) bool { return r.IsIntended() && !r.IsDraining() }) {
		members = append(members, m.Node.String()+" at "+m.Addr)
	}
	known := ""
	if len(members) > 0 {
		known = " (" + strings.Join(members[:min(len(members), maxNamed)], ", ") + ")"
	}
	return "an operator has removed this node; use the address of a member" + known + ", where `headroom-node add` undoes that"
}

// Remove asks the next view to remove nodes from the cluster. A member of the view drains first. force skips the checks that
// protect records, and removes absent nodes without a majority. After an error, nothing has changed. Only the control plane
// may call it, and must then call RunControlPlane.
func (n *Node) Remove(now cluster.Instant, ids []cluster.NodeID, force bool) error {
	if err := n.checkCommand(ids); err != nil {
		return err
	}

	// The command may be repeated in order to wait.
	records, v := n.Records(), n.View()
	endsDrain := func(id cluster.NodeID) bool { return force && n.mayEndDrain(id) }
	ids = slices.DeleteFunc(slices.Clone(ids), func(id cluster.NodeID) bool {
		return records[id].IsRemoved() || records[id].IsDraining() && v.Index(id) >= 0 && !endsDrain(id)
	})
	if len(ids) == 0 && (force || n.WhyNoMajority() == "") { // a minority cannot tell whether the others have run add
		return nil
	}
	if err := n.checkRemoval(slices.Concat(ids, n.unforcedRemovals()), force); err != nil {
		return err
	}

	for _, id := range ids {
		to := registry.Removed
		if v.Index(id) >= 0 && !endsDrain(id) {
			to = registry.Draining
		}
		n.submit(now, registry.Request{Node: id, To: records[id].Revision.Advance(to), Force: force})
	}
	return nil
}

// Add undoes Remove, and has the same rules for its caller.
func (n *Node) Add(now cluster.Instant, ids []cluster.NodeID) error {
	if err := n.checkCommand(ids); err != nil {
		return err
	}
	if slices.ContainsFunc(ids, n.isBeingRemoved) || n.WhyNoMajority() != "" { // a minority may have missed a removal
		if err := n.checkMajority(); err != nil {
			return err
		}
	}

	for _, id := range ids {
		n.submit(now, registry.Request{Node: id, To: n.Records()[id].Revision.Advance(registry.Member)})
	}
	return nil
}

// Replace gives successors the votes of their predecessors without a majority. For other nodes, it is the same as Add.
func (n *Node) Replace(now cluster.Instant, ids []cluster.NodeID) error {
	if err := n.checkCommand(ids); err != nil {
		return err
	}

	isSuccessor := func(id cluster.NodeID) bool { return n.Records()[id].Replacing && !n.Records()[id].IsRemoved() }
	if others := slices.DeleteFunc(slices.Clone(ids), isSuccessor); len(others) > 0 {
		if err := n.Add(now, others); err != nil {
			return err
		}
	}
	for _, id := range ids {
		if isSuccessor(id) {
			n.submit(now, registry.Request{Node: id, Force: true, ForSuccessor: true})
		}
	}
	return nil
}

// checkCommand has the checks that Remove and Add share.
func (n *Node) checkCommand(ids []cluster.NodeID) error {
	switch {
	case n.IsRemoved(): // a removed node does not learn which credentials are revoked
		return errors.New(n.RemovedReason())
	case n.numbering.Load() == nil:
		return quorum.ErrViewChanging
	}

	for _, id := range ids {
		if _, isKnown := n.Records()[id]; !isKnown {
			return fmt.Errorf("%v has never been a member, as far as %v knows; see headroom-node status", id, n.id)
		}
	}
	return nil
}

// WhyNoMajority explains why this node's view cannot change the members, or is empty. It may be called from any goroutine.
func (n *Node) WhyNoMajority() string {
	v := n.View()
	if v == nil {
		return ""
	}
	switch votes := n.Records().CountVotes(v); {
	case votes.CanDecide():
		return ""
	case votes.IsMajority():
		return fmt.Sprintf("%v reaches only %d of the %d members that are not draining", n.id,
			votes.StayingPresent, votes.StayingPresent+votes.StayingAbsent)
	default:
		return fmt.Sprintf("%v reaches only %d of the %d voting members", n.id, votes.Present, votes.Present+votes.Absent)
	}
}

var errOlderRelease = errors.New("a member runs an older release: upgrade all nodes first")

// checkMajority returns an error unless the current view can change the members.
func (n *Node) checkMajority() error {
	if n.numbering.Load().CannotChangeMembers() {
		return errOlderRelease
	}
	why := n.WhyNoMajority()
	if why == "" {
		return nil
	}

	remedy := "`headroom-node remove --force` for them"
	if successors := n.Records().Select(func(r registry.Record) bool { return r.Replacing && r.IsPresent() }); len(successors) > 0 {
		remedy = "`headroom-node add --force " + successors[0].Node.String() + "`, which gives that successor its vote"
	}
	return errors.New(why + ", and a change of the members needs more than half; the others may be cut off and still serving, " +
		"so start them or run the command there; only if their servers are really gone, run " + remedy)
}

// checkRemoval rejects a removal that the current view cannot decide or finish.
func (n *Node) checkRemoval(ids []cluster.NodeID, force bool) error {
	v, after := n.View(), n.Records()
	isPresent := func(id cluster.NodeID) bool { return v.Index(id) >= 0 }
	if force && !slices.ContainsFunc(ids, isPresent) && !n.numbering.Load().CannotChangeMembers() {
		return n.checkRemovable(ids, force)
	}

	if n.frozen.Load() {
		return quorum.ErrViewChanging
	}
	if err := n.checkMajority(); err != nil {
		return err
	}
	if err := n.checkRemovable(ids, force); err != nil {
		return err
	}

	for _, id := range ids {
		after = after.WithRevision(id, "", after[id].Revision.Advance(registry.Draining))
	}
	if votes := after.CountVotes(v); !votes.CanDecide() {
		return fmt.Errorf("only %d of the %d members that would stay are present: start or remove the absent nodes first",
			votes.StayingPresent, votes.StayingPresent+votes.StayingAbsent)
	}
	return nil
}

// checkFinish returns the reason why the current view cannot finish the removal of a draining node.
func (n *Node) checkFinish(id cluster.NodeID) error {
	if err := n.checkMajority(); err != nil {
		return err
	}

	// A node that has drained is not needed for any record.
	return n.checkLoss([]cluster.NodeID{id}, n.View().Index(id) >= 0)
}

// WhyDrainCannotFinish explains why a draining node cannot be removed even if it holds no replica, or is empty. It may be called
// from any goroutine.
func (n *Node) WhyDrainCannotFinish(id cluster.NodeID) string {
	if n.numbering.Load() == nil {
		return ""
	}
	if err := n.checkFinish(id); err != nil && !errors.Is(err, quorum.ErrViewChanging) {
		return err.Error()
	}
	return ""
}

// checkLoss rejects a removal that takes a vote away from a roster or, unless acceptsLoss is set, could lose records.
func (n *Node) checkLoss(ids []cluster.NodeID, acceptsLoss bool) error {
	switch shortfall := n.Copies().Shortfall; {
	case shortfall == copies.Unconfirmed:
		return quorum.ErrViewChanging
	case shortfall == copies.Unavailable && !acceptsLoss && !n.lacksOnlyCachedRecords() && !planted.Is(planted.RemovedWhileUnavailable):
		return errors.New("some partitions are unavailable, and an absent node may hold their only replica: " +
			"start it, or accept the loss with `headroom-node revive` first")
	}

	plans := n.numbering.Load()
	isLeaving := func(v roster.Voter) bool { return slices.Contains(ids, v.Node) }
	for _, name := range plans.NamesByNumber {
		c := plans.Namespaces[name]
		if c != nil && c.RosterDecision != nil && slices.ContainsFunc(c.RosterDecision.EffectiveRoster().Voters, isLeaving) {
			return fmt.Errorf("a voter of namespace %s cannot be removed: first run "+
				"`headroom-node roster set --namespace %[1]s --nodes ID,…` with nodes that stay", name)
		}
	}
	return nil
}

// checkRemovable rejects a removal that could lose records, or could not finish.
func (n *Node) checkRemovable(ids []cluster.NodeID, force bool) error {
	if err := n.checkLoss(ids, force); err != nil {
		return err
	}

	plans := n.numbering.Load()
	for _, name := range plans.NamesByNumber {
		c := plans.Namespaces[name]
		if c == nil {
			continue
		}

		if err := n.checkStaying(name, c, ids); err != nil && !force {
			return err
		}
	}
	return nil
}

// lacksOnlyCachedRecords reports whether partitions are unavailable, and all of them belong to caches.
func (n *Node) lacksOnlyCachedRecords() (found bool) {
	for _, c := range n.numbering.Load().Namespaces {
		if c.Plan.CountUnavailable() == 0 {
			continue
		}
		if !c.IsCache() {
			return false
		}
		found = true
	}
	return found
}

// isBeingRemoved reports whether a node is draining or removed.
func (n *Node) isBeingRemoved(id cluster.NodeID) bool {
	return n.Records()[id].Revision.Intent() != registry.Member
}
