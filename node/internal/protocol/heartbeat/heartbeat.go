// Package heartbeat is the failure detector. It sends heartbeats (called pulses in the code),
// detects silent nodes and closed ports, and grants and holds read leases. Package membership
// uses Peers to choose the members. This package opens no socket.
//
// Invariant: a node's lease in a View expires before the other members can commit a View without
// that node. A node holds a lease while every member echoes its heartbeats, in the same View and
// without being frozen. The lease starts when the echoed heartbeat was sent. A member that
// freezes reports when the leases that it granted expire (GrantedUntil), and the proposer waits
// until then.
//
// Start reading at Core, then Receive (receive.go) and Tick (judge.go).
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
	// timeoutIntervals: 600 ms at the default interval survives one pause of
	// 300 ms together with a lost pulse on either side of it.
	timeoutIntervals = 6
	// leaseIntervals must stay below timeoutIntervals: a node that falls
	// silent has lost its lease before anybody judges it.
	leaseIntervals = 4
	// maxStretch bounds the adaptive timeout to this multiple of the base.
	maxStretch = 3
	// maxStrain and easeBeats are this node's own health: each time it runs
	// late its timeouts grow by a quarter, up to double. They shrink by a quarter
	// with each easeBeats pulses on time. So a node that is starved of CPU is the
	// last to judge others (Lifeguard's local health).
	maxStrain = 4
	easeBeats = 20
	// minGap separates two pulses to one peer, however many reasons there
	// are to send: it bounds the burst when many nodes arrive at once.
	minGap = 5 * time.Millisecond
	// A port that refuses is probed every probeGap. After as many refusals as probes
	// says it counts as closed: a firewall that reloads its rules, or a socket that is
	// opened anew, takes less.
	probeGap = 10 * time.Millisecond
	probes   = 3
	// maxPeers bounds known nodes, members or not.
	maxPeers = 2 * cluster.MaxMembers
	// Nodes and seeds that do not answer are called each interval for the first
	// coldAfter intervals, then every coldIntervals.
	coldIntervals = 5
	coldAfter     = 30
	// askAfter2 is the silence after which a peer is asked to answer at once, in
	// half intervals. One lost pulse is shorter.
	askAfter2 = 5
	// A node that calls for unansweredAfter without hearing the answers is told
	// to the operator, and again every unansweredAgain.
	unansweredAfter = 5 * time.Second
	unansweredAgain = 10 * time.Minute
	// A node that was silent for forgetAfter and is no member of the View is
	// forgotten.
	forgetAfter = time.Hour
	// lateAfter is how long a node must be silent before a smaller incarnation counts as a new
	// process and not as a late packet. A node without a data directory derives its incarnation
	// from its clock, which may have been set back.
	lateAfter = 5 * time.Second
)

