package partition

import (
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"headroom/node/cluster"
	"headroom/node/lineage"
)

func TestDataAgeAndProvenanceSurviveTheWire(t *testing.T) {
	p := &Provenance{FoundedInView: 1, RevivedInView: 7, LastDeleteView: 9}
	p.RevivedPartitions[3] = 0x11
	age := &DataAge{Now: 1000, ServedTimes: []ServedTime{{900, 890}}, RolledBackView: 4, MergedUpToView: 3,
		LastViews: []LastView{{2, 6, 0}, {3, 5, 2}}, HasSetAside: true, PurgeIsUrgent: true, AwaitsAbsentNode: true,
		Purges:            lineage.Purges{{View: key(8), MergedUpTo: map[cluster.NodeID]uint64{2: 6, 3: 8}}},
		UnlistedPurgeView: 2, LastSharedViews: map[cluster.NodeID]uint64{2: 7}}
	want := &MemberReport{
		Settings:   &Settings{Absences: &Absences{}, DataAge: age},
		Namespaces: []NamespaceReport{{Name: "a", RF: 1, Provenance: p}},
	}
	got, err := ParseMemberReport(want.Append(nil))
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(age, got.Settings.DataAge) + cmp.Diff(p, got.Namespaces[0].Provenance); diff != "" {
		t.Error(diff)
	}
}

func TestAReplicaThatIsTooOldIsSetAside(t *testing.T) {
	const pid = 11
	v := newView(3, nil)
	table := NewTable(v, 2)
	row := table.RankedMembers(pid)
	members, reports := make([]*MemberReport, 3), make([]*Report, 3)
	for i := range members {
		members[i] = &MemberReport{History: []cluster.ViewKey{key(1), key(2)}, HistoryAgesSec: []uint32{900, 0},
			Settings: &Settings{DataAge: &DataAge{}}}
		reports[i] = &Report{}
		reports[i].EstablishedViews[pid] = key(2)
	}
	members[row[0]].History, members[row[0]].HistoryAgesSec = []cluster.ViewKey{key(1)}, nil
	old := lineage.Replica{State: lineage.Full, Key: key(1)}
	reports[row[0]].Replicas[pid], reports[row[1]].Replicas[pid] = old, lineage.Replica{State: lineage.Full, Key: key(2)}
	plan := func() *Plan {
		ages := AgesOf(v, members, AgeLimits{MaxAbsence: time.Minute, RollbackMargin: time.Minute})
		return NewPlan(SeparationsByHistory(members, time.Minute).WithAges(ages), v, table, reports)
	}

	p := plan()
	part := &p.Partitions[pid]
	if !slices.Equal(part.SetAside, row[:1]) || !slices.Equal(part.WriteSet, row[1:]) ||
		part.FinalMaster != row[1] || len(part.DropAsTooOld)+len(part.Spares) > 0 {
		t.Errorf("row %v has the plan %+v; want it placed without the first member", row, part)
	}
	if got := p.ReplicaAfterCommit(pid, row[0], old); got != old {
		t.Errorf("the old replica becomes %+v, want it unchanged", got)
	}
}

func TestViewsCountAsMergedOnlyWithoutAFork(t *testing.T) {
	v := newView(2, nil)
	v.Key = key(9)
	member := func(service, merged uint64, history ...cluster.ViewKey) *MemberReport {
		return &MemberReport{History: history, Settings: &Settings{Absences: &Absences{ServiceTimeMS: service},
			DataAge: &DataAge{MergedUpToView: merged}}}
	}
	f := func(name string, other *MemberReport, want uint64, remembered ...LastView) {
		t.Helper()
		longest := member(100, 8, key(7), key(8))
		longest.Settings.DataAge.LastViews = remembered
		if got := MergedUpToView(v, []*MemberReport{longest, other}); got != want {
			t.Errorf("%s: merged up to view %d, want %d", name, got, want)
		}
	}
	left := LastView{Node: v.Members[1].Node, MergedUpToView: 3}
	f("a member that continues", member(90, 8, key(7), key(8)), 9)
	f("a new node", member(0, 0), 9)
	f("a node that was down", member(10, 3, key(3)), 9, left)
	f("a node that was isolated", member(10, 5, key(3), key(5)), 3, left)
	f("a member whose merge is unfinished", member(90, 3, key(3), key(5), key(8)), 3)
}

// Two members have returned from a long network partition, in which they reached view 8. The second
// one crashed before it stored the decision on its replica. The third member stayed in the cluster.
func TestAReplicaFromBeforeAReturnIsMergedOnlyWithItsOwnSide(t *testing.T) {
	const pid = 11
	v := newView(3, nil)
	v.Key = key(12)
	table := NewTable(v, 2)
	row := table.RankedMembers(pid)
	type member struct{ returned, fullIn uint64 } // view counters; zero: never
	f := func(name string, byRow [3]member, wantMaster uint16, wantAside ...uint16) {
		t.Helper()
		age := &DataAge{}
		members, reports := make([]*MemberReport, 3), make([]*Report, 3)
		for i, m := range row {
			age.LastViews = append(age.LastViews, LastView{Node: v.Members[m].Node, ReturnedInView: byRow[i].returned})
			members[m] = &MemberReport{Settings: &Settings{Absences: &Absences{ServiceTimeMS: 1}, DataAge: age}}
			reports[m] = &Report{}
			if counter := byRow[i].fullIn; counter != 0 {
				reports[m].Replicas[pid] = lineage.Replica{State: lineage.Full, Key: key(counter)}
				reports[m].EstablishedViews[pid] = key(counter)
			}
		}
		ages := AgesOf(v, members, AgeLimits{MaxAbsence: time.Minute, RollbackMargin: time.Minute})
		part := NewPlan(SeparationsByHistory(members, time.Minute).WithAges(ages), v, table, reports).Partitions[pid]
		if part.Master != wantMaster || !slices.Equal(part.SetAside, wantAside) {
			t.Errorf("%s: master %d, aside %v; want %d, %v", name, part.Master, part.SetAside, wantMaster, wantAside)
		}
	}
	f("the first member was refilled", [3]member{{9, 10}, {9, 8}, {0, 10}}, row[0], row[1])
	f("both crashed", [3]member{{9, 8}, {9, 7}, {0, 5}}, row[2], row[0], row[1])
	f("only their side has the partition", [3]member{{9, 8}, {9, 7}, {0, 0}}, row[0])
	f("the third member was absent too", [3]member{{9, 8}, {9, 7}, {11, 5}}, row[0], row[2])
}
