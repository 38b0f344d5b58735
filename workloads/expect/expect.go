// Package expect compares the results of a test with their expected values. Each function reports
// a difference as an error of the test, which then continues. Only tests import the package.
package expect

import (
	"fmt"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
)

// Equal compares two values exactly.
func Equal[T comparable](t testing.TB, name string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s = %+v, want %+v", name, got, want)
	}
}

// DeepEqual compares two values recursively. Floating-point numbers may differ by rounding errors, and an
// empty slice or map equals nil.
func DeepEqual(t testing.TB, name string, got, want any) {
	t.Helper()
	if d := cmp.Diff(want, got, cmpopts.EquateApprox(1e-9, 1e-12), cmpopts.EquateEmpty()); d != "" {
		t.Errorf("%s (-want +got):\n%s", name, d)
	}
}

// EqualSixDigits compares two values as they print with six significant digits.
func EqualSixDigits(t testing.TB, name string, got, want any) {
	t.Helper()
	if g, w := fmt.Sprintf("%.6g", got), fmt.Sprintf("%.6g", want); g != w {
		t.Errorf("%s = %s, want %s", name, g, w)
	}
}
