package sim

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/inflight"
	"headroom/node/internal/member"
	"headroom/node/internal/member/framing"
	"headroom/node/internal/member/progress"
	"headroom/node/internal/protocol/heartbeat"
	"headroom/node/internal/protocol/membership"
	"headroom/node/wire"
)

// process is one incarnation of a node. It holds the member.Node, which has all the protocol logic,
// and implements member.Host on the simulated clock, network and disks. Work that has its own
// goroutine in production runs here as scheduled events.
type process struct {
	n                *Node
	d                *DataPlane // nil if the node has no namespaces
	inc              cluster.Incarnation
	core             *member.Node
	namespaces       []*namespace     // by index in DataConfig.Namespaces
	openedNamespaces []*namespace     // by member.Namespace.ID; omits the namespaces removed from the configuration
	budget           *inflight.Budget // too large to run out; CheckStores uses it to detect leaked bytes
	links            []*linkHost      // the XDR links to other clusters

	controlTurnAt  cluster.Instant // the control plane's next turn
	migrateAt      cluster.Instant // the next turn of migrations
	sweepAt        cluster.Instant // the next sweep of requests in flight, or Never if there are none
	pushMapAt      cluster.Instant // when the map is next pushed to the clients
	sendProgressAt cluster.Instant // when the node next reports its progress to the others
	reapAt         cluster.Instant // the reaper's next pass

	postedFuncs    []func(now cluster.Instant)
	delayedSyncs   []func() // each completes a RunInBackground call that Node.DelaySyncs has delayed
	conns          map[inboundKey]*nodeConn
	relayedView    cluster.ViewKey     // the View of the reply that is being relayed, or zero
	lastMapMessage framing.Message     // the last partition map sent to a client
	lastParsedMap  *wire.Map           // the parsed form of lastMapMessage
	suspendRead    func(time.Duration) // suspends the current read, or nil; see coroutines.go
	suspendWrite   func(time.Duration) // suspends the current function of RunInBackground, or nil
	sleepers       map[any]func()      // the function that cancels each sleeping coroutine, by stream
	mastersChanged bool                // a master has changed since the last checkMasters
}

// wallClockStart is the true time at the start of the world, in nanoseconds since the
// epoch.
const wallClockStart = int64(1_800_000_000) * int64(time.Second)

func newProcess(n *Node) *process {
	d := n.w.data
	if n.proc != nil && d != nil {
		d.cleanUpProcess(n.proc)
	}

	p := &process{
		n:              n,
		d:              d,
		inc:            n.Inc,
		conns:          map[inboundKey]*nodeConn{},
		sleepers:       map[any]func(){},
		budget:         inflight.New(1 << 40),
		migrateAt:      cluster.Never,
		sweepAt:        cluster.Never,
		pushMapAt:      cluster.Never,
		sendProgressAt: cluster.Never,
		reapAt:         cluster.Never,
	}

	cfg := member.Config{
		Node:           n.ID,
		Inc:            n.Inc,
		Cluster:        "sim",
		DefaultTimeout: opTimeout,
		Host:           p,
		Rand:           n.newRand,
		Log:            slog.New(logHandler{n: n}),
	}
	if i := int(n.ID) - 1; i < len(n.w.cfg.Racks) {
		cfg.Rack = n.w.cfg.Racks[i]
	}
	cfg.InFlightBudget = p.budget
	cfg.Witness = n.w.cfg.Witness == n.ID
	if d != nil {
		p.sendProgressAt = 0
		cfg.MaxAbsence = d.cfg.MaxAbsence
		cfg.SharePlan = d.sharedViewPlan
		cfg.NewTable = d.sharedTable
		cfg.ClockTolerance = d.clockTolerance()
		cfg.ClusterNumber, cfg.XDRAcceptRules = d.xdrCluster.xdrIdentity()
		cfg.Dir = nodeDir{d.reopenStateDir(n, nodeFilesNamespaceIndex), n}
	}

	p.core = member.New(cfg)
	if d == nil { // the world simulates only the control plane
		return p
	}

	d.openNamespaces(p)
	if d.cfg.SkipSearch {
		p.core.Identity.SkipSearch()
	}
	if d.cfg.FillDelay > 0 {
		p.core.SetFillDelay(d.cfg.FillDelay)
	}
	d.xdrCluster.openLinks(p)
	if d.cfg.ReapEvery > 0 {
		p.reapAt = n.Now().Add(d.cfg.ReapEvery)
	}
	d.resetClientLinks(n)
	return p
}

