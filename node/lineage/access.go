package lineage

import (
	"encoding/binary"
	"math"
	"slices"

	"headroom/node/cluster"
	"headroom/node/record"
	"headroom/node/wire"
)

// Eviction removes a cache's writes and tombstones, so a replica cannot show that its side of a network partition has
// left a record alone. Each member therefore lists the keys that clients have written or missed,
// and reports the lists of its recent Views. A merge keeps a renewal if no list of the other side has its key.
//
// Only positive evidence counts. The lists are not stored, so a View is unknown if one of its members is absent, has
// restarted, has served a scan, or has exceeded maxAccessKeys.
//
// A busy side soon exceeds that limit, but its replica can stand in for the lists. If the replica holds a renewal that is not
// evicted, and its side has renewed none of its own writes, that renewal has the value from before the separation. No client
// there has then written, deleted or missed the record. Access.RenewedRegime shows whether the side has renewed an own write.

// maxAccessKeys limits the keys in a member's report to 16 KiB. A build with fewer partitions has smaller reports.
const maxAccessKeys = min(4096, 3*cluster.Partitions)

// Access describes the requests that one member has served in one View.
type Access struct {
	Node         cluster.NodeID
	View         cluster.ViewKey
	MemberCount  int
	IsComplete   bool     // HasHits and Keys cover all requests
	HasHits      bool     // a read has found a record
	HasAbandoned bool     // a write may have reached only some replicas, and is not repeated
	Keys         []uint32 // the sorted hashes of the keys that were written or missed
	// RenewedRegime is the highest regime of a client's write that the member has renewed. It is math.MaxUint32 if the
	// member has recorded nothing in the View.
	RenewedRegime uint32
	// Gone lists the other members whose processes were not in this member's next View.
	Gone []cluster.NodeID
}

// accessKey skips the bytes of a digest that select the partition.
func accessKey(d *record.Digest) uint32 { return binary.BigEndian.Uint32(d[4:]) }

// Accesses is a list of Access values, of one member or of several.
type Accesses []Access

// of returns the entries of a View.
func (as Accesses) of(k cluster.ViewKey) Accesses {
	return slices.DeleteFunc(slices.Clone(as), func(a Access) bool { return a.View != k })
}

// coverAllMembers reports whether as, the entries of the View e, describe all its requests. A member needs no entry if it
// has one for an earlier View: its process has then not committed e.
func (as Accesses) coverAllMembers(e viewEntry, earlier Accesses) bool {
	count := len(as)
	for _, x := range earlier {
		if e.memberBits&memberBit(x.Node) != 0 && !as.hasNode(x.Node) {
			count++
		}
	}
	return len(as) > 0 && count == as[0].MemberCount
}

// isSkippedByAMember reports whether a member of View k has provably never committed it. No request was then served in k,
// because a lease needs all members. as lists the entries of each node together, oldest first.
func (as Accesses) isSkippedByAMember(k cluster.ViewKey) bool {
	committed := as.of(k)
	for i, last := range as {
		if last.View != k {
			continue
		}

		// A process of one of this node's earlier Views is a member of k, unless it has gone since.
		var gone []cluster.NodeID
		for j := i - 1; j >= 0 && as[j].Node == last.Node; j-- {
			gone = append(gone, as[j].Gone...)
			hasSkipped := func(a Access) bool { return !slices.Contains(gone, a.Node) && !committed.hasNode(a.Node) }
			if slices.ContainsFunc(as.of(as[j].View), hasSkipped) {
				return true
			}
		}
	}
	return false
}

func (as Accesses) hasNode(id cluster.NodeID) bool {
	return slices.ContainsFunc(as, func(a Access) bool { return a.Node == id })
}

// haveFinishedWrites reports whether all members of the entries' View have kept running, and so have repeated their
// unfinished writes in a later View.
func (as Accesses) haveFinishedWrites() bool {
	isGoneForAll := func(id cluster.NodeID) bool {
		return !slices.ContainsFunc(as, func(a Access) bool { return !slices.Contains(a.Gone, id) })
	}
	return len(as) > 0 && !as.haveAbandoned() && !slices.ContainsFunc(as[0].Gone, isGoneForAll)
}

// mayInclude reports whether a client may have written or missed a record. That is true of an empty list.
func (as Accesses) mayInclude(d *record.Digest) bool {
	return len(as) == 0 || slices.ContainsFunc(as, func(a Access) bool {
		_, found := slices.BinarySearch(a.Keys, accessKey(d))
		return found || !a.IsComplete
	})
}

// mayHaveRenewedSince reports whether a member may have renewed a client's write of the View with the given counter, or of a
// later View.
func (as Accesses) mayHaveRenewedSince(counter uint64) bool {
	return slices.ContainsFunc(as, func(a Access) bool { return uint64(a.RenewedRegime) >= counter })
}

func (as Accesses) haveAbandoned() bool {
	return slices.ContainsFunc(as, func(a Access) bool { return a.HasAbandoned })
}

