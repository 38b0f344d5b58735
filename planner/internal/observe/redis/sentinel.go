package redis

import (
	"cmp"
	"errors"
	"math"
	"net"
	"slices"
	"strings"

	"headroom/loadgen/probe"
	"headroom/loadgen/serverinfo"
	"headroom/planner/internal/observe"
	"headroom/planner/requirements"
	"headroom/workloads/display"
)

// A failover by Sentinel has four steps, and this file checks each of them:
//
//  1. As many Sentinels as the quorum agree that the primary is down.
//  2. One of them gets the votes of the quorum, and of a majority of all Sentinels that it has ever seen.
//  3. That leader selects a replica from its own view.
//  4. It sends the replica promotionCommands in one transaction.
//
// Any Sentinel that passes the first two steps may become the leader, and a failed attempt is repeated only after twice
// the failover-timeout. Each of them must therefore pass the other steps.
//
// A fault is reported unless its condition is met:
//
//   - no-quorum: The quorum, and a majority of all known Sentinels, reach each other and monitor this primary.
//     Sentinels in TILT mode, or with a down-after-milliseconds above maxDownAfterMS, do not count toward the quorum.
//     Those at the primary's IP address do not count at all, if a replica is elsewhere.
//   - no-candidate: Each Sentinel that could lead has a connected replica with a priority above 0, which is recent
//     enough to be promoted.
//   - promotion-rejected: The preferred replicas have the promotionCommands, and allow them to Sentinel's user.
//   - writes-would-stop: The other replicas satisfy the min-replicas-to-write of a preferred replica.
//   - sentinels-differ: All Sentinels have the same settings and users, and accept each other's logins. See compare.
//
// The failover is not checked if a command is denied or renamed, if a replica has "replica-announced no", if a
// failover-timeout is below minFailoverTimeoutMS, or if the user observes the primary's own address.

// A Sentinel selects no replica whose last replies are older than these times in milliseconds, or whose link to the
// primary has been down for more than maxLinkDownFactor times down-after-milliseconds.
const (
	maxPingAgeMS      = 5_000
	maxInfoAgeMS      = 30_000
	maxLinkDownFactor = 10
)

var promotionCommands = [][]string{
	{"MULTI"}, {"SLAVEOF", "NO", "ONE"}, {"CONFIG", "REWRITE"}, {"CLIENT", "KILL", "TYPE", "normal"}, {"EXEC"},
}

const (
	// maxDownAfterMS is ten times the default of down-after-milliseconds. A later failover is an outage.
	maxDownAfterMS = 300_000
	// minFailoverTimeoutMS is the interval at which a leader reads INFO from the replica that it promotes. With a lower
	// failover-timeout, it often gives up before it has seen the promotion, and chance decides which attempt succeeds.
	minFailoverTimeoutMS = 1000
)

// electionCommands are those with which a Sentinel asks another for its opinion and its vote.
var electionCommands = [][]string{{"SENTINEL", "IS-MASTER-DOWN-BY-ADDR", "127.0.0.1", "1", "0", "*"}}

func isReachable(i probe.Instance) bool { return !i.IsDown && !i.IsDisconnected }

// checkSentinels records the replicas that are down, which a primary does not list, and the obstacles to a failover.
func (r *redisSystem) checkSentinels() {
	seen := r.observation
	r.compareSentinels()
	for _, id := range checkSentinelViews(seen, r.primaries[0].Addr, r.deployment.Sentinels) {
		at := slices.IndexFunc(r.replicas, func(s *redisServer) bool { return s.RunID == id })
		if at < 0 {
			markFailoverUnchecked(seen, "a replica that Sentinel may promote was not observed")
			continue
		}
		r.checkWritesAfterPromotion(r.replicas[at])
		r.replicas[at].checkPromotionCommands(seen)
	}
}

// compareSentinels compares each Sentinel with the first, and checks that it accepts the logins of all others.
func (r *redisSystem) compareSentinels() {
	views := slices.DeleteFunc(slices.Clone(r.deployment.Sentinels), func(v probe.Sentinel) bool { return v.Err != nil })
	if len(views) < 2 {
		return
	}

	var first *member
	for _, v := range views {
		conn := r.probe.Conn(v.Addr)
		m := &member{addr: v.Addr, settings: sentinelSettings(&v), users: conn.ReadUsers(), commands: map[string]bool{}}
		first = cmp.Or(first, m)

		c := compare(sentinelRules, first, m)
		for name := range m.users {
			if _, exists := first.users[name]; !exists && first.users != nil {
				c.add("the user %s (additional)", name)
			}
		}
		for _, peer := range views {
			if peer.Addr != v.Addr {
				c.checkLogin(conn, m, peer.Addr, m.loginOf(&peer), electionCommands)
			}
		}
		reportComparison(r.observation, requirements.SentinelsDiffer, v.Addr, "Sentinel "+v.Addr+" differs from "+first.addr, c)
	}
}

