package member

import (
	"slices"
	"sync/atomic"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/protocol/heartbeat"
	"headroom/node/internal/protocol/liveness"
	"headroom/node/internal/protocol/viewplan"
	"headroom/node/partition"
)

// This file connects package liveness, which tells the whole story, to the node's measurements and its plans.

// slowness holds the measurements and results of package liveness that several goroutines use.
type slowness struct {
	*env

	ackDelays  atomic.Pointer[map[cluster.NodeID]time.Duration] // see liveness.Measurements.AckDelays
	members    atomic.Pointer[[]liveness.SlowMember]
	linkProbes linkProbes
}

// SlowMembers lists the running nodes that are too slow, or have not been healthy for long enough since. The list may include
// this node, and the caller must not modify it. It may be called from any goroutine.
func (sl *slowness) SlowMembers() []liveness.SlowMember {
	if list := sl.members.Load(); list != nil {
		return *list
	}
	return nil
}

// IsExcludedAsSlow reports whether the other nodes keep this node out of service because it is too slow. It may be called from
// any goroutine.
func (sl *slowness) IsExcludedAsSlow() bool {
	return slices.ContainsFunc(sl.SlowMembers(), func(s liveness.SlowMember) bool { return s.Node == sl.id && s.Excluded })
}

// MayBeSlow implements membership.Host.
func (n *Node) MayBeSlow() bool { return n.control.liveness.MayBeSlow() }

// ExtraWait implements membership.Host.
func (n *Node) ExtraWait(peer cluster.NodeID) time.Duration {
	return n.control.liveness.ExtraWait(peer)
}

// checkLiveness passes the current measurements to the liveness core, and applies its decisions. It reports whether the
// excluded nodes have changed.
func (n *Node) checkLiveness(now cluster.Instant) (changed bool) {
	c := &n.control
	m := &c.measurements
	m.Links = m.Links[:0]
	c.heartbeat.EachLink(now, func(l heartbeat.Link) { m.Links = append(m.Links, liveness.Link(l)) })
	m.DiskDelay = max(c.dataDir.timer.delay(now), c.sealer.StoringFor(now))
	for _, ns := range n.namespaces {
		m.DiskDelay = max(m.DiskDelay, min(ns.devices.readTimer.delay(now), ns.gates.maxReadTime()))

		// A failed device is not slow. Responses wait for it until the next View detaches it, which needs this node as a member.
		if stall := ns.DurabilityGate.StalledFor(now); !ns.WantsRepair() {
			m.DiskDelay = max(m.DiskDelay, stall)
		}
	}
	m.AckDelays = nil
	if delays := n.slowness.ackDelays.Load(); delays != nil {
		m.AckDelays = *delays
	}
	m.ProbeDelays = n.linkProbes.delays(now)

	changed = c.liveness.Check(now, m)
	c.heartbeat.SetLiveness(now, c.liveness)
	n.publishSlowMembers(c.liveness.SlowMembers(), n.disconnectClients)

	if c.liveness.ShouldProbeDisks(now, c.dataDir.isRunning() || n.IsStoring()) {
		n.probeDisks()
	}
	for _, peer := range c.liveness.LinksToProbe(now) {
		n.linkProbes.send(n.host, now, peer, linkProbeBytes(len(m.Links)))
	}
	return changed
}

// publishSlowMembers publishes the result of SlowMembers, and logs the exclusions that have begun or ended.
func (sl *slowness) publishSlowMembers(list []liveness.SlowMember, disconnectClients func(reason error)) {
	before := sl.SlowMembers()
	if len(before)+len(list) == 0 {
		return
	}
	sl.members.Store(new(list))

	excludes := func(in []liveness.SlowMember, id cluster.NodeID) bool {
		return slices.ContainsFunc(in, func(s liveness.SlowMember) bool { return s.Node == id && s.Excluded })
	}
	for _, s := range list {
		if s.Excluded && !excludes(before, s.Node) {
			sl.log.Warn("a node is excluded until it has been fast enough for a while",
				"peer", s.Node.String(), "cause", s.Cause.String(), "delay", s.Delay.Round(time.Millisecond))
			if s.Node == sl.id {
				disconnectClients(ErrExcluded)
			}
		}
	}
	for _, s := range before {
		if s.Excluded && !excludes(list, s.Node) {
			sl.log.Info("a node is not excluded as slow any more", "peer", s.Node.String())
		}
	}
}