// Append appends the encoding of as to b:
//
//	count uvarint | (Node uvarint, View key, MemberCount uvarint, IsComplete u8, HasHits u8, HasAbandoned u8,
//	RenewedRegime u32, count uvarint, key u32..., count uvarint, Gone uvarint...)...
func (as Accesses) Append(b []byte) []byte {
	b = wire.AppendUvarint(b, uint64(len(as)))
	for _, a := range as {
		b = wire.AppendUvarint(b, uint64(a.Node))
		b = wire.AppendViewKey(b, a.View)
		b = wire.AppendUvarint(b, uint64(a.MemberCount))
		b = wire.AppendBool(b, a.IsComplete)
		b = wire.AppendBool(b, a.HasHits)
		b = wire.AppendBool(b, a.HasAbandoned)
		b = wire.AppendU32(b, a.RenewedRegime)
		b = wire.AppendUvarint(b, uint64(len(a.Keys)))
		for _, key := range a.Keys {
			b = wire.AppendU32(b, key)
		}
		b = wire.AppendUvarint(b, uint64(len(a.Gone)))
		for _, id := range a.Gone {
			b = wire.AppendUvarint(b, uint64(id))
		}
	}
	return b
}

// ReadAccesses decodes the output of Accesses.Append.
func ReadAccesses(in *wire.Reader) (list Accesses) {
	for range in.Count(MaxViews, 4) {
		a := Access{Node: cluster.NodeID(in.Uvarint()), View: in.ViewKey(), MemberCount: int(in.Uvarint())}
		a.IsComplete, a.HasHits, a.HasAbandoned = in.Bool(), in.Bool(), in.Bool()
		a.RenewedRegime = in.U32()
		for range in.Count(maxAccessKeys, 4) {
			a.Keys = append(a.Keys, in.U32())
		}
		for range in.Count(cluster.MaxMembers, 1) {
			a.Gone = append(a.Gone, cluster.NodeID(in.Uvarint()))
		}
		list = append(list, a)
	}
	return list
}

// AccessLog collects a member's Accesses. The zero value is ready to use.
type AccessLog struct {
	views      Accesses         // oldest first
	members    []cluster.Member // the members of the current View
	writesLeft int              // see Begin
}

// Begin starts the entry of a new View. It records at most maxWrites writes and misses.
func (l *AccessLog) Begin(self cluster.NodeID, v *cluster.View, maxWrites int) {
	if n := len(l.views); n > 0 {
		l.views[n-1].Gone = nil
		for _, m := range l.members {
			if i := v.Index(m.Node); i < 0 || v.Members[i].Inc != m.Inc {
				l.views[n-1].Gone = append(l.views[n-1].Gone, m.Node)
			}
		}
	}
	l.members = v.Members
	l.writesLeft = maxWrites

	a := Access{Node: self, View: v.Key, MemberCount: len(v.Members), IsComplete: maxWrites > 0}
	if !a.IsComplete {
		a.RenewedRegime = math.MaxUint32
	}
	for _, m := range v.Members {
		if m.Node != self {
			a.Gone = append(a.Gone, m.Node)
		}
	}
	l.views = append(l.views[max(len(l.views)+1-MaxViews, 0):], a)
}

// WantsKeys reports whether the current View still records requests.
func (l *AccessLog) WantsKeys() bool { return len(l.views) > 0 && l.views[len(l.views)-1].IsComplete }

// WantsHit reports whether a read that finds its record would change the log.
func (l *AccessLog) WantsHit() bool { return l.WantsKeys() && !l.views[len(l.views)-1].HasHits }

// Abandon records that the member has stopped replicating one of its writes.
func (l *AccessLog) Abandon() {
	if n := len(l.views); n > 0 {
		l.views[n-1].HasAbandoned = true
	}
}

// RecordRenewal records that the member renews the given version.
func (l *AccessLog) RecordRenewal(old record.Version) {
	if n := len(l.views); n > 0 && !isRenewal(old) {
		l.views[n-1].RenewedRegime = max(l.views[n-1].RenewedRegime, old.Regime)
	}
}

// RecordScan records a scan. It may have missed any evicted record, which its client would otherwise have deleted.
func (l *AccessLog) RecordScan() {
	if !l.WantsKeys() {
		return
	}

	current := &l.views[len(l.views)-1]
	current.Keys = nil
	current.IsComplete = false
}

// RecordRead records a read. A miss counts as a write, because the client may rely on the record's absence.
func (l *AccessLog) RecordRead(d *record.Digest, isHit bool) {
	if !isHit {
		l.RecordWrite(d)
	} else if l.WantsHit() {
		l.views[len(l.views)-1].HasHits = true
	}
}

// RecordWrite records a put or a delete.
func (l *AccessLog) RecordWrite(d *record.Digest) {
	if !l.WantsKeys() {
		return
	}

	current := &l.views[len(l.views)-1]
	if i, found := slices.BinarySearch(current.Keys, accessKey(d)); !found {
		current.Keys = slices.Insert(current.Keys, i, accessKey(d))
	}

	l.writesLeft--
	if l.writesLeft < 0 {
		current.Keys = nil
		current.IsComplete = false
	}

	// The oldest Views lose their keys first.
	room := maxAccessKeys
	for i := len(l.views) - 1; i >= 0; i-- {
		a := &l.views[i]
		if len(a.Keys) > room {
			a.Keys = nil
			a.IsComplete = false
		}
		room -= len(a.Keys)
	}
}

// Report returns a copy of the log.
func (l *AccessLog) Report() Accesses {
	list := slices.Clone(l.views)
	for i := range list {
		list[i].Keys = slices.Clone(list[i].Keys)
	}
	return list
}
