package fio

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"time"
)

// Latency is a distribution of request latencies.
type Latency struct {
	// Kind is CompletionLatency or Total, and empty when fio recorded no latencies.
	Kind     string
	Min, Max time.Duration
	Count    float64 // number of requests
	// Quantiles are in ascending order. A quantile with less than one request above it is omitted. The list
	// is empty if fio recorded no percentiles.
	Quantiles []Quantile
	// Bins is the latency histogram, in ascending order. It is nil unless fio printed one (json+) for every
	// job.
	Bins []Bin
}

// Kinds of latency, the values of Latency.Kind.
const (
	CompletionLatency = "completion" // from submission to completion (fio's clat)
	TotalLatency      = "total"      // also includes the time to submit (fio's lat)
)

// Quantile states that the Q-quantile of the latency lies between Low and High. The two differ if only
// per-job percentiles are known: the combined percentile then lies between the lowest and the highest of
// them.
type Quantile struct {
	Q         float64
	Low, High time.Duration
}

// Exact reports whether the quantile is a single value rather than a range.
func (q Quantile) Exact() bool { return q.Low == q.High }

// Bin is a histogram bucket: Count requests had a latency of about Latency.
type Bin struct {
	Latency time.Duration
	Count   float64
}

// defaultPercentiles lists the percentiles that fio prints by default.
var defaultPercentiles = []float64{1, 5, 10, 20, 30, 40, 50, 60, 70, 80, 90, 95, 99, 99.5, 99.9, 99.95, 99.99}

// jobResult holds one job's results for one request type.
type jobResult struct {
	jobs    int
	flaw    string // see Row.Flaw
	options string // see Row.options
	conditions
	blockDevices      []string
	rate, bandwidth   float64
	count             float64
	completion, total *latencies // total also includes the time to submit a request
}

// latencies holds the latency statistics of one job, in nanoseconds.
type latencies struct {
	min, max    float64
	percentiles map[float64]float64 // the latency at each percentile from 0 to 100
	bins        map[float64]float64 // the number of requests at each latency
}

func (l *latencies) hasDistribution() bool { return l != nil && len(l.percentiles)+len(l.bins) > 0 }

// result extracts the rates and latencies of one I/O direction of a job.
func (r *directionResult) result() (p jobResult, err error) {
	if p.rate, p.bandwidth, err = r.rates(); err != nil {
		return p, err
	}
	p.count = cmp.Or(float64(r.Total), p.rate*float64(r.Runtime)/1000)

	clat, lat := r.Clat, r.Lat
	unit := 1.0
	if clat == nil && lat == nil { // an old version, which reports microseconds
		clat, lat = r.ClatMicro, r.LatMicro
		unit = 1000
	}

	var err2 error
	p.completion, err = clat.toLatencies(unit)
	p.total, err2 = lat.toLatencies(unit)
	return p, errors.Join(err, err2)
}

// syncResult extracts the results of the fsync section, which has only a count and latencies.
func (r *directionResult) syncResult() (jobResult, bool) {
	l, err := r.Lat.toLatencies(1)
	return jobResult{count: float64(r.Total), completion: l}, err == nil && l.hasDistribution() && r.Total > 0
}

// toLatencies validates s and converts it to nanoseconds, given the nanoseconds per unit. It returns nil if fio
// recorded nothing.
func (s *latencyStats) toLatencies(unit float64) (*latencies, error) {
	if s == nil || s.Max == 0 {
		return nil, nil
	}
	if !(s.Min >= 0 && s.Mean >= s.Min && s.Max >= s.Mean) {
		return nil, fmt.Errorf("latencies of %v to %v with a mean of %v are not a plausible measurement", s.Min, s.Max, s.Mean)
	}

	low, high := float64(s.Min), float64(s.Max)
	l := &latencies{
		min:         low * unit,
		max:         high * unit,
		percentiles: map[float64]float64{},
		bins:        map[float64]float64{},
	}

	// fio reports a percentile as the midpoint of a bin with a relative width of 1/64, rounded to whole
	// units. It may therefore lie that far outside the observed minimum and maximum.
	rounding := max(float64(s.rounding), 1)
	inRange := func(v float64) bool { return v >= low*0.98-rounding && v <= high*1.02+rounding }
	for name, v := range s.Percentiles {
		p, err := strconv.ParseFloat(name, 64)
		switch {
		case err != nil || p <= 0 || p >= 100:
			continue // old versions pad the list with "0.00"
		case !inRange(float64(v)):
			return nil, fmt.Errorf("a p%g of %v among latencies of %v to %v is not a plausible measurement", p, v, s.Min, s.Max)
		}
		l.percentiles[p] = min(max(float64(v), low), high) * unit
	}

	previous := 0.0
	for _, p := range slices.Sorted(maps.Keys(l.percentiles)) {
		if l.percentiles[p] < previous {
			return nil, fmt.Errorf("a p%g below the percentile before it is not a plausible measurement", p)
		}
		previous = l.percentiles[p]
	}

	if _, indexed := s.Bins["FIO_IO_U_PLAT_BITS"]; indexed {
		return l, nil // up to fio 2.20, bins are keyed by index rather than by latency
	}
	for name, n := range s.Bins {
		if n == 0 {
			continue
		}
		at, err := strconv.ParseFloat(name, 64)
		if err != nil || !(n >= 0) || !inRange(at) {
			return nil, fmt.Errorf("%v requests in the bin %q among latencies of %v to %v are not a plausible measurement",
				n, name, s.Min, s.Max)
		}
		l.bins[min(max(at, low), high)*unit] += float64(n)
	}
	return l, nil
}

