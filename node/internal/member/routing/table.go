// Package routing publishes to lock-free readers which partitions of a namespace this node serves,
// which members are the acting masters, and which records have writes in flight. Package member
// updates it from the decisions of the transaction and migration cores.
//
// Invariant: a record that was read without a lock may be returned only if, after the read, its
// ReadTicket is valid, Table.IsReplicated is true for it, and the node holds a lease.
package routing

import (
	"encoding/binary"
	"sync/atomic"
	"unsafe"

	"headroom/node/cluster"
	"headroom/node/record"
	"headroom/node/storage"
	"headroom/node/wire"
)

// Table is the routing state of one namespace. Call Init before use. Its methods are safe for
// concurrent use, and take no lock.
type Table struct {
	// routes lets a get skip the shard's lock, like a seqlock. Each entry is generation << 1 |
	// served. A reader loads the route before and after it reads the store. If both values are
	// equal and odd, this node served the partition throughout.
	routes           [cluster.Partitions]atomic.Uint64
	routeChangeCount atomic.Uint64 // counts the changes of routes
	// replicaRoutes is the counterpart of routes for reads from a replica. Each entry is a replicaRoute, or
	// zero.
	replicaRoutes [cluster.Partitions]atomic.Uint64
	// masters holds the member index of each partition's acting master.
	masters [cluster.Partitions]atomic.Uint32
	// forwardTo holds the node to which each partition's requests are forwarded, or zero.
	forwardTo [cluster.Partitions]atomic.Uint64
	// writesInFlight counts, by counterIndex, the writes that are stored here but could still be lost. A read
	// that finds a nonzero count after reading the record waits for the write.
	writesInFlight [writeCounterSlots]atomic.Int32
}

// writeCounterSlots is the number of counters over which a namespace's writes in flight are spread. A node has
// tens of writes in flight, so fewer than one read in a thousand waits for a write to another
// record. The counters take 64 KiB.
const writeCounterSlots = 1 << 14

// counterIndex returns a record's counter: its partition number and two more bits of the digest.
func counterIndex(d *record.Digest) int {
	return int(binary.LittleEndian.Uint16(d[:])) % writeCounterSlots
}

// Init leaves every partition without a master.
func (t *Table) Init() {
	for pid := range t.masters {
		t.masters[pid].Store(wire.NoMaster)
	}
}

// Master returns the member index of a partition's acting master, and false if it has none.
func (t *Table) Master(pid int) (uint16, bool) {
	m := t.masters[pid].Load()
	return uint16(m), m < wire.NoMaster
}

// SetMaster sets the member index of a partition's acting master, or wire.NoMaster.
func (t *Table) SetMaster(pid int, member uint32) { t.masters[pid].Store(member) }

// RouteVersion returns a partition's route. It is odd while this node serves the partition, and differs
// after each call of Publish.
func (t *Table) RouteVersion(pid int) uint64 { return t.routes[pid].Load() }

// IsServing reports whether this node served a partition when RouteVersion returned route.
func IsServing(route uint64) bool { return route&1 == 1 }

// Serves reports whether this node serves the partition while it holds a lease.
func (t *Table) Serves(pid int) bool { return IsServing(t.routes[pid].Load()) }

// Publish sets whether this node serves a partition, and invalidates the reads in progress. Calls
// for one partition must not overlap.
func (t *Table) Publish(pid int, serves bool) {
	generation := t.routes[pid].Load() >> 1
	next := (generation + 1) << 1
	if serves {
		next |= 1
	}
	t.routes[pid].Store(next)
	t.routeChangeCount.Add(1)
}

// PublishForwarding sets the node to which a partition's requests are forwarded. Zero means that they are served or
// parked here.
func (t *Table) PublishForwarding(pid int, to cluster.NodeID) { t.forwardTo[pid].Store(uint64(to)) }

// ForwardsTo returns the node that PublishForwarding has set. If that is outdated, the node rejects the request.
func (t *Table) ForwardsTo(pid int) cluster.NodeID {
	if t.Serves(pid) { // a master reads this entry anyway, and so saves a cache miss
		return 0
	}
	return cluster.NodeID(t.forwardTo[pid].Load())
}

// RouteChanges counts the calls of Publish.
func (t *Table) RouteChanges() uint64 { return t.routeChangeCount.Load() }

// replicaRoute is the entry of Table.replicaRoutes for a complete replica in the View identified by viewTag. Like an
// entry of Table.routes, it is odd while the partition is served.
func replicaRoute(viewTag uint64) uint64 { return viewTag<<1 | 1 }

// PublishReplica starts serving reads from a partition's complete replica in the View identified by viewTag, and
// reports whether that is a change.
func (t *Table) PublishReplica(pid int, viewTag uint64) bool {
	route := replicaRoute(viewTag)
	return t.replicaRoutes[pid].Swap(route) != route
}

// WithdrawReplica stops serving reads from a partition's replica.
func (t *Table) WithdrawReplica(pid int) { t.replicaRoutes[pid].Store(0) }

// ServesReplica reports whether a partition's replica serves reads in the View identified by viewTag.
func (t *Table) ServesReplica(pid int, viewTag uint64) bool {
	return t.replicaRoutes[pid].Load() == replicaRoute(viewTag)
}

// AddWritesInFlight changes the number of a record's writes that have not reached all replicas.
func (t *Table) AddWritesInFlight(d *record.Digest, by int32) {
	t.writesInFlight[counterIndex(d)].Add(by)
}

// IsReplicated reports whether the version that was read before this call is on every member that must
// have it. If not, the write could still be lost, and the read must go through the transaction
// core, which waits.
func (t *Table) IsReplicated(d *record.Digest) bool {
	return t.writesInFlight[counterIndex(d)].Load() == 0
}

// ReadTicket holds a partition's route as it was before a lock-free read, so that the reader can detect a change.
type ReadTicket struct {
	routeEntry      *atomic.Uint64 // the entry of routes or replicaRoutes that allows the read
	routeBeforeRead uint64         // the value of routeEntry before the record was read
}

// BeginMasterRead starts a read as the master, and reports whether this node serves the partition.
func (t *Table) BeginMasterRead(pid int) (k ReadTicket, serves bool) {
	k.routeEntry = &t.routes[pid]
	k.routeBeforeRead = k.routeEntry.Load()
	return k, IsServing(k.routeBeforeRead)
}

// BeginReplicaRead starts a read as a replica in the View identified by viewTag, and reports whether the replica serves
// reads in that View.
func (t *Table) BeginReplicaRead(pid int, viewTag uint64) (k ReadTicket, serves bool) {
	k = ReadTicket{&t.replicaRoutes[pid], replicaRoute(viewTag)}
	return k, k.Valid()
}

// RouteVersion returns the route from before the read.
func (t ReadTicket) RouteVersion() uint64 { return t.routeBeforeRead }

// Valid reports whether the route has not changed since the read began.
func (t ReadTicket) Valid() bool { return t.routeEntry.Load() == t.routeBeforeRead }

// Prefetch loads the entries that a read of a record uses into the CPU caches.
func (t *Table) Prefetch(d *record.Digest) {
	storage.Prefetch(unsafe.Pointer(&t.routes[d.Partition()]))
	storage.Prefetch(unsafe.Pointer(&t.writesInFlight[counterIndex(d)]))
}
