package redis

import (
	"cmp"
	"context"
	"errors"
	"math"
	"net"
	"slices"
	"strings"

	"headroom/loadgen/serverstats"
	"headroom/loadgen/target/redis"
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
//     Sentinels in TILT mode, which only INFO shows, do not count toward the quorum. Those at the primary's IP address
//     do not count at all, if a replica is elsewhere.
//   - no-candidate: Each Sentinel that could lead has a connected replica with a priority above 0, which is recent
//     enough to be promoted.
//   - promotion-rejected: The preferred replicas have the promotionCommands, and allow them to Sentinel's user.
//   - writes-would-stop: The other replicas satisfy the min-replicas-to-write of a preferred replica.
//
// The failover is not checked if a command is denied or renamed, if a replica has "replica-announced no", or if the
// user observes the primary's own address.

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

// instance is a Sentinel's description of a primary, a replica or another Sentinel.
type instance map[string]string

func (i instance) addr() string              { return net.JoinHostPort(i["ip"], i["port"]) }
func (i instance) number(key string) float64 { return observe.ParseNumber(i[key]) }

func (i instance) priority() float64 {
	return observe.ParseNumber(cmp.Or(i["slave-priority"], i["replica-priority"]))
}

func (i instance) isReachable() bool {
	return !strings.Contains(i["flags"], "s_down") && !strings.Contains(i["flags"], "disconnected")
}

// checkSentinels records the replicas that are down, which a primary does not list, and the obstacles to a failover.
func (r *redisSystem) checkSentinels(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, observe.ConnectTimeout)
	defer cancel()
	seen := r.observation
	views := redis.ReadSentinels(ctx, &r.cfg.Target)

	for _, id := range checkSentinelViews(seen, r.primaries[0].Addr, views) {
		at := slices.IndexFunc(r.replicas, func(s *redisServer) bool { return s.info["run_id"] == id })
		if at < 0 {
			markFailoverUnchecked(seen, "a replica that Sentinel may promote was not observed")
			continue
		}
		r.checkWritesAfterPromotion(r.replicas[at])
		r.replicas[at].checkPromotionCommands(seen)
	}
}

// checkSentinelViews checks the first three steps of a failover. It returns the run IDs of the replicas that may be selected.
func checkSentinelViews(seen *observe.Observation, primary string, views []redis.SentinelView) (selected []string) {
	var monitors []redis.SentinelView
	for _, v := range views {
		if v.Err == nil && instance(v.Primary).addr() == primary {
			monitors = append(monitors, v)
		} else if v.Err == nil {
			seen.Warn("The Sentinel %s does not monitor this primary.", display.Printable(v.Addr))
		}
	}
	if len(monitors) == 0 {
		seen.MarkUnknown(requirements.UnknownTopology)
		markFailoverUnchecked(seen, "no Sentinel describes the primary: %v", cmp.Or[any](views[0].Err, "it has been replaced"))
		return nil
	}

	// The primary usually fails together with its machine. That matters only if a replica survives.
	e := election{seen: seen, views: views, primary: primary}
	host := monitors[0].Primary["ip"]
	isRemote := func(replica map[string]string) bool { return replica["ip"] != host }
	if !net.ParseIP(host).IsLoopback() && slices.ContainsFunc(monitors[0].Replicas, isRemote) {
		e.lostHost = host
	}

	leaders := slices.DeleteFunc(slices.Clone(monitors), func(v redis.SentinelView) bool { return !e.mayWin(v) })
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
	views    []redis.SentinelView
	primary  string
	lostHost string // the machine that fails with the primary; may be empty
}

// mayWin reports whether v can become the leader. A peer that responds to v but could not be read counts as a vote,
// and leaves the failover unchecked.
func (e *election) mayWin(v redis.SentinelView) bool {
	if v.InTilt {
		e.seen.Warn("The Sentinel %s is in TILT mode, because its clock jumped or it was blocked.", display.Printable(v.Addr))
	}
	if v.InTilt || e.isOnLostHost(v) {
		return false
	}

	agreeing, votes := 1.0, 1.0
	for _, fields := range v.Peers {
		peer := instance(fields)
		if !peer.isReachable() {
			e.seen.Warn("The Sentinel %s is down, or another Sentinel cannot reach it.", display.Printable(peer.addr()))
			continue
		}

		other := e.viewOf(peer)
		if other.Err != nil {
			markFailoverUnchecked(e.seen, "the Sentinel %s could not be read: %v", display.Printable(peer.addr()), other.Err)
		} else if instance(other.Primary).addr() != e.primary { // it answers PING, but has no opinion on this primary
			continue
		}
		if peer["ip"] == e.lostHost {
			continue
		}
		votes++
		if !other.InTilt {
			agreeing++
		}
	}

	majority := float64((len(v.Peers)+1)/2 + 1)
	return agreeing >= instance(v.Primary).number("quorum") && votes >= majority
}

// viewOf returns the view of a peer, which may have been read at another address.
func (e *election) viewOf(peer instance) redis.SentinelView {
	view := redis.SentinelView{Err: errTooManySentinels}
	for _, v := range e.views {
		if v.Err == nil && v.ID != "" && v.ID == peer["runid"] {
			return v
		}
		if v.Addr == peer.addr() {
			view = v
		}
	}
	return view
}

