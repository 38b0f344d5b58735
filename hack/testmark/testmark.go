// Package testmark has the markers with which an expensive test leaves some runs. Only tests import it.
// hack/README.md says which command runs which tests.
//
// Invariant: a plain go test runs every test, and so does make release-check.
package testmark

import (
	"os"
	"testing"
)

// SkipsExhaustive reports whether this run leaves the exhaustive tests out, as go test -short and .ci/run
// do. A test can then try fewer cases.
func SkipsExhaustive() bool { return testing.Short() || os.Getenv("HEADROOM_SKIP_EXHAUSTIVE") != "" }

// Exhaustive marks a test that costs much and rarely fails, because a cheaper test covers the same feature.
func Exhaustive(t testing.TB) {
	t.Helper()
	if SkipsExhaustive() {
		t.Skip("exhaustive: run make release-check")
	}
}

// NoRace marks a test that is slow under the race detector, and starts no goroutine that other tests do not.
func NoRace(t testing.TB) {
	t.Helper()
	if raceDetector {
		t.Skip("runs only without the race detector")
	}
}
