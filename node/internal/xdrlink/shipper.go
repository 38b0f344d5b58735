package xdrlink

import (
	"slices"
	"sync"
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/protocol/xdr"
	"headroom/node/record"
	"headroom/node/storage"
	"headroom/node/wire"
)

// Namespace is a namespace of this node that a Link ships.
type Namespace struct {
	Name        string
	Store       Store
	Routes      Routes
	OnDevices   bool          // a record may have to be read from a device
	KeepDeletes time.Duration // the maximum age of the tombstones that count in the bucket hashes of a comparison
}

// Store is the part of *storage.Engine that a Link reads.
type Store interface {
	xdr.Index
	Get(d *record.Digest, dst []byte) (m record.Meta, body []byte, ok bool)
	GetNonblocking(d *record.Digest, dst []byte) (m record.Meta, body []byte, ok, ready bool)
	Partition(pid int) storage.PartitionStats
}

// Routes reports to a Link which records this node may ship. Any goroutine may call its methods.
type Routes interface {
	// RouteVersion returns a number that changes whenever the node starts or stops serving a partition, and
	// that is odd while the node serves it.
	RouteVersion(pid int) uint64
	// RouteChanges counts the changes of all routes.
	RouteChanges() uint64
	// BeginRead returns the route of a record's partition, and whether the record may be read.
	BeginRead(d *record.Digest) (route uint64, serves bool)
	// IsReplicated reports whether the version that was read before this call is on all replicas.
	IsReplicated(d *record.Digest) bool
	// UnsyncedPartitions counts the partitions that the node masters and is still merging or truncating. They
	// cannot be in sync with the remote cluster yet.
	UnsyncedPartitions() int
}

// Shipper ships one namespace over one Link. Its exported methods may be called from any goroutine.
type Shipper struct {
	link  *Link
	ns    Namespace
	index uint8 // the Shipper's index in link.shippers

	// Only Tick uses these buffers, which are reused between frames.
	records      []wire.Shipment
	bodies       []byte
	readAheadBuf []shipment

	queuedSet queuedSet // modified under mu, read without it

	mu                 sync.Mutex // guards all below; code that holds the lock may call only the core and read the clock and routes
	core               *xdr.Core
	destination        Destination
	routeChanges       uint64          // Routes.RouteChanges when the core last received the routes
	nextRouteRefreshAt cluster.Instant // when the core next receives the routes, even if unchanged
}

// Destination describes the remote cluster with respect to one namespace.
type Destination struct {
	ClusterNumber uint8 // the cluster's number; zero until it has accepted the namespace
	HasNamespace  bool
	Accepts       bool // the cluster accepts changes of the namespace
}

// Destination returns the known state of the remote cluster.
func (x *Shipper) Destination() Destination {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.destination
}

// Progress returns the state of the core, and whether the core knows the node's current routes.
func (x *Shipper) Progress() (s xdr.State, current bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	s = x.core.State(x.link.node.Mono())
	return s, x.routeChanges == x.ns.Routes.RouteChanges()
}

// NoteWrite reports a write that has reached all replicas. origin is the number of the cluster that
// wrote the version, or zero for this cluster. No other write of the record may begin during the call.
func (x *Shipper) NoteWrite(d *record.Digest, origin uint8) {
	if x.queuedSet.has(d) {
		return
	}
	now := x.link.node.Mono()
	x.mu.Lock()
	take, wake := x.core.NoteWrite(now, d, origin != 0 && origin == x.destination.ClusterNumber)
	x.mu.Unlock()
	if take {
		x.takeSnapshot(d)
	}
	if wake {
		x.link.wake()
	}
}

// takeSnapshot gives the core a copy of a frequently changing record, which can be shipped while later writes
// are in flight.
func (x *Shipper) takeSnapshot(d *record.Digest) {
	route, serves := x.ns.Routes.BeginRead(d)
	m, body, ok, ready := x.ns.Store.GetNonblocking(d, nil)
	if !serves || !ok || !ready || m.Unreadable {
		return
	}
	x.mu.Lock()
	x.core.StoreSnapshot(x.toShipment(d, m, body), route)
	x.mu.Unlock()
}

// toShipment converts a record to the form that other clusters receive.
func (x *Shipper) toShipment(d *record.Digest, m record.Meta, body []byte) wire.Shipment {
	m.Version = m.Version.Global(x.link.node.ClusterNumber)
	return wire.Shipment{Digest: *d, Meta: m, Body: body}
}

// setMasters passes the remote cluster's partition masters to the core.
func (x *Shipper) setMasters(m *wire.Map) {
	x.mu.Lock()
	defer x.mu.Unlock()
	remote := slices.IndexFunc(m.Namespaces, func(n wire.MapNamespace) bool { return n.Name == x.ns.Name })
	x.destination.HasNamespace = remote >= 0
	x.core.SetRemoteMasters(x.link.node.Mono(), m.View, func(pid int) cluster.NodeID {
		if remote < 0 || m.Namespaces[remote].Masters[pid] == wire.NoMaster {
			return 0
		}
		return m.Members[m.Namespaces[remote].Masters[pid]].Node
	})
}

// receiveResponse passes a remote node's response to the core.
func (x *Shipper) receiveResponse(h wire.Header, payload []byte) {
	x.mu.Lock()
	defer x.mu.Unlock()
	now, id := x.link.node.Mono(), h.ID>>8
	answers := make([]wire.Status, len(payload))
	for i, b := range payload {
		answers[i] = wire.Status(b)
	}
	switch h.Kind {
	case wire.KindShipped:
		x.core.ReceiveShipmentReply(now, id, answers)
	case wire.KindWanted:
		x.core.ReceiveOfferReply(now, id, answers)
	case wire.KindDiffer:
		r := wire.NewReader(payload)
		if buckets := r.U64(); r.Done() == nil {
			x.core.ReceiveDifferingBuckets(id, buckets)
		} else {
			x.core.PostponeComparison(now, id)
		}
	}
}

// poll passes the current time to the core, and this node's routes if they may have changed.
func (x *Shipper) poll(now cluster.Instant) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if moved := x.ns.Routes.RouteChanges(); moved != x.routeChanges || now >= x.nextRouteRefreshAt {
		x.routeChanges = moved
		x.nextRouteRefreshAt = now.Add(routeRefreshInterval)
		x.core.UpdateRoutes(now, x.ns.Routes.RouteVersion)
	}
	x.core.Tick(now)
}
