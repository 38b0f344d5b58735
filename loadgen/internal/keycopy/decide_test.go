package keycopy

import "testing"

func TestTheThreeWayComparison(t *testing.T) {
	none, list := absentKey, uncopyableKey
	a, b, c := version{digest: 10}, version{digest: 11}, version{digest: 12}
	until := func(ms int64) version { return version{a.digest, ms} }

	known := comparison{tolerance: tolerance{nowMS: 100}, sourceIsIntact: true, targetIsIntact: true}
	f := func(base, source, target version, want verdict) {
		t.Helper()
		known.base, known.source, known.target = base, source, target
		if got := decide(known); got != want {
			t.Errorf("%+v: got %q, want %q", known, got, want)
		}
	}

	f(a, b, b, agree)
	f(a, b, a, follow)
	f(a, none, a, follow)
	f(none, a, none, follow)
	f(a, a, b, changedOnTarget)
	f(a, a, none, changedOnTarget)
	f(none, none, a, onlyOnTarget)
	f(a, b, c, changedOnBoth)
	f(a, none, c, changedOnBoth)
	f(a, b, none, changedOnBoth)
	f(none, a, b, changedOnBoth)

	// An expiry time is part of a version, and a version that has expired is absent.
	f(until(200), until(201), until(200), follow)
	f(until(200), until(200), a, changedOnTarget)
	f(until(100), until(200), none, follow)
	f(until(100), none, until(200), onlyOnTarget)
	f(none, until(100), none, agree)
	f(none, until(101), none, follow)

	f(none, list, none, agree)
	f(a, list, a, follow)
	f(none, none, list, neverMoved)
	f(a, none, list, changedOnBoth)

	known.targetIsIntact = false
	f(a, a, none, follow)
	f(a, a, b, changedOnTarget)

	known.sourceIsIntact = false
	f(a, none, a, mayBeLost)
	f(a, b, a, follow)

	known.sourceMayBeOlder = true
	f(a, b, a, mayBeLost)
	f(a, list, a, mayBeLost)
	f(none, b, none, follow)

	known.mayReplace = true
	f(none, a, b, follow)
	f(none, none, b, onlyOnTarget)
	f(none, list, b, changedOnBoth)
	f(none, a, list, changedOnBoth)
	f(a, b, c, changedOnBoth)
}
