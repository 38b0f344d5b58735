package identity

import (
	"sync/atomic"

	"headroom/node/internal/protocol/origin"
	"headroom/node/record"
	"headroom/node/storage"
)

// Source supplies the evictions, truncations and roster of a namespace, which are part of its origin.
type Source interface {
	// IncludeMarks adds the namespace's eviction cutoffs and truncations to o.
	IncludeMarks(o *origin.Origin)
	// HasRoster reports whether the namespace is strong, and has a roster or is getting one.
	HasRoster() bool
	// HasSealedView reports whether the namespace is strong, and may have served so.
	HasSealedView() bool
}

// Store is the part of *storage.Engine from which AddNamespace learns the ages of the stored records.
type Store interface {
	Bounds() storage.Bounds
}

// Namespace is the origin of a namespace.
type Namespace struct {
	originState
	name   string
	source Source
	// oldestWriteMS and earliestExpiry are the earliest write time and expiry that this process has stored or loaded.
	// They are in milliseconds and seconds since the Unix epoch. Zero means unset, so a write time is at least 1.
	oldestWriteMS, earliestExpiry atomic.Int64
}

// NewNamespace returns the origin of a namespace without records. Pass it to Tracker.AddNamespace.
func NewNamespace(name string, source Source) *Namespace {
	return &Namespace{name: name, source: source}
}

// IsNew reports whether the namespace has no records, and has never been in a view.
func (ns *Namespace) IsNew() bool { return ns.baseOrigin.IsNew() }

// WasStrong reports whether an earlier process has served the namespace with strong consistency. That tells a lost votes
// file from an AP past. Call it before the first view.
func (ns *Namespace) WasStrong() bool { return ns.wasStrong }

// TrackVersion updates the oldest write time and the earliest expiry with a record version that is about to be stored.
// It may be called from any goroutine.
func (ns *Namespace) TrackVersion(m *record.Meta) {
	storeMinNonzero(&ns.oldestWriteMS, max(m.Version.Written().Millis(), 1))
	if m.Expiry != 0 {
		storeMinNonzero(&ns.earliestExpiry, int64(m.Expiry))
	}
}

// storeMinNonzero sets x to v if x is unset (zero) or greater than v.
func storeMinNonzero(x *atomic.Int64, v int64) {
	for old := x.Load(); (old == 0 || v < old) && !x.CompareAndSwap(old, v); {
		old = x.Load()
	}
}

func (ns *Namespace) currentOrigin() origin.Origin {
	o := ns.baseOrigin
	o.Include(&origin.Origin{OldestWriteMS: ns.oldestWriteMS.Load(), EarliestExpiry: uint32(ns.earliestExpiry.Load())})
	ns.source.IncludeMarks(&o)
	return o
}

// AddNamespace adds a namespace to the Tracker. It reads the namespace's origin file, and adds the write times and
// expiries of the stored records.
func (t *Tracker) AddNamespace(ns *Namespace, store Store) error {
	if len(t.namespaces) == 0 {
		if err := t.readOrigin(nodeOriginFile, &t.originState); err != nil {
			return err
		}
	}
	if err := t.readOrigin(ns.name+namespaceOriginSuffix, &ns.originState); err != nil {
		return err
	}

	stored := store.Bounds()
	if stored.Oldest != storage.NoStamp {
		storeMinNonzero(&ns.oldestWriteMS, max(stored.Oldest.Millis(), 1))
	}
	if stored.OldestExpiring != storage.NoStamp {
		storeMinNonzero(&ns.earliestExpiry, int64(stored.Expiry))
	}
	t.baseOrigin.NewestLoadedWriteMS = max(t.baseOrigin.NewestLoadedWriteMS, stored.Newest.Millis())

	if current := ns.currentOrigin(); current.IsNew() && !current.IsEmpty() {
		ns.baseOrigin.Legacy = true
	}
	t.namespaces = append(t.namespaces, ns)
	return nil
}
