// Package xdrlink runs one link of cross-datacenter replication (XDR) on one node. It connects the
// cores of package xdr with the store and with the connections of a Host, and holds their locks. The
// cores make all decisions. Package member receives what a link sends.
//
// Invariant: a record is shipped only if this node was its master, with a lease, throughout the read,
// and no write of the record was in flight.
//
// Start reading at Link.Tick, then Shipper.sendPending (send.go).
package xdrlink

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/protocol/txn"
	"headroom/node/internal/protocol/xdr"
	"headroom/node/wire"
)

// Message is the payload of a frame. Its Append method appends the encoded payload to b.
type Message = interface {
	Append(b []byte) []byte
}

// Node describes the node on which a Link runs.
type Node struct {
	Cluster       string // the name of the node's cluster
	ClusterNumber uint8  // the number that identifies the node's cluster among the XDR clusters
	// Mono reads the monotonic clock. Now returns the monotonic time, the node's wall time and the expiry of its
	// lease.
	Mono func() cluster.Instant
	Now  func() txn.ClockReading
}

// Host provides a Link's I/O. Its methods must not block or call the Link.
type Host interface {
	// Connect sets the remote nodes to keep connections with, and their addresses.
	Connect(peers map[cluster.NodeID]string)
	// Send sends a frame to a remote node. It reports whether a connection accepted the frame.
	Send(to cluster.NodeID, h wire.Header, m Message) bool
	// Wake requests a call of Tick.
	Wake()
	// CPUWaitTime returns the total time that the process's threads have waited for a CPU, divided by
	// the number of CPUs.
	CPUWaitTime() time.Duration
}

// Config configures a Link. Name and Host are required.
type Config struct {
	Name       string
	Host       Host
	Namespaces []string // the namespaces to ship; empty means all that both clusters have
	Rate       int64    // bytes per second; zero means no limit
	QueueSize  int      // capacity of the queue of changes; zero means xdr.DefaultMaxChanges
	// RecordsPerRange is the number of records that one request compares. Zero means xdr.DefaultRecordsPerRange.
	RecordsPerRange int
}

const (
	// pollInterval is the interval at which a Link checks whether this node's routes have changed. It
	// rereads them every routeRefreshInterval regardless.
	pollInterval         = 50 * time.Millisecond
	routeRefreshInterval = time.Second
	// retryInterval is the retry interval for frames that could not be sent.
	retryInterval = 10 * time.Millisecond
	// helloInterval is the interval at which a Link sends a LinkHello to each remote node.
	helloInterval = time.Second
)

// Link ships the changes of this node's namespaces to another cluster. Calls of Tick must not
// overlap. The other methods may be called from any goroutine.
type Link struct {
	node         Node
	cfg          Config
	shippers     []*Shipper
	wokenAt      atomic.Int64 // time of the first wake since the last Tick; zero if none
	hasRelease10 atomic.Bool  // xdr.Remote.HasRelease10 after the last welcome

	// Only the goroutine that calls Tick uses these fields.
	nextPollAt                   cluster.Instant // when the routes are next checked
	nextHelloAt                  cluster.Instant // when the next LinkHello is due
	earliestTurnAt, latestTurnAt cluster.Instant // the bounds for the next Tick that the previous Tick returned
	limit                        xdr.RateLimit
	cpu                          xdr.CPUMonitor

	mu     sync.Mutex // guards remote; taken before Shipper.mu
	remote xdr.Remote
}

// New returns a Link without namespaces.
func New(c Config, n Node) *Link { return &Link{node: n, cfg: c, limit: xdr.RateLimit{Rate: c.Rate}} }

