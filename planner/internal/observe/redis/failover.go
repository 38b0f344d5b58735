package redis

import (
	"fmt"
	"slices"
	"strings"

	"headroom/loadgen/probe"
	"headroom/planner/internal/observe"
	"headroom/planner/requirements"
	"headroom/workloads/display"
)

// markFailoverUnchecked records that a condition of a failover could not be read.
func markFailoverUnchecked(seen *observe.Observation, format string, args ...any) {
	seen.MarkUnknown(requirements.UnknownFailover)
	seen.Warn("The failover is not checked, because %s.", fmt.Sprintf(format, args...))
}

// maxListedDifferences bounds the differences that one warning names.
const maxListedDifferences = 8

// reportComparison records the result of comparing the member at addr with another. subject names both.
func reportComparison(seen *observe.Observation, fault requirements.Fault, addr, subject string, c comparison) {
	if list := c.differences; len(list) > 0 {
		if len(list) > maxListedDifferences {
			list = append(list[:maxListedDifferences], display.Plural(len(list)-maxListedDifferences, "further setting"))
		}
		seen.AddFault(fault, addr)
		seen.Warn("The %s in %s.", display.Printable(subject), strings.Join(list, ", "))
	}
	if len(c.rejections) > 0 { // the first stands for all, because they usually have one cause
		seen.AddFault(fault, addr)
		seen.Warn("In a failover, %s.", display.Printable(c.rejections[0]))
	}
	if len(c.unread) > 0 {
		markFailoverUnchecked(seen, "the servers cannot be compared without their %s", strings.Join(c.unread, " and "))
	}
}

// checkFailover checks whether the application could go on writing after a replica has replaced its primary.
func (r *redisSystem) checkFailover() {
	seen := r.observation
	if seen.CurrentCluster.IsUnknown(requirements.UnknownReplicas) {
		markFailoverUnchecked(seen, "a replica could not be observed")
	}
	for _, p := range r.primaries {
		replicas := slices.DeleteFunc(slices.Clone(r.replicas), func(s *redisServer) bool { return s.Primary != p.Addr })
		r.compareShard(p, replicas)
	}

	switch r.deployment.Topology {
	case probe.TopologySentinel:
		r.checkSentinels()
	case probe.TopologyCluster:
		for _, s := range r.replicas {
			r.checkWritesAfterPromotion(s)
		}
	}
}

// replicationCommands are those that a replica sends to its primary.
var replicationCommands = [][]string{{"PING"}, {"REPLCONF", "listening-port", "1"}, {"PSYNC", "?", "-1"}}

// compareShard compares each replica that may be promoted with its primary, and checks that the other servers could
// then replicate from it.
func (r *redisSystem) compareShard(primary *redisServer, replicas []*redisServer) {
	candidates := slices.DeleteFunc(slices.Clone(replicas), func(s *redisServer) bool {
		if s.Cluster != nil {
			return s.Config["cluster-replica-no-failover"] == "yes"
		}
		return s.Info["slave_priority"] == "0"
	})
	if len(candidates) == 0 {
		return
	}

	// Reading all commands would take the memory of a full server, so only those in use are compared by name.
	var commands []string
	for name := range primary.Info.CommandStats() {
		container, _, _ := strings.Cut(name, "|")
		commands = append(commands, container)
	}
	commands = slices.Compact(slices.Sorted(slices.Values(commands)))
	reference := primary.readMember(commands)

	for _, s := range candidates {
		substitute := s.readMember(commands)
		c := compare(replicaRules, reference, substitute)
		for _, follower := range append(slices.Clone(replicas), primary) {
			if follower != s {
				c.checkLogin(s.RedisConn, substitute, follower.Addr, follower.PeerLogin, replicationCommands)
			}
		}
		reportComparison(r.observation, requirements.ReplicaDiffers, s.Addr, "replica "+s.Addr+" differs from its primary "+primary.Addr, c)
	}
}

