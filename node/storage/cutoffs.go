package storage

import (
	"cmp"
	"encoding/binary"
	"errors"
	"math"
	"slices"

	"headroom/node/hlc"
	"headroom/node/record"
)

// A Cutoff evicts every version that has a TTL, expires no later than Expiry, and was written
// before Before. If Expiry is AllRecords, versions without a TTL are evicted too. An evicted version counts as
// expired from then on.
//
// A cutoff takes the place of one tombstone per evicted record. Unless record.Meta.Shortens is set on a version, all
// earlier versions of its record expire no later and were written earlier. A cutoff that evicts the version therefore
// evicts the earlier versions too, on whichever replica or device they turn up.
type Cutoff struct {
	Expiry uint32 // seconds since the Unix epoch, AnyExpiry or AllRecords
	Before hlc.Stamp
}

const (
	// AnyExpiry is the Expiry of a Cutoff that evicts the versions with a TTL by write time alone.
	AnyExpiry = math.MaxUint32
	// AllRecords is the Expiry of a Cutoff that also evicts the versions without a TTL. Like their expiry, it is zero and
	// stands for never.
	AllRecords = 0
)

// expiryOrder maps expiries to numbers in which zero, which means never, is the greatest.
func expiryOrder(expiry uint32) uint32 { return expiry - 1 }

var errEvicted = errors.New("storage: the record to renew is evicted")

// evictedExpiry is the expiry with which the engine returns an evicted version: a time long past.
const evictedExpiry = 1

// Cutoffs is a set of cutoffs, which evicts a version if any of them does. It is ordered by
// descending Expiry, AllRecords first, and ascending Before, so no element includes another. A namespace's set only
// grows. A Cutoffs is never modified after it has been built, so it may be shared.
type Cutoffs []Cutoff

const (
	// maxCutoffs limits the length of a Cutoffs. A namespace used as a cache has about one cutoff for each TTL in use,
	// because a new cutoff usually includes the previous one.
	maxCutoffs = 32
	cutoffSize = 4 + 8
)

// Union returns a set that evicts every version that c or others evict. If that needs more than maxCutoffs elements,
// the two cutoffs that are closest in time are replaced by a single cutoff that includes both.
func (c Cutoffs) Union(others ...Cutoff) Cutoffs {
	all := slices.Concat(c, others)
	slices.SortFunc(all, func(a, b Cutoff) int {
		return cmp.Or(cmp.Compare(expiryOrder(b.Expiry), expiryOrder(a.Expiry)), cmp.Compare(b.Before, a.Before))
	})

	// In that order, a cutoff adds nothing unless it covers later writes than all cutoffs before it.
	var out Cutoffs
	var latest hlc.Stamp
	for _, x := range all {
		if x.Before > latest {
			out = append(out, x)
			latest = x.Before
		}
	}

	for len(out) > maxCutoffs {
		closest := 0
		if out[0].Expiry == AllRecords { // raising that cutoff could evict records that the current policy protects
			closest = 1
		}
		for i := closest; i < len(out)-1; i++ {
			if out[i+1].Before-out[i].Before < out[closest+1].Before-out[closest].Before {
				closest = i
			}
		}
		out[closest].Before = out[closest+1].Before
		out = slices.Delete(out, closest+1, closest+2)
	}
	return out
}

// Intersect returns the set that evicts only the versions that both c and other evict.
func (c Cutoffs) Intersect(other Cutoffs) Cutoffs {
	var both []Cutoff
	for _, a := range c {
		for _, b := range other {
			earlier := a.Expiry
			if expiryOrder(b.Expiry) < expiryOrder(earlier) {
				earlier = b.Expiry
			}
			both = append(both, Cutoff{earlier, min(a.Before, b.Before)})
		}
	}
	return Cutoffs(nil).Union(both...)
}

// Includes reports whether c evicts everything that other evicts.
func (c Cutoffs) Includes(other Cutoffs) bool {
	return !slices.ContainsFunc(other, func(x Cutoff) bool { return c.MinUnevictedStamp(x.Expiry) < x.Before })
}