// AddNamespace makes the Link ship a namespace, and returns its Shipper. It returns nil if Config.Namespaces
// excludes the namespace. Call it before all other methods.
func (l *Link) AddNamespace(ns Namespace) *Shipper {
	if len(l.cfg.Namespaces) > 0 && !slices.Contains(l.cfg.Namespaces, ns.Name) {
		return nil
	}
	x := &Shipper{
		link:         l,
		ns:           ns,
		index:        uint8(len(l.shippers)),
		bodies:       make([]byte, 0, xdr.MaxFrameBytes),
		readAheadBuf: make([]shipment, maxParallelReads),
	}
	x.core = xdr.New(l.cfg.QueueSize, &x.queuedSet)
	l.shippers = append(l.shippers, x)
	return x
}

// ConnOpened reports that a connection to a remote node has opened. The Link requests the partition map
// and introduces this cluster.
func (l *Link) ConnOpened(peer cluster.NodeID) {
	l.mu.Lock()
	l.remote.ConnOpened(peer)
	l.mu.Unlock()
	l.cfg.Host.Send(peer, wire.HelloHeader(), &wire.Hello{Protocol: wire.ProtocolV1, Name: "link " + l.cfg.Name})
	l.sendHello(peer)
}

// sendHello introduces this cluster to a remote node. The frame's ID is the send time. The response carries the same
// ID, which gives receiveWelcome the round-trip time.
func (l *Link) sendHello(peer cluster.NodeID) {
	now := l.node.Now()
	hello := &wire.LinkHello{Protocol: wire.ProtocolV1, ClusterNumber: l.node.ClusterNumber, WallMS: now.WallMS, Cluster: l.node.Cluster}
	l.cfg.Host.Send(peer, wire.Header{Kind: wire.KindLinkHello, ID: uint64(now.Mono)}, hello)
}

// ConnClosed reports that a connection to a remote node is lost. If another connection remains, the
// node counts as up again when it responds to the next LinkHello.
func (l *Link) ConnClosed(peer cluster.NodeID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.remote.ConnClosed(peer) {
		return
	}
	for _, x := range l.shippers {
		x.mu.Lock()
		x.core.NodeDisconnected(l.node.Mono(), peer)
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
		l.receiveMap(peer, m)
		return nil
	case wire.KindLinkWelcome:
		if err := wire.LinkWelcomeRelease(h).Check(); err != nil {
			return err
		}
		var w wire.LinkWelcome
		if err := w.Parse(payload); err != nil {
			return err
		}
		l.receiveWelcome(peer, w, h)
		l.wake()
		return nil
	}

	// Any other frame responds to a Shipper. The low byte of its ID is the Shipper's index; see Shipper.send.
	if i := int(uint8(h.ID)); i < len(l.shippers) {
		l.shippers[i].receiveResponse(h, payload)
		l.wake()
	}
	return nil
}

// receiveMap handles a partition map from a remote node.
func (l *Link) receiveMap(peer cluster.NodeID, m *wire.Map) {
	l.mu.Lock()
	defer l.mu.Unlock()
	m = l.remote.ReceiveMap(peer, m)
	if m == nil {
		return
	}
	addrs := make(map[cluster.NodeID]string, len(m.Members))
	for _, x := range m.Members {
		addrs[x.Node] = x.Addr
	}
	for _, x := range l.shippers {
		x.setMasters(m)
	}
	l.cfg.Host.Connect(addrs)
}

// receiveWelcome handles the response to the LinkHello whose frame ID was its send time.
func (l *Link) receiveWelcome(peer cluster.NodeID, w wire.LinkWelcome, h wire.Header) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.remote.IsConnected(peer) {
		return
	}
	now := l.node.Now()
	l.remote.ReceiveWelcome(peer, w, now.WallMS, now.Mono.Sub(cluster.Instant(h.ID)))
	l.remote.SetRelease(peer, wire.LinkWelcomeRelease(h))
	l.hasRelease10.Store(l.remote.HasRelease10())
	for _, x := range l.shippers {
		x.mu.Lock()
		x.destination.Accepts = l.remote.AnyAccepts(x.ns.Name)
		x.core.SetDeclined(now.Mono, !x.destination.Accepts)
		if l.remote.Accepts(peer, x.ns.Name) {
			x.destination.ClusterNumber = w.ClusterNumber
			x.core.NodeConnected(peer)
		} else {
			x.core.NodeDisconnected(now.Mono, peer)
		}
		x.mu.Unlock()
	}
}

