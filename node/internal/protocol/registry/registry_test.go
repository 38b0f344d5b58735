package registry

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/google/go-cmp/cmp"

	"headroom/node/cluster"
)

// randomRecords returns records in which, as in a cluster, a node's view determines its address and settings.
func randomRecords(r *rand.Rand) Records {
	rs := Records{}
	for range r.IntN(6) {
		view := r.Uint64N(4)
		s := Settings{EvictsLRU: view == 1, AutoRevives: view == 2, NeverEvicts: view == 3, RF: uint32(view), DefaultTTL: 60}
		rs[cluster.NodeID(1+r.IntN(4))] = Record{
			Revision: Revision(r.IntN(7)), LastView: view, Presence: Presence(r.IntN(4)), Addr: fmt.Sprint("host", view),
			Settings: map[string]Settings{"users": s},
			Standing: Standing{
				Directory: view, FormerDirectories: []uint64{view + 1}, Provisional: view == 1, Outvoted: view == 2,
				Forced: view, Overruled: 1,
			},
		}
	}
	return rs
}

func TestMergesAgreeInAnyOrderAndKeepTheNewestIntent(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	for range 300 {
		a, b, c := randomRecords(r), randomRecords(r), randomRecords(r)
		merged := Merge(a, b, c)
		if diff := cmp.Diff(merged, Merge(Merge(c, a), Merge(b, a))); diff != "" {
			t.Fatal(diff)
		}
		for id, got := range merged {
			if want := max(a[id].Revision, b[id].Revision, c[id].Revision); got.Revision != want {
				t.Fatalf("%v has revision %d, want %d", id, got.Revision, want)
			}
		}
	}
}

func TestRecordsSurviveEncodingAndTruncationIsDetected(t *testing.T) {
	r := rand.New(rand.NewPCG(2, 2))
	for range 300 {
		want := randomRecords(r)
		b := want.Encode()
		if got, err := Decode(b); err != nil || !cmp.Equal(got, want) {
			t.Fatalf("got %v, %v; want %v", got, err, want)
		}
		if _, err := Decode(b[:r.IntN(len(b))]); err == nil {
			t.Fatal("truncated records were accepted")
		}
	}
}

func TestARemovalOutlastsAnyNumberOfAbsentNodes(t *testing.T) {
	rs := Records{9999: {Revision: Revision(Removed)}}
	for id := range cluster.NodeID(5000) {
		rs[id] = Record{LastView: 7}
	}
	if got, _ := Decode(rs.Encode()); !got[9999].IsRemoved() || len(got) == len(rs) {
		t.Errorf("%d records are left, and the removed node has %+v", len(got), got[9999])
	}
}

func TestWhichAbsentNodesPreventLRU(t *testing.T) {
	f := func(name string, present cluster.NodeID, absent Record, longGone, want bool) {
		t.Helper()
		absent.Presence, absent.Addr = Absent, "a"
		rs := Records{9: absent}
		for id := range present {
			rs[id] = Record{Settings: map[string]Settings{"cache": {EvictsLRU: true}}}
		}
		if got := rs.Agreed("cache", func(cluster.NodeID) bool { return longGone }).EvictsLRU; got != want {
			t.Errorf("%s: lru applies: %v, want %v", name, got, want)
		}
	}
	withoutLRU := map[string]Settings{"cache": {}}
	f("briefly absent", 2, Record{Settings: withoutLRU}, false, false)
	f("unknown settings", 2, Record{}, false, false)
	f("without the namespace", 2, Record{Settings: map[string]Settings{"other": {}}}, false, true)
	f("removed", 1, Record{Settings: withoutLRU, Revision: Revision(Removed)}, false, true)
	f("long gone and outnumbered", 2, Record{Settings: withoutLRU}, true, true)
	f("long gone", 1, Record{Settings: withoutLRU}, true, false)
}

func TestAMinorityCannotLowerTheReplicationFactor(t *testing.T) {
	rs := Records{}
	for id, rf := range map[cluster.NodeID]uint32{1: 2, 2: 2, 3: 1} {
		rs[id] = Record{Settings: map[string]Settings{"users": {RF: rf}}}
	}
	if got := rs.Agreed("users", nil).RF; got != 2 {
		t.Errorf("the agreed replication factor is %d, want 2", got)
	}
}
