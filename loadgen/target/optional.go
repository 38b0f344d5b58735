package target

import (
	"context"
	"time"
)

// Refuser is a Target that does not support every kind of operation. CheckSupported returns the reason for an
// unsupported kind, and nil otherwise.
type Refuser interface {
	CheckSupported(Kind) error
}

// Stage is a part of an operation's latency.
type Stage uint8

// The stages, from Submit to the end, in the order in which they happen. They
// do not overlap; their sum is the operation's time at the target.
const (
	StageWait        Stage = iota // in the client, waiting for a node to send to; includes earlier attempts
	StageSend                     // in the client's send buffer
	StageQueue                    // the wait at the node behind earlier requests
	StageAdmission                // at the node, waiting for a lock, another write of the record, a view or a lease
	StageStorage                  // reading or writing the record
	StageReplication              // the time until every replica has the record
	StageDurable                  // until the record is on the device, if the write waits for that
	StageForward                  // the time at a node that forwarded the request
	StageReply                    // the time until the reply is in the node's send buffer
	StageNetwork                  // between the two processes, in both directions
	StageReceive                  // in the client, behind earlier responses
	NumStages
)

// Stages holds the duration of each stage of one operation.
type Stages struct {
	Durations [NumStages]time.Duration
	Node      string // the node that responded
}

// StageReporter is a Target that can measure stages. ReportsStages reports whether it does so for a kind of
// operation.
type StageReporter interface {
	ReportsStages(Kind) bool
}

// Batcher is a Target that loads records faster with BatchWrite than with Write. LoadBatchSize returns the
// best batch size.
type Batcher interface {
	LoadBatchSize() int
}

// Evicter is a Target that may evict records, as caches do. EvictionCount returns the number of evictions
// since the servers started.
type Evicter interface {
	EvictionCount(ctx context.Context) (int64, error)
}

// ConnectionCounter is a Target that reports how many connections a lane opens for inFlight operations.
type ConnectionCounter interface {
	Connections(inFlight int) int
}

// Linearizable is a Target that may guarantee linearizable operations on single records.
type Linearizable interface {
	Linearizable() bool
}

// Ordered is a Target that may apply the operations of one lane in the order of submission.
type Ordered interface {
	Ordered() bool
}

// SiteLane is a Lane whose client runs at a simulated site. Sites are numbered from 1; zero means none.
type SiteLane interface {
	Site() int
}

// BurstLane is a Lane whose completions arrive in bursts, such as all replies of one network read.
type BurstLane interface {
	// AfterBurst sets a function that is called after each burst, on the goroutine that completed
	// it. Unlike the completion callback, f may call Submit and Flush. It may also be called at
	// other times, and concurrently. AfterBurst must be called before the first Submit.
	AfterBurst(f func())
}

// Prefetcher is a Lane that submits an operation faster if it receives the key shortly before.
type Prefetcher interface {
	Prefetch(keys []uint64)
}

// RecordLocator is a Target that reports where a record is currently stored. Partitions and nodes are
// numbered from zero.
type RecordLocator interface {
	Partitions() int
	Partition(key uint64) int
	Nodes() int
	Node(key uint64) int // -1 when no node masters the record now
}

// Sharded is a Target whose client knows which server is the primary of each record. Its methods do not block.
type Sharded interface {
	Primaries() []string
	PrimaryOf(key uint64) string // empty if the record has no primary now
}

// CounterKeys is a Target that stores the counter of a record under a separate key. Writing or
// deleting the record leaves the counter alone.
// Other targets store the counter in the record and report it with every Read.
type CounterKeys interface {
	CounterKeys()
}

// Expirer is a Target that applies a default TTL to records written without one.
type Expirer interface {
	// Expiry returns when a record expires, possibly by the server's clock. The time is zero
	// if it never does.
	Expiry(ctx context.Context, key uint64) (at time.Time, found bool, err error)
}

// ReplyLimiter is a Target whose pending replies count towards its memory limit, so that a deep
// pipeline of reads can evict records.
type ReplyLimiter interface {
	// MaxReplyBytes limits the total size of the values in flight during bulk reads, such as the final read-back.
	MaxReplyBytes() int
}

// NodeState describes a node as the target's client sees it.
type NodeState struct {
	Name             string
	OpsServed        int64 // the number of operations that the node has served
	MasterPartitions int   // the number of partitions that it masters in the namespace under load
}

// NodeLister is a Target that lists its nodes. The view identifies the cluster membership that the
// list belongs to.
type NodeLister interface {
	NodeStates() (view string, nodes []NodeState)
}

// SettingsReporter is a Target that reports the client settings that affect a measurement. They
// are recorded in the run folder, so they include no credentials.
type SettingsReporter interface {
	Settings() map[string]string
}

// PutSemanticsText describes the put semantics that all drivers share.
const PutSemanticsText = "replaces the record"

// FormatOnOff formats a boolean setting.
func FormatOnOff(on bool) string {
	if on {
		return "on"
	}
	return "off"
}

// Simulated is a Target that runs in the virtual time of package testing/synctest. The generator then uses only Go's
// timers, and reads the target's clock.
type Simulated interface {
	Target
	// Now returns the virtual time. It jumps ahead to simulate a pause of the generator.
	Now() time.Time
}
