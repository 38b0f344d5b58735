package target

import "errors"

// CommandTarget is a Target that may execute operations of the kinds Command and ReadCommand.
type CommandTarget interface {
	CommandSupport() CommandSupport
}

// CommandSupport describes how a target executes commands.
type CommandSupport struct {
	Supported  bool
	KeyPrefix  string   // must precede every key
	Sharded    bool     // the keys of one operation must share a hash slot
	ShardSlots []uint16 // one hash slot of each primary, if Sharded is set
	NeedsKey   bool     // the target is a proxy that closes the connection at a command without a key
	// IsMemcached means that the driver translates only the basic commands on strings. LacksMultiGet excludes MGET.
	IsMemcached, LacksMultiGet bool
}

// CommandSupport implements CommandTarget.
func (Null) CommandSupport() CommandSupport { return CommandSupport{Supported: true} }

// ErrBadCommand matches an error reply that blames the command or its data rather than the server's state.
var ErrBadCommand = errors.New("target: the server rejected the command")

// IsCommand reports whether the operation is a Command or a ReadCommand.
func (k Kind) IsCommand() bool { return k == Command || k == ReadCommand }