// loginOf returns the login of a Sentinel at m. Without sentinel-pass, that is its own requirepass, which must be that of m.
func (m *member) loginOf(peer *probe.Sentinel) probe.Login {
	if passwords := m.users["default"].Passwords; peer.PeerLogin.User == "" && len(passwords) > 0 {
		return probe.Login{User: "default", Password: passwords[0]}
	}
	return peer.PeerLogin
}

// checkSentinelViews checks the first three steps of a failover. It returns the run IDs of the replicas that may be selected.
func checkSentinelViews(seen *observe.Observation, primary string, views []probe.Sentinel) (selected []string) {
	var monitors []probe.Sentinel
	for _, v := range views {
		if v.Err == nil && v.Primary.Addr == primary {
			monitors = append(monitors, v)
		}
	}
	if len(monitors) == 0 {
		seen.MarkUnknown(requirements.UnknownTopology)
		markFailoverUnchecked(seen, "no Sentinel describes the primary: %v", cmp.Or[any](views[0].Err, "it has been replaced"))
		return nil
	}

	// The primary usually fails together with its machine. That matters only if a replica survives.
	e := election{seen: seen, views: views, primary: primary}
	host := monitors[0].Primary.Host
	isRemote := func(replica probe.Instance) bool { return replica.Host != host }
	if !net.ParseIP(host).IsLoopback() && slices.ContainsFunc(monitors[0].Replicas, isRemote) {
		e.lostHost = host
	}

	leaders := slices.DeleteFunc(slices.Clone(monitors), func(v probe.Sentinel) bool { return !e.mayWin(v) })
	if len(leaders) == 0 {
		seen.AddFault(requirements.NoQuorum)
		leaders = monitors // their replicas may need attention too
	}
	for _, v := range leaders {
		selected = append(selected, selectReplicas(seen, v)...)
	}
	slices.Sort(selected)
	return slices.Compact(selected)
}

// election predicts the election that follows the failure of a primary.
type election struct {
	seen     *observe.Observation
	views    []probe.Sentinel
	primary  string
	lostHost string // the machine that fails with the primary; may be empty
}

// mayWin reports whether v can become the leader. A peer that responds to v but could not be read counts as a vote,
// and leaves the failover unchecked.
func (e *election) mayWin(v probe.Sentinel) bool {
	timeout, hasTimeout := v.Primary.Fields.Int("failover-timeout")
	if hasTimeout && timeout < minFailoverTimeoutMS {
		markFailoverUnchecked(e.seen, "a failover-timeout of %d ms may abort each attempt; set at least %d", timeout, minFailoverTimeoutMS)
	}
	if !e.detectsFailure(v) || e.isOnLostHost(v) {
		return false
	}

	agreeing, votes := 1.0, 1.0
	for _, peer := range v.Peers {
		if !isReachable(peer) {
			e.seen.Warn("The Sentinel %s is down, or another Sentinel cannot reach it.", display.Printable(peer.Addr))
			continue
		}

		other := e.viewOf(peer)
		if other.Err != nil {
			markFailoverUnchecked(e.seen, "the Sentinel %s could not be read: %v", display.Printable(peer.Addr), other.Err)
		} else if other.Primary.Addr != e.primary { // it answers PING, but has no opinion on this primary
			continue
		}
		if peer.Host == e.lostHost {
			continue
		}
		votes++
		if e.detectsFailure(other) {
			agreeing++
		}
	}

	majority := float64((len(v.Peers)+1)/2 + 1)
	return agreeing >= v.Primary.Fields.Sum("quorum") && votes >= majority
}

// detectsFailure reports whether v would soon consider a dead primary to be down.
func (e *election) detectsFailure(v probe.Sentinel) bool {
	switch downAfter := v.Primary.Fields.Sum("down-after-milliseconds"); {
	case v.InTilt:
		e.seen.Warn("The Sentinel %s is in TILT mode, because its clock jumped or it was blocked.", display.Printable(v.Addr))
	case downAfter > maxDownAfterMS:
		e.seen.Warn("The Sentinel %s would notice a failure only after %.0f s (down-after-milliseconds).", display.Printable(v.Addr), downAfter/1000)
	default:
		return true
	}
	return false
}

// viewOf returns the view of a peer, which may have been read at another address.
func (e *election) viewOf(peer probe.Instance) probe.Sentinel {
	view := probe.Sentinel{Err: errTooManySentinels}
	for _, v := range e.views {
		if v.Err == nil && v.ID != "" && v.ID == peer.RunID {
			return v
		}
		if v.Addr == peer.Addr {
			view = v
		}
	}
	return view
}

