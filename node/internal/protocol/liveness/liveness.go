// Package liveness decides which nodes are too slow to be members, and when they may return. Package heartbeat detects
// only silence. A member must also do its part in time: grant leases, acknowledge replica writes, store views and
// read its devices. All durations below are for the default heartbeat interval of 100 ms.
//
// # Measuring
//
// Each node measures two delays for each peer (measure.go):
//
//   - The link's delay is the age of the newest heartbeat that the peer has echoed, or of the oldest replica write or
//     query that either end has not answered. The second shows a narrow link, through which heartbeats still
//     pass. Heavy packet loss counts as a delay too. A node with little traffic sends a large probe when another
//     node votes against the peer (probe.go).
//   - The disk's delay is reported by the peer. When any disk is slow, all nodes probe theirs, so that an idle disk does
//     not pass for a fast one.
//
// A peer is late while a delay exceeds 300 ms and is three times that of the other nodes. If all nodes are slow, none
// is late. An observer that is slow itself sees all its links delayed, and finds no peer late either. Nor does one
// that has just been paused. That serves the purpose of Lifeguard's local health (Dadgar et al., 2018).
//
// # Deciding
//
// Late time fills a leaky bucket, so that a pattern of short delays counts like one long delay. A peer whose bucket is
// full is on probation. The node votes to exclude it, unless it has a partition's last complete replica or a vote that a
// quorum needs. Heartbeats carry the votes, and a peer is excluded while most other nodes vote for that (decide.go).
// Package membership then treats it as dead. The excluded node is told so, and does not serve on its own.
//
// If the exclusions only move a load from link to link, the cluster is overloaded, and no link is blamed for ten minutes.
//
// # Staying
//
// Every lease needs a grant from every member, so a slow peer that stays could stall all nodes. It therefore gets leases
// that outlast its round trip, and a needed one grants leases of 10 s (needed.go). The others serve through its pauses, and
// wait that much longer before they count it as dead or give up on a round. Only its own partitions are then as slow as it
// is. If even the longest lease is too short, no node can serve with that peer, and it is excluded although it is needed.
//
// # Returning
//
// Probation ends when the peer has been healthy for long enough. That time grows each time that a View drops the same
// process, whether for slowness or silence: 0, 3 s, 24 s, 192 s, 10 min. A process that the cluster can spare therefore
// causes at most ten View changes in ten minutes. A View of its own counts as a drop, and so does a failed return. A narrow
// link cannot be seen while it is idle. It is probed before the return, but a probe is less than the load, so that probation
// begins at 192 s. A restarted node is a new process, and starts without a record.
//
// # Example
//
// Five nodes run, and the packets of node 2 begin to leave 450 ms late.
//
//	0.4 s  The leases run out. Nodes 1, 3, 4 and 5 each find node 2 late. Node 2 finds all links equally slow.
//	0.8 s  The buckets are full. Every partition has a complete replica without node 2, so the four nodes vote.
//	       With three votes, they stop granting it leases, and node 5 prepares a View without it.
//	1.6 s  The last lease of node 2 has expired, and the View is committed. Node 2 has withdrawn.
//	 60 s  The link recovers. After three healthy seconds the votes end, and node 2 joins the next View.
//	 70 s  The link is congested again, and node 2 is excluded. This time it must be healthy for 24 s.
//
// Invariant: no decision here affects safety. An exclusion is an ordinary View change, and the grantor of a longer lease
// reports it to the next proposer like any other. A grantor that restarts cannot, so strong consistency ignores the extra time.
//
// Start reading at Core.Check.
package liveness

import (
	"cmp"
	"slices"
	"time"

	"headroom/node/cluster"
	"headroom/node/wire"
)

// Config configures a Core.
type Config struct {
	Self     wire.Process
	Interval time.Duration // the time between heartbeats
	// MaxProbation limits how long a peer must be healthy before it returns. Zero means DefaultMaxProbation.
	MaxProbation time.Duration
	// CanSpare reports whether every partition and every quorum of the current View would be available without the given
	// nodes, which need not be members. It does not retain the slice.
	CanSpare func(nodes []cluster.NodeID) bool
}

