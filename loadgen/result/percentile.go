package result

import (
	"math"
	"slices"

	"headroom/loadgen/hlog"

	hdr "github.com/HdrHistogram/hdrhistogram-go"
)

// z99Squared is the squared standard normal quantile of a two-sided 99 % interval.
const z99Squared = 6.6349

// NewHistogram returns an empty latency histogram in nanoseconds, up to
// MaxLatency, 3 significant digits. All histograms of a run folder are of this
// shape, so they merge exactly.
func NewHistogram() *hdr.Histogram { return hlog.NewHistogram() }

// percentiles lists the name and the quantile of each percentile in a Percentiles.
var percentiles = [...]struct {
	name string
	p    float64
}{{"p50", 0.5}, {"p90", 0.9}, {"p99", 0.99}, {"p99_9", 0.999}}

// CanBoundPercentile reports whether n samples are enough to give percentile p (0 < p < 1) an upper bound at 99 % confidence.
// That requires n >= 6.635 p/(1-p), or 657 samples for p99. With fewer samples, the percentile must not be printed.
func CanBoundPercentile(p float64, n int64) bool {
	return float64(n) >= z99Squared*p/(1-p)
}

// IsPercentilePrecise reports whether n samples are enough to estimate percentile p with a margin of (1-p)/20 at 99 % confidence
// (see RuleSampleSize). For p99, that takes 262,742 samples.
func IsPercentilePrecise(p float64, n int64) bool {
	margin := (1 - p) / 20
	return float64(n) >= z99Squared*p*(1-p)/(margin*margin)
}

// Summarize is PercentilesOf for a histogram of the library, and a count of infinite samples.
func Summarize(h *hdr.Histogram, infinite int64) Percentiles {
	c := hlog.CountsOf(h)
	c.Infinite += infinite
	return PercentilesOf(c)
}

// PercentilesOf returns the percentiles of a histogram.
func PercentilesOf(h *hlog.Counts) Percentiles {
	n := h.Total + h.Infinite
	out := Percentiles{Samples: n, TooFewSamples: []string{}, Infinite: []string{}, Wide: []string{},
		CI99: map[string][2]*float64{}}
	fields := [...]**float64{&out.P50, &out.P90, &out.P99, &out.P999} // in the order of percentiles
	for i, q := range percentiles {
		if n == 0 || !CanBoundPercentile(q.p, n) {
			out.TooFewSamples = append(out.TooFewSamples, q.name)
			continue
		}

		v := h.Quantile(q.p)
		if math.IsInf(v, 1) {
			out.Infinite = append(out.Infinite, q.name)
			continue
		}
		*fields[i] = MicrosOrNil(v)
		if !IsPercentilePrecise(q.p, n) {
			out.Wide = append(out.Wide, q.name)
		}

		// The number of samples below the true percentile is binomial, which gives an interval of ranks.
		rankMargin := math.Sqrt(z99Squared * float64(n) * q.p * (1 - q.p))
		lo := h.ValueAtRank(int64(math.Floor(q.p*float64(n) - rankMargin)))
		hi := h.ValueAtRank(int64(math.Ceil(q.p*float64(n) + rankMargin)))
		out.CI99[q.name] = [2]*float64{MicrosOrNil(lo), MicrosOrNil(hi)}
	}

	switch {
	case h.Infinite > 0:
		out.Infinite = append(out.Infinite, "max")
	case n == 0:
		out.TooFewSamples = append(out.TooFewSamples, "max")
	default:
		out.Max = MicrosOrNil(h.ValueAtRank(n))
	}
	return out
}

// MicrosOrNil converts nanoseconds to microseconds, rounded to two decimals. It returns nil for infinity.
func MicrosOrNil(ns float64) *float64 {
	if math.IsInf(ns, 0) {
		return nil
	}
	us := math.Round(ns/10) / 100
	return &us
}

// PercentileNames lists the values of a Percentiles by their JSON names.
var PercentileNames = []string{"p50", "p90", "p99", "p99_9", "max"}

// At returns the value with one of PercentileNames, or nil if there is none.
func (p *Percentiles) At(name string) *float64 {
	return map[string]*float64{"p50": p.P50, "p90": p.P90, "p99": p.P99, "p99_9": p.P999, "max": p.Max}[name]
}

// Value is like At, but returns +Inf for a percentile that falls among failed operations, and NaN for any other missing one.
func (p *Percentiles) Value(name string) float64 {
	if v := p.At(name); v != nil {
		return *v
	}
	if slices.Contains(p.Infinite, name) {
		return math.Inf(1)
	}
	return math.NaN()
}
