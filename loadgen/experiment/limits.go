package experiment

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"headroom/loadgen/result"
	"headroom/workloads"
	"headroom/workloads/units"
)

const (
	// DefaultMaxErrorShare is the default fraction of operations that may fail, outside a failover.
	DefaultMaxErrorShare = 0.01
	// allMissShare is the fraction of reads that must miss for a warning that they measure an empty server.
	allMissShare = 0.99
)

// Limits holds the targets of an SLO for errors, throughput and failover time. Latency targets are in Spec.SLO.
type Limits struct {
	// MaxErrorShare is the share of each kind of operation that may fail or be in doubt. Nil means
	// DefaultMaxErrorShare, which does not apply to a summary with faults.
	MaxErrorShare *float64
	MinThroughput units.Rate    // zero means no limit
	MaxFailover   time.Duration // zero means no limit
	// ExcusesUnsent is set if the user has not chosen the rate. A run then meets the limit on errors if its only
	// failures are arrivals that were never sent.
	ExcusesUnsent bool
}

// Add adds a limit such as "errors=0.1%" or "throughput=50k/s". ok is false if text is another kind of limit. All
// limits must hold, so Add keeps the stricter of two limits of the same kind.
func (l *Limits) Add(text string) (ok bool, err error) {
	switch name, value, _ := strings.Cut(text, "="); name {
	case "errors":
		share, err := units.ParseShare(value)
		if err != nil || !(share >= 0 && share <= 1) {
			return true, fmt.Errorf("--slo %q: want a share from 0%% to 100%%, such as errors=0.1%%", text)
		}
		if l.MaxErrorShare == nil || share < *l.MaxErrorShare {
			l.MaxErrorShare = &share
		}
	case "throughput":
		rate, err := units.ParseRate(value)
		if err != nil {
			return true, fmt.Errorf("--slo throughput: %w", err)
		}
		l.MinThroughput = max(l.MinThroughput, rate)
	case "failover":
		limit, err := units.ParseDuration(value)
		if err != nil || limit <= 0 {
			return true, fmt.Errorf("--slo %q: want a positive duration, such as failover=5s", text)
		}
		l.MaxFailover = min(cmp.Or(l.MaxFailover, limit), limit)
	default:
		return false, nil
	}
	return true, nil
}

// errorShare returns the stated or the default limit on errors.
func (l Limits) errorShare() float64 {
	if l.MaxErrorShare == nil {
		return DefaultMaxErrorShare
	}
	return *l.MaxErrorShare
}

// ErrorVerdicts returns a failure for each kind of operation that exceeded the limit on errors.
func (l Limits) ErrorVerdicts(s *result.Summary) (list []result.Verdict) {
	limit := l.errorShare()
	if l.MaxErrorShare == nil && len(s.Faults) > 0 {
		return nil
	}
	if unsent := s.Generator.Shed; l.ExcusesUnsent && unsent > 0 && unsent >= s.All.Count-s.All.OK {
		return nil
	}

	var failed, total int64
	for _, op := range s.Operations {
		failed += op.Count - op.OK
		total += op.Count
	}
	meetsDefaultOverall := l.MaxErrorShare == nil && float64(failed) <= limit*float64(total)

	for _, name := range slices.Sorted(maps.Keys(s.Operations)) {
		op := s.Operations[name]
		allowed := limit * float64(op.Count)
		if meetsDefaultOverall {
			// A rare kind can get more than its share of the errors by chance. The margin is two standard deviations of
			// a Poisson count.
			allowed += 2 * math.Sqrt(allowed)
		}
		if float64(op.Count-op.OK) > allowed {
			list = append(list, result.RuleSLO.Verdictf(result.Fail,
				"errors <= %.4g %% missed: %d of %d operations of %s failed or are in doubt", 100*limit, op.Count-op.OK, op.Count, name).Named("errors"))
		}
	}

	if down := timedOutSeconds(s); len(list) == 0 && down > limit*s.DurationSec {
		list = append(list, result.RuleSLO.Verdictf(result.Fail,
			"errors <= %.4g %% missed: requests timed out for %.1f of %.1f s", 100*limit, min(down, s.DurationSec), s.DurationSec).Named("errors"))
	}
	return list
}

