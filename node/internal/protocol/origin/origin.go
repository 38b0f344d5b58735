// Package origin decides whether nodes of separately founded clusters may merge. It has no I/O
// and no clock. Package member exchanges origins in heartbeats and reports, and stores them.
//
// A cluster gets a unique ID with its first view, and so does each namespace. An [Origin] holds those IDs and a
// summary of the data. Nodes that share an ID are related, and always merge. Unrelated nodes are common too: nodes
// that start together may each found a cluster before they find each other.
//
// Heartbeats to nodes outside the view carry the origin, and both ends evaluate the same rule to decide whether they
// may merge (node/internal/member/identity/foreign.go). Reports carry it too, so no member installs a view whose
// members have come into conflict since their last heartbeats. The origin of a namespace keeps the cutoffs and
// truncations of a removed namespace away from a new one with the same name.
//
// Invariant: unrelated nodes share a view only if neither side can affect the other's records with its evictions,
// truncations or revocations, or with the data that it loaded from its devices. If both sides have records, two more
// conditions apply. At most one side may have finished forming ([Origin.FinishedForming]). And at most one side may
// have had a node with a data directory after it finished forming ([Origin.HadDurableMember]).
//
// A node that has always been alone never finishes forming, and neither does a cluster that finds its seeds by
// multicast or by one DNS name. Such clusters can merge as soon as a node reuses the address and ID of a former member
// of the other.
//
// Start reading at Origin and Conflict, then Merge (merge.go).
package origin

import (
	"cmp"
	"slices"

	"headroom/node/internal/planted"
	"headroom/node/wire"
)

// MaxIDs bounds Origin.IDs, so that an encoded Origin fits into wire.MaxOriginBytes bytes.
const MaxIDs = 7

// Origin identifies a cluster or a namespace, and summarizes its data, so that nodes can decide whether a merge is
// safe. Times are in milliseconds since the Unix epoch, and zero means none. The zero value describes a new node.
type Origin struct {
	// IDs has the ID of the cluster or namespace, followed by the IDs of those that were merged into it.
	IDs []uint64
	// Legacy means that the cluster has had data without an ID. Package identity sets it when it loads such data.
	Legacy bool

	// OldestWriteMS is the earliest write time of any record or tombstone that the cluster or namespace has held, and
	// EarliestExpiry is the earliest expiry among them, in seconds.
	OldestWriteMS  int64
	EarliestExpiry uint32
	// MultiNodeSinceMS is when the cluster first had more than one node.
	MultiNodeSinceMS int64
	// FinishedForming means that the cluster has finished forming: it has had more than one node for some seconds, and this
	// node's view contains all the node's seeds. The node is then not looking for any other node.
	FinishedForming bool
	// HadDurableMember means that a node with a data directory has been a member of this cluster while FinishedForming was true.
	HadDurableMember bool
	// MayLackPartitions means that some partitions are not known to be available. In a merge, those partitions would
	// invalidate the replicas of the other cluster.
	MayLackPartitions bool
	// HasRoster means that a strong-consistency namespace has a roster, and has had a write.
	HasRoster bool
	// Searching means that the node's process has not found its cluster yet. MissesNodes means that the process also
	// knows of a node outside the proposed view that may hold the cluster's records. Only reports carry these two.
	Searching, MissesNodes bool

	// EvictedUpToMS and EvictedExpiry bound the cluster's eviction cutoffs. The cutoffs cover only records that were
	// written no later than EvictedUpToMS, and that expire no later than EvictedExpiry, unless EvictedWithoutTTL is set.
	EvictedUpToMS     int64
	EvictedExpiry     uint32
	EvictedWithoutTTL bool
	// TruncatedUpToMS is the latest write time that a truncation covers.
	TruncatedUpToMS int64
	// NewestLoadedWriteMS is the latest write time of the records and tombstones that the cluster loaded at its start. Writes since
	// the start do not count, because a node that has found no peers yet serves like one side of a network partition.
	NewestLoadedWriteMS int64
	// RevokedMS is when an operator last changed the revocation list, or a node started with it.
	RevokedMS int64
}

// IsNew reports whether o describes a node that has never been in a cluster, or a namespace that has never been in a
// view.
func (o *Origin) IsNew() bool { return len(o.IDs) == 0 && !o.Legacy }

// IsEmpty reports whether o has no records, evictions, truncations, revocations or roster, so that a merge can neither
// lose its data nor harm other data.
func (o *Origin) IsEmpty() bool {
	return o.OldestWriteMS == 0 && o.EvictedUpToMS == 0 && o.TruncatedUpToMS == 0 && o.RevokedMS == 0 && !o.HasRoster
}

