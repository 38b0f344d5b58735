package evict

import (
	"cmp"
	"slices"
	"time"

	"headroom/node/cluster"
	"headroom/node/hlc"
	"headroom/node/storage"
)

const (
	// renewedShare is the share of a full cache, by bytes and oldest first, in which a read renews a record. A larger share
	// brings the hit ratio closer to an exact LRU's, and costs more writes. BenchmarkLRU in package sim measures both.
	renewedShare = 0.3
	// resampleGrowth is the growth of the usage, as a share of the threshold, after which the horizon moves.
	resampleGrowth = 0.02
	// A cache whose usage grows by more than fastGrowth of the threshold in a PollDelay could evict a record before a step
	// has renewed it. It takes frequent steps for fastPeriod.
	fastGrowth = 0.05
	fastPeriod = 100 * time.Millisecond
)

// The horizon is the write time before which a record is close to eviction under the LRU policy. The members share it as a
// cutoff that evicts nothing, so the fullest member decides for all, and every new version is stamped after the horizon.
const horizonExpiry = 1

// HorizonOf returns the horizon that the cutoffs define.
func HorizonOf(c storage.Cutoffs) hlc.Stamp { return c.MinUnevictedStamp(horizonExpiry) }

// WarnOfEviction advances the horizon while a cache with the LRU policy fills, so that the records in use are renewed before
// the first eviction. From then on, each eviction advances it. A cache under no pressure thus renews a record at most once.
//
// Call WarnOfEviction before CheckUsage. It returns the cutoffs to pass to Exchange.Propose, which are usually none.
func (c *Core) WarnOfEviction(now cluster.Instant, l Load, sample func() Sample) storage.Cutoffs {
	var fill float64
	var fullest *storage.Usage
	for i := range l.Usages {
		u := &l.Usages[i]
		if f := float64(u.Used) / thresholdBytes(u, l.ThresholdPct); f >= fill {
			fill, fullest = f, u
		}
	}
	c.leastFill = min(c.leastFill, fill)

	if fill-c.lastFill > fastGrowth*float64(now.Sub(c.lastFillAt))/float64(PollDelay) {
		c.fastUntil = now.Add(fastPeriod)
	}
	c.lastFill, c.lastFillAt = fill, now
	c.isFillingFast = now < c.fastUntil

	// New records fill the free space before they displace any.
	share := renewedShare - (1 - fill)
	if share <= 0 || fill > 1 || fill < c.leastFill+resampleGrowth {
		return nil
	}
	c.leastFill = fill

	s := sample()
	p := cutoffPlanner{sample: s.Entries, recordCost: fullest.Cost, knownCutoffs: s.KnownCutoffs, yield: s.Yield}
	return p.withHorizon(share)
}

// withHorizon returns the known cutoffs with a horizon after the given share of the records that they leave. It reorders
// the sample.
func (p *cutoffPlanner) withHorizon(share float64) storage.Cutoffs {
	slices.SortFunc(p.sample, func(a, b Entry) int {
		p.countStep()
		return cmp.Compare(a.Meta.Version.Stamp, b.Meta.Version.Stamp)
	})
	evicted, _ := p.estimateFreedShare(p.knownCutoffs)

	var left float64
	for i := range p.sample {
		left += (evicted + share*(1-evicted)) * float64(p.recordCost(p.sample[i].Size))
	}
	for i := range p.sample {
		left -= float64(p.recordCost(p.sample[i].Size))
		if left <= 0 {
			return p.knownCutoffs.Union(storage.Cutoff{Expiry: horizonExpiry, Before: p.sample[i].Meta.Version.Written()})
		}
	}
	return p.knownCutoffs
}
