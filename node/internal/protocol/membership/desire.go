package membership

import (
	"math/bits"
	"slices"

	"headroom/node/cluster"
	"headroom/node/internal/planted"
)

// pendingChange tracks the need for a new View. It delays the proposal, so that a burst of changes
// results in one View.
type pendingChange struct {
	active       bool            // a new View is needed
	since        cluster.Instant // when the need arose, or the current burst of changes began
	lastChangeAt cluster.Instant // when the desired members last changed
	hasNewMember bool            // at least one desired member is not in the current View
	dropsPeer    bool            // a member that this node hears is not desired, as after the failure of another link
}

// proposalDueAt returns the time at which the proposal stops waiting for further changes.
func (p *pendingChange) proposalDueAt() cluster.Instant {
	quiet := proposalDelayAfterLeave
	switch {
	case p.dropsPeer && !planted.Is(planted.NoOneWayLinkGrace):
		quiet = proposalDelayAfterLinkFailure
	case p.hasNewMember:
		quiet = proposalDelayAfterJoin
	}
	return min(p.lastChangeAt.Add(quiet), p.since.Add(maxProposalDelay))
}

// staleMember is a reachable node that belongs in the View, but is frozen or reports a different View than this
// node's.
type staleMember struct {
	peer     *Peer
	since    cluster.Instant // when the member was first seen in this state
	resentAt cluster.Instant // when the last resend of the commit was due
}

// updateDesiredMembers recomputes the members that this node would propose, and then whether a new View is needed.
func (c *Core) updateDesiredMembers(now cluster.Instant) {
	c.expireExclusions(now)
	desired := c.computeDesiredMembers()
	if !cluster.SameMembers(desired, c.desiredMembers) {
		if now.Sub(c.change.lastChangeAt) > proposalDelayAfterJoin {
			c.change.since = now // a new burst of changes restarts maxProposalDelay
		}
		c.change.lastChangeAt = now
		c.desiredMembers = desired

		// The connectivity has changed, so the acceptors that rejected this proposer may now follow it.
		if c.notMemberNacks > 0 {
			c.notMemberNacks = 0
			c.retryAt = now
		}
	}
	c.updatePendingChange(now)
}

// updatePendingChange decides whether a new View is needed.
func (c *Core) updatePendingChange(now cluster.Instant) {
	c.trackStaleMembers(now)

	membersDiffer := c.view == nil || !cluster.SameMembers(c.view.Members, c.desiredMembers)
	needsView := membersDiffer || c.newViewWanted || c.hasStuckMember(now)
	if needsView && !c.change.active {
		c.change.since = now
		c.change.lastChangeAt = now
	}
	if !needsView && c.change.active && !c.Frozen() {
		c.forgetMissedRounds()
	}
	c.change.active = needsView

	c.change.hasNewMember = c.view == nil
	for _, m := range c.desiredMembers {
		if c.view != nil && !c.view.Has(m.Node, m.Inc) {
			c.change.hasNewMember = true
		}
	}
	c.change.dropsPeer = needsView && c.view != nil && slices.ContainsFunc(c.peers, func(p Peer) bool {
		return c.view.Has(p.Member.Node, p.Member.Inc) && !c.isDesiredMember(p.Member.Node)
	})
}

// sameConnectivity reports whether a and b are equal in all fields that computeDesiredMembers reads.
func sameConnectivity(a, b []Peer) bool {
	return slices.EqualFunc(a, b, func(p, q Peer) bool {
		return p.Member == q.Member && p.HeardListPartial == q.HeardListPartial && slices.Equal(p.HeardNodes, q.HeardNodes)
	})
}

func (c *Core) isDesiredMember(n cluster.NodeID) bool {
	return slices.ContainsFunc(c.desiredMembers, func(m cluster.Member) bool { return m.Node == n })
}

