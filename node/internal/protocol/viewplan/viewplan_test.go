package viewplan

import (
	"slices"
	"strings"
	"testing"

	"headroom/node/cluster"
	"headroom/node/internal/protocol/roster"
	"headroom/node/internal/protocol/wallclock"
	"headroom/node/lineage"
	"headroom/node/partition"
	"headroom/node/wire"
)

// reportOf returns the report of a member with the given settings. Nil stands for an unsupported release.
// A name that ends in "!" is that of a strong namespace.
func reportOf(s *partition.Settings, names ...string) *partition.MemberReport {
	r := &partition.MemberReport{}
	if s != nil {
		r.Settings = new(*s)
		r.Settings.Absences = &partition.Absences{}
		r.Settings.DataAge = &partition.DataAge{}
	}
	for _, name := range names {
		x := partition.NamespaceReport{Name: strings.TrimSuffix(name, "!"), RF: 2, Provenance: &partition.Provenance{}}
		if x.Name != name {
			x.VoterState = &roster.VoterState{DataDirID: 7}
		}
		r.Namespaces = append(r.Namespaces, x)
	}
	return r
}

// planFor commits a View of members with these reports. The first is the principal.
func planFor(reports ...*partition.MemberReport) *Cluster {
	return planAt(make([]string, len(reports)), reports...)
}

// planAt is like planFor, for members with addresses.
func planAt(addrs []string, reports ...*partition.MemberReport) *Cluster {
	c := &wire.Commit{View: cluster.View{Key: cluster.ViewKey{Counter: 9, Proposer: 1, Inc: 1}}}
	for i, r := range reports {
		c.View.Members = append(c.View.Members, cluster.Member{Node: cluster.NodeID(len(reports) - i), Inc: 1, Addr: addrs[i]})
		c.Payloads = append(c.Payloads, r.Append(nil))
	}
	return Compute(c, Config{MaxAbsence: partition.MaxAbsence, ClockTolerance: wallclock.DefaultTolerance, NewTable: partition.NewTable})
}

func TestConflictingSettingsStopTheJoiningNode(t *testing.T) {
	joining, running := &partition.Settings{}, &partition.Settings{HasCommittedView: true}
	// The first two members are compared. stops lists those of them that stop.
	f := func(why string, stops []int, reports ...*partition.MemberReport) {
		t.Helper()
		m := planFor(reports...)
		got := m.Conflict(0, 1)
		if (got == "") != (why == "") || !strings.Contains(got, why) || (m.Conflict(1, 0) == "") != (why == "") {
			t.Errorf("conflict = %q, want %q, in both directions", got, why)
		}
		for i := range 2 {
			if yields := why != "" && m.YieldsTo(i, 1-i); yields != slices.Contains(stops, i) {
				t.Errorf("member %d stops: %v, want %v to stop", i, yields, stops)
			}
		}
	}
	f("", nil, reportOf(joining, "archive", "default"), reportOf(running, "default"))
	f("", nil, reportOf(joining, "archive"), reportOf(running, "default"))
	f("", nil, reportOf(&partition.Settings{ClusterNumber: 1}, "default"), reportOf(running, "default"))

	f("consistency strong here and available on node1", []int{0}, reportOf(joining, "bank!"), reportOf(running, "bank"))
	f("consistency strong here and available on node1", []int{1}, reportOf(running, "bank!"), reportOf(joining, "bank"))
	f("consistency strong here", []int{0}, reportOf(joining, "bank!"), reportOf(joining, "bank"), reportOf(joining, "bank"))
	f("cluster-number is 1 here and 2 on node1", []int{1},
		reportOf(&partition.Settings{ClusterNumber: 1}, "a"), reportOf(&partition.Settings{ClusterNumber: 2}, "a"))

	redisOn := func(name string) *partition.Settings {
		return &partition.Settings{RedisNamespace: name, HasCommittedView: name == "b"}
	}
	f(`redis-namespace is "a" here and "b"`, []int{0}, reportOf(redisOn("a"), "a", "b"), reportOf(redisOn("b"), "a", "b"))
	f("", nil, reportOf(redisOn(""), "a", "b"), reportOf(redisOn("b"), "a", "b"))
}

func TestNamespaceIsPlacedOnlyOnMembersThatConfigureIt(t *testing.T) {
	s := &partition.Settings{}
	m := planFor(reportOf(s, "default"), reportOf(s, "archive", "default"),
		reportOf(&partition.Settings{RemovedNamespaces: []string{"archive"}}, "default"))
	archive, def := m.Namespaces["archive"], m.Namespaces["default"]
	if len(archive.View.Members) != 1 || archive.View.Members[0].Node != 2 ||
		!slices.Equal(archive.MembersWithoutNamespace, []cluster.NodeID{3, 1}) || !archive.BeingRemoved {
		t.Errorf("archive is on %v, missing on %v, being removed: %v", archive.View, archive.MembersWithoutNamespace, archive.BeingRemoved)
	}
	if !slices.Equal(def.IDs, []uint8{0, 1, 0}) || len(def.MembersWithoutNamespace) > 0 || def.BeingRemoved {
		t.Errorf("default has the ids %v, is missing on %v, being removed: %v", def.IDs, def.MembersWithoutNamespace, def.BeingRemoved)
	}
}

