package recompute

import (
	"errors"
	"fmt"
	"io"
	"iter"
	"math"
	"os"
	"path/filepath"

	"headroom/loadgen/hlog"
	"headroom/loadgen/outage"
	"headroom/loadgen/result"
	"headroom/loadgen/runstats"
	"headroom/reports/internal/stats"
)

// operationData holds the raw data of one operation, or of all operations together.
type operationData struct {
	readErr         error // the error from reading the response log
	responseTimes   *hlog.Counts
	bootstrapBlocks *runstats.Blocks
	seriesTotals    result.SeriesRow // the sum of the rows of series.csv
}

// allOps stands for all operations together, in place of the name of one. result.Limit.Op uses the same value.
const allOps = ""

// logCursor is a position in a response log: the current interval, and the second that it covers.
type logCursor struct {
	op       string
	log      *hlog.Reader
	interval *hlog.Interval
	second   int
}

// advance reads the next interval. startMS is the start of the measured phase in Unix milliseconds.
func (c *logCursor) advance(startMS int64) (err error) {
	c.interval, err = c.log.Next()
	if err == nil {
		c.second = int(math.Round(float64(c.interval.FromMS-startMS) / 1000))
	}
	return err
}

// readResponseLogs fills c.ops and c.p99BySecond. It reads all response logs in lockstep, one second
// at a time.
func (c *checker) readResponseLogs() {
	c.ops = map[string]*operationData{
		allOps: {responseTimes: hlog.NewCounts(), bootstrapBlocks: &runstats.Blocks{}, seriesTotals: c.sumSeries(allOps)},
	}

	infinite := map[string]map[int]int64{}
	var cursors []*logCursor
	startMS := c.run.Summary.MeasuredFrom.UnixMilli()
	for _, op := range stats.Operations(c.run) {
		o := &operationData{responseTimes: hlog.NewCounts(), bootstrapBlocks: &runstats.Blocks{}, seriesTotals: c.sumSeries(op)}
		c.ops[op] = o

		// The logs hold only successes. The other operations count as infinitely slow.
		infinite[op] = map[int]int64{}
		for _, r := range c.run.Series {
			if r.Op == op {
				infinite[op][r.TSec] += r.Failed + r.InDoubt
			}
		}

		log, err := hlog.Open(stats.LogPath(c.dir, op, result.Response))
		if err != nil {
			o.readErr = c.ignoreUnwrittenLog(err)
			continue
		}
		defer log.Close()
		cursor := &logCursor{op: op, log: log}
		o.readErr = cursor.advance(startMS)
		if o.readErr == nil {
			cursors = append(cursors, cursor)
		}
	}

	for all := hlog.NewCounts(); len(cursors) > 0; all.Reset() {
		sec := math.MaxInt
		for _, cursor := range cursors {
			sec = min(sec, cursor.second)
		}
		cursors = c.readSecond(sec, cursors, all, infinite, startMS)
	}

	// One unreadable log also spoils the sum of all operations.
	for _, o := range c.ops {
		if errors.Is(o.readErr, io.EOF) {
			o.readErr = nil
		}
		if o.readErr != nil {
			c.ops[allOps].readErr = o.readErr
		}
	}
}

// readSecond consumes one second of every log, and returns the cursors that have further intervals.
// infinite counts the failed and in-doubt operations by operation and second. all is an empty histogram for scratch use.
func (c *checker) readSecond(sec int, cursors []*logCursor, all *hlog.Counts,
	infinite map[string]map[int]int64, startMS int64) (left []*logCursor) {
	failed := int64(0)
	for _, cursor := range cursors {
		o := c.ops[cursor.op]
		for cursor.second == sec && o.readErr == nil {
			n := infinite[cursor.op][sec]
			o.responseTimes.Add(cursor.interval.Bins)
			all.Add(cursor.interval.Bins)
			o.bootstrapBlocks.AddCounts(sec, binValues(cursor.interval.Bins), n)
			failed += n
			o.readErr = cursor.advance(startMS)
		}
		if o.readErr == nil {
			left = append(left, cursor)
		}
	}

	a := c.ops[allOps]
	a.responseTimes.Merge(all)
	a.bootstrapBlocks.AddCounts(sec, all.Values(), failed)

	if sec >= 0 && sec < maxRunSeconds {
		for len(c.p99BySecond) <= sec {
			c.p99BySecond = append(c.p99BySecond, math.NaN())
		}
		all.Infinite = failed
		c.p99BySecond[sec] = all.Quantile(0.99) / 1000
		all.Infinite = 0
	}
	return left
}

