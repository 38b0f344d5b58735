package member

import (
	"encoding/binary"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"headroom/node/client/route"
	"headroom/node/cluster"
	"headroom/node/internal/protocol/xdr"
	"headroom/node/record"
	"headroom/node/wire"
)

// LinkHost provides a Link's I/O. Its methods must not block or call the Link.
type LinkHost interface {
	// Connect sets the remote nodes to keep connections with, and their addresses.
	Connect(peers map[cluster.NodeID]string)
	// Send sends a frame to a remote node. It reports whether a connection accepted the frame.
	Send(to cluster.NodeID, h wire.Header, m Message) bool
	// Wake requests a call of Turn.
	Wake()
	// Waited returns the total time that the process's threads have waited for a CPU, divided by
	// the number of CPUs.
	Waited() time.Duration
}

// LinkConfig configures a Link. Name and Host are required.
type LinkConfig struct {
	Name       string
	Host       LinkHost
	Namespaces []string // the namespaces to ship; empty means all that both clusters have
	Rate       int64    // bytes per second; zero means no limit
	Room       int      // capacity of the queue of changes; zero means xdr.MaxKeys
}

const (
	// lookEvery is the interval at which a Link checks whether this node's routes have changed. It
	// rereads them every routesEvery regardless.
	lookEvery   = 50 * time.Millisecond
	routesEvery = time.Second
	// linkBeat is the retry interval for frames that could not be sent.
	linkBeat = 10 * time.Millisecond
	// helloEvery is the interval at which a Link sends a LinkHello to each remote node.
	helloEvery = time.Second
)

// Link ships the changes of this node's namespaces to another cluster (XDR). Calls of Turn must not
// overlap. The other methods may be called from any goroutine.
type Link struct {
	n       *Node
	cfg     LinkConfig
	spaces  []*shipping
	lookAt  cluster.Instant
	helloAt cluster.Instant
	budget  budget
	rest    cluster.Instant // rest and next are the results of the last Turn
	next    cluster.Instant
	woken   atomic.Int64 // time of the first wake since the last Turn; zero if none
	short   shortage

	mu    sync.Mutex // guards all below; taken before shipping.mu
	atlas route.Atlas
	peers map[cluster.NodeID]*linkPeer
}

// linkPeer is a connected node of the other cluster.
type linkPeer struct {
	conns   int // a new connection may open before the previous one is reported closed
	welcome wire.LinkWelcome
	names   []string      // its namespaces by number, from its last map on this connection
	known   bool          // the node has responded to a LinkHello
	ahead   time.Duration // its wall clock minus this node's
}

// accepts reports whether the node accepts changes of a namespace.
func (p *linkPeer) accepts(name string) bool {
	return p.known && p.welcome.Status == wire.StatusOK && slices.Contains(p.welcome.Namespaces, name)
}

// acceptedLocked reports whether any connected node accepts changes of a namespace.
func (l *Link) acceptedLocked(name string) bool {
	for _, p := range l.peers {
		if p.accepts(name) {
			return true
		}
	}
	return false
}

// shipping is a Link's state for one namespace.
type shipping struct {
	l     *Link
	space *Space
	index uint8 // index in l.spaces

	// Only Turn uses these. The first three are buffers that are reused between frames.
	records  []wire.Shipment
	bodies   []byte
	ahead    []shipment
	moved    uint64          // Space.moved when the core last received the routes
	routesAt cluster.Instant // when the core next receives the routes, even if unchanged

	marks marks // modified under mu, read without it

	mu       sync.Mutex // guards all below; only the core is called under it
	accepted bool       // the remote cluster accepts the namespace
	exists   bool       // the remote cluster has the namespace
	core     *xdr.Core
	number   uint8 // the remote cluster's number; zero if unknown
}

// marks is a lock-free implementation of xdr.Marks. A busy node mostly writes records that are
// already queued, and can check that without a lock. A mark is 63 bits of the digest, so a check
// reads no memory outside this 512 KiB table. Two records with the same slot and mark are very
// unlikely to change at the same time, and a comparison would find the missed change.
type marks [1 << 16]atomic.Uint64

// of returns the slot and the value of a record's mark.
func (m *marks) of(d *record.Digest) (*atomic.Uint64, uint64) {
	return &m[int(binary.LittleEndian.Uint16(d[:]))%len(m)], binary.LittleEndian.Uint64(d[8:]) | 1
}

// Set implements xdr.Marks.
func (m *marks) Set(d *record.Digest) {
	at, mark := m.of(d)
	at.Store(mark)
}

// Clear implements xdr.Marks.
func (m *marks) Clear(d *record.Digest) {
	at, mark := m.of(d)
	at.CompareAndSwap(mark, 0)
}

