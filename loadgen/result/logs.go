package result

import (
	"errors"
	"fmt"
	"io"
	"math"
	"path/filepath"
	"time"

	hdr "github.com/HdrHistogram/hdrhistogram-go"

	"headroom/loadgen/hlog"
)

// Latencies holds a histogram of each of the Kinds, in their order. Operations that did not succeed are not in them.
type Latencies [len(Kinds)]*hlog.Counts

// NewLatencies returns empty histograms.
func NewLatencies() Latencies { return Latencies{hlog.NewCounts(), hlog.NewCounts(), hlog.NewCounts()} }

// Reset empties the histograms.
func (l Latencies) Reset() {
	for _, h := range l {
		h.Reset()
	}
}

// Of returns the histograms with the operations that count as infinitely slow, given the counts of all operations.
// The results share their buckets with l.
func (l Latencies) Of(o *Operation) (response, service, lag hlog.Counts) {
	response, service, lag = *l[0], *l[1], *l[2]
	response.Infinite = max(0, o.Count-response.Total) // a success beyond MaxLatency is not in the histogram either
	service.Infinite = o.Failed + o.InDoubt
	return response, service, lag
}

// Counts returns the counts of the row's operations.
func (r *SeriesRow) Counts() (o Operation) {
	o.AddRow(r)
	return o
}

// Add adds the counts of another row.
func (r *SeriesRow) Add(o *SeriesRow) {
	r.Offered += o.Offered
	r.OK += o.OK
	r.Failed += o.Failed
	r.InDoubt += o.InDoubt
	r.NotFound += o.NotFound
	r.StagesAsked += max(o.StagesAsked, 0) // a negative count is unknown
	r.StagesAnswered += max(o.StagesAnswered, 0)
}

// SetPercentiles sets the percentiles of a row whose counts are complete.
func (r *SeriesRow) SetPercentiles(l Latencies) {
	response, service, lag := l.Of(new(r.Counts()))
	var ns [4]float64
	response.Quantiles([]float64{.5, .9, .99, 1}, ns[:])
	r.ResponseP50US, r.ResponseP90US, r.ResponseP99US, r.ResponseMaxUS = ns[0]/1e3, ns[1]/1e3, ns[2]/1e3, ns[3]/1e3
	r.ServiceP99US = service.Quantile(.99) / 1e3
	r.LatenessP99US = lag.Quantile(.99) / 1e3
}

// logName returns the name of an operation's interval log. It stays inside the folder, whatever the operation's name.
func logName(op string, kind Kind) string { return filepath.Base(op) + "-" + string(kind) + ".hlog" }

// LogReader reads the interval logs of a run. A log has one interval for each row of its operation in series.csv, so
// the two are paired by their order, which no step of a clock can change.
type LogReader struct {
	dir  string
	logs map[logKey]*hlog.Reader
}

type logKey struct {
	op   string
	kind Kind
}

// OpenLogs returns a reader at the start of the logs. The caller closes it.
func (r *Run) OpenLogs() *LogReader { return &LogReader{dir: r.Dir, logs: map[logKey]*hlog.Reader{}} }

// Close closes the logs.
func (l *LogReader) Close() {
	for _, log := range l.logs {
		log.Close()
	}
}

// Next returns the histogram of the next row of Run.Series. It is valid until the next call for the same log.
func (l *LogReader) Next(row *SeriesRow, kind Kind) (bins []hlog.Bin, err error) {
	key := logKey{row.Op, kind}
	if l.logs[key] == nil {
		log, err := hlog.Open(filepath.Join(l.dir, logName(row.Op, kind)))
		if err != nil {
			return nil, err
		}
		l.logs[key] = log
	}

	interval, err := l.logs[key].Next()
	switch {
	case errors.Is(err, io.EOF):
		return nil, fmt.Errorf("%s ends before second %d", logName(row.Op, kind), row.TSec)
	case err != nil:
		return nil, fmt.Errorf("%s is corrupt at second %d: %w", logName(row.Op, kind), row.TSec, err)
	}

	// Only a response time can be too long for a histogram, and then the row's maximum is infinite.
	lacksSlowest := interval.Total < row.OK && math.IsInf(row.ResponseMaxUS, 1)
	if kind != SchedulingLag && interval.Total != row.OK && !lacksSlowest {
		return nil, fmt.Errorf("%s has %d samples in second %d, but %s counts %d",
			logName(row.Op, kind), interval.Total, row.TSec, seriesFile, row.OK)
	}
	return interval.Bins, nil
}

