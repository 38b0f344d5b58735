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
// and implements its Host with a virtual machine. Work that has its own goroutine in production
// runs here as scheduled events.
type process struct {
	n      *Node
	d      *Data // nil: the node has no namespaces
	inc    cluster.Incarnation
	core   *member.Node
	spaces []*space         // by index in DataConfig.Spaces
	opened []*space         // by member.Space.ID: without those that the node is configured to lack
	budget *inflight.Budget // never exhausted; CheckStores looks for leaks
	links  []*linkHost      // to other clusters

	turnAt  cluster.Instant // the control plane's next turn
	migAt   cluster.Instant // the next turn of migrations
	sweepAt cluster.Instant // Never while nothing is in flight
	pushAt  cluster.Instant // when the map is next pushed to the clients
	tellAt  cluster.Instant // when the node next reports its progress to the others
	reapAt  cluster.Instant // the reaper's next pass

	posted    []func(now cluster.Instant)
	delayed   []func() // complete the calls of Aside that Node.DelaySyncs has delayed
	conns     map[inboundKey]*nodeConn
	relayed   cluster.ViewKey     // the View of the reply that is being relayed, or zero
	pushed    framing.Message     // the last map that went to a client
	pushedMap *wire.Map           // that map, parsed
	tearing   func(struct{}) bool // see tear
	reads     map[any]func()      // by connection: cancels an interrupted read
	moved     bool                // a master has changed since the last checkMasters
}

// wallStart is the true time at the start of the world, in nanoseconds since the
// epoch.
const wallStart = int64(1_800_000_000) * int64(time.Second)

func newProcess(n *Node) *process {
	d := n.w.data
	if n.proc != nil && d != nil {
		d.retire(n.proc)
	}
	p := &process{
		n:       n,
		d:       d,
		inc:     n.Inc,
		conns:   map[inboundKey]*nodeConn{},
		reads:   map[any]func(){},
		budget:  inflight.New(1 << 40),
		migAt:   cluster.Never,
		sweepAt: cluster.Never,
		pushAt:  cluster.Never,
		tellAt:  cluster.Never,
		reapAt:  cluster.Never,
	}
	cfg := member.Config{
		Node:     n.ID,
		Inc:      n.Inc,
		Cluster:  "sim",
		Deadline: opTimeout,
		Host:     p,
		Rand:     n.newRand,
		Log:      slog.New(logHandler{n: n}),
	}
	if i := int(n.ID) - 1; i < len(n.w.cfg.Racks) {
		cfg.Rack = n.w.cfg.Racks[i]
	}
	cfg.InFlight = p.budget
	cfg.Witness = n.w.cfg.Witness == n.ID
	if d != nil {
		p.tellAt = 0
		cfg.MaxAbsence, cfg.Share, cfg.Table = d.cfg.MaxAbsence, d.share, d.table
		cfg.ClockTolerance = d.clockTolerance()
		cfg.Number, cfg.Accepts = d.linked.identity()
		cfg.Dir = nodeDir{d.votesDir(n, nodeFiles), n}
	}
	p.core = member.New(cfg)
	if d != nil {
		d.open(p)
		if d.cfg.FillDelay > 0 {
			p.core.SetFillDelay(d.cfg.FillDelay)
		}
		d.linked.openLinks(p)
		if d.cfg.ReapEvery > 0 {
			p.reapAt = n.Now().Add(d.cfg.ReapEvery)
		}
		d.resetClientLinks(n)
	}
	return p
}

// alive reports whether the process runs, or is paused.
func (p *process) alive() bool { return p.n.Up && p.n.Inc == p.inc }

// view is the View that the process has committed.
func (p *process) view() *cluster.View { return p.core.View() }

func (p *process) Now() cluster.Instant { return p.n.Now() }

func (p *process) Clocks() (cluster.Instant, int64) {
	return p.n.Now(), wallStart + int64(p.n.w.now) + int64(p.n.Wall+p.n.jumped)
}

func (p *process) SendPulse(o *heartbeat.Outgoing) {
	if p.alive() {
		p.n.sendHeartbeat(o)
	}
}

func (p *process) Announce(b *wire.Pulse) { p.n.announce(b) }

// Connect implements member.Host. Simulated connections open on first use.
func (p *process) Connect(map[cluster.NodeID]string) {}

func (p *process) Send(to cluster.NodeID, c framing.Class, h wire.Header, m framing.Message) bool {
	return p.send(to, channel{class: c}, h, m)
}

func (p *process) SendStriped(to cluster.NodeID, c framing.Class, key int, h wire.Header, m framing.Message) bool {
	return p.send(to, channel{c, p.n.w.Net.stripeFor(p.n.ID, to, key)}, h, m)
}

func (p *process) send(to cluster.NodeID, ch channel, h wire.Header, m framing.Message) bool {
	if !p.alive() {
		return false
	}
	if ch.class == framing.Note {
		return p.sendNote(to, h, m)
	}
	return p.n.send(to, ch, h.Kind, p.n.w.encode(p.n.w.header(ch.class, h), m))
}

func (p *process) Reaches(peer cluster.NodeID) bool { return p.n.w.Net.reaches(p.n.ID, peer) }

func (p *process) Reconnect(peer cluster.NodeID) { p.n.w.Net.reconnect(p.n.ID, peer) }

func (p *process) Persist(st *membership.State, durable bool) bool {
	if !durable {
		return true // assume that an unsynced write is always lost
	}
	if !p.survivesStep() {
		return false
	}
	p.n.Disk = *st
	return p.survivesStep()
}

func (p *process) KeepNow(s *member.Space) {
	if !p.survivesStep() {
		return
	}
	own := p.opened[s.ID()]
	own.storeChanged()
	own.Gate.Release()
}