var errTooManySentinels = errors.New("there are too many Sentinels")

// isOnLostHost reports whether v runs on the primary's machine, according to its address or to its peers.
func (e *election) isOnLostHost(v probe.Sentinel) bool {
	host, _, _ := net.SplitHostPort(v.Addr)
	for _, other := range e.views {
		for _, peer := range other.Peers {
			if v.ID != "" && peer.RunID == v.ID {
				host = peer.Host
			}
		}
	}
	return host == e.lostHost
}

// selectReplicas returns the run IDs of the replicas that v would choose from: the eligible ones with the lowest priority.
func selectReplicas(seen *observe.Observation, v probe.Sentinel) (ids []string) {
	primary := v.Primary
	best := math.Inf(1)
	for _, replica := range v.Replicas {
		priority := float64(replica.Fields.IntOrZero("slave-priority", "replica-priority"))
		hasInfo := replica.RunID != "" && replica.Fields.Sum("info-refresh") <= maxInfoAgeMS
		hasLostLink := hasInfo && replica.Fields["master-link-status"] != "ok"
		if hasLostLink || replica.IsDown {
			seen.AddFault(requirements.ReplicaDown, replica.Addr)
		}

		var obstacle string
		switch {
		case !isReachable(replica) || replica.Fields.Sum("last-ok-ping-reply") > maxPingAgeMS:
			obstacle = "it is down, or Sentinel cannot log in or subscribe there"
		case !hasInfo:
			obstacle = "Sentinel gets no INFO from it"
		case replica.Fields.Sum("master-link-down-time") > maxLinkDownFactor*primary.Fields.Sum("down-after-milliseconds"):
			obstacle = "its link to the primary has been down for too long"
		case priority == 0 || priority > best:
		case priority < best:
			best = priority
			ids = []string{replica.RunID}
		default:
			ids = append(ids, replica.RunID)
		}
		if obstacle != "" {
			seen.Warn("Sentinel would not promote %s: %s.", display.Printable(replica.Addr), obstacle)
		}
	}

	if primary.Fields.Sum("num-slaves") > float64(len(v.Replicas)) {
		markFailoverUnchecked(seen, "Sentinel hides the replicas that have replica-announced no")
	} else if len(ids) == 0 {
		seen.AddFault(requirements.NoCandidate, primary.Addr)
	}
	return ids
}

// checkPromotionCommands checks that a replica has promotionCommands, and allows them to the users of the Sentinels. One
// rejected command aborts the whole transaction.
func (s *redisServer) checkPromotionCommands(seen *observe.Observation) {
	reject := func(reason, command string) {
		seen.AddFault(requirements.PromotionRejected, s.Addr)
		seen.Warn("Sentinel needs %s to promote %s, but %s.", command, s.Addr, reason)
	}

	var names []string
	for _, command := range promotionCommands {
		names = append(names, command[0])
	}
	exists, _ := s.ReadCommands(names)
	replies, err := s.Request([]string{"CLIENT", "LIST", "TYPE", "pubsub"}, []string{"COMMAND", "LIST"})
	if err != nil || exists == nil {
		markFailoverUnchecked(seen, "%s does not reveal its commands", s.Addr)
		return
	}
	clients, allCommands := replies[0], replies[1]

	// COMMAND LIST has a renamed command under its original name. Sentinel does not reveal whether it knows the new one.
	for _, name := range names {
		if mayBeRenamed := allCommands.Err != nil || slices.Contains(allCommands.Words(), strings.ToLower(name)); !exists[name] && mayBeRenamed {
			markFailoverUnchecked(seen, "%s has renamed %s, and each Sentinel needs the same rename-command", s.Addr, name)
		} else if !exists[name] {
			reject("rename-command has disabled it", name)
		}
	}

	users, loggedIn := s.ReadUsers(), sentinelUsers(clients.Text)
	if len(loggedIn) == 0 {
		markFailoverUnchecked(seen, "CLIENT LIST on %s does not show the Sentinels", s.Addr)
	}
	for _, user := range loggedIn {
		if denied, isKnown := deniedCommand(s.RedisConn, users, cmp.Or(user, "default"), promotionCommands); denied != "" {
			reject("the ACL of its user denies it", denied)
		} else if !isKnown {
			markFailoverUnchecked(seen, "%s rejects ACL DRYRUN, which tests the permissions of Sentinel's user", s.Addr)
		}
	}
}

// sentinelUsers returns the users of the Sentinels in a reply to CLIENT LIST.
func sentinelUsers(clients string) (users []string) {
	for line := range strings.Lines(clients) {
		if client := serverinfo.Parse(line, " ", "="); strings.HasPrefix(client["name"], "sentinel-") {
			users = observe.AddToSortedSet(users, client["user"])
		}
	}
	return users
}
