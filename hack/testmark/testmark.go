// Package testmark lets an expensive test skip itself. Only tests import it. Two switches decide which tests run:
//
//	switch             runs                  in
//	-short             the unmarked tests    make test, make race
//	neither            also the Slow ones    make test FULL=1, make e2e, .ci/run
//	-tags exhaustive   all tests             make release-check, make accuracy
//
// Only make accuracy, which needs a quiet machine, may depend on the machine's speed. It selects the exhaustive tests
// whose names begin with TestAccuracy. Other tests count events, wait for conditions or use virtualtime.Test.
//
// Any other skip means that a check could not decide, and ends make release-check as "not checked". The exception is a
// reason that begins with "does not apply", for a test that another build runs or that only serves as a tool.
package testmark

import "testing"

// Slow skips the test under -short. Use it for a test that starts a server or takes a third of a second, unless it is
// the only test of its package's main behaviour.
func Slow(t testing.TB) {
	t.Helper()
	if testing.Short() {
		t.Skip("slow: run it without -short")
	}
}

// Exhaustive skips the test without the build tag "exhaustive". Use it for an expensive test that rarely fails, and
// whose feature a cheaper test also covers.
func Exhaustive(t testing.TB) {
	t.Helper()
	if !IsExhaustive {
		t.Skip("exhaustive: run it with -tags exhaustive")
	}
}
