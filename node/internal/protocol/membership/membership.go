// Package membership implements the Paxos-based agreement on a View, the list of nodes and
// incarnations that form the cluster. SetPeers supplies the connectivity that package heartbeat
// has detected, and Receive supplies messages. The partition reports that members send when they
// freeze are opaque to this package.
//
// A node's desired members are the members that it would propose: the largest set of nodes, including itself, that all
// hear each other's heartbeats. The one with the highest ID is the principal, which proposes.
//
// # A round
//
// A round has the two phases of Paxos, and every proposed member is an acceptor. For example, nodes 1, 2 and 3 are in
// View 7, and node 3 fails. Node 2 waits 30 ms for further failures, and proposes the ballot (counter 8, node 2, its
// incarnation):
//
//	node 2                                  node 1
//	  |-- Prepare: ballot, members 2 1 ------>|  promises to reject lower ballots
//	  |<- Promise: rest of node 3's lease ----|
//	  |   waits for that lease                |
//	  |   freezes                             |
//	  |-- Accept ---------------------------->|  freezes
//	  |<- Accepted: report, rest of lease ----|
//	  |   waits again, syncs the View         |
//	  |-- Commit: View 8, both reports ------>|  syncs the View, and ends the freeze
//
// The ballot becomes the View's key. A frozen member serves no request and changes no replica, so its report is still
// true when all members compute their plan from it. Safety needs only the second wait; the first keeps the freeze
// short. If node 1 were dead too, the round would fail in the first phase, before any node had frozen.
//
// # Safety
//
// Invariant: of two Views that share a member, the older stops serving before the newer starts.
// A member is one incarnation of a node. Each member of the older View is stopped in one of two ways:
//
//   - If it is in the newer View, it has sent Accepted, because the quorum is all proposed members. It froze
//     then (onAccept), and serves nothing until that ballot or a later one is committed (onCommit).
//   - If it is excluded, it may know nothing of the round. Its lease, however, needs the heartbeat echoes of the
//     shared member, which grants no lease once frozen. The commit waits for that lease to end (leasesExpireAt).
//     If the shared member never installed the older View, it granted no lease in it. Package heartbeat
//     describes the exception: a firewall that imitates a closed port.
//
// A timeout never ends a freeze, because a member cannot distinguish an aborted round from a lost commit. Instead,
// the principal resends the commit (resendCommit) or starts another round (hasStuckMember).
//
// # Differences from Paxos
//
//   - The quorum is all proposed members, and quorums need not intersect. Views that share no member are not ordered,
//     so both sides of a network partition can serve. Package roster adds the majority quorum that strong consistency
//     needs.
//   - A proposer never adopts an earlier value. Each ballot stands for the members that its proposer chose.
//   - Promises are not synced to disk, but a committed View is (see State). During that sync, the node sends
//     heartbeats and rejects ballots.
//   - Acceptors consult the failure detector, and reject a proposer that is not among their desired members.
//   - The wait for leases depends on the rates of the clocks. Linearizable reads do not rely on it (package barrier).
//
// Start reading at Core, Effects and advance. Then follow a round from propose (proposer.go) and onPrepare
// (acceptor.go). desire.go decides when to propose, and which members.
package membership

import (
	"math/rand/v2"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/planted"
	"headroom/node/wire"
)

