package redis

import (
	"slices"
	"strings"

	"headroom/loadgen/probe"
	noderedis "headroom/node/redis"
	"headroom/planner/internal/observe"
	"headroom/planner/requirements"
	"headroom/workloads/display"
)

// typeFeatures maps the data types of Redis to features. Other types belong to modules.
var typeFeatures = map[string]requirements.Feature{"hash": requirements.Hashes, "list": requirements.Lists, "set": requirements.Sets,
	"zset": requirements.SortedSets, "stream": requirements.Streams}

// recordDataTypes records the features that the sampled keys need.
func recordDataTypes(s *observe.Observation, all observe.Sample) {
	for i := range all {
		if all[i].ExceedsRedisRecord() {
			s.AddDependency(requirements.LargeValues)
		}

		switch kind := baseKind(&all[i]); {
		case kind == "" || kind == "string" || kind == "unknown":
		case typeFeatures[kind] != "":
			s.AddDependency(typeFeatures[kind])
		default:
			s.AddDependency(requirements.Modules)
			s.Application.Modules = observe.AddToSortedSet(s.Application.Modules, kind)
		}
	}
}

// protocol returns the value of application.protocol for the server's clients.
func (s *redisServer) protocol() string {
	if s.Info.Sum("cluster_enabled") > 0 {
		return requirements.RedisClusterProtocol
	}
	return requirements.RedisProtocol
}

// recordClients records how the application's clients connect.
func (r *redisSystem) recordClients() {
	a := &r.observation.Application
	a.Protocol = r.primaries[0].protocol()

	// A connection enables tracking only once, so its calls may be too few to count.
	if slices.ContainsFunc(r.servers(), func(s *redisServer) bool { return s.Info.Sum("tracking_clients") > 0 }) {
		a.Commands = observe.AddToSortedSet(a.Commands, "CLIENT-TRACKING")
	}
}

// callsBeforeSampling returns the calls of each command that the servers had counted when the observation began.
func (r *redisSystem) callsBeforeSampling() observe.Counts {
	calls := observe.Counts{}
	for _, s := range r.servers() {
		for name, stats := range s.Info.CommandStats() {
			calls[commandCounter(name)] += stats.Sum("calls")
		}
	}
	return calls
}

// ExcludeSamplingCommands removes this package's own calls from totals. before holds the calls before the current
// observation. Every sample sends TYPE and PTTL. If before includes both, an earlier observation may have made those
// calls, so the earlier calls of all sampling commands are removed too.
func ExcludeSamplingCommands(totals, before observe.Counts) {
	wasSampled := before[commandCounter("type")] > 0 && before[commandCounter("pttl")] > 0
	for k := range totals {
		switch {
		case k.Class != observe.ClassCommand || !samplingCommands.MatchString(k.Name):
		case wasSampled:
			totals[k] = 0
		default:
			totals[k] = before[k]
		}
	}
}

// RecordCommands records the commands that the application uses. A command that has calls in totals but is not in
// used is recorded as rare.
func RecordCommands(s *observe.Observation, used, totals observe.Counts) {
	var supported, unsupported []string
	for k, calls := range totals {
		isUnused := calls <= 0 && used[k] == 0
		switch {
		case k.Class != observe.ClassCommand || isUnused:
		case noderedis.Supports(k.Name):
			supported = append(supported, k.Name)
		default:
			unsupported = append(unsupported, k.Name)
		}
	}

	// The lists are limited, so the commands that rule out a store are added first.
	slices.Sort(supported)
	slices.Sort(unsupported)
	a := &s.Application
	for _, name := range slices.Concat(unsupported, supported) {
		listed := strings.ToUpper(strings.ReplaceAll(name, "|", "-"))
		if used[commandCounter(name)] > 0 || slices.Contains(a.Commands, listed) {
			a.Commands = observe.AddToSortedSet(a.Commands, listed)
		} else {
			a.RareCommands = observe.AddToSortedSet(a.RareCommands, listed)
		}
	}
}

