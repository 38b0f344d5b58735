package diff

import (
	"cmp"
	"math"
	"math/rand/v2"
	"slices"
	"sort"

	"headroom/loadgen/hlog"
	"headroom/loadgen/result"
	"headroom/workloads/numeric"
)

// Comparison is the difference between runs A and B, or between the two sides of a series of pairs.
type Comparison struct {
	A, B   string
	Points []Difference
	Rate   Difference // difference in mean throughput; its P is 0
	Pairs  int        // number of pairs, or 0 for two single runs
	// Why is the reason why there are no confidence intervals, or empty.
	Why string
	// Confounded is the reason why the differences can neither show nor rule out a regression, or empty.
	Confounded string
	// Ops holds a Comparison with the latency differences of each operation. In those, Op is the operation's name.
	Op  string
	Ops []Comparison

	runs    []*Run // they alternate between baseline and candidate
	tallies [][2]result.Tally
	forGate *Comparison // the differences that the gate evaluates, if tallyRuns has changed a run
	groups  []string    // the groups of metrics that are comparable; nil means all
	advice  string      // the remedy for a wide interval, unless that is more pairs
}

// Difference compares B with A at one percentile. Change is B/A - 1, and ChangeLo and ChangeHi are
// its confidence interval, or NaN if there is none. The intervals of a Comparison hold simultaneously with
// 95 % confidence.
type Difference struct {
	P         float64
	A, B      float64 // microseconds, or operations per second; +Inf if P falls among failed operations
	Change    float64
	ChangeLo  float64
	ChangeHi  float64
	Supported bool // both A and B have enough samples for the percentile
}

// HasInterval reports whether the difference has an interval.
func (d Difference) HasInterval() bool { return !math.IsNaN(d.ChangeLo) && !math.IsNaN(d.ChangeHi) }

// minBlocks is the minimum number of time blocks (Run.Blocks) in each run for a confidence interval.
const minBlocks = 10

// numBootstrapSamples is the number of bootstrap samples. It makes the 95th percentile of the maximum of a
// dozen errors stable to about 2 %.
const numBootstrapSamples = 400

// bootstrapSeed makes a comparison of the same runs give the same interval.
const bootstrapSeed = 20260301

// minStandardError is the floor for the standard error of a log ratio. It is the resolution of the histograms, which
// have three digits.
const minStandardError = 0.0005

// latencyQuantiles returns the latencies of c at comparedQuantiles in microseconds, and whether each
// has enough samples.
func latencyQuantiles(c *hlog.Counts) (v []float64, ok []bool) {
	v, ok = make([]float64, len(comparedQuantiles)), make([]bool, len(comparedQuantiles))
	c.Quantiles(comparedQuantiles, v)
	for i, p := range comparedQuantiles {
		v[i] /= 1e3 // from nanoseconds
		ok[i] = result.CanBoundPercentile(p, c.Total+c.Infinite) && result.CanBoundPercentile(1-p, c.Total+c.Infinite)
	}
	return v, ok
}

// compareSingleRuns compares two single runs with a block bootstrap. Resampling whole blocks of seconds
// preserves the autocorrelation within a block. The intervals do not include run-to-run variation.
func compareSingleRuns(a, b *Run) Comparison {
	s := Comparison{A: a.Name, B: b.Name, Points: pointEstimates(a.All, b.All), Confounded: whyConfounded(a, b)}
	s.Rate = rateDifference(a.rate(), b.rate())

	// If a stall was left out of a run, the remaining blocks may be fewer than minBlocks. The whole run had enough.
	isShort := func(r *Run) bool { return len(r.Blocks) == 0 || (len(r.Blocks) < minBlocks && r.omittedStall == nil) }
	if isShort(a) || isShort(b) {
		s.Why = "an interval needs ten seconds of each run"
		return s
	}

	rnd := rand.New(rand.NewPCG(bootstrapSeed, 1))
	n := len(comparedQuantiles) + 1 // the rate comes last
	resamples := make([][]float64, numBootstrapSamples)
	scratch := hlog.NewCounts()
	resampleA := newResampler(rnd, a, scratch)
	resampleB := newResampler(rnd, b, scratch)
	for i := range resamples {
		resamples[i] = make([]float64, n)
		va, vb := resampleA(), resampleB()
		for k := range n {
			resamples[i][k] = logRatio(va[k], vb[k])
		}
	}
	setBootstrapIntervals(&s, resamples)
	return s
}

// pointEstimates returns the differences without intervals.
func pointEstimates(a, b *hlog.Counts) []Difference {
	va, oka := latencyQuantiles(a)
	vb, okb := latencyQuantiles(b)
	out := make([]Difference, len(comparedQuantiles))
	for i, p := range comparedQuantiles {
		out[i] = newDifference(p, va[i], vb[i], oka[i] && okb[i])
	}
	return out
}

