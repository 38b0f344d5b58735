package observe

import (
	"regexp"
	"slices"
	"strings"

	"headroom/loadgen/serverstats"
	"headroom/planner/requirements"
)

// commandClass says how a command is counted.
type commandClass struct {
	// class is classWrite, classUpdate or classRemove for a command that changes a key, and classUnmodelled for one
	// that is reported but not planned for. Reads are ignored here, because the server counts them by key.
	class    opClass
	feature  requirements.Feature // the feature that the command needs, if any
	isAdmin  bool                 // the command accesses no keys and does not count as load
	multiKey bool                 // the command's purpose is to access several keys
	ttlOnly  bool                 // the command only changes the TTL of a key
}

// redisCommands classifies commands by patterns of their names. The first match counts.
var redisCommands = []struct {
	pattern *regexp.Regexp
	class   opClass
	feature requirements.Feature
}{
	{anchoredPattern(`p?setex|set|setnx|getset|mset|msetnx|msetex|restore|copy`), classWrite, ""},
	{anchoredPattern(`del|unlink|getdel`), classRemove, ""},
	{anchoredPattern(`(incr|decr)(by|byfloat)?|append|setrange|getex|p?expire(at)?|persist|rename(nx)?|move`), classUpdate, ""},
	{anchoredPattern(`m?get|getrange|substr|strlen|exists|p?ttl|p?expiretime|type|touch|dump`), classIgnored, ""},
	{anchoredPattern(`h(m?set|setnx|incrby|incrbyfloat|del)`), classUpdate, requirements.Hashes},
	{anchoredPattern(`h(m?get|getall|exists|len|keys|vals|strlen|scan|randfield)`), classIgnored, requirements.Hashes},
	{anchoredPattern(`b?z(add|incrby|rem.*|m?pop.*|.*store)|geoadd`), classUpdate, requirements.SortedSets},
	{anchoredPattern(`z.*|geo.*`), classIgnored, requirements.SortedSets},
	{anchoredPattern(`eval.*|fcall.*`), classIgnored, requirements.Scripts}, // the server counts the commands of a script
	{anchoredPattern(`b?[lr](push|m?pop|move).*|l(insert|rem|set|trim)`), classUpdate, requirements.Lists},
	{anchoredPattern(`l(range|index|len|pos)`), classIgnored, requirements.Lists},
	{anchoredPattern(`s(add|rem|pop|move|(inter|union|diff)store)`), classUpdate, requirements.Sets},
	{anchoredPattern(`s(members|m?ismember|card|randmember|inter.*|union|diff|scan)`), classIgnored, requirements.Sets},
	{anchoredPattern(`x(add|del|trim|ack|(auto)?claim|readgroup)`), classUpdate, requirements.Streams},
	{anchoredPattern(`x.*`), classIgnored, requirements.Streams},
	{anchoredPattern(`setbit|bitop|bitfield|pfadd|pfmerge`), classUpdate, requirements.Bitmaps},
	{anchoredPattern(`getbit|bit.*|pfcount`), classIgnored, requirements.Bitmaps},
	{anchoredPattern(`s?publish`), classUpdate, requirements.PubSub}, // a message is replicated like a write
	{anchoredPattern(`[ps]?subscribe`), classIgnored, requirements.PubSub},
	{anchoredPattern(`exec`), classIgnored, requirements.Transactions},
	{anchoredPattern(`sort(_ro)?|lcs`), classIgnored, requirements.OtherCommands},
	{anchoredPattern(`scan|keys|randomkey|flush(all|db)|swapdb`), classUnmodelled, ""},
}

var (
	// adminCommands matches the commands that access no keys, and those that move keys between shards.
	adminCommands = anchoredPattern(`acl|asking|auth|bg.*|client|cluster|command|commandlog|config|dbsize|debug|discard|echo|` +
		`failover|function|hello|info|lastsave|latency|lolwut|memory|migrate|module|monitor|multi|object|` +
		`pf(debug|selftest)|ping|p?sync|pubsub|quit|readonly|readwrite|replconf|(replica|slave)of|reset|` +
		`restore-asking|role|save|script|select|shutdown|slowlog|time|[ps]?unsubscribe|(un)?watch|wait.*|post|host_?:?`)
	// multiKeyCommands matches the commands whose purpose is to access several keys.
	multiKeyCommands = anchoredPattern(`mget|mset.*|rename(nx)?|copy|move|swapdb|lcs|b?rpoplpush|b?lmove|b?[lz]mpop|smove|[sz](inter|union|diff).*|` +
		`zrangestore|geosearchstore|bitop|pfmerge|b[lr]pop|bzpop.*`)
	ttlCommands = anchoredPattern(`p?expire(at)?|persist`)
)