// Aside implements member.Host. It runs f after the time that a file write takes.
func (p *process) Aside(f func()) (await func()) {
	once := sync.OnceFunc(f)
	finish := func() {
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
	p.n.w.After(fileWriteTime+p.n.syncLag(), finish)
	if p.n.syncDelay > 0 {
		p.delayed = append(p.delayed, finish)
	}
	return once
}

// fileWriteTime is the time that storing a file takes.
const fileWriteTime = 2 * time.Millisecond

func (p *process) Fetch(s *member.Space, f member.Fetch) bool { return p.opened[s.ID()].fetch(f) }

func (p *process) Post(f func(now cluster.Instant)) bool {
	p.posted = append(p.posted, f)
	p.turnAt = min(p.turnAt, p.n.Now())
	return true
}

func (p *process) Wake(*member.Space) { p.migAt = min(p.migAt, p.n.Now().Add(p.yieldTime())) }

func (p *process) PushMap(urgent bool) {
	if p.d == nil {
		return
	}
	d := member.MapDelay
	if urgent {
		d = 0
	}
	p.pushAt = min(p.pushAt, p.n.Now().Add(d))
	p.moved = true
}

func (p *process) Keep(s *member.Space) { p.opened[s.ID()].keepSoon() }

func (p *process) Event(e *heartbeat.Event) { p.n.noteEvent(*e) }

func (p *process) Frozen(ballot cluster.ViewKey) { p.n.froze(ballot) }

func (p *process) Commit(c *wire.Commit) { p.n.committed(c) }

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
func (p *process) receiveHeartbeat(m *wire.Pulse, from string) bool {
	p.core.Awake(p.Clocks())
	return p.core.Pulse(p.n.Now(), m, from) < p.turnAt
}

// turn runs one turn of the control plane.
func (p *process) turn() {
	p.core.Awake(p.Clocks())
	for len(p.posted) > 0 {
		f := p.posted[0]
		p.posted = p.posted[1:]
		f(p.n.Now())
	}
	p.turnAt = cluster.Never
	p.turnAt = min(p.turnAt, p.core.Turn(p.n.Now())) // Turn may call Post
	if len(p.posted) > 0 {
		p.turnAt = p.n.Now()
	}
}

// deadline is when tick is to be called next.
func (p *process) deadline() cluster.Instant {
	at := min(p.turnAt, p.migAt, p.sweepAt, p.pushAt, p.tellAt, p.reapAt)
	for _, s := range p.spaces {
		if s.vol != nil {
			at = min(at, s.vol.flushAt, s.vol.storeAt)
		}
	}
	for _, l := range p.links {
		at = min(at, l.turnAt)
	}
	return at
}

// tick runs the work of production's background loops that is due.
func (p *process) tick(now cluster.Instant) {
	if now >= p.turnAt {
		p.n.turn()
	}
	if now >= p.migAt {
		p.migrate()
	}
	if now >= p.sweepAt {
		p.sweepAt = cluster.Never
		p.scheduleSweep(p.core.Sweep())
	}
	for _, s := range p.spaces {
		if s.vol != nil {
			s.work(now)
		}
	}
	for _, l := range p.links {
		l.tick(now)
	}
	if now >= p.pushAt {
		p.pushAt = cluster.Never
		p.core.PushMap()
	}
	if now >= p.tellAt {
		p.tellAt = now.Add(progress.SendEvery)
		p.core.SendProgress()
	}
	if now >= p.reapAt {
		p.reapAt = now.Add(p.d.cfg.ReapEvery)
		p.reap()
	}
}

// afterEvent runs at the end of each event. It checks the masters and schedules flushes.
func (p *process) afterEvent() {
	if p.moved {
		p.moved = false
		p.d.checkMasters()
	}
	for _, s := range p.spaces {
		s.scheduleFlush()
	}
}

// reap runs a whole pass of the reaper at once.
func (p *process) reap() {
	for _, s := range p.spaces {
		for _, pid := range p.d.pids {
			removed, buried := s.Reaper.Reap(pid, p.core.Clock.SafeMS(), p.d.cfg.Horizon)
			p.d.Stats.Reaped += removed
			p.d.Stats.Buried += buried
		}
		s.sweepTruncated()
	}
}

// scheduleSweep schedules the next sweep of the requests in flight, if busy is set.
func (p *process) scheduleSweep(busy bool) {
	if p.sweepAt == cluster.Never && busy {
		p.sweepAt = p.n.Now().Add(member.SweepEvery)
	}
}

// migrate is one turn of the migration loops.
func (p *process) migrate() {
	now := p.n.Now()
	p.migAt = cluster.Never
	for _, s := range p.spaces {
		busy, deadline := s.TickMigration(now)
		if busy {
			deadline = now.Add(p.yieldTime())
		} else if deadline != cluster.Never {
			deadline = max(deadline, now.Add(time.Millisecond))
		}
		p.migAt = min(p.migAt, deadline)
	}
}

// yieldTime returns a random time for which other work runs between two turns.
func (p *process) yieldTime() time.Duration {
	return time.Duration(10+p.d.rand.IntN(200)) * time.Microsecond
}

func (p *process) close() {
	for _, end := range p.reads {
		end()
	}
	clear(p.reads)
	for _, s := range p.spaces {
		s.store.Close()
	}
}

// logHandler writes a node's log into that of the World.
type logHandler struct {
	n *Node
}

func (h logHandler) Enabled(_ context.Context, l slog.Level) bool {
	return l >= slog.LevelError || h.n.w.cfg.Log != nil && l >= slog.LevelWarn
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
