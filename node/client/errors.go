package client

import (
	"errors"
	"fmt"
	"time"

	"headroom/node/cluster"
	"headroom/node/record"
	"headroom/node/wire"
)

// Errors returned by operations. All except ErrInDoubt mean that nothing was applied.
var (
	ErrNotFound    = errors.New("client: no such record")
	ErrInDoubt     = errors.New("client: in doubt, the write may or may not take effect")
	ErrTimeout     = errors.New("client: deadline exceeded, nothing was applied")
	ErrUnavailable = errors.New("client: record is unavailable, no node can serve it now")
	ErrBusy        = errors.New("client: overloaded, nothing was applied; reduce the load, or add nodes")
	ErrGeneration  = errors.New("client: generation mismatch, read the record again")
	ErrExists      = errors.New("client: record already exists")
	ErrTooBig      = errors.New("client: record is larger than 8 MiB, or than 1 MiB while a node or XDR destination runs release 0.10")
	ErrBinType     = errors.New("client: operation does not match the bin's type")
	ErrStopWrites  = errors.New("client: the node is out of space and rejects writes; reads and deletes continue; " +
		"`headroom-node status` shows whether records or tombstones fill it")
	ErrNoNamespace = errors.New("client: the cluster has no such namespace")
	ErrBadRequest  = errors.New("client: the node rejected the request as malformed")
	ErrNotAllowed  = errors.New("client: not allowed, the credentials are read-only or restricted to other namespaces")
	ErrClosed      = errors.New("client: closed")
)

// ErrTTL is returned for a TTL that ends after record.MaxExpiry, early in 2106. The write is not
// sent. The error also matches ErrBadRequest and record.ErrTTL.
var ErrTTL error = ttlError{}

type ttlError struct{}

func (ttlError) Error() string   { return record.ErrTTL.Error() }
func (ttlError) Unwrap() []error { return []error{ErrBadRequest, record.ErrTTL} }

// statusErrors maps final statuses to errors. A status without an entry means ErrBadRequest.
var statusErrors = [256]error{
	wire.StatusNotFound:     ErrNotFound,
	wire.StatusInDoubt:      ErrInDoubt,
	wire.StatusTimeout:      ErrTimeout,
	wire.StatusBusy:         ErrBusy,
	wire.StatusGeneration:   ErrGeneration,
	wire.StatusExists:       ErrExists,
	wire.StatusTooBig:       ErrTooBig,
	wire.StatusBinType:      ErrBinType,
	wire.StatusStopWrites:   ErrStopWrites,
	wire.StatusNamespace:    ErrNoNamespace,
	wire.StatusNotAllowed:   ErrNotAllowed,
	wire.StatusUnavailable:  ErrUnavailable,
	wire.StatusNotMaster:    ErrUnavailable,
	wire.StatusStaleView:    ErrUnavailable,
	wire.StatusShuttingDown: ErrUnavailable,
}

// errorOfStatus returns the error for a final status, or nil for StatusOK. It does not allocate.
func errorOfStatus(s wire.Status) error {
	if s == wire.StatusOK || statusErrors[s] != nil {
		return statusErrors[s]
	}
	return ErrBadRequest
}

// OpError is the error of a synchronous operation. errors.Is matches Err, and also the error of
// the last response if that was retryable. For example, a call that timed out waiting for an
// unavailable partition matches both ErrTimeout and ErrUnavailable.
type OpError struct {
	Op       string         // "put", "get", …
	Node     cluster.NodeID // the last node that was tried; zero if none
	Status   wire.Status    // the final status
	Last     wire.Status    // the last status that a node returned; StatusOK if none responded
	Attempts int            // number of times that the request was sent
	Elapsed  time.Duration  // duration of the call
	Err      error          // one of the Err variables, possibly joined with the context's error
}

// Error describes the operation, its error, and the last node and response.
func (e *OpError) Error() string {
	text := fmt.Sprintf("%s: %v", e.Op, e.Err)
	if e.Node != 0 {
		text += fmt.Sprintf(" (%v, sent %d times, after %v)", e.Node, e.Attempts, e.Elapsed.Round(time.Millisecond))
	}
	if e.Last != wire.StatusOK && e.Last != e.Status {
		text += fmt.Sprintf("; last response: %v", e.Last)
	}
	return text
}

// Unwrap returns Err.
func (e *OpError) Unwrap() error { return e.Err }

// Is reports whether target is the error of the last response.
func (e *OpError) Is(target error) bool {
	return e.Last != wire.StatusOK && e.Last.Retryable() && errorOfStatus(e.Last) == target
}
