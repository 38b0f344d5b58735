package observe

import (
	"slices"
	"strings"

	"headroom/planner/requirements"
)

// typeFeatures maps the data types of Redis to features. Other types belong to modules.
var typeFeatures = map[string]requirements.Feature{"hash": requirements.Hashes, "list": requirements.Lists, "set": requirements.Sets,
	"zset": requirements.SortedSets, "stream": requirements.Streams}

// recordDataTypes records the data types in a sample.
func (s *Seen) recordDataTypes(all sample) {
	for i := range all {
		switch kind := all[i].baseKind(); {
		case kind == "" || kind == "string" || kind == "unknown":
		case typeFeatures[kind] != "":
			s.addDependency(typeFeatures[kind])
		default:
			s.addDependency(requirements.Modules)
			s.Application.Modules = addToSortedSet(s.Application.Modules, kind)
		}
	}
}

// recordFieldTTLs records whether a hash has fields with a TTL, which its type does not show.
func (k *keyspace) recordFieldTTLs(s *Seen) {
	for _, db := range k.databases {
		if sumStatistics(redisDatabases(db.server.info)[db.number], "subexpiry", "keys_with_volatile_items") > 0 { // the field's names in Redis and in Valkey
			s.addDependency(requirements.FieldTTLs)
		}
	}
}

// hashTag returns the part of a key between the first braces, which selects its hash slot, or "".
func hashTag(key string) string {
	_, rest, _ := strings.Cut(key, "{")
	if tag, _, closed := strings.Cut(rest, "}"); closed {
		return tag
	}
	return ""
}

// recordDatabaseInUse records that a numbered database has keys. A cluster has only database 0.
func (s *Seen) recordDatabaseInUse(number int) {
	const defaultDatabases = 16
	if number > 0 {
		s.Application.CrossSlot = addToSortedSet(s.Application.CrossSlot, "databases")
	}
	if number >= defaultDatabases {
		s.Settings.Databases = max(s.Settings.Databases, number+1)
	}
}

// recordSlotUsage records the databases in use, and the largest amount of data in one hash slot.
// It sets k.usesHashTags.
func (k *keyspace) recordSlotUsage(s *Seen) {
	const noticeable = 1 << 20
	groups := map[string]float64{}
	largest := 0.0
	tagged := 0.0
	complete := true
	for _, db := range k.databases {
		s.recordDatabaseInUse(db.number)
		each := db.numKeys / float64(max(len(db.measuredKeys), 1))
		for _, key := range db.measuredKeys {
			if tag := hashTag(key.name); tag != "" {
				groups[tag] += each * key.storedBytes
				tagged += each
				largest = max(largest, groups[tag])
			}
		}
		largest, complete = max(largest, db.largestKeyBytes), complete && db.allKeysListed
	}
	if gap := k.memory.bytes - k.estimateMemory(); !complete && gap > largest && !k.memory.agreesWith(k.estimateMemory()) {
		largest = gap
		s.warn("The sample does not explain %s. That may be a single key, so application.largest-key is set to it.", formatBytes(gap))
	}
	if k.memory.bytes > 0 { // MEMORY USAGE extrapolates from a few elements, and may exceed the total
		largest = min(largest, k.memory.bytes+k.memory.slackBytes)
	}
	k.usesHashTags = tagged >= k.numKeys/2
	if largest >= noticeable {
		s.Application.LargestKey = largest
	}
}

// recordCrossSlotCommands records the commands that a cluster would reject. used holds the counters that are in use, rates holds
// the measured rates, and tagged says whether the keys use hash tags. The servers must not be sharded already.
func (s *Seen) recordCrossSlotCommands(used, rates counts, tagged bool) {
	var names []string
	for k := range used {
		if k.class == classCrossSlot {
			names = append(names, k.name)
		}
	}
	a := &s.Application
	if a.Uses(requirements.Transactions) {
		names = append(names, "MULTI")
	}
	if a.Uses(requirements.Scripts) && s.scriptsSpanKeys(rates) {
		names = append(names, "EVAL")
	}
	if tagged && len(names) > 0 || a.Uses(requirements.Scripts) && !slices.Contains(names, "EVAL") || a.Uses(requirements.OtherCommands) {
		s.markUnknown(requirements.UnknownKeySlots)
	}
	if tagged {
		return // with hash tags, the application chooses its slots
	}
	for _, name := range names {
		a.CrossSlot = addToSortedSet(a.CrossSlot, name)
	}
}

// scriptsSpanKeys reports whether scripts are likely to access several keys. The server does not
// count the commands of scripts separately. A key has one type, so several types of collections,
// or more writes per call than a rate limiter makes, suggest several keys.
func (s *Seen) scriptsSpanKeys(rates counts) bool {
	const maxWrites = 2.5
	types := 0
	for _, f := range typeFeatures {
		if s.Application.Uses(f) {
			types++
		}
	}
	scripts := rates[counter{"redis", classFeature, string(requirements.Scripts)}]
	return types > 1 || scripts > 0 && rates[keyWrites] > maxWrites*scripts
}

// Each Sentinel subscribes to sentinelChannel, and publishes to it every two seconds.
const (
	sentinelChannel        = "__sentinel__:hello"
	sentinelMessagesPerSec = 0.5
)

// countSentinels returns the number of Sentinels that monitor the server.
func (s *redisServer) countSentinels() (float64, error) {
	if sumStatistics(s.info, "pubsub_channels") == 0 {
		return 0, nil
	}
	r, err := s.request([]string{"PUBSUB", "NUMSUB", sentinelChannel})
	if err != nil {
		return 0, err
	}
	if words := r[0].Words(); len(words) == 2 {
		return parseNumber(words[1]), nil
	}
	if r, err = s.Do([]string{"CLIENT", "LIST", "TYPE", "pubsub"}); err != nil {
		return 0, err
	}
	return float64(strings.Count(r[0].Text, " name=sentinel-")), nil
}

// excludeSentinelTraffic classifies publish/subscribe commands as administrative if Sentinels explain all of that traffic.
// Otherwise it records any current subscription as a dependency.
func (s *Seen) excludeSentinelTraffic(primaries []*redisServer, known map[string]commandClass) error {
	const margin = 2.5 // a replica gets each message directly and from its primary, and may have been promoted
	monitored, own := false, false
	for _, p := range primaries {
		n, err := p.countSentinels()
		if err != nil {
			return err
		}
		if sumStatistics(p.info, "pubsub_channels", "pubsub_patterns", "pubsubshard_channels") > min(n, 1) {
			s.addDependency(requirements.PubSub)
			own = true
		}
		monitored = monitored || n > 0
		own = own || totalCalls(p.info, "publish") > margin*n*(sentinelMessagesPerSec*sumStatistics(p.info, "uptime_in_seconds")+2)
	}
	if monitored && !own {
		known["publish"], known["subscribe"] = commandClass{isAdmin: true}, commandClass{isAdmin: true}
		s.note("Sentinel monitors the server. Its traffic is not a dependency of the application.")
	}
	return nil
}

// excludeFailoverCommands removes the transactions in which Sentinel changes the role of a server.
func excludeFailoverCommands(c counts) {
	const rounding = 1e-9
	k := counter{"redis", classFeature, string(requirements.Transactions)}
	c[k] -= c[roleChanges]
	if c[k] < rounding {
		delete(c, k)
	}
}
