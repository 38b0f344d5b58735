// Package heartbeat is the failure detector. It sends heartbeats (wire.Heartbeat), detects silent nodes
// and closed ports, and grants and holds read leases. Package membership uses Peers to choose the
// members, and package liveness uses EachLink to find the slow ones. This package opens no socket.
//
// # Detecting failures
//
// Each node sends a heartbeat to every other node every 100 ms. That is the default interval, which all durations
// below assume. A peer is "heard" from its first heartbeat until it is declared lost. It is "suspected" once it has
// been silent for a timeout or its port refuses a packet. One node alone cannot tell a dead peer from a broken link,
// so it needs a second opinion if another peer can be consulted.
//
//   - A killed process has a closed port. It is lost after three refused packets, if a second node agrees.
//   - A silent peer is lost after 600 ms, if a second node agrees. The timeout grows up to threefold on a lossy
//     network, and can double again if this node is short of CPU time. Package liveness adds to it for a slow node that
//     the cluster needs.
//   - If the others still hear a silent peer, the link is broken. This node declares the peer lost after 1.5
//     timeouts, and the largest fully connected set of nodes continues as the cluster. An excluded node that can
//     still reach some members neither serves nor forms its own cluster.
//   - Heartbeats may pass while connections fail, as when a firewall drops large datagrams. The caller cuts such a
//     link after 4 s without a handshake (SetLinkCut). That time grows to at most 32 s if the link fails again or the
//     node is short of CPU time.
//   - A peer that restarts before it is lost has a new incarnation, which causes a View change at once.
//   - A pause of this node does not count as silence of its peers (checkPause).
//
// # Leases
//
// A master serves reads from its own replica, without contacting another node. But a timeout can be wrong: a master
// that was paused or cut off does not know that the others have replaced it, and would return stale records. A node
// therefore serves only while it holds a lease, which lasts 400 ms.
//
// Invariant: a node's lease in a View expires before the other members can commit a View without that node.
//
//  1. A member grants a lease by echoing a node's heartbeat, in the same View and without being frozen. The node
//     needs a grant from every other member (LeaseExpiry), so any one member can end the lease.
//  2. The node counts the lease from when it sent the heartbeat (renewLease). The member counts from when the
//     heartbeat arrived (GrantedLeaseExpiry), which is later. Each uses its own monotonic clock, so only the rates of
//     the clocks must agree, within 1 %. Both add the extra time that the echo grants on a slow link.
//  3. A member freezes when it accepts a new View. It then grants nothing more, and reports when its grants expire.
//     The proposer waits for the lease to end before it commits.
//
// For example, A and B are the members of a View, and A is paused in the middle of a read:
//
//	 ms   A                                      B
//	  0   sends a heartbeat
//	  5                                          receives it
//	 60                                          echoes it: the grant lasts until 405
//	 65   receives the echo: lease until 400
//	 70   fetches a record, and is paused
//	605                                          declares A lost
//	635                                          the grant has expired: commits a View without A
//	700                                          overwrites the record
//	900   resumes, finds the lease expired,
//	      and does not return the old record
//
// A read must thus check the lease after it has fetched the record. If the echo had arrived only at 900, it would
// still have granted a lease until 400. The lease is shorter than the timeout, so it does not delay this failover.
//
// The monotonic clock stops while a machine is suspended, which would prolong a lease. Package member detects that
// from the other clocks, and HandleResume discards the lease.
//
// The proposer does not wait for a process that has exited. A closed port counts as proof of that, although a
// firewall can imitate one; detectFirewall describes the defense and the gaps that remain. A restarted process has
// forgotten its grants, so it does not count as one of the other members. Extra time can outlast a restart, so strong
// consistency never relies on it (LeaseExpiries).
//
// Start reading at Core, then Receive (receive.go), Tick and detectFailures (detect.go), and
// buildHeartbeatFor (send.go).
package heartbeat

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/protocol/wallclock"
	"headroom/node/wire"
)

