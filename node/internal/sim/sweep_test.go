package sim

import (
	"flag"
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"headroom/hack/testmark"
	"headroom/node/cluster"
)

var (
	seedFlag     = flag.Uint64("seed", 0, "run only this seed, and print its events")
	seedCount    = flag.Int("seeds", 8, "how many seeds TestSeeds runs")
	strongCount  = flag.Int("strong", -1, "how many of them run in the scenarios strong and voters-operator in turn, too; -1: an eighth")
	linkedCount  = flag.Int("linked", -1, "how many of them run as linked clusters, too; -1: a third")
	seedFirst    = flag.Uint64("first", 1, "the first seed of TestSeeds")
	scenarioFlag = flag.String("scenario", "", "run every seed in the scenarios whose names have this prefix, or in all, instead of the default ones")
	twiceFlag    = flag.Int("twice", 2, "how many seeds are run twice and must give the same trace")
	firstFailure = flag.Bool("first-failure", false, "stop at the first seed that fails")
	soakFile     = flag.String("soak", "", "run seeds until interrupted, and append the failures to this file")
)

// scenario runs a cluster with faults for at least minRunTime. run returns the world even if it fails.
type scenario struct {
	name string
	run  func(seed uint64, log func(string)) (result, error)
}

// result is the outcome of one seed.
type result struct {
	w      *World
	d      *DataPlane // nil in a scenario without data
	linked *Clusters  // nil except in XDR scenarios; w is then the first cluster
	faults int
}

func (r *result) close() {
	switch {
	case r.linked != nil:
		r.linked.Close()
	case r.d != nil:
		r.d.Close()
	}
}

// scenarios lists all scenarios. The comment of each function describes its faults and its checks.
var scenarios = slices.Concat([]scenario{
	{"views", runViews},
	{"single", onData(singleFaults)},
	{"pauses", onData(pauses)},
	{"splits", onData(splits)},
	{"one-split", onData(oneSplit)},
	{"disks", onData(disks)},
	{"operations", onData(operations)},
	{"commit-master", onData(commitMaster)},
	{"broken-disks", onData(brokenDisks)},
	{"full", onData(fullNodes)},
	strong,
	truncation,
	weeks,
	powerCuts,
	rollbacksScenario,
	absentPurges,
	otherCluster,
	noDeviceScenario,
	sharedFaultsScenario,
	safeToStopScenario,
	lruScenario,
	lruInUseScenario,
	overloadScenario,
}, linkedScenarios, crowdedScenarios, operatorScenarios, replicaScenarios, stripedScenarios, narrowScenarios, compressedScenarios,
	purgingScenarios, denseScenarios, redisScenarios, memberScenarios, []scenario{randomOperatorScenario, votersScenario}, livenessScenarios,
	conversionScenarios, hotScenarios, changeScenarios)

// strong and linkedScenarios are not in rounds: seeds run them in addition.
var (
	strong          = scenario{"strong", onData(strongFaults)}
	linkedScenarios = []scenario{
		{"linked-faults", onClusters(runClusters)},
		{"linked-one-fault", onClusters(runOneFault)},
		{"linked-last-writes", onClusters(runLastWrites)},
		{"linked-expiry", onClusters(runExpiryDuringCut)},
	}
)

const (
	minRunTime = 30 * time.Second // the minimum virtual time of each seed
	minOps     = 20               // the minimum number of reads, and of acknowledged writes after the initial fill
)

func onData(run func(seed uint64, log func(string)) (*DataPlane, int, error)) func(uint64, func(string)) (result, error) {
	return func(seed uint64, log func(string)) (result, error) {
		d, faults, err := run(seed, log)
		if err == nil && (faults == 0 || d.World.totalFaults() == 0 || d.Stats.Acked < len(d.keys)+minOps || d.Stats.Reads < minOps) {
			err = fmt.Errorf("proves nothing: too few faults or operations: %d faults, %+v", faults, d.Stats)
		}
		return result{w: d.World, d: d, faults: faults}, err
	}
}

func onClusters(run func(seed uint64, log func(string)) (*Clusters, error)) func(uint64, func(string)) (result, error) {
	return func(seed uint64, log func(string)) (result, error) {
		s, err := run(seed, log)
		if err == nil && s.Acked < minOps {
			err = fmt.Errorf("proves nothing: only %d writes were acknowledged", s.Acked)
		}
		return result{w: s.clusters[0].World, linked: s}, err
	}
}

