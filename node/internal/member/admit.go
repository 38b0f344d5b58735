package member

import (
	"maps"
	"slices"

	"headroom/node/cluster"
	"headroom/node/partition"
	"headroom/node/wire"
)

// This file keeps members with conflicting configurations out of a View: see viewplan.Cluster.Conflict.

// settings returns this node's Settings for its report, or nil if they must be left out.
// They travel as one more namespace, and the first release rejects a report of more than 32.
func (n *Node) settings() *partition.Settings {
	strong := slices.ContainsFunc(n.spaces, func(s *Space) bool { return s.votes != nil })
	if len(n.spaces) == 0 || len(n.spaces) == partition.MaxNamespaces && !strong && !n.ctl.known.Upgraded {
		return nil
	}
	return &partition.Settings{
		Cluster: n.cfg.Number,
		Lease:   n.ctl.hb.Lease(),
		Running: n.view.Load() != nil,
		Empty:   n.empty(),
		Numbers: n.ctl.known.Numbers,
		Removed: n.ctl.known.Removed(n.spaceNames()),
	}
}

// empty reports whether this node holds neither records nor tombstones.
func (n *Node) empty() bool {
	return !slices.ContainsFunc(n.spaces, func(s *Space) bool {
		st := s.store.Stats()
		return st.Records+st.Tombstones > 0
	})
}

// exclusion is a process that this node does not accept as a member.
type exclusion struct {
	inc cluster.Incarnation
	why string
}

// admit reports whether this node may install a View. It is membership.Config.Admit.
func (n *Node) admit(c *wire.Commit) bool {
	if len(n.spaces) == 0 || n.ctl.ended {
		return !n.ctl.ended
	}
	m := n.planOf(c)
	self := c.View.Index(n.id)
	ok := true
	for j, o := range c.View.Members {
		why := m.Conflict(self, j)
		switch {
		case why == "":
			continue
		case m.YieldsTo(self, j):
			n.refuseToJoin(why)
			return false
		case !m.YieldsTo(j, self):
			n.exclude(o, why)
		default:
			n.noteRejection(o.Node, why)
		}
		ok = false
	}
	return ok && !m.HasForeignMembers() && n.admitClock(m)
}

// CannotJoin begins the Problem of a node whose configuration conflicts with the cluster's.
const CannotJoin = "cannot join the cluster: "

// refuseToJoin ends this process.
func (n *Node) refuseToJoin(why string) {
	text := CannotJoin + why
	if !n.problem.CompareAndSwap(nil, &text) {
		return
	}
	n.log.Error("configuration conflicts with the cluster's", "why", why)
	n.Goodbye(n.host.Now())
	n.host.Stop(text)
}

// exclude ignores the heartbeats of a process until it ends, so that no View includes both
// it and this node.
func (n *Node) exclude(o cluster.Member, why string) {
	list := maps.Clone(n.exclusions())
	if list == nil {
		list = map[cluster.NodeID]exclusion{}
	}
	list[o.Node] = exclusion{o.Inc, why}
	n.excluded.Store(&list)
	n.ctl.hb.Exclude(n.host.Now(), o.Node, o.Inc)
	n.log.Error("node excluded because of its configuration", "excluded", o.Node.String(), "why", why)
}

func (n *Node) exclusions() map[cluster.NodeID]exclusion {
	if p := n.excluded.Load(); p != nil {
		return *p
	}
	return nil
}

// expireExclusions forgets the excluded processes that heartbeat no longer lists as cut.
func (n *Node) expireExclusions(cut []cluster.Member) {
	if len(n.exclusions()) == 0 {
		return
	}
	list := maps.Clone(n.exclusions())
	maps.DeleteFunc(list, func(id cluster.NodeID, x exclusion) bool {
		return !slices.ContainsFunc(cut, func(m cluster.Member) bool { return m.Node == id && m.Inc == x.inc })
	})
	n.excluded.Store(&list)
}

// Conflicts says, for each node that this one excludes, how their configurations conflict.
func (n *Node) Conflicts() (list []string) {
	all := n.exclusions()
	for _, id := range slices.Sorted(maps.Keys(all)) {
		list = append(list, all[id].why)
	}
	return list
}