// Defaults and limits. Durations derive from the interval, so that a test or
// a wide-area cluster scales all of them with one number.
const (
	DefaultInterval = 100 * time.Millisecond
	// timeoutIntervals is the default timeout. At the default interval it is 600 ms, which
	// tolerates a pause of 300 ms with a lost heartbeat before and after it.
	timeoutIntervals = 6
	// leaseIntervals is the default lease. It must be below timeoutIntervals, so that a silent
	// node's lease expires before any peer declares it lost.
	leaseIntervals = 4
	// maxTimeoutFactor bounds the adaptive timeout to this multiple of Config.Timeout.
	maxTimeoutFactor = 3
	// The health score measures this node's own health, like Lifeguard's local health multiplier. Each time
	// the node runs late, its timeouts grow by a quarter. At maxHealthScore they have doubled. They shrink
	// by a quarter after every healthDecayRounds punctual rounds of heartbeats. A node that is starved of CPU is
	// therefore the last to suspect others.
	maxHealthScore    = 4
	healthDecayRounds = 20
	// minSendInterval is the minimum time between two heartbeats to one peer. It limits the burst when many
	// nodes arrive at once.
	minSendInterval = 5 * time.Millisecond
	// A port that refuses a packet is probed every probeInterval, and counts as closed after refusalsUntilClosed
	// refusals. Reloading a firewall's rules or reopening a socket takes less time than these probes, and so does not
	// look like a closed port.
	probeInterval       = 10 * time.Millisecond
	refusalsUntilClosed = 3
	// maxPeers limits the number of nodes that are tracked, including non-members.
	maxPeers = 2 * cluster.MaxMembers
	// Unresponsive nodes and seeds are contacted in each of the first backoffAfterRounds intervals, and
	// then every backoffIntervals.
	backoffIntervals   = 5
	backoffAfterRounds = 30
	// probeAfterHalfIntervals is the silence, in half intervals, after which a peer is asked for an immediate response.
	// A single lost heartbeat causes a shorter silence.
	probeAfterHalfIntervals = 5
	// The operator is warned of a peer that has sent heartbeats for unansweredWarnDelay without
	// receiving any response. The warning is repeated every unansweredWarnInterval.
	unansweredWarnDelay    = 5 * time.Second
	unansweredWarnInterval = 10 * time.Minute
	// A node that was silent for silentPeerRetention and is no member of the View is
	// forgotten.
	silentPeerRetention = time.Hour
	// maxPacketDelay is how long a node must be silent before a heartbeat with a smaller incarnation
	// counts as a new process and not as a late packet. A node without a data directory derives its
	// incarnation from its clock, which may have been set back.
	maxPacketDelay = 5 * time.Second
)

// Config configures a Core. A zero duration selects the default.
type Config struct {
	Self        cluster.Member
	ClusterHash uint64 // hash of the cluster's name
	// Interval is the time between heartbeats. The default is DefaultInterval.
	Interval time.Duration
	// Timeout is the silence after which a peer is suspected. The default is 6 intervals. Observed
	// jitter and packet loss stretch it by a factor of up to 3.
	Timeout time.Duration
	// Lease is the duration of a lease. It must be below Timeout. The default is 4 intervals.
	Lease time.Duration
	// Seeds are the addresses to contact until their nodes are known.
	Seeds []string
	// FormerMembers are the members of the last View before this node restarted. They are contacted like
	// seeds, and IsPortClosed reports which of them have exited.
	FormerMembers []cluster.Member
	// Multicast adds an announcement for a multicast group to each round of heartbeats.
	Multicast bool
	// Rand is required. It staggers the heartbeats of nodes that started together.
	Rand *rand.Rand
	// ClockTolerance is the largest offset at which two clocks count as agreeing; zero means
	// wallclock.DefaultTolerance.
	ClockTolerance time.Duration
}

func (c Config) withDefaults() Config {
	c.Interval = cmp.Or(c.Interval, DefaultInterval)
	c.Timeout = cmp.Or(c.Timeout, timeoutIntervals*c.Interval)
	c.Lease = cmp.Or(c.Lease, c.Timeout*leaseIntervals/timeoutIntervals)
	c.ClockTolerance = cmp.Or(c.ClockTolerance, wallclock.DefaultTolerance)
	return c
}

