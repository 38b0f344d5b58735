package partition

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"headroom/hack/testmark"
	"headroom/node/cluster"
	"headroom/node/internal/protocol/roster"
	"headroom/node/lineage"
	"headroom/node/wire"
)

// settledReport is what one of n members holds after the last migration: full
// copies of one View where it is a replica, nothing elsewhere.
func settledReport(n int) *MemberReport {
	tab := NewTable(newView(n, nil), 2)
	rep := &Report{}
	for pid := range cluster.Partitions {
		if r := tab.Replicas(pid); r[0] == 0 || r[1] == 0 {
			rep.Replicas[pid] = lineage.Replica{State: lineage.Full, Empty: pid%3 == 0, Key: key(1_000_000)}
		}
		rep.EstablishedViews[pid] = key(1_000_000)
	}
	r := &MemberReport{Namespaces: []NamespaceReport{{Name: "test", RF: 2, Report: rep}}}
	for i := range uint64(MaxHistory) {
		r.History = append(r.History, key(1_000_000-i))
	}
	return r
}

// randomReport has few or many distinct values per column.
func randomReport(rng *rand.Rand) *MemberReport {
	r := &MemberReport{}
	for range rng.IntN(MaxHistory) {
		r.HistoryAgesSec = append(r.HistoryAgesSec, rng.Uint32()>>rng.IntN(32))
		r.History = append(r.History, cluster.ViewKey{Counter: rng.Uint64() >> rng.IntN(64),
			Proposer: cluster.NodeID(rng.Uint64()), Inc: cluster.Incarnation(rng.Uint32())})
	}
	for i := range rng.IntN(3) {
		keys := uint64(1) << rng.IntN(13)
		rep := &Report{}
		for pid := range cluster.Partitions {
			if s := lineage.State(rng.IntN(4)); s != lineage.None {
				rep.Replicas[pid] = lineage.Replica{State: s, Empty: rng.IntN(2) == 0, Key: key(1 + rng.Uint64N(keys))}
			}
			rep.EstablishedViews[pid] = key(rng.Uint64N(keys))
			rep.Lineages[pid] = randomLineage(rng, keys)
		}
		for range rng.IntN(3) * rng.IntN(1000) {
			rep.MayDiffer[rng.IntN(cluster.Partitions)] = lineage.DivergenceReasons(rng.IntN(4))
		}
		r.Namespaces = append(r.Namespaces, NamespaceReport{Name: strings.Repeat("n", i), RF: 1 + rng.IntN(4), Report: rep})
	}
	return r
}

func TestMemberReportRoundTrips(t *testing.T) {
	testmark.Slow(t)
	rng := rand.New(rand.NewPCG(7, 8))
	for i := range 30 {
		want := randomReport(rng)
		got, err := ParseMemberReport(want.Append(nil))
		if err != nil {
			t.Fatalf("report %d: %v", i, err)
		}
		if diff := cmp.Diff(want.History, got.History); diff != "" {
			t.Fatalf("report %d: history differs:\n%s", i, diff)
		}
		if diff := cmp.Diff(want.HistoryAgesSec, got.HistoryAgesSec); diff != "" {
			t.Fatalf("report %d: ages differ:\n%s", i, diff)
		}
		for j, n := range want.Namespaces {
			if g := got.Namespaces[j]; g.Name != n.Name || g.RF != n.RF || *g.Report != *n.Report {
				t.Fatalf("report %d: namespace %q differs", i, n.Name)
			}
		}
	}
}

func TestSettledReportIsSmall(t *testing.T) {
	b := settledReport(8).Append(nil)
	t.Logf("settled member of 8: %d bytes", len(b))
	if len(b) > 2<<10 {
		t.Errorf("a settled member reports %d bytes, want at most 2 KiB", len(b))
	}
}

func TestReportsOfALargeClusterGrowWithWhatAMemberHolds(t *testing.T) {
	for n, most := range map[int]int{8: 1600, 32: 900, 128: 600} {
		r := settledReport(n)
		r.History = nil
		b := r.Append(nil)
		t.Logf("settled member of %d: %d bytes", n, len(b))
		if len(b) > most {
			t.Errorf("a settled member of %d reports %d bytes, want at most %d", n, len(b), most)
		}
		if got, err := ParseMemberReport(b); err != nil || *got.Namespaces[0].Report != *r.Namespaces[0].Report {
			t.Errorf("the report of a member of %d does not come back: %v", n, err)
		}
	}
}

func TestNilReportAndCopiesInStateNoneAreSentAsNothing(t *testing.T) {
	rep := &Report{}
	rep.Replicas[5] = lineage.Replica{State: lineage.None, Empty: true, Key: key(3)}
	r := &MemberReport{Namespaces: []NamespaceReport{{Name: "a", RF: 1}, {Name: "b", RF: 1, Report: rep}}}
	got, err := ParseMemberReport(r.Append(nil))
	if err != nil {
		t.Fatal(err)
	}
	for _, n := range got.Namespaces {
		if *n.Report != (Report{}) {
			t.Errorf("namespace %q holds something", n.Name)
		}
	}
}

