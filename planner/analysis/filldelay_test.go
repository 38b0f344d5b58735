package analysis

import (
	"math"
	"strings"
	"testing"
)

// memoryBoundRequirements needs its nodes for their memory alone, and hardly writes.
const memoryBoundRequirements = `version: 1
namespaces:
  - name: a
    records: 100M
    value-size: 1KiB
    reads: 1k/s
    writes: 10/s
redundancy: {node-downtime: 20m}
catalog: {types: [even]}
draws: 100
`

func TestAFillDelayThatCoversTheDowntimeSavesSpace(t *testing.T) {
	nodes := func(sets ...string) int { return cachedPlan(t, memoryBoundRequirements, sets...).Best().Nodes }
	without := nodes()
	if got := nodes("redundancy.migrate-fill-delay=30m"); got != without-1 {
		t.Errorf("%d nodes with a delay of 30 min, want %d: one fewer than without", got, without-1)
	}
	if got := nodes("redundancy.migrate-fill-delay=10m"); got != without {
		t.Errorf("%d nodes with a delay shorter than the downtime, want %d as without", got, without)
	}
	if got := nodes("redundancy.migrate-fill-delay=30m", "writes=90k/s"); got < without {
		t.Errorf("%d nodes although every record is rewritten during the downtime, want at least %d", got, without)
	}
	p := cachedPlan(t, memoryBoundRequirements, "redundancy.migrate-fill-delay=30m")
	if !strings.Contains(p.NodeConfig, "migrate-fill-delay: 30m0s\n") {
		t.Errorf("the node configuration lacks the delay:\n%s", p.NodeConfig)
	}
}

// With two replicas, the time to data loss is inversely proportional to the repair time.
func TestAFillDelayCostsDurability(t *testing.T) {
	a, b := cachedPlan(t, memoryBoundRequirements).Best(), cachedPlan(t, memoryBoundRequirements, "redundancy.migrate-fill-delay=10m").Best()
	want := (*a.RebuildSec + 600) / *a.RebuildSec
	if got := *a.MTTDLYears / *b.MTTDLYears; math.Abs(got/want-1) > 0.02 {
		t.Errorf("a delay of 10 min shortens the time to data loss %.3g times, want %.3g", got, want)
	}
}

func TestTheRebuildTargetIncludesTheFillDelay(t *testing.T) {
	if p := cachedPlan(t, memoryBoundRequirements, "redundancy.migrate-fill-delay=15m", "targets.rebuild=10m"); p.RecommendedIndex != nil {
		t.Errorf("a rebuild within 10 min is planned despite a delay of 15 min: %s", p.Summary())
	}
	if p := cachedPlan(t, memoryBoundRequirements, "redundancy.migrate-fill-delay=15m", "targets.rebuild=2h"); p.RecommendedIndex == nil {
		t.Errorf("no plan for a rebuild within 2 h: %s", p.Summary())
	}
}
