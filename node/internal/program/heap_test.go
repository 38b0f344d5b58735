package program

import "testing"

func TestBuffersDoNotRaiseTheGarbageAllowed(t *testing.T) {
	f := func(liveMiB, scannedMiB int64, want int) {
		t.Helper()
		if got := gcPercent(liveMiB<<20, scannedMiB<<20); got != want {
			t.Errorf("gcPercent(%d MiB, %d MiB) = %d, want %d", liveMiB, scannedMiB, got, want)
		}
	}
	f(0, 0, 400)
	f(8, 4, 400)
	f(50, 4, 125)
	f(200, 200, 400)
	f(200, 50, 100)
	f(4000, 4, 25)
}
