package reclaim

import (
	"math"
	"time"

	"headroom/node/cluster"
	"headroom/node/record"
)

const (
	// censusSample is the number of index entries that a census examines.
	censusSample = 16384
	// censusValid is how long the result of a census is reused if it examined censusCheap entries
	// or more. That bounds its cost when status is polled frequently.
	censusValid = 2 * time.Second
	censusCheap = 1024
)

// census is the share of dead records in a sample of the index.
type census struct {
	deadShare float64
	until     cluster.Instant // when the result becomes too old to reuse
}

// CountRecords splits the stored records, without tombstones, into live ones and dead ones. Dead
// records have expired or are evicted, and wait to be removed. The sum is exact. The split may be
// censusValid old, and is an estimate if the index has more than censusSample entries.
func (r *Reaper) CountRecords() (live, dead int64) {
	if r.Mortal() {
		c := r.census.Load()
		if c == nil || r.cfg.Host.Now() >= c.until {
			c = r.takeCensus()
			r.census.Store(c)
		}
		all := max(r.cfg.Store.Stats().Records, 0)
		dead = int64(math.Round(float64(all) * c.deadShare))
		return all - dead, dead
	}
	return max(r.cfg.Store.Stats().Records, 0), 0
}

func (r *Reaper) takeCensus() *census {
	now, cutoffs := r.cfg.Node.Now(), r.cfg.Store.Cutoffs()
	sec := uint32(r.cfg.Namespace.ExpiryTimeMS(now.WallMS) / 1000)
	var records, dead float64
	entries := 0
	r.cfg.Store.Sample(censusSample, func(m *record.Meta, _ int) {
		entries++
		if !m.Tombstone {
			records++
		}
		if m.Expired(sec) || cutoffs.Evicts(m) {
			dead++
		}
	})
	c := &census{deadShare: dead / max(records, 1), until: now.Mono}
	if entries >= censusCheap {
		c.until = now.Mono.Add(censusValid)
	}
	return c
}