// wake requests a call of Tick, and records the time of the first request.
func (l *Link) wake() {
	l.wokenAt.CompareAndSwap(0, int64(l.node.Mono()))
	l.cfg.Host.Wake()
}

// schedulingLag returns how late the current Tick started, and resets wokenAt. The Tick was due when the Link
// was woken, or otherwise at the deadline that the previous Tick returned.
func (l *Link) schedulingLag(now cluster.Instant) time.Duration {
	due := l.latestTurnAt
	if w := cluster.Instant(l.wokenAt.Swap(0)); w != 0 {
		due = min(due, w)
	}
	if l.latestTurnAt == 0 {
		return 0 // the first Tick has no deadline
	}
	return max(now.Sub(max(due, l.earliestTurnAt)), 0)
}

// Tick does the work that is due, and returns the earliest and the latest time for the next call. Within those
// bounds, call Tick as soon as the Link is woken. Tick may block on devices.
func (l *Link) Tick(now cluster.Instant) (earliest, latest cluster.Instant) {
	cpuContended := l.cpu.IsContended(l.schedulingLag(now))
	if now >= l.nextPollAt {
		l.nextPollAt = now.Add(pollInterval)
		for _, x := range l.shippers {
			x.poll(now)
		}
	}

	if now >= l.nextHelloAt {
		l.nextHelloAt = now.Add(helloInterval)
		l.mu.Lock()
		peers := l.remote.ConnectedNodes()
		l.mu.Unlock()
		for _, p := range peers {
			l.sendHello(p)
		}
	}

	// A shipper with work left continues at once if it made progress, and after retryInterval if it could not send.
	latest = l.nextPollAt
	var gather time.Duration
	busy := false
	for _, x := range l.shippers {
		p := x.sendPending(now, cpuContended)
		gather = max(gather, p.gatherDelay)
		busy = busy || p.sent || p.hasMore
		if p.sent && p.hasMore {
			latest = now
		} else if p.hasMore {
			latest = min(latest, now.Add(retryInterval))
		}
	}
	l.cpu.Observe(now, busy, l.cfg.Host.CPUWaitTime)

	// The gather delay lets changes accumulate into larger frames, so it overrides an earlier deadline.
	l.earliestTurnAt = l.node.Mono().Add(gather)
	l.latestTurnAt = max(latest, l.earliestTurnAt)
	return l.earliestTurnAt, l.latestTurnAt
}

// State is a snapshot of a Link's status.
type State struct {
	xdr.RemoteState
	Namespaces []NamespaceState
}

// NamespaceState is one namespace of a Link.
type NamespaceState struct {
	Name     string
	Accepted bool // the remote cluster accepts the namespace
	xdr.State
}

// State returns the Link's status.
func (l *Link) State() (s State) {
	l.mu.Lock()
	defer l.mu.Unlock()
	s.RemoteState = l.remote.State()
	for _, x := range l.shippers {
		x.mu.Lock()
		y := NamespaceState{Name: x.ns.Name, Accepted: x.destination.Accepts, State: x.core.State(l.node.Mono())}
		x.mu.Unlock()
		if y.Accepted {
			y.PartitionsBehind += x.ns.Routes.UnsyncedPartitions()
		}
		s.Namespaces = append(s.Namespaces, y)
	}
	return s
}

// Lag returns the age of the oldest change that the remote cluster may lack, or zero if there is
// none.
func (l *Link) Lag() (lag time.Duration) {
	for _, x := range l.State().Namespaces {
		lag = max(lag, x.Lag)
	}
	return lag
}
