package member

import (
	"log/slog"
	"math/rand/v2"
	"testing"

	"headroom/node/cluster"
	"headroom/node/disk/faulty"
	"headroom/node/internal/protocol/membership"
	"headroom/node/partition"
	"headroom/node/storage"
)

// After a downgrade, release 0.4 rewrites node.times without the dataAges, and leaves the provenance
// file as it was.
func TestAProvenanceFromBeforeADowngradeIsNotTrusted(t *testing.T) {
	stored := partition.Provenance{Founded: 1}
	f := func(release string, times []byte, want partition.Provenance) {
		t.Helper()
		dir := faulty.NewDir()
		if err := writeChecked(dir, timesFile, timesMagic, times); err != nil {
			t.Fatal(err)
		}
		n := New(Config{Node: 1, Inc: 1, Dir: dir, Host: &alone{now: 1}, Log: slog.New(slog.DiscardHandler),
			Rand: func() *rand.Rand { return rand.New(rand.NewPCG(1, 1)) }})
		store, err := storage.Open(storage.Config{})
		if err != nil {
			t.Fatal(err)
		}
		defer store.Close()
		s, err := n.Open(SpaceConfig{Name: "default", RF: 2, Store: store})
		if err != nil {
			t.Fatal(err)
		}
		s.provenance.shared.Store(&stored)
		n.loadTimes(&membership.State{View: cluster.View{Key: cluster.ViewKey{Counter: 9, Proposer: 1}}})
		if got := s.provenance.current(); *got != want {
			t.Errorf("after %s: founded in view %d, deleted in view %d; want %d and %d",
				release, got.Founded, got.Deleted, want.Founded, want.Deleted)
		}
	}
	a := &absences{ages: dataAges{lastViews: map[cluster.NodeID]partition.LastView{1: {Node: 1, Counter: 9}}}}
	times := a.append(make([]byte, 8))
	f("this release", times, stored)
	f("release 0.4", times[:len(times)-len(a.ages.append(nil))], partition.Provenance{Founded: 9, Deleted: 9})
}
