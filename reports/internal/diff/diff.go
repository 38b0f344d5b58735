// Package diff compares runs. It computes the change at each percentile with simultaneous
// confidence intervals, lists differences in the environment, evaluates a regression gate, and
// detects change points in a series of runs.
//
// A difference is reported only with a confidence interval, and an interval only with enough
// data. An inconclusive result says how much more data is needed.
//
// # The gate
//
// Besides the throughput and the percentiles, the gate applies these rules:
//
//   - It fails if an operation's errors or misses rose significantly beyond the threshold. A smaller rise in errors is
//     undecided, unless chance explains it or it is within 0.1 % of the operations. Percentiles omit such errors.
//   - One stall of less than 2 s on each side is ignored if it is over twice as long as any other, and no fault or
//     failover caused it.
//   - Otherwise, longer outages or a newly missed SLO are undecided. New outages of at least 1 s, or the missed SLO,
//     fail if every pair has them.
//   - An invalid or incomplete run always fails, even if it is the baseline.
//   - A run whose generator was starved or at its limit leaves the speed undecided. So do an interrupted run, and
//     different rates or clients.
//
// Studies must be of one kind, and must have passed themselves. Besides their failures and misses, the gate compares
// these results:
//
//   - For a rate search, the knee. A pass needs a baseline that failed at most 10 % above its knee, or a candidate that
//     comes close to that failed rate.
//   - For a survey (run ADDRESS), the maximum throughput, its latencies if the clients are equal, and the latencies at
//     the light load.
//   - For an overload test, its run. For a matrix, the run or the knee of each cell.
package diff

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"path/filepath"
	"slices"

	"headroom/loadgen/hlog"
	"headroom/loadgen/result"
	"headroom/loadgen/summary"
	"headroom/reports/internal/stats"
	"headroom/workloads/numeric"
)

// comparedQuantiles are the quantiles at which runs are compared.
var comparedQuantiles = []float64{0.05, 0.1, 0.25, 0.5, 0.75, 0.9, 0.95, 0.99, 0.995, 0.999, 0.9995, 0.9999}

// confidenceLevel is the confidence level of all intervals.
const confidenceLevel = 0.95

// Run is a run to compare: its summary and a response time histogram for each block of consecutive seconds.
type Run struct {
	Name    string
	Folder  *result.Run
	Blocks  []*hlog.Counts // consecutive periods of equal length; failed operations count as infinite
	All     *hlog.Counts   // the sum of Blocks
	Seconds int
	// Rates holds the number of completed operations in each second.
	Rates []float64
	// Ops maps each operation to a Run with only that operation's Blocks and All. It is empty if the run has a single
	// operation.
	Ops map[string]*Run

	figure // the zero value unless the run is part of a study
	// These fields are set in the copy of a run that the regression gate evaluates. That copy leaves out the failed
	// operations and a lone stall; see tallyRuns.
	omitsFailures bool
	omittedStall  *result.Outage
}

// ErrDifferentWorkloads means that the runs are not comparable.
var ErrDifferentWorkloads = errors.New("the runs differ in workload, loop type or time dilation")

// maxBlocks is the number of blocks that a long run is divided into. Sixty give stable intervals,
// and longer blocks preserve more of the autocorrelation between seconds.
const maxBlocks = 60

// Read reads a run folder for comparison.
func Read(dir string) (*Run, error) {
	folder, err := summary.Open(dir)
	if err != nil {
		return nil, err
	}
	r := &Run{Name: filepath.Base(filepath.Clean(dir)), Folder: folder}
	if !r.read() {
		if v := folder.Summary.Damage(); v != nil {
			return nil, fmt.Errorf("%s has no response times to compare: %s", dir, v.Text)
		}
		return nil, fmt.Errorf("%s has no response times to compare", dir)
	}
	return r, nil
}

// read fills in the rates and the response times from r.Folder, and reports whether there are any.
func (r *Run) read() bool {
	r.All = hlog.NewCounts()
	seconds := stats.SecondsOf(r.Folder)
	r.Seconds = len(seconds)
	run := &r.Folder.Summary
	for i, s := range seconds {
		// Stragglers are the responses that a closed loop receives after the end of the run. They are added to the
		// first second, which lacks as many responses because their requests belong to the warm-up.
		isStragglers := run.Loop == "closed" && float64(s.T) >= run.DurationSec && len(r.Rates) > 0
		isWhole := i < len(seconds)-1 || float64(s.T+1) <= run.DurationSec // the end of the run cuts the last second short
		switch {
		case r.omitsSecond(s.T):
		case isStragglers && !r.omitsSecond(0):
			r.Rates[0] += float64(s.OK)
		case isWhole && !isStragglers:
			r.Rates = append(r.Rates, float64(s.OK))
		}
	}

	r.readBlocks()
	return r.All.Total > 0
}

// rate returns the throughput of the run's summary. Only the gate's copy of a run without its lone stall has another.
func (r *Run) rate() float64 {
	if r.omittedStall != nil {
		return numeric.Mean(r.Rates)
	}
	return r.Folder.Summary.AchievedOpsPerSec
}

// readBlocks fills in the response time histograms, for all operations together and for each one separately.
func (r *Run) readBlocks() {
	r.Ops = map[string]*Run{}
	if ops := stats.Operations(r.Folder); len(ops) > 1 {
		for _, op := range ops {
			r.Ops[op] = &Run{Name: r.Name, Folder: r.Folder, All: hlog.NewCounts(), omittedStall: r.omittedStall}
		}
	}

	secondsPerBlock := max(1, int(math.Ceil(float64(r.Seconds)/maxBlocks)))
	lastPeriod := -1
	numBlocks := 0 // a period without data gets no block
	// A damaged log has a verdict, which invalidates the comparison.
	_ = r.Folder.EachResponse(func(row *result.SeriesRow, bins []hlog.Bin, _ bool) {
		if row.TSec < 0 || r.omitsSecond(row.TSec) {
			return
		}
		if period := row.TSec / secondsPerBlock; period != lastPeriod && numBlocks <= maxBlocks {
			lastPeriod = period
			numBlocks++
		}

		failed := row.Failed + row.InDoubt
		if r.omitsFailures {
			failed = 0
		}
		r.addInterval(numBlocks, bins, failed)
		if opRun := r.Ops[row.Op]; opRun != nil {
			opRun.addInterval(numBlocks, bins, failed)
		}
	})
}

