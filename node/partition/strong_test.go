package partition

import (
	"testing"

	"headroom/node/lineage"
)

func TestAViewThatOnlyAMinoritySealedOutdatesNoReplica(t *testing.T) {
	// Each of five voters reports the newest sealed View that it knows. Only the first has a replica.
	for name, c := range map[string]struct {
		replica lineage.Replica
		sealed  []uint64
		want    bool
	}{
		"one voter sealed the skipped view":      {full(7), []uint64{4, 4, 4, 4, 5}, true},
		"two views were skipped":                 {full(7), []uint64{4, 4, 3, 5, 6}, true},
		"a majority sealed the skipped view":     {full(7), []uint64{4, 4, 5, 5, 5}, false},
		"a majority may have sealed the earlier": {full(7), []uint64{4, 4, 5, 5, 6}, false},
		"absent voters may have sealed it":       {full(7), []uint64{4, 4, 5}, false},
		"new voters prove nothing":               {full(7), []uint64{4, 4, 0, 0, 5}, false},
		"no later view found the replica full":   {full(4), []uint64{4, 4, 4, 4, 5}, false},
		"the replica is incomplete":              {subset(7), []uint64{4, 4, 4, 4, 5}, false},
	} {
		v := newView(len(c.sealed), nil)
		v.Key = key(9)
		reports := make([]*Report, len(c.sealed))
		for m, counter := range c.sealed {
			reports[m] = &Report{}
			reports[m].EstablishedViews[0] = key(counter)
		}
		reports[0].Replicas[0] = c.replica

		isMajority := func(isSelected func(int) bool) bool {
			votes := 0
			for m := range reports {
				if isSelected(m) {
					votes++
				}
			}
			return votes >= 3
		}
		p := NewStrongPlan(v, NewTable(v, 2), reports, StrongPlanInput{MayServe: true, IsMajority: isMajority})

		if got := p.Partitions[0].Available; got != c.want {
			t.Errorf("%s: Available = %v, want %v", name, got, c.want)
		}
		if got, _ := p.StrongStateAfterCommit(0, 0, c.replica, key(c.sealed[0])); c.want && got != full(9) {
			t.Errorf("%s: the replica after the commit is %v, want %v", name, got, full(9))
		}
	}
}

func TestTheStartOfALossIsUnknownIfItIsForAnyPartition(t *testing.T) {
	f := func(servedUntilMS []int64, wantMS int64) {
		t.Helper()
		v := newView(len(servedUntilMS), nil)
		v.Key = key(9)

		// Partition 0 has no replica. Member m has the only replica of partition m+1, which is outdated.
		reports := make([]*Report, len(servedUntilMS))
		for m := range reports {
			reports[m] = &Report{}
			reports[m].EstablishedViews[0] = key(5)
			reports[m].EstablishedViews[m+1] = key(5)
			reports[m].Replicas[m+1] = full(4)
		}
		p := NewStrongPlan(v, NewTable(v, 2), reports, StrongPlanInput{MayServe: true, ServedUntilMS: servedUntilMS,
			IsMajority: func(func(int) bool) bool { return false }})

		if want := (Loss{Partitions: len(reports) + 1, Empty: 1, SinceMS: wantMS}); p.Loss != want {
			t.Errorf("served until %v: Loss = %+v, want %+v", servedUntilMS, p.Loss, want)
		}
	}
	f([]int64{200, 100, 300}, 100)
	f([]int64{0, 100, 300}, 0)
	f([]int64{100, 0, 300}, 0)
	f([]int64{100, 300, 0}, 0)
}

func TestAStrongPlanPassesOnThatAReplicaMayDiffer(t *testing.T) {
	f := func(onMaster, onReplica lineage.DivergenceReasons, want bool) {
		t.Helper()
		v := newView(2, nil)
		v.Key = key(9)
		table := NewTable(v, 2)
		reports := []*Report{{}, {}}
		for i, reasons := range []lineage.DivergenceReasons{onMaster, onReplica} {
			r := reports[table.Replicas(0)[i]]
			r.Replicas[0], r.EstablishedViews[0], r.MayDiffer[0] = full(8), key(8), reasons
		}

		p := NewStrongPlan(v, table, reports, StrongPlanInput{MayServe: true, IsMajority: func(func(int) bool) bool { return true }})
		if got := p.Partitions[0].HasSuspectReplica; got != want {
			t.Errorf("the master reports %v, and the replica %v: suspect = %v", onMaster, onReplica, got)
		}
	}
	f(0, 0, false)
	f(lineage.WritesInFlight, 0, false)
	f(lineage.Uncompared, 0, true)
	f(0, lineage.Uncompared, true)
	f(lineage.WritesInFlight, lineage.WritesInFlight, true)
}
