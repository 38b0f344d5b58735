package member

import (
	"slices"
	"testing"

	"headroom/node/cluster"
	"headroom/node/partition"
)

func TestAViewMergesMarksAndCarriesOutRequests(t *testing.T) {
	v := &cluster.View{Key: cluster.ViewKey{Counter: 9}, Members: []cluster.Member{{Node: 2}, {Node: 1}}}
	report := func(r *truncReport) *partition.MemberReport {
		sent := partition.MemberReport{Namespaces: []partition.NamespaceReport{{Name: "n", RF: 2}}}
		if r != nil {
			sent.Namespaces[0].Truncation = r.append(nil)
		}
		got, err := partition.ParseMemberReport(sent.Append(nil))
		if err != nil {
			t.Fatal(err)
		}
		return got
	}
	a, b, future := truncMark{"a", 3, 30, 0}, truncMark{"b", 4, 40, 0}, truncMark{"c", 10, 5, 0}
	asker := report(&truncReport{clock: 100, marks: []truncMark{a, future}, requests: []truncMark{{set: "a"}}, lastID: 7})
	f := func(what string, other *truncReport, closed bool, older cluster.NodeID, want ...truncMark) {
		t.Helper()
		o := truncOutcomeOf(v, []*partition.MemberReport{asker, report(other)}, "n", closed)
		if !slices.Equal(o.marks.marks(), want) || o.older != older || o.lastIDs[2] != 7 {
			t.Errorf("%s: marks %v, older %v, requests up to %d; want %v, %v, 7", what, o.marks.marks(), o.older, o.lastIDs[2], want, older)
		}
	}
	other := &truncReport{clock: 200, marks: []truncMark{b, a}}
	f("all report their clocks", other, false, 0, truncMark{"a", 9, 200, 0}, b)
	f("a member of an older release", nil, false, 1, a)
	f("a strong namespace without a quorum", other, true, 0, b, a)
}
