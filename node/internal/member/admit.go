package member

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"headroom/node/cluster"
	"headroom/node/internal/protocol/truncate"
	"headroom/node/partition"
	"headroom/node/wire"
)

// Most settings may differ between members. If two members of a View differ in an unsafe way,
// neither installs the View, which the others treat as a crash just before the commit. The node
// that joined last then stops with an error. If it cannot, because it runs an older release or has
// records to lose, the others exclude it.

// memberConfig is what a member's report says about its configuration.
type memberConfig struct {
	partition.Settings
	older   bool     // the member runs an older release, which reports no Settings
	names   []string // the member's namespaces, indexed by Space.ID
	strong  []bool   // whether each namespace is strongly consistent
	counter uint64   // counter of the last View that the member committed
	stampMS int64    // the earliest time at which its namespaces would stamp a write; zero: not reported
}

func configOf(r *partition.MemberReport) memberConfig {
	c := memberConfig{older: r.Settings == nil}
	for i := range r.Namespaces {
		c.names = append(c.names, r.Namespaces[i].Name)
		c.strong = append(c.strong, r.Namespaces[i].Standing != nil)
		if t, ok := truncate.ParseReport(r.Namespaces[i].Truncation); ok {
			c.stampMS = min(cmp.Or(c.stampMS, t.Clock.Millis()), t.Clock.Millis())
		}
	}
	for _, k := range r.History {
		c.counter = max(c.counter, k.Counter)
	}
	if c.older {
		c.Running, c.Numbers = true, c.names
	} else {
		c.Settings = *r.Settings
	}
	return c
}

// settings returns this node's Settings for its report, or nil if they must be left out.
// They travel as one more namespace, and the first release rejects a report of more than 32.
func (n *Node) settings() *partition.Settings {
	strong := slices.ContainsFunc(n.spaces, func(s *Space) bool { return s.votes != nil })
	if len(n.spaces) == 0 || len(n.spaces) == partition.MaxNamespaces && !strong && !n.ctl.known.upgraded {
		return nil
	}
	return &partition.Settings{Cluster: n.cfg.Number, Lease: n.ctl.hb.Lease(), Running: n.view.Load() != nil,
		Empty: n.empty(), Numbers: n.ctl.known.numbers, Removed: n.removed()}
}

// empty reports whether this node holds neither records nor tombstones.
func (n *Node) empty() bool {
	return !slices.ContainsFunc(n.spaces, func(s *Space) bool {
		st := s.store.Stats()
		return st.Records+st.Tombstones > 0
	})
}

// conflict returns the reason why member i cannot share a View with member j, worded for i's log.
// It returns "" if they are compatible.
func (m *Meaning) conflict(i, j int) string {
	a, b, other := &m.configs[i], &m.configs[j], m.View.Members[j].Node
	if a.Cluster != 0 && b.Cluster != 0 && a.Cluster != b.Cluster {
		return fmt.Sprintf("cluster-number is %d here and %d on %v: it must be the same on all nodes of a cluster",
			a.Cluster, b.Cluster, other)
	}
	for x, name := range a.names {
		if y := slices.Index(b.names, name); y >= 0 && a.strong[x] != b.strong[y] {
			return fmt.Sprintf("namespace %q has consistency %s here and %s on %v: it must be the same on all nodes",
				name, consistency(a.strong[x]), consistency(b.strong[y]), other)
		}
	}
	// An older node names a namespace by its position, and expects its own on every member.
	fits := b.older && hasPrefix(a.names, b.names) || a.older && hasPrefix(b.names, a.names)
	if (a.older || b.older) && !fits {
		return fmt.Sprintf("this node has the namespaces [%s] and %v, of an older release, has [%s]: "+
			"upgrade all nodes before adding or removing a namespace",
			strings.Join(a.names, ", "), other, strings.Join(b.names, ", "))
	}
	return m.originConflict(i, j)
}

func consistency(strong bool) string {
	if strong {
		return "strong"
	}
	return "available"
}

func hasPrefix(list, prefix []string) bool {
	return len(list) >= len(prefix) && slices.Equal(list[:len(prefix)], prefix)
}

// yieldsTo reports whether member i stops because of its conflict with member j.
func (m *Meaning) yieldsTo(i, j int) bool {
	a, b := &m.configs[i], &m.configs[j]
	if a.older || a.Running && !a.Empty {
		return false
	}
	ours, theirs := m.opponents(j), m.opponents(i)
	order := slices.Compare(ours[:], theirs[:])
	if order == 0 && b.older {
		return true
	}
	return cmp.Or(order, cmp.Compare(a.counter, b.counter), j-i) < 0
}

// opponents counts the members that conflict with member i: those that are running with
// records, those that are running, and all.
func (m *Meaning) opponents(i int) (count [3]int) {
	for j := range m.configs {
		if x := &m.configs[j]; m.conflict(i, j) != "" {
			for k, counts := range []bool{x.Running && !x.Empty, x.Running, true} {
				if counts {
					count[k]++
				}
			}
		}
	}
	return count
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
	m := n.meaningOf(c)
	self := c.View.Index(n.id)
	ok := true
	for j, o := range c.View.Members {
		why := m.conflict(self, j)
		switch {
		case why == "":
			continue
		case m.yieldsTo(self, j):
			n.refuseToJoin(why)
			return false
		case !m.yieldsTo(j, self):
			n.exclude(o, why)
		default:
			n.noteRejection(o.Node, why)
		}
		ok = false
	}
	return ok && !m.origins.hasForeignMembers() && n.admitClock(m)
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