// alive reports whether the process still exists. A paused process counts as alive.
func (p *process) alive() bool { return p.n.Up && p.n.Inc == p.inc }

// view returns the View that the process has committed.
func (p *process) view() *cluster.View { return p.core.View() }

func (p *process) Now() cluster.Instant { return p.n.Now() }

func (p *process) Clocks() (cluster.Instant, int64) {
	return p.n.Now(), wallClockStart + int64(p.n.w.now) + int64(p.n.WallOffset+p.n.clockJump)
}

func (p *process) SendHeartbeat(o *heartbeat.Outgoing) {
	if p.alive() {
		p.n.sendHeartbeat(o)
	}
}

func (p *process) MulticastHeartbeat(b *wire.Heartbeat) { p.n.multicastHeartbeat(b) }

// Connect implements member.Host. Simulated connections open on first use.
func (p *process) Connect(map[cluster.NodeID]string) {}

func (p *process) Send(to cluster.NodeID, c framing.TrafficClass, h wire.Header, m framing.Message) bool {
	return p.send(to, channel{class: c}, h, m)
}

func (p *process) SendStriped(to cluster.NodeID, c framing.TrafficClass, key int, h wire.Header, m framing.Message) bool {
	return p.send(to, channel{c, p.n.w.Net.stripeFor(p.n.ID, to, key)}, h, m)
}

func (p *process) ForwardingStripe(to cluster.NodeID, key int) int {
	return p.n.w.Net.stripeFor(p.n.ID, to, key)
}

func (p *process) send(to cluster.NodeID, ch channel, h wire.Header, m framing.Message) bool {
	if !p.alive() {
		return false
	}
	if ch.class == framing.Datagram {
		return p.sendDatagram(to, h, m)
	}
	return p.n.send(to, ch, h.Kind, p.n.w.encode(p.n.w.encodeHeader(ch.class, h), m))
}

func (p *process) CanReach(peer cluster.NodeID) bool { return p.n.w.Net.canReach(p.n.ID, peer) }

func (p *process) Reconnect(peer cluster.NodeID) { p.n.w.Net.reconnect(p.n.ID, peer) }

func (p *process) Persist(st *membership.State) bool {
	if !p.passCrashPoint() {
		return false
	}
	p.n.Disk = *st
	return p.passCrashPoint()
}

func (p *process) StoreReplicaStatesNow(s *member.Namespace) {
	own := p.openedNamespaces[s.ID()]
	p.waitForDevice(own.volume)
	if !p.passCrashPoint() {
		return
	}
	own.storeReplicaStates()
	own.DurabilityGate.Release()
}

// RunInBackground implements member.Host. It runs f after the time that a file write takes.
func (p *process) RunInBackground(f func()) {
	finish := p.runAfter(p.n.randomFileWriteTime()+p.n.randomSyncDelay(), f)
	if p.n.syncDelay > 0 {
		p.delayedSyncs = append(p.delayedSyncs, finish)
	}
}

// RunSoon implements member.Host.
func (p *process) RunSoon(f func()) { p.runAfter(p.randomYieldTime(), f) }

// StoreInBackground implements member.Host. Node.DelaySyncs does not apply, so that a View can overtake the other writes.
func (p *process) StoreInBackground(f func()) { p.runAfter(p.n.randomFileWriteTime(), f) }

// runAfter runs f once, after d or when the returned function is called, unless the process has ended by then.
func (p *process) runAfter(d time.Duration, f func()) (finish func()) {
	once := sync.OnceFunc(func() { p.runBlocking(f) })
	finish = func() {
		if !p.alive() {
			return
		}
		p.n.deliver(p, func() {
			if p.alive() {
				once()
				p.n.scheduleTick()
			}
		})
	}
	p.n.w.After(d, finish)
	return finish
}

