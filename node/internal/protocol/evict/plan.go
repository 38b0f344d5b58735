package evict

import (
	"cmp"
	"slices"
	"sort"

	"headroom/node/hlc"
	"headroom/node/record"
	"headroom/node/storage"
)

const (
	// SampleSize is the number of index entries from which a cutoff is chosen. The bytes that
	// a cutoff for 2 % of them frees are then predicted with a standard error of 8 %.
	SampleSize = 8192
	// maxTombstoneShare is the share of a resource that evictable tombstones may use. Beyond it,
	// eviction goes by write time, because only that removes them.
	maxTombstoneShare = 0.05
)

// Entry is an index entry in the sample.
type Entry struct {
	Meta record.Meta
	Size int // body size in bytes
	// KeepsTombstone is set if the record leaves a tombstone regardless of the cutoffs.
	KeepsTombstone bool
}

// planner chooses cutoffs that free a given share of one resource.
type planner struct {
	sample []Entry
	cost   func(size int) int64 // see storage.Usage.Cost
	known  storage.Cutoffs      // records that these evict count as already freed
	// present is the current node time.
	present hlc.Stamp
	// before is one of the results of bounds. Later versions are not evicted.
	before hlc.Stamp
}

func evictable(m *record.Meta) bool { return m.Expiry != 0 || m.AlwaysHadTTL }

// bounds returns the values of p.before to try, in ascending order.
//
// New writes are stamped above all cutoffs, so a cutoff from a clock that is ahead keeps the stamps
// ahead for long after the correction. Versions written after the safe time, or stamped in the
// future, are therefore spared unless they are the majority or nothing else frees enough space.
func (p *planner) bounds(safe hlc.Stamp) []hlc.Stamp {
	candidates := []hlc.Stamp{p.present}
	if safe.Millis() < p.present.Millis()-hlc.MaxAheadMS {
		candidates = []hlc.Stamp{safe, p.present}
	}
	var written []hlc.Stamp
	for i := range p.sample {
		if m := &p.sample[i].Meta; evictable(m) {
			written = append(written, m.Version.Written())
		}
	}
	if len(written) == 0 {
		return candidates
	}
	slices.Sort(written)
	median, newest := written[len(written)/2], written[len(written)-1]
	list := slices.DeleteFunc(candidates, func(bound hlc.Stamp) bool { return bound <= median })
	if len(list) == 0 || newest.Millis() > p.present.Millis()+hlc.MaxAheadMS {
		list = append(list, newest+1)
	}
	return list
}

// effect returns two shares of the resource: the share that the cutoffs free, and the share left in
// tombstones that eviction by write time could free.
func (p *planner) effect(c storage.Cutoffs) (freed, tombstones float64) {
	var total, gone, left int64
	entry := p.cost(0)
	for i := range p.sample {
		r := &p.sample[i]
		cost := p.cost(r.Size)
		total += cost
		switch {
		case !r.KeepsTombstone && c.Erases(&r.Meta):
			gone += cost
		case r.Meta.Tombstone || c.Evicts(&r.Meta):
			gone += cost - entry
			if r.Meta.AlwaysHadTTL {
				left += entry
			}
		}
	}
	return float64(gone) / float64(max(total, 1)), float64(left) / float64(max(total, 1))
}

// plan returns the known cutoffs, extended so that they free the given share of the resource. It
// evicts the records closest to expiry, unless their tombstones would crowd out live records. It
// returns false if no cutoff frees that much.
func (p *planner) plan(share float64) (storage.Cutoffs, bool) {
	anyExpiry := func(*record.Meta) uint32 { return storage.AnyExpiry }
	if p.before > p.present {
		// A clock was ahead, and its records would outlast all later ones if their expiry counted.
		// The second cutoff evicts nothing, but makes all members stamp new writes after them.
		byAge, ok := p.search(share, anyExpiry)
		return byAge.Union(storage.Cutoff{Expiry: 1, Before: p.before}), ok
	}
	byExpiry, ok := p.search(share, func(m *record.Meta) uint32 { return m.Expiry })
	if _, tombstones := p.effect(byExpiry); ok && tombstones <= maxTombstoneShare {
		return byExpiry, true
	}
	if byAge, ok := p.search(share, anyExpiry); ok {
		return byAge, true
	}
	return byExpiry, ok
}

// search orders the sample by expiry and then by write time, and returns the cutoffs for the
// shortest prefix that frees share. expiry returns the expiry by which a version is ordered.
func (p *planner) search(share float64, expiry func(m *record.Meta) uint32) (storage.Cutoffs, bool) {
	var ends []storage.Cutoff
	for i := range p.sample {
		if m := &p.sample[i].Meta; evictable(m) && expiry(m) != 0 && m.Version.Written() < p.before {
			ends = append(ends, storage.Cutoff{Expiry: expiry(m), Before: m.Version.Written() + 1})
		}
	}
	slices.SortFunc(ends, func(a, b storage.Cutoff) int {
		return cmp.Or(cmp.Compare(a.Expiry, b.Expiry), cmp.Compare(a.Before, b.Before))
	})
	upTo := func(i int) storage.Cutoffs {
		if i == 0 || ends[0].Expiry == ends[i].Expiry {
			return p.known.Union(ends[i])
		}
		// The latest sampled expiry before this one: after it, the write time decides.
		first := sort.Search(i, func(j int) bool { return ends[j].Expiry == ends[i].Expiry })
		return p.known.Union(ends[i], storage.Cutoff{Expiry: ends[first-1].Expiry, Before: p.before})
	}
	i := sort.Search(len(ends), func(i int) bool {
		freed, _ := p.effect(upTo(i))
		return freed >= share
	})
	if i == len(ends) {
		return nil, false
	}
	return upTo(i), true
}

// reach extends p.known so that a resource with used bytes in use falls to limit or a little
// below, and reports whether that is possible.
func (p *planner) reach(used int64, limit float64) bool {
	if freed, _ := p.effect(p.known); float64(used)*(1-freed) <= limit {
		return true
	}
	for _, target := range [...]float64{targetShare * limit, limit} {
		if c, ok := p.plan(1 - target/float64(used)); ok {
			p.known = c
			return true
		}
	}
	return false
}