// maxRunSeconds is the longest supported run, one year. It bounds the memory that a corrupt timestamp can allocate.
const maxRunSeconds = 366 * 86400

// binValues yields the highest value and the count of each bin.
func binValues(list []hlog.Bin) iter.Seq2[int64, int64] {
	return func(yield func(int64, int64) bool) {
		for _, b := range list {
			if _, high := hlog.BucketRange(b.Index); !yield(high, b.Count) {
				return
			}
		}
	}
}

// sumSeries sums the rows of series.csv for op over the measured phase. op may be allOps.
func (c *checker) sumSeries(op string) (sum result.SeriesRow) {
	for _, r := range c.run.Series {
		isSelected := op == allOps || r.Op == op
		if r.TSec < 0 || !isSelected {
			continue
		}
		sum.Offered += r.Offered
		sum.OK += r.OK
		sum.Failed += r.Failed
		sum.InDoubt += r.InDoubt
		sum.NotFound += r.NotFound
		sum.StagesAsked += r.StagesAsked
		sum.StagesAnswered += r.StagesAnswered
	}
	return sum
}

// measuredSeconds returns the duration of the measured phase, rounded up to whole seconds.
func (c *checker) measuredSeconds() int { return int(math.Ceil(c.run.Summary.DurationSec)) }

// checkDuration checks the length of the measured phase.
func (c *checker) checkDuration() {
	recorded := c.run.Summary.DurationSec
	meter, isMetered := c.meters[result.MeterMeasuredNS]
	switch {
	case isMetered:
		c.compareFloat("duration_s", recorded, meter.Diff()/1e9, "meters.csv")
	case c.isMerged(): // see checkShards
	default:
		c.compareFloat("duration_s", recorded, 0, "meters.csv") // nothing was measured
	}
}

// checkRates recomputes the duration, the offered and achieved rates, and the goodput.
func (c *checker) checkRates() {
	c.checkDuration()
	c.checkTotalFailureStart()

	if c.isMerged() { // checkShards checks the rates of a merged run
		return
	}

	s := c.run.Summary
	sum := c.ops[allOps].seriesTotals
	rate := func(n int64) float64 {
		if s.DurationSec <= 0 {
			return 0
		}
		return float64(n) / s.DurationSec
	}
	c.compareFloat("offered_ops_per_s", s.OfferedOpsPerSec, rate(sum.Offered), "series.csv")
	c.compareFloat("achieved_ops_per_s", s.AchievedOpsPerSec, rate(sum.OK), "series.csv")

	// Goodput counts the successes within the strictest limit that applies to all operations.
	good := rate(sum.OK)
	for _, l := range s.SLO {
		samples, beyond, err := c.countOverLimit(l.Limit)
		if err != nil {
			return
		}
		if l.Limit.Op == allOps {
			good = min(good, rate(samples-beyond))
		}
	}
	c.compareFloat("goodput_ops_per_s", s.GoodputOpsPerSec, good, "series.csv, response logs")
}

// checkTotalFailureStart recomputes the second from which no operation succeeded.
func (c *checker) checkTotalFailureStart() {
	if c.run.Summary.NoSuccessFromSec == nil {
		return
	}
	first := 0
	for _, r := range c.run.Series {
		if r.OK > 0 {
			first = max(first, r.TSec+1)
		}
	}
	c.compareFloat("nothing_from_s", *c.run.Summary.NoSuccessFromSec, float64(first), "series.csv")
}

// checkOperation checks the counts, response times, service times and scheduling lag of one operation.
func (c *checker) checkOperation(op string) {
	recorded := c.run.Summary.Operations[op]
	c.checkResponses("operations."+op+".", op, recorded)
	if m, ok := c.meters[result.MeterActiveNSPrefix+op]; ok && recorded.OpsPerSec > 0 {
		c.compareFloat("operations."+op+".ops_per_s", recorded.OpsPerSec, 1e9*float64(c.ops[op].seriesTotals.OK)/m.Diff(), "series.csv, meters.csv")
	}

	for kind, want := range map[result.Kind]result.Percentiles{result.Service: recorded.Service,
		result.SchedulingLag: recorded.SchedulingLag} {
		field := "operations." + op + "." + string(kind) + "_us"
		file := filepath.Base(stats.LogPath(c.dir, op, kind))
		sum, err := c.sumLog(op, kind)
		if err != nil {
			c.reportUnreadableLog(field, file, err)
			continue
		}
		c.comparePercentiles(field, want, result.Summarize(sum.Histogram(), c.countInfiniteSamples(op, kind)), nil, file)
	}
}

