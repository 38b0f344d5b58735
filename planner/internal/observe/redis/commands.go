package redis

import (
	"regexp"
	"slices"
	"strings"

	"headroom/loadgen/serverinfo"
	"headroom/planner/internal/observe"
	"headroom/planner/requirements"
	"headroom/workloads/rediscmd"
)

// CommandClass says how a command is counted.
type CommandClass struct {
	// Class is ClassWrite, ClassUpdate or ClassRemove for a command that changes a key, and ClassUnmodelled for one
	// that is reported but not planned for. Reads of keys are ignored here, because the server counts them.
	Class    observe.OpClass
	feature  requirements.Feature // the feature that the command needs, if any
	isAdmin  bool                 // the command accesses no keys and does not count as load
	multiKey bool                 // the command's purpose is to access several keys
	ttlOnly  bool                 // the command only changes the TTL of a key
}

// isReplicated reports whether the command writes a key or publishes a message.
func (cc CommandClass) isReplicated() bool {
	return cc.Class.IsPlanned() && cc.Class != observe.ClassRead
}

// groupFeatures holds the feature that the commands of a group need. The other groups need none.
var groupFeatures = map[rediscmd.Group]requirements.Feature{
	rediscmd.Hashes: requirements.Hashes, rediscmd.Lists: requirements.Lists, rediscmd.Sets: requirements.Sets,
	rediscmd.SortedSets: requirements.SortedSets, rediscmd.Streams: requirements.Streams, rediscmd.Bitmaps: requirements.Bitmaps,
	rediscmd.Scripts: requirements.Scripts, rediscmd.PubSub: requirements.PubSub, rediscmd.Other: requirements.OtherCommands,
}

// The server's counters show no arguments, so these patterns say how applications usually call a command.
var (
	replacingCommands = anchoredPattern(`p?setex|set|setnx|getset|mset.*|restore|copy`)
	removingCommands  = anchoredPattern(`del|unlink|getdel|delifeq`)
	// rarelyWritingCommands matches the commands that write only if they have the option STORE.
	rarelyWritingCommands = anchoredPattern(`sort|georadius(bymember)?`)
	// usuallySingleKeyCommands matches the commands that accept several keys, but are mostly called with one.
	usuallySingleKeyCommands = anchoredPattern(`del|unlink|exists|touch|pfcount|eval.*|fcall.*|xread.*`)
)

var (
	ttlCommands = anchoredPattern(`p?expire(at)?|persist`)
	// sessionCommands matches the administrative commands on which an application's correctness can depend.
	sessionCommands = anchoredPattern(`watch|wait.*|client\|(tracking|caching|reply)`)
	// samplingCommands matches the commands with which this package reads keys.
	samplingCommands = anchoredPattern(`[hs]?scan|randomkey|type|p?ttl|getrange|(str|h|l)len|hgetall|hrandfield|[lz]range|[sz]card|srandmember`)
)

func anchoredPattern(pattern string) *regexp.Regexp { return regexp.MustCompile(`^(` + pattern + `)$`) }

// Classify returns how a command is counted, and whether it is a known one. An unknown
// command is listed as not modelled.
func Classify(name string) (CommandClass, bool) {
	name, _, _ = strings.Cut(strings.ToLower(name), "|") // drop the name of a subcommand
	c := rediscmd.Lookup(name)
	switch {
	case strings.Contains(name, "."):
		return CommandClass{feature: requirements.Modules}, false
	case c.Group == "":
		return CommandClass{Class: observe.ClassUnmodelled, feature: requirements.OtherCommands}, false
	case name == "exec":
		return CommandClass{feature: requirements.Transactions}, true
	case c.Group == rediscmd.Admin:
		return CommandClass{isAdmin: true}, true
	case strings.HasSuffix(name, "unsubscribe"): // a pool may send it to reset a connection, so it shows no feature
		return CommandClass{Class: observe.ClassRead}, true
	}

	// MSETEX has no key layout, and MOVE and SWAPDB access two databases.
	takesSeveralKeys := c.Keys >= rediscmd.TwoKeys || slices.Contains([]string{"msetex", "move", "swapdb"}, name)
	return CommandClass{
		Class:    opClass(name, c),
		feature:  groupFeatures[c.Group],
		multiKey: takesSeveralKeys && !usuallySingleKeyCommands.MatchString(name),
		ttlOnly:  ttlCommands.MatchString(name),
	}, true
}

// opClass returns the class of a command that accesses data.
func opClass(name string, c rediscmd.Command) observe.OpClass {
	switch {
	case c.Group == rediscmd.Database:
		return observe.ClassUnmodelled
	case c.ReadOnly, rarelyWritingCommands.MatchString(name), c.Group == rediscmd.Scripts:
		return observe.ClassIgnored // the server counts reads by key, and counts the commands of a script
	case strings.HasSuffix(name, "subscribe"):
		return observe.ClassRead
	case replacingCommands.MatchString(name):
		return observe.ClassWrite
	case removingCommands.MatchString(name):
		return observe.ClassRemove
	}
	return observe.ClassUpdate // includes PUBLISH, because a message is replicated like a write
}

