// Package redis defines the Redis commands that a node supports, and their effect on a record. It does no I/O and reads
// no clock; node/gateway/redis serves the connections.
//
// Invariant: a command gives the reply and the effect that it has on Valkey 9, or an error without an effect.
//
// Start reading at Commands, then Executor.Apply.
package redis

import (
	"cmp"
	"slices"
	"strings"

	"headroom/node/redis/resp"
	"headroom/workloads/rediscmd"
)

// Group is a family of commands.
type Group string

// The groups. Only the commands of the first three, and scripts, name keys.
const (
	Strings          = Group(rediscmd.Strings)
	Hashes           = Group(rediscmd.Hashes)
	Keys             = Group(rediscmd.AnyType)
	Scripting        = Group(rediscmd.Scripts)
	Database         = Group(rediscmd.Database)
	Connection Group = "connection"
	Server     Group = "server"
)

// Part is a part of a key that a command reads. Each includes the later ones.
type Part uint8

// The parts. The index has a key's expiry in whole seconds, which is often enough for the last two.
const (
	WholeKey Part = iota
	Deadline
	Existence
)

// Command describes a supported command.
type Command struct {
	Name   string // in lower case
	Arity  int    // the number of arguments, including the name; -n means at least n
	Group  Group
	Writes bool
	// Inspects is set if the command does not count as a use of its key, and so does not delay its eviction.
	Inspects bool
	// Reads is the part of the key that the command needs. Only a command that Inspects may state less than WholeKey.
	Reads Part
	// ReturnsValue is set for a read whose reply has the whole value. Other reads run on the key's master.
	ReturnsValue bool
	// KeyStep is the distance between the keys of a command that takes several, and otherwise zero. Such a command runs
	// separately for each key.
	KeyStep int
	// Subcommands lists the supported values of the first argument, if that selects a subcommand.
	Subcommands []string

	// run executes the command on one key. args are the arguments after the key. It changes nothing if it fails.
	run func(e *Executor, args [][]byte) resp.Error
}

// Commands lists all supported commands. Callers must not modify it.
var Commands = complete([]*Command{
	{Name: "get", Arity: 2, ReturnsValue: true, run: get},
	{Name: "mget", Arity: -2, ReturnsValue: true, run: getIfString},
	{Name: "strlen", Arity: 2, run: stringLength},
	{Name: "getrange", Arity: 4, run: getRange},
	{Name: "substr", Arity: 4, run: getRange},
	{Name: "set", Arity: -3, run: set},
	{Name: "mset", Arity: -3, run: set},
	{Name: "setnx", Arity: 3, run: setIfAbsent},
	{Name: "msetnx", Arity: -3, run: setIfAbsent}, // only with one key
	{Name: "setex", Arity: 4, run: seconds.set},
	{Name: "psetex", Arity: 4, run: milliseconds.set},
	{Name: "getset", Arity: 3, run: getAndSet},
	{Name: "getdel", Arity: 2, run: getAndDelete},
	{Name: "getex", Arity: -2, run: getAndExpire},
	{Name: "delifeq", Arity: 3, run: deleteIfEqual},
	{Name: "append", Arity: 3, run: appendString},
	{Name: "setrange", Arity: 4, run: setRange},
	{Name: "incr", Arity: 2, run: up.count},
	{Name: "incrby", Arity: 3, run: up.count},
	{Name: "decr", Arity: 2, run: down.count},
	{Name: "decrby", Arity: 3, run: down.count},
	{Name: "incrbyfloat", Arity: 3, run: addFloat},

	{Name: "hget", Arity: 3, run: onHash(getFields)},
	{Name: "hmget", Arity: -3, run: onHash(getFieldList)},
	{Name: "hgetall", Arity: 2, ReturnsValue: true, run: onHash(namesAndValues.list)},
	{Name: "hkeys", Arity: 2, run: onHash(names.list)},
	{Name: "hvals", Arity: 2, ReturnsValue: true, run: onHash(values.list)},
	{Name: "hlen", Arity: 2, run: onHash(countFields)},
	{Name: "hexists", Arity: 3, run: onHash(hasField)},
	{Name: "hstrlen", Arity: 3, run: onHash(fieldLength)},
	{Name: "hscan", Arity: -3, run: scanFields},
	{Name: "hset", Arity: -4, run: setFields},
	{Name: "hmset", Arity: -4, run: setFields},
	{Name: "hsetnx", Arity: 4, run: onHash(setFieldIfAbsent)},
	{Name: "hdel", Arity: -3, run: onHash(deleteFields)},
	{Name: "hincrby", Arity: 4, run: addToField},
	{Name: "hincrbyfloat", Arity: 4, run: addFloatToField},

	{Name: "exists", Arity: -2, Inspects: true, Reads: Existence, run: exists},
	{Name: "touch", Arity: -2, run: exists},
	{Name: "type", Arity: 2, Inspects: true, run: typeOf},
	{Name: "ttl", Arity: 2, Inspects: true, Reads: Deadline, run: seconds.report},
	{Name: "pttl", Arity: 2, Inspects: true, Reads: Deadline, run: milliseconds.report},
	{Name: "expiretime", Arity: 2, Inspects: true, Reads: Deadline, run: unixSeconds.report},
	{Name: "pexpiretime", Arity: 2, Inspects: true, Reads: Deadline, run: unixMilliseconds.report},
	{Name: "del", Arity: -2, run: deleteKey},
	{Name: "unlink", Arity: -2, run: deleteKey},
	{Name: "expire", Arity: -3, run: seconds.expire},
	{Name: "pexpire", Arity: -3, run: milliseconds.expire},
	{Name: "expireat", Arity: -3, run: unixSeconds.expire},
	{Name: "pexpireat", Arity: -3, run: unixMilliseconds.expire},
	{Name: "persist", Arity: 2, run: persist},

	{Name: "eval", Arity: -3, run: evaluate},
	{Name: "evalsha", Arity: -3, run: evaluate},
	{Name: "eval_ro", Arity: -3, run: evaluate},
	{Name: "evalsha_ro", Arity: -3, run: evaluate},
	{Name: "script", Arity: -2, Group: Scripting, Writes: true, Subcommands: []string{"load", "exists", "flush"}, run: storeScript},

	{Name: "scan", Arity: -2, Group: Database, Inspects: true, run: keyIfSelected},
	{Name: "keys", Arity: 2, Group: Database, Inspects: true, run: keyIfSelected},
	{Name: "dbsize", Arity: 1, Group: Database},
	{Name: "flushdb", Arity: -1, Group: Database},
	{Name: "flushall", Arity: -1, Group: Database},

	{Name: "hello", Arity: -1, Group: Connection},
	{Name: "auth", Arity: -2, Group: Connection},
	{Name: "select", Arity: 2, Group: Connection},
	{Name: "client", Arity: -2, Group: Connection, Subcommands: []string{"id", "info", "getname", "setname", "setinfo"}},
	{Name: "multi", Arity: 1, Group: Connection},
	{Name: "exec", Arity: 1, Group: Connection},
	{Name: "discard", Arity: 1, Group: Connection},
	{Name: "reset", Arity: 1, Group: Connection},
	{Name: "quit", Arity: -1, Group: Connection},

	{Name: "ping", Arity: -1, Group: Server},
	{Name: "echo", Arity: 2, Group: Server},
	{Name: "time", Arity: 1, Group: Server},
	{Name: "info", Arity: -1, Group: Server},
	{Name: "role", Arity: 1, Group: Server},
	{Name: "config", Arity: -2, Group: Server, Subcommands: []string{"get"}},
	{Name: "command", Arity: -1, Group: Server, Subcommands: []string{"count", "info"}},
	{Name: "cluster", Arity: -2, Group: Server, Subcommands: []string{"info", "myid", "keyslot", "slots", "shards", "nodes"}},
	{Name: "readonly", Arity: 1, Group: Server},
	{Name: "readwrite", Arity: 1, Group: Server},
	{Name: "unwatch", Arity: 1, Group: Server},
})

