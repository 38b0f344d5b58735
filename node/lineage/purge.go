package lineage

import (
	"cmp"
	"maps"
	"slices"

	"headroom/node/cluster"
	"headroom/node/hlc"
	"headroom/node/internal/planted"
	"headroom/node/record"
	"headroom/node/wire"
)

// Purge describes a View that purged tombstones while nodes were absent. It takes the place of those tombstones, as
// the version vector does in an optimized observed-remove set: if a Full replica of that View has no entry for a record
// that it once had, the record was deleted.
type Purge struct {
	View cluster.ViewKey
	// MergedUpTo has, for each member and former member, the counter of the last View from which the replicas had all
	// writes of that node. It is zero for a node that has been wiped.
	MergedUpTo map[cluster.NodeID]uint64
}

// LastSharedView returns the counter of the last View from which the replicas had all writes of a node. An unlisted node
// is new, or left before all listed ones.
func (p *Purge) LastSharedView(id cluster.NodeID) uint64 {
	if counter, ok := p.MergedUpTo[id]; ok {
		return counter
	}
	return p.OldestSharedView()
}

// OldestSharedView returns the counter of the last View from which the replicas had the writes of all nodes.
func (p *Purge) OldestSharedView() uint64 {
	oldest := p.View.Counter
	for _, counter := range p.MergedUpTo {
		oldest = min(oldest, cmp.Or(counter, oldest)) // skips the zero of a wiped node
	}
	return oldest
}

// maxPurges limits a list of Purges. It needs one for each side of a network partition.
const maxPurges = MaxViews / 4

// Purges lists purges, oldest first.
type Purges []Purge

// With returns the list with p added, unless it has a purge of the same View. If the list grows too long, the oldest
// purge is dropped, and forgotten is the counter of its View. With does not modify ps.
func (ps Purges) With(p Purge) (list Purges, forgotten uint64) {
	if slices.ContainsFunc(ps, func(o Purge) bool { return o.View == p.View }) {
		return ps, 0
	}

	list = append(slices.Clone(ps), p)
	slices.SortFunc(list, func(a, b Purge) int { return a.View.Compare(b.View) })
	if len(list) > maxPurges {
		return list[1:], list[0].View.Counter
	}
	return list, 0
}

// NotIncludedIn returns the purges that a later one does not replace. A purge includes an earlier one if its replicas
// had the writes of the earlier purge's View. The proposer of that View stands for its members.
func (ps Purges) NotIncludedIn(later *Purge) Purges {
	return slices.DeleteFunc(slices.Clone(ps), func(p Purge) bool {
		return later.View.Counter > p.View.Counter && later.LastSharedView(p.View.Proposer) >= p.View.Counter
	})
}

// Append appends the encoding of ps to b: count uvarint | (View key, MergedUpTo as AppendCounters encodes it)...
func (ps Purges) Append(b []byte) []byte {
	b = wire.AppendUvarint(b, uint64(len(ps)))
	for _, p := range ps {
		b = wire.AppendViewKey(b, p.View)
		b = AppendCounters(b, p.MergedUpTo)
	}
	return b
}

// ReadPurges decodes the output of Purges.Append.
func ReadPurges(in *wire.Reader) (list Purges) {
	for range in.Count(maxPurges, 2) {
		list = append(list, Purge{View: in.ViewKey(), MergedUpTo: ReadCounters(in)})
	}
	return list
}

// AppendCounters appends a View counter for each node to b: count | (node, counter)..., all as uvarints.
func AppendCounters(b []byte, counters map[cluster.NodeID]uint64) []byte {
	b = wire.AppendUvarint(b, uint64(len(counters)))
	for _, id := range slices.Sorted(maps.Keys(counters)) {
		b = wire.AppendUvarint(b, uint64(id))
		b = wire.AppendUvarint(b, counters[id])
	}
	return b
}

// ReadCounters decodes the output of AppendCounters.
func ReadCounters(in *wire.Reader) map[cluster.NodeID]uint64 {
	counters := map[cluster.NodeID]uint64{}
	for range in.Count(2*cluster.MaxMembers, 2) {
		id := cluster.NodeID(in.Uvarint())
		counters[id] = in.Uvarint()
	}
	return counters
}

// MissedPurges lists the purges that only one of two replicas went through. The zero value means none.
type MissedPurges struct {
	Ours, Theirs []*Purge // the purges of the acting master's replica, and those of the duplicate
	// Stamp is the time of the merge. A restored tombstone gets it, and so lasts as long as a new one.
	Stamp hlc.Stamp
}

// hadWrite reports whether the replicas of one of the purges had received the write v before that purge.
func hadWrite(purges []*Purge, v record.Version) bool {
	return slices.ContainsFunc(purges, func(p *Purge) bool {
		return uint64(v.Regime) <= p.LastSharedView(v.Node) || planted.Is(planted.UnseenWriteDeleted)
	})
}

// DeletedByUs reports whether a duplicate's version, for which the acting master has no entry, was deleted on the
// master's side. It must not be merged then.
func (d *ConflictDetector) DeletedByUs(theirs record.Version) bool {
	return d != nil && hadWrite(d.Purges.Ours, theirs) && !planted.Is(planted.PurgedRecordMerged)
}

// DeletedByThem reports whether a record of the acting master was deleted on the duplicate's side, or is doubtful (renewal.go).
// If so, it returns the tombstone to store. theirs is zero if the duplicate has no entry.
func (d *ConflictDetector) DeletedByThem(
	key *record.Digest, ours record.Meta, theirs record.Version,
) (tombstone record.Meta, deleted bool) {
	if d == nil || ours.Tombstone || planted.Is(planted.PurgedDeleteIgnored) {
		return tombstone, false
	}
	isPurged := d.isMissing(theirs) && hadWrite(d.Purges.Theirs, ours.Version)
	return d.tombstoneFor(ours, theirs), isPurged || d.isOursDoubtful(key, ours.Version, theirs)
}

// tombstoneFor returns a tombstone that replaces m and the other replica's version. It takes the higher of their regimes, so
// it loses against any write of a later View.
func (d *ConflictDetector) tombstoneFor(m record.Meta, other record.Version) record.Meta {
	tombstone := record.Meta{Version: m.Version, Generation: m.Generation, Tombstone: true}
	tombstone.Version.Regime = max(m.Version.Regime, other.Regime)
	tombstone.Version.Stamp = max(d.Purges.Stamp, m.Version.Written().Next(), other.Written().Next())
	return tombstone
}
