// Package runstats computes the statistics of a run: bootstrap confidence intervals, steady-state
// detection and a sequential test of a latency limit. Its results depend on no clock or file.
//
// The operations within one second are not independent. Every interval and test therefore uses
// seconds or longer blocks as its samples, not single operations.
//
// Start reading at Totals and Blocks, then FindSteadyState and SequentialTest.
package runstats

import (
	"math"
	"math/rand/v2"
	"slices"
	"sort"

	"headroom/loadgen/hlog"
	"headroom/loadgen/result"
	"headroom/node/timer"
)

const (
	// maxBlocks limits the number of blocks. When it is reached, adjacent blocks are merged, so a run of an
	// hour has blocks of 15 to 30 s.
	maxBlocks = 240
	// minBootstrapBlocks is the minimum number of blocks for a meaningful bootstrap.
	minBootstrapBlocks = 10
	// numResamples is the number of bootstrap resamples. With 500, the ranks of the bounds of a 95 % interval
	// are accurate to about one percent.
	numResamples = 500
)

// latencyBucket is a histogram bucket: a latency in nanoseconds and the number of its samples.
type latencyBucket struct{ ns, count int64 }

// block is the latency histogram of one or more consecutive seconds.
type block struct {
	buckets     []latencyBucket // in ascending order of latency
	numInfinite int64
}

func (b *block) numSamples() int64 {
	n := b.numInfinite
	for _, x := range b.buckets {
		n += x.count
	}
	return n
}

// Blocks holds the response times of one kind of operation in consecutive time blocks of equal length. The
// zero value is empty and has one-second blocks.
type Blocks struct {
	secondsPerBlock int // block length in seconds; 0 means 1
	blocks          []block
	added, merged   []latencyBucket // reused by Add and mergeInto
}

// BlockSeconds returns the length of each block in seconds.
func (b *Blocks) BlockSeconds() int { return max(1, b.secondsPerBlock) }

// Add adds the histogram of second sec, counted from 0. It ignores negative seconds.
func (b *Blocks) Add(sec int, h *hlog.Counts) {
	if sec < 0 {
		return
	}

	b.added = b.added[:0]
	for ns, n := range h.Values() {
		b.added = append(b.added, latencyBucket{ns, n})
	}

	for sec/b.BlockSeconds() >= maxBlocks {
		b.mergePairs()
	}
	i := sec / b.BlockSeconds()
	for len(b.blocks) <= i {
		b.blocks = append(b.blocks, block{})
	}
	b.mergeInto(&b.blocks[i], block{buckets: b.added, numInfinite: h.Infinite})
}

// mergeInto adds a block to another. It allocates only if that block outgrows its memory.
func (b *Blocks) mergeInto(to *block, from block) {
	timer.Yield()
	b.merged = appendMerged(b.merged[:0], to.buckets, from.buckets)
	to.buckets = append(to.buckets[:0], b.merged...)
	to.numInfinite += from.numInfinite
}

// mergePairs merges adjacent pairs of blocks, which doubles the block length.
func (b *Blocks) mergePairs() {
	var out []block
	for pair := range slices.Chunk(b.blocks, 2) {
		if len(pair) == 2 {
			b.mergeInto(&pair[0], pair[1])
		}
		out = append(out, pair[0])
	}

	b.blocks = out
	b.secondsPerBlock = 2 * b.BlockSeconds()
}

// appendMerged appends the sum of the buckets a and b to out.
func appendMerged(out, a, b []latencyBucket) []latencyBucket {
	for len(a) > 0 && len(b) > 0 {
		switch {
		case a[0].ns < b[0].ns:
			out, a = append(out, a[0]), a[1:]
		case a[0].ns > b[0].ns:
			out, b = append(out, b[0]), b[1:]
		default:
			out = append(out, latencyBucket{a[0].ns, a[0].count + b[0].count})
			a, b = a[1:], b[1:]
		}
	}
	return append(append(out, a...), b...)
}

// Percentiles summarises the seconds [from, to), extended to whole blocks. The result includes
// block-bootstrap confidence intervals.
func (b *Blocks) Percentiles(from, to int) result.Percentiles {
	part := b.blocksBetween(from, to)
	h := hlog.NewCounts()
	for i := range part {
		h.Infinite += part[i].numInfinite
		for _, x := range part[i].buckets {
			h.RecordN(x.ns, x.count)
		}
	}
	out := result.PercentilesOf(h)
	out.BootstrapCI95 = bootstrapIntervals(part, &out)
	return out
}

