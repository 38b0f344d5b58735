package e2e

import (
	"encoding/json"
	"fmt"
	"math"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"text/tabwriter"
	"time"

	"headroom/hack/testmark"
	"headroom/loadgen/result"
	"headroom/loadgen/testbed"
	"headroom/node/linux"
	"headroom/planner/planfile"
	"headroom/workloads/numeric"
)

const (
	// repeatFactor is how far a result may lie from its median over at least minRepeats runs.
	repeatFactor = 1.1
	minRepeats   = 3
	// maxLowCPUFactor limits the range of costs that a run on a steady machine claims. A wider one would agree with any other run.
	maxLowCPUFactor = 2
	// steadyFactor is how far the speed of a steady machine may lie from its median, within a run and between runs.
	steadyFactor = 1.05
)

// TestAccuracyOfTheDemo runs the demo five times, and once more while a busy loop takes one core. Each run must keep to
// what it claims. One that reports a disturbance or an imprecise CPU time claims a range of costs, and the others claim an
// answer that repeats.
//
// The runs need not name the same servers. The catalog has several clusters within a few percent of the lowest cost,
// and a slightly higher CPU cost adds a server to some of them, which changes their order. On a slow machine, those
// clusters even have different device types and clouds.
func TestAccuracyOfTheDemo(t *testing.T) {
	testmark.Exhaustive(t)
	const maxTime, minInside = 4 * time.Minute, 0.9
	dir := scratchDir(t)
	var calm []*demoRun
	var names []string
	for i := range 5 {
		calm = append(calm, runDemo(t, dir, fmt.Sprint(i+1)))
		checkShortAnswer(t, calm[i].text)
		for name := range calm[i].estimates() {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	names = slices.Compact(names)
	defer busyLoop(t)()
	busy := runDemo(t, dir, "busy")
	t.Log("\n" + demoTable(calm, busy, names))

	for _, r := range calm {
		checkFlashSaves(t, r.plan.Options)
		r.checkKill(t)
		r.checkSufficesIn(t, calm)
		r.checkConfidence(t)
		for _, o := range r.sizing.Options {
			if o.Extrapolated && o.Latency == planfile.NotChecked && !r.sizing.Disturbed {
				t.Errorf("run %s neither confirms nor refutes the latency targets on %s", r.name, o.Device)
			}
		}
		if r.took > maxTime {
			t.Errorf("run %s took %v, want about three minutes", r.name, r.took)
		}
	}
	all := append(slices.Clone(calm), busy)
	checkClaimedCostsOverlap(t, all)
	checkRepeats(t, calm, diskRate, repeatability{maxSpread: 1.1})
	t.Run("undisturbed runs repeat", func(t *testing.T) { checkUndisturbedRuns(t, all) })

	// Twenty pairs of runs are too few to test the coverage of a single result, so all results count together.
	inside := 0.0
	for _, name := range names {
		inside += intervalCoverage(calm, name) / float64(len(names))
		checkOverlap(t, all, name)
	}
	if inside < minInside {
		t.Errorf("results lie inside another run's interval in %.0f %% of the pairs, want %.0f %%", 100*inside, 100*minInside)
	}
	if !busy.saysDisturbed() {
		busy.checkSufficesIn(t, calm)
	}
}

// saysDisturbed reports whether the user of r is told that a disturbance may have changed the answer.
func (r *demoRun) saysDisturbed() bool {
	return r.sizing.DisturbanceMatters() && strings.Contains(r.text, "DISTURBED") && strings.Contains(r.report, "Disturbed")
}

// saysItMayCostLess reports whether the user of r is told of a cheaper answer within the range of the measured CPU time.
func (r *demoRun) saysItMayCostLess() bool {
	const words = "at the low end of its range"
	text := strings.Join(strings.Fields(r.text), " ")
	return r.sizing.LowCPUCase != nil && strings.Contains(text, words) && strings.Contains(r.report, words)
}

// namesDevice reports whether a device type is that of the recommendation of r, or of its cheaper answer. r must have one.
func (r *demoRun) namesDevice(device string) bool {
	return device == r.recommended.Device || device == r.sizing.LowCPUCase.Device
}

// checkClaimedCostsOverlap checks that one cost agrees with all runs. A run claims the costs of all the answers that it names.
func checkClaimedCostsOverlap(t *testing.T, runs []*demoRun) {
	t.Helper()
	costOf := func(o *planfile.PlanOption) float64 {
		if o == nil { // no cluster is enough
			return math.Inf(1)
		}
		return rankedCost(o.USDPerMonth, o.Servers)
	}

	low, high := 0.0, math.Inf(1)
	for _, r := range runs {
		from, to := r.cost()/repeatFactor, r.cost()*repeatFactor
		if r.saysDisturbed() && r.sizing.LowCPUCase != nil {
			from = min(from, costOf(r.sizing.LowCPUCase))
		}
		if r.saysItMayCostLess() {
			from = min(from, costOf(r.sizing.LowCPUCase))
			t.Run("the range of run "+r.name+" is narrow", func(t *testing.T) { r.checkRangeIsNarrow(t, from) })
		}
		t.Logf("run %s claims %.0f to %.0f cents", r.name, from, to)
		low, high = max(low, from), min(high, to)
	}
	if low > high {
		t.Errorf("one run claims at most %.0f cents, and another at least %.0f", high, low)
	}
}

// checkRangeIsNarrow checks the lowest cost that r claims. Only an equally wide interval of the CPU time excuses a wide range.
func (r *demoRun) checkRangeIsNarrow(t *testing.T, lowestCost float64) {
	cpuSpread := 1.0
	for _, c := range r.sizing.Curves {
		if r.namesDevice(c.Name) {
			cpuSpread = max(cpuSpread, c.Summary.CPUUS.Spread())
		}
	}

	switch factor := r.cost() / lowestCost; {
	case factor > max(maxLowCPUFactor, cpuSpread):
		t.Errorf("the costs span a factor of %.3g, but the CPU times only one of %.3g", factor, cpuSpread)
	case factor > maxLowCPUFactor:
		t.Skipf("needs a steadier machine: the costs span a factor of %.3g, and the CPU times one of %.3g", factor, cpuSpread)
	}
}

// checkUndisturbedRuns checks that the runs without a warning give equally good answers. If the machine has disturbed most
// runs, nothing shows whether they would, and the test is skipped.
func checkUndisturbedRuns(t *testing.T, runs []*demoRun) {
	runs = slices.DeleteFunc(slices.Clone(runs), (*demoRun).saysDisturbed)
	if len(runs) < minRepeats {
		t.Skipf("needs a steadier machine: %d runs were undisturbed, want %d", len(runs), minRepeats)
	}

	checkDeviceTypeRepeats(t, runs)
	checkCostsRepeat(t, runs)
	if !slices.ContainsFunc(runs, (*demoRun).statesConfidence) {
		t.Error("no report states its confidence")
	}

	// A disturbance that leaves the answer unchanged still turns the rates into bounds, which have no ratio.
	runs = slices.DeleteFunc(runs, func(r *demoRun) bool { return r.sizing.Disturbed && r.estimates()[flashRatio] == nil })
	if len(runs) < minRepeats {
		t.Skipf("needs a steadier machine: %d runs measured %q, want %d", len(runs), flashRatio, minRepeats)
	}

	// The allowance for a restart alone is a factor of 1.1, which one run in twenty exceeds. An unsteady machine widens
	// all intervals. Pairing the slices cancels the changes of the CPU's speed, but not those of the disk's. The ratio
	// must therefore be as precise as the less precise of its rates, which a ratio of unpaired slices never is.
	const maxSpread = 1.25
	ofRates := max(medianSpread(runs, memoryRate), medianSpread(runs, flashRate))
	checkRepeats(t, runs, flashRatio, repeatability{maxSpread: max(maxSpread, ofRates), maxOutliers: 1})
	t.Run("the ratio is precise", func(t *testing.T) {
		if spread := medianSpread(runs, flashRatio); spread > maxSpread {
			failIfSteady(t, runs, "the intervals have a factor of %.3g, want at most %g", spread, maxSpread)
		}
	})
}

// failIfSteady reports an imprecise result. That is a failure if the machine was steady. Otherwise the test is skipped.
func failIfSteady(t *testing.T, runs []*demoRun, format string, args ...any) {
	t.Helper()
	if why := describeUnsteadiness(runs); why != "" {
		t.Skipf("needs a steadier machine, because %s: %s", why, fmt.Sprintf(format, args...))
	}
	t.Errorf("on a steady machine, "+format, args...)
}

// describeUnsteadiness returns evidence that the speed of the CPUs or the disk has varied, or "" if there is none. It
// ignores the runs' intervals, so that one that is too wide cannot excuse itself.
func describeUnsteadiness(runs []*demoRun) string {
	for _, r := range runs {
		if r.sizing.Disturbed {
			return "run " + r.name + " was disturbed"
		}
		if s := r.sizing.Curves[0].Summary.MachineSpeed; s != nil && max(s.P90, 1/s.P10) > steadyFactor {
			return fmt.Sprintf("the speed ranged from %.2f to %.2f in run %s", s.P10, s.P90, r.name)
		}
	}

	for _, name := range []string{memoryRate, flashRate} {
		var rates []float64
		for _, r := range runs {
			rates = append(rates, r.estimates()[name].Value)
		}
		if middle := numeric.Median(rates); max(slices.Max(rates)/middle, middle/slices.Min(rates)) > steadyFactor {
			return fmt.Sprintf("%s was %.0f", name, rates)
		}
	}
	return ""
}

// medianSpread returns the factor by which the median interval of a result extends.
func medianSpread(runs []*demoRun, name string) float64 {
	var spreads []float64
	for _, r := range runs {
		spreads = append(spreads, r.estimates()[name].Spread())
	}
	return numeric.Median(spreads)
}

// checkSufficesIn checks that the cluster which r recommends carries the load in every failure state, according to the
// measurements of each run. It may use up its margins of CPU time and I/O, which exist for such differences.
func (r *demoRun) checkSufficesIn(t *testing.T, runs []*demoRun) {
	t.Helper()
	for _, other := range runs {
		if other.recommended.Device != r.recommended.Device {
			continue // its model is of another device type, which checkDeviceTypeRepeats compares
		}

		args := []string{"reverse", "features", "--json", "--servers", fmt.Sprint(r.recommended.Nodes), "--type", r.recommended.Type,
			"--model", filepath.Join(other.root, "out", "demo", "model.json")}
		for _, resource := range []string{"cpu", "network", "device-iops", "device-bandwidth"} {
			args = append(args, "--set", "limits."+resource+"=100%")
		}
		text, code := runCommand(t, time.Minute, program("planner"), args...)

		var answer struct{ Capacities []planfile.Capacity }
		if err := json.Unmarshal([]byte(text), &answer); code != 0 || err != nil || len(answer.Capacities) != 1 {
			t.Fatalf("%v: exit code %d, %v\n%s", args, code, err, text)
		}
		if factor := planfile.OrInf(answer.Capacities[0].MaxRateFactor); factor < 1 {
			t.Errorf("run %s recommends %d x %s, which carry %.0f %% of the load according to run %s",
				r.name, r.recommended.Nodes, r.recommended.Type, 100*factor, other.name)
		}
	}
}

// checkDeviceTypeRepeats checks that all runs recommend the same replication factor, and that one device type is about the
// cheapest in all of them.
func checkDeviceTypeRepeats(t *testing.T, runs []*demoRun) {
	t.Helper()
	for _, r := range runs {
		if got, want := r.recommended.Copies, runs[0].recommended.Copies; got != want {
			t.Errorf("run %s recommends replication factor %d, but run %s recommends %d", r.name, got, runs[0].name, want)
		}
	}

	for _, candidate := range runs {
		if !slices.ContainsFunc(runs, func(r *demoRun) bool { return !r.isAboutCheapest(candidate.recommended.Device) }) {
			return
		}
	}
	t.Error("no recommended device type is about the cheapest in all runs")
}

// isAboutCheapest reports whether the cheapest cluster of r with a device type costs about as much as its recommendation.
func (r *demoRun) isAboutCheapest(device string) bool {
	cheapest := math.Inf(1)
	for _, o := range r.sizing.Options {
		if o.Device == device && o.Nodes > 0 && !o.TooSlow() {
			cheapest = min(cheapest, rankedCost(o.USDPerMonth, o.Nodes))
		}
	}
	return max(cheapest/r.cost(), r.cost()/cheapest) <= repeatFactor
}

// checkCostsRepeat checks that the recommendation and each cell of the table of device types cost about the same in all
// runs. The table has the bills of the recommended cloud, so its cells are compared on each cloud separately. A run that
// says it may cost less makes no such claim for the device types of its two answers.
func checkCostsRepeat(t *testing.T, runs []*demoRun) {
	t.Helper()
	costs, counts := map[string][]float64{}, map[string]int{}
	for _, r := range runs {
		add := func(name, device string, cents float64) {
			if !r.saysItMayCostLess() || !r.namesDevice(device) {
				costs[name] = append(costs[name], cents)
			}
		}

		add("the recommendation", r.recommended.Device, r.cost())
		for _, row := range r.plan.DeviceRows {
			for i, c := range row.Clusters {
				cell := fmt.Sprintf("cluster %d on %s", i+1, row.Name)
				counts[cell]++
				add(cell+" at "+r.plan.Best().Provider, row.Device, rankedCost(c.USDPerMonth, c.Servers))
			}
		}
	}

	for cell, count := range counts {
		if count != len(runs) {
			t.Errorf("%s is in %d of %d runs", cell, count, len(runs))
		}
	}
	for name, cents := range costs {
		if countOutliers(cents) > 0 {
			t.Errorf("%s costs %.0f cents, want costs within a factor of %g", name, cents, repeatFactor)
		}
	}

	for _, r := range runs {
		provider := r.plan.Best().Provider
		if !slices.ContainsFunc(runs, func(other *demoRun) bool { return other != r && other.plan.Best().Provider == provider }) {
			t.Run("run "+r.name+" agrees on another cloud", func(t *testing.T) { r.checkCostOnOtherCloud(t, runs) })
		}
	}

	// The comparison proves little if most runs claim a range. Their recommendations may agree nevertheless.
	t.Run("the recommended cost repeats", func(t *testing.T) {
		var cents []float64
		for _, r := range runs {
			cents = append(cents, r.cost())
		}
		if n := len(costs["the recommendation"]); n < minRepeats && countOutliers(cents) > 0 {
			failIfSteady(t, runs, "the costs are %.0f cents, and only %d runs named no cheaper answer", cents, n)
		}
	})
}

// checkCostOnOtherCloud plans again with the model of r, on the cloud of each comparable run, and compares the two costs.
func (r *demoRun) checkCostOnOtherCloud(t *testing.T, runs []*demoRun) {
	others := slices.DeleteFunc(slices.Clone(runs), func(other *demoRun) bool {
		return other == r || other.recommended.Device != r.recommended.Device || other.saysItMayCostLess()
	})
	if len(others) == 0 || r.saysItMayCostLess() {
		t.Skipf("needs a steadier machine: only run %s has the bills of %s, and no two runs claim one cost for its device type",
			r.name, r.plan.Best().Provider)
	}

	for _, other := range others {
		provider := other.plan.Best().Provider
		if cents := []float64{r.costAt(t, provider), other.costAt(t, provider)}; countOutliers(cents) > 0 {
			t.Errorf("at %s, runs %s and %s cost %.0f cents, want costs within a factor of %g", provider, r.name, other.name, cents, repeatFactor)
		}
	}
}

// costAt returns the ranked cost of the best cluster on one cloud, according to the model of r.
func (r *demoRun) costAt(t *testing.T, provider string) float64 {
	t.Helper()
	file := filepath.Join(t.TempDir(), planfile.PlanFile)
	wantSuccessWith(t, "", program("planner"), "plan", "features", "--store", "headroom", "--provider", provider,
		"--model", filepath.Join(r.root, "out", "demo", "model.json"), "-o", file)

	options := readStoredPlan(t, file).Options
	if len(options) == 0 {
		t.Fatalf("the model of run %s gives no cluster at %s", r.name, provider)
	}
	return rankedCost(options[0].USDPerMonth, options[0].Servers)
}

// countOutliers returns the number of values that are not within repeatFactor of their median. An infinite value is one.
func countOutliers(values []float64) (n int) {
	middle := numeric.Median(values)
	for _, v := range values {
		if isNear := max(v/middle, middle/v) <= repeatFactor; !isNear {
			n++
		}
	}
	return n
}

var unknownConfidence = regexp.MustCompile(`Confidence(<[^>]*>)*Unknown`)

func (r *demoRun) statesConfidence() bool { return !unknownConfidence.MatchString(r.report) }

// checkConfidence checks that the report states its confidence, unless the machine disturbed a measurement or left a test
// undecided.
func (r *demoRun) checkConfidence(t *testing.T) {
	t.Helper()
	if !r.statesConfidence() && !r.sizing.DisturbanceMatters() && r.plan.Verification.UndecidedNames() == "" {
		t.Errorf("run %s: the report cannot state its confidence", r.name)
	}
}

// The results that do not depend on the machine's speed. A device limits the network disk, so its rate repeats, while its
// ratio to memory drifts.
const (
	flashRatio = "file, % of dram"
	diskRate   = "emulated:cloud-network ops/s per core"
)

// The results of which flashRatio is the quotient.
const (
	flashRate  = "file ops/s per core"
	memoryRate = "dram ops/s per core"
)

// estimates returns the results whose intervals must cover other runs, by name.
func (r *demoRun) estimates() map[string]*result.Estimate {
	all := map[string]*result.Estimate{}
	for _, c := range r.sizing.Curves {
		s := c.Summary
		all[c.Name+" ops/s per core"] = &s.OpsPerSecPerCore
		if s.Relative != nil {
			e := s.Relative.Ratio
			e.Value, e.Low, e.High = 100*e.Value, 100*e.Low, 100*e.High
			all[c.Name+", % of "+s.Relative.To] = &e
		}
	}
	return all
}

// checkOverlap checks that the intervals of a result have a value in common, apart from those of bounds.
func checkOverlap(t *testing.T, runs []*demoRun, name string) {
	t.Helper()
	low, high := 0.0, math.Inf(1)
	for _, r := range runs {
		if e := r.estimates()[name]; e != nil && e.LimitedBy == "" {
			low, high = max(low, e.Low), min(high, e.High)
		}
	}
	if low > high {
		t.Errorf("%s: one interval ends at %.4g, and another begins at %.4g", name, high, low)
	}
}

// repeatability limits how much a result differs between runs.
type repeatability struct {
	maxSpread   float64 // the factor by which the median interval may extend
	maxOutliers int     // the runs in which the result may be beyond repeatFactor
}

// checkRepeats checks that a result and its intervals stay within the limits.
func checkRepeats(t *testing.T, runs []*demoRun, name string, limits repeatability) {
	t.Helper()
	var values []float64
	for _, r := range runs {
		e := r.estimates()[name]
		if e == nil {
			t.Fatalf("run %s lacks %s", r.name, name)
		}
		values = append(values, e.Value)
	}

	if countOutliers(values) > limits.maxOutliers {
		t.Errorf("%s is %.4g, want all but %d within a factor of %g", name, values, limits.maxOutliers, repeatFactor)
	}
	if spread := medianSpread(runs, name); spread > limits.maxSpread {
		t.Errorf("the median interval of %s has a factor of %.3g, want at most %.3g", name, spread, limits.maxSpread)
	}
}

// intervalCoverage returns how often a result of one run lies inside the interval of another run.
func intervalCoverage(runs []*demoRun, name string) float64 {
	inside, pairs := 0.0, 0.0
	for _, a := range runs {
		for _, b := range runs {
			if a == b {
				continue
			}
			pairs++
			if value, e := a.estimates()[name], b.estimates()[name]; value != nil && e != nil &&
				e.Low <= value.Value && value.Value <= e.High {
				inside++
			}
		}
	}
	return inside / pairs
}

// demoTable lists the results of all runs. The last column compares the undisturbed runs.
func demoTable(calm []*demoRun, busy *demoRun, names []string) string {
	var text strings.Builder
	w := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	row := func(label, last string, cell func(r *demoRun) any) {
		fmt.Fprint(w, label)
		for _, r := range append(slices.Clone(calm), busy) {
			fmt.Fprint(w, "\t", cell(r))
		}
		fmt.Fprintln(w, "\t"+last)
	}
	row("run", "inside", func(r *demoRun) any { return r.name })
	row("time", "", func(r *demoRun) any { return r.took })
	row("answer", "", func(r *demoRun) any { return fmt.Sprint(r.recommended.Nodes, " x ", r.recommended.Type) })
	row("drift", "", func(r *demoRun) any { return fmt.Sprintf("%.2f", r.sizing.Curves[0].Summary.MachineSpeed) })
	row("disturbed", "", func(r *demoRun) any { return r.sizing.Disturbed })
	for _, name := range names {
		row(name, fmt.Sprintf("%.0f %%", 100*intervalCoverage(calm, name)), func(r *demoRun) any {
			e := r.estimates()[name]
			if e == nil {
				return "-"
			}
			return strings.TrimSpace(fmt.Sprintf("%.1f [%.1f, %.1f] %s", e.Value, e.Low, e.High, e.LimitedBy))
		})
	}
	w.Flush()
	return text.String()
}

// busyLoop keeps the first CPU of the test nodes busy until stop is called.
func busyLoop(t *testing.T) (stop func()) {
	var done atomic.Bool
	var wg sync.WaitGroup
	cpus := testbed.SplitCPUs().Nodes
	wg.Go(func() {
		runtime.LockOSThread() // the thread ends with the goroutine, and its affinity with it
		if len(cpus) > 0 {
			if err := linux.SetAffinity(0, cpus[:1]); err != nil {
				t.Error(err)
			}
		}
		for !done.Load() {
		}
	})
	return func() { done.Store(true); wg.Wait() }
}
