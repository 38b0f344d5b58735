package member

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"headroom/node/cluster"
	"headroom/node/internal/protocol/roster"
)

// RosterChange is an operator's command to set the voters of a strong namespace.
type RosterChange struct {
	Nodes     []cluster.NodeID // empty means all members, or nine spread over sites and racks
	Casting   cluster.NodeID   // the tie-breaker; zero means a witness, or else the lowest ID
	MastersAt cluster.SiteID   // the preferred site for masters; zero means no preference
	// Force starts a new history because a majority of the voters is permanently lost. Writes that
	// only the lost nodes had are discarded. All Nodes must be members.
	Force  bool
	DryRun bool // only describe what would happen
}

// SetRoster starts a roster change and returns a description of it, or rejects it. The next View
// applies the change, with a majority of both the old and the new voters. Space.Strong reports the
// outcome. On a node that is not the principal, the error is a *NotPrincipal.
func (n *Node) SetRoster(name string, c RosterChange) (string, error) {
	s, v, err := n.strongSpace(name)
	if err != nil {
		return "", err
	}
	for _, id := range s.Committed().Lacking {
		if len(c.Nodes) == 0 || slices.Contains(c.Nodes, id) {
			return "", fmt.Errorf("%v does not have namespace %s: add it to that node's configuration first", id, name)
		}
	}
	if len(c.Nodes) == 0 {
		c.Nodes = electorate(v.Members)
	}
	switch {
	case len(c.Nodes) > roster.MaxVoters:
		return "", fmt.Errorf("a roster must have 1 to %d nodes", roster.MaxVoters)
	case c.Casting != 0 && !slices.Contains(c.Nodes, c.Casting):
		return "", fmt.Errorf("the tie-breaker (--casting) must be in the roster, and %v is not", c.Casting)
	}
	w := &roster.ChangeRequest{ID: s.newLife(), Nodes: c.Nodes, TieBreaker: c.Casting, MastersAt: c.MastersAt, Force: c.Force}
	now := s.votes.shown.Load()
	if now == nil {
		return "", ErrChanging
	}
	r := roster.Decide(now.expecting(n.id, w))
	switch {
	case r.Refused != "":
		return "", errors.New(r.Refused)
	case r.Next.By != w.ID && r.Decided == w.ID:
		return "is already: " + describe(&r.Roster), nil
	case c.DryRun:
		return "would be: " + describe(&r.Next), nil
	}
	if !n.host.Post(func(now cluster.Instant) {
		s.votes.wish = w
		s.votes.refused = ""
		if s.votes.shown.Load().open { // a polling caller must not mistake an earlier rejection for the outcome
			s.show(true, "")
		}
		n.ctl.ms.Want(now)
	}) {
		return "", errors.New("this node is overloaded; try again")
	}
	n.log.Info("roster change requested", "namespace", name, "nodes", fmt.Sprint(c.Nodes), "force", c.Force)
	return "becomes: " + describe(&r.Next), nil
}

// strongSpace looks up a strong namespace for a command that only the principal can execute.
func (n *Node) strongSpace(name string) (*Space, *cluster.View, error) {
	s, err := n.spaceOf(name)
	v := s.view()
	switch {
	case err != nil:
		return nil, nil, err
	case s.votes == nil:
		return nil, nil, fmt.Errorf("namespace %s has no roster, because it does not use strong consistency", name)
	case v == nil:
		return nil, nil, errors.New("this node has not joined a cluster yet")
	case v.Principal() != n.id:
		return nil, nil, &NotPrincipal{v.Principal(), v.Members[0].Addr}
	}
	return s, v, nil
}

// describe formats a roster's voters and quorum for the operator.
func describe(r *roster.Roster) string {
	var list []string
	for _, v := range r.Voters {
		list = append(list, v.Node.String())
	}
	s := fmt.Sprintf("%s, %d of %d votes needed", strings.Join(list, " "), r.Needed(), len(r.Voters))
	if len(r.Voters)%2 == 0 {
		s += fmt.Sprintf(", or half if they include %v", r.TieBreaker)
	}
	return s
}

// electorate chooses the voters if the operator names none. It chooses all members or, if there are
// more than roster.MaxVoters, spreads the voters over as many sites and racks as possible.
func electorate(members []cluster.Member) []cluster.NodeID {
	type rank struct{ inSite, inRack int } // voters already chosen in the same site and rack
	left := slices.Clone(members)
	slices.SortFunc(left, func(a, b cluster.Member) int { return cmp.Compare(a.Node, b.Node) })
	var chosen []cluster.Member
	of := func(m cluster.Member) (r rank) {
		for _, c := range chosen {
			if c.Rack.Site() == m.Rack.Site() {
				r.inSite++
				if m.Rack.Number() != 0 && c.Rack == m.Rack {
					r.inRack++
				}
			}
		}
		return r
	}
	for len(left) > 0 && len(chosen) < roster.MaxVoters {
		m := slices.MinFunc(left, func(a, b cluster.Member) int {
			x, y := of(a), of(b)
			return cmp.Or(cmp.Compare(x.inSite, y.inSite), cmp.Compare(x.inRack, y.inRack))
		})
		chosen = append(chosen, m)
		left = slices.DeleteFunc(left, func(o cluster.Member) bool { return o.Node == m.Node })
	}
	list := make([]cluster.NodeID, len(chosen))
	for i, m := range chosen {
		list[i] = m.Node
	}
	slices.Sort(list)
	return list
}