// CountAbove returns the number of operations in the seconds [from, to), extended to whole blocks, and how many
// of them took longer than ns nanoseconds.
func (b *Blocks) CountAbove(from, to int, ns float64) (samples, beyond int64) {
	for _, x := range b.blocksBetween(from, to) {
		samples += x.numSamples()
		beyond += x.numInfinite
		for _, y := range x.buckets {
			if float64(y.ns) > ns {
				beyond += y.count
			}
		}
	}
	return samples, beyond
}

func (b *Blocks) blocksBetween(from, to int) []block {
	lo := min(max(from, 0)/b.BlockSeconds(), len(b.blocks))
	hi := min((max(to, 0)+b.BlockSeconds()-1)/b.BlockSeconds(), len(b.blocks))
	return b.blocks[lo:max(lo, hi)]
}

// reportedPercentiles lists the percentiles that get a confidence interval.
var reportedPercentiles = []struct {
	name string
	p    float64
}{{"p50", 0.5}, {"p90", 0.9}, {"p99", 0.99}, {"p99_9", 0.999}}

// bootstrapIntervals resamples whole blocks with replacement and returns 95 % confidence intervals for the percentiles that
// have a finite value in p. An infinite bound is nil.
func bootstrapIntervals(blocks []block, p *result.Percentiles) map[string][2]*float64 {
	if len(blocks) < minBootstrapBlocks {
		return nil
	}
	values, counts := cumulativeCounts(blocks)
	r := rand.New(rand.NewPCG(uint64(p.Samples), 0xb007)) // the same run gives the same intervals
	estimates := make([][]float64, len(reportedPercentiles))
	resample := make([][]int64, len(blocks))
	for range numResamples {
		for i := range resample {
			resample[i] = counts[r.IntN(len(blocks))]
		}
		for i, q := range reportedPercentiles {
			estimates[i] = append(estimates[i], quantile(values, resample, q.p))
		}
	}

	// The interval runs from the 2.5th to the 97.5th percentile of the resampled values.
	out := map[string][2]*float64{}
	for i, q := range reportedPercentiles {
		if slices.Contains(p.TooFewSamples, q.name) || slices.Contains(p.Infinite, q.name) {
			continue
		}
		slices.Sort(estimates[i])
		low, high := estimates[i][numResamples*25/1000], estimates[i][numResamples*975/1000]
		out[q.name] = [2]*float64{result.MicrosOrNil(low), result.MicrosOrNil(high)}
	}
	return out
}

// cumulativeCounts returns the distinct latencies of all blocks in ascending order, and one row per block with its number
// of samples up to each latency. An extra last column includes the infinite latencies.
func cumulativeCounts(blocks []block) (values []int64, counts [][]int64) {
	seen := map[int64]bool{}
	for i := range blocks {
		for _, x := range blocks[i].buckets {
			if !seen[x.ns] {
				seen[x.ns] = true
				values = append(values, x.ns)
			}
		}
	}
	slices.Sort(values)

	for i := range blocks {
		row := make([]int64, len(values)+1)
		v := 0
		for _, x := range blocks[i].buckets {
			for values[v] < x.ns {
				v++
			}
			row[v] = x.count
		}
		row[len(values)] = blocks[i].numInfinite
		for v := range values {
			row[v+1] += row[v]
		}
		counts = append(counts, row)
	}
	return values, counts
}

// quantile returns the p-quantile of the samples in the given rows of cumulativeCounts. It returns +Inf if the quantile
// lies beyond the finite values.
func quantile(values []int64, rows [][]int64, p float64) float64 {
	samplesUpTo := func(column int) (n int64) {
		for _, row := range rows {
			n += row[column]
		}
		return n
	}
	total := samplesUpTo(len(values))
	rank := int64(math.Ceil(p * float64(total)))
	if i := sort.Search(len(values), func(i int) bool { return samplesUpTo(i) >= rank }); i < len(values) {
		return float64(values[i])
	}
	return math.Inf(1)
}
