package keycopy

import (
	"testing"
	"time"
)

// stallOnce delays the next TIME, which makes the server's clock seem to be ahead, and waits for the reply. The event
// happens at the start of the delay.
func (c *simCluster) stallOnce(delay time.Duration, event func()) {
	stalled := make(chan struct{})
	c.locked(func() {
		c.onTime = func() time.Duration {
			c.onTime = nil
			event()
			close(stalled)
			return delay
		}
	})
	<-stalled
	time.Sleep(delay)
}

func TestAStallDoesNotMakeAShortLivedKeyForeign(t *testing.T) {
	bothTargets(t, func(t *testing.T, w *simWorld, old, to *simCluster) {
		old.fill(0, 5)
		lock := Key{0, "lock"}

		_, isComplete, err := newSimCopy(t, old, to).runUntil(func() {
			// The copy finds the lock released with about 0.7 s to live. It is taken again before that time has passed.
			old.stallOnce(0, func() { old.write(lock, stringKind, 2600*time.Millisecond) })
			old.stallOnce(900*time.Millisecond, func() { old.remove(lock) })
			time.Sleep(300 * time.Millisecond)
			w.locked(func() { old.write(lock, stringKind, time.Hour) })
			time.Sleep(time.Second)
		})
		if !isComplete {
			t.Errorf("the copy is incomplete: %v", err)
		}
	})
}

func TestALongStallHidesNoKeyWithATTL(t *testing.T) {
	bothTargets(t, func(t *testing.T, w *simWorld, old, to *simCluster) {
		old.fill(0, 5)

		_, isComplete, err := newSimCopy(t, old, to).runUntil(func() { // runUntil compares the sides
			old.stallOnce(8*time.Second, func() { old.write(Key{0, "token"}, stringKind, 15*time.Second) })
			time.Sleep(time.Second)
		})
		if !isComplete {
			t.Errorf("the copy is incomplete: %v", err)
		}
	})
}