// hasDuplicateProcess reports whether a peer knows another process under this node's ID. This node then takes
// part in no round.
func (c *Core) hasDuplicateProcess() bool {
	return slices.ContainsFunc(c.peers, func(p Peer) bool { return p.KnowsDuplicate })
}

// reachesWholeCluster reports whether this node can skip the rest of startupListenPeriod. It can if it is
// connected to the members of an existing View, and to every node that they hear.
func (c *Core) reachesWholeCluster() bool {
	if c.view != nil {
		return true
	}
	peerHasView := false
	for _, p := range c.peers {
		peerHasView = peerHasView || !p.View.IsZero()
		if p.HeardListPartial || !c.isDesiredMember(p.Member.Node) {
			return false
		}
		for _, n := range p.HeardNodes {
			if n != c.self.Node && !c.isDesiredMember(n) {
				return false
			}
		}
	}
	return peerHasView
}

// AwaitedNodes lists the nodes that a restarted node waits for before it takes part in founding a
// cluster. They were members of its last View, may be alive, and may be serving newer records.
// A node whose port is closed is not listed, because it has no process. The wait ends when
//   - this node is connected to a member of an existing View, which it then joins;
//   - more than half of its last View is present, because the cluster is restarting as a whole; or
//   - formerMembersWait has passed, so that a node whose peers are permanently lost serves alone.
func (c *Core) AwaitedNodes(now cluster.Instant) []cluster.NodeID {
	isRestarting := c.view == nil && len(c.membersBeforeRestart) > 0
	if !isRestarting || now.Sub(c.startedAt) >= formerMembersWait || planted.Is(planted.FoundedTooSoon) {
		return nil
	}

	for _, p := range c.peers {
		if !p.View.IsZero() && c.isDesiredMember(p.Member.Node) {
			return nil
		}
	}

	var missing []cluster.NodeID
	present := 1 // this node, which membersBeforeRestart leaves out
	for _, n := range c.membersBeforeRestart {
		switch {
		case c.isDesiredMember(n):
			present++
		case !c.host.IsPortClosed(n):
			missing = append(missing, n)
		}
	}
	lastViewSize := 1 + len(c.membersBeforeRestart)
	if 2*present > lastViewSize {
		return nil
	}
	return missing
}

// computeDesiredMembers returns the largest fully connected set of nodes that includes this node, by descending ID.
// Among sets of equal size, it prefers the higher IDs. Nodes that compute the same set agree on one proposer. Nodes
// can disagree while links are broken or heartbeats are in flight; onPrepare then decides between the proposers.
// The set may not be the largest if many links have failed; see maxExactSearchNodes.
func (c *Core) computeDesiredMembers() []cluster.Member {
	// Every candidate is linked to this node in both directions, so this node can join any clique of them.
	candidates := []*Peer{}
	for i := range c.peers {
		p := &c.peers[i]
		_, hearsSelf := slices.BinarySearch(p.HeardNodes, c.self.Node)
		linked := hearsSelf || p.HeardListPartial
		excluded := c.missedRoundsByNode[p.Member.Node].excludedUntil != 0
		if linked && !excluded {
			candidates = append(candidates, p)
		}
	}

	clique := largestClique(candidates)
	members := make([]cluster.Member, 0, len(clique)+1)
	members = append(members, c.self)
	for _, p := range clique {
		members = append(members, p.Member)
	}
	cluster.SortMembers(members)
	if len(members) > cluster.MaxMembers {
		members = members[:cluster.MaxMembers]
	}
	return members
}

// maxExactSearchNodes limits the exact search, whose cost is exponential. While more nodes than this
// have failed links, the node with the most failed links is dropped.
const maxExactSearchNodes = 16

