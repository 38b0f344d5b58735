package quorum

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"headroom/node/cluster"
	"headroom/node/internal/protocol/roster"
	"headroom/node/internal/protocol/viewplan"
)

// RosterChange is an operator's command to set the voters of a strong-consistency namespace. Nodes or TieBreaker fix
// the voters, unless Force has an effect. Otherwise they follow the members from then on.
type RosterChange struct {
	Nodes      []cluster.NodeID // empty means all members that stay, or nine spread over sites and racks
	TieBreaker cluster.NodeID   // the tie-breaker; zero lets the cluster choose
	MasterSite cluster.SiteID   // the preferred site for masters; zero means no preference
	// Force starts a new history because a majority of the voters is permanently lost. Writes that
	// only the lost nodes had are discarded. All Nodes must be members.
	Force  bool
	DryRun bool // only describe the change, without making it
}

// ErrViewChanging is returned for a command that arrives during a View change, or before the node's first
// View. A retry may succeed a moment later.
var ErrViewChanging = errors.New("a view change is in progress; try again")

// SetRoster starts a roster change and returns a description of it, or rejects it. plan is the
// namespace's state in the current View, of which this node must be the principal. SetRoster may be
// called from any goroutine.
func (v *Votes) SetRoster(plan *viewplan.Namespace, c RosterChange, isBeingRemoved func(cluster.NodeID) bool) (string, error) {
	name := v.cfg.Name
	for _, id := range plan.MembersWithoutNamespace {
		if (len(c.Nodes) == 0 && !isBeingRemoved(id)) || slices.Contains(c.Nodes, id) {
			return "", fmt.Errorf("%v does not have namespace %s: add it to that node's configuration first", id, name)
		}
	}

	if i := slices.IndexFunc(c.Nodes, isBeingRemoved); i >= 0 {
		return "", fmt.Errorf("%v is draining or removed, and cannot become a voter: run `headroom-node add %[1]v` first", c.Nodes[i])
	}

	startsHistory := c.Force && !plan.RosterDecision.MayServe
	fixesVoters := (len(c.Nodes) > 0 || c.TieBreaker != 0) && !startsHistory
	staying := slices.DeleteFunc(slices.Clone(plan.VoterReports), func(m roster.Member) bool { return isBeingRemoved(m.Node) })
	if len(c.Nodes) == 0 && len(staying) > 0 {
		best := plan.RosterDecision.EffectiveRoster().BestFor(staying)
		c.TieBreaker = cmp.Or(c.TieBreaker, best.TieBreaker)
		for _, v := range best.Voters {
			c.Nodes = append(c.Nodes, v.Node)
		}
	}
	switch {
	case len(c.Nodes) == 0 || len(c.Nodes) > roster.MaxVoters:
		return "", fmt.Errorf("a roster must have 1 to %d nodes", roster.MaxVoters)
	case c.TieBreaker != 0 && !slices.Contains(c.Nodes, c.TieBreaker):
		return "", fmt.Errorf("the tie-breaker (--casting) must be in the roster, and %v is not", c.TieBreaker)
	}

	// The next View decides. Predicting its decision gives the operator a rejection at once, and serves a dry run.
	id := roster.NewRequestID(v.cfg.Rand().Uint64(), fixesVoters)
	w := &roster.ChangeRequest{ID: id, Nodes: c.Nodes, TieBreaker: c.TieBreaker, MasterSite: c.MasterSite, Force: c.Force}
	current := v.snapshot.Load()
	if current == nil {
		return "", ErrViewChanging
	}
	decision := current.predict(v.cfg.Self, func(self *roster.Member) { self.Request = w })
	switch {
	case decision.RejectionReason != "":
		return "", errors.New(decision.RejectionReason)
	case decision.NextRoster.RequestID != w.ID && decision.DecidedRequestID == w.ID:
		return "is already: " + describeRoster(&decision.Roster), nil
	case c.DryRun:
		return "would be: " + describeRoster(&decision.NextRoster), nil
	}

	posted := v.cfg.Host.Post(func(now cluster.Instant) {
		v.pendingChange = w
		v.lastRejection = ""
		if v.snapshot.Load().open { // clear the last rejection, which a polling caller would mistake for this change's outcome
			v.publishSnapshot(true, "")
		}
		v.cfg.Namespace.WantView(now)
	})
	if !posted {
		return "", errors.New("this node is overloaded; try again")
	}

	v.cfg.Log.Info("roster change requested", "namespace", name, "nodes", fmt.Sprint(c.Nodes), "force", c.Force)
	return "becomes: " + describeRoster(&decision.NextRoster), nil
}

// describeRoster formats a roster's voters and quorum for the operator.
func describeRoster(r *roster.Roster) string {
	var list []string
	for _, v := range r.Voters {
		list = append(list, v.Node.String())
	}
	s := fmt.Sprintf("%s, %d of %d votes needed", strings.Join(list, " "), r.VotesNeeded(), len(r.Voters))
	if len(r.Voters)%2 == 0 {
		s += fmt.Sprintf(", or half if they include %v", r.TieBreaker)
	}
	return s
}