// has reports whether a change of the record is queued. Call it after the write.
func (m *marks) has(d *record.Digest) bool {
	at, mark := m.of(d)
	return at.Load() == mark
}

// OpenLink adds a Link. Call it after Open and before Join.
func (n *Node) OpenLink(c LinkConfig) *Link {
	l := &Link{n: n, cfg: c, peers: map[cluster.NodeID]*linkPeer{}}
	for _, s := range n.spaces {
		if s.votes == nil && (len(c.Namespaces) == 0 || slices.Contains(c.Namespaces, s.cfg.Name)) {
			x := &shipping{l: l, space: s, index: uint8(len(l.spaces)),
				bodies: make([]byte, 0, xdr.FrameBytes), ahead: make([]shipment, shipReads)}
			x.core = xdr.New(c.Room, &x.marks)
			s.ships = append(s.ships, x)
			l.spaces = append(l.spaces, x)
		}
	}
	return l
}

// changed notifies the links of a write that has reached all replicas. origin is the number of the
// cluster that wrote the version, or zero for this cluster. The caller holds the shard's lock, and
// no other write of the record has begun.
func (s *Space) changed(d *record.Digest, origin uint8) {
	for _, x := range s.ships {
		if x.marks.has(d) {
			continue
		}
		now := s.n.host.Now()
		x.mu.Lock()
		take, wake := x.core.Noted(now, d, origin != 0 && origin == x.number)
		x.mu.Unlock()
		if take {
			x.take(d)
		}
		if wake {
			x.l.wake()
		}
	}
}

// take snapshots a frequently changing record for shipping.
func (x *shipping) take(d *record.Digest) {
	r, serves := x.space.begin(d)
	m, body, ok, ready := x.space.store.GetNow(d, nil)
	if !serves || !ok || !ready || m.Unreadable {
		return
	}
	x.mu.Lock()
	x.core.Take(x.shipment(d, m, body), r.route)
	x.mu.Unlock()
}

// shipment converts a record to the form that other clusters receive.
func (x *shipping) shipment(d *record.Digest, m record.Meta, body []byte) wire.Shipment {
	m.Version = m.Version.Global(x.l.n.cfg.Number)
	return wire.Shipment{Digest: *d, Meta: m, Body: body}
}

// Opened reports that a connection to a remote node has opened.
func (l *Link) Opened(peer cluster.NodeID) {
	l.mu.Lock()
	if l.peers[peer] == nil {
		l.peers[peer] = &linkPeer{}
	}
	l.peers[peer].conns++
	l.peers[peer].names = nil // the node may have restarted
	l.mu.Unlock()
	l.greet(peer)
}

// greet requests the partition map and introduces this cluster.
func (l *Link) greet(peer cluster.NodeID) {
	l.cfg.Host.Send(peer, wire.Header{Kind: wire.KindHello}, &wire.Hello{Protocol: wire.ProtocolV1, Name: "link " + l.cfg.Name})
	l.hello(peer)
}

func (l *Link) hello(peer cluster.NodeID) {
	now := l.n.Now()
	hello := &wire.LinkHello{Protocol: wire.ProtocolV1, Number: l.n.cfg.Number, WallMS: now.WallMS, Cluster: l.n.cfg.Cluster}
	l.cfg.Host.Send(peer, wire.Header{Kind: wire.KindLinkHello, ID: uint64(now.Mono)}, hello)
}

// Closed reports that a connection to a remote node is lost. If another connection remains, the
// node counts as up again when it responds to the next LinkHello.
func (l *Link) Closed(peer cluster.NodeID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	p := l.peers[peer]
	if p == nil {
		return
	}
	p.conns--
	if p.conns == 0 {
		delete(l.peers, peer)
	}
	p.known = false
	l.atlas.Forget(peer)
	for _, x := range l.spaces {
		x.mu.Lock()
		x.core.Down(l.n.host.Now(), peer)
		x.mu.Unlock()
	}
}

// Receive handles a frame from a remote node. If it returns an error, the caller closes the
// connection.
func (l *Link) Receive(peer cluster.NodeID, h wire.Header, payload []byte) error {
	switch h.Kind {
	case wire.KindMap:
		m := &wire.Map{}
		if err := m.Parse(payload); err != nil {
			return err
		}
		l.offer(peer, m)
		return nil
	case wire.KindLinkWelcome:
		var w wire.LinkWelcome
		if err := w.Parse(payload); err != nil {
			return err
		}
		l.welcome(peer, w, cluster.Instant(h.ID))
		l.wake()
		return nil
	}
	if i := int(uint8(h.ID)); i < len(l.spaces) {
		l.spaces[i].answered(h, payload)
		l.wake()
	}
	return nil
}

