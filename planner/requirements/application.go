package requirements

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// Application describes what the application needs from a store besides capacity. A store or
// layout that cannot provide it is never recommended.
type Application struct {
	Features []Feature
	// Protocol is RedisProtocol or RedisClusterProtocol if the application keeps its Redis clients on any store that
	// serves them. Empty means the store's own clients.
	Protocol string
	// Commands lists the Redis commands in use. A dash precedes a subcommand, as in CLIENT-TRACKING.
	Commands []string
	// RareCommands lists the commands with so few calls that an operator may have sent them. They rule out no store, but
	// a plan names those that it cannot serve, and has the settings that the others need.
	RareCommands []string
	// Modules lists the modules in use, by the prefix of their commands or the name of their type.
	Modules []string
	// CrossSlot lists the commands that access keys of different hash slots, and "databases" if a
	// numbered database is in use. A cluster rejects these, so any entry limits a plan to one shard.
	CrossSlot []string
	// LargestKey is the size in bytes of the largest key, or of the largest group of keys with
	// one hash tag. It cannot be divided among shards.
	LargestKey float64
}

// KeyProtocol is the key of Application.Protocol.
const KeyProtocol = "application.protocol"

// The values of Application.Protocol.
const (
	RedisProtocol        = "redis-standalone" // clients send any key to any server
	RedisClusterProtocol = "redis-cluster"    // clients send each key to its master
)

// Feature is a data type or capability beyond reading and writing whole values by key.
type Feature string

// The features that an application can depend on.
const (
	Hashes         Feature = "hashes"
	FieldTTLs      Feature = "field-ttls" // TTLs on single fields of a hash
	Lists          Feature = "lists"
	Sets           Feature = "sets"
	SortedSets     Feature = "sorted-sets"
	Streams        Feature = "streams"
	Bitmaps        Feature = "bitmaps" // includes HyperLogLog
	Scripts        Feature = "scripts"
	Transactions   Feature = "transactions"
	PubSub         Feature = "pub-sub"
	KeyspaceEvents Feature = "keyspace-events"
	Modules        Feature = "modules"
	Queries        Feature = "queries" // queries on secondary indexes
	UDFs           Feature = "udfs"
	Expressions    Feature = "expressions"
	LargeValues    Feature = "large-values"   // values above 8 MiB
	Eviction       Feature = "eviction"       // eviction of keys that have no TTL
	OtherCommands  Feature = "other-commands" // Redis commands that are not classified or could not be observed
	// MultiKeyCommands are atomic commands on several keys. They follow from application.cross-slot.
	MultiKeyCommands Feature = "multi-key-commands"
	// ManyDatabases are more than 16 numbered databases. They follow from store.databases.
	ManyDatabases Feature = "many-databases"
)

var allFeatures = []Feature{Hashes, FieldTTLs, Lists, Sets, SortedSets, Streams, Bitmaps, Scripts, Transactions, PubSub, KeyspaceEvents,
	Modules, Queries, UDFs, Expressions, LargeValues, Eviction, OtherCommands}

// Uses reports whether the application depends on a feature.
func (a *Application) Uses(f Feature) bool { return slices.Contains(a.Features, f) }

// MaySend reports whether a Redis command is listed in any way, even as a rare one. The case of its name does not matter.
func (a *Application) MaySend(commands ...string) bool {
	return slices.ContainsFunc(slices.Concat(a.Commands, a.RareCommands, a.CrossSlot), func(listed string) bool {
		return slices.ContainsFunc(commands, func(c string) bool { return strings.EqualFold(c, listed) })
	})
}

// DatabasesNeeded returns the fewest numbered databases that a server must have.
func (r *Requirements) DatabasesNeeded() int {
	if slices.Contains(r.Application.CrossSlot, "databases") {
		return max(r.Store.Databases, 2)
	}
	return max(r.Store.Databases, 1)
}

// NeedsKeyspaceEvents reports whether the application or the configuration depends on keyspace events. A server publishes
// none without the class K or E.
func (r *Requirements) NeedsKeyspaceEvents() bool {
	return r.Application.Uses(KeyspaceEvents) || strings.ContainsAny(r.Store.KeyspaceEvents, "KE")
}

// FeaturesExcept returns the application's features that are not among the given ones.
func (a *Application) FeaturesExcept(served ...Feature) []Feature {
	return slices.DeleteFunc(slices.Clone(a.Features), func(f Feature) bool { return slices.Contains(served, f) })
}

func (a Application) clone() Application {
	a.Features = slices.Clone(a.Features)
	a.Commands = slices.Clone(a.Commands)
	a.RareCommands = slices.Clone(a.RareCommands)
	a.Modules = slices.Clone(a.Modules)
	a.CrossSlot = slices.Clone(a.CrossSlot)
	return a
}

// MaxCommandNames bounds the entries of a list of names, such as application.modules and application.cross-slot.
const MaxCommandNames = 64

// namePattern matches the name of a command or module. Such names appear in configuration files.
var namePattern = regexp.MustCompile(`^[\w.-]{1,40}$`)

// IsCommandOrModuleName reports whether text is valid in application.modules and application.cross-slot.
func IsCommandOrModuleName(text string) bool { return namePattern.MatchString(text) }

func (a *Application) fields() []field {
	return markOptional(
		enumListField("application.features", allFeatures, &a.Features),
		wordField(KeyProtocol, &a.Protocol, "native", RedisProtocol, RedisClusterProtocol),
		nameListField("application.commands", &a.Commands),
		nameListField("application.rare-commands", &a.RareCommands),
		nameListField("application.modules", &a.Modules),
		nameListField("application.cross-slot", &a.CrossSlot),
		floatField("application.largest-key", kindSize, 1e15, &a.LargestKey),
	)
}

// enumListField returns a field that holds a list of distinct words, each of which must be allowed.
func enumListField[T ~string](name string, allowed []T, at *[]T) field {
	return listField(name, at, MaxCommandNames, func(s string) (T, error) {
		if !slices.Contains(allowed, T(s)) {
			return "", fmt.Errorf("%q: want some of %s", s, JoinList(allowed))
		}
		return T(s), nil
	})
}

func nameListField(name string, at *[]string) field {
	return listField(name, at, MaxCommandNames, func(s string) (string, error) {
		if !IsCommandOrModuleName(s) {
			return "", fmt.Errorf("%q: want names of at most 40 letters, digits, dots and dashes", s)
		}
		return s, nil
	})
}

// JoinList returns a list of words as it is written in a file, without the brackets.
func JoinList[T any](words []T) string {
	list := make([]string, len(words))
	for i, w := range words {
		list[i] = fmt.Sprint(w)
	}
	return strings.Join(list, ", ")
}