func anchoredPattern(pattern string) *regexp.Regexp { return regexp.MustCompile(`^(` + pattern + `)$`) }

// classifyRedis returns how a command is counted, and whether it is a known one. An unknown
// command is listed as not modelled.
func classifyRedis(name string) (commandClass, bool) {
	name, _, _ = strings.Cut(strings.ToLower(name), "|") // drop the name of a subcommand
	if strings.Contains(name, ".") {
		return commandClass{feature: requirements.Modules}, false
	}
	for _, c := range redisCommands {
		if c.pattern.MatchString(name) {
			return commandClass{
				class:    c.class,
				feature:  c.feature,
				multiKey: multiKeyCommands.MatchString(name),
				ttlOnly:  ttlCommands.MatchString(name),
			}, true
		}
	}
	if adminCommands.MatchString(name) {
		return commandClass{isAdmin: true}, true
	}
	return commandClass{class: classUnmodelled, feature: requirements.OtherCommands}, false
}

// callsInStats returns the number of calls in a line of commandstats. Failed reads are excluded, because this package
// causes such failures itself: if TYPE is denied, it tries the commands of every data type on a key.
func (u commandClass) callsInStats(stats serverstats.Table) float64 {
	if u.class == classIgnored && u.feature != requirements.Scripts {
		return max(sumStatistics(stats, "calls")-sumStatistics(stats, "failed_calls"), 0)
	}
	return sumStatistics(stats, "calls")
}

// countCalls adds calls of the named command to the counters of a namespace.
func (u commandClass) countCalls(c counts, space, name string, calls float64) {
	if u.class == classUnmodelled {
		c[counter{space, classUnmodelled, strings.ToUpper(name)}] += calls
	} else if u.class != classIgnored {
		c[counter{space, u.class, ""}] += calls
	}
	if u.class.isPlanned() && !u.ttlOnly {
		c[keyWrites] += calls
	}
	if u.feature != "" {
		c[counter{space, classFeature, string(u.feature)}] += calls
	}
	if prefix, _, _ := strings.Cut(name, "."); u.feature == requirements.Modules {
		c[counter{space, classModule, strings.ToLower(prefix)}] += calls
	}
	if u.multiKey {
		c[counter{space, classCrossSlot, strings.ToUpper(name)}] += calls
	}
}

// countTime adds the microseconds that a command took.
func (u commandClass) countTime(c counts, name string, us float64) {
	if name == "exec" { // EXEC includes the time of its commands
		return
	}
	c[counter{class: classTime, name: name}] += us
	if u.class.isPlanned() {
		c[writeCommandMicros] += us
	} else if !u.isAdmin {
		c[readCommandMicros] += us
	}
}

// classify asks the server whether an unknown command writes, or is administrative.
func (s *redisServer) classify(name string) (commandClass, error) {
	u, ok := classifyRedis(name)
	if ok {
		return u, nil
	}
	r, err := s.request([]string{"COMMAND", "INFO", name})
	switch {
	case err != nil:
	case slices.Contains(r[0].Words(), "write"):
		u.class = classUpdate
	case slices.Contains(r[0].Words(), "admin"):
		u = commandClass{isAdmin: true}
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
func (b *multiKeyEstimator) addExtraKeys(c counts, info serverstats.Table) {
	was := *b
	b.lastSaveTime, b.changesSinceSave = info["rdb_last_save_time"], sumStatistics(info, "rdb_changes_since_last_save")
	b.msetCalls = totalCalls(info, "mset", "msetnx")
	b.deleteCalls = totalCalls(info, "del", "unlink")
	b.updates = c[counter{"redis", classUpdate, ""}]
	b.calls = c[counter{"redis", classWrite, ""}] + c[counter{"redis", classRemove, ""}]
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
	c[counter{"redis", classWrite, ""}] += b.extraWrites
	c[counter{"redis", classRemove, ""}] += b.extraDeletes
	c[counter{"redis", classCrossSlot, "DEL"}] = b.extraDeletes
	c[counter{"redis", classUnmodelled, "MSET calls of which only the first key is counted"}] = b.uncountedMSETs
}
