package sim

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/member"
	"headroom/node/internal/member/framing"
	"headroom/node/internal/protocol/heartbeat"
	"headroom/node/internal/protocol/membership"
	"headroom/node/wire"
)

// Node is a simulated host. It runs one process at a time, and has a disk that survives restarts.
type Node struct {
	w         *World
	ID        cluster.NodeID
	hostIndex int // the node's index in World.Nodes and World.addrs

	Up       bool
	Paused   bool
	leaving  bool
	HostDown bool // the whole host has crashed, so the closed port is not reported
	Inc      cluster.Incarnation
	Started  cluster.Instant // the world time at which the node's monotonic clock started

	Heartbeat  *heartbeat.Core
	Membership *membership.Core
	proc       *process // the current or last process; nil before the first

	Disk membership.State // survives crashes
	// Seeds, if set, replaces the seeds of the World from the next Start on.
	Seeds []string
	// ClockDriftPPM is how much faster than true time the host's clock runs, in parts
	// per million, at most maxDriftPPM either way. Set it before Start.
	ClockDriftPPM int64
	Interval      time.Duration // the heartbeat interval from the next Start on; zero means Config.Interval
	WallOffset    time.Duration // how far the host's wall clock is ahead of the true time
	clockJump     time.Duration // the offset that jumpClock has added to WallOffset; Start resets it

	syncDelay           time.Duration // the longest extra time that a sync in the background takes
	failTimesFileWrites bool          // writes of nodetime.TimesFile fail

	cpu                          processor
	slowness                     Slowness
	slownessBeganAt              cluster.Instant
	hasSlowLink                  bool            // slowness affects the network
	uplinkFreeAt, downlinkFreeAt cluster.Instant // when each SlowLink has sent all its packets

	pausedAt         cluster.Instant
	clocksSuspended  bool            // the current pause also stops the node's clocks
	inbox            []queuedMessage // the messages that arrived during a pause
	maxHandlingDelay time.Duration   // the longest delay before the node handles a message
	backlogEndsAt    cluster.Instant // when the node handles the last delayed message
	nextTickAt       cluster.Instant // the world time of the next tick, or Never
	timerAt          cluster.Instant // the world time of the next scheduled onTimer, or Never
	timerFunc        func()          // the method value n.onTimer, allocated once
	acceptedBallot   cluster.ViewKey // the newest ballot accepted in this incarnation
	acceptedAt       cluster.Instant // when acceptedBallot was accepted, on the node's own clock
	frozeAt          cluster.Instant // the world time at which the node first accepted a ballot after its last View
	newestCommitted  cluster.ViewKey // the newest View committed in any incarnation
	// DetectorEvents counts the failure detector's events by kind.
	DetectorEvents map[heartbeat.EventKind]int
	Commits        []CommitRecord // the commits of this incarnation
	LongestFreeze  time.Duration  // longest time from an acceptance to a commit
}

// CommitRecord records when a node adopted a View.
type CommitRecord struct {
	At   cluster.Instant // world time
	View *cluster.View
}

// maxInboxMessages bounds the datagrams and frames kept for a paused node, as socket
// buffers do. Heartbeats beyond the limit are lost. Frames are never dropped, because
// flow control blocks their sender.
const maxInboxMessages = 4096

func (n *Node) addr() string { return n.w.addrs[n.hostIndex] }

// Now returns the time on the node's own monotonic clock. The clock starts at 1 ns, because a zero Instant often
// means unset.
func (n *Node) Now() cluster.Instant {
	d := int64(n.w.now.Sub(n.Started))

	// The drift is d*ClockDriftPPM/partsPerMillion, computed in two parts so that the product cannot overflow.
	return cluster.Instant(d+d/partsPerMillion*n.ClockDriftPPM+d%partsPerMillion*n.ClockDriftPPM/partsPerMillion) + 1
}

const partsPerMillion = 1_000_000