// AddNext adds the three histograms of the next row of Run.Series to sum.
func (l *LogReader) AddNext(row *SeriesRow, sum Latencies) error {
	for i, kind := range Kinds {
		bins, err := l.Next(row, kind)
		if err != nil {
			return err
		}
		sum[i].Add(bins)
	}
	return nil
}

// EachResponse calls visit with each row of r.Series and its response times, which are valid only during the call.
// endsSecond marks the last row of a second. EachResponse stops at the first row whose histogram cannot be read.
func (r *Run) EachResponse(visit func(row *SeriesRow, bins []hlog.Bin, endsSecond bool)) error {
	logs := r.OpenLogs()
	defer logs.Close()
	for i := range r.Series {
		bins, err := logs.Next(&r.Series[i], Response)
		if err != nil {
			return err
		}
		visit(&r.Series[i], bins, r.EndsSecond(i))
	}
	return nil
}

// EndsSecond reports whether r.Series[i] is the last row of its second.
func (r *Run) EndsSecond(i int) bool {
	return i+1 == len(r.Series) || r.Series[i+1].TSec != r.Series[i].TSec
}

// Interval is one histogram of an interval log. It holds only finite latencies, in nanoseconds.
type Interval struct {
	From, To time.Time
	Hist     *hdr.Histogram
}

// Intervals reads the interval log of an operation, one histogram per second of the measured phase. It returns
// os.ErrNotExist if the run has no such log.
func (r *Run) Intervals(op string, kind Kind) (list []Interval, err error) {
	err = r.eachInterval(logName(op, kind), func(i *hlog.Interval, c *hlog.Counts) {
		list = append(list, Interval{time.UnixMilli(i.FromMS), time.UnixMilli(i.ToMS), c.Histogram()})
	})
	return list, err
}

// Histogram merges all intervals of an operation.
func (r *Run) Histogram(op string, kind Kind) (*hdr.Histogram, error) {
	sum := hlog.NewCounts()
	err := r.eachInterval(logName(op, kind), func(_ *hlog.Interval, c *hlog.Counts) { sum.Merge(c) })
	return sum.Histogram(), err
}

// LaneLags reads lanes.hlog: the scheduling lag of each worker.
func (r *Run) LaneLags() ([]*hlog.Counts, error) { return r.readHistograms(lanesFile) }

// SiteLatencies reads sites.hlog: the response times of each row of Sites.Latency.
func (r *Run) SiteLatencies() ([]*hlog.Counts, error) { return r.readHistograms(siteLogFile) }

func (r *Run) readHistograms(name string) (list []*hlog.Counts, err error) {
	err = r.eachInterval(name, func(_ *hlog.Interval, c *hlog.Counts) { list = append(list, c) })
	return list, err
}

func (r *Run) eachInterval(name string, visit func(*hlog.Interval, *hlog.Counts)) error {
	log, err := hlog.Open(filepath.Join(r.Dir, name))
	if err != nil {
		return err
	}
	defer log.Close()

	for {
		interval, err := log.Next()
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return fmt.Errorf("%s: %w", name, err)
		case interval.AboveRange > 0:
			return fmt.Errorf("%s: %d samples beyond %v", name, interval.AboveRange, MaxLatency)
		}

		c := hlog.NewCounts()
		c.Add(interval.Bins)
		visit(interval, c)
	}
}
