package outage

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"headroom/loadgen/result"
	"headroom/workloads/display"
)

const (
	// A full cache may evict evictionFactor times as fast as before the fault, and lose a further cacheTolerance of its
	// records or memory. A new primary has other buffers and hash tables, and so space for a slightly different number.
	evictionFactor, cacheTolerance = 2, 0.05
	// sampleSigmas is the number of standard deviations by which two samples of the same records may differ.
	sampleSigmas = 4
)

// compareRecords shows that the sampled records are still there, or that the usual evictions explain those that are not.
// If it cannot, it also returns the number of missing records.
func (d *drill) compareRecords() (_ result.Verdict, missing int64) {
	s := d.Sample
	if s.Err != "" {
		return result.RuleSLO.Undecidedf("a loss of records cannot be ruled out: a sample could not be read: %s", s.Err), 0
	}

	// The fresh sample should find the same share of its records as the first one did, except by chance.
	foundShare := float64(s.Before.Found) / float64(max(s.Before.Read, 1))
	expected := foundShare * float64(s.Fresh.Read)
	chance := sampleSigmas * math.Sqrt(2*expected*(1-foundShare)+1)
	had, gone := s.Again.Read, s.Again.Read-s.Again.Found
	if deficit := expected - float64(s.Fresh.Found); (deficit-chance)*float64(max(had, 1)) > float64(gone)*expected {
		had, gone = int64(expected), int64(deficit)
	}
	remain := fmt.Sprintf("%s of %s sampled records remain", display.Count(had-gone), display.Count(had))

	// Records may also have vanished unseen by the last reading, if the workload wrote them again or their TTL ended.
	e := d.explainByEvictions(foundShare * float64(s.Records))
	switch evicted := d.newEvictions(); {
	case e.share == 0 && gone == 0 && s.Missed > 0:
		return e.reject("the workload missed " + display.Plural(s.Missed, "sampled record")), s.Missed
	case e.share == 0 && gone == 0 && evicted > 0:
		return e.reject("the servers evicted " + display.Plural(evicted, "key")), evicted
	case e.share == 0 && gone == 0 && d.summary.Audit.EvictedWhy != "":
		return e.reject("the audit missed records outside the sample"), 1
	case had == 0, s.HasExpired && gone == 0: // the last reading may have preceded the failover
		return d.compareKeyCounts(e.share), 0
	case gone == 0:
		return result.RuleSLO.Verdictf(result.Info, "%s", remain), 0
	case float64(gone) <= e.share*float64(had):
		return result.RuleSLO.Verdictf(result.Info, "%s, and %s", remain, e.why), 0
	}
	return e.reject("only " + remain), gone
}

// compareKeyCounts takes the place of a sample that has no records left, or never had any.
func (d *drill) compareKeyCounts(evictedShare float64) result.Verdict {
	const unknown = "a loss of records cannot be ruled out: no sampled record is left to compare, and "
	for _, now := range d.After.Servers {
		if was := serverAt(d.Before, now.Addr); now.IsPrimary && was.Problem != "" {
			return result.RuleSLO.Undecidedf(unknown+"the new primary %s was out of sync before the run (%s)", now.Addr, was.Problem)
		}
	}
	if d.Sample.HasExpired || d.Sample.Before.Found > 0 { // the witnesses cover the writes of the run
		return result.RuleSLO.Verdictf(result.Info, "no sampled record was missing until it expired or was deleted")
	}

	_, before := primaryUsage(d.Before, false)
	_, all := primaryUsage(d.After, false)
	after := max(all-float64(d.summary.Audit.WitnessesChecked), 0)
	count := fmt.Sprintf("the primaries had %s keys before the run and %s after it", display.Count(int64(before)), display.Count(int64(after)))
	switch {
	case all == 0:
		return result.RuleSLO.Undecidedf(unknown + "the target counts no keys; add get to the mix")
	case after < (1-max(evictedShare, cacheTolerance))*before:
		return result.RuleSLO.Undecidedf(unknown+"%s; if the workload removes keys, add get to its mix", count)
	}
	return result.RuleSLO.Verdictf(result.Info, "%s", count)
}