// Timing. A round takes two round trips, about 1 ms in a data centre.
const (
	// startupListenPeriod is how long a node that has just started listens for peers before it may form
	// a View: two and a half heartbeat intervals. The period ends early if the node is connected
	// to an existing cluster (see reachesWholeCluster).
	startupListenPeriod = 250 * time.Millisecond
	// formerMembersWait is how long a restarted node waits for the other members of its last View
	// before it founds a cluster without them (see AwaitedNodes). It allows some seconds for machines
	// and networks to boot, and for DNS names to follow a node that has moved.
	formerMembersWait = 10 * time.Second
	// A proposal waits until the desired members have been stable for proposalDelayAfterLeave, or for
	// proposalDelayAfterJoin if a node is joining, but no longer than maxProposalDelay. A rack that fails over some
	// tens of milliseconds thus causes one View change, and a single crash is hardly delayed.
	proposalDelayAfterLeave = 30 * time.Millisecond
	proposalDelayAfterJoin  = 50 * time.Millisecond
	maxProposalDelay        = 200 * time.Millisecond
	// A node that returns from an outage hears its peers one by one, within a heartbeat interval. Until then, the last of
	// its links seems broken, and the proposal might drop the healthy end.
	proposalDelayAfterLinkFailure = 150 * time.Millisecond
	// roundTimeout limits each of the two phases of a round. It doubles with each consecutive
	// timeout, at most maxTimeoutDoublings times. Overloaded machines need more than 100 ms, and
	// rounds that always time out would exclude every node in turn. A reply that arrives after its
	// round shows that a node is slow rather than hung, and raises the limit to maxDoublingsAfterLateReply.
	roundTimeout               = 100 * time.Millisecond
	maxTimeoutDoublings        = 3
	maxDoublingsAfterLateReply = 5
	// A proposer that blames no member has no other way to end a freeze, so it waits longer than the longest lease. Its
	// timeout doubles twice after a late reply.
	maxDoublingsOfSlowProposer = 7
	// After a failed round, the proposer waits for a random time between backoffMin and
	// backoffMax, so that two proposers do not preempt each other forever.
	backoffMin = 10 * time.Millisecond
	backoffMax = 60 * time.Millisecond
	// notMemberNackBackoff is the additional wait after an acceptor has rejected the proposer as outside
	// its desired members. Only a change in connectivity ends such rejections, so the wait doubles with
	// each rejection, at most maxNackBackoffDoublings times. This limits the rate of rounds while a link
	// works in one direction only. A new View or a change of the desired members resets the wait.
	notMemberNackBackoff    = 200 * time.Millisecond
	maxNackBackoffDoublings = 3
	// A node that sends heartbeats but misses maxMissedRounds consecutive rounds is excluded for
	// exclusionPeriod, and until a round in progress has ended: its process hangs, or its control connection is stuck.
	// With the doubling of roundTimeout, those rounds take 2.3 s. If it sends no Promise, no node freezes.
	// A node that gets Host.ExtraWait is excluded after one round; see countMissedRound.
	maxMissedRounds = 5
	exclusionPeriod = time.Second
	// The principal resends the commit after resendInterval to a member that reports an older
	// View. After staleMemberTimeout, it starts a new round. That leaves time for three resends. If the
	// member catches up within maxMissedRounds, the round ends before any node freezes (abortIfUnneeded).
	resendInterval     = 50 * time.Millisecond
	staleMemberTimeout = 400 * time.Millisecond
	// leaseExpiryMargin covers clock granularity and rate differences between
	// nodes: 1 % of a lease of 400 ms.
	leaseExpiryMargin = 4 * time.Millisecond
	// HistoryLen is the maximum number of committed View keys that a node remembers.
	HistoryLen = 32
)

// Host is the part of the node that the Core calls while it handles a message. Its methods run on
// the goroutine that owns the Core, and may use only state that this goroutine owns.
type Host interface {
	// Freeze stops writes and migrations, because this node accepts a ballot that proposes members.
	// It returns the report of the node's replicas, and does not retain the slice. It must call
	// heartbeat's Freeze before it returns, so that no later heartbeat grants a lease. It is called
	// again for each higher ballot.
	Freeze(ballot cluster.ViewKey, members []cluster.Member) []byte
	// GrantedLeaseExpiry returns the latest time at which a lease that this node granted to n can end.
	GrantedLeaseExpiry(n cluster.NodeID, inc cluster.Incarnation) cluster.Instant
	// IsPortClosed reports whether the failure detector has found the port of n's last address closed.
	IsPortClosed(n cluster.NodeID) bool
	// IsStoring reports whether the node is still writing the last View, or other state that its next report would
	// describe. The node then takes part in no round. The caller must call Deadline again when that ends.
	IsStoring() bool
	// MayBeSlow reports whether this node's own links or CPU could be the reason for a missing reply.
	MayBeSlow() bool
	// ExtraWait returns how much longer than a phase's timeout the reply of n may take, because n or this node is slow
	// but cannot be excluded.
	ExtraWait(n cluster.NodeID) time.Duration
}

// State holds the ballots and Views that a node persists, and passes to New after a restart.
//
// Only a committed View must be synced before it is published (Effects.MustSync). Record versions
// contain its counter as their regime, so the counter must never be reused.
//
// Promised and Accepted constrain only the current incarnation. A ballot names its members by
// incarnation, so a restarted node is not a member of any earlier ballot. The two fields are
// stored so that the first ballot after a restart is already high enough.
type State struct {
	Promised cluster.ViewKey   // the highest ballot promised; lower ballots are rejected
	Accepted cluster.ViewKey   // the highest ballot accepted
	View     cluster.View      // the last committed View; its key is zero if there is none
	History  []cluster.ViewKey // committed keys, oldest first, at most HistoryLen
}

