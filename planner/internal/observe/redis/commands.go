package redis

import (
	"regexp"
	"slices"
	"strings"

	"headroom/loadgen/serverstats"
	"headroom/planner/internal/observe"
	"headroom/planner/requirements"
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
func (u CommandClass) isReplicated() bool { return u.Class.IsPlanned() && u.Class != observe.ClassRead }

// redisCommands classifies commands by patterns of their names. The first match counts.
var redisCommands = []struct {
	pattern *regexp.Regexp
	class   observe.OpClass
	feature requirements.Feature
}{
	{anchoredPattern(`p?setex|set|setnx|getset|mset|msetnx|msetex|restore|copy`), observe.ClassWrite, ""},
	{anchoredPattern(`del|unlink|getdel|delifeq`), observe.ClassRemove, ""},
	{anchoredPattern(`(incr|decr)(by|byfloat)?|append|setrange|getex|p?expire(at)?|persist|rename(nx)?|move`), observe.ClassUpdate, ""},
	{anchoredPattern(`m?get|getrange|substr|strlen|exists|p?ttl|p?expiretime|type|touch|dump`), observe.ClassIgnored, ""},
	{anchoredPattern(`h(m?set|setnx|incrby|incrbyfloat|del)`), observe.ClassUpdate, requirements.Hashes},
	{anchoredPattern(`h(m?get|getall|exists|len|keys|vals|strlen|scan|randfield)`), observe.ClassIgnored, requirements.Hashes},
	{anchoredPattern(`b?z(add|incrby|rem.*|m?pop.*|.*store)|geoadd`), observe.ClassUpdate, requirements.SortedSets},
	{anchoredPattern(`z.*|geo.*`), observe.ClassIgnored, requirements.SortedSets},
	{anchoredPattern(`eval.*|fcall.*`), observe.ClassIgnored, requirements.Scripts}, // the server counts the commands of a script
	{anchoredPattern(`b?[lr](push|m?pop|move).*|l(insert|rem|set|trim)`), observe.ClassUpdate, requirements.Lists},
	{anchoredPattern(`l(range|index|len|pos)`), observe.ClassIgnored, requirements.Lists},
	{anchoredPattern(`s(add|rem|pop|move|(inter|union|diff)store)`), observe.ClassUpdate, requirements.Sets},
	{anchoredPattern(`s(members|m?ismember|card|randmember|inter.*|union|diff|scan)`), observe.ClassIgnored, requirements.Sets},
	{anchoredPattern(`x(add|del|trim|ack|(auto)?claim|readgroup)`), observe.ClassUpdate, requirements.Streams},
	{anchoredPattern(`x.*`), observe.ClassIgnored, requirements.Streams},
	{anchoredPattern(`setbit|bitop|bitfield|pfadd|pfmerge`), observe.ClassUpdate, requirements.Bitmaps},
	{anchoredPattern(`getbit|bit.*|pfcount`), observe.ClassIgnored, requirements.Bitmaps},
	{anchoredPattern(`s?publish`), observe.ClassUpdate, requirements.PubSub}, // a message is replicated like a write
	{anchoredPattern(`[ps]?subscribe`), observe.ClassRead, requirements.PubSub},
	{anchoredPattern(`[ps]?unsubscribe`), observe.ClassRead, ""}, // a pool may send it to reset a connection
	{anchoredPattern(`exec`), observe.ClassIgnored, requirements.Transactions},
	{anchoredPattern(`sort(_ro)?|lcs`), observe.ClassIgnored, requirements.OtherCommands},
	{anchoredPattern(`scan|keys|randomkey|flush(all|db)|swapdb`), observe.ClassUnmodelled, ""},
}

var (
	// adminCommands matches the commands that access no keys, and those that move keys between shards.
	adminCommands = anchoredPattern(`acl|asking|auth|bg.*|client|cluster|command|commandlog|config|dbsize|debug|discard|echo|` +
		`failover|function|hello|info|lastsave|latency|lolwut|memory|migrate|module|monitor|multi|object|` +
		`pf(debug|selftest)|ping|p?sync|pubsub|quit|readonly|readwrite|replconf|(replica|slave)of|reset|` +
		`restore-asking|role|save|script|select|shutdown|slowlog|time|(un)?watch|wait.*|post|host_?:?`)
	// multiKeyCommands matches the commands whose purpose is to access several keys.
	multiKeyCommands = anchoredPattern(`mget|mset.*|rename(nx)?|copy|move|swapdb|lcs|b?rpoplpush|b?lmove|b?[lz]mpop|smove|[sz](inter|union|diff).*|` +
		`zrangestore|geosearchstore|bitop|pfmerge|b[lr]pop|bzpop.*`)
	ttlCommands = anchoredPattern(`p?expire(at)?|persist`)
	// sessionCommands matches those of adminCommands on which an application's correctness can depend.
	sessionCommands = anchoredPattern(`watch|wait.*|client\|(tracking|caching|reply)`)
	// samplingCommands matches the commands with which this package reads keys.
	samplingCommands = anchoredPattern(`[hs]?scan|randomkey|type|p?ttl|getrange|(str|h|l)len|hgetall|hrandfield|[lz]range|[sz]card|srandmember`)
)

func anchoredPattern(pattern string) *regexp.Regexp { return regexp.MustCompile(`^(` + pattern + `)$`) }

// Classify returns how a command is counted, and whether it is a known one. An unknown
// command is listed as not modelled.
func Classify(name string) (CommandClass, bool) {
	name, _, _ = strings.Cut(strings.ToLower(name), "|") // drop the name of a subcommand
	if strings.Contains(name, ".") {
		return CommandClass{feature: requirements.Modules}, false
	}
	for _, c := range redisCommands {
		if c.pattern.MatchString(name) {
			return CommandClass{
				Class:    c.class,
				feature:  c.feature,
				multiKey: multiKeyCommands.MatchString(name),
				ttlOnly:  ttlCommands.MatchString(name),
			}, true
		}
	}
	if adminCommands.MatchString(name) {
		return CommandClass{isAdmin: true}, true
	}
	return CommandClass{Class: observe.ClassUnmodelled, feature: requirements.OtherCommands}, false
}

// callsInStats returns the number of calls in a line of commandstats. Failed reads are excluded, because this package
// causes such failures itself: if TYPE is denied, it tries the commands of every data type on a key.
func (u CommandClass) callsInStats(stats serverstats.Table) float64 {
	if u.Class == observe.ClassIgnored && u.feature != requirements.Scripts {
		return max(stats.Sum("calls")-stats.Sum("failed_calls"), 0)
	}
	return stats.Sum("calls")
}

// CountCalls adds calls of the named command to the counters of a namespace.
func (u CommandClass) CountCalls(c observe.Counts, space, name string, calls float64) {
	if u.Class == observe.ClassUnmodelled {
		c[observe.ClassUnmodelled.NamedCounter(space, strings.ToUpper(name))] += calls
	} else if u.Class != observe.ClassIgnored {
		c[u.Class.Counter(space)] += calls
	}
	if u.isReplicated() && !u.ttlOnly {
		c[keyWrites] += calls
	}
	if u.feature != "" {
		c[observe.ClassFeature.NamedCounter(space, string(u.feature))] += calls
	}
	if prefix, _, _ := strings.Cut(name, "."); u.feature == requirements.Modules {
		c[observe.ClassModule.NamedCounter(space, strings.ToLower(prefix))] += calls
	}
	if u.multiKey {
		c[observe.ClassCrossSlot.NamedCounter(space, strings.ToUpper(name))] += calls
	}
}

// CountUse adds calls of the named command, if the application can depend on it.
func (u CommandClass) CountUse(c observe.Counts, name string, calls float64) {
	if !u.isAdmin || sessionCommands.MatchString(name) {
		c[commandCounter(name)] += calls
	}
}

func commandCounter(name string) observe.Counter {
	return observe.ClassCommand.NamedCounter("redis", name)
}

// CountTime adds the microseconds that a command took.
func (u CommandClass) CountTime(c observe.Counts, name string, us float64) {
	if name == "exec" { // EXEC includes the time of its commands
		return
	}
	c[observe.Counter{Class: observe.ClassTime, Name: name}] += us
	if u.isReplicated() {
		c[WriteCommandMicros] += us
	} else if !u.isAdmin {
		c[ReadCommandMicros] += us
	}
}

// classify queries the server to find out whether an unknown command writes or is administrative.
func (s *redisServer) classify(name string) (CommandClass, error) {
	u, ok := Classify(name)
	if ok {
		return u, nil
	}
	r, err := s.request([]string{"COMMAND", "INFO", name})
	switch {
	case err != nil:
	case slices.Contains(r[0].Words(), "write"):
		u.Class = observe.ClassUpdate
	case slices.Contains(r[0].Words(), "admin"):
		u = CommandClass{isAdmin: true}
	}
	return u, err
}

// multiKeyEstimator estimates how many keys MSET and DEL change beyond one per call, from the
// server's count of changes since the last save.
type multiKeyEstimator struct {
	lastSaveTime                                             string // when the server last saved
	changesSinceSave, calls, updates, msetCalls, deleteCalls float64
	extraWrites, extraDeletes, uncountedMSETs                float64
}

// addExtraKeys adds to c the estimated keys that MSET and DEL changed beyond one per call. It skips intervals with a
// save, which resets the count, and those with updates, because one update of a collection can be many changes.
func (b *multiKeyEstimator) addExtraKeys(c observe.Counts, info serverstats.Table) {
	was := *b
	b.lastSaveTime, b.changesSinceSave = info["rdb_last_save_time"], info.Sum("rdb_changes_since_last_save")
	b.msetCalls = totalCalls(info, "mset", "msetnx")
	b.deleteCalls = totalCalls(info, "del", "unlink")
	b.updates = c[observe.ClassUpdate.Counter("redis")]
	b.calls = c[observe.ClassWrite.Counter("redis")] + c[observe.ClassRemove.Counter("redis")]
	extra := max(b.changesSinceSave-was.changesSinceSave-(b.calls-was.calls), 0)
	switch {
	case was.lastSaveTime == "":
	case was.lastSaveTime != b.lastSaveTime || b.updates > was.updates:
		b.uncountedMSETs += b.msetCalls - was.msetCalls
	case b.msetCalls > was.msetCalls:
		b.extraWrites += extra
	case b.deleteCalls > was.deleteCalls:
		b.extraDeletes += extra
	}
	c[observe.ClassWrite.Counter("redis")] += b.extraWrites
	c[observe.ClassRemove.Counter("redis")] += b.extraDeletes
	c[observe.ClassCrossSlot.NamedCounter("redis", "DEL")] = b.extraDeletes
	c[observe.ClassUnmodelled.NamedCounter("redis", "MSET calls of which only the first key is counted")] = b.uncountedMSETs
}

// QueueCommands matches the commands with which workers take jobs.
var QueueCommands = anchoredPattern(`b?([lr]pop|[lz]mpop|rpoplpush|lmove|zpopmin|zpopmax)|xreadgroup`)
