package daemon

import (
	"bytes"
	"log/slog"
	"math"
	"sync/atomic"
	"testing"
	"time"

	"headroom/hack/testmark"
	"headroom/node/hlc"
	"headroom/node/record"
	"headroom/node/wire"
)

// governed returns the throttle's rate, and the number of wake latency samples so far.
func governed(n *Node) (rate float64, wakes uint64) {
	n.tasks.mu.Lock()
	defer n.tasks.mu.Unlock()
	return n.tasks.governor.controller.rate, n.tasks.governor.wakeSampler.Total().Count
}

func TestANodeLimitsMigrationAndSamplesOnlyWhileItHasClients(t *testing.T) {
	testmark.Slow(t)
	inBubble(t, 3, func(b *bubble) {
		b.fill(600)
		if rate, wakes := governed(b.nodes[1]); rate <= 0 || rate > minMigrationRate || wakes == 0 {
			t.Errorf("with clients: %.0f B/s and %d samples, want at most the floor, and some", rate, wakes)
		}
		time.Sleep(3 * activeWindow)
		_, before := governed(b.nodes[1])
		time.Sleep(time.Second)
		if rate, wakes := governed(b.nodes[1]); !math.IsInf(rate, 1) || wakes != before {
			t.Errorf("without clients: %.0f B/s and %d further samples, want no limit and none", rate, wakes-before)
		}
	})
}

// stallLogCounter counts the warnings about stalled migrations.
type stallLogCounter struct{ atomic.Int32 }

func (c *stallLogCounter) Write(line []byte) (int, error) {
	c.Add(int32(bytes.Count(line, []byte("migration is making no progress"))))
	return len(line), nil
}

func TestAStalledMigrationIsLoggedOnceAndShownInTheStatus(t *testing.T) {
	testmark.Slow(t)
	var warnings stallLogCounter
	withLog := func(_ byte, c *Config) { c.Log = slog.New(slog.NewTextHandler(&warnings, nil)) }
	inBubbleWith(t, 2, withLog, func(b *bubble) {
		// The replicas differ in more records at one position than a message can list.
		const records = wire.MaxVersionsPerList + 1
		for id, n := range b.nodes {
			m := record.Meta{Generation: 1, Version: record.Version{Stamp: hlc.Stamp(id), Node: 1}}
			for i := range records {
				if err := n.namespaces[0].store.Put(&record.Digest{8: byte(i), 9: byte(i >> 8)}, m, nil); err != nil {
					b.t.Fatal(err)
				}
			}
		}
		b.nodes[1].namespaces[0].ReportCorruptRecord(0)
		time.Sleep(25 * time.Second)

		stalled := 0
		for _, n := range b.nodes {
			stalled += n.Status().Namespaces[0].Migrations.Stalled
		}
		if stalled != 1 || warnings.Load() != 1 {
			b.t.Errorf("%d stalled partitions and %d warnings, want 1 and 1", stalled, warnings.Load())
		}
	})
}

func TestTheThrottleKnowsTheDataOfANodeAfterAViewChange(t *testing.T) {
	inBubble(t, 2, func(b *bubble) {
		b.fill(100)
		n := b.nodes[1]
		n.namespaces[0].ReportCorruptRecord(0)
		time.Sleep(2 * time.Second)

		n.tasks.mu.Lock()
		defer n.tasks.mu.Unlock()
		if got := n.tasks.governor.totals.HeldBytes; got < 100*51 || got > 100*80 {
			b.t.Errorf("%d bytes for 100 records of one integer, want 51 to 80 for each", got)
		}
	})
}
