// Package target defines the interface between the load generator and a system under test. A Driver parses an address
// into a Spec and opens a Target, whose lanes execute operations. A lane belongs to one of the generator's workers.
// Each protocol has its driver in a subpackage, and package drivers lists them.
//
// On every target, a put replaces the whole record, and the deadline includes all retries. Headroom uses node/client,
// which resends some in-doubt writes. The other drivers never resend a write that may have been applied. Redis and
// memcached share the pipelined client in internal/stream. Aerospike uses the official Go client;
// loadgen/target/aerospike/policy.go gives the reason for each default that it changes.
//
// Every Op that Submit accepts is completed exactly once through the Lane's callback, at the
// latest shortly after its deadline. The interface requires no allocation, goroutine or channel
// operation per Op. Start reading at Lane; optional.go has the features that a Target may add.
package target

import (
	"errors"
	"slices"
	"time"
)

// Kind is the type of an operation.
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

	// The following kinds send Op.Value, which holds Op.NumCommands commands in RESP, to the owner of the hash slot Op.Key.
	// Result.Count is the last reply if that is a number. See CommandTarget.
	Command
	ReadCommand // no command changes data
)

// ReadOnly reports whether the operation changes nothing, so that it is never in doubt.
func (k Kind) ReadOnly() bool {
	return k == Read || k == ReadCounter || k == BatchRead || k == Scan || k == ReadHash || k == ReadFields || k == ReadCommand
}

// OnHash reports whether the operation addresses a hash.
func (k Kind) OnHash() bool { return k >= ReadHash && k <= IncrementField }

// addressesCounter reports whether an operation addresses the counter key of a record.
func (k Kind) addressesCounter() bool { return k == Operate || (k >= ReadCounter && k <= TouchCounter) }

// Outcome says how an operation ended. Every error is either Failed or InDoubt, and the audit depends
// on the difference.
type Outcome uint8

// These are the values of Outcome.
const (
	OK       Outcome = iota + 1
	NotFound         // the target reported that the record does not exist
	Failed           // not applied, and never will be
	InDoubt          // perhaps applied, now or later
)

// Op is one operation. The caller owns it and its slices: Submit copies what it needs before it
// returns.
type Op struct {
	Kind  Kind
	Key   uint64 // the record number, from which the driver derives the key
	Value []byte // the value to store; only a Write uses it
	// Keys lists the records of a batch. A BatchWrite has one entry in Values for each.
	Keys         []uint64
	Values       [][]byte
	Fields       []Field       // the fields of an operation on a hash
	TTL          time.Duration // the TTL of a write or touch; zero selects the server's default
	ScanLen      int           // the number of records that a Scan reads, starting at Key
	Token        uint64        // returned in the Result
	Timeout      time.Duration // time left for this operation; then it ends as Failed or InDoubt
	SampleStages bool          // requests Result.Stages, which may cost an allocation
	// KeepTTL leaves the expiry of a single record as it is. Memcached cannot do that and uses
	// TTL, which should therefore be the remaining time.
	KeepTTL bool
	// NumCommands is the number of commands in the Value of a Command or ReadCommand.
	NumCommands uint16
	// Asking precedes the operation with ASKING. Only the Redis driver sets it, after an ASK redirect.
	Asking bool
	// MemoryGrowth is an upper estimate of the bytes by which a Command increases the server's memory usage; see Quota.
	MemoryGrowth int64
}

// CopyFrom makes o a deep copy of op, reusing the memory of o.
func (o *Op) CopyFrom(op *Op) {
	value, keys, values, fields := o.Value, o.Keys, o.Values, o.Fields
	*o = *op

	o.Fields = slices.Grow(fields[:0], len(op.Fields))[:len(op.Fields)]
	for i, f := range op.Fields {
		f.Value = append(o.Fields[i].Value[:0], f.Value...)
		o.Fields[i] = f
	}
	o.Value = append(value[:0], op.Value...)
	o.Keys = append(keys[:0], op.Keys...)
	o.Values = values[:0]
	for _, v := range op.Values {
		o.AddValue(v)
	}
}

// AddValue appends a copy of v to the values.
func (o *Op) AddValue(v []byte) {
	n := len(o.Values)
	o.Values = slices.Grow(o.Values, 1)[:n+1]
	o.Values[n] = append(o.Values[n][:0], v...)
}

