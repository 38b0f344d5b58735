package membership

import (
	"slices"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/planted"
	"headroom/node/wire"
)

// round is this node's proposal in flight. The replies are indexed like members, and are nil
// until they arrive.
type round struct {
	ballot      cluster.ViewKey
	members     []cluster.Member
	promises    []*reply
	acceptAt    cluster.Instant // when to send Accept; zero until all members have promised
	acceptSent  bool            // Accept has been sent
	acceptances []*reply
	deadline    cluster.Instant // when the current phase times out
	extendedBy  time.Duration   // the part of Host.ExtraWait that the current phase has used
	commitAt    cluster.Instant // when to commit; zero until all members have accepted
}

func (r *round) allPromised() bool { return r.acceptAt != 0 }
func (r *round) allAccepted() bool { return r.commitAt != 0 }

// reply is a member's Promise or Accepted. Its fences say how long the excluded nodes may still
// hold a lease, and so may still serve reads.
type reply struct {
	receivedAt  cluster.Instant // when the reply arrived
	view        cluster.ViewKey // the member's current View
	leaseFences []wire.Fence
	payload     []byte // the member's report; nil in a Promise
}

// missedRounds tracks a node that has not replied in the last rounds.
type missedRounds struct {
	count         int
	excludedUntil cluster.Instant // zero if the node is not excluded
}

// phaseTimeout returns how long the members have to reply in one phase.
func (c *Core) phaseTimeout() time.Duration { return roundTimeout << c.timeoutDoublings }

// propose starts a round for the desired members.
func (c *Core) propose(now cluster.Instant) {
	c.highestCounter++
	n := len(c.desiredMembers)
	r := &round{
		ballot:      cluster.ViewKey{Counter: c.highestCounter, Proposer: c.self.Node, Inc: c.self.Inc},
		members:     c.desiredMembers,
		promises:    make([]*reply, n),
		acceptances: make([]*reply, n),
		deadline:    now.Add(c.phaseTimeout()),
	}
	c.round = r
	c.roundsProposed++

	// The proposer is an acceptor too. It can always promise, because the counter exceeds all that it has seen.
	c.promisedBallot = r.ballot
	c.requestPersist()
	for i, m := range r.members {
		if m.Node == c.self.Node {
			r.promises[i] = &reply{receivedAt: now, view: c.viewKey(), leaseFences: c.buildLeaseFences(now, r.members)}
			continue
		}
		c.send(m.Node, &wire.Prepare{Ballot: r.ballot, Members: r.members})
	}

	c.checkPromises(now) // a View of one node needs no reply
}

func (c *Core) onPromise(now cluster.Instant, from cluster.NodeID, m *wire.Promise) {
	c.recordLateReply(m.Ballot)
	if m.View == c.viewKey() {
		c.recordViewInstalled(now, from)
	}
	c.abortIfUnneeded(now) // before the last promise starts the second phase

	r := c.round
	i := r.memberIndex(from)
	if i < 0 || m.Ballot != r.ballot || r.promises[i] != nil {
		return
	}
	r.promises[i] = &reply{receivedAt: now, view: m.View, leaseFences: m.Fences}
	c.checkPromises(now)
}

// recordLateReply sets sawLateReply if a Promise or Accepted for ballot has arrived after its round was
// aborted.
func (c *Core) recordLateReply(ballot cluster.ViewKey) {
	if c.round == nil || c.round.ballot != ballot {
		c.sawLateReply = true
	}
}

// checkPromises schedules the second phase once all members have promised. That phase starts when
// the leases reported in the promises have expired, so that the members keep serving during the
// wait instead of being frozen. Safety depends only on the second wait, in checkAcceptances.
func (c *Core) checkPromises(now cluster.Instant) {
	r := c.round
	if slices.Contains(r.promises, nil) {
		return
	}
	r.acceptAt = leasesExpireAt(now, r.promises)
	r.deadline = r.acceptAt.Add(c.phaseTimeout())
	c.sendAccepts(now)
}

