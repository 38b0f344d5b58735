package server

import (
	"math"
	"testing"
	"time"
)

// governed returns the throttle's rate, and the number of wake latency samples so far.
func governed(n *Node) (rate float64, wakes uint64) {
	n.tasks.mu.Lock()
	defer n.tasks.mu.Unlock()
	return n.tasks.governor.controller.Rate(), n.tasks.governor.wakeSampler.Total().Count
}

func TestANodeLimitsMigrationAndSamplesOnlyWhileItHasClients(t *testing.T) {
	inBubble(t, 3, func(b *bubble) {
		b.fill(600)
		if rate, wakes := governed(b.nodes[1]); rate != minMigrationRate || wakes == 0 {
			t.Errorf("with clients: %.0f B/s and %d samples, want the floor and some", rate, wakes)
		}
		time.Sleep(3 * activeWindow)
		_, before := governed(b.nodes[1])
		time.Sleep(time.Second)
		if rate, wakes := governed(b.nodes[1]); !math.IsInf(rate, 1) || wakes != before {
			t.Errorf("without clients: %.0f B/s and %d further samples, want no limit and none", rate, wakes-before)
		}
	})
}
