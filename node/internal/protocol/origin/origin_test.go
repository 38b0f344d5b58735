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
		if got != want || back != want || byB || !byA && want != None && want != Rosters && want != Independence {
			t.Errorf("Conflict(%+v, %+v) = %v, %v and in reverse %v, %v; want %v, caused by the first", a, b, got, byA, back, byB, want)
		}
	}
	sessions := Origin{OldestMS: 5000, Expiry: 90}
	f(Origin{OldestMS: 6000}, sessions, None)
	f(Origin{EvictedMS: 5000, EvictedExpiry: 90}, sessions, Eviction)
	f(Origin{EvictedMS: 4999, EvictedExpiry: 90}, sessions, None)
	f(Origin{EvictedMS: 5000, EvictedExpiry: 89}, sessions, None)
	f(Origin{EvictedMS: 5000, EvictedExpiry: 90}, Origin{OldestMS: 1}, None) // no record has a TTL
	f(Origin{TruncatedMS: 5000}, sessions, Truncation)
	f(Origin{TruncatedMS: 4999}, sessions, None)
	f(Origin{OldestMS: 1, LoadedMS: 5000}, sessions, Overwrite)
	f(Origin{OldestMS: 1, LoadedMS: 4999}, sessions, None)
	f(Origin{RevokedMS: 5000}, sessions, Revocation)
	f(Origin{RevokedMS: 4999}, sessions, None)
	f(Origin{RevokedMS: 5000}, Origin{SharedMS: 4000}, None)
	settled, established := Origin{OldestMS: 1, Settled: true}, Origin{OldestMS: 1, Established: true}
	f(settled, settled, Independence)
	f(established, established, Independence)
	f(settled, established, None) // the second lacks a seed, and the first has no data directory
	f(settled, sessions, None)
	f(established, Origin{Settled: true, Established: true}, None)
	f(Origin{Roster: true}, Origin{Roster: true}, Rosters)
	f(Origin{Roster: true}, sessions, None)
	f(Origin{OldestMS: 1, Incomplete: true}, sessions, Unavailable)
	f(Origin{Incomplete: true}, sessions, None)
	everything := Origin{OldestMS: 1, Expiry: 1, SharedMS: 1, Incomplete: true, Roster: true,
		EvictedMS: 9, EvictedExpiry: 9, TruncatedMS: 9, LoadedMS: 9, RevokedMS: 9}
	f(everything, Origin{IDs: []uint64{1}, Incomplete: true}, None) // a node that has only ever been alone and empty
}

func TestMerge(t *testing.T) {
	of := func(oldestMS int64, ids ...uint64) Member {
		return Member{Origin: Origin{IDs: ids, OldestMS: oldestMS}}
	}
	f := func(ids []uint64, abandons []bool, members ...Member) {
		t.Helper()
		m := Merge(members, func(int, int) bool { return false }, 99)
		if !slices.Equal(m.Origin.IDs, ids) || !slices.Equal(m.Abandons, abandons) {
			t.Errorf("Merge(%+v) has the IDs %v and abandons %v; want %v and %v", members, m.Origin.IDs, m.Abandons, ids, abandons)
		}
	}
	f([]uint64{99}, []bool{false, false}, of(0), of(0))
	f([]uint64{1}, []bool{false, false}, of(0), of(0, 1))
	f([]uint64{2}, []bool{true, false}, of(0, 1), of(5, 2))
	f([]uint64{2}, []bool{true, false, false}, of(0, 1), of(0, 2), of(0, 2))
	f([]uint64{2, 1}, []bool{false, false}, of(7, 1), of(5, 2))
	f([]uint64{1, 3, 2}, []bool{false, false, false}, of(5, 1), of(0, 3), of(0, 1, 2, 3))
	f([]uint64{1, 8, 2, 3, 4, 5, 6}, []bool{false, false}, of(9, 8), of(5, 1, 2, 3, 4, 5, 6, 7))
}

func TestTheRestartOfOneMemberIsNoRestartOfTheHistory(t *testing.T) {
	f := func(running bool, wantMS int64) {
		t.Helper()
		m := Merge([]Member{{Origin{IDs: []uint64{1}, OldestMS: 1, LoadedMS: 10, RevokedMS: 10}, running},
			{Origin{IDs: []uint64{1}, OldestMS: 1, LoadedMS: 20, RevokedMS: 20}, false}}, func(int, int) bool { return false }, 99)
		if m.Origin.LoadedMS != wantMS || m.Origin.RevokedMS != wantMS {
			t.Errorf("running %v: got %+v, want LoadedMS and RevokedMS %d", running, m.Origin, wantMS)
		}
	}
	f(true, 10)
	f(false, 20)
}

func FuzzParse(f *testing.F) {
	largest := Origin{IDs: make([]uint64, MaxIDs), Legacy: true, Incomplete: true, Roster: true, Settled: true, Established: true,
		Expiry: 1, EvictedExpiry: math.MaxUint32}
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
		if again := o.Append(nil); len(again) > wire.MaxOrigin || !reflect.DeepEqual(Parse(again), o) {
			t.Errorf("%+v takes %d bytes, and is parsed as %+v", o, len(again), Parse(again))
		}
	})
}
