package stats

import (
	"math"

	"headroom/loadgen/hlog"
)

// rowsPerDecade sets the height of a heat map's cells. It is fine enough to separate two modes
// that are a factor of two apart.
const rowsPerDecade = 6

// HeatMap is the latency distribution over time. Columns are Step seconds wide, and rows are a sixth
// of a decade high.
type HeatMap struct {
	Step     int
	FirstRow int // row of the lowest latency: 10^(FirstRow/rowsPerDecade) µs is its lower edge
	Rows     int
	Columns  []HeatColumn
	MaxCount int64 // the highest count of a cell
}

// HeatColumn is one column of a heat map: the count of each row, lowest latency first, and the
// number of failed operations.
type HeatColumn struct {
	T      int // the column's first second
	Counts []int64
	Failed int64
}

// RowLowerEdge returns the lower edge of row i in microseconds.
func (h *HeatMap) RowLowerEdge(i int) float64 {
	return math.Pow(10, float64(h.FirstRow+i)/rowsPerDecade)
}

// The rows of a heat map range from 0.1 µs to beyond result.MaxLatency.
const (
	firstHeatRow = -rowsPerDecade
	numHeatRows  = 11 * rowsPerDecade
)

type heatBuilder struct {
	heat        HeatMap
	rowOfBucket []int16 // row of each histogram bucket
}

func newHeatBuilder(span float64) *heatBuilder {
	h := &heatBuilder{heat: HeatMap{Step: roundBinWidth(span, maxColumns)}, rowOfBucket: make([]int16, hlog.NumBuckets())}
	for i := range h.rowOfBucket {
		_, high := hlog.BucketRange(int32(i))
		us := float64(high) / 1e3
		r := int(math.Floor(math.Log10(us)*rowsPerDecade)) - firstHeatRow
		h.rowOfBucket[i] = int16(min(max(r, 0), numHeatRows-1))
	}
	return h
}

func (h *heatBuilder) add(second int, c *hlog.Counts) {
	columnStart := second - second%h.heat.Step
	if n := len(h.heat.Columns); n == 0 || h.heat.Columns[n-1].T != columnStart {
		h.heat.Columns = append(h.heat.Columns, HeatColumn{T: columnStart, Counts: make([]int64, numHeatRows)})
	}
	col := &h.heat.Columns[len(h.heat.Columns)-1]
	c.Each(func(i int32, n int64) { col.Counts[h.rowOfBucket[i]] += n })
	col.Failed += c.Infinite
}

// finish trims the empty rows at the top and the bottom. It returns nil if all rows are empty.
func (h *heatBuilder) finish() *HeatMap {
	lo, hi := numHeatRows, -1
	for _, c := range h.heat.Columns {
		for i, n := range c.Counts {
			if n > 0 {
				lo, hi = min(lo, i), max(hi, i)
				h.heat.MaxCount = max(h.heat.MaxCount, n)
			}
		}
	}
	if hi < lo {
		return nil
	}

	h.heat.FirstRow = firstHeatRow + lo
	h.heat.Rows = hi - lo + 1
	for i := range h.heat.Columns {
		h.heat.Columns[i].Counts = h.heat.Columns[i].Counts[lo : hi+1]
	}
	return &h.heat
}