func (p *process) Fetch(s *member.Namespace, f member.Fetch) bool {
	return p.openedNamespaces[s.ID()].startFetch(f)
}

func (p *process) Post(f func(now cluster.Instant)) bool {
	p.postedFuncs = append(p.postedFuncs, f)
	p.controlTurnAt = min(p.controlTurnAt, p.n.Now())
	return true
}

func (p *process) WakeMigration(*member.Namespace) {
	p.migrateAt = min(p.migrateAt, p.n.Now().Add(p.randomYieldTime()))
}

func (p *process) PushMap(urgent bool) {
	if p.d == nil {
		return
	}
	d := member.MapPushDelay
	if urgent {
		d = 0
	}
	p.pushMapAt = min(p.pushMapAt, p.n.Now().Add(d))
	p.mastersChanged = true
}

func (p *process) StoreReplicaStatesSoon(s *member.Namespace) {
	p.openedNamespaces[s.ID()].scheduleEarlyStateStore()
}

func (p *process) OnHeartbeatEvent(e *heartbeat.Event) { p.n.recordDetectorEvent(*e) }

func (p *process) OnFreeze(ballot cluster.ViewKey) { p.n.recordAcceptedBallot(ballot) }

func (p *process) OnCommit(c *wire.Commit) { p.n.recordCommit(c) }

// Stop implements member.Host: the process ends when it is done with this turn.
func (p *process) Stop(reason string) {
	p.n.w.After(0, func() {
		if p.alive() {
			p.n.stopDuplicate(reason)
		}
	})
}

// Leave implements member.Host.
func (p *process) Leave(reason string) {
	p.n.w.After(0, func() {
		if !p.n.w.rostersConflict {
			p.n.w.fail("node%d left the cluster, but no conflicting rosters were forced: %s", p.n.ID, reason)
		}
		if p.alive() {
			p.d.Leave(p.n, time.Hour)
		}
	})
}

// receiveHeartbeat handles a heartbeat, and reports whether the control plane needs a turn before
// the next scheduled one.
func (p *process) receiveHeartbeat(m *wire.Heartbeat, from string) bool {
	p.core.ResetSleepBaseline(p.Clocks())
	return p.core.ReceiveHeartbeat(p.n.Now(), m, from) < p.controlTurnAt
}

// runControlTurn runs the functions queued by Post and one turn of the control plane, and sets the time of the
// next turn.
func (p *process) runControlTurn() {
	p.core.ResetSleepBaseline(p.Clocks())
	for len(p.postedFuncs) > 0 {
		f := p.postedFuncs[0]
		p.postedFuncs = p.postedFuncs[1:]
		f(p.n.Now())
	}
	p.controlTurnAt = cluster.Never
	p.controlTurnAt = min(p.controlTurnAt, p.core.RunControlPlane(p.n.Now())) // RunControlPlane may call Post
	if len(p.postedFuncs) > 0 {
		p.controlTurnAt = p.n.Now()
	}
}

// deadline returns the time at which tick must next be called.
func (p *process) deadline() cluster.Instant {
	at := min(p.controlTurnAt, p.migrateAt, p.sweepAt, p.pushMapAt, p.sendProgressAt, p.reapAt)
	for _, s := range p.namespaces {
		if s.volume != nil {
			at = min(at, s.volume.flushAt, s.volume.storeStatesAt)
		}
	}
	for _, l := range p.links {
		at = min(at, l.turnAt)
	}
	return at
}

// tick runs all due work that background goroutines perform in a real node.
func (p *process) tick(now cluster.Instant) {
	if now >= p.controlTurnAt {
		p.n.runControlTurn()
	}
	if now >= p.migrateAt {
		p.migrate()
	}
	if now >= p.sweepAt {
		p.sweepAt = cluster.Never
		p.scheduleSweep(p.core.SweepRequests())
	}
	for _, s := range p.namespaces {
		if s.volume != nil {
			s.runDeviceWork(now)
		}
	}
	for _, l := range p.links {
		l.tick(now)
	}
	if now >= p.pushMapAt {
		p.pushMapAt = cluster.Never
		p.core.PushMap()
	}
	if now >= p.sendProgressAt {
		p.sendProgressAt = now.Add(progress.SendEvery)
		p.core.SendProgress()
		p.compress(now)
	}
	if now >= p.reapAt {
		p.reapAt = now.Add(p.d.cfg.ReapEvery)
		p.reap()
	}
}

