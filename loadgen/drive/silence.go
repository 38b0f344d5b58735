package drive

import (
	"time"

	"headroom/loadgen/health"
	"headroom/loadgen/result"
	"headroom/loadgen/summary"
)

// checkHealth reports pauses of the generator that affect the results.
func (v *verdictBuilder) checkHealth() {
	s, g := v.summary, &v.summary.Generator
	if g.Health == nil || s.DurationSec < minTimedSec {
		return
	}

	var p99 time.Duration
	if us := s.All.Response.P99; us != nil {
		p99 = time.Duration(*us * float64(time.Microsecond))
	}
	a := health.Assess(*g.Health, time.Duration(s.DurationSec*float64(time.Second)), p99)

	// A generator that shares its machine with the target competes with it for the CPU, so some pauses are expected.
	competes := a.Cause == health.Starved && (g.SharedHost || s.Target == "null") && g.Health.LongestPause < summary.MinReportedSilence
	switch {
	case a.State == health.GeneratorLimited && !competes:
		v.add(result.RuleGeneratorLimited, v.generatorLimitedLevel(), "%v, so the results do not describe the target", a)
	case s.All.Failed+s.All.InDoubt > 0 && toMillis(g.Health.LongestPause) >= g.DeadlineMS/2:
		v.add(result.RuleGeneratorLimited, result.Warn, "%v, which may have caused the timeouts", a)
	case a.State != health.Healthy:
		v.add(result.RuleGeneratorLimited, result.Warn, "%v, and the latencies include these pauses", a)
	}
}
