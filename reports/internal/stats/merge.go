package stats

import (
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"sync"
	"time"

	"headroom/loadgen/result"
	"headroom/reports/internal/hlog"
	"headroom/workloads/display"
)

// maxIntervals bounds the intervals read from one log: a day of seconds.
const maxIntervals = 100_000

// batchSize is the number of intervals that a reader decodes ahead. It is small enough that twenty
// logs take a few megabytes, and large enough that readers seldom wait.
const batchSize = 32

// LogPath returns the path of an operation's interval log. The path stays inside dir even for a
// hostile operation name.
func LogPath(dir, op string, kind result.Kind) string {
	return filepath.Join(dir, filepath.Base(op)+"-"+string(kind)+".hlog")
}

// item is one interval with its second of the measured phase.
type item struct {
	t           int
	bins        []hlog.Bin
	total       int64
	beyond      int64
	steppedBack bool // the clock stepped back, so t is the second of the previous interval
}

// batch is a run of items that share one slab of bins.
type batch struct {
	items []item
	slab  []hlog.Bin
	err   error // the error that ended the log after these items; nil at a normal end
}

// log is an interval log that a separate goroutine reads ahead.
type log struct {
	name, op   string
	ch         chan *batch
	free       chan *batch
	cur        *batch
	at         int
	next       *item // nil at the end
	n          int   // intervals delivered
	want, got  int64 // number of samples according to run.json, and number read so far
	clockSteps int   // intervals before which the clock stepped back
}

// read decodes the log until its end, an error or done.
func (l *log) read(r *hlog.Reader, zero time.Time, done <-chan struct{}) {
	defer close(l.ch)
	defer r.Close()
	last, n := math.MinInt, 0
	for {
		b := &batch{}
		select {
		case b = <-l.free:
			b.items, b.slab, b.err = b.items[:0], b.slab[:0], nil
		default:
		}
		for len(b.items) < batchSize && b.err == nil {
			iv, err := r.Next()
			n++
			if err == nil && n > maxIntervals {
				err = fmt.Errorf("more than %d intervals", maxIntervals)
			}
			if err != nil {
				b.err = err
				break
			}
			from := len(b.slab)
			b.slab = append(b.slab, iv.Bins...)
			t := int(math.Round(time.UnixMilli(iv.FromMS).Sub(zero).Seconds()))
			back := t < last
			last = max(t, last)
			b.items = append(b.items, item{
				t:           last,
				bins:        b.slab[from:len(b.slab):len(b.slab)],
				total:       iv.Total,
				beyond:      iv.Beyond,
				steppedBack: back,
			})
		}
		ended := b.err != nil
		if errors.Is(b.err, io.EOF) {
			b.err = nil
		}
		select {
		case l.ch <- b:
		case <-done:
			return
		}
		if ended {
			return
		}
	}
}

// advance moves to the next interval. It returns an error if the log is corrupt there.
func (l *log) advance() error {
	for l.cur == nil || l.at == len(l.cur.items) {
		if l.cur != nil {
			if err := l.cur.err; err != nil {
				l.next = nil
				return err
			}
			select {
			case l.free <- l.cur:
			default:
			}
		}
		var ok bool
		if l.cur, ok = <-l.ch; !ok {
			l.next, l.cur = nil, &batch{}
			return nil
		}
		l.at = 0
	}
	l.next = &l.cur.items[l.at]
	l.at++
	l.n++
	l.got += l.next.total
	if l.next.steppedBack {
		l.clockSteps++
	}
	return nil
}

// merged describes the logs and seconds that merge read.
type merged struct {
	ops      map[string]bool // operations whose log could be opened
	until    int             // first second left out because of corruption, or MaxInt
	problems []string
}

func (m *merged) problem(format string, args ...any) {
	if len(m.problems) < maxProblems {
		m.problems = append(m.problems, fmt.Sprintf(format, args...))
	}
}

// part is one operation's interval of a second.
type part struct {
	op   string
	bins []hlog.Bin
}

