package redis

import (
	"errors"
	"fmt"
	"testing"

	"headroom/loadgen/probe"
	"headroom/loadgen/serverinfo"
	"headroom/planner/internal/observe"
	"headroom/planner/requirements"
	"headroom/workloads/expect"
)

// healthyViews returns the views of three Sentinels on machines of their own, with a quorum of two and one replica.
func healthyViews() (views []probe.Sentinel) {
	for i := range 3 {
		v := probe.Sentinel{
			Addr: fmt.Sprintf("s%d:1", i), ID: fmt.Sprint(i),
			Primary:  probe.Instance{Addr: "p:1", Host: "p", Fields: serverinfo.Table{"quorum": "2", "down-after-milliseconds": "1000", "num-slaves": "1"}},
			Replicas: []probe.Instance{{Addr: "r:1", Host: "r", RunID: "r", Fields: serverinfo.Table{"master-link-status": "ok", "slave-priority": "100"}}},
		}
		for _, peer := range []int{(i + 1) % 3, (i + 2) % 3} {
			v.Peers = append(v.Peers, probe.Instance{Addr: fmt.Sprintf("s%d:1", peer), Host: fmt.Sprint("s", peer), RunID: fmt.Sprint(peer)})
		}
		views = append(views, v)
	}
	return views
}

func TestSentinelsConditionsForAFailover(t *testing.T) {
	// f changes the last n views.
	f := func(name, want string, n int, change func(v *probe.Sentinel)) {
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

	forgets := func(v *probe.Sentinel) { *v = probe.Sentinel{Addr: v.Addr} }
	tilts := func(v *probe.Sentinel) { v.InTilt = true }
	f("one does not monitor", passes, 1, forgets)
	f("two do not monitor", noQuorum, 2, forgets)
	f("one in TILT", passes, 1, tilts)
	f("two in TILT", noQuorum, 2, tilts)
	waits := func(v *probe.Sentinel) { v.Primary.Fields["down-after-milliseconds"] = "3000000" }
	f("one waits for 50 minutes", passes, 1, waits)
	f("all wait for 50 minutes", noQuorum, 3, waits)
	f("all may abort", unchecked, 3, func(v *probe.Sentinel) { v.Primary.Fields["failover-timeout"] = "1" })
	f("two name another primary", noQuorum, 2, func(v *probe.Sentinel) { v.Primary.Addr = "p:2" })
	f("a quorum of four", noQuorum, 3, func(v *probe.Sentinel) { v.Primary.Fields["quorum"] = "4" })
	f("three former Sentinels", noQuorum, 3, func(v *probe.Sentinel) {
		gone := probe.Instance{IsDown: true}
		v.Peers = append(v.Peers, gone, gone, gone)
	})
	f("two on the primary's machine", noQuorum, 3, func(v *probe.Sentinel) {
		for i, peer := range v.Peers {
			if peer.RunID != "0" {
				v.Peers[i].Host = "p"
			}
		}
	})
	f("reached at other addresses", passes, 3, func(v *probe.Sentinel) { v.Addr += "0" })
	denies := func(v *probe.Sentinel) { *v = probe.Sentinel{Addr: v.Addr, Err: errors.New("NOAUTH")} }
	f("one unreadable", unchecked, 1, denies)
	f("all unreadable", unchecked, 3, denies)

	replica := func(key, value string) func(*probe.Sentinel) {
		return func(v *probe.Sentinel) { v.Replicas[0].Fields[key] = value }
	}
	f("disconnected", noCandidate, 1, func(v *probe.Sentinel) { v.Replicas[0].IsDisconnected = true })
	f("no PONG", noCandidate, 1, replica("last-ok-ping-reply", "5001"))
	f("old INFO", noCandidate, 1, replica("info-refresh", "30001"))
	f("no INFO", noCandidate, 1, func(v *probe.Sentinel) { v.Replicas[0].RunID = "" })
	f("priority 0", noCandidate, 1, replica("slave-priority", "0"))
	f("link down for long", noCandidate, 1, replica("master-link-down-time", "10001"))
	f("link down", "[replica-down] false", 1, replica("master-link-status", "err"))
	f("not announced", unchecked, 3, func(v *probe.Sentinel) { v.Replicas = nil })
}