func TestNamespacesKeepTheirNumbers(t *testing.T) {
	member := func(counter uint64, numbers, names string) Member {
		return Member{
			Settings:        partition.Settings{NamesByNumber: strings.Fields(numbers)},
			NamespaceNames:  strings.Fields(names),
			lastViewCounter: counter,
		}
	}
	f := func(want string, configs ...Member) {
		t.Helper()
		if got := strings.Join(assignNamespaceNumbers(configs), " "); got != want {
			t.Errorf("numbers are %q, want %q", got, want)
		}
	}
	f("a b", member(0, "", "a b"))
	f("b a", member(0, "", "a b"), member(5, "b", "b"))
	f("a b c", member(5, "a b", "b c"))                        // that of a removed namespace is not reused
	f("b a", member(1, "a b", "a b"), member(5, "b", "b"))     // a new node was alone for a moment
	f("b c a", member(6, "b c", "b c"), member(5, "b a", "a")) // two sides of a split each added one

	const used = "a b c d e f g h i j k l m n o p q r s t u v w x y z A B C D E F"
	f(strings.Replace(used, "b", "new", 1), member(5, used, "a c new"))
}

func TestAMemberWithoutADeviceGetsNoReplicas(t *testing.T) {
	member := func(failed ...string) *partition.MemberReport {
		return reportOf(&partition.Settings{WithoutDevice: failed}, "a", "b")
	}
	f := func(m *Cluster, name string, want ...int) {
		t.Helper()
		if got := m.Namespaces[name].Table.Balance().Replicas; !slices.Equal(got, want) {
			t.Errorf("replicas of namespace %s by member = %v, want %v", name, got, want)
		}
	}
	const all = cluster.Partitions
	m := planFor(member("a"), member())
	f(m, "a", 0, all)
	f(m, "b", all, all)
	m = planFor(member("a", "b"), member("b"))
	f(m, "a", 0, all)
	f(m, "b", 0, 0)
}

func TestPartitionsAreRevivedOnlyIfAMemberCanStoreThem(t *testing.T) {
	f := func(requested bool, failed []string, want bool) {
		t.Helper()
		r := reportOf(&partition.Settings{WithoutDevice: failed}, "a")
		r.Namespaces[0].Revive = requested
		if got := planFor(r).Namespaces["a"].Plan.Revive; got != want {
			t.Errorf("requested = %v, without a device for %v: revive = %v, want %v", requested, failed, got, want)
		}
	}
	f(true, nil, true)
	f(false, nil, false)
	f(true, []string{"a"}, false)
}

func TestHasFillsOnlyWhileAReplicaIsIncomplete(t *testing.T) {
	empty := func() *partition.MemberReport { return reportOf(&partition.Settings{}, "default") }
	full := func() *partition.MemberReport {
		r := empty()
		key := cluster.ViewKey{Counter: 1, Proposer: 1, Inc: 1}
		r.Namespaces[0].Report = new(partition.Report)
		r.Namespaces[0].Report.Replicas[7] = lineage.Replica{State: lineage.Full, Key: key}
		return r
	}

	if !planFor(full(), empty()).Namespaces["default"].HasFills {
		t.Error("HasFills is false although one member lacks a partition")
	}
	if planFor(full(), full()).Namespaces["default"].HasFills {
		t.Error("HasFills is true although both members have the partition")
	}
}

func TestAViewWithAnUnsupportedReleaseHasNoPlan(t *testing.T) {
	joining, running := reportOf(&partition.Settings{}, "a"), reportOf(&partition.Settings{HasCommittedView: true}, "a")
	oldJoining, oldRunning := reportOf(nil, "a"), reportOf(&partition.Settings{HasCommittedView: true}, "a")
	oldRunning.Settings.Absences = nil

	// The first member decides, and the last one is unsupported.
	f := func(name string, wantYields bool, reports ...*partition.MemberReport) {
		t.Helper()
		m, last := planFor(reports...), len(reports)-1
		if !slices.Contains(m.Unsupported, last) || len(m.Namespaces) > 0 {
			t.Fatalf("%s: the members %v are unsupported, and %d namespaces have a plan", name, m.Unsupported, len(m.Namespaces))
		}
		if got := m.YieldsToUnsupported(0); got != wantYields {
			t.Errorf("%s: yields = %v, want %v", name, got, wantYields)
		}
	}
	f("the first node of an upgrade", true, joining, oldRunning, oldRunning)
	f("an upgrade to 0.10 is unfinished", true, joining, running, running, oldRunning)
	f("the smaller side of a network partition", true, running, oldRunning, oldRunning)
	f("equal sides", true, running, oldRunning)
	f("a start of all nodes, half of them old", true, joining, oldJoining)
	f("a start of all nodes, one of them old", false, joining, joining, oldJoining)
	f("an old node joins", false, running, oldJoining)
	f("two old nodes join", false, running, oldJoining, oldJoining)
	f("the larger side of a network partition", false, running, running, oldRunning)
}
