package liveness

import (
	"slices"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/planted"
	"headroom/node/wire"
)

const (
	// The probation is minProbation after a process's second drop from a View, or its first for slowness. Each further drop
	// multiplies it by probationFactor. With a smaller factor, five returns would fit into ten minutes.
	minProbation    = 3 * time.Second
	probationFactor = 8
	// A peer that is late only with replica writes looks healthy without them, so its return is a trial that may cost
	// another failover. Its first drop counts as unverifiableDrops, which gives a probation of 192 s.
	unverifiableDrops = 4
	// DefaultMaxProbation is the default of Config.MaxProbation.
	DefaultMaxProbation = 10 * time.Minute
	// relapseMemory is the time without trouble after which a process's drops are forgotten.
	relapseMemory = 10 * time.Minute
	// reprieve is how long a peer stays after its exclusion was ended because the cluster needed it. If Config.CanSpare should
	// be wrong about the peer, that causes two View changes in this time, and not an endless series.
	reprieve = 2 * time.Minute
	// isolatedExclusion is how long an excluded node stays out of service when it hears no peer. Otherwise a node with a
	// flapping link would serve its outdated replicas during each outage. It also limits the effect of MayServe.
	isolatedExclusion = 10 * time.Second
)

// probation is the history of a process.
type probation struct {
	onProbation      bool
	probationBeganAt cluster.Instant
	troubleAt        cluster.Instant // when the process was last unhealthy, excluded or dropped, or its probation ended
	drops            int             // the number of Views that have dropped the process; a drop for slowness is never the first
	// droppedByHalf means that the members split into equal halves, so the drop counts only if the process admits a pause.
	droppedByHalf   bool
	admittedAt      cluster.Instant // since when the peer has been free to join the next View, or zero
	slowToJoinUntil cluster.Instant // until then, the peer's next return is expected to be slow
	hasSplitOff     bool            // the peer has left the last View for one of its own, which has been counted as a drop
	isOnTrial       bool            // the peer has been probed for its return; a failure counts as a drop
	reprievedUntil  cluster.Instant
	saturation      saturation
}

// hasLateNetwork reports whether p was last in trouble for a delay of its link, and not for silence.
func (p *peer) hasLateNetwork() bool { return p.cause == Network && p.lastDelay > 0 }

// SetView records a committed View, and counts a drop for each member of the previous View that it lacks. hasLeft reports
// whether a node was removed or has shut down, which is no drop.
func (c *Core) SetView(now cluster.Instant, v *cluster.View, hasLeft func(cluster.NodeID) bool) {
	previous := c.view
	c.view = v
	if previous == nil {
		return
	}

	// The node whose absence has made an excluded peer necessary may be back.
	isUnreprievedNewcomer := func(m cluster.Member) bool {
		p := c.find(m.Node)
		return !previous.Has(m.Node, m.Inc) && p != nil && now >= p.reprievedUntil
	}
	if slices.ContainsFunc(v.Members, isUnreprievedNewcomer) {
		for _, p := range c.peers {
			p.reprievedUntil = 0
		}
	}

	var dropped []*peer
	remaining := 0
	for _, m := range previous.Members {
		if v.Index(m.Node) >= 0 {
			remaining++
		} else if p := c.find(m.Node); p != nil && p.Peer.Inc == m.Inc && !hasLeft(m.Node) && !p.hasSplitOff {
			dropped = append(dropped, p)
		}
	}

	for _, p := range c.peers {
		wasJoining := p.admittedAt != 0 && previous.Index(p.Peer.Node) < 0
		switch isMember := v.Index(p.Peer.Node) >= 0; {
		case wasJoining && !isMember && p.excluded: // the members have frozen for its return, so that has cost a View too
			dropped = append(dropped, p)
		case wasJoining && isMember && now.Sub(p.admittedAt) > c.intervals(slowJoinIntervals):
			p.slowToJoinUntil = now.Add(relapseMemory)
		}
		p.admittedAt, p.hasSplitOff = 0, false
	}

	c.lostMajority, c.majorityHeardAt = nil, 0
	if 2*remaining < len(previous.Members) {
		c.lostMajority = previous
	}

	for _, p := range dropped {
		switch {
		case p.excluded:
			p.drops = max(p.drops, 1)
			if p.isLateOnlyUnderLoad {
				p.drops = max(p.drops, unverifiableDrops-1)
			}
			p.countDrop(now)
		case p.heard && p.Withdrawn: // it has left for a reason of its own, such as its clock
		case c.isStarved():
		case 2*remaining > len(previous.Members): // in a minority, this node is the one that was cut off
			p.cause, p.lastDelay = Network, 0
			p.countDrop(now)
		case 2*remaining == len(previous.Members):
			p.droppedByHalf = true
		}
	}
}

