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
	tests             []runstats.Test
	previousCounts    []drive.SLOCount // the counts at the end of the previous second
	rate              float64
	endsOnDecision    bool        // the probe ends as soon as it passes or fails
	endsOnlyOnFailure bool        // the probe ends early only if it fails
	drill             *drillState // nil without a drill
	secondsBehind     int         // the consecutive seconds in which the throughput fell short of the rate
	overloadReason    string      // the reason why an overload ended the probe, if one did
}

func newProbeEvaluator(slo []result.Limit, phase string, drill bool, rate float64, state *drillState) *probeEvaluator {
	j := &probeEvaluator{
		slo:            slo,
		tests:          make([]runstats.Test, len(slo)),
		previousCounts: make([]drive.SLOCount, len(slo)),
		rate:           rate,
		drill:          state,
	}
	for i, l := range slo {
		j.tests[i].Allowed = 1 - l.P
	}
	if drill {
		phase = result.PhaseProbe
	}
	j.endsOnDecision = !drill && (phase == result.PhaseProbe || phase == result.PhaseBisect)
	j.endsOnlyOnFailure = phase == result.PhaseConfirm || phase == result.PhaseDown
	if !drill {
		j.drill = nil
	}
	return j
}

// addSecond adds one second's samples and reports whether the probe should continue.
func (j *probeEvaluator) addSecond(p *drive.Progress) bool {
	for i := range j.slo {
		now := p.SLO[i]
		j.tests[i].Add(now.Samples-j.previousCounts[i].Samples, now.Beyond-j.previousCounts[i].Beyond)
		j.previousCounts[i] = now
	}
	if float64(p.OK) < minAchievedShare*j.rate {
		j.secondsBehind++
	} else {
		j.secondsBehind = 0
	}
	if j.drill != nil {
		return !j.drill.hasEnded()
	}
	if j.endsOnDecision && j.secondsBehind >= overloadSeconds {
		j.overloadReason = fmt.Sprintf("less than %.0f %% of the rate achieved for %d s", 100*minAchievedShare, overloadSeconds)
		return false
	}
	switch j.decide() {
	case result.Fails:
		return !j.endsOnDecision && !j.endsOnlyOnFailure
	case result.Holds:
		return !j.endsOnDecision
	}
	return true
}

// decide combines the tests. The probe passes if all of them pass, and fails if any fails.
func (j *probeEvaluator) decide() result.Outcome {
	out := result.Holds
	for i := range j.tests {
		switch j.tests[i].Decide() {
		case result.Fails:
			return result.Fails
		case result.Undecided:
			out = result.Undecided
		}
	}
	return out
}

// finish evaluates the whole probe and sets its tests. lean is the outcome that the observed share
// of slow operations suggests, even if the sequential test is undecided.
func (j *probeEvaluator) finish(r *drive.Report, p *result.Probe) (outcome, lean result.Outcome) {
	outcome, lean = j.decide(), result.Holds
	var words []string
	tooFewSamples := false
	for i, l := range j.slo {
		t := result.LimitTest{Limit: l, Samples: r.SLO[i].Samples, Beyond: r.SLO[i].Beyond, Outcome: j.tests[i].Decide()}
		if j.drill != nil {
			from, to := j.drill.window(r)
			t.Samples, t.Beyond = r.Blocks[l.Op].Beyond(from, to, 1000*l.LatencyUS)
			t.Outcome = result.Holds
			migrating := r.Blocks[drive.AllOps].Percentiles(from, to)
			p.Migrating = &migrating
		}
		if t.Samples == 0 || t.Beyond > l.Allowed(t.Samples) {
			lean = result.Fails
			if j.drill != nil {
				t.Outcome = result.Fails
			}
		}
		tooFewSamples = tooFewSamples || t.Samples < l.MinSamples()
		p.Tests = append(p.Tests, t)
		slowPct := 100 * float64(t.Beyond) / math.Max(1, float64(t.Samples))
		words = append(words, fmt.Sprintf("%.3g %% slower than %s of %s, %.3g %% allowed",
			slowPct, units.Micros(l.LatencyUS), l.OpName(), 100*(1-l.P)))
	}
	p.Why = strings.Join(words, "; ")
	switch {
	case j.drill != nil:
		outcome = lean
		if !j.drill.redundancyRestored {
			outcome, lean = result.Fails, result.Fails
			p.Why += "; redundancy was not restored in time"
		}
	case j.overloadReason != "":
		outcome, lean = result.Fails, result.Fails
		p.Why = j.overloadReason
	case j.endsOnlyOnFailure && outcome == result.Undecided:
		outcome = lean // the probe ran for its full length, so the observed share decides
	}
	if outcome == result.Holds && tooFewSamples {
		outcome = result.Undecided
		p.Why += "; too few operations to test the limit"
	}
	p.Outcome, p.Early = outcome, r.Interrupted
	return outcome, lean
}
