package redis

import (
	"bytes"
	"errors"
	"net"
	"strings"

	"headroom/loadgen/internal/stream"
	"headroom/loadgen/target"
)

// replyClass is the first word of an error reply.
type replyClass string

const (
	classErr        replyClass = "ERR"
	classLoading    replyClass = "LOADING"
	classMasterDown replyClass = "MASTERDOWN"
	classMisconf    replyClass = "MISCONF"
	classNoAuth     replyClass = "NOAUTH"
	classNoPerm     replyClass = "NOPERM"
	classNoScript   replyClass = "NOSCRIPT"
	classReadOnly   replyClass = "READONLY"
	classTryAgain   replyClass = "TRYAGAIN" // a part of the command's keys has been migrated

	// Only Headroom nodes send these.
	classInDoubt     replyClass = "INDOUBT"     // the write may or may not take effect
	classUnavailable replyClass = "UNAVAILABLE" // the command was not applied
	classUnsupported replyClass = "UNSUPPORTED" // the command is unknown, or exceeds a limit
)

// maxErrorTextLen bounds the part of an error reply that is kept.
const maxErrorTextLen = 300

// errorAdvice holds the remedy for each class of permanent errors.
var errorAdvice = map[replyClass]string{
	classNoAuth:   "give --target-password-file, and --target-user if the server has users",
	"WRONGPASS":   "check the user name and the password",
	classNoPerm:   "ACL SETUSER grants commands and keys; a load test's keys are those of --key-space, by default headroom:*",
	classReadOnly: "this server is a replica: load its primary",
	classLoading:  "try again when the server has read its data from disk",
	"OOM":         "change maxmemory or maxmemory-policy, or load fewer records",
	classMisconf:  "the server cannot save its data set; see its log",
	"DENIED":      "in protected mode the server accepts only local connections",
	"CROSSSLOT":   "this is a node of a cluster: allow CLUSTER SLOTS",
}

// replyError is an error reply. A permanent one wraps a PermanentError.
type replyError struct {
	class     replyClass
	text      string // the server's message, followed by advice
	permanent bool
}

func (e *replyError) Error() string { return e.text }

func (e *replyError) Is(err error) bool {
	switch err {
	case stream.ErrReadOnly:
		return e.class == classReadOnly
	case stream.ErrNoScript:
		return e.class == classNoScript
	case target.ErrBadCommand:
		return e.blamesCommand()
	}
	return false
}

func (e *replyError) Unwrap() error {
	if e.permanent {
		return &target.PermanentError{Text: e.text}
	}
	return nil
}

// errorClass returns the class of an error reply, or "" for any other error.
func errorClass(err error) replyClass {
	if e, ok := errors.AsType[*replyError](err); ok {
		return e.class
	}
	return ""
}

// IsRejection reports whether err is a server's reply that it lacks a command, or does not accept its arguments.
func IsRejection(err error) bool {
	return errorClass(err) == classErr || errorClass(err) == classUnsupported
}

// IsDenial is like IsRejection, but includes the reply that the user may not run the command.
func IsDenial(err error) bool { return errorClass(err) == classNoPerm || IsRejection(err) }

// MayRecover reports whether err can end without an operator, for example with a restart or a failover.
func MayRecover(err error) bool {
	return !target.IsPermanent(err) || errorClass(err) == classLoading || errorClass(err) == classReadOnly
}

// errorOutcome returns the outcome of an operation that got the error reply err.
func errorOutcome(err error) target.Outcome {
	if errorClass(err) == classInDoubt {
		return target.InDoubt
	}
	return target.Failed
}

// parseError parses an error reply.
func parseError(line []byte) error {
	class, rest, _ := bytes.Cut(line, []byte(" "))
	e := &replyError{class: replyClass(class)}
	advice := errorAdvice[e.class]
	switch e.class {
	case "MOVED", "ASK":
		_, addr, _ := bytes.Cut(rest, []byte(" "))
		if at := bytes.LastIndexByte(addr, ':'); at >= 0 { // an IPv6 address comes without brackets
			return &stream.Redirect{Ask: class[0] == 'A', Addr: net.JoinHostPort(strings.Trim(string(addr[:at]), "[]"), string(addr[at+1:]))}
		}
	case "WRONGTYPE":
		return target.ErrWrongType
	case classErr, classUnsupported:
		if bytes.HasPrefix(rest, []byte("unknown command ")) {
			line, _, _ = bytes.Cut(line, []byte(",")) // the arguments follow, and may include a password
			advice = "the command is disabled, or this is a proxy, an old server, or a Sentinel, which needs ?sentinel=NAME"
		}
	}

	blankControls := func(r rune) rune { return max(r, ' ') }
	e.text = "redis: " + strings.Map(blankControls, string(line[:min(len(line), maxErrorTextLen)]))
	if advice != "" {
		e.text += " (" + advice + ")"
		e.permanent = true
	}
	return e
}
