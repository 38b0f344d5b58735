package drive

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"headroom/loadgen/result"
	"headroom/loadgen/target"
)

const (
	// witnessStallFactor times the usual latency is the shortest stall of a slow target, as for the workload's operations.
	witnessStallFactor = 10
	// witnessDeleteTimeout bounds the deletion of the witnesses, which also follows an interruption.
	witnessDeleteTimeout = 5 * time.Second
)

// CheckWitnesses reads the witnesses back within budget, adds the result to the audit, and deletes them. It does nothing
// if PlanWitnesses was not called.
func (d *Driver) CheckWitnesses(ctx context.Context, budget time.Duration) {
	w := d.witnesses
	if w == nil {
		return
	}
	d.witnesses = nil

	for i := range w.shards {
		w.summarizeShard(&w.shards[i])
	}
	if w.onlyReads {
		w.report.Shards = 0
		d.audit.witnesses.Store(&w.report)
		return
	}

	acked := map[uint64]*witness{}
	var stored []uint64
	for i := range w.shards {
		for j, x := range w.shards[i].witnesses {
			if x.outcome == target.OK {
				acked[x.key] = &w.shards[i].witnesses[j]
			}
			if x.outcome == target.OK || x.outcome == target.InDoubt {
				stored = append(stored, x.key)
			}
		}
	}
	d.audit.acked.Add(int64(len(acked)))

	var missing []*witness
	unread := len(acked)
	visit := func(key uint64, r *target.Result) {
		unread--
		if holdsWitness(r) {
			d.audit.witnessesChecked.Add(1)
		} else {
			missing = append(missing, acked[key])
		}
	}
	err := d.passOver(ctx, budget, slices.Sorted(maps.Keys(acked)), Pass{Op: target.Op{Kind: target.Read}, Visit: visit})
	if unread > 0 {
		w.report.Unchecked = fmt.Sprintf("%d of %d witness keys were not read back (--read-back): %v", unread, len(acked), err)
	}
	w.report.Unchecked = cmp.Or(w.report.Unchecked, d.countMissingWitnesses(w, missing))
	d.audit.witnesses.Store(&w.report)

	// Witnesses that cannot be deleted expire.
	_ = d.passOver(context.WithoutCancel(ctx), witnessDeleteTimeout, stored, Pass{Op: target.Op{Kind: target.Delete}})
}

// passOver runs p on the given keys, for at most limit.
func (d *Driver) passOver(ctx context.Context, limit time.Duration, keys []uint64, p Pass) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	p.Count, p.Key = uint64(len(keys)), func(i uint64) uint64 { return keys[i] }
	return d.RunPass(ctx, p)
}

// countMissingWitnesses counts the missing witnesses as lost, unless they may have expired or been evicted. In that
// case it returns the reason why some of them prove nothing, if any do.
func (d *Driver) countMissingWitnesses(w *witnessStream, missing []*witness) (unchecked string) {
	if len(missing) == 0 {
		return ""
	}

	hasEvicted, err := d.audit.evictions.hasEvicted()
	now, numUnexplained := d.clock.Now(), 0
	for _, x := range missing {
		mayHaveExpired := w.ttl > 0 && now-x.sent.at > w.ttl-expiryMargin
		switch {
		case err != nil, mayHaveExpired, hasEvicted && x.vanishedInFailover:
			numUnexplained++
			continue
		case !hasEvicted:
			d.audit.lost.Add(1)
			d.audit.addFinding(now, fmt.Sprintf("lost write: the witness that was acknowledged at %.3f s is gone", w.seconds(x.ended.at)))
		}
		d.audit.witnessesChecked.Add(1)
	}

	switch {
	case err != nil:
		return fmt.Sprintf("%d witness keys are missing, and the target did not report its evictions: %v", numUnexplained, err)
	case numUnexplained > 0:
		return fmt.Sprintf("%d witness keys are missing, which the target may have lost, evicted or expired", numUnexplained)
	}
	return ""
}

// markFailoverLosses marks the witnesses that vanished during one of their shard's outages, or at the replacement of its
// primary. At any other time, a cache that evicts at random or by frequency may remove a key that it has just stored.
func (w *witnessStream) markFailoverLosses(s *witnessShard, outages []result.Outage) {
	periods := slices.Clone(outages)
	if slices.ContainsFunc(w.report.Replacements, func(r result.Replacement) bool { return r.Primary == s.firstPrimary }) {
		lagSec := result.StallThreshold.Seconds() // the client learns of a new primary a little after its first response
		for _, r := range w.report.Replacements {
			periods = append(periods, result.Outage{StartSec: r.AtSec - lagSec, DurationSec: lagSec})
		}
	}

	for i := range s.witnesses {
		x := &s.witnesses[i]
		x.vanishedInFailover = x.missedAt > 0 && slices.ContainsFunc(periods, func(o result.Outage) bool {
			return w.seconds(x.sent.at) <= o.EndSec() && o.StartSec <= w.seconds(x.missedAt)
		})
	}
}