// Cause is the resource that makes a node slow.
type Cause uint8

// These are the values of Cause.
const (
	Network Cause = iota
	Disk
	CPU
)

// String returns "network", "disk" or "cpu".
func (c Cause) String() string { return [...]string{"network", "disk", "cpu"}[c] }

// Link is the state of a peer whose heartbeats arrive. It has the same fields as heartbeat.Link, so that the two types are
// convertible.
type Link struct {
	Peer        wire.Process
	Works       bool          // heartbeats pass in both directions
	Withdrawn   bool          // the peer has taken itself out of service
	IsAhead     bool          // the peer has committed a newer View than this node
	IsDeaf      bool          // the peer reports that it does not hear this node
	EchoAge     time.Duration // the time since this node sent the newest heartbeat that the peer has echoed
	RoundTrip   time.Duration // EchoAge when that echo first arrived
	Loss        float64       // the fraction of the peer's recent heartbeats that were lost
	LastingLoss float64       // the same over a longer time, and thus more precise
	Report      wire.Liveness // the peer's last report
}

// Measurements is the input of Core.Check.
type Measurements struct {
	Links     []Link
	DiskDelay time.Duration // how long this node waits for its disks
	// AckDelays has the age of the oldest replica write that each peer has not acknowledged. It may omit short delays, and
	// omits those that an overload explains.
	AckDelays map[cluster.NodeID]time.Duration
	// ProbeDelays has the age of each probe that a peer has not answered; see Core.LinksToProbe.
	ProbeDelays map[cluster.NodeID]time.Duration
}

// Core is the liveness state machine of one node. One goroutine owns it. Call Check once per heartbeat interval and
// whenever the peers or their votes change, and then send ReportFor each peer.
type Core struct {
	cfg       Config
	view      *cluster.View // the last committed View, or nil
	peers     []*peer       // sorted by node ID
	checkedAt cluster.Instant

	diskDelay   time.Duration
	pause       time.Duration   // the length of this node's last pause, or zero after pauseReportIntervals
	pausedAt    cluster.Instant // when that pause ended
	probes      probeSchedule
	slowLinksAt cluster.Instant // when most of this node's links were last slow, or zero
	symptom     symptom

	votes           []wire.Process  // the peers that this node wants to exclude
	overloadedUntil cluster.Instant // see watchOverload
	ownLink         saturation      // of this node's own link

	lostMajority    *cluster.View   // the previous View if most of its members are not in this one, or nil
	majorityHeardAt cluster.Instant // see watchLostMajority

	// excludedAt is the last time at which most peers said that they exclude this node. It is zero once they say otherwise.
	excludedAt  cluster.Instant
	isWaitedFor bool // this node is slow but needed, according to most peers
}

// peer is this node's record of another process.
type peer struct {
	Link
	heard    bool            // the last Check had a Link for the peer
	heardAt  cluster.Instant // the last Check that had one
	failedAt cluster.Instant // the last Check at which the link did not work

	ackDelay   time.Duration // see Measurements.AckDelays
	probe      linkProbe
	linkDelay  time.Duration
	lateTime   time.Duration // the level of the leaky bucket
	cause      Cause         // the cause when the peer was last late
	lastDelay  time.Duration // the delay when the peer was last late
	extraLease time.Duration
	symptom    symptom
	// isLateOnlyUnderLoad means that heartbeats and disks were in time when the peer was last late.
	isLateOnlyUnderLoad bool
	// Until blocksLeasesUntil, the peer's round trip counts as too long for any node to serve while it is a member.
	blocksLeasesUntil cluster.Instant
	// Until outlastsWaitUntil, the peer's pauses count as too long for the other nodes to wait for their end.
	outlastsWaitUntil cluster.Instant

	probation
	excluded bool
	isNeeded bool // the peer is on probation or slow to join, and the cluster cannot spare it
}

// New returns a Core that finds no node slow.
func New(now cluster.Instant, cfg Config) *Core {
	cfg.MaxProbation = cmp.Or(cfg.MaxProbation, DefaultMaxProbation)
	return &Core{cfg: cfg, checkedAt: now}
}

