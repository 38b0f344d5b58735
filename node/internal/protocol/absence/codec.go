package absence

import (
	"maps"
	"slices"
	"time"

	"headroom/node/cluster"
	"headroom/node/lineage"
	"headroom/node/partition"
	"headroom/node/wire"
)

// Encode returns the state for the next process. It consists of the safe time, the service time, the unmerged absence,
// the awaited nodes, the members, the absences from views and of departed nodes, the dataAges, and the last view that
// purged tombstones. Later versions of the software may append fields.
//
//	safe time in ms u64 | service time in ns u64 | rejoin view counter u64 | start of the unmerged absence |
//	awaited view counter u64 | awaited nodes | last members |
//	count uvarint | (view key, start)... | count uvarint | (departed node u64, start)... |
//	rollback view counter u64 | count uvarint | (view key, Until u32, DelayedUntil u32)... |
//	count uvarint | (node u64, MergedUpToView u64, ReturnedInView u64)... | view counter of the purge u64 |
//	nodes, which only release 0.7 lists | lineage.Purges | members at the crash |
//	last shared views, as lineage.AppendCounters encodes them | view counter of the unlisted purge u64
//
//	nodes: count uvarint | node u64...
//	start: Unix milliseconds u64 | remaining grace in ns u64
func (t *Tracker) Encode(safeMS int64) []byte {
	b := wire.AppendU64(nil, uint64(safeMS))
	b = wire.AppendU64(b, uint64(t.clusterServiceTime))
	b = wire.AppendU64(b, t.rejoinViewCounter)
	b = t.unmergedAbsence.append(b)
	b = wire.AppendU64(b, t.awaitedViewCounter)
	b = appendNodeIDs(b, slices.Concat(t.awaitedNodes, t.formerlyAwaited)) // at most one has elements
	b = appendNodeIDs(b, t.lastMembers)
	b = wire.AppendUvarint(b, uint64(len(t.leftViewAt)))
	for _, k := range slices.SortedFunc(maps.Keys(t.leftViewAt), cluster.ViewKey.Compare) {
		b = t.leftViewAt[k].append(wire.AppendViewKey(b, k))
	}
	b = wire.AppendUvarint(b, uint64(len(t.departedNodes)))
	for _, id := range slices.Sorted(maps.Keys(t.departedNodes)) {
		b = t.departedNodes[id].append(wire.AppendU64(b, uint64(id)))
	}
	b = t.ages.append(b)
	b = wire.AppendU64(b, t.purge.counter)
	b = appendNodeIDs(b, nil)
	b = t.purge.known.Append(b)
	b = appendNodeIDs(b, t.purge.membersAtCrash)
	b = lineage.AppendCounters(b, t.purge.lastSharedViews)
	return wire.AppendU64(b, t.purge.unlisted)
}

// DecodeSafeMS extracts the safe time from the bytes that Encode has produced.
func DecodeSafeMS(b []byte) int64 {
	in := wire.NewReader(b)
	return int64(in.U64())
}

// MissedProvenance returns what the provenance files beside the decoded file may lack, up to the view with the given counter.
// That is nothing, unless release 0.4 has written the file: it stores no data ages, and does not update the provenance files.
func (t *Tracker) MissedProvenance(counter uint64) *partition.Provenance {
	if t.decodedNoAges {
		return partition.UnknownProvenance(counter)
	}
	return &partition.Provenance{}
}

// Decode restores the result of Encode. After an error, it keeps the fields that it could read.
func (t *Tracker) Decode(b []byte) (safeMS int64, err error) {
	in := new(wire.NewReader(b))
	safeMS = int64(in.U64())
	t.clusterServiceTime = time.Duration(in.U64())
	t.rejoinViewCounter = in.U64()
	t.unmergedAbsence = readAbsenceStart(in)
	t.awaitedViewCounter = in.U64()
	t.awaitedNodes = readNodeIDs(in)
	t.lastMembers = readNodeIDs(in)

	for range in.Count(2*partition.MaxHistory, 1) {
		k := in.ViewKey()
		t.leftViewAt[k] = readAbsenceStart(in)
	}
	for range in.Count(2*cluster.MaxMembers, 1) {
		id := cluster.NodeID(in.U64())
		t.departedNodes[id] = readAbsenceStart(in)
	}
	t.ages.read(in)

	if in.Len() > 0 { // the file of release 0.5 ends here
		t.purge.counter = in.U64()
	}
	if in.Len() > 0 { // the file of release 0.6 ends here
		readNodeIDs(in) // skip the nodes that only release 0.7 lists
	}
	if in.Len() > 0 { // the file of release 0.7 ends here
		t.purge.known = lineage.ReadPurges(in)
		t.purge.membersAtCrash = readNodeIDs(in)
		t.purge.lastSharedViews = lineage.ReadCounters(in)
	}
	if in.Len() > 0 { // the file of release 0.9 ends here
		t.purge.unlisted = in.U64()
	}
	t.decodedNoAges = in.Err() == nil && len(t.ages.lastViews) == 0
	return safeMS, in.Err()
}

func (a *dataAges) append(b []byte) []byte {
	b = wire.AppendU64(b, a.rollbackViewCounter)
	b = wire.AppendUvarint(b, uint64(len(a.lastServedByView)))
	for _, k := range slices.SortedFunc(maps.Keys(a.lastServedByView), cluster.ViewKey.Compare) {
		b = wire.AppendViewKey(b, k)
		b = wire.AppendU32(b, a.lastServedByView[k].Until)
		b = wire.AppendU32(b, a.lastServedByView[k].DelayedUntil)
	}
	b = wire.AppendUvarint(b, uint64(len(a.lastViews)))
	for _, id := range slices.Sorted(maps.Keys(a.lastViews)) {
		b = wire.AppendU64(b, uint64(id))
		b = wire.AppendU64(b, a.lastViews[id].MergedUpToView)
		b = wire.AppendU64(b, a.lastViews[id].ReturnedInView)
	}
	return b
}

// read is the inverse of append. The file of release 0.4 ends before the dataAges.
func (a *dataAges) read(in *wire.Reader) {
	if in.Len() == 0 {
		return
	}
	a.rollbackViewCounter = in.U64()
	for range in.Count(2*partition.MaxHistory, 1) {
		k := in.ViewKey()
		a.lastServedByView[k] = partition.ServedTime{Until: in.U32(), DelayedUntil: in.U32()}
	}
	for range in.Count(2*cluster.MaxMembers, 1) {
		id := cluster.NodeID(in.U64())
		a.lastViews[id] = partition.LastView{Node: id, MergedUpToView: in.U64(), ReturnedInView: in.U64()}
	}
}

func (s absenceStart) append(b []byte) []byte {
	b = wire.AppendU64(b, uint64(s.atMS))
	return wire.AppendU64(b, uint64(s.graceLeft))
}

func readAbsenceStart(in *wire.Reader) absenceStart {
	return absenceStart{atMS: int64(in.U64()), graceLeft: time.Duration(in.U64())}
}

func appendNodeIDs(b []byte, ids []cluster.NodeID) []byte {
	b = wire.AppendUvarint(b, uint64(len(ids)))
	for _, id := range ids {
		b = wire.AppendU64(b, uint64(id))
	}
	return b
}

func readNodeIDs(in *wire.Reader) (ids []cluster.NodeID) {
	for range in.Count(cluster.MaxMembers, 8) {
		ids = append(ids, cluster.NodeID(in.U64()))
	}
	return ids
}