// checkResponses checks the counts and response times of an operation, or of allOps.
func (c *checker) checkResponses(name, op string, want result.Operation) {
	o := c.ops[op]
	c.compareInt(name+"count", want.Count, o.seriesTotals.OK+o.seriesTotals.Failed+o.seriesTotals.InDoubt, "series.csv")
	c.compareInt(name+"ok", want.OK, o.seriesTotals.OK, "series.csv")
	c.compareInt(name+"failed", want.Failed, o.seriesTotals.Failed, "series.csv")
	c.compareInt(name+"in_doubt", want.InDoubt, o.seriesTotals.InDoubt, "series.csv")
	c.compareInt(name+"not_found", want.NotFound, o.seriesTotals.NotFound, "series.csv")

	from := "response logs, series.csv"
	if op != allOps {
		from = filepath.Base(stats.LogPath(c.dir, op, result.Response))
	}
	if o.readErr != nil {
		c.reportUnreadableLog(name+"response_us", from, o.readErr)
		return
	}

	var boot map[string][2]*float64
	if len(want.Response.BootstrapCI95) > 0 {
		boot = o.bootstrapBlocks.Percentiles(0, c.measuredSeconds()+1).BootstrapCI95
	}
	c.comparePercentiles(name+"response_us",
		want.Response, result.Summarize(o.responseTimes.Histogram(), c.countInfiniteSamples(op, result.Response)), boot, from)
}

// countInfiniteSamples returns how many operations count as infinitely slow in a histogram of the given kind.
func (c *checker) countInfiniteSamples(op string, kind result.Kind) int64 {
	if kind == result.SchedulingLag {
		return 0
	}
	return c.ops[op].seriesTotals.Failed + c.ops[op].seriesTotals.InDoubt
}

func (c *checker) reportUnreadableLog(field, file string, err error) {
	if errors.Is(err, os.ErrNotExist) {
		c.addFinding(field, "", "", file, StateNoRawFile)
		return
	}
	c.addFinding(field, "", "the log is corrupt: "+err.Error(), file, StateDiffers)
}

// checkAllOperations checks the summary of all operations together.
func (c *checker) checkAllOperations() {
	s := c.run.Summary
	c.checkResponses("all.", allOps, s.All)

	for kind, want := range map[result.Kind]result.Percentiles{result.Service: s.All.Service, result.SchedulingLag: s.All.SchedulingLag} {
		sum := hlog.NewCounts()
		for _, op := range stats.Operations(c.run) {
			x, err := c.sumLog(op, kind)
			if err != nil {
				c.reportUnreadableLog("all."+string(kind)+"_us", filepath.Base(stats.LogPath(c.dir, op, kind)), err)
				return
			}
			sum.Merge(x)
		}

		got := result.Summarize(sum.Histogram(), c.countInfiniteSamples(allOps, kind))
		c.comparePercentiles("all."+string(kind)+"_us", want, got, nil, string(kind)+" logs")
		if kind == result.SchedulingLag {
			c.comparePercentiles("generator.lateness_us", s.Generator.SchedulingLag, got, nil, "lateness logs")
		}
	}
}

// ignoreUnwrittenLog returns nil if err means that the run never wrote the log, and otherwise err. Any missing log
// counts as never written. That hides no deleted log, because checkFiles reports those.
func (c *checker) ignoreUnwrittenLog(err error) error {
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	return err
}

// sumLog returns the sum of all intervals of a log.
func (c *checker) sumLog(op string, kind result.Kind) (*hlog.Counts, error) {
	sum, err := sumIntervals(stats.LogPath(c.dir, op, kind), math.MinInt64, math.MaxInt64)
	if err != nil && c.ignoreUnwrittenLog(err) == nil {
		return hlog.NewCounts(), nil
	}
	return sum, err
}