// sendAccepts starts the second phase if acceptAt has passed.
func (c *Core) sendAccepts(now cluster.Instant) {
	r := c.round
	if r == nil || !r.allPromised() || r.acceptSent || now < r.acceptAt || c.isInstalling() {
		return
	}

	r.acceptSent = true
	r.extendedBy = 0
	r.deadline = now.Add(c.phaseTimeout())
	for i, m := range r.members {
		if m.Node != c.self.Node {
			c.send(m.Node, &wire.Accept{Ballot: r.ballot, Members: r.members})
			continue
		}

		// This node has promised no higher ballot, or onPrepare would have aborted the round.
		c.acceptedBallot = r.ballot
		c.frozenAt = now
		payload := c.host.Freeze(r.ballot, r.members)
		r.acceptances[i] = &reply{receivedAt: now, view: c.viewKey(), leaseFences: c.buildLeaseFences(now, r.members), payload: payload}
	}
	c.requestPersist()
	c.checkAcceptances(now)
}

func (c *Core) onAccepted(now cluster.Instant, from cluster.NodeID, m *wire.Accepted) {
	c.recordLateReply(m.Ballot)
	r := c.round
	i := r.memberIndex(from)
	if i < 0 || m.Ballot != r.ballot || !r.acceptSent || r.acceptances[i] != nil {
		return
	}
	r.acceptances[i] = &reply{receivedAt: now, view: m.View, leaseFences: m.Fences, payload: m.Payload}
	c.checkAcceptances(now)
}

// checkAcceptances schedules the commit once all members have accepted. The commit waits until the
// leases of all excluded nodes have expired, including leases granted after the promises.
func (c *Core) checkAcceptances(now cluster.Instant) {
	r := c.round
	if planted.Is(planted.IntegerMajority) {
		r.fakeMissingAcceptances(now)
	}
	if slices.Contains(r.acceptances, nil) {
		return
	}

	at := leasesExpireAt(now, r.acceptances)
	if planted.Is(planted.CommitBeforeFence) {
		at = now
	}
	r.commitAt = at
	r.deadline = at.Add(c.phaseTimeout())
	c.commitRound(now)
}

// leasesExpireAt returns the time at which the leases of all excluded nodes have expired. A lease in a View needs the
// heartbeat echoes of all members of that View. A node's lease therefore ends with the earliest expiry (wire.Fence)
// that any member of the same View reports for it.
func leasesExpireAt(now cluster.Instant, replies []*reply) cluster.Instant {
	type lease struct {
		view cluster.ViewKey
		node cluster.NodeID
		inc  cluster.Incarnation
	}

	// The replies come from several Views when clusters merge. A fence applies only to its sender's View.
	ends := map[lease]cluster.Instant{}
	for _, r := range replies {
		for _, f := range r.leaseFences {
			k := lease{r.view, f.Node, f.Inc}
			end := r.receivedAt.Add(f.Wait) // the reply's time in transit can only lengthen the wait
			if earliest, ok := ends[k]; !ok || end < earliest {
				ends[k] = end
			}
		}
	}

	at := now
	for _, end := range ends { // the maximum does not depend on the order of the map
		at = max(at, end)
	}
	return at
}

// commitRound commits the round if commitAt has passed.
func (c *Core) commitRound(now cluster.Instant) {
	r := c.round
	if r == nil || !r.allAccepted() || now < r.commitAt {
		return
	}

	// Every member gets all reports, so that each can compute the same plan without a coordinator.
	commit := &wire.Commit{View: cluster.View{Key: r.ballot, Members: r.members}}
	for _, a := range r.acceptances {
		commit.Payloads = append(commit.Payloads, a.payload)
	}

	// A commit is not acknowledged. Heartbeats show which members have missed it; see resendCommit.
	parts := commit.Split()
	for _, member := range r.members {
		if member.Node != c.self.Node {
			c.sendAll(member.Node, parts)
		}
		delete(c.missedRoundsByNode, member.Node)
	}

	c.round = nil
	c.installView(now, commit)
}

