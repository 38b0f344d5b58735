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

// onPrepare promises to reject lower ballots, or replies with a Nack. The node keeps serving after a
// promise, so a round that fails in this phase interrupts nothing.
func (c *Core) onPrepare(now cluster.Instant, from cluster.NodeID, m *wire.Prepare) {
	if !c.isValidProposal(from, m.Ballot, m.Members) {
		return
	}
	c.raiseBallotCounter(m.Ballot)
	if last, ok := c.lastReply.(*wire.Promise); ok && last.Ballot == m.Ballot {
		c.send(from, last)
		return
	}

	// If the link between two nodes fails, both may propose. A node that hears both follows only the one
	// that it would choose itself. Otherwise the two would keep taking members from each other.
	proposerExcluded := !c.isDesiredMember(from) && from != c.self.Node

	// Record versions contain the counter (as their regime), so it must grow with each View. The counter of an
	// accepted ballot counts as used, because that ballot may still be committed.
	counterUsed := m.Ballot.Counter <= max(c.viewKey().Counter, c.acceptedBallot.Counter) && !planted.Is(planted.CounterReused)
	ballotTooLow := m.Ballot.Compare(c.promisedBallot) <= 0 || counterUsed

	if ballotTooLow || proposerExcluded || !c.mayJoinView(now) {
		c.send(from, &wire.Nack{Ballot: m.Ballot, Promised: c.promisedBallot, ProposerExcluded: proposerExcluded})
		return
	}

	c.promisedBallot = m.Ballot
	c.requestPersist()

	// The promise also applies to this node's own, lower ballot, which sendAccepts would accept without a check.
	if c.round != nil && c.round.ballot != m.Ballot {
		c.abortRound(now, c.randomBackoff())
	}
	c.lastReply = &wire.Promise{Ballot: m.Ballot, View: c.viewKey(), Fences: c.buildLeaseFences(now, m.Members)}
	c.send(from, c.lastReply)
}

// mayJoinView reports whether this node's own state allows it to become a member of a new View.
func (c *Core) mayJoinView(now cluster.Instant) bool {
	return !c.hasDuplicateProcess() && !c.withdrawn && !c.isInstalling() && len(c.AwaitedNodes(now)) == 0
}

// onAccept freezes this node and replies with its report.
func (c *Core) onAccept(now cluster.Instant, from cluster.NodeID, m *wire.Accept) {
	if !c.isValidProposal(from, m.Ballot, m.Members) {
		return
	}

	// Unlike in Paxos, a higher ballot is rejected too: it has not passed the checks of onPrepare.
	if m.Ballot != c.promisedBallot && !planted.Is(planted.LowerBallotAccepted) {
		c.send(from, &wire.Nack{Ballot: m.Ballot, Promised: c.promisedBallot})
		return
	}
	if m.Ballot == c.acceptedBallot {
		if last, ok := c.lastReply.(*wire.Accepted); ok && last.Ballot == m.Ballot {
			c.send(from, last)
		}
		return
	}
	if c.isInstalling() {
		c.send(from, &wire.Nack{Ballot: m.Ballot, Promised: c.promisedBallot}) // the proposer starts another round
		return
	}

	// Freeze before building the fences. No lease is granted after the freeze, so the fences are final.
	c.acceptedBallot = m.Ballot
	c.frozenAt = now
	payload := c.host.Freeze(m.Ballot, m.Members)
	c.requestPersist()
	c.lastReply = &wire.Accepted{Ballot: m.Ballot, View: c.viewKey(), Fences: c.buildLeaseFences(now, m.Members), Payload: payload}
	c.send(from, c.lastReply)
}

// buildLeaseFences lists the members of this node's View that the proposal excludes. For each, it gives the
// remaining time of the leases that this node has granted to it.
func (c *Core) buildLeaseFences(now cluster.Instant, members []cluster.Member) []wire.Fence {
	if c.view == nil {
		return nil
	}

	// Earlier Views need no fences, because the commit of the current View has waited for their leases.
	var fs []wire.Fence
	for _, m := range c.view.Members {
		if hasMember(members, m.Node, m.Inc) || m.Node == c.self.Node {
			continue
		}

		// The wait is a duration, because the proposer has another clock. A wait of zero is reported too: it
		// proves that the lease has ended, whatever the other members have granted.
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
	isNew := c.viewKey().Less(m.View.Key) // the principal may resend a commit

	// acceptedBallot survives a restart, but the report in that ballot's commit describes the previous process.
	includesThisProcess := hasMember(m.View.Members, c.self.Node, c.self.Inc)
	if stale || !isNew || !includesThisProcess {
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
	alreadyInstalled := m.Key == c.viewKey()
	isNextPart := m.Key == p.key && m.Index == p.nextIndex
	withinLimits := m.Index <= m.Last && m.Last < wire.MaxCommitParts
	if stale || alreadyInstalled || !isNextPart || !withinLimits {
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

// installView makes the committed View current, which ends the freeze, unless Config.AdmitView rejects it.
func (c *Core) installView(now cluster.Instant, m *wire.Commit) {
	if c.admitView != nil && !c.admitView(m) {
		c.retryAt = now.Add(notMemberNackBackoff) // give the conflicting member time to stop
		c.updateDesiredMembers(now)
		return
	}

	c.view = &m.View
	c.commitFrames = m.Split()
	c.incomingCommit = partialCommit{}
	c.lastReply = nil
	c.history = append(slices.Clone(c.history), m.View.Key)
	if n := len(c.history) - HistoryLen; n > 0 {
		c.history = c.history[n:]
	}

	// The next View change starts without the waits and backoffs of this one.
	c.staleMembers = nil
	c.membersBeforeRestart = nil
	c.timeoutDoublings = 0
	c.notMemberNacks = 0
	c.sawLateReply = false
	c.newViewWanted = false

	// Record versions will contain the View's counter. Without the sync, a crash could let this node reuse it.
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