// sumIntervals adds up the intervals of a log that begin in [from, to) Unix
// milliseconds.
func sumIntervals(path string, from, to int64) (*hlog.Counts, error) {
	r, err := hlog.Open(path)
	if err != nil {
		return nil, err
	}
	defer r.Close()

	sum := hlog.NewCounts()
	for {
		iv, err := r.Next()
		if errors.Is(err, io.EOF) {
			return sum, nil
		}
		if err != nil {
			return nil, err
		}
		if iv.FromMS >= from && iv.FromMS < to {
			sum.Add(iv.Bins)
		}
	}
}

// countOverLimit returns the number of operations that a limit applies to, and how many exceeded it.
func (c *checker) countOverLimit(l result.Limit) (samples, beyond int64, err error) {
	o := c.ops[l.Op]
	if o == nil {
		return 0, 0, fmt.Errorf("no operation %s", l.Op)
	}
	failed := o.seriesTotals.Failed + o.seriesTotals.InDoubt
	return o.responseTimes.Total + failed, countAbove(o.responseTimes, 1000*l.LatencyUS) + failed, o.readErr
}

// checkSLO recounts the operations that exceeded each latency limit.
func (c *checker) checkSLO() {
	var excused outage.Excused
	if s := &c.run.Summary; s.LimitsExcludeFailover {
		timeline, _ := c.run.Timeline() // checkOutages reports the error
		excused = excusedSeconds(s, timeline, c.ops[allOps].bootstrapBlocks.BlockSeconds())
	}

	for i, l := range c.run.Summary.SLO {
		name := fmt.Sprintf("slo[%d].", i)
		samples, beyond, err := c.countOverLimit(l.Limit)
		if err != nil {
			c.addFinding(name+"beyond", fmt.Sprint(l.OverLimit), "", "a response log is missing or corrupt", StateNoRawFile)
			continue
		}
		excusedSamples, excusedBeyond := excused.CountAbove(c.ops[l.Limit.Op].bootstrapBlocks, l.Limit)
		c.compareInt(name+"samples", l.Samples, samples-excusedSamples, "response logs, series.csv")
		c.compareInt(name+"beyond", l.OverLimit, beyond-excusedBeyond, "response logs, series.csv")
	}
}

// countAbove counts the samples in the buckets that extend above ns. Like the generator, it counts
// the whole bucket that contains ns as slower.
func countAbove(c *hlog.Counts, ns float64) (n int64) {
	c.Each(func(i int32, count int64) {
		if _, high := hlog.BucketRange(i); float64(high) > ns {
			n += count
		}
	})
	return n
}

// checkSteadyState repeats the steady-state detection and recomputes the percentiles of that period.
func (c *checker) checkSteadyState() {
	s := c.run.Summary.Steady
	for op, want := range s.Response {
		if o := c.ops[op]; o != nil {
			p := o.bootstrapBlocks.Percentiles(int(s.FromSec), int(s.ToSec))
			c.comparePercentiles("steady.response_us."+op, want, p, p.BootstrapCI95, "response log, series.csv")
		}
	}

	if s.Rule == "" { // the run did not test for a steady state
		c.compareFloat("steady.from_s", s.FromSec, 0, "no rule")
		c.compareFloat("steady.to_s", s.ToSec, 0, "no rule")
		return
	}
	if c.ops[allOps].readErr != nil {
		return
	}

	list := make([]runstats.SecondStats, min(len(c.p99BySecond), int(c.run.Summary.DurationSec)))
	for i := range list {
		list[i].P99US = c.p99BySecond[i]
	}
	for _, r := range c.run.Series {
		if r.TSec >= 0 && r.TSec < len(list) {
			list[r.TSec].Rate += float64(r.OK)
		}
	}

	// The steady state ends at the first fault.
	to := len(list)
	for _, f := range c.run.Summary.Faults {
		to = min(to, max(0, int(f.AtSec)))
	}
	got := result.SteadyState{ToSec: float64(to)}
	if s.Reason != result.ReasonRateScheduled {
		got = runstats.FindSteadyState(list, to)
	}

	const from = "series.csv, response logs"
	c.compareFloat("steady.from_s", s.FromSec, got.FromSec, from)
	c.compareFloat("steady.to_s", s.ToSec, got.ToSec, from)
	c.compareText("steady.reached", fmt.Sprint(s.Reached), fmt.Sprint(got.Reached), from)
}
