package member

import (
	"math"
	"slices"

	"headroom/node/cluster"
	"headroom/node/internal/protocol/evict"
	"headroom/node/internal/protocol/truncate"
	"headroom/node/partition"
	"headroom/node/wire"
)

// Meaning is everything that follows from a commit. It depends on the commit alone, so all
// members compute the same one. It never changes.
type Meaning struct {
	View *cluster.View
	// Spaces has the plan of each namespace that any member has, by name.
	Spaces map[string]*Committed

	configs []memberConfig // by member index
	numbers []string       // namespace names by the number that clients use; see numbers.go
	origins *viewOrigins
	merged  uint64 // see partition.MergedUpTo
}

// meaningOf returns the Meaning of a commit. It is computed once, although both admit and
// commit need it.
func (n *Node) meaningOf(c *wire.Commit) *Meaning {
	if m := n.ctl.meaning; m != nil && m.View.Key == c.View.Key {
		return m
	}
	compute := func() *Meaning { return n.computeMeaning(c) }
	if n.cfg.Share != nil {
		n.ctl.meaning = n.cfg.Share(c, compute)
	} else {
		n.ctl.meaning = compute()
	}
	return n.ctl.meaning
}

func (n *Node) computeMeaning(c *wire.Commit) *Meaning {
	v := c.View
	m := &Meaning{View: &v, Spaces: map[string]*Committed{}}
	members := make([]*partition.MemberReport, len(v.Members))
	for i, p := range c.Payloads {
		r, err := partition.ParseMemberReport(p)
		if err != nil {
			n.log.Error("cannot parse a member's report; treating it as empty", "member", v.Members[i].Node.String(), "err", err)
			r = &partition.MemberReport{Settings: &partition.Settings{Running: true}}
		}
		members[i] = r
	}
	m.origins = mergeOrigins(&v, members)
	for _, r := range members {
		m.configs = append(m.configs, configOf(r))
	}
	for i := range m.configs {
		for _, name := range m.configs[i].names {
			if m.Spaces[name] == nil {
				m.Spaces[name] = n.planNamespace(m, members, name)
			}
		}
	}
	m.numbers = assignNumbers(m.configs)
	m.merged = partition.MergedUpTo(&v, members)
	return m
}

// planNamespace computes the table and the plan of a namespace. Only the members that have
// the namespace take part: for it, the others are absent.
func (n *Node) planNamespace(m *Meaning, all []*partition.MemberReport, name string) *Committed {
	c := m.subset(name)
	members := make([]*partition.MemberReport, len(c.members))
	reports := make([]*partition.Report, len(c.members))
	c.storing = make([]bool, len(c.members))
	for i, at := range c.members {
		members[i] = all[at]
		if r := all[at].Namespace(name); r != nil {
			reports[i], c.storing[i] = r.Report, r.Storing
		}
	}
	c.Policy = partition.PolicyOf(members, name)
	c.Table = n.cfg.Table(c.View, c.Policy.RF)
	if c.Policy.Strong {
		c.planStrong(members, reports, name)
	} else {
		n.planAP(c, members, reports, name)
	}
	c.truncation = truncate.Decide(c.View, members, name, c.Ruling != nil && !c.Ruling.Open)
	c.eviction = evict.MergeReports(members, name)
	return c
}

// subset returns a Committed, still without a plan, whose View lists the members that have
// a namespace. A node of an older release plans with all members, so if one has the
// namespace, all are listed.
func (m *Meaning) subset(name string) *Committed {
	c := &Committed{View: m.View}
	all := slices.ContainsFunc(m.configs, func(x memberConfig) bool { return x.older && slices.Contains(x.names, name) })
	var members []cluster.Member
	for i := range m.configs {
		x := &m.configs[i]
		id := slices.Index(x.names, name)
		if id < 0 {
			c.Lacking = append(c.Lacking, m.View.Members[i].Node)
			c.Removing = c.Removing || slices.Contains(x.Removed, name)
			if id = math.MaxUint8; !all {
				continue
			}
		}
		members, c.members, c.ids = append(members, m.View.Members[i]), append(c.members, uint16(i)), append(c.ids, uint8(id))
	}
	if len(members) < len(m.View.Members) {
		c.View = &cluster.View{Key: m.View.Key, Members: members}
	}
	return c
}
