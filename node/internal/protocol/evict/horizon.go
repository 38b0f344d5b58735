package evict

import (
	"cmp"
	"slices"

	"headroom/node/hlc"
	"headroom/node/storage"
)

// renewedShare is the oldest part of a full cache, as a share of its bytes. The marked records in that part are
// renewed before an eviction. A failover loses the marks, so a client must read a record again before that part
// is evicted. A larger share allows more time, but costs more writes, which BenchmarkLRU in package sim counts.
const renewedShare = 0.1

// horizonExpiry is the expiry of the cutoff that carries the horizon. It lies in 1970, so that cutoff evicts
// nothing.
//
// The horizon is the write time before which a record is close to eviction under the LRU policy. The members
// exchange it like any cutoff, so the fullest member decides for all, and every new version is stamped after the
// horizon.
const horizonExpiry = 1

// HorizonOf returns the horizon that the cutoffs define.
func HorizonOf(c storage.Cutoffs) hlc.Stamp { return c.MinUnevictedStamp(horizonExpiry) }

// withHorizon returns the known cutoffs together with a horizon. Of the bytes that the cutoffs do not evict,
// renewedShare lies before the horizon. withHorizon reorders the sample.
func (p *cutoffPlanner) withHorizon() storage.Cutoffs {
	slices.SortFunc(p.sample, func(a, b Entry) int {
		p.countStep()
		return cmp.Compare(a.Meta.Version.Stamp, b.Meta.Version.Stamp)
	})
	evictedShare, _ := p.estimateFreedShare(p.knownCutoffs)

	// The evicted bytes lie before the horizon, and so does renewedShare of the rest.
	shareBefore := evictedShare + renewedShare*(1-evictedShare)
	var bytesToHorizon float64
	for i := range p.sample {
		bytesToHorizon += shareBefore * float64(p.recordCost(p.sample[i].Size))
	}

	// The horizon is the write time at which the oldest entries add up to those bytes.
	for i := range p.sample {
		bytesToHorizon -= float64(p.recordCost(p.sample[i].Size))
		if bytesToHorizon <= 0 {
			return p.knownCutoffs.Union(storage.Cutoff{Expiry: horizonExpiry, Before: p.sample[i].Meta.Version.Written()})
		}
	}
	return p.knownCutoffs
}
