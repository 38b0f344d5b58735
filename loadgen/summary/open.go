package summary

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"

	"headroom/loadgen/result"
	"headroom/loadgen/runstats"
	"headroom/workloads/display"
)

// maxNamedFiles limits the verdicts on the files of one folder.
const maxNamedFiles = 10

// Open reads a run folder and summarizes it. It fails only without a readable run.json. Any other damage becomes a
// verdict of the rule result.RuleData.
func Open(dir string) (*result.Run, error) {
	recorded, err := result.ReadSummary(dir)
	if err != nil {
		return nil, err
	}

	damage := checkFiles(dir, recorded)
	r := read(dir, recorded)
	run, s := r.Run, &r.Run.Summary
	if decision, _ := result.Conclude(damage); decision == result.GatePass {
		// The verdict on a changed file also explains why that file cannot be read.
		damage = append(damage, unreadable(run)...)
	}
	if decision, _ := result.Conclude(damage); decision == result.GatePass || s.Incomplete {
		r.summarizeWithPeriods()
	}

	if n := len(damage) - maxNamedFiles; n > 0 {
		damage = append(result.SortedBySeverity(damage)[:maxNamedFiles],
			result.RuleData.Verdictf(result.Warn, "%s more missing or changed", display.Plural(n, "file")))
	}
	s.Verdicts = append(s.Verdicts, damage...)

	// A run that was killed made no final checks, but its audit may have found something.
	failsAudit := func(v result.Verdict) bool { return v.Rule == result.RuleAudit && v.Level == result.Fail }
	if n := s.Audit.Lost + s.Audit.Corrupt; n > 0 && !slices.ContainsFunc(s.Verdicts, failsAudit) {
		s.Verdicts = append(s.Verdicts, result.RuleAudit.Verdictf(result.Fail, "%s lost, and %s read",
			display.Plural(s.Audit.Lost, "acknowledged write"), display.Plural(s.Audit.Corrupt, "corrupt value")))
	}
	return run, nil
}

// Recompute is like Open, but ignores the checksums and adds no verdict. If the raw files cannot be summarized, the
// result has the recorded figures, and Problems that say why.
func Recompute(dir string) (*result.Run, error) {
	recorded, err := result.ReadSummary(dir)
	if err != nil {
		return nil, err
	}
	r := read(dir, recorded)
	if len(r.Run.Problems) == 0 {
		r.summarizeWithPeriods()
	}
	return r.Run, nil
}

// Finish summarizes the raw files that w has written, and stores the figures in s, which has the run's settings. If a
// file cannot be read back, as on a full disk, Finish returns the error and leaves s unchanged.
func Finish(w *result.Writer, s *result.Summary) (*Raw, error) {
	w.Flush()
	r := read(w.Dir(), s)
	if len(r.Run.Problems) > 0 {
		return r, fmt.Errorf("%w run folder %s: %w", result.ErrWrite, w.Dir(), r.Run.Problems[0])
	}
	r.summarizeWithPeriods()
	*s = r.Run.Summary
	return r, nil
}

// summarizeWithPeriods adds the stages and steps, which take another pass over the logs.
func (r *Raw) summarizeWithPeriods() {
	r.Summarize()
	if periods, err := r.Run.MeasurePeriods(r.Run.Summary.Periods); err == nil { // read has reported any error
		r.Run.Summary.Periods = periods
	}
}

// checkFiles compares the raw files with the checksums in run.json.
func checkFiles(dir string, s *result.Summary) (list []result.Verdict) {
	if len(s.Files) == 0 && !s.Incomplete {
		return []result.Verdict{result.RuleData.Undecidedf("run.json lists no raw files, so nothing supports its figures")}
	}

	for _, f := range s.Files {
		switch err := f.Check(dir); {
		case err == nil:
		case f.IsDescriptive():
			list = append(list, result.RuleData.Verdictf(result.Warn, "%v", err))
		default:
			list = append(list, result.RuleData.Undecidedf("%v, so the figures are as run.json records them, unchecked", err))
		}
	}
	return list
}