// addInterval adds one second of one operation to block n, counted from 1.
func (r *Run) addInterval(n int, bins []hlog.Bin, failed int64) {
	for len(r.Blocks) < n {
		r.Blocks = append(r.Blocks, hlog.NewCounts())
	}
	for _, c := range []*hlog.Counts{r.Blocks[n-1], r.All} {
		c.Add(bins)
		c.Infinite += failed
	}
}

// Options configures a comparison.
type Options struct {
	// Pairs takes the runs as interleaved pairs: A B A B …
	Pairs bool
	// Force allows runs of different workloads, and labels the report accordingly.
	Force bool
	// Threshold is the largest relative regression that passes the gate.
	Threshold float64
	// GateOn lists the groups of metrics that the gate evaluates; nil means all.
	GateOn []string
}

// Result is a finished comparison. It compares the first run with each other run or, with Options.Pairs, all baseline
// runs with all candidate runs.
type Result struct {
	Runs    []*Run
	Options Options
	Forced  string       // why the runs are not comparable, if Options.Force overrode that
	Shifts  []Comparison // one for each candidate, or a single one for all pairs
	// allRuns holds all runs given to Compare, including pairs that Runs omits because they repeat a run.
	allRuns []*Run
	// Repeated counts the pairs that were left out because they repeat a run.
	Repeated int
	// failedStudies holds the reason for each study that did not pass. There are no Shifts then.
	failedStudies []Evaluation
}

// Compare compares runs that Read returned.
func Compare(runs []*Run, o Options) (*Result, error) {
	if len(runs) < 2 {
		return nil, errors.New("a comparison needs two runs")
	}
	if o.Pairs && len(runs)%2 != 0 {
		return nil, fmt.Errorf("pairs need an even number of runs, not %d: A B A B …", len(runs))
	}

	r := &Result{Runs: runs, allRuns: runs, Options: o}
	if why := whyIncomparable(runs); why != "" {
		if !o.Force {
			return nil, fmt.Errorf("%w: %s; a comparison would be misleading (--force compares them anyway and labels the result)",
				ErrDifferentWorkloads, why)
		}
		r.Forced = why
	}

	if o.Pairs {
		r.Runs, r.Repeated = independentPairs(runs)
		r.Shifts = []Comparison{newComparison(r.Runs, comparePairedRuns)}
		return r, nil
	}

	for _, b := range runs[1:] {
		single := func(pair []*Run) Comparison { return compareSingleRuns(pair[0], pair[1]) }
		r.Shifts = append(r.Shifts, newComparison([]*Run{runs[0], b}, single))
	}
	return r, nil
}

// newComparison compares runs, which alternate between baseline and candidate, and prepares the gate's input.
func newComparison(runs []*Run, compare func([]*Run) Comparison) Comparison {
	s := compareRunsAndOps(runs, compare)
	s.runs = runs

	var gateRuns []*Run
	s.tallies, gateRuns = tallyRuns(runs)
	if s.Why == "" && !slices.Equal(gateRuns, runs) {
		s.forGate = new(compareRunsAndOps(gateRuns, compare))
		s.forGate.runs = gateRuns
	}

	s.adaptToFigures(runs)
	return s
}

// compareRunsAndOps applies compare to the whole runs and to each operation that the baseline has.
func compareRunsAndOps(runs []*Run, compare func([]*Run) Comparison) Comparison {
	s := compare(runs)
	for _, op := range slices.Sorted(maps.Keys(runs[0].Ops)) {
		if runs[0].Folder.Summary.Operations[op].Count == 0 {
			continue
		}
		var parts []*Run
		for _, r := range runs {
			parts = append(parts, cmp.Or(r.Ops[op], &Run{Name: r.Name, Folder: r.Folder, All: hlog.NewCounts()}))
		}
		one := compare(parts)
		one.Op = op
		s.Ops = append(s.Ops, one)
	}
	return s
}

// timeDilation returns the time dilation of a run's devices, which is 1 in real time.
func timeDilation(d *result.Device) float64 {
	if d == nil || d.Dilation < 1 {
		return 1
	}
	return d.Dilation
}

// whyIncomparable returns the reason why the runs cannot be compared, or "".
func whyIncomparable(runs []*Run) string {
	a := runs[0].Folder.Summary
	for _, r := range runs[1:] {
		b := r.Folder.Summary
		switch {
		case timeDilation(a.Device) != timeDilation(b.Device):
			return fmt.Sprintf("the devices of %s are time-dilated %g times, and those of %s %g times",
				runs[0].Name, timeDilation(a.Device), r.Name, timeDilation(b.Device))
		case a.Workload.SHA256 != b.Workload.SHA256:
			return fmt.Sprintf("%s ran workload %s (sha256 %.12s), %s ran %s (sha256 %.12s)",
				runs[0].Name, a.Workload.Name, a.Workload.SHA256, r.Name, b.Workload.Name, b.Workload.SHA256)
		case a.Loop != b.Loop:
			return fmt.Sprintf("%s is %s loop, %s %s loop", runs[0].Name, a.Loop, r.Name, b.Loop)
		}
	}
	return ""
}
