package member

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/member/copies"
	"headroom/node/internal/member/quorum"
	"headroom/node/internal/planted"
	"headroom/node/internal/protocol/registry"
	"headroom/node/internal/protocol/roster"
)

// RemovedReason explains why a removed node serves nothing.
const RemovedReason = "an operator has removed this node; send commands to the address of a member, where `headroom-node add` undoes that"

// drainedGracePeriod is how long a drained node keeps forwarding requests. Gateway clients poll the partition map every second.
const drainedGracePeriod = 2 * time.Second

// Remove starts to remove nodes from the cluster. A member of the View drains first, and any other node is removed at
// once. After an error, nothing has changed. Only the control plane may call it, and must then call RunControlPlane.
func (n *Node) Remove(now cluster.Instant, ids []cluster.NodeID, force bool) error {
	if n.IsRemoved() {
		return errors.New(RemovedReason)
	}
	ids = slices.DeleteFunc(slices.Clone(ids), func(id cluster.NodeID) bool { return n.Records()[id].IsRemoved() })
	if len(ids) == 0 {
		return nil
	}
	if err := n.checkRemovable(ids, force); err != nil {
		return err
	}

	for _, id := range ids {
		if n.View().Index(id) >= 0 && !(force && n.mayEndDrain(id)) {
			n.setIntent(now, id, registry.Draining)
		} else {
			n.setIntent(now, id, registry.Removed)
		}
	}
	return nil
}

// Add undoes Remove, and has the same rules for its caller.
func (n *Node) Add(now cluster.Instant, ids []cluster.NodeID) error {
	switch {
	case n.IsRemoved(): // a removed node does not learn which credentials are revoked
		return errors.New(RemovedReason)
	case n.View() == nil:
		return quorum.ErrViewChanging
	}

	for _, id := range ids {
		n.setIntent(now, id, registry.Member)
	}
	return nil
}

func (n *Node) setIntent(now cluster.Instant, id cluster.NodeID, to registry.Intent) {
	n.raiseRevision(now, id, "", n.Records()[id].Revision.Advance(to))
}

// checkRemovable rejects a removal that could lose records, or could not finish.
func (n *Node) checkRemovable(ids []cluster.NodeID, force bool) error {
	switch shortfall := n.Copies().Shortfall; {
	case shortfall == copies.Unconfirmed:
		return quorum.ErrViewChanging
	case n.numbering.Load().IgnoresRecords():
		return errors.New("a member runs a release that cannot remember a removal: upgrade all nodes first")
	case shortfall == copies.Unavailable && !force && !n.lacksOnlyCachedRecords():
		return errors.New("some partitions are unavailable, and an absent node may hold their only replica: " +
			"start it, or accept the loss with `headroom-node revive` first")
	}

	plans := n.numbering.Load()
	for _, name := range plans.NamesByNumber {
		c := plans.Namespaces[name]
		if c == nil {
			continue
		}

		isLeaving := func(v roster.Voter) bool { return slices.Contains(ids, v.Node) }
		if c.RosterDecision != nil && slices.ContainsFunc(c.RosterDecision.EffectiveRoster().Voters, isLeaving) {
			return fmt.Errorf("a voter of namespace %s cannot be removed: first run "+
				"`headroom-node roster set --namespace %[1]s --nodes ID,…` with nodes that stay", name)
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

// finishDraining removes this draining node once it holds no replica. It counts on no other node, so any number of nodes
// may drain at once.
func (n *Node) finishDraining(now cluster.Instant) {
	r := &n.records
	isDrained := n.intent() == registry.Draining && (n.Copies().Drained || planted.Is(planted.RemovedBeforeDrained))
	switch {
	case !isDrained:
		r.drainedSince = 0
	case r.drainedSince == 0:
		r.drainedSince = now
	case now.Sub(r.drainedSince) >= drainedGracePeriod:
		n.setIntent(now, n.id, registry.Removed)
	}
}