// callsInStats returns the number of calls in a line of commandstats. Failed reads are excluded, because this package
// causes such failures itself: if TYPE is denied, it tries the commands of every data type on a key.
func (cc CommandClass) callsInStats(stats serverinfo.Table) float64 {
	if cc.Class == observe.ClassIgnored && cc.feature != requirements.Scripts {
		return max(stats.Sum("calls")-stats.Sum("failed_calls"), 0)
	}
	return stats.Sum("calls")
}

// CountCalls adds calls of the named command to the counters of a namespace.
func (cc CommandClass) CountCalls(c observe.Counts, ns, name string, calls float64) {
	if cc.Class == observe.ClassUnmodelled {
		c[observe.ClassUnmodelled.NamedCounter(ns, strings.ToUpper(name))] += calls
	} else if cc.Class != observe.ClassIgnored {
		c[cc.Class.Counter(ns)] += calls
	}
	if cc.isReplicated() && !cc.ttlOnly {
		c[keyWrites] += calls
	}
	if cc.feature != "" {
		c[observe.ClassFeature.NamedCounter(ns, string(cc.feature))] += calls
	}
	if prefix, _, _ := strings.Cut(name, "."); cc.feature == requirements.Modules {
		c[observe.ClassModule.NamedCounter(ns, strings.ToLower(prefix))] += calls
	}
	if cc.multiKey {
		c[observe.ClassCrossSlot.NamedCounter(ns, strings.ToUpper(name))] += calls
	}
}

// CountUse adds calls of the named command, if the application can depend on it.
func (cc CommandClass) CountUse(c observe.Counts, name string, calls float64) {
	if !cc.isAdmin || sessionCommands.MatchString(name) {
		c[commandCounter(name)] += calls
	}
}

func commandCounter(name string) observe.Counter {
	return observe.ClassCommand.NamedCounter("redis", name)
}

// CountTime adds the microseconds that a command took.
func (cc CommandClass) CountTime(c observe.Counts, name string, us float64) {
	if name == "exec" { // EXEC includes the time of its commands
		return
	}
	c[observe.Counter{Class: observe.ClassTime, Name: name}] += us
	if cc.isReplicated() {
		c[WriteCommandMicros] += us
	} else if !cc.isAdmin {
		c[ReadCommandMicros] += us
	}
}

// classify queries the server to find out whether an unknown command writes or is administrative.
func (s *redisServer) classify(name string) (CommandClass, error) {
	class, ok := Classify(name)
	if ok {
		return class, nil
	}
	r, err := s.Request([]string{"COMMAND", "INFO", name})
	switch {
	case err != nil:
	case slices.Contains(r[0].Words(), "write"):
		class.Class = observe.ClassUpdate
	case slices.Contains(r[0].Words(), "admin"):
		class = CommandClass{isAdmin: true}
	}
	return class, err
}

// multiKeyEstimator estimates how many keys MSET and DEL change beyond one per call, from the
// server's count of changes since the last save.
type multiKeyEstimator struct {
	previous                  changeCounts
	extraWrites, extraDeletes float64 // the estimates since the first snapshot
	uncountedMSETs            float64 // the calls in intervals that allow no estimate
}

// changeCounts holds the counters of one snapshot that multiKeyEstimator compares.
type changeCounts struct {
	lastSaveTime                           string
	changesSinceSave                       float64
	writesAndRemoves, updates, msets, dels float64 // the numbers of calls
}

// addExtraKeys adds to c the estimated keys that MSET and DEL changed beyond one per call.
func (e *multiKeyEstimator) addExtraKeys(c observe.Counts, info serverinfo.Table) {
	writes, removes := observe.ClassWrite.Counter("redis"), observe.ClassRemove.Counter("redis")
	before := e.previous
	now := changeCounts{
		lastSaveTime:     info["rdb_last_save_time"],
		changesSinceSave: info.Sum("rdb_changes_since_last_save"),
		writesAndRemoves: c[writes] + c[removes],
		updates:          c[observe.ClassUpdate.Counter("redis")],
		msets:            totalCalls(info, "mset", "msetnx"),
		dels:             totalCalls(info, "del", "unlink"),
	}
	e.previous = now

	// The changes that no call accounts for are the further keys of MSET or, without such calls, of DEL.
	extraKeys := max(now.changesSinceSave-before.changesSinceSave-(now.writesAndRemoves-before.writesAndRemoves), 0)
	switch {
	case before.lastSaveTime == "": // the first snapshot ends no interval
	case now.lastSaveTime != before.lastSaveTime, now.updates > before.updates:
		// A save resets the count, and one update of a collection can be many changes.
		e.uncountedMSETs += now.msets - before.msets
	case now.msets > before.msets:
		e.extraWrites += extraKeys
	case now.dels > before.dels:
		e.extraDeletes += extraKeys
	}

	c[writes] += e.extraWrites
	c[removes] += e.extraDeletes
	c[observe.ClassCrossSlot.NamedCounter("redis", "DEL")] = e.extraDeletes
	c[observe.ClassUnmodelled.NamedCounter("redis", "MSET calls of which only the first key is counted")] = e.uncountedMSETs
}

// QueueCommands matches the commands with which workers take jobs.
var QueueCommands = anchoredPattern(`b?([lr]pop|[lz]mpop|rpoplpush|lmove|zpopmin|zpopmax)|xreadgroup`)