// Related reports whether a and b share an ID.
func Related(a, b *Origin) bool {
	return slices.ContainsFunc(a.IDs, func(id uint64) bool { return slices.Contains(b.IDs, id) })
}

// Include merges the times and flags of other into o. It leaves IDs, Legacy, FinishedForming, MayLackPartitions,
// Searching and MissesNodes unchanged.
func (o *Origin) Include(other *Origin) {
	o.OldestWriteMS = Earliest(o.OldestWriteMS, other.OldestWriteMS)
	o.EarliestExpiry = Earliest(o.EarliestExpiry, other.EarliestExpiry)
	o.MultiNodeSinceMS = Earliest(o.MultiNodeSinceMS, other.MultiNodeSinceMS)
	o.HasRoster = o.HasRoster || other.HasRoster
	o.EvictedUpToMS = max(o.EvictedUpToMS, other.EvictedUpToMS)
	o.EvictedExpiry = max(o.EvictedExpiry, other.EvictedExpiry)
	o.EvictedWithoutTTL = o.EvictedWithoutTTL || other.EvictedWithoutTTL
	o.TruncatedUpToMS = max(o.TruncatedUpToMS, other.TruncatedUpToMS)
	o.NewestLoadedWriteMS = max(o.NewestLoadedWriteMS, other.NewestLoadedWriteMS)
	o.RevokedMS = max(o.RevokedMS, other.RevokedMS)
	o.HadDurableMember = o.HadDurableMember || other.HadDurableMember
}

// Earliest returns the earlier of two times. A zero time is unset, and is ignored.
func Earliest[T int64 | uint32](a, b T) T { return min(cmp.Or(a, b), cmp.Or(b, a)) }

// Hazard is a kind of damage that merging two unrelated clusters could cause.
type Hazard uint8

// These are the hazards, from the least to the most severe. Hazard.Describe explains each. Only HazardUnavailable is
// expected to end by itself.
const (
	HazardNone Hazard = iota
	HazardUnavailable
	HazardIndependence
	HazardRosters
	HazardRevocation
	HazardOverwrite
	HazardTruncation
	HazardEviction
)

// Conflict returns the worst data loss that merging two unrelated clusters could cause. byA is true if cluster a causes it.
func Conflict(a, b *Origin) (h Hazard, byA bool) {
	if planted.Is(planted.ForeignNodeAdmitted) {
		return HazardNone, false
	}
	ab, ba := a.worstHazardTo(b), b.worstHazardTo(a)
	return max(ab, ba), ab > ba
}

// MayBeRelated reports whether two nodes are or may be related. Two nodes that have both run a release without cluster
// IDs may belong to one cluster without sharing an ID. Only their reports can show that.
func MayBeRelated(a, b *Origin) bool { return Related(a, b) || (a.Legacy && b.Legacy) }

// ConflictOfNodes is like Conflict, but returns HazardNone for nodes that may be related.
func ConflictOfNodes(a, b *Origin) (h Hazard, byA bool) {
	if MayBeRelated(a, b) {
		return HazardNone, false
	}
	return Conflict(a, b)
}

// DeletionConflict is like Conflict, but considers only eviction cutoffs and truncations.
func DeletionConflict(a, b *Origin) (h Hazard, byA bool) {
	if h, byA = Conflict(a, b); h < HazardTruncation {
		return HazardNone, false
	}
	return h, byA
}

// worstHazardTo returns the worst way in which o could harm other.
func (o *Origin) worstHazardTo(other *Origin) Hazard {
	// An action on the writes up to untilMS affects a cluster whose writes begin at sinceMS. A sinceMS of zero means
	// that the cluster has had no writes.
	covers := func(untilMS, sinceMS int64) bool { return sinceMS != 0 && sinceMS <= untilMS }
	coversExpiry := o.EvictedWithoutTTL || (other.EarliestExpiry != 0 && other.EarliestExpiry <= o.EvictedExpiry)
	bothHaveWrites := o.OldestWriteMS != 0 && other.OldestWriteMS != 0
	bothFormed := o.FinishedForming && other.FinishedForming
	bothDurable := o.HadDurableMember && other.HadDurableMember

	switch {
	case covers(o.EvictedUpToMS, other.OldestWriteMS) && coversExpiry:
		return HazardEviction
	case covers(o.TruncatedUpToMS, other.OldestWriteMS):
		return HazardTruncation
	case covers(o.NewestLoadedWriteMS, other.OldestWriteMS):
		return HazardOverwrite
	case covers(o.RevokedMS, other.OldestWriteMS):
		return HazardRevocation
	case o.HasRoster && other.HasRoster:
		return HazardRosters
	case bothHaveWrites && (bothFormed || bothDurable):
		return HazardIndependence
	case o.MayLackPartitions && !o.IsEmpty() && !other.IsEmpty():
		return HazardUnavailable
	}
	return HazardNone
}

