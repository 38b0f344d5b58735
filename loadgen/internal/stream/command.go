package stream

import (
	"bytes"
	"slices"
	"strconv"

	"headroom/loadgen/target"
)

// CommandSupport implements target.CommandTarget.
func (s *Server) CommandSupport() (support target.CommandSupport) {
	if p, ok := s.Protocol.(target.CommandTarget); ok {
		support = p.CommandSupport()
	}
	support.KeyPrefix = s.Spec.KeySpace.String() + ":"
	support.NeedsKey = s.Proxy
	return support
}

// CommandSupport implements target.CommandTarget.
func (r *Router) CommandSupport() target.CommandSupport {
	support := r.Server(r.Spec.Addrs[0]).CommandSupport()
	m := r.Slots.Load()
	support.Sharded = len(m.Nodes) > 1
	for node := range m.Nodes {
		if slot := slices.Index(m.Owner[:], int16(node)); support.Sharded && slot >= 0 {
			support.ShardSlots = append(support.ShardSlots, uint16(slot))
		}
	}
	return support
}

// PartialRejection reports that a server executed only some commands of an operation, as it does if a part of their keys
// has been migrated. A Router resends the other commands.
type PartialRejection struct {
	Rejected []int // the indexes of the commands that were not executed, in ascending order
	Err      error // the reply to the first of them
}

// Error implements error.
func (p *PartialRejection) Error() string { return p.Err.Error() }

// Unwrap returns p.Err.
func (p *PartialRejection) Unwrap() error { return p.Err }

// keepCommands removes all commands from op but those at the given indexes. If op was sent with ASKING, the indexes
// refer to the result of withAsking.
func keepCommands(op *target.Op, indexes []int) {
	commands := splitCommands(op.Value)
	op.Value = nil
	op.NumCommands = uint16(len(indexes))
	for _, i := range indexes {
		if op.Asking {
			i /= 2
		}
		op.Value = append(op.Value, commands[i]...)
	}
}

// AskingCommand is ASKING in RESP.
const AskingCommand = "*1\r\n$6\r\nASKING\r\n"

// withAsking returns a copy of op that has ASKING between its commands, because ASKING applies to one command or one
// transaction. Op.Asking covers the first command.
func withAsking(op target.Op) *target.Op {
	commands := splitCommands(op.Value)
	op.Value = nil
	inTransaction := false
	for i, c := range commands {
		if i > 0 && !inTransaction {
			op.Value = append(op.Value, AskingCommand...)
			op.NumCommands++
		}
		op.Value = append(op.Value, c...)
		inTransaction = inTransaction || bytes.EqualFold(c, []byte("*1\r\n$5\r\nMULTI\r\n")) // EXEC ends a template
	}
	return &op
}

// splitCommands splits the Value of an operation, which is valid RESP, into its commands.
func splitCommands(b []byte) (commands [][]byte) {
	at := 0
	readLength := func() int {
		line, _, _ := bytes.Cut(b[at+1:], []byte("\r\n"))
		at += len("*\r\n") + len(line)
		n, _ := ParseUint(line)
		return n
	}

	for at < len(b) {
		start := at
		for range readLength() {
			size := readLength()
			at += size + len("\r\n")
		}
		commands = append(commands, b[start:at])
	}
	return commands
}

// AppendRESPHeader appends the header of a RESP array (kind '*') or bulk string (kind '$') of length n.
func AppendRESPHeader(b []byte, kind byte, n int) []byte {
	return append(strconv.AppendUint(append(b, kind), uint64(n), 10), '\r', '\n')
}

// AppendBulk appends a RESP bulk string.
func AppendBulk[T string | []byte](b []byte, text T) []byte {
	return append(append(AppendRESPHeader(b, '$', len(text)), text...), '\r', '\n')
}