func rateDifference(a, b float64) Difference { return newDifference(0, a, b, a > 0 && b > 0) }

func newDifference(p, a, b float64, supported bool) Difference {
	return Difference{
		P:         p,
		A:         a,
		B:         b,
		Change:    changeFromLogRatio(logRatio(a, b)),
		ChangeLo:  math.NaN(),
		ChangeHi:  math.NaN(),
		Supported: supported,
	}
}

// logRatio returns log(b/a), or NaN unless both are positive and finite.
func logRatio(a, b float64) float64 {
	if !(a > 0) || !(b > 0) || math.IsInf(a, 0) || math.IsInf(b, 0) {
		return math.NaN()
	}
	return math.Log(b / a)
}

func changeFromLogRatio(log float64) float64 { return math.Expm1(log) }

// newResampler returns a function that draws a run's blocks with replacement, and returns the percentiles and the rate
// of that bootstrap sample. Each call overwrites sum with the sample's latencies.
func newResampler(rnd *rand.Rand, r *Run, sum *hlog.Counts) func() []float64 {
	// Each block is added hundreds of times, so its empty buckets are left out beforehand.
	bins := make([][]hlog.Bin, len(r.Blocks))
	for i, b := range r.Blocks {
		bins[i] = b.Sparse(nil)
	}
	secondsPerBlock := (len(r.Rates) + len(r.Blocks) - 1) / len(r.Blocks)

	scale := r.rate() / numeric.Mean(r.Rates) // the whole seconds give the variation around the rate of the summary
	return func() []float64 {
		sum.Reset()
		var rates []float64
		for range r.Blocks {
			i := rnd.IntN(len(r.Blocks))
			sum.Add(bins[i])
			sum.Infinite += r.Blocks[i].Infinite
			if from := i * secondsPerBlock; from < len(r.Rates) {
				rates = append(rates, r.Rates[from:min(from+secondsPerBlock, len(r.Rates))]...)
			}
		}

		v := make([]float64, len(comparedQuantiles), len(comparedQuantiles)+1)
		sum.Quantiles(comparedQuantiles, v)
		return append(v, scale*numeric.Mean(rates))
	}
}

// setBootstrapIntervals computes simultaneous confidence intervals from bootstrap samples of the log ratios. Each
// interval extends the same number of standard errors to either side. That number is the 95th
// percentile, over the samples, of the largest standardized error.
func setBootstrapIntervals(s *Comparison, resamples [][]float64) {
	all := append(slices.Clip(s.Points), s.Rate)
	se := make([]float64, len(all)) // the standard errors
	use := make([]bool, len(all))   // the metrics that get an interval
	for k, d := range all {
		centre := math.Log1p(d.Change)
		sum, n := 0.0, 0
		for _, x := range resamples {
			if !math.IsNaN(x[k]) {
				sum += (x[k] - centre) * (x[k] - centre)
				n++
			}
		}

		// A percentile that is infinite in any sample gets no interval.
		use[k] = d.Supported && !math.IsNaN(centre) && n == len(resamples)
		if use[k] {
			se[k] = max(math.Sqrt(sum/float64(n)), minStandardError)
		}
	}

	worst := make([]float64, len(resamples))
	for i, x := range resamples {
		for k, d := range all {
			if use[k] {
				worst[i] = max(worst[i], math.Abs(x[k]-math.Log1p(d.Change))/se[k])
			}
		}
	}

	c := numeric.Quantile(worst, confidenceLevel)
	for k := range all {
		if use[k] {
			centre := math.Log1p(all[k].Change)
			all[k].ChangeLo = changeFromLogRatio(centre - c*se[k])
			all[k].ChangeHi = changeFromLogRatio(centre + c*se[k])
		}
	}
	s.Points = all[:len(s.Points)]
	s.Rate = all[len(s.Points)]
}

// minPairs is the minimum number of pairs for a 95 % interval. With fewer, no assignment of signs
// is rare enough to be significant.
const minPairs = 6

// maxSignFlips is the maximum number of sign assignments that are tried.
const maxSignFlips = 4096

// sideName returns a label such as "a1…a6" for the baseline runs (side 0) or the candidate runs (side 1) of pairs.
func sideName(runs []*Run, side int) string {
	first, last := runs[side].Name, runs[len(runs)-2+side].Name
	if first == last {
		return first
	}
	return first + "…" + last
}