// apScenarioOf returns the scenario that a sweep runs for a seed, besides those of historiesOf.
func apScenarioOf(seed uint64) scenario { return rounds[seed%uint64(len(rounds))] }

// chosenScenarios returns the scenarios that -scenario selects, or nil without that flag.
func chosenScenarios() (list []scenario) {
	for _, s := range scenarios {
		if *scenarioFlag == "all" || *scenarioFlag != "" && strings.HasPrefix(s.name, *scenarioFlag) {
			list = append(list, s)
		}
	}
	return list
}

// rounds is the cycle of AP scenarios from which a seed's number selects one: the first six scenarios three
// times, followed by others.
var rounds = slices.Concat(usual, others)

var usual = slices.Repeat(scenarios[:6], 3)

var others = []scenario{
	{"full", onData(fullNodes)},
	{"operations", onData(operations)},
	{"broken-disks", onData(brokenDisks)},
	{"commit-master", onData(commitMaster)},
	{"operations", onData(operations)},
	{"broken-disks", onData(brokenDisks)},
}

// tally sums the results of all seeds. The workers share it.
type tally struct {
	mu       sync.Mutex
	seeds    int
	events   int
	virtual  time.Duration
	ops      int
	grouped  uint64 // see hotScenarios
	fired    map[string]int
	counted  [2]uint64 // discarded and counted versions of one-split
	failures []string
}

// history is one run: a seed in a scenario.
type history struct {
	seed uint64
	scenario
}

// one runs a history and adds its result to the tally.
func (t *tally) one(h history) {
	r, err := h.run(h.seed, nil)
	defer r.close()
	if err == nil && r.linked == nil && r.w.now.Sub(0) < minRunTime {
		err = fmt.Errorf("proves nothing: %v of virtual time, want %v", r.w.now, minRunTime)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.seeds++
	t.events += r.w.Events
	t.virtual += r.w.now.Sub(0)
	r.w.countNetworkFaults()
	for k, v := range r.w.FaultCounts {
		t.fired[k] += v
	}
	if r.d != nil {
		t.ops += r.d.Stats.Acked + r.d.Stats.Reads
		t.grouped += r.d.Stats.GroupedWrites
		t.counted[0] += r.d.Stats.Discarded
		t.counted[1] += r.d.Stats.CountedConflicts
	}
	if r.linked != nil {
		t.ops += r.linked.Acked
	}

	showsProgress := *soakFile != "" || testing.Verbose()
	if showsProgress && t.seeds%500 == 0 {
		fmt.Printf("%d histories, %.1f virtual hours, %d failed\n", t.seeds, t.virtual.Hours(), len(t.failures))
	}
	if err != nil {
		f := fmt.Sprintf("seed %d (%s): %v\n  replay: go test ./node/internal/sim -run TestSeeds -seed %d -scenario %s%s", h.seed, h.name, err, h.seed, h.name, tagged())
		t.failures = append(t.failures, f)
		if showsProgress {
			fmt.Println(f)
		}
		if *soakFile != "" {
			recordFailure(f)
		}
	}
}

func (t *tally) failed() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.failures) > 0
}

func recordFailure(f string) {
	out, err := os.OpenFile(*soakFile, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o644)
	if err == nil {
		_, err = fmt.Fprintln(out, f)
		out.Close()
	}
	if err != nil {
		fmt.Println("cannot record the failure:", err)
	}
}

// tagged returns the build tag argument for the replay command, if it needs one.
func tagged() string {
	if cluster.Partitions != 4096 {
		return fmt.Sprintf(" -tags partitions%d", cluster.Partitions)
	}
	return ""
}

// sweep runs histories on all cores, each world on a thread of its own, until next
// has no more.
func sweep(next func() (h history, ok bool)) *tally {
	t := &tally{fired: map[string]int{}}
	var mu sync.Mutex
	var wg sync.WaitGroup
	for range runtime.GOMAXPROCS(0) {
		wg.Go(func() {
			for {
				mu.Lock()
				h, ok := next()
				mu.Unlock()
				if !ok || *firstFailure && t.failed() {
					return
				}
				t.one(h)
			}
		})
	}
	wg.Wait()
	return t
}

// TestMain defers garbage collection until a memory limit, because worlds are small and short-lived. It
// also disables huge pages, for which the kernel would clear 2 MiB for an engine with a few records.
// Allocation stacks are recorded only with -memprofilerate.
func TestMain(m *testing.M) {
	flag.Parse()
	debug.SetGCPercent(-1)
	debug.SetMemoryLimit(400 << 20)
	runtime.MemProfileRate = 0
	_ = unix.Prctl(unix.PR_SET_THP_DISABLE, 1, 0, 0, 0) // this only saves time
	plant()
	m.Run()
}

