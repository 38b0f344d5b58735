package member

import (
	"hash/fnv"
	"slices"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/member/quorum"
	"headroom/node/internal/member/statefile"
	"headroom/node/internal/planted"
	"headroom/node/internal/protocol/heartbeat"
	"headroom/node/internal/protocol/liveness"
	"headroom/node/internal/protocol/membership"
	"headroom/node/internal/protocol/registry"
	"headroom/node/internal/protocol/viewplan"
	"headroom/node/wire"
)

// controlPlane is the state of the control plane. Only one goroutine at a time uses it, through the
// methods in this file, those that they call, and the functions given to Host.Post.
type controlPlane struct {
	heartbeat       *heartbeat.Core
	liveness        *liveness.Core
	membership      *membership.Core
	self            cluster.Member
	sealer          *quorum.Sealer
	plan            *viewplan.Cluster                  // the plan computed from the last commit received
	goodbyes        map[cluster.NodeID]cluster.ViewKey // the View in which a peer has announced its exit; it may not be installed yet
	saidGoodbye     bool                               // this node has announced its exit
	knownNamespaces statefile.Namespaces
	nextLinkCheck   cluster.Instant // when publishBrokenLinks is next due

	nextClockCheck cluster.Instant // when the next regular check of the clock is due
	withdrawn      bool            // the value of serviceState.mustWithdraw at the last clock check

	install        *installation         // the View that is being stored, or nil
	storedState    *membership.State     // the state that was last passed to Host.Persist
	dataDir        diskJob               // the writes to the data directory on which a View depends
	dataDirBlocked bool                  // see SetDataDirBlocked
	measurements   liveness.Measurements // kept to reuse its memory
}

// linkCheckInterval is the interval at which the broken links are recomputed for status. Polling is needed
// because an announcement can expire without a heartbeat event.
const linkCheckInterval = 250 * time.Millisecond

// PeerSnapshot is a snapshot of the peers and broken links that the heartbeat core knows.
type PeerSnapshot struct {
	Peers  []heartbeat.Peer
	Broken []heartbeat.BrokenLink
}

// JoinConfig configures how a node finds its cluster.
type JoinConfig struct {
	Addr     string // host:port at which the others reach this node
	Seeds    []string
	Announce bool          // also announce the node to the multicast group
	Interval time.Duration // heartbeat interval; zero means the default
	State    membership.State
	// MaxProbation is liveness.Config.MaxProbation.
	MaxProbation time.Duration
}

// Join makes the node look for its cluster from the first RunControlPlane on.
func (n *Node) Join(j JoinConfig) {
	now := n.host.Now()
	rack := n.cfg.Rack
	if n.cfg.Witness {
		rack = rack.OfWitness()
	}
	n.control.goodbyes = map[cluster.NodeID]cluster.ViewKey{}
	n.control.self = cluster.Member{Node: n.id, Inc: n.cfg.Inc, Rack: rack, Addr: j.Addr}

	n.absentees.RestoreLastView(&j.State.View)
	n.loadRecords(&j.State.View)
	formerMembers := n.Records().Select(registry.Record.IsPresent)
	n.joinHistory.isSeparated.Store(len(formerMembers) > 1)
	if n.IsRemoved() { // any member can tell this node that it has been added again
		formerMembers = n.Records().Select(registry.Record.IsIntended)
	}

	n.control.heartbeat = heartbeat.New(now, heartbeat.Config{
		Self:           n.selfMember(),
		ClusterHash:    hashName(n.cfg.Cluster),
		Interval:       j.Interval,
		Seeds:          j.Seeds,
		FormerMembers:  formerMembers,
		Multicast:      j.Announce,
		Rand:           n.cfg.Rand(),
		ClockTolerance: n.cfg.ClockTolerance,
	})
	n.control.liveness = liveness.New(now, liveness.Config{
		Self:         wire.Process{Node: n.id, Inc: n.cfg.Inc},
		Interval:     n.control.heartbeat.Interval(),
		MaxProbation: j.MaxProbation,
		CanSpare:     n.canSpare,
	})
	n.control.storedState = &j.State
	n.control.membership = membership.New(now, membership.Config{
		Self:      n.selfMember(),
		State:     j.State,
		Host:      n,
		Rand:      n.cfg.Rand(),
		AdmitView: n.admitView,
	})

	if err := n.control.knownNamespaces.Load(n.cfg.Dir); err != nil { // the node learns the numbers from the others
		n.log.Warn("ignoring the stored namespace numbers", "err", err)
	}
	for _, ns := range n.namespaces {
		ns.holdTornReplicasForComparison(&j.State.View)
	}

	n.Identity.Start(n.control.heartbeat, j.Addr, !j.State.View.Key.IsZero())
	if n.acceptsLossAfterRestart(&j.State.View) {
		n.Identity.SkipSearch()
	}

	n.loadTimesFile(&j.State)
	n.checkClock(now)
}

