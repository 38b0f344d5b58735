package gateway

import (
	"errors"

	"headroom/node/wire"
)

// This file has the types through which every protocol uses its node.

// ErrUnavailable is wrapped by the error of a truncation that had no effect, and may succeed later.
var ErrUnavailable = errors.New("try again later")

// Caller receives the replies to the requests that a protocol submits to its node.
type Caller interface {
	// Replied is called once for each id, with locks held, so it must not block or call the node.
	// r is valid only during the call.
	Replied(id uint64, r *wire.Reply)
}

// NamespaceStats are counters of a namespace on this node.
type NamespaceStats struct {
	Records, Tombstones    uint64
	UsedBytes, LimitBytes  int64 // LimitBytes is 0 if there is no limit
	RecordBytes            int64 // size of the records, excluding the index and tombstones
	Reads, Writes, Deletes uint64
	MasterRecords          uint64 // records in the partitions that this node masters
	UnavailablePartitions  int    // unavailable partitions
	Evicted                uint64
	PartitionsToMigrate    int // partitions left to migrate
	StopWrites, OnDevices  bool
	ReplicationFactor      int // the configured replication factor
}