// probeDisks begins to time the data directory and the devices. The results replace the last measurements.
func (n *Node) probeDisks() {
	c := &n.control
	stored := c.storedState
	c.dataDir.start(n.host, nil, func() bool { return n.host.Persist(stored) })

	for _, ns := range n.namespaces {
		switch p := (&deviceProbe{Namespace: ns}); {
		case ns.readsFromDevice:
			n.host.Fetch(ns, p) // if the queue is full, a later probe follows
		case ns.cfg.CommitToDevice: // with its records in memory, the namespace has no readers
			n.host.RunInBackground(func() { p.Read(); p.Done() })
		}
	}
}

// deviceProbe is the Fetch that makes the kind of request to each device for which a namespace's clients wait.
type deviceProbe struct {
	*Namespace
	isTimed bool // false if another read is being timed, which makes the probe unnecessary
}

func (p *deviceProbe) Partition() int { return 0 }

func (p *deviceProbe) IsBulk() bool { return true } // it must not wait behind an overload of requests

func (p *deviceProbe) Read() {
	p.isTimed = p.devices.readTimer.begin(p.n.host.Now())
	if p.isTimed {
		p.store.ProbeWorkingDevices(p.cfg.CommitToDevice)
	}
}

func (p *deviceProbe) Done() {
	if p.isTimed {
		p.devices.readTimer.end(p.n.host.Now())
	}
}

// minReportedAckDelay is the shortest wait for a replica that is passed to package liveness. It keeps a healthy node from
// allocating for each sweep.
const minReportedAckDelay = 50 * time.Millisecond

// isAloneButForSlowPeers reports whether this node is the only member, and other nodes are on probation. They rejoin if this
// node is leaving, so that it can hand its partitions over.
func (sl *slowness) isAloneButForSlowPeers(v *cluster.View) bool {
	isOnProbation := func(s liveness.SlowMember) bool { return s.ReturnsIn > 0 }
	return len(v.Members) == 1 && slices.ContainsFunc(sl.SlowMembers(), isOnProbation) && !sl.IsExcludedAsSlow()
}

// canSpare implements liveness.Config.CanSpare.
func (n *Node) canSpare(nodes []cluster.NodeID) bool {
	v := n.view.Load()
	if v == nil {
		return false
	}

	// A leaving node that is alone needs the others back, to hand its partitions over.
	if n.leaving.Load() && len(v.Members) == 1 {
		return false
	}

	// The next View also lacks the members that have died, restarted or withdrawn, and their newest writes.
	nodes = slices.Clone(nodes)
	for _, m := range v.Members {
		stays := func(l liveness.Link) bool { return l.Peer.Node == m.Node && l.Peer.Inc == m.Inc && !l.Withdrawn }
		if m.Node != n.id && !slices.ContainsFunc(n.control.measurements.Links, stays) {
			nodes = append(nodes, m.Node)
		}
	}

	sum, allReported := n.reportedProgress(v)
	for _, ns := range n.namespaces {
		plan := ns.CommittedPlan()
		if plan != nil && !ns.hasNoRoster() && !isAvailableWithout(plan, nodes, allReported && sum.Done()) {
			return false
		}
	}
	return true
}

// isAvailableWithout reports whether a namespace would keep its quorum and a complete replica of each partition without the given
// nodes. isMigrated means that the plan's migrations have finished.
func isAvailableWithout(plan *viewplan.Namespace, nodes []cluster.NodeID, isMigrated bool) bool {
	if d := plan.RosterDecision; d != nil {
		remains := func(i int) bool { return !slices.Contains(nodes, plan.VoterReports[i].Node) }
		if !d.MayServe || !d.IsMajority(plan.VoterReports, remains) {
			return false
		}
	}

	remains := func(m uint16) bool { return !slices.Contains(nodes, plan.View.Members[m].Node) }
	keepsReplica := func(p *partition.PartitionPlan) bool {
		// A replica that was complete at the commit is dropped once the assigned replicas are, so one of those must remain too.
		if !p.Available || !slices.ContainsFunc(p.Replicas, remains) {
			return false
		}
		wasComplete := func(m uint16) bool { return remains(m) && !slices.Contains(p.ReplicasToFill, m) }
		return isMigrated || slices.ContainsFunc(p.WriteSet, wasComplete)
	}
	for pid := range plan.Plan.Partitions {
		if !keepsReplica(&plan.Plan.Partitions[pid]) {
			return false
		}
	}
	return true
}