// Release 0.10 expects the votes in this form.
func TestVotesFollowAsANamespaceOfTheirOwn(t *testing.T) {
	r := settledReport(4)
	r.History = nil
	r.Namespaces = append(r.Namespaces, NamespaceReport{Name: "bank", RF: 2, Report: r.Namespaces[0].Report})
	plain := r.Append(nil)
	bank := &r.Namespaces[1]
	for voters := range roster.MaxVoters {
		bank.VoterState, bank.RosterRequest = &roster.VoterState{DataDirID: 7, SealedView: key(3)}, nil
		for i := range voters {
			bank.VoterState.SealedByVoters = append(bank.VoterState.SealedByVoters,
				roster.SealedByVoter{Voter: roster.Voter{Node: cluster.NodeID(1 + i), DataDirID: 1 << 63}, SealedView: key(2)})
			bank.RosterRequest = &roster.ChangeRequest{ID: 5, Nodes: []cluster.NodeID{1, 2}}
		}
		b := r.Append(nil)
		if got, err := ParseMemberReport(b); err != nil || !reflect.DeepEqual(got.Namespaces, r.Namespaces) {
			t.Fatalf("%d voters: the votes do not come back: %v", voters, err)
		}
		if b[1] != 3 || !bytes.Equal(b[2:len(plain)], plain[2:]) {
			t.Fatalf("%d voters: the votes change the real namespaces", voters)
		}
	}
}

func TestHistoryIsCutToItsLimit(t *testing.T) {
	r := &MemberReport{History: make([]cluster.ViewKey, MaxHistory+5)}
	got, err := ParseMemberReport(r.Append(nil))
	if err != nil || len(got.History) != MaxHistory {
		t.Errorf("history of %d keys arrives as %v, %v", len(r.History), got, err)
	}
}

func TestMalformedReportsAreRefused(t *testing.T) {
	good := settledReport(4).Append(nil)
	f := func(name string, b []byte) {
		t.Helper()
		if _, err := ParseMemberReport(b); !errors.Is(err, wire.ErrFrame) {
			t.Errorf("%s: error %v, want a malformed frame", name, err)
		}
	}
	f("empty", nil)
	f("trailing byte", append(bytes.Clone(good), 0))
	for cut := 0; cut < len(good); cut += 37 {
		f("truncated", good[:cut])
	}
	head := []byte{0, 1, 1, 'n', 2, 0}      // no history, one namespace "n", RF 2, no flag
	established := []byte{1, 0, 0, 0, 1, 0} // and the lineages
	column := func(b ...byte) []byte { return append(append(bytes.Clone(head), b...), established...) }
	if _, err := ParseMemberReport(column(1, 0)); err != nil {
		t.Errorf("the smallest report: %v", err)
	}
	f("no dictionary", column(0))
	f("state out of range", column(1, 4, 1, 1, 1))
	f("full copy of no view", column(1, 1, 0, 0, 0))
	f("empty copy in state none", column(1, emptyBit, 1, 1, 1))
	f("unused value", column(append([]byte{2, 0, 1, 1, 1, 1}, make([]byte, 512)...)...))
	f("values out of order", column(append([]byte{2, 0, 1, 1, 1, 1}, bytes.Repeat([]byte{0xfd}, 512)...)...))
	f("RF 0", append([]byte{0, 1, 1, 'n', 0, 0, 1, 0}, established...))
	f("unknown flag", append([]byte{0, 1, 1, 'n', 2, 4, 1, 0}, established...))
	f("place beyond the last partition", column(0, 2, 0, 1, 1, 1, 1, 1, 0x80, 0x20))
	f("name too long", append([]byte{0, 1, MaxNamespaceNameBytes + 1}, make([]byte, 600)...))
	f("too many namespaces", append([]byte{0, MaxNamespaces + 1}, make([]byte, 600)...))
}

func FuzzMemberReport(f *testing.F) {
	rng := rand.New(rand.NewPCG(9, 10))
	f.Add([]byte{0, 0})
	f.Add([]byte{0, 1, 1, 'n', 2, 0, 1, 0, 1, 0, 0, 0, 1, 0})
	f.Add(settledReport(64).Append(nil))
	f.Add(settledReport(4).Append(nil))
	f.Add(randomReport(rng).Append(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		r, err := ParseMemberReport(b)
		if err != nil {
			return
		}
		if again, err := ParseMemberReport(r.Append(nil)); err != nil || !reflect.DeepEqual(again, r) {
			t.Errorf("%d bytes decode to what does not encode and decode to the same: %v", len(b), err)
		}
	})
}

func BenchmarkMemberReport(b *testing.B) {
	r := settledReport(8)
	bytes := r.Append(nil)
	b.Run("append", func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			r.Append(bytes[:0])
		}
	})
	b.Run("parse", func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			if _, err := ParseMemberReport(bytes); err != nil {
				b.Fatal(err)
			}
		}
	})
}

// randomLineage is that of a copy that went through a few of some Views.
func randomLineage(rng *rand.Rand, views uint64) (v lineage.Views) {
	for range rng.IntN(3) {
		k := key(1 + rng.Uint64N(views))
		v = v.Merge(lineage.Views("").WithView(k, []cluster.Member{{Node: k.Proposer}}))
	}
	return v
}