// worldTime converts a time on the node's own clock to world time, rounding up.
func (n *Node) worldTime(at cluster.Instant) cluster.Instant {
	// This inverts Now. The divisions there and here each lose less than 1 ns, which the added 2 ns make up for.
	d := int64(at - 1)
	if n.ClockDriftPPM != 0 {
		d = d/(partsPerMillion+n.ClockDriftPPM)*partsPerMillion +
			d%(partsPerMillion+n.ClockDriftPPM)*partsPerMillion/(partsPerMillion+n.ClockDriftPPM) + 2
	}
	return n.Started.Add(time.Duration(d))
}

// Start starts the process in a new incarnation.
func (n *Node) Start() {
	if n.Up {
		return
	}

	n.Inc++
	n.Up = true
	n.Paused = false
	n.HostDown = false
	n.leaving = false
	n.Started = n.w.now
	n.inbox = nil
	n.Commits = nil
	n.acceptedBallot = cluster.ViewKey{}
	n.clockJump = 0
	n.DetectorEvents = map[heartbeat.EventKind]int{}

	n.proc = newProcess(n)
	n.proc.core.Join(member.JoinConfig{
		Addr:     n.addr(),
		Seeds:    n.seeds(),
		Announce: n.w.cfg.Multicast,
		Interval: cmp.Or(n.Interval, n.w.cfg.Interval),
		State:    n.Disk,

		MaxProbation: cmp.Or(n.w.cfg.MaxProbation, shortProbation),
	})
	n.Heartbeat = n.proc.core.Heartbeat()
	n.Membership = n.proc.core.Membership()

	n.w.addToTrace("start", uint64(n.ID), uint64(n.Inc))
	n.w.logf("node%d starts, incarnation %d", n.ID, n.Inc)
	n.runControlTurn()
	n.scheduleTick()
}

func (n *Node) newRand() *rand.Rand {
	return rand.New(rand.NewPCG(n.w.rand.Uint64(), n.w.rand.Uint64()))
}

func (n *Node) seeds() []string {
	if n.w.cfg.NoSeeds || n.Seeds != nil {
		return n.Seeds
	}
	k := n.w.cfg.Seeds
	if k == 0 {
		k = len(n.w.Nodes)
	}
	var s []string
	for _, m := range n.w.Nodes[:min(k, len(n.w.Nodes))] {
		s = append(s, m.addr())
	}
	return s
}

// Crash kills the process and, if host is set, its whole machine.
func (n *Node) Crash(host bool) {
	if !n.Up {
		return
	}

	n.Up = false
	n.Paused = false
	n.HostDown = host
	n.inbox = nil
	n.cpu = processor{}
	n.nextTickAt = cluster.Never
	n.w.addToTrace("crash", uint64(n.ID))
	n.w.logf("node%d crashes", n.ID)
}

// Pause stops the process as SIGSTOP does.
func (n *Node) Pause() {
	if n.Up && !n.Paused {
		n.Paused, n.pausedAt = true, n.w.now
		n.clocksSuspended = n.w.cfg.PausesStopClocks && n.w.rand.IntN(2) == 0
		n.nextTickAt = cluster.Never
		n.inbox, n.cpu.queue = n.cpu.queue, nil
		n.w.addToTrace("pause", uint64(n.ID))
		n.w.logf("node%d is paused", n.ID)
	}
}

// Resume continues a paused process. All queued messages arrive at once.
func (n *Node) Resume() {
	if !n.Up || !n.Paused {
		return
	}

	n.Paused = false
	if n.clocksSuspended {
		n.Started = n.Started.Add(n.w.now.Sub(n.pausedAt))
		n.WallOffset -= n.w.now.Sub(n.pausedAt)
		n.w.logf("node%d did not notice that it was paused", n.ID)
	}
	n.w.addToTrace("resume", uint64(n.ID))
	n.w.logf("node%d resumes", n.ID)

	waiting := n.inbox
	n.inbox = nil
	if n.w.data != nil {
		waiting = n.shuffleInbox(waiting)
	}
	for _, a := range waiting {
		if n.Up && !n.Paused {
			n.runOnCPU(a.stream, a.fn)
		}
	}

	n.runControlTurn()
	n.scheduleTick()
}

