package pod

import (
	"fmt"
	"strings"
	"testing"

	"headroom/node/status"
)

// clusterOf returns a status with one member for each letter: present, absent, draining, removed, or x for an absent
// server outside Kubernetes.
func clusterOf(states string) *status.Status {
	s := &status.Status{State: "serving"}
	if 2*strings.Count(states, "p") <= len(states) && !strings.Contains(states, "d") {
		s.NoMajority = "too few"
	}
	names := map[rune]string{'p': "present", 'a': "absent", 'd': "draining", 'r': "removed", 'x': "absent"}
	for i, letter := range states {
		r := status.MemberRecord{Node: fmt.Sprint("node", i+1), Addr: fmt.Sprintf("db-%d.db.lab.svc:4300", i), State: names[letter]}
		if letter == 'x' {
			r.Addr = "10.0.0.1:4300"
		}
		s.MemberRecords = append(s.MemberRecords, r)
	}
	return s
}

func TestChangesMakeTheMembersMatchThePods(t *testing.T) {
	f := func(z Size, s *status.Status, want string) {
		t.Helper()
		z.Name = "db"
		if got := fmt.Sprint(z.Changes(s)); got != want {
			t.Errorf("%+v with %+v: %s, want %s", z, s.MemberRecords, got, want)
		}
	}
	f(Size{Replicas: 3}, clusterOf("ppp"), "{[] [] false}")
	f(Size{Replicas: 5}, clusterOf("ppp"), "{[] [] false}")
	f(Size{Replicas: 0}, clusterOf("ppp"), "{[] [] false}")
	f(Size{Replicas: 3}, clusterOf("ppppar"), "{[] [node4 node5] false}")
	f(Size{Replicas: 3}, clusterOf("pppx"), "{[] [] false}")
	f(Size{Replicas: 4}, clusterOf("ppdrd"), "{[node3 node4] [node5] false}")
	f(Size{Replicas: 2, FirstOrdinal: 1}, clusterOf("ppp"), "{[] [node1] false}")

	// Force needs evidence that only the surplus pods are gone, and that they held no last replica.
	reached := Size{Replicas: 2, IsReached: true}
	f(reached, clusterOf("ppaa"), "{[] [node3 node4] true}")
	f(reached, clusterOf("ppa"), "{[] [node3] false}")
	f(reached, clusterOf("paaa"), "{[] [node3 node4] false}")
	f(reached, clusterOf("ppax"), "{[] [node3] false}")
	f(reached, clusterOf("pppaaa"), "{[] [node3 node4 node5 node6] false}")
	f(Size{Replicas: 2}, clusterOf("ppaa"), "{[] [node3 node4] false}")

	incomplete := clusterOf("ppaa")
	incomplete.Namespaces = []status.Namespace{{Unavailable: 1}}
	f(reached, incomplete, "{[] [node3 node4] false}")
}
