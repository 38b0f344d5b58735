package redis

import (
	"encoding/binary"
)

// CopyClientName is the name by which servers and other copies know the connections of headroom-loadgen copy.
const CopyClientName = "headroom-copy"

// Dependency is the part of the stored record on which a call depends.
type Dependency uint8

// The dependencies, in ascending order. Only OnValue always needs a device read.
const (
	OnNothing Dependency = iota
	OnExistence
	OnValue
)

// DependencyOf returns the dependency of a call of c with these arguments after the key.
func (c *Command) DependencyOf(args [][]byte) Dependency {
	switch c.Name {
	case "mset", "setex", "psetex":
		return OnNothing
	case "del", "unlink":
		return OnExistence
	case "set":
		if o, _ := parseSetOptions(args[1:]); o.condition == always && !o.get && !o.keepTTL {
			return OnNothing
		}
	}
	return OnValue
}

// Request asks a master to run calls on one key, atomically. Nodes exchange it in this form:
//
//	dependency u8 | database u8 | RESP version u8 | key string | calls, to the end
//	call: name string | count uvarint | arguments after the key, as strings
//
// A string is a uvarint length and that many bytes. The response has a string with the reply for each call.
type Request struct {
	Dependency Dependency // the greatest of any call
	Database   uint8
	RESP3      bool
	Key        []byte
}

// AppendHead appends the part of the request that precedes the calls.
func (r *Request) AppendHead(b []byte) []byte {
	version := byte(2)
	if r.RESP3 {
		version = 3
	}
	return appendSized(append(b, byte(r.Dependency), r.Database, version), r.Key)
}

func (r *Request) parse(b []byte) (calls []byte, ok bool) {
	if len(b) < 3 || b[1] > ScriptDatabase {
		return nil, false
	}
	*r = Request{Dependency: Dependency(b[0]), Database: b[1], RESP3: b[2] == 3}
	r.Key, calls, ok = CutSized(b[3:])
	return calls, ok
}

// RequestDependency returns the dependency of an encoded Request.
func RequestDependency(request []byte) Dependency {
	if len(request) == 0 {
		return OnNothing
	}
	return Dependency(request[0])
}

// AppendCall appends a call of c with these arguments after the key.
func (c *Command) AppendCall(b []byte, args [][]byte) []byte {
	b = binary.AppendUvarint(appendSized(b, c.Name), uint64(len(args)))
	for _, a := range args {
		b = appendSized(b, a)
	}
	return b
}

// cutCall decodes the first call into e.command and e.args.
func (e *Executor) cutCall(calls []byte) (rest []byte, ok bool) {
	name, rest, _ := CutSized(calls)
	count, width := binary.Uvarint(rest)
	if width <= 0 {
		return nil, false
	}

	if e.command == nil || e.command.Name != string(name) { // most calls repeat the last command
		i, ok := commandIndex[string(name)]
		if !ok {
			return nil, false
		}
		e.command = Commands[i]
	}

	e.args = e.args[:0]
	rest = rest[width:]
	for range count {
		var arg []byte
		if arg, rest, ok = CutSized(rest); !ok {
			return nil, false
		}
		e.args = append(e.args, arg)
	}

	if !e.command.HasKeys() && !e.command.IsScript() {
		return rest, e.command.run != nil && count == 2 // see keyIfSelected and storeScript
	}
	return rest, e.command.Accepts(2 + len(e.args)) // Arity also counts the name and the key
}

// okResponse is the response to a plain SET.
var okResponse = appendSized(nil, "+OK\r\n")

// cutPlainSet returns the value if calls is a single SET without options, or one key's part of an MSET.
func cutPlainSet(calls []byte) (value []byte, ok bool) {
	name, rest, _ := CutSized(calls)
	isSet := string(name) == "set" || string(name) == "mset"
	if !isSet || len(rest) == 0 || rest[0] != 1 { // the number of arguments
		return nil, false
	}

	value, rest, ok = CutSized(rest[1:])
	return value, ok && len(rest) == 0
}

func appendSized[T string | []byte](b []byte, s T) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

// CutSized returns the string at the start of b, such as the first reply of a response. s has no spare capacity.
func CutSized(b []byte) (s, rest []byte, ok bool) {
	size, width := binary.Uvarint(b)
	if width <= 0 || size > uint64(len(b)-width) {
		return nil, nil, false
	}
	b = b[width:]
	return b[:size:size], b[size:], true
}
