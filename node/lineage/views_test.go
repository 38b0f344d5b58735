package lineage

import (
	"slices"
	"testing"

	"headroom/node/cluster"
	"headroom/node/hlc"
	"headroom/node/record"
	"headroom/node/wire"
)

// view is a View of the given nodes, whose proposer is the first.
func view(counter uint64, nodes ...cluster.NodeID) *cluster.View {
	v := &cluster.View{Key: cluster.ViewKey{Counter: counter, Proposer: nodes[0], Inc: 1}}
	for _, n := range nodes {
		v.Members = append(v.Members, cluster.Member{Node: n, Inc: 1})
	}
	return v
}

func version(regime uint32, stamp hlc.Stamp, node cluster.NodeID) record.Version {
	return record.Version{Regime: regime, Stamp: stamp, Node: node}
}

// conflicts checks of versions of copies with these lineages whether they conflict.
func conflicts(t *testing.T, ours, theirs Views) func(name string, a, b record.Version, want bool) {
	return func(name string, a, b record.Version, want bool) {
		t.Helper()
		if got := NewConflictDetector(ours, theirs, cluster.ViewKey{}, nil).Conflict(&record.Digest{}, a, b); got != want {
			t.Errorf("%s: a conflict: %v, want %v", name, got, want)
		}
	}
}

func TestVersionsConflictIfNeitherCopyWentThroughTheViewOfTheOther(t *testing.T) {
	// All until View 3; then 3 and 1 in 5, 2 alone in 5 and 6.
	f := conflicts(t, through(view(1, 3, 2, 1), view(3, 3, 2, 1), view(5, 3, 1)),
		through(view(1, 3, 2, 1), view(3, 3, 2, 1), view(5, 2), view(6, 2)))
	f("each side wrote", version(5, 10, 1), version(6, 9, 2), true)
	f("each side wrote in a View of the same counter", version(5, 10, 3), version(5, 11, 2), true)
	f("theirs is from before", version(5, 10, 1), version(3, 9, 2), false)
	f("ours is from before", version(1, 8, 3), version(6, 9, 2), false)
	f("one write", version(5, 10, 1), version(6, 10, 1), false)
	f("both are older than the lineages, which meet", version(0, 5, 1), version(0, 6, 2), false)
	f("ours was lifted, and may be of either side", version(6, 10, 1), version(5, 9, 2), true)
}

func TestAWriteOfTheViewThatMergesKnowsWhatTheOtherCopyHolds(t *testing.T) {
	merge := view(7, 3, 2, 1)
	ours, theirs := through(view(3, 3, 2, 1), view(5, 3, 1), merge), through(view(3, 3, 2, 1), view(6, 2))
	s := NewConflictDetector(ours, theirs, merge.Key, merge.Members)
	key := &record.Digest{}
	if s.Conflict(key, version(7, 20, 3), version(6, 10, 2)) || !s.Conflict(key, version(5, 20, 3), version(6, 10, 2)) {
		t.Error("want a conflict with what was written before the merge, and none with what was written in it")
	}
}

// Node 3 wrote in View 6, and its merge with node 1 has raised that version to View 7. Node 2 wrote later.
func TestARaisedVersionConflictsWithALaterOne(t *testing.T) {
	shared, merge, next := view(3, 3, 2, 1), view(7, 3, 2, 1), view(8, 3, 2, 1)
	raised, later := version(7, 10, 3), version(5, 20, 2)
	f := func(name string, ours, theirs Views, in *cluster.View) {
		t.Helper()
		if !NewConflictDetector(ours, theirs, in.Key, in.Members).Conflict(&record.Digest{}, raised, later) {
			t.Errorf("%s: no conflict", name)
		}
	}
	f("in the same View", through(shared, view(6, 3), merge), through(shared, view(5, 2)), merge)
	f("in the next View", through(shared, view(6, 3), merge, next), through(shared, view(5, 2), merge), next)
}

// 4 and 2 parted from 3 and 1. Then 4 took in what 3 had, and now it meets 2, whose write
// of the time before that 4 never saw.
func TestWhatACopyHasTakenInWasNotKnownToTheWritersBefore(t *testing.T) {
	side := through(view(1, 4, 3, 2, 1), view(2, 4, 2))
	ours := side.Merge(through(view(1, 4, 3, 2, 1), view(2, 3, 1))).WithView(view(3, 4, 3, 1).Key, view(3, 4, 3, 1).Members)
	conflicts(t, ours, side)("taken in, and written by 2 before", version(2, 10, 1), version(2, 20, 2), true)
}

func TestAbsorbedCopiesAreKnown(t *testing.T) {
	theirs := through(view(3, 3, 2, 1), view(6, 2))
	f := conflicts(t, through(view(3, 3, 2, 1), view(5, 3, 1), view(7, 3, 2, 1)).Merge(theirs), theirs)
	f("lifted", version(6, 35, 1), version(6, 30, 2), false)
	f("written after the merge", version(7, 25, 3), version(6, 30, 2), false)
}

// through is the lineage of a copy that went through the given Views.
func through(views ...*cluster.View) (v Views) {
	for _, x := range views {
		v = v.WithView(x.Key, x.Members)
	}
	return v
}

