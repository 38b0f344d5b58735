package daemon

import (
	"testing"
	"time"
)

func TestNoReadIsAnsweredBetweenASuspensionAndTheNextLook(t *testing.T) {
	inBubble(t, 2, func(b *bubble) {
		n := b.nodes[1]
		if now := n.core.Now(); now.Mono >= now.LeaseExpiry {
			t.Fatalf("no lease to begin with: %+v", now)
		}
		// A suspension moves the wall clock on and leaves the other behind.
		now, wall := n.readClocks()
		n.core.ResetSleepBaseline(now, wall-int64(100*time.Millisecond))
		if now := n.core.Now(); now.LeaseExpiry != 0 {
			t.Errorf("lease %v right after a suspension, want none", now.LeaseExpiry)
		}
		if s := n.ready.state(); s != "waiting" {
			t.Errorf("state %q, want waiting", s)
		}
		b.await("lease", func() bool { now := n.core.Now(); return now.Mono < now.LeaseExpiry }) // it was none
		now, wall = n.readClocks()
		n.core.ResetSleepBaseline(now, wall+int64(100*time.Millisecond)) // a clock set back is not believed either
		if now := n.core.Now(); now.LeaseExpiry != 0 {
			t.Errorf("lease %v right after the wall clock was set, want none", now.LeaseExpiry)
		}
	})
}
