package hlog

import (
	"iter"
	"math"
	"math/bits"
	"time"

	hdr "github.com/HdrHistogram/hdrhistogram-go"
)

// MaxValue is the longest time that a histogram holds.
const MaxValue = 10 * time.Minute

// The layout of every histogram in a run folder. A resolution of 128 ns is finer than any network target needs, and
// keeps a full histogram at about 200 KB.
const (
	lowestValue       = 128
	highestValue      = int64(MaxValue)
	significantDigits = 3

	unitBits           = 7    // log2(lowestValue)
	subBucketCount     = 2048 // the linear sub-buckets needed for three significant digits
	subBucketHalfBits  = 10   // log2(subBucketCount/2)
	subBucketHalfCount = subBucketCount / 2
)

// numBuckets is the number of buckets in a histogram.
var numBuckets = int64(BucketIndex(highestValue)) + 1

// BucketIndex returns the bucket of a value in nanoseconds. For a value above the histogram's range,
// the index can be NumBuckets() or more.
func BucketIndex(ns int64) int32 {
	// v is in units of lowestValue. The first subBucketCount buckets are one unit wide.
	v := max(ns, 0) >> unitBits
	if v < subBucketCount {
		return int32(v)
	}

	// Each further doubling of the value adds subBucketHalfCount buckets, which are 2^shift units wide. v>>shift lies
	// in the upper half of [0, subBucketCount), and selects one of them.
	shift := bits.Len64(uint64(v)) - (subBucketHalfBits + 1)
	return int32(int64(shift+1)<<subBucketHalfBits + v>>shift - subBucketHalfCount)
}

// BucketRange returns the range of bucket i in nanoseconds. As in HdrHistogram, a percentile is the
// upper end of its bucket.
func BucketRange(i int32) (low, high int64) {
	// This is the inverse of BucketIndex: the bucket is 2^shift units wide, and begins at sub times that width.
	shift := i>>subBucketHalfBits - 1
	sub := int64(i&(subBucketHalfCount-1)) + subBucketHalfCount
	if shift < 0 { // the first subBucketHalfCount buckets begin at zero
		sub -= subBucketHalfCount
		shift = 0
	}
	low = sub << (int64(shift) + unitBits)
	return low, low + 1<<(int64(shift)+unitBits) - 1
}

// NumBuckets returns the number of buckets in a histogram.
func NumBuckets() int { return int(numBuckets) }

// NewHistogram returns an empty histogram of the library with this package's layout.
func NewHistogram() *hdr.Histogram { return hdr.New(lowestValue, highestValue, significantDigits) }

// Counts is a dense histogram with the layout of NewHistogram. Its methods visit only the range of buckets in use, which
// takes microseconds, and allocate only when that range grows.
type Counts struct {
	counts   []int64 // has at least hi elements
	lo, hi   int32   // all non-empty buckets lie in [lo, hi); lo exceeds hi in an empty histogram
	Total    int64
	Infinite int64 // operations that never completed; not included in Total
}

// NewCounts returns an empty histogram.
func NewCounts() *Counts { return &Counts{lo: math.MaxInt32} }

// CountsOf converts a histogram of nanoseconds with any layout. Samples above MaxValue count as infinite.
func CountsOf(h *hdr.Histogram) *Counts {
	c := NewCounts()
	add := func(i int32, n int64) {
		if int64(i) >= numBuckets {
			c.Infinite += n
		} else if n > 0 {
			c.add(i, n)
		}
	}

	// Distribution allocates megabytes, so it serves only histograms whose buckets differ from ours.
	if h.LowestTrackableValue() == lowestValue && h.SignificantFigures() == significantDigits {
		for i, n := range h.Export().Counts {
			add(int32(i), n)
		}
		return c
	}
	for _, b := range h.Distribution() {
		add(BucketIndex(b.To), b.Count)
	}
	return c
}

// include extends the range in use to the buckets [lo, hi).
func (c *Counts) include(lo, hi int32) {
	c.lo = min(c.lo, lo)
	c.hi = max(c.hi, hi)
	if missing := int(hi) - len(c.counts); missing > 0 {
		c.counts = append(c.counts, make([]int64, missing)...)
	}
}

// Record adds samples, which must not exceed MaxValue.
func (c *Counts) Record(samples ...time.Duration) {
	for _, d := range samples {
		c.add(BucketIndex(int64(d)), 1)
	}
}

