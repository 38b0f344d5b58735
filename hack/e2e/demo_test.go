package e2e

import (
	"errors"
	"fmt"
	"html"
	"math"
	"os"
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

	"headroom/loadgen/result"
	"headroom/loadgen/testbed"
	"headroom/node/linux"
	"headroom/planner/catalog"
	"headroom/planner/planfile"
	"headroom/planner/size"
	"headroom/workloads/numeric"
)

// demoRun is the outcome of one demo.
type demoRun struct {
	name         string
	root         string // the directory in which it ran
	took         time.Duration
	text, report string
	plan         *planfile.Plan
	sizing       *planfile.Sizing
	recommended  planfile.SizingOption // zero if no option is feasible
}

// runDemo runs hack/demo.sh, which has the command of the README, and requires exit code 0.
func runDemo(t *testing.T, dir, name string) *demoRun {
	t.Helper()
	root := filepath.Join(dir, name) // a tree with only the script and the programs
	script, out := filepath.Join(root, "hack", "demo.sh"), filepath.Join(root, "out", "demo")
	source, err := os.ReadFile("../demo.sh")
	bin, err2 := filepath.Abs(filepath.Dir(program("planner")))
	if err := errors.Join(err, err2, os.MkdirAll(filepath.Dir(script), 0o755), os.WriteFile(script, source, 0o644),
		os.Symlink(bin, filepath.Join(root, "bin"))); err != nil {
		t.Fatal(err)
	}
	began := time.Now()
	text, code := runCommand(t, 30*time.Minute, "bash", script)
	p, err := planfile.Read(filepath.Join(out, planfile.PlanFile))
	report, err2 := os.ReadFile(filepath.Join(out, size.ReportFile))
	if code != 0 || err != nil || err2 != nil {
		t.Fatalf("demo %s: exit code %d, %v, %v\n%s", name, code, err, err2, text)
	}
	r := &demoRun{
		name:   name,
		root:   root,
		plan:   p,
		took:   time.Since(began).Round(time.Second),
		text:   text,
		report: string(report),
		sizing: p.Sizing,
	}
	if i := p.Sizing.Recommended; i != nil {
		r.recommended = p.Sizing.Options[*i]
	}
	t.Logf("demo %s took %v:\n%s", name, r.took, sizeAnswer(text))
	return r
}

// sizeAnswer returns the output of size after the blank line that ends its progress messages.
func sizeAnswer(text string) string {
	_, answer, _ := strings.Cut(text, " left)\n\n")
	return answer
}

// checkAnswerComesFirst checks that the first five lines of size have the servers and a price.
func checkAnswerComesFirst(t *testing.T, text string) {
	t.Helper()
	lines := slices.Collect(strings.Lines(sizeAnswer(text)))
	wantTexts(t, strings.Join(lines[:min(len(lines), 5)], ""), " x ", "$")
}

// checkShortAnswer is like checkAnswerComesFirst, and also limits the lines. That needs a quiet machine, because
// disturbed measurements add warnings and widen the tables.
func checkShortAnswer(t *testing.T, text string) {
	t.Helper()
	checkAnswerComesFirst(t, text)

	const maxLines = 36 + 3 // the limit of package capacity, and the lines that name the files
	if lines := strings.Count(sizeAnswer(text), "\n"); lines > maxLines {
		t.Errorf("size printed %d lines, want at most %d:\n%s", lines, maxLines, text)
	}
}