// Core is the heartbeat state machine of one node. One goroutine owns it.
// Call Receive, PortRefused and the setters as things happen, Tick when Deadline
// is due, and TakeEffects after each.
type Core struct {
	cfg     Config
	self    cluster.Member
	leaving bool

	view   *cluster.View // the last committed View; nil before the first commit
	frozen bool

	peers              []*peer // sorted by node ID
	seeds              []*seed
	searching          bool            // see SetSearching
	nextRoundAt        cluster.Instant // when the next round of regular heartbeats is due
	roundCount         uint64          // the number of rounds so far
	lastSentStamp      cluster.Instant // the SentAt field of the newest heartbeat; strictly increasing
	lastPauseCheck     cluster.Instant // when checkPause last ran
	healthScore        int             // how often this node ran late recently, at most maxHealthScore
	healthDecayRound   uint64          // the value of roundCount at which healthScore decreases by one
	ignoreEchoesBefore cluster.Instant // echoes of heartbeats sent before this time grant no lease
	resumedAt          cluster.Instant // when the machine last resumed from a suspension
	duplicateOfSelf    duplicateProcess
	clock              wire.Clock // this node's time at the monotonic clock's zero; see SetClock
	encodedOrigin      string     // this node's encoded cluster identity, sent as wire.Heartbeat.Origin

	effects Effects
}

// peer is this node's state for one other node.
type peer struct {
	// member is the newest incarnation that was heard, and the address to which heartbeats are sent.
	// Inc is zero if the peer was never heard.
	member         cluster.Member
	advertisedAddr string // the address that this incarnation of the peer advertises in its own heartbeats

	liveness
	peerReport
	outboundState
	linkState

	receivedSeq         uint64          // the highest sequence number received, for counting losses
	lastHeartbeatSentAt cluster.Instant // the SentAt field of the peer's newest heartbeat, which this node echoes
	lastHeardAt         cluster.Instant // when the peer's newest heartbeat arrived
	arrivals            arrivalStats

	// grantedLeaseStart is the start of the last lease that this node may have granted to the peer: the value
	// of lastHeardAt when this node last sent an echo, plus any wire.Liveness.ExtraLease.
	grantedLeaseStart cluster.Instant
	// The peer has granted this node a lease in the View leaseView. It starts at leaseStart, the send
	// time of the newest heartbeat that the peer echoed in that View, plus any wire.Liveness.ExtraLease.
	leaseView          cluster.ViewKey
	leaseStart         cluster.Instant
	ordinaryLeaseStart cluster.Instant // leaseStart without the extra time

	// clock is the peer's clock reading at the zero of this node's monotonic clock. Its Status comes
	// from the newest heartbeat. Its times are valid only if hasClockReading is set.
	clock           wire.Clock
	hasClockReading bool

	announcementSentAt  cluster.Instant // the SentAt field of the peer's newest announcement
	announcementHeardAt cluster.Instant // when the peer's newest announcement arrived, or zero

	// These fields detect a peer that never receives this node's responses; see warnUnanswered.
	hasEchoedHeartbeat bool            // the peer has echoed a heartbeat of this process
	firstHeardAt       cluster.Instant // when the peer was first heard, or zero
	wasLost            bool            // the peer has been declared lost at least once
	warnedAt           cluster.Instant // when the operator was last warned

	// These fields handle duplicate node IDs.
	duplicateNotifiedAt cluster.Instant // when a second process with the peer's ID was last sent the peer's address
	duplicateAddr       string          // the address of that second process, to be sent to the peer in the next heartbeat
	knowsOurDuplicate   bool            // the peer knows another process under this node's ID; see isDuplicate
}

// liveness is the failure detector's opinion of a peer, and the evidence for it.
type liveness struct {
	heard       bool // a heartbeat has arrived, and the peer has not been declared lost since
	timedOut    bool // the peer has been silent for longer than its timeout
	saidGoodbye bool // this incarnation announced its exit, so its later heartbeats are ignored
	portClosed  bool // the peer was declared lost because its port is closed
	// processExited means that a goodbye or a closed port shows that the process has exited. No lease that this
	// node granted to it can be in use.
	processExited bool

	// silentSince is the start of the peer's silence: lastHeardAt, or the end of a later pause of this node.
	silentSince cluster.Instant
	// linkCutAt is nonzero while the peer's heartbeats are ignored (see SetLinkCut). It is the time of the cut,
	// or of the last ignored heartbeat.
	linkCutAt cluster.Instant

	portRefusals        int             // the packets that the peer's port has refused since its last heartbeat
	refusalsBeforeHeard int             // the packets refused before the peer was ever heard, at most refusalsUntilClosed
	lastRefusalAt       cluster.Instant // when the last refusal was counted
	missedRounds        int             // the rounds of heartbeats without a response while the peer is not heard
}