// MinUnevictedStamp returns the lowest stamp that a version with the given expiry can have without being evicted.
func (c Cutoffs) MinUnevictedStamp(expiry uint32) (floor hlc.Stamp) {
	for i := 0; i < len(c) && expiryOrder(c[i].Expiry) >= expiryOrder(expiry); i++ {
		floor = c[i].Before
	}
	return floor
}

// CoverAllRecords reports whether c evicts versions without a TTL too.
func (c Cutoffs) CoverAllRecords() bool { return len(c) > 0 && c[0].Expiry == AllRecords }

// Evicts reports whether m is an evicted version. It is false for a tombstone.
func (c Cutoffs) Evicts(m *record.Meta) bool {
	return !m.Tombstone && m.Version.Written() < c.MinUnevictedStamp(m.Expiry)
}

// NeedsNoTombstone reports whether m is deleted or evicted, and all earlier versions of its record are evicted. Such a version
// hides no older version, so it can be removed without a tombstone.
func (c Cutoffs) NeedsNoTombstone(m *record.Meta) bool {
	switch {
	case !m.Tombstone && !m.Shortens:
		return c.Evicts(m)
	case m.AlwaysHadTTL:
		return m.Version.Written() < c.MinUnevictedStamp(AnyExpiry)
	}
	return m.Version.Written() < c.MinUnevictedStamp(AllRecords)
}

// Apply gives m an expiry in the distant past if it is evicted.
func (c Cutoffs) Apply(m *record.Meta) {
	if c.Evicts(m) {
		m.Expiry = evictedExpiry
	}
}

// MayCover reports whether Evicts or NeedsNoTombstone may be true for an entry within b.
func (c Cutoffs) MayCover(b *Bounds) bool {
	if b.Oldest < c.MinUnevictedStamp(AllRecords) {
		return true
	}
	mayCoverObsolete := b.HasObsolete && b.Oldest < c.MinUnevictedStamp(evictedExpiry)
	return mayCoverObsolete || b.OldestExpiring < c.MinUnevictedStamp(b.Expiry) || b.OldestTombstone < c.MinUnevictedStamp(AnyExpiry)
}

// Append appends the encoding of c to b: count u8, then expiry u32 and stamp u64 for each cutoff.
func (c Cutoffs) Append(b []byte) []byte {
	b = append(b, uint8(len(c)))
	for _, x := range c {
		b = binary.LittleEndian.AppendUint32(b, x.Expiry)
		b = binary.LittleEndian.AppendUint64(b, uint64(x.Before))
	}
	return b
}

var errBadCutoffs = errors.New("storage: eviction cutoffs are truncated or too many")

// ParseCutoffs decodes the output of Append. It ignores trailing bytes, which a later release may add.
func ParseCutoffs(b []byte) (Cutoffs, error) {
	if len(b) == 0 || b[0] > maxCutoffs || len(b) < 1+int(b[0])*cutoffSize {
		return nil, errBadCutoffs
	}
	list := make([]Cutoff, b[0])
	for i := range list {
		x := b[1+i*cutoffSize:]
		list[i] = Cutoff{binary.LittleEndian.Uint32(x), hlc.Stamp(binary.LittleEndian.Uint64(x[4:]))}
	}
	return Cutoffs(nil).Union(list...), nil
}

// Cutoffs returns the cutoffs in force.
func (e *Engine) Cutoffs() Cutoffs {
	if c := e.cutoffs.Load(); c != nil {
		return *c
	}
	return nil
}

// Evict adds to the cutoffs in force. The versions that they evict read as expired at once, and
// occupy space until the caller removes them. With devices, the cutoffs are persisted before anything else is
// written, so no block is reused because of a cutoff that a crash could undo.
func (e *Engine) Evict(c Cutoffs) {
	e.evictMu.Lock()
	defer e.evictMu.Unlock()
	if e.Cutoffs().Includes(c) {
		return
	}
	all := e.Cutoffs().Union(c...)
	e.cutoffs.Store(&all)
	if e.log != nil {
		e.log.reapState.changeCount.Add(1)
	}
}

// readMeta sets m to an entry's metadata as callers see it, which means that an evicted version appears as expired.
func (e *Engine) readMeta(en *entry, m *record.Meta) {
	en.copyMetaTo(m)
	if c := e.cutoffs.Load(); c != nil {
		c.Apply(m)
	}
}
