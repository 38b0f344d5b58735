// Package recompute checks run.json against the raw files of its run folder. Each number is
// recomputed, checked against a bound from the raw data, or classified as configuration. The
// raw files are checked against their recorded checksums.
//
// The package does not use the statistics of package stats, so that a bug in either package shows up as a mismatch
// between them.
//
// No number is skipped: listUnchecked walks the whole document and lists every value that no check
// examined.
package recompute

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"math"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"headroom/loadgen/result"
	"headroom/reports/internal/stats"
	"headroom/workloads/display"
)

// State is the result of checking one number.
type State string

// The states of a number, in ascending order of severity.
const (
	// StateConfigured marks configuration, which is not measured.
	StateConfigured State = "given"
	// StateEqual marks a number that equals its recomputed value.
	StateEqual State = "same"
	// StateWithinBounds marks a number that lies within the bounds that the raw files give.
	StateWithinBounds State = "within"
	// StateNoRawFile marks a number whose raw file is missing or corrupt.
	StateNoRawFile State = "no raw file"
	// StateDiffers marks a number that contradicts the raw files.
	StateDiffers State = "differs"
)

var severityByState = map[State]int{StateConfigured: 0, StateEqual: 1, StateWithinBounds: 2, StateNoRawFile: 3, StateDiffers: 4}

// Finding is the result of checking one field of run.json. Field is its JSON path, and From names
// the source of the recomputed value. Most fields are numbers; some are texts or lists.
type Finding struct {
	Field, Recorded, Recomputed, From string
	State                             State
}

// Report is the result of recomputing run.json from the raw files of its run folder.
type Report struct {
	Findings []Finding
	Problems []string      // corrupt or missing files
	Numbers  map[State]int // the count of the numbers in run.json, by state
}

// Count returns how many findings have a state.
func (r *Report) Count(s State) (n int) {
	for _, f := range r.Findings {
		if f.State == s {
			n++
		}
	}
	return n
}

// Check recomputes the run in dir. It fails only when there is no run to read.
func Check(dir string) (*Report, error) {
	run, problems, err := stats.Load(dir)
	if err != nil {
		return nil, err
	}
	if run.Summary.Incomplete {
		return nil, fmt.Errorf("%s is incomplete, so it has no results to verify: its run is still in progress, or was killed", dir)
	}

	// readMeters and readResponseLogs fill the fields that the checks after them read.
	c := &checker{dir: dir, run: run, report: &Report{Problems: problems}, findingIndex: map[string]int{}}
	c.readMeters()
	c.checkFiles()
	c.checkWorkload()
	c.readResponseLogs()
	c.checkRates()
	for _, op := range stats.Operations(run) {
		c.checkOperation(op)
	}
	c.checkAllOperations()
	c.checkFaults()
	c.checkOutages()
	c.checkSLO()
	c.checkSteadyState()
	c.checkPeriods()
	c.checkStages()
	c.checkAudit()
	c.checkClients()
	c.checkDeliveredLoad()
	c.checkConflicts()
	c.checkGenerator()
	c.checkUtilization()
	c.checkShards()
	c.checkSites()
	return c.report, c.listUnchecked()
}

// checker holds the state of one Check.
type checker struct {
	dir    string
	run    *result.Run
	report *Report

	findingIndex map[string]int            // the index in report.Findings, by field
	meters       map[string]result.Meter   // nil if meters.csv cannot be read
	ops          map[string]*operationData // the raw data by operation name, and for allOps
	p99BySecond  []float64                 // the p99 of all operations in each second of the measured phase, in µs
}

func (c *checker) readMeters() {
	meters, err := c.run.Meters()
	c.reportReadError(err)
	switch {
	case err == nil:
		c.meters = meters
	case os.IsNotExist(err):
		c.meters = map[string]result.Meter{} // the run sampled no counters
	}
}

// isMerged reports whether the run was merged from shards. The shards' summaries are then the raw
// data for the numbers that cannot be added up second by second.
func (c *checker) isMerged() bool { return len(c.run.Summary.MergedShards) > 0 }

// reportReadError reports a raw file that exists but cannot be read.
func (c *checker) reportReadError(err error) {
	if err != nil && !os.IsNotExist(err) {
		c.report.Problems = append(c.report.Problems, err.Error()+".")
	}
}

// addFinding records the result of checking a field. If a field is checked twice, the worse result is kept.
func (c *checker) addFinding(field, recorded, recomputed, from string, s State) {
	f := Finding{field, recorded, recomputed, from, s}
	i, ok := c.findingIndex[field]
	switch {
	case !ok:
		c.findingIndex[field] = len(c.report.Findings)
		c.report.Findings = append(c.report.Findings, f)
	case severityByState[s] > severityByState[c.report.Findings[i].State]:
		c.report.Findings[i] = f
	}
}

func formatNumber(v float64) string { return strconv.FormatFloat(v, 'g', 10, 64) }

// compareFloat compares with a relative tolerance that allows for the rounding of sums.
func (c *checker) compareFloat(field string, recorded, recomputed float64, from string) {
	c.compareWithin(field, recorded, recomputed, 1e-9*max(math.Abs(recorded), math.Abs(recomputed), 1), from)
}

// compareWithin compares with an absolute tolerance, such as the rounding error of a raw file.
func (c *checker) compareWithin(field string, recorded, recomputed, tolerance float64, from string) {
	s := StateDiffers
	if math.Abs(recorded-recomputed) <= tolerance {
		s = StateEqual
	}
	c.addFinding(field, formatNumber(recorded), formatNumber(recomputed), from, s)
}

func (c *checker) compareInt(field string, recorded, recomputed int64, from string) {
	c.compareText(field, strconv.FormatInt(recorded, 10), strconv.FormatInt(recomputed, 10), from)
}