// shuffleInbox shuffles the queued messages, keeping their order within each connection, as in a
// process that has one goroutine per connection. Half of the time, the timers fire first.
func (n *Node) shuffleInbox(waiting []queuedMessage) []queuedMessage {
	if n.w.rand.IntN(2) == 0 {
		n.tick()
	}
	var streams []any
	queues := map[any][]queuedMessage{}
	for _, a := range waiting {
		if queues[a.stream] == nil {
			streams = append(streams, a.stream)
		}
		queues[a.stream] = append(queues[a.stream], a)
	}
	out := make([]queuedMessage, 0, len(waiting))
	for len(streams) > 0 {
		i := n.w.rand.IntN(len(streams))
		q := queues[streams[i]]
		k := 1 + n.w.rand.IntN(len(q))
		out, queues[streams[i]] = append(out, q[:k]...), q[k:]
		if k == len(q) {
			streams = slices.Delete(streams, i, i+1)
		}
	}
	return out
}

// Leave stops the process as SIGTERM does. The process exits after the duration drain.
func (n *Node) Leave(drain time.Duration) {
	if !n.Up || n.Paused {
		return
	}
	n.leaving = true
	n.w.logf("node%d is leaving", n.ID)
	n.proc.core.BeginLeaving()
	n.runControlTurn()
	n.scheduleTick()
	inc := n.Inc
	n.w.After(drain, func() {
		if n.Up && n.Inc == inc && !n.Paused {
			n.proc.core.SendGoodbye(n.Now())
			n.runControlTurn()
			n.Crash(false)
		}
	})
}

// queuedMessage is a message that is queued for a paused process. Messages of one stream keep their order.
type queuedMessage struct {
	stream any
	fn     func()
}

// datagramStream is the stream of heartbeats and other datagrams. It is the only stream that drops messages
// when a paused node's inbox is full.
const datagramStream = "datagrams"

// deliver runs fn as an event of the node's process. If the process is paused, fn waits until the process resumes.
func (n *Node) deliver(stream any, fn func()) {
	if !n.Paused {
		n.runOrDelay(stream, fn)
		return
	}
	if stream != datagramStream || len(n.inbox) < maxInboxMessages {
		n.inbox = append(n.inbox, queuedMessage{stream, fn})
	}
}

// deliversNow reports whether deliver would run its function immediately. Hot paths check this
// first to avoid allocating a closure.
func (n *Node) deliversNow() bool {
	return !n.Paused && n.maxHandlingDelay == 0 && n.w.now >= n.backlogEndsAt && !n.isBusy()
}

// runOrDelay queues fn for the CPU immediately or, on a slow node, after a delay.
func (n *Node) runOrDelay(stream any, fn func()) {
	if n.maxHandlingDelay == 0 && n.w.now >= n.backlogEndsAt {
		n.runOnCPU(stream, fn)
		return
	}
	at := n.w.now
	if n.maxHandlingDelay > 0 {
		at = at.Add(time.Duration(n.w.rand.Int64N(int64(n.maxHandlingDelay))))
	}
	// All streams share one queue, which keeps each stream in order, as in a process short of CPU.
	n.backlogEndsAt = max(n.backlogEndsAt, at)
	inc := n.Inc
	n.w.scheduleAt(n.backlogEndsAt, func() {
		switch {
		case !n.Up || n.Inc != inc:
		case n.Paused:
			n.inbox = append(n.inbox, queuedMessage{stream, fn})
		default:
			n.runOnCPU(stream, fn)
		}
	})
}

func (n *Node) receiveHeartbeat(b []byte, from string) {
	p, err := wire.ParseHeartbeat(b)
	if err != nil {
		n.w.fail("node%d received an invalid heartbeat: %v", n.ID, err)
		return
	}
	n.w.addToTrace("pulse", uint64(n.ID), uint64(p.Node), p.Seq)
	if n.proc.receiveHeartbeat(p, from) {
		n.runOrDelayControlTurn()
	} else {
		n.scheduleTick()
	}
}

