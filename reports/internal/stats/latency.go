package stats

import (
	"cmp"
	"math"

	"headroom/loadgen/hlog"
	"headroom/loadgen/result"
)

// maxBins is the maximum number of points in a time series. The plot area of a wide chart has 780 pixels.
const maxBins = 400

// maxColumns is the maximum number of columns in a heat map, which gives cells of five pixels.
const maxColumns = 150

// roundBinWidths are round bin widths in seconds.
var roundBinWidths = []int{1, 2, 5, 10, 15, 30, 60, 120, 300, 600, 900, 1800, 3600, 7200, 14400, 43200, 86400}

// roundBinWidth returns the smallest round width that divides span seconds into at most n bins.
func roundBinWidth(span float64, n int) int {
	for _, s := range roundBinWidths {
		if span/float64(s) <= float64(n) {
			return s
		}
	}
	last := roundBinWidths[len(roundBinWidths)-1]
	return last * int(math.Ceil(span/float64(last)/float64(n)))
}

// Bin summarizes all operations in a period of the measured phase. Its percentiles come from the
// merged histograms of its seconds and are never averages of percentiles. Latencies are in
// microseconds: NaN if nothing completed, and +Inf if the percentile falls among failed operations.
type Bin struct {
	T       int // first second
	Seconds int // number of seconds with data, at most RunStats.BinSeconds
	// OK and Offered are the mean completed and offered operations per second. OKLow and OKHigh are the lowest and
	// highest number completed in one second.
	OK, OKLow, OKHigh, Offered float64
	Failed                     int64
	P50, P99, P999, Max        float64
	// P99Low and P99High are the lowest and highest p99 of a single second.
	P99Low, P99High float64
}

// readLatencies computes the percentile curves, the percentiles of each second and bin, the heat map and the windows.
func (rs *RunStats) readLatencies() {
	if rs.Run.Latencies != nil && len(rs.Seconds) > 0 {
		for i, kind := range result.Kinds {
			rs.Curves = append(rs.Curves, CurveOf(kind, rs.Run.Latencies[i]))
		}
	}

	span := rs.measuredEndSec()
	rs.BinSeconds = roundBinWidth(span, maxBins)
	heat, windows := newHeatBuilder(span), newWindowSet(span, Operations(rs.Run))
	second, bin, bins := hlog.NewCounts(), hlog.NewCounts(), map[int]*Bin{}
	next := 0 // the index in rs.Seconds of the second that is being read

	// A damaged log has a verdict. The charts then end before its first unreadable second.
	_ = rs.Run.EachResponse(func(row *result.SeriesRow, times []hlog.Bin, endsSecond bool) {
		if row.TSec < 0 {
			return
		}
		second.Add(times)
		second.Infinite += row.Failed + row.InDoubt
		windows.add(row, times)
		if !endsSecond {
			return
		}

		rs.Seconds[next].setLatencies(second)
		next++
		heat.add(row.TSec, second)
		bin.Merge(second)
		second.Reset()
		if number := row.TSec / rs.BinSeconds; next == len(rs.Seconds) || rs.Seconds[next].T/rs.BinSeconds != number {
			var ns [4]float64
			bin.Quantiles([]float64{0.5, 0.99, 0.999, 1}, ns[:])
			bins[number*rs.BinSeconds] = &Bin{P50: ns[0] / 1e3, P99: ns[1] / 1e3, P999: ns[2] / 1e3, Max: ns[3] / 1e3}
			bin.Reset()
		}
	})

	if next == 0 {
		rs.useSeriesLatencies()
	} else {
		rs.HeatMap, rs.Windows = heat.finish(), windows.finish()
	}
	rs.Bins = rs.buildBins(bins)
}

// setLatencies fills in the second's percentiles over all operations. It converts the nanoseconds of c to microseconds.
func (s *Second) setLatencies(c *hlog.Counts) {
	var v [3]float64
	c.Quantiles([]float64{0.5, 0.99, 1}, v[:])
	s.P50 = v[0] / 1e3
	s.P99 = v[1] / 1e3
	s.Max = v[2] / 1e3
}

// buildBins combines the counts of series.csv with the latencies of the interval logs.
func (rs *RunStats) buildBins(latency map[int]*Bin) []Bin {
	var out []Bin
	nan := math.NaN()
	for _, s := range rs.Seconds {
		at := s.T - s.T%rs.BinSeconds
		if n := len(out); n == 0 || out[n-1].T != at {
			b := *cmp.Or(latency[at], &Bin{P50: nan, P99: nan, P999: nan, Max: nan})
			b.T, b.P99Low, b.P99High, b.OKLow = at, nan, nan, math.Inf(1)
			out = append(out, b)
		}

		b := &out[len(out)-1]
		b.Seconds++
		b.OK += float64(s.OK)
		b.Offered += float64(s.Offered)
		b.Failed += s.Failed
		b.OKLow = min(b.OKLow, float64(s.OK))
		b.OKHigh = max(b.OKHigh, float64(s.OK))
		if !math.IsNaN(s.P99) {
			if math.IsNaN(b.P99Low) {
				b.P99Low, b.P99High = s.P99, s.P99
			}
			b.P99Low = min(b.P99Low, s.P99)
			b.P99High = max(b.P99High, s.P99)
		}
		if rs.BinSeconds == 1 { // without interval logs, the seconds hold the latencies of series.csv
			b.P50 = s.P50
			b.P99 = s.P99
			b.Max = s.Max
		}
	}

	for i := range out {
		out[i].OK /= float64(out[i].Seconds)
		out[i].Offered /= float64(out[i].Seconds)
	}
	return out
}