// timedOutSeconds returns the time for which the clients of a closed loop waited for requests that failed. Each client
// fails only once per timeout, so the share of failed operations says nothing about a dead target.
func timedOutSeconds(s *result.Summary) (total float64) {
	const minTimeoutMS = 100 // quicker failures are rejections, which do not slow the loop down
	if s.Loop != "closed" || s.Outages == nil {
		return 0
	}

	for _, o := range s.Outages.List {
		if o.LongestWaitMS >= minTimeoutMS && !o.IsGeneratorPause() {
			failuresPerClient := float64(o.Failed+o.InDoubt) / float64(max(s.Generator.InFlightMax, 1))
			total += min(o.DurationSec, failuresPerClient*o.LongestWaitMS/1000)
		}
	}
	return total
}

// ThroughputVerdicts evaluates the limit on throughput, if there is one.
func (l Limits) ThroughputVerdicts(opsPerSec float64, generatorLimited bool) []result.Verdict {
	level, word := result.Fail, "missed"
	switch {
	case l.MinThroughput == 0:
		return nil
	case opsPerSec >= float64(l.MinThroughput):
		level, word = result.Info, "held"
	case generatorLimited:
		word = "not tested, because the generator was the limit"
	}
	text := fmt.Sprintf("throughput >= %v %s: %.0f operations/s", l.MinThroughput, word, opsPerSec)
	return []result.Verdict{{Rule: result.RuleSLO, Level: level, Text: text, Undecided: generatorLimited && level == result.Fail,
		Check: "throughput"}}
}

// limitVerdicts evaluates the limits on errors and throughput. A study applies the limit on throughput to its result.
func (t *Trial) limitVerdicts(s *result.Summary) []result.Verdict {
	limits := t.Spec.Limits
	list := limits.ErrorVerdicts(s)
	if !t.isWholeTest {
		return list
	}
	if limits.MaxErrorShare != nil && len(list) == 0 && s.All.Count > 0 {
		list = append(list, result.RuleSLO.Verdictf(result.Info, "errors <= %.4g %% held: %d of %d operations failed or are in doubt",
			100**limits.MaxErrorShare, s.All.Count-s.All.OK, s.All.Count).Named("errors"))
	}

	generatorLimited := t.Interference() == result.ByGenerator
	// A closed loop does not catch up after a pause. The generator was therefore the limit if the rate sufficed while
	// the generator was running.
	if h := s.Generator.Health; h != nil && s.Loop == "closed" {
		runningSec := s.DurationSec - h.TimeNotRunning().Seconds()
		generatorLimited = generatorLimited || float64(s.All.OK) >= float64(limits.MinThroughput)*runningSec
	}
	return append(list, limits.ThroughputVerdicts(s.AchievedOpsPerSec, generatorLimited)...)
}

// missVerdicts warns about each kind of read that almost always missed.
func (t *Trial) missVerdicts() []result.Verdict {
	var names []string
	for op := range workloads.NumOps {
		name := t.Spec.Workload.OpName(op)
		sum := t.Summary.Operations[name]
		c := t.Spec.Workload.Command(op)
		isRead := op.IsSingleRead() || (c != nil && c.ReadOnly)
		if isRead && sum.OK > 0 && float64(sum.NotFound) >= allMissShare*float64(sum.OK) {
			names = append(names, name)
		}
	}

	if len(names) == 0 || t.Spec.hasNullTarget() {
		return nil
	}
	return []result.Verdict{result.RuleDelivered.Verdictf(result.Warn,
		"at least %.0f %% of the reads missed (%s), so they measure an empty server; load their keys first, or check their range and --key-space",
		100*allMissShare, strings.Join(names, ", "))}
}