// afterEvent runs at the end of each event. It checks the masters and schedules flushes.
func (p *process) afterEvent() {
	if p.mastersChanged {
		p.mastersChanged = false
		p.d.checkMasters()
	}
	for _, s := range p.namespaces {
		s.scheduleFlush()
	}
}

// reap runs a whole pass of the reaper at once.
func (p *process) reap() {
	if p.d.cfg.PurgeTombstones && p.d.rand.IntN(16) == 0 {
		p.core.PurgeTombstones(p.d.rand.Float64())
	}
	for _, s := range p.namespaces {
		for _, pid := range p.d.usedPartitions {
			removed, buried := s.Reaper.Reap(pid, p.core.Clock.SafeMS(), p.d.cfg.TombstoneRetention)
			p.d.Stats.Reaped += removed
			p.d.Stats.Tombstoned += buried
			p.scheduleSweep(s.IsStrong() && buried > 0) // those deletes are writes, whose messages may be lost
		}
		s.sweepTruncated()
	}
}

// compress does a random part of the background work for compression, so that faults can interrupt a pass.
func (p *process) compress(now cluster.Instant) {
	if p.d == nil || !p.d.cfg.Compression || p.d.rand.IntN(4) > 0 {
		return
	}
	const speedup = 10 // a simulation lasts only a few of the engine's intervals
	for _, s := range p.openedNamespaces {
		s.store.SetCompression(p.d.rand.IntN(16) > 0)
		if p.d.rand.IntN(8) == 0 {
			_ = s.store.RetireDictionaries() // it fails only with an injected fault
		}
		for more := true; more; more = more && p.d.rand.IntN(32) > 0 {
			more, _ = s.store.Compress(speedup * time.Duration(now))
		}
		if s.store.Compression().Ratio > 1 {
			p.d.Stats.CompressedRounds++
		}
	}
}

// scheduleSweep schedules the next sweep of the requests in flight, if busy is set.
func (p *process) scheduleSweep(busy bool) {
	if p.sweepAt == cluster.Never && busy {
		p.sweepAt = p.n.Now().Add(member.SweepEvery)
	}
}

// migrate advances the migrations of all namespaces, and schedules their next turn.
func (p *process) migrate() {
	now := p.n.Now()
	p.migrateAt = cluster.Never
	for _, s := range p.namespaces {
		busy, deadline := s.TickMigration(now)
		if busy {
			deadline = now.Add(p.randomYieldTime())
		} else if deadline != cluster.Never {
			deadline = max(deadline, now.Add(time.Millisecond))
		}
		p.migrateAt = min(p.migrateAt, deadline)
	}
}

// randomYieldTime returns a short random delay. It models the time for which other goroutines run between two
// steps of a migration.
func (p *process) randomYieldTime() time.Duration {
	return time.Duration(10+p.d.rand.IntN(200)) * time.Microsecond
}

func (p *process) close() {
	for _, end := range p.sleepers {
		end()
	}
	clear(p.sleepers)
	for _, s := range p.namespaces {
		s.store.Close()
	}
}

// logHandler forwards a node's log records to the log of the World.
type logHandler struct {
	n *Node
}

func (h logHandler) Enabled(_ context.Context, l slog.Level) bool {
	return l >= slog.LevelError || (h.n.w.cfg.Log != nil && l >= slog.LevelWarn)
}

func (h logHandler) Handle(_ context.Context, r slog.Record) error {
	text := r.Message
	r.Attrs(func(a slog.Attr) bool {
		text += " " + a.String()
		return true
	})
	h.n.w.logf("node%d logs: %s", h.n.ID, text)
	return nil
}

func (h logHandler) WithAttrs([]slog.Attr) slog.Handler { return h }

func (h logHandler) WithGroup(string) slog.Handler { return h }