// peerReport is the state that a peer has reported in its heartbeats.
type peerReport struct {
	view               cluster.ViewKey
	frozen             bool
	heardNodes         []cluster.NodeID // the nodes that the peer hears, sorted
	heardListIsPartial bool             // heardNodes may be incomplete
	suspectedNodes     []cluster.NodeID // the nodes that the peer suspects, sorted
	// fullyConnectedView is nonzero if the peer's last report said that it hears exactly the members of that View
	// and suspects none. An identical report then need not be decoded again.
	fullyConnectedView cluster.ViewKey
	// oneWayLinkSince is when the peer began to report that it does not hear this node, or the end of a later
	// pause of this node. It is zero while the peer hears this node.
	oneWayLinkSince     cluster.Instant
	oneWayLinkConfirmed bool // the peer has not heard this node for a whole timeout
}

// outboundState is the state of the heartbeats that this node sends to a peer.
type outboundState struct {
	sendSeq      uint64          // the sequence number of the last heartbeat
	lastSentAt   cluster.Instant // when the last heartbeat was sent
	nextSendAt   cluster.Instant // when the next heartbeat is due, or Never
	wantResponse bool            // the next heartbeat requests an immediate response
	seedAddr     string          // the seed address that the peer used to contact this node; the next heartbeat echoes it
}

// seed is a configured address, which is contacted until its node is heard.
type seed struct {
	addr         string         // one node's address, or a name for several nodes, possibly including this one
	node         cluster.NodeID // the node that responded last, or zero
	missedRounds int            // rounds of heartbeats without a response
	targets      seedTargets
}

// duplicateProcess tracks another process that uses this node's ID.
type duplicateProcess struct {
	lastHeartbeatSentAt cluster.Instant // the SentAt field of the duplicate's newest heartbeat, on the duplicate's clock
	heartbeatCount      int             // the number of the duplicate's heartbeats in which SentAt increased
	contactedAt         cluster.Instant // when this process last contacted the duplicate
	noLeaseUntil        cluster.Instant // if nonzero, the duplicate is older, and this process holds no lease until then
}

// New returns a Core that contacts its seeds at the first Tick.
func New(now cluster.Instant, cfg Config) *Core {
	cfg = cfg.withDefaults()
	c := &Core{cfg: cfg, self: cfg.Self, nextRoundAt: now, lastPauseCheck: now}
	for _, a := range cfg.Seeds {
		if a != "" && a != cfg.Self.Addr && len(a) <= wire.MaxAddr {
			c.seeds = append(c.seeds, &seed{addr: a})
		}
	}
	for _, m := range cfg.FormerMembers {
		if m.Node != cfg.Self.Node && m.Addr != "" {
			c.addPeer(now, m.Node, m.Addr)
		}
	}
	return c
}

// IsPortClosed reports whether node n is known not to run at its last known address, because the port
// refuses packets or the node announced its exit.
func (c *Core) IsPortClosed(n cluster.NodeID) bool {
	p := c.findPeer(n)
	return p != nil && !p.heard && (p.processExited || p.refusalsBeforeHeard >= refusalsUntilClosed)
}

// SetView sets the last committed View (nil if there is none), and whether the node is frozen
// between an acceptance and its commit. Call it after each call to package membership, before
// sending that call's messages. A new View is reported to the peers immediately.
func (c *Core) SetView(now cluster.Instant, v *cluster.View, frozen bool) {
	changed := viewKeyOf(v) != viewKeyOf(c.view)
	if changed {
		for _, p := range c.peers {
			c.effects.PeersChanged = c.effects.PeersChanged || c.inGracePeriod(p) // the peer's entry in Peers depends on the View
		}
	}

	c.view = v
	c.frozen = frozen
	if !changed {
		return
	}

	for _, p := range c.peers {
		if p.heard {
			p.probe(now) // the echo under the new View renews the lease
		}
	}
	c.queueDueHeartbeats(now)
}

// Freeze ends the granting of leases, because the node is about to accept a
// ballot. Call it from membership's Host.Freeze: GrantedLeaseExpiry is read right
// after. SetView ends the freeze.
func (c *Core) Freeze() { c.frozen = true }

// SetLinkCut marks the link to node n as cut, or clears that mark. The caller cuts a link whose connections fail although
// heartbeats still arrive. While n is cut, its heartbeats are ignored, so the link counts as broken. The cut does not
// apply to a new incarnation of n.
func (c *Core) SetLinkCut(now cluster.Instant, n cluster.NodeID, cut bool) {
	if p := c.findPeer(n); p != nil {
		p.linkCutAt = 0
		if cut {
			p.linkCutAt = now
		}
	}
}

