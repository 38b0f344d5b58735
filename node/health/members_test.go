package health

import (
	"strings"
	"testing"

	"headroom/node/status"
)

func TestANodeDoesNotCountOnOneThatIsStopping(t *testing.T) {
	var round PollRound
	members := []status.Member{{Node: "node1"}, {Node: "node2"}}
	for _, m := range members {
		s := &status.Status{Members: members, Namespaces: []status.Namespace{{Records: 1}}, Stopping: m.Node == "node1"}
		round.Responses = append(round.Responses, Response{Node: m.Node, Status: s})
	}

	if why := WhyUnconfirmed(round, "node1"); why != "" {
		t.Errorf("the first node may not stop: %s", why)
	}
	if why := WhyUnconfirmed(round, "node2"); !strings.Contains(why, "node1 is stopping too") {
		t.Errorf("the second node gets %q", why)
	}
}

func TestASeedIsStaleOnlyIfNoMemberIsAbsent(t *testing.T) {
	for intended, want := range map[int]int{1: 1, 2: 0} {
		s := &status.Status{Members: make([]status.Member, 1), IntendedMembers: intended, StaleSeeds: []string{"db2:4300"}}
		if got := findMemberChanges(nil, &PollRound{Responses: []Response{{Node: "node1", Status: s}}}); len(got) != want {
			t.Errorf("1 of %d members: got %v, want %d findings", intended, got, want)
		}
	}
}

func TestADrainThatCannotFinishSaysWhy(t *testing.T) {
	f := func(ns status.Namespace, want string) {
		t.Helper()
		got := WhyDrainIsBlocked(&status.Status{
			Members:       []status.Member{{Node: "node1"}, {Node: "node2"}, {Node: "node3"}},
			MemberRecords: []status.MemberRecord{{Node: "node3", State: status.MemberDraining}},
			Namespaces:    []status.Namespace{ns},
		})
		if !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("WhyDrainIsBlocked() = %q, want %q", got, want)
		}
	}
	f(status.Namespace{RF: 2}, "")
	f(status.Namespace{RF: 3}, "only 2 would stay")
	f(status.Namespace{RF: 2, WithoutDevice: []string{"node2"}}, "only 1 would stay")
	f(status.Namespace{RF: 2, Unavailable: 1}, "erase none")
}

func TestOnlyTheRemovalOfARunningReplicaNodeMeetsObjections(t *testing.T) {
	f := func(name, node string, change func(r *PollRound, s *status.Status), objections, warnings status.Lack) {
		t.Helper()
		r := filledCluster(2, 50, 0, 0, 0)
		s := r.Responses[0].Status
		change(&r, s)

		lacks := func(list []status.Verdict) (all status.Lack) {
			for _, v := range list {
				all += v.Lack
			}
			return all
		}
		if o, w := CheckRemoval(r, s, []string{node}); lacks(o) != objections || lacks(w) != warnings {
			t.Errorf("%s: objections %v and warnings %v, want %q and %q", name, o, w, objections, warnings)
		}
	}
	other := func(r *PollRound) *status.Status { return r.Responses[1].Status }
	isDraining := func(_ *PollRound, s *status.Status) {
		s.MemberRecords = []status.MemberRecord{{Node: "node3", State: status.MemberDraining}}
		s.Namespaces[0].RF = 3
	}

	f("enough", "node3", func(*PollRound, *status.Status) {}, "", "")
	f("a smaller node", "node3", func(r *PollRound, _ *status.Status) { other(r).Namespaces[0].FilledPct = 61 }, status.LacksSpace, "")
	f("a silent node", "node3", func(r *PollRound, _ *status.Status) { r.Responses[1].Status = nil }, status.LacksEvidence, "")
	f("another view", "node3", func(r *PollRound, _ *status.Status) { other(r).ClusterKey = "2" }, status.LacksEvidence, "")
	f("a dead node", "node4", func(_ *PollRound, s *status.Status) { s.Namespaces[0].RF = 4 }, "", status.LacksNodes)
	f("a repeated command", "node3", isDraining, "", status.LacksNodes)
	f("a second drain", "node2", isDraining, status.LacksNodes, "")
	f("a witness leaves", "node3", func(_ *PollRound, s *status.Status) { s.Members[2].Witness = true }, "", "")
	f("a witness stays", "node3", func(_ *PollRound, s *status.Status) { s.Members[1].Witness = true }, status.LacksNodes, "")
	f("a second namespace", "node3", func(_ *PollRound, s *status.Status) {
		s.Namespaces = append(s.Namespaces, status.Namespace{Name: "users", RF: 2, EffectiveRF: 3})
	}, status.LacksNodes, "")
}