func TestTheDemoSizesACluster(t *testing.T) {
	needsLong(t)
	r := runDemo(t, scratchDir(t), "demo")
	out, best := filepath.Join(r.root, "out", "demo"), r.plan.Best()
	if best == nil || best.Nodes != r.recommended.Nodes || best.Type != r.recommended.Type || r.recommended.USDPerMonth == nil {
		t.Fatalf("the plan has %+v, but the comparison recommends %+v", best, r.recommended)
	}

	var devices []string
	for _, c := range r.sizing.Curves {
		devices = append(devices, c.Name)
		if (c.Summary.ReplicationUS != nil) != (c.Nodes == 1) || c.Cores < c.Nodes {
			t.Errorf("%s: %d nodes on %d cores, with the delay %+v for replicas", c.Name, c.Nodes, c.Cores, c.Summary.ReplicationUS)
		}
		if reads := c.Points[len(c.Points)-1].DeviceReadsPerGet; (reads != nil && *reads > 0) != (c.Name != "dram") {
			t.Errorf("%s: %s device reads per get", c.Name, formatOptional(reads))
		}
	}
	if want := []string{"dram", "file", "emulated:cloud-network"}; !slices.Equal(devices, want) {
		t.Errorf("measured %v, want %v", devices, want)
	}
	checkMeasurements(t, r.plan, out)

	rankedCost := func(o *planfile.SizingOption) float64 {
		const overheadPerServer = 30
		return planfile.Cents(*o.USDPerMonth + overheadPerServer*float64(o.Nodes))
	}
	for _, o := range r.sizing.Options {
		if o.Nodes == 0 || o.Type == planfile.MeasuredType {
			continue
		}
		checkFeaturesCluster(t, &o, filepath.Join(out, o.Plan))
		if rankedCost(&o) < rankedCost(&r.recommended) && !o.TooSlow() {
			t.Errorf("%+v is cheaper than the recommended %+v", o, r.recommended)
		}
	}

	checkAnswerComesFirst(t, r.text)
	wantTexts(t, r.text, "Do: ", "Because: ", "Device type")
	if steps := strings.Count(r.text, " left)\n"); steps != 6 {
		t.Errorf("%d lines of progress, want one for each of 6 steps:\n%s", steps, r.text)
	}
	for _, device := range devices {
		explained := func(o planfile.SizingOption) bool { return o.Device == device && (o.Nodes > 0) == (o.Reason == "") }
		if !slices.ContainsFunc(r.sizing.Options, explained) {
			t.Errorf("%s has neither a cluster nor a reason why none suffices: %+v", device, r.sizing.Options)
		}
	}

	r.checkKill(t)

	wantTexts(t, strings.Join(strings.Fields(r.text), " "), fmt.Sprintf("%d x %s", best.Nodes, best.Type), "Verified: ", "Not verified: ")
	wantTexts(t, html.UnescapeString(r.report), fmt.Sprintf("Run Headroom on %d x %s", best.Nodes, best.Type), "What was measured", "What to buy")
	checkSelfContained(t, filepath.Join(out, size.ReportFile))
}

// checkKill checks that the verification killed one node, and that the cluster survived.
func (r *demoRun) checkKill(t *testing.T) {
	t.Helper()
	card := r.plan.Verification
	trial := card.FailureTests[len(card.FailureTests)-1]
	if trial.Killed != 1 {
		t.Errorf("failure test %+v, want the loss of one node", trial)
	}
	checkSurvival(t, card, filepath.Join(r.root, trial.Run))
}

// checkFlashSaves checks that the options show a cluster on a device for less than half the price of one in memory.
// Both must meet the latency targets, which depends on the machine's speed.
func checkFlashSaves(t *testing.T, options []planfile.PlanOption) {
	t.Helper()
	memory := slices.IndexFunc(options, func(o planfile.PlanOption) bool { return o.Storage == planfile.InMemory })
	if memory < 0 || !slices.ContainsFunc(options, func(o planfile.PlanOption) bool {
		return o.Storage != planfile.InMemory && planfile.OrInf(o.USDPerMonth) < planfile.OrInf(options[memory].USDPerMonth)/2
	}) {
		t.Errorf("the device type does not decide the bill: %+v", options)
	}
}

// checkFeaturesCluster compares a cluster of catalog machines with the example features: 2 billion records
// of 1 KiB with two replicas, and 180,000 operations a second, also after the loss of a node.
func checkFeaturesCluster(t *testing.T, o *planfile.SizingOption, planFile string) {
	t.Helper()
	const replicas, valueBytes, digestBytes, opsPerSec, hoursPerMonth = 2 * 2e9, 1024, 20, 180e3, 730
	p, err := planfile.Read(planFile)
	types, err2 := catalog.Load(catalog.DefaultNames())
	if err := errors.Join(err, err2); err != nil {
		t.Fatal(err)
	}
	volume := p.Best().Volume
	name := (&catalog.MachineType{Name: o.Type, Volume: volume}).MachineName()
	i := slices.IndexFunc(types, func(k catalog.MachineType) bool { return k.Name == name })
	if i < 0 || o.Copies != 2 || o.Nodes < 3 || o.USDPerMonth == nil || o.CapacityAfterFailure == nil {
		t.Fatalf("%+v, want at least 3 priced machines of the catalog and replication factor 2", o)
	}
	machine, survivors := &types[i], float64(o.Nodes-1)
	deviceBytes, usdPerMonth := machine.Devices*machine.DeviceBytes, machine.USDPerHour*hoursPerMonth
	if volume != nil {
		deviceBytes, usdPerMonth = volume.Bytes, usdPerMonth+volume.USDPerMonth()
	}
	// The index is in memory, and holds at least the digest of each key.
	needMemory, needDevice := replicas*(digestBytes+valueBytes), 0.0
	if o.Flash {
		needMemory, needDevice = replicas*digestBytes, replicas*valueBytes
	}
	if survivors*machine.RAMBytes < needMemory || o.Flash && !(survivors*deviceBytes >= needDevice) {
		t.Errorf("%d x %s: each node has %.3g B of memory and %.3g B on devices, but the survivors need %.3g B and %.3g B together",
			o.Nodes, o.Type, machine.RAMBytes, deviceBytes, needMemory, needDevice)
	}
	if c := o.CapacityAfterFailure; c.Servers != o.Nodes-1 || c.LoadOpsPerSec != opsPerSec || survivors*c.OpsPerSecPerServer < opsPerSec-1 {
		t.Errorf("%d x %s: %+v, want the survivors to serve %v operations a second", o.Nodes, o.Type, c, opsPerSec)
	}
	if want := float64(o.Nodes) * usdPerMonth; math.Abs(*o.USDPerMonth/want-1) > 0.001 {
		t.Errorf("%d x %s cost $%.2f a month, want $%.2f", o.Nodes, o.Type, *o.USDPerMonth, want)
	}
}