// largestClique returns the largest subset of ps in which all nodes hear each other. The peers must
// be sorted by ascending ID.
func largestClique(ps []*Peer) []*Peer {
	g := newLinkGraph(ps)
	broken := g.nodesWithFailedLinks()
	for ; len(broken) > maxExactSearchNodes; broken = g.nodesWithFailedLinks() {
		g.dropLeastConnected(broken)
	}

	// A node without a failed link belongs to every largest clique, so only the others need a search.
	chosen := g.searchClique(broken)
	var clique []*Peer
	for i, p := range ps {
		fullyConnected := g.remaining.has(i) && !slices.Contains(broken, i)
		if fullyConnected || slices.Contains(chosen, i) {
			clique = append(clique, p)
		}
	}
	return clique
}

// bitSet is a set of candidates, identified by their index.
type bitSet [maxCandidates / 64]uint64

// maxCandidates is the maximum number of nodes that package heartbeat tracks, including non-members.
const maxCandidates = 2 * cluster.MaxMembers

func (s *bitSet) has(i int) bool { return s[i>>6]>>(i&63)&1 != 0 }
func (s *bitSet) add(i int)      { s[i>>6] |= 1 << (i & 63) }
func (s *bitSet) remove(i int)   { s[i>>6] &^= 1 << (i & 63) }

// countCommon returns the size of the intersection of s and o.
func (s *bitSet) countCommon(o *bitSet) (n int) {
	for i := range s {
		n += bits.OnesCount64(s[i] & o[i])
	}
	return n
}

// linkGraph records the failed links between the candidates. It uses bit sets because lookups by
// ID took a tenth of a core with 128 nodes (measured in the simulator).
type linkGraph struct {
	remaining   bitSet   // the candidates that have not been dropped
	failedLinks []bitSet // by candidate, the candidates to which its link has failed in either direction
}

func newLinkGraph(peers []*Peer) *linkGraph {
	peers = peers[:min(len(peers), maxCandidates)]
	g := &linkGraph{failedLinks: make([]bitSet, len(peers))}
	var all bitSet
	for i := range peers {
		all.add(i)
	}
	g.remaining = all

	for i, p := range peers {
		if p.HeardListPartial {
			continue // a node that is missing from a partial list may still be heard
		}

		unheard := all
		unheard.remove(i)
		at := 0
		for _, heard := range p.HeardNodes { // both lists are sorted by ID
			for at < len(peers) && peers[at].Member.Node < heard {
				at++
			}
			if at < len(peers) && peers[at].Member.Node == heard {
				unheard.remove(at)
			}
		}

		// A lease needs a heartbeat and its echo, so a link that fails in one direction is useless in both.
		// The inner loop visits the set bits of a word, clearing the lowest one each time.
		for w := range unheard {
			for word := unheard[w]; word != 0; word &= word - 1 {
				j := w<<6 + bits.TrailingZeros64(word)
				g.failedLinks[i].add(j)
				g.failedLinks[j].add(i)
			}
		}
	}
	return g
}

// nodesWithFailedLinks lists the remaining nodes that have a failed link to another remaining node.
func (g *linkGraph) nodesWithFailedLinks() (list []int) {
	for i := range g.failedLinks {
		if g.remaining.has(i) && g.failedLinks[i].countCommon(&g.remaining) > 0 {
			list = append(list, i)
		}
	}
	return list
}

// searchClique returns the largest fully connected subset of nodes, in ascending order. Among subsets of equal size, it
// prefers the higher IDs. It tries omitting a node only if that node has a failed link to another candidate, so 16
// nodes take at most a few thousand steps.
func (g *linkGraph) searchClique(nodes []int) []int {
	if len(nodes) == 0 {
		return nil
	}

	highest := nodes[len(nodes)-1]
	rest := nodes[:len(nodes)-1]
	neighbors := slices.DeleteFunc(slices.Clone(rest), g.failedLinks[highest].has)
	withHighest := append(g.searchClique(neighbors), highest)

	if len(neighbors) < len(rest) {
		if withoutHighest := g.searchClique(rest); len(withoutHighest) > len(withHighest) {
			return withoutHighest
		}
	}
	return withHighest
}