// offer handles a partition map from a remote node.
func (l *Link) offer(peer cluster.NodeID, m *wire.Map) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if p := l.peers[peer]; p != nil {
		p.names = p.names[:0]
		for i := range m.Namespaces {
			p.names = append(p.names, m.Namespaces[i].Name)
		}
	}
	if len(m.Members) == 0 || !l.atlas.Offer(peer, m) {
		return
	}
	m = l.atlas.Map()
	addrs := make(map[cluster.NodeID]string, len(m.Members))
	for _, x := range m.Members {
		addrs[x.Node] = x.Addr
	}
	for _, x := range l.spaces {
		x.masters(m)
	}
	l.cfg.Host.Connect(addrs)
}

// numberAt returns the number by which a node of the other cluster knows a namespace.
func (l *Link) numberAt(peer cluster.NodeID, name string) (number uint8, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if p := l.peers[peer]; p != nil {
		i := slices.Index(p.names, name)
		return uint8(i), i >= 0
	}
	return 0, false
}

// masters passes the remote cluster's partition masters to the core.
func (x *shipping) masters(m *wire.Map) {
	x.mu.Lock()
	defer x.mu.Unlock()
	far := slices.IndexFunc(m.Namespaces, func(n wire.MapNamespace) bool { return n.Name == x.space.cfg.Name })
	x.exists = far >= 0
	x.core.Masters(x.l.n.host.Now(), m.View, func(pid int) cluster.NodeID {
		if far < 0 || m.Namespaces[far].Masters[pid] == wire.NoMaster {
			return 0
		}
		return m.Members[m.Namespaces[far].Masters[pid]].Node
	})
}

// welcome handles the response to the LinkHello that was sent at asked.
func (l *Link) welcome(peer cluster.NodeID, w wire.LinkWelcome, asked cluster.Instant) {
	l.mu.Lock()
	defer l.mu.Unlock()
	p := l.peers[peer]
	if p == nil {
		return
	}
	now := l.n.Now()
	answered := time.Duration(w.WallMS-now.WallMS) * time.Millisecond
	p.welcome = w
	p.known = true
	p.ahead = answered + now.Mono.Sub(asked)/2 // assumes that the node responded halfway through the round trip
	for _, x := range l.spaces {
		x.mu.Lock()
		x.accepted = l.acceptedLocked(x.space.cfg.Name)
		x.core.Decline(now.Mono, !x.accepted)
		if p.accepts(x.space.cfg.Name) {
			x.number = w.Number
			x.core.Up(peer)
		} else {
			x.core.Down(now.Mono, peer)
		}
		x.mu.Unlock()
	}
}

// answered passes a remote node's response to the core.
func (x *shipping) answered(h wire.Header, payload []byte) {
	x.mu.Lock()
	defer x.mu.Unlock()
	now, id := x.l.n.host.Now(), h.ID>>8
	answers := make([]wire.Status, len(payload))
	for i, b := range payload {
		answers[i] = wire.Status(b)
	}
	switch h.Kind {
	case wire.KindShipped:
		x.core.Shipped(now, id, answers)
	case wire.KindWanted:
		x.core.Wanted(now, id, answers)
	case wire.KindDiffer:
		r := wire.NewReader(payload)
		if buckets := r.U64(); r.Done() == nil {
			x.core.Differ(id, buckets)
		} else {
			x.core.Later(now, id)
		}
	}
}

// wake requests a call of Turn, and records the time of the first request.
func (l *Link) wake() {
	l.woken.CompareAndSwap(0, int64(l.n.host.Now()))
	l.cfg.Host.Wake()
}

// lateness returns the scheduling lag of the current Turn. The Turn was due when the Link was
// woken, or otherwise at the deadline that the previous Turn returned.
func (l *Link) lateness(now cluster.Instant) time.Duration {
	due := l.next
	if w := cluster.Instant(l.woken.Swap(0)); w != 0 {
		due = min(due, w)
	}
	if l.next == 0 {
		return 0 // the first call
	}
	return max(now.Sub(max(due, l.rest)), 0)
}

const (
	// The CPUs count as busy if the link's own timer is more than lateMost late.
	lateMost = 2 * time.Millisecond
	// They also count as busy if threads wait for a CPU more than 1/waitShare of the time. On two
	// CPUs the share was 6 % at 10,000 requests a second, 10 % at 60,000, and 24 % at saturation.
	waitShare = 7
	// waitLook is the interval at which a link samples the wait time while changes are queued. A
	// sample costs 0.2 ms.
	waitLook = 200 * time.Millisecond
	// waitLooks is the number of samples over which the share is averaged. Single samples range
	// from 4 to 37 % at full load, because a thread that runs in one interval waits in the next.
	waitLooks = 4
)

// shortage detects CPU contention on this node.
type shortage struct {
	at     cluster.Instant
	waited time.Duration
	share  float64 // moving average of the share of time that threads wait
	is     bool
}