// unreadable returns a verdict for each problem. The files of an incomplete run may end in the middle of a line, so
// there it only warns.
func unreadable(run *result.Run) (list []result.Verdict) {
	for _, err := range run.Problems {
		if run.Summary.Incomplete {
			list = append(list, result.RuleData.Verdictf(result.Warn, "the raw data ends early: %v", err))
		} else {
			list = append(list, result.RuleData.Undecidedf("the raw data is not whole: %v", err))
		}
	}
	return list
}

// read reads the raw files of the run that s describes, and adds their errors to Run.Problems.
func read(dir string, s *result.Summary) *Raw {
	run := result.ReadRaw(dir, s)
	r := &Raw{Run: run}
	r.Timeline = optional(run, run.Timeline)
	r.LaneLags = optional(run, run.LaneLags)
	r.meters = optional(run, run.Meters)
	r.audits = optional(run, run.Audits)
	r.histories = optional(run, run.Histories)
	r.waits = optional(run, run.Waits)
	r.stages = optional(run, run.Stages)
	r.siteSeconds = optional(run, run.SiteSeconds)
	r.siteLatencies = optional(run, run.SiteLatencies)

	for _, m := range s.MergedShards {
		shard, err := run.Shard(m.Index)
		if err != nil || shard.Shard == nil {
			run.Problems = append(run.Problems, errors.Join(fmt.Errorf("the summary of shard %d is unusable", m.Index), err))
			break
		}
		r.shards = append(r.shards, shard)
	}

	if s.Incomplete {
		r.sumIncomplete()
	} else if _, err := r.sumLogs(); err != nil {
		run.Problems = append(run.Problems, err)
	}
	return r
}

// optional returns the content of a file, or nil if it is missing or corrupt.
func optional[T any](run *result.Run, read func() (T, error)) (none T) {
	content, err := read()
	if run.AddProblem(err); err != nil {
		return none
	}
	return content
}

// sumLogs sets r.Totals from the series and the logs. On an error, it returns the second that cannot be read.
func (r *Raw) sumLogs() (second int, err error) {
	logs := r.Run.OpenLogs()
	defer logs.Close()

	r.Totals = runstats.NewTotals(slices.Collect(maps.Keys(r.Run.Summary.Operations))...)
	series, latencies := r.Run.Series, result.NewLatencies()
	for i := range series {
		row := &series[i]
		latencies.Reset()
		if err := logs.AddNext(row, latencies); err != nil {
			return row.TSec, err
		}

		r.Totals.Add(row, latencies)
		if r.Run.EndsSecond(i) {
			r.Totals.EndSecond(row.TSec)
		}
	}
	r.Run.Latencies = new(r.Totals.Latencies())
	return 0, nil
}

// sumIncomplete is sumLogs for a run that is in progress, or was killed. It cuts the run to the seconds for which every
// operation has its row and its histograms.
func (r *Raw) sumIncomplete() {
	lastSecond := map[string]int{}
	for _, row := range r.Run.Series {
		lastSecond[row.Op] = row.TSec
	}
	seconds := 0
	if len(lastSecond) > 0 {
		seconds = slices.Min(slices.Collect(maps.Values(lastSecond))) + 1
	}
	r.cutTo(seconds)

	switch second, err := r.sumLogs(); {
	case errors.Is(err, fs.ErrNotExist):
		// Generators on hosts send their logs at the end. Until then, the run has counts without latencies.
		r.Totals = runstats.NewTotals()
		for i := range r.Run.Series {
			r.Totals.AddWithoutLatencies(&r.Run.Series[i])
		}
	case err != nil:
		r.Run.Problems = append(r.Run.Problems, err)
		r.cutTo(second)
		_, _ = r.sumLogs() // it has just read those seconds
	}
}

func (r *Raw) cutTo(seconds int) {
	r.Run.Series = slices.DeleteFunc(r.Run.Series, func(row result.SeriesRow) bool { return row.TSec >= seconds })
	r.Run.Summary.DurationSec = float64(seconds)
	delete(r.meters, result.MeterMeasuredNS) // the run may have been killed while it wrote its last files
}