func TestSeeds(t *testing.T) {
	if *seedFlag != 0 {
		replay(t, *seedFlag)
		return
	}
	began, cpu := time.Now(), processTime()
	var left []history
	seed, end := *seedFirst, *seedFirst+uint64(*seedCount)
	sum := sweep(func() (h history, ok bool) {
		if len(left) == 0 && (seed < end || *soakFile != "") {
			left = historiesOf(seed, int(seed-*seedFirst))
			seed++
		}
		if len(left) == 0 {
			return h, false
		}
		h, left = left[0], left[1:]
		return h, true
	})
	for _, f := range sum.failures {
		t.Error(f)
	}
	cpu = processTime() - cpu
	t.Logf("%d histories, %.0f virtual seconds, %d operations, %d events in %v: %.0f virtual seconds per CPU second",
		sum.seeds, sum.virtual.Seconds(), sum.ops, sum.events, time.Since(began).Round(time.Millisecond),
		sum.virtual.Seconds()/cpu.Seconds())
	t.Logf("faults: %s", describeFired(sum.fired))
	t.Logf("%d writes of hot keys grouped", sum.grouped)
	t.Logf("%d versions discarded by merges, %d counted", sum.counted[0], sum.counted[1])
	if *seedCount >= 200 && *strongCount != 0 && *scenarioFlag == "" && !*firstFailure {
		for _, k := range faultKinds {
			if sum.fired[k] == 0 {
				t.Errorf("proves nothing: no seed injected the fault %q", k)
			}
		}
	}
}

// historiesOf returns the runs of the seed at position i of the sweep. The long ones come first, so that
// the workers finish together.
func historiesOf(seed uint64, i int) (list []history) {
	if chosen := chosenScenarios(); len(chosen) > 0 {
		for _, s := range chosen {
			list = append(list, history{seed, s})
		}
		return list
	}
	among := func(count, share int) bool { return i < count || count < 0 && i%share == 0 }
	if i < *strongCount && i%2 == 1 {
		list = append(list, history{seed, votersScenario})
	} else if among(*strongCount, 8) {
		list = append(list, history{seed, strong})
	}
	if i%5 == 0 {
		list = append(list, history{seed, truncation})
	}
	if among(*linkedCount, 3) {
		kind := []int{0, 1, 3, 0, 2}[seed%5] // two in five with many faults
		list = append(list, history{seed, linkedScenarios[kind]})
	}
	if i%8 == 0 {
		list = append(list, history{seed, crowdedScenarios[i/8%len(crowdedScenarios)]})
	}
	if i%8 == 3 {
		list = append(list, history{seed, replicaScenarios[i/8%len(replicaScenarios)]})
	}
	if i%8 == 6 && i < 8*stripedSeeds {
		list = append(list, history{seed, stripedScenarios[i/8%len(stripedScenarios)]})
	}
	if i%8 == 1 {
		list = append(list, history{seed, compressedScenarios[i/8%len(compressedScenarios)]})
	}
	if i%8 == 4 {
		list = append(list, history{seed, purgingScenarios[i/8%len(purgingScenarios)]}, history{seed, noDeviceScenario})
	}
	if i%8 == 7 {
		list = append(list, history{seed, denseScenarios[i/8%len(denseScenarios)]}, history{seed, rollbacksScenario})
	}
	if i%4 == 2 {
		list = append(list, history{seed, powerCuts})
	}
	if i%4 == 0 {
		list = append(list, history{seed, redisScenarios[i/4%len(redisScenarios)]})
	}
	if i%8 == 2 {
		list = append(list, history{seed, hotScenarios[i/8%len(hotScenarios)]})
	}
	if i%8 == 6 {
		list = append(list, history{seed, changeScenarios[i/8%len(changeScenarios)]})
	}
	if i%16 == 5 {
		list = append(list, history{seed, lruScenario}, history{seed, lruInUseScenario})
	}
	if i%8 == 6 {
		list = append(list, history{seed, memberScenarios[i/8%len(memberScenarios)]}, history{seed, randomOperatorScenario}, history{seed, votersScenario})
	}
	if i%4 == 3 {
		list = append(list, history{seed, conversionScenarios[i/4%len(conversionScenarios)]})
	}
	if i%16 == 4 {
		list = append(list, history{seed, narrowScenarios[i/16%len(narrowScenarios)]})
	}
	if i%8 == 2 {
		list = append(list, history{seed, safeToStopScenario})
	}
	if i%4 == 3 {
		list = append(list, history{seed, sharedFaultsScenario})
	}
	if i%4 == 0 {
		list = append(list, history{seed, absentPurges})
	}
	if i%8 == 5 {
		list = append(list, history{seed, otherCluster})
	}
	if i%4 == 1 {
		list = append(list, history{seed, overloadScenario})
	}
	if i%4 == 1 {
		list = append(list, history{seed, operatorScenarios[i/4%len(operatorScenarios)]})
	}
	return append(list, history{seed, apScenarioOf(seed)})
}