// recordFieldTTLs records whether a hash has fields with a TTL, which its type does not show.
func (k *keyspace) recordFieldTTLs(s *observe.Observation) {
	for _, db := range k.databases {
		if db.server.Info.Databases()[db.number].Sum("subexpiry", "keys_with_volatile_items") > 0 { // the field's names in Redis and in Valkey
			s.AddDependency(requirements.FieldTTLs)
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

// RecordDatabaseInUse records that a numbered database has keys. A cluster has only database 0.
func RecordDatabaseInUse(s *observe.Observation, number int) {
	const defaultDatabases = 16
	if number > 0 {
		s.Application.CrossSlot = observe.AddToSortedSet(s.Application.CrossSlot, "databases")
	}
	if number >= defaultDatabases {
		s.Settings.Databases = max(s.Settings.Databases, number+1)
	}
}

// tagGroup is the estimated size of the keys with one hash tag.
type tagGroup struct{ keys, bytes float64 }

// warnOfCommonTag warns if the keys with one hash tag are a large part of all. The requirements must not reveal the tag.
func (k *keyspace) warnOfCommonTag(s *observe.Observation, groups map[string]tagGroup) {
	// Smaller groups, such as the keys of one user, are the purpose of tags.
	const minKeys, minShare = 100, 0.05

	allBytes, share := k.estimateMemory(), 0.0
	for _, g := range groups {
		if g.keys >= minKeys {
			share = max(share, g.keys/k.numKeys, g.bytes/allBytes)
		}
	}
	if share >= minShare {
		s.Warn("Keys with one common {hash tag} are %s of the data. Headroom keeps them in one partition, and a Redis Cluster in one slot, "+
			"so more servers do not divide them. Remove the braces from their names.", display.Percent(min(share, 1)))
	}
}

// recordSlotUsage records the databases in use, and the largest amount of data in one hash slot.
// It sets k.usesHashTags.
func (k *keyspace) recordSlotUsage(s *observe.Observation) {
	const noticeable = 1 << 20 // bytes
	groups := map[string]tagGroup{}
	largest := 0.0
	tagged := 0.0
	complete := true
	for _, db := range k.databases {
		RecordDatabaseInUse(s, db.number)
		each := db.numKeys / float64(max(len(db.measuredKeys), 1)) // the keys that one measured key represents
		for _, key := range db.measuredKeys {
			if tag := hashTag(key.name); tag != "" {
				groups[tag] = tagGroup{groups[tag].keys + each, groups[tag].bytes + each*key.storedBytes}
				tagged += each
				largest = max(largest, groups[tag].bytes)
			}
		}
		largest, complete = max(largest, db.largestKeyBytes), complete && db.allKeysListed
	}
	k.warnOfCommonTag(s, groups)

	if !complete {
		s.MarkUnknown(requirements.UnknownLargestKey)
	}
	if gap := k.memory.Bytes - k.estimateMemory(); !complete && gap > largest && !k.memory.AgreesWith(k.estimateMemory()) {
		largest = gap
		s.Warn("The sample does not explain %s. That may be a single key, so application.largest-key is set to it.", display.Bytes(gap))
	}
	if k.memory.Bytes > 0 { // MEMORY USAGE extrapolates from a few elements, and may exceed the total
		largest = min(largest, k.memory.Bytes+k.memory.SlackBytes)
	}
	k.usesHashTags = tagged >= k.numKeys/2
	if largest >= noticeable {
		s.Application.LargestKey = largest
	}
}

// RecordCrossSlotCommands records the commands that a cluster would reject. used holds the counters that are in use, rates holds
// the measured rates, and tagged says whether the keys use hash tags. The servers must not be sharded already.
func RecordCrossSlotCommands(s *observe.Observation, used, rates observe.Counts, tagged bool) {
	var names []string
	for k := range used {
		if k.Class == observe.ClassCrossSlot {
			names = append(names, k.Name)
		}
	}
	a := &s.Application
	if a.Uses(requirements.Transactions) {
		names = append(names, "MULTI")
	}
	if a.Uses(requirements.Scripts) && scriptsSpanKeys(s, rates) {
		names = append(names, "EVAL")
	}

	// The counters do not show the keys of a call, so neither hash tags nor scripts are known to stay in one slot.
	reliesOnTags := tagged && len(names) > 0
	reliesOnScripts := a.Uses(requirements.Scripts) && !slices.Contains(names, "EVAL")
	if reliesOnTags || reliesOnScripts || a.Uses(requirements.OtherCommands) {
		s.MarkUnknown(requirements.UnknownKeySlots)
	}

	if tagged {
		return // with hash tags, the application chooses its slots
	}
	for _, name := range names {
		a.CrossSlot = observe.AddToSortedSet(a.CrossSlot, name)
	}
}

// scriptsSpanKeys reports whether scripts are likely to access several keys. The server does not
// count the commands of scripts separately. A key has one type, so several types of collections,
// or more writes per call than a rate limiter makes, suggest several keys.
func scriptsSpanKeys(s *observe.Observation, rates observe.Counts) bool {
	const maxWrites = 2.5
	types := 0
	for _, f := range typeFeatures {
		if s.Application.Uses(f) {
			types++
		}
	}
	scripts := rates[observe.ClassFeature.NamedCounter("redis", string(requirements.Scripts))]
	writesOften := scripts > 0 && rates[keyWrites] > maxWrites*scripts
	return types > 1 || writesOften
}

// Each Sentinel subscribes to sentinelChannel, and publishes to it every two seconds.
const (
	sentinelChannel        = "__sentinel__:hello"
	SentinelMessagesPerSec = 0.5
)

// countSentinels returns the number of Sentinels that monitor the server, unless it hides its subscribers.
func (s *redisServer) countSentinels() (_ float64, isHidden bool, _ error) {
	if s.Info.Sum("pubsub_channels") == 0 {
		return 0, false, nil
	}
	r, err := s.Request([]string{"PUBSUB", "NUMSUB", sentinelChannel})
	if err != nil {
		return 0, false, err
	}
	if words := r[0].Words(); len(words) == 2 {
		return observe.ParseNumber(words[1]), false, nil
	}

	// PUBSUB gave no count, so identify the Sentinels by the names of their connections.
	if r, err = s.Request([]string{"CLIENT", "LIST", "TYPE", "pubsub"}); err != nil {
		return 0, false, err
	}
	return float64(strings.Count(r[0].Text, " name=sentinel-")), r[0].Err != nil, nil
}

// recordSubscribers records the current subscriptions on all servers as dependencies, however long ago they began. It
// classifies publish/subscribe commands as administrative if Sentinels explain all of that traffic.
func (r *redisSystem) recordSubscribers(known map[string]CommandClass) error {
	const margin = 2.5 // a replica gets each message directly and from its primary, and may have been promoted
	s := r.observation
	monitored, mayBeMonitored, appUsesPubSub := false, false, false
	for _, server := range r.servers() {
		sentinels, isHidden, err := server.countSentinels()
		if err != nil {
			return err
		}

		// All Sentinels share one channel, which is not the application's.
		for command, subscriptions := range map[string]float64{
			"SUBSCRIBE":  server.Info.Sum("pubsub_channels") - min(sentinels, 1),
			"PSUBSCRIBE": server.Info.Sum("pubsub_patterns"),
			"SSUBSCRIBE": server.Info.Sum("pubsubshard_channels"),
		} {
			if subscriptions > 0 {
				s.AddDependency(requirements.PubSub)
				s.Application.Commands = observe.AddToSortedSet(s.Application.Commands, command)
				appUsesPubSub = true
			}
		}

		monitored = monitored || sentinels > 0
		mayBeMonitored = mayBeMonitored || isHidden && len(r.replicas) > 0 && server.Info.Sum("cluster_enabled") == 0

		// explained is the largest number of messages that is attributed to the Sentinels since the server started.
		explained := margin * sentinels * (SentinelMessagesPerSec*server.Info.Sum("uptime_in_seconds") + 2)
		if server.Role != probe.RoleReplica && totalCalls(server.Info, "publish") > explained {
			appUsesPubSub = true
		}
	}
	if monitored && r.cfg.Target.Sentinel == "" {
		markFailoverUnchecked(s, "the address is not that of a Sentinel: observe redis://SENTINEL?sentinel=NAME")
	} else if mayBeMonitored && r.cfg.Target.Sentinel == "" {
		markFailoverUnchecked(s, "only PUBSUB NUMSUB or CLIENT LIST would show whether the subscribers are Sentinels")
	}
	if monitored && !appUsesPubSub {
		known["publish"], known["subscribe"] = CommandClass{isAdmin: true}, CommandClass{isAdmin: true}
		s.Note("Sentinel monitors the server. Its traffic is not a dependency of the application.")
	}
	return nil
}

// ExcludeFailoverCommands removes the transactions in which Sentinel changes the role of a server.
func ExcludeFailoverCommands(c observe.Counts) {
	const rounding = 1e-9
	k := observe.ClassFeature.NamedCounter("redis", string(requirements.Transactions))
	c[k] -= c[RoleChanges]
	if c[k] < rounding {
		delete(c, k)
	}
}