// newEvictions returns the evictions during the drill, by the servers that respond at its end.
func (d *drill) newEvictions() (sum int64) {
	for _, now := range d.After.Servers {
		i := slices.IndexFunc(d.Before.Servers, func(was result.ServerState) bool {
			return cmp.Or(was.ProcessID, was.Addr) == cmp.Or(now.ProcessID, now.Addr)
		})
		if i >= 0 {
			sum += max(now.Evicted-d.Before.Servers[i].Evicted, 0)
		}
	}
	return sum
}

// explanation is the share of the records that the target's usual evictions can have removed.
type explanation struct {
	share     float64
	why       string
	isUnknown bool
}

// reject returns the verdict on a loss that exceeds the share.
func (e explanation) reject(loss string) result.Verdict {
	v := result.RuleSLO.Verdictf(result.Fail, "%s, and %s", loss, e.why)
	v.Undecided = e.isUnknown
	return v
}

func (d *drill) explainByEvictions(ownRecords float64) explanation {
	perSec, hasEvicted, isKnown := d.usualEvictions()
	switch {
	case !isKnown:
		return explanation{why: "the target does not report its evictions", isUnknown: true}
	case !hasEvicted:
		return explanation{why: "nothing had been evicted before the fault"}
	}

	// A cache that evicts as usual stays full, unless the workload empties it. The busiest one would otherwise explain any loss.
	before, keys := primaryUsage(d.Before, d.Sample.Shrinks)
	after, _ := primaryUsage(d.After, d.Sample.Shrinks)
	for i := range min(len(before), len(after)) {
		if after[i] < (1-cacheTolerance)*before[i] {
			return explanation{why: fmt.Sprintf("a primary holds %s instead of %s", display.MeasuredBytes(after[i]), display.MeasuredBytes(before[i]))}
		}
	}

	evictions := evictionFactor * perSec * (d.EndSec + d.summary.Generator.WarmupSec)
	share := min(evictions/max(keys, ownRecords, 1)+cacheTolerance, 1)
	return explanation{share: share, why: fmt.Sprintf("the usual %.0f evictions/s explain a loss of up to %s", perSec, display.Percent(share))}
}

// usualEvictions returns the servers' eviction rate from the start of the warm-up to the fault, and whether they evicted
// anything before the fault, including during the load. A cache first fills the space that the load's buffers have left,
// so its growth counts as evictions too.
func (d *drill) usualEvictions() (perSec float64, hasEvicted, isKnown bool) {
	fromSec, faultSec := -d.summary.Generator.WarmupSec, d.firstFaultSec()
	keysPerByte := 0.0
	if i := slices.IndexFunc(d.Before.Servers, func(s result.ServerState) bool { return s.IsPrimary && s.UsedBytes > 0 }); i >= 0 {
		keysPerByte = float64(d.Before.Servers[i].Keys) / float64(d.Before.Servers[i].UsedBytes)
	}

	for _, all := range d.nodes {
		samples := slices.DeleteFunc(slices.Clone(all), func(x result.NodeSample) bool { return !x.Up || x.Evicted < 0 || x.TSec > faultSec })
		if len(samples) == 0 {
			continue
		}

		last := samples[len(samples)-1]
		isKnown = true
		hasEvicted = hasEvicted || last.Evicted > samples[0].Evicted
		if i := slices.IndexFunc(samples, func(x result.NodeSample) bool { return fromSec <= x.TSec && x.TSec < last.TSec }); i >= 0 {
			first := samples[i]
			grown := keysPerByte * float64(max(last.UsedBytes-first.UsedBytes, 0))
			perSec += (float64(max(last.Evicted-first.Evicted, 0)) + grown) / (last.TSec - first.TSec)
		}
	}
	return perSec, hasEvicted, isKnown
}

// primaryUsage returns the memory use of each primary that reports it, in ascending order, and the sum of their keys. With
// whenFull, a primary that has a memory limit counts as having reached it.
func primaryUsage(state result.TargetState, whenFull bool) (usedBytes []float64, keys float64) {
	for _, s := range state.Servers {
		if s.IsPrimary && s.UsedBytes > 0 {
			if whenFull {
				s.UsedBytes = cmp.Or(s.MaxBytes, s.UsedBytes)
			}
			usedBytes = append(usedBytes, float64(s.UsedBytes))
			keys += float64(s.Keys)
		}
	}
	slices.Sort(usedBytes)
	return usedBytes, keys
}