// hashName returns the hash that identifies a cluster in heartbeats, or a namespace in forwarded requests.
func hashName(name string) uint64 {
	h := fnv.New64a()
	h.Write([]byte(name))
	return h.Sum64()
}

// Heartbeat is the heartbeat core. Callers only read from it.
func (n *Node) Heartbeat() *heartbeat.Core { return n.control.heartbeat }

// Membership is the membership core. Callers only read from it.
func (n *Node) Membership() *membership.Core { return n.control.membership }

// PeerSnapshot returns the latest snapshot, or nil before the first heartbeat. It may be called from any
// goroutine.
func (n *Node) PeerSnapshot() *PeerSnapshot { return n.livePeers.Load() }

// ReceiveHeartbeat handles a heartbeat datagram and returns the deadline for the next RunControlPlane. The deadline is
// now if the heartbeat changed anything. Most heartbeats only show that their sender is alive,
// which renews the lease.
func (n *Node) ReceiveHeartbeat(now cluster.Instant, p *wire.Heartbeat, from string) (next cluster.Instant) {
	foreign, changed := n.Identity.Receive(now, p)
	if changed {
		n.checkClock(now) // takes this node out of service if its seeds belong to a cluster that it cannot join
	}
	if !foreign && !n.receiveRevisions(now, p) {
		n.control.heartbeat.Receive(now, p, from)
	}
	if n.control.heartbeat.HasEffects() {
		return now
	}
	n.renewLease()
	return n.control.heartbeat.Deadline()
}

// PortRefused records that a peer's host reported the peer's port as closed. Call RunControlPlane after one or
// more calls of PortRefused.
func (n *Node) PortRefused(now cluster.Instant, peer cluster.NodeID) {
	n.control.heartbeat.PortRefused(now, peer)
}

// HandleResume releases the lease and discards the evidence of earlier heartbeats. Call it after the
// machine slept, because the other nodes saw this node as silent during that time.
func (n *Node) HandleResume() {
	n.DropLease()
	n.control.heartbeat.HandleResume(n.host.Now())
}

// SetDataDirBlocked(true) takes the node out of service like SetWithdrawn, because its data directory is full or hangs.
// Only the control plane may call it.
func (n *Node) SetDataDirBlocked(blocked bool) { n.control.dataDirBlocked = blocked }

// RunControlPlane runs the control plane's due timers, applies all effects, and returns the deadline for the
// next call.
func (n *Node) RunControlPlane(now cluster.Instant) (next cluster.Instant) {
	n.advanceDiskWork()
	now = max(now, n.host.Now()) // installing a View takes time

	// The heartbeats of this iteration carry the new measurements.
	if n.control.liveness.IsCheckDue(now) && n.checkLiveness(now) {
		n.updateLivePeers(now)
	}
	if n.control.heartbeat.Deadline() <= now {
		n.control.heartbeat.Tick(now)
	}

	if n.control.withdrawn != n.mustWithdraw() {
		n.checkClock(now)
	}
	if n.control.install == nil { // these tasks would act on the plans of the previous View
		n.maintainView(now)
	}

	n.applyControlEffects(now)
	if n.control.membership.Deadline() <= now {
		n.control.membership.Tick(now)
		n.applyControlEffects(now)
	}

	n.renewLease()
	n.publishBrokenLinks(now)
	if n.view.Load() != nil { // do not cut links before the first View, which is slow if many nodes start at once
		n.Peers.CheckReachability(n.control.heartbeat, now)
	}

	n.finishTruncations(now)
	return min(n.control.heartbeat.Deadline(), n.control.membership.Deadline(), n.control.sealer.Poll(now))
}

