package lineage

import (
	"testing"

	"headroom/node/hlc"
	"headroom/node/record"
)

func TestAVersionCountsOnceWhoeverMeetsIt(t *testing.T) {
	var n DiscardCounter
	d := record.Digest{1}
	v := record.Version{Regime: 3, Stamp: 9, Node: 2}
	lifted := record.Version{Regime: 5, Stamp: 9, Node: 2}
	if !n.Add(d, v, CauseAccess) || n.Add(d, v, CauseMerge) || n.Add(d, lifted, CauseMerge) {
		t.Error("a version that a request has met counts again")
	}
	if !n.Add(record.Digest{2}, v, CauseMerge) || !n.Add(d, record.Version{Regime: 3, Stamp: 9, Node: 1}, CauseMerge) {
		t.Error("a version of another record or writer does not count")
	}
	if n.Count(CauseMerge) != 2 || n.Count(CauseAccess) != 1 {
		t.Errorf("%d by merge and %d by access, want 2 and 1", n.Count(CauseMerge), n.Count(CauseAccess))
	}
}

func TestWhatIsRememberedOfDiscardedVersionsIsBounded(t *testing.T) {
	var n DiscardCounter
	for i := range 5 * maxRecentVersions {
		n.Add(record.Digest{}, record.Version{Stamp: hlc.Stamp(i + 1)}, CauseMerge)
		if len(n.recent)+len(n.older) > 2*maxRecentVersions {
			t.Fatalf("%d versions are remembered", len(n.recent)+len(n.older))
		}
	}
	if last := 4*maxRecentVersions + 1; n.Add(record.Digest{}, record.Version{Stamp: hlc.Stamp(last)}, CauseMerge) {
		t.Errorf("the version before the last %d counts again", maxRecentVersions)
	}
}