// summarizeShard adds the coverage and the outages of a shard to the report. The stream must have stopped.
func (w *witnessStream) summarizeShard(s *witnessShard) {
	r := &w.report
	r.IntervalMS = max(r.IntervalMS, toMillis(w.intervalOf(s)))
	r.ResolutionMS = max(r.ResolutionMS, r.IntervalMS)
	r.Shards++
	if s.lastAcked < 0 { // a server that never accepted a witness has had no outage
		switch err := cmp.Or(w.lastErr, errNoAnswer); {
		case !w.onlyReads:
			r.Unchecked = fmt.Sprintf("a shard accepted no witness key (--audit=false writes none): %v", err)
		case len(w.shards) > 1: // the workload shows the outages of a single shard
			r.Unchecked = fmt.Sprintf("a shard served no read of a witness key: %v", err)
		}
		return
	}

	sent := slices.DeleteFunc(slices.Clone(s.witnesses), func(x witness) bool { return x.outcome == 0 })
	sent = sent[slices.IndexFunc(sent, func(x witness) bool { return x.outcome == target.OK }):]
	if from := w.seconds(sent[0].ended.at); r.Shards == 1 || from > r.FromSec {
		r.FromSec = from
	}
	numEarlier := len(r.Outages)
	w.findOutages(sent, w.intervalOf(s))
	w.markFailoverLosses(s, r.Outages[numEarlier:])

	for i := range r.Replacements {
		replaced := &r.Replacements[i]
		for _, x := range sent {
			if x.outcome == target.OK && math.Abs(w.seconds(x.ended.at)-replaced.AtSec) <= result.FaultReactionSec {
				replaced.LongestWaitMS = max(replaced.LongestWaitMS, toMillis(x.ended.runningSince(x.sent)))
			}
		}
	}
}

// findOutages adds the outages among the witnesses of one shard to the report. The first witness was acknowledged.
func (w *witnessStream) findOutages(sent []witness, interval time.Duration) {
	r, stall := &w.report, witnessStallThreshold(sent)
	var o *result.Outage   // the latest one; Ongoing means that no witness has succeeded since its last failure
	var start, end instant // of o
	lastServed := sent[0].sent
	for _, x := range sent {
		isOK, isStalled := x.outcome == target.OK, x.ended.runningSince(x.sent) >= stall
		wasPaused := x.ended.paused-x.sent.paused >= result.StallThreshold
		isDown := o != nil && o.Ongoing
		continuesOutage := isDown || (o != nil && (x.sent.runningSince(end) <= time.Second || len(r.Outages) >= maxWitnessEvents))

		switch {
		case isOK && !isStalled:
			lastServed = x.sent
			if !isDown {
				continue
			}
		case wasPaused && !isStalled: // the pause may have caused the timeout
			continue
		case !continuesOutage:
			r.Outages = append(r.Outages, result.Outage{StartSec: w.seconds(x.sent.at)})
			o, start = &r.Outages[len(r.Outages)-1], x.sent
			r.ResolutionMS = max(r.ResolutionMS, toMillis(x.sent.at-lastServed.at))
		}

		// A witness that failed shows only that the shard was down when it was sent.
		last := x.sent
		switch {
		case x.outcome == target.InDoubt:
			o.InDoubt++
		case !isOK:
			o.Failed++
		case isStalled:
			o.Stalled++
			last = x.ended
		default: // the shard is back, and must not be blamed for a long interval
			last = instant{x.ended.at - (interval - witnessTick), x.ended.paused}
		}
		if last.at > end.at {
			end = last
		}
		o.Ongoing = !isOK
		o.DurationSec, o.GeneratorPauseMS = toSeconds(end.at-start.at), toMillis(end.paused-start.paused)
	}
}

// witnessStallThreshold returns the latency from which a witness has stalled. The usual latency is the lower quartile,
// because many witnesses may have waited for a failover.
func witnessStallThreshold(sent []witness) time.Duration {
	var latencies []time.Duration
	for _, x := range sent {
		if x.outcome == target.OK {
			latencies = append(latencies, x.ended.runningSince(x.sent))
		}
	}
	slices.Sort(latencies)
	return max(result.StallThreshold, witnessStallFactor*latencies[len(latencies)/4])
}
