package stats

import "sync/atomic"

// ErrorKind classifies the error replies of all protocols. It is the value of a metric's label.
type ErrorKind string

// The kinds for which the cluster is responsible.
const (
	Unavailable ErrorKind = "unavailable"
	Overloaded  ErrorKind = "overloaded"
	Timeout     ErrorKind = "timeout"
	InDoubt     ErrorKind = "in_doubt"
	OutOfSpace  ErrorKind = "out_of_space"
	Other       ErrorKind = "other"
)

// The kinds for which the client is responsible.
const (
	BadRequest  ErrorKind = "bad_request" // includes unknown commands and unsupported features
	WrongType   ErrorKind = "wrong_type"
	NotLoggedIn ErrorKind = "not_logged_in"
	WrongLogin  ErrorKind = "wrong_login"
	NotAllowed  ErrorKind = "not_allowed"
)

// The kinds that occur in normal operation.
const (
	Redirected      ErrorKind = "redirected"
	ConditionFailed ErrorKind = "condition_failed" // such as a generation mismatch
)

// Errors counts the error replies of one protocol, by that protocol's own codes. A missing record is no error.
type Errors[Code ~uint8] struct {
	counts [256]atomic.Uint64
}

// Add counts a reply.
func (e *Errors[Code]) Add(c Code) { e.counts[c].Add(1) }

// Count returns the number of replies with a code.
func (e *Errors[Code]) Count(c Code) uint64 { return e.counts[c].Load() }

// ByKind sums the replies by the kinds of their codes. Any code that kinds lacks counts as Other. Kinds that have not
// occurred are included, because a monitoring system misses the first increase of a new series.
func (e *Errors[Code]) ByKind(kinds map[Code]ErrorKind) map[ErrorKind]uint64 {
	sums := map[ErrorKind]uint64{}
	for c := range e.counts {
		kind, ok := kinds[Code(c)]
		if !ok {
			kind = Other
		}
		sums[kind] += e.counts[c].Load()
	}
	return sums
}