func replay(t *testing.T, seed uint64) {
	s := append(chosenScenarios(), votersScenario)[0]
	r, err := s.run(seed, func(l string) { fmt.Println(l) })
	t.Logf("%s: %d faults (%s), %d events, trace %x", s.name, r.faults, describeFired(r.w.FaultCounts), r.w.Events, r.w.TraceHash())
	if r.d != nil {
		t.Logf("%+v, %d conflicts", r.d.Stats, r.d.Conflicts())
	}
	if err != nil {
		t.Fatal(err)
	}
}

// These seeds have found bugs, and are outside the default range of TestSeeds.
func TestSeedsThatOnceFailed(t *testing.T) {
	testmark.Slow(t)
	for _, seed := range []uint64{
		1419, // splits: the definition of a side of a network partition
		1778, // pauses: a read of a write that was then lost
		1787, // disks: a crash before any header was written was reported as corruption
	} {
		if _, err := apScenarioOf(seed).run(seed, nil); err != nil {
			t.Errorf("seed %d (%s): %v", seed, apScenarioOf(seed).name, err)
		}
	}
	for _, seed := range []uint64{
		567, 1945, // the parked requests of a burst delayed the heartbeats
		698,  // the calls that were left from a burst delayed the later ones
		1564, // strong consistency compared every partition after a restart
		671,  // requests that waited for a record or a query kept the links full
	} {
		if _, err := overloadScenario.run(seed, nil); err != nil {
			t.Errorf("seed %d (overload): %v", seed, err)
		}
	}
	// With 128 partitions, nodes without a replica start first after a power cut in the first second.
	if _, _, err := disks(28, nil); err != nil {
		t.Errorf("seed 28 (disks): %v", err)
	}
	// With 128 partitions, a node ends after it has reported a replica that it was about to drop.
	if _, _, err := restartOrder(790, nil); err != nil {
		t.Errorf("seed 790 (restart-order): %v", err)
	}
	// With 128 partitions, a node forwards requests after its clock has stood still for longer than their timeout.
	if _, err := strong.run(894, nil); err != nil {
		t.Errorf("seed 894 (strong): %v", err)
	}
	// With 128 partitions, a crash loses the last of more than maxLostWrites recent writes.
	if _, _, err := withStripes(commitMaster)(903, nil); err != nil {
		t.Errorf("seed 903 (striped-commit-master): %v", err)
	}
	// With 128 partitions, one node seals a view, and the others commit the next view without learning of that.
	if _, err := powerCuts.run(1163, nil); err != nil {
		t.Errorf("seed 1163 (power-cuts): %v", err)
	}
	// With 128 partitions, a replica that awaits a successor is demoted, and its master has not stored that it is Full.
	if _, err := powerCuts.run(189, nil); err != nil {
		t.Errorf("seed 189 (power-cuts): %v", err)
	}
	// With 128 partitions, two wiped nodes meet before the only voter restarts, which has removed one of them.
	if _, err := votersScenario.run(1142, nil); err != nil {
		t.Errorf("seed 1142 (voters-operator): %v", err)
	}
	// With 128 partitions, a leaving master has nothing to compare, and its fills are delayed.
	if _, _, err := crowdedStrong(17, nil); err != nil {
		t.Errorf("seed 17 (crowded-strong): %v", err)
	}
	// With 128 partitions, a replica of a strong namespace is corrupt.
	for _, seed := range []uint64{1194, 1679} {
		if _, err := strong.run(seed, nil); err != nil {
			t.Errorf("seed %d (strong): %v", seed, err)
		}
	}
	// With 128 partitions, a node resumes after a pause, and reaps an expired record before it learns of the conversion.
	if _, err := conversionScenarios[0].run(452, nil); err != nil {
		t.Errorf("seed 452 (conversion-faults): %v", err)
	}
	// With 128 partitions, a crash tears the reuse of a block, which is scanned again after a clean shutdown.
	if _, _, err := crowdedStrong(385, nil); err != nil {
		t.Errorf("seed 385 (crowded-strong): %v", err)
	}
	// With 128 partitions, a session's current replica is excluded while its other replica returns from a restart.
	if _, err := runLRUInUse(1502, nil); err != nil {
		t.Errorf("seed 1502 (lru-in-use): %v", err)
	}
	// With 128 partitions, an overloaded node without a lease is asked to renew a session.
	if _, err := runLRUInUse(1094, nil); err != nil {
		t.Errorf("seed 1094 (lru-in-use): %v", err)
	}
	// With 128 partitions, a put is coalesced into the put that later wins the merge.
	if _, _, err := oneSplit(1756, nil); err != nil {
		t.Errorf("seed 1756 (one-split): %v", err)
	}
	// With 128 partitions, one vote against a slow node is about to end when a second one makes a majority.
	if _, err := onLiveness(slowMinority, true)(41, nil); err != nil {
		t.Errorf("seed 41 (liveness-minority-strong): %v", err)
	}
	// With 128 partitions, only two nodes notice a narrow link, because one is excluded and one is quiesced.
	if _, err := onLiveness(slowMinority, true)(67, nil); err != nil {
		t.Errorf("seed 67 (liveness-minority-strong): %v", err)
	}
	// With 128 partitions, a node is paused for about as long as its clock has just stepped back.
	if _, _, err := operations(106, nil); err != nil {
		t.Errorf("seed 106 (operations): %v", err)
	}
	// With 128 partitions, a repair takes 26 s, because it runs one small comparison at a time and 4 % of the sends fail.
	if _, _, err := withDenseBuckets(brokenDisks)(1736, nil); err != nil {
		t.Errorf("seed 1736 (dense-broken-disks): %v", err)
	}
}

