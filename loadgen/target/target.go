// Package target connects the load generator to a system under test. It defines Target, Lane,
// Op and Result, and implements them for Headroom, Redis, memcached, Aerospike and devices.
// Null completes every operation at once; Fake is an in-memory store with injectable faults.
//
// Every Op that Submit accepts is completed exactly once through the Lane's callback, at the
// latest shortly after its deadline. The interface requires no allocation, goroutine or channel
// operation per Op.
//
// Start reading at Lane.
package target

import (
	"context"
	"errors"
	"time"
)

// Kind is what an Op asks of the target.
type Kind uint8

// The kinds of operations. Write stores a whole record, whether it exists or
// not; Operate adds one to a counter of the record and reads it, in one request;
// Touch renews the record's time to live; the batches are one request for Keys.
const (
	Read Kind = iota + 1
	Write
	Delete
	Scan
	Operate
	Touch
	BatchRead
	BatchWrite

	// The following kinds address the counter that Operate increments. On a target without
	// CounterKeys, they address the whole record that holds the counter.
	ReadCounter
	DeleteCounter
	WriteCounter // sets the counter to 1
	TouchCounter

	// The following kinds address a hash, whose fields are bins in Headroom and Aerospike.
	ReadHash       // reads all fields into Result.Fields
	WriteHash      // writes Op.Fields, which are all fields of the record
	ReadFields     // reads Op.Fields; Result.Value is the first one that exists, and NotFound means none
	WriteFields    // writes Op.Fields and keeps the others
	DeleteFields   // removes Op.Fields, and the record with its last field
	IncrementField // adds one to the only field in Op.Fields, which is a counter
)

// Outcome is how an operation ended. Every error is one of the last two: the
// audit rests on the difference.
type Outcome uint8

// The outcomes.
const (
	OK       Outcome = iota + 1
	NotFound         // the target answered that the record does not exist
	Failed           // not applied, and never will be
	InDoubt          // perhaps applied, now or later
)

// Op is one operation. It and Value belong to the caller: Submit copies what
// it needs before it returns.
type Op struct {
	Kind  Kind
	Key   uint64 // record number; the target makes its own key of it, the same for all lanes
	Value []byte // Write only
	// Keys are those of a batch, Values (one each) of a BatchWrite.
	Keys    []uint64
	Values  [][]byte
	Fields  []Field       // of an operation on a hash
	TTL     time.Duration // of a write or touch; zero is the server's default
	ScanLen int           // Scan only: how many records from Key on, in the target's order
	Token   uint64        // given back in the Result
	Budget  time.Duration // time left for this operation; then it ends as Failed or InDoubt
	Sample  bool          // ask for the stages; it may cost an allocation
	// KeepTTL leaves the expiry of a single record as it is. Memcached cannot do that and uses
	// TTL, which should therefore be the remaining time.
	KeepTTL bool
}

// Result is the end of one operation, or with More that of one record of a
// batch. A batch may report any of its records; those that it does not report
// before its end have the outcome of the end, which is the worst of all.
type Result struct {
	Token   uint64
	Outcome Outcome
	More    bool    // Item of Keys ended; the operation's own end is still to come
	Item    int     // with More
	Value   []byte  // of Read and of an item of BatchRead, valid during the callback
	Fields  []Field // of ReadHash, in any order; valid during the callback
	Err     error   // why, for Failed and InDoubt
	Site    int     // of the node that answered, where the Lane is Sited; 0: unknown
	// Count is the counter after an Operate or ReadCounter, the counter in the record of a
	// Read, or the number of records that a Scan returned.
	Count int64
	// Foreign reports that a read found data of a shape that the generator never writes.
	Foreign bool
	// Stages of an Op with Sample, valid during the callback; nil when the
	// target does not know them.
	Stages *Stages
}

// ErrFull is returned by Submit when the lane has as many operations in flight
// as it can take; submit again after a completion.
var ErrFull = errors.New("target: too many operations in flight")

