// Package reclaim frees the space of a namespace's dead entries on one node. A Reaper removes expired
// records, evicted records and old tombstones. An Evictor runs package evict, which chooses the records
// to evict when the node is too full. Package truncation handles truncated records.
//
// Invariant: an entry leaves a tombstone if a replica or an XDR cluster may hold an older version
// that would otherwise return.
//
// Start reading at Reaper.Reap, then Evictor.Step.
package reclaim

import (
	"time"

	"headroom/node/cluster"
	"headroom/node/internal/member/framing"
	"headroom/node/internal/member/nodetime"
	"headroom/node/internal/member/routing"
	"headroom/node/internal/member/statefile"
	"headroom/node/internal/protocol/txn"
	"headroom/node/internal/protocol/xdr"
	"headroom/node/record"
	"headroom/node/storage"
)

// Store is the part of *storage.Engine that finds and removes dead entries.
type Store interface {
	Stats() storage.Stats
	Usages() []storage.Usage
	Partition(p int) storage.PartitionStats
	Sample(n int, fn func(m *record.Meta, size int))
	Search(p int, c storage.Cursor, wanted func(*storage.Bounds) bool, fn func(*record.Digest, *record.Meta)) (storage.Cursor, bool)
	MarkUsed(d *record.Digest)
	SearchUsed(p int, c storage.Cursor, f storage.UseFilter, dst []record.Digest) ([]record.Digest, storage.Cursor, bool)
	Remove(d *record.Digest, v record.Version) bool
	WriteTombstone(d *record.Digest, v record.Version) bool
	MarkReaped(p int, w storage.ReapWatermark)
	Cutoffs() storage.Cutoffs
	Evict(c storage.Cutoffs)
}

// Host provides the monotonic clock and the connections to other nodes. It is part of member.Host.
type Host interface {
	framing.Sender
	Now() cluster.Instant
}

// Node is the state of the node that reclaiming depends on. *member.Node implements it.
type Node interface {
	Now() txn.ClockReading
	View() *cluster.View
	IsFrozen() bool
	AbsentNodes() map[cluster.NodeID]time.Duration
	AbsentSince() (since cluster.Instant, mayReturn bool)
}

// Namespace provides the state and the operations of the namespace that a Reaper needs.
type Namespace interface {
	// IsStrong reports whether the namespace has strong consistency, and therefore proposes no eviction.
	IsStrong() bool
	// MayBeConverting reports whether the namespace is AP, but may be strong in a View that is being agreed. The other
	// replicas would keep a record that this one expires meanwhile.
	MayBeConverting() bool
	// Deliveries returns the delivery progress of the namespace's XDR links, or nil if it has no links.
	Deliveries() *xdr.Deliveries
	// KeepsTombstones reports whether a partition must keep its tombstones whatever their age.
	KeepsTombstones(pid int) bool
	// IsTombstonePurged reports whether a version needs no tombstone, however young it is. If so, that also
	// holds for lower regimes and stamps. It must not call the Store.
	IsTombstonePurged(v record.Version) bool
	// TombstoneRetention returns how long tombstones are kept.
	TombstoneRetention() time.Duration
	// ExpiryTimeMS returns the time against which a read at wallMS checks expiry.
	ExpiryTimeMS(wallMS int64) int64
	// Delete starts to delete a record on all replicas if it still has the given version.
	Delete(v record.DigestVersion, deadline cluster.Instant)
	// Renew asks a record's master to renew it; see wire.Request.SetRenewal. The reply goes to caller.
	Renew(d record.Digest, caller framing.LocalCaller, deadline cluster.Instant)
}

// Config configures a Reaper and its Evictor. All fields are required.
type Config struct {
	Self       cluster.NodeID
	Name       string // the namespace's name
	Store      Store
	Routes     *routing.Table
	Provenance *statefile.Provenance
	Clock      *nodetime.Clock
	Host       Host
	Node       Node
	Namespace  Namespace
}