// renewLease publishes the lease's expiry. If the node has just regained its lease, the parked
// requests run immediately.
func (n *Node) renewLease() {
	until, ordinaryUntil := n.control.heartbeat.LeaseExpiries(n.control.membership.View())
	n.ordinaryExpiry.Store(int64(ordinaryUntil))
	now := n.host.Now()
	isOutOfService := n.withdrawn.Load() || n.Records()[n.id].IsRemoved() || !n.control.liveness.MayServe(now)
	isOutOfService = isOutOfService || now < n.disputedUntil
	if n.control.membership.Frozen() || n.control.saidGoodbye || n.fatalProblem.Load() != nil || isOutOfService {
		until = 0
	}

	if regained := n.setLeaseExpiry(now, until); !regained {
		return
	}

	n.recordServingTime(now)
	for _, ns := range n.namespaces {
		ns.tickShards(nil)
	}
}

// applyControlEffects applies the effects of the heartbeat and membership cores until none remain. The loop
// ends because each core reacts to a change in the other at most once.
func (n *Node) applyControlEffects(now cluster.Instant) {
	for {
		hb := n.control.heartbeat.TakeEffects()
		if hb.PeersChanged {
			n.checkLiveness(now)
		}
		if hb.PeersChanged || hb.ClocksChanged {
			n.checkClock(now)
		}
		if hb.PeersChanged {
			n.updateLivePeers(now)
		}

		ms := n.control.membership.TakeEffects()
		n.applyMembershipEffects(now, &ms)
		n.applyHeartbeatEffects(&hb)

		heartbeatIsIdle := len(hb.Heartbeats) == 0 && len(hb.Events) == 0 && !hb.PeersChanged && !hb.ClocksChanged
		membershipIsIdle := ms.Persist == nil && ms.Commit == nil && len(ms.Send) == 0
		if heartbeatIsIdle && membershipIsIdle {
			return
		}
	}
}

// updateLivePeers passes the live peers to the membership core, and updates the Host's connections.
func (n *Node) updateLivePeers(now cluster.Instant) {
	heard := n.control.heartbeat.Peers()
	peers := make([]membership.Peer, 0, len(heard))
	addrs := make(map[cluster.NodeID]string, len(heard))
	for _, p := range heard {
		if !n.control.liveness.Excludes(p.Member.Node) {
			peers = append(peers, membership.Peer(p))
		}
		addrs[p.Member.Node] = p.Member.Addr
	}

	// Cut peers and silent members of the View do not count as live, but keep their connections.
	for _, m := range n.control.heartbeat.CutPeers() {
		addrs[m.Node] = m.Addr
	}
	if v := n.control.membership.View(); v != nil {
		for _, m := range v.Members {
			if _, ok := addrs[m.Node]; !ok && m.Node != n.id {
				addrs[m.Node] = m.Addr
			}
		}
	}

	n.publishLivePeers()
	n.host.Connect(addrs)
	n.control.membership.SetPeers(now, peers)
}

// publishLivePeers publishes the live peers for status and migration.
func (n *Node) publishLivePeers() {
	hp := n.control.heartbeat.Peers()
	n.livePeers.Store(&PeerSnapshot{Peers: hp, Broken: n.control.heartbeat.BrokenLinks(n.host.Now())})
	n.confirmCommittedPeers(hp)
}

