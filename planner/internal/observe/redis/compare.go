package redis

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"path"
	"slices"
	"strings"

	"headroom/loadgen/probe"
	"headroom/loadgen/serverinfo"
	"headroom/planner/internal/observe"
	"headroom/workloads/display"
)

// Only data is replicated. Users, settings and the names of commands belong to each process, and a failover replaces
// those of the primary with those of a replica. Likewise, each Sentinel keeps its own settings, and any of them may lead
// a failover. One comparison finds what would change:
//
//	reference (the primary)       substitute (a replica)       result
//	databases 16                  databases 1                  differs, because its rule is notLower
//	repl-backlog-size 1mb         repl-backlog-size 8mb        passes
//	user app on #5e88… ~* +@all   no such user                 differs
//	timeout 0                     CONFIG GET is denied         not checked
//
// The tables list the settings that decide whether requests succeed or a failover completes. Settings that differ by
// design are left out: addresses, files, logs, persistence, threads and replica-priority. See selectReplicas for that one.
// maxmemory and maxclients have a check of their own, "replica limits", which also works through Prometheus.

// A rule says which values of a setting can replace each other.
type rule struct {
	pattern string // matches the names of the settings
	accepts func(reference, substitute string) bool
	// isOptional is set if some versions lack the setting. Any other setting that a server does not reveal is not checked.
	isOptional bool
	// needs names a setting without which this one has no effect. It is off if it is 0.
	needs string
}

var replicaRules = []rule{
	{pattern: "major version", accepts: notLower},                             // an upgrade begins with the replicas
	{pattern: "number of commands in *", accepts: notLower, isOptional: true}, // comparable only within one version
	{pattern: "databases", accepts: notLower},
	{pattern: "cluster-databases", accepts: notLower, isOptional: true},
	{pattern: "notify-keyspace-events", accepts: same},

	{pattern: "maxmemory-policy", accepts: same, needs: "maxmemory"},
	{pattern: "replica-ignore-maxmemory", accepts: same, needs: "maxmemory", isOptional: true},
	{pattern: "*-max-listpack-*", accepts: same, needs: "maxmemory", isOptional: true}, // they decide the size of the data

	{pattern: "maxmemory-clients", accepts: notLower, isOptional: true},
	{pattern: "client-output-buffer-limit *", accepts: notLower},
	{pattern: "client-query-buffer-limit", accepts: notLower},
	{pattern: "proto-max-bulk-len", accepts: notLower},
	{pattern: "timeout", accepts: notLower},
	{pattern: "lua-time-limit", accepts: notLower, isOptional: true},
	{pattern: "paused-actions", accepts: notPaused, isOptional: true},

	{pattern: "protected-mode", accepts: same},
	{pattern: "port", accepts: notDisabled},
	{pattern: "tls-port", accepts: notDisabled, isOptional: true},
	{pattern: "tls-auth-clients", accepts: same, needs: "tls-port", isOptional: true},
	{pattern: "tls-replication", accepts: same, needs: "tls-port", isOptional: true},

	{pattern: "min-replicas-to-write", accepts: same},
	{pattern: "min-replicas-max-lag", accepts: same, needs: "min-replicas-to-write"},
	{pattern: "repl-timeout", accepts: same},
	{pattern: "repl-ping-replica-period", accepts: same},
	{pattern: "repl-backlog-size", accepts: notLower},

	{pattern: "cluster-node-timeout", accepts: same, needs: "cluster-enabled", isOptional: true},
	{pattern: "cluster-replica-validity-factor", accepts: same, needs: "cluster-enabled", isOptional: true},
	{pattern: "cluster-require-full-coverage", accepts: same, needs: "cluster-enabled", isOptional: true},
	{pattern: "cluster-allow-*-when-down", accepts: same, needs: "cluster-enabled", isOptional: true},
	{pattern: "cluster-preferred-endpoint-type", accepts: same, needs: "cluster-enabled", isOptional: true},
}

var sentinelRules = []rule{
	{pattern: "primary", accepts: same},
	{pattern: "quorum", accepts: same},
	{pattern: "down-after-milliseconds", accepts: same},
	{pattern: "failover-timeout", accepts: same},
	{pattern: "parallel-syncs", accepts: same},
	{pattern: "client-reconfig-script", accepts: same}, // it may move the address that clients use
	{pattern: "*-hostnames", accepts: same},            // from SENTINEL CONFIG, which also reveals the login at other Sentinels
}

func same(reference, substitute string) bool { return reference == substitute }

// notLower is for limits, which are off if they are 0. A percentage can only be compared with another.
func notLower(reference, substitute string) bool {
	limit := func(text string) float64 {
		return cmp.Or(observe.ParseNumber(strings.TrimSuffix(text, "%")), math.Inf(1))
	}
	hasSameUnit := strings.HasSuffix(reference, "%") == strings.HasSuffix(substitute, "%")
	return substitute == "0" || hasSameUnit && limit(substitute) >= limit(reference)
}