// comparePairedRuns compares interleaved runs, A B A B …. The intervals include run-to-run variation,
// while slow drift cancels out.
func comparePairedRuns(runs []*Run) Comparison {
	n := len(runs) / 2
	a, b := hlog.NewCounts(), hlog.NewCounts()
	var ra, rb []float64                                             // the mean rate of each run
	k := len(comparedQuantiles) + 1                                  // the rate comes last
	d := make([][]float64, n)                                        // the log ratios, by pair and metric
	supported := slices.Repeat([]bool{true}, len(comparedQuantiles)) // every run has enough samples

	for i := range n {
		x, y := runs[2*i], runs[2*i+1]
		a.Merge(x.All)
		b.Merge(y.All)
		va, oka := latencyQuantiles(x.All)
		vb, okb := latencyQuantiles(y.All)
		ra = append(ra, x.rate())
		rb = append(rb, y.rate())
		va = append(va, ra[i])
		vb = append(vb, rb[i])

		d[i] = make([]float64, k)
		for j := range k {
			d[i][j] = logRatio(va[j], vb[j])
			if j < len(comparedQuantiles) {
				supported[j] = supported[j] && oka[j] && okb[j]
			}
		}
	}

	s := Comparison{
		A:      sideName(runs, 0),
		B:      sideName(runs, 1),
		Points: pointEstimates(a, b),
		Rate:   rateDifference(numeric.Mean(ra), numeric.Mean(rb)),
		Pairs:  n,
	}
	for i := range n {
		s.Confounded = cmp.Or(s.Confounded, whyConfounded(runs[2*i], runs[2*i+1]))
	}
	for j := range s.Points {
		s.Points[j].Supported = supported[j]
	}

	setPairedIntervals(&s, d)
	return s
}

// setPairedIntervals computes the intervals of paired differences with a sign-flip permutation test on the
// centered differences. It tries all assignments of signs, or maxSignFlips random ones. d holds the log ratios, by pair
// and metric.
func setPairedIntervals(s *Comparison, d [][]float64) {
	n := len(d)    // pairs
	k := len(d[0]) // metrics
	all := append(slices.Clip(s.Points), s.Rate)
	mean := make([]float64, k)
	se := make([]float64, k) // the standard errors of the means
	use := make([]bool, k)   // the metrics that get an interval
	for j := range k {
		for i := range n {
			mean[j] += d[i][j] / float64(n)
		}
		for i := range n {
			se[j] += (d[i][j] - mean[j]) * (d[i][j] - mean[j])
		}
		se[j] = max(math.Sqrt(se[j]/float64(max(n-1, 1)*n)), minStandardError)
		use[j] = all[j].Supported && !math.IsNaN(mean[j])
		if use[j] {
			all[j].Change = changeFromLogRatio(mean[j])
		}
	}

	if n >= minPairs {
		c := signFlipCriticalValue(d, mean, se, use)
		for j := range k {
			if use[j] {
				all[j].ChangeLo = changeFromLogRatio(mean[j] - c*se[j])
				all[j].ChangeHi = changeFromLogRatio(mean[j] + c*se[j])
			}
		}
	} else {
		s.Why = "an interval needs six pairs"
	}

	s.Points = all[:len(s.Points)]
	s.Rate = all[len(s.Points)]
}

// signFlipCriticalValue returns the critical value: the 95th percentile, over the sign assignments, of the
// largest studentized mean.
func signFlipCriticalValue(d [][]float64, mean, se []float64, use []bool) float64 {
	n := len(d)
	total := maxSignFlips
	all := false
	if n <= 12 { // 2^12 is maxSignFlips
		total = 1 << n
		all = true
	}

	rnd := rand.New(rand.NewPCG(bootstrapSeed, 2))
	worst := make([]float64, total)
	bits := make([]uint64, (n+63)/64) // bit i flips the sign of pair i
	for f := range total {
		bits[0] = uint64(f)
		if !all {
			for word := range bits {
				bits[word] = rnd.Uint64()
			}
		}

		for j := range mean {
			if !use[j] {
				continue
			}
			m, v := 0.0, 0.0
			for i := range n {
				x := d[i][j] - mean[j]
				v += x * x
				if bits[i/64]>>(i%64)&1 == 1 {
					x = -x
				}
				m += x / float64(n)
			}

			// Use the standard error of the flipped sample. m is its mean, and v its sum of squares, which the signs do
			// not change.
			spread := max(math.Sqrt(max(v-float64(n)*m*m, 0)/float64((n-1)*n)), minStandardError)
			worst[f] = max(worst[f], math.Abs(m)/spread)
		}
	}

	sort.Float64s(worst)
	return worst[min(int(math.Ceil(confidenceLevel*float64(total))), total)-1]
}
