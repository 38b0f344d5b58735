package redis

import (
	"bytes"
	"fmt"
	"math"
	"slices"
	"strings"

	"headroom/node/internal/member/stats"
)

// errorCode is the first word of an error reply.
type errorCode struct {
	name string
	kind stats.ErrorKind
}

// errorCodes lists the codes that a node sends. The first stands in for any code of a master that runs a later release.
var errorCodes = []errorCode{
	{"OTHER", stats.Other},
	{"MOVED", stats.Redirected},
	{"ERR", stats.BadRequest},
	{"UNSUPPORTED", stats.BadRequest},
	{"CROSSSLOT", stats.BadRequest},
	{"EXECABORT", stats.BadRequest},
	{"NOSCRIPT", stats.BadRequest},
	{"NOPROTO", stats.BadRequest},
	{"WRONGTYPE", stats.WrongType},
	{"NOAUTH", stats.NotLoggedIn},
	{"WRONGPASS", stats.WrongLogin},
	{"NOPERM", stats.NotAllowed},
	{"OOM", stats.OutOfSpace},
	{"INDOUBT", stats.InDoubt},
	{"UNAVAILABLE", stats.Unavailable},
	{"CLUSTERDOWN", stats.Unavailable},
}

// overloadedIndex counts errOverloaded in Gateway.errors. Its code is UNAVAILABLE, which programs know as "not applied".
const overloadedIndex = math.MaxUint8

// probes lists the commands that clients send to find out what a server can do. They expect ERR if it cannot, and carry
// on. None of these commands reads or writes a key.
var probes = []string{"client", "command", "cluster", "module", "sentinel"}

// unsupportedCode returns the error code for a command or subcommand that Headroom lacks. Only the probes get ERR.
// For that code, phpredis returns false and raises no exception, so an application would assume a missing key.
func unsupportedCode(command []byte) string {
	if slices.ContainsFunc(probes, func(name string) bool { return isWord(command, name) }) {
		return "ERR"
	}
	return "UNSUPPORTED"
}

// Errors returns the number of error replies since the start.
func (g *Gateway) Errors() map[stats.ErrorKind]uint64 {
	kinds := map[uint8]stats.ErrorKind{overloadedIndex: stats.Overloaded}
	for i, c := range errorCodes {
		kinds[uint8(i)] = c.kind
	}
	return g.errors.ByKind(kinds)
}

// countReply counts an encoded reply that goes to a client, if it is an error.
func (g *Gateway) countReply(reply []byte) {
	if len(reply) > 0 && reply[0] == '-' {
		g.countError(reply[1:])
	}
}

func (g *Gateway) countError(text []byte) {
	name, _, _ := bytes.Cut(text, []byte(" "))
	i := slices.IndexFunc(errorCodes, func(c errorCode) bool { return c.name == string(name) })
	if bytes.HasPrefix(text, []byte(errOverloaded)) {
		i = overloadedIndex
	}
	g.errors.Add(uint8(max(i, 0)))
}

// errorStats returns the fields of INFO's section Errorstats, and their sum.
func (g *Gateway) errorStats() (fields string, total uint64) {
	var b strings.Builder
	for i, c := range errorCodes {
		n := g.errors.Count(uint8(i))
		if c.name == "UNAVAILABLE" {
			n += g.errors.Count(overloadedIndex)
		}
		if n > 0 {
			fmt.Fprintf(&b, "errorstat_%s:count=%d\r\n", c.name, n)
			total += n
		}
	}
	return b.String(), total
}