// IsCheckDue reports whether the regular call of Check is due. It becomes true well before the next round of heartbeats,
// so Check needs no timer of its own.
func (c *Core) IsCheckDue(now cluster.Instant) bool { return now.Sub(c.checkedAt) >= c.cfg.Interval/2 }

// Check evaluates new measurements. It reports whether the result of Excludes or IsExcluded has changed.
func (c *Core) Check(now cluster.Instant, m *Measurements) (changed bool) {
	elapsed := c.advanceTime(now)
	c.storeMeasurements(now, m)
	c.trackSymptoms()

	for _, p := range c.peers {
		if p.Works {
			c.updateLateTime(now, p, elapsed)
		}
		c.updateProbation(now, p)
	}

	c.watchOwnLinks(now)
	c.watchSplits(now)
	c.watchLostMajority(now)
	c.watchOverload(now)
	c.vote(now)
	changed = c.countVotes(now)
	c.isWaitedFor = c.areMostPeersWaiting()
	for _, p := range c.peers {
		p.trackAdmission(now)
		p.extraLease = c.extraLeaseFor(now, p)
	}
	return c.updateOwnExclusion(now) || changed
}

// storeMeasurements updates the records of the peers. A new process gets a new record.
func (c *Core) storeMeasurements(now cluster.Instant, m *Measurements) {
	c.diskDelay = m.DiskDelay
	for _, p := range c.peers {
		p.heard, p.Works = false, false
	}

	for _, l := range m.Links {
		i, found := c.search(l.Peer.Node)
		if !found {
			c.peers = slices.Insert(c.peers, i, &peer{})
		}
		p := c.peers[i]
		if p.Peer != l.Peer {
			*p = peer{failedAt: now, excluded: p.excluded} // countVotes reports the end of the exclusion
		}
		p.Link, p.heard, p.heardAt = l, true, now

		// A peer ignores the writes of an older View. Their age would keep this node excluded, and so in that View.
		p.ackDelay = 0
		if !l.IsAhead {
			p.ackDelay = m.AckDelays[l.Peer.Node]
		}
		p.ackDelay = max(p.ackDelay, p.probe.update(now, l.Peer.Node, m.ProbeDelays))
	}

	c.peers = slices.DeleteFunc(c.peers, func(p *peer) bool { return now.Sub(p.heardAt) > relapseMemory })
	for _, p := range c.peers {
		c.measureLink(now, p)
	}
}

// ReportFor returns the part of the heartbeats to node n. The caller must not modify its Votes.
func (c *Core) ReportFor(n cluster.NodeID) wire.Liveness {
	r := wire.Liveness{Present: true, DiskDelay: c.diskDelay, Pause: c.pause, Votes: c.votes}
	if r.DiskDelay < c.cfg.Interval/2 {
		r.DiskDelay = 0 // too short to affect a comparison, and a healthy node's report stays short
	}
	if p := c.find(n); p != nil {
		r.Excluded, r.AckDelay, r.ExtraLease = p.excluded, p.ackDelay, p.extraLease
		r.Needed = c.waitsFor(p)
		r.Verdict = c.verdictOn(p)

		// Only the receiver sees loss, so p could not otherwise vote against a node that hardly hears.
		lossDelay := c.lossDelay(p)
		r.Lossy = lossDelay > c.intervals(visibleDelayIntervals)
		if lossDelay > c.Limit() {
			r.AckDelay = max(r.AckDelay, lossDelay)
		}
	}
	return r
}

// Excludes reports whether node n must not be a member of the next View.
func (c *Core) Excludes(n cluster.NodeID) bool {
	p := c.find(n)
	return p != nil && p.excluded
}

// IsExcluded reports whether the other nodes exclude this node. It must then not serve.
func (c *Core) IsExcluded() bool { return c.excludedAt != 0 }

func (c *Core) search(n cluster.NodeID) (int, bool) {
	return slices.BinarySearchFunc(c.peers, n, func(p *peer, n cluster.NodeID) int { return cmp.Compare(p.Peer.Node, n) })
}

func (c *Core) find(n cluster.NodeID) *peer {
	if i, ok := c.search(n); ok {
		return c.peers[i]
	}
	return nil
}