// Exclude is like SetLinkCut, for a process that must not share a View with this node. The process is declared
// lost immediately.
func (c *Core) Exclude(now cluster.Instant, n cluster.NodeID, inc cluster.Incarnation) {
	p := c.findPeer(n)
	if p == nil || p.member.Inc != inc {
		return
	}
	p.linkCutAt = now
	if p.heard {
		c.declareLost(now, p, LinkBroken)
	}
}

// LeaseDuration returns the duration of a lease.
func (c *Core) LeaseDuration() time.Duration { return c.cfg.Lease }

// HealthScore returns a number from 0 to 4 that rises while this node runs late, for example because it lacks CPU time.
func (c *Core) HealthScore() int { return c.healthScore }

// CutPeers returns the nodes whose heartbeats are ignored (see SetLinkCut), with their last known addresses.
func (c *Core) CutPeers() (list []cluster.Member) {
	for _, p := range c.peers {
		if p.linkCutAt != 0 {
			list = append(list, p.member)
		}
	}
	return list
}

// SetQuiesced sets whether the node asks the other members to take over as the masters of its partitions.
func (c *Core) SetQuiesced(now cluster.Instant, quiesced bool) {
	if c.self.Quiesced != quiesced {
		c.self.Quiesced = quiesced
		c.notifyPeers(now)
		c.queueDueHeartbeats(now)
	}
}

// SetLeaving notifies the peers that this node is shutting down.
func (c *Core) SetLeaving(now cluster.Instant) {
	if !c.leaving {
		c.leaving = true
		c.notifyPeers(now)
		c.queueDueHeartbeats(now)
	}
}

// SendGoodbye queues the final heartbeats, which make the peers drop this node immediately. The node
// must already have stopped serving.
func (c *Core) SendGoodbye(now cluster.Instant) {
	for _, p := range c.peers {
		if p.heard {
			m := c.buildHeartbeatFor(now, p)
			m.Goodbye, m.Leaving = true, true
			c.effects.Heartbeats = append(c.effects.Heartbeats, Outgoing{Node: p.member.Node, Addr: p.member.Addr, Heartbeat: m})
		}
	}
}

// Peer is a node that is heard, with the state that it reports.
type Peer struct {
	Member           cluster.Member // as the peer describes itself; Quiesced is also set if the peer is leaving
	View             cluster.ViewKey
	Frozen           bool
	HeardListPartial bool             // HeardNodes may be incomplete
	KnowsDuplicate   bool             // the peer hears another process with this node's ID instead of this process
	HeardNodes       []cluster.NodeID // the nodes that the peer hears, sorted; read-only
}

// Peers returns every node that this node hears, in ascending order of ID. The HeardNodes lists show
// whether they hear this node and each other. A member of the View that has only just stopped
// hearing this node still counts as hearing it; see inGracePeriod. Nodes whose clocks keep them out
// of service are omitted.
func (c *Core) Peers() []Peer {
	ps := make([]Peer, 0, len(c.peers))
	for _, p := range c.peers {
		if !p.heard || !p.isClockEligible() {
			continue
		}
		hears := p.heardNodes
		if c.inGracePeriod(p) {
			i, _ := slices.BinarySearch(hears, c.self.Node)
			hears = slices.Insert(slices.Clone(hears), i, c.self.Node)
		}
		ps = append(ps, Peer{
			Member:           p.member,
			View:             p.view,
			Frozen:           p.frozen,
			HeardListPartial: p.heardListIsPartial,
			KnowsDuplicate:   p.knowsOurDuplicate,
			HeardNodes:       hears,
		})
	}
	return ps
}

// BrokenLink is a broken link: From does not hear To, although To is alive. The evidence is that another
// node hears To, or that To announces itself to the multicast group.
type BrokenLink struct{ From, To cluster.NodeID }

// BrokenLinks lists all broken links that this node knows of, for the operator. Both ends list a broken
// link, even if both are still members of the View.
func (c *Core) BrokenLinks(now cluster.Instant) []BrokenLink {
	var links []BrokenLink
	for _, p := range c.peers {
		if !p.heard {
			isLive := p.wasEverHeard() && (c.heardByOthers(p) || c.isAnnouncing(now, p))
			if isLive {
				links = append(links, BrokenLink{From: c.self.Node, To: p.member.Node})
			}
			continue
		}

		// Only a complete list shows which nodes p does not hear.
		if p.heardListIsPartial {
			continue
		}
		if !containsSorted(p.heardNodes, c.self.Node) {
			links = append(links, BrokenLink{From: p.member.Node, To: c.self.Node})
		}
		for _, other := range c.peers {
			shouldHear := other != p && other.wasEverHeard() && (other.heard || c.heardByOthers(other))
			if shouldHear && !containsSorted(p.heardNodes, other.member.Node) {
				links = append(links, BrokenLink{From: p.member.Node, To: other.member.Node})
			}
		}
	}
	return links
}

