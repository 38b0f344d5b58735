package origin

import (
	"math"
	"reflect"
	"slices"
	"testing"

	"headroom/node/wire"
)

func TestConflict(t *testing.T) {
	f := func(a, b Origin, want Hazard) {
		t.Helper()
		got, byA := Conflict(&a, &b)
		back, byB := Conflict(&b, &a)
		if got != want || back != want || byB || !byA && want != HazardNone && want != HazardRosters && want != HazardIndependence {
			t.Errorf("Conflict(%+v, %+v) = %v, %v and in reverse %v, %v; want %v, caused by the first", a, b, got, byA, back, byB, want)
		}
	}
	sessions := Origin{OldestWriteMS: 5000, EarliestExpiry: 90}
	f(Origin{OldestWriteMS: 6000}, sessions, HazardNone)
	f(Origin{EvictedUpToMS: 5000, EvictedExpiry: 90}, sessions, HazardEviction)
	f(Origin{EvictedUpToMS: 4999, EvictedExpiry: 90}, sessions, HazardNone)
	f(Origin{EvictedUpToMS: 5000, EvictedExpiry: 89}, sessions, HazardNone)
	f(Origin{EvictedUpToMS: 5000, EvictedExpiry: 90}, Origin{OldestWriteMS: 1}, HazardNone) // no record has a TTL
	f(*Parse((&Origin{EvictedUpToMS: 5000, EvictedWithoutTTL: true}).Append(nil)), Origin{OldestWriteMS: 1}, HazardEviction)
	f(Origin{TruncatedUpToMS: 5000}, sessions, HazardTruncation)
	f(Origin{TruncatedUpToMS: 4999}, sessions, HazardNone)
	f(Origin{OldestWriteMS: 1, NewestLoadedWriteMS: 5000}, sessions, HazardOverwrite)
	f(Origin{OldestWriteMS: 1, NewestLoadedWriteMS: 4999}, sessions, HazardNone)
	f(Origin{RevokedMS: 5000}, sessions, HazardRevocation)
	f(Origin{RevokedMS: 4999}, sessions, HazardNone)
	f(Origin{RevokedMS: 5000}, Origin{MultiNodeSinceMS: 4000}, HazardNone)
	settled, established := Origin{OldestWriteMS: 1, FinishedForming: true}, Origin{OldestWriteMS: 1, HadDurableMember: true}
	f(settled, settled, HazardIndependence)
	f(established, established, HazardIndependence)
	f(settled, established, HazardNone) // the second lacks a seed, and the first has no data directory
	f(settled, sessions, HazardNone)
	f(established, Origin{FinishedForming: true, HadDurableMember: true}, HazardNone)
	f(Origin{HasRoster: true}, Origin{HasRoster: true}, HazardRosters)
	f(Origin{HasRoster: true}, sessions, HazardNone)
	f(Origin{OldestWriteMS: 1, MayLackPartitions: true}, sessions, HazardUnavailable)
	f(Origin{MayLackPartitions: true}, sessions, HazardNone)
	everything := Origin{OldestWriteMS: 1, EarliestExpiry: 1, MultiNodeSinceMS: 1, MayLackPartitions: true, HasRoster: true,
		EvictedUpToMS: 9, EvictedExpiry: 9, TruncatedUpToMS: 9, NewestLoadedWriteMS: 9, RevokedMS: 9}
	f(everything, Origin{IDs: []uint64{1}, MayLackPartitions: true}, HazardNone) // a node that has only ever been alone and empty
}

func TestMerge(t *testing.T) {
	of := func(oldestMS int64, ids ...uint64) Member {
		return Member{Origin: Origin{IDs: ids, OldestWriteMS: oldestMS}}
	}
	f := func(ids []uint64, abandons []bool, members ...Member) {
		t.Helper()
		m := Merge(members, func(int, int) bool { return false }, 99)
		if !slices.Equal(m.Origin.IDs, ids) || !slices.Equal(m.AbandonsCluster, abandons) {
			t.Errorf("Merge(%+v) has the IDs %v and abandons %v; want %v and %v", members, m.Origin.IDs, m.AbandonsCluster, ids, abandons)
		}
	}
	f([]uint64{99}, []bool{false, false}, of(0), of(0))
	f([]uint64{1}, []bool{false, false}, of(0), of(0, 1))
	f([]uint64{2}, []bool{true, false}, of(0, 1), of(5, 2))
	f([]uint64{2}, []bool{true, false, false}, of(0, 1), of(0, 2), of(0, 2))
	survivor := of(0, 1)
	survivor.HasSuccessor = true
	f([]uint64{1}, []bool{true, true, false}, of(0, 2), of(0, 2), survivor)
	f([]uint64{2}, []bool{false, true}, of(5, 2), survivor)
	f([]uint64{2, 1}, []bool{false, false}, of(7, 1), of(5, 2))
	f([]uint64{1, 3, 2}, []bool{false, false, false}, of(5, 1), of(0, 3), of(0, 1, 2, 3))
	f([]uint64{1, 8, 2, 3, 4, 5, 6}, []bool{false, false}, of(9, 8), of(5, 1, 2, 3, 4, 5, 6, 7))
}

func TestTheRestartOfOneMemberIsNoRestartOfTheHistory(t *testing.T) {
	f := func(running bool, wantMS int64) {
		t.Helper()
		m := Merge([]Member{{Origin: Origin{IDs: []uint64{1}, OldestWriteMS: 1, NewestLoadedWriteMS: 10, RevokedMS: 10}, Running: running},
			{Origin: Origin{IDs: []uint64{1}, OldestWriteMS: 1, NewestLoadedWriteMS: 20, RevokedMS: 20}}},
			func(int, int) bool { return false }, 99)
		if m.Origin.NewestLoadedWriteMS != wantMS || m.Origin.RevokedMS != wantMS {
			t.Errorf("running %v: got %+v, want NewestLoadedWriteMS and RevokedMS %d", running, m.Origin, wantMS)
		}
	}
	f(true, 10)
	f(false, 20)
}

func FuzzParse(f *testing.F) {
	largest := Origin{IDs: make([]uint64, MaxIDs), Legacy: true, MayLackPartitions: true, HasRoster: true,
		FinishedForming: true, HadDurableMember: true,
		EarliestExpiry: 1, EvictedExpiry: math.MaxUint32}
	for _, ms := range largest.timeFields() {
		*ms = maxEncodedMS
	}
	if got := Parse(largest.Append(nil)); !reflect.DeepEqual(got, &largest) {
		f.Errorf("Parse(Append(%+v)) = %+v", largest, got)
	}
	f.Add(largest.Append(nil))
	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, b []byte) {
		o := Parse(b)
		if o == nil {
			return
		}
		if again := o.Append(nil); len(again) > wire.MaxOriginBytes || !reflect.DeepEqual(Parse(again), o) {
			t.Errorf("%+v takes %d bytes, and is parsed as %+v", o, len(again), Parse(again))
		}
	})
}