func TestAWriteThatWasNotAcknowledgedIsNotKnownToWhoAbsorbedItsView(t *testing.T) {
	// 1 and 2 in View 6, or 7, wrote on 1 alone; then 3 absorbed 2, and meets 1.
	for _, counter := range []uint64{6, 7} {
		side := through(view(3, 3, 2, 1), view(counter, 2, 1))
		ours := through(view(3, 3, 2, 1), view(6, 3), view(8, 3, 2)).Merge(side)
		conflicts(t, ours, side)("not acknowledged", version(6, 20, 3), version(uint32(counter), 30, 1), true)
	}
}

// An earlier release also lists Views of which a copy has a part, and since when.
func TestALineageOfAnEarlierReleaseIsRead(t *testing.T) {
	v := Views("\x08\x02\x01\x06\x00" + "\x11\x02\x01\x06\x00" + "\x1c\x02\x01\x06\x05") // few, some, all of Views 1, 2, 3
	want := []viewEntry{{key: cluster.ViewKey{Counter: 3, Proposer: 2, Inc: 1}, memberBits: 6, merged: true}}
	if got := v.entries(); !v.Valid() || !slices.Equal(got, want) {
		t.Errorf("valid %v, %+v; want %+v", v.Valid(), got, want)
	}
}

func TestLineagesAreBoundedAndUnique(t *testing.T) {
	var l Views
	for c := range uint64(3 * MaxViews) {
		l = l.WithView(view(c+1, 2, 1).Key, view(c+1, 2, 1).Members)
	}
	if n := len(l.entries()); n != MaxViews || !l.Valid() || len(l) > MaxViewsBytes {
		t.Errorf("%d Views in %d bytes, valid %v; want %d, the newest", n, len(l), l.Valid(), MaxViews)
	}
	for _, bad := range []Views{l + "\x01", l[:len(l)-1], l[5:] + l[:5], "\x0f\x01\x01\x01"} {
		if bad.Valid() {
			t.Errorf("a damaged lineage of %d bytes counts as valid", len(bad))
		}
	}
}

func TestALineageKeepsTheViewOfAPurge(t *testing.T) {
	purge, other := view(5, 2, 1), view(6, 3)
	l := through(purge)
	for c := range uint64(2 * MaxViews) {
		l = l.WithView(view(c+10, 2, 1).Key, purge.Members, purge.Key)
	}
	l = l.Merge(through(other, view(7, 3)), purge.Key, other.Key)

	for _, c := range []struct {
		name             string
		l                Views
		key              cluster.ViewKey
		listed, tookPart bool
	}{
		{"its own", l, purge.Key, true, true},
		{"a merged one", l, other.Key, true, false},
		{"another view", l, view(7, 3).Key, false, false},
		{"in a copy", Views("").Merge(l, purge.Key), purge.Key, true, false},
		{"when it is not kept", l.WithView(view(99, 2, 1).Key, purge.Members), purge.Key, false, false},
	} {
		if listed, tookPart := c.l.Contains(c.key); listed != c.listed || tookPart != c.tookPart || !c.l.Valid() {
			t.Errorf("%s: listed %v, took part %v, valid %v", c.name, listed, tookPart, c.l.Valid())
		}
	}

	// Other rules take the oldest entry for the start of an unbroken history.
	if list := l.entries(); len(list) != MaxViews-2 || list[0].key.Counter != 10+MaxViews+2 {
		t.Errorf("%d entries begin with %v", len(list), list[0].key)
	}
}

func TestAPurgeReplacesOnlyThoseThatItIncludes(t *testing.T) {
	purge := func(counter uint64, node cluster.NodeID, upTo map[cluster.NodeID]uint64) Purge {
		upTo[node] = counter
		return Purge{View: view(counter, node).Key, MergedUpTo: upTo}
	}
	first, otherSide := purge(5, 1, map[cluster.NodeID]uint64{2: 3}), purge(4, 2, map[cluster.NodeID]uint64{1: 3})
	second, afterMerge := purge(6, 1, map[cluster.NodeID]uint64{2: 3}), purge(9, 1, map[cluster.NodeID]uint64{2: 4})

	var list Purges
	add := func(r Purge, want ...uint64) {
		t.Helper()
		list, _ = list.NotIncludedIn(&r).With(r)
		in := wire.NewReader(list.Append(nil))
		var got []uint64
		for _, r := range ReadPurges(&in) {
			got = append(got, r.View.Counter)
		}
		if err := in.Done(); err != nil || !slices.Equal(got, want) {
			t.Errorf("with purge %d: %v, %v; want %v", r.View.Counter, got, err, want)
		}
	}
	add(first, 5)
	add(first, 5)
	add(otherSide, 4, 5)
	add(second, 4, 6)
	add(afterMerge, 9)

	for side := range cluster.NodeID(2 * maxPurges) {
		list, _ = list.With(purge(10+uint64(side), 10+side, map[cluster.NodeID]uint64{1: 3}))
	}
	add(first, 18, 19, 20, 21, 22, 23, 24, 25)
	if _, forgotten := list.With(purge(30, 30, map[cluster.NodeID]uint64{1: 3})); forgotten != 18 {
		t.Errorf("a full list has forgotten purge %d, want 18", forgotten)
	}
}