// onNack aborts the round, because a proposed member has rejected it (see onPrepare).
func (c *Core) onNack(now cluster.Instant, from cluster.NodeID, m *wire.Nack) {
	c.raiseBallotCounter(m.Promised)
	if c.round.memberIndex(from) < 0 || m.Ballot != c.round.ballot {
		return
	}
	wait := c.randomBackoff()
	if m.ProposerExcluded {
		wait += notMemberNackBackoff << c.notMemberNacks
		c.notMemberNacks = min(c.notMemberNacks+1, maxNackBackoffDoublings)
	}
	c.abortRound(now, wait)
}

// expireRound aborts the round if its current phase has timed out.
func (c *Core) expireRound(now cluster.Instant) {
	r := c.round
	if r == nil || now < r.deadline {
		return
	}

	// A round needs every reply, so a member that sends heartbeats but never replies would block all View changes.
	var missing []cluster.NodeID
	for i, m := range r.members {
		owesPromise := r.promises[i] == nil
		owesAcceptance := r.acceptSent && r.acceptances[i] == nil
		if m.Node != c.self.Node && (owesPromise || owesAcceptance) {
			missing = append(missing, m.Node)
		}
	}

	if c.extendPhase(now, missing) {
		return
	}

	// If most members miss a round, this node is the slow one, or all are. A slow node must not exclude others.
	blamesMembers := 2*len(missing) <= len(r.members) && !c.host.MayBeSlow()
	if blamesMembers {
		for _, n := range missing {
			c.countMissedRound(now, n, r.extendedBy)
		}
	}

	// A longer timeout helps a slow member, but only delays the exclusion of a hung one.
	limit := maxTimeoutDoublings
	switch {
	case c.sawLateReply && blamesMembers:
		limit = maxDoublingsAfterLateReply
	case c.sawLateReply:
		limit = maxDoublingsOfSlowProposer
		c.timeoutDoublings++ // the members stay frozen, and each failed round adds to the backlog
	}
	c.timeoutDoublings = min(c.timeoutDoublings+1, limit)
	c.sawLateReply = false

	c.abortRound(now, c.randomBackoff())
}

// extendPhase gives the phase more time if all the missing members may still reply, and reports whether it has. The request
// or its reply may have been lost with a connection, so the request is repeated at doubling intervals.
func (c *Core) extendPhase(now cluster.Instant, missing []cluster.NodeID) bool {
	r := c.round
	isOverdue := func(n cluster.NodeID) bool { return r.extendedBy >= c.host.ExtraWait(n) }
	if len(missing) == 0 || slices.ContainsFunc(missing, isOverdue) {
		return false
	}

	var request wire.ViewMessage = &wire.Prepare{Ballot: r.ballot, Members: r.members}
	if r.acceptSent {
		request = &wire.Accept{Ballot: r.ballot, Members: r.members}
	}
	for _, n := range missing {
		c.send(n, request)
	}

	extension := max(r.extendedBy, roundTimeout)
	r.extendedBy += extension
	r.deadline = now.Add(extension)
	return true
}

// abortOnChange aborts the round without a backoff if a proposed member has left. It also aborts if
// a node has appeared while the round is waiting for promises or leases. The round would exclude
// that live node, and would even wait for its lease to expire. The departure of a node that was not
// proposed does not affect the round.
func (c *Core) abortOnChange(now cluster.Instant) {
	r := c.round
	if r == nil {
		return
	}

	memberLeft := lacksAnyMember(c.desiredMembers, r.members)
	waiting := !r.acceptSent || now < r.commitAt
	omitsNewNode := waiting && lacksAnyMember(r.members, c.desiredMembers) && !planted.Is(planted.RoundIgnoresNewNode)
	if memberLeft || omitsNewNode {
		c.abortRound(now, 0)
	}
}

// abortIfUnneeded aborts a round whose reason has disappeared, unless a member has already frozen for it. A member that
// takes long to install a View looks stuck. It would take as long for the next View, so the View changes would never end.
func (c *Core) abortIfUnneeded(now cluster.Instant) {
	// This node is the first to freeze in its own round. Only a commit ends that freeze.
	if c.round != nil && !c.change.active && !c.Frozen() {
		c.abortRound(now, 0)
	}
}

