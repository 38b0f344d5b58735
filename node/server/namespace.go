package server

import (
	"cmp"
	"sync/atomic"

	"headroom/node/disk"
	"headroom/node/internal/member"
	"headroom/node/storage"
)

// namespace is the part of a node that belongs to one namespace. The rules are in
// member.Space; engine, devices and channels are here.
type namespace struct {
	*member.Space
	cfg   NamespaceConfig // as at the start; see live
	store *storage.Engine
	wake  chan struct{} // capacity 1: the migration loop has something to do

	dir     disk.Dir      // nil: no devices
	devices []disk.Device // as opened; the engine closes them
	guards  []*disk.Guard // before each of them; nil where there is none
	classes []atomic.Pointer[deviceClass]
	readers []*readers        // by device; nil: no record has to be read from a device
	copies  chan member.Fetch // reads of a parallel migration from memory; nil: there are none
	durable chan struct{}     // capacity 1: writes have become durable
	failing chan int          // devices that were given up; capacity: all of them
	keepNow chan struct{}     // capacity 1: the states of copies are to be stored soon

	changed     atomic.Pointer[NamespaceConfig] // by Apply; nil: never
	memoryLimit atomic.Int64                    // as configured; zero: derived, see deriveLimits
	overloads   atomic.Uint64
	full        atomic.Uint32 // fullness
}

// openNamespace opens a namespace's engine and adds the namespace to the node.
func (n *Node) openNamespace(c NamespaceConfig) error {
	ns := &namespace{cfg: c, wake: make(chan struct{}, 1), keepNow: make(chan struct{}, 1), durable: make(chan struct{}, 1)}
	ns.memoryLimit.Store(c.MemoryLimit)
	if err := n.openStore(ns); err != nil {
		return err
	}
	n.namespaces = append(n.namespaces, ns)
	var votes disk.Dir
	if c.Strong {
		votes = n.dir.guard
	}
	maxRecord := 0
	if len(c.Devices) > 0 {
		maxRecord = storage.MaxBody(cmp.Or(c.WriteBlock, storage.DefaultWriteBlock))
	}
	parallel, reads := n.cfg.Cores >= parallelMigrationFrom, len(c.Devices)*bulkReads
	if parallel && !ns.store.Waits() {
		ns.copies, reads = make(chan member.Fetch, readQueue), 2*copiers
	}
	var err error
	ns.Space, err = n.core.Open(member.SpaceConfig{Shards: member.ShardsFor(n.cfg.Cores), Name: c.Name, RF: c.ReplicationFactor, CommitMaster: c.CommitMaster, DefaultTTL: c.DefaultTTL,
		Fresh: c.MissingFresh, Store: ns.store, MaxRecord: maxRecord, Dir: ns.dir, Votes: votes, Leased: c.Leased, CommitToDevice: c.CommitToDevice, Reads: reads, Parallel: parallel,
		Rate: float64(n.cfg.MigrateRate), KeepDeletes: c.KeepDeletes, EvictUsed: c.EvictUsed})
	return err
}