// MayServe reports whether this node may use its lease. A sudden delay of its inbound packets looks like silence at first, so
// the node may have formed a View alone. When the late packets arrive, the others serve without it. They will exclude it, but
// that news is late too.
func (c *Core) MayServe(now cluster.Instant) bool {
	return c.majorityHeardAt == 0 || now.Sub(c.majorityHeardAt) > isolatedExclusion
}

// watchSplits counts a drop for each member that has formed a View without this node, while most members stay. After a short
// outage of its inbound link, such a member is back before any View drops it, but the merge costs as much.
func (c *Core) watchSplits(now cluster.Instant) {
	if c.view == nil || c.isStarved() {
		return
	}

	staying := 1 // this node
	var splitOff []*peer
	for _, p := range c.peers {
		switch {
		case !p.heard || !c.view.Has(p.Peer.Node, p.Peer.Inc):
		case p.Works && !p.IsAhead:
			staying++
		case p.IsDeaf && p.IsAhead && !p.hasSplitOff:
			splitOff = append(splitOff, p)
		}
	}

	if 2*staying <= len(c.view.Members) {
		return
	}
	for _, p := range splitOff {
		p.cause, p.lastDelay, p.hasSplitOff = Network, 0, true
		p.countDrop(now)
	}
}

// watchLostMajority sets majorityHeardAt while late heartbeats arrive from the majority that the View has dropped.
func (c *Core) watchLostMajority(now cluster.Instant) {
	isLateFormerMember := func(p *peer) bool {
		isFormerMember := c.lostMajority.Has(p.Peer.Node, p.Peer.Inc) && c.view.Index(p.Peer.Node) < 0
		return isFormerMember && p.Works && p.RoundTrip > c.intervals(limitIntervals)
	}
	if c.lostMajority != nil && slices.ContainsFunc(c.peers, isLateFormerMember) {
		c.majorityHeardAt = now
	}
}

// trackAdmission maintains admittedAt, which SetView resets.
func (p *peer) trackAdmission(now cluster.Instant) {
	switch {
	case !p.Works:
		p.admittedAt = 0
	case p.admittedAt == 0 && !p.excluded && !p.Withdrawn:
		p.admittedAt = now
	}
}

func (p *peer) countDrop(now cluster.Instant) {
	p.drops++
	p.troubleAt = now
	if p.drops > 1 {
		p.beginProbation(now)
	}
}

func (p *peer) beginProbation(now cluster.Instant) {
	if !p.onProbation {
		p.onProbation, p.probationBeganAt, p.troubleAt = true, now, now
	}
}

// updateProbation begins, extends or ends the probation of p.
func (c *Core) updateProbation(now cluster.Instant, p *peer) {
	// A silence that ends with the report of a pause was not the network's fault.
	if p.heard && p.Report.Pause > 0 && p.lastDelay == 0 {
		p.cause = CPU
	}
	if p.heard && p.Report.Pause > 0 && p.droppedByHalf {
		p.droppedByHalf = false
		p.countDrop(now)
	}

	if p.lateTime >= c.intervals(bucketIntervals) {
		p.beginProbation(now)
	}

	switch {
	case !p.onProbation:
		if now.Sub(p.troubleAt) > relapseMemory {
			p.drops = 0
		}
	case !p.Works:
		p.troubleAt = now
	case now >= c.probationEnd(p):
		p.onProbation, p.isOnTrial, p.troubleAt = false, false, now
		p.lateTime = min(p.lateTime, c.intervals(bucketIntervals)/2)
	}
}

// probationEnd returns when the probation of p ends if p stays healthy.
func (c *Core) probationEnd(p *peer) cluster.Instant {
	d := minProbation
	if planted.Is(planted.ProbationNotGrowing) {
		return p.troubleAt.Add(d)
	}
	for drops := 2; drops < p.drops && d < c.cfg.MaxProbation; drops++ {
		d *= probationFactor
	}
	return p.troubleAt.Add(min(d, c.cfg.MaxProbation))
}