// look samples the threads' wait time if a sample is due.
func (s *shortage) look(now cluster.Instant, waited func() time.Duration) {
	if passed := now.Sub(s.at); passed >= waitLook {
		w := waited()
		if s.at != 0 {
			s.share += (float64(w-s.waited)/float64(passed) - s.share) / waitLooks
		}
		s.is = s.share*waitShare > 1
		s.at, s.waited = now, w
	}
}

// Turn does the work that is due. Call it again when the Link is woken, but no earlier than rest
// and no later than next. It may block on devices.
func (l *Link) Turn(now cluster.Instant) (rest, next cluster.Instant) {
	short := l.lateness(now) > lateMost || l.short.is
	if now >= l.lookAt {
		l.lookAt = now.Add(lookEvery)
		for _, x := range l.spaces {
			x.look(now)
		}
	}
	if now >= l.helloAt {
		l.helloAt = now.Add(helloEvery)
		for _, p := range l.connected() {
			l.hello(p)
		}
	}
	next = l.lookAt
	gather, busy := time.Duration(0), false
	for _, x := range l.spaces {
		p := x.pump(now, short)
		gather = max(gather, p.gather)
		busy = busy || p.sent || p.more
		if p.sent && p.more {
			next = now
		} else if p.more {
			next = min(next, now.Add(linkBeat))
		}
	}
	l.short.is = l.short.is && busy
	if busy {
		l.short.look(now, l.cfg.Host.Waited)
	}
	l.rest = l.n.host.Now().Add(gather)
	l.next = max(next, l.rest)
	return l.rest, l.next
}

// look passes the current time to the core, and this node's routes if they may have changed.
func (x *shipping) look(now cluster.Instant) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if moved := x.space.moved.Load(); moved != x.moved || now >= x.routesAt {
		x.moved = moved
		x.routesAt = now.Add(routesEvery)
		x.core.Routes(now, func(pid int) uint64 { return x.space.routes[pid].Load() })
	}
	x.core.Look(now)
}

// connected lists the connected nodes of the other cluster in order.
func (l *Link) connected() []cluster.NodeID {
	l.mu.Lock()
	defer l.mu.Unlock()
	ids := make([]cluster.NodeID, 0, len(l.peers))
	for id := range l.peers {
		ids = append(ids, id)
	}
	slices.Sort(ids)
	return ids
}

// budget is the token bucket that limits a link's rate.
type budget struct {
	left float64 // bytes; negative if the link has sent ahead of its rate
	at   cluster.Instant
}

// allows reports whether more may be sent at now.
func (b *budget) allows(now cluster.Instant, rate int64) bool {
	if rate == 0 {
		return true
	}
	b.left = min(b.left+now.Sub(b.at).Seconds()*float64(rate), float64(rate)/10)
	b.at = now
	return b.left > 0
}

// LinkState is a snapshot of a Link's status.
type LinkState struct {
	Connected  int           // number of connected remote nodes
	Number     uint8         // the remote cluster's number; zero if not known yet
	Refused    bool          // the remote cluster rejects everything from this one
	Ahead      time.Duration // the largest offset of a remote node's clock from this node's
	Namespaces []LinkSpace
}

// LinkSpace is one namespace of a Link.
type LinkSpace struct {
	Name     string
	Accepted bool // the remote cluster accepts the namespace
	xdr.State
}

// State returns the Link's status.
func (l *Link) State() (s LinkState) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, p := range l.peers {
		s.Connected++
		if !p.known {
			continue
		}
		s.Number = p.welcome.Number
		s.Refused = p.welcome.Status != wire.StatusOK
		if p.ahead.Abs() > s.Ahead.Abs() {
			s.Ahead = p.ahead
		}
	}
	for _, x := range l.spaces {
		x.mu.Lock()
		y := LinkSpace{Name: x.space.cfg.Name, Accepted: x.accepted, State: x.core.State(l.n.host.Now())}
		x.mu.Unlock()
		if y.Accepted {
			y.Behind += x.space.merging() + x.space.unswept(x.space.Serves)
		}
		s.Namespaces = append(s.Namespaces, y)
	}
	return s
}

// merging counts the partitions that this node masters but must merge before it serves them. The
// link compares them only after the merge.
func (s *Space) merging() (count int) {
	com := s.Committed()
	if com == nil {
		return 0
	}
	own := slices.IndexFunc(com.View.Members, func(m cluster.Member) bool { return m.Node == s.n.id })
	for pid := range s.masters {
		if m, ok := s.Master(pid); ok && int(m) == own && !s.Serves(pid) {
			count++
		}
	}
	return count
}

// Lag returns the age of the oldest change that the remote cluster may lack, or zero if there is
// none.
func (l *Link) Lag() (lag time.Duration) {
	for _, x := range l.State().Namespaces {
		lag = max(lag, x.Lag)
	}
	return lag
}
