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
	explained, why := d.evictedShare(foundShare * float64(s.Records))
	switch evicted := d.newEvictions(); {
	case explained == 0 && gone == 0 && s.Missed > 0:
		return unexplained("the workload missed "+display.Plural(s.Missed, "sampled record"), why), s.Missed
	case explained == 0 && gone == 0 && evicted > 0:
		return unexplained("the servers evicted "+display.Plural(evicted, "key"), why), evicted
	case had == 0:
		return result.RuleSLO.Verdictf(result.Info, "no loaded record could be sampled"), 0
	case gone == 0:
		return result.RuleSLO.Verdictf(result.Info, "%s", remain), 0
	case float64(gone) <= explained*float64(had):
		return result.RuleSLO.Verdictf(result.Info, "%s, and %s", remain, why), 0
	}
	return unexplained("only "+remain, why), gone
}

// unexplained returns the verdict on a loss that evictedShare does not explain, for the given reason.
func unexplained(loss, why string) result.Verdict {
	v := result.RuleSLO.Verdictf(result.Fail, "%s, and %s", loss, why)
	v.Undecided = why == evictionsUnknown
	return v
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

const evictionsUnknown = "the target does not report its evictions"

// evictedShare returns the share of the records that the target's usual evictions can have removed, and the reason.
func (d *drill) evictedShare(ownRecords float64) (share float64, why string) {
	usedBefore, keys := primaryUsage(d.Before)
	usedAfter, _ := primaryUsage(d.After)
	perSec, hasEvicted, isKnown := d.usualEvictions()

	// A cache that evicts as usual stays full. The busiest one would otherwise explain any loss.
	for i := range min(len(usedBefore), len(usedAfter)) {
		if hasEvicted && usedAfter[i] < (1-cacheTolerance)*usedBefore[i] {
			return 0, fmt.Sprintf("a primary holds %s instead of %s", display.MeasuredBytes(usedAfter[i]), display.MeasuredBytes(usedBefore[i]))
		}
	}

	switch {
	case !isKnown:
		return 0, evictionsUnknown
	case !hasEvicted:
		return 0, "nothing had been evicted before the fault"
	}
	evictions := evictionFactor * perSec * (d.EndSec + d.summary.Generator.WarmupSec)
	share = min(evictions/max(keys, ownRecords, 1)+cacheTolerance, 1)
	return share, fmt.Sprintf("the usual %.0f evictions/s explain a loss of up to %s", perSec, display.Percent(share))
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

// primaryUsage returns the memory use of each primary that reports it, in ascending order, and the sum of their keys.
func primaryUsage(state result.TargetState) (usedBytes []float64, keys float64) {
	for _, s := range state.Servers {
		if s.IsPrimary && s.UsedBytes > 0 {
			usedBytes = append(usedBytes, float64(s.UsedBytes))
			keys += float64(s.Keys)
		}
	}
	slices.Sort(usedBytes)
	return usedBytes, keys
}