// Config holds the parameters of New.
type Config struct {
	Self  cluster.Member
	State State      // the state persisted before a restart; zero for a new node
	Host  Host       // required
	Rand  *rand.Rand // required; randomizes the retries of competing proposers
	// AdmitView reports whether this node may adopt a View, given its members' reports. If not,
	// the node stays frozen, as if the commit had been lost. Nil admits every View.
	AdmitView func(c *wire.Commit) bool
}

// Peer is a reachable node, with the state that its heartbeats report. It has the same fields as
// heartbeat.Peer, so that the two types are convertible.
type Peer struct {
	Member           cluster.Member
	View             cluster.ViewKey
	Frozen           bool
	HeardListPartial bool             // HeardNodes may be incomplete
	KnowsDuplicate   bool             // the peer hears another process with this node's ID
	HeardNodes       []cluster.NodeID // the nodes whose heartbeats the peer receives, sorted
}

// Core is the membership state machine of one node. One goroutine owns it.
type Core struct {
	self      cluster.Member
	host      Host
	rand      *rand.Rand
	admitView func(c *wire.Commit) bool

	startedAt            cluster.Instant
	promisedBallot       cluster.ViewKey // the highest ballot promised
	acceptedBallot       cluster.ViewKey // the highest ballot accepted
	frozenAt             cluster.Instant // when the highest accepted ballot was accepted
	view                 *cluster.View   // the last View committed since this node started, or nil
	history              []cluster.ViewKey
	membersBeforeRestart []cluster.NodeID   // the other members of the last View before the restart; nil after a commit
	highestCounter       uint64             // the highest counter seen in any ballot or View
	commitFrames         []wire.ViewMessage // the frames that committed the current View, kept for resending
	incomingCommit       partialCommit
	// lastReply is the last Promise or Accepted, for a proposer that repeats its request. Its fences have become longer than
	// necessary, which is safe.
	lastReply wire.ViewMessage

	peers              []Peer           // the nodes whose heartbeats arrive, ascending by ID
	desiredMembers     []cluster.Member // the members that this node would propose; see computeDesiredMembers
	change             pendingChange
	round              *round          // the proposal in flight, or nil
	retryAt            cluster.Instant // the earliest time for the next proposal
	timeoutDoublings   int             // how often roundTimeout has doubled in this View change
	sawLateReply       bool            // a reply to an aborted round has arrived since the last timeout or commit
	notMemberNacks     int             // consecutive rejections as an undesired member, at most maxNackBackoffDoublings
	staleMembers       []staleMember
	missedRoundsByNode map[cluster.NodeID]missedRounds

	// newViewWanted is set if a new View is needed although the members are unchanged; see WantView.
	newViewWanted bool
	// nextViewRequestAt is when this node next asks the principal for the View that WantView has requested.
	nextViewRequestAt cluster.Instant
	// withdrawn means that this node is out of service, so it neither proposes nor promises.
	withdrawn bool

	effects        Effects
	roundsProposed uint64
}

// Effects lists the work that the caller must do, in this order: store Persist, pass the View and
// Frozen to the heartbeat core, publish Commit, and send the messages. It may call the Core meanwhile, as long as
// Host.IsStoring is true.
type Effects struct {
	Persist *State // nil if the state is unchanged
	// MustSync means that Persist must be synced before the other steps. Otherwise the caller may
	// store it later, or not at all.
	MustSync bool
	Commit   *wire.Commit
	Send     []Envelope
}

// Envelope is a message to be sent to a node over the authenticated control connection.
type Envelope struct {
	To  cluster.NodeID
	Msg wire.ViewMessage
}

// New returns a Core that has no View yet. The View in cfg.State belongs to an
// earlier incarnation of this node.
func New(now cluster.Instant, cfg Config) *Core {
	st := cfg.State
	c := &Core{
		self:               cfg.Self,
		host:               cfg.Host,
		rand:               cfg.Rand,
		admitView:          cfg.AdmitView,
		startedAt:          now,
		promisedBallot:     st.Promised,
		acceptedBallot:     st.Accepted,
		history:            append([]cluster.ViewKey(nil), st.History...),
		missedRoundsByNode: map[cluster.NodeID]missedRounds{},
	}
	for _, m := range st.View.Members {
		if m.Node != c.self.Node {
			c.membersBeforeRestart = append(c.membersBeforeRestart, m.Node)
		}
	}

	c.highestCounter = max(st.Promised.Counter, st.Accepted.Counter, st.View.Key.Counter)
	if planted.Is(planted.PromiseNotPersisted) {
		c.highestCounter = 0
		c.promisedBallot = cluster.ViewKey{}
		c.acceptedBallot = cluster.ViewKey{}
	}

	c.updateDesiredMembers(now)
	return c
}

