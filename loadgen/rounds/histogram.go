package rounds

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"headroom/loadgen/hlog"
)

// binRatio is the highest ratio between the response times in one bin. It limits a Histogram to about 1,800 bins.
const binRatio = 1.01

// Histogram holds the response times of a slice in ascending order. It is small enough to keep for every slice,
// because percentiles cannot be averaged: a tail must come from the pooled response times.
type Histogram []Bin

// Bin counts the operations that took about US microseconds. Failed operations have the time infiniteUS.
type Bin struct {
	US    float64
	Count int64
}

// NewHistogram condenses a histogram of nanoseconds, and adds the operations that failed.
func NewHistogram(times *hlog.Counts, failed int64) Histogram {
	var h Histogram
	for ns, n := range times.Values() {
		h = h.add(Bin{US: float64(ns) / 1e3, Count: n})
	}
	return h.add(Bin{US: infiniteUS, Count: failed})
}

// add appends a bin that is at least as slow as all others, or merges it into the last one.
func (h Histogram) add(b Bin) Histogram {
	if b.Count <= 0 {
		return h
	}
	if last := len(h) - 1; last >= 0 && b.US < min(binRatio*h[last].US, infiniteUS) {
		h[last].Count += b.Count
		return h
	}
	return append(h, b)
}

// Pool returns the response times of several slices together.
func Pool(list ...Histogram) Histogram {
	all := slices.Concat(list...)
	slices.SortFunc(all, func(a, b Bin) int { return cmp.Compare(a.US, b.US) })
	return all
}

// delayed returns a copy in which every successful operation took us microseconds longer.
func (h Histogram) delayed(us float64) Histogram {
	h = slices.Clone(h)
	for i := range h {
		h[i].US = min(h[i].US+us, infiniteUS)
	}
	return h
}

// count returns the number of operations.
func (h Histogram) count() (total int64) {
	for _, b := range h {
		total += b.Count
	}
	return total
}

// Quantile returns the time in microseconds within which the share q of the operations ended. It returns infiniteUS
// if too many failed, and zero if there are none.
func (h Histogram) Quantile(q float64) float64 {
	rank := int64(math.Ceil(q * float64(h.count())))
	for _, b := range h {
		rank -= b.Count
		if rank <= 0 {
			return b.US
		}
	}
	return 0
}

// MarshalText returns the bins on one line, each as "microseconds:count".
func (h Histogram) MarshalText() ([]byte, error) {
	var bins []string
	for _, b := range h {
		bins = append(bins, fmt.Sprintf("%.4g:%d", b.US, b.Count))
	}
	return []byte(strings.Join(bins, " ")), nil
}

// UnmarshalText reads the output of MarshalText.
func (h *Histogram) UnmarshalText(text []byte) error {
	var bins Histogram
	for field := range strings.FieldsSeq(string(text)) {
		var b Bin
		_, err := fmt.Sscanf(field, "%g:%d", &b.US, &b.Count)
		if isValid := b.US > 0 && b.Count > 0; err != nil || !isValid {
			return fmt.Errorf("invalid histogram bin %.40q", field)
		}
		bins = append(bins, b)
	}
	*h = Pool(bins)
	return nil
}
