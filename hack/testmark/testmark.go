// Package testmark lets an expensive test skip itself in short runs or under the race detector. Only tests import it.
// hack/README.md says which command runs which tests.
//
// Invariant: a plain go test runs every test, and so does make release-check.
//
// A marker says which runs leave a test out:
//
//	marker                  for a test that                              is skipped by
//	a line in costly.txt    is slow                                      plain make test
//	testing.Short()         starts a server, or takes about a second     plain make test and make race
//	the tag !nogoredis      imports go-redis, which compiles slowly      the same
//	Exhaustive(t)           is expensive, and covered by a cheaper one   the same, and .ci/run
//	SkipUnderRace(t)        is slow under the race detector              make race
//	the name TestAccuracy…  asserts a time or rate                       everything but make accuracy
//
// No other test may depend on the machine's speed: count events, wait for conditions or use virtualtime.Test. List an
// end-to-end test that takes minutes in longestTests of package e2e, so that it starts early.
//
// The storage tests of make test FULL=1, make sim, make crash and make race also check the index's invariants after
// each change. The build tag "invariants" adds these checks elsewhere.
package testmark

import (
	"os"
	"testing"
)

// SkipsExhaustive reports whether this run skips the exhaustive tests, as go test -short and .ci/run do. A test can
// then try fewer cases.
func SkipsExhaustive() bool { return testing.Short() || os.Getenv("HEADROOM_SKIP_EXHAUSTIVE") != "" }

// Exhaustive skips the test if SkipsExhaustive is true. Use it for an expensive test that rarely fails, and whose
// feature a cheaper test also covers.
func Exhaustive(t testing.TB) {
	t.Helper()
	if SkipsExhaustive() {
		t.Skip("exhaustive: run make release-check")
	}
}

// SkipUnderRace skips the test under the race detector. Use it for a test that the detector makes slow, and whose goroutines
// other tests also exercise.
func SkipUnderRace(t testing.TB) {
	t.Helper()
	if RaceDetector {
		t.Skip("runs only without the race detector")
	}
}
