package profile

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"headroom/workloads/numeric"
	"headroom/workloads/units"
)

// Evidence is what a benchmark saw while it measured one rate. Every source of profiles collects it, and Reasons
// decides for all of them whether the rate is the drive's sustained limit. Its texts are clauses.
type Evidence struct {
	// Sweep holds the rate at each queue depth, from the shallowest to the deepest. It is empty if the rate was not driven to a limit.
	Sweep []Step
	// Rounds holds the rate in consecutive periods. It is nil if the benchmark reports only a mean.
	Rounds []float64
	// Restraint says what held the rate below the drive's limit, such as a busy machine.
	Restraint string
	// Inflation says what raised the rate above the drive's limit, such as a cache; see WhyCached and WhyFresh.
	Inflation string
}

// Step is the rate at one queue depth.
type Step struct {
	Depth int
	Rate  float64
}

// Reasons returns why the rate of op is only a lower bound, and why it is only an upper bound. Both are empty for a
// measured limit. If neither is, the errors may cancel, and the rate is no bound at all.
func (e *Evidence) Reasons(op Op) (lower, upper string) {
	const notSteady = "the rate was not steady"
	switch n := len(e.Rounds); {
	case len(e.Sweep) == 0: // the benchmark did not aim at this rate
	case n == 0 && op == Write:
		upper = "the benchmark did not check for a steady state"
	case n == 0: // reads do not wear a drive, so their mean suffices
	case n < SteadyRounds:
		lower = fmt.Sprintf("the benchmark ended after %d of the %d rounds that show a steady state", n, SteadyRounds)
	case e.trend() < -maxTrend:
		upper = "the rate was still falling, so it was not steady"

		// A stall or a slow phase of the test machine has such a trend too, and leaves the rate too low. The drive is
		// the likely cause only for writes, and only if no round recovered.
		neverRecovered := slices.IsSortedFunc(e.Window(), func(a, b float64) int { return cmp.Compare(b, a) })
		if op == Read || !neverRecovered {
			lower = notSteady
		}
	case !e.IsSteady():
		lower = notSteady
	}

	// Rounds of writes that are not steady may also have missed the stalls of garbage collection.
	if op == Write {
		upper = cmp.Or(upper, lower)
	}
	return cmp.Or(e.Restraint, e.WhyUnsaturated(), lower), cmp.Or(e.Inflation, upper)
}

// MaxGainPerDoubling is the factor by which a flat rate may rise when the queue depth doubles.
const MaxGainPerDoubling = 1.1

// WhyUnsaturated returns why a deeper queue may give a higher rate, or "" if the rate is flat.
func (e *Evidence) WhyUnsaturated() string {
	if len(e.Sweep) == 0 {
		return "no queue depth was tried"
	}
	last := e.Sweep[len(e.Sweep)-1]
	if len(e.Sweep) == 1 {
		return fmt.Sprintf("only queue depth %d was tried", last.Depth)
	}

	best := slices.MaxFunc(e.Sweep[:len(e.Sweep)-1], func(a, b Step) int { return cmp.Compare(a.Rate, b.Rate) })
	before := e.Sweep[len(e.Sweep)-2]
	if last.Rate <= best.Rate*math.Pow(MaxGainPerDoubling, math.Log2(float64(last.Depth)/float64(before.Depth))) {
		return ""
	}
	return fmt.Sprintf("the rate still rose from queue depth %d to %d", before.Depth, last.Depth)
}

// The steady state of SNIA's Solid State Storage Performance Test Specification: within the last SteadyRounds rounds, the
// rate spans at most maxSpread of its mean, and the line of best fit spans at most maxTrend.
const (
	SteadyRounds = 5
	maxSpread    = 0.2
	maxTrend     = 0.1
)

// Window returns the last rounds, on which the rate rests.
func (e *Evidence) Window() []float64 { return e.Rounds[max(len(e.Rounds)-SteadyRounds, 0):] }

// IsSteady reports whether the last rounds are in the steady state.
func (e *Evidence) IsSteady() bool {
	w := e.Window()
	return len(w) == SteadyRounds && slices.Max(w)-slices.Min(w) <= maxSpread*numeric.Mean(w) && math.Abs(e.trend()) <= maxTrend
}

// trend returns the change of the line of best fit over a full window, as a share of the mean.
func (e *Evidence) trend() float64 {
	var moment, squares float64
	for i, rate := range e.Window() {
		x := float64(i) - (SteadyRounds-1)/2.0
		moment += x * rate
		squares += x * x
	}
	return moment / squares * (SteadyRounds - 1) / numeric.Mean(e.Window())
}

// PreconditionPasses is how often random writes must cover a drive to use up its spare area, as in SNIA's specification.
const PreconditionPasses = 2

// WhyFresh returns why a drive may still write faster than it will for the rest of its life, or "". written is the number
// of bytes of random writes before the measurement, and size that of the drive.
func WhyFresh(written, size float64) string {
	if need := PreconditionPasses * size; written < need {
		return fmt.Sprintf("the preconditioning wrote %s of the %s that a steady state needs", units.Bytes(written).Human(), units.Bytes(need).Human())
	}
	return ""
}

// BurstTime returns how long a drive must be loaded before its rates count. The burst credits of a network disk commonly
// last half an hour.
func BurstTime(isNetworkDisk bool) time.Duration {
	if isNetworkDisk {
		return time.Hour
	}
	return time.Minute
}

// WhyBursting returns why a drive may have a cache or burst credits left for op after a load of the given length, or "".
func WhyBursting(op Op, isNetworkDisk bool, load time.Duration) string {
	switch {
	case load >= BurstTime(isNetworkDisk):
		return ""
	case isNetworkDisk:
		return "the burst credits of a network disk can outlast a test of less than an hour"
	case op == Write:
		return "a write cache or burst credits can look steady in a test of less than a minute"
	}
	return ""
}

// Values of Evidence.Inflation.
const (
	NoCounters = "the kernel has no counters to show that the requests reached a drive"
	TooFast    = "reads were faster than flash, like those of a cache or of blocks that were never written"
)

// WhyCached compares the traffic that a benchmark sent with that which the kernel counted for the drive. It returns ""
// unless a cache served a share that matters.
func WhyCached(op Op, sent, counted float64) string {
	const minShare = 0.9
	if counted >= minShare*sent {
		return ""
	}
	return fmt.Sprintf("only %.0f %% of the %vs reached the drive, and a cache served the others", math.Floor(100*counted/sent), op)
}
