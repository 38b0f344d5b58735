// Package virtualtime runs a test in a bubble of package testing/synctest, where time advances only while all
// goroutines wait. Only tests import it.
//
// Invariant: no other package starts a bubble, because a plain one can crash under the race detector.
package virtualtime

import (
	"os"
	"os/signal"
	"runtime"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
)

// oneThread is held while a bubble has lowered GOMAXPROCS, so that parallel tests do not restore it too early.
var oneThread sync.Mutex

// Test is like synctest.Test. Under the race detector, GOMAXPROCS is 1 while the test runs, and must not be raised.
func Test(t *testing.T, test func(*testing.T)) {
	// The first Notify starts goroutines that never end, so it must not happen in a bubble.
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGCONT)
	signal.Stop(signals)

	// The timers of a bubble share one context of the race detector. Two threads that fire timers at once corrupt it,
	// and the process crashes (https://go.dev/issue/78156). The detector looks for missing synchronization, so it
	// also finds races between goroutines that take turns on one thread.
	if underRaceDetector {
		oneThread.Lock()
		defer oneThread.Unlock()

		before := runtime.GOMAXPROCS(1)
		defer runtime.GOMAXPROCS(before)
	}

	synctest.Test(t, test)
}