// Lane is one lane's door to the target. Submit and Flush are called by one
// goroutine; completions come on any goroutine, concurrently with Submit or
// from within it.
type Lane interface {
	// Submit starts an operation and never waits for its reply. ErrFull means
	// it was not started; any other error means the target is closed.
	Submit(op *Op) error
	// Flush sends what Submit may have gathered.
	Flush()
	// Close completes what is in flight and returns when no callback will come.
	Close() error
}

// Target is a system under test.
type Target interface {
	// NewLane opens a lane for at most inFlight operations at a time. complete
	// must be quick and must not call the lane.
	NewLane(inFlight int, complete func(*Result)) (Lane, error)
	// Close ends the connections; all lanes must be closed before.
	Close() error
}

// Refuser is a Target that cannot do every kind of operation. Refuse says why
// not, nil for what it can.
type Refuser interface {
	Refuse(Kind) error
}

// Stage is a stretch of an operation's time at the target.
type Stage uint8

// The stages, from Submit to the end, in the order in which they happen. They
// do not overlap; their sum is the operation's time at the target.
const (
	StageWait        Stage = iota // in the client, for a node to send it to; earlier attempts
	StageSend                     // in the client's send buffer
	StageQueue                    // at the node, behind earlier requests
	StageAdmission                // at the node, for the partition: a lock, another write of the record, a View, a lease
	StageStorage                  // reading or writing the record
	StageReplication              // until every copy has it
	StageDurable                  // until the device has it, if the write waits for that
	StageForward                  // at a node that passed the request on
	StageReply                    // until the reply is in the node's send buffer
	StageNetwork                  // between the two processes, there and back
	StageReceive                  // in the client, behind earlier answers
	NumStages
)

// Stages are how long each stage of one operation took.
type Stages struct {
	D    [NumStages]time.Duration
	Node string // who answered
}

// Stager is a Target that can tell stages. Sampled says of which kinds of
// operations.
type Stager interface {
	Sampled(Kind) bool
}

// Batcher is a Target that takes many new records faster by BatchWrite than one by one.
// LoadBatch is how many at a time.
type Batcher interface {
	LoadBatch() int
}

// Evicter is a Target that may remove records to make room for others, as
// caches do. Evicted counts them since the target's start.
type Evicter interface {
	Evicted(ctx context.Context) (int64, error)
}

// Connector is a Target that can say how many connections a lane for so many
// operations opens.
type Connector interface {
	Connections(inFlight int) int
}

// Linearizable is a Target that may promise that the operations on one record
// happen as if one at a time. Without it nothing is promised.
type Linearizable interface {
	Linearizable() bool
}

// Ordered is a Target that may apply the operations of one lane in the order of submission.
type Ordered interface {
	Ordered() bool
}

// Sited is a Lane whose client stands at one of several sites, counted from 1; 0: there are
// none.
type Sited interface {
	Site() int
}

// Placer is a Target that can say where it keeps a record at the moment:
// partitions and nodes are counted from zero.
type Placer interface {
	Partitions() int
	Partition(key uint64) int
	Nodes() int
	Node(key uint64) int // -1 when no node masters the record now
}

// Null is a target that completes every operation at once, inside Submit, and
// stores nothing. It shows what the generator itself can do.
type Null struct{}

type nullLane struct {
	complete func(*Result)
	result   Result
}

// NewLane implements Target.
func (Null) NewLane(_ int, complete func(*Result)) (Lane, error) {
	return &nullLane{complete: complete}, nil
}

// Close implements Target.
func (Null) Close() error { return nil }

func (l *nullLane) Submit(op *Op) error {
	l.result.Token, l.result.Outcome = op.Token, OK
	if op.Kind == Read || op.Kind == ReadHash || op.Kind == ReadFields {
		l.result.Outcome = NotFound
	}
	l.complete(&l.result)
	return nil
}

func (l *nullLane) Flush() {}

func (l *nullLane) Close() error { return nil }
