package result

import (
	"cmp"
	"math"
	"slices"
)

// AnyProbePassed reports whether any probe met the limits.
func (k *Knee) AnyProbePassed() bool {
	return slices.ContainsFunc(k.Probes, func(p Probe) bool { return p.Outcome == SLOMet })
}

// PassedRateRange returns the lowest and the highest rate at which a probe met the limits, or zeros.
func (k *Knee) PassedRateRange() (low, high float64) {
	for _, p := range k.Probes {
		if p.Outcome == SLOMet {
			if low == 0 || p.RateOpsPerSec < low {
				low = p.RateOpsPerSec
			}
			high = max(high, p.RateOpsPerSec)
		}
	}
	return low, high
}

// Inconclusive reports whether no probe showed anything about the target, because the generator limited all of them.
func (k *Knee) Inconclusive() bool {
	return len(k.Probes) > 0 &&
		!slices.ContainsFunc(k.Probes, func(p Probe) bool { return !p.RepeatedByNext && p.Outcome != GeneratorLimited })
}

// Confirmation returns the confirmation run that passed, or nil.
func (k *Knee) Confirmation() *Probe {
	i := slices.IndexFunc(k.Probes, func(p Probe) bool { return p.Phase == PhaseConfirm && p.Outcome == SLOMet })
	if i < 0 {
		return nil
	}
	return &k.Probes[i]
}

// ResultProbe returns the last probe that passed at KneeOpsPerSec, or nil. A probe's rate is rounded to
// whole operations per second, so the two rates may differ by less than 1.
func (k *Knee) ResultProbe() *Probe {
	for i, p := range slices.Backward(k.Probes) {
		isAtKnee := k.KneeOpsPerSec != nil && math.Abs(p.RateOpsPerSec-*k.KneeOpsPerSec) < 1
		if isAtKnee && p.Phase != PhaseRecovery && p.Outcome == SLOMet {
			return &k.Probes[i]
		}
	}
	return nil
}

// IsRepresentative reports whether the probe shows the target's normal latency at its rate. The probes of the hysteresis
// test do not, nor do those that were repeated or that the generator limited.
func (p *Probe) IsRepresentative() bool {
	return p.Phase != PhaseOverload && p.Phase != PhaseRecovery && !p.RepeatedByNext && p.Outcome != GeneratorLimited
}

// BottleneckProbe returns the probe whose utilization shows the bottleneck: the one at the lowest rate that failed, or
// else the ResultProbe.
func (k *Knee) BottleneckProbe() (lowest *Probe) {
	for i := range k.Probes {
		p := &k.Probes[i]
		if p.Outcome == SLOMissed && p.IsRepresentative() && (lowest == nil || p.RateOpsPerSec < lowest.RateOpsPerSec) {
			lowest = p
		}
	}
	return cmp.Or(lowest, k.ResultProbe())
}

// HighestUndecidedProbe returns the undecided probe with the highest rate above KneeOpsPerSec and below every failed
// rate, or nil. If such a probe exists, the knee may be higher than KneeOpsPerSec.
func (k *Knee) HighestUndecidedProbe() (highest *Probe) {
	for i := range k.Probes {
		p := &k.Probes[i]

		// The margins of 1 op/s exclude the probes at the two bounds, whose rates are rounded.
		isAboveKnee := k.KneeOpsPerSec == nil || p.RateOpsPerSec > *k.KneeOpsPerSec+1
		isBelowFailures := k.HighOpsPerSec == nil || p.RateOpsPerSec < *k.HighOpsPerSec-1
		isHighest := highest == nil || p.RateOpsPerSec > highest.RateOpsPerSec
		if p.Outcome == Undecided && p.Phase != PhaseOverload && isAboveKnee && isBelowFailures && isHighest {
			highest = p
		}
	}
	return highest
}

// Contradiction returns the fastest probe that passed and the slowest probe that failed, if the passing rate is
// at least the failing rate. Otherwise both are nil. A failure after the deliberate overload does not count,
// because Hysteresis reports it.
func (k *Knee) Contradiction() (passed, failed *Probe) {
	for i := range k.Probes {
		p := &k.Probes[i]
		isFastest := passed == nil || p.RateOpsPerSec > passed.RateOpsPerSec
		isSlowest := failed == nil || p.RateOpsPerSec < failed.RateOpsPerSec
		switch {
		case p.RepeatedByNext: // its repetition counts instead
		case p.Outcome == SLOMet && isFastest:
			passed = p
		case p.Outcome == SLOMissed && p.Phase != PhaseRecovery && isSlowest:
			failed = p
		}
	}

	if passed == nil || failed == nil || passed.RateOpsPerSec < failed.RateOpsPerSec {
		return nil, nil
	}
	return passed, failed
}