// publishBrokenLinks publishes the broken links every linkCheckInterval.
func (n *Node) publishBrokenLinks(now cluster.Instant) {
	if now < n.control.nextLinkCheck {
		return
	}
	n.control.nextLinkCheck = now.Add(linkCheckInterval)
	broken := n.control.heartbeat.BrokenLinks(now)
	if h := n.livePeers.Load(); h != nil && !slices.Equal(h.Broken, broken) {
		n.livePeers.Store(&PeerSnapshot{Peers: h.Peers, Broken: broken})
	}
}

// confirmCommittedPeers notifies the migration core of the members that have committed the current View.
func (n *Node) confirmCommittedPeers(peers []heartbeat.Peer) {
	v := n.view.Load()
	if v == nil || n.frozen.Load() {
		return
	}
	for i := range peers {
		if peers[i].View != v.Key {
			continue
		}
		for _, ns := range n.namespaces {
			ns.confirmMemberCommitted(peers[i].Member.Node)
		}
	}
}

func (n *Node) applyHeartbeatEffects(e *heartbeat.Effects) {
	for i := range e.Heartbeats {
		n.addRevisions(e.Heartbeats[i].Heartbeat)
		n.host.SendHeartbeat(&e.Heartbeats[i])
	}
	if e.Announcement != nil {
		n.addRevisions(e.Announcement)
		n.host.MulticastHeartbeat(e.Announcement)
	}

	for i := range e.Events {
		ev := &e.Events[i]
		n.host.OnHeartbeatEvent(ev)
		if ev.Kind == heartbeat.PeerLeft {
			n.control.goodbyes[ev.Node] = ev.View
		}
		switch ev.Kind {
		case heartbeat.PeerSilent, heartbeat.PeerPortClosed, heartbeat.PeerLeft, heartbeat.PeerRestarted:
			n.PeerDisconnected(ev.Node)
		}
	}

	if e.DuplicateSelfAddr != "" && n.fatalProblem.Load() == nil {
		text := "another node at " + e.DuplicateSelfAddr + " already uses the ID " + n.id.String() + ": give this node a different --node-id"
		n.fatalProblem.Store(&text)
		n.log.Error("duplicate node id", "other", e.DuplicateSelfAddr)
		n.host.Stop(text)
	}
}

// applyMembershipEffects applies effects in the order that membership.Effects requires. For a commit, that takes several
// iterations; see install.go. Promises are not stored on their own, because they end with the process.
func (n *Node) applyMembershipEffects(now cluster.Instant, e *membership.Effects) {
	switch {
	case e.Commit != nil:
		n.control.install = &installation{effects: *e}
		n.advanceDiskWork()
		return
	case n.control.install == nil:
		frozen := n.control.membership.Frozen()
		n.frozen.Store(frozen)
		n.control.heartbeat.SetView(now, n.control.membership.View(), frozen)
	}
	n.sendViewMessages(e.Send)
}

// Freeze implements membership.Host. It stops everything that could change a replica or acknowledge
// a write, and returns this node's report.
func (n *Node) Freeze(ballot cluster.ViewKey, members []cluster.Member) []byte {
	n.frozen.Store(true)
	n.DropLease()
	n.control.heartbeat.Freeze() // stop granting leases, so that the lease limits sent with the report (wire.Fence) stay valid
	n.host.OnFreeze(ballot)
	n.control.sealer.Close()
	return n.freezeAndReport(members)
}

// GrantedLeaseExpiry implements membership.Host. It returns the expiry of the lease granted to a node. The expiry is extended
// for a member whose heartbeat interval, and thus lease, is longer than this node's.
func (n *Node) GrantedLeaseExpiry(node cluster.NodeID, inc cluster.Incarnation) cluster.Instant {
	until := n.control.heartbeat.GrantedLeaseExpiry(node, inc)
	if x := n.numbering.Load(); until != 0 && x != nil && x.View.Has(node, inc) && !planted.Is(planted.OwnLeaseAssumed) {
		theirLease := x.Members[x.View.Index(node)].Lease
		return until.Add(max(0, theirLease-n.control.heartbeat.LeaseDuration()))
	}
	return until
}

// IsPortClosed implements membership.Host.
func (n *Node) IsPortClosed(node cluster.NodeID) bool { return n.control.heartbeat.IsPortClosed(node) }