// lacksAnyMember reports whether any member of want is missing from have.
func lacksAnyMember(have, want []cluster.Member) bool {
	return slices.ContainsFunc(want, func(m cluster.Member) bool { return !hasMember(have, m.Node, m.Inc) })
}

// abortRound drops the round, and delays the next proposal by wait. Only the proposer commits a ballot, so aborting
// is safe in either phase. Members that have accepted stay frozen until a later round commits.
func (c *Core) abortRound(now cluster.Instant, wait time.Duration) {
	c.round = nil
	c.retryAt = now.Add(wait)
	c.updateDesiredMembers(now)
}

func (c *Core) randomBackoff() time.Duration {
	return backoffMin + time.Duration(c.rand.Int64N(int64(backoffMax-backoffMin)))
}

// memberIndex returns the index of n in r.members, or -1. The receiver may be nil.
func (r *round) memberIndex(n cluster.NodeID) int {
	if r == nil {
		return -1
	}
	return slices.IndexFunc(r.members, func(m cluster.Member) bool { return m.Node == n })
}

// countMissedRound records that n has not replied in a round, and excludes n at maxMissedRounds. One round is enough if its
// phase was extended by all of n's extra wait, because extendPhase has already repeated the request.
func (c *Core) countMissedRound(now cluster.Instant, n cluster.NodeID, extendedBy time.Duration) {
	m := c.missedRoundsByNode[n]
	m.count++

	extraWait := c.host.ExtraWait(n)
	usedExtraWait := extraWait > 0 && extendedBy >= extraWait
	if m.count >= maxMissedRounds || usedExtraWait {
		m.excludedUntil = now.Add(exclusionPeriod)
	}
	c.missedRoundsByNode[n] = m
}

// forgetMissedRounds is called when a View change turns out to be unnecessary. Its timeouts must not count against the
// members in the next change, or delay it.
func (c *Core) forgetMissedRounds() {
	for _, m := range c.desiredMembers {
		delete(c.missedRoundsByNode, m.Node)
	}

	// An excluded node may need the longer timeout to return.
	if c.firstExclusionEnd() == cluster.Never {
		c.timeoutDoublings = 0
	}
}

// exclusionDeadline returns when expireExclusions next readmits a node. No exclusion ends during a round. The round
// may wait for the node's lease for longer than exclusionPeriod, and each return of the node would abort it.
func (c *Core) exclusionDeadline() cluster.Instant {
	if c.round != nil {
		return cluster.Never
	}
	return c.firstExclusionEnd()
}

func (c *Core) firstExclusionEnd() cluster.Instant {
	d := cluster.Never
	for _, m := range c.missedRoundsByNode {
		if m.excludedUntil != 0 {
			d = min(d, m.excludedUntil)
		}
	}
	return d
}

// expireExclusions readmits the nodes whose exclusion has ended. One more missed round excludes
// such a node again.
func (c *Core) expireExclusions(now cluster.Instant) {
	if now < c.exclusionDeadline() {
		return
	}
	for n, m := range c.missedRoundsByNode {
		if m.excludedUntil != 0 && m.excludedUntil <= now {
			c.missedRoundsByNode[n] = missedRounds{count: maxMissedRounds - 1}
		}
	}
}

// fakeMissingAcceptances implements the injected bug planted.IntegerMajority. It treats two thirds
// of the acceptances, rounded down, as all of them.
func (r *round) fakeMissingAcceptances(now cluster.Instant) {
	have, one := 0, (*reply)(nil)
	for _, a := range r.acceptances {
		if a != nil {
			have, one = have+1, a
		}
	}
	for i := range r.acceptances {
		if r.acceptances[i] == nil && have >= max(len(r.acceptances)*2/3, 1) {
			r.acceptances[i] = &reply{receivedAt: now, payload: one.payload}
		}
	}
}