func describeFired(fired map[string]int) string {
	var list []string
	for k, v := range fired {
		list = append(list, fmt.Sprintf("%s %d", k, v))
	}
	slices.Sort(list)
	return strings.Join(list, ", ")
}

func TestSameSeedGivesSameTrace(t *testing.T) {
	testmark.Slow(t)
	for seed := uint64(1); seed <= uint64(*twiceFlag); seed++ {
		for _, h := range historiesOf(seed, 0) {
			a, _ := h.run(seed, nil)
			b, _ := h.run(seed, nil)
			if a.w.TraceHash() != b.w.TraceHash() || a.w.Events != b.w.Events {
				t.Errorf("seed %d (%s) is not deterministic: trace %x after %d events, then %x after %d", seed, h.name, a.w.TraceHash(), a.w.Events, b.w.TraceHash(), b.w.Events)
			}
			a.close()
			b.close()
		}
	}
}

// BenchmarkFiveNodesUnderLoad measures the ratio of virtual time to CPU time for five nodes that serve
// 100 operations per second: puts and gets, or all kinds.
func BenchmarkFiveNodesUnderLoad(b *testing.B) {
	b.Run("puts-gets", func(b *testing.B) { fiveNodes(b, Workload{Writes: 0.3, ThinkTime: 80 * time.Millisecond}) })
	b.Run("all-kinds", func(b *testing.B) {
		fiveNodes(b, Workload{ThinkTime: 80 * time.Millisecond,
			Mix: &Mix{Header: 0.05, Put: 0.15, Delete: 0.03, Touch: 0.02, Add: 0.1, Batch: 0.02, Scan: 0.01, CheckGeneration: 0.2}})
	})
}

func fiveNodes(b *testing.B, load Workload) {
	d := NewDataPlane(Config{Nodes: 5, Seed: 1}, DataConfig{Namespaces: availableInMemory()})
	defer d.Close()
	if err := d.Start(); err != nil {
		b.Fatal(err)
	}
	c := d.NewClient(8)
	_ = d.World.Run(time.Second) // a later call returns any error
	c.Workload = load
	began := processTime()
	start := d.World.now
	for b.Loop() {
		if err := d.World.Run(10 * time.Second); err != nil {
			b.Fatal(err)
		}
	}
	virtual := d.World.now.Sub(start).Seconds()
	b.ReportMetric(virtual/(processTime()-began).Seconds(), "x_real_time")
	b.ReportMetric(float64(d.Stats.Acked+d.Stats.Reads)/virtual, "ops/virtual_s")
}
