package viewplan

import (
	"strings"
	"testing"

	"headroom/node/internal/protocol/registry"
	"headroom/node/internal/protocol/roster"
	"headroom/node/partition"
	"headroom/node/wire"
)

func TestTheMembersDecideTheConsistency(t *testing.T) {
	current, old := &partition.Settings{Release: wire.CurrentRelease}, &partition.Settings{Release: wire.OldestRelease}
	candidate := func(hasServedAP bool) *partition.MemberReport {
		r := reportOf(current, "bank")
		r.Namespaces[0].Candidate = &partition.Candidate{DataDirID: 5, HasServedAP: hasServedAP}
		return r
	}
	isNew, waits := candidate(false), candidate(true)
	voter := reportOf(current, "bank!")
	voter.Namespaces[0].VoterState.Roster = roster.Roster{Epoch: 3, Number: 1, Voters: []roster.Voter{{Node: 1, DataDirID: 7}}, TieBreaker: 1}

	type outcome struct {
		isStrong, conflicts, lacksVoterStates bool
		whyNotStrong                          string
	}
	f := func(name string, node2, node1 *partition.MemberReport, want outcome) {
		t.Helper()
		cl := planFor(node2, node1)
		ns := cl.Namespaces["bank"]
		if got := (outcome{ns.Policy.Strong, cl.Conflict(0, 1) != "", ns.LacksVoterStates, ns.WhyNotStrong}); got != want {
			t.Errorf("%s: got %+v, want %+v", name, got, want)
		}
	}
	f("all AP", reportOf(current, "bank"), reportOf(current, "bank"), outcome{})
	f("all new", isNew, isNew, outcome{isStrong: true})
	f("new and AP", isNew, reportOf(current, "bank"), outcome{whyNotStrong: "node1 has consistency: available"})
	f("new and old AP", isNew, reportOf(old, "bank"), outcome{whyNotStrong: "node1 runs release 0.10"})
	f("new and waiting", isNew, waits, outcome{whyNotStrong: WhyUnsettled})

	// Both other members are successors at new addresses, so the originals may be serving as a majority.
	knows := candidate(true)
	knows.Settings.Records = registry.Records{1: {LastView: 1, Addr: "a"}, 2: {LastView: 1, Addr: "b"}, 3: {LastView: 1}}.Encode()
	if got := planAt([]string{"c", "d", "e"}, knows, isNew, isNew).Namespaces["bank"].WhyNotStrong; !strings.Contains(got, "has no vote") {
		t.Errorf("successors without votes wait for %q", got)
	}

	f("new and strong", isNew, voter, outcome{isStrong: true})
	f("new and old strong", isNew, reportOf(old, "bank!"), outcome{isStrong: true, lacksVoterStates: true})
	f("waiting and strong", waits, voter, outcome{isStrong: true})
	f("waiting and old strong", waits, reportOf(old, "bank!"), outcome{isStrong: true, conflicts: true})
	f("AP and strong", reportOf(current, "bank"), voter, outcome{isStrong: true, conflicts: true})
}