func (s *redisServer) readMember(commands []string) *member {
	m := &member{addr: s.Addr, settings: serverSettings(s.RedisServer), users: s.ReadUsers()}
	if exists, total := s.ReadCommands(commands); total.Known {
		minorVersion := strings.TrimRight(s.Version, "0123456789") + "x"
		m.settings[fmt.Sprint("number of commands in ", s.Product, " ", minorVersion)] = fmt.Sprint(total.Value)
		m.commands = exists
	}
	return m
}

// checkLogin checks that the peer at addr could log in at m, and run the given commands there. An open connection is no
// evidence, because it outlives a change of the password. conn is the connection to m.
func (c *comparison) checkLogin(conn *probe.RedisConn, m *member, addr string, login probe.Login, commands [][]string) {
	if m.users == nil { // compare has reported that
		return
	}
	if login.User == "" {
		c.markUnread(unreadSettings)
		return
	}
	if !m.users.Accept(login) {
		c.rejections = append(c.rejections, fmt.Sprintf("%s would reject the login of %s as the user %s", m.addr, addr, login.User))
		return
	}
	if denied, isKnown := deniedCommand(conn, m.users, login.User, commands); denied != "" {
		c.rejections = append(c.rejections, fmt.Sprintf("%s would deny %s to %s as the user %s", m.addr, denied, addr, login.User))
	} else if !isKnown {
		c.markUnread("rights (ACL rule +acl|dryrun)")
	}
}

// deniedCommand returns the first of the commands that a server does not allow to a user. users may be nil.
func deniedCommand(conn *probe.RedisConn, users probe.Users, user string, commands [][]string) (name string, isKnown bool) {
	rules := strings.Fields(users[user].Rights)
	if slices.Contains(rules, "+@all") && !slices.ContainsFunc(rules, func(rule string) bool { return rule[0] == '-' }) {
		return "", true
	}

	for _, command := range commands {
		replies, err := conn.Request(slices.Concat([]string{"ACL", "DRYRUN", user}, command)) // since Redis 7
		if err != nil || replies[0].Err != nil {
			return "", false
		}
		if replies[0].Text != "OK" {
			return command[0], true
		}
	}
	return "", true
}

// checkWritesAfterPromotion checks the min-replicas-to-write of a replica. After its promotion, only the other replicas of
// its primary are left to satisfy that setting.
func (r *redisSystem) checkWritesAfterPromotion(s *redisServer) {
	others := -1.0
	for _, replica := range r.deployment.Server(s.Primary).Replicas {
		if replica.IsOnline {
			others++
		}
	}
	if s.Info[goodReplicasField] != "" && max(s.Config.Sum("min-replicas-to-write"), 1) > others {
		r.observation.AddFault(requirements.WritesWouldStop, s.Addr)
	}
}

// checkClusterFailover records the obstacles to a failover in one node's view of its cluster.
func checkClusterFailover(seen *observe.Observation, nodes []probe.ClusterNode) {
	// A cluster without any replica is a choice, which plans report as a single point of failure.
	hasReplicas := slices.ContainsFunc(nodes, func(n probe.ClusterNode) bool { return n.IsReplica })

	voters, liveVoters := 0, 0
	for _, primary := range nodes {
		if primary.HasOpenSlot {
			seen.AddFault(requirements.OpenSlot, primary.Addr)
		}
		if !primary.HasSlots {
			continue
		}

		voters++
		if !primary.HasFailed && !primary.IsSuspected {
			liveVoters++
		}
		canReplace := func(n probe.ClusterNode) bool {
			return n.PrimaryID == primary.ID && !n.HasFailed && !n.RefusesFailover
		}
		if hasReplicas && !slices.ContainsFunc(nodes, canReplace) {
			seen.AddFault(requirements.NoCandidate, primary.Addr)
		}
	}

	// A replica needs the votes of most primaries, and the one that it replaces cannot vote.
	if voters > 0 && liveVoters-1 <= voters/2 {
		seen.AddFault(requirements.NoQuorum)
	}
}