// Describe explains a hazard in words. by names the node that causes the hazard, and to names the node
// that it affects.
func (h Hazard) Describe(by, to string) string {
	switch h {
	case HazardEviction:
		return "the evictions of " + by + " would delete records of " + to
	case HazardTruncation:
		return "a truncate on " + by + " would delete records of " + to
	case HazardOverwrite:
		return "the stored records and deletes of " + by + " could replace records of " + to
	case HazardRevocation:
		return "the revocations of " + by + " would apply to the clients of " + to
	case HazardRosters:
		return "each has its own roster"
	case HazardIndependence:
		return "each cluster has its own members and records, which could replace those of the other"
	case HazardUnavailable:
		return by + " has unavailable partitions"
	}
	return ""
}

// DescribeForThisNode is like Describe, for a hazard between this node and another. byThis is set if this node
// causes it.
func (h Hazard) DescribeForThisNode(byThis bool, other string) string {
	if byThis {
		return h.Describe("this node", other)
	}
	return h.Describe(other, "this node")
}

// Remedy tells the operator what to do when a node of another cluster is rejected.
const Remedy = "if the nodes are not meant to meet, correct their seeds or cluster-name; " +
	"otherwise start any node that is down, and compare the records of both sides with headroom-node status; " +
	"only on a node whose records you do not need or have backed up, stop it and delete its data-dir and devices"

const (
	flagLegacy = 1 << iota
	flagMayLackPartitions
	flagRoster
	flagFinishedForming
	flagHadDurableMember
	flagSearching
	flagMissesNodes
	flagEvictedWithoutTTL
)

// maxEncodedMS bounds an encoded time to seven bytes.
const maxEncodedMS = 1<<49 - 1

func (o *Origin) timeFields() [6]*int64 {
	return [...]*int64{&o.OldestWriteMS, &o.MultiNodeSinceMS, &o.EvictedUpToMS, &o.TruncatedUpToMS, &o.NewestLoadedWriteMS, &o.RevokedMS}
}

// Append appends the encoding of o to b: flags u8, count uvarint, a u64 for each ID, the timeFields as
// uvarints, EarliestExpiry u32 and EvictedExpiry u32. The flags are 1 Legacy, 2 MayLackPartitions, 4 HasRoster, 8 FinishedForming,
// 16 HadDurableMember, 32 Searching, 64 MissesNodes and 128 EvictedWithoutTTL.
func (o *Origin) Append(b []byte) []byte {
	var flags byte
	bits := [...]bool{o.Legacy, o.MayLackPartitions, o.HasRoster, o.FinishedForming, o.HadDurableMember, o.Searching, o.MissesNodes,
		o.EvictedWithoutTTL}
	for i, set := range bits {
		if set {
			flags |= 1 << i
		}
	}

	b = append(b, flags)
	b = wire.AppendUvarint(b, uint64(len(o.IDs)))
	for _, id := range o.IDs {
		b = wire.AppendU64(b, id)
	}
	for _, ms := range o.timeFields() {
		b = wire.AppendUvarint(b, uint64(min(max(*ms, 0), maxEncodedMS)))
	}
	b = wire.AppendU32(b, o.EarliestExpiry)
	return wire.AppendU32(b, o.EvictedExpiry)
}

// Parse is the inverse of Append, and returns nil if b is invalid. It ignores trailing bytes and unknown flags,
// which a later release may add.
func Parse(b []byte) *Origin {
	in := wire.NewReader(b)
	flags := in.U8()
	o := &Origin{
		Legacy:            flags&flagLegacy != 0,
		MayLackPartitions: flags&flagMayLackPartitions != 0,
		HasRoster:         flags&flagRoster != 0,
		FinishedForming:   flags&flagFinishedForming != 0,
		HadDurableMember:  flags&flagHadDurableMember != 0,
		Searching:         flags&flagSearching != 0,
		MissesNodes:       flags&flagMissesNodes != 0,
		EvictedWithoutTTL: flags&flagEvictedWithoutTTL != 0,
	}
	for range in.Count(MaxIDs, 8) {
		o.IDs = append(o.IDs, in.U64())
	}
	for _, ms := range o.timeFields() {
		*ms = int64(min(in.Uvarint(), maxEncodedMS))
	}
	o.EarliestExpiry, o.EvictedExpiry = in.U32(), in.U32()
	if in.Err() != nil {
		return nil
	}
	return o
}
