package membership

import (
	"slices"

	"headroom/node/cluster"
	"headroom/node/internal/planted"
	"headroom/node/wire"
)

// maxBallotCounter is the limit for counters received from peers. A ballot at the end of the integer
// range could never be superseded.
const maxBallotCounter = 1 << 62

// onPrepare promises the ballot, unless
//   - the proposal names another incarnation of this node;
//   - this node has promised the same or a higher ballot, or has accepted the same or a higher counter;
//   - the proposer is not among this node's desired members;
//   - another process uses this node's ID;
//   - this node is out of service (see SetWithdrawn); or
//   - this node is still waiting for the members of its last View (see AwaitedNodes).
func (c *Core) onPrepare(now cluster.Instant, from cluster.NodeID, m *wire.Prepare) {
	if !c.isValidProposal(from, m.Ballot, m.Members) {
		return
	}
	c.raiseBallotCounter(m.Ballot)
	outside := !c.isDesiredMember(from) && from != c.self.Node
	lower := m.Ballot.Compare(c.promisedBallot) <= 0
	// Record versions contain the counter (as their regime), so it must grow with each View. The counter of an
	// accepted ballot counts as used, because that ballot may still be committed.
	used := m.Ballot.Counter <= max(c.viewKey().Counter, c.acceptedBallot.Counter) && !planted.Is(planted.CounterReused)
	if lower || used || outside || c.hasDuplicateProcess() || c.withdrawn || len(c.AwaitedNodes(now)) > 0 {
		c.send(from, &wire.Nack{Ballot: m.Ballot, Promised: c.promisedBallot, ProposerExcluded: outside})
		return
	}
	c.promisedBallot = m.Ballot
	c.requestPersist()
	if c.round != nil && c.round.ballot != m.Ballot {
		c.abortRound(now, c.randomBackoff())
	}
	c.send(from, &wire.Promise{Ballot: m.Ballot, View: c.viewKey(), Fences: c.buildLeaseFences(now, m.Members)})
}

// onAccept freezes this node and replies with its report.
func (c *Core) onAccept(now cluster.Instant, from cluster.NodeID, m *wire.Accept) {
	if !c.isValidProposal(from, m.Ballot, m.Members) {
		return
	}
	if m.Ballot != c.promisedBallot && !planted.Is(planted.LowerBallotAccepted) {
		c.send(from, &wire.Nack{Ballot: m.Ballot, Promised: c.promisedBallot})
		return
	}
	if m.Ballot == c.acceptedBallot {
		return // a duplicate; the connection is reliable, so one reply is enough
	}
	c.acceptedBallot = m.Ballot
	c.frozenAt = now
	payload := c.host.Freeze(m.Ballot, m.Members)
	c.requestPersist()
	c.send(from, &wire.Accepted{Ballot: m.Ballot, View: c.viewKey(), Fences: c.buildLeaseFences(now, m.Members), Payload: payload})
}

// buildLeaseFences lists the members of this node's View that the proposal excludes. For each, it gives the
// remaining time of the leases that this node has granted to it.
func (c *Core) buildLeaseFences(now cluster.Instant, members []cluster.Member) []wire.Fence {
	if c.view == nil {
		return nil
	}
	var fs []wire.Fence
	for _, m := range c.view.Members {
		if hasMember(members, m.Node, m.Inc) || m.Node == c.self.Node {
			continue
		}
		f := wire.Fence{Node: m.Node, Inc: m.Inc}
		if until := c.host.GrantedLeaseExpiry(m.Node, m.Inc); until > now {
			f.Wait = until.Sub(now) + leaseExpiryMargin
		}
		fs = append(fs, f)
	}
	return fs
}

// onCommit installs the View if its key is the highest ballot that this node has accepted. It
// ignores an older View, because the later round relies on this node's report staying true. A
// newer View cannot exist, because it would need this node's acceptance.
func (c *Core) onCommit(now cluster.Instant, m *wire.Commit) {
	stale := m.View.Key != c.acceptedBallot && !planted.Is(planted.StaleCommit)
	if stale || m.View.Key.Less(c.viewKey()) || !hasMember(m.View.Members, c.self.Node, c.self.Inc) || m.View.Key == c.viewKey() {
		return
	}
	c.installView(now, m)
}

// partialCommit collects a commit that is too large for one frame.
type partialCommit struct {
	key       cluster.ViewKey
	nextIndex uint16 // the index of the next expected part
	data      []byte
}

// onCommitPart reassembles the commit of the last accepted ballot. A part that arrives out of order
// means that an earlier part was lost with its connection. The parts received so far are then
// discarded, and the proposer resends the whole commit.
func (c *Core) onCommitPart(now cluster.Instant, m *wire.CommitPart) {
	if m.Index == 0 {
		c.incomingCommit = partialCommit{key: m.Key}
	}
	p := &c.incomingCommit
	stale := m.Key != c.acceptedBallot && !planted.Is(planted.StaleCommit)
	if stale || m.Key == c.viewKey() || m.Key != p.key || m.Index != p.nextIndex || m.Index > m.Last || m.Last >= wire.MaxCommitParts {
		c.incomingCommit = partialCommit{}
		return
	}
	p.data = append(p.data, m.Data...)
	p.nextIndex++
	if m.Index < m.Last {
		return
	}
	whole, err := wire.ParseViewMessage(wire.KindCommit, p.data)
	c.incomingCommit = partialCommit{}
	if err != nil {
		return
	}
	c.onCommit(now, whole.(*wire.Commit))
}

func (c *Core) installView(now cluster.Instant, m *wire.Commit) {
	if c.admitView != nil && !c.admitView(m) {
		c.retryAt = now.Add(notMemberNackBackoff) // give the conflicting member time to stop
		c.updateDesiredMembers(now)
		return
	}
	c.view = &m.View
	c.commitFrames = m.Split()
	c.incomingCommit = partialCommit{}
	c.history = append(slices.Clone(c.history), m.View.Key)
	if n := len(c.history) - HistoryLen; n > 0 {
		c.history = c.history[n:]
	}
	c.staleMembers, c.membersBeforeRestart = nil, nil
	c.timeoutDoublings, c.notMemberNacks = 0, 0
	c.sawLateReply = false
	c.newViewWanted = false
	c.effects.Commit = m
	c.requestPersist()
	c.effects.MustSync = true
	c.updateDesiredMembers(now)
}

// isValidProposal reports whether a proposal was sent by its proposer, has a valid counter, and lists
// the current incarnations of both the proposer and this node.
func (c *Core) isValidProposal(from cluster.NodeID, k cluster.ViewKey, members []cluster.Member) bool {
	return k.Proposer == from && k.Counter < maxBallotCounter && hasMember(members, from, k.Inc) &&
		hasMember(members, c.self.Node, c.self.Inc)
}

func (c *Core) viewKey() cluster.ViewKey {
	if c.view == nil {
		return cluster.ViewKey{}
	}
	return c.view.Key
}

func hasMember(ms []cluster.Member, n cluster.NodeID, inc cluster.Incarnation) bool {
	for i := range ms {
		if ms[i].Node == n {
			return ms[i].Inc == inc || planted.Is(planted.OldIncarnationIsMember)
		}
	}
	return false
}
