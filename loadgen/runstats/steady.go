package runstats

import (
	"fmt"
	"math"
	"slices"

	"headroom/loadgen/result"
	"headroom/workloads/numeric"
)

const (
	// minSteadySeconds is the minimum number of seconds to evaluate. With fewer, drift cannot be distinguished from
	// noise.
	minSteadySeconds = 10
	// driftCriticalT is the t statistic above which a slope is significant (about 0.3 % false positives). maxRateDrift
	// and maxTailDrift are the relative changes of the rate and of p99, over the evaluated interval, above which
	// a significant slope counts as drift.
	driftCriticalT = 3.0
	maxRateDrift   = 0.05
	maxTailDrift   = 0.25
)

// SteadyRule describes the method of FindSteadyState for the reader of a result.
const SteadyRule = "MSER on each second's rate and log p99: the cut is where the error of the rest's mean is least, at most half; " +
	"then no slope with |t| > 3 that moves the rate by 5 % or p99 by 25 % over the rest, and no second in which 1 % of the operations failed unless all are such"

// SecondStats summarises one second of a run over all kinds of operation.
type SecondStats struct {
	Rate  float64 // operations that succeeded
	P99US float64 // in µs; NaN if no operation completed, +Inf if the p99 falls among the failed operations
}

// FindSteadyState finds the steady-state interval in list[:to], where to is the second of the first fault. It sets
// Rule, FromSec, ToSec, Reached and Reason in the result.
func FindSteadyState(list []SecondStats, to int) result.SteadyState {
	list = list[:min(max(to, 0), len(list))]
	s := result.SteadyState{Rule: SteadyRule, ToSec: float64(len(list))}
	if len(list) < minSteadySeconds {
		s.Reason = fmt.Sprintf("%d s without faults are too short to evaluate; at least %d s are needed", len(list), minSteadySeconds)
		return s
	}

	rate, logP99 := make([]float64, len(list)), logP99s(list)
	for i, x := range list {
		rate[i] = x.Rate
	}

	// MSER searches only the first half, so a cut at the middle means that the warm-up may last longer still.
	cut := max(mserTruncation(rate), mserTruncation(logP99))
	s.FromSec = float64(cut)
	if 2*cut >= len(list) {
		s.Reason = fmt.Sprintf("the run was still settling after %d of %d s", cut, len(list))
		return s
	}

	// An outage in the middle of a run has no slope, so the tests for drift would miss it.
	if n := countFailingSeconds(list[cut:]); n > 0 && n < len(list)-cut {
		s.Reason = fmt.Sprintf("nothing succeeded, or 1 %% of the operations failed, in %d of the last %d s", n, len(list)-cut)
		return s
	}

	// Drift must be both significant and large. Noise gives a short run a large slope, and in a long run even a
	// negligible slope is significant.
	if drift, t := fitDrift(rate[cut:]); math.Abs(t) > driftCriticalT && math.Abs(drift) > maxRateDrift*numeric.Mean(rate[cut:]) {
		s.Reason = fmt.Sprintf("the rate drifts by %+.0f %% over the last %d s", 100*drift/numeric.Mean(rate[cut:]), len(list)-cut)
		return s
	}
	if drift, t := fitDrift(logP99[cut:]); math.Abs(t) > driftCriticalT && math.Abs(drift) > math.Log1p(maxTailDrift) {
		s.Reason = fmt.Sprintf("p99 drifts by %+.0f %% over the last %d s", 100*(math.Exp(drift)-1), len(list)-cut)
		return s
	}

	s.Reached = true
	return s
}

// countFailingSeconds counts the seconds whose p99 is infinite. If the mean rate is at least ten operations per second,
// it also counts the seconds in which no operation succeeded.
func countFailingSeconds(list []SecondStats) (n int) {
	totalOps := 0.0
	for _, x := range list {
		totalOps += x.Rate
	}
	for _, x := range list {
		isStalled := x.Rate == 0 && totalOps >= 10*float64(len(list)) // at a lower rate, a second may be empty by chance
		if math.IsInf(x.P99US, 1) || isStalled {
			n++
		}
	}
	return n
}

// logP99s returns the logarithm of each second's p99. An infinite p99 is replaced by twice the largest finite
// one, and a missing p99 by the geometric mean of the finite ones.
func logP99s(list []SecondStats) []float64 {
	worst := 1.0
	var sum, n float64
	for _, x := range list {
		if v := x.P99US; !math.IsInf(v, 0) && !math.IsNaN(v) && v > 0 {
			worst = max(worst, v)
			sum += math.Log(v)
			n++
		}
	}

	out := make([]float64, len(list))
	for i, x := range list {
		switch {
		case math.IsInf(x.P99US, 1):
			out[i] = math.Log(2 * worst)
		case math.IsNaN(x.P99US) || x.P99US <= 0:
			out[i] = sum / max(n, 1)
		default:
			out[i] = math.Log(x.P99US)
		}
	}
	return out
}

// mserTruncation returns the number d of leading values to discard as warm-up, by the marginal standard error rule
// (White 1997). It minimises var/(n-d), the squared standard error of the mean of the remaining values, for d
// up to n/2. A cut must reduce that error by more than 10 %, so that noise alone does not cause one.
func mserTruncation(y []float64) int {
	// Welford's method, from the last value backwards, gives the errors of all cuts in one pass.
	squaredErrors := make([]float64, len(y))
	var mean, sumSquares float64
	for d, v := range slices.Backward(y) {
		n, deviation := float64(len(y)-d), v-mean
		mean += deviation / n
		sumSquares += deviation * (v - mean)
		squaredErrors[d] = sumSquares / (n * n)
	}

	errorToBeat, cut := 0.9*squaredErrors[0], 0
	for d, squaredError := range squaredErrors[:len(y)/2+1] {
		if squaredError < errorToBeat {
			errorToBeat, cut = squaredError, d
		}
	}
	return cut
}

// fitDrift fits a least-squares line to y. It returns the line's change from the first to the last value, and
// the t statistic of its slope.
func fitDrift(y []float64) (change, t float64) {
	n := float64(len(y))
	if n < 5 {
		return 0, 0
	}
	mean, mid := numeric.Mean(y), (n-1)/2
	sxy, sxx := 0.0, 0.0
	for i, v := range y {
		x := float64(i) - mid
		sxy += x * (v - mean)
		sxx += x * x
	}

	// sse is the sum of the squared residuals. It has n-2 degrees of freedom, because the line has two
	// parameters.
	slope, sse := sxy/sxx, 0.0
	for i, v := range y {
		residual := v - mean - slope*(float64(i)-mid)
		sse += residual * residual
	}
	if sse == 0 {
		if slope == 0 {
			return 0, 0
		}
		return slope * (n - 1), math.Inf(1)
	}
	return slope * (n - 1), slope / math.Sqrt(sse/(n-2)/sxx)
}