// complete sets Group, Writes and KeyStep from package rediscmd. A Group or Writes that the list states takes precedence,
// because the gateway divides the commands without keys in its own way, and stores scripts as records.
func complete(list []*Command) []*Command {
	for _, c := range list {
		known := rediscmd.Lookup(c.Name)
		c.Group = cmp.Or(c.Group, Group(known.Group))
		c.Writes = c.Writes || (!known.ReadOnly && known.Group != rediscmd.Admin)
		c.KeyStep = map[rediscmd.KeyLayout]int{rediscmd.AllKeys: 1, rediscmd.KeyValuePairs: 2}[known.Keys]
	}
	return list
}

var commandIndex = func() map[string]int {
	index := map[string]int{}
	for i, c := range Commands {
		index[c.Name] = i
	}
	return index
}()

// Find returns the index in Commands of a name in any case.
func Find(name []byte) (i int, ok bool) {
	var k keyword
	i, ok = commandIndex[string(k.lower(name))]
	return i, ok
}

// Named returns the command with a name in any case, or nil.
func Named(name []byte) *Command {
	if i, ok := Find(name); ok {
		return Commands[i]
	}
	return nil
}

// Supports reports whether a node supports a command as INFO commandstats names it, such as "get" or "config|get".
func Supports(name string) bool {
	name, sub, hasSub := strings.Cut(strings.ToLower(name), "|")
	i, ok := commandIndex[name]
	return ok && (!hasSub || slices.Contains(Commands[i].Subcommands, sub))
}

// HasKeys reports whether the command's first argument is a key.
func (c *Command) HasKeys() bool { return c.Group == Strings || c.Group == Hashes || c.Group == Keys }

// Accepts reports whether n arguments, including the name, agree with Arity.
func (c *Command) Accepts(n int) bool { return n == c.Arity || (c.Arity < 0 && n >= -c.Arity) }

// keyword is a buffer for the name of a command or an option. It is longer than all of them.
type keyword [16]byte

// lower returns the start of b in lower case.
func (k *keyword) lower(b []byte) []byte {
	word := k[:copy(k[:], b)]
	for i, c := range word {
		if 'A' <= c && c <= 'Z' {
			word[i] += 'a' - 'A'
		}
	}
	return word
}

// Errors that several commands share. Clients recognize them by their text. Where Valkey would succeed, the code is
// UNSUPPORTED, because phpredis raises no exception for ERR.
const (
	ErrSyntax     resp.Error = "ERR syntax error"
	ErrNotInteger resp.Error = "ERR value is not an integer or out of range"
	errWrongType  resp.Error = "WRONGTYPE Operation against a key holding the wrong kind of value"

	ErrTooLarge resp.Error = "UNSUPPORTED too large for Headroom: a key with its value, and a transaction's commands and replies for one key, " +
		"must each fit into 8 MiB, or 1 MiB while a node or XDR destination runs release 0.10"
	ErrLongReply resp.Error = "UNSUPPORTED the reply exceeds Headroom's limit of 64 MiB"
)

// ArityError returns the error for a command with too few or too many arguments.
func ArityError(name string) resp.Error {
	return resp.Error("ERR wrong number of arguments for '" + name + "' command")
}
