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

// HasRelease10 reports whether the remote cluster was last seen with a node that cannot read large records. It takes no lock.
func (sh *Shipper) HasRelease10() bool { return sh.link.hasRelease10.Load() }

// Destination returns the known state of the remote cluster.
func (sh *Shipper) Destination() Destination {
	sh.mu.Lock()
	defer sh.mu.Unlock()
	return sh.destination
}

// Progress returns the state of the core, and whether the core knows the node's current routes.
func (sh *Shipper) Progress() (s xdr.State, current bool) {
	sh.mu.Lock()
	defer sh.mu.Unlock()
	s = sh.core.State(sh.link.node.Mono())
	return s, sh.routeChanges == sh.ns.Routes.RouteChanges()
}

// HandleWrite reports a write that has reached all replicas. origin is the number of the cluster that
// wrote the version, or zero for this cluster. No other write of the record may begin during the call.
func (sh *Shipper) HandleWrite(d *record.Digest, origin uint8) {
	if sh.queuedSet.has(d) {
		return
	}
	now := sh.link.node.Mono()
	sh.mu.Lock()
	take, wake := sh.core.HandleWrite(now, d, origin != 0 && origin == sh.destination.ClusterNumber)
	sh.mu.Unlock()
	if take {
		sh.takeSnapshot(d)
	}
	if wake {
		sh.link.wake()
	}
}

// takeSnapshot gives the core a copy of a frequently changing record, which can be shipped while later writes
// are in flight.
func (sh *Shipper) takeSnapshot(d *record.Digest) {
	route, serves := sh.ns.Routes.BeginRead(d)
	m, body, ok, ready := sh.ns.Store.GetNonblocking(d, nil)
	if !serves || !ok || !ready || m.Unreadable {
		return
	}
	sh.mu.Lock()
	sh.core.StoreSnapshot(sh.toShipment(d, m, body), route)
	sh.mu.Unlock()
}

// toShipment converts a record to the form that other clusters receive.
func (sh *Shipper) toShipment(d *record.Digest, m record.Meta, body []byte) wire.Shipment {
	m.Version = m.Version.Global(sh.link.node.ClusterNumber)
	return wire.Shipment{Digest: *d, Meta: m, Body: body}
}

// setMasters passes the remote cluster's partition masters to the core.
func (sh *Shipper) setMasters(m *wire.Map) {
	sh.mu.Lock()
	defer sh.mu.Unlock()
	remote := slices.IndexFunc(m.Namespaces, func(n wire.MapNamespace) bool { return n.Name == sh.ns.Name })
	sh.destination.HasNamespace = remote >= 0
	sh.core.SetRemoteMasters(sh.link.node.Mono(), m.View, func(pid int) cluster.NodeID {
		if remote < 0 || m.Namespaces[remote].Masters[pid] == wire.NoMaster {
			return 0
		}
		return m.Members[m.Namespaces[remote].Masters[pid]].Node
	})
}

// receiveResponse passes a remote node's response to the core.
func (sh *Shipper) receiveResponse(h wire.Header, payload []byte) {
	sh.mu.Lock()
	defer sh.mu.Unlock()
	now, id := sh.link.node.Mono(), h.ID>>8 // the low byte is the Shipper's index; see send
	answers := make([]wire.Status, len(payload))
	for i, b := range payload {
		answers[i] = wire.Status(b)
	}

	switch h.Kind {
	case wire.KindShipped:
		sh.core.ReceiveShipmentReply(now, id, answers)
	case wire.KindWanted:
		sh.core.ReceiveOfferReply(now, id, answers)
	case wire.KindDiffer:
		r := wire.NewReader(payload)
		if buckets := r.U64(); r.Done() == nil {
			sh.core.ReceiveDifferingBuckets(id, buckets)
		} else {
			sh.core.PostponeComparison(now, id)
		}
	}
}

// poll passes the current time to the core, and this node's routes if they may have changed.
func (sh *Shipper) poll(now cluster.Instant) {
	sh.mu.Lock()
	defer sh.mu.Unlock()
	if moved := sh.ns.Routes.RouteChanges(); moved != sh.routeChanges || now >= sh.nextRouteRefreshAt {
		sh.routeChanges = moved
		sh.nextRouteRefreshAt = now.Add(routeRefreshInterval)
		sh.core.UpdateRoutes(now, sh.ns.Routes.RouteVersion)
	}
	sh.core.Tick(now)
}