// merge reads the logs of one kind for all operations in parallel, and calls visit with the parts of
// each second, in order. The parts are valid only during the call. Memory use does not grow with the
// length of the run. merge stops before the first second at which any log is corrupt, because later
// percentiles would cover only the other operations.
func merge(run *result.Run, kind result.Kind, visit func(t int, parts []part)) merged {
	m := merged{ops: map[string]bool{}, until: math.MaxInt}
	done := make(chan struct{})
	var wg sync.WaitGroup
	defer wg.Wait()
	defer close(done)
	var open []*log
	for _, op := range Operations(run) {
		path := LogPath(run.Dir, op, kind)
		r, err := hlog.Open(path)
		if err != nil {
			if !errors.Is(err, os.ErrNotExist) { // Load has reported missing logs
				m.problem("%s cannot be read: %v.", filepath.Base(path), err)
			}
			continue
		}
		l := &log{
			name: filepath.Base(path),
			op:   op,
			ch:   make(chan *batch, 2),
			free: make(chan *batch, 4),
			want: run.Summary.Operations[op].OK,
		}
		wg.Go(func() { l.read(r, run.Summary.MeasuredFrom, done) })
		open = append(open, l)
		m.ops[op] = true
	}
	for _, l := range open {
		m.step(l)
	}
	m.walk(open, visit)
	return m
}

// step advances l, and records the second from which it is corrupt, if any.
func (m *merged) step(l *log) {
	last := -1
	if l.next != nil {
		last = l.next.t
	}
	if err := l.advance(); err != nil {
		m.until = min(m.until, last+1)
		m.problem("%s is corrupt from its interval %d on: latencies from second %d on are left out: %v.", l.name, l.n+1, last+1, err)
	}
}

func (m *merged) walk(open []*log, visit func(t int, parts []part)) {
	var parts []part
	for {
		t, any := math.MaxInt, false
		for _, l := range open {
			if l.next != nil {
				t, any = min(t, l.next.t), true
			}
		}
		if !any || t >= m.until {
			m.checkLogs(open)
			return
		}
		parts = parts[:0]
		for _, l := range open {
			if l.next != nil && l.next.t == t {
				parts = append(parts, part{l.op, l.next.bins})
			}
		}
		visit(t, parts)
		for _, l := range open {
			if l.next != nil && l.next.t == t {
				if l.next.beyond > 0 {
					m.problem("%s: %d samples at %d s lie beyond %v and are left out.", l.name, l.next.beyond, t, result.MaxLatency)
				}
				m.step(l)
			}
		}
	}
}

// minLogCoverage is the fraction of an operation's samples that a log must hold to count as complete.
// The rest may lie above the histogram's range or after the last interval.
const minLogCoverage = 0.99

// checkLogs reports the logs that hold fewer samples than their operations completed, and those in
// which the clock stepped back.
func (m *merged) checkLogs(logs []*log) {
	for _, l := range logs {
		if m.until == math.MaxInt && float64(l.got) < minLogCoverage*float64(l.want) {
			m.problem("%s holds %s of %s samples: the curves and per-second percentiles use only those.",
				l.name, display.Count(l.got), display.Count(l.want))
		}
		if l.clockSteps > 0 {
			m.problem("%s: the clock stepped back before %s; they are assigned to the second before the step.",
				l.name, display.Plural(l.clockSteps, "interval"))
		}
	}
}

// totals merges the logs of one kind over the whole run. Like merge, it stops at the first corrupt second.
func totals(run *result.Run, kind result.Kind) (*hlog.Counts, merged) {
	sum := hlog.NewCounts()
	m := merge(run, kind, func(_ int, parts []part) {
		for _, p := range parts {
			sum.Add(p.bins)
		}
	})
	return sum, m
}

// curvePitch is the distance between the points of a percentile curve, in nines. Fifty points per
// nine look smooth.
const curvePitch = 0.02

// curve converts a histogram to a percentile curve.
func curve(kind result.Kind, c *hlog.Counts) Curve {
	n := c.Total + c.Infinite
	out := Curve{Kind: kind, Percentiles: result.Summarize(c.Histogram(), c.Infinite), FiniteTo: 1}
	if n == 0 {
		return out
	}
	out.FiniteTo = float64(c.Total) / float64(n)
	out.Supported = supportedTo(n)
	end := -math.Log10(1 / (2 * float64(n))) // the curve ends half a sample below 100 %
	var shares []float64
	for x := 0.0; x <= end; x += curvePitch {
		shares = append(shares, 1-math.Pow(10, -x))
	}
	values := make([]float64, len(shares))
	c.Quantiles(shares, values)
	for i, p := range shares {
		out.Points = append(out.Points, Quantile{p, values[i] / 1e3})
	}
	return out
}

// supportedTo returns the highest quantile for which n samples are enough, to a hundredth of a nine.
func supportedTo(n int64) float64 {
	best := 0.0
	for x := 0.01; x < 12; x += 0.01 {
		p := 1 - math.Pow(10, -x)
		if !result.Supported(p, n) {
			break
		}
		best = p
	}
	return best
}

// CurveOf returns the percentile curve of response times.
func CurveOf(c *hlog.Counts) Curve { return curve(result.Response, c) }
