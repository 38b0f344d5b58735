package redis

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"headroom/node/record"
	"headroom/node/redis/resp"
	"headroom/node/redis/script"
)

// ScriptDatabase holds the scripts of SCRIPT LOAD. Clients cannot select it. Its 256 keys are the first two digits of the
// scripts' names, and each is a hash from names to source code.
const ScriptDatabase = record.RedisDatabases

// maxStoredScriptBytes limits each key of ScriptDatabase, so that it fits into the smallest write block.
const maxStoredScriptBytes = 120 << 10

// IsScript reports whether the command is EVAL or one of its variants. In a Request, the arguments of their calls are the
// client's, with the source code in place of a script's name.
func (c *Command) IsScript() bool { return c.Group == Scripting && c.Subcommands == nil }

// SplitScriptArgs returns the keys and the other arguments of a script. args follow the command's name.
func SplitScriptArgs(args [][]byte) (keys, others [][]byte, _ resp.Error) {
	if len(args) < 2 {
		return nil, nil, ErrSyntax
	}

	n, ok := resp.ParseInt(args[1])
	switch rest := args[2:]; {
	case !ok:
		return nil, nil, ErrNotInteger
	case n < 0:
		return nil, nil, "ERR Number of keys can't be negative"
	case n > int64(len(rest)):
		return nil, nil, "ERR Number of keys can't be greater than number of args"
	default:
		return rest[:n], rest[n:], ""
	}
}

// scriptHost runs the commands of a script on a copy of the current key, which is discarded if the script is rejected.
type scriptHost struct {
	Executor
	keys     [][]byte
	readOnly bool
}

func evaluate(e *Executor, args [][]byte) resp.Error {
	keys, others, err := SplitScriptArgs(args)
	if err != "" {
		return err
	}

	source := args[0]
	firstLine, _, _ := bytes.Cut(source, []byte("\n"))
	hasNoWritesFlag := bytes.HasPrefix(firstLine, []byte("#!lua")) && bytes.Contains(firstLine, []byte("no-writes"))
	h := &scriptHost{keys: keys, readOnly: !e.command.Writes || hasNoWritesFlag}
	h.nowMS, h.find = e.nowMS, e.find
	h.copyValue(e)
	e.work += len(h.hash.packed) // it is unpacked and packed again

	// The key's slot goes into the low bits, so that the seed varies between keys within one millisecond.
	seed := uint64(e.nowMS) << 16
	if len(keys) > 0 {
		seed += uint64(record.RedisSlot(keys[0]))
	}
	cost, err := e.scripts.Run(&e.out, script.Call{Source: source, Keys: keys, Args: others, Seed: seed, Command: h.run})

	// The most expensive script takes half of maxWork, so that its own error reaches the client.
	e.work += cost / (2 * script.MaxCost / maxWork)
	if err == "" && h.changed {
		e.copyValue(&h.Executor)
		e.changed = true
	}
	return err
}

// copyValue sets the value and the expiry of the current key to those of another Executor's.
func (e *Executor) copyValue(from *Executor) {
	e.kind, e.deadlineMS = from.kind, from.deadlineMS
	e.text, e.ownsText = from.text, false
	packed := from.hash.packed
	if from.hash.isOpen {
		packed = from.hash.appendPacked(make([]byte, 0, from.hash.packedSize()))
	}
	e.hash = hash{packed: packed}
}

// run implements script.Call.Command.
func (h *scriptHost) run(args [][]byte) (reply []byte, cost int, rejection resp.Error) {
	c := h.find(args[0])
	if c == nil || (!c.HasKeys() && c.Name != "time") {
		return nil, 0, script.Unsupported("unknown command '%.64s' in a script: Headroom allows TIME and the string, hash and "+
			"generic commands", args[0])
	}

	h.command = c
	h.out = resp.Writer{Buf: h.out.Buf[:0]}
	h.work = 0

	var err resp.Error
	switch {
	case !c.Accepts(len(args)):
		err = "ERR Wrong number of args calling command from script"
	case c.Name == "time":
		h.out.Value(resp.List{fmt.Sprint(h.nowMS / 1000), fmt.Sprint(h.nowMS % 1000 * 1000)})
	case len(h.keys) == 0 || !bytes.Equal(args[1], h.keys[0]) || (c.KeyStep != 0 && len(args) > 1+c.KeyStep):
		return nil, 0, script.Unsupported("Headroom lets a script use only one key, so '%s' must name KEYS[1] and no other", c.Name)
	case c.Writes && h.readOnly:
		err = "ERR Write commands are not allowed from read-only scripts."
	default:
		if c.Name == "mget" {
			h.out.Array(1)
		}
		err = h.call(c, args[2:])
	}

	if strings.HasPrefix(string(err), "UNSUPPORTED") {
		return nil, 0, err
	}
	if err != "" {
		h.out.Buf = h.out.Buf[:0]
		h.out.Error(err)
	}
	return h.out.Buf, 2 * h.work, ""
}

// storeScript adds a script to a key of ScriptDatabase, and drops the oldest ones that do not fit beside it. The arguments
// are the name and the source code.
func storeScript(e *Executor, args [][]byte) resp.Error {
	if !e.openHash() {
		return errWrongType
	}
	if e.hash.find(args[0]) == nil {
		e.setField(args[0], args[1])
	}

	const lengthBytes = 4 // the uvarint lengths of a field: 1 byte for the name, and up to 3 for the source code
	size := 0
	e.hash.buildIndex()
	for i, f := range slices.Backward(e.hash.fields) {
		size += lengthBytes + len(f.name) + len(f.value)
		if size > maxStoredScriptBytes {
			e.hash.fields[i].deleted = true
			e.hash.length--
		}
	}
	e.out.Bulk(args[0])
	return ""
}