// mergeLatencies combines the latencies of several jobs. It falls back to total latency if a job has no percentiles of
// completion latency.
func mergeLatencies(parts []jobResult) Latency {
	var completions, totals []*latencies
	for _, p := range parts {
		completions = append(completions, p.completion)
		totals = append(totals, p.total)
	}

	kind, list := CompletionLatency, completions
	totalsSayMore := allHaveDistribution(totals) && !allHaveDistribution(completions)
	if totalsSayMore || slices.Contains(completions, nil) {
		kind, list = TotalLatency, totals
	}
	if slices.Contains(list, nil) {
		return Latency{}
	}

	out := Latency{Kind: kind, Min: math.MaxInt64}
	sampleSize := math.Inf(1)
	for i, l := range list {
		out.Min, out.Max = min(out.Min, nanoseconds(l.min)), max(out.Max, nanoseconds(l.max))
		out.Count += parts[i].count
		sampleSize = min(sampleSize, parts[i].count)
	}

	// A quantile needs at least one request above it: in the combined histogram, or else in every job. The 1e-9 allows
	// for floating-point error.
	out.Bins = sumHistograms(list)
	if out.Bins != nil {
		out.Quantiles = exactPercentiles(out.Bins, list)
		sampleSize = out.Count
	} else {
		out.Quantiles = percentileRanges(list)
	}
	out.Quantiles = slices.DeleteFunc(out.Quantiles, func(q Quantile) bool { return sampleSize*(1-q.Q) < 1-1e-9 })
	return out
}

func allHaveDistribution(list []*latencies) bool {
	return !slices.ContainsFunc(list, func(l *latencies) bool { return !l.hasDistribution() })
}

// sumHistograms sums the jobs' histograms. It returns nil if any job has none.
func sumHistograms(list []*latencies) []Bin {
	sum := map[float64]float64{}
	for _, l := range list {
		if len(l.bins) == 0 {
			return nil
		}
		for at, n := range l.bins {
			sum[at] += n
		}
	}
	var out []Bin
	for _, at := range slices.Sorted(maps.Keys(sum)) {
		out = append(out, Bin{Latency: nanoseconds(at), Count: sum[at]})
	}
	return out
}

// exactPercentiles computes percentiles from a histogram as fio does: each is the first bin at which the cumulative
// count reaches the percentile.
func exactPercentiles(bins []Bin, list []*latencies) []Quantile {
	want := slices.Clone(defaultPercentiles)
	for _, l := range list {
		want = slices.AppendSeq(want, maps.Keys(l.percentiles))
	}
	slices.Sort(want)
	total := 0.0
	for _, b := range bins {
		total += b.Count
	}

	var out []Quantile
	i, sum := 0, bins[0].Count
	for _, p := range slices.Compact(want) {
		for i < len(bins)-1 && sum < p/100*total {
			i++
			sum += bins[i].Count
		}
		out = append(out, Quantile{Q: p / 100, Low: bins[i].Latency, High: bins[i].Latency})
	}
	return out
}

// percentileRanges returns the percentiles that every job reported, each as a range from the lowest job's value to the
// highest.
func percentileRanges(list []*latencies) []Quantile {
	var out []Quantile
	for _, p := range slices.Sorted(maps.Keys(list[0].percentiles)) {
		q := Quantile{Q: p / 100, Low: math.MaxInt64}
		everywhere := true
		for _, l := range list {
			v, ok := l.percentiles[p]
			everywhere = everywhere && ok
			q.Low, q.High = min(q.Low, nanoseconds(v)), max(q.High, nanoseconds(v))
		}
		if everywhere {
			out = append(out, q)
		}
	}
	return out
}
