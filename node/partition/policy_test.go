package partition

import (
	"cmp"
	"testing"

	"headroom/node/lineage"
	"headroom/node/wire"
)

func TestPolicyIsThatOfTheFirstMemberThatHasTheNamespace(t *testing.T) {
	with := func(rf int, fresh, revive bool) *MemberReport {
		return &MemberReport{Namespaces: []NamespaceReport{{Name: "other", RF: 9}, {Name: "n", RF: rf, AutoRevive: fresh, Revive: revive}}}
	}
	f := func(want Policy, members ...*MemberReport) {
		t.Helper()
		if want.RF > 0 {
			want.MaxRecordBytes = 1 << 20
		}
		if got := PolicyOf(members, "n"); got != want {
			t.Errorf("policy %+v, want %+v", got, want)
		}
	}
	f(Policy{})
	f(Policy{}, nil, &MemberReport{})
	f(Policy{RF: 3}, &MemberReport{}, with(3, false, false), with(2, true, false))
	f(Policy{RF: 2, Revive: true}, with(2, true, false), with(3, true, false))
	f(Policy{RF: 3, Revive: true, ReviveRequested: true}, with(3, false, false), nil, with(2, false, true))
}

func TestHeirIsTheFullestAndNewestCopy(t *testing.T) {
	v := newView(4, nil)
	tab := NewTable(v, 2)
	const pid = 7
	row := tab.RankedMembers(pid)
	f := func(want int, copies map[int]lineage.Replica) { // by place in the row
		t.Helper()
		reports := make([]*Report, 4)
		for i := range reports {
			reports[i] = &Report{}
			reports[i].EstablishedViews[pid] = key(50)
		}
		for at, c := range copies {
			reports[row[at]].Replicas[pid] = c
		}
		part := &NewPlan(nil, v, tab, reports).Partitions[pid]
		if part.Available || part.Master != NoMember {
			t.Fatalf("%v: available without a full copy", copies)
		}
		if part.BestReplica != row[want] {
			t.Errorf("%v: heir %d, want the member at place %d of %v", copies, part.BestReplica, want, row)
		}
	}
	f(0, nil)
	f(0, map[int]lineage.Replica{2: {State: lineage.Full, Empty: true, Key: key(9)}})
	f(3, map[int]lineage.Replica{0: {State: lineage.Full, Empty: true, Key: key(9)}, 3: {State: lineage.Leftover, Key: key(1)}})
	f(2, map[int]lineage.Replica{1: {State: lineage.Subset, Key: key(9)}, 2: {State: lineage.Full, Key: key(3)}})
	f(3, map[int]lineage.Replica{1: {State: lineage.Full, Key: key(3)}, 3: {State: lineage.Full, Key: key(8)}})
	f(1, map[int]lineage.Replica{1: {State: lineage.Subset, Key: key(8)}, 2: {State: lineage.Subset, Key: key(8)},
		3: {State: lineage.Leftover, Key: key(20)}})
}

func TestDifferentSettingsResolveToTheSaferOne(t *testing.T) {
	member := func(s *Settings, n NamespaceReport) *MemberReport {
		n.Name, n.RF, n.Provenance = "a", 2, &Provenance{}
		r, err := ParseMemberReport((&MemberReport{Settings: s, Namespaces: []NamespaceReport{n}}).Append(nil))
		if err != nil {
			t.Fatal(err)
		}
		return r
	}
	f := func(want Policy, members ...*MemberReport) {
		t.Helper()
		want.RF, want.MaxRecordBytes = 2, cmp.Or(want.MaxRecordBytes, 1<<20)
		if PolicyOf(members, "a") != want {
			t.Errorf("PolicyOf = %+v, want %+v", PolicyOf(members, "a"), want)
		}
	}
	s := &Settings{Absences: &Absences{}, DataAge: &DataAge{}}
	fresh, plain := member(s, NamespaceReport{AutoRevive: true}), member(s, NamespaceReport{})
	f(Policy{Revive: true}, fresh, fresh)
	f(Policy{}, fresh, plain)
	f(Policy{MaxRecordBytes: 100}, member(s, NamespaceReport{MaxRecordBytes: 900}), plain, member(s, NamespaceReport{MaxRecordBytes: 100}))
	large := member(&Settings{Absences: &Absences{}, DataAge: &DataAge{}, Release: wire.LargeRecordsRelease}, NamespaceReport{})
	f(Policy{MaxRecordBytes: 8<<20 + 64<<10}, large, large)
	f(Policy{MaxRecordBytes: 1 << 20}, large, plain, large) // release 0.10 reports no limit without devices
	f(Policy{ShippedByXDR: true}, plain, member(s, NamespaceReport{ShippedByXDR: true}))
}