var errTooManySentinels = errors.New("there are too many Sentinels")

// isOnLostHost reports whether v runs on the primary's machine, according to its address or to its peers.
func (e *election) isOnLostHost(v redis.SentinelView) bool {
	host, _, _ := net.SplitHostPort(v.Addr)
	for _, other := range e.views {
		for _, peer := range other.Peers {
			if v.ID != "" && peer["runid"] == v.ID {
				host = peer["ip"]
			}
		}
	}
	return host == e.lostHost
}

// selectReplicas returns the run IDs of the replicas that v would choose from: the eligible ones with the lowest priority.
func selectReplicas(seen *observe.Observation, v redis.SentinelView) (ids []string) {
	primary := instance(v.Primary)
	best := math.Inf(1)
	for _, fields := range v.Replicas {
		replica := instance(fields)
		hasInfo := replica["runid"] != "" && replica.number("info-refresh") <= maxInfoAgeMS
		hasLostLink := hasInfo && replica["master-link-status"] != "ok"
		if hasLostLink || strings.Contains(replica["flags"], "s_down") {
			seen.AddFault(requirements.ReplicaDown, replica.addr())
		}

		var obstacle string
		switch {
		case !replica.isReachable() || replica.number("last-ok-ping-reply") > maxPingAgeMS:
			obstacle = "it is down, or Sentinel cannot log in or subscribe there"
		case !hasInfo:
			obstacle = "Sentinel gets no INFO from it"
		case replica.number("master-link-down-time") > maxLinkDownFactor*primary.number("down-after-milliseconds"):
			obstacle = "its link to the primary has been down for too long"
		case replica.priority() == 0 || replica.priority() > best:
		case replica.priority() < best:
			best = replica.priority()
			ids = []string{replica["runid"]}
		default:
			ids = append(ids, replica["runid"])
		}
		if obstacle != "" {
			seen.Warn("Sentinel would not promote %s: %s.", display.Printable(replica.addr()), obstacle)
		}
	}

	if primary.number("num-slaves") > float64(len(v.Replicas)) {
		markFailoverUnchecked(seen, "Sentinel hides the replicas that have replica-announced no")
	} else if len(ids) == 0 {
		seen.AddFault(requirements.NoCandidate, primary.addr())
	}
	return ids
}

// checkPromotionCommands checks that a replica has promotionCommands, and allows them to the users of the Sentinels. One
// rejected command aborts the whole transaction.
func (s *redisServer) checkPromotionCommands(seen *observe.Observation) {
	// These requests bypass s.request, which would record a denied subcommand as a denial of the whole command.
	ask := func(words ...string) redis.Reply {
		replies, err := s.Do(words)
		if err != nil {
			return redis.Reply{Err: err}
		}
		return replies[0]
	}
	reject := func(reason, command string) {
		seen.AddFault(requirements.PromotionRejected, s.Addr)
		seen.Warn("Sentinel needs %s to promote %s, but %s.", command, s.Addr, reason)
	}

	clients := ask("CLIENT", "LIST", "TYPE", "pubsub")
	users := sentinelUsers(clients.Text)
	if len(users) == 0 {
		markFailoverUnchecked(seen, "CLIENT LIST on %s does not show the Sentinels", s.Addr)
	}

	for _, command := range promotionCommands {
		name := command[0]
		switch info := ask("COMMAND", "INFO", name); {
		case info.Err != nil:
			markFailoverUnchecked(seen, "%s rejects COMMAND INFO", s.Addr)
		case len(info.Words()) <= 1: // the reply is nil
			// COMMAND LIST has a renamed command under its original name. Sentinel does not reveal whether it knows the new one.
			if list := ask("COMMAND", "LIST"); list.Err != nil || slices.Contains(list.Words(), strings.ToLower(name)) {
				markFailoverUnchecked(seen, "%s has renamed %s, and each Sentinel needs the same rename-command", s.Addr, name)
			} else {
				reject("rename-command has disabled it", name)
			}
			continue
		}

		for _, user := range users {
			if user == "" { // the server has no ACLs
				continue
			}
			trial := ask(slices.Concat([]string{"ACL", "DRYRUN", user}, command)...)
			if trial.Err == nil && trial.Text != "OK" {
				reject("the ACL of its user denies it", name)
			} else if trial.Err != nil && !allowsAllCommands(ask("ACL", "GETUSER", user)) { // DRYRUN needs Redis 7
				markFailoverUnchecked(seen, "%s rejects ACL DRYRUN, which tests the permissions of Sentinel's user", s.Addr)
			}
		}
	}
}

// allowsAllCommands reports whether a reply to ACL GETUSER has no restriction of commands.
func allowsAllCommands(user redis.Reply) bool { return slices.Contains(user.Words(), "+@all") }

// sentinelUsers returns the users of the Sentinels in a reply to CLIENT LIST.
func sentinelUsers(clients string) (users []string) {
	for line := range strings.Lines(clients) {
		if client := serverstats.ParseTable(line, " ", "="); strings.HasPrefix(client["name"], "sentinel-") {
			users = observe.AddToSortedSet(users, client["user"])
		}
	}
	return users
}