// Config is what a Core needs to know. The zero value of a duration means its
// default.
type Config struct {
	Self     cluster.Member
	Cluster  uint64        // hash of the cluster's name
	Interval time.Duration // between pulses; default DefaultInterval
	Timeout  time.Duration // silence that makes a node doubted; default 6 intervals; stretched up to 3 times by observed jitter and loss
	Lease    time.Duration // must be below Timeout; default 4 intervals
	Seeds    []string      // addresses to call until their nodes are known
	// Former are the members of the last View before this node restarted. They are
	// called like seeds, and Closed tells which of them have ended.
	Former   []cluster.Member
	Announce bool       // make an announcement with each regular pulse, for a multicast group
	Rand     *rand.Rand // required; spreads the pulses of nodes that started together
	// ClockTolerance is the largest difference between clocks that agree; zero:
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
// Call Receive, Refused and the setters as things happen, Tick when Deadline
// is due, and Take after each.
type Core struct {
	cfg     Config
	self    cluster.Member
	leaving bool

	view   *cluster.View // committed; nil before the first
	frozen bool

	peers     []*peer // sorted by node id
	seeds     []*seed
	beat      cluster.Instant // next regular pulse to everybody
	beats     uint64
	stamp     cluster.Instant // Sent of the newest pulse made; strictly grows
	lastCall  cluster.Instant
	strain    int             // how often this node was late recently, at most maxStrain
	easeAt    uint64          // value of beats at which strain goes down by one
	trustFrom cluster.Instant // echoes of pulses sent earlier grant no lease
	resumedAt cluster.Instant // when the machine last resumed from a suspension
	selfTwin  twin
	clock     wire.Clock // this node's time at the monotonic clock's zero; see SetClock
	origin    string     // see SetOrigin

	out Effects
}

// peer is what is known of one other node.
type peer struct {
	member    cluster.Member  // in the newest incarnation heard; Inc zero: never heard. Addr is where to call it
	at        string          // where that incarnation was heard
	gone      bool            // this incarnation said goodbye: later pulses of it do not count
	dead      bool            // lost by a goodbye or a refused port: no process holds a lease that this node granted
	refused   bool            // lost by a refused port
	heard     bool            // heard, and not judged lost since
	called    string          // the seed address by which it called this node, told in the next pulse to it
	seq       uint64          // of the newest numbered pulse heard, to count losses
	sent      cluster.Instant // Sent of the newest pulse heard: orders pulses, and is echoed
	heardAt   cluster.Instant // when that pulse came; leases granted count from here
	quietFrom cluster.Instant // silence counts from here: heardAt, or the end of a later pause of this node
	grantFrom cluster.Instant // heardAt when this node last sent it an echo, which may grant a lease
	timing    timing

	// clock is the peer's time at this node's monotonic zero. Its standing is that of the newest
	// heartbeat. Its times are valid only if clockRead is set.
	clock     wire.Clock
	clockRead bool

	announceSent cluster.Instant // Sent of its newest announcement
	announcedAt  cluster.Instant // when that announcement came; zero: never

	view    cluster.ViewKey // as it reports
	frozen  bool
	hears   []cluster.NodeID // as it reports, sorted
	partial bool
	quiet   cluster.ViewKey  // it hears exactly the members of this View and doubts none; zero: not so
	doubts  []cluster.NodeID // as it reports, sorted
	// deafFrom is since when the peer reports that it does not hear this node, or
	// the end of a later pause of this node. Zero: the peer hears this node.
	deafFrom cluster.Instant
	deaf     bool // it did not hear this node for a whole timeout: a verdict

	leaseKey  cluster.ViewKey // the View under which leaseFrom counts
	leaseFrom cluster.Instant // send time of my newest pulse that it echoed under leaseKey

	cut       cluster.Instant // when its newest pulse came that counts for nothing: see SetCut; zero: they count
	doubted   bool            // silent beyond its timeout
	refusals  int
	refusedAt cluster.Instant // newest counted refusal

	sendSeq  uint64
	lastSent cluster.Instant
	dueAt    cluster.Instant
	ask      bool
	misses   int // regular pulses without an answer, while not heard
	shut     int // refused calls before it was ever heard, at most probes

	answers  bool            // it has heard this node
	firstAt  cluster.Instant // when it was heard first; zero: never
	lost     bool            // it was judged lost at least once
	warnedAt cluster.Instant // when the operator was last told that it hears no answer

	introducedAt cluster.Instant // when a second process with its id was last told where it is
	twinAddr     string          // address of that second process, told to the peer in the next pulse
	rival        bool            // it takes another process for this node: see rivalled
}

// seed is a configured address, called until the node behind it is heard.
type seed struct {
	addr   string         // of one node, or a name that stands for several, perhaps this one too
	node   cluster.NodeID // that answered last; zero: none yet
	misses int
	name   seedName
}

// twin is another process that uses this node's id.
type twin struct {
	sent  cluster.Instant // of its newest pulse, on its own clock
	seen  int             // pulses with growing sent
	asked cluster.Instant // when it was last called
	until cluster.Instant // this process holds no lease until then, as the other is older; zero: no such process
}

// New returns a Core that starts calling its seeds at the first Tick.
func New(now cluster.Instant, cfg Config) *Core {
	cfg = cfg.withDefaults()
	c := &Core{cfg: cfg, self: cfg.Self, beat: now, lastCall: now}
	for _, a := range cfg.Seeds {
		if a != "" && a != cfg.Self.Addr && len(a) <= wire.MaxAddr {
			c.seeds = append(c.seeds, &seed{addr: a})
		}
	}
	for _, m := range cfg.Former {
		if m.Node != cfg.Self.Node && m.Addr != "" {
			c.add(now, m.Node, m.Addr)
		}
	}
	return c
}

// Closed reports whether no process of node n lives at the address last known of
// it: the port refuses packets, or the node said goodbye.
func (c *Core) Closed(n cluster.NodeID) bool {
	p := c.find(n)
	return p != nil && !p.heard && (p.dead || p.shut >= probes)
}

// SetView tells the View that membership committed last (nil: none), and whether
// the node is frozen between an acceptance and its commit. Call it after each call
// of membership, before the messages of that call are sent. The other nodes hear
// of a new View at once.
func (c *Core) SetView(now cluster.Instant, v *cluster.View, frozen bool) {
	changed := keyOf(v) != keyOf(c.view)
	if changed {
		for _, p := range c.peers {
			c.out.Changed = c.out.Changed || c.excused(p) // what Peers says of it depends on the View
		}
	}
	c.view, c.frozen = v, frozen
	if !changed {
		return
	}
	for _, p := range c.peers {
		if p.heard {
			p.due(now)
			p.ask = true // the echo under the new View renews the lease
		}
	}
	c.flush(now)
}

// Freeze ends the granting of leases, because the node is about to accept a
// ballot. Call it from membership's Host.Freeze: GrantedUntil is read right
// after. SetView ends the freeze.
func (c *Core) Freeze() { c.frozen = true }

// SetCut tells whether this node's connections to another one fail although pulses pass.
// Then the pulses of that process count for nothing, and the link is broken. A new process
// of the node begins without a cut.
func (c *Core) SetCut(now cluster.Instant, n cluster.NodeID, cut bool) {
	if p := c.find(n); p != nil {
		if p.cut = 0; cut {
			p.cut = now
		}
	}
}

// Exclude is SetCut for a process that must not be a member with this node. It counts as
// lost at once.
func (c *Core) Exclude(now cluster.Instant, n cluster.NodeID, inc cluster.Incarnation) {
	p := c.find(n)
	if p == nil || p.member.Inc != inc {
		return
	}
	if p.cut = now; p.heard {
		c.lose(now, p, LinkBroken)
	}
}

// Lease is how long a lease of this node lasts.
func (c *Core) Lease() time.Duration { return c.cfg.Lease }

// Strain returns a number from 0 to 4 that rises while this node runs late, as for lack of CPU time.
func (c *Core) Strain() int { return c.strain }

// Cut lists the nodes that are cut, with the addresses last known.
func (c *Core) Cut() (list []cluster.Member) {
	for _, p := range c.peers {
		if p.cut != 0 {
			list = append(list, p.member)
		}
	}
	return list
}

// SetQuiesced tells whether the node wants to master nothing.
func (c *Core) SetQuiesced(now cluster.Instant, quiesced bool) {
	if c.self.Quiesced != quiesced {
		c.self.Quiesced = quiesced
		c.tellAll(now)
		c.flush(now)
	}
}

// SetLeaving tells the others that this node was told to stop.
func (c *Core) SetLeaving(now cluster.Instant) {
	if !c.leaving {
		c.leaving = true
		c.tellAll(now)
		c.flush(now)
	}
}

// Goodbye makes the last pulses, by which the others drop this node at once. The
// node must have stopped serving before.
func (c *Core) Goodbye(now cluster.Instant) {
	for _, p := range c.peers {
		if p.heard {
			m := c.pulseTo(now, p)
			m.Goodbye, m.Leaving = true, true
			c.out.Pulses = append(c.out.Pulses, Outgoing{Node: p.member.Node, Addr: p.member.Addr, Pulse: m})
		}
	}
}

// Peer is a node that is heard, and what it reports.
type Peer struct {
	Member  cluster.Member // as it describes itself; Quiesced also when it is leaving
	View    cluster.ViewKey
	Frozen  bool
	Partial bool             // Hears may lack nodes
	Rival   bool             // it hears another process with this node's id instead of this one
	Hears   []cluster.NodeID // sorted; do not change
}

// Peers returns every node that this node hears, in ascending order of id. Their
// Hears tell whether they hear this node and each other. A member of the View that
// has only just begun to report that it does not hear this node counts as hearing
// it: see excused. Nodes whose clocks keep them out of service are left out.
func (c *Core) Peers() []Peer {
	ps := make([]Peer, 0, len(c.peers))
	for _, p := range c.peers {
		if !p.heard || !p.eligible() {
			continue
		}
		hears := p.hears
		if c.excused(p) {
			i, _ := slices.BinarySearch(hears, c.self.Node)
			hears = slices.Insert(slices.Clone(hears), i, c.self.Node)
		}
		ps = append(ps, Peer{Member: p.member, View: p.view, Frozen: p.frozen, Partial: p.partial, Rival: p.rival, Hears: hears})
	}
	return ps
}

// Link is a broken link: From does not hear To, although To lives. Another node
// hears To, or To announces itself to the multicast group.
type Link struct{ From, To cluster.NodeID }

// BrokenLinks lists all broken links that this node knows of, for the operator.
// Both ends list a link, whether or not the link has cost one of them its place
// in the View.
func (c *Core) BrokenLinks(now cluster.Instant) []Link {
	var ls []Link
	for _, p := range c.peers {
		if !p.heard {
			if p.member.Inc != 0 && (c.heardByOthers(p) || c.announces(now, p)) {
				ls = append(ls, Link{From: c.self.Node, To: p.member.Node})
			}
			continue
		}
		if p.partial {
			continue
		}
		if !contains(p.hears, c.self.Node) {
			ls = append(ls, Link{From: p.member.Node, To: c.self.Node})
		}
		for _, q := range c.peers {
			if q != p && q.member.Inc != 0 && (q.heard || c.heardByOthers(q)) && !contains(p.hears, q.member.Node) {
				ls = append(ls, Link{From: p.member.Node, To: q.member.Node})
			}
		}
	}
	return ls
}

// heardByOthers reports whether a heard node says that it hears p.
func (c *Core) heardByOthers(p *peer) bool {
	for _, q := range c.peers {
		if q != p && q.heard && contains(q.hears, p.member.Node) {
			return true
		}
	}
	return false
}

// LeaseUntil returns until when this node may answer reads as a member of v: zero
// when it holds no lease, Never when it is the only member. A process that was told
// of another process with its id holds no lease, not even alone. Compare the result
// with the clock after the record is read.
func (c *Core) LeaseUntil(v *cluster.View) cluster.Instant {
	if v == nil || c.view == nil || v.Key != c.view.Key || c.frozen || !v.Has(c.self.Node, c.self.Inc) || c.rivalled() || c.clock.Withdrawn() {
		return 0
	}
	until := cluster.Never
	for i := range v.Members {
		m := &v.Members[i]
		if m.Node == c.self.Node {
			continue
		}
		p := c.find(m.Node)
		if p == nil || p.member.Inc != m.Inc || p.leaseKey != v.Key {
			return 0
		}
		until = min(until, p.leaseFrom.Add(c.cfg.Lease))
	}
	return until
}

// GrantedUntil returns until when node n in incarnation inc may hold a lease by an
// echo of this node; zero: it holds none. The result is an upper bound, because n
// sent the echoed pulse before this node heard it.
//
// A node that reports that it does not hear this one, or doubts it, gets no echo.
// So its lease has ended by the time that the broken link is judged, and the
// members need not wait, frozen, for that lease.
func (c *Core) GrantedUntil(n cluster.NodeID, inc cluster.Incarnation) cluster.Instant {
	p := c.find(n)
	if p == nil || p.member.Inc != inc || p.dead || p.grantFrom == 0 {
		return 0
	}
	return p.grantFrom.Add(c.cfg.Lease)
}

// Effects is what a call wants done. Send the pulses in any order; then, if
// Changed, give Peers to membership; then log the events.
type Effects struct {
	Pulses []Outgoing
	// Announce, if not nil, goes to the multicast group.
	Announce *wire.Pulse
	Changed  bool // Peers differs from the last Take in more than arrival times
	// ClocksChanged means that Clocks differs from the last Take by more than the passing of time.
	ClocksChanged bool
	Events        []Event
	// DuplicateSelf is not empty when an older process uses this node's id:
	// the address of that process. This process must refuse to serve.
	DuplicateSelf string
}

// Outgoing is a pulse to send to Addr. Node is zero for a seed not known yet;
// otherwise a refusal of the port is reported with Refused(now, Node).
type Outgoing struct {
	Node  cluster.NodeID
	Addr  string
	Pulse *wire.Pulse
}

// EventKind says what happened to a peer.
type EventKind uint8

// The events, for logs and counters.
const (
	Appeared   EventKind = iota + 1 // first pulse, or the first after Lost
	Restarted                       // another incarnation took over
	Silent                          // lost: nobody hears it
	LinkBroken                      // lost: others hear it, this node does not
	Refused                         // lost: its port refuses, and a second member agrees
	Left                            // said goodbye
	Paused                          // this node itself stood still; Node is its own
	Rivalled                        // it reports another process with this node's id
	Unanswered                      // it has called for some time, and never heard an answer sent to Addr
)

var eventNames = [...]string{"none", "appeared", "restarted", "silent", "link-broken", "refused", "left", "paused", "id-taken", "unanswered"}

// String gives the word used in logs.
func (k EventKind) String() string { return eventNames[k] }

// Event is one change of what this node hears.
type Event struct {
	Node    cluster.NodeID
	Kind    EventKind
	Silence time.Duration   // since its last pulse
	Addr    string          // where the node wants to be called
	View    cluster.ViewKey // the last one that it reported
	// Again marks a node that was lost before and has never heard this one. Such a
	// node advertises a wrong address: it calls, hears no answer, and is given up,
	// again and again.
	Again bool
}

// HasEffects reports whether Take has anything to return.
func (c *Core) HasEffects() bool {
	e := &c.out
	return e.Changed || e.ClocksChanged || len(e.Pulses) > 0 || len(e.Events) > 0 || e.Announce != nil || e.DuplicateSelf != ""
}

// Take returns the effects since the last Take and forgets them.
func (c *Core) Take() Effects {
	e := c.out
	c.out = Effects{}
	return e
}

func (c *Core) event(now cluster.Instant, p *peer, k EventKind) {
	c.out.Events = append(c.out.Events, Event{Node: p.member.Node, Kind: k, Silence: now.Sub(p.heardAt), Addr: p.member.Addr, View: p.view, Again: p.lost && !p.answers})
}

func (c *Core) find(n cluster.NodeID) *peer {
	if i, ok := c.search(n); ok {
		return c.peers[i]
	}
	return nil
}

func (c *Core) search(n cluster.NodeID) (int, bool) {
	return slices.BinarySearchFunc(c.peers, n, func(p *peer, n cluster.NodeID) int { return cmp.Compare(p.member.Node, n) })
}

// add returns the peer n, made if it is new, or nil at the limit.
func (c *Core) add(now cluster.Instant, n cluster.NodeID, addr string) *peer {
	i, ok := c.search(n)
	if ok {
		return c.peers[i]
	}
	if len(c.peers) >= maxPeers {
		return nil
	}
	p := &peer{member: cluster.Member{Node: n, Addr: addr}, heardAt: now, quietFrom: now, dueAt: cluster.Never, lastSent: now.Add(-time.Hour)}
	c.peers = slices.Insert(c.peers, i, p)
	return p
}

// due makes the next pulse to p leave at once, or as soon as minGap allows.
func (p *peer) due(now cluster.Instant) {
	p.dueAt = min(p.dueAt, max(now, p.lastSent.Add(minGap)))
}

// tellAll makes a pulse to every heard node due, as they act on what has changed.
func (c *Core) tellAll(now cluster.Instant) {
	for _, p := range c.peers {
		if p.heard {
			p.due(now)
		}
	}
}

func keyOf(v *cluster.View) cluster.ViewKey {
	if v == nil {
		return cluster.ViewKey{}
	}
	return v.Key
}