// Reset empties the histogram, in time proportional to the range of buckets in use.
func (c *Counts) Reset() {
	if c.hi > c.lo {
		clear(c.counts[c.lo:c.hi])
	}
	c.lo, c.hi = math.MaxInt32, 0
	c.Total, c.Infinite = 0, 0
}

// Add adds the counts of bins, which must be sorted by index.
func (c *Counts) Add(bins []Bin) {
	if len(bins) == 0 {
		return
	}
	c.include(bins[0].Index, bins[len(bins)-1].Index+1)
	for _, b := range bins {
		c.counts[b.Index] += b.Count
		c.Total += b.Count
	}
}

func (c *Counts) add(i int32, n int64) {
	if i < c.lo || i >= c.hi {
		c.include(i, i+1)
	}
	c.counts[i] += n
	c.Total += n
}

// Merge adds another histogram.
func (c *Counts) Merge(o *Counts) {
	c.include(o.lo, o.hi)
	if o.hi > o.lo {
		from := o.counts[o.lo:o.hi]
		to := c.counts[o.lo:][:len(from)] // equal lengths remove the bounds checks from the loop
		for i, n := range from {
			to[i] += n
		}
	}
	c.Total += o.Total
	c.Infinite += o.Infinite
}

// Sparse appends the non-empty buckets to bins[:0].
func (c *Counts) Sparse(bins []Bin) []Bin {
	bins = bins[:0]
	for i := c.lo; i < c.hi; i++ {
		if c.counts[i] > 0 {
			bins = append(bins, Bin{i, c.counts[i]})
		}
	}
	return bins
}

// Quantiles stores in out the latency in nanoseconds at each quantile of p, which must be ascending.
// A quantile is +Inf if it falls among the operations that never completed, and NaN if the histogram is empty.
func (c *Counts) Quantiles(p, out []float64) {
	n := c.Total + c.Infinite
	i, cum := c.lo-1, int64(0) // cum counts the samples up to and including bucket i
	for k, q := range p {
		if n == 0 {
			out[k] = math.NaN()
			continue
		}
		rank := max(int64(math.Ceil(q*float64(n))), 1)
		if rank > c.Total {
			out[k] = math.Inf(1)
			continue
		}
		for cum < rank {
			i++
			cum += c.counts[i]
		}
		_, high := BucketRange(i)
		out[k] = float64(high)
	}
}

// Quantile returns one quantile; see Quantiles.
func (c *Counts) Quantile(p float64) float64 {
	var out [1]float64
	c.Quantiles([]float64{p}, out[:])
	return out[0]
}

// ValueAtRank returns the r-th smallest sample, counted from 1, or +Inf if fewer samples are finite.
func (c *Counts) ValueAtRank(r int64) float64 {
	for ns, n := range c.Values() {
		if r -= n; r <= 0 {
			return float64(ns)
		}
	}
	return math.Inf(1)
}

// RecordN adds n samples of ns nanoseconds, which must not exceed MaxValue.
func (c *Counts) RecordN(ns, n int64) { c.add(BucketIndex(ns), n) }

// Histogram converts the finite samples to the library's type.
func (c *Counts) Histogram() *hdr.Histogram {
	h := NewHistogram()
	for ns, n := range c.Values() {
		_ = h.RecordValues(ns, n) // both have the same range
	}
	return h
}

// CountAbove returns the number of finite samples that are slower than ns.
func (c *Counts) CountAbove(ns float64) (sum int64) {
	for value, n := range c.Values() {
		if float64(value) > ns {
			sum += n
		}
	}
	return sum
}

// Values yields the upper end of each non-empty bucket in nanoseconds and its count, in ascending order.
func (c *Counts) Values() iter.Seq2[int64, int64] {
	return func(yield func(ns, n int64) bool) {
		for i := c.lo; i < c.hi; i++ {
			if c.counts[i] == 0 {
				continue
			}
			if _, high := BucketRange(i); !yield(high, c.counts[i]) {
				return
			}
		}
	}
}

// Each calls f for each non-empty bucket in ascending order.
func (c *Counts) Each(f func(i int32, n int64)) {
	for i := c.lo; i < c.hi; i++ {
		if c.counts[i] > 0 {
			f(i, c.counts[i])
		}
	}
}