// handlePortClosed tells the process that a heartbeat to a peer met a closed port.
func (n *Node) handlePortClosed(to cluster.NodeID) {
	n.w.addToTrace("refused", uint64(n.ID), uint64(to))
	n.proc.core.PortRefused(n.Now(), to)
	n.runOrDelayControlTurn()
}

func (n *Node) receiveFrame(c *conn, from inboundKey, kind wire.Kind, payload []byte) {
	c.unreadFrames--
	n.w.addToTrace("frame", uint64(n.ID), uint64(from.node), uint64(kind))
	n.proc.receive(from, kind, payload, c.unreadFrames)
	if n.w.OnFrame != nil {
		n.w.OnFrame(kind)
	}

	isMigration := from.class == framing.Bulk
	isAgreement := from.class == framing.Control && kind != wire.KindProgress
	if isAgreement || isMigration {
		n.markCrashPoint(isMigration)
	}

	if from.class == framing.Control {
		n.runOrDelayControlTurn()
	} else {
		n.scheduleTick()
	}
}

// send sends a frame to another node, and reports whether the connection accepted it.
// NetConfig.SendFailure does not apply to the response to a forwarded request, a write or a query, which
// returns on the request's connection and is lost only with that connection.
func (n *Node) send(to cluster.NodeID, ch channel, kind wire.Kind, payload []byte) bool {
	if to < 1 || int(to) > n.w.cfg.Nodes {
		return false
	}
	isResponse := kind == wire.KindReply || kind == wire.KindReplicated || kind == wire.KindResolved
	if ch.class != framing.Control && !isResponse && n.w.Net.chance(n.w.Net.cfg.SendFailure) {
		return false
	}
	if n.w.Net.Drop != nil && n.w.Net.Drop(n.ID, to, kind, payload) {
		return false
	}
	if n.w.Net.isClosed(n.ID, to) {
		return false
	}
	if n.w.Net.stallIfBlocked(connDirection{n.ID, to, ch}, len(payload)) {
		return true
	}
	n.w.Net.sendFrame(n, n.w.resolveDestination(n, to), ch, kind, payload)
	return true
}

// recordAcceptedBallot records that the node has accepted a ballot, and asserts that ballots increase.
func (n *Node) recordAcceptedBallot(ballot cluster.ViewKey) {
	if ballot.Compare(n.acceptedBallot) <= 0 {
		n.w.fail("node%d accepted ballot %v, which is not higher than its accepted ballot %v", n.ID, ballot, n.acceptedBallot)
	}
	if v := n.View(); v == nil || v.Key == n.acceptedBallot {
		n.frozeAt = n.w.now
	}
	n.acceptedBallot, n.acceptedAt = ballot, n.Now()
}

// runOrDelayControlTurn runs a turn of the control plane, either immediately or after a short delay. The delay
// models a node that takes a burst of events from its queue before it acts on them.
func (n *Node) runOrDelayControlTurn() {
	if !n.w.Net.chance(n.w.Net.cfg.EventBatching) {
		n.runControlTurn()
		n.scheduleTick()
		return
	}
	inc := n.Inc
	n.w.After(time.Duration(n.w.rand.Int64N(int64(maxBatchDelay))), func() {
		if n.Up && n.Inc == inc && !n.Paused {
			n.runControlTurn()
			n.scheduleTick()
		}
	})
}

// maxBatchDelay is the longest time by which runOrDelayControlTurn delays a turn.
const maxBatchDelay = 3 * time.Millisecond

// runControlTurn runs one turn of the control plane if the node is up, and requests a check of the invariants.
func (n *Node) runControlTurn() {
	if n.Up && n.w.Err == nil {
		n.w.needsCheck = true
		n.proc.runControlTurn()
	}
}

