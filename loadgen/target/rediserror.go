package target

import (
	"bytes"
	"errors"
	"net"
	"strings"
)

// Refusal is an error that a retry does not fix, such as a wrong password or a full server.
type Refusal struct{ Text string }

// Error implements error.
func (r *Refusal) Error() string { return r.Text }

func isRefusal(err error) bool {
	_, ok := errors.AsType[*Refusal](err)
	return ok
}

// redisClass is the first word of an error reply.
type redisClass string

const (
	classErr      redisClass = "ERR"
	classNoAuth   redisClass = "NOAUTH"
	classNoPerm   redisClass = "NOPERM"
	classReadOnly redisClass = "READONLY"
)

// maxErrorText bounds the part of an error reply that is kept.
const maxErrorText = 300

// redisAdvice says what to do about each class of permanent errors.
var redisAdvice = map[redisClass]string{
	classNoAuth:   "give --target-password-file, and --target-user if the server has users",
	"WRONGPASS":   "check the user name and the password",
	classNoPerm:   "ACL SETUSER grants commands and keys; the generator's keys are those of --key-space, by default headroom:*",
	classReadOnly: "this server is a replica: load its primary",
	"LOADING":     "try again when the server has read its data from disk",
	"OOM":         "change maxmemory or maxmemory-policy, or load fewer records",
	"MISCONF":     "the server cannot save its data set; see its log",
	"DENIED":      "in protected mode the server accepts only local connections",
	"CROSSSLOT":   "this is a node of a cluster: allow CLUSTER SLOTS",
}

// redisReplyError is an error reply. A permanent one wraps a Refusal.
type redisReplyError struct {
	class     redisClass
	text      string // the server's words, followed by advice
	permanent bool
}

func (e *redisReplyError) Error() string { return e.text }

func (e *redisReplyError) Unwrap() error {
	if e.permanent {
		return &Refusal{e.text}
	}
	return nil
}

// errorClass returns the class of an error reply, or "" for any other error.
func errorClass(err error) redisClass {
	if e, ok := errors.AsType[*redisReplyError](err); ok {
		return e.class
	}
	return ""
}

// redisError parses an error reply.
func redisError(line []byte) error {
	class, rest, _ := cutByte(line, ' ')
	e := &redisReplyError{class: redisClass(class)}
	advice := redisAdvice[e.class]
	switch e.class {
	case "MOVED", "ASK":
		_, addr, _ := cutByte(rest, ' ')
		if at := bytes.LastIndexByte(addr, ':'); at >= 0 { // an IPv6 address comes without brackets
			return &redirect{ask: class[0] == 'A', addr: net.JoinHostPort(strings.Trim(string(addr[:at]), "[]"), string(addr[at+1:]))}
		}
	case "WRONGTYPE":
		return errWrongType
	case classErr:
		if bytes.HasPrefix(rest, []byte("unknown command ")) {
			line, _, _ = cutByte(line, ',') // the arguments follow, and may include a password
			advice = "the command is disabled, or this is a proxy, an old server, or a Sentinel, which needs ?sentinel=NAME"
		}
	}
	e.text = "redis: " + strings.Map(func(r rune) rune { return max(r, ' ') }, string(line[:min(len(line), maxErrorText)]))
	if advice != "" {
		e.text, e.permanent = e.text+" ("+advice+")", true
	}
	return e
}

// redirect is a cluster node's response that another node has the slot, permanently or, with
// ask, for this one request.
type redirect struct {
	ask  bool
	addr string // host:port; an empty host means that of the responding node
}

func (r *redirect) Error() string {
	return "redis: MOVED: this is a node of a Redis Cluster, and CLUSTER SLOTS does not name the node that has the key"
}