// dropLeastConnected drops the node with the most failed links. In a tie, it drops the lowest ID.
func (g *linkGraph) dropLeastConnected(broken []int) {
	worst, maxFailedLinks := 0, -1
	for _, i := range broken {
		if n := g.failedLinks[i].countCommon(&g.remaining); n > maxFailedLinks {
			worst, maxFailedLinks = i, n
		}
	}
	g.remaining.remove(worst)
}

// trackStaleMembers rebuilds c.staleMembers, and keeps the times of the members that were already stale.
func (c *Core) trackStaleMembers(now cluster.Instant) {
	if c.view == nil {
		c.staleMembers = nil
		return
	}
	old := c.staleMembers
	c.staleMembers = nil
	for i := range c.peers {
		p := &c.peers[i]
		upToDate := p.View == c.view.Key && !p.Frozen
		if upToDate || !c.isDesiredMember(p.Member.Node) {
			continue
		}
		s := staleMember{since: now}
		if j := slices.IndexFunc(old, func(o staleMember) bool { return o.peer.Member.Node == p.Member.Node }); j >= 0 {
			s = old[j]
		}
		s.peer = p
		c.staleMembers = append(c.staleMembers, s)
	}
}

// recordViewInstalled records that a member has the current View, which its heartbeats may not show yet. It gets another
// staleMemberTimeout to show that.
func (c *Core) recordViewInstalled(now cluster.Instant, n cluster.NodeID) {
	for i := range c.staleMembers {
		if s := &c.staleMembers[i]; s.peer.Member.Node == n && s.peer.View.Less(c.view.Key) {
			s.since = now
		}
	}
	c.updatePendingChange(now)
}

// hasStuckMember reports whether a new round is needed, because a member has stayed frozen or in another
// View for too long.
func (c *Core) hasStuckMember(now cluster.Instant) bool {
	for _, s := range c.staleMembers {
		if now.Sub(s.since) >= staleMemberTimeout {
			return true
		}
	}
	if !c.Frozen() || c.round != nil {
		return false
	}

	// No round is running, so this node has aborted the accepted ballot if it was the proposer. The commit
	// of another proposer may still arrive.
	ours := c.acceptedBallot.Proposer == c.self.Node && c.acceptedBallot.Inc == c.self.Inc
	return ours || now.Sub(c.frozenAt) >= staleMemberTimeout
}

// staleMemberDeadline returns when resendCommit or hasStuckMember must next run.
func (c *Core) staleMemberDeadline() cluster.Instant {
	deadline := cluster.Never
	if c.change.active || c.round != nil {
		return deadline
	}
	resends := c.view != nil && c.view.Principal() == c.self.Node
	for _, s := range c.staleMembers {
		deadline = min(deadline, s.since.Add(staleMemberTimeout))
		if resends {
			deadline = min(deadline, s.nextResendAt())
		}
	}
	if c.Frozen() {
		deadline = min(deadline, c.frozenAt.Add(staleMemberTimeout))
	}
	return deadline
}

// nextResendAt returns when the commit is next sent to the member. The interval doubles, because a commit is large, and the
// member may only be slow to receive or store it.
func (s *staleMember) nextResendAt() cluster.Instant {
	last := max(s.since, s.resentAt)
	return last.Add(resendInterval + last.Sub(s.since))
}

// resendCommit makes the principal resend the commit to the members that report an older View.
func (c *Core) resendCommit(now cluster.Instant) {
	if c.view == nil || c.view.Principal() != c.self.Node || c.round != nil {
		return
	}

	for i := range c.staleMembers {
		s := &c.staleMembers[i]
		if now < s.nextResendAt() {
			continue
		}
		s.resentAt = now

		m := &s.peer.Member
		lacksCommit := c.view.Has(m.Node, m.Inc) && s.peer.View.Less(c.view.Key)
		if lacksCommit && !c.isInstalling() && !planted.Is(planted.CommitNotResent) {
			c.sendAll(m.Node, c.commitFrames)
		}
	}
}