// checkAtMost checks a number for which the raw files give only an upper bound.
func (c *checker) checkAtMost(field string, recorded, upper float64, from string) {
	s := StateDiffers
	if recorded <= upper*(1+1e-9)+1e-9 {
		s = StateWithinBounds
	}
	c.addFinding(field, formatNumber(recorded), "at most "+formatNumber(upper), from, s)
}

// checkBetween checks a number for which the raw files give a lower and an upper bound.
func (c *checker) checkBetween(field string, recorded, lower, upper float64, from string) {
	s := StateDiffers
	if recorded >= lower*(1-1e-9)-1e-9 && recorded <= upper*(1+1e-9)+1e-9 {
		s = StateWithinBounds
	}
	c.addFinding(field, formatNumber(recorded), formatNumber(lower)+" to "+formatNumber(upper), from, s)
}

// compareNullable compares numbers that may be null.
func (c *checker) compareNullable(field string, want, got *float64, from string) {
	switch {
	case want == nil && got == nil:
		c.addFinding(field, "null", "null", from, StateEqual)
	case want == nil || got == nil:
		c.addFinding(field, display.Optional(want, formatNumber, "null"), display.Optional(got, formatNumber, "null"), from, StateDiffers)
	default:
		c.compareFloat(field, *want, *got, from)
	}
}

// compareSets compares two lists without regard to their order.
func (c *checker) compareSets(field string, want, got []string, from string) {
	join := func(list []string) string { return strings.Join(slices.Sorted(slices.Values(list)), ",") }
	c.compareText(field, join(want), join(got), from)
}

func (c *checker) compareText(field, recorded, recomputed, from string) {
	s := StateDiffers
	if recorded == recomputed {
		s = StateEqual
	}
	c.addFinding(field, recorded, recomputed, from, s)
}

// compareFields compares the numeric fields with the given JSON names in two structs of the same type.
func (c *checker) compareFields(prefix string, want, got any, from string, names ...string) {
	a, b := reflect.Indirect(reflect.ValueOf(want)), reflect.Indirect(reflect.ValueOf(got))
	for f := range a.Type().Fields() {
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		switch x, y := a.FieldByIndex(f.Index), b.FieldByIndex(f.Index); {
		case !slices.Contains(names, name):
		case x.CanInt():
			c.compareInt(prefix+name, x.Int(), y.Int(), from)
		case x.CanFloat():
			c.compareFloat(prefix+name, x.Float(), y.Float(), from)
		default:
			c.compareNullable(prefix+name, x.Interface().(*float64), y.Interface().(*float64), from)
		}
	}
}

// checkFiles compares the raw files with the sizes and checksums that run.json recorded.
func (c *checker) checkFiles() {
	known := map[string]bool{}
	for i, f := range c.run.Summary.Files {
		known[f.Name] = true
		field := fmt.Sprintf("files[%d].", i)
		if !filepath.IsLocal(filepath.FromSlash(f.Name)) {
			c.addFinding(field+"sha256", f.SHA256, "no file of the folder", f.Name, StateDiffers)
			continue
		}

		now, err := result.FileAt(c.dir, f.Name)
		if err != nil {
			c.addFinding(field+"bytes", strconv.FormatInt(f.Bytes, 10), "the file is missing", f.Name, StateDiffers)
			continue
		}
		c.compareInt(field+"bytes", f.Bytes, now.Bytes, f.Name)
		c.compareText(field+"sha256", f.SHA256, now.SHA256, f.Name)
	}

	list, err := result.Files(c.dir)
	c.reportReadError(err)
	for _, f := range list {
		if !known[f.Name] && !mayBeUnlisted(f.Name) {
			c.addFinding("files", "", "it was not there when run.json was written", f.Name, StateDiffers)
		}
	}
}

func (c *checker) checkWorkload() {
	want := c.run.Summary.Workload.SHA256
	if want == "" {
		return // a device test has no workload
	}
	b, err := os.ReadFile(filepath.Join(c.dir, "workload.yaml"))
	if err != nil {
		c.addFinding("workload.sha256", want, "", "workload.yaml", StateNoRawFile)
		return
	}
	c.compareText("workload.sha256", want, fmt.Sprintf("%x", sha256.Sum256(b)), "workload.yaml")
}

// comparePercentiles compares each percentile, its intervals, and the reasons for the missing ones.
// boot holds the recomputed bootstrap intervals.
func (c *checker) comparePercentiles(field string, want, got result.Percentiles, boot map[string][2]*float64, from string) {
	c.compareInt(field+".samples", want.Samples, got.Samples, from)
	c.compareFields(field+".", want, got, from, result.PercentileNames...)
	if want.Samples == 0 && got.Samples == 0 && want.TooFewSamples == nil {
		return // nothing was measured, and run.json gives no reasons
	}
	c.compareSets(field+".unsupported", want.TooFewSamples, got.TooFewSamples, from)
	c.compareSets(field+".infinite", want.Infinite, got.Infinite, from)
	c.compareSets(field+".wide", want.Wide, got.Wide, from)
	c.compareIntervals(field+".ci99", want.CI99, got.CI99, from)
	if len(want.BootstrapCI95) > 0 {
		c.compareIntervals(field+".boot95", want.BootstrapCI95, boot, from)
	}
}

func (c *checker) compareIntervals(field string, want, got map[string][2]*float64, from string) {
	names := slices.AppendSeq(slices.Collect(maps.Keys(want)), maps.Keys(got))
	slices.Sort(names)
	for _, n := range slices.Compact(names) {
		for k := range 2 {
			c.compareNullable(fmt.Sprintf("%s.%s[%d]", field, n, k), want[n][k], got[n][k], from)
		}
	}
}