// View returns the last View committed since this node started, or nil. The node may serve in
// that View only while it is not Frozen and holds a lease.
func (c *Core) View() *cluster.View { return c.view }

// Frozen reports whether a ballot newer than the View has been accepted.
func (c *Core) Frozen() bool {
	return c.view != nil && c.view.Key.Less(c.acceptedBallot) && !planted.Is(planted.ServesWhileFrozen)
}

// History returns the keys of the last committed Views, oldest first. The caller must not modify
// the slice.
func (c *Core) History() []cluster.ViewKey { return c.history }

// RoundsProposed returns the number of rounds that this node has proposed since New.
func (c *Core) RoundsProposed() uint64 { return c.roundsProposed }

// TakeEffects returns and clears the effects accumulated since the last TakeEffects.
func (c *Core) TakeEffects() Effects {
	e := c.effects
	c.effects = Effects{}
	return e
}

// SetSelf updates this node's description (rack, quiesced, address). It ignores the node ID and
// incarnation of m.
func (c *Core) SetSelf(now cluster.Instant, m cluster.Member) {
	m.Node, m.Inc = c.self.Node, c.self.Inc
	if m != c.self {
		c.self = m
		c.updateDesiredMembers(now)
		c.advance(now)
	}
}

// SetWithdrawn sets whether this node stays out of all new Views.
func (c *Core) SetWithdrawn(now cluster.Instant, withdrawn bool) {
	if c.withdrawn && !withdrawn {
		c.retryAt = max(c.retryAt, now.Add(startupListenPeriod)) // the peers must first learn that this node is back
	}
	c.withdrawn = withdrawn
}

// Recluster makes the principal propose a new View with the same members, so that changes in
// their reports take effect. On any other node, it does nothing and returns false.
func (c *Core) Recluster(now cluster.Instant) bool {
	if c.view == nil || !c.isPrincipal() {
		return false
	}
	c.WantView(now)
	return true
}

// viewRequestInterval is how often a node repeats its request for a new View.
const viewRequestInterval = 200 * time.Millisecond

// WantView is like Recluster, but works on any node. The node repeats its request to the principal
// until a new View is committed.
//
// The round itself is left to Tick, so WantView never calls Host.Freeze. The caller may therefore use it while it
// installs a View.
func (c *Core) WantView(now cluster.Instant) {
	if c.view == nil {
		return // the first View will carry this node's report
	}
	c.newViewWanted = true
	c.nextViewRequestAt = now
	c.updatePendingChange(now)
	c.requestView(now)
}

// requestView asks the principal for a new View, if one is wanted and a request is due.
func (c *Core) requestView(now cluster.Instant) {
	if c.newViewWanted && !c.isPrincipal() && now >= c.nextViewRequestAt {
		c.nextViewRequestAt = now.Add(viewRequestInterval)
		c.send(c.desiredMembers[0].Node, &wire.ViewRequest{View: c.view.Key})
	}
}

// SetPeers supplies the failure detector's current peers. The Core retains the slice.
func (c *Core) SetPeers(now cluster.Instant, peers []Peer) {
	for i := range peers {
		c.raiseBallotCounter(peers[i].View)
	}
	same := sameConnectivity(c.peers, peers)
	c.peers = peers
	if same {
		c.updatePendingChange(now) // the links are unchanged, so the desired members are too
	} else {
		c.updateDesiredMembers(now)
	}
	c.advance(now)
}

// Tick does the work that is due. Calling it before Deadline is harmless.
func (c *Core) Tick(now cluster.Instant) {
	if now >= c.exclusionDeadline() {
		c.updateDesiredMembers(now) // an exclusion has expired
	} else {
		c.updatePendingChange(now)
	}
	c.advance(now)
}

// Deadline returns the time at which Tick must next be called.
func (c *Core) Deadline() cluster.Instant {
	d := cluster.Never
	if c.round != nil {
		d = c.round.deadline
		if c.round.allAccepted() {
			d = min(d, c.round.commitAt)
		}
		if c.round.allPromised() && !c.round.acceptSent && !c.host.IsStoring() {
			d = min(d, c.round.acceptAt)
		}
	}
	if c.newViewWanted && !c.isPrincipal() {
		d = min(d, c.nextViewRequestAt)
	}
	return min(d, c.nextProposalAt(), c.staleMemberDeadline(), c.exclusionDeadline())
}