// servers returns the cells of the table of device types.
func (r *demoRun) servers() (cells []string) {
	for _, row := range r.plan.DeviceRows {
		for _, c := range row.Clusters {
			cells = append(cells, fmt.Sprintf("%s: %d x %s", row.Name, c.Servers, c.Type))
		}
	}
	return cells
}

// agrees reports whether two runs recommend the same cluster.
func (r *demoRun) agrees(other *demoRun) bool {
	a, b := &r.recommended, &other.recommended
	return a.Nodes > 0 && a.Type == b.Type && a.Nodes == b.Nodes
}

// The results that do not depend on the machine's speed. A device limits the network disk, so its rate repeats, while its
// ratio to memory drifts.
const (
	flashRatio = "file, % of dram"
	diskRate   = "emulated:cloud-network ops/s per core"
)

// estimates returns the results whose intervals must cover other runs, by name. The name of a latency includes its load.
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
		all[fmt.Sprintf("%s p50 us at %g/s", c.Name, s.LoadPerCore)] = s.P50US
		all[fmt.Sprintf("%s p99 us at %g/s", c.Name, s.LoadPerCore)] = s.P99US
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

// checkRepeats checks that a result is within 10 % of its median in every run, and that the median interval extends
// by at most the factor maxSpread.
func checkRepeats(t *testing.T, runs []*demoRun, name string, maxSpread float64) {
	t.Helper()
	const maxFactor = 1.1
	var values, spreads []float64
	for _, r := range runs {
		e := r.estimates()[name]
		if e == nil {
			t.Fatalf("run %s lacks %s", r.name, name)
		}
		values = append(values, e.Value)
		spreads = append(spreads, e.Spread())
	}

	if middle := numeric.Median(values); max(slices.Max(values)/middle, middle/slices.Min(values)) > maxFactor {
		t.Errorf("%s is %.4g, want all within a factor of %g", name, values, maxFactor)
	}
	if numeric.Median(spreads) > maxSpread {
		t.Errorf("%s has intervals of the factors %.3g, want a median of at most %g", name, spreads, maxSpread)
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

var unknownConfidence = regexp.MustCompile(`Confidence(<[^>]*>)*Unknown`)

// TestAccuracyOfTheDemo checks that the demo gives the same answer five times, and that it keeps
// the answer or says that it was disturbed when a busy loop takes one core.
func TestAccuracyOfTheDemo(t *testing.T) {
	needsAccuracy(t)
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
		if slices.ContainsFunc(calm, func(other *demoRun) bool { return !r.agrees(other) }) {
			t.Errorf("run %s recommends %d x %s, unlike another run", r.name, r.recommended.Nodes, r.recommended.Type)
		}
		if got, want := r.servers(), calm[0].servers(); !slices.Equal(got, want) {
			t.Errorf("run %s has the servers %q, but the first run has %q", r.name, got, want)
		}
		checkFlashSaves(t, r.plan.Options)
		r.checkKill(t)
		if unknownConfidence.MatchString(r.report) {
			t.Errorf("run %s: the report cannot state its confidence", r.name)
		}
		if r.took > maxTime {
			t.Errorf("run %s took %v, want about three minutes", r.name, r.took)
		}
	}
	checkRepeats(t, calm, flashRatio, 1.25) // the allowance for a restart alone is a factor of 1.1
	checkRepeats(t, calm, diskRate, 1.1)

	// Twenty pairs of runs are too few to test the coverage of a single result, so all results count together.
	inside := 0.0
	for _, name := range names {
		inside += intervalCoverage(calm, name) / float64(len(names))
		checkOverlap(t, append(slices.Clone(calm), busy), name)
	}
	if inside < minInside {
		t.Errorf("results lie inside another run's interval in %.0f %% of the pairs, want %.0f %%", 100*inside, 100*minInside)
	}

	said := busy.sizing.Disturbed && strings.Contains(busy.text, "DISTURBED") && strings.Contains(busy.report, "Disturbed")
	if !said && !busy.agrees(calm[0]) {
		t.Errorf("a busy loop changed the answer to %d x %s, and the result does not say that it was disturbed", busy.recommended.Nodes, busy.recommended.Type)
	}
}
