package hitratio

import (
	"math"
	"math/bits"
)

// subBits gives a histogram 16 buckets for each doubling, so that its sizes are at most 6.25%
// apart and include the powers of two.
const subBits = 4

// histogram counts reads by the size of the smallest cache in which they hit.
type histogram []int64

// bucket returns the first bucket whose limit is at least bytes.
func bucket(bytes float64) int {
	n := uint64(math.Ceil(min(max(bytes, 1), 1<<62))) - 1
	shift := max(bits.Len64(n)-subBits-1, 0)
	return shift<<subBits + int(n>>shift)
}

// limit returns the largest size of a bucket.
func limit(bucket int) float64 {
	shift := max(bucket>>subBits-1, 0)
	return math.Ldexp(float64(bucket-shift<<subBits+1), shift)
}

func (h *histogram) add(bytes float64, reads int64) {
	i := bucket(bytes)
	if i >= len(*h) {
		*h = append(*h, make([]int64, i+1-len(*h))...)
	}
	(*h)[i] += reads
}

// upTo returns the reads that hit in a cache as large as the limit of a bucket.
func (h histogram) upTo(bucket int) (reads int64) {
	for _, n := range h[:min(bucket+1, len(h))] {
		reads += n
	}
	return reads
}
