package analysis

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"headroom/hack/testmark"
	"headroom/planner/plan"
	"headroom/planner/planfile"
	"headroom/planner/requirements"
	"headroom/planner/store/registry"
)

// redisToday returns the requirements of an observed Redis with 1 GiB of data, changed by settings.
func redisToday(t *testing.T, settings ...string) *requirements.Requirements {
	t.Helper()
	r, err := requirements.Parse("test", []byte(`{version: 1, draws: 100, catalog: {types: [r6g.xlarge]},
		redundancy: {replication-factor: 1, fail-nodes: 0},
		namespaces: [{name: a, records: 1M, value-size: 1000B, key-bytes: 14, reads: 5k/s, writes: 1k/s}],
		today: {store: redis, servers: 1, shards: 1, replication-factor: 1, data-used: 1GiB, watched: 10s}}`))
	if err == nil {
		err = r.Set(settings...)
	}
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func budgetOf(t *testing.T, settings ...string) *planfile.MemoryBudget {
	t.Helper()
	r := redisToday(t, settings...)
	s, err := registry.Open(r.CurrentCluster.Store)
	if err != nil {
		t.Fatal(err)
	}
	return MemoryBudget(s, r)
}

func TestMemoryBudgetIsSizedForThePeak(t *testing.T) {
	f := func(limitMiB float64, basis planfile.DataBasis, settings ...string) {
		t.Helper()
		if b := budgetOf(t, settings...); b.DataLimit != limitMiB*mib || b.Basis != basis {
			t.Errorf("%v: a limit of %.0f MiB for the %s, want %.0f MiB for the %s", settings, b.DataLimit/mib, b.Basis, limitMiB, basis)
		}
	}
	f(1280, planfile.BasisPeak)
	f(10240, planfile.BasisPeak, "today.data-peak=8GiB")
	f(5120, planfile.BasisGrowthCeiling, "today.data-peak=2GiB", "today.data-ceiling=4GiB")
	f(2560, planfile.BasisPeak, "records=2M")
	f(5120, planfile.BasisPeak, "growth-per-month=100%", "horizon-months=2")
	f(1024, planfile.BasisCacheLimit, "today.data-limit=1GiB", "store.maxmemory-policy=allkeys-lru")
	f(1280, planfile.BasisPeak, "today.data-limit=1GiB", "store.maxmemory-policy=volatile-lru", "today.rejected-writes=10/s")
	if b := budgetOf(t, "today.data-limit=4GiB"); b.CurrentContainerLimit < 1.15*b.CurrentLimit || b.ContainerLimit > b.CurrentContainerLimit/2 {
		t.Errorf("keeping a higher limit must need a larger container: %+v", b)
	}
	if b := budgetOf(t, "today.store=headroom"); b != nil {
		t.Errorf("a store that does not fork has a budget: %+v", b)
	}
}

func TestMemoryBudgetAddsUpAndCoversEveryMeasurement(t *testing.T) {
	testmark.Slow(t)
	for seed := range uint64(100) {
		rng := rand.New(rand.NewPCG(seed, 0))
		size := func() float64 { return float64(rng.Int64N(1 << (20 + rng.IntN(15)))) }
		peak, fragmentation, buffers, fork, memory := size(), size(), size(), size(), size()
		settings := []string{fmt.Sprintf("today.data-peak=%.0fB", peak), fmt.Sprintf("today.fragmentation=%.0fB", fragmentation), fmt.Sprintf("today.buffers=%.0fB", buffers),
			fmt.Sprintf("today.fork-copied=%.0fB", fork), fmt.Sprintf("today.memory=%.0fB", memory), "store.snapshots=true"}
		b, sum := budgetOf(t, settings...), 0.0
		for _, it := range b.Items {
			sum += it.Bytes
		}
		if sum != b.ContainerLimit || b.Items[0].Bytes+b.Items[1].Bytes != b.DataLimit ||
			b.ContainerLimit < peak+fragmentation+buffers+fork {
			t.Fatalf("seed %d: %v: %+v", seed, settings, b)
		}
		if b.Available > 0 && (b.ContainerLimit <= b.Available) != (b.DataLimit <= b.LargestLimit) {
			t.Fatalf("seed %d: the largest safe limit contradicts the budget: %+v", seed, b)
		}
		if busier := budgetOf(t, append(settings, "peak-factor=10", "today.replication-factor=2")...); busier.ContainerLimit < b.ContainerLimit {
			t.Fatalf("seed %d: more writes and a replica need less memory: %+v", seed, busier)
		}
	}
}

func TestOnlyAServerThatForksNeedsAForkReserve(t *testing.T) {
	plain := budgetOf(t)
	for _, setting := range []string{"store.snapshots=true", "store.aof=everysec", "today.replication-factor=2", "today.unknown=persistence"} {
		if b := budgetOf(t, setting); b.ContainerLimit < plain.ContainerLimit+plain.ForkCopiedBytes || plain.ForkCopiedBytes == 0 {
			t.Errorf("%s: %.0f MiB, and %.0f MiB without it", setting, b.ContainerLimit/mib, plain.ContainerLimit/mib)
		}
	}
}

func TestShardDriftWarnsBeforeTheServerIsFull(t *testing.T) {
	r := redisToday(t)
	s, _ := registry.Open(r.CurrentCluster.Store)
	p, err := MakePlan(t.Context(), plan.Input{Requirements: r, Store: r.CurrentCluster.Store})
	if err != nil {
		t.Fatal(err)
	}
	f := func(want string, settings ...string) {
		t.Helper()
		var over []string
		for _, l := range ShardDrift(s, p, redisToday(t, append([]string{"today.data-limit=2GiB"}, settings...)...), 86400).Lines {
			if l.ExceedsPlan {
				over = append(over, l.Subject)
			}
		}
		if got := strings.Join(over, ", "); got != want {
			t.Errorf("%v: %q exceed the plan, want %q", settings, got, want)
		}
	}
	const fast = "today.data-growth-per-hour=90MiB, 100MiB, 110MiB"
	f("")
	f("", fast) // a short rise is undecided
	f("time until full", fast, "today.watched=10m")
	f("", fast, "today.watched=10m", "today.data-ceiling=1.5GiB")
	f("", "today.data-growth-per-hour=9MiB, 10MiB, 11MiB")
	f("", "today.data-growth-per-hour=0B, 100MiB, 900MiB")
	f("writes", "writes=2k/s")
	f("rejected writes", "today.rejected-writes=1/s")
	f("fault", "today.faults=replica-down")
	f("CPU", "today.cores-used=0.9")
	f("maxmemory", "today.data-limit=1100MiB")
	f("resident memory", "today.resident=1950MiB", "today.memory=2GiB")

	p.Requirements.Store.EvictionPolicy, p.Requirements.Targets.HitRatio = requirements.LRUPolicy, 0.9
	full := []string{fast, "store.maxmemory-policy=allkeys-lru", "today.data-used=2GiB", "records=2M", "today.hits=900/s"}
	f("", append(full, "today.misses=105/s")...)
	f("hit ratio", append(full, "today.misses=200/s")...)
}