// vote selects the peers on probation that block all leases, and those that the cluster can spare in addition.
// An excluded node does not vote. The function also sets peer.isNeeded.
//
// Silent peers get votes too, so that the votes are in place when they return. They come last, because the list is limited.
func (c *Core) vote(now cluster.Instant) {
	c.votes = nil // heartbeats may still refer to the previous slice
	isCandidate := func(p *peer) bool {
		hasVote := slices.Contains(c.votes, p.Peer)
		mayVote := len(c.votes) < wire.MaxSlowVotes && !c.IsExcluded() && !planted.Is(planted.SlowMemberKept)
		return p.onProbation && !hasVote && mayVote
	}

	// A narrow link may show only in the View change that admits its node. The peers on probation follow below.
	for _, p := range c.peers {
		isSlowToJoin := !p.onProbation && now < p.slowToJoinUntil
		p.isNeeded = isSlowToJoin && !c.cfg.CanSpare([]cluster.NodeID{p.Peer.Node})
	}

	// These go in any case, so they come first: their partitions need the other replicas.
	var nodes []cluster.NodeID
	for _, p := range c.peers {
		if now < p.blocksLeasesUntil && isCandidate(p) {
			nodes = append(nodes, p.Peer.Node)
			c.votes = append(c.votes, p.Peer)
		}
	}

	for _, heard := range []bool{true, false} {
		for _, p := range c.peers {
			if p.heard != heard || !isCandidate(p) {
				continue
			}

			with := append(nodes, p.Peer.Node)
			p.isNeeded = !c.cfg.CanSpare(with) && !planted.Is(planted.LastReplicaExcluded)
			isReprieved := now < p.reprievedUntil || (p.hasLateNetwork() && now < c.overloadedUntil)
			switch {
			case isReprieved:
			case !p.isNeeded:
				nodes = with
				c.votes = append(c.votes, p.Peer)
			case p.excluded && c.view != nil && c.view.Index(p.Peer.Node) < 0:
				p.reprievedUntil = now.Add(reprieve)
			}
		}
	}
}

// countVotes excludes the peers against which most other nodes vote. It reports whether that changes anything. The result
// depends only on the votes, so all nodes that hear each other reach the same one.
func (c *Core) countVotes(now cluster.Instant) (changed bool) {
	// An excluded node gets no replica writes, so it cannot notice another narrow link. A second count therefore
	// leaves it out, like a dead node.
	outvoted := c.addOutvoted(nil)
	if len(outvoted) > 0 {
		outvoted = c.addOutvoted(outvoted)
	}

	for _, p := range c.peers {
		excluded := slices.Contains(outvoted, p.Peer)

		// The exclusion of a member disconnects its clients at once, so the votes must last until a View has dropped it.
		// Otherwise the failover would gain nothing, and would not make the next probation longer.
		if excluded && !p.excluded && c.view != nil && c.view.Has(p.Peer.Node, p.Peer.Inc) {
			p.troubleAt = now
		}

		changed = changed || excluded != p.excluded
		p.excluded = excluded
	}
	return changed
}

// addOutvoted adds the nodes to list against which most of the other nodes vote. The nodes in list have no vote.
func (c *Core) addOutvoted(list []wire.Process) []wire.Process {
	var ballots []wire.Process
	voters := make([]wire.Process, 0, len(c.peers)+1)
	addVoter := func(p wire.Process, votes []wire.Process) {
		if !slices.Contains(list, p) {
			voters = append(voters, p)
			ballots = append(ballots, votes...)
		}
	}
	addVoter(c.cfg.Self, c.votes)
	for _, p := range c.peers {
		if p.heard {
			addVoter(p.Peer, p.Report.Votes)
		}
	}

	var outvoted []wire.Process
	for _, p := range voters {
		against := 0
		for _, b := range ballots {
			if b == p {
				against++
			}
		}
		if others := len(voters) - 1; 2*against > others {
			outvoted = append(outvoted, p)
		}
	}

	// If most nodes would have to go, the trouble is not theirs.
	if nodes := len(list) + len(voters); 2*(len(list)+len(outvoted)) > nodes {
		return list
	}
	return append(list, outvoted...)
}

// updateOwnExclusion follows the peers' decision about this node, and reports whether IsExcluded has changed.
func (c *Core) updateOwnExclusion(now cluster.Instant) (changed bool) {
	excluding, heard := c.countHeard(func(p *peer) bool { return p.Report.Excluded })

	was := c.IsExcluded()
	switch {
	case 2*excluding > heard:
		c.excludedAt = now
	case heard > 0 || now.Sub(c.excludedAt) > isolatedExclusion:
		c.excludedAt = 0
	}
	return c.IsExcluded() != was
}

// countHeard returns how many of the peers that this node hears satisfy f, and how many it hears.
func (c *Core) countHeard(f func(*peer) bool) (matching, heard int) {
	for _, p := range c.peers {
		if !p.heard {
			continue
		}
		heard++
		if f(p) {
			matching++
		}
	}
	return matching, heard
}
