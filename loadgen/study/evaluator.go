package study

import (
	"fmt"
	"math"
	"strings"

	"headroom/loadgen/drive"
	"headroom/loadgen/result"
	"headroom/loadgen/runstats"
	"headroom/workloads/units"
)

// probeEvaluator tests a probe against the SLO while it runs.
type probeEvaluator struct {
	slo               []result.Limit
	tests             []runstats.SequentialTest
	previousCounts    []drive.SLOCount // the counts at the end of the previous second
	rate              float64          // in operations per second; zero disables the test for an overload
	endsOnDecision    bool             // the probe ends as soon as it passes or fails
	endsOnlyOnFailure bool             // the probe ends early only if it fails
	drill             *drillState      // nil unless the probe is a drill, which injects a fault
	secondsBehind     int              // the consecutive seconds in which the throughput fell short of the rate
	overloadReason    string           // the reason why an overload ended the probe, if one did
}

func newProbeEvaluator(slo []result.Limit, phase string, isDrill bool, rate float64, state *drillState) *probeEvaluator {
	e := &probeEvaluator{
		slo:            slo,
		tests:          make([]runstats.SequentialTest, len(slo)),
		previousCounts: make([]drive.SLOCount, len(slo)),
		rate:           rate,
	}
	for i, l := range slo {
		e.tests[i].AllowedShare = 1 - l.P
	}

	switch {
	case isDrill:
		e.drill = state
	case phase == result.PhaseProbe, phase == result.PhaseBisect:
		e.endsOnDecision = true
	case phase == result.PhaseConfirm, phase == result.PhaseRecovery:
		e.endsOnlyOnFailure = true
	}
	return e
}

// addSecond adds one second's samples and reports whether the probe should continue.
func (e *probeEvaluator) addSecond(p *drive.Progress) bool {
	for i := range e.slo {
		now := p.SLO[i]
		e.tests[i].Add(now.Samples-e.previousCounts[i].Samples, now.Beyond-e.previousCounts[i].Beyond)
		e.previousCounts[i] = now
	}
	if float64(p.OK) < minAchievedShare*e.rate {
		e.secondsBehind++
	} else {
		e.secondsBehind = 0
	}

	// A drill runs to its end, whatever the latency.
	if e.drill != nil {
		return !e.drill.hasEnded()
	}
	if e.endsOnDecision && e.secondsBehind >= overloadSeconds {
		e.overloadReason = fmt.Sprintf("less than %.0f %% of the rate achieved for %d s", 100*minAchievedShare, overloadSeconds)
		return false
	}
	switch e.decide() {
	case result.SLOMissed:
		return !e.endsOnDecision && !e.endsOnlyOnFailure
	case result.SLOMet:
		return !e.endsOnDecision
	}
	return true
}

// decide combines the tests. The probe passes if all of them pass, and fails if any fails.
func (e *probeEvaluator) decide() result.Outcome {
	out := result.SLOMet
	for i := range e.tests {
		switch e.tests[i].Decide() {
		case result.SLOMissed:
			return result.SLOMissed
		case result.Undecided:
			out = result.Undecided
		}
	}
	return out
}

// finish evaluates the whole probe from the summary of its run, and sets its tests. Only a drill needs r. likelyOutcome
// is the one that the observed share of slow operations suggests, even if the sequential test is undecided.
func (e *probeEvaluator) finish(s *result.Summary, r *drive.Report, p *result.Probe) (outcome, likelyOutcome result.Outcome) {
	outcome = e.decide()
	likelyOutcome = result.SLOMet
	var reasons []string
	tooFewSamples := false
	for i, limit := range e.slo {
		test := result.LimitTest{Limit: limit, Samples: s.SLO[i].Samples, OverLimit: s.SLO[i].OverLimit, Outcome: e.tests[i].Decide()}
		if e.drill != nil {
			// A drill counts only the operations in its window, so the sequential test does not apply.
			from, to := e.drill.window(r)
			test.Samples, test.OverLimit = r.Blocks[limit.Op].CountAbove(from, to, 1000*limit.LatencyUS)
			test.Outcome = result.SLOMet
			migrating := r.Blocks[drive.AllOps].Percentiles(from, to)
			p.MigrationResponse = &migrating
		}

		if test.Samples == 0 || test.OverLimit > limit.AllowedOverLimit(test.Samples) {
			likelyOutcome = result.SLOMissed
			if test.Samples > 0 { // the probe fails as a run would, and its repetition rules out chance
				outcome = result.SLOMissed
			}
			if e.drill != nil {
				test.Outcome = result.SLOMissed
			}
		}
		tooFewSamples = tooFewSamples || test.Samples < limit.MinSamples()
		p.Tests = append(p.Tests, test)

		slowPct := 100 * float64(test.OverLimit) / math.Max(1, float64(test.Samples))
		reasons = append(reasons, fmt.Sprintf("%.3g %% slower than %s of %s, %.3g %% allowed",
			slowPct, units.FormatMicros(limit.LatencyUS), limit.OpName(), 100*(1-limit.P)))
	}
	p.Reason = strings.Join(reasons, "; ")

	switch {
	case e.drill != nil:
		outcome = likelyOutcome
		if !e.drill.redundancyRestored {
			outcome, likelyOutcome = result.SLOMissed, result.SLOMissed
			p.Reason += "; redundancy was not restored in time"
		}
	case e.overloadReason != "":
		outcome, likelyOutcome = result.SLOMissed, result.SLOMissed
		p.Reason = e.overloadReason
	case e.endsOnlyOnFailure && outcome == result.Undecided:
		outcome = likelyOutcome // the probe ran for its full length, so the observed share decides
	}

	if outcome == result.SLOMet && tooFewSamples {
		outcome = result.Undecided
		p.Reason += "; too few operations to test the limit"
	}
	p.Outcome = outcome
	p.EndedEarly = s.Interrupted
	return outcome, likelyOutcome
}
