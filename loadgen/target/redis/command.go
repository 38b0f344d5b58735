package redis

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"

	"headroom/loadgen/internal/stream"
	"headroom/loadgen/target"
)

// classExecAbort is the class of the reply to an EXEC whose transaction was not executed.
const classExecAbort replyClass = "EXECABORT"

// transientClasses lists the errors that depend on the state of the server and not on the command.
var transientClasses = []replyClass{
	classReadOnly, classInDoubt, classUnavailable, classLoading, classTryAgain, classMasterDown, "BUSY", "CLUSTERDOWN", "NOREPLICAS",
}

// CommandSupport implements target.CommandTarget.
func (protocol) CommandSupport() target.CommandSupport { return target.CommandSupport{Supported: true} }

// LoadScripts implements stream.LoadPreparer. It ignores error replies, which the load step or the operations report.
func (c *codec) LoadScripts(rw *bufio.ReadWriter) error {
	for _, script := range c.Spec.Scripts {
		if _, err := query(rw, "SCRIPT", "LOAD", script); err != nil {
			return err
		}
	}
	return nil
}

// decodeCommands reads the replies to the n commands of one operation. The first error reply fails the operation,
// even if it is an element of an array. Otherwise the last reply decides: nil, or an array without any value, means NotFound.
//
// If the only errors are those that allow a retry, Result.Err says which commands must be sent again.
func decodeCommands(in *bufio.Reader, n int, r *target.Result) (err error) {
	var last commandReply
	var rejection stream.PartialRejection
	isTransaction := false
	for i := range n {
		if last, err = skipReply(in); err != nil {
			return err
		}

		isAborted := errorClass(last.err) == classExecAbort
		isTransaction = isTransaction || last.isQueued || isAborted
		switch {
		case last.isError && isRetried(last.err):
			rejection.Rejected = append(rejection.Rejected, i)
			rejection.Err = cmp.Or(rejection.Err, last.err)
		case isAborted && rejection.Err != nil: // a consequence of the rejection
		case r.Err == nil || errorClass(last.err) == classInDoubt: // Failed would promise that nothing was applied
			r.Err = last.err
		}
	}

	switch {
	case r.Err != nil && isRetried(r.Err): // an element of an array; a retry would repeat the other elements
		r.Outcome, r.Err = target.InDoubt, errors.New(r.Err.Error())
	case r.Err != nil:
		r.Outcome = errorOutcome(r.Err)
	case len(rejection.Rejected) == n || isTransaction && last.isError: // nothing was executed
		r.Outcome, r.Err = target.Failed, rejection.Err
	case rejection.Err != nil && !isTransaction:
		r.Outcome, r.Err = target.InDoubt, new(rejection)
	case last.isEmpty:
		r.Outcome = target.NotFound
	default:
		r.Count = last.number
	}
	return nil
}

// isRetried reports whether err says that another server, or this one in a moment, will execute the command.
func isRetried(err error) bool {
	_, redirected := errors.AsType[*stream.Redirect](err)
	return redirected || errorClass(err) == classTryAgain || errorClass(err) == classReadOnly
}

// blamesCommand reports whether e matches target.ErrBadCommand.
func (e *replyError) blamesCommand() bool { return !slices.Contains(transientClasses, e.class) }

// commandReply summarizes the reply to one command.
type commandReply struct {
	err      error // the first error in the reply or its elements
	isError  bool  // the reply itself is an error
	isEmpty  bool  // the reply holds nothing but nils and arrays
	isQueued bool  // the command became part of a transaction
	number   int64 // the value of a non-negative integer reply
}

// skipReply reads a reply of any size and depth without storing it.
func skipReply(in *bufio.Reader) (reply commandReply, _ error) {
	reply.isEmpty = true

	// An array adds its elements to the number of values that are left, so nesting needs no recursion.
	for left, top := 1, true; left > 0; left, top = left-1, false {
		line, err := readHeader(in)
		if err != nil {
			return reply, err
		}

		kind, rest := line[0], line[1:]
		n, isNumber := stream.ParseUint(rest)
		isLength := isNumber && n <= math.MaxInt32
		switch {
		case kind == '+':
			reply.isQueued = top && string(rest) == "QUEUED"
		case kind == ':':
			reply.number = int64(n)
		case kind == '-':
			if reply.err == nil {
				reply.err = parseError(rest)
				reply.isError = top
			}
		case (kind == '$' || kind == '*') && string(rest) == "-1":
			continue
		case kind == '*' && isLength:
			left += n
			continue
		case kind == '$' && isLength:
			if _, err := in.Discard(n + 2); err != nil { // the string and its CRLF
				return reply, err
			}
		default:
			return reply, fmt.Errorf("redis: unexpected reply starting with %.40q", line)
		}
		reply.isEmpty = false
	}
	return reply, nil
}
