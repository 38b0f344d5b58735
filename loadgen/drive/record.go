package drive

import (
	"math"
	"time"

	hdr "github.com/HdrHistogram/hdrhistogram-go"

	"headroom/loadgen/result"
	"headroom/workloads"
)

// counts are the outcomes of one kind of operation over some time.
type counts struct {
	ok, failed, inDoubt, notFound int64
	beyond                        int64         // completed, but after result.MaxLatency
	busy                          time.Duration // the time at the target, whatever the outcome
	// asked counts the sampled operations that ended, and answered those whose stages the target reported.
	asked, answered int64
}

// infinite returns the number of operations that no histogram holds.
func (c *counts) infinite() int64 { return c.failed + c.inDoubt + c.beyond }

func (c *counts) add(o *counts) {
	c.ok += o.ok
	c.failed += o.failed
	c.inDoubt += o.inDoubt
	c.notFound += o.notFound
	c.beyond += o.beyond
	c.busy += o.busy
	c.asked += o.asked
	c.answered += o.answered
}

// cell holds the counts and latencies of one kind of operation over some time. The histograms
// hold the operations that got a response; the others count as infinitely slow.
type cell struct {
	counts
	hist [len(result.Kinds)]*hdr.Histogram // in the order of result.Kinds
}

// The indexes of cell.hist.
const (
	response = iota
	service
	lateness
)

// interval has a cell for each operation of the mix; the other cells are nil.
type interval [workloads.Ops]*cell

func newInterval(w *workloads.Workload) *interval {
	var v interval
	for op := range workloads.Ops {
		if w.Issues(op) {
			v[op] = &cell{}
			for i := range v[op].hist {
				v[op].hist[i] = result.NewHistogram()
			}
		}
	}
	return &v
}

// add merges o into c.
func (c *cell) add(o *cell) {
	c.counts.add(&o.counts)
	for i, h := range o.hist {
		if h.TotalCount() > 0 {
			c.hist[i].Merge(h)
		}
	}
}

func (c *cell) reset() {
	for _, h := range c.hist {
		if h.TotalCount() > 0 {
			h.Reset()
		}
	}
	*c = cell{hist: c.hist}
}

// operation summarises c for run.json.
func (c *cell) operation() result.Operation {
	return result.Operation{
		Count:    c.ok + c.failed + c.inDoubt,
		OK:       c.ok,
		Failed:   c.failed,
		InDoubt:  c.inDoubt,
		NotFound: c.notFound,
		Response: result.Summarize(c.hist[response], c.infinite()),
		Service:  result.Summarize(c.hist[service], c.failed+c.inDoubt),
		Lateness: result.Summarize(c.hist[lateness], 0),
	}
}

// row returns c as the row of series.csv for second t. The caller fills in Offered.
func (c *cell) row(t int, op string) result.SeriesRow {
	return result.SeriesRow{
		TSec:           t,
		Op:             op,
		OK:             c.ok,
		Failed:         c.failed,
		InDoubt:        c.inDoubt,
		NotFound:       c.notFound,
		ResponseP50US:  c.micros(response, .5),
		ResponseP90US:  c.micros(response, .9),
		ResponseP99US:  c.micros(response, .99),
		ResponseMaxUS:  c.micros(response, 1),
		ServiceP99US:   c.micros(service, .99),
		LatenessP99US:  c.micros(lateness, .99),
		StagesAsked:    c.asked,
		StagesAnswered: c.answered,
	}
}

// micros returns quantile p of one histogram in microseconds, or NaN if it has no samples.
func (c *cell) micros(kind int, p float64) float64 {
	infinite := c.infinite()
	if kind == lateness {
		infinite = 0
	}
	ns, ok := result.Quantile(c.hist[kind], infinite, p)
	if !ok {
		return math.NaN()
	}
	return ns / 1000
}
