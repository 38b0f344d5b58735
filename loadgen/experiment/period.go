package experiment

import (
	"fmt"
	"math"
	"slices"
	"time"

	"headroom/loadgen/drive"
	"headroom/loadgen/result"
)

// BacklogFactor says how long a pause may delay operations, as a multiple of the pause's length. The delay outlasts the
// pause, because the backlog must drain.
const BacklogFactor = 3

// ExpectFailureDuring declares that the load of the finished trial was too high during p. The limit on errors and the
// given limits on latency then apply to the time before p and to the time after it, in place of the whole trial.
// heldAfterwards is true if the target met the limits after p, or if that is undecided.
func (t *Trial) ExpectFailureDuring(p result.Period, r *drive.Report, limits []result.Limit) (heldAfterwards bool) {
	before, numBefore := t.evaluatePeriod(result.Period{To: p.From}, r, limits)
	after, numAfter := t.evaluatePeriod(result.Period{From: p.To, To: math.MaxInt32}, r, limits)

	o := t.Outcome
	o.verdicts = slices.DeleteFunc(o.verdicts, func(v result.Verdict) bool { return v.Rule == result.RuleSLO })
	o.verdicts = slices.Concat(o.verdicts, after, before)
	for _, l := range t.Spec.SLO {
		if numBefore+numAfter < l.MinSamples() {
			o.verdicts = append(o.verdicts, result.RuleSLO.Undecidedf("%s was not tested, which takes %d operations", l.Percentile, l.MinSamples()))
		}
	}

	decision, _ := result.Conclude(after)
	return decision != result.GateFail
}

// evaluatePeriod evaluates the operations that ended during p. It returns a verdict for each missed limit, and the
// number of those operations.
func (t *Trial) evaluatePeriod(p result.Period, r *drive.Report, limits []result.Limit) (list []result.Verdict, numOps int64) {
	counts, all := result.CountOperations(r.Series, p.Contains)
	list = t.Spec.Limits.ErrorVerdicts(&result.Summary{Operations: counts})

	end := min(p.To, len(r.Seconds))
	for _, l := range limits {
		blocks := r.Blocks[l.Op]
		if blocks == nil {
			continue
		}

		// A block of several seconds must not reach into the neighboring period. CountAbove extends its range to whole
		// blocks, so both ends are moved inwards first.
		blockSec := blocks.BlockSeconds()
		samples, slow := blocks.CountAbove(p.From+blockSec-1, p.To/blockSec*blockSec, 1000*l.LatencyUS)
		allowed := l.AllowedOverLimit(samples)
		if slow <= allowed {
			continue
		}

		v := result.RuleSLO.Verdictf(result.Fail, "%s <= %.7g ms missed: %d of %d operations were slower, %d allowed",
			l.Percentile, l.LatencyUS/1000, slow, samples, allowed)
		if pausesExplain(l, slow-allowed, samples, result.Period{From: p.From, To: end}, r.Timeline) {
			v = result.RuleGeneratorLimited.Undecidedf("pauses of the generator can explain why %s", v.Text)
		}
		list = append(list, v)
	}

	for i := range list {
		list[i].Text = fmt.Sprintf("from second %d to %d, %s", p.From, end, list[i].Text)
	}
	return list, all.Count
}

// pausesExplain reports whether the generator's pauses can explain why excess of the samples of p exceeded a limit.
func pausesExplain(l result.Limit, excess, samples int64, p result.Period, timeline []result.TimelineRow) bool {
	// slowSec expresses the excess as seconds of load, to compare it with the pauses.
	slowSec := float64(excess) / float64(samples) * float64(p.To-p.From)

	// A pause can make an operation miss the limit if it lasts half as long. Its backlog may reach into the next second.
	shortest := time.Duration(l.LatencyUS / 2 * float64(time.Microsecond))
	paused := result.PausedDuring(timeline, result.Period{From: p.From - 1, To: p.To}.Span(), shortest)
	return BacklogFactor*paused.Seconds() > slowSec
}