// heardByOthers reports whether a heard node says that it hears p.
func (c *Core) heardByOthers(p *peer) bool {
	for _, q := range c.peers {
		if q != p && q.heard && containsSorted(q.heardNodes, p.member.Node) {
			return true
		}
	}
	return false
}

// LeaseExpiry returns the time until which this node may serve reads as a member of v. It is zero if the node
// holds no lease, and Never if it is the only member. A process that knows of another process with its ID
// holds no lease, even as the only member. Compare the result with the clock after reading the record,
// because the process may be paused between an earlier check and the read.
func (c *Core) LeaseExpiry(v *cluster.View) cluster.Instant {
	until, _ := c.LeaseExpiries(v)
	return until
}

// LeaseExpiries is like LeaseExpiry, and also returns the expiry without any wire.Liveness.ExtraLease.
func (c *Core) LeaseExpiries(v *cluster.View) (until, ordinaryUntil cluster.Instant) {
	if v == nil || c.view == nil || v.Key != c.view.Key || !v.Has(c.self.Node, c.self.Inc) {
		return 0, 0
	}
	if c.frozen || c.isDuplicate() || c.clock.Withdrawn() {
		return 0, 0
	}

	// A majority of grants would not be enough: any subset of the members can form the next View, and
	// it waits only for its own grants.
	until, ordinaryUntil = cluster.Never, cluster.Never
	for i := range v.Members {
		m := &v.Members[i]
		if m.Node == c.self.Node {
			continue
		}
		p := c.findPeer(m.Node)
		if p == nil || p.member.Inc != m.Inc || p.leaseView != v.Key {
			return 0, 0
		}
		until = min(until, p.leaseStart.Add(c.cfg.Lease))
		ordinaryUntil = min(ordinaryUntil, p.ordinaryLeaseStart.Add(c.cfg.Lease))
	}
	return until, ordinaryUntil
}

// GrantedLeaseExpiry returns when the lease that this node has granted to incarnation inc of node n
// expires, or zero if there is none. The result is an upper bound, because n sent the echoed
// heartbeat before this node received it.
//
// A node that reports that it does not hear this node, or suspects it, gets no echo. Its lease has
// therefore expired by the time the link is declared broken, and the frozen members need not wait
// for it.
func (c *Core) GrantedLeaseExpiry(n cluster.NodeID, inc cluster.Incarnation) cluster.Instant {
	p := c.findPeer(n)
	if p == nil || p.member.Inc != inc || p.processExited || p.grantedLeaseStart == 0 {
		return 0
	}
	return p.grantedLeaseStart.Add(c.cfg.Lease)
}

// Effects is the work that the caller must do: send the heartbeats in any order, then pass Peers to
// membership if PeersChanged is set, then log the events.
type Effects struct {
	Heartbeats []Outgoing
	// Announcement, if not nil, goes to the multicast group.
	Announcement *wire.Heartbeat
	PeersChanged bool // the result of Peers, or a peer's votes in wire.Liveness, have changed since the last TakeEffects
	// ClocksChanged means that the result of EachPeerClock has changed since the last TakeEffects, apart from the clocks'
	// normal advance.
	ClocksChanged bool
	Events        []Event
	// DuplicateSelfAddr is the address of an older process that uses this node's ID, if there is one.
	// This process must then not serve.
	DuplicateSelfAddr string
}

// Outgoing is a heartbeat to send to Addr. Node is zero for a seed whose node is unknown. Otherwise
// the caller reports a closed port with PortRefused(now, Node).
type Outgoing struct {
	Node      cluster.NodeID
	Addr      string
	Heartbeat *wire.Heartbeat
}

// EventKind is the type of a change in a peer's state.
type EventKind uint8

