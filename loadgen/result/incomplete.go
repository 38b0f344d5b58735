package result

import (
	"math"
	"path/filepath"
	"slices"

	hdr "github.com/HdrHistogram/hdrhistogram-go"
)

// Checkpoint flushes the raw files and writes s as a provisional run.json, which is marked as incomplete. The folder
// can then be reported even if the process is killed. Summary replaces the file.
//
// If s.DurationSec is zero, Open derives the duration, the rates, the operations and the audit from the raw files. One
// Checkpoint at the start, and a Flush after the series and the intervals of each second, are then enough.
func (w *Writer) Checkpoint(s Summary) {
	w.Flush()
	s.Incomplete = true
	s.Interrupted = true
	s.Files = nil
	s.Verdicts = slices.Concat([]Verdict{{Rule: RuleIncomplete, Level: Fail,
		Text: "the run is still in progress, or was killed: the results cover only the seconds so far, and its final checks were not made"}},
		s.Verdicts)
	w.writeJSONFile(runFile, &s)
}

// DiscardProvisionalRows discards the provisional rows of series.csv, events.csv and the samples of nodes and devices, so that the
// final ones can be written. Each file keeps its rows until it is next written or flushed.
func (w *Writer) DiscardProvisionalRows() {
	w.seriesCSV.discardPending, w.eventsCSV.discardPending = true, true
	for name, f := range w.otherCSVs {
		// The samples of nodes and devices are the files in subfolders.
		f.discardPending = filepath.Dir(name) != "."
	}
}

// summarizeIncomplete derives the summary of an incomplete run from the seconds for which every operation has a row
// in series.csv. It removes the rows of later seconds.
func (r *Run) summarizeIncomplete() error {
	s := &r.Summary
	lastSecond := map[string]int{}
	for _, row := range r.Series {
		lastSecond[row.Op] = row.TSec
	}
	if len(lastSecond) == 0 {
		return nil
	}

	seconds := math.MaxInt
	for _, last := range lastSecond {
		seconds = min(seconds, last+1)
	}
	r.Series = slices.DeleteFunc(r.Series, func(row SeriesRow) bool { return row.TSec >= seconds })
	s.DurationSec = float64(max(seconds, 1))
	s.Operations = map[string]Operation{}

	all := newOperationSum()
	for op := range lastSecond {
		one := newOperationSum()
		for _, row := range r.Series {
			if row.Op == op {
				one.addRow(row)
				all.addRow(row)
			}
		}
		for i, kind := range Kinds {
			if err := ignoreNotExist(r.mergeIntervals(one.histograms[i], op, kind, seconds)); err != nil {
				return err
			}
			all.histograms[i].Merge(one.histograms[i])
		}
		s.Operations[op] = one.summary()
	}
	s.All = all.summary()
	s.OfferedOpsPerSec = float64(all.offered) / s.DurationSec
	s.AchievedOpsPerSec = float64(all.OK) / s.DurationSec

	rows, err := r.Audits()
	for i := range rows {
		rows[i].Enabled = true // audit.csv has no such column
		s.Audit.add(&rows[i].Audit)
	}
	return ignoreNotExist(err)
}

// mergeIntervals adds the first n intervals of a log to sum. A later line may be half written, so it is not read.
func (r *Run) mergeIntervals(sum *hdr.Histogram, op string, kind Kind, n int) error {
	next, done, err := r.OpenIntervalLog(op, kind)
	if err != nil {
		return err
	}
	defer done()
	for range n {
		interval, ok, err := next()
		if err != nil || !ok {
			return err
		}
		sum.Merge(interval.Hist)
	}
	return nil
}

// operationSum accumulates the seconds of one or more operations.
type operationSum struct {
	Operation
	offered    int64
	histograms [len(Kinds)]*hdr.Histogram // in the order of Kinds: response, service, scheduling lag
}

func newOperationSum() *operationSum {
	return &operationSum{histograms: [...]*hdr.Histogram{NewHistogram(), NewHistogram(), NewHistogram()}}
}

func (o *operationSum) addRow(row SeriesRow) {
	o.offered += row.Offered
	o.Operation.addRow(row)
}

func (o *operationSum) summary() Operation {
	sum := o.Operation
	infinite := o.Failed + o.InDoubt
	if o.OK > 0 && o.histograms[0].TotalCount() == 0 { // no histograms yet: remote generators send their logs only at the end
		infinite = 0
	}
	sum.Response = Summarize(o.histograms[0], infinite)
	sum.Service = Summarize(o.histograms[1], infinite)
	sum.SchedulingLag = Summarize(o.histograms[2], 0)
	return sum
}
