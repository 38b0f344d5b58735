package program

import (
	"fmt"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"headroom/hack/testmark"
	"headroom/node/health"
	"headroom/node/internal/daemon"
	"headroom/node/status"
)

func TestNodesAreRemovedAndAddedAgain(t *testing.T) {
	testmark.Slow(t)
	t.Parallel()
	dir := t.TempDir()
	first := startMember(t, 1, dir, "heartbeat-interval: 500ms\n")
	joining := fmt.Sprintf("heartbeat-interval: 500ms\nseeds: [%s]\ncredentials: %s/certs\n", first.Addr(), dir)
	startMember(t, 2, t.TempDir(), joining)
	third := startMember(t, 3, t.TempDir(), joining)
	awaitMembers(t, first, 3)
	run := func(n *daemon.Node, line string, code int, says string) string {
		t.Helper()
		return commandCase{line, code, says}.check(t, fmt.Sprintf("--addr %s --credentials %s/certs --timeout 2m", n.Addr(), dir))
	}

	run(first, "remove 2 3", 1, "only 1 would stay")
	run(first, "remove nowhere", 2, "neither a node ID nor an address")
	run(first, "remove "+third.Addr(), 0, "node3 is removed")
	run(first, "status", 0, "removed: node3")
	run(third, "safe-to-stop", 0, "has been removed")
	run(third, "add 3", 1, "the address of a member")
	awaitMembers(t, first, 2) // the view that decides a removal still has the node
	if out := run(first, "diagnose --for 1s", anyVerdict, ""); strings.Contains(out, "node3") {
		t.Errorf("diagnose names the removed node:\n%s", out)
	}

	run(first, "add node3", 0, "node3 is a member")
	awaitMembers(t, third, 3)

	third.Leave(t.Context())
	awaitMembers(t, first, 2)
	run(first, "status", 0, "2 of 3 members are present\nABSENT: node3")
	run(first, "remove 3", 0, "node3 is removed")
	run(first, "status --json", 0, `"intended_members": 2`)

	run(first, "remove 2", 1, "only 1 would stay")
	run(first, "remove 2 --force", 0, "warning: namespace default needs 2 nodes")
	awaitMembers(t, first, 1)
	run(first, "status", 0, "the cluster has only 1")
}

func TestADrainIsCancelledIfAnotherHasTakenItsSpace(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	n := startMember(t, 1, dir, "")
	f := pflag.NewFlagSet("remove", pflag.ContinueOnError)
	a := newAdminFlags(f)
	if err := f.Parse([]string{"--addr", n.Addr(), "--credentials", dir + "/certs", "--timeout", "2m"}); err != nil {
		t.Fatal(err)
	}

	// Four nodes are half full, which leaves space for one drain. The running node only receives the cancellation.
	recheck := func(draining ...string) error {
		copies := map[string]int{"node1": 2048, "node2": 2048, "node3": 2048, "node4": 2048}
		s := &status.Status{Namespaces: []status.Namespace{{RF: 2, FilledPct: 50, Copies: copies}}}
		var round health.PollRound
		for node := range copies {
			s.Members = append(s.Members, status.Member{Node: node})
			round.Responses = append(round.Responses, health.Response{Node: node, Status: s})
		}
		later := *s
		for _, node := range draining {
			later.MemberRecords = append(later.MemberRecords, status.MemberRecord{Node: node, State: status.MemberDraining})
		}
		check := &removalCheck{starting: []string{"node1"}, round: round, status: s}
		return a.recheckRemoval(health.PollRound{Responses: []health.Response{{Status: &later}}}, check)
	}
	if err := recheck("node1"); err != nil {
		t.Errorf("one drain: %v", err)
	}
	if err := recheck("node1", "node2"); err == nil || !strings.Contains(err.Error(), "the drain is cancelled") {
		t.Errorf("two drains: %v", err)
	}
}

func TestAForcedRemovalWarnsOfNodesThatStillServe(t *testing.T) {
	s := &status.Status{Node: "node1", State: "serving"}
	round := health.PollRound{Responses: []health.Response{{Node: "node2", Status: s}, {Node: "node3"}, {Node: "node4", Status: s}}}
	for node, state := range map[string]string{"node2": status.MemberAbsent, "node3": status.MemberAbsent, "node4": status.MemberPresent} {
		s.MemberRecords = append(s.MemberRecords, status.MemberRecord{Node: node, State: state})
	}

	got := findServingElsewhere(round, s, []string{"node2", "node3", "node4"})
	if len(got) != 1 || !strings.HasPrefix(got[0].Reason, "node2 is not gone") {
		t.Errorf("got %+v, want a warning of node2", got)
	}
}

func TestASurplusPodOutlastsATemporaryFault(t *testing.T) {
	for state, want := range map[string]bool{"serving": true, "slow": true, "wrong-clock": true, "unstored": true, "removed": false} {
		if got := mayDrain(&status.Status{State: state, IntendedMembers: 5}); got != want {
			t.Errorf("in state %s, the hook waits: %v, want %v", state, got, want)
		}
	}
}

func TestAChangeOfTheMembersNeedsAConfirmationFromAMajority(t *testing.T) {
	f := func(name string, change memberChange, s status.Status, wantDone bool) {
		t.Helper()
		s.State, s.Members = "serving", make([]status.Member, 1)
		why, _ := change.whyPending(health.PollRound{Responses: []health.Response{{Status: &s}}}, []string{"node3"})
		if isDone := why == ""; isDone != wantDone {
			t.Errorf("%s: the change is done: %v, want %v (%s)", name, isDone, wantDone, why)
		}
	}
	node3 := func(state string) []status.MemberRecord { return []status.MemberRecord{{Node: "node3", State: state}} }

	remove := memberChange{request: daemon.AdminRemove, isDone: func(r status.MemberRecord) bool { return r.State == status.MemberRemoved }}
	f("removed", remove, status.Status{MemberRecords: node3(status.MemberRemoved)}, true)
	f("unlisted, because its address is reused", remove, status.Status{}, false)

	minority := status.Status{MemberRecords: node3(status.MemberRemoved), IntendedMembers: 3, NoMajority: "too few"}
	f("removed in a minority", remove, minority, false)
	remove.force = true
	f("removed in a minority by force", remove, minority, true)

	add := memberChange{request: daemon.AdminAdd, isDone: func(r status.MemberRecord) bool { return r.State != status.MemberRemoved }}
	f("added, and unlisted", add, status.Status{}, true)
	minority.MemberRecords = node3(status.MemberAbsent)
	f("a minority has missed the removal", add, minority, false)
}