// These are the values of EventKind, which are used in logs and counters.
const (
	PeerAppeared    EventKind = iota + 1 // the peer's first heartbeat, or its first since it was lost
	PeerRestarted                        // another incarnation of the peer has taken over
	PeerSilent                           // the peer is lost, and no node hears it
	LinkBroken                           // the peer is lost to this node, but other nodes hear it
	PeerPortClosed                       // the peer is lost: its port is closed, and a second member agrees
	PeerLeft                             // the peer has announced its exit
	SelfPaused                           // this node itself was paused; Node is its own ID
	DuplicateID                          // the peer reports another process with this node's ID
	PeerUnreachable                      // the peer keeps sending heartbeats, but never receives the responses sent to Addr
)

var eventNames = [...]string{
	"none", "appeared", "restarted", "silent", "link-broken", "refused", "left", "paused", "id-taken", "unanswered",
}

// String gives the word used in logs.
func (k EventKind) String() string { return eventNames[k] }

// Event is a change in the state of a peer, or a pause of this node.
type Event struct {
	Node    cluster.NodeID
	Kind    EventKind
	Silence time.Duration   // the time since the peer's last heartbeat
	Addr    string          // the address that the peer advertises
	View    cluster.ViewKey // the last View that the peer reported
	// Recurring marks a node that was lost before and has never heard this node. Such a node advertises
	// a wrong address, so it repeatedly appears, gets no response, and is lost.
	Recurring bool
}

// HasEffects reports whether TakeEffects has anything to return.
func (c *Core) HasEffects() bool {
	e := &c.effects
	return e.PeersChanged || e.ClocksChanged || len(e.Heartbeats) > 0 || len(e.Events) > 0 ||
		e.Announcement != nil || e.DuplicateSelfAddr != ""
}

// TakeEffects returns the effects since the last TakeEffects and forgets them.
func (c *Core) TakeEffects() Effects {
	e := c.effects
	c.effects = Effects{}
	return e
}

func (c *Core) addEvent(now cluster.Instant, p *peer, k EventKind) {
	c.effects.Events = append(c.effects.Events, Event{
		Node:      p.member.Node,
		Kind:      k,
		Silence:   now.Sub(p.lastHeardAt),
		Addr:      p.member.Addr,
		View:      p.view,
		Recurring: p.wasLost && !p.hasEchoedHeartbeat,
	})
}

func (c *Core) findPeer(n cluster.NodeID) *peer {
	if i, ok := c.searchPeers(n); ok {
		return c.peers[i]
	}
	return nil
}

func (c *Core) searchPeers(n cluster.NodeID) (int, bool) {
	return slices.BinarySearchFunc(c.peers, n, func(p *peer, n cluster.NodeID) int { return cmp.Compare(p.member.Node, n) })
}

// addPeer returns the peer n, creating it if necessary. It returns nil if that would exceed maxPeers.
func (c *Core) addPeer(now cluster.Instant, n cluster.NodeID, addr string) *peer {
	i, ok := c.searchPeers(n)
	if ok {
		return c.peers[i]
	}
	if len(c.peers) >= maxPeers {
		return nil
	}

	// lastSentAt lies far in the past, so that no rate limit delays the first heartbeat.
	p := &peer{
		member:        cluster.Member{Node: n, Addr: addr},
		lastHeardAt:   now,
		liveness:      liveness{silentSince: now},
		outboundState: outboundState{nextSendAt: cluster.Never, lastSentAt: now.Add(-time.Hour)},
	}
	c.peers = slices.Insert(c.peers, i, p)
	return p
}

// sendSoon schedules the next heartbeat to p as early as minSendInterval allows.
func (p *peer) sendSoon(now cluster.Instant) {
	p.nextSendAt = min(p.nextSendAt, max(now, p.lastSentAt.Add(minSendInterval)))
}

// probe is like sendSoon, but the heartbeat requests an immediate response.
func (p *peer) probe(now cluster.Instant) {
	p.wantResponse = true
	p.sendSoon(now)
}

// wasEverHeard reports whether a heartbeat of p has arrived. Otherwise only its ID and address are known.
func (p *peer) wasEverHeard() bool { return p.member.Inc != 0 }

// notifyPeers schedules a heartbeat to every heard peer, so that it learns of a change immediately.
func (c *Core) notifyPeers(now cluster.Instant) {
	for _, p := range c.peers {
		if p.heard {
			p.sendSoon(now)
		}
	}
}

func viewKeyOf(v *cluster.View) cluster.ViewKey {
	if v == nil {
		return cluster.ViewKey{}
	}
	return v.Key
}