// recordCommit records that the node adopts a View, and checks the commit.
func (n *Node) recordCommit(c *wire.Commit) {
	v := c.View
	n.Commits = append(n.Commits, CommitRecord{At: n.w.now, View: &v})
	n.LongestFreeze = max(n.LongestFreeze, n.Now().Sub(n.acceptedAt))
	n.w.addToTrace("commit", uint64(n.ID), v.Key.Counter, uint64(v.Key.Proposer))
	n.w.logf("node%d commits %v", n.ID, &v)
	n.w.checkCommit(n, c)
	if n.w.OnCommit != nil {
		n.w.OnCommit(n, &v)
	}
	n.compute(n.w.cfg.Hardware.ViewTime)
}

func (n *Node) recordDetectorEvent(e heartbeat.Event) {
	n.DetectorEvents[e.Kind]++
	if n.w.OnEvent != nil {
		n.w.OnEvent(n, e)
	}
	n.w.addToTrace("event", uint64(n.ID), uint64(e.Node), uint64(e.Kind))
	if e.Kind != heartbeat.PeerAppeared {
		n.w.logf("node%d: %v %v", n.ID, e.Node, e.Kind)
	}
}

func (n *Node) sendHeartbeat(o *heartbeat.Outgoing) {
	n.w.checkHeartbeat(n, o.Heartbeat)
	if i := slices.Index(n.w.addrs, o.Addr); i >= 0 {
		n.w.Net.sendHeartbeat(n, n.w.Nodes[i], o.Node, n.w.encode(nil, o.Heartbeat))
	}
}

// scheduleTick finishes an event: it charges its CPU time, runs the checks and schedules the next tick. Most events only
// postpone the tick. In that case the timer fires early, and onTimer rearms it.
func (n *Node) scheduleTick() {
	if !n.Up || n.Paused {
		return
	}
	n.compute(n.w.cfg.Hardware.EventTime)
	n.proc.afterEvent()
	n.nextTickAt = n.proc.deadline()
	if n.nextTickAt != cluster.Never {
		n.nextTickAt = max(n.w.now, n.worldTime(n.nextTickAt))
	}
	n.armTimer(n.nextTickAt)
}

// armTimer ensures that onTimer is called no later than at.
func (n *Node) armTimer(at cluster.Instant) {
	if at < n.timerAt {
		n.timerAt = at
		n.w.scheduleAt(at, n.timerFunc)
	}
}

// onTimer runs a tick if one is due.
func (n *Node) onTimer() {
	if n.timerAt != n.w.now {
		return // the timer was rearmed for an earlier time
	}
	n.timerAt = cluster.Never
	if n.nextTickAt > n.w.now {
		n.armTimer(n.nextTickAt)
		return
	}
	if n.isBusy() {
		n.awaitCPU()
		return
	}
	n.tick()
}

func (n *Node) tick() {
	n.proc.tick(n.Now())
	n.scheduleTick()
}

// Quiesce runs the admin command quiesce on the node.
func (n *Node) Quiesce() { n.quiesce(true) }

// Unquiesce undoes Quiesce.
func (n *Node) Unquiesce() { n.quiesce(false) }

func (n *Node) quiesce(on bool) {
	if !n.Up || n.Paused || n.proc.core.IsQuiesced() == on {
		return
	}
	what := "quiesced"
	if !on {
		what = "unquiesced"
	}
	n.w.addToTrace(what, uint64(n.ID))
	n.w.logf("node%d is %s", n.ID, what)
	_, _ = n.proc.core.Quiesce(on) // fails only if the node has no working device or is leaving
	n.runControlTurn()
	n.scheduleTick()
}

// View returns the View that the node has stored and installed, or nil.
func (n *Node) View() *cluster.View {
	if !n.Up {
		return nil
	}
	return n.proc.view()
}

// Serves reports whether the node may serve reads now: it has a View, is
// not frozen and holds a lease.
func (n *Node) Serves() bool {
	v := n.View()
	if v == nil {
		return false
	}
	isStoringNextView := v.Key != n.Membership.View().Key
	return !n.Membership.Frozen() && !isStoringNextView && n.Heartbeat.LeaseExpiry(v) > n.Now()
}