// Result reports the completion of an operation or, if IsBatchItem is set, of one record of a batch. Before a batch completes,
// it may report any of its records individually. Unreported records have the outcome of the batch, which is the worst
// outcome of all its records.
type Result struct {
	Token       uint64
	Outcome     Outcome
	IsBatchItem bool    // the result is that of Keys[ItemIndex], and the batch is still in flight
	ItemIndex   int     // valid if IsBatchItem is set
	Value       []byte  // the value that was read; valid during the callback
	Fields      []Field // the fields of a ReadHash in any order; valid during the callback
	Err         error   // the cause of Failed or InDoubt
	Site        int     // the site of the responding node if the Lane is SiteLane, or zero
	// Count is the counter after an Operate or ReadCounter, the counter in the record of a
	// Read, or the number of records that a Scan returned.
	Count int64
	// InBurst reports that the function given to BurstLane.AfterBurst will be called soon.
	InBurst bool
	// ArrivedWithPrevious reports that the whole response had been received before an earlier result of the lane was
	// reported, a few microseconds ago. The time of that result is then the time of this one too.
	ArrivedWithPrevious bool
	// ForeignData reports that a read found data of a shape that the generator never writes.
	ForeignData bool
	// FromReplica reports that the read was sent to a replica, which may lag behind its primary.
	FromReplica bool
	// Stages is set for an Op with SampleStages if the target measures stages. It is valid during the callback.
	Stages *Stages
}

// Merge copies the outcome and error of item into r, the result of its batch, if item is an error that is worse than
// r's outcome. InDoubt is worse than Failed.
func (r *Result) Merge(item *Result) {
	if item.Outcome > NotFound && item.Outcome > r.Outcome {
		r.Outcome, r.Err = item.Outcome, item.Err
	}
}

// WrongType reports whether a Read found a hash, a ReadHash found a string, or either found a
// key of another type. Only Redis has types; other targets return any record to both kinds.
func (r *Result) WrongType() bool { return r.Err == ErrWrongType }

// ErrFull is returned by Submit when the lane has as many operations in flight
// as it can take; submit again after a completion.
var ErrFull = errors.New("target: too many operations in flight")

// ErrClosed is returned by Submit after the lane was closed.
var ErrClosed = errors.New("target: the lane is closed")

// ErrWrongType is the response of Redis for a key that holds another type than the command needs.
var ErrWrongType = errors.New("redis: WRONGTYPE: the key holds another type of value")

// ErrNoHashes is wrapped by the error of a target that stores only plain values.
var ErrNoHashes = errors.New("no hashes; use Redis, Valkey, Headroom or Aerospike")

// PermanentError is an error that a retry does not fix, such as a wrong password or a full server.
type PermanentError struct{ Text string }

// Error implements error.
func (e *PermanentError) Error() string { return e.Text }

// IsPermanent reports whether err wraps a PermanentError.
func IsPermanent(err error) bool {
	_, ok := errors.AsType[*PermanentError](err)
	return ok
}

// Lane submits the operations of one worker. Calls of Submit and Flush must not overlap.
// Completions arrive on any goroutine, concurrently with Submit or from within it.
type Lane interface {
	// Submit starts an operation and never waits for its reply. ErrFull means
	// it was not started; any other error means that it was rejected, for example by a closed lane.
	Submit(op *Op) error
	// Flush sends the operations that Submit has buffered.
	Flush()
	// Close completes the operations in flight and returns after the last callback.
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

// Null is a target that completes every operation at once, inside Submit, and
// stores nothing. It shows the generator's own maximum rate.
type Null struct{}

type nullLane struct {
	onComplete func(*Result)
	result     Result
}

// NewLane implements Target.
func (Null) NewLane(_ int, complete func(*Result)) (Lane, error) {
	return &nullLane{onComplete: complete}, nil
}

// Close implements Target.
func (Null) Close() error { return nil }

func (l *nullLane) Submit(op *Op) error {
	l.result.Token = op.Token
	l.result.Outcome = OK
	if op.Kind == Read || op.Kind == ReadHash || op.Kind == ReadFields {
		l.result.Outcome = NotFound
	}
	l.onComplete(&l.result)
	return nil
}

func (l *nullLane) Flush() {}

func (l *nullLane) Close() error { return nil }