// Receive handles a message. The caller must have authenticated the sender.
func (c *Core) Receive(now cluster.Instant, from cluster.NodeID, m wire.ViewMessage) {
	c.expireRound(now) // a reply after the deadline is late, even if Tick has not run yet

	switch m := m.(type) {
	case *wire.Prepare:
		c.onPrepare(now, from, m)
	case *wire.Promise:
		c.onPromise(now, from, m)
	case *wire.Nack:
		c.onNack(now, from, m)
	case *wire.Accept:
		c.onAccept(now, from, m)
	case *wire.Accepted:
		c.onAccepted(now, from, m)
	case *wire.Commit:
		c.onCommit(now, m)
	case *wire.CommitPart:
		c.onCommitPart(now, m)
	case *wire.ViewRequest:
		if c.view != nil && m.View == c.view.Key { // otherwise a newer View exists or is being committed
			c.Recluster(now)
		}
	}
	c.advance(now)
}

// advance starts, continues or aborts a round, and sends the commits and requests that are due.
func (c *Core) advance(now cluster.Instant) {
	// Abort first, so that no member freezes for a proposal that is already outdated.
	c.expireRound(now)
	c.abortOnChange(now)
	c.abortIfUnneeded(now)

	// These two steps wait for leases to expire, so they can become due without a message.
	c.sendAccepts(now)
	c.commitRound(now)

	c.resendCommit(now)
	c.requestView(now)
	if now >= c.nextProposalAt() {
		c.propose(now)
	}
}

// nextProposalAt returns when this node will propose the desired members, if nothing changes until then.
func (c *Core) nextProposalAt() cluster.Instant {
	if c.round != nil || !c.change.active || !c.isPrincipal() || c.hasDuplicateProcess() || c.withdrawn {
		return cluster.Never
	}
	if c.isInstalling() || c.wouldSplitOffInError() {
		return cluster.Never
	}
	at := max(c.change.proposalDueAt(), c.retryAt)

	// A node that has just started hears no peers yet, and so is its own principal. Without these waits it
	// would form a cluster of one, and serve outdated records beside the existing cluster.
	if !c.reachesWholeCluster() {
		at = max(at, c.startedAt.Add(startupListenPeriod))
	}

	// Passing startedAt asks whether any node is missing, whether or not formerMembersWait has passed.
	if len(c.AwaitedNodes(c.startedAt)) > 0 {
		at = max(at, c.startedAt.Add(formerMembersWait))
	}
	return at
}

// wouldSplitOffInError reports whether the desired members are a minority of the nodes that this node hears, possibly because
// it has not caught up with their heartbeats. Its View would serve outdated records, and the others would need it for a merge.
func (c *Core) wouldSplitOffInError() bool {
	return 2*len(c.desiredMembers) < 1+len(c.peers) && c.host.MayBeSlow() && !planted.Is(planted.NoOneWayLinkGrace)
}

// isInstalling reports whether the caller has yet to install the current View. The node must not freeze until then:
// it would report the replicas of the previous View, and the installation would end the freeze.
func (c *Core) isInstalling() bool { return c.effects.Commit != nil || c.host.IsStoring() }

// isPrincipal reports whether this node has the highest ID among its desired members, which are sorted by descending ID.
func (c *Core) isPrincipal() bool { return c.desiredMembers[0].Node == c.self.Node }

func (c *Core) send(to cluster.NodeID, m wire.ViewMessage) {
	c.effects.Send = append(c.effects.Send, Envelope{To: to, Msg: m})
}

func (c *Core) sendAll(to cluster.NodeID, ms []wire.ViewMessage) {
	for _, m := range ms {
		c.send(to, m)
	}
}

func (c *Core) requestPersist() {
	st := &State{Promised: c.promisedBallot, Accepted: c.acceptedBallot, History: c.history}
	if c.view != nil {
		st.View = *c.view
	}
	c.effects.Persist = st
}

// raiseBallotCounter ensures that this node's next ballot is higher than k.
func (c *Core) raiseBallotCounter(k cluster.ViewKey) {
	if k.Counter < maxBallotCounter {
		c.highestCounter = max(c.highestCounter, k.Counter)
	}
}
