package runstats

import (
	"math"

	"headroom/loadgen/hlog"
	"headroom/loadgen/result"
	"headroom/node/timer"
)

// Totals adds up the seconds of a measured phase: as the generator closes them, or as they are read from a run folder.
// Its maps have an entry for each kind of operation, and one under result.AllOps for all together.
type Totals struct {
	Blocks map[string]*Blocks // the response times over time

	seconds        []SecondStats // all operations together, by second
	counts         map[string]*result.Operation
	latencies      map[string]result.Latencies
	lacksLatencies bool
	bins           []hlog.Bin // a buffer of Add

	// The sum of the rows since the last EndSecond, if hasSecond is set.
	hasSecond      bool
	secondCounts   result.Operation
	secondResponse *hlog.Counts
}

// NewTotals returns empty totals, which have entries for the given kinds of operation even if none of them ends.
func NewTotals(ops ...string) *Totals {
	t := &Totals{Blocks: map[string]*Blocks{}, counts: map[string]*result.Operation{},
		latencies: map[string]result.Latencies{}, secondResponse: hlog.NewCounts()}
	t.include(result.AllOps)
	for _, op := range ops {
		t.include(op)
	}
	return t
}

func (t *Totals) include(op string) {
	if t.counts[op] == nil {
		t.Blocks[op], t.counts[op], t.latencies[op] = &Blocks{}, &result.Operation{}, result.NewLatencies()
	}
}

// Add adds one second of one kind of operation. It does not retain l.
func (t *Totals) Add(row *result.SeriesRow, l result.Latencies) {
	t.include(row.Op)
	t.counts[row.Op].AddRow(row)
	t.counts[result.AllOps].AddRow(row)
	for i, h := range l {
		timer.Yield()
		t.bins = h.Sparse(t.bins) // a second fills few of its buckets
		for _, op := range [...]string{row.Op, result.AllOps} {
			t.latencies[op][i].Add(t.bins)
			t.latencies[op][i].Infinite += h.Infinite
		}
	}

	response, _, _ := l.Of(new(row.Counts()))
	t.Blocks[row.Op].Add(row.TSec, &response)
	t.hasSecond = true
	t.secondCounts.AddRow(row)
	t.secondResponse.Merge(&response)
}

// AddWithoutLatencies adds the counts of a row whose histograms are not available. It cannot be mixed with Add.
func (t *Totals) AddWithoutLatencies(row *result.SeriesRow) {
	t.include(row.Op)
	t.counts[row.Op].AddRow(row)
	t.counts[result.AllOps].AddRow(row)
	t.lacksLatencies = true
}

// EndSecond completes a second, after Add has been called for all its operations. Seconds must end in order. It
// returns the second's counts, and its p50 and p99 in microseconds, which are NaN if no operation ended.
func (t *Totals) EndSecond(second int) (counts result.Operation, p50US, p99US float64) {
	counts, p50US, p99US = t.secondCounts, t.secondResponse.Quantile(.5)/1e3, t.secondResponse.Quantile(.99)/1e3
	if t.hasSecond && second >= 0 {
		t.Blocks[result.AllOps].Add(second, t.secondResponse)
		for len(t.seconds) <= second {
			t.seconds = append(t.seconds, SecondStats{P99US: math.NaN()})
		}
		t.seconds[second] = SecondStats{Rate: float64(counts.OK), P99US: p99US}
	}

	t.hasSecond, t.secondCounts = false, result.Operation{}
	t.secondResponse.Reset()
	return counts, p50US, p99US
}

// WholeSeconds returns the seconds that lie entirely within a measured phase of the given length.
func (t *Totals) WholeSeconds(durationSec float64) []SecondStats {
	return t.seconds[:min(len(t.seconds), int(durationSec))]
}

// Latencies returns the histograms of all operations together, with the infinitely slow ones.
func (t *Totals) Latencies() result.Latencies {
	response, service, lag := t.latencies[result.AllOps].Of(t.counts[result.AllOps])
	return result.Latencies{&response, &service, &lag}
}

// CountOverLimit returns the number of operations that a limit applies to, and how many of them exceeded it.
func (t *Totals) CountOverLimit(l result.Limit) (samples, beyond int64) {
	if t.counts[l.Op] == nil {
		return 0, 0
	}
	response, _, _ := t.latencies[l.Op].Of(t.counts[l.Op])
	return response.Total + response.Infinite, response.CountAbove(1000*l.LatencyUS) + response.Infinite
}

// Operations summarizes each kind of operation, and all together, for a measured phase of the given length.
func (t *Totals) Operations(durationSec float64) (byKind map[string]result.Operation, all result.Operation) {
	byKind = map[string]result.Operation{}
	for op, counts := range t.counts {
		o := *counts
		if t.lacksLatencies {
			byKind[op] = o
			continue
		}

		response, service, lag := t.latencies[op].Of(counts)
		o.Response = result.PercentilesOf(&response)
		o.Response.BootstrapCI95 = t.Blocks[op].Percentiles(0, int(math.Ceil(durationSec))+1).BootstrapCI95
		o.Service = result.PercentilesOf(&service)
		o.SchedulingLag = result.PercentilesOf(&lag)
		byKind[op] = o
	}

	all = byKind[result.AllOps]
	delete(byKind, result.AllOps)
	return byKind, all
}
