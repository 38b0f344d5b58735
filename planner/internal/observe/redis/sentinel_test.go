package redis

import (
	"errors"
	"fmt"
	"testing"

	"headroom/loadgen/target/redis"
	"headroom/planner/internal/observe"
	"headroom/planner/requirements"
	"headroom/workloads/expect"
)

// healthyViews returns the views of three Sentinels on machines of their own, with a quorum of two and one replica.
func healthyViews() (views []redis.SentinelView) {
	for i := range 3 {
		v := redis.SentinelView{
			Addr: fmt.Sprintf("s%d:1", i), ID: fmt.Sprint(i),
			Primary:  instance{"ip": "p", "port": "1", "quorum": "2", "down-after-milliseconds": "1000", "num-slaves": "1"},
			Replicas: []map[string]string{{"ip": "r", "port": "1", "runid": "r", "master-link-status": "ok", "slave-priority": "100"}},
		}
		for _, peer := range []int{(i + 1) % 3, (i + 2) % 3} {
			v.Peers = append(v.Peers, instance{"ip": fmt.Sprint("s", peer), "port": "1", "runid": fmt.Sprint(peer)})
		}
		views = append(views, v)
	}
	return views
}

func TestSentinelsConditionsForAFailover(t *testing.T) {
	// f changes the last n views.
	f := func(name, want string, n int, change func(v *redis.SentinelView)) {
		t.Helper()
		views := healthyViews()
		for i := range n {
			change(&views[2-i])
		}
		var seen observe.Observation
		checkSentinelViews(&seen, "p:1", views)
		expect.Equal(t, name, fmt.Sprint(seen.CurrentCluster.Faults, seen.CurrentCluster.IsUnknown(requirements.UnknownFailover)), want)
	}
	const passes, unchecked, noQuorum, noCandidate = "[] false", "[] true", "[no-quorum] false", "[no-candidate] false"
	f("healthy", passes, 0, nil)

	forgets := func(v *redis.SentinelView) { *v = redis.SentinelView{Addr: v.Addr} }
	tilts := func(v *redis.SentinelView) { v.InTilt = true }
	f("one does not monitor", passes, 1, forgets)
	f("two do not monitor", noQuorum, 2, forgets)
	f("one in TILT", passes, 1, tilts)
	f("two in TILT", noQuorum, 2, tilts)
	f("two name another primary", noQuorum, 2, func(v *redis.SentinelView) { v.Primary["port"] = "2" })
	f("a quorum of four", noQuorum, 3, func(v *redis.SentinelView) { v.Primary["quorum"] = "4" })
	f("three former Sentinels", noQuorum, 3, func(v *redis.SentinelView) {
		gone := instance{"flags": "s_down,sentinel"}
		v.Peers = append(v.Peers, gone, gone, gone)
	})
	f("two on the primary's machine", noQuorum, 3, func(v *redis.SentinelView) {
		for _, peer := range v.Peers {
			if peer["runid"] != "0" {
				peer["ip"] = "p"
			}
		}
	})
	f("reached at other addresses", passes, 3, func(v *redis.SentinelView) { v.Addr += "0" })
	denies := func(v *redis.SentinelView) { *v = redis.SentinelView{Addr: v.Addr, Err: errors.New("NOAUTH")} }
	f("one unreadable", unchecked, 1, denies)
	f("all unreadable", unchecked, 3, denies)

	replica := func(key, value string) func(*redis.SentinelView) {
		return func(v *redis.SentinelView) { v.Replicas[0][key] = value }
	}
	f("disconnected", noCandidate, 1, replica("flags", "slave,disconnected"))
	f("no PONG", noCandidate, 1, replica("last-ok-ping-reply", "5001"))
	f("old INFO", noCandidate, 1, replica("info-refresh", "30001"))
	f("no INFO", noCandidate, 1, replica("runid", ""))
	f("priority 0", noCandidate, 1, replica("slave-priority", "0"))
	f("link down for long", noCandidate, 1, replica("master-link-down-time", "10001"))
	f("link down", "[replica-down] false", 1, replica("master-link-status", "err"))
	f("not announced", unchecked, 3, func(v *redis.SentinelView) { v.Replicas = nil })
}
