package status

import (
	"strings"
	"testing"

	"headroom/node/cluster"
)

// healthyStatus is the status of one of three nodes. Like that of release 0.10, it has no verdict.
func healthyStatus() *Status {
	return &Status{Node: "node1", State: "serving", Redundant: true,
		Members:    []Member{{Node: "node1"}, {Node: "node2"}, {Node: "node3"}},
		Namespaces: []Namespace{{Name: "orders", RF: 2}, {Name: "bank", RF: 2, Strong: &Strong{Open: true, Roster: &Roster{}}}},
		Devices:    []Device{{Path: "orders.dev"}}}
}

type statusChange func(*Status)

func inState(state string) statusChange { return func(s *Status) { s.State = state } }

func withShortfall(shortfall string, partitions uint32) statusChange {
	return func(s *Status) { s.Redundant, s.Shortfall, s.PartsLeft = false, shortfall, partitions }
}

func withRecord(r MemberRecord) statusChange {
	return func(s *Status) { s.MemberRecords = append(s.MemberRecords, r) }
}

func loseThird(s *Status) { s.Namespaces[0].Unavailable = 1365 }

func loseMajority(s *Status) {
	bank := &s.Namespaces[1]
	bank.Strong.Open, bank.Strong.Why, bank.Unavailable = false, "1 of 3 votes", cluster.Partitions
}

func TestJudge(t *testing.T) {
	f := func(verdict HealthVerdict, reason string, changes ...statusChange) {
		t.Helper()
		s := healthyStatus()
		for _, change := range changes {
			change(s)
		}
		if got := s.Judge(); got.Verdict != verdict || !strings.Contains(got.Reason, reason) {
			t.Errorf("Judge() = %v, want %s and %q in the reason", got, verdict, reason)
		}
	}
	absent := withRecord(MemberRecord{Node: "node4", State: MemberAbsent})

	f(Healthy, "all its replicas")
	f(Healthy, "all its replicas", withRecord(MemberRecord{Node: "node4", State: MemberRemoved}))
	f(Healthy, "the only replica", func(s *Status) { s.Members = s.Members[:1] })
	f(Rebalancing, "9 partitions", withShortfall("rebalancing", 9))

	f(Unknown, "not confirmed", withShortfall("unconfirmed", 0))
	f(Unknown, "not confirmed", withShortfall("", 0))
	f(Unknown, "not confirmed", withShortfall("a-later-value", 0))

	f(Degraded, "node4 is absent", absent)
	f(Degraded, "node4 is absent", absent, withShortfall("rebalancing", 9))
	f(Degraded, "node4 was stopped", withRecord(MemberRecord{Node: "node4", State: MemberAbsent, Stopped: true}))
	f(Degraded, "node4 is too slow", absent, func(s *Status) { s.SlowMembers = []SlowMember{{Node: "node4"}} })
	f(Degraded, "overloaded", func(s *Status) { s.Load = &Load{Overload: &Bottleneck{Resource: "cpu"}} })
	f(Degraded, "data-dir hangs", func(s *Status) { s.Problem = "data-dir hangs" })
	f(Degraded, "orders.dev", func(s *Status) { s.Devices[0].Error = "input/output error" })
	f(Degraded, "orders is full", func(s *Status) { s.Namespaces[0].StopWrites = true })
	f(Degraded, "cannot read 7 records", func(s *Status) { s.Namespaces[0].Damaged = 7 })
	f(Degraded, "node2 has set aside", func(s *Status) { s.Namespaces[0].SetAside = []SetAside{{Node: "node2"}} })
	f(Degraded, "node2 cannot vote", func(s *Status) { s.Namespaces[1].Strong.Strangers = []Stranger{{Node: "node2"}} })
	f(Degraded, "fail-servers", withShortfall("too-few-nodes", 0), func(s *Status) { s.PlannedFailures = &PlannedFailures{Servers: 3} })

	f(Recovering, "9 partitions", absent, withShortfall("copying", 9))
	f(UnderReplicated, "needs 4 nodes", withShortfall("too-few-nodes", 0), func(s *Status) { s.Namespaces[0].RF = 4 })
	f(UnderReplicated, "no space", withShortfall("no-room", 9), func(s *Status) { s.Waiting = "no-room" })
	f(UnderReplicated, "migrate-fill-delay", withShortfall("fill-delay", 9), func(s *Status) { s.Waiting = "fill-delay" })
	f(UnderReplicated, "set aside", withShortfall("set-aside", 0))
	f(UnderReplicated, "failed devices", withShortfall("failed-devices", 0))

	f(OutOfService, "it is frozen", inState("frozen"))
	f(OutOfService, "it is joining", inState("joining"), loseThird)

	f(Unavailable, "1365 of the 4096 partitions of namespace orders", loseThird)
	f(Unavailable, "namespace orders", loseThird, inState("frozen"))
	f(Unavailable, "UNAVAILABLE", withShortfall("unavailable", 0))

	f(NoMajority, "bank is unavailable on node1: 1 of 3 votes", loseMajority)
	f(NoMajority, "bank", loseMajority, loseThird, inState("waiting"))

	// A namespace that is closed for another reason has not lost its majority.
	f(Unavailable, "bank", loseMajority, func(s *Status) { s.Namespaces[1].Strong.Roster = nil })
	f(Unavailable, "bank", loseMajority, func(s *Status) { s.Namespaces[1].Lacking = []string{"node2"} })
	f(Unknown, "not confirmed", withShortfall("unconfirmed", 0), func(s *Status) { s.Namespaces[1].Strong.Open = false })

	// A node's own verdict stands.
	f(Degraded, "a later check", func(s *Status) { s.Health = Health{Degraded, "a later check"} })
}