func notDisabled(reference, substitute string) bool { return reference == "0" || substitute != "0" }

func notPaused(_, substitute string) bool { return substitute == "none" }

// member is the state of a server or a Sentinel that is not replicated.
type member struct {
	addr     string
	settings serverinfo.Table
	users    probe.Users // nil if unknown
	// commands says of each command in question whether the member has it under its usual name. It is nil if unknown.
	commands map[string]bool
}

// comparison is the result of compare. It contains no password, hash or pattern of keys.
type comparison struct {
	differences []string // each names a setting, a user or a command
	rejections  []string // sentences about the logins of other members that would fail; see checkLogin
	unread      []string // the parts that one of the members does not reveal, each with the ACL rule that allows reading it
}

// unreadSettings names the settings in comparison.unread.
const unreadSettings = "settings (ACL rule +config|get, on a Sentinel +sentinel|config)"

// compare returns the ways in which substitute cannot replace reference.
func compare(rules []rule, reference, substitute *member) (c comparison) {
	if !c.compareSettings(rules, reference.settings, substitute.settings) {
		c.markUnread(unreadSettings)
	}

	if reference.users == nil || substitute.users == nil {
		c.markUnread("users (ACL rule +acl|list)")
	} else {
		c.compareUsers(reference.users, substitute.users)
	}

	if reference.commands == nil || substitute.commands == nil {
		c.markUnread("commands (ACL rules +command|count +command|info)")
		return c
	}
	for _, name := range slices.Sorted(maps.Keys(reference.commands)) {
		if reference.commands[name] && !substitute.commands[name] {
			c.add("the command %s (renamed or missing)", strings.ToUpper(name))
		}
	}
	return c
}

func (c *comparison) add(format string, args ...any) {
	c.differences = append(c.differences, display.Printable(fmt.Sprintf(format, args...)))
}

func (c *comparison) markUnread(part string) {
	if !slices.Contains(c.unread, part) {
		c.unread = append(c.unread, part)
	}
}

// compareSettings reports whether both tables have all settings that every version has.
func (c *comparison) compareSettings(rules []rule, reference, substitute serverinfo.Table) (isComplete bool) {
	isComplete = true
	names := slices.Sorted(maps.Keys(reference))
	for _, r := range rules {
		if isOff := func(t serverinfo.Table) bool { return t[r.needs] == "0" }; isOff(reference) && isOff(substitute) {
			continue
		}

		wasCompared := false
		for _, name := range names {
			value, isRevealed := substitute[name]
			if matches, _ := path.Match(r.pattern, name); !matches || !isRevealed {
				continue
			}
			wasCompared = true
			if !r.accepts(reference[name], value) {
				c.add("%s (%s instead of %s)", name, cmp.Or(value, "none"), cmp.Or(reference[name], "none"))
			}
		}
		isComplete = isComplete && (wasCompared || r.isOptional)
	}
	return isComplete
}

// compareUsers checks that each login of reference also works at substitute, with the same rights.
func (c *comparison) compareUsers(reference, substitute probe.Users) {
	for _, name := range slices.Sorted(maps.Keys(reference)) {
		isRejected := func(p probe.PasswordHash) bool { return !substitute.Accept(probe.Login{User: name, Password: p}) }
		switch other, exists := substitute[name]; {
		case !exists:
			c.add("the user %s (missing or disabled)", name)
		case slices.ContainsFunc(reference[name].Passwords, isRejected):
			c.add("the password of the user %s", name)
		case other.Rights != reference[name].Rights:
			c.add("the rights of the user %s", name)
		}
	}
}

// serverSettings returns the settings of a server in the terms of replicaRules.
func serverSettings(s *probe.RedisServer) serverinfo.Table {
	// INFO has a few of the settings, which helps where CONFIG GET is denied. It also shows CLIENT PAUSE on Valkey.
	settings := serverinfo.Table{}
	for name, value := range s.Info.Select("maxmemory", "maxmemory_policy", "paused_actions") {
		settings[strings.ReplaceAll(name, "_", "-")] = value
	}
	maps.Copy(settings, s.Config)
	settings["cluster-enabled"] = s.Info["cluster_enabled"]

	for class, limit := range outputBufferLimits(s.Config) {
		settings["client-output-buffer-limit "+class] = limit
	}
	if major, _, ok := strings.Cut(s.Version, "."); ok {
		settings["major version"] = major
	}
	return settings
}

// sentinelSettings returns the settings of a Sentinel in the terms of sentinelRules.
func sentinelSettings(s *probe.Sentinel) serverinfo.Table {
	settings := serverinfo.Table{"primary": s.Primary.Addr}
	if s.Primary.Addr != "" {
		settings["client-reconfig-script"] = "" // a Sentinel lists it only if it is set
	}
	maps.Copy(settings, s.Config)
	maps.Copy(settings, s.Primary.Fields)
	return settings
}
