package wire

import (
	"time"

	"headroom/node/cluster"
)

// This file has the rules that nodes and clients share for reads from a replica in the reader's zone.

const (
	// MinZoneReadBytes is the size of the smallest value that is read in the zone if the master must confirm it. With its
	// share of a packet, the confirmation is about half as large.
	MinZoneReadBytes = 256
	// ZoneReadCheckBytes is the size of the two frames of a confirmation.
	ZoneReadCheckBytes = 2*HeaderSize + readHeadSize + ReplyHeaderSize

	// maxReplicaWait is less than the time to detect a silent node, and more than two round trips between continents.
	maxReplicaWait = 500 * time.Millisecond
	// ReplicaPause is how long reads avoid a replica that has missed a ReplicaDeadline.
	ReplicaPause = 5 * time.Second
)

// ReplicaDeadline returns when a read that was sent to a replica goes to the master instead.
func ReplicaDeadline(sentAt, deadline cluster.Instant) cluster.Instant {
	return sentAt.Add(min(maxReplicaWait, deadline.Sub(sentAt)/2))
}

// MeanBytes holds a moving average of sizes, as an atomic.Int64 does.
type MeanBytes interface {
	Load() int64
	Store(int64)
}

// RecordValueSize adds the reply to a get to the mean of a namespace. A reader without a replica does not know a value's
// size in advance, and decides by that mean.
func RecordValueSize(mean MeanBytes, r *Reply) {
	const weight = 16
	old := mean.Load()
	step := (int64(len(r.Bins)) - old) / weight
	if step != 0 && (r.Status == StatusOK || r.Status == StatusNotFound) {
		mean.Store(old + step)
	}
}
